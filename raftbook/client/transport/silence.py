"""Tells a silent node from a quiet market, by pinging a connection on which nothing arrives."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from raftbook.client.transport.websocket import WebSocket

CHECK_S: Final = 0.5
PING_AFTER_CHECKS: Final = 2
"""The node gets a ping after this many checks in a row without data."""
SILENCE_S: Final = 3.0
"""A node is silent after this time without data."""
SETTLE_S: Final = 1.0
"""A node that was frozen gets this time to catch up, or to notice that it is stale."""


class Moment(NamedTuple):
    """A time by the loop's clock, and in ns since the epoch."""

    loop_s: float
    epoch_ns: int

    @classmethod
    def ago(cls, seconds: float) -> Moment:
        return cls(asyncio.get_running_loop().time() - seconds, time.time_ns() - int(seconds * 1e9))


class SilenceWatch:
    """Calls `on_silence(heard)` at each check while the node is silent. It ends with the connection, and closes none.

    When the node answers again, the watch sends the request `ping`. The connection's reader then gets `pong` after all
    delayed messages, and after `stale` if the node is stale.
    """

    def __init__(self, websocket: WebSocket, on_silence: Callable[[Moment], None]) -> None:
        self.heard = Moment.ago(0)
        """The time of the last check that found new data."""
        self._websocket = websocket
        self._on_silence = on_silence
        self._quiet_checks = 0
        self._last_silent_at: float | None = None
        self._check()

    def _check(self) -> None:
        websocket, loop = self._websocket, asyncio.get_running_loop()
        if websocket.state.name != "OPEN":
            return
        loop.call_later(CHECK_S, self._check)
        if websocket.was_active():
            self.heard, self._quiet_checks = Moment.ago(0), 0
            if self._last_silent_at is not None and loop.time() - self._last_silent_at >= CHECK_S + SETTLE_S:
                self._last_silent_at = None
                websocket.protocol.send_text(b'{"op":"ping"}')
                websocket.send_data()
            return
        self._quiet_checks += 1
        if self._quiet_checks == PING_AFTER_CHECKS:
            websocket.protocol.send_ping(b"")
            websocket.send_data()
        # Wait at least two checks for the pong, since this process may have been the one that stalled.
        elif self._quiet_checks >= PING_AFTER_CHECKS + 2 and loop.time() - self.heard.loop_s >= SILENCE_S:
            self._last_silent_at = loop.time()
            self._on_silence(self.heard)
