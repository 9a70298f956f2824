"""Measures how operation costs grow with the book, and how long garbage collection pauses a node with a large book."""

import asyncio
import gc
import time
from collections.abc import Iterable, Iterator, Sequence
from itertools import chain, count, islice
from pathlib import Path
from random import Random
from statistics import median
from typing import Final

from raftbook.basics.garbage_collector import LOOK_INTERVAL_S, RegularLooks, tune_garbage_collector
from raftbook.engine import Command, EventKind, NewOrder, OrderStatus, Side
from raftbook.extras.bench.engine import INSTRUMENT, Engine, Entries, Meter, entry_bytes
from raftbook.extras.bench.kit.measurement import (
    BATCH,
    SEED,
    SYMBOL,
    Bench,
    BenchmarkFailedError,
    Measurement,
    cancel,
    limit,
    market,
    milliseconds,
    percentile,
    resting_orders,
)
from raftbook.extras.bench.kit.processes import in_process
from raftbook.extras.simulator.workload import OrderFlow
from raftbook.state_machine import StateMachine

OPERATIONS: Final = 1_000
"""The number of timed operations of each kind, at each size of the book."""
SHAPES: Final = {"at 500 prices": 500, "each at its price": 2**22}
SCATTER: Final = 2_654_435_761
"""A multiplier that scatters order numbers over prices (Knuth's hash). It is odd, so it reaches all 2**22 prices."""


def book_sizes(bench: Bench) -> list[int]:
    sizes = [1_000]
    while sizes[-1] < bench.largest_book:
        sizes.append(2 * sizes[-1])
    return sizes


def measure_doubling(bench: Bench) -> list[Measurement]:
    tune_garbage_collector()  # As a node does.
    how = f"Processor time of one operation, the median of {OPERATIONS // BATCH} entries. All orders are sells"
    measured = []
    for shape, prices in SHAPES.items():
        engine, random = Engine(), Random(SEED)  # noqa: S311 (repeatable, not secret)
        resting: list[NewOrder] = []
        orders = (limit(number, Side.SELL, 10_000 + number * SCATTER % 2**22 % prices) for number in count())
        for size in book_sizes(bench):
            name = f"{size:,} orders {shape}"
            bench.announce(name)
            resting += _enter(engine, orders, size - len(resting))
            figures = _costs(engine, orders, resting, random)
            measured.append(Measurement(name, how, {"orders": size, **figures}))
        del engine
        gc.collect()  # The orders of a queue form reference cycles, so only the collector frees a book.
    return measured


def _enter(engine: Engine, orders: Iterator[NewOrder], amount: int) -> list[NewOrder]:
    entered = list(islice(orders, amount))
    engine.execute(entered)
    return entered


def _costs(engine: Engine, orders: Iterator[NewOrder], resting: list[NewOrder], random: Random) -> dict[str, float]:
    """Times each kind of operation. The book has as many orders afterwards as before."""
    random.shuffle(resting)
    canceled, resting[:OPERATIONS] = resting[:OPERATIONS], islice(orders, OPERATIONS)
    cancel_us = _cost_us(engine, map(cancel, canceled), EventKind.ORDER_CANCELED)
    add_us = _cost_us(engine, resting[:OPERATIONS], EventKind.ORDER_ACCEPTED)
    names = [f"front-{len(resting)}-{number}" for number in range(OPERATIONS)]
    engine.execute(limit(0, Side.SELL, 1 + at, client_order_id=name) for at, name in enumerate(names))
    takers = (market(0, Side.BUY, 1, client_order_id=name) for name in names)
    trade_us = _cost_us(engine, takers, EventKind.TRADE)
    began_s = time.thread_time()
    for _ in range(OPERATIONS):
        engine.exchange.depth(SYMBOL, 1)
    best_us = round(1e6 * (time.thread_time() - began_s) / OPERATIONS, 2)
    return {"add_cpu_us": add_us, "cancel_cpu_us": cancel_us, "best_cpu_us": best_us, "trade_cpu_us": trade_us}


def _cost_us(engine: Engine, commands: Iterable[Command], expected: EventKind) -> float:
    """Returns the median cost of one command. Each command must cause an event of the `expected` kind."""
    meter = Meter()
    engine.execute(commands, meter)
    if meter.events[expected] != OPERATIONS:
        raise BenchmarkFailedError(f"{meter.events[expected]} of {OPERATIONS} commands led to {expected.label}")
    return round(1e6 * median(meter.cpu_s) / BATCH, 2)


# ---------------------------------------------------------------- the garbage collector

SETTINGS: Final = {"as a node is tuned": True, "Python's defaults": False}
PAUSE_STEPS: Final = ("filling the book", "trading in the full book")


async def measure_pauses(bench: Bench) -> list[Measurement]:
    """Measures GC pauses in two processes that apply the same entries: one with a node's GC tuning, one without."""
    entries, paths = Entries(), []
    steps: dict[str, Iterable[Command]] = {
        PAUSE_STEPS[0]: chain([INSTRUMENT], islice(resting_orders(), bench.largest_book)),
        PAUSE_STEPS[1]: islice(OrderFlow(SEED), bench.largest_book // 2),
    }
    for step, commands in steps.items():
        bench.announce(step)
        paths.append(bench.folder / step)
        with paths[-1].open("wb") as file:
            for _, entry in entries.batches(commands):
                file.write(len(raw := entry_bytes(entry)).to_bytes(4, "big") + raw)
    found = await asyncio.gather(*(in_process(apply_entries, paths, is_tuned) for is_tuned in SETTINGS.values()))
    how = (
        "Two processes apply the same entries, as a node does. Looks are those of the garbage collector at young, "
        "middle-aged and old objects. A pause is the processor time of one look, the share that of all"
    )
    return [
        Measurement(f"{step}, {setting}", how, figures[number])
        for number, step in enumerate(PAUSE_STEPS)
        for setting, figures in zip(SETTINGS, found, strict=True)
    ]


async def apply_entries(paths: Sequence[Path], is_tuned: bool) -> list[dict[str, float]]:
    """Applies each file of length-prefixed entries, and returns the garbage collector's figures for each."""
    if is_tuned:
        tune_garbage_collector()
    state, regular, index, looked_at_s = StateMachine(), RegularLooks(), count(1), time.monotonic()
    looks: list[tuple[int, float]] = []
    """(generation, CPU seconds) for each garbage collection. While one runs, the time is its start time."""

    def note(phase: str, about: dict[str, int]) -> None:
        now_s = time.thread_time()
        if phase == "start":
            looks.append((about["generation"], now_s))
        else:
            looks[-1] = (about["generation"], now_s - looks[-1][1])

    gc.callbacks.append(note)
    figures = []
    for path in paths:
        looks.clear()
        commands, began_s = 0, time.process_time()
        with path.open("rb") as file:
            while length := file.read(4):
                commands += len(state.apply(next(index), file.read(int.from_bytes(length, "big"))))
                if is_tuned and time.monotonic() - looked_at_s >= LOOK_INTERVAL_S:
                    regular.look()  # Collect periodically, as a node's event loop does.
                    looked_at_s = time.monotonic()
        used_s = time.process_time() - began_s
        times_s = [time_s for _, time_s in looks] or [0.0]
        ages = [generation for generation, _ in looks]
        orders = state.exchange.iterate_orders(None, None, None, (OrderStatus.OPEN,))
        figures.append(
            {
                "orders": sum(1 for _ in orders),
                **{f"{age}_looks": ages.count(number) for number, age in enumerate(("young", "middle", "old"))},
                "pause_p50_ms": milliseconds(percentile(times_s, 0.5)),
                "pause_p99_ms": milliseconds(percentile(times_s, 0.99)),
                "pause_max_ms": milliseconds(max(times_s)),
                "share_percent": round(100 * sum(times_s) / used_s, 1),
                "cpu_us_per_command": round(1e6 * used_s / commands, 2),
            }
        )
    return figures
