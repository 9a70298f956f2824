"""`raftbook history follow`: how fast it copies, how late a trade arrives, and what that costs the cluster."""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import sqlite3
import time
import uuid
from collections.abc import Callable, Iterator
from typing import Any, Final

from raftbook.basics.child_processes import module_command
from raftbook.vocabulary.types import Side
from raftbook_bench.kit.load import Load, accounts_of, run_load
from raftbook_bench.kit.measurement import SYMBOL, Bench, BenchmarkFailedError, Measurement, limit, percentiles
from raftbook_bench.kit.processes import DEADLINE_S, cpu_seconds, fill, memory_bytes, nodes_of, spot_market, started

STEPS: Final = ("a follower copies trades", "a follower under 1,000 orders/s", "the highest rate with a follower")
SHARE: Final = 10
"""One in so many of `Bench.trades` is copied."""
STEADY: Final = Load("websocket", 9, rate=1_000)
HIGHEST: Final = Load("websocket", 9, 512)
TURNS: Final = 5
_POLL_S: Final = 0.02

Ask = Callable[[str], list[Any]]


@contextlib.contextmanager
def _database(bench: Bench) -> Iterator[tuple[list[str], Ask]]:
    """The arguments for the follower, and a way to ask the copy. Without tables, it has no rows."""
    connection: Any
    if bench.database is None:
        file = bench.folder / "copy.sqlite"
        arguments, connection, no_table = [str(file)], sqlite3.connect(file), sqlite3.OperationalError
    else:
        try:
            import psycopg
        except ImportError as error:
            raise BenchmarkFailedError('--database needs another package: pip install "psycopg[binary]"') from error
        schema = f"raftbook_bench_{uuid.uuid4().hex}"
        try:
            connection = psycopg.connect(bench.database, autocommit=True, options=f"-c search_path={schema}")
        except psycopg.Error:  # Its text may have a part of the password.
            raise BenchmarkFailedError("cannot connect to --database; try its URL with psql") from None
        arguments, no_table = [bench.database, "--schema", schema], psycopg.errors.UndefinedTable  # type: ignore[assignment]

    def ask(sql: str) -> list[Any]:
        with contextlib.suppress(no_table):
            return list(connection.execute(sql))
        return []

    with contextlib.closing(connection):
        try:
            yield arguments, ask
        finally:
            if bench.database is not None:
                connection.execute(f"DROP SCHEMA IF EXISTS {schema} CASCADE")


async def measure_following(bench: Bench) -> list[Measurement]:
    count, accounts, log = max(2, bench.trades // SHARE), accounts_of(STEADY), bench.folder / "follower.log"
    into = f"into {'PostgreSQL' if bench.database else 'SQLite'}, beside three nodes"
    with _database(bench) as (arguments, ask):

        async def until_copied(trade_id: int) -> int:
            """Returns the latest trade of the copy."""
            seen, give_up_at = 0, time.monotonic() + DEADLINE_S
            while seen < trade_id:
                await asyncio.sleep(_POLL_S)
                latest = next((found for (found,) in ask("SELECT max(trade_id) FROM trades") if found), 0)
                if latest > seen:
                    seen, give_up_at = latest, time.monotonic() + DEADLINE_S
                elif time.monotonic() > give_up_at:
                    raise BenchmarkFailedError(f"the follower does not go on: {log.read_text()}")
            return seen

        async with spot_market(bench.folder / "followed", SYMBOL, accounts) as cluster:
            bench.announce(STEPS[0])
            leader, other, _ = await nodes_of(cluster)
            orders = (
                limit(number, Side.BUY if number % 2 else Side.SELL, 100, account=accounts[number % len(accounts)])
                for number in range(2 * count)
            )
            await fill(f"http://{leader.address}", orders)
            command = (*module_command("cli"), "history", "follow", *arguments, "--url", f"http://{other.address}")
            began_at, node_s = time.perf_counter(), cpu_seconds(other.process_id)
            async with started(*command, log=log) as follower:
                await until_copied(count // 2)
                at_half = memory_bytes(follower, "VmHWM")
                await until_copied(count)
                figures = {
                    "trades_per_s": round(count / (time.perf_counter() - began_at)),
                    "follower_cpu_us_per_trade": round(1e6 * cpu_seconds(follower) / count, 1),
                    "node_cpu_us_per_trade": round(1e6 * (cpu_seconds(other.process_id) - node_s) / count, 1),
                    "memory_at_half_mib": round(at_half / 2**20),
                    "memory_at_end_mib": round(memory_bytes(follower, "VmHWM") / 2**20),
                }
                how = f"{count:,} trades {into}, from its start. Each has 2 fills, 2 ended orders and 4 ledger lines"
                copying = Measurement(STEPS[0], how, figures)

                bench.announce(STEPS[1])
                targets, seen, times_s = [(leader.address, SYMBOL)], count, []
                load = asyncio.create_task(run_load(bench, STEADY, targets))
                while not load.done():
                    await asyncio.sleep(_POLL_S)
                    new = ask(f"SELECT trade_id, timestamp_ns FROM trades WHERE trade_id > {seen}")  # noqa: S608
                    times_s += [(time.time_ns() - time_ns) / 1e9 for _, time_ns in new]
                    seen += len(new)
                await load
                how = f"from a trade's log time until a reader sees it {into.replace('into', 'in')}"
                lag = Measurement(STEPS[1], how, percentiles(times_s), times_s=times_s)

                bench.announce(STEPS[2])
                rates, turn = {signal.SIGSTOP: 0.0, signal.SIGCONT: 0.0}, bench._replace(seconds=bench.seconds / TURNS)
                for _ in range(TURNS):
                    for sent in rates:
                        os.kill(follower, sent)
                        result = await run_load(turn, HIGHEST, targets)
                        rates[sent] += result.commands / result.elapsed_s / TURNS
    without, beside = rates.values()
    figures = {"orders_per_s": round(beside), "orders_per_s_without": round(without)}
    how = f"512 outstanding orders, in {TURNS} turns with the follower stopped, and while it copies {into}"
    return [copying, lag, Measurement(STEPS[2], how, figures | {"ratio": round(beside / max(1, without), 2)})]
