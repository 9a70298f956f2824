"""A feed that survives the failure of its node. It resumes at another node, with no message missing or repeated."""

import asyncio
import time
from collections.abc import Awaitable, Callable, Mapping
from enum import Enum
from math import inf
from typing import Final, Self, cast

from raftbook.client.live.shared_connection import NoRoomError, SharedConnection, Subscription
from raftbook.client.policy.backoff import BRIEF_S
from raftbook.client.policy.nodes import (
    UPSTREAM_CODES,
    another_may_serve,
    asked_pause_s,
    is_passing_fault,
    may_serve_later,
)
from raftbook.client.transport.silence import CHECK_S, SETTLE_S, UNCONFIRMED_S, Moment
from raftbook.client.transport.stream_connection import FELL_BEHIND, StreamEndedError, problem_of_message
from raftbook.client.values.plain_values import plain
from raftbook.errors import ProblemError, RaftbookError, UnreachableError
lazy from raftbook.client.live.feed_streams import FeedStreams
lazy from raftbook.client.values.documents import FeedMessage

RECONNECT_TIMEOUT_S: Final = 60.0
"""The default time limit for finding another node after a lost connection."""
STEADY_S: Final = 10.0
"""A connection that lasted this long counts as good, even without a message, since the market may be quiet.

This is longer than a lagging node needs to refuse the sequence from which the feed wants to resume.
"""
CONNECTION_PATIENCE_S: Final = 3.0
"""A feed is stale after this time without a node, counted from the last ping that was answered."""
FRESH_NODE_PATIENCE_S: Final = 1.0
"""The time limit for finding another node after a `stale` message. It is short, since the prices are already old."""
READY_NODE_PATIENCE_S: Final = 0.3
"""A feed that shows prices is stale sooner, if no other node is ready within this time."""
"""The error codes with which an instance or a shard gateway ends a subscription if it reaches no node."""


class Feed:
    """An asynchronous iterator over the messages of a channel. Close it with `aclose`, or use `async with`.

    The first message is a snapshot, unless a node still has the messages after `from_sequence`. Another snapshot may
    follow later, if no node has the next messages. It replaces everything before it. Between snapshots, no update is
    missing: the feed checks this, and asks for a snapshot if one is.

    A client's feeds share a connection. A feed that is read slowly does not hold up the others: when its buffer is
    full, it pauses, and later resumes after its last message.

    If its node hangs, is cut off from the majority, or is much slower than another, the feed continues at that one. If
    its node is silent, its messages are held up, or no node has the latest prices, `stale_since` is set within 5 s. It
    stays set until the feed has caught up. Do not trade while it is not None.

    Raises:
        UnreachableError: no node answers when the feed starts, or later for `reconnect_timeout_s`.
        ProblemError: there is no such symbol, the API key does not allow this feed, or only nodes of another cluster
            answer (`wrong_cluster`).
    """

    url: str | None
    """The URL of the node that sends the feed, None while there is no connection."""
    problem: str | None
    """The reason why no node sends the feed, or None."""
    resumptions: int
    """The number of times that the feed resumed on another connection."""

    def __init__(
        self,
        streams: FeedStreams,
        subscription: Mapping[str, object],
        *,
        from_sequence: int | None = None,
        reconnect_timeout_s: float = RECONNECT_TIMEOUT_S,
    ) -> None:
        self.url = self.problem = None
        self.resumptions = 0
        self._streams = streams
        self._request = {"op": "subscribe", **subscription}
        self._continuity = Continuity(str(subscription["channel"]), plain(from_sequence))
        self._patience_s = reconnect_timeout_s
        self._subscription: Subscription | None = None
        self._find_account: Callable[[], Awaitable[str]] | None = None
        """Returns the client's account, for a feed of own data that names none."""
        self._is_endless = False
        """True for the feed of `local_book`: after its first message, it reconnects without a time limit."""
        self._on_loss: Callable[[], object] = bool
        """Called when the feed has lost its connection, which may be long before it is stale."""
        self._has_begun = False
        self._connection_count = 0
        self._lacked_cluster_id = False
        """True if the client did not know its cluster's id when the last connection was opened."""
        self._is_closed = False
        self._checks_loop = True
        """Whether each read checks that it runs on the feed's loop.

        A live book skips the check, since it reads very often.
        """
        self._losses = 0
        """The number of connections lost in a row. A message, or a connection that lasts STEADY_S, resets it."""
        self._brief_losses = 0
        """The number of connections in a row that were lost within BRIEF_S, even after a message."""
        self._lost_urls: set[str] = set()
        """The URLs of the nodes whose lost connections `_losses` counts."""
        self._lost_at = 0.0
        self._retry_at = 0.0
        """The end of the random delay after a loss. A canceled read does not start the delay again."""
        self._subscribed_at: float | None = None
        """The time of the subscription on the last connection."""
        self._asked_pause_s = 0.0
        """The pause before the next attempt that a node asked for with `retry_after_s`."""
        self._freshness = FeedFreshness()
        self._is_at_stale_node = False
        self._behind_at: float | None = None
        """The last time at which the feed may have lagged behind its node, or None once it has caught up.

        After a reconnect, it is infinite until the node has answered.
        """
        self._refusal: ProblemError | None = None
        """The refusal that ended the feed, until a read has raised it."""
        self._awaits_snapshot = False
        """True if only a snapshot ends the staleness: after a gap, or while a gateway reaches no node."""
        self._stale_urls: set[str] = set()
        """The URLs of the nodes that sent `stale` since the feed last had a node in contact with the majority."""
        self._avoided_urls: set[str] = set()
        """The feed addresses that accepted a connection in this search for a node, but did not serve the feed."""

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()

    def __aiter__(self) -> Self:
        return self

    @property
    def position(self) -> int | None:
        """The sequence of the last message. Pass it as `from_sequence` to continue after it."""
        return self._continuity.position

    @property
    def stale_since(self) -> int | None:
        """The time, in ns since the epoch, from which the feed may be out of date; None while it is up to date."""
        connection = None if self._subscription is None else self._subscription.connection
        if connection is not None and connection.has_socket and connection.owning_loop.is_gone:
            # A forked child has no task that would mark the feed as stale.
            return self._freshness.stale_since or connection.heard.epoch_ns
        return self._freshness.stale_since

    def notify_staleness(self, listener: Callable[[], None]) -> None:
        """Calls `listener`, on the event loop, whenever `stale_since` becomes a time or None."""
        self._freshness.on_change = listener

    async def aclose(self) -> None:
        """Ends the iteration."""
        self._is_closed = True
        self._freshness.close()
        await self._disconnect()

    def _abandon(self, problem: str) -> None:
        """Marks the feed as stale, since nobody reads it any more."""
        self.problem = problem
        self._freshness.close()
        self._freshness.lose(time.time_ns())

    async def _disconnect(self) -> None:
        subscription, self._subscription, self.url = self._subscription, None, None
        if subscription is not None:
            await subscription.close()

    async def __anext__(self) -> FeedMessage:
        while True:
            if self._is_closed:
                refusal, self._refusal = self._refusal, None
                raise refusal or StopAsyncIteration
            subscription = self._subscription or await self._connect()
            if subscription is None:
                continue
            if self._checks_loop and subscription.connection.has_socket:
                subscription.connection.owning_loop.check("feed")
            try:
                message = await subscription.receive()
                if message.get("type") == "error":
                    raise problem_of_message(message)
                if "channel" not in message:
                    await self._hear(message, subscription)
                    continue
                verdict = self._continuity.judge(message)
                if verdict is _NEXT:
                    self._losses, self._has_begun = 0, True
                    if self._awaits_snapshot:
                        self._awaits_snapshot = False
                        self._confirm()
                    return cast("FeedMessage", message)
                if verdict is Verdict.GAP:
                    await self.resubscribe()
                self._losses = 0
            except NoRoomError:
                self._connection_count -= 1
                await self._disconnect()
            except StreamEndedError as ended:
                await self._lose(str(ended), moves_on=ended.close_code != FELL_BEHIND)
            except ProblemError as problem:
                await self._hear_refusal(problem, subscription.url)

    async def _hear_refusal(self, problem: ProblemError, url: str) -> None:
        """Handles a node's refusal of the feed: prepares another attempt, or ends the feed if none can succeed."""
        moves_on = another_may_serve(problem)
        if self._is_endless and self._has_begun and problem.code in UPSTREAM_CODES:
            self.start_again()
            self._awaits_snapshot = True
        elif not (may_serve_later(problem) or (self._has_begun and _may_pass(problem))):
            if url not in self._streams.feed_urls or url in self._avoided_urls:
                self._refusal = problem
                await self.aclose()
                return
            moves_on = True  # Try another node: an observer may not know a new symbol yet.
        self._asked_pause_s = asked_pause_s(problem, at_most_s=self._patience_s)
        if self._is_at_stale_node:
            self._losses = 0  # Reset the count of losses. The node works, but cannot catch up without the majority.
        await self._lose(str(problem), moves_on=moves_on, is_refused=True)

    async def _hear(self, message: Mapping[str, object], subscription: Subscription) -> None:
        match message.get("type"):
            case "stale":
                await self._mark_stale(message.get("since"), subscription.connection)
            case "fresh":
                self._is_at_stale_node = False
                self._confirm()
            case "pong":
                self._hear_pong(message.get("asked_at"), subscription)

    def _hear_pong(self, asked_at: object, subscription: Subscription) -> None:
        """Marks the feed as up to date if this pong shows that it has caught up. Otherwise schedules another ping."""
        if self._behind_at is None:
            return
        if subscription.connection.has_socket:
            if not isinstance(asked_at, float):  # This pong answers the ping that followed `subscribe`.
                self._behind_at, asked_at = asyncio.get_running_loop().time(), -inf
            due_at = self._behind_at + (0.0 if self.stale_since is None else SETTLE_S)
            if asked_at < due_at:
                if due_at < inf:
                    subscription.wants_pong_from = due_at
                    subscription.connection.ping_at(due_at)
                return
        self._behind_at = None
        self._confirm()

    def _confirm(self) -> None:
        """Marks the feed as up to date after the node has answered, unless it is stale for another reason."""
        if self._behind_at is not None:
            return
        self.problem = None
        if not (self._is_at_stale_node or self._awaits_snapshot):
            self._stale_urls.clear()
            self._freshness.confirm()

    def _mark_late(self) -> None:
        if (subscription := self._subscription) is None:
            return
        connection = subscription.connection
        self.problem = f"{self.url} does not answer" if connection.is_silent else f"the messages of {self.url} are late"
        self._behind_at = max(self._behind_at or 0.0, asyncio.get_running_loop().time())
        subscription.wants_pong_from = self._behind_at + SETTLE_S
        self._freshness.lose(_confirmed_ns(connection))

    async def _mark_stale(self, told_since: object, connection: SharedConnection) -> None:
        """Marks the feed as stale, unless its connection soon leaves for a node that confirms it.

        Meanwhile it passes on no message, so that a new feed does not begin with old prices. If no other node is
        ready, the feed then goes on at this one: old prices are better than none. If probes cannot tell which address
        is ready, the feed leaves each stale address once.
        """
        since = told_since if isinstance(told_since, int) else time.time_ns()
        self._is_at_stale_node, is_first = True, connection.url not in self._stale_urls
        self._stale_urls.add(connection.url)
        self._freshness.doubt(FRESH_NODE_PATIENCE_S, since)
        try:
            if connection.may_leave and self.stale_since is None:
                await connection.wait_for_change(READY_NODE_PATIENCE_S if self._has_begun else FRESH_NODE_PATIENCE_S)
        finally:
            leaves = is_first and connection.is_stale and connection.is_blind
            if connection.is_stale and not leaves:
                self._losses = 0
                self._freshness.lose(since)
        if leaves or connection.has_ended:
            await self._lose(f"{connection.url} is cut off from the majority")

    def start_again(self) -> None:
        """Forgets all messages, so that the next one must be a snapshot. `resubscribe` also asks the node for it."""
        self._continuity.start_again()

    async def resubscribe(self) -> None:
        """Asks for a snapshot, on the open connection if there is one."""
        self.start_again()
        if self._subscription is not None:
            self._awaits_snapshot = True
            self._freshness.doubt(CONNECTION_PATIENCE_S, time.time_ns())
            await self._subscription.send(self._request)

    async def _connect(self) -> Subscription | None:
        """Connects and subscribes after the last message. Returns None if the feed was closed meanwhile."""
        attempts, is_new = max(self._losses, self._brief_losses), not self._connection_count
        is_brief = attempts > self._losses
        if is_new and self._find_account is not None:
            self._request["account"] = await self._find_account()
        while not self._is_closed:
            if attempts:
                asked_s, self._asked_pause_s = self._asked_pause_s, 0.0
                pause_s = self._streams.pause_s(attempts, is_brief=is_brief)
                await asyncio.sleep(max(pause_s, asked_s, self._retry_at - asyncio.get_running_loop().time()))
            attempts += 1
            try:
                subscription = await self._streams.open(self._request, self._avoided_urls, is_new=is_new)
            except StreamEndedError:
                self._is_closed = True  # The client was closed.
                break
            except (UnreachableError, ProblemError) as error:
                if is_new or not (may_serve_later(error) or is_passing_fault(error)):
                    raise
                self._asked_pause_s = asked_pause_s(error, at_most_s=self._patience_s)
                is_brief = not isinstance(error, ProblemError)
                self._check_patience(error)
                continue
            if self._is_closed:  # The feed was closed while it connected.
                await subscription.close()  # type: ignore[unreachable]  # mypy misses the change during `await`.
                break
            await self._subscribe(subscription)
            return subscription
        return None

    async def _subscribe(self, subscription: Subscription) -> None:
        self._subscription, self.url, self.problem = subscription, subscription.url, None
        self._subscribed_at = asyncio.get_running_loop().time()
        self._is_at_stale_node = False
        self.resumptions = self._connection_count
        self._connection_count += 1
        subscription.on_late = self._mark_late
        if self._lacked_cluster_id and not subscription.connection.lacks_cluster_id:
            # Start from a snapshot. The cluster may have got its new id in a recovery, which changes the sequences.
            self.start_again()
        self._lacked_cluster_id = subscription.connection.lacks_cluster_id
        self._behind_at = inf if self._freshness.is_in_doubt else None
        try:
            await subscription.send(self._request | ({} if self.position is None else {"from_sequence": self.position}))
            if self._behind_at == inf:
                # The node answers this ping after the missed messages, and after `stale` if it is stale.
                await subscription.send({"op": "ping"})
        except asyncio.CancelledError:
            await self._disconnect()  # `subscribe` or `ping` may be unsent, so make the next read subscribe again.
            raise

    async def _lose(self, reason: str, *, moves_on: bool = True, is_refused: bool = False) -> None:
        """Gives up the subscription. With `moves_on`, the next attempt begins at another node."""
        if self._subscription is None:  # Another task has closed the feed.
            return
        connection = self._subscription.connection
        url, heard = connection.url, connection.heard
        now = asyncio.get_running_loop().time()
        patience_s = min(CONNECTION_PATIENCE_S, UNCONFIRMED_S - connection.unconfirmed_s)
        self._freshness.doubt(patience_s - heard.age_s, _confirmed_ns(connection))
        self.problem = reason
        lasted_s = 0.0 if self._subscribed_at is None else now - self._subscribed_at
        self._brief_losses = self._brief_losses + 1 if lasted_s < BRIEF_S and moves_on and not is_refused else 0
        if lasted_s > STEADY_S:
            self._losses = 0
        is_feed_url = url in self._streams.feed_urls
        if not self._losses:
            self._lost_at = now
            self._lost_urls.clear()
            # Allow the avoided feed addresses again. But keep avoiding them if several nodes were stale, so that each
            # address is tried in turn.
            if not (is_feed_url and len(self._stale_urls) > 1):
                self._avoided_urls.clear()
        if moves_on:
            self._streams.move_on(url)
            self._retry_at = now + self._streams.jitter_s
            if is_feed_url and (is_refused or connection.trouble or self._is_at_stale_node or url in self._lost_urls):
                self._avoided_urls.add(url)
            self._lost_urls.add(url)
        self._losses += 1
        self._on_loss()
        await self._disconnect()
        if self._losses > 1:
            self._check_patience(UnreachableError(reason))

    def _check_patience(self, error: RaftbookError) -> None:
        self.problem = str(error)
        if self._is_endless and self._has_begun:
            return
        if asyncio.get_running_loop().time() - self._lost_at > self._patience_s:
            raise error


def _confirmed_ns(connection: SharedConnection) -> int:
    return connection.heard.epoch_ns - int(connection.unconfirmed_s * 1e9)


def _may_pass(problem: ProblemError) -> bool:
    """Whether an instance has ended a subscription only because it has no node at the moment."""
    return problem.code == UnreachableError.code or is_passing_fault(problem)


class Verdict(Enum):
    NEXT = 1
    """The message follows the last one; pass it on."""
    KNOWN = 2
    """The message was passed on before, or a snapshot must come first; ignore it."""
    GAP = 3
    """A message before it is missing."""


_NEXT: Final = Verdict.NEXT  # Cached, since looking up an enum member is slow.


class Continuity:
    """Checks that no message of a feed is missing. `position` is where to resume; None if a snapshot is needed.

    | channel | an update follows the last message if |
    |---|---|
    | book, l3 | its `first_sequence` (`sequence` if it has none) is one more than the last `sequence` |
    | trades | its `previous_trade_id` (none before the symbol's first trade) is the `trade_id` of the last trade |
    | orders | its `sequence`, a log index, is higher than the last; entries about other accounts are left out |
    | balances, positions | always: each message is a snapshot |

    Pure.
    """

    def __init__(self, channel: str, from_sequence: int | None = None) -> None:
        self._channel = channel
        self.position = from_sequence
        self._last_trade_id: int | None = None

    def start_again(self) -> None:
        """Forgets all messages, so that the next one must be a snapshot."""
        self.position = self._last_trade_id = None

    def judge(self, message: Mapping[str, object]) -> Verdict:
        """Compares a message with the last one. If it is NEXT, it becomes the last one."""
        sequence = _integer(message, "sequence")
        if message.get("type") == "snapshot":
            self.position = sequence
            if self._channel == "trades":
                trades = cast("FeedMessage", message).get("trades", [])
                self._last_trade_id = trades[-1]["trade_id"] if trades else 0
            return _NEXT
        if self.position is None or sequence <= self.position:
            return Verdict.KNOWN
        if self._channel == "trades":
            if self._last_trade_id is not None and message.get("previous_trade_id", 0) != self._last_trade_id:
                return Verdict.GAP
            self._last_trade_id = _integer(message, "trade_id")
        elif self._channel != "orders":
            first = _integer(message, "first_sequence") if "first_sequence" in message else sequence
            if first != self.position + 1:
                return Verdict.GAP
        self.position = sequence
        return _NEXT


def _integer(message: Mapping[str, object], name: str) -> int:
    value = message.get(name)
    if type(value) is not int:
        detail = f"a message of the feed has no {name}; the server is not a raftbook node of this version"
        raise ProblemError(200, "unexpected_answer", detail)
    return value


class FeedFreshness:
    """Tracks whether a feed's prices may be out of date.

    `stale_since` is the time (ns since the epoch) from which they may be; None while they are current.

    When a feed loses its node, it becomes stale only if no other node confirms it in time. So a feed that finds another
    node at once is never stale. `on_change` is called when `stale_since` becomes a time or None.
    """

    def __init__(self) -> None:
        self.stale_since: int | None = None
        self.on_change: Callable[[], None] | None = None
        self._doubt: asyncio.TimerHandle | None = None
        self._after_doubt: Callable[[], None] | None = None

    @property
    def is_in_doubt(self) -> bool:
        """Whether the next node must confirm that it is in contact with the majority."""
        return self.stale_since is not None or self._doubt is not None

    def doubt(self, patience_s: float, since: int) -> None:
        """The feed becomes stale in `patience_s` unless `confirm` is called."""
        if not self.is_in_doubt:
            self._count_down(Moment.ago(0), patience_s, since)

    def after_doubt(self, then: Callable[[], None]) -> None:
        """Calls `then` as soon as the feed is confirmed, stale or closed."""
        if self._doubt is None:
            then()
        else:
            self._after_doubt = then

    def _count_down(self, began: Moment, patience_s: float, since: int) -> None:
        """Waits in short steps, since a timer stands still while the machine sleeps."""
        loop, left_s = asyncio.get_running_loop(), patience_s - began.age_s
        if left_s > CHECK_S:
            self._doubt = loop.call_later(CHECK_S, self._count_down, began, patience_s, since)
        else:
            self._doubt = loop.call_later(left_s, self.lose, since)

    def lose(self, since: int) -> None:
        self._forget_doubt()
        if self.stale_since is None:
            self._change(since)

    def confirm(self) -> None:
        """Marks the feed as up to date: its node is in contact with the majority."""
        self._forget_doubt()
        if self.stale_since is not None:
            self._change(None)

    def close(self) -> None:
        self._forget_doubt()
        self.on_change = None

    def _forget_doubt(self) -> None:
        if self._doubt is not None:
            self._doubt.cancel()
            self._doubt = None
        if self._after_doubt is not None:
            asyncio.get_running_loop().call_soon(self._after_doubt)  # Call it later, so that `on_change` runs first.
            self._after_doubt = None

    def _change(self, stale_since: int | None) -> None:
        self.stale_since = stale_since
        if self.on_change is not None:
            self.on_change()
