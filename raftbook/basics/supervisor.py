"""Tells systemd that a process has started and is alive (`man 3 sd_notify`). Without systemd, this does nothing."""

import asyncio
import contextlib
import faulthandler
import os
import socket
import time
from collections.abc import Callable, MutableMapping
from typing import Final

_PINGS_A_TIMEOUT: Final = 10


class Supervisor:
    """Sends notifications to systemd.

    It removes systemd's variables from `environ`, so that children cannot send any.
    """

    def __init__(self, environ: MutableMapping[str, str], clock: Callable[[], float] = time.monotonic) -> None:
        address, timeout_us = environ.pop("NOTIFY_SOCKET", ""), environ.pop("WATCHDOG_USEC", "")
        is_watched = environ.pop("WATCHDOG_PID", None) in (None, str(os.getpid())) and timeout_us.isdecimal()
        self._interval_s = int(timeout_us) / 1e6 / _PINGS_A_TIMEOUT if is_watched else 0.0
        self._address = f"\0{address[1:]}" if address.startswith("@") else address
        # Keep the socket open, so that pings still work after the process has run out of descriptors.
        self._socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) if address else None
        self._clock = clock
        self._pinged_at = float("-inf")

    def started(self) -> None:
        """Reports readiness, and starts pinging.

        The watchdog then kills the process if its loop stalls without `ping`.
        """
        self._send(b"READY=1", 0)
        if self._interval_s:
            faulthandler.enable(2)  # The watchdog's SIGABRT then logs where each thread hangs.
            self._keep_pinging()

    def _keep_pinging(self) -> None:
        self.ping()
        asyncio.get_running_loop().call_later(self._interval_s, self._keep_pinging)

    def ping(self) -> None:
        """Pings the watchdog.

        Call it during work that blocks the loop; it is rate-limited, so frequent calls are fine.
        """
        if self._interval_s and self._clock() >= self._pinged_at + self._interval_s / 2:
            self._pinged_at = self._clock()
            self._send(b"WATCHDOG=1", socket.MSG_DONTWAIT)

    def _send(self, message: bytes, flags: int) -> None:
        if self._socket is not None:
            with contextlib.suppress(OSError):  # If systemd is busy, drop this message. The next ping will reach it.
                self._socket.sendto(message, flags, self._address)

    def close(self) -> None:
        if self._socket is not None:
            self._socket.close()
