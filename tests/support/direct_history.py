"""The history without its process: a store in the test's own, which answers at once."""

from __future__ import annotations

import contextlib
import shutil
import tempfile
import weakref
from collections.abc import Callable
from pathlib import Path

from raftbook.history.items import CHANGES_LEVEL, trade_id_of
from raftbook.history.questions import answer
from raftbook.history.selection import items_of
from raftbook.history.store import Store


def answered(store: Store, question):
    with contextlib.closing(store.connect()) as reader:
        return answer_of(reader, question)


def answer_of(reader, question):
    steps = answer(reader, question)
    while True:
        try:
            next(steps)
        except StopIteration as end:
            return end.value


def take_in(store: Store, index: int, told, *, has_changes=False) -> None:
    store.add(index, items_of(told.events, told.event_count, told.filled, told.filled_count, has_changes=has_changes))


class DirectHistory:
    """Stands where a node has its HistoryKeeper. It makes its file only when a test needs it."""

    fault = None

    def __init__(self, _settings=None, state=None, _agreed_time=None) -> None:
        self._state = state
        self._store: Store | None = None
        self._result = None
        self._changes: list[Callable[[Store], None]] = []

    @property
    def store(self) -> Store:
        if self._store is None:
            folder = tempfile.mkdtemp()
            weakref.finalize(self, shutil.rmtree, folder)
            self._store = Store(Path(folder) / "history.sqlite", is_durable=False)
        changes, self._changes = self._changes, []
        for change in changes:
            change(self._store)
        return self._store

    def start(self, _on_missing) -> None:
        pass

    async def stop(self) -> None:
        pass

    def has_synced(self, _index: int) -> bool:
        return True

    async def ask(self, question, kind, *, timeout_s):
        found = answered(self.store, question)
        assert type(found) is kind
        return found

    def executed(self, result) -> None:
        self._result = result

    def applied(self, index: int) -> None:
        result, self._result = self._result, None
        if result is not None:
            has_changes = self._state().exchange.feature_level >= CHANGES_LEVEL
            self._changes.append(lambda store: take_in(store, index, result, has_changes=has_changes))
        else:
            self._changes.append(lambda store: index > store.index and store.add(index, items_of(b"", 0, b"", 0)))

    def restored(self) -> None:
        """As a node that no other one can help: it has the latest trades."""
        state = self._state()
        trades = sorted((trade for book in state.exchange.books.values() for trade in book.trades), key=trade_id_of)
        self._changes.append(lambda store, index=state.index: store.skip(index, trades))
