"""The history's process of a single node whose log is compacted."""

from msgspec.structs import replace

from raftbook.records.history.blocks import compress
from raftbook.records.history.lookups import Find, Items
from raftbook.records.history.proofs import Proof
from raftbook.records.history.worker.messages import (
    Evidence,
    FileEnd,
    Missing,
    Settings,
    Supply,
)
from tests.records.history.process_ends import told_of
from tests.support.direct_history import answered
from tests.support.history.process import DrivenHistory

TRADES = Find("trades", 100_000)
END = 200


class KeptHistory(DrivenHistory):
    """A single node whose log is compacted. In its log, the entry at each index has the command with that sequence."""

    def __init__(self, folder, played, *, watermarks=None, is_final=True, **settings):
        self.heard, self.folder, self.played = [], folder, played
        self.watermarks, self._is_final = {"n1.1": END} if watermarks is None else watermarks, is_final
        super().__init__(replace(Settings(str(folder), False, 1 << 22, 0, 0), **settings), played.terms)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def hear(self, message):
        self.heard.append(message)
        if isinstance(message, FileEnd):
            beginnings = [(END if self._is_final else 0, b"?")]
            self.send(Evidence(message, beginnings, [], self._is_final, False, self.watermarks))
        elif isinstance(message, Missing):
            nothing = Items(message.up_to + 1, message.up_to, 0, compress([]))
            self.send(Supply(message, nothing, self.watermarks))

    def say(self, *messages, seconds=1):
        self.send(*messages)
        self.wait(seconds)

    def trade(self, after, up_to, *, has_proofs=True):
        for index in range(after + 10, up_to + 1, 10):
            proof = Proof("n1.1", index, index) if has_proofs else None
            self.say(replace(told_of(self.played, index - 10, index), proof=proof))

    def start_at_end(self):
        self.say(told_of(self.played, END, END), seconds=3)

    def last(self, kind):
        return [message for message in self.heard if isinstance(message, kind)][-1]

    @property
    def extent(self):
        return self.process._file.store.extent

    @property
    def trade_count(self):
        return len(answered(self.process._file.store, TRADES).answers)
