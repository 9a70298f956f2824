"""The inputs and results of a benchmark, and the orders that it sends."""

import math
import os
import platform
import statistics
import time
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import count
from pathlib import Path
from types import MappingProxyType
from typing import Any, Final, NamedTuple

from raftbook import __version__
from raftbook.engine import CancelOrder, NewOrder, Number, OrderType, Side, TimeInForce, is_compiled
from raftbook.errors import RaftbookError

_NO_SPREAD: Final[Mapping[str, tuple[float, float]]] = MappingProxyType({})
_NO_RATIOS: Final[Mapping[str, tuple[str, str]]] = MappingProxyType({})
_LONGEST_US: Final = 600_000_000
_SYNCS: Final = 50


class BenchmarkFailedError(RaftbookError):
    """Raised when a figure cannot be measured."""

    code = "benchmark_failed"


class Bench(NamedTuple):
    """The options of one `raftbook bench` run: its sizes, the nodes' folder, and a callback for progress.

    `backlog` is how many commands a stopped node misses, and how many orders a snapshot holds.
    `attack_share` scales the worst-case workloads (1 is full size). `largest_book` is the size that a book grows to.
    `trades` is how many trades the history database gets. `database` is a PostgreSQL URL to copy them to, or None
    for SQLite. `observers`, if not 0, adds that many observer nodes to every load. `rounds` is how often each system
    in a comparison runs. `days` is the age of the exchange in age.py.
    """

    folder: Path
    announce: Callable[[str], None]
    seconds: float = 10.0
    repetitions: int = 5
    runs: int = 1
    resting_orders: int = 100_000
    backlog: int = 100_000
    attack_share: float = 1.0
    largest_book: int = 1_000_000
    subscribers: int = 1_000
    orders_per_s: int = 2_000
    interval_ms: int | None = None
    observers: int = 0
    trades: int = 1_000_000
    database: str | None = None
    against_matching_engine: bool = False
    days: int = 365
    rounds: int = 5
    shortest_round_s: float = 5.0
    participants: int = 100

    @property
    def round_s(self) -> float:
        """Returns `seconds` / `rounds`, but at least `shortest_round_s`: a shorter round would only measure a burst."""
        return max(self.shortest_round_s, self.seconds / self.rounds)

    @property
    def about_rounds(self) -> str:
        return f"Medians of {self.rounds} rounds. Each has {self.round_s:g} s of load, and lasts until all work is done"

    @property
    def warm_up_s(self) -> float:
        return min(2.0, self.seconds / 4)


QUICK: Final = {
    "seconds": 1.0,
    "repetitions": 2,
    "resting_orders": 10_000,
    "backlog": 5_000,
    "attack_share": 0.01,
    "largest_book": 4_000,
    "subscribers": 40,
    "orders_per_s": 300,
    "trades": 20_000,
    "days": 2,
    "participants": 10,
    "rounds": 2,
    "shortest_round_s": 1.0,
}


class Measurement(NamedTuple):
    """One result: its `figures` (named with their units), and a description of `how` they were measured.

    Measurements of one `group` are shown together, each under its `kind`. After several runs the figures are medians,
    and `spread` maps each name to (lowest, highest). `ratios` maps the name of each quotient to the names of its
    (numerator, denominator).
    """

    name: str
    how: str
    figures: dict[str, float]
    group: str = ""
    kind: str = ""
    times_s: Sequence[float] = ()
    spread: Mapping[str, tuple[float, float]] = _NO_SPREAD
    ratios: Mapping[str, tuple[str, str]] = _NO_RATIOS

    def to_json(self) -> dict[str, Any]:
        document: dict[str, Any] = {"name": self.name, "how": self.how, "figures": self.figures}
        if self.spread:
            document["spread"] = {name: {"least": low, "most": high} for name, (low, high) in self.spread.items()}
        if self.times_s:
            document["latencies_us_hdrhistogram"] = encoded_histogram(self.times_s)
        return document


def medians(runs: Sequence[Sequence[Measurement]]) -> list[Measurement]:
    """Merges several runs of the same measurements into one list of medians."""
    return [_median(alike) if len(alike) > 1 else alike[0] for alike in zip(*runs, strict=True)]


def _median(alike: Sequence[Measurement]) -> Measurement:
    values = {name: [one.figures[name] for one in alike] for name in alike[0].figures}
    figures = {name: round(statistics.median(found), 3) for name, found in values.items()}
    return alike[0]._replace(
        figures=with_ratios(figures, alike[0].ratios),
        spread={name: (min(found), max(found)) for name, found in values.items()},
        times_s=[time_s for one in alike for time_s in one.times_s],
    )


def over_rounds(
    name: str, how: str, rounds: Sequence[Mapping[str, float]], ratios: Mapping[str, tuple[str, str]] = _NO_RATIOS
) -> Measurement:
    """Merges rounds into one Measurement with each figure's median and range. Ratios are computed from the medians."""
    return _median([Measurement(name, how, with_ratios(one, ratios), ratios=ratios) for one in rounds])


def with_ratios(figures: Mapping[str, float], ratios: Mapping[str, tuple[str, str]]) -> dict[str, float]:
    """Returns the figures plus their ratios. Operands are first rounded as printed, so that a reader can check them."""
    found = dict(figures)
    for name, (ours, theirs) in ratios.items():
        found[ours], found[theirs] = three_digits(found[ours]), three_digits(found[theirs])
        found[name] = round(found[ours] / found[theirs], 2)
    return found


def three_digits(value: float) -> float:
    rounded = float(f"{value:.3g}")
    return int(rounded) if rounded >= 100 else rounded


def percentile(values: Sequence[float], share: float) -> float:
    """The smallest value that at least `share` (0 to 1) of all values do not exceed."""
    if not values:
        raise BenchmarkFailedError("nothing was answered during the measurement; try again with more --seconds")
    return sorted(values)[max(0, math.ceil(share * len(values)) - 1)]


def milliseconds(time_s: float) -> float:
    return round(1e3 * time_s, 3)


def percentiles(times_s: Sequence[float], prefix: str = "") -> dict[str, float]:
    shares = {"p50_ms": 0.5, "p99_ms": 0.99, "p99_9_ms": 0.999, "max_ms": 1.0}
    return {f"{prefix}{name}": milliseconds(percentile(times_s, share)) for name, share in shares.items()}


def encoded_histogram(times_s: Sequence[float]) -> str:
    """Encodes the times, in microseconds, in HdrHistogram's standard base64 format."""
    try:
        from hdrh.histogram import HdrHistogram  # noqa: PLC0415 (it is optional)
    except ImportError as error:
        raise BenchmarkFailedError("HdrHistogram is not installed; run: pip install hdrhistogram") from error
    histogram = HdrHistogram(1, _LONGEST_US, 3)
    for time_us, times in Counter(min(max(1, round(1e6 * time_s)), _LONGEST_US) for time_s in times_s).items():
        histogram.record_value(time_us, times)
    return bytes(histogram.encode()).decode("ascii")


def describe_machine(folder: Path) -> dict[str, Any]:
    """Describes this machine, including how long the disk of `folder` takes to store 4 KiB."""
    times_s = []
    with (folder / "sync_probe").open("wb", buffering=0) as file:
        for _ in range(_SYNCS):
            began_at = time.perf_counter()
            file.write(bytes(4096))
            os.fdatasync(file.fileno())
            times_s.append(time.perf_counter() - began_at)
    return {
        "raftbook": __version__,
        "engine": "compiled" if is_compiled() else "interpreted",
        "python": f"{platform.python_implementation()} {platform.python_version()}",
        "system": f"{platform.system()} {platform.release()} {platform.machine()}",
        "cores": len(os.sched_getaffinity(0)),
        "load_average_1_minute": round(os.getloadavg()[0], 2),
        "fdatasync_p50_ms": milliseconds(percentile(times_s, 0.5)),
    }


BATCH: Final = 100
"""The number of commands per log entry."""
SEED: Final = 1
SYMBOL: Final = "ACME"
ACCOUNTS: Final = tuple(f"account-{number}" for number in range(4))
LEVELS: Final = 500
"""The number of price levels of resting orders, on each side."""


def limit(number: int, side: Side, price: int, quantity: int = 1, account: str = "maker", **changes: Any) -> NewOrder:
    """Returns a limit order with the client order id `order-NUMBER`."""
    name, gtc = f"order-{number}", TimeInForce.GTC
    order = NewOrder(SYMBOL, account, name, side, OrderType.LIMIT, gtc, Number(price, 0), Number(quantity, 0))
    return order._replace(**changes) if changes else order


def market(number: int, side: Side, quantity: int, account: str = "taker", **changes: Any) -> NewOrder:
    order = limit(number, side, 1, quantity, account, order_type=OrderType.MARKET, time_in_force=TimeInForce.IOC)
    return order._replace(price=None, **changes)


def cancel(order: NewOrder) -> CancelOrder:
    return CancelOrder(order.account, None, order.client_order_id)


def resting_orders(accounts: Sequence[str] = ACCOUNTS, prefix: str = "order-") -> Iterator[NewOrder]:
    """Yields endless orders that trade neither with each other nor with generated flow, whose prices are near 100."""
    for number in count(1):
        side, distance = (Side.BUY, -2_000) if number % 2 else (Side.SELL, 2_000)
        price = Number(10_000 + distance + distance // 2_000 * (number // 2 % LEVELS), 2)
        order = limit(number, side, 0, number % 99 + 1, accounts[number % len(accounts)])
        yield order._replace(client_order_id=f"{prefix}{number}", price=price)
