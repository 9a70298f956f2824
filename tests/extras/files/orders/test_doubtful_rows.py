"""A row with two readings is refused. A doubtful row needs an option. An unusual row gets a warning."""

import json
import re
from datetime import date

import pytest

from raftbook.errors import InvalidCommandError
from raftbook.extras.files.orders.reader import OrderFileReader


def doubts(more_names: str, *rows: str, allows_doubtful: bool = False) -> tuple[list[str], list[str]]:
    """The faults and the warnings of a table. Its rows begin at the quantity."""
    text = f"Symbol,Side,Qty,Price{more_names}\n" + "".join(f"ACME,Buy,{row}\n" for row in rows)
    reader = OrderFileReader(today=date(2026, 6, 10), allows_doubtful=allows_doubtful)
    lines = reader.feed(text.encode()) + reader.finish()
    return [line.fault for line in lines if line.fault], [note for note in reader.notes if "warning" in note]


@pytest.mark.parametrize(
    ("names", "rows", "fault"),
    [
        (",Comment", ["1,500,9.50"], "1,500 can be one number or two cells"),
        (",Comment", ["1,500,9"], "1,500 can be"),
        (",Account", ["1,500,9.50", "2,500,9.50"], "1,500 can be"),
        (",Account", ["1,500,$9.50,"], "1,500 can be"),
        (",Account", ["1,500,9.50", "5,9.50,42"], "1,500 can be"),
        (",Account", ["5,1,250.50"], "1,250.50 can be"),
        (",Status", ["1,5,Cancelled"], "the status is 'Cancelled', so this order has ended"),
        (",Status,Op", ["1,5,FILLED,new"], "has ended"),
    ],
)
def test_an_ambiguous_row_or_an_already_ended_order_is_refused(names, rows, fault):
    assert fault in doubts(names, *rows)[0][0]


@pytest.mark.parametrize(
    ("names", "rows", "warning"),
    [
        (",Account", ["1,500,9"], "line 2: warning: 1,500 is read as two cells"),
        (",Account", ["5,9,50"], "9,50 is read as two cells"),
        (",Account", ["2,5,9.50"], "2,5 is read as two cells"),
        ("", ["1,500,"], "1,500 is read as two cells"),
        (",Date", ["1,5,2026-06-03"], "is in the past"),
    ],
)
def test_an_unusual_row_is_accepted_with_a_warning(names, rows, warning):
    faults, (note,) = doubts(names, *rows)
    assert (faults, warning in note) == ([], True)


@pytest.mark.parametrize(
    ("names", "rows"),
    [
        ("", ["1,500"]),
        ("", ["1,500,", "1,9.50,"]),
        (",Account", ["1,500,alice"]),
        (",Account", ["1,500,42", "1,9.50,43"]),
        (",Account", ["1,500,7.1", "1,9.50,7.2"]),
        (",Comment", ['"1","500",9.50', "1, 500, 9.50", '"1,500",9.50,7']),
        (",Status,Filled Quantity", ["1,5,Open,0.00", "1,5,,"]),
        (",Status,Op", ["1,5,Cancelled,cancel"]),
        (",Date", ["1,5,2026-06-09", "1,5,06/10/2026", "1,5,10/06/2026", "1,5,09:30", "1,5,99/99/2020"]),
    ],
)
def test_an_unambiguous_row_is_accepted_without_a_warning(names, rows):
    assert doubts(names, *rows) == ([], [])


@pytest.mark.parametrize(
    ("names", "row"),
    [
        (",timestamp", "3,5,2021-05-19T00:00:00Z"),
        (",id,time", "3,5,1,2021-05-19T00:00:00Z"),
        (",Venue,Status", "3,5,X,Filled"),
        (",average_price,accepted_at,ended_at,reason", "3,5,,2026-06-10T00:00:00Z,2026-06-10T00:00:01Z,requested"),
    ],
)
def test_a_trade_history_is_refused_without_advice_to_delete_columns(names, row):
    with pytest.raises(InvalidCommandError, match="a record of trades or of past orders") as refusal:
        doubts(names, row)
    assert "delete" not in str(refusal.value)


def test_dropping_the_price_of_an_exported_stop_order_gives_a_warning():
    names = "symbol,side,order_type,quantity,stop_price,price,filled_quantity,leaves_quantity,visible_quantity,notional"
    reader = OrderFileReader()
    text = f"{names},status\nACME,buy,stop,1,100,105\nACME,sell,stop,1,100,95\nACME,buy,stop,1,100,\n"
    lines = reader.feed(text.encode()) + reader.finish()
    assert [b'"price"' in line.text for line in lines] == [False, True, False]
    assert [note.partition(";")[0] for note in reader.notes] == [
        "line 2: warning: the price is left out, since the exchange sets that of a stop that buys"
    ]


@pytest.mark.parametrize(
    ("names", "rows", "doubt"),
    [
        (",Account", ["1,9,alice", "2,9,", "3,9"], "the account is empty"),
        (",Account", ["1,9,nan"], "'nan' looks like a lost value"),
        *((",Status", [f"1,5,{one}"], f"the status is {one!r}") for one in ("Do not send", "Partially filled")),
        (",Status,Filled Quantity", ["3,5,open,1"], "a part was filled before"),
        *((",Date", [f"1,5,{day}"], "is in the past") for day in ("2026-06-02 00:00:01", "19.5.2026", "1621382400000")),
    ],
)
def test_a_doubtful_row_is_an_error_unless_it_is_allowed(names, rows, doubt):
    (fault, *_), notes = doubts(names, *rows)
    assert (doubt in fault, fault.endswith("add --allow-doubtful"), notes) == (True, True, [])
    faults, (note,) = doubts(names, *rows, allows_doubtful=True)
    assert (faults, doubt in note) == ([], True)


@pytest.mark.parametrize(
    "text",
    [
        "owner,quantity,price\nmia,4,7\nnoah,-3,9\n",
        "Lots;Price;User\n+4;7;1\n(3);9;2\n",
        "price,quantity,bid\n7,4,true\n9,3,false\n",
        "price,quantity,Sell\n7,4,0\n9,3,1\n",
    ],
)
def test_a_side_that_is_a_sign_or_a_flag_is_read_with_the_proposed_option(text):
    def read(*columns):
        reader = OrderFileReader(columns=columns)
        return [json.loads(line.text) for line in reader.feed(text.encode()) + reader.finish()]

    with pytest.raises(InvalidCommandError, match="no column holds the side") as refusal:
        read()
    orders = read(*(option for option in re.findall("`(.*?)`", str(refusal.value)) if "=" in option))
    assert [(one["side"], one["quantity"]) for one in orders] == [("buy", "4"), ("sell", "3")]


def test_a_list_of_numbers_with_column_names_is_refused_for_its_missing_side():
    reader = OrderFileReader()
    with pytest.raises(
        InvalidCommandError, match=r"no column holds the side; add one with buy or sell in each row; for payments"
    ):
        reader.feed(b"Lots,Price,Player\n4,7,1\n3,9,2\n") + reader.finish()
