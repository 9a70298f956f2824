# Compiled with mypyc.
"""Every instrument that was ever listed. Only the live ones cost work (SEMANTICS.md, rule 69).

| stage    | from when                                       | what is kept                    |
|----------|-------------------------------------------------|---------------------------------|
| live     | it is added                                     | its book                        |
| ended    | it has ended, and has no orders and no holders  | its book, which nothing walks   |
| archived | 30 days later, from feature level 7 on          | the bytes of an ArchivedRow     |

`find` unpacks an archived book, so commands and reads need not know the stage. archive.py moves books between stages.
"""

from bisect import insort
from heapq import heappush
from operator import itemgetter
from typing import TYPE_CHECKING, Final, final

from raftbook.engine.book.order_book import OrderBook
from raftbook.engine.instrument.calendar import Calendar
from raftbook.engine.instrument.listing import Fees, Settlement
from raftbook.vocabulary.codes import ENDED, NONE, RECEIVED
from raftbook.vocabulary.snapshot_rows import decode_archived
from raftbook.vocabulary.types import MAX_INTEGER

if TYPE_CHECKING:
    from raftbook.engine.book.recorder import TapeWriter
    from raftbook.engine.book.registry import OrderRegistry
    from raftbook.vocabulary.records import AssetRecord, Instrument, Wording
    from raftbook.vocabulary.snapshot_rows import ArchivedRow

_MOST_UNPACKED: Final = 64
"""The most archived books that stay unpacked between two entries."""


@final
class Catalog:
    """All instruments by symbol, in listing order. `stored` has every book or archived row, `live` the live books.

    `contracts` has the live books of contracts. A book's *place* is its position in the listing order. `waiting` is a
    heap of (`kept_until`, place, symbol) for the ended books that wait to be archived.

    The following indexes cover live, ended and archived instruments. `questions` has the symbols of each question's
    answers. `ended_markets` is keyed by base and quote asset, and has (place, symbol) of each market that has traded
    and is no longer live. `fee_accounts`, `base_assets` and `quote_assets` are dictionaries used as ordered sets.

    `ended_visits` counts the lookups of instruments that are not live. It is not part of the state.
    """

    __slots__ = (
        "_assets",
        "_is_in_entry",
        "_registry",
        "_tape",
        "_unpacked",
        "base_assets",
        "contracts",
        "ended_markets",
        "ended_visits",
        "fee_accounts",
        "live",
        "pairs",
        "pairs_by_decimals",
        "questions",
        "quote_assets",
        "stored",
        "waiting",
        "wordings",
    )

    def __init__(self, assets: dict[str, AssetRecord], registry: OrderRegistry, tape: TapeWriter) -> None:
        self._assets = assets
        self._registry = registry
        self._tape = tape
        self._is_in_entry = False
        self._unpacked: dict[str, OrderBook] = {}
        self.stored: dict[str, OrderBook | bytes] = {}
        self.live: dict[str, OrderBook] = {}
        self.contracts: dict[str, OrderBook] = {}
        self.waiting: list[tuple[int, int, str]] = []
        self.questions: dict[str, list[str]] = {}
        self.wordings: dict[str, Wording] = {}
        """The wording of each question. A yes/no question is entered here before its contract is added."""
        self.ended_markets: dict[tuple[str, str], list[tuple[int, str]]] = {}
        self.fee_accounts: dict[str, None] = {}
        self.base_assets: dict[str, None] = {}
        self.quote_assets: dict[str, None] = {}
        self.pairs: dict[str, int] = {}
        """Maps the symbol of each instrument with a base asset to its position in the listing order.

        Sorted by position.
        """
        self.pairs_by_decimals: dict[int, list[str]] = {}
        """The same symbols, by the most decimals that a price or a quantity has."""
        self.ended_visits = 0

    @property
    def ended_count(self) -> int:
        """The number of ended and archived instruments."""
        return len(self.stored) - len(self.live)

    def count_walk(self) -> None:
        self.ended_visits += self.ended_count

    def unarchived(self) -> list[OrderBook]:
        """The live and the ended books, in listing order. O(instruments)."""
        self.count_walk()
        return [book for book in self.stored.values() if isinstance(book, OrderBook)]

    def find(self, symbol: str) -> OrderBook | None:
        """Returns the symbol's book, or None. Within one entry, an archived book is always the same object. O(1)."""
        book = self.live.get(symbol)
        if book is not None:
            return book
        stored = self.stored.get(symbol)
        if stored is None:
            return None
        self.ended_visits += 1
        if isinstance(stored, OrderBook):
            return stored
        if symbol not in self._unpacked:
            if len(self._unpacked) >= _MOST_UNPACKED and not self._is_in_entry:
                self._unpacked.clear()
            self._unpacked[symbol] = self._unpack(decode_archived(stored))
        return self._unpacked[symbol]

    def book(self, symbol: str) -> OrderBook:
        """Return the book of a symbol that must be listed. See `find`."""
        book = self.find(symbol)
        assert book is not None, f"{symbol} is not listed"
        return book

    def instrument(self, symbol: str) -> Instrument | None:
        """Returns the symbol's instrument, or None. O(1). For an archived one, this is much faster than `find`."""
        stored = self.stored.get(symbol)
        if stored is None:
            return None
        if symbol not in self.live:
            self.ended_visits += 1
        return stored.instrument if isinstance(stored, OrderBook) else decode_archived(stored).instrument

    def question_of(self, instrument: Instrument) -> str | None:
        """The question of an answer, or of the one contract of a yes/no question."""
        return instrument.symbol if self.is_yes_no(instrument.symbol) else instrument.question

    def is_yes_no(self, question: str) -> bool:
        return question in self.wordings and self.wordings[question].is_yes_no

    def sequence(self, symbol: str) -> int:
        """The sequence of the book's last event, or 0 for an unknown symbol. Call this between two entries. O(1)."""
        stored = self.stored.get(symbol)
        if stored is None:
            return 0
        return stored.sequence if isinstance(stored, OrderBook) else decode_archived(stored).sequence

    def add(self, instrument: Instrument, place: int) -> OrderBook:
        """Adds an instrument, and returns its new live book."""
        book = OrderBook(instrument, place, self._tape)
        self.stored[book.symbol] = self.live[book.symbol] = book
        if instrument.is_contract:
            self.contracts[book.symbol] = book
        self.set_instrument(book, instrument)
        return book

    def add_archived(self, packed: bytes, row: ArchivedRow) -> None:
        """Adds an archived instrument from a snapshot, without unpacking its book."""
        instrument = row.instrument
        self.stored[instrument.symbol] = packed
        self._index(instrument)
        self._index_pair(instrument, row.place)
        if row.last_price is not None or row.has_broken_trades:
            self._index_market(instrument, row.place)
        if instrument.quote_asset is not None and instrument.fee_account is not None:
            # Create the fee account's balances now. Otherwise unpacking the book would, but a read must change nothing.
            fee_account = self._registry.account(instrument.fee_account)
            fee_account.balance(self._assets[instrument.quote_asset].asset)
            if instrument.base_asset is not None and instrument.fee_asset == RECEIVED:
                fee_account.balance(self._assets[instrument.base_asset].asset)

    def set_instrument(self, book: OrderBook, instrument: Instrument) -> None:
        listing = book.listing
        listing.instrument = instrument
        listing.is_limited = any(limit is not None for limit in instrument.limits)
        listing.is_spot = instrument.base_asset is not None
        book.lowest_trade, book.highest_trade = 0, MAX_INTEGER
        self._index(instrument)
        self._index_pair(instrument, book.place)
        if instrument.quote_asset is None or instrument.fee_account is None:
            return
        quote = self._assets[instrument.quote_asset]
        base = self._assets[instrument.base_asset or quote.asset]
        fee_account = self._registry.account(instrument.fee_account)
        listing.settlement = Settlement(instrument, base, quote, fee_account.balance, listing.settlement)
        listing.contract = listing.settlement.contract

    def _index(self, instrument: Instrument) -> None:
        """Enter the instrument's question, assets and fee account into the indexes. Once set, these never change."""
        question = self.question_of(instrument)
        if question is not None:
            answers = self.questions.setdefault(question, [])
            if instrument.symbol not in answers:
                answers.append(instrument.symbol)
        if instrument.fee_account is not None:
            self.fee_accounts[instrument.fee_account] = None
        if instrument.base_asset is not None:
            self.base_assets[instrument.base_asset] = None
        if instrument.quote_asset is not None:
            self.quote_assets[instrument.quote_asset] = None

    def _index_pair(self, instrument: Instrument, place: int) -> None:
        if instrument.base_asset is None or instrument.symbol in self.pairs:
            return
        last_place = next(reversed(self.pairs.values()), place)
        self.pairs[instrument.symbol] = place
        if place < last_place:  # An older instrument has just been given assets: restore the listing order.
            self.pairs = dict(sorted(self.pairs.items(), key=itemgetter(1)))
        self.pairs_by_decimals.setdefault(_decimals_of(instrument), []).append(instrument.symbol)

    def _index_market(self, instrument: Instrument, place: int) -> None:
        if instrument.base_asset is not None and instrument.quote_asset is not None:
            markets = self.ended_markets.setdefault((instrument.base_asset, instrument.quote_asset), [])
            insort(markets, (place, instrument.symbol))

    def retire(self, book: OrderBook, kept_until: int) -> None:
        """Moves a live book to the ended ones, where it stays until `kept_until`."""
        del self.live[book.symbol]
        self.contracts.pop(book.symbol, None)
        self._registry.forget_symbol(book.symbol)
        if book.has_traded:
            self._index_market(book.instrument, book.place)
        self.keep(book, kept_until)

    def keep(self, book: OrderBook, until: int) -> None:
        book.kept_until = until
        heappush(self.waiting, (until, book.place, book.symbol))

    def forget(self, book: OrderBook) -> None:
        """Drop a live book that is in no index. Only `Mirror`, which replays the tape, does this."""
        del self.live[book.symbol], self.stored[book.symbol]
        self.contracts.pop(book.symbol, None)

    def begin_entry(self) -> None:
        self._is_in_entry = True

    def end_entry(self) -> None:
        self._is_in_entry = False
        if self._unpacked:
            self._unpacked.clear()

    def _unpack(self, row: ArchivedRow) -> OrderBook:
        book = OrderBook(row.instrument, row.place, self._tape)
        self.set_instrument(book, row.instrument)
        book.archived = row
        book.phase, book.sequence = ENDED, row.sequence
        book.last_trade = NONE if row.last_price is None else row.last_price
        book.standing.restore(row.standing)
        book.has_broken_trades = row.has_broken_trades
        if row.schedule is not None:
            # An ended book takes no more scheduled steps, so any time will do.
            book.calendar = Calendar(row.schedule, 0)
        settlement, contract = book.listing.settlement, book.listing.contract
        if settlement is not None:
            settlement.own_fees = {account: Fees(maker, taker) for account, maker, taker in row.own_fees}
        if contract is not None:
            contract.settlement_price, contract.is_ruled_out = row.settlement_price, row.is_ruled_out
            contract.correctable_until = NONE if row.correctable_until is None else row.correctable_until
        return book


def _decimals_of(instrument: Instrument) -> int:
    return max(instrument.price_decimals, instrument.quantity_decimals)
