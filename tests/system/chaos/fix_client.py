"""The client's end of a FIX trading session. It keeps its numbers from node to node, as FIX engines do."""

import asyncio
import time
from collections.abc import Callable
from typing import Final

from raftbook.errors import ProblemError
from raftbook.extras.fix.codec import kinds, tags
from raftbook.extras.fix.codec.codec import (
    SOH,
    WRONG_TIME,
    Field,
    Message,
    Outgoing,
    Reader,
    framed,
    outgoing,
    time_text,
    written,
)

HEARTBEAT_S: Final = 30
_HEADER_TAGS: Final = (
    tags.MSG_TYPE,
    tags.SENDER_COMP_ID,
    tags.TARGET_COMP_ID,
    tags.MSG_SEQ_NUM,
    tags.SENDING_TIME,
    tags.POSS_DUP_FLAG,
    tags.ORIG_SENDING_TIME,
)
_HEADER: Final = tuple(f"{tag}=" for tag in _HEADER_TAGS)
_CLOCK_IS_WRONG: Final = f"tag {tags.SENDING_TIME} is more than"


class FixClient:
    """It reads only while it waits. `reports` has the application messages, in the order in which they came.

    `on_answer` gets the number of a request, and its first report or its Reject. A node whose clock is wrong may reject
    a message and log out. All other Rejects and Logouts raise ProblemError.
    """

    def __init__(self, account: str, comp_id: str, on_answer: Callable[[int, Message], None]) -> None:
        self.reports: list[Outgoing] = []
        self._names: list[Field] = [(tags.SENDER_COMP_ID, account), (tags.TARGET_COMP_ID, comp_id)]
        self._on_answer = on_answer
        self._next_outgoing = self._next_incoming = 1
        self._requests: dict[int, tuple[Outgoing, int]] = {}
        """With their SendingTime, by number. Answered ones are resent too, if a node asks for them."""
        self._unanswered: dict[str, int] = {}
        """The numbers of requests, by ClOrdID."""
        self._streams: tuple[asyncio.StreamReader, asyncio.StreamWriter] | None = None
        self._reader = Reader()
        self._has_asked = self._is_leaving = self.is_logged_on = False

    async def log_on(self, host: str, port: int, wait_s: float) -> None:
        """Afterwards it `is_logged_on`, or has no connection."""
        try:
            self._streams = await asyncio.wait_for(asyncio.open_connection(host, port), wait_s)
        except OSError:
            return
        self.send(outgoing(kinds.LOGON, (tags.ENCRYPT_METHOD, 0), (tags.HEART_BT_INT, HEARTBEAT_S)))
        await self._read_until(lambda: self.is_logged_on, wait_s)

    async def log_out(self, wait_s: float) -> bool:
        """Returns whether the node has answered. The connection ends in any case."""
        self._is_leaving = True
        self.send(outgoing(kinds.LOGOUT))
        await self._read_until(lambda: not self._is_leaving, wait_s)
        has_left, self._is_leaving = not self._is_leaving, False
        return has_left

    def request(self, name: str, message: Outgoing) -> int:
        """Sends a request whose ClOrdID is `name`, and returns its number."""
        number = self._unanswered[name] = self._next_outgoing
        self._requests[number] = message, time.time_ns()
        self.send(message)
        return number

    def send(self, message: Outgoing) -> None:
        self._write(self._next_outgoing, message)
        self._next_outgoing += 1

    async def wait_for_answers(self, wait_s: float) -> None:
        """Hangs up if they do not all come in time."""
        await self._read_until(lambda: not self._unanswered, wait_s)

    def hang_up(self) -> None:
        if self._streams is not None:
            self._streams[1].transport.abort()
        self._streams, self._reader, self._has_asked, self.is_logged_on = None, Reader(), False, False

    async def _read_until(self, is_done: Callable[[], bool], wait_s: float) -> None:
        try:
            async with asyncio.timeout(wait_s):
                while self._streams is not None and not is_done():
                    if (message := self._reader.read()) is not None:
                        self._take(message)
                    elif data := await self._streams[0].read(1 << 16):
                        self._reader.feed(data)
                    else:
                        self.hang_up()
        except OSError:
            self.hang_up()

    def _write(self, number: int, message: Outgoing, first_sent_ns: int | None = None) -> None:
        header = [(tags.MSG_TYPE, message.kind), *self._names, (tags.MSG_SEQ_NUM, number)]
        header.append((tags.SENDING_TIME, time_text(time.time_ns())))
        if first_sent_ns is not None:
            header += [(tags.POSS_DUP_FLAG, "Y"), (tags.ORIG_SENDING_TIME, time_text(first_sent_ns))]
        if self._streams is not None and not self._streams[1].is_closing():
            self._streams[1].write(framed(written(header) + message.body))

    def _take(self, message: Message) -> None:
        number, kind = message.whole(tags.MSG_SEQ_NUM), message.kind
        if kind == kinds.LOGOUT:  # It is not counted, so the next Logon asks for a gap fill.
            text = message.get(tags.TEXT)
            _require(self._is_leaving if text is None else _CLOCK_IS_WRONG in text, "logs out", message)
            self._is_leaving = False
            self.hang_up()
            return
        _require(number >= self._next_incoming or message.flag(tags.POSS_DUP_FLAG), "repeats a number", message)
        self.is_logged_on |= kind == kinds.LOGON
        if kind == kinds.RESEND_REQUEST:
            self._resend(message.whole(tags.BEGIN_SEQ_NO))
        if number == self._next_incoming:
            self._next_incoming = message.whole(tags.NEW_SEQ_NO) if kind == kinds.SEQUENCE_RESET else number + 1
            self._take_in_order(message)
        elif number > self._next_incoming and not self._has_asked:  # Early messages come again in the resend.
            self._has_asked = True
            self.send(outgoing(kinds.RESEND_REQUEST, (tags.BEGIN_SEQ_NO, self._next_incoming), (tags.END_SEQ_NO, 0)))

    def _take_in_order(self, message: Message) -> None:
        kind, name = message.kind, message.get(tags.CL_ORD_ID)
        _require(kind != kinds.BUSINESS_MESSAGE_REJECT, "rejects a message", message)
        if kind == kinds.TEST_REQUEST:
            self.send(outgoing(kinds.HEARTBEAT, (tags.TEST_REQ_ID, message.text(tags.TEST_REQ_ID))))
        elif kind == kinds.REJECT:
            _require(message.whole(tags.SESSION_REJECT_REASON) == WRONG_TIME, "rejects a message", message)
            rejected = message.whole(tags.REF_SEQ_NUM)
            self._requests.pop(rejected, None)
            name = next((name for name, number in self._unanswered.items() if number == rejected), None)
        elif name is not None:
            fields = [field + SOH for field in message.body.split(SOH)[:-1] if not field.startswith(_HEADER)]
            self.reports.append(Outgoing(kind, "".join(fields)))
        if name is not None and name in self._unanswered:
            self._on_answer(self._unanswered.pop(name), message)

    def _resend(self, first: int) -> None:
        for number in range(first, self._next_outgoing):
            gap_fill = outgoing(kinds.SEQUENCE_RESET, (tags.GAP_FILL_FLAG, "Y"), (tags.NEW_SEQ_NO, number + 1))
            self._write(number, *self._requests.get(number, (gap_fill, time.time_ns())))


def _require(holds: bool, fault: str, message: Message) -> None:
    if not holds:
        raise ProblemError(400, "fix_session", f"the node {fault}: {message.body.replace(SOH, '|')}")
