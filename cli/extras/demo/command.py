"""The command `raftbook demo`."""

import errno
import math
import shlex
import shutil
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final
lazy import tempfile

import typer

from cli.common import options
from cli.display.errors import ExitCode, WrongUsageError, tell
from cli.display.output import console, print_result, wants_table
lazy from cli.extras.demo.open_market import run_open_market
lazy from cli.extras.demo.scenario import Plan, run_scenario
lazy from cli.extras.demo.view import closing_json, closing_view, progress_view, verdict
lazy from raftbook.basics.child_processes import module_command
lazy from raftbook.extras.local_cluster.local_cluster import run_until_ended

app = typer.Typer()

DEFAULT_SECONDS: Final = 20.0
DEFAULT_KILL_EVERY_S: Final = 6.0
DEFAULT_RATE: Final = 3_000
"""The default order rate. It is low enough that a laptop with two cores can restart a killed node meanwhile.

`raftbook bench` measures the highest possible rate.
"""
DEFAULT_MARKET_RATE: Final = 100
CLOSED_OUTPUT: Final = (errno.EPIPE, errno.EIO)
"""Errors of writing to a closed pipe, and to a closed terminal."""


@app.command()
def demo(
    seconds: float | None = options.duration(
        "--seconds",
        "Seconds to trade; two failovers always finish. Default: 20, or until the --data file ends.",
        metavar="N",
    ),
    keep: bool = options.flag("--keep", "Keep the market open until Ctrl-C, so that you can trade in it."),
    kill_leader_every_s: float | None = options.duration(
        "--kill-leader-every", "Kill the leader every S seconds. Default: 6, or never with --keep."
    ),
    data: str | None = options.text("--data", "FILE", "Replay recorded order flow, such as AMZN_flow_5.csv.gz."),
    seed: int = options.number("--seed", "Seed of the generated orders.", least=0, default=1),
    rate: int | None = options.number(
        "--rate", "The highest number of commands per second. Default: 3000, or 100 with --keep."
    ),
    output: options.Output = None,
) -> None:
    """Runs three nodes on this machine, trades at all of them, cuts the leader off, and kills it again and again.

    Example: `raftbook demo --seconds 10`

    The node that is cut off takes an order as pending, while the others trade on. After reconnecting, that order runs
    once. With --data no node is cut off, since the extra orders would change the recorded market.

    One trader runs a local copy of the order book, which checks every trade. At the end, the demo checks a signed
    receipt, and compares the answers that the clients got with the logs of all nodes. The exit code is 1 if an order
    was lost or entered twice, if the nodes or that copy differ, or if the partition did not go as described.

    With --keep, it runs a three-node sandbox instead, with ACME as an extra symbol. It prints the addresses of the
    trading pages, and a command that causes a partition. It stays open until Ctrl-C.
    """
    if keep:
        if seconds is not None or data is not None:
            raise WrongUsageError("--keep runs until Ctrl-C; leave out --seconds and --data")
        run_until_ended(run_open_market(kill_leader_every_s, seed, rate or DEFAULT_MARKET_RATE, output))
        return

    file = Path(data) if data is not None else None
    if seconds is None:  # Recorded order flow is replayed to its end.
        seconds = math.inf if file is not None else DEFAULT_SECONDS
    plan = Plan(seconds, kill_leader_every_s or DEFAULT_KILL_EVERY_S, seed, file, rate or DEFAULT_RATE)
    with temporary_folder() as folder:
        with progress_view() as show:
            outcome = run_until_ended(run_scenario(plan, folder, show))
        print_result(closing_json(outcome), output, lambda _: closing_view(outcome))
        if output is None and wants_table(output):
            console().print(verdict(outcome))
        for problem in outcome.problems:
            tell(problem)
        if outcome.problems:
            raise typer.Exit(ExitCode.FAILED)
    tell(f"next, trade in such a market yourself: {next_command()}")


def next_command() -> str:
    """Returns the command line for `raftbook demo --keep`, to suggest to the user.

    It names the program the way it was started, since `make demo` does not put `raftbook` on the PATH.
    """
    program = ["raftbook" if shutil.which("raftbook") == sys.argv[0] else sys.argv[0]]
    if program[0].endswith(".py"):
        program = module_command("raftbook")
    return shlex.join([*program, "demo", "--keep"])


@contextmanager
def temporary_folder() -> Iterator[Path]:
    """A temporary folder for the nodes. It is kept after a failure, since their logs say what went wrong.

    It is deleted if the terminal or pipe of the demo has closed, since nobody would learn where it is.
    """
    folder = Path(tempfile.mkdtemp(prefix="raftbook-demo-"))
    is_kept = False
    try:
        yield folder
    except Exception as error:
        is_output_closed = isinstance(error, OSError) and error.errno in CLOSED_OUTPUT
        if any(folder.iterdir()) and not is_output_closed:
            size_bytes = sum(path.stat().st_size for path in folder.rglob("*") if path.is_file())
            tell(
                f"the logs and data of the nodes are kept in {folder} ({size_bytes / 1e6:,.0f} MB) to find the cause; "
                "delete the folder when you are done"
            )
            is_kept = True
        raise
    finally:
        if not is_kept:
            shutil.rmtree(folder, ignore_errors=True)
