"""Plain calls, such as `Exchange.limit`: they do what `apply` does, and say what is wrong with an argument."""

import copy
import pickle

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from raftbook.engine import (
    BUY,
    SELL,
    AddAsset,
    AddInstrument,
    CancelAll,
    CancelOrder,
    Deposit,
    Entry,
    EventKind,
    Exchange,
    NewOrder,
    Number,
    OrderStatus,
    OrderType,
    Reason,
    Rejection,
    ReplaceOrder,
    Run,
    SetStatus,
    TimeInForce,
    Trade,
    TradingStatus,
    Uncross,
)
from raftbook.vocabulary.types import DAY_NS, MAX_INTEGER
from tests.engine.exchanges import ACME, CENT, ONE, limit
from tests.engine.script_commands import parse_command
from tests.support.engine.broken_trades import CONTRACT, traded

DECIMALS = {"ACME": (2, 0), "COIN": (1, 1), "NONE": (0, 0)}
OPENING = (
    ACME._replace(tick_size=Number(2, 2)),
    AddAsset("USD", 4),
    AddAsset("BTC", 2),
    AddInstrument("COIN", 1, 1, Number(1, 1), Number(1, 1), base_asset="BTC", quote_asset="USD", taker_fee=ONE),
    Deposit("ann", "USD", Number(20, 0), "d1"),
    Deposit("bob", "BTC", Number(2, 0), "d2"),
)
STOP = limit("bob", "stop", SELL, 100, 2)._replace(order_type=OrderType.STOP_LIMIT, stop_price=Number(102, 2))
OTHERS = (
    STOP,
    limit("ann", "berg", BUY, 102, 9)._replace(display_quantity=Number(2, 0)),
    limit("ann", "a", BUY, 101, 1)._replace(not_after=MAX_INTEGER),  # Its refusal is remembered.
    SetStatus("ACME", TradingStatus.AUCTION),
    SetStatus("ACME", TradingStatus.HALTED),
    SetStatus("ACME", TradingStatus.TRADING),
    Uncross("ACME"),
    CancelAll("ann"),
)


class Twins:
    """One exchange gets plain calls, and the other the same commands through `apply`."""

    def __init__(self):
        self.plain, self.applied = (Exchange(feature_level=4, closed_orders_kept=1) for _ in range(2))
        for command in OPENING:
            self.submit(command)

    def limit(self, symbol, account, name, side, price, quantity, time_in_force, post_only):
        outcome = self.plain.limit(
            symbol, account, name, side, price, quantity, time_in_force=time_in_force, post_only=post_only
        )
        numbers = map(Number, (price, quantity), DECIMALS[symbol], strict=False)
        self.compare(
            outcome, NewOrder(symbol, account, name, side, OrderType.LIMIT, time_in_force, *numbers, post_only)
        )

    def market(self, symbol, account, name, side, quantity, time_in_force):
        outcome = self.plain.market(symbol, account, name, side, quantity, time_in_force=time_in_force)
        quantity = Number(quantity, DECIMALS[symbol][1])
        self.compare(outcome, NewOrder(symbol, account, name, side, OrderType.MARKET, time_in_force, None, quantity))

    def cancel(self, account, ids):
        self.compare(self.plain.cancel(account, ids[1], order_id=ids[0]), CancelOrder(account, *ids))

    def replace(self, account, ids, price, quantity):
        known = self.applied.order(ids[0]) if ids[0] else self.applied.order_by_client_id(account, ids[1])
        decimals = DECIMALS[known.symbol if known and known.account == account else "NONE"]
        numbers = [
            None if one is None else Number(one, of) for one, of in zip((price, quantity), decimals, strict=True)
        ]
        outcome = self.plain.replace(account, ids[1], order_id=ids[0], price=price, quantity=quantity)
        self.compare(outcome, ReplaceOrder(account, *ids, *numbers))

    def submit(self, command):
        self.compare(self.plain.submit(command), command)

    def wait(self, time_ns):
        self.compare(self.plain.advance_to(self.plain.time + time_ns), time=self.applied.time + time_ns)

    def mistake(self):
        with pytest.raises(ValueError, match="quantity"):
            self.plain.limit("COIN", "ann", "a", BUY, 100, 0)

    def entry(self, command):
        """What a node reads of an entry does not depend on how the entries before it came."""
        plain, applied = (self._execute(exchange, [command], 0) for exchange in (self.plain, self.applied))
        assert plain == applied
        assert (plain.filled, plain.filled_count) == (applied.filled, applied.filled_count)
        ours, theirs = ([(t.first_sequence, t.changes, t.trades) for t in one.touched] for one in (plain, applied))
        assert ours == theirs

    def compare(self, outcome, *commands, time=0):
        executions = list(self._execute(self.applied, commands, time))
        events = tuple(event for execution in executions for event in execution.events)
        assert outcome.events == events
        assert outcome.trades == tuple(event for event in events if isinstance(event, Trade))
        assert outcome.accepted == all(execution.accepted for execution in executions)
        seen = (outcome.status, outcome.order_id, outcome.filled_quantity, outcome.open_quantity)
        if not outcome.accepted:
            assert seen == (OrderStatus.REJECTED, None, 0, 0)
            assert isinstance(events[0], Rejection)
            assert (outcome.reason, outcome.detail) == (events[0].reason, events[0].detail)
        elif commands and (order := executions[0].order):
            assert seen == (order.status, order.order_id, order.filled_quantity, order.leaves_quantity)
        else:
            assert seen == (None, None, 0, 0)

    def _execute(self, exchange, commands, time):
        """Origins are what plain calls do not have, so they are forgotten."""
        result = exchange.execute_entry(exchange.log_index + 1, Entry(time, (Run("mine", 1, tuple(commands)),)))
        exchange.watermarks.clear()
        return result


symbols = st.sampled_from(["ACME", "ACME", "ACME", "COIN", "COIN", "NONE"])
accounts = st.sampled_from(["ann", "bob"])
names = st.sampled_from([*"abcdefgh", "stop", "berg", "~" * 64])
sides = st.sampled_from([BUY, SELL])
prices = st.sampled_from([100, 100, 101, 102, 102, 104, MAX_INTEGER - 1])
quantities = st.sampled_from([1, 2, 3, 5, 8, MAX_INTEGER])
times_in_force = st.sampled_from([TimeInForce[name] for name in ("GTC", "GTC", "GTC", "IOC", "FOK", "DAY")])
ids = st.tuples(st.none(), names) | st.tuples(st.integers(1, 6), st.none())
limits = st.tuples(st.just("limit"), symbols, accounts, names, sides, prices, quantities, times_in_force, st.booleans())
steps = st.one_of(
    limits,
    limits.map(lambda step: (*step[:-1], False)),
    limits.map(lambda step: (*step[:-2], TimeInForce.GTC, False)),
    st.tuples(st.just("market"), symbols, accounts, names, sides, quantities, times_in_force),
    st.tuples(st.just("cancel"), accounts, ids),
    st.tuples(st.just("replace"), accounts, ids, st.none() | prices, st.sampled_from([None, 0, 1, 9])),
    st.tuples(st.sampled_from(["submit", "entry"]), st.sampled_from(OTHERS)),
    st.sampled_from([("wait", 1), ("wait", DAY_NS), ("mistake",)]),
)


@pytest.mark.wide
@given(st.lists(steps, min_size=10, max_size=30))
def test_library_method_calls_give_the_same_events_and_state_as_log_entries(steps):
    twins = Twins()
    for name, *arguments in steps:
        getattr(twins, name)(*arguments)
    twins.plain.check()
    assert twins.plain.to_snapshot() == twins.applied.to_snapshot()


def test_trades_from_library_method_calls_carry_their_fees_and_auction_flag():
    twins = Twins()
    twins.limit("COIN", "bob", "b1", SELL, 100, 9, TimeInForce.GTC, False)
    twins.market("COIN", "ann", "a1", BUY, 2, TimeInForce.IOC)
    twins.submit(SetStatus("COIN", TradingStatus.AUCTION))
    twins.limit("COIN", "ann", "a2", BUY, 100, 3, TimeInForce.GTC, False)
    twins.submit(Uncross("COIN"))
    assert twins.plain.depth("COIN") == ([], [(100, 4)])


@pytest.fixture
def exchange():
    exchange = Exchange()
    exchange.add_instrument("ACME", price_decimals=2)
    exchange.limit("ACME", "bob", "b1", SELL, 100, 5)
    exchange.advance_to(10)
    return exchange


def test_add_instrument_takes_tick_and_lot_size_in_integer_units():
    plain, applied = Exchange(), Exchange()
    outcome = plain.add_instrument("ACME", price_decimals=2, quantity_decimals=3, tick_size=5, lot_size=100)
    assert outcome.events == applied.submit(AddInstrument("ACME", 2, 3, Number(5, 2), Number(1, 1))).events
    assert plain.add_instrument("ACME").reason is Reason.INSTRUMENT_EXISTS


ORDER = {"symbol": "ACME", "account": "ann", "client_order_id": "a1", "side": BUY, "price": 100, "quantity": 2}
NAMED = {"account": "bob", "client_order_id": "b1"}
CALLS = {"limit": ORDER, "cancel": NAMED, "replace": NAMED, "add_instrument": {"symbol": "BETA"}}


@pytest.mark.parametrize(
    ("call", "changes", "error", "text"),
    [
        ("limit", {"price": 1.0}, TypeError, "price must be an integer, not 1.0; count in units"),
        ("limit", {"price": None}, TypeError, "price must be an integer, not None"),
        ("limit", {"price": CENT}, TypeError, "price must be an integer, not Number"),
        ("limit", {"price": -1}, ValueError, f"price must be from 1 to {MAX_INTEGER}, not -1"),
        ("limit", {"quantity": 0}, ValueError, "quantity must be from 1 to"),
        ("limit", {"quantity": 2**63}, ValueError, "quantity must be from 1 to"),
        ("limit", {"quantity": "2"}, TypeError, "quantity must be an integer, not '2'"),
        ("limit", {"side": "buy"}, TypeError, "side must be BUY or SELL, not 'buy'"),
        ("limit", {"side": -1}, ValueError, "side must be BUY or SELL, not -1"),
        ("limit", {"side": True}, TypeError, "side must be BUY or SELL, not True"),
        ("limit", {"time_in_force": TimeInForce.GTD}, ValueError, "time_in_force must be TimeInForce.GTC, IOC, FOK or"),
        ("limit", {"post_only": "no"}, TypeError, "post_only must be True or False, not 'no'"),
        ("limit", {"symbol": "A/B"}, ValueError, "symbol must be 1 to 24 of"),
        ("limit", {"account": 7}, TypeError, "account must be a string, not 7"),
        ("limit", {"account": ""}, ValueError, "account must be 1 to 36 of"),
        ("limit", {"client_order_id": "a/1"}, ValueError, "client_order_id must be 1 to 36 of"),
        ("cancel", {"client_order_id": 1}, TypeError, "client_order_id must be a string, not 1"),
        ("cancel", {"client_order_id": None}, TypeError, "exactly one of client_order_id and order_id"),
        ("cancel", {"order_id": 1}, TypeError, "exactly one of client_order_id and order_id"),
        ("cancel", {"client_order_id": None, "order_id": 0}, ValueError, "order_id must be from 1 to"),
        ("replace", {"quantity": -1}, ValueError, "quantity must be from 0 to"),
        ("replace", {"price": 0}, ValueError, "price must be from 1 to"),
        ("add_instrument", {"symbol": "A/B"}, ValueError, "symbol must be 1 to 24 of"),
        ("add_instrument", {"price_decimals": 19}, ValueError, "price_decimals must be an integer from 0 to 18"),
        ("add_instrument", {"tick_size": 0.01}, TypeError, "tick_size must be an integer, not 0.01; count in units"),
        ("advance_to", {"time": 9}, ValueError, "time must be from 10 to"),
        ("submit", {"command": "buy"}, TypeError, "command must be a command, such as a NewOrder, not 'buy'"),
    ],
)
def test_an_invalid_argument_raises_a_descriptive_error_and_changes_no_state(exchange, call, changes, error, text):
    before = exchange.to_snapshot()
    with pytest.raises(error) as raised:
        getattr(exchange, call)(**CALLS.get(call, {}) | changes)
    assert text in str(raised.value)
    assert exchange.to_snapshot() == before


def test_numpy_values_are_accepted_like_python_values(exchange):
    other = copy.deepcopy(exchange)
    of_numpy = {name: np.array([value])[0] for name, value in ORDER.items()} | {"quantity": np.int8(9)}
    outcome = exchange.limit(**of_numpy, post_only=np.False_)
    assert outcome.events == other.limit(**ORDER | {"quantity": 9}).events
    assert copy.deepcopy(exchange).to_snapshot() == other.to_snapshot()


def test_a_repeated_order_is_marked_duplicate_and_trades_once(exchange):
    first, again = exchange.limit(**ORDER), exchange.limit(**ORDER)
    assert (first.duplicate, len(first.trades), again.duplicate, again.trades) == (False, 1, True, ())
    assert repr(again) == "<Outcome duplicate, filled, order 2, 2 filled, 0 open>"
    assert exchange.limit(**ORDER | {"price": 99}).reason is Reason.DUPLICATE_CLIENT_ORDER_ID


def test_the_returned_result_of_an_order_is_unchanged_by_a_later_cancel(exchange):
    outcome = exchange.limit(**ORDER | {"quantity": 7})
    assert exchange.cancel("ann", order_id=outcome.order_id).reason is Reason.REQUESTED
    for one in (pickle.loads(pickle.dumps(outcome)), copy.deepcopy(outcome), outcome):
        assert repr(one) == "<Outcome open, order 2, 5 filled, 2 open, 1 trade>"
        assert (one.events, one.trades, one.reason) == (outcome.events, outcome.trades, None)


def test_the_reason_of_a_call_is_not_that_of_a_stop_which_it_triggers():
    exchange, _ = traded([])
    for line in ("cat buy 1 ACME stop=5 id=stop", "ann sell 1 ACME @ 5 id=offer"):
        exchange.submit(parse_command(line))
    outcome = exchange.limit("ACME", "bob", "b", BUY, 5, 1)
    assert (outcome.events[-1].reason, outcome.reason) == (Reason.NO_LIQUIDITY, None)


def test_a_call_that_settles_a_contract_pays_its_holders():
    exchange, _ = traded([3], setup=CONTRACT)
    exchange.submit(parse_command("status ACME halted"))
    events = exchange.submit(parse_command("settle ACME 5")).events
    assert {event.account for event in events if event.kind is EventKind.POSITION_SETTLED} == {"ann", "bob"}


def test_filtering_orders_by_a_side_given_as_text_raises_type_error():
    with pytest.raises(TypeError):
        Exchange().orders(side="sell")
