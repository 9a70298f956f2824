"""Handlers of the requests that cancel, replace or amend orders. They can take several steps."""

from __future__ import annotations

import asyncio
from http import HTTPStatus
from typing import Final, NamedTuple

from msgspec import Raw

from raftbook.desk.order_pasts import KnownOrder, best_known, entered_terms
from raftbook.desk.order_search import LIVE
from raftbook.doors.binance.common import shapes
from raftbook.doors.binance.common.calls import TIMEOUT_S, Call
from raftbook.doors.binance.common.errors import (
    DUPLICATE,
    KEEPS_ITS_ID,
    MALFORMED,
    NOT_CANCELED,
    NOT_CHANGED,
    NOT_LOWERED,
    NOT_REPLACED,
    REPLACED_PARTLY,
    RESTRICTED,
    UNAVAILABLE,
    BinanceError,
    fault_of,
    needs_level,
)
from raftbook.doors.binance.handlers.new_orders import LEVEL, OF_MATCHING, check_order, new_order
from raftbook.doors.binance.handlers.order_reads import find_order, named_order
from raftbook.doors.binance.handlers.orders import (
    Cancellation,
    Placement,
    answer_to,
    cancellation_of,
    execute,
    order_of,
    read_cancel,
    reason_of_end,
)
from raftbook.errors import RaftbookError
from raftbook.json_format import Json
from raftbook.server.formats.slices import Items
from raftbook.vocabulary.commands import CancelAll, NewOrder, ReplaceOrder
from raftbook.vocabulary.events import OrderEvent, OrderState
from raftbook.vocabulary.execution import Execution
from raftbook.vocabulary.types import MAX_INTEGER, Number, Reason

RESTRICTIONS: Final = {"ONLY_NEW": "NEW", "ONLY_PARTIALLY_FILLED": "PARTIALLY_FILLED"}
"""The status that an order must have, by the value of `cancelRestrictions`."""

# --- Cancels ----------------------------------------------------------------------------------------------------------


async def cancel(call: Call) -> Raw:
    cancellation = read_cancel(call, call.reads.state.exchange)
    return await answer_to(cancellation, await _cancel(cancellation))


async def _cancel(cancellation: Cancellation) -> Execution:
    """The exchange has no conditional cancel. So an order can still trade between the check and its cancel."""
    call, command = cancellation.call, cancellation.command
    status = call.values["cancelRestrictions"]
    if status is not None:
        await asyncio.sleep(0)  # Earlier commands of the connection enter the log first.
        await call.desk.catch_up(None, is_linearizable=True, wait_s=TIMEOUT_S)
        order = named_order(call, command.order_id, command.client_order_id)
        if order is None or order.status not in LIVE:
            raise BinanceError(NOT_CANCELED)
        if shapes.order_status(order, None) != status:
            raise BinanceError(RESTRICTED)
        command = command._replace(order_id=order.order_id, client_order_id=None)
    return await execute(call, command)


async def cancel_all(call: Call) -> Items:
    instrument, signer = call.instrument(), call.known_signer
    execution = await execute(call, CancelAll(signer.account, instrument.symbol, None, signer.not_after))
    orders = [event.order for event in execution.events if isinstance(event, OrderEvent)]
    if not orders:
        raise BinanceError(NOT_CANCELED)
    exchange = call.reads.state.exchange
    changed = [order for order in orders if entered_terms(exchange, order.order_id) is not None]
    pasts = {known.order.order_id: known for known in await best_known(call.reads, changed)}

    def canceled(order: OrderState) -> Json:
        known = pasts.get(order.order_id) or KnownOrder(order)
        return shapes.canceled_to_json(known, None, execution.timestamp, instrument)

    return Items(orders, canceled)


# --- Cancel and replace -----------------------------------------------------------------------------------------------


class _Part(NamedTuple):
    """What became of the cancel, or of the new order."""

    result: str
    answer: Json | Raw | None


_DONE: Final = "SUCCESS"
_NOT_ATTEMPTED: Final = _Part("NOT_ATTEMPTED", None)


async def cancel_replace(call: Call) -> Json:
    """Checks the new order, cancels the old one, and enters the new one. Until its cancel, the old one can trade."""
    instrument, values, exchange = call.instrument(), call.values, call.reads.state.exchange
    order_id, client_order_id = values["cancelOrderId"], values["cancelOrigClientOrderId"]
    if order_id is None and client_order_id is None:
        raise BinanceError(MALFORMED, "cancelOrderId")
    command = new_order(call, exchange)
    check_order(exchange, command, (Reason.TOO_MANY_OPEN_ORDERS, *OF_MATCHING))  # The cancel makes room.
    namesake = exchange.order_by_client_id(command.account, command.client_order_id)
    _check_name(call, namesake, named_order(call, order_id, client_order_id))
    call.order_counts.add(command.account)
    may_fail = values["cancelReplaceMode"] == "ALLOW_FAILURE"
    try:
        cancellation = cancellation_of(call, exchange, order_id, client_order_id, values["cancelNewClientOrderId"])
        execution = await _cancel(cancellation)
    except BinanceError as refusal:  # After any other error, the cancel was not taken, or its outcome is unknown.
        canceled = _Part("FAILURE", refusal.fault.to_json())
        placed = await _place(Placement(call, command, instrument, True)) if may_fail else _NOT_ATTEMPTED
    else:
        old = order_of(execution)
        if old.client_order_id == command.client_order_id:
            namesake = old
        if namesake is not None and call.reads.state.exchange.feature_level >= LEVEL:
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
        raise BinanceError((REPLACED_PARTLY if done else NOT_REPLACED)._replace(data=document))
    return document


def _check_name(call: Call, namesake: OrderState | None, old: OrderState | None) -> None:
    """Raises if the old order would be canceled in vain, since `namesake` keeps the new order's client order id."""
    if namesake is None or old is None or old.status not in LIVE:
        return
    is_copy = call.values["newClientOrderId"] is None  # The id is made from the signature.
    if is_copy or (namesake.status in LIVE and namesake.order_id != old.order_id):
        raise BinanceError(DUPLICATE)
    if call.reads.state.exchange.feature_level < LEVEL:
        raise BinanceError(needs_level("Using a client order id again", LEVEL))


def _succeeding(command: NewOrder, namesake: OrderState) -> NewOrder:
    """The order takes over the client order id of one that has ended."""
    generation = max(command.generation or 0, (getattr(namesake, "generation", None) or 0) + 1)
    return command._replace(generation=min(generation, MAX_INTEGER))


async def _place(placement: Placement) -> _Part:
    """Raises if the outcome is unknown."""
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
    known = await find_order(call)
    if call.values["newClientOrderId"] not in (None, known.order.client_order_id):
        raise BinanceError(KEEPS_ITS_ID)
    units = quantity.to_units(instrument.quantity_decimals)
    if units is not None:
        units -= known.decrement  # Binance counts it as a part of the quantity.
        if units >= known.order.quantity:
            raise BinanceError(NOT_CHANGED if units == known.order.quantity else NOT_LOWERED)
        quantity = Number(max(0, units), instrument.quantity_decimals)
    execution = await execute(
        call, ReplaceOrder(signer.account, known.order.order_id, None, None, quantity, signer.not_after)
    )
    event = execution.events[0]
    assert isinstance(event, OrderEvent), "an order was changed"
    amended = known._replace(order=order_of(execution), reason=reason_of_end(execution))
    return shapes.amended_to_json(amended, event, instrument)
