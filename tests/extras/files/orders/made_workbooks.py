"""Workbooks with the least that spreadsheets open."""

from io import BytesIO
from struct import pack
from xml.sax.saxutils import escape, quoteattr
from zipfile import ZipFile

SHEET = "http://schemas.openxmlformats.org/spreadsheetml/2006/main"
RELATION = "http://schemas.openxmlformats.org/officeDocument/2006/relationships"
PACKAGE = "http://schemas.openxmlformats.org/package/2006/relationships"
OASIS = "urn:oasis:names:tc:opendocument:xmlns"


class Hidden(list):
    """A hidden row, or the rows of a hidden sheet."""


def zipped(files: dict[str, str | bytes]) -> bytes:
    data = BytesIO()
    with ZipFile(data, "w") as archive:
        for name, text in files.items():
            archive.writestr(name, text)
    return data.getvalue()


def workbook(sheets: dict[str, list], merged: str = "", *, settings: str = "", number_format: str = "") -> bytes:
    """An .xlsx file. A cell is text, a number, or its XML as bytes. `merged` is a range of cells, such as E2:E3.

    `settings` is XML for the list of sheets. Cells with `s="1"` have `number_format`.
    """

    def cell(value: str | float | bytes) -> str:
        if isinstance(value, str):
            return f'<c t="inlineStr"><is><t>{escape(value)}</t></is></c>'
        return value.decode() if isinstance(value, bytes) else f"<c><v>{value}</v></c>"

    merges = merged and f'<mergeCells><mergeCell ref="{merged}"/></mergeCells>'
    files, links, names = {}, "", ""
    for number, (name, rows) in enumerate(sheets.items(), 1):
        table = "".join(f'<row hidden="{isinstance(row, Hidden):d}">{"".join(map(cell, row))}</row>' for row in rows)
        path, state = f"worksheets/sheet{number}.xml", "hidden" if isinstance(rows, Hidden) else "visible"
        files[f"xl/{path}"] = f'<worksheet xmlns="{SHEET}"><sheetData>{table}</sheetData>{merges}</worksheet>'
        links += f'<Relationship Id="r{number}" Type="{RELATION}/worksheet" Target="{path}"/>'
        names += f'<sheet name="{name}" sheetId="{number}" state="{state}" r:id="r{number}"/>'
    if number_format:
        links += f'<Relationship Id="s" Type="{RELATION}/styles" Target="styles.xml"/>'
        files["xl/styles.xml"] = (
            f'<styleSheet xmlns="{SHEET}"><numFmts><numFmt numFmtId="164" formatCode={quoteattr(number_format)}/>'
            '</numFmts><cellXfs><xf numFmtId="0"/><xf numFmtId="164"/></cellXfs></styleSheet>'
        )
    files |= {
        "_rels/.rels": f'<Relationships xmlns="{PACKAGE}"><Relationship Id="r1" Type="{RELATION}/officeDocument" '
        'Target="xl/workbook.xml"/></Relationships>',
        "xl/_rels/workbook.xml.rels": f'<Relationships xmlns="{PACKAGE}">{links}</Relationships>',
        "xl/workbook.xml": f'<workbook xmlns="{SHEET}" xmlns:r="{RELATION}">{settings}'
        f"<sheets>{names}</sheets></workbook>",
    }
    return zipped(files)


def open_document(rows: str, styles: str = "", shared_styles: str = "") -> bytes:
    """An .ods file with this XML as its rows, its own styles, and those of styles.xml."""
    spaces = " ".join(f'xmlns:{name}="{OASIS}:{name}:1.0"' for name in ("office", "table", "text", "style", "number"))
    return zipped(
        {
            "mimetype": "application/vnd.oasis.opendocument.spreadsheet",
            "META-INF/manifest.xml": "<manifest:manifest/>",
            "content.xml": f'<office:spreadsheet {spaces}>{styles}<table:table table:name="A">{rows}</table:table>'
            "</office:spreadsheet>",
            "styles.xml": f"<office:styles {spaces}>{shared_styles}</office:styles>",
        }
    )


def binary_workbook(rows: list[list], merged: tuple[int, int, int, int]) -> bytes:
    """An .xlsb file. A cell is text, or its kind of record and its value. `merged` is top, bottom, left and right."""

    def record(kind: int, body: bytes = b"") -> bytes:
        head = ([number & 0x7F | 0x80, number >> 7] if number > 0x7F else [number] for number in (kind, len(body)))
        return b"".join(map(bytes, head)) + body

    def text(value: str) -> bytes:
        return pack("<I", len(value)) + value.encode("utf-16-le")

    sheet = record(129) + record(148, pack("<4I", 0, len(rows) - 1, 0, len(rows[0]) - 1)) + record(145)
    for index, row in enumerate(rows):
        sheet += record(0, pack("<IIHHBI", index, 0, 300, 0x1000 * isinstance(row, Hidden), 0, 0))
        for place, cell in enumerate(row):
            kind, value = cell if isinstance(cell, tuple) else (6, text(str(cell)))
            sheet += record(kind, pack("<II", place, 0) + value)
    sheet += record(146) + record(177, pack("<I", 1)) + record(176, pack("<4I", *merged)) + record(178) + record(130)
    sheets = record(143) + record(156, pack("<II", 0, 1) + text("r1") + text("Orders")) + record(144)
    link = (
        f'<Relationships xmlns="{PACKAGE}"><Relationship Id="r1" Type="{RELATION}/{{}}" Target="{{}}"/></Relationships>'
    )
    return zipped(
        {
            "_rels/.rels": link.format("officeDocument", "xl/workbook.bin"),
            "xl/_rels/workbook.bin.rels": link.format("worksheet", "worksheets/sheet1.bin"),
            "xl/workbook.bin": record(131) + sheets + record(157, bytes(26)) + record(132),
            "xl/worksheets/sheet1.bin": sheet,
        }
    )
