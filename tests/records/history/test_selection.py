"""Both ways to read the bytes of events give the same."""

import msgspec
import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from raftbook.market_data.minutes import Minutes, minutes_of
from raftbook.records.history import selection
from raftbook.records.history.postings import Postings
from raftbook.records.history.selection import items_with
from raftbook.vocabulary.codes import TRADE
from raftbook.vocabulary.event_bytes import after_fields, decode_trade, encode_plain, of_kind
from tests.records.history.money_market import money_market
from tests.records.history.played import Played

_VALUES = st.recursive(
    st.none() | st.booleans() | st.integers(-(2**63), 2**64 - 1) | st.text(max_size=40) | st.binary(max_size=5),
    lambda values: st.lists(values, max_size=20),
)


@pytest.mark.campaign
@given(st.lists(_VALUES, max_size=5))
@example([[-33, -(2**15), -(2**31)], "x" * 32, "x" * 256, "x" * 2**16, b"x" * 256, b"x" * 2**16, [0] * 16, [0] * 2**16])
def test_the_byte_scanner_finds_the_end_of_any_encoded_value(values):
    written = [encode_plain([value]) for value in values]
    assert items_with(b"".join(written), len(written), [b"\x91"]) == written  # Each begins with this byte.
    at = 0
    for one in written:
        assert after_fields(b"".join(written), at, 1) == at + len(one)
        at += len(one)


@pytest.mark.parametrize("count", [1, 3])
def test_a_wrong_item_count_raises_a_decode_error(count):
    with pytest.raises(msgspec.DecodeError):
        items_with(encode_plain([1]) * 2, count, [b"x"])


@pytest.mark.parametrize("fee", [0, 127, 2**15, 2**63 - 1, -1, -32, -33, -(2**15) - 1, -(2**63)])
def test_the_byte_scanner_reads_a_fee_of_any_size(fee, monkeypatch):
    monkeypatch.setattr(selection, "walks", True)
    fields = selection.Fields()
    fields.read_trade(
        encode_plain((TRADE, "A", 1, 300, 2**60, 1, 1, 1, 1, "m", "a", 2, "t", "b", 1, False, (fee, 2), (7, 2)))
    )
    assert (fields.is_settled, fields.maker_fee, fields.fee) == (True, fee, 7)
    assert (fields.log_index, fields.timestamp) == (300, 2**60)


@pytest.mark.wide
@pytest.mark.interpreted
@pytest.mark.parametrize("has_contracts", [False, True])
def test_the_byte_scanner_matches_msgspec(monkeypatch, has_contracts):
    played = money_market() if has_contracts else Played(seed=11, entries=600, backed=("COIN",))

    def read(*, walks: bool):
        monkeypatch.setattr(selection, "walks", walks)
        items, postings, minutes = played.items(), Postings(0), Minutes()
        postings.add_block(items, minutes)
        return items, {name: postings.row(name) for name in postings.names()}, postings.sums.rows, minutes.candles()

    items, _, _, candles = walked = read(walks=True)
    assert walked == read(walks=False)
    trades = [*map(decode_trade, of_kind(items, TRADE))]
    assert candles == minutes_of(trades)
    assert any(trade.taker_closed_quantity if has_contracts else trade.auction for trade in trades)
    assert any(trade.maker_fee for trade in trades)
