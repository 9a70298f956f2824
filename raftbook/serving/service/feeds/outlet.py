# Compiled with mypyc.
"""Batches the outgoing frames of one connection, and closes it if the client reads too slowly."""

import asyncio
from collections.abc import Sequence
from typing import Final

from raftbook.formats.json import Json
from raftbook.serving.server.conversation import Sink
from raftbook.serving.server.formats.frames import Encoding

FELL_BEHIND: Final = 4008
_LONG_BYTES: Final = 1 << 18


class Outlet:
    def __init__(self, socket: Sink, max_backlog_bytes: int) -> None:
        self.socket = socket
        self.encoding = Encoding.JSON
        """The encoding of the client's last frame. It is the default for messages that are not replies."""
        self.has_fallen_behind = False
        self._max_backlog_bytes = max_backlog_bytes
        self._allowed_bytes = max_backlog_bytes
        self._queued: list[bytes] = []
        self._flushes_soon = False

    def say(self, message: Json, encoding: Encoding | None = None) -> None:
        """Writes one message, after all queued frames."""
        self._queued.append((encoding or self.encoding).frame(message))
        self.flush()

    def say_soon(self, message: Json, encoding: Encoding) -> None:
        """Writes the message at the end of this loop iteration, together with others."""
        self.write_soon(encoding.frame(message))

    def write_soon(self, frames: bytes) -> None:
        self._queued.append(frames)
        if not self._flushes_soon:
            self._flushes_soon = True
            asyncio.get_running_loop().call_soon(self.flush)

    def queue(self, frames: bytes) -> bool:
        """Queues frames until `flush`. Returns True if nothing was queued before.

        A delivery may flush some loop iterations later. So flush before you write to the connection in another way.
        """
        self._queued.append(frames)
        return len(self._queued) == 1

    def queue_answer(self, frame: bytes) -> None:
        """Queues an answer until `flush`, or writes it at once if it is long.

        A long answer is exempt from the backlog limit. Otherwise the next answer would close the connection.
        """
        if len(frame) > _LONG_BYTES:
            self.write_long([frame])
        else:
            self._queued.append(frame)

    def write_long(self, pieces: Sequence[bytes]) -> None:
        """Writes a snapshot or a long answer, after all queued frames.

        Its size does not count against the backlog limit, beyond which a slow client is disconnected.
        """
        self.flush()
        if self._has_room():
            self._allowed_bytes = self.socket.buffered_bytes + sum([len(piece) for piece in pieces])
            self._allowed_bytes += self._max_backlog_bytes
            if len(pieces) == 1:
                self.socket.write_frames(pieces[0])
            else:
                self.socket.write_pieces(pieces)

    def flush(self) -> None:
        """Writes all queued frames, or closes the connection if too many bytes are waiting already."""
        queued = self._queued
        if not queued:
            return
        self._queued = []
        self._flushes_soon = False
        if self._has_room():
            self.socket.write_frames(queued[0] if len(queued) == 1 else b"".join(queued))

    def _has_room(self) -> bool:
        buffered_bytes = self.socket.buffered_bytes
        if buffered_bytes > self._allowed_bytes:
            self._fall_behind()
            return False
        if buffered_bytes <= self._max_backlog_bytes:
            self._allowed_bytes = self._max_backlog_bytes
        return True

    def _fall_behind(self) -> None:
        if not self.has_fallen_behind:
            self.has_fallen_behind = True
            self.socket.end(
                FELL_BEHIND, "reading too slowly: more than subscriber_backlog_bytes are waiting; reconnect and resume"
            )
