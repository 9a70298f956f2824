"""A WebSocket client that parses incoming frames, and writes short ones itself (RFC 6455, section 5).

The library takes several times longer to find a small message than the client takes to decode it. It still does the
handshake, long messages, the wait for a full socket, and closing. An invalid frame ends the connection.
"""

import asyncio
import secrets
from collections import deque
from collections.abc import Sequence
from contextlib import suppress
from typing import Any, Final

from websockets.asyncio.client import ClientConnection
from websockets.exceptions import ConcurrencyError
from websockets.frames import CloseCode, apply_mask  # type: ignore[attr-defined]  # The one in C, if there is one.
from websockets.protocol import OPEN

from raftbook.client.policy.timeouts import TIMEOUT_STEPS

MAX_MESSAGE_BYTES: Final = 64 << 20
"""The size limit of a message. It is far more than a book of a million orders needs."""
MAX_UNREAD: Final = 16
"""The limit of queued messages. Above it, new data pauses the reading of the socket until the queue has shrunk."""
_FINAL: Final = 0x80
_MASKED: Final = 0x80
_TEXT: Final = 0x01
_BINARY: Final = 0x02
_FIRST_FRAMES: Final = frozenset({0x81, 0x82, 0x01, 0x02})
_LATER_FRAMES: Final = frozenset({0x80, 0x00})
_PING_AND_PONG: Final = (0x89, 0x8A)
_CLOSE: Final = 0x88
_CLOSE_CODES: Final = {
    ValueError: CloseCode.PROTOCOL_ERROR,
    UnicodeDecodeError: CloseCode.INVALID_DATA,
    OverflowError: CloseCode.MESSAGE_TOO_BIG,
}
_LENGTH_OF_16_BITS: Final = 126
_LENGTH_OF_64_BITS: Final = 127


class WebSocket(ClientConnection):
    """Queues incoming messages. Use `wait` and `take` in place of `recv`. It supports no extensions."""

    def __init__(self, *arguments: Any, **options: Any) -> None:
        super().__init__(*arguments, **options)
        self.messages: deque[str | bytes] = deque()
        self.arrivals = 0
        """The number of times that bytes have arrived."""
        self.pieces = 0
        """The number of arrivals that continued a partial frame or message. Pings and short answers do not count."""
        self.has_other_pings = False
        """True if the owner sends pings of its own, several in each `ping_timeout`. The keepalive then sends none."""
        self._partial = bytearray()
        self._needed = 0
        """The size of the incomplete frame in `_partial`, or 0 if it is not known yet."""
        self._fragments = bytearray()
        self._is_text = False
        self._expected = _FIRST_FRAMES
        self._has_ended = self._is_paused = False
        self._waiter: asyncio.Future[None] | None = None

    @property
    def is_open(self) -> bool:
        return self.protocol.state is OPEN

    async def keepalive(self) -> None:
        """Pings after a silence, and ends the connection if it lasts as long again. Any bytes count as an answer."""
        assert self.ping_interval is not None
        silent_steps = 0
        while silent_steps < 2 * TIMEOUT_STEPS:  # Wait in parts, so that a blocked loop uses up only one.
            arrivals = self.arrivals
            await asyncio.sleep(self.ping_interval / TIMEOUT_STEPS)
            silent_steps = 0 if self.arrivals != arrivals or self._is_paused else silent_steps + 1
            if silent_steps == TIMEOUT_STEPS and self.is_open and not self.has_other_pings:
                self.protocol.send_ping(b"")
                self.send_data()
        self._fail(CloseCode.INTERNAL_ERROR, "keepalive ping timeout")

    async def close(self, code: int = CloseCode.NORMAL_CLOSURE, reason: str = "") -> None:
        """Closes the connection. Drops it if the call is canceled, or if the node does not read or answer in time."""
        try:
            with suppress(TimeoutError):
                async with asyncio.timeout(self.close_timeout):
                    await super().close(code, reason)
        finally:
            if not self.connection_lost_waiter.done():
                self.transport.abort()
        await self.wait_closed()

    def _fail(self, code: CloseCode, reason: str) -> None:
        self._has_ended = True
        self.protocol.fail(code, reason)
        self.send_data()
        self.transport.abort()

    def write(self, messages: Sequence[tuple[bytes, bool]]) -> bool:
        """Sends short (message, is text) in one write, if the socket is open and has room. After False, use `send`."""
        if self.paused or not self.is_open or self.transport.is_closing():
            return False
        pieces, masks = [], secrets.token_bytes(4 * len(messages))
        for place, (message, is_text) in enumerate(messages):
            first, size, mask = _FINAL | (_TEXT if is_text else _BINARY), len(message), masks[4 * place : 4 * place + 4]
            if size < _LENGTH_OF_16_BITS:
                head = bytes((first, _MASKED | size))
            elif size < 1 << 16:
                head = bytes((first, _MASKED | _LENGTH_OF_16_BITS)) + size.to_bytes(2)
            else:
                return False
            pieces += [head, mask, apply_mask(message, mask)]
        self.transport.write(b"".join(pieces))
        return True

    def put(self, message: str) -> None:
        """Queues a message as if it had arrived."""
        self.messages.append(message)
        self._wake()

    def take(self) -> str | bytes:
        """Returns the oldest of the `messages`."""
        if self._is_paused and len(self.messages) <= MAX_UNREAD:
            self._is_paused = False
            self.transport.resume_reading()
        return self.messages.popleft()

    async def wait(self) -> None:
        """Returns when there are messages. Raises ConnectionClosed."""
        if self._waiter is not None and not self._waiter.done():
            raise ConcurrencyError("another task is already reading this connection")
        while not self.messages:
            if self._has_ended:
                await self.recv()  # The library's own queue is empty, so `recv` raises the reason for the end.
            else:
                self._waiter = asyncio.get_running_loop().create_future()
                await self._waiter

    def connection_lost(self, exc: Exception | None) -> None:
        super().connection_lost(exc)
        self._has_ended, self._is_paused = True, False
        self._wake()

    def data_received(self, data: bytes) -> None:
        self.arrivals += 1
        self.pieces += bool(self._partial or self._fragments)
        # Pass the handshake on line by line, since frames may arrive together with its last line.
        while data and self.response is None:
            line, end, data = data.partition(b"\n")
            super().data_received(line + end)
        if self._has_ended or self.protocol.handshake_exc is not None:
            return
        if self._partial:
            self._partial += data
            if len(self._partial) < self._needed:
                return
            data = bytes(self._partial)
            self._partial.clear()
        is_behind = len(self.messages) > MAX_UNREAD
        try:
            self._partial += data[self._read_frames(data) :]
        except (ValueError, OverflowError) as error:
            self._fail(_CLOSE_CODES[type(error)], str(error))
        if is_behind and not (self._is_paused or self._has_ended):
            self._is_paused = True
            self.transport.pause_reading()
        self._wake()

    def _read_frames(self, data: bytes) -> int:
        """Parses all whole frames, and returns where they end. An invalid frame raises an error of _CLOSE_CODES."""
        at, size, self._needed = 0, len(data), 0
        while (begin := at + 2) <= size and not self._has_ended:
            kind, length = data[at], data[at + 1]
            if length >= _LENGTH_OF_16_BITS:
                if length > _LENGTH_OF_64_BITS or kind not in self._expected:
                    raise ValueError("the frame is masked, or too long for its kind")
                begin += 2 if length == _LENGTH_OF_16_BITS else 8
                if begin > size:
                    break
                length = data[at + 2] << 8 | data[at + 3] if begin == at + 4 else int.from_bytes(data[at + 2 : begin])
            if length + len(self._fragments) > MAX_MESSAGE_BYTES:
                raise OverflowError("the message is too long")
            if (end := begin + length) > size:
                self._needed = end - at
                break
            if kind not in self._expected:
                if kind != _CLOSE and kind not in _PING_AND_PONG:
                    raise ValueError("no such frame may come now")
                super().data_received(data[at:end])
                self._has_ended = kind == _CLOSE or self.protocol.parser_exc is not None
            elif kind > _FINAL:
                self.messages.append(data[begin:end].decode() if kind & _TEXT else data[begin:end])
            else:
                self._add_fragment(kind, data[begin:end])
            at = end
        return at

    def _add_fragment(self, kind: int, fragment: bytes) -> None:
        self._fragments += fragment
        if kind == _FINAL:
            self.messages.append(self._fragments.decode() if self._is_text else bytes(self._fragments))
            self._fragments, self._expected = bytearray(), _FIRST_FRAMES
        elif kind:
            self._is_text, self._expected = kind == _TEXT, _LATER_FRAMES

    def _wake(self) -> None:
        if self._waiter is not None and not self._waiter.done():
            self._waiter.set_result(None)
