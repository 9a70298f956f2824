"""Each check of the participants' chaos finds what it is for, and excuses no more than it should."""

import socket

import pytest

from tests.system.chaos.participants import checks
from tests.system.chaos.participants.plans import NETWORKS, draw_plan, named
from tests.system.chaos.participants.program import Call, Look, Trader
from tests.system.chaos.participants.venue import silent_port

pytestmark = pytest.mark.campaign

REPORTS = {
    "accepted": {"status": "accepted"},
    "duplicate": {"status": "accepted", "duplicate": True},
    "unknown_order": {"status": "rejected", "reason": "unknown_order"},
    "submission_expired": {"status": "rejected", "reason": "submission_expired"},
    "pending": None,
}
HTTP_STATUSES = {"busy": 429, "signature_invalid": 401}


def calls(outcomes):
    """Each takes 4 s, and the first begins at 0."""
    return [
        Call("ann", "cancel", 4 * place, 4 * place + 4, [{}], [REPORTS[one]])
        if one in REPORTS
        else Call("ann", "cancel", 4 * place, 4 * place + 4, [{}], [None], one, http_status=HTTP_STATUSES.get(one))
        for place, one in enumerate(outcomes.split())
    ]


def looks(*, stale_from=99):
    """A book that stays at entry 7 for ten seconds."""
    return [Look("ann", at, 7, is_stale=at >= stale_from) for at in range(11)]


@pytest.mark.parametrize(
    ("way", "outcomes", "is_violation"),
    [
        ("submit", "outcome_unknown unknown_order accepted", False),
        ("submit", "outcome_unknown outcome_unknown accepted", True),
        ("submit", "accepted accepted submission_expired", True),
        ("submit_once", "pending pending", True),
        ("submit_once", "pending busy busy busy accepted", False),
        ("submit_once", "pending busy busy busy busy accepted", True),
        ("submit", "outcome_unknown busy accepted", True),
    ],
)
def test_the_progress_check_requires_success_by_the_second_call_unless_a_command_is_pending(
    way, outcomes, is_violation
):
    assert bool(checks.lack_of_progress(Trader("ann", way), calls(outcomes), since=0)) == is_violation


def test_the_progress_check_ignores_calls_made_before_the_quorum_returned():
    assert not checks.lack_of_progress(Trader("ann", "submit"), calls("unreachable unreachable accepted"), since=1)


def test_a_book_that_has_missed_a_change_for_five_seconds_must_be_marked_stale():
    assert checks.false_freshness(looks(stale_from=8), changes=[(1, 8)], outages=[])
    assert not checks.false_freshness(looks(stale_from=7), changes=[(1, 8)], outages=[])
    assert not checks.false_freshness(looks(), changes=[(1, 7)], outages=[])


def test_a_book_must_be_marked_stale_after_five_seconds_without_any_node():
    assert checks.false_freshness(looks(), changes=[], outages=[(1, 9)])
    assert not checks.false_freshness(looks(), changes=[], outages=[(1, 5)])


def test_calls_and_books_must_recover_within_five_seconds_of_a_failure():
    assert checks.slow_call([Call("ann", "cancel", 0, 6, [{}], [REPORTS["accepted"]])])
    assert not checks.slow_call(calls("accepted accepted"))
    assert checks.late_book(looks(stale_from=0), changes=[(4, 8)])
    assert not checks.late_book(looks(), changes=[(1, 7), (5, 8)])


def test_connecting_to_the_silent_test_port_times_out():
    with silent_port() as port, pytest.raises(TimeoutError):
        socket.create_connection(("127.0.0.1", port), timeout=0.1)


def test_a_quiet_book_is_not_stale_and_keeps_its_connection():
    assert not checks.false_alarm(looks())
    assert checks.false_alarm(looks(stale_from=5))
    assert checks.false_alarm([*looks(), Look("ann", 11, 7, is_stale=False, resumptions=1)])


def test_a_client_error_for_a_valid_request_is_always_a_violation():
    assert checks.false_blame(calls("signature_invalid accepted"))
    assert not checks.false_blame(calls("busy unreachable accepted"))


@pytest.mark.parametrize("outcome", ["duplicate", "unknown_order", "submission_expired", "outcome_unknown"])
def test_the_strict_check_flags_duplicates_rejections_and_unknown_outcomes(outcome):
    assert outcome in checks.first_error(calls(f"accepted {outcome}"))


@pytest.mark.parametrize(
    ("ours", "theirs", "is_worse"),
    [
        ("outcome_unknown accepted", "accepted accepted", True),
        ("duplicate", "accepted", True),
        ("outcome_unknown busy", "outcome_unknown unknown_order", True),
        ("outcome_unknown accepted", "outcome_unknown accepted", False),
        ("accepted", "outcome_unknown accepted", False),
    ],
)
def test_a_call_that_fails_now_but_succeeds_in_the_previous_release_is_a_regression(ours, theirs, is_worse):
    assert bool(checks.regression(calls(ours), calls(theirs))) == is_worse


def test_the_seeds_cover_each_fault_on_nodes_and_instances_in_each_network():
    drawn = {(plan.network, named(fault)) for plan in map(draw_plan, range(500)) for fault in plan.faults}
    assert drawn >= {
        (network, f"{kind} {target}")
        for network in NETWORKS
        for kind in ("kill", "terminate", "pause", "isolate")
        for target in ("leader", "follower", "alice")
    }


def test_the_lost_fill_check_passes_only_if_each_fill_is_seen_once_or_logged_as_unchecked():
    log = [{"event": "some fills are not checked", "fills": 2}]
    assert [found for found in range(12) if not checks.lost_fills(10, found, log)] == [8, 9, 10]
    assert not checks.lost_fills(10, 0, [{"event": "some fills of an account are not checked"}])
