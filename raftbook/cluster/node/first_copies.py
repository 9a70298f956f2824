# Compiled with mypyc.
"""Finds the first copy of a stamped command in a node's recent results, so that a duplicate gets the same report."""

from collections import deque
from typing import final

from librt.strings import read_i32_le

from raftbook.vocabulary.execution import EntryResult, ExecutedRun
from raftbook.vocabulary.stamp_bytes import NAME_BYTES


@final
class FirstCopies:
    """An index from a stamp's sender and number to the result of the command that used this number.

    Duplicates are rare, so runs are indexed only when `find` is called. Amortized O(1) for each command.
    """

    def __init__(self) -> None:
        self._unindexed: deque[tuple[EntryResult, ExecutedRun]] = deque()
        self._index: dict[bytes, tuple[EntryResult, ExecutedRun, int]] = {}

    def add(self, result: EntryResult, run: ExecutedRun) -> None:
        if run.stamps:
            self._unindexed.append((result, run))

    def forget(self, oldest: ExecutedRun) -> None:
        if not oldest.stamps:
            return
        if self._unindexed and self._unindexed[0][1] is oldest:
            self._unindexed.popleft()
        else:
            for name, _ in _names_in(oldest):
                self._index.pop(name, None)

    def find(self, name: bytes) -> tuple[EntryResult, ExecutedRun, int] | None:
        """Returns the entry, the run and the position of the first copy, or None if the node does not have them.

        `name` holds the sender and the number of the stamp.
        """
        while self._unindexed:
            result, run = self._unindexed.popleft()
            for used, position in _names_in(run):
                self._index[used] = result, run, position
        return self._index.get(name)


def _names_in(run: ExecutedRun) -> list[tuple[bytes, int]]:
    raw = run.stamps
    return [
        (raw[at : at + NAME_BYTES], int(read_i32_le(raw, at + NAME_BYTES))) for at in range(0, len(raw), NAME_BYTES + 4)
    ]
