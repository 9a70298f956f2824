"""The limits of a node as Binance shows them.

A node limits the requests of each address, and the signed ones of each key, in every second. That limit comes first.
The one after it follows from it. It is for the interval that Binance's clients look for.
"""

from __future__ import annotations

from typing import Final

from raftbook.formats.json import Json
from raftbook.serving.desk.caller import Caller

ADDRESS_INTERVAL_S: Final = 60
ORDERS_INTERVAL_S: Final = 10


def all_limits(caller: Caller) -> list[Json]:
    """As `exchangeInfo` has them."""
    limits = address_limits(caller, 0) + key_limits(caller, 0)
    return [{name: value for name, value in limit.items() if name != "count"} for limit in limits]


def address_limits(caller: Caller, minute_count: int) -> list[Json]:
    """`minute_count` is how many requests the address has sent in this minute."""
    limit = caller.rules.of_addresses
    if not limit.is_set:
        return []
    return [
        _limit("REQUEST_WEIGHT", "SECOND", 1, limit.requests_per_s, limit.used(caller.address)),
        _limit("REQUEST_WEIGHT", "MINUTE", 1, ADDRESS_INTERVAL_S * limit.requests_per_s, minute_count),
    ]


def key_limits(caller: Caller, order_count: int) -> list[Json]:
    """`order_count` is how many orders the account has sent in this interval. A node without keys has no such limit."""
    limit = caller.rules.of_keys
    if not limit.is_set or caller.rules.current is None:
        return []
    return [
        _limit("ORDERS", "SECOND", 1, limit.requests_per_s, limit.used(caller.name)),
        _limit("ORDERS", "SECOND", ORDERS_INTERVAL_S, ORDERS_INTERVAL_S * limit.requests_per_s, order_count),
    ]


def _limit(kind: str, interval: str, number: int, limit: int, count: int) -> Json:
    return {"rateLimitType": kind, "interval": interval, "intervalNum": number, "limit": limit, "count": count}
