"""An operator starts an old copy, or runs `node recover` or `node rebuild` at the wrong node."""

import pytest

from raftbook.cluster.maintenance import inquiries
from raftbook.cluster.maintenance.repair import set_aside, vote_alone
from raftbook.cluster.replication.network.inquiry import Greeting
from raftbook.cluster.replication.syncobj import use_clock
from raftbook.errors import ConfigError, MajorityNeededError
from tests.cluster.explorer.by_hand import do, flow_until
from tests.cluster.explorer.node import configuration
from tests.cluster.explorer.world import Shape, World


@pytest.fixture
def world(request, monkeypatch):
    """Its running nodes answer the probes of the commands."""
    world = World(getattr(request, "param", Shape(founders=5, machines=5, append_bytes=1)))

    def inquire(_asker, peer, _address, _tls):
        node = world.nodes[peer]
        return Greeting(node.hello(), node.member.identity.notice) if node.is_up else None

    monkeypatch.setattr(inquiries, "inquire", inquire)
    clock = use_clock(lambda: world.entered.now)
    world.begin()
    yield world
    use_clock(clock)


def stop_into(data_dir, world, node):
    """Stops the node, and writes its files to a real folder."""
    world._end(node, is_noticed=True)
    (folder := data_dir / node.node_id).mkdir()
    for name, data in node.disk.contents().items():
        (folder / name).write_bytes(data)


def test_an_old_copy_is_noticed_after_a_deposed_leader_has_made_its_log_longer(world):
    _, n2, n3, *_ = world.nodes.values()
    do(world, "connect; flow; elect n1; flow; round; round; copy n2")
    do(world, "hold n1 all; hold all n1; submit n1 8; flow; hold n4 n3; hold n3 n4")
    do(world, "elect n4; flow; submit n4 3; flow; beat; flow; report n2; flow; crash n2; crash n4; crash n5")
    n2.replace_disk(n2.copy)
    world.gone_back.add(n2)
    world.rules._helped_up_to.clear()  # Until the reminder, n2 acknowledges without what it has helped to commit.
    do(world, "start n2; meet n2 n1; wait n1 125; flow")
    assert n2.journal.commit_index < n3.reported["n2"] <= n2.journal.last_index
    do(world, "meet n2 n3; flow")
    assert not n2.raft.has_vote


@pytest.mark.parametrize("world", [Shape(append_bytes=1)], indirect=True)
def test_an_old_copy_is_noticed_after_it_has_caught_up_with_its_last_report(world):
    """Only n1 and the lost folder of n2 have the last 8 commands."""
    n1, n2, n3 = world.nodes.values()
    do(world, "connect; flow; elect n1; flow; round; round; copy n2; submit n1 3; round; round")
    do(world, "hold n3 all; hold all n3; time_out; submit n1 8; flow; report n1; flow; crash n2; crash n1; start n1")
    n2.replace_disk(n2.copy)
    world.gone_back.add(n2)
    world.rules._helped_up_to.clear()
    do(world, "start n2; meet n1 n2; flow; elect n1")
    flow_until(world, lambda: n2.journal.commit_index >= n3.reported["n2"])
    do(world, "hang_up n2 n1; crash n1; flow; meet n2 n3; flow")
    assert n2.journal.last_index < n1.state.index
    assert not n2.raft.has_vote


def test_recover_refuses_a_node_that_knows_more_commits_than_a_peer_with_more_accepted_commands(world, tmp_path):
    n1, n2, n3, *_ = world.nodes.values()
    do(world, "connect; flow; elect n3; flow; round; round; hang_up n1 n3; hang_up n3 n1")
    do(world, "hold all n3; submit n3 6; flow; hold n3 all; release all n3; flow; meet n1 n3; wait n3 125")
    flow_until(world, lambda: n1.journal.durable_commit_index > n2.journal.commit_index)
    do(world, "hang_up n1 n3; crash n3; flow; elect n2")
    flow_until(world, lambda: n2.raft.leads)
    do(world, "crash n4; crash n5")
    stop_into(tmp_path, world, n1)
    assert n1.journal.last_index < n3.state.index < n2.journal.last_index
    with pytest.raises(MajorityNeededError, match=r"n2 .* has a newer log.* Start n1 again"):
        vote_alone(n1.config, "n1", tmp_path, accept_loss=True)


@pytest.mark.parametrize("world", [Shape(machines=5)], indirect=True)
def test_recover_asks_the_configured_nodes_that_have_joined_since_the_node_stopped(world, tmp_path):
    n1, _, _, n4, n5 = world.nodes.values()
    do(world, "connect; flow; elect n2; flow; round; round")
    stop_into(tmp_path, world, n1)
    for change in ("add n4 voter", "add n5 voter", "remove n3", "remove n2"):
        do(world, change + "; round" * 8)
    do(world, "crash n2; crash n3; round")
    assert (n4.raft.voters, world.running) == (("n1", "n4", "n5"), [n4, n5])
    with pytest.raises(MajorityNeededError, match=r"n4 .* has a newer log"):
        vote_alone(configuration("n1", tuple(world.nodes)), "n1", tmp_path, accept_loss=True)


@pytest.mark.parametrize("world", [Shape()], indirect=True)
def test_a_recovered_node_is_rebuilt_only_if_the_old_cluster_answers(world, tmp_path):
    n1 = world.nodes["n1"]
    do(world, "connect; flow; elect n1; flow; round; round; crash n2; crash n3")
    stop_into(tmp_path, world, n1)
    vote_alone(n1.config, "n1", tmp_path, accept_loss=True)
    with pytest.raises(ConfigError, match="n1 is the only voter"):
        set_aside(n1.config, "n1", tmp_path)
    do(world, "start n2; start n3")
    assert set_aside(n1.config, "n1", tmp_path).is_dir()


@pytest.mark.parametrize("world", [Shape()], indirect=True)
def test_rebuild_refuses_a_recovered_node_whose_list_of_voters_is_only_in_its_snapshot(world, tmp_path):
    n1 = world.nodes["n1"]
    do(world, "connect; flow; elect n1; flow; round; round; recover n1 0; crash n2; crash n3")
    do(world, "round; round; submit n1 3; round; snapshot n1; round; round")
    assert n1.journal.base_index == n1.journal.last_index
    stop_into(tmp_path, world, n1)
    with pytest.raises(ConfigError, match="n1 is the only voter"):
        set_aside(n1.config, "n1", tmp_path)


@pytest.mark.parametrize("world", [Shape()], indirect=True)
def test_rebuild_refuses_a_recovered_node_while_the_others_only_catch_up_with_it(world, tmp_path):
    n1, n2, _ = world.nodes.values()
    do(world, "connect; flow; elect n1; flow; round; round; recover n1 0; flow; report n1; connect; beat")
    flow_until(world, lambda: n2.journal.commit_index)
    assert n1.raft.voters == ("n1",)
    stop_into(tmp_path, world, n1)
    with pytest.raises(ConfigError, match="n1 is the only voter"):
        set_aside(n1.config, "n1", tmp_path)


@pytest.mark.parametrize("world", [Shape(founders=1, machines=3)], indirect=True)
def test_rebuild_refuses_the_only_voter_until_the_added_voters_have_gone_on(world, tmp_path):
    n1 = world.nodes["n1"]
    do(world, "round; round; add n2 voter; crash n2; add n3 voter; crash n3; round; round")
    stop_into(tmp_path, world, n1)
    config = n1.config  # It lists only n1, so the addresses of the others come from the folder.
    with pytest.raises(ConfigError, match="n1 is the only voter that its log lists"):
        set_aside(config, "n1", tmp_path)
    do(world, "start all" + "; round" * 8)
    assert set_aside(config, "n1", tmp_path).is_dir()
