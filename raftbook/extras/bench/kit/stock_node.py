"""A node of the original PySyncObj, for comparison. The leader also generates the load.

This module must not import raftbook, whose `replication.syncobj` patches PySyncObj for a whole process.
"""

import asyncio
import logging
import os
import sys
import time
from itertools import cycle
from typing import Any

from pysyncobj import FAIL_REASON, SyncObj, SyncObjConf, replicated


class StockNode(SyncObj):  # type: ignore[misc]
    """Replicates batches of commands, and counts them."""

    executed = 0

    @replicated  # type: ignore[untyped-decorator]
    def execute(self, commands: list[bytes]) -> None:
        self.executed += len(commands)

    def leads(self) -> bool:
        status = self.getStatus()
        return bool(self.isReady() and status["leader"] == status["self"])


async def run_node(own: str, plan: dict[str, Any]) -> dict[str, Any]:
    """Runs a node. The leader measures, and returns the fields of a `Result` (kit/load.py). Followers run forever."""
    assert "raftbook.cluster.replication.syncobj" not in sys.modules, "it changes PySyncObj"
    logging.disable()
    never = 1 << 40
    others = [address for address in plan["addresses"] if address != own]
    journal = str(plan["folder"] / own)
    settings = {"logCompactionMinEntries": never, "logCompactionMinTime": never, **plan["settings"]}
    node = StockNode(own, others, SyncObjConf(journalFile=journal, **settings))
    # The process id is in the file's name, so no reader can find it half written.
    (plan["folder"] / f"{own}.pid.{os.getpid()}").touch()
    while True:
        await asyncio.sleep(0.05)
        files = [file for one in (own, *others) for file in plan["folder"].glob(f"{one}.pid.*")]
        has_begun = len(files) == len(plan["addresses"]) and node.leads()
        if has_begun and (result := _measure(node, plan, [int(file.suffix[1:]) for file in files])):
            return result


def _measure(node: StockNode, plan: dict[str, Any], process_ids: list[int]) -> dict[str, Any] | None:
    """Measures a closed loop of calls. Returns None if one failed, such as after a change of leader."""
    batches, times_s, failures = cycle(plan["batches"]), list[float](), list[int]()

    def send() -> None:
        sent_at = time.perf_counter()

        def executed(_result: None, reason: int) -> None:
            times_s.append(time.perf_counter() - sent_at)
            if reason == FAIL_REASON.SUCCESS:
                send()
            else:
                failures.append(reason)

        node.execute(next(batches), callback=executed)

    def cpu_s() -> list[float]:
        """Returns each node's processor time (`man 3 clock_getcpuclockid`)."""
        return [time.clock_gettime(~process_id << 3 | 2) for process_id in process_ids]

    for _ in range(plan["outstanding"]):
        send()
    time.sleep(plan["warm_up_s"])
    first, began_at, before_s = len(times_s), time.perf_counter(), cpu_s()
    time.sleep(plan["seconds"])
    measured_s, elapsed_s = times_s[first:], time.perf_counter() - began_at
    usage = [{"cpu_s": now_s - earlier_s} for now_s, earlier_s in zip(cpu_s(), before_s, strict=True)]
    commands = len(plan["batches"][0]) * len(measured_s)
    return None if failures else {"commands": commands, "elapsed_s": elapsed_s, "times_s": measured_s, "usage": usage}
