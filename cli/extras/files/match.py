"""`raftbook match`: runs commands from a file or standard input through a local engine, without a cluster."""

import os
import stat
import sys
from collections.abc import Callable
from io import BufferedReader, UnsupportedOperation
from typing import Annotated, cast

import msgspec
import typer

from cli.common import options
from cli.display.errors import ExitCode, WrongUsageError, tell
from cli.display.output import console, wants_table, write_lines
from raftbook.errors import InvalidCommandError
from raftbook.vocabulary.commands import AddInstrument
lazy from cli.display.render import BALANCES, event_line, ladder
lazy from cli.display.tables import FittingTable
lazy from cli.display.venue import POSITIONS
lazy from cli.extras.files.matcher import Matcher
lazy from raftbook.extras.files.orders.reader import OrderFileReader
lazy from raftbook.extras.files.orders.streams import read_batches
lazy from raftbook.formats.json import Json, dumps

app = typer.Typer()


@app.command()
def match(
    file: Annotated[typer.FileBinaryRead | None, typer.Argument(help="The orders. Default: standard input.")] = None,
    instrument: list[AddInstrument] | None = options.text(
        "--instrument",
        "SPEC",
        "Add an instrument first: ACME,price_decimals=2,quantity_decimals=0,tick_size=0.01,lot_size=1,… "
        "Can be repeated.",
        parser=options.instrument_spec,
    ),
    book: bool = options.flag("--book", "Print the book of each instrument at the end."),
    strict: bool = options.flag("--strict", "Exit with 1 if a line cannot be read."),
    sheet: str | None = options.text("--sheet", "NAME", "The sheet to read, if the input is a workbook."),
    named: list[str] | None = options.text("--column", "FIELD=COLUMN", "Maps a field to a column, as in price=Bid."),
    allow_doubtful: bool = options.flag("--allow-doubtful", "Also run doubtful rows, such as with an empty account."),
    output: options.Output = None,
) -> None:
    """Runs commands from a file or standard input through the matching engine and prints the events.

    The input is JSON lines or any other order file: CSV, a FIX log, recorded order flow.

    Each command gets the next log index. If a line omits them, `account` is "default", and `client_order_id` is
    "line-N" on line N.

    The clock begins in 1970. A line's `timestamp`, in nanoseconds or ISO 8601, advances it. Expiries and scheduled
    steps that are due run before that line. {"op":"tick","timestamp":"2027-03-25T08:00:00Z"} only advances the clock.

    {"op":"book","symbol":"ACME","depth":5} prints the book. {"op":"positions"} and {"op":"balances"} print all
    positions and balances. A line that cannot be read is answered with `command_rejected` and changes nothing.
    """
    stream = cast("BufferedReader", file or sys.stdin.buffer)
    matcher = Matcher(instrument or ())
    symbols = list(matcher.exchange.instruments)
    # Recorded order flow names no symbol, so default to the only instrument.
    reader = OrderFileReader(
        {"symbol": symbols[0]} if len(symbols) == 1 else {},
        is_live=not _is_file(stream),
        is_replay=True,
        sheet=sheet,
        columns=named or (),
        allows_doubtful=allow_doubtful,
    )
    write = _table_writer() if wants_table(output) else write_lines
    write(matcher.instrument_events)
    try:
        for batch in read_batches(stream, reader):
            write([answer for line in batch for answer in matcher.answer(line)])
    except InvalidCommandError as error:
        raise WrongUsageError(f"{file.name if file else 'standard input'}: {error}") from error
    if book:
        write([dumps(matcher.book(symbol)) for symbol in matcher.exchange.instruments])
    for note in (*reader.notes, *matcher.notes()):
        tell(note)
    if matcher.refused:
        count, first = len(matcher.refused), matcher.refused[0]
        tell(f"{count:,} line{'s' if count > 1 else ''} could not be read, the first one is line {first}")
        if strict:
            raise typer.Exit(ExitCode.FAILED)


def _is_file(stream: BufferedReader) -> bool:
    """Whether the stream is a file with content. An empty file is treated like an empty pipe, which is no error."""
    try:
        status = os.fstat(stream.fileno())
        return stat.S_ISREG(status.st_mode) and status.st_size > 0
    except UnsupportedOperation:
        return False


def _table_writer() -> Callable[[list[bytes]], None]:
    screen = console()

    def write(lines: list[bytes]) -> None:
        for value in map(msgspec.json.decode, lines):
            if "book" in value:
                screen.print(ladder(value))
            elif "event" in value:
                print(event_line(value))
            else:
                ((name, rows),) = value.items()
                columns = POSITIONS if name == "positions" else BALANCES
                screen.print(FittingTable(name, columns, cast("list[Json]", rows)))

    return write
