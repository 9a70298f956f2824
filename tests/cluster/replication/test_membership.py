"""Voters that come and go: the rules as tables, and clusters of real nodes in virtual time."""

from itertools import pairwise
from typing import TYPE_CHECKING

import pytest
from hypothesis import given
from hypothesis import strategies as st

from raftbook.cluster.replication.leader_side import LeaderSide
from raftbook.cluster.replication.membership import (
    VOTERS_COMMAND,
    Follower,
    VoterStep,
    decode_voters,
    encode_voters,
    is_majority,
    next_step,
)
from raftbook.cluster.replication.network.messages import AppendEntries, CommitNotice, VoteRequest
from raftbook.errors import ProtocolError
from raftbook.extras.simulator.world.cluster import SimulatedCluster
from raftbook.extras.simulator.world.invariants import InvariantError, Invariants
from raftbook.extras.simulator.world.settings import ClusterSettings
from raftbook.vocabulary.cbor import encode_item
from tests.support.cluster.simulated import Recorder
from tests.tiers import seeds

if TYPE_CHECKING:
    from raftbook.cluster.replication.network.messages import Message
    from raftbook.extras.simulator.world.node import SimulatedNode

ABLE = Follower(answers=True, is_trusted=True, missing_entries=3)
SILENT = ABLE._replace(answers=False)
FULL = ABLE._replace(has_space=False)
MORE_HELP = "more of the voters answer and have room on their disks"
EMPTY = Follower(answers=False, is_trusted=False, missing_entries=12_345)
NEARLY = EMPTY._replace(missing_entries=5)


class TestPlanningMembershipChanges:
    """n1 leads."""

    @pytest.mark.parametrize(
        ("why", "voters", "wanted", "followers", "step"),
        [
            ("all is as wanted", "123", "123", {2: ABLE, 3: SILENT}, VoterStep()),
            ("one gets its vote", "123", "1234", {2: ABLE, 3: ABLE, 4: ABLE}, VoterStep("1234")),
            ("one after the other", "123", "12345", {2: ABLE, 3: ABLE, 4: ABLE, 5: ABLE}, VoterStep("1234")),
            ("who is able comes first", "123", "12345", {2: ABLE, 3: ABLE, 4: EMPTY, 5: ABLE}, VoterStep("1235")),
            (
                "it has to catch up",
                "123",
                "1234",
                {2: ABLE, 3: ABLE, 4: EMPTY},
                VoterStep(reason="n4 gets its vote when it has caught up; it lacks 12,345 entries of the log"),
            ),
            (
                "its disk may have forgotten something",
                "123",
                "1234",
                {2: ABLE, 3: ABLE, 4: NEARLY},
                VoterStep(
                    needs_entry=True, reason="n4 gets its vote when it has caught up and its disk can be trusted"
                ),
            ),
            ("it does not answer", "1", "12", {2: SILENT}, VoterStep(reason="n2 gets its vote when it answers")),
            ("it is away", "1", "12", {}, VoterStep(reason="n2 gets its vote when it is connected to the leader")),
            (
                "of four, three must answer",
                "123",
                "1234",
                {2: SILENT, 3: SILENT, 4: ABLE},
                VoterStep(reason=f"n4 gets its vote when {MORE_HELP}"),
            ),
            ("with one that is away, four are enough", "123", "1234", {2: ABLE, 4: ABLE}, VoterStep("1234")),
            ("one loses its vote", "123", "12", {2: ABLE, 3: ABLE}, VoterStep("12")),
            ("who is dead goes before another comes", "123", "124", {2: ABLE, 4: ABLE}, VoterStep("12")),
            ("who lives goes after it", "123", "124", {2: ABLE, 3: ABLE, 4: ABLE}, VoterStep("1234")),
            (
                "and waits for it",
                "123",
                "124",
                {2: ABLE, 3: ABLE},
                VoterStep(reason="n4 gets its vote when it is connected to the leader"),
            ),
            (
                "two are left, and both must answer",
                "123",
                "12",
                {3: ABLE},
                VoterStep(reason=f"n3 loses its vote when {MORE_HELP}"),
            ),
            (
                "a full disk takes no entries",
                "123",
                "12",
                {2: FULL, 3: ABLE},
                VoterStep(reason=f"n3 loses its vote when {MORE_HELP}"),
            ),
            ("who is full goes before another", "123", "124", {2: ABLE, 3: FULL, 4: ABLE}, VoterStep("12")),
            ("and gets no vote", "1", "12", {2: FULL}, VoterStep(reason="n2 gets its vote when its disk has room")),
            ("the others go before the leader", "1234", "34", {2: ABLE, 3: ABLE, 4: ABLE}, VoterStep("134")),
            (
                "the leader does not remove itself",
                "123",
                "23",
                {2: ABLE, 3: ABLE},
                VoterStep(transfers_leadership=True, reason="n1 loses its vote when another node leads"),
            ),
            (
                "a removed leader does not wait for a new voter",
                "123",
                "234",
                {2: ABLE, 3: ABLE},
                VoterStep(transfers_leadership=True, reason="n1 loses its vote when another node leads"),
            ),
        ],
    )
    def test_the_planner_picks_the_expected_next_membership_change(self, why, voters, wanted, followers, step):
        known = {f"n{number}": follower for number, follower in followers.items()}
        assert next_step("n1", ids(voters), ids(wanted), known) == step._replace(
            voters=step.voters and ids(step.voters)
        )

    @given(st.data())
    def test_each_membership_change_affects_one_voter_and_keeps_a_quorum(self, data):
        nodes = ids("12345")
        voters = tuple(sorted({"n1", *data.draw(st.sets(st.sampled_from(nodes)))}))
        wanted = {"n1", *data.draw(st.sets(st.sampled_from(nodes)))}
        followers = data.draw(
            st.fixed_dictionaries(
                {node: st.sampled_from((ABLE, SILENT, FULL, EMPTY)) for node in nodes if node != "n1"}
            )
        )
        answering = {"n1", *(node for node, follower in followers.items() if follower is ABLE)}
        for _ in range(2 * len(nodes)):
            step = next_step("n1", voters, wanted, followers)
            if step.voters is None:
                break
            assert len({*step.voters} ^ {*voters}) == 1
            assert is_majority(step.voters, answering)
            voters = step.voters
        assert bool(step.reason) == (set(voters) != wanted)
        if all(follower is ABLE for follower in followers.values()):
            assert set(voters) == wanted


def ids(numbers: str) -> tuple[str, ...]:
    return tuple(f"n{number}" for number in numbers)


class TestVoterListEncoding:
    def test_a_voter_list_round_trips_through_its_encoding(self):
        assert decode_voters(encode_voters(("a", "b"))) == ("a", "b")

    @pytest.mark.parametrize("command", [b"", b"\x00entry", b"\x01", b"\x02", b"\x03"])
    def test_other_commands_do_not_decode_as_a_voter_list(self, command):
        assert decode_voters(command) is None

    @pytest.mark.parametrize("content", [(), ("b", "a"), ("a", "a"), ("",), ("a b",), (1,), "a", None])
    def test_an_invalid_voter_list_is_a_protocol_error(self, content):
        with pytest.raises(ProtocolError):
            decode_voters(VOTERS_COMMAND + encode_item(content))

    def test_a_truncated_voter_list_is_a_protocol_error(self):
        with pytest.raises(ProtocolError):
            decode_voters(encode_voters(("a", "b"))[:-1])

    def test_an_append_with_an_invalid_voter_list_leaves_the_log_unchanged(self):
        with SimulatedCluster(seed=1) as cluster:
            leader = cluster.settle()
            follower = cluster.others(leader)[0]
            index, term = leader.status.last_index, leader.raft.term
            entries = ((term, b"\x00entry"), (term, VOTERS_COMMAND + b"rubbish"))
            with pytest.raises(ProtocolError, match="not a valid list of voters"):
                follower.raft.received(leader.node_id, AppendEntries(term, index, term, index, entries))
            assert follower.status.last_index == index


def make_cluster(seed: int = 1, **settings: object) -> SimulatedCluster:
    return SimulatedCluster(seed=seed, settings=ClusterSettings(**settings))


def change(cluster: SimulatedCluster, numbers: str) -> SimulatedNode:
    """Step by step, as a leader does it, until these vote; returns the leader then."""
    voters = ids(numbers)

    def is_done() -> bool:
        leader = next((node for node in cluster.leaders if node.raft.may_propose_voters), None)
        if leader is None:
            return False
        step = next_step(leader.node_id, leader.raft.voters, voters, leader.raft.followers())
        if step.voters is not None:
            leader.run(lambda: leader.raft.propose_voters(step.voters))
        elif step.transfers_leadership:
            leader.run(leader.transfer_leadership)
        elif step.reason and leader.raft.in_flight == 0:
            # An observer's disk is trusted after an entry that was committed without its help.
            leader.propose(b"tick")
        return step == VoterStep()

    cluster.wait(is_done, timeout_s=30.0)
    return cluster.wait_for_leader()


def gain_trust(cluster: SimulatedCluster, leader: SimulatedNode) -> None:
    """Every node can get a vote now."""
    cluster.settle()
    while not all(follower.is_trusted for follower in leader.raft.followers().values()):
        cluster.wait_applied(leader.propose(b"tick"))


def voters_of(cluster: SimulatedCluster) -> set[tuple[str, ...]]:
    return {node.raft.voters for node in cluster.running}


class TestObservers:
    def test_an_observer_applies_entries_but_never_campaigns(self):
        with make_cluster() as cluster:
            leader = cluster.settle()
            observer = cluster.add_node()
            cluster.settle()
            for number in range(20):
                cluster.wait_applied(leader.propose(b"%d" % number))
            assert (observer.status.role, observer.status.leader) == ("observer", leader.node_id)
            assert [entry for _, entry in observer.applied] == [b"%d" % number for number in range(20)]
            for node in cluster.others(observer):
                node.kill()
            cluster.run_for(5.0)
            assert not observer.leads
            assert observer.raft.term == leader.raft.term

    def test_observers_never_count_towards_a_majority(self):
        with make_cluster(member_count=1) as cluster:
            voter = cluster.settle()
            observers = [cluster.add_node() for _ in range(3)]
            cluster.settle()
            index = voter.propose(b"first")
            cluster.wait_applied(index)
            voter.stall_disk()
            voter.propose(b"second")
            cluster.run_for(3.0)
            assert {node.raft.applied_index for node in cluster.nodes.values()} == {index}
            voter.resume_disk()
            cluster.wait_applied(index + 1)
            voter.restart()
            cluster.settle()
            assert voter.leads
            assert {observer.status.role for observer in observers} == {"observer"}

    @pytest.mark.parametrize("count", [250, pytest.param(1000, marks=pytest.mark.campaign)])
    def test_an_observer_gets_far_fewer_appends_than_a_voter_under_load(self, count):
        with make_cluster() as cluster:
            leader = cluster.settle()
            observer = cluster.add_node()
            cluster.settle()
            recorder = Recorder(cluster)
            for number in range(count):
                index = leader.propose(b"%d" % number)
                cluster.run_for(0.0002)
            cluster.wait_applied(index)
            voter = cluster.others(leader, observer)[0]
            appends = [len(recorder.of(AppendEntries, receiver=node.node_id)) for node in (observer, voter)]
            assert appends[0] < count / 10
            assert appends[1] >= count

    @pytest.mark.parametrize("seed", seeds(10, quick=3))
    def test_joining_nodes_do_not_count_towards_a_bootstrap_quorum(self, seed):
        with make_cluster(seed) as cluster:
            leader = cluster.settle()
            founder = cluster.others(leader)[0]
            for node in cluster.nodes.values():
                node.kill()
            founder.wipe()
            founder.start()
            joining = [cluster.add_node(), cluster.add_node()]
            cluster.run_for(5.0)
            assert cluster.leaders == []
            for node in cluster.others(founder, *joining):
                node.start()
            cluster.settle()


class TestVoterChanges:
    @pytest.mark.parametrize(
        ("period_s", "entries"), [(0.03, 30), pytest.param(0.003, 300, marks=pytest.mark.campaign)]
    )
    @pytest.mark.parametrize("seed", seeds(6, quick=1))
    def test_a_cluster_grows_from_one_voter_to_five_and_shrinks_back_under_load(self, seed, period_s, entries):
        with make_cluster(seed, member_count=1) as cluster:
            cluster.settle()
            executed_at: list[float] = []
            is_trading = True

            def trade() -> None:
                for leader in cluster.leaders:
                    if leader.raft.ready_to_propose:
                        leader.propose(b"%d" % len(executed_at))
                        executed_at.append(cluster.scheduler.now)
                if is_trading:
                    cluster.scheduler.after(period_s, trade)

            trade()
            for voters in ("123", "12345", "2345", "24", "4"):
                while len(cluster.nodes) < int(max(voters)):
                    cluster.add_node()
                change(cluster, voters)
                cluster.run_for(0.2)
            is_trading = False
            assert cluster.settle().node_id == "n4"
            assert voters_of(cluster) == {("n4",)}
            assert len(cluster.nodes["n4"].applied) > entries
            assert max(later - earlier for earlier, later in pairwise(executed_at)) < 0.5

    @pytest.mark.parametrize("numbers", ["12", "1234"])
    def test_an_uncommitted_voter_change_is_reverted_when_its_entry_is_truncated(self, numbers):
        with make_cluster() as cluster:
            cluster.add_node()
            old = change(cluster, "123")
            cluster.settle()
            others = [cluster.nodes[node_id] for node_id in ids("123") if node_id != old.node_id]
            cluster.network.cut_off(old.node_id)
            removed = {*old.raft.voters} - {others[0].node_id}
            old.raft.propose_voters(tuple(sorted(removed)) if numbers == "12" else ids("1234"))
            assert len(old.raft.voters) == len(numbers)
            new = cluster.wait_for_leader(*(node.node_id for node in others))
            cluster.wait_applied(new.propose(b"kept"), *(node.node_id for node in others))
            assert len(old.raft.voters) == len(numbers), "as long as its entry is in the log"
            cluster.network.heal_all()
            cluster.settle()
            assert voters_of(cluster) == {ids("123")}

    def test_a_voter_whose_removal_is_uncommitted_still_helps_elect_a_leader(self):
        """The leader that removes it dies, and the third voter knows nothing of it: the two must elect a leader."""
        with make_cluster() as cluster:
            old = cluster.settle()
            removed, third = cluster.others(old)
            cluster.network.cut_off(old.node_id, third.node_id)
            old.raft.propose_voters(tuple(sorted((old.node_id, third.node_id))))
            cluster.run_for(0.2)
            old.kill()
            new = cluster.wait_for_leader(removed.node_id, third.node_id, timeout_s=2.0)
            cluster.wait_applied(new.propose(b"entry"), removed.node_id, third.node_id)

    def test_two_lagging_voters_elect_a_new_voter_that_they_do_not_know_yet(self):
        with make_cluster(member_count=4) as cluster:
            old = cluster.settle()
            newest = cluster.add_node()
            gain_trust(cluster, old)
            third, *late = cluster.others(old, newest)
            late_ids = [node.node_id for node in late]
            cluster.network.message_filter = lambda _, to, message: to not in late_ids or not has_entries(message)
            change(cluster, "12345")
            assert [node.raft.voters for node in late] == [ids("1234")] * 2
            old.kill()
            third.kill()
            cluster.network.message_filter = None
            assert cluster.wait_for_leader() is newest

    @pytest.mark.parametrize("seed", [0, pytest.param(1, marks=pytest.mark.campaign), *seeds(20, quick=2)[2:]])
    def test_the_voter_list_survives_crashes_and_snapshots_at_any_time(self, seed):
        crash_ms = 21 * seed
        with make_cluster(crash_ms, retain_entries=0, snapshot_entries=3) as cluster:
            cluster.settle()
            cluster.add_node()
            cluster.add_node()
            cluster.scheduler.after(1.0 + crash_ms / 1000, cluster.nodes["n2"].lose_power)
            cluster.scheduler.after(1.3 + crash_ms / 1000, cluster.nodes["n2"].start)
            cluster.scheduler.after(1.1 + crash_ms / 1000, cluster.nodes["n4"].restart)
            change(cluster, "12345")
            change(cluster, "345")
            cluster.wait(lambda: cluster.nodes["n2"].life == 2)
            for _ in range(2):
                leader = cluster.settle()
                for number in range(10):
                    cluster.wait_applied(leader.propose(b"%d" % number))
                assert voters_of(cluster) == {ids("345")}
                cluster.wait(lambda: all(node.status.base_index > 20 for node in cluster.nodes.values()))
                for node in cluster.nodes.values():
                    node.lose_power()
                for node in cluster.nodes.values():
                    node.start()


def has_entries(message: Message) -> bool:
    return isinstance(message, AppendEntries) and bool(message.entries)


class TestVoterChangesAcrossLeaderChanges:
    """Ongaro's schedule of 2015. Of four voters, the leader adds a fifth, and only that one hears of it. The next one
    adds a sixth to the same list, and commits with it and one more. Then the first two come back with the fourth voter.
    """

    @staticmethod
    def play(cluster: SimulatedCluster) -> None:
        first = cluster.settle()
        fifth, sixth = cluster.add_node(), cluster.add_node()
        gain_trust(cluster, first)
        fourth, *others = cluster.others(first, fifth, sixth)
        part = {first.node_id, fifth.node_id}
        cluster.network.message_filter = lambda sender, receiver, _: (sender in part) == (receiver in part)
        first.raft.propose_voters(ids("12345"))

        def passes(sender: str, receiver: str, message: Message) -> bool:
            """The fourth votes, but does not stand, and gets nothing."""
            if (sender in part) != (receiver in part) or (
                sender == fourth.node_id and isinstance(message, VoteRequest)
            ):
                return False
            return receiver != fourth.node_id or not isinstance(message, AppendEntries | CommitNotice)

        cluster.network.message_filter = passes
        cluster.wait(lambda: any(node.leads for node in others))
        second = next(node for node in others if node.leads)
        if second.raft.may_propose_voters:
            second.raft.propose_voters(ids("12346"))
        cluster.run_for(0.2)
        part.add(fourth.node_id)
        cluster.network.message_filter = lambda sender, receiver, _: (sender in part) == (receiver in part)
        term = second.raft.term
        cluster.wait(lambda: any(node.leads and node.raft.term > term for node in (first, fourth, fifth)))
        cluster.run_for(0.2)
        cluster.network.message_filter = None
        cluster.settle()

    @pytest.mark.parametrize("seed", range(3))
    def test_a_new_leader_commits_an_entry_of_its_term_before_changing_voters(self, seed):
        with make_cluster(seed, member_count=4) as cluster:
            self.play(cluster)
            assert voters_of(cluster) == {ids("12345")}

    @pytest.mark.parametrize("seed", range(3))
    @pytest.mark.interpreted
    def test_changing_voters_before_a_commit_in_the_new_term_would_lose_committed_entries(self, seed, monkeypatch):
        def has_committed_the_list(node: LeaderSide) -> bool:
            return node._leads and node._journal.durable_commit_index >= node._journal.newest_list.index

        monkeypatch.setattr(LeaderSide, "may_propose_voters", property(has_committed_the_list))
        monkeypatch.setattr(Invariants, "_voters_changed", lambda *_: None)
        with (
            make_cluster(seed, member_count=4) as cluster,
            pytest.raises(InvariantError, match="applied another entry"),
        ):
            self.play(cluster)
