"""Where output goes and in which form: tables for people, JSON for programs, progress on standard error."""

import codecs
import sys
from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from enum import StrEnum
from io import TextIOWrapper
from typing import Final, TextIO
lazy import json

lazy from msgspec import to_builtins
lazy from msgspec.json import encode
lazy from rich.console import Console, RenderableType
lazy from rich.progress import BarColumn, MofNCompleteColumn, Progress, ProgressColumn, Task, TextColumn
lazy from rich.text import Text


class OutputFormat(StrEnum):
    TABLE = "table"
    JSON = "json"
    CSV = "csv"


_LOOK_ALIKES: Final = dict(zip("…·µ“”\u2212█▉▊▋▌▍▎▏▐▲▼●○★✕", '~.u""-#####|||#^v*o*x', strict=True))
"""ASCII replacements. Each is one character, so that table columns stay aligned."""


def write_in_any_locale() -> None:
    """Makes standard output replace the characters that its encoding lacks. Python would raise an error."""
    codecs.register_error("look-alike", _look_alike)
    if isinstance(sys.stdout, TextIOWrapper):
        sys.stdout.reconfigure(errors="look-alike")


def output_for_data() -> TextIO:
    """Returns standard output, set to UTF-8 unless it is a terminal, so that a file loses no characters."""
    if isinstance(sys.stdout, TextIOWrapper) and not sys.stdout.isatty():
        sys.stdout.reconfigure(encoding="utf-8", errors=sys.stdout.errors)
    return sys.stdout


def _look_alike(error: UnicodeError) -> tuple[str | bytes, int]:
    assert isinstance(error, UnicodeEncodeError)
    character = error.object[error.start]
    if "\udc80" <= character <= "\udcff":  # An undecodable byte of a file name.
        return character.encode(errors="surrogateescape"), error.start + 1
    return _LOOK_ALIKES.get(character, "?"), error.start + 1


def wants_table(output: OutputFormat | None) -> bool:
    """Whether to print a table. Without `--output`, a terminal gets a table and anything else JSON."""
    if output is None:
        return sys.stdout.isatty()
    return output is OutputFormat.TABLE


def print_json(value: object) -> None:
    try:
        line = encode(value)
    except UnicodeEncodeError:  # The value has a file name with undecodable bytes.
        text = json.dumps(to_builtins(value), ensure_ascii=False, separators=(",", ":"))
        line = text.encode(errors="surrogateescape").decode(errors="replace").encode()
    write_lines([line])


def write_lines(lines: Iterable[bytes]) -> None:
    """Writes the lines at once, each with its line feed."""
    rest = memoryview(b"\n".join([*lines, b""]))
    while rest:
        # An unbuffered standard output (PYTHONUNBUFFERED) may write only a part.
        rest = rest[sys.stdout.buffer.write(rest) :]
    sys.stdout.flush()


def print_result[Found](
    found: Found,
    output: OutputFormat | None,
    table: Callable[[Found], RenderableType],
    csv: Callable[[Found], None] | None = None,
) -> None:
    """Prints what a command has found. `table` makes a table of it, `csv` prints it for spreadsheets."""
    if output is OutputFormat.CSV and csv is not None:
        csv(found)
    elif wants_table(output):
        shown = table(found)
        if isinstance(shown, str):
            print(shown, flush=True)  # Print it raw: a console would wrap commands, and parse [[nodes]] as markup.
        else:
            console().print(shown)
    else:
        print_json(found)


def console() -> Console:
    """A console on standard output. In a pipe it does not wrap: a table is as wide as its content.

    Both consoles print text as it is, since it may be a user's. For a style, use rich's `Text`.
    """
    return Console(width=None if sys.stdout.isatty() else 240, highlight=False, markup=False, emoji=False)


def error_console() -> Console:
    return Console(stderr=True, highlight=False, markup=False, emoji=False)


def spinner(what: str) -> AbstractContextManager[object]:
    """Shows what is going on, if standard error is a terminal."""
    return error_console().status(Text(what)) if sys.stderr.isatty() else nullcontext()


@contextmanager
def progress_bar(what: str, total: int | None, *, while_printing: bool = False) -> Iterator[Callable[..., None]]:
    """Shows a progress bar if standard error is a terminal. Yields a function that moves it on, by default by one.

    With `while_printing`, each step prints a line. If those lines go to the terminal too, they replace the bar.
    """
    if not sys.stderr.isatty() or (while_printing and sys.stdout.isatty()):
        yield lambda _steps=1: None
        return

    class Rate(ProgressColumn):
        def render(self, task: Task) -> Text:
            per_s = task.completed / task.elapsed if task.elapsed else 0.0
            left = f", {(task.total - task.completed) / per_s:,.0f} s left" if task.total and per_s else ""
            return Text(f"{per_s:,.0f}/s{left}")

    columns = TextColumn("{task.description}", markup=False), BarColumn(), MofNCompleteColumn(), Rate()
    # By default, rich would print standard output on the terminal, even if it was sent to a file.
    with Progress(*columns, console=error_console(), redirect_stdout=False) as progress:
        progress.add_task(what, total=total)
        (task,) = progress.tasks

        def advance(steps: int = 1) -> None:
            task.completed += steps  # The bar is drawn ten times a second, in a thread of its own.

        yield advance
