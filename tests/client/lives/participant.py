"""The program of a storm. All its parts run at once, and it notes when each has last worked."""

import asyncio
import random
from contextlib import AsyncExitStack, aclosing
from decimal import Decimal
from itertools import count
from math import inf

from raftbook.client import RaftbookClient
from raftbook.errors import RaftbookError
from raftbook.security.signing import format_key
from tests.client.lives.programs import STALE_S
from tests.client.lives.venue import INSTANCE_KEY, INSTANCE_URL

CALLS = ("session", "submit", "read")
PARTS = (*CALLS, "book", "watch")
LOOK_S = 0.25
CALL_PAUSE_S = (0.4, 1.2)
GUARD_S = 20


class Participant:
    def __init__(self, storm, name: str, account: str, urls: list[str], parts: list[str]) -> None:
        self.storm, self.name, self.account, self.urls, self.parts = storm, name, account, urls, parts
        self.guard_s, self.has_money = storm.draw.choice((None, GUARD_S)), storm.draw.random() < 0.5
        self.worked_at: dict[str, float] = {}
        self.client = self.book = self.session = None
        self._numbers, self._reported_index = count(), 0
        self.loop = storm.new_loop(name)
        self.task = self.loop.create_task(self._run())
        self.loop.wake()

    @property
    def is_ready(self) -> bool:
        return len(self.worked_at) == len(self.parts)

    def places(self) -> list[str]:
        """The processes that it depends on. The first gets its commands."""
        storm = self.storm
        urls = [self.client.url, self.book and self.book.url, self.session and self.session.url]
        if self.urls == [INSTANCE_URL]:
            urls = [storm.upstream.url, storm.auditor.tape_reader.url]
        return [storm.name_of(url) for url in urls if url]

    async def _run(self) -> None:
        storm = self.storm
        async with AsyncExitStack() as stack:
            client = RaftbookClient(self.urls, api_key=format_key(INSTANCE_KEY), feed_urls=storm.feed_urls)
            self.client = await stack.enter_async_context(client)
            if "book" in self.parts:
                self.book = await stack.enter_async_context(client.local_book("ACME"))
            if "session" in self.parts or "guarded session" in self.parts:
                guarded = self.account if "guarded session" in self.parts else None
                self.session = await stack.enter_async_context(client.session(cancel_on_disconnect=guarded))
            tasks = [asyncio.create_task(self._keep(part)) for part in self.parts]
            while not storm.is_over:  # noqa: ASYNC110 (the storm runs outside of this loop)
                await asyncio.sleep(1)
            for task in tasks:
                task.cancel()
            await asyncio.wait(tasks)
        await asyncio.sleep(1.5)
        if left := [task.get_coro().__qualname__ for task in self.loop._tasks[1:] if not task.done()]:
            storm.find("leak", self.name, f"has left {left}")
        if left := storm.venue.wires.open_ends(self.name):
            storm.find("leak", self.name, f"has left {left} connections")

    async def _keep(self, part: str) -> None:
        try:
            loops = {"watch": self._watch, "book": self._look, "guarded session": self._idle}
            await (loops[part]() if part in loops else self._call(part))
        except Exception as error:  # noqa: BLE001 (no error may end a part)
            self.storm.find("ended", f"{self.name}.{part}", repr(error))
            self.parts = [one for one in self.parts if one != part]

    async def _call(self, part: str) -> None:
        draw = random.Random(f"{self.storm.venue.seed}/{self.name}/{part}")
        while True:
            began_at = self.loop.time()
            try:
                problem = await (self._read() if part == "read" else self._submit(part))
            except RaftbookError as error:
                if part == "session" and self.session.has_ended:
                    raise
                problem = f"{type(error).__name__} {error!s:.150}"
            if not problem:
                self.worked_at[part] = self.loop.time()
            if (took_s := self.loop.time() - began_at) > 1 or problem:
                self.storm.say(f"{self.name}.{part}: {problem or 'done'} after {took_s:.1f} s")
            await asyncio.sleep(draw.uniform(*CALL_PAUSE_S))

    async def _idle(self) -> None:
        while not self.session.has_ended:
            self.worked_at["guarded session"] = self.loop.time()
            await asyncio.sleep(LOOK_S)

    async def _read(self) -> str | None:
        await self.client.book("ACME", depth=1)
        return self.client.stale_since and "stale"

    async def _submit(self, part: str) -> str | None:
        order = {"op": "new", "client_order_id": f"{self.name}-{next(self._numbers)}", "symbol": "ACME", "side": "buy"}
        order |= {"account": self.account, "price": "1", "quantity": "1", "time_in_force": "ioc"}
        report = await (self.session if part == "session" else self.client).submit(order)
        if report["status"] != "accepted":
            return report.get("reason", report["status"])
        self._reported_index = max(self._reported_index, report["log_index"])
        return None

    async def _look(self) -> None:
        book, truth, was = self.book, self.storm.venue.checks, None
        while True:
            await asyncio.sleep(LOOK_S)
            if was != (was := (book.url, book.stale_since is None)):
                self.storm.say(f"{self.name}.book is {'current' if was[1] else 'STALE'} at {book.url}: {book.problem}")
            if not truth.is_book(book):
                self.storm.find("wrong book", f"{self.name}.book", f"at {book.sequence}")
            if book.stale_since is None:
                self._note_current("book", truth.outdated_at(book))

    async def _watch(self) -> None:
        truth, books, was_stale = self.storm.venue.checks, [self.book] if self.book else [], None
        options = {"account": self.account, "cancel_after_s": self.guard_s, "money": self.has_money}
        async with aclosing(self.client.watch(*books, **options)) as views:
            async for view in views:
                if was_stale != (was_stale := view.is_stale):
                    self.storm.say(f"{self.name}.watch is {'STALE' if was_stale else 'current'}")
                if view.is_stale:
                    continue
                if view.log_index < self._reported_index:
                    self.storm.find("lacks own report", f"{self.name}.watch", f"of {self._reported_index}")
                lacked = [at for index, at in truth.order_changes[self.account] if index > view.log_index]
                if self.has_money:  # Each deposit is 1 USD.
                    lacked += truth.deposit_times[self.account][
                        int(sum(Decimal(b["balance"]) for b in view.balances)) :
                    ]
                self._note_current("watch", min(lacked, default=inf))

    def _note_current(self, part: str, outdated_at: float) -> None:
        self.worked_at[part] = now = self.loop.time()
        if now - outdated_at > STALE_S:
            self.storm.find(
                "false freshness", f"{self.name}.{part}", f"lacks a change of {now - outdated_at:.1f} s ago"
            )
