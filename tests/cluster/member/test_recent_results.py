"""A feed that is made of a snapshot and its recent results serves what the feed before it has served."""

import hashlib
from random import Random

import pytest

from raftbook.cluster.member.recent_results import VERSION, decode_recent, encode_recent
from raftbook.engine import Entry, Run
from raftbook.records.feed import Feed
from raftbook.state_machine import StateMachine
from raftbook.vocabulary.commands import AddInstrument, NewOrder, RaiseLevel, SetLimits
from raftbook.vocabulary.execution import EntryResult, ExecutedRun, Touched
from raftbook.vocabulary.types import NEWEST_LEVEL, Number, OrderType, Side, TimeInForce
from tests.engine.dense_flow import DenseFlow
from tests.engine.stamp_flow import StampFlow

pytestmark = pytest.mark.quick

FIELDS = {
    EntryResult: "log_index timestamp events event_count orders filled filled_count marks runs touched is_cut tape",
    ExecutedRun: "origin first_sequence count place stamps skips",
    Touched: "symbol first_sequence last_sequence instrument phase indication settlement_price changes trades",
}


def fields_of(value):
    if type(value) in FIELDS:
        names = FIELDS[type(value)].split()
        fields = {*getattr(value, "__slots__", ())} - {"keys"}  # Only the history reads those, right after the entry.
        assert {*names} >= fields, "recent_results.py must store the new field"
        return [fields_of(getattr(value, name)) for name in names]
    return [*map(fields_of, value)] if type(value) is list else value


def served(feed: Feed):
    """All that readers can get, from every position."""
    found: list[object] = [[(symbol, feed.sequence(symbol), feed.log_time(symbol)) for symbol in feed], feed.index]
    for index in range(feed.index + 1):
        entries = feed.entries_after(index)
        found += [entries and fields_of(entries[0].result), entries and len(entries), feed.tapes.after(index, 1)]
    for symbol in feed:
        for sequence in range(feed.sequence(symbol) + 1):
            updates = feed.updates_after(symbol, sequence)
            found.append(updates and (len(updates), updates[0].update, updates[0].previous_trade_id))
    return found


@pytest.mark.parametrize("events_kept", [1, 40, 1_000_000])
def test_a_restored_feed_serves_the_same_messages_as_the_original(events_kept):
    flow, stamps = DenseFlow(Random(events_kept)), StampFlow(Random(events_kept))
    first = second = StateMachine()
    feeds = {first: Feed(first.exchange, 0, events_kept=events_kept)}
    now, submitted, commands = flow.first_moment, 0, [RaiseLevel(NEWEST_LEVEL), *flow.instruments()]
    for index in range(1, 100):
        for machine, feed in feeds.items():
            feed.apply(machine.apply_entry(index, Entry(now, (Run("test", submitted + 1, commands),))))
        if index % 20 == 0:
            assert served(feeds[second]) == served(feeds[first])
            raw = encode_recent(second, feeds[second].past(), [])
            second = StateMachine.from_snapshot(second.to_snapshot())
            feeds = {first: feeds[first], second: Feed(second.exchange, index, events_kept=events_kept)}
            feeds[second].remember(decode_recent(raw, second))
            assert served(feeds[second]) == served(feeds[first])
        submitted += len(commands)
        now += flow.elapsed(now)
        commands = (
            stamps.around(now, flow.commands(now, first.exchange.orders(), first.exchange.statuses))
            or flow.instruments()
        )
    assert served(feeds[second]) == served(feeds[first])


def traded() -> tuple[StateMachine, Feed, EntryResult]:
    machine = StateMachine()
    feed = Feed(machine.exchange, 0, events_kept=1)
    buy = NewOrder("ACME", "alice", "b", Side.BUY, OrderType.LIMIT, TimeInForce.GTC, Number(100, 0), Number(2, 0))
    sell = buy._replace(account="bob", side=Side.SELL, quantity=Number(1, 0))
    commands = [RaiseLevel(5), AddInstrument("ACME", 2, 0, Number(1, 2), Number(1, 0)), buy, sell]
    result = machine.apply_entry(1, Entry(1, (Run("test", 1, commands),)))
    feed.apply(result)
    return machine, feed, result


def test_results_needed_for_order_reports_are_saved_even_if_the_feed_has_dropped_them():
    machine, feed, result = traded()
    feed.apply(machine.apply_entry(2, Entry(2, (Run("test", 5, [RaiseLevel(5)]),))))
    assert feed.entries_after(0) is None
    past = decode_recent(encode_recent(machine, feed.past(), [result, result]), machine)
    assert [one.log_index for one in past.results] == [1, 2]
    assert fields_of(past.results[0]) == fields_of(result)


def test_saved_results_keep_the_instrument_as_it_was_before_each_change():
    machine, feed, first = traded()
    results = [first]
    for index in (2, 3, 4):
        change = SetLimits("ACME", max_open_orders=index)
        results.append(machine.apply_entry(index, Entry(index, (Run("test", index + 3, [change]),))))
        feed.apply(results[-1])
    past = decode_recent(encode_recent(machine, feed.past(), results), machine)
    assert [one.touched[0].instrument.max_open_orders for one in past.results[1:]] == [2, 3, 4]
    assert fields_of(past.results) == fields_of(results)


def test_saved_results_from_a_different_log_or_format_version_are_refused():
    machine, feed, _ = traded()
    raw = encode_recent(machine, feed.past(), [])
    with pytest.raises(ValueError, match="another log"):
        decode_recent(raw, StateMachine())
    with pytest.raises(ValueError, match="another release"):
        decode_recent(bytes([VERSION + 1]) + raw[1:], machine)


def test_a_change_to_the_encoding_of_recent_results_requires_a_new_format_version():
    _, _, result = traded()
    inner = result.marks + result.orders + result.filled + result.touched[0].changes
    assert (VERSION, hashlib.sha256(inner).hexdigest()[:16]) == (2, "065b35f6fbcc52b1")
