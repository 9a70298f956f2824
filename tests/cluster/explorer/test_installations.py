"""The log or the connection changes while a snapshot waits for its installation."""

import pytest

from raftbook.cluster.replication.network.messages import SnapshotChunk
from raftbook.cluster.replication.syncobj import use_clock
from tests.cluster.explorer.by_hand import do, flow_until
from tests.cluster.explorer.world import Shape, World


@pytest.fixture
def world(request):
    world = World(getattr(request, "param", Shape(retained=2)))
    clock = use_clock(lambda: world.entered.now)
    world.begin()
    yield world
    use_clock(clock)


def test_a_follower_does_not_halt_for_a_waiting_snapshot_that_entries_have_overtaken(world):
    n1, _, n3 = world.nodes.values()
    do(world, "connect; flow; elect n1; flow; round; round")
    # n3 gets six entries, but does not hear that they are committed.
    do(world, "hold all n1; submit n1 6; flow; hold n1 n3; time_out; meet n1 n2; flow; round; round")
    do(world, "snapshot n1; round; round")
    first = n1.folder.snapshots.latest().index
    assert n3.journal.commit_index < n1.journal.base_index < first == n3.journal.last_index
    # It prepares the first snapshot, while the leader writes a second one.
    do(world, "hold_install n3; meet n1 n3; beat; flow")
    assert n3.raft.installation.info.index == first
    do(world, "submit n1; round; snapshot n1; round; round")
    assert n1.journal.base_index <= first < n1.folder.snapshots.latest().index
    # The connection breaks, so the leader offers the second snapshot. That is on its way when the first is installed.
    do(world, "hang_up n1 n3; meet n1 n3; beat")
    flow_until(world, lambda: any(type(one) is SnapshotChunk for one in world.wires["n1", "n3"]))
    do(world, "release_all; hold n1 n3; flow; flow")
    assert n3.state.index == first
    # The leader goes on with entries. The second snapshot and the entries arrive during one sync of n3.
    do(world, "submit n1; flow; beat; flow; hold_disk n3; report n3; release n1 n3; flow")
    do(world, "release_all; flow; flow; round; heal")
    assert n3.state.index == n1.state.index


@pytest.mark.parametrize("world", [Shape()], indirect=True)
def test_a_follower_catches_up_after_it_has_confirmed_a_snapshot_on_a_later_connection(world):
    n1, _, n3 = world.nodes.values()
    do(world, "connect; flow; elect n1; flow; round; round; submit n1; flow; beat; flow")
    do(world, "hold n1 n3; time_out; snapshot n1; report n1; report n2; flow; report n1; submit n1; flow")
    assert n1.journal.base_index == n3.state.index < n1.state.index
    # n3 cannot compare its last entry, so it gets a snapshot of the state that it has.
    do(world, "hold_install n3; meet n1 n3; beat; flow")
    assert n3.raft.installation.info.index == n3.state.index
    # It installs that without a connection. The answer waits for a sync, and leaves on the next connection.
    do(world, "hang_up n3 n1; hang_up n1 n3; release_all; hold_disk n3; report n3; flow; flow")
    assert n3.raft.installation is None, "the installation has ended"
    do(world, "meet n1 n3; release_all; flow; heal")
    assert n3.state.index == n1.state.index


def test_a_follower_catches_up_if_the_connection_ends_as_entries_overtake_its_snapshot(world):
    n1, _, n3 = world.nodes.values()
    do(world, "connect; flow; elect n1; flow; round; round")
    do(world, "hold all n1; submit n1 6; flow; hold n1 n3; time_out; meet n1 n2; flow; round; round")
    do(world, "snapshot n1; round; round; hold_install n3; meet n1 n3; beat; flow")
    do(world, "submit n1; round; snapshot n1; round; round; hang_up n1 n3; meet n1 n3; beat")
    flow_until(world, lambda: any(type(one) is SnapshotChunk for one in world.wires["n1", "n3"]))
    do(world, "release_all; hold n1 n3; flow; flow; beat; flow; hold_disk n3; report n3")
    # One read has the second snapshot, the entry that overtakes it, and the end of the connection.
    while n3.journal.last_index < n1.folder.snapshots.latest().index:
        n3.receive("n1", world.wires["n1", "n3"].popleft())
    assert n3.raft.holds_snapshot_of_another("n2")
    do(world, "hang_up n3 n1; hang_up n1 n3; submit n1; flow; meet n1 n3; release_all; flow; flow; heal")
    assert n3.state.index == n1.state.index
