"""Real nodes that require keys. A test sets the wall clock of n1 while they run."""

import os
from contextlib import asynccontextmanager
from typing import TYPE_CHECKING

from msgspec.structs import replace

from raftbook.cluster.config.cluster import LimitsConfig, SecurityConfig
from raftbook.extras.local_cluster.local_cluster import PROJECT_FOLDER, LocalCluster
from raftbook.security.signing import format_key
from raftbook.vocabulary.types import Role
from tests.support.api_keys import creation_of, key_of
from tests.support.keyed_venue import KEYS

if TYPE_CHECKING:
    from collections.abc import AsyncIterator
    from pathlib import Path

DEADLINE_S = 60
MONITOR = key_of(Role.READ, "monitor1")

_HOOK = """
import mmap, pathlib, time
with (pathlib.Path(__file__).parent / "ahead_s").open("rb") as file:
    ahead_s = mmap.mmap(file.fileno(), 8, access=mmap.ACCESS_READ)
true_ns = time.time_ns
time.time_ns = lambda: true_ns() + int.from_bytes(ahead_s[:], signed=True) * 10**9
time.time = lambda: time.time_ns() / 1e9
"""


class WrongClockCluster(LocalCluster):
    def set_clock(self, ahead_s: int) -> None:
        with (self.folder / "clock" / "ahead_s").open("r+b") as file:
            file.write(ahead_s.to_bytes(8, signed=True))


@asynccontextmanager
async def cluster_with_clock(folder: Path, node_count: int) -> AsyncIterator[WrongClockCluster]:
    """All clocks are right at first."""
    hook = folder / "clock"
    hook.mkdir(parents=True)
    (hook / "sitecustomize.py").write_text(_HOOK)
    (hook / "ahead_s").write_bytes(bytes(8))
    limits, security = LimitsConfig(storage_reserve_bytes=1 << 20), SecurityConfig(require_keys=True)
    with WrongClockCluster(folder, node_count=node_count, limits=limits, security=security) as cluster:
        cluster.config = replace(cluster.config, keys=(*KEYS, creation_of(MONITOR, "*")))
        cluster.read_key = format_key(MONITOR)
        cluster.node_environments["n1"] = {"PYTHONPATH": f"{hook}{os.pathsep}{PROJECT_FOLDER}"}
        cluster.start()
        for node_id in cluster.node_ids:
            await cluster.wait_for_ready(node_id, deadline_s=DEADLINE_S)
        yield cluster
