"""hummingbot: its connector reads the book, trades, and cancels an order."""

import asyncio
from decimal import Decimal

from hummingbot.connector.exchange.binance.binance_exchange import BinanceExchange
from hummingbot.core.clock import Clock, ClockMode
from hummingbot.core.data_type.common import OrderType
from hummingbot.core.event.event_forwarder import EventForwarder
from hummingbot.core.event.events import MarketEvent
from with_hummingbot import KEY, SECRET

PAIR = "BTC-USDT"


async def main() -> None:
    connector = BinanceExchange(KEY, SECRET, trading_pairs=[PAIR])
    events: asyncio.Queue = asyncio.Queue()
    listener = EventForwarder(events.put_nowait)
    for kind in (MarketEvent.OrderFilled, MarketEvent.OrderCancelled, MarketEvent.OrderFailure):
        connector.add_listener(kind, listener)
    with Clock(ClockMode.REALTIME) as clock:
        clock.add_iterator(connector)
        running = asyncio.create_task(clock.run())
        while not connector.ready:
            await asyncio.wait([running], timeout=0.1)
            assert not running.done(), running
        assert connector.get_balance("BTC") == 10
        assert connector.get_price(PAIR, is_buy=True) == 101

        order = connector.buy(PAIR, Decimal("0.2"), OrderType.LIMIT, Decimal(101))
        filled = await events.get()
        assert (filled.order_id, filled.price, filled.amount) == (order, 101, Decimal("0.2")), filled
        order = connector.buy(PAIR, Decimal("0.2"), OrderType.LIMIT, Decimal(90))
        while order not in connector.in_flight_orders:
            await asyncio.wait([running], timeout=0.1)
        await connector.in_flight_orders[order].get_exchange_order_id()
        connector.cancel(PAIR, order)
        canceled = await events.get()
        assert canceled.order_id == order, canceled
        running.cancel()
        await asyncio.wait([running])


asyncio.run(main())
