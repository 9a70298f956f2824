"""What becomes of each command about orders: recognize, judge, carry out.

A command is judged in this order, and the first refusal names the reason:

1. A repeated submission is recognized before all else. Whoever did not hear the first answer gets it, acceptance or
   refusal, even if the time to submit has passed or trading has halted since.
2. Lateness: log time beyond `not_after` (`submission_expired`). Then whether the account is blocked
   (`account_blocked`).
3. What it names: the symbol (`unknown_symbol`), the order (`unknown_order`).
4. The trading status: halted permits cancels only, closed nothing, an auction no order that trades at once or never.
5. Its terms (validation.py).

A refused new order takes no order id, and its client order id stays free for an order with other content. It is
remembered until its `not_after` has passed, so that no copy of it under way is accepted later (refused_orders.py).

Each function that carries out a command returns the order that it names.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from raftbook.engine.state.amounts import Refusal
from raftbook.engine.state.order import Order, Terms
from raftbook.engine.state.refused_orders import content_of
from raftbook.engine.trading.matching import arrive
from raftbook.engine.trading.triggers import await_trigger, run_elected_stops
from raftbook.engine.trading.validation import is_pegged, judge_new_order, judge_replace, repeats
from raftbook.vocabulary.codes import (
    AUCTION,
    BUY,
    CANCEL_REJECTED,
    CANCELED,
    CLOSED,
    FOK,
    NONE,
    ORDER_ACCEPTED,
    ORDER_CANCELED,
    ORDER_REJECTED,
    ORDER_REPLACED,
    REPLACE_REJECTED,
    TRADING,
    UNTRIGGERED,
)
from raftbook.vocabulary.commands import NewOrder
from raftbook.vocabulary.event_bytes import after_fields, field_at, text_at
from raftbook.vocabulary.events import OrderState
from raftbook.vocabulary.types import MAX_INTEGER, OrderStatus, Reason, row_of

if TYPE_CHECKING:
    from mypy_extensions import i64

    from raftbook.engine.state.order_book import OrderBook
    from raftbook.engine.state.request import Request
    from raftbook.engine.state.state import State
    from raftbook.vocabulary.commands import CancelAll

_REQUESTED: Final = Reason.REQUESTED
_SUBMISSION_EXPIRED: Final = Reason.SUBMISSION_EXPIRED
_UNKNOWN_ORDER: Final = Reason.UNKNOWN_ORDER
_ENDED_ALREADY: Final = [""] + [f"the order is {status.label} already" for status in OrderStatus]
"""By the number of the status."""
_SYMBOL_AT: Final = OrderState.__struct_fields__.index("symbol")
_SIDE_AT: Final = OrderState.__struct_fields__.index("side")
_PRICE_AT: Final = OrderState.__struct_fields__.index("price")
_STATUS_AT: Final = OrderState.__struct_fields__.index("status")


def new_order(state: State, request: Request) -> Order | None:
    """O(1) and what it costs as an arriving order; O(log live orders) if it expires."""
    known = request.known_order
    if known is not None:
        return _repeated_order(state, request, known if isinstance(known, Order) else state.closed_order(known))
    refused_orders = state.refused_orders
    under_id = None
    if refused_orders.accounts:
        under_id = refused_orders.under_id(request.account, request.client_order_id.decode())
        refused = None if under_id is None else under_id.get(_content_of(request))
        if refused is not None:
            refused_orders.prolong(refused, request.not_after)
            state.journal.refused_again(ORDER_REJECTED, request, refused.reason, refused.detail, book=request.book)
            return None
    terms = _judge(state, request)
    if not isinstance(terms, Terms):
        _refuse_order(state, request, terms)
        return None
    if under_id is not None:
        refused_orders.forget_id(request.account, request.client_order_id.decode())
    return _accept(state, request, terms)


def _judge(state: State, request: Request) -> Terms | Refusal:
    book = request.book
    if request.is_late(state.journal.time):
        return Refusal(_SUBMISSION_EXPIRED, None)
    if state.accounts and state.is_blocked(request.account):
        return Refusal(Reason.ACCOUNT_BLOCKED, None)
    if book is None:
        return Refusal(Reason.UNKNOWN_SYMBOL, None)
    if book.phase != TRADING:
        reason = _refused_by_status(request, book)
        if reason is not None:
            return Refusal(reason, None)
    return judge_new_order(request, book, state.registry, state.journal.time)


def _accept(state: State, request: Request, terms: Terms) -> Order:
    book = request.book
    assert book is not None, "no order of an unknown symbol has terms"
    registry, journal = state.registry, state.journal
    registry.last_order_id += 1
    account = registry.account(request.account) if request.known_account is None else request.known_account
    order = Order(registry.last_order_id, account, request, book.listing, terms)
    registry.add(order)
    journal.order_event(ORDER_ACCEPTED, book, order, None, NONE)
    if order.stop_price == NONE:
        arrive(order, book, registry, journal)
    else:
        await_trigger(order, book)
    run_elected_stops(book, registry, journal)
    return order


def _refused_by_status(request: Request, book: OrderBook) -> Reason | None:
    if book.phase != AUCTION:
        return _reason_for(book.phase)
    row = row_of(request.order_type)
    if row.is_stop:
        return None  # It may be triggered after the auction.
    has_unknown_cost = book.listing.settlement is not None and not row.has_price and request.side == BUY
    if has_unknown_cost or request.post_only or request.time_in_force == FOK or is_pegged(request):
        return Reason.INSTRUMENT_IN_AUCTION
    return None


def _repeated_order(state: State, request: Request, known: Order) -> Order:
    if repeats(request, known):
        state.journal.repeated(known)
    else:
        state.journal.refused(
            ORDER_REJECTED,
            request,
            Reason.DUPLICATE_CLIENT_ORDER_ID,
            "the account's order of this client order id has other terms; use an id of its own for each order",
            request.book,
            known,
        )
    return known


def _content_of(request: Request) -> NewOrder:
    command = request.command()
    assert isinstance(command, NewOrder), "only new orders are remembered"
    return content_of(command)


def _refuse_order(state: State, request: Request, refusal: Refusal) -> None:
    """Refuse a new order, and remember the refusal so that no copy is accepted later."""
    reason, detail = refusal
    closed = state.registry.closed
    state.journal.refused(ORDER_REJECTED, request, reason, detail, request.book, None)
    if request.not_after != NONE and reason is not _SUBMISSION_EXPIRED:
        state.refused_orders.remember(
            _content_of(request),
            reason,
            detail,
            not_after=request.not_after,
            limit_per_account=closed.kept,
            limit=closed.most if closed.is_shared else MAX_INTEGER,
        )


def cancel_order(state: State, request: Request) -> Order | bytes | None:
    """O(1), O(log levels) for the last order at its price."""
    known = request.known_order
    if request.is_late(state.journal.time):
        return _refuse_change(state, CANCEL_REJECTED, _SUBMISSION_EXPIRED, known)
    if not isinstance(known, Order):
        return _refuse_change(state, CANCEL_REJECTED, _UNKNOWN_ORDER, known)
    book = state.books[known.listing.symbol]
    if book.phase == CLOSED:
        return _refuse_change(state, CANCEL_REJECTED, Reason.INSTRUMENT_CLOSED, known)
    return end_order(state, known, book, CANCELED, _REQUESTED)


def cancel_all(state: State, command: CancelAll) -> None:
    """Cancel the account's live orders, in order-id order. O(the account's live orders).

    Orders of closed instruments stay. If the command names a symbol that is unknown or closed, it is refused (as FIX
    MsgType r does), so that nobody takes a misspelt symbol for an empty book.
    """
    books = state.books
    named = None if command.symbol is None else books.get(command.symbol)
    if command.symbol is not None and named is None:
        state.refuse(Reason.UNKNOWN_SYMBOL)
        return
    if named is not None and named.phase == CLOSED:
        state.refuse(Reason.INSTRUMENT_CLOSED, None, named)
        return
    canceled_count = 0
    for order in state.registry.open_orders(command.account):
        book = books[order.symbol]
        if (
            (named is None or book is named)
            and (command.side is None or order.side == command.side)
            and book.phase != CLOSED
        ):
            end_order(state, order, book, CANCELED, Reason.MASS_CANCEL)
            canceled_count += 1
    state.journal.mass_canceled(command, canceled_count)


def end_order(state: State, order: Order, book: OrderBook, status: i64, reason: Reason) -> Order:
    """Take a waiting order out for good."""
    book.withdraw(order)
    state.registry.close(order, status)
    state.journal.order_event(ORDER_CANCELED, book, order, reason, NONE)
    return order


def replace_order(state: State, request: Request) -> Order | bytes | None:
    """A lower quantity, and nothing else, keeps the order's place; any other change is a new arrival.

    `quantity` is the whole order's, with what has traded (CME's in-flight mitigation): an order cannot trade more than
    its owner last asked for, whatever traded while the replace was under way.
    """
    known = request.known_order
    if request.is_late(state.journal.time):
        return _refuse_change(state, REPLACE_REJECTED, _SUBMISSION_EXPIRED, known)
    if state.accounts and state.is_blocked(request.account):
        return _refuse_change(state, REPLACE_REJECTED, Reason.ACCOUNT_BLOCKED, known)
    if not isinstance(known, Order):
        return _refuse_change(state, REPLACE_REJECTED, _UNKNOWN_ORDER, known)
    book = state.books[known.symbol]
    if book.phase not in (TRADING, AUCTION):
        return _refuse_change(state, REPLACE_REJECTED, _reason_for(book.phase), known)
    terms = judge_replace(request, known, book, state.journal.time)
    if not isinstance(terms, Terms):
        return _refuse_change(state, REPLACE_REJECTED, terms.reason, known, terms.detail)
    if terms.quantity <= known.filled_quantity:
        return end_order(state, known, book, CANCELED, Reason.REPLACED_TO_ZERO)
    return _change(state, known, book, terms)


def _change(state: State, order: Order, book: OrderBook, terms: Terms) -> Order:
    registry, journal = state.registry, state.journal
    order.keep_entered_terms()
    settlement = book.listing.settlement
    fees = None if settlement is None else settlement.fees_of(order.account.name)
    lower_by = order.quantity - terms.quantity
    if lower_by >= 0 and terms.differs_in_quantity_alone(order.terms()):
        assert order.level is not None, "a live order waits somewhere"
        order.fees = fees
        order.level.reduce(order, lower_by)
        order.quantity = terms.quantity
        order.renew_text()
        journal.order_event(ORDER_REPLACED, book, order, None, NONE)
        return order
    book.withdraw(order)
    order.fees = fees
    if terms.expire_time != order.expire_time:
        registry.expiries.discard(order)
        order.expire_time = terms.expire_time
        registry.expiries.add(order)
    order.price = terms.price
    order.quantity = terms.quantity
    order.stop_price = terms.stop_price
    order.display_quantity = terms.display_quantity
    order.leaves_quantity = terms.quantity - order.filled_quantity
    order.renew_text()
    journal.order_event(ORDER_REPLACED, book, order, None, NONE)
    if order.status == UNTRIGGERED:
        await_trigger(order, book)
    else:
        arrive(order, book, registry, journal)
    run_elected_stops(book, registry, journal)
    return order


def _refuse_change(
    state: State, kind: int, reason: Reason, known: Order | bytes | None, detail: str | None = None
) -> Order | bytes | None:
    """Of a cancel or replace; `known` is the order that it names, and stays as it is."""
    book = None
    if isinstance(known, Order):
        book = state.books[known.symbol]
    elif known is not None:
        at = field_at(known, _SYMBOL_AT)
        book = state.books[text_at(known, at).decode()]
        if reason is _UNKNOWN_ORDER:
            at = after_fields(known, at, 1) + _PRICE_AT - _SIDE_AT  # Each word has one byte.
            detail = _ENDED_ALREADY[known[after_fields(known, at, _STATUS_AT - _PRICE_AT)]]
    elif reason is _UNKNOWN_ORDER:
        detail = "this account has no such order"
    state.journal.refused(kind, state.request, reason, detail, book, known)
    return known


def _reason_for(phase: i64) -> Reason:
    return Reason.INSTRUMENT_CLOSED if phase == CLOSED else Reason.INSTRUMENT_HALTED
