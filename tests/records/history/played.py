"""A market that was played, and what its history must be: told by the exchange itself, and not by its events' bytes."""

from typing import TYPE_CHECKING, NamedTuple

from raftbook.engine.exchange import Exchange
from raftbook.extras.simulator.workload import OrderFlow
from raftbook.records.history.money.terms import TermsCache, look_up_terms
from raftbook.records.history.selection import items_of
from raftbook.vocabulary.commands import Entry, Run
from raftbook.vocabulary.events import OrderState, Trade
from raftbook.vocabulary.types import LIVE_STATUSES, NEWEST_LEVEL

if TYPE_CHECKING:
    from raftbook.vocabulary.execution import EntryResult

SYMBOLS = ("ACME", "BETA")
ACCOUNTS = ("alice", "bob", "carol", "dave")
START_NS = 1_700_000_000_000_000_000


class Ended(NamedTuple):
    log_index: int
    accepted_at: int
    order: OrderState


class Played:
    """`told` has what each entry led to; `trades` and `ended` what must be found in it, in log order."""

    def __init__(self, seed: int, entries: int, *, step_ns: int = 7_000_000_000, backed=(), flow=None) -> None:
        self.exchange = Exchange(feature_level=NEWEST_LEVEL) if backed or flow else Exchange()
        self._flow = flow or OrderFlow(
            seed, SYMBOLS, ACCOUNTS, exotic_share=0.4, clock=lambda: self._time, backed=backed
        )
        self._time = START_NS
        self._step_ns = step_ns
        self.live: dict[int, int] = {}
        """When each order that has not ended was accepted."""
        self._executed = 0
        self.told: dict[int, EntryResult] = {}
        self.trades: list[Trade] = []
        self.ended: list[Ended] = []
        self.balances: dict[int, list] = {}
        """After each entry."""
        self._apply(self._flow.instruments())
        self.play(entries)

    @property
    def index(self) -> int:
        return self.exchange.log_index

    @property
    def time(self) -> int:
        return self.exchange.time

    @property
    def terms(self) -> TermsCache:
        return TermsCache(lambda symbols: look_up_terms(symbols, self.exchange.instruments, self.exchange.assets))

    def items(self, up_to: int | None = None, *, after: int = 0) -> list[bytes]:
        told = [self.told[index] for index in range(after + 1, (up_to or self.index) + 1)]
        return [item for one in told for item in items_of(one.events, one.event_count, one.filled, one.filled_count)]

    def play(self, entries: int) -> None:
        for number in range(entries):
            self._apply([next(self._flow) for _ in range(1 + number % 5)])

    def _apply(self, commands) -> None:
        exchange, index = self.exchange, self.index + 1
        before = exchange.registry.last_order_id
        self._time += self._step_ns
        run = Run("n1", self._executed + 1, tuple(commands))
        self._executed += len(commands)
        executions = self.told[index] = exchange.execute_entry(index, Entry(self._time, (run,)))
        self.balances[index] = exchange.balances()
        self.live |= dict.fromkeys(range(before + 1, exchange.registry.last_order_id + 1), self._time)
        self.trades += [event for one in executions for event in one.events if isinstance(event, Trade)]
        ended = [order_id for order_id in self.live if exchange.order(order_id).status not in LIVE_STATUSES]
        self.ended += [Ended(index, self.live.pop(order_id), exchange.order(order_id)) for order_id in ended]
