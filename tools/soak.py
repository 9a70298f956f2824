"""Runs the random tests with new seeds for a given time, and prints each failure as a command that repeats it.

    python -m tools.soak --minutes 5

The simulator and the explorer get the largest shares of the time. Each runs at least once, and a run
that has begun is finished. Ctrl-C stops early. The exit code is 1 if a run failed, and else 130 after Ctrl-C.
The faults of histories run only as root, since they mount small disks.
"""

import argparse
import math
import os
import shlex
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from random import Random
from typing import Final

PROJECT_FOLDER: Final = Path(__file__).resolve().parent.parent
PYTHON: Final = shlex.quote(os.path.relpath(sys.executable, PROJECT_FOLDER))
HANGS_AFTER_S: Final = 1_800
SHOWN_LINES: Final = 40
"""Of the output of a run that failed."""
PARSER_TESTS: Final = ("tests/fuzzing/", "tests/formats/", "tests/test_codec.py", "tests/cluster/replication/network/")
ENGINE_LIVES: Final = ("", " --lists", " --sessions", " --venue")
WEIGHTS: Final = {"simulator": 4, "explorer": 2}
"""How many shares of the time a kind gets. The others get one."""


def files_with_properties() -> list[str]:
    """The files of tests that use Hypothesis."""
    paths = sorted(PROJECT_FOLDER.glob("tests/**/test_*.py"))
    return [str(path.relative_to(PROJECT_FOLDER)) for path in paths if b"\nfrom hypothesis" in path.read_bytes()]


def kinds_of_tests() -> dict[str, list[str]]:
    """The shell commands of each kind. `{seed}` stands for the seed."""
    simulate = f"{PYTHON} -m cli simulate --jobs 1 --seeds 3 --seed {{seed}}"
    engine = f"{PYTHON} -m tests.engine.against_naive_book --commands 2000 --seed {{seed}}"
    # Hypothesis also draws constants from the imported modules. So a seed repeats a run only with the same files.
    pytest = f"RAFTBOOK_TEST_LONG=1 {PYTHON} -m pytest -q --tb=short -m hypothesis --hypothesis-seed={{seed}}"
    files = files_with_properties()
    kinds = {
        "simulator": [simulate],
        "accidents": [f"{simulate} --accidents"],
        "explorer": [f"{PYTHON} -m tests.cluster.explorer --lives 1000 --seed {{seed}}"],
        "engine": [f"{engine}{life}{tight}" for life in ENGINE_LIVES for tight in ("", " --tight")],
        "programs": [f"{PYTHON} -m tests.system.chaos.programs --seeds {{seed}} --count 10"],
        "lives": [f"{PYTHON} -m tests.client.lives --count 4 --seed {{seed}}"],
        "storms": [f"{PYTHON} -m tests.client.lives --storms --count 10 --seed {{seed}}"],
        "histories": [f"{PYTHON} -m tests.system.chaos.histories --seeds {{seed}}"] if os.geteuid() == 0 else [],
        "parsers": [f"{pytest} {file}" for file in files if file.startswith(PARSER_TESTS)],
        "properties": [f"{pytest} {file}" for file in files if not file.startswith(PARSER_TESTS)],
    }
    return {kind: commands for kind, commands in kinds.items() if commands}


def failure_of(command: str) -> str | None:
    """Runs the command. Returns the end of its output if it fails."""
    try:
        done = subprocess.run(  # noqa: S603 (the commands above)
            ["/usr/bin/env", *shlex.split(command)],
            cwd=PROJECT_FOLDER,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            timeout=HANGS_AFTER_S,
            check=False,
        )
    except subprocess.TimeoutExpired:
        return f"It did not end within {HANGS_AFTER_S} s."
    lines = done.stdout.decode(errors="replace").splitlines()[-SHOWN_LINES:]
    return "\n".join([*lines, f"The exit code was {done.returncode}."]) if done.returncode else None


def soak(
    kinds: Mapping[str, Sequence[str]],
    duration_s: float,
    run: Callable[[str], str | None] = failure_of,
    clock: Callable[[], float] = time.monotonic,
) -> int:
    """Always runs the kind that is furthest behind its share, and its commands in turn. Returns the exit code."""
    random = Random()  # noqa: S311 (seeds of tests)
    shuffled = {kind: random.sample(commands, len(commands)) for kind, commands in kinds.items()}
    spent_s = dict.fromkeys(kinds, 0.0)
    runs: Counter[str] = Counter()
    failed: list[str] = []
    is_stopped = False
    try:
        while len(runs) < len(kinds) or sum(spent_s.values()) < duration_s:
            kind = min(kinds, key=lambda kind: (kind in runs, spent_s[kind] / WEIGHTS.get(kind, 1)))
            command = shuffled[kind][runs[kind] % len(kinds[kind])].format(seed=random.randrange(10**9, 2**31))
            _say(command)
            start_s = clock()
            failure = run(command)
            spent_s[kind] += clock() - start_s
            runs[kind] += 1
            if failure is not None:
                failed.append(command)
                _say(f"{failure}\nFAILED: {command}")
    except KeyboardInterrupt:
        is_stopped = True
        _say("Stopped. The last command has no result.")
    _say("", *[f"{kind}: {runs[kind]} runs in {spent_s[kind]:.0f} s" for kind in kinds])
    _say("These commands repeat the failures:" if failed else f"None of {runs.total()} runs failed.", *failed)
    return 1 if failed else 130 if is_stopped else 0


def _say(*lines: str) -> None:
    print(*lines, sep="\n", flush=True)  # noqa: T201


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--minutes", type=float, required=True, help="how long to begin new runs")
    minutes = parser.parse_args().minutes
    if not 0 <= minutes < math.inf:
        parser.error("--minutes takes a number from 0 on")
    sys.exit(soak(kinds_of_tests(), 60 * minutes))
