"""python-binance: watches the book and its account, trades, and sees a pair and a bracket end."""

import asyncio

from binance import DepthCacheManager
from with_python_binance import KEY, PRIVATE_KEY, SECRET, Client, Sockets

SYMBOL = "BTCUSDT"


async def end_of(order_list: dict, account) -> dict[str, str]:
    """Hears the events of a list until it is done. Returns the last status of each type of order."""
    statuses = {}
    while True:
        event = await account.recv()
        if event.get("g") == order_list["orderListId"]:
            if event["e"] == "executionReport":
                statuses[event["o"]] = event["X"]
            elif event["L"] == "ALL_DONE":
                return statuses


async def main() -> None:
    client = await Client.create(KEY, SECRET, private_key=PRIVATE_KEY)
    sockets = Sockets(client)
    books = DepthCacheManager(client, SYMBOL, bm=sockets, ws_interval=100)
    async with sockets.user_socket() as account, books as depth:
        order = await client.order_limit_buy(symbol=SYMBOL, quantity="0.2", price="101")
        assert order["status"] == "FILLED", order
        assert [float(fill["price"]) for fill in order["fills"]] == [101], order
        # The order comes in, trades, and changes two balances.
        events = [await account.recv() for _ in range(3)]
        assert [event.get("x") for event in events] == ["NEW", "TRADE", None], events

        book = await depth.recv()
        assert book.get_asks()[0] == [101, 0.8], book.get_asks()
        assert await client.get_historical_klines(SYMBOL, "1m", "5 minutes ago UTC")
        assert (await client.get_trade_fee(symbol=SYMBOL))[0]["takerCommission"] == "0.000000"

        above = {"aboveType": "LIMIT_MAKER", "abovePrice": "100.50"}
        below = {"belowType": "STOP_LOSS", "belowStopPrice": "95"}
        pair = await client.order_oco_sell(symbol=SYMBOL, quantity="0.1", **above, **below)
        await client.order_market_buy(symbol=SYMBOL, quantity="0.1")
        assert await end_of(pair, account) == {"STOP_LOSS": "EXPIRED", "LIMIT_MAKER": "FILLED"}

        working = {"workingType": "LIMIT", "workingSide": "BUY", "workingTimeInForce": "GTC", "workingPrice": "101"}
        above = {"pendingAboveType": "TAKE_PROFIT", "pendingAboveStopPrice": "110"}
        below = {"pendingBelowType": "STOP_LOSS", "pendingBelowStopPrice": "99"}
        sizes = {"workingQuantity": "0.1", "pendingQuantity": "0.1", "pendingSide": "SELL"}
        bracket = await client.ws_create_otoco_order(symbol=SYMBOL, **working, **above, **below, **sizes)
        await client.order_market_sell(symbol=SYMBOL, quantity="0.1")
        assert await end_of(bracket, account) == {"LIMIT": "FILLED", "STOP_LOSS": "FILLED", "TAKE_PROFIT": "EXPIRED"}
        assert await client.get_open_oco_orders() == []
    await client.close_connection()


asyncio.run(main())
