"""Invariants under operator mistakes ("accidents"): no acknowledged command is silently lost or forked.

An accident may leave several clusters and several logs, so most checks of invariants.py do not apply. These do:

- No node truncates or replaces entries that it has executed, even after a restart. It has 1 s to store that fact.
- An entry is executed on the same prior state at every node. Right after a snapshot, a node has no entry to compare.
  If logs get mixed there, some node must report it by the end.
- An entry is on the disks of a majority when its leader executes it.
- A command that was submitted to one cluster is not executed in another. Nodes of other clusters cannot halt a node
  that has a cluster id, unless it is the only voter.
- No node founds a new cluster while it could reach a member of an existing one.
- A node started from an old copy of its folder does not vote for a peer that has seen it with a longer log.
- At the end, every working cluster has all commands acknowledged under its id, or some node has reported that the logs
  differ or that a node runs twice.

The last check allows a loss that no node can detect: a command that no remaining disk knew to be committed, after a
folder was copied or in a cluster without an id. Such runs are counted (docs/promises.md has the cases).
"""

from collections.abc import Mapping, Sequence
from functools import partial
from typing import Final, NamedTuple

from raftbook.cluster.replication.journal import REGULAR_COMMAND, Journal
from raftbook.cluster.replication.membership import is_majority
from raftbook.cluster.replication.network.messages import Message, VoteReply
from raftbook.errors import LogConflictError, RaftbookError, StateDivergedError
from raftbook.extras.simulator.world.disk import SimulatedDisk
from raftbook.extras.simulator.world.invariants import Invariants
from raftbook.extras.simulator.world.machine import Machine
from raftbook.extras.simulator.world.network import IDLE_TIMEOUT_S
from raftbook.extras.simulator.world.replay import require
from raftbook.extras.simulator.world.surroundings import Surroundings
from raftbook.vocabulary.execution import EntryResult

WRITTEN_DOWN_S: Final = 1.0
"""The time within which a node must store a commit index that it knows."""
CONNECTING_S: Final = 0.01
"""The most time between the moments at which the two ends see a new connection."""

ONLY_VOTER: Final = "the only voter was copied or emptied"
NOT_KNOWN: Final = "no remaining disk knew it as committed"


class _Known(NamedTuple):
    """The state that a node had at `log_index`."""

    log_index: int = 0
    digest: bytes = b""
    watermarks: Mapping[str, int] = {}


class _Acknowledged(NamedTuple):
    origin: str
    sequence: int
    cluster_id: str | None


class AccidentChecks(Invariants):
    def __init__(self, cluster: Surroundings[Machine]) -> None:
        super().__init__(cluster)
        self.has_copies = False
        """Whether some node has run from a copy of its folder, or on two machines."""
        self.beyond_help: set[str] = set()
        """The causes of the losses of acknowledged commands that no node could have detected."""
        self.acknowledged: list[_Acknowledged] = []
        self._is_loud = False
        self._is_mixed = False
        """Whether a node has applied entries of one log on top of a snapshot from another log."""
        self._machines: dict[tuple[str, str], Machine] = {}
        """Maps (cluster id, node id) to the first machine that ran with these ids."""
        self._executed: dict[str, _Known] = {}
        """The last state that each machine's current process has reached."""
        self._known: dict[SimulatedDisk, _Known] = {}
        self._digests_before: dict[bytes, bytes] = {}
        """Maps each entry to the digest of the state on which it was first executed."""
        self._entered_in: dict[tuple[str, int], str | None] = {}
        self._within_reach: dict[str, dict[Machine, int]] = {}
        """For a node that may found a cluster: {existing member that it could always reach: its start count}."""
        self._unreachable_until: dict[str, float] = {}

    @property
    def entry_count(self) -> int:
        """The number of entries with commands, in all logs."""
        return len(self._digests_before)

    # What the operator does.

    def disk_replaced(self, node: Machine) -> None:
        self._known.pop(node.disk, None)

    def power_lost(self, node: Machine) -> None:
        """Records a power loss. The node's peers need seconds to notice it, and do not reconnect before then."""
        self.network_changed()
        self._unreachable_until[node.machine] = self._cluster.scheduler.now + IDLE_TIMEOUT_S

    def network_changed(self) -> None:
        self._within_reach.clear()

    # What the nodes do.

    def node_started(self, node: Machine) -> None:
        self._executed[node.machine] = _Known()
        self._within_reach[node.machine] = {
            other: other.life
            for other in self._cluster.running
            if node.member.identity.is_fresh and not node.raft.is_trusted and other.node_id != node.node_id
            if self._cluster.scheduler.now >= self._unreachable_until.get(node.machine, 0.0)
            if other.journal.last_index and self._cluster.network.may_hear(node.machine, other.machine)
        }

    def node_halted(self, node: Machine, error: RaftbookError) -> None:
        self.halts[error.code] += 1
        self._is_loud = self._is_loud or isinstance(error, LogConflictError | StateDivergedError)
        if isinstance(error, LogConflictError) and not self.has_copies and not self._cluster.settings.earlier_releases:
            is_protected = node.member.identity.cluster_id is not None and len(node.raft.voters) > 1
            require(not is_protected, f"{node.machine} has an id, but another cluster has stopped it: {error}")

    def node_moved(self, node: Machine) -> None:
        self.checks_made += 1
        self._is_loud = self._is_loud or bool(node.member.differences)
        cluster_id = node.member.identity.cluster_id
        if cluster_id is not None and self._machines.setdefault((cluster_id, node.node_id), node) is not node:
            self.has_copies = True  # Two machines with empty disks have taken the same node id.
        for known in self._knowledge_of(node):
            lost = f"{node.journal.last_index + 1} to {known.log_index}"
            require(node.journal.last_index >= known.log_index, f"{node.machine} cut off the executed entries {lost}")
        if node.raft.is_trusted and node.journal.last_index == 0:
            for other, life in self._within_reach.pop(node.machine, {}).items():
                machines = [one for one in self._cluster.nodes.values() if one.node_id in (node.node_id, other.node_id)]
                is_there = other.is_running and other.life == life and len(machines) == 2  # 2: neither id has a clone.
                require(not is_there, f"{node.machine} founds a cluster, though it could reach {other.machine}")

    def message_sent(self, node: Machine, peer: str, message: Message) -> None:
        network = self._cluster.network
        if isinstance(message, VoteReply) and message.granted and peer in network.reaching(node.machine):
            heard = self._cluster.nodes[network.machine_of(peer, node.machine)].member.heard.get(node.node_id)
            # Use only reports that the peer got before this connection. Later ones may come from this node's clone.
            if heard is not None and node.has_kept_its_vote and heard.at < node.connected_at[peer] - CONNECTING_S:
                had_index = heard.report.commit_index
                require(node.journal.last_index >= had_index, f"{node.machine} votes, but has forgotten {had_index}")

    def taken(self, origin: str, first_sequence: int, raw_commands: Sequence[bytes]) -> None:
        node = self._cluster.entered
        assert node is not None
        for sequence in range(first_sequence, first_sequence + len(raw_commands)):
            self._entered_in[origin, sequence] = node.member.identity.cluster_id

    def entry_comes(self, node: Machine, index: int, entry: bytes | None) -> None:
        if entry is None:
            return
        digest = node.state.chain_digest
        is_new = entry not in self._digests_before
        is_unmixed = self._digests_before.setdefault(entry, digest) == digest
        if not is_unmixed and not self._is_mixed:
            could_compare = node.journal.last_regular_index(index - 1) is not None
            require(not could_compare, f"{node.machine} executes entry {index} of one log on top of another log")
            self._is_mixed = True
        if is_new and node.raft.leads:
            nodes = self._cluster.nodes.values()
            holders = [one.node_id for one in nodes if any(_holds(log, index, entry) for log in one.journals.values())]
            is_stored = is_majority(node.raft.voters, holders)
            require(is_stored, f"{node.machine} executes entry {index}, which only {holders} have stored")

    def entry_applied(self, node: Machine, index: int, result: EntryResult) -> None:
        binding = node.member.identity.notice.binding
        cluster_ids = (None,) if binding is None else (None, binding.cluster_id, *binding.earlier_ids)
        for execution in result:
            dot = (execution.origin, execution.sequence)
            is_own = binding is None or self._entered_in.get(dot) in cluster_ids
            require(is_own, f"{node.machine} executes {dot}, which was entered in another cluster")
            self.executed.setdefault(dot, index)
            if execution.origin == node.member.origin:
                self.acknowledged.append(_Acknowledged(*dot, node.member.identity.cluster_id))
        self._reached(node)

    def state_restored(self, node: Machine, index: int) -> None:  # noqa: ARG002
        self._reached(node)

    def _reached(self, node: Machine) -> None:
        state = node.state
        now = _Known(state.index, state.chain_digest, dict(state.watermarks))
        for known in self._knowledge_of(node):
            if now.log_index >= known.log_index:
                is_kept = all(now.watermarks.get(origin, 0) >= last for origin, last in known.watermarks.items())
                is_kept = is_kept and (now.log_index > known.log_index or now.digest == known.digest)
                require(is_kept, f"{node.machine} replaced what it had executed up to {known.log_index}")
        self._executed[node.machine] = now
        node.later(WRITTEN_DOWN_S, partial(self._written_down, node.disk, now))

    def _written_down(self, disk: SimulatedDisk, known: _Known) -> None:
        if known.log_index > self._known.get(disk, _Known()).log_index:
            self._known[disk] = known

    def _knowledge_of(self, node: Machine) -> tuple[_Known, _Known]:
        return self._executed[node.machine], self._known.get(node.disk, _Known())

    # These checks are disabled: they assume a single log, and one machine per node id.

    def files_opened(self, node: Machine, before: Journal, now: Journal, all_was_durable: bool) -> None: ...
    def node_ticked(self, node: Machine) -> None: ...
    def message_received(self, node: Machine, peer: str) -> None: ...

    # Final checks.

    def finished(self) -> None:
        cluster = self._cluster
        if self._is_loud or cluster.protocol_errors or cluster.network.twins_refused:
            return
        require(not self._is_mixed, "a node has mixed two logs, and no node says so")
        for leader in cluster.leaders:
            cluster_id = leader.member.identity.cluster_id
            for origin, sequence, given_in in self.acknowledged:
                if given_in == cluster_id and leader.raft.ready_to_propose:
                    self._check_has(leader, origin, sequence)

    def _check_has(self, leader: Machine, origin: str, sequence: int) -> None:
        if leader.state.watermarks.get(origin, 0) >= sequence:
            return
        # Two machines with one node id never talk to each other.
        others = [node for node in self._cluster.running if node.node_id != leader.node_id]
        knowing = [node for node in others if node.state.watermarks.get(origin, 0) >= sequence]
        # Ignore nodes that `node recover` split off from this cluster: they refuse this leader, and report that.
        knowing = [node for node in knowing if leader.member.identity.cluster_id not in _earlier_ids(node)]
        has_id = leader.member.identity.cluster_id is not None
        if not has_id and any(node.member.identity.cluster_id for node in knowing):
            return  # The other nodes have since got a cluster id, and refuse this leader.
        is_beyond_help = not knowing and (self.has_copies or not has_id)
        require(is_beyond_help, f"{leader.machine} leads without {origin}/{sequence}, and no node says so")
        self.beyond_help.add(ONLY_VOTER if len(leader.raft.voters) == 1 else NOT_KNOWN)


def _earlier_ids(node: Machine) -> tuple[str, ...]:
    binding = node.member.identity.notice.binding
    return () if binding is None else binding.earlier_ids


def _holds(journal: Journal, index: int, entry: bytes) -> bool:
    return journal.base_index < index <= journal.durable_index and journal.command_at(index) == REGULAR_COMMAND + entry
