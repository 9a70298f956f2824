"""Reads what the calamine library omits from a sheet: hidden rows, cells without a value, merged cells and formats.

Each workbook format has `in_<format>` for these, and `active_in_<format>` for the active sheet's name. XML parsing is
safe here: expat limits entity expansion, and ElementTree loads no external entities.
"""

# ruff: noqa: S314

import re
import struct
from bisect import bisect_right
from collections.abc import Callable, Iterable, Iterator
from functools import cache
from io import BytesIO, StringIO
from itertools import groupby
from typing import IO, Final
from xml.etree.ElementTree import Element, fromstring, iterparse
from zipfile import ZipFile

lazy import xlrd
lazy from xlrd import Book
lazy from xlrd.sheet import Sheet

from raftbook.errors import InvalidCommandError
from raftbook.extras.files.orders.rows import ERROR_TEXT, cell_name, error_fault, place_of

type Range = tuple[tuple[int, int], tuple[int, int]]
"""A cell range: its first and last cell, each as (row, column) from 0."""

_NO_RESULT: Final = "holds a formula without a result; recalculate the workbook in a spreadsheet program and save it"
_TRUE: Final = ("1", "true")
_ERRORS: Final = {0: "#NULL!", 7: "#DIV/0!", 15: "#VALUE!", 23: "#REF!", 29: "#NAME?", 36: "#NUM!", 42: "#N/A"}
"""The texts of cell errors, by their codes in .xls and .xlsb."""
_FORMAT_OF_NAMES: Final = re.compile(r'(?!0$)(?:"[^"]*"|\\.|[- ])*0(?:"[^"]*"|\\.|[-0 ])*')
"""A format that adds zeros or text to a whole number, such as `00000` or `"A-"000`."""
_FORMAT_OF_PERCENT: Final = re.compile(r'(?:"[^"]*"|[\\_*].|[^"\\_*%])*+%')
"""A format that shows a hundred times the number. A percent sign in quotes or after a backslash is only text."""
PERCENT: Final = "0%"
_BUILT_IN: Final = {9: PERCENT, 10: PERCENT}
"""The formats that .xlsx and .xlsb know by their numbers, as far as they matter here."""
UNCLEAR_PERCENT: Final = "?%"
"""Stands for the format of an .ods number that shows a percent sign which neither its type nor its style explains."""
_OF_FILLED_CELLS: Final = ("value-type", "value", "formula")
_FREE_CELLS: Final = 1_000_000
_CELLS_PER_VALUE: Final = 20
"""The values of a sheet may span `_FREE_CELLS`, and this many more for each value."""
_MOST_UNPACKED_BYTES: Final = 1 << 29
_MOST_COLUMNS: Final = 16_384
_ROW_OR_CELL: Final = re.compile(
    rb"<(?:\w+:)?(?:(row)|c)(?=[\s/>])"
    rb"""(?:[^<>]*?\sr\s*=\s*["']([A-Za-z]*)(\d+)["'])?[^<>]*>"""  # The cell's position, which is optional.
    rb"(\s*(?:<(?:\w+:)?f\b[^<>]*>[^<]*(?:</(?:\w+:)?f>\s*)?)?"  # Its formula.
    rb"<(?:\w+:)?(?:is\b|v\b[^<>/]*>[^<]))?"  # Its value.
)
_STYLE_OF_LARGE_NUMBER: Final = re.compile(
    rb"""\ss=["']\d+["'](?=[^<>]*>\s*(?:<(?:\w+:)?f\b[^<>]*>[^<]*(?:</(?:\w+:)?f>\s*)?)?"""
    rb"<(?:\w+:)?v>(?:[-\d]\d{6}|-?[\d.]+[eE]\+?\d))"
)


class Unseen:
    """Sheet details that calamine (the workbook parser) does not report. Rows count from 1, columns from 0."""

    def __init__(self) -> None:
        self.hidden_rows: list[range] = []
        self.faults: dict[int, dict[int, str]] = {}
        self.merged: list[Range] = []
        self.without_height: set[int] = set()
        """Rows with a custom height but no value for it. openpyxl writes a height of 0 this way."""
        self.formats: dict[int, dict[int, str]] = {}

    def add_format(self, number: int, place: int, code: str) -> None:
        if "%" in code and _FORMAT_OF_PERCENT.match(code):
            self.formats.setdefault(number, {})[place] = PERCENT
        elif code and _FORMAT_OF_NAMES.fullmatch(code):
            self.formats.setdefault(number, {})[place] = code

    def hide(self, number: int, count: int = 1) -> None:
        self.hidden_rows.append(range(number, number + count))

    def add_fault(self, number: int, place: int, fault: str) -> None:
        self.faults.setdefault(number, {})[place] = fault

    def add_error(self, number: int, place: int, code: int) -> None:
        self.add_fault(number, place, error_fault(_ERRORS.get(code, f"number {code}")))


class Package:
    """The files ("parts") in a zipped workbook. Their names match in any case, and with either kind of slash."""

    def __init__(self, archive: ZipFile) -> None:
        self._archive = archive
        self._names = {_part_name(name): name for name in archive.namelist()}

    def open(self, name: str) -> IO[bytes]:
        return self._archive.open(self._names[name])

    def read(self, name: str) -> bytes:
        with self.open(name) as file:
            return file.read()

    def workbook(self) -> str:
        """Returns the name of the part that lists the sheets, or "" if the archive is not a workbook."""
        if "content.xml" in self._names:
            return "content.xml"
        links = self._links("") if "_rels/.rels" in self._names else []
        named = [name for link, name in links if link.get("Type", "").endswith("/officeDocument")]
        return next((name for name in (*named, "xl/workbook.xml", "xl/workbook.bin") if name in self._names), "")

    def styles(self) -> bytes:
        names = [name for link, name in self._links(self.workbook()) if link.get("Type", "").endswith("/styles")]
        return self.read(names[0]) if names and self.has(names[0]) else b""

    def sheets(self) -> dict[str | None, str]:
        """Returns the names of the worksheet parts of an .xlsx or .xlsb file, by the ids of their links."""
        links = self._links(self.workbook())
        return {
            one.get("Id"): name for one, name in links if one.get("Type", "").endswith("/worksheet") and self.has(name)
        }

    def check_size(self) -> None:
        if sum(part.file_size for part in self._archive.infolist()) > _MOST_UNPACKED_BYTES:
            detail = f"the workbook unpacks to more than {_MOST_UNPACKED_BYTES >> 20} MiB; save the sheet as CSV"
            raise InvalidCommandError(detail)

    def without_vast_dates(self) -> bytes:
        """Returns a copy of an .xlsx file in which large numbers have no format, or b"" if there are none.

        calamine fails on a whole sheet if one such number has the format of a date or a duration.
        """
        changed: dict[str, bytes] = {}
        for name in self.sheets().values():
            sheet, count = _STYLE_OF_LARGE_NUMBER.subn(b"", self.read(name))
            changed |= {name: sheet} if count else {}
        if not changed:
            return b""
        copy = BytesIO()
        with ZipFile(copy, "w") as archive:
            for name, written in self._names.items():
                archive.writestr(written, changed.get(name) or self.read(name))
        return copy.getvalue()

    def has(self, name: str) -> bool:
        return name in self._names

    def open_sheet(self, link_id: str) -> IO[bytes]:
        return self.open({link.get("Id"): name for link, name in self._links(self.workbook())}[link_id])

    def _links(self, part: str) -> list[tuple[Element, str]]:
        """Returns (relationship element, name of its target part) for each relationship of a part."""
        folder, _, name = part.rpartition("/")
        links = fromstring(self.read(_part_name(f"_rels/{name}.rels", folder)))
        return [(link, _part_name(link.get("Target", ""), folder)) for link in links]


def refuse_vast_sheets(book: Package | bytes) -> None:
    """Raises InvalidCommandError if the values of a sheet are far apart. `book` is bytes for an .xls file.

    calamine also allocates the empty cells in between, and aborts the process if memory is short.
    """
    for name, cells in _filled_cells(book):
        count, lowest, widest = 0, (0, 0), (0, 0)
        for cell in cells:
            count += 1
            lowest, widest = max(lowest, cell), cell if cell[1] > widest[1] else widest
        if widest[1] > _MOST_COLUMNS:
            raise InvalidCommandError("a cell is beyond the last column, so the workbook is damaged; save it as CSV")
        if lowest[0] * widest[1] > _FREE_CELLS + _CELLS_PER_VALUE * count:
            row, column = lowest if lowest[0] > count else widest
            raise InvalidCommandError(
                f"cell {cell_name(column - 1, row)} of the sheet {name!r} has a value far from the table; delete it, "
                "or copy the table into a new workbook"
            )


def _filled_cells(book: Package | bytes) -> Iterator[tuple[str, Iterable[tuple[int, int]]]]:
    """Yields each sheet's name, and the (row, column) of its cells with a value. Both count from 1."""
    if isinstance(book, bytes):
        for sheet in _xls(book)[1]:
            rows = enumerate(map(sheet.row_values, range(sheet.nrows)), 1)
            yield sheet.name, ((row, at) for row, values in rows for at, one in enumerate(values, 1) if one != "")
    elif book.workbook() == "content.xml":
        for name, rows_of_sheet in groupby(_rows_of_ods(book), lambda row: row[0]):
            yield name, (cell for _, number, row in rows_of_sheet for cell in _filled_in_ods(row, number))
    else:
        is_binary, parts = book.workbook().endswith(".bin"), book.sheets()
        for name, link in (_sheets_of_xlsb if is_binary else _sheets_of_xlsx)(book).items():
            if link in parts:
                yield name, (_filled_in_xlsb if is_binary else _filled_in_xlsx)(book.read(parts[link]))


def _filled_in_xlsx(sheet: bytes) -> Iterator[tuple[int, int]]:
    """A row or cell without a position follows the previous one."""
    row = column = 0
    column_of = cache(lambda letters: place_of(letters.decode()) + 1)
    for found in _ROW_OR_CELL.finditer(sheet):
        is_row, letters, digits, value = found.groups()
        if is_row:
            row, column = int(digits or row + 1), 0
            continue
        column = column_of(letters) if letters else column + 1
        if value:
            yield int(digits or row), column


def _part_name(path: str, folder: str = "") -> str:
    steps: list[str] = []
    for step in re.split(r"[/\\]", path if path.startswith("/") else f"{folder}/{path}"):
        steps = steps[:-1] if step == ".." else steps if step in ("", ".") else [*steps, step]
    return "/".join(steps).lower()


def _local(name: str) -> str:
    return name.rpartition("}")[2]


def _attributes(element: Element) -> dict[str, str]:
    return {_local(name): value for name, value in element.attrib.items()}


def active_in_xlsx(package: Package) -> str:
    book = fromstring(package.read(package.workbook()))
    view = book.find(".//{*}workbookView")
    names = dict(enumerate(sheet.get("name", "") for sheet in book.iterfind(".//{*}sheet")))
    return names.get(0 if view is None else int(view.get("activeTab", 0)), "")


def _formats_of_xlsx(styles: bytes) -> dict[str, str]:
    root = fromstring(styles or b"<none/>")
    codes: dict[str | None, str] = {str(number): code for number, code in _BUILT_IN.items()}
    codes |= {one.get("numFmtId"): one.get("formatCode", "") for one in root.iterfind("{*}numFmts/{*}numFmt")}
    return {str(at): codes.get(one.get("numFmtId"), "") for at, one in enumerate(root.iterfind("{*}cellXfs/{*}xf"))}


def _sheets_of_xlsx(package: Package) -> dict[str, str]:
    sheets = map(_attributes, fromstring(package.read(package.workbook())).iterfind(".//{*}sheet"))
    return {sheet["name"]: sheet.get("id", "") for sheet in sheets}


def in_xlsx(package: Package, sheet_name: str) -> Unseen:
    book = fromstring(package.read(package.workbook()))
    # XlsxWriter gives each formula the result 0, and asks the program that opens the file to calculate it.
    is_uncalculated = any(one.get("fullCalcOnLoad") in _TRUE for one in book.iterfind("{*}calcPr"))
    no_results = ("", "0") if is_uncalculated else ("",)
    formats = _formats_of_xlsx(package.styles())
    unseen, number = Unseen(), 0
    with package.open_sheet(_sheets_of_xlsx(package)[sheet_name]) as file:
        for _, row in iterparse(file):
            if _local(row.tag) != "row":
                continue
            number, place = int(row.get("r", number + 1)), -1
            if row.get("hidden") in _TRUE or float(row.get("ht") or 1) < 1:
                unseen.hide(number)
            elif row.get("customHeight") in _TRUE and not row.get("ht"):
                unseen.without_height.add(number)
            for cell in row.iterfind("{*}c"):
                place = place_of(cell.attrib["r"]) if "r" in cell.attrib else place + 1
                kind, value = cell.get("t"), cell.findtext("{*}v", "")
                unseen.add_format(number, place, formats.get(cell.get("s", "0"), ""))
                if kind == "e":
                    unseen.add_fault(number, place, error_fault(value))
                elif value in no_results and kind not in ("str", "inlineStr") and cell.find("{*}f") is not None:
                    unseen.add_fault(number, place, _NO_RESULT)
            row.clear()
    return unseen


def active_in_ods(package: Package) -> str:
    settings = fromstring(package.read("settings.xml") if package.has("settings.xml") else b"<none/>")
    items = settings.iterfind(".//{*}config-item")
    return next((item.text or "" for item in items if _attributes(item).get("name") == "ActiveTable"), "")


class _OdsStyles:
    """Says what the percent sign of a cell's style means. It learns from the elements that it is shown."""

    def __init__(self) -> None:
        self._styles: dict[str, dict[str, str]] = {}
        self._signs: dict[str, str] = {}
        """By the name of a number format: PERCENT if it shows a hundredfold, or "%" if the sign is only text."""
        self._column_ends: list[int] = []
        self._column_styles: list[str] = []

    def learn(self, element: Element) -> None:
        tag = _local(element.tag)
        if tag == "style" and (attributes := _attributes(element)).get("family") == "table-cell":
            self._styles[attributes.get("name", "")] = attributes
        elif tag == "percentage-style" or (tag == "number-style" and "%" in "".join(element.itertext())):
            self._signs[_attributes(element).get("name", "")] = PERCENT if tag == "percentage-style" else "%"
        elif tag == "table-column":
            self._column_ends.append(sum(self._column_ends[-1:]) + _repeats(element, "columns"))
            self._column_styles.append(_attributes(element).get("default-cell-style-name", ""))
        elif tag == "table":
            self._column_ends, self._column_styles = [], []

    def sign(self, name: str | None, place: int) -> str:
        """Returns PERCENT, "%" or "" for the style `name`, or without one for the style of the column `place`."""
        if name is None and (at := bisect_right(self._column_ends, place)) < len(self._column_styles):
            name = self._column_styles[at]
        seen = set()
        while name is not None and name in self._styles and name not in seen:
            seen.add(name)
            if (data_style := self._styles[name].get("data-style-name")) is not None:
                return self._signs.get(data_style, "")
            name = self._styles[name].get("parent-style-name")
        return ""


def in_ods(package: Package, sheet_name: str) -> Unseen:
    """Call `refuse_vast_sheets` first, which limits how often a cell with a value is repeated."""
    unseen, styles = Unseen(), _OdsStyles()
    for element in fromstring(package.read("styles.xml")).iter() if package.has("styles.xml") else ():
        styles.learn(element)
    for name, number, row in _rows_of_ods(package, styles.learn):
        if name == sheet_name:
            _read_ods_row(row, number, unseen, styles)
    return unseen


def _rows_of_ods(
    package: Package, learn: Callable[[Element], None] = lambda _: None
) -> Iterator[tuple[str, int, Element]]:
    """Yields each row with the name of its sheet and its number. `learn` gets the styles, columns and sheets."""
    number = 1
    tables: list[str] = []  # A cell may hold a table of its own.
    with package.open("content.xml") as file:
        for event, element in iterparse(file, ("start", "end")):
            tag = _local(element.tag)
            if tag == "table" and event == "start":
                number = number if tables else 1
                tables.append(_attributes(element).get("name", ""))
            elif tag == "table":
                tables.pop()
            elif tag == "table-row" and event == "end":
                if len(tables) == 1:
                    yield tables[0], number, element
                    number += _repeats(element, "rows")
                element.clear()
            if event == "end" and len(tables) <= (tag != "table"):
                learn(element)


def _repeats(element: Element, what: str) -> int:
    return int(_attributes(element).get(f"number-{what}-repeated", 1))


def _filled_in_ods(row: Element, number: int) -> Iterator[tuple[int, int]]:
    """Of a repeated cell, yields only the last."""
    last_row, column = number + _repeats(row, "rows") - 1, 0
    for cell in row:
        column += _repeats(cell, "columns")
        if not _attributes(cell).keys().isdisjoint(_OF_FILLED_CELLS):
            yield last_row, column


def _read_ods_row(row: Element, number: int, unseen: Unseen, styles: _OdsStyles) -> None:
    of_row = _attributes(row)
    count, place = _repeats(row, "rows"), 0
    if of_row.get("visibility", "visible") != "visible":
        unseen.hide(number, count)
    for cell in row:
        of_cell = _attributes(cell)
        width = int(of_cell.get("number-columns-repeated", 1))
        places = range(place, min(place + width, _MOST_COLUMNS))
        if not of_cell.keys().isdisjoint(_OF_FILLED_CELLS):
            fault, style = _fault_of_ods_cell(cell), of_cell.get("style-name", of_row.get("default-cell-style-name"))
            for at in places:
                code = _format_of_ods_cell(cell, of_cell.get("value-type"), styles.sign(style, at))
                for below in range(number, number + count) if fault or code else ():
                    if fault:
                        unseen.add_fault(below, at, fault)
                    else:
                        unseen.formats.setdefault(below, {})[at] = code
        if (spanned := int(of_cell.get("number-rows-spanned", 1))) > 1:
            unseen.merged += [((number - 1, at), (number + spanned - 2, at)) for at in places]
        place += width


def _format_of_ods_cell(cell: Element, kind: str | None, sign: str) -> str:
    """Returns the format of a number, or "" if it does not matter. `sign` is that of the cell's style."""
    if kind == "string":
        return ""
    if kind == "percentage" or sign == PERCENT:
        return PERCENT
    shown = "".join(text for paragraph in cell.findall("{*}p") for text in paragraph.itertext())
    if not sign and not {"%", "\uff05", "\u066a"}.isdisjoint(shown):
        return UNCLEAR_PERCENT
    return "0" * len(shown) if len(shown) > 1 and shown.startswith("0") and shown.isdecimal() else ""


def _fault_of_ods_cell(cell: Element) -> str:
    """Returns a cell's fault, or "". LibreOffice marks errors by type; OpenOffice shows them only in the text."""
    kinds = [value for name, value in cell.attrib.items() if _local(name) == "value-type"]
    is_formula, paragraph = "formula" in _attributes(cell), cell.find("{*}p")
    text = "" if paragraph is None else "".join(paragraph.itertext())
    if "error" in kinds or (is_formula and ERROR_TEXT.fullmatch(text)):
        return error_fault(text)
    return _NO_RESULT if is_formula and not kinds and paragraph is None else ""


def _xls(data: bytes, sheet_name: str | None = None) -> tuple[Book, list[Sheet]]:
    """Opens an .xls file. Returns (workbook, [the named sheet]), or all sheets if no name is given."""
    try:
        book = xlrd.open_workbook(
            file_contents=data,
            logfile=StringIO(),
            formatting_info=True,
            on_demand=True,
            ragged_rows=True,
            ignore_workbook_corruption=True,
        )
        return book, book.sheets() if sheet_name is None else [book.sheet_by_name(sheet_name)]
    except Exception as error:  # A damaged file makes xlrd raise errors of many kinds.
        raise ValueError(str(error) or type(error).__name__) from error


def active_in_xls(data: bytes) -> str:
    _, sheets = _xls(data)
    return next((str(sheet.name) for sheet in sheets if sheet.sheet_visible), "")  # In xlrd, visible = active.


def in_xls(data: bytes, sheet_name: str) -> Unseen:
    unseen = Unseen()
    book, (sheet,) = _xls(data, sheet_name)
    codes = {key: one.format_str for key, one in book.format_map.items()}
    formats = {at: codes.get(style.format_key) for at, style in enumerate(book.xf_list)}
    for index, row in sheet.rowinfo_map.items():
        if row.hidden or (row.height_mismatch and not row.height):
            unseen.hide(index + 1)
    for index in range(sheet.nrows):
        for place, kind in enumerate(sheet.row_types(index)):
            if kind == xlrd.XL_CELL_ERROR:
                unseen.add_error(index + 1, place, sheet.cell_value(index, place))
            elif kind == xlrd.XL_CELL_NUMBER:
                unseen.add_format(index + 1, place, formats.get(sheet.cell_xf_index(index, place)) or "")
    return unseen


# The kinds of records in .xlsb, from [MS-XLSB] 2.3.
_ROW, _ERROR, _FORMULA_ERROR, _SHEET, _MERGED = 0, 3, 11, 156, 176
_FORMAT, _STYLE, _BOOK_VIEW, _STYLES_OF_CELLS = 44, 47, 158, 617
_NUMBERS: Final = (2, 5, 9)
_VALUES: Final = range(2, 12)
_HIDDEN: Final = 0x1000
_OWN_HEIGHT: Final = 0x2000
_STYLE_BITS: Final = 0xFFFFFF
_HEAD: Final = re.compile(rb"([\x80-\xff]?[\x00-\x7f])([\x80-\xff]{0,3}[\x00-\x7f])")


def _sheets_of_xlsb(package: Package) -> dict[str, str]:
    links = {}
    for kind, record in _records(package.read(package.workbook())):
        if kind == _SHEET:
            texts = BytesIO(record[8:])
            link = _wide_text(texts)
            links[_wide_text(texts)] = link
    return links


def active_in_xlsb(package: Package) -> str:
    views = (record for kind, record in _records(package.read(package.workbook())) if kind == _BOOK_VIEW)
    active = next((struct.unpack_from("<24xI", view)[0] for view in views), 0)
    return dict(enumerate(_sheets_of_xlsb(package))).get(active, "")


def _formats_of_xlsb(styles: bytes) -> dict[int, str]:
    codes = {struct.pack("<H", number): code for number, code in _BUILT_IN.items()}
    formats: dict[int, str] = {}
    for kind, record in _records(styles):
        if kind == _FORMAT:
            codes[record[:2]] = _wide_text(BytesIO(record[2:]))
        elif kind == _STYLES_OF_CELLS:
            formats.clear()  # Cell styles begin here. The earlier styles were only templates for them.
        elif kind == _STYLE:
            formats[len(formats)] = codes.get(record[2:4], "")
    return formats


def _filled_in_xlsb(sheet: bytes) -> Iterator[tuple[int, int]]:
    number = 0
    for kind, record in _records(sheet):
        if kind == _ROW:
            number = struct.unpack_from("<I", record)[0] + 1
        elif kind in _VALUES:
            yield number, struct.unpack_from("<I", record)[0] + 1


def in_xlsb(package: Package, sheet_name: str) -> Unseen:
    formats = _formats_of_xlsb(package.styles())
    unseen, number = Unseen(), 0
    with package.open_sheet(_sheets_of_xlsb(package)[sheet_name]) as file:
        data = file.read()
    for kind, record in _records(data):
        if kind == _ROW:
            index, height, flags = struct.unpack_from("<I4xHH", record)
            number = index + 1
            if flags & _HIDDEN or (flags & _OWN_HEIGHT and not height):
                unseen.hide(number)
        elif kind in _NUMBERS:
            place, style = struct.unpack_from("<II", record)
            unseen.add_format(number, place, formats.get(style & _STYLE_BITS, ""))
        elif kind in (_ERROR, _FORMULA_ERROR):
            unseen.add_error(number, *struct.unpack_from("<I4xB", record))
        elif kind == _MERGED:
            top, bottom, left, right = struct.unpack_from("<4I", record)
            unseen.merged.append(((top, left), (bottom, right)))
    return unseen


def _records(data: bytes) -> Iterator[tuple[int, bytes]]:
    """Yields each record's kind and content. Kind and size are varints, with seven bits a byte."""
    at = 0
    while head := _HEAD.match(data, at):
        kind, size = (sum((byte & 0x7F) << 7 * place for place, byte in enumerate(part)) for part in head.groups())
        at = head.end() + size
        yield kind, data[head.end() : at]


def _wide_text(stream: BytesIO) -> str:
    (length,) = struct.unpack("<i", stream.read(4))  # -1 means no text.
    return stream.read(2 * max(length, 0)).decode("utf-16-le")
