"""The smallest and the largest numbers that a request can have."""

from tests.extras.binance.scenes import fields, trade_at
from tests.extras.binance.signing import done, refused
from tests.extras.binance.ws_client import open_ws
from tests.support.server import serve, with_binance

LARGEST = 10**19 - 1
MOST_CENTS = "92233720368547758.07"


async def test_extreme_ids_and_times_match_everything_or_nothing(alice, bob, node, service):
    trade_at(service, "10")
    await bob.place("SELL", 1, "10")
    working = {"workingType": "LIMIT", "workingSide": "BUY", "workingPrice": "10", "workingTimeInForce": "GTC"}
    pending = {"pendingType": "LIMIT_MAKER", "pendingSide": "SELL", "pendingPrice": "11"}
    done(await alice.ask("POST", "orderList/opo", symbol="SPOT", workingQuantity=1, **working, **pending))

    async def count(path, **parameters):
        if path in ("aggTrades", "klines"):
            return len(done(await node.get(f"/api/v3/{path}", params=parameters)))
        return len(await alice.get(path, **parameters))

    for path, id_name, others in (
        ("myTrades", "fromId", {"symbol": "SPOT"}),
        ("allOrders", "orderId", {"symbol": "SPOT"}),
        ("allOrderList", "fromId", {}),
        ("aggTrades", "fromId", {"symbol": "SPOT"}),
        ("klines", None, {"symbol": "SPOT", "interval": "1M", "timeZone": "5:45"}),
        ("klines", None, {"symbol": "SPOT", "interval": "1s"}),
    ):
        for name in filter(None, (id_name, "startTime", "endTime")):
            has_found = [await count(path, **others, **{name: value}) > 0 for value in (0, LARGEST)]
            assert has_found == [name != "endTime", name == "endTime"], (path, name)


async def test_an_order_echoes_the_largest_numbers_exactly(alice, bob):
    await alice.place("BUY", 1, "9")
    numbers = {"strategyId": LARGEST, "strategyType": LARGEST}
    sold = await bob.place("SELL", None, type="MARKET", quoteOrderQty=MOST_CENTS, **numbers)
    told = fields([sold], "status origQuoteOrderQty strategyId strategyType")
    assert told == [("EXPIRED", MOST_CENTS, LARGEST, LARGEST)]
    await bob.place("SELL", 1, "20")
    buy = {"symbol": "SPOT", "side": "BUY", "type": "MARKET", **numbers}
    for changes, code in (
        ({"quoteOrderQty": MOST_CENTS}, -2010),  # Its label is the longest.
        ({"quoteOrderQty": 2**63 - 1}, -1013),
        ({"quoteOrderQty": "1e-18"}, -1111),
        ({"quoteOrderQty": "1e999"}, -1102),
        ({"quantity": 1, "strategyId": LARGEST + 1}, -1102),
    ):
        assert refused(await alice.ask("POST", "order", **buy | changes))[:2] == (400, code)


async def test_the_shortest_recv_window_is_enforced_even_without_a_timestamp(node, service):
    order = {"symbol": "SPOT", "side": "BUY", "type": "LIMIT_MAKER", "quantity": 1, "price": "9"}
    async with serve(with_binance(service)) as url, open_ws(url, service, "alice") as client:
        await client.done("session.logon", **client.signed())
        service.stall()
        taken = service.taken
        for window in (60_000, 0.001):  # The second one gets its time only when the first one is on the disk.
            await client.say("order.place", **order, recvWindow=window)
            taken += 1
            await service.has_taken(taken)
        service.pass_time(10**8)
        service.resume()
        assert [(await client.hear()).get("error", {}).get("code") for _ in range(2)] == [None, -1021]
