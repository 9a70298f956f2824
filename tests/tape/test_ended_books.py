"""A mirror needs no book that has ended, and still checks what it can know of them."""

import msgspec
import pytest
from msgspec.structs import replace

from raftbook.engine import Side
from raftbook.errors import TapeBreachError, TapeError
from raftbook.tape.mirror import Mirror
from raftbook.tape.records import (
    Added,
    Sequence,
    decode_books,
    decode_tape,
    encode_books,
    encode_live_books,
    size_of_books,
)
from raftbook.vocabulary.event_bytes import encode_plain
from tests.support.tapes import changed, life, refusal
from tests.tape.venue import FUNDS, TapedVenue, traded_contract
from tests.tiers import seeds


def aged(level=7):
    """Of its three books, the one in the middle has ended. It still has holders."""
    venue = TapedVenue()
    venue.enter(f"level {level}", *FUNDS, *traded_contract("OLD"), "status OLD ended", *traded_contract("NEW"))
    return venue, venue.machine.exchange


def live_mirror(exchange):
    return Mirror(encode_live_books(exchange), exchange.log_index, exchange.time)


def test_encoding_live_books_keeps_their_indexes_and_never_reads_ended_books():
    venue, exchange = aged()
    live = decode_books(encode_live_books(exchange))
    assert ([book.instrument.symbol for book in live.books], live.places, live.count) == (["ACME", "NEW"], [0, 2], 3)
    venue.enter("settle OLD 1")
    venue.enter("tick")
    visits = exchange.catalog.ended_visits
    assert (decode_books(encode_live_books(exchange)), size_of_books(exchange, only_live=True)) == (live, 3)
    assert size_of_books(exchange, only_live=False) == 3 + 101  # So a child encodes all books of an old venue.
    assert (exchange.catalog.ended_count, exchange.catalog.ended_visits) == (1, visits)


@pytest.mark.parametrize(("level", "trades"), [(6, [0, 1, 1]), (7, [0, 0, 1])])
def test_archiving_a_book_does_not_change_the_encoding_of_all_books(level, trades):
    venue, exchange = aged(level)
    venue.enter("settle OLD 1")
    venue.enter("tick")
    before = encode_books(exchange)
    _, books = msgspec.msgpack.decode(before)
    assert [len(book[-1]) for book in books] == trades
    venue.enter("tick", after_s=31 * 86_400)
    assert (exchange.books["OLD"].has_dropped_trades, encode_books(exchange)) == (level == 7, before)


@pytest.mark.parametrize("level", [5, 7])
@pytest.mark.parametrize("seed", seeds(10, quick=1))
def test_a_mirror_that_drops_ended_books_still_follows_the_tape(seed, level):
    mirror = None
    for machine, result in life(seed + 3, 150, level):
        if mirror is None or result.log_index == 100:
            mirror = live_mirror(machine.exchange)
        elif result.tape:
            mirror.apply(result.log_index, result.timestamp, result.tape)
            mirror.forget_ended()
    assert mirror.lacks_books
    assert mirror.held_books() == encode_live_books(machine.exchange)


@pytest.mark.parametrize(
    ("forge", "breach"),
    [
        (lambda result, old, new: [Added(1, 9, Side.BUY, 5, 1, 1), result, old, new], "has ended"),
        (lambda result, old, new: [result, old, new, Sequence(3, 1)], "does not exist"),
        (lambda result, old, new: [result, new, old], "not in order"),
        (lambda result, old, new: [old, result, new], "not in order"),
        (lambda result, old, new: [result, old, old, new], "not in order"),
        (lambda result, _, new: [result, new], "does not exist"),
        (lambda result, old, new: [result, replace(old, sequence=1), new], "a result belongs to no book"),
        (lambda result, old, new: [result, result, old, new], "goes back"),
        (lambda result, old, new: [result, old, replace(new, sequence=1)], "other records"),
    ],
)
def test_a_mirror_accepts_only_valid_sequence_and_settlement_records_for_a_dropped_book(forge, breach):
    venue, exchange = aged()
    mirror, other = live_mirror(exchange), live_mirror(exchange)
    entry = venue.enter("settle OLD 1", "alice buy 1 OLD @ 0.50 id=late", "alice buy 1 NEW @ 7 id=high")
    assert [one.symbol for one in other.apply(entry.log_index, entry.timestamp, entry.tape).touched] == ["NEW"]
    with pytest.raises(TapeBreachError, match=breach):
        mirror.apply(entry.log_index, entry.timestamp, encode_plain(forge(*decode_tape(entry.tape))))


@pytest.mark.parametrize("line", ["status OLD trading", "limits OLD max_quantity=5", "bob buy 1 OLD @ 0.10 id=x"])
def test_a_record_that_reopens_or_changes_an_ended_book_is_a_breach(line):
    (venue, exchange), unended = aged(), TapedVenue()
    unended.enter("level 7", *FUNDS, *traded_contract("OLD"), "status OLD trading")
    entry = unended.enter(line)
    for mirror in (venue.mirror(), live_mirror(exchange)):
        with pytest.raises(TapeBreachError, match="has ended"):
            mirror.apply(entry.log_index, entry.timestamp, entry.tape)


@pytest.mark.parametrize("places", [[0], [0, 0], [2, 0], [0, 3], None])
def test_books_with_invalid_positions_are_refused(places):
    books = decode_books(encode_live_books(aged()[1]))
    with pytest.raises(TapeError, match=r"^the books do not fit their places$"):
        Mirror(encode_plain(replace(books, places=places)), 0, 0)


def test_a_mirror_keeps_the_most_recently_ended_books_and_those_in_use():
    venue, exchange = aged()
    venue.enter(*traded_contract("LATE"), "status NEW ended", "status LATE ended")
    mirror = venue.mirror()
    assert (mirror.forget_ended(kept=4), mirror.forget_ended(kept=3), mirror.lacks_books) == ([], [], False)
    assert mirror.forget_ended(kept=1, in_use=lambda: {"OLD"}) == ["NEW"]
    assert mirror.forget_ended() == ["OLD", "LATE"]
    assert mirror.signed_forms() == [encode_live_books(exchange)]


def test_a_mirror_accepts_a_just_ended_book_signed_with_or_without_its_trades():
    venue, exchange = aged()
    whole, live = venue.mirror(), live_mirror(exchange)
    assert len(whole.signed_forms()) == 2
    entry = venue.enter("status NEW ended")
    for mirror in (whole, live):
        mirror.apply(entry.log_index, entry.timestamp, entry.tape)
    assert whole.signed_forms()[1:] == [encode_books(exchange), encode_books(exchange, just_ended={"NEW"})]
    assert live.signed_forms() == [encode_live_books(exchange)]


def test_one_entry_can_settle_both_a_kept_book_and_a_dropped_book():
    venue, exchange = aged()
    venue.enter("status NEW ended")
    mirror = venue.mirror()
    mirror.forget_ended(kept=1)
    entry = venue.enter("settle OLD 1", "settle NEW 1")
    mirror.apply(entry.log_index, entry.timestamp, entry.tape)
    assert mirror.exchange.books["NEW"].settlement_price == exchange.books["NEW"].settlement_price == 100


def test_the_breach_says_whether_a_record_or_an_event_changed_an_ended_book():
    venue, _ = aged()
    event, _ = decode_tape(venue.enter("status NEW halted").tape)
    assert refusal(venue.mirror(), Added(1, 9, Side.BUY, 5, 1, 1)) == "a record changes a book that has ended"
    assert refusal(venue.mirror(), changed(event, symbol="OLD")) == "an event changes a book that has ended"


@pytest.mark.parametrize("lines", [("settle NEW 1",), (*traded_contract("LATE"), "status LATE ended", "settle LATE 1")])
def test_a_mirror_applies_an_entry_that_settles_several_books_it_does_not_have(lines):
    venue, exchange = aged()
    venue.enter("bob buy 1 NEW @ 0.10 id=x", "status NEW ended")
    mirror, entry = live_mirror(exchange), venue.enter("settle OLD 1", *lines)
    mirror.apply(entry.log_index, entry.timestamp, entry.tape)
    assert mirror.signed_forms() == [encode_live_books(exchange)]


def test_settling_a_dropped_book_requires_a_consistent_sequence():
    venue, exchange = aged()
    result, end = decode_tape(venue.enter("settle OLD 1").tape)
    live_mirror(exchange).apply(9, 0, encode_plain([changed(result, sequence=1), replace(end, sequence=1)]))
    assert refusal(live_mirror(exchange), changed(result, sequence=0), end) == "the sequence of a book goes back"
    assert refusal(live_mirror(exchange), result, replace(end, sequence=1)) == "a result belongs to no book"
    assert refusal(live_mirror(exchange), end, result) == "the sequences of the books are not in order"


def test_the_declared_number_of_books_is_limited():
    books = decode_books(encode_live_books(aged()[1]))
    assert Mirror(encode_plain(replace(books, count=2**48)), 0, 0).lacks_books
    with pytest.raises(TapeError, match="places"):
        Mirror(encode_plain(replace(books, count=2**48 + 1)), 0, 0)


def test_books_are_not_checked_for_use_while_the_number_of_ended_books_is_within_the_limit():
    assert aged()[0].mirror().forget_ended(kept=1, in_use=pytest.fail) == []
