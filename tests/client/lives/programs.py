"""The programs of a life, and the promises that the client makes to them."""

import asyncio
import random
from contextlib import AsyncExitStack, aclosing
from dataclasses import dataclass
from itertools import count, pairwise

from raftbook.client import RaftbookClient
from raftbook.client.sending.outgoing import LIFETIME_S
from raftbook.errors import OutcomeUnknownError, RaftbookError
from raftbook.security.signing import format_key
from tests.client.lives.venue import INSTANCE_KEY, INSTANCE_URL
from tests.support.keyed_venue import ALICE

FENCED = ("submit", "submit_many", "pipeline", "session")
"""These calls of one program share a sender. So none runs after a later one."""
WAYS = ("submit", *FENCED, "submit_once", "read")
"""The way "session" opens a session for one call. The way "kept session" uses one that is open for the whole life."""
STALE_S = 5.0
LONGEST_CALL_S = 90.0


@dataclass
class Call:
    way: str
    names: list[str]
    reports: list
    began_at: float
    must_succeed: bool
    end: str = "hangs"
    took_s: float = 0.0


class Program:
    """One client. It makes one call after the other, cancels some, and keeps a live book."""

    def __init__(self, life, name: str, urls: list[str], ways: tuple[str, ...]) -> None:
        self.life, self.name, self.urls, self.ways = life, name, urls, ways
        self.is_direct = urls != [INSTANCE_URL]
        self.key, self.account = (ALICE, "alice") if self.is_direct else (INSTANCE_KEY, "bob")
        self.draw, self.numbers = random.Random(f"{life.venue.seed}/{name}"), count()
        self.loop, self.calls, self.blocked_until = life.new_loop(name), [], 0.0
        self.is_ready, self.session = False, None
        self._wanted: list[str] = []
        self._wakes = asyncio.Event()
        self.task = self.loop.create_task(self._run())
        self.loop.wake()

    def want(self, *ways: str) -> None:
        """Chooses the next calls. They follow the running one without a pause."""
        self._wanted = list(ways)
        self.soon(self._wakes.set)

    def soon(self, action, delay_s: float = 0.0) -> None:
        self.loop.call_later(delay_s, action)
        self.loop.wake()

    def _open_session(self):
        return self.client.session()

    async def _run(self) -> None:
        async with AsyncExitStack() as stack:
            self.client = await stack.enter_async_context(RaftbookClient(self.urls, api_key=format_key(self.key)))
            self.book = await stack.enter_async_context(self.client.local_book("ACME"))
            if "kept session" in self.ways:
                self.session = await stack.enter_async_context(self._open_session())
            self.is_ready = True
            looking = asyncio.create_task(self._look())
            while not self.life.is_over:
                if self._wanted:
                    await self._call(self._wanted.pop(0))
                else:
                    await self._call(self.draw.choice(self.ways), cancels=self.draw.random() < 0.1)
                await self._rest()
            for way in dict.fromkeys(self.ways):
                await self._call(way)
            await asyncio.sleep(2)
            if self.book.stale_since is not None:
                self.life.violate(f"stays stale: {self.name}")
            if not looking.cancel():
                looking.result()
            self._check_before_leaving()
        await asyncio.sleep(1)
        if left := [task.get_coro().__qualname__ for task in self.loop._tasks[1:] if not task.done()]:
            self.life.violate(f"leak: {self.name} has left {left}")

    async def _rest(self) -> None:
        if not self._wanted:
            self._wakes.clear()
            timer = self.loop.call_later(self.draw.choice((0.0, 0.1, 0.7, 2.5, 2.5)), self._wakes.set)
            await self._wakes.wait()
            timer.cancel()

    async def _look(self) -> None:
        book, truth = self.book, self.life.venue.checks
        while True:
            await asyncio.sleep(0.25)
            if not truth.is_book(book):
                self.life.violate(f"wrong book: {self.name} at {book.sequence}")
            old_at = truth.outdated_at(book)
            if book.stale_since is None and (age_s := self.loop.time() - max(old_at, self.blocked_until)) > STALE_S:
                self.life.violate(f"false freshness: {self.name} lacks a change of {age_s:.1f} s ago")

    async def _call(self, way: str, *, cancels: bool = False) -> None:
        size = {"submit": 1, "read": 0}.get(way, self.draw.randint(2, 8))
        names = [f"order-{self.name}{next(self.numbers):04}" for _ in range(size)]
        must_succeed = self.life.is_over or (self.life.is_gentle and way != "submit_once")
        call = Call(way, names, [None] * size, self.loop.time(), must_succeed)
        # Only an order with a long time limit can outlast a long fault, and then pass a fence.
        limit = {"valid_for_s": 30} if way in FENCED and self.draw.random() < 0.5 else {}
        self.calls.append(call)
        task = self.calling = asyncio.create_task(self._do(call, [self._order(name) | limit for name in names]))
        if cancels:
            await asyncio.wait([task], timeout=self.draw.choice((0.002, 0.02, 0.3, 3.0)) * self.draw.random())
            task.cancel()
        await asyncio.wait([task])
        call.took_s = self.loop.time() - call.began_at
        if call.began_at < self.life.outage_until:
            call.must_succeed = False
        error = None if task.cancelled() else task.exception()
        call.end = "canceled" if task.cancelled() else "done" if error is None else "not taken"
        if isinstance(error, OutcomeUnknownError):
            call.end = "unknown"
        elif error is not None and not isinstance(error, RaftbookError):
            self.life.violate(f"foreign error: {self.name} {way}: {error!r}")
        elif call.end == "done" and any(report["status"] == "rejected" for report in call.reports):
            call.end = "rejected"
        self.life.venue.note(f"{self.name} {way} {names[:1]} {call.end} after {call.took_s:.3f} s {error or ''}")

    def _order(self, name: str) -> dict:
        """Alice buys and Bob sells, so there are no self-trades. Some of their prices cross."""
        away = self.draw.randint(-1, 5)
        side, price = ("buy", 100 - away) if self.is_direct else ("sell", 100 + away)
        fields = {"symbol": "ACME", "account": self.account, "side": side, "price": str(price), "quantity": "1"}
        return {"op": "new", "client_order_id": name, **fields}

    async def _do(self, call: Call, orders: list[dict]) -> None:
        client, reports = self.client, call.reports
        if call.way == "read":
            await client.book("ACME", depth=3)
        elif call.way == "submit":
            reports[0] = await client.submit(orders[0])
        elif call.way == "pipeline":
            async with aclosing(client.pipeline(orders, window=4, batch=2, stall_timeout_s=20)) as answers:
                async for position, report in answers:
                    reports[position] = report
        elif call.way == "session":
            async with client.session() as session:
                await self._send_all(session, orders, reports)
        elif call.way == "kept session":
            await self._send_all(self.session, orders, reports)
        else:
            reports[:] = await getattr(client, call.way)(orders)

    async def _send_all(self, session, orders: list[dict], reports: list) -> None:
        """Fills `reports`. Sometimes it pauses between orders, or adds a command that is never sent in binary.

        If some orders fail, it raises an unknown outcome rather than a definite error.
        """
        answers, others = [], []
        gap_s = self.draw.choice((0.0, 0.0, 0.005, 0.1))
        try:
            for order in orders:
                answers.append(session.send(order))
                if self.draw.random() < 0.1:
                    side = "sell" if order["side"] == "buy" else "buy"  # The account has no order on this side.
                    others.append(session.send({"op": "cancel_all", "account": order["account"], "side": side}))
                if gap_s:
                    await asyncio.sleep(gap_s * self.draw.random())
            ends = await asyncio.gather(*answers, *others, return_exceptions=True)
        finally:
            for future in (*answers, *others):
                future.cancel()
        reports[:] = [one if isinstance(one, dict) else None for one in ends[: len(orders)]]
        if errors := [one for one in ends if isinstance(one, Exception)]:
            raise max(errors, key=lambda error: isinstance(error, OutcomeUnknownError))

    def _check_before_leaving(self) -> None:
        if self.session is not None:
            self.life.counts[f"{self.name}: reconnections"] += self.session.reconnections

    def _expired_in_wait(self, call: Call, orders: dict[str, int]) -> bool:
        """Whether the call expired while it waited for earlier commands that stayed pending at a failed node."""
        is_held = any(
            report and report["status"] == "pending" and name not in orders
            for earlier in self.calls
            if earlier.way == "submit_once" and 0 < call.began_at - earlier.began_at < LIFETIME_S
            for name, report in zip(earlier.names, earlier.reports, strict=True)
        )
        reasons = {one["events"][0]["reason"] for one in call.reports if one and one["status"] == "rejected"}
        return is_held and call.end == "rejected" and reasons == {"submission_expired"}

    def check(self, orders: dict[str, int]) -> None:
        """Compares the calls with the `orders` of the log."""
        violate = self.life.violate
        for call in self.calls:
            what = f"{self.name} {call.way} {call.names[:1]} at {call.began_at:.2f}"
            for name, report in zip(call.names, call.reports, strict=True):
                status = report and report["status"]
                if status == "accepted" and report["order"]["order_id"] != orders.get(name):
                    violate(f"wrong report: {what}")
                if status == "accepted" and any(event.get("duplicate") for event in report["events"]):
                    violate(f"report of a copy: {what}")
                if name in orders and (status == "rejected" or (call.end == "not taken" and not status)):
                    violate(f"ran though refused: {what}")
            if (ids := [orders[name] for name in call.names if name in orders]) != sorted(ids):
                violate(f"out of order: {what}")
            if call.end == "hangs" or call.took_s > LONGEST_CALL_S:
                violate(f"no progress: {what}")
            elif call.must_succeed and call.end not in ("done", "canceled") and not self._expired_in_wait(call, orders):
                violate(f"saw an error: {what} {call.end}")
        for ways in (FENCED, ("kept session",)):
            ran = [name for call in self.calls if call.way in ways for name in call.names if name in orders]
            for earlier, later in pairwise(ran):
                if orders[earlier] > orders[later]:
                    violate(f"passed fence: {earlier} ran after {later}")


class Maker(Program):
    """Quotes through the instance with `cancel_on_disconnect`. No fault of a node may cancel its orders."""

    PRICE = 50
    """No other order has this price, and nothing trades there."""

    def __init__(self, life, name: str, urls: list[str]) -> None:
        super().__init__(life, name, urls, ("kept session",))

    def _open_session(self):
        return self.client.session(cancel_on_disconnect="carol")

    def _order(self, name: str) -> dict:
        return super()._order(name) | {"account": "carol", "side": "buy", "price": str(self.PRICE)}

    def _quoted(self) -> list[int]:
        """The quantity at its price, after each change of the book."""
        return [dict(bids).get(100 * self.PRICE, 0) for _, (bids, _) in self.life.venue.checks.books.values()]

    def _check_before_leaving(self) -> None:
        if (quoted := self._quoted()) != sorted(quoted) or not quoted[-1] or self.session.reconnections:
            self.life.violate(f"canceled too early: {self.name}, with {self.session.reconnections} reconnections")

    def check(self, orders: dict[str, int]) -> None:
        super().check(orders)
        if self._quoted()[-1]:
            self.life.violate(f"not canceled: {self.name}")
