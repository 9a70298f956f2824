"""Keeps the files of the history within their limits."""

from __future__ import annotations

import shutil
import time
from typing import Final

from raftbook.history.messages import Settings
from raftbook.history.store import CHECKPOINT_BYTES, Store
from raftbook.vocabulary.types import DAY_NS

_MOST_WRITE_AHEAD_BYTES: Final = 256 << 20
_WRITE_AHEAD_SHARE: Final = 4
"""The write-ahead file gets at most a quarter of the room."""
_SPARE_PAGES: Final = 256
"""So much of the file is free for what comes, if the disk has no room."""
_PAGES_AT_ONCE: Final = 256
_EXPIRE_S: Final = 60.0
"""Between two looks for what has become too old."""


class Limits:
    """The database and SQLite's write-ahead file share `most_bytes`."""

    def __init__(self, settings: Settings) -> None:
        self._settings = settings
        self.write_ahead_bytes = min(_MOST_WRITE_AHEAD_BYTES, settings.most_bytes // _WRITE_AHEAD_SHARE)
        self.checkpoint_bytes = min(CHECKPOINT_BYTES, self.write_ahead_bytes // 2)
        self.database_bytes = settings.most_bytes - self.write_ahead_bytes
        self._expires_at = 0.0

    def has_room(self, size_bytes: int = 0) -> bool:
        """Whether the disk has room for so much more."""
        return shutil.disk_usage(self._settings.folder).free >= self._settings.room_bytes + size_bytes

    def needs_copy(self, store: Store) -> bool:
        """Whether the file is too large, and only a copy of it can be smaller."""
        return not store.can_shrink and store.size_bytes() <= self.database_bytes < store.file_bytes()

    def is_full(self, store: Store) -> bool:
        return store.size_bytes() > self.database_bytes or (store.spare_pages() < _SPARE_PAGES and not self.has_room())

    def enforce(self, store: Store) -> bool:
        """Take one step towards the limits. Returns whether there was anything to do."""
        return (self.is_full(store) and store.remove_oldest()) or self._expire(store) or self._shrink(store)

    def _expire(self, store: Store) -> bool:
        """It goes by the clock of this machine, since log time stands still in a quiet market."""
        if not self._settings.keep_days or time.monotonic() < self._expires_at:
            return False
        oldest = time.time_ns() - self._settings.keep_days * DAY_NS
        if store.remove_before(oldest):
            return True
        store.remove_candles(oldest)
        self._expires_at = time.monotonic() + _EXPIRE_S
        return False

    def _shrink(self, store: Store) -> bool:
        if store.file_bytes() > self.database_bytes and store.spare_pages() and store.can_shrink:
            store.shrink(_PAGES_AT_ONCE)
            return True
        return False
