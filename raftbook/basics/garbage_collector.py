"""Tunes the garbage collector. Nodes and instances scan young objects often, and the book rarely or never."""

import contextlib
import gc
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final, NoReturn
lazy import asyncio

YOUNG_OBJECTS: Final = 1_000
"""Python scans the young objects once this many more objects were allocated than freed.

Such a scan takes half a millisecond, since the objects refer to memory that is not in the CPU's cache. With 10,000, a
scan took 5 to 29 ms, and the total CPU time was the same.
"""

MIDDLE_AGED: Final = 1
"""After this many scans of the young objects, Python also scans the middle generation. A higher value causes stalls."""

NEVER: Final = 1 << 30

YOUNG_OBJECTS_IN_BULK: Final = 100_000
"""Replaces YOUNG_OBJECTS in bulk work. A page of rows or a window of commands has fewer, and is freed before a scan."""

LOOK_INTERVAL_S: Final = 0.01
RARE_LOOK_INTERVAL_S: Final = 0.25
FULL_SCAN_INTERVAL_S: Final = 3600.0
FULL_SCAN_GROWTH: Final = 1.5
GROWTH_PAUSE_S: Final = 5.0
"""The minimum time after a full scan before memory growth triggers another.

Without it, every large read could trigger a full scan.
"""


def tune_garbage_collector() -> None:
    """Stops the garbage collector from scanning existing objects, and new objects once they have survived two scans.

    Most of these objects belong to the order books. A scan of a million resting orders stalls the node for 0.5 to 0.9
    s. Without these objects, every scan takes less than 5 ms (`raftbook bench engine --pauses` shows both).

    The drawback is that reference cycles of old objects are never freed. So nothing that a node drops may be part of a
    cycle: reference counting must free what connections, requests and entries leave behind. (Without uvloop, asyncio's
    own transports are cycles, so each long-lived connection leaks two kilobytes.)
    """
    gc.collect()
    gc.freeze()
    gc.set_threshold(YOUNG_OBJECTS, MIDDLE_AGED, NEVER)


@contextlib.contextmanager
def without_looks() -> Iterator[None]:
    """Pauses the garbage collector, and at the end excludes all objects from later scans (`gc.freeze`).

    Restoring a large state is then about 10 % faster.
    """
    gc.disable()
    try:
        yield
    finally:
        gc.freeze()
        gc.enable()


@contextlib.contextmanager
def rare_looks() -> Iterator[None]:
    """Makes scans rare and long, for bulk work in which a pause does no harm."""
    usual = gc.get_threshold()
    gc.set_threshold(YOUNG_OBJECTS_IN_BULK)
    try:
        yield
    finally:
        gc.set_threshold(*usual)


class RegularLooks:
    """Runs extra scans of the young objects. Call `look` every `LOOK_INTERVAL_S` while the node is working.

    Python scans only after a thousand more objects were allocated than freed. In a full book, old orders are freed as
    fast as new ones arrive. Then Python hardly ever scans, and young objects pile up: a scan of 45,000 took 42 ms. In
    ten milliseconds, only a few accumulate.
    """

    def __init__(self) -> None:
        self._generation = 0

    def look(self) -> None:
        """Scans the young generation, and on every second call the middle generation too."""
        gc.collect(self._generation)
        self._generation = 1 - self._generation


async def scan_rarely(loads: Callable[[], int]) -> NoReturn:
    """Runs rare full scans, so that an instance's memory stays flat. Dropped books and client libraries leave cycles.

    A scan runs once an hour, when memory has grown by half, and whenever the books are reloaded (`loads` counts that).
    It pauses the live books for about 1.5 ms per 1,000 orders.
    """
    clock, looks = asyncio.get_running_loop().time, RegularLooks()
    scanned_loads, scanned_at, scanned_size = 1, clock(), _memory_size()
    while True:
        await asyncio.sleep(RARE_LOOK_INTERVAL_S)
        has_grown = clock() > scanned_at + GROWTH_PAUSE_S and _memory_size() > FULL_SCAN_GROWTH * scanned_size > 0
        if has_grown or loads() > scanned_loads or clock() - scanned_at >= FULL_SCAN_INTERVAL_S:
            gc.collect()
            _return_free_memory()
            scanned_loads, scanned_at, scanned_size = max(1, loads()), clock(), _memory_size()
        else:
            looks.look()


def _memory_size() -> int:
    """Returns the resident pages on Linux, and elsewhere the number of Python's blocks. 0 means unknown."""
    with contextlib.suppress(OSError):
        is_linux = sys.platform == "linux"
        return int(Path("/proc/self/statm").read_bytes().split()[1]) if is_linux else sys.getallocatedblocks()
    return 0


def _return_free_memory() -> None:
    """Makes glibc return freed memory to the system.

    The next full scan runs when memory has grown by half. If freed memory still counted as used, that threshold would
    rise with every scan.
    """
    with contextlib.suppress(ImportError, OSError, AttributeError):
        import ctypes  # noqa: PLC0415 (a node does not need it)

        ctypes.CDLL("libc.so.6").malloc_trim(0)
