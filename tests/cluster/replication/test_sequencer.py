"""The leader's packing: each dot once in a term, in sequence, fairly, within the limits."""

from collections import Counter
from types import SimpleNamespace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from raftbook.cluster.intake import Intake
from raftbook.cluster.member.gossip import Gossip
from raftbook.cluster.replication.sequencer import Sequencer, SequencerLimits
from raftbook.vocabulary import RawRun
from raftbook.vocabulary.command_bytes import MAX_COMMAND_BYTES


def offer(intake: Intake, origin: str, *raws: bytes, first: int = 1) -> None:
    intake.merge(RawRun(origin, first, raws))


def leader(limits: SequencerLimits | None = None, **watermarks: int) -> Sequencer:
    sequencer = Sequencer(limits or SequencerLimits())
    assert sequencer.begin(1, watermarks)
    return sequencer


def test_pending_submissions_are_packed_into_one_entry():
    intake = Intake("me")
    offer(intake, "a", b"1", b"2")
    offer(intake, "b", b"3")
    assert leader().pack(intake, 0) == [RawRun("a", 1, (b"1", b"2")), RawRun("b", 1, (b"3",))]


def test_each_submission_is_proposed_once_per_term():
    intake = Intake("me")
    sequencer = leader()
    offer(intake, "a", b"1")
    assert sequencer.pack(intake, 0) == [RawRun("a", 1, (b"1",))]
    assert sequencer.pack(intake, 1) == []
    offer(intake, "a", b"2", first=2)
    assert sequencer.pack(intake, 1) == [RawRun("a", 2, (b"2",))]


def test_a_new_term_resumes_after_the_last_executed_submission():
    intake = Intake("me")
    offer(intake, "a", b"1", b"2", b"3")
    sequencer = leader()
    sequencer.pack(intake, 0)
    assert not sequencer.begin(1, {"a": 1})
    assert sequencer.pack(intake, 0) == []
    assert sequencer.begin(2, {"a": 1})
    assert sequencer.pack(intake, 0) == [RawRun("a", 2, (b"2", b"3"))]


def test_submissions_after_a_sequence_gap_wait_until_it_is_filled():
    intake = Intake("me")
    offer(intake, "a", b"2", first=2)
    sequencer = leader()
    assert sequencer.pack(intake, 0) == []
    offer(intake, "a", b"1")
    assert sequencer.pack(intake, 0) == [RawRun("a", 1, (b"1", b"2"))]


def test_the_sequencer_builds_no_entry_while_too_many_entries_are_uncommitted():
    intake = Intake("me")
    offer(intake, "a", b"1")
    sequencer = leader(SequencerLimits(max_in_flight=2))
    assert sequencer.pack(intake, 2) == []
    assert sequencer.pack(intake, 1) != []


def test_an_oversized_command_gets_its_own_entry():
    intake = Intake("me")
    offer(intake, "a", b"small")
    offer(intake, "b", b"x" * 1000, b"small")
    sequencer = leader(SequencerLimits(max_entry_bytes=100))
    assert sequencer.pack(intake, 0) == [RawRun("a", 1, (b"small",))]
    assert sequencer.pack(intake, 0) == [RawRun("b", 1, (b"x" * 1000,))]
    assert sequencer.pack(intake, 0) == [RawRun("b", 2, (b"small",))]


def test_a_busy_origin_does_not_starve_other_origins():
    intake = Intake("me")
    offer(intake, "busy", *[b"x"] * 1000)
    for origin in ("a", "c", "z"):
        offer(intake, origin, *[b"y"] * 20)
    sequencer = leader(SequencerLimits(max_entry_commands=10))
    firsts = [sequencer.pack(intake, 0)[0].origin for _ in range(8)]
    assert firsts == ["busy", "c", "z", "a"] * 2


def piled_up(*origins):
    """An intake in which one command of each of these origins has arrived, in this order."""
    intake, counts = Intake("me"), Counter()
    for origin in origins:
        counts[origin] += 1
        intake.submit([("ann", b"x")]) if origin == "me" else offer(intake, origin, b"x", first=counts[origin])
    return intake


def packed(sequencer, intake):
    entries = iter(lambda: sequencer.pack(intake, 0), [])
    return [[run.origin for run in entry for _ in run.raw_commands] for entry in entries]


def test_a_new_leader_packs_its_backlog_in_arrival_order():
    intake = piled_up("z", "me", "a", "z", "z", "me")
    assert packed(leader(SequencerLimits(max_entry_commands=4)), intake) == [["z", "me", "a", "z"], ["z", "me"]]
    assert packed(leader(z=2), intake) == [["me", "a", "z", "me"]]


def test_a_leader_that_regains_its_majority_packs_the_backlog_in_arrival_order():
    sequencer = leader()
    assert sequencer.pack(Intake("me"), 0) == []
    sequencer.has_paused = True
    assert packed(sequencer, piled_up("z", "me", "a", "z")) == [["z", "me", "a", "z"]]


def test_a_flood_of_commands_from_one_node_does_not_block_other_nodes():
    entries = packed(leader(SequencerLimits(max_in_flight=2, max_entry_commands=2)), piled_up(*"zzzz", "a"))
    assert entries[:2] == [["z", "z"], ["a", "z"]]


def test_the_sequencer_turns_to_round_robin_after_an_entry_hits_the_work_limit():
    intake, sequencer = piled_up(*"zzzz", "a"), leader(SequencerLimits(max_entry_commands=2))
    sequencer.pack(intake, 0)
    sequencer.was_cut(1)
    sequencer.restart_if_due({"z": 1}, 0)
    assert packed(sequencer, intake)[1] == ["a", "z"]


@given(
    st.dictionaries(st.sampled_from("abcdef"), st.lists(st.binary(min_size=1, max_size=40), max_size=30)),
    st.integers(1, 20),
    st.integers(1, 100),
)
def test_the_sequencer_packs_each_command_once_and_in_order_within_the_entry_size_limits(
    offered, max_commands, max_bytes
):
    intake = Intake("me")
    for origin, raws in offered.items():
        offer(intake, origin, *raws)
    sequencer = leader(SequencerLimits(max_entry_commands=max_commands, max_entry_bytes=max_bytes))
    packed: dict[str, list[bytes]] = {origin: [] for origin in offered}
    while runs := sequencer.pack(intake, 0):
        commands = [raw for run in runs for raw in run.raw_commands]
        assert len(commands) <= max_commands
        assert sum(map(len, commands)) <= max_bytes or len(commands) == 1
        assert len({run.origin for run in runs}) == len(runs)
        for run in runs:
            assert run.first_sequence == len(packed[run.origin]) + 1
            packed[run.origin] += run.raw_commands
    assert packed == offered


def test_log_entries_temporarily_shrink_after_one_hits_the_work_limit():
    intake, sequencer = Intake("me"), leader(SequencerLimits(max_entry_commands=2000))
    offer(intake, "a", *[b"1"] * 3000)
    sequencer.was_cut(200)
    for executed, size in ((200, 400), (600, 2000)):
        sequencer.restart_if_due({"a": executed}, 0)
        assert sequencer.pack(intake, 0) == [RawRun("a", executed + 1, (b"1",) * size)]


def test_a_later_order_overtakes_a_bulk_batch_on_its_way_to_the_log():
    follower, intake, sequencer = Intake("n2"), Intake("n1"), leader()
    gossip = Gossip(follower)
    gossip.connected("n1")
    follower.submit([("maker", bytes(MAX_COMMAND_BYTES))] * 10_000, follower.batch_origin)
    for later in ([], [("alice", b"order")]):
        follower.submit(later)
        for _, deltas in gossip.due("n1"):
            for delta in deltas:
                intake.merge(delta)
        runs = sequencer.pack(intake, 0)
        assert sum(len(raw) for run in runs for raw in run.raw_commands) <= SequencerLimits().max_entry_bytes
    assert len(intake) == 10_001
    assert runs[0] == RawRun("n2", 1, (b"order",))


def running(**limits):
    """A leader that has no backlog, and its intake."""
    intake, sequencer = Intake("me"), leader(SequencerLimits(**limits))
    assert sequencer.pack(intake, 0) == []
    return sequencer, intake


@pytest.mark.parametrize("limit", ["max_entry_commands", "max_entry_bytes"])
def test_log_entries_normally_take_commands_from_each_node_in_round_robin_order(limit):
    sequencer, intake = running(**{limit: 3})
    for origin, count in (("c", 3), ("b", 1), ("A", 1), ("d", 2)):
        offer(intake, origin, *[b"x"] * count)
    assert packed(sequencer, intake) == [["A", "b", "c"], ["c", "c", "d"], ["d"]]
    for origin, first in (("b", 2), ("A", 2)):
        offer(intake, origin, b"x", first=first)
    assert packed(sequencer, intake) == [["A", "b"]]


def test_a_command_that_does_not_fit_waits_for_the_next_log_entry():
    sequencer, intake = running(max_entry_bytes=3)
    for origin, raw in (("a", b"x"), ("b", b"large"), ("c", b"xx")):
        offer(intake, origin, raw)
    assert packed(sequencer, intake) == [["a", "c"], ["b"]]


def test_a_backlog_fills_each_entry_to_its_last_byte():
    assert packed(leader(SequencerLimits(max_entry_bytes=3)), piled_up(*"zazaz")) == [[*"zaz"], [*"az"]]


def test_a_small_backlog_is_proposed_in_arrival_order():
    limits = SequencerLimits(max_in_flight=2, max_entry_commands=2)
    assert packed(leader(limits), piled_up(*"zzza")) == [["z", "z"], ["z", "a"]]


def test_round_robin_ordering_continues_after_an_idle_pause():
    sequencer, intake = running()
    sequencer.has_paused = True
    assert sequencer.pack(intake, 0) == []
    assert packed(sequencer, piled_up(*"za")) == [["a", "z"]]


def test_pipelining_pauses_after_an_entry_hits_the_work_limit():
    sequencer, intake = running(max_entry_commands=1)
    offer(intake, "a", b"1", b"2", b"3")
    packed(sequencer, intake)
    sequencer.was_cut(0)
    sequencer.restart_if_due({}, in_flight=1)
    assert sequencer.pack(intake, 0) == []
    sequencer.restart_if_due({}, in_flight=0)
    assert [sequencer.pack(intake, in_flight) for in_flight in (0, 1)] == [[RawRun("a", 1, (b"1",))], []]
    sequencer.restart_if_due({"a": 1}, in_flight=0)
    assert sequencer.pack(intake, 0) == [RawRun("a", 2, (b"2",))]
    sequencer.restart_if_due({"a": 1}, in_flight=0)
    assert sequencer.pack(intake, 1) == [RawRun("a", 3, (b"3",))]


def test_a_new_term_resets_sequencer_throttling():
    sequencer, intake = leader(), piled_up(*"zaz")
    sequencer.was_cut(0)
    sequencer.restart_if_due({}, 0)
    assert packed(sequencer, intake) == [[*"zza"]]
    sequencer.begin(2, {})
    assert [run.origin for run in sequencer.pack(intake, 1)] == [*"zaz"]


def test_round_robin_over_a_large_backlog_starts_with_the_oldest_command():
    sequencer = leader(SequencerLimits(max_in_flight=1, max_entry_commands=2), z=1)
    assert packed(sequencer, piled_up(*"zaaz")) == [["a", "a"], ["z"]]


def test_a_proposed_command_that_was_not_executed_is_proposed_again():
    sequencer, intake = leader(), piled_up("a")
    assert packed(sequencer, intake) == [["a"]]
    sequencer.was_cut(0)
    sequencer.restart_if_due({}, 0)
    assert packed(sequencer, intake) == [["a"]]
    sequencer.begin(2, {})
    assert packed(sequencer, intake) == [["a"]]


def test_a_backlog_split_across_several_log_entries_keeps_its_arrival_order():
    assert packed(leader(SequencerLimits(max_entry_commands=2)), piled_up(*"zzaz")) == [[*"zz"], [*"az"]]


@pytest.mark.interpreted
def test_an_idle_leader_does_not_scan_for_pending_commands():
    sequencer, intake = running()
    assert sequencer.pack(SimpleNamespace(taken=intake.taken), 0) == []


def test_log_entries_alternate_between_single_commands_and_bulk_batches():
    sequencer, intake = running(max_entry_commands=1)
    for origin in ("a", "a-batch"):
        offer(intake, origin, b"1", b"2")
    assert packed(sequencer, intake) == [["a"], ["a-batch"]] * 2


def test_even_an_empty_command_is_not_added_to_a_log_entry_that_is_at_its_byte_limit():
    sequencer, intake = running(max_entry_bytes=1)
    offer(intake, "a", b"1")
    offer(intake, "b", b"")
    assert packed(sequencer, intake) == [["a"], ["b"]]
