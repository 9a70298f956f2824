# Compiled with mypyc.
"""Applies committed entries to the replicated state, for a limited time in each call."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from raftbook.cluster.replication.journal import REGULAR_COMMAND, Journal
from raftbook.cluster.replication.membership import decode_voters
from raftbook.cluster.replication.network.binding import decode_cluster_id
from raftbook.cluster.replication.ordered_log import RaftSettings, StateReplica
from raftbook.cluster.replication.raft_core import RaftCore

_LONG_ENTRY_FACTOR: Final = 3
"""After a slow entry, peers may stay silent for this many times its duration, since they must apply it too."""
_MOST_PATIENCE_S: Final = 60.0


@dataclass(eq=False, repr=False)
class Applier:
    _core: RaftCore
    _journal: Journal
    _replica: StateReplica
    _clock: Callable[[], float]
    _settings: RaftSettings

    def __post_init__(self) -> None:
        self._long_work_at = float("-inf")

    def note_long_work(self) -> None:
        """Notes that the current entry is slow to execute on every member, not only on this one."""
        self._long_work_at = self._clock()

    def apply_up_to(self, limit: int) -> float:
        """Applies entries up to index `limit`, but stops after `apply_slice_s`.

        Returns the seconds for which peers may be silent because they apply the same long entry, usually 0.
        """
        core, began_at = self._core, self._clock()
        while core.applied_index < limit:
            index = core.applied_index + 1
            command = self._journal.command_at(index)
            if command[:1] == REGULAR_COMMAND:
                self._replica.apply(index, command[1:])
            else:
                self._replica.advance(index, decode_voters(command), decode_cluster_id(command))
            core.applied_index = index
            took_s = self._clock() - began_at
            if took_s >= self._settings.apply_slice_s:
                was_long = self._long_work_at >= began_at and took_s >= self._settings.election_timeout_min_s / 2
                return min(_LONG_ENTRY_FACTOR * took_s, _MOST_PATIENCE_S) if was_long else 0.0
        return 0.0
