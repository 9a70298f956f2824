"""The feature level of new clusters, and how it is raised in those from before there were levels."""

import pytest

from raftbook.errors import BusyError, NotEnabledError
from raftbook.extras.simulator.world.settings import founders_of
from raftbook.vocabulary import encode_command
from raftbook.vocabulary.commands import AddNode, NewList, NewOrder, RaiseLevel
from raftbook.vocabulary.types import NEWEST_LEVEL, ListType, Number, OrderType, Side, TimeInForce
from tests.extras.simulator.markets import acme_cluster
from tests.support.cluster.simulated import FOUNDERS, new_cluster, old_cluster
from tests.tiers import seeds


def nodes_of(node):
    return [AddNode(*record[:4]) for record in node.state.exchange.nodes.values()]


def test_a_new_cluster_starts_at_the_newest_feature_level_with_its_founders_registered():
    with new_cluster() as cluster:
        for node in cluster.nodes.values():
            node.start()
        cluster.wait(lambda: all(nodes_of(node) == FOUNDERS for node in cluster.running))
        assert {node.state.exchange.feature_level for node in cluster.running} == {NEWEST_LEVEL}


def test_a_new_cluster_with_a_founder_of_the_last_release_starts_at_the_level_that_all_know():
    with acme_cluster(founders=founders_of(3), earlier_releases=1, earlier_level=NEWEST_LEVEL - 1) as cluster:
        old, *others = cluster.nodes.values()
        assert cluster.wait_for_leader() in others
        cluster.wait(lambda: all(node.state.exchange.instruments for node in cluster.running))
        assert {node.state.exchange.feature_level for node in cluster.running} == {NEWEST_LEVEL - 1}
        assert nodes_of(old) == FOUNDERS


def test_a_node_without_a_log_answers_add_node_with_a_busy_error():
    with new_cluster() as cluster:
        node, *_ = cluster.nodes.values()
        node.start()
        with pytest.raises(BusyError, match="does not know the feature level"):
            node.member.submit([AddNode("n4", "n4:7101", "n4:8101")])


def test_the_level_is_raised_only_when_all_nodes_are_known_to_support_it():
    with new_cluster() as cluster:
        asked, old, away = cluster.nodes.values()
        old.newest_level = 1
        asked.start()
        old.start()
        cluster.wait_for_leader()

        def refusal():
            with pytest.raises(NotEnabledError) as caught:
                asked.member.submit([RaiseLevel(2)])
            return str(caught.value)

        assert refusal().startswith("n2 runs earlier")
        old.newest_level = NEWEST_LEVEL
        old.restart()
        cluster.run_for(1.0)
        assert refusal().startswith("n3 may not know feature level 2")
        away.start()
        cluster.settle()
        asked.enter([RaiseLevel(2)])
        cluster.wait(lambda: all(node.state.exchange.feature_level == 2 for node in cluster.running))


def test_a_node_that_may_have_missed_an_upgrade_drops_no_field_of_a_list():
    """At level 8, a node leaves `legacy_rules` out. At level 9, such a list would then get other rules."""
    terms = OrderType.LIMIT, TimeInForce.GTC, Number(1, 0), Number(1, 0)
    orders = tuple(NewOrder("ACME", "ann", side.label, side, *terms) for side in Side)
    linked = NewList("ACME", "ann", "l1", ListType.OTO, orders, legacy_rules=True)
    with old_cluster() as cluster:
        leader = cluster.settle()
        cluster.run_for(1.0)
        leader.enter([RaiseLevel(8)])
        cluster.wait(lambda: all(node.state.exchange.feature_level == 8 for node in cluster.running))
        lagging = next(node for node in cluster.running if node is not leader)
        assert lagging.member.encoded([linked])
        cluster.network.cut_off(lagging.machine)
        leader.enter([RaiseLevel(9)])
        cluster.wait(lambda: leader.state.exchange.feature_level == 9 and not lagging.member.is_ready)
        with pytest.raises(BusyError, match="does not know the feature level"):
            lagging.member.submit([linked])
        assert lagging.member.encoded([linked._replace(legacy_rules=None)])


def test_the_leader_registers_the_configured_nodes_when_the_level_is_raised():
    with old_cluster() as cluster:
        leader = cluster.settle()
        cluster.run_for(1.0)
        assert leader.state.exchange.nodes == {}
        leader.enter([RaiseLevel(2)])
        cluster.wait(lambda: leader.state.exchange.feature_level == 2)
        with pytest.raises(BusyError, match="has yet to enter the configured nodes"):
            leader.member.submit([AddNode("n4", "n4:7101", "n4:8101")])
        cluster.wait(lambda: all(nodes_of(node) == FOUNDERS for node in cluster.running))
        leader.enter([AddNode("n4", "n4:7101", "n4:8101")])
        cluster.wait(lambda: all("n4" in node.state.exchange.nodes for node in cluster.running))
        assert leader.state.exchange.watermarks["configuration"] == 1 + len(FOUNDERS)


@pytest.mark.parametrize("seed", seeds(8, quick=2, first=1))
def test_the_next_leader_registers_the_nodes_if_the_first_one_is_killed(seed):
    with old_cluster(seed) as cluster:
        leader = cluster.settle()
        leader.enter([RaiseLevel(2)])
        leader.crash_in = 4 * seed
        cluster.wait(lambda: not leader.is_running)
        cluster.wait(lambda: all(nodes_of(node) == FOUNDERS for node in cluster.running))
        leader.start()
        cluster.settle()
        assert nodes_of(leader) == FOUNDERS
        assert leader.state.exchange.watermarks["configuration"] == 1 + len(FOUNDERS)


def test_nodes_halt_instead_of_applying_an_upgrade_to_an_unknown_feature_level():
    # With some seeds, a leader's last notice is lost when it halts, and one node never learns of the commit.
    with old_cluster(seed=1) as cluster:
        leader = cluster.settle()
        applied_index = leader.raft.applied_index
        # No node takes such a command from a client. It came from one of a later release.
        leader.submit([encode_command(RaiseLevel(NEWEST_LEVEL + 1))])
        cluster.wait(lambda: not cluster.running)
        for node in cluster.nodes.values():
            assert node.failure.code == "level_unknown"
            assert node.state.index == applied_index
            # It starts, and stops again as soon as the entry is committed.
            assert node.start()
        cluster.wait(lambda: not cluster.running)
        assert {node.failure.code for node in cluster.nodes.values()} == {"level_unknown"}
