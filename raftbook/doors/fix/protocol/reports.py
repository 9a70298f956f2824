"""Turns the reports of an outbox into messages. They have only tags and values of standard FIX 4.4.

A report depends only on its arguments, so every node makes the same one, also for a resend.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final, final

from raftbook.doors.fix.protocol import kinds, orders, tags
from raftbook.doors.fix.protocol.codec import Field, Numbered, Outgoing, encoded, outgoing, time_text, written
from raftbook.doors.fix.protocol.executions import (
    OTHER,
    REJECTED,
    SIDE_VALUES,
    STATUS,
    STATUS_EXEC_ID,
    ExecutionText,
    is_execution,
    status_of,
)
from raftbook.doors.fix.protocol.notes import read_note
from raftbook.doors.fix.protocol.orders import Named, Refusal
from raftbook.doors.fix.protocol.service import Reject
from raftbook.vocabulary import codes
from raftbook.vocabulary.cbor import HEAD_SIZES, NULL, UNSIGNED, CborReader
from raftbook.vocabulary.command_bytes import decode_command
from raftbook.vocabulary.commands import CancelAll, NewList
from raftbook.vocabulary.event_bytes import decode_report
from raftbook.vocabulary.events import OrderState, SessionReport
from raftbook.vocabulary.records import Instrument
from raftbook.vocabulary.types import Reason

NO_ORDER: Final = "NONE"
"""The OrderID (37) where there is no order."""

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
    Reason.INSTRUMENT_ENDED: 2,
    **dict.fromkeys((Reason.INSUFFICIENT_FUNDS, Reason.TOO_MANY_OPEN_ORDERS, Reason.NOTIONAL_TOO_LARGE), 3),
    Reason.EXPIRED: 4,
    Reason.DUPLICATE_CLIENT_ORDER_ID: 6,
    Reason.SUBMISSION_EXPIRED: 8,
    Reason.INVALID_ORDER: 11,
    **{reason: 13 for reason in Reason if reason.startswith(("quantity_", "display_quantity_"))},
    orders.FORBIDDEN: 15,
}
"""OrdRejReason (103)."""


@final
class Reports:
    """For the reports in the outbox of a session of `account`."""

    __slots__ = ("_account", "_executions")

    def __init__(self, account: str) -> None:
        self._account = account
        self._executions = ExecutionText()

    def numbered(self, number: int, raw: bytes, instruments: Mapping[str, Instrument]) -> Numbered:
        if is_execution(raw):
            body = self._executions.report(raw, instruments)
            return Numbered(number, kinds.EXECUTION_REPORT, body, self._executions.time_ns)
        report = decode_report(raw)
        message = _answer_in(report, self._account, instruments)
        return Numbered(number, message.kind, encoded(message.body), report.timestamp)


def message_of(raw: bytes, account: str, instruments: Mapping[str, Instrument]) -> Outgoing:
    """One report as text."""
    report = Reports(account).numbered(0, raw, instruments)
    return Outgoing(report.kind, report.body.decode("latin-1"))


def _answer_in(report: SessionReport, account: str, instruments: Mapping[str, Instrument]) -> Outgoing:
    """For a report that is no execution."""
    exec_id, order = f"{report.log_index}-{report.event_number}", report.order
    if report.note is not None:
        refused = read_note(report.note)
        if isinstance(refused, Reject):
            return refused.message()
        return _refusal_report(refused, exec_id, report.timestamp, account, None)
    if report.command is None:
        assert order is not None, "all other reports answer a copy of an order"
        return status_report(order, report.timestamp, instruments[order.symbol], report.name or order.client_order_id)
    if report.canceled_count is not None:
        command = decode_command(report.command)
        assert isinstance(command, CancelAll)
        return _mass_cancel_report(command, report, exec_id)
    refusal = _refusal_of(report.command, report.name or "", report.reason or "", report.detail)
    return _refusal_report(refusal, exec_id, report.timestamp, account, order)


# --- Orders ----------------------------------------------------------------------------------------------------------


def no_order_report(named: Named, account: str, time_ns: int, reason: str | None, more: Sequence[Field]) -> Outgoing:
    """The answer to a question that has found no order."""
    code = _NO_SUCH_ORDER if reason == Reason.UNKNOWN_ORDER else _ORDER_REJECT_REASONS.get(reason or "")
    outcome = (tags.EXEC_ID, STATUS_EXEC_ID), (tags.EXEC_TYPE, STATUS), (tags.ORD_STATUS, REJECTED)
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
    start = written([(tags.CL_ORD_ID, name), (tags.EXEC_ID, STATUS_EXEC_ID), (tags.EXEC_TYPE, STATUS)])
    end = written([(tags.TRANSACT_TIME, time_text(time_ns)), *more])
    return Outgoing(kinds.EXECUTION_REPORT, start + ExecutionText().order(order, instrument).decode() + end)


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
        (tags.SIDE, None if command.side is None else SIDE_VALUES[command.side]),
        (tags.TRANSACT_TIME, time_text(report.timestamp)),
    )


# --- Refusals --------------------------------------------------------------------------------------------------------


def _refusal_of(raw: bytes, name: str, reason: str, detail: str | None) -> Refusal:
    """Of a request that has become this command. `name` is its ClOrdID.

    Many cancels are refused, since their orders have traded. So the names of one order are read where they stand.
    """
    reader = CborReader(raw, HEAD_SIZES[raw[0]] + 1)
    number = reader.head(UNSIGNED)
    if number == codes.NEW_ORDER:
        symbol = reader.text_bytes().decode()
        reader.text_bytes()
        name = reader.text_bytes().decode()
        order = Named(name, symbol, SIDE_VALUES[raw[reader.at]])
        return Refusal(kinds.NEW_ORDER_SINGLE, (order,), None, reason, detail)
    if number in (codes.CANCEL_ORDER, codes.REPLACE_ORDER):
        reader.text_bytes()
        original = CborReader(raw, reader.at + 1).text_bytes().decode() if raw[reader.at] == NULL else None
        kind = kinds.ORDER_CANCEL_REQUEST if number == codes.CANCEL_ORDER else kinds.ORDER_CANCEL_REPLACE_REQUEST
        return Refusal(kind, (Named(name),), original, reason, detail)
    command = decode_command(raw)
    if isinstance(command, NewList):
        named = tuple([Named(one.client_order_id, one.symbol, SIDE_VALUES[one.side]) for one in command.orders])
        return Refusal(kinds.NEW_ORDER_LIST, named, command.client_list_id, reason, detail)
    assert isinstance(command, CancelAll), "FIX has no other requests"
    named = (Named(name, command.symbol, None if command.side is None else SIDE_VALUES[command.side]),)
    scope = orders.ALL_ORDERS if command.symbol is None else orders.ONE_SYMBOL
    return Refusal(kinds.ORDER_MASS_CANCEL_REQUEST, named, scope, reason, detail)


def _refusal_report(refusal: Refusal, exec_id: str, time_ns: int, account: str, order: OrderState | None) -> Outgoing:
    """`order` is the one that a cancel or replace names, or that has the ClOrdID of a new order already."""
    text = refusal.reason if refusal.detail is None else f"{refusal.reason}: {refusal.detail}"
    end = (tags.TRANSACT_TIME, time_text(time_ns)), (tags.TEXT, text)
    if refusal.kind == kinds.ORDER_MASS_CANCEL_REQUEST:
        return outgoing(kinds.ORDER_MASS_CANCEL_REPORT, *_mass_cancel_reject(refusal, exec_id), *end)
    if refusal.kind in _RESPONSE_TO:
        return outgoing(kinds.ORDER_CANCEL_REJECT, *_cancel_reject(refusal, order), (tags.ACCOUNT, account), *end)
    code = (tags.ORD_REJ_REASON, _ORDER_REJECT_REASONS.get(refusal.reason, OTHER))
    if refusal.kind == kinds.NEW_ORDER_LIST:
        return _list_reject(refusal, code, time_ns, text)
    other = order if refusal.reason == Reason.DUPLICATE_CLIENT_ORDER_ID else None
    status = (tags.ORD_STATUS, REJECTED if other is None else status_of(other))
    outcome = (tags.EXEC_ID, exec_id), (tags.EXEC_TYPE, REJECTED), status, code
    return _without_order(refusal.named[0], account, [*outcome, *end])


def _list_reject(refusal: Refusal, code: Field, time_ns: int, text: str) -> Outgoing:
    """One ListStatus for all its orders, since a report has one MsgSeqNum."""
    zeros = [(tag, 0) for tag in (tags.LEAVES_QTY, tags.CXL_QTY, tags.AVG_PX)]
    of_each: list[Field] = [(tags.CUM_QTY, 0), (tags.ORD_STATUS, REJECTED), *zeros, code]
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
    return str(order.order_id), status_of(order)


def _cancel_reject(refusal: Refusal, order: OrderState | None) -> list[Field]:
    reason = _DUPLICATE if refusal.reason == Reason.DUPLICATE_CLIENT_ORDER_ID else OTHER
    if refusal.reason == Reason.UNKNOWN_ORDER:
        reason = _UNKNOWN_ORDER if order is None else _TOO_LATE
    order_id, status = (refusal.order or (NO_ORDER, REJECTED)) if order is None else id_and_status(order)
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
    reason = OTHER if refusal.reference in (orders.ONE_SYMBOL, orders.ALL_ORDERS) else _NOT_SUPPORTED
    return [
        (tags.CL_ORD_ID, named.client_order_id),
        (tags.ORDER_ID, exec_id),
        (tags.MASS_CANCEL_REQUEST_TYPE, refusal.reference),
        (tags.MASS_CANCEL_RESPONSE, _MASS_CANCEL_REJECTED),
        (tags.MASS_CANCEL_REJECT_REASON, _UNKNOWN_SECURITY if refusal.reason == Reason.UNKNOWN_SYMBOL else reason),
        (tags.SYMBOL, named.symbol),
        (tags.SIDE, named.side),
    ]
