"""The engine and its oracle side by side: every entry goes to both, and whatever they say or hold must be the same.

Once they write a tape, a mirror follows it.
"""

from collections import Counter
from hashlib import blake2b
from itertools import count, zip_longest
from typing import TYPE_CHECKING

from msgspec.structs import replace

from raftbook.engine import Entry, EventKind, Exchange, OrderEvent, OrderType, Rejection, Run, Trade, TradeBroken
from raftbook.extras.simulator.oracle.naive_exchange import NaiveExchange
from raftbook.extras.simulator.world.replay import followed
from raftbook.tape.records import decode_books, decode_tape, encode_books
from raftbook.vocabulary import decode_entry, encode_entry, encode_events, split_entry
from raftbook.vocabulary.commands import DivisibleEntry
from raftbook.vocabulary.types import MAX_INTEGER, MOST_KEYS, WORK_LEVEL
from tests.engine.dense_flow import ACCOUNTS
from tests.engine.determinism import raw_entry

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from raftbook.engine import Command, Event, Execution, OrderState
    from raftbook.vocabulary.execution import EntryResult
    from raftbook.vocabulary.types import WorkLimits

ORIGIN = "n1.1"
LIMITS = {"open orders": "in all instruments", "tips": "would hold", "looks": "search the book"}


class SideBySide:
    """`reached` counts the events by kind, reason and what is special about their order.

    So a test knows what it has seen. With `through_bytes`, the commands of `apply` are encoded as a log has them.
    With `limits`, its entries are divisible, and it repeats each one until all its commands are executed.
    """

    def __init__(
        self,
        closed_orders_kept: int,
        most_keys: int = MOST_KEYS,
        *,
        through_bytes: bool = False,
        limits: WorkLimits | None = None,
    ) -> None:
        self.limits = limits
        self.through_bytes = through_bytes
        self.exchange = Exchange(closed_orders_kept=closed_orders_kept, most_keys=most_keys)
        self.naive = NaiveExchange(closed_orders_kept, most_keys)
        if limits is not None:
            self.naive.work_limits = self.exchange.work_limits = limits
        self.mirror = None
        self._public_terms = {}
        self.next_sequence = 1
        self.reached: Counter[str] = Counter()
        self.digest = blake2b(digest_size=32)
        self.refusals: list[Rejection] = []
        """Those of the last entry, with the engine's words."""
        self._told: dict[int, OrderState] = {}

    @property
    def live_orders(self) -> list[OrderState]:
        """Each as its last event had it, which is enough to draw commands that name it."""
        return [self._told[order.order_id] for order in self.naive.live()]

    def apply(self, timestamp: int, commands: Iterable[Command] = ()) -> list[Execution]:
        """The next entry, with these commands or for the sake of its time alone."""
        commands = tuple(commands)
        runs = (Run(ORIGIN, self.next_sequence, commands),) if commands else ()
        raw = raw_entry(timestamp, self.next_sequence, commands) if self.through_bytes else None
        self.next_sequence += len(commands)
        if self.limits is None:
            return self._execute(raw or Entry(timestamp, runs))
        entry = DivisibleEntry(timestamp, runs) if raw is None else encode_entry(*split_entry(raw), is_divisible=True)
        executions = self._execute(entry)
        while self.exchange.watermarks.get(ORIGIN, 0) < self.next_sequence - 1:
            self.reached["entry was cut"] += 1
            executions += self._execute(entry)
        self.reached["book is behind"] += sum(book.is_behind for book in self.naive.books.values())
        self.reached["order is ending"] += sum(self.naive.why_ending(order) is not None for order in self.naive.live())
        return executions

    def _execute(self, entry: Entry | bytes) -> list[Execution]:
        if isinstance(entry, Entry):
            return self.apply_entry(entry)
        return self._compare(self.exchange.execute(self.exchange.log_index + 1, entry), decode_entry(entry))

    def apply_entry(self, entry: Entry) -> list[Execution]:
        return self._compare(self.exchange.execute_entry(self.exchange.log_index + 1, entry), entry)

    def _compare(self, of_engine: EntryResult, entry: Entry) -> list[Execution]:
        counts_looks = self.naive.feature_level >= WORK_LEVEL
        executions = without_words(of_engine)
        expected = self.naive.apply(self.exchange.log_index, entry)
        assert executions == expected, difference(executions, expected)
        # The encoding tells apart what Python holds to be equal, as 1 and True.
        encoded = encode_events(_events(executions))
        assert encoded == encode_events(_events(expected)), "the same events are encoded otherwise"
        if counts_looks:
            _assert_equal("looks", self.exchange.registry.looks, self.naive.looks)
        self._assert_equal_usage()
        self.digest.update(encoded)
        self._count(executions)
        self.refusals = [event for event in _events(of_engine) if isinstance(event, Rejection)]
        self.reached.update(_limits_met(of_engine))
        if of_engine.tape != self.naive.tape_bytes():
            _assert_equal("tape", *(decode_tape(tape or b"\x90") for tape in (of_engine.tape, self.naive.tape_bytes())))
            raise AssertionError("the same tape is encoded otherwise")
        for event in (event for execution in of_engine for event in execution.events):
            if isinstance(event, Trade | TradeBroken):
                terms = event.symbol, event.price, event.quantity
                if self._public_terms.setdefault(event.trade_id, terms) != terms:
                    self.mirror = None  # The flow has made up terms, which no node does. A mirror would rightly object.
        self.mirror = followed(self.mirror, self.exchange, of_engine)
        return executions

    def _count(self, executions: Sequence[Execution]) -> None:
        for *before, last in (execution.events for execution in executions if execution.events):
            if last.kind is EventKind.LEVEL_RAISED:
                self.reached.update(f"raise_level: {name}" for event in before for name in names_of(event))
        for event in _events(executions):
            self.reached.update(names_of(event))
            if isinstance(event, OrderEvent):
                self._told[event.order.order_id] = event.order

    def _assert_equal_usage(self) -> None:
        for account in ACCOUNTS:
            _assert_equal("usage", self.exchange.usage(account), self.naive.usage(account))

    def assert_equal_state(self) -> None:
        exchange, naive = self.exchange, self.naive
        books = naive.books
        _assert_equal("log index", exchange.log_index, naive.log_index)
        _assert_equal("time", exchange.time, naive.time)
        due = exchange.next_expiry  # It has passed if a session waits to be forgotten (rule 42).
        _assert_equal("next expiry", None if due is None else max(due, exchange.time), naive.next_expiry)
        _assert_equal("instruments", [*exchange.instruments.values()], [book.instrument for book in books.values()])
        _assert_equal("statuses", exchange.statuses, {symbol: book.status for symbol, book in books.items()})
        for symbol, book in books.items():
            _assert_equal(f"book of {symbol}", exchange.level3(symbol), book.level3())
            _assert_equal(f"depth of {symbol}", exchange.depth(symbol), book.depth())
            for stop in book.untriggered:
                price = None if stop.trailing_since is None else min(book.trigger_price(stop), MAX_INTEGER)
                price = None if book.last_price is None else price
                _assert_equal(f"trigger price of {stop.state()}", exchange.trigger_price(stop.order_id), price)
        _assert_equal("open orders", exchange.orders(open_only=True), naive.all_orders(open_only=True))
        _assert_equal("API keys", [*exchange.api_keys.records.values()], naive.keys.keys)
        _assert_equal("feature level", exchange.feature_level, naive.feature_level)
        _assert_equal("nodes", [*exchange.nodes.values()], naive.nodes.nodes)
        _assert_equal("old invitations", [*exchange.old_invitations.items()], naive.nodes.old_invitations)
        _assert_equal("assets", [tuple(asset) for asset in exchange.assets.values()], [*naive.money.assets.items()])
        _assert_equal("balances", exchange.balances(), naive.money.told_balances())
        _assert_equal("holds", sorted(exchange.holds()), sorted(naive.money.holds))
        positions = [
            contract.told_position(account, books[symbol].last_price)
            for symbol, contract in naive.money.contracts.items()
            for account in contract.positions
        ]
        _assert_equal("positions", exchange.positions(), sorted(positions))
        _assert_equal("adjustments", exchange.adjustments.records, naive.adjustments.records)
        _assert_equal("accounts", exchange.accounts, naive.accounts)
        _assert_equal("orders", exchange.orders(open_only=False), naive.all_orders(open_only=False))
        assert_equal_sessions(exchange, naive)
        if self.mirror is not None:
            both = (encode_books(one, exchange.feature_level) for one in (exchange, self.mirror.exchange))
            _assert_equal("mirror", *map(decode_books, both))

    def restore(self) -> None:
        """Goes on with an exchange that was restored from a snapshot of this one."""
        snapshot = self.exchange.to_snapshot()
        books, self.exchange = self.exchange.books, Exchange.from_snapshot(snapshot)
        self.exchange.work_limits = self.naive.work_limits
        self.exchange.feature_level = self.naive.feature_level
        for symbol, book in books.items():
            self.exchange.books[symbol].trades = book.trades  # A state machine's snapshot has them.
        _assert_equal("snapshot of the restored exchange", self.exchange.to_snapshot(), snapshot)
        self._assert_equal_usage()


def assert_equal_sessions(exchange: Exchange, naive: NaiveExchange) -> None:
    """All that an interface can read of them."""
    _assert_equal("sessions", exchange.sessions.records(), [one.record for one in naive.sessions.sessions])
    for expected in naive.sessions.sessions:
        record = expected.record
        session = exchange.sessions.get(record.session_id)
        outbox = session.outbox
        reports = [replace(outbox.report(number), detail=None) for number in range(outbox.first, outbox.end)]
        _assert_equal(f"reports of {record}", reports, expected.reports[expected.dropped :])
        _assert_equal(
            f"names of {record}", dict(session.names.items()), {one.name: one.order.order_id for one in expected.names}
        )
        current = {one.order.order_id: one.name for one in expected.names if one.is_current}
        _assert_equal(f"current names of {record}", dict(session.current.items()), current)
        numbered = dict(expected.numbered)
        if record.sends_reports:
            numbered |= dict(zip(range(record.mark_number, expected.limit), count(record.mark_report)))
        lowest = 1 + max((number for number, report in numbered.items() if report <= expected.dropped), default=0)
        _assert_equal(f"first resendable number of {record}", outbox.first_resendable, lowest)
        for asked in {lowest, *(number + step for number in numbered if number > lowest for step in (-1, 0, 1))}:
            following = next((pair for pair in numbered.items() if pair[0] >= asked), None)
            _assert_equal(f"report from {asked} on of {record}", outbox.numbered_from(asked), following)


def without_words(executions: Iterable[Execution]) -> list[Execution]:
    """The engine explains its refusals in words; the oracle does not."""
    return [
        execution.replaced(
            events=tuple(
                replace(event, detail=None) if isinstance(event, Rejection) else event for event in execution.events
            )
        )
        if not execution.accepted
        else execution
        for execution in executions
    ]


def difference(executions: Sequence[Execution], expected: Sequence[Execution]) -> str:
    """The first event, or execution, that the engine and the oracle do not agree on."""
    for kind, engines, oracles in (
        ("event", _events(executions), _events(expected)),
        ("execution", executions, expected),
    ):
        for number, (engine, oracle) in enumerate(zip_longest(engines, oracles)):
            if engine != oracle:
                return f"{kind} {number} differs\nengine: {engine}\noracle: {oracle}"
    return "no difference"


def names_of(event: Event) -> list[str]:
    """Those under which it is counted."""
    kind, reason = event.kind.label, getattr(event, "reason", None)
    names = [kind] if reason is None else [kind, f"{kind}: {reason}"]
    if isinstance(event, OrderEvent):
        names += [f"{names[-1]}, {trait}" for trait in _traits(event.order)]
    if isinstance(event, Trade) and event.taker_fee_asset is not None:
        names.append("trade, fee from what is received")
    if kind == "adjustment_made" and event.adjustment.adjustment_type.label == "refund" and not event.duplicate:
        names.append("refund")
    if isinstance(event, OrderEvent | Rejection) and event.duplicate:
        names.append(f"{kind}, duplicate")
    return names


def _limits_met(executions: Iterable[Execution]) -> Iterator[str]:
    """Names the limits of accounts that have refused commands. Only the engine's words tell them from other limits."""
    refusals = [event for event in _events(executions) if isinstance(event, Rejection) and event.detail is not None]
    for refusal in refusals:
        yield from (f"{refusal.kind.label}, {limit}" for limit, words in LIMITS.items() if words in refusal.detail)


def _traits(order: OrderState) -> list[str]:
    names = ("trailing_percent", "trigger", "proceeds", "generation", "label", "peg")
    traits = [name for name in names if getattr(order, name) is not None]
    traits += ["stop with a price"] if order.order_type is OrderType.STOP and order.price is not None else []
    return traits + ([] if order.list_type is None else [order.list_type.label])


def _events(executions: Iterable[Execution]) -> list[Event]:
    return [event for execution in executions for event in execution.events]


def _assert_equal(what: str, engine: object, oracle: object) -> None:
    assert engine == oracle, f"{what} differs\nengine: {engine}\noracle: {oracle}"
