"""The command `raftbook simulate`."""

import os
import sys
from contextlib import nullcontext
from pathlib import Path
from typing import Final, NoReturn

import typer
lazy from rich.console import Group
lazy from rich.table import Table

from cli.common import options
from cli.display.errors import WrongUsageError, tell
from cli.display.output import OutputFormat, print_result, progress_bar
from cli.display.tables import Column, FittingTable, Json
from raftbook.basics.durable_files import write_whole
lazy from raftbook.basics.child_processes import module_command, with_import_path
lazy from raftbook.engine import is_compiled
lazy from raftbook.extras.simulator.accidents import live_with_accidents
lazy from raftbook.extras.simulator.campaign import Summary, Violation, run_campaign
lazy from raftbook.extras.simulator.life import DEFAULT_STEPS, Life, live
lazy from raftbook.extras.simulator.mix import NO_FOCUS, Focus
lazy from raftbook.extras.simulator.payment_life import live_with_payments
lazy from raftbook.extras.simulator.reach import never_seen, refused_shares
lazy from raftbook.extras.simulator.remedies import MAX_SEEDS, REMEDIES, Finding, Remedy, as_markdown, find_all
lazy from raftbook.extras.simulator.remedies import without as switched_off

app = typer.Typer()

DEFAULT_SEEDS: Final = 21
"""Seed 21 is the first with a tiny table of references."""
LINE_EVERY_LIVES: Final = 50
MAX_NODES: Final = 9
COUNTS: Final = (
    "features",
    "faults",
    "crash_points",
    "halts",
    "recoveries",
    "beyond_help",
    "disk_operations",
    "commands",
    "events",
)
"""The fields of a summary that hold counts by name."""
TABLE_BEGINS: Final = "<!-- remedies -->\n"
TABLE_ENDS: Final = "<!-- end of remedies -->\n"


@app.command()
def simulate(
    context: typer.Context,
    seed: int | None = options.number("--seed", "The seed to run, or with --seeds the first seed."),
    seeds: int | None = options.number(
        "--seeds", f"How many seeds to run. Default: 1 with --seed, else {DEFAULT_SEEDS}.", metavar="COUNT"
    ),
    nodes: int | None = options.number("--nodes", "How many nodes. Default: 1, 3 or 5, depending on the seed."),
    steps: int | None = options.number("--steps", "How many steps per run. Default: 150."),
    jobs: int | None = options.number("--jobs", "How many processes. Default: one per core."),
    story: bool = options.flag("--story", "Print everything that happens in one run, as text."),
    accidents: bool = options.flag("--accidents", "Simulate operator mistakes, such as starting a node from old data."),
    payments: bool = options.flag("--payments", "Simulate a large venue whose references of payments get lost."),
    remedies: bool = options.flag("--remedies", "Disable each safeguard in turn, and check that some run then fails."),
    without: str | None = options.text(
        "--without", "REMEDY", "Disable this safeguard, to see what it prevents. --remedies lists them."
    ),
    write: str | None = options.text(
        "--write", "FILE", "Update the table of --remedies results in this Markdown file, between its markers."
    ),
    output: options.Output = None,
) -> None:
    """Runs whole clusters in virtual time, with faults drawn from a seed, and checks Raft's rules and the results.

    It checks each vote, append, truncation and commit, that no acknowledged command is lost or executed twice, and that
    linearizable reads are not stale. Nodes must agree with each other and with a simple second engine, money must add
    up, and a healed cluster must trade again. It does not check real sockets, TLS, the parsing of requests, or speed.

    The engine, order intake, Raft, log and snapshots run the production code. Network, disks, clocks and processes are
    simulated. The same seed always gives the same run. The exit code is 1 if a check fails.
    """
    if nodes is not None and nodes > MAX_NODES:
        raise WrongUsageError(f"--nodes is out of range; give 1 to {MAX_NODES}")
    if story and (seed is None or seeds not in (None, 1)):
        raise WrongUsageError("--story prints one run; choose it with --seed")
    for name in ("seed", "seeds", "nodes", "steps", "accidents", "payments", "without"):
        if remedies and context.params[name]:
            raise WrongUsageError(f"--remedies chooses its own runs; leave out --{name}")
    steps = steps if steps is not None else DEFAULT_STEPS
    if write is not None and not remedies:
        raise WrongUsageError("--write saves the results of --remedies; add that option")
    if (remedies or without is not None) and is_compiled():
        _become_plain_python(context)
    jobs = jobs if jobs is not None else os.cpu_count() or 1
    if remedies:
        raise typer.Exit(_find_faults(jobs, write, output))
    remedy = None if without is None else _remedy_named(without)
    accidents = accidents or (remedy is not None and remedy.life is _life("--accidents"))
    if accidents and payments:
        raise WrongUsageError(
            "--payments cannot simulate operators' mistakes; leave out --accidents, and any remedy for such a mistake"
        )
    kind = "--accidents" if accidents else "--payments" if payments else ""
    with nullcontext() if remedy is None else switched_off(remedy):
        if story:
            assert seed is not None
            raise typer.Exit(_tell_story(seed, steps, _focus(nodes, kind, remedy), kind))
        first = seed if seed is not None else 1
        default_count = 1 if seed is not None else DEFAULT_SEEDS
        count = seeds if seeds is not None else default_count
        # --without patches the code only in this process, so worker processes must not be used with it.
        raise typer.Exit(_run(first, count, nodes, steps, jobs if remedy is None else 1, kind, remedy, output))


def _become_plain_python(context: typer.Context) -> NoReturn:
    """Reruns the command as plain Python. Remedies are switched off by patching, which compiled code ignores."""
    given = {name: value for name, value in context.params.items() if value is not None and value is not False}
    arguments = [f"--{name}" if value is True else f"--{name}={value}" for name, value in given.items()]
    command = [*module_command("cli.from_sources"), "simulate", *arguments]
    os.execve(command[0], command, with_import_path(dict(os.environ)))  # noqa: S606 (itself)


def _remedy_named(name: str) -> Remedy:
    remedy = next((remedy for remedy in REMEDIES if remedy.name == name), None)
    if remedy is None:
        names = "; ".join(remedy.name for remedy in REMEDIES)
        raise WrongUsageError(f"there is no remedy '{name}'; --without takes one of: {names}")
    return remedy


def _focus(nodes: int | None, kind: str, remedy: Remedy | None) -> Focus:
    """Returns the Focus, which narrows the simulation's random choices.

    `--without REMEDY` gets the Focus that `--remedies` uses for that remedy, so a seed gives the same run in both.
    """
    focus = remedy.focus if remedy is not None and remedy.life is _life(kind) else NO_FOCUS
    return focus._replace(member_count=nodes or focus.member_count)


def _life(kind: str) -> Life:
    return {"": live, "--accidents": live_with_accidents, "--payments": live_with_payments}[kind]


def _run(
    first: int,
    count: int,
    nodes: int | None,
    steps: int,
    jobs: int,
    kind: str,
    remedy: Remedy | None,
    output: OutputFormat | None,
) -> int:
    done = 0
    with progress_bar("lives", count) as advance:

        def on_life(outcome: object) -> None:
            nonlocal done
            done += 1
            advance()
            if isinstance(outcome, Violation):
                flags = "" if nodes is None else f" --nodes {nodes}"
                flags += f" {kind}" if kind else ""
                flags += "" if remedy is None else f' --without "{remedy.name}"'
                again = f"`raftbook simulate --seed {outcome.seed} --steps {steps}{flags} --story`"
                tell(f"seed {outcome.seed} broke a promise: {outcome.summary}; repeat it with {again}")
            if done % LINE_EVERY_LIVES == 0 and not sys.stderr.isatty():
                tell(f"{done} of {count} lives")

        seeds, focus = range(first, first + count), _focus(nodes, kind, remedy)
        summary = run_campaign(
            seeds, steps=steps, focus=focus, processes=min(jobs, count), life=_life(kind), on_life=on_life
        )
    print_result(_document(summary, first, steps, kind), output, _view)
    return 1 if summary.violations else 0


def _document(summary: Summary, first: int, steps: int, kind: str) -> Json:
    return {
        "first_seed": first,
        "lives": summary.lives,
        "steps": steps,
        "virtual_hours": round(summary.virtual_s / 3600, 3),
        "submissions": summary.attempts,
        "answered": summary.answered,
        "executed": summary.executed,
        "entries": summary.entries,
        "terms": summary.terms,
        "messages": summary.messages,
        "checks": summary.checks,
        "longest_recovery_s": round(max(summary.recoveries_s, default=0.0), 3),
        "longest_convergence_s": round(max(summary.convergences_s, default=0.0), 3),
        "longest_honest_wait": summary.longest_honest_wait,
        # Runs with --accidents or --payments do not count commands and events, so they cannot say which never occurred.
        "never_seen": {} if kind else never_seen(summary),
        "refused_shares": {reason: round(share, 4) for reason, share in refused_shares(summary).items()},
        **{name: dict(sorted(getattr(summary, name).items())) for name in COUNTS},
        "violations": [violation._asdict() for violation in summary.violations],
    }


def _view(document: Json) -> Group:
    table = Table("what", title="raftbook simulate", title_justify="left", title_style="bold")
    table.add_column("how often", justify="right")
    for name in ("lives", "virtual_hours", "submissions", "answered", "executed", "entries", "terms", "messages"):
        table.add_row(name.replace("_", " "), f"{document[name]:,}")
    table.add_row("checks while it happened", f"{document['checks']:,}", end_section=True)
    prefixes = {
        "features": "lives with: ",
        "events": "event: ",
        "recoveries": "",
        "faults": "",
        "crash_points": "killed just before: ",
        "halts": "halted or refused: ",
        "beyond_help": "lost where no node can notice it: ",
    }
    for field, prefix in prefixes.items():
        for name, times in document[field].items():
            table.add_row(prefix + name, f"{times:,}")
        table.add_section()
    table.add_row("violations", f"{len(document['violations']):,}")
    first, lives = document["first_seed"], document["lives"]
    note = f"Seeds {first} to {first + lives - 1}, {document['steps']} steps each."
    # With --accidents (operator mistakes), the nodes may never reach the same state.
    if document["longest_convergence_s"]:
        note += (
            f" When all had healed, orders were executed again within {document['longest_recovery_s']:.1f} s, and all "
            f"nodes stood at the same within {document['longest_convergence_s']:.1f} s."
        )
    if document["longest_honest_wait"]:
        note += f" Behind a heavy trader, others waited for at most {document['longest_honest_wait']} entries."
    for reason, share in list(document["refused_shares"].items())[:1]:
        note += f" The most common refusal, {reason}, hit {share:.1%} of the orders."
    unseen = [f"Never seen {kind}: {', '.join(names)}." for kind, names in document["never_seen"].items() if names]
    return Group(table, note, *unseen)


def _tell_story(seed: int, steps: int, focus: Focus, kind: str) -> int:
    told: list[str] = []
    try:
        outcome = _life(kind)(seed, steps=steps, focus=focus, story=told)
    except AssertionError as error:
        code, end = 1, f"seed {seed} broke a promise: {type(error).__name__}: {error}"
    else:
        code, end = 0, f"seed {seed}: {outcome.executed} commands executed, trace {outcome.trace_digest}"
    print("\n".join(told))
    tell(end)
    return code


REMEDIES_COLUMNS: Final = (
    Column("without", "remedy", wrapped=True),
    Column("against", "source", wrapped=True),
    Column("seed", lambda finding: str(finding["seed"] or "none"), right=True),
    Column("it shows", "shows", wrapped=True),
)


def _find_faults(jobs: int, write: str | None, output: OutputFormat | None) -> int:
    before, after = ("", "") if write is None else _around_the_table(Path(write))
    found = 0

    def on_finding(finding: Finding) -> None:
        nonlocal found
        found += 1
        seed = f"seed {finding.seed}" if finding.seed is not None else f"none of {finding.tried} seeds shows it"
        tell(f"{found} of {len(REMEDIES)}: without “{finding.remedy.name}”: {seed}")

    findings = find_all(jobs, on_finding)
    if write is not None:
        write_whole(Path(write).resolve(), (before + as_markdown(findings) + after).encode())
    rows = [
        {"remedy": f.remedy.name, "source": f.remedy.source, "seed": f.seed, "tried": f.tried, "shows": f.words}
        for f in findings
    ]
    print_result(rows, output, lambda rows: FittingTable("raftbook simulate --remedies", REMEDIES_COLUMNS, rows))
    missing = [finding.remedy.name for finding in findings if finding.seed is None]
    if missing:
        tell(f"no seed up to {MAX_SEEDS} fails when these remedies are disabled: {', '.join(missing)}")
    return 1 if missing else 0


def _around_the_table(path: Path) -> tuple[str, str]:
    try:
        text = path.read_text(encoding="utf-8")
    except OSError as error:
        raise WrongUsageError(f"cannot read {path}: {error.strerror}; --write takes a file with a table") from error
    before, begin, rest = text.partition(TABLE_BEGINS)
    _, end, after = rest.partition(TABLE_ENDS)
    if not begin or not end:
        raise WrongUsageError(f"{path} has no lines {TABLE_BEGINS.strip()} and {TABLE_ENDS.strip()} for the table")
    return before + begin, end + after
