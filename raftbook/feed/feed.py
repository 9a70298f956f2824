"""The markets of one exchange with their latest updates, and the latest entries with their events.

Every entry is folded by itself, so all nodes have the same updates. Each node decides when it folds them
(symbol_feed.py). The number of events that are remembered is limited: if there are more, the oldest entry is forgotten,
and its updates with it. A subscriber that misses a forgotten update starts again from a snapshot.
"""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Iterator, Mapping

from raftbook.engine.exchange import Exchange
from raftbook.engine.state.order_book import OrderBook
from raftbook.errors import SequenceGapError
from raftbook.feed.accounts import accounts_with_money, events_by_account
from raftbook.feed.symbol_feed import FORGOTTEN_BATCHES, MOST_RESTING_ORDERS, WAITING_EVENTS, FeedUpdate, SymbolFeed
from raftbook.market_data import SymbolMarket
from raftbook.market_data.symbol_base import SymbolBase, base_of, order_count_of
from raftbook.market_data.symbol_fold import SymbolEvent, events_by_symbol
from raftbook.vocabulary.event_bytes import decode_events, decode_trade
from raftbook.vocabulary.events import Event, InstrumentEvent, Trade
from raftbook.vocabulary.execution import EntryResult, Touched
from raftbook.vocabulary.records import Instrument


class FeedEntry:
    """One applied entry: its events, which are decoded when needed, and the symbols that it touched."""

    __slots__ = (
        "_by_account",
        "_by_symbol",
        "_events",
        "_result",
        "_with_money",
        "index",
        "size",
        "symbols",
        "timestamp",
    )

    def __init__(self, result: EntryResult) -> None:
        self.index = result.log_index
        self.timestamp = result.timestamp
        self.symbols: list[SymbolFeed] = []
        self.size = result.event_count or 1
        """How many events it counts as. An entry without events takes room as well."""
        self._result = result
        self._events: tuple[Event, ...] | None = None
        self._by_account: dict[str, list[Event]] | None = None
        self._by_symbol: dict[str, list[SymbolEvent]] | None = None
        self._with_money: set[str | None] | None = None

    @property
    def events(self) -> tuple[Event, ...]:
        """O(events) the first time."""
        if self._events is None:
            self._events = decode_events(self._result.events, self._result.event_count)
        return self._events

    @property
    def by_account(self) -> dict[str, list[Event]]:
        """The events by the accounts that they concern. O(events) the first time."""
        if self._by_account is None:
            self._by_account = events_by_account(self.events)
        return self._by_account

    def may_change_balances(self, account: str, instruments: Mapping[str, Instrument]) -> bool:
        """Whether the entry may have changed what this account has. O(events) the first time."""
        if self._with_money is None:
            self._with_money = accounts_with_money(self.events, instruments)
        return account in self._with_money

    def events_of(self, symbol: str) -> list[SymbolEvent]:
        """The events that count in the symbol's sequence. O(events) the first time."""
        if self._by_symbol is None:
            self._by_symbol = events_by_symbol(self.events)
        return self._by_symbol[symbol]


class Feed:
    """`index` is the last log index that was applied or skipped, and `exchange` the state after it.

    Iterating gives the symbols. Whoever reads a market or its updates has its events folded.
    """

    def __init__(
        self,
        exchange: Exchange,
        index: int,
        *,
        events_kept: int,
        waiting_events: int = WAITING_EVENTS,
        most_resting_orders: int = MOST_RESTING_ORDERS,
    ) -> None:
        self._events_kept = events_kept
        self._waiting_events = waiting_events
        self._most_resting_orders = most_resting_orders
        self._listeners: Counter[str] = Counter()
        self.exchange: Exchange
        self.index: int
        self.restore(exchange, index)

    def prepare(self, exchange: Exchange) -> dict[str, SymbolFeed]:
        """The symbols for `restore`. They are valid until the exchange applies another entry.

        O(resting orders), so a node does this in another thread.
        """
        symbols: dict[str, SymbolFeed] = {}
        for symbol, book in exchange.books.items():
            base = base_of(book, exchange.log_index, exchange.time)
            symbol_feed = symbols[symbol] = SymbolFeed(base, self._waiting_events)
            if order_count_of(base) > self._most_resting_orders:
                # Now, rather than while orders are waiting.
                symbol_feed.follow()
        return symbols

    def restore(self, exchange: Exchange, index: int, prepared: dict[str, SymbolFeed] | None = None) -> None:
        """Start again with another state, such as that of a snapshot. The events before it are unknown.

        O(symbols) with `prepared`, the result of `prepare`; O(resting orders) without.
        """
        self.exchange = exchange
        self.index = index
        self._entries: deque[FeedEntry] = deque()
        self._held_events = 0
        self._held_from = index
        self._symbols = self.prepare(exchange) if prepared is None else prepared
        # The symbols for which a new base is due.
        self._due: dict[str, SymbolFeed] = {}

    def __contains__(self, symbol: str) -> bool:
        return symbol in self._symbols

    def __iter__(self) -> Iterator[str]:
        """The symbols, as their instruments were added."""
        return iter(self._symbols)

    def market(self, symbol: str) -> SymbolMarket:
        """The market as it is now. KeyError for an unknown symbol. O(resting orders, events that wait)."""
        return self._symbols[symbol].market

    def latest_trades(self, symbol: str, count: int) -> list[Trade]:
        """Oldest first. KeyError for an unknown symbol. O(count)."""
        return [decode_trade(trade) for trade in self.exchange.books[symbol].trades[-count:]]

    def resting_order_count(self, symbol: str) -> int:
        """Of both sides. KeyError for an unknown symbol. O(1), or O(levels) of a book that is not followed."""
        symbol_feed = self._symbols[symbol]
        if symbol_feed.is_followed:
            return len(symbol_feed.market.level3)
        book = self.exchange.books[symbol]
        return sum(level.order_count for side in (book.bids, book.asks) for level in side.best_levels())

    def listen(self, symbol: str) -> None:
        """Somebody reads all updates of this symbol, until `ignore` is called. The symbol may not exist yet. O(1)."""
        self._listeners[symbol] += 1

    def ignore(self, symbol: str) -> None:
        """Undo one `listen`."""
        assert self._listeners[symbol] > 0, f"nobody listens to {symbol}"
        self._listeners[symbol] -= 1
        if not self._listeners[symbol]:
            del self._listeners[symbol]

    def apply(self, result: EntryResult) -> None:
        """Add what an entry led to. The exchange has applied this entry, and perhaps later ones.

        O(events), and for symbols that are followed the cost of SymbolFeed.take. Raises SequenceGapError if events are
        missing.
        """
        assert result.log_index > self.index, f"entry {result.log_index} after index {self.index}"
        if not result.runs:
            self.advance(result.log_index)
            return
        self.index = result.log_index
        entry = FeedEntry(result)
        for touched in result.touched:
            symbol_feed = self._symbols.get(touched.symbol) or self._begin(entry, touched)
            symbol_feed.take(entry, touched)
            entry.symbols.append(symbol_feed)
            if symbol_feed.unsettled >= symbol_feed.due:
                self._due[touched.symbol] = symbol_feed
        self._entries.append(entry)
        self._held_events += entry.size
        # The newest entry stays, however large it is, so that a subscriber who has all before it can go on.
        while self._held_events > self._events_kept and len(self._entries) > 1:
            self._forget_oldest()
        if self._due:
            self._settle()

    def advance(self, index: int) -> None:
        """Skip the log indexes up to `index`, which led to nothing."""
        assert index >= self.index, f"advance to {index} after index {self.index}"
        self.index = index
        if self._due:
            self._settle()

    def _begin(self, entry: FeedEntry, touched: Touched) -> SymbolFeed:
        if touched.first_sequence != 1:
            raise SequenceGapError(
                f"{touched.symbol}: the events before event {touched.first_sequence} are missing; start again from a "
                "snapshot"
            )
        first = entry.events_of(touched.symbol)[0]
        assert isinstance(first, InstrumentEvent), "a symbol begins with its instrument"
        symbol_feed = SymbolFeed(SymbolBase(first.instrument), self._waiting_events)
        self._symbols[touched.symbol] = symbol_feed
        return symbol_feed

    def _settle(self) -> None:
        """Take the new bases that are due, or follow the symbols from now on."""
        if self.exchange.log_index > self.index:
            # The exchange is ahead: a base would contain events that have not come in here yet.
            return
        due, self._due = self._due, {}
        for symbol, symbol_feed in due.items():
            book = self.exchange.books[symbol]
            resting_count = _resting_count(book, self._most_resting_orders)
            symbol_feed.due = max(self._waiting_events, resting_count)
            symbol_feed.forgotten_due = max(FORGOTTEN_BATCHES, resting_count)
            if symbol in self._listeners or resting_count > self._most_resting_orders:
                symbol_feed.follow()
            elif symbol_feed.unsettled >= symbol_feed.due or symbol_feed.wasted >= symbol_feed.forgotten_due:
                last_log_time = symbol_feed.last_log_time
                assert last_log_time is not None, "events are what makes it due"
                symbol_feed.begin_again(base_of(book, *last_log_time))

    def _forget_oldest(self) -> None:
        entry = self._entries.popleft()
        self._held_events -= entry.size
        self._held_from = entry.index
        for symbol_feed in entry.symbols:
            symbol_feed.forget_oldest()
            if symbol_feed.wasted >= symbol_feed.forgotten_due:
                # A new base costs no more than it frees. Without it, a quiet symbol would keep its last batches.
                self._due[symbol_feed.symbol] = symbol_feed

    def sequence(self, symbol: str) -> int:
        """The sequence of the symbol's last event, 0 for an unknown symbol. O(1)."""
        symbol_feed = self._symbols.get(symbol)
        return 0 if symbol_feed is None else symbol_feed.sequence

    def fold_after(self, symbol: str, sequence: int) -> bool:
        """See SymbolFeed.fold_after."""
        symbol_feed = self._symbols.get(symbol)
        return symbol_feed is None or symbol_feed.fold_after(sequence)

    def updates_after(self, symbol: str, sequence: int) -> list[FeedUpdate] | None:
        """See SymbolFeed.updates_after."""
        symbol_feed = self._symbols.get(symbol)
        return [] if symbol_feed is None else symbol_feed.updates_after(sequence)

    def entries_after(self, index: int) -> list[FeedEntry] | None:
        """The entries after `index` that led to anything; None if some of them are forgotten.

        O(entries returned).
        """
        if index < self._held_from:
            return None
        found: list[FeedEntry] = []
        for entry in reversed(self._entries):
            if entry.index <= index:
                break
            found.append(entry)
        found.reverse()
        return found


def _resting_count(book: OrderBook, most: int) -> int:
    """How many orders wait in the book, or some number above `most`. O(most)."""
    count = book.bids.unpriced.order_count + book.asks.unpriced.order_count
    for side in (book.bids, book.asks):
        for level in side.levels.values():
            count += level.order_count
            if count > most:
                return count
    return count
