"""Where order flow comes from: the generator's shape and repeatability, the reader's reading and its complaints."""

from collections import Counter
from itertools import islice

import pytest

from raftbook.engine import (
    CancelOrder,
    Entry,
    Exchange,
    NewOrder,
    OrderType,
    Reason,
    ReplaceOrder,
    Run,
    TimeInForce,
    Trade,
)
from raftbook.extras.simulator.workload import OrderFlow

HEADER = "row,op,id,side,price,qty,maker,kind"


class TestGeneratedOrderFlow:
    def test_generated_order_flow_is_determined_by_its_seed(self):
        first, again, other = (list(islice(OrderFlow(seed), 500)) for seed in (1, 1, 2))
        assert first == again
        assert first != other

    @pytest.mark.campaign
    def test_generated_flow_trades_often_builds_depth_and_is_mostly_accepted(self):
        symbols, accounts = ("ACME", "BTC"), ("alice", "bob", "carol")
        flow = OrderFlow(5, symbols, accounts, client_order_id_prefix="x-")
        commands = [*flow.instruments(), *islice(flow, 20_000)]
        kinds = Counter(type(command) for command in commands)
        orders = [command for command in commands if isinstance(command, NewOrder)]
        assert 0.36 < kinds[CancelOrder] / len(commands) < 0.44
        assert kinds[ReplaceOrder] > 500
        assert {order.symbol for order in orders} == set(symbols)
        assert {order.account for order in orders} == set(accounts)
        assert {order.order_type for order in orders} == {OrderType.LIMIT, OrderType.MARKET}
        assert {order.time_in_force for order in orders} == {TimeInForce.GTC, TimeInForce.IOC, TimeInForce.FOK}
        assert len({order.client_order_id for order in orders}) == len(orders)
        assert all(order.client_order_id.startswith("x-") for order in orders)

        exchange = Exchange()
        entry = Entry(0, (Run("n1.1", 1, tuple(commands)),))
        executions = exchange.apply(1, entry)
        refused = Counter(execution.events[0].reason for execution in executions if not execution.accepted)
        trade_count = sum(isinstance(event, Trade) for execution in executions for event in execution.events)
        # What is refused is refused as in life: the order had traded before, or the price had moved.
        assert set(refused) <= {Reason.UNKNOWN_ORDER, Reason.POST_ONLY_WOULD_TRADE}
        assert sum(refused.values()) < 0.25 * len(commands)
        assert trade_count > 1_000
        for symbol in symbols:
            bids, asks = exchange.depth(symbol)
            assert len(bids) > 10
            assert len(asks) > 10

    def test_generated_flow_cancels_only_placed_orders_and_none_twice(self):
        placed, canceled = set(), set()
        for command in islice(OrderFlow(9), 5_000):
            if isinstance(command, NewOrder):
                placed.add((command.account, command.client_order_id))
            elif isinstance(command, CancelOrder):
                name = (command.account, command.client_order_id)
                assert name in placed
                assert name not in canceled
                canceled.add(name)

    def test_generated_flow_keeps_its_open_orders_within_the_limit(self):
        flow = OrderFlow(4, max_placed=10)
        open_count = 0
        for command in islice(flow, 2_000):
            resting = isinstance(command, NewOrder) and command.time_in_force is TimeInForce.GTC
            open_count += resting - isinstance(command, CancelOrder)
            assert open_count <= 11
