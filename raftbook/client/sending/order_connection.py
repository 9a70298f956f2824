"""Sends commands over one WebSocket, for sessions, plain calls and an instance's relay. It never resends."""

import asyncio
from collections.abc import Callable, Coroutine, Iterable, Mapping
from contextlib import suppress
from typing import Any, Final, NoReturn

from raftbook.client.policy.failures import LostAnswerError, lost_if_taken
from raftbook.client.policy.slots import first_of
from raftbook.client.transport.http import HttpExchange
from raftbook.client.transport.stream_connection import StreamConnection, StreamEndedError, problem_of_message
from raftbook.errors import RaftbookError
from raftbook.formats.binary.requests import encode_request
from raftbook.vocabulary.stamps import Stamp
lazy from raftbook.client.values.documents import Report

STEP_S: Final = 0.25
"""The interval of a connection's timer. Silence is counted in steps, so a blocked loop uses up only one."""
ASK_FOR_STAMPS_S: Final = 10.0
"""The interval at which a busy connection asks a node that takes no stamps whether it does now."""
_LEAST_PART: Final = 64
"""The reader yields to the event loop between answers only while at least this many commands are unanswered.

With fewer, the callers would send their next commands in small groups, which makes many small log entries.
"""
type Form = bytes | Mapping[str, object]
"""A command in binary, or its JSON fields."""


class OrderConnection[T]:
    """Writes commands to `stream`, matches the answers to them, and measures the node's silence.

    Its user gives each command a tag. `answered` gets each tag once, with the report or the error. At each step of the
    timer, `check` gets the seconds for which commands have waited without a sign of life, and may `probe` or `abort`.
    A sign of life is an error, a definite report, or a piece of a long message. Without `check`, there is no timer.
    """

    def __init__(
        self,
        stream: StreamConnection,
        http: HttpExchange,
        answered: Callable[[T, Report | RaftbookError], None],
        check: Callable[[float], None] | None,
    ) -> None:
        self.stream, self._http, self._answered, self._check = stream, http, answered, check
        self.waiting: dict[int, T] = {}
        """The tags of the unanswered commands, by request id. Only this class changes it."""
        self.left: asyncio.Future[str] = asyncio.get_running_loop().create_future()
        """Gets the reason as its result when this connection should send no more commands."""
        self.answer_count = 0
        """The number of errors and definite reports so far."""
        self._count_at_write = 0
        self._unwritten: list[Any] = []
        self._writing: asyncio.Task[None] | None = None
        self._probe: asyncio.Task[None] | None = None

    # Writing.

    def add(self, request_id: int, tag: T, wait_s: float, form: Form, stamp: Stamp | None) -> None:
        """Queues a command for the next write. The node may wait `wait_s` for its execution."""
        self.waiting[request_id] = tag
        if isinstance(form, bytes):
            self._unwritten.append(encode_request(request_id, round(1000 * wait_s), form, stamp))
        else:
            message = {**form, "request_id": request_id, "wait_s": round(1000 * wait_s) / 1000}
            if stamp is not None:
                message["stamp"] = stamp.text()
            self._unwritten.append(message)

    async def write(self) -> None:
        """Sends the queued commands in order, in one write. It waits while the socket is full."""
        requests, self._unwritten, self._count_at_write = self._unwritten, [], self.answer_count
        try:
            await self.stream.send_all(requests)
        except StreamEndedError as ended:
            self.leave(str(ended))

    def write_soon(self) -> None:
        """Writes at the start of the loop's next turn, together with all that this turn adds. Call it after `add`."""
        if len(self._unwritten) == 1:
            self._writing = asyncio.create_task(self.write())

    # Reading.

    async def run(self) -> None:
        """Reads answers until `leave` was called and no command waits. Raises StreamEndedError or ProblemError."""
        jobs = [self._read(), *([] if self._check is None else [self._keep_time(self._check)])]
        if self.stream.owning_loop is not None and not self._http.takes_stamps(self.stream.url):
            jobs.append(self._notice_stamps())
        try:
            await first_of(*jobs)
        finally:
            self._end_probe()

    async def _read(self) -> None:
        while self.waiting or not self.left.done():
            self._take(await self.stream.receive())
            # Do not yield if the connection is closing. Little time is left to read its last answers, and the callers
            # could use that time up.
            if _LEAST_PART <= len(self.waiting) <= self.answer_count - self._count_at_write and not self.left.done():
                self._count_at_write = self.answer_count
                await asyncio.sleep(0)  # Half are answered. Let their callers make new commands,
                await asyncio.sleep(0)  # and send those, so that the nodes work while the rest is read.

    def _take(self, message: dict[str, Any]) -> None:
        request_id = message.get("request_id")
        if isinstance(request_id, int) and request_id in self.waiting:
            answer: Any = message.get("report")
            if isinstance(answer, dict) and "status" in answer:
                if answer["status"] != "pending":
                    self._count_answer()
            elif isinstance(error := message if message.get("type") == "error" else message.get("error"), dict):
                answer = lost_if_taken(self.stream.url, problem_of_message(error))
                self._count_answer()
            else:
                return  # Ignore a message with neither report nor error. The command stays unanswered.
            self._answered(self.waiting.pop(request_id), answer)
        elif message.get("type") == "server_shutdown":
            self.leave(f"{self.stream.url} is shutting down")
        elif message.get("type") == "error" and request_id is None:
            raise problem_of_message(message)

    def remove(self, request_ids: Iterable[int]) -> list[T]:
        """Returns the tags of commands whose definite reports the user has intercepted. They wait no longer."""
        self._count_answer()
        return list(map(self.waiting.pop, request_ids))

    def _count_answer(self) -> None:
        self.answer_count += 1
        if self._probe is not None:
            self._end_probe()

    async def _notice_stamps(self) -> NoReturn:
        """Asks the node now and then whether it takes stamps. The cluster may be upgraded while this is in use."""
        http, url = self._http, self.stream.url
        while True:
            count = self.answer_count
            await asyncio.sleep(ASK_FOR_STAMPS_S)
            if count != self.answer_count and not (http.takes_stamps(url) or http.is_closed):
                with suppress(RaftbookError):
                    await http.ask_who(url)

    # Telling whether the node is alive. Pings would notice a hang too late.

    async def _keep_time(self, check: Callable[[float], None]) -> NoReturn:
        signs: tuple[int, int] | None = None
        silent_s = 0.0
        while True:
            await asyncio.sleep(STEP_S)
            earlier, signs = signs, (self.answer_count, self.stream.pieces) if self.waiting else None
            if signs is not None and signs == earlier:
                silent_s += STEP_S
            else:
                silent_s = 0.0
                self._end_probe()
            check(silent_s)

    def probe(self, ask: Callable[[], Coroutine[Any, Any, None]]) -> None:
        """Runs `ask` in the background, unless a probe runs already. It is canceled when the silence ends."""
        if self._probe is None or self._probe.done():
            self._probe = asyncio.create_task(ask(), name="watch the node")

    def _end_probe(self) -> None:
        if self._probe is not None:
            self._probe.cancel()
            self._probe = None

    # Ending.

    def leave(self, reason: str) -> None:
        """Tells the user to send no more commands. Answers are still read."""
        if not self.left.done():
            self.left.set_result(reason)

    def abort(self, reason: str) -> None:
        """Leaves, and drops the socket without waiting for the node."""
        self.leave(reason)
        self.stream.abort()

    def end(self, reason: str) -> None:
        """Leaves, and fails each unanswered command with LostAnswerError."""
        self.leave(reason)
        waiting, self.waiting = self.waiting, {}
        for tag in waiting.values():
            self._answered(tag, LostAnswerError(f"{self.stream.url} did not answer ({reason})"))
