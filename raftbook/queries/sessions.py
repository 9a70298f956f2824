"""Queries about FIX sessions, as an operator sees them."""

from collections import Counter
from collections.abc import Collection
from typing import NamedTuple

from raftbook.engine.fix_sessions.session import EngineSession
from raftbook.engine.fix_sessions.table import forget_time
from raftbook.queries import State
from raftbook.vocabulary.types import SessionAction, SessionType


class SessionStatus(NamedTuple):
    """The status of a FIX session. `sender` is the client's SenderCompID, and `node` the node it is connected to."""

    session_id: int
    sender: str
    account: str
    session_type: SessionType
    node: str | None
    cancel_on_disconnect: bool
    next_incoming: int
    next_outgoing: int
    open_orders: int
    resendable_reports: int
    waiting_reports: int
    has_lost_reports: bool
    forget_at: int | None


def sessions_of(state: State, accounts: Collection[str] | None = None) -> list[SessionStatus]:
    """The sessions of these accounts, or of all. O(all sessions)."""
    return [
        _status(one) for one in state.exchange.sessions.by_id.values() if accounts is None or one.account in accounts
    ]


class SessionCounts(NamedTuple):
    """The number of sessions: in total, connected to each node, and with lost reports."""

    total: int
    connected: dict[str, int]
    with_lost_reports: int


def session_counts(state: State) -> SessionCounts:
    """Counts the FIX sessions. O(sessions)."""
    sessions = state.exchange.sessions.by_id.values()
    if not sessions:
        return SessionCounts(0, {}, 0)
    connected = Counter(node for session in sessions if (node := _node_of(session)) is not None)
    with_lost_reports = sum(session.outbox.has_lost_waiting for session in sessions)
    return SessionCounts(len(sessions), dict(sorted(connected.items())), with_lost_reports)


def fullness_of_pools(state: State) -> float:
    """Returns how full the storage for undelivered FIX reports is, from 0 to 1. O(sessions).

    There are two pools: one for connected sessions, and one for disconnected sessions. The fuller pool counts. The
    result is 1 if a session has lost reports.
    """
    sessions = state.exchange.sessions
    found = sessions.by_id.values()
    if any(session.outbox.has_lost_waiting for session in found):
        return 1.0
    if not sessions.has_pools:
        return max((session.outbox.waiting_count / sessions.share for session in found), default=0.0)
    unsent = sum(session.outbox.owed_count for session in found if session.connected_at is not None)
    waiting = sum(session.outbox.owed_count for session in found if session.connected_at is None)
    return max(unsent / sessions.pools.most_unsent, waiting / sessions.pools.most_waiting)


def risks_of(state: State, session_id: int, action: SessionAction) -> tuple[bool, int, int, int]:
    """Returns what a FIX session's client could lose through an administrator's `action`.

    The four values are: whether the session is connected, the number of sent reports that could no longer be resent,
    the number of waiting reports that would be lost, and the number of open orders that would lose their session.
    """
    return state.exchange.sessions.by_id[session_id].risks_of(action)


def _status(session: EngineSession) -> SessionStatus:
    outbox = session.outbox
    return SessionStatus(
        session.session_id,
        session.account if session.suffix is None else f"{session.account}@{session.suffix}",
        session.account,
        session.session_type,
        _node_of(session),
        session.cancel_on_disconnect,
        session.next_incoming,
        outbox.limit if outbox.sends_reports else outbox.mark_number,
        session.open_orders,
        outbox.resendable_count,
        outbox.waiting_count,
        outbox.has_lost_waiting,
        forget_time(session),
    )


def _node_of(session: EngineSession) -> str | None:
    return None if session.connected_at is None else session.connected_at.rpartition(".")[0]
