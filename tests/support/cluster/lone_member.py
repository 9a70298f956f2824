"""A member that is its cluster's only voter, with a clock that the test sets."""

import random

import pytest

from raftbook.cluster.member.member import Member
from raftbook.cluster.member.settings import MemberSettings
from raftbook.cluster.member.storage_folder import StorageFolder
from raftbook.cluster.replication.ordered_log import RaftSettings
from raftbook.cluster.replication.sequencer import SequencerLimits
from raftbook.cluster.replication.syncobj import use_clock
from raftbook.extras.simulator.world.disk import SimulatedDisk
from raftbook.vocabulary import encode_command, split_entry
from raftbook.vocabulary.commands import AddInstrument, NewOrder
from raftbook.vocabulary.types import Number, OrderType, Side, TimeInForce

START_NS = 1_800_000_000_000_000_000
SECOND_NS = 1_000_000_000
ACME = AddInstrument("ACME", 2, 0, Number(1, 2), Number(1, 0))


def order(name, expire_time=None):
    """A buy that rests."""
    time_in_force = TimeInForce.GTC if expire_time is None else TimeInForce.GTD
    return NewOrder(
        *("ACME", "alice", name, Side.BUY, OrderType.LIMIT, time_in_force, Number(100, 0), Number(1, 0)),
        expire_time=expire_time,
    )


class Alone:
    """No peer, so that it leads; the test moves its clocks and its disk."""

    connected = ()

    now_s = 100.0
    """One process has one such clock, so there is one such node at a time."""

    def __init__(self, **limits):
        self.wall_ns = START_NS
        self.is_disk_stalled = False
        self.executions = []
        self._folder = StorageFolder(SimulatedDisk(), "alone", "n1", START_NS)
        self.member = Member(
            node_id="n1",
            founders_of=lambda _: ("n1",),
            folder=self._folder,
            transport=self,
            observer=self,
            clock=lambda: Alone.now_s,
            wall_clock_ns=lambda: self.wall_ns,
            random_source=random.Random(1),
            settings=MemberSettings(
                raft=RaftSettings(founding_wait_s=0),
                founding_commands=(encode_command(ACME),),
                sequencer=SequencerLimits(**limits),
            ),
        )

    def send(self, peer, message):
        raise AssertionError("there is nobody else")

    def send_many(self, peers, message):
        return peers

    def flush(self):
        pass

    def executed(self, executions, watermarks):
        self.executions += executions

    def still_executing(self) -> None: ...

    def applied(self, index):
        pass

    def pass_time(self, duration_s, wall_s=None):
        """In steps of ten milliseconds; on the wall clock `wall_s` pass, where that is given."""
        for _ in range(round(duration_s * 100)):
            Alone.now_s += 0.01
            self.wall_ns += 10_000_000 if wall_s is None else round(wall_s / duration_s * 10_000_000)
            self.step()

    def step(self):
        is_more_to_do = True
        while is_more_to_do:
            is_more_to_do = self.member.step()
            batch = None if self.is_disk_stalled else self._folder.wal.take_batch()
            if batch is not None:
                self._folder.wal.write_batch(batch)
                self._folder.wal.mark_durable(batch)
                self.member.raft.synced()
                is_more_to_do = True

    def enter(self, *commands):
        self.member.submit(commands)
        self.step()

    @property
    def last_index(self):
        return self.member.status.last_index

    def entry(self, index):
        """(timestamp, runs) of an entry in its log."""
        return split_entry(self._folder.journal.command_at(index)[1:])

    def statuses(self):
        return {known.client_order_id: known.status for known in self.member.state.exchange.orders(open_only=False)}


@pytest.fixture
def make_node(monkeypatch):
    """A leader whose instrument is there."""
    monkeypatch.setattr(Alone, "now_s", 100.0)
    before = use_clock(lambda: Alone.now_s)

    def make(**limits):
        node = Alone(**limits)
        node.pass_time(2.0)
        assert node.member.state.exchange.instruments
        return node

    yield make
    use_clock(before)


def enter(node, name):
    node.run(lambda: node.enter([order(name)]))


def resting(node):
    return [one.client_order_id for one in sorted(node.state.exchange.orders(), key=lambda one: one.order_id)]
