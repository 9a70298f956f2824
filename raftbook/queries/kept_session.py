# Compiled with mypyc.
"""What the connection of a FIX session reads of the state. It is compiled, since each request and report asks it."""

from __future__ import annotations

from typing import Final, final

from raftbook.engine.sessions.session import Session
from raftbook.engine.state.state import Adjustments
from raftbook.queries import State
from raftbook.vocabulary.events import OrderState
from raftbook.vocabulary.types import MAX_INTEGER, SessionType

_SEARCHED_AT_ONCE: Final = 32
"""So many reports are joined for a search. To begin a search takes longer than to search one report."""


@final
class KeptSession:
    """A session as the log keeps it. engine/SEMANTICS.md has the rules of its numbers, names and reports.

    It follows the entries that are applied, but not a snapshot. So find the session again before each use.
    """

    __slots__ = ("_adjustments", "_session", "account", "is_drop_copy", "session_id")

    def __init__(self, session: Session, adjustments: Adjustments) -> None:
        self._adjustments = adjustments
        self._session = session
        self.session_id = session.session_id
        self.account = session.account
        self.is_drop_copy = session.is_drop_copy

    # Its connection.

    @property
    def connection(self) -> int:
        """The connection number. Each logon and each logoff raises it."""
        return self._session.connection

    @property
    def is_connected(self) -> bool:
        return self._session.connected_at is not None

    def is_held_by(self, origin: str, ticket: int) -> bool:
        """Whether this socket of this node has the connection."""
        return self._session.is_held_by(origin, ticket)

    @property
    def ended_orderly(self) -> bool:
        """Whether its last connection ended with a Logout."""
        return self._session.ended_orderly

    @property
    def awaits_reset(self) -> bool:
        """Whether an administrator has reset it, and its client has not begun at 1 yet."""
        return self._session.awaits_reset

    # The numbers of its messages.

    @property
    def next_incoming(self) -> int:
        return self._session.next_incoming

    @property
    def last_mark(self) -> tuple[int, int]:
        """The outgoing number and the report that were next at the last mark."""
        outbox = self._session.outbox
        return outbox.mark_number, outbox.mark_report

    @property
    def outgoing_limit(self) -> int:
        """The first outgoing number that the last mark does not allow."""
        return self._session.outbox.limit

    @property
    def first_resendable(self) -> int:
        """The lowest outgoing number at which a resend can begin."""
        return self._session.outbox.first_resendable

    def numbered_from(self, number: int) -> tuple[int, int] | None:
        """The first outgoing number from `number` on that a report has had, and that report."""
        return self._session.outbox.numbered_from(number)

    # Its reports, which count from 1.

    @property
    def first_report(self) -> int:
        """The oldest report that is still kept."""
        return self._session.outbox.first

    @property
    def end_of_reports(self) -> int:
        """The number that its next report will get."""
        return self._session.outbox.end

    def report(self, number: int) -> bytes:
        """The encoded SessionReport. It must be kept."""
        return self._session.outbox.raw(number)

    def last_report_with(self, marks: list[bytes], first: int, end: int) -> int | None:
        """The last kept report from `first` to before `end` whose bytes have one of the marks."""
        outbox = self._session.outbox
        first = max(first, outbox.first)
        while end > first:
            begin = max(first, end - _SEARCHED_AT_ONCE)
            if _has_any(outbox.joined(begin, end), marks):
                for number in range(end - 1, begin - 1, -1):
                    if _has_any(outbox.raw(number), marks):
                        return number
            end = begin
        return None

    # Its orders.

    def taken_back(self, order_id: int, log_index: int = MAX_INTEGER, event_number: int = 0) -> tuple[int, int]:
        """See `Adjustments.taken_back`."""
        return self._adjustments.taken_back(order_id, log_index, event_number)

    def order_id_of(self, name: str) -> int | None:
        """The order that has or had this ClOrdID in the session."""
        return self._session.names.get(name)


def _has_any(raw: bytes, marks: list[bytes]) -> bool:
    """In Python 3.11, `mark in raw` is slow: it first makes and drops a TypeError."""
    return any(raw.find(mark) >= 0 for mark in marks)


def find_session(state: State, account: str, suffix: str | None, session_type: SessionType) -> KeptSession | None:
    """The session that a logon names. O(sessions of the account)."""
    session = state.exchange.sessions.find(account, suffix, session_type)
    return None if session is None else KeptSession(session, state.exchange.adjustments)


def session_by_id(state: State, session_id: int) -> KeptSession | None:
    session = state.exchange.sessions.get(session_id)
    return None if session is None else KeptSession(session, state.exchange.adjustments)


def may_create_session(state: State, account: str, session_type: SessionType) -> bool:
    """Whether a logon may create one more such session. O(sessions)."""
    exchange = state.exchange
    return exchange.sessions.may_create(account, session_type, exchange.time)


def reports_of_a_mark(state: State) -> int:
    """How many reports one mark allows a node to send."""
    return state.exchange.sessions.pools.most_numbered


def most_unsent_reports(state: State) -> int:
    """How far a client may be behind before its node must stop taking its requests."""
    sessions = state.exchange.sessions
    return max(1, min(sessions.pools.most_numbered, sessions.share // 2))


def last_executed_of(state: State, origin: str) -> int:
    """The sequence of the last command of this origin that is executed, or 0."""
    return state.exchange.watermarks.get(origin, 0)


def order_named(state: State, kept: KeptSession, name: str) -> OrderState | None:
    """The order with this ClOrdID in the session, or else in another one of its account, or as its client order id."""
    exchange = state.exchange
    order_id = kept.order_id_of(name) or exchange.sessions.order_id_of(kept.account, name)
    return exchange.order_by_client_id(kept.account, name) if order_id is None else exchange.order(order_id)


def taken_back_of(state: State, order: OrderState) -> tuple[int, int]:
    """The quantity and the notional of its trades that were taken back."""
    return state.exchange.adjustments.taken_back(order.order_id)


def current_name_of(state: State, order: OrderState) -> str:
    """The current ClOrdID of the order. It is the client order id unless a session has given it another."""
    return state.exchange.sessions.name_of(order.account, order.order_id) or order.client_order_id
