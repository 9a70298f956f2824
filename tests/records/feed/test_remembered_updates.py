"""The feed remembers a limited number of events, and makes updates only for those who read them."""

from itertools import count

import pytest

from raftbook.engine import (
    AddInstrument,
    CancelOrder,
    Entry,
    NewOrder,
    Number,
    OrderType,
    Run,
    Side,
    TimeInForce,
)
from raftbook.errors import SequenceGapError
from raftbook.records.feed import Feed, symbol_feed
from raftbook.state_machine import StateMachine
from raftbook.vocabulary.commands import Tick

KEPT = 100


class FedMarket:
    """A market of one instrument, and a feed of it."""

    def __init__(self) -> None:
        self.machine = StateMachine()
        self.feed = Feed(self.machine.exchange, 0, events_kept=KEPT)
        self._sequences = count(1)
        self._ids = count(1)
        one = Number(1, 0)
        self.apply(AddInstrument("ACME", price_decimals=0, quantity_decimals=0, tick_size=one, lot_size=one))

    def execute(self, *commands):
        """The entry's result, which the feed is not told yet."""
        index = self.machine.index + 1
        runs = tuple(Run("test", next(self._sequences), (command,)) for command in commands)
        return self.machine.apply_entry(index, Entry(index, runs))

    def apply(self, *commands) -> None:
        self.feed.apply(self.execute(*commands))

    def order(self, side: Side = Side.BUY, price: int = 9) -> NewOrder:
        name = f"o{next(self._ids)}"
        return NewOrder("ACME", "a", name, side, OrderType.LIMIT, TimeInForce.GTC, Number(price, 0), Number(1, 0))

    def cancel(self, order: NewOrder) -> CancelOrder:
        return CancelOrder("a", None, order.client_order_id)

    def come_and_go(self, orders: int) -> None:
        """So many orders that are canceled again, two events each."""
        for _ in range(orders):
            order = self.order()
            self.apply(order)
            self.apply(self.cancel(order))

    def restart(self) -> None:
        self.machine = StateMachine.from_snapshot(self.machine.to_snapshot())
        self.feed.restore(self.machine.exchange, self.machine.index)


@pytest.fixture
def venue() -> FedMarket:
    return FedMarket()


@pytest.fixture
def made(monkeypatch) -> list[int]:
    """The last sequence of each update that is made."""
    sequences, update_of = [], symbol_feed.update_of

    def counted(touched, *others):
        sequences.append(touched.last_sequence)
        return update_of(touched, *others)

    monkeypatch.setattr(symbol_feed, "update_of", counted)
    return sequences


@pytest.mark.wide
def test_no_book_update_is_built_without_a_subscriber(venue, made):
    venue.apply(*(venue.order() for _ in range(5_000)))
    venue.come_and_go(KEPT)
    assert venue.feed.resting_order_count("ACME") == 5_000
    assert made == []


def test_an_update_is_built_once_for_all_subscribers(venue, made):
    venue.come_and_go(2)
    for _ in range(2):
        assert [held.update.sequence for held in venue.feed.updates_after("ACME", 3)] == [4, 5]
    assert made == [4, 5]


def test_updates_for_a_subscriber_far_behind_are_built_in_steps(venue, made, monkeypatch):
    monkeypatch.setattr(symbol_feed, "EVENTS_A_STEP", 4)
    venue.come_and_go(6)
    assert not venue.feed.make_updates_after("ACME", 3)
    assert made == [4, 5, 6, 7]
    assert not venue.feed.make_updates_after("ACME", 3)
    assert venue.feed.make_updates_after("ACME", 3)
    assert made == list(range(4, 14))


def test_only_the_latest_events_are_remembered(venue, made):
    venue.come_and_go(2 * KEPT)
    oldest = venue.feed.sequence("ACME") - KEPT
    assert venue.feed.updates_after("ACME", oldest - 1) is None
    assert venue.feed.make_updates_after("ACME", oldest - 1)
    assert made == []
    assert len(venue.feed.updates_after("ACME", oldest)) == KEPT


def test_old_events_of_an_idle_symbol_are_evicted_too(venue):
    venue.come_and_go(1)
    venue.apply(*[Tick()] * KEPT)
    assert venue.feed.updates_after("ACME", 2) is None
    assert venue.feed.updates_after("ACME", 3) == []


def test_orders_restored_from_a_snapshot_do_not_appear_as_updates(venue):
    venue.apply(venue.order(), venue.order())
    venue.restart()
    assert venue.feed.updates_after("ACME", 2) is None
    venue.apply(venue.order())
    [held] = venue.feed.updates_after("ACME", 3)
    assert held.update[5:7] == (((3, Side.BUY, 9, 1, True),), ((Side.BUY, 9, 3, 3),))
    assert not any(held.update[7:])


def test_book_updates_carry_the_previous_trade_id_across_a_restart(venue):
    for _ in range(3):
        venue.apply(venue.order(), venue.order(Side.SELL))
    venue.come_and_go(1)
    assert [trade.trade_id for trade in venue.feed.latest_trades("ACME", 2)] == [2, 3]
    assert [held.previous_trade_id for held in venue.feed.updates_after("ACME", 1)] == [None, 1, 2, 3, 3]
    venue.restart()
    sequence = venue.feed.sequence("ACME")
    venue.apply(venue.order(), venue.order(Side.SELL))
    assert [held.previous_trade_id for held in venue.feed.updates_after("ACME", sequence)] == [3]


def test_a_missing_event_raises_a_sequence_gap_error(venue):
    venue.execute(venue.order())
    with pytest.raises(SequenceGapError, match="ACME: expected event 2, got 3; start again"):
        venue.apply(venue.order())
    assert venue.feed.sequence("ACME") == 1


def test_a_symbol_whose_first_event_is_missing_raises_a_sequence_gap_error(venue):
    stranger = Feed(StateMachine().exchange, 0, events_kept=KEPT)
    with pytest.raises(SequenceGapError, match="ACME: expected event 1, got 2; start again"):
        stranger.apply(venue.execute(venue.order()))
    assert "ACME" not in stranger
