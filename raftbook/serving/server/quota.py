"""Quotas for the connections and the memory that clients hold at a time, in total and per address. Pure."""

from collections import Counter
from collections.abc import Container
from dataclasses import dataclass, field


@dataclass(slots=True, eq=False, kw_only=True)
class Quota:
    """Counts a resource, and allows up to `most` in total and `most_of_source` per client address.

    `full` and `source_full` are the error messages for these limits, with the placeholders {most} and {source}.
    """

    most: int
    most_of_source: int
    full: str
    source_full: str
    proxies: Container[str] = ()
    """The addresses of proxies. Each may use half of the total limit `most`, since it connects for many clients."""
    held: int = 0
    refused: int = 0
    """The number of refusals since the start."""
    _by_source: Counter[str] = field(default_factory=Counter)

    def take(self, source: str, amount: int = 1) -> str | None:
        """Reserves `amount` for `source` until `release`. Returns an error message if it does not fit, else None."""
        if self.held + amount > self.most:
            fault = self.full.format(most=self.most)
        elif self._by_source[source] + amount > (most := self._most_of(source)):
            fault = self.source_full.format(most=most, source=source)
        else:
            self._by_source[source] += amount
            self.held += amount
            return None
        self.refused += 1
        return fault

    def used_share(self) -> float:
        """Returns the used fraction of the total limit or of a per-address limit, whichever is highest."""
        shares = (held / self._most_of(source) for source, held in self._by_source.items())
        return max(self.held / self.most, max(shares, default=0))

    def _most_of(self, source: str) -> int:
        return max(self.most_of_source, self.most // 2) if source in self.proxies else self.most_of_source

    def release(self, source: str, amount: int = 1) -> None:
        assert self._by_source[source] >= amount, "only what was taken is released"
        self.held -= amount
        self._by_source[source] -= amount
        if not self._by_source[source]:
            del self._by_source[source]


def quota_of_connections(most: int, most_of_source: int, proxies: Container[str] = ()) -> Quota:
    return Quota(
        most=most,
        most_of_source=most_of_source,
        proxies=proxies,
        full="{most} clients are connected to this node, which is its limit; use another node, or raise "
        "max_connections in [limits] and the limit of open files (ulimit -n)",
        source_full="{most} connections from {source} are open, which is the limit for one address; close some, or "
        "raise max_connections_per_address in [limits]",
    )


def quota_of_bodies(most: int, most_of_source: int) -> Quota:
    """Returns the quota for request bytes in memory. `read_body` limits a single body (`max_body_bytes`)."""
    return Quota(
        most=most,
        most_of_source=most_of_source,
        full="requests with {most} bytes in total are in progress at this node, which is its limit; try again in a "
        "moment, use another node, or raise max_held_body_bytes in [limits]. Nothing was taken",
        source_full="requests of {source} with {most} bytes in total are in progress, which is the limit for one "
        "address; wait for their answers, or raise max_held_body_bytes_per_address in [limits]. Nothing was taken",
    )


@dataclass(slots=True, eq=False)
class Share:
    """The part of a quota that one connection holds."""

    _quota: Quota
    source: str
    held: int = 0

    def take(self, amount: int) -> str | None:
        """Reserves `amount`. Returns an error message if it does not fit, else None."""
        fault = self._quota.take(self.source, amount)
        if fault is None:
            self.held += amount
        return fault

    def release(self, amount: int) -> None:
        self.held -= amount
        self._quota.release(self.source, amount)

    def release_all(self) -> None:
        """Releases all that the connection holds. It is safe to call twice."""
        self.release(self.held)
