# Compiled with mypyc.
"""The replicated state, which all parts of the engine share."""

from bisect import bisect_left, insort
from collections import deque
from collections.abc import Mapping
from operator import attrgetter
from typing import final

from mypy_extensions import i64, mypyc_attr

from raftbook.engine.book.account import Account
from raftbook.engine.book.closed_orders import KEPT_IN_ALL
from raftbook.engine.book.order import Order, order_of
from raftbook.engine.book.order_book import OrderBook
from raftbook.engine.book.refused_orders import RefusedOrders
from raftbook.engine.book.registry import OrderRegistry
from raftbook.engine.book.steady_dict import SteadyDict
from raftbook.engine.book.terms import OrderRequest
from raftbook.engine.instrument.contract import Contract
from raftbook.engine.state.by_symbol import BySymbol
from raftbook.engine.state.catalog import Catalog
from raftbook.engine.state.event_writer import EventWriter
from raftbook.engine.state.feature_level import FeatureLevel
from raftbook.engine.state.funds import Funds
from raftbook.engine.state.open_holds import OpenHolds
from raftbook.engine.state.reference_table import ReferenceTable, digest_row
from raftbook.engine.state.request import BELOW_ZERO, EngineRequest
from raftbook.engine.state.senders import Senders
from raftbook.engine.state.timetable import Timetable
from raftbook.vocabulary.codes import BLOCKED, COMMAND_REJECTED
from raftbook.vocabulary.records import AccountRecord, AdjustmentRecord, HoldRecord, Instrument, KeyRecord, NodeRecord
from raftbook.vocabulary.snapshot_rows import IdempotencyRecord, OrderRow, read_row
from raftbook.vocabulary.types import (
    ESCROW_LEVEL,
    LEDGER_LEVEL,
    MAX_INTEGER,
    NO_WORK_LIMITS,
    RETRIES_LEVEL,
    TAPE_LEVEL,
    TRANSFER_LIMIT_LEVEL,
    VENUE_LEVEL,
    WORK_LEVEL,
    AdjustmentType,
    Reason,
    Role,
    WorkLimits,
)


@final
class ApiKeys:
    """The API keys. `records` has them by key id, oldest first. `most_keys` limits their number; only tests change it.

    `changes` is a counter that lets other code detect that the keys have changed. It is not part of the state.
    """

    __slots__ = ("changes", "key_ids", "most_keys", "records")

    def __init__(self, most_keys: int) -> None:
        assert most_keys > 0, "a key can be created"
        self.most_keys = most_keys
        self.changes = 0
        self.records: dict[str, KeyRecord] = {}
        self.key_ids: dict[str, str] = {}
        """Public key -> key id."""

    def add(self, record: KeyRecord) -> None:
        """Add a record. It replaces an earlier one of the same key."""
        self.records[record.key_id] = record
        self.key_ids[record.public_key] = record.key_id
        self.changes += 1

    def remove(self, record: KeyRecord) -> None:
        del self.records[record.key_id]
        del self.key_ids[record.public_key]
        self.changes += 1

    def first_revoked(self) -> KeyRecord | None:
        """The key that was revoked first, or None. A tie goes to the older key. O(keys)."""
        revoked = [record for record in self.records.values() if record.revoked_at is not None]
        return min(revoked, key=attrgetter("revoked_at"), default=None)

    def is_last_admin(self, record: KeyRecord) -> bool:
        """Whether nobody could create keys any more if this one were revoked. O(keys)."""
        return record.role is Role.ADMIN and not any(
            other.role is Role.ADMIN and other.revoked_at is None and other is not record
            for other in self.records.values()
        )


@final
class Adjustments:
    """All corrections and dividends. `records` has them by id and keeps them forever, so none can be applied twice."""

    __slots__ = (
        "_correctable",
        "_latest",
        "_of_orders",
        "_of_trades",
        "dividends",
        "previous_trades",
        "records",
        "refunds",
    )

    def __init__(self) -> None:
        self.records: list[AdjustmentRecord] = []
        self.previous_trades: dict[int, tuple[int, int]] = {}
        """For each busted trade's id, the (id, price) of the trade before it in the same instrument."""
        self.dividends: dict[str, list[AdjustmentRecord]] = {}
        """The dividends, by the asset whose holders were paid."""
        self.refunds: dict[str | None, AdjustmentRecord] = {}
        """The refunds, by question."""
        self._of_orders: dict[int, list[tuple[int, int, int, int]]] = {}
        """By order id, a row for each bust: (`made_index`, `made_event`, cumulative quantity, cumulative notional)."""
        self._of_trades: dict[int, AdjustmentRecord] = {}
        self._latest: dict[tuple[str | None, ...], AdjustmentRecord] = {}
        self._correctable: deque[Contract] = deque()
        """The contracts whose settled positions are to be freed. This is not part of the state."""

    def add(self, record: AdjustmentRecord) -> None:
        self.records.append(record)
        if record.trade_id is None:
            self._latest[_subject_of(record)] = record
        else:
            self._of_trades[record.trade_id] = record
        if record.adjustment_type is AdjustmentType.DIVIDEND:
            self.dividends.setdefault(record.asset or "", []).append(record)
        if record.adjustment_type is AdjustmentType.REFUND:
            self.refunds[record.question] = record
        for order_id in (record.maker_order_id, record.taker_order_id):
            if order_id is not None and record.price is not None and record.quantity is not None:
                quantity, notional = self.taken_back(order_id)
                quantity += record.quantity.mantissa
                notional += record.quantity.mantissa * record.price.mantissa
                sums = record.made_index or 0, record.made_event or 0, quantity, notional
                self._of_orders.setdefault(order_id, []).append(sums)

    def taken_back(self, order_id: int, log_index: int = MAX_INTEGER, event_number: int = 0) -> tuple[int, int]:
        """The (quantity, notional) of the order's trades that were busted before this event.

        The notional uses real prices, not distances from a contract's floor.
        """
        sums = self._of_orders.get(order_id)
        if sums is None or (count := bisect_left(sums, (log_index, event_number))) == 0:
            return 0, 0
        return sums[count - 1][2], sums[count - 1][3]

    def of_trade(self, trade_id: int) -> AdjustmentRecord | None:
        """The correction that busted this trade, or None. O(1)."""
        return self._of_trades.get(trade_id)

    def latest_like(self, record: AdjustmentRecord) -> AdjustmentRecord | None:
        """The latest adjustment about the same settlement, question or reference as `record`, or None. O(1)."""
        return self._latest.get(_subject_of(record))

    def keep_correctable(self, contract: Contract, until: int, now: int) -> None:
        contract.correctable_until = until
        self.free_positions(now)
        if until < MAX_INTEGER:
            self._correctable.append(contract)

    def free_positions(self, now: int) -> None:
        """Frees the positions of contracts that can no longer be corrected."""
        while self._correctable and not self._correctable[0].is_correctable(now):
            self._correctable.popleft().settled_positions = []


def _subject_of(record: AdjustmentRecord) -> tuple[str | None, ...]:
    if record.adjustment_type is AdjustmentType.PAYMENT:
        return (record.reference,)
    return record.symbol, record.question, record.asset, record.reference


@mypyc_attr(allow_interpreted_subclasses=True)
class State:
    """The state of an exchange: instruments, books, orders, refusals, funds, API keys, nodes and watermarks.

    Iterate over `live_books`. `books` and `instruments` also include every ended instrument, which can be hundreds of
    thousands. All three are by symbol, and belong to the `catalog`.

    `watermarks` has the last executed sequence of each origin. `request` is the current command. `feature_level` says
    which rules apply.

    `nodes` has the nodes by id, including removed ones. Each change makes a new dictionary, so a reader can detect it
    by identity. `old_invitations` has the invitations of nodes that were dropped from `nodes`, each with the log time
    when it was dropped, oldest first.

    `accounts` has only the accounts that are blocked or have a `cancel_at`. `cancel_times` has (`cancel_at`, account),
    earliest first.

    `work_limits` apply from WORK_LEVEL on. Only tests change them, before they set the feature level.
    """

    __slots__ = (
        "_level",
        "accounts",
        "adjustments",
        "api_keys",
        "books",
        "cancel_times",
        "catalog",
        "funds",
        "instruments",
        "live_books",
        "most_entry_events",
        "most_entry_looks",
        "most_forgotten",
        "nodes",
        "old_invitations",
        "open_holds",
        "rechecks_auctions",
        "references",
        "refusal",
        "refused_orders",
        "registry",
        "request",
        "senders",
        "timetable",
        "watermarks",
        "work_limits",
        "writer",
    )

    def __init__(self, closed_orders_kept: int, most_keys: int, feature_level: int) -> None:
        self.registry = OrderRegistry(closed_orders_kept)
        self.refused_orders = RefusedOrders()
        self.api_keys = ApiKeys(most_keys)
        self.nodes: dict[str, NodeRecord] = {}
        self.old_invitations: dict[str, int] = {}
        self.funds = Funds()
        self.open_holds = OpenHolds()
        self.references = ReferenceTable(self.open_holds)
        self.adjustments = Adjustments()
        self.accounts: dict[str, AccountRecord] = {}
        self.cancel_times: list[tuple[int, str]] = []
        self.timetable = Timetable()
        self._level = FeatureLevel(feature_level)
        self.writer = EventWriter(self._level)
        self.catalog = catalog = Catalog(self.funds.assets, self.registry, self.writer.tape)
        self.live_books = catalog.live
        symbols = catalog.stored.keys()
        self.books: Mapping[str, OrderBook] = BySymbol(symbols, catalog.find, catalog.count_walk)
        self.instruments: Mapping[str, Instrument] = BySymbol(symbols, catalog.instrument, catalog.count_walk)
        self.request = EngineRequest(catalog, self.registry, self._level)
        self.senders = Senders()
        self.refusal: int = COMMAND_REJECTED
        """The event kind with which `refuse` rejects the current command. Commands about one order pass their own."""
        self.rechecks_auctions = False
        """Whether to recompute the indications of all auctions, because a new feature level may have changed them."""
        self.work_limits = WorkLimits()
        self.most_entry_events: i64 = MAX_INTEGER
        self.most_entry_looks: i64 = MAX_INTEGER
        self.most_forgotten: i64 = MAX_INTEGER
        self.feature_level = feature_level
        self.watermarks: dict[str, int] = {}

    @property
    def feature_level(self) -> int:
        return self._level.number

    @feature_level.setter
    def feature_level(self, level: int) -> None:
        is_new_ledger = self._level.number < LEDGER_LEVEL <= level
        if self._level.number < ESCROW_LEVEL <= level:
            for hold in self.open_holds.records():
                self.open_holds.change(hold, hold.with_present_terms())
                self.writer.note_long_work()
        self._level.number = level
        if level > 1:
            self.registry.closed.share()
        self.registry.closed.has_table = level >= RETRIES_LEVEL
        if level >= TRANSFER_LIMIT_LEVEL:
            self.references.share(self.writer.time, self.registry.closed.kept)
        if is_new_ledger:
            self.references.set_refusals_apart(self.writer.log_index)
        if level >= VENUE_LEVEL:
            self.request.least_price = BELOW_ZERO
        self.writer.tape.is_on = level >= TAPE_LEVEL
        limits = self.work_limits if level >= WORK_LEVEL else NO_WORK_LIMITS
        self.registry.most_trailing = limits.trailing_stops
        self.most_forgotten = limits.command_events
        self.most_entry_events, self.most_entry_looks = limits.entry_events, limits.entry_looks
        self._choose_rules()

    def _choose_rules(self) -> None:
        """A hook that runs after the feature level is set. A subclass uses it to select that level's rules."""

    def is_spent(self, invitation: str) -> bool:
        """Whether the invitation has added a node that was removed since. O(nodes)."""
        removed = [node.invitation for node in self.nodes.values() if node.removed_at is not None]
        return invitation in removed or invitation in self.old_invitations

    def closed_order(self, closed: bytes) -> Order:
        """Rebuild a detached Order object from the bytes of a closed order."""
        row = read_row(OrderRow, self.registry.closed.row(closed), self.feature_level)
        listing = self.catalog.book(row.symbol).listing
        order = order_of(row, OrderRequest(), listing, Account(row.account, SteadyDict()))
        order.closed = closed
        return order

    def open_book(self, instrument: Instrument, place: int | None = None) -> OrderBook:
        """Create the book of a new instrument. Only `Mirror`, which lacks some books, passes their listing `place`."""
        return self.catalog.add(instrument, len(self.catalog.stored) if place is None else place)

    def account_record(self, name: str) -> AccountRecord:
        return self.accounts.get(name) or AccountRecord(name)

    def keep_account(self, record: AccountRecord) -> None:
        """Store an account's record, and update `cancel_times`.

        O(accounts with a `cancel_at`), but that cost is only a fast shift of list items.
        """
        name = record.account
        before = self.account_record(name).cancel_at
        if before is not None:
            del self.cancel_times[bisect_left(self.cancel_times, (before, name))]
        if record.cancel_at is not None:
            insort(self.cancel_times, (record.cancel_at, name))
        if record == AccountRecord(name):
            self.accounts.pop(name, None)
        else:
            self.accounts[name] = record

    @property
    def most_references(self) -> int:
        """The number of accepted references that the exchange keeps."""
        return KEPT_IN_ALL * self.registry.closed.kept

    def add_hold(self, hold: HoldRecord) -> None:
        self.open_holds.add(hold)
        self.funds.balance(self.registry.account(hold.account), hold.asset).held += hold.held_units
        self.references.note_use(hold.asset)

    def reference_row(
        self, account: str, reference: str, terms: int, hold: HoldRecord | None = None
    ) -> IdempotencyRecord:
        """The row of a list or a hold that is answered now."""
        time, log_index = self.writer.time, self.writer.log_index
        return digest_row(account, reference, terms, hold, time, log_index)

    def is_blocked(self, account: str) -> bool:
        """Whether the account may not enter or replace orders."""
        record = self.accounts.get(account)
        return record is not None and record.status == BLOCKED

    def refuse(self, reason: Reason, detail: str | None = None, book: OrderBook | None = None) -> None:
        """Write a refusal of the current command. Use it for commands that are not about one order."""
        self.writer.refused(self.refusal, self.request, reason, detail, book, None)

    def is_late(self, not_after: int | None) -> bool:
        """Whether log time is past a command's `not_after`."""
        return not_after is not None and self.writer.time > not_after
