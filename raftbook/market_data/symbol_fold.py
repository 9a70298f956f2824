"""From one symbol's events to updates."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable

from raftbook.errors import SequenceGapError
from raftbook.market_data.level3_book import Queue
from raftbook.market_data.order_fold import KnownOrder, OrderFold
from raftbook.market_data.symbol_market import SymbolMarket
from raftbook.market_data.values import MarketUpdate
from raftbook.vocabulary.events import (
    NO_INDICATION,
    AuctionEvent,
    Event,
    FeesEvent,
    Indication,
    InstrumentEvent,
    OrderEvent,
    Rejection,
    Trade,
)
from raftbook.vocabulary.records import Instrument
from raftbook.vocabulary.types import EventKind, Side, TradingStatus

SymbolEvent = OrderEvent | Trade | Rejection | InstrumentEvent | AuctionEvent | FeesEvent
"""The events that may belong to a symbol."""


def events_by_symbol(events: Iterable[Event]) -> dict[str, list[SymbolEvent]]:
    """The events that count in a symbol's sequence, by symbol, in the order in which symbols first have one. O(events).

    The others belong to no symbol, or answer a repeated submission and change nothing.
    """
    found: dict[str, list[SymbolEvent]] = defaultdict(list)
    for event in events:
        if isinstance(event, SymbolEvent) and event.sequence is not None and event.symbol is not None:
            found[event.symbol].append(event)
    return found


class SymbolFold:
    """Folds events into `orders`, which know what is hidden, and once per batch into `market`, which is public.

    A batch is all events between two calls of `take_update`, from whole executions. `sequence` is that of the latest
    event.
    """

    def __init__(self, market: SymbolMarket) -> None:
        self.market = market
        self.orders = OrderFold()
        self.sequence = market.sequence
        self._log_index = market.log_index
        self._timestamp = market.timestamp
        # Between two batches, these two are the same as the market's.
        self._status: TradingStatus = market.status
        self._indication: Indication = market.indication
        # Between two batches, these are empty.
        self._instrument: Instrument | None = None
        self._trades: list[Trade] = []

    def restore(self, orders: Iterable[KnownOrder]) -> None:
        """Add the orders that wait before the first event. At each price, the one that has waited longest comes first.

        The fold keeps and changes these objects. O(orders), which may be a million.
        """
        queues: dict[tuple[Side, int], Queue] = defaultdict(dict)
        restore = self.orders.restore
        for order in orders:
            restore(order)
            if order.price is not None:
                queues[order.side, order.price][order.order_id] = order.visible_quantity
        self.market.level3.fill(queues)
        self.market.unpriced = self.orders.unpriced

    def fold(self, event: SymbolEvent) -> None:
        """Take in the next event. O(1).

        Raises SequenceGapError if it is not the next. Nothing has changed then.
        """
        sequence = event.sequence
        assert sequence is not None, "an event without a sequence belongs to no market"
        if sequence != self.sequence + 1:
            raise SequenceGapError(
                f"{event.symbol}: expected event {self.sequence + 1}, got {sequence}; start again from a snapshot"
            )
        self.sequence = sequence
        self._log_index = event.log_index
        self._timestamp = event.timestamp
        if isinstance(event, OrderEvent):
            self.orders.fold_order_event(event)
        elif isinstance(event, Trade):
            self.orders.fold_trade(event)
            self._trades.append(event)
        elif isinstance(event, InstrumentEvent):
            self._fold_instrument_event(event)
        elif isinstance(event, FeesEvent):
            if event.account is None:
                instrument = self._instrument or self.market.instrument
                self._instrument = instrument._replace(maker_fee=event.maker_fee, taker_fee=event.taker_fee)
        elif isinstance(event, AuctionEvent) and event.kind is EventKind.INDICATIVE_CHANGED:
            self._indication = Indication(event.price, event.quantity, event.imbalance_quantity, event.imbalance_side)

    def _fold_instrument_event(self, event: InstrumentEvent) -> None:
        if event.kind is EventKind.INSTRUMENT_ADDED:
            self._instrument = event.instrument
        if event.status is not self._status:
            # An indication is that of one auction, and a new auction has none yet.
            self._indication = NO_INDICATION
        self._status = event.status

    def take_update(self) -> MarketUpdate | None:
        """Apply the batch to `market`, and return it as one update; None without events. The next batch begins.

        O(orders touched), O(log levels) for each level that comes or goes.
        """
        market = self.market
        if self.sequence == market.sequence:
            return None
        orders = self.orders.take_changes()
        top_before = market.top
        levels = market.level3.apply(orders)
        top, unpriced = market.top, self.orders.unpriced
        status, indication = self._status, self._indication
        # An instrument is told with its status. A new one trades.
        has_status = status is not market.status or (self._instrument is not None and market.sequence > 0)
        update = MarketUpdate(
            symbol=market.symbol,
            first_sequence=market.sequence + 1,
            sequence=self.sequence,
            log_index=self._log_index,
            timestamp=self._timestamp,
            orders=orders,
            levels=levels,
            trades=tuple(self._trades),
            top=None if top == top_before else top,
            instrument=self._instrument,
            status=status if has_status else None,
            indication=None if indication == market.indication else indication,
            unpriced=None if unpriced == market.unpriced else unpriced,
        )
        market.advance(update)
        self._instrument = None
        self._trades.clear()
        return update
