"""The example's own loop quotes at an exchange in memory, while other traders act between its views."""

from __future__ import annotations

import doctest
import runpy
from decimal import Decimal
from itertools import groupby, islice

import pytest

import raftbook
from raftbook.trials.processes.local_cluster import PROJECT_FOLDER

pytestmark = pytest.mark.wide

MAKER = runpy.run_path(str(PROJECT_FOLDER / "examples" / "market_maker.py"))


@pytest.fixture
def exchange():
    with raftbook.in_memory("single", account="maker") as exchange:
        exchange.buy("ACME", 1, price=99, account="bob")
        exchange.sell("ACME", 1, price=101, account="bob")
        yield exchange


def run(exchange, count, before_commands=lambda: None, held=None):
    """Ends the maker after `count` views, and returns its quotes."""

    def watch(*books, **options):
        for view in islice(type(exchange).watch(exchange, *books, **options), count):
            before_commands()
            yield view

    exchange.watch = watch
    MAKER["make"](exchange, held)
    return [(order["order_id"], order["side"], order["price"]) for order in exchange.orders()]


def test_the_maker_keeps_its_quotes_until_the_mid_price_moves_or_it_stops(exchange):
    assert run(exchange, 30) == [(3, "buy", "99.97"), (4, "sell", "100.03")]
    exchange.buy("ACME", 1, price="99.50", account="bob")
    assert run(exchange, 1) == [(6, "buy", "100.22"), (7, "sell", "100.28")]
    exchange.advance(21)
    assert exchange.orders() == []


def test_the_maker_loses_its_quotes_in_a_long_unknown_outcome_and_quotes_again_afterwards(exchange):
    http, counts = exchange._original._http, []

    def count_quotes():
        counts.append(len(exchange.orders()))
        if len(counts) == 5:
            http.outcomes.doubt(None, http.clock.now_ns() + 60 * 10**9)

    run(exchange, 100, count_quotes)
    assert [count for count, _ in groupby(counts)] == [0, 2, 0, 2]
    exchange.advance(21)
    assert exchange.orders() == [], "the guard is set again"


@pytest.mark.parametrize("held", [None, Decimal(30), Decimal(45)])
def test_the_position_stays_within_the_limit_although_cancels_come_too_late(exchange, held):
    def hit_the_bid_and_move_the_price():
        exchange.sell("ACME", 5, price="99.60", time_in_force="ioc", account="bob")
        exchange.replace("bob", order_id=2, price=Decimal(exchange.order(order_id=2, account="bob")["price"]) + 1)

    run(exchange, 30, hit_the_bid_and_move_the_price, held)
    assert (held or 0) + sum(int(fill["quantity"]) for fill in exchange.fills()) == MAKER["LIMIT"]


def test_the_tutorial_prints_what_it_shows():
    result = doctest.testfile(str(PROJECT_FOLDER / "docs" / "market-maker.md"), module_relative=False)
    assert result.attempted > 15
    assert result.failed == 0
