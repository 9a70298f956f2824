"""The history's query and result types. search/ runs the queries.

Items are found by their place in the log, which is the same on all nodes. So a cursor is valid on every node, and a
page neither skips nor repeats anything while trades go on. A cursor is `(log index, count)`: the next page begins in
that entry, after its first `count` results.
"""

from typing import Final, Literal, NamedTuple

from msgspec import Struct

from raftbook.market_data.aggregates import Aggregate
from raftbook.market_data.candles import Candle
from raftbook.records.history.extent import Span
from raftbook.records.history.items import LogPosition
from raftbook.records.history.ledger import Holdings
from raftbook.vocabulary.records import AssetRecord, HoldRecord
from raftbook.vocabulary.types import DAY_NS, MAX_INTEGER

Cursor = tuple[int, int]

TAKER: Final = 1
CLOSES: Final = 2
"""Bit flags in a fill's `FoundItem.note`.

TAKER marks the taker's side of the trade. CLOSES marks a fill that completed its order.
"""
LAST_MIDNIGHT: Final = MAX_INTEGER - MAX_INTEGER % DAY_NS


class Find(Struct, frozen=True, array_like=True, tag="find"):
    """A query for the trades, fills, ended orders, transfers, ended holds, settlements or order lists that match.

    A filter of None matches everything. A result involves one of `accounts`, and has `from_time <= time < to_time`.
    With `order_id`, results come oldest first, and stop when that order ends. An order list is found by its acceptance,
    whether it has ended or not. Its result is the `order_accepted` of its first order.
    """

    what: Literal["trades", "fills", "orders", "transfers", "holds", "payment", "lists", "settlements"]
    limit: int
    accounts: tuple[str, ...] | None = None
    symbol: str | None = None
    side: int | None = None
    statuses: tuple[int, ...] | None = None
    order_id: int | None = None
    from_trade_id: int = 0
    from_time: int = 0
    to_time: int = MAX_INTEGER
    cursor: Cursor | None = None
    newest_first: bool = False
    from_list_id: int = 0
    reference: str | None = None
    """For transfers, holds and a `payment`: the reference, which one of `accounts` must own."""
    readable: tuple[str, ...] | None = None
    """For transfers with a `reference`: the accounts of the caller's key. A list may have legs of other accounts."""


class FindLedger(Struct, frozen=True, array_like=True, tag="ledger"):
    """A query for an account's balance changes up to `holdings.index`. `page` sets only the time range and paging."""

    account: str
    asset: str | None
    holdings: Holdings
    page: Find


class FindBalances(Struct, frozen=True, array_like=True, tag="balances"):
    """A query for the balances of `accounts` (None: all) in `asset` (None: all) just before the time `before`.

    `balances` are those at log index `index`, which must be from that time or later. Each is the encoded list of an
    account's BalanceRecords, so that neither process handles all of them in one step.
    """

    accounts: tuple[str, ...] | None
    asset: str | None
    before: int
    index: int
    balances: list[bytes]
    has_fee_account: bool
    assets: dict[str, AssetRecord]


class FindFees(Struct, frozen=True, array_like=True, tag="fees"):
    """A query for the total fees ever collected, by asset. The result is a Totals."""


class FindNetDeposits(Struct, frozen=True, array_like=True, tag="came_in"):
    """A query for each account's net deposits, withdrawals and transfers up to log index `up_to`. Returns Totals."""

    up_to: int


class FindRoom(Struct, frozen=True, array_like=True, tag="room"):
    """A query for the history's size and room, and its growth up to `time`. The disk has `free_bytes` for it."""

    max_bytes: int
    time: int
    free_bytes: int | None = None


class FindCandles(Struct, frozen=True, array_like=True, tag="candles"):
    """A query for the last `limit` candles that start before `to_time`, or the first `limit` from `from_time` on.

    `interval` is one of ALL_INTERVALS. `zone_ns` is the time zone's UTC offset. `from_time` must be a candle's start.
    """

    symbol: str
    interval: str
    limit: int
    to_time: int = MAX_INTEGER
    from_time: int | None = None
    zone_ns: int = 0


class FindWindows(Struct, frozen=True, array_like=True, tag="windows"):
    """A query for two candles per symbol.

    One covers the time range, which must be whole minutes. The other is the last one-minute candle before the range.
    """

    symbols: tuple[str, ...]
    from_time: int
    to_time: int = LAST_MIDNIGHT


class FindAggregates(Struct, frozen=True, array_like=True, tag="aggregates"):
    """A query for the oldest `limit` aggregate trades from `from_trade_id` on, or the newest if `is_latest`."""

    symbol: str
    limit: int
    from_trade_id: int = 0
    from_time: int = 0
    to_time: int = MAX_INTEGER
    is_latest: bool = False


class FindDays(Struct, frozen=True, array_like=True, tag="days"):
    """A query for three candles of each symbol.

    They cover its last day with trades, the 24 hours up to `time`, and its last minute with trades before those hours.
    """

    symbols: tuple[str, ...]
    time: int


class FindAcceptances(Struct, frozen=True, array_like=True, tag="acceptances"):
    """A query for the acceptance times of these orders, whether open or ended."""

    order_ids: tuple[int, ...]


class FindEnds(Struct, frozen=True, array_like=True, tag="ends"):
    """A query for the final events of those of these orders that have ended, by id. `account` None means any."""

    account: str | None
    order_ids: tuple[int, ...]


class FindChanges(Struct, frozen=True, array_like=True, tag="changes"):
    """A query for orders' replaces, triggers, activations and prevented self-trades.

    Each order's results come oldest first. A result's `note` is its order id.
    """

    order_ids: tuple[int, ...]


class FindLastTrades(Struct, frozen=True, array_like=True, tag="last_trades"):
    """A query for the last trade of each order. Each result's `note` is its order id."""

    order_ids: tuple[int, ...]


class FindActs(Struct, frozen=True, array_like=True, tag="acts"):
    """A query for the Acts of a key, or else for those on the `order_id` or the `reference` of `page`, oldest first.

    `held_at` is the time at which a hold with that reference was opened, if the node knows it.
    """

    page: Find
    key_id: str | None
    held_at: int | None = None


class FindItems(Struct, frozen=True, array_like=True, tag="items"):
    """A peer's query for a page of the items after log index `after` and up to `up_to`, skipping the first `offset`.

    With `wants_remains`, the peer accepts totals and daily candles in place of items that retention has deleted
    (retained_totals.py). If `after` also equals `up_to`, it wants only the totals and daily candles up to that index.
    """

    after: int
    up_to: int
    offset: int = 0
    wants_remains: bool = False


class FindStretch(Struct, frozen=True, array_like=True, tag="stretch"):
    """A query for the next batch of trades, orders and balance changes of `accounts`, up to log index `up_to`.

    `cursor` says where to start: a log index, and how many of that entry's items to skip. The count includes the items
    of other accounts. `last` is copied from the previous result, and reveals whether the log has diverged since then.
    """

    cursor: Cursor
    last: LogPosition
    up_to: int
    accounts: tuple[str, ...] | None
    most_items: int


class FindExtent(Struct, frozen=True, array_like=True, tag="extent"):
    """A query for the log indexes that the history covers."""


class FindChecksum(Struct, frozen=True, array_like=True, tag="checksum"):
    """A query for the checksum of the items after log index `after` and up to `up_to`.

    The result may cover only the first part of that range.
    """

    after: int
    up_to: int


class FindReferences(Struct, frozen=True, array_like=True, tag="references"):
    """A query for the payments of the last 30 days with these accounts and references. Returns KnownReferences.

    The answer waits until the search can reach `wanted_index`, or has met a hole. `waived_index` is that of the log's
    last `waive_references`.
    """

    wanted_index: int
    names: list[tuple[str, str]]
    waived_index: int
    now: int


class FindCoverage(Struct, frozen=True, array_like=True, tag="coverage"):
    """A query for the Coverage of the index of references, once the history has reached `wanted_index`."""

    wanted_index: int


class ConfirmReferences(Struct, frozen=True, array_like=True, tag="confirm"):
    """Like FindCoverage, but from the index's own node, with what its state knows at `wanted_index`.

    With `is_current`, the node has caught up with its leader. No payment is later than `paid_at`.
    """

    wanted_index: int
    is_current: bool
    watermarks: dict[str, int]
    paid_at: int
    now: int


class WaiveHoles(Struct, frozen=True, array_like=True, tag="waive"):
    """Prepares a `waive_references` after `wanted_index` for these log indexes. Returns True once that is stored."""

    wanted_index: int
    spans: tuple[Span, ...]
    waived_index: int


class ExportReferences(Struct, frozen=True, array_like=True, tag="export"):
    """A query for the ReferencePage that begins with the bucket `first`. The pages reach at least `wanted_index`."""

    wanted_index: int
    first: int


class ReferencePage(Struct, frozen=True, array_like=True):
    """Some buckets of an index. The next page begins at `following`, unless that is 0. `size_bytes` is that of all."""

    file_id: int
    first: int
    following: int
    note: bytes
    size_bytes: int
    buckets: list[bytes]


class ImportReferences(Struct, frozen=True, array_like=True, tag="import"):
    """Hands over the next page of a peer's index. Returns whether it was taken. The last one starts the merge."""

    page: ReferencePage


ReferenceQuery = FindReferences | FindCoverage | ConfirmReferences | WaiveHoles | ExportReferences

Query = (
    Find
    | FindLedger
    | FindBalances
    | FindFees
    | FindNetDeposits
    | FindRoom
    | FindCandles
    | FindWindows
    | FindAggregates
    | FindDays
    | FindAcceptances
    | FindEnds
    | FindChanges
    | FindLastTrades
    | FindActs
    | FindItems
    | FindStretch
    | FindExtent
    | FindChecksum
    | ReferenceQuery
    | ImportReferences
)


class FoundItem(Struct, frozen=True, array_like=True, gc=False):
    """One query result. For an ended order, `note` is its acceptance time, or 0 if that is unknown."""

    item: bytes
    note: int = 0


class Page(Struct, frozen=True, array_like=True):
    """A page of results. `cursor` starts the next page, if any. No log index is missing from `complete_from` on."""

    complete_from: int
    answers: list[FoundItem]
    cursor: Cursor | None = None
    complete_since: int = 0
    """The time of `complete_from`. Only a search for a payment sets it."""


class Act(Struct, array_like=True):
    """One thing that a command with this `key` did. `log_index` and `timestamp` are 0 if they are not known."""

    log_index: int
    timestamp: int
    key: bytes
    action: str
    order_id: int = 0
    event: bytes = b""
    command: bytes = b""
    fills: list[FoundItem] = []


class Acts(Struct, frozen=True, array_like=True):
    """A page of acts. `complete_from` and `cursor` are as in Page."""

    complete_from: int
    acts: list[Act]
    cursor: Cursor | None = None


class KnownReference(NamedTuple):
    """The log time of a payment, and the digest of its terms. An ended hold has its record instead."""

    time: int
    value: int | HoldRecord


class KnownReferences(Struct, frozen=True, array_like=True):
    """What was found for each name. The search is complete up to `searched_index`, where a hole may have ended it."""

    searched_index: int
    has_hole: bool
    found: list[KnownReference | None]


class Lines(Struct, frozen=True, array_like=True):
    """A page of an account's balance changes. `complete_from` and `cursor` are as in Page.

    A line is the JSON of a `documents.LedgerLine`, so that the node has no work for each line.
    """

    complete_from: int
    lines: list[bytes]
    cursor: Cursor | None = None


class Stretch(Struct, frozen=True, array_like=True):
    """The result of FindStretch: records by type ("trades", "fills", ...), and ledger lines without balances.

    Pass `cursor` and `last` to the next query. `last` is the log index and time of the newest entry with items that was
    read so far. Its time is 0 at the start and after a gap. `last` is None if the log has diverged since the previous
    query.

    If more items follow, `timestamp` is the time of this batch's last item. If the history lacks the start of the
    batch, the batch is empty, and `resumes_at` is the next log index that the history has. `corrected_trades` are the
    ids of the trades busted in this batch, and `corrected_symbols` the contracts whose result it corrects.
    """

    cursor: Cursor
    last: LogPosition | None
    found: dict[str, list[FoundItem]] = {}
    lines: list[bytes] = []
    timestamp: int | None = None
    resumes_at: int | None = None
    corrected_trades: list[int] = []
    corrected_symbols: list[str] = []


class Balances(Struct, frozen=True, array_like=True):
    """Each balance that is not zero, by account and asset. None if the history cannot compute them.

    A row is the JSON of a `documents.PastBalance`, so that the node has no work for each row.
    """

    rows: list[bytes] | None


class Room(Struct, frozen=True, array_like=True):
    """The result of FindRoom: the history uses `size_bytes` of `max_bytes`, and covers the last `kept_ns`.

    It has grown by `grown_bytes` in the last `measured_ns`.
    """

    size_bytes: int
    max_bytes: int
    has_removed: bool
    kept_ns: int
    grown_bytes: int
    measured_ns: int


class Totals(Struct, frozen=True, array_like=True):
    """An encoded row of sums (money/sums.py), or None if the history cannot total the whole log."""

    row: bytes | None


class Candles(Struct, frozen=True, array_like=True):
    """Candles, oldest first. They may lack trades before `known_from` (ns)."""

    known_from: int
    candles: list[Candle]


class Windows(Struct, frozen=True, array_like=True):
    """By symbol: the window's candle, and the last minute candle before it. Each is None if there was no trade."""

    windows: dict[str, tuple[Candle | None, Candle | None]]


class Aggregates(Struct, frozen=True, array_like=True):
    """Aggregate trades, oldest first."""

    aggregates: list[Aggregate]


class Days(Struct, frozen=True, array_like=True):
    """By symbol: the three candles that FindDays asks for. Each is None if there was no trade."""

    days: dict[str, tuple[Candle | None, Candle | None, Candle | None]]


class Acceptances(Struct, frozen=True, array_like=True):
    """Acceptance times in ns, in the order of the query's ids. An unknown time is 0."""

    times: list[int]


class Items(Struct, frozen=True, array_like=True):
    """A compressed page for a peer: all items up to log index `through`, and perhaps the start of the next entry.

    The sender's history is complete from `complete_from` to `through`. If the sender lacks the first requested log
    index, the page is empty, and `complete_from` is the log index at which the sender's history resumes.
    """

    complete_from: int
    through: int
    item_count: int
    items: bytes
    remains: bytes = b""
    """With the query's `wants_remains`: the compressed totals and daily candles of the entries up to `through`."""


class Checksum(Struct, frozen=True, array_like=True):
    """The answer to FindChecksum: the CRC-32 of the items after the query's `after`, up to log index `through`.

    The value does not depend on how the items are packed. It covers the items before the first gap in that range.
    If the requested range begins in a gap, it covers no items, and `through` equals `after`.
    """

    through: int
    item_count: int
    value: int
