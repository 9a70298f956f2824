"""What a newcomer types without reading the manual either works, or shows what to type."""

import json
import re
import shlex

import pytest
from rich.console import Console
from typer.testing import CliRunner

from cli.common.first_guesses import GUESSES
from cli.display.render import FILLS
from cli.display.tables import table_of_account
from cli.extras.demo.command import next_command
from cli.main import app
from tests.cli.served_node import served_node


def run(line):
    return CliRunner().invoke(app, shlex.split(line))


def test_an_order_written_as_words_equals_the_same_order_written_as_options():
    with served_node() as url:
        for words in ("buy 10 ACME @ 100", "BUY 10 ACME@100", "'buy 10 ACME @100'", "buy 10 ACME --price 100"):
            assert run(f"submit {words} --account alice --url {url}").exit_code == 0
        assert run(f"submit --type market sell 4 ACME --url {url}").exit_code == 0
        assert json.loads(run(f"book ACME --url {url}").stdout)["bids"] == [["100.00", "36"]]
        assert len(json.loads(run(f"orders --account alice --url {url}").stdout)) == 4


@pytest.mark.parametrize(
    "words",
    [
        "buy 10 ACME 100",
        "buy ACME 10 @ 100",
        "buy 10 7203 @ 100",
        "buy 1 000 ACME @ 100",
        "buy 10 ACME @",
        "buy 10 ACME @ 100 ioc",
        "buy 10 ACME @ 100 --side sell",
        "buy 10 ACME @ 100 --price 99",
    ],
)
def test_an_ambiguous_order_in_words_is_refused_and_both_syntaxes_are_shown(words):
    result = run(f"submit {words} --url http://127.0.0.1:1")
    assert result.exit_code == 2
    assert "`raftbook submit buy 10 ACME @ 100` or `raftbook submit --side buy" in result.stderr


@pytest.mark.parametrize(
    ("words", "advice"),
    [
        ("buy 10 ACME", "--type market"),
        ("buy 10 ACME @ -5", "@-5 without a blank"),
        ("buy 10 ACME --tif ioc", "--type market"),
        ("buy 10 ACME --stop-price 5", "--type stop"),
        ("buy 10 ACME @ 100 --file -", "either an order or --file"),
    ],
)
def test_an_order_without_a_price_or_combined_with_a_file_is_a_usage_error(words, advice):
    result = run(f"submit {words} --url http://127.0.0.1:1")
    assert (result.exit_code, advice in result.stderr) == (2, True)


def test_node_start_without_options_creates_nothing_and_shows_example_commands(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    result = run("node start")
    assert (result.exit_code, list(tmp_path.iterdir())) == (2, [])
    for command in ("node start --config single", "node start --config local-3 --id n3", "init"):
        assert f"\n    raftbook {command}" in result.stderr


@pytest.mark.parametrize(("guesses", "advice"), GUESSES.items(), ids=[guesses[0] for guesses in GUESSES])
def test_a_commonly_guessed_command_points_to_a_command_that_exists(guesses, advice):
    for guess in guesses:
        result = run(guess.replace("* ", "orders ").replace("*", "7"))
        assert (result.exit_code, result.stdout) == (2, "")
        assert result.stderr.endswith(f"; {advice}\n")
    for command in re.findall(r"`raftbook (.+?)`", advice):
        assert run(f"{command} --help").exit_code == 0


def test_help_lists_the_main_commands_first():
    commands = re.findall(r"^  (\w+)", run("--help").stdout.partition("Start here:")[2], re.MULTILINE)
    assert commands[:5] == ["node", "instance", "submit", "book", "demo"]


@pytest.mark.parametrize("command", ["node", "node start", "instance", "instance start", "submit", "book", "demo"])
def test_help_shows_an_example_after_the_summary(command):
    _usage, _summary, example, *_ = run(f"{command} --help").stdout.split("\n\n")
    assert re.fullmatch(f"  Example: `raftbook {command} .*`", example)


def test_submit_help_lists_order_options_before_file_options():
    options = run("submit --help").stdout.partition("Options:")[2]
    assert options.index("--price") < options.index("--file")


@pytest.mark.parametrize("command", ["", "submit", "match", "history export", "transfer-list"])
def test_help_shows_no_python_types(command):
    assert not re.search(r"<(bool|str|path|list|file)", run(f"{command} --help").stdout)


def test_help_cuts_no_name_and_no_value():
    text = run("submit --help").stdout
    assert "--self-trade-prevention none|cancel_newest|cancel_oldest|cancel_both|decrement_and_cancel\n" in text


def test_an_unreadable_date_shows_how_to_write_one():
    assert "write a date such as 2026-12-01" in run("balances --before 08.01.2027").stderr


def test_match_advises_none_of_its_own_options_that_it_lacks(tmp_path):
    for text in ("account,asset,amount,reference\nann,EUR,5,r\n", "Kunde,Betrag,Beleg\nann,5,r\n"):
        (tmp_path / "pay.csv").write_text(text)
        said = run(f"match {tmp_path / 'pay.csv'}").stderr
        assert said.count("--op") == said.count("`raftbook submit --op`") == 1


def test_a_narrow_table_of_fills_keeps_the_fee_and_the_order_and_names_the_account_once():
    fill = {"trade_id": 1, "timestamp": 10**18, "account": "alice", "symbol": "BTC-USDT", "side": "buy"}
    fill |= {"price": "60000.00", "quantity": "0.0100", "fee": "0.60", "fee_asset": "USDT", "order_id": 4711}
    screen = Console(width=80, record=True)
    screen.print(table_of_account("fills", FILLS, "alice")([fill]))
    text = screen.export_text()
    assert (text.count("alice"), "0.60" in text, "USDT  │" in text, "4711" in text) == (1, True, True, True)


def test_the_demos_next_command_works_without_raftbook_on_the_path(tmp_path, monkeypatch):
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr("sys.argv", [".venv/bin/raftbook", "demo"])
    assert next_command() == ".venv/bin/raftbook demo --keep"

    (tmp_path / "raftbook").touch(0o755)
    monkeypatch.setattr("sys.argv", [str(tmp_path / "raftbook"), "demo"])
    assert next_command() == "raftbook demo --keep"
