"""Sends the feeds to their subscribers. Each message is encoded once for all of them.

A *position* in a channel is a symbol's sequence number or a log index. The channel's newest position is its *head*.

Subscribers of the same channel, encoding and interval are a *group*. Nearly always, all members of a group have the
same position. So one bundle of frames is encoded for them, and each subscriber costs one write.

A group without updates *sleeps* until an entry concerns its account or symbol, so idle feeds cost nothing.

A *delivery* is one pass over the groups that are awake, after the node has applied entries. A pause (`REST`) follows
it, which leaves time for the node's other work. A subscriber that lags far behind catches up in *steps* of limited
size, without that pause.

A snapshot is scheduled like any large read (slices.py), and is encoded once for all waiting subscribers of a group. A
large snapshot goes to one subscriber at a time, since TLS encrypts it separately for each connection.
"""

import asyncio
import time
from bisect import bisect_left
from collections import deque
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from itertools import accumulate, count
from math import inf
from operator import attrgetter
from typing import Any, Final, NamedTuple, Protocol, runtime_checkable

from raftbook.basics.tasks import guarded
from raftbook.errors import NotReadyError, ProblemError, RaftbookError
from raftbook.formats.json.market import AT_ONCE_MS
from raftbook.queries.listings import check_listed
from raftbook.records.feed import AccountBalances, AccountPositions, Feed, MarketChannel, TapeChannel
from raftbook.records.feed.channels import TRADES_IN_SNAPSHOT, AccountFills, AccountOrders, OwnFormat, Snapshot
from raftbook.records.feed.feed import FeedEntry
from raftbook.records.feed.symbol_feed import FeedUpdate
from raftbook.serving.server.conversation import TRY_AGAIN_LATER
from raftbook.serving.server.formats.frames import Encoding, frame_in_pieces
from raftbook.serving.server.formats.media_types import CBOR, JSON
from raftbook.serving.server.formats.problems import problem_of, unexpected
from raftbook.serving.server.formats.slices import Items, Slices, pieces_of
from raftbook.serving.service.feeds.alarm import Alarm
from raftbook.serving.service.feeds.empty_updates import EmptyUpdates
from raftbook.serving.service.feeds.outlet import Outlet
from raftbook.vocabulary.events import Trade

REST: Final = 2
"""The pause after a delivery, as a multiple of its duration. So delivery takes at most a third of the loop's time."""
FADING: Final = 0.9
"""The factor by which the remembered peak duration of deliveries shrinks after each delivery."""
SLICE_S: Final = 0.005
"""The time slice of a delivery. The remaining groups are served in the next loop iteration."""
SLICE_WRITES: Final = 100
"""The maximum number of connections that a delivery writes to in one iteration of the event loop.

The limit matters after the process has forked, when page faults make each write much slower.
"""
STEP_EVENTS: Final = 1_000
"""The number of events in one catch-up step. A step never splits a log entry, so it can have more."""
MERGED_STEP_EVENTS: Final = 10_000
"""Replaces STEP_EVENTS for subscribers whose updates are merged over an interval.

An interval with more events than this is sent as several updates.
"""
STEP_TAPE_BYTES: Final = 1 << 17
"""The size of one catch-up step for a tape subscriber. The next step waits until it has read the earlier steps."""
SNAPSHOT_SLICE_BYTES: Final = 1 << 18
"""After this many bytes of snapshots, sending pauses until the last subscriber served has read its snapshot."""
SNAPSHOT_BYTES_PER_S: Final = 100e6
"""The minimum rate at which a subscriber must read its snapshot. The next subscriber does not wait for a slower one."""
SNAPSHOT_AGE_S: Final = 5.0
"""The longest time for which one snapshot is sent to waiting subscribers.

Later subscribers get a newer snapshot, which shortens their catch-up.
"""
HISTORY_WAIT_S: Final = 5.0
"""The time limit for a snapshot to get the trades of an archived book."""
AHEAD_WAIT_S: Final = 5.0
"""The time limit for this node to catch up with a subscriber that is ahead of it."""
_GROUP_NUMBERS: Final = count()
"""Numbers the groups in order of creation, so that a delivery can visit older groups first."""
_CONCERNED: Final[dict[type, Callable[[FeedEntry, Feed], Iterable[Iterable[str | None]]]]] = {
    MarketChannel: lambda entry, _: [{touched.symbol for touched in entry.result.touched}],
    AccountOrders: lambda entry, _: [entry.by_account.keys()],
    AccountFills: lambda entry, _: [entry.fills.keys()],
    AccountBalances: lambda entry, feed: [entry.with_money(feed.exchange.instruments)],
    AccountPositions: lambda entry, feed: [entry.by_account.keys(), entry.paid, *entry.revalued(feed.exchange)],
}
"""For each channel type that can sleep, a function that returns the symbols or accounts that an entry may affect."""

OldTrades = Callable[[str, int, float], Awaitable[tuple[list[Trade], int]]]
"""Reads trades from the history, like `latest_trades` in archived_trades.py. An instance has no history."""


class MessageChannel(Protocol):
    """A channel that builds its own messages, such as an account's channel, or a channel of Binance's API or FIX.

    A message that is bytes is sent as it is.
    """

    @property
    def key(self) -> tuple[str, ...]: ...
    def head(self, feed: Feed) -> int: ...
    def size(self, feed: Feed) -> int:
        """Returns the number of orders or levels that a snapshot reads."""

    def snapshot(self, feed: Feed) -> Snapshot | Iterator[bytes]:
        """Returns a snapshot. An OwnFormat yields it as pieces of bytes, and reads the state before the first piece."""

    def messages_after(self, feed: Feed, position: int, /) -> Sequence[object] | None:
        """Returns the messages after `position`, or None if the feed no longer has them. Then `snapshot` is sent."""


@runtime_checkable
class EntryChannel(Protocol):
    """A channel that can catch up in steps of a few log entries. Its positions are log indexes."""

    def messages_of_entries(self, feed: Feed, position: int, entries: Sequence[FeedEntry], /) -> Sequence[object]:
        """Returns the messages for `entries`: one or more entries that directly follow `position`."""


@runtime_checkable
class UpdateChannel(Protocol):
    """A channel that can catch up in steps of a few updates. Its positions are a symbol's sequence numbers."""

    @property
    def symbol(self) -> str: ...
    def messages_of_updates(self, feed: Feed, position: int, updates: Sequence[FeedUpdate], /) -> Sequence[object]:
        """Returns the messages for `updates`: one or more updates that directly follow `position`."""


@runtime_checkable
class DeferringChannel(Protocol):
    """Like UpdateChannel, but it holds a part of each step back, and sends that part with the last step."""

    @property
    def symbol(self) -> str: ...
    def messages_of_step(
        self, feed: Feed, updates: Sequence[FeedUpdate], untold: Any, /
    ) -> tuple[Sequence[object], object]:
        """Returns the messages of one catch-up step, and the data that is held back for the last step.

        Pass the held-back data to the next call as `untold`. It is None before the first step and after the last.
        """


@dataclass(slots=True)
class FeedFigures:
    """Metrics of the feeds. `subscriptions` is the current number; the others count since the node started.

    `dropped` counts the connections that were closed because they read too slowly (4008).
    """

    subscriptions: int = 0
    dropped: int = 0
    messages_sent: int = 0
    bytes_sent: int = 0


class Bundle(NamedTuple):
    """Frames of consecutive messages."""

    frames: bytes
    message_count: int


@dataclass(slots=True, eq=False)
class Subscription:
    """One connection's subscription to a channel. It has been sent everything up to `position`."""

    outlet: Outlet
    group: Group
    position: int
    client: str
    """The name of the client. Snapshots and catch-up wait in its place in the queue of large reads (slices.py)."""
    waiting: asyncio.TimerHandle | asyncio.Task[None] | None = None
    """The catch-up task, or the timeout of a subscriber that is ahead of this node. Otherwise None."""
    untold: object = None
    """The part of the updates up to `position` that a DeferringChannel has not sent yet."""
    on_caught_up: Callable[[], None] | None = None
    """Called once, when a joining subscription has caught up with the head, or has ended."""
    awaits: frozenset[str] | None = None
    """The client and the accounts whose tape updates this subscriber needs without delay. None means all updates.

    A tape update without entries may be delayed, unless it concerns this client or one of these accounts.
    """

    @property
    def lacks_snapshot(self) -> bool:
        return self.waiting is None and self in self.group.joining

    def after_catch_up(self, then: Callable[[], None]) -> None:
        if self in self.group.joining:
            self.on_caught_up = then
        else:
            then()

    def tell_caught_up(self) -> None:
        if (tell := self.on_caught_up) is not None:
            self.on_caught_up = None
            tell()


class Group:
    """Subscribers of one channel who get the same bytes at the same time."""

    def __init__(self, channel: MarketChannel | MessageChannel, encoding: Encoding, interval_s: float) -> None:
        self.channel = channel
        self.subject = channel.key[1] if type(channel) in _CONCERNED else ""
        """The channel's symbol or account, if the group can sleep."""
        self.number = next(_GROUP_NUMBERS)
        self.encoding = encoding
        self.interval_s = interval_s
        self.waits = interval_s > AT_ONCE_MS / 1000
        self.due_at = 0.0
        self.head = -1
        """The sequence up to which all `members` have received everything."""
        self.members: dict[Subscription, None] = {}
        self.joining: dict[Subscription, None] = {}
        """Subscriptions that are not members yet. Those with `waiting` are catching up; the rest need a snapshot."""
        self.writing: asyncio.Task[None] | None = None
        """The task that encodes and sends the snapshots of the `joining` subscriptions."""
        self.latest_snapshot: tuple[int, list[bytes]] | None = None
        """The last snapshot of a market channel, with its position. Subscribers that join at that position reuse it."""
        self._made_up_to = 0
        self._of_symbol: MarketChannel | UpdateChannel | None = (
            channel if isinstance(channel, MarketChannel | UpdateChannel) else None
        )
        self._deferring: DeferringChannel | None = channel if isinstance(channel, DeferringChannel) else None
        self._of_entries: EntryChannel | None = channel if isinstance(channel, EntryChannel) else None
        self._step_events = MERGED_STEP_EVENTS if self.waits and self._of_symbol is not None else STEP_EVENTS
        self._latest: tuple[int, int, Bundle] | None = None

    @property
    def lacking_snapshot(self) -> list[Subscription]:
        return [subscription for subscription in self.joining if subscription.lacks_snapshot]

    def skip_to(self, head: int) -> None:
        """Advances the members' positions to `head`. Call it only if there are no messages for them up to `head`."""
        self.head = max(self.head, head)
        for subscription in self.members:
            subscription.position = max(subscription.position, head)

    def snapshot(self, feed: Feed) -> Iterator[bytes]:
        """Yields the encoded snapshot in pieces, to be passed to `framed`.

        All reading of the feed happens before the first piece, so the feed may change while the rest is encoded.
        """
        snapshot = self.channel.snapshot(feed)
        if isinstance(snapshot, Snapshot):
            whole = snapshot.message | {name: Items(*long_list) for name, long_list in snapshot.lists.items()}
            snapshot = pieces_of(whole, CBOR if self.encoding is Encoding.CBOR else JSON)
        yield from snapshot

    def cached_snapshot(self, head: int) -> list[bytes] | None:
        return self.latest_snapshot[1] if self.latest_snapshot and self.latest_snapshot[0] == head else None

    def framed(self, pieces: list[bytes]) -> list[bytes]:
        return pieces if isinstance(self.channel, OwnFormat) else frame_in_pieces(self.encoding, pieces)

    def events_after(self, feed: Feed, position: int) -> int:
        """Counts the events that a subscriber at `position` lacks.

        Counting may stop early, so a result above the size of one catch-up step only means "more than one step".
        """
        if isinstance(self.channel, TapeChannel):
            found = feed.tapes.after(position, STEP_TAPE_BYTES)
            return 0 if found is None else STEP_EVENTS + 1 if found[1] else len(found[0])
        if self._of_symbol is not None or self._deferring is not None:
            return self.channel.head(feed) - position
        return 0 if self._of_entries is None else feed.events_after(position, self._step_events)

    def next_step(self, feed: Feed, position: int, untold: object) -> tuple[Bundle, int, object] | None:
        """Returns the next catch-up step of a subscriber, or None if the subscriber needs a snapshot.

        The result holds the frames, the new position, and the new `untold`: the data that a DeferringChannel holds
        back. For all other channels, this is the same as `step_after`.
        """
        channel = self._deferring
        if channel is not None and (untold is not None or self.events_after(feed, position) > self._step_events):
            updates = self._updates_of_step(feed, channel.symbol, position)
            if updates:
                messages, untold = channel.messages_of_step(feed, updates, untold)
                return self._encoded(messages), _last_sequence(updates[-1]), untold
        step = self.step_after(feed, position)
        return None if step is None else (*step, None)

    def step_after(self, feed: Feed, position: int) -> tuple[Bundle, int] | None:
        """Returns the frames of the catch-up step after `position`, and the position that they lead to.

        Returns None if the subscriber needs a snapshot instead.
        """
        if isinstance(self.channel, TapeChannel):
            told = self.channel.step_after(feed, position, STEP_TAPE_BYTES)
            return None if told is None else (self._encoded([told[0]]), told[1])
        is_far = self.events_after(feed, position) > self._step_events
        if is_far and (step := self._first_updates(feed, position) or self._first_entries(feed, position)):
            return step
        bundle = self.bundle_after(feed, position)
        return None if bundle is None else (bundle, self.channel.head(feed))

    def _updates_of_step(self, feed: Feed, symbol: str, position: int) -> list[FeedUpdate]:
        """Returns the updates for the catch-up step after `position`, or [] if the feed no longer has them."""
        updates = feed.updates_after(symbol, position) or []
        return updates[: bisect_left(updates, position + self._step_events, key=_last_sequence) + 1]

    def _first_updates(self, feed: Feed, position: int) -> tuple[Bundle, int] | None:
        channel = self._of_symbol
        if channel is None or not (updates := self._updates_of_step(feed, channel.symbol, position)):
            return None
        if isinstance(channel, MarketChannel):
            return self._of_updates(channel, feed, updates, position), _last_sequence(updates[-1])
        return self._encoded(channel.messages_of_updates(feed, position, updates)), _last_sequence(updates[-1])

    def _first_entries(self, feed: Feed, position: int) -> tuple[Bundle, int] | None:
        if self._of_entries is None or not (entries := feed.entries_after(position)):
            return None
        sizes = accumulate(entry.size for entry in entries)
        del entries[next(count for count, size in enumerate(sizes, 1) if size >= self._step_events) :]
        return self._encoded(self._of_entries.messages_of_entries(feed, position, entries)), entries[-1].index

    def make_updates(self, feed: Feed, head: int) -> None:
        """Builds new updates ahead of sending. Building them all at the end of the interval would block the loop."""
        channel = self.channel
        if isinstance(channel, MarketChannel) and feed.make_updates_after(
            channel.symbol, max(self.head, self._made_up_to)
        ):
            self._made_up_to = head

    def bundle_after(self, feed: Feed, position: int) -> Bundle | None:
        """Returns the frames of all updates after `position`, or None if the feed no longer has them.

        The latest result is cached: when another node dies, many of its subscribers resume here from the same position.
        Only one result is cached, so that a client that resumes from many positions cannot fill the memory.
        """
        head = self.channel.head(feed)
        if self._latest is None or self._latest[:2] != (head, position):
            bundle = self._updates_after(feed, position)
            if bundle is None:
                return None
            self._latest = (head, position, bundle)
        return self._latest[2]

    def _updates_after(self, feed: Feed, position: int) -> Bundle | None:
        channel = self.channel
        if not isinstance(channel, MarketChannel):
            messages = channel.messages_after(feed, position)
            return None if messages is None else self._encoded(messages)
        updates = feed.updates_after(channel.symbol, position)
        return None if updates is None else self._of_updates(channel, feed, updates, position)

    def _of_updates(self, channel: MarketChannel, feed: Feed, updates: list[FeedUpdate], position: int) -> Bundle:
        feed.note_sending(updates)
        if self.interval_s:
            return self._encoded(channel.merged_messages(updates, position, feed))
        bundles = []
        if updates[0].update.first_sequence <= position:
            bundles.append(self._encoded(channel.messages_after(updates[0], position, feed)))
            updates = updates[1:]
        name = (channel.key[0], self.encoding)
        for held in updates:
            # Store the encoded frames with the feed's cached update, so that each update is encoded only once.
            if name not in held.encoded:
                held.encoded[name] = self._encoded(channel.messages_of(held, feed))
            bundle = held.encoded[name]
            assert isinstance(bundle, Bundle)
            bundles.append(bundle)
        if len(bundles) == 1:
            return bundles[0]
        return Bundle(b"".join(bundle.frames for bundle in bundles), sum(bundle.message_count for bundle in bundles))

    def _encoded(self, messages: Iterable[object]) -> Bundle:
        frames = [message if isinstance(message, bytes) else self.encoding.frame(message) for message in messages]
        return Bundle(b"".join(frames), len(frames))

    def stop_writing(self) -> None:
        if self.writing is not None:
            self.writing.cancel()
            self.writing = None

    def forget_bundles(self) -> None:
        """Drops the cached bundle and the cached snapshot."""
        self._latest = self.latest_snapshot = None


def _last_sequence(held: FeedUpdate) -> int:
    return held.touched.last_sequence


class Delivery:
    """Holds a node's subscriptions, and schedules their messages. Use it only on the node's event loop."""

    def __init__(self, feed: Callable[[], Feed], slices: Slices, old_trades: OldTrades | None = None) -> None:
        self._feed = feed
        self._old_trades = old_trades
        self._slices = slices
        self._groups: dict[tuple[tuple[str, ...], Encoding, float], Group] = {}
        self._empty_updates: dict[Group, EmptyUpdates] = {}
        """The EmptyUpdates of each group that subscribes to the tape."""
        self._awake: dict[Group, None] = {}
        """The groups that a delivery visits."""
        self._asleep: dict[type, dict[str, list[Group]]] = {kind: {} for kind in _CONCERNED}
        """The groups that a delivery skips, by channel type and then by symbol or account.

        No entry up to the log index `_quiet_up_to` has anything new for them.
        """
        self._quiet_up_to = 0
        self._free_at = 0.0
        self._recent_s = 0.0
        self._alarm = Alarm()
        self._unserved: deque[Group] = deque()
        """The groups that the current delivery has not reached yet."""
        self._unwritten: deque[Outlet] = deque()
        """The connections whose frames the current delivery has queued, but not written yet."""
        self._has_news = False
        """Whether the feed has changed during the current delivery."""
        self._is_behind = False
        """Whether some members still lag after the current delivery, because they need more than one catch-up step."""
        self.figures = FeedFigures()

    # Starting a subscription, with a snapshot or with the updates that it has missed.

    def subscribe(
        self,
        client: str,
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
            check_listed(feed, channel.symbol)
        key = (channel.key, encoding, interval_s)
        group = self._groups.get(key)
        if group is None:
            group = self._groups[key] = Group(channel, encoding, interval_s)
            self._awake[group] = None
            if isinstance(channel, TapeChannel):
                self._empty_updates[group] = EmptyUpdates()
        self._wake(type(group.channel), [group.subject])
        subscription = Subscription(outlet, group, from_sequence or 0, client)
        if from_sequence is not None and from_sequence > group.channel.head(feed):
            group.members[subscription] = None
            loop = asyncio.get_running_loop()
            subscription.waiting = loop.call_later(AHEAD_WAIT_S, self._give_up, subscription, fail)
        else:
            self._begin(subscription, from_sequence)
        self.figures.subscriptions += 1
        return subscription

    def _begin(self, subscription: Subscription, from_sequence: int | None) -> None:
        """Starts a subscription with a snapshot, or with the updates that it missed. Large work runs in a task."""
        group = subscription.group
        group.joining[subscription] = None
        if from_sequence is None:
            self._join(subscription)
            return
        subscription.position = from_sequence
        if self._slices.may_read_now(group.events_after(self._feed(), from_sequence)) and self._step(subscription):
            return
        subscription.waiting = asyncio.create_task(self._catch_up(subscription))

    async def _catch_up(self, subscription: Subscription) -> None:
        try:
            while True:
                if isinstance(subscription.group.channel, TapeChannel):
                    await _has_read(subscription.outlet)
                size = subscription.group.events_after(self._feed(), subscription.position)
                async with self._slices.reading(subscription.client, size):
                    if self._step(subscription):
                        return
        except Exception as error:  # noqa: BLE001 (it ends this connection and no other)
            _end(subscription, error)

    def _step(self, subscription: Subscription) -> bool:
        """Sends one catch-up step. Returns False if more steps are needed.

        A subscriber that reaches the head becomes a member. If the feed no longer has its updates, it gets a snapshot.
        """
        group, feed = subscription.group, self._feed()
        head = group.channel.head(feed)
        if subscription.position < head:
            step = group.next_step(feed, subscription.position, subscription.untold)
            if step is None:
                subscription.waiting = None
                self._join(subscription)
                return True
            bundle, subscription.position, subscription.untold = step
            self.figures.messages_sent += bundle.message_count
            self.figures.bytes_sent += len(bundle.frames)
            subscription.outlet.write_long([bundle.frames])
            if subscription.position < head:
                return False
        subscription.waiting = None
        del group.joining[subscription]
        if not group.members:
            group.head = head
        group.members[subscription] = None
        subscription.position = head
        subscription.outlet.flush()
        subscription.tell_caught_up()
        return True

    def _join(self, subscription: Subscription) -> None:
        """Sends the subscriber a snapshot, now or later. It shares one that is cached or in progress, if possible."""
        group, feed = subscription.group, self._feed()
        if subscription.waiting is not None:
            subscription.waiting.cancel()
            subscription.waiting = None
        group.members.pop(subscription, None)
        group.joining[subscription], subscription.untold = None, None
        if group.writing is not None:
            return
        head, size, fail = group.channel.head(feed), group.channel.size(feed), partial(_end_waiting, group)
        if (cached := group.cached_snapshot(head)) is not None and len(cached) == 1:
            self._send_snapshot(group, head, cached)
        elif self._old_trades and isinstance(group.channel, MarketChannel) and group.channel.needs_history(feed):
            group.writing = guarded(self._write_old_trades(group, group.channel, self._old_trades), fail)
        elif self._slices.may_read_now(size):
            self._send_snapshot(group, head, group.framed([b"".join(group.snapshot(feed))]))
        else:
            group.writing = guarded(self._write_snapshot(group, subscription.client, size), fail)

    async def _write_snapshot(self, group: Group, client: str, size: int) -> None:
        head = group.channel.head(self._feed())

        def begin() -> Iterator[bytes]:
            nonlocal head
            head = group.channel.head(self._feed())
            return group.snapshot(self._feed())

        pieces = group.cached_snapshot(head) or group.framed(await self._slices.pieces(client, size, begin))
        await self._send_one_by_one(group, head, pieces)
        group.writing = None
        if waiting := group.lacking_snapshot:
            self._join(waiting[0])

    async def _send_one_by_one(self, group: Group, head: int, pieces: list[bytes]) -> None:
        """Sends a snapshot to one subscriber after the other.

        Sending to all at once could block the event loop for so long that the cluster elects another leader. Each
        subscriber would also receive its snapshot slowly. The answer to its ping is queued after the snapshot, so it
        would time out and disconnect.
        """
        now, size_bytes, sent_bytes = asyncio.get_running_loop().time, sum(map(len, pieces)), 0
        old_at = now() + SNAPSHOT_AGE_S
        for subscription in group.lacking_snapshot:
            if not subscription.lacks_snapshot:
                continue
            self._send_snapshot(group, head, pieces, subscription)
            sent_bytes += size_bytes
            if sent_bytes >= SNAPSHOT_SLICE_BYTES:
                sent_bytes = 0
                await self._slices.yield_now()
                with suppress(TimeoutError):
                    async with asyncio.timeout(size_bytes / SNAPSHOT_BYTES_PER_S):
                        await _has_read(subscription.outlet)
                if now() >= old_at:
                    return

    async def _write_old_trades(self, group: Group, channel: MarketChannel, old_trades: OldTrades) -> None:
        """Sends a snapshot of an archived book's trades from the history. The message says if trades are missing."""
        try:
            found = await old_trades(channel.symbol, TRADES_IN_SNAPSHOT, HISTORY_WAIT_S)
        except NotReadyError:
            found = [], self._feed().index + 1
        await self._slices.yield_now()
        feed, group.writing = self._feed(), None
        self._send_snapshot(group, channel.head(feed), [group.encoding.frame(channel.trades_snapshot(feed, *found))])
        # Do not cache this snapshot: the history may have more trades by the time of the next subscriber.
        group.latest_snapshot = None

    def _send_snapshot(self, group: Group, head: int, pieces: list[bytes], only: Subscription | None = None) -> None:
        """Sends the snapshot, and then later updates, to all waiting subscribers, or just to the subscriber `only`."""
        size_bytes = sum(map(len, pieces))
        if isinstance(group.channel, MarketChannel):
            group.latest_snapshot = head, pieces
        waiting = group.lacking_snapshot if only is None else [only]
        for subscription in waiting:
            # Take all these subscribers off the waiting list before sending. `_begin` may start a newer snapshot for
            # one of them, which would otherwise go to the others as well.
            del group.joining[subscription]
        for subscription in waiting:
            self.figures.messages_sent += 1
            self.figures.bytes_sent += size_bytes
            subscription.outlet.write_long(pieces)
            self._begin(subscription, head)

    def start_again(self) -> None:
        """Sends every subscriber a snapshot. Call this if earlier messages may have been wrong."""
        self._wake_for(None)
        for group in self._groups.values():
            group.head = -1
            group.forget_bundles()
            group.stop_writing()
            for subscription in [*group.members, *group.joining]:
                self._join(subscription)

    def unsubscribe(self, subscription: Subscription) -> None:
        group = subscription.group
        self._wake(type(group.channel), [group.subject])
        group.members.pop(subscription, None)
        group.joining.pop(subscription, None)
        if subscription.waiting is not None:
            subscription.waiting.cancel()
        if not any(other.waiting is None for other in group.joining):
            group.stop_writing()
        if not group.members and not group.joining:
            del self._groups[group.channel.key, group.encoding, group.interval_s], self._awake[group]
            self._empty_updates.pop(group, None)
        self.figures.subscriptions -= 1
        subscription.tell_caught_up()

    def _give_up(self, subscription: Subscription, fail: Callable[[ProblemError], None]) -> None:
        subscription.waiting = None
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
                check_listed(feed, channel.symbol)
        except ProblemError as unknown:
            problem = unknown
        fail(problem)

    # Sending new updates to the subscribers.

    def has_subscribers(self) -> bool:
        return bool(self._groups)

    def symbols(self) -> set[str]:
        """Returns the symbols that have a subscriber on the `book`, `l3` or `trades` channel. O(groups)."""
        return {group.channel.symbol for group in self._groups.values() if isinstance(group.channel, MarketChannel)}

    def changed(self) -> None:
        """Starts a delivery of the feed's new updates: now, or after the current delivery and its pause."""
        if not self._groups:
            return
        if self._unserved or self._unwritten:
            self._has_news = True
        elif asyncio.get_running_loop().time() >= self._free_at:
            self._deliver()
        else:
            self._alarm.set(self._free_at, self._deliver)

    def hurry(self, client: str, for_s: float = 0.0) -> None:
        """Sends the client any delayed tape update now. For the next `for_s` seconds, its updates are not delayed."""
        is_held = False
        for group, empty in self._empty_updates.items():
            is_held |= (lags := bool(group.members) and group.head < self._feed().index)
            if lags or for_s:
                empty.hurried[client] = max(empty.hurried.get(client, 0.0), asyncio.get_running_loop().time() + for_s)
        if is_held:
            self.changed()

    def _deliver(self) -> None:
        self._alarm.cancel()
        self._has_news = self._is_behind = False
        feed = self._feed()
        if len(self._awake) < len(self._groups):
            since = self._quiet_up_to
            is_near = feed.index >= since and feed.events_after(since, STEP_EVENTS) <= STEP_EVENTS
            self._wake_for(feed.entries_after(since) if is_near else None)
        self._quiet_up_to = feed.index
        self._unserved.extend(sorted(self._awake, key=attrgetter("number")))
        self._deliver_slice(0.0, inf)

    def _wake_for(self, entries: Sequence[FeedEntry] | None) -> None:
        """Wakes the groups that these entries concern, or all groups if the entries are unknown."""
        for kind, asleep in self._asleep.items():
            if entries is None:
                self._wake(kind, [*asleep])
            elif asleep:
                for entry in entries:
                    for subjects in _CONCERNED[kind](entry, self._feed()):
                        self._wake(kind, asleep.keys() & subjects)

    def _wake(self, kind: type, subjects: Iterable[str]) -> None:
        for subject in subjects:
            for group in self._asleep.get(kind, {}).pop(subject, ()):
                # Move the group past the entries that it slept through. A market channel needs no such move: its
                # position is not a log index, and advances only with updates.
                if kind is not MarketChannel:
                    group.skip_to(self._quiet_up_to)
                self._awake[group] = None

    def _deliver_slice(self, used_s: float, next_due_at: float) -> None:
        """Sends updates to groups for SLICE_S. Then schedules the next slice, or the next delivery if one is needed.

        `used_s` is the time that this delivery has taken so far. `next_due_at` is the earliest due time among the
        groups that were skipped because of their interval.
        """
        loop, feed, unserved = asyncio.get_running_loop(), self._feed(), self._unserved
        began_at, until = loop.time(), time.perf_counter() + SLICE_S
        while unserved:
            group, sent = unserved.popleft(), self.figures.messages_sent
            head = group.channel.head(feed) if group.members else -1
            if head > group.head:
                empty = self._empty_updates.get(group)
                if group.waits and group.due_at > began_at:
                    group.make_updates(feed, head)
                    next_due_at = min(next_due_at, group.due_at)
                elif empty and (names := empty.awaited_by(feed, group.head, len(group.members), began_at)) is not None:
                    waiting = [one for one in group.members if one.awaits is None or not names.isdisjoint(one.awaits)]
                    self._deliver_to(group, waiting, head, feed)
                    next_due_at = min(next_due_at, empty.due_at)
                else:
                    group.due_at = began_at + group.interval_s
                    group.head = head
                    self._deliver_to(group, [*group.members], head, feed)
            is_idle = sent == self.figures.messages_sent and head == group.head and feed.index >= self._quiet_up_to
            if is_idle and group.subject and group.members and not group.joining:
                del self._awake[group]
                self._asleep[type(group.channel)].setdefault(group.subject, []).append(group)
            if time.perf_counter() >= until:
                break
        for _ in range(min(SLICE_WRITES, len(self._unwritten))):
            self._unwritten.popleft().flush()
        ended_at = loop.time()
        used_s += ended_at - began_at
        if unserved or self._unwritten:
            loop.call_soon(self._deliver_slice, used_s, next_due_at)
            return
        # The pause after a delivery depends on its duration. But one slow delivery may only mean that the process
        # stalled. So count the full duration only if a recent delivery was slow too.
        counted_s = min(used_s, max(2 * SLICE_S, self._recent_s))
        self._recent_s = max(used_s, FADING * self._recent_s)
        self._free_at = ended_at if self._is_behind else ended_at + REST * counted_s
        if self._has_news or next_due_at != inf:
            self._alarm.set(self._free_at if self._has_news else max(next_due_at, self._free_at), self._deliver)

    def _deliver_to(self, group: Group, members: list[Subscription], head: int, feed: Feed) -> None:
        figures = self.figures
        step: tuple[Bundle, int, object] | None = None
        after: int | None = None
        untold: object = None
        for subscription in members:
            position = subscription.position
            if position >= head:
                continue
            if position != after or subscription.untold is not untold:
                after, untold = position, subscription.untold
                step = group.next_step(feed, position, untold)
            if step is None:
                self._join(subscription)
                continue
            bundle, subscription.position, subscription.untold = step
            if subscription.position < head:
                group.head, group.due_at = min(group.head, subscription.position), 0.0
                self._has_news = self._is_behind = True
            if bundle.message_count:
                figures.messages_sent += bundle.message_count
                figures.bytes_sent += len(bundle.frames)
                if subscription.outlet.queue(bundle.frames):
                    self._unwritten.append(subscription.outlet)
        group.forget_bundles()


async def _has_read(outlet: Outlet) -> None:
    """Waits until the client has read its data, except for at most STEP_TAPE_BYTES in the socket's send buffer.

    This needs no timeout, since the server closes a connection that stops reading.
    """
    while outlet.socket.buffered_bytes > STEP_TAPE_BYTES:  # noqa: ASYNC110 (there is no event to wait for)
        await asyncio.sleep(SLICE_S)


def _end_waiting(group: Group, error: Exception) -> None:
    group.writing = None
    for subscription in group.lacking_snapshot:
        _end(subscription, error)


def _end(subscription: Subscription, error: Exception) -> None:
    problem = problem_of(error) if isinstance(error, RaftbookError) else unexpected(error)
    subscription.outlet.socket.end(
        TRY_AGAIN_LATER, f"the node could not begin a subscription ({problem.code}); try again"
    )
