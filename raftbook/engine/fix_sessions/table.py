# Compiled with mypyc.
"""All sessions, and which of them gets which report.

While there is a session, the EventWriter notifies this table of each event about an order. The table writes the report
at once, because a report shows the order's state at that moment. A trading session and the drop copies share the bytes.
"""

from typing import TYPE_CHECKING, Final, final

from librt.strings import BytesWriter

from raftbook.engine.fix_sessions.pools import READ_AFTER_NS, ReportPools
from raftbook.engine.fix_sessions.request import RequestOfSession
from raftbook.engine.fix_sessions.session import EngineSession
from raftbook.engine.state.event_writer import Observer, write_fee_of, write_order
from raftbook.vocabulary.codes import (
    FILL_CORRECTED,
    FILLED,
    MASS_CANCELED,
    NONE,
    ORDER_ACCEPTED,
    SESSION_CHANGED,
    TRADE,
)
from raftbook.vocabulary.command_bytes import encode_command
from raftbook.vocabulary.event_bytes import FALSE, NIL, SHORT_ARRAY, TRUE, encode_plain, write_integer, write_text_bytes
from raftbook.vocabulary.types import (
    CLOSED_ORDERS_KEPT,
    MAX_INTEGER,
    MOST_SESSIONS,
    MOST_SESSIONS_OF_ACCOUNT,
    REPORT_POOLS_LEVEL,
    SESSIONS_KEPT_NS,
    Reason,
    SessionType,
)

if TYPE_CHECKING:
    from mypy_extensions import i64

    from raftbook.engine.book.order import Order
    from raftbook.engine.state.event_writer import EventWriter
    from raftbook.engine.state.state import State
    from raftbook.vocabulary.commands import CorrectTrade
    from raftbook.vocabulary.events import Fill, FillCorrection
    from raftbook.vocabulary.records import SessionRecord

_FIRST_FIELDS: Final = 5
"""The number of fields of a SessionReport up to and including its order."""
_UP_TO_REASON: Final = 8
_UP_TO_FILL: Final = 9
_FIELDS_OF_FILL: Final = 7
_ICEBERG_REFRESH: Final = Reason.ICEBERG_REFRESH


def forget_time(session: EngineSession) -> int | None:
    """The log time at which the session is forgotten if it stays idle."""
    return None if session.idle_since is None else min(session.idle_since + SESSIONS_KEPT_NS, MAX_INTEGER)


def _has_room(sessions: list[EngineSession], most: int, session_type: SessionType) -> bool:
    """Whether another session fits. Drop copies get at most half the slots, so read-only keys cannot block traders."""
    if session_type is SessionType.DROP_COPY and sum([one.is_drop_copy for one in sessions]) >= most // 2:
        return False
    return len(sessions) < most


def _has_nothing_to_lose(session: EngineSession, time: int) -> bool:
    """Whether the session is idle, and its client has had all reports and enough time to request a resend."""
    since, outbox = session.idle_since, session.outbox
    if since is None or outbox.owed_count > 0:
        return False
    # After a broken connection, it is unknown which reports reached the client.
    return outbox.end == 1 or (session.ended_orderly and since + READ_AFTER_NS <= time)


def _write_optional(out: BytesWriter, text: str | None) -> None:
    if text is None:
        out.append(NIL)
    else:
        write_text_bytes(out, text.encode())


@final
class Sessions(Observer):
    """The table of all sessions. `by_id` is sorted by id, and ids are never reused.

    `forget_at` is the earliest `forget_time`. `report_count` counts the reports that all sessions keep.
    """

    __slots__ = (
        "_out",
        "asker",
        "by_account",
        "by_id",
        "forget_at",
        "has_pools",
        "last_id",
        "pools",
        "report_count",
        "request",
        "share",
        "to_rename",
    )

    def __init__(self) -> None:
        self.by_id: dict[int, EngineSession] = {}
        self.by_account: dict[str, list[EngineSession]] = {}
        self.last_id = 0
        self.forget_at: int | None = None
        self.report_count = 0
        self.pools = ReportPools(CLOSED_ORDERS_KEPT)
        self.has_pools = False
        """Whether `pools` decides which reports are dropped. At feature level 4, each session keeps its `share`."""
        self.share = 0
        """Each session's equal share of the pool of spare reports."""
        # The request that is being executed.
        self.request = RequestOfSession()
        self.asker: EngineSession | None = None
        """The session that sent the request. It owns the new orders, and gets the answers."""
        self.to_rename: int = NONE
        """The id of the order that takes the request's name at its next event."""
        # A scratch buffer, not part of the state.
        self._out = BytesWriter()

    # Read-only methods that answer queries about sessions.

    def get(self, session_id: int) -> EngineSession | None:
        """Returns the session, or None. Keep the id, not the object: loading a snapshot replaces all objects. O(1)."""
        return self.by_id.get(session_id)

    def find(self, account: str, suffix: str | None, session_type: SessionType) -> EngineSession | None:
        """The session that a logon names. O(sessions of the account)."""
        for session in self.by_account.get(account, []):
            if session.suffix == suffix and session.session_type == session_type:
                return session
        return None

    def has_room_for(self, account: str, session_type: SessionType) -> bool:
        """Whether another session of this account and type fits the limits. O(sessions)."""
        account_has_room = _has_room(self.by_account.get(account, []), MOST_SESSIONS_OF_ACCOUNT, session_type)
        return account_has_room and _has_room([*self.by_id.values()], MOST_SESSIONS, session_type)

    def may_create(self, account: str, session_type: SessionType, time: int) -> bool:
        """Whether a logon may create a session of this account and type, evicting one if needed. O(sessions)."""
        return self.has_room_for(account, session_type) or self.giving_way_to(account, session_type, time) is not None

    def giving_way_to(self, account: str, session_type: SessionType, time: int) -> EngineSession | None:
        """Returns the idle session to evict for a new one, or None if none may be evicted. O(sessions).

        Sessions that never had a report are evicted first, newest first. So a flood of logons evicts the sessions that
        the flood itself created.
        """
        if not self.has_pools:
            return None
        of_account = self.by_account.get(account, [])
        account_has_room = _has_room(of_account, MOST_SESSIONS_OF_ACCOUNT, session_type)
        found: EngineSession | None = None
        for session in [*self.by_id.values()] if account_has_room else of_account:
            may_go = _has_nothing_to_lose(session, time) and (
                session.is_drop_copy or session_type is SessionType.TRADING
            )
            if may_go and (found is None or found.outbox.end > 1 or session.outbox.end == 1):
                found = session
        return found

    def records(self) -> list[SessionRecord]:
        """All sessions, by id. O(sessions)."""
        return [session.record() for session in self.by_id.values()]

    def name_of(self, account: str, order_id: int) -> str | None:
        """Returns the order's current name in its FIX session, or None if no session knows the order.

        An order that no session knows goes by its client order id.
        """
        for session in self.by_account.get(account, []):
            if order_id in session.current:
                return session.current[order_id]
        return None

    def order_id_of(self, account: str, name: str) -> int | None:
        """Returns the id of the order that has or had this name. The account's first session that knows it wins."""
        for session in self.by_account.get(account, []):
            if name in session.names:
                return session.names[name]
        return None

    # Adding and removing sessions.

    def add(self, state: State, session: EngineSession) -> None:
        """Adds a session. O(1). At feature level 4, O(sessions + reports that the other sessions must drop)."""
        self.by_id[session.session_id] = session
        self.by_account.setdefault(session.account, []).append(session)
        self.report_count += session.outbox.count
        self.measure_pools(state)
        if not self.has_pools:
            for other in self.by_id.values():
                if other.outbox.count > self.share:
                    self._keep_at_most(other, self.share)

    def create(self, state: State, account: str, suffix: str | None, session_type: SessionType) -> EngineSession:
        self.last_id += 1
        session = EngineSession(self.last_id, account, suffix, session_type)
        self.add(state, session)
        return session

    def remove(self, state: State, session: EngineSession) -> None:
        """Removes a session. Its live orders then belong to no session. Call `find_forget_time` afterwards."""
        del self.by_id[session.session_id]
        self.by_account[session.account].remove(session)
        if not self.by_account[session.account]:
            del self.by_account[session.account]
        self.report_count -= session.outbox.count
        self.measure_pools(state)

    def measure_pools(self, state: State) -> None:
        """Recomputes the report limits. Call this when the feature level or the number of sessions changes."""
        state.writer.observer = self if self.by_id else None
        self.pools = ReportPools(state.registry.closed.kept)
        self.has_pools = state.feature_level >= REPORT_POOLS_LEVEL
        self.share = max(1, min(self.pools.spare_of_one, self.pools.most_spare // max(1, len(self.by_id))))

    def note_idleness(self, writer: EventWriter, session: EngineSession) -> None:
        """Updates `idle_since`. Call this when the session connects, disconnects or loses an order.

        O(1), but O(sessions) for a logon.
        """
        is_idle = session.connected_at is None and len(session.live) == 0
        if is_idle and session.idle_since is None:
            time: int = writer.time
            session.idle_since = time
            # If `forget_at` is set, it is for a session that became idle no later, so it stays.
            if self.forget_at is None:
                self.forget_at = forget_time(session)
        elif not is_idle and session.idle_since is not None:
            session.idle_since = None
            self.find_forget_time()

    def find_forget_time(self) -> None:
        times = [forget_time(session) for session in self.by_id.values()]
        self.forget_at = min([time for time in times if time is not None], default=None)

    # Reports.

    def order_changed(self, writer: EventWriter, kind: int, order: Order, reason: Reason | None) -> None:
        if reason is _ICEBERG_REFRESH:
            return
        asker, name = self.asker, self.request.name
        order_id: int = order.order_id
        former_name: str | None = None
        if asker is not None and kind == ORDER_ACCEPTED:
            asker.live[order_id] = order
            asker.give_name(order_id, order.client_order_id.decode())
        elif asker is not None and name is not None and order_id == self.to_rename:
            self.to_rename = NONE
            former_name = asker.current[order_id]
            if former_name != order.client_order_id.decode():
                asker.retire(former_name)
            asker.give_name(order_id, name)
        receivers = self._begin_about(writer, kind, order, _UP_TO_REASON)
        if receivers is not None:
            _write_optional(self._out, former_name)
            _write_optional(self._out, reason)
            self._deliver_to_all(writer, receivers)

    def traded(
        self, writer: EventWriter, order: Order, price: i64, quantity: i64, is_maker: bool, auction: bool
    ) -> None:
        # Report a filled order as FILLED already. Matching closes it slightly later, without an event.
        status = order.status
        if order.leaves_quantity == 0 and (order.entered is None or order.entered.cut_short is None):
            order.status = FILLED
        receivers = self._begin_about(writer, TRADE, order, _UP_TO_FILL)
        order.status = status
        if receivers is not None:
            out = self._out
            out.append(NIL)
            out.append(NIL)
            out.append(SHORT_ARRAY | _FIELDS_OF_FILL)
            write_integer(out, writer.last_trade_id)
            write_integer(out, price)
            write_integer(out, quantity)
            out.append(TRUE if is_maker else FALSE)
            out.append(TRUE if auction else FALSE)
            write_fee_of(out, order, is_maker)
            self._deliver_to_all(writer, receivers)

    def _begin_about(
        self, writer: EventWriter, kind: int, order: Order, field_count: int
    ) -> list[EngineSession] | None:
        """Starts a report about the order, and writes the fields up to the order's name.

        Returns the receivers: the order's session and the account's drop copies. Returns None if there are none.
        """
        of_account = self.by_account.get(order.account.name)
        if of_account is None:
            return None
        order_id: int = order.order_id
        owner: EngineSession | None = None
        receivers = []
        for session in of_account:
            if session.is_drop_copy:
                receivers.append(session)
            elif owner is None and order_id in session.live:
                owner = session
                receivers.append(session)
        if not receivers:
            return None
        out = self._begin(writer, kind, order, field_count, 0)
        if owner is None:
            write_text_bytes(out, order.client_order_id)
            return receivers
        name = owner.current[order_id]
        write_text_bytes(out, name.encode())
        if not order.is_live:
            owner.live.pop(order_id)
            first_name = order.client_order_id.decode()
            if name != first_name:
                owner.retire(first_name)
            owner.retire(name)
            self.note_idleness(writer, owner)
        return receivers

    def repeated(self, writer: EventWriter, kind: int, order: Order) -> None:
        if self.asker is not None:
            name = self.name_of(order.account.name, order.order_id) or order.client_order_id.decode()
            fields: list[object] = [name, None, None, None, None, None, True]
            self._deliver(writer, self.asker, self._write(writer, kind, order, fields))

    def refused(
        self,
        writer: EventWriter,
        kind: int,
        reason: Reason,
        detail: str | None,
        order: Order | bytes | None,
        again: bool,
    ) -> None:
        if self.asker is not None:
            fields: list[object] = [self.request.name, None, reason, None, self.request.command, detail, again]
            self._deliver(writer, self.asker, self._write(writer, kind, order, fields))

    def mass_canceled(self, writer: EventWriter, canceled_count: int) -> None:
        if self.asker is not None:
            count = min(canceled_count + (self.request.terms.canceled_before or 0), MAX_INTEGER)
            fields: list[object] = [self.request.name, None, None, None, self.request.command, None, False, count]
            self._deliver(writer, self.asker, self._write(writer, MASS_CANCELED, None, fields))

    def fill_corrected(
        self, writer: EventWriter, event: FillCorrection, fill: Fill, command: CorrectTrade, order: Order | bytes | None
    ) -> None:
        """Reports a corrected fill to the drop copies, and to the session that still stores the fill's report.

        If no trading session stores that report, the correction goes to each one that may have dropped the report.
        """
        of_account, log_index = self.by_account.get(event.account, []), command.trade_log_index or 0
        trading = [session for session in of_account if not session.is_drop_copy]
        event_number: int | None = None
        owners = [session for session in trading if session.outbox.may_have_dropped(log_index)]
        for session in of_account:
            found = session.outbox.event_of_fill(log_index, fill.trade_id, fill.is_maker)
            event_number = found or event_number
            if found is not None and not session.is_drop_copy:
                owners = [session]
        name = self.name_of(event.account, event.order_id) or event.client_order_id
        fields: list[object] = [name, None, None, fill, encode_command(command)]
        if event_number is not None:
            fields += [None, False, None, None, event_number]
        report = self._write(writer, FILL_CORRECTED, order, fields)
        for session in of_account:
            if session.is_drop_copy or session in owners:
                self._deliver(writer, session, report)

    def add_note(self, writer: EventWriter, session: EngineSession, note: str) -> None:
        """Adds the report of a request that a node refused.

        Call this before writing the `session_changed` event, because that event's report count must include the report.
        """
        fields: list[object] = [None, None, None, None, None, None, False, None, note]
        self._deliver(writer, session, self._write(writer, SESSION_CHANGED, None, fields, events_ahead=1))

    def _write(
        self, writer: EventWriter, kind: int, order: Order | bytes | None, later: list[object], events_ahead: int = 0
    ) -> bytes:
        """Returns the encoded SessionReport of the last event. `later` has the fields that follow the order."""
        out = self._begin(writer, kind, order, _FIRST_FIELDS + len(later), events_ahead)
        out.write(encode_plain(later)[1:])
        return out.getvalue()

    def _begin(
        self, writer: EventWriter, kind: int, order: Order | bytes | None, field_count: int, events_ahead: i64
    ) -> BytesWriter:
        """Starts a report with `field_count` fields, and writes them up to and including the order."""
        out = self._out
        out.truncate(0)
        out.append(SHORT_ARRAY | field_count)
        out.append(kind)
        out.write(writer.place)
        write_integer(out, writer.event_count + events_ahead)
        if order is None:
            out.append(NIL)
        else:
            write_order(out, order)
        return out

    def _deliver_to_all(self, writer: EventWriter, receivers: list[EngineSession]) -> None:
        report = self._out.getvalue()
        for session in receivers:
            self._deliver(writer, session, report)

    def _deliver(self, writer: EventWriter, session: EngineSession, report: bytes) -> None:
        """Adds the report to the session's outbox. O(1), plus O(sessions) once per batch of reports."""
        session.outbox.add(report)
        self.report_count += 1
        if not self.has_pools:
            if session.outbox.count > self.share:
                self._keep_at_most(session, self.share)
        elif self.report_count % self.pools.batch == 0 and self.report_count > self.pools.spare_of_one:
            self._make_room(writer.time)

    def _make_room(self, time: int) -> None:
        """Drops up to two batches of reports for each batch added, so that an overfull pool shrinks step by step."""
        for _ in range(2):
            loser = self.pools.loser(self.by_id, time)
            if loser is None:
                return
            self._keep_at_most(loser, loser.outbox.count - self.pools.batch)

    def _keep_at_most(self, session: EngineSession, most_reports: int) -> None:
        self.report_count -= session.outbox.count - most_reports
        session.keep_at_most(most_reports)
