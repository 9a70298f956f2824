"""One WebSocket for many feeds. A task reads it, and sorts the messages into a buffer for each subscription.

A feed message does not name its subscription, only its *place*: the channel, and the account or symbol. So a connection
can have only one subscription for each place. Answers and refusals are matched to a subscription by `request_id`, which
is the subscription's number.
"""

import asyncio
from collections import deque
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial
from itertools import count
from math import inf
from typing import Final

lazy from websockets.exceptions import ConcurrencyError

from raftbook.client.policy.failover_policy import Trouble
from raftbook.client.policy.loops import OwningLoop
from raftbook.client.transport.silence import Moment, SilenceWatch
from raftbook.client.transport.stream_connection import FELL_BEHIND, StreamConnection, StreamEndedError, Streams

MAX_SUBSCRIPTIONS: Final = 64
"""The most subscriptions on one connection, as a node allows by default. A node with a lower limit refuses more."""
MAX_UNREAD_BYTES: Final = 4 << 20
"""A subscription ends when its unread messages exceed this size.

The oldest message does not count, since it may be a snapshot of any size.
"""

type Message = dict[str, object]
type SubscriptionKey = tuple[object, object]


def place_of(names: Mapping[str, object]) -> SubscriptionKey:
    return names.get("channel"), names.get("account") or names.get("symbol")


class NoRoomError(StreamEndedError):
    """The node takes no more subscriptions on this connection. Internal: the feed uses another one."""


class Subscription:
    """A feed's share of a connection. It receives the messages of its channel, and those about the node."""

    def __init__(self, connection: SharedConnection, names: Mapping[str, object], number: int) -> None:
        self.connection = connection
        self.url = connection.url
        self.names = {name: names[name] for name in ("channel", "account", "symbol") if name in names}
        self.number = number
        self.on_late: Callable[[], None] | None = None
        self.wants_pong_from = inf
        """The feed wants the pong for the first ping that is sent at or after this time, by the event loop's clock.

        That pong is added to the buffer of unread messages.
        """
        self._unread: deque[tuple[Message, int]] = deque()
        """The buffered messages, each with the value that `_total_bytes` had after it arrived."""
        self._total_bytes = 0
        self._ended_by: Exception | None = None
        self._waiter: asyncio.Future[None] | None = None

    async def send(self, request: Mapping[str, object]) -> None:
        """Sends a request. If the subscription has ended, `receive` says so."""
        if self._ended_by is None:
            await self.connection.send({**request, "request_id": self.number})

    async def receive(self) -> Message:
        """Returns the next message. After the last one, raises the reason for the end, such as StreamEndedError."""
        while not self._unread:
            if self._ended_by is not None:
                raise self._ended_by
            if self._waiter is not None and not self._waiter.done():
                raise ConcurrencyError(
                    "another task is already reading this feed; read it in one task, or open a feed for each"
                )
            self._waiter = self.connection.owning_loop.loop.create_future()
            await self._waiter
        return self._unread.popleft()[0]

    async def close(self) -> None:
        await self.connection.owning_loop.run(
            partial(self.connection.remove, self, StreamEndedError("the feed was closed"))
        )

    def put(self, message: Message, size_bytes: int = 0) -> bool:
        """Adds a message to the buffer, and returns whether there is room for more."""
        self._total_bytes += size_bytes
        self._unread.append((message, self._total_bytes))
        self._wake()
        return self._total_bytes - self._unread[0][1] <= MAX_UNREAD_BYTES

    def end(self, reason: Exception) -> None:
        self._ended_by = reason
        self._wake()

    def _wake(self) -> None:
        if self._waiter is not None and not self._waiter.done():
            self._waiter.set_result(None)


class SharedConnection:
    """Connects to `url`, and closes when its last subscription ends. Subscriptions may join while it connects."""

    def __init__(self, streams: Streams, url: str) -> None:
        self.url = url
        self.owning_loop = OwningLoop.here()
        self.has_ended = False
        self.has_socket = False
        """Whether the connection has a socket. An exchange in memory has none, is never silent, and survives a fork."""
        self.lacks_cluster_id = False
        """True if the client did not know its cluster's id when the connection was opened."""
        self._stream: StreamConnection | None = None
        self._opening: asyncio.Future[Exception | None] = self.owning_loop.loop.create_future()
        self._subscriptions: dict[SubscriptionKey, Subscription] = {}
        self._leaving: dict[SubscriptionKey, int] = {}
        """The request id of each unanswered `unsubscribe`, by place. Messages for these places are dropped."""
        self._numbers = count()
        self._limit = MAX_SUBSCRIPTIONS
        self._stale: dict[object, Message] = {}
        """The node's `stale` notices that still apply, by symbol. The key None stands for all symbols.

        They are kept since a node does not repeat them for later subscriptions.
        """
        self._silence: SilenceWatch | None = None
        self._last_message: Message = {}
        self._task = asyncio.create_task(self._run(streams), name=f"feeds of {url}")
        # Keep asyncio from logging this task as pending: a program may drop an exchange in memory without closing its
        # feeds.
        self._task._log_destroy_pending = False  # type: ignore[attr-defined]  # noqa: SLF001 (no public switch)

    @property
    def heard(self) -> Moment:
        """The time up to which all of the node's messages have arrived."""
        return Moment.ago(0) if self._silence is None else self._silence.heard

    @property
    def unconfirmed_s(self) -> float:
        """The time for which the node had lacked its majority at `heard`."""
        return 0.0 if self._silence is None else self._silence.unconfirmed_s

    @property
    def is_silent(self) -> bool:
        return self._silence is not None and self._silence.is_silent

    @property
    def trouble(self) -> Trouble | None:
        """The reason why the client has left the node, or SILENT while the connection is silent."""
        if self._silence is None:
            return None
        return self._silence.left_for or (Trouble.SILENT if self.is_silent else None)

    @property
    def may_leave(self) -> bool:
        return self._silence is not None and self._silence.may_leave

    @property
    def is_blind(self) -> bool:
        return self._silence is not None and self._silence.is_blind

    @property
    def is_stale(self) -> bool:
        """Whether the connection lasts, and its node is cut off from the majority."""
        return bool(self._stale) and not self.has_ended

    async def wait_for_change(self, timeout_s: float) -> None:
        """Waits until the connection is no longer stale, or `is_blind`, for at most `timeout_s`."""
        with suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                while self.is_stale and not self.is_blind:  # noqa: ASYNC110 (rare and brief)
                    await asyncio.sleep(timeout_s / 50)

    def _log_index(self) -> int:
        update = self._last_message
        index = update.get("sequence" if update.get("channel") == "orders" else "log_index")
        return index if isinstance(index, int) and update.get("type") != "snapshot" else 0

    def ping_at(self, loop_s: float) -> None:
        assert self._silence is not None, "the connection has a socket"
        # Add a margin, since a timer may fire early. The feed would then wait a second for the next ping.
        self.owning_loop.loop.call_at(loop_s + 0.001, self._silence.ping)

    def has_room(self, place: SubscriptionKey) -> bool:
        is_usable = not (self.has_ended or self.is_silent)
        return is_usable and place not in self._subscriptions and len(self._subscriptions) < self._limit

    async def add(self, names: Mapping[str, object]) -> Subscription:
        """Adds a subscription, and waits until the connection is open. Raises the errors of `open_connection`."""
        subscription = self._subscriptions[place_of(names)] = Subscription(self, names, next(self._numbers))
        for symbol, notice in self._stale.items():
            if symbol in (None, names.get("symbol")):
                subscription.put(notice)
        try:
            failure = await asyncio.shield(self._opening)
        except asyncio.CancelledError:
            await subscription.close()
            raise
        if failure is not None:
            raise failure
        return subscription

    async def remove(self, subscription: Subscription, reason: Exception) -> None:
        """Ends a subscription, unless it has ended already. Its buffer stays readable."""
        place = place_of(subscription.names)
        if self._subscriptions.get(place) is not subscription:
            return
        self._subscriptions.pop(place).end(reason)
        if not self._subscriptions:
            self.has_ended = True
            if self._task is not asyncio.current_task():
                self._task.cancel()
                await asyncio.wait([self._task])
        elif self._stream is not None:
            self._leaving[place] = number = next(self._numbers)
            await self.send({"op": "unsubscribe", **subscription.names, "request_id": number})

    def leave(self) -> None:
        """Ends the connection, if it is open. Its feeds resume, and do not count that as a failure of the node."""
        if self._stream is not None and not self.has_ended:
            self.has_ended = True
            for subscription in self._subscriptions.values():
                subscription.end(StreamEndedError("the feed moves to another address", FELL_BEHIND))
            self._subscriptions.clear()
            self._stream.abort()

    async def send(self, request: Mapping[str, object]) -> None:
        assert self._stream is not None, "`add` waits for the connection"
        with suppress(StreamEndedError):  # Ignore a lost connection: the reading task tells all subscriptions.
            await self._stream.send(request)

    async def _run(self, streams: Streams) -> None:
        reason: Exception = StreamEndedError(f"the connection to {self.url} was closed")
        try:
            with suppress(asyncio.CancelledError):
                self._stream = stream = await streams.connect(self.url)
                self.lacks_cluster_id = streams.http.cluster_id is None
                self.has_socket = stream.owning_loop is not None
                if self.has_socket:
                    self._silence = stream.watch_silence(streams.nodes, self._mark_late, self._log_index)
                self._opening.set_result(None)
                await self._read(stream)
        except Exception as error:  # noqa: BLE001 (each subscription raises it)
            trouble = self.trouble if isinstance(error, StreamEndedError) else None
            reason = error if trouble is None else StreamEndedError(f"{self.url} {trouble.value}")
        self.has_ended = True
        for subscription in self._subscriptions.values():
            subscription.end(reason)
        self._subscriptions.clear()
        if self._stream is None:
            self._opening.set_result(reason)
        else:
            await self._stream.close()

    async def _read(self, stream: StreamConnection) -> None:
        while not self.has_ended:
            message = await stream.receive()
            if "request_id" in message:
                await self._hear_answer(message.pop("request_id"), message)
            elif "channel" not in message:
                self._hear_notice(message)
            elif (place := place_of(message)) not in self._leaving:
                subscription, self._last_message = self._subscriptions.get(place), message
                if subscription is not None and not subscription.put(message, stream.message_bytes):
                    await self.remove(subscription, StreamEndedError("the feed was read too slowly", FELL_BEHIND))

    async def _hear_answer(self, number: object, answer: Message) -> None:
        subscription = next((one for one in self._subscriptions.values() if one.number == number), None)
        if subscription is None:
            self._leaving = {place: awaited for place, awaited in self._leaving.items() if awaited != number}
        # The node allows fewer subscriptions on a connection than assumed. Lower the limit, and move the feed to
        # another connection. Moving would not help if the node refuses even the first subscription (number 0).
        elif answer.get("code") == "too_many_subscriptions" and number:
            self._limit = len(self._subscriptions) - 1
            await self.remove(subscription, NoRoomError(str(answer.get("detail"))))
        else:
            subscription.put(answer)

    def _hear_notice(self, notice: Message) -> None:
        """Passes a notice about the node to the subscriptions. A shard gateway's notice may concern only one symbol."""
        symbol = notice.get("symbol")
        match notice.get("type"):
            case "server_shutdown":
                raise StreamEndedError(f"{self.url} shuts down")
            case "stale":
                self._stale[symbol] = notice
            case "fresh":
                self._stale.pop(symbol, None)
            case "pong" if self._silence is not None:
                self._silence.hear_pong(notice)
                for subscription in self._subscriptions.values():
                    if self.heard.loop_s >= subscription.wants_pong_from:
                        subscription.wants_pong_from = inf
                        subscription.put({**notice, "asked_at": self.heard.loop_s})
                return
        if self._silence is not None and notice.get("type") in ("stale", "fresh"):
            self._silence.hear_staleness(is_stale=bool(self._stale))
        for subscription in self._subscriptions.values():
            if symbol in (None, subscription.names.get("symbol")):
                subscription.put(notice)

    def _mark_late(self) -> None:
        for subscription in self._subscriptions.values():
            if subscription.on_late is not None:
                subscription.on_late()
