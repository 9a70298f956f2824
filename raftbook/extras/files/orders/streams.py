"""Reads lines from an open stream, and parses a line into a command."""

from collections.abc import Callable, Iterator
from io import BufferedReader
from typing import Final

from raftbook.errors import InvalidCommandError
from raftbook.extras.files.orders.lines import Line
from raftbook.extras.files.orders.reader import OrderFileReader
from raftbook.formats.json import Admit, command_from_json
from raftbook.formats.json.decimals import Decimals
from raftbook.vocabulary.commands import Command

CHUNK_BYTES: Final = 1 << 16


def read_batches(stream: BufferedReader, reader: OrderFileReader) -> Iterator[list[Line]]:
    """Yields the commands in batches of limited size, as soon as they are complete.

    Raises InvalidCommandError if the input as a whole has no orders.
    """
    while chunk := stream.read1(CHUNK_BYTES):
        yield from reader.batches(chunk)
    yield from reader.batches(b"", is_last=True)


def command_of(line: Line, name_it: Callable[[], str], admit: Admit, decimals: Decimals | None = None) -> Command:
    """Parses the command on a line. `name_it` generates a missing client order id. Raises InvalidCommandError."""
    if line.text is None:
        raise line.explained(InvalidCommandError(line.fault))
    try:
        return command_from_json(line.text, generate_client_order_id=name_it, admit=admit, decimals=decimals)
    except InvalidCommandError as error:
        raise line.explained(error) from None
