"""Elections and the flow of entries, in a cluster of real nodes in virtual time."""

from typing import TYPE_CHECKING

import pytest

from raftbook.cluster.replication.network.messages import (
    AppendEntries,
    AppendReply,
    CommitNotice,
    TermNotice,
    VoteReply,
    VoteRequest,
)
from raftbook.cluster.replication.ordered_log import RaftSettings
from raftbook.cluster.replication.outbox import Outbox
from raftbook.cluster.replication.storage.write_ahead_log import Identity, WriteAheadLog
from raftbook.cluster.replication.syncobj import CANDIDATE
from raftbook.extras.simulator.world.cluster import SimulatedCluster
from raftbook.extras.simulator.world.disk import SimulatedDisk
from raftbook.extras.simulator.world.settings import ClusterSettings
from tests.support.cluster.simulated import Recorder, entries_of, make_cluster

if TYPE_CHECKING:
    from raftbook.cluster.replication.network.messages import Message


class TestElections:
    @pytest.mark.parametrize("member_count", [1, 2, 3, 5])
    def test_a_new_cluster_elects_one_leader_and_commits(self, member_count):
        with make_cluster(member_count=member_count) as cluster:
            leader = cluster.settle()
            index = leader.propose(b"first")
            cluster.wait_applied(index)
            assert [node.node_id for node in cluster.leaders] == [leader.node_id]
            assert all(entries_of(node) == [b"first"] for node in cluster.nodes.values())

    @pytest.mark.parametrize("member_count", [2, 3, 5])
    def test_a_new_cluster_elects_a_leader_once_a_majority_has_started(self, member_count):
        settings = ClusterSettings(member_count=member_count)
        with SimulatedCluster(seed=2, settings=settings, start=False) as cluster:
            for started, node in enumerate(cluster.nodes.values(), start=1):
                node.start()
                cluster.run_for(3.0)
                assert bool(cluster.leaders) == (started > member_count // 2)
            cluster.settle()

    @pytest.mark.parametrize("crash_ms", range(0, 700, 23))
    @pytest.mark.campaign
    def test_a_founder_that_crashes_during_bootstrap_does_not_block_the_cluster(self, crash_ms):
        with make_cluster(seed=crash_ms) as cluster:
            cluster.run_for(crash_ms / 1000)
            cluster.nodes["n1"].lose_power()
            cluster.run_for(0.05)
            cluster.nodes["n1"].start()
            cluster.settle()

    def test_a_member_that_was_cut_off_comes_back_without_unseating_the_leader(self):
        with make_cluster() as cluster:
            leader = cluster.settle()
            term = leader.raft.term
            follower = cluster.others(leader)[0]
            cluster.network.cut_off(follower.node_id)
            cluster.run_for(10.0)
            assert follower.raft.term == term
            cluster.network.heal_all()
            cluster.settle()
            assert leader.leads
            assert leader.raft.term == term

    def test_a_node_with_a_live_leader_ignores_vote_requests(self):
        with make_cluster() as cluster:
            leader = cluster.settle()
            term = leader.raft.term
            follower, other = cluster.others(leader)
            recorder = Recorder(cluster)
            for node in (follower, leader):
                for pre_vote in (True, False):
                    node.raft.received(
                        other.node_id, VoteRequest(term + 7, 10**6, term + 6, pre_vote, handed_over=False)
                    )
            cluster.run_for(1.0)
            assert leader.leads
            assert leader.raft.term == follower.raft.term == term
            assert recorder.of(VoteReply) == []

    def test_a_leader_that_is_cut_off_steps_down_and_another_leads(self):
        with make_cluster() as cluster:
            old = cluster.settle()
            cluster.network.cut_off(old.node_id)
            others = cluster.others(old)
            new = cluster.wait_for_leader(*(node.node_id for node in others), timeout_s=5.0)
            cluster.wait(lambda: not old.leads, timeout_s=2.0)
            assert new.raft.term > old.raft.term

    @pytest.mark.parametrize(("runs", "in_time"), [(5, 4), pytest.param(20, 18, marks=pytest.mark.campaign)])
    def test_a_dead_leader_is_replaced_within_half_a_second_unless_the_vote_splits(self, runs, in_time):
        times = []
        for seed in range(runs):
            with make_cluster(seed) as cluster:
                leader = cluster.settle()
                leader.kill()
                died_at = cluster.scheduler.now
                new = cluster.wait_for_leader(timeout_s=2.0)
                assert new.raft.term > leader.raft.term
                times.append(cluster.scheduler.now - died_at)
        assert sum(time < 0.5 for time in times) >= in_time

    def test_an_isolated_follower_reports_no_leader(self):
        with make_cluster() as cluster:
            leader = cluster.settle()
            follower = cluster.others(leader)[0]
            assert follower.status.leader == leader.node_id
            cluster.network.cut_off(follower.node_id)
            cluster.run_for(1.0)
            assert follower.status.leader is None

    @pytest.mark.parametrize(
        ("later_term", "longer", "is_granted"),
        [(-1, 5, False), (0, -1, False), (0, 0, True), (0, 1, True), (1, -1, True)],
    )
    def test_a_vote_needs_a_log_that_is_at_least_as_up_to_date(self, later_term, longer, is_granted):
        with make_cluster() as cluster:
            voter, candidate = cluster.others(cluster.settle())
            log, recorder = voter.journal, Recorder(cluster)
            end = (log.last_index + longer, log.last_term + later_term)
            request = VoteRequest(log.term + 2, *end, pre_vote=False, handed_over=True)
            voter.run(lambda: voter.on_message(candidate.node_id, request))
            cluster.run_for(0.05)
            vote = VoteReply(request.term, granted=True, pre_vote=False)
            assert (vote in recorder.of(VoteReply, sender=voter.node_id)) == is_granted

    def test_a_duplicate_vote_counts_only_once(self):
        def no_votes(_sender: str, _receiver: str, message: Message) -> bool:
            return not (isinstance(message, VoteReply) and not message.pre_vote)

        with make_cluster(member_count=5) as cluster:
            Recorder(cluster, no_votes)
            cluster.wait(lambda: any(node.raft._core.role == CANDIDATE for node in cluster.nodes.values()))
            candidate = next(node for node in cluster.nodes.values() if node.raft._core.role == CANDIDATE)
            first, second = [node.node_id for node in cluster.others(candidate)][:2]
            vote = VoteReply(candidate.raft.term, granted=True, pre_vote=False)
            for _ in range(5):
                candidate.raft.received(first, vote)
            assert not candidate.leads
            candidate.raft.received(second, vote)
            assert candidate.leads

    def test_a_late_pre_vote_does_not_make_a_leader_campaign_again(self):
        with make_cluster() as cluster:
            leader = cluster.settle()
            leader.raft._as_voter._pre_ballot.open(leader.raft.term + 1, leader.node_id, leader.raft.voters)
            other = cluster.others(leader)[0].node_id
            leader.raft.received(other, VoteReply(leader.raft.term + 1, granted=True, pre_vote=True))
            term = leader.raft.term
            cluster.network.cut_off(leader.node_id)
            cluster.wait(lambda: not leader.leads, timeout_s=5.0)
            cluster.run_for(2.0)
            assert leader.raft.term == term

    def test_a_message_from_an_older_term_is_answered_with_the_current_term(self):
        with make_cluster() as cluster:
            leader = cluster.settle()
            leader.kill()
            new = cluster.wait_for_leader()
            other = next(node for node in cluster.running if node is not new)
            recorder = Recorder(cluster)
            other.raft.received(new.node_id, AppendEntries(new.raft.term - 1, 0, 0, 0, ()))
            assert recorder.of(TermNotice, sender=other.node_id) == [TermNotice(new.raft.term)]

    def test_a_leader_that_learns_of_a_later_term_steps_down(self):
        with make_cluster() as cluster:
            leader = cluster.settle()
            term = leader.raft.term + 3
            leader.raft.received(cluster.others(leader)[0].node_id, TermNotice(term))
            assert not leader.leads
            assert leader.raft.term == term
            assert cluster.settle().raft.term > term


class TestReplication:
    def test_a_restarted_follower_gets_the_entries_it_missed(self):
        with make_cluster() as cluster:
            leader = cluster.settle()
            follower = cluster.others(leader)[0]
            follower.kill()
            indexes = [leader.propose(b"%d" % number) for number in range(50)]
            cluster.wait_applied(indexes[-1])
            follower.start()
            cluster.wait_applied(indexes[-1])
            assert entries_of(follower)[-50:] == [b"%d" % number for number in range(50)]

    def test_uncommitted_entries_of_a_former_leader_are_replaced_after_a_single_rejected_append(self):
        with make_cluster() as cluster:
            old = cluster.settle()
            cluster.network.cut_off(old.node_id)
            lost = [old.propose(b"lost %d" % number) for number in range(30)]
            new = cluster.wait_for_leader(*(node.node_id for node in cluster.others(old)))
            kept = [new.propose(b"kept %d" % number) for number in range(20)]
            cluster.wait_applied(kept[-1], *(node.node_id for node in cluster.others(old)))
            cluster.run_for(5.0)
            assert old.status.last_index == lost[-1]
            recorder = Recorder(cluster)
            cluster.network.heal_all()
            cluster.settle()
            refusals = [reply for reply in recorder.of(AppendReply, sender=old.node_id) if not reply.success]
            assert len(refusals) == 1
            assert entries_of(old) == entries_of(new) == [b"kept %d" % number for number in range(20)]

    def test_an_entry_that_reached_only_a_minority_is_not_applied(self):
        with make_cluster() as cluster:
            leader = cluster.settle()
            index = leader.raft.applied_index
            cluster.network.cut_off(leader.node_id)
            leader.propose(b"of a minority")
            cluster.run_for(5.0)
            assert leader.raft.applied_index == index

    def test_nothing_is_committed_while_the_disks_of_a_majority_stall(self):
        with make_cluster() as cluster:
            leader = cluster.settle()
            followers = cluster.others(leader)
            for follower in followers:
                follower.stall_disk()
            index = leader.propose(b"waits")
            cluster.run_for(3.0)
            assert all(follower.status.last_index == index for follower in followers)
            assert all(node.status.commit_index == index - 1 for node in cluster.nodes.values())
            followers[0].resume_disk()
            cluster.wait_applied(index, leader.node_id, followers[0].node_id)

    def test_nothing_is_committed_while_the_disk_of_the_leader_stalls(self):
        with make_cluster() as cluster:
            leader = cluster.settle()
            followers = cluster.others(leader)
            leader.stall_disk()
            index = leader.propose(b"waits")
            cluster.run_for(1.0)
            assert all(follower.status.durable_index == index for follower in followers)
            assert all(node.status.commit_index == index - 1 for node in cluster.nodes.values())
            leader.resume_disk()
            cluster.wait_applied(index)

    def test_followers_hear_of_a_commit_at_once_and_not_with_the_next_heartbeat(self):
        with make_cluster() as cluster:
            leader = cluster.settle()
            for number in range(20):
                index = leader.propose(b"%d" % number)
                cluster.wait_applied(index, leader.node_id)
                began_at = cluster.scheduler.now
                cluster.wait_applied(index)
                assert cluster.scheduler.now - began_at < RaftSettings().heartbeat_s / 2

    def test_replicating_an_entry_takes_one_append_one_ack_and_one_commit_notice_per_follower(self):
        with make_cluster() as cluster:
            leader = cluster.settle()
            recorder = Recorder(cluster)
            index = leader.propose(b"entry")
            cluster.wait_applied(index)
            for follower in cluster.others(leader):
                between = {"sender": leader.node_id, "receiver": follower.node_id}
                back = {"sender": follower.node_id, "receiver": leader.node_id}
                with_entries = [append for append in recorder.of(AppendEntries, **between) if append.entries]
                assert len(with_entries) == 1
                assert recorder.of(CommitNotice, **between) == [CommitNotice(leader.raft.term, index)]
                assert [reply.match_index for reply in recorder.of(AppendReply, **back)].count(index) == 1

    def test_followers_are_told_of_a_commit_before_the_leader_applies_it(self, monkeypatch):
        with make_cluster() as cluster:
            leader = cluster.settle()
            done: list[str] = []
            for owner, name in ((leader.raft._as_leader._transport, "flush"), (leader.raft._applier._replica, "apply")):
                work = getattr(type(owner), name)

                def noted(self, *arguments, owner=owner, name=name, work=work):
                    if self is owner:
                        done.append(name)
                    return work(self, *arguments)

                monkeypatch.setattr(type(owner), name, noted)
            cluster.wait_applied(leader.propose(b"entry"))
            assert done[done.index("apply") - 1] == "flush"

    def test_the_next_heartbeat_makes_up_for_a_lost_commit_notice(self):
        with make_cluster() as cluster:
            leader = cluster.settle()
            Recorder(cluster, lambda _sender, _receiver, message: not isinstance(message, CommitNotice))
            index = leader.propose(b"entry")
            cluster.wait_applied(index)

    def test_a_commit_notice_of_an_older_term_is_answered_with_the_current_term(self):
        with make_cluster() as cluster:
            leader = cluster.settle()
            follower, other = cluster.others(leader)
            recorder = Recorder(cluster)
            follower.raft.received(other.node_id, CommitNotice(follower.raft.term - 1, 1))
            assert recorder.messages == [(follower.node_id, other.node_id, TermNotice(follower.raft.term))]

    def test_a_commit_notice_from_a_new_leader_does_not_commit_stale_entries(self):
        with make_cluster() as cluster:
            old = cluster.settle()
            new = cluster.others(old)[0]
            cluster.network.cut_off(old.node_id)
            committed = old.status.commit_index
            for number in range(5):
                old.propose(b"of a minority %d" % number)
            cluster.run_for(0.1)
            later = old.raft.term + 1
            old.raft.received(new.node_id, CommitNotice(later, committed + 5))
            old.raft.received(new.node_id, TermNotice(later))
            old.raft.received(new.node_id, CommitNotice(later, committed + 5))
            old.raft.tick()
            assert (old.raft.term, old.status.durable_index) == (later, committed + 5)
            assert old.status.commit_index == old.raft.applied_index == committed

    def test_a_leader_whose_disk_stalls_permanently_is_replaced(self):
        with make_cluster() as cluster:
            old = cluster.settle()
            old.stall_disk()
            index = old.propose(b"waits")
            others = [node.node_id for node in cluster.others(old)]
            new = cluster.wait_for_leader(*others)
            cluster.wait_applied(index, *others)
            assert entries_of(new)[-1] == b"waits"
            cluster.run_for(10.0)
            assert not old.raft.leads
            old.resume_disk()
            cluster.wait_applied(index)

    def test_a_single_node_commits_an_entry_only_once_it_is_durable(self):
        with make_cluster(member_count=1) as cluster:
            (node,) = cluster.nodes.values()
            cluster.settle()
            node.stall_disk()
            index = node.propose(b"waits")
            cluster.run_for(1.0)
            assert (node.status.commit_index, node.raft.applied_index) == (index - 1, index - 1)
            node.resume_disk()
            cluster.wait_applied(index)

    def test_a_single_node_waits_for_no_election_timeout(self):
        with make_cluster(member_count=1) as cluster:
            node = cluster.wait_for_leader()
            cluster.run_for(1.0)
            node.kill()
            node.start()
            cluster.wait_for_leader(timeout_s=RaftSettings().election_timeout_min_s / 2)

    def test_acknowledgements_of_another_term_or_beyond_the_log_are_ignored(self):
        with make_cluster() as cluster:
            leader = cluster.settle()
            peers = [node.node_id for node in cluster.others(leader)]
            cluster.network.cut_off(leader.node_id)
            index = leader.propose(b"waits")
            term = leader.raft.term
            for peer in peers:
                leader.raft.received(peer, AppendReply(term - 1, index, index + 1, success=True, is_trusted=True))
                leader.raft.received(peer, AppendReply(term, index + 5, index + 6, success=True, is_trusted=True))
            leader.raft.tick()
            assert leader.status.commit_index == index - 1

    def test_an_entry_commits_in_the_first_tick_after_a_majority_has_acknowledged_it(self):
        with make_cluster() as cluster:
            leader = cluster.settle()
            recorder = Recorder(cluster, lambda _sender, _receiver, message: not isinstance(message, AppendReply))
            index = leader.propose(b"waits")
            cluster.run_for(0.2)
            leader.raft.tick()
            assert leader.status.commit_index == index - 1
            peer = cluster.others(leader)[0].node_id
            reply = recorder.of(AppendReply, sender=peer)[-1]
            assert (reply.match_index, reply.success) == (index, True)
            leader.raft.received(peer, reply)
            leader.raft.tick()
            assert leader.status.commit_index == leader.raft.applied_index == index

    def test_late_and_repeated_acknowledgements_change_nothing(self):
        with make_cluster() as cluster:
            leader = cluster.settle()
            peer = cluster.others(leader)[0].node_id
            indexes = [leader.propose(b"%d" % number) for number in range(20)]
            cluster.wait_applied(indexes[-1])
            cluster.run_for(0.1)
            progress = leader.raft._as_leader._replicator.progress(peer)
            before = (progress.match_index, progress.next_index)
            recorder = Recorder(cluster)
            for match_index in (1, indexes[5], indexes[-1], 1):
                reply = AppendReply(leader.raft.term, match_index, match_index + 1, success=True, is_trusted=True)
                leader.raft.received(peer, reply)
            leader.raft.received(peer, AppendReply(leader.raft.term, 3, 1, success=False, is_trusted=True))
            assert (progress.match_index, progress.next_index) == before
            assert [append for append in recorder.of(AppendEntries) if append.entries] == []

    def test_entries_lost_on_a_broken_connection_are_resent(self):
        with make_cluster(seed=5) as cluster:
            leader = cluster.settle()
            follower = cluster.others(leader)[0]
            for number in range(100):
                leader.propose(b"%d" % number)
                cluster.run_for(0.02)
                if number % 10 == 0:
                    cluster.network.break_connection(leader.node_id, follower.node_id, within_s=0.05)
            cluster.settle()
            assert entries_of(follower) == [b"%d" % number for number in range(100)]

    def test_a_slow_link_does_not_make_the_leader_send_entries_twice(self):
        with make_cluster() as cluster:
            leader = cluster.settle()
            follower = cluster.others(leader)[0]
            follower.kill()
            follower.wipe()
            held_count = leader.status.last_index
            entries = [b"%d" % number * 100 for number in range(20)]
            for entry in entries:
                leader.propose(entry)
            cluster.run_for(1.0)
            recorder = Recorder(cluster)
            cluster.network.delay_s = (0.15, 0.15)
            follower.start()
            cluster.wait_applied(leader.status.last_index, follower.node_id)
            appends = recorder.of(AppendEntries, receiver=follower.node_id)
            assert sum(len(append.entries) for append in appends) == held_count + len(entries)

    def test_replication_resumes_after_stalled_follower_disks_have_filled_the_send_window(self):
        """Found by chaos seed 19: of the acknowledgements released by one sync, the last was not the furthest."""
        raft = RaftSettings(append_limit_bytes=100, window_bytes=300)
        with make_cluster(raft=raft) as cluster:
            leader = cluster.settle()
            for follower in cluster.others(leader):
                follower.stall_disk()
            index = [leader.propose(b"x" * 90) for _ in range(10)][-1]
            cluster.run_for(0.4)
            for follower in cluster.others(leader):
                follower.resume_disk()
            cluster.wait_applied(index, timeout_s=2.0)


class TestRepliesQueuedForFsync:
    class Wire:
        def __init__(self) -> None:
            self.sent: list[tuple[str, Message]] = []

        def send(self, peer: str, message: Message) -> bool:
            self.sent.append((peer, message))
            return True

    @pytest.fixture
    def wal(self) -> WriteAheadLog:
        return WriteAheadLog.open(SimulatedDisk(), Identity("c", "n1"))[0]

    @staticmethod
    def sync(wal: WriteAheadLog) -> None:
        batch = wal.take_batch()
        assert batch is not None
        wal.write_batch(batch)
        wal.mark_durable(batch)

    def test_vote_replies_wait_for_fsync_and_are_sent_in_order(self, wal):
        wire = self.Wire()
        outbox = Outbox(wal, wire)
        vote, later_vote = VoteReply(1, True, False), VoteReply(2, True, False)
        wal.record_vote(1, "n2")
        outbox.send("n2", vote)
        first_batch = wal.take_batch()
        wal.record_vote(2, "n3")
        outbox.send("n3", later_vote)
        outbox.release()
        assert wire.sent == []
        wal.write_batch(first_batch)
        wal.mark_durable(first_batch)
        outbox.release()
        assert wire.sent == [("n2", vote)]
        self.sync(wal)
        outbox.release()
        assert wire.sent == [("n2", vote), ("n3", later_vote)]

    def test_a_reply_is_sent_immediately_if_no_write_is_pending(self, wal):
        wire = self.Wire()
        Outbox(wal, wire).send("n2", VoteReply(1, True, False))
        assert len(wire.sent) == 1

    def test_only_the_highest_of_several_queued_acknowledgements_is_sent(self, wal):
        wire = self.Wire()
        outbox = Outbox(wal, wire)
        wal.append(1, 1, b"entry")
        replies = [AppendReply(1, match, match + 1, True, True) for match in (3, 8, 2, 8, 5)]
        refusal = AppendReply(1, 9, 4, False, True)
        of_later_term = AppendReply(2, 1, 2, True, True)
        for reply in (*replies, refusal, of_later_term):
            outbox.send("n2", reply)
        self.sync(wal)
        outbox.release()
        assert wire.sent == [("n2", replies[1]), ("n2", refusal), ("n2", of_later_term)]

    def test_the_acknowledgements_of_heartbeats_do_not_pile_up_while_the_disk_stalls(self, wal):
        wire = self.Wire()
        outbox = Outbox(wal, wire)
        wal.append(1, 1, b"entry")
        for _ in range(1000):
            outbox.send("n2", AppendReply(1, 1, 2, True, True))
        assert len(outbox._held) == 1
        outbox.send("n2", VoteReply(2, True, False))
        outbox.send("n2", AppendReply(2, 1, 2, True, True))
        outbox.send("n3", AppendReply(2, 1, 2, True, True))
        assert len(outbox._held) == 4

    def test_queued_replies_for_a_disconnected_peer_are_dropped(self, wal):
        wire = self.Wire()
        outbox = Outbox(wal, wire)
        wal.append(1, 1, b"entry")
        for peer in ("n2", "n3"):
            outbox.send(peer, VoteReply(1, True, False))
        outbox.forget("n2")
        self.sync(wal)
        outbox.release()
        assert [peer for peer, _message in wire.sent] == ["n3"]


def test_acknowledgements_sent_before_a_follower_reconnected_do_not_count():
    """It may have come back with another disk."""
    with make_cluster(member_count=5) as cluster:
        leader = cluster.settle()
        first, second, *_ = cluster.others(leader)
        Recorder(cluster, lambda _sender, _receiver, message: not isinstance(message, AppendReply))
        index = leader.propose(b"entry")
        cluster.wait(lambda: all(node.journal.durable_index == index for node in cluster.running))

        def commit_index_after_reply_of(follower):
            reply = AppendReply(leader.raft.term, index, index + 1, success=True, is_trusted=True)
            leader.raft.received(follower.node_id, reply)
            leader.raft.tick()
            return leader.raft.commit_index

        assert commit_index_after_reply_of(first) < index
        leader.raft.connected(first.node_id, first.hello())
        assert commit_index_after_reply_of(second) < index
        assert commit_index_after_reply_of(first) == index
