"""The search for orders, held against a plain read of the same state, with commands executed between its slices."""

from __future__ import annotations

from itertools import count, islice
from random import Random

import pytest

from raftbook.desk import order_search
from raftbook.desk.order_search import Conditions, find_orders
from raftbook.engine import Entry, Exchange, Run
from raftbook.simulation.workload import OrderFlow
from raftbook.vocabulary.types import LIVE_STATUSES, OrderStatus, Side
from tests.tiers import seeds

ACCOUNTS = ("alice", "bob", "carol")


class Market:
    """An exchange that forgets closed orders soon, and the commands that it executes next."""

    def __init__(self, seed):
        self.exchange = Exchange(closed_orders_kept=40)
        self.turns = 0
        self._indexes = count(1)
        self._flow = OrderFlow(seed, ("ACME", "BETA"), ACCOUNTS, exotic_share=0.1)
        self._execute(self._flow.instruments())
        self.trade(600)

    def trade(self, commands):
        self._execute(islice(self._flow, commands))

    async def turn(self):
        self.turns += 1
        self.trade(15)

    def _execute(self, commands):
        index = next(self._indexes)
        self.exchange.apply(index, Entry(index, (Run(f"n1.{index}", 1, tuple(commands)),)))


@pytest.fixture(autouse=True)
def _small_slices(monkeypatch):
    monkeypatch.setattr(order_search, "SLICE_ORDERS", 10)
    monkeypatch.setattr(order_search, "CLOSED_COST", 1)


@pytest.mark.parametrize("seed", seeds(5, quick=1))
async def test_the_orders_found_are_those_of_the_state_at_the_end(seed):
    market, random = Market(seed), Random(seed)
    found_any = 0
    for _ in range(40):
        conditions = Conditions(
            random.choice([None, ("alice",), ("bob", "carol", "nobody")]),
            random.choice([None, "ACME"]),
            random.choice([None, Side.BUY]),
            random.choice([LIVE_STATUSES, tuple(OrderStatus), (OrderStatus.FILLED,), (OrderStatus.CANCELED,)]),
            random.choice([0, market.exchange.registry.last_order_id - 100]),
        )
        wanted = random.choice([1, 20, 1_000])

        found = await find_orders(market.exchange, conditions, wanted, market.turn)

        accounts, *others = conditions
        plain = [order for name in accounts or [None] for order in market.exchange.iterate_orders(name, *others)]
        assert found == sorted(plain, key=lambda order: order.order_id)[:wanted]
        found_any += bool(found)
    assert found_any > 20


async def test_others_have_their_turn_after_every_slice():
    market = Market(1)
    known = len(market.exchange.registry.orders)
    await find_orders(market.exchange, Conditions(None, "NONE", None, LIVE_STATUSES, 0), 1, market.turn)
    assert market.turns == known // 10


async def test_the_search_ends_when_it_has_enough():
    market = Market(1)
    await find_orders(market.exchange, Conditions(None, None, None, tuple(OrderStatus), 0), 5, market.turn)
    assert market.turns == 0
