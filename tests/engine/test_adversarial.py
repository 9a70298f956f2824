"""Whatever an order flow looks like, its cost grows with what happens, and not with the square of it.

No clock: what is counted is the lines of Python that the engine and its sorted containers execute, which is the same on
every run and every machine. The attacks are those of `raftbook bench engine --adversarial`, which shows their times.
"""

from collections import Counter
from functools import partial

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from raftbook.engine import (
    Exchange,
    NewOrder,
    Number,
    OrderType,
    Reason,
    Rejection,
    ReplaceOrder,
    SelfTradePrevention,
    SetStatus,
    Side,
    TimeInForce,
    TradingStatus,
    Uncross,
)
from raftbook.extras.bench.attacks import FLAT, GROWING, INSTRUMENT, Attack, Ground
from raftbook.extras.bench.kit.measurement import SYMBOL
from raftbook.vocabulary.types import MAX_DECIMALS, MAX_INTEGER, MOST_PERCENT
from tests.support.effort import tries
from tests.support.engine.work import lines_executed

SIZE = 300
LINEAR = 2.1
"""Twice the size may cost at most so many times as much: a logarithm more than twice. A square would be 4."""

CONSTANT = 1.05
"""And so many times where nothing more happens: a logarithm's growth."""


def cost_of(attack) -> int:
    """The lines of the attack's blow; what it was to lead to has happened, and every invariant holds."""
    ground = Ground(attack)
    executions = []

    def strike():
        for index, entry in ground.entries:
            executions.extend(ground.exchange.apply(index, entry))

    count = lines_executed(strike)
    ground.check(Counter(event.kind for execution in executions for event in execution.events))
    ground.exchange.check()
    Exchange.from_snapshot(ground.exchange.to_snapshot())
    return count


def name_of(attack_of_size):
    return attack_of_size.__name__


@pytest.mark.parametrize("attack_of_size", GROWING, ids=name_of)
@pytest.mark.interpreted
@pytest.mark.campaign
def test_the_cost_of_adversarial_order_flow_grows_linearly_with_its_size(attack_of_size):
    small, large = cost_of(attack_of_size(SIZE)), cost_of(attack_of_size(2 * SIZE))
    assert small > SIZE / 2, "the attack does something for each"
    assert large <= LINEAR * small


@pytest.mark.parametrize("attack_of_size", FLAT, ids=name_of)
@pytest.mark.interpreted
@pytest.mark.campaign
def test_the_cost_of_a_command_does_not_grow_with_unrelated_resting_orders(attack_of_size):
    small, large = cost_of(attack_of_size(SIZE)), cost_of(attack_of_size(2 * SIZE))
    assert large <= CONSTANT * small


def one_of_everything(size) -> Exchange:
    """Resting orders, icebergs, stops, orders that expire, closed and refused ones, and an auction."""
    ground = Ground(Attack(list(many_of_everything(size)), [], {}))
    assert len(ground.exchange.orders()) > 3 * size
    return ground.exchange


def many_of_everything(size):
    for number in range(size):
        order = limit_order(f"order-{number}", Side.SELL, 1_000 + number, 10)
        yield order._replace(client_order_id=f"resting-{number}")
        yield order._replace(client_order_id=f"iceberg-{number}", display_quantity=Number(1, 0))
        yield order._replace(
            client_order_id=f"stop-{number}", order_type=OrderType.STOP_LIMIT, stop_price=Number(2_000 + number, 0)
        )
        yield order._replace(
            client_order_id=f"expiring-{number}", time_in_force=TimeInForce.GTD, expire_time=10 + number
        )
        yield order._replace(client_order_id=f"closed-{number}", side=Side.BUY, time_in_force=TimeInForce.IOC)
        yield order._replace(client_order_id=f"refused-{number}", quantity=Number(0, 0), not_after=10)
    yield SetStatus(SYMBOL, TradingStatus.AUCTION)
    yield limit_order("crossing", Side.BUY, 1_000 + size, 10)


def many_instruments(size) -> Exchange:
    """As many instruments, each with an order, and one of as many orders."""
    symbols = [f"S{number}" for number in range(size)]
    commands = [
        *(INSTRUMENT._replace(symbol=symbol) for symbol in symbols),
        *(limit_order(f"order-{symbol}", Side.BUY, 100, 1)._replace(symbol=symbol) for symbol in symbols),
    ]
    return Ground(Attack(commands, [], {})).exchange


def limit_order(client_order_id, side, price, quantity):
    return NewOrder(
        SYMBOL, "alice", client_order_id, side, OrderType.LIMIT, TimeInForce.GTC, Number(price, 0), Number(quantity, 0)
    )


@pytest.mark.parametrize("exchange_of_size", [one_of_everything, many_instruments])
@pytest.mark.interpreted
@pytest.mark.campaign
def test_the_cost_of_snapshot_and_restore_grows_linearly_with_the_state(exchange_of_size):
    costs = []
    for size in (SIZE // 2, SIZE):
        exchange = exchange_of_size(size)
        snapshot = exchange.to_snapshot()
        save, restore = lines_executed(exchange.to_snapshot), lines_executed(partial(Exchange.from_snapshot, snapshot))
        assert save > size
        assert restore > size
        costs.append((save, restore))
    (small_save, small_restore), (large_save, large_restore) = costs
    assert large_save <= LINEAR * small_save
    assert large_restore <= LINEAR * small_restore


EDGES = (1, 2, 3, 2**31, 2**32, 2**61, 2**62 - 1, 2**62, MAX_INTEGER - 1, MAX_INTEGER)


class TestInt64Overflow:
    """Prices, quantities and times at the edge: an answer to each, and no integer beyond it."""

    @staticmethod
    def answers(*commands, time=0):
        """The last event of each command."""
        ground = Ground(Attack([], [[command] for command in commands], {}, time=time))
        answers = []
        for index, entry in ground.entries:
            answers.append(ground.exchange.apply(index, entry)[-1].events[-1])
            ground.exchange.check()
            snapshot = ground.exchange.to_snapshot()
            assert_fits(snapshot)
            assert Exchange.from_snapshot(snapshot).to_snapshot() == snapshot
        return answers

    @pytest.mark.parametrize("side", Side)
    @pytest.mark.parametrize(
        ("price", "quantity", "fits"),
        [
            (MAX_INTEGER, 1, True),
            (1, MAX_INTEGER, True),
            (2, 2**62 - 1, True),
            (2, 2**62, False),
            (MAX_INTEGER, 2, False),
        ],
    )
    def test_an_order_that_overflows_64_bits_is_rejected_as_out_of_range(self, side, price, quantity, fits):
        [answer] = self.answers(limit_order("c1", side, price, quantity))
        assert answer.reason is (None if fits else Reason.OUT_OF_RANGE)

    def test_an_order_that_overflows_its_price_level_is_rejected(self):
        half = 2**62
        rests, too_much, rests_too = self.answers(
            limit_order("c1", Side.BUY, 1, half),
            limit_order("c2", Side.BUY, 1, half),
            limit_order("c3", Side.BUY, 1, half - 1),
        )
        assert (rests.reason, too_much.reason, rests_too.reason) == (None, Reason.OUT_OF_RANGE, None)

    def test_orders_trade_at_the_maximum_price_or_quantity(self):
        for price, quantity in ((MAX_INTEGER, 1), (1, MAX_INTEGER)):
            _, trade = self.answers(
                limit_order("c1", Side.SELL, price, quantity), limit_order("c2", Side.BUY, price, quantity)
            )
            assert (trade.price, trade.quantity) == (price, quantity)

    def test_the_expiry_of_a_day_order_is_capped_at_the_maximum_timestamp(self):
        order = limit_order("c1", Side.BUY, 1, 1)._replace(time_in_force=TimeInForce.DAY)
        [accepted] = self.answers(order, time=MAX_INTEGER - 1)
        assert accepted.order.expire_time == MAX_INTEGER

    @given(data=st.data())
    @settings(max_examples=tries(40))
    @pytest.mark.campaign
    def test_commands_with_boundary_values_give_events_that_fit_64_bits(self, data):
        edge = st.sampled_from(EDGES)
        number = edge.map(partial(Number, decimals=0))
        percent = st.none() | st.sampled_from((Number(1, 2), Number(100, 0), Number(MOST_PERCENT, 2)))
        order = st.builds(
            NewOrder,
            st.just("EDGE"),
            st.sampled_from(("alice", "bob")),
            st.integers(0, 999).map("c{}".format),
            st.sampled_from(Side),
            st.sampled_from(OrderType),
            st.sampled_from((TimeInForce.GTC, TimeInForce.GTC, TimeInForce.IOC, TimeInForce.FOK, TimeInForce.DAY)),
            st.none() | number,
            number,
            st.just(False),
            st.none(),
            stop_price=st.none() | number,
            display_quantity=st.none() | number,
            expire_time=st.none(),
            self_trade_prevention=st.none() | st.sampled_from(SelfTradePrevention),
        ).map(shaped)
        replace = st.builds(
            ReplaceOrder,
            st.sampled_from(("alice", "bob")),
            st.integers(1, 20),
            st.none(),
            st.none() | number,
            st.none() | number,
            st.none(),
            stop_price=st.none() | number,
            display_quantity=st.none() | number,
            expire_time=st.none(),
        )
        status = st.sampled_from((SetStatus("EDGE", TradingStatus.AUCTION), Uncross("EDGE")))
        decimals = st.sampled_from((0, 0, 1, MAX_DECIMALS))
        instrument = INSTRUMENT._replace(
            symbol="EDGE",
            price_decimals=data.draw(decimals),
            quantity_decimals=data.draw(decimals),
            price_band=data.draw(percent),
            market_protection=data.draw(percent),
        )
        if data.draw(st.booleans()):
            instrument = instrument._replace(tick_size=data.draw(number))
        commands = data.draw(st.lists(order | order | order | replace | status, max_size=40))
        for answer in self.answers(instrument, *commands, time=data.draw(st.sampled_from((0, MAX_INTEGER - 1)))):
            assert_fits(answer)


def shaped(order):
    """The same order with what its type needs, and without what it cannot have."""
    has_price = order.order_type in (OrderType.LIMIT, OrderType.STOP_LIMIT)
    stops = order.order_type in (OrderType.STOP, OrderType.STOP_LIMIT)
    rests = has_price and order.time_in_force not in (TimeInForce.IOC, TimeInForce.FOK)
    return order._replace(
        price=(order.price or Number(1, 0)) if has_price else None,
        stop_price=(order.stop_price or Number(1, 0)) if stops else None,
        display_quantity=order.display_quantity if rests else None,
    )


def assert_fits(value):
    """No integer in it but those that a client entered is beyond 64 bits."""
    if isinstance(value, Rejection):
        return
    if isinstance(value, int):
        assert -MAX_INTEGER <= value <= MAX_INTEGER
    elif isinstance(value, list | tuple):
        for item in value:
            assert_fits(item)
