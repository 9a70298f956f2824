"""The history's process in virtual time, and the node's end of its socket."""

from raftbook.records.history.worker.messages import Frames, decode_from_history, frame
from raftbook.records.history.worker.process import HistoryProcess


class DrivenHistory:
    """A subclass plays the node: its `hear` gets each message of the process."""

    def __init__(self, settings, terms):
        self.now = 0.0
        self.process = HistoryProcess(self._receive, settings, terms, self.clock)

    def clock(self):
        return self.now

    def _receive(self, data):
        for message in Frames().feed(data):
            self.hear(decode_from_history(message))

    def send(self, *messages):
        self.process.receive(b"".join(map(frame, messages)))

    def wait(self, rounds=12):
        for _ in range(rounds):
            self.now += 1.1
            assert any(not self.process.run_slice() for _ in range(10_000)), "the history never rests"

    def close(self):
        self.process.close()
