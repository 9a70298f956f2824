"""Executes a cluster's whole log again, and compares the result with the nodes' states and responses.

The real engine must reproduce the nodes' digests and states, and the responses that clients got. The reference engine
(`NaiveExchange`) must emit the same events, and end with the same books, orders, balances and positions. Both must
write the same public market data (the tape), and a `Mirror` must be able to rebuild the books from it.
"""

from collections import Counter
from collections.abc import Iterable, Mapping
from itertools import zip_longest
from typing import Final, NamedTuple

from msgspec.structs import replace

from raftbook.engine import Event, Exchange, Execution, Rejection
from raftbook.errors import TapeError
from raftbook.extras.simulator.oracle.naive_exchange import NaiveExchange
from raftbook.extras.simulator.world.payments import wrong_payments
from raftbook.extras.simulator.world.settings import ClusterSettings
from raftbook.state_machine import StateMachine
from raftbook.tape.mirror import Mirror
from raftbook.tape.records import encode_books
from raftbook.vocabulary import decode_command, decode_entry
from raftbook.vocabulary.command_bytes import without_stamp
from raftbook.vocabulary.commands import COMMANDS, SESSION_COMMANDS, Entry, LoggedCommand, Run, SessionRequest
from raftbook.vocabulary.events import LevelEvent, TradeBroken
from raftbook.vocabulary.execution import EntryResult
from raftbook.vocabulary.types import NO_ORIGIN, TAPE_LEVEL, TRANSFER_LIMIT_LEVEL

_OPS: Final[dict[type, str]] = {kind: op for op, kind in (*COMMANDS.items(), *SESSION_COMMANDS.items())}
PAUSED_STOPS: Final = "trade_broken: stops are paused"


class InvariantError(AssertionError):
    """An invariant was violated."""


def require(holds: object, message: str) -> None:
    if not holds:
        raise InvariantError(message)


class Decided(NamedTuple):
    """A log entry that was applied. `entry` is None for a leader's no-op, a voter list or a cluster id."""

    term: int
    entry: bytes | None
    voters: tuple[str, ...] | None = None
    cluster_id: str | None = None


def replay(
    log: Mapping[int, Decided],
    digests: Mapping[int, bytes],
    answers: Iterable[Execution],
    states: Mapping[str, StateMachine],
    settings: ClusterSettings,
) -> tuple[Counter[str], Counter[str]]:
    """Replays and checks the log. Returns (counts of commands, counts of events and schedule steps).

    `digests` maps a log index to the nodes' digest there. `states` has each node's final state. The reference engine
    makes this O(log length x orders known).
    """
    state, naive = StateMachine(), NaiveExchange(settings.closed_orders_kept)
    state.exchange = Exchange(closed_orders_kept=settings.closed_orders_kept)
    executions: dict[tuple[str, int], Execution] = {}
    commands: Counter[str] = Counter()
    events: Counter[str] = Counter()
    paid: list[tuple[Event, ...]] = []
    mirror: Mirror | None = None
    for index, (_, raw_entry, voters, cluster_id) in sorted(log.items()):
        if raw_entry is None:
            state.advance(index, voters, cluster_id)
            continue
        entry = decode_entry(raw_entry)
        applied = state.apply(index, raw_entry)
        executed = Entry(0, ()) if entry is None else _executed_part(entry, applied)
        commands.update(op for run in executed.runs for command in run.commands for op in _ops_of(command))
        expected = [] if entry is None else naive.apply(index, entry)
        for seen, serial in zip_longest(applied, expected):
            if seen is None or _without_words(seen) != serial:
                raise InvariantError(f"serial execution has another result at {index}\nseen: {seen}\nserial: {serial}")
            executions[seen.origin, seen.sequence] = seen
            if state.exchange.feature_level >= TRANSFER_LIMIT_LEVEL:
                paid.append(seen.events)
            events.update(map(_name, seen.events))
            broken = [naive.books[one.symbol] for one in seen.events if isinstance(one, TradeBroken)]
            events.update(PAUSED_STOPS for book in broken if any(stop.is_paused for stop in book.untriggered))
        require(entry is None or applied.tape == naive.tape_bytes(), f"serial execution has another tape at {index}")
        mirror = followed(mirror, state.exchange, applied)
        same = digests.get(index, state.chain_digest) == state.chain_digest
        require(same, f"the nodes had another digest at {index} than the log gives")
    for fault in wrong_payments(paid):
        raise InvariantError(fault)
    for answer in answers:
        result = executions.get((answer.origin, answer.sequence))
        if answer != result:
            raise InvariantError(f"a client was told something else than the log says\ntold: {answer}\nlog: {result}")
    snapshot = state.to_snapshot()
    for node_id, other in states.items():
        require(other.to_snapshot() == snapshot, f"{node_id} has another state than the log gives")
    _compare(state.exchange, naive)
    require(mirror is None or encode_books(state.exchange) in mirror.signed_forms(), "a mirror has other books")
    events.update({f"step: {step.name.lower()}": count for step, count in naive.steps_taken.items()})
    return commands, events


def _executed_part(entry: Entry, result: EntryResult) -> Entry:
    """Returns the entry without the commands that were not executed."""
    logged = {
        (run.origin, sequence): command
        for run in entry.runs
        for sequence, command in enumerate(run.commands, run.first_sequence)
    }
    runs = [
        Run(run.origin, run.first_sequence, tuple(logged[run.origin, run.first_sequence + n] for n in range(run.count)))
        for run in result.runs
        if run.origin != NO_ORIGIN
    ]
    return Entry(entry.timestamp, tuple(runs))


def _ops_of(logged: LoggedCommand) -> list[str]:
    command = without_stamp(logged)
    inner = _ops_of(decode_command(command.command)) if isinstance(command, SessionRequest) else []
    return [_OPS.get(type(command), "malformed"), *inner]


def followed(mirror: Mirror | None, exchange: Exchange, result: EntryResult) -> Mirror | None:
    """Applies an entry's market data to the book replica `mirror`. Returns it, or a new one once such data begins."""
    try:
        if mirror is None and exchange.feature_level >= TAPE_LEVEL:
            return Mirror(encode_books(exchange), exchange.log_index, exchange.time)
        if mirror is not None and result.tape:
            mirror.apply(result.log_index, result.timestamp, result.tape)
    except TapeError as error:
        raise InvariantError(f"a mirror raises a false alarm: {error}") from error
    return mirror


def _without_words(execution: Execution) -> Execution:
    """Returns the execution without the `detail` text of refusals, since the reference engine writes none."""
    events = (replace(event, detail=None) if isinstance(event, Rejection) else event for event in execution.events)
    return execution.replaced(events=tuple(events))


def _name(event: Event) -> str:
    reason = getattr(event, "reason", None)
    if isinstance(event, LevelEvent):
        return f"{event.kind.label}: {event.level}"
    return event.kind.label if reason is None else f"{event.kind.label}: {reason}"


def _compare(exchange: Exchange, naive: NaiveExchange) -> None:
    instruments = {symbol: book.instrument for symbol, book in naive.books.items()}
    require(exchange.instruments == instruments, "serial execution ends with other instruments")
    for symbol, book in naive.books.items():
        require(exchange.statuses[symbol] is book.status, f"serial execution ends with {symbol} {book.status.label}")
        require(exchange.level3(symbol) == book.level3(), f"serial execution ends with another book of {symbol}")
    orders = naive.all_orders(open_only=False)
    require(exchange.orders(open_only=False) == orders, "serial execution ends with other orders")
    for account in sorted({*exchange.registry.accounts, *exchange.registry.limits.own}):
        require(exchange.usage(account) == naive.usage(account), "serial execution ends with other limits or usage")
    require(exchange.balances() == naive.money.told_balances(), "serial execution ends with other balances")
    require(sorted(exchange.holds()) == sorted(naive.money.holds), "serial execution ends with other holds")
    require(sorted(exchange.positions()) == naive.money.told_positions(), "serial execution ends with other positions")
    require(exchange.adjustments.records == naive.adjustments.records, "serial execution ends with other adjustments")
