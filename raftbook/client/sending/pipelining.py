"""Sends many commands in order, without waiting for each answer.

Three tasks share a Planner: one reads the input, one posts batches, and one polls for pending reports. The window
limits the commands whose reports were not yielded yet, so a slow cluster or a slow consumer slows down the input.
"""

import asyncio
from collections import deque
from collections.abc import AsyncGenerator, AsyncIterable, Awaitable, Callable, Iterable
from contextlib import suppress
from functools import partial
from itertools import islice, takewhile
from typing import Final, SupportsIndex, cast

from raftbook.client.policy.failures import cause_of
from raftbook.client.policy.nodes import asked_pause_s, is_passing_fault, may_serve_later
from raftbook.client.sending.outgoing import Outgoing
from raftbook.client.sending.own_account import Fill, OwnAccount
from raftbook.client.sending.planner import ROUND_PAUSE_S, Planner
from raftbook.client.sending.repeats import advice_for, is_duplicate
from raftbook.client.sending.submitting import Submitting
from raftbook.client.values.arguments import CommandLike, as_document, checked_commands, named_order_ids, shortened
from raftbook.errors import OutcomeUnknownError, RaftbookError
lazy from raftbook.client.values.documents import Report

MAY_BE_OWN_COPY: Final = "an answer was lost, so this may be a duplicate of the client's own first copy; it counts once"
USUAL_BATCH: Final = 250
LARGEST_BATCH: Final = 1_000
"""The most commands in a request by default, if the server allows them. Each request has a fixed cost at each node."""
_SHORT: Final = ("new", "cancel", "replace", "transfer", "deposit", "withdraw", "hold", "release")
"""The commands that are always short. LARGEST_BATCH of them stay below 1 MB, a usual limit of proxies."""


def batch_size(window: int, batch: int | None, max_batch: int = USUAL_BATCH) -> int:
    """Returns the most commands in a request. `max_batch` is the server's limit, and counts only without a `batch`."""
    counts: dict[str, object] = {"window": window, "batch": 1 if batch is None else batch}
    for name, count in counts.items():
        if not isinstance(count, SupportsIndex):
            raise TypeError(f"{name}: expected a whole number of commands, such as 100; got {shortened(count)}")
    if window < 1:
        raise ValueError(f"window: expected a number from 1 on; got {window}")
    if batch is None:
        return min(window, max_batch, LARGEST_BATCH, max(USUAL_BATCH, window // 4))
    if not 1 <= batch <= window:
        raise ValueError(f"batch: expected a number from 1 to window ({window}); got {batch}")
    return batch


async def retried[T](read: Callable[[], Awaitable[T]], timeout_s: float) -> T:
    """Retries a read that commands depend on, for up to `timeout_s` after its first failure.

    A permanent error is raised at once.
    """
    deadline = None
    while True:
        try:
            return await read()
        except RaftbookError as error:
            now = asyncio.get_running_loop().time()
            deadline = deadline or now + timeout_s
            if now >= deadline or not (may_serve_later(error) or is_passing_fault(error)):
                raise
            await asyncio.sleep(asked_pause_s(error, at_most_s=deadline - now) or ROUND_PAUSE_S)


class Pipeline:
    """Runs one call of RaftbookClient.pipeline, with up to `window` commands outstanding."""

    def __init__(
        self,
        submitting: Submitting,
        planner: Planner,
        window: int,
        on_report: Callable[[Report], None],
        own: OwnAccount,
        fill: Fill,
        long_batch: int = USUAL_BATCH,
    ) -> None:
        """From the first command on that may be long, a request has at most `long_batch` commands."""
        self._submitting, self._planner, self._sender, self._window = submitting, planner, planner.sender, window
        self._on_report, self._own, self._fill, self._long_batch = on_report, own, fill, long_batch
        self.taken = 0
        """The number of commands that were taken from the input."""
        self._unanswered: deque[Outgoing] = deque()
        self._changed = asyncio.Event()
        self._is_posting = False
        """True while a batch is being posted.

        The user's code must wait meanwhile: if it blocked the loop, the batch could expire before it is sent.
        """

    @property
    def room(self) -> int:
        """The number of commands that can be queued now.

        At most two batches may wait unsent, since the prices in queued orders go stale.
        """
        return min(self._window - len(self._unanswered), 2 * self._planner.batch - len(self._sender.unsent))

    @property
    def has_failed(self) -> bool:
        return self._sender.failure is not None

    async def run(
        self, commands: Iterable[CommandLike] | AsyncIterable[CommandLike]
    ) -> AsyncGenerator[list[tuple[int, Report]]]:
        """Yields lists of (position, report) in the order of `commands`."""
        feeder = asyncio.create_task(self._feed(checked_commands(commands)))
        feeder.add_done_callback(lambda _: self._wake())
        tasks = [asyncio.create_task(self._repeat(step)) for step in (self._post, self._submitting.poll_next)]
        position, unanswered = 0, self._unanswered
        try:
            while unanswered or not feeder.done():
                oldest = islice(unanswered, self._planner.batch)
                if self._is_posting:
                    await self._changed.wait()
                elif reported := list(takewhile(lambda command: command.report is not None, oldest)):
                    await self._submitting.fetch_earlier_copies(reported)
                    reports = [_report_of(unanswered.popleft()) for _ in reported]
                    for report in reports:
                        self._on_report(report)
                    self._wake()
                    yield list(enumerate(reports, position))
                    position += len(reports)
                elif unanswered and (error := unanswered[0].error) is not None:
                    raise _failure(position, list(unanswered), error)
                else:
                    await self._changed.wait()
            await feeder
        finally:
            for task in (feeder, *tasks):
                task.cancel()
            await asyncio.gather(feeder, *tasks, return_exceptions=True)

    def _wake(self) -> None:
        self._changed.set()
        self._changed.clear()

    async def _feed(self, commands: Iterable[CommandLike] | AsyncIterable[CommandLike]) -> None:
        if isinstance(commands, AsyncIterable):
            async for command in commands:
                await self._add(command)
        else:
            for command in commands:
                await self._add(command)
                while self._is_posting:
                    await self._changed.wait()

    async def _add(self, given: CommandLike) -> None:
        """Queues a command once there is room."""
        self.taken += 1
        document, settings = as_document(given), self._planner.settings
        if self._own.must_wait([document]):
            await retried(partial(self._fill, [document]), settings.wait_s)
        if document.get("op") not in _SHORT:
            self._planner.batch = min(self._planner.batch, self._long_batch)
        command = Outgoing(self._own.filled(document))
        while self.room <= 0 or self.has_failed:
            await self._changed.wait()
        self._sender.add(command, settings.wait_s)
        self._unanswered.append(command)
        if len(self._sender.unsent) == 1:
            self._wake()

    async def _post(self, planner: Planner) -> bool:
        self._is_posting = True
        try:
            return await self._submitting.send_next(planner)
        finally:
            self._is_posting = False

    async def _repeat(self, step: Callable[[Planner], Awaitable[bool]]) -> None:
        try:
            while True:
                if await step(self._planner):
                    self._wake()
                    await asyncio.sleep(0)  # Let `_feed` fill the next batch.
                else:
                    with suppress(TimeoutError):
                        async with asyncio.timeout(self._sender.pause_s if step == self._post else None):
                            await self._changed.wait()
        except Exception as error:  # noqa: BLE001 (`run` raises it)
            self._sender.give_up_batch(error)
            self._wake()


def _report_of(command: Outgoing) -> Report:
    report = cast("Report", command.report)
    if command.stamp is None and command.times_sent > 1 and command.may_be_taken and is_duplicate(report):
        return {**report, "warning": MAY_BE_OWN_COPY}
    return report


def _failure(first: int, commands: list[Outgoing], error: BaseException) -> BaseException:
    """Returns the error that ends a pipeline. That is `error` itself if no node can have accepted any of the commands.

    Otherwise it is an OutcomeUnknownError that lists the commands, up to the last one that a node may have accepted.
    """
    while commands and commands[-1].report is None and not commands[-1].is_in_doubt:
        commands.pop()
    if not commands:
        return error
    documents = [command.document for command in commands]
    unknown = OutcomeUnknownError(
        f"{len(commands)} command(s) were sent but not answered, from command {first + 1} of the input on "
        f"({cause_of(error)}); {advice_for(documents)}",
        range(first, first + len(commands)),
        named_order_ids(documents),
        [command.report or command.pending for command in commands],
    )
    unknown.__cause__ = error
    return unknown
