"""A cluster of `Node`s without an event loop or a shared time, and the actions that a life can take.

The public methods with `@action` are the words of a life. Every action is allowed in every state, and does nothing if
it does not apply. So any part of a life is a life too, and a failing one can be shrunk.
"""

from collections import deque
from contextlib import suppress
from dataclasses import replace
from random import Random
from typing import NamedTuple

from raftbook.basics.file_names import REBUILT_NAME
from raftbook.cluster.maintenance.repair import why_behind
from raftbook.cluster.member.proposer import CONFIGURATION_ORIGIN
from raftbook.cluster.member.settings import MemberSettings
from raftbook.cluster.replication.journal import NO_OP_COMMAND, REGULAR_COMMAND
from raftbook.cluster.replication.membership import encode_voters, is_majority
from raftbook.cluster.replication.network.binding import encode_cluster_id, why_apart
from raftbook.cluster.replication.network.messages import AppendEntries, LogReminder, NodeReport
from raftbook.cluster.replication.ordered_log import RaftSettings
from raftbook.cluster.replication.sequencer import SequencerLimits
from raftbook.cluster.replication.storage.log_records import SegmentReader, with_bit_flipped
from raftbook.cluster.replication.storage.log_segments import Identity, inspect, is_segment_name, start_segment
from raftbook.cluster.replication.storage.snapshot_files import is_snapshot_name
from raftbook.cluster.replication.storage.storage_space import StorageFigures
from raftbook.errors import (
    BusyError,
    MajorityNeededError,
    NodeRemovedError,
    NotEnabledError,
    ProtocolError,
    StorageFullError,
)
from raftbook.extras.simulator.world.disk import PowerLossError
from raftbook.extras.simulator.world.raft_rules import RaftRules
from raftbook.extras.simulator.world.replay import require
from raftbook.extras.simulator.world.settings import add_node, founders_of
from raftbook.vocabulary import RawRun, encode_command, encode_entry
from raftbook.vocabulary.commands import PromoteNode, RaiseLevel, RemoveNode, Tick
from raftbook.vocabulary.types import NEWEST_LEVEL
from tests.cluster.explorer.node import CLUSTER, EPOCH_NS, Node, configuration

NEVER_LATE_NS = 2 * EPOCH_NS
TICK = encode_command(Tick(), NEVER_LATE_NS)
ALL = 400
"""More deliveries and syncs than a cluster needs to come to rest."""
ROUND_S = 0.125
HEALED_WITHIN_S = 10.0
HEALED_WITHIN_SYNCS = 30

_THROWS = [Random(number).random() for number in range(1009)]
ACTIONS = {}


def action(method):
    ACTIONS[method.__name__] = method
    return method


class Shape(NamedTuple):
    """A cluster before its life. With `level`, it has a log of 0.16.0 at that feature level, without a list of voters.

    In such a log, the last `readded` founders were removed, and added again at once. Or `joined` machines have
    become voters after `ticks` commands, so it ends with lists. With `snapshot_entries`, nodes write snapshots unasked.
    """

    founders: int = 3
    machines: int = 3
    level: int = 0
    readded: int = 0
    joined: int = 0
    ticks: int = 0
    snapshot_entries: int = 10**9
    append_bytes: int = 1 << 20
    window_bytes: int = 1 << 20
    in_flight: int = 8
    apply_slice_ms: int = 5
    notice_wait_ms: int = 0
    retained: int = 0
    segment_bytes: int = 1 << 26


class World:
    def __init__(self, shape, story=None):
        self.shape, self.story = shape, story
        self.founders = tuple(f"n{number}" for number in range(1, shape.founders + 1))
        self.settings = MemberSettings(
            raft=RaftSettings(
                heartbeat_s=0.12,
                founding_wait_s=0.0,
                append_limit_bytes=shape.append_bytes,
                window_bytes=shape.window_bytes,
                apply_slice_s=shape.apply_slice_ms / 1000,
                notice_wait_s=shape.notice_wait_ms / 1000,
            ),
            sequencer=SequencerLimits(max_in_flight=shape.in_flight, max_entry_commands=1),
            founders=founders_of(shape.founders),
            snapshot_entries=shape.snapshot_entries,
            retain_entries=shape.retained,
            retain_log_bytes=100 * shape.retained,
            storage_margin_bytes=1000,
            zeros_bytes=0,
        )
        self.nodes = {name: Node(self, name) for name in (f"n{number + 1}" for number in range(shape.machines))}
        self.wires, self.held, self.paces = {}, set(), {}
        self.steps = self.messages = self.clusters = 0
        self.entered, self.backup = self.nodes["n1"], None
        self._begin_cluster()

    def _begin_cluster(self):
        """Forgets what was decided, since `restore` and `recover` may lose it."""
        self.rules, self.digests, self.executed = RaftRules(self.founders), {}, {}
        self.leader, self.leader_term, self.gone_back = self.nodes["n1"], 0, set()
        self.clusters += 1
        for node in self.nodes.values():
            node.copy = None

    def begin(self):
        names = [*self.nodes][: self.shape.founders + self.shape.joined * bool(self.shape.level)]
        for name in names:
            if self.shape.level:
                self._write_old_log(self.nodes[name], names)
            self.nodes[name].start()

    def _write_old_log(self, node, voters):
        again = self.founders[len(self.founders) - self.shape.readded :]
        groups = [[RaiseLevel(NEWEST_LEVEL), *(add_node(name, is_voter=True) for name in self.founders)]]
        groups += [[RemoveNode(name), add_node(name, is_voter=True)] for name in again]
        groups += [[Tick()]] * self.shape.ticks
        groups += [[add_node(name, is_voter=True)] for name in voters[len(self.founders) :]]
        commands, sequence = [NO_OP_COMMAND], 1
        for group in groups if self.shape.level > 1 else [[Tick()]]:
            run = RawRun(
                CONFIGURATION_ORIGIN if self.shape.level > 1 else "n1.0", sequence, tuple(map(encode_command, group))
            )
            commands.append(REGULAR_COMMAND + encode_entry(EPOCH_NS, [run]))
            sequence += len(group)
        if self.shape.level > 1:
            commands.insert(2, encode_cluster_id("0" * 32))
        if self.shape.joined:
            commands += [encode_voters(tuple(voters[:count])) for count in range(len(self.founders), len(voters) + 1)]
        folder = node.open_folder()
        folder.wal.record_voter(voter=True)
        for index, command in enumerate(commands, 1):
            folder.journal.add(command, index, 1)
        folder.journal.committed(len(commands))
        folder.wal.write_batch(folder.wal.take_batch())

    def do(self, words):
        """Takes an action. A node is given by its name, or as `leader` for the one that was elected last."""
        name, *arguments = words
        if self.story is not None:
            self.story.append(f"{' '.join(map(str, words)):<24} {' | '.join(self.describe())}")
        ACTIONS[name](self, *[self.leader if one == "leader" else self.nodes.get(one, one) for one in arguments])

    def describe(self):
        return [node.describe() for node in self.known]

    def note_message(self, sender, node, message):
        self.messages += 1
        if self.story is not None and type(message) is not NodeReport:
            shown = str(message)
            if type(message) is AppendEntries:
                shown = f"{shown.partition('entries=')[0]}terms={[term for term, _ in message.entries]})"
            self.story.append(f"    {sender} > {node} {shown[:140]}")

    @property
    def running(self):
        return [node for node in self.nodes.values() if node.is_up]

    @property
    def known(self):
        """The machines that have run a node."""
        return [node for node in self.nodes.values() if node.journal is not None]

    # Messages and syncs.

    @action
    def flow(self, most=ALL, seed=0, sync_s=0.0):
        """Up to `most` deliveries, syncs and installations that are not held, in an order that `seed` decides."""
        held, paces, at = self.held, self.paces, seed * 97
        for _ in range(most):
            due = [pair for pair, wire in self.wires.items() if wire and pair not in held]
            due += [node for node in self.running if self._work_of(node, sync_s)]
            if not due:
                return
            throws = [_THROWS[(at + place) % 1009] * paces.get(one, 1.0) for place, one in enumerate(due)]
            chosen = due[throws.index(max(throws))]
            at += len(due) + 1
            if type(chosen) is tuple:
                self._deliver(chosen, 1 + int(3 * _THROWS[at % 1009] ** 2))
            else:
                prepared = chosen.prepared
                self._work_of(chosen, sync_s)()
                if chosen.prepared is not prepared:
                    return  # Storing a snapshot takes long, so the next action comes in the middle of an installation.

    def _work_of(self, node, sync_s):
        if node.raft.installation and ("install", node) not in self.held:
            return node.install
        if node.batch and node not in self.held and node.now >= node.batch_began_at + sync_s:
            return node.sync
        return node.step if node.raft.is_behind else None

    def _deliver(self, pair, most):
        wire, node = self.wires[pair], self.nodes[pair[1]]
        try:
            for _ in range(min(most, len(wire))):
                node.receive(pair[0], wire.popleft())
        except NodeRemovedError:
            self._end(node, is_noticed=True)
            return
        except ProtocolError:
            node.hang_up(pair[0])
        node.step()

    @action
    def pace(self, seed):
        """Makes some wires and disks slow. They move mostly when nothing else does."""
        choice = Random(seed).choice
        channels = [*self.nodes.values(), *((one, other) for one in self.nodes for other in self.nodes)]
        self.paces = {channel: choice((1.0, 1.0, 0.3, 0.05)) for channel in channels}

    @action
    def hold(self, sender, receiver):
        """Messages wait in this direction. Either end may be `all`."""
        self.held |= self._pairs(sender, receiver)

    @action
    def release(self, sender, receiver):
        self.held -= self._pairs(sender, receiver)

    def _pairs(self, *ends):
        senders, receivers = [self.nodes if end == "all" else [end.node_id] for end in ends]
        return {(sender, receiver) for sender in senders for receiver in receivers}

    @action
    def hold_disk(self, node):
        self.held.add(node)

    @action
    def hold_install(self, node):
        self.held.add(("install", node))

    @action
    def release_all(self):
        self.held.clear()

    # Connections.

    @action
    def hang_up(self, node, peer):
        """One end closes. The other may still read what was sent, and notices only at its next connection."""
        if node.is_up and peer.node_id in node.wires:
            node.hang_up(peer.node_id)
            node.step()

    @action
    def time_out(self):
        """Both ends close each connection on which messages are held."""
        for one in self.running:
            for other in self.running:
                if (one.node_id, other.node_id) in self.held:
                    self.hang_up(one, other)
                    self.hang_up(other, one)

    @action
    def meet(self, one, other):
        """The link between these two works again, and only they connect."""
        if one is not other and one.is_up and other.is_up:
            self.release(one, other)
            self.release(other, one)
            self._connect(one, other)

    @action
    def connect(self):
        running = self.running
        for place, one in enumerate(running):
            for other in running[place + 1 :]:
                self._connect(one, other)

    def _connect(self, one, other):
        ends = [(node, peer, (node.node_id, peer.node_id)) for node, peer in ((one, other), (other, one))]
        is_open = all(pair in self.wires and self.wires[pair] is node.wires.get(pair[1]) for node, _, pair in ends)
        if is_open or any(pair in self.held for *_, pair in ends) or not (one.reaches(other) or other.reaches(one)):
            return False
        notices = one.member.identity.notice, other.member.identity.notice
        reason = why_apart(one.node_id, notices[0], other.node_id, notices[1])
        require(reason is None, f"{one} and {other} take each other for another cluster")
        hellos = other.hello(), one.hello()
        for node, peer, _ in ends:
            if peer.node_id in node.wires:
                node.hang_up(peer.node_id)
        for (node, peer, pair), hello in zip(ends, hellos, strict=True):
            node.wires[peer.node_id] = self.wires[pair] = deque()
            node.connected, self.entered = tuple(sorted(node.wires)), node
            node.member.connected(peer.node_id, hello)
            node.step()
        return True

    # Clocks. Safety must not depend on them, so each node has its own, which moves only here.

    @action
    def beat(self):
        """Each leader sends heartbeats. If there is none, the voter with the best log stands for election."""
        leaders = [node for node in self.running if node.raft.leads]
        for node in leaders:
            self.wait(node, 1000 * ROUND_S)
        if not leaders and (voters := [node for node in self.running if node.raft.has_vote]):
            self.elect(max(voters, key=lambda node: node.last_entry))

    @action
    def wait(self, node, milliseconds):
        if node.is_up:
            node.now += milliseconds / 1000
            node.step()

    @action
    def elect(self, candidate):
        """This node's election timeout ends, and the other followers have not heard their leader lately either."""
        for node in self.running:
            if not node.raft.leads:
                timer = node.raft._as_voter
                node.now += self.settings.raft.election_timeout_min_s + 0.001
                timer.election_at = node.now if node is candidate else max(timer.election_at, node.now + 0.01)
        self.wait(candidate, 0)

    @action
    def report(self, reporter):
        for node in self.running:
            if reporter in ("all", node):
                node.report()

    @action
    def round(self):
        """A quiet moment: the nodes connect, beat and report, and all that is not held arrives."""
        self.connect()
        self.beat()
        self.flow()
        self.report("all")
        self.flow()

    # Clients and operators.

    @action
    def submit(self, node, count=1):
        return self._enter(node, [TICK] * count)

    @action
    def add(self, node, role):
        self._command(add_node(node.node_id, is_voter=role == "voter"))
        self.start(node)

    @action
    def promote(self, node):
        self._command(PromoteNode(node.node_id))

    @action
    def remove(self, node):
        self._command(RemoveNode(node.node_id))

    @action
    def raise_level(self):
        if self.leader.is_up:
            self._enter(self.leader, [encode_command(RaiseLevel(NEWEST_LEVEL), NEVER_LATE_NS)])

    def _command(self, command):
        self._enter(self.leader, [encode_command(command, NEVER_LATE_NS)], [command])

    def _enter(self, node, raw_commands, checked=()):
        """Returns the origin and the sequence of the first command, or None if the node refuses it."""
        with suppress(BusyError, MajorityNeededError, NotEnabledError, StorageFullError):
            if node.is_up:
                node.member.encoded(checked)
                sequence = node.member.submit_encoded([("", raw) for raw in raw_commands])
                node.step()
                return node.member.origin, sequence
        return None

    @action
    def transfer(self, successor):
        if (leader := self.leader).is_up:
            self.entered = leader
            leader.raft.transfer_leadership([successor.node_id])
            leader.step()

    @action
    def snapshot(self, writer):
        """The node writes a snapshot. It adopts it at a later report, once a majority has confirmed the state."""
        for node in self.running:
            if writer in ("all", node):
                node.write_snapshot(node.member.snapshots.point())

    @action
    def space(self, node, state):
        if node.is_up:
            self.entered = node
            node.member.measured(StorageFigures(0 if state == "full" else 10**9, 1000))
            node.step()

    @action
    def configure(self, node, mask):
        """Gives a node a wrong file for its next start. The bits of `mask` are the machines that it calls founders.

        Nothing can tell a node the founders of a log that has no list of voters, if its table does not.
        """
        if node.journal is None or not (node.journal.last_index or REBUILT_NAME in node.disk.names()):
            return  # It would found another cluster.
        is_listed = all(one.journal.committed_voters for one in self.known if one.journal.last_index)
        if mask and (
            (self.shape.level > 1 and not self.shape.readded) or (is_listed and node.journal.committed_voters)
        ):
            named = tuple(name for bit, name in enumerate(self.nodes) if mask >> bit & 1)
            node.config = configuration(node.node_id, named or self.founders)

    # Processes and disks.

    @action
    def start(self, starter):
        for node in self.known if starter == "all" else [starter]:
            if not node.is_up:
                node.start()

    @action
    def crash(self, node, seed=0):
        """The node may be in the middle of a batch, and may lose power. Its peers may not notice."""
        if not node.is_up:
            return
        random = Random(seed)
        if node.batch and random.random() < 0.6:
            node.disk.fail_after = random.randrange(4)
            with suppress(PowerLossError):
                node.folder.wal.write_batch(node.batch)
        node.disk.fail_after = None
        if random.random() < 0.6:
            node.disk.lose_power(random)
        self._end(node, is_noticed=random.random() < 0.5)

    @action
    def restart(self, restarter, seed=0):
        nodes = [node for node in self.known if restarter in ("all", node)]
        for node in nodes:
            self.crash(node, seed)
        for node in nodes:
            node.start()

    @action
    def flip(self, node, seed):
        """The node loses power, and one bit flips in the end of its log, for which no record vouches."""
        if not node.is_up:
            return
        self._end(node, is_noticed=False)
        node.disk.lose_power(random := Random(seed))
        name, data, reader = _last_segment(node.disk)
        if reader.vouched_end < reader.content_end:
            node.disk.put(name, with_bit_flipped(data, random.randrange(8 * reader.vouched_end, 8 * reader.end)))
            if inspect(node.disk).damage is not None:
                node.disk.put(name, data)  # A piece of a torn batch vouches for it, so the node would not start.
        node.start()

    @action
    def wipe(self, node, how="rebuilt", mask=0):
        """The node loses its disk, unless no majority would be left. Its new folder is `empty`, or `rebuilt`.

        A rebuilt node may get a wrong file (see `configure`). A majority of empty founders would found another cluster.
        """
        if node.journal is None or not self._can_work([one for one in self.known if one is not node]):
            return
        others = [self.nodes[name] for name in self.founders if name != node.node_id]
        may_be_empty = others and all(one.journal.durable_index or REBUILT_NAME in one.disk.names() for one in others)
        self._wipe(node, is_rebuilt=how == "rebuilt" or not may_be_empty)
        if how == "rebuilt" and mask:
            node.config = configuration(node.node_id, tuple(n for bit, n in enumerate(self.nodes) if mask >> bit & 1))
        node.start()

    def _wipe(self, node, *, is_rebuilt=True):
        if node.is_up:
            self._end(node, is_noticed=False)
        node.replace_disk({REBUILT_NAME: b""} if is_rebuilt else {})
        node.config = configuration(node.node_id, self.founders)

    @action
    def copy(self, original):
        for node in self.known:
            if original in ("all", node):
                node.copy = node.disk.contents()

    @action
    def put_back(self, node):
        """The node starts from the copy of its folder."""
        if node.copy is not None:
            self._go_back(node, node.copy)

    @action
    def cut(self, node, size_bytes):
        """The node starts without the end of its log."""
        if node.journal is not None:
            name, data, _ = _last_segment(node.disk)
            self._go_back(node, {**node.disk.contents(), name: data[:-size_bytes]})

    def _go_back(self, node, files):
        """Gives the node these files, but only if it first meets a peer that knows of a longer log. It must notice."""
        trial = Node(self, node.node_id)
        trial.replace_disk(files)
        found = inspect(trial.disk)
        if found is None or found.damage or not self._can_work([one for one in self.known if one is not node]):
            return
        folder, own = trial.open_folder(), node.folder.binding
        if own is not None and own.is_recovered and folder.binding != own:
            return  # These files are from before a restore or recovery, so the node would rightly be kept out.
        last_index = folder.journal.last_index
        pairs = self._pairs(node, "all") | self._pairs("all", node)
        peers = [one for one in self.running if one.reported.get(node.node_id, 0) > last_index]
        peers = [one for one in peers if node.node_id in one.peers and not one.is_configured]
        if not peers or not pairs.isdisjoint(self.held) or len(folder.journal.newest_list.voters or self.founders) == 1:
            return
        if node.is_up:
            self._end(node, is_noticed=False)
        node.replace_disk(files)
        node.config = configuration(node.node_id, self.founders)
        self.gone_back.add(node)
        node.start()
        if not self._connect(peers[0], node):
            self._wipe(node)
            node.start()
            return
        pair = peers[0].node_id, node.node_id
        while any(type(message) is LogReminder for message in self.wires[pair]):
            self._deliver(pair, 1)
        require(not node.raft.is_trusted, f"{node} keeps its vote, though {peers[0]} has seen a longer log there")
        while node.batch:
            node.sync()
        self.gone_back.remove(node)

    def _end(self, node, *, is_noticed):
        node.is_up = False
        for other in self.nodes.values():
            self.wires.pop((other.node_id, node.node_id), None)
            if is_noticed:
                self.hang_up(other, node)

    def _can_work(self, nodes):
        """Whether the trusted ones of `nodes` are a majority of each list of voters that may still count."""
        logs = [node.journal for node in self.known]
        newest = max(logs, key=lambda log: log.commit_index)
        lists, committed = {newest.committed_voters or self.founders}, newest.commit_index
        lists |= {one.voters for log in logs for one in log._lists if one.voters and one.index > committed}
        able = [one for one in nodes if one.journal.durable_index and one.raft.is_trusted]
        # A founder that has missed the end of the founding cannot tell that from a lost disk.
        able = [one.node_id for one in able if not one.member._is_founding or _may_found(one.journal, newest)]
        able = [name for name in able if self.nodes[name].folder.wal._image.state.is_trusted]
        return all(is_majority(voters, able) for voters in lists)

    # A lost majority.

    @action
    def recover(self, node, mask):
        """`node recover` runs at `node`. The bits of `mask` are the machines that still have their disks."""
        reached = [one for bit, one in enumerate(self.nodes.values()) if mask >> bit & 1 and one.is_up and one != node]
        if not node.is_up or not node.journal.durable_index:
            return
        self._end(node, is_noticed=True)
        folder = node.open_folder()
        log = folder.journal
        refusals = [why_behind(node.node_id, log, one.member.identity.notice) for one in reached]
        commits = {one: one.journal.commit_index for one in reached}
        lacks = [
            one for one, at in commits.items() if at > log.base_index and log.term_at(at) != one.journal.term_at(at)
        ]
        is_best = not lacks and all((log.last_term, log.last_index) >= one.last_entry for one in reached)
        require(not (is_best and any(refusals)), f"`recover` refuses {node}, which has the best disk")
        require(is_best or any(refusals), f"`recover` accepts {node}, though one of {reached} has a better disk")
        if any(refusals) or not folder.is_trusted:
            node.start()
            return
        folder.begin_anew(f"{self.clusters:032x}", (node.node_id,))
        self._replace_cluster({node: node.disk.contents()})

    @action
    def back_up(self, node):
        if node.is_up and node.raft.is_trusted and node.journal.durable_index and node.journal.committed_voters:
            self.backup = node.disk.clone()

    @action
    def restore(self, mask):
        """Restores the backup on a majority of its voters, at least on those in `mask`. The others start empty."""
        if self.backup is None:
            return
        snapshots = {name: data for name, data in self.backup.contents().items() if is_snapshot_name(name)}
        folders, voters = {}, None
        for bit, node in sorted(enumerate(self.nodes.values()), key=lambda one: not mask >> one[0] & 1):
            trial, log = Node(self, node.node_id), inspect(self.backup)
            trial.replace_disk(snapshots)
            start_segment(
                trial.disk, Identity(CLUSTER, node.node_id), log.whole(), starts_anew=True, entries=log.entries
            )
            folder = trial.open_folder()
            voters = folder.journal.newest_list.voters or self.founders
            if node.node_id in voters and (
                mask >> bit & 1 or not is_majority(voters, [one.node_id for one in folders])
            ):
                folder.wal.record_voter(voter=True)
                folder.begin_anew(f"{self.clusters:032x}", voters)
                folders[node] = trial.disk.contents()
        self._replace_cluster(folders)

    def _replace_cluster(self, folders):
        """Starts a new cluster from these folders. A running node that is of no cluster yet goes on running."""
        known, rules = self.known, self.rules
        staying = [node for node in self.running if node.member.identity.is_fresh and node not in folders]
        staying = [node for node in staying if REBUILT_NAME in node.disk.names()]
        staying = [node for node in staying if not node.raft._as_follower._collected]  # That snapshot is the old log.
        for node in self.running:
            if node not in staying:
                self._end(node, is_noticed=True)
        self._begin_cluster()
        for node in staying:
            self.rules._processes[node] = replace(rules._processes[node], older_entries=0)
        for node in dict.fromkeys([*folders, *known]):
            if node not in staying:
                self._wipe(node)
                if node in folders:
                    node.replace_disk(folders[node])
                node.start()

    # Liveness. Here all clocks move together.

    @action
    def heal(self, whom="all", sync_ms=0, seed=0):
        """Heals `all` nodes, or only a `majority` while the others stay down or lose links. Orders must then run.

        Each sync takes `sync_ms`.
        """
        random, core = Random(seed), self.known
        self.held.clear()
        for node in random.sample(core, len(core)) if whom == "majority" else ():
            if self._can_work(fewer := [one for one in core if one is not node]):
                core = fewer
        for node in core:
            if self.shape.level == 1 and node.config != (right := configuration(node.node_id, self.founders)):
                node.config = right  # At level 1, a node reaches only the nodes of its file.
                self.crash(node)
            self.start(node)
        if not self._can_work(core):
            return
        for node in self.known:
            self.space(node, "free")
            for other in self.known:
                is_cut = node not in core and random.random() < 0.4
                if is_cut:
                    self.held |= self._pairs(node, other) | self._pairs(other, node)
                if is_cut or not other.is_up:
                    self.hang_up(node, other)
                    self.hang_up(other, node)
        if self.story is not None:
            self.story.append(f"healed: {core}; cut: {sorted(self.held)}")
        orders, limit_s = {}, HEALED_WITHIN_S + HEALED_WITHIN_SYNCS * sync_ms / 1000
        for number in range(int(limit_s / ROUND_S)):
            self.connect()
            for node in self.running:
                node.now += ROUND_S
                node.report() if number % 2 == 0 else node.step()
            self.flow(ALL, number, sync_ms / 1000)
            if not (wrong := self._what_is_wrong(core, orders, is_whole=whom == "all" and not sync_ms)):
                return
        require(False, f"after {limit_s:g} s, {wrong}")

    def _what_is_wrong(self, core, orders, *, is_whole):
        """Enters an order at each member of `core`, and says what is still to happen."""
        table = max((node.state for node in self.known), key=lambda state: state.index).exchange.nodes
        if not table and self.clusters > 1:
            self.raise_level()  # At level 1, a recovered log names no other node. The manual asks for this step.
        names = [name for name, record in table.items() if record.removed_at is None] or self.founders
        members = [node for node in core if node.node_id in names]
        if not is_whole and table and not self._can_work(members):
            return ""  # A removed node forwards no orders, even while it has its vote. So this is no majority.
        for node in members:
            self.start(node)  # The notice of an earlier removal may have stopped it.
            if orders.get(node) is None or orders[node][0] != node.member.origin:
                orders[node] = self.submit(node)
        if not is_whole:
            return "" if any(order in self.executed for order in orders.values()) else "a majority executes no order"
        for node in members:
            if orders[node] is None or node.state.watermarks.get(orders[node][0], 0) < orders[node][1]:
                return f"an order at {node} is not executed"
        wanted = tuple(sorted(name for name in table if table[name].is_voter)) or self.founders
        if any(node.raft.voters != wanted or (node.node_id in wanted and not node.raft.is_trusted) for node in members):
            return "the voters are not those of the table"
        reached = [name for name in self.leader.connected if self.leader.node_id in self.nodes[name].connected]
        removed = [name for name in reached if name in table and name not in names]
        return f"the removed node {removed[0]} still runs" if removed else ""


def _may_found(journal, newest):
    """Whether this log has the entry with the committed id, or all that `newest` has committed."""
    index, entry = newest.commit_index, journal.id_entry
    if entry is not None and entry.index <= index and newest.term_at(entry.index) in (None, entry.term):
        return True
    return journal.last_index >= index and (
        index < journal.base_index or journal.term_at(index) == newest.term_at(index)
    )


def _last_segment(disk):
    name = max(filter(is_segment_name, disk.names()))
    reader = SegmentReader(data := disk.read(name), None)
    deque(reader, maxlen=0)
    return name, data, reader
