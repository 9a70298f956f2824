"""A number with two readings is decided by its file or by decimals, or refused with both, wherever it is typed."""

import json
import os
import re

import pytest
from typer.testing import CliRunner

from cli.main import app
from raftbook import SyncClient
from raftbook.errors import InvalidCommandError
from raftbook.formats.json.typed.typed_numbers import read_number
from tests.cli.served_node import served_node
from tests.support.cli.match import match
from tests.support.files.orders import faults, read

BOTH = "'1,085' can mean 1085 or 1.085; write 1085 or 1.0850"
ETH = {"symbol": "ETH", "price_decimals": 3, "quantity_decimals": 3}


@pytest.mark.parametrize(
    ("text", "known", "number"),
    [
        ("$1,500.25", {}, "1500.25"),
        ("1.500,25 €", {}, "1500.25"),
        ("99,50", {}, "99.50"),
        ("0,125", {"decimals": 0}, "0.125"),
        ("1234,567", {"decimals": 0}, "1234.567"),
        ("1,000,000", {}, "1000000"),
        ("1,00,000", {}, "100000"),
        ("1'085", {}, "1085"),
        ("0.000 001 5", {}, "0.0000015"),
        ("1.085", {"decimals": 0}, "1.085"),
        ("1.085", {"mark": ","}, "1085"),
        ("1,085", {"mark": ",", "decimals": 0}, "1.085"),
        ("1,085", {"mark": "."}, "1085"),
        ("1,085", {"decimals": 2}, "1085"),
        *((text, {"decimals": 3}, text) for text in ("1,085", "1.2.3", "12,34.5", "1,23,4", "1 5", "1$5", "1,000 000")),
    ],
)
def test_separators_in_a_number_are_resolved_by_grouping_decimal_mark_or_allowed_decimals(text, known, number):
    assert read_number(text, **known) == number


class TestInTables:
    @pytest.mark.parametrize(
        ("rows", "quantity", "price"),
        [
            ("ACME;buy;1.500;99,50", "1500", "99.50"),
            ("ACME;buy;1500;1.234,5", "1500", "1234.5"),
            ("ACME;buy;1.125;99.50", "1.125", "99.50"),
            ("ACME;buy;1 500;99.5", "1500", "99.5"),
            ("ACME;buy;0,125;1,085", "0.125", "1.085"),
            ("ACME;buy;1;101.125\nACME;buy;1;101.25", "1", "101.125"),
            ("ACME;buy;1;1,085\nACME;buy;0.5;1,1", "1", "1.085"),
        ],
    )
    def test_other_numbers_in_the_table_resolve_an_ambiguous_separator(self, rows, quantity, price):
        first = read(f"symbol;side;quantity;price\n{rows}\n")[0][0]
        assert (first["quantity"], first["price"]) == (quantity, price)

    @pytest.mark.parametrize(
        ("row", "fault"),
        [
            ("ACME;buy;100;1,085", f"column 'price': {BOTH}"),
            ("ACME;buy;100;1.085", "column 'price': '1.085' can mean 1085 or 1.085; write 1085 or 1.0850"),
            ("ACME;buy;1.000;99.50", "column 'quantity': '1.000' can mean 1000 or 1; write 1000 or 1"),
        ],
    )
    def test_an_ambiguous_number_is_refused_and_the_suggested_spellings_work(self, row, fault):
        text = f"symbol;side;quantity;price\n{row}\n"
        assert faults(text) == [(2, fault)]
        written, *advised = re.search(r"'([0-9.,]+)' .* write (.*) or (.*)", fault).groups()
        for number in advised:
            assert number in read(text.replace(written, number))[0][0].values()

    @pytest.mark.parametrize("delimiter", ["\t", ","])
    def test_a_comma_in_a_euro_amount_is_not_assumed_to_be_a_thousands_separator(self, delimiter):
        ((_, fault),) = faults('symbol;side;qty;price\nACME;buy;5;"9,500 €"\n'.replace(";", delimiter))
        assert "can mean 9500 or 9.5" in fault

    @pytest.mark.parametrize(
        ("row", "is_warned"),
        [("2,5;1.085", True), ("2.5\t1,085", True), ("2.5\t$1,085", False), ('2.5,"1,085"', False)],
    )
    def test_a_price_gets_a_warning_if_only_other_columns_imply_a_thousands_separator(self, row, is_warned):
        delimiter = row[3]
        (order,), notes = read(delimiter.join(["symbol", "side", "qty", "price\nFX", "buy", row]))
        assert (order["price"], any("can mean 1085 or 1.085" in note for note in notes)) == ("1085", is_warned)

    def test_in_a_csv_exported_by_raftbook_the_dot_is_the_decimal_mark(self):
        names = "symbol,side,price,quantity,filled_quantity,leaves_quantity,visible_quantity,notional,status"
        (order,), _ = read(f"{names}\nETH,buy,1.085,2.000,,,,,open\n")
        assert (order["price"], order["quantity"]) == ("1.085", "2.000")

    def test_a_quantity_with_a_currency_sign_is_refused(self):
        with pytest.raises(InvalidCommandError, match=r"quantity: '\$100' is not a decimal number"):
            read("symbol,side,amount,price\nACME,buy,$100,5\n")


def test_match_resolves_an_ambiguous_number_by_the_instruments_decimals():
    order = {"side": "buy", "price": "1", "qty": "1,085"}
    events = match({"op": "add_instrument", **ETH}, {**order, "symbol": "ACME"}, {**order, "symbol": "ETH"})
    assert events[-2]["quantity"] == "1085"
    assert BOTH in events[-1]["detail"]


@pytest.fixture(scope="module")
def url():
    assets = [{"op": "add_asset", "asset": asset, "decimals": decimals} for asset, decimals in (("BTC", 8), ("EUR", 2))]
    with served_node({"op": "add_instrument", **ETH}, *assets) as served:
        yield served


def run(url, words):
    return CliRunner().invoke(app, [*words.split(), "--url", url])


@pytest.mark.parametrize(
    ("words", "shown"),
    [
        ("submit --symbol ACME --side buy --price 1 --quantity 1,085", '"quantity":"1085"'),
        ("submit --symbol ACME --side buy --price 1,085 --quantity 1 --dry-run", '"price":"1085.00"'),
        ("submit --symbol ETH --side buy --price 1.085 --quantity 0,5", '"quantity":"0.500"'),
        ("submit --symbol ACME --side buy --price 1,5EUR --quantity 1e1", '"price":"1.50"'),
        ("deposit 1,085 EUR --account alice", '"amount":"1085.00"'),
        ("account credit bob EUR 1,085", '"credit_limit":"1085.00"'),
        ("instrument add B,price_decimals=2,quantity_decimals=0 --max-quantity 1,085", '"max_quantity":"1085"'),
        ("trades ACME --limit 1,000", "[]"),
    ],
)
def test_known_decimals_resolve_an_ambiguous_number_in_options_and_arguments(url, words, shown):
    result = run(url, words)
    assert (result.exit_code, shown in result.stdout) == (0, True), result.output


@pytest.mark.parametrize(
    "words",
    [
        "submit --symbol ETH --side buy --price 1 --quantity 1,085",
        "submit --symbol ETH --side buy --price 1,085 --quantity 1 --dry-run",
        "submit --symbol ETH --side buy --spend 1,085",
        "submit --symbol ETH --side buy --price 1 --quantity 1 --valid-for 1,085",
        "replace --client-order-id x --quantity 1,085",
        "deposit 1,085 BTC --account alice",
        "withdraw 1,085 BTC --account alice",
        "transfer 1,085 BTC --account alice --to bob",
        "account credit bob BTC 1,085",
        "instrument fees ACME --maker 0 --taker 1,085",
    ],
)
def test_a_number_that_stays_ambiguous_is_refused_with_both_readings(url, words):
    result = run(url, words)
    assert (result.exit_code, BOTH in result.stderr) == (2, True), result.output


def test_replace_resolves_an_ambiguous_number_by_the_decimals_of_its_order(url):
    entered = json.loads(run(url, "submit --symbol ACME --side buy --price 1 --quantity 1 --client-order-id r").stdout)
    assert '"quantity":"1085"' in run(url, "replace --client-order-id r --quantity 1,085").stdout
    assert '"quantity":"2085"' in run(url, f"replace --order-id {entered['order']['order_id']} --quantity 2,085").stdout


def test_a_quantity_option_with_a_currency_sign_is_refused(url):
    assert run(url, "submit --symbol ACME --side buy --price 1 --quantity $1,085").exit_code == 2


def test_a_duration_with_a_unit_is_refused(url):
    words = "submit --symbol ACME --side buy --price 1 --quantity 1 --valid-for"
    assert CliRunner().invoke(app, [*words.split(), "5 min", "--url", url]).exit_code == 2


def test_the_blocking_client_resolves_an_ambiguous_number_or_rejects_it(url):
    order = {"op": "new", "side": "buy", "price": "1", "quantity": "1,085"}
    with SyncClient(url) as client:
        whole, fine = client.submit_many([{**order, "symbol": "ACME"}, {**order, "symbol": "ETH"}])
    assert (whole["order"]["quantity"], BOTH in fine["detail"]) == ("1085", True)


TABLE = 'Monday\nsymbol,side,quantity,price\nACME,buy,"1,085",1\n'


@pytest.mark.parametrize("more", ["", " --dry-run"])
def test_known_decimals_resolve_an_ambiguous_number_in_a_file(url, tmp_path, more):
    file = tmp_path / "orders.csv"
    file.write_text(TABLE)
    assert json.loads(run(url, f"submit --file {file}{more} --resume").stdout)["order"]["quantity"] == "1085"
    file.write_text(TABLE.replace("ACME", "ETH"))
    result = run(url, f"submit --file {file}{more}")
    assert (result.exit_code != 0, BOTH in result.output) == (True, True)


def test_a_number_in_a_semicolon_csv_is_refused_if_decimals_and_other_columns_disagree(url, tmp_path):
    file = tmp_path / "orders.csv"
    file.write_text("symbol;side;qty;price\nACME;buy;1,500;9.50\n")
    assert json.loads(run(url, f"submit --file {file}").stdout)["order"]["quantity"] == "1500"
    file.write_text("symbol;side;qty;price\nETH;buy;2.6;1,085\n")
    result = run(url, f"submit --file {file}")
    assert (result.exit_code, result.stdout, BOTH in result.stderr) == (2, "", True)


def test_piped_input_resolves_an_ambiguous_number_and_reports_a_skipped_title_line(url):
    source, sink = os.pipe()
    os.write(sink, TABLE.encode())
    os.close(sink)
    result = run(url, f"submit --file /dev/fd/{source}")
    os.close(source)
    assert json.loads(result.stdout)["order"]["quantity"] == "1085"
    assert "line 1 skipped: before the column names" in result.stderr
