"""Files as people download them."""

from decimal import Decimal
from itertools import pairwise

import pytest

from raftbook.extras.files.prices.recording import is_price_file, read_recording

pytestmark = pytest.mark.campaign

FILES = {
    "BTCUSDT-1m-2021-05-19.csv": (("BTC", "USDT"), 2, "42849.78", 36690.09),
    "XRP_ETH-1m.feather": (("XRP", "ETH"), 8, "0.00141342", 0.00152787),
    "XRP_ETH-trades.json.gz": (("XRP", "ETH"), 8, "0.00141342", 0.00152787),
    "BCHEUR.csv": (("BCH", "EUR"), 2, "90.54", 90.53),
    "bitmex_trades_XBTUSD.csv": (("XBT", "USD"), 1, "8531.5", 8531.5),
}


@pytest.fixture
def markets(order_flow_data):
    return order_flow_data / "markets"


@pytest.mark.parametrize("name", FILES)
def test_each_real_file_gives_the_expected_symbol_and_prices(name, markets, tmp_path):
    assets, decimals, first, last = FILES[name]
    recording = read_recording(markets / name, tmp_path / "spool")
    points = list(recording.points())
    assert is_price_file(markets / name)
    assert recording[:4] == ("".join(assets), assets, Decimal(first), decimals)
    assert points[0] == (0, float(first))
    assert points[-1][1] == last
    assert all(one[0] < other[0] for one, other in pairwise(points))


def test_the_candles_and_the_trades_of_one_market_have_the_same_extremes(markets, tmp_path):
    candles, trades = (
        [price for _, price in read_recording(markets / name, tmp_path / name).points()]
        for name in ("XRP_ETH-1m.feather", "XRP_ETH-trades.json.gz")
    )
    assert set(candles) <= set(trades)
    assert (min(candles), max(candles)) == (min(trades), max(trades))
