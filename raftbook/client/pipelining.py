"""Sends many commands in order, without waiting for each answer.

A feeder reads the input. A sender submits it in batches, one request at a time, which keeps the order. The generator
yields the reports of the oldest batch while later batches are being executed. The number of batches in flight is
limited, so a slow cluster or a slow consumer slows down the input.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import AsyncGenerator, AsyncIterable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import takewhile, zip_longest
from typing import TYPE_CHECKING, Final, Protocol

from raftbook.client.arguments import CommandLike, as_document, checked_commands, named_order_ids
from raftbook.client.submitting import advice_for, is_definite
from raftbook.client.transport.http import cause_of
from raftbook.errors import OutcomeUnknownError

if TYPE_CHECKING:
    from raftbook.client.documents import Report

_COLLECT_WAIT_S: Final = 5.0


class Submitter(Protocol):
    """What a pipeline uses of a RaftbookClient."""

    async def submit_once(self, commands: Sequence[CommandLike], *, busy_timeout_s: float) -> list[Report]: ...
    async def collect(self, origin: str, first_sequence: int, count: int, *, wait_s: float) -> list[Report]: ...


@dataclass(slots=True)
class _Batch:
    first_position: int
    commands: list[Mapping[str, object]]
    reports: list[Report] = field(default_factory=list)


def check_window(window: int, batch: int) -> None:
    if not 1 <= batch <= window:
        raise ValueError(f"batch: expected a number from 1 to window ({window}); got {batch}")


class Pipeline:
    """Sends up to `batch` commands in a request, and has up to `window` in flight. See RaftbookClient.pipeline."""

    def __init__(self, client: Submitter, *, window: int, batch: int, stall_timeout_s: float) -> None:
        check_window(window, batch)
        self._client = client
        self._batch = batch
        self._stall_timeout_s = stall_timeout_s
        self._inbox: asyncio.Queue[Mapping[str, object] | None] = asyncio.Queue(batch)
        self._room = asyncio.Semaphore(window // batch)
        self._sent: asyncio.Queue[_Batch | None] = asyncio.Queue()
        self._unanswered: deque[_Batch] = deque()

    async def run(
        self, commands: Iterable[CommandLike] | AsyncIterable[CommandLike]
    ) -> AsyncGenerator[tuple[int, Report]]:
        """Yields (position, report) in the order of `commands`."""
        feeder = asyncio.create_task(self._feed(checked_commands(commands)))
        sender = asyncio.create_task(self._send())
        try:
            while (oldest := await self._sent.get()) is not None:
                await self._settle(oldest)
                settled = self._unanswered.popleft()
                assert settled is oldest, "batches are answered in the order in which they were sent"
                self._room.release()
                for position, report in enumerate(oldest.reports, oldest.first_position):
                    yield position, report
            await sender
            await feeder
        except Exception as error:
            sender.cancel()
            if not self._unanswered:
                raise
            first = self._unanswered[0].first_position
            sent = [pair for batch in self._unanswered for pair in zip_longest(batch.commands, batch.reports)]
            answered = list(takewhile(lambda pair: pair[1] is not None and is_definite(pair[1]), sent))
            for position, (_, report) in enumerate(answered, first):
                yield position, report
            raise _outcome_unknown(first + len(answered), sent[len(answered) :], error) from error
        finally:
            feeder.cancel()
            sender.cancel()
            await asyncio.gather(feeder, sender, return_exceptions=True)

    async def _feed(self, commands: Iterable[CommandLike] | AsyncIterable[CommandLike]) -> None:
        """Puts every command into the inbox, then None, even if reading the input fails."""
        try:
            if isinstance(commands, AsyncIterable):
                async for command in commands:
                    await self._inbox.put(as_document(command))
            else:
                for command in commands:
                    await self._inbox.put(as_document(command))
        except Exception:
            await self._inbox.put(None)
            raise
        await self._inbox.put(None)

    async def _send(self) -> None:
        """Sends the commands that have arrived as one batch: a full one under load, a small one if input is slow."""
        position = 0
        try:
            while commands := await self._take():
                await self._room.acquire()
                current = _Batch(position, commands)
                position += len(commands)
                self._unanswered.append(current)
                try:
                    current.reports = await self._client.submit_once(commands, busy_timeout_s=self._stall_timeout_s)
                except Exception as error:
                    if not isinstance(error, OutcomeUnknownError):
                        self._unanswered.pop()  # Nothing of this batch was taken.
                    raise
                self._sent.put_nowait(current)
        finally:
            self._sent.put_nowait(None)

    async def _take(self) -> list[Mapping[str, object]]:
        """Waits for one command and returns it with those already there. Empty at the end of the input."""
        commands: list[Mapping[str, object]] = []
        command = await self._inbox.get()
        while command is not None:
            commands.append(command)
            if len(commands) == self._batch:
                return commands
            if self._inbox.empty():
                await asyncio.sleep(0)  # Let the feeder add more.
                if self._inbox.empty():
                    return commands
            command = self._inbox.get_nowait()
        self._inbox.put_nowait(None)  # The next call finds the end again and returns an empty list.
        return commands

    async def _settle(self, batch: _Batch) -> None:
        """Returns when no report of the batch is pending."""
        taken: dict[str, list[int]] = {}
        for place, report in enumerate(batch.reports):
            if not is_definite(report):
                assert report["origin"] is not None, "a pending report names its origin"
                taken.setdefault(report["origin"], []).append(place)
        # A node gives the commands of a batch consecutive numbers. A gateway to several shards returns several origins.
        for origin, places in taken.items():
            await self._collect(batch, origin, places)

    async def _collect(self, batch: _Batch, origin: str, places: list[int]) -> None:
        first_sequence = batch.reports[places[0]]["origin_sequence"] or 0
        clock = asyncio.get_running_loop().time
        deadline = clock() + self._stall_timeout_s
        wait_s = min(_COLLECT_WAIT_S, self._stall_timeout_s)
        while True:
            reports = await self._client.collect(origin, first_sequence, len(places), wait_s=wait_s)
            for place, report in zip(places, reports, strict=True):
                batch.reports[place] = report
            if all(map(is_definite, reports)):
                return
            if clock() >= deadline:
                late = f"no command was executed for {self._stall_timeout_s:g} s; is there a leader?"
                raise OutcomeUnknownError(late)


def _outcome_unknown(
    first: int, sent: Sequence[tuple[Mapping[str, object], Report | None]], error: Exception
) -> OutcomeUnknownError:
    commands = [command for command, _ in sent]
    return OutcomeUnknownError(
        f"{len(commands)} command(s) were sent but not answered, from command {first + 1} of the input on "
        f"({cause_of(error)}); {advice_for(commands)}",
        range(first, first + len(commands)),
        named_order_ids(commands),
        [report for _, report in sent],
    )
