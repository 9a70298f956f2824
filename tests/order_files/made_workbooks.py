"""Workbooks with the least that spreadsheets open."""

from __future__ import annotations

from io import BytesIO
from xml.sax.saxutils import escape
from zipfile import ZipFile

SHEET = "http://schemas.openxmlformats.org/spreadsheetml/2006/main"
RELATION = "http://schemas.openxmlformats.org/officeDocument/2006/relationships"
PACKAGE = "http://schemas.openxmlformats.org/package/2006/relationships"


class Hidden(list):
    """A hidden row, or the rows of a hidden sheet."""


def zipped(files: dict[str, str]) -> bytes:
    data = BytesIO()
    with ZipFile(data, "w") as archive:
        for name, text in files.items():
            archive.writestr(name, text)
    return data.getvalue()


def workbook(sheets: dict[str, list], merged: str = "") -> bytes:
    """An .xlsx file. A cell is text, a number, or its XML as bytes. `merged` is a range of cells, such as E2:E3."""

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
    files |= {
        "_rels/.rels": f'<Relationships xmlns="{PACKAGE}"><Relationship Id="r1" Type="{RELATION}/officeDocument" '
        'Target="xl/workbook.xml"/></Relationships>',
        "xl/_rels/workbook.xml.rels": f'<Relationships xmlns="{PACKAGE}">{links}</Relationships>',
        "xl/workbook.xml": f'<workbook xmlns="{SHEET}" xmlns:r="{RELATION}"><sheets>{names}</sheets></workbook>',
    }
    return zipped(files)


def open_document(rows: list[list[str]]) -> bytes:
    """An .ods file."""
    cell = '<table:table-cell office:value-type="string"><text:p>{}</text:p></table:table-cell>'
    table = "".join(f"<table:table-row>{''.join(map(cell.format, row))}</table:table-row>" for row in rows)
    sheet = f'<table:table table:name="A">{table}</table:table>'
    return zipped(
        {
            "mimetype": "application/vnd.oasis.opendocument.spreadsheet",
            "META-INF/manifest.xml": "<manifest:manifest/>",
            "content.xml": f"<office:spreadsheet>{sheet}</office:spreadsheet>",
        }
    )
