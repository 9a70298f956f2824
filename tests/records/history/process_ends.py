"""The process of the history in a thread, and the node's end of its socket."""

from __future__ import annotations

import socket
import threading
from contextlib import contextmanager
from operator import attrgetter
from typing import TYPE_CHECKING

import msgspec

from raftbook.records.history.money.terms import TermsCache
from raftbook.records.history.worker.messages import Answered, Ask, Frames, Settings, Told, decode_from_history, frame
from raftbook.records.history.worker.process import HistoryProcess

if TYPE_CHECKING:
    from tests.records.history.played import Played


def digest_at(index: int) -> bytes:
    return index.to_bytes(32, "big")


def told_of(played: Played, after: int, index: int) -> Told:
    results = [played.told[at] for at in range(after + 1, index + 1)]
    events, filled = ([*map(bytes, map(attrgetter(name), results))] for name in ("events", "filled"))
    event_count, filled_count = (sum(map(attrgetter(name), results)) for name in ("event_count", "filled_count"))
    return Told(after, index, digest_at(index), event_count, events, filled_count, b"".join(filled))


class Node:
    def __init__(self, connection: socket.socket) -> None:
        self._connection = connection
        self._frames = Frames()
        self._heard = []
        self._questions = 0

    def say(self, message) -> None:
        self._connection.sendall(frame(message))

    def told(self, after: int, index: int) -> None:
        self.say(Told(after, index, b"", 0, [], 0, b""))

    def hear(self, kind):
        """The next message of this kind. Others are left for later."""
        while True:
            for place, message in enumerate(self._heard):
                if isinstance(message, kind):
                    return self._heard.pop(place)
            data = self._connection.recv(1 << 16)
            assert data, "the process has ended"
            self._heard += map(decode_from_history, self._frames.feed(data))

    def ask(self, question, kind):
        self._questions += 1
        self.say(Ask(self._questions, question))
        while (answered := self.hear(Answered)).number != self._questions:
            pass
        return msgspec.msgpack.decode(answered.answer, type=kind)


@contextmanager
def history(folder, *, most_bytes=1 << 30, room_bytes=0, keep_days=0):
    own, other = socket.socketpair()
    settings = Settings(str(folder), False, most_bytes, room_bytes, keep_days)
    thread = threading.Thread(
        target=HistoryProcess(other.sendall, settings, TermsCache()).run, args=(other, lambda: None)
    )
    thread.start()
    own.settimeout(20)
    try:
        yield Node(own)
    finally:
        own.shutdown(socket.SHUT_WR)
        thread.join()
        own.close()
        other.close()
