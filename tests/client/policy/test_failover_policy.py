"""When a subscriber leaves its node, and how long a proxy's 429 holds a read back."""

from collections import Counter
from itertools import count

import pytest

from raftbook.client.policy.failover_policy import CALM_S, FailoverPolicy, Probes, Trouble
from raftbook.client.policy.pacing import Throttle, retry_after_s

STALE, SILENT, SLOW, BEHIND = Trouble
UNREADY = Probes(other_s=0.01)


def troubled(trouble: Trouble, moves=None) -> FailoverPolicy:
    stay = FailoverPolicy(Counter() if moves is None else moves, 0)
    stay.note(trouble, 0, is_present=True)
    return stay


def due_at(stay: FailoverPolicy) -> float:
    return next(step / 4 for step in count() if stay.due(step / 4))


@pytest.mark.parametrize(
    ("trouble", "probes", "ping_s", "leaves"),
    [
        (STALE, UNREADY, 0, True),
        (SILENT, UNREADY, 1, True),
        (SILENT, Probes(0.01, 0.01), 2, False),
        (SILENT, Probes(0.01, 0.01), 3.1, True),  # The address answers, so only this connection is dead.
        (SILENT, Probes(0.01, 0.9), 4, False),  # The node is busy.
        (SLOW, UNREADY, 1, True),
        (SLOW, Probes(0.01, 0.5), 1, True),
        (SLOW, Probes(0.15, 0.15), 9, False),  # The participant's link has too little bandwidth.
        (SLOW, Probes(1.5), 1.5, False),  # The participant's link is slow, and the own probe needed a handshake.
        (BEHIND, Probes(0.01, 0.01, is_own_behind=True), 0, True),
        (BEHIND, Probes(0.01, 0.01), 0, False),
    ],
)
def test_a_subscriber_leaves_only_for_a_better_address(trouble, probes, ping_s, leaves):
    assert troubled(trouble).decide(probes, ping_s, 10) is (trouble if leaves else None)


@pytest.mark.parametrize("trouble", Trouble)
def test_a_trouble_that_has_passed_during_the_search_is_no_reason_to_leave(trouble):
    (stay := troubled(trouble)).note(trouble, 5, is_present=False)
    assert (stay.has_trouble, stay.decide(Probes(0.01, is_own_behind=True), 5, 6)) == (False, None)


@pytest.mark.parametrize(
    ("trouble", "waits_s"), [(SLOW, [1.5, 3, 6, 12, 24, 48, 60, 60]), (STALE, [0, 0, 0.5, 1.5, 3.5, 4, 4, 4])]
)
def test_each_move_that_does_not_help_doubles_the_next_wait(trouble, waits_s):
    moves, seen = Counter(), []
    for _ in waits_s:
        for stay in [troubled(trouble, moves), troubled(trouble, moves)]:  # Two connections leave together.
            at = due_at(stay)
            assert stay.decide(UNREADY, 5, at) is trouble
        seen.append(at)
    assert seen == waits_s
    assert due_at(troubled(BEHIND, moves)) == 1.5


def test_each_search_without_a_move_doubles_the_next_wait():
    stay, times = troubled(SLOW), []
    for _ in range(4):
        times.append(due_at(stay))
        assert stay.decide(Probes(1, 1), 1, times[-1]) is None
    assert times == [1.5, 4.5, 10.5, 22.5]


@pytest.mark.parametrize("earlier", Trouble)
@pytest.mark.parametrize("trouble", Trouble)
def test_a_trouble_that_has_passed_does_not_delay_the_search_for_the_next_one(earlier, trouble):
    stay = troubled(earlier)
    for now in (10, 20, 30):
        if earlier is not STALE:  # A search always leaves a stale node.
            assert stay.decide(Probes(1, 1), 1, now) is None
    stay.note(earlier, 30, is_present=False)
    stay.note(trouble, 50, is_present=True)
    assert due_at(stay) == 50 + due_at(troubled(trouble))
    assert stay.decide(Probes(0.01, is_own_behind=True), 5, due_at(stay)) is trouble


@pytest.mark.parametrize(("calm_s", "wait_s"), [(CALM_S - 1, 12), (CALM_S, 1.5)])
def test_a_move_has_helped_once_the_new_connection_was_calm_for_long_enough(calm_s, wait_s):
    moves = Counter({SLOW: 3})
    FailoverPolicy(moves, 0).note(SLOW, calm_s, is_present=False)
    assert due_at(troubled(SLOW, moves)) == wait_s


@pytest.mark.parametrize(("fresh_s", "is_left"), [(CALM_S - 1, True), (CALM_S, False)])
def test_a_node_that_soon_goes_stale_again_is_left_even_while_it_is_fresh(fresh_s, is_left):
    stay = troubled(STALE)
    for now, is_stale in (1, False), (1 + fresh_s, True), (2 + fresh_s, False):
        stay.note(STALE, now, is_present=is_stale)
    assert stay.has_trouble is is_left


@pytest.mark.parametrize(
    ("retry_after", "pauses_s"),
    [
        ("", [0.2, 0.4, 0.8, 1.6, 2.5, 2.5]),
        ("soon", [0.2, 0.4]),
        ("-3", [0.2, 0.4]),
        ("1", [1, 1, 1, 1.6]),
        ("9" * 400, [5, 5]),
        ("Thu, 01 Jan 1970 00:00:03 GMT", [3]),
        ("Thursday, 01-Jan-70 00:00:03 GMT", [3]),
        ("Thu Jan  1 00:00:03 1970", [3]),
        ("Wed, 31 Dec 1969 10:00:00 GMT", [0.2]),
        ("Mon, 04 Jan 2027 10:00:00 GMT", [5]),
    ],
)
def test_the_pause_after_a_429_doubles_and_heeds_retry_after_for_up_to_5_seconds(retry_after, pauses_s):
    throttle, now = Throttle(), 0.0
    for pause_s in pauses_s:
        for _ in range(2):  # A second refusal within the pause changes nothing.
            throttle.refuse(retry_after_s({"Retry-After": retry_after}, 0.0), now, 1.0)
        assert throttle.until - now == pytest.approx(pause_s)
        now = throttle.until
    throttle.refuse(0.0, now + 5, 1.0)
    assert throttle.until == pytest.approx(now + 5.2)


def test_a_date_in_retry_after_counts_from_the_proxys_own_date():
    headers = {"Retry-After": "Mon, 04 Jan 2027 10:00:02 GMT", "Date": "Mon, 04 Jan 2027 10:00:00 GMT"}
    assert retry_after_s(headers, now_s=0.0) == 2
