"""The history without its process: a store in the test's own, which answers at once."""

from __future__ import annotations

import contextlib
import shutil
import tempfile
import weakref
from pathlib import Path

from raftbook.history.items import trade_id_of
from raftbook.history.questions import answer
from raftbook.history.selection import items_of
from raftbook.history.store import Store


def answered(store: Store, question):
    with contextlib.closing(store.connect()) as connection:
        steps = answer(connection, question)
        while True:
            try:
                next(steps)
            except StopIteration as end:
                return end.value


def take_in(store: Store, index: int, told) -> None:
    store.add(index, items_of(told.events, told.event_count, told.filled, told.filled_count))


class DirectHistory:
    """Stands where a node has its HistoryKeeper."""

    def __init__(self) -> None:
        folder = tempfile.mkdtemp()
        weakref.finalize(self, shutil.rmtree, folder)
        self.store = Store(Path(folder) / "history.sqlite", is_durable=False)

    async def ask(self, question, kind, *, timeout_s):
        found = answered(self.store, question)
        assert type(found) is kind
        return found

    def restored(self, state) -> None:
        """As a node that no other one can help: it has the latest trades."""
        trades = sorted((trade for book in state.exchange.books.values() for trade in book.trades), key=trade_id_of)
        self.store.skip(state.index, trades)
