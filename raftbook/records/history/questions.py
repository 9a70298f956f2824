"""What can be asked of the history, and how it is found.

Items are found by their place in the log, which is the same on all nodes. So a cursor is valid on every node, and a
page neither skips nor repeats anything while trades go on. A cursor is `(log index, count)`: the next page begins in
that entry, after so many of the entry's answers.

The index (sections.py) names the blocks that have answers, so a search reads hardly any others. It yields now
and then, so that others have their turn.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from functools import reduce
from itertools import chain, islice, starmap, takewhile
from sqlite3 import Connection
from typing import Final, Literal, NamedTuple, TypeVar

import msgspec
from isal.isal_zlib import crc32
from msgspec import Struct

from raftbook.market_data.aggregates import Aggregate, aggregates_of, joined_aggregates
from raftbook.market_data.candles import (
    CANDLE_INTERVALS,
    MINUTE_NS,
    SECOND_NS,
    Candle,
    Interval,
    in_intervals,
    interval_in,
    joined,
    kept_parts,
    of_length,
)
from raftbook.market_data.minutes import minutes_of
from raftbook.records.history.conversion import large_blocks_with
from raftbook.records.history.extent import Extent
from raftbook.records.history.items import (
    ACCEPTED,
    MARK_BEGINS,
    Place,
    decode_end,
    decode_payout,
    decode_transfer,
    head_of,
    place_of,
)
from raftbook.records.history.ledger import Holdings, Ledger, Line, collected_fees
from raftbook.records.history.postings import (
    ANYBODY,
    LISTS,
    PAYOUTS,
    SETTLED,
    TRADES,
    TRANSFERS,
    class_of_ends,
    name_key,
    orders_changed_by,
)
from raftbook.records.history.sections import Blocks, Wanted, blocks_of_order, blocks_with
from raftbook.records.history.store import (
    CANDLES_BETWEEN,
    Reader,
    candle_from,
    compress,
    decompress,
    inflate,
    read_block,
    read_fresh,
)
from raftbook.vocabulary.codes import (
    ORDER_ACCEPTED,
    ORDER_CANCELED,
    ORDER_FILLED,
    POSITION_SETTLED,
    TRADE,
    TRANSFERRED,
)
from raftbook.vocabulary.event_bytes import decode_trade, encode_plain, kind_of, of_kind, split_events
from raftbook.vocabulary.events import Trade
from raftbook.vocabulary.types import DAY_NS, MAX_INTEGER, Number, OrderStatus, Side

_T = TypeVar("_T")
Steps = Generator[None, None, _T]
"""A search, which returns its answer at the end."""

Cursor = tuple[int, int]

TAKER: Final = 1
CLOSES: Final = 2
"""What the note of a fill says: it is the taker's, and its order ended with it as `filled`."""

PAGE_ITEMS: Final = 4096
"""How many items a node gets from another one at a time. They take about 100 kB. An entry can have a million."""
CHECKSUM_ITEMS: Final = 4_000_000
"""A checksum ends with the next entry when it covers so many items, so that the answer comes within seconds."""
_ENDED: Final = (OrderStatus.FILLED, OrderStatus.CANCELED, OrderStatus.EXPIRED)
_LAST_MIDNIGHT: Final = MAX_INTEGER - MAX_INTEGER % DAY_NS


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
    """The fees of all trades, by symbol."""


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
    to_time: int = _LAST_MIDNIGHT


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


Question = (
    Find
    | FindLedger
    | FindBalances
    | FindFees
    | FindCandles
    | FindWindows
    | FindAggregates
    | FindDays
    | FindAcceptances
    | FindEnds
    | FindChanges
    | FindLastTrades
    | FindItems
    | FindExtent
    | FindChecksum
)


class Answer(Struct, frozen=True, array_like=True, gc=False):
    """An item that was found. The note of an ended order is the time when it was accepted, 0 if that is not known."""

    item: bytes
    note: int = 0


class Page(Struct, frozen=True, array_like=True):
    """`cursor` is that of the next page, None after the last one. From `complete_from` on, no log index is missing."""

    complete_from: int
    answers: list[Answer]
    cursor: Cursor | None = None


class Lines(Struct, frozen=True, array_like=True):
    """A Page of a ledger."""

    complete_from: int
    lines: list[Line]
    cursor: Cursor | None = None


class Balances(Struct, frozen=True, array_like=True):
    """The balances that are not zero, by asset. None if the history cannot count them."""

    balances: dict[str, Number] | None


class Fees(Struct, frozen=True, array_like=True):
    """The row COLLECTED of money/sums.py. None if the history cannot add up all trades."""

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


class Checksum(Struct, frozen=True, array_like=True):
    """The CRC-32 of the items up to log index `through`. It does not depend on how they are packed.

    It ends at the first gap. If the range begins in a gap, `through` is the `after` of the question.
    """

    through: int
    item_count: int
    value: int


# --- Searching --------------------------------------------------------------------------------------------------------


class _Found(NamedTuple):
    place: Place
    item: bytes
    note: int


_PlacedT = TypeVar("_PlacedT", bound=_Found | Line)


def _range_of(connection: Connection, question: Find) -> Blocks:
    """The blocks that a search needs. If the last is MAX_INTEGER, it also needs what is not in a block yet."""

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
    if question.from_list_id:
        first.append(_block_of_order(connection, question.from_list_id))
    if question.to_time != MAX_INTEGER:
        last.append(block_at("last_time", question.to_time))
    if question.cursor is not None and question.newest_first:
        last.append(block_at("last_index", question.cursor[0] + 1))
    elif question.cursor is not None:
        first.append(block_at("last_index", question.cursor[0]))
    return Blocks(
        max(MAX_INTEGER if number is None else number for number in first),
        min((number for number in last if number is not None), default=MAX_INTEGER),
        question.newest_first,
    )


def _block_of_order(connection: Connection, order_id: int) -> int:
    """The block that says when the order was accepted, or one before it."""
    sql = "SELECT number FROM blocks WHERE first_order_id <= ? ORDER BY first_order_id DESC LIMIT 1"
    found = connection.execute(sql, (order_id,)).fetchone()
    return 0 if found is None else int(found[0])


def _wanted(question: Find) -> Wanted:
    names = (ANYBODY,) if question.accounts is None else question.accounts
    if question.what == "transfers":
        return Wanted(names, None, (TRANSFERS,))
    classes = {"lists": [LISTS], "settlements": [PAYOUTS]}.get(question.what, [TRADES, SETTLED])
    if question.what == "orders":
        statuses = _ENDED if question.statuses is None else question.statuses
        sides = Side if question.side is None else (question.side,)
        classes = [class_of_ends(status, side) for status in statuses for side in sides]
    return Wanted(names, None if question.symbol is None else {name_key(question.symbol)}, classes)


def _block_numbers(reader: Reader, question: Find, within: Blocks) -> Iterator[int]:
    """The blocks that can have answers."""
    connection = reader.connection
    if question.order_id is None:
        small = blocks_with(connection, reader.newest, _wanted(question), within)
    else:
        accepted_in = _block_of_order(connection, question.order_id)
        within = within._replace(first=max(within.first, accepted_in))
        small = blocks_of_order(connection, reader.newest, question.order_id, accepted_in, within)
    if not reader.has_large_blocks:
        return small
    large = large_blocks_with(connection, _names(question), within)
    return chain(small, large) if within.newest_first else chain(large, small)


def _pieces(reader: Reader, question: Find) -> Iterator[list[bytes]]:
    """All items that can be wanted, in the order of the question. Those of a piece are in log order."""
    within, parts = _range_of(reader.connection, question), _parts(question)
    has_fresh = within.last == MAX_INTEGER
    if has_fresh and question.newest_first:
        yield read_fresh(reader.connection, parts)
    for number in _block_numbers(reader, question, within):
        yield read_block(reader.connection, number, parts)
    if has_fresh and not question.newest_first:
        yield read_fresh(reader.connection, parts)


def _find(reader: Reader, question: Find) -> Steps[Page]:
    found, following = yield from _page_of(_selected(reader, question), question)
    if question.what == "orders":
        answers = yield from _with_acceptances(reader, [(item, order_id) for _, item, order_id in found])
    else:
        answers = [Answer(item, note) for _, item, note in found]
    return Page(reader.extent.complete_from, answers, following)


def _selected(reader: Reader, question: Find) -> Iterator[Iterator[_Found]]:
    for items in _pieces(reader, question):
        yield _SELECTIONS[question.what](items, question)
        if _is_order_over(items, question):
            return


def _find_ledger(reader: Reader, question: FindLedger) -> Steps[Lines]:
    page = question.page
    ledger = Ledger(reader, question.account, question.asset, question.holdings)
    found, following = yield from _page_of(ledger.pieces(_range_of(reader.connection, page)), page)
    direction = -1 if page.newest_first else 1
    lines = yield from ledger.with_balances(found[::direction])
    return Lines(reader.extent.complete_from, lines[::direction], following)


def _find_balances(reader: Reader, question: FindBalances) -> Steps[Balances]:
    block = _range_of(reader.connection, Find("transfers", 1, from_time=question.before)).first
    ledger = Ledger(reader, question.account, None, question.holdings)
    return Balances((yield from ledger.balances_before(question.before, block)))


def _find_fees(reader: Reader) -> Steps[Fees]:
    return Fees((yield from collected_fees(reader)))


def _page_of(pieces: Iterable[Iterable[_PlacedT]], question: Find) -> Steps[tuple[list[_PlacedT], Cursor | None]]:
    """The answers on the page, and the cursor of the next one. The pieces are in the order of the question."""
    found: list[_PlacedT] = []
    at, passed = question.cursor or (None, 0)
    for piece in pieces:
        for answer in _in_order(piece, question):
            if answer.place.log_index == at and passed:
                passed -= 1
            elif len(found) == question.limit:
                return found, _cursor_after(found, question.cursor)
            else:
                found.append(answer)
        yield
    return found, None


def _in_order(answers: Iterable[_PlacedT], question: Find) -> Iterator[_PlacedT]:
    """Those within the limits of the question."""
    at = None if question.cursor is None else question.cursor[0]
    inside = (
        answer
        for answer in answers
        if question.from_time <= answer.place.timestamp < question.to_time
        and (at is None or (answer.place.log_index <= at if question.newest_first else answer.place.log_index >= at))
    )
    return reversed([*inside]) if question.newest_first else inside


def _cursor_after(found: Sequence[_Found | Line], cursor: Cursor | None) -> Cursor:
    log_index = found[-1].place.log_index
    count = sum(answer.place.log_index == log_index for answer in found)
    return log_index, count + (cursor[1] if cursor is not None and cursor[0] == log_index else 0)


def _names(question: Find) -> Sequence[str] | None:
    """One of these occurs in every item that is wanted. None if that is not known."""
    if question.accounts is not None:
        return question.accounts
    return None if question.symbol is None else (question.symbol,)


def _parts(question: Find) -> list[bytes] | None:
    """One of these bytes occurs in every item that is wanted, and in the end of a wanted fill's order."""
    values = _names(question) if question.order_id is None else (question.order_id,)
    return None if values is None else [*map(encode_plain, values)]


def _trades_in(items: list[bytes], question: Find) -> Iterator[tuple[int, bytes, Trade]]:
    """Those that may be wanted, whoever takes part, with their positions."""
    for position, item in enumerate(items):
        if kind_of(item) == TRADE:
            trade = decode_trade(item)
            if trade.trade_id >= question.from_trade_id and question.symbol in (None, trade.symbol):
                yield position, item, trade


def _trades(items: list[bytes], question: Find) -> Iterator[_Found]:
    accounts = question.accounts
    for _, item, trade in _trades_in(items, question):
        if accounts is None or trade.maker_account in accounts or trade.taker_account in accounts:
            yield _Found(Place(trade.log_index, trade.timestamp), item, 0)


def _fills(items: list[bytes], question: Find) -> Iterator[_Found]:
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
    return [decode_end(item).order.order_id for item in after]


def _orders(items: list[bytes], question: Find) -> Iterator[_Found]:
    accounts, symbol = question.accounts, question.symbol
    for item in items:
        if kind_of(item) not in (ORDER_FILLED, ORDER_CANCELED):
            continue
        event = decode_end(item)
        order = event.order
        if (
            (accounts is None or order.account in accounts)
            and symbol in (None, order.symbol)
            and question.side in (None, order.side)
            and question.order_id in (None, order.order_id)
            and (question.statuses is None or order.status in question.statuses)
        ):
            yield _Found(Place(event.log_index, event.timestamp), item, order.order_id)


def _transfers(items: list[bytes], question: Find) -> Iterator[_Found]:
    accounts = question.accounts
    for item in items:
        if kind_of(item) == TRANSFERRED:
            transfer = decode_transfer(item)
            if accounts is None or transfer.account in accounts or transfer.to_account in accounts:
                yield _Found(Place(transfer.log_index, transfer.timestamp), item, 0)


def _settlements(items: list[bytes], question: Find) -> Iterator[_Found]:
    accounts = question.accounts
    for item in of_kind(items, POSITION_SETTLED):
        payout = decode_payout(item)
        if (accounts is None or payout.account in accounts) and question.symbol in (None, payout.symbol):
            yield _Found(Place(payout.log_index, payout.timestamp), item, 0)


def _lists(items: list[bytes], question: Find) -> Iterator[_Found]:
    for item in of_kind(items, ORDER_ACCEPTED):
        event = decode_end(item)
        order = event.order
        is_of_account = question.accounts is None or order.account in question.accounts
        if is_of_account and question.symbol in (None, order.symbol) and order.order_id >= question.from_list_id:
            yield _Found(Place(event.log_index, event.timestamp), item, 0)


_SELECTIONS: Final = {
    "trades": _trades,
    "fills": _fills,
    "orders": _orders,
    "transfers": _transfers,
    "lists": _lists,
    "settlements": _settlements,
}


def _is_order_over(items: list[bytes], question: Find) -> bool:
    """Whether these items show that no later ones are wanted: the order ended, or is of another account or symbol."""
    if question.order_id is None:
        return False
    anybody = Find(question.what, 0, order_id=question.order_id)
    own = msgspec.structs.replace(anybody, accounts=question.accounts, symbol=question.symbol)
    is_foreign = any(_fills(items, anybody)) and not any(_fills(items, own))
    return is_foreign or any(_orders(items, anybody))


class _AcceptanceTimes:
    """When orders were accepted."""

    def __init__(self, reader: Reader) -> None:
        self._connection, self._gaps = reader.connection, reader.extent.gaps
        self._blocks: dict[int, list[bytes]] = {}
        self._fresh = _marks(read_fresh(reader.connection, [MARK_BEGINS]))

    def of(self, order_id: int) -> int:
        """In ns, 0 if it is not known."""
        marks = self._fresh
        if not marks or order_id < _order_id_of(marks[0]):
            marks = self._marks_in(_block_of_order(self._connection, order_id))
        place = bisect_right(marks, order_id, key=_order_id_of)
        if not place:
            return 0
        mark = head_of(marks[place - 1])
        gap = next((gap for gap in self._gaps if gap.up_to > mark.log_index), None)
        if gap is not None and order_id != mark.number:
            following = marks[place:] or self._marks_after(order_id)
            if not following or head_of(following[0]).log_index > gap.up_to:
                return 0  # It may have been accepted in the gap.
        return mark.timestamp

    def _marks_in(self, number: int) -> list[bytes]:
        if number not in self._blocks:
            self._blocks[number] = _marks(read_block(self._connection, number, [MARK_BEGINS]))
        return self._blocks[number]

    def _marks_after(self, order_id: int) -> list[bytes]:
        """Those of the next block that has any, or else the fresh ones."""
        sql = "SELECT number FROM blocks WHERE first_order_id > ? ORDER BY first_order_id LIMIT 1"
        found = self._connection.execute(sql, (order_id,)).fetchone()
        return self._marks_in(found[0]) if found else [mark for mark in self._fresh if _order_id_of(mark) > order_id]


def _acceptance_times(reader: Reader, order_ids: Iterable[int]) -> Steps[list[int]]:
    accepted = _AcceptanceTimes(reader)
    times = []
    for order_id in order_ids:
        times.append(accepted.of(order_id))
        yield
    return times


def _with_acceptances(reader: Reader, ends: list[tuple[bytes, int]]) -> Steps[list[Answer]]:
    """`ends` are items with the ids of their orders."""
    times = yield from _acceptance_times(reader, (order_id for _, order_id in ends))
    return [Answer(item, time) for (item, _), time in zip(ends, times, strict=True)]


def _find_acceptances(reader: Reader, question: FindAcceptances) -> Steps[Acceptances]:
    return Acceptances((yield from _acceptance_times(reader, question.order_ids)))


def _find_ends(reader: Reader, question: FindEnds) -> Steps[Page]:
    connection, wanted = reader.connection, {*question.order_ids}
    of_account = Find("orders", 0, accounts=(question.account,))
    parts = _parts(of_account)
    ends: dict[int, bytes] = {}

    def look_at(items: list[bytes]) -> None:
        found = _orders(items, of_account)
        ends.update((order_id, item) for _, item, order_id in found if order_id in wanted)

    look_at(read_fresh(connection, parts))
    for order_id in wanted:
        if order_id not in ends:
            # An order ends in the last of its blocks.
            accepted_in = _block_of_order(connection, order_id)
            within = Blocks(accepted_in, MAX_INTEGER, newest_first=True)
            for number in islice(blocks_of_order(connection, reader.newest, order_id, accepted_in, within), 1):
                look_at(read_block(connection, number, parts))
            yield
    if reader.has_large_blocks and (rest := wanted - ends.keys()):
        within = Blocks(_block_of_order(connection, min(rest)), MAX_INTEGER)
        for number in large_blocks_with(connection, of_account.accounts, within):
            look_at(read_block(connection, number, parts))
            if len(ends) == len(wanted):
                break
            yield
    answers = yield from _with_acceptances(reader, [(ends[order_id], order_id) for order_id in sorted(ends)])
    return Page(reader.extent.complete_from, answers)


def _pieces_of_order(reader: Reader, order_id: int, fresh: list[bytes], *, newest_first: bool) -> Iterator[list[bytes]]:
    """The items that may be about an order, without those in large blocks. `fresh` are those in no block."""
    connection = reader.connection
    accepted_in = _block_of_order(connection, order_id)
    numbers = blocks_of_order(
        connection, reader.newest, order_id, accepted_in, Blocks(accepted_in, MAX_INTEGER, newest_first)
    )
    blocks = (read_block(connection, number, [encode_plain(order_id)]) for number in numbers)
    return chain([fresh], blocks) if newest_first else chain(blocks, [fresh])


def _find_changes(reader: Reader, question: FindChanges) -> Steps[Page]:
    fresh, answers = read_fresh(reader.connection), []
    for order_id in question.order_ids:
        for items in _pieces_of_order(reader, order_id, fresh, newest_first=False):
            answers += [Answer(item, order_id) for item in items if order_id in orders_changed_by(item)]
            yield
    return Page(reader.extent.complete_from, answers)


def _find_last_trades(reader: Reader, question: FindLastTrades) -> Steps[Page]:
    fresh, answers = read_fresh(reader.connection), []
    for order_id in question.order_ids:
        for items in _pieces_of_order(reader, order_id, fresh, newest_first=True):
            yield
            if fills := [*_fills(items, Find("fills", 0, order_id=order_id))]:
                answers.append(Answer(fills[-1].item, order_id))
                break
    return Page(reader.extent.complete_from, answers)


def _marks(items: list[bytes]) -> list[bytes]:
    return of_kind(items, ACCEPTED)


def _order_id_of(mark: bytes) -> int:
    return head_of(mark).number or 0


# --- Sums of trades ---------------------------------------------------------------------------------------------------


def _sums(
    reader: Reader, trades: Find, sums_of: Callable[[Iterable[Trade]], list[_T]], join: Callable[[_T, _T], _T | None]
) -> Steps[list[_T]]:
    """Up to `limit` whole sums of these trades, oldest first. `join` joins two sums if they are parts of one.

    O(trades in the sums).
    """
    found: list[_T] = []
    for items in _pieces(reader, trades):
        sums = sums_of(
            trade for _, _, trade in _trades_in(items, trades) if trades.from_time <= trade.timestamp < trades.to_time
        )
        if trades.newest_first:
            sums.reverse()
        if found and sums:
            whole = join(sums[0], found[-1]) if trades.newest_first else join(found[-1], sums[0])
            if whole is not None:
                found.pop()
                sums[0] = whole
        found += sums
        if len(found) > trades.limit:
            break
        yield
    del found[trades.limit :]
    return found[::-1] if trades.newest_first else found


def _find_aggregates(reader: Reader, question: FindAggregates) -> Steps[Aggregates]:
    """It begins one trade earlier. That shows whether the first wanted trade continues an aggregate."""
    trades = Find(
        "trades",
        question.limit + 1,
        symbol=question.symbol,
        from_trade_id=max(0, question.from_trade_id - 1),
        from_time=question.from_time,
        to_time=question.to_time,
        newest_first=question.is_latest,
    )
    found = yield from _sums(reader, trades, aggregates_of, joined_aggregates)
    wanted = [one for one in found if one.first_trade_id >= question.from_trade_id]
    return Aggregates(wanted[-question.limit :] if question.is_latest else wanted[: question.limit])


# --- Candles ----------------------------------------------------------------------------------------------------------


class _Stored:
    """The candles of blocks, and of what is in no block yet."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self._fresh = minutes_of(map(decode_trade, of_kind(read_fresh(connection), TRADE)))

    def parts(
        self, symbol: str, length: int, first: int, before: int, *, newest_first: bool = False
    ) -> Iterator[Candle]:
        """The kept candles that begin from `first` on and before `before`. The newest may come in two parts."""
        fresh = [candle for candle in of_length(self._fresh.get(symbol, ()), length) if first <= candle.start < before]
        sql = f"{CANDLES_BETWEEN} {'DESC' if newest_first else 'ASC'}"
        stored = map(candle_from, self._connection.execute(sql, (symbol, length, first, before)))
        return chain(reversed(fresh), stored) if newest_first else chain(stored, fresh)

    def whole(self, symbol: str, first: int, before: int) -> Candle | None:
        """One candle for these whole minutes."""
        parts = [part for run in kept_parts(first, before) for part in self.parts(symbol, *run)]
        return reduce(joined, parts)._replace(start=first) if parts else None

    def last(self, symbol: str, interval: Interval, before: int = MAX_INTEGER) -> Candle | None:
        return next(self.candles(symbol, interval, 0, before, newest_first=True), None)

    def candles(
        self, symbol: str, interval: Interval, first: int, before: int, *, newest_first: bool = False
    ) -> Iterator[Candle]:
        """Those whose parts begin from `first` on and before `before`."""
        if interval.offset % interval.part:
            return self._shifted(symbol, interval, first, before, newest_first=newest_first)
        parts = self.parts(symbol, interval.part, first, before, newest_first=newest_first)
        return in_intervals(parts, interval, newest_first=newest_first)

    def _shifted(
        self, symbol: str, interval: Interval, first: int, before: int, *, newest_first: bool
    ) -> Iterator[Candle]:
        """The time zone cuts through the hours or days that are kept. A minute shows which interval has trades."""
        while minute := next(self.parts(symbol, MINUTE_NS, first, before, newest_first=newest_first), None):
            start, end = interval.start_of(minute.start), interval.end_of(minute.start)
            candle = self.whole(symbol, start, end)
            assert candle is not None, "it has that minute"
            yield candle
            first, before = (first, start) if newest_first else (end, before)


_MINUTE, _DAY = CANDLE_INTERVALS["1m"], CANDLE_INTERVALS["1d"]
_CANDLES_AT_ONCE: Final = 20


def _find_candles(reader: Reader, question: FindCandles) -> Steps[Candles]:
    interval, newest_first = interval_in(question.interval, question.zone_ns), question.from_time is None
    before = min(interval.end_of(question.to_time - 1), MAX_INTEGER)  # The last candle has all its parts.
    first, known_from = question.from_time or 0, _known_from(reader)
    if interval.length == SECOND_NS:
        first = min(max(first, interval.end_of(known_from - 1)), MAX_INTEGER)  # An earlier second may lack trades.
        trades = Find(
            "trades", question.limit, symbol=question.symbol, from_time=first, to_time=before, newest_first=newest_first
        )
        return Candles(known_from, (yield from _sums(reader, trades, _seconds_of, _joined_seconds)))
    candles = _Stored(reader.connection).candles(question.symbol, interval, first, before, newest_first=newest_first)
    found: list[Candle] = []
    for candle in islice(candles, question.limit):
        found.append(candle)
        if len(found) % _CANDLES_AT_ONCE == 0:
            yield
    if newest_first:
        found.reverse()
    return Candles(known_from, found)


def _seconds_of(trades: Iterable[Trade]) -> list[Candle]:
    """The trades are of one symbol."""
    return next(iter(minutes_of(trades, SECOND_NS).values()), [])


def _joined_seconds(first: Candle, second: Candle) -> Candle | None:
    return joined(first, second) if first.start == second.start else None


def _known_from(reader: Reader) -> int:
    """The time from which on nothing is missing."""
    connection, complete_from = reader.connection, reader.extent.complete_from
    if not complete_from:
        return 0
    sql = "SELECT number FROM blocks WHERE last_index >= ? ORDER BY last_index, number LIMIT 1"
    block = connection.execute(sql, (complete_from,)).fetchone()
    items = read_fresh(connection) if block is None else read_block(connection, block[0])
    places = map(place_of, items)
    return next((place.timestamp for place in places if place.log_index >= complete_from), MAX_INTEGER)


def _find_days(reader: Reader, question: FindDays) -> Steps[Days]:
    """The 24 hours end with the present minute."""
    stored, begin = _Stored(reader.connection), _MINUTE.end_of(question.time) - DAY_NS
    days = {}
    for symbol in question.symbols:
        recent = stored.whole(symbol, begin, _LAST_MIDNIGHT)
        days[symbol] = stored.last(symbol, _DAY), recent, stored.last(symbol, _MINUTE, begin)
        yield
    return Days(days)


def _find_windows(reader: Reader, question: FindWindows) -> Steps[Windows]:
    stored, first, before = _Stored(reader.connection), question.from_time, question.to_time
    windows = {}
    for symbol in question.symbols:
        window = stored.whole(symbol, first, before)
        if window is not None and not window.first_trade_id:  # An earlier release wrote this part.
            ends = Find("trades", 1, symbol=symbol, from_time=first, to_time=before)
            oldest = yield from _find(reader, ends)
            newest = yield from _find(reader, msgspec.structs.replace(ends, newest_first=True))
            if oldest.answers:
                first_trade, last_trade = (decode_trade(page.answers[0].item) for page in (oldest, newest))
                window = window._replace(
                    first_trade_id=first_trade.trade_id,
                    last_trade_id=last_trade.trade_id,
                    last_quantity=last_trade.quantity,
                )
        windows[symbol] = window, stored.last(symbol, _MINUTE, first)
        yield
    return Windows(windows)


# --- For other nodes --------------------------------------------------------------------------------------------------


def _pieces_after(connection: Connection, after: int) -> Iterator[list[bytes]]:
    """All items after this log index, in pieces that are not empty."""
    first = _range_of(connection, Find("trades", 0, cursor=(after + 1, 0))).first
    rows = connection.execute("SELECT items, item_count FROM blocks WHERE number >= ? ORDER BY number", (first,))
    for items in chain(starmap(decompress, rows), [read_fresh(connection)]):
        if rest := items[bisect_right(items, after, key=_index_of) :]:
            yield rest


def _index_of(item: bytes) -> int:
    return place_of(item).log_index


def page_of_items(reader: Reader, after: int, up_to: int, offset: int) -> Steps[tuple[int, list[bytes]]]:
    """Returns the last complete log index of a page, and its items. Unlike FindItems, it reads across gaps."""
    found: list[bytes] = []
    for items in _pieces_after(reader.connection, after):
        end = bisect_right(items, up_to, key=_index_of)
        found += items[offset:end]
        offset = max(0, offset - end)
        if len(found) > PAGE_ITEMS:
            return max(after, min(up_to, _index_of(found[PAGE_ITEMS]) - 1)), found[:PAGE_ITEMS]
        if end < len(items):
            break
        yield
    return up_to, found


def _find_items(reader: Reader, question: FindItems) -> Steps[Items]:
    part = reader.extent.next_part(question.after)
    complete_from = part.after + 1 if part.after else 0
    if part.after > question.after:
        return Items(complete_from, min(part.after, question.up_to), 0, compress([]))
    up_to = min(part.up_to, question.up_to)
    through, items = yield from page_of_items(reader, question.after, up_to, question.offset)
    return Items(complete_from, through, len(items), compress(items))


def _find_checksum(reader: Reader, question: FindChecksum) -> Steps[Checksum]:
    connection, part = reader.connection, reader.extent.next_part(question.after)
    if part.after > question.after:
        return Checksum(question.after, 0, 0)
    count = value = 0
    through = min(question.up_to, part.up_to)
    begins_at = question.after  # No item of the next block has a lower log index.
    sql = "SELECT last_index, item_count, items FROM blocks WHERE last_index > ? ORDER BY last_index, number"
    blocks = ((*row[:2], inflate(row[2])) for row in connection.execute(sql, (question.after,)))
    fresh = connection.execute("SELECT ?, item_count, items FROM fresh ORDER BY number", (MAX_INTEGER,))
    for last_index, item_count, raw in chain(blocks, fresh):
        if count >= CHECKSUM_ITEMS:
            through = min(through, begins_at)
        if question.after < begins_at and last_index <= through:
            count, value = count + item_count, crc32(raw, value)  # It need not be split, which takes longer.
            begins_at = last_index
        else:
            items = split_events(raw, item_count)
            inside = [item for item in items if question.after < _index_of(item) <= through]
            count, value = count + len(inside), crc32(b"".join(inside), value)
            begins_at = _index_of(items[-1])
        if begins_at > through:
            break
        yield
    return Checksum(through, count, value)


def _find_extent(reader: Reader) -> Steps[Extent]:
    yield
    return reader.extent


def answer(reader: Reader, question: Question) -> Steps[object]:
    """Search in the history as `reader` sees it."""
    match question:
        case Find():
            steps: Steps[object] = _find(reader, question)
        case FindLedger():
            steps = _find_ledger(reader, question)
        case FindBalances():
            steps = _find_balances(reader, question)
        case FindFees():
            steps = _find_fees(reader)
        case FindCandles():
            steps = _find_candles(reader, question)
        case FindWindows():
            steps = _find_windows(reader, question)
        case FindAggregates():
            steps = _find_aggregates(reader, question)
        case FindDays():
            steps = _find_days(reader, question)
        case FindAcceptances():
            steps = _find_acceptances(reader, question)
        case FindEnds():
            steps = _find_ends(reader, question)
        case FindChanges():
            steps = _find_changes(reader, question)
        case FindLastTrades():
            steps = _find_last_trades(reader, question)
        case FindItems():
            steps = _find_items(reader, question)
        case FindChecksum():
            steps = _find_checksum(reader, question)
        case FindExtent():
            steps = _find_extent(reader)
    return steps
