"""Handlers of the requests that enter and cancel orders."""

from __future__ import annotations

from collections.abc import Awaitable, Mapping
from typing import Final, NamedTuple

from raftbook.desk.order_pasts import known_orders
from raftbook.doors.binance.common import shapes
from raftbook.doors.binance.common.calls import TIMEOUT_S, Call
from raftbook.doors.binance.common.errors import (
    MALFORMED,
    NOT_CANCELED,
    NOT_CHANGED,
    NOT_LOWERED,
    NOT_REPLACED,
    NOT_REQUIRED,
    REPLACED_PARTLY,
    BinanceError,
    fault_of,
)
from raftbook.doors.binance.common.shapes import MILLISECOND_NS
from raftbook.doors.binance.handlers.account import fees_of, fills, find_order, is_named
from raftbook.errors import OutcomeUnknownError, ProblemError, RaftbookError
from raftbook.json_format import Json, decimal_text
from raftbook.server.formats.slices import Items
from raftbook.vocabulary.commands import CancelAll, CancelOrder, NewOrder, ReplaceOrder
from raftbook.vocabulary.events import OrderEvent, OrderState, Rejection, Trade
from raftbook.vocabulary.execution import Execution
from raftbook.vocabulary.records import Instrument
from raftbook.vocabulary.types import Number, OrderType, TimeInForce


class Kind(NamedTuple):
    """A value of `type`. Of the parameters TERMS, an order of this kind has all of `needs`."""

    order_type: OrderType
    needs: frozenset[str]
    answer: str = "ACK"
    """The `newOrderRespType` if none is given."""
    may_be_iceberg: bool = True
    is_post_only: bool = False


TERMS: Final = ("timeInForce", "quantity", "quoteOrderQty", "price", "stopPrice", "icebergQty")
KINDS: Final[Mapping[str, Kind]] = {
    "LIMIT": Kind(OrderType.LIMIT, frozenset({"timeInForce", "quantity", "price"}), "FULL"),
    "LIMIT_MAKER": Kind(OrderType.LIMIT, frozenset({"quantity", "price"}), is_post_only=True),
    "MARKET": Kind(OrderType.MARKET, frozenset({"quantity"}), "FULL", may_be_iceberg=False),
    "STOP_LOSS": Kind(OrderType.STOP, frozenset({"quantity", "stopPrice"}), may_be_iceberg=False),
    "STOP_LOSS_LIMIT": Kind(OrderType.STOP_LIMIT, frozenset({"timeInForce", "quantity", "price", "stopPrice"})),
}


async def place(call: Call) -> Json:
    instrument = call.instrument()
    return await _place(call, _new_order(call), instrument)


async def test(call: Call) -> Json:
    """Checks the parameters, and enters nothing."""
    instrument = call.instrument()
    _new_order(call)
    if call.values["computeCommissionRates"]:
        return shapes.commissions_to_json(fees_of(call, instrument), "ForOrder")
    return {}


async def cancel(call: Call) -> Json:
    values = call.values
    order_id, client_order_id = values["orderId"], values["origClientOrderId"]
    if order_id is None and client_order_id is None:
        raise BinanceError(MALFORMED, "orderId")
    return await _cancel(call, order_id, client_order_id, values["newClientOrderId"], call.instrument())


async def cancel_all(call: Call) -> Items:
    instrument, signer = call.instrument(), call.known_signer
    execution = await execute(call, CancelAll(signer.account, instrument.symbol, None, signer.not_after))
    orders = [event.order for event in execution.events if isinstance(event, OrderEvent)]
    if not orders:
        raise BinanceError(NOT_CANCELED)
    return Items(orders, lambda order: _canceled(order, None, execution.timestamp, instrument))


async def cancel_replace(call: Call) -> Json:
    """Cancels an order, and then enters another one. Until then, the first one can trade."""
    instrument, values = call.instrument(), call.values
    order_id, client_order_id = values["cancelOrderId"], values["cancelOrigClientOrderId"]
    if order_id is None and client_order_id is None:
        raise BinanceError(MALFORMED, "cancelOrderId")
    command = _new_order(call)
    canceled = await _tried(_cancel(call, order_id, client_order_id, values["cancelNewClientOrderId"], instrument))
    placed = _Tried("NOT_ATTEMPTED", None)
    if canceled.result == _DONE or values["cancelReplaceMode"] == "ALLOW_FAILURE":
        placed = await _tried(_place(call, command, instrument))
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


class _Tried(NamedTuple):
    """What became of a part of a request."""

    result: str
    answer: Json | None


_DONE: Final = "SUCCESS"


async def _tried(answer: Awaitable[Json]) -> _Tried:
    try:
        return _Tried(_DONE, await answer)
    except (BinanceError, RaftbookError) as error:
        return _Tried("FAILURE", fault_of(error).to_json())


async def amend(call: Call) -> Json:
    """Lowers the quantity of an order, which keeps its place in the book and its client order id."""
    instrument, signer, quantity = call.instrument(), call.known_signer, call.values["newQty"]
    known = await find_order(call)
    units = quantity.to_units(instrument.quantity_decimals)
    if units is not None and units >= known.order.quantity:
        raise BinanceError(NOT_CHANGED if units == known.order.quantity else NOT_LOWERED)
    command = ReplaceOrder(signer.account, known.order.order_id, None, None, quantity, signer.not_after)
    execution = await execute(call, command)
    assert execution.order is not None, "an order was changed"
    document = shapes.order_to_json(execution.order, _reason_of_end(execution, execution.order), instrument)
    return {
        "transactTime": execution.timestamp // MILLISECOND_NS,
        "executionId": execution.log_index,
        "amendedOrder": {
            "origClientOrderId": execution.order.client_order_id,
            "qty": document.pop("origQty"),
            "preventedQty": decimal_text(0, instrument.quantity_decimals),
            "quoteOrderQty": document.pop("origQuoteOrderQty"),
            "cumulativeQuoteQty": document.pop("cummulativeQuoteQty"),
            "workingTime": known.accepted_at // MILLISECOND_NS,
            **document,
        },
    }


# --- Commands ---------------------------------------------------------------------------------------------------------


async def execute(call: Call, command: NewOrder | CancelOrder | CancelAll | ReplaceOrder) -> Execution:
    """Submits a command of the signer. Raises for what the exchange refuses."""
    (report,) = await call.desk.submit(call.caller, [command], TIMEOUT_S)
    execution = report.execution
    if execution is None:
        raise OutcomeUnknownError("the command was not executed in time, but it still may be")
    if not execution.accepted:
        rejection = execution.events[-1]
        assert isinstance(rejection, Rejection), "a refused command ends in a refusal"
        raise ProblemError(409, rejection.reason, rejection.detail or rejection.reason.replace("_", " "))
    return execution


def _new_order(call: Call) -> NewOrder:
    values, signer = call.values, call.known_signer
    kind: Kind = values["type"]
    spend = values["quoteOrderQty"]
    needs = kind.needs if spend is None or kind.order_type is not OrderType.MARKET else {"quoteOrderQty"}
    for name in TERMS:
        if values[name] is None:
            if name in needs:
                raise BinanceError(MALFORMED, name)
        elif name not in needs and not (name == "icebergQty" and kind.may_be_iceberg):
            raise BinanceError(NOT_REQUIRED, name)
    return NewOrder(
        symbol=values["symbol"],
        account=signer.account,
        client_order_id=values["newClientOrderId"] or signer.order_id,
        side=values["side"],
        order_type=kind.order_type,
        time_in_force=values["timeInForce"] or TimeInForce.GTC,
        price=values["price"],
        quantity=values["quantity"] or Number(0, 0),
        post_only=kind.is_post_only,
        not_after=signer.not_after,
        stop_price=values["stopPrice"],
        display_quantity=values["icebergQty"],
        self_trade_prevention=values["selfTradePreventionMode"],
        spend=spend,
    )


async def _place(call: Call, command: NewOrder, instrument: Instrument) -> Json:
    call.order_counts.add(command.account)
    return await _placed(call, await execute(call, command), instrument)


async def _cancel(
    call: Call, order_id: int | None, client_order_id: str | None, name: str | None, instrument: Instrument
) -> Json:
    """Cancels an order that has both ids, if both are given. `name` is that of the cancel."""
    signer, exchange = call.known_signer, call.reads.state.exchange
    if order_id is None:
        known = exchange.order_by_client_id(signer.account, client_order_id or "")
    else:
        known = exchange.order(order_id)
    # If this node does not know the order yet, the exchange decides.
    if known is not None and not is_named(known, instrument.symbol, signer.account, client_order_id):
        raise BinanceError(NOT_CANCELED)
    only_name = client_order_id if order_id is None else None
    execution = await execute(call, CancelOrder(signer.account, order_id, only_name, signer.not_after))
    assert execution.order is not None, "an order was canceled"
    return _canceled(execution.order, name, execution.timestamp, instrument)


# --- Answers ----------------------------------------------------------------------------------------------------------


async def _placed(call: Call, execution: Execution, instrument: Instrument) -> Json:
    order = execution.order
    assert order is not None, "a new order is accepted"
    answer = call.values["newOrderRespType"] or call.values["type"].answer
    time = execution.timestamp // MILLISECOND_NS
    if answer == "ACK":
        return {
            "symbol": order.symbol,
            "orderId": order.order_id,
            "orderListId": -1,
            "clientOrderId": order.client_order_id,
            "transactTime": time,
        }
    last = execution.events[-1]
    if isinstance(last, OrderEvent) and last.duplicate:
        # A copy of an earlier request: the answer has the order as it stands.
        (known,) = await known_orders(call.reads, [order])
        reason, time = known.reason, known.accepted_at // MILLISECOND_NS
        trades = await fills(call, order, instrument)
    else:
        reason = _reason_of_end(execution, order)
        trades = [
            shapes.fill_to_json(event, instrument, is_maker=event.maker_order_id == order.order_id)
            for event in execution.events
            if isinstance(event, Trade) and order.order_id in (event.maker_order_id, event.taker_order_id)
        ]
    document = {**shapes.order_to_json(order, reason, instrument), "transactTime": time, "workingTime": time}
    if answer == "FULL":
        document["fills"] = trades
    return document


def _canceled(order: OrderState, name: str | None, time: int, instrument: Instrument) -> Json:
    return {
        **shapes.order_to_json(order, None, instrument),
        "clientOrderId": name or order.client_order_id,
        "origClientOrderId": order.client_order_id,
        "transactTime": time // MILLISECOND_NS,
    }


def _reason_of_end(execution: Execution, order: OrderState) -> str | None:
    """Why the order was canceled, if it was."""
    return next(
        (
            event.reason
            for event in reversed(execution.events)
            if isinstance(event, OrderEvent) and event.order.order_id == order.order_id
        ),
        None,
    )
