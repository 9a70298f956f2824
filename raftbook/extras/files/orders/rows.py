"""The rows of a table, and how to get them from text with a delimiter between the columns."""

import csv
import json
import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from io import BytesIO
from itertools import islice
from types import MappingProxyType
from typing import Any, Final, NamedTuple
from unicodedata import normalize

import msgspec

from raftbook.basics.line_numbers import lines_named
from raftbook.errors import InvalidCommandError
from raftbook.extras.files.orders.columns import Named, examples
from raftbook.extras.files.orders.lines import MAX_LINE_BYTES, TOO_LONG, Line
from raftbook.extras.files.orders.order_columns import fit, usual_names
from raftbook.extras.files.texts import encoding_of
from raftbook.formats.json.typed.typed_numbers import is_number

DELIMITERS: Final = ",;\t|"
MOST_ROWS_BEFORE_NAMES: Final = 50
_LETTERS: Final = 26
ERROR_TEXT: Final = re.compile(r"#(N/A|NV|N/D|[A-Z/0]+[!?]|#+)|Err:[0-9]{3}")
"""What spreadsheets show in a cell with an error, or in one that is too narrow."""
PROSE: Final = frozenset({"name", "description", "comment", "comments", "note", "notes", "remark", "remarks"})
TOTALS: Final = ("total", "sum", "subtotal", "grand total")
LOST_NAME: Final = re.compile(r"nan|null|none|n/a|[0-9][.,][0-9]+e\+[0-9]+", re.IGNORECASE)
"""Matches what programs write for a missing value (`NaN`) or a rounded long number (`1.2E+15`)."""
_SIZES: Final = ("amount", "quantity", "spend", "proceeds")


class Row(NamedTuple):
    """A row of a table. `number` counts from 1. The sets and mappings are keyed by column index.

    For workbooks: `numbers` are the non-text cells, `faults` says why cells are unreadable, `merged` are the cells that
    continue from a row above, and `shown` has the displayed text of specially formatted numbers, such as 00042
    or 5%.
    For comma-separated files: `text` is the raw row.
    """

    number: int
    cells: list[str]
    numbers: frozenset[int] = frozenset()
    faults: Mapping[int, str] = MappingProxyType({})
    merged: frozenset[int] = frozenset()
    shown: Mapping[int, str] = MappingProxyType({})
    text: str = ""
    unclear_percents: frozenset[int] = frozenset()
    """The numbers that show a percent sign without a reason, so that 5% may hold 5 or 0.05."""

    @property
    def has_hash(self) -> bool:
        return bool(self.cells) and self.cells[0].startswith("#")

    def cell(self, place: int) -> str:
        # An apostrophe in front keeps spreadsheets from taking text for a number or a formula.
        return self.cells[place].removeprefix("'") if place < len(self.cells) else ""


class Sheet(NamedTuple):
    """A table. Each call of `rows` iterates from the first row again, and skips empty rows."""

    rows: Callable[[], Iterator[Row]]
    delimiter: str = ""
    is_json: bool = False

    def top(self) -> list[Row]:
        return list(islice(self.rows(), MOST_ROWS_BEFORE_NAMES))

    def names(self, named: Named = ()) -> Row | None:
        """Returns the header row of an order table, or None. On a tie, prefers a row that does not begin with #."""
        if self.is_json:
            return next(self.rows())
        best = max(self.top(), key=lambda row: (fit(row.cells, named), not row.has_hash), default=None)
        return best if best is not None and fit(best.cells, named) else None

    def check(self, row: Row, names: Sequence[str], fields: Mapping[int, str], exact: Iterable[str]) -> None:
        """Raises InvalidCommandError if a row of orders or of payments may not mean what it shows.

        `fields` has the field of each column that is read. The cells of the `exact` fields must show what they hold.
        """
        if any(row.cells[len(names) :]):
            raise InvalidCommandError(
                f"the row has more cells than the {len(names)} column names; put a value in quotes if it "
                f"contains {self.delimiter!r}"
            )
        if self.delimiter == " " and len(row.cells) < len(names):
            raise InvalidCommandError("the row lacks a cell, and blanks do not show which; use commas between cells")
        for place, field in fields.items():
            if fault := _fault(row, place, field, exact):
                raise InvalidCommandError(
                    f"cell {cell_name(place, row.number)} (column {names[place]!r}) {fault}", field
                )


def below_titles(rows: Sequence[Row]) -> Row:
    """Returns the first row that is not a title. Titles are narrow rows with no number after their first cell."""
    width = sorted(len(row.cells) for row in rows)[len(rows) // 2] if rows else 0
    for row in rows:
        filled = list(filter(None, row.cells))
        if (len(row.cells) >= width and len(filled) >= min(width, 2)) or any(map(is_number, filled[1:])):
            return row
    return rows[0] if rows else Row(1, [])


def no_names(first: Row, width: int = 0) -> Row:
    """Returns an empty header row, for a table without column names."""
    return Row(first.number - 1, [""] * max(len(first.cells), width))


def place_of(cell_name: str) -> int:
    """Returns a cell's column index: 0 for A7, 26 for AA7."""
    place = 0
    for letter in re.sub(r"[^A-Z]", "", cell_name.upper()):
        place = place * _LETTERS + ord(letter) - ord("A") + 1
    return place - 1


def cell_name(place: int, number: int) -> str:
    """Returns a cell's spreadsheet name: A7 for column index 0 and row 7."""
    letters = ""
    while place >= 0:
        place, letter = divmod(place, _LETTERS)
        letters, place = chr(ord("A") + letter) + letters, place - 1
    return f"{letters}{number}"


def error_fault(text: str) -> str:
    return f"holds the error {text}; correct it"


def _fault(row: Row, place: int, field: str, exact: Iterable[str]) -> str | None:
    written = row.cells[place] if place < len(row.cells) else ""
    if place in row.unclear_percents and field.endswith("percent"):
        return f"holds {written} and shows a %, but is not formatted as a percentage; type it again, such as 5 for 5%"
    if place in row.shown and field in exact:
        return f"shows {row.shown[place]}, but holds the number {written}; format it as text, and type it again"
    if place in row.merged and written and field in _SIZES:
        return f"is merged with the cell above, so {written} may be for each row or for all; give each row its {field}"
    return error_fault(written) if ERROR_TEXT.fullmatch(written) else row.faults.get(place)


def refuse_units(row: Row, numbers: Iterable[int]) -> None:
    """Refuses a row that has words in place of all its numbers."""
    words = [*filter(None, map(row.cell, numbers))]
    if words and not any(re.search("[0-9#]", word) or LOST_NAME.fullmatch(word) for word in words):
        raise InvalidCommandError(
            f"the row has {examples(words)} in place of a number; if it is a row of units, delete it. "
            "A unit may stand in the column's name, as in Price (USD)"
        )


def skipped(numbers: Sequence[int], why: str) -> list[str]:
    """Returns a message that these lines were skipped, as a list of one. Empty if there are no `numbers`."""
    return [f"{lines_named(numbers)} skipped: {why}"] if numbers else []


def names_columns(line: bytes) -> bool:
    """Whether the line looks like the header row of an order table."""
    text = normalize("NFKC", line.decode(errors="replace"))
    return any(usual_names(text.split(delimiter)) for delimiter in DELIMITERS)


def decoded(text: bytes) -> str:
    return text.decode(encoding_of(text), "replace")


def unfenced(text: str) -> str:
    """Blanks Markdown markup lines: code fences, and the `|---|` line under a table's header."""
    has_markdown = "`" in text or "~" in text or "-|" in text or "- |" in text or ":|" in text
    return re.sub(r"(?m)^ *((`{3,}|~{3,}) ?\w*|\|( *:?-+:? *\|)+)[ \t]*$", "", text) if has_markdown else text


def sheet_of_objects(lines: Sequence[Line], notes: list[str]) -> Sheet:
    """Makes a row of each flat JSON object, with the keys as column names. Numbers keep their digits."""
    if len({line.number for line in lines}) < len(lines):  # Line numbers identify orders, so they must be unique.
        lines = [line._replace(number=number) for number, line in enumerate(lines, 1)]
        notes.append("several objects share a line, so line N means object N")
    objects: dict[int, dict[str, str]] = {}
    for line in lines:
        try:
            fields = json.loads(line.text or b"", parse_float=str, parse_int=str, parse_constant=str)
            flat = msgspec.json.decode(msgspec.json.encode(fields), type=dict[str, str | bool | None])
        except (ValueError, RecursionError) as error:
            fault = line.fault or "--column needs valid JSON objects that hold no lists or other objects"
            raise InvalidCommandError(f"line {line.number}: {fault}") from error
        objects[line.number] = {key: str(value).strip() for key, value in flat.items() if value is not None}
    names = list(dict.fromkeys(key for one in objects.values() for key in one))
    rows = [Row(0, names), *(Row(at, [one.get(key, "") for key in names]) for at, one in objects.items())]
    return Sheet(rows.__iter__, is_json=True)


def sheet_of_text(text: bytes, fit_of: Callable[[list[str]], Any], otherwise: str = ",") -> Sheet:
    """Parses delimited text. Uses the delimiter that gives the best header, else the commonest, else `otherwise`."""
    text = unfenced(decoded(text)).encode()

    def lines(taken: list[str]) -> Iterator[str]:
        """Yields the lines one by one, and appends each to `taken`."""
        stream = BytesIO(text)
        for number, line in enumerate(iter(lambda: stream.readline(MAX_LINE_BYTES + 1), b""), 1):
            if len(line := line.removesuffix(b"\n")) > MAX_LINE_BYTES:
                raise InvalidCommandError(f"line {number}: {TOO_LONG}; write one row per line")
            taken.append(f"{line.decode()}\n")  # csv needs \n in multi-line cells.
            yield taken[-1]

    top = [line for line in islice(lines([]), MOST_ROWS_BEFORE_NAMES) if line.strip()] or [""]
    fits = {one: max(fit_of(line.split(one)) for line in top) for one in DELIMITERS}
    delimiter = max(fits, key=fits.__getitem__)
    if not fits[delimiter]:
        counts = {one: sum(one in line for line in top) for one in DELIMITERS[::-1]}  # A comma may be a decimal mark.
        delimiter = max(counts, key=counts.__getitem__) if 2 * max(counts.values()) >= len(top) else otherwise

    def rows() -> Iterator[Row]:
        taken: list[str] = []
        texts = map(str.strip, lines(taken)) if delimiter == " " else lines(taken)
        reader = csv.reader(texts, delimiter=delimiter, skipinitialspace=True, strict=True)
        number = 0
        try:
            for cells in reader:
                number, written = reader.line_num, "".join(taken)
                taken.clear()
                if any(stripped := [cell.strip() for cell in cells]):
                    yield Row(number, stripped, text=written if delimiter == "," else "")
        except csv.Error as error:
            detail = f"line {number + 1}: a quote is opened but not closed ({error}); correct the line"
            raise InvalidCommandError(detail) from error

    return Sheet(rows, delimiter)
