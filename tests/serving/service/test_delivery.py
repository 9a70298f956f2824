"""Subscribers get every update once, even if something happens during a snapshot, a catch-up or a delivery."""

import asyncio
from types import SimpleNamespace

import pytest

from raftbook.records.feed import AccountOrders, MarketChannel, TapeChannel
from raftbook.serving.server.formats import slices
from raftbook.serving.server.formats.frames import Encoding
from raftbook.serving.service.feeds import delivery, empty_updates
from raftbook.serving.service.feeds.outlet import Outlet
from raftbook.vocabulary.commands import CancelAfter, Tick
from raftbook.vocabulary.types import Side
from tests.engine.exchanges import ACME, limit
from tests.support.frames import messages_in
from tests.support.memory_node import MemoryNode, make_config
from tests.support.old_venue import archive, old_venue

L3 = MarketChannel("l3", "ACME")
MANY = slices.TINY_READING + 1
"""A snapshot or a catch-up of so many orders waits in the queue of large reads."""


class Market:
    """A node whose updates are delivered only when a test calls `deliver`."""

    def __init__(self, **limits):
        self.node = MemoryNode(make_config(**limits))
        self.node.execute(ACME)
        self.delivery = delivery.Delivery(lambda: self.node.feed, slices.Slices())

    def buy(self, count=1, account="alice"):
        """Enters the orders in one log entry."""
        self.node.execute(*(limit(account, f"o{self.node.taken}-{at}", Side.BUY, 100, 1) for at in range(count)))

    def subscribe(self, channel, after=None, client="", interval_s=0.0):
        """Returns the subscription, and the list that collects its messages."""
        heard = []
        socket = SimpleNamespace(buffered_bytes=0, write_frames=lambda frames: heard.extend(messages_in(frames)))
        socket.write_pieces = lambda pieces: socket.write_frames(b"".join(pieces))
        outlet = Outlet(socket, 1 << 20)
        return self.delivery.subscribe(client, outlet, channel, Encoding.JSON, after, interval_s, pytest.fail), heard

    async def deliver(self):
        self.delivery.changed()
        await asyncio.sleep(0.001)


def types(heard):
    return [message["type"] for message in heard]


@pytest.fixture
async def market(monkeypatch):
    monkeypatch.setattr(slices, "SMALL_READING", slices.TINY_READING)
    monkeypatch.setattr(delivery, "SLICE_S", 0.0)  # Each loop iteration serves one group.
    return Market()


async def test_a_subscriber_that_waits_to_catch_up_does_not_get_the_snapshot_of_another(market):
    book = MarketChannel("book", "ACME")
    market.buy(MANY)
    (_, resuming), (_, new) = market.subscribe(book, after=1), market.subscribe(book)
    assert (resuming, types(new)) == ([], ["snapshot"])
    await market.deliver()
    assert types(resuming) == ["update"] * MANY


async def test_a_subscriber_far_behind_the_kept_updates_gets_a_snapshot(monkeypatch):
    monkeypatch.setattr(delivery, "STEP_EVENTS", 1)
    market = Market(feed_events_kept=10)
    for _ in range(4):
        market.buy(5)
    for after in range(1, 10):
        assert types(market.subscribe(L3, after)[1]) == ["snapshot"]


async def test_starting_again_sends_a_snapshot_to_members_and_to_those_that_wait_for_one(market):
    _, member = market.subscribe(MarketChannel("book", "ACME"))
    market.buy(MANY)
    _, waiting = market.subscribe(L3)
    market.delivery.start_again()
    await market.deliver()
    assert (types(member), types(waiting)) == (["snapshot"] * 2, ["snapshot"])


async def test_no_event_is_skipped_if_an_older_state_replaces_the_feed_during_a_delivery(market):
    market.subscribe(AccountOrders("bob"))
    _, heard = market.subscribe(AccountOrders("alice"))
    for _ in range(3):
        market.buy(account="bob")
    market.delivery.changed()
    market.node = Market().node
    market.delivery.start_again()
    await asyncio.sleep(0.001)
    market.buy()
    await market.deliver()
    assert types(heard) == ["snapshot", "snapshot", "update"]


async def test_a_delivery_continues_if_a_subscriber_that_is_ahead_leaves_meanwhile(market):
    market.subscribe(AccountOrders("bob"))
    leaving, _ = market.subscribe(L3, after=100)
    _, heard = market.subscribe(AccountOrders("alice"))
    market.buy()
    market.delivery.changed()
    market.delivery.unsubscribe(leaving)
    await asyncio.sleep(0.001)
    assert types(heard) == ["snapshot", "update"]


async def test_a_long_interval_does_not_delay_a_subscriber_with_a_short_one(market):
    (_, quick), (_, slow) = (market.subscribe(L3, 1, interval_s=interval_s) for interval_s in (0.1, 10.0))
    for _ in range(2):
        market.buy()
        await market.deliver()
    await asyncio.sleep(0.2)
    assert (len(quick), len(slow)) == (2, 1)


async def test_a_slow_delivery_is_followed_by_a_pause(market, monkeypatch):
    def write_slowly(frames):
        write(frames)
        asyncio.get_running_loop()._selector.now += delivery.SLICE_S

    monkeypatch.setattr(delivery, "SLICE_S", 1.0)
    await asyncio.sleep(10)
    subscription, heard = market.subscribe(L3, after=1)
    write, subscription.outlet.socket.write_frames = subscription.outlet.socket.write_frames, write_slowly
    for _ in range(2):
        market.buy()
        await market.deliver()
    assert len(heard) == 1
    await asyncio.sleep(delivery.REST * delivery.SLICE_S)
    assert len(heard) == 2


async def test_the_pause_grows_with_the_duration_of_deliveries_that_are_slow_repeatedly(market):
    def write_slowly(frames):
        write(frames)
        asyncio.get_running_loop()._selector.now += 1.0

    subscription, heard = market.subscribe(L3, after=1)
    write, subscription.outlet.socket.write_frames = subscription.outlet.socket.write_frames, write_slowly
    for _ in range(3):
        market.buy()
        await market.deliver()
        await asyncio.sleep(0.5)
    assert len(heard) == 2
    await asyncio.sleep(delivery.REST)
    assert len(heard) == 3


async def test_an_account_feed_far_behind_catches_up_in_steps_without_a_gap(market, monkeypatch):
    monkeypatch.setattr(delivery, "STEP_EVENTS", 2)
    first = market.node.feed.index
    for _ in range(3):
        market.buy()
    _, heard = market.subscribe(AccountOrders("alice"), after=first)
    assert len(heard) == 2
    await market.deliver()
    assert [message["sequence"] - first for message in heard] == [1, 2, 3]


async def test_an_idle_account_feed_needs_no_new_snapshot_after_many_entries_of_others():
    market = Market(feed_events_kept=3)
    _, heard = market.subscribe(AccountOrders("alice"))
    for account in [*["bob"] * 10, "alice"]:
        market.buy(account=account)
        await market.deliver()
    assert types(heard) == ["snapshot", "update"]


async def test_a_delivery_without_a_history_sends_a_trades_snapshot_of_an_archived_book(market):
    market.node = await old_venue()
    archive(market.node)
    assert types(market.subscribe(MarketChannel("trades", "C0"))[1]) == ["snapshot"]


async def test_news_during_a_delivery_is_sent_after_it(market):
    errors = []
    asyncio.get_running_loop().set_exception_handler(lambda _, context: errors.append(context))
    *_, (_, heard) = (market.subscribe(AccountOrders(name)) for name in ("bob", "carol", "dave", "alice"))
    for _ in range(2):
        market.buy()
        market.delivery.changed()
    await asyncio.sleep(0.001)
    assert (types(heard), errors) == (["snapshot", "update", "update"], [])


class Deferring:
    """A channel that sends one message, with the last catch-up step. It lists the updates of all steps."""

    key, symbol = ("deferring",), "ACME"

    def head(self, feed):
        return feed.sequence(self.symbol)

    def messages_of_step(self, feed, updates, untold):
        untold = [*(untold or ()), *(update.touched.last_sequence for update in updates)]
        return ([{"updates": untold}], None) if untold[-1] == self.head(feed) else ([], untold)


async def test_subscribers_that_meet_during_a_catch_up_each_get_their_own_deferred_updates(market, monkeypatch):
    monkeypatch.setattr(delivery, "STEP_EVENTS", 2)
    _, early = market.subscribe(Deferring(), after=1)
    market.buy()
    _, late = market.subscribe(Deferring(), after=2)
    market.buy(3)
    market.buy()
    await market.deliver()
    assert (early, late) == ([{"updates": [2, 5, 6]}], [{"updates": [5, 6]}])


async def test_only_market_channels_count_as_subscribed_symbols(market):
    for channel in (L3, AccountOrders("alice", "OTHER")):
        market.subscribe(channel)
    assert market.delivery.symbols() == {"ACME"}


async def test_empty_tape_updates_are_not_delayed_for_a_hurried_client_or_if_the_feed_lacks_their_entries(monkeypatch):
    monkeypatch.setattr(empty_updates, "HOLD_PER_READER_S", empty_updates.LONGEST_HOLD_S)
    market = Market(feed_events_kept=3)
    await asyncio.sleep(2 * empty_updates.HURRY_S)
    tapes = [market.subscribe(TapeChannel(), market.node.feed.index, name)[0] for name in ("alice", "bob")]
    for tape in tapes:
        tape.awaits = frozenset([tape.client])
    market.delivery.hurry("alice", empty_updates.HURRY_S)
    market.node.execute(CancelAfter("carol", 60))
    market.delivery.hurry("alice")  # This does not shorten the earlier request.
    for entries, lags in ((0, [0, 0]), (1, [0, 1]), (1, [0, 2]), (5, [0, 0])):
        for _ in range(entries):
            market.node.execute(CancelAfter("carol", 60))
        await market.deliver()
        assert [market.node.feed.index - tape.position for tape in tapes] == lags
    market.buy(account="carol")
    await market.deliver()
    assert [tape.position for tape in tapes] == [market.node.feed.index] * 2, "an update with entries is never delayed"


async def test_an_empty_tape_update_is_delayed_only_for_a_limited_time_however_many_readers_there_are(monkeypatch):
    monkeypatch.setattr(empty_updates, "HOLD_PER_READER_S", 10 * empty_updates.LONGEST_HOLD_S)
    market = Market()
    tapes = [market.subscribe(TapeChannel(), market.node.feed.index, name)[0] for name in ("alice", "bob")]
    for tape in tapes:
        tape.awaits = frozenset([tape.client])
    for command, lag in ((CancelAfter("carol", 60), 0), (Tick(), 0), (CancelAfter("carol", 60), 1)):
        market.node.execute(command)
        await market.deliver()
        assert [market.node.feed.index - tape.position for tape in tapes] == [lag] * 2
    await asyncio.sleep(empty_updates.LONGEST_HOLD_S)
    assert [tape.position for tape in tapes] == [market.node.feed.index] * 2
