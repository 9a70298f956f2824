"""The display of the demonstration: a live view on a terminal, otherwise lines, and tables at the end."""

import contextlib
import time
from collections.abc import Callable, Iterator
from decimal import Decimal
from typing import Any, Final

from rich.console import Group
from rich.live import Live
from rich.text import Text
lazy from rich.table import Table

from cli.display.errors import tell
from cli.display.output import error_console
from cli.display.render import ladder, short_digest
from cli.display.tables import Cell, Column, FittingTable, Json, facts
lazy from cli.extras.demo.partition import Partition
lazy from cli.extras.demo.scenario import DemoResult, Run

LINE_INTERVAL_S: Final = 2.0
WHY_REFUSED: Final = ", as expected: the traders are random, and also cancel filled orders"
"""The explanation printed after the count of refusals. It is shown only for generated orders, not recorded ones."""
NODES: Final = (
    Column("node", "node"),
    Column("role", lambda node: node["role"] or ("down", "bold red")),
    *(
        Column(figure, figure.replace(" ", "_"), right=True)
        for figure in ("term", "commit index", "applied index", "intake items")
    ),
    Column("digest", short_digest),
)


@contextlib.contextmanager
def progress_view() -> Iterator[Callable[[Run], None]]:
    """Yields a function that shows a run on standard error: live on a terminal, otherwise a line now and then."""
    screen = error_console()
    if not screen.is_terminal:
        yield _line_writer()
        return
    with Live(console=screen, auto_refresh=False, transient=True) as live:
        try:
            yield lambda run: live.update(picture(run), refresh=True)
        finally:
            live.update(Group())  # Clear the view: Live draws its last frame uncropped, and cannot erase what scrolls.


def _line_writer() -> Callable[[Run], None]:
    last_at = 0.0
    last_phase = ""

    def show(run: Run) -> None:
        nonlocal last_at, last_phase
        now = time.monotonic()
        if now - last_at >= LINE_INTERVAL_S or run.phase != last_phase:
            last_at, last_phase = now, run.phase
            tell(progress_line(run, now))

    return show


def progress_line(run: Run, now: float) -> str:
    statuses = [status for status in run.statuses.values() if status is not None]
    leaders = {f"{status['leader']} term {status['term']}" for status in statuses if status["role"] == "leader"}
    index = max((status["applied_index"] for status in statuses), default=0)
    return (
        f"{now - run.started_at:5.1f} s  {run.phase}; leader {', '.join(sorted(leaders)) or 'none'}, "
        f"index {index:,}, {run.ledger.outcomes.total():,} commands answered, "
        f"{run.recent_rate:,.0f}/s, {len(run.failovers)} failovers"
    )


def picture(run: Run) -> Group:
    """Returns one frame of the live view: counters, a table of the nodes, and the top of the book."""
    headline = Text.assemble(
        (f"{time.monotonic() - run.started_at:5.1f} s  {run.phase}", "bold"),
        f"\n{'':9}{run.recent_rate:,.0f} commands/s   {run.ledger.outcomes.total():,} answered, "
        f"{run.ledger.trades:,} trades, {len(run.failovers)} failovers",
    )
    down = {"role": None, "digest": None}
    nodes = FittingTable(None, NODES, ({**(status or down), "node": name} for name, status in run.statuses.items()))
    return Group(headline, nodes, *([ladder(run.book)] if run.book is not None else []))


def closing_view(outcome: DemoResult) -> Group:
    partition = [] if outcome.partition is None else [_partition_table(outcome.partition, outcome)]
    return Group(_checks_table(outcome), *partition, _books_table(outcome))


def verdict(outcome: DemoResult) -> Text:
    """Returns the result in one line. It is printed last, since the tables are taller than most terminals."""
    check = outcome.check
    return Text.assemble(
        ("FAILED", "bold red") if outcome.problems else ("All checks passed", "bold green"),
        f": {check.orders:,} orders, {len(outcome.failovers)} failovers, ",
        f"{check.lost:,} lost, {check.duplicated:,} duplicated.",
    )


def _partition_table(partition: Partition, outcome: DemoResult) -> Table:
    lone = partition.cut_off
    rows: dict[str, Cell] = {
        "cut": f"leader {lone} lost its links to the other nodes for {partition.seconds} s",
        f"{lone} alone": (f"answered Alice's order with: {partition.answer}", "yellow"),
        "the others": f"elected {partition.successor}, and made at least {partition.trades:,} trades "
        f"by index {partition.healed_at_index:,}",
        "healed": ("a check has FAILED", "bold red")
        if partition.problems or outcome.check.problems
        else (f"Alice's order ran once, at index {partition.accepted_at_index:,}", "green"),
    }
    return facts("the partition", rows)


def _books_table(outcome: DemoResult) -> FittingTable:
    """Returns a table with the best price levels of all books side by side, highest price first."""
    rows: dict[tuple[Decimal, str], dict[str, Cell]] = {}
    for name, book in outcome.books.items():
        for side, style in (("ask", "red"), ("bid", "green")):
            for price, quantity, *_ in book[f"{side}s"]:
                rows.setdefault((-Decimal(price), side), {"side": side})[name] = (f"{quantity} @ {price}", style)
    title = f"the books at the end {'are the same' if outcome.own_check.has_same_book else 'DIFFER'}"
    columns = (Column("", "side", rank=1), *(Column(name, name, right=True) for name in outcome.books))
    return FittingTable(title, columns, (rows[place] for place in sorted(rows)))


def _checks_table(outcome: DemoResult) -> Table:
    check, ledger, own = outcome.check, outcome.ledger, outcome.own_check
    rows: dict[str, Cell] = {
        "orders": f"{check.orders:,}",
        "trades": f"{check.trades:,}",
        "commands": f"{ledger.commands:,} in {outcome.seconds:.1f} s",
        "refused": f"{check.refused:,}{WHY_REFUSED if check.refused and outcome.partition else ''}",
        "resubmitted": f"{ledger.resubmitted:,}",
        "failovers": f"{len(outcome.failovers)}: {', '.join(f'{old} to {new}' for old, new, *_ in outcome.failovers)}",
        "longest gap": f"{outcome.longest_gap_s:.2f} s between two commits around a kill",
        "lost": (f"{check.lost:,}", "bold red" if check.lost else ""),
        "duplicated": (f"{check.duplicated:,}", "bold red" if check.duplicated else ""),
        "instance": f"{'the same' if own.has_same_book else 'another'} book; {own.confirmed_blocks:,} blocks confirmed",
        "receipt": "no trade"
        if own.trade_id is None
        else f"trade {own.trade_id:,}, signed by {', '.join(own.signed_by)}",
        **{str(asset["asset"]): _money_words(asset) for asset in check.assets},
        **{f"digest {node}": f"{digest} at {outcome.log_index}" for node, digest in outcome.digests.items()},
    }
    return facts("all checks passed" if not outcome.problems else "FAILED", rows)


def _money_words(asset: Json) -> Cell:
    """Formats an asset's audit, such as `2,700.00 deposited, 2,700.00 in accounts, 1.50 paid in fees`."""
    deposited, found, fees = (Decimal(asset[name]) for name in ("deposits", "balances", "fees"))
    words = f"{deposited:,f} deposited, {found:,f} in accounts, {fees:,f} paid in fees"
    return words, "" if found == deposited else "bold red"


def closing_json(outcome: DemoResult) -> dict[str, Any]:
    check, ledger = outcome.check._asdict(), outcome.ledger
    del check["problems"]  # `outcome.problems`, added below, includes these and others.
    return {
        "ok": not outcome.problems,
        **check,
        "commands": ledger.commands,
        "resubmitted": ledger.resubmitted,
        "failovers": len(outcome.failovers),
        "longest_gap_s": round(outcome.longest_gap_s, 3),
        "index": outcome.log_index,
        "digests": outcome.digests,
        "instance": outcome.own_check._asdict(),
        "partition": outcome.partition and outcome.partition._asdict(),
        "books": outcome.books,
        "elapsed_s": round(outcome.seconds, 1),
        "problems": outcome.problems,
    }
