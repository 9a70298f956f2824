"""Market data: what a market looks like, folded from the engine's events. Pure: no clock, I/O or randomness.

    events ──▶ SymbolFold ──▶ MarketUpdate ──▶ SymbolMarket: Level3Book ──▶ Level2Book ──▶ TopOfBook
               OrderFold:     without what                   status, auction
               what is hidden is hidden

A node follows the symbols that somebody listens to (raftbook/feed), each from a `SymbolBase` of its book on. The Python
client keeps its books with `Level2Book` and `Level3Book`. Both apply the same updates, so their books are the same.

    values.py                what updates and books are made of
    order_fold.py            what events do to orders; knows what is hidden, and nobody else does
    symbol_fold.py           one symbol: events to updates
    symbol_base.py           one symbol's book as the exchange has it, to fold from
    symbol_market.py         one symbol as the market sees it
    level3_book.py, level2_book.py      its books
    candles.py               trades by intervals of time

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
