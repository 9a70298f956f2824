"""What a newcomer types without reading the manual either works, or shows what to type."""

import json
import re
import shlex

import pytest
from typer.testing import CliRunner

from cli.common.first_guesses import GUESSES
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


@pytest.mark.parametrize("command", ["", "submit"])
def test_terminal_help_shows_no_value_type_for_boolean_flags(command, monkeypatch):
    monkeypatch.setattr(app, "rich_markup_mode", "markdown")
    text = run(f"{command} --help").stdout
    assert ("╭" in text, "bool" in text) == (True, False)


def test_the_demos_next_command_works_without_raftbook_on_the_path(tmp_path, monkeypatch):
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr("sys.argv", [".venv/bin/raftbook", "demo"])
    assert next_command() == ".venv/bin/raftbook demo --keep"

    (tmp_path / "raftbook").touch(0o755)
    monkeypatch.setattr("sys.argv", [str(tmp_path / "raftbook"), "demo"])
    assert next_command() == "raftbook demo --keep"
