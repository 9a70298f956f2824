"""Serves a FIX market data session from the node's subscriptions to books, trades and instrument status."""

import asyncio
from collections import deque
from collections.abc import Sequence
from math import inf
from typing import Final

from raftbook.errors import ProblemError, RaftbookError
from raftbook.extras.fix.codec import kinds, tags
from raftbook.extras.fix.codec.codec import Message
from raftbook.extras.fix.connection import FixConnection
from raftbook.extras.fix.protocol.logon import Logon
from raftbook.extras.fix.protocol.market import (
    TOO_DEEP,
    BookChannel,
    NotServedError,
    Obstacle,
    StatusChannel,
    Wish,
    book_channels,
    request_reject,
    security_lists,
    unpacked,
    unpacked_long,
    wish_of,
)
from raftbook.extras.fix.protocol.service import OTHER_REASON, UNKNOWN_ID, OwnNumbers, Reject
from raftbook.queries.listings import check_listed
from raftbook.serving.server.formats.frames import Encoding
from raftbook.serving.server.formats.problems import problem_of, unexpected
from raftbook.serving.service.caller import Caller
from raftbook.serving.service.exchange_service import NOT_AUTHENTICATED, Client, SubscriptionId, SubscriptionOptions
from raftbook.serving.service.feeds.outlet import Outlet
from raftbook.serving.service.on_node import NodeExchangeService

_OPTIONS: Final = SubscriptionOptions(Encoding.JSON, None, 0.0, lambda _: None)
"""Subscription options. The encoding is ignored, since FIX channels encode their own messages."""


class ServiceSink:
    """Adapter that lets the node's subscription code write to a FIX connection and close it."""

    is_busy = False

    def __init__(self, connection: FixConnection) -> None:
        self._connection = connection

    @property
    def buffered_bytes(self) -> int:
        return self._connection.buffered_bytes + self._connection.session.backlog_bytes

    def write_frames(self, frames: bytes) -> None:
        for message in unpacked(frames):
            self._connection.send(message)

    def write_pieces(self, pieces: Sequence[bytes], /) -> None:
        self._connection.send_long(unpacked_long(pieces))

    def end(self, code: int, reason: str) -> None:
        if code == NOT_AUTHENTICATED:
            self._connection.log_out(reason)
        else:
            self._connection.cut(reason)


def count_request(caller: Caller, connection: FixConnection) -> bool:
    """Counts a message against the rate limit. If over the limit, returns False and schedules a retry or a Logout."""
    try:
        caller.count_request()
    except ProblemError as problem:
        if problem.retry_after_s is None:
            connection.log_out(problem.detail)
        else:
            connection.wake_in(problem.retry_after_s)
        return False
    return True


def log_out_for(error: Exception, what: str, connection: FixConnection) -> None:
    """Logs the client out because reading `what` (such as "the book") failed."""
    problem = problem_of(error) if isinstance(error, RaftbookError) else unexpected(error)
    connection.log_out(f"the node could not read {what} ({problem.code}); try again")


class MarketData:
    """Answers a session's market data requests. Subscriptions are keyed by (MsgType, request id, symbol)."""

    def __init__(self, service: NodeExchangeService, caller: Caller, connection: FixConnection) -> None:
        self._reads = service.reads
        self._most = service.limits.max_subscriptions_per_connection
        self._connection = connection
        self._outlet = Outlet(ServiceSink(connection), service.limits.subscriber_backlog_bytes)
        self._channel = service.open_channel(caller, Client(self._outlet))
        self._slices = service.slices
        self._wanted: deque[BookChannel] = deque()
        """The one-off snapshots still to send for the latest request. Each is built after the previous is sent."""
        self._route = ""
        self._writing: asyncio.Task[None] | None = None

    def log_on(self, _logon: Logon, /) -> None:
        self._connection.session.accept(self._connection.now(), self, OwnNumbers())

    def review(self) -> float:
        return inf

    def may_take(self, _message: Message, /) -> bool:
        """Whether the next request may be handled. Queued updates and pending snapshots go out first."""
        self._outlet.flush()
        if self._wanted or any(one.lacks_snapshot for one in self._channel.subscriptions.values()):
            return False
        return count_request(self._channel.caller, self._connection)

    def take(self, message: Message, _next_incoming: int, /) -> bool:
        if message.kind == kinds.MARKET_DATA_REQUEST:
            self._take_book_request(message)
        elif message.kind == kinds.SECURITY_STATUS_REQUEST:
            self._take_status_request(message)
        elif message.kind == kinds.SECURITY_LIST_REQUEST:
            self._connection.send(security_lists(message, self._reads.feed))
        else:
            return False
        return True

    def reject(self, reject: Reject, _next_incoming: int = 0, /) -> None:
        self._connection.send(reject.message())

    def flush(self) -> None:
        """Starts sending the next requested snapshot, once the connection has no backlog."""
        connection, feed = self._connection, self._reads.feed
        while self._wanted and self._writing is None and not connection.session.backlog_bytes:
            size = self._wanted[0].size(feed)
            if self._slices.may_read_now(size):
                self._send_snapshot([*self._wanted.popleft().snapshot(feed)])
            else:
                self._writing = asyncio.create_task(self._write_snapshot(self._wanted[0], size))

    async def _write_snapshot(self, channel: BookChannel, size: int) -> None:
        try:
            pieces = await self._slices.pieces(
                self._channel.caller.name, size, lambda: channel.snapshot(self._reads.feed)
            )
            self._send_snapshot(pieces)
        except Exception as error:  # noqa: BLE001 (it ends this session and no other)
            log_out_for(error, "the book", self._connection)
        self._wanted.popleft()
        self._writing = None

    def _send_snapshot(self, pieces: Sequence[bytes]) -> None:
        self._outlet.flush()
        self._connection.send_long(unpacked_long(pieces, self._route))

    async def close(self) -> None:
        if self._writing is not None:
            self._writing.cancel()
        await self._channel.close()

    def _take_book_request(self, message: Message) -> None:
        request_id, wish = message.name(tags.MD_REQ_ID), wish_of(message)
        request = (message.kind, request_id)
        try:
            if wish is Wish.END:
                self._unsubscribe(request)
                return
            channels = book_channels(message)
            self._check_unused(request)
            self._check_symbols(channels)
            self._channel.caller.count_more(len(channels) - 1)
            if wish is Wish.SUBSCRIBE:
                if any(channel.is_too_deep(self._reads.feed) for channel in channels):
                    raise NotServedError(Obstacle.DEPTH, TOO_DEEP)  # noqa: TRY301
                self._subscribe(request, channels)
            else:
                self._wanted.extend(channels)
                self._route = self._connection.session.route
        except NotServedError as error:
            self._connection.send(request_reject(request_id, error))

    def _take_status_request(self, message: Message) -> None:
        request_id, wish = message.name(tags.SECURITY_STATUS_REQ_ID), wish_of(message)
        request, feed = (message.kind, request_id), self._reads.feed
        try:
            if wish is Wish.END:
                self._unsubscribe(request)
                return
            channel = StatusChannel(request_id, message.name(tags.SYMBOL))
            self._check_unused(request)
            if wish is Wish.SUBSCRIBE and channel.symbol in feed:
                self._subscribe(request, [channel])
            else:
                self._connection.send(channel.status(feed))
        except NotServedError as error:
            reason = UNKNOWN_ID if wish is Wish.END else OTHER_REASON
            self.reject(Reject(message.whole(tags.MSG_SEQ_NUM), message.kind, None, reason, str(error)))

    def _places_of(self, request: SubscriptionId) -> list[SubscriptionId]:
        return [place for place in self._channel.subscriptions if place[:-1] == request]

    def _check_unused(self, request: SubscriptionId) -> None:
        if self._places_of(request):
            raise NotServedError(Obstacle.ID_IN_USE, f"a subscription has the id {request[-1]}; use another id")

    def _check_symbols(self, channels: Sequence[BookChannel]) -> None:
        try:
            for channel in channels:
                check_listed(self._reads.feed, channel.symbol)
        except ProblemError as problem:
            raise NotServedError(Obstacle.UNKNOWN_SYMBOL, problem.detail) from None

    def _subscribe(self, request: SubscriptionId, channels: Sequence[BookChannel | StatusChannel]) -> None:
        """Subscribes to all channels, or to none if they would exceed the limit."""
        try:
            self._channel.check_room(len(self._channel.subscriptions) + len(channels) - 1)
        except ProblemError:
            text = (
                f"a connection may have {self._most} subscriptions, one for each symbol; open another session for more"
            )
            raise NotServedError(Obstacle.TOO_MANY, text) from None
        for channel in channels:
            self._channel.follow((*request, channel.symbol), channel, _OPTIONS)

    def _unsubscribe(self, request: SubscriptionId) -> None:
        places = self._places_of(request)
        if not places:
            raise NotServedError(None, f"no subscription has the id {request[-1]}")
        for place in places:
            self._channel.unsubscribe(place)
