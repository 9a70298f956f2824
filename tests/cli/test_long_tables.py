"""Tables draw their own rows. They look as rich would draw them, at a fraction of its work."""

import io

import pytest
from rich.console import Console
from rich.text import Text

from cli.display import tables
from cli.display.tables import Column, FittingTable

COLUMNS = (Column("name", "name"), Column("side", "side"), Column("the price", "price", right=True))
ROWS = [
    {"name": "王伟 [bold]", "side": "buy", "price": "1.50", "note": "a sentence that needs several lines"},
    {"name": "a-rather-long-name", "side": "sell", "note": "two\nlines"},
    {},
]


def drawn(table, width, charset="utf-8"):
    file = io.TextIOWrapper(io.BytesIO(), charset, "replace")
    Console(file=file, width=width, height=25, force_terminal=True, color_system="truecolor").print(table)
    return file.buffer.getvalue().decode()


def by_rich(table, rows, *_):
    for row in rows:
        table.add_row(*(Text(*one) for one in row))
    yield table


@pytest.mark.parametrize("rows", [ROWS, []])
@pytest.mark.parametrize("charset", ["utf-8", "ascii"])
@pytest.mark.parametrize("width", [25, 40, 60, 120])
def test_our_table_rows_look_the_same_as_those_rendered_by_rich(monkeypatch, width, charset, rows):
    table = FittingTable("title", (*COLUMNS, Column("note", "note", rank=1, wrapped=True)), rows)
    ours = drawn(table, width, charset)
    monkeypatch.setattr(tables, "_with_rows", by_rich)
    assert ours == drawn(table, width, charset)


def test_cells_that_fit_skip_the_text_wrapping_of_rich(monkeypatch):
    wrap, wrapped = Text.wrap, []
    monkeypatch.setattr(Text, "wrap", lambda text, *rest, **named: wrapped.append(text) or wrap(text, *rest, **named))
    assert drawn(FittingTable("title", COLUMNS, ROWS * 100), 80).count("1.50") == 100
    assert len(wrapped) < 20
