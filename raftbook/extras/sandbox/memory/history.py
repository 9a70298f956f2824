"""The history database of an in-memory exchange. It runs in the caller's thread, and answers at once."""

from collections.abc import Callable
from functools import partial
from typing import Final

import msgspec

from raftbook.errors import NotReadyError
from raftbook.records.history.items import CHANGES_LEVEL
from raftbook.records.history.lookups import Query, ReferenceQuery
from raftbook.records.history.money.terms import TermGroups, TermsCache, look_up_terms
from raftbook.records.history.references.index import ReferenceIndex
from raftbook.records.history.search.answering import answer
from raftbook.records.history.search.scan import result_of
from raftbook.records.history.selection import items_of, runs_of
from raftbook.records.history.store import Reader, Store
from raftbook.state_machine import StateMachine
from raftbook.vocabulary.execution import EntryResult

_MOST_WAITING_BYTES: Final = 1 << 20
"""Events are buffered until a query comes, or until they reach this size. The store is much faster in batches."""
_BYTES_OF_RESULT: Final = 64
"""Each entry counts as this much more, so that entries without events do not pile up."""


def answer_of(reader: Reader, question: Query) -> object:
    """Runs a history query to completion, and returns its result."""
    return result_of(answer(reader, question))


def _terms_in(state: Callable[[], StateMachine], symbols: list[str]) -> TermGroups:
    return look_up_terms(symbols, state().exchange.instruments, state().exchange.assets)


class MemoryHistory:
    """Replaces `HistoryClient`, which runs a node's history database in another process. Opens it on first use."""

    fault: str | None = None
    used_ratio = 0.0

    def __init__(
        self,
        state: Callable[[], StateMachine],
        open_store: Callable[[], Store] = partial(Store, ":memory:", is_durable=False),  # noqa: B008 (it opens nothing)
    ) -> None:
        self._state = state
        self._open_store = open_store
        self._store: Store | None = None
        self._references: ReferenceIndex | None = None
        self._index: int | None = None
        """The log index up to which the store has to catch up."""
        self._results: list[EntryResult] = []
        """The newest entries. Their items are selected together, which is much faster than one entry at a time."""
        self._has_changes = False
        self._items: list[bytes] = []
        self._size_bytes = 0

    @property
    def store(self) -> Store:
        """The store, with all applied entries added."""
        return self._caught_up()

    def executed(self, result: EntryResult) -> None:
        if not self._has_changes and self._state().exchange.feature_level >= CHANGES_LEVEL:
            self._select()
            self._has_changes = True
        self._results.append(result)
        self._size_bytes += len(result.events) + _BYTES_OF_RESULT

    def _select(self) -> None:
        results, self._results = self._results, []
        events = b"".join([one.events for one in results]), sum([one.event_count for one in results])
        filled = b"".join([one.filled for one in results]), sum([one.filled_count for one in results])
        self._items += items_of(*events, *filled, has_changes=self._has_changes, entries=runs_of(results))

    def applied(self, index: int) -> None:
        self._index = index
        if self._size_bytes > _MOST_WAITING_BYTES:
            self._caught_up()

    async def ask[AnswerT](self, question: Query, kind: type[AnswerT], *, timeout_s: float) -> AnswerT:  # noqa: ARG002
        store = self._caught_up()
        if isinstance(question, ReferenceQuery):
            index = self._references = self._references or ReferenceIndex(store, None)
            while (known := index.answer(question)) is None:
                if not index.step():
                    raise NotReadyError("the history has not reached this log index")
            return msgspec.msgpack.decode(msgspec.msgpack.encode(known), type=kind)
        reader = store.open_reader()
        try:
            found = answer_of(reader, question)
        finally:
            if not store.file.is_in_memory:
                reader.close()
        assert isinstance(found, kind)
        return found

    def close(self) -> None:
        if self._references is not None:
            self._references.close()
        if self._store is not None:
            self._store.close()

    def _caught_up(self) -> Store:
        if self._store is None:
            self._store = self._open_store()
            self._store.terms = TermsCache(partial(_terms_in, self._state))
        self._select()
        if self._index is not None and self._index > self._store.index:
            self._store.add(self._index, self._items)
            self._store.upkeep.pack()
        self._index, self._items, self._size_bytes = None, [], 0
        return self._store
