"""Keeps the index of references open and current, and answers the node's searches in it.

Payments wait for these searches. So each is answered as soon as it arrives, unless the index is behind.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

import msgspec

from raftbook.records.history.lookups import FindReferences
from raftbook.records.history.references.index import IndexFailedError, ReferenceIndex, delete_index
from raftbook.records.history.store import Store
from raftbook.records.history.worker.messages import Answered, Settings, encode

REFERENCES_NAME: Final = "references.sqlite"
_PAUSE_S: Final = 1.0
"""The pause after the index has caught up, or has failed."""


class ReferenceSearches:
    """`report` gets the cause of each failure, and an empty text when the index has caught up."""

    def __init__(
        self,
        settings: Settings,
        send: Callable[[Answered], None],
        report: Callable[[str], None],
        clock: Callable[[], float],
    ) -> None:
        self._path, self._is_durable = Path(settings.folder) / REFERENCES_NAME, settings.is_durable
        self._send, self._report, self._clock = send, report, clock
        self.waiting: dict[int, FindReferences] = {}
        self._index: ReferenceIndex | None = None
        self._failed_at = self._idle_at = -_PAUSE_S

    def close(self) -> None:
        """Call it whenever the history is closed, or loses its end."""
        if self._index is not None:
            self._index.close()
        self._index = None

    def delete(self) -> None:
        self.close()
        delete_index(self._path)

    def work(self, store: Store) -> bool:
        """Runs one step of the index, and answers what it can. Returns whether there may be more to do."""
        now, is_busy = self._clock(), False
        if now >= self._failed_at + _PAUSE_S and (self.waiting or now >= self._idle_at + _PAUSE_S):
            with self._reporting():
                is_busy = self._opened(store).step()
                if not is_busy:
                    self._idle_at = now
                    self._report("")
            self.answer()
        return is_busy

    def answer(self) -> None:
        with self._reporting():
            for number, question in [*self.waiting.items()]:
                if self._index is not None and (found := self._index.find(question)) is not None:
                    self._send(Answered(number, msgspec.Raw(encode(found))))
                    del self.waiting[number]

    def secure(self, store: Store, log_index: int) -> None:
        """Runs before retention. If it fails, as on a full disk, retention goes on, and the index gets a hole."""
        if self._clock() >= self._failed_at + _PAUSE_S:
            with self._reporting():
                self._opened(store).secure(log_index)

    def _opened(self, store: Store) -> ReferenceIndex:
        self._index = self._index or ReferenceIndex(store, self._path, is_durable=self._is_durable)
        return self._index

    @contextmanager
    def _reporting(self) -> Iterator[None]:
        try:
            yield
        except IndexFailedError as error:
            self.close()
            self._failed_at = self._clock()
            self._report(str(error))
        except BaseException:
            self.close()  # The history has failed in the middle of a step.
            raise
