"""Converts times to microseconds, for clients that ask for them.

Answers and events are built with milliseconds. `in_microseconds` converts them just before sending, and finds the times
by field name. The precision is therefore still one millisecond.
"""

from collections.abc import Mapping
from functools import lru_cache
from typing import Any, Final

import msgspec

from raftbook.extras.binance.common.errors import INVALID_TIME_UNIT, BinanceError
from raftbook.extras.binance.common.market_shapes import Kline
from raftbook.serving.server.formats.long_lists import Parts
from raftbook.serving.server.formats.slices import Items

_MILLISECOND: Final = 1_000
_SHORT_NAMES: Final = frozenset("ETOCWD")
"""The short field names whose integer values are times."""
_OF_EVENTS: Final[Mapping[str, str]] = {"outboundAccountPosition": "u", "referencePrice": "t"}
"""Fields that are times in only one event type: `u` is a time in `outboundAccountPosition`, but an id elsewhere."""


def wants_microseconds(unit: str | None) -> bool:
    """Whether the client's time `unit` asks for microseconds. Raises BinanceError for an unknown unit."""
    if not unit or unit.upper() == "MILLISECOND":
        return False
    if unit.upper() != "MICROSECOND":
        raise BinanceError(INVALID_TIME_UNIT)
    return True


def in_microseconds(value: Any) -> Any:
    """Returns a copy of a JSON response with its timestamps converted from milliseconds to microseconds."""
    kind = type(value)
    if kind is dict:
        return _of_object(value)
    if kind is list or kind is tuple:
        return [*map(in_microseconds, value)]
    if kind is Items:
        return Items(value.values, lambda one: in_microseconds(value.write(one)))
    if kind is Parts:
        return value.converted(in_microseconds)
    if kind is Kline:
        return value._replace(open_time=value.open_time * _MILLISECOND, close_time=_end_of(value.close_time))
    if kind is msgspec.Raw:
        return in_microseconds(msgspec.json.decode(value))
    return value


def _of_object(fields: dict[str, Any]) -> dict[str, Any]:
    converted = fields.copy()
    event = fields.get("e")
    own = _OF_EVENTS.get(event) if isinstance(event, str) else None
    for name, value in fields.items():
        if type(value) is int:
            if value > 0 and (name == own or _is_time(name)):  # -1 means that there is no such time.
                converted[name] = value * _MILLISECOND
        elif type(value) is not str:
            converted[name] = in_microseconds(value)
    if event == "kline":
        converted["k"] |= {"t": fields["k"]["t"] * _MILLISECOND, "T": _end_of(fields["k"]["T"])}
    elif "openTime" in fields and fields["closeTime"] % 60_000 == 59_999:  # The end of a trading day.
        converted["closeTime"] = _end_of(fields["closeTime"])
    return converted


@lru_cache(maxsize=1024)
def _is_time(name: str) -> bool:
    return name in _SHORT_NAMES or name in ("time", "timestamp", "retryAfter") or name.endswith(("Time", "Since"))


def _end_of(millisecond: int) -> int:
    """Returns the last microsecond of this millisecond."""
    return (millisecond + 1) * _MILLISECOND - 1
