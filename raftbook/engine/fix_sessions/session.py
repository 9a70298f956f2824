# Compiled with mypyc.
"""One FIX session: its connection, its incoming sequence number, and the names of its orders."""

from collections import deque
from typing import TYPE_CHECKING, NamedTuple, final

from raftbook.engine.book.steady_dict import SteadyDict
from raftbook.engine.fix_sessions.outbox import Outbox
from raftbook.vocabulary.records import SessionRecord
from raftbook.vocabulary.types import SessionAction, SessionType

if TYPE_CHECKING:
    from raftbook.engine.book.order import Order


class Risks(NamedTuple):
    """The ways in which an action could lose a client's reports. FIX has no receipts, so sent reports count too."""

    is_connected: bool = False
    sent_reports: int = 0
    waiting_reports: int = 0
    open_orders: int = 0


@final
class EngineSession:
    """One FIX session. SessionRecord describes most attributes. Only the engine changes them.

    An order's *name* is the id by which the client refers to it; a cancel or replace changes the name. `names` maps
    each remembered name to its order id, and `current` maps each of these order ids to the current name. `retired` has
    the names that no live order uses any more, each with a report number. The name is forgotten when that report is
    dropped. `live` has the live orders that the session has entered, by rising id.
    """

    __slots__ = (
        "account",
        "cancel_on_disconnect",
        "connected_at",
        "connection",
        "current",
        "ended_orderly",
        "idle_since",
        "is_drop_copy",
        "live",
        "names",
        "next_incoming",
        "outbox",
        "retired",
        "session_id",
        "session_type",
        "suffix",
        "ticket",
    )

    def __init__(self, session_id: int, account: str, suffix: str | None, session_type: SessionType) -> None:
        self.session_id = session_id
        self.account = account
        self.suffix = suffix
        self.session_type = session_type
        self.is_drop_copy = session_type is SessionType.DROP_COPY
        self.connection = 0
        self.connected_at: str | None = None
        self.ticket: int | None = None
        self.cancel_on_disconnect = False
        self.ended_orderly = True
        self.next_incoming = 1
        self.live: SteadyDict[int, Order] = SteadyDict()
        self.idle_since: int | None = None
        self.outbox = Outbox()
        self.names: SteadyDict[str, int] = SteadyDict()
        self.current: SteadyDict[int, str] = SteadyDict()
        self.retired: deque[tuple[int, str]] = deque()

    # Read-only methods that answer queries about the session.

    @property
    def open_orders(self) -> int:
        return len(self.live)

    def is_held_by(self, origin: str, ticket: int) -> bool:
        """Whether the session is connected through the socket `ticket` of the node `origin`."""
        return self.connected_at == origin and self.ticket == ticket

    @property
    def awaits_reset(self) -> bool:
        """Whether an administrator has reset the session, and its client has not yet restarted at number 1."""
        return self.connected_at is None and self.ended_orderly and self.outbox.mark_number == 1

    def risks_of(self, action: SessionAction) -> Risks:
        if action == SessionAction.END:
            return Risks()
        outbox, forgets = self.outbox, action == SessionAction.FORGET
        waiting = outbox.waiting_count if forgets or outbox.has_lost_waiting else 0
        return Risks(
            self.connected_at is not None, outbox.resendable_count, waiting, self.open_orders if forgets else 0
        )

    def record(self) -> SessionRecord:
        """Returns the session's current state, for events and queries. O(1)."""
        outbox = self.outbox
        return SessionRecord(
            self.session_id,
            self.account,
            self.suffix,
            self.session_type,
            self.connection,
            self.connected_at,
            self.ticket,
            self.cancel_on_disconnect,
            self.ended_orderly,
            self.next_incoming,
            outbox.mark_number,
            outbox.mark_report,
            outbox.sends_reports,
            outbox.end - 1,
            self.open_orders,
            self.idle_since,
        )

    # Methods that change the session.

    def give_name(self, order_id: int, name: str) -> None:
        self.names[name] = order_id
        self.current[order_id] = name

    def retire(self, name: str) -> None:
        """Marks an order name that no live order uses any more.

        The session remembers the name until it drops the next report that is added to its outbox.
        """
        self.retired.append((self.outbox.end, name))

    def keep_at_most(self, most_reports: int) -> None:
        """Drop the oldest reports, and the names that are retired with them. O(1) for each."""
        outbox, retired = self.outbox, self.retired
        while outbox.count > most_reports:
            outbox.drop_oldest()
        while retired and retired[0][0] < outbox.first:
            name = retired.popleft()[1]
            order_id = self.names.pop(name)
            if self.current.get(order_id) == name:
                self.current.pop(order_id)

    def reset(self) -> None:
        self.outbox.reset()
        self.next_incoming = 1
        self.ended_orderly = True
