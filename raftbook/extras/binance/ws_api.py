"""Serves the WebSocket API /ws-api/v3. It has the same requests as HTTP, and many can be in flight at once.

A connection can log on with an API key, so that later requests need no signature. It can also subscribe to accounts.
"""

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import partial
from typing import Final, NamedTuple, cast
from weakref import WeakSet

from starlette.types import Scope

from raftbook.errors import ProblemError
from raftbook.extras.binance.account_events import AccountEvents
from raftbook.extras.binance.common.backend import Backend
from raftbook.extras.binance.common.calls import NUMBER, TIMEOUT_S, Signer
from raftbook.extras.binance.common.errors import (
    MALFORMED,
    NOT_SUBSCRIBED,
    REFUSED_KEY,
    SUBSCRIBED,
    UNAUTHORIZED,
    UNREAD,
    UNSUPPORTED,
    BinanceError,
)
from raftbook.extras.binance.common.keys import is_hmac
from raftbook.extras.binance.common.shapes import MILLISECOND_NS
from raftbook.extras.binance.websocket import Message, MessageSession, Options
from raftbook.extras.binance.ws_requests import (
    REQUESTS_BY_NAME,
    LongResult,
    OpenRequests,
    method_of,
    shows_limits_in,
    texts_of,
)
from raftbook.formats.json import Json
from raftbook.serving.server.conversation import Socket
from raftbook.serving.server.formats.frames import Encoding
from raftbook.serving.service.batcher import awaited
from raftbook.serving.service.caller import Caller
from raftbook.serving.service.exchange_service import SubscriptionOptions
from raftbook.serving.service.feeds.outlet import FELL_BEHIND
from raftbook.serving.service.request import CommandRequest
from raftbook.vocabulary.commands import Command
from raftbook.vocabulary.execution import Report
from raftbook.vocabulary.types import Role

PATH: Final = "/ws-api/v3"


class _Listening(NamedTuple):
    """A subscription to the events of an account. With `is_by_logon`, it ends when the client logs out."""

    events: AccountEvents
    signer: Signer
    is_by_logon: bool


class ApiSession(MessageSession):
    def __init__(self, backend: Backend, scope: Scope, options: Options, socket: Socket) -> None:
        super().__init__(backend, scope, options, socket)
        self._requests = OpenRequests(backend, self._outlet, self._channel.caller, options)
        self._connected_since = self._time
        self._authorized_since: int | None = None
        self._listening: dict[int, _Listening] = {}
        self._subscription_count = 0
        self._reading: WeakSet[asyncio.Task[object]] = WeakSet()
        """The tasks of read requests. Closing the connection cancels them and their searches."""
        self._submitting: WeakSet[asyncio.Task[object]] = WeakSet()
        """The tasks that submit commands. They get their results through this connection, so closing waits for them."""
        if backend.exchange_service.keys is not None:
            backend.exchange_service.keys.watch(self)

    @property
    def _time(self) -> int:
        return self._backend.reads.log_time_now // MILLISECOND_NS

    @property
    def is_busy(self) -> bool:
        return self._requests.count > 0

    async def closed(self) -> None:
        self._listening.clear()
        for task in self._reading:
            task.cancel()
        if submitting := [task for task in self._submitting if not task.done()]:
            await asyncio.wait(submitting)
        await super().closed()

    # Requests.

    def take(self, messages: Sequence[bytes], is_text: bool) -> int:
        """Processes incoming messages, and submits consecutive orders to the node as one batch."""
        taken = super().take(messages, is_text)
        self._enter_orders()
        return taken

    def _take(self, data: bytes, _: Encoding, /) -> None:
        """Starts one request. Requests start in order, and none waits for the answer to another."""
        message = self._read(data)
        if message is not None and not self._requests.take_at_once(message):
            self._enter_orders()
            self._requests.begin_later(self._answer(message))

    def _enter_orders(self) -> None:
        if orders := self._requests.take_orders():
            self._channel.enter(orders)

    def _answer_commands(self, requests: Sequence[CommandRequest]) -> None:
        self._requests.answer_orders(requests)

    async def _answer(self, message: Message) -> None:
        requests = self._requests
        requests.has_begun()
        message_id, method, shows_limits = message.id, method_of(message), None
        given: dict[str, str] = {}
        try:
            try:
                caller = self._admit()
                given = texts_of(message.params)
            finally:
                self._backend.limits.count_request(self._channel.caller, method, given)
            del message  # Free the message now: it may be large, and the answer may take seconds.
            shows_limits = shows_limits_in(given)
            result, account = await self._carry_out(caller, method, given)
        except Exception as error:  # noqa: BLE001 (told by `refuse`)
            requests.refuse(message_id, error, shows_limits)
        else:
            requests.say(message_id, result, shows_limits, account)

    async def _carry_out(self, caller: Caller, method: str, given: dict[str, str]) -> tuple[object, str | None]:
        """Runs a request. Returns (result, account), where the account is None unless it is a trading request."""
        request, own = REQUESTS_BY_NAME.get(method), OWN_REQUESTS.get(method)
        known = request or own
        if known is None:
            raise BinanceError(UNSUPPORTED)
        if self._backend.rules is not None:
            self._check_logon(method, given)
        signer = self._requests.signer(caller, given, known.role, self._backend.reads.log_time_now)
        if request is not None:
            if request.method == "GET":
                self._reading.add(cast("asyncio.Task[object]", asyncio.current_task()))
            pieces = await self._backend.answer(
                request, given, caller, signer, self._submit, has_microseconds=self._has_microseconds
            )
            if not isinstance(pieces, list):  # Collect all pieces: the frame header needs the total length.
                pieces = [piece async for piece in pieces]
            account = signer.account if signer is not None and request.role is Role.TRADE else None
            return pieces[0] if len(pieces) == 1 else LongResult(pieces), account
        assert own is not None
        if not given.keys() <= {own.parameter}:
            raise BinanceError(UNREAD)
        return await own.handle(self, signer, given.get(own.parameter)), None

    def _check_logon(self, method: str, given: dict[str, str]) -> None:
        """Refuses, as Binance does, a logon with an HMAC key, and `userDataStream.subscribe` before a logon."""
        if method == "session.logon" and is_hmac(given.get("signature", "")):
            raise BinanceError(REFUSED_KEY)
        if method == "userDataStream.subscribe" and self._requests.key is None:
            raise BinanceError(UNAUTHORIZED)

    async def _submit(self, caller: Caller, command: Command) -> Report:
        if not self._socket.is_open:
            return (await self._backend.exchange_service.submit(caller, [command], TIMEOUT_S))[0]
        self._submitting.add(cast("asyncio.Task[object]", asyncio.current_task()))
        return await awaited(self._channel.enter, caller, command, TIMEOUT_S)

    def refuse(self, message: Message, error: BinanceError) -> None:
        """Answers a request with this error without running it. A sandbox uses this to inject faults."""
        try:
            shows_limits = shows_limits_in(texts_of(message.params))
        except BinanceError:
            shows_limits = None
        self._requests.refuse(message.id, error, shows_limits)

    def _refuse_malformed(self, _: Exception) -> None:
        self._requests.refuse(None, BinanceError(MALFORMED, "method"), None)

    def _farewell(self) -> Json:
        return {"event": {"e": "serverShutdown", "E": self._time}}

    # The session.

    async def log_on(self, signer: Signer | None, _: str | None) -> Json:
        """Logs the connection on, so that later requests need neither a key nor a signature."""
        assert signer is not None
        record = signer.caller.record
        self._requests.key = signer.account if record is None else record.key_id
        self._authorized_since = self._time
        return await self.status()

    async def log_out(self, *_: object) -> Json:
        self._requests.key = self._authorized_since = None
        for subscription_id in [number for number, one in self._listening.items() if one.is_by_logon]:
            self._stop(subscription_id)
        return await self.status()

    async def status(self, *_: object) -> Json:
        return {
            "apiKey": self._requests.key,
            "authorizedSince": self._authorized_since,
            "connectedSince": self._connected_since,
            "returnRateLimits": self._requests.shows_limits,
            "serverTime": self._time,
            "userDataStream": bool(self._listening),
        }

    # Events of accounts.

    async def subscriptions(self, *_: object) -> list[Json]:
        return [{"subscriptionId": subscription_id} for subscription_id in self._listening]

    async def subscribe(self, signer: Signer | None, _: str | None, *, is_by_logon: bool = False) -> Json:
        """Subscribes to the account's events, at most once per connection. The first event follows this answer."""
        assert signer is not None
        reads, socket, has_rules = self._backend.reads, self._socket, self._backend.rules is not None
        for subscription_id, known in self._listening.items():
            if known.events.account == signer.account:
                if has_rules:
                    raise BinanceError(SUBSCRIBED)
                return {"subscriptionId": subscription_id}
        self._channel.check_room(len(self._listening))

        def start_again(*_: object) -> None:
            """Closes the connection, because the client has missed events."""
            socket.end(FELL_BEHIND, "you have missed events; reconnect, and ask for your orders")

        subscription_id = self._subscription_count
        self._subscription_count += 1
        events = AccountEvents(signer.account, subscription_id, start_again, names_cancels=has_rules)
        self._listening[subscription_id] = _Listening(events, signer, is_by_logon)
        index = await events.begin(reads, self._backend.exchange_service.slices, self._channel.caller.name)

        def begin() -> None:
            if subscription_id not in self._listening or not socket.is_open:
                return  # The subscription or the connection ended meanwhile.
            self._follow(events.key, events, SubscriptionOptions(Encoding.JSON, index, 0.0, start_again))

        asyncio.get_running_loop().call_soon(begin)  # Start the events after the answer has been written.
        return {"subscriptionId": subscription_id}

    async def unsubscribe(self, _: Signer | None, subscription_id: str | None) -> Json:
        """Ends this subscription, or all if no id is given."""
        try:
            ended = [*self._listening] if subscription_id is None else [NUMBER.read(subscription_id)]
        except ValueError:
            raise BinanceError(MALFORMED, "subscriptionId") from None
        if self._backend.rules is not None and not self._listening.keys() >= {*ended}:
            raise BinanceError(NOT_SUBSCRIBED)
        for number in ended:
            self._stop(number)
        return {}

    def _stop(self, subscription_id: int) -> None:
        listening = self._listening.pop(subscription_id, None)
        if listening is None:
            return
        self._channel.unsubscribe(listening.events.key)
        self._say(listening.events.terminated(self._backend.reads.log_time_now))

    def end_if_revoked(self) -> None:
        for subscription_id, listening in [*self._listening.items()]:
            try:
                listening.signer.caller.check_current()
            except ProblemError:
                self._stop(subscription_id)


class _OwnRequest(NamedTuple):
    """A request about the connection itself. `parameter` names its only parameter, if it has one."""

    handle: Callable[[ApiSession, Signer | None, str | None], Awaitable[object]]
    role: Role | None = None
    parameter: str = ""


OWN_REQUESTS: Final[Mapping[str, _OwnRequest]] = {
    "session.logon": _OwnRequest(ApiSession.log_on, Role.READ),
    "session.status": _OwnRequest(ApiSession.status),
    "session.logout": _OwnRequest(ApiSession.log_out),
    "session.subscriptions": _OwnRequest(ApiSession.subscriptions),
    "userDataStream.subscribe": _OwnRequest(partial(ApiSession.subscribe, is_by_logon=True), Role.READ),
    "userDataStream.subscribe.signature": _OwnRequest(ApiSession.subscribe, Role.READ),
    "userDataStream.unsubscribe": _OwnRequest(ApiSession.unsubscribe, parameter="subscriptionId"),
}
