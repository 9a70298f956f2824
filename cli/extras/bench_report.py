"""Displays a benchmark: its progress, tables, and a picture."""

import contextlib
import math
import textwrap
from collections.abc import Callable, Iterator, Sequence
from itertools import groupby
from pathlib import Path
from typing import Any, Final

from rich.console import Group
from rich.progress import BarColumn, MofNCompleteColumn, Progress, TextColumn, TimeElapsedColumn
from rich.table import Column, Table
from rich.text import Text
lazy from matplotlib.figure import Figure

from cli.display.errors import WrongUsageError, tell
from cli.display.output import error_console
from raftbook.extras.bench.kit.measurement import BenchmarkFailedError, Measurement

COLUMNS: Final = 6


@contextlib.contextmanager
def progress(steps: int) -> Iterator[Callable[[str], None]]:
    """Yields a callback to announce each step. It shows a bar on a terminal, and otherwise prints a line."""
    screen = error_console()
    bar = (TextColumn("{task.description}"), BarColumn(), MofNCompleteColumn(), TimeElapsedColumn())
    with Progress(*bar, console=screen, transient=True, disable=not screen.is_terminal) as shown:
        task = shown.add_task("starts", total=steps, completed=-1)

        def announce(name: str) -> None:
            shown.update(task, description=name, advance=1)
            if not screen.is_terminal:
                tell(f"{shown.tasks[0].completed + 1:.0f} of {steps}: {name}")

        yield announce


def tables(machine: dict[str, Any], measured: Sequence[Measurement]) -> Group:
    """Builds the result tables. Measurements with the same first figure share a table.

    The rows are the measurements or the figures, whichever are more.
    """
    shown: list[Table | Text] = []
    for _, alike in groupby(measured, key=lambda one: next(iter(one.figures))):
        found = {one.name: one for one in alike}
        figures = list(dict.fromkeys(name for one in found.values() for name in one.figures))
        is_long = len(found) >= len(figures)
        rows, titles = (list(found), figures) if is_long else (figures, list(found))
        for first in range(0, len(titles), COLUMNS):
            part = titles[first : first + COLUMNS]
            headers = [textwrap.fill(_spoken(title), 13) for title in part]
            table = Table("", *(Column(header, justify="right") for header in headers))
            for row in rows:
                pairs = ((row, title) if is_long else (title, row) for title in part)
                table.add_row(_spoken(row), *(_cell(found[name], figure) for name, figure in pairs))
            shown.append(table)
    conditions = ", ".join(f"{name.replace('_', ' ')} {value}" for name, value in machine.items())
    notes = dict.fromkeys(f"{one.kind or one.name}: {one.how}." for one in measured)
    return Group(*shown, Text("\n".join([f"Measured on: {conditions}.", *notes])))


def _spoken(name: str) -> str:
    return name.replace("p99_9", "p99.9").replace("_", " ")


def _cell(measurement: Measurement, figure: str) -> str:
    """Formats one figure. After several runs, it shows the median with the range below it."""
    if figure not in measurement.figures:
        return ""
    low, high = measurement.spread.get(figure, (0, 0))
    return _number(measurement.figures[figure]) + (f"\n{_number(low)}..{_number(high)}" if low != high else "")


def _number(value: float) -> str:
    return f"{value:,.0f}" if value >= 100 or value == int(value) else f"{value:.3g}"


# ---------------------------------------------------------------- pictures


def check_picture(path: Path) -> None:
    """Checks the --plot path. Raises WrongUsageError, or BenchmarkFailedError if matplotlib is missing."""
    if path.suffix.lower() not in (".png", ".svg"):
        raise WrongUsageError(f"--plot {path} must end in .png or .svg")
    if not path.parent.is_dir():
        raise WrongUsageError(f"--plot {path}: there is no folder {path.parent}")
    try:
        import matplotlib.figure  # noqa: F401, PLC0415
    except ImportError as error:
        raise BenchmarkFailedError("matplotlib is not installed; run: pip install matplotlib") from error


def draw(path: Path, machine: dict[str, Any], measured: Sequence[Measurement]) -> None:
    """Draws a row of charts for each group: latencies by percentile, and orders or commands a second."""
    drawn = [one for one in measured if one.group]
    colors = {kind: f"C{number}" for number, kind in enumerate(dict.fromkeys(one.kind for one in drawn))}
    groups = [(name, list(alike)) for name, alike in groupby(drawn, key=lambda one: one.group)]
    figure = Figure(figsize=(12, 1 + 3 * len(groups)), dpi=100, layout="constrained")
    figure.suptitle(", ".join(f"{name.replace('_', ' ')} {value}" for name, value in machine.items()), fontsize=8)
    axes = figure.subplots(len(groups), 2, squeeze=False, sharex="col")
    for (name, alike), (latencies, rates) in zip(groups, axes, strict=True):
        for one in alike:
            times_ms = sorted(1e3 * time_s for time_s in one.times_s) or [math.nan]
            nines = [step / 10 for step in range(int(10 * math.log10(len(times_ms))) + 1)]
            values = [times_ms[int((1 - 10**-nine) * len(times_ms))] for nine in nines]
            latencies.plot(nines, values, color=colors[one.kind], label=one.kind)
            figure_name = next(iter(one.figures))
            rate = one.figures[figure_name]
            low, high = one.spread.get(figure_name, (rate, rate))
            rates.barh(one.kind, rate, xerr=[[rate - low], [high - rate]], color=colors[one.kind])
            rates.annotate(f" {rate:,.0f}", (high, one.kind), va="center")
        latencies.sharey(axes[0][0])
        latencies.set(title=f"{name}: latency in ms by percentile", yscale="log")
        latencies.set_xticks(range(5), ["0", "90", "99", "99.9", "99.99"])
        latencies.yaxis.set_major_formatter("{x:g}")
        latencies.legend(fontsize=7)
        rates.set(title=f"{name}: {_spoken(next(iter(alike[0].figures)))}")
        rates.invert_yaxis()
    figure.savefig(path)
