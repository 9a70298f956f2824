# Compiled with mypyc.
"""Counts requests and orders, and shows their limits as Binance does."""

from collections.abc import Callable, Mapping
from typing import Final, Protocol, final

from raftbook.formats.json import Json
from raftbook.serving.service.caller import Caller

_ADDRESS_INTERVAL_S: Final = 60
_ORDERS_INTERVAL_S: Final = 10


class RateLimits(Protocol):
    """Interface of the rate limits: a node's own, or Binance's in a sandbox. `count_*` may raise BinanceError."""

    def count_request(self, caller: Caller, name: str, given: Mapping[str, str], /) -> None:
        """Counts a request. `name` is its /ws-api method, or "". `given` holds its unchecked parameters."""

    def count_success(self, name: str, /) -> None:
        """Records that a request of this name has succeeded."""

    def count_orders(self, account: str, count: int, /) -> None: ...
    def listed(self, caller: Caller, /) -> list[Json]:
        """Returns the `rateLimits` field of `exchangeInfo`."""

    def of_account(self, caller: Caller, account: str, /) -> list[Json]:
        """Returns the account's order rate limits, with their current counts."""

    def in_answer(self, caller: Caller, account: str | None, /) -> list[Json]:
        """Returns the `rateLimits` field of a /ws-api answer. `account` is set only for trading requests."""

    def headers(self, caller: Caller, account: str | None, /) -> dict[str, str]:
        """Returns the rate limit headers of an answer over HTTP."""


@final
class _Counts:
    """Counts requests per address, or orders per account, in the current interval."""

    MOST_NAMES: Final = 20_000

    def __init__(self, interval_s: int, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._interval_s = interval_s
        self._interval = 0
        self._counts: dict[str, int] = {}

    def add(self, name: str, count: int) -> None:
        self._counts[name] = self.of(name) + count

    def of(self, name: str) -> int:
        interval = int(self._clock() // self._interval_s)
        if interval != self._interval or len(self._counts) >= self.MOST_NAMES:
            self._interval = interval
            self._counts.clear()
        return self._counts.get(name, 0)


@final
class NodeLimits:
    """Shows the node's per-second limits for each IP address and API key in Binance's format.

    Each limit is listed twice: per second, and scaled to the interval that Binance clients expect (10 s or a minute).
    """

    def __init__(self, clock: Callable[[], float]) -> None:
        self._requests = _Counts(_ADDRESS_INTERVAL_S, clock)
        self._orders = _Counts(_ORDERS_INTERVAL_S, clock)

    def count_request(self, caller: Caller, _name: str, _given: Mapping[str, str], /) -> None:
        self._requests.add(caller.address, 1)

    def count_success(self, _name: str, /) -> None:
        """Does nothing: a node counts successful and failed requests alike."""

    def count_orders(self, account: str, count: int, /) -> None:
        self._orders.add(account, count)

    def listed(self, caller: Caller, /) -> list[Json]:
        return without_counts(self.in_answer(caller, None) + self.of_account(caller, ""))

    def of_account(self, caller: Caller, account: str, /) -> list[Json]:
        """Returns the order rate limits with their counts. Empty if the node uses no API keys or sets no limit."""
        limit = caller.rules.of_keys
        if not limit.is_set or caller.rules.current is None:
            return []
        most, count = _ORDERS_INTERVAL_S * limit.requests_per_s, self._orders.of(account)
        return [
            limit_json("ORDERS", "SECOND", 1, limit.requests_per_s, limit.used(caller.name)),
            limit_json("ORDERS", "SECOND", _ORDERS_INTERVAL_S, most, count),
        ]

    def in_answer(self, caller: Caller, _account: str | None, /) -> list[Json]:
        limit = caller.rules.of_addresses
        if not limit.is_set:
            return []
        most, count = _ADDRESS_INTERVAL_S * limit.requests_per_s, self._requests.of(caller.address)
        return [
            limit_json("REQUEST_WEIGHT", "SECOND", 1, limit.requests_per_s, limit.used(caller.address)),
            limit_json("REQUEST_WEIGHT", "MINUTE", 1, most, count),
        ]

    def headers(self, caller: Caller, account: str | None, /) -> dict[str, str]:
        headers = {"X-MBX-USED-WEIGHT-1M": str(self._requests.of(caller.address))}
        if caller.rules.of_addresses.is_set:
            headers["X-MBX-USED-WEIGHT-1S"] = str(caller.rules.of_addresses.used(caller.address))
        if account is not None:
            headers["X-MBX-ORDER-COUNT-10S"] = str(self._orders.of(account))
        return headers


def limit_json(kind: str, interval: str, number: int, limit: int, count: int) -> Json:
    return {"rateLimitType": kind, "interval": interval, "intervalNum": number, "limit": limit, "count": count}


def without_counts(limits: list[Json]) -> list[Json]:
    return [{name: value for name, value in limit.items() if name != "count"} for limit in limits]
