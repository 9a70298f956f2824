"""The garbage collector of nodes and instances. It scans young objects often, and the book never or rarely."""

from __future__ import annotations

import asyncio
import contextlib
import gc
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final, NoReturn

YOUNG_OBJECTS: Final = 1_000
"""Python scans the young objects when there are this many more. That takes half a millisecond, since they refer to cold
memory. With 10,000 a scan took 5 to 29 ms, and all scans together as much processor time."""

MIDDLE_AGED: Final = 1
"""After this many scans of the young objects, Python also scans those that survived one. More would cause stalls."""

NEVER: Final = 1 << 30

LOOK_INTERVAL_S: Final = 0.01
RARE_LOOK_INTERVAL_S: Final = 0.25
FULL_SCAN_INTERVAL_S: Final = 3600.0
FULL_SCAN_GROWTH: Final = 1.5
GROWTH_PAUSE_S: Final = 5.0
"""Growth causes no scan this soon after the last one. Otherwise each large read could cause one."""


def tune_garbage_collector() -> None:
    """Never scan the objects that exist already, nor later ones that have survived two scans.

    Most of them are the book. A scan of a million resting orders holds up the node for 0.5 to 0.9 s; without them, no
    scan takes 5 ms (`raftbook bench engine --pauses` shows both). Cycles of old objects are not found. So nothing that
    a node drops may be part of a cycle: reference counts free what connections, requests and entries leave behind.
    (Without uvloop, asyncio's own transports are cycles: each connection that was open for long loses two kilobytes.)
    """
    gc.collect()
    gc.freeze()
    gc.set_threshold(YOUNG_OBJECTS, MIDDLE_AGED, NEVER)


@contextlib.contextmanager
def without_looks() -> Iterator[None]:
    """Never scan what is made in this block. A large state then takes a tenth less time to restore."""
    gc.disable()
    try:
        yield
    finally:
        gc.freeze()
        gc.enable()


class RegularLooks:
    """Scans in addition to Python's own. Call `look` every `LOOK_INTERVAL_S` while the node works.

    Python scans when a thousand more objects were made than freed. In a full book, old orders go as new ones come. Then
    Python hardly ever scans, and the young objects pile up: a scan of 45,000 of them took 42 ms. In ten milliseconds
    only a few are made.
    """

    def __init__(self) -> None:
        self._generation = 0

    def look(self) -> None:
        """Scan the young objects; every second time also those that survived a scan."""
        gc.collect(self._generation)
        self._generation = 1 - self._generation


async def scan_rarely(loads: Callable[[], int]) -> NoReturn:
    """Keeps the memory of an instance level. Its dropped books, and the libraries of its client, leave old cycles.

    It scans all objects once an hour, when memory has grown by half, and whenever books are loaded again, which `loads`
    counts. Books that are live stand still meanwhile, for about 1.5 ms for each 1,000 orders.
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
    """Glibc keeps freed memory. It would count as used, and each scan would raise the limit for the next by half."""
    with contextlib.suppress(ImportError, OSError, AttributeError):
        import ctypes  # noqa: PLC0415 (a node does not need it)

        ctypes.CDLL("libc.so.6").malloc_trim(0)
