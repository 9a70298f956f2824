"""Finds *acts*: what one API key did, and which keys acted on an order or a payment (SEMANTICS.md, rule 89).

Keys have no index, which would take as much space as their marks. So a search for a key reads each block of its period.
"""

from collections.abc import Iterator
from functools import lru_cache, partial
from itertools import batched, takewhile
from typing import Final

from msgspec import structs

from raftbook.records.history.block_table import first_order_id
from raftbook.records.history.blocks import block_at, items_in, read_fresh, row_of_block, rows_from, unpacked
from raftbook.records.history.items import (
    KEYS,
    decode_hold,
    decode_keys,
    decode_order_event,
    decode_transfer,
    head_of,
    log_index_of,
    place_of,
)
from raftbook.records.history.lookups import Act, Acts, Find, FindActs, FoundItem
from raftbook.records.history.postings import orders_changed_by
from raftbook.records.history.search.copies import page_of_items
from raftbook.records.history.search.filters import FILTERS, ends_in, fills_in
from raftbook.records.history.search.orders import AcceptanceTimes
from raftbook.records.history.search.pages import page_of
from raftbook.records.history.search.scan import Steps, block_range, pieces_for, pieces_of_order, result_of
from raftbook.records.history.store import Reader
from raftbook.vocabulary.codes import HOLD_CHANGED, ORDER_CANCELED, ORDER_REPLACED, TRANSFER_LIST_DONE, TRANSFERRED
from raftbook.vocabulary.command_bytes import decode_command
from raftbook.vocabulary.commands import Hold
from raftbook.vocabulary.event_bytes import kind_of, of_kind
from raftbook.vocabulary.key_bytes import UNKNOWN_KEY, encode_mark
from raftbook.vocabulary.types import MAX_INTEGER, HoldStatus, Reason, TransferType

BLOCKS_PER_PAGE: Final = 20_000
"""A page of a key's acts ends after this many blocks, even if it is empty. So no period is too long."""
_CANCELS: Final = (Reason.REQUESTED, Reason.MASS_CANCEL, Reason.DISCONNECTED)


def find_acts(reader: Reader, question: FindActs) -> Steps[Acts]:
    page = question.page
    if question.key_id is not None:
        return (yield from _of_key(reader, page, question.key_id))
    pieces = _of_order(reader, page) if page.reference is None else _of_payment(reader, page, question.held_at)
    return Acts(reader.extent.complete_from, *(yield from page_of(pieces, page)))


def _acts_in(reader: Reader, index: int, only: tuple[bytes, ...] | None = None) -> list[Act]:
    """Returns the acts of a log entry, or `only` those of some keys. An order needs a mark to be among them."""
    _, items = result_of(page_of_items(reader, index - 1, index, 0, MAX_INTEGER))
    acts: list[Act] = []
    order_id, at = first_order_id(items) or 0, 0
    for marks in () if reader.extent.lacks(index) else map(decode_keys, of_kind(items, KEYS)):
        for run, (place, orders, count) in enumerate(batched(marks.runs, 3, strict=True)):
            key = marks.keys[place]
            if only is None or key in only:
                act = partial(Act, index, marks.timestamp, key)
                if run < len(marks.commands) and (command := marks.commands[run]):
                    acts.append(act("payment" if type(decode_command(command)) is Hold else "admin", command=command))
                acts += [act("order", one) for one in range(order_id, order_id + orders)]
                acts += _stored_acts(items[at : at + count], key)
            order_id, at = order_id + orders, at + count
    return acts if only else [*acts, *_stored_acts(items[at:], UNKNOWN_KEY)]


def _stored_acts(items: list[bytes], key: bytes) -> Iterator[Act]:
    for item in items:
        if (kind := kind_of(item)) in (ORDER_REPLACED, ORDER_CANCELED):
            event = decode_order_event(item)
            if kind == ORDER_REPLACED or event.reason in _CANCELS:
                action = "replace" if kind == ORDER_REPLACED else "cancel"
                yield Act(*place_of(item), key, action, event.order.order_id, item)
        elif kind in (TRANSFERRED, TRANSFER_LIST_DONE) or (
            kind == HOLD_CHANGED and decode_hold(item).hold.status is not HoldStatus.EXPIRED
        ):
            yield Act(*place_of(item), key, "payment", event=item)


def _marked_entries(reader: Reader, page: Find, part: bytes, before: int = MAX_INTEGER) -> Iterator[list[int]]:
    """Yields, block by block, the log indexes below `before` whose EntryKeys contain the bytes `part`."""
    within = block_range(reader.connection, page)
    for row in takewhile(lambda row: row[0] <= within.last, rows_from(reader.connection, within.first)):
        found = of_kind(items_in(row, [part]), KEYS) if part in unpacked(row) else []
        yield [index for index in map(log_index_of, found) if index < before]
        if row[1] >= before:
            return
    yield [*map(log_index_of, of_kind(read_fresh(reader.connection, [part]), KEYS))]


def _of_key(reader: Reader, page: Find, key_id: str) -> Steps[Acts]:
    connection, fresh = reader.connection, read_fresh(reader.connection)
    keys = tuple(encode_mark(key_id, has_all_accounts)[1:] for has_all_accounts in (False, True))
    acts_in = lru_cache(partial(_acts_in, reader, only=keys))
    first = max(block_range(connection, page).first, block_at(connection, "last_index", 0) or 0)
    last = row_of_block(connection, first + BLOCKS_PER_PAGE) if first < MAX_INTEGER else None
    is_long = last is not None and last[2] < page.to_time and last[1] > (page.cursor or (0, 0))[0]
    before = last[1] if last is not None and is_long else MAX_INTEGER
    entries = _marked_entries(reader, page, keys[0][1:], before)
    acts, cursor = yield from page_of(((act for index in some for act in acts_in(index)) for some in entries), page)

    # A fill is listed once, with the key's last order or replace before it.
    for act in (one for one in acts if one.action in ("order", "replace")):
        after, until = head_of(act.event).number or 0 if act.event else 0, MAX_INTEGER
        of_order = Find("fills", 0, order_id=act.order_id)
        for items in pieces_of_order(reader, act.order_id, fresh, newest_first=False, from_index=act.log_index):
            for item in of_kind(items, ORDER_REPLACED):
                head = head_of(item)
                is_next = after < (head.number or 0) < until and head.timestamp < page.to_time
                if is_next and any(
                    one.event == item and one.order_id == act.order_id for one in acts_in(head.log_index)
                ):
                    until = head.number or 0
            fills = (one for one in fills_in(items, of_order) if after < (head_of(one.item).number or 0) < until)
            act.fills += [FoundItem(one.item, one.note) for one in fills]
            yield
            if until < MAX_INTEGER or any(ends_in(items, of_order)):
                break
    return Acts(reader.extent.complete_from, acts, cursor or ((before, 0) if is_long else None))


def _of_order(reader: Reader, page: Find) -> Iterator[list[Act]]:
    if (order_id := page.order_id) is None:
        return
    mark = AcceptanceTimes(reader).mark_of(order_id)
    own = [] if mark is None else [act for act in _acts_in(reader, mark.log_index) if act.order_id == order_id]
    if not own or own[0].action != "order":
        yield [Act(0 if mark is None else mark.log_index, 0 if mark is None else mark.timestamp, UNKNOWN_KEY, "order")]
    yield own
    index = max(0 if mark is None else mark.log_index, (page.cursor or (0, 0))[0] - 1)
    for items in pieces_of_order(reader, order_id, read_fresh(reader.connection), newest_first=False, from_index=index):
        changes = [log_index_of(item) for item in of_kind(items, ORDER_REPLACED) if order_id in orders_changed_by(item)]
        for later in (*changes, *(end.log_index for end in ends_in(items, page))):
            if later > index:
                index = later
                yield [act for act in _acts_in(reader, index) if act.order_id == order_id]


def _of_payment(reader: Reader, page: Find, held_at: int | None) -> Iterator[list[Act]]:
    """Yields the acts of the payment with the page's reference, as far as one of its `readable` accounts has paid."""
    found: dict[bytes, int] = {}
    is_owner = page.readable is None or {*page.readable} >= {*(page.accounts or ())}
    for items in pieces_for(reader, page):
        for one in FILTERS["payment"](items, page):
            if kind_of(one.item) == HOLD_CHANGED:
                held_at = held_at or decode_hold(one.item).hold.created_at
            if page.readable is None or (
                _payer_of(one.item) in page.readable if kind_of(one.item) == TRANSFERRED else is_owner
            ):
                found[one.item] = one.log_index
        yield []
    if held_at is not None and is_owner:
        moment = structs.replace(page, from_time=held_at, to_time=held_at + 1, cursor=None)
        indexes = [index for some in _marked_entries(reader, moment, (page.reference or "").encode()) for index in some]
        opened = [act for index in indexes for act in _acts_in(reader, index) if _opens(act, page)]
        yield opened or [Act(0, held_at, UNKNOWN_KEY, "payment")]
    for index in dict.fromkeys(found.values()):
        yield [act for act in _acts_in(reader, index) if act.event in found]


def _payer_of(transfer: bytes) -> str | None:
    event = decode_transfer(transfer)
    return None if event.op is TransferType.DEPOSIT else event.account


def _opens(act: Act, page: Find) -> bool:
    hold = decode_command(act.command) if act.command else None
    return isinstance(hold, Hold) and (hold.account,) == page.accounts and hold.reference == page.reference
