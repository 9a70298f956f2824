"""Splits bytes into lines, with bounded memory, and reads the lines as commands."""

import re
from abc import ABC, abstractmethod
from collections.abc import Iterator, Mapping, Sequence
from typing import Final, NamedTuple

import msgspec

from raftbook.errors import InvalidCommandError
from raftbook.extras.files.orders.lookalikes import lookalike_in
from raftbook.extras.fix.codec.fields import problem_with_assets
from raftbook.formats.json import fields_from_json
from raftbook.formats.json.commands import decided_fields
from raftbook.formats.json.decimals import Decimals
from raftbook.formats.json.numbers import MAX_NUMBER_CHARACTERS, decimal_text
from raftbook.formats.json.repeated_fields import repeated_field
from raftbook.vocabulary.commands import COMMANDS, OF_TRADERS

type Fields = Mapping[str, object]

MAX_LINE_BYTES: Final = 1 << 16
"""The maximum line length, far above any real command. Longer lines count as unreadable, which bounds memory."""
TOO_LONG: Final = f"the line is longer than {MAX_LINE_BYTES} bytes"


class Line(NamedTuple):
    """A line of a file that holds one command, as a JSON object. `number` counts from 1.

    `text` is None if the line cannot be read; `fault` then says why. `fix_fields` are the fields of a FIX message that
    must still be checked against the instrument's assets.

    `order_line` is set if a table has its own order ids: it is the number of the line that enters the order. Later
    lines use that order's client order id, by default `id_of_line`. A caller that generates ids must substitute them.
    """

    number: int
    text: bytes | None
    fault: str = ""
    fix_fields: tuple[tuple[str, str], ...] = ()
    order_line: int = 0
    has_empty_account: bool = False
    """Whether the table has an account column, but this row leaves it empty."""

    def explained(self, error: InvalidCommandError) -> InvalidCommandError:
        """Returns `error` reworded for users: it points out lookalike characters, and lists no admin operations."""
        of_traders = ", ".join(op for op, kind in COMMANDS.items() if kind in OF_TRADERS)
        text = str(error).replace(", ".join(COMMANDS), of_traders)
        cause = lookalike_in(str(error) if error.field or not self.text else self.text.decode(errors="replace"))
        return error if text + cause == str(error) else InvalidCommandError(text + cause, error.field)


def id_of_line(number: int) -> str:
    return f"line-{number}"


def command_line(number: int, fields: Fields, defaults: Mapping[str, str]) -> Line:
    """Builds a Line. `defaults` fill in missing fields; only new orders get the symbol, others just the account."""
    if fields["op"] != "new":
        defaults = {name: value for name, value in defaults.items() if name == "account"}
    return Line(number, msgspec.json.encode({**defaults, **fields}))


_MAY_BE_IN_DOUBT: Final = re.compile(rb"[0-9$\\\x80-\xff](?:(?<![0-9])|,[0-9]{3}| [A-Za-z])")
"""Matches text that may hold an ambiguous number: a comma between digits, a unit, or a currency sign.

It begins with one set of characters, since `re` searches for that much faster than for alternatives.
"""


def with_checked_assets(line: Line, decimals: Decimals) -> Line:
    """Returns the line, marked unreadable if its FIX currency or security type does not match the instrument."""
    if line.text is None or not line.fix_fields:
        return line
    command = {"symbol": dict(line.fix_fields).get("55"), **msgspec.json.decode(line.text)}
    problem = problem_with_assets(line.fix_fields, *decimals.assets_of(command))
    return line if problem is None else Line(line.number, None, problem)


def with_decided_numbers(line: Line, decimals: Decimals) -> Line:
    """Resolves ambiguous numbers such as `1,500`, where the instrument's `decimals` allow only one reading."""
    line = with_checked_assets(line, decimals)
    if line.text is None or _MAY_BE_IN_DOUBT.search(line.text) is None:
        return line
    try:
        fields = fields_from_json(line.text)
    except InvalidCommandError:
        return line  # The command parser reports this error later.
    try:
        decided = decided_fields(fields, decimals)
    except InvalidCommandError as error:
        return Line(line.number, None, str(error))
    return line._replace(text=msgspec.json.encode(fields | decided)) if decided else line


def whole_number(column: str, text: str) -> int:
    """Parses a size or a price of recorded order flow. Raises InvalidCommandError unless it is above zero."""
    if not (text.isascii() and text.isdigit()) or len(text) > MAX_NUMBER_CHARACTERS or int(text) == 0:
        raise InvalidCommandError(f"{column} is {text!r}; expected a whole number above zero")
    return int(text)


def price_text(units: str, decimals: int) -> str:
    """Converts an integer price to decimal text: "12345" with 4 `decimals` gives "1.2345"."""
    return decimal_text(whole_number("price", units), decimals)


def _without_repeats(line: Line) -> Line:
    fault = line.text and repeated_field(line.text)
    return Line(line.number, None, fault) if fault else line


class JsonLines:
    """The format with one JSON object per line. It passes lines through, and skips empty lines."""

    def take(self, line: Line) -> Sequence[Line]:
        return (_without_repeats(line),) if line.text is None or line.text.strip() else ()

    def finish(self) -> None:
        """Called at the end of the input. A subclass may raise InvalidCommandError if there was no command at all."""


class LineFormat(JsonLines, ABC):
    """The base class of line-based formats other than JSON. Each line becomes commands, usually one."""

    _skipped: str
    """The message for the user about skipped lines. Their count is appended."""

    def __init__(self, notes: list[str], defaults: Mapping[str, str]) -> None:
        """A message about skipped lines is appended to `notes`. `defaults` fill in a missing symbol or account."""
        self._notes = notes
        self._defaults = defaults
        self._others = 0

    @abstractmethod
    def _commands(self, text: bytes) -> Sequence[Fields]:
        """Returns the commands of one line. Raises InvalidCommandError if the line cannot be read."""

    def take(self, line: Line) -> Sequence[Line]:
        if line.text is None or not line.text.strip():
            return super().take(line)
        try:
            commands = self._commands(line.text)
        except InvalidCommandError as error:
            return [Line(line.number, None, str(error))]
        self._others += not commands
        return [command_line(line.number, fields, self._defaults) for fields in commands]

    def finish(self) -> None:
        if self._others:
            self._notes.append(f"{self._skipped}: {self._others}")


class LineSplitter:
    """Splits chunks of bytes into lines. Holds at most one unfinished line."""

    def __init__(self) -> None:
        self._number = 0
        self._rest = b""
        self._is_overlong = False

    def feed(self, chunk: bytes) -> list[Line]:
        """Returns the lines that `chunk` completes. O(length of the chunk and of the unfinished line)."""
        *complete, self._rest = (self._rest + chunk).split(b"\n")
        lines = [self._line(text) for text in complete]
        if len(self._rest) > MAX_LINE_BYTES:
            self._rest = b""
            self._is_overlong = True
        return lines

    def finish(self) -> list[Line]:
        """Returns the last line, if no line feed ends it."""
        rest, self._rest = self._rest, b""
        return [self._line(rest)] if rest or self._is_overlong else []

    def _line(self, text: bytes) -> Line:
        self._number += 1
        is_overlong, self._is_overlong = self._is_overlong or len(text) > MAX_LINE_BYTES, False
        if is_overlong:
            return Line(self._number, None, f"{TOO_LONG}; write one command per line")
        return Line(self._number, text)


_TOKENS: Final = re.compile(rb'"(?:[^"\\]++|\\.)*+"|[{}]', re.DOTALL)
_BETWEEN: Final = re.compile(rb"[\s,\[\]]*")


def objects_of(text: bytes) -> Iterator[Line]:
    """Yields each top-level JSON object in `text` with its line number. Objects may span lines or be in an array.

    Raises InvalidCommandError for other text between the objects, or if the last object is not closed. O(size).
    """
    depth, start, end, number, counted = 0, 0, 0, 1, 0
    for token in _TOKENS.finditer(text):
        mark = token.group()
        if mark == b"{":
            if depth == 0:
                start = token.start()
                _check_between(text, end, start)
                number += text.count(b"\n", counted, start)
                counted = start
            depth += 1
        elif mark == b"}":
            depth -= 1
            if depth == 0:
                end = token.end()
                if end - start > MAX_LINE_BYTES:
                    yield Line(number, None, f"the object is longer than {MAX_LINE_BYTES} bytes, which no command is")
                else:
                    yield _without_repeats(Line(number, text[start:end]))
            elif depth < 0:
                break
    if depth > 0:
        raise InvalidCommandError(f"the JSON object that begins in line {number} does not end; the file is incomplete")
    _check_between(text, end, len(text))


def _check_between(text: bytes, start: int, end: int) -> None:
    match = _BETWEEN.fullmatch(text, start, end)
    if match is None:
        number = 1 + text.count(b"\n", 0, start + len(_BETWEEN.match(text, start, end).group()))  # type: ignore[union-attr]
        raise InvalidCommandError(f"line {number}: expected a JSON object with a command")
