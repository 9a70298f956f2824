"""What a leader sends to followers, to those that have no room, and to observers."""

import pytest

from raftbook.cluster.replication.journal import Journal
from raftbook.cluster.replication.network.messages import AppendReply
from raftbook.cluster.replication.ordered_log import RaftSettings
from raftbook.cluster.replication.replicator import Progress, Replicator
from raftbook.cluster.replication.storage.write_ahead_log import Identity, WriteAheadLog
from raftbook.extras.simulator.world.disk import SimulatedDisk

HEARTBEAT_S = 0.05
WINDOW_BYTES = 1000
SETTINGS = RaftSettings(heartbeat_s=HEARTBEAT_S, append_limit_bytes=100, window_bytes=WINDOW_BYTES)


class Leader:
    """Leads term 1 with `entry_count` entries; `sent` is what went to the follower n2, as (previous index, entries)."""

    def __init__(self, entry_count: int = 10) -> None:
        self.wal, recovered = WriteAheadLog.open(SimulatedDisk(), Identity("local-3", "n1"))
        self.journal = Journal(self.wal, recovered)
        self.sent: list[tuple[int, int]] = []
        self.now = 0.0
        self.is_connected = True
        self.voters = ("n1", "n2", "n3")
        self.replicator = Replicator(self.journal, lambda: self.voters, self._send, SETTINGS)
        self.replicator.lead(1, ("n2", "n3"), 1)
        for _ in range(entry_count):
            self.add()

    def _send(self, _peer, append):
        self.sent.append((append.previous_index, len(append.entries)))
        return self.is_connected

    def add(self):
        self.journal.add(bytes(40), self.journal.last_index + 1, 1)

    def replicate(self, commit_index=0, after_s=HEARTBEAT_S):
        """Returns the messages that one iteration sends."""
        self.sent.clear()
        self.now += after_s
        self.replicator.replicate("n2", commit_index, self.now)
        return list(self.sent)

    def acknowledge(self, match_index):
        return self.replicator.answered("n2", AppendReply(1, match_index, match_index + 1, True, True))

    def refuse(self, index, next_index):
        return self.replicator.answered("n2", AppendReply(1, index, next_index, False, True))


@pytest.fixture
def leader():
    leader = Leader()
    assert leader.replicate() == [(0, 2)]
    leader.acknowledge(2)
    assert leader.replicate() == [(2, 2), (4, 2), (6, 2), (8, 2)]
    leader.acknowledge(10)
    return leader


def test_what_a_follower_acknowledged_during_its_recovery_counts_only_once_it_repeats_that_as_a_voter():
    leader = Leader()
    leader.wal.write_batch(batch := leader.wal.take_batch())
    leader.wal.mark_durable(batch)
    leader.replicator.answered("n2", AppendReply(1, 10, 11, success=True, is_trusted=False))
    assert leader.replicator.countable_match("n2") == 0
    leader.acknowledge(4)  # The answer to an old probe.
    assert leader.replicator.countable_match("n2") == 4
    leader.acknowledge(10)
    assert leader.replicator.countable_match("n2") == 10


def test_a_paused_follower_gets_heartbeats_and_no_entries(leader):
    leader.replicator.paused.add("n2")
    leader.add()
    assert [leader.replicate() for _ in range(3)] == [[(10, 0)]] * 3


def test_a_resumed_follower_gets_the_entries_it_missed(leader):
    leader.replicator.paused.add("n2")
    for _ in range(3):
        leader.add()
    leader.replicate()
    leader.replicator.paused.remove("n2")
    assert leader.replicate() == [(10, 2), (12, 1)]


def test_acknowledgements_from_a_paused_follower_trigger_no_further_appends():
    leader = Leader(entry_count=60)
    leader.replicate()
    leader.acknowledge(2)
    sent = leader.replicate()
    assert sum(count * 40 for _, count in sent) >= WINDOW_BYTES, "the window is full"
    leader.replicator.paused.add("n2")
    assert not leader.acknowledge(4), "though the window is open again"
    assert leader.replicator.progress("n2").match_index == 4
    leader.replicator.paused.remove("n2")
    assert leader.replicate() == [(28, 2)], "until it is full again"


def test_a_new_leader_probes_a_paused_follower_with_heartbeats_only(leader):
    leader.replicator.paused.add("n2")
    leader.replicator.lead(2, ("n2", "n3"), 11)
    leader.add()
    assert leader.replicate() == [(10, 0)]
    assert leader.refuse(10, 5)
    assert leader.replicate() == [(4, 0)]
    assert not leader.acknowledge(4), "nothing is to be sent to it now"
    assert leader.replicate() == [(4, 0)]
    leader.replicator.paused.remove("n2")
    assert leader.replicate()[0] == (4, 2)


def test_a_follower_resumed_during_a_probe_gets_entries_again(leader):
    leader.replicator.paused.add("n2")
    leader.replicator.lead(2, ("n2", "n3"), 11)
    leader.add()
    assert leader.replicate() == [(10, 0)]
    leader.replicator.paused.remove("n2")
    assert leader.acknowledge(10), "the heartbeat was answered: there is something to send to it"
    assert leader.replicate() == [(10, 1)]


def test_followers_at_the_same_index_share_one_append_message():
    sent = []
    leader = Leader(0)
    replicator = Replicator(leader.journal, lambda: leader.voters, lambda *both: sent.append(both) is None, SETTINGS)
    replicator.lead(1, ("n2", "n3"), 1)
    for peer in ("n2", "n3"):
        replicator.replicate(peer, 0, 0.0)
        replicator.answered(peer, AppendReply(1, 0, 1, True, True))
    for commit_index in (0, 1, 1):
        leader.add()
        sent.clear()
        for peer in ("n2", "n3"):
            replicator.replicate(peer, commit_index, 1.0)
        (_, first), (_, second) = sent
        assert first is second
        entry = leader.journal.last_index
        assert (first.previous_index, len(first.entries), first.commit_index) == (entry - 1, 1, commit_index)
    leader.add()
    sent.clear()
    for commit_index, peer in ((1, "n2"), (2, "n3")):
        replicator.replicate(peer, commit_index, 1.0)
    assert [append.commit_index for _peer, append in sent] == [1, 2]


class TestObservers:
    @pytest.fixture
    def leader(self):
        leader = Leader(entry_count=30)
        leader.voters = ("n1", "n3")
        leader.replicator.connected("n2")
        assert leader.replicate(commit_index=20) == [(30, 0)], (
            "the first append tells the end of the log (see Standing)"
        )
        assert leader.refuse(30, 1)
        return leader

    def test_observers_get_committed_entries_one_append_at_a_time(self, leader):
        assert leader.replicate(commit_index=3, after_s=0) == [(0, 2)]
        assert leader.acknowledge(2)
        assert leader.replicate(commit_index=3, after_s=0) == [(2, 1)]
        assert leader.replicate(commit_index=9, after_s=0) == [], "one is under way"
        leader.acknowledge(3)
        assert leader.replicate(commit_index=9, after_s=0) == [(3, 2)]

    def test_uncommitted_entries_cause_no_messages_to_observers(self, leader):
        leader.replicate(commit_index=2, after_s=0)
        leader.acknowledge(2)
        for _ in range(10):
            leader.add()
            assert leader.replicate(commit_index=2, after_s=0.001) == []
        assert leader.replicate(commit_index=2) == [(2, 0)], "a heartbeat"

    def test_a_promoted_observer_gets_uncommitted_entries_immediately(self, leader):
        leader.replicate(commit_index=2, after_s=0)
        leader.acknowledge(2)
        leader.voters = ("n1", "n2", "n3")
        assert sum(count for _, count in leader.replicate(commit_index=2, after_s=0)) > 20

    def test_a_demoted_voter_gets_only_committed_entries(self):
        leader = Leader()
        leader.replicate()
        leader.acknowledge(2)
        leader.replicate()
        leader.add()
        leader.voters = ("n1", "n3")
        leader.acknowledge(10)
        assert leader.replicate(commit_index=10) == [(10, 0)]
        assert leader.replicate(commit_index=11) == [(10, 1)]


def test_a_heartbeat_is_sent_slightly_before_its_interval_ends(leader):
    assert [leader.replicate(after_s=share * HEARTBEAT_S) for share in (0.85, 0.1, 0.1)] == [[], [(10, 0)], []]


def test_a_leader_sends_only_heartbeats_while_the_send_window_is_full(leader):
    for _ in range(25):
        leader.add()
        assert len(leader.replicate(after_s=0)) == 1
    leader.add()
    assert leader.replicate() == [(10, 0)]
    assert leader.acknowledge(11)
    assert leader.replicate(after_s=0) == [(35, 1)]
    assert not leader.acknowledge(36), "nothing is left to send"
    assert leader.replicator.progress("n2").in_flight_bytes == 0


def test_an_append_that_fails_to_send_is_retried_without_an_extra_heartbeat(leader):
    leader.add()
    leader.is_connected = False
    assert leader.replicate() == [(10, 1)]
    leader.is_connected = True
    assert leader.replicate() == [(10, 1)]


def test_the_leader_sends_a_new_probe_only_when_the_follower_rejects_the_latest_probe(leader):
    for _ in range(6):
        leader.add()
    leader.replicate()
    assert not leader.refuse(10, 3)
    assert leader.refuse(14, 13)
    assert leader.replicator.progress("n2") == Progress(13, 10, is_trusted=True, trusted_match_index=10)
    assert not leader.refuse(14, 11)
    assert leader.refuse(12, 3)
    assert leader.replicate(after_s=0) == [(10, 2)]


def test_a_leader_keeps_probing_a_follower_after_a_stale_ack_or_an_ack_beyond_its_log():
    leader = Leader()
    leader.replicator.connected("n2")
    assert not leader.acknowledge(11)
    leader.acknowledge(9)
    assert leader.replicator.progress("n2") == Progress(11, 9, is_trusted=True, trusted_match_index=9)


def test_a_follower_needs_a_snapshot_exactly_if_its_next_entry_is_compacted(leader):
    leader.journal.committed(10)
    leader.journal.compact(5)
    leader.replicator.connected("n2")
    leader.refuse(10, 6)
    assert leader.replicate() == [(5, 2)]
    leader.refuse(5, 5)
    assert leader.replicate() == [(0, 0)]
    assert not leader.refuse(4, 1)
    assert not leader.acknowledge(4)
    leader.acknowledge(5)
    assert leader.replicate()[0] == (5, 2)


def test_a_probe_without_an_answer_is_followed_by_heartbeats():
    leader = Leader()
    leader.replicate()
    assert leader.replicate() == [(0, 0)]


def test_a_paused_follower_with_an_empty_log_gets_only_a_heartbeat():
    leader = Leader()
    leader.acknowledge(0)
    leader.replicator.paused.add("n2")
    assert leader.replicate() == [(0, 0)]


def test_an_acknowledgement_triggers_no_send_if_the_window_was_not_full():
    leader = Leader(2)
    leader.acknowledge(0)
    leader.replicate()
    leader.add()
    assert not leader.acknowledge(2)
