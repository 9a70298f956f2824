"""Handlers of the requests that place and cancel lists of orders."""

from raftbook.extras.binance.common import list_shapes, shapes
from raftbook.extras.binance.common.calls import Call, Handler
from raftbook.extras.binance.common.errors import (
    DUPLICATE,
    MALFORMED,
    NOT_CANCELED,
    WRONG_PRICES,
    BinanceError,
    Fault,
    too_precise,
)
from raftbook.extras.binance.handlers.answers import (
    canceled_documents,
    copied_documents,
    known_after,
    placed_document,
)
from raftbook.extras.binance.handlers.list_reads import live_list
from raftbook.extras.binance.handlers.new_lists import Form, Names, new_list
from raftbook.extras.binance.handlers.order_reads import catch_up
from raftbook.extras.binance.handlers.orders import execute, refusal_in, submit
from raftbook.extras.binance.rules.orders import check_new
from raftbook.formats.json import Json
from raftbook.queries import State
from raftbook.queries.markets import last_price_of
from raftbook.queries.orders import remembered_order
from raftbook.queries.venue import feature_level_of
from raftbook.vocabulary.commands import CancelOrder, NewList, NewOrder
from raftbook.vocabulary.events import Rejection
from raftbook.vocabulary.execution import Execution
from raftbook.vocabulary.records import Instrument
from raftbook.vocabulary.types import STOPS_LEVEL, ListType, Number, Reason, Side, Trigger

# --- New lists --------------------------------------------------------------------------------------------------------


def placing(form: Form) -> Handler:
    async def place_list(call: Call) -> Json:
        instrument = call.instrument()
        command, names = new_list(call, form)
        if (rules := call.rules) is not None:
            check_new(rules, call.reads.state, instrument, command)
        call.limits.count_orders(command.account, len(command.orders))
        if await _fault_of(call, command, instrument) is not None:
            await catch_up(call)  # This node may have been behind.
            if (fault := await _fault_of(call, command, instrument)) is not None:
                raise BinanceError(fault)
        execution = await submit(call, command)
        if not execution.accepted:
            raise _refusal(execution, command, names)
        if call.is_strict and execution.is_duplicate_order:
            raise BinanceError(DUPLICATE)
        return await _answer(call, execution, instrument)

    return place_list


async def _fault_of(call: Call, command: NewList, instrument: Instrument) -> Fault | None:
    """Makes the checks that Binance has and our engine lacks. Returns the error for the list, or None."""
    state = call.reads.state
    if any(_is_in_use(state, order) for order in command.orders):
        return None  # The request may be a resend. Let the engine decide, since only it can tell.
    if await live_list(call, None, command.client_list_id):
        return DUPLICATE
    last = last_price_of(state, command.symbol) if command.list_type is ListType.OCO else None
    if call.is_strict and command.list_type is not ListType.OTO:
        if not _are_in_sequence(command.orders[-2], command.orders[-1], last, instrument.price_decimals):
            return WRONG_PRICES
    # `if_reached` would change the list's content, so a resend of a list from below that level would be no copy.
    elif last is not None and feature_level_of(state) >= STOPS_LEVEL:
        is_reached = any(_is_reached(order, last, instrument.price_decimals) for order in command.orders)
        return WRONG_PRICES if is_reached else None
    return None


def _is_reached(order: NewOrder, last_price: int, decimals: int) -> bool:
    """Whether the order is a stop that would run at once."""
    stop = None if order.stop_price is None or order.trailing_percent else order.stop_price.to_units(decimals)
    rises = order.side is Side.BUY if order.trigger is None else order.trigger is Trigger.ABOVE
    return stop is not None and (last_price >= stop if rises else last_price <= stop)


def _is_in_use(state: State, order: NewOrder) -> bool:
    """Whether the order's client order id is taken. Only an order with a higher `generation` may reuse an id."""
    namesake = remembered_order(state, order.client_order_id, order.account)
    return namesake is not None and (getattr(namesake, "generation", None) or 0) >= (order.generation or 0)


def _are_in_sequence(loss: NewOrder, profit: NewOrder, last_price: int | None, decimals: int) -> bool:
    """Whether an OCO's prices satisfy stop < `last_price` < target for a sell, or the reverse for a buy."""

    def units(price: Number | None) -> int | None:
        return None if price is None else price.to_units(decimals)

    target = None if profit.peg is not None else units(profit.price or profit.stop_price)
    prices = [price for price in (units(loss.stop_price), last_price, target) if price is not None]
    return prices == sorted({*prices}, reverse=loss.side is Side.BUY)


def _refusal(execution: Execution, command: NewList, names: list[Names]) -> BinanceError:
    rejection = execution.events[-1]
    assert isinstance(rejection, Rejection), "a refused command ends in a refusal"
    for order, own_names in zip(command.orders, names, strict=True):
        if (error := too_precise(rejection.reason, order)) is not None:
            return error.renamed(own_names)
    return BinanceError(WRONG_PRICES if rejection.reason is Reason.WOULD_TRIGGER else refusal_in(execution))


async def _answer(call: Call, execution: Execution, instrument: Instrument) -> Json:
    orders, answer_type = execution.orders or (), call.values["newOrderRespType"] or "FULL"
    has_fills = answer_type == "FULL"
    if execution.is_duplicate_order:
        known, reports = await copied_documents(call, orders, instrument, has_fills=has_fills)
    else:
        known = [known_after(execution, order) for order in orders]
        reports = [placed_document(call, execution, one, instrument, has_fills=has_fills) for one in known]
    if answer_type == "ACK":
        reports = [{name: report[name] for name in shapes.ACKNOWLEDGED} for report in reports]
    return {**list_shapes.list_to_json(known), "orderReports": reports}


# --- Cancels ----------------------------------------------------------------------------------------------------------


async def cancel(call: Call) -> object:
    """Cancels a list by canceling any one of its open orders. If that order has just ended, tries the next."""
    instrument, values, signer = call.instrument(), call.values, call.known_signer
    list_id, name = values["orderListId"], values["listClientOrderId"]
    if list_id is None and name is None:
        raise BinanceError(MALFORMED, "orderListId")
    if not (orders := await live_list(call, list_id, name, instrument.symbol)):
        await catch_up(call)
        orders = await live_list(call, list_id, name, instrument.symbol)
    for order in reversed(orders):  # An OTO's pending orders come last and stay open longest.
        try:
            execution = await execute(call, CancelOrder(signer.account, order.order_id, None, signer.not_after))
        except BinanceError as error:
            if error.fault != NOT_CANCELED:
                raise
        else:
            documents = await canceled_documents(call, execution, values["newClientOrderId"])
            return documents.write(documents.values[0])
    raise BinanceError(NOT_CANCELED)
