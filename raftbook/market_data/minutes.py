"""Adds trades up to candles of a minute. Pure."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, final

from raftbook.market_data.candles import MINUTE_NS, Candle
from raftbook.vocabulary.types import Side

if TYPE_CHECKING:
    from collections.abc import Iterable

    from mypy_extensions import i64

    from raftbook.vocabulary.events import Trade


_MINUTE_NS: Final[i64] = MINUTE_NS


@final
class _Minute:
    __slots__ = ("bought", "close", "high", "low", "notional", "open", "start", "trade_count", "volume")

    def __init__(self, start: i64, price: int) -> None:
        self.start = start
        self.open = self.high = self.low = self.close = price
        self.volume = self.notional = self.trade_count = self.bought = 0

    def candle(self) -> Candle:
        prices = self.open, self.high, self.low, self.close
        return Candle(self.start, *prices, self.volume, self.notional, self.trade_count, self.bought)


@final
class Minutes:
    """Takes trades in the order in which they happened."""

    __slots__ = ("_of_symbols",)

    def __init__(self) -> None:
        self._of_symbols: dict[str, list[_Minute]] = {}

    def add(self, symbol: str, time: i64, price: int, quantity: int, *, is_bought: bool) -> None:
        """`is_bought`: a taker bought."""
        minutes = self._of_symbols.get(symbol)
        if minutes is None:
            minutes = self._of_symbols[symbol] = []
        start = time - time % _MINUTE_NS
        if not minutes or minutes[-1].start != start:
            minutes.append(_Minute(start, price))
        minute = minutes[-1]
        if price > minute.high:
            minute.high = price
        elif price < minute.low:
            minute.low = price
        minute.close = price
        minute.volume += quantity
        minute.notional += price * quantity
        minute.trade_count += 1
        if is_bought:
            minute.bought += quantity

    def candles(self) -> dict[str, list[Candle]]:
        return {symbol: [minute.candle() for minute in minutes] for symbol, minutes in self._of_symbols.items()}


def minutes_of(trades: Iterable[Trade]) -> dict[str, list[Candle]]:
    """The candles of each symbol."""
    minutes = Minutes()
    for trade in trades:
        is_bought = trade.taker_side == Side.BUY and not trade.auction
        minutes.add(trade.symbol, trade.timestamp, trade.price, trade.quantity, is_bought=is_bought)
    return minutes.candles()


def candle_of(trade: Trade, start: int) -> Candle:
    return minutes_of((trade,))[trade.symbol][0]._replace(start=start)
