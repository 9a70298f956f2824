"""Finds the sheet with the orders in a workbook. calamine reads the values, and unseen.py the rest."""

from __future__ import annotations

import struct
import zlib
from collections.abc import Iterator
from io import BytesIO
from typing import Final
from xml.etree.ElementTree import ParseError
from zipfile import BadZipFile, ZipFile

from python_calamine import CalamineError, CalamineSheet, SheetTypeEnum, SheetVisibleEnum, load_workbook

from raftbook.errors import InvalidCommandError
from raftbook.json_format.spellings import field_named
from raftbook.order_files.lines import MAX_LINE_BYTES
from raftbook.order_files.market_data import refuse_binary, refuse_by_cells, refuse_by_line
from raftbook.order_files.rows import Row, Sheet, skipped
from raftbook.order_files.unpacking import ZIP
from raftbook.order_files.unseen import Package, Unseen, in_ods, in_xls, in_xlsb, in_xlsx

_OF_DAMAGE: Final = (CalamineError, BadZipFile, ParseError, zlib.error, struct.error, EOFError, KeyError, ValueError)


def sheet_of_workbook(data: bytes, notes: list[str]) -> Sheet:
    """The first visible sheet that has the column names of orders. Raises InvalidCommandError if there is none."""
    try:
        cells, unseen = _read(data, notes)
    # zipfile raises RuntimeError if a file is encrypted, or packed in an unknown way.
    except (*_OF_DAMAGE, RuntimeError) as error:
        raise InvalidCommandError(
            f"this is not an Excel workbook, or it is damaged ({error}); save the sheet as CSV"
        ) from error
    sheet = _sheet(cells, unseen)
    filled = [row.number for row in sheet.rows()]
    end = filled[-1] + 1 if filled else 0
    hidden = {number for rows in unseen.hidden_rows for number in range(rows.start, min(rows.stop, end))}
    if names := sheet.names():  # They count even if they are hidden.
        hidden.discard(names.number)
    notes += skipped([number for number in filled if number in hidden], "hidden in the workbook")
    return Sheet(lambda: (row for row in sheet.rows() if row.number not in hidden))


def _read(data: bytes, notes: list[str]) -> tuple[CalamineSheet, Unseen]:
    if not data.startswith(ZIP):
        cells = _choose_sheet(data, notes)
        return cells, in_xls(data, cells.name)
    archive = ZipFile(BytesIO(data))
    package = Package(archive)
    workbook = package.workbook()
    if not workbook:
        raise _refusal_of_archive(archive)
    cells = _choose_sheet(data, notes)
    unseen_in = in_ods if workbook == "content.xml" else in_xlsb if workbook.endswith(".bin") else in_xlsx
    return cells, unseen_in(package, cells.name)


def _refusal_of_archive(archive: ZipFile) -> InvalidCommandError:
    """Raises a better one if the archive holds market data."""
    names = [name for name in archive.namelist() if not name.endswith("/")]
    for name in names[:1]:
        with archive.open(name) as file:
            line = file.readline(MAX_LINE_BYTES)
        refuse_binary(line)
        refuse_by_line(line.strip())
    return InvalidCommandError("this is a zip archive, not a workbook; if it holds a file of orders, unpack it")


def _choose_sheet(data: bytes, notes: list[str]) -> CalamineSheet:
    book = load_workbook(BytesIO(data))
    filled: dict[str, str] = {}
    """The name of a sheet -> how messages call it."""
    visible: dict[str, Sheet] = {}
    for one in book.sheets_metadata:
        if one.typ == SheetTypeEnum.WorkSheet:
            sheet = _sheet(book.get_sheet_by_name(one.name), Unseen())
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
    return book.get_sheet_by_name(chosen)


def _has_orders(sheet: Sheet) -> bool:
    """A list of positions or prices has symbols and numbers too, but no side."""
    names = sheet.names()
    return names is not None and any(field_named(name) in ("side", "op") for name in names.cells)


def _sheet(cells: CalamineSheet, unseen: Unseen) -> Sheet:
    table = cells.to_python(skip_empty_area=False)
    # A cell that is merged over several rows holds its value, or its error, for each of them.
    borrowed: dict[int, set[int]] = {}
    for (top, place), (bottom, _) in cells.merged_cell_ranges or unseen.merged:
        for below in range(top + 1, min(bottom + 1, len(table))):
            borrowed.setdefault(below + 1, set()).add(place)
            if place < len(table[top]):
                table[below][place] = table[top][place]
            if fault := unseen.faults.get(top + 1, {}).get(place):
                unseen.add_fault(below + 1, place, fault)

    def rows() -> Iterator[Row]:
        for number in range(1, max([len(table), *unseen.faults]) + 1):
            values = table[number - 1] if number <= len(table) else []
            faults = unseen.faults.get(number, {})
            texts = ["" if place in faults else _text(value) for place, value in enumerate(values)]
            if any(texts) or faults:
                numbers = frozenset(place for place, value in enumerate(values) if not isinstance(value, str))
                yield Row(number, texts, numbers, faults, frozenset(borrowed.get(number, ())))

    return Sheet(rows)


def _text(value: object) -> str:
    if isinstance(value, float):
        if value.is_integer():
            return str(int(value))
        text = repr(value)
        # With a fourth decimal, the point cannot be taken for a mark of thousands.
        return f"{text}0" if text[-4:-3] == "." else text
    return str(value).strip()
