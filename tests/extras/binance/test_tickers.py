"""Tickers of other windows than 24 hours, the status of symbols, and reference prices."""

import json

import pytest

from raftbook.extras.binance.handlers.klines import read_zone
from raftbook.extras.binance.handlers.tickers import read_window
from tests.support.binance import BANDED, MINUTE_MS, MINUTE_NS, get, trade

HOUR_MS, HOUR_NS = 60 * MINUTE_MS, 60 * MINUTE_NS


async def code_of(client, path, **parameters) -> int:
    response = await client.get(f"/api/v3/{path}", params=parameters)
    assert response.status_code == 400, response.text
    return response.json()["code"]


def test_windows_and_time_zones_are_read_as_documented():
    assert [read_window(text) // MINUTE_NS for text in ("1m", "59m", "23h", "7d")] == [1, 59, 1380, 10_080]
    zones = {"0": 0, "8": 480, "-1:00": -60, "05:45": 345, "+14:00": 840, " 08:00": 480, "-12": -720, "-0:30": -30}
    assert {text: read_zone(text) // MINUTE_NS for text in zones} == zones
    for read, texts in (
        (read_window, ("", "0m", "60m", "24h", "8d", "1w", "1d2h", "1M")),
        (read_zone, ("", "14:01", "-12:01", "1:60", "1:5", "UTC", "1.5")),
    ):
        for text in texts:
            with pytest.raises(ValueError, match=f"^{text}$"):
                read(text)


async def test_a_ticker_window_includes_trades_from_its_first_minute_on(node, service):
    service.pass_time(-service.log_time_now % (24 * HOUR_NS) + 23 * HOUR_NS)
    midnight = service.log_time_now // HOUR_NS * HOUR_MS + HOUR_MS
    await trade(node, 1, "8.00")
    service.pass_time(2 * HOUR_NS)
    await trade(node, 2, "10.00", "2")
    service.pass_time(HOUR_NS + MINUTE_NS // 2)
    await trade(node, 3, "13.00")
    hour = await get(node, "ticker", symbol="SPOT", windowSize="1h")
    assert hour == {
        "symbol": "SPOT", "priceChange": "3.00", "priceChangePercent": "30.000", "weightedAvgPrice": "11.00",
        "openPrice": "10.00", "highPrice": "13.00", "lowPrice": "10.00", "lastPrice": "13.00",
        "volume": "3", "quoteVolume": "33.00", "openTime": midnight + HOUR_MS,
        "closeTime": service.log_time_now // 10**6, "firstId": 2, "lastId": 3, "count": 2,
    }  # fmt: skip
    (mini,) = await get(node, "ticker", symbols='["SPOT"]', windowSize="1h", type="MINI")
    assert mini.items() < hour.items()
    assert hour.keys() - mini.keys() == {"priceChange", "priceChangePercent", "weightedAvgPrice"}
    assert (await get(node, "ticker", symbol="SPOT", windowSize="59m"))["firstId"] == 3
    assert (await get(node, "ticker", symbol="SPOT"))["firstId"] == 1

    today = await get(node, "ticker/tradingDay", symbol="SPOT")
    assert today == hour | {"openTime": midnight, "closeTime": midnight + 24 * HOUR_MS - 1}
    for zone, minutes, first_id in (("-1:30", 90, 3), ("05:45", -345, 1)):
        day = await get(node, "ticker/tradingDay", symbol="SPOT", timeZone=zone)
        assert (day["openTime"], day["firstId"]) == (midnight + minutes * MINUTE_MS, first_id)
        candle = (await get(node, "klines", symbol="SPOT", interval="1d", timeZone=zone))[-1]
        assert [candle[0], candle[6], candle[8]] == [day["openTime"], day["closeTime"], day["count"]]

    for path in ("ticker", "ticker/tradingDay"):
        assert await code_of(node, path) == -1102
        assert len(await get(node, path, symbols=json.dumps(["SPOT"] * 100))) == 100
        assert await code_of(node, path, symbols=json.dumps(["SPOT"] * 101)) == -1101


async def test_symbol_status_filters_results_and_a_price_band_gives_a_reference_price(node, alice):
    await node.post("/v1/instruments", json=BANDED)
    assert await code_of(node, "referencePrice", symbol="B") == -2043
    await trade(node, 2, "12", symbol="B")
    await node.patch("/v1/instruments/B", json={"status": "closed"})
    for path in ("ticker", "ticker/tradingDay", "ticker/24hr", "ticker/price", "ticker/bookTicker"):
        found = await get(node, path, symbols='["SPOT","B"]', symbolStatus="BREAK")
        assert [one["symbol"] for one in found] == ["B"], path
        assert await code_of(node, path, symbol="B", symbolStatus="TRADING") == -1220
    assert await get(node, "depth", symbol="B", symbolStatus="BREAK") == await get(node, "depth", symbol="B")
    for path in ("depth", "referencePrice/calculation"):
        assert await code_of(node, path, symbol="B", symbolStatus="TRADING") == -1220
    assert await code_of(node, "exchangeInfo", symbolStatus="trading") == -1122

    await trade(node, 1, "10.00")
    assert await code_of(node, "referencePrice", symbol="SPOT") == -2043
    assert (await get(node, "referencePrice", symbol="B"))["referencePrice"] == "12"
    assert await code_of(node, "referencePrice/calculation", symbol="B") == -2043
    band = {"bidLimitMultUp": "1.0500", "bidLimitMultDown": "0.9500"}
    band |= {"askLimitMultUp": "1.0500", "askLimitMultDown": "0.9500"}
    rules = [{"symbol": "SPOT", "rules": []}, {"symbol": "B", "rules": [{"ruleType": "PRICE_RANGE", **band}]}]
    assert await get(node, "executionRules") == {"symbolRules": rules}
    assert await get(node, "executionRules", symbolStatus="BREAK") == {"symbolRules": rules[1:]}
    assert await code_of(node, "executionRules", symbol="B", symbolStatus="BREAK") == -1128

    assert await get(node, "historicalBlockTrades", symbol="SPOT", fromId=1) == []
    assets = await alice.get("../../sapi/v1/asset/assetDetail")
    closed = {"minWithdrawAmount": "0", "depositStatus": False, "withdrawFee": "0", "withdrawStatus": False}
    assert assets == {"COIN": closed, "USD": closed}
    assert await alice.get("../../sapi/v1/asset/assetDetail", asset="USD") == {"USD": closed}


async def test_a_ticker_leaves_out_busted_trades(node):
    await trade(node, 1, "8.00", "2")
    await trade(node, 2, "13.00")
    for trade_id, expected in ((2, ["8.00", "2", "0.00", "8.00"]), (1, ["0.00", "0", "0.00", "0.00"])):
        await node.post("/v1/commands", json=[{"op": "correct_trade", "trade_id": trade_id, "explanation": "A typo"}])
        day = await get(node, "ticker/24hr", symbol="SPOT")
        assert [day[name] for name in ("lastPrice", "lastQty", "priceChange", "highPrice")] == expected
