# Compiled with mypyc.
"""Sums up trades into candles of a minute, or of a second. Pure."""

from typing import TYPE_CHECKING, final

from raftbook.market_data.candles import MINUTE_NS, Candle
from raftbook.vocabulary.types import Side

if TYPE_CHECKING:
    from collections.abc import Iterable

    from mypy_extensions import i64

    from raftbook.vocabulary.events import Trade


@final
class _Minute:
    __slots__ = (
        "bought",
        "bought_notional",
        "close",
        "first_trade_id",
        "high",
        "last_quantity",
        "last_trade_id",
        "low",
        "notional",
        "open",
        "start",
        "trade_count",
        "volume",
    )

    def __init__(self, start: i64, price: int, trade_id: int) -> None:
        self.start = start
        self.open = self.high = self.low = self.close = price
        self.first_trade_id = self.last_trade_id = trade_id
        self.volume = self.notional = self.trade_count = self.bought = self.bought_notional = self.last_quantity = 0

    def candle(self) -> Candle:
        prices = self.open, self.high, self.low, self.close
        sums = self.volume, self.notional, self.trade_count, self.bought, self.bought_notional
        ends = self.first_trade_id, self.last_trade_id, self.last_quantity
        return Candle(self.start, *prices, *sums, *ends, self.trade_count)


@final
class Minutes:
    """Builds candles of one `length` for each symbol. Add the trades in the order in which they happened."""

    __slots__ = ("_length", "_of_symbols")

    def __init__(self, length: int = MINUTE_NS) -> None:
        self._length: i64 = length
        self._of_symbols: dict[str, list[_Minute]] = {}

    def add(self, symbol: str, time: i64, trade_id: int, price: int, quantity: int, *, is_bought: bool) -> None:
        """Adds a trade to its candle. `is_bought` says that the taker was the buyer."""
        minutes = self._of_symbols.get(symbol)
        if minutes is None:
            minutes = self._of_symbols[symbol] = []
        start = time - time % self._length
        if not minutes or minutes[-1].start != start:
            minutes.append(_Minute(start, price, trade_id))
        minute = minutes[-1]
        if price > minute.high:
            minute.high = price
        elif price < minute.low:
            minute.low = price
        minute.close = price
        minute.last_trade_id = trade_id
        minute.last_quantity = quantity
        minute.volume += quantity
        notional = price * quantity
        minute.notional += notional
        minute.trade_count += 1
        if is_bought:
            minute.bought += quantity
            minute.bought_notional += notional

    def add_trade(self, trade: Trade) -> None:
        is_bought = trade.taker_side == Side.BUY and not trade.auction
        self.add(trade.symbol, trade.timestamp, trade.trade_id, trade.price, trade.quantity, is_bought=is_bought)

    def candles(self) -> dict[str, list[Candle]]:
        return {symbol: [minute.candle() for minute in minutes] for symbol, minutes in self._of_symbols.items()}


def minutes_of(trades: Iterable[Trade], length: int = MINUTE_NS) -> dict[str, list[Candle]]:
    """Returns the candles of these trades, by symbol."""
    minutes = Minutes(length)
    for trade in trades:
        minutes.add_trade(trade)
    return minutes.candles()


def candle_of(trade: Trade, start: int) -> Candle:
    return minutes_of((trade,))[trade.symbol][0]._replace(start=start)
