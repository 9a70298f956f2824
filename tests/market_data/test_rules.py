"""What each event does to the book, rule by rule; every line is also held against the engine's own book."""

import pytest

from raftbook.engine import Side, TradingStatus
from raftbook.market_data.values import LevelChange, OrderChange, PriceLevel, TopOfBook
from raftbook.vocabulary.events import NO_INDICATION, Indication
from tests.market_data.following import FollowedSession

BUY, SELL = Side.BUY, Side.SELL


@pytest.fixture
def session() -> FollowedSession:
    session = FollowedSession()
    session.run_lines("instrument ACME price_decimals=0 quantity_decimals=0 tick_size=1 lot_size=1")
    return session


def bids(session) -> list[tuple[int, int, int]]:
    return [tuple(order) for order in session.market.level3.orders(BUY)]


def asks(session) -> list[tuple[int, int, int]]:
    return [tuple(order) for order in session.market.level3.orders(SELL)]


# --- Joining and leaving ---------------------------------------------------------------------------------------------


def test_an_accepted_order_joins_the_back_of_the_queue_at_its_price(session):
    session.run_lines("a buy 5 ACME @ 10 id=1")
    update = session.run_lines("b buy 7 ACME @ 10 id=2")
    assert bids(session) == [(1, 10, 5), (2, 10, 7)]
    assert update.orders == (OrderChange(2, BUY, 10, 7, to_back=True),)
    assert update.levels == (LevelChange(BUY, 10, 12, 2),)
    assert session.market.top == TopOfBook(PriceLevel(10, 12, 2), None)


def test_better_prices_come_first_on_both_sides(session):
    session.run_lines("""
        a buy 1 ACME @ 10 id=1
        a buy 1 ACME @ 11 id=2
        a sell 1 ACME @ 21 id=3
        a sell 1 ACME @ 20 id=4
    """)
    assert [price for _, price, _ in bids(session)] == [11, 10]
    assert [price for _, price, _ in asks(session)] == [20, 21]


def test_a_canceled_order_is_removed_from_the_middle_of_its_queue(session):
    session.run_lines("""
        a buy 1 ACME @ 10 id=1
        a buy 2 ACME @ 10 id=2
        a buy 3 ACME @ 10 id=3
    """)
    update = session.run_lines("a cancel 2")
    assert bids(session) == [(1, 10, 1), (3, 10, 3)]
    assert update.orders == (OrderChange(2, BUY, 10, 0, to_back=False),)
    assert update.levels == (LevelChange(BUY, 10, 4, 2),)


def test_canceling_the_last_order_removes_its_price_level(session):
    session.run_lines("a buy 1 ACME @ 10 id=1")
    update = session.run_lines("a cancel 1")
    assert update.levels == (LevelChange(BUY, 10, 0, 0),)
    assert session.market.top == TopOfBook(None, None)


def test_an_expired_order_is_removed_before_the_next_order_can_match_it(session):
    session.run_lines("""
        a buy 1 ACME @ 10 id=1 gtd expire=50
        at 50
    """)
    update = session.run_lines("b sell 1 ACME @ 10 id=2")
    assert (bids(session), asks(session)) == ([], [(2, 10, 1)])
    assert update.trades == ()


def test_a_log_entry_produces_one_update_with_only_the_net_changes(session):
    lines = ["a buy 5 ACME @ 10 id=1", "a sell 5 ACME @ 12 id=2", "b buy 9 ACME @ 12 id=3", "a cancel 1"]
    session.run(lines)
    [update] = session.updates
    assert (update.first_sequence, update.sequence) == (2, 6)
    assert update.orders == (OrderChange(3, BUY, 12, 4, to_back=True),)
    assert update.levels == (LevelChange(BUY, 12, 4, 1),)


# --- Trading ---------------------------------------------------------------------------------------------------------


def test_an_order_that_trades_at_once_is_never_seen_in_the_book(session):
    session.run_lines("a sell 5 ACME @ 10 id=1")
    update = session.run_lines("b buy 3 ACME @ 12 id=2")
    assert update.orders == (OrderChange(1, SELL, 10, 2, to_back=False),)
    assert update.levels == (LevelChange(SELL, 10, 2, 1),)
    assert [(trade.price, trade.quantity) for trade in update.trades] == [(10, 3)]
    assert session.market.last_price == 10


def test_the_unfilled_part_of_a_limit_order_rests_in_the_book(session):
    session.run_lines("a sell 5 ACME @ 10 id=1")
    session.run_lines("b buy 8 ACME @ 12 id=2")
    assert (bids(session), asks(session)) == ([(2, 12, 3)], [])


@pytest.mark.parametrize("terms", ["@ 12 id=2 ioc", "market id=2"])
def test_the_unfilled_part_of_an_ioc_or_market_order_does_not_rest(session, terms):
    session.run_lines("a sell 5 ACME @ 10 id=1")
    session.run_lines(f"b buy 8 ACME {terms}")
    assert (bids(session), asks(session)) == ([], [])


def test_a_resting_order_that_trades_keeps_its_place(session):
    session.run_lines("""
        a sell 5 ACME @ 10 id=1
        a sell 5 ACME @ 10 id=2
        b buy 3 ACME @ 10 id=3
    """)
    assert asks(session) == [(1, 10, 2), (2, 10, 5)]


# --- Icebergs --------------------------------------------------------------------------------------------------------


def test_an_iceberg_shows_only_its_display_quantity(session):
    update = session.run_lines("a sell 20 ACME @ 10 id=1 display=4")
    assert asks(session) == [(1, 10, 4)]
    assert update.levels == (LevelChange(SELL, 10, 4, 1),)


def test_a_trade_reduces_the_visible_quantity_of_an_iceberg(session):
    session.run_lines("""
        a sell 20 ACME @ 10 id=1 display=4
        b buy 3 ACME @ 10 id=2
    """)
    assert asks(session) == [(1, 10, 1)]


def test_a_refreshed_iceberg_moves_to_the_back_of_the_queue(session):
    session.run_lines("""
        a sell 20 ACME @ 10 id=1 display=4
        a sell 5 ACME @ 10 id=2
    """)
    update = session.run_lines("b buy 4 ACME @ 10 id=3")
    assert asks(session) == [(2, 10, 5), (1, 10, 4)]
    assert update.orders == (OrderChange(1, SELL, 10, 4, to_back=True),)
    assert update.levels == (), "the level shows what it showed before"


def test_an_iceberg_shows_its_remainder_if_that_is_below_the_display_quantity(session):
    session.run_lines("""
        a sell 10 ACME @ 10 id=1 display=4
        b buy 8 ACME @ 10 id=2
    """)
    assert asks(session) == [(1, 10, 2)]


def test_icebergs_refreshed_by_one_order_keep_their_relative_order(session):
    session.run_lines("""
        a sell 9 ACME @ 10 id=1 display=3
        a sell 8 ACME @ 10 id=2 display=2
        a sell 1 ACME @ 10 id=3
    """)
    update = session.run_lines("b buy 5 ACME @ 10 id=4")
    assert asks(session) == [(3, 10, 1), (1, 10, 3), (2, 10, 2)]
    assert [(change.order_id, change.to_back) for change in update.orders] == [(1, True), (2, True)]


def test_an_incoming_iceberg_trades_in_full_and_rests_with_its_display_quantity(session):
    session.run_lines("""
        a sell 9 ACME @ 10 id=1
        b buy 20 ACME @ 10 id=2 display=4
    """)
    assert bids(session) == [(2, 10, 4)]


def test_an_update_does_not_reveal_the_hidden_quantity_of_an_iceberg(session):
    update = session.run_lines("a sell 987654 ACME @ 10 id=1 display=12345")
    assert "987654" not in str(update)
    assert "12345" in str(update)


# --- Self-trade prevention -------------------------------------------------------------------------------------------


def test_a_self_trade_decrement_reduces_the_hidden_part_first_and_keeps_priority(session):
    session.run_lines("""
        a sell 20 ACME @ 10 id=1 display=4
        b sell 5 ACME @ 10 id=2
        a buy 10 ACME @ 10 id=3 stp=decrement_and_cancel
    """)
    assert asks(session) == [(1, 10, 4), (2, 10, 5)]
    session.run_lines("a buy 8 ACME @ 10 id=4 stp=decrement_and_cancel")
    assert asks(session) == [(1, 10, 2), (2, 10, 5)]


def test_a_decremented_incoming_iceberg_rests_with_its_full_display_quantity(session):
    session.run_lines("""
        a sell 6 ACME @ 10 id=1
        a buy 20 ACME @ 10 id=2 display=5 stp=decrement_and_cancel
    """)
    assert (bids(session), asks(session)) == ([(2, 10, 5)], [])


def test_orders_canceled_by_self_trade_prevention_leave_the_book(session):
    session.run_lines("""
        a sell 6 ACME @ 10 id=1
        a buy 2 ACME @ 10 id=2 stp=cancel_both
    """)
    assert (bids(session), asks(session)) == ([], [])


# --- Replace ---------------------------------------------------------------------------------------------------------


@pytest.fixture
def queue(session) -> FollowedSession:
    """An iceberg ahead of another order; 5 of it have traded, of its second peak 3 are left."""
    session.run_lines("""
        a sell 20 ACME @ 10 id=1 display=4 gtd expire=90
        c sell 9 ACME @ 10 id=2
        b buy 13 ACME @ 10 id=3
        c sell 7 ACME @ 10 id=4
        b buy 1 ACME @ 10 id=5
    """)
    assert asks(session) == [(1, 10, 3), (4, 10, 7)]
    return session


@pytest.mark.parametrize(
    ("change", "shown"),
    [("quantity=18", 3), ("quantity=20", 3), ("quantity=8", 3), ("quantity=7", 2)],
)
def test_lowering_the_quantity_keeps_priority_and_reduces_the_hidden_part_first(queue, change, shown):
    queue.run_lines(f"a replace 1 {change}")
    assert asks(queue) == [(1, 10, shown), (4, 10, 7)]


@pytest.mark.parametrize(
    ("change", "shown"),
    [("quantity=21", 4), ("display=5", 5), ("display=3", 3), ("display=0", 15), ("expire=91", 4)],
)
def test_a_higher_quantity_or_a_new_display_or_expiry_loses_priority(queue, change, shown):
    update = queue.run_lines(f"a replace 1 {change}")
    assert asks(queue) == [(4, 10, 7), (1, 10, shown)]
    assert update.orders == (OrderChange(1, SELL, 10, shown, to_back=True),)


def test_a_price_change_moves_the_order_to_the_new_level(queue):
    update = queue.run_lines("a replace 1 price=11")
    assert asks(queue) == [(4, 10, 7), (1, 11, 4)]
    assert set(update.levels) == {LevelChange(SELL, 10, 7, 1), LevelChange(SELL, 11, 4, 1)}


def test_changing_the_price_and_back_within_one_entry_loses_priority(session):
    session.run_lines("""
        a buy 5 ACME @ 10 id=1
        b buy 6 ACME @ 10 id=2
    """)
    session.run(["a replace 1 price=11", "a replace 1 price=10"])
    assert bids(session) == [(2, 10, 6), (1, 10, 5)]
    [update] = session.updates
    assert update.levels == ()


def test_lowering_the_quantity_to_the_filled_quantity_removes_the_order(queue):
    queue.run_lines("a replace 1 quantity=5")
    assert asks(queue) == [(4, 10, 7)]


# --- Stops -----------------------------------------------------------------------------------------------------------


def test_a_stop_order_is_not_in_the_book_until_it_is_triggered(session):
    update = session.run_lines("a sell 5 ACME @ 10 stop=10 id=1 display=2")
    assert (update.orders, asks(session)) == ((), [])
    session.run_lines("""
        a replace 1 quantity=6
        b buy 1 ACME @ 10 id=2
    """)
    update = session.run_lines("c sell 1 ACME @ 10 id=3")
    assert asks(session) == [(1, 10, 2)]
    assert [trade.quantity for trade in update.trades] == [1]


def test_canceling_an_untriggered_stop_does_not_change_the_book(session):
    session.run_lines("a sell 5 ACME @ 10 stop=10 id=1")
    update = session.run_lines("a cancel 1")
    assert (update.orders, update.levels, update.sequence) == ((), (), 3)


# --- Auctions --------------------------------------------------------------------------------------------------------


def test_market_orders_in_an_auction_do_not_appear_in_the_price_levels(session):
    session.run_lines("""
        status ACME auction
        a buy 5 ACME market id=1
        a buy 6 ACME market id=2
        b sell 7 ACME market id=3
    """)
    assert (bids(session), asks(session)) == ([], [])
    for line in ("a replace 2 quantity=4", "a cancel 1"):
        update = session.run_lines(line)
        assert (update.orders, update.levels) == ((), ())


def test_an_uncross_trades_icebergs_on_both_sides_by_their_visible_quantity(session):
    session.run_lines("""
        status ACME auction
        a buy 10 ACME @ 12 id=1 display=4
        b buy 5 ACME @ 12 id=2
        c sell 6 ACME @ 10 id=3 display=3
    """)
    assert (bids(session), asks(session)) == ([(1, 12, 4), (2, 12, 5)], [(3, 10, 3)])
    update = session.run_lines("uncross ACME")
    # 3 off the first peak, its last 1, whose successor joins the back, then 2 off the second order.
    assert [trade.quantity for trade in update.trades] == [3, 1, 2]
    assert (bids(session), asks(session)) == ([(2, 12, 3), (1, 12, 4)], [])
    assert update.status is TradingStatus.TRADING


def test_an_uncross_does_not_refill_a_later_iceberg_whose_visible_part_is_partly_filled(session):
    session.run_lines("""
        status ACME auction
        a buy 3 ACME @ 12 id=1
        c sell 9 ACME @ 12 id=2 display=4
        uncross ACME
    """)
    assert asks(session) == [(2, 12, 1)]


def test_the_indication_is_cleared_by_a_halt_and_resent_when_the_auction_resumes(session):
    session.run_lines("""
        status ACME auction
        a buy 5 ACME @ 12 id=1
    """)
    update = session.run_lines("b sell 3 ACME @ 12 id=2")
    assert update.indication == session.market.indication == Indication(12, 3, 2, BUY)
    update = session.run_lines("status ACME halted")
    assert update.indication == session.market.indication == NO_INDICATION
    update = session.run_lines("status ACME auction")
    assert update.indication == Indication(12, 3, 2, BUY), "told anew"


def test_a_halted_book_may_be_crossed(session):
    session.run_lines("""
        status ACME auction
        a buy 5 ACME @ 12 id=1
        b sell 3 ACME @ 11 id=2
        status ACME halted
    """)
    assert session.market.top == TopOfBook(PriceLevel(12, 5, 1), PriceLevel(11, 3, 1))
    assert session.market.status is TradingStatus.HALTED


def test_a_price_band_breach_stops_an_order_midway_and_starts_an_auction():
    session = FollowedSession()
    session.run_lines("""
        instrument ACME price_decimals=0 quantity_decimals=0 tick_size=1 lot_size=1 price_band=10
        a sell 2 ACME @ 100 id=1
        b buy 1 ACME @ 100 id=2
        a sell 1 ACME @ 109 id=3
        a buy 1 ACME @ 91 id=4
        b sell 1 ACME @ 91 id=5
    """)
    update = session.run_lines("c buy 5 ACME market id=6")
    assert [trade.price for trade in update.trades] == [100]
    assert update.status is TradingStatus.AUCTION
    assert asks(session) == [(3, 109, 1)]


# --- What changes nothing --------------------------------------------------------------------------------------------


def test_a_repeated_submission_makes_no_update(session):
    session.run_lines("a buy 5 ACME @ 10 id=1")
    assert session.run_lines("a buy 5 ACME @ 10 id=1") is None
    assert bids(session) == [(1, 10, 5)]


def test_a_clock_tick_command_produces_no_update(session):
    assert session.run_lines("tick") is None


def test_a_rejection_only_advances_the_sequence(session):
    sequence = session.market.sequence
    update = session.run_lines("a cancel_all ACME")
    assert update is None, "it belongs to no symbol"
    session.run_lines("a buy 5 ACME @ 10 id=1")
    update = session.run_lines("b buy 5 ACME @ 0.5 id=2")
    assert (update.first_sequence, update.sequence) == (sequence + 2, sequence + 2)
    assert not any(update[5:])
    assert bids(session) == [(1, 10, 5)]


def test_changing_assets_or_fees_republishes_the_instrument_with_its_status(session):
    session.run_lines("level 3\nasset USD decimals=0\nasset SHARE decimals=0\nstatus ACME closed")
    terms = "price_decimals=0 quantity_decimals=0 tick_size=1 lot_size=1 base=SHARE quote=USD"
    update = session.run_lines(f"instrument ACME {terms}")
    assert (update.instrument, update.status) == (session.market.instrument, TradingStatus.CLOSED)
    assert session.market.instrument.base_asset == "SHARE"
    update = session.run_lines("fees ACME taker=0.1")
    assert (update.instrument, update.status) == (session.market.instrument, TradingStatus.CLOSED)
    assert session.market.instrument.taker_fee == 1_000
    assert session.run_lines("fees ACME taker=0.1").instrument == update.instrument, "also if they are the same"
    assert session.run_lines("fees ACME alice taker=0.2").instrument is None
