"""A file counts only as far as a proof, a mark or a witness ties it to the node's log."""

from contextlib import closing

import pytest
from msgspec.structs import replace

from raftbook.records.history.proofs import Proof
from raftbook.records.history.worker.messages import Evidence, FileEnd, Missing, Witness
from raftbook.records.history.worker.unconfirmed_tail import UnconfirmedTail, witnesses_in
from tests.records.history.counted import ORIGIN, filled, time_of, told, trade, trades

pytestmark = [pytest.mark.wide, pytest.mark.usefixtures("tiny_blocks")]

FOUND = FileEnd(30, b"", 0)
STEP = trade(26, time=time_of(26) - 1)


@pytest.fixture
def store():
    """It has the trades 9 to 26, proofs at 10 and 25, and a mark at 15. The last trade is at a whole second."""
    with closing(filled(":memory:", 25, removals=1)) as store:
        store.add(30, [STEP])
        store.mark(15, b"marked")
        yield store


def evidence(begins_at=0, **fields):
    return replace(Evidence(FOUND, [(0, b"?"), (1, b"?"), (begins_at, b"?")], [], True), **fields)


def witness(index, **fields):
    return Witness(time_of(index), trade(index, **fields))


def test_a_stored_command_id_matches_only_a_log_that_executed_the_command():
    assert [Proof("a", 1, 9).holds(marks) for marks in ({"b": 1}, {"a": 1}, {"a": 2})] == [False, True, True]


def test_corrupt_command_ids_in_a_history_file_are_ignored(store):
    assert [*store.read_proofs()] == [(ORIGIN, 25, 25), (ORIGIN, 10, 10)]
    store._connection.execute("UPDATE proofs SET sequence = 1 WHERE log_index = 25")
    assert [*store.read_proofs()] == [(ORIGIN, 10, 10)]
    store.retention.remove_oldest()
    assert [*store.read_proofs()] == [(ORIGIN, 10, 10)]
    store._connection.execute("DROP TABLE proofs")
    assert [*store.read_proofs()] == []


def test_the_log_index_of_a_history_record_is_found_by_its_timestamp_and_content(store):
    assert [store.index_of(*witness(index)) for index in range(8, 27)] == [0, *range(9, 26), 0]
    assert store.index_of(time_of(14), trade(15)) == store.index_of(*witness(14, price=11)) == 0


@pytest.mark.parametrize(("may_have_steps", "count"), [(False, 3), (True, 1)])
def test_scheduled_events_are_not_used_to_verify_a_history_file(may_have_steps, count):
    items = [trade(1), trade(2, is_auction=True), STEP]
    assert [one.part for one in witnesses_in(items, may_have_steps=may_have_steps)] == items[:count]


@pytest.mark.parametrize(
    ("fields", "index"),
    [
        ({}, 0),
        ({"watermarks": {ORIGIN: 24}}, 10),
        ({"watermarks": {ORIGIN: 25}, "witnesses": [witness(12)]}, 25),
        ({"watermarks": {ORIGIN: 10}, "beginnings": [(15, b"marked"), (20, b"?")]}, 15),
        ({"beginnings": [(15, b"another")]}, 0),
        ({"witnesses": [witness(20, price=11), witness(18), witness(12)]}, 18),
    ],
)
def test_a_history_file_is_trusted_up_to_the_newest_index_at_which_it_matches_the_log(store, fields, index):
    tail = UnconfirmedTail(FOUND)
    assert tail.verdict(store, is_awaited=True) is None
    for one in (evidence(**fields), evidence()):
        tail.weigh(store, one)
        assert tail.verdict(store, is_awaited=False) == index


@pytest.mark.parametrize(
    ("begins_at", "entries", "verdict", "if_awaited"),
    [
        (0, [told(0, 0)], None, None),
        (0, [told(0, 1)], None, 0),
        (12, [told(12, 12)], None, None),
        (12, [told(12, 12), told(12, 14), told(14, 16)], None, 13),
        (7, [told(7, 9, trades(7, 9, price=11))], None, None),
        (8, [told(8, 9, trades(8, 9, price=11))], 0, 0),
        (25, [told(25, 26, [STEP])], None, 26),
        (25, [told(25, 26, [STEP], has_changes=True)], None, None),
    ],
)
def test_verification_of_a_history_file_ahead_of_the_log_waits_for_log_replay(
    store, begins_at, entries, verdict, if_awaited
):
    (tail := UnconfirmedTail(FOUND)).weigh(store, evidence(begins_at, is_final=False))
    for one in entries:
        tail.told(store, one)
    assert [tail.verdict(store, is_awaited=one) for one in (False, True)] == [verdict, if_awaited]


def test_a_match_with_the_first_log_entry_confirms_a_history_file_up_to_that_entry():
    with closing(filled(":memory:", 5)) as store:
        (tail := UnconfirmedTail(FOUND)).weigh(store, evidence(is_final=False))
        tail.told(store, told(0, 1))
        assert [tail.verdict(store, is_awaited=one) for one in (False, True)] == [None, 1]


@pytest.mark.parametrize(
    ("items", "may_have_steps", "index"), [([STEP], False, 26), ([STEP], True, 0), ([trade(26), STEP], False, 0)]
)
def test_a_history_file_is_verified_against_a_peer_if_the_local_log_is_compacted(store, items, may_have_steps, index):
    (tail := UnconfirmedTail(FOUND)).weigh(store, evidence(26, may_have_steps=may_have_steps))
    assert tail.verdict(store, is_awaited=False) == Missing(25, 26, 0)
    tail.supplied(store, items)
    assert tail.verdict(store, is_awaited=False) == index


def test_no_peer_is_asked_to_verify_a_history_item_that_the_local_log_confirms(store):
    (tail := UnconfirmedTail(FOUND)).weigh(store, evidence(40, witnesses=[Witness(time_of(26) - 1, STEP)]))
    assert tail.verdict(store, is_awaited=False) == 26
