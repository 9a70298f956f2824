"""Raft's rules, message by message. The test plays the peers and the clock of one real member, n1."""

from math import inf
from random import Random
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from raftbook.cluster.replication.journal import NO_OP_COMMAND, REGULAR_COMMAND, Journal
from raftbook.cluster.replication.membership import MOST_MISSING_ENTRIES, Follower, encode_voters, obstacle_of
from raftbook.cluster.replication.network.binding import encode_cluster_id
from raftbook.cluster.replication.network.messages import (
    AppendEntries,
    AppendReply,
    CommitNotice,
    Hello,
    SnapshotChunk,
    SnapshotReply,
    TermNotice,
    TimeoutNow,
    VoteReply,
    VoteRequest,
)
from raftbook.cluster.replication.ordered_log import RaftSettings
from raftbook.cluster.replication.raft_node import RaftNode
from raftbook.cluster.replication.storage.snapshot_files import body_digest
from raftbook.cluster.replication.storage.snapshot_store import SnapshotStore
from raftbook.cluster.replication.storage.write_ahead_log import Identity, WriteAheadLog
from raftbook.cluster.replication.syncobj import FOLLOWER, use_clock
from raftbook.errors import LogConflictError, ProtocolError
from raftbook.extras.simulator.world.disk import SimulatedDisk

SETTINGS = RaftSettings(
    heartbeat_s=0.125, election_timeout_min_s=0.5, election_timeout_max_s=1, fallback_timeout_s=2, founding_wait_s=0
)
TIMEOUT_S = 0.75
VOTERS = ("n1", "n2", "n3")
ENTRY = REGULAR_COMMAND + b"entry"
BODY = b"n1 n2 n3 n4"


class Middle(Random):
    def uniform(self, low, high):
        return (low + high) / 2


class Member:
    """It is also the member's network and its state. The body of a snapshot is just the names of the voters."""

    def __init__(self, voters=VOTERS, peers=("n2", "n3"), *, is_trusted=True, may_found=False):
        self.now, self.connected, self.sent, self.agreed = 100.0, peers, [], {}
        self.state, self.restored_at = self.decode(b""), None
        use_clock(lambda: self.now)
        self.disk, self.identity = SimulatedDisk(), Identity("test", "n1")
        self.wal, recovered = WriteAheadLog.open(self.disk, self.identity)
        self.log, self.snapshots = Journal(self.wal, recovered), SnapshotStore(self.disk, self.identity)
        self.raft = RaftNode(
            node_id="n1",
            founders=lambda: voters,
            journal=self.log,
            wal=self.wal,
            snapshots=self.snapshots,
            is_trusted=is_trusted,
            may_found=may_found,
            transport=self,
            replica=self,
            clock=lambda: self.now,
            random_source=Middle(),
            settings=SETTINGS,
            applied_index=0,
            agreed_indexes=self.agreed,
        )
        for peer in peers:
            self.connect(peer)

    def send(self, peer, message):
        self.sent.append((peer, message))
        return True

    def send_many(self, peers, message):
        self.sent += [(peer, message) for peer in peers]

    def flush(self, *_):
        """Nothing is buffered, and the state keeps no entries."""

    apply = advance = flush

    def decode(self, body):
        return SimpleNamespace(voters=tuple(body.decode().split()), watermarks={})

    def restore(self, index, state):
        self.restored_at, self.state = index, state

    def connect(self, peer):
        self.raft.connected(peer, Hello(1, "test", peer, 1, fresh=True, epoch=1))

    def wait(self, seconds=0, *, syncs=True):
        """Lets the time pass, and returns what was sent since the last call."""
        self.now += seconds
        self.raft.tick()
        while syncs and (batch := self.wal.take_batch()) is not None:
            self.wal.write_batch(batch)
            self.wal.mark_durable(batch)
            self.raft.synced()
            self.raft.tick()
        sent, self.sent = self.sent, []
        return sent

    def hear(self, peer, message, *, syncs=True):
        self.raft.received(peer, message)
        return self.wait(syncs=syncs)

    def follow(self):
        """n2 leads term 2. The log has three entries, and two are committed."""
        self.hear("n2", AppendEntries(2, 0, 0, 2, ((2, NO_OP_COMMAND), (2, ENTRY), (2, ENTRY))))
        return self

    def campaign(self):
        self.wait(TIMEOUT_S)
        return self.hear("n2", VoteReply(self.raft.term + 1, granted=True, pre_vote=True))

    def lead(self):
        """This member leads term 1, and all peers have its no-op."""
        self.campaign()
        self.hear("n2", VoteReply(1, granted=True, pre_vote=False))
        for peer in self.connected:
            self.hear(peer, acknowledgement(1, 1))
        return self

    def compact(self, index):
        self.snapshots.write(index, 1, BODY)
        self.snapshots.accept(index, 1)
        self.log.compact(index)

    def install(self):
        self.raft.installation.prepare()
        self.raft.install(self.raft.installation)
        return self.wait()


def acknowledgement(term, index, *, is_trusted=True):
    return AppendReply(term, index, index + 1, success=True, is_trusted=is_trusted)


def heartbeat(term=2):
    return AppendEntries(term, 3, 2, 2, ())


def snapshot(index=9, term=2, *, data=BODY):
    return SnapshotChunk(term, index, 2, len(BODY), body_digest(BODY), 0, data)


def to_both(message):
    return [("n2", message), ("n3", message)]


def of_kind(kind, sent):
    return [(peer, message) for peer, message in sent if isinstance(message, kind)]


@pytest.fixture
def follower():
    return Member().follow()


@pytest.fixture
def leader():
    return Member().lead()


class TestRecovery:
    """n1 has lost its disk. The log of n2 has 3 entries when n1 comes back."""

    @pytest.fixture
    def member(self):
        return Member(peers=("n2", "n3", "n4"), is_trusted=False).follow()

    def test_an_entry_of_an_earlier_term_ends_no_recovery(self, member):
        member.hear("n3", AppendEntries(3, 1, 2, 2, ((2, ENTRY), (2, ENTRY))))
        member.hear("n3", AppendEntries(3, 3, 2, 4, ((2, ENTRY),)))
        assert (member.raft.applied_index, member.raft.is_trusted) == (4, False)

    @pytest.mark.parametrize(("leader", "term"), [("n3", 3), ("n2", 3), ("n2", 2)])
    def test_a_new_leader_term_or_connection_needs_a_later_entry(self, member, leader, term):
        if term == 2:
            member.connect("n2")
        member.hear(leader, AppendEntries(term, 5, term, 5, ()))
        member.hear(leader, AppendEntries(term, 1, 2, 5, ((2, ENTRY), (2, ENTRY), (term, ENTRY), (term, ENTRY))))
        assert (member.raft.applied_index, member.raft.is_trusted) == (5, False)
        member.hear(leader, AppendEntries(term, 5, term, 6, ((term, ENTRY),)))
        assert member.raft.is_trusted

    def test_a_message_of_another_leader_does_not_lower_the_entry_that_is_needed(self):
        """n2 sends its 1,000 entries, and has handed over to n4, which the first entries do not name."""
        member = Member(peers=("n2", "n4"), is_trusted=False)
        member.hear("n2", AppendEntries(1, 1000, 1, 1000, ()))
        member.hear("n2", AppendEntries(1, 0, 0, 1000, ((1, NO_OP_COMMAND), (1, ENTRY))))
        member.hear("n4", AppendEntries(2, 1000, 1, 1000, ((2, NO_OP_COMMAND),)))
        for index in (2, 3):
            member.hear("n2", AppendEntries(1, index, 1, 1000, ((1, ENTRY),)))
        assert (member.raft.applied_index, member.raft.is_trusted) == (4, False)

    def test_an_old_copy_does_not_recover_by_an_entry_that_it_has_helped_to_commit(self):
        member = Member().follow()
        member.hear("n2", AppendEntries(2, 3, 2, 4, ((2, ENTRY),)))
        member.raft.reminded("n2", 30)
        member.wait()
        assert (member.raft.applied_index, member.raft.is_trusted) == (4, False)

    def test_a_leader_that_has_sent_only_a_snapshot_ends_no_recovery(self):
        member = Member(is_trusted=False)
        member.hear("n2", AppendEntries(2, 0, 0, 9, ()))
        member.hear("n2", snapshot())
        member.install()
        assert (member.raft.applied_index, member.raft.is_trusted) == (9, False)

    def test_without_a_list_of_voters_only_a_founder_ends_a_recovery(self):
        """At level 1, under a leader of 0.16.0, the configuration of n1 lists only n1."""
        member = Member(("n1",), is_trusted=False).follow()
        member.hear("n2", AppendEntries(2, 3, 2, 4, ((2, ENTRY),)))
        member.wait(10)
        assert (member.raft.applied_index, member.raft.is_trusted, member.raft.leads) == (4, False, False)
        member.hear("n2", AppendEntries(2, 4, 2, 5, ((2, encode_voters(VOTERS)),)))
        assert (member.raft.is_trusted, member.raft.voters) == (True, VOTERS)


def test_a_snapshot_that_is_older_than_the_state_is_not_needed():
    """n4 has joined by a snapshot of entry 9, and leads. Its first append passes the last ones of n2."""
    member = Member(peers=("n2", "n4")).follow()
    member.hear("n4", AppendEntries(3, 12, 2, 12, ((3, NO_OP_COMMAND),)))
    member.hear("n2", AppendEntries(2, 3, 2, 12, ((2, ENTRY),) * 9))
    assert member.hear("n4", snapshot(index=9, term=3)) == [("n4", acknowledgement(3, 9))]
    assert member.raft.installation is None


class TestCandidate:
    def test_a_candidate_requests_real_votes_only_after_winning_the_pre_vote(self, follower):
        assert follower.wait(TIMEOUT_S - 0.125) == []
        for seconds in (0.125, TIMEOUT_S):
            assert follower.wait(seconds) == to_both(VoteRequest(3, 3, 2, pre_vote=True, handed_over=False))
        assert follower.hear("n3", VoteReply(3, granted=True, pre_vote=True), syncs=False) == []
        assert follower.wait() == to_both(VoteRequest(3, 3, 2, pre_vote=False, handed_over=False))

    def test_an_ordinary_vote_request_is_not_flagged_as_a_leadership_transfer(self):
        assert Member().campaign() == to_both(VoteRequest(1, 0, 0, pre_vote=False, handed_over=False))

    @pytest.mark.parametrize("message", [heartbeat(), TermNotice(3)])
    def test_a_node_abandons_its_pre_vote_on_seeing_a_leader_or_a_newer_term(self, follower, message):
        follower.wait(TIMEOUT_S)
        follower.hear("n2", message)
        assert follower.hear("n3", VoteReply(3, granted=True, pre_vote=True)) == []

    @pytest.mark.parametrize(("peer", "term"), [("n4", 1), ("n1", 1), ("n2", 2), ("n2", 0)])
    def test_a_candidate_ignores_votes_with_the_wrong_sender_or_term(self, peer, term):
        member = Member()
        member.campaign()
        member.hear(peer, VoteReply(term, granted=True, pre_vote=False))
        assert not member.raft.leads

    def test_a_refused_pre_vote_with_a_later_term_updates_the_term_and_resets_the_timer(self, follower):
        follower.wait(0.25)
        for term, due_in_s in ((2, 0.5), (5, TIMEOUT_S)):
            follower.hear("n3", VoteReply(term, granted=False, pre_vote=True))
            assert (follower.raft.term, follower.raft.due_at) == (term, follower.now + due_in_s)

    def test_a_disconnect_from_the_leader_shortens_the_election_timeout_and_never_extends_it(self, follower):
        follower.raft.disconnected("n2")
        assert follower.raft.due_at == follower.now + 0.125
        follower.now += 0.0625
        follower.raft.disconnected("n2")
        assert follower.raft.due_at == follower.now + 0.0625
        assert follower.hear("n3", VoteRequest(3, 3, 2, pre_vote=True, handed_over=False))[0][1].granted

    def test_a_process_pause_does_not_count_towards_the_election_timeout(self, follower):
        request = VoteRequest(3, 3, 2, pre_vote=True, handed_over=False)
        follower.now += 10
        follower.raft.stood_still(10)
        assert (follower.raft.due_at, follower.hear("n3", request)) == (follower.now + TIMEOUT_S, [])
        follower.wait(0.625)
        assert follower.hear("n3", request) != []

    def test_a_heartbeat_does_not_shorten_an_extended_election_timeout(self, follower):
        follower.raft._as_voter.extend_election_timeout(3)
        assert follower.raft.due_at == follower.now + 3 + TIMEOUT_S
        follower.hear("n2", heartbeat())
        assert follower.raft.due_at == follower.now + 3 + TIMEOUT_S

    def test_a_follower_campaigns_at_once_only_on_timeout_now_from_its_leader(self, follower):
        assert follower.hear("n2", TimeoutNow(1)) == [("n2", TermNotice(2))]
        assert follower.hear("n3", TimeoutNow(2)) == follower.hear("n2", TimeoutNow(3)) == []
        assert follower.hear("n2", TimeoutNow(2)) == to_both(VoteRequest(3, 3, 2, pre_vote=False, handed_over=True))

    def test_a_follower_does_not_campaign_while_its_disk_stalls(self, follower):
        follower.hear("n2", AppendEntries(2, 3, 2, 2, ((2, ENTRY),)), syncs=False)
        assert follower.wait(3, syncs=False) == []
        follower.hear("n2", heartbeat(), syncs=False)
        follower.hear("n2", TimeoutNow(2), syncs=False)
        assert follower.raft.term == 2


class TestGrantingVotes:
    @pytest.mark.parametrize(
        ("asked", "reply"),
        [
            ((3, 3, 2, True), (3, True, True)),
            ((3, 2, 2, True), (2, False, True)),
            ((3, 9, 1, True), (2, False, True)),
            ((2, 3, 2, True), (2, False, True)),
            ((1, 3, 2, False), (2, False, False)),
            ((2, 3, 2, False), (2, True, False)),
            ((3, 3, 2, False), (3, True, False)),
        ],
    )
    def test_a_follower_answers_vote_requests_only_after_its_leader_goes_silent(self, follower, asked, reply):
        request = VoteRequest(*asked, handed_over=False)
        follower.wait(0.5)
        assert follower.hear("n3", request) == []
        follower.wait(0.125)
        assert follower.hear("n3", request) == [("n3", VoteReply(*reply))]

    def test_a_follower_ignores_the_transfer_flag_on_a_pre_vote(self, follower):
        assert follower.hear("n3", VoteRequest(3, 3, 2, pre_vote=True, handed_over=True)) == []

    def test_a_leader_answers_vote_requests_only_after_losing_contact_with_the_majority(self, leader):
        request = VoteRequest(2, 1, 1, pre_vote=True, handed_over=False)
        leader.hear("n2", acknowledgement(1, 1))
        leader.wait(0.25)
        leader.hear("n2", acknowledgement(1, 1))
        leader.wait(0.5)
        assert leader.hear("n3", request) == []
        leader.wait(0.125)
        assert leader.hear("n3", request) == [("n3", VoteReply(2, granted=True, pre_vote=True))]

    def test_a_node_that_regains_voting_rights_records_a_vote_for_the_current_leader(self):
        member = Member(is_trusted=False).follow()
        assert member.hear("n3", VoteRequest(3, 3, 2, pre_vote=False, handed_over=True)) == []
        member.hear("n2", AppendEntries(2, 3, 2, 3, ((2, ENTRY),)))
        assert not member.raft.is_trusted
        member.hear("n2", CommitNotice(2, 4))
        assert (member.raft.is_trusted, member.raft.has_founded, member.log.voted_for) == (True, False, "n2")

    def test_gaining_and_losing_voting_rights_is_persisted(self):
        member = Member(is_trusted=False, may_found=True)
        assert (member.raft.has_founded, member.raft.is_old_copy) == (False, False)
        member.wait()
        assert member.raft.has_founded
        assert WriteAheadLog.open(member.disk, member.identity)[1].voter is True
        member.raft.reminded("n2", 5)
        member.wait()
        assert (member.raft.is_old_copy, member.raft.is_trusted) == (True, False)
        assert WriteAheadLog.open(member.disk, member.identity)[1].voter is False


class TestFollower:
    def test_a_follower_acknowledges_a_matching_append_or_says_where_to_resume(self, follower):
        assert follower.hear("n2", AppendEntries(2, 3, 2, 3, ((2, ENTRY),))) == [("n2", acknowledgement(2, 4))]
        assert follower.log.commit_index == 3
        assert follower.hear("n2", AppendEntries(2, 7, 2, 3, ())) == [("n2", AppendReply(2, 7, 5, False, True))]

    def test_log_matching_after_a_reconnect_skips_entries_confirmed_by_digest(self, follower):
        follower.connect("n2")
        assert follower.hear("n2", heartbeat()) == [("n2", AppendReply(2, 3, 2, False, True))]
        follower.agreed["n2"] = 2
        assert follower.hear("n2", heartbeat()) == [("n2", AppendReply(2, 3, 3, False, True))]

    def test_an_empty_follower_acknowledges_its_first_heartbeat_with_index_zero(self):
        assert Member().hear("n2", AppendEntries(2, 0, 0, 0, ())) == [("n2", acknowledgement(2, 0))]

    def test_an_empty_follower_rejects_an_append_with_a_previous_entry(self):
        assert Member().hear("n2", AppendEntries(2, 1, 2, 0, ())) == [("n2", AppendReply(2, 1, 1, False, True))]

    def test_a_follower_accepts_a_commit_notice_only_from_the_current_term(self, follower):
        follower.wait(TIMEOUT_S)
        follower.hear("n3", CommitNotice(3, 3))
        assert (follower.raft.leader, follower.raft.commit_index) == (None, 2)
        follower.hear("n2", CommitNotice(2, 9))
        assert (follower.raft.leader, follower.log.commit_index) == ("n2", 3)

    def test_an_append_with_a_malformed_cluster_id_entry_is_rejected_entirely(self, follower):
        with pytest.raises(ProtocolError):
            follower.raft.received("n2", AppendEntries(2, 3, 2, 2, ((2, ENTRY), (2, encode_cluster_id("a")[:1]))))
        assert follower.log.last_index == 3

    def test_a_follower_accepts_an_unknown_leader_that_has_its_committed_entries(self, follower):
        assert follower.hear("n4", heartbeat(3)) == [("n4", AppendReply(3, 3, 2, False, False))]
        assert follower.hear("n4", AppendEntries(3, 1, 2, 2, ())) == [("n4", acknowledgement(3, 1, is_trusted=False))]
        assert follower.raft.leader == "n2"
        assert follower.hear("n4", AppendEntries(3, 1, 2, 2, ((2, ENTRY),))) == [("n4", acknowledgement(3, 2))]

    @pytest.mark.parametrize("message", [AppendEntries(3, 2, 1, 0, ()), replace(snapshot(2, 3), snapshot_term=1)])
    @pytest.mark.parametrize(
        ("peer", "is_trusted", "error"),
        [("n3", True, LogConflictError), ("n4", False, LogConflictError), ("n4", True, ProtocolError)],
    )
    def test_a_follower_raises_an_error_if_a_leader_contradicts_its_committed_entries(
        self, message, peer, is_trusted, error
    ):
        with pytest.raises(error, match=f"^{peer} leads with a log that differs from that of n1 at entry 2"):
            Member(is_trusted=is_trusted).follow().hear(peer, message)

    def test_a_second_leader_in_the_same_term_raises_a_log_conflict_error(self, leader):
        with pytest.raises(LogConflictError, match=r"^n2 leads .* at entry 1\."):
            leader.hear("n2", AppendEntries(1, 0, 0, 0, ()))


class TestFollowerReceivingSnapshots:
    def test_a_snapshot_covered_by_the_log_only_advances_the_commit_index(self, follower):
        assert follower.hear("n2", snapshot(3)) == [("n2", acknowledgement(2, 3))]
        assert follower.raft.commit_index == 3

    def test_a_follower_installs_a_snapshot_that_is_ahead_of_its_log(self, follower):
        assert follower.hear("n2", snapshot(data=BODY[:2])) == [("n2", SnapshotReply(2, 9, 2))]
        for _ in range(2):
            assert follower.hear("n2", snapshot()) == [("n2", SnapshotReply(2, 9, len(BODY)))]
        assert follower.hear("n2", snapshot(10)) == []
        assert follower.install() == [("n2", acknowledgement(2, 9))]
        assert (follower.restored_at, follower.log.commit_index, follower.log.term_at(9)) == (9, 9, 2)
        assert follower.raft.voters == follower.state.voters == (*VOTERS, "n4")
        assert follower.hear("n2", AppendEntries(2, 9, 2, 9, ())) == [("n2", acknowledgement(2, 9))]

    def test_entries_after_an_installed_snapshot_are_kept(self, follower):
        follower.hear("n2", AppendEntries(2, 3, 2, 2, ((2, ENTRY),)))
        follower.hear("n3", snapshot(3, 3))
        assert follower.install() == [("n3", acknowledgement(3, 3))]
        assert (follower.log.base_index, follower.log.last_index) == (3, 4)

    def test_a_follower_skips_a_snapshot_if_its_log_catches_up_first(self, follower):
        follower.hear("n2", snapshot(4))
        follower.hear("n2", AppendEntries(2, 3, 2, 4, ((2, ENTRY),)))
        follower.install()
        assert follower.restored_at is None

    @pytest.mark.parametrize("change", [lambda one: one.connect("n2"), lambda one: one.raft._as_voter.adopt_term(3)])
    def test_a_pending_snapshot_is_dropped_on_a_disconnect_or_a_new_term(self, follower, change):
        follower.raft.received("n2", CommitNotice(2, 3))
        follower.raft.received("n2", snapshot())
        change(follower)
        follower.wait()
        assert follower.raft.installation is None
        assert of_kind(SnapshotReply, follower.hear("n2", snapshot(10, 3))) == [("n2", SnapshotReply(3, 10, len(BODY)))]

    @pytest.mark.parametrize("lacks_space", [False, True])
    def test_a_snapshot_that_fails_to_install_is_requested_again(self, follower, lacks_space):
        follower.hear("n2", snapshot())
        follower.raft.installation_failed(follower.raft.installation, lacks_space=lacks_space)
        assert (follower.wait(), follower.raft.installation) == ([("n2", SnapshotReply(2, 9, 0))], None)
        follower.hear("n2", heartbeat())
        assert follower.raft.lacks_space_bytes == lacks_space * len(BODY)

    @pytest.mark.parametrize(("peer", "message"), [("n3", heartbeat(3)), ("n2", snapshot())])
    def test_a_follower_clears_its_out_of_space_status_when_replication_resumes(self, follower, peer, message):
        assert follower.raft.lacks_space_bytes == 0
        follower.disk.capacity_bytes = 0
        follower.raft.received("n2", snapshot())
        assert (follower.sent, follower.raft.lacks_space_bytes) == ([], len(BODY))
        follower.disk.capacity_bytes = None
        follower.hear(peer, message)
        assert follower.raft.lacks_space_bytes == 0

    def test_a_snapshot_longer_than_announced_is_refused(self, follower):
        with pytest.raises(ProtocolError, match="n2 sent a snapshot that differs"):
            follower.hear("n2", snapshot(data=BODY * 2))

    def test_a_sole_voter_refuses_a_snapshot_that_is_ahead_of_its_log(self):
        with pytest.raises(ProtocolError, match=r"^n2 leads .* at entry 9, .* gives it no vote; stop n2$"):
            Member(("n1",)).hear("n2", snapshot())


class TestLeader:
    def test_a_leader_commits_on_a_majority_and_then_notifies_its_followers(self, leader):
        assert leader.raft.propose(b"entry") == 2
        assert leader.wait() == to_both(AppendEntries(1, 1, 1, 1, ((1, ENTRY),)))
        assert leader.hear("n2", acknowledgement(1, 2, is_trusted=False)) == []
        leader.hear("n3", acknowledgement(1, 2))
        assert leader.wait(SETTINGS.notice_wait_s) == to_both(CommitNotice(1, 2))
        leader.raft.show_leadership()
        assert leader.wait() == to_both(CommitNotice(1, 2))

    def test_an_observer_gets_an_entry_as_soon_as_it_is_committed(self):
        leader = Member(peers=("n2", "n3", "n4", "n5"))
        leader.raft.electorate.observers = ("n4",)
        leader.lead().raft.propose(b"entry")
        assert [peer for peer, append in leader.wait() if append.entries] == ["n2", "n3"]
        sent = leader.hear("n2", acknowledgement(1, 2))
        assert of_kind(AppendEntries, sent) == [("n4", AppendEntries(1, 1, 1, 2, ((1, ENTRY),)))]
        assert leader.raft.electorate.connected_voters == ("n2", "n3")
        assert leader.raft.electorate.is_dispensable

    def test_one_change_of_voters_is_committed_before_the_next(self, leader):
        assert leader.raft.propose_voters(("n1", "n2")) == 2
        assert leader.wait() == [("n2", AppendEntries(1, 1, 1, 1, ((1, encode_voters(("n1", "n2"))),)))]
        leader.hear("n3", acknowledgement(1, 2))
        assert (leader.raft.may_propose_voters, leader.raft.electorate.committed_voters) == (False, VOTERS)
        leader.hear("n2", acknowledgement(1, 2))
        assert (leader.raft.may_propose_voters, leader.raft.electorate.committed_voters) == (True, ("n1", "n2"))

    def test_a_leader_tracks_the_replication_status_of_each_follower(self, leader):
        leader.raft.propose(b"entry")
        leader.wait(0.25)
        leader.hear("n2", acknowledgement(1, 2))
        leader.raft.set_paused("n3", is_paused=True)
        leader.wait(0.5)
        assert leader.raft.followers() == {"n2": Follower(True, True, 0, True), "n3": Follower(False, True, 1, False)}
        assert leader.raft._as_leader.needed_index() == 2
        leader.raft.set_paused("n3", is_paused=False)
        assert leader.raft._as_leader.needed_index() == 1

    @pytest.mark.parametrize(
        ("answer", "stays"),
        [
            (acknowledgement(1, 1), True),
            (SnapshotReply(1, 1, 0), True),
            (acknowledgement(1, 1, is_trusted=False), False),
            (acknowledgement(0, 1), False),
            (SnapshotReply(0, 1, 0), False),
        ],
    )
    def test_only_replies_from_voters_in_its_term_keep_a_leader_in_office(self, leader, answer, stays):
        leader.wait(1.5)
        leader.hear("n2", answer)
        leader.wait(1)
        assert leader.raft.leads == stays
        assert stays or leader.raft.resignation == "it had no answer from a majority for 2 s"

    def test_a_leader_tolerates_silence_while_its_election_timeout_is_extended(self, leader):
        leader.raft._as_voter.extend_election_timeout(4)
        leader.wait(3)
        assert leader.raft.leads
        leader.wait(1)
        leader.wait(1)
        assert not leader.raft.leads, "the silence counts from the last tick at which it was patient"

    def test_a_leader_steps_down_on_seeing_a_later_term(self, leader):
        leader.hear("n2", acknowledgement(2, 1))
        assert (leader.raft.leads, leader.raft.resignation) == (
            False,
            "another node stood for election in a later term",
        )

    def test_a_leader_with_a_stalled_disk_steps_down_even_in_a_two_node_cluster(self):
        leader = Member(("n1", "n2"), ("n2",)).lead()
        leader.raft.propose(b"entry")
        leader.wait(syncs=False)
        leader.wait(3, syncs=False)
        assert leader.raft.resignation == "its disk has not written anything for 2 s"

    def test_a_successor_gets_timeout_now_once_and_only_after_catching_up(self, leader):
        leader.raft.propose(b"entry")
        assert not leader.raft.transfer_leadership(["n4"])
        assert leader.raft.transfer_leadership(["n3"])
        assert leader.raft._as_leader.transfer_ends_at == leader.now + 1
        assert of_kind(TimeoutNow, leader.wait()) == []
        assert of_kind(TimeoutNow, leader.hear("n3", acknowledgement(1, 2))) == [("n3", TimeoutNow(1))]
        assert (of_kind(TimeoutNow, leader.wait(0.875)), leader.raft.ready_to_propose) == ([], False)
        assert leader.raft.resignation == "it handed leadership over to n3"
        leader.wait(0.125)
        assert (leader.raft.ready_to_propose, leader.raft._as_leader.transfer_ends_at) == (True, inf)
        assert leader.raft.resignation == "another node stood for election in a later term"

    @pytest.mark.parametrize(("silent_s", "successor"), [(0.5, "n2"), (0.625, "n3")])
    def test_a_transfer_prefers_a_responsive_follower_and_ends_if_the_successor_disconnects(
        self, leader, silent_s, successor
    ):
        leader.wait(silent_s)
        leader.hear("n3", acknowledgement(1, 1))
        leader.raft.transfer_leadership()
        assert leader.wait() == [(successor, TimeoutNow(1))]
        leader.connected = ()
        leader.wait()
        assert not leader.raft.is_transferring

    def test_the_only_voter_stays_in_office_while_its_disk_stalls(self):
        leader = Member(("n1",), ())
        leader.wait(TIMEOUT_S)
        leader.raft.propose(b"entry")
        leader.wait(3, syncs=False)
        assert leader.raft.leads

    def test_a_busy_leader_sends_immediate_commit_notices_only_to_followers_with_a_waiting_client(self, leader):
        for entered_at, notices in ((["n3"], [("n3", CommitNotice(1, 2))]), ([], [])):
            index = leader.raft.propose(b"entry", entered_at)
            leader.wait()
            assert leader.hear("n2", acknowledgement(1, index)) == notices

    def test_a_former_leader_retains_no_entries_for_followers(self, leader):
        leader.raft.propose(b"entry")
        leader.hear("n2", acknowledgement(1, 2))
        leader.wait(3)
        assert leader.raft.compact(2, 100, 0) == 2

    def test_a_heartbeat_has_previous_index_zero_if_the_follower_needs_compacted_entries(self, leader):
        leader.raft.set_paused("n3", is_paused=True)
        leader.raft.propose(b"entry")
        leader.hear("n2", acknowledgement(1, 2))
        leader.compact(2)
        assert ("n3", AppendEntries(1, 0, 0, 2, ())) in leader.wait(0.25)

    @pytest.mark.parametrize(
        "event", [lambda one: one.connect("n3"), lambda one: one.hear("n3", acknowledgement(1, 1))]
    )
    def test_a_leader_drops_a_snapshot_transfer_when_the_follower_reconnects_or_catches_up(self, leader, event):
        leader.compact(1)
        leader.raft.propose(b"entry")
        leader.hear("n2", acknowledgement(1, 2))
        leader.snapshots.write(2, 1, BODY)
        leader.snapshots.accept(2, 1)
        leader.connect("n3")
        leader.hear("n3", AppendReply(1, 2, 1, False, True))
        assert leader.raft._as_leader.needed_index() == 2
        event(leader)
        assert leader.raft._as_leader.needed_index() == 1

    def test_a_follower_refuses_to_transfer_leadership(self, follower):
        assert not follower.raft.transfer_leadership()

    def test_an_interrupted_snapshot_transfer_restarts_from_the_beginning(self, leader):
        leader.compact(1)
        leader.connect("n3")
        chunk = [("n3", replace(snapshot(1, 1), snapshot_term=1))]
        assert of_kind(SnapshotChunk, leader.hear("n3", AppendReply(1, 1, 1, False, True))) == chunk
        assert of_kind(SnapshotChunk, leader.wait(0.25)) == []
        leader.raft.set_paused("n3", is_paused=True)
        assert of_kind(SnapshotChunk, leader.wait(0.25)) == []
        leader.raft.set_paused("n3", is_paused=False)
        assert of_kind(SnapshotChunk, leader.wait(0.25)) == chunk
        for event in (leader.raft.disconnected, leader.connect):
            event("n3")
            sent = leader.hear("n3", AppendReply(1, 1, 1, False, True)) + leader.wait(0.25)
            assert of_kind(SnapshotChunk, sent) == chunk
        leader.hear("n3", SnapshotReply(1, 1, 2))
        assert of_kind(SnapshotChunk, leader.hear("n3", SnapshotReply(1, 1, 0))) == chunk

    def test_a_follower_that_still_lags_after_one_snapshot_is_sent_a_newer_snapshot(self, leader):
        leader.compact(1)
        leader.connect("n3")
        leader.hear("n3", AppendReply(1, 1, 1, False, True))
        leader.raft.propose(b"entry")
        leader.hear("n2", acknowledgement(1, 2))
        leader.compact(2)
        sent = leader.hear("n3", acknowledgement(1, 1)) + leader.wait(0.25)
        assert [chunk.index for _, chunk in of_kind(SnapshotChunk, sent)] == [2]


class TestLeaderQuorum:
    @pytest.mark.parametrize(("size", "needed"), [(2, 1), (3, 1), (4, 2), (5, 2)])
    def test_a_leader_steps_down_when_no_majority_has_replied_within_the_fallback_timeout(self, size, needed):
        peers = ("n2", "n3", "n4", "n5")[: size - 1]
        leader = Member(("n1", *peers), peers)
        leader.wait(TIMEOUT_S)
        for pre_vote in (True, False):
            for peer in peers:
                leader.hear(peer, VoteReply(1, granted=True, pre_vote=pre_vote))
        answered_at = []
        for peer in peers:
            leader.wait(0.25)
            leader.hear(peer, acknowledgement(1, 1))
            answered_at.append(leader.now)
        ends_at = answered_at[-needed] + SETTINGS.fallback_timeout_s
        leader.wait(ends_at - 0.0625 - leader.now)
        assert (leader.raft.leads, leader.raft.due_at) == (True, ends_at)
        leader.wait(0.0625)
        assert not leader.raft.leads

    def test_a_sole_voter_needs_no_timer_and_commits_only_durable_entries(self):
        leader = Member(("n1",), ())
        leader.wait(TIMEOUT_S)
        leader.raft.propose(b"entry")
        leader.wait(syncs=False)
        assert (leader.log.commit_index, leader.raft.in_flight) == (1, 1)
        leader.wait()
        leader.wait(1)
        assert (leader.raft.commit_index, leader.raft.due_at) == (2, inf)

    def test_a_newly_added_voter_counts_towards_the_quorum_at_once(self):
        leader = Member(("n1",), ())
        leader.wait(TIMEOUT_S)
        leader.raft.propose_voters(("n1", "n2"))
        leader.wait(1.875)
        assert (leader.raft.leads, leader.raft.commit_index) == (True, 1)
        leader.wait(0.125)
        assert not leader.raft.leads

    def test_the_leader_of_two_voters_can_remove_its_follower_without_an_acknowledgement(self):
        leader = Member(("n1", "n2"), ("n2",)).lead()
        leader.raft.propose_voters(("n1",))
        leader.wait()
        assert leader.raft.commit_index == 2

    def test_a_duplicate_acknowledgement_triggers_no_raft_tick(self, leader):
        leader.raft.propose(b"entry")
        leader.wait()
        for index in (1, 2):
            leader.raft.received("n2", acknowledgement(1, index))
            assert leader.raft.awaits_tick == (index == 2)

    def test_the_last_reply_time_of_a_peer_that_never_answered_is_minus_infinity(self, leader):
        assert leader.raft._core.answered_at("n4") == -inf

    def test_applying_a_slow_entry_extends_the_election_timeout(self, follower):
        def apply_for_a_second(*_):
            follower.now += 1
            follower.raft.show_leadership()

        follower.apply, due_at = apply_for_a_second, follower.raft.due_at
        follower.hear("n2", CommitNotice(2, 3))
        assert follower.raft.due_at == due_at + 3


class TestRoles:
    def test_the_raft_status_reports_the_role_and_log_indexes(self, follower):
        follower.hear("n2", AppendEntries(2, 3, 2, 2, ((2, ENTRY),)), syncs=False)
        assert follower.raft.status() == ("follower", "n2", 2, 0, 4, 3, 2, 2)
        follower.campaign()
        members = follower, Member().lead(), Member(is_trusted=False), Member(("n2", "n3"))
        assert [one.raft.status().role for one in members] == ["candidate", "leader", "learner", "observer"]
        assert [one.raft.has_vote for one in members] == [True, True, False, False]

    def test_a_candidate_follows_the_winner_of_its_term(self, follower):
        follower.campaign()
        follower.hear("n3", snapshot(9, 3))
        assert (follower.raft._core.role, follower.raft.leader) == (FOLLOWER, "n3")

    def test_a_follower_recognizes_a_leader_that_is_not_a_founding_member(self):
        member = Member(is_trusted=False)
        member.hear("n4", AppendEntries(2, 0, 0, 0, ()))
        assert member.raft.leader == "n4"

    def test_pysyncobj_never_campaigns_without_a_pre_vote(self, follower):
        follower.campaign()
        follower.now += 100
        follower.raft._core._core.doTick(0.0)
        assert follower.raft.term == 3

    def test_a_member_that_has_lost_all_peers_does_not_raise_its_term(self, follower):
        for peer in follower.connected:
            follower.raft.disconnected(peer)
        follower.raft._core.campaign()
        assert follower.raft.term == 2

    @pytest.mark.parametrize(("founders", "may_found"), [(VOTERS, False), (("n2", "n3"), True)])
    def test_a_node_does_not_bootstrap_a_cluster_unless_it_is_an_initial_member_and_bootstrap_is_allowed(
        self, founders, may_found
    ):
        member = Member(founders, is_trusted=False, may_found=may_found)
        member.wait(TIMEOUT_S)
        assert not member.raft.has_founded

    def test_a_leader_steps_down_on_learning_that_its_log_has_lost_entries(self, leader):
        leader.raft.disconnected("n2")
        leader.raft.reminded("n2", 1)
        assert leader.raft.leads
        leader.raft.reminded("n2", 2)
        assert (leader.raft.leads, leader.raft.resignation) == (False, "its folder is an old copy")

    def test_an_acknowledgement_waiting_for_fsync_is_dropped_when_the_leader_disconnects(self, follower):
        follower.hear("n2", AppendEntries(2, 3, 2, 2, ((2, ENTRY),)), syncs=False)
        follower.raft.disconnected("n2")
        assert follower.wait() == []


@pytest.mark.parametrize(
    ("acknowledged", "keep_entries", "base"), [(9, 9, 7), (9, 1, 8), (7, 9, 7), (6, 1, 6), (1, 9, 5)]
)
def test_log_compaction_retains_extra_entries_for_a_lagging_follower(leader, acknowledged, keep_entries, base):
    for _ in range(8):
        leader.raft.propose(b"entry")
    leader.hear("n2", acknowledgement(1, 9))
    leader.hear("n3", acknowledgement(1, acknowledged))
    assert leader.raft.compact(9, 2 * len(ENTRY), keep_entries) == leader.log.base_index == base
    assert leader.raft.compact(2, 0, 0) == base, "an older snapshot changes nothing"


def test_a_follower_counts_as_caught_up_when_its_lag_is_below_the_limit():
    assert obstacle_of(Follower(True, True, MOST_MISSING_ENTRIES - 1)) == ""
    assert obstacle_of(Follower(True, True, MOST_MISSING_ENTRIES)).startswith("it has caught up; it lacks")
