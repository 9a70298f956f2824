"""What the nodes' logs say when leadership changes, and why the old leader leads no longer."""

import pytest
from structlog.testing import capture_logs

from raftbook.extras.simulator.world.cluster import SimulatedCluster


def cut_off(cluster, leader):
    cluster.network.cut_off(leader.node_id)


def stall_disk(cluster, leader):
    leader.stall_disk()
    leader.submit([b"what waits for the disk"])


def transfer_leadership(cluster, leader):
    leader.run(leader.transfer_leadership)


def raise_term(cluster, leader):
    leader.run(lambda: leader.raft._as_voter.adopt_term(leader.raft.term + 1))


@pytest.mark.sweep
@pytest.mark.parametrize(
    ("happens", "reason"),
    [
        (cut_off, "it had no answer from a majority for 1.5 s"),
        (stall_disk, "its disk has not written anything for 1.5 s"),
        (transfer_leadership, "it handed leadership over to {successor}"),
        (raise_term, "another node stood for election in a later term"),
    ],
)
def test_every_node_logs_the_new_leader_and_the_old_leader_logs_why_it_stepped_down(happens, reason):
    with SimulatedCluster(seed=1) as cluster, capture_logs() as lines:
        cluster.run_for(4.0)
        leader = cluster.settle()
        assert [line.pop("log_level") for line in lines] == ["info"] * 3
        assert (
            lines == [{"event": "new leader", "leader": leader.node_id, "before": None, "term": leader.raft.term}] * 3
        )

        lines.clear()
        happens(cluster, leader)
        cluster.run_for(4.0)
        leader.resume_disk()
        cluster.network.heal_all()
        cluster.run_for(4.0)
        successor = cluster.settle().node_id
        resigned = [line for line in lines if line["event"] == "this node leads no longer"]
        assert [line["reason"] for line in resigned] == [reason.format(successor=successor)]
        elected = [line for line in lines if line["event"] == "new leader"]
        assert {(line["leader"], line["before"]) for line in elected} == {(successor, leader.node_id)}
        assert len(elected) == 3
        assert {node.service._periodic_jobs.leadership_log.changes for node in cluster.running} == {
            1 + (successor != leader.node_id)
        }
