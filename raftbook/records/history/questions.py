"""What can be asked of the history, and the answers. search/ finds them.

Items are found by their place in the log, which is the same on all nodes. So a cursor is valid on every node, and a
page neither skips nor repeats anything while trades go on. A cursor is `(log index, count)`: the next page begins in
that entry, after so many of the entry's answers.
"""

from __future__ import annotations

from typing import Final, Literal

from msgspec import Struct

from raftbook.market_data.aggregates import Aggregate
from raftbook.market_data.candles import Candle
from raftbook.records.history.items import Place
from raftbook.records.history.ledger import Holdings, Line
from raftbook.vocabulary.types import DAY_NS, MAX_INTEGER, Number

Cursor = tuple[int, int]

TAKER: Final = 1
CLOSES: Final = 2
"""What the note of a fill says: it is the taker's, and its order ended with it as `filled`."""
LAST_MIDNIGHT: Final = MAX_INTEGER - MAX_INTEGER % DAY_NS


class Find(Struct, frozen=True, array_like=True, tag="find"):
    """Trades, fills, ended orders, transfers, settlements or lists that meet all conditions. None allows everything.

    One of `accounts` takes part. Their time is not before `from_time`, and before `to_time`. Of `order_id`, only what
    happened until it ended is found, and the oldest comes first. A list is found by its acceptance, whether it has
    ended or not. The answer is the `order_accepted` of its first order.
    """

    what: Literal["trades", "fills", "orders", "transfers", "lists", "settlements"]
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


class FindLedger(Struct, frozen=True, array_like=True, tag="ledger"):
    """The lines of an account up to the log index of `holdings`. Of `page`, only times and paging count."""

    account: str
    asset: str | None
    holdings: Holdings
    page: Find


class FindBalances(Struct, frozen=True, array_like=True, tag="balances"):
    """What an account had before the time `before`. Log time has reached that time at the log index of `holdings`."""

    account: str
    before: int
    holdings: Holdings


class FindFees(Struct, frozen=True, array_like=True, tag="fees"):
    """The Totals of all fees: the folded row COLLECTED."""


class FindCameIn(Struct, frozen=True, array_like=True, tag="came_in"):
    """The Totals of all transfers up to this log index: the row CAME_IN."""

    up_to: int


class FindRoom(Struct, frozen=True, array_like=True, tag="room"):
    """How full the history is under this limit, and how it has grown until `time`."""

    max_bytes: int
    time: int


class FindCandles(Struct, frozen=True, array_like=True, tag="candles"):
    """The latest `limit` candles that begin before `to_time`, or with `from_time` the first ones from there on.

    `interval` is one of ALL_INTERVALS, in the time zone `zone_ns` ahead of UTC. `from_time` is the beginning of one.
    """

    symbol: str
    interval: str
    limit: int
    to_time: int = MAX_INTEGER
    from_time: int | None = None
    zone_ns: int = 0


class FindWindows(Struct, frozen=True, array_like=True, tag="windows"):
    """Of each symbol, one candle from `from_time` until `to_time`, both whole minutes, and the minute before."""

    symbols: tuple[str, ...]
    from_time: int
    to_time: int = LAST_MIDNIGHT


class FindAggregates(Struct, frozen=True, array_like=True, tag="aggregates"):
    """The first `limit` aggregates, or with `is_latest` the last ones. None begins before `from_trade_id`."""

    symbol: str
    limit: int
    from_trade_id: int = 0
    from_time: int = 0
    to_time: int = MAX_INTEGER
    is_latest: bool = False


class FindDays(Struct, frozen=True, array_like=True, tag="days"):
    """Of each symbol, the last day with a trade, the 24 hours up to `time`, and the last minute before them."""

    symbols: tuple[str, ...]
    time: int


class FindAcceptances(Struct, frozen=True, array_like=True, tag="acceptances"):
    """When these orders were accepted, whether they have ended or not."""

    order_ids: tuple[int, ...]


class FindEnds(Struct, frozen=True, array_like=True, tag="ends"):
    """How these orders of an account ended, by rising id. Those that are open are left out."""

    account: str
    order_ids: tuple[int, ...]


class FindChanges(Struct, frozen=True, array_like=True, tag="changes"):
    """The changes (items.py) of each of these orders, oldest first. The note of an answer is the id of its order."""

    order_ids: tuple[int, ...]


class FindLastTrades(Struct, frozen=True, array_like=True, tag="last_trades"):
    """The last trade of each of these orders. The note of an answer is the id of its order."""

    order_ids: tuple[int, ...]


class FindItems(Struct, frozen=True, array_like=True, tag="items"):
    """The next items after log index `after` and up to `up_to`, without the first `offset`, for another node.

    With `wants_remains`, the remains (remains.py) stand in for items that were removed. An empty range then asks for
    the remains up to its log index.
    """

    after: int
    up_to: int
    offset: int = 0
    wants_remains: bool = False


class FindStretch(Struct, frozen=True, array_like=True, tag="stretch"):
    """All that `accounts` took part in, in the next items up to log index `up_to`. The cursor counts all items.

    `last` is that of the stretch before.
    """

    cursor: Cursor
    last: Place
    up_to: int
    accounts: tuple[str, ...] | None
    most_items: int


class FindExtent(Struct, frozen=True, array_like=True, tag="extent"):
    """Which log indexes the history covers."""


class FindChecksum(Struct, frozen=True, array_like=True, tag="checksum"):
    """The checksum of the items after log index `after` and up to `up_to`, or of the first part of them."""

    after: int
    up_to: int


Query = (
    Find
    | FindLedger
    | FindBalances
    | FindFees
    | FindCameIn
    | FindRoom
    | FindCandles
    | FindWindows
    | FindAggregates
    | FindDays
    | FindAcceptances
    | FindEnds
    | FindChanges
    | FindLastTrades
    | FindItems
    | FindStretch
    | FindExtent
    | FindChecksum
)


class FoundItem(Struct, frozen=True, array_like=True, gc=False):
    """An item that was found. The note of an ended order is the time when it was accepted, 0 if that is not known."""

    item: bytes
    note: int = 0


class Page(Struct, frozen=True, array_like=True):
    """`cursor` is that of the next page, None after the last one. From `complete_from` on, no log index is missing."""

    complete_from: int
    answers: list[FoundItem]
    cursor: Cursor | None = None


class Lines(Struct, frozen=True, array_like=True):
    """A Page of a ledger."""

    complete_from: int
    lines: list[Line]
    cursor: Cursor | None = None


class Stretch(Struct, frozen=True, array_like=True):
    """What each `Find.what` finds in a stretch, and its ledger lines without balances. `cursor` begins the next one.

    If there are more items, `timestamp` is that of its last one. If the history lacks the beginning of the stretch, it
    is empty, and `resumes_at` is the next log index that the history has.

    `last` is the latest entry with items before the cursor. It has the time 0 at the start and after a gap. It is None
    if the question's `last` does not match this history. `corrected_trades` are the ids of those that it takes back.
    """

    cursor: Cursor
    last: Place | None
    found: dict[str, list[FoundItem]] = {}
    lines: list[Line] = []
    timestamp: int | None = None
    resumes_at: int | None = None
    corrected_trades: list[int] = []


class Balances(Struct, frozen=True, array_like=True):
    """The balances that are not zero, by asset. None if the history cannot count them."""

    balances: dict[str, Number] | None


class Room(Struct, frozen=True, array_like=True):
    """The history takes `size_bytes` of `max_bytes`, and reaches back `kept_ns`.

    It has grown by `grown_bytes` in the last `measured_ns`.
    """

    size_bytes: int
    max_bytes: int
    has_removed: bool
    kept_ns: int
    grown_bytes: int
    measured_ns: int


class Totals(Struct, frozen=True, array_like=True):
    """A row of money/sums.py. None if the history cannot add up the whole log."""

    row: bytes | None


class Candles(Struct, frozen=True, array_like=True):
    """Oldest first. Trades before `known_from` (ns) are not in them."""

    known_from: int
    candles: list[Candle]


class Windows(Struct, frozen=True, array_like=True):
    """By symbol: the candles of the window, and of the minute before. None without a trade."""

    windows: dict[str, tuple[Candle | None, Candle | None]]


class Aggregates(Struct, frozen=True, array_like=True):
    """Oldest first."""

    aggregates: list[Aggregate]


class Days(Struct, frozen=True, array_like=True):
    """By symbol: the candles of the day, of the last 24 hours, and of the minute before. None without a trade."""

    days: dict[str, tuple[Candle | None, Candle | None, Candle | None]]


class Acceptances(Struct, frozen=True, array_like=True):
    """Times in ns, in the order of the question. 0 if a time is not known."""

    times: list[int]


class Items(Struct, frozen=True, array_like=True):
    """All items up to log index `through`, and perhaps the first ones of the next entry, compressed.

    From `complete_from` up to `through`, the node that answers misses none. If it lacks the first log index that was
    asked for, there are no items, and `complete_from` says where its next part begins.
    """

    complete_from: int
    through: int
    item_count: int
    items: bytes
    remains: bytes = b""
    """The compressed Remains up to `through`, if they were wanted."""


class Checksum(Struct, frozen=True, array_like=True):
    """The CRC-32 of the items up to log index `through`. It does not depend on how they are packed.

    It ends at the first gap. If the range begins in a gap, `through` is the `after` of the question.
    """

    through: int
    item_count: int
    value: int
