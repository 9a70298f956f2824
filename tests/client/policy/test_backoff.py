"""The rule by which all loops back off."""

import pytest

from raftbook.client.policy.backoff import backoff_s, failures_after, reconnect_pause_s
from raftbook.errors import ProblemError, UnreachableError


@pytest.mark.parametrize(("failures", "limit_s"), [(1, 0.5), (2, 1), (3, 2), (4, 4), (5, 8), (6, 8), (10**6, 8)])
def test_the_backoff_doubles_up_to_8_seconds_with_up_to_50_percent_jitter(monkeypatch, failures, limit_s):
    for drawn, expected_s in (0.0, limit_s / 2), (1.0, limit_s):
        monkeypatch.setattr("random.SystemRandom.random", lambda _, drawn=drawn: drawn)
        assert backoff_s(failures, 0.5) == expected_s


def test_the_caller_can_set_the_maximum_backoff():
    assert 0.5 <= backoff_s(100, 0.04, 1.0) <= 1.0


@pytest.mark.parametrize(
    ("failures", "is_brief", "longest_s"), [(1, False, 0.04), (2, True, 0.08), (50, False, 2), (50, True, 1)]
)
def test_the_reconnect_pause_is_at_most_2_seconds_or_1_second_in_brief_mode(failures, is_brief, longest_s):
    assert reconnect_pause_s(failures, is_brief=is_brief, share=1.0) == longest_s


@pytest.mark.parametrize(
    ("error", "failures"),
    [
        (UnreachableError("no node", {"a": "refused", "b": "refused"}), 0),
        (UnreachableError("no node", {"a": "refused", "b": "timeout"}), 4),
        (UnreachableError("no node"), 4),
        (ProblemError(503, "busy", "try later"), 4),
    ],
)
def test_the_backoff_resets_only_if_every_node_refused_the_connection(error, failures):
    assert failures_after(error, 3) == failures
