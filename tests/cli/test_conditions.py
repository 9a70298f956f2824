"""`--symbol` and `--valid-for`, and the fields of the same meaning in lines of commands."""

import json

import pytest
from typer.testing import CliRunner

from cli.main import app
from tests.cli.served_node import served_node
from tests.client.commands import new

CANCEL = {"op": "cancel", "account": "alice", "client_order_id": "a1"}


def run(url, *arguments):
    result = CliRunner().invoke(app, [*arguments, "--url", url, "--output", "json"])
    return [json.loads(line) for line in result.stdout.splitlines()], result.stderr


def test_a_cancel_or_replace_may_name_the_symbol_of_its_order():
    order = ("--account", "alice", "--order-id", "1", "--symbol")
    with served_node(new("a1")) as url:
        for command in (("cancel",), ("replace", "--quantity", "4")):
            (report,), _ = run(url, *command, *order, "BETA")
            assert (report["status"], report["field"]) == ("rejected", "symbol")
            assert "order 1 of alice is in ACME, not in BETA" in report["detail"]
        for command in (("replace", "--quantity", "4"), ("cancel",)):
            (report,), _ = run(url, *command, *order, "ACME")
            assert report["status"] == "accepted"


def test_a_command_is_rejected_if_its_valid_for_time_has_passed():
    order = ("--symbol", "ACME", "--side", "buy", "--quantity", "1", "--price", "1", "--client-order-id", "a1")
    with served_node(entry_takes_s=600) as url:
        for command in (("submit", *order), ("replace", "--client-order-id", "a1", "--price", "2"), ("cancel-all",)):
            account = ("--account", "alice")
            (report,), _ = run(url, *command, *account, "--valid-for", "500")
            assert (report["status"], report["reason"]) == ("rejected", "submission_expired")
            (report,), _ = run(url, *command, *account, "--valid-for", "700")
            assert report["status"] == "accepted"
        _, error = run(url, "cancel", "--client-order-id", "a1", "--valid-for", "100000")
        assert "--valid-for: 100000 is out of range" in error


@pytest.mark.parametrize("dry_run", [(), ("--dry-run",)], ids=["submitted", "dry run"])
def test_lines_of_a_file_accept_the_symbol_and_valid_for_fields(dry_run, tmp_path):
    lines = [
        {**CANCEL, "symbol": "BETA"},
        new("a2", valid_for_s=60),
        {**CANCEL, "symbol": "ACME", "valid_for_s": 60},
    ]
    (tmp_path / "lines").write_text("".join(json.dumps(line) + "\n" for line in lines))
    with served_node(new("a1")) as url:
        reports, _ = run(url, "submit", "--file", str(tmp_path / "lines"), *dry_run)
    assert [report["status"] for report in reports] == ["rejected", "accepted", "accepted"]
    assert [report.get("field") for report in reports] == ["symbol", None, None]


def test_the_match_command_accepts_the_symbol_and_valid_for_fields():
    spec = "ACME,price_decimals=2,quantity_decimals=0"
    lines = [new("a1"), {**CANCEL, "symbol": "BETA"}, {**CANCEL, "symbol": "ACME", "valid_for_s": 1}]
    text = "".join(json.dumps(line) + "\n" for line in lines)
    result = CliRunner().invoke(app, ["match", "--instrument", spec, "--output", "json"], input=text)
    events = [json.loads(line)["event"] for line in result.stdout.splitlines()]
    assert events == ["instrument_added", "order_accepted", "command_rejected", "order_canceled"]
