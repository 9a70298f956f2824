"""The exchange in memory, with the methods of the blocking client."""

from collections.abc import Iterable, Iterator, Mapping
from copy import deepcopy
from datetime import timedelta
from decimal import Decimal, InvalidOperation
from fractions import Fraction
from functools import partial
from itertools import islice
from math import isfinite
from os import PathLike
from pathlib import Path
from typing import Any, Final, Self

from msgspec import UNSET

from raftbook.client.blocking.wrapping import Blocking
from raftbook.client.connection import connection_of
from raftbook.client.sending.pipelining import batch_size
from raftbook.client.sync_client import SyncClient
from raftbook.client.values.arguments import (
    CommandLike,
    NumberLike,
    TimeLike,
    checked_commands,
    shortened,
    texts,
    times,
)
from raftbook.client.values.own_ids import AccountLike
from raftbook.client.values.plain_values import plain
from raftbook.cluster.config.cluster import Config
from raftbook.cluster.config.cluster_file import load_config, parse_config
from raftbook.extras.sandbox.memory.link import MemoryClient
from raftbook.extras.sandbox.memory.loop import InlineLoop
from raftbook.extras.sandbox.memory.market import Market
from raftbook.extras.sandbox.memory.service import MemoryService
lazy from raftbook.client.values.documents import Report

START: Final = "2026-01-01T00:00:00Z"
_END_NS: Final = 9 * 10**18
"""The latest allowed time, in the year 2255. Times have 64 bits, and commands must be able to name later ones."""
_NS_PER_S: Final = 10**9
_SHORTEST_STEP_NS: Final = 10**6
_OPTIONAL_TABLES: Final = {
    "cluster": {"name": "in-memory"},
    "nodes": [{"id": "n1", "peer_address": "127.0.0.1:2", "api_address": "127.0.0.1:1"}],
}


class MemoryExchange(SyncClient):
    """An in-memory exchange with the methods of the blocking client. See `raftbook.in_memory`."""

    _runner: InlineLoop
    _original: MemoryClient

    def __init__(
        self,
        config: str | Path | Mapping[str, object] | Config = "spot",
        *,
        start: TimeLike = START,
        traders: bool = False,
        seed: int = 0,
        step_s: float | timedelta | None = None,
        account: str | None = None,
    ) -> None:
        if not isinstance(config, str | PathLike | Mapping | Config):
            raise TypeError(f"config: expected a name such as 'spot', a path, or a dict; got {shortened(config)}")
        if isinstance(config, Mapping):
            config = parse_config(config, file="config", environ={}, defaults=_OPTIONAL_TABLES)
        loaded = config if isinstance(config, Config) else load_config(config, {}, defaults=_OPTIONAL_TABLES)
        start_ns = int(times(start=start)["start"])
        if not 0 < start_ns <= _END_NS:
            raise ValueError(f"start: expected a time between 1970 and 2255; got {shortened(start)}")
        step_ns = None if step_s is None else _nanoseconds("step_s", step_s, _SHORTEST_STEP_NS)
        if step_ns is not None and not traders:
            raise ValueError("step_s: it says how often the traders act; add traders=True, or leave it out")
        loop = InlineLoop()
        service = loop.call(lambda: MemoryService(loaded, start_ns))
        self._market = loop.call(lambda: Market(service, plain(seed), step_ns)) if traders else None
        self._open(loop, service, MemoryClient(service, account=account))

    def _open(self, loop: InlineLoop, service: MemoryService, client: MemoryClient) -> None:
        self._service = service
        if self._market is not None:
            service.after_commands = partial(self._market.refill, service)
        Blocking.__init__(self, loop, client)

    def __getstate__(self) -> dict[str, Any]:
        """Supports `copy.deepcopy` and `pickle`. A copy replays the log, which also rebuilds its history database."""

        def state() -> dict[str, Any]:
            service = self._service
            service.check_whole()
            return vars(self) | {
                "_runner": None,
                "_service": (service.config, service.log_time_now, tuple(service.log)),
                "_market": deepcopy(self._market),
                "_original": self._original.saved(),
            }

        return self._runner.call(state)

    def __setstate__(self, state: dict[str, Any]) -> None:
        vars(self).update(state)
        loop = InlineLoop()
        service = loop.call(lambda: MemoryService(*state["_service"]))
        self._open(loop, service, MemoryClient(service, *state["_original"]))

    def __copy__(self) -> Self:
        """A shallow copy is another client of the same exchange."""
        other = object.__new__(type(self))
        vars(other).update(vars(self))
        return other

    def close(self) -> None:
        """Ends all feeds and sessions, and frees the history database. A second call does nothing."""
        super().close()
        self._service.close()

    def advance(self, seconds: float | timedelta) -> None:
        """Moves the clock of the exchange forward. Orders expire, schedules take their steps, and new candles begin.

        Simulated traders act every `step_s` (see `in_memory`). Without `step_s`, they act less often in a long advance.
        """
        with self._runner.lock:
            until_ns = self.log_time_now + _nanoseconds("seconds", seconds)
            if until_ns > _END_NS:
                raise ValueError(f"seconds: {seconds} would move the clock beyond the year 2255")
            if self._market is not None:
                for step_ns in self._market.steps_between(self.log_time_now, until_ns):
                    self._runner.call(partial(self._pass_time, step_ns))
                    self._runner.call(partial(self._market.step, self._service))
            self._runner.call(partial(self._pass_time, until_ns))

    def _pass_time(self, until_ns: int) -> None:
        if until_ns > self.log_time_now:
            self._runner.pass_time((until_ns - self.log_time_now) / _NS_PER_S)
            self._service.pass_time(until_ns)

    def _after_view(self, wait_s: float) -> None:
        self.advance(wait_s)

    def balance_receipt(self, account: AccountLike = UNSET, *, before: TimeLike | None = None) -> str:
        """Returns a balance receipt, signed with a fixed test key. Without `before`, the clock first advances by 1 ns.

        A receipt covers only what happened before its time, and the latest commands carry the clock's current time.
        """
        if before is None:
            self.advance(1e-9)
            before = self.log_time_now
        return super().balance_receipt(account, before=before)

    def set_price(self, symbol: str, price: NumberLike) -> None:
        """Makes the simulated traders move the price at once, by real trades. The last trade is at `price`.

        Orders on the way are filled, and stops are triggered. Raises ProblemError if the price cannot get there.
        """
        if self._market is None:
            raise ValueError("this exchange has no traders; create one with raftbook.in_memory(traders=True)")
        try:
            number = Decimal(str(plain(price)))
        except InvalidOperation:
            raise ValueError(f"price: expected a number such as 54000; got {shortened(price)}") from None
        self._runner.call(
            partial(self._market.set_price, self._service, texts(symbol=symbol)["symbol"].replace("/", ""), number)
        )

    def pipeline(
        self,
        commands: Iterable[CommandLike],
        *,
        window: int = 4_000,
        batch: int | None = None,
        stall_timeout_s: float = 60.0,  # noqa: ARG002 (nothing stalls)
    ) -> Iterator[tuple[int, Report]]:
        """Submits any number of commands in order, `batch` at a time, and yields their positions and reports."""
        size, unread, position = batch_size(window, batch), iter(checked_commands(commands)), 0
        while some := connection_of(self._original).documents(islice(unread, size)):
            yield from enumerate(self.submit_many(some), position)
            position += len(some)


def _nanoseconds(name: str, given: object, least_ns: int = 0) -> int:
    seconds = given.total_seconds() if isinstance(given, timedelta) else plain(given)
    if isinstance(seconds, bool) or not isinstance(seconds, int | float | Decimal):
        raise TypeError(f"{name}: expected a number or a timedelta; got {shortened(given)}")
    if not isfinite(seconds) or (nanoseconds := Fraction(str(seconds)) * _NS_PER_S) < least_ns:
        raise ValueError(f"{name}: expected {least_ns / _NS_PER_S:g} seconds or more; got {seconds}")
    return round(nanoseconds)


def in_memory(
    config: str | Path | Mapping[str, object] | Config = "spot",
    *,
    start: TimeLike = START,
    traders: bool = False,
    seed: int = 0,
    step_s: float | timedelta | None = None,
    account: str | None = None,
) -> MemoryExchange:
    """Returns a new exchange that needs no process, socket or file. It has the methods of `raftbook.connect()`.

    `config` is the path of a configuration, a dict with its tables, or the name of a built-in one. All that it defines
    is there at once. It needs no `[cluster]` or `[[nodes]]`. The clock begins at `start`, and only `advance` moves it.
    The same calls give the same answers. `account` is filled in where a call names none, as in RaftbookClient.

    With `traders`, the maker and the taker of the sandbox trade too. `seed` chooses the path of their prices.
    With `step_s`, they act at that interval, so the market does not depend on how you move the clock.

    `copy.deepcopy` and `pickle` give an independent exchange with the same future, without open feeds and sessions.

    Raises ConfigError if the configuration is not valid.
    """
    return MemoryExchange(config, start=start, traders=traders, seed=seed, step_s=step_s, account=account)
