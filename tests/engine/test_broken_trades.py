"""The last price and the stops after corrections. scripts/broken_trades.txt shows the rules one by one."""

from random import Random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from raftbook.engine import CorrectTrade, Entry, Exchange, Number, Reason, with_trade
from raftbook.engine.markets.contracts import positions_in
from raftbook.vocabulary.event_bytes import decode_trade
from raftbook.vocabulary.types import DAY_NS
from tests.engine.script_commands import parse_command
from tests.engine.side_by_side import SideBySide
from tests.support.effort import tries
from tests.support.engine.broken_trades import CONTRACT, correction, trade_at, traded
from tests.tape.venue import ACME

prices, sides = st.integers(8, 12), st.sampled_from(("buy", "sell"))
steps = st.one_of(
    st.tuples(st.just("trade"), prices),
    st.tuples(st.just("correct"), st.integers(1, 3)),
    st.tuples(st.just("cat {} 1 ACME stop={}"), sides, prices),
    st.tuples(st.just("cat {} 1 ACME trailing_percent={}"), sides, st.sampled_from((10, 30))),
    st.tuples(st.sampled_from(("status ACME auction", "status ACME trading", "uncross ACME closed", "restore"))),
)


@pytest.mark.wide
@settings(max_examples=tries(5))
@given(st.lists(steps, min_size=25, max_size=40), st.integers(0, 3))
def test_engine_matches_oracle_on_last_price_and_stops_after_busts(steps, old_trades):
    both, trades, standing = SideBySide(3), {}, []
    old_orders = [order for name in range(old_trades) for order in trade_at(9 + name, f"old{name}")]
    both.apply(0, [parse_command("level 6"), parse_command(ACME), *old_orders])
    both.apply(0, [parse_command("level 7")])
    for name, (step, *values) in enumerate(steps):
        new = [one for one in map(decode_trade, both.exchange.books["ACME"].trades) if one.trade_id not in trades]
        trades |= {one.trade_id: one for one in new}
        standing += new
        if step == "restore":
            both.restore()
        elif step == "trade":
            both.apply(0, trade_at(values[0], name))
        elif step != "correct":
            both.apply(0, [parse_command(step.format(*values) + (f" id={name}" if values else ""))])
        elif standing:
            place = standing.pop(-values[0] % len(standing)).trade_id - 1
            both.apply(0, [correction(both.exchange, [*trades.values()], place)])
            assert both.exchange.books["ACME"].last_price == (standing[-1].price if standing else None)
        both.exchange.check()
        both.assert_equal_state()


@pytest.mark.parametrize("is_archived", [True, pytest.param(False, marks=pytest.mark.campaign)])
@pytest.mark.parametrize("arrange", [list.sort, list.reverse, lambda places: Random(1).shuffle(places)])
def test_the_last_price_stays_correct_while_every_trade_is_busted_in_turn(arrange, is_archived):
    exchange, trades = traded(range(1, 31 if is_archived else 2_101))
    if is_archived:
        exchange.submit(parse_command("status ACME ended"))
        exchange.apply(exchange.log_index + 1, Entry(31 * DAY_NS, ()))
        assert exchange.books["ACME"].archived
    places = [*range(len(trades))]
    arrange(places)
    while places:
        event = exchange.submit(correction(exchange, trades, places.pop())).events[-1]
        assert event.last_price == event.last_trade_id == (max(places) + 1 if places else None)
        if len(places) % (len(trades) // 3) == 0:
            exchange = Exchange.from_snapshot(exchange.to_snapshot())
    assert exchange.books["ACME"].has_traded


@pytest.mark.parametrize(("level", "last_prices"), [(7, [7, 5]), (6, [7, None])])
def test_a_bust_resets_the_last_price_to_that_of_the_latest_remaining_trade(level, last_prices):
    exchange, trades = traded([5, 6, 7], level)
    exchange.submit(parse_command("level 7"))
    commands = [with_trade(CorrectTrade(one.trade_id, "x"), one, exchange.instruments["ACME"]) for one in trades[1:]]
    assert [exchange.submit(command).events[-1].last_price for command in commands] == last_prices


@pytest.mark.parametrize(
    "odd",
    [
        {"previous_trade_id": 2},
        {"latest_trade_id": 3},
        {"latest_trade_id": None},
        {"previous_trade_id": None},
        {"latest_price": None},
        {"previous_price": Number(0, 0)},
        {"taker_side": None},
        {"trade_log_index": None},
    ],
)
def test_a_bust_with_invalid_terms_of_its_trade_or_of_another_trade_is_rejected(odd):
    exchange, trades = traded([5, 6])
    assert exchange.submit(correction(exchange, trades, 1)._replace(**odd)).events[0].reason is Reason.UNKNOWN_TRADE


def test_a_bust_that_names_an_instrument_without_trades_is_rejected():
    exchange, trades = traded([5], setup=(ACME, ACME.replace("ACME", "IDLE")))
    assert exchange.submit(correction(exchange, trades, 0)._replace(symbol="IDLE")).reason is Reason.UNKNOWN_TRADE


def test_a_trailing_stop_recalculated_after_a_bust_ignores_intermediate_sweep_prices():
    exchange, trades = traded([100])
    exchange.submit(parse_command("cat sell 1 ACME trailing_percent=10 id=t"))
    sweep = map(parse_command, ("bob buy 1 ACME @ 120 id=x", "bob buy 1 ACME @ 100 id=y", "ann sell 2 ACME @ 100 id=z"))
    trades += [trade for order in (*sweep, *trade_at(110, "wrong")) for trade in exchange.submit(order).trades]
    assert exchange.trigger_price(3) == 99
    exchange.submit(correction(exchange, trades, 3))
    assert exchange.trigger_price(3) == 90


@pytest.mark.parametrize("field", ["trade_price", "previous_price"])
def test_a_bust_at_a_price_between_two_ticks_is_rejected(field):
    exchange, trades = traded([5, 10], setup=[ACME.replace("tick_size=1", "tick_size=5")])
    command = correction(exchange, trades, 1)._replace(**{field: Number(11, 0)})
    assert exchange.submit(command).reason is Reason.UNKNOWN_TRADE


def test_a_bust_in_a_contract_names_the_other_trades_at_their_signed_prices():
    exchange, trades = traded([-2, 1, 3], setup=CONTRACT)
    command = correction(exchange, trades, 1)
    assert (command.previous_price, command.latest_price) == (Number(-2, 0), Number(3, 0))
    assert exchange.submit(command).accepted


def test_a_closed_position_has_no_value_after_a_bust_leaves_no_last_price():
    exchange, _ = traded([3], level=6, setup=CONTRACT)
    for line in ("bob sell 1 ACME @ 1 id=closes", "cat buy 1 ACME @ 1 id=opens", "level 7", "ann sell 1 ACME @ 2 id=x"):
        exchange.submit(parse_command(line))
    trades = exchange.submit(parse_command("cat buy 1 ACME @ 2 id=x")).trades
    assert exchange.submit(correction(exchange, trades, 0)).accepted
    assert exchange.books["ACME"].last_price is None
    [position] = positions_in(exchange.books["ACME"], "bob")
    assert (position.value, position.profit) == (Number(0, 0), Number(-2, 0))


def test_a_bust_of_a_trade_that_has_not_happened_yet_is_rejected():
    exchange, trades = traded([10], level=6)
    command = with_trade(CorrectTrade(1, "mistyped"), trades[0], exchange.instruments["ACME"])
    assert exchange.submit(command._replace(trade_id=2)).reason is Reason.UNKNOWN_TRADE


def test_a_bust_counts_for_an_order_only_from_its_own_event_on():
    exchange, trades = traded([10])
    assert exchange.submit(correction(exchange, trades, 0)).accepted
    [record], order_id = exchange.adjustments.records, trades[0].maker_order_id
    moments = [(record.made_index, record.made_event + later) for later in (0, 1)]
    assert [exchange.adjustments.taken_back(order_id, *moment) for moment in moments] == [(0, 0), (1, 10)]


def test_a_bust_in_a_contract_is_rejected_if_it_names_an_account_that_has_only_orders():
    exchange, trades = traded([1], setup=(*CONTRACT, "cat buy 1 ACME @ -4 id=c"))
    assert exchange.submit(correction(exchange, trades, 0)._replace(maker_account="cat")).reason is Reason.UNKNOWN_TRADE


def test_a_bust_that_moves_only_some_trailing_stops_gives_the_same_state_after_a_restore():
    exchange, trades = traded([100])
    stays, moves = (parse_command(f"cat sell 1 ACME trailing_percent=50 id={name}") for name in "ab")
    orders = (stays, *trade_at(90, "low"), moves, *trade_at(100, "wrong"), *trade_at(96, "last"))
    trades += [trade for order in orders for trade in exchange.submit(order).trades]
    restored = Exchange.from_snapshot(exchange.to_snapshot())
    for one in (exchange, restored):
        one.submit(correction(one, trades, 2))
        assert [one.trigger_price(order.order_id) for order in one.orders("cat")] == [50, 48]
    assert restored.to_snapshot() == exchange.to_snapshot()
