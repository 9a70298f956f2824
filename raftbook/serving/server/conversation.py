"""What the server and an interface offer each other on a WebSocket connection.

A handshake is an ordinary HTTP request, so it passes the same checks. An interface accepts it by answering `Upgrade`.
"""

from collections.abc import Callable, Coroutine, Mapping, Sequence
from http import HTTPStatus
from typing import Final, Protocol

from starlette.responses import Response
from starlette.types import Receive, Scope, Send

IS_HANDSHAKE: Final = "raftbook.is_handshake"
"""The server sets this key in the scope of a WebSocket handshake."""

GOING_AWAY: Final = 1001
INVALID_TEXT: Final = 1007
POLICY_VIOLATION: Final = 1008
MESSAGE_TOO_BIG: Final = 1009
INTERNAL_ERROR: Final = 1011
TRY_AGAIN_LATER: Final = 1013


class Sink(Protocol):
    """The sending side of a connection, as the service uses it. It need not be a WebSocket."""

    @property
    def is_busy(self) -> bool:
        """Whether the client waits for an answer."""

    @property
    def buffered_bytes(self) -> int: ...
    def write_frames(self, frames: bytes) -> None: ...
    def write_pieces(self, pieces: Sequence[bytes], /) -> None:
        """Writes one long frame. It is sent piece by piece, and later frames are queued after it."""

    def end(self, code: int, reason: str) -> None: ...


class Socket(Sink, Protocol):
    """A WebSocket connection as the server offers it to an interface."""

    @property
    def is_open(self) -> bool: ...
    @property
    def is_listening(self) -> bool:
        """Whether the interface may handle more messages.

        It is False while too much output is unsent, while work that was passed to `hold` runs, and after the close.
        """

    def hold(self, work: Coroutine[None, None, None]) -> None:
        """Runs `work`. Later messages wait until it is done."""


class PingingSocket(Socket, Protocol):
    """A Socket on a real connection, which supports pings and pongs."""

    def take_over_pings(self, hear: Callable[[bytes | None], None]) -> None:
        """Turns off the server's own pings. `hear` then gets the payload of each pong, and None for each ping."""

    def ping(self, payload: bytes) -> None: ...


class Conversation(Protocol):
    """An interface's handler for the messages of one WebSocket connection."""

    @property
    def is_busy(self) -> bool:
        """Whether the client is waiting for an answer. If so, a shutdown waits for that answer too."""

    def take(self, messages: Sequence[bytes], is_text: bool) -> int:
        """Handles the first message, and further ones while the socket is listening. Returns how many it handled."""

    def leave(self) -> None:
        """Tells the client that the server shuts down."""

    async def closed(self) -> None:
        """Called once, after the last message."""


Begin = Callable[[Socket], Conversation]


def is_handshake(scope: Scope) -> bool:
    return IS_HANDSHAKE in scope


class Upgrade(Response):
    """The response that accepts a WebSocket handshake. The server sends it, and then calls `begin`."""

    def __init__(self, begin: Begin, headers: Mapping[str, str] | None = None) -> None:
        super().__init__(status_code=HTTPStatus.SWITCHING_PROTOCOLS, headers=headers)
        self._begin = begin

    async def __call__(self, scope: Scope, _: Receive, send: Send) -> None:
        assert is_handshake(scope)
        start = {"type": "http.response.start", "status": self.status_code, "headers": self.raw_headers}
        await send({**start, "begin": self._begin})
