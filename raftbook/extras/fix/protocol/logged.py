# Compiled with mypyc.
"""A trading or drop copy session. Its state is in the Raft log, so the client can resume it at any node.

    logged.log_on(logon, now)       # for each Logon from `SessionProtocol.take_logon`
    logged.review(now)              # before each poll of the session, and when the session is closed
    logged.flush()                  # after each poll

Also call `review` at `due_at_s` (a poll can set that to "now"), and after a log entry is applied if `has_news` is true.
After the connection closes, keep calling `review` until `is_done` is true.
"""

from collections import deque
from collections.abc import Sequence
from functools import partial
from math import inf
from typing import Final

from raftbook.errors import OrdersRefusedError
from raftbook.extras.fix.codec import kinds, tags
from raftbook.extras.fix.codec.codec import Message
from raftbook.extras.fix.codec.echoes import short_label
from raftbook.extras.fix.codec.orders import CHANGE_KINDS, ORDER_KINDS, OrderRequest
from raftbook.extras.fix.protocol.executions import is_execution
from raftbook.extras.fix.protocol.logon import Logon, Purpose
from raftbook.extras.fix.protocol.market import security_lists
from raftbook.extras.fix.protocol.notes import note_of, read_note
from raftbook.extras.fix.protocol.numbers import REPORTS_LOST, LogNumbers
from raftbook.extras.fix.protocol.requests import Refusal, refusal_of, request_of, step_of
from raftbook.extras.fix.protocol.service import Log, Reject
from raftbook.extras.fix.protocol.session import Now, SessionProtocol, too_low
from raftbook.extras.fix.protocol.status import COMPLETED_TAGS, Completion, MassStatus, order_status, with_order
from raftbook.extras.fix.protocol.steps import Steps
from raftbook.queries.kept_session import KeptSession, find_session, may_create_session, most_unsent_reports
from raftbook.queries.venue import feature_level_of
from raftbook.vocabulary.command_bytes import decode_command
from raftbook.vocabulary.commands import (
    OF_NEW_ORDERS,
    CancelAll,
    Command,
    NewList,
    NewOrder,
    SessionLogoff,
    SessionLogon,
    SessionRefusal,
)
from raftbook.vocabulary.event_bytes import decode_report
from raftbook.vocabulary.types import (
    MAX_INTEGER,
    MOST_LIST_ORDERS,
    MOST_SESSIONS,
    MOST_SESSIONS_OF_ACCOUNT,
    STAMPS_LEVEL,
    EventKind,
    Reason,
    SessionType,
)

LOGOFF_WAIT_S: Final = 0.1
"""How long a Logon waits for the previous connection to record its final MsgSeqNums, which avoids a sequence gap."""

READ_A_POLL: Final = 500
"""The most stored reports that one poll searches to find out whether a resent request was already answered."""

_ANSWERED_BEFORE: Final = "this request is marked as resent, and was answered before; to try again, use a new ClOrdID"
_MAX_DIGITS: Final = 18
_ORDER_KINDS: Final = frozenset(ORDER_KINDS)
_AT_ONCE: Final = frozenset(
    (
        *ORDER_KINDS,
        kinds.HEARTBEAT,
        kinds.RESEND_REQUEST,
        kinds.SEQUENCE_RESET,
        kinds.REJECT,
        kinds.BUSINESS_MESSAGE_REJECT,
    )
)
"""Message types that need not wait. Others wait until earlier reports are sent, so that replies stay in order."""


class _Answered:
    """The ClOrdIDs of refused requests and mass cancels, collected from the session's stored reports.

    The engine does not remember these ids. They are needed only to detect a resent request, so they are read on demand.
    """

    def __init__(self) -> None:
        self.names: dict[str, int] = {}
        """Maps a ClOrdID to the number of the last report that answers it."""
        self._found: deque[tuple[int, str]] = deque()
        self._next_report = 1

    def read_up_to(self, kept: KeptSession, end: int) -> bool:
        """Reads the next batch of stored reports. Returns whether all reports before number `end` have been read."""
        first = max(self._next_report, kept.first_report)
        self._next_report = max(first, min(end, first + READ_A_POLL))
        for number in range(first, self._next_report):
            for name in _answered_names(kept.report(number)):
                self.names[name] = number
                self._found.append((number, name))
        for _ in range(MOST_LIST_ORDERS * READ_A_POLL):
            if not self._found or self._found[0][0] >= kept.first_report:
                return self._next_report >= end
            number, name = self._found.popleft()
            if self.names.get(name) == number:
                del self.names[name]
        return False


def _answered_names(raw: bytes) -> list[str]:
    if is_execution(raw):
        return []
    report = decode_report(raw)
    if report.kind is EventKind.FILL_CORRECTED:
        return []
    if report.note is not None:
        refused = read_note(report.note)
        return [named.client_order_id for named in refused.named] if isinstance(refused, Refusal) else []
    command = None if report.command is None else decode_command(report.command)
    return [] if command is None else _names_of(command, report.name)


def _names_of(command: Command, name: str | None) -> list[str]:
    """Returns the request's ClOrdIDs: one for each order of a list, otherwise just one."""
    if isinstance(command, NewList):
        return [order.client_order_id for order in command.orders]
    return [command.client_order_id if isinstance(command, NewOrder) else name or ""]


def _has_known_names(request: OrderRequest, kept: KeptSession) -> bool:
    """Whether every ClOrdID of the request belongs to a known order. The engine then handles it as a duplicate."""
    return all(kept.order_id_of(name) is not None for name in _names_of(request.command, request.name))


class LoggedSession:
    """Handles the requests of a trading or drop copy session. `ticket` is this node's unique id for the socket."""

    def __init__(self, session: SessionProtocol, logon: Logon, log: Log, ticket: int, max_resent_age_s: float) -> None:
        self.due_at_s = inf
        self._session = session
        self._logon = logon
        self._log = log
        self._ticket = ticket
        self._max_resent_age_s = max_resent_age_s
        session_type = SessionType.TRADING if logon.purpose is Purpose.TRADING else SessionType.DROP_COPY
        self._name = (logon.account, logon.sender.partition("@")[2] or None, session_type)
        self._steps = Steps(log, logon.account)
        self._completion = Completion()
        self._numbers: LogNumbers | None = None
        self._asks_until_s: float | None = None
        """While a Logon is unanswered: when to stop waiting for the previous connection's logoff."""
        self._seen: int | None = None
        """The session's count of connections when we submitted `SessionLogon`. None unless that command is pending."""
        self._knows_incoming = False
        """Whether the logoff may record `next_incoming`: true once logged on, unless queued requests were dropped."""
        self._may_be_forgotten = False
        """Whether the client resumes a session that the cluster has no record of, and so may resend old requests."""
        self._answers_step: int | None = None
        self._answers_end: int | None = None
        """The state of `_end_of_answers`: the count of commands that must execute first, and then its cached result."""
        self._answered = _Answered()
        self._has_rejected = False
        """Whether the last message was rejected. If so, the next one waits while too many reports are unsent."""
        self._has_routes = False
        """Whether any request so far had third-party routing fields, such as OnBehalfOfCompID."""
        self._most_unsent = 1
        self._is_ending = self._has_logged_off = False

    # Called by `Trading` (trading.py).

    @property
    def has_news(self) -> bool:
        """Whether applied log entries may have given this session work to do. O(sessions of the account)."""
        kept, numbers = self._held(), self._numbers
        return (
            kept is None or numbers is None or self._steps.outstanding > 0 or kept.end_of_reports > numbers.next_report
        )

    @property
    def is_done(self) -> bool:
        return self._has_logged_off and not self._steps.is_waiting

    def log_on(self, logon: Logon, now: Now) -> None:
        self._logon, self._asks_until_s, self._knows_incoming = logon, now.monotonic_s + LOGOFF_WAIT_S, False

    def review(self, now: Now) -> None:
        session, steps = self._session, self._steps
        self.due_at_s = inf
        if session.is_closed and not self._is_ending:
            self._is_ending = True
            if steps.drop_waiting():  # The client sends them again if it still wants them.
                self._knows_incoming = False
        steps.review()
        if self._seen is not None:
            if steps.outstanding:
                return
            self._conclude_logon(now)
        kept = self._held()
        if self._numbers is not None and kept is not None:
            self._numbers.follow(kept)
        self._most_unsent = most_unsent_reports(self._log.state)
        if self._is_ending:
            self._log_off(kept)
        elif self._numbers is not None and kept is None:
            session.close("the session has logged on again, or the cluster has ended this connection")
        elif self._asks_until_s is not None:
            self._ask(now, self._asks_until_s)
        elif self._numbers is not None and self._numbers.has_lost_reports:
            session.log_out(REPORTS_LOST)

    def flush(self) -> None:
        """Submits the requests from the last poll to the Raft log as one batch."""
        self._steps.flush()

    # Logon and logoff.

    def _find(self) -> KeptSession | None:
        account, suffix, session_type = self._name
        return find_session(self._log.state, account, suffix, session_type)

    def _held(self) -> KeptSession | None:
        """Returns the engine's record of the session, or None if this connection does not own the session."""
        kept = self._find()
        return kept if kept is not None and kept.is_held_by(self._log.origin, self._ticket) else None

    def _ask(self, now: Now, waits_until_s: float) -> None:
        state, logon, numbers = self._log.state, self._logon, self._numbers
        kept = self._find()
        if feature_level_of(state) < STAMPS_LEVEL:
            self._refuse(f"sessions need feature level {STAMPS_LEVEL}; raise it with `raftbook cluster upgrade`")
        elif kept is None and not may_create_session(state, logon.account, self._name[2]):
            self._refuse(
                f"the cluster may have {MOST_SESSIONS} sessions, and an account {MOST_SESSIONS_OF_ACCOUNT}. "
                "Half of them may be drop copies, and no idle one can give way. "
                "Use the SenderCompID of a session that exists, or ask the operator for `raftbook fix forget`"
            )
        elif kept is not None and kept.awaits_reset and logon.number != 1:
            # Without a reset of its own, the client would discard our reports as too low, and resend old requests.
            self._refuse("an administrator has reset this session; log on with MsgSeqNum 1", logout_number=1)
        elif numbers is None and kept is not None and kept.is_connected and now.monotonic_s < waits_until_s:
            self.due_at_s = waits_until_s
        else:
            self._seen = 0 if kept is None else kept.connection
            resets = logon.number == 1
            is_too_low = not resets and kept is not None and logon.number < kept.next_incoming
            # Check tag 789 only if no older connection is alive, since that could still raise our outgoing MsgSeqNum.
            is_too_high = kept is not None and not kept.is_connected and logon.expects_too_much(kept.last_mark[0])
            cancels = logon.cancels_on_disconnect and not (is_too_low or is_too_high)
            next_outgoing = None if numbers is None else numbers.next_outgoing
            socket = (self._log.origin, self._ticket)
            self._steps.add(SessionLogon(*self._name, self._seen, *socket, resets, cancels, next_outgoing))

    def _refuse(self, reason: str, logout_number: int | None = None) -> None:
        self._asks_until_s = None
        self._session.refuse(f"Logon refused: {reason}", logout_number=logout_number)

    def _conclude_logon(self, now: Now) -> None:
        """Answers the Logon after `SessionLogon` has executed. If the engine ignored it, `review` submits another."""
        kept, seen, self._seen = self._held(), self._seen, None
        if kept is None or kept.connection == seen:
            return
        session, number = self._session, self._logon.number
        self._numbers = numbers = LogNumbers(session, kept, self._log, self._steps)
        self._asks_until_s = None
        if session.is_closed:
            return
        if number < kept.next_incoming:
            session.refuse(too_low(kept.next_incoming, number), logout_number=numbers.take_own())
        elif self._logon.expects_too_much(numbers.next_outgoing):
            expected = self._logon.next_expected
            reason = f"NextExpectedMsgSeqNum (789) too high, expecting {numbers.next_outgoing} but received"
            session.refuse(f"{reason} {expected}; log on with MsgSeqNum 1", logout_number=numbers.take_own())
        else:
            session.accept(now, self, numbers, kept.next_incoming, awaits_resend=not kept.ended_orderly)
            self._knows_incoming = True
            self._may_be_forgotten = kept.next_incoming == 1 and number > 1

    def _log_off(self, kept: KeptSession | None) -> None:
        session = self._session
        if not self._has_logged_off and kept is not None and self._numbers is not None:
            numbers = session.next_incoming if self._knows_incoming else None, self._numbers.next_outgoing
            self._steps.add(SessionLogoff(kept.session_id, kept.connection, *numbers, session.has_logged_out))
        self._has_logged_off = True

    # Called by `SessionProtocol` (session.py).

    @property
    def _accepted(self) -> LogNumbers:
        assert self._numbers is not None, "the session has no service before its Logon is accepted"
        return self._numbers

    def may_take(self, message: Message, /) -> bool:
        steps, numbers = self._steps, self._accepted
        is_request = message.kind in _ORDER_KINDS
        if steps.is_waiting or numbers.holds_reports:
            return False
        if (is_request or self._has_rejected) and numbers.unsent_count + steps.outstanding >= self._most_unsent:
            return False  # Back pressure: the client must read its pending reports first.
        if is_request:
            is_ready = self._knows_names_for(message)
        else:
            is_ready = message.kind in _AT_ONCE or numbers.next_report >= self._end_of_answers()
        if not (is_ready and self._log.may_ask(steps.outstanding)):
            return False
        self._answers_step = self._answers_end = None
        self._has_rejected = False
        return True

    def _end_of_answers(self) -> int:
        """Returns the number of the first report after the answers to all earlier messages.

        Returns MAX_INTEGER until their commands have executed. The result is cached, so that new reports cannot delay
        the next message forever.
        """
        steps = self._steps
        if self._answers_step is None:
            self._answers_step = steps.executed_count + steps.outstanding
        if self._answers_end is None and steps.executed_count >= self._answers_step:
            self._answers_end = self._accepted.kept.end_of_reports
        return MAX_INTEGER if self._answers_end is None else self._answers_end

    def _may_be_repeated(self, request: Message) -> bool:
        """Whether we must look up the request's ClOrdID to rule out a duplicate.

        True for PossResend. Also true for a PossDup mass cancel, which may have run before a sequence reset, unless its
        MsgSeqNum is below the Logon's. In that case it fills a gap, so we have never seen it.
        """
        if request.unchecked(tags.POSS_RESEND) == "Y":
            return True
        if request.kind != kinds.ORDER_MASS_CANCEL_REQUEST or request.unchecked(tags.POSS_DUP_FLAG) != "Y":
            return False
        number = request.unchecked(tags.MSG_SEQ_NUM) or ""
        return not (number.isdecimal() and len(number) <= _MAX_DIGITS and int(number) < self._logon.number)

    def _knows_names_for(self, request: Message) -> bool:
        """Whether enough stored reports have been read to check if this request is a duplicate. Reads more if not."""
        if not self._may_be_repeated(request):
            return True
        end = self._end_of_answers()
        if end == MAX_INTEGER:
            return False
        if not self._answered.read_up_to(self._accepted.kept, end):
            self.due_at_s = -inf
            return False
        return True

    def _was_answered(self, request: OrderRequest, kept: KeptSession) -> bool:
        """Whether a stored report already answers this request, although the engine would not see it as a duplicate.

        The engine detects duplicates by the ClOrdIDs of orders only. It never checks the ClOrdID of a mass cancel.
        """
        if not isinstance(request.command, CancelAll) and _has_known_names(request, kept):
            return False
        return any(name in self._answered.names for name in _names_of(request.command, request.name))

    def take(self, message: Message, next_incoming: int, /) -> bool:
        kept = self._accepted.kept
        if message.kind in _ORDER_KINDS and not kept.is_drop_copy:
            self._take_request(message, kept, next_incoming)
            return True
        state = self._log.state
        if message.kind == kinds.ORDER_STATUS_REQUEST:
            self._session.send(order_status(message, state, kept, self._accepted.reports))
        elif message.kind == kinds.ORDER_MASS_STATUS_REQUEST:
            self._read_orders(MassStatus(message, self._log, kept, self._session.route))
        elif message.kind == kinds.SECURITY_LIST_REQUEST:
            self._session.send(security_lists(message, state))
        else:
            return False
        return True

    def _read_orders(self, request: MassStatus) -> None:
        """Starts a mass status read, and holds reports back, so that an old status cannot follow a later fill."""
        self._accepted.holds_reports = True
        self._log.read(request.size, request.read, partial(self._send_orders, request))

    def _send_orders(self, request: MassStatus, found: Sequence[bytes]) -> None:
        self._accepted.holds_reports = False
        self._session.send(request.answers(found))

    def reject(self, refused: Reject | Refusal, next_incoming: int, /) -> None:
        """Stores the reject in the Raft log, so that it survives a failover and a resent request cannot run."""
        self._has_rejected = True
        kept, log, reports = self._accepted.kept, self._log, self._accepted.reports
        numbers = kept.session_id, kept.connection, next_incoming
        route = self._session.route
        label = short_label(route) if route else None
        if isinstance(refused, Reject):
            reports.routes.keep(refused.number, route)
        if isinstance(refused, Refusal) and refused.kind in CHANGE_KINDS:
            self._steps.add(
                lambda: SessionRefusal(*numbers, note_of(with_order(refused, log.state, numbers[0], reports), label))
            )
        else:
            self._steps.add(SessionRefusal(*numbers, note_of(refused, label)))
        self._accepted.mark(sends_reports=True)

    def _take_request(self, message: Message, kept: KeptSession, next_incoming: int) -> None:
        request = request_of(message, kept.account, self._max_resent_age_s, ages_cancels=self._may_be_forgotten)
        if isinstance(request, OrderRequest):
            message.flag(tags.POSS_RESEND)  # Raises for a value other than Y and N.
        if isinstance(request, OrderRequest) and self._may_be_repeated(message) and self._was_answered(request, kept):
            request = refusal_of(message, Reason.DUPLICATE_CLIENT_ORDER_ID, _ANSWERED_BEFORE)
        if isinstance(request, OrderRequest) and (message.has_rare_fields() or message.first_of(COMPLETED_TAGS)):
            request = self._completion.of(request, message, self._log.state, kept)
        refusal = self._log.order_refusal
        if (
            refusal
            and isinstance(request, OrderRequest)
            and isinstance(request.command, OF_NEW_ORDERS)
            and not _has_known_names(request, kept)
        ):
            request = refusal_of(message, OrdersRefusedError.code, refusal)
        self._has_routes = self._has_routes or self._session.route != ""
        if self._has_routes:
            name = message.text(tags.LIST_ID if message.kind == kinds.NEW_ORDER_LIST else tags.CL_ORD_ID)
            self._accepted.reports.routes.keep(name, self._session.route)
        if not isinstance(request, OrderRequest):
            self.reject(request, next_incoming)
            return
        self._steps.add_request(step_of(request, kept.session_id, kept.connection, next_incoming), request.command)
        self._accepted.mark(sends_reports=True)  # Reserve the answer's MsgSeqNum now, in the same log entry.
