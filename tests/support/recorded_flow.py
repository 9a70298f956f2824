"""The recorded order flow of the tests: the product's reader, and beside each command what the recording expects."""

import csv
import gzip
import tempfile
from itertools import takewhile
from pathlib import Path
from typing import NamedTuple

from raftbook.extras.local_cluster.recorded_flow import read_commands
from raftbook.vocabulary.commands import AddInstrument, Command
from raftbook.vocabulary.types import Number

INSTRUMENT = AddInstrument("AMZN", 4, 0, Number(1, 4), Number(1, 0))


class RecordedCommand(NamedTuple):
    """`row` is the line of the source that the command restores.

    `expected_maker` is the client order id of the order that an `ioc` must trade with, else None.
    """

    row: int
    command: Command
    expected_maker: str | None


def read_recorded_flow(path: Path, account: str, last_row: int) -> list[RecordedCommand]:
    """The commands up to this line of the source."""
    with gzip.open(path, "rt", newline="") as file:
        lines = [next(file), *takewhile(lambda line: int(line.partition(",")[0]) <= last_row, file)]
    with tempfile.NamedTemporaryFile("w", suffix=".csv") as part:
        part.writelines(lines)
        part.flush()
        commands = read_commands(Path(part.name), symbol="AMZN", account=account, tell=print)
    return [
        RecordedCommand(int(row["row"]), command, row["maker"].replace("~", ":") or None)
        for row, command in zip(csv.DictReader(lines), commands, strict=True)
    ]
