"""The laws of the intake: a state-based CRDT with bounds."""

from collections import Counter
from typing import TYPE_CHECKING

import pytest
from hypothesis import given
from hypothesis import strategies as st

from raftbook.cluster.intake import MAX_ARRIVALS, Intake, IntakeLimits
from raftbook.errors import BusyError
from raftbook.vocabulary import RawRun

if TYPE_CHECKING:
    from collections.abc import Iterator

WIDE = IntakeLimits()
ORIGINS = ("a", "b", "c")


def raw_of(origin: str, sequence: int) -> bytes:
    """What a dot stands for never varies: its origin made it."""
    return f"{origin}/{sequence}".encode()


def delta_of(origin: str, first: int, last: int) -> RawRun:
    return RawRun(origin, first, tuple(raw_of(origin, sequence) for sequence in range(first, last + 1)))


deltas = st.builds(
    lambda origin, first, count: delta_of(origin, first, first + count),
    st.sampled_from(ORIGINS),
    st.integers(1, 12),
    st.integers(0, 5),
)
watermarks = st.tuples(st.sampled_from(ORIGINS), st.integers(1, 15))
histories = st.lists(deltas | watermarks, max_size=25)


def replica(history: list[RawRun | tuple[str, int]]) -> Intake:
    """A node's intake that has seen this. Its own origin is another one than theirs."""
    intake = Intake("me", WIDE)
    for event in history:
        if isinstance(event, RawRun):
            intake.merge(event)
        else:
            intake.advance(*event)
    return intake


def absorb(intake: Intake, other: Intake) -> Intake:
    """Merge the whole state of `other` in: its vector and its submissions."""
    pending, vector = other.state()
    for origin, watermark in vector.items():
        intake.advance(origin, watermark)
    for origin, items in pending.items():
        for sequence, raw in items.items():
            intake.merge(RawRun(origin, sequence, (raw,)))
    return intake


def check(intake: Intake) -> None:
    """Counts and sizes are those of what is held."""
    pending, vector = intake.state()
    raws = [raw for items in pending.values() for raw in items.values()]
    assert len(intake) == len(raws)
    assert intake.size_bytes == sum(map(len, raws))
    assert all(sequence > vector.get(origin, 0) for origin, items in pending.items() for sequence in items)
    assert intake.origins() == sorted(pending)
    assert intake.oldest() == {origin: min(items) for origin, items in pending.items()}


class TestCrdtLaws:
    @given(histories, histories)
    def test_merging_is_commutative(self, one, other):
        forth = absorb(replica(one), replica(other))
        assert forth.state() == absorb(replica(other), replica(one)).state()
        check(forth)

    @given(histories, histories, histories)
    def test_merging_is_associative(self, one, two, three):
        left = absorb(absorb(replica(one), replica(two)), replica(three))
        right = absorb(replica(one), absorb(replica(two), replica(three)))
        assert left.state() == right.state()

    @given(histories)
    def test_merging_is_idempotent(self, history):
        intake = replica(history)
        before = intake.state()
        assert absorb(intake, replica(history)).state() == before
        assert absorb(intake, intake).state() == before

    @given(histories, st.randoms(use_true_random=False))
    def test_the_state_does_not_depend_on_the_order_or_repetition_of_updates(self, history, random):
        shuffled = history + random.choices(history, k=3) if history else []
        random.shuffle(shuffled)
        assert replica(shuffled).state() == replica(history).state()

    @given(histories, histories, st.integers(1, 4), st.integers(1, 40))
    def test_merging_the_state_in_small_deltas_equals_merging_it_at_once(self, ours, theirs, max_items, max_bytes):
        sender, whole, in_pieces = replica(theirs), replica(ours), replica(ours)
        _, vector = sender.state()
        for receiver in (whole, in_pieces):
            for origin, watermark in vector.items():
                receiver.advance(origin, watermark)
        absorb(whole, sender)
        known: dict[str, int] = {}
        while pieces := sender.delta(known, max_items, max_bytes):
            assert sum(len(piece.raw_commands) for piece in pieces) <= max_items
            for piece in pieces:
                in_pieces.merge(piece)
                known[piece.origin] = piece.first_sequence + len(piece.raw_commands) - 1
        assert in_pieces.state() == whole.state()

    @given(histories, watermarks, histories)
    def test_an_executed_submission_never_becomes_pending_again(self, before, done, after):
        intake = replica(before)
        origin, watermark = done
        intake.advance(origin, watermark)
        for event in after:
            intake.merge(event) if isinstance(event, RawRun) else intake.advance(*event)
        pending, vector = intake.state()
        assert vector[origin] >= watermark
        assert all(sequence > watermark for sequence in pending.get(origin, ()))
        check(intake)

    @given(histories)
    def test_peers_cannot_change_local_submissions(self, history):
        intake = Intake("a", WIDE)
        intake.submit([("account", raw_of("a", sequence)) for sequence in (1, 2)])
        for event in history:
            if isinstance(event, RawRun):
                intake.merge(event)
        assert intake.state()[0]["a"] == {1: raw_of("a", 1), 2: raw_of("a", 2)}


class TestLocalSubmissions:
    @given(st.lists(st.integers(0, 5), max_size=10))
    def test_local_submissions_are_numbered_consecutively_in_arrival_order(self, counts):
        intake = Intake("a", WIDE)
        expected: list[bytes] = []
        for count in counts:
            raws = [b"%d" % (len(expected) + number) for number in range(count)]
            assert intake.submit([("account", raw) for raw in raws]) == len(expected) + 1
            expected += raws
        assert intake.last_sequence == len(expected)
        assert list(intake.run("a", 1, 10**6, 10**6)) == expected

    @given(
        st.lists(
            st.tuples(
                st.lists(st.tuples(st.sampled_from("xyz"), st.binary(max_size=8)), max_size=6), st.integers(0, 20)
            ),
            max_size=20,
        )
    )
    def test_a_local_submit_is_all_or_nothing_and_respects_the_limits(self, rounds):
        limits = IntakeLimits(max_items=8, max_bytes=20, account_max_items=4)
        intake = Intake("a", limits)
        held: dict[int, tuple[str, bytes]] = {}
        for submissions, watermark in rounds:
            items = [*held.values(), *submissions]
            accounts = Counter(account for account, _raw in items)
            fits = (
                len(items) <= 8
                and sum(len(raw) for _account, raw in items) <= 20
                and all(accounts[account] <= 4 for account, _raw in submissions)
            )
            before = intake.state()
            if fits:
                first = intake.submit(submissions)
                held.update(enumerate(submissions, first))
            else:
                with pytest.raises(BusyError):
                    intake.submit(submissions)
                assert intake.state() == before
            intake.advance("a", min(watermark, intake.last_sequence))
            held = {sequence: item for sequence, item in held.items() if sequence > watermark}
            assert intake.state()[0].get("a", {}) == {sequence: raw for sequence, (_account, raw) in held.items()}
            check(intake)

    def test_a_full_intake_names_the_exceeded_limit(self):
        intake = Intake("a", IntakeLimits(max_items=2, max_bytes=100, account_max_items=1))
        intake.submit([("x", b"1")])
        with pytest.raises(BusyError, match="account x"):
            intake.submit([("x", b"2")])
        with pytest.raises(BusyError, match="1 submissions are waiting"):
            intake.submit([("y", b"2"), ("z", b"3")])
        with pytest.raises(BusyError, match="1 bytes of submissions are waiting"):
            intake.submit([("y", b"2" * 100)])


class TestSubmissionsFromPeers:
    @given(st.lists(deltas, max_size=30))
    def test_submissions_from_peers_never_exceed_the_intake_limits(self, offered):
        limits = IntakeLimits(peer_max_items=6, peer_max_bytes=20)
        intake = Intake("me", limits)
        for delta in offered:
            before, _ = intake.state()
            taken = intake.merge(delta)
            after, _ = intake.state()
            new = after.get(delta.origin, {}).keys() - before.get(delta.origin, {}).keys()
            offered_now = range(delta.first_sequence, delta.first_sequence + len(delta.raw_commands))
            # One may have made room for another, and have been taken again.
            assert taken >= len(new)
            assert new <= set(offered_now)
            assert len(intake) <= 6
            assert intake.size_bytes <= 20
            check(intake)
        for origin in ORIGINS:
            intake.advance(origin, 100)
        assert (len(intake), intake.size_bytes) == (0, 0)
        assert intake.merge(delta_of("a", 101, 102)) == 2

    def test_local_clients_can_submit_while_the_quota_for_peers_is_full(self):
        intake = Intake("me", IntakeLimits(max_items=1, peer_max_items=1))
        assert intake.merge(delta_of("a", 1, 5)) == 1
        intake.submit([("x", b"1")])
        assert len(intake) == 2


class TestReadingPendingSubmissions:
    def test_out_of_order_arrival_does_not_lower_the_highest_known_sequence_number(self):
        intake = replica([delta_of("a", 3, 4), delta_of("a", 1, 2)])
        assert intake.newest() == {"a": 4}
        assert intake.delta({"a": 2}, 10, 1000) == [delta_of("a", 3, 4)]

    def test_reading_consecutive_submissions_stops_at_a_gap_or_a_limit(self):
        intake = replica([delta_of("a", 1, 3), delta_of("a", 5, 6)])
        assert len(intake.run("a", 1, 100, 1000)) == 3
        assert len(intake.run("a", 1, 2, 1000)) == 2
        assert len(intake.run("a", 1, 100, 7)) == 2
        assert len(intake.run("a", 1, 100, 1)) == 1
        assert intake.run("a", 4, 100, 1000) == ()
        assert intake.run("z", 1, 100, 1000) == ()

    def test_a_gossip_delta_includes_submissions_that_follow_a_sequence_gap(self):
        intake = replica([delta_of("a", 5, 6)])
        assert intake.delta({}, 10, 1000) == [delta_of("a", 5, 6)]
        assert intake.delta({"a": 6}, 10, 1000) == []

    def test_building_a_delta_does_not_scan_submissions_that_the_receiver_has(self):
        """`delta` is asked for at every step of a node, whatever waits to be executed."""

        class LookedThrough(dict[int, bytes]):
            def __iter__(self) -> Iterator[int]:
                raise AssertionError("O(pending)")

        intake = Intake("n1")
        intake.submit([("", b"own")] * 5)
        intake.merge(delta_of("a", 1, 5))
        intake._pending = {origin: LookedThrough(pending) for origin, pending in intake._pending.items()}
        assert intake.delta({"n1": 5, "a": 5}, 10, 1000) == []
        assert intake.delta({"n1": 5, "a": 4}, 10, 1000) == [delta_of("a", 5, 5)]


class TestEvictionWhenFull:
    """Found by the simulator: the leader's intake was full of later submissions, and never took the one before them."""

    def test_a_full_intake_evicts_later_submissions_to_fill_a_sequence_gap(self):
        intake = Intake("me", IntakeLimits(peer_max_items=4))
        intake.merge(delta_of("a", 3, 6))
        assert intake.merge(delta_of("a", 1, 2)) == 2
        held, _ = intake.state()
        assert sorted(held["a"]) == [1, 2, 3, 4]
        assert intake.run("a", 1, 10, 1000) == tuple(raw_of("a", sequence) for sequence in (1, 2, 3, 4))
        assert intake.delta({"a": 4}, 10, 1000) == [], "what was left out is not there to be passed on"

    def test_a_full_intake_evicts_blocked_submissions_to_admit_executable_ones(self):
        intake = Intake("me", IntakeLimits(peer_max_items=4))
        intake.merge(delta_of("a", 3, 6))
        assert intake.merge(delta_of("b", 1, 2)) == 2
        held, _ = intake.state()
        assert sorted(held["b"]) == [1, 2]
        assert sorted(held["a"]) == [3, 4]
        assert [delta.first_sequence for delta in intake.delta({}, 10, 1000)] == [3, 1]

    def test_a_full_intake_keeps_executable_submissions_and_refuses_new_arrivals(self):
        intake = Intake("me", IntakeLimits(peer_max_items=4))
        intake.merge(delta_of("a", 1, 4))
        assert intake.merge(delta_of("b", 1, 2)) == 0
        assert intake.merge(delta_of("a", 5, 6)) == 0
        held, _ = intake.state()
        assert sorted(held["a"]) == [1, 2, 3, 4]
        intake.advance("a", 2)
        assert intake.merge(delta_of("b", 1, 2)) == 2

    def test_at_the_byte_limit_an_earlier_submission_evicts_later_submissions(self):
        intake = Intake("me", IntakeLimits(peer_max_bytes=12))
        intake.merge(delta_of("a", 3, 6))
        assert intake.size_bytes == 12
        assert intake.merge(delta_of("a", 2, 2)) == 1
        assert intake.size_bytes <= 12
        assert 2 in intake.state()[0]["a"]

    @given(st.lists(deltas | watermarks, max_size=40))
    def test_item_and_byte_counts_stay_correct_under_eviction(self, history):
        intake = Intake("me", IntakeLimits(peer_max_items=5))
        for step in history:
            if isinstance(step, RawRun):
                intake.merge(step)
            else:
                intake.advance(*step)
            held, _ = intake.state()
            items = [raw for pending in held.values() for raw in pending.values()]
            assert len(intake) == len(items) <= 5
            assert intake.size_bytes == sum(map(len, items))
            intake.delta({}, 100, 10_000)

    @given(st.lists(deltas | watermarks | st.integers(1, 3), max_size=40))
    def test_the_arrival_counter_rises_with_every_new_submission(self, history):
        intake = Intake("me", IntakeLimits(peer_max_items=5))
        taken, dots = intake.taken, set()
        for step in history:
            if isinstance(step, RawRun):
                intake.merge(step)
            elif isinstance(step, int):
                intake.submit([("x", b"")] * step)
            else:
                intake.advance(*step)
            held, _ = intake.state()
            before, dots = dots, {(origin, sequence) for origin, items in held.items() for sequence in items}
            assert intake.taken > taken or dots <= before
            taken = intake.taken


@pytest.mark.parametrize("limit", ["max_items", "max_bytes", "account_max_items"])
def test_a_full_bulk_queue_does_not_block_ordinary_submissions(limit):
    intake, one = Intake("me", IntakeLimits(peer_max_items=1, **{limit: 2})), [("alice", b"x")]
    intake.submit(one * 2, intake.batch_origin)
    with pytest.raises(BusyError):
        intake.submit(one, intake.batch_origin)
    assert intake.delta({}, 10, 10) == [RawRun("me-batch", 1, (b"x", b"x"))]
    assert intake.submit(one * 2) == 1
    assert intake.merge(delta_of("a", 1, 1)) == 1
    intake.advance(intake.batch_origin, 1)
    assert intake.submit(one, intake.batch_origin) == 3


def test_the_intake_tracks_the_highest_sequence_number_per_origin():
    intake = replica([delta_of("a", 1, 1), delta_of("b", 2, 3), ("c", 4), delta_of("c", 5, 5)])
    intake.submit([("x", b"1")] * 2)
    intake.submit([("x", b"123")], intake.batch_origin)
    assert intake.newest() == {"a": 1, "c": 5, "me": 2, "me-batch": 1}
    assert intake.last_sequences == {"me": 2, "me-batch": 1}
    assert intake.merge(delta_of("me", 3, 3)) == intake.merge(delta_of("a", 1, 1)) == 0
    assert list(intake.arrivals) == [("a", 1), ("b", 3), ("c", 5), ("me", 2), ("me-batch", 1)]
    assert intake.taken == 7
    check(intake)


@pytest.mark.parametrize(("max_items", "max_bytes", "counts"), [(2, 99, [2]), (3, 99, [2, 1]), (9, 6, [2])])
def test_the_size_limits_of_a_delta_apply_across_all_origins(max_items, max_bytes, counts):
    intake = replica([delta_of(origin, 1, 2) for origin in ORIGINS])
    assert [len(run.raw_commands) for run in intake.delta({}, max_items, max_bytes)] == counts


@pytest.mark.parametrize(("max_bytes", "counts"), [(5, [1, 1]), (7, [2, 1]), (12, [2, 2]), (13, [2, 2, 1])])
def test_a_gossip_delta_exceeds_its_byte_limit_by_at_most_one_command(max_bytes, counts):
    intake = replica([delta_of(origin, 1, 2) for origin in ORIGINS])
    assert [len(run.raw_commands) for run in intake.delta({}, 99, max_bytes)] == counts


def test_a_delta_omits_submissions_that_are_executed_or_known_to_the_receiver():
    intake = replica([delta_of("a", 1, 2), delta_of("b", 1, 3), ("b", 1), delta_of("b", 5, 5)])
    assert intake.delta({"a": 2}, 9, 99) == [delta_of("b", 2, 3)]
    assert intake.delta({"a": 2, "b": 3}, 9, 99) == [delta_of("b", 5, 5)]


@pytest.mark.parametrize(
    ("held", "offered", "kept"),
    [
        ([delta_of("a", 2, 5)], delta_of("b", 1, 1), {"a": [2, 3], "b": [1]}),
        ([("a", 1), delta_of("a", 2, 5)], delta_of("b", 1, 1), {"a": [2, 3, 4, 5]}),
        ([("a", 1), delta_of("a", 3, 6)], delta_of("b", 9, 9), {"a": [3, 4], "b": [9]}),
        ([delta_of("a", 2, 5)], delta_of("a", 6, 6), {"a": [2, 3, 4, 5]}),
        ([delta_of("a", 1, 3), delta_of("a", 6, 6)], delta_of("a", 4, 4), {"a": [1, 2, 3, 4]}),
        ([delta_of("a", 1, 2), delta_of("b", 2, 3)], delta_of("a", 3, 3), {"a": [1, 2, 3], "b": [2]}),
        ([delta_of("a", 2, 3), delta_of("b", 2, 3)], delta_of("a", 4, 4), {"a": [2, 3, 4], "b": [2]}),
        ([delta_of("a", 1, 3), delta_of("b", 2, 2)], delta_of("a", 4, 4), {"a": [1, 2, 3, 4]}),
    ],
)
def test_a_full_intake_evicts_only_submissions_that_cannot_execute_yet(held, offered, kept):
    intake = Intake("me", IntakeLimits(peer_max_items=4))
    for step in (*held, offered):
        intake.merge(step) if isinstance(step, RawRun) else intake.advance(*step)
    assert {origin: sorted(items) for origin, items in intake.state()[0].items()} == kept


def test_a_merge_stops_at_the_first_command_that_does_not_fit():
    intake = Intake("me", IntakeLimits(peer_max_bytes=3))
    assert intake.merge(RawRun("a", 1, (b"1", b"long", b"3"))) == 1


@pytest.mark.parametrize(
    ("limit", "text"),
    [
        ("max_items", "1 submissions are waiting to be ordered on this node, which is its limit"),
        ("max_bytes", "1 bytes of submissions are waiting to be ordered on this node, which is its limit"),
        ("account_max_items", "1 submissions of account x are waiting to be ordered, which is the limit"),
    ],
)
def test_a_busy_error_names_the_limit_and_advises_a_retry(limit, text):
    intake = Intake("me", IntakeLimits(**{limit: 1}))
    intake.submit([("x", b"1")])
    with pytest.raises(BusyError, match=f"^{text}; try again shortly$"):
        intake.submit([("x", b"2")])


def test_the_record_of_submission_arrival_order_has_a_bounded_length():
    assert Intake("me").arrivals.maxlen == MAX_ARRIVALS


def test_a_merge_adds_only_submissions_that_are_neither_executed_nor_already_pending():
    assert replica([("a", 1), delta_of("a", 2, 2)]).merge(delta_of("a", 1, 3)) == 1


def test_an_executed_submission_frees_its_bytes_and_its_account_quota():
    intake = Intake("me", IntakeLimits(account_max_items=2))
    for watermark in (2, 4):
        intake.submit([("x", b"1")])
        intake.submit([("x", b"23")])
        assert intake.size_bytes == 3
        intake.advance("me", watermark)


def test_the_executed_sequence_number_never_decreases():
    intake = Intake("me")
    intake.submit([("x", b"1")] * 3)
    for watermark in (2, 1):
        intake.advance("me", watermark)
        assert (len(intake), intake.state()[1]) == (1, {"me": 2})


def test_the_oldest_submission_is_found_by_sequence_and_not_by_arrival():
    assert replica([delta_of("a", 2, 2), delta_of("a", 1, 1)]).oldest() == {"a": 1}
