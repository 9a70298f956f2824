"""Computes the target prices: a random walk, or the playback of a recording. Pure.

Each asset has a value. A symbol's price is the value of its base divided by that of its quote, so cross rates agree.
"""

import math
from collections.abc import Iterator, Mapping
from decimal import Decimal
from fractions import Fraction
from random import Random
from typing import Final, NamedTuple

from raftbook.errors import ProblemError
from raftbook.extras.sandbox.market.markets import CURRENCIES, Pair, Values, fit_values
from raftbook.formats.json import decimal_text
from raftbook.vocabulary.commands import AddInstrument

_DAILY_MOVE: Final = 0.025
"""The standard deviation of an asset's daily return."""
_SHARED: Final = 0.7
"""The correlation between the moves of different assets."""
_PHASE_S: Final = 600.0
"""About how long a phase of low or high volatility lasts."""
_WILDNESS: Final = 0.5
_WIDEST_MOVE: Final = 1_000
"""A user can move a price up or down by at most this factor from the first price."""
_MOST_POINTS: Final = 16
"""If more recorded prices than this are due at once, only the gaps, the extremes and the last price are traded."""
_TINY_GAP: Final = 0.001
"""Fast playback may treat a price jump below this fraction as a normal move, since the quotes span more than that."""
_MOST_MOVES: Final = 32
"""The most price moves that one `Playback.advance` returns. The rest of the recording waits for the next call."""


class Prices:
    """A random walk of all prices, repeatable by seed. A symbol in `fixed` keeps its price until `set` changes it."""

    def __init__(self, pairs: Mapping[str, Pair], values: Values, seed: object) -> None:
        self.pairs = pairs
        self.values = dict(values)
        self.fixed: dict[str, float] = {}
        self._random = Random(f"prices {seed}")  # noqa: S311 (repeatable numbers are wanted)
        self._wildness = 0.0
        bases = dict.fromkeys(pair.base for pair in pairs.values())
        self._wandering = [asset for asset in bases if asset not in CURRENCIES]

    def of(self, symbol: str) -> float:
        base, quote, _ = self.pairs[symbol]
        return self.fixed.get(symbol) or self.values[base] / self.values[quote]

    def all(self) -> dict[str, float]:
        return {symbol: self.of(symbol) for symbol in self.pairs}

    def set(self, symbol: str, price: float) -> None:
        """Sets a symbol's price. Other symbols with the same base asset follow."""
        if symbol in self.fixed:
            self.fixed[symbol] = price
        else:
            fit_values(self.values, self.pairs, {symbol: price})
        fit_values(self.values, self.pairs, self.fixed)

    def move(self, symbol: str, price: float) -> dict[str, float]:
        """Sets the price. Returns the new prices of the other symbols that follow it."""
        before = self.all()
        self.set(symbol, price)
        return {
            other: wanted
            for other, wanted in self.all().items()
            if other != symbol and not math.isclose(wanted, before[other])
        }

    def wander(self, duration_s: float) -> None:
        draw = self._random.gauss
        kept = math.exp(-duration_s / _PHASE_S)
        self._wildness = kept * self._wildness + math.sqrt(1 - kept**2) * draw(0, _WILDNESS)
        move = _DAILY_MOVE * math.sqrt(duration_s / 86_400) * math.exp(self._wildness)
        shared = draw(0, move * math.sqrt(_SHARED))
        for asset in self._wandering:
            self.values[asset] *= math.exp(shared + draw(0, move * math.sqrt(1 - _SHARED)))
        if self.fixed:
            fit_values(self.values, self.pairs, self.fixed)


def checked_price(price: Decimal, instrument: AddInstrument, first_price: float) -> float:
    """Validates a target price from the user, and returns it. Raises a 400 error if it is out of range or off tick."""
    step, decimals = instrument.tick_size
    tick = Fraction(step, 10**decimals)  # Arithmetic with Decimal would depend on the calling program's context.

    def on_tick(number: float | Decimal) -> str:
        return decimal_text(round(Fraction(number) / tick) * step, decimals)

    lowest, highest = max(float(tick), first_price / _WIDEST_MOVE), first_price * _WIDEST_MOVE
    if not (price.is_finite() and lowest <= float(price) <= highest):
        limits = f"{on_tick(lowest)} to {on_tick(highest)}"
        raise ProblemError(400, "malformed", f"price: give one from {limits} for {instrument.symbol}")
    if Fraction(price) % tick:
        advice = f"give a multiple of it, such as {on_tick(price)}"
        detail = f"price: {instrument.symbol} has a tick of {decimal_text(step, decimals)}; {advice}"
        raise ProblemError(400, "malformed", detail)
    return float(price)


class Move(NamedTuple):
    price: float
    is_gap: bool


class Playback:
    """Plays back recorded prices. `path` yields (seconds since the start, price, whether the price gaps)."""

    def __init__(self, path: Iterator[tuple[float, float, bool]]) -> None:
        self._path = path
        self._next = next(path, None)
        self._played_s = 0.0

    def advance(self, duration_s: float) -> list[Move]:
        """Advances the playback, and returns the prices now due, in order. The low, high and last are always kept."""
        self._played_s += duration_s
        due: list[Move] = []
        while self._next is not None and self._next[0] <= self._played_s and len(due) < _MOST_MOVES:
            if not due or due[-1].price != self._next[1]:
                due.append(Move(*self._next[1:]))
            if len(due) > _MOST_POINTS:
                due = [*_thinned(due)]
            self._next = next(self._path, None)
        return due


def _thinned(moves: list[Move]) -> Iterator[Move]:
    """Keeps only the gaps, and the low, high and last price between two gaps. A tiny gap may count as a normal move."""
    stretches: list[list[Move]] = []
    for move in moves:
        prices = [one.price for one in stretches[-1]] if stretches else []
        if not prices or (
            move.is_gap
            and not (
                min(prices) <= move.price <= max(prices) and math.isclose(move.price, prices[-1], rel_tol=_TINY_GAP)
            )
        ):
            stretches.append([])
        stretches[-1].append(move)
    for stretch in stretches:
        prices, gap = [move.price for move in stretch], [0] if stretch[0].is_gap else []
        for place in sorted({*gap, prices.index(min(prices)), prices.index(max(prices)), len(prices) - 1}):
            yield Move(prices[place], place in gap)
