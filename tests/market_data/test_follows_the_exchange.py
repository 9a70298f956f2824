"""A book that is kept from the feed is the engine's after every entry, wherever the feed begins."""

from collections import Counter
from itertools import islice
from pathlib import Path
from random import Random

import pytest

from raftbook.engine import Entry, EventKind, Exchange, Reason, Run
from raftbook.extras.simulator.workload import OrderFlow
from tests.engine import scripting
from tests.engine.dense_flow import DenseFlow
from tests.market_data.following import CheckedSubscriber, FollowedSession
from tests.tiers import seeds

SCRIPTS = sorted((Path(scripting.__file__).parent / "scripts").glob("*.txt"))

DENSE_LIVES = 24
DENSE_COMMANDS = 400


@pytest.mark.campaign
@pytest.mark.parametrize("path", SCRIPTS, ids=lambda path: path.stem)
def test_the_feed_book_matches_the_engine_in_every_engine_script(path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(scripting, "Session", FollowedSession)
    _, executions = scripting.run_script(path.read_text())
    assert executions


def live(entries, exchange: Exchange, numbers: Random, begins_again_share: float = 0.01) -> Counter[object]:
    """Follow all entries; now and then somebody takes over who has not seen what led there. Counts what was seen."""
    subscriber = CheckedSubscriber(exchange)
    seen: Counter[object] = Counter()
    for entry in entries:
        executions = exchange.execute_entry(exchange.log_index + 1, entry)
        updates = subscriber.follow(executions)
        seen.update(name for update in updates for name, value in update._asdict().items() if value)
        for execution in executions:
            seen.update((event.kind, getattr(event, "reason", None)) for event in execution.events)
        if numbers.random() < begins_again_share:
            subscriber = CheckedSubscriber(exchange)
            seen["begun again"] += 1
    return seen


def dense_entries(flow: DenseFlow, exchange: Exchange, commands: int):
    """What comes next is drawn from what is there, so that commands meet orders."""
    now, submitted = flow.first_moment, 0
    next_commands = flow.instruments()
    while submitted < commands:
        yield Entry(now, (Run("test", submitted + 1, next_commands),) if next_commands else ())
        submitted += len(next_commands)
        now += flow.elapsed(now)
        next_commands = flow.commands(now, exchange.orders(), exchange.statuses)


def dense_life(seed: int) -> Counter[object]:
    numbers = Random(seed)
    flow = DenseFlow(numbers)
    exchange = Exchange(closed_orders_kept=flow.closed_orders_kept)
    return live(dense_entries(flow, exchange, DENSE_COMMANDS), exchange, numbers)


@pytest.mark.campaign
def test_the_feed_book_matches_the_engine_in_a_dense_flow_with_all_edge_cases():
    seen = sum(map(dense_life, range(DENSE_LIVES)), start=Counter())
    needed = [
        "begun again",
        *("orders", "levels", "trades", "instrument", "status", "indication"),
        (EventKind.ORDER_RESTATED, Reason.ICEBERG_REFRESH),
        (EventKind.ORDER_RESTATED, Reason.SELF_TRADE),
        *((EventKind.ORDER_CANCELED, reason) for reason in (Reason.EXPIRED, Reason.SELF_TRADE, Reason.NO_LIQUIDITY)),
        *((EventKind.ORDER_CANCELED, reason) for reason in (Reason.IOC, Reason.FOK, Reason.MARKET_PROTECTION)),
        (EventKind.ORDER_REPLACED, None),
        (EventKind.ORDER_TRIGGERED, None),
        (EventKind.STATUS_CHANGED, Reason.VOLATILITY),
    ]
    assert [name for name in needed if seen[name] < 3] == []


def realistic_entries(seed: int, count: int, step_ns: int = 50_000_000):
    """Every kind of order in three symbols, several commands to an entry now and then, and a clock."""
    numbers = Random(seed)
    now = [step_ns]
    flow = OrderFlow(
        seed,
        symbols=("ACME", "BTC", "ETH"),
        accounts=("alice", "bob", "carol"),
        exotic_share=0.4,
        clock=lambda: now[0],
    )
    submitted = 0
    commands = tuple(flow.instruments())
    for _ in range(count):
        yield Entry(now[0], (Run("test", submitted + 1, commands),) if commands else ())
        submitted += len(commands)
        now[0] += step_ns
        commands = tuple(islice(flow, numbers.choice((0, 1, 1, 1, 1, 5))))


@pytest.mark.wide
@pytest.mark.parametrize("seed", seeds(3, quick=1))
def test_the_feed_book_matches_the_engine_in_a_realistic_order_flow(seed):
    seen = live(realistic_entries(seed, 600), Exchange(), Random(seed))
    assert seen["begun again"]
    assert seen["trades"] > 50
