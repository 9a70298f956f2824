"""Connections on which clients send JSON messages: requests to /ws-api, and subscriptions to market streams."""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Sequence
from typing import Annotated, Final

import msgspec
from msgspec import Meta, Raw, Struct
from starlette.types import Scope

from raftbook.desk.caller import Caller
from raftbook.desk.desk import Client
from raftbook.desk.node_desk import NodeVisit
from raftbook.desk.request import Request
from raftbook.doors.binance.common.backend import Backend
from raftbook.doors.callers import caller_of
from raftbook.doors.session import Session
from raftbook.server.conversation import Socket

MessageId = Annotated[str, Meta(max_length=64)] | int | None


class Message(Struct, frozen=True):
    """What a client sends. Its `id` goes back as it came."""

    method: str
    id: MessageId = None
    params: Raw = Raw(b"null")


_decode: Final = msgspec.json.Decoder(Message).decode


class MessageSession(Session):
    """One connection, on which every message is a request. Clients of this API know no message about stale prices."""

    _visit: NodeVisit

    def __init__(self, backend: Backend, scope: Scope, socket: Socket) -> None:
        super().__init__(backend.desk, socket)
        self._backend = backend
        self._visit = backend.desk.visit(caller_of(scope), Client(self._outlet, self._answer_commands))

    def _answer_commands(self, requests: Sequence[Request]) -> None:
        """Only a session that enters commands gets answers."""

    def _admit(self) -> Caller:
        """Each message is a request of its own, which may have a key of its own."""
        return self._backend.desk.admit(self._visit.caller.address)

    @abstractmethod
    def _refuse_malformed(self, error: Exception) -> None:
        """Answer a malformed message. ValidationError means that it is JSON, but not a request."""

    def _read(self, data: bytes) -> Message | None:
        """None if it is malformed, which the client is told."""
        try:
            message = _decode(data)
        except (msgspec.DecodeError, UnicodeError, RecursionError) as error:
            self._refuse_malformed(error)
            self._count_malformed()
            return None
        self._malformed_in_a_row = 0
        return message
