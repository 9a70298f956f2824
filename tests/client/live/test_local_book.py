"""A book kept from messages equals the market's own, at every sequence, by level and by order."""

import itertools

import pytest

from raftbook.client import Level, LocalBook
from raftbook.errors import SequenceGapError
from raftbook.extras.simulator.workload import OrderFlow
from raftbook.formats.json import command_from_fields
from raftbook.formats.json.market import book_update_to_json, level3_update_to_json
from raftbook.records.feed import Feed, MarketChannel
from raftbook.state_machine import StateMachine
from raftbook.vocabulary import RawRun, encode_command, encode_entry
from raftbook.vocabulary.commands import SetStatus
from raftbook.vocabulary.types import TradingStatus
from tests.support.sample_orders import ACME


def snapshot_of(feed, channel):
    message, lists = MarketChannel(channel, "ACME").snapshot(feed)
    return message | {name: list(map(to_json, values)) for name, (values, to_json) in lists.items()}


UPDATE_TO_JSON = {"book": book_update_to_json, "l3": level3_update_to_json}


def commands(seed, count):
    """Order flow in which the market is in an auction for a while."""
    flow = list(itertools.islice(OrderFlow(seed, ("ACME",), ("alice", "bob", "carol")), count))
    flow.insert(count // 3, SetStatus("ACME", TradingStatus.AUCTION))
    flow.insert(count // 2, SetStatus("ACME", TradingStatus.TRADING))
    return [command_from_fields("add_instrument", ACME), *flow]


def markets(seed, count):
    """(feed, update) after every entry; a few commands make one entry."""
    state = StateMachine()
    feed = Feed(state.exchange, 0, events_kept=1)
    flow = commands(seed, count)
    sequence = 1
    for index, first in enumerate(range(0, len(flow), 3), 1):
        run = RawRun("n1.1", sequence, tuple(encode_command(command) for command in flow[first : first + 3]))
        sequence += len(run.raw_commands)
        before = feed.sequence("ACME")
        feed.apply(state.apply(index, encode_entry(index * 10**6, [run])))
        for held in feed.updates_after("ACME", before):
            yield feed, held.update


@pytest.mark.parametrize("channel", UPDATE_TO_JSON)
@pytest.mark.parametrize("seed", [1, 2])
def test_a_local_book_matches_the_exchange_after_every_entry(channel, seed):
    book = None
    statuses = set()
    for number, (feed, update) in enumerate(markets(seed, 400)):
        if book is None or number % 90 == 0:
            book = LocalBook("ACME")
            book.apply(snapshot_of(feed, channel))
        else:
            book.apply(UPDATE_TO_JSON[channel](update, feed.exchange.instruments["ACME"], update.first_sequence))
        levels = snapshot_of(feed, "book")
        assert [list(level) for level in book.bids] == levels["bids"]
        assert [list(level) for level in book.asks] == levels["asks"]
        assert book.top.bid == (book.bids[0] if book.bids else None)
        assert (book.sequence, book.log_index, book.status) == (update.sequence, update.log_index, levels["status"])
        assert book.last_price == levels.get("last_price")
        assert book.indication == levels.get("indication")
        if channel == "l3":
            orders = snapshot_of(feed, "l3")
            assert (book.orders("buy"), book.orders("sell")) == (orders["bids"], orders["asks"])
            assert book.orders("buy", 2) == orders["bids"][:2]
        statuses.add(book.status)
    assert statuses == {"trading", "auction"}
    assert book.bids
    assert book.asks
    assert len(book.depth(1)[0]) == 1


def snapshot(**fields):
    return {"channel": "book", "type": "snapshot", "symbol": "ACME", "sequence": 5, "bids": [], "asks": [], **fields}


def update(sequence, **fields):
    return {"channel": "book", "type": "update", "symbol": "ACME", "sequence": sequence, **fields}


def test_an_update_without_changes_still_advances_the_sequence():
    book = LocalBook("ACME")
    book.apply(snapshot(bids=[["100.25", "3"]], log_index=2))
    book.apply(update(6))
    book.apply(update(7, bids=[["100.25", "0"]], asks=[["100.50", "2"]], log_index=4))
    assert (book.sequence, book.log_index, book.bids, book.asks) == (7, 4, [], [Level("100.50", "2")])


@pytest.mark.parametrize("sequence", [5, 7])
def test_an_out_of_sequence_update_raises_a_gap_error(sequence):
    book = LocalBook("ACME")
    book.apply(snapshot())
    with pytest.raises(SequenceGapError):
        book.apply(update(sequence))


def test_a_snapshot_replaces_the_whole_book_state():
    book = LocalBook("ACME")
    book.apply(snapshot(bids=[["1.00", "3"]], status="halted", last_price="1.00"))
    book.apply(snapshot(sequence=3, asks=[["2.00", "1"]]))
    assert (book.sequence, book.bids, book.status, book.last_price) == (3, [], "trading", None)


def test_asking_a_level_2_book_for_orders_raises_an_error():
    with pytest.raises(ValueError, match="level=3"):
        LocalBook("ACME").orders("buy")
