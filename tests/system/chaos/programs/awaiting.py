"""A program with `await`. Its steps are canceled in random iterations of the loop, or the loop is blocked."""

import asyncio
import ctypes
import os
import time
from contextlib import aclosing
from typing import TYPE_CHECKING, Final

import uvloop

from raftbook.client import RaftbookClient
from tests.system.chaos.participants.program import LOOK_S, Look, tell
from tests.system.chaos.programs.plans import FENCED, Step
from tests.system.chaos.programs.play import (
    DEEP_SYMBOL,
    LAST_STEPS,
    SETTLING_S,
    SYMBOL,
    Play,
    held_by_calls,
    other_tasks,
    tell_state,
)

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterable

ITERATION_S: Final = 0.001
"""The program computes this long in each counted loop iteration. So answers arrive within a few iterations."""
FIRST_GUESS_ITERATIONS: Final = 60
WORKERS: Final = 3


async def all_of(calls: Iterable[Awaitable[object]]) -> None:
    """Lets all calls end, also after a cancel. Then it raises the first error."""
    for end in await asyncio.gather(*calls, return_exceptions=True):
        if isinstance(end, BaseException):
            raise end


async def iterations_until_done(task: asyncio.Task[None], at_most: int, iteration_s: float = ITERATION_S) -> int:
    for iteration in range(at_most):
        if task.done():
            return iteration
        time.sleep(iteration_s)  # noqa: ASYNC251 (the program computes)
        await asyncio.sleep(0)
    return at_most


class AwaitingPlay(Play):
    def new_client(self) -> RaftbookClient:
        client = RaftbookClient(self.job.link or self.job.access.urls, **self.options)
        return client.at(self.job.link) if self.job.link else client

    def play(self) -> None:
        self._client = self.new_client()
        with asyncio.Runner(loop_factory=uvloop.new_event_loop if self.program.uses_uvloop else None) as runner:
            watcher = runner.get_loop().create_task(self._watch()) if self.draw.random() < 0.7 else None
            for number, phase in enumerate(self.program.phases):
                runner.run(all_of(self._disturbed(step, is_alone=len(phase) == 1) for step in phase))
                if self.program.forks and number == 0:
                    self._fork_workers()
            runner.run(self._finish(watcher))

    async def _finish(self, watcher: asyncio.Task[None] | None) -> None:
        self.is_afterwards = True
        for step in LAST_STEPS:
            if not self.is_broken:
                await self._judged(step)
        if watcher is not None:
            watcher.cancel()
            await asyncio.wait([watcher])
        await self._expect_none("when all calls have ended", held_by_calls)
        await self._client.aclose()
        await self._expect_none("after the client was closed", other_tasks)

    async def _expect_none(self, when: str, left: Callable[[], object]) -> None:
        deadline, pause_s = time.monotonic() + SETTLING_S, 0.01
        while (found := left()) and time.monotonic() < deadline:  # noqa: ASYNC110 (no event tells it)
            await asyncio.sleep(pause_s := 2 * pause_s)
        if found:
            self.fault("a leak", f"{when}, these are left: {found}")

    async def _watch(self) -> None:
        """Keeps a live book during the whole program, and records each state."""
        try:
            with self.judged(Step("watch")):
                async with self._client.local_book(SYMBOL) as book:
                    await all_of([self._record_states(book), self._keep_looking(book)])
        except asyncio.CancelledError:
            pass  # A canceled task would keep the book, through its traceback.

    async def _record_states(self, book) -> None:
        async for _ in book.changes():
            tell_state(book, 2)

    async def _keep_looking(self, book) -> None:
        while True:
            tell(Look(self.account, time.monotonic(), book.log_index, book.stale_since is not None))
            await asyncio.sleep(LOOK_S)

    # ---------------------------------------------------------------- disturbances

    async def _disturbed(self, step: Step, *, is_alone: bool) -> None:
        if not step.cancels:
            task = asyncio.create_task(self._judged(step))
            if step.blocks_s and step.way != "pipeline":
                await iterations_until_done(task, self.draw.randrange(FIRST_GUESS_ITERATIONS // 2))
                time.sleep(step.blocks_s)  # noqa: ASYNC251 (the program computes)
            await task
        length = FIRST_GUESS_ITERATIONS
        for _ in range(step.cancels):
            task = asyncio.create_task(self._judged(step))
            # Half of the cancels come near the end, where the step closes what it has opened.
            iteration = self.draw.randint(self.draw.choice((0, length * 2 // 3)), length)
            iterations = await iterations_until_done(task, iteration)
            if not task.cancel():
                length = iterations + 2
                continue
            self.cancels, length = self.cancels + 1, length + 1 + length // 16
            if self.draw.random() < 0.25:  # A second cancel hits the cleanup.
                await iterations_until_done(task, self.draw.randint(1, 4), 0.0)
                task.cancel()
            if not (await asyncio.wait([task], timeout=SETTLING_S))[0]:
                self.fault(f"{step.way} goes on after a cancel", repr(task))
                await asyncio.wait([task])
            elif is_alone and step.way in FENCED and (step.way != "submit" or step.size == 1):
                await self._judged(Step("fence"))

    def _fork_workers(self) -> None:
        """Forks as a server that is written in C does, without Python's hooks."""
        for worker in range(WORKERS):
            if (child := ctypes.PyDLL(None).fork()) == 0:
                try:
                    self.ids = (f"w{worker}-{name}" for name in self.ids)
                    asyncio.run(self._judged(Step("submit", 2)))
                finally:
                    os._exit(0)
            os.waitpid(child, 0)

    # ---------------------------------------------------------------- steps

    async def _judged(self, step: Step) -> None:
        with self.judged(step):
            await getattr(self, f"_do_{step.way}")(step)

    async def _submit(self, to, way: str, commands: list) -> None:
        with self.call(way, commands) as (sent, reports):
            reports[0] = await to.submit(*sent, wait_s=self.wait_s)

    async def _do_submit(self, step: Step) -> None:
        calls = [self._submit(self._client, step.way, [order]) for order in self.orders(step.size)]
        await (calls[0] if step.size == 1 else all_of(calls))

    async def _do_cancel_all(self, step: Step) -> None:
        await self._submit(self._client, step.way, self.cancel_all())

    _do_fence = _do_cancel_all

    async def _do_submit_many(self, step: Step) -> None:
        with self.call(step.way, self.orders(step.size)) as (sent, reports):
            reports[:] = await self._client.submit_many(sent, wait_s=self.wait_s)

    async def _do_submit_once(self, step: Step) -> None:
        with self.call(step.way, self.orders(min(step.size, 150))) as (sent, reports):
            first, *_ = await self._client.submit_once(sent)
        # A failure of `collect` says nothing about the commands, so it is outside the call.
        await self._client.collect(first["origin"], first["origin_sequence"], len(reports), wait_s=self.wait_s)

    async def _do_pipeline(self, step: Step) -> None:
        with self.call(step.way, self.orders(step.size)) as (sent, reports):
            async with aclosing(self._client.pipeline(self.computing(sent, step))) as answers:
                async for position, report in answers:
                    reports[position] = report

    async def _do_session(self, step: Step) -> None:
        orders = iter(self.orders(step.size))

        async def work() -> None:
            for order in orders:
                await self._submit(session, step.way, [order])

        async with self._client.session() as session:
            await all_of(work() for _ in range(min(step.size, 500)))

    async def _read(self) -> None:
        client, account = self._client, self.account
        match self.draw.randrange(4):
            case 0:
                assert (await client.book(SYMBOL, depth=5))["asks"]
            case 1:
                assert {one["account"] for one in await client.balances(account=account)} == {account}
            case 2:
                assert SYMBOL in [one["symbol"] for one in await client.instruments()]
            case 3:
                assert not (await client.book(DEEP_SYMBOL, depth=1))["asks"]

    async def _do_read(self, step: Step) -> None:
        await (self._read() if step.size == 1 else all_of(self._read() for _ in range(step.size)))

    async def _do_feed(self, _: Step) -> None:
        channel = self.draw.choice(("book", "trades"))
        async with self._client.feed(channel, SYMBOL) as feed:
            assert (await anext(feed))["channel"] == channel

    async def _do_own_orders(self, _: Step) -> None:
        async with self._client.own_orders(self.account, symbol=DEEP_SYMBOL) as feed:
            assert (await anext(feed))["account"] == self.account

    async def _do_live_book(self, _: Step) -> None:
        level = 2 if self.job.link else self.draw.choice((2, 3))
        async with self._client.local_book(SYMBOL, level=level) as book:
            tell_state(book, level)
            for _ in range(3):
                await asyncio.sleep(0.005)
                tell_state(book, level)

    async def _do_new_client(self, _: Step) -> None:
        client = self.new_client()
        async with client, client.local_book(SYMBOL) as book:
            tell_state(book, 2)

    async def _do_large_read(self, _: Step) -> None:
        self.check_deep(len((await self._client.book(DEEP_SYMBOL, level=3))["bids"]))

    async def _do_large_book(self, _: Step) -> None:
        async with self._client.local_book(DEEP_SYMBOL, level=3) as book:
            tell_state(book, 3)
