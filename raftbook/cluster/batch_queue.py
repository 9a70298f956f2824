"""Large batches whose clients do not wait for the reports. They take turns with the node's other commands. Pure.

Such a client asks for its reports by consecutive sequences, and the commands of one origin are executed in sequence. If
the batch had the node's origin, all later orders of the node would wait for its end. So batches have an origin of their
own. They wait here, and the intake gets one part at a time, as if it came from another node.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from raftbook.cluster.intake import Intake, IntakeLimits
from raftbook.vocabulary.entry_bytes import RawRun

TURN: Final = 250
"""How many commands of a batch are on their way at a time."""


class _Batch(NamedTuple):
    client: str
    last_sequence: int
    after: int
    """It begins when the node's own origin is executed up to this sequence. So it overtakes no earlier command."""


class BatchQueue:
    """`waiting` has the commands that are not executed yet. It has the same limits as the node's `intake`."""

    def __init__(self, intake: Intake, limits: IntakeLimits) -> None:
        self._intake = intake
        self._most_bytes = limits.max_bytes
        self.origin = f"{intake.origin}-batch"
        self.waiting = Intake(self.origin, limits)
        self._batches: deque[_Batch] = deque()
        self._released = 0
        self.last_of: dict[str, int] = {}
        """The last sequence of each client that has commands here."""

    @property
    def held_back(self) -> int:
        """How many commands the intake has not got yet."""
        return max(0, self.waiting.last_sequence - self._released)

    def submit(self, client: str, submissions: Sequence[tuple[str, bytes]]) -> int:
        """As `Intake.submit`."""
        first_sequence = self.waiting.submit(submissions)
        self.last_of[client] = self.waiting.last_sequence
        self._batches.append(_Batch(client, self.waiting.last_sequence, self._intake.last_sequence))
        return first_sequence

    def release(self, watermarks: Mapping[str, int]) -> None:
        """Gives the intake the next part if the last one is executed. `watermarks` are those of the state."""
        if not self._batches:
            return
        executed = watermarks.get(self.origin, 0)
        self.waiting.advance(self.origin, executed)
        while self._batches and self._batches[0].last_sequence <= executed:
            client, last_sequence, _ = self._batches.popleft()
            if self.last_of[client] == last_sequence:
                del self.last_of[client]
        if not self._batches or self._intake.run(self.origin, executed + 1, 1, self._most_bytes):
            return
        batch = self._batches[0]
        if watermarks.get(self._intake.origin, 0) >= batch.after:
            count = min(TURN, batch.last_sequence - executed)
            part = self.waiting.run(self.origin, executed + 1, count, self._most_bytes)
            self._released = executed + self._intake.merge(RawRun(self.origin, executed + 1, part))
