"""What a node's log says of wrong clocks: each change once, and nothing of what is right."""

import pytest
from structlog.testing import capture_logs

from raftbook.cluster.node.event_log import ClockLog

RIGHT = {"n1": 0.0, "n2": 0.004, "n3": -0.01}
HOUR_S = 3600.0
NOON_NS = 1_800_014_400_000_000_000
SECOND_NS = 1_000_000_000


def told(*reviews):
    """The lines for clocks that are as each of `reviews` says, for a second."""
    log = ClockLog()
    with capture_logs() as lines:
        for ahead_s in reviews:
            for _ in range(4):
                log.review_clocks(ahead_s)
    return [(line["event"], line["clock_of"], line.get("ahead_s")) for line in lines]


@pytest.mark.parametrize("ahead_s", [HOUR_S, -HOUR_S, 1.5])
def test_a_clock_error_and_its_recovery_are_each_logged_once(ahead_s):
    assert told(RIGHT, RIGHT | {"n2": ahead_s}, RIGHT | {"n2": ahead_s + 0.2}, RIGHT) == [
        ("clock is wrong", "n2", ahead_s),
        ("clock is right again", "n2", None),
    ]


def test_a_wrong_clock_is_logged_again_after_a_jump_but_not_after_drift():
    drifting = [RIGHT | {"n3": 10.0 + number / 10} for number in range(30)]
    assert told(*drifting, RIGHT | {"n3": -60.0}) == [("clock is wrong", "n3", 10.0), ("clock is wrong", "n3", -60.0)]


def test_small_or_brief_clock_offsets_are_not_logged():
    log = ClockLog()
    with capture_logs() as lines:
        for ahead_s in (RIGHT, RIGHT | {"n1": HOUR_S}, RIGHT, RIGHT | {"n1": 0.9}, RIGHT):
            log.review_clocks(ahead_s)
    assert lines == []


def test_the_clock_warning_says_on_which_machines_to_check_ntp():
    for ahead_s, where in (
        ({"n1": 0.0, "n2": HOUR_S, "n3": 0.0}, "the machine of n2"),
        ({"n1": 0.0, "n2": HOUR_S}, "the machines of n1 and n2"),
    ):
        log = ClockLog()
        with capture_logs() as lines:
            log.review_clocks(ahead_s)
            log.review_clocks(ahead_s)
        assert [line["fix"] for line in lines] == [f"check that NTP runs on {where}"]


def test_log_timestamps_in_the_future_cause_a_single_warning():
    log = ClockLog()
    with capture_logs() as lines:
        for passed_s in range(100):
            log.review_log_time(NOON_NS, HOUR_S - passed_s)
        log.review_log_time(NOON_NS + 4000 * SECOND_NS, 0.0)
    (line,) = lines
    assert (line["log_level"], line["until"], line["ahead_s"]) == ("warning", "2027-01-15T12:00:00Z", HOUR_S - 1)
