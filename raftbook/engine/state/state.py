# Compiled with mypyc.
"""The replicated state, as everything in the engine shares it."""

from __future__ import annotations

from bisect import bisect_left, insort
from collections import OrderedDict, deque
from itertools import chain
from operator import attrgetter
from typing import TYPE_CHECKING, final

from mypy_extensions import mypyc_attr

from raftbook.engine.state.account import Account
from raftbook.engine.state.by_symbol import BySymbol
from raftbook.engine.state.catalog import Catalog
from raftbook.engine.state.event_writer import EventWriter
from raftbook.engine.state.feature_level import FeatureLevel
from raftbook.engine.state.order import order_of
from raftbook.engine.state.refused_orders import RefusedOrders
from raftbook.engine.state.registry import OrderRegistry
from raftbook.engine.state.request import BELOW_ZERO, Request
from raftbook.engine.state.steady_dict import SteadyDict
from raftbook.engine.state.terms import OrderRequest
from raftbook.engine.state.timetable import Timetable
from raftbook.vocabulary.codes import BLOCKED, COMMAND_REJECTED
from raftbook.vocabulary.records import AccountRecord, AssetRecord, BalanceRecord, KeyRecord
from raftbook.vocabulary.snapshot_rows import AnsweredTransfer, OrderRow, read_row
from raftbook.vocabulary.types import (
    MAX_INTEGER,
    NO_WORK_LIMITS,
    TAPE_LEVEL,
    TRANSFER_LIMIT_LEVEL,
    TRANSFERS_KEPT_NS,
    VENUE_LEVEL,
    WORK_LEVEL,
    AdjustmentType,
    Number,
    Role,
    WorkLimits,
)

if TYPE_CHECKING:
    from collections.abc import Mapping

    from mypy_extensions import i64

    from raftbook.engine.instrument.amounts import Balance
    from raftbook.engine.instrument.contract import Contract
    from raftbook.engine.state.order import Order
    from raftbook.engine.state.order_book import OrderBook
    from raftbook.vocabulary.records import AdjustmentRecord, Instrument, NodeRecord
    from raftbook.vocabulary.types import Reason


@final
class ApiKeys:
    """`records` by key id, as they were created. `most_keys` bounds them; only tests set it.

    `changes` counts the changes since this object was made, so that others notice them. It is not part of the state.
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
        """Of the revoked keys the one that was revoked first, then the one created first. O(keys)."""
        revoked = [record for record in self.records.values() if record.revoked_at is not None]
        return min(revoked, key=attrgetter("revoked_at"), default=None)

    def is_last_admin(self, record: KeyRecord) -> bool:
        """Whether nobody could create keys any more if this one were revoked. O(keys)."""
        return record.role is Role.ADMIN and not any(
            other.role is Role.ADMIN and other.revoked_at is None and other is not record
            for other in self.records.values()
        )


@final
class Funds:
    """`assets`, `came_in` and `credit` are by asset. `credit` is the sum of all its credit limits.

    `transfers` holds, for each account and by reference, what was answered, the oldest first. From feature level 4 on,
    `queue` has those of all accounts, in the order in which they are forgotten. Before, it is None.
    `transfer_counts` says for each asset how many of them were accepted.

    A debt is what an account has free below zero, so it needs no state. Only an adjustment raises one. `_debtors` is
    an index by asset and account, and `_most_owed` is at least the sum of its debts. Both may still count repaid ones.
    """

    __slots__ = ("_debtors", "_most_owed", "assets", "came_in", "credit", "queue", "transfer_counts", "transfers")

    def __init__(self) -> None:
        self.assets: dict[str, AssetRecord] = {}
        self.came_in: dict[str, int] = {}
        self.credit: dict[str, int] = {}
        self.transfers: dict[str, OrderedDict[str, AnsweredTransfer]] = {}
        self.queue: deque[AnsweredTransfer] | None = None
        self.transfer_counts: dict[str, int] = {}
        self._debtors: dict[str, dict[str, Balance]] = {}
        self._most_owed: dict[str, int] = {}

    def add_asset(self, record: AssetRecord) -> None:
        self.assets[record.asset] = record
        self.came_in[record.asset] = self.credit[record.asset] = 0

    def has_room_for(self, asset: str, amount: int) -> bool:
        """Whether all balances, credit limits and debts of the asset still fit 64 bits if so much is added."""
        room = MAX_INTEGER - self.came_in[asset] - self.credit[asset] - amount
        return room >= self._most_owed.get(asset, 0) or room >= sum(self.debts(asset).values())

    def note_debt(self, account: str, asset: str, balance: Balance) -> None:
        """Adds the balance to the index if it has a debt. O(1)."""
        if balance.debt > 0:
            self._debtors.setdefault(asset, {})[account] = balance
            self._most_owed[asset] = self._most_owed.get(asset, 0) + balance.debt

    def debts(self, asset: str) -> dict[str, int]:
        """The debts in this asset by account, in no fixed order. O(debtors)."""
        debtors = {name: balance for name, balance in self._debtors.get(asset, {}).items() if balance.free < 0}
        debts = {name: balance.debt for name, balance in debtors.items()}
        self._debtors[asset], self._most_owed[asset] = debtors, sum(debts.values())
        return debts

    def balance(self, account: Account, asset: str) -> Balance:
        """What the account has of this asset. O(1)."""
        # With the same object as its name everywhere, a balance is found faster.
        return account.balance(self.assets[asset].asset)

    def remember(self, answered: AnsweredTransfer) -> None:
        self.transfers.setdefault(answered.account, OrderedDict())[answered.reference] = answered
        if self.queue is not None:
            self.queue.append(answered)
        if answered.reason is None:
            self.transfer_counts[answered.asset] = self.transfer_counts.get(answered.asset, 0) + 1

    def forget(self, answered: AnsweredTransfer) -> None:
        of_account = self.transfers[answered.account]
        del of_account[answered.reference]
        if not of_account:
            del self.transfers[answered.account]
        if answered.reason is None:
            self.transfer_counts[answered.asset] -= 1

    def forget_old(self, account: str, now: int, kept: int) -> None:
        """At feature level 3: forget the account's old transfers, except its last `kept`. O(1) for each one."""
        answered = self.transfers.get(account)
        while answered is not None and len(answered) > kept:
            oldest = next(iter(answered.values()))
            if now <= oldest.time + TRANSFERS_KEPT_NS:
                break
            self.forget(oldest)

    def share(self, now: int, kept: int) -> None:
        """Begin with feature level 4. The transfers so far are sorted by time, then by account. O(n log n)."""
        if self.queue is None:
            for account in self.transfers:
                self.forget_old(account, now, kept)
            self.queue = deque(sorted(self.known_transfers(), key=attrgetter("time")))

    def known_transfers(self) -> list[AnsweredTransfer]:
        """All of them, in the order of a snapshot."""
        if self.queue is not None:
            return list(self.queue)
        return list(chain.from_iterable([self.transfers[account].values() for account in sorted(self.transfers)]))

    def balances(self, registry: OrderRegistry, account: str | None, asset: str | None) -> list[BalanceRecord]:
        """Those that are not zero, sorted by account and asset."""
        found: list[BalanceRecord] = []
        for name in sorted(registry.accounts) if account is None else [account]:
            known = registry.accounts.get(name)
            for of_asset, balance in sorted(known.balances.items()) if known is not None else ():
                if (asset is None or of_asset == asset) and (balance.amount or balance.credit_limit or balance.held):
                    decimals = self.assets[of_asset].decimals
                    amounts = (balance.amount, balance.held, balance.credit_limit, balance.free)
                    found.append(BalanceRecord(name, of_asset, *[Number(amount, decimals) for amount in amounts]))
        return found


@final
class Adjustments:
    """`records` has every correction and dividend, by id. None is forgotten, so none can happen twice."""

    __slots__ = ("_correctable", "_latest", "_of_orders", "_of_trades", "dividends", "previous_trades", "records")

    def __init__(self) -> None:
        self.records: list[AdjustmentRecord] = []
        self.previous_trades: dict[int, tuple[int, int]] = {}
        """By the id of a trade that was taken back: the id and price of its instrument's trade before it."""
        self.dividends: dict[str, list[AdjustmentRecord]] = {}
        """By the asset whose holders were paid."""
        self._of_orders: dict[int, list[tuple[int, int, int, int]]] = {}
        """For each broken trade of an order: `made_index`, `made_event`, and the sums of `taken_back` so far."""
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
        for order_id in (record.maker_order_id, record.taker_order_id):
            if order_id is not None and record.price is not None and record.quantity is not None:
                quantity, notional = self.taken_back(order_id)
                quantity += record.quantity.mantissa
                notional += record.quantity.mantissa * record.price.mantissa
                sums = record.made_index or 0, record.made_event or 0, quantity, notional
                self._of_orders.setdefault(order_id, []).append(sums)

    def taken_back(self, order_id: int, log_index: int = MAX_INTEGER, event_number: int = 0) -> tuple[int, int]:
        """Quantity and notional of the order's trades that were taken back before this event. Prices count from 0."""
        sums = self._of_orders.get(order_id)
        if sums is None or (count := bisect_left(sums, (log_index, event_number))) == 0:
            return 0, 0
        return sums[count - 1][2], sums[count - 1][3]

    def of_trade(self, trade_id: int) -> AdjustmentRecord | None:
        """The correction that took this trade back. O(1)."""
        return self._of_trades.get(trade_id)

    def latest_like(self, record: AdjustmentRecord) -> AdjustmentRecord | None:
        """The last correction of the same settlement or question, or what was paid with this reference. O(1)."""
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
    """Instruments, their books, every order and refusal still known, API keys, nodes, and how far each origin has come.

    Iterate over `live_books`. `books` and `instruments` also have all that have ever ended, which can be hundreds of
    thousands. All three are by symbol, and belong to the `catalog`.

    `watermarks` holds, per origin, the sequence of its last executed submission. `request` is the command at work.
    `feature_level` says which rules apply. `nodes` has every node by its id, including removed ones; each change makes
    a new dictionary, so whoever keeps the last one notices a change. `accounts` has those that are blocked, or have a
    `cancel_at`. `cancel_times` has these times, each with its account, the earliest first. `old_invitations` has those
    of nodes that are no longer in `nodes`, each with the log time since when, the oldest first.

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
        "rechecks_auctions",
        "refusal",
        "refused_orders",
        "registry",
        "request",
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
        self.request = Request(catalog, self.registry, self._level)
        self.refusal: int = COMMAND_REJECTED
        """The kind of the event if the command at work is refused. Only those about one order have more than one."""
        self.rechecks_auctions = False
        """Whether a new feature level may have changed the indications of books that have no event."""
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
        self._level.number = level
        if level > 1:
            self.registry.closed.share()
        if level >= TRANSFER_LIMIT_LEVEL:
            self.funds.share(self.writer.time, self.registry.closed.kept)
        if level >= VENUE_LEVEL:
            self.request.least_price = BELOW_ZERO
        self.writer.tape.is_on = level >= TAPE_LEVEL
        limits = self.work_limits if level >= WORK_LEVEL else NO_WORK_LIMITS
        self.registry.most_trailing = limits.trailing_stops
        self.most_forgotten = limits.command_events
        self.most_entry_events, self.most_entry_looks = limits.entry_events, limits.entry_looks
        self._choose_rules()

    def _choose_rules(self) -> None:
        """The feature level was set. The rules that the state does not know are for its subclass to choose."""

    def is_spent(self, invitation: str) -> bool:
        """Whether the invitation has added a node that was removed since. O(nodes)."""
        removed = [node.invitation for node in self.nodes.values() if node.removed_at is not None]
        return invitation in removed or invitation in self.old_invitations

    def closed_order(self, closed: bytes) -> Order:
        """A closed order as it was."""
        row = read_row(OrderRow, self.registry.closed.row(closed), self.feature_level)
        listing = self.catalog.book(row.symbol).listing
        order = order_of(row, OrderRequest(), listing, Account(row.account, SteadyDict()))
        order.closed = closed
        return order

    def open_book(self, instrument: Instrument, place: int | None = None) -> OrderBook:
        """The book of an instrument that is new. Only a mirror, which lacks some books, names the `place`."""
        return self.catalog.add(instrument, len(self.catalog.stored) if place is None else place)

    def set_instrument(self, book: OrderBook, instrument: Instrument) -> None:
        """Give the instrument of a book its assets, or other fees or limits."""
        self.catalog.set_instrument(book, instrument)

    def account_record(self, name: str) -> AccountRecord:
        return self.accounts.get(name) or AccountRecord(name)

    def keep_account(self, record: AccountRecord) -> None:
        """O(accounts with a `cancel_at`), but these are only moved."""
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

    def is_blocked(self, account: str) -> bool:
        """Whether the account may not enter or replace orders."""
        record = self.accounts.get(account)
        return record is not None and record.status == BLOCKED

    def refuse(self, reason: Reason, detail: str | None = None, book: OrderBook | None = None) -> None:
        """Refuse the command at work, which is not about one order."""
        self.writer.refused(self.refusal, self.request, reason, detail, book, None)

    def is_late(self, not_after: int | None) -> bool:
        """Whether the time has passed until which a command may be executed."""
        return not_after is not None and self.writer.time > not_after
