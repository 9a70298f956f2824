"""Runs a sandbox node's history database in a thread instead of a separate process.

A new process's imports would dominate the time of a reset, and a forked process must not use SQLite on macOS.
"""

import asyncio
import socket
import threading
from contextlib import closing, suppress

from raftbook.cluster.node.history_client import HistoryClient
from raftbook.records.history.worker.messages import Settings
from raftbook.records.history.worker.process import connected_history, locked_folder, reporting_crash


class _Thread(threading.Thread):
    """A thread with the interface of the history database's process."""

    def __init__(self, connection: socket.socket, for_terms: socket.socket, settings: Settings) -> None:
        super().__init__(name="history", daemon=True)
        self._connection, self._for_terms, self._settings = connection, for_terms, settings
        self._is_killed = False

    def run(self) -> None:
        with (
            reporting_crash(self._connection),
            locked_folder(self._settings),
            closing(connected_history(self._connection, self._for_terms, self._settings)) as history,
        ):
            history.run(self._connection, self._end_if_killed)
        self.kill()

    def _end_if_killed(self) -> None:
        if self._is_killed:
            raise ConnectionAbortedError

    def kill(self) -> None:
        self._is_killed = True
        with suppress(OSError):
            self._connection.shutdown(socket.SHUT_RDWR)

    def wait(self) -> int:
        """Returns at once: the thread may need the event loop in order to end. `close` does the waiting."""
        return 0

    def close(self) -> None:
        with self._connection, self._for_terms:
            self.join()


class HistoryInThread(HistoryClient):
    def _start_process(self, _own: socket.socket, connection: socket.socket, for_terms: socket.socket) -> _Thread:
        thread = _Thread(
            socket.socket(fileno=connection.detach()), socket.socket(fileno=for_terms.detach()), self._settings
        )
        thread.start()
        return thread

    async def _serve(self) -> None:
        try:
            await super()._serve()
        finally:
            if isinstance(self._process, _Thread):
                await asyncio.to_thread(self._process.close)

    async def stop(self) -> None:
        """Returns only when the files are closed, since a reset deletes them."""
        await super().stop()
        if self._running is not None:
            await asyncio.wait((self._running,))
