"""The replay of a file of Databento has the book that the file describes."""

import json
from collections import Counter

import pytest
from hypothesis import given
from hypothesis import strategies as st

from cli.extras.files.matcher import Matcher
from raftbook.extras.files.orders.reader import OrderFileReader
from raftbook.formats.json import parse_instrument_spec
from tests.support.files.orders import faults

NAMES = "ts_event,action,side,price,size,order_id,symbol\n"


def replay(rows):
    """The bids of ACME and of BETA, and the sizes of the trades. A row is `action side price size id [symbol]`."""
    symbols = ("ACME", "BETA")
    matcher = Matcher([parse_instrument_spec(f"{symbol},price_decimals=0,quantity_decimals=0") for symbol in symbols])
    text = NAMES
    for row in rows:
        action, side, price, size, order_id, symbol, *_ = *row.split(), "ACME"
        text += f"1,{action},{side},{price}000000000,{size},{order_id},{symbol}\n"
    reader = OrderFileReader()
    events = [
        json.loads(event) for line in reader.feed(text.encode()) + reader.finish() for event in matcher.answer(line)
    ]
    assert not [event for event in events if "rejected" in event["event"] or event.get("duplicate")]
    bids = [{int(price): int(size) for price, size in matcher.book(symbol)["bids"]} for symbol in symbols]
    return *bids, [int(event["quantity"]) for event in events if event["event"] == "trade"]


FILLED = ["A B 100 14 1", "T A 100 7 0", "F B 100 7 1"]


@pytest.mark.parametrize(
    ("rows", "bids", "trades"),
    [
        ([*FILLED, "C B 100 7 1"], {100: 7}, [7]),
        ([*FILLED, "C B 100 7 1", "C B 100 7 1"], {}, [7]),
        ([*FILLED, "M B 100 7 1"], {100: 7}, [7]),
        ([*FILLED, "M B 100 7 1", "C B 100 2 1"], {100: 5}, [7]),
        ([*FILLED, "M B 100 7 1", "M B 99 9 1", "C B 99 1 1"], {99: 8}, [7]),
        pytest.param(["A B 100 5 1", "T A 100 8 0", "F B 100 8 1", "M B 100 2 1"], {100: 2}, [5], id="iceberg"),
        pytest.param(["A B 100 5 1", "T N 100 2 0", "F B 100 2 1", "C B 100 2 1"], {100: 3}, [2], id="no taker"),
        pytest.param(["A B 100 5 1", "T A 100 2 0", "F B 100 2 9", "C B 100 2 9"], {100: 5}, [], id="unknown maker"),
        pytest.param(["M B 100 5 1"], {100: 5}, [], id="unknown order"),
        pytest.param(["A B 100 5 1", "M A 101 5 1"], {}, [], id="other side"),
        pytest.param(["A B 100 5 1", "A B 98 1 2", "R N 0 0 0", "A B 99 3 1", "C B 99 1 1"], {99: 2}, [], id="clear"),
    ],
)
def test_fills_modifies_and_clears_produce_the_expected_book_and_trades(rows, bids, trades):
    assert replay(rows) == (bids, {}, trades)


def test_a_clear_or_an_order_id_applies_only_to_its_own_instrument():
    assert replay(["A B 100 5 1", "A B 50 2 1 BETA", "R N 0 0 0"]) == ({}, {50: 2}, [])


@given(
    st.lists(st.tuples(st.sampled_from("AAMCFFR"), st.integers(1, 3), st.integers(1, 9), st.booleans()), max_size=15)
)
def test_replaying_random_rows_produces_the_book_that_they_describe(steps):
    book, rows = {}, ["N N 0 0 0"]
    for place, (action, order_id, size, says_rest) in enumerate(steps):
        if action == "R":
            book.clear()
            rows.append("R N 0 0 0")
        elif action in "AM":
            book[order_id] = (100 + place, size)
            rows.append(f"{action} B {100 + place} {size} {order_id}")
        elif book:
            best = max(book, key=book.get)  # Only the best order can trade.
            price, had = book.pop(best)
            taken = min(size, had)
            if action == "F":
                rows += [f"T A {price} {taken} 0", f"F B {price} {taken} {best}"]
            if had > taken:
                book[best] = (price, had - taken)
            is_modify = says_rest and had > taken
            rows.append(f"M B {price} {had - taken} {best}" if is_modify else f"C B {price} {taken} {best}")
    assert Counter(replay(rows)[0]) == Counter(dict(book.values()))


@pytest.mark.parametrize(
    ("row", "words"),
    [
        ("1,X,B,1.0,1,2,0,7,", "action is 'X'"),
        ("1,A,N,1.0,1,2,0,7,", "side is 'N'"),
        ("1,A,B,1.0,1,2,192,7,", "a quote for the top of the book"),
        ("1,A,B,1.0,1,2,0,8,", "several instruments and no symbols"),
    ],
)
def test_a_row_that_cannot_be_replayed_faithfully_is_refused(row, words):
    names = NAMES.replace("symbol", "flags,instrument_id,symbol")
    ((number, fault),) = faults(f"{names}1,A,B,1.0,1,1,128,7,\n{row}\n")
    assert (number, words in fault) == (3, True)


def test_json_gives_the_same_commands_as_csv():
    record = '{"hd":{"ts_event":"1"},"action":"%s","side":"B","price":"9.5","size":5,"order_id":"7","symbol":"A"}\n'
    of_json = OrderFileReader().feed((record % "A" + record % "C").encode())
    of_csv = OrderFileReader().feed(f"{NAMES}1,A,B,9.5,5,7,A\n1,C,B,9.5,5,7,A\n".encode())
    assert len(of_csv) == 2
    assert [line.text for line in of_json] == [line.text for line in of_csv]
