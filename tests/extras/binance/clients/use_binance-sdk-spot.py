"""binance-sdk-spot: trades by WebSocket and by HTTP, and hears of its orders and of all trades."""

import asyncio

from with_binance_sdk_spot import spot

SYMBOL = "BTCUSDT"


async def main() -> None:
    api, streams = spot.websocket_api, spot.websocket_streams
    await api.create_connection()
    await streams.create_connection()
    events: asyncio.Queue = asyncio.Queue()
    trades: asyncio.Queue = asyncio.Queue()
    (await api.user_data_stream_subscribe_signature()).stream.on("message", events.put_nowait)
    (await streams.trade(symbol=SYMBOL.lower())).on("message", trades.put_nowait)

    order = {"symbol": SYMBOL, "side": "BUY", "type": "LIMIT", "time_in_force": "GTC", "quantity": 0.2}
    filled = (await api.order_place(**order, price=101)).data().result
    assert filled.status == "FILLED", filled
    reports = [(await events.get()).actual_instance for _ in range(2)]
    assert [report.X for report in reports] == ["NEW", "FILLED"], reports
    assert float((await trades.get()).p) == 101

    resting = spot.rest_api.new_order(**order, price=90).data()
    canceled = spot.rest_api.delete_order(SYMBOL, order_id=resting.order_id).data()
    assert canceled.status == "CANCELED", canceled
    await api.close_connection(close_session=True)
    await streams.close_connection(close_session=True)


asyncio.run(main())
