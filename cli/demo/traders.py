"""Clients that submit order flow, and repeat each command until it has a definite answer."""

from __future__ import annotations

import asyncio
import itertools
import time
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Final, NamedTuple, Self

from raftbook.errors import OutcomeUnknownError, ProblemError, UnreachableError
from raftbook.vocabulary.commands import Command, NewOrder

if TYPE_CHECKING:
    from raftbook.client import RaftbookClient

BATCH: Final = 100
SUBMIT_WAIT_S: Final = 2.0
RETRY_PAUSE_S: Final = 0.05
CATCH_UP_S: Final = 1.0
"""After a pause, a trader makes up for at most this much time. Otherwise a suspension would end in a flood."""


class Trader:
    """One client: submits `flow` batch by batch, in order, at `node_id` as long as that node answers.

    When it does not, everything unanswered goes to the next node under the same client order ids. `commands_per_s`
    bounds its rate, `batch` the commands in a request.
    """

    def __init__(
        self,
        node_id: str,
        clients: Mapping[str, RaftbookClient],
        flow: Iterator[Command],
        ledger: Ledger,
        commands_per_s: float,
        batch: int = BATCH,
    ) -> None:
        self.home = node_id
        self.node_id = node_id
        self._clients = clients
        self._flow = flow
        self._ledger = ledger
        self._commands_per_s = commands_per_s
        self._batch = batch
        self._between_batches = asyncio.Lock()

    async def run(self, stop: asyncio.Event) -> None:
        """Submits until `stop` is set or the flow ends. Returns when every command has an answer."""
        due_at = time.monotonic()
        while not stop.is_set() and (batch := list(itertools.islice(self._flow, self._batch))):
            async with self._between_batches:
                self._ledger.submit(batch)
                await self._deliver(batch)
            now = time.monotonic()
            due_at = max(due_at + len(batch) / self._commands_per_s, now - CATCH_UP_S)
            await asyncio.sleep(max(0.0, due_at - now))

    async def leave(self, node_id: str) -> None:
        """Moves to another node between two batches, so that nothing is unanswered when `node_id` stops."""
        async with self._between_batches:
            if self.node_id == node_id:
                self._move_on()

    async def _deliver(self, batch: list[Command]) -> None:
        """Returns when each command of `batch` has a definite answer."""
        left = batch
        while left:
            try:
                left = await self._submit(left)
            except (UnreachableError, OutcomeUnknownError, ProblemError) as error:
                if isinstance(error, ProblemError) and error.status < 429 and error.code != "request_timeout":
                    raise  # The commands are not valid, so every node would refuse them.
                self._ledger.resubmitted += len(left)
                self._move_on()
                await asyncio.sleep(RETRY_PAUSE_S)

    async def _submit(self, commands: list[Command]) -> list[Command]:
        """Submits at the current node, notes the definite reports, and waits for the pending ones.

        Returns the commands to submit again, because their node failed while they were pending.
        """
        client = self._clients[self.node_id]
        reports = await client.submit_once(commands, wait_s=SUBMIT_WAIT_S)
        while True:
            now = time.monotonic()
            pending = [(c, r) for c, r in zip(commands, reports, strict=True) if r["status"] == "pending"]
            for command, report in zip(commands, reports, strict=True):
                if report["status"] != "pending":
                    self._ledger.answer(command, report, now)
            if not pending:
                return []
            commands = [command for command, _ in pending]
            first = pending[0][1]
            try:
                origin, sequence = str(first["origin"]), int(first["origin_sequence"] or 0)
                reports = await client.collect(origin, sequence, len(pending), wait_s=SUBMIT_WAIT_S)
            except (UnreachableError, ProblemError):
                self._ledger.resubmitted += len(commands)
                self._move_on()
                return commands

    def _move_on(self) -> None:
        nodes = list(self._clients)
        self.node_id = nodes[(nodes.index(self.node_id) + 1) % len(nodes)]


OrderName = tuple[str, str]
"""(account, client order id)"""


class Answer(NamedTuple):
    """A definite report as a client got it. (`origin`, `sequence`) identifies the submission.

    `order` names the new order; None for any other command.
    """

    origin: str
    sequence: int
    log_index: int
    is_accepted: bool
    order: OrderName | None
    order_id: int | None
    filled_quantity: str | None

    @classmethod
    def of(cls, report: Mapping[str, Any], name: OrderName | None = None) -> Self:
        order, is_accepted = report["order"] or {}, report["status"] == "accepted"
        place = (report["origin"], report["origin_sequence"], report["log_index"])
        return cls(*place, is_accepted, name, order.get("order_id"), order.get("filled_quantity"))


class Ledger:
    """What all clients submitted and were told. Without `keeps_answers` it only counts, which bounds its memory."""

    def __init__(self, *, keeps_answers: bool = True) -> None:
        self._keeps_answers = keeps_answers
        self.submitted_orders: set[OrderName] = set()
        self.answers: list[Answer] = []
        self.commands = 0
        self.trades = 0
        self.resubmitted = 0
        self.outcomes: Counter[str] = Counter()
        self.last_index = 0
        self.growth_times: list[float] = []
        """The times of answers with a higher log index than any before, ascending. Clients see commits in this way."""

    def submit(self, commands: Sequence[Command]) -> None:
        self.commands += len(commands)
        if not self._keeps_answers:
            return
        self.submitted_orders.update(
            (command.account, command.client_order_id) for command in commands if isinstance(command, NewOrder)
        )

    def answer(self, command: Command, report: Mapping[str, Any], at: float) -> None:
        """A definite report came back at time `at` (seconds, monotonic)."""
        events = report["events"]
        self.outcomes[report["status"]] += 1
        self.trades += sum(event["event"] == "trade" for event in events)
        if not self._keeps_answers:
            return
        name = (command.account, command.client_order_id) if isinstance(command, NewOrder) else None
        self.answers.append(Answer.of(report, name))
        if report["log_index"] > self.last_index:
            self.last_index = report["log_index"]
            self.growth_times.append(at)

    def longest_gap_s(self, start: float, end: float) -> float:
        """The longest time between two successive commits, if it overlaps the time from `start` to `end`."""
        gaps = [
            after - before
            for before, after in zip(self.growth_times, self.growth_times[1:], strict=False)
            if before < end and after > start
        ]
        return max(gaps, default=0.0)
