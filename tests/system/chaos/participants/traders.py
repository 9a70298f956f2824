"""Runs the participants' program, once for each release, and collects what its traders see."""

import asyncio
import sys
import time
from contextlib import asynccontextmanager
from typing import TYPE_CHECKING, Final

import msgspec

from raftbook.client.sending.sender import RETRY_S
from raftbook.errors import OutcomeUnknownError
from raftbook.extras.local_cluster.ledger import Ledger
from raftbook.formats.json import command_from_fields
from raftbook.vocabulary.commands import CancelAfter, CancelAll, CancelOrder, NewOrder
from tests.support.quoting import Dealings
from tests.support.waiting import until
from tests.system.chaos.participants import makers, program
from tests.system.chaos.participants.makers import Renewal
from tests.system.chaos.participants.program import Call, End, Look
from tests.system.raftbook_command import environment
from tests.system.system_cluster import DEADLINE_S

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Callable, Sequence

    from raftbook.extras.local_cluster.ledger import DefiniteAnswer, Report
    from tests.system.chaos.participants.program import Trader
    from tests.system.chaos.participants.venue import ClusterWithInstances

MAX_LINE_BYTES: Final = 1 << 24
Message = Call | Look | End | Renewal | Dealings


class KeyedLedger(Ledger):
    """A key hides the events of other accounts. So of a report's events, only the trades are compared with the log."""

    expects_answers = False

    def __init__(self) -> None:
        super().__init__()
        self._unanswered: list[NewOrder] = []

    def answer_of(self, report: Report) -> DefiniteAnswer:
        trades = [
            (one["trade_id"], one["price"], one["quantity"]) for one in report["events"] if one["event"] == "trade"
        ]
        return super().answer_of({**report, "events": trades})

    def take(self, call: Call) -> None:
        records = self.add(command_from_fields(command["op"], command) for command in call.commands)
        for record, report in zip(records, call.reports, strict=True):
            attempt = self.attempt(record, None)
            if report is not None:
                self.reported(attempt, report)
            elif call.error not in (None, OutcomeUnknownError.code):
                attempt.outcome = "refused"
            attempt.sent_at, attempt.answered_at = call.began, call.ended
            if isinstance(record.command, NewOrder) and report is None:
                self._unanswered.append(record.command)
            elif isinstance(record.command, CancelAll):
                self._take_cancels_of_strays(record.command.account, call)

    def _take_cancels_of_strays(self, account: str, call: Call) -> None:
        """`cancel_all` also cancels the unanswered orders by id, in rounds. So may an instance that forwards it."""
        strays = (one for one in self._unanswered if one.account == account)
        for record in self.add(CancelOrder(account, None, one.client_order_id) for one in strays):
            for _ in range(2 * (1 + int((call.ended - call.began) / RETRY_S))):
                self.attempt(record, None).sent_at = call.began


class Traders:
    """`calls` and `looks` are by account. `changes` has the time and log index of answers that changed the book."""

    def __init__(self, venue: ClusterWithInstances) -> None:
        self._venue = venue
        self._all = venue.plan.traders
        self._processes: list[asyncio.subprocess.Process] = []
        self.ledger = KeyedLedger()
        self.calls: dict[str, list[Call]] = {trader.account: [] for trader in self._all}
        self.looks: dict[str, list[Look]] = {trader.account: [] for trader in self._all}
        self.ends: list[End] = []
        self.dealings: dict[str, Dealings] = {}
        self.changes: list[tuple[float, int]] = []

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        async with asyncio.TaskGroup() as tasks:
            programs = [tasks.create_task(self._run(old)) for old in {one.is_of_last_release for one in self._all}]
            await self.wait_for("a live book", lambda one: self.looks[one.account])
            yield
            for task in programs:
                task.cancel()

    async def _run(self, is_of_last_release: bool) -> None:
        venue = self._venue
        python, variables = venue.release if is_of_last_release else (sys.executable, environment())
        file = venue.folder / ("old-traders.json" if is_of_last_release else "traders.json")
        traders = [(one, venue.access_of(one)) for one in self._all if one.is_of_last_release == is_of_last_release]
        file.write_bytes(msgspec.json.encode(traders))
        with file.with_suffix(".log").open("wb") as log:
            pipes = {"stdin": asyncio.subprocess.PIPE, "stdout": asyncio.subprocess.PIPE, "stderr": log}
            process = await asyncio.create_subprocess_exec(
                python,
                *([program.__file__] if is_of_last_release else ["-m", makers.__name__]),
                file,
                env=variables | venue.routes_of_traders,
                limit=MAX_LINE_BYTES,
                start_new_session=True,  # Linux shares the processors among sessions, and each node has one.
                **pipes,
            )
        self._processes.append(process)
        decoder = msgspec.json.Decoder(Message)
        try:
            async for line in process.stdout:
                self._take(decoder.decode(line))
        finally:
            if process.returncode is None:
                process.kill()
            await process.communicate()
        raise AssertionError(f"the traders' program has ended:\n{file.with_suffix('.log').read_text()[-3_000:]}")

    def _take(self, message: Message) -> None:
        match message:
            case Look():
                self.looks[message.account].append(message)
            case End():
                self.ends.append(message)
            case Renewal():
                self.ledger.attempt(*self.ledger.add([CancelAfter(message.account, message.timeout_s)]), None)
            case Dealings():
                self.dealings[message.account] = message
            case Call():
                self.calls[message.account].append(message)
                self._record(message)

    def _record(self, call: Call) -> None:
        self.ledger.take(call)
        entered = [
            report["log_index"]
            for command, report in zip(call.commands, call.reports, strict=True)
            if command["op"] == "new" and command["symbol"] == "ACME" and command.get("time_in_force") != "ioc"
            if program.outcome_of(report) == "accepted"
        ]
        if entered:
            self.changes.append((call.ended, max(entered)))

    def looks_since(self, trader: Trader, since: float) -> list[Look]:
        return [look for look in self.looks[trader.account] if look.at >= since]

    def calls_since(self, trader: Trader, since: float) -> list[Call]:
        """Includes the call that was under way then."""
        return [call for call in self.calls[trader.account] if call.ended >= since]

    def trade(self) -> None:
        for process in self._processes:
            process.stdin.write(b"trade\n")

    async def rest(self) -> None:
        """Returns when no call is under way. A trader with a recorded flow sends all of it first."""
        for process in self._processes:
            process.stdin.write(b"rest\n")
        while waiting := [one for one in self._intact(self._all) if self.looks[one.account][-1].depth is None]:
            since = time.monotonic()

            def has_gone_on(trader, since=since):
                is_resting = self.looks[trader.account][-1].depth is not None
                return is_resting or any(call.is_answered for call in self.calls_since(trader, since))

            await self.wait_for("an answer", has_gone_on, waiting)
            await asyncio.sleep(program.LOOK_S)

    def _intact(self, traders: Sequence[Trader]) -> list[Trader]:
        """Nobody waits for a trader with an `End`, which is a violation by itself."""
        return [trader for trader in traders if all(end.account != trader.account for end in self.ends)]

    async def wait_for(
        self, awaited: str, condition: Callable[[Trader], object], traders: Sequence[Trader] | None = None
    ) -> None:
        """Waits for these traders, or for all."""

        def missing():
            return [one.account for one in self._intact(traders or self._all) if not condition(one)]

        try:
            await until(lambda: not missing(), deadline_s=DEADLINE_S, pause=lambda _: asyncio.sleep(0.1))
        except AssertionError:
            raise AssertionError(f"{', '.join(missing())} did not get {awaited} in {DEADLINE_S:g} s") from None
