"""The participants' own program: traders, each with a client and a live book. It is never restarted.

It uses only the client's public API, since the last release runs it too. Its argument is a file with the traders.
It reads the lines `trade` and `rest`, and ends with its input. It writes what the traders see, as lines of JSON.
Times are those of the monotonic clock, which all processes share.
"""

import asyncio
import itertools
import os
import runpy
import sys
import time
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Any, Final

import msgspec
import uvloop

from raftbook.client import DEFAULT_WAIT_S, RaftbookClient, connect
from raftbook.errors import OutcomeUnknownError, RaftbookError

WAYS: Final = ("submit", "submit_many", "blocking", "session", "pipeline", "submit_once")
COMMAND_LINE_WAYS: Final = ("command", "pipe")
"""One run of `raftbook` for each call, or one `raftbook submit --file -` for all."""
STEPS: Final = ("rest", "replace", "trade", "cancel", "rest", "cancel_all")
OFFER: Final = "101"
"""The price at which the house sells."""
HALTED_SYMBOL: Final = "OTHER"
FLOW_BATCH: Final = 100
CONNECTING_AT_ONCE: Final = 4
"""Many handshakes at once could cause an election on a busy machine."""
LOOK_S: Final = 0.2
RETRY_PAUSE_S: Final = 0.2
PEER_ROUTES: Final = str(Path(__file__).resolve().parents[4] / "raftbook/extras/local_cluster/peer_routes.py")
"""A path, since `raftbook` may be the last release here."""

Document = dict[str, Any]


class Trader(msgspec.Struct, frozen=True):
    """Goes through its `steps` again and again, and repeats each until it is answered.

    The step `flow` sends the next commands of `flow`. At first, and when told to rest, the trader stops before step
    `rests_before`. `patience_s` replaces the defaults of `valid_for_s` and `wait_s`.
    """

    account: str
    way: str
    instance: str | None = None
    steps: tuple[str, ...] = STEPS
    rests_before: int = 1
    pause_s: float = 0.2
    patience_s: float | None = None
    stall_timeout_s: float | None = 6.0
    prefer_leader: bool = True
    is_of_last_release: bool = False
    flow: tuple[Document, ...] = ()


class Access(msgspec.Struct):
    urls: list[str]
    api_key: str
    ca_file: str


class Call(msgspec.Struct, tag=True):
    """`reports` has the definite report of each command, or None. `error` is the code of an exception."""

    account: str
    step: str
    began: float
    ended: float
    commands: list[Document]
    reports: list[Document | None]
    error: str | None = None
    detail: str = ""
    http_status: int | None = None

    @property
    def outcome(self) -> str:
        """Is `accepted`, or else the first thing that a trader would not expect."""
        # A quote, or an order of a recorded flow, may be filled before its cancel comes.
        expected = ("accepted", "unknown_order") if self.step in ("flow", "quote") else ("accepted",)
        return self.error or next((one for one in map(outcome_of, self.reports) if one not in expected), "accepted")

    @property
    def is_answered(self) -> bool:
        """Whether the exchange has decided each command. An expired one does not count."""
        return not self.error and not {"pending", "submission_expired"} & {*map(outcome_of, self.reports)}


def outcome_of(report: Document | None) -> str:
    if report is None:
        return "pending"
    return report.get("reason") or ("duplicate" if report.get("duplicate") else report["status"])


class Look(msgspec.Struct, tag=True):
    """The state of a trader's live book. `depth` is given only while the trader rests."""

    account: str
    at: float
    log_index: int
    is_stale: bool
    resumptions: int = 0
    depth: list[list[list[str]]] | None = None


class End(msgspec.Struct, tag=True):
    """A live book, a feed or a session has ended for good."""

    account: str
    what: str
    reason: str


def tell(message: msgspec.Struct) -> None:
    # With PYTHONUNBUFFERED, `sys.stdout.buffer` loses the rest of a line when a signal interrupts its write.
    with open(sys.stdout.fileno(), "wb", closefd=False) as output:
        output.write(msgspec.json.encode(message) + b"\n")


class CommandLine:
    """Sends commands with `raftbook`, which has the routes of this program."""

    def __init__(self, access: Access) -> None:
        self._access = access
        self._pipe: asyncio.subprocess.Process | None = None

    async def run(self, command: Document) -> Document:
        name = "submit" if command["op"] == "new" else command["op"]
        options = [f"--{field.replace('_', '-')}={value}" for field, value in command.items() if field != "op"]
        process = await self._start(name, *options)
        report = await self._next_report(process)
        await process.communicate()
        return report

    async def pipe(self, command: Document) -> Document:
        if self._pipe is None or self._pipe.returncode is not None:
            self._pipe = await self._start("submit", "--file", "-")
        self._pipe.stdin.write(msgspec.json.encode(command) + b"\n")
        return await self._next_report(self._pipe)

    async def _start(self, *arguments: str) -> asyncio.subprocess.Process:
        access, pipes = self._access, dict.fromkeys(("stdin", "stdout", "stderr"), asyncio.subprocess.PIPE)
        arguments += ("--url", ",".join(access.urls), "--ca-file", access.ca_file)
        variables = os.environ | {"RAFTBOOK_API_KEY": access.api_key}
        return await asyncio.create_subprocess_exec(
            sys.executable, "-P", PEER_ROUTES, *arguments, env=variables, **pipes
        )

    async def _next_report(self, process: asyncio.subprocess.Process) -> Document:
        if line := await process.stdout.readline():
            return msgspec.json.decode(line)
        _, said = await process.communicate()
        raise (OutcomeUnknownError if process.returncode == 3 else RaftbookError)(said.decode().strip())


class Trading:
    """One trader at work."""

    def __init__(self, trader: Trader, may_trade: asyncio.Event) -> None:
        self._trader = trader
        self._may_trade = may_trade
        self.has_connected = asyncio.Event()
        self._is_resting = False
        self._ids = (f"o{number}" for number in itertools.count())
        self._open_ids: list[str] = []
        self._flow = trader.flow

    async def run(self, access: Access) -> None:
        options = {"api_key": access.api_key, "ca_file": access.ca_file, "prefer_leader": self._trader.prefer_leader}
        async with AsyncExitStack() as stack, asyncio.TaskGroup() as tasks:
            self._client = await stack.enter_async_context(RaftbookClient(access.urls, **options))
            self._book = await stack.enter_async_context(self._client.local_book("ACME"))
            if self._trader.way == "session":
                self._session = await stack.enter_async_context(self._client.session())
            elif self._trader.way == "blocking":
                self._blocking = stack.enter_context(connect(access.urls, **options))
            elif self._trader.way in COMMAND_LINE_WAYS:
                self._command_line = CommandLine(access)
            own_orders = self._client.own_orders(self._trader.account, reconnect_timeout_s=3_600)
            tasks.create_task(self._follow("feed of own orders", own_orders))
            tasks.create_task(self._follow("live book", self._book.changes()))
            tasks.create_task(self._keep_looking())
            self.has_connected.set()
            await self._trade()
            self._is_resting = True

    async def _follow(self, what: str, items) -> None:
        reason = "no error"
        try:
            async for _ in items:
                pass
        except RaftbookError as error:
            reason = f"{error.code}: {error}"
        tell(End(self._trader.account, what, reason))

    async def _keep_looking(self) -> None:
        book = self._book
        while True:
            is_stale, depth = book.stale_since is not None, book.depth() if self._is_resting else None
            tell(Look(self._trader.account, time.monotonic(), book.log_index, is_stale, book.resumptions, depth))
            await asyncio.sleep(LOOK_S)

    async def _trade(self) -> None:
        trader = self._trader
        for place, step in itertools.cycle(enumerate(trader.steps)):
            if place == trader.rests_before:
                self._is_resting = True
                await self._may_trade.wait()
                self._is_resting = False
            while not (call := await self._call(step, self._commands(step))).is_answered:
                if trader.way == "session" and self._session.has_ended:
                    tell(End(trader.account, "session", f"{call.error}: {call.detail}"))
                    return
                await asyncio.sleep(RETRY_PAUSE_S)
            self._flow = self._flow[FLOW_BATCH:]
            if step == "flow" and not self._flow:
                return
            await asyncio.sleep(trader.pause_s)

    def _commands(self, step: str) -> list[Document]:
        own = {"account": self._trader.account}
        order = {"op": "new", **own, "symbol": "ACME", "side": "buy", "quantity": "1"}
        ids = list(itertools.islice(self._ids, 2 if self._trader.way == "submit_many" else 1))
        match step:
            case "rest":
                self._open_ids = ids
                return [{**order, "client_order_id": one, "price": "98"} for one in ids]
            case "trade":
                return [{**order, "client_order_id": one, "price": OFFER} for one in ids]
            case "replace":
                return [{"op": step, **own, "client_order_id": one, "price": "99"} for one in self._open_ids]
            case "cancel":
                return [{"op": step, **own, "client_order_id": one} for one in self._open_ids]
            case "cancel_all":
                return [{"op": step, **own}]
            case "halted" | "trading":
                return [{"op": "set_status", "symbol": HALTED_SYMBOL, "status": step}]
        assert step == "flow", step
        return list(self._flow[:FLOW_BATCH])

    async def _call(self, step: str, commands: list[Document]) -> Call:
        call = Call(self._trader.account, step, time.monotonic(), 0.0, commands, [None] * len(commands))
        try:
            await self._send(commands, call.reports)
        except RaftbookError as error:
            call.error, call.detail, call.http_status = error.code, str(error), getattr(error, "status", None)
        call.ended = time.monotonic()
        tell(call)
        return call

    async def _send(self, commands: list[Document], reports: list[Document | None]) -> None:
        """Fills `reports`, since some may come before an error."""
        trader, client = self._trader, self._client
        wait_s = trader.patience_s or DEFAULT_WAIT_S
        # A pending order may be valid for long. If it is lost, it must not hold up the trader for as long.
        if valid_for_s := 3_600 if trader.way == "submit_once" else trader.patience_s:
            commands = [{**command, "valid_for_s": valid_for_s} for command in commands]
        match trader.way:
            case "submit":
                reports[0] = await client.submit(*commands, wait_s=wait_s)
            case "blocking":
                reports[0] = await asyncio.to_thread(self._blocking.submit, *commands, wait_s=wait_s)
            case "command":
                reports[0] = await self._command_line.run(*commands)
            case "pipe":
                reports[0] = await self._command_line.pipe(*commands)
            case "submit_many":
                reports[:] = await client.submit_many(commands, wait_s=wait_s)
            case "session":
                sent = [self._session.send(command, wait_s=wait_s) for command in commands]
                ends = await asyncio.gather(*sent, return_exceptions=True)
                reports[:] = [None if isinstance(end, Exception) else end for end in ends]
                if errors := [end for end in ends if isinstance(end, Exception)]:
                    raise max(errors, key=lambda error: isinstance(error, OutcomeUnknownError))
            case "pipeline":
                options = {"stall_timeout_s": trader.stall_timeout_s} if trader.stall_timeout_s else {}
                async for position, report in client.pipeline(commands, **options):
                    reports[position] = report
            case "submit_once":
                (report,) = await client.submit_once(commands)
                try:
                    (report,) = await client.collect(report["origin"], report["origin_sequence"], 1, wait_s=wait_s)
                except RaftbookError as error:
                    raise OutcomeUnknownError(f"collect failed with {error.code}: {error}") from error
                reports[0] = None if report["status"] == "pending" else report


async def main(traders: list[tuple[Trader, Access]], kind: type[Trading]) -> None:
    may_trade, lines = asyncio.Event(), asyncio.StreamReader()
    await asyncio.get_running_loop().connect_read_pipe(lambda: asyncio.StreamReaderProtocol(lines), sys.stdin)
    async with asyncio.TaskGroup() as tasks:
        running = []
        for trader, access in traders:
            trading = kind(trader, may_trade)
            running.append(tasks.create_task(trading.run(access)))
            if len(running) % CONNECTING_AT_ONCE == 0:
                await trading.has_connected.wait()
        async for line in lines:
            {b"trade\n": may_trade.set, b"rest\n": may_trade.clear}[line]()
        for task in running:
            task.cancel()


def run(kind: type[Trading]) -> None:
    runpy.run_path(PEER_ROUTES)["install"]()
    uvloop.run(main(msgspec.json.decode(Path(sys.argv[1]).read_bytes(), type=list[tuple[Trader, Access]]), kind))


if __name__ == "__main__":
    run(Trading)
