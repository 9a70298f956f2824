"""Wraps a subscription channel to convert its messages before sending, for example to microsecond times."""

from collections.abc import Callable, Sequence
from typing import Any, NoReturn, cast

from raftbook.records.feed import Feed
from raftbook.records.feed.feed import FeedEntry
from raftbook.records.feed.symbol_feed import FeedUpdate
from raftbook.serving.service.feeds.delivery import EntryChannel, MessageChannel, UpdateChannel


def converted(channel: MessageChannel, convert: Callable[[Any], object], name: str) -> MessageChannel:
    """Returns a channel that passes each message through `convert`. `name` identifies the conversion for caching."""
    if isinstance(channel, UpdateChannel):
        return _ConvertedUpdates(channel, convert, name)
    return (_ConvertedEntries if isinstance(channel, EntryChannel) else _Converted)(channel, convert, name)


class _Converted:
    """A channel that converts another channel's messages. Each message is converted once for all subscribers."""

    def __init__(self, channel: MessageChannel, convert: Callable[[Any], object], name: str) -> None:
        self._channel = channel
        self._convert = convert
        self.key = (*channel.key, name)

    def head(self, feed: Feed) -> int:
        return self._channel.head(feed)

    def size(self, _: Feed) -> int:
        return 0

    def snapshot(self, _: Feed) -> NoReturn:
        raise AssertionError("the channels of this API have messages after every position")

    def messages_after(self, feed: Feed, position: int, /) -> Sequence[object] | None:
        messages = self._channel.messages_after(feed, position)
        return None if messages is None else [*map(self._convert, messages)]


class _ConvertedEntries(_Converted):
    def messages_of_entries(self, feed: Feed, position: int, entries: Sequence[FeedEntry], /) -> Sequence[object]:
        return [*map(self._convert, cast("EntryChannel", self._channel).messages_of_entries(feed, position, entries))]


class _ConvertedUpdates(_Converted):
    @property
    def symbol(self) -> str:
        return cast("UpdateChannel", self._channel).symbol

    def messages_of_updates(self, feed: Feed, position: int, updates: Sequence[FeedUpdate], /) -> Sequence[object]:
        messages = cast("UpdateChannel", self._channel).messages_of_updates(feed, position, updates)
        return [*map(self._convert, messages)]
