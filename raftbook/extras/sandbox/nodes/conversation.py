"""Middleware between a WebSocket and its API handler. It funds new accounts, and applies limits and faults."""

import asyncio
import contextvars
import re
import time
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from itertools import takewhile
from typing import Any, Final, NamedTuple, cast

import msgspec
from websockets.frames import Frame
from websockets.protocol import Protocol, Side

from raftbook.errors import RaftbookError
from raftbook.extras.binance.common.errors import BinanceError
from raftbook.extras.binance.websocket import Message
from raftbook.extras.binance.ws_api import OWN_REQUESTS, ApiSession
from raftbook.extras.binance.ws_requests import REQUESTS_BY_NAME, method_of
from raftbook.extras.sandbox.faults import Fault, Visitor
from raftbook.extras.sandbox.nodes.accounts import accounts_in, open_accounts, with_account_names
from raftbook.extras.sandbox.nodes.answers import REFUSING, error_for, lagging
from raftbook.extras.sandbox.nodes.connection_rules import ConnectionRules
from raftbook.extras.sandbox.nodes.service import SandboxService, clock_ahead_ns
from raftbook.serving.server.conversation import TRY_AGAIN_LATER, Begin, Socket
from raftbook.serving.server.formats.frames import text_frame

_POSITION: Final = re.compile(rb'"from_sequence"\s*:\s*[0-9]+')
_PARSER: Final = Protocol(Side.CLIENT, max_size=None)
"""Parses the frames that API handlers write. Frames are always complete, so all connections can share one parser."""

Change = Callable[[dict[str, Any]], None]
"""A callback that intercepts a response, and sends the client an altered or delayed one."""


class Setting(NamedTuple):
    """The sandbox settings for one WebSocket connection.

    `fault_of` returns the fault for a request. Binance's WebSocket API `has_requests`, and raftbook's own stream
    `has_own_commands` (commands.py). `may_resume` is false just after a reset, when old sequence numbers are void.
    `rules` is None unless Binance's limits apply.
    """

    service: SandboxService
    may_resume: bool
    rules: ConnectionRules | None
    has_faults: Callable[[], bool]
    fault_of: Callable[[Visitor], Awaitable[Fault | None]]
    has_requests: bool
    has_own_commands: bool


class SandboxConversation:
    """Passes WebSocket messages to the API handler. First it funds any new account, and applies any fault."""

    def __init__(self, begin: Begin, socket: FaultySocket) -> None:
        self._setting = socket.setting
        self._socket = socket
        self._interface = begin(cast("Socket", socket))

    @property
    def is_busy(self) -> bool:
        return self._interface.is_busy

    def take(self, messages: Sequence[bytes], is_text: bool) -> int:
        setting = self._setting
        if setting.rules is not None and setting.rules.limits_messages:
            messages = messages[:1]
            if not setting.rules.admits_message():
                return 1
        if not is_text:
            return self._interface.take(messages, is_text)
        messages = [*map(with_account_names, messages)]
        if not setting.may_resume:
            messages = [_POSITION.sub(b'"from_sequence":null', message) for message in messages]
        if not (setting.has_requests and setting.has_faults()):
            known = [
                *takewhile(lambda message: not setting.service.submissions.play_money(accounts_in(message)), messages)
            ]
            if known:
                return self._interface.take(known, is_text)
        self._socket.hold(self._take_later(messages[0]))
        return 1

    async def _take_later(self, message: bytes) -> None:
        try:
            await open_accounts(self._setting.service, accounts_in(message))
            context = await self._meet_fault(message)
        except RaftbookError:
            self._socket.end(TRY_AGAIN_LATER, "the sandbox cannot take this message now")
            return
        if context is not None:
            works = self._socket.works = []
            context.run(self._interface.take, [message], True)
            self._socket.works = None
            for work in works:
                await work

    async def _meet_fault(self, raw: bytes) -> contextvars.Context | None:
        """Applies the request's fault, if any. Returns the context to handle it in, or None if it was rejected."""
        setting, socket, context = self._setting, self._socket, contextvars.copy_context()
        try:
            message = msgspec.json.decode(raw, type=Message)
        except msgspec.DecodeError, UnicodeError, RecursionError:
            return context
        visitor = _visitor_of(method_of(message))
        if visitor is None or not setting.has_requests:
            return context
        fault = await setting.fault_of(visitor)
        if fault is None:
            return context
        if fault.kind in REFUSING:
            cast("ApiSession", self._interface).refuse(message, error_for(fault, time.time()))
            return None
        seconds = fault.seconds or 0.0
        ahead_ns = [round(seconds * 1e9)] if fault.kind == "clock" else []
        context.run(clock_ahead_ns.set, ahead_ns)

        def change(answer: dict[str, Any]) -> None:
            ahead_ns.clear()
            try:
                if fault.kind == "lost_answer":
                    raise error_for(fault, time.time())
                if fault.kind == "lagging_reads" and "result" in answer:
                    answer["result"] = lagging(answer["result"], time.time() - seconds)
            except BinanceError as error:
                answer.pop("result", None)
                socket.say(answer | {"status": error.fault.status, "error": error.fault.to_json()})
            else:
                asyncio.get_running_loop().call_later(seconds if fault.kind == "delay" else 0, socket.say, answer)

        socket.changes.append((message.id, change))
        return context

    def leave(self) -> None:
        self._interface.leave()

    async def closed(self) -> None:
        if self._setting.rules is not None:
            self._setting.rules.stop()
        await self._interface.closed()


def _visitor_of(name: str) -> Visitor | None:
    """Describes a /ws-api request as its HTTP equivalent, for fault matching. If it has none, as `GET name`."""
    if (request := REQUESTS_BY_NAME.get(name)) is not None:
        return Visitor(request.path, request.method, request.role is not None)
    own = OWN_REQUESTS.get(name)
    return None if own is None else Visitor(name, "GET", own.role is not None)


class FaultySocket:
    """Wraps the socket that the API handler writes to. It can drop events and alter responses (those with an `id`)."""

    def __init__(self, socket: Socket, setting: Setting) -> None:
        self._socket, self.setting = socket, setting
        self.works: list[Coroutine[None, None, None]] | None = None
        self.changes: list[tuple[object, Change]] = []
        """The pending interceptions, as (request id, callback that gets the response)."""
        self.silent_until = 0.0
        self.events_to_lose = 0

    def __getattr__(self, name: str) -> Any:
        return getattr(self._socket, name)

    def hold(self, work: Coroutine[None, None, None]) -> None:
        """Runs `work` before the next message is handled.

        The real socket runs only one such coroutine at a time. If `SandboxConversation` already has one running, it
        sets `self.works` to a list, and awaits the coroutines that are collected there.
        """
        if self.works is None:
            self._socket.hold(work)
        else:
            self.works.append(work)

    @property
    def _is_faulty(self) -> bool:
        return bool(self.changes or self.events_to_lose) or time.monotonic() < self.silent_until

    def write_pieces(self, pieces: Sequence[bytes], /) -> None:
        if self._is_faulty:
            self.write_frames(b"".join(pieces))
        else:
            self._socket.write_pieces(pieces)

    def write_frames(self, frames: bytes) -> None:
        if not self._is_faulty:
            self._socket.write_frames(frames)
            return
        _PARSER.receive_data(frames)
        for frame in _PARSER.events_received():
            assert isinstance(frame, Frame)
            self._write_text(bytes(frame.data))

    def _write_text(self, text: bytes) -> None:
        message = msgspec.json.decode(text)
        if isinstance(message, dict) and "id" in message:
            for place, (message_id, change) in enumerate(self.changes):
                if message_id == message["id"]:
                    del self.changes[place]
                    change(message)
                    return
        elif time.monotonic() < self.silent_until:
            return
        elif self.events_to_lose:
            self.events_to_lose -= 1
            return
        self._socket.write_frames(text_frame(text))

    def say(self, answer: dict[str, Any]) -> None:
        self._socket.write_frames(text_frame(msgspec.json.encode(answer)))
