"""What an account is worth."""

import pytest

from raftbook.queries.worth import Medians, Prices, median_price
from raftbook.vocabulary.types import fine_units
from tests.engine.scripting import Session


@pytest.mark.parametrize(
    ("trades", "price"),
    [
        pytest.param([("ben", 2, 50), ("ben", 1, 900)], 50, id="a small trade between friends"),
        pytest.param([("ben", 1, 50), ("ben", 1, 900)], 50, id="a tie goes to the earlier price"),
        pytest.param([("ben", 1, 50), ("ben", 1, 2)], 50, id="also if that is the higher one"),
        pytest.param([("ben", 1, 50), ("ann", 500, 900)], 50, id="a large trade with oneself"),
        pytest.param([("ben", 2, 50), ("ben", 2, 60), ("ben", 3, 70)], 60, id="the middle of the quantity"),
        pytest.param([("ben", 500, 50), *[("ben", 1, 60)] * 100], 60, id="old trades do not count"),
        pytest.param([("ben", 1, 50), *[("ann", 1, 900)] * 100], 50, id="many trades with oneself"),
        pytest.param([("ann", 1, 50)], None, id="only a trade with oneself"),
    ],
)
def test_holdings_are_priced_at_the_weighted_median_of_recent_trades_without_self_trades(trades, price):
    session = Session()
    lines = ["instrument ACME price_decimals=0 quantity_decimals=0 tick_size=1 lot_size=1"]
    for count, (seller, quantity, at) in enumerate(trades):
        lines += [f"{seller} sell {quantity} ACME @ {at} id=s{count}", f"ann buy {quantity} ACME @ {at} id=b{count}"]
    session.run(lines)
    assert median_price(session, "ACME") == price


def test_an_asset_is_priced_through_the_shortest_chain_of_markets():
    session, medians = Session(), Medians()
    session.run(["level 5"])
    for asset in ("USD", "BTC", "ETH", "JPY", "SOL", "GOLD", "CHF"):
        session.run(
            [f"asset {asset} decimals=3", *(f"{name} deposits 999999 {asset} ref={asset}" for name in ("ann", "ben"))]
        )

    def trade(symbol, quantity, price):
        session.run([f"{who} {quantity} {symbol} @ {price} id={symbol}{quantity}" for who in ("ann buy", "ben sell")])

    for market in ("ETH BTC 0.05", "BTC USD 60000", "ETH USD 2999", "USD JPY 150", "SOL BTC 0.002", "GOLD CHF 2000"):
        base, quote, price = market.split()
        terms = "price_decimals=3 quantity_decimals=0 tick_size=0.001 lot_size=1"
        session.run([f"instrument {base}{quote} {terms} base={base} quote={quote}"])
        trade(base + quote, 1, price)

    def worth(asset, amount):
        return Prices(session, "USD", medians.of).worth({asset: fine_units(amount, 0)})

    assert [worth(asset, 1).value for asset in ("ETH", "SOL", "JPY")] == [2_999_000, 120_000, 7]
    assert (worth("GOLD", 1), worth("CHF", 0), worth("USD", -10)) == ((0, ["GOLD"]), (0, []), (-10_000, []))
    trade("BTCUSD", 2, 50_000)
    assert worth("SOL", 1).value == 100_000
