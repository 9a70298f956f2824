# Compiled with mypyc.
"""What a member puts into the log while it leads: commands, empty entries, the founding, and lists of voters."""

from __future__ import annotations

import random
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Final

from raftbook.cluster.intake import Intake
from raftbook.cluster.member.cluster_identity import ClusterIdentity
from raftbook.cluster.member.free_space import FreeSpace
from raftbook.cluster.member.releases import why_not
from raftbook.cluster.member.replica import Replica
from raftbook.cluster.member.settings import MemberSettings
from raftbook.cluster.member.storage_folder import StorageFolder
from raftbook.cluster.replication.membership import VoterStep, next_step
from raftbook.cluster.replication.network.binding import ID_LEVEL, new_cluster_id
from raftbook.cluster.replication.network.messages import (
    PeerTransport,
    Release,
)
from raftbook.cluster.replication.raft_node import RaftNode
from raftbook.cluster.replication.sequencer import Sequencer
from raftbook.vocabulary import RawRun, encode_command, encode_entry
from raftbook.vocabulary.commands import (
    RaiseLevel,
)
from raftbook.vocabulary.types import WORK_LEVEL

CONFIGURATION_ORIGIN: Final = "configuration"
"""The origin of the configured instruments, which no node submits."""

WORK_PAUSE_S: Final = 0.01
"""The pause after an entry, before the leader logs one only for unfinished work. It leaves room for orders."""

_NS: Final = 1_000_000_000


@dataclass(eq=False, repr=False)
class Proposer:
    """It proposes nothing unless the member leads, and the voters have space on their disks."""

    _node_id: str
    _raft: RaftNode
    _replica: Replica
    _intake: Intake
    _sequencer: Sequencer
    _identity: ClusterIdentity
    _space: FreeSpace
    _releases: Mapping[str, Release]
    _folder: StorageFolder
    _transport: PeerTransport
    _settings: MemberSettings
    _clock: Callable[[], float]
    _agreed_clock_ns: Callable[[], int]
    _random: random.Random

    def __post_init__(self) -> None:
        self._founding_index = 0
        """Of the entry with which this leader has founded the cluster, or has given it its id."""
        self._pause_after, self._pause_ends_at = 0, 0.0
        """The last entry that left work unfinished, and the end of its WORK_PAUSE_S."""
        self.next_voters = VoterStep()
        """What this leader does next for the nodes that should vote, or waits for."""

    @property
    def due_at(self) -> float:
        """When an empty entry is due, on `clock`."""
        next_work = self._next_work
        if next_work is None or self._raft.in_flight > 0 or not self._may_propose:
            return float("inf")
        return self._clock() + self._wait_for_empty_entry_s(next_work)

    @property
    def _next_work(self) -> int | None:
        """The log time at which the exchange next has something to do without a command."""
        exchange = self._replica.state.exchange
        expiry, archiving = exchange.next_expiry, exchange.next_archiving
        return expiry if archiving is None or (expiry is not None and expiry < archiving) else archiving

    def review(self, *, has_recovering: bool) -> None:
        """Proposes what the nodes of the cluster need. Call it with each report."""
        self._change_voters()
        self._help_recovering(has_recovering)
        if self.lacks_founders and self._may_propose:
            # Every leader proposes the same dots until it has applied them, so they are executed once.
            self._propose_configuration(self._settings.founders)

    @property
    def _may_propose(self) -> bool:
        is_ready = self._raft.ready_to_propose
        return is_ready and self._space.may_propose(self._transport.connected, self._raft.voters)

    def order_submissions(self) -> None:
        """Packs what waits into entries, and lets log time pass if something is to expire."""
        if self._may_propose:
            if self._sequencer.begin(self._raft.term, self._replica.state.exchange.watermarks, self._intake.origin):
                self._found_cluster()
            if self.is_founding:
                # No command is confirmed before a majority knows the id.
                self._propose_cluster_id()
                return
            exchange = self._replica.state.exchange
            self._sequencer.restart_if_due(exchange.watermarks, self._raft.in_flight)
            # What comes while the disk is busy could not be committed any sooner: it waits, and shares few entries.
            while not self._folder.wal.is_writing and (
                runs := self._sequencer.pack(self._intake, self._raft.in_flight)
            ):
                entered_at = [run.origin.rpartition(".")[0] for run in runs]
                entry = encode_entry(self._agreed_clock_ns(), runs, is_divisible=exchange.feature_level >= WORK_LEVEL)
                self._raft.propose(entry, entered_at)
            next_work = self._next_work
            if next_work is not None and self._raft.in_flight == 0 and self._wait_for_empty_entry_s(next_work) <= 0:
                # Log time passes with the entries, and what is under way moves it by itself. In an applied state, all
                # has expired up to log time. So one entry is enough, but for unfinished work: one follows each pause.
                self._raft.propose(encode_entry(self._agreed_clock_ns(), []))

    def _wait_for_empty_entry_s(self, next_work: int) -> float:
        """The first call after an entry starts its pause. That goes by `clock`, since log time can be far ahead."""
        if next_work > self._replica.state.exchange.time:
            return (next_work - self._agreed_clock_ns()) / _NS
        if self._pause_after != self._replica.state.index:
            self._pause_after, self._pause_ends_at = self._replica.state.index, self._clock() + WORK_PAUSE_S
        return self._pause_ends_at - self._clock()

    def _found_cluster(self) -> None:
        """The first leader of a new cluster does this before anything else gets into the log.

        Not through the intake, where orders may wait already. Should its entry be lost, the next leader finds the
        state as empty as this one did; the dots are the same, so they are executed once.
        """
        self._founding_index = 0
        if self._replica.state.exchange.watermarks:
            return
        settings, newest = self._settings, self._settings.release.feature_level
        commands = settings.founding_commands
        if settings.founders and why_not(newest, self._releases, self._releases) is None:
            commands = (encode_command(RaiseLevel(newest)), *settings.founders, *commands, *settings.founding_limits)
        if commands:
            self._founding_index = self._propose_configuration(commands)

    @property
    def is_founding(self) -> bool:
        """Of a leader: the log lacks the first entries of the cluster, or its id."""
        state = self._replica.state
        lacks_id = state.cluster_id is None or state.cluster_id != self._identity.cluster_id
        return state.index < self._founding_index or (lacks_id and state.exchange.feature_level >= ID_LEVEL)

    def _propose_cluster_id(self) -> None:
        """A recovered cluster has its id already."""
        if self._replica.state.index >= self._founding_index:
            cluster_id = self._identity.cluster_id or self._replica.state.cluster_id or new_cluster_id(self._random)
            self._founding_index = self._raft.propose_cluster_id(cluster_id)

    @property
    def lacks_founders(self) -> bool:
        """The feature level was raised in a cluster whose log has no nodes yet."""
        exchange = self._replica.state.exchange
        return bool(self._settings.founders) and exchange.feature_level > 1 and not exchange.nodes

    def _propose_configuration(self, commands: tuple[bytes, ...]) -> int:
        first_sequence = self._replica.state.exchange.watermarks.get(CONFIGURATION_ORIGIN, 0) + 1
        run = RawRun(CONFIGURATION_ORIGIN, first_sequence, commands)
        return self._raft.propose(encode_entry(self._agreed_clock_ns(), [run]))

    def _help_recovering(self, has_recovering: bool) -> None:
        is_needed = self.next_voters.needs_entry or has_recovering
        if is_needed and self._may_propose and self._raft.in_flight == 0:
            # An entry that is committed without a node's help is what lets it vote.
            self._raft.propose(encode_entry(self._agreed_clock_ns(), []))

    def _change_voters(self) -> None:
        """A leader brings the voters in line with the nodes in the log, one at a time (see membership.py)."""
        nodes = self._replica.state.exchange.nodes
        if nodes:
            # Those that were removed too, until they have read it.
            self._raft.electorate.observers = nodes
        self.next_voters = VoterStep()
        voters, wanted = self._raft.voters, {node.node_id for node in nodes.values() if node.is_voter}
        if not wanted or not self._may_propose or not self._raft.may_propose_voters:
            return
        if self._folder.journal.newest_list.voters is None and any(node not in voters for node in nodes):
            # A node that joins need not know all founders.
            self._raft.propose_voters(voters)
            return
        self.next_voters = step = next_step(self._node_id, voters, wanted, self._raft.followers())
        if step.voters is not None:
            self._raft.propose_voters(step.voters)
        elif step.transfers_leadership:
            self._raft.transfer_leadership(among=[peer for peer in self.voters_with_space if peer in wanted])

    @property
    def voters_with_space(self) -> list[str]:
        return [peer for peer in self._space.peers_with_space(self._transport.connected) if peer in self._raft.voters]
