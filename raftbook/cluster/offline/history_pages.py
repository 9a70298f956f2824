"""A child process that rebuilds a missing part of a node's history by replaying the node's own log.

The node sends `Missing` requests over a socket. The process answers each with `Items`, or with an error text.
"""

import sys
from bisect import bisect_right
from contextlib import suppress
from pathlib import Path
from typing import Final

import msgspec

from raftbook.basics.child_processes import leave_signals_to_parent, yield_to_parent
from raftbook.basics.garbage_collector import tune_garbage_collector
from raftbook.basics.systems import parent_connection
from raftbook.cluster.offline.stored_node import StoredNode
from raftbook.records.history.blocks import compress
from raftbook.records.history.items import log_index_of
from raftbook.records.history.lookups import Items
from raftbook.records.history.search.copies import PAGE_ITEMS
from raftbook.records.history.selection import items_of_entry
from raftbook.records.history.worker.messages import Frames, Missing, frame
from raftbook.security.logs import cause_of
from raftbook.state_machine import StateMachine

_READ_BYTES: Final = 4096


class HistoryPages:
    """Builds pages of history from the log, in the form that a peer would send. Consecutive pages share one replay."""

    def __init__(self, node: StoredNode) -> None:
        self._node = node
        self._state: StateMachine | None = None
        self._after = 0
        self._items: list[bytes] = []
        """The history records produced by the entries after log index `_after`, up to the index of `_state`."""

    def page(self, missing: Missing, max_items: int = PAGE_ITEMS) -> Items:
        """Returns one page of the `missing` range, which must be committed. Raises as `StoredNode.replay` does."""
        after, up_to, items = missing.after, missing.up_to, self._items
        begin = min((low for low, high in self._node.rebuildable_indexes() if high >= up_to), default=0)
        if begin > after:
            return Items(begin + 1, min(begin, up_to), 0, compress([]))
        if self._state is None or after < self._after:
            self._state = self._node.replay(up_to, after=after).state
            items.clear()
        self._after, end = after, missing.offset + max_items
        del items[: bisect_right(items, after, key=log_index_of)]
        while self._state.index < up_to and len(items) <= end:
            items += self._execute_next(self._state)
        wanted = bisect_right(items, up_to, key=log_index_of)
        found = items[missing.offset : min(end, wanted)]
        return Items(0, log_index_of(items[end]) - 1 if wanted > end else up_to, len(found), compress(found))

    def _execute_next(self, state: StateMachine) -> list[bytes]:
        (entry,) = self._node.entries(state.index + 1, state.index + 1)
        if (payload := entry.payload) is None:
            state.advance(entry.log_index, entry.voters, entry.cluster_id)
            return []
        done = state.apply(entry.log_index, payload)
        return [] if entry.log_index <= self._after else items_of_entry(done, state.exchange.feature_level)


def main() -> None:
    """Answers requests until the socket closes. The first argument of the process is the node's folder."""
    yield_to_parent()
    leave_signals_to_parent()
    tune_garbage_collector()
    frames, pages = Frames(), None
    with parent_connection() as connection, suppress(ConnectionError):
        while data := connection.recv(_READ_BYTES):
            for body in frames.feed(data):
                try:
                    pages = pages or HistoryPages(StoredNode.open(Path(sys.argv[1])))
                    answer = frame(pages.page(msgspec.msgpack.decode(body, type=Missing)))
                except Exception as error:  # noqa: BLE001 (the node reports it, whatever it is)
                    answer = frame(cause_of(error))
                connection.sendall(answer)


if __name__ == "__main__":
    main()
