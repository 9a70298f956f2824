"""Lives of a large venue whose references get lost (raftbook.extras.simulator.payment_life)."""

import pytest

from raftbook.extras.simulator.campaign import run_campaign
from raftbook.extras.simulator.mix import NO_FOCUS, Focus
from raftbook.extras.simulator.payment_life import live_with_payments
from raftbook.records.history.references.buckets import Buckets
from raftbook.records.history.references.coverage import Coverage

pytestmark = pytest.mark.campaign

FAULTS = ("hang a history", "lose a history", "lose all histories", "stale pages", "replace all machines", "restore")


@pytest.mark.parametrize("fault", FAULTS)
def test_no_payment_counts_twice_unless_it_was_waived_and_payments_go_on(fault):
    outcome = live_with_payments(1, steps=10, focus=Focus(3, faults=(fault,)))
    assert outcome.faults == {fault: 1}
    assert outcome.recoveries["a search finds a repeated payment"] > 0
    assert ("a waiver is accepted" in outcome.recoveries) == (fault == "lose all histories")


@pytest.mark.long
def test_random_faults_break_no_promise_about_payments():
    assert run_campaign(range(1, 21), steps=100, focus=NO_FOCUS, processes=1, life=live_with_payments).violations == []


def test_the_same_seed_gives_the_same_life():
    focus = Focus(3, faults=("lose a history",))
    assert live_with_payments(2, steps=10, focus=focus) == live_with_payments(2, steps=10, focus=focus)


@pytest.mark.parametrize(
    ("seed", "fault", "owner", "name", "bug", "finding"),
    [
        (1, "stale pages", Buckets, "_read", lambda file, number: file._row(number)[4:], "counted twice"),
        (2, "lose a history", Coverage, "missing", lambda *_: (), "counted twice"),
    ],
    ids=["stale pages pass", "holes do not count"],
)
def test_a_planted_bug_is_found(monkeypatch, seed, fault, owner, name, bug, finding):
    monkeypatch.setattr(owner, name, bug)
    with pytest.raises(AssertionError, match=finding):
        live_with_payments(seed, steps=60, focus=Focus(3, faults=(fault,)))
