"""The tapes of the latest entries. They are kept longer than events, so that an instance can check a burst later."""

from bisect import bisect_right
from operator import itemgetter
from typing import Final

EntryTape = tuple[int, int, bytes]
"""The log index of an entry, its time and its tape."""

_OVERHEAD_BYTES: Final = 176
"""The memory that an entry takes besides its tape."""


class Tapes:
    """Keeps the tapes after log index `index`: at least the latest `kept_bytes`, and about twice as many at most."""

    __slots__ = ("_held_from", "_kept_bytes", "_newer", "_newer_bytes", "_older")

    def __init__(self, index: int, kept_bytes: int) -> None:
        self._held_from = index
        self._kept_bytes = kept_bytes
        self._older: list[EntryTape] = []
        self._newer: list[EntryTape] = []
        self._newer_bytes = 0

    def add(self, index: int, time: int, tape: bytes) -> None:
        if self._newer_bytes >= self._kept_bytes:
            if self._older:
                self._held_from = self._older[-1][0]
            self._older, self._newer, self._newer_bytes = self._newer, [], 0
        self._newer.append((index, time, tape))
        self._newer_bytes += len(tape) + _OVERHEAD_BYTES

    def held(self) -> tuple[int, list[EntryTape]]:
        """Returns the log index after which all tapes are held, and those tapes."""
        return self._held_from, self._older + self._newer

    def after(self, index: int, enough_bytes: float) -> tuple[list[EntryTape], bool] | None:
        """Returns the tapes after `index`, up to about `enough_bytes`, and whether more follow.

        Returns None if some of them were dropped. O(log entries + entries returned).
        """
        if index < self._held_from:
            return None
        found: list[EntryTape] = []
        size_bytes = 0
        for tapes in (self._older, self._newer):
            for place in range(bisect_right(tapes, index, key=itemgetter(0)), len(tapes)):
                if size_bytes >= enough_bytes:
                    return found, True
                found.append(tapes[place])
                size_bytes += len(tapes[place][2]) + _OVERHEAD_BYTES
        return found, False
