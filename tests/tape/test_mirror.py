"""What the tape tells, and what a mirror makes of it. The lives of tests/engine check both too."""

from contextlib import suppress
from random import Random

import pytest
from msgspec import Raw
from msgspec.structs import replace

from raftbook.engine import Side
from raftbook.errors import TapeBreachError, TapeError, UnreadableTapeError
from raftbook.records.feed import Feed, MarketChannel
from raftbook.records.feed.channels import MARKET_CHANNELS
from raftbook.state_machine import StateMachine
from raftbook.tape.mirror import Mirror
from raftbook.tape.records import (
    Added,
    Copied,
    Lowered,
    Sequence,
    Traded,
    decode_books,
    decode_tape,
    encode_books,
    encode_live_books,
)
from raftbook.vocabulary.event_bytes import decode_plain, encode_plain
from raftbook.vocabulary.types import MAX_DECIMALS
from tests.support.tapes import changed, life, refusal
from tests.tape.venue import ACME, FUNDS, TapedVenue, traded_contract
from tests.tiers import seeds


def test_the_tape_contains_only_public_book_data():
    venue = TapedVenue()
    result = venue.enter(
        "alice sell 50 ACME @ 101 display=10 id=iceberg",
        "bob sell 5 ACME @ 101 id=b",
        "bob sell 7 ACME @ 90 stop=95 id=stop",
        "bob replace b quantity=4",
        "carol buy 12 ACME @ 101 id=c",
        "carol cancel nothing",
        "bob cancel b",
    )
    assert decode_tape(result.tape) == [
        Added(0, 1, Side.SELL, 101, 10, total=10),
        Added(0, 2, Side.SELL, 101, 5, total=15),
        Lowered(2, 4, total=14),
        Traded(0, 7, 0, 1, 101, 10, 1, 4, Side.BUY, auction=False),
        Added(0, 1, Side.SELL, 101, 10, total=14),
        Traded(0, 9, 0, 2, 101, 2, 2, 4, Side.BUY, auction=False),
        Lowered(2, 0, total=10),
        Sequence(0, 10),
    ]
    assert result.tape.hex() == (
        "98 9701000102650a0a 970100020265050f 940202040e 9b0300070001650a010401c2 9701000102650a0e "
        "9b03000900026502020401c2 940202000a 9305000a"
    ).replace(" ", "")


def test_an_entry_has_no_tape_if_it_is_private_or_below_level_5():
    assert TapedVenue().enter("asset USD decimals=2", "alice deposits 9 USD ref=r").tape == b""
    assert TapedVenue(StateMachine()).enter("level 4", ACME, "alice buy 1 ACME @ 5 id=a").tape == b""


def test_the_tape_does_not_depend_on_account_names_or_client_order_ids():
    def tape(one, other):
        result = TapedVenue().enter(
            "asset USD decimals=2",
            "instrument RAIN price_decimals=2 quantity_decimals=0 tick_size=0.01 lot_size=1 quote=USD floor=0 cap=1",
            f"{one} deposits 9 USD ref={one}",
            f"{other} deposits 9 USD ref={other}",
            f"fees RAIN {one} maker=0.1 taker=0.2",
            f"{one} buy 5 RAIN @ 0.50 display=2 id={one}1 label={one}",
            f"{other} sell 3 RAIN @ 0.50 id={other}1",
            f"{other} sell 900 RAIN @ 0.50 id={other}2",
            "clear RAIN",
        )
        return result.tape

    assert [type(record) for record in decode_tape(tape("alice", "bob"))].count(Traded) == 2
    assert tape("alice", "bob") == tape("somebody-else", "z")


def messages(feed, positions, symbols):
    """What a subscriber of each market channel gets after its position, and the snapshot of a new one."""
    for symbol in symbols:
        for channel in (MarketChannel(name, symbol) for name in MARKET_CHANNELS):
            for update in feed.updates_after(symbol, positions.get(symbol, 0)):
                yield from channel.messages_of(update, feed)
            snapshot = channel.snapshot(feed)
            yield snapshot.message, {name: found.values for name, found in snapshot.lists.items()}


@pytest.mark.parametrize("seed", seeds(10, quick=2))
def test_a_mirror_gives_the_same_feeds_as_the_venue(seed):
    mirror = None
    for machine, result in life(seed, 150):
        if result.log_index == 10 * seed + 1:
            mirror = Mirror(encode_live_books(machine.exchange), machine.index, machine.exchange.time)
            feeds = [Feed(one.exchange, machine.index, events_kept=10_000) for one in (machine, mirror)]
        elif mirror is not None and result.tape:
            positions = {symbol: feeds[0].sequence(symbol) for symbol in feeds[0]}
            feeds[0].apply(result)
            feeds[1].apply(mirror.apply(result.log_index, result.timestamp, result.tape))
            assert [*messages(feeds[1], positions, feeds[1])] == [*messages(feeds[0], positions, feeds[1])]
    assert mirror.exchange.writer.last_trade_id == machine.exchange.writer.last_trade_id > 0


BOOK = ("a sell 5 ACME @ 101 id=1", "b sell 5 ACME @ 101 id=2", "c sell 5 ACME @ 102 id=3", "d buy 5 ACME @ 99 id=4")
FAIR = Traded(0, 7, 0, 1, 101, 5, maker_order_id=1, taker_order_id=5, taker_side=Side.BUY, auction=False)


@pytest.mark.parametrize(
    ("record", "breach"),
    [
        (replace(FAIR, maker_order_id=2), "trade 1 passes order 1, which is first in line in ACME"),
        (replace(FAIR, maker_order_id=3, price=102), "trade 1 passes order 1"),
        (replace(FAIR, maker_order_id=77), "trade 1 passes order 1"),
        (replace(FAIR, price=102), "price=102.* but the book leads to .*price=101"),
        (replace(FAIR, price=100), "takes more than order 1 shows"),
        (replace(FAIR, quantity=6), "takes more than order 1 shows"),
        (replace(FAIR, trade_id=2), "not the next one"),
        (replace(FAIR, maker_order_id=77, auction=True), "does not fit the status"),
        (Added(0, 5, Side.BUY, 101, 1, 1), "order 5 rests in ACME, though it can trade"),
        (Added(0, 5, Side.BUY, 99, 1, total=1), "total=1.* but the book leads to .*total=6"),
        (Lowered(77, 0, 0), "order 77 is lowered, but"),
    ],
)
def test_a_mirror_detects_records_that_break_the_matching_rules(record, breach):
    venue = TapedVenue()
    venue.enter(*BOOK)
    venue.mirror().apply(9, 0, encode_plain([FAIR, Sequence(0, 7)]))
    with pytest.raises(TapeBreachError, match=f"in entry 9, .*{breach}"):
        venue.mirror().apply(9, 0, encode_plain([record, Sequence(0, 7)]))


@pytest.mark.parametrize(
    ("forge", "breach"),
    [
        (lambda trade: [replace(trade, maker_order_id=2)], "passes order 1"),
        (lambda trade: [replace(trade, price=100)], "order 1 does not accept the price"),
        (lambda _: [], "ACME begins to trade while its book is crossed"),
    ],
)
def test_a_mirror_checks_priority_and_limit_prices_in_an_uncross(forge, breach):
    venue = TapedVenue()
    venue.enter("status ACME auction", *BOOK, "e buy 5 ACME @ 101 id=5")
    mirror, result = venue.mirror(), venue.enter("status ACME trading")
    trade, *others = decode_tape(result.tape)
    with pytest.raises(TapeBreachError, match=breach):
        mirror.apply(result.log_index, result.timestamp, encode_plain([*forge(trade), *others]))


@pytest.mark.parametrize("tape", [b"\xc1", b"\x91\x91\x09", b"\x91\x92\x04\x01", b"\x91\x92\x04\x93\x0d\x01\x01"])
def test_an_unknown_or_garbled_tape_is_unreadable_rather_than_a_breach(tape):
    with pytest.raises(UnreadableTapeError):
        TapedVenue().mirror().apply(9, 0, tape)


def damaged(raw, numbers):
    """The same values, but for one."""
    values = whole = decode_plain(raw)
    while isinstance(values[place := numbers.randrange(len(values))], list) and values[place]:
        values = values[place]
    values[place] = numbers.choice([0, 1, 2, 3, 11, -1, 2**62, 2**63 - 1, 2**63, None, True, "ACME", [], [1]])
    return encode_plain(whole)


@pytest.mark.parametrize("seed", seeds(10, quick=2))
def test_corrupt_books_and_tapes_raise_only_tape_errors(seed):
    numbers, books = Random(seed), None
    for machine, result in life(seed, 80):
        for _ in range(5 if books and result.tape else 0):
            with suppress(TapeError):
                Mirror(books, 0, 0).apply(result.log_index, result.timestamp, damaged(result.tape, numbers))
            with suppress(TapeError):
                mirror = Mirror(damaged(books, numbers), 0, 0)
                feed = Feed(mirror.exchange, 0, events_kept=1)
                positions = {symbol: feed.sequence(symbol) for symbol in feed}
                feed.apply(mirror.apply(result.log_index, result.timestamp, result.tape))
                assert [*messages(feed, positions, feed)]
        books = (encode_live_books if seed % 2 else encode_books)(machine.exchange)


@pytest.mark.parametrize(
    ("record", "breach"),
    [
        (Added(0, 1, Side.BUY, 9, 1, 1), "order 1 is in the book already, or is too large"),
        (Added(0, 5, Side.BUY, 4, 2**62, 2**62), "order 5 is in the book already, or is too large"),
        (Added(1, 5, Side.BUY, 9, 1, 1), "a record names a book that does not exist, or has ended"),
        (Lowered(1, 5, 10), "order 1 is lowered, but the book does not show more of it"),
        (replace(FAIR, trade_id=2), "the id of a trade is not the next one"),
        (replace(FAIR, auction=True), "a trade does not fit the status of its book"),
        (replace(FAIR, quantity=2**62), "a trade is too large"),
        (replace(FAIR, sequence=5), "the sequence of a book goes back"),
        (replace(FAIR, taker_order_id=4), "the taker of a trade already rests in the book"),
        (FAIR, "the tape has other records than the books lead to"),
    ],
)
def test_a_breach_error_describes_the_violated_rule(record, breach):
    venue = TapedVenue()
    venue.enter(*BOOK)
    assert refusal(venue.mirror(), record) == breach


def test_a_price_level_cannot_overflow():
    orders = [Added(0, order_id, Side.BUY, 1, 2**62, 2**62) for order_id in (1, 2)]
    assert refusal(TapedVenue().mirror(), *orders) == "order 2 is in the book already, or is too large"


@pytest.mark.parametrize("fields", [{"quantity": 6}, {"price": 102}])
def test_an_uncross_trade_beyond_the_quantity_or_limit_of_an_order_is_a_breach(fields):
    venue = TapedVenue()
    venue.enter("status ACME auction", *BOOK, "e buy 5 ACME @ 101 id=5")
    mirror, (trade, *_) = venue.mirror(), decode_tape(venue.enter("status ACME trading").tape)
    assert refusal(mirror, replace(trade, **fields)).endswith(" does not accept the price or quantity of trade 1")


@pytest.mark.parametrize(
    ("fields", "breach"),
    [
        ({"price_decimals": MAX_DECIMALS + 1}, "an instrument has too many decimals"),
        ({"symbol": "no symbol"}, "a symbol is not valid"),
        ({"symbol": "ACME"}, "an instrument has two books"),
    ],
)
def test_books_with_an_impossible_instrument_are_refused(fields, breach):
    books = decode_books(encode_books(TapedVenue().machine.exchange))
    instrument = books.books[0].instrument._replace(symbol="OTHER", price_decimals=MAX_DECIMALS)
    books.books.append(replace(books.books[0], instrument=instrument))
    Mirror(encode_plain(books), 0, 0)
    books.books[1] = replace(books.books[1], instrument=instrument._replace(**fields))
    with pytest.raises(TapeBreachError, match=f"^{breach}$"):
        Mirror(encode_plain(books), 0, 0)


def test_an_event_for_an_unknown_book_is_a_breach():
    venue = TapedVenue()
    mirror, (event, _) = venue.mirror(), decode_tape(venue.enter("status ACME halted").tape)
    assert refusal(mirror, changed(event, symbol="OTHER")) == "an event names a book that does not exist, or has ended"


def test_the_error_names_which_part_of_the_tape_is_unreadable():
    venue = TapedVenue()
    venue.enter(*BOOK, "e buy 1 ACME @ 101 id=5")
    trade = Copied(Raw(venue.machine.exchange.books["ACME"].trades[0]))
    for tape, text in (
        (b"\xc1", "the tape of entry 9 cannot be read"),
        (encode_plain([Copied(Raw(b"\x01"))]), "an event of the tape cannot be read"),
        (encode_plain([trade]), "the tape has an event of the kind trade"),
    ):
        with pytest.raises(UnreadableTapeError, match=text):
            venue.mirror().apply(9, 0, tape)
    with pytest.raises(UnreadableTapeError, match="the books cannot be read"):
        Mirror(b"\xc1", 0, 0)


def test_a_mirror_matches_the_venue_whether_it_started_early_or_late():
    venue = TapedVenue()
    mirror, exchange = venue.mirror(), venue.machine.exchange
    for line in (
        *(*FUNDS, *traded_contract("RAIN"), "fees RAIN maker=0.1 taker=0.2", "status RAIN ended", "settle RAIN 1"),
        *(*BOOK, "a replace 1 quantity=1", "b cancel 2", "status ACME auction", "e buy 2 ACME @ 102 id=5"),
        *("f buy 1 ACME market id=6", "status ACME trading", "g sell 1 ACME @ 99 id=7"),
    ):
        if (result := venue.enter(line, after_s=1)).tape:
            mirror.apply(result.log_index, result.timestamp, result.tape)
        assert encode_books(exchange) == mirror.signed_forms()[0] == venue.mirror().signed_forms()[0]
    assert (venue.mirror().exchange.log_index, venue.mirror().exchange.time) == (exchange.log_index, exchange.time)


@pytest.mark.parametrize(
    ("fields", "breach"),
    [({"sequence": 0}, "the sequence of a book goes back"), ({"timestamp": -1}, "a time is out of range")],
)
def test_the_first_event_of_a_book_needs_a_sequence_and_a_time(fields, breach):
    venue = TapedVenue()
    mirror, (event, _) = venue.mirror(), decode_tape(venue.enter(ACME.replace("ACME", "OTHER")).tape)
    assert refusal(mirror, changed(event, **fields)) == breach


def test_the_trades_of_one_order_in_an_uncross_cannot_overflow():
    venue = TapedVenue()
    venue.enter("status ACME auction", *BOOK)
    first = replace(FAIR, price=2**62, quantity=1, auction=True)
    assert refusal(venue.mirror(), first, replace(first, trade_id=2, sequence=9)) == "a trade is too large"


def test_an_event_may_have_the_maximum_64_bit_sequence_and_timestamp():
    venue, highest = TapedVenue(), 2**63 - 1
    mirror, (event, _) = venue.mirror(), decode_tape(venue.enter("status ACME halted").tape)
    event = changed(event, log_index=9, sequence=highest, timestamp=highest)
    mirror.apply(9, 0, encode_plain([event, Sequence(0, highest)]))
    assert mirror.exchange.books["ACME"].sequence == highest
