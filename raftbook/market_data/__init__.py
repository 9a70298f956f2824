"""Market data: books as a subscriber keeps them, and candles. Pure: no clock, I/O or randomness.

A node makes a `MarketUpdate` from the changes that the engine's book records. A subscriber can apply
such updates to a `Level2Book` or a `Level3Book`.

    values.py           what updates and books are made of
    level2_book.py      a book by price
    level3_book.py      a book by order
    symbol_market.py    a book with its status and auction, for programs that keep their own
    candles.py          trades by intervals of time
    minutes.py          adds trades up to candles
    aggregates.py       joins the trades of one taker at one price

Prices and quantities are integers in the instrument's units, times are log time in nanoseconds.
"""

from __future__ import annotations

from raftbook.market_data.level2_book import Level2Book
from raftbook.market_data.level3_book import Level3Book
from raftbook.market_data.symbol_market import SymbolMarket
from raftbook.market_data.values import LevelChange, MarketUpdate, OrderChange

__all__ = [
    "Level2Book",
    "Level3Book",
    "LevelChange",
    "MarketUpdate",
    "OrderChange",
    "SymbolMarket",
]
