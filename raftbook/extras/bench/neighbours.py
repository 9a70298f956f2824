"""Measures how one client's large requests, and the operator's mass events, delay another client's small requests."""

import asyncio
import json
import time
from collections.abc import Awaitable, Callable, Iterable, Iterator
from functools import partial
from itertools import count, cycle, islice
from typing import Any, Final

from raftbook.client.values.arguments import as_document
from raftbook.extras.bench.kit.large_requests import (
    ask,
    ask_binance,
    ask_fix,
    connected,
    fill_quickly,
    http_answer,
    listening,
    subscribe,
)
from raftbook.extras.bench.kit.load import http_request
from raftbook.extras.bench.kit.measurement import (
    Bench,
    BenchmarkFailedError,
    Measurement,
    cancel,
    limit,
    market,
    milliseconds,
    over_rounds,
)
from raftbook.extras.bench.kit.processes import DEADLINE_S, Node, cpu_seconds, fill, nodes_of, one_node, spot_market
from raftbook.extras.local_cluster.local_cluster import LocalCluster
from raftbook.vocabulary.commands import (
    AddAsset,
    AddInstrument,
    CancelAll,
    ClearBook,
    Command,
    Deposit,
    NewOrder,
    SetAccountLimits,
    SetAccountStatus,
    SetStatus,
    Uncross,
)
from raftbook.vocabulary.types import (
    AccountStatus,
    Number,
    OrderType,
    SelfTradePrevention,
    Side,
    TimeInForce,
    TradingStatus,
)

BATCH: Final = 10_000
"""The most commands that a request may have."""
REPEATS: Final = 500
"""The number of commands per request when measuring commands that change nothing, such as rejected orders."""
ABREAST: Final = 8
"""The number of concurrent reads and subscriptions."""
FEW: Final = 100
"""The number of orders in the small book, which is the baseline for the large one."""
PEAKS: Final = 100
"""The largest number of peaks that an iceberg order may have."""
ACCOUNT_LIMIT: Final = 10_000
"""The default `max_open_orders` and `allowance` of accounts, as on an exchange that requires API keys."""
CRASH_STOPS: Final = 5_000
EXPIRING: Final = 200_000
LOWEST: Final = 1_000
"""The price of the best resting order."""
STEPS: Final = 36
PAYOUT: Final = "the payout of a contract"
LONE_PAYOUT: Final = f"{PAYOUT}, at a single node"
SMALL: Final = {"symbol": "ACME", "account": "small", "side": "buy", "price": "1", "quantity": "1"}
_ACCOUNTS: Final = ("large", "small", "other", "taker", "piler")
_HOW: Final = (
    "Meanwhile another client reads at each node, and sends orders to the leader, again and again. "
    "Work: processor time of a node"
)
_LOOK_AGAIN_S: Final = 0.02
_OTHER_ADDRESS: Final = "127.0.0.2"
"""A second client's IP address. Without keys, a node tells clients apart by address, and serves each in order."""

Step = Callable[[], Awaitable[object]]


def held_contract(holders: int) -> Iterator[Command]:
    """Yields commands that create the contract RAIN, give `holders` accounts one long or short each, and halt it."""
    half, one = Number(5, 1), Number(1, 0)
    yield AddAsset("USD", 2)
    yield AddInstrument("RAIN", 2, 0, Number(1, 2), one, quote_asset="USD", floor_price=Number(0, 0), cap_price=one)
    for number in range(holders):
        side = Side.SELL if number % 2 else Side.BUY
        yield Deposit(f"h{number}", "USD", half, "stake")
        yield NewOrder("RAIN", f"h{number}", "o", side, OrderType.LIMIT, TimeInForce.GTC, half, one)
    yield SetStatus("RAIN", TradingStatus.HALTED)


async def measure_neighbours(bench: Bench) -> list[Measurement]:
    """Measures how each kind of large request delays small ones: on three nodes, and a payout also on one node."""
    async with spot_market(bench.folder / "neighbours", "ACME", _ACCOUNTS, has_fix=True) as cluster:
        venue = _Venue(bench, cluster)
        await venue.find_leader()
        large_books = [SetAccountLimits(account, max_open_orders=0) for account in ("large", "other")]
        await venue.send([SetAccountLimits(None, ACCOUNT_LIMIT, ACCOUNT_LIMIT), *large_books])
        await venue.add_book("FEW", FEW, account="other")
        await venue.add_book("BIG", bench.resting_orders)
        for steps in (_reads, _refusals, _batches, _cascades, _trades, _endings):
            await steps(venue)
        await _payout(venue, PAYOUT)
    async with one_node(bench.folder / "payout") as cluster:
        lone = _Venue(bench, cluster)
        await lone.find_leader()
        await _payout(lone, LONE_PAYOUT)
    return sorted([*venue.measured, *lone.measured], key=lambda one: "refused" not in one.figures)


async def measure_mass_events(bench: Bench) -> list[Measurement]:
    """Measures just two of the mass events, `runs` times each: clearing a book, and uncrossing an auction."""
    async with spot_market(bench.folder / "mass-events", "ACME", _ACCOUNTS) as cluster:
        venue, size = _Venue(bench, cluster), bench.resting_orders
        await venue.find_leader()
        await venue.send([SetAccountLimits("large", max_open_orders=0)])
        for run in range(bench.runs):
            symbol = f"MASS{run}"
            await venue.add_book(f"{symbol}A", size)
            clear = partial(venue.end, f"{symbol}A", ClearBook(f"{symbol}A"))
            await venue.measure("the clearing of a book", "Until the book is empty", clear)
            await venue.add_book(symbol, size)
            await _cross(venue, symbol, size)
            await venue.measure("an uncross", f"It makes {size:,} trades", partial(venue.end, symbol, Uncross(symbol)))
    measured = [one._replace(figures={**one.figures, "orders": size}) for one in venue.measured]
    return [
        over_rounds(one.name, one.how, [run.figures for run in measured[at::2]]) for at, one in enumerate(measured[:2])
    ]


async def _cross(venue: _Venue, symbol: str, size: int) -> None:
    """Begins an auction, in which one order crosses all `size` orders of the book."""
    top = LOWEST + venue.resting
    crossing = limit(next(venue.numbers), Side.BUY, top, size, "taker", symbol=symbol)
    await venue.send([Deposit("taker", "USD", Number(top * size, 0), f"auction-{symbol}")])
    await venue.send([SetStatus(symbol, TradingStatus.AUCTION), crossing])


async def _reads(venue: _Venue) -> None:
    def get(path: str) -> Step:
        return lambda: ask(venue.address, "GET", path)

    def stream(channel: str, **fields: str) -> Step:
        return lambda: subscribe(venue.address, {"channel": channel, **fields})

    def fix_book() -> Awaitable[None]:
        fields = "262=book|263=0|264=0|267=1|269=1|146=1|55=BIG|"
        sender, entries = f"reader{next(venue.numbers)}", f"|268={venue.resting}|"
        return ask_fix(venue.leader.fix_address, sender, "RAFTBOOK-MD", "V", fields, entries)

    def fix_status() -> Awaitable[None]:
        total = f"|911={venue.resting}|"
        return ask_fix(venue.leader.fix_address, "large", "RAFTBOOK", "AF", "584=all|585=7|", total)

    abreast: dict[str, Step] = {
        "the book, order by order": get("/v1/book/BIG?level=3"),
        "the open orders of an account": get("/v1/orders?account=large"),
        "a search that finds no order": get("/v1/orders?status=untriggered"),
        "a checkpoint with the books": get("/v1/checkpoint?books=true"),
        "a stream of the book": stream("book", symbol="BIG"),
        "a stream of the book, order by order": stream("l3", symbol="BIG"),
        "a stream of the tape": stream("tape"),
        "the whole book over FIX": fix_book,
    }
    for name, step in abreast.items():
        await venue.measure(name, f"{ABREAST} at a time", partial(_abreast, step))
    single: dict[str, Step] = {
        "a stream of an account's orders": stream("orders", account="large"),
        "the status of all orders over FIX": fix_status,
        "the open orders for a client of Binance": lambda: ask_binance(venue.address, "large", "openOrders.status"),
        "a stream of an account for a client of Binance": (
            lambda: ask_binance(venue.address, "large", "userDataStream.subscribe.signature")
        ),
    }
    for name, step in single.items():
        await venue.measure(name, "One request", step)


async def _abreast(step: Step) -> None:
    await asyncio.gather(*(step() for _ in range(ABREAST)))


async def _refusals(venue: _Venue) -> None:
    """Measures commands that change nothing, but could make the engine scan all orders of a book or an account."""
    everything, top = 2 * venue.resting + FEW, LOWEST + 2 * venue.resting + FEW

    def too_dear(symbol: str, _: str) -> Command:
        return market(next(venue.numbers), Side.BUY, everything, "penniless", symbol=symbol)

    def own_orders_only(symbol: str, account: str) -> Command:
        changes = {"spend": Number(10**9, 0), "self_trade_prevention": SelfTradePrevention.CANCEL_NEWEST}
        return market(next(venue.numbers), Side.BUY, 0, account, symbol=symbol, **changes)

    def fill_or_kill(symbol: str, _: str) -> Command:
        order = limit(next(venue.numbers), Side.BUY, top, everything, "taker", symbol=symbol)
        return order._replace(price=Number(min(top, 10**11 // everything), 0), time_in_force=TimeInForce.FOK)

    kinds: dict[str, tuple[Callable[[str, str], Command], bytes]] = {
        "market buys without money": (too_dear, b'"insufficient_funds"'),
        "market buys that find only own orders": (own_orders_only, b'"status":"rejected"'),
        "fok orders that cannot fill": (fill_or_kill, b'"order_canceled"'),
        "mass cancels that find nothing": (lambda one, of: CancelAll(of, one, Side.BUY), b'"canceled_count":0'),
    }
    for name, (command, expected) in kinds.items():

        def send(symbol: str, account: str, make: Any = command, expected: bytes = expected) -> Awaitable[bytes]:
            return venue.send([make(symbol, account) for _ in range(REPEATS)], expected)

        await venue.measure(name, f"{REPEATS} in one request", partial(send, "BIG", "large"))
        small_us, large_us = [
            min([await venue.cost_us(partial(send, *place)) for _ in range(3)])
            for place in (("FEW", "other"), ("BIG", "large"))
        ]
        how = (
            f"Processor time of the leader for each of {REPEATS} commands in a request, the least of 3 requests. "
            f"The small book has {FEW} orders, and the large one {venue.resting:,}"
        )
        figures = {"small_book_cpu_us": small_us, "large_book_cpu_us": large_us, "ratio": round(large_us / small_us, 2)}
        venue.measured.append(Measurement(f"the cost of {name}", how, figures))


async def _batches(venue: _Venue) -> None:
    size = min(venue.resting, BATCH)
    added = [limit(next(venue.numbers), Side.BUY, 1, 1, "large", symbol="BIG") for _ in range(size)]
    await venue.measure("a full batch of orders", f"{size:,} of them", partial(venue.send, added))
    first = json.loads(await venue.send([CancelAll("small")]))[0]
    path = f"/v1/submissions/{first['origin']}/{first['origin_sequence'] - size}?count={size}"
    reports = partial(_abreast, partial(ask, venue.address, "GET", path))
    await venue.measure("the reports of a full batch", f"{ABREAST} at a time", reports)
    await venue.measure("a full batch of cancels", f"{size:,} of them", partial(venue.send, [*map(cancel, added)]))

    async def without_waiting(commands: Iterable[Command]) -> None:
        async with connected(venue.address, source=_OTHER_ADDRESS) as (reader, writer):
            writer.write(http_request("POST", "/v1/commands?wait=pending", [*map(as_document, commands)]))
            status, body = await http_answer(reader)
        if status != 202:
            raise BenchmarkFailedError(f"a batch was answered with {status}, {body[:600]!r}")
        await ask(venue.address, "GET", "/v1/book/ACME?depth=1&consistency=linearizable&wait_s=60")

    for name, account in (("trades", "taker"), ("refused orders", "penniless")):
        sides = islice(cycle((Side.BUY, Side.SELL)), size)
        orders = [limit(next(venue.numbers), side, 2, 1, account, symbol="FEW") for side in sides]
        how = f"{size:,} orders, until all are executed"
        await venue.measure(f"a full batch of {name}, answered with pending", how, partial(without_waiting, orders))


async def _cascades(venue: _Venue) -> None:
    """Measures small orders that trigger many stop orders."""

    def stop(symbol: str, account: str, side: Side, stop_price: int, price: int) -> Command:
        order = limit(next(venue.numbers), side, price, 1, account, symbol=symbol)
        return order._replace(order_type=OrderType.STOP_LIMIT, stop_price=Number(stop_price, 0))

    async def trigger(symbol: str, side: Side, quantity: int) -> None:
        await venue.send([market(next(venue.numbers), side, quantity, symbol=symbol)], b'"order_triggered"')
        if await venue.resting_in(symbol):
            raise BenchmarkFailedError(f"some stops in {symbol} have not traded")

    most = min(venue.resting, ACCOUNT_LIMIT)
    icebergs = most // PEAKS
    await venue.add_book("PILE", icebergs, PEAKS, "piler", display_quantity=Number(1, 0))
    stops = [stop("PILE", "piler", Side.BUY, LOWEST, LOWEST + icebergs) for _ in range(most - icebergs)]
    await venue.send(stops)
    how = f"Its {len(stops):,} stops trade with its {icebergs * PEAKS:,} peaks of icebergs"
    await venue.measure("all that one account may pile up", how, partial(trigger, "PILE", Side.BUY, icebergs))

    holders = [f"holder{number}" for number in range(min(venue.resting, CRASH_STOPS))]
    top = LOWEST + len(holders)
    await venue.add_book("CRASH", 0)
    await venue.send([Deposit(holder, "COIN", Number(1, 0), "stake") for holder in holders])
    await venue.send(
        [limit(next(venue.numbers), Side.BUY, top - at, 1, "other", symbol="CRASH") for at in range(top - LOWEST + 1)]
    )
    await venue.send([stop("CRASH", holder, Side.SELL, top - at, LOWEST) for at, holder in enumerate(holders)])
    how = f"{len(holders):,} stops of as many accounts trigger each other"
    await venue.measure("a crash", how, partial(trigger, "CRASH", Side.SELL, 1))


async def _trades(venue: _Venue) -> None:
    """Measures steps that cause many trades. They leave the large book empty."""
    resting = venue.resting
    sweep = market(next(venue.numbers), Side.BUY, resting // 10, symbol="BIG")
    how = f"It makes {resting // 10:,} trades"
    await venue.measure("an order that takes a tenth of the book", how, partial(venue.send, [sweep], b'"trade"'))

    left = await venue.resting_in("BIG")
    await _cross(venue, "BIG", left)

    async def single_orders() -> None:
        for _ in range(REPEATS // 10):
            await venue.send([limit(next(venue.numbers), Side.BUY, 1, 1, "taker", symbol="BIG", time_in_force=ioc)])

    ioc = TimeInForce.IOC
    await venue.measure(
        "orders in a large auction", f"{REPEATS // 10}, one by one; {left:,} levels cross", single_orders
    )
    await venue.measure("an uncross", f"It makes {left:,} trades", partial(venue.end, "BIG", Uncross("BIG")))

    path = "/v1/history/rows?wait_s=60"
    while b'"trades":[]' in (beginning := await ask(venue.address, "GET", path)):
        path = "/v1/history/rows?wait_s=60&cursor=" + beginning.split(b'"')[3].decode()
    rows = partial(_abreast, partial(ask, venue.address, "GET", path))
    await venue.measure("a stretch of the history", f"{ABREAST} at a time; the first one with trades", rows)


async def _endings(venue: _Venue) -> None:
    """Measures steps that end all orders of a book. Each step gets a newly filled book."""
    steps: dict[str, tuple[str, Command]] = {
        "the cancel of all orders": ("CANCEL", CancelAll("large")),
        "the clearing of a book": ("CLEAR", ClearBook("CLEAR")),
        "the end of an instrument": ("END", SetStatus("END", TradingStatus.ENDED)),
        "the block of an account": ("BLOCK", SetAccountStatus("large", AccountStatus.BLOCKED)),
    }
    await venue.add_book("TOLD", venue.resting)
    channels = [
        {"channel": "orders", "account": "large"},
        *({"channel": one, "symbol": "TOLD"} for one in ("l3", "book")),
    ]
    async with listening(venue.address, channels):
        told = partial(venue.end, "TOLD", CancelAll("large"))
        await venue.measure("the cancel of all orders, with subscribers", "Until the book is empty", told)
    await venue.add_book("LISTED", venue.resting)
    listed = partial(ask_binance, venue.address, "large", "openOrders.cancelAll", symbol="LISTED")
    await venue.measure("the cancel of all orders for a client of Binance", "The answer lists them", listed)
    for name, (symbol, command) in steps.items():
        await venue.add_book(symbol, venue.resting)
        await venue.measure(name, "Until the book is empty", partial(venue.end, symbol, command))
    size = max(venue.resting, min(2 * venue.resting, EXPIRING))
    expiry_ns = time.time_ns() + int(1e9 * (1.5 * venue.longest_fill_s * size / venue.resting + 1))
    await venue.add_book("EXPIRE", size, account="other", time_in_force=TimeInForce.GTD, expire_time=expiry_ns)
    await asyncio.sleep((expiry_ns - time.time_ns()) / 1e9 - 0.3)
    await venue.measure("the expiry of all orders", f"{size:,} of them, at one moment", partial(venue.end, "EXPIRE"))


async def _payout(venue: _Venue, name: str) -> None:
    """Measures a contract's payout. It keeps every node's history database busy, so the nodes compete for the CPU."""
    holders = min(venue.resting, 100_000) // 2 * 2
    await fill(f"http://{venue.address}", held_contract(holders))

    async def pay_out() -> None:
        await ask(venue.address, "POST", "/v1/instruments/RAIN/settle", {"price": "0.5"}, b'"accepted"')
        while not json.loads(await ask(venue.address, "GET", f"/v1/balances?account=h{holders - 1}")):
            await asyncio.sleep(_LOOK_AGAIN_S)

    await venue.measure(name, f"{holders:,} holders are paid", pay_out)


class _Venue:
    """Drives a cluster, and collects its measurements. `nodes` has the leader first."""

    def __init__(self, bench: Bench, cluster: LocalCluster) -> None:
        self.resting = bench.resting_orders
        self.measured: list[Measurement] = []
        self.nodes: list[Node] = []
        self.numbers = count()
        self.longest_fill_s = 0.0
        self._announce = bench.announce
        self._cluster = cluster

    @property
    def leader(self) -> Node:
        return self.nodes[0]

    @property
    def address(self) -> str:
        return self.leader.address

    async def find_leader(self) -> int:
        self.nodes = await nodes_of(self._cluster)
        return int(json.loads(await ask(self.address, "GET", "/v1/node"))["term"])

    async def send(self, commands: Iterable[Command], expected: bytes = b'"status":"accepted"') -> bytes:
        documents = [as_document(command) for command in commands]
        return await ask(self.address, "POST", "/v1/commands?wait_s=60", documents, expected)

    async def add_book(self, symbol: str, size: int, quantity: int = 1, account: str = "large", **changes: Any) -> None:
        """Adds an instrument with `size` sell orders, each at its own price."""
        one = Number(1, 0)
        await self.send([AddInstrument(symbol, 0, 0, one, one, base_asset="COIN", quote_asset="USD")])
        order, began_at = limit(0, Side.SELL, 0, quantity, account, symbol=symbol, **changes), time.perf_counter()
        orders = (order._replace(client_order_id=f"{symbol}-{at}", price=Number(LOWEST + at, 0)) for at in range(size))
        await fill_quickly(self.address, orders)
        await self._wait_for_all_nodes()
        self.longest_fill_s = max(self.longest_fill_s, time.perf_counter() - began_at)

    async def resting_in(self, symbol: str) -> int:
        tickers = json.loads(await ask(self.address, "GET", "/v1/tickers"))["tickers"]
        return int(next(ticker["resting_orders"] for ticker in tickers if ticker["symbol"] == symbol))

    async def end(self, symbol: str, *commands: Command) -> None:
        """Sends the commands, and returns when the book is empty."""
        for command in commands:
            async with connected(self.address) as (reader, writer):
                writer.write(http_request("POST", "/v1/commands?wait_s=60", [as_document(command)]))
                await http_answer(reader)  # The answer may only say "pending".
        while json.loads(await ask(self.address, "GET", f"/v1/book/{symbol}?depth=1"))["asks"]:
            await asyncio.sleep(_LOOK_AGAIN_S)

    async def cost_us(self, step: Step) -> float:
        """Runs a step of REPEATS commands, and returns the leader's CPU time per command."""
        before_s = cpu_seconds(self.leader.process_id)
        await step()
        return round(1e6 * (cpu_seconds(self.leader.process_id) - before_s) / REPEATS, 1)

    async def _wait_for_all_nodes(self) -> None:
        index = json.loads(await ask(self.address, "GET", "/v1/book/ACME?depth=1"))["log_index"]
        for node in self.nodes[1:]:
            await ask(node.address, "GET", f"/v1/book/ACME?depth=1&at_least={index}&wait_s=60")

    async def measure(self, name: str, how: str, step: Step) -> None:
        self._announce(name)
        term, ended = await self.find_leader(), asyncio.Event()
        async with asyncio.timeout(10 * DEADLINE_S), asyncio.TaskGroup() as tasks:
            reading = [tasks.create_task(_repeat(node, ended, "GET", "/v1/book/ACME?depth=5")) for node in self.nodes]
            order = {**SMALL, "time_in_force": "ioc"}
            ordering = tasks.create_task(_repeat(self.leader, ended, "POST", "/v1/orders", order))
            await asyncio.sleep(0.02)
            began_at, began_cpu_s = time.perf_counter(), cpu_seconds(self.leader.process_id)
            await step()
            took_s, used_s = time.perf_counter() - began_at, cpu_seconds(self.leader.process_id) - began_cpu_s
            await self._wait_for_all_nodes()
            ended.set()
        reads, orders = [read for task in reading for read in task.result()], ordering.result()
        figures = {
            "most_work_before_a_read_ms": milliseconds(max(cpu_s for _, cpu_s, _ in reads)),
            "elections": await self.find_leader() - term,
            "longest_read_ms": milliseconds(max(time_s for time_s, _, _ in reads)),
            "longest_order_ms": milliseconds(max(time_s for time_s, _, _ in orders)),
            "refused": sum(is_refused for _, _, is_refused in (*reads, *orders)),
            "large_requests_ms": milliseconds(took_s),
            "work_of_the_leader_ms": milliseconds(used_s),
        }
        self.measured.append(Measurement(name, f"{self.resting:,} orders rest. {how}. {_HOW}", figures))


async def _repeat(
    node: Node, ended: asyncio.Event, method: str, path: str, document: object = None
) -> list[tuple[float, float, bool]]:
    """Repeats a small request until `ended`. Returns (latency, node's CPU time meanwhile, was refused) for each.

    It uses a raw socket, because an HTTP library's own CPU time would count as latency.
    """
    found = []
    async with connected(node.address) as (reader, writer):
        while not ended.is_set():
            began_at, node_cpu_s = time.perf_counter(), cpu_seconds(node.process_id)
            writer.write(http_request(method, path, document))
            status, _ = await http_answer(reader)
            found.append((time.perf_counter() - began_at, cpu_seconds(node.process_id) - node_cpu_s, status != 200))
            await asyncio.sleep(0.005)
    return found
