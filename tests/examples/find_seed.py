"""Finds the seed for examples/freqtrade: `python -m tests.examples.find_seed`. Run it when the sandbox's past changes.

The past must end with the signal on which SampleStrategy buys, in whichever minute of a candle a sandbox starts.
"""

from itertools import count, islice
from random import Random

import pandas as pd

from raftbook.extras.sandbox.market.markets import pairs_of, usual_instruments, values_of
from raftbook.extras.sandbox.market.past import _backwards
from raftbook.extras.sandbox.market.prices import Prices

PAIRS = {"BTCUSDT": pairs_of(usual_instruments())["BTCUSDT"]}
VALUES = values_of(PAIRS, {})
NOW = 1_800_000_000 * 10**9
RSI_MARGIN = 0.5


def closes_of(seed: int, minutes: int) -> list[float]:
    """Of the candles of one minute that have ended, newest first."""
    trades = _backwards(Prices(PAIRS, VALUES, f"past {seed}"), Random(0), NOW)
    return [prices["BTCUSDT"] for _, _, prices in islice(trades, 4, 4 * (minutes + 1), 4)]


def buys(closes: pd.Series) -> bool:
    """The RSI crosses above 30, while the TEMA rises below the mean of 20 candles."""
    changes = closes.diff()
    rsi = 100 * changes.clip(lower=0).ewm(alpha=1 / 14).mean() / changes.abs().ewm(alpha=1 / 14).mean()
    once = closes.ewm(span=9).mean()
    twice = once.ewm(span=9).mean()
    tema = 3 * once - 3 * twice + twice.ewm(span=9).mean()
    crosses = rsi.iloc[-2] + RSI_MARGIN < 30 < rsi.iloc[-1] - RSI_MARGIN
    return crosses and tema.iloc[-2] < tema.iloc[-1] < closes.iloc[-20:].mean()


def fits(seed: int) -> bool:
    last = closes_of(seed, 10)
    if not all(last[late] > 1.001 * last[late + 5] for late in range(5)):
        return False
    hour = closes_of(seed, 70)
    if hour[-1] < 1.008 * hour[7]:
        return False
    closes = closes_of(seed, 1_000)
    return all(buys(pd.Series(closes[late::5][::-1])) for late in range(5))


if __name__ == "__main__":
    print(next(seed for seed in count() if fits(seed)))
