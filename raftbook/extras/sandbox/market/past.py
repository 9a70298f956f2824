"""Generates trades from before the sandbox's start, so that indicators have candles at once. Pure.

The last day's trades go through the engine. A new exchange starts at log time 0, so entries can be dated in the past.
Older trades are only aggregated into candles, which is much faster.
"""

import math
from collections.abc import Callable, Iterator, Mapping
from random import Random
from typing import Final

from raftbook.engine.exchange import Exchange
from raftbook.extras.sandbox.market.markets import Pair, Values
from raftbook.extras.sandbox.market.prices import Prices
from raftbook.extras.sandbox.market.quoting import step_towards, units_of
from raftbook.extras.sandbox.market.traders import Traders
from raftbook.market_data.candles import Candle
from raftbook.market_data.minutes import Minutes
from raftbook.vocabulary.commands import Command
from raftbook.vocabulary.types import Side

_NS: Final = 10**9
_CANDLES: Final = ((60, 1_000), (300, 1_000), (900, 1_000), (3_600, 1_000), (86_400, 365))
"""Pairs of (length in seconds, count): at least this many past candles of each length have trades."""
_TRADED_CANDLES: Final = 1_100
"""How many of the newest candles get their trades from the engine. They cover the 24-hour ticker's window."""
_TRADES_OF_CANDLE: Final = 4
_DOLLARS_PER_S: Final = (40, 500)
"""A past trade's size, in dollars per second of its candle: (base amount, extra amount for recent trades)."""
_GROWTH_NS: Final = 10 * 86_400 * _NS
_ENTRIES_BETWEEN_TRANSFERS: Final = 16


def earliest(now: int) -> int:
    """Returns a time in ns that precedes all generated past trades."""
    length_s, candles = _CANDLES[-1]
    return now - (candles + 2) * length_s * _NS


def past(
    exchange: Exchange,
    pairs: Mapping[str, Pair],
    prices: Mapping[str, float],
    values: Values,
    seed: object,
    now: int,
    keep_candles: Callable[[dict[str, list[Candle]]], None],
) -> Iterator[tuple[int, list[Command]]]:
    """Yields (time, commands) for past trades, ending at `now` with `prices` and a quoted book. Execute each in turn.

    Before the first entry, `keep_candles` is called with the older one-minute candles, by symbol.
    """
    traders, draw = Traders(values, f"past {seed}"), Random(f"past {seed}")  # noqa: S311 (repeatable numbers are wanted)
    makers = {symbol: traders.orders(exchange, symbol) for symbol in pairs}
    instruments = {symbol: exchange.instruments[symbol] for symbol in pairs}
    lasts: dict[str, int] = {}
    walk = Prices(pairs, values, f"past {seed}")
    steps = [*_backwards(walk, draw, now)]
    untraded, minutes = max(0, len(steps) - _TRADES_OF_CANDLE * _TRADED_CANDLES), Minutes()
    for number, (time, length_s, wanted) in enumerate(reversed(steps)):
        if number == untraded:
            keep_candles(minutes.candles())
        commands: list[Command] = []
        dollars_per_s = _DOLLARS_PER_S[0] + _DOLLARS_PER_S[1] * math.exp((time - now) / _GROWTH_NS)
        for symbol, orders in makers.items():
            instrument = instruments[symbol]
            price = units_of(wanted[symbol], instrument)
            last = lasts.get(symbol, price)
            lasts[symbol] = price = step_towards(last, price, instrument)
            busy = min(2.0, 0.3 + abs(price / last - 1) / _usual_move(length_s))
            dollars = dollars_per_s * length_s * busy * (0.5 + draw.random())
            side = Side.BUY if price < last else Side.SELL
            if number < untraded:
                minutes.add(symbol, time, 0, price, orders.quantity(side, price, dollars), is_bought=side is Side.SELL)
                continue
            commands += orders.trade(side, price, dollars)
            if number % _ENTRIES_BETWEEN_TRANSFERS == 0:
                commands += orders.transfers()
        if commands:
            yield time, commands
    for symbol, instrument in instruments.items():
        for commands in traders.move(lambda: exchange, symbol, units_of(prices[symbol], instrument)):
            yield now, commands


def _usual_move(length_s: int) -> float:
    return 0.0001 * math.sqrt(length_s)


def _backwards(prices: Prices, draw: Random, now: int) -> Iterator[tuple[int, int, dict[str, float]]]:
    """Yields (time in ns, candle length in s, prices), newest first, four per candle: close, both extremes, open."""
    now_s = now // _NS
    end_s = now_s // 60 * 60 + 60
    for place, (length_s, candles) in enumerate(_CANDLES):
        longer_s = _CANDLES[min(place + 1, len(_CANDLES) - 1)][0]
        first_s = (now_s - candles * length_s) // longer_s * longer_s
        for start_s in range(end_s - length_s, first_s - 1, -length_s):
            closes = prices.all()
            prices.wander(length_s)
            opens = prices.all()
            wicks = [abs(draw.gauss(0, 0.6)) for _ in range(2)]
            early, late = {}, {}
            for symbol, close in closes.items():
                ratio = close / opens[symbol]
                usual = math.copysign(_usual_move(length_s), ratio - 1) if ratio != 1 else 0.0
                early[symbol], late[symbol] = opens[symbol] * (1 - usual * wicks[0]), close * (1 + usual * wicks[1])
            for quarter, wanted in ((3, closes), (2, late), (1, early), (0, opens)):
                yield min(now, start_s * _NS + quarter * length_s * _NS // 4), length_s, wanted
        end_s = first_s
