"""What random lives have found, mostly in the simulator's own checks. Each is a scenario that needs no workload."""

from contextlib import nullcontext

import pytest

from raftbook.cluster.intake import IntakeLimits
from raftbook.cluster.member.storage_folder import StorageFolder
from raftbook.cluster.node.history_supply import ANSWER_TIMEOUT_S
from raftbook.cluster.replication.network.messages import VoteRequest
from raftbook.cluster.replication.sequencer import SequencerLimits
from raftbook.cluster.replication.storage.log_segments import segment_name
from raftbook.extras.simulator.accident_checks import NOT_KNOWN, AccidentChecks
from raftbook.extras.simulator.faults import Nemesis
from raftbook.extras.simulator.final_checks import _end_of_gaps
from raftbook.extras.simulator.fix_clients import FixClient
from raftbook.extras.simulator.heavy_trader import HeavyTrader
from raftbook.extras.simulator.life import CONVERGENCE_S, come_to_rest, recover
from raftbook.extras.simulator.mix import draw_mix
from raftbook.extras.simulator.world.cluster import SimulatedCluster
from raftbook.extras.simulator.world.machine import CLUSTER_NAME
from raftbook.extras.simulator.world.replay import InvariantError
from raftbook.extras.simulator.world.settings import ClusterSettings, add_node, founders_of
from raftbook.records.history.search.copies import PAGE_ITEMS
from raftbook.vocabulary.commands import CancelAll, RaiseLevel, RemoveNode
from raftbook.vocabulary.types import NEWEST_LEVEL, SessionType, Side
from tests.engine.exchanges import limit
from tests.extras.simulator.markets import acme_cluster, execute


@pytest.mark.campaign
def test_a_leader_with_a_small_intake_limit_works_off_a_flood_of_orders():
    with acme_cluster(intake=IntakeLimits(peer_max_items=5)) as cluster:
        follower, _ = cluster.others(cluster.settle())
        cluster.network.cut_off(follower.node_id)
        follower.enter([limit("alice", f"o{number}", Side.BUY, 100, 1) for number in range(150)])
        cluster.run_for(2.0)
        cluster.network.heal_all()
        _, convergence_s = recover(cluster, [])
        assert convergence_s > CONVERGENCE_S
        assert follower.state.exchange.watermarks[follower.member.origin] > 150


def test_the_final_check_passes_if_a_full_disk_was_freed_just_before_the_check():
    """Its only node refuses the first order after that, and takes the next."""
    with acme_cluster(member_count=1) as cluster:
        node = cluster.settle()
        node.disk.capacity_bytes = node.disk.used_bytes()
        cluster.wait(lambda: node.member.storage_full)
        node.disk.capacity_bytes = None
        recover(cluster, [])
        assert cluster.checks.submissions > len(cluster.checks.executed) - len(cluster.settings.founding_commands) > 0


@pytest.mark.campaign
def test_a_node_that_catches_up_by_snapshot_fetches_the_history_of_a_multi_page_entry():
    with acme_cluster(snapshot_entries=5, retain_entries=0) as cluster:
        leader = cluster.settle()
        leader.enter([limit("alice", f"o{number}", Side.BUY, 100, 1) for number in range(2 * PAGE_ITEMS + 1)])
        cluster.wait(lambda: not leader.has_work_left)
        lagging, _ = cluster.others(cluster.settle())
        lagging.kill()
        for _ in range(12):
            execute(cluster, leader, CancelAll("alice"))
        cluster.wait(lambda: leader.status.base_index > lagging.status.last_index)
        lagging.start()
        execute(cluster, cluster.settle(), CancelAll("alice"))
        assert cluster.checks.recoveries["a node takes the snapshot of a peer"] == 1
        assert _end_of_gaps(cluster, lagging, lagging.state.index) == 0


def test_the_simulation_ends_only_after_all_nodes_learn_that_a_full_disk_has_space_again():
    """Such a node may refuse orders until the peer's next report."""
    with acme_cluster() as cluster:
        full, other = cluster.others(cluster.settle())
        full.disk.capacity_bytes = full.disk.used_bytes()
        cluster.wait(lambda: other.member.heard[full.node_id].report.storage_full)
        cluster.network.link_delay_s[full.node_id, other.node_id] = (1.0, 1.0)
        full.disk.capacity_bytes = None
        recover(cluster, [])
        assert not other.member.heard[full.node_id].report.storage_full


def test_a_leader_elected_by_a_late_vote_may_step_down_without_failing_a_check():
    with acme_cluster(member_count=4) as cluster:
        old = cluster.settle()
        candidate, early, late = cluster.others(old)
        term = old.raft.term
        cluster.network.message_filter = lambda sender, _, message: (
            sender == candidate.node_id or not isinstance(message, VoteRequest)
        )
        old.kill()
        cluster.wait(lambda: candidate.raft.term > term)
        cluster.network.link_delay_s[late.node_id, candidate.node_id] = (1.0, 1.0)
        cluster.run_for(0.05)
        cluster.network.cut_off(early.node_id)
        cluster.wait(lambda: candidate.leads)
        cluster.wait(lambda: not candidate.leads)


def test_a_simulation_ends_only_after_its_last_order_is_executed():
    """The logs are equal while that order is still on its way to the leader."""
    with acme_cluster() as cluster:
        follower, _ = cluster.others(cluster.settle())
        cluster.run_for(1.0)
        follower.enter([CancelAll("alice")])
        assert cluster.is_healthy
        come_to_rest(cluster)
        cluster.checks.finished()


def upgrade_beside_an_observer(cluster):
    """Returns the observer. The log is about to name the nodes, but not this one."""
    cluster.settle()
    stranger = cluster.add_node()
    for node in cluster.others(stranger):
        node.kill()
        node.newest_level = NEWEST_LEVEL
        node.start()
        cluster.settle()
    cluster.run_for(1.0)
    execute(cluster, cluster.settle(), RaiseLevel(NEWEST_LEVEL))
    assert not cluster.table
    return stranger


def test_the_fairness_check_waits_until_the_log_lists_the_members():
    """An observer that the log does not name is no member from then on, and its orders get no answer."""
    with acme_cluster(founders=founders_of(3), earlier_releases=3, earlier_level=1) as cluster:
        stranger = upgrade_beside_an_observer(cluster)
        assert HeavyTrader(cluster).contest() > 0
        assert stranger not in cluster.members


def test_an_observer_that_is_not_listed_in_the_log_closes_its_fix_connections():
    with acme_cluster(founders=founders_of(3), earlier_releases=3, earlier_level=1) as cluster:
        client = FixClient(cluster, "fix", SessionType.DROP_COPY, is_crowded=False)
        client._connect(upgrade_beside_an_observer(cluster))
        assert not client._socket.is_gone
        cluster.wait(lambda: client._socket.is_gone, timeout_s=2.0)


def test_a_delayed_stop_does_not_kill_the_restarted_process():
    with acme_cluster(member_count=1, stop_snapshot_log_bytes=1 << 50) as cluster:
        nemesis, node = Nemesis(cluster, draw_mix(1)), cluster.settle()
        assert nemesis._stop_cleanly()
        node.pause()
        cluster.run_for(0.5)
        nemesis.heal_everything()
        life = node.life
        cluster.run_for(1.0)
        assert (node.is_running, node.life) == (True, life)


@pytest.mark.campaign
@pytest.mark.parametrize("seed", range(1, 7))
def test_the_fairness_check_tolerates_a_sole_voter_committing_while_an_order_is_in_transit(seed):
    quick = {"sync_s": (0.0001, 0.0001), "sequencer": SequencerLimits(max_entry_commands=1)}
    with acme_cluster(seed, member_count=1, founders=founders_of(1), delay_s=(0.003, 0.003), **quick) as cluster:
        leader = cluster.settle()
        execute(cluster, leader, add_node("n2"))
        observer = cluster.add_node()
        cluster.wait(lambda: observer.member.is_ready)
        assert 0 < HeavyTrader(cluster).contest() < 20


@pytest.mark.parametrize("was_copied", [True, False])
def test_data_loss_after_a_recovery_is_tolerated_only_if_old_files_were_restored(was_copied):
    with SimulatedCluster(seed=1, settings=ClusterSettings(founders=founders_of(3)), checks=AccidentChecks) as cluster:
        leader = cluster.settle()
        cluster.run_for(1.0)
        old_files = {node: node.disk.contents() for node in cluster.others(leader)}
        leader.run(lambda: leader.enter([CancelAll("alice")]))
        cluster.run_for(1.0)
        cluster.network.cut_off(leader.node_id)
        leader.kill()
        StorageFolder(leader.disk, CLUSTER_NAME, leader.node_id, 1).begin_anew("b" * 32, (leader.node_id,))
        for node, files in old_files.items():
            node.kill()
            node.wipe()
            for name, data in files.items():
                node.disk.put(name, data)
        for node in cluster.nodes.values():
            node.start()
        cluster.run_for(5.0)
        cluster.checks.has_copies = was_copied
        with nullcontext() if was_copied else pytest.raises(InvariantError, match="leads without"):
            cluster.checks.finished()
        assert cluster.checks.beyond_help == ({NOT_KNOWN} if was_copied else set())


def test_the_checks_allow_a_successor_to_start_its_term_after_the_old_leader_stepped_down():
    with acme_cluster(member_count=5) as cluster:
        leader = cluster.settle()
        successor, *rest = cluster.others(leader)
        cluster.network.cut_off(successor.node_id, *(node.node_id for node in rest))
        cluster.run_for(5.0)
        for node in rest:
            node.kill()
        cluster.run_for(cluster.settings.raft.fallback_timeout_s - 0.2)
        cluster.network.link_delay_s[leader.node_id, successor.node_id] = (0.3, 0.3)
        term = leader.raft.term
        leader.transfer_leadership()
        cluster.wait(lambda: not leader.leads)
        assert successor.raft.term == term
        cluster.wait(lambda: successor.raft.term > term)


def test_the_stale_voter_list_of_a_non_member_does_not_block_a_rebuild():
    with acme_cluster(founders=founders_of(3)) as cluster:
        nemesis = Nemesis(cluster, draw_mix(1))
        cluster.wait(lambda: bool(cluster.table))
        leader = cluster.settle()
        observer, _ = cluster.others(leader)
        stranger = cluster.add_node()
        stranger.kill()
        stranger.journal.reset(1, 1, cluster.member_ids)
        leader.enter([RemoveNode(observer.node_id)])
        cluster.wait(lambda: not observer.is_running)
        cluster.wait_for_leader().enter([add_node(observer.node_id, is_voter=False)])
        cluster.run_for(1.0)
        observer.disk.put(segment_name(1), b"damaged")
        nemesis.bring_back(observer)
        assert cluster.checks.recoveries["a node is rebuilt"] == 1


@pytest.mark.campaign
def test_two_nodes_that_lose_their_histories_do_not_wait_for_each_other():
    with acme_cluster() as cluster:
        leader = cluster.settle()
        leader.enter([limit(side.name, f"o{number}", side, 100, 1) for number in range(PAGE_ITEMS) for side in Side])
        come_to_rest(cluster)
        for node in cluster.members:
            node.take_snapshot()
        cluster.run_for(3.0)
        for node_id in ("n1", "n2"):
            cluster.nodes[node_id].kill_history(loses_file=True)
        lost_at = cluster.scheduler.now
        assert _end_of_gaps(cluster, cluster.nodes["n1"], leader.state.index) == 0
        assert cluster.scheduler.now - lost_at < ANSWER_TIMEOUT_S
