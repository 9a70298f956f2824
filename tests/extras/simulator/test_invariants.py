"""What the simulator checks, while it happens and at the end, is seen when it goes wrong."""

import pytest

from raftbook.cluster.replication.journal import Journal
from raftbook.engine import Side, TimeInForce
from raftbook.engine.book.price_level import PriceLevel
from raftbook.engine.trading import matching
from raftbook.extras.simulator.world.cluster import SimulatedCluster
from raftbook.extras.simulator.world.invariants import InvariantError
from raftbook.extras.simulator.world.settings import ClusterSettings
from raftbook.vocabulary import RawRun, encode_command, encode_entry
from raftbook.vocabulary.commands import AddAsset, CancelOrder, Deposit, RaiseLevel, Tick
from raftbook.vocabulary.types import NEWEST_LEVEL, Number
from tests.engine.exchanges import limit
from tests.extras.simulator.markets import acme_cluster, execute

_read_journal = Journal.__init__


def _without_vote(journal, *read):
    _read_journal(journal, *read)
    journal._wal._state.voted_for = None


def _with_an_earlier_term(journal, *read):
    _read_journal(journal, *read)
    journal._wal._state.term -= 1


def _killed_while_entries_wait(cluster):
    """A follower that has voted, which is on its disk, and is killed while it writes something else."""
    leader = cluster.settle()
    follower = next(node for node in cluster.others(leader) if node.journal.voted_for == leader.node_id)
    follower.stall_disk()
    index = leader.propose(b"an entry")
    cluster.wait(lambda: follower.status.last_index == index)
    assert not follower.journal.is_durable
    follower.kill()
    return follower


@pytest.mark.interpreted  # It replaces a method of the journal.
@pytest.mark.parametrize("fault", [_without_vote, _with_an_earlier_term])
def test_a_node_that_forgets_a_synced_vote_on_restart_is_detected(fault, monkeypatch):
    with SimulatedCluster(seed=3) as cluster:
        follower = _killed_while_entries_wait(cluster)
        monkeypatch.setattr(Journal, "__init__", fault)
        with pytest.raises(InvariantError, match=f"{follower.node_id} forgot term 1 and its vote for"):
            follower.start()


def test_a_node_that_keeps_its_vote_on_restart_passes_the_check():
    with SimulatedCluster(seed=3) as cluster:
        follower = _killed_while_entries_wait(cluster)
        assert follower.start()
        cluster.settle()


def test_a_step_that_does_not_flush_the_transport_is_detected(monkeypatch):
    with SimulatedCluster(seed=3) as cluster:
        leader = cluster.settle()
        monkeypatch.setattr(type(leader.service.transport), "flush", lambda _: None)
        with pytest.raises(InvariantError, match="has not flushed its transport"):
            cluster.run_for(1.0)


def test_log_time_is_still_checked_when_a_node_has_taken_a_snapshot():
    """Its log has a new beginning then, without a list of voters."""
    with SimulatedCluster(seed=3, settings=ClusterSettings(snapshot_entries=3, retain_entries=0)) as cluster:
        cluster.checks.wrong_clocks = ("n1",)
        leader = cluster.settle()
        follower = cluster.others(leader)[0]
        follower.kill()
        for _ in range(10):
            cluster.wait_applied(leader.propose(b"entry"))
        cluster.run_for(1.0)
        follower.start()
        cluster.settle()
        assert follower.restored_at
        leader.propose(encode_entry(cluster.scheduler.time_ns + 10**12, []))
        with pytest.raises(InvariantError, match="log time is"):
            cluster.run_for(1.0)


def test_money_created_in_the_memory_of_one_node_is_detected_at_its_next_entry():
    with SimulatedCluster(seed=3) as cluster:
        leader = cluster.settle()
        deposit = Deposit("alice", "USD", Number(100, 0), "payment-1")
        raw_commands = [encode_command(command) for command in (RaiseLevel(NEWEST_LEVEL), AddAsset("USD", 2), deposit)]
        leader.submit(raw_commands)
        cluster.wait(lambda: all(node.state.exchange.balances("alice") for node in cluster.running))
        follower = cluster.others(leader)[0]
        follower.state.exchange.registry.accounts["alice"].balances["USD"].amount += 1
        leader.propose(encode_entry(cluster.scheduler.time_ns, []))
        with pytest.raises(AssertionError, match="deposits minus its withdrawals"):
            cluster.run_for(1.0)


# Commands that change on their way, and at the end nodes and clients that say something else than the log.


@pytest.fixture
def cluster():
    """A sell rests, and a part of it has traded."""
    with acme_cluster(seed=3) as cluster:
        leader = cluster.settle()
        assert execute(cluster, leader, limit("bob", "sell", Side.SELL, 100, 5)).accepted
        assert execute(cluster, leader, limit("alice", "buy", Side.BUY, 100, 2)).accepted
        cluster.settle()
        yield cluster


def test_a_correct_run_passes_the_final_checks(cluster):
    cluster.checks.finished()
    assert cluster.checks.events == {"instrument_added": 1, "order_accepted": 2, "trade": 1}


def propose_tick(cluster, origin, sequence):
    run = RawRun(origin, sequence, (encode_command(Tick()),))
    cluster.wait_for_leader().propose(encode_entry(cluster.scheduler.time_ns, [run]))
    cluster.run_for(1.0)


def number_twice(cluster):
    node = cluster.running[0]
    node.member.intake.last_sequence = 0
    node.enter([Tick()])
    node.member.intake.last_sequence = 0
    node.enter([Tick()])


def lead_together(cluster):
    leader = cluster.wait_for_leader()
    cluster.checks.leaders[leader.raft.term] = "n9"
    cluster.run_for(1.0)


def apply_something_else(cluster):
    index, decided = max(cluster.checks.decided.items())
    cluster.checks.decided[index] = decided._replace(term=99)


def flip_a_digest(cluster):
    cluster.checks.digests[3] = b"another"


def change_a_state(cluster):
    """The digests do not tell yet: they are of events, and no event has come from it so far."""
    cluster.running[1].state.exchange.registry.last_order_id ^= 1 << 40


def tell_another_index(cluster):
    answer = cluster.checks.answers[0]
    cluster.checks.answers[0] = answer.replaced(log_index=answer.log_index + 1)


def tell_of_no_submission(cluster):
    cluster.checks.answers.append(cluster.checks.answers[0].replaced(origin="n1.99"))


@pytest.mark.parametrize(
    ("lie", "seen"),
    [
        (lambda cluster: propose_tick(cluster, "n1.99", 1), "n1.99/1 at .* is not what anybody submitted"),
        (
            lambda cluster: propose_tick(cluster, "configuration", 2),
            "configuration/2 at .* is not what anybody submitted",
        ),
        (
            lambda cluster: propose_tick(cluster, cluster.wait_for_leader().member.origin, 2),
            "/2 at .* is not what anybody",
        ),
        (lead_together, "n9 and n. both lead term"),
        (apply_something_else, "another entry at"),
        (flip_a_digest, "the nodes had another digest at 3 than the log gives"),
        (change_a_state, "n2 has another state than the log gives"),
        (tell_another_index, "a client was told something else than the log says"),
        (tell_of_no_submission, "a client was told something else than the log says"),
    ],
)
def test_each_injected_invariant_violation_is_detected(cluster, lie, seen):
    with pytest.raises(InvariantError, match=seen):  # noqa: PT012 (some are seen at once, others at the end)
        lie(cluster)
        cluster.checks.finished()


@pytest.mark.interpreted
def test_a_matching_bug_on_all_nodes_is_detected_by_the_oracle(cluster, monkeypatch):
    monkeypatch.setattr(matching, "_can_fill", lambda *_: True)
    execute(cluster, cluster.running[0], limit("alice", "fok", Side.BUY, 100, 9, TimeInForce.FOK))
    cluster.settle()
    with pytest.raises(InvariantError, match="serial execution has another result"):
        cluster.checks.finished()


@pytest.mark.interpreted
def test_a_price_level_whose_total_differs_from_its_orders_is_detected(cluster, monkeypatch):
    remove = PriceLevel.remove

    def remove_order_alone(self, order):
        quantity = self.quantity
        remove(self, order)
        self.quantity = quantity

    monkeypatch.setattr(PriceLevel, "remove", remove_order_alone)
    execute(cluster, cluster.running[0], limit("bob", "another", Side.SELL, 100, 5))
    execute(cluster, cluster.running[0], CancelOrder("bob", None, "sell"))
    cluster.settle()
    with pytest.raises(AssertionError, match="the sums are those over its orders"):
        cluster.checks.finished()


@pytest.mark.interpreted
def test_a_node_that_alters_a_submitted_command_is_detected(monkeypatch):
    def without_own_time(command, not_after=None):
        return encode_command(command._replace(not_after=None), not_after)

    monkeypatch.setattr("raftbook.cluster.member.member.encode_command", without_own_time)
    with acme_cluster() as cluster, pytest.raises(InvariantError, match="is not what anybody submitted"):
        execute(cluster, cluster.wait_for_leader(), Tick(not_after=2**62))
