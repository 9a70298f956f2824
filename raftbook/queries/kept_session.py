# Compiled with mypyc.
"""The state as a FIX session's connection reads it. It is compiled, since every request and report uses it."""

from typing import Final, final

from raftbook.engine.fix_sessions.session import EngineSession
from raftbook.engine.state.state import Adjustments
from raftbook.queries import State
from raftbook.vocabulary.events import OrderState
from raftbook.vocabulary.types import MAX_INTEGER, SessionType

_SEARCHED_AT_ONCE: Final = 32
"""The number of reports that are joined and searched in one call. A call costs more than scanning one report."""


@final
class KeptSession:
    """A read-only view of a FIX session in the state. engine/SEMANTICS.md has the rules of its numbers and reports.

    The view stays current as entries are applied, but not after a snapshot is loaded. So look the session up again
    before each use.
    """

    __slots__ = ("_adjustments", "_session", "account", "is_drop_copy", "session_id")

    def __init__(self, session: EngineSession, adjustments: Adjustments) -> None:
        self._adjustments = adjustments
        self._session = session
        self.session_id = session.session_id
        self.account = session.account
        self.is_drop_copy = session.is_drop_copy

    # The session's connection.

    @property
    def connection(self) -> int:
        """The connection number. Each logon and each logoff increments it."""
        return self._session.connection

    @property
    def is_connected(self) -> bool:
        return self._session.connected_at is not None

    def is_held_by(self, origin: str, ticket: int) -> bool:
        """Whether the session is connected through the socket `ticket` of the node `origin`."""
        return self._session.is_held_by(origin, ticket)

    @property
    def ended_orderly(self) -> bool:
        """Whether the client knows that its last connection has ended, as it does after a Logout."""
        return self._session.ended_orderly

    @property
    def awaits_reset(self) -> bool:
        """Whether an administrator has reset the session, and its client has not restarted at number 1 yet."""
        return self._session.awaits_reset

    # The sequence numbers of the session's messages.

    @property
    def next_incoming(self) -> int:
        return self._session.next_incoming

    @property
    def last_mark(self) -> tuple[int, int]:
        """The next outgoing message number and the next report number, as the session's last mark recorded them."""
        outbox = self._session.outbox
        return outbox.mark_number, outbox.mark_report

    @property
    def outgoing_limit(self) -> int:
        """The lowest outgoing message number that the node may not use until it has logged another mark."""
        return self._session.outbox.limit

    @property
    def first_resendable(self) -> int:
        """The lowest outgoing number at which a resend can begin."""
        return self._session.outbox.first_resendable

    def numbered_from(self, number: int) -> tuple[int, int] | None:
        """Finds the first outgoing message from `number` on that carried a report.

        Returns its message number and the number of that report.
        """
        return self._session.outbox.numbered_from(number)

    # The session's reports, which are numbered from 1.

    @property
    def first_report(self) -> int:
        """The number of the oldest report that is still kept."""
        return self._session.outbox.first

    @property
    def end_of_reports(self) -> int:
        """The number that the session's next report will get."""
        return self._session.outbox.end

    def report(self, number: int) -> bytes:
        """Returns the encoded SessionReport with this number. The report must still be kept."""
        return self._session.outbox.raw(number)

    def last_report_with(self, marks: list[bytes], first: int, end: int) -> int | None:
        """Searches the kept reports in `range(first, end)` for any of the byte strings in `marks`.

        Returns the number of the last report that matches, or None.
        """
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

    # The session's orders.

    def taken_back(self, order_id: int, log_index: int = MAX_INTEGER, event_number: int = 0) -> tuple[int, int]:
        """The (quantity, notional) of the order's busted trades. See `Adjustments.taken_back`."""
        return self._adjustments.taken_back(order_id, log_index, event_number)

    def order_id_of(self, name: str) -> int | None:
        """Returns the id of the order that has or had this ClOrdID in the session."""
        return self._session.names.get(name)


def _has_any(raw: bytes, marks: list[bytes]) -> bool:
    return any(mark in raw for mark in marks)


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
    """The maximum number of execution reports that one mark covers. To send more, a node must log another mark."""
    return state.exchange.sessions.pools.most_numbered


def most_unsent_reports(state: State) -> int:
    """Returns how many unsent reports a client may have before its node must stop accepting its requests."""
    sessions = state.exchange.sessions
    return max(1, min(sessions.pools.most_numbered, sessions.share // 2))


def last_executed_of(state: State, origin: str) -> int:
    """Returns the sequence number of this origin's last executed command, or 0."""
    return state.exchange.watermarks.get(origin, 0)


def order_named(state: State, kept: KeptSession, name: str) -> OrderState | None:
    """Finds an order by ClOrdID: in this session, then in the account's other sessions, then as a client order id."""
    exchange = state.exchange
    order_id = kept.order_id_of(name) or exchange.sessions.order_id_of(kept.account, name)
    return exchange.order_by_client_id(kept.account, name) if order_id is None else exchange.order(order_id)


def taken_back_of(state: State, order: OrderState) -> tuple[int, int]:
    """Returns the quantity and the notional of the order's busted trades."""
    return state.exchange.adjustments.taken_back(order.order_id)


def current_name_of(state: State, order: OrderState) -> str:
    """The current ClOrdID of the order. It is the client order id unless a session has given it another."""
    return state.exchange.sessions.name_of(order.account, order.order_id) or order.client_order_id
