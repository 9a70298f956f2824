# Compiled with mypyc.
"""Sessions in a snapshot. vocabulary/snapshot_rows.py declares the shape, and invariants.py checks what is restored."""

from typing import TYPE_CHECKING

from raftbook.engine.book.order import Order
from raftbook.engine.fix_sessions.session import EngineSession
from raftbook.vocabulary.snapshot_rows import SessionRow, plain, read_row, write_row
from raftbook.vocabulary.yielding import let_others_run

if TYPE_CHECKING:
    from raftbook.engine.fix_sessions.table import Sessions
    from raftbook.engine.state.state import State
    from raftbook.vocabulary.snapshot_rows import PlainValue


def rows_of_sessions(sessions: Sessions, level: int) -> list[PlainValue]:
    """Returns the snapshot rows of all sessions. O(reports + names log names)."""
    return [_row_of(session, level) for session in sessions.by_id.values()]


def _row_of(session: EngineSession, level: int) -> list[PlainValue]:
    outbox = session.outbox
    reports: list[PlainValue] = [*outbox.all_reports()]
    row: list[PlainValue] = [
        plain(session.record(), level),
        reports,
        [[*span] for span in outbox.spans],
        outbox.lost_below,
        [[order_id, name] for order_id, name in sorted(session.current.items())],
        [[report, name, session.names[name]] for report, name in session.retired],
        outbox.most_numbered,
    ]
    return write_row(SessionRow, row, level)


def restore_sessions(state: State, sessions: Sessions, last_id: int, rows: list[object]) -> None:
    """Restores the sessions. Call this after the orders are restored. Raises ValueError for invalid rows."""
    restored = [_session_of(state, read_row(SessionRow, fields, state.feature_level)) for fields in rows]
    report_count = sum(session.outbox.count for session in restored)
    for session in restored:
        if session.session_id <= sessions.last_id:
            raise ValueError("snapshot: sessions must be sorted by id, each once")
        sessions.last_id = session.session_id
        sessions.add(state, session)
    if report_count != sessions.report_count:
        raise ValueError("snapshot: a session has more reports than it may keep")
    sessions.last_id = last_id
    sessions.find_forget_time()


def _session_of(state: State, row: SessionRow) -> EngineSession:
    record = row.record
    session = EngineSession(record.session_id, record.account, record.suffix, record.session_type)
    session.connection = record.connection
    session.connected_at = record.connected_at
    session.ticket = record.ticket
    session.cancel_on_disconnect = record.cancel_on_disconnect
    session.ended_orderly = record.ended_orderly
    session.next_incoming = record.next_incoming
    session.idle_since = record.idle_since
    outbox = session.outbox
    outbox.first = record.report_count + 1 - len(row.reports)
    outbox.end = outbox.first
    for raw in row.reports:
        outbox.add(raw)
    outbox.most_numbered = row.most_numbered
    outbox.mark_number = record.mark_number
    outbox.mark_report = record.mark_report
    outbox.sends_reports = record.sends_reports
    outbox.spans.extend(row.spans)
    outbox.lost_below = row.lost_below
    previous_id = 0
    for order_id, name in row.current:
        let_others_run()
        if order_id <= previous_id:
            raise ValueError(f"snapshot: the orders of session {record.session_id} must be sorted by id, each once")
        previous_id = order_id
        session.give_name(order_id, name)
        order = state.registry.orders.get(order_id)
        if isinstance(order, Order):
            session.live[order_id] = order
            session.names[order.client_order_id.decode()] = order_id
    if session.open_orders != record.open_orders:
        raise ValueError("snapshot: broken invariant: a session counts its live orders")
    for report, name, order_id in row.retired:
        let_others_run()
        session.retired.append((report, name))
        session.names[name] = order_id
    return session
