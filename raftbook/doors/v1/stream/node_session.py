"""GET /v1/stream: one WebSocket for market data, an account's orders, and order entry, in JSON or CBOR.

stream_session      connections and requests; a gateway to shards has the same
stream_requests     frames in: what a client may say
stream_commands     order entry
stream_delivery     frames out: every message encoded once for all who get it
stream_connection   one connection: frames that wait to be written, and their limit
staleness           messages to subscribers while the node is cut off from the majority
websocket_frames    JSON and CBOR as frames
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Mapping, Sequence
from typing import Final

from starlette.websockets import WebSocket

from raftbook.desk.access import AccessControl, StreamAccess
from raftbook.desk.entry import OrderEntry
from raftbook.desk.feeds.delivery import Delivery
from raftbook.desk.feeds.outlet import FrameSocket
from raftbook.desk.feeds.staleness import StaleNotices
from raftbook.desk.mass_cancels import cancel_before
from raftbook.doors.v1.reading.body import admission, decimals_for
from raftbook.doors.v1.stream.requests import Request, read_command
from raftbook.doors.v1.stream.session import StreamServer, StreamSession
from raftbook.errors import BusyError, ProblemError
from raftbook.feed import Channel
from raftbook.json_format import Json
from raftbook.node.service import NodeService
from raftbook.server.formats.frames import Encoding
from raftbook.server.formats.problems import check_not_draining
from raftbook.vocabulary.commands import CancelAll

NOT_AUTHENTICATED: Final = 4001
AUTHENTICATION_S: Final = 10.0
"""How long a client may take to authenticate, if it did not do so in its handshake."""
_PAUSES_S: Final = (0.0, 0.1, 0.3, 1.0, 3.0)
"""Pauses before the attempts to cancel the orders of a client that is gone. They fail while the intake is full."""
_NO_KEY: Final = "this node requires an API key; send `authenticate` first"


class Stream(StreamServer):
    def __init__(self, service: NodeService, access: AccessControl) -> None:
        self.service = service
        self._access = access
        self.delivery = Delivery(lambda: service.feed)
        self.stale_notices = StaleNotices(lambda: service.stale_since)
        service.listen_to_feed(self.delivery.changed)

    async def serve(self, websocket: WebSocket) -> None:
        access = StreamAccess(self._access, websocket)
        await self._converse(websocket, lambda socket: _Session(self, socket, access))


class _Session(StreamSession):
    def __init__(self, stream: Stream, socket: FrameSocket, access: StreamAccess) -> None:
        super().__init__(socket, stream.service.config.limits)
        self._service = stream.service
        self._delivery = stream.delivery
        self._stale_notices = stream.stale_notices
        self._access = access
        self._order_entry = OrderEntry(
            self._service, access, self._connection, self._limits.max_outstanding_per_connection
        )
        socket.take_texts = self.take_at_once
        access.end = lambda reason: socket.end(NOT_AUTHENTICATED, reason)

    async def run(self, websocket: WebSocket) -> None:
        def end_unless_authenticated() -> None:
            if not self._access.is_authenticated:
                self._socket.end(NOT_AUTHENTICATED, _NO_KEY)

        deadline = asyncio.get_running_loop().call_later(AUTHENTICATION_S, end_unless_authenticated)
        try:
            await super().run(websocket)
        finally:
            deadline.cancel()

    async def _close(self) -> None:
        self._delivery.closed(self._connection)
        self._stale_notices.closed(self._connection)
        self._access.end = None
        self._order_entry.close()

    # Order entry.

    @property
    def _outstanding(self) -> int:
        return self._order_entry.outstanding

    def take_at_once(self, messages: Sequence[bytes]) -> int:
        """Enters the orders at the start of `messages` that need no wait. Returns how many it entered."""
        if self._is_taking or not self._access.is_authenticated:
            return 0
        taken = self._order_entry.take(messages)
        if taken:
            self._connection.encoding = Encoding.JSON
            self._malformed_in_a_row = 0
        return taken

    async def _submit(self, request: Request) -> None:
        service, caller = self._service, self._access.reader
        submission = read_command(request, admission(service, caller), decimals_for(service, caller))
        check_not_draining(self._service)
        await self._service.wait_joined(timeout_s=submission.wait_s)
        # Check after each await: the key may have been revoked meanwhile.
        self._access.check_submit(submission.command)
        if isinstance(submission.command, CancelAll):
            submission.canceled = await cancel_before(self._service, submission.command, submission.wait_s)
            self._access.check_current()
        self._order_entry.submit(submission)

    def _check_submit(self, command: CancelAll) -> None:
        self._access.check_submit(command)

    async def _cancel_all(self, command: CancelAll) -> None:
        for pause_s in _PAUSES_S:
            await asyncio.sleep(pause_s)
            await cancel_before(self._service, command, 0.0)
            with contextlib.suppress(BusyError):
                await self._service.submit([command], wait_s=0.0)
                return
        raise BusyError("the intake stays full")

    # Keys.

    def _authenticate(self, fields: Mapping[str, object]) -> Json:
        if not self._access.is_authenticated:
            return self._access.authenticate(fields)
        if self._access.reader.record is None:
            raise ProblemError(400, "no_keys", "this node requires no keys; continue without `authenticate`")
        detail = "this connection already has a key; open another connection for another key"
        raise ProblemError(409, "already_authenticated", detail)

    def _check_authenticated(self) -> None:
        if not self._access.is_authenticated:
            raise ProblemError(401, "unauthenticated", _NO_KEY)

    # Subscriptions.

    async def _subscribe(
        self, request: Request, channel: Channel, from_sequence: int | None, interval_s: float
    ) -> None:
        subscriptions = self._connection.subscriptions
        account = channel.names().get("account")
        self._access.check_read(account if isinstance(account, str) else None)
        place = channel.key[:2]
        if place not in subscriptions:
            self._check_room(len(subscriptions))
        await self._unsubscribe(channel)

        def fail(problem: ProblemError) -> None:
            self._delivery.unsubscribe(subscriptions.pop(place))
            self._refuse(problem, request)

        self._stale_notices.subscribing(self._connection)
        subscriptions[place] = self._delivery.subscribe(
            self._connection, channel, request.encoding, from_sequence, interval_s, fail
        )

    async def _unsubscribe(self, channel: Channel) -> int | None:
        subscription = self._connection.subscriptions.pop(channel.key[:2], None)
        if subscription is None:
            return None
        self._delivery.unsubscribe(subscription)
        return subscription.position
