"""Test traders. Each submits order flow to an API, and resends each command until it has a final response."""

import asyncio
import itertools
import math
import time
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Final

from raftbook.errors import OutcomeUnknownError
from raftbook.extras.local_cluster.interfaces import Interface
from raftbook.extras.local_cluster.ledger import Record
from raftbook.vocabulary.commands import Command

BATCH: Final = 100
RETRY_PAUSE_S: Final = 0.05
CATCH_UP_S: Final = 1.0
"""A delayed trader makes up at most this many seconds of orders, so that it cannot flood the nodes after a pause."""


@dataclass(eq=False)
class Trader:
    """Submits `flow` in batches, in order, to `node_id` for as long as that node responds.

    Otherwise it resends the unanswered commands to the next node, with the same client order ids. With `wanders`, it
    changes nodes after every batch. It raises OutcomeUnknownError if a batch takes longer than `patience_s`.
    """

    interface: Interface
    node_id: str
    flow: Iterator[Command]
    commands_per_s: float
    batch: int = BATCH
    wanders: bool = False
    patience_s: float = math.inf
    home: str = field(init=False)
    _between_batches: asyncio.Lock = field(init=False, default_factory=asyncio.Lock)

    def __post_init__(self) -> None:
        self.home = self.node_id

    async def run(self, stop: asyncio.Event) -> None:
        """Submits until `stop` is set or the flow ends. Returns when every command has an answer."""
        due_at = time.monotonic()
        while not stop.is_set() and (batch := list(itertools.islice(self.flow, self.batch))):
            async with self._between_batches:
                await self._deliver(self.interface.ledger.add(batch))
            now = time.monotonic()
            due_at = max(due_at + len(batch) / self.commands_per_s, now - CATCH_UP_S)
            await asyncio.sleep(max(0.0, due_at - now))

    async def leave(self, node_id: str) -> None:
        """Moves to another node between two batches, so that nothing is unanswered when `node_id` stops."""
        async with self._between_batches:
            if self.node_id == node_id:
                self._move_on()

    async def _deliver(self, records: list[Record]) -> None:
        deadline = time.monotonic() + self.patience_s
        while True:
            await self.interface.send(self.node_id, records)
            records = [record for record in records if not record.is_settled]
            if records or self.wanders:
                self._move_on()
            if not records:
                return
            if time.monotonic() > deadline:
                command, last = records[0].command, records[0].attempts[-3:]
                raise OutcomeUnknownError(f"no definite answer in {self.patience_s:g} s to {command}; it ends: {last}")
            await asyncio.sleep(RETRY_PAUSE_S)

    def _move_on(self) -> None:
        nodes = self.interface.cluster.node_ids
        self.node_id = nodes[(nodes.index(self.node_id) + 1) % len(nodes) if self.node_id in nodes else 0]
