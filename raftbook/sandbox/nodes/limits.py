"""Binance's limits on requests, orders and connections. All programs count as one address, as on one machine."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Mapping
from typing import Final, NamedTuple

from raftbook.formats.json import Json
from raftbook.sandbox.weights import CONNECTION_WEIGHT, FREE_IF_DONE, weight_of
from raftbook.serving.desk.caller import Caller
from raftbook.serving.doors.binance.common.errors import BinanceError, Fault
from raftbook.serving.doors.binance.common.rate_limits import limit_json, without_counts
from raftbook.vocabulary.events import Trade

MESSAGES_A_SECOND: Final = 5
"""What a client may send on a connection for market streams."""
REFUSALS_UNTIL_BAN: Final = 10
"""So many requests of one minute get a 429. The next one begins a ban. Binance does not publish its number."""
FIRST_BAN_S: Final = 120
_LONGEST_BAN_S: Final = 3 * 86_400
_SECONDS: Final = {"SECOND": 1, "MINUTE": 60, "DAY": 86_400}
_TRADED_KEPT: Final = 100_000


class Limit(NamedTuple):
    """At most `most` in `number` units of time. Intervals begin at the full ten seconds, minute or day."""

    kind: str
    number: int
    unit: str
    most: int

    @property
    def seconds(self) -> int:
        return self.number * _SECONDS[self.unit]


WEIGHT: Final = Limit("REQUEST_WEIGHT", 1, "MINUTE", 6_000)
ORDERS: Final = (Limit("ORDERS", 10, "SECOND", 50), Limit("ORDERS", 1, "DAY", 160_000))
REQUESTS: Final = Limit("RAW_REQUESTS", 5, "MINUTE", 300_000)
"""Listed, but not enforced: in practice, a program reaches the limits of weight and orders first."""
CONNECTIONS: Final = Limit("CONNECTIONS", 5, "MINUTE", 300)
_REFUSALS: Final = Limit("refusals", 1, "MINUTE", REFUSALS_UNTIL_BAN)


def too_much_weight(retry_after_s: float) -> Fault:
    text = (
        f"Too much request weight used; current limit is {WEIGHT.most} request weight per 1 MINUTE. Please use "
        "WebSocket Streams for live updates to avoid polling the API."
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
    """The RateLimits of a sandbox. It always counts, and refuses only if it `is_enforced`.

    `clock` gives seconds since the epoch. `new_trades` returns the trades since its last call. `note_unknown` hears of
    the requests on /ws-api that have no weight, since the sandbox does not know them.
    """

    def __init__(
        self,
        *,
        is_enforced: bool,
        clock: Callable[[], float],
        new_trades: Callable[[], Iterable[Trade]],
        note_unknown: Callable[[str], None],
    ) -> None:
        self.is_enforced = is_enforced
        self._clock = clock
        self._new_trades = new_trades
        self._note_unknown = note_unknown
        self._counts: dict[tuple[Limit, str], tuple[int, int]] = {}
        """By limit and account: the number of the interval, and the count in it."""
        self._traded: dict[int, None] = {}
        """The latest orders that have traded."""
        self._ban_s = 0
        self._banned_until = 0.0

    def _count(self, limit: Limit, account: str = "") -> int:
        interval, count = self._counts.get((limit, account), (0, 0))
        return count if interval == self._clock() // limit.seconds else 0

    def _add(self, limit: Limit, more: int, account: str = "") -> int:
        count = max(0, self._count(limit, account) + more)
        self._counts[limit, account] = int(self._clock() // limit.seconds), count
        return count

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
        used = self._add(WEIGHT, weight)
        if self.is_enforced and used > WEIGHT.most:
            if self._add(_REFUSALS, 1) > REFUSALS_UNTIL_BAN:
                self._ban_s = min(_LONGEST_BAN_S, max(FIRST_BAN_S, 2 * self._ban_s))
                self._banned_until = now + self._ban_s
                raise BinanceError(banned(now, self._banned_until))
            raise BinanceError(too_much_weight(self._rest_s(WEIGHT)))

    def count_success(self, name: str, /) -> None:
        if name in FREE_IF_DONE:
            self._add(WEIGHT, -1)

    def count_connection(self, *, is_for_requests: bool) -> None:
        """Counts the handshake of a WebSocket. Raises BinanceError if there are too many."""
        self._weigh(CONNECTION_WEIGHT if is_for_requests else 0)
        if self._add(CONNECTIONS, 1) > CONNECTIONS.most and self.is_enforced:
            text = f"Too many connection attempts from IP; current limit is {CONNECTIONS.most} per '5 MINUTE'."
            raise BinanceError(Fault(429, -1034, text, self._rest_s(CONNECTIONS)))

    # Orders.

    def count_orders(self, account: str, count: int, /) -> None:
        self._give_back_traded()
        for limit in reversed(ORDERS):
            if self.is_enforced and self._count(limit, account) + count > limit.most:
                raise BinanceError(too_many_orders(limit, self._rest_s(limit)))
        for limit in ORDERS:
            self._add(limit, count, account)

    def _give_back_traded(self) -> None:
        """Only unfilled orders count. So the first trade of an order lowers the counts of its account."""
        for trade in self._new_trades():
            sides = (trade.maker_order_id, trade.maker_account), (trade.taker_order_id, trade.taker_account)
            for order_id, account in sides:
                if (ORDERS[0], account) in self._counts and order_id not in self._traded:
                    self._traded[order_id] = None
                    for limit in ORDERS:
                        self._add(limit, -1, account)
        if len(self._traded) > 2 * _TRADED_KEPT:
            self._traded = dict.fromkeys([*self._traded][-_TRADED_KEPT:])

    # What clients are shown.

    def _shown(self, limits: Iterable[Limit], account: str = "") -> list[Json]:
        return [limit_json(one.kind, one.unit, one.number, one.most, self._count(one, account)) for one in limits]

    def listed(self, _caller: Caller, /) -> list[Json]:
        return without_counts(self._shown((WEIGHT, *ORDERS, REQUESTS)))

    def of_account(self, _caller: Caller, account: str, /) -> list[Json]:
        self._give_back_traded()
        return self._shown(ORDERS, account)

    def in_answer(self, caller: Caller, account: str | None, /) -> list[Json]:
        return ([] if account is None else self.of_account(caller, account)) + self._shown((WEIGHT,))

    def weight_headers(self) -> dict[str, str]:
        weight = str(self._count(WEIGHT))
        return {"X-MBX-USED-WEIGHT": weight, "X-MBX-USED-WEIGHT-1M": weight}

    def headers(self, caller: Caller, account: str | None, /) -> dict[str, str]:
        headers = self.weight_headers()
        if account is not None:
            for limit, shown in zip(ORDERS, self.of_account(caller, account), strict=True):
                headers[f"X-MBX-ORDER-COUNT-{limit.number}{limit.unit[0]}"] = str(shown["count"])
        return headers
