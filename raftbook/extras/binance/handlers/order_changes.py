"""Handlers of the requests that cancel, replace or amend orders. They can take several steps."""

from http import HTTPStatus
from typing import Final, NamedTuple

from msgspec import Raw

from raftbook.errors import OutcomeUnknownError, RaftbookError
from raftbook.extras.binance.common import list_shapes, shapes
from raftbook.extras.binance.common.calls import Call
from raftbook.extras.binance.common.decimals import decimals_in, with_decimals
from raftbook.extras.binance.common.errors import (
    DUPLICATE,
    KEEPS_ITS_ID,
    MALFORMED,
    NOT_CANCELED,
    NOT_CHANGED,
    NOT_LOWERED,
    NOT_REPLACED,
    PENDING_OPO,
    REPLACED_PARTLY,
    RESTRICTED,
    UNAVAILABLE,
    BinanceError,
    fault_of,
)
from raftbook.extras.binance.handlers.answers import canceled_documents, reason_of_end
from raftbook.extras.binance.handlers.new_orders import OF_MATCHING, check_order, new_order
from raftbook.extras.binance.handlers.order_reads import amendment_count, catch_up, find_order, named_order
from raftbook.extras.binance.handlers.orders import (
    Cancellation,
    Placement,
    answer_to,
    cancellation_of,
    execute,
    order_of,
    read_cancel,
)
from raftbook.extras.binance.rules.orders import check_amendment, check_replacement
from raftbook.formats.json import Json
from raftbook.queries import State
from raftbook.queries.orders import entered_terms, remembered_list, remembered_order
from raftbook.serving.server.formats.slices import Items
from raftbook.serving.service.list_pasts import best_known_lists
from raftbook.serving.service.order_pasts import KnownOrder
from raftbook.vocabulary.commands import CancelAll, NewOrder, ReplaceOrder
from raftbook.vocabulary.events import MassCanceled, OrderEvent, OrderState
from raftbook.vocabulary.execution import Execution
from raftbook.vocabulary.types import LIVE_STATUSES, MAX_INTEGER, Number, OrderStatus, Reason

RESTRICTIONS: Final = {"ONLY_NEW": "NEW", "ONLY_PARTIALLY_FILLED": "PARTIALLY_FILLED"}
"""Maps a value of `cancelRestrictions` to the status that the order must have."""

# --- Cancels ----------------------------------------------------------------------------------------------------------


async def cancel(call: Call) -> Raw:
    cancellation = read_cancel(call, call.reads.state)
    return await answer_to(cancellation, await _cancel(cancellation))


async def _cancel(cancellation: Cancellation) -> Execution:
    """Cancels the order if it meets `cancelRestrictions`. The order can still trade between check and cancel."""
    call, command = cancellation.call, cancellation.command
    status = call.values["cancelRestrictions"]
    if status is not None:
        await catch_up(call)
        order = named_order(call, command.order_id, command.client_order_id)
        if order is None or order.status not in LIVE_STATUSES:
            raise BinanceError(NOT_CANCELED)
        if shapes.order_status(KnownOrder(order)) != status:
            raise BinanceError(RESTRICTED)
        command = command._replace(order_id=order.order_id, client_order_id=None)
    return await execute(call, command)


async def cancel_all(call: Call) -> Items:
    instrument, signer = call.instrument(), call.known_signer
    execution = await execute(call, CancelAll(signer.account, instrument.symbol, None, signer.not_after))
    *canceled, last = execution.events
    if isinstance(last, MassCanceled) and last.canceled_count > len(canceled):  # Possible only at feature level 5.
        raise OutcomeUnknownError("none of the orders can trade any more, but this node cannot list them all")
    if not canceled:
        raise BinanceError(NOT_CANCELED)
    return await canceled_documents(call, execution, None)


# --- Cancel and replace -----------------------------------------------------------------------------------------------


class _Part(NamedTuple):
    """The result of one half of a cancel-replace: the cancel, or the new order."""

    result: str
    answer: Json | Raw | None


_DONE: Final = "SUCCESS"
_NOT_ATTEMPTED: Final = _Part("NOT_ATTEMPTED", None)


async def cancel_replace(call: Call) -> Json:
    """Checks the new order, cancels the old order, and then places the new order. These steps are not atomic."""
    instrument, values, state = call.instrument(), call.values, call.reads.state
    order_id, client_order_id = values["cancelOrderId"], values["cancelOrigClientOrderId"]
    if order_id is None and client_order_id is None:
        raise BinanceError(MALFORMED, "cancelOrderId")
    if (rules := call.symbol_rules) is not None:
        check_replacement(rules)
    command = new_order(call, state)
    check_order(state, command, (Reason.TOO_MANY_OPEN_ORDERS, *OF_MATCHING))  # The cancel frees a slot and funds.
    namesake = remembered_order(state, command.client_order_id, command.account)
    _check_name(call, namesake, named_order(call, order_id, client_order_id))
    call.limits.count_orders(command.account, 1)
    may_fail = values["cancelReplaceMode"] == "ALLOW_FAILURE"
    try:
        cancellation = cancellation_of(call, state, order_id, client_order_id, values["cancelNewClientOrderId"])
        execution = await _cancel(cancellation)
    except BinanceError as refusal:  # Other errors propagate: the cancel did not run, or its outcome is unknown.
        canceled = _Part("FAILURE", refusal.fault.to_json())
        placed = await _place(Placement(call, command, instrument, True)) if may_fail else _NOT_ATTEMPTED
    else:
        old = order_of(execution)
        if old.client_order_id == command.client_order_id:
            namesake = old
        if namesake is not None:
            command = _succeeding(command, namesake)
        has_traded_meanwhile = values["cancelRestrictions"] == "NEW" and old.filled_quantity > 0
        is_stopped = has_traded_meanwhile and not may_fail
        placed = _NOT_ATTEMPTED if is_stopped else await _place(Placement(call, command, instrument, True))
        canceled = _Part(_DONE, await answer_to(cancellation, execution))
    document: Json = {
        "cancelResult": canceled.result,
        "newOrderResult": placed.result,
        "cancelResponse": canceled.answer,
        "newOrderResponse": placed.answer,
    }
    done = [canceled.result, placed.result].count(_DONE)
    if done < 2:
        if call.rules is not None:
            document = with_decimals(document, decimals_in(call.reads.state))
        raise BinanceError((REPLACED_PARTLY if done else NOT_REPLACED)._replace(data=document))
    return document


def _check_name(call: Call, namesake: OrderState | None, old: OrderState | None) -> None:
    """Raises if the new order cannot take its client order id from `namesake`, the order that has the id now."""
    if namesake is None or old is None or old.status not in LIVE_STATUSES:
        return
    is_copy = call.values["newClientOrderId"] is None  # A generated id repeats only if the request was resent.
    ends_too = (namesake.list_id or namesake.order_id) == (old.list_id or old.order_id)
    if is_copy or (namesake.status in LIVE_STATUSES and not ends_too):
        raise BinanceError(DUPLICATE)


def _succeeding(command: NewOrder, namesake: OrderState) -> NewOrder:
    """Increases the order's generation, so that it can reuse the client order id of the ended order `namesake`."""
    generation = max(command.generation or 0, (getattr(namesake, "generation", None) or 0) + 1)
    return command._replace(generation=min(generation, MAX_INTEGER))


async def _place(placement: Placement) -> _Part:
    """Enters the new order, and returns its success or failure. Raises if the outcome is unknown."""
    try:
        return _Part(_DONE, await answer_to(placement, await execute(placement.call, placement.command)))
    except (BinanceError, RaftbookError) as error:
        fault = fault_of(error)
        if fault.status >= HTTPStatus.INTERNAL_SERVER_ERROR and fault.code != UNAVAILABLE.code:
            raise
        return _Part("FAILURE", fault.to_json())


# --- Amendments -------------------------------------------------------------------------------------------------------


async def amend(call: Call) -> Json:
    """Lowers the quantity of an order, which keeps its place in the book and its client order id."""
    instrument, signer, quantity = call.instrument(), call.known_signer, call.values["newQty"]
    await catch_up(call)  # We must refuse an increase ourselves, which needs the latest quantity.
    known = await find_order(call)
    if call.values["newClientOrderId"] not in (None, known.order.client_order_id):
        raise BinanceError(KEEPS_ITS_ID)
    if _is_in_pending_opo(call.reads.state, known.order):
        raise BinanceError(PENDING_OPO)
    if (rules := call.symbol_rules) is not None and known.order.status in LIVE_STATUSES:
        check_amendment(rules, instrument, known.order, quantity, await amendment_count(call, known.order.order_id))
    units = quantity.to_units(instrument.quantity_decimals)
    if units is not None:
        units -= known.decrement  # Binance's quantity includes what self-trade prevention removed.
        if units >= known.order.quantity:
            raise BinanceError(NOT_CHANGED if units == known.order.quantity else NOT_LOWERED)
        quantity = Number(max(0, units), instrument.quantity_decimals)
    execution = await execute(
        call, ReplaceOrder(signer.account, known.order.order_id, None, None, quantity, signer.not_after)
    )
    event = execution.events[0]
    assert isinstance(event, OrderEvent), "an order was changed"
    order = order_of(execution)
    amended = known._replace(order=order, reason=reason_of_end(execution, order.order_id))
    document = shapes.amended_to_json(amended, event, instrument)
    if order.list_id is not None:
        lists = await best_known_lists(call.reads, signer.account, [order.list_id])
        document["listStatus"] = list_shapes.amended_list_to_json(lists.get(order.list_id, [amended]))
    return document


def _is_in_pending_opo(state: State, order: OrderState) -> bool:
    """Whether the order is in an OPO list that has a pending order. An amendment would not resize that order."""
    orders = [] if order.list_id is None else remembered_list(state, order.list_id, order.account)
    entered = [entered_terms(state, one.order_id) for one in orders if one.status is OrderStatus.INACTIVE]
    return any(terms is not None and terms.quantity is None for terms in entered)
