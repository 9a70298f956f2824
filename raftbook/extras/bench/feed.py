"""Measures completeness and delay of the feed for a thousand subscribers at one node, while orders come in."""

import asyncio
import re
import resource
import time
from bisect import bisect_left
from itertools import count, pairwise
from typing import Final, NamedTuple, cast

from raftbook.client import RaftbookClient
from raftbook.extras.bench.kit.load import Load, WebSocket, client_frame, run_load
from raftbook.extras.bench.kit.measurement import SYMBOL, Bench, BenchmarkFailedError, Measurement, percentiles
from raftbook.extras.bench.kit.processes import DEADLINE_S, in_process, memory_bytes, nodes_of, three_nodes

SAMPLED: Final = 50
"""The number of subscribers whose arrival times are recorded."""
LAST_PRICE: Final = "0.07"
"""The price of the order that ends the measurement. No other order comes near it."""
UPDATE: Final = re.compile(
    rb'"type":"(?:snapshot|update)","symbol":"\w+",(?:"first_sequence":(\d+),)?"sequence":(\d+)'
    rb'(?:,"log_index":(\d+),"timestamp":(\d+))?'
)
DROPPED: Final = re.compile(rb"\x88.\x0f\xa8.*", re.DOTALL)
"""Matches the WebSocket close frame (code 4008) with which a node drops a subscriber."""


def feed_steps(bench: Bench) -> dict[str, int]:
    """Maps each step's name to the interval in ms over which feed updates are merged; 0 means no merging."""
    intervals = (0, 100) if bench.interval_ms is None else (bench.interval_ms,)
    return {f"feed, one update in {ms} ms" if ms else "feed, every update": ms for ms in intervals}


async def measure_feed(bench: Bench) -> list[Measurement]:
    _, most_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    how = (
        f"{bench.subscribers:,} WebSockets to a follower of three nodes, where {bench.orders_per_s:,} orders a second "
        "enter on schedule. An entry is committed at its first report or first update outside the node, and its log "
        f"time is when the leader packed it. Delivery is timed for {SAMPLED} subscribers"
    )
    measured = []
    for name, interval_ms in feed_steps(bench).items():
        bench.announce(name)
        measured.append(Measurement(name, how, await _measure(bench, interval_ms)))
    return measured


async def _measure(bench: Bench, interval_ms: int) -> dict[str, float]:
    limits = {
        "max_connections_per_address": bench.subscribers + 500,
        "max_outstanding_per_connection": 30 * bench.orders_per_s,  # All orders come over one connection.
    }
    async with three_nodes(bench.folder / f"feed-{interval_ms}", **limits) as cluster:
        _, node, _ = await nodes_of(cluster)
        url, idle_bytes = f"http://{node.address}", memory_bytes(node.process_id)
        following = asyncio.create_task(in_process(follow, node.address, bench.subscribers, interval_ms))
        async with cluster.http_client() as http:
            subscribed = f"raftbook_feed_subscribers {float(bench.subscribers)}"
            while subscribed not in (await http.get(f"{url}/metrics")).text and not following.done():
                await asyncio.sleep(0.1)
        connected_bytes = memory_bytes(node.process_id)
        load = Load("websocket", rate=bench.orders_per_s)
        result = await run_load(bench, load, [(node.address, SYMBOL)], [node])
        async with RaftbookClient(url) as client:
            last = {"op": "new", "symbol": SYMBOL, "account": "last", "side": "buy", "price": LAST_PRICE, "quantity": 1}
            await client.submit(last)
        told = await asyncio.wait_for(following, DEADLINE_S)
        loaded_bytes = memory_bytes(node.process_id)
    from_commit_s, from_log_time_s = [], []
    for log_index, timestamp, arrived_at in told.entries:
        if reported_at := result.reported_at.get(log_index):
            from_commit_s += [(at - min(reported_at, *arrived_at)) / 1e9 for at in arrived_at]
            from_log_time_s += [(at - timestamp) / 1e9 for at in arrived_at]
    return {
        "subscribers": bench.subscribers,
        "orders_per_s": round(result.commands / result.elapsed_s),
        "orders_refused": result.busy,
        "subscribers_without_a_gap": told.complete,
        "subscribers_dropped": told.dropped,
        "updates_to_each": told.updates,
        "kilobytes_to_each": round(told.size_bytes / 1_000),
        **percentiles(from_commit_s, "commit_to_delivery_"),
        **percentiles(from_log_time_s, "log_time_to_delivery_"),
        "node_kilobytes_per_subscriber": round((connected_bytes - idle_bytes) / bench.subscribers / 1_000, 1),
        "node_megabytes_at_the_end": round(loaded_bytes / 1e6),
        "node_cpu": round(result.usage[0]["cpu_s"] / result.elapsed_s, 2),
        "order_sender_cpu": round(result.own_cpu_s / result.elapsed_s, 2),
        "subscribers_cpu": told.cpu,
    }


# ---------------------------------------------------------------- the subscribers


class Told(NamedTuple):
    """The subscribers' result. `complete` counts those that got everything. `cpu` is their total share of a core.

    `entries` has (log index, log time, arrival times at the sampled subscribers) for each update. Times are in ns.
    """

    complete: int
    dropped: int
    updates: int
    size_bytes: int
    cpu: float
    entries: list[tuple[int, int, list[int]]]


async def follow(address: str, subscribers: int, interval_ms: int) -> Told:
    """Runs the subscribers until all have received the last order."""
    host, _, port = address.rpartition(":")
    stream, everybody = bytearray(), list[Subscriber]()
    for number in range(subscribers):
        one = Subscriber(stream, interval_ms, is_sampled=number % max(1, subscribers // SAMPLED) == 0)
        await asyncio.get_running_loop().create_connection(lambda one=one: one, host, int(port))  # type: ignore[misc]
        everybody.append(one)
    began_at, began_cpu_s, last = time.perf_counter(), time.process_time(), f'["{LAST_PRICE}",'.encode()
    for polls in count():
        if last in stream[-10_000:] and all(one.position == len(stream) or one.is_closed for one in everybody):
            break
        if polls % 250 == 0:  # Send pongs. Otherwise the node pings some clients, and their bytes no longer match.
            for one in everybody:
                one.transport.write(b"\x8a\x80" + bytes(4))
        await asyncio.sleep(0.02)
    cpu = (time.process_time() - began_cpu_s) / (time.perf_counter() - began_at)
    updates = list(UPDATE.finditer(stream))
    for before, after in pairwise(updates):
        if int(after[1] or after[2]) != int(before[2]) + 1:
            raise BenchmarkFailedError(f"a gap in the feed: {after[0]!r} follows {before[0]!r}")
    complete = [one for one in everybody if one.position == len(stream)]
    arrivals = [one.arrivals for one in complete if one.arrivals]
    entries = [
        (int(update[3]), int(update[4]), [found[bisect_left(found, (update.end(),))][1] for found in arrivals])
        for update in updates
        if update[3]
    ]
    dropped = sum(one.is_dropped for one in everybody)
    return Told(len(complete), dropped, len(updates) - 1, len(stream), round(cpu, 2), entries)


class Subscriber(asyncio.Protocol):
    """A subscriber. All must get the same bytes, so they share one `stream`: each extends it or compares with it."""

    def __init__(self, stream: bytearray, interval_ms: int, *, is_sampled: bool) -> None:
        self.position = 0
        self.is_closed = self.is_dropped = False
        self.arrivals: list[tuple[int, int]] = []
        """(position in the stream, time in ns) after each read. Recorded only if this subscriber is sampled."""
        self.transport: asyncio.Transport
        self._stream = stream
        self._interval = {"interval_ms": interval_ms} if interval_ms else {}
        self._is_sampled = is_sampled

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast("asyncio.Transport", transport)
        self.transport.write(WebSocket.greeting)

    def connection_lost(self, _error: Exception | None) -> None:
        self.is_closed = True

    def data_received(self, data: bytes) -> None:
        if data.startswith(b"HTTP/1.1 101"):
            self.transport.write(
                client_frame({"op": "subscribe", "channel": "book", "symbol": SYMBOL, **self._interval})
            )
            return
        if not self._stream.startswith(data, self.position):
            data, dropped = DROPPED.subn(b"", data)
            self.is_dropped |= bool(dropped)
            known = self._stream[self.position : self.position + len(data)]
            if not data.startswith(known):
                raise BenchmarkFailedError(f"a subscriber got {data[:200]!r} instead of {bytes(known[:200])!r}")
            self._stream += data[len(known) :]
        self.position += len(data)
        if self._is_sampled:
            self.arrivals.append((self.position, time.time_ns()))
