"""Handlers of the requests that enter and cancel orders."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial
from typing import Final, NamedTuple, final

from msgspec import Raw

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
    Fault,
    fault_of,
    fault_of_refusal,
)
from raftbook.doors.binance.common.order_text import acknowledged_text, canceled_text, placed_text
from raftbook.doors.binance.common.shapes import MILLISECOND_NS
from raftbook.doors.binance.handlers.account import fees_of, fills, find_order, is_named
from raftbook.engine.exchange import Exchange
from raftbook.errors import OutcomeUnknownError, RaftbookError
from raftbook.json_format import Json, decimal_text
from raftbook.server.formats.slices import Items
from raftbook.vocabulary.commands import CancelAll, CancelOrder, NewOrder, ReplaceOrder
from raftbook.vocabulary.event_bytes import encode_plain
from raftbook.vocabulary.events import OrderEvent, OrderState, Rejection, Trade
from raftbook.vocabulary.execution import Execution, Report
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
_SPENDING: Final = frozenset({"quoteOrderQty"})
_CancelOrder: Final = CancelOrder
_Raw: Final = Raw


@final
class Submission:
    """A new order or a cancel that was read and checked. `name` is the client's id for a cancel."""

    def __init__(self, call: Call, command: NewOrder | CancelOrder, instrument: Instrument, name: str | None) -> None:
        self.call = call
        self.command = command
        self._instrument = instrument
        self._name = name

    async def carry_out(self) -> Raw:
        execution = await execute(self.call, self.command)
        return _Raw(self.answer(execution) or await self.answer_to_copy(execution))

    def answer(self, execution: Execution) -> bytes | None:
        """The JSON if the exchange has accepted it. None for a copy of an earlier order, which needs the history."""
        instrument, time = self._instrument, execution.timestamp
        if type(self.command) is _CancelOrder:
            return canceled_text(execution.order_bytes(), self._name, time, instrument)
        if self._answer_type == "ACK":
            return acknowledged_text(execution.order_bytes(), time, instrument)
        if execution.event_count == 1:  # Most orders only rest. Their event need not be decoded.
            return None if execution.is_duplicate_order else self._placed(execution, None, time, [])
        order = _order_of(execution)
        order_id: int = order.order_id
        trades = [
            shapes.fill_to_json(event, instrument, is_maker=event.maker_order_id == order_id)
            for event in execution.events
            if isinstance(event, Trade) and order_id in (event.maker_order_id, event.taker_order_id)
        ]
        return self._placed(execution, _reason_of_end(execution, order), time, trades)

    async def answer_to_copy(self, execution: Execution) -> bytes:
        """It has the order as it stands."""
        order = _order_of(execution)
        (known,) = await known_orders(self.call.reads, [order])
        return self._placed(execution, known.reason, known.accepted_at, await fills(self.call, order, self._instrument))

    @property
    def _answer_type(self) -> str:
        values = self.call.values
        kind: Kind = values["type"]
        given: str | None = values["newOrderRespType"]
        return given or kind.answer

    def _placed(self, execution: Execution, reason: str | None, time: int, trades: list[Json]) -> bytes:
        shown = trades if self._answer_type == "FULL" else None
        return placed_text(execution.order_bytes(), reason, time, shown, self._instrument)


def read_order(call: Call, exchange: Exchange) -> Submission:
    instrument = call.instrument_in(exchange)
    return _placing(call, _new_order(call), instrument)


def read_cancel(call: Call, exchange: Exchange) -> Submission:
    values = call.values
    order_id, client_order_id = values["orderId"], values["origClientOrderId"]
    if order_id is None and client_order_id is None:
        raise BinanceError(MALFORMED, "orderId")
    instrument = call.instrument_in(exchange)
    return _canceling(call, exchange, order_id, client_order_id, values["newClientOrderId"], instrument)


async def place(call: Call) -> Raw:
    return await read_order(call, call.reads.state.exchange).carry_out()


async def test(call: Call) -> Json:
    """Checks the parameters, and enters nothing."""
    instrument = call.instrument()
    _new_order(call)
    if call.values["computeCommissionRates"]:
        return shapes.commissions_to_json(fees_of(call, instrument), "ForOrder")
    return {}


async def cancel(call: Call) -> Raw:
    return await read_cancel(call, call.reads.state.exchange).carry_out()


async def cancel_all(call: Call) -> Items:
    instrument, signer = call.instrument(), call.known_signer
    execution = await execute(call, CancelAll(signer.account, instrument.symbol, None, signer.not_after))
    orders = [event.order for event in execution.events if isinstance(event, OrderEvent)]
    if not orders:
        raise BinanceError(NOT_CANCELED)
    return Items(orders, partial(_canceled, execution.timestamp, instrument))


async def cancel_replace(call: Call) -> Json:
    """Cancels an order, and then enters another one. Until then, the first one can trade."""
    instrument, values = call.instrument(), call.values
    order_id, client_order_id = values["cancelOrderId"], values["cancelOrigClientOrderId"]
    if order_id is None and client_order_id is None:
        raise BinanceError(MALFORMED, "cancelOrderId")
    command = _new_order(call)
    canceled = await _tried(
        partial(
            _canceling,
            call,
            call.reads.state.exchange,
            order_id,
            client_order_id,
            values["cancelNewClientOrderId"],
            instrument,
        )
    )
    placed = _Tried("NOT_ATTEMPTED", None)
    if canceled.result == _DONE or values["cancelReplaceMode"] == "ALLOW_FAILURE":
        placed = await _tried(partial(_placing, call, command, instrument))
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
    answer: Json | Raw | None


_DONE: Final = "SUCCESS"


async def _tried(read: Callable[[], Submission]) -> _Tried:
    try:
        return _Tried(_DONE, await read().carry_out())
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
    if call.submit is None:
        (report,) = await call.desk.submit(call.caller, [command], TIMEOUT_S)
    else:
        report = await call.submit(call.caller, command)
    execution = execution_of(report)
    if not execution.accepted:
        raise BinanceError(refusal_in(execution))
    return execution


def execution_of(report: Report) -> Execution:
    execution = report.execution
    if execution is None:
        raise OutcomeUnknownError("the command was not executed in time, but it still may be")
    return execution


def refusal_in(execution: Execution) -> Fault:
    rejection = execution.events[-1]
    assert isinstance(rejection, Rejection), "a refused command ends in a refusal"
    return fault_of_refusal(rejection)


def _new_order(call: Call) -> NewOrder:
    values, signer = call.values, call.known_signer
    kind: Kind = values["type"]
    spend = values["quoteOrderQty"]
    needs = kind.needs if spend is None or kind.order_type is not OrderType.MARKET else _SPENDING
    for name in TERMS:
        if values[name] is None:
            if name in needs:
                raise BinanceError(MALFORMED, name)
        elif name not in needs and not (name == "icebergQty" and kind.may_be_iceberg):
            raise BinanceError(NOT_REQUIRED, name)
    return NewOrder(  # Keywords would take twice as long.
        values["symbol"],
        signer.account,
        values["newClientOrderId"] or signer.order_id,
        values["side"],
        kind.order_type,
        values["timeInForce"] or TimeInForce.GTC,
        values["price"],
        values["quantity"] or Number(0, 0),
        kind.is_post_only,
        signer.not_after,
        values["stopPrice"],
        values["icebergQty"],
        None,
        values["selfTradePreventionMode"],
        spend,
    )


def _placing(call: Call, command: NewOrder, instrument: Instrument) -> Submission:
    call.order_counts.add(command.account)
    return Submission(call, command, instrument, None)


def _canceling(
    call: Call,
    exchange: Exchange,
    order_id: int | None,
    client_order_id: str | None,
    name: str | None,
    instrument: Instrument,
) -> Submission:
    """The cancel of an order that has both ids, if both are given. `name` is that of the cancel."""
    signer = call.known_signer
    # If this node does not know the order yet, the exchange decides.
    if order_id is None:
        account, named = signer.account, client_order_id or ""
        found = exchange.registry.find(account, named) or exchange.order_by_client_id(
            account, named
        )  # The first is quick.
        is_another = found is not None and found.symbol != instrument.symbol
    else:
        known = exchange.order(order_id)
        is_another = known is not None and not is_named(known, instrument.symbol, signer.account, client_order_id)
    if is_another:
        raise BinanceError(NOT_CANCELED)
    only_name = client_order_id if order_id is None else None
    return Submission(call, CancelOrder(signer.account, order_id, only_name, signer.not_after), instrument, name)


# --- Answers ----------------------------------------------------------------------------------------------------------


def _order_of(execution: Execution) -> OrderState:
    order = execution.order
    assert order is not None, "an order was entered or canceled"
    return order


def _canceled(time: int, instrument: Instrument, order: OrderState) -> Raw:
    return _Raw(canceled_text(encode_plain(order), None, time, instrument))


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
