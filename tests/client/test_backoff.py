"""The rule by which all loops back off."""

import pytest

from raftbook.client.transport.backoff import backoff_s


@pytest.mark.parametrize(("failures", "limit_s"), [(1, 0.5), (2, 1), (3, 2), (4, 4), (5, 8), (6, 8), (10**6, 8)])
def test_the_pause_doubles_up_to_8_seconds_and_a_random_half_of_it_may_be_left_out(monkeypatch, failures, limit_s):
    for drawn, expected_s in (0.0, limit_s / 2), (1.0, limit_s):
        monkeypatch.setattr("random.SystemRandom.random", lambda _, drawn=drawn: drawn)
        assert backoff_s(failures, 0.5) == expected_s


def test_a_loop_can_name_its_own_longest_pause():
    assert 0.5 <= backoff_s(100, 0.04, 1.0) <= 1.0
