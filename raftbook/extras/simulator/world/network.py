"""A network in virtual time that delays, stalls, breaks and loses messages as TCP does.

Two nodes have one connection at a time, and messages arrive in order in each direction. A *cut* direction stalls:
messages in flight wait, and arrive once it heals. The connection breaks if an end hears nothing for `IDLE_TIMEOUT_S`,
or if too many messages wait in one direction. A *broken* connection loses the messages in flight. Each end notices at
its own time, and may keep sending until then. Afterwards the nodes reconnect, with a new handshake.

Links are between machines. A machine is named after its node, unless an operator mistake has left two machines with one
node id. A peer then talks to the process that started last, as the real transport does.
"""

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from random import Random
from typing import Final

from raftbook.cluster.replication.network.binding import why_apart
from raftbook.cluster.replication.network.messages import Hello, Message, VoteReply, VoteRequest
from raftbook.extras.simulator.world.machine import Machine
from raftbook.extras.simulator.world.scheduler import Scheduler

IDLE_TIMEOUT_S: Final = 2.0
REDIAL_S: Final = (0.05, 0.5)


@dataclass(slots=True, eq=False)
class _Connection:
    """A connection between two machines. `up` holds the ends that consider it open."""

    ends: tuple[str, str]
    waiting: dict[str, deque[tuple[float, Message]]]
    """Maps each receiver to its messages in flight, as (arrival time, message), in the order of sending."""
    up: set[str] = field(default_factory=set)
    is_broken: bool = False


class SimulatedNetwork:
    def __init__(self, scheduler: Scheduler, random_source: Random, delay_s: tuple[float, float]) -> None:
        self.delay_s = delay_s
        self.link_delay_s: dict[tuple[str, str], tuple[float, float]] = {}
        """Delay ranges by (sender, receiver), for directions that are slower than the rest."""
        self.max_waiting_messages = 10_000
        """The most messages in flight in one direction. One more breaks the connection."""
        self.messages_sent = 0
        self.twins_refused = 0
        self.message_filter: Callable[[str, str, Message], bool] | None = None
        """Called with (sender, receiver, message); if it returns False, the message is lost. For tests."""
        self.grants_pre_votes = False
        """Whether the network itself grants every pre-vote. Nodes then campaign as in Raft without pre-vote."""
        self._scheduler = scheduler
        self._random = random_source
        self._nodes: dict[str, Machine] = {}
        self._connections: dict[tuple[str, str], _Connection] = {}
        self._links: dict[str, dict[str, _Connection]] = {}
        """Maps a machine to {peer id: connection}, for the connections that this machine considers open."""
        self._cut: set[tuple[str, str]] = set()

    def add(self, node: Machine) -> None:
        for other in self._nodes.values():
            if other.node_id != node.node_id:
                self._redial(_pair(node.machine, other.machine))
        self._nodes[node.machine] = node
        self._links[node.machine] = {}

    # Calls from nodes.

    def connected(self, node_id: str) -> tuple[str, ...]:
        """Returns the peers that the node can send to, sorted."""
        return tuple(sorted(self._links[node_id]))

    def machine_of(self, peer: str, seen_from: str) -> str:
        """Returns the machine of a connected peer."""
        return _other(self._links[seen_from][peer].ends, seen_from)

    def send(self, sender: str, peer: str, message: Message) -> bool:
        connection = self._links[sender].get(peer)
        if connection is None:
            return False
        receiver = _other(connection.ends, sender)
        self.messages_sent += 1
        if self.message_filter is not None and not self.message_filter(sender, receiver, message):
            return True
        if self.grants_pre_votes and type(message) is VoteRequest and message.pre_vote:
            self._nodes[sender].later(0.0, partial(self._grant_pre_vote, sender, peer, message.term))
            return True
        waiting = connection.waiting[receiver]
        if len(waiting) >= self.max_waiting_messages:
            self._break(connection, 0.05)
            return False
        delay_s = self.link_delay_s.get((sender, receiver), self.delay_s)
        arrival = self._scheduler.now + self._random.uniform(*delay_s)
        if waiting:
            arrival = max(arrival, waiting[-1][0])
        waiting.append((arrival, message))
        self._scheduler.after(arrival - self._scheduler.now, lambda: self._deliver(connection, sender, receiver))
        return True

    def _grant_pre_vote(self, candidate: str, peer: str, term: int) -> None:
        if peer in self._links[candidate]:
            self._nodes[candidate].on_message(peer, VoteReply(term, granted=True, pre_vote=True))

    def reaching(self, node_id: str) -> list[str]:
        """The peers that can hear this node and be heard by it."""
        links = sorted(self._links[node_id].items())
        return [peer for peer, connection in links if len(connection.up) == 2 and self.may_hear(*connection.ends)]

    def may_hear(self, one: str, other: str) -> bool:
        """Returns whether both processes are running and responsive, and neither direction between them is cut."""
        are_awake = all(self._nodes[end].is_running and not self._nodes[end].is_silent for end in (one, other))
        return are_awake and (one, other) not in self._cut and (other, one) not in self._cut

    # Calls from tests.

    def cut(self, sender: str, receiver: str) -> None:
        """Blocks all messages from `sender` to `receiver`, until `heal`."""
        if (sender, receiver) not in self._cut:
            self._cut.add((sender, receiver))
            connection = self._connections.get(_pair(sender, receiver))
            timeout_s = IDLE_TIMEOUT_S + self._random.uniform(0.0, 0.5)

            def time_out() -> None:
                if connection is not None and (sender, receiver) in self._cut:
                    self._break(connection, 0.5)

            self._scheduler.after(timeout_s, time_out)

    def heal(self, sender: str, receiver: str) -> None:
        if (sender, receiver) in self._cut:
            self._cut.discard((sender, receiver))
            connection = self._connections.get(_pair(sender, receiver))
            if connection is not None:
                self._deliver(connection, sender, receiver)

    def cut_off(self, node_id: str, *others: str) -> None:
        """Cut both directions between `node_id` and `others` (by default, all nodes)."""
        for other in others or [other for other in self._nodes if other != node_id]:
            self.cut(node_id, other)
            self.cut(other, node_id)

    def heal_all(self) -> None:
        for sender, receiver in sorted(self._cut):
            self.heal(sender, receiver)

    @property
    def is_whole(self) -> bool:
        return not self._cut

    def break_connection(self, first: str, second: str, *, within_s: float = 0.5) -> None:
        """Drops part of the messages in flight. Both ends notice within `within_s`."""
        connection = self._connections.get(_pair(first, second))
        if connection is not None:
            self._break(connection, within_s)

    def node_died(self, node_id: str, *, silently: bool) -> None:
        """Breaks a dead node's connections. Peers notice at once or, with `silently`, after the idle timeout."""
        self._links[node_id].clear()
        for connection in self._connections.values():
            if node_id in connection.ends:
                connection.up.discard(node_id)
                self._break(connection, 0.02, after_s=IDLE_TIMEOUT_S if silently else 0.0)

    def silence(self, node_id: str) -> None:
        """Breaks the connections of a paused or hung node, as its peers' idle timeouts would."""
        for connection in self._connections.values():
            if node_id in connection.ends:
                self._break(connection, 0.1)

    # What the network does.

    def _redial(self, pair: tuple[str, str]) -> None:
        self._scheduler.after(self._random.uniform(*REDIAL_S), lambda: self._dial(pair))

    def _dial(self, pair: tuple[str, str]) -> None:
        if pair in self._connections:
            return
        nodes = [self._nodes[machine] for machine in pair]
        if not self.may_hear(*pair) or self._runs_twice(*nodes) or self._runs_twice(*nodes[::-1]) or _are_apart(*nodes):
            self._redial(pair)
            return
        connection = self._connections[pair] = _Connection(pair, waiting={node_id: deque() for node_id in pair})
        for node, other in (nodes, nodes[::-1]):
            self._later(node, self.delay_s, partial(self._connect, connection, node, other.hello()))

    def _runs_twice(self, node: Machine, peer: Machine) -> bool:
        """Returns whether `peer` is already connected to a newer process that has the same node id as `node`."""
        if node.node_id not in self._links[peer.machine]:
            return False
        is_older = node.hello().start < self._nodes[self.machine_of(node.node_id, peer.machine)].hello().start
        self.twins_refused += is_older
        return is_older

    def _later(self, node: Machine, delay_s: tuple[float, float], action: Callable[[], None]) -> None:
        self._scheduler.after(self._random.uniform(*delay_s), lambda: node.run(action))

    def _connect(self, connection: _Connection, node: Machine, hello: Hello) -> None:
        if not connection.is_broken:
            earlier = self._links[node.machine].get(hello.node_id)
            if earlier is not None:
                self._break(earlier, 0.05)
                self._end(earlier, node.machine)
            connection.up.add(node.machine)
            self._links[node.machine][hello.node_id] = connection
            node.on_connected(hello.node_id, hello)
            self._deliver(connection, _other(connection.ends, node.machine), node.machine)

    def _deliver(self, connection: _Connection, sender: str, receiver: str) -> None:
        if (sender, receiver) in self._cut or receiver not in connection.up:
            return
        waiting = connection.waiting[receiver]
        while waiting and waiting[0][0] <= self._scheduler.now:
            message = waiting.popleft()[1]

            def receive(message: Message = message) -> None:
                if receiver in connection.up:
                    self._nodes[receiver].on_message(self._nodes[sender].node_id, message)

            self._nodes[receiver].run(receive)

    def _break(self, connection: _Connection, within_s: float, *, after_s: float = 0.0) -> None:
        if connection.is_broken:
            return
        connection.is_broken = True
        for node_id in connection.ends:
            delay_s = (after_s, after_s + within_s)
            self._later(self._nodes[node_id], delay_s, partial(self._end, connection, node_id))
        self._scheduler.after(after_s + within_s, lambda: self._forget(connection))

    def _end(self, connection: _Connection, node_id: str) -> None:
        if node_id in connection.up:
            connection.up.discard(node_id)
            peer = self._nodes[_other(connection.ends, node_id)].node_id
            del self._links[node_id][peer]
            self._nodes[node_id].on_disconnected(peer)

    def _forget(self, connection: _Connection) -> None:
        if connection.up:
            self._scheduler.after(REDIAL_S[0], lambda: self._forget(connection))
            return
        del self._connections[connection.ends]
        self._redial(connection.ends)


def _are_apart(one: Machine, other: Machine) -> bool:
    """Returns whether the handshake shows that two nodes belong to different clusters. If so, notifies both."""
    for node, peer in ((one, other), (other, one)):
        notice = peer.member.identity.notice
        reason = why_apart(node.node_id, node.member.identity.notice, peer.node_id, notice)
        if reason is not None:
            one.run(partial(one.on_foreign, other, reason))
            other.run(partial(other.on_foreign, one, reason))
            return True
    return False


def _pair(first: str, second: str) -> tuple[str, str]:
    return (first, second) if first < second else (second, first)


def _other(pair: tuple[str, str], node_id: str) -> str:
    return pair[1] if pair[0] == node_id else pair[0]
