"""The command `raftbook bench`."""

import tempfile
from pathlib import Path
from typing import Any, Final

import typer

from cli.common import options
from cli.display.errors import WrongUsageError
from cli.display.output import print_result
from raftbook.errors import ConfigError
lazy from cli.extras import bench_report as report
lazy from raftbook.extras.bench.cluster import choose_scenarios
lazy from raftbook.extras.bench.engine import import_matching_engine
lazy from raftbook.extras.bench.kit.measurement import QUICK, Bench, describe_machine, encoded_histogram
lazy from raftbook.extras.bench.run import count_steps, measure

app = typer.Typer()

SUBJECTS: Final = [
    "engine",
    "cluster",
    "recovery",
    "feed",
    "instances",
    "shards",
    "neighbours",
    "binance",
    "fix",
    "client",
    "participants",
    "age",
    "history",
    "all",
]
OPPONENTS: Final = ["stock", "etcd", "matching-engine"]


@app.command()
def bench(
    subject: str = typer.Argument(
        parser=options.one_of(SUBJECTS), metavar="[" + "|".join(SUBJECTS) + "]", default="all"
    ),
    seconds: float | None = options.duration(
        "--seconds", "Seconds per measurement. Comparisons run 5 rounds of at least 5 s. Default: 10.", metavar="N"
    ),
    repetitions: int | None = options.number(
        "--repetitions", "Runs per measurement. Default: 5 for failovers, 1 for `engine` and `cluster`."
    ),
    backlog: int | None = options.number(
        "--backlog", "With `recovery`: the commands a node must catch up on. Default: 100000.", least=1000
    ),
    quick: bool = options.flag("--quick", "Do short runs with little data, only to check that they work."),
    against: list[str] | None = options.choice(
        "--against",
        OPPONENTS,
        "Compare `cluster` with etcd or `stock` (the unmodified PySyncObj library), or `engine` with the "
        "matching-engine package. Can be repeated.",
    ),
    adversarial: bool = options.flag("--adversarial", "With `engine`: measure only worst-case workloads."),
    doubling: bool = options.flag("--doubling", "With `engine`: measure only how speed depends on book size."),
    pauses: bool = options.flag("--pauses", "With `engine`: measure only garbage collection pauses."),
    subscribers: int | None = options.number("--subscribers", "With `feed`: how many subscribers. Default: 1000."),
    orders_per_s: int | None = options.number("--orders-per-second", "With `feed`: the order rate. Default: 2000."),
    trades: int | None = options.number("--trades", "With `history`: how many trades. Default: 1000000."),
    days: int | None = options.number("--days", "With `age`: days of trading to simulate. Default: 365."),
    database: str | None = options.text(
        "--database", "URL", "With `history`: the PostgreSQL to copy into, in a temporary schema. Default: SQLite."
    ),
    resting_orders: int | None = options.number(
        "--resting-orders", "With `neighbours`: how many resting orders a book has. Default: 100000.", least=1000
    ),
    interval_ms: int | None = options.number(
        "--interval-ms", "With `feed`: merge updates over this many ms. Default: both 0 and 100.", least=0
    ),
    scenarios: list[str] | None = options.text(
        "--scenario", "WORDS", "With `cluster`: only scenarios with this in their name. Can be repeated."
    ),
    rates: list[int] | None = options.number(
        "--rate", "With `cluster`: a fixed rate, in orders per second. Can be repeated."
    ),
    observers: int | None = options.number(
        "--observers", "With `cluster`: how many non-voting nodes. Default: 2 in scenarios that use them."
    ),
    plot: Path | None = options.text(
        "--plot", "FILE", "With `engine` or `cluster`: draw the results into a .png or .svg file."
    ),
    data_dir: Path | None = options.text(
        "--data-dir", "DIR", "Where nodes keep their files. Default: the temporary folder."
    ),
    output: options.Output = None,
) -> None:
    """Runs benchmarks on this machine: the matching engine, a cluster, market data feeds, the APIs and more.

    Every figure comes with how it was measured.
    """
    of_engine = {"--adversarial": adversarial, "--doubling": doubling, "--pauses": pauses}
    clusters = [name for name in against or [] if name != "matching-engine"]
    against_engine = "matching-engine" in (against or [])
    of_cluster = {"--against": clusters, "--scenario": scenarios, "--rate": rates, "--observers": observers}
    of_feed = {"--subscribers": subscribers, "--orders-per-second": orders_per_s, "--interval-ms": interval_ms}
    belongs_to: list[tuple[dict[str, Any], list[str]]] = [
        (of_engine, ["engine"]),
        ({"--against matching-engine": against_engine}, ["engine", "all"]),
        (of_cluster, ["cluster", "all"]),
        (of_feed, ["feed", "all"]),
        ({"--trades": trades, "--database": database}, ["history", "all"]),
        ({"--resting-orders": resting_orders}, ["neighbours"]),
        ({"--days": days}, ["age", "all"]),
        ({"--plot": plot}, ["engine", "cluster", "all"]),
    ]
    for options_given, with_subjects in belongs_to:
        for name, value in options_given.items():
            if value not in (None, False, []) and subject not in with_subjects:
                raise WrongUsageError(f"{name} does not go with {subject}; use it with {' or '.join(with_subjects)}")
    if interval_ms is not None and interval_ms != 0 and not 50 <= interval_ms <= 10_000:
        raise WrongUsageError("--interval-ms is out of range; give 0, or 50 to 10000")
    if days is not None and days > 10_000:
        raise WrongUsageError("--days is too large; give at most 10000")
    if database is not None and not database.startswith(("postgresql://", "postgres://")):
        raise WrongUsageError("--database must be a URL that begins with postgresql://")
    if data_dir is not None and not data_dir.is_dir():
        raise WrongUsageError(f"--data-dir {data_dir} is not a folder; create it, or name another")

    instead = [name for name, is_wanted in of_engine.items() if is_wanted]
    subjects = SUBJECTS[:-1] if subject == "all" else instead or [subject]
    try:
        chosen = choose_scenarios(clusters, scenarios or [], rates or []) if "cluster" in subjects else []
    except ConfigError as error:
        raise WrongUsageError(str(error)) from error
    if chosen or {"participants", "history"} & {*subjects}:
        encoded_histogram([1.0])  # Fails before anything is measured if HdrHistogram is missing.
    if against_engine:
        if instead:
            raise WrongUsageError(f"--against matching-engine does not go with {instead[0]}; leave one of them out")
        import_matching_engine()
    if plot is not None:
        report.check_picture(plot)
    sizes = {
        "seconds": seconds,
        "repetitions": repetitions,
        "runs": repetitions,
        "backlog": backlog,
        "subscribers": subscribers,
        "orders_per_s": orders_per_s,
        "interval_ms": interval_ms,
        "observers": observers,
        "trades": trades,
        "days": days,
        "database": database,
        "resting_orders": resting_orders,
        "against_matching_engine": against_engine,
    }
    given: dict[str, Any] = {name: value for name, value in sizes.items() if value is not None}
    with tempfile.TemporaryDirectory(prefix="raftbook-bench-", dir=data_dir, ignore_cleanup_errors=True) as folder:
        machine = describe_machine(Path(folder))
        scale = Bench(Path(folder), print, **{**(QUICK if quick else {}), **given})
        with report.progress(count_steps(scale, subjects, chosen)) as announce:
            measured = measure(scale._replace(announce=announce), subjects, chosen)
    if plot is not None:
        report.draw(plot, machine, measured)
    found = {"machine": machine, "measurements": [measurement.to_json() for measurement in measured]}
    print_result(found, output, lambda _: report.tables(machine, measured))
