"""Measures the processor time of long reads and of files: that of the client, and of all of one node's processes."""

import asyncio
import json
import resource
import subprocess
import sys
import time
from collections.abc import Awaitable, Callable, Iterable
from functools import partial
from pathlib import Path
from typing import Final

from raftbook.extras.bench.kit.measurement import Bench, Measurement, medians
from tools.payments_at_scale import ACCOUNTS, Command, funded_node, processor_s

_PAYER: Final = ACCOUNTS[0]
_PAGES: Final = 50


def _client_s() -> float:
    children = resource.getrusage(resource.RUSAGE_CHILDREN)
    return time.process_time() + children.ru_utime + children.ru_stime


async def _used_s(node: int, work: Callable[[], Awaitable[object]], times: int = 1) -> float:
    """Returns the time of one call of `work`, with what the node does afterwards."""
    before_s = _client_s() + processor_s(node)
    for _ in range(times):
        await work()
    await _idle(node)
    return (_client_s() + processor_s(node) - before_s) / times


async def _idle(node: int) -> None:
    before_s = 0.0
    while (now_s := processor_s(node)) > before_s + 0.02:
        before_s = now_s
        await asyncio.sleep(0.5)


def _command(*words: object) -> Callable[[], Awaitable[object]]:
    line = [sys.executable, "-m", "raftbook", *map(str, words)]
    return partial(
        asyncio.to_thread, subprocess.run, line, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, check=True
    )


def _written(file: Path, commands: Iterable[Command]) -> Path:
    file.write_text("".join(f"{json.dumps(command)}\n" for command in commands))
    return file


async def measure_reads(bench: Bench) -> list[Measurement]:
    rows = bench.trades // 5
    paid: Command = {"op": "transfer", "account": _PAYER, "asset": "USD", "amount": "1.25"}
    payments = (paid | {"to_account": f"payee-{at}", "reference": f"r{at}"} for at in range(rows))
    terms: Command = {"op": "new", "symbol": "ACME", "quantity": 1, "price": "1.25"}
    orders = [terms | {"side": side, "account": side} for side in ("sell", "buy") * rows]
    async with funded_node(bench.folder / "node") as (client, node, _):

        async def of_file(name: str, *words: object, runs: int = bench.runs) -> Measurement:
            used_s = [await _used_s(node, _command(*words)) for _ in range(runs)]
            return medians([[Measurement(name, "a whole process", {"all_s": one, "rows": rows})] for one in used_s])[0]

        async def of_read(name: str, account: str) -> Measurement:
            read = partial(getattr(client, name), account=account)
            page_s = await _used_s(node, partial(read, limit=100), _PAGES)
            figures = {"page_ms": 1e3 * page_s, "all_s": await _used_s(node, read), "rows": rows}
            return Measurement(name, "the newest page of 100 rows, and all rows", figures)

        await _idle(node)
        url, payroll = ("--url", client.url), _written(bench.folder / "payments.jsonl", payments)
        files = [
            await of_file("submit", "submit", "--file", payroll, *url, runs=1),  # Payments count only once.
            await of_file(
                "export", "history", "export", bench.folder / "all.csv", "--what=transfers", "--account", _PAYER, *url
            ),
            await of_file(
                "match",
                "match",
                _written(bench.folder / "orders.jsonl", orders[:rows]),
                "--instrument=ACME,price_decimals=2,quantity_decimals=0",
            ),
        ]
        async for _, report in client.pipeline(orders):
            assert report["status"] == "accepted", report
        await _idle(node)
        reads = {"transfers": _PAYER, "ledger": _PAYER, "fills": "buy"}
        return [*files, *medians([[await of_read(*read) for read in reads.items()] for _ in range(bench.runs)])]
