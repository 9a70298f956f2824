"""Fills gaps in the history by replaying the node's own log in a child process (offline/history_pages.py)."""

import asyncio
import os
from collections.abc import Awaitable, Callable
from contextlib import closing, suppress
from dataclasses import dataclass, field
from typing import Final

import msgspec
from structlog import get_logger

from raftbook.basics.child_processes import how_it_ended, module_command, with_import_path
from raftbook.basics.jobs import Job, Jobs
from raftbook.basics.systems import socket_pair, start_python
from raftbook.basics.tasks import lasting
from raftbook.records.history.extent import Span
from raftbook.records.history.lookups import Items
from raftbook.records.history.worker.messages import Frames, Missing, frame
from raftbook.security.logs import cause_of

_log = get_logger()

_RETRY_S: Final = 60.0
_IDLE_S: Final = 10.0
"""The replay process is ended after this long without a request, since it holds a whole state in memory."""
_PAGE_S: Final = 600.0
_READ_BYTES: Final = 1 << 20


@dataclass(eq=False)
class LogReplay:
    """Starts the replay process on demand, and asks it for pages. Use it only on the node's event loop."""

    _folder: str
    _held: Callable[[], Span]
    """The entries of the log that are both committed and on the disk."""
    _jobs: Jobs
    _clock: Callable[[], float]
    complete_from: int = 0
    """The first log index that a replay can supply, as far as is known.

    Earlier entries cannot be replayed, since there is no snapshot to start from.
    """
    _not_before: float = float("-inf")
    _running: asyncio.Task[None] | None = None
    _read_up_to: int = 0
    """The last index that the running process may supply.

    The process reads the log only once, and later entries may have been uncommitted at that time.
    """
    _asked: asyncio.Queue[Missing] = field(default_factory=asyncio.Queue)

    @property
    def is_running(self) -> bool:
        return self._running is not None

    def may_have(self, missing: Missing) -> bool:
        held = self._held()
        is_held = held.after < missing.up_to <= held.up_to or missing.up_to <= self._read_up_to
        return is_held and missing.after + 1 >= self.complete_from and self._clock() >= self._not_before

    def ask(self, missing: Missing, on_page: Callable[[Missing, Items], None]) -> None:
        """Request a part for which `may_have` is true; `on_page` gets it. On failure, `is_running` becomes false."""
        if missing.up_to > self._read_up_to:
            self._end()
            self._read_up_to, self._asked = self._held().up_to, asyncio.Queue()
            self._running = lasting(self._run(on_page), "log replay")
        self._asked.put_nowait(missing)

    async def stop(self) -> None:
        running, self._not_before = self._running, float("inf")
        self._end()
        if running is not None:
            await asyncio.wait([running], timeout=1.0)

    def _end(self) -> None:
        if self._running is not None:
            self._running.cancel()
        self._running, self._read_up_to = None, 0

    async def _run(self, on_page: Callable[[Missing, Items], None]) -> None:
        try:
            cause = await self._serve(on_page)
        except TimeoutError:
            cause = f"its process has not answered for {_PAGE_S:g} s; check whether the disk hangs"
        except OSError as error:
            cause = cause_of(error)
        self._running, self._read_up_to = None, 0
        if cause:
            _log.error("the log could not be executed again for the history", error=cause, retry_s=_RETRY_S)
            self._jobs.failed(Job.HISTORY_REPLAY, cause)
            self._not_before = self._clock() + _RETRY_S

    async def _serve(self, on_page: Callable[[Missing, Items], None]) -> str:
        """Runs one replay process. Returns the cause of its failure, or "" if it was ended for being idle."""
        own, other = socket_pair()
        reader, writer = await asyncio.open_connection(sock=own)
        with closing(writer):
            with other:
                command = [*module_command("raftbook.cluster.offline.history_pages"), self._folder]
                process = start_python(command, with_import_path(dict(os.environ)), other)
            try:
                cause = await self._talk(lambda missing: _answer_to(missing, reader, writer), on_page)
            finally:
                process.kill()
                code = await asyncio.to_thread(process.wait)
        return "" if cause is None else cause or f"its process {how_it_ended(code)}"

    async def _talk(
        self, answer_to: Callable[[Missing], Awaitable[Items | str]], on_page: Callable[[Missing, Items], None]
    ) -> str | None:
        """Pass requests to the process, and its pages to `on_page`. Returns its error text, or None once it is idle."""
        while True:
            try:
                missing = await asyncio.wait_for(self._asked.get(), _IDLE_S)
            except TimeoutError:
                return None
            page = await asyncio.wait_for(answer_to(missing), _PAGE_S)
            if not isinstance(page, Items):
                return page
            self.complete_from = max(self.complete_from, page.complete_from)
            self._jobs.succeeded(Job.HISTORY_REPLAY)
            on_page(missing, page)


async def _answer_to(missing: Missing, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> Items | str:
    """Send one request to the process. Returns its page, its error text, or "" if it has exited."""
    frames = Frames()
    if not writer.is_closing():
        writer.write(frame(missing))
    with suppress(ConnectionError):
        while data := await reader.read(_READ_BYTES):
            for body in frames.feed(data):
                answer: Items | str = msgspec.msgpack.decode(body, type=Items | str)
                return answer
    return ""
