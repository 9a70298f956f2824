"""Times in microseconds, for clients that ask for them.

All answers and events are made with milliseconds. For such a client, `in_microseconds` converts each one as it leaves,
and finds its times by the names of their fields. So a time has whole milliseconds in both units.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import lru_cache
from typing import Any, Final, NoReturn, cast

import msgspec

from raftbook.records.feed import Feed
from raftbook.records.feed.feed import FeedEntry
from raftbook.records.feed.symbol_feed import FeedUpdate
from raftbook.serving.desk.feeds.delivery import EntryChannel, MessageChannel, UpdateChannel
from raftbook.serving.doors.binance.common.errors import INVALID_TIME_UNIT, BinanceError
from raftbook.serving.doors.binance.common.market_shapes import Kline
from raftbook.serving.server.formats.slices import Items

_MILLISECOND: Final = 1_000
_SHORT_NAMES: Final = frozenset("ETOCWD")
"""Where one of these fields is a number, it is a time."""
_OF_EVENTS: Final[Mapping[str, str]] = {"outboundAccountPosition": "u", "referencePrice": "t"}
"""The field of this event is a time, and an id in other events."""


def wants_microseconds(unit: str | None) -> bool:
    """`unit` is what the client has sent."""
    if not unit or unit.upper() == "MILLISECOND":
        return False
    if unit.upper() != "MICROSECOND":
        raise BinanceError(INVALID_TIME_UNIT)
    return True


def in_microseconds(value: Any) -> Any:
    """A copy of a document. It may have plain values, Raw JSON and Items."""
    kind = type(value)
    if kind is dict:
        return _of_object(value)
    if kind is list or kind is tuple:
        return [*map(in_microseconds, value)]
    if kind is Items:
        return Items(value.values, lambda one: in_microseconds(value.write(one)))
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
    """Its last microsecond."""
    return (millisecond + 1) * _MILLISECOND - 1


def channel_in_microseconds(channel: MessageChannel) -> MessageChannel:
    if isinstance(channel, UpdateChannel):
        return _UpdatesInMicroseconds(channel)
    return _EntriesInMicroseconds(channel) if isinstance(channel, EntryChannel) else _InMicroseconds(channel)


class _InMicroseconds:
    """A channel of `Delivery` with the messages of another. They are converted once for all who read it."""

    def __init__(self, channel: MessageChannel) -> None:
        self._channel = channel
        self.key = (*channel.key, "microseconds")

    def head(self, feed: Feed) -> int:
        return self._channel.head(feed)

    def size(self, _: Feed) -> int:
        return 0

    def snapshot(self, _: Feed) -> NoReturn:
        raise AssertionError("the channels of this API have messages after every position")

    def messages_after(self, feed: Feed, position: int, /) -> Sequence[object] | None:
        messages = self._channel.messages_after(feed, position)
        return None if messages is None else [*map(in_microseconds, messages)]


class _EntriesInMicroseconds(_InMicroseconds):
    def messages_of_entries(self, feed: Feed, position: int, entries: Sequence[FeedEntry], /) -> Sequence[object]:
        return [*map(in_microseconds, cast("EntryChannel", self._channel).messages_of_entries(feed, position, entries))]


class _UpdatesInMicroseconds(_InMicroseconds):
    @property
    def symbol(self) -> str:
        return cast("UpdateChannel", self._channel).symbol

    def messages_of_updates(self, feed: Feed, position: int, updates: Sequence[FeedUpdate], /) -> Sequence[object]:
        messages = cast("UpdateChannel", self._channel).messages_of_updates(feed, position, updates)
        return [*map(in_microseconds, messages)]
