"""Times in microseconds: in every answer and event, and nowhere else."""

import pytest
from websockets.asyncio.client import connect
from websockets.exceptions import InvalidStatus

from raftbook.extras.binance.common.time_unit import in_microseconds
from raftbook.extras.binance.handlers.requests import REQUESTS
from tests.extras.binance.ws_client import open_ws
from tests.support.binance import get, read, trade
from tests.support.server import serve, with_binance

UNIT = {"X-MBX-TIME-UNIT": "MICROSECOND"}
ORDER = {"symbol": "SPOT", "side": "BUY", "type": "LIMIT", "timeInForce": "GTC", "quantity": "1", "price": "9"}
QUERIES = (
    {"symbol": "SPOT"},
    {},
    *({"symbol": "SPOT", name: value} for name, value in (("interval", "1m"), ("orderId", 1), ("fromId", 1))),
    {"symbol": "SPOT", "orderId": 2},
)


def numbers_in(value) -> list[int]:
    if isinstance(value, dict | list):
        return [one for part in (value.values() if isinstance(value, dict) else value) for one in numbers_in(part)]
    return [value] if type(value) is int else []


def assert_microseconds(document) -> None:
    """Here, no other number is as large as a time in milliseconds. So a time with a new name fails this."""
    times = [number for number in numbers_in(document) if number > 10**11]
    assert times, document
    assert all(10**15 < time < 10**16 for time in times), document


def test_only_time_fields_are_converted_to_microseconds():
    ms, us = 1_700_000_000_123, 1_700_000_000_123_000
    for document, times in (
        ({"strategyId": ms, "workingTime": -1, "trailingTime": ms, "time": ms}, "trailingTime time"),
        ({"e": "executionReport", "C": "", "t": ms, "u": ms, "I": ms, "D": ms, "W": ms}, "D W"),
        ({"e": "depthUpdate", "E": ms, "U": ms, "u": ms}, "E"),
        ({"e": "outboundAccountPosition", "u": ms}, "u"),
    ):  # fmt: skip
        assert in_microseconds({"data": (document,)}) == {"data": [document | dict.fromkeys(times.split(), us)]}


async def test_every_http_read_uses_the_time_unit_from_the_header(node, alice):
    await trade(node, 1, "10.00")
    await alice.place("BUY", 1, "9")
    with_times = set()
    for request in (request for request in REQUESTS if request.method == "GET"):
        for query in QUERIES:
            target = f"{request.path}?{alice.signed(**query)}" if request.role else request.path
            options = {} if request.role else {"params": query}
            plain = await node.get(target, headers={"X-MBX-APIKEY": "alice"}, **options)
            if plain.status_code == 200:
                micro = await node.get(target, headers={"X-MBX-APIKEY": "alice", **UNIT}, **options)
                for before, after in zip(numbers_in(plain.json()), numbers_in(micro.json()), strict=True):
                    assert before == (after // 1000 if before > 10**11 else after), request.path
                    with_times |= {request.name} if before > 10**11 else set()
                break
    assert {"time", "klines", "ticker.tradingDay", "trades.aggregate", "order.status", "myTrades"} <= with_times

    (candle,) = (await node.get("/api/v3/klines?symbol=SPOT&interval=1M", headers=UNIT)).json()
    day = (await node.get("/api/v3/ticker/tradingDay?symbol=SPOT", headers=UNIT)).json()
    assert (candle[6] + 1) % 10**6 == (day["closeTime"] + 1) % 10**6 == 0
    time = (await get(node, "aggTrades", symbol="SPOT"))[0]["T"] * 1000
    limits = ({"startTime": time}, {"startTime": time + 1}, {"endTime": time}, {"endTime": time - 1})
    assert [len(await get(node, "aggTrades", symbol="SPOT", **one)) for one in limits] == [1, 0, 1, 0]

    headers = {"X-MBX-APIKEY": "alice", "X-MBX-TIME-UNIT": "microsecond"}
    assert_microseconds(
        (await node.post(f"/api/v3/order?{alice.signed(**ORDER | {'price': 8})}", headers=headers)).json()
    )
    too_large = ORDER | {"quantity": "9999", "cancelOrderId": 3, "cancelReplaceMode": "ALLOW_FAILURE"}
    failure = await node.post(f"/api/v3/order/cancelReplace?{alice.signed(**too_large)}", headers=headers)
    assert_microseconds(failure.json()["data"])
    for headers, code in (({"X-MBX-TIME-UNIT": "SECOND"}, -1194), ({"Accept": "application/sbe"}, -1155)):
        assert (await node.get("/api/v3/time", headers=headers)).json()["code"] == code


async def test_every_websocket_message_uses_the_time_unit_from_the_url(node, service):
    await trade(node, 1, "10.00")
    names = [f"spot@{kind}" for kind in ("kline_1M", "ticker", "ticker_1h", "avgPrice", "referencePrice", "trade")]
    async with serve(with_binance(service)) as url:
        address = url.replace("http", "ws")
        async with (
            open_ws(url, service, "alice", "?timeUnit=MICROSECOND") as client,
            read(address, f"/stream?streams={'/'.join(names)}&timeUnit=microsecond") as micro,
            read(address, "/stream?streams=spot@trade&timeUnit=MILLISECOND") as milli,
        ):
            await client.done("userDataStream.subscribe.signature", **client.signed())
            assert_microseconds(await client.done("order.place", **client.signed(**ORDER)))
            for method in ("time", "session.status"):
                assert_microseconds(await client.done(method))
            assert_microseconds(await client.done("openOrders.status", **client.signed()))
            for event in await client.events(2):
                assert_microseconds(event)
            await client.done("userDataStream.unsubscribe")
            assert_microseconds(await client.hear())

            await milli.ask("LIST_SUBSCRIPTIONS")
            told = {(first := await micro.hear())["stream"]: first["data"]}
            await trade(node, 2, "10.00")
            while len(told) < len(names):
                message = await micro.hear()
                told[message["stream"]] = message["data"]
            for event in told.values():
                assert_microseconds(event)
            assert told["spot@kline_1M"]["k"]["T"] % 10**6 == 999_999
            assert (await milli.hear())["data"]["T"] * 1000 == told["spot@trade"]["T"]
        for path in ("/ws?timeUnit=SECOND", "/ws-api/v3?responseFormat=sbe", "/ws-api/v3?returnRateLimits=no"):
            with pytest.raises(InvalidStatus, match="400"):
                await connect(f"{address}{path}")
