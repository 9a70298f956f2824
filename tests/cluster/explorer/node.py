"""A machine of the explorer: a real `Member` with its log and snapshots, on a simulated disk and with its own clock."""

from functools import cache, partial
from random import Random

from raftbook.cluster.config.cluster import ClusterConfig, Config, NodeConfig
from raftbook.cluster.member.member import Member
from raftbook.cluster.member.storage_folder import StorageFolder
from raftbook.cluster.node.cluster_view import ClusterView
from raftbook.cluster.node.known_nodes import KeptNodes, founders_of
from raftbook.cluster.replication.network.messages import (
    PROTOCOL_VERSION,
    Hello,
    LogReminder,
    NodeReport,
    Release,
    WallClock,
)
from raftbook.cluster.replication.network.transport import dials, is_closed
from raftbook.extras.simulator.world.disk import SimulatedDisk
from raftbook.extras.simulator.world.raft_rules import check_reopened
from raftbook.extras.simulator.world.replay import require
from raftbook.extras.simulator.world.settings import add_node
from raftbook.vocabulary.types import NO_ORIGIN

CLUSTER = "explored"
EPOCH_NS = 1_700_000_000 * 10**9


@cache
def configuration(name, founders):
    """The file of the node `name`, which lists these founders. If it is not among them, it has `joins = true`."""
    nodes = [
        NodeConfig(id=one, peer_address=peer, api_address=api, joins=one not in founders)
        for one, peer, api, *_ in map(add_node, sorted({*founders, name}))
    ]
    return Config(cluster=ClusterConfig(name=CLUSTER), nodes=tuple(nodes))


class Node:
    """It is also its member's transport and observer, and has what `RaftRules` reads of a machine."""

    def __init__(self, world, name):
        self.world, self.node_id = world, name
        self.config = configuration(name, world.founders)
        self.now, self.starts, self.is_up = 100.0, 0, False
        self.copy = None
        """The files that an operator has copied, if any."""
        self.replace_disk({})

    def __repr__(self):
        return self.node_id

    def replace_disk(self, files):
        self.disk, self.journal, self.durable_ballot = SimulatedDisk(), None, (0, None)
        for name, data in files.items():
            self.disk.put(name, data)

    def open_folder(self):
        self.starts += 1
        size_bytes = self.world.shape.segment_bytes
        return StorageFolder(self.disk, CLUSTER, self.node_id, self.starts, segment_size_bytes=size_bytes)

    def start(self):
        world, config = self.world, self.config
        world.entered = self
        self.folder = folder = self.open_folder()
        if self.journal is not None:
            check_reopened(self.node_id, self.journal, folder.journal, self.durable_ballot)
        self.journal, kept = folder.journal, KeptNodes.read(self.disk)
        self.wires, self.connected = {}, ()
        """The queue of outgoing messages for each peer to which this end has an open connection."""
        self.peers, self.is_configured = {node.id for node in config.founders}, True
        self.batch = self.snapshot_point = self.prepared = None
        self.reported = {}
        """The highest commit index that each peer of this cluster has reported to this process."""
        self.member = Member(
            node_id=self.node_id,
            founders_of=partial(founders_of, config),
            folder=folder,
            transport=self,
            observer=self,
            clock=self.clock,
            wall_clock_ns=lambda: EPOCH_NS + world.steps,
            random_source=Random(f"{self.node_id}/{self.starts}"),
            settings=world.settings,
            nodes_of=kept.newest,
        )
        self.view = ClusterView(
            config=config,
            node_id=self.node_id,
            folder=folder,
            kept_nodes=kept,
            member=self.member,
            transport=self,
            clock=self.clock,
            on_disk_thread=lambda work: work(),
        )
        self.raft, self.is_up = self.member.raft, True
        world.rules.started(self)
        self.view.connect_to_peers()
        self.step()

    def clock(self):
        return self.now

    @property
    def state(self):
        return self.member.state

    @property
    def last_entry(self):
        return self.journal.last_term, self.journal.last_index

    def leads_term(self, term):
        return self.is_up and self.raft.leads and self.raft.term == term

    def step(self):
        world = self.world
        world.entered = self
        world.steps += 1
        self.member.step()
        world.rules.check(self)
        if self.batch is None:
            self.batch, self.batch_began_at = self.folder.wal.take_batch(), self.now
            self.batch_ballot = self.journal.term, self.journal.voted_for
        if self.raft.leads and self.raft.term >= world.leader_term:
            world.leader, world.leader_term = self, self.raft.term

    def sync(self):
        """Writes the batch as the event loop does, so no MARK vouches for it."""
        batch, self.batch, self.world.entered = self.batch, None, self
        self.folder.wal.write_unmarked(batch)
        self.folder.wal.mark_durable(batch)
        self.durable_ballot = self.batch_ballot
        self.raft.synced()
        self.step()

    def receive(self, peer, message):
        world, was_trusted = self.world, self.raft.is_trusted
        world.entered = self
        world.note_message(peer, self, message)
        world.rules.receives(self, peer, message)
        self.member.received(peer, message)
        world.rules.has_received(self)
        if type(message) is NodeReport and self.journal.last_index and self.member.identity.is_confirmed(peer):
            if not self.raft.electorate.has_left(peer):
                self.reported[peer] = max(message.commit_index, self.reported.get(peer, 0))
        elif type(message) is LogReminder and was_trusted and not self.raft.is_trusted and self.journal.last_index:
            require(self in world.gone_back, f"{self} loses its vote for a reminder, though its disk has lost nothing")

    def report(self):
        self.world.entered = self
        self.view.connect_to_peers()
        self.member.report()
        self.write_snapshot(self.member.snapshots.due())
        if self.snapshot_point and self.member.snapshots.may_adopt(self.snapshot_point[0]):
            info, self.snapshot_point = self.folder.snapshots.adopt(*self.snapshot_point), None
            self.folder.wal.compact(self.member.snapshots.written(info.index))
        self.step()

    def write_snapshot(self, point):
        if point and self.snapshot_point is None:
            self.folder.snapshots.write(*point, self.state.to_snapshot())
            self.snapshot_point = point

    def install(self):
        """Does the next half of an installation. The first half stores the snapshot, and the second resets the log."""
        installation, self.world.entered = self.raft.installation, self
        if self.prepared is installation:
            self.member.install(installation)
            require(self.member.identity.cluster_id or not self.state.cluster_id, f"{self} lacks its snapshot's id")
            self.step()
        else:
            installation.prepare()
            self.prepared = installation

    def describe(self):
        if not self.is_up:
            return f"{self} down"
        status = self.member.status
        log = f"log {status.base_index}..{status.last_index} committed {status.commit_index}"
        return f"{self} {status.role} term {status.term} {log} voters {' '.join(self.raft.voters)}"

    # The transport.

    def hello(self):
        return Hello(PROTOCOL_VERSION, CLUSTER, self.node_id, self.starts, self.member.identity.is_fresh, 1)

    def set_peers(self, peers):
        self.peers, self.is_configured = set(peers), False

    def reaches(self, other):
        """Whether this node dials `other`, and both ends accept the connection."""
        if other.node_id not in self.peers or not dials(self.node_id, other.node_id, is_configured=self.is_configured):
            return False
        identity = other.member.identity
        if other.is_configured and is_closed(self.hello(), identity.notice, is_fresh=identity.is_fresh):
            return self.node_id in other.peers and dials(self.node_id, other.node_id, is_configured=True)
        return True

    def send(self, peer, message):
        wire = self.wires.get(peer)
        if wire is not None and type(message) not in (WallClock, Release):
            self.world.rules.sends(self, peer, message)
            wire.append(message)
        return wire is not None

    def send_many(self, peers, message):
        return tuple([peer for peer in peers if self.send(peer, message)])

    def flush(self):
        """Nothing is buffered."""

    def hang_up(self, peer):
        del self.wires[peer]
        self.connected, self.world.entered = tuple(sorted(self.wires)), self
        self.world.wires.pop((peer, self.node_id), None)
        self.member.disconnected(peer)

    # The observer of the state.

    def executed(self, result, _watermarks):
        world, index, digest = self.world, result.log_index, self.state.chain_digest
        if index not in world.digests:
            for command in [(one.origin, one.sequence) for one in result if one.origin != NO_ORIGIN]:
                require(world.executed.setdefault(command, index) == index, f"{command} is executed twice")
        require(world.digests.setdefault(index, digest) == digest, f"{self} has another digest at {index}")

    def applied(self, _index):
        """Nobody waits."""

    def still_executing(self):
        """No entry is long."""

    def restored(self, _watermarks):
        self.world.rules.log_replaced(self)
