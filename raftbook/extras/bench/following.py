"""Benchmarks `raftbook history follow`, which copies trades to a database: its speed, lag and cost to the cluster."""

import asyncio
import contextlib
import os
import signal
import sqlite3
import time
import uuid
from collections.abc import Callable, Iterator
from itertools import pairwise
from math import inf
from operator import sub
from statistics import mean, stdev
from typing import Any, Final

from raftbook.basics.child_processes import module_command
from raftbook.client import RaftbookClient
from raftbook.extras.bench.kit.load import Load, accounts_of, run_load, usage_of
from raftbook.extras.bench.kit.measurement import (
    SYMBOL,
    Bench,
    BenchmarkFailedError,
    Measurement,
    limit,
    percentiles,
    with_ratios,
)
from raftbook.extras.bench.kit.processes import (
    DEADLINE_S,
    Node,
    cpu_seconds,
    fill,
    memory_bytes,
    nodes_of,
    spot_market,
    started,
)
from raftbook.vocabulary.types import Side

STEPS: Final = ("a follower copies trades", "a follower under 1,000 orders/s", "the highest rate with a follower")
SHARE: Final = 10
"""This benchmark copies `Bench.trades` / SHARE trades."""
STEADY: Final = Load("websocket", 9, rate=1_000)
HIGHEST: Final = Load("websocket", 9, 512)
LEAST_ROUNDS: Final = 4
"""The minimum number of rounds, so that a standard error can be computed."""
_POLL_S: Final = 0.02

Ask = Callable[[str], list[Any]]


@contextlib.contextmanager
def _database(bench: Bench) -> Iterator[tuple[list[str], Ask]]:
    """Yields (arguments for `history follow`, a function that runs SQL on the copy). A missing table gives []."""
    connection: Any
    if bench.database is None:
        file = bench.folder / "copy.sqlite"
        arguments, connection, no_table = [str(file)], sqlite3.connect(file), sqlite3.OperationalError
    else:
        try:
            import psycopg  # noqa: PLC0415 (it is optional)
        except ImportError as error:
            raise BenchmarkFailedError('--database needs another package: pip install "psycopg[binary]"') from error
        schema = f"raftbook_bench_{uuid.uuid4().hex}"
        try:
            connection = psycopg.connect(bench.database, autocommit=True, options=f"-c search_path={schema}")
        except psycopg.Error:  # The error's text may contain a part of the password.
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


async def measure_following(bench: Bench, *, has_cost: bool = True) -> list[Measurement]:
    count, accounts, log = max(2, bench.trades // SHARE), accounts_of(STEADY), bench.folder / "follower.log"
    into = f"into {'PostgreSQL' if bench.database else 'SQLite'}, beside three nodes"
    with _database(bench) as (arguments, ask):

        async def until_copied(trade_id: int) -> int:
            """Waits until the database has this trade. Returns the latest trade id in it."""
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
                marks = {0: began_at}  # The time at which the copy first reached each number of trades.
                for quarter in (1, 2, 3, 4):
                    marks.setdefault(await until_copied(count * quarter // 4), time.perf_counter())
                    if quarter == 2:
                        at_half = memory_bytes(follower, "VmHWM")
                rates = [round((more - less) / (marks[more] - marks[less])) for less, more in pairwise(marks)]
                figures = {
                    "trades_per_s": round(count / (marks[count] - began_at)),
                    "follower_cpu_us_per_trade": round(1e6 * cpu_seconds(follower) / count, 1),
                    "node_cpu_us_per_trade": round(1e6 * (cpu_seconds(other.process_id) - node_s) / count, 1),
                    "memory_at_half_mib": round(at_half / 2**20),
                    "memory_at_end_mib": round(memory_bytes(follower, "VmHWM") / 2**20),
                }
                how = f"{count:,} trades {into}, from its start. Each has 2 fills, 2 ended orders and 4 ledger lines"
                copying = Measurement(STEPS[0], how, figures, spread={"trades_per_s": (min(rates), max(rates))})

                bench.announce(STEPS[1])
                targets, seen, times_s = [(leader.address, SYMBOL)], count, []
                load = asyncio.create_task(run_load(bench, STEADY, targets))
                last, give_up_at = inf, inf
                while seen < last:
                    if load.done() and last == inf:
                        await load
                        last, give_up_at = await _last_trade_id(leader), time.monotonic() + DEADLINE_S
                    if time.monotonic() > give_up_at:
                        raise BenchmarkFailedError(f"the follower does not go on: {log.read_text()}")
                    await asyncio.sleep(_POLL_S)
                    new = ask(f"SELECT trade_id, timestamp_ns FROM trades WHERE trade_id > {seen}")  # noqa: S608
                    times_s += [(time.time_ns() - time_ns) / 1e9 for _, time_ns in new]
                    seen += len(new)
                how = f"from a trade's log time until a reader sees it {into.replace('into', 'in')}"
                lag = Measurement(STEPS[1], how, percentiles(times_s), times_s=times_s)

                measured = [copying, lag]
                if has_cost:
                    bench.announce(STEPS[2])
                    measured.append(await _cost(bench, leader, follower, ask, into))
    return measured


async def _last_trade_id(node: Node) -> int:
    async with RaftbookClient(f"http://{node.address}") as client:
        return (await client.trades(SYMBOL, limit=1))[0]["trade_id"]


async def _cost(bench: Bench, leader: Node, follower: int, ask: Ask, into: str) -> Measurement:
    """Measures the cluster's rate with the copying process running and paused, in turns, under one continuous load.

    After each pause or resume, it waits before measuring, since the node may still be serving an earlier request.
    """
    rounds, round_s, settle_s = max(LEAST_ROUNDS, bench.rounds), bench.round_s, bench.round_s / 2
    running_s, cycle_s = round_s + settle_s / 2, 2 * round_s + 1.6 * settle_s
    unbroken = bench._replace(seconds=rounds * cycle_s)
    load = asyncio.create_task(run_load(unbroken, HIGHEST, [(leader.address, SYMBOL)]))

    async def taken(at_s: float) -> tuple[float, float]:
        """Waits until `at_s`. Returns (the number of commands that the leader has logged, the time of that reading)."""
        await asyncio.sleep(at_s - time.perf_counter())
        usage = await asyncio.to_thread(usage_of, leader)
        return usage["entry_submissions_sum"], usage["at_s"]

    async def rate(from_s: float) -> float:
        (before, began_at), (after, ended_at) = await taken(from_s), await taken(from_s + round_s)
        return (after - before) / (ended_at - began_at)

    def copied() -> int:
        return int(ask("SELECT max(trade_id) FROM trades")[0][0])

    beside, without = [], []
    try:
        idle, now = await taken(0)
        commands = idle
        while commands == idle and not load.done():
            commands, now = await taken(now + _POLL_S)
        await taken(now := now + unbroken.warm_up_s / 2)
        first, cpu_s = copied(), cpu_seconds(follower)
        for number in range(rounds):
            beside.append(await rate(now + number * cycle_s + running_s - round_s))
            os.kill(follower, signal.SIGSTOP)
            without.append(await rate(now + (number + 1) * cycle_s - round_s))
            os.kill(follower, signal.SIGCONT)
        trades, cpu_s = copied() - first, cpu_seconds(follower) - cpu_s
        await load
    finally:
        load.cancel()
    if not trades:
        raise BenchmarkFailedError("the follower has copied nothing under the highest rate; give more --seconds")
    usual = max(1, mean(without))
    figures = {
        "orders_per_s": round(mean(beside)),
        "orders_per_s_without": round(usual),
        "ratio_standard_error": round(stdev(map(sub, beside, without, strict=False)) / rounds**0.5 / usual, 3),
        "trades_per_s": round(trades / (rounds * running_s)),
        "follower_cpu": round(cpu_s / (rounds * running_s), 3),
    }
    how = f"512 outstanding orders, in {rounds} rounds with the follower stopped, and while it copies {into}"
    return Measurement(STEPS[2], how, with_ratios(figures, {"ratio": ("orders_per_s", "orders_per_s_without")}))
