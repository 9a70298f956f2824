"""What of a leader's message reaches the core, against Raft's own rule on plain lists."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from raftbook.cluster.replication.guard import Conflict, KnownLeader, Mismatch, Verified, log_conflict, log_is_current
from raftbook.cluster.replication.journal import NO_OP_COMMAND, REGULAR_COMMAND, Journal
from raftbook.cluster.replication.storage.write_ahead_log import Identity, WriteAheadLog
from raftbook.extras.simulator.world.disk import SimulatedDisk


def entries(text: str) -> list[tuple[int, bytes]]:
    """`1a 2-`: an entry of term 1 with the command a, and a no-op of term 2."""
    return [
        (int(term), NO_OP_COMMAND if name == "-" else REGULAR_COMMAND + name.encode()) for term, name in text.split()
    ]


def log_of(held: list[tuple[int, bytes]], *, committed: int = 0, base: int = 0) -> Journal:
    log = Journal(*WriteAheadLog.open(SimulatedDisk(), Identity("test", "n1")))
    for index, (term, command) in enumerate(held, 1):
        log.add(command, index, term)
    log.committed(committed)
    log.compact(base)
    return log


def compared(text: str, **state: int) -> KnownLeader:
    """With a leader that has shown all of this log."""
    comparison = KnownLeader(log_of(entries(text), **state), "n2", 9)
    assert isinstance(comparison.review_append((0, 0), 0, entries(text)), Verified)
    return comparison


def test_new_entries_are_appended_after_the_last_entry():
    review = compared("1a 1b").review_append((2, 1), 1, entries("1c 2d"))
    assert review == Verified(4, 1, (2, 1), [(b"\0c", 3, 1), (b"\0d", 4, 2)])


def test_entries_already_in_the_log_are_not_rewritten():
    assert compared("1a 1b 1c 1d 1e").review_append((1, 1), 5, entries("1b 1c")) == Verified(3, 3, (5, 1), [])


def test_an_overlapping_append_adds_only_the_new_entries():
    review = compared("1a 1b 1c").review_append((1, 1), 0, entries("1b 1c 1d"))
    assert review == Verified(4, 0, (3, 1), [(b"\0d", 4, 1)])


def test_a_term_conflict_replaces_all_entries_from_that_index_on():
    comparison = KnownLeader(log_of(entries("1a 1b 2c 2d"), committed=2), "n2", 3)
    assert comparison.review_append((1, 1), 2, entries("1b 3-")) == Verified(3, 2, (2, 1), [(NO_OP_COMMAND, 3, 3)])


def test_a_heartbeat_confirms_a_log_match_only_up_to_its_previous_index():
    assert compared("1a 1b 1c").review_append((1, 1), 3, ()) == Verified(1, 1, (3, 1), [])


@pytest.mark.parametrize("previous", [(6, 2), (5, 3), (900, 3)])
def test_a_follower_asks_a_new_leader_to_resend_from_its_last_committed_command(previous):
    comparison = KnownLeader(log_of(entries("1- 1a 1b 2- 2c 2d"), committed=4), "n2", 3)
    assert comparison.review_append(previous, 4, ()) == Mismatch(3)


def test_a_follower_with_a_compacted_log_asks_for_entries_after_its_commit_index():
    comparison = KnownLeader(log_of(entries("1a 1b 2- 2c"), committed=3, base=2), "n2", 3)
    assert comparison.review_append((4, 2), 4, ()) == Mismatch(4)


def test_an_append_that_overlaps_compacted_entries_is_accepted():
    comparison = compared("1a 1b 2c 3d", committed=3, base=3)
    assert comparison.review_append((1, 1), 4, entries("1b")) == Verified(2, 2, (4, 3), [])
    assert comparison.review_append((2, 1), 5, entries("2c 3d 4e")) == Verified(5, 5, (4, 3), [(b"\0e", 5, 4)])


@pytest.mark.parametrize(
    ("previous", "sent", "at"),
    [
        pytest.param((3, 2), "", 3, id="another term before the entries"),
        pytest.param((2, 1), "2c", 3, id="another term in the entries"),
        pytest.param((2, 1), "1x", 3, id="the same term and other commands"),
        pytest.param((2, 1), "1c 1x", 4, id="the same, though not committed"),
        pytest.param((0, 0), "1a", 2, id="a log that ends in what a snapshot covers"),
    ],
)
def test_an_append_that_contradicts_committed_entries_is_a_conflict(previous, sent, at):
    comparison = KnownLeader(log_of(entries("1a 1b 1c 1d"), committed=3, base=2), "n2", 3)
    assert comparison.review_append((0, 0), 9, ()) == Verified(0, 0, (4, 1), []), "this heartbeat fits every log"
    assert comparison.review_append(previous, 9, entries(sent)) == Conflict(at)


def test_a_snapshot_that_contradicts_committed_entries_is_a_conflict():
    comparison = KnownLeader(log_of(entries("1a 1b 1c"), committed=2), "n2", 3)
    assert comparison.review_snapshot(2, 2) == Conflict(2)
    assert [comparison.review_snapshot(*snapshot) for snapshot in ((1, 1), (2, 1), (3, 1))] == [True, False, False]


TERMS = st.lists(st.integers(1, 3), max_size=6)


@given(TERMS, TERMS, TERMS, st.data())
def test_a_follower_accepts_only_a_log_that_extends_its_committed_entries(shared, own, other, data):
    """Two logs part after `shared`. Their terms may coincide afterwards, as those of two clusters do."""

    def continued(log, terms, name):
        floor = log[-1][0] if log else 1
        return log + [(max(floor, term), REGULAR_COMMAND + name + b"%d" % n) for n, term in enumerate(sorted(terms))]

    common = continued([], shared, b"s")
    held, leaders = continued(common, own, b"o"), [*continued(common, other, b"l"), (4, NO_OP_COMMAND)]
    committed = data.draw(st.integers(0, len(held)))
    log = log_of(held, committed=committed, base=data.draw(st.integers(0, max(0, committed - 1))))
    comparison, index, count = KnownLeader(log, "n2", 4), len(leaders) - 1, data.draw(st.integers(1, 8))
    while index < len(leaders):
        sent = leaders[index : index + count]
        review = comparison.review_append((index, leaders[index - 1][0] if index else 0), 0, sent)
        if isinstance(review, Conflict):
            break
        if isinstance(review, Mismatch):
            assert review.next_index <= index
            index = review.next_index - 1
            continue
        assert review.previous[0] >= committed
        assert review.verified_index == index + len(sent)
        held = held[: review.previous[0]] + [(term, command) for command, _, term in review.entries]
        assert held[: review.verified_index] == leaders[: review.verified_index]
        if review.previous[0] < log.last_index:
            log.delete_from_offset(review.previous[0] + 1 - log.base_index)
        for entry in review.entries:
            log.add(*entry)
        index = review.verified_index
    one_term_two_entries = bool(own) and continued(common, own, b"o")[len(common)][0] == leaders[len(common)][0]
    assert isinstance(review, Conflict) == (committed > len(common) or one_term_two_entries)
    assert isinstance(review, Conflict) or held == leaders


@pytest.mark.parametrize(
    ("last_index", "last_term", "is_current"),
    [(3, 2, True), (4, 2, True), (2, 2, False), (1, 3, True), (9, 1, False)],
)
def test_candidate_logs_are_compared_by_term_and_then_by_length(last_index, last_term, is_current):
    assert log_is_current(log_of(entries("1a 2b 2c")), last_index, last_term) is is_current


def test_a_log_conflict_error_tells_the_operator_what_to_do():
    assert str(log_conflict("The logs differ")).endswith(
        "of this name. This node stops and keeps its log. Compare the folders with `raftbook log dump`; "
        "stop the nodes that have the wrong log, and rebuild them with `raftbook node rebuild`"
    )
