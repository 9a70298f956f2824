# Compiled with mypyc.
"""Applies committed log entries and snapshots to this node's copy of the replicated state."""

from collections.abc import Callable, Mapping
from typing import Protocol

from raftbook.cluster.intake import Intake
from raftbook.cluster.replication.membership import Voters
from raftbook.cluster.replication.ordered_log import ReplicatedState
from raftbook.cluster.replication.sequencer import Sequencer
from raftbook.state_machine import StateMachine
from raftbook.vocabulary.execution import EntryResult
from raftbook.vocabulary.types import NO_ORIGIN


class ReplicaObserver(Protocol):
    """Gets a call for each change that the log makes to the state."""

    def executed(self, result: EntryResult, watermarks: Mapping[str, int]) -> None:
        """Called after an entry is applied. `watermarks` has the last executed sequence of each origin.

        The result may include executions that nobody submitted (origin NO_ORIGIN). No client waits for those.
        """

    def applied(self, index: int) -> None:
        """Called when all entries up to `index` are applied or covered by an installed snapshot."""

    def still_executing(self) -> None:
        """Called now and then in the middle of a long entry. It must not read the state."""

    def restored(self, watermarks: Mapping[str, int]) -> None:
        """Called after a snapshot has replaced the state. `executed` is not called for the entries that it covers."""


class Replica:
    """A StateReplica: executes entries, removes their commands from the intake, and notifies the observer.

    All reports to clients originate here. So a reported command is always committed, and on the disks of a majority.
    """

    def __init__(
        self,
        state: StateMachine,
        intake: Intake,
        sequencer: Sequencer,
        observer: ReplicaObserver,
        on_long_work: Callable[[], None],
    ) -> None:
        """`on_long_work` is called now and then in the middle of a long entry. It must not read the state."""
        self.state = state
        self._intake = intake
        self._sequencer = sequencer
        self._observer = observer
        self._on_long_work = on_long_work
        self._begin_with_state()

    def apply(self, index: int, entry: bytes) -> None:
        result = self.state.apply(index, entry)
        watermarks = self.state.exchange.watermarks
        for run in result.runs:
            if run.origin != NO_ORIGIN:
                self._intake.advance(run.origin, watermarks[run.origin])
        if result.is_cut:
            self._sequencer.was_cut(len(result))
        self._observer.executed(result, watermarks)
        self._observer.applied(index)

    def advance(self, index: int, voters: Voters | None, cluster_id: str | None) -> None:
        self.state.advance(index, voters, cluster_id)
        self._observer.applied(index)

    def decode(self, body: bytes) -> StateMachine:
        return StateMachine.from_snapshot(body, trust_closed=True)

    def restore(self, index: int, state: ReplicatedState) -> None:
        assert isinstance(state, StateMachine)
        self.state = state
        assert self.state.index == index, f"the snapshot of entry {index} holds the state of {self.state.index}"
        self._begin_with_state()
        self._observer.restored(self.state.exchange.watermarks)
        self._observer.applied(index)

    def _still_executing(self) -> None:
        self._on_long_work()
        self._observer.still_executing()

    def _begin_with_state(self) -> None:
        self.state.exchange.writer.on_long_work = self._still_executing
        for origin, watermark in self.state.exchange.watermarks.items():
            self._intake.advance(origin, watermark)
