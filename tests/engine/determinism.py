"""The same log gives the same events and the same state: on every run, machine and interpreter.

    python -m tests.engine.determinism                              the digests, as golden/ keeps them
    python -m tests.engine.determinism --interpreters PYTHON …      what each of these makes of the logs, in a table

golden/ keeps the logs as bytes, so they stay the same when a generator changes. They hold every kind of command, and
some bytes that are no command. Only the logs of a feature level that is not released may be written again.

The second form makes a virtual environment with the locked dependencies for each interpreter, and throws it away
again. Exit code 1 if any two differ, or if they differ from what is kept.
"""

import argparse
import lzma
import shutil
import subprocess
import sys
import tempfile
from hashlib import blake2b
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from rich.console import Console
from rich.table import Table

from raftbook.engine import Event, Exchange, Execution, Malformed
from raftbook.state_machine import StateMachine
from raftbook.vocabulary import RawRun, encode_entry
from raftbook.vocabulary.cbor import decode_item, encode_item
from raftbook.vocabulary.command_bytes import encode_logged
from raftbook.vocabulary.commands import LoggedCommand
from tests.support.releases import RELEASED_LEVEL

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

PROJECT_ROOT = Path(__file__).resolve().parents[2]
GOLDEN = Path(__file__).parent / "golden"
KEPT = GOLDEN / "digests.txt"
LOG_SUFFIX = ".cbor.xz"

ORIGIN = "n1.1"
NO_COMMAND = b"\xff"
SUBPROCESS_TIMEOUT_S = 600


class Log(NamedTuple):
    name: str
    closed_orders_kept: int
    raw_entries: tuple[bytes, ...]


class Digests(NamedTuple):
    """Of the log's bytes, of every event that it led to (the chain), and of the state at its end; hexadecimal."""

    log: str
    events: str
    state: str


def state_machine(closed_orders_kept: int) -> StateMachine:
    machine = StateMachine()
    machine.exchange = Exchange(closed_orders_kept=closed_orders_kept)
    return machine


def raw_entry(timestamp: int, first_sequence: int, commands: Sequence[LoggedCommand]) -> bytes:
    raw = tuple(NO_COMMAND if isinstance(command, Malformed) else encode_logged(command) for command in commands)
    return encode_entry(timestamp, [RawRun(ORIGIN, first_sequence, raw)] if raw else [])


def log_names(golden: Path = GOLDEN) -> list[str]:
    return list(dict.fromkeys(line.split()[0] for line in (golden / KEPT.name).read_text().splitlines()))


def logs(golden: Path = GOLDEN) -> Iterator[Log]:
    for name in log_names(golden):
        closed_orders_kept, raw_entries = decode_item(lzma.decompress(_file_of(name, golden).read_bytes()))
        yield Log(name, closed_orders_kept, tuple(raw_entries))


def _file_of(name: str, golden: Path) -> Path:
    return golden / "logs" / f"{name}{LOG_SUFFIX}"


def is_released(name: str) -> bool:
    """Whether this log belongs to a released feature level. The name of a log begins with its level from 5 on."""
    words = name.split("-")
    return words[0] != "level" or int(words[1]) <= RELEASED_LEVEL


def keep(drawn: Sequence[Log], golden: Path = GOLDEN) -> None:
    """Replaces the logs that are not released, and their digests. The released ones stay as they are."""
    assert not any(is_released(log.name) for log in drawn), "the logs of a released feature level must not change"
    digests = golden / KEPT.name
    released = [line for line in digests.read_text().splitlines(keepends=True) if is_released(line.split()[0])]
    for name in log_names(golden):
        if not is_released(name):
            _file_of(name, golden).unlink()
    for log in drawn:
        _file_of(log.name, golden).write_bytes(lzma.compress(encode_item([log.closed_orders_kept, log.raw_entries])))
    digests.write_text("".join([*released, *map(lines_of, drawn)]))


def events_of(executions: Iterable[Execution]) -> list[Event]:
    return [event for execution in executions for event in execution.events]


def digests_of(log: Log) -> Digests:
    machine = state_machine(log.closed_orders_kept)
    for index, raw in enumerate(log.raw_entries, 1):
        machine.apply(index, raw)
    return Digests(digest_of_log(log), machine.chain_digest.hex(), machine.state_digest())


def digest_of_log(log: Log) -> str:
    return blake2b(b"".join(log.raw_entries), digest_size=32).hexdigest()


def lines_of(log: Log) -> str:
    """A line for each digest: whose log, of what, and the digest."""
    return "".join(f"{log.name} {name} {digest}\n" for name, digest in digests_of(log)._asdict().items())


def report() -> str:
    return "".join(map(lines_of, logs()))


# The command.


def report_of(interpreter: str) -> tuple[str, str]:
    """(version, report) of an interpreter with the locked dependencies, in an environment of its own."""
    path = shutil.which(interpreter)
    if path is None:
        raise SystemExit(f"there is no {interpreter} on the PATH; install it, or leave it out of --interpreters")
    with tempfile.TemporaryDirectory(prefix="raftbook-determinism-") as folder:
        run(path, "-m", "venv", folder)
        python = f"{folder}/bin/python"
        run(
            python,
            "-m",
            "pip",
            "install",
            "--quiet",
            "--no-deps",
            "--require-hashes",
            "--requirement",
            "requirements.lock",
        )
        return run(python, "--version").split()[1], run(python, "-m", "tests.engine.determinism")


def run(*command: str) -> str:
    done = subprocess.run(
        command, cwd=PROJECT_ROOT, capture_output=True, text=True, check=False, timeout=SUBPROCESS_TIMEOUT_S
    )
    if done.returncode != 0:
        raise SystemExit(f"{' '.join(command)} failed:\n{done.stderr}")
    return done.stdout


def compare(interpreters: Sequence[str]) -> bool:
    """Print what each makes of the logs; True if all made the same as is kept."""
    kept = KEPT.read_text()
    table = Table(title=f"{len(log_names())} logs", title_justify="left")
    for header in ("Python", *Digests._fields, "as kept"):
        table.add_column(header, overflow="fold")
    same = True
    for interpreter in interpreters:
        print(f"{interpreter} …", file=sys.stderr)
        version, found = report_of(interpreter)
        columns = (digest_of_lines(found, name) for name in Digests._fields)
        table.add_row(version, *columns, "yes" if found == kept else "NO")
        same = same and found == kept
    Console().print(table)
    return same


def digest_of_lines(found: str, name: str) -> str:
    """One short digest for all lines that are about `name`."""
    lines = [line for line in found.splitlines() if line.split()[1] == name]
    return blake2b("\n".join(lines).encode(), digest_size=6).hexdigest()


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.engine.determinism", description=__doc__)
    parser.add_argument("--interpreters", nargs="+", metavar="PYTHON", help="compare these")
    options = parser.parse_args(arguments)
    if options.interpreters:
        return 0 if compare(options.interpreters) else 1
    print(report(), end="")
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
