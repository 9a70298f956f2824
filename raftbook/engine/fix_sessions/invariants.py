# Compiled with mypyc.
"""The invariants of sessions. A failure is an AssertionError that names the invariant."""

from typing import TYPE_CHECKING

from raftbook.engine.book.order import Order
from raftbook.engine.fix_sessions.table import forget_time
from raftbook.vocabulary.event_bytes import decode_report
from raftbook.vocabulary.types import MOST_SESSIONS, MOST_SESSIONS_OF_ACCOUNT, SESSIONS_LEVEL
from raftbook.vocabulary.yielding import let_others_run

if TYPE_CHECKING:
    from raftbook.engine.fix_sessions.session import EngineSession
    from raftbook.engine.fix_sessions.table import Sessions
    from raftbook.engine.state.state import State


def check_sessions(state: State, sessions: Sessions) -> None:
    """Checks the invariants of all sessions. O(reports and names)."""
    everyone = [*sessions.by_id.values()]
    _require(sessions.last_id == 0 or state.feature_level >= SESSIONS_LEVEL, "sessions need their feature level")
    _require(len(everyone) <= MOST_SESSIONS, "the number of sessions is limited")
    _require((state.writer.observer is sessions) == bool(everyone), "sessions hear of events while there are any")
    by_account: dict[str, list[EngineSession]] = {}
    for session_id, session in sessions.by_id.items():
        _require(session_id == session.session_id <= sessions.last_id, "a session has an id that was given out")
        by_account.setdefault(session.account, []).append(session)
    _require(by_account == sessions.by_account, "every session is listed by its account")
    for session in everyone:
        _require(len(by_account[session.account]) <= MOST_SESSIONS_OF_ACCOUNT, "an account's sessions are limited")
        found = sessions.find(session.account, session.suffix, session.session_type)
        _require(found is session, "no two sessions have the same name")
        _check_connection(state, session)
        _check_reports(state, session)
        _require(sessions.has_pools or session.outbox.count <= sessions.share, "a session keeps its share of reports")
        _check_marks(session)
        is_limited = sessions.has_pools and session.outbox.sends_reports
        most = sessions.pools.most_numbered if is_limited else None
        _require(session.outbox.most_numbered in (None, most), "only a mark for reports has a limit, from level 5 on")
        _check_names(state, session)
    owned = [order_id for session in everyone for order_id in session.live]
    _require(len(owned) == len(dict.fromkeys(owned)), "a live order has one session, which is of its account")
    _require(sessions.report_count == sum(one.outbox.count for one in everyone), "the reports are counted")
    _require(sessions.report_count <= max(sessions.pools.most_in_all, MOST_SESSIONS), "the reports are limited")
    times = [forget_time(session) for session in everyone]
    earliest = min([time for time in times if time is not None], default=None)
    _require(sessions.forget_at == earliest, "the next session is forgotten in time")


def _require(condition: bool, invariant: str) -> None:
    if not condition:
        raise AssertionError(f"broken invariant: {invariant}")


def _check_connection(state: State, session: EngineSession) -> None:
    is_connected = session.connected_at is not None
    _require(is_connected == (session.ticket is not None), "a connection has a node and a socket")
    has_terms = session.cancel_on_disconnect or session.outbox.sends_reports
    _require(is_connected or not has_terms, "only a connection sends reports, or cancels orders at its end")
    is_idle = not is_connected and session.open_orders == 0
    _require(is_idle == (session.idle_since is not None), "a session without connection and orders is idle")
    _require((session.idle_since or 0) <= state.writer.time, "a session is idle since a time in the past")


def _check_reports(state: State, session: EngineSession) -> None:
    outbox = session.outbox
    _require(outbox.first >= 1, "an outbox has the latest reports")
    previous = (0, 0)
    for raw in outbox.all_reports():
        let_others_run()
        try:
            report = decode_report(raw)
        except ValueError as error:
            raise AssertionError(f"broken invariant: a report can be read ({error})") from error
        place = (report.log_index, report.event_number)
        is_in_order = previous[0] < place[0] or (previous[0] == place[0] and previous[1] <= place[1])
        _require(is_in_order and report.log_index <= state.writer.log_index, "reports are in the order of the log")
        order = report.order
        is_own = order is None or (order.account == session.account and order.symbol in state.books)
        _require(is_own, "a report is about an order of the session's account")
        previous = place


def _check_marks(session: EngineSession) -> None:
    outbox = session.outbox
    next_number, next_report = outbox.lost_below, 0
    for number, report, count in outbox.spans:
        let_others_run()
        _require(number >= next_number, "an outgoing number has one meaning")
        _require(next_report in (0, report), "every report gets one outgoing number, in turn")
        next_number, next_report = number + count, report + count
        _require(next_report > outbox.first, "a mark is dropped with its last report")
    _require(outbox.mark_number >= next_number, "an outgoing number has one meaning")
    _require(next_report in (0, outbox.mark_report), "every report gets one outgoing number, in turn")
    _require(outbox.mark_report <= outbox.end, "only reports that exist have a number")


def _check_names(state: State, session: EngineSession) -> None:
    _require(not session.is_drop_copy or not session.names, "a drop copy has no orders")
    expected: dict[str, int] = {}
    name_count = live_count = 0
    for order_id, name in session.current.items():
        let_others_run()
        _require(session.names.get(name) == order_id, "an order is found by its current name")
        order = state.registry.orders.get(order_id)
        if isinstance(order, Order):
            is_own = session.live.get(order_id) is order and order.account.name == session.account
            _require(is_own, "a live order has one session, which is of its account")
            first_name = order.client_order_id.decode()
            expected[first_name] = expected[name] = order_id
            name_count += 1 if name == first_name else 2
            live_count += 1
    _require(live_count == session.open_orders, "a session counts its live orders")
    earliest = session.outbox.first
    for report, name in session.retired:
        let_others_run()
        _require(earliest <= report < session.outbox.end, "a name is retired with a report that is kept")
        earliest = report
        expected[name] = session.names.get(name) or 0
        _require(0 < expected[name] <= state.registry.last_order_id, "a name belongs to an order")
    is_complete = expected == dict(session.names.items()) and name_count + len(session.retired) == len(expected)
    _require(is_complete, "a name is that of one live order, or is retired once")
