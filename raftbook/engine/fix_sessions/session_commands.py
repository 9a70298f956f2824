# Compiled with mypyc.
"""The commands of FIX sessions. A node submits them for its clients. The leader submits them for failed nodes.

A command names the connection that it is for. If the session has a newer connection, the command does nothing. This
fences off a node that was frozen or partitioned, and old commands that were still in an intake.
"""

from typing import TYPE_CHECKING, Final

from raftbook.engine.book.order import Order
from raftbook.engine.fix_sessions.table import forget_time
from raftbook.engine.orders.list_commands import new_list, requests_of
from raftbook.engine.orders.order_commands import (
    cancel_all,
    cancel_order,
    new_order,
    order_of_same_generation,
    refuse_change,
)
from raftbook.engine.orders.replace_commands import replace_order
from raftbook.engine.trading.mass_endings import cancel_groups
from raftbook.vocabulary.codes import (
    CANCEL_ORDER,
    CANCEL_REJECTED,
    COMMAND_REJECTED,
    LIST_REJECTED,
    NEW_ORDER,
    NONE,
    ORDER_REJECTED,
    REPLACE_ORDER,
    REPLACE_REJECTED,
    SESSION_CHANGED,
    SESSION_FORGOTTEN,
    SESSION_REJECTED,
)
from raftbook.vocabulary.command_bytes import decode_command, decode_of_session
from raftbook.vocabulary.commands import (
    NOT_OF_SESSION,
    CancelAll,
    Malformed,
    NewList,
    SessionControl,
    SessionLogoff,
    SessionLogon,
    SessionRefusal,
    SessionRequest,
)
from raftbook.vocabulary.event_bytes import array_head, order_names
from raftbook.vocabulary.types import Reason, SessionAction

if TYPE_CHECKING:
    from mypy_extensions import i64

    from raftbook.engine.fix_sessions.request import RequestOfSession
    from raftbook.engine.fix_sessions.session import EngineSession
    from raftbook.engine.fix_sessions.table import Sessions
    from raftbook.engine.state.request import EngineRequest
    from raftbook.engine.state.state import State
    from raftbook.vocabulary.commands import SessionMark

NAME_IN_USE: Final = "this session has used the name before; give each request a name of its own"
_NO_SUCH_ORDER: Final = "this session has no such order; name one of its own by its current or its first name"
_NO_ORDERS: Final = array_head(0)


def execute_for_session(state: State, sessions: Sessions, raw: bytes, begin: i64, end: i64) -> Order | bytes | None:
    """Executes a command for which `is_of_session` is true. A request returns the result of its inner command."""
    if sessions.request.read(raw, begin, end):
        return _request(state, sessions, sessions.request)
    command = decode_of_session(raw[begin:end])
    assert not isinstance(command, SessionRequest), f"a valid request was refused: {command}"
    if isinstance(command, Malformed):
        _refuse_malformed(state, command)
    elif isinstance(command, SessionLogon):
        _logon(state, sessions, command)
    elif isinstance(command, SessionControl):
        _control(state, sessions, command)
    elif (session := _connected(state, sessions, command.session_id, command.connection)) is None:
        return None
    elif isinstance(command, SessionRefusal):
        session.next_incoming = max(session.next_incoming, command.next_incoming)
        sessions.add_note(state.writer, session, command.note)
        _tell(state, session, SESSION_CHANGED)
    elif isinstance(command, SessionLogoff):
        _logoff(state, sessions, session, command)
    else:
        _mark(state, sessions, session, command)
    return None


def _connected(state: State, sessions: Sessions, session_id: int, connection: int) -> EngineSession | None:
    """Returns the session, or rejects the command and returns None if it is unknown or the connection is stale."""
    session = sessions.by_id.get(session_id)
    if session is None:
        _reject(state, Reason.UNKNOWN_SESSION)
    elif session.connected_at is None or session.connection != connection:
        _reject(state, Reason.STALE_CONNECTION)
        return None
    return session


def forget_idle_sessions(state: State, sessions: Sessions) -> None:
    """Forgets the sessions that have been idle too long, in id order. O(1) if none is due.

    Freeing a session's reports takes time. So once many reports are freed, the other due sessions wait for the next
    entry.
    """
    if sessions.forget_at is not None and sessions.forget_at <= state.writer.time:
        fewest = sessions.report_count - sessions.pools.spare_of_one
        for session in [*sessions.by_id.values()]:
            if sessions.has_pools and sessions.report_count <= fewest:
                break
            time = forget_time(session)
            if time is not None and time <= state.writer.time:
                _forget(state, sessions, session)
        sessions.find_forget_time()


def _reject(state: State, reason: Reason) -> None:
    state.writer.changed(SESSION_REJECTED, reason)


def _tell(state: State, session: EngineSession, kind: int) -> None:
    state.writer.changed(kind, session.record())


# Connections.


def _logon(state: State, sessions: Sessions, command: SessionLogon) -> None:
    session = sessions.find(command.account, command.suffix, command.session_type)
    reason = _refusal_of_logon(state, sessions, session, command)
    if reason is not None:
        _reject(state, reason)
        return
    if session is None:
        if not sessions.has_room_for(command.account, command.session_type):
            idle = sessions.giving_way_to(command.account, command.session_type, state.writer.time)
            assert idle is not None, "otherwise the logon is refused"
            _forget(state, sessions, idle)
            sessions.find_forget_time()
        session = sessions.create(state, command.account, command.suffix, command.session_type)
    elif command.next_outgoing is not None:
        session.outbox.mark(command.next_outgoing, False)
        session.ended_orderly = True
    elif session.connected_at is not None:
        _end_connection(state, sessions, session, None, False)
    if command.resets:
        session.reset()
    session.connection = command.connection + 1
    session.connected_at = command.origin
    session.ticket = command.ticket
    session.cancel_on_disconnect = command.cancel_on_disconnect
    sessions.note_idleness(state.writer, session)
    _tell(state, session, SESSION_CHANGED)


def _refusal_of_logon(
    state: State, sessions: Sessions, session: EngineSession | None, command: SessionLogon
) -> Reason | None:
    if state.is_late(command.not_after):
        return Reason.SUBMISSION_EXPIRED
    if command.connection != (0 if session is None else session.connection):
        return Reason.STALE_CONNECTION
    if command.next_outgoing is not None:
        if session is None or not session.is_held_by(command.origin, command.ticket):
            return Reason.STALE_CONNECTION
        return None if session.outbox.allows(command.next_outgoing) else Reason.WRONG_NUMBER
    if session is None:
        may_create = sessions.may_create(command.account, command.session_type, state.writer.time)
        return None if may_create else Reason.TOO_MANY_SESSIONS
    return Reason.WRONG_NUMBER if session.awaits_reset and not command.resets else None


def _mark(state: State, sessions: Sessions, session: EngineSession, command: SessionMark) -> None:
    if not session.outbox.allows(command.next_outgoing):
        _reject(state, Reason.WRONG_NUMBER)
        return
    session.next_incoming = max(session.next_incoming, command.next_incoming)
    most_numbered = sessions.pools.most_numbered if sessions.has_pools else None
    session.outbox.mark(command.next_outgoing, command.sends_reports, most_numbered)
    _tell(state, session, SESSION_CHANGED)


def _logoff(state: State, sessions: Sessions, session: EngineSession, command: SessionLogoff) -> None:
    if command.next_outgoing is not None and not session.outbox.allows(command.next_outgoing):
        _reject(state, Reason.WRONG_NUMBER)
        return
    session.next_incoming = max(session.next_incoming, command.next_incoming or 1)
    _end_connection(state, sessions, session, command.next_outgoing, command.is_orderly)
    _tell(state, session, SESSION_CHANGED)


def _control(state: State, sessions: Sessions, command: SessionControl) -> None:
    session = sessions.get(command.session_id)
    if state.is_late(command.not_after):
        _reject(state, Reason.SUBMISSION_EXPIRED)
        return
    if session is None:
        _reject(state, Reason.UNKNOWN_SESSION)
        return
    if command.refuses_loss and any(session.risks_of(command.action)):
        _reject(state, Reason.REPORTS_AT_RISK)
        return
    if session.connected_at is not None:
        _end_connection(state, sessions, session, None, False)
    if command.action == SessionAction.FORGET:
        _forget(state, sessions, session)
        sessions.find_forget_time()
        return
    if command.action == SessionAction.RESET:
        session.reset()
    _tell(state, session, SESSION_CHANGED)


def _end_connection(
    state: State, sessions: Sessions, session: EngineSession, next_outgoing: int | None, is_orderly: bool
) -> None:
    """Ends the session's connection.

    Without `next_outgoing`, it assumes that the node has used every outgoing number that its last mark allows.
    """
    session.outbox.mark(next_outgoing or session.outbox.limit, False)
    session.connection += 1
    session.connected_at = None
    session.ticket = None
    session.ended_orderly = is_orderly
    if session.cancel_on_disconnect:
        session.cancel_on_disconnect = False
        of_account = state.registry.groups_of(session.account, None)
        cancel_groups(state, [own for own in of_account if own.session_id == session.session_id], Reason.DISCONNECTED)
    sessions.note_idleness(state.writer, session)


def _forget(state: State, sessions: Sessions, session: EngineSession) -> None:
    sessions.remove(state, session)
    _tell(state, session, SESSION_FORGOTTEN)


# Requests.


def _request(state: State, sessions: Sessions, command: RequestOfSession) -> Order | bytes | None:
    """Executes a session's request. Costs as much as its command, plus O(sessions of the account) per report."""
    session = _connected(state, sessions, command.session_id, command.connection)
    if session is None:
        return None
    next_incoming: int = command.next_incoming
    if next_incoming <= session.next_incoming:
        _reject(state, Reason.WRONG_NUMBER)
        return None
    session.next_incoming = next_incoming
    sessions.asker = session
    state.registry.session_id = session.session_id
    named = _carry_out(state, sessions, session, command)
    sessions.asker = None
    state.registry.session_id = NONE
    sessions.to_rename = NONE
    return named


def _carry_out(
    state: State, sessions: Sessions, session: EngineSession, command: RequestOfSession
) -> Order | bytes | None:
    request = state.request
    try:
        number = request.read(command.raw, command.begin, command.end, None)
    except ValueError, IndexError:
        fault = decode_command(command.command, state.feature_level)
        assert isinstance(fault, Malformed), f"a valid command was refused: {fault}"
        _refuse_malformed(state, fault)
        return None
    if number in (NEW_ORDER, CANCEL_ORDER, REPLACE_ORDER):
        if not _may_act_for(session, request.account):
            _refuse_malformed(state, NOT_OF_SESSION)
            return None
        if number == NEW_ORDER:
            return _new_order(state, session, request)
        return _change_order(state, sessions, session, command, number == CANCEL_ORDER)
    inner = request.command()
    if isinstance(inner, NewList) and _may_act_for(session, inner.account):
        return _new_list(state, session, inner)
    if isinstance(inner, CancelAll) and _may_act_for(session, inner.account):
        state.refusal = CANCEL_REJECTED
        book = state.catalog.find(inner.symbol or "")
        if state.is_late(inner.not_after):
            state.refuse(Reason.SUBMISSION_EXPIRED, None, book)
        else:
            cancel_all(state, inner)
    else:
        _refuse_malformed(state, inner if isinstance(inner, Malformed) else NOT_OF_SESSION)
    return None


def _may_act_for(session: EngineSession, account: str) -> bool:
    return account == session.account and not session.is_drop_copy


def _refuse_malformed(state: State, fault: Malformed) -> None:
    state.request.original = fault
    state.writer.refused(COMMAND_REJECTED, state.request, Reason.MALFORMED, fault.detail, None, None)


def _other_order(state: State, session: EngineSession, new: EngineRequest) -> int:
    """Returns the id of another order of the session whose name is the new order's client order id, or NONE.

    If that name is also the other order's client order id, it returns NONE too: the usual duplicate check (rule 12)
    handles this case.
    """
    order_id = session.names.get(new.client_order_id.decode())
    if order_id is None:
        return NONE
    known = order_of_same_generation(state, new)
    return NONE if known is not None and known.order_id == order_id else order_id


def _new_order(state: State, session: EngineSession, request: EngineRequest) -> Order | bytes | None:
    order_id = _other_order(state, session, request)
    if order_id == NONE:
        return new_order(state, request)
    other = state.registry.orders.get(order_id)
    state.writer.refused(ORDER_REJECTED, request, Reason.DUPLICATE_CLIENT_ORDER_ID, NAME_IN_USE, request.book, other)
    return other


def _new_list(state: State, session: EngineSession, command: NewList) -> bytes:
    for new in requests_of(state, command):
        order_id = _other_order(state, session, new)
        if order_id != NONE:
            other = state.registry.orders.get(order_id)
            detail = f"order {new.in_list.place + 1} ({new.client_order_id.decode()}): {NAME_IN_USE}"
            state.writer.refused(
                LIST_REJECTED, state.request, Reason.DUPLICATE_CLIENT_ORDER_ID, detail, new.book, other
            )
            return _NO_ORDERS
    return new_list(state, command)


def _change_order(
    state: State, sessions: Sessions, session: EngineSession, command: RequestOfSession, is_cancel: bool
) -> Order | bytes | None:
    request = state.request
    kind = CANCEL_REJECTED if is_cancel else REPLACE_REJECTED
    known = _named_order(state, session, request)
    if command.name is not None and command.name in session.names:
        return refuse_change(state, kind, Reason.DUPLICATE_CLIENT_ORDER_ID, known, NAME_IN_USE)
    if known is None:
        return refuse_change(state, kind, Reason.UNKNOWN_ORDER, None, _NO_SUCH_ORDER)
    if isinstance(known, Order):
        field = _other_field(command.terms, known)
        if field is not None:
            detail = f"the order has another {field}, which cannot change; cancel it, and enter a new one"
            return refuse_change(state, kind, Reason.INVALID_ORDER, known, detail)
        sessions.to_rename = known.order_id
    request.known_order = known
    return cancel_order(state, request) if is_cancel else replace_order(state, request)


def _named_order(state: State, session: EngineSession, request: EngineRequest) -> Order | bytes | None:
    """The session's order that a cancel or replace names: by its id, its current name or its first name."""
    name = request.client_order_id.decode()
    order_id: int = request.order_id
    if name:
        order_id = session.names.get(name) or NONE
    known = state.registry.orders.get(order_id)
    if known is None or order_id not in session.current:
        return None
    if not name or name == session.current[order_id]:
        return known
    first_name = known.client_order_id if isinstance(known, Order) else order_names(known)[1]
    return known if first_name == request.client_order_id else None


def _other_field(command: SessionRequest, order: Order) -> str | None:
    """Returns the name of a field in which the request differs from the order, or None."""
    if command.symbol is not None and command.symbol != order.symbol:
        return "symbol"
    if command.side is not None and int(command.side) != order.side:
        return "side"
    if command.order_type is not None and int(command.order_type) != order.order_type:
        return "type"
    if command.time_in_force is not None and int(command.time_in_force) != order.time_in_force:
        return "time in force"
    if command.post_only is not None and command.post_only != order.post_only:
        return "post-only flag"
    if command.self_trade_prevention is not None and int(command.self_trade_prevention) != order.self_trade_prevention:
        return "self-trade prevention"
    percent = None if order.tail is None else order.tail.fields.get("trailing_percent")
    if command.trailing_percent is not None and command.trailing_percent.in_lowest_terms() != percent:
        return "trailing percent"
    return None
