# Compiled with mypyc.
"""The FIX session layer for one connection, without I/O. Bytes and the time go in, and bytes come out.

    session.receive(data)
    socket.write(session.poll(now, has_room=True))
    if logon := session.take_logon():
        session.accept(now, service, numbering)        # or `refuse`; now or later

Poll again after every other call, at `due_at_s`, and when the socket has room again. All writing happens in `poll`, so
nothing overtakes a resend. The next message is handled only when all queued replies are written. So answers keep the
order of their requests, and a client that does not read cannot fill the memory.
"""

from collections import deque
from collections.abc import Iterator
from functools import partial
from math import inf
from typing import Final, NamedTuple

from raftbook.extras.fix.codec import kinds, tags
from raftbook.extras.fix.codec.codec import (
    MAX_MESSAGE_BYTES,
    SECOND_NS,
    VERSION,
    WRONG_COMP_ID,
    WRONG_KIND,
    WRONG_TIME,
    WRONG_VALUE,
    FieldError,
    GarbledError,
    LongMessage,
    Message,
    Outgoing,
    Reader,
    TooLongError,
    digits_of,
    encoded,
    framed_bytes,
    outgoing,
    parse,
    time_text,
    written,
)
from raftbook.extras.fix.codec.echoes import route_back
from raftbook.extras.fix.codec.orders import ORDER_KINDS
from raftbook.extras.fix.protocol.logon import Logon, Purpose, purpose_of, read_logon
from raftbook.extras.fix.protocol.service import (
    UNSUPPORTED_KIND,
    Numbering,
    OwnNumbers,
    Reject,
    ReportsLostError,
    Service,
)

MAX_CLOCK_DIFFERENCE_S: Final = 120
MAX_EARLY_MESSAGES: Final = 1_000
MAX_EARLY_BYTES: Final = 1 << 20
"""Limits on messages buffered after a sequence gap. Further ones are dropped: our ResendRequest covers them too."""
TEST_AFTER_HEARTBEATS: Final = 1.5
"""A silent client gets a TestRequest after this many heartbeat intervals, and has one more to answer it."""
RESEND_WAIT_S: Final = 1.0
"""How long new reports are held after a Logon. If a ResendRequest followed them, some clients would see them twice.

The wait ends early when the client answers our TestRequest, since any ResendRequest would have come first.
"""
STEPS_A_POLL: Final = 128
BYTES_A_POLL: Final = 64 << 10
"""A poll ends after STEPS_A_POLL steps or this many bytes, so that other connections are served."""

_MAX_KIND_CHARACTERS: Final = 8
_ANSWERED: Final = ""
"""Placeholder in the buffer of out-of-sequence messages for a message that was already handled."""
_LOGOUT: Final = parse("35=5\x01")
"""Sentinel put in place of the next incoming message, so that our Logout follows the pending answers."""
_MAX_NOTE_CHARACTERS: Final = 200
_PURPOSES: Final = {
    **dict.fromkeys((*ORDER_KINDS, kinds.ORDER_STATUS_REQUEST, kinds.ORDER_MASS_STATUS_REQUEST), Purpose.TRADING),
    **dict.fromkeys((kinds.MARKET_DATA_REQUEST, kinds.SECURITY_STATUS_REQUEST), Purpose.MARKET_DATA),
}
"""Maps a MsgType to the kind of session that accepts it, so that a reject can name the right TargetCompID."""


class Now(NamedTuple):
    """The current time. Timeouts follow the monotonic clock, and SendingTime the wall clock."""

    monotonic_s: float
    wall_ns: int
    rivals_ahead_ns: tuple[int, ...] = ()
    """How far other nodes' clocks are ahead of `wall_ns`. Empty unless it is unclear whose clock is right."""


# The states of a session. They are ints, since reading an enum member takes five times as long.
_NEW: Final = 0
_DECIDING: Final = 1
"""State: a Logon has arrived, and waits for `accept` or `refuse`."""
_OPEN: Final = 2
_LEAVING: Final = 3
"""State: our Logout is queued, but not yet written."""
_CLOSED: Final = 4


def too_low(expected: int, received: int) -> str:
    """Returns the Logout text for a MsgSeqNum that is too low. FIX engines look for these words."""
    return f"MsgSeqNum too low, expecting {expected} but received {received}"


def _sending_time(message: Message, since_ns: int, now_ns: int) -> int:
    """Returns the SendingTime. Raises FieldError if it is long before `since_ns` or long after `now_ns`."""
    sent_ns, allowed_ns = message.time(tags.SENDING_TIME), MAX_CLOCK_DIFFERENCE_S * SECOND_NS
    if not since_ns - allowed_ns <= sent_ns <= now_ns + allowed_ns:
        problem = f"is more than {MAX_CLOCK_DIFFERENCE_S} s from {time_text(now_ns)}; correct the clock, and use UTC"
        raise FieldError(tags.SENDING_TIME, WRONG_TIME, problem)
    return sent_ns


def _routed(message: Outgoing | Iterator[Outgoing], route: str) -> Outgoing | Iterator[Outgoing]:
    if isinstance(message, Outgoing):
        return _with_route(route, message)
    return map(partial(_with_route, route), message)


def _with_route(route: str, message: Outgoing) -> Outgoing:
    """Adds the routing fields to a message. Heartbeats, ResendRequests and Logouts get none."""
    is_of_session = message.kind in (kinds.HEARTBEAT, kinds.RESEND_REQUEST, kinds.LOGOUT)
    return message if is_of_session else Outgoing(message.kind, route + message.body)


def _is_kind(text: str) -> bool:
    return len(text) <= _MAX_KIND_CHARACTERS and text.isalnum() and text.isascii()


class SessionProtocol:
    """The FIX session of one connection. `comp_id` is our CompID. The client must log on within `logon_timeout_s`."""

    def __init__(self, comp_id: str, logon_timeout_s: float, now: Now) -> None:
        self.next_incoming = 1
        self.due_at_s = now.monotonic_s + logon_timeout_s
        """When to poll again if nothing else happens."""
        self.end_reason = ""
        self.has_logged_out = False
        self.has_refused_logon = False
        self.notes: list[str] = []
        """Warnings about the client's behavior. The connection logs them and empties the list."""
        self.backlog_bytes = 0
        """The total size of the queued outgoing messages, not counting reports."""
        self.route = ""
        """The routing header fields, such as DeliverToCompID, for answers to the message being handled."""
        self._comp_id = comp_id
        self._logon_timeout_s = logon_timeout_s
        self._now = now
        self._client_offset_ns = now.wall_ns - int(now.monotonic_s * SECOND_NS)
        """The client's clock minus the monotonic one, according to its first Logon."""
        self._state: int = _NEW
        self._logon_ends_at_s = self.due_at_s
        self._logon: Logon | None = None
        self._is_logon_taken = True
        self._sender = self._target = ""
        self._comp_ids = b""
        self._time_text = b""
        """The SendingTime shared by all messages of this poll. Empty until the first is written."""
        self._service: Service | None = None
        self._numbering: Numbering = OwnNumbers()
        # Reading.
        self._reader = Reader()
        self._held: Message | None = None
        """The next incoming message, parsed but not yet handled."""
        self._is_held_early = False
        self._logout_reason = ""
        self._has_read_all = True
        self._unread_since_ns = now.wall_ns
        self._early: dict[int, str] = {}
        self._early_bytes = 0
        self._asked_up_to = 0
        self._announced = 0
        """The NextExpectedMsgSeqNum (789) in our Logon reply, or 0 if none. `_take_gap_fill` may reset it to 0."""
        # Writing.
        self._own: deque[Outgoing | LongMessage | Iterator[Outgoing]] = deque()
        self._resend = range(0)
        self._logon_number = 1
        """The MsgSeqNum of our answer to the Logon."""
        self._reports_at_s = -inf
        # Heartbeats and idle detection.
        self._heartbeat_s = inf
        self._sent_at_s = self._heard_at_s = now.monotonic_s
        self._tested_at_s: float | None = None

    # Called by the connection and by the session's service.

    @property
    def is_closed(self) -> bool:
        """Whether the session has ended. If so, write what `poll` has returned, and close the connection."""
        return self._state == _CLOSED

    @property
    def names(self) -> dict[str, str]:
        """The CompIDs from the client's Logon, even if it was refused."""
        return {"sender": self._sender, "target": self._target} if self._sender else {}

    @property
    def wants_input(self) -> bool:
        return self._reader.unread_bytes < MAX_MESSAGE_BYTES

    @property
    def held_bytes(self) -> int:
        """How many of the client's bytes the session keeps in memory."""
        return self._reader.unread_bytes + self._early_bytes + (0 if self._held is None else len(self._held.body))

    def receive(self, data: bytes) -> None:
        if self._state not in (_LEAVING, _CLOSED):
            self._reader.feed(data)

    def poll(self, now: Now, *, has_room: bool = True) -> bytes:
        """Handles input and timers, and returns the bytes to send. Returns no bytes unless `has_room`."""
        self._now, self._time_text = now, b""
        if now.rivals_ahead_ns:
            self._choose_clock()
        if self._has_read_all:
            self._unread_since_ns = self._now.wall_ns
        out: list[bytes] = []
        size = 0
        self.due_at_s = now.monotonic_s
        for _ in range(STEPS_A_POLL):
            data = self._write_next() if has_room else b""
            if data:
                out.append(data)
                size += len(data)
            if not (self._read_next() or data or self._mind_timers()):
                self.due_at_s = self._next_timer_s()
                break
            if size >= BYTES_A_POLL:
                break
        return b"".join(out)

    def take_logon(self) -> Logon | None:
        """Returns each new Logon once, otherwise None. A client may send another Logon to reset the numbers."""
        is_new = self._state == _DECIDING and not self._is_logon_taken
        self._is_logon_taken = True
        return self._logon if is_new else None

    def accept(
        self, now: Now, service: Service, numbering: Numbering, expected: int = 1, *, awaits_resend: bool = False
    ) -> None:
        """Answers the Logon, unless the session has ended. `expected` is the number that the Logon should have had.

        Set `awaits_resend` if the last connection ended without Logout, and the Logon does not reset the numbers.
        """
        logon = self._logon
        if self._state != _DECIDING or logon is None:
            return
        assert logon.number >= expected, "a Logon with a number that is too low is refused"
        self._state, self._service, self._numbering = _OPEN, service, numbering
        self._heartbeat_s, self._heard_at_s = float(logon.heartbeat_s), now.monotonic_s
        self._reports_at_s = now.monotonic_s + RESEND_WAIT_S if awaits_resend else -inf
        self._early, self._early_bytes, self._asked_up_to = {}, 0, 0
        self.next_incoming = expected + 1 if logon.number == expected else expected
        self._announced = self.next_incoming if logon.next_expected else 0
        answer = outgoing(
            kinds.LOGON,
            (tags.ENCRYPT_METHOD, 0),
            (tags.HEART_BT_INT, logon.heartbeat_s),
            (tags.RESET_SEQ_NUM_FLAG, "Y" if logon.has_reset_flag else None),
            (tags.NEXT_EXPECTED_MSG_SEQ_NUM, self._announced or None),
        )
        self._put_first(answer)
        self._logon_number = numbering.next_outgoing
        if logon.number > expected and logon.next_expected:
            # A client that uses tag 789 must resend unasked, so send no ResendRequest. If the client fails to, its
            # reply to the TestRequest below shows the gap again.
            self._early[logon.number] = _ANSWERED
        elif logon.number > expected:
            self._keep_early(logon.number, _ANSWERED)
        # The TestRequest must follow our ResendRequest, or the client's gap fill would skip the answering Heartbeat.
        if awaits_resend or (logon.number > expected and logon.next_expected > 0):
            self.send(outgoing(kinds.TEST_REQUEST, (tags.TEST_REQ_ID, self._logon_number)))

    def refuse(self, reason: str, *, logout_number: int | None = None) -> None:
        """Refuses the Logon. With `logout_number`, always sends a Logout with that MsgSeqNum.

        Without it, a resuming client gets no Logout: that would use up a MsgSeqNum, and the client would miss a report.
        """
        if self._state == _DECIDING and self._logon is not None:
            self._refuse(reason, logout_number or (1 if self._logon.number == 1 else None))

    def send(self, message: Outgoing | Iterator[Outgoing]) -> None:
        """Queues a message that is never resent. An iterator is consumed lazily. A Logout ends the session."""
        if self._state in (_OPEN, _DECIDING):
            message = _routed(message, self.route) if self.route else message
            self._own.append(message)
            self.backlog_bytes += len(message.body) if isinstance(message, Outgoing) else 0

    def send_long(self, message: LongMessage) -> None:
        """Queues a large message that is written over several polls. No routing fields are added."""
        if self._state in (_OPEN, _DECIDING):
            self._own.append(message)
            self.backlog_bytes += message.unwritten_bytes

    def log_out(self, reason: str) -> None:
        """Queues a Logout after the pending messages. The session ends once it is written."""
        if self._state == _OPEN:
            self._leave(reason, reason)
        elif self._state != _LEAVING:
            self.close(reason)

    def close(self, reason: str) -> None:
        """Ends the session at once, without Logout."""
        self.end_reason = self.end_reason or reason
        self._state, self._service, self._held, self._resend = _CLOSED, None, None, range(0)
        self._numbering, self._reader = OwnNumbers(), Reader()
        self._own.clear()
        self._early.clear()
        self.backlog_bytes = self._early_bytes = 0

    def _leave(self, reason: str, text: str | None) -> None:
        self.send(outgoing(kinds.LOGOUT, (tags.TEXT, text)))
        self._state, self.end_reason = _LEAVING, reason

    def _refuse(self, reason: str, logout_number: int | None) -> None:
        self.has_refused_logon = True
        if self._service is None:
            if logout_number is None:
                self.close(reason)
                return
            self._numbering = OwnNumbers(logout_number)
        self._leave(reason, reason)

    # Writing.

    def _write_next(self) -> bytes:
        if self._state not in (_OPEN, _LEAVING):
            return b""
        if self._resend:
            return self._resend_next()
        own = self._next_own() if self._own else None
        if own is None:
            report = self._numbering.take_report() if self._now.monotonic_s >= self._reports_at_s else None
            return b"" if report is None else self._framed(report.number, report.kind, report.body)
        if isinstance(own, LongMessage):
            return self._write_piece(own)
        number = self._numbering.take_own()
        if number is None:
            return b""
        self._own.popleft()
        self.backlog_bytes -= len(own.body)
        if own.kind == kinds.LOGOUT:
            self.has_logged_out = True
            self.close("the service sent a Logout")
        elif own.kind == kinds.LOGON and self._logon is not None and 0 < self._logon.next_expected < number:
            self._resend = range(self._logon.next_expected, number + 1)  # A gap fill covers this Logon.
        return self._framed(number, own.kind, encoded(own.body))

    def _write_piece(self, message: LongMessage) -> bytes:
        """Writes the next piece. The message stays first in the queue, so nothing comes between its pieces."""
        if not message.has_begun:
            number = self._numbering.take_own()
            return b"" if number is None else message.begin(self._with_header(number, message.kind, b""))
        self.backlog_bytes -= message.unwritten_bytes
        data = message.next_bytes()
        self.backlog_bytes += message.unwritten_bytes
        self._sent_at_s = self._now.monotonic_s
        if message.is_written:
            self._own.popleft()
        return data

    def _next_own(self) -> Outgoing | LongMessage | None:
        while self._own:
            first = self._own[0]
            if isinstance(first, (Outgoing, LongMessage)):
                return first
            if (made := next(first, None)) is None:
                self._own.popleft()
            else:
                self._put_first(made)
        return None

    def _put_first(self, message: Outgoing) -> None:
        self._own.appendleft(message)
        self.backlog_bytes += len(message.body)

    def _resend_next(self) -> bytes:
        """Returns the next message of a resend: one report, or one gap fill."""
        first, stop = self._resend.start, self._resend.stop
        try:
            report = self._numbering.first_report(first, stop - 1)
        except ReportsLostError as error:
            self._resend = range(0)
            self.log_out(str(error))
            return self._write_next()
        if report is not None and report.number == first:
            kind, body, made_at_ns, after = report.kind, report.body, report.made_at_ns, first + 1
        else:
            made_at_ns, after = self._now.wall_ns, self._end_of_fill(first, stop if report is None else report.number)
            kind, body = kinds.SEQUENCE_RESET, encoded(written([(tags.GAP_FILL_FLAG, "Y"), (tags.NEW_SEQ_NO, after)]))
        self._resend, self._reports_at_s = range(after, stop), -inf
        # FIX engines reject an OrigSendingTime after the SendingTime, and the cluster's time may be ahead of ours.
        first_time = time_text(min(made_at_ns, self._now.wall_ns))
        more_header = written([(tags.POSS_DUP_FLAG, "Y"), (tags.ORIG_SENDING_TIME, first_time)])
        return self._framed(first, kind, encoded(more_header) + body)

    def _end_of_fill(self, first: int, stop: int) -> int:
        """Returns the NewSeqNo of a gap fill. A gap fill that covers our Logon ends right after it.

        Our Logon may be followed by our ResendRequest. QuickFIX queues both, but counts only the Logon, and ignores a
        gap fill that starts at the Logon's number. So the ResendRequest needs a gap fill of its own. Otherwise QuickFIX
        sees a new gap, and filling that gap would skip our next message.
        """
        logon = self._logon_number
        return min(stop, logon + 1) if logon > 1 and first <= logon else stop

    def _framed(self, number: int, kind: str, body: bytes) -> bytes:
        return framed_bytes(self._with_header(number, kind, body))

    def _with_header(self, number: int, kind: str, body: bytes) -> bytes:
        if not self._time_text:
            self._sent_at_s, self._time_text = self._now.monotonic_s, time_text(self._now.wall_ns).encode()
        return (
            b"35=%b\x01%b"  # MsgType
            b"34=%b\x01"  # MsgSeqNum
            b"52=%b\x01%b" % (kind.encode(), self._comp_ids, digits_of(number), self._time_text, body)  # SendingTime
        )

    # Timers.

    def _mind_timers(self) -> bool:
        """Handles one timer that is due. Returns whether there was one."""
        now_s = self._now.monotonic_s
        if self._state in (_NEW, _DECIDING) and now_s >= self._logon_ends_at_s:
            self.close(f"no Logon was accepted within {self._logon_timeout_s:g} s")
        elif self._state != _OPEN:
            return False
        elif now_s >= self._silence_ends_at_s():
            if self._tested_at_s is None:
                self._tested_at_s = now_s
                self.send(outgoing(kinds.TEST_REQUEST, (tags.TEST_REQ_ID, time_text(self._now.wall_ns))))
            else:
                self.close("the client did not answer a TestRequest")
        elif now_s >= self._heartbeat_at_s():
            self.send(outgoing(kinds.HEARTBEAT))
        else:
            return False
        return True

    def _silence_ends_at_s(self) -> float:
        if self._tested_at_s is None:
            return self._heard_at_s + TEST_AFTER_HEARTBEATS * self._heartbeat_s
        return self._tested_at_s + self._heartbeat_s

    def _heartbeat_at_s(self) -> float:
        return inf if self._own or self._resend else self._sent_at_s + self._heartbeat_s

    def _next_timer_s(self) -> float:
        if self._state != _OPEN:
            return self._logon_ends_at_s if self._state in (_NEW, _DECIDING) else inf
        reports_at_s = self._reports_at_s if self._reports_at_s > self._now.monotonic_s else inf
        return min(self._silence_ends_at_s(), self._heartbeat_at_s(), reports_at_s)

    # Reading.

    def _read_next(self) -> bool:
        """Reads and handles the next message. Returns whether it made progress."""
        if self._state not in (_NEW, _OPEN):
            return False
        try:
            message = self._held = self._held or self._next_message()
        except (GarbledError, TooLongError) as error:
            if isinstance(error, TooLongError):
                self.close(str(error))
            elif self._state == _NEW:
                self.close(f"{error}; check that the client speaks FIX, and uses TLS only if the node does")
            else:
                self.notes.append(f"bytes were ignored: {error}")
            return True
        self._has_read_all = message is None
        if message is None:
            return False
        self._heard_at_s, self._tested_at_s = self._now.monotonic_s, None  # A held message counts as a sign of life.
        service = self._service
        if service is not None and (self._own or self._resend or not service.may_take(message)):
            return False
        self._held = None
        if service is None:
            self._take_first(message)
        elif message is _LOGOUT:
            self.log_out(self._logout_reason)
        else:
            self.route = route_back(message.fields()) if message.has_rare_fields() else ""
            self._take(message, service)
            self.route = ""
        return True

    def _next_message(self) -> Message | None:
        body: str | None = None
        while self._early and (body := self._early.pop(self.next_incoming, None)) == _ANSWERED:
            self.next_incoming, body = self.next_incoming + 1, None
        self._is_held_early = body is not None
        if body is None:
            return self._reader.read()
        self._early_bytes -= len(body)
        return parse(body)

    def _take_first(self, message: Message) -> None:
        if message.kind != kinds.LOGON:
            self.close("the first message is not a Logon")
            return
        is_told = False
        try:
            self._sender, self._target = message.name(tags.SENDER_COMP_ID), message.name(tags.TARGET_COMP_ID)
            comp_ids = written([(tags.SENDER_COMP_ID, self._target), (tags.TARGET_COMP_ID, self._sender)])
            self._comp_ids = encoded(comp_ids)
            is_told = purpose_of(self._target, self._comp_id) is Purpose.MARKET_DATA
            is_told = is_told or message.whole(tags.MSG_SEQ_NUM) == 1
            self._decide(read_logon(message, self._comp_id))
            self._client_offset_ns = message.time(tags.SENDING_TIME) - int(self._now.monotonic_s * SECOND_NS)
            self._choose_clock()
            self._unread_since_ns = self._now.wall_ns
            _sending_time(message, self._now.wall_ns, self._now.wall_ns)
        except FieldError as error:
            self._state = _DECIDING
            self._refuse(f"Logon refused: {error}", 1 if is_told else None)

    def _choose_clock(self) -> None:
        """Uses the node clock that is closest to the client's, since each side checks the other's SendingTime."""
        now = self._now
        client_ahead_ns = self._client_offset_ns + int(now.monotonic_s * SECOND_NS) - now.wall_ns
        clocks = (0, *now.rivals_ahead_ns)
        chosen = min([(abs(ahead - client_ahead_ns), ahead) for ahead in clocks])[1]
        self._now = Now(now.monotonic_s, now.wall_ns + chosen, tuple([ahead - chosen for ahead in clocks]))

    def _decide(self, logon: Logon) -> None:
        self._state, self._logon, self._is_logon_taken = _DECIDING, logon, False
        if self._service is not None:
            self._logon_ends_at_s = self._now.monotonic_s + self._logon_timeout_s

    def _take(self, message: Message, service: Service) -> None:
        if message.version != VERSION:
            self.log_out(f"Incorrect BeginString; expected {VERSION}")
            return
        try:
            number = message.whole(tags.MSG_SEQ_NUM)
        except FieldError as error:
            self.log_out(str(error))
            return
        is_reset = message.kind == kinds.SEQUENCE_RESET and message.unchecked(tags.GAP_FILL_FLAG) in (None, "N")
        expected = self.next_incoming
        if number == expected and not is_reset:
            self.next_incoming += 1  # A rejected message counts too.
        try:
            if not self._is_held_early:
                self._check_header(message)
            if is_reset:
                self._skip_to(message.whole(tags.NEW_SEQ_NO))
            elif message.kind == kinds.LOGON and message.flag(tags.RESET_SEQ_NUM_FLAG):
                self._take_reset(message)
            elif number == expected:
                self._take_in_order(message, number, service)
            elif number > expected:
                self._take_early(message, number)
            elif not message.flag(tags.POSS_DUP_FLAG):
                self.log_out(too_low(expected, number))
        except FieldError as error:
            kind = message.kind if _is_kind(message.kind) else message.kind[:1]
            reject = Reject(max(number, 0), kind, error.tag, error.reason, str(error))
            if error.reason in (WRONG_COMP_ID, WRONG_TIME) and number == expected:
                service.reject(reject, self.next_incoming)  # `service` can store the Reject, so it survives the Logout.
                self._held, self._logout_reason = _LOGOUT, reject.text
            elif error.reason in (WRONG_COMP_ID, WRONG_TIME):
                self.send(reject.message())
                self.log_out(reject.text)
            elif number > expected and not is_reset:
                self._ask_for_resend(number)  # Reject the message when it is resent in sequence.
            else:
                service.reject(reject, self.next_incoming)

    def _check_header(self, message: Message) -> None:
        if message.text(tags.SENDER_COMP_ID) != self._sender:
            raise FieldError(tags.SENDER_COMP_ID, WRONG_COMP_ID, f"must be {self._sender}, as in the Logon")
        if message.text(tags.TARGET_COMP_ID) != self._target:
            raise FieldError(tags.TARGET_COMP_ID, WRONG_COMP_ID, f"must be {self._target}, as in the Logon")
        sent_ns = _sending_time(message, self._unread_since_ns, self._now.wall_ns)
        is_resent = message.flag(tags.POSS_DUP_FLAG) and message.kind != kinds.SEQUENCE_RESET
        if is_resent and message.time(tags.ORIG_SENDING_TIME) > sent_ns:
            raise FieldError(tags.ORIG_SENDING_TIME, WRONG_TIME, "is later than SendingTime (52)")

    def _take_reset(self, message: Message) -> None:
        try:
            self._decide(read_logon(message, self._comp_id))
        except FieldError as error:
            self.log_out(f"Logon refused: {error}")

    def _take_in_order(self, message: Message, number: int, service: Service) -> None:
        kind = message.kind
        if kind == kinds.TEST_REQUEST:
            self.send(outgoing(kinds.HEARTBEAT, (tags.TEST_REQ_ID, message.name(tags.TEST_REQ_ID))))
        elif kind == kinds.HEARTBEAT:
            if message.unchecked(tags.TEST_REQ_ID) == str(self._logon_number):
                self._reports_at_s = -inf
        elif kind == kinds.RESEND_REQUEST:
            self._begin_resend(message)
        elif kind == kinds.SEQUENCE_RESET:
            message.flag(tags.GAP_FILL_FLAG)
            self._take_gap_fill(number, message.whole(tags.NEW_SEQ_NO))
        elif kind == kinds.LOGOUT:
            self._leave("the client logged out", None)
        elif kind == kinds.LOGON:
            self.log_out("this session is logged on already; to reset its numbers, send a Logon with 141=Y")
        elif kind in (kinds.REJECT, kinds.BUSINESS_MESSAGE_REJECT):
            told = f"{message.unchecked(tags.REF_SEQ_NUM) or '?'}: {message.unchecked(tags.TEXT) or 'no text'}"
            self.notes.append(f"the client rejected message {told[:_MAX_NOTE_CHARACTERS]}")
        elif not _is_kind(kind):
            raise FieldError(tags.MSG_TYPE, WRONG_KIND, "is not a valid MsgType")
        elif not service.take(message, self.next_incoming):
            text = f"a session with {self._target} does not take MsgType {kind}"
            if kind in _PURPOSES:
                text += f"; send it to {self._comp_id}{_PURPOSES[kind].value}"
            service.reject(Reject(number, kind, None, UNSUPPORTED_KIND, text), self.next_incoming)

    def _take_gap_fill(self, number: int, new_number: int) -> None:
        """Applies a gap fill. Works around the wrong gap fills that two engines send in reply to our tag 789."""
        logon = self._logon
        assert logon is not None, "an open session has a Logon"
        if logon.next_expected and new_number == number:
            # QuickFIX/J may end its resend with an empty gap fill. Its next message has the same number.
            self.next_incoming = number
        elif number == self._announced and new_number > logon.number + 1:
            # QuickFIX/Go's gap fill wrongly skips requests that we never got, and one extra number. So ignore the gap
            # fill and send a ResendRequest. A correct client just repeats its gap fill, which we then accept.
            self.next_incoming, self._announced, self._asked_up_to = number, 0, 0
            self._ask_for_resend(number)
        else:
            self._skip_to(new_number)

    def _take_early(self, message: Message, number: int) -> None:
        if message.kind == kinds.LOGOUT:
            self._leave("the client logged out", None)
        elif message.kind == kinds.RESEND_REQUEST:
            self._begin_resend(message)  # Otherwise both sides could wait for each other.
            self._keep_early(number, _ANSWERED)
        else:
            self._keep_early(number, message.body)

    def _keep_early(self, number: int, body: str) -> None:
        has_room = len(self._early) < MAX_EARLY_MESSAGES and self._early_bytes + len(body) <= MAX_EARLY_BYTES
        if has_room and number not in self._early:
            self._early[number] = body
            self._early_bytes += len(body)
        self._ask_for_resend(number)

    def _ask_for_resend(self, number: int) -> None:
        """Sends a ResendRequest, once per gap. `number` is the MsgSeqNum that revealed the gap."""
        if self.next_incoming > self._asked_up_to:
            self._asked_up_to = number
            self.send(outgoing(kinds.RESEND_REQUEST, (tags.BEGIN_SEQ_NO, self.next_incoming), (tags.END_SEQ_NO, 0)))

    def _skip_to(self, number: int) -> None:
        if number < self.next_incoming:
            raise FieldError(tags.NEW_SEQ_NO, WRONG_VALUE, f"must be at least {self.next_incoming}")
        self.next_incoming = number
        for skipped in [early for early in self._early if early < number]:
            self._early_bytes -= len(self._early.pop(skipped))

    def _begin_resend(self, message: Message) -> None:
        first, last = message.whole(tags.BEGIN_SEQ_NO), message.whole(tags.END_SEQ_NO)
        latest = self._numbering.next_outgoing - 1
        if not 1 <= first <= latest:
            raise FieldError(tags.BEGIN_SEQ_NO, WRONG_VALUE, f"must be from 1 to {latest}, the last number sent")
        if last != 0 and last < first:
            raise FieldError(tags.END_SEQ_NO, WRONG_VALUE, "must be 0, or at least BeginSeqNo (7)")
        self._resend = range(first, min(last or latest, latest) + 1)
