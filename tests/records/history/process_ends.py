"""The process of the history in virtual time, and the node's end of its socket."""

from contextlib import closing
from operator import attrgetter
from typing import TYPE_CHECKING

import msgspec

from raftbook.records.history.money.terms import TermsCache
from raftbook.records.history.worker.messages import (
    Answered,
    AppliedEntries,
    Ask,
    Frames,
    Settings,
    decode_from_history,
    frame,
)
from raftbook.records.history.worker.process import HistoryProcess

if TYPE_CHECKING:
    from tests.records.history.played import Played


def digest_at(index: int) -> bytes:
    return index.to_bytes(32, "big")


def told_of(played: Played, after: int, index: int) -> AppliedEntries:
    results = [played.told[at] for at in range(after + 1, index + 1)]
    events, filled = ([*map(bytes, map(attrgetter(name), results))] for name in ("events", "filled"))
    event_count, filled_count = (sum(map(attrgetter(name), results)) for name in ("event_count", "filled_count"))
    return AppliedEntries(after, index, digest_at(index), event_count, events, filled_count, b"".join(filled))


class WaitingNode:
    """The process works only while this waits for a message. Each look at its clock takes a moment."""

    def __init__(self, settings: Settings) -> None:
        self._process = HistoryProcess(self._receive, settings, TermsCache(), self._clock)
        self._now = 0.0
        self._heard = []
        self._questions = 0

    def _clock(self) -> float:
        self._now += 0.0001
        return self._now

    def _receive(self, data: bytes) -> None:
        self._heard += map(decode_from_history, Frames().feed(data))

    def close(self) -> None:
        with closing(self._process):
            self.wait_until(lambda: not self._process.receive(b""))

    def wait_until(self, condition) -> None:
        give_up_at = self._now + 20
        while not condition():
            assert self._now < give_up_at, "the history never gets there"
            if not self._process.run_slice():
                self._now += 0.1

    def say(self, message) -> None:
        self._process.receive(frame(message))

    def told(self, after: int, index: int) -> None:
        self.say(AppliedEntries(after, index, b"", 0, [], 0, b""))

    def hear(self, kind):
        """The next message of this kind. Others are left for later."""
        self.wait_until(lambda: any(isinstance(message, kind) for message in self._heard))
        return self._heard.pop([isinstance(message, kind) for message in self._heard].index(True))

    def ask(self, question, kind):
        self._questions += 1
        self.say(Ask(self._questions, question))
        while (answered := self.hear(Answered)).number != self._questions:
            pass
        return msgspec.msgpack.decode(answered.answer, type=kind)


def history(folder, *, most_bytes=1 << 30, room_bytes=0, keep_days=0):
    return closing(WaitingNode(Settings(str(folder), False, most_bytes, room_bytes, keep_days)))
