"""The rows of a table, and how to get them from text with a delimiter between the columns."""

from __future__ import annotations

import csv
import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import islice
from types import MappingProxyType
from typing import Final, NamedTuple

from raftbook.errors import InvalidCommandError
from raftbook.formats.json.typed.spellings import column_named

DELIMITERS: Final = ",;\t|"
MOST_ROWS_BEFORE_NAMES: Final = 50
_FEWEST_KNOWN_NAMES: Final = 2
_MOST_NOTED: Final = 5
_LETTERS: Final = 26
ERROR_TEXT: Final = re.compile(r"#(N/A|NV|N/D|[A-Z/0]+[!?]|#+)|Err:[0-9]{3}")
"""What spreadsheets show in a cell with an error, or in one that is too narrow."""


class Row(NamedTuple):
    """In a workbook, `numbers` are the places of the cells that hold no text, and `faults` says why others are lost.

    The cells at the places in `merged` begin in a row above. `shown` has the numbers that a format shows as another
    text, such as 00042. In a file with commas, `text` is the row as it is written.
    """

    number: int
    cells: list[str]
    numbers: frozenset[int] = frozenset()
    faults: Mapping[int, str] = MappingProxyType({})
    merged: frozenset[int] = frozenset()
    shown: Mapping[int, str] = MappingProxyType({})
    text: str = ""

    def cell(self, place: int) -> str:
        # An apostrophe in front keeps spreadsheets from taking text for a number or a formula.
        return self.cells[place].removeprefix("'") if place < len(self.cells) else ""


class Sheet(NamedTuple):
    """Each call of `rows` begins at the first row. Empty rows are left out."""

    rows: Callable[[], Iterator[Row]]
    delimiter: str = ""

    def names(self) -> Row | None:
        """The row with the names of the columns."""
        best = max(islice(self.rows(), MOST_ROWS_BEFORE_NAMES), key=lambda row: _known_names(row.cells), default=None)
        return best if best is not None and _known_names(best.cells) >= _FEWEST_KNOWN_NAMES else None


def plain_name(name: str) -> str:
    return "".join(filter(str.isalnum, name.casefold()))


def place_of(cell_name: str) -> int:
    """0 for A7, 26 for AA7."""
    place = 0
    for letter in re.sub(r"[^A-Z]", "", cell_name.upper()):
        place = place * _LETTERS + ord(letter) - ord("A") + 1
    return place - 1


def cell_name(place: int, number: int) -> str:
    """The reverse of `place_of`."""
    letters = ""
    while place >= 0:
        place, letter = divmod(place, _LETTERS)
        letters, place = chr(ord("A") + letter) + letters, place - 1
    return f"{letters}{number}"


def error_fault(text: str) -> str:
    return f"holds the error {text}; correct it"


def lines_named(numbers: Sequence[int]) -> str:
    """`line 2`, or `lines 2, 3, 4, 5, 6 and 10 more`."""
    named = ", ".join(map(str, numbers[:_MOST_NOTED]))
    more = f" and {len(numbers) - _MOST_NOTED:,} more" if len(numbers) > _MOST_NOTED else ""
    return f"{'line' if len(numbers) == 1 else 'lines'} {named}{more}"


def skipped(numbers: Sequence[int], why: str) -> list[str]:
    """The note about these lines, if there are any."""
    return [f"{lines_named(numbers)} skipped: {why}"] if numbers else []


def names_columns(line: bytes) -> bool:
    """Whether a table can begin with this line."""
    text = line.decode(errors="replace")
    return _known_names(text.split(_delimiter([text], _known_names))) >= _FEWEST_KNOWN_NAMES


def decoded(text: bytes) -> str:
    try:
        return text.decode()
    except UnicodeDecodeError:
        return text.decode("cp1252", errors="replace")  # What Excel on Windows saves as plain CSV.


def _known_names(cells: Iterable[str]) -> int:
    return sum(column_named(cell)[0] is not None for cell in cells)


def sheet_of_text(text: bytes, known_names: Callable[[Iterable[str]], int] = _known_names) -> Sheet:
    """`known_names` counts the cells that name a column."""
    lines = [f"{line}\n" for line in decoded(text).split("\n")]  # csv would join the lines of a cell without this.
    delimiter = _delimiter(lines, known_names)

    def rows() -> Iterator[Row]:
        reader = csv.reader(lines, delimiter=delimiter, skipinitialspace=True, strict=True)
        number = 0
        try:
            for cells in reader:
                first, number = number, reader.line_num
                if any(stripped := [cell.strip() for cell in cells]):
                    yield Row(number, stripped, text="".join(lines[first:number]) if delimiter == "," else "")
        except csv.Error as error:
            detail = f"line {number + 1}: a quote is opened but not closed ({error}); correct the line"
            raise InvalidCommandError(detail) from error

    return Sheet(rows, delimiter)


def _delimiter(lines: Sequence[str], known_names: Callable[[Iterable[str]], int]) -> str:
    """The delimiter that gives the most known column names in one line."""
    first = lines[:MOST_ROWS_BEFORE_NAMES]
    return max(DELIMITERS, key=lambda delimiter: max((known_names(line.split(delimiter)) for line in first), default=0))
