"""What `make figures` measures, and what a run needs."""

import asyncio
import json
import shutil
import subprocess
import sys
import tempfile
import time
import traceback
from collections.abc import Awaitable, Callable, Mapping, Sequence
from datetime import UTC, datetime
from importlib.machinery import EXTENSION_SUFFIXES
from itertools import product
from pathlib import Path
from typing import Any, Final

import hatch_build
from raftbook.basics.garbage_collector import tune_garbage_collector
from raftbook.extras.bench import age, cluster, engine, fix, following, history, neighbours, participants, recovery
from raftbook.extras.bench.kit.measurement import Bench, Measurement, describe_machine, medians
from raftbook.extras.local_cluster.local_cluster import PROJECT_FOLDER, run_until_ended
from tests.support.postgres import INITDB, postgres
from tests.system import distance
from tools import payments_at_scale
from tools.figures.pages import RESULTS, Results
from tools.figures.reads import measure_reads

FULL: Final[Mapping[str, Any]] = {"seconds": 10.0, "trades": 500_000, "runs": 3, "days": 1_000}
TRIAL: Final[Mapping[str, Any]] = {
    "seconds": 0.2,
    "trades": 10_000,
    "runs": 2,
    "rounds": 1,
    "shortest_round_s": 0.5,
    "repetitions": 1,
    "resting_orders": 2_000,
    "backlog": 3_000,
    "participants": 5,
    "days": 2,
}
_LONGEST_PART_S: Final = 1_200.0
_MOST_BUSY_PERCENT: Final = 10


async def _beside_etcd(bench: Bench, kind: str) -> list[Measurement]:
    scenarios = cluster.choose_scenarios(["etcd"], [f"{kind} at the leader"], [])
    return await cluster.compare_with_etcd(bench, scenarios, bench.folder)


async def _lasting(bench: Bench) -> list[Measurement]:
    return [await cluster.measure_lasting(bench, bench.folder, has_short_runs=False)]


async def _copy(bench: Bench) -> list[Measurement]:
    with postgres() as server:
        return await following.measure_following(
            bench._replace(database=server.url, seconds=bench.round_s), has_cost=False
        )


async def _engine(bench: Bench) -> list[Measurement]:
    tune_garbage_collector()  # As a node does.
    short = bench._replace(seconds=bench.seconds / 10)
    return [*medians([engine.measure_plain_calls(short) for _ in range(bench.runs)]), engine.measure_memory(bench)]


async def _distance(bench: Bench) -> list[Measurement]:
    measured: list[Measurement] = []
    how = f"{bench.seconds / 2:g} s of orders at each place, and {bench.runs} failovers"
    for round_trip_ms, faults in product(distance.ROUND_TRIPS_MS, ((), (0.25, 0.01))):
        network, folder = distance.Distance(round_trip_ms / 1000, *faults), bench.folder / str(len(measured))
        bench.announce(str(network))
        found = await distance.measure(folder, network, seconds=bench.seconds / 2, failovers=bench.runs)
        measured.append(Measurement(str(network), how, found.summary()))
    return measured


_FAILURES: Final = (
    "failover under load",
    "failover, leader hangs",
    "snapshot of a large book",
    "catching up by snapshot",
)

PARTS: Final[Mapping[str, Callable[[Bench], Awaitable[list[Measurement]]]]] = {
    "rate": lambda bench: _beside_etcd(bench, "512 outstanding"),
    "latency": lambda bench: _beside_etcd(bench, "one at a time"),
    "lasting": _lasting,
    "participants": participants.measure_participants,
    "fix": fix.measure_fix,
    "failures": lambda bench: recovery.measure_recovery(bench._replace(seconds=bench.seconds / 10), _FAILURES),
    "mass events": neighbours.measure_mass_events,
    "copy": _copy,
    "history": lambda bench: history.measure_history(bench._replace(trades=bench.trades // 5)),
    "payments": payments_at_scale.measure_disk,
    "reads": measure_reads,
    "engine": _engine,
    "age": age.measure_age,
    "distance": _distance,
}
"""Each has its own nodes and its own folder."""


def missing_programs() -> list[str]:
    found = {"etcd": (shutil.which("etcd"), "etcd-server"), "PostgreSQL": (INITDB, "postgresql")}
    return [
        f"{name} is not installed; on Debian, run: apt-get install {package}"
        for name, (path, package) in found.items()
        if path is None
    ]


def build_problems(root: Path) -> list[str]:
    """Why this checkout does not run its sources compiled."""
    library = root / f"raftbook__mypyc{EXTENSION_SUFFIXES[0]}"
    if not library.exists():
        return ["this checkout is not compiled for this Python; run `make compiled` first"]
    return [
        f"{name} has changed since it was compiled; run `make compiled` again"
        for name in hatch_build.sources(root)
        if not (root / name).with_suffix(EXTENSION_SUFFIXES[0]).exists()
        or (root / name).stat().st_mtime > library.stat().st_mtime
    ][:1]


def other_problems(data_dir: Path) -> list[str]:
    """Why the page would say something untrue about the commit, the disks or the cores."""
    problems = []
    if changed := _output("git", "status", "--porcelain", "--", ":!*.md", f":!{RESULTS}").splitlines():
        problems.append(f"the page names a commit, but {changed[0].split()[-1]} has changed; commit it first")
    if _output("stat", "--file-system", "--format=%T", str(data_dir)) in ("tmpfs", "ramfs"):
        problems.append(f"{data_dir} is in memory; name a folder on a disk with --data-dir")
    if (busy := _busy_percent()) > _MOST_BUSY_PERCENT:
        problems.append(f"other programs use {busy} % of the cores; stop them first")
    return problems


def _output(*command: str) -> str:
    return subprocess.run(command, cwd=PROJECT_FOLDER, capture_output=True, text=True, check=True).stdout.strip()  # noqa: S603


def has_changed_since(commit: str) -> bool:
    """Whether the program that is measured has changed. The benchmarks may have been mended."""
    return bool(_output("git", "diff", "--name-only", commit, "HEAD", "--", "raftbook", "cli", ":!*.md"))


def new_results(data_dir: Path, *, is_trial: bool) -> Results:
    """A run that has measured nothing yet."""
    with tempfile.TemporaryDirectory(dir=data_dir) as folder:
        machine = describe_machine(Path(folder))
    lines = Path("/proc/cpuinfo").read_text().splitlines()
    models = [line.partition(":")[2].strip() for line in lines if line.startswith("model name")]
    machine |= {
        "processor": models[0] if models else "unknown processor",
        "etcd": _output("etcd", "--version").split()[2],
        "postgresql": _output(str(INITDB), "--version").split()[2],
    }
    return {
        "commit": _output("git", "rev-parse", "--short=8", "HEAD"),
        "date": datetime.now(UTC).date().isoformat(),
        "is_trial": is_trial,
        "machine": machine,
        "parts": {},
    }


def _busy_percent() -> int:
    """How much of the cores other programs use during a second (`man 5 proc_stat`)."""

    def ticks() -> list[int]:
        return [*map(int, Path("/proc/stat").read_text().split()[1:9])]

    before = ticks()
    time.sleep(1)
    passed = [now - earlier for now, earlier in zip(ticks(), before, strict=True)]
    return round(100 * (1 - (passed[3] + passed[4]) / sum(passed)))


def measure(results: Results, file: Path, data_dir: Path) -> None:
    """Adds the parts that `results` lacks, and saves it in `file` after each. A part that fails stays missing."""
    sizes = TRIAL if results["is_trial"] else FULL
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(as_text(results))
    for name, part in PARTS.items():
        if name in results["parts"]:
            continue
        began_at = time.monotonic()
        try:
            with tempfile.TemporaryDirectory(
                prefix="raftbook-figures-", dir=data_dir, ignore_cleanup_errors=True
            ) as folder:
                measured = run_until_ended(_in_time(part, Bench(Path(folder), _tell_step, **sizes)))
        except Exception:  # noqa: BLE001 (whatever it is, the other parts go on)
            traceback.print_exc()
        else:
            results["parts"][name] = _stored(measured)
            file.write_text(as_text(results))
        tell(f"{name}: {'done' if name in results['parts'] else 'FAILED'} after {time.monotonic() - began_at:.0f} s")


async def _in_time(part: Callable[[Bench], Awaitable[list[Measurement]]], bench: Bench) -> list[Measurement]:
    async with asyncio.timeout(_LONGEST_PART_S):
        return await part(bench)


def _stored(measured: Sequence[Measurement]) -> dict[str, Any]:
    """Each figure is a list: its value, and then its lowest and its highest if it has a range."""
    return {
        one.name: {"how": one.how, **{name: [value, *one.spread.get(name, ())] for name, value in one.figures.items()}}
        for one in measured
    }


def as_text(document: Any, depth: int = 0) -> str:
    """JSON with one line for each figure."""
    if not isinstance(document, dict) or not document:
        return json.dumps(document)
    lines = [f"{' ' * (depth + 1)}{json.dumps(name)}: {as_text(value, depth + 1)}" for name, value in document.items()]
    return "{\n" + ",\n".join(lines) + f"\n{' ' * depth}}}" + ("" if depth else "\n")


def tell(line: str) -> None:
    sys.stderr.write(f"{line}\n")


def _tell_step(step: str) -> None:
    tell(f"  {step}")
