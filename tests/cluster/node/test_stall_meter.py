"""How a stall of the loop is seen."""

import pytest

from raftbook.cluster.node.pulse import StallMeter


def test_a_punctual_timer_records_no_stall():
    meter = StallMeter()
    assert [meter.timer_came(due_at, now) for due_at, now in ((5.0, 5.0), (5.01, 5.01), (6.0, 5.999))] == [0, 0, 0]
    assert meter.longest_s == 0


def test_reading_resets_the_recent_maximum_stall_but_not_the_overall_maximum():
    meter = StallMeter()
    assert meter.timer_came(1.0, 1.5) == pytest.approx(0.5)
    assert meter.timer_came(2.0, 2.1) == pytest.approx(0.1)
    assert meter.take_recent_s() == pytest.approx(0.5)
    meter.timer_came(3.0, 3.2)
    assert meter.take_recent_s() == pytest.approx(0.2)
    assert meter.take_recent_s() == 0
    assert meter.longest_s == pytest.approx(0.5)


def test_a_stall_that_makes_several_timers_late_counts_once():
    meter = StallMeter()
    assert meter.timer_came(1.0, 1.5) == pytest.approx(0.5)
    assert meter.timer_came(1.1, 1.5) == 0
    assert meter.timer_came(1.4, 1.7) == pytest.approx(0.2)
