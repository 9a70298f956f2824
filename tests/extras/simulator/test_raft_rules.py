"""A step that breaks a rule of Raft is seen at once, before it does any harm. So is a stale linearizable read."""

import pytest

from raftbook.cluster.replication.network.messages import (
    AppendEntries,
    AppendReply,
    CommitNotice,
    VoteReply,
    VoteRequest,
)
from raftbook.extras.simulator.reader import TIMEOUT_S, Reader
from raftbook.extras.simulator.remedies import REMEDIES, without
from raftbook.extras.simulator.world.cluster import SimulatedCluster
from raftbook.extras.simulator.world.invariants import InvariantError
from raftbook.vocabulary.commands import Tick

REMEDY = {remedy.name: remedy for remedy in REMEDIES}


@pytest.fixture
def cluster():
    with SimulatedCluster(seed=3) as cluster:
        cluster.checks.check_each_step()
        yield cluster


class Steps:
    """Wrong steps in a cluster at rest. `end` is the last index, and everything up to it is committed."""

    def __init__(self, cluster):
        self.rules, self.leader = cluster.checks.rules, cluster.settle()
        self.follower, self.other = cluster.others(self.leader)
        self.term, self.end = self.leader.raft.term, self.leader.journal.last_index
        self.log = self.follower.journal

    def hears(self, sender, message):
        self.rules.receives(self.follower, sender.node_id, message)

    def hears_append(self, after, *entries):
        self.hears(self.leader, AppendEntries(self.term, after, self.log.term_at(after), self.end, entries))

    def votes_for_other(self, last_index):
        self.hears(self.other, VoteRequest(self.term + 1, last_index, self.term, pre_vote=False, handed_over=False))
        self.log.record_vote(self.term + 1, self.other.node_id)

    def skips_a_term(self):
        self.log.record_vote(self.term + 2, self.follower.node_id)

    def votes_for_a_shorter_log(self):
        self.votes_for_other(self.end - 1)

    def votes_twice(self):
        self.votes_for_other(self.end)
        self.rules.check(self.follower)
        self.log._wal._state.voted_for = self.leader.node_id

    def sends_a_vote_without_noting_it(self):
        self.rules.sends(self.follower, self.other.node_id, VoteReply(self.term, granted=True, pre_vote=False))

    def boasts_of_its_log(self):
        request = VoteRequest(self.term + 1, self.end + 1, self.term, pre_vote=True, handed_over=False)
        self.rules.sends(self.follower, self.other.node_id, request)

    def leads_without_votes(self):
        self.follower.raft._core.campaign()
        self.follower.raft._core.vote_received(self.other.node_id, self.term + 1)

    def acts_as_the_leader(self):
        self.rules.sends(self.follower, self.other.node_id, CommitNotice(self.term, self.end))

    def appends_unasked(self):
        self.log.add(b"\x00own", self.end + 1, self.term)

    def appends_something_else(self):
        self.hears_append(self.end, (self.term, b"\x00sent"))
        self.appends_unasked()

    def appends_what_the_leader_lacks(self):
        self.leader.journal.add(b"\x00proposed", self.end + 1, self.term)
        self.rules.check(self.leader)
        self.hears_append(self.end, (self.term, b"\x00own"))
        self.appends_unasked()

    def truncates_without_a_conflict(self):
        self.hears_append(self.end - 1)
        self.log.delete_from_offset(self.end)

    def truncates_what_is_committed(self):
        self.rules._leaders[self.term + 1] = self.leader.node_id
        self.hears(
            self.leader, AppendEntries(self.term + 1, self.end - 1, self.term, 0, ((self.term + 1, b"\x00new"),))
        )
        self.log.delete_from_offset(self.end)
        self.log.add(b"\x00new", self.end, self.term + 1)

    def recovers_by_an_old_entry(self):
        self.follower.raft.distrust()
        self.rules.started(self.follower)
        self.follower.raft._as_voter.review_standing(self.leader.node_id)

    def acknowledges_too_soon(self):
        self.rules.sends(self.follower, self.leader.node_id, AppendReply(self.term, self.end + 1, 0, True, True))

    def votes_without_what_it_helped_to_commit(self):
        self.rules._helped_up_to[self.follower.node_id] = self.end + 1
        self.rules.sends(self.follower, self.leader.node_id, AppendReply(self.term, self.end, 0, True, True))

    def truncates_as_the_leader(self):
        self.leader.journal.delete_from_offset(self.end)

    def commits_untold(self):
        self.log.committed(self.end + 1)

    def commits_alone(self):
        self.leader.journal.add(b"\x00own", self.end + 1, self.term)
        self.leader.journal.committed(self.end + 1)


@pytest.mark.parametrize(
    ("step", "seen"),
    [
        (Steps.skips_a_term, "goes from term 1 to 3"),
        (Steps.votes_for_a_shorter_log, "whose log is behind its own"),
        (Steps.votes_twice, "changes its vote"),
        (Steps.sends_a_vote_without_noting_it, "a vote that its log lacks"),
        (Steps.boasts_of_its_log, "but its log has"),
        (Steps.leads_without_votes, "leads term 2 with only the votes of"),
        (Steps.acts_as_the_leader, "acts as the leader of term 1"),
        (Steps.appends_unasked, "not for the leader of term 1"),
        (Steps.appends_something_else, "but not as n. has it"),
        (Steps.appends_what_the_leader_lacks, "another log differs"),
        (Steps.truncates_without_a_conflict, "conflicts with nothing"),
        (Steps.truncates_what_is_committed, "removes the committed entry"),
        (Steps.truncates_as_the_leader, "leads, and removes its entry"),
        (Steps.recovers_by_an_old_entry, "by an entry from before its return"),
        (Steps.acknowledges_too_soon, "which is not on its disk"),
        (Steps.votes_without_what_it_helped_to_commit, "though it has lost entry"),
        (Steps.commits_untold, "which no leader has told it"),
        (Steps.commits_alone, "commits entry ., which only"),
    ],
)
def test_a_step_that_breaks_a_raft_rule_is_detected(cluster, step, seen):
    steps = Steps(cluster)
    with pytest.raises(InvariantError, match=seen):  # noqa: PT012 (some are seen when a message is sent)
        step(steps)
        for node in cluster.running:
            steps.rules.check(node)


def test_without_pre_vote_an_isolated_node_raises_its_term(cluster):
    leader = cluster.settle()
    follower = cluster.others(leader)[0]
    cluster.network.grants_pre_votes, cluster.checks.needs_pre_vote = True, False
    cluster.network.cut_off(follower.node_id)
    cluster.wait(lambda: follower.raft.term > leader.raft.term)


def read_behind_a_report(cluster):
    """A follower is cut off, a client of the leader gets a report, and then another client reads at the follower."""
    leader, answers = cluster.settle(), cluster.checks.answers
    follower, reader = cluster.others(leader)[0], Reader(cluster, 1.0)
    cluster.network.cut_off(follower.node_id)
    leader.waiting[leader.member.origin, leader.enter([Tick()])] = answers.append
    cluster.wait(lambda: bool(answers))
    reader.read(follower)
    reader.read(leader)
    cluster.run_for(TIMEOUT_S + 0.5)


def test_a_node_that_is_cut_off_refuses_a_linearizable_read(cluster):
    read_behind_a_report(cluster)
    counts = cluster.checks.recoveries
    assert (counts["a linearizable read is refused"], counts["a linearizable read is answered"]) == (1, 1)


@pytest.mark.interpreted
def test_a_stale_read_is_detected(cluster):
    remedy = REMEDY["a linearizable read goes through the log"]
    with without(remedy), pytest.raises(InvariantError, match=r"shows entry ., after a client saw"):
        read_behind_a_report(cluster)
