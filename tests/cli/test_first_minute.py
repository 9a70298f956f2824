"""What a newcomer types without reading the manual either works, or shows what to type."""

from __future__ import annotations

import json
import re
import shlex

import pytest
from typer.testing import CliRunner

from cli.commands.demo import next_command
from cli.common.first_guesses import GUESSES
from cli.main import app
from tests.cli.served_node import served_node


def run(line):
    return CliRunner().invoke(app, shlex.split(line))


def test_an_order_in_words_is_the_same_as_with_options():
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
def test_words_with_two_meanings_show_both_forms(words):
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
def test_an_order_without_a_price_or_beside_a_file_is_not_sent(words, advice):
    result = run(f"submit {words} --url http://127.0.0.1:1")
    assert (result.exit_code, advice in result.stderr) == (2, True)


def test_a_bare_node_start_founds_nothing_and_shows_commands(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    result = run("node start")
    assert (result.exit_code, list(tmp_path.iterdir())) == (2, [])
    for command in ("node start --config single", "node start --config local-3 --id n3", "init"):
        assert f"\n    raftbook {command}" in result.stderr


@pytest.mark.parametrize(("guesses", "advice"), GUESSES.items(), ids=[guesses[0] for guesses in GUESSES])
def test_a_wrong_guess_points_to_a_command_that_exists(guesses, advice):
    for guess in guesses:
        result = run(guess.replace("* ", "orders ").replace("*", "7"))
        assert (result.exit_code, result.stdout) == (2, "")
        assert result.stderr.endswith(f"; {advice}\n")
    for command in re.findall(r"`raftbook (.+?)`", advice):
        assert run(f"{command} --help").exit_code == 0


def test_the_help_begins_with_the_main_job():
    commands = re.findall(r"^  (\w+)", run("--help").stdout.partition("Start here:")[2], re.MULTILINE)
    assert commands[:5] == ["node", "instance", "submit", "book", "demo"]


@pytest.mark.parametrize("command", ["node", "node start", "instance", "instance start", "submit", "book", "demo"])
def test_an_example_follows_the_first_sentence(command):
    _usage, _summary, example, *_ = run(f"{command} --help").stdout.split("\n\n")
    assert re.fullmatch(f"  Example: `raftbook {command} .*`", example)


def test_submit_shows_one_order_before_files():
    options = run("submit --help").stdout.partition("Options:")[2]
    assert options.index("--price") < options.index("--file")


@pytest.mark.parametrize("command", ["", "submit"])
def test_on_a_terminal_no_flag_is_shown_with_a_value(command, monkeypatch):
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
