"""`raftbook log …`: what a node's log holds, and the state at any index; offline, on live or copied folders."""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from itertools import islice
from pathlib import Path
from typing import Annotated, Final

import typer
lazy from rich.console import Group
lazy from rich.table import Table

from cli.common import options
from cli.display.errors import ExitCode, WrongUsageError, tell
from cli.display.output import OutputFormat, print_result, progress_bar, spinner, wants_table, write_lines
from cli.display.render import BALANCES, event_line, ladder
from cli.display.tables import Cell, Column, FittingTable, Json, facts, utc_time
from raftbook.errors import NotHeldError, RaftbookError
from raftbook.formats.json import dumps
from raftbook.vocabulary.command_bytes import without_stamp
lazy from cli.common.local_engine import book_of
lazy from raftbook.basics.garbage_collector import tune_garbage_collector
lazy from raftbook.cluster.offline import (
    Audit,
    DecodedEntry,
    LogEntry,
    StoredNode,
    audit_to_json,
    entry_to_json,
    events_to_json,
    movement_to_json,
    node_to_json,
    state_to_json,
)
lazy from raftbook.cluster.offline.views import logged_to_json

app = typer.Typer(
    help="Read a node's log from its folder. Changes nothing, and the node can keep running.", no_args_is_help=True
)

LINES_AT_ONCE: Final = 256
OF_FOLDER: Final = ("cluster", "node", "rebuildable", "last_index", "known_committed_index")
"""The facts about the data folder that `replay` prints along with the state."""

DataDir = Annotated[
    Path, options.text("--data-dir", "DIR", "The data folder of a node, such as data/n1, or a copy of it.", default=...)
]


@app.command()
def dump(
    data_dir: DataDir,
    first: int | None = options.number("--from", "The first entry to print.", metavar="I"),
    last: int | None = options.number("--to", "The last entry to print.", metavar="J"),
    output: options.Output = None,
) -> None:
    """Prints the entries of the log, one per line. With `-o json` each entry includes its commands.

    If the log is damaged, it prints the entries before the damage and its place, and the exit code is 1.
    """
    if first is not None and last is not None and first > last:
        raise WrongUsageError(f"--from {first} is greater than --to {last}; swap them")
    with _opened(data_dir) as node:
        if node.damage is not None and last is not None:
            last = min(last, node.last_index)  # Stop at the last entry before the damage.
        begin = first if first is not None else node.first_index
        end = last if last is not None else node.last_index
        if wants_table(output):
            print(ENTRY_HEADER)
        _print_all(_bar("dumping", node.entries(first, last), end - begin + 1), output, entry_line, entry_to_json)
        _tell_end(node)


@app.command()
def replay(
    data_dir: DataDir,
    to: int | None = options.number("--to", "The last log index. Default: the end.", least=0, metavar="I"),
    book: str | None = options.text("--book", "SYMBOL", "Also print the book of this instrument."),
    depth: int | None = options.number("--depth", "With --book: only the best N price levels."),
    events: bool = options.flag("--events", "Also print the events of the replayed entries."),
    first: int | None = options.number("--from", "With --events: start with this entry.", metavar="I"),
    output: options.Output = None,
) -> None:
    """Rebuilds the state at any log index and prints a summary of it.

    `digest` is what `raftbook verify` compares between nodes at the same index.
    """
    if first is not None and not events:
        raise WrongUsageError("--from works only with --events; add --events, or leave out --from")
    if first is not None and to is not None and first > to:
        raise WrongUsageError(f"--from {first} is greater than --to {to}; swap them")
    with _opened(data_dir) as node:
        begin: int | None = None  # By default, the replay begins at the newest snapshot.
        if first is not None:
            begin = first - 1
        elif events:
            begin = _earliest_state(node, to)
        replay = node.replay(to, after=begin)
        if first is not None and first > replay.end_index:
            raise NotHeldError(
                f"there is no entry {first}; the log ends with entry {replay.end_index}, so give a lower --from"
            )
        count = replay.end_index - replay.begin_index
        if events:
            found = (
                event
                for entry, executions in _bar("replaying", replay, count)
                if entry.log_index >= (first or 1)
                for event in events_to_json(executions, replay.state.exchange.instruments)
            )
            _print_all(found, output, event_line, lambda event: event)
        else:
            for _ in _bar("replaying", replay, count, while_printing=False):
                pass
        folder = node_to_json(node)
        state = state_to_json(replay) | {name: folder[name] for name in OF_FOLDER}
        if book is not None:
            exchange = replay.state.exchange
            if book not in exchange.instruments:
                known = ", ".join(exchange.instruments) or "none"
                raise NotHeldError(f"there is no instrument {book} at index {replay.end_index}; known: {known}")
            state["book"] = book_of(exchange, replay.state.index, book, depth)
        print_result(state, output, _state_view)
        _tell_end(node, replay.end_index)


def _earliest_state(node: StoredNode, to: int | None) -> int | None:
    """Returns the lowest log index from which the folder can replay up to `to` (default: the log's end), or None."""
    end = to if to is not None else node.end_index
    return next((low for low, high in node.rebuildable_indexes() if low <= end <= high), None)


@app.command()
def audit(
    data_dir: DataDir,
    to: int | None = options.number("--to", "The last log index. Default: the end.", least=0, metavar="I"),
    movements: bool = options.flag("--movements", "Also print each amount that an account got or paid, and why."),
    account: str | None = options.text("--account", "ACCOUNT", "With --movements: only this account."),
    output: options.Output = None,
) -> None:
    """Audits the money in a node's log: what came in, what went out, and what every account has.

    After each entry, it compares the sum of all movements with the balances and the collateral. The exit code is 1 if
    they differ. It is also 1 if a debt grew without a correction or a dividend.
    """
    if account is not None and not movements:
        raise WrongUsageError("--account works only with --movements; add --movements, or leave out --account")
    with _opened(data_dir) as node:
        replay = node.replay(to, after=_earliest_state(node, to))
        exchange = replay.state.exchange
        audit = Audit(exchange)
        steps = _bar("auditing", replay, replay.end_index - replay.begin_index, while_printing=movements)
        moved = (
            movement_to_json(movement, exchange.assets)
            for _, executions in steps
            for movement in audit.follow(executions)
            if movements and account in (None, movement.account)
        )
        _print_all(moved, output, movement_line, lambda movement: movement)
        audit.finish()
        found = {"from": replay.begin_index, "to": replay.end_index, "digest": replay.state.chain_digest.hex()}
        print_result(found | audit_to_json(audit, exchange), output, audit_view)
        _tell_end(node, replay.end_index)
    for problem in audit.problems:
        tell(problem)
    if audit.problems:
        raise typer.Exit(ExitCode.FAILED)


def _state_view(state: Json) -> Group:
    return Group(state_table(state), *([ladder(state["book"])] if "book" in state else []))


@app.command()
def status(data_dir: DataDir, output: options.Output = None) -> None:
    """Shows the node, the log files and the snapshots of a data folder, and any damage in them."""
    with _opened(data_dir) as node:
        node.verify_snapshots()
        print_result(node_to_json(node), output, node_view)
        _tell_end(node)


@contextmanager
def _opened(data_dir: Path) -> Iterator[StoredNode]:
    """Opens the folder of a node. If something in it is damaged, says so at the end and exits with 1."""
    with spinner(f"reading the log in {data_dir}"):
        node = StoredNode.open(data_dir)
    tune_garbage_collector()
    with node:
        try:
            yield node
        except RaftbookError as error:
            for problem in node.problems:
                if problem not in str(error):
                    tell(problem)
            raise
        for problem in node.problems:
            tell(problem)
        if node.problems:
            raise typer.Exit(ExitCode.FAILED)


def _tell_end(node: StoredNode, index: int | None = None) -> None:
    """Warns if the folder does not show whether the last entries are committed."""
    known = node.known_committed_index
    end = index if index is not None else node.last_index
    if end <= known:
        return
    which = f"the entries after {known}" if known else "its entries"
    tell(
        f"the log ends with entry {node.last_index}; the folder does not show whether {which} are committed, but "
        "`raftbook cluster status` does"
    )


def _print_all[Found](
    found: Iterator[Found], output: OutputFormat | None, line: Callable[[Found], str], document: Callable[[Found], Json]
) -> None:
    """Prints while it reads, since a whole log may not fit into memory."""
    if wants_table(output):
        for one in found:
            print(line(one))
    else:
        while lines := [dumps(document(one)) for one in islice(found, LINES_AT_ONCE)]:
            write_lines(lines)


def _bar[Found](what: str, steps: Iterable[Found], total: int, *, while_printing: bool = True) -> Iterator[Found]:
    """Passes `steps` through while showing a progress bar."""
    with progress_bar(what, total, while_printing=while_printing) as advance:
        for step in steps:
            yield step
            advance()


_ENTRY_LINE: Final = "{:>10}  {:>6}  {:<26}  {:<10}  {:>8}  {:>9}  {}"

ENTRY_HEADER: Final = _ENTRY_LINE.format("log index", "term", "time (UTC)", "kind", "commands", "bytes", "what")


def entry_line(entry: LogEntry) -> str:
    """Formats an entry in fixed columns: `12  3  2026-…  commands  4  512  3 new, 1 cancel; n1.18c0/5-8`."""
    decoded = entry.decode()
    time = "" if decoded.timestamp is None else utc_time(decoded.timestamp)
    figures = (f"{decoded.command_count:,}", f"{len(entry.raw):,}")
    what = entry.cluster_id or _what(decoded)
    line = _ENTRY_LINE.format(entry.log_index, entry.term, time, decoded.kind.value, *figures, what)
    return line.rstrip()


def _what(decoded: DecodedEntry) -> str:
    if not decoded.command_count:
        return ", ".join(decoded.voters)
    commands = [without_stamp(command) for run in decoded.runs for command in run.commands]
    samples = {type(command): command for command in commands}
    names = {kind: str(logged_to_json(command).get("op", "malformed")) for kind, command in samples.items()}
    operations = Counter(names[type(command)] for command in commands)
    runs = [(run.origin, run.first_sequence, run.first_sequence + len(run.commands) - 1) for run in decoded.runs]
    origins = [f"{origin}/{first}" + (f"-{last}" if last > first else "") for origin, first, last in runs]
    return f"{', '.join(f'{number} {operation}' for operation, number in operations.items())}; {' '.join(origins)}"


def state_table(state: Json) -> Table:
    return facts(
        f"the state at log index {state['log_index']}",
        {
            "node": _whose(state),
            "log time (UTC)": utc_time(state["timestamp"]),
            "digest": state["digest"],
            "state digest": state["state_digest"],
            "instruments": f"{state['instruments']:,}",
            "open orders": f"{state['orders']:,}",
            "known orders": f"{state['known_orders']:,}",
            "trades": f"{state['trades']:,}",
            "replayed": f"{state['replayed_commands']:,} commands, from index {state['replayed_from']}",
        },
    )


def movement_line(movement: Json) -> str:
    """Formats a movement of money: `2026-…  alice  -200.00 USD  798.50  trade 1 of ACME`."""
    of_trade = f"{movement['cause']} {movement.get('trade_id')} of {movement.get('symbol')}"
    name = movement.get("reference") or f"of {movement['symbol']}"
    cause = of_trade if "trade_id" in movement else f"{movement['cause']} {name}"
    cause += f": {movement['explanation']}" if "explanation" in movement else ""
    amounts = f"{movement['amount']:>16}  {movement['balance']:>16} {movement['asset']}"
    return f"{utc_time(movement['timestamp'])}  {movement['account']:<16}  {amounts:<40}  {cause}"


AUDITED: Final = (
    Column("asset", "asset"),
    Column("at first", "at_first", right=True),
    Column("+ deposits", "deposits", right=True),
    Column("- withdrawals", "withdrawals", right=True),
    Column("= balances", "balances", right=True),
    Column("+ collateral", "collateral", right=True, rare=True),
    Column("fees", "fees", right=True, rank=2),
)


def audit_view(found: Json) -> Group:
    title = f"entries {found['from'] + 1} to {found['to']}: {found['orders']:,} orders, {found['trades']:,} trades"
    return Group(FittingTable(title, AUDITED, found["assets"]), FittingTable("balances", BALANCES, found["balances"]))


SEGMENTS: Final = (
    Column("name", "name"),
    Column("bytes", lambda segment: f"{segment['size_bytes']:,}", right=True),
    Column("records", lambda segment: f"{segment['records']:,}", right=True),
    Column("bytes unread", lambda segment: f"{segment['unread_bytes']:,}", right=True),
)
SNAPSHOTS: Final = (
    Column("name", "name"),
    Column("log index", "index", right=True),
    Column("term", "term", right=True),
    Column("bytes", lambda snapshot: f"{snapshot['size_bytes']:,}", right=True),
    Column("", lambda snapshot: ("damaged", "bold red") if snapshot["problem"] is not None else ("sound", "green")),
)


def node_view(node: Json) -> Group:
    first, last, committed = node["first_index"], node["last_index"], node["known_committed_index"]
    ranges = [f"{low} to {high}" if low < high else str(low) for low, high in node["rebuildable"]]
    rows: dict[str, Cell] = {
        "node": _whose(node),
        "cluster id": node["cluster_id"] or "none",
        "term": str(node["term"]),
        "voted for": node["voted_for"] or "none",
        "voter": "yes" if node["voter"] else "no (a learner)",
        "entries": f"{first} to {last}" if first <= last else "none",
        "known to be committed": f"up to {committed}" if committed else "none",
        "states that can be rebuilt": ", ".join(ranges) or "none",
    }
    if node["damage"] is not None:
        rows["damaged"] = (f"{node['damage']['file']} at byte {node['damage']['offset']}", "bold red")
    segments = FittingTable("segments", SEGMENTS, node["segments"])
    snapshots = [FittingTable("snapshots", SNAPSHOTS, node["snapshots"])] if node["snapshots"] else []
    return Group(facts(str(node["folder"]), rows), segments, *snapshots)


def _whose(found: Json) -> str:
    return f"{found['node']} of cluster {found['cluster']}" if found["node"] is not None else "unknown"
