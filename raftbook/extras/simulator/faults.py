"""The faults of a simulated cluster, and the Nemesis, which injects them at random.

Each run enables a random subset of the faults. Disks may lose data (wipe, bit flip), but a majority stays intact,
both of the founding nodes and of the voters listed in each node's log.
"""

from collections import Counter
from collections.abc import Callable
from functools import partial
from typing import Final, NamedTuple

from raftbook.basics.file_names import NODES_NAME, SIGNING_KEY_NAME
from raftbook.cluster.member.member import DEFAULT_NOT_AFTER_S
from raftbook.cluster.replication.journal import ListedVoters
from raftbook.cluster.replication.membership import is_majority
from raftbook.cluster.replication.storage.log_records import SegmentReader
from raftbook.cluster.replication.storage.log_segments import is_segment_name
from raftbook.extras.simulator.clients import flood, hand_in
from raftbook.extras.simulator.mix import Mix
from raftbook.extras.simulator.world.cluster import SimulatedCluster
from raftbook.extras.simulator.world.node import SimulatedNode
from raftbook.extras.simulator.world.settings import add_node
from raftbook.vocabulary.commands import Command, PromoteNode, RaiseLevel, RemoveNode
from raftbook.vocabulary.types import NEWEST_LEVEL

PACES_S: Final = (0.04, 0.08, 0.2, 0.8)
"""Mean time between two faults. Each seed has one of these, since some bugs need quick faults and others slow ones."""

MOST_NODES: Final = 7
LOOK_AGAIN_S: Final = 1.0

SPARED: Final = (NODES_NAME, SIGNING_KEY_NAME)
"""Files that never get bit flips. The node list has no checksum, and a damaged signing key needs an operator."""

SELDOM: Final = frozenset({"create", "rename", "remove", "sync_directory", "truncate"})
"""Rare disk operations. Some crashes target only these, since a random crash would nearly always hit a message."""


class Fault(NamedTuple):
    """A kind of fault. Runs enable a random subset, plus those with `always`. `do` returns False for a no-op."""

    weight: float
    do: Callable[[], bool | None]
    always: bool = False


class Nemesis:
    def __init__(self, cluster: SimulatedCluster, mix: Mix) -> None:
        self._cluster = cluster
        self._mix = mix
        self._random = cluster.random
        self._trusted: set[SimulatedNode] = set()
        """The nodes whose disks are intact: they hold a log, with every entry and vote that the node has confirmed."""
        self._promoted_at: dict[str, float] = {}
        self._removed_at: dict[str, float] = {}
        """When each node's removal was last requested. The command may reach the log some seconds later."""
        self._rotten: set[SimulatedNode] = set()
        """The nodes that have had a bit flipped on disk, and have not restarted since."""
        self._times_healed = 0
        self._floods = 0
        self.wrong_clocks = self._draw_wrong_clocks()
        """The nodes whose wall clocks may jump."""
        self.pace_s = self._random.choice(PACES_S)
        self.counts: Counter[str] = Counter()
        network = cluster.network
        at_process, at_link, uniform = self._at_process, self._at_link, self._random.uniform
        menu = {
            "cut one way": Fault(4, at_link(network.cut)),
            "cut a link": Fault(3, at_link(network.cut_off)),
            "isolate": Fault(3, lambda: network.cut_off(self._leader_or_any().node_id)),
            "split": Fault(2, self._split),
            "break a connection": Fault(
                5, at_link(lambda one, other: network.break_connection(one, other, within_s=uniform(0.0, 0.5)))
            ),
            "slow network": Fault(2, self._slow_network),
            "slow link": Fault(2, at_link(self._slow_link)),
            "heal": Fault(12, network.heal_all, always=True),
            "calm": Fault(3, self._calm, always=True),
            "rest": Fault(8, lambda: None, always=True),
            "kill": Fault(3, at_process(lambda node: self._stop(node, node.kill, 0.5))),
            "stop": Fault(3, self._stop_cleanly),
            "crash point": Fault(6, at_process(self._crash_point)),
            "lose power": Fault(3, at_process(lambda node: self._stop(node, node.lose_power, 0.3))),
            "lose all power": Fault(1, self._lose_all_power),
            "restart storm": Fault(1, self._restart_storm),
            "start": Fault(9, self._start, always=True),
            "empty disk": Fault(6, self._empty_disk),
            "pause": Fault(3, at_process(self._pause)),
            "hand over": Fault(3, self._transfer),
            "slow disk": Fault(3, self._slow_disk),
            "stall a disk": Fault(3, at_process(self._stall_disk)),
            "write error": Fault(1, at_process(self._write_error)),
            "sync error": Fault(1, at_process(self._sync_error)),
            "disk full": Fault(2, self._disk_full),
            "flip a bit": Fault(2, self._flip_bit),
            "clock jump": Fault(2, self._clock_jump),
            "flood": Fault(1, at_process(lambda node: node.run(lambda: self._flood(node)))),
            "snapshot": Fault(3, at_process(lambda node: node.run(node.take_snapshot))),
            "fork fails": Fault(2, at_process(self._fail_forks)),
            "kill a history": Fault(3, at_process(lambda node: node.kill_history())),
            "lose a history": Fault(1, lambda: self._node().kill_history(loses_file=True)),
            "lose all histories": Fault(0.5, self._lose_all_histories),
            "add a node": Fault(4, self._add_node),
            "promote a node": Fault(4, self._promote_node),
            "remove a node": Fault(4, self._remove_node),
            "move a node": Fault(1, lambda: self._enter(add_node(self._node().node_id, self._random.randrange(1000)))),
            "another release": Fault(2, self._install),
            "raise the level": Fault(2, lambda: self._enter(RaiseLevel(NEWEST_LEVEL))),
        }
        if cluster.settings.earlier_level > 1:
            menu["upgrade"] = Fault(20, self._upgrade, always=True)
        self._menu = {
            name: fault._replace(weight=fault.weight * self._random.choice((0.5, 1, 2)))
            for name, fault in menu.items()
            if fault.always or (self._random.random() < 0.5 if mix.faults is None else name in mix.faults)
        }
        assert {*(mix.faults or ())} <= menu.keys(), f"no such faults: {mix.faults}"
        self.names = list(self._menu)

    def act(self, steps: int) -> None:
        weights = [fault.weight for fault in self._menu.values()]
        for _ in range(steps):
            self._note_trusted()
            (name,) = self._random.choices(self.names, weights)
            self._cluster.note(name)
            if self._menu[name].do() is not False:
                self.counts[name] += 1
            self._cluster.run_for(self._random.expovariate(1 / self.pace_s))

    def heal_everything(self) -> None:
        cluster = self._cluster
        self._times_healed += 1
        cluster.note("everything heals")
        cluster.network.heal_all()
        cluster.network.delay_s = cluster.settings.delay_s
        cluster.network.link_delay_s.clear()
        for node in cluster.nodes.values():
            node.sync_s = cluster.settings.sync_s
            node.crash_in = node.fork_fault = None
            node.disk.capacity_bytes = None
            node.disk.error_after.clear()
            node.resume()
            if node.is_running and (node in self._rotten or node.is_stopping or node.newest_level < NEWEST_LEVEL):
                node.kill()
            node.newest_level = NEWEST_LEVEL
            if node.is_running:
                node.resume_disk()
            else:
                self.bring_back(node)

        self._later(LOOK_AGAIN_S, self._mind_members)

    def _mind_members(self) -> None:
        """Periodically restarts the members that have halted, as an operator would."""
        for node in self._cluster.members:
            if not node.is_running and node.failure is not None:
                self.bring_back(node)
        self._later(LOOK_AGAIN_S, self._mind_members)

    def bring_back(self, node: SimulatedNode) -> None:
        """Starts a node. If its files are damaged, does what `raftbook node rebuild` does."""
        self._rotten.discard(node)
        if node.failure is not None and node.failure.code == "level_unknown":
            node.newest_level = NEWEST_LEVEL
        if node.start() or node.failure is None:
            return
        if node.failure.code in ("log_damaged", "snapshot_invalid", "state_diverged") and self._may_lose_disk(node):
            self._cluster.checks.recoveries["a node is rebuilt"] += 1
            self._trusted.discard(node)
            node.wipe()
            node.start()

    def _may_lose_disk(self, node: SimulatedNode) -> bool:
        """Returns whether a majority of voters stays intact without this node's disk, even after pending removals.

        Most founding nodes must also keep a log, since a majority with empty disks would found a new cluster.
        """
        self._note_trusted()
        intact = {other.node_id for other in self._trusted - {node}}
        others, founders, name = self._cluster.others(node), self._cluster.member_ids, node.node_id
        holders = [one.node_id for one in others if one.disk in one.journals and one.journal.durable_index > 0]
        if name in founders and not is_majority(founders, holders):
            return False
        table = self._cluster.table.values()
        # Ignore nodes that are not in the membership table: they get no entries, so their voter lists are stale.
        strangers = [one for one in others if table and one.node_id not in self._cluster.table]
        lists = {voters for _, voters in self._lists(node, *strangers) if voters is not None} or {founders}
        # Count this node as a voter if a leader could still promote it, unaware that its disk is lost.
        is_wanted = name in self._recent(self._promoted_at) | {record.node_id for record in table if record.is_voter}
        if is_wanted and (
            node.is_running or any(name in self._cluster.network.connected(one.machine) for one in others)
        ):
            lists |= {(*voters, name) for voters in lists if name not in voters}
        leaving = self._recent(self._removed_at) | {record.node_id for record in table if not record.is_voter}
        return all(2 * len({*voters} - intact) < len({*voters} - leaving) for voters in lists if name in voters)

    def _recent(self, entered_at: dict[str, float]) -> set[str]:
        """Returns the nodes whose entry in `entered_at` is so recent that its command may still reach the log."""
        earliest = self._cluster.scheduler.now - 2 * DEFAULT_NOT_AFTER_S
        return {node_id for node_id, moment in entered_at.items() if moment >= earliest}

    def _note_trusted(self) -> None:
        """A founder does not count before the founding has ended: if it misses that end, it loses its vote."""
        founded = [node for node in self._cluster.running if not node.member._is_founding]  # noqa: SLF001
        self._trusted |= {node for node in founded if node.is_durably_trusted} - self._rotten

    def _lists(self, *besides: SimulatedNode) -> list[ListedVoters]:
        return [node.journal.newest_list for node in self._cluster.others(*besides) if node.disk in node.journals]

    # Targets.

    def _node(self) -> SimulatedNode:
        return self._random.choice(list(self._cluster.nodes.values()))

    def _awake(self) -> list[SimulatedNode]:
        return [node for node in self._cluster.running if not node.is_paused]

    def _at_process(self, do: Callable[[SimulatedNode], None]) -> Callable[[], bool]:
        """Returns an action that applies `do` to a random running, unpaused node, if there is one."""

        def act() -> bool:
            nodes = self._awake()
            if nodes:
                do(self._random.choice(nodes))
            return bool(nodes)

        return act

    def _at_link(self, do: Callable[[str, str], None]) -> Callable[[], bool]:
        """Returns an action that applies `do` to two random nodes. In a cluster of one node, it does nothing."""

        def act() -> bool:
            node_ids = list(self._cluster.nodes)
            if len(node_ids) > 1:
                do(*self._random.sample(node_ids, 2))
            return len(node_ids) > 1

        return act

    def _leader_or_any(self) -> SimulatedNode:
        leaders = self._cluster.leaders
        return self._random.choice(leaders) if leaders and self._random.random() < 0.5 else self._node()

    def _later(self, delay_s: float, action: Callable[[], None]) -> None:
        """Runs `action` later, unless everything has healed before."""
        healed = self._times_healed

        def act() -> None:
            if self._times_healed == healed:
                action()

        self._cluster.scheduler.after(delay_s, act)

    # The network.

    def _split(self) -> bool:
        """Splits the network into two parts that cannot hear each other."""
        ids = list(self._cluster.nodes)
        self._random.shuffle(ids)
        cut = self._random.randrange(len(ids))
        for node_id in ids[:cut]:
            self._cluster.network.cut_off(node_id, *ids[cut:])
        return cut > 0

    def _calm(self) -> None:
        """Heals all faults, and causes no new ones for a moment."""
        self.heal_everything()
        self._cluster.scheduler.run_until(lambda: self._cluster.is_healthy, self._cluster.scheduler.now + 2.0)

    def _slow_network(self) -> None:
        self._cluster.network.delay_s = self._random.choice(((0.0005, 0.003), (0.02, 0.2), (0.0, 0.05)))

    def _slow_link(self, sender: str, receiver: str) -> None:
        self._cluster.network.link_delay_s[sender, receiver] = self._random.choice(((0.05, 0.3), (0.3, 1.0)))

    # Processes.

    def _stop(self, node: SimulatedNode, how: Callable[[], None], returning_share: float) -> None:
        how()
        if self._random.random() < returning_share:
            self.bring_back(node)

    def _stop_cleanly(self) -> bool:
        """Sends SIGTERM to one node, or to all. Afterwards, the machine may lose power."""
        nodes = [node for node in self._awake() if not node.is_stopping]
        if nodes and self._random.random() < 0.5:
            nodes = [self._random.choice(nodes)]
        for node in nodes:
            node.stop(then=partial(self._later, 0.0, partial(self._end_stopping, node)))
        return bool(nodes)

    def _end_stopping(self, node: SimulatedNode) -> None:
        if node.is_stopping:  # False if the node has been restarted meanwhile.
            self._stop(node, self._random.choice((partial(node.disk.lose_power, self._random), lambda: None)), 0.7)

    def _stop_somehow(self, node: SimulatedNode) -> None:
        if node.is_running:
            self._random.choice((node.kill, node.lose_power))()

    def _crash_point(self, node: SimulatedNode) -> None:
        """Schedules a crash of the node before one of its next disk operations, sends or applied entries."""
        node.crash_loses_power = self._random.random() < 0.5
        node.crash_kinds = self._random.choice((None, SELDOM))
        node.crash_in = int(self._random.expovariate(1 / 30 if node.crash_kinds is None else 1 / 2))

    def _lose_all_power(self) -> None:
        for node in self._cluster.running:
            node.lose_power()
        for node in self._cluster.nodes.values():
            self.bring_back(node)

    def _restart_storm(self) -> None:
        """Restarts some nodes repeatedly, faster than an election can finish."""
        everyone = list(self._cluster.nodes.values())
        nodes = self._random.sample(everyone, self._random.randint(1, len(everyone)))
        for number in range(self._random.randint(3, 12)):
            for node in nodes:
                self._later(number * self._random.uniform(0.02, 0.3), partial(self._restart, node))

    def _restart(self, node: SimulatedNode) -> None:
        self._stop_somehow(node)
        self.bring_back(node)

    def _start(self) -> bool:
        node = self._node()
        if node.is_running:
            return False
        self.bring_back(node)
        return True

    def _empty_disk(self) -> bool:
        node = self._node()
        if not self._may_lose_disk(node):
            return False
        self._stop_somehow(node)
        self._trusted.discard(node)
        self._rotten.discard(node)
        node.wipe()
        node.start()
        return True

    def _pause(self, node: SimulatedNode) -> None:
        node.pause()
        self._later(self._random.uniform(0.05, 3.0), node.resume)

    def _transfer(self) -> bool:
        """Makes a leader transfer its leadership, as it does on SIGTERM."""
        leaders = [node for node in self._awake() if node.leads]
        if leaders:
            node = self._random.choice(leaders)
            node.run(node.transfer_leadership)
        return bool(leaders)

    def _fail_forks(self, node: SimulatedNode) -> None:
        node.fork_fault = self._random.choice(("refused", "killed", "hangs"))
        self._later(self._random.uniform(0.5, 4.0), partial(setattr, node, "fork_fault", None))

    def _lose_all_histories(self) -> None:
        """Deletes every node's history database, so that each must be rebuilt from the logs."""
        for node in self._cluster.nodes.values():
            node.kill_history(loses_file=True)

    # Disks.

    def _slow_disk(self) -> None:
        self._node().sync_s = self._random.choice(((0.001, 0.006), (0.05, 0.3), (0.0, 0.02)))

    def _stall_disk(self, node: SimulatedNode) -> None:
        node.stall_disk()
        self._later(self._random.uniform(0.1, 2.0), node.resume_disk)

    def _write_error(self, node: SimulatedNode) -> None:
        node.disk.error_after["append"] = node.disk.error_after["overwrite"] = self._random.randrange(10)

    def _sync_error(self, node: SimulatedNode) -> None:
        """Makes a sync fail. Its data is lost, although a later sync succeeds."""
        node.disk.error_after[self._random.choice(("sync", "sync", "sync_directory"))] = self._random.randrange(10)

    def _disk_full(self) -> None:
        disk = self._node().disk
        disk.capacity_bytes = disk.used_bytes() + self._random.choice((0, 200, 2_000, 20_000))
        self._later(self._random.uniform(0.5, 4.0), partial(setattr, disk, "capacity_bytes", None))

    def _flip_bit(self) -> bool:
        node = self._node()
        if not self._may_lose_disk(node):
            return False
        what = node.disk.rot(
            self._random, [name for name in node.disk.names() if not name.startswith(SPARED)], _vouched_bytes
        )
        if what is None:
            return False
        self._cluster.note(what)
        self._trusted.discard(node)
        self._rotten.add(node)
        if node.is_running and self._random.random() < 0.7:
            node.kill()
            self.bring_back(node)
        return True

    # Commands.

    def _flood(self, node: SimulatedNode) -> None:
        """Sends the node more commands than it can take."""
        self._floods += 1
        flood(self._cluster, node, self._random.choice((50, 300)), self._floods, self._mix)

    def _enter(self, command: Command) -> bool:
        """Submits an operator's command at some node, without waiting for the answer."""
        sequences: list[int | None] = []

        def enter(node: SimulatedNode) -> None:
            # Skip a node whose event loop is blocked: it would submit the command later, when it may be unsafe.
            if not node.is_blocked:
                node.run(lambda: sequences.append(hand_in(node, [command])))

        self._at_process(enter)()
        return any(sequences)

    def _add_node(self) -> bool:
        """Adds a node: a new machine, or a removed one with its old files or an empty disk."""
        cluster = self._cluster
        removed = [cluster.nodes[record.node_id] for record in cluster.table.values() if record.removed_at is not None]
        if removed and self._random.random() < 0.5:
            node = self._random.choice(removed)
        elif len(cluster.nodes) < MOST_NODES:
            node = cluster.add_node()
        else:
            return False
        if node.is_running and node in self._rotten:  # As a voter, it could leave the cluster without a majority.
            return False
        if not node.is_running and self._random.random() < 0.5 and self._may_lose_disk(node):
            self._trusted.discard(node)
            node.wipe()
        is_added = self._enter(add_node(node.node_id, is_voter=self._random.random() < 0.5))
        if not node.is_running:
            self.bring_back(node)
        return is_added

    def _promote_node(self) -> bool:
        if (node := self._node()) in self._rotten:
            return False
        self._promoted_at[node.node_id] = self._cluster.scheduler.now
        return self._enter(PromoteNode(node.node_id))

    def _remove_node(self) -> bool:
        """Removes a random node, unless another voter has lost its disk: the rest might then have no majority."""
        node = self._node()
        voters = max(self._lists(), key=lambda listed: listed.index).voters or self._cluster.member_ids
        if not {*voters} - {node.node_id} <= {other.node_id for other in self._trusted}:
            return False
        self._removed_at[node.node_id] = self._cluster.scheduler.now
        return self._enter(RemoveNode(node.node_id))

    def _install(self) -> bool:
        """Switches a node to another release. The earlier release does not know the newest feature level."""
        node = self._node()
        if node.is_running:
            node.kill()
        node.newest_level = self._random.choice((self._cluster.settings.earlier_level, NEWEST_LEVEL))
        self.bring_back(node)
        return True

    def _upgrade(self) -> bool:
        """Does one step of a rolling upgrade: upgrades the next node or, after the last, raises the feature level."""
        nodes = self._cluster.nodes.values()
        node = next((node for node in nodes if node.newest_level < NEWEST_LEVEL), None)
        if node is None:
            is_raised = any(node.state.exchange.feature_level == NEWEST_LEVEL for node in self._cluster.running)
            return not is_raised and self._enter(RaiseLevel(NEWEST_LEVEL))
        node.newest_level = NEWEST_LEVEL
        self._restart(node)
        return True

    # Clocks and helpers.

    def _draw_wrong_clocks(self) -> tuple[str, ...]:
        """Picks the nodes whose clocks may jump: usually a minority, which must not affect log time; else all."""
        member_ids = self._cluster.member_ids
        if self._random.random() < 0.25:
            return member_ids
        return tuple(self._random.sample(member_ids, (len(member_ids) - 1) // 2))

    def _clock_jump(self) -> bool:
        """Makes one node's wall clock jump. Monotonic clocks only drift, at rates that are fixed at the start."""
        if not self.wrong_clocks:
            return False
        jump_s = self._random.choice((0.05, 1.0, 6.0, 60.0, 3600.0)) * self._random.choice((-1, 1))
        self._cluster.nodes[self._random.choice(self.wrong_clocks)].wall_clock_ahead_ns += int(jump_s * 1e9)
        return True


def _vouched_bytes(name: str, data: bytes) -> int:
    """Returns how many leading bytes may get a bit flip. Damage further into a log could look like a torn write."""
    if not is_segment_name(name):
        return len(data)
    reader = SegmentReader(data, None)
    for _ in reader:
        pass
    return reader.vouched_end
