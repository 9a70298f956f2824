"""Each test is in one tier, which has a marker and a command.

quick       `make test`            needs only Python, and never skips on Linux
system      `make test-system`     needs processes, root, a browser or other programs
campaign    `make test-campaigns`  the simulator, recorded markets, chaos, fuzzing, benchmarks and slow sweeps
long        `make test-long`       more of the same, for which `.ci/run` has no time

The nearest marker decides: that of the test, of its class, or of its file (`pytestmark`). A test without one is quick.
"""

from __future__ import annotations

import sys
from typing import Final

import pytest

TIERS: Final = ("quick", "system", "campaign", "long")
NEEDS_LINUX: Final = "needs Linux for"


def needs_linux(feature: str) -> None:
    """Skips the calling test on other systems, which lack `feature`."""
    __tracebackhide__ = True
    if sys.platform != "linux":
        pytest.skip(f"{NEEDS_LINUX} {feature}")


def tier_of(item: pytest.Item) -> str:
    return next((marker.name for marker in item.iter_markers() if marker.name in TIERS), "quick")


def leave_one_tier_each(items: list[pytest.Item]) -> None:
    """Gives each test the marker of its tier, and removes those of files and classes.

    Otherwise `-m system` would also select a quick test in a file of system tests.
    """
    tiers = [tier_of(item) for item in items]
    for node in {node for item in items for node in item.listchain()}:
        node.own_markers[:] = [marker for marker in node.own_markers if marker.name not in TIERS]
    for item, tier in zip(items, tiers, strict=True):
        item.add_marker(tier)


def seeds(count: int, *, quick: int, first: int = 0) -> list[object]:
    """`count` parameters from `first` on. The first `quick` of them are quick, and the others long."""
    assert 0 < quick < count
    return [pytest.param(first + n, marks=() if n < quick else pytest.mark.long) for n in range(count)]
