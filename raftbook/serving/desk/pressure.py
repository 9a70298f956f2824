"""Tells when a burst of orders needs the processors, so that copies of the history give way to it."""

from __future__ import annotations

import time
from pathlib import Path
from typing import Final, NamedTuple

BURST_PER_S: Final = 5_000
"""Commands. Below this rate a copy is never slowed, even on a busy machine."""
_BUSY_SHARE: Final = 0.75
_SHORTEST_S: Final = 0.2
"""The kernel counts in hundredths of a second, so a shorter time says little."""
_TICKS_FILE: Final = Path("/proc/stat")


class Usage(NamedTuple):
    """Counters at the monotonic time `at_s`. `loop_s` is the node's processor time. Ticks are the whole machine's."""

    at_s: float
    commands: int
    loop_s: float
    busy_ticks: int = 0
    ticks: int = 0


def usage_now(commands: int) -> Usage:
    """Call this on the node's loop. Only Linux has the ticks (`man 5 proc_stat`)."""
    usage = Usage(time.monotonic(), commands, time.thread_time())
    try:
        with _TICKS_FILE.open() as file:
            ticks = [*map(int, file.readline().split()[1:9])]
    except OSError:
        return usage
    idle, waiting_for_disks = ticks[3:5]
    return usage._replace(busy_ticks=sum(ticks) - idle - waiting_for_disks, ticks=sum(ticks))


class Pressure:
    """Detects a burst from one `Usage` after the other. Pure."""

    def __init__(self) -> None:
        self._before: Usage | None = None
        self._is_high = False

    def is_high(self, now: Usage) -> bool:
        """Whether there was a burst since the last call, and the node or its machine had little time to spare."""
        if self._before is None:
            self._before = now
        before = self._before
        elapsed_s = now.at_s - before.at_s
        if elapsed_s >= _SHORTEST_S:
            self._before = now
            self._is_high = now.commands - before.commands > BURST_PER_S * elapsed_s and (
                now.loop_s - before.loop_s > _BUSY_SHARE * elapsed_s
                or now.busy_ticks - before.busy_ticks > _BUSY_SHARE * (now.ticks - before.ticks)
            )
        return self._is_high
