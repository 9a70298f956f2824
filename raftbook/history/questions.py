"""What can be asked of the history, and how it is found.

Items are found by their place in the log, which is the same on all nodes. So a cursor is valid on every node, and a
page neither skips nor repeats anything while trades go on. A cursor is `(log index, count)`: the next page begins in
that entry, after so many of the entry's answers.

A search yields now and then, so that others have their turn.
"""

from __future__ import annotations

import heapq
import zlib
from bisect import bisect_right
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from functools import reduce
from itertools import chain, groupby, islice, takewhile
from sqlite3 import Connection
from typing import Final, Literal, NamedTuple, TypeVar

import msgspec
from msgspec import Struct

from raftbook.history.extent import Extent
from raftbook.history.items import ACCEPTED, Place, decode_transfer, head_of, place_of
from raftbook.history.store import CANDLE_COLUMNS, candle_from, compress, decompress, read_extent
from raftbook.market_data.candles import (
    CANDLE_INTERVALS,
    HOUR_NS,
    MINUTE_NS,
    Candle,
    Interval,
    SymbolCandles,
    in_intervals,
    joined,
)
from raftbook.vocabulary.codes import ORDER_CANCELED, ORDER_FILLED, TRADE, TRANSFERRED
from raftbook.vocabulary.event_bytes import decode_trade, encode_plain, kind_of, of_kind, split_events
from raftbook.vocabulary.events import OrderEvent, OrderFilled, Trade
from raftbook.vocabulary.types import DAY_NS, MAX_INTEGER

_T = TypeVar("_T")
Steps = Generator[None, None, _T]
"""A search, which returns its answer at the end."""

TAKER: Final = 1
CLOSES: Final = 2
"""What the note of a fill says: it is the taker's, and its order ended with it."""

PAGE_ITEMS: Final = 4096
"""How many items a node gets from another one at a time. They take about 100 kB. An entry can have a million."""
CHECKSUM_ITEMS: Final = 4_000_000
"""A checksum ends with the next entry when it covers so many items, so that the answer comes within seconds."""


class Find(Struct, frozen=True, array_like=True, tag="find"):
    """Trades, fills, ended orders or transfers that meet all conditions. None allows everything.

    One of `accounts` takes part. Their time is not before `from_time`, and before `to_time`. Of `order_id`, only what
    happened until it ended is found, and the oldest comes first.
    """

    what: Literal["trades", "fills", "orders", "transfers"]
    limit: int
    accounts: tuple[str, ...] | None = None
    symbol: str | None = None
    side: int | None = None
    statuses: tuple[int, ...] | None = None
    order_id: int | None = None
    from_trade_id: int = 0
    from_time: int = 0
    to_time: int = MAX_INTEGER
    cursor: tuple[int, int] | None = None
    newest_first: bool = False


class FindCandles(Struct, frozen=True, array_like=True, tag="candles"):
    """The latest `limit` candles that begin before `to_time`, or with `from_time` the first ones from there on.

    `interval` is one of CANDLE_INTERVALS, and `from_time` the beginning of one.
    """

    symbol: str
    interval: str
    limit: int
    to_time: int = MAX_INTEGER
    from_time: int | None = None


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


class FindItems(Struct, frozen=True, array_like=True, tag="items"):
    """The next items after log index `after` and up to `up_to`, without the first `offset`, for another node."""

    after: int
    up_to: int
    offset: int = 0


class FindExtent(Struct, frozen=True, array_like=True, tag="extent"):
    """Which log indexes the history covers."""


class FindChecksum(Struct, frozen=True, array_like=True, tag="checksum"):
    """The checksum of the items after log index `after` and up to `up_to`, or of the first part of them."""

    after: int
    up_to: int


Question = Find | FindCandles | FindDays | FindAcceptances | FindEnds | FindItems | FindExtent | FindChecksum


class Answer(Struct, frozen=True, array_like=True, gc=False):
    """An item that was found. The note of an ended order is the time when it was accepted, 0 if that is not known."""

    item: bytes
    note: int = 0


class Page(Struct, frozen=True, array_like=True):
    """`cursor` is that of the next page, None after the last one. From `complete_from` on, no log index is missing."""

    complete_from: int
    answers: list[Answer]
    cursor: tuple[int, int] | None = None


class Candles(Struct, frozen=True, array_like=True):
    """Oldest first. Trades before `known_from` (ns) are not in them."""

    known_from: int
    candles: list[Candle]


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


class Checksum(Struct, frozen=True, array_like=True):
    """The CRC-32 of the items up to log index `through`. It does not depend on how they are packed.

    It ends at the first gap. If the range begins in a gap, `through` is the `after` of the question.
    """

    through: int
    item_count: int
    value: int


# --- Searching --------------------------------------------------------------------------------------------------------

_order_event_of: Final = msgspec.msgpack.Decoder(OrderEvent).decode
_order_filled_of: Final = msgspec.msgpack.Decoder(OrderFilled).decode


class _Found(NamedTuple):
    place: Place
    item: bytes
    note: int


class _Range(NamedTuple):
    """The blocks from `first` to `last` that a search needs, and whether it needs what is not in a block yet."""

    first: int
    last: int
    has_fresh: bool


def _range_of(connection: Connection, question: Find) -> _Range:
    def block_at(column: str, least: int) -> int | None:
        """The first block with this value or a higher one."""
        sql = f"SELECT number FROM blocks WHERE {column} >= ? ORDER BY {column}, number LIMIT 1"  # noqa: S608
        found = connection.execute(sql, (least,)).fetchone()
        return None if found is None else int(found[0])

    first: list[int | None] = [0]
    last: list[int | None] = []
    if question.from_time:
        first.append(block_at("last_time", question.from_time))
    if question.from_trade_id:
        first.append(block_at("last_trade_id", question.from_trade_id))
    if question.to_time != MAX_INTEGER:
        last.append(block_at("last_time", question.to_time))
    if question.order_id is not None:
        first.append(_block_of_order(connection, question.order_id))
    if question.cursor is not None and question.newest_first:
        last.append(block_at("last_index", question.cursor[0] + 1))
    elif question.cursor is not None:
        first.append(block_at("last_index", question.cursor[0]))
    known = [number for number in last if number is not None]
    return _Range(
        max(MAX_INTEGER if number is None else number for number in first), min(known, default=MAX_INTEGER), not known
    )


def _block_of_order(connection: Connection, order_id: int) -> int:
    """The block that says when the order was accepted, or one before it."""
    sql = "SELECT number FROM blocks WHERE first_order_id <= ? ORDER BY first_order_id DESC LIMIT 1"
    found = connection.execute(sql, (order_id,)).fetchone()
    return 0 if found is None else int(found[0])


def _fresh(connection: Connection) -> Iterator[list[bytes]]:
    for item_count, items in connection.execute("SELECT item_count, items FROM fresh ORDER BY number"):
        yield split_events(items, item_count)


def _block(connection: Connection, number: int) -> list[bytes]:
    item_count, items = connection.execute(
        "SELECT item_count, items FROM blocks WHERE number = ?", (number,)
    ).fetchone()
    return decompress(items, item_count)


def _block_numbers(connection: Connection, names: Sequence[str] | None, within: _Range, order: str) -> Iterator[int]:
    """The blocks in which one of `names` occurs."""
    limits = (within.first, within.last)
    if names is None:
        sql = f"SELECT number FROM blocks WHERE number BETWEEN ? AND ? ORDER BY number {order}"  # noqa: S608
        return (number for (number,) in connection.execute(sql, limits))
    sql = f"SELECT block FROM places WHERE name = ? AND block BETWEEN ? AND ? ORDER BY block {order}"  # noqa: S608
    of_each = [connection.execute(sql, (name, *limits)) for name in names]
    return (number for (number,), _ in groupby(heapq.merge(*of_each, reverse=order == "DESC")))


def _pieces(connection: Connection, question: Find) -> Iterator[list[bytes]]:
    """All items that can be wanted, in the order of the question. Those of a piece are in log order."""
    within = _range_of(connection, question)
    fresh = [*_fresh(connection)] if within.has_fresh else []
    if question.newest_first:
        yield from reversed(fresh)
    for number in _block_numbers(connection, _names(question), within, "DESC" if question.newest_first else "ASC"):
        yield _block(connection, number)
    if not question.newest_first:
        yield from fresh


def _find(connection: Connection, question: Find) -> Steps[Page]:
    select = _SELECTIONS[question.what]
    found: list[_Found] = []
    cursor = question.cursor
    at, passed = cursor or (None, 0)
    following = None
    for items in _pieces(connection, question):
        for answer in _in_order(select(items, question), question):
            if answer.place.log_index == at and passed:
                passed -= 1
                continue
            if len(found) == question.limit:
                following = _cursor_after(found, cursor)
                break
            found.append(answer)
        if following is not None or (question.order_id is not None and _ends_order(items, question.order_id)):
            break
        yield
    accepted = _AcceptanceTimes(connection) if question.what == "orders" else None
    answers = [Answer(item, accepted.of(note) if accepted is not None else note) for _, item, note in found]
    return Page(_complete_from(connection), answers, following)


def _complete_from(connection: Connection) -> int:
    (complete_from,) = connection.execute("SELECT complete_from FROM state").fetchone()
    return int(complete_from)


def _in_order(answers: Iterator[_Found], question: Find) -> Iterator[_Found]:
    """Those within the limits of the question."""
    at = None if question.cursor is None else question.cursor[0]
    inside = (
        answer
        for answer in answers
        if question.from_time <= answer.place.timestamp < question.to_time
        and (at is None or (answer.place.log_index <= at if question.newest_first else answer.place.log_index >= at))
    )
    return reversed([*inside]) if question.newest_first else inside


def _cursor_after(found: Sequence[_Found], cursor: tuple[int, int] | None) -> tuple[int, int]:
    log_index = found[-1].place.log_index
    count = sum(answer.place.log_index == log_index for answer in found)
    return log_index, count + (cursor[1] if cursor is not None and cursor[0] == log_index else 0)


def _names(question: Find) -> Sequence[str] | None:
    """One of these occurs in every item that is wanted. None if that is not known."""
    if question.accounts is not None:
        return question.accounts
    return None if question.symbol is None else (question.symbol,)


def _filter(question: Find) -> Callable[[bytes], bool]:
    """Whether an item may be wanted. It looks for the bytes of names and ids, since decoding takes longer."""
    names = _names(question)
    written = None if names is None else [encode_plain(name) for name in names]
    order_id = b"" if question.order_id is None else encode_plain(question.order_id)

    def may_match(item: bytes) -> bool:
        return order_id in item and (written is None or any(name in item for name in written))

    return may_match


def _trades_in(items: Sequence[bytes], question: Find) -> Iterator[tuple[int, bytes, Trade]]:
    """Those that may be wanted, whoever takes part, with their positions."""
    may_match = _filter(question)
    for position, item in enumerate(items):
        if kind_of(item) == TRADE and may_match(item):
            trade = decode_trade(item)
            if trade.trade_id >= question.from_trade_id and question.symbol in (None, trade.symbol):
                yield position, item, trade


def _trades(items: Sequence[bytes], question: Find) -> Iterator[_Found]:
    accounts = question.accounts
    for _, item, trade in _trades_in(items, question):
        if accounts is None or trade.maker_account in accounts or trade.taker_account in accounts:
            yield _Found(Place(trade.log_index, trade.timestamp), item, 0)


def _fills(items: Sequence[bytes], question: Find) -> Iterator[_Found]:
    accounts, order_id = question.accounts, question.order_id
    for position, item, trade in _trades_in(items, question):
        for note, account, own_id in (
            (0, trade.maker_account, trade.maker_order_id),
            (TAKER, trade.taker_account, trade.taker_order_id),
        ):
            if (accounts is None or account in accounts) and order_id in (None, own_id):
                closes = CLOSES if own_id in _filled_after(items, position) else 0
                yield _Found(Place(trade.log_index, trade.timestamp), item, note | closes)


def _filled_after(items: Sequence[bytes], position: int) -> list[int]:
    """The orders that ended with the trade at `position`: at most two."""
    after = takewhile(lambda item: kind_of(item) == ORDER_FILLED, items[position + 1 : position + 3])
    return [_order_filled_of(item).order.order_id for item in after]


def _orders(items: Sequence[bytes], question: Find) -> Iterator[_Found]:
    accounts, symbol = question.accounts, question.symbol
    may_match = _filter(question)
    for item in items:
        kind = kind_of(item)
        if kind not in (ORDER_FILLED, ORDER_CANCELED) or not may_match(item):
            continue
        event = _order_filled_of(item) if kind == ORDER_FILLED else _order_event_of(item)
        order = event.order
        if (
            (accounts is None or order.account in accounts)
            and symbol in (None, order.symbol)
            and question.side in (None, order.side)
            and question.order_id in (None, order.order_id)
            and (question.statuses is None or order.status in question.statuses)
        ):
            yield _Found(Place(event.log_index, event.timestamp), item, order.order_id)


def _transfers(items: Sequence[bytes], question: Find) -> Iterator[_Found]:
    accounts = question.accounts
    for item in items:
        if kind_of(item) == TRANSFERRED:
            transfer = decode_transfer(item)
            if accounts is None or transfer.account in accounts or transfer.to_account in accounts:
                yield _Found(Place(transfer.log_index, transfer.timestamp), item, 0)


_SELECTIONS: Final = {"trades": _trades, "fills": _fills, "orders": _orders, "transfers": _transfers}


def _ends_order(items: Sequence[bytes], order_id: int) -> bool:
    return any(True for _ in _orders(items, Find("orders", 1, order_id=order_id)))


class _AcceptanceTimes:
    """When orders were accepted."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self._blocks: dict[int, tuple[list[int], list[int]]] = {}
        self._fresh = _marks(chain.from_iterable(_fresh(connection)))

    def of(self, order_id: int) -> int:
        """In ns, 0 if it is not known."""
        ids, times = self._fresh
        if not ids or order_id < ids[0]:
            number = _block_of_order(self._connection, order_id)
            if number not in self._blocks:
                self._blocks[number] = _marks(_block(self._connection, number) if number else ())
            ids, times = self._blocks[number]
        place = bisect_right(ids, order_id)
        return times[place - 1] if place else 0


def _find_acceptances(connection: Connection, question: FindAcceptances) -> Steps[Acceptances]:
    accepted = _AcceptanceTimes(connection)
    times = []
    for order_id in question.order_ids:
        times.append(accepted.of(order_id))
        yield
    return Acceptances(times)


def _find_ends(connection: Connection, question: FindEnds) -> Steps[Page]:
    wanted = {*question.order_ids}
    of_account = Find("orders", 0, accounts=(question.account,))
    ends: dict[int, bytes] = {}
    for items in _pieces(connection, msgspec.structs.replace(of_account, order_id=min(wanted))):
        ends |= {order_id: item for _, item, order_id in _orders(items, of_account) if order_id in wanted}
        if len(ends) == len(wanted):
            break
        yield
    accepted = _AcceptanceTimes(connection)
    answers = [Answer(ends[order_id], accepted.of(order_id)) for order_id in sorted(ends)]
    return Page(_complete_from(connection), answers)


def _marks(items: Iterable[bytes]) -> tuple[list[int], list[int]]:
    heads = [head_of(item) for item in items if kind_of(item) == ACCEPTED]
    return [head.number or 0 for head in heads], [head.timestamp for head in heads]


# --- Candles ----------------------------------------------------------------------------------------------------------


class _Stored:
    """The candles of blocks, and of what is in no block yet."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        items = [*chain.from_iterable(_fresh(connection))]
        self._fresh = SymbolCandles(map(decode_trade, of_kind(items, TRADE)))

    def candles(
        self, symbol: str, interval: Interval, first: int, before: int, *, newest_first: bool = False
    ) -> Iterator[Candle]:
        """Those whose parts begin from `first` on and before `before`."""
        fresh = [candle for candle in self._fresh.of_length(symbol, interval.part) if first <= candle.start < before]
        sql = f"{_PARTS} {'DESC' if newest_first else 'ASC'}"
        stored = map(candle_from, self._connection.execute(sql, (symbol, interval.part, first, before)))
        parts = chain(reversed(fresh), stored) if newest_first else chain(stored, fresh)
        return in_intervals(parts, interval, newest_first=newest_first)


_PARTS: Final = (
    f"SELECT {CANDLE_COLUMNS} FROM candles WHERE symbol = ? AND length = ? AND start >= ? AND start < ? "  # noqa: S608
    "ORDER BY start"
)
_MINUTE, _HOUR, _DAY = (CANDLE_INTERVALS[name] for name in ("1m", "1h", "1d"))


def _find_candles(connection: Connection, question: FindCandles) -> Steps[Candles]:
    interval, newest_first = CANDLE_INTERVALS[question.interval], question.from_time is None
    before = min(interval.end_of(question.to_time - 1), MAX_INTEGER)  # The last candle has all its parts.
    candles = _Stored(connection).candles(
        question.symbol, interval, question.from_time or 0, before, newest_first=newest_first
    )
    found: list[Candle] = []
    for candle in islice(candles, question.limit):
        found.append(candle)
        if len(found) % 100 == 0:
            yield
    if newest_first:
        found.reverse()
    return Candles(_known_from(connection), found)


def _known_from(connection: Connection) -> int:
    """The time from which on nothing is missing."""
    complete_from = _complete_from(connection)
    if not complete_from:
        return 0
    sql = "SELECT number FROM blocks WHERE last_index >= ? ORDER BY last_index, number LIMIT 1"
    block = connection.execute(sql, (complete_from,)).fetchone()
    items = chain.from_iterable(_fresh(connection)) if block is None else _block(connection, block[0])
    places = map(place_of, items)
    return next((place.timestamp for place in places if place.log_index >= complete_from), MAX_INTEGER)


def _find_days(connection: Connection, question: FindDays) -> Steps[Days]:
    """The 24 hours end with the present minute. Whole hours are counted by hours."""
    stored = _Stored(connection)
    begin = question.time - question.time % MINUTE_NS + MINUTE_NS - DAY_NS
    first_hour = -(-begin // HOUR_NS) * HOUR_NS
    days = {}
    for symbol in question.symbols:
        parts = [
            *stored.candles(symbol, _MINUTE, begin, first_hour),
            *stored.candles(symbol, _HOUR, first_hour, MAX_INTEGER),
        ]
        day = next(stored.candles(symbol, _DAY, 0, MAX_INTEGER, newest_first=True), None)
        before = next(stored.candles(symbol, _MINUTE, 0, begin, newest_first=True), None)
        days[symbol] = day, reduce(joined, parts) if parts else None, before
        yield
    return Days(days)


# --- For other nodes --------------------------------------------------------------------------------------------------


def _pieces_after(connection: Connection, after: int) -> Iterator[list[bytes]]:
    """All items after this log index, in pieces that are not empty."""
    for items in _pieces(connection, Find("trades", 0, cursor=(after + 1, 0))):
        if rest := items[bisect_right(items, after, key=_index_of) :]:
            yield rest


def _index_of(item: bytes) -> int:
    return place_of(item).log_index


def page_of_items(connection: Connection, after: int, up_to: int, offset: int) -> Steps[tuple[int, list[bytes]]]:
    """Returns the last complete log index of a page, and its items. Unlike FindItems, it reads across gaps."""
    found: list[bytes] = []
    for items in _pieces_after(connection, after):
        end = bisect_right(items, up_to, key=_index_of)
        found += items[offset:end]
        offset = max(0, offset - end)
        if len(found) > PAGE_ITEMS:
            return max(after, min(up_to, _index_of(found[PAGE_ITEMS]) - 1)), found[:PAGE_ITEMS]
        if end < len(items):
            break
        yield
    return up_to, found


def _find_items(connection: Connection, question: FindItems) -> Steps[Items]:
    part = read_extent(connection).next_part(question.after)
    complete_from = part.after + 1 if part.after else 0
    if part.after > question.after:
        return Items(complete_from, min(part.after, question.up_to), 0, compress([]))
    up_to = min(part.up_to, question.up_to)
    through, items = yield from page_of_items(connection, question.after, up_to, question.offset)
    return Items(complete_from, through, len(items), compress(items))


def _find_checksum(connection: Connection, question: FindChecksum) -> Steps[Checksum]:
    part = read_extent(connection).next_part(question.after)
    if part.after > question.after:
        return Checksum(question.after, 0, 0)
    count = value = 0
    through = min(question.up_to, part.up_to)
    begins_at = question.after  # No item of the next block has a lower log index.
    sql = "SELECT last_index, item_count, items FROM blocks WHERE last_index > ? ORDER BY last_index, number"
    blocks = ((*row[:2], zlib.decompress(row[2])) for row in connection.execute(sql, (question.after,)))
    fresh = connection.execute("SELECT ?, item_count, items FROM fresh ORDER BY number", (MAX_INTEGER,))
    for last_index, item_count, raw in chain(blocks, fresh):
        if count >= CHECKSUM_ITEMS:
            through = min(through, begins_at)
        if question.after < begins_at and last_index <= through:
            count, value = count + item_count, zlib.crc32(raw, value)  # It need not be split, which takes longer.
            begins_at = last_index
        else:
            items = split_events(raw, item_count)
            inside = [item for item in items if question.after < _index_of(item) <= through]
            count, value = count + len(inside), zlib.crc32(b"".join(inside), value)
            begins_at = _index_of(items[-1])
        if begins_at > through:
            break
        yield
    return Checksum(through, count, value)


def _find_extent(connection: Connection) -> Steps[Extent]:
    yield
    return read_extent(connection)


def answer(connection: Connection, question: Question) -> Steps[object]:
    """Search in the history as it is now, whatever comes in meanwhile."""
    match question:
        case Find():
            steps: Steps[object] = _find(connection, question)
        case FindCandles():
            steps = _find_candles(connection, question)
        case FindDays():
            steps = _find_days(connection, question)
        case FindAcceptances():
            steps = _find_acceptances(connection, question)
        case FindEnds():
            steps = _find_ends(connection, question)
        case FindItems():
            steps = _find_items(connection, question)
        case FindChecksum():
            steps = _find_checksum(connection, question)
        case FindExtent():
            steps = _find_extent(connection)
    return steps
