# Compiled with mypyc.
"""Turns the reports that the engine stores for a session into messages, using only standard FIX 4.4.

Messages depend only on replicated state, so every node builds the same ones, also in a resend. There are two
exceptions. Routing fields that are not in the Raft log are known only to the connection that received them. And a
resent reject lacks the OrderID once the engine has dropped that order's earlier reports.
"""

from collections.abc import Mapping, Sequence
from typing import Final, final

from raftbook.extras.fix.codec import kinds, orders, tags
from raftbook.extras.fix.codec.codec import (
    SOH,
    Field,
    Numbered,
    Outgoing,
    encoded,
    outgoing,
    time_text,
    written,
)
from raftbook.extras.fix.codec.echoes import LABEL_PREFIX, Routes, fields_in, label_of
from raftbook.extras.fix.protocol.executions import (
    OTHER,
    REJECTED,
    REPLACED_TO_ZERO,
    SIDE_VALUES,
    STATUS,
    STATUS_EXEC_ID,
    ExecutionText,
    as_filled,
    is_execution,
    is_filled_by_replace,
    route_of,
    standing,
    status_of,
)
from raftbook.extras.fix.protocol.notes import label_in, read_note
from raftbook.extras.fix.protocol.requests import Named, Refusal
from raftbook.extras.fix.protocol.service import Reject
from raftbook.formats.json.numbers import decimal_text
from raftbook.queries.kept_session import KeptSession
from raftbook.vocabulary.command_bytes import decode_command
from raftbook.vocabulary.commands import CancelAll, CorrectTrade, NewList, NewOrder
from raftbook.vocabulary.event_bytes import decode_report, encode_plain
from raftbook.vocabulary.events import OrderState, SessionReport
from raftbook.vocabulary.readers.encoded_orders import changed_order
from raftbook.vocabulary.records import Instrument
from raftbook.vocabulary.types import EventKind, OrderStatus, Reason, Side

NO_ORDER: Final = "NONE"
"""The OrderID (37) in a report that refers to no existing order."""
LOOK_BACK: Final = 1_000
"""How many recent reports are searched for an OrigClOrdID that the engine does not know."""
_LONGEST_CHAIN: Final = 16
_MOST_REFUSED_NAMES: Final = 2 * LOOK_BACK
_LABEL_PREFIX: Final = LABEL_PREFIX.encode()
_NOT_IN_TIME: Final = "the venue could not execute the request in time; send a new one if you still want it"
_NOT_CURRENT: Final = "the request does not name the current ClOrdID of the order; send it again with this OrigClOrdID"
_NOTHING_TRADED: Final[list[Field]] = [(tags.LEAVES_QTY, 0), (tags.CUM_QTY, 0), (tags.AVG_PX, 0)]
_REJECTED_STATE: Final = written([(tags.ORD_STATUS, REJECTED), *_NOTHING_TRADED])
_DONE: Final = 3
"""The OrdStatus (39) of an order that ended so long ago that the exchange has forgotten how."""
_TRADE_CANCEL: Final = "H"
"""A value of ExecType (150)."""
_STATE_TAGS: Final = frozenset(
    map(str, (tags.ORD_STATUS, tags.ORDER_QTY, tags.CASH_ORDER_QTY, tags.LEAVES_QTY, tags.CUM_QTY, tags.AVG_PX))
)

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
    Reason.POSITION_LIMIT: 3,
    Reason.TOO_MANY_MATCHES: 3,
    Reason.EXPIRED: 4,
    Reason.DUPLICATE_CLIENT_ORDER_ID: 6,
    Reason.SUBMISSION_EXPIRED: 8,
    Reason.INVALID_ORDER: 11,
    **{reason: 13 for reason in Reason if reason.startswith(("quantity_", "display_quantity_"))},
    orders.FORBIDDEN: 15,
}
"""Maps a rejection reason to its OrdRejReason (103)."""


@final
class _RefusedNames:
    """The ClOrdIDs of the refused cancels and replaces among the reports numbered `_first` to `_end - 1`."""

    __slots__ = ("_end", "_first", "names")

    def __init__(self) -> None:
        self.names: set[str] = set()
        self._first = self._end = 1

    def cover(self, report_number: int) -> None:
        """Extends the covered range to this report. Starts over after a gap, or if there are too many ClOrdIDs."""
        if report_number > self._end or len(self.names) >= _MOST_REFUSED_NAMES:
            self.names.clear()
            self._first = self._end = report_number
        if report_number == self._end:
            self._end += 1

    def may_have(self, name: str, oldest: int) -> bool:
        """Returns False only if it is certain that no report since number `oldest` refused this ClOrdID."""
        return oldest < self._first or name in self.names


@final
class Reports:
    """Builds a session's messages from its stored reports.

    Each call passes the engine's session record (`kept`), since installing a Raft snapshot replaces that object.
    """

    __slots__ = ("_account", "_executions", "_filled", "_is_drop_copy", "_refused", "_searched_end", "routes")

    def __init__(self, kept: KeptSession) -> None:
        self._account = kept.account
        self._is_drop_copy = kept.is_drop_copy
        self.routes = Routes()
        self._executions = ExecutionText(self.routes, is_drop_copy=kept.is_drop_copy)
        self._filled: dict[int, int] = {}
        """Maps order id to report number, for the orders that show as Filled because a replace left nothing open."""
        self._searched_end = 0
        self._refused = _RefusedNames()

    def numbered(
        self, number: int, kept: KeptSession, report_number: int, instruments: Mapping[str, Instrument]
    ) -> Numbered:
        """Builds the message for a stored report, with MsgSeqNum `number`. The report must still be stored."""
        raw = kept.report(report_number)
        self._refused.cover(report_number)
        if is_execution(raw):
            body = self._executions.report(raw, kept, instruments)
            return Numbered(number, kinds.EXECUTION_REPORT, body, self._executions.time_ns)
        report = decode_report(raw)
        route, message = self._answer_in(report, kept, report_number, instruments)
        return Numbered(number, message.kind, encoded(route + message.body), report.timestamp)

    def as_reported(
        self,
        order: OrderState,
        kept: KeptSession,
        instruments: Mapping[str, Instrument],
        at: SessionReport | None = None,
    ) -> OrderState:
        """Returns the order as FIX shows it, less the fills busted so far or, with `at`, busted up to that report."""
        if at is None:
            taken_back = kept.taken_back(order.order_id)
        else:
            taken_back = kept.taken_back(order.order_id, at.log_index, at.event_number)
        return standing(self._filled_if_replaced(order, kept), taken_back, instruments[order.symbol])

    def _filled_if_replaced(self, order: OrderState, kept: KeptSession) -> OrderState:
        """Returns the order with the status Filled if it was canceled only because a replace left nothing open."""
        if order.status is not OrderStatus.CANCELED or not order.filled_quantity:
            return order
        end = kept.end_of_reports
        while (number := kept.last_report_with([REPLACED_TO_ZERO], self._searched_end, end)) is not None:
            report, end = decode_report(kept.report(number)), number
            if report.order is not None and is_filled_by_replace(report):
                self._filled[report.order.order_id] = number
        self._searched_end = kept.end_of_reports
        if len(self._filled) > 2 * (kept.end_of_reports - kept.first_report):
            self._filled = {order_id: at for order_id, at in self._filled.items() if at >= kept.first_report}
        return as_filled(order) if order.order_id in self._filled else order

    def _answer_in(
        self, report: SessionReport, kept: KeptSession, report_number: int, instruments: Mapping[str, Instrument]
    ) -> tuple[str, Outgoing]:
        """Returns (routing fields, message) for a report such as a reject, a mass cancel or a trade bust."""
        order = None if report.order is None else self.as_reported(report.order, kept, instruments, report)
        if report.kind is EventKind.FILL_CORRECTED:
            route = "" if order is None or self._is_drop_copy else route_of(order, self.routes)
            return route, _trade_cancel(report, kept.report(report_number), order, self._account, instruments)
        if report.note is None and report.command is None:
            assert order is not None, "all other reports answer a copy of an order"
            name, asked = report.name or order.client_order_id, order.client_order_id
            route = self.routes.by_request.get(asked) or route_of(order, self.routes)
            return route, status_report(order, report.timestamp, instruments[order.symbol], name, (), asked)
        exec_id = f"{report.log_index}-{report.event_number}"
        if report.command is not None and report.canceled_count is not None:
            command = decode_command(report.command)
            assert isinstance(command, CancelAll)
            return self._route_of(report, report.name or ""), _mass_cancel_report(command, report, exec_id)
        refused = _refused_in(report)
        if isinstance(refused, Reject):
            return self._route_of(report, refused.number), refused.message()
        if refused.kind in _RESPONSE_TO:
            self._refused.names.add(refused.named[0].client_order_id)
        if refused.kind in _RESPONSE_TO and order is None and refused.order is None:
            earlier = _last_report_of(refused.reference or "", kept, report_number, self._refused)
            if earlier is not None and earlier.order is not None:
                order = self.as_reported(earlier.order, kept, instruments, report)
                detail = _NOT_CURRENT if refused.reason == Reason.UNKNOWN_ORDER else refused.detail
                refused = refused._replace(reference=earlier.name, detail=detail)
        message = _refusal_report(refused, exec_id, report.timestamp, self._account, order, instruments)
        request = refused.reference if refused.kind == kinds.NEW_ORDER_LIST else refused.named[0].client_order_id
        route = self._route_of(report, request or "")
        if not route and order is not None and refused.kind in _RESPONSE_TO:
            route = route_of(order, self.routes)
        return route, message

    def _route_of(self, report: SessionReport, request: str | int) -> str:
        """Returns a request's routing fields: from the stored report, or else from this connection's cache."""
        label = None if report.note is None else label_in(report.note)
        is_copy = report.reason == Reason.DUPLICATE_CLIENT_ORDER_ID  # Then the label is the original order's.
        if report.command is not None and report.command.find(_LABEL_PREFIX) >= 0 and not is_copy:
            command = decode_command(report.command)
            first = command.orders[0] if isinstance(command, NewList) else command
            label = first.label if isinstance(first, NewOrder) else None
        route = "" if label is None else self.routes.of_label(label)
        return route or self.routes.by_request.get(request, "")


def messages_of(kept: KeptSession, instruments: Mapping[str, Instrument]) -> list[Outgoing]:
    """Returns the messages for all stored reports of the session."""
    reports = Reports(kept)
    found = [reports.numbered(0, kept, number, instruments) for number in range(kept.first_report, kept.end_of_reports)]
    return [Outgoing(report.kind, report.body.decode("latin-1")) for report in found]


def _last_report_of(name: str, kept: KeptSession, report_number: int, seen: _RefusedNames) -> SessionReport | None:
    """Returns the last ExecutionReport before `report_number` of the order that the ClOrdID `name` refers to.

    The engine cannot find an order by a superseded ClOrdID, or by the ClOrdID of a refused replace. So this follows the
    chain of requests back through the last LOOK_BACK reports, and decodes only the reports of that chain.
    """
    oldest, end = max(kept.first_report, report_number - LOOK_BACK), report_number
    if kept.order_id_of(name) is None and not seen.may_have(name, oldest):
        return None  # No stored report has this ClOrdID, so skip the search.
    order: OrderState | None = None
    marks, steps = _marks_of(name), 0
    while order is None:
        number = kept.last_report_with(marks, oldest, end)
        steps += 1
        if number is None or steps > _LONGEST_CHAIN:
            return None
        raw, end = kept.report(number), number
        report = decode_report(raw)
        if is_execution(raw):
            order = report.order if name in (report.name, report.former_name) else None
        elif report.kind is EventKind.FILL_CORRECTED:
            steps -= 1  # A trade bust is not part of the chain of requests.
        elif report.note is not None or (report.command is not None and report.canceled_count is None):
            refused = _refused_in(report)
            if isinstance(refused, Refusal) and refused.kind in _RESPONSE_TO and refused.named[0][0] == name:
                order, name = report.order, refused.reference or ""
                marks = _marks_of(name)
    marks, end = [encode_plain(order.order_id) + encode_plain(order.client_order_id)], report_number
    while (number := kept.last_report_with(marks, oldest, end)) is not None:
        raw, end = kept.report(number), number
        if is_execution(raw):
            return decode_report(raw)
    return None


def _marks_of(name: str) -> list[bytes]:
    """Returns the byte patterns with which a ClOrdID appears in an encoded report: as a field, or in a refusal."""
    return [encode_plain(name), f"{SOH}{name}{SOH}{SOH}".encode()]


# --- Orders ----------------------------------------------------------------------------------------------------------


def no_order_report(named: Named, account: str, time_ns: int, reason: str | None, more: Sequence[Field]) -> Outgoing:
    """Returns the answer to a status request that has found no order."""
    code = _NO_SUCH_ORDER if reason == Reason.UNKNOWN_ORDER else _ORDER_REJECT_REASONS.get(reason or "")
    outcome = (tags.EXEC_ID, STATUS_EXEC_ID), (tags.EXEC_TYPE, STATUS)
    end = (tags.ORD_REJ_REASON, code), (tags.TRANSACT_TIME, time_text(time_ns)), (tags.TEXT, reason)
    return _without_order(named, account, _REJECTED_STATE, [*outcome, *end, *more])


def _without_order(named: Named, account: str, state: str, more: Sequence[Field]) -> Outgoing:
    names: list[Field] = [
        (tags.ORDER_ID, NO_ORDER),
        (tags.CL_ORD_ID, named.client_order_id),
        (tags.ACCOUNT, account),
        (tags.SYMBOL, named.symbol),
        (tags.SIDE, named.side),
    ]
    return Outgoing(kinds.EXECUTION_REPORT, written(names) + state + written(more))


def status_report(
    order: OrderState, time_ns: int, instrument: Instrument, name: str, more: Sequence[Field] = (), asked: str = ""
) -> Outgoing:
    """Returns an order's status under its current ClOrdID `name`. `asked` is the ClOrdID in the request."""
    names: list[Field] = [(tags.CL_ORD_ID, name), (tags.ORIG_CL_ORD_ID, None if asked == name else asked)]
    start = written([*names, (tags.EXEC_ID, STATUS_EXEC_ID), (tags.EXEC_TYPE, STATUS)])
    end = written([(tags.TRANSACT_TIME, time_text(time_ns)), *more])
    return Outgoing(kinds.EXECUTION_REPORT, start + ExecutionText().order(order, instrument).decode() + end)


def _trade_cancel(
    report: SessionReport, raw: bytes, order: OrderState | None, account: str, instruments: Mapping[str, Instrument]
) -> Outgoing:
    """Returns a Trade Cancel for this side of a busted trade. It repeats the fill, and shows the order without it."""
    command, fill = decode_command(report.command or b""), report.fill
    assert isinstance(command, CorrectTrade)
    assert fill is not None
    instrument, text = instruments[command.symbol or ""], ExecutionText()
    is_buy = (command.taker_side is Side.BUY) != fill.is_maker
    event_number = report.fill_event_number
    fill_id = None if event_number is None else f"{command.trade_log_index}-{event_number}{'B' if is_buy else 'S'}"
    start: list[Field] = [
        (tags.CL_ORD_ID, report.name),
        (tags.EXEC_ID, f"{report.log_index}-{report.event_number}"),
        (tags.EXEC_REF_ID, fill_id),
        (tags.EXEC_TYPE, _TRADE_CANCEL),
    ]
    if order is None:
        names: list[Field] = [
            (tags.ORDER_ID, command.maker_order_id if fill.is_maker else command.taker_order_id),
            (tags.ORD_STATUS, _DONE),
            (tags.ACCOUNT, account),
            (tags.SYMBOL, command.symbol),
            (tags.SIDE, SIDE_VALUES[Side.BUY if is_buy else Side.SELL]),
        ]
        state = written([*names, *_NOTHING_TRADED])
    else:
        state = text.order(order, instrument).decode()
    end = written([(tags.TRANSACT_TIME, time_text(report.timestamp)), (tags.TEXT, command.explanation)])
    return Outgoing(kinds.EXECUTION_REPORT, written(start) + state + text.fill(raw, instrument).decode() + end)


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


def _refused_in(report: SessionReport) -> Refusal | Reject:
    if report.note is not None:
        return read_note(report.note)
    assert report.command is not None
    return _refusal_of(report.command, report.name or "", report.reason or "", report.detail)


def _refusal_of(raw: bytes, name: str, reason: str, detail: str | None) -> Refusal:
    """Builds the Refusal for an encoded command that the engine rejected. `name` is the request's ClOrdID."""
    if (changed := changed_order(raw)) is not None:  # Fast path: many cancels arrive after their order has filled.
        is_cancel, original = changed
        kind = kinds.ORDER_CANCEL_REQUEST if is_cancel else kinds.ORDER_CANCEL_REPLACE_REQUEST
        return Refusal(kind, (Named(name),), original, reason, detail)
    command = decode_command(raw)
    if isinstance(command, NewOrder):
        amount = command.spend or command.proceeds
        tag, size = (tags.ORDER_QTY, command.quantity) if amount is None else (tags.CASH_ORDER_QTY, amount)
        echo = [(str(tag), decimal_text(size.mantissa, size.decimals))]
        order = Named(command.client_order_id, command.symbol, SIDE_VALUES[command.side])
        return Refusal(kinds.NEW_ORDER_SINGLE, (order,), label_of(echo), reason, detail)
    if isinstance(command, NewList):
        named = tuple([Named(one.client_order_id, one.symbol, SIDE_VALUES[one.side]) for one in command.orders])
        return Refusal(kinds.NEW_ORDER_LIST, named, command.client_list_id, reason, detail)
    assert isinstance(command, CancelAll), "FIX has no other requests"
    named = (Named(name, command.symbol, None if command.side is None else SIDE_VALUES[command.side]),)
    scope = orders.ALL_ORDERS if command.symbol is None else orders.ONE_SYMBOL
    return Refusal(kinds.ORDER_MASS_CANCEL_REQUEST, named, scope, reason, detail)


def _refusal_report(
    refusal: Refusal,
    exec_id: str,
    time_ns: int,
    account: str,
    order: OrderState | None,
    instruments: Mapping[str, Instrument],
) -> Outgoing:
    """Returns the reject message. `order` is the order to cancel or replace, or the one whose ClOrdID was reused."""
    detail = refusal.detail or (_NOT_IN_TIME if refusal.reason == Reason.SUBMISSION_EXPIRED else None)
    text = refusal.reason if detail is None else f"{refusal.reason}: {detail}"
    if refusal.kind in _RESPONSE_TO:
        return _cancel_reject(refusal, order, account, time_ns, text)
    end = (tags.TRANSACT_TIME, time_text(time_ns)), (tags.TEXT, text)
    if refusal.kind == kinds.ORDER_MASS_CANCEL_REQUEST:
        return outgoing(kinds.ORDER_MASS_CANCEL_REPORT, *_mass_cancel_reject(refusal, exec_id), *end)
    code = (tags.ORD_REJ_REASON, _ORDER_REJECT_REASONS.get(refusal.reason, OTHER))
    if refusal.kind == kinds.NEW_ORDER_LIST:
        return _list_reject(refusal, code, time_ns, text)
    if order is not None and refusal.reason == Reason.DUPLICATE_CLIENT_ORDER_ID:
        texts = ExecutionText().order(order, instruments[order.symbol]).decode().split(SOH)
        state = "".join([text + SOH for text in texts if text.partition("=")[0] in _STATE_TAGS])
    else:
        echo = [f"{tag}={value}{SOH}" for tag, value in fields_in(refusal.reference) if tag in _STATE_TAGS]
        state = "".join(echo) + _REJECTED_STATE
    outcome = (tags.EXEC_ID, exec_id), (tags.EXEC_TYPE, REJECTED), code
    return _without_order(refusal.named[0], account, state, [*outcome, *end])


def _list_reject(refusal: Refusal, code: Field, time_ns: int, text: str) -> Outgoing:
    """Returns one ListStatus that rejects all orders of a list. One stored report can become only one message."""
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


def _cancel_reject(refusal: Refusal, order: OrderState | None, account: str, time_ns: int, text: str) -> Outgoing:
    """Returns an OrderCancelReject. It uses a fast format string, since orders often fill before their cancels."""
    reason = _DUPLICATE if refusal.reason == Reason.DUPLICATE_CLIENT_ORDER_ID else OTHER
    if refusal.reason == Reason.UNKNOWN_ORDER:
        reason = _UNKNOWN_ORDER if order is None else OTHER if order.leaves_quantity else _TOO_LATE
    order_id, status = (refusal.order or (NO_ORDER, REJECTED)) if order is None else id_and_status(order)
    name = refusal.named[0].client_order_id
    names = f"11={name}\x01" if name else ""  # ClOrdID
    if refusal.reference:
        names += f"41={refusal.reference}\x01"  # OrigClOrdID
    body = (
        f"37={order_id}\x01{names}"  # OrderID
        f"39={status}\x01"  # OrdStatus
        f"434={_RESPONSE_TO[refusal.kind]}\x01"  # CxlRejResponseTo
        f"102={reason}\x01"  # CxlRejReason
        f"1={account}\x01"  # Account
        f"60={time_text(time_ns)}\x01"  # TransactTime
        f"58={text}\x01"  # Text
    )
    return Outgoing(kinds.ORDER_CANCEL_REJECT, body)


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
