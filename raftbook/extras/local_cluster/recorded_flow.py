from collections.abc import Callable
from itertools import chain, count
from pathlib import Path

from raftbook.errors import ConfigError, InvalidCommandError
from raftbook.extras.files.orders.reader import OrderFileReader
from raftbook.extras.files.orders.streams import command_of, read_batches
from raftbook.formats.json import KeptConditions
from raftbook.vocabulary.commands import Command


def read_commands(path: Path, *, symbol: str, account: str, tell: Callable[[str], None]) -> list[Command]:
    """Returns all commands of an order file, or raises ConfigError. Calls `tell` with a message on skipped input.

    `symbol` and `account` are the defaults for commands that name none.
    """
    reader = OrderFileReader({"symbol": symbol, "account": account})
    numbers = count(1)
    place = str(path)
    commands = []
    try:
        with path.open("rb") as stream:
            for line in chain.from_iterable(read_batches(stream, reader)):
                place = f"{path}, line {line.number}"
                commands.append(command_of(line, lambda: f"order-{next(numbers)}", KeptConditions()))
            place = str(path)
    except OSError as error:
        raise ConfigError(f"cannot read {path}: {error.strerror}") from error
    except InvalidCommandError as error:
        raise ConfigError(f"{place}: {error}") from error
    for note in reader.notes:
        tell(f"{path}, {note}")
    return commands
