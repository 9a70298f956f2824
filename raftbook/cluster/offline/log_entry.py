"""Decodes stored log entries, and replays them."""

from collections.abc import Iterator
from contextlib import suppress
from enum import StrEnum
from typing import NamedTuple

from raftbook.cluster.replication.journal import REGULAR_COMMAND
from raftbook.cluster.replication.membership import Voters, decode_voters
from raftbook.cluster.replication.network.binding import decode_cluster_id
from raftbook.errors import ProtocolError
from raftbook.vocabulary import decode_entry
from raftbook.vocabulary.commands import Run, Tick
from raftbook.vocabulary.types import NO_ORIGIN
lazy from raftbook.state_machine import StateMachine
lazy from raftbook.vocabulary.execution import Execution


class EntryKind(StrEnum):
    COMMANDS = "commands"
    """Submissions, in runs of one origin each."""
    TICK = "tick"
    """An entry with only Tick commands, which are the barriers of linearizable reads."""
    EMPTY = "empty"
    """No submissions. It advances log time for expiries and schedules, pays out contracts, or ends a recovery."""
    NO_OP = "no_op"
    """The first entry of a new leader, which the Raft core writes."""
    VOTERS = "voters"
    """The nodes that vote from this entry on."""
    CLUSTER_ID = "cluster_id"
    """The id that the cluster has from this entry on."""
    UNREADABLE = "unreadable"
    """Not a valid entry. Every node skips it."""


class DecodedEntry(NamedTuple):
    """The contents of an entry. `timestamp` is in nanoseconds since the epoch, or None if this kind has no time."""

    kind: EntryKind
    timestamp: int | None
    runs: tuple[Run, ...]
    voters: Voters = ()

    @property
    def command_count(self) -> int:
        return sum(len(run.commands) for run in self.runs)


class LogEntry(NamedTuple):
    """One stored entry. The first byte of `raw` says whether it is for the state machine or for Raft."""

    log_index: int
    term: int
    raw: bytes

    @property
    def payload(self) -> bytes | None:
        """The bytes that the state machine executes. None for a no-op, a list of voters and a cluster id."""
        return self.raw[1:] if self.raw[:1] == REGULAR_COMMAND else None

    @property
    def voters(self) -> Voters | None:
        """The list of voters in this entry, or None if it holds no valid one."""
        with suppress(ProtocolError):
            return decode_voters(self.raw)
        return None

    @property
    def cluster_id(self) -> str | None:
        """The cluster id in this entry, or None if it holds no valid one."""
        with suppress(ProtocolError):
            return decode_cluster_id(self.raw)
        return None

    def decode(self) -> DecodedEntry:
        """Returns the entry's kind and contents. It never raises, whatever the bytes are. O(size)."""
        payload = self.payload
        if self.cluster_id is not None:
            return DecodedEntry(EntryKind.CLUSTER_ID, None, ())
        if payload is None:
            voters = self.voters
            return DecodedEntry(EntryKind.VOTERS if voters else EntryKind.NO_OP, None, (), voters or ())
        entry = decode_entry(payload)
        if entry is None:
            return DecodedEntry(EntryKind.UNREADABLE, None, ())
        timestamp, runs = entry
        if not any(run.commands for run in runs):
            return DecodedEntry(EntryKind.EMPTY, timestamp, runs)
        only_ticks = all(isinstance(command, Tick) for run in runs for command in run.commands)
        return DecodedEntry(EntryKind.TICK if only_ticks else EntryKind.COMMANDS, timestamp, runs)


class Replay:
    """Executes entries as a node does, with the same state machine.

    `state` is the state so far, and `command_count` the number of commands executed so far. It begins with the state at
    `begin_index` and ends with that at `end_index`. Entries are decoded one at a time, to save memory.
    """

    def __init__(self, state: StateMachine, entries: Iterator[LogEntry], end_index: int) -> None:
        self.state = state
        self.begin_index = state.index
        self.end_index = end_index
        self.command_count = 0
        self._entries = entries

    def __iter__(self) -> Iterator[tuple[LogEntry, list[Execution]]]:
        """Executes the entries one by one, and yields each with its executions. Works only once."""
        for entry in self._entries:
            payload = entry.payload
            if payload is None:
                self.state.advance(entry.log_index, entry.voters, entry.cluster_id)
                executions: list[Execution] = []
            else:
                executions = list(self.state.apply(entry.log_index, payload))
            self.command_count += sum(execution.origin != NO_ORIGIN for execution in executions)
            yield entry, executions
        assert self.state.index == self.end_index

    def finish(self) -> StateMachine:
        """Executes the remaining entries, and returns the state at `end_index`."""
        for _ in self:
            pass
        return self.state
