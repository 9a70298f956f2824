"""All markets at a glance, held against what tells of each of them alone."""

from raftbook.serving.server.formats import slices
from tests.support.sample_orders import order, sell

OMEGA = {"symbol": "OMEGA", "price_decimals": 1, "quantity_decimals": 2, "tick_size": "0.1", "lot_size": "0.01"}


async def test_a_ticker_shows_best_prices_last_price_and_resting_orders(http):
    for name, price, quantity in (("a1", "100", "5"), ("a2", "101", "3"), ("a3", "101", "2")):
        await http.post("/v1/orders", json=order(name, price=price, quantity=quantity))
    for name, price, quantity in (("b1", "101", "4"), ("b2", "103", "7")):
        last = await http.post("/v1/orders", json=sell(name, price=price, quantity=quantity))
    await http.post("/v1/orders", json=sell("b3", price="103.001"))

    document = (await http.get("/v1/tickers")).json()
    (acme,) = document["tickers"]
    day = acme.pop("day")
    recent = acme.pop("last_24_hours")
    assert acme == {
        "symbol": "ACME",
        "status": "trading",
        "sequence": 9,
        "best_bid": ["101.00", "1"],
        "best_ask": ["103.00", "7"],
        "last_price": "101.00",
        "bid_levels": 2,
        "ask_levels": 1,
        "resting_orders": 3,
    }
    assert (day["open"], day["high"], day["low"], day["close"]) == ("101.00",) * 4
    assert (day["volume"], day["notional"], day["trade_count"]) == ("4", "404.00", 2)
    assert day["start"] % (24 * 3600 * 10**9) == 0
    assert recent | {"start": day["start"]} == day
    assert document["log_index"] > last.json()["log_index"]
    assert (document["orders_accepted"], document["trades_executed"]) == (5, 2)


async def test_tickers_that_are_read_in_parts_are_whole_and_of_one_log_index(http, monkeypatch):
    await http.post("/v1/instruments", json=OMEGA)
    for symbol in "ACME", "OMEGA":
        for side in order, sell:
            await http.post("/v1/orders", json=side(symbol, price="100", quantity="1") | {"symbol": symbol})
    pauses = []

    async def trade_meanwhile(_):
        pauses.append(await http.post("/v1/orders", json=order(f"o{len(pauses)}", price="99")))

    monkeypatch.setattr(slices, "PART", 1)
    monkeypatch.setattr(slices.Slices, "yield_now", trade_meanwhile)
    tickers = (await http.get("/v1/tickers")).json()["tickers"]
    assert tickers[0]["resting_orders"] == len(pauses) == 2
    assert [ticker["day"]["trade_count"] for ticker in tickers] == [1, 1]


async def test_a_rejected_order_counts_as_an_executed_submission_but_not_as_an_accepted_order(http):
    before = (await http.get("/v1/tickers")).json()
    assert (await http.post("/v1/orders", json=order(price="100.001"))).status_code == 409
    after = (await http.get("/v1/tickers")).json()
    assert after["submissions_executed"] == before["submissions_executed"] + 1
    assert after["orders_accepted"] == before["orders_accepted"] == 0


async def test_the_ticker_of_an_empty_market_has_no_prices(http):
    await http.post("/v1/instruments", json=OMEGA)
    await http.patch("/v1/instruments/OMEGA", json={"status": "halted"})
    tickers = (await http.get("/v1/tickers")).json()["tickers"]
    assert [ticker["symbol"] for ticker in tickers] == ["ACME", "OMEGA"]
    counts = {"bid_levels": 0, "ask_levels": 0, "resting_orders": 0}
    assert tickers[1] == {"symbol": "OMEGA", "status": "halted", "sequence": 2, **counts}
