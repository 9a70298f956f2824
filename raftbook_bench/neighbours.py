"""What one client's large requests cost another client, whose small ones wait meanwhile. Both use the leader."""

from __future__ import annotations

import asyncio
import json
import re
import time
from collections.abc import Awaitable, Callable, Iterator
from functools import partial
from itertools import islice
from typing import Any, Final

from raftbook.client.arguments import as_document
from raftbook.trial.local_cluster import LocalCluster
from raftbook.vocabulary.commands import AddAsset, AddInstrument, Command, Deposit, NewOrder, SetStatus
from raftbook.vocabulary.types import Number, OrderType, Side, TimeInForce, TradingStatus
from raftbook_bench.kit.load import WebSocket, client_frame, http_request
from raftbook_bench.kit.measurement import (
    Bench,
    BenchmarkFailedError,
    Measurement,
    cancel,
    milliseconds,
    resting_orders,
)
from raftbook_bench.kit.processes import DEADLINE_S, Node, cpu_seconds, fill, nodes_of, one_node, three_nodes

RESTING_ORDERS: Final = 40_000
BATCH: Final = 10_000
"""The most commands that a request may have."""
ABREAST: Final = 8
"""Reads and subscriptions at a time."""
ORDERS: Final = "/v1/orders?account=large"
SMALL: Final = {"symbol": "ACME", "account": "small", "side": "buy", "price": "100", "quantity": "1"}
PAYOUT: Final = "the payout of a contract"
LONE_PAYOUT: Final = f"{PAYOUT}, at a single node"
_OK: Final = b"HTTP/1.1 200"
_END_OF_HEAD: Final = b"\r\n\r\n"

Large = tuple[str, str, Any]
"""Method (SUBSCRIBE over a WebSocket), path or channel, document."""


def large_requests(resting: int, origin: str = "") -> dict[str, Large]:
    """`resting` orders of one account are in the book, and `origin` submitted them."""
    added = list(islice(resting_orders(["large"], "added-"), min(resting, BATCH)))
    # Resting orders have a quantity of 50 on average, so this one takes a tenth of them.
    sweep = {**SMALL, "account": "large", "price": "1000", "quantity": str(50 * resting // 10)}
    return {
        "the book, order by order": ("GET", "/v1/book/ACME?level=3", None),
        "the open orders of an account": ("GET", ORDERS, None),
        "a stream of the book, order by order": ("SUBSCRIBE", "l3", {"symbol": "ACME"}),
        "a stream of an account's orders": ("SUBSCRIBE", "orders", {"account": "large"}),
        "the reports of a full batch": ("GET", f"/v1/submissions/{origin}/1?count={len(added)}", None),
        "a full batch of orders": ("POST", "/v1/commands", [as_document(order) for order in added]),
        "a full batch of cancels": ("POST", "/v1/commands", [as_document(cancel(order)) for order in added]),
        "a trade with a tenth of the orders": ("POST", "/v1/orders", sweep),
        "the cancel of all orders": ("DELETE", ORDERS, None),
    }


def held_contract(holders: int) -> Iterator[Command]:
    """So many accounts spend all their money on one unit of RAIN, long or short. Then trading is halted."""
    half, one = Number(5, 1), Number(1, 0)
    yield AddAsset("USD", 2)
    yield AddInstrument("RAIN", 2, 0, Number(1, 2), one, quote_asset="USD", floor_price=Number(0, 0), cap_price=one)
    for number in range(holders):
        side = Side.SELL if number % 2 else Side.BUY
        yield Deposit(f"h{number}", "USD", half, "stake")
        yield NewOrder("RAIN", f"h{number}", "o", side, OrderType.LIMIT, TimeInForce.GTC, half, one)
    yield SetStatus("RAIN", TradingStatus.HALTED)


async def measure_neighbours(bench: Bench) -> list[Measurement]:
    """One kind of large request after the other, on one cluster."""
    resting = min(RESTING_ORDERS, bench.resting_orders)
    measured = []
    async with three_nodes(bench.folder / "neighbours") as cluster:
        node, *_ = await nodes_of(cluster)
        origin = await fill(f"http://{node.address}", islice(resting_orders(["large"]), resting))
        for name, large in large_requests(resting, origin).items():
            bench.announce(name)
            how = (
                f"{resting:,} orders in one book. {large[0]} {large[1]}, {ABREAST} times at once if it only reads, "
                "while another client sends an order and a read again and again. Work: processor time of the node"
            )
            measured.append(Measurement(name, how, await _measure(node, partial(_send_abreast, node.address, large))))
        measured.append(await _measure_payout(bench, cluster, PAYOUT))
    async with one_node(bench.folder / "payout") as cluster:
        measured.append(await _measure_payout(bench, cluster, LONE_PAYOUT))
    return measured


async def _measure_payout(bench: Bench, cluster: LocalCluster, name: str) -> Measurement:
    """A payout keeps each history busy. So three nodes need more cores than two, or they wait for each other."""
    bench.announce(name)
    node, *_ = await nodes_of(cluster)
    holders = bench.resting_orders // 2 * 2
    await fill(f"http://{node.address}", held_contract(holders))
    how = (
        f"A contract with {holders:,} holders is settled and paid, while another client sends an order for "
        "another instrument and a read again and again. Work: processor time of the node"
    )
    return Measurement(name, how, await _measure(node, partial(_pay_out, node.address, holders)))


async def _pay_out(address: str, holders: int) -> None:
    """Returns when the last holder has its money."""
    answer = await _send(address, "POST", "/v1/instruments/RAIN/settle", {"price": "0.5"})
    if json.loads(answer)["status"] != "accepted":
        raise BenchmarkFailedError(f"the settlement was answered with {answer.decode()}")
    while not json.loads(await _send(address, "GET", f"/v1/balances?account=h{holders - 1}", None)):
        await asyncio.sleep(0.02)


async def _send_abreast(address: str, large: Large) -> None:
    await asyncio.gather(*(_send(address, *large) for _ in range(ABREAST if large[0] in ("GET", "SUBSCRIBE") else 1)))


async def _measure(node: Node, large: Callable[[], Awaitable[None]]) -> dict[str, float]:
    ended = asyncio.Event()

    async def repeat(method: str, path: str, document: object = None) -> list[tuple[float, float, bool]]:
        """Time and node's processor time of each small request, and whether it was refused.

        An HTTP library would take more processor time than the node, and that would count as waiting.
        """
        found = []
        reader, writer = await asyncio.open_connection(*node.address.split(":"))
        while not ended.is_set():
            began_at, node_cpu_s = time.perf_counter(), cpu_seconds(node.process_id)
            writer.write(http_request(method, path, document))
            head = await reader.readuntil(_END_OF_HEAD)
            await reader.readexactly(_body_size(head))
            waited = time.perf_counter() - began_at, cpu_seconds(node.process_id) - node_cpu_s
            found.append((*waited, not head.startswith(_OK)))
            await asyncio.sleep(0.002)
        writer.close()
        return found

    async with asyncio.timeout(2 * DEADLINE_S), asyncio.TaskGroup() as tasks:
        reading = tasks.create_task(repeat("GET", "/v1/book/ACME?depth=5"))
        ordering = tasks.create_task(repeat("POST", "/v1/orders", {**SMALL, "time_in_force": "ioc"}))
        await asyncio.sleep(0.2)
        began_at = time.perf_counter()
        await large()
        took_s = time.perf_counter() - began_at
        ended.set()
    reads, orders = reading.result(), ordering.result()
    return {
        "longest_read_ms": milliseconds(max(time_s for time_s, _, _ in reads)),
        "longest_order_ms": milliseconds(max(time_s for time_s, _, _ in orders)),
        "most_work_before_a_read_ms": milliseconds(max(cpu_s for _, cpu_s, _ in reads)),
        "refused": sum(is_refused for _, _, is_refused in (*reads, *orders)),
        "large_requests_ms": milliseconds(took_s),
    }


async def _send(address: str, method: str, path: str, document: Any) -> bytes:
    """Returns the answer as it is. Parsing it would hold up the other client, which is in this process too."""
    reader, writer = await asyncio.open_connection(*address.split(":"), limit=1 << 28)
    writer.write(WebSocket.greeting if method == "SUBSCRIBE" else http_request(method, path, document))
    head = await reader.readuntil(_END_OF_HEAD)
    if method == "SUBSCRIBE":
        writer.write(client_frame({"op": "subscribe", "channel": path, **document}))
        size = (await reader.readexactly(2))[1]
        size = size if size < 126 else int.from_bytes(await reader.readexactly(2 if size == 126 else 8), "big")
    elif head.startswith(_OK):
        size = _body_size(head)
    else:
        raise BenchmarkFailedError(f"{method} {path} was answered with {head.decode()}")
    answer = await reader.readexactly(size)
    writer.close()
    return answer


def _body_size(head: bytes) -> int:
    return int(re.findall(rb"content-length: (\d+)", head.lower())[0])
