# Compiled with mypyc.
"""One session: its connection, its incoming number, and the names of its orders."""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, NamedTuple, final

from raftbook.engine.sessions.outbox import Outbox
from raftbook.engine.state.steady_dict import SteadyDict
from raftbook.vocabulary.records import SessionRecord
from raftbook.vocabulary.types import SessionAction, SessionType

if TYPE_CHECKING:
    from raftbook.engine.state.order import Order


class Risks(NamedTuple):
    """Why an action may cost a client reports. FIX has no receipts, so a report that was sent counts too."""

    is_connected: bool = False
    sent_reports: int = 0
    waiting_reports: int = 0
    open_orders: int = 0


@final
class Session:
    """SessionRecord describes most attributes. Only the engine changes them.

    `names` has the order id of each name that the session remembers, and `current` the current name of each of these
    orders. A name that no live order answers to is `retired`: it is forgotten with the report whose number it has.
    `live` has the live orders that the session has entered, by rising id.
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

    # What queries read.

    @property
    def open_orders(self) -> int:
        return len(self.live)

    def is_held_by(self, origin: str, ticket: int) -> bool:
        """Whether this socket of this node has the connection."""
        return self.connected_at == origin and self.ticket == ticket

    @property
    def awaits_reset(self) -> bool:
        """Whether an administrator has reset it, and its client has not begun at 1 yet."""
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
        """The session as it stands, for events and for people. O(1)."""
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

    # What changes it.

    def give_name(self, order_id: int, name: str) -> None:
        self.names[name] = order_id
        self.current[order_id] = name

    def retire(self, name: str) -> None:
        """Remember the name for as long as the next report is kept."""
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
