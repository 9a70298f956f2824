"""Token buckets: a second's worth at once, then the rate; a batch waits for what it cost; a bounded table."""

from random import Random

import pytest

from raftbook.security.rate_limits import RateLimiter, RecentRequests


def test_the_limiter_allows_a_burst_of_one_second_and_then_the_steady_rate():
    limiter = RateLimiter(10)
    assert [limiter.take("a", 5.0) for _ in range(10)] == [0.0] * 10
    assert limiter.take("a", 5.0) == pytest.approx(0.1)
    assert limiter.take("a", 5.05) == pytest.approx(0.05)
    assert limiter.take("a", 5.1) == 0.0
    assert limiter.take("a", 5.1) == pytest.approx(0.1)


def test_each_name_has_its_own_bucket():
    limiter = RateLimiter(1)
    assert limiter.take("a", 0.0) == limiter.take("b", 0.0) == 0.0
    assert limiter.take("a", 0.0) > 0


def test_a_refused_request_uses_no_tokens():
    limiter = RateLimiter(2)
    for _ in range(100):
        limiter.take("a", 0.0)
    assert limiter.take("a", 0.5) == 0.0


def test_a_bucket_holds_at_most_one_second_of_tokens():
    limiter = RateLimiter(10)
    limiter.take("a", 0.0)
    assert [limiter.take("a", 100.0) for _ in range(11)][:10] == [0.0] * 10
    assert limiter.take("a", 100.0) > 0


def test_a_large_batch_is_allowed_and_delays_later_requests():
    limiter = RateLimiter(10)
    assert limiter.take("a", 0.0) == 0.0
    limiter.charge("a", 0.0, 39)
    assert limiter.take("a", 0.0) == pytest.approx(3.1)
    assert limiter.take("a", 3.0) == pytest.approx(0.1)
    assert limiter.take("a", 3.11) == 0.0


@pytest.mark.parametrize("seed", range(3))
def test_no_interval_exceeds_the_rate_plus_one_burst(seed):
    numbers, limiter, now, taken = Random(seed), RateLimiter(50), 0.0, []
    while now < 20:
        now += numbers.choice([0.0, 0.001, 0.01, 0.5])
        if limiter.take("a", now) == 0.0:
            taken.append(now)
    for first in range(0, len(taken), 37):
        for last in range(first, len(taken), 41):
            assert last - first + 1 <= 50 * (taken[last] - taken[first]) + 50 + 1e-3
    assert len(taken) > 50


def test_a_rate_of_zero_disables_the_limit_and_stores_no_buckets():
    limiter = RateLimiter(0)
    assert all(limiter.take("a", 0.0) == 0.0 for _ in range(1_000))
    limiter.charge("a", 0.0, 1_000)
    assert len(limiter) == 0


def test_the_table_is_bounded_and_forgets_the_full_buckets_first():
    limiter = RateLimiter(2, most_buckets=3)
    for name, now in (("idle", 0.0), ("busy", 9.9), ("spent", 9.9)):
        limiter.take(name, now)
    limiter.take("spent", 9.9)
    limiter.take("new", 10.0)
    assert len(limiter) == 3
    assert limiter.take("spent", 10.0) > 0, "it is still known that it has nothing left"
    for number in range(10):
        limiter.take(number, 10.0)
    assert len(limiter) == 3
    assert limiter.take(9, 10.0) == 0.0
    assert limiter.take(9, 10.0) > 0


def test_adding_a_name_to_a_table_full_of_busy_buckets_is_cheap():
    class Name:
        looked_up = 0

        def __hash__(self) -> int:
            Name.looked_up += 1
            return id(self)

    limiter = RateLimiter(1, most_buckets=1_000)
    for _ in range(3_000):
        limiter.take(Name(), 0.0)
    assert len(limiter) <= 1_000
    assert Name.looked_up < 50 * 3_000


def test_a_request_counts_as_recent_for_one_minute():
    now_s = 0.0
    recent = RecentRequests(lambda: now_s)
    for second in range(200):
        now_s = second + 0.5
        recent.add("a", 1)
        recent.add("a", 2)
        assert recent.by_key() == {"a": 3 * min(second + 1, 60)}
    recent.add("b", 1)
    now_s = 258.9
    assert recent.by_key() == {"a": 3, "b": 1}
    now_s = 259.0
    assert recent.by_key() == {}
