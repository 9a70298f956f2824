"""The frames that wait to be written to one connection, and their limit."""

from __future__ import annotations

import asyncio
from typing import Final

from raftbook.json_format import Json
from raftbook.server.conversation import Sink
from raftbook.server.formats.frames import Encoding

FELL_BEHIND: Final = 4008


class Outlet:
    def __init__(self, socket: Sink, max_backlog_bytes: int) -> None:
        self.socket = socket
        self.encoding = Encoding.JSON
        """The encoding of the client's last frame. Messages that answer no frame use it."""
        self.has_fallen_behind = False
        self._max_backlog_bytes = max_backlog_bytes
        self._allowed_bytes = max_backlog_bytes
        self._has_snapshot_queued = False
        self._queued: list[bytes] = []

    def say(self, message: Json, encoding: Encoding | None = None) -> None:
        """Writes one message, after all queued frames."""
        self._queued.append((encoding or self.encoding).frame(message))
        self.flush()

    def say_soon(self, message: Json, encoding: Encoding) -> None:
        """Writes the message at the end of this turn of the loop, together with others."""
        self.write_soon(encoding.frame(message))

    def write_soon(self, frames: bytes) -> None:
        if self.queue(frames):
            asyncio.get_running_loop().call_soon(self.flush)

    def queue(self, frames: bytes) -> bool:
        """Queues frames until `flush`. Returns True if nothing was queued before."""
        self._queued.append(frames)
        return len(self._queued) == 1

    def queue_snapshot(self, frames: bytes) -> bool:
        """Like `queue`. A snapshot may exceed the limit, which then counts from the end of the snapshot."""
        self._has_snapshot_queued = True
        return self.queue(frames)

    def flush(self) -> None:
        """Writes all queued frames, or closes the connection if too many bytes are waiting already."""
        queued = self._queued
        if not queued:
            return
        self._queued = []
        buffered_bytes = self.socket.buffered_bytes
        if buffered_bytes > self._allowed_bytes:
            self._fall_behind()
            return
        if buffered_bytes <= self._max_backlog_bytes:
            self._allowed_bytes = self._max_backlog_bytes
        frames = queued[0] if len(queued) == 1 else b"".join(queued)
        if self._has_snapshot_queued:
            self._has_snapshot_queued = False
            self._allowed_bytes = buffered_bytes + len(frames) + self._max_backlog_bytes
        self.socket.write_frames(frames)

    def _fall_behind(self) -> None:
        if not self.has_fallen_behind:
            self.has_fallen_behind = True
            self.socket.end(
                FELL_BEHIND, "reading too slowly: more than subscriber_backlog_bytes are waiting; reconnect and resume"
            )
