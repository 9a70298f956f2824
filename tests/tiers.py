"""Each test is in one tier, which has a marker and a command.

quick       `make test`            needs only Python, and never skips
system      `make test-system`     needs processes, root, a browser or other programs
campaign    `make test-campaigns`  many seeds, recorded markets, chaos, fuzzing and benchmarks

A test's own marker decides. Without one, its path does.
"""

from __future__ import annotations

from typing import Final

import pytest

TIERS: Final = ("quick", "system", "campaign")

BY_PATH: Final = {
    "tests/binance/clients/": "system",
    "tests/browser/": "system",
    "tests/cli/test_backup.py": "system",
    "tests/cli/test_bench.py": "campaign",
    "tests/cli/test_history.py": "system",
    "tests/cli/test_log_commands.py": "system",
    "tests/cli/test_match_real_flow.py": "campaign",
    "tests/cli/test_simulate.py": "campaign",
    "tests/documentation/test_site.py": "system",
    "tests/engine/test_real_order_flow.py": "campaign",
    "tests/examples/": "system",
    "tests/serving/server/test_reverse_proxy.py": "system",
    "tests/records/history/test_process.py": "system",
    "tests/market_data/test_real_order_flow.py": "campaign",
    "tests/cluster/node/test_history_keeper.py": "system",
    "tests/formats/price_files/test_real_files.py": "campaign",
    "tests/serving/process/test_runner.py": "system",
    "tests/cluster/replication/pysyncobj_faults/": "campaign",
    "tests/sandbox/running/": "system",
    "tests/serving/sharding/test_process.py": "system",
    "tests/trials/simulation/test_lives.py": "campaign",
    "tests/trials/simulation/test_remedies.py": "campaign",
    "tests/system/": "system",
    "tests/system/chaos/": "campaign",
    "tests/system/test_real_order_flow.py": "campaign",
}
"""The longest path that fits counts. All other tests are quick."""


def tier_of(item: pytest.Item) -> str:
    marked = [marker.name for marker in item.iter_markers() if marker.name in TIERS]
    if marked:
        return marked[0]
    paths = [path for path in BY_PATH if item.nodeid.startswith(path)]
    return BY_PATH[max(paths, key=len)] if paths else "quick"


def seeds(count: int, *, quick: int, first: int = 0) -> list[object]:
    """`count` parameters from `first` on. The first `quick` of them run in `make test`, the others in the campaigns."""
    return [pytest.param(first + n, marks=() if n < quick else pytest.mark.campaign) for n in range(count)]
