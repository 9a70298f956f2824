# Compiled with mypyc.
"""Executes `replace`. Only a lower quantity keeps an order's place in the queue; any other change is a new arrival.

`quantity` includes the filled quantity (CME's in-flight mitigation). So an order cannot trade more than its owner last
asked for, whatever traded while the replace was under way. Other orders of its list may change with it, all or none.

A replace with an id is safe to repeat. Its order remembers a short hash of the id, and one of the terms. So the last 16
replaces take 256 bytes, however long their ids are.
"""

from hashlib import blake2b
from typing import TYPE_CHECKING, Final

from raftbook.engine.book.order import Order, later_peaks
from raftbook.engine.book.terms import OrderTerms
from raftbook.engine.instrument.amounts import Refusal
from raftbook.engine.instrument.listing import OrderLeg
from raftbook.engine.orders.order_commands import (
    book_of,
    earlier_refusal,
    reason_for,
    refuse_change,
    remember,
    why_unknown,
)
from raftbook.engine.trading.endings import end_order
from raftbook.engine.trading.exit_prices import Prices, reference_price, refusal_of_exit
from raftbook.engine.trading.matching import arrive
from raftbook.engine.trading.settlement import (
    beyond_position,
    refusal_in_contract,
    refusal_of_list,
    refusal_of_new_price,
)
from raftbook.engine.trading.triggers import await_trigger, run_due_orders, start
from raftbook.engine.trading.validation import NO_LOT_FOR_EXIT, judge_replace, refusal_of_change, set_price_of_stop
from raftbook.vocabulary.codes import (
    AUCTION,
    BUY,
    CANCELED,
    INACTIVE,
    NONE,
    OPEN,
    ORDER_REPLACED,
    REPLACE_REJECTED,
    SELL,
    STOP,
    TRADING,
    UNTRIGGERED,
)
from raftbook.vocabulary.commands import ReplaceOrder
from raftbook.vocabulary.event_bytes import encode_plain
from raftbook.vocabulary.types import CAPPED_EXITS_LEVEL, Reason, with_lowest_terms

if TYPE_CHECKING:
    from raftbook.engine.book.order import OrderList
    from raftbook.engine.book.order_book import OrderBook
    from raftbook.engine.state.request import EngineRequest
    from raftbook.engine.state.state import State

type _Changes = list[tuple[Order, OrderTerms]]
"""The orders that a replace changes, each with its new terms. The first is the one that it names."""

_HASH_BYTES: Final = 8
_MARK_BYTES: Final = 2 * _HASH_BYTES
_REPLACES_KEPT: Final = 16
_ID_IN_USE: Final = "an earlier replace of this order had this replace_id and other terms; use a new id for each"


def replace_order(state: State, request: EngineRequest) -> Order | bytes | None:
    """Executes a replace, and returns the order that it names."""
    known = request.known_order
    mark = None if request.replace_id is None else _mark_of(request, request.replace_id)
    if mark is not None and _answers_copy(state, request, mark):
        return known
    changes = _judge(state, request)
    if not isinstance(changes, list):
        refuse_change(state, REPLACE_REJECTED, changes.reason, known, changes.detail)
        if mark is not None:
            remember(state, changes, request.not_after)
        return known
    order, terms = changes[0]
    if mark is not None:
        entered = order.keep_entered_terms()
        entered.replaces = ((entered.replaces or b"") + mark)[-_REPLACES_KEPT * _MARK_BYTES :]
    book, registry, writer, order_list = state.live_books[order.symbol], state.registry, state.writer, order.order_list
    if terms.quantity <= order.filled_quantity:
        end_order(order, CANCELED, Reason.REPLACED_TO_ZERO, book, registry, writer)
        if order_list is None or order_list.is_legacy:
            return order
    elif order_list is not None:
        _change_list(state, order_list, book, changes)
    elif not _change(state, order, book, terms):
        return order
    elif order.status == OPEN:
        arrive(order, book, registry, writer)
    else:
        await_trigger(order, book)
    run_due_orders(book, registry, writer)
    return order


def _mark_of(request: EngineRequest, replace_id: bytes) -> bytes:
    """The hash of the replace's id, followed by that of its terms."""
    command = request.command()
    assert isinstance(command, ReplaceOrder)
    terms = [command.price, command.quantity, command.stop_price, command.display_quantity, command.expire_time]
    parts = [replace_id, encode_plain(with_lowest_terms(terms))]
    return b"".join([blake2b(part, digest_size=_HASH_BYTES).digest() for part in parts])


def _answers_copy(state: State, request: EngineRequest, mark: bytes) -> bool:
    """If the order knows the replace's id, or the replace was refused before, answers it and returns True."""
    known, writer = request.known_order, state.writer
    if known is not None:
        order = known if isinstance(known, Order) else state.closed_order(known)
        marks = order.entered_terms().replaces or b""
        for at in range(0, len(marks), _MARK_BYTES):
            if marks[at : at + _MARK_BYTES] == mark:
                writer.repeated(ORDER_REPLACED, order)
                return True
            if marks[at : at + _HASH_BYTES] == mark[:_HASH_BYTES]:
                refuse_change(state, REPLACE_REJECTED, Reason.DUPLICATE_CLIENT_ORDER_ID, known, _ID_IN_USE)
                return True
    refused = earlier_refusal(state, request.not_after) if state.refused_orders.accounts else None
    if refused is not None:
        writer.refused_again(REPLACE_REJECTED, request, refused.reason, refused.detail, book_of(state, known), known)
    return refused is not None


def _judge(state: State, request: EngineRequest) -> _Changes | Refusal:
    """Runs the checks from lateness on. This changes nothing."""
    order, level5 = request.known_order, state.registry.level5
    if request.is_late(state.writer.time):
        return Refusal(Reason.SUBMISSION_EXPIRED, None)
    if state.accounts and state.is_blocked(request.account):
        return Refusal(Reason.ACCOUNT_BLOCKED, None)
    if not isinstance(order, Order):
        return Refusal(Reason.UNKNOWN_ORDER, why_unknown(order))
    if level5 is not None and level5.is_ending(order):
        return Refusal(Reason.UNKNOWN_ORDER, "the order has expired or was canceled")
    book = state.live_books[order.symbol]
    if book.phase not in (TRADING, AUCTION):
        return Refusal(reason_for(book.phase), None)
    terms = judge_replace(request, order, book, state.writer.time)
    if not isinstance(terms, OrderTerms):
        return terms
    changes, order_list = [(order, terms)], order.order_list
    if terms.quantity <= order.filled_quantity or (order_list is None and terms.display_quantity == NONE):
        return changes
    refusal = None
    if order_list is not None:
        is_entry = order.order_id == order_list.entry_id
        refusal = _add_exits(state, order_list, book, changes) if is_entry else _add_partner(order_list, book, changes)
        refusal = refusal or _wrong_side(order_list, book, changes) or _lack_of_funds(order_list, changes)
    return refusal or _lack_of_allowance(state, changes) or changes


def _add_partner(order_list: OrderList, book: OrderBook, changes: _Changes) -> Refusal | None:
    """Gives the other order of a pair the same leaves."""
    order, terms = changes[0]
    partner = order_list.partner(order)
    if partner is None or terms.quantity == order.quantity:
        return None
    new = partner.terms()
    new.quantity = partner.filled_quantity + terms.quantity - order.filled_quantity
    changes.append((partner, new))
    is_lowered = partner.is_lowered or (order.is_lowered and new.quantity < partner.quantity)
    refusal = refusal_of_change(partner, new, book, has_least=not is_lowered)
    if refusal is None:
        return None
    name = partner.client_order_id.decode()
    return Refusal(refusal.reason, f"the other order of its pair ({name}): {refusal.detail}")


def _add_exits(state: State, order_list: OrderList, book: OrderBook, changes: _Changes) -> Refusal | None:
    """Lets the exits follow the entry order: in a quantity that they took from it, and in a price that it gave them."""
    entry, terms = changes[0]
    listing, exits = order_list.listing, order_list.others(entry)
    if order_list.is_legacy or not exits:
        return None
    quantity: int = exits[0].quantity
    is_whole = quantity == listing.quantity_of_exits(entry.side, entry.quantity, entry.fees)
    follows = is_whole and any(order.entered_terms().quantity == NONE for order in exits)
    is_capped = (
        state.feature_level >= CAPPED_EXITS_LEVEL and terms.quantity < entry.quantity and quantity <= entry.quantity
    )
    if follows or is_capped:
        fees = None if listing.settlement is None else listing.settlement.fees_of(entry.account.name)
        whole: int = listing.quantity_of_exits(entry.side, terms.quantity, fees)
        quantity = whole if follows else min(quantity, whole)
        if quantity == 0:
            return NO_LOT_FOR_EXIT
    for order in exits:
        new, refusal = order.terms(), None
        new.quantity = quantity
        if order.order_type == STOP and order.price != NONE and order.stop_price == NONE:
            refusal = set_price_of_stop(new, order.tail, book, reference_price(terms, book))
        if refusal is None and (new.quantity != order.quantity or new.price != order.price):
            changes.append((order, new))
            refusal = refusal_of_change(order, new, book, has_least=not order.is_lowered and quantity >= order.quantity)
        if refusal is not None:
            return _of_exit(order, refusal)
    return None


def _wrong_side(order_list: OrderList, book: OrderBook, changes: _Changes) -> Refusal | None:
    """Returns a refusal if a new price would put an inactive exit on the wrong side of the entry order."""
    (named, terms), entry = changes[0], order_list.entry
    if order_list.is_legacy or entry is None or (terms.price == named.price and terms.stop_price == named.stop_price):
        return None
    for order in order_list.others(entry) if named is entry else [named]:
        refusal = refusal_of_exit(_prices(order, changes), _prices(entry, changes), book)
        if refusal is not None:
            return refusal if order is named else _of_exit(order, refusal)
    return None


def _prices(order: Order, changes: _Changes) -> Prices:
    terms = dict(changes).get(order) or order.terms()
    return Prices(order.side, order.order_type, order.tail, terms, waits=order.status == UNTRIGGERED)


def _of_exit(order: Order, refusal: Refusal) -> Refusal:
    return Refusal(refusal.reason, f"its exit ({order.client_order_id.decode()}): {refusal.detail}")


def _lack_of_funds(order_list: OrderList, changes: _Changes) -> Refusal | None:
    """Returns a refusal if the changed list would exceed the account's funds or its position limit."""
    settlement, account = order_list.listing.settlement, order_list.account
    if settlement is None:
        return None
    fees = settlement.fees_of(account.name)
    legs: dict[int, OrderLeg] = {}
    for order, terms in changes:
        legs[order.order_id] = OrderLeg(order.side, terms.price, terms.quantity - order.filled_quantity, fees)
    entry, others = order_list.legs(legs)
    exposure = settlement.exposure(entry, others)
    if settlement.contract is not None:
        refusal = refusal_in_contract(settlement, account, order_list.exposure, exposure, "list")
    else:
        refusal = refusal_of_list(settlement, account, SELL, order_list.needed(SELL, legs), order_list.held_base)
        refusal = refusal or refusal_of_list(
            settlement, account, BUY, order_list.needed(BUY, legs), order_list.held_quote
        )
    for order, terms in changes:
        refusal = refusal or refusal_of_new_price(settlement, order, terms.price)
    return refusal or beyond_position(order_list.listing, account, order_list.exposure, exposure)


def _lack_of_allowance(state: State, changes: _Changes) -> Refusal | None:
    """Returns a refusal if the replaced icebergs would need more refreshes than the account's allowance covers.

    A replace that makes no iceberg larger and no displayed quantity smaller always passes.
    """
    grows = False
    more: int = 0
    for order, terms in changes:
        peaks = later_peaks(terms.quantity, terms.display_quantity)
        more += peaks - later_peaks(order.quantity, order.display_quantity)
        keeps_peak = NONE < order.display_quantity <= terms.display_quantity
        grows = grows or (peaks > 0 and (terms.quantity > order.quantity or not keeps_peak))
    account = changes[0][0].account
    return state.registry.limits.refusal_of_peaks(account.name, account, more, state.writer.time) if grows else None


def _change_list(state: State, order_list: OrderList, book: OrderBook, changes: _Changes) -> None:
    moved: list[Order] = []
    named = changes[0][0]
    lowers_others = named.order_id == order_list.entry_id or named.is_lowered
    for order, terms in changes:
        if lowers_others and order is not named and terms.quantity < order.quantity:
            order.note_lowered()
        if _change(state, order, book, terms):
            moved.append(order)
    order_list.hold()
    start(moved, book, state.registry, state.writer)


def _change(state: State, order: Order, book: OrderBook, terms: OrderTerms) -> bool:
    """Give the order its new terms. Returns whether it has lost its place in the queue."""
    entered = order.keep_entered_terms()
    if entered.lowered_from != NONE and terms.quantity != order.quantity:
        entered.lowered_from = terms.quantity
    settlement = book.listing.settlement
    order.fees = None if settlement is None else settlement.fees_of(order.account.name)
    lower_by = order.quantity - terms.quantity
    moves = order.status != INACTIVE and (lower_by < 0 or not terms.differs_in_quantity_alone(order.terms()))
    if moves:
        book.withdraw(order)
        if order.is_trailing and order.status != OPEN:
            order.set_trailing_since(None)
    elif order.level is not None:
        order.level.reduce(order, lower_by)
    if terms.expire_time != order.expire_time:
        state.registry.expiries.move(order, terms.expire_time)
    order.price = terms.price
    order.stop_price = terms.stop_price
    order.leaves_quantity = terms.quantity - order.filled_quantity
    order.resize(terms.quantity, terms.display_quantity)
    state.writer.order_event(ORDER_REPLACED, book, order, None, NONE)
    return moves
