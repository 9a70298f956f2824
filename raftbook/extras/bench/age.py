"""Measures how a venue's costs grow with age: a power market after its first month, and after years."""

import asyncio
import os
import signal
import time
from pathlib import Path
from typing import Final

import httpx2

from raftbook.engine import AddAsset, Deposit, Number
from raftbook.extras.bench.kit.measurement import Bench, BenchmarkFailedError, Measurement, milliseconds
from raftbook.extras.bench.kit.processes import cpu_seconds, history_cpu_seconds, memory_bytes, nodes_of, until_at_rest
from raftbook.extras.local_cluster.local_cluster import LocalCluster

PRODUCTS_A_DAY: Final = 96
_MONTH: Final = 30
_ACCOUNTS: Final = [f"m{number}" for number in range(10)]
_REPEATS: Final = 5
_TIMEOUT_S: Final = 600
_READS: Final = {
    "instruments": "/v1/instruments",
    "metrics": "/metrics",
    "needs": "/v1/needs",
    "value": "/v1/accounts/m1/value?asset=EUR",
    "positions": "/v1/positions?account=m1",
    "ledger": "/v1/ledger?account=m1&limit=20",
    "money": "/v1/money",
    "ranking": "/v1/ranking",
    "first_trades": "/v1/trades/D0-Q0",
}
_FULL_LISTS: Final = ("/v1/instruments?all=true", "/v1/tickers", "/v1/accounts/m1")
_HOW: Final = (
    f"One node lists, trades and settles {PRODUCTS_A_DAY} products a day through its API, each with ten orders. Then "
    "it is stopped and started. Reads are in processor time, with the history's. The pause is the most processor time "
    "between two small answers, while another client makes these reads and lists all instruments, tickers and fees"
)


def ages(bench: Bench) -> list[int]:
    """Returns the ages at which the venue is measured, in days."""
    return sorted({min(_MONTH, bench.days), bench.days})


async def measure_age(bench: Bench) -> list[Measurement]:
    measured = []
    for days in ages(bench):
        bench.announce(name := f"a venue on day {days}")
        measured.append(Measurement(name, _HOW, await _measure(bench.folder / f"age-{days}", days), "age", "age"))
    return measured


async def _measure(folder: Path, days: int) -> dict[str, float]:
    deposits = [Deposit(account, "EUR", Number(10**11, 0), "first") for account in _ACCOUNTS]
    with LocalCluster(folder, name="bench", node_count=1, assets=[AddAsset("EUR", 2)], deposits=deposits) as cluster:
        async with cluster.http_client(base_url=cluster.url("n1"), timeout=_TIMEOUT_S) as client:
            await _live_through(cluster, client, days)
            began_at = time.perf_counter()
            cluster.start()
            (node,) = await nodes_of(cluster)
            await _read(client, "/v1/assets?consistency=linearizable")
            figures = {"start_s": round(time.perf_counter() - began_at, 2)}
            await until_at_rest([node])
            figures["memory_mib"] = memory_bytes(node.process_id) >> 20
            pause_s = await _longest_pause_s(client, node.process_id)
            for name, path in _READS.items():
                before_s = _used_s(node.process_id)
                await _read(client, *[path] * _REPEATS)
                figures[f"{name}_ms"] = milliseconds((_used_s(node.process_id) - before_s) / _REPEATS)
            await cluster.terminate("n1", timeout_s=_TIMEOUT_S)
            return {**figures, "longest_pause_ms": milliseconds(pause_s)}


async def _live_through(cluster: LocalCluster, client: httpx2.AsyncClient, days: int) -> None:
    """Simulates `days` days of trading that end today, and then stops the node."""
    cluster.module, cluster.node_environments["n1"] = "raftbook.extras.bench.kit.past_node", {"DAYS_AGO": str(days)}
    cluster.start()
    (node,) = await nodes_of(cluster)
    await _read(client, "/v1/assets?consistency=linearizable")
    for day in range(days):
        os.kill(node.process_id, signal.SIGUSR1)
        commands = [one for number in range(PRODUCTS_A_DAY) for one in _life_of(f"D{day}-Q{number}")]
        answer = await client.post("/v1/commands?wait_s=60", json=[{**one, "valid_for_s": 100} for one in commands])
        if answer.status_code != httpx2.codes.OK or b'"rejected"' in answer.content:
            raise BenchmarkFailedError(f"the node has not accepted all commands of day {day}: {answer.text[:300]}")
    await until_at_rest([node])
    await cluster.terminate("n1", timeout_s=_TIMEOUT_S)
    cluster.module = LocalCluster.module


def _life_of(symbol: str) -> list[dict[str, object]]:
    terms = {"floor_price": "-500", "cap_price": "4000", "price_decimals": 2, "quantity_decimals": 0}
    commands: list[dict[str, object]] = [
        {"op": "add_instrument", "quote_asset": "EUR", **terms},
        {"op": "set_status", "status": "auction"},
    ]
    for number, account in enumerate(_ACCOUNTS):
        side, price = ("buy", 90 + number) if number % 2 else ("sell", 50 + number)
        commands.append({"op": "new", "account": account, "side": side, "quantity": "10", "price": str(price)})
    commands += [{"op": "uncross", "status": "closed"}, {"op": "settle", "price": "0"}]
    return [{**one, "symbol": symbol} for one in commands]


async def _read(client: httpx2.AsyncClient, *paths: str) -> None:
    for path in paths:
        async with client.stream("GET", path) as answer:
            if answer.status_code != httpx2.codes.OK:
                raise BenchmarkFailedError(f"{path} has failed: {(await answer.aread())[:300]!r}")
            async for _ in answer.aiter_raw():
                pass


def _used_s(process_id: int) -> float:
    return cpu_seconds(process_id) + history_cpu_seconds(process_id)


async def _longest_pause_s(client: httpx2.AsyncClient, process_id: int) -> float:
    longest_s, before_s = 0.0, cpu_seconds(process_id)
    reading = asyncio.create_task(_read(client, *_READS.values(), *_FULL_LISTS))
    while not reading.done():
        await _read(client, "/healthz")
        used_s = cpu_seconds(process_id)
        longest_s, before_s = max(longest_s, used_s - before_s), used_s
    await reading
    return longest_s
