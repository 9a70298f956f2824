"""A state that a snapshot has replaced is freed without the garbage collector, and not while a read uses it."""

import gc
from collections import Counter
from pathlib import Path

import pytest

from raftbook.cluster.node.replaced_states import ReplacedStates
from raftbook.engine import Exchange, Side
from tests.engine.exchanges import listed_exchange, rich_exchange, venue_exchange
from tests.engine.scripting import Session, run_script


def deep_exchange():
    exchange = Exchange(feature_level=5)
    exchange.add_instrument("ACME")
    for price in range(1, 200):
        exchange.limit("ACME", "alice", f"b{price}", Side.BUY, price, 1)
    return exchange


def exchange_with_sessions():
    session = Session()
    run_script((Path(__file__).parents[2] / "engine/scripts/session_endings.txt").read_text(), session)
    return session.exchange


@pytest.mark.parametrize(
    "make", [rich_exchange, listed_exchange, venue_exchange, deep_exchange, exchange_with_sessions]
)
def test_a_discarded_exchange_state_is_freed_without_the_garbage_collector(make):
    gc.freeze()
    gc.disable()
    try:
        replaced, exchange = ReplacedStates(), make()
        before = exchange.to_snapshot()
        replaced.add(exchange)
        replaced.free_some(), replaced.free_some()
        assert exchange.to_snapshot() == before
        gc.collect()
        del exchange
        replaced.free_some(), replaced.free_some()
        kinds = Counter(type(one) for one in gc.get_objects())
        assert [kind for kind in kinds if kind.__module__.startswith("raftbook.engine.s")] == []
    finally:
        gc.enable()
