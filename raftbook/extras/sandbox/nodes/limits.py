"""Simulates Binance's limits on requests, orders and connections. All clients count as one IP address."""

import math
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Final

from raftbook.extras.binance.common.errors import BinanceError, Fault
from raftbook.extras.binance.common.rate_limits import limit_json, without_counts
from raftbook.extras.sandbox.market.rate_limits import WEIGHT, Limit
from raftbook.extras.sandbox.weights import CONNECTION_WEIGHT, FREE_IF_DONE, weight_of
from raftbook.formats.json import Json
from raftbook.serving.service.caller import Caller
from raftbook.vocabulary.events import Trade

REFUSALS_UNTIL_BAN: Final = 10
"""This many requests in one minute get a 429. The next one starts a ban. Binance does not publish its number."""
FIRST_BAN_S: Final = 120
_LONGEST_BAN_S: Final = 3 * 86_400
_TRADED_KEPT: Final = 100_000
_CONNECTIONS: Final = Limit("CONNECTIONS", 300, "MINUTE", 5)
"""The default limit on connections, used unless `rateLimits` lists one."""
_REFUSALS: Final = Limit("refusals", REFUSALS_UNTIL_BAN, "MINUTE")


def too_much_weight(retry_after_s: float, limit: Limit = WEIGHT) -> Fault:
    text = (
        f"Too much request weight used; current limit is {limit.most} request weight per {limit.number} {limit.unit}. "
        "Please use WebSocket Streams for live updates to avoid polling the API."
    )
    return Fault(429, -1003, text, retry_after_s)


def too_many_orders(limit: Limit, retry_after_s: float) -> Fault:
    text = f"Too many new orders; current limit is {limit.most} orders per {limit.number} {limit.unit}."
    return Fault(429, -1015, text, retry_after_s)


def banned(now: float, until: float) -> Fault:
    text = (
        f"Way too much request weight used; IP banned until {math.ceil(until * 1000)}. Please use WebSocket Streams "
        "for live updates to avoid bans."
    )
    return Fault(418, -1003, text, until - now)


class BinanceLimits:
    """The sandbox's implementation of `RateLimits`. It always counts, but rejects requests only if `is_enforced`.

    Only the `limits` on weight, orders and connections are enforced; the others are just listed. `clock` returns Unix
    seconds. `new_trades` returns the trades since its last call. `note_unknown` is called for each unsupported /ws-api
    request. `note_ban` is called when a ban begins.
    """

    def __init__(
        self,
        limits: Sequence[Limit],
        *,
        is_enforced: bool,
        clock: Callable[[], float],
        new_trades: Callable[[], Iterable[Trade]],
        note_unknown: Callable[[str], None],
        note_ban: Callable[[], None],
    ) -> None:
        def of_kind(kind: str) -> list[Limit]:
            return sorted((limit for limit in limits if limit.kind == kind), key=lambda limit: limit.seconds)

        self._limits = limits
        self._weights, self._orders = of_kind(WEIGHT.kind), of_kind("ORDERS")
        self._connections = of_kind(_CONNECTIONS.kind) or [_CONNECTIONS]
        self._note_ban = note_ban
        self.is_enforced = is_enforced
        self._clock = clock
        self._new_trades = new_trades
        self._note_unknown = note_unknown
        self._counts: dict[tuple[Limit, str], tuple[int, int]] = {}
        """Maps (limit, account) to (interval number, count in that interval). The account is "" for per-IP limits."""
        self._traded: dict[int, None] = {}
        """The ids of the latest orders that have traded, as an ordered set."""
        self._ban_s = 0
        self._banned_until = 0.0

    def _count(self, limit: Limit, account: str = "") -> int:
        interval, count = self._counts.get((limit, account), (0, 0))
        return count if interval == self._clock() // limit.seconds else 0

    def _add(self, limit: Limit, more: int, account: str = "") -> int:
        count = max(0, self._count(limit, account) + more)
        self._counts[limit, account] = int(self._clock() // limit.seconds), count
        return count

    def _exceeded(self, limits: Iterable[Limit], more: int) -> Limit | None:
        """Adds `more` to these per-IP counters. Returns the exceeded limit with the longest interval, if enforced."""
        exceeded = [limit for limit in limits if self._add(limit, more) > limit.most]
        return exceeded[-1] if exceeded and self.is_enforced else None

    def _rest_s(self, limit: Limit) -> float:
        return limit.seconds - self._clock() % limit.seconds

    # Requests.

    def count_request(self, _caller: Caller, name: str, given: Mapping[str, str], /) -> None:
        weight = weight_of(name, given)
        if name and weight is None:
            self._note_unknown(f"{name} on /ws-api/v3")
        self._weigh(weight or 0)

    def _weigh(self, weight: int) -> None:
        """Counts a request of this weight. Raises BinanceError if the address is banned, or over a limit."""
        now = self._clock()
        if now < self._banned_until:
            raise BinanceError(banned(now, self._banned_until))
        if not weight:
            return
        if limit := self._exceeded(self._weights, weight):
            if self._add(_REFUSALS, 1) > REFUSALS_UNTIL_BAN:
                self._ban_s = min(_LONGEST_BAN_S, max(FIRST_BAN_S, 2 * self._ban_s))
                self._banned_until = now + self._ban_s
                self._note_ban()
                raise BinanceError(banned(now, self._banned_until))
            raise BinanceError(too_much_weight(self._rest_s(limit), limit))

    def count_success(self, name: str, /) -> None:
        if name in FREE_IF_DONE:
            for limit in self._weights:
                self._add(limit, -1)

    def count_connection(self, *, is_for_requests: bool) -> None:
        """Counts the handshake of a WebSocket. Raises BinanceError if there are too many."""
        self._weigh(CONNECTION_WEIGHT if is_for_requests else 0)
        if limit := self._exceeded(self._connections, 1):
            rate = f"{limit.most} per '{limit.number} {limit.unit}'"
            text = f"Too many connection attempts from IP; current limit is {rate}."
            raise BinanceError(Fault(429, -1034, text, self._rest_s(limit)))

    # Orders.

    def count_orders(self, account: str, count: int, /) -> None:
        self._give_back_traded()
        for limit in reversed(self._orders):
            if self.is_enforced and self._count(limit, account) + count > limit.most:
                raise BinanceError(too_many_orders(limit, self._rest_s(limit)))
        for limit in self._orders:
            self._add(limit, count, account)

    def _give_back_traded(self) -> None:
        """Lowers an account's order counts at each order's first trade, since only unfilled orders count."""
        for trade in self._new_trades():
            sides = (trade.maker_order_id, trade.maker_account), (trade.taker_order_id, trade.taker_account)
            for order_id, account in sides:
                if (self._orders[0], account) in self._counts and order_id not in self._traded:
                    self._traded[order_id] = None
                    for limit in self._orders:
                        self._add(limit, -1, account)
        if len(self._traded) > 2 * _TRADED_KEPT:
            self._traded = dict.fromkeys([*self._traded][-_TRADED_KEPT:])

    # Usage figures for responses and headers.

    def _shown(self, limits: Iterable[Limit], account: str = "") -> list[Json]:
        return [limit_json(one.kind, one.unit, one.number, one.most, self._count(one, account)) for one in limits]

    def listed(self, _caller: Caller, /) -> list[Json]:
        return without_counts(self._shown(self._limits))

    def of_account(self, _caller: Caller, account: str, /) -> list[Json]:
        self._give_back_traded()
        return self._shown(self._orders, account)

    def in_answer(self, caller: Caller, account: str | None, /) -> list[Json]:
        return ([] if account is None else self.of_account(caller, account)) + self._shown(self._weights)

    def _count_headers(self, name: str, limits: Iterable[Limit], account: str = "") -> dict[str, str]:
        return {f"{name}-{limit.number}{limit.unit[0]}": str(self._count(limit, account)) for limit in limits}

    def weight_headers(self) -> dict[str, str]:
        name = "X-MBX-USED-WEIGHT"
        return {name: str(self._count(self._weights[-1])), **self._count_headers(name, self._weights)}

    def headers(self, _caller: Caller, account: str | None, /) -> dict[str, str]:
        if account is None:
            return self.weight_headers()
        self._give_back_traded()
        return self.weight_headers() | self._count_headers("X-MBX-ORDER-COUNT", self._orders, account)
