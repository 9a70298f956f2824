"""Tables, declared by their columns. A narrow terminal shows fewer columns, and no value is ever cut."""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial
from itertools import chain, zip_longest
from typing import Any, Final, NamedTuple
lazy from datetime import UTC, datetime, timedelta

lazy from rich.cells import cell_len
lazy from rich.console import Console, ConsoleOptions, RenderResult
lazy from rich.segment import Segment, Segments
lazy from rich.style import Style
lazy from rich.table import Table
lazy from rich.text import Text

type Json = Mapping[str, Any]
type Cell = str | tuple[str, str] | Text
"""Plain text, or text and its style."""
type _Content = tuple[str, str] | Text

BID_STYLE: Final = "#3fb27f"
ASK_STYLE: Final = "#e5645a"
DIM_STYLE: Final = "grey58"
"""The green, red and grey of live screens. They do not depend on the terminal's colours."""
STALE_STYLE: Final = "bold white on red"
STYLES: Final = {
    "buy": BID_STYLE,
    "sell": ASK_STYLE,
    "accepted": "green",
    "open": "green",
    "untriggered": "blue",
    "inactive": "blue",
    "filled": "cyan",
    "trading": "green",
    "auction": "magenta",
    "rejected": "red",
    "canceled": "yellow",
    "expired": "yellow",
    "halted": "yellow",
    "pending": "yellow",
    "closed": "red",
    "ended": "red",
    "leader": "bold green",
    "candidate": "yellow",
}
"""The colours of sides, statuses and roles."""
_STYLED_FIELDS: Final = ("side", "taker_side", "status", "role")
TIME_FIELDS: Final = ("timestamp", "expire_time", "accepted_at", "ended_at", "created_at", "expires_at")
_FRAME_OF_COLUMN: Final = 3
"""Characters that a column takes besides its content: padding and a line."""


class Column(NamedTuple):
    """A table column. `content` is the name of the row's field, or a function that makes the cell from the row.

    Columns of rank 0 are always shown. Other columns are shown if they fit, lowest rank first. A `rare` column is left
    out if no row has a value for it. A `wrapped` column holds sentences, which may take several lines. `width` is a
    minimum width for live screens.
    """

    header: str
    content: str | Callable[[Json], Cell]
    right: bool = False
    rank: int = 0
    rare: bool = False
    wrapped: bool = False
    width: int = 0


class FittingTable:
    """A table of `rows` that shows the columns that fit, and lists the hidden ones below. `row_style` styles rows."""

    def __init__(
        self,
        title: str | None,
        columns: Iterable[Column],
        rows: Iterable[Json],
        row_style: Callable[[Json], str] = lambda _: "",
    ) -> None:
        self._title = title
        self._rows = list(rows)
        self._columns = [one for one in columns if not one.rare or any(_has_value(one, row) for row in self._rows)]
        self._row_style = row_style

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> RenderResult:
        """Called by rich, which knows how wide the terminal is."""
        styles = [self._row_style(row) for row in self._rows]
        cells = [list(map(partial(_content, column), self._rows, styles, strict=False)) for column in self._columns]
        texts = [list({one[0] if isinstance(one, tuple) else one.plain for one in column}) for column in cells]
        least = [_least_width(column, texts[place]) for place, column in enumerate(self._columns)]
        frames = [width + _FRAME_OF_COLUMN for width in least]
        shown = places_that_fit(self._columns, frames, options.max_width - 1)
        room = options.max_width - 1 - sum(frames[place] for place in shown)
        hidden = [column.header for place, column in enumerate(self._columns) if column.header and place not in shown]
        caption = f"hidden: {', '.join(hidden)}; widen the terminal, or use -o json" if hidden else None
        table = Table(title=self._title, title_justify="left", title_style="bold", caption=caption)
        table.caption_justify = "left"
        for place in shown:
            column = self._columns[place]
            growth = _longest([column.header, *texts[place]]) - least[place]
            growth = growth if growth <= room else 0
            room -= growth
            justify = "right" if column.right else "left"
            table.add_column(column.header, justify=justify, width=least[place] + growth, overflow="fold")  # type: ignore[arg-type]
        yield from _with_rows(table, zip(*(cells[place] for place in shown), strict=True), console, options)


def table_of_account(
    title: str, columns: Iterable[Column], account: str | None
) -> Callable[[Iterable[Json]], FittingTable]:
    """Returns a maker of a table. If the user has named an `account`, the title has it, and no column does."""
    if account is None:
        return partial(FittingTable, title, columns)
    return partial(FittingTable, f"{title} of {account}", [one for one in columns if one.content != "account"])


def _with_rows(
    table: Table, rows: Iterable[Sequence[_Content]], console: Console, options: ConsoleOptions
) -> RenderResult:
    """Draws the empty, fixed-width `table` with these rows. rich draws only the frame, since it draws cells slowly."""
    # Render one blank row, to find the rows' position in the frame, the column widths and the border character.
    table.add_row()
    frame = console.render_lines(table, options.update(height=None), pad=False, new_lines=True)
    lines = ["".join(part.text for part in line).strip() for line in frame]
    at = max((at for at, line in enumerate(lines) if line and not line.strip("│| ")), default=None)
    if at is None:  # There is no room for any column.
        return
    bar = lines[at][0]
    layout = [
        options.update(width=max(0, len(blank) - 2), justify=column.justify, overflow="fold", height=None)
        for blank, column in zip(lines[at].split(bar)[1:], table.columns, strict=False)
    ]
    yield Segments(chain.from_iterable(frame[:at]))
    yield Segments(_drawn_rows(rows, layout, bar, console))
    yield Segments(chain.from_iterable(frame[at + 1 :]))


def _drawn_rows(
    rows: Iterable[Sequence[_Content]], layout: Sequence[ConsoleOptions], bar: str, console: Console
) -> Iterator[Segment]:
    """Yields the rows as segments. Unstyled text is joined, to keep their number low."""

    def lines_of(content: _Content, options: ConsoleOptions) -> Sequence[Sequence[tuple[str, Style | None, object]]]:
        if isinstance(content, tuple):
            text, style = content
            if text.isprintable() and (spare := options.max_width - cell_len(text)) >= 0:
                padded = " " * spare + text if options.justify == "right" else text + " " * spare
                return [[(padded, console.get_style(style) if style else None, None)]]
            content = Text(text, style)
        return console.render_lines(content, options)

    for row in rows:
        for line in zip_longest(*map(lines_of, row, layout, strict=False)):
            plain = bar
            for parts, options in zip(line, layout, strict=True):
                plain += " "
                for text, style, _ in parts or [Segment(" " * options.max_width)]:
                    if style:
                        yield from (Segment(plain), Segment(text, style))
                        plain = ""
                    else:
                        plain += text
                plain += f" {bar}"
            yield Segment(f"{plain}\n")


def _has_value(column: Column, row: Json) -> bool:
    return bool(column.content(row)) if callable(column.content) else row.get(column.content) is not None


def cell(column: Column, row: Json, style: str = "") -> Text:
    content = _content(column, row, style)
    return Text(*content, justify="right" if column.right else "left") if isinstance(content, tuple) else content


def _content(column: Column, row: Json, style: str) -> _Content:
    content = column.content(row) if callable(column.content) else _shown(column.content, row.get(column.content))
    return (content, style) if isinstance(content, str) else content


def _shown(field: str, value: Any) -> Cell:
    if value is None or isinstance(value, tuple):
        return value or ""
    if field in TIME_FIELDS:
        return utc_time(value)
    return (str(value), STYLES.get(str(value), "")) if field in _STYLED_FIELDS else str(value)


def places_that_fit(columns: Sequence[Column], widths: Sequence[int], room: int) -> list[int]:
    """Returns the indexes of the columns to show. Columns of the same rank are shown or hidden together."""
    shown = []
    for rank in sorted({column.rank for column in columns}):
        places = [place for place, column in enumerate(columns) if column.rank == rank]
        needed = sum(widths[place] for place in places)
        if rank == 0 or needed <= room:
            room -= needed
            shown += places
    return sorted(shown)


def _least_width(column: Column, texts: list[str]) -> int:
    """Returns a column's minimum width. Headers and sentences wrap between words; a value stays on one line."""
    return _longest([*column.header.split(), *(" ".join(texts).split() if column.wrapped else texts)])


def _longest(texts: Iterable[str]) -> int:
    return max(map(cell_len, texts), default=0)


def facts(title: str, rows: Mapping[str, Cell]) -> Table:
    """Returns a table with a name and a value on each line."""
    table = Table(title=title, title_justify="left", show_header=False)
    for name, value in rows.items():
        table.add_row(name, Text.assemble(value))
    return table


def utc_time(timestamp: int) -> str:
    """Nanoseconds since the epoch as `2012-06-21 13:30:00.123456`."""
    moment = datetime(1970, 1, 1, tzinfo=UTC) + timedelta(microseconds=timestamp // 1000)
    return moment.strftime("%Y-%m-%d %H:%M:%S.%f")


def clock_time(timestamp: int) -> str:
    """Nanoseconds since the epoch as `13:30:00`, in UTC."""
    return utc_time(timestamp)[11:19]
