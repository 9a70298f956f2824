# Compiled with mypyc.
"""What waits in the intake becomes entries of the log: the leader's part, as a pure decision.

The leader packs whatever waits whenever its disk is free and fewer than `max_in_flight` entries are under way. There is
no timer: alone, an order is an entry of its own; under load, entries grow while the disk is busy.

Every leader begins with the watermarks of the state that it has applied (nothing proposed by an earlier leader
can be committed after that without being seen here), and proposes the dots of each origin in sequence, each dot
once in its term, unless an entry was cut before it. Whatever two leaders propose twice, the state machine executes
once.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, NamedTuple

from raftbook.cluster.intake import Intake
from raftbook.vocabulary import RawRun

MIN_COMMANDS_AFTER_CUT: Final = 256


class SequencerLimits(NamedTuple):
    """`max_entry_bytes` must stay below the append limit of the log; a single larger command goes alone."""

    max_in_flight: int = 8
    max_entry_bytes: int = 256 * 1024
    max_entry_commands: int = 256


class Sequencer:
    """One term's worth of packing."""

    def __init__(self, limits: SequencerLimits) -> None:
        self._limits = limits
        self._term: int | None = None
        self._proposed: dict[str, int] = {}
        self._turn = ""
        self._packed_all_of = -1
        """`intake.taken` when nothing was left to pack."""
        self._restarts = 0
        """The restarts left after a cut. Each waits until no entry is under way, then packs what was not executed."""
        self._commands_after_cut = 0

    def begin(self, term: int, watermarks: Mapping[str, int], first_origin: str) -> bool:
        """Lead `term`, having applied everything up to `watermarks`; `first_origin` comes first in the first entry.

        Returns False, and changes nothing, if the term was begun before.
        """
        if term == self._term:
            return False
        self._term = term
        self._proposed = dict(watermarks)
        self._turn = first_origin
        self._packed_all_of = -1
        self._restarts = 0
        return True

    def was_cut(self, executed_count: int) -> None:
        """An entry has left out commands. The next one goes alone, since it may well be cut too.

        It is also shorter. Otherwise the log would hold each command of a costly batch dozens of times.
        """
        self._commands_after_cut = max(MIN_COMMANDS_AFTER_CUT, 2 * executed_count)
        self._restarts = 2

    def restart_if_due(self, watermarks: Mapping[str, int], in_flight: int) -> None:
        """Call this before `pack`. `watermarks` are those of the state."""
        if self._restarts > 0 and in_flight == 0:
            self._restarts -= 1
            self._proposed = dict(watermarks)
            self._packed_all_of = -1

    def pack(self, intake: Intake, in_flight: int) -> list[RawRun]:
        """The runs of the next entry, empty if nothing waits or enough is under way.

        Origins take turns at being first, so that a busy one cannot keep the others out of a full entry. O(1) where
        nothing has come since nothing was left, as at most steps of a leader.
        """
        most_in_flight = 1 if self._restarts > 0 else self._limits.max_in_flight
        if in_flight >= most_in_flight or intake.taken == self._packed_all_of:
            return []
        origins = intake.origins()
        start = next((place for place, origin in enumerate(origins) if origin >= self._turn), 0)
        runs: list[RawRun] = []
        commands_left, bytes_left = self._limits.max_entry_commands, self._limits.max_entry_bytes
        if self._restarts > 0:
            commands_left = min(commands_left, self._commands_after_cut)
        for origin in origins[start:] + origins[:start]:
            if commands_left <= 0 or bytes_left <= 0:
                break
            first_sequence = self._proposed.get(origin, 0) + 1
            commands = intake.run(origin, first_sequence, commands_left, bytes_left)
            size_bytes = sum(map(len, commands))
            # A run holds at least one command, however large: that one waits until it is the first of its entry.
            if commands and (not runs or size_bytes <= bytes_left):
                runs.append(RawRun(origin, first_sequence, commands))
                self._proposed[origin] = first_sequence + len(commands) - 1
                commands_left -= len(commands)
                bytes_left -= size_bytes
        if runs:
            self._turn = runs[0].origin + "\0"
        else:
            self._packed_all_of = intake.taken
        return runs
