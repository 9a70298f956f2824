"""Binance's rules for an open WebSocket: its pings, how long it lasts, and how much a client may send."""

import asyncio
import time
from collections import deque
from typing import Final

from raftbook.serving.server.conversation import GOING_AWAY, POLICY_VIOLATION, PingingSocket

_PING_INTERVAL_S: Final = 20
_PONG_TIMEOUT_S: Final = 60
_LIFE_S: Final = 86_400
_MESSAGES_A_SECOND: Final = 5
"""The most messages per second that a client may send on a market stream. Pings and pongs count too."""


class ConnectionRules:
    """Closes a WebSocket that breaks Binance's rules on pongs, lifetime or message rate. A pong must echo a ping."""

    def __init__(self, socket: PingingSocket, *, limits_messages: bool) -> None:
        self.limits_messages = limits_messages
        self._socket = socket
        self._loop = loop = asyncio.get_running_loop()
        self._heard_at: deque[float] = deque(maxlen=_MESSAGES_A_SECOND)
        self._unanswered: list[bytes] = []
        self._pinged_at_ms = 0
        self._next_ping = loop.call_later(_PING_INTERVAL_S, self._ping)
        self._end = loop.call_later(_LIFE_S, socket.end, GOING_AWAY, "a connection is valid for 24 hours")
        socket.take_over_pings(self._hear)

    def stop(self) -> None:
        self._next_ping.cancel()
        self._end.cancel()

    def admits_message(self) -> bool:
        """Counts a message. If the rate limit is exceeded, closes the connection and returns False."""
        now = self._loop.time()
        if self.limits_messages and len(self._heard_at) == _MESSAGES_A_SECOND and now - self._heard_at[0] < 1:
            self._socket.end(POLICY_VIOLATION, "Too many requests")
            return False
        self._heard_at.append(now)
        return True

    def _ping(self) -> None:
        if len(self._unanswered) * _PING_INTERVAL_S >= _PONG_TIMEOUT_S:
            self._socket.end(POLICY_VIOLATION, "Pong timeout")
            return
        self._pinged_at_ms = max(self._pinged_at_ms + 1, time.time_ns() // 10**6)
        self._unanswered.append(b"%d" % self._pinged_at_ms)
        self._socket.ping(self._unanswered[-1])
        self._next_ping = self._loop.call_later(_PING_INTERVAL_S, self._ping)

    def _hear(self, pong: bytes | None) -> None:
        """Counts a ping or pong. A pong also answers all earlier pings (RFC 6455, section 5.5.3)."""
        if self.admits_message() and pong is not None and pong in self._unanswered:
            del self._unanswered[: self._unanswered.index(pong) + 1]
