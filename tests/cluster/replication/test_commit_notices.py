"""A commit notice waits for the next append only while entries follow each other closely, and never for long."""

from math import inf

import pytest

from raftbook.cluster.replication.commit_notices import CommitNotices
from raftbook.cluster.replication.network.messages import CommitNotice
from raftbook.extras.simulator.world.cluster import SimulatedCluster
from raftbook.extras.simulator.world.settings import ClusterSettings

SETTINGS = ClusterSettings(delay_s=(0.0001, 0.0001), sync_s=(0.003, 0.003), timers_late_s=0.0001)
WAIT_S = SETTINGS.raft.notice_wait_s
ORDERS = 5


@pytest.fixture
def cluster():
    with SimulatedCluster(seed=2, settings=SETTINGS) as cluster:
        cluster.settle()
        cluster.run_for(0.1)
        yield cluster


@pytest.fixture
def notices(cluster, monkeypatch) -> list[tuple[str, int]]:
    """The receiver and the commit index of each."""
    sent, check = [], cluster.checks.message_sent

    def note(node, peer, message):
        check(node, peer, message)
        if isinstance(message, CommitNotice):
            sent.append((peer, message.commit_index))

    monkeypatch.setattr(cluster.checks, "message_sent", note)
    return sent


def order(cluster, node) -> int:
    """Returns the index of the command as soon as `node` has executed it."""
    index = node.status.last_index + 1
    node.submit([b"no command, and so refused by every node alike"])
    cluster.wait_applied(index, node.node_id)
    return index


def test_a_commit_notice_after_an_idle_period_is_sent_immediately(cluster, notices):
    leader = cluster.wait_for_leader()
    for _ in range(ORDERS):
        index = order(cluster, leader)
        assert notices[-2:] == [(node.node_id, index) for node in cluster.others(leader)]
        cluster.run_for(1.5 * WAIT_S)


def test_under_load_the_commit_index_is_piggybacked_on_appends(cluster, notices):
    leader = cluster.wait_for_leader()
    first, *_, last = [order(cluster, leader) for _ in range(ORDERS)]
    assert [index for _, index in notices] == [first, first]
    cluster.wait_applied(last, timeout_s=1.5 * WAIT_S)
    assert [index for _, index in notices] == [first, first, last, last]
    assert leader.member.due_at > leader.clock() + WAIT_S, "nothing more is due"


def test_a_follower_with_a_waiting_client_is_notified_of_a_commit_immediately(cluster, notices):
    waiting, other = cluster.others(cluster.wait_for_leader())
    began_at = cluster.scheduler.now
    indexes = [order(cluster, waiting) for _ in range(ORDERS)]
    assert cluster.scheduler.now - began_at < ORDERS * (SETTINGS.sync_s[0] + WAIT_S / 2)
    assert [index for peer, index in notices if peer == waiting.node_id] == indexes
    assert [index for peer, index in notices if peer == other.node_id] == indexes[:1]


def test_a_commit_notice_is_delayed_only_under_load_and_for_a_bounded_time():
    notices, peers = CommitNotices(wait_s=2), ("n2", "n3")
    assert (notices.take_due(peers, 0), notices.due_at) == ((), inf)
    notices.committed(1, now=10)
    assert (notices.take_due(peers, 10), notices.due_at) == (peers, inf)
    notices.proposed(2, (), now=12)
    notices.committed(2, now=12)
    notices.told("n2", 2)
    assert notices.take_due(peers, 12) == ("n3",)
    for index in (3, 4):
        notices.proposed(index, (), now=10 + index)
        notices.committed(index, now=10 + index)
        assert (notices.take_due(peers, 10 + index), notices.due_at) == ((), 15)
    assert notices.take_due(peers, 15) == peers


def test_a_new_follower_with_a_waiting_client_is_notified_of_a_commit_immediately():
    notices = CommitNotices(wait_s=2)
    notices.committed(0, now=10)
    notices.take_due((), 10)
    notices.proposed(1, ["n3"], now=11)
    notices.committed(1, now=11)
    assert notices.take_due(("n2", "n3"), 11) == ("n3",)


def test_the_first_commit_is_announced_at_once():
    notices = CommitNotices(1)
    notices.proposed(1, (), now=0)
    notices.committed(1, now=0)
    assert notices.take_due(["n2"], now=0) == ("n2",)
