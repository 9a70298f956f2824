"""Finds the sheet with the orders in a workbook. The calamine library reads values; unseen.py reads the rest."""

import re
import struct
import zlib
from collections.abc import Callable, Iterator
from decimal import Decimal
from functools import partial
from io import BytesIO
from typing import Any, Final, NamedTuple
from xml.etree.ElementTree import ParseError
from zipfile import BadZipFile, ZipFile

from python_calamine import CalamineError, CalamineSheet, CalamineWorkbook, SheetTypeEnum, SheetVisibleEnum

from raftbook.errors import InvalidCommandError
from raftbook.extras.files.orders.columns import Named
from raftbook.extras.files.orders.lines import MAX_LINE_BYTES
from raftbook.extras.files.orders.market_data import has_sides, refuse_binary, refuse_by_cells, refuse_by_line
from raftbook.extras.files.orders.order_columns import usual_names
from raftbook.extras.files.orders.payments import has_payments
from raftbook.extras.files.orders.rows import Row, Sheet, skipped
from raftbook.extras.files.orders.unpacking import ZIP
from raftbook.extras.files.orders.unseen import (
    PERCENT,
    UNCLEAR_PERCENT,
    Package,
    Range,
    Unseen,
    active_in_ods,
    active_in_xls,
    active_in_xlsb,
    active_in_xlsx,
    in_ods,
    in_xls,
    in_xlsb,
    in_xlsx,
    refuse_vast_sheets,
)

OF_DAMAGE: Final = (
    CalamineError,
    BadZipFile,
    ParseError,
    zlib.error,
    struct.error,
    EOFError,
    KeyError,
    ValueError,
    RuntimeError,  # zipfile raises it if a file is encrypted, or packed in an unknown way.
)
_NO_HEIGHT: Final = "is in a row without a height, which some programs show and others hide; set its height, or hide it"
_Choice = str | Callable[[dict[str, Sheet]], str] | None
"""The name of a sheet, or a function that chooses one of the visible sheets."""


class _Cells(NamedTuple):
    name: str
    table: list[list[Any]]
    merged: list[Range] | None
    is_visible: bool


class Workbook:
    """The values of a workbook's `sheets`. It raises InvalidCommandError, and the errors OF_DAMAGE.

    `active()` returns the name of the sheet that was open. `unseen(name)` reads the details of a sheet.
    """

    def __init__(self, data: bytes) -> None:
        self.active: Callable[[], str] = partial(active_in_xls, data)
        self.unseen: Callable[[str], Unseen] = partial(in_xls, data)
        with_merged = True  # calamine cannot load merged cells for every format.
        if data.startswith(ZIP):
            archive = ZipFile(BytesIO(data))
            package = Package(archive)
            if not (part := package.workbook()):
                raise _refusal_of_archive(archive)
            package.check_size()
            refuse_vast_sheets(package)
            active_in, unseen_in = (active_in_xlsb, in_xlsb) if part.endswith(".bin") else (active_in_xlsx, in_xlsx)
            if part == "content.xml":
                active_in, unseen_in = active_in_ods, in_ods
            self.active, self.unseen = partial(active_in, package), partial(unseen_in, package)
            if with_merged := unseen_in is in_xlsx:
                data = package.without_vast_dates() or data
        else:
            refuse_vast_sheets(data)
        book = CalamineWorkbook.from_filelike(BytesIO(data))
        self.sheets: list[_Cells] = []
        for one in book.sheets_metadata:
            if one.typ == SheetTypeEnum.WorkSheet:
                loaded = book.get_sheet_by_name(one.name, load_merged_cells=with_merged)
                merged = loaded.merged_cell_ranges if with_merged else None
                self.sheets.append(_Cells(one.name, _values(loaded), merged, one.visible == SheetVisibleEnum.Visible))


def _values(sheet: CalamineSheet) -> list[list[Any]]:
    try:
        return sheet.to_python(skip_empty_area=False)
    except BaseException as error:  # A panic in calamine is no Exception, and its class cannot be imported.
        if type(error).__name__ not in ("OverflowError", "PanicException"):
            raise
        detail = f"the sheet {sheet.name!r} has a date or a duration that is out of range; save it as .xlsx or CSV"
        raise InvalidCommandError(detail) from error


def percent(value: float) -> str:
    """Returns the number that a cell with a percent format shows, with all 15 digits that spreadsheets keep."""
    return f"{Decimal(f'{value * 100:.15g}'):f}"


def sheet_of_workbook(data: bytes, notes: list[str], name: _Choice = None, named: Named = ()) -> Sheet:
    """Returns the sheet with this name, or else the first visible sheet with a header row of orders.

    Raises InvalidCommandError if there is no such sheet, or if a different order sheet was active when it was saved.
    """
    try:
        book = Workbook(data)
        cells = _choose_sheet(book, notes, name)
        unseen = book.unseen(cells.name)
    except OF_DAMAGE as error:
        raise InvalidCommandError(
            f"this is not an Excel workbook, or it is damaged ({error}); save the sheet as CSV"
        ) from error
    sheet = _sheet(cells, unseen)
    filled = [row.number for row in sheet.rows()]
    end = filled[-1] + 1 if filled else 0
    hidden = {number for rows in unseen.hidden_rows for number in range(rows.start, min(rows.stop, end))}
    if (names := sheet.names(named)) and (usual_names(names.cells) or not callable(name)):
        hidden.discard(names.number)  # The column names count even if they are hidden.
        # A row without a height may be hidden. But if the header has none either, the file just omits all heights.
        if names.number not in unseen.without_height:
            for number in unseen.without_height.intersection(range(names.number, len(cells.table) + 1)):
                for place, value in enumerate(cells.table[number - 1]):
                    if value != "":
                        unseen.add_fault(number, place, _NO_HEIGHT)
    notes += skipped([number for number in filled if number in hidden], "hidden in the workbook")
    return Sheet(lambda: (row for row in sheet.rows() if row.number not in hidden))


def _refusal_of_archive(archive: ZipFile) -> InvalidCommandError:
    """Returns the error for a zip file that is not a workbook. Raises a more specific one for market data."""
    names = [name for name in archive.namelist() if not name.endswith("/")]
    for name in names[:1]:
        with archive.open(name) as file:
            line = file.readline(MAX_LINE_BYTES)
        refuse_binary(line)
        refuse_by_line(line.strip())
    return InvalidCommandError("this is a zip archive, not a workbook; if it holds a file of orders, unpack it")


def _choose_sheet(book: Workbook, notes: list[str], name: _Choice) -> _Cells:
    filled: dict[str, _Cells] = {}
    visible: dict[str, Sheet] = {}
    for cells in book.sheets:
        sheet = _sheet(cells, Unseen())
        if any(sheet.rows()):
            filled[cells.name] = cells
            if cells.is_visible:
                visible[cells.name] = sheet
    if callable(name):
        name = name(visible)
    if not filled:
        raise InvalidCommandError("the workbook is empty; it has no orders")
    called = {one: one if one in visible else f"{one} (hidden)" for one in filled}
    all_sheets = f"the sheets are {', '.join(called.values())}"
    if name is None:
        name = _sheet_with_orders(visible, book.active, all_sheets)
    elif name not in filled:
        raise InvalidCommandError(f"the sheet {name!r} is missing or empty; {all_sheets}")
    del called[name]
    if called:
        notes.append(f"sheets skipped: {', '.join(called.values())}; only {name} is read")
    return filled[name]


def _sheet_with_orders(visible: dict[str, Sheet], active: Callable[[], str], all_sheets: str) -> str:
    with_orders = [name for name, sheet in visible.items() if _has_orders(sheet)]
    if not with_orders and len(visible) == 1:
        return next(iter(visible))  # Parsing this sheet will report what is missing.
    if not with_orders:
        for sheet in visible.values():
            refuse_by_cells((sheet.names() or next(sheet.rows())).cells)
        raise InvalidCommandError(
            f"no visible sheet has column names such as symbol,side,quantity,price; choose with --sheet; {all_sheets}"
        )
    first, *others = with_orders
    if others and (opened := active()) in others:
        raise InvalidCommandError(
            f"the first sheet with orders is {first!r}, but the workbook was saved with {opened!r} open; choose one "
            "with --sheet NAME, or hide the other"
        )
    return first


def _has_orders(sheet: Sheet) -> bool:
    """Whether the sheet has orders or payments. A list of positions or prices has symbols too, but no side."""
    names = sheet.names()
    return has_payments(sheet) or (names is not None and usual_names(names.cells) > 0 and has_sides(names.cells))


def _sheet(cells: _Cells, unseen: Unseen) -> Sheet:
    table = cells.table
    # A cell that is merged over several rows holds its value, format or error for each of them.
    borrowed: dict[int, set[int]] = {}
    for (top, place), (bottom, _) in cells.merged or unseen.merged:
        for below in range(top + 1, min(bottom + 1, len(table))):
            borrowed.setdefault(below + 1, set()).add(place)
            if place < len(table[top]):
                table[below][place] = table[top][place]
            if fault := unseen.faults.get(top + 1, {}).get(place):
                unseen.add_fault(below + 1, place, fault)
            if code := unseen.formats.get(top + 1, {}).get(place):
                unseen.formats.setdefault(below + 1, {})[place] = code

    filled = sorted({number for number, row in enumerate(table, 1) if row.count("") < len(row)}.union(unseen.faults))

    def rows() -> Iterator[Row]:
        for number in filled:
            values = table[number - 1] if number <= len(table) else []
            faults = unseen.faults.get(number, {})
            texts = ["" if place in faults else _text(value) for place, value in enumerate(values)]
            if any(texts) or faults:
                numbers = frozenset(place for place, value in enumerate(values) if not isinstance(value, str))
                codes = unseen.formats.get(number, {})
                unclear = frozenset(place for place, code in codes.items() if code == UNCLEAR_PERCENT)
                shown = {
                    place: text
                    for place, code in codes.items()
                    if place in numbers - unclear and type(values[place]) in (int, float) and texts[place]
                    if (text := _formatted(texts[place], code)) != texts[place]
                }
                yield Row(number, texts, numbers, faults, frozenset(borrowed.get(number, ())), shown, "", unclear)

    return Sheet(rows)


def _formatted(digits: str, code: str) -> str:
    """Applies a number format: 42 in the format `"A-"0000` is A-0042."""
    if code == PERCENT:
        return f"{percent(float(digits))}%"
    if not digits.isdecimal():
        return digits
    parts = re.findall(r'"[^"]*"|\\.|.', code)
    extra = max(len(digits) - parts.count("0"), 0)
    padded = digits.zfill(parts.count("0"))
    fillings = iter([padded[: extra + 1], *padded[extra + 1 :]])
    return "".join(next(fillings) if part == "0" else part.strip('"\\') for part in parts).strip()


def _text(value: object) -> str:
    if isinstance(value, float):
        if value.is_integer():
            return str(int(value))
        text = repr(value)
        # Pad 1.234 to 1.2340, so that the point cannot be mistaken for a thousands separator.
        return f"{text}0" if text[-4:-3] == "." else text
    return str(value).strip()
