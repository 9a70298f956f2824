"""The SQLite file of a history: its connection, its write-ahead file, and the disk space that they take."""

import sqlite3
from pathlib import Path
from typing import Final
from urllib.parse import quote

from raftbook.records.history import checksums
from raftbook.records.history.checksums import Database

CHECKPOINT_BYTES: Final = 32 << 20
"""The write-ahead size that triggers a checkpoint. Each checkpoint's fsync competes with the Raft log for the disk."""
MOST_WRITE_AHEAD_BYTES: Final = 256 << 20
WRITE_AHEAD_SHARE: Final = 4
"""The write-ahead file gets at most a quarter of the history's size limit."""
_PAGE_BYTES: Final = 8_192
"""SQLite's page size. A block takes about 2,000 bytes, so smaller pages would leave much of each page unused."""
VERSION: Final = 1
_CACHE_KIB: Final = 16_384
_BUSY_MS: Final = 1_000
_INCREMENTAL: Final = 2
"""The value of `auto_vacuum` in a file that can give free pages back to the disk."""


def write_ahead_bytes(max_bytes: int) -> int:
    return min(MOST_WRITE_AHEAD_BYTES, max_bytes // WRITE_AHEAD_SHARE)


def database_share(max_bytes: int, *, has_large_blocks: bool) -> int:
    """Returns how much of `max_bytes` the database file may use. The rest is for SQLite's write-ahead file."""
    # A file that still has an earlier release's large blocks may use the whole limit.
    return max_bytes if has_large_blocks else max_bytes - write_ahead_bytes(max_bytes)


def size_of(connection: sqlite3.Connection) -> int:
    """Returns the bytes in use in the file, not counting its free pages."""
    names = ("page_count", "freelist_count", "page_size")
    pages, spare, page_bytes = (connection.execute(f"PRAGMA {name}").fetchone()[0] for name in names)
    return int((pages - spare) * page_bytes)


def open_to_read(path: Path | str) -> Database:
    name = quote(bytes(Path(path)), safe="")  # Quote slashes too: after two of them, SQLite would read a host.
    return sqlite3.connect(f"file:{name}?mode=ro", uri=True, isolation_level=None, factory=Database)


class SqliteFile:
    """The writer's connection. It knows nothing of the tables."""

    def __init__(self, path: Path | str, *, is_durable: bool) -> None:
        self.path = str(path)
        self.is_in_memory = self.path == ":memory:"
        self._is_durable = is_durable
        # Only one thread uses the connection at a time, but not always the thread that opened it.
        self.connection = sqlite3.connect(
            self.path,
            isolation_level=None,
            timeout=_BUSY_MS / 1000,
            cached_statements=256,
            check_same_thread=False,
            factory=Database,
        )

    def configure(self, checkpoint_bytes: int, like: SqliteFile | None) -> None:
        """Refuses a file of a later release, and sets SQLite's options. A new file gets the page size of `like`."""
        connection, version = self.connection, self.pragma("user_version")
        if version not in (0, VERSION):
            raise sqlite3.OperationalError(
                f"this release does not know version {version} of the history; upgrade again, or move the file away "
                "to get the history from other nodes"
            )
        checksums.read_seal(connection)
        connection.create_function("checksum", -1, checksums.checksum)
        connection.execute("PRAGMA fullfsync=ON")  # On macOS, a plain sync stops at the disk's cache.
        page_bytes = _PAGE_BYTES if like is None else like.page_bytes
        connection.execute(f"PRAGMA page_size={page_bytes}")  # This has no effect on an existing file.
        connection.executescript(
            f"PRAGMA auto_vacuum={_INCREMENTAL}; PRAGMA journal_mode=WAL; PRAGMA secure_delete=OFF;"
            "PRAGMA temp_store=MEMORY; PRAGMA cell_size_check=ON;"
            f"PRAGMA synchronous={'NORMAL' if self._is_durable else 'OFF'}; PRAGMA cache_size=-{_CACHE_KIB};"
            f"PRAGMA wal_autocheckpoint={checkpoint_bytes // self.page_bytes};"
            f"PRAGMA journal_size_limit={checkpoint_bytes};"
        )

    def pragma(self, name: str) -> int:
        (figure,) = self.connection.execute(f"PRAGMA {name}").fetchone()
        return int(figure)

    def size_bytes(self) -> int:
        return size_of(self.connection)

    def file_bytes(self) -> int:
        return self.pragma("page_count") * self.page_bytes

    @property
    def page_bytes(self) -> int:
        return self.pragma("page_size")

    def spare_pages(self) -> int:
        return self.pragma("freelist_count")

    @property
    def can_shrink(self) -> bool:
        """Whether the file supports incremental vacuum. Files created by earlier releases do not."""
        return self.pragma("auto_vacuum") == _INCREMENTAL

    def shrink(self, pages: int) -> None:
        """Returns up to `pages` free pages to the file system. The file gets shorter at the next checkpoint."""
        self.connection.executescript(f"PRAGMA incremental_vacuum({pages})")

    def sync(self) -> None:
        if self._is_durable:
            # Sync by committing once with synchronous=FULL, which also syncs all earlier commits. Unlike a checkpoint,
            # this does not wait for running searches.
            self.connection.executescript(
                f"PRAGMA synchronous=FULL; PRAGMA user_version={VERSION}; PRAGMA synchronous=NORMAL;"
            )

    def checkpoint(self) -> bool:
        """Checkpoints SQLite's write-ahead file without waiting. Returns False if a reader blocks the checkpoint.

        Until a checkpoint, one damaged frame in that file makes SQLite drop all later commits.
        """
        try:
            self.connection.execute("PRAGMA busy_timeout=0")
            return not self.connection.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchone()[0]
        finally:
            self.connection.execute(f"PRAGMA busy_timeout={_BUSY_MS}")
