"""Keeps damaged files and blocks beside the history, until all that they held is restored.

Their names are `damaged-TIME-AFTER-UPTO`, with the log indexes of their range. UPTO is `end` for a whole file.
"""

from __future__ import annotations

import os
import re
import time
from contextlib import suppress
from pathlib import Path
from typing import Final

from raftbook.records.history.extent import Span, without
from raftbook.records.history.store import Store

_NAME: Final = re.compile(r"damaged-\d+-(\d+)-(?:end\.sqlite|(\d+)\.block)")


def delete(path: Path, endings: tuple[str, ...] = ("", "-wal", "-shm")) -> None:
    """Deletes a database and the files that SQLite keeps beside it."""
    for ending in endings:
        path.with_name(path.name + ending).unlink(missing_ok=True)


def sync(path: Path) -> None:
    descriptor = os.open(path, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def move(path: Path, name: str) -> None:
    """Renames a closed database with its write-ahead file."""
    for ending in ("", "-wal"):
        with suppress(FileNotFoundError):
            path.with_name(path.name + ending).rename(path.with_name(name + ending))
    delete(path, ("-shm",))


def keep_file(path: Path, after: int) -> None:
    move(path, f"damaged-{time.time_ns()}-{after}-end.sqlite")


def keep_block(folder: Path, raw: bytes, gap: Span) -> None:
    path = folder / f"damaged-{time.time_ns()}-{gap.after}-{gap.up_to}.block"
    path.write_bytes(raw)
    sync(path)
    sync(folder)


def delete_restored(folder: Path, store: Store) -> list[Path]:
    """Returns the files that stay. The store must have caught up with its node."""
    extent, kept = store.extent, []
    for path in sorted(folder.iterdir()):
        if named := _NAME.fullmatch(path.name):
            span = Span(int(named[1]), int(named[2] or extent.index))
            is_inside = extent.removed_up_to <= span.after <= span.up_to <= extent.index
            if is_inside and without(extent.gaps, span) == extent.gaps and (named[2] or store.has_whole_remains):
                store.sync()
                delete(path)
            else:
                kept.append(path)
    return kept
