"""Writes to standard error without waiting for its reader, so that a stalled log collector cannot stop a server."""

import atexit
import io
import os
import stat
import sys
import threading
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final

from raftbook.basics.systems import ATOMIC_PIPE_BYTES, raw_encoding, wait_for_room

MAX_QUEUED_BYTES: Final = 1 << 20
LAST_LINES_S: Final = 2.0
"""How long an exiting process waits for the reader to take the last lines."""


class QueuedOutput(io.RawIOBase):
    """Passes lines to a thread, which writes them to a descriptor.

    Beyond MAX_QUEUED_BYTES, the oldest lines are dropped, since the newest may say why the process exits. `notice` gets
    the number of dropped lines, and returns the line that replaces them.
    """

    def __init__(self, descriptor: int, notice: Callable[[int], str]) -> None:
        self.notice = notice
        self._descriptor = descriptor
        self._process_id = os.getpid()
        self._changed = threading.Condition()
        self._queue: deque[bytes] = deque()
        self._queued_bytes = 0
        self._dropped_lines = 0
        self._is_writing = False
        threading.Thread(target=self._write_queued, name="standard error", daemon=True).start()

    def fileno(self) -> int:
        return self._descriptor

    def isatty(self) -> bool:
        return os.isatty(self._descriptor)

    def writable(self) -> bool:
        return True

    def write(self, data: Any) -> int:
        # After a fork or during exit, the writer thread is gone and may still hold the lock. So write directly.
        if os.getpid() != self._process_id or sys.is_finalizing():
            write_or_give_up(self._descriptor, bytes(data))
            return len(data)
        with self._changed:
            self._queue.append(bytes(data))
            self._queued_bytes += len(data)
            while self._queued_bytes > MAX_QUEUED_BYTES and len(self._queue) > 1:
                oldest = self._queue.popleft()
                self._queued_bytes -= len(oldest)
                self._dropped_lines += oldest.count(b"\n")
            self._changed.notify_all()
        return len(data)

    def drain(self, timeout_s: float) -> bool:
        """Waits until all lines are written. Returns False after the timeout."""
        if os.getpid() != self._process_id:  # A forked child queues nothing. Any queued lines belong to its parent.
            return True
        with self._changed:
            return self._changed.wait_for(lambda: not (self._queue or self._is_writing), timeout_s)

    def _write_queued(self) -> None:
        lost = 0
        while True:
            with self._changed:
                self._is_writing = False
                self._changed.notify_all()
                self._changed.wait_for(lambda: self._queue)
                self._is_writing = True
                lines = self._queue.popleft()
                while self._queue and len(lines) + len(self._queue[0]) <= ATOMIC_PIPE_BYTES:
                    lines += self._queue.popleft()
                self._queued_bytes -= len(lines)
                lost, self._dropped_lines = lost + self._dropped_lines, 0
            try:
                if lost:
                    self._write_all(f"{self.notice(lost)}\n".encode())
                    lost = 0
                self._write_all(lines)
            except OSError:  # The reader has gone. Keep running, since a named pipe may get a new reader.
                lost += lines.count(b"\n")

    def _write_all(self, data: bytes) -> None:
        while data:
            try:
                data = data[os.write(self._descriptor, data) :]
            except BlockingIOError:  # Another process has made the shared descriptor non-blocking.
                wait_for_room(self._descriptor, None)


def queue_standard_error(notice: Callable[[int], str]) -> None:
    """Routes `sys.stderr` through a QueuedOutput, unless standard error is a regular file.

    A write to a file never waits for a reader. So a file is written directly, and no queued line is lost if the process
    is killed.
    """
    if (output := _installed()) is not None:
        output.notice = notice
        return
    try:
        descriptor = sys.stderr.fileno()
    except io.UnsupportedOperation:
        return
    if not stat.S_ISREG(os.fstat(descriptor).st_mode):
        queued: Any = QueuedOutput(descriptor, notice)
        sys.stderr = io.TextIOWrapper(queued, raw_encoding(sys.stderr), "backslashreplace", line_buffering=True)
        atexit.register(drain_standard_error)


def drain_standard_error() -> None:
    """Gives the reader LAST_LINES_S to take the queued lines. Call it before `os._exit`."""
    sys.stderr.flush()
    if (output := _installed()) is not None:
        output.drain(LAST_LINES_S)


def _installed() -> QueuedOutput | None:
    output = getattr(sys.stderr, "buffer", None)
    return output if isinstance(output, QueuedOutput) else None


def write_or_give_up(descriptor: int, data: bytes) -> None:
    """Writes without a thread or a lock, as a forked child must. Gives up if the reader pauses for LAST_LINES_S."""
    with suppress(OSError):
        while data and wait_for_room(descriptor, LAST_LINES_S):
            data = data[os.write(descriptor, data[:ATOMIC_PIPE_BYTES]) :]
