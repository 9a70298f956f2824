# Compiled with mypyc.
"""Selects the events that the history stores, and reads the fields that it indexes. Pure.

Each function that reads fields has two implementations, which tests compare: one uses msgspec, and one walks the bytes.
Walking takes a fifth of msgspec's time when compiled, but five times as long when interpreted.
"""

from bisect import bisect_right
from itertools import accumulate
from typing import TYPE_CHECKING, Final, final

from msgspec import DecodeError

from raftbook.records.history.items import (
    ACCEPTED,
    CHANGES_LEVEL,
    KEYS,
    ORDER_CHANGES,
    decode_end,
    decode_end_id,
    decode_hold,
    decode_list_done,
    decode_order_event,
    head_of,
    prevented_matches,
    split_raw,
)
from raftbook.vocabulary.codes import (
    BUY,
    FILL_CORRECTED,
    HOLD_CHANGED,
    MONEY_MOVED,
    NONE,
    ORDER_ACCEPTED,
    ORDER_CANCELED,
    ORDER_REPLACED,
    ORDER_RESTATED,
    POSITION_SETTLED,
    TRADE,
    TRANSFER_LIST_DONE,
    TRANSFERRED,
)
from raftbook.vocabulary.event_bytes import (
    array_head,
    begins_list,
    borders_of,
    decode_event,
    decode_trade,
    encode_plain,
    is_refusal,
    kind_at,
    kind_of,
    split_events,
)
from raftbook.vocabulary.events import EVENT_CLASSES, OrderEvent, OrderState, TransferEvent, place_of
from raftbook.vocabulary.execution import EntryResult, KeyRun
from raftbook.vocabulary.readers.cursor import Cursor
from raftbook.vocabulary.readers.main_fields import MainFields
from raftbook.vocabulary.types import Reason

if TYPE_CHECKING:
    from mypy_extensions import i64

walks: bool = not __file__.endswith((".py", ".pyc"))

_ORDER: Final[i64] = place_of(OrderEvent, "order")
"""The position of the field `order`, which is the same in OrderEvent and OrderFilled."""
_ORDER_ID: Final[i64] = place_of(OrderState, "order_id")
_DUPLICATE: Final[i64] = place_of(TransferEvent, "duplicate")
_DUPLICATE_ORDER: Final[i64] = place_of(OrderEvent, "duplicate")
_REASON: Final[i64] = place_of(OrderEvent, "reason")
_NOT_STORED: Final = [reason.encode() for reason in (Reason.ICEBERG_REFRESH, Reason.TRAILING, Reason.SELF_TRADE)]
"""The reasons of an `order_restated` that is not stored. For self-trade prevention, a PreventedMatch is."""
_SELF_TRADE: Final = encode_plain(Reason.SELF_TRADE)


def _offsets(raw: bytes, count: i64) -> list[int]:
    """Returns the start offset of each of `count` events, and the end offset of the last."""
    if walks:
        return borders_of(raw, count)
    return [0, *accumulate(map(len, split_raw(array_head(count) + raw)))]


@final
class Fields(MainFields):
    """Reads the main fields of an encoded event. The compiled build walks the bytes; plain Python uses msgspec."""

    __slots__ = ()

    def read_head(self, raw: bytes, begin: i64, end: i64) -> None:
        if walks:
            self.walk_head(raw, begin)
        else:
            head = head_of(raw[begin:end])
            self.number, self.log_index = NONE if head.number is None else head.number, head.log_index

    def read_order(self, item: bytes) -> None:
        if walks:
            self.walk_order(item)
        else:
            end = decode_end(item)
            order = end.order
            self.timestamp, self.order_id, self.account = end.timestamp, order.order_id, order.account
            self.symbol, self.side, self.status = order.symbol, order.side, order.status

    def read_trade(self, item: bytes) -> None:
        if walks:
            self.walk_trade(item)
        else:
            trade = decode_trade(item)
            self.symbol, self.trade_id = trade.symbol, trade.trade_id
            self.log_index, self.timestamp = trade.log_index, trade.timestamp
            self.price, self.quantity, self.side = trade.price, trade.quantity, int(trade.taker_side)
            self.maker_order_id, self.maker_account = trade.maker_order_id, trade.maker_account
            self.order_id, self.account = trade.taker_order_id, trade.taker_account
            self.is_bought = self.side == BUY and not trade.auction
            self.is_settled = trade.maker_fee is not None
            if trade.maker_fee is not None and trade.taker_fee is not None:
                self.maker_fee, self.fee = trade.maker_fee.mantissa, trade.taker_fee.mantissa
            self.maker_closed = self.closed = NONE
            if trade.maker_closed_quantity is not None and trade.taker_closed_quantity is not None:
                self.maker_closed, self.closed = trade.maker_closed_quantity, trade.taker_closed_quantity


def order_id_in(item: bytes) -> i64:
    if walks:
        cursor = Cursor()
        cursor.open(item, 0)
        cursor.open_field(_ORDER)
        return cursor.integer(_ORDER_ID)
    return decode_end_id(item).order.order_id


def _is_duplicate_transfer(raw: bytes, begin: i64) -> bool:
    cursor = Cursor()
    cursor.open(raw, begin)
    return cursor.flag(_DUPLICATE)


def _is_change(event: bytes, kind: i64) -> bool:
    """Whether the history stores this event, whose kind is among ORDER_CHANGES."""
    cursor = Cursor()
    cursor.open(event, 0)
    if kind == ORDER_REPLACED:
        return not cursor.flag(_DUPLICATE_ORDER)
    return kind != ORDER_RESTATED or cursor.text(_REASON) not in _NOT_STORED


def _ends_hold(item: bytes) -> bool:
    event = decode_hold(item)
    return event.hold.ended_at is not None and not event.duplicate


def _order_events(events: bytes, count: int) -> list[OrderEvent]:
    return [decode_order_event(raw) for raw in split_events(events, count) if EVENT_CLASSES[kind_of(raw)] is OrderEvent]


EntryRuns = tuple[int, int, int, list[KeyRun]]
"""An entry's key runs, after the number of all events before that entry, its log index and its time."""


def runs_of(results: list[EntryResult]) -> list[EntryRuns]:
    firsts = accumulate([result.event_count for result in results], initial=0)
    return [(first, one.log_index, one.timestamp, one.keys) for one, first in zip(results, firsts) if one.keys]  # noqa: B905


def items_of_entry(result: EntryResult, feature_level: int) -> list[bytes]:
    told = result.events, result.event_count, result.filled, result.filled_count
    return items_of(*told, has_changes=feature_level >= CHANGES_LEVEL, entries=runs_of([result]))


def _with_keys(
    items: list[bytes], entries: list[EntryRuns], events: bytes, offsets: list[int], ends: list[int], placed: list[int]
) -> list[bytes]:
    """Inserts each entry's EntryKeys. `ends` and `placed` count the items and the new orders before each event."""
    found: list[bytes] = []
    done = 0
    for first, log_index, timestamp, runs in entries:
        keys: dict[bytes, int] = {}
        numbers: list[int] = []
        commands: list[bytes] = []
        begin = first
        for count, key, command in runs:
            end = first + count
            is_kept = len(command) > 0 and _has_acted(events[offsets[begin] : offsets[begin + 1]])
            if is_kept:
                commands += [b""] * (len(numbers) // 3 - len(commands))
                commands.append(command)
            if is_kept or ends[end] > ends[begin] or placed[end] > placed[begin]:
                numbers += (keys.setdefault(key, len(keys)), placed[end] - placed[begin], ends[end] - ends[begin])
            begin = end
        if keys:
            found += items[done : ends[begin]]
            done = ends[begin]
            found.append(encode_plain((KEYS, None, None, log_index, timestamp, [*keys], numbers, commands)))
    return found + items[done:]


def _has_acted(first_event: bytes) -> bool:
    return not is_refusal(first_event, 0) and not getattr(decode_event(first_event), "duplicate", False)


def items_of(
    events: bytes,
    event_count: int,
    filled_orders: bytes,
    filled_count: int,
    *,
    has_changes: bool = False,
    entries: list[EntryRuns] | None = None,
) -> list[bytes]:
    """Returns the items to store for some log entries, given their concatenated events and filled orders. O(size).

    `has_changes` says that the entries ran at feature level CHANGES_LEVEL or higher.
    """
    fields = Fields()
    matches: dict[int, bytes] = {}
    if has_changes and _SELF_TRADE in events:
        for match in prevented_matches(_order_events(events, event_count)):
            matches[match.ended_order_id] = encode_plain(match)
    filled = _offsets(filled_orders, filled_count)
    filled_by: list[int] = []
    for place in range(filled_count):
        fields.read_head(filled_orders, filled[place], filled[place + 1])
        filled_by.append(fields.number)
    filled_by.append(NONE)
    items: list[bytes] = []
    place = 0
    trade_id: i64 = 0
    accepted_at: i64 = 0
    begin: i64 = 0
    order_count = 0
    offsets, ends, placed = _offsets(events, event_count), [0], [0]
    for end in offsets[1:]:
        kind = kind_at(events, begin)
        if kind == ORDER_ACCEPTED:
            fields.read_head(events, begin, end)
            # Skip the repeated acceptance of a resent order: that event has no sequence number (`number` is NONE).
            if fields.log_index != accepted_at and fields.number != NONE:
                accepted_at = fields.log_index
                fields.read_order(events[begin:end])
                items.append(encode_plain((ACCEPTED, None, fields.order_id, accepted_at, fields.timestamp)))
            if fields.number != NONE:
                order_count += 1
                if begins_list(events, begin):
                    items.append(events[begin:end])
        elif kind == TRADE:
            items.append(events[begin:end])
            if not trade_id:
                fields.read_trade(items[-1])
            # Trade ids are consecutive, so only the first trade is decoded.
            trade_id = trade_id + 1 if trade_id else fields.trade_id
            while filled_by[place] == trade_id:
                items.append(filled_orders[filled[place] : filled[place + 1]])
                place += 1
        elif kind == ORDER_CANCELED:
            item = events[begin:end]
            if matches and order_id_in(item) in matches:
                items.append(matches[order_id_in(item)])
            items.append(item)
        elif (
            kind in (POSITION_SETTLED, MONEY_MOVED, FILL_CORRECTED)
            or (kind == TRANSFERRED and not _is_duplicate_transfer(events, begin))
            or (kind == TRANSFER_LIST_DONE and not decode_list_done(events[begin:end]).duplicate)
            or (kind == HOLD_CHANGED and _ends_hold(events[begin:end]))
            or (has_changes and kind in ORDER_CHANGES and _is_change(events[begin:end], kind))
        ):
            items.append(events[begin:end])
        begin = end
        ends.append(len(items))
        placed.append(order_count)
    assert place == filled_count, "an order was filled without a trade"
    return _with_keys(items, entries, events, offsets, ends, placed) if entries else items


def items_with(raw: bytes, count: int, parts: list[bytes] | None) -> list[bytes]:
    """Splits `raw` into `count` encoded items. With `parts`, keeps the items containing any of those byte strings."""
    # False positives are possible: a match may start in one item and end in the next.
    if parts is None:
        return split_events(raw, count)
    try:
        borders = _offsets(raw, count)
    except IndexError:
        borders = [NONE]
    if borders[-1] != len(raw):
        raise DecodeError(f"these bytes are not {count} items")
    found: set[int] = set()
    for part in parts:
        at = raw.find(part)
        while at >= 0:
            following = bisect_right(borders, at)
            found.add(following)
            at = raw.find(part, borders[following])
    return [raw[borders[following - 1] : borders[following]] for following in sorted(found)]
