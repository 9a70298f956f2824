"""How long orders are known after they have ended, and what that costs. The oracle answers every command as well."""

import tracemalloc
from concurrent.futures import ProcessPoolExecutor
from multiprocessing import get_context

import pytest

from raftbook.engine import Entry, Exchange, RaiseLevel, ReplaceOrder, Run, Side, TimeInForce
from raftbook.engine.book.closed_orders import KEPT_IN_ALL
from raftbook.engine.book.registry import IDLE_ACCOUNTS
from raftbook.vocabulary.types import DAY_NS, Number
from tests.engine.exchanges import ACME, backed_exchange, limit
from tests.engine.side_by_side import SideBySide


def ioc(account, name="a1"):
    """An order that closes at once."""
    return limit(account, name, Side.BUY, 100, 5, TimeInForce.IOC)


def known(both):
    both.exchange.check()
    both.assert_equal_state()
    return [order.account for order in both.exchange.orders(open_only=False)]


def test_closed_order_retention_has_one_limit_for_all_accounts_from_feature_level_2():
    both = SideBySide(closed_orders_kept=1)
    both.apply(0, [RaiseLevel(2), ACME, *(ioc(f"a{number}") for number in range(KEPT_IN_ALL))])
    assert both.apply(0, [ioc("a0")])[0].events[0].duplicate
    both.apply(0, [ioc("busy", f"b{number}") for number in range(3)])
    assert known(both) == [*(f"a{number}" for number in range(3, KEPT_IN_ALL)), "busy", "busy", "busy"]
    both.restore()
    assert not both.apply(0, [ioc("a0")])[0].events[0].duplicate
    assert known(both)[0] == "a4"


def test_closed_orders_above_the_retention_limit_are_evicted_gradually_after_an_upgrade():
    both = SideBySide(closed_orders_kept=1)
    both.apply(0, [ACME, limit("late", "a1", Side.BUY, 90, 5), *(ioc(f"a{n}") for n in range(KEPT_IN_ALL + 2))])
    both.apply(0, [ReplaceOrder("late", None, "a1", None, Number(0, 0)), RaiseLevel(2)])
    assert len(known(both)) == KEPT_IN_ALL + 3
    both.apply(0, [ioc("new", "n1")])
    both.restore()
    # `late` was the last to close, but has the lowest id.
    assert known(both) == [*(f"a{number}" for number in range(1, KEPT_IN_ALL + 2)), "new"]
    both.apply(0, [ioc("new", "n2")])
    both.apply(0, [ioc("new", "n3")])
    assert len(known(both)) == KEPT_IN_ALL


class TestTheTable:
    """With `closed_orders_kept=1`, the queue and the table have 50 places each, and an account keeps its latest 10."""

    @pytest.fixture
    def both(self):
        both = SideBySide(closed_orders_kept=1)
        both.apply(0, [RaiseLevel(9), ACME])
        return both

    @staticmethod
    def flush(both, now, name):
        both.apply(now, [ioc("busy", f"{name}{number}") for number in range(KEPT_IN_ALL)])

    def test_a_busy_account_does_not_erase_the_latest_orders_of_another_for_a_day(self, both):
        both.apply(0, [ioc("quiet", f"q{number}") for number in range(12)])
        self.flush(both, 5, "b")
        both.restore()
        assert known(both).count("quiet") == 10
        assert both.apply(5 + DAY_NS, [ioc("quiet", "q2")])[0].events[0].duplicate
        both.apply(6 + DAY_NS, [])
        assert "quiet" not in known(both)

    def test_a_full_table_takes_from_the_account_with_the_most(self, both):
        both.apply(0, [ioc("first"), *(ioc("many", f"m{number}") for number in range(10))])
        both.apply(0, [ioc(f"a{number}") for number in range(KEPT_IN_ALL - 4)])
        self.flush(both, 0, "b")
        both.restore()
        assert (known(both).count("first"), known(both).count("many")) == (1, 3)
        assert both.exchange.order_by_client_id("many", "m7") is not None

    def test_an_account_keeps_its_latest_100(self):
        both = SideBySide(closed_orders_kept=10)
        both.apply(0, [RaiseLevel(9), ACME, *(ioc("quiet", f"q{number}") for number in range(101))])
        both.apply(0, [ioc("busy", f"b{number}") for number in range(10 * KEPT_IN_ALL)])
        assert known(both).count("quiet") == 100


def test_an_order_remembers_its_last_16_replaces_with_an_id():
    both = SideBySide(closed_orders_kept=1)
    moves = [ReplaceOrder("ann", None, "a1", Number(50 + n, 0), None, replace_id=f"r{n}") for n in range(17)]
    both.apply(0, [RaiseLevel(9), ACME, limit("ann", "a1", Side.BUY, 90, 5), *moves])
    both.restore()
    assert [answer.events[0].duplicate for answer in both.apply(0, [moves[1], moves[0]])] == [True, False]


def test_remembered_rejections_have_a_limit_across_all_accounts():
    both = SideBySide(closed_orders_kept=1)
    refused = [limit(f"a{n}", "a1", Side.BUY, 100, 0)._replace(not_after=900 + n % 7) for n in range(KEPT_IN_ALL + 3)]
    both.apply(0, [RaiseLevel(2), ACME, *refused])
    assert len(list(both.exchange.refused_orders)) == KEPT_IN_ALL
    # The first to go are those with the earliest `not_after`: those of a0, a7 and a14.
    answers = both.apply(0, [refused[number] for number in (1, 14, 7, 6)])
    assert [answer.events[0].duplicate for answer in answers] == [True, False, False, True]
    both.exchange.check()


def test_rejected_orders_from_before_an_upgrade_are_remembered_until_their_deadline():
    both = SideBySide(closed_orders_kept=1)
    refused = [limit(f"a{n}", "a1", Side.BUY, 100, 0)._replace(not_after=900) for n in range(KEPT_IN_ALL + 3)]
    both.apply(0, [ACME, *refused, RaiseLevel(2)])
    both.exchange.check()
    both.restore()
    assert both.apply(900, refused[:1])[0].events[0].duplicate
    both.apply(900, [refused[0]._replace(account="new")])
    assert len(list(both.exchange.refused_orders)) == KEPT_IN_ALL + 3
    both.apply(901)
    assert not list(both.exchange.refused_orders)


@pytest.mark.wide
def test_accounts_without_orders_or_balances_do_not_accumulate_in_memory():
    exchange = Exchange(closed_orders_kept=1, feature_level=2)
    exchange.apply(1, Entry(0, (Run("n1.1", 1, (ACME,)),)))
    for number in range(2, 3 * IDLE_ACCOUNTS):
        exchange.apply(number, Entry(0, (Run("n1.1", number, (ioc(f"a{number}"),)),)))
    registry = exchange.registry
    assert len(registry.orders) == len(registry.closed.by_account) == KEPT_IN_ALL
    assert len(registry.accounts) <= IDLE_ACCOUNTS


def bytes_of_a_closed_order():
    exchange = Exchange(feature_level=2)
    exchange.apply(1, Entry(0, (Run("n1.1", 1, (ACME,)),)))

    def trade(numbers):
        for number in numbers:
            exchange.apply(number, Entry(0, (Run("n1.1", number, (ioc(f"a{number}"),)),)))
        exchange.registry.drop_idle_accounts()  # There are never many of them.

    trade(range(2, 3_000))
    tracemalloc.start()
    trade(range(3_000, 9_000))
    return tracemalloc.get_traced_memory()[0] / 6_000


@pytest.mark.campaign
def test_a_closed_order_and_its_account_take_less_than_600_bytes():
    """In a process of its own, since tracemalloc also counts what other threads and finalizers allocate."""
    with ProcessPoolExecutor(1, get_context("spawn")) as pool:
        assert 100 < pool.submit(bytes_of_a_closed_order).result() < 600


def test_an_account_with_money_is_kept_though_it_has_no_orders():
    exchange = backed_exchange()
    balances = exchange.balances()
    fees = exchange.registry.accounts["fees"]
    for number in range(2 * IDLE_ACCOUNTS):
        exchange.registry.account(f"idle-{number}")
    exchange.apply(2, Entry(0, ()))
    assert len(exchange.registry.accounts) <= IDLE_ACCOUNTS
    assert exchange.registry.accounts["fees"] is fees
    assert exchange.balances() == balances
    exchange.check()
