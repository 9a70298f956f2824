# Compiled with mypyc.
"""Snapshots: the whole state of an exchange as plain values, and back.

A snapshot is nested lists of integers, strings, booleans and None. Closed orders, archived instruments and the
reports of sessions may be bytes. It is canonical: equal states give equal snapshots.
vocabulary/snapshot_rows.py declares its shape.

The version is the feature level plus 2, so a release refuses snapshots of a level that it does not know. At level 1, a
snapshot without API keys has version 2, which older releases read too. From level 2 on, a snapshot also has the nodes.

Restoring checks every field, and then the whole state against the invariants.
"""

from functools import partial
from itertools import chain
from typing import TYPE_CHECKING, Final, cast, final

from mypy_extensions import i64

from raftbook.engine.book.closed_orders import closed_of_row, row_of_closed
from raftbook.engine.book.order import Order, OrderList, order_of
from raftbook.engine.book.refused_orders import id_of
from raftbook.engine.book.terms import OrderRequest, number_in, terms_of
from raftbook.engine.fix_sessions.invariants import check_sessions
from raftbook.engine.fix_sessions.rows import restore_sessions, rows_of_sessions
from raftbook.engine.instrument.listing import Fees
from raftbook.engine.markets.schedules import fault_of_schedule, keep_schedule, plan
from raftbook.engine.snapshots.invariants import check_state
from raftbook.engine.snapshots.money_snapshot import each_row, finish_money, money_row, restore_money
from raftbook.engine.state.senders import SenderRow
from raftbook.engine.trading.level5 import level5_of
from raftbook.engine.trading.limits import fault_of_range
from raftbook.engine.trading.matching import waits_for_uncross
from raftbook.engine.trading.triggers import await_trigger
from raftbook.errors import LevelUnknownError
from raftbook.vocabulary.codes import AUCTION, BUY, INACTIVE, NONE, OPEN, SELL, UNTRIGGERED, or_none
from raftbook.vocabulary.command_bytes import encode_command
from raftbook.vocabulary.commands import NewList, ReplaceOrder
from raftbook.vocabulary.event_bytes import decode_plain
from raftbook.vocabulary.events import Indication, OrderState, place_of
from raftbook.vocabulary.readers.cursor import Cursor
from raftbook.vocabulary.records import (
    AccountLimits,
    AdjustmentRecord,
    Halt,
    Instrument,
    KeyRecord,
    NodeRecord,
    Schedule,
    Wording,
)
from raftbook.vocabulary.snapshot_rows import (
    AdjustmentRow,
    BookRow,
    ExchangeRow,
    InstrumentRow,
    LimitsRow,
    ListedRow,
    OrderRow,
    PositionRow,
    RefusedListRow,
    RefusedOrderRow,
    RefusedReplaceRow,
    ScheduleRow,
    VenueRow,
    WordingRow,
    decode_archived,
    plain,
    read_row,
    write_row,
)
from raftbook.vocabulary.types import (
    CLOSED_BYTES_LEVEL,
    LIVE_STATUSES,
    MAX_INTEGER,
    MOST_KEYS,
    NEWEST_LEVEL,
    RETRIES_LEVEL,
    Number,
    row_of,
)
from raftbook.vocabulary.yielding import let_others_run

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Sequence

    from raftbook.engine.book.order_book import OrderBook
    from raftbook.engine.book.refused_orders import RefusedOrder
    from raftbook.engine.book.registry import OrderRegistry
    from raftbook.engine.fix_sessions.table import Sessions
    from raftbook.engine.state.state import ApiKeys, State
    from raftbook.vocabulary.snapshot_rows import KeyRow, PlainValue

_ORDER_ID: Final[i64] = place_of(OrderState, "order_id")
_SYMBOL: Final[i64] = place_of(OrderState, "symbol")
_SIDE: Final[i64] = place_of(OrderState, "side")
_FILLED_QUANTITY: Final[i64] = place_of(OrderState, "filled_quantity")
_TAIL: Final = OrderRow.__struct_fields__.index("taker_fee") + 1
_RANGE_BITS: Final = 12

_VERSION_WITHOUT_KEYS: Final = 2
_ABOVE_LEVEL: Final = 2


def take_snapshot(state: State, sessions: Sessions) -> list[PlainValue]:
    """Returns the whole state as plain values. O(state)."""
    registry, writer, keys = state.registry, state.writer, state.api_keys
    closed, level = registry.closed, state.feature_level
    assert writer.event_count == 0, "a snapshot is taken between two entries"
    has_nodes, has_sessions = level > 1, sessions.last_id > 0
    # Only tests change `most_keys`, but the snapshot must then store it.
    has_keys = has_nodes or bool(keys.records) or keys.most_keys != MOST_KEYS
    closed_rows: list[PlainValue] = []
    known_net_quantity = dict.fromkeys(state.catalog.stored, 0)
    cursor, keeps_bytes = Cursor(), level >= CLOSED_BYTES_LEVEL
    for name, queue in sorted(closed.queues.items()):
        rows: list[PlainValue] = []
        for order in queue:
            order_id, symbol, bought = _what_was_bought(cursor, order)
            known_net_quantity[symbol] += bought
            rows.append(order if keeps_bytes and order_id not in closed.entered_terms else closed.row(order))
        if rows:
            closed_rows.append([name, rows])
    ranks = {book.symbol: rank for rank, book in enumerate(state.timetable.unpaid)}
    values: list[PlainValue] = [
        level + _ABOVE_LEVEL if has_keys else _VERSION_WITHOUT_KEYS,
        writer.log_index,
        writer.time,
        registry.last_order_id,
        writer.last_trade_id,
        closed.kept,
        [[origin, sequence] for origin, sequence in sorted(state.watermarks.items())],
        [
            _book_to_list(state, book, known_net_quantity[book.symbol], ranks.get(book.symbol))
            for book in state.catalog.unarchived()
        ],
        closed_rows,
        [_refused_order_to_list(refused, level) for refused in state.refused_orders],
        plain((keys.most_keys, [*keys.records.values()]), level) if has_keys else None,
        plain([*state.nodes.values()], level) if has_nodes else None,
        money_row(state, is_needed=bool(state.old_invitations) or has_sessions),
        plain([*state.old_invitations.items()], level) if state.old_invitations or has_sessions else None,
        [sessions.last_id, rows_of_sessions(sessions, level)] if has_sessions else None,
        _limits_of(state),
        plain(state.adjustments.records, level) or None,
        [packed for packed in state.catalog.stored.values() if isinstance(packed, bytes)] or None,
        [[trade_id, *previous] for trade_id, previous in state.adjustments.previous_trades.items()] or None,
        plain([*state.catalog.wordings.values()], level) or None,
        [[sender, row.last, row.until] for sender, row in sorted(state.senders.rows.items())] or None,
        [[*closed.table.since.values()], [*closed.table.accounts()]] if closed.table.since else None,
    ]
    return write_row(ExchangeRow, values, level)


def _what_was_bought(cursor: Cursor, closed: bytes) -> tuple[i64, str, i64]:
    """The id of a closed order, its symbol, and its filled quantity, which is negative if it sold."""
    cursor.open(closed, 0)
    order_id, symbol, side = cursor.integer(_ORDER_ID), cursor.text(_SYMBOL).decode(), cursor.integer(_SIDE)
    filled = cursor.integer(_FILLED_QUANTITY)
    return order_id, symbol, filled if side == BUY else -filled


def _book_to_list(state: State, book: OrderBook, known_net_quantity: int, rank: int | None) -> list[PlainValue]:
    """Returns a BookRow. `known_net_quantity` is bought minus sold over the closed orders in the snapshot."""
    closed_net_quantity: int = book.listing.closed_net_quantity  # In compiled code, the field holds only 64 bits.
    stops, level = book.stops(), state.feature_level
    values: list[PlainValue] = [
        plain(book.instrument, level),
        book.phase,
        book.sequence,
        (closed_net_quantity - known_net_quantity) & MAX_INTEGER,
        book.last_price,
        plain(book.indication, level),
        [order.row() for order in chain(book.bids.unpriced, book.bids.orders())],
        [order.row() for order in chain(book.asks.unpriced, book.asks.orders())],
        [order.row() for order in stops],
    ]
    later: list[PlainValue] = [
        [order.row() for order in book.inactive.values()],
        [*book.due_lists],
        [[stop.order_id, book.trail_of(stop).best_price(stop)] for stop in stops if stop.is_trailing],
    ]
    venue = _venue_of(state, book, rank, _unfinished_of(state, book))
    first_ids: list[PlainValue] = [book.trail_of(stop).first_trade_id(stop) for stop in stops if stop.is_trailing]
    for_corrections: list[PlainValue] = [
        book.standing.packed(book.phase) or None,
        first_ids if any(first_ids) else None,
        book.has_broken_trades or None,
        book.new_stops is not None or None,
    ]
    lists = _lists_of(book, stops) or None
    if venue is None and lists is None and not any(later) and not any(for_corrections):
        later = [None, None, None]
    return write_row(BookRow, [*values, *later, venue, *for_corrections, lists], level)


def _lists_of(book: OrderBook, stops: list[Order]) -> list[PlainValue]:
    """Returns BookRow.lists. O(live orders)."""
    resting: list[Iterable[Order]] = [book.bids.unpriced, book.bids.orders(), book.asks.unpriced, book.asks.orders()]
    lists = [order.order_list for order in chain(stops, book.inactive.values(), *resting)]
    has_traded = {one.list_id: one.has_traded for one in lists if one is not None and not one.is_legacy}
    return [[list_id, traded] for list_id, traded in sorted(has_traded.items())]


def _unfinished_of(state: State, book: OrderBook) -> PlainValue:
    level5 = level5_of(state)
    return None if level5 is None else level5.unfinished_in(book)


def _venue_of(state: State, book: OrderBook, rank: int | None, unfinished: PlainValue) -> list[PlainValue] | None:
    """Returns the book's VenueRow, or None if it would be empty."""
    contract, level = book.listing.contract, state.feature_level
    correctable: PlainValue = None
    if contract is not None and contract.is_correctable(state.writer.time):
        correctable = plain([contract.correctable_until, contract.settled_positions], level)
    holders = () if contract is None else contract.holders
    fields: list[PlainValue] = [
        None if book.calendar is None else plain(book.calendar.schedule, level),
        or_none(book.volatile_since),
        None if contract is None else contract.settlement_price,
        rank,
        plain([PositionRow(position.account, position.quantity, position.paid) for position in holders], level),
        plain(book.halt, level),
        unfinished,
        correctable,
        (contract is not None and contract.is_ruled_out) or None,
        book.kept_until or None,
        plain([*contract.profits.items()], level) if contract is not None and contract.profits else None,
    ]
    return None if all(field in (None, []) for field in fields) else write_row(VenueRow, fields, level)


def _refused_order_to_list(refused: RefusedOrder, level: int) -> PlainValue:
    content = refused.content
    row: RefusedListRow | RefusedOrderRow | RefusedReplaceRow
    if isinstance(content, ReplaceOrder):
        row = RefusedReplaceRow(encode_command(content), refused.detail, refused.reason, refused.not_after)
    elif isinstance(content, NewList):
        orders = [ListedRow(*order) for order in content.orders]
        names = content.client_list_id, content.list_type
        row = RefusedListRow(orders, *names, refused.detail, refused.reason, refused.not_after)
    else:
        fields = content._replace(not_after=refused.not_after)._asdict()
        row = RefusedOrderRow(**fields, reason=refused.reason, detail=refused.detail)
    written: PlainValue = plain(row, level)
    return written


def _limits_of(state: State) -> list[PlainValue] | None:
    """Returns the LimitsRow, or None if no limit is set."""
    limiter, level = state.registry.limits, state.feature_level
    records = [limiter.venue, *[limits for _, limits in sorted(limiter.own.items())]]
    named = [limits for limits in records if limits.max_open_orders is not None or limits.allowance is not None]
    used_until = sorted(limiter.in_use(state.writer.time).items())
    return write_row(LimitsRow, plain([named, used_until], level), level) if named else None


@final
class _ByOrderId[T]:
    """Sorts orders by their ids, one range of ids after the other.

    This keeps each sort short, which matters because a call into C blocks the node's other threads. It is also faster,
    since the orders of one range stay in the processor's cache.
    """

    __slots__ = ("_ranges",)

    def __init__(self) -> None:
        self._ranges: dict[int, dict[int, T]] = {}

    def add(self, order_id: int, order: T) -> None:
        let_others_run()
        of_range = self._ranges.get(order_id >> _RANGE_BITS)
        if of_range is None:
            of_range = self._ranges[order_id >> _RANGE_BITS] = {}
        if order_id in of_range:
            raise ValueError(f"snapshot: order {order_id} occurs twice")
        of_range[order_id] = order

    def take(self) -> Iterator[tuple[int, T]]:
        for number in sorted(self._ranges):
            let_others_run()
            of_range = self._ranges.pop(number)
            for order_id in sorted(of_range):
                yield order_id, of_range[order_id]


def restore_into(state: State, sessions: Sessions, data: object, *, use_up: bool, trust_closed: bool = False) -> None:
    """Fill a new exchange with the snapshot's state. O(n log n).

    Raises ValueError if `data` is not a valid snapshot, and LevelUnknownError if this release does not know its level.
    With `use_up`, the long lists are emptied as they are read. `trust_closed` is as in `check_state`.
    """
    version = data[0] if isinstance(data, list | tuple) and data else None
    if type(version) is not int or version < _VERSION_WITHOUT_KEYS:
        raise ValueError(f"snapshot: {version!r} is not a version")
    level = max(1, version - _ABOVE_LEVEL)
    if level > NEWEST_LEVEL:
        raise LevelUnknownError(
            f"the snapshot has the feature level {level}, but this release of raftbook knows only the levels up to "
            f"{NEWEST_LEVEL}; install the release that wrote it"
        )
    state.feature_level = level
    row = read_row(ExchangeRow, data, level)
    registry, writer = state.registry, state.writer
    writer.log_index = row.log_index
    writer.time = row.time
    registry.last_order_id = row.last_order_id
    writer.last_trade_id = row.last_trade_id
    registry.closed.kept = row.closed_orders_kept
    _restore_watermarks(state, row.watermarks)
    _restore_keys_of(state, row)
    _restore_nodes(state, row)
    _restore_limits(state, row.account_limits)
    _restore_adjustments(state, row.adjustments)
    _restore_level_7(state, row)
    _restore_senders(state, row.senders or [])

    money = row.money
    own_fees = {} if money is None else restore_money(state, money, use_up)
    read_orders = partial(_restore_orders, state, use_up)
    waiting: list[Order] = []
    for book in _between_archived(state, row, trust_closed):
        waiting += _restore_book(state, read_orders, book, own_fees.get(book.instrument.symbol, {}))
    _restore_unpaid(state, row.books)
    known: _ByOrderId[Order | bytes] = _ByOrderId()
    for account_name, rows in row.closed_orders:
        _restore_closed(state, account_name, each_row(rows, use_up), known, trust_closed)
    registry.closed.time = row.time
    if row.closed_table is not None:
        registry.closed.restore_table(*row.closed_table)
    live = _register(registry, known, waiting)
    for item in row.refused_orders:
        _restore_refused_order(state, _read_refused(item, level))
    if row.sessions is not None:
        restore_sessions(state, sessions, *row.sessions)
    _restore_groups(state, sessions, row.books, live)
    _retire_ended(state)
    finish_money(state, money, is_needed=bool(state.old_invitations) or sessions.last_id > 0)
    try:
        check_state(state, trust_closed=trust_closed)
        check_sessions(state, sessions)
    except AssertionError as error:
        raise ValueError(f"snapshot: {error}") from error


def _restore_keys_of(state: State, row: ExchangeRow) -> None:
    if (row.version > _VERSION_WITHOUT_KEYS) is (row.api_keys is None):
        raise ValueError(f"snapshot: every version but {_VERSION_WITHOUT_KEYS} has API keys")
    if row.api_keys is not None:
        _restore_keys(state.api_keys, *row.api_keys)
        if len(state.api_keys.records) == 0 and state.api_keys.most_keys == MOST_KEYS and state.feature_level == 1:
            raise ValueError(f"snapshot: without API keys it has version {_VERSION_WITHOUT_KEYS}")


def _restore_senders(state: State, rows: list[tuple[int, int, int]]) -> None:
    for sender, last, until in rows:
        let_others_run()
        state.senders.rows[sender] = SenderRow(sender, last, until)
    if sorted(state.senders.rows) != [row[0] for row in rows]:
        raise ValueError("snapshot: the senders are not sorted, or one occurs twice")


def _restore_watermarks(state: State, watermarks: list[tuple[str, int]]) -> None:
    state.watermarks.update(watermarks)
    if len(state.watermarks) != len(watermarks):
        raise ValueError("snapshot: an origin occurs twice")


def _restore_nodes(state: State, row: ExchangeRow) -> None:
    if (state.feature_level > 1) is (row.nodes is None):
        raise ValueError("snapshot: it has nodes from feature level 2 on")
    if row.nodes is not None:
        state.nodes = {node.node_id: NodeRecord(*node) for node in row.nodes}
        if len(state.nodes) != len(row.nodes):
            raise ValueError("snapshot: a node occurs twice")
    if row.old_invitations is not None:
        state.old_invitations = dict(row.old_invitations)
        is_needed = len(row.old_invitations) > 0 or row.sessions is not None
        if not is_needed or len(state.old_invitations) != len(row.old_invitations):
            raise ValueError("snapshot: the list of old invitations is empty, or one occurs twice")


def _restore_limits(state: State, row: LimitsRow | None) -> None:
    if row is None:
        return
    limiter = state.registry.limits
    for limits in row.limits:
        limiter.change(AccountLimits(*limits))
    limiter.used_until.update(row.used_until)
    if _limits_of(state) != plain(row, state.feature_level):
        raise ValueError("snapshot: the limits of accounts are not sorted, occur twice, or say nothing")


def _restore_level_7(state: State, row: ExchangeRow) -> None:
    state.adjustments.previous_trades = {own: (other, price) for own, other, price in row.previous_trades or []}
    for item in row.wordings or []:
        let_others_run()
        wording = Wording._make(read_row(WordingRow, item, state.feature_level))
        state.catalog.wordings[wording.question] = wording


def _restore_adjustments(state: State, rows: list[object] | None) -> None:
    if rows is not None and len(rows) == 0:
        raise ValueError("snapshot: the list of adjustments is empty")
    for fields in rows or []:
        let_others_run()
        row: tuple[object, ...] = read_row(AdjustmentRow, fields, state.feature_level)
        values = [
            Number(value[0], value[1]) if isinstance(value, tuple) and isinstance(value[0], int) else value
            for value in row
        ]
        state.adjustments.add(AdjustmentRecord._make(values))


def _restore_keys(keys: ApiKeys, most_keys: int, rows: list[KeyRow]) -> None:
    keys.most_keys = most_keys
    for row in rows:
        record = KeyRecord(*row)
        if record.key_id in keys.records or record.public_key in keys.key_ids:
            raise ValueError(f"snapshot: key {record.key_id}, or its public key, occurs twice")
        keys.add(record)


def _restore_orders(state: State, use_up: bool, rows: object) -> list[Order]:
    orders, request = [], OrderRequest()
    for fields in each_row(rows, use_up):
        row = _read_order(state, fields)
        listing = state.catalog.book(row.symbol).listing
        orders.append(order_of(row, request, listing, state.registry.account(row.account)))
    return orders


def _read_order(state: State, fields: object) -> OrderRow:
    let_others_run()
    row = read_row(OrderRow, fields, state.feature_level)
    if row.symbol not in state.catalog.stored:
        raise ValueError(f"snapshot: order {row.order_id} belongs to an unknown instrument, {row.symbol!r}")
    is_backed = row.status in LIVE_STATUSES and state.catalog.book(row.symbol).listing.settlement is not None
    if (row.maker_fee is None) is is_backed or (row.taker_fee is None) is is_backed:
        raise ValueError(f"snapshot: order {row.order_id} has fees only if it is live and backed by money")
    for value in cast("Sequence[object]", fields)[_TAIL:]:
        if isinstance(value, (list, tuple)) and Number(value[0], value[1]).in_lowest_terms().decimals != value[1]:
            raise ValueError(f"snapshot: order {row.order_id} has a number that is not in lowest terms")
    return row


def _between_archived(state: State, row: ExchangeRow, is_trusted: bool) -> Iterator[BookRow]:
    """Restores the archived instruments, and yields the other books in between, so that listing order is kept."""
    if row.archive is not None and len(row.archive) == 0:
        raise ValueError("snapshot: the archive is empty")
    catalog, level, books = state.catalog, state.feature_level, row.books[::-1]
    for packed in row.archive or []:
        let_others_run()
        if type(packed) is not bytes:
            raise ValueError("snapshot: an archived instrument must be bytes")
        archived = decode_archived(packed)
        while books and len(catalog.stored) < archived.place:
            yield books.pop()
        if len(catalog.stored) != archived.place:
            raise ValueError("snapshot: the places of the instruments do not count up from 0")
        if not is_trusted:
            instrument = _read_instrument(state, read_row(InstrumentRow, plain(archived.instrument, level), level))
            if archived.schedule is not None:
                _read_schedule(state, instrument.symbol, read_row(ScheduleRow, plain(archived.schedule, level), level))
        try:
            catalog.add_archived(packed, archived)
        except KeyError as error:
            raise ValueError(f"snapshot: an archived instrument has an unknown asset, {error}") from error
    while books:
        yield books.pop()


def _retire_ended(state: State) -> None:
    for book in list(state.live_books.values()):
        if book.is_over and not state.registry.groups_of(None, book.symbol):
            let_others_run()
            state.catalog.retire(book, book.kept_until)


def _read_schedule(state: State, symbol: str, row: ScheduleRow) -> Schedule:
    schedule = Schedule(*row)
    fault = fault_of_schedule(schedule, state.feature_level)
    if fault is not None:
        raise ValueError(f"snapshot: the schedule of {symbol}: {fault}")
    return schedule


def _read_instrument(state: State, row: InstrumentRow) -> Instrument:
    instrument = Instrument(*row)
    symbol = instrument.symbol
    if symbol in state.books:
        raise ValueError(f"snapshot: instrument {symbol} occurs twice")
    assets = [instrument.quote_asset]
    if instrument.floor_price is None and instrument.cap_price is None:
        assets.append(instrument.base_asset)
    elif fault_of_range(instrument) or instrument.base_asset is not None or instrument.quote_asset is None:
        raise ValueError(f"snapshot: instrument {symbol} is no valid contract")
    of_money = [*assets, instrument.maker_fee, instrument.taker_fee, instrument.fee_account]
    if of_money.count(None) not in (0, len(of_money)):
        raise ValueError(f"snapshot: instrument {symbol} has only a part of what money needs")
    for asset in assets:
        if asset is not None and asset not in state.funds.assets:
            raise ValueError(f"snapshot: instrument {symbol} has an unknown asset, {asset!r}")
    return instrument


def _restore_book(
    state: State, read_orders: Callable[[object], list[Order]], row: BookRow, own_fees: dict[str, Fees]
) -> list[Order]:
    """Restores a book, and returns its live orders."""
    book = state.open_book(_read_instrument(state, row.instrument))
    if book.listing.settlement is not None:
        book.listing.settlement.own_fees.update(own_fees)
    book.phase = int(row.status)
    book.sequence = row.sequence
    book.listing.closed_net_quantity = row.forgotten_net_quantity
    book.last_trade = NONE if row.last_price is None else row.last_price
    book.indication = Indication(*row.indication)
    if book.phase == AUCTION:
        state.writer.auctions[book.symbol] = book
        book.indicated_sequence = book.sequence
    book.recorder.is_on = False  # The restored orders must not appear as changes in the feeds.
    waiting = _restore_waiting(book, read_orders, row)
    book.recorder.is_on = True
    book.standing.restore(row.standing or b"")
    book.has_broken_trades = bool(row.has_broken_trades)
    book.new_stops = {} if row.are_stops_paused else None
    if row.venue is not None:
        _restore_venue(state, book, row.venue)
    return waiting


def _restore_venue(state: State, book: OrderBook, row: VenueRow) -> None:
    settlement, contract, level = book.listing.settlement, book.listing.contract, state.feature_level
    book.volatile_since = NONE if row.volatile_since is None else row.volatile_since
    book.halt = None if row.halt is None else Halt(*row.halt)
    book.kept_until = row.kept_until or 0
    if row.schedule is not None:
        keep_schedule(state, book, _read_schedule(state, book.symbol, row.schedule))
        plan(state, book)
    if settlement is not None and contract is not None:
        contract.settlement_price = row.settlement_price
        for fields in row.positions:
            let_others_run()
            held = read_row(PositionRow, fields, level)
            balance = state.registry.account(held.account).balance(settlement.quote_asset)
            contract.set_position(contract.position(held.account, balance), held.quantity, held.paid)
        contract.collateral = contract.owed()
        contract.is_ruled_out = bool(row.is_ruled_out and book.instrument.question and row.settlement_price is not None)
        if contract.is_ruled_out:
            contract.profits = dict(row.profits or [])
        if row.correctable is not None:
            until, contract.settled_positions = row.correctable
            state.adjustments.keep_correctable(contract, until, state.writer.time)
    if _venue_of(state, book, row.turn, plain(row.unfinished, level)) != plain(row, level):
        raise ValueError(f"snapshot: the schedule or the positions of {book.symbol} are empty, or do not fit it")


def _restore_unpaid(state: State, rows: list[BookRow]) -> None:
    venues = {row.instrument.symbol: row.venue for row in rows if row.venue is not None}
    ranks = [(venue.turn, symbol) for symbol, venue in venues.items() if venue.turn is not None]
    for place, (rank, symbol) in enumerate(sorted(ranks)):
        if rank != place:
            raise ValueError("snapshot: the contracts that are to be paid do not count up from 0")
        state.timetable.add_unpaid(state.books[symbol])


def _restore_waiting(book: OrderBook, read_orders: Callable[[object], list[Order]], row: BookRow) -> list[Order]:
    bids, asks, stops = [read_orders(rows) for rows in (row.bids, row.asks, row.stops)]
    inactive = [] if row.inactive is None else read_orders(row.inactive)
    waiting = bids + asks + stops + inactive
    lists = _restore_lists(waiting, dict(row.lists or []))
    for side, orders in ((book.bids, bids), (book.asks, asks)):
        for order in orders:
            let_others_run()
            if order.status != OPEN or order.hidden_quantity >= order.leaves_quantity:
                raise ValueError(f"snapshot: order {order.order_id} cannot rest")
            price = order.price
            if price == NONE:
                side.unpriced.append(order)
            else:
                side.add_at(price, order)
            if waits_for_uncross(order):
                book.until_uncross[order.order_id] = order
    _restore_stops(book, stops, row)
    for order in inactive:
        if order.status != INACTIVE or order.order_list is None:
            raise ValueError(f"snapshot: order {order.order_id} is no inactive order of a list")
        book.inactive[order.order_id] = order
    for list_id in row.due_lists or []:
        if list_id not in lists or list_id in book.due_lists:
            raise ValueError(f"snapshot: list {list_id} has no live order, or is due twice")
        book.due_lists[list_id] = lists[list_id]
    if row.lists is not None and (_lists_of(book, stops) or None) != [list(one) for one in row.lists]:
        raise ValueError(f"snapshot: the lists of {book.symbol} are empty, not sorted, or not live")
    return waiting


def _restore_lists(waiting: list[Order], has_traded: dict[int, bool]) -> dict[int, OrderList]:
    """Link the orders of each list, and restore the list's hold on funds. Returns the lists by their ids.

    `has_traded` has the lists that are not legacy ones.
    """
    members: _ByOrderId[Order] = _ByOrderId()
    for order in waiting:
        if number_in(order.tail, "list_id") != NONE:
            members.add(order.order_id, order)
    lists: dict[int, OrderList] = {}
    for _, order in members.take():
        let_others_run()
        list_id = number_in(order.tail, "list_id")
        if list_id not in lists:
            lists[list_id] = OrderList(order, is_legacy=list_id not in has_traded)
            lists[list_id].has_traded = has_traded.get(list_id, False)
        lists[list_id].add(order)
    for list_id, order_list in lists.items():
        let_others_run()
        is_spot = order_list.listing.is_spot
        if any(order.listing is not order_list.listing for order in order_list.orders) or (
            is_spot and max(order_list.needed(BUY, {}), order_list.needed(SELL, {})) > MAX_INTEGER
        ):
            raise ValueError(f"snapshot: list {list_id} is of several instruments, or holds more than there can be")
        order_list.hold()
    return lists


def _restore_stops(book: OrderBook, stops: list[Order], row: BookRow) -> None:
    listed = row.best_prices or []
    if [order_id for order_id, _ in listed] != [stop.order_id for stop in stops if stop.is_trailing]:
        raise ValueError("snapshot: the best prices are not those of the stops that trail")
    best_prices = dict(listed)
    first_ids = dict(zip(best_prices, row.first_trade_ids or [0] * len(listed), strict=True))
    for stop in stops:
        let_others_run()
        if not row_of(stop.order_type).is_stop or stop.status != UNTRIGGERED:
            raise ValueError(f"snapshot: order {stop.order_id} is no untriggered stop")
        if stop.is_trailing:
            book.last_arrival += 1
            stop.arrival = book.last_arrival
            book.trail_of(stop).add(stop, best_prices[stop.order_id], first_ids[stop.order_id])
        else:
            await_trigger(stop, book)


def _restore_closed(
    state: State, account: str, items: Iterator[object], known: _ByOrderId[Order | bytes], trust_closed: bool
) -> None:
    registry, cursor = state.registry, Cursor()
    trusts_bytes = trust_closed and state.feature_level >= CLOSED_BYTES_LEVEL
    for item in items:
        closed = item if trusts_bytes and isinstance(item, bytes) else _read_closed(state, account, item)
        try:
            order_id, symbol, bought = _what_was_bought(cursor, closed)
            known.add(order_id, closed)
            registry.closed.restore(closed, registry.accounts)
            book = state.catalog.stored[symbol]
            if not isinstance(book, bytes):
                book.listing.closed_net_quantity += bought
        except LookupError as error:
            raise ValueError("snapshot: a closed order is cut off, or belongs to an unknown instrument") from error


def _read_closed(state: State, account: str, item: object) -> bytes:
    """Checks the fields of a closed order, stores its original terms, and returns its bytes."""
    fields = item
    if isinstance(item, bytes) and state.feature_level >= CLOSED_BYTES_LEVEL:
        decoded = decode_plain(item)  # This may raise DecodeError, which is a ValueError.
        fields = row_of_closed(decoded, None) if isinstance(decoded, list) else decoded
    row = _read_order(state, fields)
    if account != ("" if state.registry.closed.is_shared else row.account):
        raise ValueError(f"snapshot: order {row.order_id} is listed by an account that is not its own")
    if row.entered is not None:
        state.registry.closed.entered_terms[row.order_id] = terms_of(row.entered)
    closed = closed_of_row(cast("Sequence[PlainValue]", fields))
    if isinstance(item, bytes) and item != closed:
        raise ValueError(f"snapshot: the bytes of order {row.order_id} are not canonical")
    return closed


def _register(registry: OrderRegistry, known: _ByOrderId[Order | bytes], waiting: list[Order]) -> list[Order]:
    """Register the closed orders (`known`) and the live ones (`waiting`). Returns the live ones, sorted by id."""
    for order in waiting:
        known.add(order.order_id, order)
    live: list[Order] = []
    for order_id, one in known.take():
        if isinstance(one, bytes):
            registry.orders.add(order_id, one)
        else:
            let_others_run()
            registry.add(one)
            live.append(one)
    return live


def _restore_groups(state: State, sessions: Sessions, rows: list[BookRow], live: list[Order]) -> None:
    """Adds each live order to its OrderGroup, in order-id order, and restores level 5's unfinished work."""
    registry, level5 = state.registry, level5_of(state)
    venues = {row.instrument.symbol: row.venue for row in rows if row.venue is not None}
    unfinished = {symbol: venue.unfinished for symbol, venue in venues.items() if venue.unfinished is not None}
    owners = {order_id: session.session_id for session in sessions.by_id.values() for order_id in session.live}
    if level5 is not None:
        owners |= level5.stand_in_sessions(unfinished)
    for order in live:
        let_others_run()
        registry.add_to_group(order, owners.get(order.order_id, NONE))
    if level5 is not None:
        level5.restore(unfinished)
    for symbol, venue in venues.items():
        if _unfinished_of(state, state.books[symbol]) != plain(venue.unfinished, state.feature_level):
            raise ValueError(f"snapshot: the unfinished work of {symbol} is empty, or does not fit its orders")


def _read_refused(item: object, level: int) -> RefusedOrderRow | RefusedListRow | RefusedReplaceRow:
    first = item[0] if isinstance(item, list | tuple) and item else None
    if isinstance(first, bytes) and level >= RETRIES_LEVEL:
        return read_row(RefusedReplaceRow, item, level)
    if isinstance(first, list | tuple):
        return read_row(RefusedListRow, item, level)
    return read_row(RefusedOrderRow, item, level)


def _restore_refused_order(state: State, row: RefusedOrderRow | RefusedListRow | RefusedReplaceRow) -> None:
    content, refused_orders = row.content(), state.refused_orders
    name = id_of(content)[1].decode()
    # The rows must be sorted by account, so compare with the account that was added last.
    if refused_orders.accounts and content.account < next(reversed(refused_orders.accounts)):
        raise ValueError("snapshot: refused orders must be sorted by account")
    if content in (refused_orders.under_id(content.account, name.encode()) or {}):
        raise ValueError(f"snapshot: refused order {content.account} {name} occurs twice")
    # Apply no limit here. The final invariant check rejects a snapshot with too many refusals.
    refused_orders.remember(
        content, row.reason, row.detail, not_after=row.not_after, limit_per_account=MAX_INTEGER, limit=MAX_INTEGER
    )
