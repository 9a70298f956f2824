# Compiled with mypyc.
"""Limits each client's request rate with token buckets: one per name, in a bounded table.

A bucket is stored as one number, the time at which it will be full again. That is the virtual time of the generic cell
rate algorithm (ITU-T I.371).
"""

import math
from collections import Counter, deque
from collections.abc import Callable, Hashable
from typing import Final

from raftbook.errors import ProblemError

MOST_BUCKETS: Final = 20_000
_ROUNDING_S: Final = 1e-6


class RateLimiter:
    """Allows each name `rate_per_s` requests per second, even in one burst. 0 means no limit.

    Each name has a token bucket. While its bucket is not empty, a name may use more tokens than are left, and then has
    to wait longer. So no batch is refused for its size, and the average rate is still limited. If `most_buckets` names
    are in use, the oldest buckets are reset.
    """

    __slots__ = ("_full_at_s", "_most_buckets", "rate_per_s")

    def __init__(self, rate_per_s: int, most_buckets: int = MOST_BUCKETS) -> None:
        self.rate_per_s = rate_per_s
        self._most_buckets = most_buckets
        self._full_at_s: dict[Hashable, float] = {}

    def __len__(self) -> int:
        return len(self._full_at_s)

    def take(self, name: Hashable, now_s: float) -> float:
        """Counts one request and returns 0.0, or returns the seconds until one is allowed. Amortized O(1)."""
        if self.rate_per_s == 0:
            return 0.0
        wait_s = self._full_at_s.get(name, now_s) - now_s + 1 / self.rate_per_s - 1.0
        if wait_s > _ROUNDING_S:
            return wait_s
        self.charge(name, now_s, 1)
        return 0.0

    def charge(self, name: Hashable, now_s: float, count: int) -> None:
        """Counts `count` requests, even if the bucket has fewer left. Amortized O(1)."""
        if self.rate_per_s == 0:
            return
        if name not in self._full_at_s and len(self._full_at_s) >= self._most_buckets:
            self._make_room(now_s)
        self._full_at_s[name] = max(self._full_at_s.get(name, now_s), now_s) + count / self.rate_per_s

    def used(self, name: Hashable, now_s: float) -> int:
        """Returns how many requests of `name` still count against its limit. It is 0 if its bucket is full."""
        return max(0, math.ceil((self._full_at_s.get(name, now_s) - now_s - _ROUNDING_S) * self.rate_per_s))

    def _make_room(self, now_s: float) -> None:
        """Frees at least a tenth of the table, so that this scan of all buckets is rarely needed.

        It drops the buckets that are full of tokens, since a new bucket is full anyway. If that is not enough, it also
        drops the oldest buckets.
        """
        used = [bucket for bucket in self._full_at_s.items() if bucket[1] > now_s]
        self._full_at_s = dict(deque(used, maxlen=self._most_buckets * 9 // 10))


class RequestLimit:
    """The rate limit for each client of one `kind`: address or key. A rate of 0 means no limit."""

    def __init__(self, kind: str, requests_per_s: int, clock: Callable[[], float]) -> None:
        self._kind = kind
        self._clock = clock
        self._limiter = RateLimiter(requests_per_s)

    @property
    def is_set(self) -> bool:
        return bool(self._limiter.rate_per_s)

    @property
    def requests_per_s(self) -> int:
        return self._limiter.rate_per_s

    def used(self, name: str) -> int:
        """Returns how much of its limit `name` has used. Requests are refused once this reaches `requests_per_s`."""
        return self._limiter.used(name, self._clock())

    def take(self, name: str) -> None:
        """Counts one request of `name`. Raises a 429 problem if it is over its limit."""
        if not self._limiter.rate_per_s:
            return
        wait_s = self._limiter.take(name, self._clock())
        if wait_s > 0:
            raise self._refusal(name, wait_s)

    def check_not_overdrawn(self, name: str) -> None:
        """Raises a 429 problem if `name` has used more than its limit, which only `charge` can do."""
        too_many = self.used(name) - self.requests_per_s
        if too_many > 0:
            raise self._refusal(name, (too_many + 1) / self.requests_per_s)

    def _refusal(self, name: str, wait_s: float) -> ProblemError:
        return ProblemError(
            429,
            "rate_limited",
            f"{self._kind} {name} sent more than {self._limiter.rate_per_s} requests in a second; nothing was "
            "taken. Wait a moment and try again, send several commands in one request (POST /v1/commands), or ask "
            "the operator to raise the limit in [limits]",
            retry_after_s=wait_s,
        )

    def charge(self, name: str, count: int) -> None:
        """Counts `count` requests of `name`, even beyond the limit."""
        self._limiter.charge(name, self._clock(), count)


class RecentRequests:
    """Counts the requests of each key in the last minute: in the current second, and in the 59 before it."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._ends_at_s = -math.inf
        self._counts: dict[str, int] = {}
        self._seconds: deque[tuple[float, dict[str, int]]] = deque(maxlen=60)

    def add(self, key_id: str, count: int) -> None:
        now_s = self._clock()
        if now_s >= self._ends_at_s:
            self._ends_at_s, self._counts = now_s // 1 + 1, {}
            self._seconds.append((self._ends_at_s, self._counts))
        self._counts[key_id] = self._counts.get(key_id, 0) + count

    def by_key(self) -> Counter[str]:
        total: Counter[str] = Counter()
        for ends_at_s, counts in self._seconds:
            if self._clock() < ends_at_s + 59:
                total.update(counts)
        return total
