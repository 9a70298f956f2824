# Compiled with mypyc.
"""Packs the intake's waiting commands into log entries, on the leader. A pure decision.

The leader packs whatever waits whenever its disk is free and fewer than `max_in_flight` entries are under way. There is
no timer: alone, an order is an entry of its own; under load, entries grow while the disk is busy.

A new leader starts from the watermarks of its applied state: the last executed sequence number of each origin. By then
it has seen every entry of earlier leaders that can still be committed. It proposes each origin's commands in sequence,
and each command once per term. The exception is a *cut*: if the state machine stops an entry early, the commands that
were not executed are proposed again. A command that is in the log twice is executed only once.

Commands pile up while there is no leader or no majority. The leader takes such a *backlog* in the order in which it
learned of the commands, so that its own clients do not go first. No other node's clock counts. If the backlog is too
large to be in flight at once, the origins alternate, as under any flood.
"""

from collections import deque
from collections.abc import Mapping
from typing import Final, NamedTuple

from raftbook.cluster.intake import Intake
from raftbook.vocabulary.entry_bytes import RawRun

MIN_COMMANDS_AFTER_CUT: Final = 256


class SequencerLimits(NamedTuple):
    """Limits on the size of entries, and on the number in flight.

    `max_entry_bytes` must stay below the log's append limit. A command that exceeds it gets an entry of its own.
    """

    max_in_flight: int = 8
    max_entry_bytes: int = 256 * 1024
    max_entry_commands: int = 256


class Sequencer:
    """Chooses the commands of each entry, and remembers which ones were proposed in this term."""

    def __init__(self, limits: SequencerLimits) -> None:
        self._limits = limits
        self._term: int | None = None
        self._proposed: dict[str, int] = {}
        self._next_origin = ""
        self._packed_all_of = -1
        """The value of `intake.taken` at the last time that nothing was left to pack."""
        self._restarts = 0
        """The number of times that packing must still rewind, after an entry was only partly executed (see `was_cut`).

        Each rewind waits until no entry is in flight, and then packs the commands that were not executed.
        """
        self._commands_after_cut = 0
        self.has_paused = False
        """Whether commands may have piled up since the last `pack`. Set it while the leader cannot propose."""
        self._backlog: deque[tuple[str, int]] = deque()

    def begin(self, term: int, watermarks: Mapping[str, int]) -> bool:
        """Starts proposing in `term`, after the executed `watermarks`.

        Returns False, and changes nothing, if the term was begun before.
        """
        if term == self._term:
            return False
        self._term = term
        self._proposed = dict(watermarks)
        self.has_paused = True
        self._packed_all_of = -1
        self._restarts = 0
        return True

    def was_cut(self, executed_count: int) -> None:
        """Records that the state machine stopped an entry after `executed_count` commands.

        The remaining commands must be proposed again. The next entry may be stopped early too, so it is made shorter,
        and is the only entry in flight. Otherwise the log would hold each command of a costly batch dozens of times.
        """
        self._commands_after_cut = max(MIN_COMMANDS_AFTER_CUT, 2 * executed_count)
        self._restarts = 2
        self._backlog.clear()  # The commands are slow to execute, so alternate origins, ignoring arrival order.

    def restart_if_due(self, watermarks: Mapping[str, int], in_flight: int) -> None:
        """After an entry was cut short, rewinds to the executed `watermarks` once no entry is in flight.

        Call it before `pack`.
        """
        if self._restarts > 0 and in_flight == 0:
            self._restarts -= 1
            self._proposed = dict(watermarks)
            self._packed_all_of = -1

    def pack(self, intake: Intake, in_flight: int) -> list[RawRun]:
        """Returns the next entry's commands, as runs. Empty if none wait, or too much is in flight.

        The origins take turns at going first, so that a busy origin cannot keep the others out of a full entry. It is
        O(1) if all was packed and nothing new has arrived, as at most steps of a leader.
        """
        most_in_flight = 1 if self._restarts > 0 else self._limits.max_in_flight
        if in_flight >= most_in_flight:
            return []
        if intake.taken == self._packed_all_of:
            self.has_paused = False
            return []
        if self.has_paused:
            self._note_backlog(intake)
        if self._backlog and (runs := self._pack_backlog(intake)):
            return runs
        origins = intake.origins()
        start = next((place for place, origin in enumerate(origins) if origin >= self._next_origin), 0)
        runs = []
        commands_left, bytes_left = self._limits.max_entry_commands, self._limits.max_entry_bytes
        if self._restarts > 0:
            commands_left = min(commands_left, self._commands_after_cut)
        for origin in origins[start:] + origins[:start]:
            if commands_left <= 0 or bytes_left <= 0:
                break
            first_sequence = self._proposed.get(origin, 0) + 1
            commands = intake.run(origin, first_sequence, commands_left, bytes_left)
            size_bytes = sum(map(len, commands))
            # `intake.run` returns at least one command, even if that exceeds `bytes_left`. Such a command is left for a
            # later entry, in which it comes first.
            if commands and (not runs or size_bytes <= bytes_left):
                runs.append(RawRun(origin, first_sequence, commands))
                self._proposed[origin] = first_sequence + len(commands) - 1
                commands_left -= len(commands)
                bytes_left -= size_bytes
        if runs:
            self._next_origin = runs[0].origin + "\0"
        else:
            self._packed_all_of = intake.taken
        return runs

    def _note_backlog(self, intake: Intake) -> None:
        self.has_paused = False
        self._backlog = deque([one for one in intake.arrivals if one[1] > self._proposed.get(one[0], 0)])
        if self._backlog:
            self._next_origin = self._backlog[0][0]
        if self._restarts > 0 or len(intake) > self._limits.max_in_flight * self._limits.max_entry_commands:
            self._backlog.clear()

    def _pack_backlog(self, intake: Intake) -> list[RawRun]:
        """Returns the oldest arrivals that fit into an entry. An origin may have several runs there."""
        runs: list[RawRun] = []
        commands_left, bytes_left = self._limits.max_entry_commands, self._limits.max_entry_bytes
        while self._backlog and commands_left > 0:
            origin, last_sequence = self._backlog[0]
            proposed = self._proposed.get(origin, 0)
            commands = intake.run(origin, proposed + 1, min(commands_left, last_sequence - proposed), bytes_left)
            size_bytes = sum(map(len, commands))
            if not commands:
                self._backlog.popleft()
                continue
            if runs and size_bytes > bytes_left:
                break
            self._proposed[origin] = proposed + len(commands)
            commands_left -= len(commands)
            bytes_left -= size_bytes
            runs.append(RawRun(origin, proposed + 1, commands))
        return runs
