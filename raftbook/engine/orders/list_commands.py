# Compiled with mypyc.
"""Executes `new_list`. Its orders are accepted together, or not at all.

A list first passes the same checks as a single order (order_commands.py), from duplicate detection to the symbol
lookup. The next checks cover the list's shape, each of its orders, and the funds and limits for the whole list.
trading/endings.py and trading/triggers.py run the list once it is accepted.
"""

from typing import TYPE_CHECKING, Final

from librt.strings import BytesWriter

from raftbook.engine.book.order import Order, OrderList, later_peaks
from raftbook.engine.book.terms import OrderTerms, tail_with
from raftbook.engine.instrument.amounts import Refusal
from raftbook.engine.instrument.listing import OrderLeg
from raftbook.engine.orders.order_commands import (
    ID_STILL_LIVE,
    is_refused_again,
    judge_order,
    order_of_same_generation,
    refuse,
    register,
)
from raftbook.engine.state.request import ListPlace
from raftbook.engine.trading.exit_prices import Prices, reference_price, refusal_of_exit
from raftbook.engine.trading.settlement import (
    at_market,
    beyond_position,
    free_funds,
    refusal_in_contract,
    refusal_of_list,
    refusal_without_funds,
)
from raftbook.engine.trading.triggers import run_due_orders, start
from raftbook.engine.trading.validation import repeats
from raftbook.vocabulary.codes import BUY, INACTIVE, LIST_REJECTED, NONE, ORDER_ACCEPTED, SELL
from raftbook.vocabulary.commands import NO_QUANTITY
from raftbook.vocabulary.event_bytes import write_array_head
from raftbook.vocabulary.types import STOPS_LEVEL, ListType, OrderType, Reason, TimeInForce, row_of

if TYPE_CHECKING:
    from raftbook.engine.book.order_book import OrderBook
    from raftbook.engine.instrument.listing import Settlement
    from raftbook.engine.state.request import EngineRequest
    from raftbook.engine.state.state import State
    from raftbook.vocabulary.commands import NewList, NewOrder

_SHAPES: Final = {
    ListType.OCO: (2, "an oco list has two orders: a pair"),
    ListType.OTO: (2, "an oto list has two orders: an entry and an exit"),
    ListType.OTOCO: (3, "an otoco list has three orders: an entry and a pair of exits"),
}
_UNEQUAL_PAIR: Final = "the two orders of a pair must have the same side and quantity"
_OTHER_LIST: Final = Refusal(
    Reason.DUPLICATE_CLIENT_ORDER_ID,
    "the account has used this client order id, but not for this list; use ids of its own for each list",
)


def new_list(state: State, command: NewList) -> bytes:
    """Executes the command, and returns the encoded array of its orders' new states. Costs as much as the orders."""
    requests = requests_of(state, command)
    known = [order_of_same_generation(state, request) for request in requests]
    if any(order is not None for order in known):
        return _array_of(_repeated_list(state, command, requests, known))
    if is_refused_again(state, LIST_REJECTED, requests[0]):
        return _array_of([])
    for request in requests:
        if isinstance(request.known_order, Order) and not state.is_late(command.not_after):
            refuse(state, LIST_REJECTED, _of_order(request, ID_STILL_LIVE), requests[0], request.known_order)
            return _array_of([])
    registry = state.registry
    looks_before = registry.looks
    refusal = judge_list(state, command, requests)
    if registry.looks != looks_before:
        registry.limits.use(command.account, registry.looks - looks_before, state.writer.time)
    if refusal is not None:
        refuse(state, LIST_REJECTED, refusal, requests[0], None)
        return _array_of([])
    return _array_of(_accept(state, command, requests))


def requests_of(state: State, command: NewList) -> list[EngineRequest]:
    requests = [state.request.of_order(order) for order in command.orders]
    is_legacy = bool(command.legacy_rules) or state.feature_level < STOPS_LEVEL
    for place, request in enumerate(requests):
        request.in_list = ListPlace(place, place > 0 and command.list_type != ListType.OCO, is_legacy)
        request.not_after = NONE if command.not_after is None else command.not_after
    return requests


def _array_of(orders: list[Order]) -> bytes:
    out = BytesWriter()
    write_array_head(out, len(orders))
    for order in orders:
        order.write(out)
    return out.getvalue()


def _of_order(request: EngineRequest, refusal: Refusal) -> Refusal:
    """Returns the refusal with the name of the offending order added to its detail."""
    name = f"order {request.in_list.place + 1} ({request.client_order_id.decode()})"
    return Refusal(refusal.reason, name if refusal.detail is None else f"{name}: {refusal.detail}")


def _repeated_list(
    state: State, command: NewList, requests: list[EngineRequest], known: list[Order | None]
) -> list[Order]:
    """Handles a list with an already used client order id. Returns the known orders if it is a copy of their list."""
    places = [place for place, order in enumerate(known) if order is not None]
    orders = [order for order in known if order is not None]
    list_id = orders[0].order_id - places[0]
    is_copy = len(requests) == _SHAPES[command.list_type][0]
    for place, order in enumerate(known):
        if order is None:
            # If the command repeats a list, this order existed and was forgotten. So its order id must be unknown too.
            is_copy = is_copy and list_id + place not in state.registry.orders
        else:
            fields = {} if order.tail is None else order.tail.fields
            found = (
                order.order_id - place,
                fields.get("list_id"),
                fields.get("client_list_id"),
                fields.get("list_type"),
            )
            wanted = (list_id, list_id, command.client_list_id, command.list_type)
            is_copy = is_copy and found == wanted and repeats(requests[place], order)
    if not is_copy:
        reason, detail = _of_order(requests[places[0]], _OTHER_LIST)
        state.writer.refused(LIST_REJECTED, state.request, reason, detail, requests[0].book, orders[0])
        return []
    for order in orders:
        state.writer.repeated(ORDER_ACCEPTED, order)
    return orders


def judge_list(state: State, command: NewList, requests: list[EngineRequest]) -> Refusal | None:
    """Runs step 2 and the later checks that order_commands.py lists at its top. Returns a refusal or None.

    If the checks pass, `terms` is set in each request.
    """
    book = requests[0].book
    if state.is_late(command.not_after):
        return Refusal(Reason.SUBMISSION_EXPIRED, None)
    if state.is_blocked(command.account):
        return Refusal(Reason.ACCOUNT_BLOCKED, None)
    if book is None:
        return Refusal(Reason.UNKNOWN_SYMBOL, None)
    settlement = book.listing.settlement
    fault = _fault_of_shape(command, is_spot=book.listing.is_spot)
    if fault is not None:
        return Refusal(Reason.INVALID_ORDER, fault)
    first, fees = requests[0], None if settlement is None else settlement.fees_of(command.account)
    for request in requests:
        if request.in_list.is_exit:
            quantity = book.listing.quantity_of_exits(first.side, first.terms.quantity, fees)
            price = NONE if request.in_list.is_legacy else reference_price(first.terms, book)
            request.in_list = ListPlace(request.in_list.place, True, request.in_list.is_legacy, quantity, price)
        terms = judge_order(state, request)
        if not isinstance(terms, OrderTerms):
            return _of_order(request, terms)
    if command.list_type != ListType.OTO and requests[-2].terms.quantity != requests[-1].terms.quantity:
        return Refusal(Reason.INVALID_ORDER, _UNEQUAL_PAIR)
    refusal = None
    for request in requests:
        if request.in_list.is_exit and not request.in_list.is_legacy:
            refusal = refusal_of_exit(_prices(request), _prices(first), book)
            if refusal is not None:
                return _of_order(request, refusal)
    if settlement is not None:
        legs = [_leg(request, settlement) for request in requests]
        entry = legs.pop(0) if requests[1].in_list.is_exit else None
        refusal = _lack_of_funds(requests[0], entry, legs, book, settlement)
        if refusal is None and book.instrument.max_position is not None:
            refusal = beyond_position(book.listing, requests[0].known_account, None, settlement.exposure(entry, legs))
    return refusal or _beyond_limits(state, requests)


def _beyond_limits(state: State, requests: list[EngineRequest]) -> Refusal | None:
    limits, name, account = state.registry.limits, requests[0].account, requests[0].known_account
    peaks = sum([later_peaks(request.terms.quantity, request.terms.display_quantity) for request in requests])
    refusal = limits.refusal_of_orders(name, account, len(requests))
    return refusal or (limits.refusal_of_peaks(name, account, peaks, state.writer.time) if peaks > 0 else None)


def _fault_of_shape(command: NewList, *, is_spot: bool) -> str | None:
    orders = command.orders
    count, shape = _SHAPES[command.list_type]
    if len(orders) != count:
        return shape
    if len(dict.fromkeys([order.client_order_id for order in orders])) != count:
        return "each order of a list needs a client order id of its own"
    for place, order in enumerate(orders):
        is_exit = place > 0 and command.list_type != ListType.OCO
        fault = _fault_of_exit(order, is_spot=is_spot) if is_exit else None
        if not is_exit and order.quantity == NO_QUANTITY and order.spend is None and order.proceeds is None:
            fault = "only an exit may leave out its quantity"
        if fault is not None:
            return f"order {place + 1} ({order.client_order_id}): {fault}"
    return None if command.list_type == ListType.OTO else _fault_of_pair(orders[-2], orders[-1])


def _fault_of_exit(order: NewOrder, *, is_spot: bool) -> str | None:
    for name in ("peg", "spend", "proceeds", "if_reached"):
        if getattr(order, name) is not None:
            return f"an exit cannot have {name}"
    if order.time_in_force == TimeInForce.FOK:
        return "an exit cannot be fok"
    if is_spot and order.order_type == OrderType.MARKET and order.side == BUY:
        return "an exit that buys needs a price, so that its money can be held; make it a limit order or a stop"
    return None


def _fault_of_pair(one: NewOrder, other: NewOrder) -> str | None:
    have_quantities = NO_QUANTITY not in (one.quantity, other.quantity)
    if one.side != other.side or (
        have_quantities and one.quantity.in_lowest_terms() != other.quantity.in_lowest_terms()
    ):
        return _UNEQUAL_PAIR
    has_stop = row_of(int(one.order_type)).is_stop or row_of(int(other.order_type)).is_stop
    if not has_stop or OrderType.MARKET in (one.order_type, other.order_type):
        return "one order of a pair must be a stop, and the other a stop or a limit order"
    return None


def _leg(request: EngineRequest, settlement: Settlement) -> OrderLeg:
    return OrderLeg(request.side, request.terms.price, request.terms.quantity, settlement.fees_of(request.account))


def _prices(request: EngineRequest) -> Prices:
    waits = row_of(request.order_type).is_stop
    return Prices(request.side, request.order_type, request.tail, request.terms, waits=waits)


def _lack_of_funds(
    first: EngineRequest, entry: OrderLeg | None, legs: list[OrderLeg], book: OrderBook, settlement: Settlement
) -> Refusal | None:
    account = first.known_account
    if settlement.contract is not None:
        return refusal_in_contract(settlement, account, None, settlement.exposure(entry, legs), "list")
    quote = settlement.needed_by_list(BUY, entry, legs)
    spend: int = first.terms.spend
    refusal = refusal_of_list(settlement, account, SELL, settlement.needed_by_list(SELL, entry, legs), 0)
    refusal = refusal or refusal_of_list(settlement, account, BUY, quote + max(0, spend), 0)
    if refusal is None and entry is not None and entry.side == BUY and entry.price == NONE and spend == NONE:
        free: int = free_funds(settlement, account, BUY)
        _, reason = at_market(settlement, book, first, entry.leaves, entry.fees, free - quote)
        if reason is Reason.INSUFFICIENT_FUNDS:
            return refusal_without_funds(settlement, account, BUY, NONE, 0, "list")
    return refusal


def _accept(state: State, command: NewList, requests: list[EngineRequest]) -> list[Order]:
    book, registry, writer = requests[0].book, state.registry, state.writer
    assert book is not None, "no list of an unknown symbol is accepted"
    names: dict[str, object] = {
        "list_id": registry.last_order_id + 1,
        "client_list_id": command.client_list_id,
        "list_type": command.list_type,
    }
    orders: list[Order] = []
    for request in requests:
        request.tail = tail_with(request.tail, names)
        order = register(state, request, book, request.terms)
        if request.in_list.is_exit:
            order.status = INACTIVE
            book.inactive[order.order_id] = order
        writer.order_event(ORDER_ACCEPTED, book, order, None, NONE)
        orders.append(order)
    order_list = OrderList(orders[0], is_legacy=requests[0].in_list.is_legacy)
    for order in orders:
        order_list.add(order)
    order_list.hold()
    start(orders, book, registry, writer)
    run_due_orders(book, registry, writer)
    return orders
