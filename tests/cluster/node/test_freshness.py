"""When a node's state counts as the latest: as long as a majority confirms it, and through an election."""

import pytest

from raftbook.cluster.node.freshness import Confirmation, Freshness

START_NS = 1_800_000_000_000_000_000
SECOND_NS = 1_000_000_000


class Reviewed:
    """One that is reviewed four times a second; `says` is what it has heard of the leader by then."""

    def __init__(self):
        self.freshness = Freshness(3.0, START_NS - 3600 * SECOND_NS)
        self.now = 0.0

    def live(self, seconds, latest, applied_index=100):
        for _ in range(round(seconds * 4)):
            self.now += 0.25
            confirmation = latest(self.now) if callable(latest) else latest
            self.freshness.review(confirmation, applied_index, self.now, START_NS + int(self.now * SECOND_NS))

    @property
    def stale_since_s(self):
        since = self.freshness.stale_since
        return None if since is None else (since - START_NS) / SECOND_NS


@pytest.fixture
def node():
    node = Reviewed()
    node.live(10, lambda now: Confirmation(now, 100))
    return node


def test_a_starting_node_is_stale_until_it_reaches_the_commit_index():
    node = Reviewed()
    node.live(5, lambda now: Confirmation(now, 100), applied_index=40)
    assert node.stale_since_s == -3600
    node.live(0.25, lambda now: Confirmation(now, 100))
    assert node.stale_since_s is None


def test_a_short_election_does_not_make_a_node_stale(node):
    node.live(2.5, None)
    assert node.stale_since_s is None
    node.live(0.25, lambda now: Confirmation(now, 101), applied_index=101)
    node.live(2.5, None)
    assert node.stale_since_s is None


@pytest.mark.parametrize("latest", [None, Confirmation(10.0, 100)], ids=["no leader", "a leader that fell silent"])
def test_staleness_is_measured_from_the_last_contact_with_the_leader(node, latest):
    node.live(3, latest)
    assert node.stale_since_s is None
    node.live(0.5, latest)
    assert node.stale_since_s == 10
    node.live(60, latest)
    assert node.stale_since_s == 10
    node.live(0.25, lambda now: Confirmation(now, 100))
    assert node.stale_since_s is None


def test_a_node_that_misses_committed_entries_is_stale_despite_heartbeats(node):
    node.live(5, lambda now: Confirmation(now, 101))
    assert node.stale_since_s == 10


def test_a_node_that_is_always_a_little_behind_is_not_stale(node):
    """A second behind, where 100 entries come a second."""
    for _ in range(40):
        applied_index = round(100 * (node.now - 10))
        node.live(0.25, lambda now: Confirmation(now, round(100 * (now - 9))), applied_index)
        assert node.stale_since_s is None


def test_a_paused_node_reads_pending_messages_before_declaring_itself_stale(node):
    node.now += 60
    node.live(0.25, None)
    assert node.stale_since_s is None
    node.live(0.25, lambda now: Confirmation(now, 100))
    assert node.stale_since_s is None
    node.now += 60
    node.live(0.5, None)
    assert node.stale_since_s == pytest.approx(70.5)


@pytest.mark.parametrize("lag_s", [4, 20])
def test_a_node_that_stays_far_behind_stays_stale_although_it_keeps_applying(node, lag_s):
    marks = []
    for step in range(1, 400):
        node.live(0.25, Confirmation(node.now, 100 + step), applied_index=100 + max(0, step - 4 * lag_s))
        marks.append(node.stale_since_s)
    assert set(marks[14:]) == {10}


def test_a_stale_node_without_a_leader_stays_stale_after_applying_its_backlog(node):
    node.live(2, lambda now: Confirmation(now, 200))
    node.live(5, None)
    node.live(0.25, None, applied_index=200)
    assert node.stale_since_s == 10
