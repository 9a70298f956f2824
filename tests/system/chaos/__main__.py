"""Campaigns of chaos: many seeds, one after the other, and a table of what was done, checked and found.

    python -m tests.system.chaos --seeds 1-20                   each seed for some ten seconds
    python -m tests.system.chaos --seeds 7 --nodes 5 --story    one seed again, with its schedule and its story
    python -m tests.system.chaos --seeds 7 --interface binance       by default, the seed chooses the interface
    make chaos CHAOS="--seeds 1-200 --seconds 30"

With `--interface participants`, the venue has TLS and keys, and traders have instances and live books. Such a run has
three nodes and a fixed number of faults, whatever `--nodes` and `--seconds` say. participants/plans.py has the
scenarios.

The exit code is 0 where nothing was violated. A seed that found something leaves its folder behind: the nodes' logs,
their disks, and the story. The same seed draws the same faults again on every machine; what happens between the
processes is theirs, so a rare find may need the seed more than once.
"""

import argparse
import asyncio
import os
import shutil
import sys
import tempfile
import time
from collections import Counter
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple

import msgspec

from tests.support.earlier_release import LAST_RELEASE, install_earlier_release, installed_release
from tests.system.chaos.capabilities import command_in_namespaces, is_in_namespaces, probe
from tests.system.chaos.interfaces import INTERFACES
from tests.system.chaos.life import live
from tests.system.chaos.packet_filter import begin_network
from tests.system.chaos.participants.life import PARTICIPANTS, live_with_participants
from tests.system.chaos.participants.plans import SCENARIOS, Plan, draw_plan
from tests.system.chaos.schedule import Schedule, draw_schedule

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine, Iterable, Iterator, Sequence

    from tests.system.chaos.outcome import Outcome

DEFAULT_SECONDS: Final = 8.0
FOLDER_VARIABLE: Final = "CHAOS_FOLDER"
ALL_INTERFACES: Final = (*INTERFACES, PARTICIPANTS)
ADMINISTRATORS_PATH: Final = "/usr/sbin:/sbin"


def main(arguments: Sequence[str]) -> int:
    options = _parse(arguments)
    os.environ["PATH"] = f"{os.environ.get('PATH', os.defpath)}:{ADMINISTRATORS_PATH}"
    if not is_in_namespaces():
        os.environ[FOLDER_VARIABLE] = str(options.folder or tempfile.mkdtemp(prefix="raftbook-chaos-"))
        if options.scenario == "last-release":  # Our own network will reach no package index.
            install_earlier_release(_folder() / "release", LAST_RELEASE)
        command = command_in_namespaces([sys.executable, "-m", "tests.system.chaos", *arguments])
        if command is not None:
            sys.stdout.flush()
            os.execvp(command[0], command)
    else:
        begin_network()
    return _run(options)


def _folder() -> Path:
    return Path(os.environ[FOLDER_VARIABLE]).absolute()


def _parse(arguments: Sequence[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.system.chaos", description=__doc__.split("\n", 1)[0])
    chosen = parser.add_mutually_exclusive_group()
    chosen.add_argument("--scenario", choices=SCENARIOS, help="participants under fixed faults")
    chosen.add_argument("--seeds", type=seeds_of, default=[1], help="such as 7, or 1-20, or 3,5,9-12")
    parser.add_argument(
        "--nodes",
        type=_counts,
        nargs="+",
        default=[(3,), (1, 3, 5, 3)],
        help="such as 3, or 1,3,5,3 for a cluster that grows and shrinks; of several, the seeds take turns",
    )
    parser.add_argument(
        "--interface", choices=ALL_INTERFACES, help="that the traders use; by default, the seeds take turns"
    )
    parser.add_argument("--seconds", type=float, default=DEFAULT_SECONDS, help="in which faults begin, for each seed")
    parser.add_argument(
        "--lenient", action="store_true", help="for a busy machine: a first call after a fault may fail"
    )
    parser.add_argument("--folder", type=Path, help="where the clusters' files go; made anew in the temporary folder")
    parser.add_argument("--story", action="store_true", help="print each schedule, and what became of it")
    parser.add_argument("--report", type=Path, help="write the outcomes into this file, as JSON")
    return parser.parse_args(arguments)


def seeds_of(text: str) -> list[int]:
    seeds: list[int] = []
    for part in text.split(","):
        first, _, last = part.partition("-")
        seeds += range(int(first), int(last or first) + 1)
    return seeds


def _counts(text: str) -> tuple[int, ...]:
    counts = tuple(map(int, text.split(",")))
    if min(counts) < 1 or max(counts) not in (3, 5):
        raise argparse.ArgumentTypeError("the largest number of nodes is 3 or 5")
    return counts


def _run(options: argparse.Namespace) -> int:
    capabilities = probe()
    for sentence in capabilities.lacking:
        print(f"this machine lacks {sentence}")
    folder = _folder()
    began = time.monotonic()
    outcomes: list[Outcome] = []
    print(_HEADING, flush=True)
    for run in _runs(options):
        outcome = _live_one(run, options, folder)
        outcomes.append(outcome)
        print(_row(run.name, [outcome]), flush=True)
    print(_row("total", outcomes))
    _print_totals(outcomes, time.monotonic() - began)
    if options.scenario:
        print("", *(result for outcome in outcomes for result in outcome.results), sep="\n")
    if options.report is not None:
        options.report.write_bytes(msgspec.json.encode(outcomes))
    if not any(outcome.violations for outcome in outcomes) and options.folder is None:
        shutil.rmtree(folder)
    return 1 if any(outcome.violations for outcome in outcomes) else 0


class _Run(NamedTuple):
    """`live` takes a folder. `again` are the options that repeat the run."""

    name: str
    plan: Schedule | Plan
    live: Callable[[Path], Coroutine[None, None, Outcome]]
    again: str


def _runs(options: argparse.Namespace) -> Iterator[_Run]:
    def with_participants(name: str, plan: Plan, again: str) -> _Run:
        release = installed_release(_folder() / "release")
        life = partial(
            live_with_participants, plan, capabilities=probe(), release=release, is_strict=not options.lenient
        )
        return _Run(name, plan, life, f"{again} --lenient" if options.lenient else again)

    if options.scenario:
        for number, plan in enumerate(SCENARIOS[options.scenario](), 1):
            yield with_participants(f"{number} {options.scenario}", plan, f"--scenario {options.scenario}")
        return
    for seed in options.seeds:
        voters, interface = _voters(seed, options), _interface(seed, options)
        name, again = f"{seed} {interface}", f"--seeds {seed} --interface {interface}"
        if interface == PARTICIPANTS:
            yield with_participants(name, draw_plan(seed), again)
        else:
            schedule = draw_schedule(seed, [f"n{number + 1}" for number in range(max(voters))], options.seconds)
            again += f" --nodes {','.join(map(str, voters))} --seconds {options.seconds:g}"
            yield _Run(
                name, schedule, partial(live, schedule, capabilities=probe(), voters=voters, interface=interface), again
            )


def _live_one(run: _Run, options: argparse.Namespace, folder: Path) -> Outcome:
    if options.story:
        print(run.plan, flush=True)
    own_folder = folder / run.name.replace(" ", "-")
    outcome = asyncio.run(run.live(own_folder))
    if options.story:
        print("what became of it:", *outcome.story, sep="\n")
    if outcome.violations:
        lines = [str(run.plan), "", *outcome.story, "", *outcome.violations]
        (own_folder / "story.txt").write_text("\n".join(lines))
        print(f"{run.name} VIOLATES, see {own_folder}; again: python -m tests.system.chaos {run.again} --story")
        print(*outcome.violations, sep="\n", flush=True)
    else:
        shutil.rmtree(own_folder)
    return outcome


def _voters(seed: int, options: argparse.Namespace) -> tuple[int, ...]:
    return options.nodes[seed % len(options.nodes)]


def _interface(seed: int, options: argparse.Namespace) -> str:
    """Each interface meets each number of nodes."""
    return options.interface or ALL_INTERFACES[seed // len(options.nodes) % len(ALL_INTERFACES)]


_HEADING: Final = (
    f"{'seed':>18} {'faults':>7} {'passed over':>11} {'not here':>8} {'orders':>8} {'failed':>6} {'longest gap':>11} "
    f"{'to heal':>8} {'took':>7} {'violations':>10}"
)


def _row(name: str, outcomes: Sequence[Outcome]) -> str:
    return (
        f"{name:>18} {sum(o.faults.total() for o in outcomes):>7,} {sum(o.passed_over.total() for o in outcomes):>11,} "
        f"{sum(o.lacking.total() for o in outcomes):>8,} {sum(o.submissions for o in outcomes):>8,} "
        f"{sum(o.failed_orders for o in outcomes):>6,} "
        f"{max((o.longest_gap_s for o in outcomes), default=0):>9.2f} s "
        f"{max((o.liveness_s for o in outcomes), default=0):>6.2f} s {sum(o.duration_s for o in outcomes):>5.0f} s "
        f"{sum(len(o.violations) for o in outcomes):>10}"
    )


def _print_totals(outcomes: Sequence[Outcome], took_s: float) -> None:
    observed = f"{sum(o.observations for o in outcomes):,} statuses of nodes and "
    observed += f"{sum(o.fresh_reads for o in outcomes):,} linearizable reads observed"
    print(f"\nin {took_s:,.0f} s, {observed}")
    for title, counts in (
        ("faults", _total(o.faults for o in outcomes)),
        ("passed over, for want of a target", _total(o.passed_over for o in outcomes)),
        ("not possible on this machine", _total(o.lacking for o in outcomes)),
        ("nodes that ended by themselves, with a reason", _total(o.ends for o in outcomes)),
    ):
        listed = ", ".join(f"{name} {count:,}" for name, count in sorted(counts.items())) or "none"
        print(f"{title}: {listed}")


def _total(counts: Iterable[Counter[str]]) -> Counter[str]:
    return sum(counts, Counter())


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
