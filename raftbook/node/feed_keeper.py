"""The feed on a node: it follows the replicated state, and tells those who deliver it when there is something new.

Listeners hear of an execution in the second turn of the loop after it. Those who wait for their reports continue in
that turn as well (the first one goes to `asyncio.wait`), and are answered first. Listeners hear of all new entries at
once. Entries are still folded one by one: see raftbook/feed.

Under load, entries are folded as they are applied: then the node's loop counts the time for it, and applies less in a
turn.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from raftbook.feed import Feed
from raftbook.feed.symbol_feed import SymbolFeed
from raftbook.state_machine import StateMachine
from raftbook.vocabulary.execution import EntryResult

MOST_WAITING: Final = 256
"""So many executions may wait to be folded; that takes 2 to 4 ms."""


class FeedKeeper:
    """It hears what a ReplicaObserver does, and belongs to the node's loop."""

    def __init__(
        self, state: Callable[[], StateMachine], *, events_kept: int, run: Callable[[Callable[[], None]], None]
    ) -> None:
        """`state` gives the replicated state as it is now; `run` calls, and halts the node on what that raises."""
        self._state = state
        self._run = run
        machine = state()
        self._feed = Feed(machine.exchange, machine.index, events_kept=events_kept)
        self._prepared: tuple[StateMachine, dict[str, SymbolFeed]] | None = None
        self._waiting: list[tuple[int, EntryResult | None]] = []
        self._waiting_count = 0
        self._executed: EntryResult | None = None
        self._listeners: list[Callable[[], None]] = []
        self._is_scheduled = False

    @property
    def feed(self) -> Feed:
        """It holds all that is applied."""
        self._catch_up()
        return self._feed

    def listen(self, listener: Callable[[], None]) -> None:
        """`listener` is called when there is something new, once for all that came in two turns of the loop."""
        self._listeners.append(listener)

    # What the log tells.

    def executed(self, result: EntryResult) -> None:
        self._executed = result
        self._waiting_count += len(result)

    def applied(self, index: int) -> None:
        self._waiting.append((index, self._executed))
        self._executed = None
        if self._waiting_count > MOST_WAITING:
            self._catch_up()
        if self._prepared is not None and self._prepared[0].index <= index:
            self._prepared = None  # The log has come as far by itself: that state is not taken in.
        self._schedule()

    def decoded(self, state: StateMachine) -> None:
        """In another thread: to build the feed of a million orders on the loop would hold it for seconds."""
        self._prepared = state, self._feed.prepare(state.exchange)

    def restored(self) -> None:
        self._waiting.clear()
        self._waiting_count = 0
        machine = self._state()
        prepared, self._prepared = self._prepared, None
        symbols = prepared[1] if prepared is not None and prepared[0] is machine else None
        self._feed.restore(machine.exchange, machine.index, symbols)
        self._schedule()

    def _schedule(self) -> None:
        if not self._is_scheduled:
            self._is_scheduled = True
            asyncio.get_running_loop().call_soon(self._wait_a_turn)

    def _wait_a_turn(self) -> None:
        asyncio.get_running_loop().call_soon(self._run, self._tell)

    def _tell(self) -> None:
        self._is_scheduled = False
        self._catch_up()
        for listener in self._listeners:
            listener()

    def _catch_up(self) -> None:
        waiting, self._waiting = self._waiting, []
        self._waiting_count = 0
        for index, result in waiting:
            if result is None:
                self._feed.advance(index)
            else:
                self._feed.apply(result)
