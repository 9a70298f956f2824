"""The history in memory, as a node of a test has it: in a file that tests can read, and with snapshots."""

import contextlib
import shutil
import tempfile
import weakref
from pathlib import Path

from raftbook.extras.sandbox.memory.history import MemoryHistory, answer_of
from raftbook.records.history.items import trade_id_of
from raftbook.records.history.selection import items_of
from raftbook.records.history.store import Store


def answered(store: Store, question):
    with contextlib.closing(store.open_reader()) as reader:
        return answer_of(reader, question)


def take_in(store: Store, index: int, told, *, has_changes=False) -> None:
    store.add(index, items_of(told.events, told.event_count, told.filled, told.filled_count, has_changes=has_changes))


def _temporary_store() -> Store:
    folder = tempfile.mkdtemp()
    store = Store(Path(folder) / "history.sqlite", is_durable=False)
    weakref.finalize(store, shutil.rmtree, folder)
    weakref.finalize(store, store._connection.close)  # Tests read it after their node has stopped.
    return store


class DirectHistory(MemoryHistory):
    """It has what NodeService calls of a HistoryClient."""

    footprint = None
    has_unsettled_references = False

    def __init__(self, _settings=None, state=None, _agreed_time=None, _jobs=None) -> None:
        super().__init__(state, _temporary_store)

    @property
    def has_gaps(self) -> bool:
        return bool(self.store.extent.gaps)

    def start(self, _on_missing) -> None:
        pass

    async def stop(self) -> None:
        pass

    def has_synced(self, _index: int) -> bool:
        return True

    def restored(self) -> None:
        """As a node that no other one can help: it has the latest trades."""
        state = self._state()
        trades = sorted((trade for book in state.exchange.books.values() for trade in book.trades), key=trade_id_of)
        self.store.skip(state.index, trades)
