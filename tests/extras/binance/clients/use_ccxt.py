"""ccxt.pro: watches the book and its orders, trades, moves and cancels an order, and sees a bracket and stops end."""

import asyncio

from with_ccxt import exchange

PAIR = "BTC/USDT"


async def trade_at(price: float) -> None:
    """With itself, between the maker's offers."""
    for side in ("sell", "buy"):
        await exchange.create_order(PAIR, "limit", side, 0.01, price)


async def heard(order_id: object, status: str) -> None:
    """Waits for the event that gives the order this status."""
    while not any((order["id"], order["status"]) == (str(order_id), status) for order in exchange.orders):
        await exchange.sleep(20)


async def bracket() -> None:
    working = {"workingType": "LIMIT", "workingSide": "BUY", "workingTimeInForce": "GTC", "workingPrice": "101"}
    above = {"pendingAboveType": "LIMIT_MAKER", "pendingAbovePrice": "100.50"}
    below = {"pendingBelowType": "STOP_LOSS", "pendingBelowStopPrice": "95"}
    sizes = {"workingQuantity": "0.1", "pendingQuantity": "0.1", "pendingSide": "SELL"}
    placed = await exchange.private_post_orderlist_otoco({"symbol": "BTCUSDT", **working, **above, **below, **sizes})
    _, loss, profit = (order["orderId"] for order in placed["orders"])
    await exchange.create_order(PAIR, "market", "buy", 0.1)
    await heard(profit, "closed")
    await heard(loss, "expired")
    ended = await exchange.private_get_orderlist({"orderListId": placed["orderListId"]})
    assert ended["listOrderStatus"] == "ALL_DONE", ended


async def stops() -> None:
    await trade_at(100)
    trails = {"trailingPercent": 0.5, "stopLossOrTakeProfit": "stopLoss"}
    trailing = await exchange.create_order(PAIR, "market", "sell", 0.1, None, trails)
    await trade_at(100.9)
    await trade_at(100.4)
    assert (await exchange.fetch_order(trailing["id"], PAIR))["status"] == "open"
    await trade_at(100.3)
    await heard(trailing["id"], "closed")

    profit = await exchange.create_order(PAIR, "market", "sell", 0.1, None, {"takeProfitPrice": 100.5})
    buying = await exchange.create_order(PAIR, "market", "buy", 0.1, None, {"stopLossPrice": 100.5})
    await trade_at(100.5)
    await heard(profit["id"], "closed")
    await heard(buying["id"], "closed")
    sold = await exchange.create_market_sell_order_with_cost(PAIR, 9.9)
    assert sold["filled"] == 0.1, sold


async def main() -> None:
    try:
        book = await exchange.watch_order_book(PAIR)
        assert (book["bids"][0][0], book["asks"][0][0]) == (99, 101), book
        balance = await exchange.fetch_balance()
        assert (balance["BTC"]["free"], balance["USDT"]["free"]) == (10, 100_000), balance

        await exchange.authenticate({"type": "spot"})
        reports = asyncio.create_task(exchange.watch_orders(PAIR))
        filled = await exchange.create_order(PAIR, "limit", "buy", 0.2, 101)
        assert (filled["status"], filled["average"]) == ("closed", 101), filled
        assert (await reports)[-1]["id"] == filled["id"]

        resting = await exchange.create_order(PAIR, "limit", "buy", 0.2, 90, {"postOnly": True})
        moved = await exchange.edit_order(resting["id"], PAIR, "limit", "buy", 0.3, 91)
        assert (moved["price"], moved["amount"]) == (91, 0.3), moved
        assert [order["id"] for order in await exchange.fetch_open_orders(PAIR)] == [moved["id"]]
        canceled = await exchange.cancel_order(moved["id"], PAIR)
        assert canceled["status"] == "canceled", canceled

        trades = await exchange.fetch_my_trades(PAIR)
        assert [trade["order"] for trade in trades] == [filled["id"]], trades

        spent = await exchange.create_market_buy_order_with_cost(PAIR, 5)
        assert spent["cost"] == 4.9995, spent
        assert (await exchange.fetch_status())["status"] == "ok"
        await bracket()
        await stops()
    finally:
        await exchange.close()


asyncio.run(main())
