"""The history of each simulated node: it outlives restarts, gets what it misses from others, and all tell the same."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable
from functools import partial
from typing import Any, Final

from raftbook.records.history.questions import Find, FindCandles, FindItems, Query
from raftbook.records.history.search.answering import answer
from raftbook.records.history.selection import items_of
from raftbook.records.history.store import Store, decompress
from raftbook.vocabulary.execution import EntryResult

_QUESTIONS: Final[tuple[Query, ...]] = (
    *(Find(what, 100_000) for what in ("trades", "fills", "orders", "transfers", "settlements")),
    FindCandles("ACME", "1m", 1_000),
)


class Pasts:
    """What the process of a node's history would have, if it were always up to date."""

    def __init__(self) -> None:
        self._stores: defaultdict[str, Store] = defaultdict(partial(Store, ":memory:"))
        self._told: dict[str, int] = {}
        """By node: up to where its present process has told everything."""

    def wiped(self, node_id: str) -> None:
        if node_id in self._stores:
            self._stores.pop(node_id).close()

    def state_reached(self, node_id: str, index: int) -> None:
        """By a start or a snapshot. What led to it is not told."""
        self._told[node_id] = index

    def entry_applied(self, node_id: str, result: EntryResult) -> None:
        index = result.log_index
        store, after = self._stores[node_id], self._told.get(node_id, 0)
        self._told[node_id] = index
        while store.index < after:
            self._supply(store, after)
        if index > store.index:
            store.add(index, items_of(result.events, result.event_count, result.filled, result.filled_count))
            store.pack()

    def _supply(self, store: Store, up_to: int) -> None:
        """From the node that knows most, as a leader that sent a snapshot does."""
        other = max(self._stores.values(), key=lambda other: other.index)
        items = _answered(other, FindItems(store.index, up_to, len(store.begun)))
        has_more = items.through > store.index or items.item_count > 0  # A large entry takes several pages.
        assert has_more, f"nobody knows what came after {store.index}, up to {up_to}"
        store.add_page(items.through, decompress(items.items, items.item_count))

    def differences(self, node_ids: Iterable[str]) -> list[str]:
        """The nodes that tell another past than the first one."""
        answers = {node_id: [_answered(self._stores[node_id], one) for one in _QUESTIONS] for node_id in node_ids}
        first = next(iter(answers.values()))
        return [node_id for node_id, found in answers.items() if found != first]

    def close(self) -> None:
        for node_id in list(self._stores):
            self.wiped(node_id)


def _answered(store: Store, question: Query) -> Any:
    steps = answer(store.connect(), question)
    while True:
        try:
            next(steps)
        except StopIteration as end:
            return end.value
