"""All sessions, and which of them gets which report.

While there is a session, the journal tells this table of each event about an order. The table writes the report at
once, since a report has the order as it is at that moment. A trading session and the drop copies share the bytes.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, final

from librt.strings import BytesWriter

from raftbook.engine.sessions.session import Session
from raftbook.engine.state.event_writer import Observer, write_order
from raftbook.vocabulary.codes import FILLED, MASS_CANCELED, NONE, ORDER_ACCEPTED, SESSION_CHANGED, TRADE
from raftbook.vocabulary.event_bytes import NIL, SHORT_ARRAY, encode_plain, write_integer
from raftbook.vocabulary.types import MAX_INTEGER, MOST_SESSIONS, MOST_SESSIONS_OF_ACCOUNT, SESSIONS_KEPT_NS, Reason

if TYPE_CHECKING:
    from raftbook.engine.state.event_writer import Journal
    from raftbook.engine.state.order import Order
    from raftbook.engine.state.state import State
    from raftbook.vocabulary.events import Trade
    from raftbook.vocabulary.records import SessionRecord
    from raftbook.vocabulary.types import SessionType

REPORTS_OF_ONE: Final = 10
"""A session keeps at most CLOSED_ORDERS_KEPT times as many reports."""
REPORTS_OF_ALL: Final = 100
"""The same for all sessions together. Each has an equal share."""

_FIRST_FIELDS: Final = 5
"""Those of a SessionReport up to its order."""
_ICEBERG_REFRESH: Final = Reason.ICEBERG_REFRESH


def forget_time(session: Session) -> int | None:
    """The log time at which the session is forgotten if it stays idle."""
    return None if session.idle_since is None else min(session.idle_since + SESSIONS_KEPT_NS, MAX_INTEGER)


@final
class Sessions(Observer):
    """`by_id` has all sessions, by rising id. Ids are never used again.

    `owners` has the session of each live order that one has entered. `forget_at` is the earliest `forget_time`.
    """

    __slots__ = (
        "_asker",
        "_canceled_before",
        "_command",
        "_name",
        "_out",
        "by_account",
        "by_id",
        "forget_at",
        "last_id",
        "most_reports",
        "owners",
        "to_rename",
    )

    def __init__(self) -> None:
        self.by_id: dict[int, Session] = {}
        self.by_account: dict[str, list[Session]] = {}
        self.owners: dict[int, Session] = {}
        self.last_id = 0
        self.forget_at: int | None = None
        self.most_reports = 0
        """How many each session keeps."""
        # The request at work.
        self._asker: Session | None = None
        self._command = b""
        self._canceled_before = 0
        self._name: str | None = None
        self.to_rename: int = NONE
        """The order that gets the name of the request with its next event."""
        # This is not part of the state.
        self._out = BytesWriter()

    # What doors and `cluster status` read.

    def get(self, session_id: int) -> Session | None:
        """None if it is forgotten. A snapshot replaces all objects, so keep the id and not the session. O(1)."""
        return self.by_id.get(session_id)

    def find(self, account: str, suffix: str | None, session_type: SessionType) -> Session | None:
        """The session that a logon names. O(sessions of the account)."""
        for session in self.by_account.get(account, []):
            if session.suffix == suffix and session.session_type == session_type:
                return session
        return None

    def has_room_for(self, account: str) -> bool:
        """Whether a logon may create one more session of the account."""
        return len(self.by_id) < MOST_SESSIONS and len(self.by_account.get(account, [])) < MOST_SESSIONS_OF_ACCOUNT

    def records(self) -> list[SessionRecord]:
        """All sessions, by id. O(sessions)."""
        return [session.record() for session in self.by_id.values()]

    def name_of(self, account: str, order_id: int) -> str | None:
        """The current name of the account's order. None if no session remembers it: its client order id applies."""
        for session in self.by_account.get(account, []):
            if order_id in session.current:
                return session.current[order_id]
        return None

    def order_id_of(self, asker: Session, name: str) -> int | None:
        """The order that has or had this name in the session, or else in another one of its account."""
        if name in asker.names:
            return asker.names[name]
        for session in self.by_account[asker.account]:
            if name in session.names:
                return session.names[name]
        return None

    # Sessions come and go.

    def add(self, state: State, session: Session) -> None:
        """O(sessions), and O(1) for each report that the others lose."""
        self.by_id[session.session_id] = session
        self.by_account.setdefault(session.account, []).append(session)
        self._share_room(state)

    def create(self, state: State, account: str, suffix: str | None, session_type: SessionType) -> Session:
        self.last_id += 1
        session = Session(self.last_id, account, suffix, session_type)
        self.add(state, session)
        return session

    def remove(self, state: State, session: Session) -> None:
        """Its live orders belong to no session afterwards. O(sessions, its orders)."""
        del self.by_id[session.session_id]
        self.by_account[session.account].remove(session)
        if not self.by_account[session.account]:
            del self.by_account[session.account]
        for order_id in session.current:
            self.owners.pop(order_id, None)
        self._share_room(state)
        self.find_forget_time()

    def _share_room(self, state: State) -> None:
        kept = state.registry.closed.kept
        state.journal.observer = self if self.by_id else None
        self.most_reports = max(1, min(REPORTS_OF_ONE * kept, REPORTS_OF_ALL * kept // max(1, len(self.by_id))))
        for session in self.by_id.values():
            if len(session.outbox.reports) > self.most_reports:
                session.keep_at_most(self.most_reports)

    def note_idleness(self, journal: Journal, session: Session) -> None:
        """Call this when it gets or loses a connection, or loses an order. O(sessions) if that changes anything."""
        is_idle = session.connected_at is None and session.open_orders == 0
        if is_idle == (session.idle_since is None):
            time: int = journal.time
            session.idle_since = time if is_idle else None
            self.find_forget_time()

    def find_forget_time(self) -> None:
        times = [forget_time(session) for session in self.by_id.values()]
        self.forget_at = min([time for time in times if time is not None], default=None)

    # Reports.

    def begin_request(self, session: Session, command: bytes, name: str | None, canceled_before: int) -> None:
        """Until `end_request`, new orders belong to this session, and it gets the answers."""
        self._asker = session
        self._command = command
        self._name = name
        self._canceled_before = canceled_before

    def end_request(self) -> None:
        self._asker = None
        self.to_rename = NONE

    def order_changed(self, journal: Journal, kind: int, order: Order, reason: Reason | None) -> None:
        if reason is _ICEBERG_REFRESH:
            return
        asker, name = self._asker, self._name
        order_id: int = order.order_id
        former_name: str | None = None
        if asker is not None and kind == ORDER_ACCEPTED:
            self.owners[order_id] = asker
            asker.open_orders += 1
            asker.give_name(order_id, order.client_order_id.decode())
        elif asker is not None and name is not None and order_id == self.to_rename:
            self.to_rename = NONE
            former_name = asker.current[order_id]
            if former_name != order.client_order_id.decode():
                asker.retire(former_name)
            asker.give_name(order_id, name)
        self._report_order(journal, kind, order, [former_name, reason])

    def traded(self, journal: Journal, trade: Trade, maker: Order, taker: Order) -> None:
        if maker.account.name in self.by_account:
            self._report_fill(journal, trade, maker, True)
        if taker.account.name in self.by_account:
            self._report_fill(journal, trade, taker, False)

    def _report_fill(self, journal: Journal, trade: Trade, order: Order, is_maker: bool) -> None:
        fee = trade.maker_fee if is_maker else trade.taker_fee
        fee_asset = trade.maker_fee_asset if is_maker else trade.taker_fee_asset
        fill: list[object] = [trade.trade_id, trade.price, trade.quantity, is_maker, trade.auction, fee, fee_asset]
        # Matching closes a filled order a little later, and without an event.
        status = order.status
        if order.leaves_quantity == 0 and (order.entered is None or order.entered.cut_short is None):
            order.status = FILLED
        self._report_order(journal, TRADE, order, [None, None, fill])
        order.status = status

    def _report_order(self, journal: Journal, kind: int, order: Order, after_name: list[object]) -> None:
        """Tell the session of the order, and the drop copies of its account."""
        of_account = self.by_account.get(order.account.name)
        if of_account is None:
            return
        order_id: int = order.order_id
        owner = self.owners.get(order_id)
        name = first_name = order.client_order_id.decode()
        if owner is not None:
            name = owner.current[order_id]
            if not order.is_live:
                del self.owners[order_id]
                owner.open_orders -= 1
                owner.retire(first_name)
                if name != first_name:
                    owner.retire(name)
                self.note_idleness(journal, owner)
        report = b""
        for session in of_account:
            if session is owner or session.is_drop_copy:
                report = report or self._write(journal, kind, order, [name, *after_name])
                self._deliver(session, report)

    def repeated(self, journal: Journal, order: Order) -> None:
        if self._asker is not None:
            name = self.name_of(order.account.name, order.order_id) or order.client_order_id.decode()
            fields: list[object] = [name, None, None, None, None, None, True]
            self._deliver(self._asker, self._write(journal, ORDER_ACCEPTED, order, fields))

    def refused(
        self, journal: Journal, kind: int, reason: Reason, detail: str | None, order: Order | bytes | None, again: bool
    ) -> None:
        if self._asker is not None:
            fields: list[object] = [self._name, None, reason, None, self._command, detail, again]
            self._deliver(self._asker, self._write(journal, kind, order, fields))

    def mass_canceled(self, journal: Journal, canceled_count: int) -> None:
        if self._asker is not None:
            count = min(canceled_count + self._canceled_before, MAX_INTEGER)
            fields: list[object] = [self._name, None, None, None, self._command, None, False, count]
            self._deliver(self._asker, self._write(journal, MASS_CANCELED, None, fields))

    def add_note(self, journal: Journal, session: Session, note: str) -> None:
        """Add the report of a refusal that a node has decided on. Its event follows, and counts the report."""
        fields: list[object] = [None, None, None, None, None, None, False, None, note]
        self._deliver(session, self._write(journal, SESSION_CHANGED, None, fields, events_ahead=1))

    def _write(
        self, journal: Journal, kind: int, order: Order | bytes | None, later: list[object], events_ahead: int = 0
    ) -> bytes:
        """The SessionReport of the last event. `later` has its fields after the order, as far as they are set."""
        out = self._out
        out.truncate(0)
        out.append(SHORT_ARRAY | (_FIRST_FIELDS + len(later)))
        out.append(kind)
        write_integer(out, journal.log_index)
        write_integer(out, journal.time)
        write_integer(out, journal.event_count + events_ahead)
        if order is None:
            out.append(NIL)
        else:
            write_order(out, order)
        out.write(encode_plain(later)[1:])
        return out.getvalue()

    def _deliver(self, session: Session, report: bytes) -> None:
        session.outbox.reports.append(report)
        if len(session.outbox.reports) > self.most_reports:
            session.keep_at_most(self.most_reports)
