"""Turns events and refusals into reports. They have only tags and values of standard FIX 4.4.

A report depends only on its arguments, so every node makes the same one, also for a resend.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple, cast

from msgspec.structs import replace

from raftbook.doors.fix.protocol import kinds, orders, tags
from raftbook.doors.fix.protocol.codec import Field, Outgoing, outgoing, time_text
from raftbook.doors.fix.protocol.orders import Named, Refusal
from raftbook.json_format.numbers import average_price, decimal_text, number_text
from raftbook.vocabulary.commands import CancelAll, CancelOrder, NewList, NewOrder, ReplaceOrder
from raftbook.vocabulary.events import MassCanceled, OrderEvent, OrderState, Rejection, Trade
from raftbook.vocabulary.records import Instrument
from raftbook.vocabulary.types import (
    LIVE_STATUSES,
    PERCENT_DECIMALS,
    EventKind,
    OrderStatus,
    OrderType,
    Reason,
    Side,
    Trigger,
)

NO_ORDER: Final = "NONE"
"""The OrderID (37) where there is no order."""
_STATUS_EXEC_ID: Final = "0"

# The values of ExecType (150) and OrdStatus (39).
_NEW: Final = "0"
_PARTLY_FILLED: Final = "1"
_FILLED: Final = "2"
_CANCELED: Final = "4"
_REPLACED: Final = "5"
_REJECTED: Final = "8"
_EXPIRED: Final = "C"
_RESTATED: Final = "D"
_TRADE: Final = "F"
_STATUS: Final = "I"
_ENDS: Final = {
    OrderStatus.FILLED: _FILLED,
    OrderStatus.CANCELED: _CANCELED,
    OrderStatus.EXPIRED: _EXPIRED,
    OrderStatus.REJECTED: _REJECTED,
}

_OTHER: Final = 99
"""A value of every tag that gives a reason."""
_PARTIAL_DECLINE: Final = 5
"""A value of ExecRestatementReason (378)."""
_MARKET_IF_TOUCHED: Final = "J"
"""The OrdType (40) of a stop that takes a profit."""
_ABSOLUTE: Final = 3
"""A value of CommType (13)."""
# The values of LastLiquidityInd (851).
_MAKER: Final = 1
_TAKER: Final = 2
# The values of CxlRejResponseTo (434).
_RESPONSE_TO: Final = {kinds.ORDER_CANCEL_REQUEST: 1, kinds.ORDER_CANCEL_REPLACE_REQUEST: 2}
# The values of CxlRejReason (102).
_TOO_LATE: Final = 0
_UNKNOWN_ORDER: Final = 1
_DUPLICATE: Final = 6
# The values of MassCancelResponse (531) and MassCancelRejectReason (532).
_MASS_CANCEL_REJECTED: Final = 0
_NOT_SUPPORTED: Final = 0
_UNKNOWN_SECURITY: Final = 1

_ORDER_REJECT_REASONS: Final[dict[str, int]] = {
    Reason.UNKNOWN_SYMBOL: 1,
    **dict.fromkeys((Reason.INSTRUMENT_HALTED, Reason.INSTRUMENT_CLOSED, Reason.INSTRUMENT_IN_AUCTION), 2),
    **dict.fromkeys((Reason.INSUFFICIENT_FUNDS, Reason.TOO_MANY_OPEN_ORDERS, Reason.NOTIONAL_TOO_LARGE), 3),
    Reason.EXPIRED: 4,
    Reason.DUPLICATE_CLIENT_ORDER_ID: 6,
    Reason.SUBMISSION_EXPIRED: 8,
    Reason.INVALID_ORDER: 11,
    **{reason: 13 for reason in Reason if reason.startswith(("quantity_", "display_quantity_"))},
    orders.FORBIDDEN: 15,
}
"""OrdRejReason (103)."""

_SIDES: Final = {side: value for value, side in orders.SIDES.items()}
_ORDER_TYPES: Final = {order_type: value for value, order_type in orders.ORDER_TYPES.items()}
_TIMES_IN_FORCE: Final = {time_in_force: value for value, time_in_force in orders.TIMES_IN_FORCE.items()}


class Names(NamedTuple):
    """The current ClOrdID of an order, and the OrigClOrdID if a cancel or replace has asked for this report."""

    current: str
    original: str | None = None


def exec_id_of(log_index: int, event_number: int) -> str:
    """`event_number` is that of the event in its entry."""
    return f"{log_index}-{event_number}"


# --- Orders ----------------------------------------------------------------------------------------------------------


def order_report(
    event: OrderEvent, exec_id: str, instrument: Instrument, names: Names | None = None
) -> Outgoing | None:
    """None for the next tip of an iceberg. Without `names`, the ClOrdID is the order's `client_order_id`."""
    order, kind, reason = event.order, event.kind, event.reason
    if reason is Reason.ICEBERG_REFRESH:
        return None
    if event.duplicate:
        return status_report(order, event.timestamp, instrument, names)
    more: list[Field] = [(tags.TEXT, reason)]
    if kind is EventKind.ORDER_ACCEPTED:
        exec_type = _NEW
    elif kind is EventKind.ORDER_REPLACED:
        exec_type = _REPLACED
    elif kind is EventKind.ORDER_CANCELED:
        exec_type = _ENDS[order.status]
    else:
        exec_type = _RESTATED
        more.append((tags.EXEC_RESTATEMENT_REASON, _PARTIAL_DECLINE if reason is Reason.SELF_TRADE else _OTHER))
        if kind is not EventKind.ORDER_RESTATED and order.status is OrderStatus.OPEN:
            more.append((tags.WORKING_INDICATOR, "Y"))
    return _execution_report(order, exec_type, exec_id, event.timestamp, instrument, names, more)


def trade_report(
    trade: Trade, order: OrderState, exec_id: str, instrument: Instrument, names: Names | None = None
) -> Outgoing:
    """For one of its two orders, in its state after the trade. The ExecID gets the order's side added."""
    is_maker = order.order_id == trade.maker_order_id
    fee, asset = (trade.maker_fee, trade.maker_fee_asset) if is_maker else (trade.taker_fee, trade.taker_fee_asset)
    more: list[Field] = [
        (tags.LAST_PX, decimal_text(trade.price, instrument.price_decimals)),
        (tags.LAST_QTY, decimal_text(trade.quantity, instrument.quantity_decimals)),
        (tags.SECONDARY_EXEC_ID, trade.trade_id),
        (tags.LAST_LIQUIDITY_IND, _MAKER if is_maker else _TAKER),
    ]
    if fee is not None:
        more += [(tags.COMMISSION, number_text(fee)), (tags.COMM_TYPE, _ABSOLUTE), (tags.COMM_CURRENCY, asset)]
    exec_id += "B" if order.side is Side.BUY else "S"
    return _execution_report(order, _TRADE, exec_id, trade.timestamp, instrument, names, more)


def after_trade(order: OrderState, trade: Trade) -> OrderState:
    """The state for `trade_report`, from the one before the trade."""
    leaves = order.leaves_quantity - trade.quantity
    return replace(
        order,
        filled_quantity=order.filled_quantity + trade.quantity,
        leaves_quantity=leaves,
        notional=order.notional + trade.price * trade.quantity,
        status=OrderStatus.OPEN if leaves else OrderStatus.FILLED,
    )


def status_report(
    order: OrderState, time_ns: int, instrument: Instrument, names: Names | None = None, more: Sequence[Field] = ()
) -> Outgoing:
    """The order as it is. `more` has the fields that repeat the request."""
    return _execution_report(order, _STATUS, _STATUS_EXEC_ID, time_ns, instrument, names, more)


def _execution_report(
    order: OrderState,
    exec_type: str,
    exec_id: str,
    time_ns: int,
    instrument: Instrument,
    names: Names | None,
    more: Sequence[Field],
) -> Outgoing:
    prices, quantities, filled = instrument.price_decimals, instrument.quantity_decimals, order.filled_quantity
    return outgoing(
        kinds.EXECUTION_REPORT,
        (tags.ORDER_ID, order.order_id),
        (tags.CL_ORD_ID, order.client_order_id if names is None else names.current),
        (tags.ORIG_CL_ORD_ID, None if names is None else names.original),
        (tags.LIST_ID, order.client_list_id),
        (tags.EXEC_ID, exec_id),
        (tags.EXEC_TYPE, exec_type),
        (tags.ORD_STATUS, _status_of(order)),
        (tags.WORKING_INDICATOR, "N" if order.status in (OrderStatus.UNTRIGGERED, OrderStatus.INACTIVE) else None),
        (tags.ACCOUNT, order.account),
        (tags.SYMBOL, order.symbol),
        (tags.SIDE, _SIDES[order.side]),
        (tags.ORDER_QTY, decimal_text(order.quantity, quantities)),
        *_type_of(order),
        (tags.TIME_IN_FORCE, _TIMES_IN_FORCE[order.time_in_force]),
        (tags.PRICE, _decimal(order.price, prices)),
        (tags.STOP_PX, _decimal(order.stop_price, prices)),
        (tags.MAX_FLOOR, _decimal(order.display_quantity, quantities)),
        (tags.EXPIRE_TIME, None if order.expire_time is None else time_text(order.expire_time)),
        (tags.LEAVES_QTY, decimal_text(order.leaves_quantity if order.status in LIVE_STATUSES else 0, quantities)),
        (tags.CUM_QTY, decimal_text(filled, quantities)),
        (tags.AVG_PX, average_price(order.notional, filled, prices) if filled else 0),
        (tags.TRANSACT_TIME, time_text(time_ns)),
        *more,
    )


def _decimal(units: int | None, decimals: int) -> str | None:
    return None if units is None else decimal_text(units, decimals)


def _status_of(order: OrderState) -> str:
    return _ENDS.get(order.status, _PARTLY_FILLED if order.filled_quantity else _NEW)


def _type_of(order: OrderState) -> list[Field]:
    tail, is_buy = cast("NewOrder", order), order.side is Side.BUY  # Both have the same tail.
    points = None if tail.trailing_percent is None else tail.trailing_percent.to_units(PERCENT_DECIMALS)
    if points is not None:
        peg = (tags.PEG_OFFSET_VALUE, points if is_buy else -points), (tags.PEG_OFFSET_TYPE, orders.BASIS_POINTS)
        return [(tags.ORD_TYPE, orders.PEGGED), (tags.EXEC_INST, orders.TRAILING), *peg]
    if order.order_type is OrderType.STOP and tail.trigger is (Trigger.BELOW if is_buy else Trigger.ABOVE):
        return [(tags.ORD_TYPE, _MARKET_IF_TOUCHED)]
    instruction = orders.POST_ONLY if order.post_only else None
    return [(tags.ORD_TYPE, _ORDER_TYPES[order.order_type]), (tags.EXEC_INST, instruction)]


def mass_cancel_report(event: MassCanceled, exec_id: str, client_order_id: str) -> Outgoing:
    scope = orders.ALL_ORDERS if event.symbol is None else orders.ONE_SYMBOL
    return outgoing(
        kinds.ORDER_MASS_CANCEL_REPORT,
        (tags.CL_ORD_ID, client_order_id),
        (tags.ORDER_ID, exec_id),
        (tags.MASS_CANCEL_REQUEST_TYPE, scope),
        (tags.MASS_CANCEL_RESPONSE, scope),
        (tags.TOTAL_AFFECTED_ORDERS, event.canceled_count),
        (tags.SYMBOL, event.symbol),
        (tags.SIDE, None if event.side is None else _SIDES[event.side]),
        (tags.TRANSACT_TIME, time_text(event.timestamp)),
    )


# --- Refusals --------------------------------------------------------------------------------------------------------


def refusal_of(event: Rejection, names: Names | None = None) -> Refusal:
    """What the engine has refused. A cancel, a replace and a mass cancel need the `names` of their request."""
    command = event.command
    if isinstance(command, NewOrder | NewList):
        new_orders = (command,) if isinstance(command, NewOrder) else command.orders
        named = tuple(Named(order.client_order_id, order.symbol, _SIDES[order.side]) for order in new_orders)
        if isinstance(command, NewOrder):
            return Refusal(kinds.NEW_ORDER_SINGLE, named, None, event.reason, event.detail)
        return Refusal(kinds.NEW_ORDER_LIST, named, command.client_list_id, event.reason, event.detail)
    assert names is not None, "the command does not have the ClOrdID of its request"
    if isinstance(command, CancelAll):
        named = (Named(names.current, command.symbol, None if command.side is None else _SIDES[command.side]),)
        scope = orders.ALL_ORDERS if command.symbol is None else orders.ONE_SYMBOL
        return Refusal(kinds.ORDER_MASS_CANCEL_REQUEST, named, scope, event.reason, event.detail)
    assert isinstance(command, CancelOrder | ReplaceOrder), "FIX has no other requests"
    kind = kinds.ORDER_CANCEL_REQUEST if isinstance(command, CancelOrder) else kinds.ORDER_CANCEL_REPLACE_REQUEST
    return Refusal(kind, (Named(names.current),), names.original, event.reason, event.detail)


def refusal_reports(
    refusal: Refusal, exec_id: str, time_ns: int, account: str, order: OrderState | None = None
) -> list[Outgoing]:
    """One report, or one for each order of a list. Their ExecIDs then end with `.1`, `.2` and `.3`.

    `order` is the one that a cancel or replace names, or that has the ClOrdID of a new order already.
    """
    text = refusal.reason if refusal.detail is None else f"{refusal.reason}: {refusal.detail}"
    end = (tags.TRANSACT_TIME, time_text(time_ns)), (tags.TEXT, text)
    if refusal.kind == kinds.ORDER_MASS_CANCEL_REQUEST:
        return [outgoing(kinds.ORDER_MASS_CANCEL_REPORT, *_mass_cancel_reject(refusal, exec_id), *end)]
    if refusal.kind in _RESPONSE_TO:
        return [outgoing(kinds.ORDER_CANCEL_REJECT, *_cancel_reject(refusal, order), (tags.ACCOUNT, account), *end)]
    is_list = refusal.kind == kinds.NEW_ORDER_LIST
    reports = []
    for place, named in enumerate(refusal.named, 1):
        other = order if refusal.reason == Reason.DUPLICATE_CLIENT_ORDER_ID else None
        if other is not None and is_list and other.client_order_id != named.client_order_id:
            other = None
        report = outgoing(
            kinds.EXECUTION_REPORT,
            (tags.ORDER_ID, NO_ORDER),
            (tags.CL_ORD_ID, named.client_order_id),
            (tags.LIST_ID, refusal.reference),
            (tags.EXEC_ID, f"{exec_id}.{place}" if is_list else exec_id),
            (tags.EXEC_TYPE, _REJECTED),
            (tags.ORD_STATUS, _REJECTED if other is None else _status_of(other)),
            (tags.ORD_REJ_REASON, _ORDER_REJECT_REASONS.get(refusal.reason, _OTHER)),
            (tags.ACCOUNT, account),
            (tags.SYMBOL, named.symbol),
            (tags.SIDE, named.side),
            *((tag, 0) for tag in (tags.LEAVES_QTY, tags.CUM_QTY, tags.AVG_PX)),
            *end,
        )
        reports.append(report)
    return reports


def _cancel_reject(refusal: Refusal, order: OrderState | None) -> list[Field]:
    reason = _DUPLICATE if refusal.reason == Reason.DUPLICATE_CLIENT_ORDER_ID else _OTHER
    if refusal.reason == Reason.UNKNOWN_ORDER:
        reason = _UNKNOWN_ORDER if order is None else _TOO_LATE
    return [
        (tags.ORDER_ID, NO_ORDER if order is None else order.order_id),
        (tags.CL_ORD_ID, refusal.named[0].client_order_id),
        (tags.ORIG_CL_ORD_ID, refusal.reference),
        (tags.ORD_STATUS, _REJECTED if order is None else _status_of(order)),
        (tags.CXL_REJ_RESPONSE_TO, _RESPONSE_TO[refusal.kind]),
        (tags.CXL_REJ_REASON, reason),
    ]


def _mass_cancel_reject(refusal: Refusal, exec_id: str) -> list[Field]:
    named = refusal.named[0]
    reason = _OTHER if refusal.reference in (orders.ONE_SYMBOL, orders.ALL_ORDERS) else _NOT_SUPPORTED
    return [
        (tags.CL_ORD_ID, named.client_order_id),
        (tags.ORDER_ID, exec_id),
        (tags.MASS_CANCEL_REQUEST_TYPE, refusal.reference),
        (tags.MASS_CANCEL_RESPONSE, _MASS_CANCEL_REJECTED),
        (tags.MASS_CANCEL_REJECT_REASON, _UNKNOWN_SECURITY if refusal.reason == Reason.UNKNOWN_SYMBOL else reason),
        (tags.SYMBOL, named.symbol),
        (tags.SIDE, named.side),
    ]
