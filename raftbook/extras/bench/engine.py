"""Benchmarks the matching engine alone: one process, no network, no disk."""

import os
import sys
import time
import tracemalloc
from collections import Counter, OrderedDict, deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import count, islice
from pathlib import Path
from random import Random
from typing import Any, Final

from sortedcontainers import SortedDict

from raftbook.basics.garbage_collector import tune_garbage_collector
from raftbook.engine import (
    AddInstrument,
    CancelOrder,
    Command,
    Entry,
    EventKind,
    Exchange,
    Execution,
    NewOrder,
    Number,
    Run,
    Side,
    TimeInForce,
)
from raftbook.extras.bench.kit.measurement import (
    BATCH,
    SEED,
    Bench,
    BenchmarkFailedError,
    Measurement,
    cancel,
    limit,
    market,
    resting_orders,
)
from raftbook.extras.local_cluster.recorded_flow import read_commands
from raftbook.extras.simulator.workload import OrderFlow
from raftbook.state_machine import StateMachine
from raftbook.vocabulary import RawRun, encode_entry
from raftbook.vocabulary.command_bytes import encode_logged

CHUNK: Final = 100 * BATCH
"""The number of commands generated at a time. It is small, so that the book stays in the processor's caches."""
INSTRUMENT: Final = AddInstrument("ACME", 2, 0, Number(1, 2), Number(1, 0))
RECORDED: Final = "AMZN, a day at Nasdaq"
RECORDED_FILE: Final = "AMZN_flow_5.csv.gz"
SWEPT_ORDERS: Final = 50


class Entries:
    """Makes the entries of a log, each `step_ns` later than the one before."""

    def __init__(self, time_ns: int = 1_700_000_000_000_000_000, step_ns: int = 1_000_000) -> None:
        self.time_ns, self.step_ns = time_ns, step_ns
        self._index = self._sequence = 0

    def make(self, commands: Iterable[Command]) -> tuple[int, Entry]:
        """Returns (log index, entry) for the next log entry, which holds `commands`."""
        entry = Entry(self.time_ns, (Run("bench-1", self._sequence + 1, tuple(commands)),))
        self.time_ns += self.step_ns
        self._sequence += len(entry.runs[0].commands)
        self._index += 1
        return self._index, entry

    def batches(self, commands: Iterable[Command]) -> Iterator[tuple[int, Entry]]:
        rest = iter(commands)
        while batch := tuple(islice(rest, BATCH)):
            yield self.make(batch)


def entry_bytes(entry: Entry) -> bytes:
    """Encodes an entry as a node does for its log."""
    runs = [
        RawRun(run.origin, run.first_sequence, tuple(map(encode_logged, run.commands)))
        for run in entry.runs
        if run.commands
    ]
    return encode_entry(entry.timestamp, runs)


class Meter:
    """Times entries, and counts their events. `cpu_s` has the processor time of each entry."""

    def __init__(self) -> None:
        self.cpu_s: list[float] = []
        self.elapsed_s = 0.0
        self.commands = self.refused = 0
        self.events: Counter[EventKind] = Counter()

    def execute(self, apply: Callable[[int, Any], Any], entries: Iterable[tuple[int, Any]]) -> None:
        """Applies the entries, and times only `apply`. Each result is dropped at once, as in a node."""
        for index, entry in list(entries):
            began_at, cpu_began_at = time.perf_counter(), time.thread_time()
            result = apply(index, entry)
            self.cpu_s.append(time.thread_time() - cpu_began_at)
            self.elapsed_s += time.perf_counter() - began_at
            self.count(result)

    def count(self, executions: Sequence[Execution]) -> None:
        self.commands += len(executions)
        self.refused += sum(not execution.accepted for execution in executions)
        self.events.update(event.kind for execution in executions for event in execution.events)

    def figures(self) -> dict[str, float]:
        return {
            "commands_per_s": round(self.commands / self.elapsed_s),
            "cpu_us_per_command": round(1e6 * sum(self.cpu_s) / self.commands, 2),
            "trades_per_command": round(self.events[EventKind.TRADE] / self.commands, 2),
            "refused_percent": round(100 * self.refused / self.commands, 1),
        }


class Engine:
    """Executes commands, 100 per log entry. With `digests`, it runs the whole `StateMachine`, including its hashing."""

    def __init__(self, *, digests: bool = False) -> None:
        self._digests = digests
        self.start(INSTRUMENT)

    def start(self, instrument: AddInstrument) -> None:
        self.exchange = Exchange()
        self._apply = StateMachine().apply if self._digests else self.exchange.execute
        self._entries = Entries()
        self.execute([instrument])

    def execute(self, commands: Iterable[Command], meter: Meter | None = None) -> None:
        entries = [(index, entry_bytes(entry)) for index, entry in self._entries.batches(commands)]
        (meter or Meter()).execute(self._apply, entries)


# ---------------------------------------------------------------- scenarios

Chunks = Iterator[Sequence[Command]]


def mixed_flow(_engine: Engine, _bench: Bench) -> Chunks:
    """Generated orders for one symbol, 40 % of them cancels. "State machine" also computes the digests, and "bare book"
    is a minimal matcher for comparison
    """
    flow = OrderFlow(SEED)
    while True:
        yield list(islice(flow, CHUNK))


def deep_book(engine: Engine, bench: Bench) -> Chunks:
    """New orders join the queues of 1,000 price levels while the oldest are canceled, so the book stays large"""
    orders = resting_orders()
    resting = deque(islice(orders, bench.resting_orders))
    engine.execute(resting)
    while True:
        added = list(islice(orders, CHUNK // 2))
        resting.extend(added)
        yield [command for order in added for command in (order, cancel(resting.popleft()))]


def sweeps(engine: Engine, _bench: Bench) -> Chunks:
    """Each market order trades with 50 orders at 10 prices, which are entered before it and not timed"""
    numbers = count()
    while True:
        engine.execute(limit(next(numbers), Side.SELL, 100 + at // 5) for at in range(BATCH * SWEPT_ORDERS))
        yield [market(next(numbers), Side.BUY, SWEPT_ORDERS) for _ in range(BATCH)]


def cancels(engine: Engine, _bench: Bench) -> Chunks:
    """Orders at 1,000 prices are canceled in random order. Entering them is not timed"""
    orders, random = resting_orders(), Random(SEED)  # noqa: S311 (repeatable, not secret)
    while True:
        resting = list(islice(orders, CHUNK))
        engine.execute(resting)
        random.shuffle(resting)
        yield [cancel(order) for order in resting]


def recorded_day(engine: Engine, _bench: Bench) -> Chunks:
    """Commands that reproduce all orders and trades of AMZN at Nasdaq on 2012-06-21 (LOBSTER's sample)"""
    path = recorded_file()
    if path is None:
        _tell(f"{RECORDED} is left out, since {RECORDED_FILE} is missing; name its folder in RAFTBOOK_TEST_DATA")
        return
    commands = read_commands(path, symbol="AMZN", account="nasdaq", tell=_tell)
    while True:
        engine.start(AddInstrument("AMZN", 4, 0, Number(1, 4), Number(1, 0)))
        for first in range(0, len(commands), CHUNK):
            yield commands[first : first + CHUNK]


def _tell(sentence: str) -> None:
    sys.stderr.write(f"raftbook: {sentence}\n")


def recorded_file() -> Path | None:
    """Returns the path of the recorded Nasdaq data, or None unless RAFTBOOK_TEST_DATA names a folder with it."""
    folder = os.environ.get("RAFTBOOK_TEST_DATA", "")
    path = Path(folder) / RECORDED_FILE
    return path if folder and path.is_file() else None


SCENARIOS: Final[dict[str, Callable[[Engine, Bench], Chunks]]] = {
    "mixed flow": mixed_flow,
    "state machine": mixed_flow,
    "deep book": deep_book,
    "sweeps": sweeps,
    "cancels": cancels,
    RECORDED: recorded_day,
}
PLAIN_CALLS: Final = "plain calls"
MEMORY: Final = "memory of a resting order"


def measure_engine(bench: Bench) -> list[Measurement]:
    tune_garbage_collector()  # As a node does.
    measured = []
    for name, scenario in SCENARIOS.items():
        bench.announce(name)
        measured += _measure(name, scenario, bench)
    bench.announce(PLAIN_CALLS)
    measured += measure_plain_calls(bench)
    bench.announce(MEMORY)
    return [*measured, measure_memory(bench)]


def _measure(name: str, scenario: Callable[[Engine, Bench], Chunks], bench: Bench) -> list[Measurement]:
    """Times one scenario. "mixed flow" also times `BareBook`, in turns, so that machine noise affects both alike."""
    engine = Engine(digests=name == "state machine")
    measured: dict[str, Engine | BareBook] = {name: engine}
    if name == "mixed flow":
        measured["mixed flow, bare book"] = BareBook()
    warm_up, meters = Meter(), {one: Meter() for one in measured}
    for commands in scenario(engine, bench):
        is_warm = warm_up.elapsed_s >= bench.warm_up_s
        for one, executing in measured.items():
            executing.execute(commands, meters[one] if is_warm else warm_up)
        if sum(meter.elapsed_s for meter in meters.values()) >= bench.seconds:
            break
    found = {one: meter.figures() for one, meter in meters.items() if meter.commands}
    if name == "mixed flow":
        speeds = [figures["cpu_us_per_command"] for figures in found.values()]
        found[name]["speed_to_bare_book"] = round(speeds[1] / speeds[0], 3)
    if name == "sweeps":
        found[name]["cpu_us_per_trade"] = round(found[name]["cpu_us_per_command"] / SWEPT_ORDERS, 2)
    how = f"{' '.join((scenario.__doc__ or '').split())}. Executed in entries of {BATCH} commands"
    return [Measurement(one, how, figures, "engine", one) for one, figures in found.items()]


def measure_memory(bench: Bench) -> Measurement:
    engine, orders = Engine(), resting_orders()
    engine.execute(islice(orders, BATCH))  # Fills the interpreter's own caches.
    tracemalloc.start()
    before_bytes, _ = tracemalloc.get_traced_memory()
    for _ in range(bench.resting_orders // BATCH):
        engine.execute(islice(orders, BATCH))
    after_bytes, _ = tracemalloc.get_traced_memory()
    tracemalloc.stop()
    how = "What each resting order adds, with its strings and indexes (tracemalloc)"
    return Measurement(MEMORY, how, {"order_bytes": round((after_bytes - before_bytes) / bench.resting_orders)})


# ---------------------------------------------------------------- the engine as a library

Call = tuple[Any, Any, Any, int, int, Any, bool]
"""(account, client order id, side or None for a cancel, price or 0 for market, quantity, time in force, post-only)."""
Traded = list[tuple[Any, int, int]]
"""Each trade as (the maker's client order id, price, quantity)."""


def measure_plain_calls(bench: Bench) -> list[Measurement]:
    """Times raftbook as a library, and optionally the package `matching-engine`, in turns to even out machine noise."""
    flow = (command for command in OrderFlow(SEED) if isinstance(command, NewOrder | CancelOrder))
    calls = [_call_of(command) for command in islice(flow, bench.resting_orders)]
    kinds: dict[str, type[PlainCalls | MatchingEngine]] = {PLAIN_CALLS: PlainCalls}
    if bench.against_matching_engine:
        kinds["plain calls, matching-engine"] = MatchingEngine
    meters = {name: Meter() for name in kinds}
    while sum(meter.elapsed_s for meter in meters.values()) < bench.seconds:
        libraries = {name: kind(calls) for name, kind in kinds.items()}
        for first in range(0, len(calls), 10 * BATCH):
            for name, library in libraries.items():
                meters[name].execute(library.apply, [(0, library.calls[first : first + 10 * BATCH])])
        own = libraries[PLAIN_CALLS].trades()
        for name, library in libraries.items():
            if library.trades() != own:
                raise BenchmarkFailedError(f"{name}: the trades differ from raftbook's; use version 0.1.1 of it")
            meters[name].commands += len(calls)
            meters[name].events[EventKind.TRADE] += len(own)
    found = {name: meter.figures() for name, meter in meters.items()}
    for figures in found.values():
        del figures["refused_percent"]
    if bench.against_matching_engine:
        own_s, other_s = (sum(meter.cpu_s) for meter in meters.values())
        found[PLAIN_CALLS]["speed_to_matching_engine"] = round(other_s / own_s, 3)
    how = f"{len(calls):,} commands of the mixed flow without its replaces, one call for each. All trades are read"
    return [Measurement(name, how, figures, "engine", name) for name, figures in found.items()]


def _call_of(command: NewOrder | CancelOrder) -> Call:
    if isinstance(command, CancelOrder):
        return command.account, command.client_order_id, None, 0, 0, None, False
    price, quantity = 0 if command.price is None else command.price.mantissa, command.quantity.mantissa
    return (
        command.account,
        command.client_order_id,
        command.side,
        price,
        quantity,
        command.time_in_force,
        command.post_only,
    )


class PlainCalls:
    def __init__(self, calls: Sequence[Call]) -> None:
        self.calls = calls
        self._traded: Traded = []
        self._exchange = Exchange()
        self._exchange.add_instrument("ACME", price_decimals=2)

    def apply(self, _index: int, calls: Sequence[Call]) -> Sequence[Any]:
        exchange, traded = self._exchange, self._traded
        for account, name, side, price, quantity, lasts, post_only in calls:
            if side is None:
                exchange.cancel(account, name)
                continue
            if price:
                outcome = exchange.limit(
                    "ACME", account, name, side, price, quantity, time_in_force=lasts, post_only=post_only
                )
            else:
                outcome = exchange.market("ACME", account, name, side, quantity, time_in_force=lasts)
            for trade in outcome.trades:
                traded.append((trade.maker_client_order_id, trade.price, trade.quantity))
        return ()

    def trades(self) -> Traded:
        return self._traded


def import_matching_engine() -> Any:
    try:
        import matching_engine.engine  # type: ignore[import-not-found,unused-ignore]  # noqa: PLC0415 (it is optional)
    except ImportError as error:
        detail = "matching-engine is not installed; run: pip install matching-engine==0.1.1"
        raise BenchmarkFailedError(detail) from error
    return matching_engine


class MatchingEngine:
    """Adapts the package `matching-engine`. Its numeric account and order ids are assigned before the timing."""

    def __init__(self, calls: Sequence[Call]) -> None:
        self._package = package = import_matching_engine()
        self._engine = package.engine.MatchingEngine()
        self._traded: Traded = []
        self._names = list(dict.fromkeys(name for call in calls for name in call[:2]))
        numbers = {name: number for number, name in enumerate(self._names)}
        sides = {side: package.Side(side.label) for side in Side}
        times = {TimeInForce[time.name]: time for time in package.TimeInForce}
        self.calls: Sequence[Call] = [
            (numbers[account], numbers[name], sides.get(side), price, quantity, times.get(lasts), post_only)
            for account, name, side, price, quantity, lasts, post_only in calls
        ]

    def apply(self, _index: int, calls: Sequence[Call]) -> Sequence[Any]:
        package, engine, traded = self._package, self._engine, self._traded
        new, cancel, sequenced = package.NewOrder, package.CancelOrder, package.SequencedCommand
        at_limit, at_market, trade = package.OrderType.LIMIT, package.OrderType.MARKET, package.events.Trade
        no_prevention = package.SelfTradePrevention.NONE
        for number, (account, name, side, price, quantity, lasts, post_only) in enumerate(calls, engine.last_seq + 1):
            if side is None:
                engine.process(sequenced(number, 0, cancel(name, account)))
                continue
            order = new(
                name, account, side, price, quantity, at_limit if price else at_market, lasts, post_only, no_prevention
            )
            for event in engine.process(sequenced(number, 0, order)):
                if type(event) is trade:
                    traded.append((event.maker_order_id, event.price, event.qty))
        return ()

    def trades(self) -> Traded:
        return [(self._names[maker], price, quantity) for maker, price, quantity in self._traded]


# ---------------------------------------------------------------- a bare book

ANY_PRICE: Final = 1 << 40

BareCommand = tuple[str, int, int, int, bool]
"""(order id, side, price or 0, quantity or 0, whether it may rest). Side: 1 buys, -1 sells, 0 amends or cancels."""


def bare_command(command: Any) -> BareCommand:
    """Converts a command for BareBook. FOK becomes IOC, post-only is dropped, and a replace sets the open quantity."""
    side = {Side.BUY: 1, Side.SELL: -1}.get(getattr(command, "side", None), 0)  # type: ignore[arg-type]
    price, quantity = (getattr(getattr(command, name, None), "mantissa", 0) for name in ("price", "quantity"))
    rests = getattr(command, "time_in_force", TimeInForce.GTC) is TimeInForce.GTC
    return command.client_order_id, side, price or side * ANY_PRICE, quantity, rests


class BareSide:
    """One side of a BareBook. A price level's key is its price, negated for buys, so the best key is the lowest."""

    __slots__ = ("best", "levels")

    def __init__(self) -> None:
        self.levels = SortedDict()
        self.best = ANY_PRICE + 1

    def drop(self, key: int) -> None:
        del self.levels[key]
        if key == self.best:
            self.best = self.levels.peekitem(0)[0] if self.levels else ANY_PRICE + 1


class BareBook:
    """A minimal order book in plain Python, to compare the engine with. It matches by price and time, and does no more.

    `trades` has (maker's order id, price, quantity) for each trade.
    """

    def __init__(self) -> None:
        self.trades: list[tuple[str, int, int]] = []
        self._sides = {1: BareSide(), -1: BareSide()}
        self._orders: dict[str, tuple[int, int]] = {}
        """Maps an order id to (side, key of its price level)."""

    def execute(self, commands: Sequence[Command], meter: Meter) -> None:
        """Executes and times the commands, in batches of the same size as the engine's."""
        bare = list(map(bare_command, commands))
        meter.execute(self.apply, enumerate(bare[at : at + BATCH] for at in range(0, len(bare), BATCH)))
        meter.commands += len(bare)
        meter.events[EventKind.TRADE] += len(self.trades)
        self.trades.clear()

    def apply(self, _index: int, commands: Sequence[BareCommand]) -> Sequence[Any]:
        for order_id, side, price, quantity, rests in commands:
            if side:
                self._enter(order_id, side, price, quantity, rests=rests)
            elif order_id not in self._orders:
                continue
            elif price:
                self._enter(order_id, self._orders[order_id][0], price, self._remove(order_id), rests=True)
            elif quantity:
                own_side, key = self._orders[order_id]
                level = self._sides[own_side].levels[key]
                level[order_id] = min(level[order_id], quantity)
            else:
                self._remove(order_id)
        return ()

    def _remove(self, order_id: str) -> int:
        """Removes an order, and returns its remaining quantity."""
        side, key = self._orders.pop(order_id)
        level = self._sides[side].levels[key]
        quantity: int = level.pop(order_id)
        if not level:
            self._sides[side].drop(key)
        return quantity

    def _enter(self, order_id: str, side: int, price: int, quantity: int, *, rests: bool) -> None:
        opposite, limit = self._sides[-side], side * price
        while quantity and opposite.best <= limit:
            key = opposite.best
            level = opposite.levels[key]
            while level and quantity:
                maker, open_quantity = level.popitem(last=False)
                traded = min(open_quantity, quantity)
                quantity -= traded
                self.trades.append((maker, abs(key), traded))
                if traded < open_quantity:
                    level[maker] = open_quantity - traded
                    level.move_to_end(maker, last=False)
                else:
                    del self._orders[maker]
            if not level:
                opposite.drop(key)
        if quantity and rests:
            own, key = self._sides[side], -limit
            if key not in own.levels:
                own.levels[key] = OrderedDict()
                own.best = min(own.best, key)
            own.levels[key][order_id] = quantity
            self._orders[order_id] = (side, key)
