"""What scripts cannot show of the exchange: the log's side of it, what it remembers, and reads."""

import itertools
import sys
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING

import pytest

from raftbook.engine import (
    Entry,
    Exchange,
    Number,
    OrderStatus,
    RaiseLevel,
    Reason,
    Run,
    Side,
    Tick,
    TimeInForce,
)
from raftbook.engine.book.order import Order
from raftbook.errors import LevelUnknownError
from raftbook.extras.simulator.workload import OrderFlow
from raftbook.vocabulary import RawRun, encode_command, encode_entry
from raftbook.vocabulary.types import CLOSED_ORDERS_KEPT, NEWEST_LEVEL

if TYPE_CHECKING:
    from raftbook.vocabulary.events import OrderState
from tests.engine.exchanges import exchange_with, limit, trading_exchange


def executions_of(*commands):
    return exchange_with().apply(2, Entry(0, (Run("other", 1, commands),)))


@pytest.mark.campaign
def test_exchanges_running_in_parallel_threads_do_not_affect_each_other():
    """A node restores a snapshot in a thread while its loop executes orders."""

    def events_of(account):
        return executions_of(*(limit(account, f"o{number}", Side.BUY, 100, 1) for number in range(3_000)))[
            0
        ].result.events

    interval_s = sys.getswitchinterval()
    sys.setswitchinterval(1e-5)
    try:
        with ThreadPoolExecutor() as threads:
            together = list(threads.map(events_of, "abc"))
    finally:
        sys.setswitchinterval(interval_s)
    assert [hash(events) for events in together] == [hash(events_of(account)) for account in "abc"]


def test_a_price_with_more_decimals_than_the_log_allows_is_rejected_as_too_precise():
    [execution] = executions_of(limit("alice", "a", Side.BUY, 100, 1)._replace(price=Number(1, 24)))
    assert execution.events[0].reason is Reason.PRICE_TOO_PRECISE


@pytest.mark.parametrize("length", [23, 24, 255, 256])
def test_a_client_order_id_of_any_length_is_returned_unchanged(length):
    [execution] = executions_of(limit("alice", "x" * length, Side.BUY, 100, 1))
    assert execution.order.client_order_id == "x" * length


class TestApplyingLogEntries:
    def test_an_entry_whose_log_index_does_not_increase_is_refused(self):
        exchange = exchange_with()
        with pytest.raises(AssertionError, match="entry 1 after entry 1"):
            exchange.apply(1, Entry(0, ()))
        exchange.apply(7, Entry(0, ()))
        assert exchange.log_index == 7

    def test_log_time_never_runs_backwards(self):
        exchange = Exchange()
        exchange.apply(1, Entry(50, ()))
        [execution] = exchange.apply(2, Entry(40, (Run("n1.1", 1, (Tick(),)),)))
        assert exchange.time == execution.timestamp == 50

    def test_a_resent_batch_executes_only_its_new_commands(self):
        exchange = Exchange()
        exchange.apply(1, Entry(0, (Run("n1.1", 1, (Tick(), Tick())),)))
        executions = exchange.apply(2, Entry(0, (Run("n1.1", 1, (Tick(), Tick(), Tick())),)))
        assert [execution.sequence for execution in executions] == [3]
        assert exchange.watermarks == {"n1.1": 3}

    def test_a_command_after_a_sequence_gap_is_skipped_and_runs_when_resent_in_order(self):
        exchange = Exchange()
        with pytest.warns(RuntimeWarning, match="'n1.1' begins with command 2, but the next one of this origin is 1"):
            assert exchange.apply(1, Entry(0, (Run("n1.1", 2, (Tick(),)),))) == []
        assert exchange.watermarks == {}
        executions = exchange.apply(2, Entry(0, (Run("n1.1", 1, (Tick(),)), Run("n1.1", 2, (Tick(),)))))
        assert [execution.sequence for execution in executions] == [1, 2]

    @pytest.mark.filterwarnings("error")
    def test_a_log_entry_with_a_sequence_gap_changes_no_state_when_warnings_are_errors(self):
        exchange = Exchange()
        with pytest.raises(RuntimeWarning, match="begins with command 3, but the next one of this origin is 2"):
            exchange.apply(1, Entry(5, (Run("n1.1", 1, (Tick(),)), Run("n1.1", 3, (Tick(),)))))
        assert exchange.to_snapshot() == Exchange().to_snapshot()

    def test_an_empty_batch_of_commands_changes_nothing(self):
        exchange = Exchange()
        assert exchange.apply(1, Entry(0, (Run("n1.1", 1, ()),))) == []
        assert exchange.watermarks == {}


class TestUnknownFeatureLevel:
    """A release stops at a command that raises the level beyond what it knows."""

    LATER = RaiseLevel(NEWEST_LEVEL + 1, not_after=50)

    def test_the_error_for_an_unknown_feature_level_says_to_install_a_newer_release(self):
        raw = encode_entry(50, [RawRun("n1.1", 1, tuple(map(encode_command, (Tick(), self.LATER, Tick()))))])
        with pytest.raises(LevelUnknownError, match=f"entry 7 .* level to {NEWEST_LEVEL + 1}, .*; install the release"):
            Exchange().execute(7, raw)

    def test_an_expired_upgrade_to_an_unknown_feature_level_raises_no_error(self):
        exchange = Exchange()
        [execution] = exchange.apply(1, Entry(51, (Run("n1.1", 1, (self.LATER,)),)))
        assert not execution.accepted
        assert exchange.apply(2, Entry(0, (Run("n1.1", 1, (self.LATER,)),))) == []


class TestOrderRetention:
    @pytest.mark.wide
    def test_ten_thousand_closed_orders_are_remembered_per_account(self):
        closing = [limit("alice", f"c{n}", Side.BUY, 1, 1, TimeInForce.IOC) for n in range(CLOSED_ORDERS_KEPT + 1)]
        exchange = exchange_with(limit("bob", "kept", Side.BUY, 1, 1, TimeInForce.IOC), *closing)
        assert exchange.order_by_client_id("alice", "c0") is None
        assert exchange.order_by_client_id("alice", "c1") is not None
        assert exchange.order_by_client_id("bob", "kept") is not None
        assert len(exchange.orders(open_only=False)) == CLOSED_ORDERS_KEPT + 1

    @pytest.mark.campaign
    def test_ten_thousand_rejected_orders_are_remembered_per_account(self):
        exchange = exchange_with()

        def executed(command):
            sequence = exchange.watermarks["n1.1"] + 1
            [execution] = exchange.apply(sequence, Entry(0, (Run("n1.1", sequence, (command,)),)))
            exchange.check()
            return execution

        def refused(number):
            return limit("alice", f"r{number}", Side.BUY, 100, 0)._replace(not_after=9)

        entry = Entry(0, (Run("n1.1", 2, tuple(refused(number) for number in range(CLOSED_ORDERS_KEPT))),))
        exchange.apply(2, entry)
        exchange.apply(CLOSED_ORDERS_KEPT + 1, Entry(0, ()))
        assert executed(refused(0)).events[0].duplicate
        assert not executed(refused(CLOSED_ORDERS_KEPT)).events[0].duplicate
        assert executed(refused(1)).events[0].duplicate
        assert not executed(refused(0)).events[0].duplicate

    def test_rejected_orders_are_forgotten_at_their_deadline_even_without_new_commands(self):
        exchange = trading_exchange()
        for time, left in ((80, 4), (81, 2), (90, 2), (91, 0)):
            exchange.apply(time, Entry(time, ()))
            exchange.check()
            assert len(list(exchange.refused_orders)) == left
        assert exchange.refused_orders.accounts == {}
        assert len(exchange.refused_orders.by_expiry) == 0


class TestOrderAndDepthQueries:
    @pytest.mark.interpreted
    def test_reading_a_page_of_orders_builds_only_the_orders_on_that_page(self, monkeypatch):
        exchange = trading_exchange()
        everything = exchange.orders(open_only=False)
        made: list[int] = []
        state = Order.state

        def counted_state(order: Order) -> OrderState:
            made.append(order.order_id)
            return state(order)

        monkeypatch.setattr(Order, "state", counted_state)
        page = list(itertools.islice(exchange.iterate_orders(None, None, None, tuple(OrderStatus), 2), 2))
        assert page == everything[1:3]
        assert made == [2, 3]

    def test_the_orders_of_an_account_equal_all_orders_filtered_by_that_account(self):
        exchange = trading_exchange()
        for account in ("alice", "bob", "nobody"):
            expected = [order for order in exchange.orders(open_only=False) if order.account == account]
            assert exchange.orders(account, open_only=False) == expected
        assert any(order.status is not OrderStatus.OPEN for order in exchange.orders("bob", open_only=False))

    def test_orders_can_be_filtered_by_account_symbol_side_and_status(self):
        exchange = trading_exchange()

        def names(**conditions):
            return [(order.account, order.client_order_id) for order in exchange.orders(**conditions)]

        assert names() == [("alice", "b1"), ("alice", "b2"), ("bob", "b1"), ("bob", "s1")]
        assert names(open_only=False) == [*names(), ("bob", "s2")]
        assert names(account="bob") == [("bob", "b1"), ("bob", "s1")]
        assert names(account="bob", side=Side.SELL, open_only=False) == [("bob", "s1"), ("bob", "s2")]
        assert names(account="nobody") == names(symbol="NONE") == []
        assert names(symbol="ACME", side=Side.BUY) == [("alice", "b1"), ("alice", "b2"), ("bob", "b1")]

    def test_an_order_is_found_by_order_id_or_client_order_id(self):
        exchange = trading_exchange()
        assert exchange.order(1) == exchange.order_by_client_id("alice", "b1") == exchange.orders()[0]
        assert exchange.order(99) is None
        assert exchange.order_by_client_id("alice", "s1") is None
        assert exchange.order_by_client_id("nobody", "b1") is None

    def test_depth_and_level3_list_the_best_price_first(self):
        exchange = trading_exchange()
        assert exchange.depth("ACME") == ([(100, 8), (99, 5)], [(101, 5)])
        assert exchange.depth("ACME", 1) == ([(100, 8)], [(101, 5)])
        bids, asks = exchange.level3("ACME", 1)
        assert [(order.client_order_id, order.leaves_quantity) for order in bids] == [("b1", 3), ("b2", 5)]
        assert [order.client_order_id for order in asks] == ["s1"]
        with pytest.raises(KeyError):
            exchange.depth("NONE")


@pytest.mark.campaign
def test_a_long_run_of_realistic_flow_keeps_every_invariant():
    flow = OrderFlow(3, symbols=("ACME", "BTC"), accounts=("alice", "bob"))
    exchange = Exchange(closed_orders_kept=200)
    exchange.apply(1, Entry(0, (Run("n1.1", 1, tuple(flow.instruments())),)))
    for index in range(2, 202):
        first = exchange.watermarks["n1.1"] + 1
        exchange.apply(index, Entry(index, (Run("n1.1", first, tuple(next(flow) for _ in range(50))),)))
        exchange.check()
    assert len(exchange.orders()) > 100
