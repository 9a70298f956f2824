"""Connections on which clients send JSON messages: requests to /ws-api, and subscriptions to market streams."""

from abc import abstractmethod
from collections.abc import Sequence
from functools import partial
from typing import Annotated, Final, NamedTuple
from urllib.parse import unquote

import msgspec
from msgspec import Meta, Raw, Struct
from starlette.types import Scope

from raftbook.extras.binance.common.backend import Backend
from raftbook.extras.binance.common.decimals import decimals_in, with_decimals
from raftbook.extras.binance.common.errors import MALFORMED, NO_SBE, REPEATED, BinanceError
from raftbook.extras.binance.common.time_unit import in_microseconds, wants_microseconds
from raftbook.extras.binance.converted_channel import converted
from raftbook.formats.json import Json
from raftbook.serving.server.conversation import Socket
from raftbook.serving.service.caller import Caller
from raftbook.serving.service.exchange_service import Client, SubscriptionId, SubscriptionOptions
from raftbook.serving.service.feeds.delivery import MessageChannel
from raftbook.serving.service.http_callers import caller_of
from raftbook.serving.service.on_node import NodeChannel
from raftbook.serving.service.request import CommandRequest
from raftbook.serving.service.session import SerialConversation

MessageId = Annotated[str, Meta(max_length=64)] | int | None


class Message(Struct, frozen=True):
    """A client's request. The answer repeats its `id`."""

    method: str
    id: MessageId = None
    params: Raw = Raw(b"null")


_decode: Final = msgspec.json.Decoder(Message).decode


class Options(NamedTuple):
    """The options in the query string of a connection's URL."""

    streams: list[str]
    has_microseconds: bool
    shows_limits: bool


def options_of(scope: Scope) -> Options:
    """Parses the query string, or raises BinanceError. A "+" is not decoded as a space, since stream names use it."""
    streams: list[str] = []
    given: dict[str, str] = {}
    for pair in scope["query_string"].decode("latin-1").split("&"):
        name, _, value = map(unquote, pair.partition("="))
        if name == "streams":
            streams += value.split("/")
        elif given.setdefault(name, value) != value:
            raise BinanceError(REPEATED)
    if given.get("responseFormat", "json").lower() != "json":
        raise BinanceError(NO_SBE)
    shows_limits = given.get("returnRateLimits", "true").lower()
    if shows_limits not in ("true", "false"):
        raise BinanceError(MALFORMED, "returnRateLimits")
    return Options(streams, wants_microseconds(given.get("timeUnit")), shows_limits == "true")


class MessageSession(SerialConversation):
    """Base class of the Binance WebSocket connections. Unlike /v1, they cannot warn a client of stale prices.

    Send events through `_say` and `_follow`, which convert times to the unit that the client asked for.
    """

    _channel: NodeChannel

    def __init__(self, backend: Backend, scope: Scope, options: Options, socket: Socket) -> None:
        super().__init__(backend.exchange_service, socket)
        self._backend = backend
        self._has_microseconds = options.has_microseconds
        self._channel = backend.exchange_service.open_channel(
            caller_of(scope), Client(self._outlet, self._answer_commands)
        )

    def leave(self) -> None:
        self._say(self._farewell())

    def _say(self, message: Json) -> None:
        self._outlet.say(in_microseconds(message) if self._has_microseconds else message)

    def _follow(self, place: SubscriptionId, channel: MessageChannel, options: SubscriptionOptions) -> None:
        if self._backend.rules is not None:
            decimals = decimals_in(self._backend.reads.state)
            channel = converted(channel, partial(with_decimals, decimals=decimals), f"{decimals} decimals")
        if self._has_microseconds:
            channel = converted(channel, in_microseconds, "microseconds")
        self._channel.follow(place, channel, options)

    def _answer_commands(self, requests: Sequence[CommandRequest]) -> None:
        """Does nothing. A session that enters commands overrides it."""

    def _admit(self) -> Caller:
        """Applies the rate limit to one message, and returns a new `Caller`, since each message may use its own key."""
        return self._backend.exchange_service.admit(self._channel.caller.address)

    @abstractmethod
    def _refuse_malformed(self, error: Exception) -> None:
        """Answers a malformed message. `error` is a ValidationError if the message is JSON, but not a request."""

    def _read(self, data: bytes) -> Message | None:
        """Parses a message. If it is malformed, tells the client and returns None."""
        try:
            message = _decode(data)
        except (msgspec.DecodeError, UnicodeError, RecursionError) as error:
            self._refuse_malformed(error)
            self._count_malformed()
            return None
        self._malformed_in_a_row = 0
        return message
