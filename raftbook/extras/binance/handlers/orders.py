# Compiled with mypyc.
"""Submits new orders and simple cancels, and builds their responses. The fast path of /ws-api also uses this."""

from typing import Final, final

from msgspec import Raw

from raftbook.errors import OutcomeUnknownError
from raftbook.extras.binance.common import shapes
from raftbook.extras.binance.common.calls import TIMEOUT_S, Call
from raftbook.extras.binance.common.errors import (
    DUPLICATE,
    MALFORMED,
    NOT_CANCELED,
    BinanceError,
    Fault,
    fault_of_refusal,
)
from raftbook.extras.binance.common.order_text import acknowledged_text, canceled_text, order_id_in, placed_text
from raftbook.extras.binance.handlers.account import signer_fees
from raftbook.extras.binance.handlers.answers import (
    canceled_documents,
    copied_documents,
    has_ended,
    known_after,
    name_of_cancel,
    placed_document,
)
from raftbook.extras.binance.handlers.new_orders import OF_MATCHING, Kind, check_order, new_order
from raftbook.extras.binance.handlers.order_reads import is_named
from raftbook.formats.json import Json, dumps
from raftbook.queries import State
from raftbook.queries.orders import entered_terms, remembered_order, symbol_of_order
from raftbook.vocabulary.commands import CancelAll, CancelOrder, Command, NewOrder
from raftbook.vocabulary.events import OrderState, Rejection
from raftbook.vocabulary.execution import Execution, Report
from raftbook.vocabulary.records import Instrument

_Raw: Final = Raw


@final
class Placement:
    """A parsed new order. With `refuses_copy`, a duplicate of an earlier order is answered with an error."""

    def __init__(self, call: Call, command: NewOrder, instrument: Instrument, refuses_copy: bool) -> None:
        self.call = call
        self.command = command
        self._instrument = instrument
        self._refuses_copy = refuses_copy

    def answer(self, execution: Execution) -> bytes | None:
        """Returns the JSON response to an accepted order, or None for a resend, which needs `answer_from_history`."""
        instrument, time, answer_type = self._instrument, execution.timestamp, self._answer_type
        is_copy = execution.is_duplicate_order
        if is_copy and self._refuses_copy:
            raise BinanceError(DUPLICATE)
        if answer_type == "ACK" and not (is_copy and has_ended([order_of(execution)])):
            return acknowledged_text(execution.order_bytes(), time, instrument)
        if is_copy:
            return None
        order, has_fills = execution.order_bytes(), answer_type == "FULL"
        fills: list[Json] = []
        if execution.event_count > 1:  # Most orders just rest, with one event. Skip decoding it.
            fills = shapes.fills_to_json(execution.events, order_id_in(order), instrument)
        if len(fills) == execution.event_count - 1:  # Every event after the acceptance is a fill.
            text = placed_text(order, time, fills if has_fills else None, instrument)
            if text is not None:
                return text
        known = known_after(execution, order_of(execution))
        return dumps(placed_document(self.call, execution, known, instrument, has_fills=has_fills))

    async def answer_from_history(self, execution: Execution) -> bytes:
        has_fills = self._answer_type == "FULL"
        _, documents = await copied_documents(self.call, [order_of(execution)], self._instrument, has_fills=has_fills)
        names = shapes.ACKNOWLEDGED if self._answer_type == "ACK" else documents[0]
        return dumps({name: documents[0][name] for name in names})

    @property
    def _answer_type(self) -> str:
        values = self.call.values
        kind: Kind = values["type"]
        given: str | None = values["newOrderRespType"]
        return given or kind.answer


@final
class Cancellation:
    """A parsed cancel request. `name` is the client's id for the cancel itself."""

    def __init__(self, call: Call, command: CancelOrder, instrument: Instrument, name: str | None) -> None:
        self.call = call
        self.command = command
        self._instrument = instrument
        self._name = name

    def answer(self, execution: Execution) -> bytes | None:
        """Returns the JSON response to a successful cancel, or None if the caller must use `answer_from_history`."""
        order = execution.order_bytes()
        order_id = order_id_in(order)
        if entered_terms(self.call.reads.state, order_id) is not None:
            return None
        return canceled_text(
            order, name_of_cancel(self.call, self._name, order_id), execution.timestamp, self._instrument
        )

    async def answer_from_history(self, execution: Execution) -> bytes:
        """Builds the response where the fast path cannot. For an order in a list, it describes the whole list."""
        documents = await canceled_documents(self.call, execution, self._name)
        return dumps(documents.write(documents.values[0]))


Submission = Placement | Cancellation


def read_order(call: Call, state: State) -> Placement:
    instrument = call.instrument_in(state)
    command = new_order(call, state)
    call.limits.count_orders(command.account, 1)
    return Placement(call, command, instrument, call.is_strict)


def read_cancel(call: Call, state: State) -> Cancellation:
    values = call.values
    order_id, client_order_id = values["orderId"], values["origClientOrderId"]
    if order_id is None and client_order_id is None:
        raise BinanceError(MALFORMED, "orderId")
    return cancellation_of(call, state, order_id, client_order_id, values["newClientOrderId"])


def cancellation_of(
    call: Call, state: State, order_id: int | None, client_order_id: str | None, name: str | None
) -> Cancellation:
    """Builds a cancel. If both ids are given, the order must match both. `name` is the cancel's own client id."""
    instrument, signer = call.instrument_in(state), call.known_signer
    # Refuse an order of another symbol or account. If this node does not know the order, leave it to the engine.
    if order_id is None:
        symbol = symbol_of_order(state, client_order_id or "", signer.account)
        is_another = symbol is not None and symbol != instrument.symbol
    else:
        known = remembered_order(state, order_id)
        is_another = known is not None and not is_named(known, instrument.symbol, signer.account, client_order_id)
    if is_another:
        raise BinanceError(NOT_CANCELED)
    only_name = client_order_id if order_id is None else None
    return Cancellation(call, CancelOrder(signer.account, order_id, only_name, signer.not_after), instrument, name)


async def place(call: Call) -> Raw:
    placement = read_order(call, call.reads.state)
    return await answer_to(placement, await execute(call, placement.command))


async def test(call: Call) -> Json:
    """Validates an order without placing it. Skips the checks of the balance and of an immediate match or trigger."""
    instrument, state = call.instrument(), call.reads.state
    check_order(state, new_order(call, state), OF_MATCHING)
    if call.values["computeCommissionRates"]:
        return shapes.commissions_to_json(signer_fees(call, instrument), "ForOrder")
    return {}


# --- Executions -------------------------------------------------------------------------------------------------------


async def submit(call: Call, command: Command) -> Execution:
    if call.submit is None:
        (report,) = await call.exchange_service.submit(call.caller, [command], TIMEOUT_S)
    else:
        report = await call.submit(call.caller, command)
    if report.whole is not None and type(command) is CancelAll:
        return report.whole  # Binance lists every canceled order, so use the result with all its events.
    return execution_of(report)


async def execute(call: Call, command: Command) -> Execution:
    """Submits a command and returns its result. Raises BinanceError if the engine rejects it."""
    execution = await submit(call, command)
    if not execution.accepted:
        raise BinanceError(refusal_in(execution))
    return execution


async def answer_to(submission: Submission, execution: Execution) -> Raw:
    text = submission.answer(execution)
    if text is None:
        text = await submission.answer_from_history(execution)
    return _Raw(text)


def execution_of(report: Report) -> Execution:
    execution = report.execution
    if execution is None:
        raise OutcomeUnknownError("the command was not executed in time, but it still may be")
    return execution


def refusal_in(execution: Execution) -> Fault:
    rejection = execution.events[-1]
    assert isinstance(rejection, Rejection), "a refused command ends in a refusal"
    return fault_of_refusal(rejection.reason, rejection.detail, rejection.command)


def order_of(execution: Execution) -> OrderState:
    order = execution.order
    assert order is not None, "an order was entered, changed or canceled"
    return order
