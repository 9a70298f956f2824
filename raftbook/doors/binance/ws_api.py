"""Requests over the WebSocket /ws-api/v3: the same as over HTTP, many at a time.

A connection can log on with a key, so that later requests need none, and subscribe to the events of accounts.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from typing import Final, NamedTuple, cast
from weakref import WeakSet

import msgspec
from msgspec import Raw
from starlette.types import Scope

from raftbook.desk.caller import Caller
from raftbook.desk.desk import SubscriptionOptions
from raftbook.desk.feeds.outlet import FELL_BEHIND
from raftbook.doors.binance.account_events import AccountEvents
from raftbook.doors.binance.common.backend import Backend
from raftbook.doors.binance.common.calls import FLAG, NUMBER, Request, Signer
from raftbook.doors.binance.common.errors import MALFORMED, UNREAD, UNSUPPORTED, BinanceError, fault_of
from raftbook.doors.binance.common.shapes import MILLISECOND_NS, rate_limits_to_json
from raftbook.doors.binance.handlers.requests import REQUESTS
from raftbook.doors.binance.websocket import Message, MessageId, MessageSession
from raftbook.errors import BusyError, ProblemError
from raftbook.json_format import Json
from raftbook.server.conversation import Socket
from raftbook.server.formats.frames import Encoding
from raftbook.vocabulary.types import Role

PATH: Final = "/ws-api/v3"

_REQUESTS: Final[Mapping[str, Request]] = {request.name: request for request in REQUESTS if request.name}
_values_of: Final = msgspec.json.Decoder(dict[str, Raw] | None).decode
_text_of: Final = msgspec.json.Decoder(str).decode


class _Listening(NamedTuple):
    """A subscription to the events of an account. With `is_by_logon`, it ends when the client logs out."""

    events: AccountEvents
    signer: Signer
    is_by_logon: bool


class ApiSession(MessageSession):
    def __init__(self, backend: Backend, scope: Scope, socket: Socket) -> None:
        super().__init__(backend, scope, socket)
        self._shows_limits = b"returnRateLimits=false" not in scope["query_string"]
        self._connected_since = self._time
        self._key: str | None = None
        """The key with which the client has logged on."""
        self._authorized_since: int | None = None
        self._listening: dict[int, _Listening] = {}
        self._subscription_count = 0
        self._answering: set[asyncio.Task[None]] = set()
        self._reading: WeakSet[asyncio.Task[object]] = WeakSet()
        """The tasks among them that change nothing. They end with the connection, and so do their searches."""
        if backend.desk.keys is not None:
            backend.desk.keys.watch(self)

    @property
    def _time(self) -> int:
        """In ms."""
        return self._backend.reads.log_time_now // MILLISECOND_NS

    @property
    def is_busy(self) -> bool:
        return bool(self._answering)

    async def closed(self) -> None:
        self._listening.clear()
        for task in self._reading:
            task.cancel()
        await super().closed()

    # Requests.

    def _take(self, data: bytes, _: Encoding, /) -> None:
        """Requests begin in their order, and none waits for the answer to another."""
        message = self._read(data)
        if message is None:
            return
        if len(self._answering) >= self._backend.desk.limits.max_outstanding_per_connection:
            self._refuse(message.id, BusyError("too many requests of this connection have no answer yet"))
            return
        task = asyncio.create_task(self._answer(message))
        self._answering.add(task)
        task.add_done_callback(self._answering.discard)

    async def _answer(self, message: Message) -> None:
        message_id, method, shows_limits = message.id, message.method.removeprefix("v3/"), None
        try:
            caller = self._admit()
            given = texts_of(message.params)
            del message  # It may be long, and the answer may take seconds.
            shows_limits = _shows_limits(given)
            result = await self._carry_out(caller, method, given)
        except Exception as error:  # noqa: BLE001 (told by `_refuse`)
            self._refuse(message_id, error, shows_limits)
        else:
            self._say({"id": message_id, "status": 200, "result": result}, shows_limits)

    async def _carry_out(self, caller: Caller, method: str, given: dict[str, str]) -> object:
        request, own = _REQUESTS.get(method), _OWN_REQUESTS.get(method)
        known = request or own
        if known is None:
            raise BinanceError(UNSUPPORTED)
        signer = None if known.role is None else self._signer(caller, given, known.role)
        for name in ("apiKey", "returnRateLimits"):  # Public requests need no key, and ignore it.
            given.pop(name, None)
        if request is not None:
            if request.method == "GET":
                self._reading.add(cast("asyncio.Task[object]", asyncio.current_task()))
            return Raw(await self._backend.answer(request, given, caller, signer))
        assert own is not None
        if not given.keys() <= {own.parameter}:
            raise BinanceError(UNREAD)
        return await own.handle(self, signer, given.get(own.parameter))

    def _signer(self, caller: Caller, given: dict[str, str], role: Role) -> Signer:
        """Who has signed the request, or has logged on."""
        keys, key, signature = self._backend.keys, given.get("apiKey"), given.get("signature")
        if self._key is not None and signature is None and key in (None, self._key):
            return keys.of_session(caller, self._key, given, role)
        signed = "&".join(f"{name}={value}" for name, value in sorted(given.items()) if name != "signature")
        return keys.signer(caller, key or "", signed.encode(), signature or "", given, role)

    def _refuse(self, message_id: MessageId, error: Exception, shows_limits: bool | None = None) -> None:
        fault = fault_of(error)
        self._say({"id": message_id, "status": fault.status, "error": fault.to_json()}, shows_limits)

    def _say(self, answer: Json, shows_limits: bool | None) -> None:
        """`shows_limits` is what the request says of `rateLimits`; None means as the connection says.

        The answers of one turn of the loop are written at once.
        """
        count = self._backend.weights.add(self._visit.caller.address)
        if self._shows_limits if shows_limits is None else shows_limits:
            answer["rateLimits"] = rate_limits_to_json(self._backend.address_requests_per_s, count)
        self._outlet.say_soon(answer, Encoding.JSON)

    def _refuse_malformed(self, _: Exception) -> None:
        self._refuse(None, BinanceError(MALFORMED, "method"))

    def _farewell(self) -> Json:
        return {"event": {"e": "serverShutdown", "E": self._time}}

    # The session.

    async def log_on(self, signer: Signer | None, _: str | None) -> Json:
        """Later requests need neither a key nor a signature."""
        assert signer is not None
        record = signer.caller.record
        self._key, self._authorized_since = signer.account if record is None else record.key_id, self._time
        return await self.status()

    async def log_out(self, *_: object) -> Json:
        self._key = self._authorized_since = None
        for subscription_id in [number for number, one in self._listening.items() if one.is_by_logon]:
            self._stop(subscription_id)
        return await self.status()

    async def status(self, *_: object) -> Json:
        return {
            "apiKey": self._key,
            "authorizedSince": self._authorized_since,
            "connectedSince": self._connected_since,
            "returnRateLimits": self._shows_limits,
            "serverTime": self._time,
            "userDataStream": bool(self._listening),
        }

    # Events of accounts.

    async def subscriptions(self, *_: object) -> list[Json]:
        return [{"subscriptionId": subscription_id} for subscription_id in self._listening]

    async def subscribe(self, signer: Signer | None, _: str | None, *, is_by_logon: bool = False) -> Json:
        """An account has one subscription. Its first event comes after this answer."""
        assert signer is not None
        reads, socket = self._backend.reads, self._socket
        for subscription_id, known in self._listening.items():
            if known.events.account == signer.account:
                return {"subscriptionId": subscription_id}
        self._visit.check_room(len(self._listening))

        def start_again(*_: object) -> None:
            """The client has missed something."""
            socket.end(FELL_BEHIND, "you have missed events; reconnect, and ask for your orders")

        subscription_id = self._subscription_count
        self._subscription_count += 1
        events = AccountEvents(signer.account, subscription_id, reads.feed, start_again)
        self._listening[subscription_id] = _Listening(events, signer, is_by_logon)
        await events.find_acceptances(reads)

        def begin() -> None:
            if subscription_id not in self._listening or not socket.is_open:
                return  # It has ended meanwhile.
            self._visit.follow(
                events.key, events, SubscriptionOptions(Encoding.JSON, events.first_index, 0.0, start_again)
            )

        asyncio.get_running_loop().call_soon(begin)  # When the answer is written.
        return {"subscriptionId": subscription_id}

    async def unsubscribe(self, _: Signer | None, subscription_id: str | None) -> Json:
        """From this subscription, or from all."""
        try:
            ended = [*self._listening] if subscription_id is None else [NUMBER.read(subscription_id)]
        except ValueError:
            raise BinanceError(MALFORMED, "subscriptionId") from None
        for number in ended:
            self._stop(number)
        return {}

    def _stop(self, subscription_id: int) -> None:
        listening = self._listening.pop(subscription_id, None)
        if listening is None:
            return
        self._visit.unsubscribe(listening.events.key)
        self._outlet.say(listening.events.terminated(self._backend.reads.log_time_now))

    def end_if_revoked(self) -> None:
        for subscription_id, listening in [*self._listening.items()]:
            try:
                listening.signer.caller.check_current()
            except ProblemError:
                self._stop(subscription_id)


class _OwnRequest(NamedTuple):
    """One that is about the connection. `parameter` is the name of the only one that it has, if any."""

    handle: Callable[[ApiSession, Signer | None, str | None], Awaitable[object]]
    role: Role | None = None
    parameter: str = ""


_OWN_REQUESTS: Final[Mapping[str, _OwnRequest]] = {
    "session.logon": _OwnRequest(ApiSession.log_on, Role.READ),
    "session.status": _OwnRequest(ApiSession.status),
    "session.logout": _OwnRequest(ApiSession.log_out),
    "session.subscriptions": _OwnRequest(ApiSession.subscriptions),
    "userDataStream.subscribe": _OwnRequest(partial(ApiSession.subscribe, is_by_logon=True), Role.READ),
    "userDataStream.subscribe.signature": _OwnRequest(ApiSession.subscribe, Role.READ),
    "userDataStream.unsubscribe": _OwnRequest(ApiSession.unsubscribe, parameter="subscriptionId"),
}


def _shows_limits(given: Mapping[str, str]) -> bool | None:
    """Whether the answer has `rateLimits`, if the request says so."""
    text = given.get("returnRateLimits")
    try:
        return None if text is None else bool(FLAG.read(text))
    except ValueError:
        raise BinanceError(MALFORMED, "returnRateLimits") from None


def texts_of(params: Raw) -> dict[str, str]:
    """The parameters as they would be sent over HTTP."""
    texts: dict[str, str] = {}
    try:
        for name, value in (_values_of(params) or {}).items():
            written = bytes(value)
            if written != b"null":
                texts[name] = _text_of(written) if written.startswith(b'"') else written.decode()
    except (msgspec.MsgspecError, UnicodeError) as error:
        raise BinanceError(MALFORMED, "params") from error
    return texts
