"""The reference engine's FIX sessions. Each stores all reports and ClOrdIDs, and computes which are still kept."""

from dataclasses import dataclass, field
from typing import Any, Final

from msgspec.structs import replace

from raftbook.extras.simulator.oracle.naive_records import (
    LARGEST,
    NaiveOrder,
    NaiveRecords,
    RefusedError,
    refuse_unless,
)
from raftbook.vocabulary import commands, encode_command
from raftbook.vocabulary.commands import Command, SessionRequest
from raftbook.vocabulary.events import (
    Event,
    Fill,
    FillCorrection,
    MassCanceled,
    OrderEvent,
    Rejection,
    SessionEvent,
    SessionReport,
    Trade,
)
from raftbook.vocabulary.records import SessionRecord
from raftbook.vocabulary.types import (
    LIVE_STATUSES,
    EventKind,
    OrderStatus,
    Reason,
    SessionAction,
    SessionType,
    Side,
    with_lowest_terms,
)

WEEK_NS: Final = 7 * 24 * 60 * 60 * 10**9
TEN_MINUTES_NS: Final = 10 * 60 * 10**9


@dataclass(slots=True, eq=False)
class NaiveName:
    """A ClOrdID of an order. If `until` is set, the session forgets it along with the report of that number."""

    name: str
    order: NaiveOrder
    is_current: bool = True
    until: int | None = None


@dataclass(slots=True, eq=False)
class NaiveSession:
    """A FIX session. The oldest `dropped` reports count as deleted. `numbered` maps MsgSeqNum to report number."""

    record: SessionRecord
    reports: list[SessionReport] = field(default_factory=list)
    dropped: int = 0
    numbered: dict[int, int] = field(default_factory=dict)
    all_names: list[NaiveName] = field(default_factory=list)
    most_numbered: int = LARGEST

    def change(self, **changes: Any) -> None:
        self.record = self.record._replace(**changes)

    @property
    def names(self) -> list[NaiveName]:
        """The ClOrdIDs that the session still remembers."""
        return [one for one in self.all_names if one.until is None or one.until > self.dropped]

    def current_name(self, order_id: int) -> str | None:
        return next((one.name for one in self.names if one.order.order_id == order_id and one.is_current), None)

    @property
    def limit(self) -> int:
        """An upper bound on the session's outgoing MsgSeqNum, which the log records only now and then."""
        record = self.record
        without_number = len(self.reports) + 1 - record.mark_report
        return record.mark_number + (min(without_number, self.most_numbered) if record.sends_reports else 1_000)

    def count(self, kind: str) -> int:
        """Counts the stored reports of one kind.

        Reports with no MsgSeqNum in the log yet are "unsent" while the client is connected, and otherwise "waiting".
        All other reports are "spare".
        """
        record = self.record
        after_mark = 0 if record.mark_report <= self.dropped else len(self.reports) + 1 - record.mark_report
        if kind == "spare":
            return len(self.reports) - self.dropped - after_mark
        return after_mark if (kind == "waiting") == (record.connected_at is None) else 0

    def mark(self, next_outgoing: int, *, sends_reports: bool = False) -> None:
        refuse_unless(self.record.mark_number <= next_outgoing <= self.limit, Reason.WRONG_NUMBER)
        if self.record.sends_reports:
            for number in range(self.record.mark_number, next_outgoing):
                self.numbered[number] = self.record.mark_report
                self.change(mark_report=self.record.mark_report + 1)
        self.change(mark_number=next_outgoing, sends_reports=sends_reports)

    def is_at_risk(self, action: SessionAction) -> bool:
        record = self.record
        waiting = range(record.mark_report, len(self.reports) + 1)
        has_sent = any(report > self.dropped for report in self.numbered.values())
        if action is SessionAction.END:
            return False
        if record.connected_at is not None or has_sent or self.dropped in waiting:
            return True
        return action is SessionAction.FORGET and (len(waiting) > 0 or record.open_orders > 0)

    def reset(self) -> None:
        self.numbered.clear()
        self.change(mark_number=1, next_incoming=1, ended_orderly=True)
        if self.record.mark_report <= self.dropped:
            self.change(mark_report=len(self.reports) + 1)


class NaiveSessions:
    """All FIX sessions, in order of their ids. `asked` is (session, request) while a FIX request is executing."""

    def __init__(self, records: NaiveRecords) -> None:
        self._records = records
        self._last_id = 0
        self.sessions: list[NaiveSession] = []
        self.asked: tuple[NaiveSession, SessionRequest] | None = None
        self._to_rename: NaiveOrder | None = None

    # Commands.

    def carry_out(self, command: commands.SessionCommand) -> None:
        """Executes a session command. For a SessionRequest, it sets `asked`, and the caller runs the request."""
        not_after = getattr(command, "not_after", None)
        refuse_unless(not_after is None or self._records.time <= not_after, Reason.SUBMISSION_EXPIRED)
        if isinstance(command, commands.SessionLogon):
            self._tell(self._logon(command))
            return
        found = [session for session in self.sessions if session.record.session_id == command.session_id]
        refuse_unless(len(found) == 1, Reason.UNKNOWN_SESSION)
        session, record = found[0], found[0].record
        if isinstance(command, commands.SessionControl):
            refuse_unless(not (command.refuses_loss and session.is_at_risk(command.action)), Reason.REPORTS_AT_RISK)
            self._control(session, command.action)
            return
        is_current = record.connected_at is not None and record.connection == command.connection
        refuse_unless(is_current, Reason.STALE_CONNECTION)
        match command:
            case SessionRequest():
                refuse_unless(command.next_incoming > record.next_incoming, Reason.WRONG_NUMBER)
                self.asked, self._to_rename = (session, command), None
            case commands.SessionRefusal():
                self._report([session], EventKind.SESSION_CHANGED, self._records.event_count + 1, note=command.note)
            case commands.SessionMark():
                session.mark(command.next_outgoing, sends_reports=command.sends_reports)
                if self._records.feature_level >= 5:
                    session.most_numbered = self._records.closed_orders_kept
            case commands.SessionLogoff():
                self._end_connection(session, command.next_outgoing, is_orderly=command.is_orderly)
        session.change(next_incoming=max(record.next_incoming, command.next_incoming or 1))
        if self.asked is None:
            self._tell(session)

    def _logon(self, command: commands.SessionLogon) -> NaiveSession:
        session = next((one for one in self.sessions if one.record[1:4] == command[:3]), None)
        seen = 0 if session is None else session.record.connection
        refuse_unless(command.connection == seen, Reason.STALE_CONNECTION)
        if command.next_outgoing is not None:
            socket = (command.origin, command.ticket)
            if session is None or (session.record.connected_at, session.record.ticket) != socket:
                raise RefusedError(Reason.STALE_CONNECTION)
            session.mark(command.next_outgoing)
            session.change(ended_orderly=True)
        elif session is None:
            self._make_place(command)
            self._last_id += 1
            named = (self._last_id, *command[:3])
            session = NaiveSession(SessionRecord(*named, 0, None, None, False, True, 1, 1, 1, False, 0, 0, None))
            self.sessions.append(session)
            self._keep_shares()
        else:
            record = session.record
            was_reset = (record.connected_at, record.ended_orderly, record.mark_number) == (None, True, 1)
            refuse_unless(command.resets or not was_reset, Reason.WRONG_NUMBER)
            self._end_connection(session)
        if command.resets:
            session.reset()
        session.change(
            connection=seen + 1,
            connected_at=command.origin,
            ticket=command.ticket,
            cancel_on_disconnect=command.cancel_on_disconnect,
            idle_since=None,
        )
        return session

    def _make_place(self, command: commands.SessionLogon) -> None:
        is_copy = command.session_type is SessionType.DROP_COPY
        for others, most in ((self._of(command.account), 20), (self.sessions, 1_000)):
            copies = [other for other in others if other.record.session_type is SessionType.DROP_COPY]
            if len(others) >= most or (is_copy and len(copies) >= most / 2):
                idle = [other for other in (copies if is_copy else others) if self._may_give_way(other)]
                refuse_unless(self._records.feature_level >= 5 and len(idle) > 0, Reason.TOO_MANY_SESSIONS)
                self._forget(max(idle, key=lambda other: (not other.reports, other.record.session_id)))
                return

    def _may_give_way(self, session: NaiveSession) -> bool:
        since = session.record.idle_since
        if since is None or session.count("waiting") > 0:
            return False
        return not session.reports or (session.record.ended_orderly and self._records.time - since >= TEN_MINUTES_NS)

    def _control(self, session: NaiveSession, action: SessionAction) -> None:
        self._end_connection(session)
        if action is SessionAction.RESET:
            session.reset()
        if action is SessionAction.FORGET:
            self._forget(session)
        else:
            self._tell(session)

    def _end_connection(self, session: NaiveSession, number: int | None = None, *, is_orderly: bool = False) -> None:
        before = session.record
        if before.connected_at is None:
            return
        session.mark(number or session.limit)
        session.change(connection=before.connection + 1, connected_at=None, ticket=None)
        session.change(cancel_on_disconnect=False, ended_orderly=is_orderly)
        if before.open_orders == 0:
            session.change(idle_since=self._records.time)
        if before.cancel_on_disconnect:
            own = [order for order in self._records.live() if session.current_name(order.order_id) is not None]
            self._records.cancel_many(own, Reason.DISCONNECTED)

    def forget_times(self) -> dict[NaiveSession, int]:
        idle = {session: session.record.idle_since for session in self.sessions}
        return {session: min(since + WEEK_NS, LARGEST) for session, since in idle.items() if since is not None}

    def forget_idle(self) -> None:
        gone = 0
        for session, time in self.forget_times().items():
            has_done_enough = self._records.feature_level >= 5 and gone >= 10 * self._records.closed_orders_kept
            if time <= self._records.time and not has_done_enough:
                gone += len(session.reports) - session.dropped
                self._forget(session)

    def _forget(self, session: NaiveSession) -> None:
        self.sessions.remove(session)
        self._tell(session, EventKind.SESSION_FORGOTTEN)

    def _tell(self, session: NaiveSession, kind: EventKind = EventKind.SESSION_CHANGED) -> None:
        self._records.tell(SessionEvent, kind, session.record)

    def _of(self, account: str) -> list[NaiveSession]:
        return [session for session in self.sessions if session.record.account == account]

    # Checks of the trading command inside a FIX request.

    def allows(self, command: Command) -> bool:
        assert self.asked is not None
        record = self.asked[0].record
        kinds = commands.NewOrder | commands.NewList | commands.CancelOrder | commands.ReplaceOrder | commands.CancelAll
        is_own = isinstance(command, kinds) and command.account == record.account
        return is_own and record.session_type is SessionType.TRADING

    def refuse_names_in_use(self, entered: tuple[commands.NewOrder, ...]) -> None:
        assert self.asked is not None
        for new in entered:
            known = self._records.known(new.account, None, new.client_order_id)
            is_used = known is not None and (known.command.generation or 0) >= (new.generation or 0)
            for one in self.asked[0].names:
                if one.name == new.client_order_id and not (is_used and known is one.order):
                    raise RefusedError(Reason.DUPLICATE_CLIENT_ORDER_ID, self._if_known(one.order))

    def named_order(self, command: commands.CancelOrder | commands.ReplaceOrder) -> NaiveOrder | None:
        assert self.asked is not None
        for one in self.asked[0].names:
            answers_to = one.is_current or one.name == one.order.command.client_order_id
            if answers_to and (one.name == command.client_order_id or one.order.order_id == command.order_id):
                return self._if_known(one.order)
        return None

    def _if_known(self, order: NaiveOrder) -> NaiveOrder | None:
        return order if order in self._records.orders else None

    def check_change(self, order: NaiveOrder | None) -> None:
        """Refuses a FIX cancel or replace that reuses a ClOrdID, names no known order, or misstates its terms."""
        assert self.asked is not None
        session, request = self.asked
        refuse_unless(all(one.name != request.name for one in session.names), Reason.DUPLICATE_CLIENT_ORDER_ID)
        if order is None:
            raise RefusedError(Reason.UNKNOWN_ORDER)
        terms = ("symbol", "side", "order_type", "time_in_force", "post_only", "self_trade_prevention")
        for name in (*terms, "trailing_percent") if order.is_live else ():
            wanted, actual = with_lowest_terms([getattr(request, name), getattr(order.state(), name)])
            refuse_unless(wanted in (None, actual), Reason.INVALID_ORDER)
        self._to_rename = None if request.name is None else order

    # Reports.

    def hear(self, event: Event) -> None:
        """Updates the sessions with an event that has just happened."""
        if not self.sessions:
            return
        number = self._records.event_count
        if isinstance(event, Trade):
            terms = (event.trade_id, event.price, event.quantity)
            for order_id, fill in (
                (event.maker_order_id, Fill(*terms, True, event.auction, event.maker_fee, event.maker_fee_asset)),
                (event.taker_order_id, Fill(*terms, False, event.auction, event.taker_fee, event.taker_fee_asset)),
            ):
                order = self._order(order_id)
                assert order is not None
                is_filled = order.leaves_quantity == 0 and order.runs_out is None
                state = replace(order.state(), status=OrderStatus.FILLED) if is_filled else order.state()
                self._report_order(event.kind, order=state, fill=fill)
        elif isinstance(event, FillCorrection):
            self._report_correction(event)
        elif isinstance(event, OrderEvent) and not event.duplicate:
            if event.reason is not Reason.ICEBERG_REFRESH:
                former_name = self._give_name(event, self._order(event.order.order_id))
                self._report_order(event.kind, order=event.order, former_name=former_name, reason=event.reason)
        elif self.asked is not None:
            session, request = self.asked
            of_request = {"name": request.name, "command": request.command}
            if isinstance(event, OrderEvent):
                names = [one.current_name(event.order.order_id) for one in self.sessions]
                name = next(filter(None, names), event.order.client_order_id)
                self._report([session], event.kind, number, order=event.order, name=name, duplicate=True)
            elif isinstance(event, Rejection):
                told = {"order": event.order, "reason": event.reason, "duplicate": event.duplicate}
                self._report([session], event.kind, number, **told, **of_request)
            elif isinstance(event, MassCanceled):
                count = min(event.canceled_count + (request.canceled_before or 0), LARGEST)
                self._report([session], event.kind, number, canceled_count=count, **of_request)

    def _report_correction(self, event: FillCorrection) -> None:
        records, sessions, command = self._records, self._of(event.account), self._records.correction
        assert command is not None
        instrument, entry = records.books[event.symbol].instrument, command.trade_log_index or 0
        fills = {
            session: report.event_number
            for session in sessions
            for report in session.reports[session.dropped :]
            if (report.kind, report.log_index) == (EventKind.TRADE, entry) and report.fill is not None
            if (report.fill.trade_id, report.fill.is_maker) == (event.trade_id, event.is_maker)
        }
        trading = [session for session in sessions if session.record.session_type is SessionType.TRADING]
        owners = [session for session in trading if session in fills] or [
            session
            for session in trading
            if session.dropped and all(report.log_index >= entry for report in session.reports[session.dropped :])
        ]
        fee = command.maker_fee if event.is_maker else command.taker_fee
        asset = instrument.base_asset if event.side is Side.BUY else instrument.quote_asset
        terms = (
            event.price.mantissa - instrument.floor,
            event.quantity.mantissa,
            event.is_maker,
            bool(command.auction),
        )
        order = records.known(event.account, event.order_id, None)
        self._report(
            [session for session in sessions if session in owners or session not in trading],
            event.kind,
            records.event_count,
            order=None if order is None else order.state(),
            name=next(filter(None, (one.current_name(event.order_id) for one in sessions)), event.client_order_id),
            fill=Fill(event.trade_id, *terms, fee, asset if fee and instrument.fee_asset else None),
            command=encode_command(command),
            fill_event_number=max(fills.values(), default=None),
        )

    def _order(self, order_id: int) -> NaiveOrder | None:
        return next((order for order in reversed(self._records.orders) if order.order_id == order_id), None)

    def _give_name(self, event: OrderEvent, order: NaiveOrder | None) -> str | None:
        """Records the ClOrdID that the current request gives an order. Returns the ClOrdID it replaces, if any."""
        if self.asked is None or order is None:
            return None
        session, request = self.asked
        if event.kind is EventKind.ORDER_ACCEPTED:
            session.all_names.append(NaiveName(order.command.client_order_id, order))
            session.change(open_orders=session.record.open_orders + 1)
        if order is not self._to_rename or request.name is None:
            return None
        self._to_rename = None
        [former] = [one for one in session.names if one.order is order and one.is_current]
        former.is_current = False
        if former.name != order.command.client_order_id:
            former.until = len(session.reports) + 1
        session.all_names.append(NaiveName(request.name, order))
        return former.name

    def _report_order(self, kind: EventKind, **fields: Any) -> None:
        state = fields["order"]
        name, receivers = state.client_order_id, []
        for session in self._of(state.account):
            current = session.current_name(state.order_id)
            if current is not None or session.record.session_type is SessionType.DROP_COPY:
                receivers.append(session)
            name = current or name
            if current is not None and state.status not in LIVE_STATUSES:
                for one in session.names:
                    if one.order.order_id == state.order_id and one.until is None:
                        one.until = len(session.reports) + 1
                session.change(open_orders=session.record.open_orders - 1)
                if session.record.open_orders == 0 and session.record.connected_at is None:
                    session.change(idle_since=self._records.time)
        self._report(receivers, kind, self._records.event_count, name=name, **fields)

    def _report(self, receivers: list[NaiveSession], kind: EventKind, event_number: int, **fields: Any) -> None:
        for session in receivers:
            session.reports.append(
                SessionReport(kind, self._records.log_index, self._records.time, event_number, **fields)
            )
            session.change(report_count=len(session.reports))
            if self._records.feature_level >= 5:
                self._make_room()
        self._keep_shares()

    def _keep_shares(self) -> None:
        kept = self._records.closed_orders_kept
        most = max(1, min(10 * kept, 100 * kept // len(self.sessions)))
        for session in self.sessions if self._records.feature_level < 5 else ():
            session.dropped = max(session.dropped, len(session.reports) - most)

    def _make_room(self) -> None:
        batch = max(1, self._records.closed_orders_kept // 40)
        if sum(len(session.reports) - session.dropped for session in self.sessions) % batch == 0:
            for _ in range(2):
                if (loser := self._loser(batch)) is not None:
                    loser.dropped += batch

    def _loser(self, batch: int) -> NaiveSession | None:
        kept = self._records.closed_orders_kept
        for kind, most in (("unsent", 200 * kept), ("waiting", 100 * kept), ("spare", 100 * kept)):
            counts = [session.count(kind) for session in self.sessions]
            largest = self.sessions[counts.index(max(counts))]
            if kind == "spare" and max(counts) >= 10 * kept + batch:
                return largest
            if sum(counts) > most:
                old = [one for one in self.sessions if kind == "spare" and self._has_old_reports(one, batch)]
                return [*old, largest][0]
        return None

    def _has_old_reports(self, session: NaiveSession, batch: int) -> bool:
        if session.count("spare") < 2 * batch or not (session.record.connected_at or session.record.ended_orderly):
            return False
        return self._records.time - session.reports[session.dropped].timestamp >= TEN_MINUTES_NS
