"""The engine against its oracle, as long as wanted: lives of dense commands, each drawn from its seed.

    python -m tests.engine.against_naive_book --commands 5000000 --seed 1 --jobs 2

Every second life has lists and conditional orders. With `--lists`, every life has them, and money.
With `--sessions`, every life has them too, and most orders come through sessions.
With `--venue`, every life has schedules and contracts.
With `--adjustments`, every life has questions, corrections, dividends, limits on positions, and sessions.
With `--phases`, every life sends each type of order and list in each phase of trading.
With `--shortfalls`, every life has corrections and refunds that its accounts can barely pay.
With `--exits`, every life has brackets that are filled in part, replaces with ids, and many withdrawals.
With `--tight`, the limits of work are so low that small books meet them, and many commands are drawn to meet them.
The seed chooses the feature level of a life, unless `--level` names it. `upgrade` raises 5 to 6 while work is left.
A life that fails prints the command that repeats it. Exit code 1 if any did.
"""

import argparse
import sys
import time
import traceback
from collections import Counter
from concurrent.futures import FIRST_COMPLETED, Future, ProcessPoolExecutor, wait
from functools import partial
from random import Random
from typing import TYPE_CHECKING, NamedTuple

from rich.console import Console
from rich.progress import BarColumn, MofNCompleteColumn, Progress, TextColumn, TimeElapsedColumn, TimeRemainingColumn

from raftbook.engine import ClearBook, Number, RaiseLevel, Settle
from raftbook.vocabulary.event_bytes import decode_trade
from raftbook.vocabulary.types import ADJUSTMENTS_LEVEL, NEWEST_LEVEL, WorkLimits
from tests.engine.adjustment_flow import AdjustmentFlow
from tests.engine.dense_flow import SYMBOLS, DenseFlow
from tests.engine.exit_flow import ExitFlow
from tests.engine.key_flow import MOST_KEYS, KeyFlow
from tests.engine.limit_flow import LimitFlow
from tests.engine.list_flow import ListFlow, ListMoneyFlow
from tests.engine.money_flow import MoneyFlow
from tests.engine.node_flow import NODE_IDS, NodeFlow, a_crowd
from tests.engine.phase_flow import PhaseFlow
from tests.engine.session_flow import SessionFlow
from tests.engine.shortfall_flow import ShortfallFlow
from tests.engine.side_by_side import SideBySide
from tests.engine.venue_flow import VenueFlow

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence

    from raftbook.engine import Exchange

COMMANDS_PER_LIFE = 400
KEYS_SHARE = 0.06
"""Of the entries that have a command about an API key."""
NODES_SHARE = 0.1
"""Of the entries that have a command about a node or the feature level."""
MONEY_SHARE = 0.15
"""Of the entries that have a command about money or an account, in lives that have money."""
LINE_EVERY_LIVES = 50
"""Where standard error is no terminal."""
ENTRIES_PER_CHECK = 5
"""Events are compared after every entry. The invariants cost the most, so they are checked only after so many.

The whole state is compared half as often. The engine is restored from a snapshot a tenth as often.
"""
UPGRADE = "upgrade"
LEVELS = (UPGRADE, str(NEWEST_LEVEL), str(NEWEST_LEVEL), "4", "5")
"""Seeds take them in turn."""


class Work(NamedTuple):
    """The feature level at which a life begins, its limits of work, and the flow that meets them."""

    level: int
    limits: WorkLimits | None
    flow: LimitFlow


class Life(NamedTuple):
    seed: int
    commands: int
    reached: Counter[str]
    digest: str
    """Of all events, in hexadecimal: the same seed gives the same one on every machine."""


class Failure(NamedTuple):
    seed: int
    story: str


def live(
    seed: int,
    *,
    lists: bool = False,
    tight: bool = False,
    level: str | None = None,
    entries_per_check: int = ENTRIES_PER_CHECK,
) -> Life:
    """One life, the same for every time it is lived. AssertionError where engine and oracle differ."""
    numbers, work = Random(seed), _work(seed, tight, level)
    numbers_of_money = Random(f"money of {seed}")
    if lists or seed % 2:
        flow, money = ListFlow(numbers), ListMoneyFlow(numbers_of_money, MONEY_SHARE, 1 if lists else 0.5)
    else:
        flow, money = DenseFlow(numbers), MoneyFlow(numbers_of_money, MONEY_SHARE)
    keys = KeyFlow(Random(f"keys of {seed}"), KEYS_SHARE)
    # Every third cluster is so small that its last voter is to go, and every tenth is full from the beginning.
    nodes = NodeFlow(Random(f"nodes of {seed}"), NODES_SHARE, NODE_IDS if seed % 3 else NODE_IDS[:2], work.level)
    both = SideBySide(flow.closed_orders_kept, MOST_KEYS, limits=work.limits)
    now = flow.first_moment
    both.apply(now, money.begin(flow.instruments()))
    if isinstance(flow, ListFlow):
        both.apply(now, [RaiseLevel(work.level)])
    if seed % 10 == 0:
        both.apply(now, a_crowd())
    moments = Random(f"snapshots of {seed}")
    entries = moments.randrange(entries_per_check)
    while both.next_sequence <= COMMANDS_PER_LIFE:
        now += flow.elapsed(now) + money.elapsed() + work.flow.elapsed(now)
        commands = flow.commands(now, both.live_orders, both.exchange.statuses)
        others = (*keys.commands(now), *nodes.commands(now), *money.commands(now))
        both.apply(now, (*money.ordered(commands), *others, *work.flow.commands(now, both.exchange)))
        entries += 1
        if entries % entries_per_check == 0:
            both.exchange.check()
        if entries % (2 * entries_per_check) == 0:
            both.assert_equal_state()
        if moments.random() < 1 / (10 * entries_per_check):
            both.restore()
    both.exchange.check()
    both.assert_equal_state()
    return Life(seed, both.next_sequence - 1, both.reached, both.digest.hexdigest())


def live_with_sessions(
    seed: int, *, tight: bool = False, level: str | None = None, entries_per_check: int = ENTRIES_PER_CHECK
) -> Life:
    """As `live`, with lists and sessions."""
    flow, money = ListFlow(Random(seed)), ListMoneyFlow(Random(f"money of {seed}"), MONEY_SHARE / 3, 0.5)
    sessions = SessionFlow(Random(f"sessions of {seed}"), is_crowded=seed % 5 == 1)
    work = _work(seed, tight, level)
    both, now = SideBySide(flow.closed_orders_kept, limits=work.limits), flow.first_moment
    both.apply(now, (*sessions.begin()[:1], RaiseLevel(4), *money.begin(flow.instruments()), *sessions.begin()))
    both.apply(now, [RaiseLevel(work.level)])
    while both.next_sequence <= COMMANDS_PER_LIFE:
        now += flow.elapsed(now) + sessions.elapsed() + work.flow.elapsed(now)
        commands = (*money.ordered(flow.commands(now, both.live_orders, both.exchange.statuses)), *money.commands(now))
        commands += tuple(work.flow.commands(now, both.exchange))
        both.apply(now, sessions.around(now, commands, both.exchange.sessions))
        if both.exchange.log_index % (4 * entries_per_check) == 0:
            both.exchange.check()
            both.assert_equal_state()
        if both.exchange.log_index % (12 * entries_per_check) == 0:
            both.restore()
    both.restore()
    both.assert_equal_state()
    return Life(seed, both.next_sequence - 1, both.reached, both.digest.hexdigest())


def live_at_a_venue(
    seed: int, *, tight: bool = False, level: str | None = None, entries_per_check: int = ENTRIES_PER_CHECK
) -> Life:
    """As `live`, with schedules and contracts. Every second life goes through bytes."""
    work = _work(seed, tight, level)
    flow = VenueFlow(Random(seed), work.level)
    both = SideBySide(flow.closed_orders_kept, through_bytes=seed % 2 == 1, limits=work.limits)
    rarely_drawn = ClearBook("NONE"), Settle(SYMBOLS[0], Number(1, 0))  # Both are refused.
    both.apply(flow.first_moment, (*flow.begin(), *rarely_drawn))
    after = _free_money(both.exchange)
    while both.next_sequence <= COMMANDS_PER_LIFE:
        now = flow.next_time(both.exchange)
        commands, before = (*flow.next_commands(now, both.exchange), *work.flow.commands(now, both.exchange)), after
        both.apply(now, commands)
        for book in both.exchange.books.values():
            if book.listing.forbids_self_trades:
                assert all(one.maker_account != one.taker_account for one in map(decode_trade, book.trades[-20:]))
        active, after = {getattr(command, "account", None) for command in commands}, _free_money(both.exchange)
        poorer = [key for key, free in before.items() if key[0] not in active and after.get(key, 0) < free]
        assert not poorer, f"the trades of waiting orders have lowered what is free: {poorer}"
        if both.exchange.log_index % (2 * entries_per_check) == 0:
            both.exchange.check()
            both.assert_equal_state()
        if both.exchange.log_index % (8 * entries_per_check) == 0:
            both.restore()
    both.restore()
    both.assert_equal_state()
    return Life(seed, both.next_sequence - 1, both.reached, both.digest.hexdigest())


def live_with_adjustments(
    seed: int, *, tight: bool = False, level: str | None = None, entries_per_check: int = ENTRIES_PER_CHECK
) -> Life:
    """As `live_with_sessions`, with questions, corrections and dividends. Every second life goes through bytes."""
    flow, money = ListFlow(Random(seed)), ListMoneyFlow(Random(f"money of {seed}"), MONEY_SHARE / 3, 1)
    sessions, adjustments = SessionFlow(Random(f"sessions of {seed}")), AdjustmentFlow(Random(f"adjustments of {seed}"))
    work = _work(seed, tight, level or str(NEWEST_LEVEL))
    kept = 1 if seed % 4 == 0 else flow.closed_orders_kept
    both, now = SideBySide(kept, through_bytes=seed % 2 == 1, limits=work.limits), flow.first_moment
    both.apply(now, (*money.begin(flow.instruments()), *sessions.begin()))
    both.apply(now, [RaiseLevel(work.level)])
    while both.next_sequence <= 2 * COMMANDS_PER_LIFE:
        now += flow.elapsed(now) + adjustments.elapsed()
        live = [order for order in both.live_orders if order.symbol in SYMBOLS]
        commands = flow.commands(now, live, {symbol: both.exchange.statuses[symbol] for symbol in SYMBOLS})
        commands = (*commands, *money.commands(now), *adjustments.commands(both.exchange))
        both.apply(now, sessions.around(now, commands, both.exchange.sessions))
        if both.exchange.log_index % (2 * entries_per_check) == 0:
            both.exchange.check()
            both.assert_equal_state()
        if both.exchange.log_index % (8 * entries_per_check) == 0:
            both.restore()
    both.restore()
    both.assert_equal_state()
    return Life(seed, both.next_sequence - 1, both.reached, both.digest.hexdigest())


def live_through_phases(
    seed: int, *, tight: bool = False, level: str | None = None, entries_per_check: int = ENTRIES_PER_CHECK
) -> Life:
    """A life in which each type of order and list meets each phase of trading. It makes no upgrade."""
    work = _work(seed, tight, level or ("4", "5", *[str(NEWEST_LEVEL)] * 3)[seed % 5])
    flow, both = PhaseFlow(Random(seed), work.level), SideBySide(8, limits=work.limits if tight else None)
    both.apply(1, flow.begin())
    while both.next_sequence <= COMMANDS_PER_LIFE:
        command = flow.command(both.exchange)
        flow.count(command, both.apply(both.exchange.time + flow.elapsed(), [command]))
        if both.exchange.log_index % (8 * entries_per_check) == 0:
            both.exchange.check()
            both.assert_equal_state()
        if both.exchange.log_index % (32 * entries_per_check) == 0:
            both.restore()
    both.exchange.check()
    both.assert_equal_state()
    return Life(seed, both.next_sequence - 1, both.reached + flow.reached, both.digest.hexdigest())


def live_with_shortfalls(
    seed: int, *, tight: bool = False, level: str | None = None, entries_per_check: int = ENTRIES_PER_CHECK
) -> Life:
    """A life of corrections and refunds at the edge of the accounts' funds. It is checked after each question."""
    del entries_per_check
    work = _work(seed, tight, level or ("6", "7", *[str(NEWEST_LEVEL)] * 6)[seed % 8])
    both = SideBySide(8, through_bytes=seed % 2 == 1, limits=work.limits if tight else None)
    flow = ShortfallFlow(Random(seed), both, max(work.level, ADJUSTMENTS_LEVEL))
    flow.play_contract()
    while both.next_sequence <= COMMANDS_PER_LIFE:
        flow.play_question()
        both.exchange.check()
        both.assert_equal_state()
    return Life(seed, both.next_sequence - 1, both.reached + flow.reached, both.digest.hexdigest())


def live_with_exits(
    seed: int, *, tight: bool = False, level: str | None = None, entries_per_check: int = ENTRIES_PER_CHECK
) -> Life:
    """A life of the newest level. Every fourth has so short a memory that the table of closed orders fills up."""
    del tight, level
    flow, both = ExitFlow(Random(seed)), SideBySide(100 if seed % 4 else 1, through_bytes=seed % 2 == 1)
    both.apply(flow.now, flow.begin())
    while both.next_sequence <= 2 * COMMANDS_PER_LIFE:
        commands = flow.commands(both.exchange)
        both.apply(flow.now, commands)
        if both.exchange.log_index % (2 * entries_per_check) == 0:
            both.exchange.check()
            both.assert_equal_state()
        if both.exchange.log_index % (8 * entries_per_check) == 0:
            both.restore()
    return Life(seed, both.next_sequence - 1, both.reached, both.digest.hexdigest())


def _work(seed: int, tight: bool, level: str | None) -> Work:
    level = level or LEVELS[seed % len(LEVELS)]
    numbers = Random(f"limits of {seed}")
    between, share = numbers.randint, 0.4 if tight else 0.08
    limits = WorkLimits(between(1, 4), between(1, 5), between(2, 9), between(1, 6), between(1, 4))
    if level != UPGRADE:
        return Work(int(level), limits if tight else None, LimitFlow(numbers, share))
    # An entry that is full of left-over work would put off the `raise_level` until that work is done.
    limits = limits._replace(entry_events=between(40, 200), entry_looks=between(40, 200))
    return Work(5, limits, LimitFlow(numbers, share, upgrade_after=between(20, 80)))


def _free_money(exchange: Exchange) -> dict[tuple[str, str], int]:
    """By account and asset."""
    return {(record.account, record.asset): record.free.mantissa for record in exchange.balances()}


def outcome_of(life: Callable[[int], Life], seed: int) -> Life | Failure:
    try:
        return life(seed)
    except Exception:  # noqa: BLE001 (whatever the engine raises is a finding; the story tells it)
        return Failure(seed, traceback.format_exc())


def outcomes(life: Callable[[int], Life], first_seed: int, commands: int, jobs: int) -> Iterator[Life | Failure]:
    """Lives one seed after the other, until they come to so many commands."""
    seed, done = first_seed, 0
    running: set[Future[Life | Failure]] = set()
    with ProcessPoolExecutor(jobs) as pool:
        while done < commands or running:
            while done + COMMANDS_PER_LIFE * len(running) < commands and len(running) < 2 * jobs:
                running.add(pool.submit(outcome_of, life, seed))
                seed += 1
            finished, running = wait(running, return_when=FIRST_COMPLETED)
            for future in finished:
                outcome = future.result()
                done += outcome.commands if isinstance(outcome, Life) else COMMANDS_PER_LIFE
                yield outcome


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.engine.against_naive_book", description=__doc__)
    parser.add_argument("--commands", type=int, default=100_000, help="how many, at least")
    parser.add_argument("--seed", type=int, default=1, help="of the first life")
    parser.add_argument("--jobs", type=int, default=1, help="processes")
    parser.add_argument("--lists", action="store_true", help="every life has lists and money")
    parser.add_argument("--sessions", action="store_true", help="every life has lists and sessions")
    parser.add_argument("--venue", action="store_true", help="every life has schedules and contracts")
    parser.add_argument("--adjustments", action="store_true", help="every life has corrections and dividends")
    parser.add_argument("--phases", action="store_true", help="every life has each type of order in each phase")
    parser.add_argument("--shortfalls", action="store_true", help="every life has corrections with little free money")
    parser.add_argument("--exits", action="store_true", help="every life has brackets that are filled in part")
    parser.add_argument("--tight", action="store_true", help="the limits of work are low")
    parser.add_argument("--level", choices=sorted(set(LEVELS)), help="the feature level of every life")
    parser.add_argument("--check-every", type=int, default=ENTRIES_PER_CHECK, help="entries between two checks")
    options = parser.parse_args(arguments)
    kind = live_with_sessions if options.sessions else partial(live, lists=options.lists)
    kind = live_at_a_venue if options.venue else kind
    kind = live_with_adjustments if options.adjustments else kind
    kind = live_through_phases if options.phases else kind
    kind = live_with_shortfalls if options.shortfalls else kind
    kind = live_with_exits if options.exits else kind
    life = partial(kind, tight=options.tight, level=options.level, entries_per_check=options.check_every)

    screen = Console(stderr=True)
    columns = (TextColumn("commands"), BarColumn(), MofNCompleteColumn(), TimeElapsedColumn(), TimeRemainingColumn())
    began_s = time.monotonic()
    lives, commands, failures = 0, 0, 0
    reached: Counter[str] = Counter()
    with Progress(*columns, console=screen, disable=not screen.is_terminal) as progress:
        task = progress.add_task("commands", total=options.commands)
        for outcome in outcomes(life, options.seed, options.commands, options.jobs):
            lives += 1
            if lives % LINE_EVERY_LIVES == 0 and not screen.is_terminal:
                print(f"{lives:,} lives, {commands:,} of {options.commands:,} commands", file=sys.stderr, flush=True)
            if isinstance(outcome, Failure):
                failures += 1
                again = f"python -m tests.engine.against_naive_book --seed {outcome.seed} --commands 1"
                again += f" --check-every {options.check_every}"
                again += f" --level {options.level}" if options.level else ""
                again += "".join(f" --{name}" for name, value in vars(options).items() if value is True)
                print(f"{outcome.story}\nseed {outcome.seed} FAILED; again: {again}", flush=True)
                continue
            commands += outcome.commands
            reached += outcome.reached
            progress.update(task, completed=commands)
    took_s = time.monotonic() - began_s
    for name, count in sorted(reached.items()):
        print(f"{count:>12,} {name}")
    print(
        f"{lives:,} lives from seed {options.seed}, {commands:,} commands, {failures} failed, in {took_s:,.0f} s "
        f"({commands / took_s:,.0f} a second)"
    )
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
