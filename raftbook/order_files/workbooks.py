"""Finds the sheet with the orders in a workbook.

calamine reads the values. It shows a cell with an error as empty, and does not say which rows are hidden. In .xlsx
files, `_Unseen` finds both in the sheet's XML.
"""

from __future__ import annotations

import re
import zlib
from collections.abc import Iterator
from io import BytesIO
from typing import TYPE_CHECKING, Final, NamedTuple

from raftbook.errors import InvalidCommandError
from raftbook.json_format.spellings import field_named
from raftbook.order_files.lines import MAX_LINE_BYTES
from raftbook.order_files.market_data import refuse_binary, refuse_by_cells, refuse_by_line
from raftbook.order_files.rows import Row, Sheet, skipped

if TYPE_CHECKING:
    from zipfile import ZipFile

    from python_calamine import CalamineSheet

_ZIP: Final = b"PK\x03\x04"
_XLS: Final = b"\xd0\xcf\x11\xe0"
_XLSX_PART: Final = "xl/workbook.xml"
_PARTS_OF_WORKBOOKS: Final = frozenset({_XLSX_PART, "xl/workbook.bin", "content.xml"})
_LETTERS: Final = 26


def may_be_workbook(data: bytes) -> bool:
    return data.startswith((_ZIP, _XLS))


def sheet_of_workbook(data: bytes, notes: list[str]) -> Sheet:
    """The first visible sheet that has the column names of orders. Raises InvalidCommandError if there is none."""
    from xml.etree.ElementTree import ParseError  # noqa: PLC0415 (only a workbook needs these)
    from zipfile import BadZipFile, ZipFile  # noqa: PLC0415

    from python_calamine import CalamineError  # noqa: PLC0415

    try:
        archive = ZipFile(BytesIO(data)) if data.startswith(_ZIP) else None
        if archive is not None and _PARTS_OF_WORKBOOKS.isdisjoint(archive.namelist()):
            raise _refusal_of_archive(archive)
        name, cells = _choose_sheet(data, notes)
        if archive is None or _XLSX_PART not in archive.namelist():
            notes.append("hidden rows count as orders in this format; save the file as .xlsx to leave them out")
            return _sheet(cells, _Unseen(set(), {}))._replace(hides_errors=True)
        unseen = _unseen_in(archive, name)
    # zipfile raises RuntimeError if a file is encrypted, or packed in an unknown way.
    except (CalamineError, BadZipFile, ParseError, zlib.error, EOFError, KeyError, ValueError, RuntimeError) as error:
        raise InvalidCommandError(
            f"this is not an Excel workbook, or it is damaged ({error}); save the sheet as CSV"
        ) from error
    sheet = _sheet(cells, unseen)
    # The names of the columns count even if they are hidden.
    names = sheet.names()
    hidden = unseen.hidden_rows - {names and names.number}
    notes += skipped([row.number for row in sheet.rows() if row.number in hidden], "hidden in the workbook")
    return Sheet(lambda: (row for row in sheet.rows() if row.number not in hidden))


def _refusal_of_archive(archive: ZipFile) -> InvalidCommandError:
    """Raises a better one if the archive holds market data."""
    names = [name for name in archive.namelist() if not name.endswith("/")]
    for name in names[:1]:
        with archive.open(name) as file:
            line = file.readline(MAX_LINE_BYTES)
        refuse_binary(line)
        refuse_by_line(line.strip())
    return InvalidCommandError("this is a zip archive, not a workbook; if it holds a file of orders, unpack it")


def _choose_sheet(data: bytes, notes: list[str]) -> tuple[str, CalamineSheet]:
    from python_calamine import SheetTypeEnum, SheetVisibleEnum, load_workbook  # noqa: PLC0415

    book = load_workbook(BytesIO(data))
    filled: dict[str, str] = {}
    """The name of a sheet -> how messages call it."""
    visible: dict[str, Sheet] = {}
    for one in book.sheets_metadata:
        if one.typ == SheetTypeEnum.WorkSheet:
            sheet = _sheet(book.get_sheet_by_name(one.name), _Unseen(set(), {}))
            if any(sheet.rows()):
                is_visible = one.visible == SheetVisibleEnum.Visible
                filled[one.name] = one.name if is_visible else f"{one.name} (hidden)"
                if is_visible:
                    visible[one.name] = sheet
    if not filled:
        raise InvalidCommandError("the workbook is empty; it has no orders")
    chosen = next((name for name, sheet in visible.items() if _has_orders(sheet)), None)
    if chosen is None:
        for sheet in visible.values():
            refuse_by_cells((sheet.names() or next(sheet.rows())).cells)
        raise InvalidCommandError(
            f"no visible sheet has column names such as symbol,side,quantity,price; the sheets are "
            f"{', '.join(filled.values())}"
        )
    del filled[chosen]
    if filled:
        notes.append(f"sheets skipped: {', '.join(filled.values())}; only {chosen} is read")
    return chosen, book.get_sheet_by_name(chosen)


def _has_orders(sheet: Sheet) -> bool:
    """A list of positions or prices has symbols and numbers too, but no side."""
    names = sheet.names()
    return names is not None and any(field_named(name) in ("side", "op") for name in names.cells)


class _Unseen(NamedTuple):
    """What calamine leaves out. Rows count from 1, and places in a row from 0."""

    hidden_rows: set[int]
    faults: dict[int, dict[int, str]]


def _unseen_in(archive: ZipFile, sheet_name: str) -> _Unseen:
    # expat limits the growth of entities, and ElementTree loads no external ones.
    from xml.etree.ElementTree import fromstring, iterparse  # noqa: PLC0415

    sheets = fromstring(archive.read(_XLSX_PART)).iterfind(".//{*}sheet")  # noqa: S314
    attributes = {sheet.get("name"): sheet.attrib for sheet in sheets}[sheet_name]
    links = fromstring(archive.read("xl/_rels/workbook.xml.rels"))  # noqa: S314
    (link,) = (value for name, value in attributes.items() if name.endswith("}id"))
    target = {one.get("Id"): one.attrib["Target"] for one in links}[link]
    unseen, number = _Unseen(set(), {}), 0
    with archive.open(target[1:] if target.startswith("/") else f"xl/{target}") as file:
        for _, row in iterparse(file):  # noqa: S314
            if not row.tag.endswith("}row"):
                continue
            number, place = int(row.get("r", number + 1)), -1
            if row.get("hidden") in ("1", "true") or float(row.get("ht", 1)) == 0:
                unseen.hidden_rows.add(number)
            for cell in row.iterfind("{*}c"):
                place = _place_of(cell.attrib["r"]) if "r" in cell.attrib else place + 1
                kind, value = cell.get("t"), cell.findtext("{*}v")
                if kind == "e":
                    unseen.faults.setdefault(number, {})[place] = f"holds the error {value}; correct it"
                elif not value and kind not in ("str", "inlineStr") and cell.find("{*}f") is not None:
                    fault = "holds a formula without a result; open the workbook in a spreadsheet program and save it"
                    unseen.faults.setdefault(number, {})[place] = fault
            row.clear()
    return unseen


def _place_of(cell_name: str) -> int:
    """0 for A7, 26 for AA7."""
    place = 0
    for letter in re.sub(r"[^A-Z]", "", cell_name.upper()):
        place = place * _LETTERS + ord(letter) - ord("A") + 1
    return place - 1


def cell_name(place: int, number: int) -> str:
    """The reverse of `_place_of`."""
    letters = ""
    while place >= 0:
        place, letter = divmod(place, _LETTERS)
        letters, place = chr(ord("A") + letter) + letters, place - 1
    return f"{letters}{number}"


def _sheet(cells: CalamineSheet, unseen: _Unseen) -> Sheet:
    table = cells.to_python(skip_empty_area=False)
    # A cell that is merged over several rows holds its value, or its error, for each of them.
    for (top, place), (bottom, _) in cells.merged_cell_ranges or ():
        for below in range(top + 1, min(bottom + 1, len(table))):
            if place < len(table[top]):
                table[below][place] = table[top][place]
            if fault := unseen.faults.get(top + 1, {}).get(place):
                unseen.faults.setdefault(below + 1, {})[place] = fault

    def rows() -> Iterator[Row]:
        for number, values in enumerate(table, 1):
            texts, faults = [_text(value) for value in values], unseen.faults.get(number, {})
            if any(texts) or faults:
                numbers = frozenset(place for place, value in enumerate(values) if not isinstance(value, str))
                yield Row(number, texts, numbers, faults)

    return Sheet(rows)


def _text(value: object) -> str:
    if isinstance(value, float):
        if value.is_integer():
            return str(int(value))
        text = repr(value)
        # With a fourth decimal, the point cannot be taken for a mark of thousands.
        return f"{text}0" if text[-4:-3] == "." else text
    return str(value).strip()
