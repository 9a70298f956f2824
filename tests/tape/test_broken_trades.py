"""A mirror checks what it can know of a broken trade, and believes the rest."""

from __future__ import annotations

import pytest
from msgspec import Raw
from msgspec.structs import replace

from raftbook.engine import Number
from raftbook.errors import TapeBreachError
from raftbook.tape.mirror import Mirror
from raftbook.tape.records import Copied, decode_tape, encode_books, encode_live_books
from raftbook.vocabulary.event_bytes import decode_event, decode_trade, encode_event, encode_plain
from tests.engine.test_broken_trades import correction, trade_at
from tests.tape.venue import Venue


def trade(venue, *prices):
    return venue.enter(*(order for price in prices for order in trade_at(price, price)))


def take_back(venue, trade_id, **changes):
    exchange = venue.machine.exchange
    trades = [*map(decode_trade, exchange.books["ACME"].trades)]
    return venue.enter(correction(exchange, trades, trade_id - 1)._replace(**changes))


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
def test_a_false_broken_trade_is_a_breach(lie, breach):
    venue = Venue()
    mirror = venue.mirror()
    follow(mirror, venue.enter("level 7"), trade(venue, 11, 12), take_back(venue, 2), trade(venue, 13, 14))
    result = take_back(venue, 4)
    copied, sequence = decode_tape(result.tape)
    event = replace(decode_event(bytes(copied.event)), **lie)
    with pytest.raises(TapeBreachError, match=breach):
        mirror.apply(result.log_index, result.timestamp, encode_plain([Copied(Raw(encode_event(event))), sequence]))


def test_a_correction_that_the_mirror_could_not_see_is_no_breach():
    venue = Venue()
    early = venue.mirror()
    of_level_6 = dict.fromkeys(("previous_trade_id", "previous_price", "latest_trade_id", "latest_price"))
    follow(early, venue.enter("level 6"), trade(venue, 11, 12, 13, 14), take_back(venue, 2, **of_level_6))
    follow(early, venue.enter("level 7"), take_back(venue, 3, previous_trade_id=1, previous_price=Number(11, 0)))
    late, result = venue.mirror(), take_back(venue, 4)
    for mirror in (early, late):
        follow(mirror, result)
        assert mirror.exchange.books["ACME"].last_price == 11
        assert encode_books(venue.machine.exchange) in mirror.signed_forms()


def test_a_trade_of_an_ended_book_is_taken_back_whether_or_not_the_mirror_has_the_book():
    venue = Venue()
    exchange = venue.machine.exchange
    venue.enter("level 7")
    trade(venue, 11, 12)
    venue.enter("status ACME ended")
    with_book, without = venue.mirror(), Mirror(encode_live_books(exchange), venue.machine.index, exchange.time)
    result = take_back(venue, 2)
    follow(without, result)
    follow(with_book, result)
    assert (with_book.exchange.books["ACME"].last_price, [*without.exchange.books]) == (11, [])
