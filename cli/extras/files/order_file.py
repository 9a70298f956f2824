"""Reads commands from files, pipes and terminals.

Lines from a pipe are read as they arrive, so that each gets its answer at once. A file is read and checked before the
first command is sent.

In a file, an order without a `client_order_id` gets a hash of its fields, the count of equal orders after it, and the
batch name. So an order keeps its id when other lines are corrected, added or removed. An equal order in another file
gets the same id, because a new file cannot be distinguished from a corrected file; repeats.py makes the user say which
it is. An order list gets its `client_list_id` in the same way.
"""

import os
from array import array
from collections import Counter
from collections.abc import AsyncIterator, Iterable, Iterator, Sequence
from datetime import UTC, datetime
from hashlib import blake2b
from itertools import chain, pairwise
from typing import IO, Any, Final, NamedTuple

import msgspec

from cli.common.decimals import NodeDecimals
from cli.display.errors import WrongUsageError, tell
from raftbook.basics.systems import read_when_ready
from raftbook.client.values.arguments import ID_FIELDS, named_order_ids
from raftbook.errors import InvalidCommandError
from raftbook.extras.files.orders.lines import Line, with_decided_numbers
from raftbook.extras.files.orders.reader import OrderFileReader
from raftbook.extras.files.orders.streams import CHUNK_BYTES, command_of, read_batches
from raftbook.formats.json import Json, KeptConditions
from raftbook.formats.json.admission import funded_by, mistaken_time
from raftbook.formats.json.decimals import Decimals
from raftbook.formats.json.typed.spellings import respelled

LINES_NAMED: Final = 5
"""How many further unreadable lines an error message names after the first."""

_MADE_ID_PREFIX: Final = "file-"

_UNNAMED: Final = "unnamed"
_DECODED: Final = ("op", *ID_FIELDS.values())
_encoder: Final = msgspec.json.Encoder(order="sorted")
_document_decoder: Final = msgspec.json.Decoder(dict[str, msgspec.Raw])
_orders_decoder: Final = msgspec.json.Decoder(list[dict[str, msgspec.Raw]])
_plain_decoder: Final = msgspec.json.Decoder(dict[str, Any], float_hook=msgspec.Raw)
"""Decodes a checked command. A number with a fraction stays raw JSON, so that it keeps its exact digits."""
_row_decoder: Final = msgspec.json.Decoder(tuple[int, int | None, bool, msgspec.Raw])


class FileOptions(NamedTuple):
    """The options of `raftbook submit` that go with --file."""

    batch: str | None = None
    resume: bool = False
    from_line: int = 1
    sheet: str | None = None
    columns: Sequence[str] = ()
    allow_doubtful: bool = False
    op: str | None = None
    account: str | None = None
    asset: str | None = None

    def reader(self, decimals: NodeDecimals, *, is_live: bool) -> OrderFileReader:
        today = datetime.now(UTC).date()
        return OrderFileReader(
            is_live=is_live,
            sheet=self.sheet,
            columns=self.columns,
            today=today,
            allows_doubtful=self.allow_doubtful,
            op=self.op,
            account=self.account,
            asset=self.asset,
            check_payment=decimals.check_payment,
        )


class FileCommand(msgspec.Struct, frozen=True):
    """A command ready to send. `order_key` is a hash of its fields if it needs a generated client id, else None."""

    line: int
    document: Json
    order_key: int | None
    has_empty_account: bool = False
    payees: Sequence[str] = ()
    """The accounts that it could create. Only `read_command` sets them."""

    @property
    def id_field(self) -> str:
        return _id_field(self.document)

    @property
    def has_made_ids(self) -> bool:
        """Whether all its orders have generated ids, which another --batch changes."""
        return self.order_key is not None and all(
            name.startswith(self.client_id) for name in named_order_ids([self.document])
        )

    @property
    def client_id(self) -> str:
        return str(self.document.get(self.id_field, ""))


def _id_field(document: Json) -> str:
    return ID_FIELDS.get(str(document["op"]), "client_order_id")


async def lines_of_pipe(name: str, descriptor: int, decimals: Decimals, reader: OrderFileReader) -> AsyncIterator[Line]:
    """Yields each command line of a pipe as it arrives. Other tasks run while it waits for input."""
    while True:
        chunk = await read_when_ready(descriptor, CHUNK_BYTES)
        try:
            for line in chain.from_iterable(reader.batches(chunk, is_last=not chunk)):
                yield with_decided_numbers(line, decimals)
        except InvalidCommandError as error:
            raise WrongUsageError(f"{name}: {error}") from error
        if not chunk:
            _tell_notes(name, reader)
            return


def read_command(line: Line, decimals: Decimals | None = None) -> FileCommand:
    """Parses the command on a line, without generating a missing client order id. Raises InvalidCommandError."""
    is_unnamed = False

    def name() -> str:
        nonlocal is_unnamed
        is_unnamed = True
        return _UNNAMED

    command = command_of(line, name, KeptConditions(), decimals)
    if (mistake := mistaken_time(command)) is not None:
        raise mistake
    document = _document_of(line.text or b"")
    if not is_unnamed:
        return FileCommand(line.number, document, None, line.has_empty_account, funded_by(command))
    document.pop(_id_field(document), None)  # An id of null must hash the same as a missing id.
    key = int.from_bytes(blake2b(_encoder.encode(document), digest_size=8).digest())
    return FileCommand(line.number, document, key, line.has_empty_account)


def share_id(command: FileCommand, order_line: int, ids: dict[int, str]) -> None:
    """Copies an order's client order id to the later lines that cancel or replace the order.

    `order_line` is the line that enters the order, or 0. `ids` maps such lines to ids, and is updated here.
    Raises InvalidCommandError if this run has not sent that order.
    """
    if order_line == command.line:
        ids[order_line] = command.client_id
    elif order_line in ids:
        command.document["client_order_id"] = ids[order_line]
    elif order_line:
        detail = f"this run has not sent the order of line {order_line}; look for it with `raftbook orders`"
        raise InvalidCommandError(detail, "order_id")


def _document_of(text: bytes | msgspec.Raw) -> Json:
    """Returns the fields of a JSON object. Most values stay raw JSON, so that numbers keep their exact digits."""
    values = respelled(_document_decoder.decode(text))
    document: Json = {**values}
    for name in _DECODED:
        if name in values:
            document[name] = msgspec.json.decode(values[name])
    if "orders" in values:  # Parse them, so that a list's id does not depend on its JSON layout.
        document["orders"] = [respelled(order, may_add_op=False) for order in _orders_decoder.decode(values["orders"])]
    return document


def lines_of_file(name: str, descriptor: int, decimals: Decimals, reader: OrderFileReader) -> Iterator[Line]:
    """Yields the commands of a file in any format that OrderFileReader knows. Then tells the user what was skipped.

    Raises WrongUsageError if the file as a whole has no orders.
    """
    try:
        with os.fdopen(descriptor, "rb", closefd=False) as stream:
            for line in chain.from_iterable(read_batches(stream, reader)):
                yield with_decided_numbers(line, decimals)
    except InvalidCommandError as error:
        raise WrongUsageError(f"{name}: {error}; nothing was submitted") from error
    _tell_notes(name, reader)


def _tell_notes(name: str, reader: OrderFileReader) -> None:
    for note in reader.notes:
        tell(f"{name}, {note}")


class UnreadableLinesError(WrongUsageError):
    """Raised when a file is refused as a whole. `faults` has (line number, error) for each line at fault."""

    def __init__(self, message: str, faults: list[tuple[int, InvalidCommandError]]) -> None:
        super().__init__(message)
        self.faults = faults


class OrderFile:
    """The checked commands of a file, in order and with their client ids."""

    def __init__(
        self,
        name: str,
        lines: Iterable[Line],
        rows: IO[bytes],
        *,
        batch: str = "",
        decimals: Decimals | None = None,
        from_line: int = 1,
        skips_faults: bool = False,
    ) -> None:
        """Reads and checks all lines. `rows` is an empty file that holds the commands until they are sent.

        Raises WrongUsageError if a line is not a command, or if the file as a whole has no orders.
        """
        self.count, self.has_orders = 0, False
        self.payees: dict[str, int] = {}
        """The first line that pays each account, from `from_line` on."""
        self._batch = batch
        self._rows = rows
        self._order_lines: dict[int, int] = {}
        keys = array("Q")
        faults: list[tuple[int, InvalidCommandError]] = []
        for line in lines:
            try:
                command = read_command(line, decimals)
            except InvalidCommandError as error:
                faults.append((line.number, error))
                continue
            self.count += 1
            self.has_orders |= command.document["op"] in ID_FIELDS
            for payee in command.payees if line.number >= from_line else ():
                self.payees.setdefault(payee, line.number)
            if line.order_line:
                self._order_lines[line.number] = line.order_line
            if command.order_key is not None:
                keys.append(command.order_key)
            row = _encoder.encode((command.line, command.order_key, command.has_empty_account, command.document))
            self._rows.write(row.replace(b"\n", b" ") + b"\n")  # An array may be written over several lines.
        if faults and not skips_faults:
            raise UnreadableLinesError(_explained(name, faults), faults)
        self._equal_after = Counter(key for key, following in pairwise(sorted(keys)) if key == following)

    def commands(self, first_line: int = 1) -> Iterator[FileCommand]:
        self._rows.seek(0)
        ids: dict[int, str] = {}
        remaining = self._equal_after.copy()
        for row in self._rows:
            line, key, has_empty_account, text = _row_decoder.decode(row)
            document = _plain_decoder.decode(text)
            if key is not None:
                equal_after = remaining[key]
                if equal_after:
                    remaining[key] -= 1
                place = f"{equal_after} {self._batch}\n".encode(errors="surrogateescape")
                name = blake2b(place + bytes(text), digest_size=12).hexdigest()
                document[_id_field(document)] = f"{_MADE_ID_PREFIX}{name}"
            command = FileCommand(line, document, key, has_empty_account)
            share_id(command, self._order_lines.get(line, 0), ids)
            if line >= first_line:
                yield command


def _explained(name: str, faults: list[tuple[int, InvalidCommandError]]) -> str:
    """Returns the error text: `orders.jsonl, line 3: …; lines 7, 9 cannot be read either; …`. Pure."""
    (first, error), *others = faults
    sentence = f"{name}, line {first}: {error}"
    if others:
        numbers = ", ".join(str(number) for number, _ in others[:LINES_NAMED])
        more = f" and {len(others) - LINES_NAMED:,} more" if len(others) > LINES_NAMED else ""
        sentence += f"; line{'s' if len(others) > 1 else ''} {numbers}{more} cannot be read either"
    return f"{sentence}; nothing was submitted; correct the file and submit it again"
