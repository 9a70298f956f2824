"""Every form of file gives the commands that it means; what cannot be read says where and why."""

import gzip
import json
import re
import tracemalloc

import pytest

from raftbook.errors import InvalidCommandError
from raftbook.extras.files.orders.lines import MAX_LINE_BYTES
from raftbook.extras.files.orders.reader import OrderFileReader
from tests.extras.files.orders.made_workbooks import workbook
from tests.support.files.orders import ALICE, BOB, JSON_LINES, TABLE, faults, read


def test_a_table_can_have_columns_for_peg_and_peg_offset():
    commands, _ = read("Symbol,Side,Qty,Peg,Peg Offset\nACME,Buy,100,same_side,2\n")
    assert (commands[0]["peg"], commands[0]["peg_offset"]) == ("same_side", 2)


@pytest.mark.parametrize("text", [JSON_LINES, TABLE], ids=["json", "table"])
@pytest.mark.parametrize(
    "save",
    [
        pytest.param(lambda text: text.encode(), id="utf-8"),
        pytest.param(lambda text: text.encode("utf-8-sig"), id="byte-order mark"),
        pytest.param(lambda text: text.encode("utf-16"), id="utf-16"),
        pytest.param(lambda text: text.encode("utf-16-be"), id="utf-16 without a mark"),
        pytest.param(lambda text: text.replace("\n", "\r\n").encode(), id="windows"),
        pytest.param(lambda text: text.replace("\n", "\r").encode(), id="old mac"),
        pytest.param(lambda text: text.replace("\n", "\r", 1).encode(), id="mixed"),
        pytest.param(lambda text: text.rstrip("\n").encode(), id="no last line feed"),
        pytest.param(lambda text: ("\n" + text + "\n\n").encode(), id="blank lines"),
        pytest.param(lambda text: gzip.compress(text.encode()), id="gzip"),
        pytest.param(lambda text: gzip.compress(text[:99].encode()) + gzip.compress(text[99:].encode()), id="2 gzips"),
        pytest.param(lambda text: gzip.compress(text.encode("utf-16")), id="utf-16 in gzip"),
    ],
)
@pytest.mark.parametrize("chunk_bytes", [1, 7, 1 << 16])
def test_encoding_line_endings_and_gzip_do_not_change_the_parsed_orders(text, save, chunk_bytes):
    assert read(save(text), chunk_bytes) == ([ALICE, BOB], [])


@pytest.mark.parametrize("indent", [None, 2])
def test_json_arrays_and_multiline_objects_are_parsed(indent):
    assert read(json.dumps([ALICE, BOB], indent=indent))[0] == [ALICE, BOB]
    assert read("\n".join(json.dumps(order, indent=2) for order in (ALICE, BOB)))[0] == [ALICE, BOB]


def test_a_line_is_returned_as_soon_as_it_is_complete():
    reader = OrderFileReader()
    first, second = JSON_LINES.encode().splitlines(keepends=True)
    assert [line.number for line in reader.feed(first)] == [1]
    assert reader.feed(second[:20]) == []
    assert [line.number for line in reader.feed(second[20:])] == [2]


def test_an_invalid_json_line_does_not_swallow_the_next_line():
    broken = JSON_LINES.replace('"buy"', "buy")
    reader = OrderFileReader()
    lines = reader.feed(broken.encode()) + reader.finish()
    assert [line.number for line in lines] == [1, 2]


@pytest.mark.parametrize("delimiter", [";", "\t", "|"])
def test_semicolons_tabs_and_pipes_work_as_delimiters(delimiter):
    text = TABLE.replace('"1,500"', "1500").replace(",", delimiter)
    assert read(text)[0] == [ALICE, BOB]


def test_titles_empty_rows_totals_and_irrelevant_columns_are_skipped_with_notes():
    text = (
        "Orders for Monday,,,,,\n,,,,,\nDate,Symbol,B/S,Qty,Price,Account\n"
        "06/01,ACME,B,100,99.50,alice\n,,,\nTotal,,,100,,\n"
    )
    assert read(text) == (
        [ALICE],
        [
            "line 1 skipped: before the column names",
            "column 'Date' skipped: a command has no such field",
            "line 6 skipped: a total",
        ],
    )


def test_an_order_for_the_symbol_sum_is_not_mistaken_for_a_total_row():
    orders, notes = read("symbol,side,qty,price\nSUM,buy,1,2\nSum,,1,\n")
    assert ([order["symbol"] for order in orders], notes) == (["SUM"], ["line 3 skipped: a total"])


def test_an_unquoted_decimal_comma_is_an_error_and_does_not_truncate_the_price():
    assert faults("symbol,side,qty,price\nACME,buy,100,99,50\nACME,buy,100,99,,\n") == [
        (2, "the row has more cells than the 4 column names; put a value in quotes if it contains ','")
    ]


def test_a_multiline_cell_is_not_joined_into_one_number():
    with pytest.raises(InvalidCommandError, match=r"quantity: .* is not a decimal number"):
        read('symbol,side,qty,"Limit\nPrice"\nACME,buy,"10\n5",2\n')


@pytest.mark.parametrize("error", ["#N/A", "#REF!", "#NAME?", "#DIV/0!", "#WERT!", "#####", "Err:502"])
def test_a_spreadsheet_error_value_in_a_csv_cell_is_refused(error):
    assert faults(f"symbol,side,qty,price,ClOrdID\nACME,buy,1,2,{error}\n") == [
        (2, f"cell E2 (column 'ClOrdID') holds the error {error}; correct it")
    ]


@pytest.mark.parametrize(
    ("column", "values", "ids"),
    [
        ("BasketTag", ["Basket", "Basket"], [None, None]),
        ("BasketTag", ["Basket"], [None]),
        ("Note", ["Monday", "Monday"], [None, None]),
        ("Note", ["a-1", "a-2"], ["a-1", "a-2"]),
    ],
)
def test_the_order_ref_column_is_not_used_as_an_id_in_a_basket_file_or_if_its_values_repeat(column, values, ids):
    rows = "".join(f"BUY,100,ACME,STK,LMT,99.50,Basket,,{value}\n" for value in values)
    orders, notes = read(f"Action,Quantity,Symbol,SecType,OrderType,LmtPrice,{column},Profile,OrderRef\n{rows}")
    assert [order.get("client_order_id") for order in orders] == ids
    assert ("column 'OrderRef' skipped: it holds labels, not ids of orders" in notes) == (ids[0] is None)


@pytest.mark.parametrize("tag", ["110=50", "18=6 G"])
def test_a_fix_order_with_min_qty_or_all_or_none_is_refused_unless_it_is_fok(tag):
    ((_, fault),) = faults(f"8=FIX.4.4|35=D|11=o-1|55=ACME|54=1|38=100|40=2|44=99.50|{tag}|\n")
    assert "MinQty (110) or all-or-none" in fault
    ((order,), _) = read(f"8=FIX.4.4|35=D|11=o-1|55=ACME|54=1|38=100|40=2|44=99.50|59=4|{tag}|\n")
    assert order["time_in_force"] == "fok"


@pytest.mark.parametrize("tag", ["18=R", "18=6 M", "211=-0.5", "1094=5"])
def test_a_fix_order_with_an_unsupported_peg_is_refused(tag):
    ((_, fault),) = faults(f"8=FIX.4.4|35=D|11=o-1|55=ACME|54=1|38=100|40=2|44=99.50|{tag}|\n")
    assert re.search("is not supported|the only peg|would change the order", fault)


def test_an_empty_json_array_gives_no_orders_and_a_note():
    assert read("[]\n") == ([], ["the array is empty; it has no orders"])


@pytest.mark.parametrize("title", ["PAR1 basket", "ARROW1"])
def test_a_title_that_starts_with_a_binary_file_signature_is_read_as_text(title):
    assert read(f"{title}\n{TABLE}")[0] == [ALICE, BOB]


@pytest.mark.parametrize(
    "data",
    [
        f"Orders of 18 December\n\n{TABLE}",
        f"[Orders]\n{TABLE}",
        f"[ {json.dumps(ALICE)},\n{json.dumps(BOB)} ]",
        "".join(json.dumps(order).replace(", ", ",\n") for order in (ALICE, BOB)),
        "Log of Monday\n[10:30] 8=FIX.4.4|35=D|11=1|55=ACME|54=1|38=1|44=2|\n8=FIX.4.4|35=F|41=1|\n",
        gzip.compress(f"Title\n{TABLE}".encode("utf-16"), mtime=0),
        workbook({"Orders": [["Symbol", "Side", "Qty"], ["ACME", "Buy", 1], ["ACME", "Buy", 2]]}),
    ],
    ids=["title", "title in brackets", "array", "objects", "fix", "gzip", "workbook"],
)
@pytest.mark.parametrize("chunk_bytes", [5, 1 << 16])
def test_a_pipe_gives_the_same_orders_and_notes_as_a_file(data, chunk_bytes):
    orders, notes = read(data, chunk_bytes, is_live=True)
    assert len(orders) == 2
    assert (orders, notes) == read(data)


def test_a_possible_title_line_is_held_back_until_the_first_command_arrives():
    reader = OrderFileReader(is_live=True)
    assert reader.feed(b"hello\n") == []
    assert [line.text for line in reader.feed(b"{}\n")] == [b"hello", b"{}"]


def test_an_order_can_give_an_amount_to_spend_instead_of_a_quantity():
    spending = {"op": "new", "symbol": "ACME", "side": "buy", "spend": "1500.00"}
    assert read('symbol,side,Quote Order Qty\nACME,BUY,"$1,500.00"\n')[0] == [spending]
    (order,) = read("8=FIX.4.4|35=D|11=o-1|55=ACME|54=1|152=1500|40=1|1=alice|\n")[0]
    assert (order["spend"], "quantity" in order) == ("1500", False)


def test_a_fix_log_is_converted_to_new_replace_and_cancel_commands():
    text = (
        "10:30:00 8=FIX.4.4|35=A|98=0|\n"
        "10:30:01 8=FIX.4.4|35=D|11=o-1|55=ACME|54=1|38=100|40=2|44=99.50|59=1|1=alice|18=6|\n"
        "10:30:02 8=FIX.4.4|35=G|41=o-1|11=o-2|55=ACME|54=1|38=50|40=2|44=99|1=alice|\n"
        "10:30:03 8=FIX.4.4|35=F|41=o-2|11=o-3|55=ACME|54=1|1=alice|\n"
    )
    expected = [
        {
            **ALICE,
            "client_order_id": "o-1",
            "order_type": "limit",
            "time_in_force": "gtc",
            "post_only": True,
            "price": "99.5",
        },
        {"op": "replace", "account": "alice", "client_order_id": "o-1", "quantity": "50", "price": "99"},
        {"op": "cancel", "account": "alice", "client_order_id": "o-1"},
    ]
    assert read(text)[0] == expected
    assert read(text.replace("|", "\x01")) == (
        expected,
        ["lines skipped, because they are resent, or not of the message types D, E, F, G and q: 1"],
    )


def new(order_id: str, side: str, price: str, quantity: str, time_in_force: str = "gtc") -> dict[str, str]:
    return {
        "symbol": "ACME",
        "op": "new",
        "client_order_id": order_id,
        "side": side,
        "price": price,
        "quantity": quantity,
        "time_in_force": time_in_force,
    }


def test_lobster_messages_are_converted_to_commands():
    text = (
        "34200.1,1,11,21,995000,1\n"
        "34200.2,2,11,1,995000,1\n"
        "34200.3,4,11,20,995000,1\n"
        "34200.4,3,10,5,995000,1\n"
        "34200.5,5,0,5,995000,1\n"
        "34200.6,7,0,0,-1,-1\n"
    )
    assert read(text, symbol="ACME") == (
        [
            new("11", "buy", "99.5000", "21"),
            {"op": "replace", "client_order_id": "11", "quantity": "20"},
            new("11.34200.3", "sell", "99.5000", "20", "ioc"),
        ],
        ["rows skipped, because they change no order of this file: 3"],
    )


@pytest.mark.parametrize(
    ("data", "words"),
    [
        (b"", "the file is empty"),
        (b" \n\n", "the file is empty"),
        (gzip.compress(TABLE.encode(), mtime=0)[:-12], "ends in the middle of its gzip data"),
        (b"PK\x03\x04 something else", "this is not an Excel workbook"),
        (b"symbol,side,quantity,price\n", "the file has column names, but no orders"),
        (b"row,op,id,side,price,qty,maker,kind\n", "the file has column names, but no orders"),
        (b"hello\nworld\n", "there is no row with the column names"),
        (b'symbol,side,quantity\nACME,"buy,1\nACME,buy,1\n', "line 2: a quote is opened but not closed"),
        (b"symbol;Seite;Menge;price\nACME;Kauf;1;2\n", "unknown columns 'Seite', 'Menge'"),
        (b"Trade ID,Symbol,Side,Qty,Price,Fee\n1,ACME,buy,1,2,0\n", "holds a list of trades, not orders"),
        (b"symbol,side,qty,quantity\nACME,buy,1,2\n", "two columns hold the quantity"),
        (b'[{"op":"tick"},\n{"op":"tick"', "object that begins in line 2 does not end"),
        (b'[{"op":"tick"},\nhello]', "line 2: expected a JSON object"),
    ],
)
def test_a_file_without_readable_orders_is_refused_with_the_reason(data, words):
    reader = OrderFileReader({"symbol": "ACME"})
    with pytest.raises(InvalidCommandError, match=words):
        reader.feed(data) + reader.finish()


def test_a_lobster_file_is_refused_if_no_symbol_is_given():
    with pytest.raises(InvalidCommandError, match="has no symbols"):
        read("34200.1,1,11,21,995000,1\n")


def test_memory_stays_bounded_while_a_pipe_sends_no_newline():
    reader = OrderFileReader(is_live=True)
    tracemalloc.start()
    try:
        for _ in range(100):
            assert reader.feed(b"x" * MAX_LINE_BYTES) == []
        held_bytes, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert held_bytes < 4 * MAX_LINE_BYTES
    (line,) = reader.feed(b"\n")
    assert (line.number, line.text) == (1, None)
