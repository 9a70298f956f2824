"""Turns the reports of an outbox into messages. They have only tags and values of standard FIX 4.4.

A report depends only on its arguments, so every node makes the same one, also for a resend.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final

from raftbook.doors.fix.protocol import kinds, orders, tags
from raftbook.doors.fix.protocol.codec import SOH, Field, Outgoing, outgoing, time_text, written
from raftbook.doors.fix.protocol.notes import read_note
from raftbook.doors.fix.protocol.orders import Named, Refusal
from raftbook.doors.fix.protocol.service import Reject
from raftbook.json_format.numbers import average_price, decimal_text, number_text
from raftbook.vocabulary import codes
from raftbook.vocabulary.command_bytes import decode_command
from raftbook.vocabulary.commands import CancelAll, CancelOrder, Command, NewList, NewOrder, ReplaceOrder
from raftbook.vocabulary.events import Fill, OrderState, SessionReport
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
_RESPONSE: Final = 2
"""A value of ListStatusType (429)."""
_LIST_REJECTED: Final = 7
"""A value of ListOrderStatus (431)."""
_NO_SUCH_ORDER: Final = 5
"""A value of OrdRejReason (103)."""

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

_WAITING_STATUSES: Final = frozenset((OrderStatus.UNTRIGGERED, OrderStatus.INACTIVE))
_STOPS: Final = frozenset((OrderType.STOP, OrderType.STOP_LIMIT))
_NOT_WORKING: Final = written([(tags.WORKING_INDICATOR, "N")])
_POST_ONLY: Final = written([(tags.EXEC_INST, orders.POST_ONLY)])

_SIDES: Final = {side: value for value, side in orders.SIDES.items()}
_ORDER_TYPES: Final = {order_type: value for value, order_type in orders.ORDER_TYPES.items()}
_TIMES_IN_FORCE: Final = {time_in_force: value for value, time_in_force in orders.TIMES_IN_FORCE.items()}


def message_of(report: SessionReport, account: str, instruments: Mapping[str, Instrument]) -> Outgoing:
    """For a report in the outbox of a session of `account`."""
    exec_id, order = f"{report.log_index}-{report.event_number}", report.order
    if report.note is not None:
        refused = read_note(report.note)
        if isinstance(refused, Reject):
            return refused.message()
        return _refusal_report(refused, exec_id, report.timestamp, account, None)
    if report.command is not None:
        command, name = decode_command(report.command), report.name or ""
        if isinstance(command, CancelAll) and report.canceled_count is not None:
            return _mass_cancel_report(command, report, exec_id)
        refusal = refusal_of(command, name, report.reason or "", report.detail)
        return _refusal_report(refusal, exec_id, report.timestamp, account, order)
    assert order is not None, "all other reports are about an order"
    instrument, name = instruments[order.symbol], report.name or order.client_order_id
    if report.duplicate:
        return status_report(order, report.timestamp, instrument, name)
    if report.fill is None:
        exec_type, more = _change_of(report, order)
    else:
        exec_type, more = _TRADE, _fields_of(report.fill, instrument)
        exec_id += "B" if order.side is Side.BUY else "S"
    return _execution_report(order, exec_type, exec_id, report.timestamp, instrument, name, report.former_name, more)


# --- Orders ----------------------------------------------------------------------------------------------------------


def _change_of(report: SessionReport, order: OrderState) -> tuple[str, str]:
    """The ExecType, and the fields that go with it."""
    kind, reason = report.kind, report.reason
    text = "" if reason is None else f"{tags.TEXT}={reason}{SOH}"
    if kind == codes.ORDER_ACCEPTED:
        return _NEW, text
    if kind == codes.ORDER_REPLACED:
        return _REPLACED, text
    if kind == codes.ORDER_CANCELED:
        return _ENDS[order.status], text
    more: list[Field] = [(tags.EXEC_RESTATEMENT_REASON, _PARTIAL_DECLINE if reason is Reason.SELF_TRADE else _OTHER)]
    if kind is not EventKind.ORDER_RESTATED and order.status is OrderStatus.OPEN:
        more.append((tags.WORKING_INDICATOR, "Y"))
    return _RESTATED, text + written(more)


def _fields_of(fill: Fill, instrument: Instrument) -> str:
    text = (
        f"{tags.LAST_PX}={decimal_text(fill.price, instrument.price_decimals)}{SOH}"
        f"{tags.LAST_QTY}={decimal_text(fill.quantity, instrument.quantity_decimals)}{SOH}"
        f"{tags.SECONDARY_EXEC_ID}={fill.trade_id}{SOH}"
        f"{tags.LAST_LIQUIDITY_IND}={_MAKER if fill.is_maker else _TAKER}{SOH}"
    )
    if fill.fee is None:
        return text
    fee = number_text(fill.fee)
    return text + written([(tags.COMMISSION, fee), (tags.COMM_TYPE, _ABSOLUTE), (tags.COMM_CURRENCY, fill.fee_asset)])


def no_order_report(named: Named, account: str, time_ns: int, reason: str | None, more: Sequence[Field]) -> Outgoing:
    """The answer to a question that has found no order."""
    code = _NO_SUCH_ORDER if reason == Reason.UNKNOWN_ORDER else _ORDER_REJECT_REASONS.get(reason or "")
    outcome = (tags.EXEC_ID, _STATUS_EXEC_ID), (tags.EXEC_TYPE, _STATUS), (tags.ORD_STATUS, _REJECTED)
    end = (tags.ORD_REJ_REASON, code), (tags.TRANSACT_TIME, time_text(time_ns)), (tags.TEXT, reason)
    return _without_order(named, account, [*outcome, *end, *more])


def _without_order(named: Named, account: str, more: Sequence[Field]) -> Outgoing:
    return outgoing(
        kinds.EXECUTION_REPORT,
        (tags.ORDER_ID, NO_ORDER),
        (tags.CL_ORD_ID, named.client_order_id),
        (tags.ACCOUNT, account),
        (tags.SYMBOL, named.symbol),
        (tags.SIDE, named.side),
        *[(tag, 0) for tag in (tags.LEAVES_QTY, tags.CUM_QTY, tags.AVG_PX)],
        *more,
    )


def status_report(
    order: OrderState, time_ns: int, instrument: Instrument, name: str, more: Sequence[Field] = ()
) -> Outgoing:
    """The order as it is, with its current ClOrdID. `more` has the fields that repeat the request."""
    return _execution_report(order, _STATUS, _STATUS_EXEC_ID, time_ns, instrument, name, None, written(more))


def _execution_report(
    order: OrderState,
    exec_type: str,
    exec_id: str,
    time_ns: int,
    instrument: Instrument,
    name: str,
    former_name: str | None,
    more: str,
) -> Outgoing:
    """Nearly all messages are these, so it writes the text itself. `more` is text too."""
    prices, quantities, filled = instrument.price_decimals, instrument.quantity_decimals, order.filled_quantity
    status, price = order.status, order.price
    ids = "" if former_name is None else f"{tags.ORIG_CL_ORD_ID}={former_name}{SOH}"
    if order.client_list_id is not None:
        ids += f"{tags.LIST_ID}={order.client_list_id}{SOH}"
    waits = _NOT_WORKING if status in _WAITING_STATUSES else ""
    terms = "" if price is None else f"{tags.PRICE}={decimal_text(price, prices)}{SOH}"
    if order.stop_price is not None:
        terms += f"{tags.STOP_PX}={decimal_text(order.stop_price, prices)}{SOH}"
    if order.display_quantity is not None:
        terms += f"{tags.MAX_FLOOR}={decimal_text(order.display_quantity, quantities)}{SOH}"
    if order.expire_time is not None:
        terms += f"{tags.EXPIRE_TIME}={time_text(order.expire_time)}{SOH}"
    leaves = order.leaves_quantity if status in LIVE_STATUSES else 0
    body = (
        f"{tags.ORDER_ID}={order.order_id}{SOH}{tags.CL_ORD_ID}={name}{SOH}{ids}"
        f"{tags.EXEC_ID}={exec_id}{SOH}{tags.EXEC_TYPE}={exec_type}{SOH}"
        f"{tags.ORD_STATUS}={_status_of(order)}{SOH}{waits}"
        f"{tags.ACCOUNT}={order.account}{SOH}{tags.SYMBOL}={order.symbol}{SOH}{tags.SIDE}={_SIDES[order.side]}{SOH}"
        f"{tags.ORDER_QTY}={decimal_text(order.quantity, quantities)}{SOH}{_type_of(order)}"
        f"{tags.TIME_IN_FORCE}={_TIMES_IN_FORCE[order.time_in_force]}{SOH}{terms}"
        f"{tags.LEAVES_QTY}={decimal_text(leaves, quantities)}{SOH}"
        f"{tags.CUM_QTY}={decimal_text(filled, quantities)}{SOH}"
        f"{tags.AVG_PX}={average_price(order.notional, filled, prices) if filled else '0'}{SOH}"
        f"{tags.TRANSACT_TIME}={time_text(time_ns)}{SOH}{more}"
    )
    return Outgoing(kinds.EXECUTION_REPORT, body)


def _status_of(order: OrderState) -> str:
    return _ENDS.get(order.status, _PARTLY_FILLED if order.filled_quantity else _NEW)


def _type_of(order: OrderState) -> str:
    order_type = order.order_type
    if order_type in _STOPS:
        tail: Any = order  # It has the tail of a NewOrder.
        is_buy = order.side is Side.BUY
        points = None if tail.trailing_percent is None else tail.trailing_percent.to_units(PERCENT_DECIMALS)
        if points is not None:
            peg = (tags.PEG_OFFSET_VALUE, points if is_buy else -points), (tags.PEG_OFFSET_TYPE, orders.BASIS_POINTS)
            return written([(tags.ORD_TYPE, orders.PEGGED), (tags.EXEC_INST, orders.TRAILING), *peg])
        if order_type is OrderType.STOP and tail.trigger is (Trigger.BELOW if is_buy else Trigger.ABOVE):
            return written([(tags.ORD_TYPE, _MARKET_IF_TOUCHED)])
    return f"{tags.ORD_TYPE}={_ORDER_TYPES[order_type]}{SOH}{_POST_ONLY if order.post_only else ''}"


def _mass_cancel_report(command: CancelAll, report: SessionReport, exec_id: str) -> Outgoing:
    scope = orders.ALL_ORDERS if command.symbol is None else orders.ONE_SYMBOL
    return outgoing(
        kinds.ORDER_MASS_CANCEL_REPORT,
        (tags.CL_ORD_ID, report.name),
        (tags.ORDER_ID, exec_id),
        (tags.MASS_CANCEL_REQUEST_TYPE, scope),
        (tags.MASS_CANCEL_RESPONSE, scope),
        (tags.TOTAL_AFFECTED_ORDERS, report.canceled_count),
        (tags.SYMBOL, command.symbol),
        (tags.SIDE, None if command.side is None else _SIDES[command.side]),
        (tags.TRANSACT_TIME, time_text(report.timestamp)),
    )


# --- Refusals --------------------------------------------------------------------------------------------------------


def refusal_of(command: Command, name: str, reason: str, detail: str | None) -> Refusal:
    """Of a request that has become this command. `name` is its ClOrdID."""
    if isinstance(command, (NewOrder, NewList)):
        new_orders = [command] if isinstance(command, NewOrder) else [*command.orders]
        named = tuple([Named(order.client_order_id, order.symbol, _SIDES[order.side]) for order in new_orders])
        if isinstance(command, NewOrder):
            return Refusal(kinds.NEW_ORDER_SINGLE, named, None, reason, detail)
        return Refusal(kinds.NEW_ORDER_LIST, named, command.client_list_id, reason, detail)
    if isinstance(command, CancelAll):
        named = (Named(name, command.symbol, None if command.side is None else _SIDES[command.side]),)
        scope = orders.ALL_ORDERS if command.symbol is None else orders.ONE_SYMBOL
        return Refusal(kinds.ORDER_MASS_CANCEL_REQUEST, named, scope, reason, detail)
    assert isinstance(command, (CancelOrder, ReplaceOrder)), "FIX has no other requests"
    kind = kinds.ORDER_CANCEL_REQUEST if isinstance(command, CancelOrder) else kinds.ORDER_CANCEL_REPLACE_REQUEST
    return Refusal(kind, (Named(name),), command.client_order_id, reason, detail)


def _refusal_report(refusal: Refusal, exec_id: str, time_ns: int, account: str, order: OrderState | None) -> Outgoing:
    """`order` is the one that a cancel or replace names, or that has the ClOrdID of a new order already."""
    text = refusal.reason if refusal.detail is None else f"{refusal.reason}: {refusal.detail}"
    end = (tags.TRANSACT_TIME, time_text(time_ns)), (tags.TEXT, text)
    if refusal.kind == kinds.ORDER_MASS_CANCEL_REQUEST:
        return outgoing(kinds.ORDER_MASS_CANCEL_REPORT, *_mass_cancel_reject(refusal, exec_id), *end)
    if refusal.kind in _RESPONSE_TO:
        return outgoing(kinds.ORDER_CANCEL_REJECT, *_cancel_reject(refusal, order), (tags.ACCOUNT, account), *end)
    code = (tags.ORD_REJ_REASON, _ORDER_REJECT_REASONS.get(refusal.reason, _OTHER))
    if refusal.kind == kinds.NEW_ORDER_LIST:
        return _list_reject(refusal, code, time_ns, text)
    other = order if refusal.reason == Reason.DUPLICATE_CLIENT_ORDER_ID else None
    status = (tags.ORD_STATUS, _REJECTED if other is None else _status_of(other))
    outcome = (tags.EXEC_ID, exec_id), (tags.EXEC_TYPE, _REJECTED), status, code
    return _without_order(refusal.named[0], account, [*outcome, *end])


def _list_reject(refusal: Refusal, code: Field, time_ns: int, text: str) -> Outgoing:
    """One ListStatus for all its orders, since a report has one MsgSeqNum."""
    zeros = [(tag, 0) for tag in (tags.LEAVES_QTY, tags.CXL_QTY, tags.AVG_PX)]
    of_each: list[Field] = [(tags.CUM_QTY, 0), (tags.ORD_STATUS, _REJECTED), *zeros, code]
    return outgoing(
        kinds.LIST_STATUS,
        (tags.LIST_ID, refusal.reference),
        (tags.LIST_STATUS_TYPE, _RESPONSE),
        (tags.NO_RPTS, 1),
        (tags.LIST_ORDER_STATUS, _LIST_REJECTED),
        (tags.RPT_SEQ, 1),
        (tags.LIST_STATUS_TEXT, text),
        (tags.TRANSACT_TIME, time_text(time_ns)),
        (tags.TOT_NO_ORDERS, len(refusal.named)),
        (tags.NO_ORDERS, len(refusal.named)),
        *[field for named in refusal.named for field in [(tags.CL_ORD_ID, named.client_order_id), *of_each]],
    )


def id_and_status(order: OrderState) -> tuple[str, str]:
    return str(order.order_id), _status_of(order)


def _cancel_reject(refusal: Refusal, order: OrderState | None) -> list[Field]:
    reason = _DUPLICATE if refusal.reason == Reason.DUPLICATE_CLIENT_ORDER_ID else _OTHER
    if refusal.reason == Reason.UNKNOWN_ORDER:
        reason = _UNKNOWN_ORDER if order is None else _TOO_LATE
    order_id, status = (refusal.order or (NO_ORDER, _REJECTED)) if order is None else id_and_status(order)
    return [
        (tags.ORDER_ID, order_id),
        (tags.CL_ORD_ID, refusal.named[0].client_order_id),
        (tags.ORIG_CL_ORD_ID, refusal.reference),
        (tags.ORD_STATUS, status),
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
