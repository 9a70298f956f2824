"""Sends the feeds to their subscribers. Each message is encoded once for all of them.

Subscribers of the same channel, encoding and interval are a group. Nearly always, all members of a group have the same
position. So one block of frames is encoded for them, and each subscriber costs one write.

A delivery follows each turn of the node's loop in which entries were applied. After it, the node has REST times as long
for its other work before the next one. The snapshot of a deep book is written in slices, one in each turn of the loop,
and once for all members of a group that wait for it.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Generator, Iterable, Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple, Protocol

from raftbook.desk.feeds.alarm import Alarm
from raftbook.desk.feeds.outlet import Outlet
from raftbook.errors import ProblemError
from raftbook.feed import Feed, MarketChannel
from raftbook.feed.channels import Snapshot
from raftbook.near_names import check_symbol
from raftbook.server.formats.frames import Encoding, frame_in_pieces
from raftbook.server.formats.slices import Items

REST: Final = 2
"""At most a third of the loop's time goes into delivery."""
SLICE_S: Final = 0.002
"""How long the writing of a snapshot may hold the event loop at a time."""
STEP_REST_S: Final = 0.04
"""The pause between two steps, while updates are made for a subscriber that resumes."""
AHEAD_WAIT_S: Final = 5.0
"""How long a subscriber that is ahead of this node waits for it to catch up."""


class MessageChannel(Protocol):
    """A channel that makes its own messages: one of an account, or of another API than /v1.

    A message that is bytes is sent as it is.
    """

    @property
    def key(self) -> tuple[str, ...]: ...
    def head(self, feed: Feed) -> int: ...
    def snapshot(self, feed: Feed) -> Snapshot | bytes: ...
    def messages_after(self, feed: Feed, position: int, /) -> Sequence[object] | None:
        """None if the feed no longer has everything after `position`. Then `snapshot` is sent."""


@dataclass(slots=True)
class FeedFigures:
    """The number of subscriptions now, and since the node started: connections closed with 4008, messages, bytes."""

    subscriptions: int = 0
    dropped: int = 0
    messages_sent: int = 0
    bytes_sent: int = 0


class Block(NamedTuple):
    """Frames of consecutive messages."""

    frames: bytes
    message_count: int
    is_snapshot: bool = False


@dataclass(slots=True, eq=False)
class Subscription:
    """The subscriber has everything up to `position`."""

    outlet: Outlet
    group: Group
    position: int
    timer: asyncio.TimerHandle | None = None
    """Set while updates are made for it, or while it is ahead of this node."""


class Group:
    """Subscribers of one channel who get the same bytes at the same time."""

    def __init__(self, channel: MarketChannel | MessageChannel, encoding: Encoding, interval_s: float) -> None:
        self.channel = channel
        self.encoding = encoding
        self.interval_s = interval_s
        self.due_at = 0.0
        self.head = -1
        """All `members` have everything up to this sequence."""
        self.members: dict[Subscription, None] = {}
        self.joining: dict[Subscription, None] = {}
        """Subscriptions with a timer wait for updates to be made, the others for a snapshot."""
        self.writing: tuple[int, Generator[None, None, Block]] | None = None
        """The snapshot that is being written for them: its position, and the generator that writes it."""
        self._made_up_to = 0
        self._latest: tuple[int, int, Block] | None = None
        self._snapshot: tuple[int, Block] | None = None

    def snapshot(self, feed: Feed) -> Generator[None, None, Block]:
        """The current snapshot, encoded once for all that join at this position. The feed may change between pieces."""
        head = self.channel.head(feed)
        if self._snapshot is not None and self._snapshot[0] == head and isinstance(self.channel, MarketChannel):
            return self._snapshot[1]
        snapshot = self.channel.snapshot(feed)
        if isinstance(snapshot, bytes):
            frames = snapshot
        else:
            whole = snapshot.message | {name: Items(*long_list) for name, long_list in snapshot.lists.items()}
            frames = yield from frame_in_pieces(self.encoding, whole)
        block = Block(frames, 1, is_snapshot=True)
        self._snapshot = (head, block)
        return block

    def make_updates(self, feed: Feed, head: int) -> None:
        """Makes updates while their interval lasts. To make all at its end would hold up the loop."""
        channel = self.channel
        if isinstance(channel, MarketChannel) and feed.make_updates_after(
            channel.symbol, max(self.head, self._made_up_to)
        ):
            self._made_up_to = head

    def block_after(self, feed: Feed, position: int) -> Block | None:
        """All updates after `position`, or None if the feed no longer has them and a snapshot is needed.

        The latest block is kept: when a node dies, its subscribers resume at another one from the same position. Only
        one is kept, so that a client that resumes from many positions cannot fill the memory.
        """
        head = self.channel.head(feed)
        if self._latest is None or self._latest[:2] != (head, position):
            block = self._updates_after(feed, position)
            if block is None:
                return None
            self._latest = (head, position, block)
        return self._latest[2]

    def _updates_after(self, feed: Feed, position: int) -> Block | None:
        channel = self.channel
        if not isinstance(channel, MarketChannel):
            messages = channel.messages_after(feed, position)
            return None if messages is None else self._encoded(messages)
        updates = feed.updates_after(channel.symbol, position)
        if updates is None:
            return None
        instrument = channel.instrument(feed)
        if self.interval_s:
            return self._encoded(channel.merged_messages(updates, position, instrument))
        blocks = []
        if updates[0].update.first_sequence <= position:
            blocks.append(self._encoded(channel.messages_after(updates[0], position, instrument)))
            updates = updates[1:]
        name = (channel.key[0], self.encoding)
        for held in updates:
            # One entry's update is encoded once, for as long as the feed remembers it.
            if name not in held.encoded:
                held.encoded[name] = self._encoded(channel.messages_of(held, instrument))
            block = held.encoded[name]
            assert isinstance(block, Block)
            blocks.append(block)
        if len(blocks) == 1:
            return blocks[0]
        return Block(b"".join(block.frames for block in blocks), sum(block.message_count for block in blocks))

    def _encoded(self, messages: Iterable[object]) -> Block:
        frames = [message if isinstance(message, bytes) else self.encoding.frame(message) for message in messages]
        return Block(b"".join(frames), len(frames))

    def forget_blocks(self) -> None:
        """Frees the blocks that all members have."""
        self._latest = self._snapshot = None


class Delivery:
    """All groups of a node, and the times of their messages. Use it only on the node's event loop."""

    def __init__(self, feed: Callable[[], Feed]) -> None:
        self._feed = feed
        self._groups: dict[tuple[tuple[str, ...], Encoding, float], Group] = {}
        self._free_at = 0.0
        self._alarm = Alarm()
        self._unfinished: deque[Group] = deque()
        """Groups whose snapshot is being written, in the order of their turns."""
        self.figures = FeedFigures()

    # Subscribing.

    def subscribe(
        self,
        outlet: Outlet,
        channel: MarketChannel | MessageChannel,
        encoding: Encoding,
        from_sequence: int | None,
        interval_s: float,
        fail: Callable[[ProblemError], None],
    ) -> Subscription:
        """Sends a snapshot or the updates after `from_sequence`, and then all new updates.

        `fail` is called later if this node does not reach `from_sequence` in time.

        Raises:
            ProblemError: there is no such symbol.
        """
        feed = self._feed()
        if isinstance(channel, MarketChannel) and not from_sequence:
            check_symbol(channel.symbol, feed)
        key = (channel.key, encoding, interval_s)
        group = self._groups.get(key)
        if group is None:
            group = self._groups[key] = Group(channel, encoding, interval_s)
        subscription = Subscription(outlet, group, from_sequence or 0)
        if from_sequence is not None and from_sequence > group.channel.head(feed):
            group.members[subscription] = None
            subscription.timer = asyncio.get_running_loop().call_later(AHEAD_WAIT_S, self._give_up, subscription, fail)
        else:
            self._begin(subscription, from_sequence)
        self.figures.subscriptions += 1
        return subscription

    def _begin(self, subscription: Subscription, from_sequence: int | None) -> None:
        """Sends the first messages of a subscription. If many updates must be made first, it continues later."""
        group, feed = subscription.group, self._feed()
        channel = group.channel
        subscription.timer = None
        group.joining[subscription] = None
        if from_sequence is None:
            self._join(subscription)
            return
        if isinstance(channel, MarketChannel) and not feed.make_updates_after(channel.symbol, from_sequence):
            loop = asyncio.get_running_loop()
            subscription.timer = loop.call_later(STEP_REST_S, self._begin, subscription, from_sequence)
            return
        head = channel.head(feed)
        if from_sequence < head:
            block = group.block_after(feed, from_sequence)
            if block is None:
                self._join(subscription)
                return
            self._queue(subscription.outlet, block)
        del group.joining[subscription]
        if not group.members:
            group.head = head
        group.members[subscription] = None
        subscription.position = head
        subscription.outlet.flush()

    def _join(self, subscription: Subscription) -> None:
        """Lets the subscriber wait for a snapshot: the one being written for its group, or a new one."""
        group = subscription.group
        if subscription.timer is not None:
            subscription.timer.cancel()
            subscription.timer = None
        group.members.pop(subscription, None)
        group.joining[subscription] = None
        if group.writing is None:
            feed = self._feed()
            group.writing = group.channel.head(feed), group.snapshot(feed)
            if not self._write_snapshot(group):
                self._unfinished.append(group)
                if len(self._unfinished) == 1:
                    asyncio.get_running_loop().call_soon(self._write_on)

    def _write_on(self) -> None:
        """Writes a slice of the next snapshot."""
        group = self._unfinished[0]
        if self._write_snapshot(group):
            self._unfinished.popleft()
        else:
            self._unfinished.rotate(-1)
        if self._unfinished:
            asyncio.get_running_loop().call_soon(self._write_on)

    def _write_snapshot(self, group: Group) -> bool:
        """Writes a slice. Once the snapshot is complete, sends it and the updates since. False if more is left."""
        assert group.writing is not None, "somebody waits for it"
        head, writing = group.writing
        loop = asyncio.get_running_loop()
        began_at = loop.time()
        waiting = [subscription for subscription in group.joining if subscription.timer is None]
        try:
            while waiting:
                next(writing)
                if loop.time() - began_at >= SLICE_S:
                    return False
        except StopIteration as whole:
            block: Block = whole.value
        group.writing = None
        writing.close()
        for subscription in waiting:
            self._queue(subscription.outlet, block)
            subscription.outlet.flush()
            self._begin(subscription, head)
        return True

    def start_again(self) -> None:
        """Sends every subscriber a snapshot. Call this if what they have got may be false."""
        for group in self._groups.values():
            group.head = -1
            group.forget_blocks()
            for subscription in list(group.members):
                self._join(subscription)

    def unsubscribe(self, subscription: Subscription) -> None:
        group = subscription.group
        group.members.pop(subscription, None)
        group.joining.pop(subscription, None)
        if subscription.timer is not None:
            subscription.timer.cancel()
        if not group.members and not group.joining:
            del self._groups[group.channel.key, group.encoding, group.interval_s]
        self.figures.subscriptions -= 1

    def _give_up(self, subscription: Subscription, fail: Callable[[ProblemError], None]) -> None:
        subscription.timer = None
        feed, channel = self._feed(), subscription.group.channel
        head = channel.head(feed)
        if subscription.position <= head:
            return
        detail = (
            f"this node has the channel up to sequence {head}, not yet up to {subscription.position}; subscribe "
            "at the node where you saw that position, or subscribe again without from_sequence"
        )
        problem = ProblemError(409, "sequence_ahead", detail)
        try:
            if isinstance(channel, MarketChannel):
                check_symbol(channel.symbol, feed)
        except ProblemError as unknown:
            problem = unknown
        fail(problem)

    # Delivering.

    def has_subscribers(self) -> bool:
        return bool(self._groups)

    def changed(self) -> None:
        """Called when the feed has new updates."""
        if not self._groups:
            return
        if asyncio.get_running_loop().time() >= self._free_at:
            self._deliver()
        else:
            self._alarm.set(self._free_at, self._deliver)

    def _deliver(self) -> None:
        loop = asyncio.get_running_loop()
        self._alarm.cancel()
        began_at = loop.time()
        next_due_at = float("inf")
        feed = self._feed()
        touched: list[Outlet] = []
        for group in self._groups.values():
            head = group.channel.head(feed)
            if head <= group.head:
                continue
            if group.interval_s and group.due_at > began_at:
                group.make_updates(feed, head)
                next_due_at = min(next_due_at, group.due_at)
                continue
            group.due_at = began_at + group.interval_s
            group.head = head
            self._deliver_to(group, feed, touched)
        for outlet in touched:
            outlet.flush()
        ended_at = loop.time()
        self._free_at = ended_at + REST * (ended_at - began_at)
        if next_due_at != float("inf"):
            self._alarm.set(max(next_due_at, self._free_at), self._deliver)

    def _deliver_to(self, group: Group, feed: Feed, touched: list[Outlet]) -> None:
        head, figures = group.head, self.figures
        block, after = None, -1
        for subscription in list(group.members):
            position = subscription.position
            if position >= head:
                continue
            if position != after:
                block, after = group.block_after(feed, position), position
            if block is None:
                self._join(subscription)
                continue
            subscription.position = head
            if block.message_count:
                figures.messages_sent += block.message_count
                figures.bytes_sent += len(block.frames)
                if subscription.outlet.queue(block.frames):
                    touched.append(subscription.outlet)
        group.forget_blocks()

    def _queue(self, outlet: Outlet, block: Block) -> None:
        self.figures.messages_sent += block.message_count
        self.figures.bytes_sent += len(block.frames)
        if block.is_snapshot:
            outlet.queue_snapshot(block.frames)
        else:
            outlet.queue(block.frames)
