"""Each test is in one tier, which has a marker and a command.

quick       `make test`            needs only Python, and never skips on Linux
wide        `make test-wide`       like quick: optional products, and slow cases of the main job
system      `make test-system`     needs processes, root, a browser or other programs
campaign    `make test-campaigns`  the simulator, recorded markets, chaos, fuzzing, benchmarks and slow sweeps
long        `make test-long`       more of the same, for which `.ci/run` has no time

The nearest marker decides: that of the case, the test, its class, or its file (`pytestmark`). Without one, it is quick.
A quick test counts as wide if its file is in `OPTIONAL`. With the marker `sweep`, so do all its cases but the first.
"""

import re
import sys
from pathlib import Path
from typing import Final

import pytest

TIERS: Final = ("quick", "wide", "system", "campaign", "long")
PLAIN_TIERS: Final = ("quick", "wide")
"""The tiers that need only Python."""
OPTIONAL: Final = (
    "tests/extras/",
    "tests/fuzzing/",
    *(f"tests/cli/test_{name}.py" for name in ("bench", "demo", "follow", "other_engines", "simulate", "top")),
    *(f"tests/cli/test_{name}.py" for name in ("dry_run_of_files", "match", "order_file", "own_ids", "spreadsheet")),
)
"""The tests of what a node, an instance and a client run without."""
FILE_MARKER: Final = re.compile(rf"^pytestmark = (\[[^]]*)?pytest\.mark\.({'|'.join(TIERS)})\b", re.MULTILINE)
NEEDS_LINUX: Final = "needs Linux for"


def needs_linux(feature: str) -> None:
    """Skips the calling test on other systems, which lack `feature`."""
    __tracebackhide__ = True
    if sys.platform != "linux":
        pytest.skip(f"{NEEDS_LINUX} {feature}")


def tier_of(item: pytest.Item) -> str:
    of_case = item.callspec.marks if hasattr(item, "callspec") else ()  # pytest lists them after the function's.
    return next((marker.name for marker in (*of_case, *item.iter_markers()) if marker.name in TIERS), "quick")


def may_have_quick_tests(root: Path, file: Path) -> bool:
    """Decides from the text, so that `make test` need not import the other files."""
    text = file.read_text("utf-8")
    is_optional = file.relative_to(root).as_posix().startswith(OPTIONAL)
    return not is_optional and ("mark.quick" in text or not FILE_MARKER.search(text))


def leave_one_tier_each(items: list[pytest.Item]) -> None:
    """Gives each test the marker of its tier, and removes those of files and classes.

    Otherwise `-m system` would also select a quick test in a file of system tests.
    """
    tiers = [tier_of(item) for item in items]
    for node in {node for item in items for node in item.listchain()}:
        node.own_markers[:] = [marker for marker in node.own_markers if marker.name not in TIERS]
    begun_sweeps = set()
    for item, tier in zip(items, tiers, strict=True):
        test = item.nodeid.partition("[")[0]
        is_wide = tier == "quick" and (test in begun_sweeps or test.startswith(OPTIONAL))
        if tier == "quick" and item.get_closest_marker("sweep"):
            begun_sweeps.add(test)
        item.add_marker("wide" if is_wide else tier)
    for file in {item.path for item in items if tier_of(item) == "quick"}:
        if not may_have_quick_tests(items[0].config.rootpath, file):
            raise pytest.UsageError(f"no tier would run the quick tests of {file}; is its `pytestmark` in a string?")


def mixed(items: list[pytest.Item]) -> list[pytest.Item]:
    """Spreads the system tests, which mostly wait, evenly among those that compute. Each file stays whole."""
    files: dict[bool, dict[Path, list[pytest.Item]]] = {True: {}, False: {}}
    for item in items:
        files[tier_of(item) == "system"].setdefault(item.path, []).append(item)
    places = [(at / len(kind), tests) for kind in files.values() for at, tests in enumerate(kind.values())]
    return [item for _, tests in sorted(places, key=lambda place: place[0]) for item in tests]


def seeds(count: int, *, quick: int, first: int = 0) -> list[object]:
    """`count` parameters from `first` on. The first `quick` of them are quick, and the others long."""
    assert 0 < quick < count
    return [pytest.param(first + n, marks=() if n < quick else pytest.mark.long) for n in range(count)]
