"""A mirror checks what it can know of a broken trade, and believes the rest."""

import pytest
from msgspec import Raw
from msgspec.structs import replace

from raftbook.engine import Number
from raftbook.errors import TapeBreachError
from raftbook.tape.mirror import Mirror
from raftbook.tape.records import Copied, decode_books, decode_tape, encode_books, encode_live_books
from raftbook.vocabulary.event_bytes import decode_event, encode_event, encode_plain
from tests.support.tapes import changed, refusal, take_back, trade
from tests.tape.venue import TapedVenue


def follow(mirror, *results):
    for result in results:
        if result.tape:
            mirror.apply(result.log_index, result.timestamp, result.tape)


@pytest.mark.parametrize(
    ("lie", "breach"),
    [
        ({"trade_id": 2}, "twice"),
        ({"trade_id": 5}, "has not happened"),
        ({"price": 9}, "other terms"),
        ({"quantity": 2}, "other terms"),
        ({"last_price": 9}, "last price"),
        ({"last_price": 11, "last_trade_id": 1}, "last price"),
        ({"last_price": None, "last_trade_id": None}, "last price"),
    ],
)
def test_a_forged_trade_bust_raises_a_breach_error(lie, breach):
    venue = TapedVenue()
    mirror = venue.mirror()
    follow(mirror, venue.enter("level 7"), trade(venue, 11, 12), take_back(venue, 2), trade(venue, 13, 14))
    result = take_back(venue, 4)
    copied, sequence = decode_tape(result.tape)
    event = replace(decode_event(bytes(copied.event)), **lie)
    with pytest.raises(TapeBreachError, match=breach):
        mirror.apply(result.log_index, result.timestamp, encode_plain([Copied(Raw(encode_event(event))), sequence]))


def test_a_mirror_accepts_a_trade_bust_after_an_earlier_correction_that_was_not_on_the_tape():
    venue = TapedVenue()
    early = venue.mirror()
    of_level_6 = dict.fromkeys(("previous_trade_id", "previous_price", "latest_trade_id", "latest_price"))
    follow(early, venue.enter("level 6"), trade(venue, 11, 12, 13, 14), take_back(venue, 2, **of_level_6))
    follow(early, venue.enter("level 7"), take_back(venue, 3, previous_trade_id=1, previous_price=Number(11, 0)))
    late, result = venue.mirror(), take_back(venue, 4)
    for mirror in (early, late):
        follow(mirror, result)
        assert mirror.exchange.books["ACME"].last_price == 11
        assert encode_books(venue.machine.exchange) in mirror.signed_forms()


def test_a_bust_in_an_ended_book_is_applied_whether_or_not_the_mirror_has_the_book():
    venue = TapedVenue()
    exchange = venue.machine.exchange
    venue.enter("level 7")
    trade(venue, 11, 12)
    venue.enter("status ACME ended")
    with_book, without = venue.mirror(), Mirror(encode_live_books(exchange), venue.machine.index, exchange.time)
    result = take_back(venue, 2)
    follow(without, result)
    follow(with_book, result)
    assert (with_book.exchange.books["ACME"].last_price, [*without.exchange.books]) == (11, [])


@pytest.mark.parametrize(
    ("lie", "breach"),
    [
        ({"trade_id": 0}, "trade 0 is taken back twice, or has not happened"),
        ({"price": 12}, "trade 3 is taken back with other terms than it had"),
        ({"quantity": 2}, "trade 3 is taken back with other terms than it had"),
        *(
            ({"last_trade_id": trade_id, "last_price": price}, "the last price of ACME is not that of the last trade")
            for trade_id, price in ((0, 12), (2, 11), (3, 13), (4, 12), (None, 12))
        ),
    ],
)
def test_a_mirror_checks_a_bust_against_trades_from_its_initial_snapshot(lie, breach):
    venue = TapedVenue()
    venue.enter("level 7")
    trade(venue, 11, 12, 13)
    mirror, honest, result = venue.mirror(), venue.mirror(), take_back(venue, 3)
    follow(honest, result, take_back(venue, 1), take_back(venue, 2))
    assert honest.signed_forms() == [encode_books(venue.machine.exchange)]
    copied, sequence = decode_tape(result.tape)
    with pytest.raises(TapeBreachError, match=breach):
        mirror.apply(result.log_index, result.timestamp, encode_plain([changed(copied, **lie), sequence]))


@pytest.mark.parametrize("price", [0, 2**63 - 1])
def test_a_mirror_accepts_any_price_in_the_bust_of_a_trade_that_it_does_not_store(price):
    venue = TapedVenue()
    venue.enter("level 7")
    trade(venue, 11, 12)
    books = decode_books(encode_books(venue.machine.exchange))
    del books.books[0].trades[0]
    mirror, result = Mirror(encode_plain(books), 0, 0), take_back(venue, 1)
    copied, sequence = decode_tape(result.tape)
    mirror.apply(result.log_index, result.timestamp, encode_plain([changed(copied, price=price), sequence]))
    assert mirror.exchange.adjustments.of_trade(1) is not None
    assert mirror.exchange.books["ACME"].has_broken_trades


def test_a_bust_is_refused_if_its_trade_id_falls_between_two_known_trades():
    venue = TapedVenue()
    venue.enter("level 7")
    trade(venue, 11, 12, 13)
    books = decode_books(encode_books(venue.machine.exchange))
    del books.books[0].trades[1]
    mirror, records = Mirror(encode_plain(books), 0, 0), decode_tape(take_back(venue, 2).tape)
    assert refusal(mirror, *records) == "trade 2 is taken back with other terms than it had"


@pytest.mark.parametrize(
    ("lie", "breach"), [({"price": 9}, "with other terms"), ({"last_price": 9}, "the last price of ACME")]
)
def test_a_mirror_refuses_a_false_bust_of_a_trade_in_the_same_entry(lie, breach):
    venue = TapedVenue()
    venue.enter("level 7")
    mirror, (*trades, _) = venue.mirror(), decode_tape(trade(venue, 11, 12).tape)
    copied, sequence = decode_tape(take_back(venue, 2).tape)
    assert breach in refusal(mirror, *trades, changed(copied, **lie), sequence)


def test_a_mirror_accepts_a_last_price_that_implies_an_unpublished_earlier_bust():
    venue = TapedVenue()
    mirror = venue.mirror()
    follow(mirror, venue.enter("level 7"), trade(venue, 11, 12, 13), take_back(venue, 1))
    copied, sequence = decode_tape(take_back(venue, 2).tape)
    mirror.apply(9, 0, encode_plain([changed(copied, log_index=9, last_trade_id=None, last_price=None), sequence]))
    assert [mirror.exchange.adjustments.of_trade(trade_id).adjustment_id for trade_id in (1, 2)] == [1, 2]


def test_a_bust_of_the_newest_trade_brings_back_the_price_before_it():
    venue = TapedVenue()
    mirror = venue.mirror()
    follow(mirror, venue.enter("level 7"), trade(venue, 11), take_back(venue, 1))
    follow(mirror, trade(venue, 12, 13), take_back(venue, 3))
    assert mirror.exchange.books["ACME"].last_price == 12
