"""A life with one more program: the market maker of the examples, on an instrument of its own."""

import asyncio
from functools import partial

from raftbook.client import RaftbookClient
from raftbook.errors import OutcomeUnknownError, RaftbookError
from raftbook.extras.simulator.clients import hand_in
from raftbook.formats.json import command_from_fields
from raftbook.security.signing import format_key
from tests.client.lives.faults import AT_PROXY, Fault
from tests.client.lives.life import Life
from tests.client.lives.programs import Call, Program
from tests.client.lives.venue import INSTANCE_KEY, INSTANCE_URL
from tests.support import quoting
from tests.support.keyed_venue import ACME

SYMBOL = "QUOTED"


class Quoter(Program):
    """Has an account of the instance's key, also at the nodes. Its customer needs no client, and so never pauses."""

    def __init__(self, life, urls: list[str]) -> None:
        super().__init__(life, "quoter", urls, ("submit_many",))
        self.key, self.account, self.dealings = INSTANCE_KEY, "dave", None
        self._trade_as_customer()

    def _trade_as_customer(self) -> None:
        venue = self.life.venue
        if venue.running:
            node, commands = self.draw.choice(venue.running), quoting.customer_commands(SYMBOL, self.draw)
            entered = [command_from_fields(one["op"], one) for one in self._named(commands)]
            node.run(partial(hand_in, node, entered))
        if not self.life.is_over:
            venue.scheduler.after(self.draw.choice((0.005, 0.3, 1.0, 2.0)), self._trade_as_customer)

    def _named(self, commands: list[dict]) -> list[dict]:
        return [
            one | {"client_order_id": f"order-{self.name}{next(self.numbers):04}"} if one["op"] == "new" else one
            for one in commands
        ]

    async def _run(self) -> None:
        async with (
            RaftbookClient(self.urls, api_key=format_key(self.key)) as self.client,
            self.client.session() as self.session,
        ):
            self.dealings = await quoting.quote(
                self.client, self.account, SYMBOL, self._send, lambda: self.life.is_over
            )

    async def _send(self, commands: list[dict]) -> bool:
        commands = self._named(commands)
        names = [one["client_order_id"] for one in commands if one["op"] == "new"]
        self.calls.append(call := Call("submit_many", names, [], self.loop.time(), must_succeed=False))
        try:
            answers = await asyncio.gather(*map(self.session.send, commands), return_exceptions=True)
            if errors := [one for one in answers if isinstance(one, BaseException)]:
                raise errors[0]
        except RaftbookError as error:
            call.end = "unknown" if isinstance(error, OutcomeUnknownError) else "not taken"
        else:
            call.end, self.is_ready = "done", len(self.calls) > 2
        self.life.venue.note(f"{self.name} {call.end}: {commands}")
        return call.end == "done"

    def check(self, _orders: dict[str, int]) -> None:
        life = self.life
        if self.dealings is None:
            return  # The life reports a program that has crashed or does not end.
        may_fire = not life.is_gentle or self.blocked_until or any(life.counts[f"fault: {one}"] for one in AT_PROXY)
        events = [event for _, of_entry in sorted(life.venue.checks.logged_events.items()) for event in of_entry]
        life.counts["quoter: fills"] += len(self.dealings.fills)
        for violation in quoting.broken_promises(self.dealings, events, lambda _: may_fire):
            life.violate(violation)


class LifeWithQuoter(Life):
    """The quoter uses the nodes with the seeds 0 and 1, the instance with 2 and 3, and so on."""

    def _begin(self, folder) -> None:
        super()._begin(folder)
        venue, node = self.venue, self.venue.running[0]
        node.run(partial(hand_in, node, [ACME._replace(symbol=SYMBOL)]))
        venue.run_for(0.5)
        quoter = self.programs["quoter"] = Quoter(self, self._urls(3) if venue.seed % 4 < 2 else [INSTANCE_URL])
        venue.wait(lambda: quoter.is_ready or quoter.task.done())

    def _suffer(self, fault: Fault) -> None:
        """The example never cancels a call."""
        super()._suffer(fault._replace(cancels=fault.cancels and fault.program != "quoter"))
