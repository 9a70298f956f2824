"""Measures raftbook's own code beside the library calls that it replaces, for raftbook/ARCHITECTURE.md.

Run `python tools/libraries.py` after `make compiled`. The two sides alternate. Times are medians of processor time.
"""
# ruff: noqa: SLF001 (it measures private parts)

import asyncio
import gc
import sys
import time
from collections.abc import Callable, Iterator
from functools import partial
from itertools import islice
from random import Random
from statistics import median
from typing import Any, Final, NamedTuple

import cbor2
from sortedcontainers import SortedDict
from websockets.frames import Frame, Opcode
from websockets.protocol import Protocol, Side

from raftbook.client.transport.websocket import WebSocket
from raftbook.engine.book.level_tree import LevelTree, Node
from raftbook.extras.simulator.workload import OrderFlow
from raftbook.serving.server.client_frames import read_plain_frames
from raftbook.serving.server.formats.frames import text_frame
from raftbook.state_machine import StateMachine
from raftbook.vocabulary import cbor, encode_command
from raftbook.vocabulary.entry_bytes import RawRun, encode_entry, read_entry

ROUNDS: Final = 151
CALLS: Final = 100


class Pair(NamedTuple):
    """Two ways to do a job. One call of either does it `times` times."""

    job: str
    ours: Callable[[], object]
    library: Callable[[], object]
    times: int = CALLS


def each(work: Callable[[Any], object], inputs: list[Any]) -> Callable[[], object]:
    return lambda: list(map(work, inputs))


def price_levels() -> Iterator[Pair]:
    tree, by_rank = LevelTree(), SortedDict()
    levels = [Node(rank) for rank in Random(1).sample(range(10_000), 1_000 + CALLS)]  # noqa: S311 (no secret)
    for level in levels[CALLS:]:
        by_rank[level.rank] = level
        tree.add(level)
        level.add_to_total(1)

    def in_tree(level: Node) -> None:
        tree.add(level)
        tree.remove(level)

    def in_library(level: Node) -> None:
        by_rank[level.rank] = level
        del by_rank[level.rank]

    def walk(quantity: int) -> object:
        return next(by_rank[rank] for rank in by_rank if (quantity := quantity - by_rank[rank].total) <= 0)

    assert walk(500) is tree.reached_by(500)[0]
    yield Pair("add and remove a level, among 1,000", each(in_tree, levels[:CALLS]), each(in_library, levels[:CALLS]))
    yield Pair("find where half their quantity ends", each(tree.reached_by, [500] * CALLS), each(walk, [500] * CALLS))


def encodings() -> Iterator[Pair]:
    flow, machine = OrderFlow(1), StateMachine()
    listings = list(map(encode_command, flow.instruments()))
    commands = list(map(encode_command, islice(flow, CALLS)))
    machine.apply(1, encode_entry(1, [RawRun("n1.1", 1, (*listings, *commands))]))
    entries = [encode_entry(1, [RawRun("n1.1", 1, tuple(commands[:20]))])] * CALLS
    messages = [cbor.encode_item([3, 1, 1_000, 1, 1_000, [[1, entries[0]]]])] * CALLS  # AppendEntries.
    state = [cbor.encode_item(machine.exchange.to_snapshot())]
    for name, raws in (("a command", commands), ("an entry of 20", entries), ("a snapshot", state)):
        values = list(map(cbor2.loads, raws))
        pair = Pair(f"encode {name}", each(cbor.encode_item, values), each(cbor2.dumps, values), len(raws))
        assert pair.ours() == pair.library() == raws
        yield pair
    request, load = machine.exchange.request, partial(cbor.load, max_depth=4)
    yield Pair("read a command", each(lambda raw: request.read(raw, 0, len(raw), None), commands), each(load, commands))
    yield Pair("read an entry of 20", each(read_entry, entries), each(load, entries))
    yield Pair("read a peer's message", each(cbor.decode_item, messages), each(load, messages))


def frames() -> Iterator[Pair]:
    """One read of the socket has 20 frames of 200 bytes."""

    def parse(protocol: Protocol, data: bytes) -> object:
        protocol.receive_data(data)
        return protocol.events_received()

    def serialize(payload: bytes, mask: bool = False) -> bytes:
        return Frame(Opcode.TEXT, payload).serialize(mask=mask)

    async def new_client() -> WebSocket:
        return WebSocket(Protocol(Side.CLIENT))

    payload, client = b"x" * 200, asyncio.run(new_client())
    for name, ours, side in (
        ("the server", partial(read_plain_frames, at=0, max_count=sys.maxsize), Side.SERVER),
        ("the client", client._read_frames, Side.CLIENT),
    ):
        reads = [serialize(payload, side is Side.SERVER) * 20] * (CALLS // 20)
        yield Pair(f"{name} reads a frame", each(ours, reads), each(partial(parse, Protocol(side)), reads))
    yield Pair("the server writes a frame", each(text_frame, [payload] * CALLS), each(serialize, [payload] * CALLS))


def time_us(work: Callable[[], object]) -> float:
    began_at = time.thread_time()
    work()
    return 1e6 * (time.thread_time() - began_at)


def main(rounds: int = ROUNDS) -> None:
    sys.stdout.write(f"{'interpreted' if cbor.__file__.endswith('.py') else 'compiled'}: ours, the library, ratio\n")
    for pairs in (price_levels, encodings, frames):
        for pair in pairs():
            times = [(time_us(pair.ours), time_us(pair.library)) for _ in range(rounds)]
            ours, library = (median(side) / pair.times for side in zip(*times, strict=True))
            sys.stdout.write(f"{pair.job:40} {ours:8.2f} µs {library:8.2f} µs {library / ours:7.2f}\n")


if __name__ == "__main__":
    gc.disable()
    main()
