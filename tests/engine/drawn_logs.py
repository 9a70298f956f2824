"""Draws the logs of the newest feature level. `pytest --rewrite` keeps them in golden/ until that level is released."""

from random import Random
from typing import TYPE_CHECKING

from raftbook.engine import ClearBook, CorrectQuestion, RaiseLevel
from raftbook.extras.simulator.ledger_workload import LedgerFlow
from raftbook.vocabulary import encode_entry, split_entry
from raftbook.vocabulary.commands import OF_MONEY, WaiveReferences
from raftbook.vocabulary.types import CLOSED_ORDERS_KEPT, NEWEST_LEVEL
from tests.engine.adjustment_flow import AdjustmentFlow
from tests.engine.dense_flow import SYMBOLS
from tests.engine.determinism import ORIGIN, Log, raw_entry, state_machine
from tests.engine.exit_flow import ExitFlow
from tests.engine.limit_flow import LimitFlow
from tests.engine.list_flow import ListFlow, ListMoneyFlow
from tests.engine.node_flow import NodeFlow
from tests.engine.script_commands import parse_command
from tests.engine.session_flow import SessionFlow
from tests.engine.stamp_flow import StampFlow
from tests.engine.venue_flow import VenueFlow

if TYPE_CHECKING:
    from collections.abc import Sequence

    from raftbook.vocabulary.commands import LoggedCommand

COMMANDS = 400


class Writer:
    """Writes a log as a leader does: it repeats an entry that was cut, and adds empty ones while work is left."""

    def __init__(self, closed_orders_kept: int, now: int, level: int = NEWEST_LEVEL) -> None:
        self._closed_orders_kept = closed_orders_kept
        self._machine = state_machine(closed_orders_kept)
        self._raw_entries: list[bytes] = []
        self.exchange = self._machine.exchange
        self.count = 0
        self.write(now, [RaiseLevel(level)], is_divisible=False)

    def write(self, now: int, commands: Sequence[LoggedCommand], *, is_divisible: bool = True) -> None:
        raw = encode_entry(*split_entry(raw_entry(now, self.count + 1, commands)), is_divisible=is_divisible)
        self.count += len(commands)
        self._apply(raw)
        while self.exchange.watermarks.get(ORIGIN, 0) < self.count:
            self._apply(raw)

    def finish_work(self, now: int) -> None:
        while (due := self.exchange.next_expiry) is not None and due <= now:
            self.write(now, ())

    def _apply(self, raw: bytes) -> None:
        self._raw_entries.append(raw)
        self._machine.apply(len(self._raw_entries), raw)

    def log(self, subject: str) -> Log:
        return Log(f"level-{NEWEST_LEVEL}-{subject}", self._closed_orders_kept, tuple(self._raw_entries))


def sessions_log() -> Log:
    """Lists, money and nodes. Most orders come through sessions."""
    flow, money = ListFlow(Random(1)), ListMoneyFlow(Random(1), 0.15, 1)
    sessions, nodes = SessionFlow(Random(1)), NodeFlow(Random(1), share=0.2)
    now = flow.first_moment
    writer = Writer(flow.closed_orders_kept, now)
    writer.write(now, (*money.begin(flow.instruments()), *sessions.begin()))
    exchange = writer.exchange
    while writer.count < 2 * COMMANDS:
        now += flow.elapsed(now) + sessions.elapsed()
        commands = (*money.ordered(flow.commands(now, exchange.orders(), exchange.statuses)), *money.commands(now))
        writer.write(now, (*sessions.around(now, commands, exchange.sessions), *nodes.commands(now)))
    return writer.log("sessions")


def venue_log() -> Log:
    """Schedules and contracts."""
    flow = VenueFlow(Random(1), NEWEST_LEVEL)
    writer = Writer(flow.closed_orders_kept, flow.first_moment)
    writer.write(flow.first_moment, (*flow.begin(), ClearBook("NONE")))
    while writer.count < COMMANDS:
        now = flow.next_time(writer.exchange)
        writer.write(now, flow.next_commands(now, writer.exchange))
    return writer.log("venue")


def work_log() -> Log:
    """A large sweep, a cascade of stops and the block of an account, with other orders right after each of them."""
    writer = Writer(CLOSED_ORDERS_KEPT, 1)
    for lines in (
        ["instrument ACME price_decimals=0 quantity_decimals=0 tick_size=1 lot_size=1"],
        [f"maker{number % 2} buy 100 ACME @ {100 - number % 5} display=1 id=m{number}" for number in range(70)],
        [f"holder sell 1 ACME stop=99 id=s{number}" for number in range(1_200)],
        ["seller sell 4200 ACME @ 90 id=sweep", "buyer buy 5 ACME @ 101 id=b1"],
        [f"quoter sell 1 ACME @ {200 + number % 7} id=q{number}" for number in range(2_600)],
        ["block quoter", "buyer buy 5 ACME @ 200 id=b2"],
    ):
        writer.write(1, [parse_command(line) for line in lines])
        writer.finish_work(1)
    return writer.log("work")


def limits_log() -> Log:
    """Small limits of accounts, and the icebergs and searches that meet them."""
    flow, money, limits = ListFlow(Random(1)), ListMoneyFlow(Random(1), 0.05, 1), LimitFlow(Random(1), share=0.8)
    now = flow.first_moment
    writer = Writer(flow.closed_orders_kept, now)
    writer.write(now, money.begin(flow.instruments()))
    exchange = writer.exchange
    while writer.count < 2 * COMMANDS:
        now += flow.elapsed(now) + limits.elapsed(now)
        commands = (*flow.commands(now, exchange.orders(), exchange.statuses), *money.commands(now))
        writer.write(now, (*commands, *limits.commands(now, exchange)))
    return writer.log("limits")


def adjustments_log() -> Log:
    """Questions, corrections, dividends and limits on positions. Most orders come through sessions."""
    flow, money = ListFlow(Random(1)), ListMoneyFlow(Random(1), 0.05, 1)
    sessions, adjustments = SessionFlow(Random(1)), AdjustmentFlow(Random(1))
    now = flow.first_moment
    writer = Writer(flow.closed_orders_kept, now)
    writer.write(now, (*money.begin(flow.instruments()), *sessions.begin()))
    exchange = writer.exchange
    while writer.count < 2 * COMMANDS:
        now += flow.elapsed(now) + adjustments.elapsed()
        live = [order for order in exchange.orders() if order.symbol in SYMBOLS]
        commands = flow.commands(now, live, {symbol: exchange.statuses[symbol] for symbol in SYMBOLS})
        writer.write(now, sessions.around(now, (*commands, *adjustments.commands(exchange)), exchange.sessions))
    rare = """
        asset EUR decimals=2
        question CUP answers ANN BEN quote=EUR
        yuri deposits 20 EUR ref=d
        zoe deposits 20 EUR ref=d
        yuri buy 2 CUP-ANN @ 0.40 id=y
        zoe sell 2 CUP-ANN @ 0.40 id=z
        question CUP won_by BEN
    """
    writer.write(now, [parse_command(line) for line in rare.strip().splitlines()])
    writer.write(now, [CorrectQuestion("CUP", "a recount", "ANN")])
    return writer.log("adjustments")


def upgrade_log() -> Log:
    """Leaves level 5 with expired orders, with orders that a block has left over, and in a cascade of stops."""
    writer = Writer(CLOSED_ORDERS_KEPT, 1, level=5)
    for lines in (
        ["instrument ACME price_decimals=0 quantity_decimals=0 tick_size=1 lot_size=1", "maker buy 999 ACME @ 99 id=m"],
        [f"holder sell 1 ACME stop=99 id=s{number}" for number in range(600)],
        [f"quoter sell 1 ACME @ 200 id=q{number}" for number in range(1_010)],
        [f"timer sell 1 ACME @ 201 gtd expire=2 id=t{number}" for number in range(1_010)],
        ["seller sell 1 ACME @ 99 id=first"],
    ):
        writer.write(1, [parse_command(line) for line in lines])
    # The start of the next entry has room only for expiries, so the other work is still there for the command.
    writer.write(2, [parse_command("block quoter"), RaiseLevel(NEWEST_LEVEL)], is_divisible=False)
    return writer.log("upgrade")


def stamps_log() -> Log:
    """Stamped commands and their copies."""
    flow, stamps = ListFlow(Random(1)), StampFlow(Random(1))
    now = flow.first_moment
    writer = Writer(flow.closed_orders_kept, now)
    writer.write(now, flow.instruments())
    while writer.count < COMMANDS:
        now += stamps.elapsed(now)
        writer.write(now, stamps.around(now, flow.commands(now, writer.exchange.orders(), writer.exchange.statuses)))
    return writer.log("stamps")


def exits_log(subject: str, closed_orders_kept: int) -> Log:
    """Brackets that are filled in part, and replaces with ids. A short memory fills the table of closed orders."""
    flow = ExitFlow(Random(closed_orders_kept))
    writer = Writer(closed_orders_kept, flow.now)
    writer.write(flow.now, flow.begin())
    while writer.count < 3 * COMMANDS:
        commands = flow.commands(writer.exchange)
        writer.write(flow.now, commands)
    return writer.log(subject)


def ledger_log() -> Log:
    """Payments, lists and holds, with a table so small that it forgets. Each search covers all, and finds nothing."""
    flow, now = LedgerFlow(Random(1), "ann"), 1
    writer = Writer(1, now)
    while writer.count < COMMANDS:
        command = flow.command(now := now + 10**8)
        search = {"searched_index": writer.exchange.log_index} if isinstance(command, OF_MONEY) else {}
        writer.write(now, [command._replace(**search)])
    writer.write(now, [WaiveReferences()])
    return writer.log("ledger")


def drawn_logs() -> list[Log]:
    logs = [sessions_log(), venue_log(), work_log(), limits_log(), adjustments_log(), upgrade_log(), stamps_log()]
    return [*logs, exits_log("exits", 100), exits_log("retries", 1), ledger_log()]
