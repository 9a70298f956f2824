# Compiled with mypyc.
"""Handles new orders and cancels: detects repeats, validates, and executes. replace_commands.py has the replace.

A command is checked in this order, and the first failed check gives the reason:

1. A repeated submission is recognized first. The sender gets the original answer again, acceptance or
   refusal, even if the time to submit has passed or trading has halted since.
2. Lateness: log time beyond `not_after` (`submission_expired`). Then whether an earlier generation is still live
   (`duplicate_client_order_id`), and whether the account is blocked (`account_blocked`).
3. Lookups: the symbol (`unknown_symbol`), the order (`unknown_order`).
4. The trading status. Halted permits only cancels. Closed permits nothing, except cancels if a schedule has phases.
   An auction refuses `fok`, `post_only`, pegs, and market orders whose cost is unknown.
5. Its terms (validation.py).
6. The limits of its account (book/account_limits.py). An order that would search the book is checked before step 5.

A refused new order takes no order id, and its client order id stays free for an order with other content. It is
remembered until its `not_after` has passed, so that no delayed copy is accepted later (refused_orders.py).

A function that carries out a command about one order returns that order. In `Order | bytes | None`, an Order is live
or has just ended, bytes are an order that closed earlier (`State.closed_order` rebuilds it), and None is no order.
"""

from typing import TYPE_CHECKING, Final

from raftbook.engine.book.order import Order, later_peaks
from raftbook.engine.book.refused_orders import content_of, id_of
from raftbook.engine.book.terms import OrderTerms, number_in
from raftbook.engine.instrument.amounts import Refusal
from raftbook.engine.trading.endings import end_order
from raftbook.engine.trading.mass_endings import cancel_groups
from raftbook.engine.trading.matching import arrive
from raftbook.engine.trading.triggers import await_trigger, run_due_orders
from raftbook.engine.trading.validation import (
    could_wait,
    has,
    judge_new_order,
    repeats,
)
from raftbook.vocabulary.codes import (
    AUCTION,
    BUY,
    CANCEL_REJECTED,
    CANCELED,
    CLOSED,
    ENDED,
    FOK,
    MARKET,
    NONE,
    OPEN,
    ORDER_ACCEPTED,
    ORDER_REJECTED,
    TRADING,
)
from raftbook.vocabulary.commands import NewList, NewOrder, ReplaceOrder
from raftbook.vocabulary.event_bytes import after_fields, field_at, text_at
from raftbook.vocabulary.events import OrderState
from raftbook.vocabulary.types import MAX_INTEGER, OrderStatus, Reason, row_of

if TYPE_CHECKING:
    from mypy_extensions import i64

    from raftbook.engine.book.order_book import OrderBook
    from raftbook.engine.book.refused_orders import Refusable, RefusedOrder
    from raftbook.engine.state.request import EngineRequest
    from raftbook.engine.state.state import State
    from raftbook.vocabulary.commands import CancelAll

_ID_IN_USE: Final = Refusal(
    Reason.DUPLICATE_CLIENT_ORDER_ID,
    "the account's order of this client order id has other terms; use an id of its own for each order",
)
ID_STILL_LIVE: Final = Refusal(
    Reason.DUPLICATE_CLIENT_ORDER_ID,
    "the account's order of this client order id has not ended; cancel it, or use another id",
)
_LOOKS_OF_FORGETTING: Final = 100
"""The cost of forgetting one refusal. The unit is a look: examining one resting order."""
_REQUESTED: Final = Reason.REQUESTED
_SUBMISSION_EXPIRED: Final = Reason.SUBMISSION_EXPIRED
_UNKNOWN_ORDER: Final = Reason.UNKNOWN_ORDER
_ENDED_ALREADY: Final = [""] + [f"the order is {status.label} already" for status in OrderStatus]
"""The detail text for an order that has ended, indexed by its status."""
_SYMBOL_AT: Final = OrderState.__struct_fields__.index("symbol")
_SIDE_AT: Final = OrderState.__struct_fields__.index("side")
_PRICE_AT: Final = OrderState.__struct_fields__.index("price")
_STATUS_AT: Final = OrderState.__struct_fields__.index("status")


def new_order(state: State, request: EngineRequest) -> Order | None:
    """Executes a new order. O(1) plus the cost of matching; O(log live orders) if it has an expiry time."""
    if request.known_order is not None:
        known = order_of_same_generation(state, request)
        if known is not None:
            return _repeated_order(state, request, known)
    if state.refused_orders.accounts and is_refused_again(state, ORDER_REJECTED, request):
        return None
    if isinstance(request.known_order, Order) and not request.is_late(state.writer.time):
        refuse(state, ORDER_REJECTED, ID_STILL_LIVE, request, request.known_order)
        return request.known_order
    registry, writer = state.registry, state.writer
    looks_before = registry.looks
    terms = judge_order(state, request)
    if registry.looks != looks_before:
        registry.limits.use(request.account, registry.looks - looks_before, writer.time)
    if not isinstance(terms, OrderTerms):
        refuse(state, ORDER_REJECTED, terms, request, None)
        return None
    book = request.book
    assert book is not None, "no order of an unknown symbol has terms"
    order = register(state, request, book, terms)
    writer.order_event(ORDER_ACCEPTED, book, order, None, NONE)
    if order.status == OPEN:
        arrive(order, book, registry, writer)
    else:
        await_trigger(order, book)
    run_due_orders(book, registry, writer)
    return order


def order_of_same_generation(state: State, request: EngineRequest) -> Order | None:
    """Returns the known order with this client order id, or None if there is none.

    Also returns None if the new order has a higher `generation`, which lets a client reuse the id.
    """
    known = request.known_order
    if known is None:
        return None
    order = known if isinstance(known, Order) else state.closed_order(known)
    return None if number_in(request.tail, "generation") > number_in(order.tail, "generation") else order


def judge_order(state: State, request: EngineRequest) -> OrderTerms | Refusal:
    """Runs the checks from step 2 on (see the top of this file). Returns the order's terms, or a refusal."""
    book = request.book
    if request.is_late(state.writer.time):
        return Refusal(_SUBMISSION_EXPIRED, None)
    if state.accounts and state.is_blocked(request.account):
        return Refusal(Reason.ACCOUNT_BLOCKED, None)
    if book is None:
        return Refusal(Reason.UNKNOWN_SYMBOL, None)
    if book.phase != TRADING:
        reason = _refused_by_status(request, book)
        if reason is not None:
            return Refusal(reason, None)
    if state.registry.limits.is_on:
        return _judge_within_limits(state, request, book)
    return judge_new_order(request, book, state.registry, state.writer.time)


def _judge_within_limits(state: State, request: EngineRequest, book: OrderBook) -> OrderTerms | Refusal:
    """Checks the order's terms and its account's limits. list_commands.py checks the limits for a list as a whole."""
    limits, name, account, time = state.registry.limits, request.account, request.known_account, state.writer.time
    refusal = limits.refusal_to_search(name, time) if _searches(request, book) else None
    if refusal is not None:
        return refusal
    terms = judge_new_order(request, book, state.registry, time)
    if not isinstance(terms, OrderTerms) or request.in_list.place != NONE:
        return terms
    refusal = limits.refusal_of_orders(name, account, 1)
    if refusal is not None and could_wait(request, row_of(request.order_type), book):
        return refusal
    if terms.display_quantity == NONE:
        return terms
    return limits.refusal_of_peaks(name, account, later_peaks(terms.quantity, terms.display_quantity), time) or terms


def _searches(request: EngineRequest, book: OrderBook) -> bool:
    """Whether the order looks through the book before it trades."""
    if request.time_in_force == FOK:
        return True
    if request.order_type != MARKET or not book.listing.is_spot or request.in_list.is_exit:
        return False
    return request.side == BUY or has(request, "proceeds")


def register(state: State, request: EngineRequest, book: OrderBook, terms: OrderTerms) -> Order:
    """Create and register an accepted order. It is not in any queue yet."""
    registry = state.registry
    if state.refused_orders.accounts:
        generation = number_in(request.tail, "generation")
        forgotten = state.refused_orders.forget_id(request.account, request.client_order_id, generation)
        registry.looks += _LOOKS_OF_FORGETTING * forgotten
    registry.last_order_id += 1
    account = registry.account(request.account) if request.known_account is None else request.known_account
    order = Order(registry.last_order_id, account, request, book.listing, terms)
    registry.add(order)
    registry.add_to_group(order, registry.session_id)
    return order


def _refused_by_status(request: EngineRequest, book: OrderBook) -> Reason | None:
    if book.phase != AUCTION:
        return reason_for(book.phase)
    row = row_of(request.order_type)
    if row.is_stop or request.in_list.is_exit:
        return None  # An auction accepts stops and exits, since they might become active only after it ends.
    looks_at_book = request.side == BUY or has(request, "proceeds")
    has_unknown_cost = book.listing.is_spot and not row.has_price and looks_at_book
    if has_unknown_cost or request.post_only or request.time_in_force == FOK or has(request, "peg"):
        return Reason.INSTRUMENT_IN_AUCTION
    return None


def _repeated_order(state: State, request: EngineRequest, known: Order) -> Order:
    if repeats(request, known) and number_in(known.tail, "list_id") == NONE:
        state.writer.repeated(ORDER_ACCEPTED, known)
    else:
        state.writer.refused(ORDER_REJECTED, request, _ID_IN_USE.reason, _ID_IN_USE.detail, request.book, known)
    return known


def _content(state: State) -> Refusable:
    command = state.request.command()
    assert isinstance(command, (NewOrder, NewList, ReplaceOrder)), "no other commands are remembered"
    return content_of(command)


def earlier_refusal(state: State, not_after: i64) -> RefusedOrder | None:
    """Returns the refusal of which the current command is a copy, and remembers it until `not_after`. Or None."""
    content = _content(state)
    refused = state.refused_orders.by_id.get(id_of(content), {}).get(content)
    if refused is not None and refused.not_after < state.writer.time:  # The refusal has expired, but is still stored.
        state.refused_orders.forget(refused)
        return None
    if refused is not None:
        state.refused_orders.prolong(refused, not_after)
    return refused


def is_refused_again(state: State, kind: int, first: EngineRequest) -> bool:
    """If the new order or list is a copy of a refused one, repeat that refusal and return True.

    Here and in `refuse`, `first` is the order itself, or a list's first order with the list's `not_after`.
    """
    if state.refused_orders.under_id(first.account, first.client_order_id) is None:
        return False
    refused = earlier_refusal(state, first.not_after)
    if refused is not None:
        state.writer.refused_again(kind, state.request, refused.reason, refused.detail, first.book)
    return refused is not None


def refuse(state: State, kind: int, refusal: Refusal, first: EngineRequest, known: Order | None) -> None:
    """Refuse a new order or list, and remember the refusal so that no copy is accepted later."""
    state.writer.refused(kind, state.request, refusal.reason, refusal.detail, first.book, known)
    remember(state, refusal, first.not_after)


def remember(state: State, refusal: Refusal, not_after: i64) -> None:
    """Remember the refusal of the current command until `not_after`."""
    closed = state.registry.closed
    if not_after != NONE and refusal.reason is not _SUBMISSION_EXPIRED:
        state.refused_orders.remember(
            _content(state),
            refusal.reason,
            refusal.detail,
            not_after=not_after,
            limit_per_account=closed.kept,
            limit=closed.most if closed.is_shared else MAX_INTEGER,
        )


def cancel_order(state: State, request: EngineRequest) -> Order | bytes | None:
    """Cancels an order. O(1), or O(log levels) for the last order at its price."""
    known = request.known_order
    if request.is_late(state.writer.time):
        return refuse_change(state, CANCEL_REJECTED, _SUBMISSION_EXPIRED, known)
    if not isinstance(known, Order):
        return refuse_change(state, CANCEL_REJECTED, _UNKNOWN_ORDER, known)
    book = state.live_books[known.listing.symbol]
    if book.refuses_cancels:
        return refuse_change(state, CANCEL_REJECTED, Reason.INSTRUMENT_CLOSED, known)
    end_order(known, CANCELED, _REQUESTED, book, state.registry, state.writer)
    return known


def cancel_all(state: State, command: CancelAll) -> None:
    """Cancel the account's live orders, in order-id order, each with its list. O(the account's instruments).

    Orders stay in instruments that refuse cancels. If the command names such a symbol, or one that is unknown or has
    ended, it is refused (as FIX MsgType r does), so that a misspelt symbol is not mistaken for an empty book.
    """
    books = state.live_books
    named = None if command.symbol is None else state.catalog.find(command.symbol)
    if command.symbol is not None and named is None:
        state.refuse(Reason.UNKNOWN_SYMBOL)
        return
    if named is not None and (named.refuses_cancels or named.phase == ENDED):
        state.refuse(reason_for(named.phase), None, named)
        return
    chosen = [
        group
        for group in state.registry.groups_of(command.account, command.symbol)
        if (command.side is None or group.side == command.side) and not books[group.in_book.symbol].refuses_cancels
    ]
    state.writer.mass_canceled(command, cancel_groups(state, chosen, Reason.MASS_CANCEL))


def refuse_change(
    state: State, kind: int, reason: Reason, known: Order | bytes | None, detail: str | None = None
) -> Order | bytes | None:
    """Refuses a cancel or replace. Returns `known`, the order that the command names, unchanged."""
    if reason is _UNKNOWN_ORDER and detail is None:
        detail = why_unknown(known)
    state.writer.refused(kind, state.request, reason, detail, book_of(state, known), known)
    return known


def book_of(state: State, known: Order | bytes | None) -> OrderBook | None:
    if isinstance(known, Order):
        return state.live_books[known.symbol]
    return None if known is None else state.catalog.book(text_at(known, field_at(known, _SYMBOL_AT)).decode())


def why_unknown(known: Order | bytes | None) -> str:
    """The detail of `unknown_order` for a closed order, or for none."""
    if not isinstance(known, bytes):
        return "this account has no such order"
    at = field_at(known, _SIDE_AT) + _PRICE_AT - _SIDE_AT  # The enum fields in between take one byte each.
    return _ENDED_ALREADY[known[after_fields(known, at, _STATUS_AT - _PRICE_AT)]]


def reason_for(phase: i64) -> Reason:
    if phase == ENDED:
        return Reason.INSTRUMENT_ENDED
    return Reason.INSTRUMENT_CLOSED if phase == CLOSED else Reason.INSTRUMENT_HALTED
