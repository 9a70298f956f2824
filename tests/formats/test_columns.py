"""Columns by their words, their values and --column. The layouts are real, and the values are made up."""

import json
import re
import shlex

import pytest
from typer.testing import CliRunner

from cli.main import app
from raftbook.errors import InvalidCommandError, RaftbookError
from raftbook.extras.classroom.roster import read_roster
from raftbook.extras.files.orders import order_columns
from raftbook.extras.files.orders.lines import Line, id_of_line
from raftbook.extras.files.orders.reader import OrderFileReader
from raftbook.extras.files.orders.streams import command_of
from raftbook.extras.files.prices.recording import read_recording
from raftbook.formats.json import KeptConditions
from tests.extras.files.orders.made_workbooks import workbook

SELL = {"op": "new", "symbol": "ACME", "side": "sell", "quantity": "300", "price": "60"}


def orders(data, columns=()):
    reader = OrderFileReader({"symbol": "ACME"}, is_live=True, columns=columns)
    lines = reader.feed(data.encode() if isinstance(data, str) else data) + reader.finish()
    return [json.loads(line.text) if line.text else line.fault for line in lines]


def people(text, columns=()):
    found = read_roster(text.encode(), {"USD": 0}, [], None, columns).people
    return [(one.name, one.detail, *(deposit.amount for deposit in one.deposits)) for one in found]


@pytest.fixture
def prices(tmp_path):
    def read(text, columns=()):
        (tmp_path / "a.csv").write_text(text)
        return [price for _, price in read_recording(tmp_path / "a.csv", tmp_path / "spool", columns).points()]

    return read


def pasted(read, data):
    """What each line of options in the refusal gives."""
    with pytest.raises(RaftbookError) as refusal:
        read(data)
    return [read(data, shlex.split(line)[1::2]) for line in re.findall("`(--column .*?)`", str(refusal.value))]


@pytest.mark.parametrize(
    ("text", "more"),
    [
        ("#OrderID,Symbol,Price,Side,OrderQuantity\nOrder1,A,60,Sell,300", {"symbol": "A"}),
        ("tradingsymbol,transaction_type,quantity,price\nA,SELL,300,60", {"symbol": "A"}),
        (",quantity,price,user,buying,time\n0,300,60,7,False,0", {"account": "7"}),
        ("Monday\nOrder Side;Order Quantity;Unit Price (EUR)\nS;300;60", {"price": "60 EUR"}),
        ("is_sell,qty,price\n1,300,60", {}),
        ("Type,qty,price\nask,300,60", {}),
        ("side  qty price \nsell  300 60", {}),
        ("Order Side,Order Price,Order Quantity,User,Stock\nside,qty,price,Order Price,User\nsell,300,60,,", {}),
    ],
)
def test_order_columns_are_recognised_under_various_names(text, more):
    assert orders(text) == [SELL | more]


@pytest.mark.parametrize(
    "data",
    [
        "side,Lots,price\nsell,300,60",
        "side,Order Quantity %,price\nsell,300,60",
        "side,qty,Market Price\nsell,300,60",
        "Side (counterparty),qty,price,time\nsell,300,60,0",
        "side,qty,price,Ann's $desk!,x,x,\nsell,300,60,a b,c d,e f,g h",
        "Action,Side,qty,price\nNEW,sell,300,60",
        pytest.param(workbook({"A": [["Way", "How many", "price"], ["sell", 300, 60]]}), id="workbook"),
    ],
)
def test_ambiguous_order_columns_are_refused_and_the_suggested_options_work(data):
    assert pasted(orders, data) == [[SELL]]


@pytest.mark.parametrize(
    "text",
    [
        "side,qty,price,Ticket\nsell,300,60,7001",
        "order_id,price,quantity,is_buy,timestamp\n1,60,300,0,0",
        "1,S,300,60",
    ],
)
def test_advice_lists_the_columns_instead_of_skipping_one_with_numbers(text):
    with pytest.raises(InvalidCommandError, match=r"the columns are 1 .*\(such as") as refusal:
        orders(text)
    assert "skip" not in str(refusal.value)


@pytest.mark.parametrize("text", ["SELL 300 60", "Monday\nsell;300;60", "a|b|c\nsell|300|60"])
def test_both_options_are_offered_if_price_and_quantity_could_be_swapped(text):
    assert pasted(orders, text) == [[SELL], [SELL | {"quantity": "60", "price": "300"}]]


def test_a_budget_column_is_suggested_as_the_amount_to_spend_instead_of_the_quantity():
    assert pasted(orders, "symbol,side,Budget\nA,buy,500") == [
        [{"op": "new", "symbol": "A", "side": "buy", "spend": "500"}]
    ]


def test_the_spend_field_is_not_suggested_if_the_file_has_a_price_column():
    assert pasted(orders, "side,Lots,Cost\nsell,300,60") == [[SELL]]
    assert pasted(orders, "side,price,Budget\nbuy,60,500") == []


def test_a_column_number_is_accepted_even_if_the_first_row_has_fewer_cells():
    assert orders("buy,5\nsell,300,60", ["side=1", "quantity=2", "price=3"])[1] == SELL


def test_a_row_with_an_unclear_side_or_a_missing_cell_is_refused():
    assert "does not say the side" in orders("direction,qty,price\n-1,300,60")[0]
    assert "does not say the side" in orders("way,qty,price\n1,300,60", ["side=way"])[0]
    assert "lacks a cell" in orders("symbol side qty price\nA sell 60")[0]


def test_a_price_of_mkt_makes_a_market_order_unless_the_type_says_limit():
    market, limit = orders("side,qty,price,type\nbuy,1,MKT,\nbuy,1,MKT,limit")
    assert (market["order_type"], market.get("price"), limit["price"]) == ("market", None, "MKT")


@pytest.mark.parametrize(
    ("text", "columns", "words"),
    [
        ("Order Side,qty,price\n1,3,6", [], "no column holds the side"),
        ("side,qty,Order Price,Unit Price\nbuy,3,6,7", [], "unknown columns 'Order Price', 'Unit Price'"),
        ("side,Order Quantity ($),price\nbuy,3,6", [], "holds money"),
        ("symbol,Buy,Sell,qty,price\nA,0,,5,10", [], "no column holds the side"),
        ("side,qty,price,Stop Order\nbuy,3,6,1", [], "unknown column 'Stop Order'"),
        ("side,qty,Total Price\nbuy,3,18", [], "if it is a sum, add a column with the price"),
        ("#,side,qty\n1,buy,3", ["price=$"], "no such column"),
        ("side,qty\nbuy,3", ["price=3"], "no such column"),
        ("side,qty\nbuy,3", ["price=2", "qty=2"], "given as price and as quantity"),
        ("side,qty\nbuy,3", ["cost=2"], "expected a field"),
        ("8=FIX.4.4|35=D|55=ACME|54=1|38=5|44=6|", ["price=2"], "leave out --column"),
        ('{"side":"buy","p":[1]}', ["price=p"], "line 1: .* no lists"),
        ('{"side":"buy","p":1,"p":2}', ["price=p"], "given twice"),
    ],
)
def test_a_refusal_names_its_cause(text, columns, words):
    with pytest.raises(InvalidCommandError, match=words):
        orders(text, columns)


def test_a_pipe_without_a_header_row_is_refused_before_it_ends():
    with pytest.raises(InvalidCommandError, match="no row with the column names"):
        OrderFileReader(is_live=True).feed(b"SELL 300 60\n" * 50)


def test_the_match_command_accepts_the_options_that_it_suggests():
    command = ["match", "--instrument", "BTC,price_decimals=0,quantity_decimals=0", "--book", "-o", "json"]
    text = "k1 SELL BTC 300 60\nk2 BUY BTC 200 61\n"
    refusal = CliRunner().invoke(app, command, text)
    assert refusal.exit_code == 2
    result = CliRunner().invoke(app, command + shlex.split(refusal.stderr.split("`")[1]), text)
    assert json.loads(result.stdout.splitlines()[-1])["asks"] == [["60", "100"]]


@pytest.mark.parametrize(
    ("names", "row"),
    [
        ("", "2024010# 180000;5;7;4;6;0"),
        ("Currency,Date,Closing Price (USD),24h Open (USD),24h High (USD),24h Low (USD)", "BTC,2024-01-0#,6,5,7,4"),
        ("date,1. open,2. high,3. low,4. close,5. volume", "2024-01-0#,5,7,4,6,9"),
        ("ticker,volume,open,close,high,low,window_start", "A,9,5,6,7,4,17000#0000000000000"),
        ("Day,Opening,Highest,Lowest,Closing", "4529#,5,7,4,6"),
        ("Tag,Wann,Open,High,Lowest,Close", "2024-01-02,09:0#,5,7,4,6"),
    ],
)
def test_candle_columns_are_recognised_under_various_names(prices, names, row):
    assert prices("\n".join([names, row.replace("#", "1"), row.replace("#", "2")]))[:4] == [5, 4, 7, 6]


@pytest.mark.parametrize(
    ("names", "row"),
    [
        ("observation_date,DEXUSEU", "2024-01-0#,5"),
        ("", "2024010# 180000123,5.0,5.1,0"),
        ("From,To,Price", "2024-01-0#,2024-02-01,5"),
        ("time,price,symbol,symbol", "2024-01-0#,5,A,A"),
        ("time,price,price", "2024-01-0#,5,6"),
        ("date,open,high,close", "2024-01-0#,6,7,5"),
        ("DateTime,BidOpen,BidHigh,BidLow,BidClose,AskOpen,AskHigh,AskLow,AskClose", "2024-01-0#,5,5,5,5,6,6,6,6"),
    ],
)
def test_ambiguous_price_columns_are_refused_and_the_suggested_options_work(prices, names, row):
    (path,) = pasted(prices, "\n".join([names, row.replace("#", "1"), row.replace("#", "2")]))
    assert set(path) == {5}


def test_the_message_names_another_column_that_may_hold_the_price(prices, tmp_path):
    with pytest.raises(RaftbookError, match=r"price=Many.*may as well be in column 'Worth'"):
        prices("When,Many,Worth\n2024-01-01,0.5,42000\n")
    assert prices(text := "1704067200,2,42000\n") == [2]
    note, _ = read_recording(tmp_path / "a.csv", tmp_path / "spool").notes
    assert prices(text, shlex.split(note.split("`")[1])[1::2]) == [42000]


def test_a_row_of_numbers_without_a_date_is_not_taken_for_the_names(prices):
    text = "Dates,EURUSDV1M,EURUSDPX_LAST\n,10.9,1.21\n2021-03-01,11.5,1.25\n2021-03-02,12.5,1.5\n"
    with pytest.raises(RaftbookError, match=r"line 1: .*the columns are 'Dates', 'EURUSDV1M', 'EURUSDPX_LAST'"):
        prices(text)
    for columns in (["time=Dates", "price=EURUSDPX_LAST"], ["time=1", "price=3"]):
        assert prices(text, columns) == [1.25, 1.5]
    assert pasted(prices, text)


def test_a_row_of_numbers_has_the_names_if_the_user_names_one_of_them(prices):
    rows = "2021-03-01,11.5,1.25\n2021-03-02,12.5,1.5\n"
    assert prices("Date,Close,Close\n,7203,6758\n" + rows, ["time=1", "price=6758"]) == [1.25, 1.5]
    assert prices("Export,of,prices\n0,1,2\n" + rows, ["time=0", "price=2"]) == [1.25, 1.5]


def test_a_high_column_alone_does_not_turn_prices_into_candles(prices):
    assert prices("Date,Price,High 24h\n2024-01-01,5,6\n", ["time=Date"]) == [5]


def test_an_unknown_header_row_in_a_roster_is_not_read_as_a_person():
    assert people("Who,Purse\nAnn,5", ["name=Who"]) == [("Ann", "")]
    assert people("Wer,Post\nAnn,a@x.edu", ["name=1", "email=2"]) == [("Ann", "a@x.edu")]
    assert len(people("Ben,n/a\nAnn,a@x.edu", ["name=1"])) == 2


def test_standard_column_names_take_precedence_over_keyword_matches(prices):
    assert prices("time,price,Opening,Highest,Lowest\n2024-01-01,5,6,7,4\n") == [5]
    assert people("Pupil Name,email\nAnn,a@x.edu") == [("a@x.edu", "a@x.edu")]


def test_roster_columns_are_recognised_or_the_error_suggests_options_that_work():
    ann = ("Ann", "a@x.edu")
    assert people("Name of the pupil;Work e-mail;Teacher name\nAnn;a@x.edu;Roe") == [ann]
    assert people("Ann;a@x.edu\nBen;b@x.edu", ["name=1", "email=2"]) == [ann, ("Ben", "b@x.edu")]
    assert people("Ann\nBen", ["name=1"]) == [("Ann", ""), ("Ben", "")]
    assert pasted(people, "name,Starting cash\nAnn,5") == [[("Ann", "", "5")], [("Ann", "")]]
    assert pasted(people, "name,USD,Cash (USD)\nAnn,5,6") == [[("Ann", "", "5")], [("Ann", "", "6")]]
    assert people("Ann,1\nBen,2", ["name=1"]) == people("Class 7\n0,1\nAnn,x\nBen,y", ["name=0"])
    assert people("70011,Ann\xa0Lee\n70012,Ben", ["id=1", "name=2"]) == [("Ann Lee", "70011"), ("Ben", "70012")]
    assert people("Ann,Student,a@x.edu\nBen,Student,b@x.edu", ["name=1", "email=3"]) == [ann, ("Ben", "b@x.edu")]
    assert people("Who is it,Post\nAnn,a@x.edu", ['--column "name=Who is it" --column email=Post']) == [ann]


def test_advice_does_not_skip_an_id_column_that_cancels_may_refer_to():
    names = ["id", "op", "side", "quantity", "order_id"]
    assert "move these into order_id" in order_columns.advice(names, {0: ["1"]}, names[1:], lambda _: "")


def three(names, row):
    return "\n".join([names, *(row.replace("#", digit) for digit in "123"), ""])


def replayed(text, columns=()):
    reader = OrderFileReader({"symbol": "ACME"}, is_replay=True, columns=columns)
    return [json.loads(line.text) for line in reader.feed(text.encode()) + reader.finish()]


def test_an_account_column_marks_a_file_as_orders_rather_than_trades():
    names, row = "id,side,qty,price,timestamp,tenant_id", "o#,sell,300,60,170000000#,"
    assert [order["account"] for order in replayed(three(names, row + "T#"))] == ["T1", "T2", "T3"]
    with pytest.raises(InvalidCommandError, match=r"trades or one of orders.*sandbox.*skip=id"):
        replayed(three(names, row))
    with pytest.raises(InvalidCommandError, match="trades, not orders"):
        replayed(three(names + ",fee", row + "T#,1"))
    with pytest.raises(InvalidCommandError, match=r"cannot be entered.*raftbook match.*sandbox"):
        orders(three(names, row + "T#"))


def test_supply_is_read_as_sell_and_demand_as_buy():
    assert orders("Supply/Demand,qty,price\nSupply,300,60\nDemand,300,60") == [SELL, SELL | {"side": "buy"}]


def test_id_columns_are_not_mistaken_for_amounts(prices):
    for text in (three("side,price,ID", "sell,60,7#"), three("side,qty,Seq", "sell,3,#"), three("", "700#,sell,60")):
        assert pasted(orders, text) == []
    assert pasted(prices, three("date,id,Worth", "2024-01-0#,7#,5")) == [[5, 5, 5]]
    for name in ("NIM", "Cash account"):
        assert pasted(people, f"name,{name}\nAnn,20011734\nBen,20034251") == [[("Ann", ""), ("Ben", "")]]


@pytest.mark.parametrize(("one", "other"), [("1250", "1375"), ("1", "2")])
def test_amounts_that_resemble_ids_are_not_dropped(one, other):
    assert pasted(people, f"name,GOLD\nAnn,{one}\nBen,{other}")[0] == [("Ann", "", one), ("Ben", "", other)]


@pytest.mark.parametrize("name", ["Ref Price", "Ref. Px"])
def test_a_ref_price_column_is_not_mistaken_for_an_id(name):
    assert pasted(orders, f"side,qty,{name}\nsell,300,60") == [[SELL]]


def test_a_column_with_the_same_code_in_every_row_is_not_proposed_as_the_account():
    assert pasted(orders, three("symbol,side,qty,price,Venue", "ACME,sell,300,60,NYSE")) == [[SELL] * 3]


def test_a_customer_column_is_the_account_unless_it_holds_flags_or_a_trader_column_exists():
    ann = [SELL | {"account": "ann"}]
    assert orders("side,qty,price,Customer\nsell,300,60,ann") == ann
    assert pasted(orders, "side,qty,price,Customer,Trader\nsell,300,60,ben,ann") == [ann]
    assert pasted(orders, "side,qty,price,Customer\nsell,300,60,yes") == [[SELL]]


def test_a_column_of_sequential_numbers_is_not_proposed_as_an_amount():
    assert pasted(orders, three("Ticket,side,price", "9000#,sell,60")) == []
    assert pasted(orders, three("Nr,side,qty", "#,sell,300")) == []


@pytest.mark.parametrize("ids", [(17, 18, 19), range(8800, 9040, 23)])
def test_an_id_column_is_not_mistaken_for_the_price_of_the_kraken_layout(prices, ids):
    text = "".join(f"{1700000000 + second},{one},{61 + second % 2}\n" for second, one in enumerate(ids))
    assert pasted(prices, text) == [[61 + second % 2 for second in range(len(ids))]]
    assert prices(text, ["time=1", "price=2"]) == [*ids]


def test_integer_or_steadily_rising_kraken_prices_are_not_mistaken_for_ids(prices):
    assert prices("1700000001,42001,0.5\n1700000002,42007,2\n1700000003,42003,1\n") == [42001, 42007, 42003]
    assert prices(three("", "170000000#,6#.0,2")) == [61, 62, 63]
    assert prices("1700000001,42007,2\n1700000002,42006,2\n") == [42007, 42006]
    assert prices(three("", "170000000#,6#0,2")) == [610, 620, 630]
    for volume in ("0.5", "#.25"):
        assert prices(three("", f"170000000#,6#,{volume}")) == [61, 62, 63]


@pytest.mark.parametrize("meters", [["1001", "1002", "1001"], ["1", "2", "1", "3"]])
def test_an_unknown_column_of_repeating_numbers_is_suggested_as_the_account(meters):
    text = "meter,side,qty,price\n" + "".join(f"{meter},sell,300,60\n" for meter in meters)
    assert pasted(orders, text) == [[SELL | {"account": meter} for meter in meters]]


def test_the_sandbox_refuses_a_playback_speed_of_zero():
    assert "expected a factor above zero" in CliRunner().invoke(app, ["sandbox", "--speed", "0"]).stderr


@pytest.mark.parametrize(("name", "cell"), [("Company", "Hydro"), ("Firm", "ABC"), ("house_id", "7"), ("", "ann")])
def test_advice_first_proposes_a_company_or_owner_column_as_the_account(name, cell):
    assert pasted(orders, f"side,qty,price,{name}\nsell,300,60,{cell}")[0] == [SELL | {"account": cell}]


def test_options_that_would_fail_are_not_suggested():
    with pytest.raises(
        InvalidCommandError, match=r"^[^`]*line 2: account: 'North Wind'[^`]*correct column 'Company'[^`]*$"
    ):
        orders("side,qty,price,Company\nsell,300,60,North Wind")
    assert pasted(people, "name,Amount\nAnn,5\nBen,much") == [[("Ann", ""), ("Ben", "")]]
    assert pasted(people, "name,EUR\nAnn,5") == [[("Ann", "")]]


@pytest.mark.parametrize(
    ("names", "cells", "path"),
    [
        ("date,high,low,last", "7,4,6", [6]),
        ("date,Hi,Lo,Settle", "7,4,6", [4, 7, 6]),
        ("date,open,high,low,close", ",7,4,6", [4, 7, 6]),
        ("", "7,4,6,900", [4, 7, 6]),
        ("", "4,7,5,6,900", [5, 4, 7, 6]),
    ],
)
def test_advice_does_not_mistake_the_high_for_the_price(prices, names, cells, path):
    assert pasted(prices, three(names, f"2024-01-0#,{cells}")) == [path * 3]


def test_candles_without_an_open_are_played_from_high_low_and_close_only(prices, tmp_path):
    assert prices("date,high,low,close\n2024-01-01,7,4,6\n2024-01-02,19,12,13\n") == [4, 7, 6, 19, 12, 13]
    recording = read_recording(tmp_path / "a.csv", tmp_path / "spool")
    assert "no open" in recording.notes[0]


@pytest.mark.parametrize(("candle", "gaps"), [("27,25,26", [25]), ("37,35,36", [35]), ("30,25,26", [])])
def test_a_candle_without_an_open_counts_as_a_gap_if_the_previous_close_is_outside_its_range(tmp_path, candle, gaps):
    (tmp_path / "a.csv").write_text(f"date,high,low,close\n2024-01-01,31,29,30\n2024-01-02,{candle}\n")
    _, *path = read_recording(tmp_path / "a.csv", tmp_path / "spool").path()
    assert [price for _, price, is_gap in path if is_gap] == gaps


def test_the_error_names_a_missing_header_row_as_the_cause(prices):
    for read, row in ((orders, "170000000#,ann,sell,300,60"), (prices, "170000000#,4,7,5,6,900")):
        with pytest.raises(RaftbookError, match=r"no row .*column names"):
            read(three("", row))


def test_a_lookalike_character_is_reported_only_if_it_caused_the_error(prices):
    def commands(text):
        reader = OrderFileReader({"symbol": "ACME"}, is_live=True)
        return [
            command_of(line, lambda: "x", KeptConditions()) for line in reader.feed(text.encode()) + reader.finish()
        ]

    for read, text in ((commands, "side,qty\nbuy,"), (prices, "time,price\n2024-01-01,"), (people, "name,USD\nAnn,")):
        with pytest.raises(RaftbookError, match="full-width ','"):
            read(f"{text}5\n".replace(",", "\uff0c"))
        with pytest.raises(RaftbookError, match=r"full-width '\.'"):
            read(f"{text}5\uff0e0\n")
        with pytest.raises(RaftbookError) as refusal:
            read(f"Week\xa0one\n{text}x\n")
        assert "no-break" not in str(refusal.value)
    with pytest.raises(RaftbookError, match="no-break space"):
        commands("side,qty,price,account\nbuy,1,1,ann\xa0lee\n")
    with pytest.raises(RaftbookError, match="no-break space"):
        people("name,account\nAnn,ann\xa0lee\n")


@pytest.mark.parametrize(("step", "volumes"), [(-100, [10]), (-1, [10]), (-100, [100, 101]), (100, [10]), (1, [10])])
@pytest.mark.parametrize("direction", [1, -1], ids=["oldest first", "newest first"])
def test_a_steadily_falling_or_rising_column_is_read_as_the_price_with_a_note(
    prices, tmp_path, step, volumes, direction
):
    rows = [f"{1709287200 + 60 * n},{60000 + step * n},{volumes[n % len(volumes)]}\n" for n in range(30)]
    assert prices("".join(rows[::direction])) == [60000 + step * n for n in range(30)]
    assert "column 2 is read as the price" in read_recording(tmp_path / "a.csv", tmp_path / "spool").notes[0]


@pytest.mark.parametrize("names", ["c,h,l,o", "c,top,bottom,first", "final,h,l,o"])
def test_open_and_close_are_identified_by_short_or_similar_column_names(prices, names):
    assert pasted(prices, three(f"{names},when", "6,7,4,5,17000#0000")) == [[5, 4, 7, 6] * 3]


def test_open_and_close_are_not_guessed_from_the_column_order(prices):
    with pytest.raises(RaftbookError, match=r"'final' and 'first' may each be the open or the close[^`]*$"):
        prices(three("date,final,top,bottom,first", "2024-01-0#,6,7,4,5"))


@pytest.mark.parametrize(
    "name",
    [
        "ioc",
        "isFOK",
        "All or None",
        "reduce_only",
        "Hidden",
        "MinQty",
        "Expiry",
        "Kind",
        "tif_ioc",
        "passive",
        "good_till_cancel",
        "cancel",
        "visible",
        "alo",
        "flags",
    ],
)
def test_advice_never_skips_a_column_named_like_an_order_condition(name):
    with pytest.raises(InvalidCommandError, match=rf"^[^`]*'{name}' \('0' or '1'\) may change how[^`]*$"):
        orders(f"side,qty,price,{name}\nsell,300,60,0\nsell,300,60,0\nsell,300,60,1\n")


def test_advice_never_skips_a_column_whose_values_are_order_conditions():
    with pytest.raises(InvalidCommandError, match=r"^[^`]*'how' \('post_only' or 'hidden'\) may change how[^`]*$"):
        orders("side,qty,price,how\nsell,300,60,\nsell,300,60,post_only\nsell,300,60,hidden")


@pytest.mark.parametrize(
    ("text", "column"),
    [
        ("side,qty,price,how\nsell,300,60,post_only\nsell,300,60,normal", "'how' ('post_only' or 'normal')"),
        ("side,qty,price,how\nsell,300,60,POST_ONLY\nsell,300,60,HIDDEN", "'how' ('POST_ONLY' or 'HIDDEN')"),
        ("sell,300,60,hidden\nsell,300,61,hidden", "4 ('hidden')"),
    ],
    ids=["beside another word", "like a symbol", "without a name"],
)
def test_advice_never_maps_a_column_of_order_conditions_to_another_field(text, column):
    with pytest.raises(InvalidCommandError, match=rf"^[^`]*{re.escape(column)} may change how[^`]*$"):
        orders(text)


def test_separate_ioc_and_fok_columns_get_advice_to_merge_them():
    with pytest.raises(InvalidCommandError, match=r"'fok' \('fok'\); join them into one column time_in_force$"):
        orders("side,qty,price,ioc,fok\nsell,300,60,ioc,\nsell,300,60,,fok")


def test_advice_keeps_the_id_column_so_that_cancels_find_their_orders():
    ((new, cancel),) = pasted(orders, "msg,id,side,qty,price\nADD,7,sell,300,60\nCANCEL,7,,,")
    assert (new, cancel["op"], cancel["client_order_id"]) == (SELL, "cancel", id_of_line(2))


def test_advice_shows_five_distinct_sample_values():
    with pytest.raises(InvalidCommandError, match=r"if '9' or '2' or '7' or '4' or '5' etc\. is the quantity"):
        orders("side,price,Lots\n" + "".join(f"sell,60,{lots}\n" for lots in "9929745681"))


@pytest.mark.parametrize("name", ["op", "event", "Event Type"])
def test_the_operation_add_is_read_as_a_new_order(name):
    text, reader = f"{name},side,qty,price\nADD,sell,300,60", OrderFileReader({"symbol": "ACME"}, is_replay=True)
    assert [json.loads(line.text) for line in reader.feed(text.encode()) + reader.finish()] == [SELL]
    assert ([orders(text)] if name == "op" else pasted(orders, text)) == [[SELL]]


def test_the_quantity_is_not_guessed_from_the_column_order():
    with pytest.raises(InvalidCommandError, match=r"quantity may be in 'Lots' \('300'\) or 'Desk' \('2'\)[^`]*$"):
        orders("side,price,Lots,Desk\nsell,60,300,2")


def test_the_error_for_an_unknown_op_lists_only_trading_operations():
    with pytest.raises(InvalidCommandError, match="expected one of new, cancel, ") as refusal:
        command_of(Line(1, b'{"op": "FILL"}'), str, KeptConditions())
    assert "add_instrument" not in str(refusal.value)


@pytest.mark.parametrize(
    ("name", "cell"),
    [(name, "45355") for name in ("valueDate", "sent_ts", "TradeDateLocal", "order_time_et", "TradeDt", "Trade Day")]
    + [("x", cell) for cell in ("20240304", "04032024", "1709542800.19")],
)
def test_advice_never_mistakes_a_time_for_an_amount(name, cell):
    for known in ("qty", "price"):
        assert pasted(orders, f"side,{known},{name}\nsell,300,{cell}") == []
    assert pasted(orders, f"side;price;Lots;{name}\nsell;60;300;{cell}") == []


def test_advice_on_a_price_file_never_mistakes_a_time_for_the_price(prices):
    assert pasted(prices, three("date,sentTime,Worth", "2024-01-0#,930.5,5")) == [[5, 5, 5]]


@pytest.mark.parametrize("step", [1, -1])
def test_consecutive_ids_next_to_a_constant_price_are_not_read_as_prices(prices, step):
    assert pasted(prices, "".join(f"{1700000000 + n},{7000 + step * n},100.25\n" for n in range(5))) == [[100.25] * 5]


@pytest.mark.parametrize("fenced", ["```csv\n{}\n```", "~~~\n{}\n~~~\n"])
def test_a_markdown_fence_is_skipped(prices, fenced):
    assert orders(fenced.format("side,qty,price\nsell,300,60")) == [SELL]
    assert [SELL] in pasted(orders, fenced.format("way,n,p\nsell,300,60"))
    for layout in ("[#]", "[\n#\n]"):
        listed = fenced.format(layout.replace("#", '{"side": "sell", "n": 300, "price": 60}'))
        assert orders(listed, ["--column quantity=n"]) == [SELL]
    assert prices(fenced.format("date,price\n2024-01-01,5\n2024-01-02,6")) == [5, 6]
    assert people(fenced.format("name\nAnn")) == [("Ann", "")]


@pytest.mark.parametrize("layout", ["[#,#]", "#\n#\n", "[\n#,\n#\n]"])
@pytest.mark.parametrize("key", ["lots", "numShares"])
def test_json_with_unknown_keys_is_mapped_to_orders_only_with_the_suggested_options(layout, key):
    order = {"side": "sell", key: 300, "price": 60.125, "stop": None}
    text, reader = layout.replace("#", json.dumps(order)), OrderFileReader({"symbol": "ACME"})
    assert [json.loads(line.text) for line in reader.feed(text.encode()) + reader.finish()] == [order] * 2
    assert orders(text, re.findall("`(--column .*?)`", *reader.notes)) == [SELL | {"price": "60.125"}] * 2


def test_a_cancel_finds_its_order_among_json_objects_on_one_line():
    rows = [SELL | {"n": 7}, SELL | {"n": 8}, {"op": "cancel", "n": 8}]
    assert replayed(json.dumps(rows), ["order_id=n"])[-1]["client_order_id"] == id_of_line(2)


def test_the_separator_row_of_a_markdown_table_is_skipped():
    assert orders("| side | qty | price |\n|---|---:| --- |\n| sell | 300 | 60 |") == [SELL]


def test_a_number_with_an_ambiguous_dot_is_refused_in_json_that_uses_decimal_commas():
    rows = [{"side": "buy", "price": "1.500", "n": "1.000"}, {"side": "buy", "price": "1,25", "n": "2"}]
    reader = OrderFileReader({"symbol": "ACME"}, columns=["quantity=n"])
    first, _ = reader.feed(json.dumps(rows).encode()) + reader.finish()
    assert (first.text, "1.500" in str(first.fault) or "1.000" in str(first.fault)) == (None, True)


def test_unknown_json_keys_get_a_generic_column_hint_if_no_mapping_is_found():
    reader = OrderFileReader({})
    reader.feed(b'[{"instId":"ACME","side":"buy","sz":"5","px":"99","ordType":"post_only","tdMode":"cash"}]')
    reader.finish()
    assert "--column FIELD=KEY" in reader.notes[0]


@pytest.mark.parametrize("units", [",,pcs,USD", "name,buy/sell,[pcs],"])
def test_a_row_of_units_below_the_names_is_named_as_the_cause(units):
    fault, order = orders(f"account,side,quantity,price\n{units}\nann,sell,300,60")
    assert "if it is a row of units, delete it" in fault
    assert order == SELL | {"account": "ann"}


@pytest.mark.parametrize("names", ["Ticket,Shown on the badge,Email", "Ticket,Shown on the badge,Post"])
def test_advice_on_a_roster_lists_the_columns_with_samples_and_proposes_none(names):
    chosen = ["name=Shown on the badge", f"email={names.rpartition(',')[2]}"]
    text = f"{names}\nCorporate,Ben Roe,\nCorporate,Ann Lee,a@x.edu\nStandard,Cy Poe,c@x.edu"
    with pytest.raises(InvalidCommandError) as refusal:
        people(text)
    assert "1 'Ticket' (such as 'Corporate'), 2 'Shown on the badge' (such as 'Ben Roe')" in str(refusal.value)
    assert "=Ticket" not in str(refusal.value)
    assert people(text, chosen) == [("Ben Roe", ""), ("Ann Lee", "a@x.edu"), ("Cy Poe", "c@x.edu")]
