"""Compares what one program saw with its promises and with the venue's log. Each check yields its violations."""

from dataclasses import dataclass, field
from itertools import islice, pairwise
from typing import TYPE_CHECKING, Final

from raftbook.cluster.offline import Replay
from raftbook.extras.local_cluster.log_check import with_commands
from raftbook.formats.json import decimal_text
from raftbook.state_machine import StateMachine
from raftbook.vocabulary.commands import NewOrder
from tests.system.chaos.participants import checks
from tests.system.chaos.participants.program import outcome_of
from tests.system.chaos.programs.play import AFTERWARDS, DEEP_SYMBOL, SHOWN_ORDERS, SYMBOL, checksum_of

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator, Sequence

    from raftbook.cluster.offline import LogEntry
    from tests.system.chaos.participants.program import Call, End, Look
    from tests.system.chaos.programs.plans import Program
    from tests.system.chaos.programs.play import Finished, State

BUSY_S: Final = 2.0
"""A busy program may mark a stale book this much later."""


@dataclass
class Seen:
    """All that one program has recorded."""

    calls: list[Call] = field(default_factory=list)
    states: list[State] = field(default_factory=list)
    looks: list[Look] = field(default_factory=list)
    faults: list[End] = field(default_factory=list)
    finished: Finished | None = None


class Truth:
    """The log's side: the book at each of the `wanted` (symbol, sequence), and the place of each accepted order."""

    def __init__(self, entries: Sequence[LogEntry], wanted: Collection[tuple[str, int]]) -> None:
        self.books: dict[tuple[str, int], tuple[int, list[list[int]]]] = {}
        self.orders: dict[tuple[str, str], int] = {}
        """The log index, by account and client order id."""
        replay = Replay(StateMachine(), iter(entries), entries[-1].log_index)
        for entry, executions in replay:
            for command, execution in with_commands(entry, executions):
                if isinstance(command, NewOrder) and execution.accepted:
                    self.orders.setdefault((command.account, command.client_order_id), entry.log_index)
            exchange = replay.state.exchange
            for symbol in {SYMBOL, DEEP_SYMBOL} & exchange.instruments.keys():
                if (name := (symbol, exchange.books[symbol].sequence)) in wanted and name not in self.books:
                    depth = [[(decimal_text(p, 2), str(q)) for p, q in side] for side in exchange.depth(symbol)]
                    self.books[name] = checksum_of(depth), [_first_ids(exchange, symbol, side) for side in (0, 1)]


def _first_ids(exchange, symbol: str, side: int) -> list[int]:
    book = exchange.books[symbol]
    return [order.order_id for order in islice((book.bids, book.asks)[side].orders(SHOWN_ORDERS), SHOWN_ORDERS)]


def violations(program: Program, seen: Seen, truth: Truth) -> Iterator[str]:
    yield from (f"{fault.what}: {fault.reason}" for fault in seen.faults)
    if seen.finished is None:
        yield "no end: it hangs or has crashed; see its log"
    yield from foreign_reports(seen.calls)
    yield from refusals([call for call in seen.calls if program.is_strict or call.step.startswith(AFTERWARDS)])
    yield from passed_fences(seen.calls, truth.orders)
    yield from wrong_states(seen.states, truth.books)
    if found := checks.false_blame(seen.calls):
        yield f"a valid request is blamed: {found}"
    if not any(step.blocks_s for step in program.steps):
        changes = [(call.ended + BUSY_S, index) for call in seen.calls for index in _indexes_of_orders(call)[-1:]]
        if found := checks.false_freshness(seen.looks, changes, ()):
            yield f"false freshness: {found}"


def _indexes_of_orders(call: Call) -> list[int]:
    pairs = zip(call.commands, call.reports, strict=True)
    return [report["log_index"] for one, report in pairs if one["op"] == "new" and outcome_of(report) == "accepted"]


def foreign_reports(calls: Sequence[Call]) -> Iterator[str]:
    """Each report names the order of its own command. The commands of one call run in their order."""
    for call in calls:
        for command, report in zip(call.commands, call.reports, strict=True):
            if order := report and report.get("order"):
                own, told = ((one["account"], one.get("client_order_id")) for one in (command, order))
                if own != told:
                    yield f"a foreign report: {call.step} of {own} got the report of {told}"
        ids = [
            report["order"]["order_id"]
            for report in call.reports
            if outcome_of(report) == "accepted" and report["order"]
        ]
        if ids != sorted(ids):
            yield f"out of order: the orders of one {call.step} have overtaken each other"


def refusals(calls: Sequence[Call]) -> Iterator[str]:
    """All commands are valid, so each report must say `accepted`."""
    for call in calls:
        for report in filter(None, call.reports):
            if outcome_of(report) != "accepted":
                yield f"{call.step} is refused: {outcome_of(report)}"


def passed_fences(calls: Sequence[Call], orders: dict[tuple[str, str], int]) -> Iterator[str]:
    """No order of a canceled call runs after the client's next command."""
    for canceled, fence in pairwise(calls):
        if fence.step == "fence" and outcome_of(fence.reports[0]) == "accepted" and canceled.step != "session":
            indexes = [orders.get((one["account"], one.get("client_order_id")), 0) for one in canceled.commands]
            if late := sum(index > fence.reports[0]["log_index"] for index in indexes):
                yield f"a passed fence: {late} orders of a canceled {canceled.step} ran after cancel_all"


def wrong_states(states: Sequence[State], books: dict[tuple[str, int], tuple[int, list[list[int]]]]) -> Iterator[str]:
    for state in states:
        checksum, order_ids = books.get((state.symbol, state.sequence), (None, None))
        if state.checksum != checksum or state.order_ids not in (None, order_ids):
            yield f"a wrong live book: the venue's {state.symbol} was different at sequence {state.sequence}"
