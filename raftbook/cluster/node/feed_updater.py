# Compiled with mypyc.
"""Keeps a node's feed in step with the replicated state, and notifies the listeners that deliver it.

Listeners are called two loop iterations after an execution, once for all new entries. Clients that wait for their
reports also resume in the second iteration (`asyncio.wait` uses up the first), and are answered before the listeners
run. While no listener is interested, nothing is scheduled.
"""

import asyncio
from collections.abc import Callable

from raftbook.records.feed import Feed
from raftbook.state_machine import StateMachine
from raftbook.vocabulary.execution import EntryResult


class FeedUpdater:
    """Updates `feed` with each applied entry. Use it only on the node's event loop."""

    def __init__(
        self, state: Callable[[], StateMachine], *, events_kept: int, run: Callable[[Callable[[], None]], None]
    ) -> None:
        """`state` returns the current replicated state. `run` calls a function, and halts the node if that raises."""
        self._state = state
        self._run = run
        machine = state()
        self.feed = Feed(machine.exchange, machine.index, events_kept=events_kept)
        self._listeners: list[Callable[[], None]] = []
        self._interests: list[Callable[[], bool]] = []
        self._is_scheduled = False

    def listen(self, listener: Callable[[], None], is_interested: Callable[[], bool]) -> None:
        """Register `listener` to be called after new entries. Entries within two loop iterations share one call.

        `is_interested` is called after each entry. If it returns False, `listener` may be skipped for that entry.
        """
        self._listeners.append(listener)
        self._interests.append(is_interested)

    # Callbacks from the replica (see ReplicaObserver).

    def executed(self, result: EntryResult) -> None:
        self.feed.apply(result)

    def applied(self, index: int) -> None:
        self.feed.advance(index)
        self._schedule()

    def restored(self) -> None:
        machine = self._state()
        self.feed.restore(machine.exchange, machine.index)
        self._schedule()

    def _schedule(self) -> None:
        for is_interested in self._interests:
            if not self._is_scheduled and is_interested():
                self._is_scheduled = True
                asyncio.get_running_loop().call_soon(self._wait_one_iteration)

    def _wait_one_iteration(self) -> None:
        asyncio.get_running_loop().call_soon(self._run, self._tell)

    def _tell(self) -> None:
        self._is_scheduled = False
        for listener in self._listeners:
            listener()
