"""Empty founders begin a second cluster beside the one that they have forgotten. No node may mix the two.

The explorer draws no such lives, since its rules know only one cluster.
"""

from unittest.mock import MagicMock

import pytest

from raftbook.cluster.replication.journal import NO_OP_COMMAND, REGULAR_COMMAND
from raftbook.cluster.replication.network.binding import ID_LEVEL
from raftbook.cluster.replication.syncobj import use_clock
from raftbook.vocabulary import RawRun, encode_entry
from tests.cluster.explorer import world as world_module
from tests.cluster.explorer.by_hand import do, flow_until
from tests.cluster.explorer.node import EPOCH_NS
from tests.cluster.explorer.world import TICK, Shape, World


@pytest.fixture
def world(request):
    """n1 to n3 are the founders, and n4 and n5 have joined as voters. Each append has one entry."""
    world = World(getattr(request, "param", Shape(machines=5, level=2, joined=2, append_bytes=1)))
    world.rules, world.digests = MagicMock(), MagicMock(setdefault=lambda _key, value: value)
    world.executed = world.digests
    clock = use_clock(lambda: world.entered.now)
    yield world
    use_clock(clock)


def start_empty(world, *nodes):
    for node in nodes:
        world._wipe(node, is_rebuilt=False)
        world.gone_back.add(node)
        node.start()


def leave_out_the_id(monkeypatch):
    monkeypatch.setattr(world_module, "NEWEST_LEVEL", ID_LEVEL - 1)
    monkeypatch.setattr(world_module, "encode_cluster_id", lambda _: NO_OP_COMMAND)


def lead_second_cluster_in_term_2(world, n1):
    do(world, "meet n1 n2; flow; elect n1")
    flow_until(world, lambda: n1.raft.leads)
    do(world, "hold n1 n2; wait n1 5000; hang_up n1 n2; meet n1 n2; flow; elect n1")
    flow_until(world, lambda: n1.raft.leads)


@pytest.mark.parametrize("has_id", [True, False])
def test_a_founder_elects_no_peer_that_it_met_empty_and_that_has_recovered_by_late_messages(world, monkeypatch, has_id):
    if not has_id:
        leave_out_the_id(monkeypatch)
    world.begin()
    n1, n2, n3, n4, _ = world.nodes.values()
    do(world, "report all; connect; elect n4; flow; submit n4; round")
    do(world, "crash n5; wipe n3; meet n3 n4; hold n4 n3; beat; submit n4 8; flow")
    start_empty(world, n1, n2)
    do(world, "meet n1 n2; meet n1 n3; hold n1 n3; flow; elect n1")
    flow_until(world, lambda: n1.raft.leads)
    do(world, "crash n2; flow; release n4 n3")
    flow_until(world, lambda: n3.journal.last_index > n4.journal.last_index - 6)
    do(world, "hang_up n3 n4; crash n4; flow; report n3; wait n1 5000; start n5; report n5; meet n3 n5")
    do(world, "release n1 n3; flow")
    assert n3.connected == ("n1", "n5")
    assert n3.raft.is_trusted
    assert n3.journal.last_index < n4.state.index
    do(world, "elect n3; flow")
    assert not n3.raft.leads


def test_a_founder_with_many_no_ops_elects_no_peer_whose_old_log_has_grown_since_they_met(world, monkeypatch):
    """Only n4 and the lost disks of n1 and n2 have the last command. n4 does not know that it is committed."""
    leave_out_the_id(monkeypatch)
    world.begin()
    n1, n2, n3, n4, _ = world.nodes.values()
    n1.raft._as_voter.adopt_term(20)
    do(world, "report all; connect; elect n1; flow; submit n1; flow; round; crash n3; crash n5; submit n1 4; round")
    do(world, "hold n4 n1; submit n1; flow; hold n1 n4; release n4 n1; flow")
    accepted_index = n1.state.index
    assert n1.state.watermarks[n1.member.origin] == 6
    start_empty(world, n1, n2)
    do(world, "hang_up n4 n1; hang_up n4 n2; release_all; meet n1 n2; flow")
    for _ in range(n3.journal.commit_index):
        lead_in_vain(world, n2, n1)
    do(world, "crash n1; start n3; start n5; report n3; report n5; meet n2 n3; flow")
    do(world, "meet n3 n4; meet n4 n5; meet n3 n5; flow; elect n4")
    flow_until(world, lambda: n4.raft.leads)
    do(world, "hang_up n5 n4; hang_up n4 n5")
    flow_until(world, lambda: n3.journal.last_index == accepted_index - 1)
    do(world, "hang_up n3 n4; hang_up n4 n3; flow; wait n4 5000; elect n3; flow; elect n3; flow")
    assert not n3.raft.leads, world.describe()


@pytest.mark.parametrize("world", [Shape()], indirect=True)
def test_a_founder_elects_no_peer_whose_old_log_has_no_commit_index(world):
    """The first releases stored none. So n3 knows only that its no-op is committed, and n1 has such a no-op too."""
    n1, n2, n3 = world.nodes.values()
    folder = n3.open_folder()
    folder.wal.record_voter(voter=True)
    folder.journal.add(NO_OP_COMMAND, 1, 1)
    folder.journal.add(REGULAR_COMMAND + encode_entry(EPOCH_NS, [RawRun("n1.0", 1, (TICK,))]), 2, 1)
    folder.wal.write_batch(folder.wal.take_batch())
    start_empty(world, n1, n2)
    do(world, "meet n1 n2; flow")
    lead_in_vain(world, n1, n2)
    do(world, "crash n2; start n3; meet n1 n3; flow; elect n3; flow; elect n3; flow")
    assert not n3.raft.leads, world.describe()


@pytest.mark.parametrize("world", [Shape()], indirect=True)
def test_a_node_with_an_id_follows_no_leader_that_has_proposed_another(world):
    """The log of n3 begins after its id, so it has no committed entry to compare."""
    world.begin()
    n1, n2, n3 = world.nodes.values()
    do(world, "connect; flow; elect n2; flow; round; snapshot n3; round; round")
    do(world, "hang_up n1 n2; hang_up n2 n1; hold n3 n2; submit n2; flow; hold n2 n3; release n3 n2; flow")
    index = n2.state.index
    accepted = n3.journal.command_at(index)
    assert n2.member.origin in n2.state.watermarks
    assert n3.journal.base_index == n3.journal.commit_index == index - 1
    start_empty(world, n1, n2)
    do(world, "hang_up n3 n1; hang_up n3 n2; release_all; meet n1 n2; flow; elect n1")
    flow_until(world, lambda: n1.journal.id_entry)
    do(world, "hang_up n1 n2; hang_up n2 n1; crash n2; flow; wait n1 5000; start n2; meet n1 n2; elect n1")
    flow_until(world, lambda: n1.raft.leads)
    do(world, "crash n3 2; start n3")  # It forgets the reminder that would stop n1.
    do(world, "crash n2; meet n1 n3; beat; flow; beat; flow")
    assert n1.raft.leads
    assert n3.journal.command_at(index) == accepted


@pytest.mark.parametrize("world", [Shape()], indirect=True)
def test_two_nodes_hang_up_once_they_learn_that_their_ids_differ(world):
    world.begin()
    n1, n2, n3 = world.nodes.values()
    do(world, "connect; flow; elect n3; flow; round; crash n3")
    start_empty(world, n1, n2)
    do(world, "meet n1 n2; flow; start n3; meet n2 n3; hold n3 n2; elect n1; flow")
    assert n2.member.identity.cluster_id not in (None, n3.member.identity.cluster_id)
    assert n3.connected == ()
    do(world, "release n3 n2; flow")
    assert n2.connected == ("n1",)


def test_a_node_that_knows_its_cluster_does_not_recover_from_another(world):
    world.begin()
    n1, n2, n3, *_ = world.nodes.values()
    do(world, "connect; elect n4; flow; round; crash n5; submit n4; flow; wipe n3; meet n3 n4; beat")
    flow_until(world, lambda: n3.journal.durable_index)
    do(world, "crash n4; restart n3")
    start_empty(world, n1, n2)
    lead_second_cluster_in_term_2(world, n1)
    do(world, "meet n1 n3; hold n2 n1; beat; flow; release n2 n1")
    flow_until(world, lambda: n1.journal.commit_index >= 3)
    do(world, "hold n2 n1; beat; flow")
    assert (n3.raft.is_trusted, n3.journal.last_index) == (False, 1)


def test_a_leader_of_a_second_cluster_does_not_vouch_for_the_entries_of_the_first(world):
    """Both lead term 2. Only n4 and the lost disks of n1 and n2 have the last commands."""
    world.begin()
    n1, n2, n3, n4, _ = world.nodes.values()
    do(world, "connect; elect n4; flow; round; crash n3; crash n5; submit n4 8; flow")
    start_empty(world, n1, n2)
    lead_second_cluster_in_term_2(world, n1)
    flow_until(world, lambda: n2.raft.leader == "n1")
    do(world, "crash n1; hang_up n2 n1; meet n2 n4; beat")
    flow_until(world, lambda: n2.journal.last_index >= n3.journal.last_index)
    do(world, "hang_up n2 n4; crash n4; start n3; start n5; flow; report all; connect; flow")
    assert n2.journal.last_index < n4.state.index
    do(world, "elect n2; flow; elect n3; flow")
    assert not [node for node in world.running if node.raft.leads], world.describe()


def test_a_node_does_not_follow_a_second_cluster_while_it_installs_a_snapshot_of_the_first(world):
    world.begin()
    n1, n2, n3, n4, _ = world.nodes.values()
    do(world, "connect; elect n4; flow; round; snapshot n4; round; round; crash n5; submit n4 8; flow")
    start_empty(world, n1, n2, n3)
    lead_second_cluster_in_term_2(world, n1)
    do(world, "hold n2 n1; hold_install n3; meet n3 n4; hold n4 n3; meet n1 n3; beat")
    flow_until(world, lambda: n3.journal.last_index)
    do(world, "hold n3 n1; release n4 n3; beat")
    flow_until(world, lambda: n3.raft.installation)
    do(world, "hang_up n3 n4; crash n4; release n3 n1; release n2 n1; flow; report n1; flow; beat; flow")
    assert n1.member.identity.cluster_id not in (None, n4.state.cluster_id)
    do(world, "hang_up n3 n1; crash n1; crash n2; release_all; flow; flow; start n5; report all; connect; flow")
    assert 0 < n3.journal.base_index <= n3.journal.last_index < n4.state.index
    assert not n3.raft.has_vote, world.describe()
    assert n3.member.identity.cluster_id == n3.state.cluster_id


@pytest.mark.parametrize("world", [Shape()], indirect=True)
@pytest.mark.parametrize(("no_ops", "is_torn"), [(3, False), (1, True)])
def test_empty_founders_do_not_revive_the_id_that_an_old_founder_has_not_seen_committed(world, no_ops, is_torn):
    """n3 has missed the end of the founding. The no-ops of the empty n1 make its log look long enough."""
    world.begin()
    n1, n2, n3 = world.nodes.values()
    n2.raft._as_voter.adopt_term(2 * no_ops - 2)  # Elections have failed, so the term of n3 is high enough.
    do(world, "connect; flow; elect n2")
    flow_until(world, lambda: n3.journal.id_entry and n3.journal.is_durable)
    do(world, "hang_up n3 n1; hang_up n3 n2; flow; submit n2 8; flow")
    assert n3.member.identity.cluster_id is None
    assert n2.member.origin in n2.state.watermarks
    if is_torn:  # The last batch loses its last record, which has the commit index.
        do(world, "crash n3")
        name, data, reader = world_module._last_segment(n3.disk)
        n3.disk.put(name, data[: reader.content_end - 1])
        n3.start()
    start_empty(world, n1, n2)
    for _ in range(no_ops):
        lead_in_vain(world, n1, n2)
    assert (n1.journal.last_index, n1.journal.commit_index) == (no_ops, 0)
    do(world, "crash n2; meet n1 n3; flow; elect n3; flow; elect n3; flow; beat; flow")
    assert n3.member.identity.cluster_id is None, world.describe()


@pytest.mark.parametrize("is_synced", [False, True])
def test_a_crash_leaves_no_snapshot_of_the_first_cluster_on_a_disk_that_the_second_trusts(world, is_synced):
    """The record that n2 is no longer trusted waits for the disk. With its vote, n3 and n5 would lose 8 commands."""
    world.begin()
    n1, n2, _, n4, _ = world.nodes.values()
    do(world, "connect; elect n4; flow; round; snapshot n4; round; round; crash n3; crash n5; submit n4 8; flow")
    start_empty(world, n1, n2)
    do(world, "meet n1 n2; flow; meet n2 n4; hold n4 n2; elect n1")
    flow_until(world, lambda: n2.state.watermarks)
    do(world, "crash n1; hang_up n2 n1; flow; hold_disk n2; release n4 n2; beat; flow")
    assert n2.raft.holds_snapshot_of_another("n1")
    if is_synced:
        do(world, "release_all; flow")
    world._end(n2, is_noticed=True)
    n2.start()
    assert n2.state.cluster_id is None or not n2.raft.has_vote, world.describe()
    assert (n2.state.cluster_id == n4.state.cluster_id) == is_synced


@pytest.mark.parametrize("world", [Shape()], indirect=True)
def test_empty_founders_do_not_revive_an_old_id_after_a_snapshot_that_is_as_short_as_their_log(world):
    world.begin()
    n1, n2, n3 = world.nodes.values()
    n2.raft._as_voter.adopt_term(4)
    do(world, "connect; flow; elect n2")
    flow_until(world, lambda: n3.journal.id_entry and n3.state.watermarks)
    do(world, "hold n2 n3; snapshot n3; hold n3 n2; hold n1 n2; flow; report n1; flow; report n3")
    do(world, "hang_up n3 n1; hang_up n3 n2; release_all; flow; submit n2 8; flow")
    assert (n3.journal.base_index, n3.member.identity.cluster_id) == (3, None)
    assert n2.member.origin in n2.state.watermarks
    start_empty(world, n1, n2)
    for _ in range(3):
        lead_in_vain(world, n1, n2)
    do(world, "crash n2; meet n1 n3; flow; elect n3; flow; elect n3; flow; beat; flow; flow; beat; flow")
    assert n3.member.identity.cluster_id is None, world.describe()


@pytest.mark.parametrize("world", [Shape(founders=5, machines=5, append_bytes=1)], indirect=True)
def test_no_node_notices_lost_founders_if_all_others_have_missed_the_end_of_the_founding(world):
    """promises.md names this limit. n1 to n4 would get the same messages if n5 had crashed in the first founding."""
    world.begin()
    n1, n2, n3, n4, n5 = world.nodes.values()
    do(world, "connect; flow; elect n5")
    flow_until(world, lambda: n5.raft.leads)
    do(world, "hold_disk n5; flow; release_all; hold n5 n3; hold n5 n4; flow; submit n5 8; flow")
    old_id, origin = n5.state.cluster_id, n5.member.origin
    assert origin in n5.state.watermarks
    deliver_until(world, n5, n4, 3)
    deliver_until(world, n5, n3, 4)
    start_empty(world, n1, n2, n5)
    do(world, "hang_up n3 n5; hang_up n4 n5; hang_up n3 n4; hang_up n4 n3; flow")
    do(world, "meet n1 n2; meet n1 n5; meet n2 n5; flow; elect n5")
    flow_until(world, lambda: n5.raft.leads)
    do(world, "hold_disk n5; flow; crash n5; meet n1 n4; meet n2 n4; flow; elect n4")
    flow_until(world, lambda: n4.raft.leads)
    do(world, "hold n4 n1; hold n4 n2")
    deliver_until(world, n4, n1, 3)
    deliver_until(world, n4, n2, 3)
    do(world, "hang_up n1 n4; hang_up n2 n4; crash n4; meet n1 n3; meet n2 n3; flow; elect n3; flow; elect n3; flow")
    do(world, "submit n3; flow")
    assert (n3.state.cluster_id, n3.state.watermarks[n3.member.origin]) == (old_id, 1)
    assert origin not in n3.state.watermarks


def deliver_until(world, sender, node, last_index):
    """Delivers held messages one by one, until the log of `node` ends at `last_index`."""
    while node.journal.last_index < last_index:
        world._deliver((sender.node_id, node.node_id), 1)
        world.flow()
        assert world.wires[sender.node_id, node.node_id]


def lead_in_vain(world, leader, voter):
    """`leader` wins a term, but its no-op reaches nobody."""
    do(world, f"meet {leader} {voter}; elect {leader}")
    flow_until(world, lambda: leader.raft.leads)
    do(world, f"hang_up {voter} {leader}; hang_up {leader} {voter}; flow; wait {leader} 5000")
