"""Measures participants who use the Python client: their order rate, and how soon all their books show an order."""

import asyncio
import gc
import time
from bisect import bisect_left
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from itertools import count, cycle
from random import Random
from typing import Final

from raftbook.client import RaftbookClient
from raftbook.client.live.feed import Feed
from raftbook.client.live.local_book import LiveBook
from raftbook.client.sending.session import Session
from raftbook.client.values.documents import Report
from raftbook.extras.bench.instances import measure_costs
from raftbook.extras.bench.kit.measurement import (
    SYMBOL,
    Bench,
    BenchmarkFailedError,
    Measurement,
    over_rounds,
    percentiles,
)
from raftbook.extras.bench.kit.processes import DEADLINE_S, nodes_of, spot_market, until_at_rest
from raftbook.extras.local_cluster.local_cluster import LocalCluster

STEPS: Final = ("sessions", "sessions with books", "until all books show an order")
BETWEEN_INSTANCES: Final = "until another instance shows an order"
THROUGH_INSTANCES: Final = "a session through instances"
INSTANCE_OUTSTANDING: Final = 200
PLAIN_CALLS: Final = "plain calls of one client"
CALLS_AT_ONCE: Final = 256
_MOST_CALLS: Final = 80_000
"""The most calls of one kind in a round, since a venue remembers a limited number of transfers."""
_OUTSTANDING: Final = 25
_ORDERS_PER_S: Final = 100
_NODES: Final = "The three nodes have fsync and money, but neither TLS nor keys"
_WHERE: Final = f"All share one process. {_NODES}"
_ids: Final = count()


async def measure_participants(bench: Bench) -> list[Measurement]:
    accounts = [f"p{number}" for number in range(bench.participants)]
    async with spot_market(bench.folder / "participants", SYMBOL, accounts) as cluster:
        bench.announce(STEPS[2])
        async with _connected(cluster, accounts, has_books=True) as (sessions, books):
            shown = await _until_shown(STEPS[2], _WHERE, sessions, books, bench.seconds)
        between = await _between_instances(bench, cluster, accounts[0])
        rounds: dict[str, list[dict[str, float]]] = {name: [] for name in STEPS[:2]}
        for name in STEPS[:2] * bench.rounds:
            bench.announce(name)
            rounds[name].append(await _rate(cluster, accounts[::5], bench.round_s, has_books=name == STEPS[1]))
        calls = []
        for _ in range(bench.rounds):
            bench.announce(PLAIN_CALLS)
            calls.append(await _plain_calls(cluster, accounts, bench.round_s))
    how = f"Each session has {_OUTSTANDING} commands outstanding. {_WHERE}. {bench.about_rounds}"
    return [
        *(over_rounds(name, how, figures) for name, figures in rounds.items()),
        over_rounds(PLAIN_CALLS, f"{CALLS_AT_ONCE} calls at a time. {_NODES}. {bench.about_rounds}", calls),
        shown,
        *between,
        *await measure_costs(bench),
    ]


@asynccontextmanager
async def _connected(
    cluster: LocalCluster, accounts: Sequence[str], *, has_books: bool
) -> AsyncIterator[tuple[dict[str, Session], list[LiveBook]]]:
    """Opens a client for each account. A client that keeps a book also follows its own orders."""

    async def read(feed: Feed) -> None:
        async for _ in feed:
            pass

    await nodes_of(cluster)
    sessions, books = {}, []
    async with AsyncExitStack() as stack:
        for account in accounts:
            client = await stack.enter_async_context(RaftbookClient(*cluster.urls.values()))
            await client.book(SYMBOL, consistency="linearizable")
            sessions[account] = await stack.enter_async_context(client.session())
            if has_books:
                books.append(await stack.enter_async_context(client.local_book(SYMBOL)))
                feed = await stack.enter_async_context(client.own_orders(account))
                stack.callback(asyncio.create_task(read(feed)).cancel)
        yield sessions, books


def _order(account: str, side: str, cents: int) -> dict[str, object]:
    terms = {"symbol": SYMBOL, "side": side, "price": f"{cents / 100:.2f}", "quantity": "5"}
    return {"op": "new", "account": account, "client_order_id": f"o{next(_ids)}", **terms}


def _flow(account: str) -> Iterator[dict[str, object]]:
    """Yields an account's endless commands: orders near the price 100, some of which trade, and 45 % cancels."""
    chance = Random(account)  # noqa: S311
    live: list[object] = []
    while True:
        if live and chance.random() < 0.45:
            yield {"op": "cancel", "account": account, "client_order_id": live.pop(chance.randrange(len(live)))}
        else:
            side, sign = chance.choice((("buy", -1), ("sell", 1)))
            order = _order(account, side, 10_000 + sign * chance.randrange(-2, 30))
            live.append(order["client_order_id"])
            yield order


async def _rate(cluster: LocalCluster, accounts: Sequence[str], seconds: float, *, has_books: bool) -> dict[str, float]:
    async with _connected(cluster, accounts, has_books=has_books) as (sessions, books):
        return await _rate_of(cluster, sessions, books, seconds, _OUTSTANDING)


async def _rate_of(
    cluster: LocalCluster, sessions: Mapping[str, Session], books: Sequence[LiveBook], seconds: float, outstanding: int
) -> dict[str, float]:
    async def trade(session: Session, commands: Iterator[dict[str, object]]) -> int:
        sent = 0
        while time.perf_counter() < began_at + seconds:
            report = await session.send(command := next(commands))
            if command["op"] == "new" and report["status"] != "accepted":
                raise BenchmarkFailedError(f"an order was not accepted: {report}")
            sent += 1
        return sent

    nodes, first = await nodes_of(cluster), next(iter(sessions))
    traders = [(session, _flow(account)) for account, session in sessions.items()]
    began_at, cpu_began_at = time.perf_counter(), time.process_time()
    orders = sum(await asyncio.gather(*(trade(*trader) for trader in traders * outstanding)))
    await _until_all_have(books, _index_of(await sessions[first].submit(_order(first, "buy", 100))))
    cpu_s = time.process_time() - cpu_began_at
    took_s = await until_at_rest(nodes) - began_at
    return {
        "participants": len(sessions),
        "orders_per_s": round(orders / took_s),
        "client_cpu_us_per_order": round(1e6 * cpu_s / orders, 1),
    }


async def _plain_calls(cluster: LocalCluster, accounts: Sequence[str], seconds: float) -> dict[str, float]:
    """Measures the calls that an app makes: `buy` and `sell`, of which every second one trades, and `transfer`."""

    def order(number: int) -> Awaitable[Report]:
        enter = client.buy if number % 2 else client.sell
        return enter(SYMBOL, 1, price=100, account=accounts[number % len(accounts)])

    def transfer(number: int) -> Awaitable[Report]:
        payer, payee = accounts[number % len(accounts)], accounts[(number + 1) % len(accounts)]
        return client.transfer(payer, payee, "USD", "1.25", reference=number)

    async def rate_of(call: Callable[[int], Awaitable[Report]]) -> int:
        async def caller() -> None:
            while time.perf_counter() < began_at + seconds and (number := next(_ids)) < first + _MOST_CALLS:
                executed.append(_index_of(await call(number)))

        nodes = await nodes_of(cluster)
        executed, first, began_at = list[int](), next(_ids), time.perf_counter()
        await asyncio.gather(*(caller() for _ in range(CALLS_AT_ONCE)))
        return round(len(executed) / (await until_at_rest(nodes) - began_at))

    async with RaftbookClient(*cluster.urls.values()) as client:
        await client.book(SYMBOL, consistency="linearizable")
        return {"orders_per_s": await rate_of(order), "transfers_per_s": await rate_of(transfer)}


def _index_of(report: Report) -> int:
    if report["status"] != "accepted" or report["log_index"] is None:
        raise BenchmarkFailedError(f"an order was not accepted: {report}")
    return report["log_index"]


async def _until_all_have(books: Sequence[LiveBook], log_index: int) -> None:
    async with asyncio.timeout(DEADLINE_S):
        for book in books:
            await book.wait_until(lambda one: one.log_index >= log_index)


async def _between_instances(bench: Bench, cluster: LocalCluster, account: str) -> list[Measurement]:
    urls = {name: cluster.start_instance(name) for name in ("sender", "watcher")}
    for url in urls.values():
        await cluster.wait_for_instance(url, deadline_s=DEADLINE_S)
    where = f"A session sends to one instance, and a live book follows another. Each instance is a process. {_NODES}"
    async with (
        RaftbookClient(urls["sender"]) as sender,
        RaftbookClient(urls["watcher"]) as watcher,
        sender.session() as session,
        watcher.local_book(SYMBOL) as book,
    ):
        delays, rates = [], []
        for _ in range(bench.rounds):
            bench.announce(BETWEEN_INSTANCES)
            delays.append(await _until_shown(BETWEEN_INSTANCES, where, {account: session}, [book], bench.round_s))
        for _ in range(bench.rounds):
            bench.announce(THROUGH_INSTANCES)
            rates.append(await _rate_of(cluster, {account: session}, [book], bench.round_s, INSTANCE_OUTSTANDING))
    await cluster.terminate(*urls)
    how = f"It has {INSTANCE_OUTSTANDING} commands outstanding. {where}. {bench.about_rounds}"
    return [
        over_rounds(BETWEEN_INSTANCES, f"{delays[0].how}. {bench.about_rounds}", [one.figures for one in delays]),
        over_rounds(THROUGH_INSTANCES, how, rates),
    ]


async def _until_shown(
    name: str, where: str, sessions: Mapping[str, Session], books: Sequence[LiveBook], seconds: float
) -> Measurement:
    async def watch(book: LiveBook) -> list[tuple[int, float]]:
        """Records each log index that the book reaches, with the time."""
        seen = []
        async for _ in book.changes():
            seen.append((book.log_index, time.perf_counter()))
            if book.sequence >= last_sequence:
                break
        return seen

    async def enter(number: int, account: str) -> tuple[int, float]:
        due_at = began_at + number / _ORDERS_PER_S
        await asyncio.sleep(due_at - time.perf_counter())
        report = await sessions[account].submit(_order(account, "buy", 9_000 + number % 50))
        return _index_of(report), due_at

    orders = max(1, round(seconds * _ORDERS_PER_S))
    async with asyncio.timeout(seconds + DEADLINE_S):
        for account, session in sessions.items():  # A session connects with its first command.
            first = await session.submit(_order(account, "buy", 9_000))
        await _until_all_have(books, _index_of(first))
        gc.collect()  # Otherwise a full collection of this process could fall into the measurement.
        began_at, last_sequence = time.perf_counter() + 0.1, books[0].sequence + orders
        watched, entered = await asyncio.gather(
            asyncio.gather(*map(watch, books)), asyncio.gather(*map(enter, range(orders), cycle(sessions)))
        )
    times_s = [max(seen[bisect_left(seen, (index,))][1] for seen in watched) - due_at for index, due_at in entered]
    how = f"Orders are sent on schedule. Each is timed from when it was due until the last book has it. {where}"
    figures = {"participants": len(books), "orders_per_s": _ORDERS_PER_S, **percentiles(times_s)}
    return Measurement(name, how, figures, times_s=times_s)
