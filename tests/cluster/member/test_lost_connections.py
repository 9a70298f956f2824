"""The leader logs off a FIX connection whose node cannot do so, which triggers cancel on disconnect."""

import pytest

from raftbook.cluster.member.lost_connections import SILENT_REPORTS
from raftbook.cluster.member.member import REPORT_S
from raftbook.vocabulary.commands import SessionLogon
from raftbook.vocabulary.types import SessionType
from tests.support.cluster.simulated import fill
from tests.support.cluster.voters import running_cluster

SILENT_S = SILENT_REPORTS * REPORT_S


def log_on(cluster, node, leader):
    """Connects a session at `node`. Returns a function that says whether `leader` still counts it as connected."""
    logon = SessionLogon("alice", None, SessionType.TRADING, 0, node.member.origin, 1, cancel_on_disconnect=True)
    node.run(lambda: node.enter_for_session("alice", [(logon, None)]))

    def is_connected():
        return any(session.connected_at for session in leader.state.exchange.sessions.by_id.values())

    cluster.wait(is_connected)
    return is_connected


@pytest.mark.parametrize("trouble", ["none", "is dead", "has a full disk", "hears nobody"])
def test_a_connection_is_logged_off_once_its_node_has_been_unable_to_work_for_some_seconds(trouble):
    with running_cluster() as (cluster, leader, node, _):
        is_connected = log_on(cluster, node, leader)
        if trouble == "is dead":
            node.kill()
        elif trouble == "has a full disk":
            fill(cluster, node)
        elif trouble == "hears nobody":
            cluster.network.message_filter = lambda _, receiver, __: receiver != node.machine
        cluster.run_for(SILENT_S - 1)
        assert is_connected()
        cluster.run_for(4.0)
        assert is_connected() is (trouble == "none")


def test_a_connection_of_the_leader_itself_is_not_logged_off():
    with running_cluster(1) as (cluster, leader):
        is_connected = log_on(cluster, leader, leader)
        cluster.run_for(SILENT_S + 1)
        assert is_connected()


@pytest.mark.parametrize("count", [1, 3], ids=["the leader", "a follower"])
def test_a_connection_is_logged_off_as_soon_as_its_node_has_restarted(count):
    with running_cluster(count) as (cluster, *nodes):
        is_connected = log_on(cluster, nodes[-1], nodes[0])
        nodes[-1].restart()
        cluster.settle()
        cluster.run_for(1.0)
        assert nodes[0].state.exchange.sessions.by_id
        assert not is_connected()
