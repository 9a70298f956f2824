"""One symbol as the market sees it."""

from __future__ import annotations

from dataclasses import dataclass, field

from raftbook.market_data.level2_book import Level2Book
from raftbook.market_data.level3_book import Level3Book
from raftbook.market_data.values import NO_UNPRICED_INTEREST, MarketUpdate, TopOfBook, UnpricedInterest
from raftbook.vocabulary.events import NO_INDICATION, Indication
from raftbook.vocabulary.records import Instrument
from raftbook.vocabulary.types import TradingStatus


@dataclass(slots=True, eq=False)
class SymbolMarket:
    """Book, trading status and auction of one symbol after the event `sequence`.

    `log_index` and `timestamp` are those of this event, `last_price` is that of the last trade that stands.
    """

    instrument: Instrument
    status: TradingStatus = TradingStatus.TRADING
    sequence: int = 0
    log_index: int = 0
    timestamp: int = 0
    last_price: int | None = None
    indication: Indication = NO_INDICATION
    unpriced: UnpricedInterest = NO_UNPRICED_INTEREST
    level3: Level3Book = field(default_factory=Level3Book)

    @property
    def symbol(self) -> str:
        return self.instrument.symbol

    @property
    def level2(self) -> Level2Book:
        return self.level3.level2

    @property
    def top(self) -> TopOfBook:
        """O(1)."""
        return self.level2.top

    def advance(self, update: MarketUpdate) -> None:
        """Apply an update whose orders are in the book already."""
        if update.sets_last_price:
            self.last_price = update.last_price
        if update.instrument is not None:
            self.instrument = update.instrument
        if update.status is not None:
            self.status = update.status
        if update.indication is not None:
            self.indication = update.indication
        if update.unpriced is not None:
            self.unpriced = update.unpriced
        self.sequence = update.sequence
        self.log_index = update.log_index
        self.timestamp = update.timestamp
