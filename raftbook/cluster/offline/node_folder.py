"""Finds the folder of a node, and reads its files, even while the node writes them."""

import contextlib
import os
from collections.abc import Callable
from pathlib import Path
from typing import Final, NamedTuple

from raftbook.basics.systems import BINARY, read_at
from raftbook.cluster.replication.storage.log_segments import is_segment_name
from raftbook.errors import DataFolderError, StorageError

MANIFEST_NAME: Final = "backup.json"
UNFINISHED_NAME: Final = "backup.unfinished"
RESTORING_NAME: Final = "restore.unfinished"


def has_files(folder: Path) -> bool:
    """Whether `folder` exists, and is not an empty folder. A new volume counts as empty. Raises OSError."""
    return folder.exists() and (not folder.is_dir() or any(own_entries(folder)))


def own_entries(folder: Path) -> list[Path]:
    """Lists a folder, without the `lost+found` of a volume."""
    return [one for one in folder.iterdir() if one.name != "lost+found"]


def refuse_backup(folder: Path) -> None:
    """Raises DataFolderError if no node may use `folder`: it is a backup, is within one, or is half restored.

    Call it before the folder is locked, since that adds a file.
    """
    for place in (folder, folder.parent):
        if any(os.path.lexists(place / name) for name in (MANIFEST_NAME, UNFINISHED_NAME)):
            raise DataFolderError(
                f"{place} is a backup, and a node that ran from it would have forgotten what it confirmed since then; "
                f"make a node's folder from it with `raftbook restore {place}`"
            )
    if os.path.lexists(folder / RESTORING_NAME):
        raise DataFolderError(
            f"the restore into {folder} was not finished; remove it, and run `raftbook restore` again"
        )


def steps_after_rescue(own: Path, saved: Path) -> str:
    """Says how to go on with the folder in which a sole voter has saved its state."""
    return (
        f"{saved} has the state that this node saved when it lost its files, with all accepted orders and payments. "
        f"To go on with it, move {own} away, give the saved folder that name, move the old subfolder `history` into "
        "it if that is left, and start the node. The history may lack the last entries"
    )


def refuse_beside_rescued(folder: Path) -> None:
    """Raises DataFolderError if the node has saved its state beside `folder`. A log in `folder` may lack its end."""
    own = folder.resolve()
    if saved := sorted(own.parent.glob(f"{own.name}.rescued-*Z")):
        older = f". Move these older folders elsewhere too: {', '.join(map(str, saved[:-1]))}" if saved[1:] else ""
        raise DataFolderError(
            f"{steps_after_rescue(own, saved[-1])}. To give up that state instead, move the saved folder out of "
            f"{own.parent}{older}"
        )


def find_node_folder(data_dir: Path) -> Path:
    """Returns `data_dir` if it holds a log, or else its only subfolder that does.

    Raises:
        DataFolderError: `data_dir` does not exist, or no subfolder or several hold a log.
        StorageError: it cannot be read.
    """
    if not data_dir.is_dir():
        raise DataFolderError(
            f"there is no folder {data_dir}; give the folder of a node, such as data/n1, with --data-dir"
        )
    try:
        if holds_a_log(data_dir):
            return data_dir
        held = sorted(one for one in own_entries(data_dir) if one.is_dir() and holds_a_log(one))
    except OSError as error:
        raise StorageError(
            f"cannot read {error.filename or data_dir}: {error.strerror}; check that you have permission to read it"
        ) from error
    if not held:
        raise DataFolderError(
            f"neither {data_dir} nor a folder in it holds the log of a node (files named log-…); give the "
            "folder of a node, such as data/n1, with --data-dir"
        )
    if len(held) > 1:
        names = ", ".join(folder.name for folder in held)
        raise DataFolderError(
            f"{data_dir} holds the folders of several nodes ({names}); choose one: --data-dir {held[0]}"
        )
    return held[0]


def holds_a_log(folder: Path) -> bool:
    with os.scandir(folder) as entries:
        return any(is_segment_name(entry.name) for entry in entries)


_OPENING_ATTEMPTS: Final = 50
"""The limit on attempts to open all files while the node changes them.

That is plenty: opening takes microseconds, and new segments and snapshots appear only every few seconds.
"""


_SEARCHED_AT_ONCE: Final = 64 * 1024


def where_zeros_begin(descriptor: int, size_bytes: int) -> int:
    """Returns the offset of a file's trailing zeros.

    It searches backwards while the node writes forwards, so all bytes before the result are already written.
    """
    end = size_bytes
    while end > 0:
        start = max(0, end - _SEARCHED_AT_ONCE)
        if written := read_at(descriptor, end - start, start).rstrip(b"\0"):
            return start + len(written)
        end = start
    return 0


class _OpenFile(NamedTuple):
    descriptor: int
    size_bytes: int
    written_bytes: int
    """The offset at which the trailing zeros began when the file was opened."""


class ReadOnlyDisk:
    """A ReadableDisk with the files of `folder` whose names are `wanted`, as they are at one moment.

    All files are opened at the start, and their lengths are recorded. A running node cannot change this view
    afterwards. Appended bytes lie beyond the recorded length, and a removed or replaced file stays readable through its
    descriptor.

    A node also overwrites the zeros at the end of its log, from front to back. So the offset of those zeros is recorded
    too, and from there on the file reads as zeros. Otherwise a reader could find a hole before newer records.

    When all files are open, the folder is listed again. If its names have changed, all files are opened again.

    Nothing is created, locked or written, so the file system may be read-only. `close` closes the files. Safe for
    concurrent use.
    """

    def __init__(self, folder: Path | str, wanted: Callable[[str], bool]) -> None:
        """Opens the files.

        Raises:
            StorageError: the folder or a file in it cannot be read, or its names keep changing.
        """
        self._folder = Path(folder)
        self._wanted = wanted
        self._files: dict[str, _OpenFile] = {}
        try:
            for _ in range(_OPENING_ATTEMPTS):
                names = self._list()
                if self._open_all(names) and self._list() == names:
                    return
                self.close()
        except OSError as error:
            self.close()
            raise self._refusal(error) from error
        raise StorageError(f"the files in {folder} change too fast to be read together; read a copy of the folder")

    def path(self, name: str) -> str:
        return str(self._folder / name)

    def names(self) -> list[str]:
        return list(self._files)

    def size(self, name: str) -> int:
        return self._files[name].size_bytes

    def read(self, name: str, offset: int = 0, size_bytes: int | None = None) -> bytes:
        descriptor, noted_bytes, written_bytes = self._files[name]
        end = noted_bytes if size_bytes is None else min(noted_bytes, offset + size_bytes)
        pieces = []
        try:
            while offset < (stop := min(end, written_bytes)) and (piece := read_at(descriptor, stop - offset, offset)):
                pieces.append(piece)
                offset += len(piece)
        except OSError as error:
            raise self._refusal(error, name) from error
        if written_bytes <= offset < end:
            pieces.append(bytes(end - offset))
        return pieces[0] if len(pieces) == 1 else b"".join(pieces)

    def close(self) -> None:
        while self._files:
            _, file = self._files.popitem()
            os.close(file.descriptor)

    def _list(self) -> list[str]:
        with os.scandir(self._folder) as found:
            return sorted(entry.name for entry in found if self._wanted(entry.name) and entry.is_file())

    def _open_all(self, names: list[str]) -> bool:
        """Opens the files, and notes their sizes. Returns False if one was removed since it was listed."""
        with contextlib.suppress(FileNotFoundError):
            for name in names:
                descriptor = os.open(self._folder / name, os.O_RDONLY | BINARY)
                # Register the file at once, so that it is closed if reading fails.
                self._files[name] = _OpenFile(descriptor, 0, 0)
                size_bytes = os.fstat(descriptor).st_size
                self._files[name] = _OpenFile(descriptor, size_bytes, where_zeros_begin(descriptor, size_bytes))
            return True
        return False

    def _refusal(self, error: OSError, name: str = "") -> StorageError:
        place = error.filename or self._folder / name
        return StorageError(
            f"cannot read {place}: {error.strerror}; check that it exists and that you have permission to read it"
        )
