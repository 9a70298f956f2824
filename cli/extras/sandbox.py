"""The commands `raftbook sandbox` and `raftbook sandbox run`."""

import errno
import json
import os
import re
import shutil
from collections.abc import Collection, Mapping
from functools import partial
from typing import Any, Final, NamedTuple
lazy import asyncio

import typer

from cli.common import options
from cli.common.access import DEFAULT_URL
from cli.display.errors import tell
from cli.display.output import OutputFormat, print_json, wants_table
from raftbook.errors import RaftbookError
lazy from raftbook.extras.local_cluster.local_cluster import run_until_ended
lazy from raftbook.extras.sandbox.enclosure import namespace
lazy from raftbook.extras.sandbox.enclosure.command import check_ports, enclosed, run_command
lazy from raftbook.extras.sandbox.handle import Sandbox
lazy from raftbook.extras.sandbox.options import CCXT_OPTIONS, Options, ccxt_addresses
lazy from raftbook.serving.process.imports import quick_imports

app = typer.Typer()

_NOT_EXECUTABLE: Final = 126
_NOT_FOUND: Final = 127
"""These two exit codes are the ones that a shell uses."""
_FIRST_LINE_ERRORS: Final = {
    errno.ENOEXEC: "it has no #! line",
    errno.ENOENT: "its #! line names a program that does not exist",
}
_speed: Final = partial(options.seconds, expected="a factor")


class Market(NamedTuple):
    """The options that `sandbox` and `sandbox run` share."""

    seed: int | None = options.number("--seed", "The random seed for prices. Default: a new one.", least=0)
    still: bool = options.flag("--still", "Prices and simulated traders move only on your command.")
    nodes: int = options.number("--nodes", "How many nodes. Default: 1.", default=1)
    config: str | None = options.text(
        "--config", "FILE", "Take the assets, instruments, deposits and limits of this configuration."
    )
    exchange_info: str | None = options.text(
        "--exchange-info", "FILE", "Take the symbols and their rules from a saved Binance exchangeInfo response."
    )
    symbols: str | None = options.text("--symbols", "A,B", "Simulate only these symbols.")
    prices: list[str] | None = options.text(
        "--prices", "[SYMBOL=]FILE", "Take prices from this file of candles or trades. Can be repeated."
    )
    named: list[str] | None = options.text("--column", "FIELD=COLUMN", "Maps a field to a column, as in price=Bid.")
    speed: float = options.text(
        "--speed", "N", "Market seconds per real second. Default: 1.", default=1.0, parser=_speed
    )
    no_play_money: bool = options.flag("--no-play-money", "A new account has no money until it gets a deposit.")

    def asked(self, port: int, limits: Any) -> Options:
        wanted = () if self.symbols is None else tuple(self.symbols.split(","))
        files = self.config, self.exchange_info
        prices, columns = tuple(self.prices or ()), tuple(self.named or ())
        asked = Options(port, self.seed, self.still, self.nodes, *files, wanted, prices, self.speed, limits, columns)
        return asked._replace(play_money=not self.no_play_money)


def _limits(default: str) -> Any:
    explanation = f"Which rate limits to enforce on requests, orders and connections. Default: {default}."
    return options.choice("--limits", ["none", "binance"], explanation, default=default)


def _ports(name: str, explanation: str) -> Any:
    return options.number(name, f"{explanation} Repeat it for more ports.", metavar="PORT")


@app.command(context_settings={"allow_extra_args": True})
@options.grouped
def sandbox(
    *,
    context: typer.Context,
    market: Market,
    port: int = options.number(
        "--port",
        "The first node's port. Its FIX port is 1,000 higher. 0 picks free ports. Default: 8101.",
        least=0,
        default=8101,
    ),
    limits: str = _limits("none"),
    output: options.Output = None,
) -> None:
    """Runs a simulated market for testing trading programs, with prices, candles, traders and play money.

    It has Binance's API, and any API key works. It listens only on this machine, and runs until Ctrl-C. Then its data
    is deleted.
    """
    if "run" in context.args:
        context.fail("Options go after `run`, as in `raftbook sandbox run --still -- python bot.py`.")
    if context.args:
        context.fail(f"Got unexpected extra arguments ({' '.join(context.args)})")
    run_until_ended(_run(market.asked(port, limits), output))


@app.command("sandbox run", context_settings={"allow_interspersed_args": False})
@options.grouped
def run(
    *,
    market: Market,
    command: list[str] = typer.Argument(metavar="COMMAND...", help="The program and its arguments, after `--`."),
    port: int = options.number("--port", "The port of the first node. Default: a free one.", least=0, default=0),
    limits: str = _limits("binance"),
    reach: list[int] | None = _ports("--reach", "Let the program use this port of 127.0.0.1, as for a database."),
    publish: list[int] | None = _ports("--publish", "Expose this port of the program, such as a web UI, on 127.0.0.1."),
) -> None:
    """Runs your unmodified Binance trading program against a new simulated market.

    Binance's host names resolve to this sandbox. The program has no other network access, except to the ports of
    --reach. So it cannot trade at the real Binance, even with a real key. The exit code is the program's. This needs
    Linux.
    """
    namespace.check_system()
    ports = reach or [], publish or []
    check_ports(*ports)
    if shutil.which(command[0]) is None:
        tell(_why_not_found(command[0]))
        raise typer.Exit(_NOT_FOUND)
    with Sandbox(**market.asked(port, limits)._asdict()) as opened, enclosed(opened, command, *ports) as environment:
        for note in opened.notes:
            tell(note)
        tell(f"the sandbox is open, with seed {opened.seed}; its trading page is {opened.url}/")
        try:
            code = run_command(command, environment, tell)
        except OSError as error:
            reason = _FIRST_LINE_ERRORS.get(error.errno or 0)
            advice = f"{reason}; {_with_interpreter(command[0])}" if reason else error.strerror
            tell(f"cannot run {command[0]}: {advice}")
            raise typer.Exit(_NOT_EXECUTABLE) from error
        _summarize(opened)
    raise typer.Exit(code)


def _why_not_found(program: str) -> str:
    if os.path.isfile(program):  # noqa: PTH113 (Path.is_file raises for a name that is too long)
        reason = "is not in PATH" if os.access(program, os.X_OK) else "is not executable"
        return f"{program} {reason}; {_with_interpreter(program)}"
    if " " in program and shutil.which(program.partition(" ")[0]):
        return f"{program}: command not found; leave out the quotes around the command"
    return f"{program}: command not found"


def _with_interpreter(program: str) -> str:
    return f"name its interpreter, as in `raftbook sandbox run -- python {program}`"


def _summarize(opened: Sandbox) -> None:
    """Prints the requests that the sandbox did not know, and the configured faults that affected no request.

    A failure here must not change the exit code.
    """
    try:
        unknown, unused = opened.unknown_requests(), opened.unused_faults()
    except RaftbookError as error:
        tell(f"cannot list the unknown requests and unused faults: {error}")
        return
    if unknown:
        rows = [f"{count:6,} times {request}" for request, count in unknown.items()]
        tell("\n".join(["the sandbox did not know these requests:", *rows]))
    for fault in unused:
        tell(f"the fault {fault} affected no request; check its path and method")


async def _run(asked: Options, output: OutputFormat | None) -> None:
    with quick_imports():
        from raftbook.extras.sandbox.director import running  # noqa: PLC0415 (see quick_imports)

    if asked.prices and wants_table(output):
        tell("reading the prices; a million trades take some seconds")
    async with running(asked) as director:
        for recording in director.plan.recordings.values():
            for note in recording.notes:
                tell(note)
        text = welcome(director.announcement(), director.plan.pairs, has_play_money=asked.play_money)
        if wants_table(output) and output is None:
            print(fitted(text, shutil.get_terminal_size().columns), flush=True)
            director.narrate()
        elif wants_table(output):
            print(text, flush=True)
        else:
            print_json(director.announcement())
        await asyncio.Event().wait()


def welcome(announcement: Mapping[str, Any], symbols: Collection[str], *, has_play_money: bool = True) -> str:
    url = announcement["url"]
    elsewhere = "" if url == DEFAULT_URL else f" --url {url}"
    command = f"book {next(iter(symbols))} --watch" if symbols else "instruments"
    return f"""The sandbox is open: {", ".join(symbols) or "no instrument yet"}, with seed {announcement["seed"]}.
The page, /v1 and Binance's API are at {", ".join(announcement["urls"])}
FIX 4.4 is at {", ".join(announcement["fix_addresses"])}
Any API key works{", and gets play money" if has_play_money else ""}. To point ccxt at it:

    exchange = ccxt.binance({{"apiKey": "bot", "secret": "any", "options": {_python(CCXT_OPTIONS)}}})
    exchange.urls["api"] = {_python(ccxt_addresses(url))}

In another terminal: raftbook {command}{elsewhere}
Ctrl-C closes it."""


def fitted(text: str, columns: int) -> str:
    """Wraps long lines after commas. The sample code stays valid, since its commas are inside brackets."""
    lines = []
    for line in text.splitlines():
        first, *parts = re.split(r"(?<=,) ", line)
        lines.append(first)
        for part in parts:
            if len(lines[-1]) + len(part) < columns:
                lines[-1] += f" {part}"
            else:
                lines.append(f"        {part}")
    return "\n".join(lines)


def _python(value: object) -> str:
    return json.dumps(value).replace("false", "False")
