"""Plays ordinary programs against the client: busy, slow, canceled or forked ones. No node fails.

    python -m tests.system.chaos.programs --seeds 1-200
    python -m tests.system.chaos.programs --seeds 7 --story          one seed again, with its program
    python -m tests.system.chaos.programs --seeds 7 --release last   with the client and the instance of that release
    python -m tests.system.chaos.programs --cases                    fixed programs, beside the last release

The exit code is 0 if nothing was violated. A round with a violation leaves its folder behind. A seed always draws the
same program, but the timing is the machine's. So a rare fault may need the seed more than once.
"""

import argparse
import shutil
import sys
import tempfile
import time
from collections import Counter
from pathlib import Path
from typing import TYPE_CHECKING, Final

from raftbook.extras.local_cluster.local_cluster import run_until_ended
from tests.support.earlier_release import LAST_RELEASE, install_earlier_release
from tests.system.chaos.__main__ import seeds_of
from tests.system.chaos.programs.life import play_round
from tests.system.chaos.programs.plans import CASES, draw_program

if TYPE_CHECKING:
    from collections.abc import Sequence

    from tests.system.chaos.programs.plans import Program

RELEASES: Final = {"last": LAST_RELEASE}
PROGRAMS_PER_ROUND: Final = 30
LANES: Final = 6
"""Programs that run at the same time. They mostly wait."""
CASE_LANES: Final = 1
"""The fixed cases run alone, since they must succeed within the default time limits."""
VENUE: Final = "the venue"


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.system.chaos.programs", description=__doc__.split("\n")[0])
    chosen = parser.add_mutually_exclusive_group()
    chosen.add_argument("--seeds", type=seeds_of, default=[1], help="such as 7, or 1-20, or 3,5,9-12")
    chosen.add_argument("--cases", action="store_true", help="compare fixed programs with the last release")
    parser.add_argument("--count", type=int, default=1, help="play this many seeds from each given one on")
    parser.add_argument("--release", choices=RELEASES, help="play the seeds with the client of this release")
    parser.add_argument("--story", action="store_true", help="print each program, and what it did")
    options = parser.parse_args(arguments)
    if options.cases and options.release:
        parser.error("--cases plays with every release; leave out --release")
    folder = Path(tempfile.mkdtemp(prefix="raftbook-programs-"))
    if options.cases:
        failed = _compare_cases(folder, tells=options.story)
    else:
        numbers = dict.fromkeys(seed + more for seed in options.seeds for more in range(options.count))
        failed = _play([*map(draw_program, numbers)], folder, options.release, LANES, tells=options.story)
        if seeds := sorted(name.removeprefix("seed-") for name in failed - {VENUE}):
            release = f" --release {options.release}" if options.release else ""
            print(f"again: {parser.prog} --seeds {','.join(seeds)}{release} --story")
    if failed:
        print(f"see {folder}")
    else:
        shutil.rmtree(folder)
    return 1 if failed else 0


def _compare_cases(folder: Path, *, tells: bool) -> set[str]:
    """Returns the cases in which our client fails, although an earlier one succeeds."""
    failed = {release: _play(CASES, folder, release, CASE_LANES, tells=tells) for release in (*RELEASES, None)}
    print(f"{'':30}", *(f"{release or 'ours':>6}" for release in failed))
    for case in CASES:
        print(f"{case.name:30}", *(f"{'FAILS' if case.name in names else 'ok':>6}" for names in failed.values()))
    ours = failed.pop(None)
    return ours - (set.intersection(*failed.values()) - {VENUE})


def _play(programs: Sequence[Program], folder: Path, release: str | None, lanes: int, *, tells: bool) -> set[str]:
    """Prints the violations, and returns the names of the programs that have some."""
    folder /= release or "ours"
    installed = release and install_earlier_release(folder / "release", RELEASES[release])
    began, failed, totals = time.monotonic(), set(), Counter()
    for is_limited in (False, True):
        alike = [program for program in programs if program.is_limited == is_limited]
        for first in range(0, len(alike), PROGRAMS_PER_ROUND):
            some = alike[first : first + PROGRAMS_PER_ROUND]
            own_folder = folder / f"round-of-{some[0].name}"
            played = run_until_ended(play_round(some, own_folder, installed, lanes))
            for program in some:
                if seen := played.seen.get(program.name):
                    totals["commands"] += sum(len(call.commands) for call in seen.calls)
                    totals["states of live books"] += len(seen.states)
                    totals["cancels"] += seen.finished.cancels if seen.finished else 0
                    if tells:
                        print(program, seen.finished, dict(Counter(call.outcome for call in seen.calls)))
            found = {name: texts for name, texts in {**played.violations, VENUE: played.shared}.items() if texts}
            for name, texts in found.items():
                _print_violations(name, texts)
            failed |= found.keys()
            if not found:
                shutil.rmtree(own_folder)
            print(f"played {', '.join(program.name for program in some)}", flush=True)
    counts = ", ".join(f"{count:,} {name}" for name, count in totals.items())
    took_s = time.monotonic() - began
    print(f"{len(programs)} programs in {took_s:.0f} s, {counts}; {len(failed - {VENUE})} with violations", flush=True)
    return failed


def _print_violations(name: str, texts: Sequence[str]) -> None:
    """Prints the first violation of each kind."""
    kinds: dict[str, list[str]] = {}
    for text in texts:
        kinds.setdefault(text.partition(":")[0], []).append(text)
    for first, *others in kinds.values():
        print(f"{name} VIOLATES: {first.rstrip()}" + (f" (and {len(others)} more)" if others else ""))


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
