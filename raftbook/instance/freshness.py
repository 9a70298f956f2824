"""Decides whether a checkpoint that came with the tape is current, and when the voters must sign a nonce again.

A node may lie about the log time, to make old checkpoints look recent. So the voters sign their second with a nonce.
From then on, the seconds of the checkpoints must keep pace with this machine's steady clock.
"""

import time
from math import inf
from typing import Final

from raftbook.client.policy.backoff import random_share
from raftbook.client.transport.silence import Moment

OLDEST_S: Final = 1.5
"""The maximum age of a checkpoint by the client's log time, counted from the start of the second that it names."""
JITTER_S: Final = 1.0
"""A checkpoint may take this much longer to arrive than the fastest one since the last nonce."""
PROVEN_S: Final = 4.0
"""The maximum age of a checkpoint by the last nonce. That age is too high by the nonce's own delay, and up to 1 s."""
DRIFT_S: Final = 1.0
"""The most that the clock may drift between two nonces. A larger step of the wall clock voids the last nonce."""
SHORTEST_S: Final = 10.0
"""The shortest usual interval between two nonces."""
FIRST_S: Final = 300.0
LONGEST_S: Final = 3600.0
"""The limits of the first interval and of all others. They grow as the nonces show that the clock keeps pace."""


def _wall_ahead_s() -> float:
    """A number that rises when the machine sleeps, or when its clock is set forward after it stood still."""
    return time.time() - time.monotonic()


class Freshness:
    """What the last nonce has proven about the log time."""

    def __init__(self) -> None:
        self._asked: Moment | None = None
        self._second = 0
        """The time at which the last nonce was made, and the second that the voters have signed with it."""
        self._first: tuple[Moment, int] | None = None
        """The same for the nonce from which the drift is measured."""
        self._valid_from = self._wall_ahead_s = self._interval_s = 0.0
        self._newest = 0
        self._least_delay_s = inf

    @property
    def is_void(self) -> bool:
        """Whether the machine has slept since the last nonce, or its clock has jumped, or there is no nonce yet."""
        return self._asked is None or self._asked.slept_s > 0 or _wall_ahead_s() > self._wall_ahead_s + DRIFT_S

    @property
    def needs_nonce(self) -> bool:
        return self._asked is None or self.is_void or self._asked.age_s >= self._interval_s

    def can_date(self, moment: Moment) -> bool:
        """Whether the age of `moment` is known: the clock has had no gap since then."""
        return not self.is_void and moment.loop_s >= self._valid_from

    def prove(self, asked: Moment, second: int) -> None:
        """Notes that the voters have signed a nonce from the time `asked`, in this `second` of log time."""
        if self.is_void:
            self._valid_from = asked.loop_s
        self._asked, self._second, self._least_delay_s = asked, second, inf
        self._wall_ahead_s = _wall_ahead_s()
        self._newest = min(self._newest, second)
        first, first_second = self._first or (asked, second)
        span_s = first.age_s - asked.age_s
        drift_s = abs(second - first_second - span_s)
        if self._first is None or drift_s > SHORTEST_S:  # A jump says nothing about the clock's rate.
            longest_s = min(FIRST_S, 2 * self._interval_s) if self._first else FIRST_S
            self._first = asked, second
        else:
            longest_s = DRIFT_S * span_s / (drift_s + 1)  # Whole seconds can hide one more second of drift.
        self._interval_s = max(SHORTEST_S, min(longest_s, LONGEST_S) * (1 + random_share()) / 2)

    def is_current(self, second: int, log_time_s: float) -> bool:
        """Whether a checkpoint of this second is new and recent. `log_time_s` is the client's estimate."""
        if self._asked is None or self.is_void or second <= max(self._newest, log_time_s - OLDEST_S):
            return False
        if not 0 <= self._second + 1 + self._asked.age_s - second <= PROVEN_S:
            self._interval_s = min(self._interval_s, SHORTEST_S / 2)  # A clock is off, or the nonce was slow.
            return False
        return self._asked.age_s - second <= self._least_delay_s + JITTER_S

    def accept(self, second: int) -> None:
        """Remembers a current checkpoint."""
        assert self._asked is not None
        self._newest, self._least_delay_s = second, min(self._least_delay_s, self._asked.age_s - second)
