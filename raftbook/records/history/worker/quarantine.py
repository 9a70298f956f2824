"""Keeps damaged files and blocks in the history's folder until their data is restored.

They are named `damaged-ID-AFTER-UPTO`, where AFTER and UPTO bound the lost log indexes. If the node has no way to check
that the data is restored, the name is `damaged-ID-unknown`, and only the operator deletes the file.
"""

import re
import shutil
import time
from contextlib import closing, suppress
from pathlib import Path
from typing import Final

from raftbook.basics.durable_files import replacing, write_whole
from raftbook.basics.systems import sync_names
from raftbook.records.history.checksums import DamagedFileError, checksum, refusing_damage
from raftbook.records.history.extent import Span, without
from raftbook.records.history.head import read_extent
from raftbook.records.history.sqlite_file import open_to_read
from raftbook.records.history.store import Store
from raftbook.vocabulary.types import MAX_INTEGER

UNKNOWN: Final = "unknown.sqlite"
_NAME: Final = re.compile(r"(damaged-\d+)-(\d+)-(\d+)\.(?:sqlite|block|wal)")
_REPAIRED: Final = "repaired-"
"""The name prefix of a repaired copy that is about to replace the damaged database.

The copy is first renamed to `repaired-X`. Then the damaged database is renamed to `X`, and the copy gets the database's
name.
"""
_RELIED_NAME: Final = "relied-on"
"""The name of a file that stores one log index. Entries up to it may exist only in SQLite's write-ahead file."""


def delete(path: Path, endings: tuple[str, ...] = ("", "-wal", "-shm")) -> None:
    for ending in endings:
        path.with_name(path.name + ending).unlink(missing_ok=True)


def move(path: Path, name: str) -> None:
    """Renames a closed database with its write-ahead file."""
    for ending in ("", "-wal"):
        with suppress(FileNotFoundError):
            path.with_name(path.name + ending).rename(path.with_name(name + ending))
    delete(path, ("-shm",))


def replace_file(path: Path, copy: Path, lost: Span) -> None:
    """Sets the damaged database aside, and puts its repaired copy in its place."""
    ending = UNKNOWN if lost.up_to == MAX_INTEGER else f"{lost.after}-{lost.up_to}.sqlite"
    name = f"damaged-{time.time_ns()}-{ending}"
    copy.rename(path.with_name(_REPAIRED + name))
    sync_names(path.parent)
    path.rename(path.with_name(name))
    finish_replacing(path)


def finish_replacing(path: Path) -> None:
    """Completes `replace_file`, also after a crash. If the damaged file is still in place, its copy is dropped."""
    for repaired in path.parent.glob(f"{_REPAIRED}damaged-*.sqlite"):
        if path.exists():
            repaired.unlink()
        else:
            move(path, repaired.name.removeprefix(_REPAIRED))
            sync_names(path.parent)  # SQLite must never apply the old write-ahead file to the copy.
            repaired.rename(path)
        sync_names(path.parent)


def keep_block(folder: Path, raw: bytes, gap: Span) -> None:
    """Saves a damaged block. A retry writes the same file."""
    write_whole(folder / f"damaged-{checksum(raw)}-{gap.after}-{gap.up_to}.block", raw)


def rely_on_write_ahead(path: Path, index: int) -> None:
    """Records that the node may compact its log up to `index`, although these entries are not checkpointed yet.

    Their only copy may then be in SQLite's write-ahead file.
    """
    write_whole(path.with_name(_RELIED_NAME), str(index).encode())


def end_reliance(path: Path) -> None:
    path.with_name(_RELIED_NAME).unlink(missing_ok=True)


def keep_write_ahead(path: Path) -> None:
    """Saves a copy of the write-ahead file if SQLite no longer finds entries that were reported as durable.

    Call this before any write: SQLite ignores the frames after a damaged frame, and then overwrites them.
    """
    note, file = path.with_name(_RELIED_NAME), path.with_name(f"{path.name}-wal")
    if not (note.exists() and file.exists() and path.exists()):
        return
    written, index = note.read_bytes(), 0
    relied = int(written) if written.isdigit() else MAX_INTEGER
    with suppress(DamagedFileError), refusing_damage(), closing(open_to_read(path)) as connection:
        index = read_extent(connection).index
    if index < relied:
        kept = path.with_name(f"damaged-{note.stat().st_mtime_ns}-{index}-{relied}.wal")
        with replacing(kept) as draft:
            shutil.copyfile(file, draft)
        end_reliance(path)


def leave_to_operator(folder: Path, span: Span) -> None:
    """Exempts damaged files from automatic deletion if they lost log entries within `span`."""
    # The lost entries may never be restored, so only the operator may decide to delete these files.
    for path in sorted(folder.glob("damaged-*.sqlite")):
        if (named := _NAME.fullmatch(path.name)) and max(span.after, int(named[2])) < min(span.up_to, int(named[3])):
            move(path, f"{named[1]}-{UNKNOWN}")
            sync_names(folder)


def _is_restored(lost: Span, store: Store) -> bool:
    """Whether the store has the `lost` entries again, or at least their totals if retention has deleted them."""
    extent = store.extent
    has_totals = lost.after >= min(lost.up_to, extent.removed_up_to) or store.has_whole_retained_totals
    return has_totals and lost.up_to <= extent.index and without(extent.gaps, lost) == extent.gaps


def delete_restored(folder: Path, store: Store) -> list[Path]:
    """Deletes the damaged files whose data is restored, and returns the others. The store must have caught up."""
    kept = []
    for path in sorted(folder.glob("damaged-*")):
        named = _NAME.fullmatch(path.name)
        if named and _is_restored(Span(int(named[2]), int(named[3])), store) and store.file.checkpoint():
            delete(path)
        elif named or path.name.endswith(UNKNOWN):
            kept.append(path)
    return kept
