# Compiled with mypyc.
"""Queues the commands ("steps") that one FIX connection submits to the Raft log. They are executed in order."""

from collections import deque
from collections.abc import Callable

from raftbook.extras.fix.protocol.service import Log
from raftbook.queries.kept_session import last_executed_of
from raftbook.vocabulary.commands import Command, SessionCommand, SessionRequest, SessionStep

LateStep = Callable[[], SessionCommand]
"""A command that is built lazily from the engine's state, once all earlier commands have executed."""


class Steps:
    """A connection's queue of commands. While a command cannot be submitted, the session takes no more messages."""

    def __init__(self, log: Log, account: str) -> None:
        self.is_waiting = False
        """Whether the next command could not be submitted yet."""
        self.outstanding = 0
        self.executed_count = 0
        """How many commands had executed at the last `review`."""
        self._log = log
        self._account = account
        self._waiting: list[tuple[SessionCommand | LateStep, Command | None]] = []
        self._entered: deque[range] = deque()
        """The sequence numbers of the commands that are submitted, but not yet executed."""

    def add(self, step: SessionCommand | LateStep) -> int:
        """Queues a command. Returns the value that `executed_count` will have once it has executed."""
        self._waiting.append((step, None))
        self.outstanding += 1
        self.flush()
        return self.executed_count + self.outstanding

    def add_request(self, step: SessionRequest, command: Command) -> None:
        self._waiting.append((step, command))
        self.outstanding += 1

    def review(self) -> None:
        """Counts executed commands, even those that arrived in a Raft snapshot. Then submits waiting commands."""
        executed = last_executed_of(self._log.state, self._log.origin)
        while self._entered and self._entered[0].start <= executed:
            sequences = self._entered.popleft()
            count = min(len(sequences), executed + 1 - sequences.start)
            if count < len(sequences):
                self._entered.appendleft(sequences[count:])
            self.executed_count += count
            self.outstanding -= count
        self._enter()

    def drop_waiting(self) -> bool:
        """Drops the commands that have not been submitted. Returns whether there were any."""
        count = len(self._waiting)
        self.outstanding -= count
        self._waiting.clear()
        self.is_waiting = False
        return count > 0

    def flush(self) -> None:
        if not self.is_waiting:
            self._enter()

    def _enter(self) -> None:
        """Submits the waiting commands: together, or one by one if the node has no room for all."""
        while self._waiting:
            steps = self._ready(1 if self.is_waiting else len(self._waiting))
            sequences = self._log.enter(self._account, steps) if steps else range(0)
            if not sequences:
                self.is_waiting = True
                if len(steps) <= 1:
                    return
            else:
                del self._waiting[: len(sequences)]
                self._entered.append(sequences)
        self.is_waiting = False

    def _ready(self, most: int) -> list[SessionStep]:
        steps: list[SessionStep] = []
        for step, request in self._waiting[:most]:
            if isinstance(step, tuple):
                steps.append((step, request))
            elif steps or self._entered:
                break
            else:
                steps.append((step(), request))
        return steps
