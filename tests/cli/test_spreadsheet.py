"""`-o csv`: what a spreadsheet shows is what the exchange said, and a list of orders can be submitted again."""

import csv
import io

import pytest
from typer.testing import CliRunner

from cli.display.spreadsheet import text_cell
from cli.main import app
from raftbook.formats.json.typed.iso_times import iso_time, parse_time
from tests.cli.served_node import served_node
from tests.client.commands import new
from tests.support.spreadsheet_texts import LEFT_ALONE, RUN_OR_CHANGED

EXPIRY = 1_827_590_400_123_456_789
STRANGE = new("1E5", account="-2", expire_time=EXPIRY, time_in_force="gtd", post_only=True)


def run(url, *arguments):
    return CliRunner().invoke(app, [*arguments, "--url", url])


def rows(result):
    return list(csv.DictReader(io.StringIO(result.stdout)))


def test_text_that_a_spreadsheet_would_change_or_execute_is_marked_as_text():
    assert [text for text in RUN_OR_CHANGED if text_cell(text) != f"'{text}"] == []


def test_other_text_stays_as_it_is():
    assert [text for text in LEFT_ALONE if text_cell(text) != text] == []


@pytest.mark.parametrize(
    ("timestamp", "text"),
    [
        (0, "1970-01-01T00:00:00Z"),
        (EXPIRY, "2027-11-30T16:00:00.123456789Z"),
        (1_500_000_000, "1970-01-01T00:00:01.5Z"),
    ],
)
def test_times_are_iso_8601_and_exact(timestamp, text):
    assert iso_time(timestamp) == text
    assert parse_time(text) == timestamp


def test_a_list_of_orders_can_be_submitted_again(tmp_path):
    file = tmp_path / "orders.csv"
    with served_node(STRANGE, new("a2"), new("a3", time_in_force="day")) as url:
        file.write_text(run(url, "orders", "-o", "csv").stdout)
        again = run(url, "submit", "--file", str(file), "-o", "csv", "--resume")
        assert again.exit_code == 0, again.stderr
        assert "lines 2, 3, 4: such an order was entered before" in again.stderr
    with served_node() as url:
        afresh = run(url, "submit", "--file", str(file), "-o", "csv")
    for result in (again, afresh):
        first, second, third = rows(result)
        assert (first["outcome"], first["account"], first["client_order_id"]) == ("accepted", "'-2", "'1E5")
        assert (first["expire_time"], first["post_only"]) == (iso_time(EXPIRY), "true")
        assert (second["status"], second["client_order_id"], second["price"]) == ("open", "a2", "100.25")
        assert (third["outcome"], third["time_in_force"]) == ("accepted", "day")


def test_disabled_self_trade_prevention_survives_a_csv_round_trip(tmp_path):
    file = tmp_path / "orders.csv"
    safe = {"op": "add_instrument", "symbol": "SAFE", "price_decimals": 2, "quantity_decimals": 0}
    safe["self_trade_prevention"] = "cancel_newest"
    with served_node(safe, new("a1", symbol="SAFE", self_trade_prevention="none")) as url:
        file.write_text(run(url, "orders", "-o", "csv").stdout)
        again = run(url, "submit", "--file", str(file), "--resume")
    assert again.exit_code == 0, again.stdout
    assert "1 accepted" in again.stderr


def test_submitting_a_csv_of_trades_reports_or_a_book_fails_and_says_what_the_file_contains(tmp_path):
    file = tmp_path / "list.csv"
    with served_node(new("a1")) as url:
        sold = run(
            url, "submit", "--symbol", "ACME", "--side", "sell", "--quantity", "2", "--price", "100", "-o", "csv"
        )
        lists = {"trades": run(url, "trades", "ACME", "-o", "csv"), "reports": sold}
        lists["order book"] = run(url, "book", "ACME", "-o", "csv")
        assert rows(lists["trades"])[0]["timestamp"].endswith("Z")
        assert [(row["side"], row["quantity"]) for row in rows(lists["order book"])] == [("buy", "3")]
        for what, result in lists.items():
            assert result.exit_code == 0, result.stderr
            file.write_text(result.stdout)
            refused = run(url, "submit", "--file", str(file))
            assert (refused.exit_code, refused.stdout) == (2, "")
            assert what in refused.stderr


def test_a_refusal_has_its_reason_in_its_row():
    with served_node() as url:
        result = run(url, "cancel", "--client-order-id", "a1", "-o", "csv")
    (row,) = rows(result)
    assert (result.exit_code, row["outcome"], row["reason"]) == (1, "rejected", "unknown_order")


@pytest.mark.parametrize(
    "arguments",
    [("book", "ACME", "--watch"), ("submit", "--dry-run", "--symbol", "ACME", "--side", "buy", "--quantity", "1")],
)
def test_csv_output_is_refused_for_watch_and_dry_run(arguments):
    result = run("http://127.0.0.1:1", *arguments, "-o", "csv")
    assert result.exit_code == 2
    assert "has no csv output; use -o json" in result.stderr
