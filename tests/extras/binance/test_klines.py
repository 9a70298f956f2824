"""Candles: one for every interval, also if nobody traded in it."""

from raftbook.extras.binance.common.market_shapes import kline_of
from raftbook.market_data.candles import ALL_INTERVALS, Candle
from tests.support.binance import MINUTE_MS, MINUTE_NS, enter, get, trade
from tests.support.sample_orders import order, sell


async def play(client, service):
    """Trades in the minutes 0, 1 and 4, and the present is minute 6. Returns the start of minute 0."""
    service.pass_time(-service.log_time_now % MINUTE_NS)
    await trade(client, 1, "10.00", "2")
    await trade(client, 2, "11.00")
    start = service.log_time_now // MINUTE_NS * MINUTE_MS
    service.pass_time(MINUTE_NS)
    await trade(client, 3, "9.00")
    service.pass_time(3 * MINUTE_NS)
    await trade(client, 4, "12.00")
    service.pass_time(2 * MINUTE_NS)
    await client.post("/v1/orders", json={"symbol": "SPOT", "side": "buy", "price": "0.01", "quantity": "1"})
    return start


async def test_every_minute_since_the_first_trade_has_a_candle(node, service):
    start = await play(node, service)
    found = await get(node, "klines", symbol="SPOT", interval="1m")
    first, second, third, *_ = found
    assert first == [
        start, "10.00", "11.00", "10.00", "11.00", "3", start + MINUTE_MS - 1, "31.00", 2, "3", "31.00", "0"
    ]  # fmt: skip
    assert second[1:6] == ["9.00", "9.00", "9.00", "9.00", "1"]
    assert third[:7] == [start + 2 * MINUTE_MS, "9.00", "9.00", "9.00", "9.00", "0", start + 3 * MINUTE_MS - 1]
    assert third[7:] == ["0.00", 0, "0", "0.00", "0"]
    assert [candle[0] for candle in found] == [start + minute * MINUTE_MS for minute in range(7)]
    assert [candle[4] for candle in found] == ["11.00", "9.00", "9.00", "9.00", "12.00", "12.00", "12.00"]
    assert await get(node, "uiKlines", symbol="SPOT", interval="1m") == found


async def test_candles_can_be_paged_from_any_start_time(node, service):
    start = await play(node, service)
    found = await get(node, "klines", symbol="SPOT", interval="1m")

    async def ask(**parameters):
        return await get(node, "klines", symbol="SPOT", interval="1m", **parameters)

    assert await ask(startTime=0, limit=1) == found[:1], "so clients find out when trading began"
    paged, at = [], start - 10 * MINUTE_MS
    while page := await ask(startTime=at, limit=2):
        paged += page
        at = page[-1][0] + 1
    assert paged == found
    assert await ask(startTime=start + 2 * MINUTE_MS, endTime=start + 4 * MINUTE_MS) == found[2:5]
    assert await ask(endTime=start + 4 * MINUTE_MS - 1, limit=2) == found[2:4]
    assert await ask(limit=3) == found[-3:]
    assert await ask(startTime=start + 100 * MINUTE_MS) == []
    assert await ask(endTime=start - 1) == []


async def test_all_binance_intervals_are_supported(node, service):
    start = await play(node, service)
    for interval in ALL_INTERVALS:
        found = await get(node, "klines", symbol="SPOT", interval=interval)
        assert found[0][0] <= start <= found[0][6], interval
        assert sum(int(candle[5]) for candle in found) == 5
        assert [after[0] for after in found[1:]] == [before[6] + 1 for before in found[:-1]]
    answer = await node.get("/api/v3/klines", params={"symbol": "SPOT", "interval": "2s"})
    assert (answer.status_code, answer.json()) == (400, {"code": -1120, "msg": "Invalid interval."})


async def test_the_taker_buy_quote_volume_is_exact_or_null(node, service):
    await trade(node, 1, "11.00")
    at = {"symbol": "SPOT", "price": "9.00", "quantity": "1"}
    await enter(node, order("b2", **at), sell("s2", **at))
    (candle,) = await get(node, "klines", symbol="SPOT", interval="1M")
    assert candle[7:11] == ["20.00", 2, "1", "11.00"]
    of_earlier_release = Candle(0, 1100, 1100, 900, 900, 2, 2000, 2, 1)
    instrument = service.state.exchange.instruments["SPOT"]
    for bought, paid in ((0, "0.00"), (1, None), (2, "20.00")):
        assert (
            kline_of(of_earlier_release._replace(taker_buy_volume=bought), ALL_INTERVALS["1m"], instrument)[10] == paid
        )


async def test_the_average_price_covers_five_minutes_or_falls_back_to_the_last_price(node, service):
    assert await get(node, "avgPrice", symbol="SPOT") == {"mins": 5, "price": "0.00", "closeTime": 0}
    await trade(node, 1, "10.00", "2")
    await trade(node, 2, "11.00")
    average = await get(node, "avgPrice", symbol="SPOT")
    assert (average["price"], average["closeTime"]) == ("10.333333", service.state.exchange.time // 10**6)
    service.pass_time(10 * MINUTE_NS)
    await node.post("/v1/orders", json={"symbol": "SPOT", "side": "buy", "price": "0.01", "quantity": "1"})
    assert (await get(node, "avgPrice", symbol="SPOT"))["price"] == "11.00"
