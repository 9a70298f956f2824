"""What holds for every command there is: it takes --output, and what it prints as JSON is JSON."""

import json

import pytest
import typer
from typer.testing import CliRunner

from cli.display.errors import sentence_of
from cli.main import app
from cli.root_group import RootGroup
from raftbook.errors import ProblemError, UnreachableError
from tests.cli.served_node import served_node
from tests.cluster.offline.written_node import ACME, WrittenNode
from tests.support.cli.every_command import AT_A_NODE, HOLD, LINE, commands
from tests.support.money import MONEY

ALONE = {
    "match": (),
    "certs init": ("--folder", "certs"),
    "certs node": ("n1", "--folder", "certs"),
    "certs client": ("alice", "--folder", "certs"),
    "certs phones": ("--folder", "certs"),
    "certs show": ("--folder", "certs"),
    "certs renew": ("n1", "--folder", "certs"),
    "log dump": ("--data-dir", "n1"),
    "log replay": ("--data-dir", "n1"),
    "log audit": ("--data-dir", "n1", "--movements"),
    "log status": ("--data-dir", "n1"),
}
"""In this order, in one folder."""
ELSEWHERE = {
    "init": "tests/cli/test_init.py, with a folder of its own",
    "simulate": "tests/cli/test_simulate.py, whose runs take a while",
    "demo": "tests/cli/test_demo.py, with nodes of its own",
    "sandbox": "tests/extras/sandbox/running, with nodes of its own",
    "sandbox run": "tests/extras/sandbox/running/test_run.py, in a process of its own",
    "maker": "tests/system/test_maker.py, since it runs until it is stopped",
    "traders": "tests/extras/sandbox/test_guests.py, since it runs until it is stopped",
    "bench": "tests/cli/test_bench.py, with nodes of its own",
    "history follow": "tests/cli/test_follow.py, with a database",
    "history waive-references": "tests/system/chaos/test_payments.py, with references that are lost",
    "receipt fill": "tests/cli/test_receipts.py, with a trade",
    "receipt balance": "as well",
    "receipt check": "as well",
    "instance start": "it prints nothing: its log, on standard error, is JSON in any case",
    "instance status": "tests/system/test_instances.py, with an instance",
    "instance compare": "as well",
    "account revoke": "tests/cli/test_account.py, which knows the id of a key",
    "account keygen": "tests/system/test_firms.py, with keys",
    "account activity": "as well",
    "sent-by": "as well",
    "account import": "tests/extras/classroom/test_import.py, with a roster",
    "ranking": "tests/system/test_documentation.py, which follows docs/group.md",
    "instrument settle": "tests/cli/test_venue.py, with a contract",
    "question add": "tests/cli/test_adjustments.py, with contracts and trades",
    "question settle": "as well",
    "question edit": "as well",
    "correct trade": "as well",
    "correct payment": "as well",
    "correct settlement": "as well",
    "dividend": "as well",
    "fix password": "tests/extras/fix/test_acceptor.py, which logs on with it",
    "fix end": "tests/extras/fix/test_operating.py, with sessions",
    "fix reset": "as well",
    "fix forget": "as well",
    "backup": "tests/cli/test_backup.py, with a folder to copy",
    "restore": "as well",
    "node start": "it prints nothing: its log, on standard error, is JSON in any case",
    "gateway start": "as well",
    "cluster remove-node": "tests/system/test_joining.py, with another voter",
    "node join": "tests/system/test_joining.py, with a cluster to join",
    "cluster token": "as well, with TLS and keys",
    "node rebuild": "tests/system/test_divergence.py, with a node to rebuild",
    "node new-admin-key": "tests/system/test_lost_admin_key.py, with a stopped node",
    "node recover": "tests/system/test_joining.py, with lost disks",
}
"""Where the JSON of the others is looked at, and why not here."""


@pytest.mark.parametrize(
    ("words", "command"), list(commands()), ids=lambda value: value if isinstance(value, str) else ""
)
def test_every_command_except_sandbox_run_has_an_output_option(words, command):
    options = {option for parameter in command.params for option in parameter.opts}
    assert ({"--output", "-o"} <= options) == (words != "sandbox run")  # Its output is that of the user's program.


def test_the_command_lists_in_this_file_cover_every_command():
    looked_at = {words.partition(" --")[0] for words in (*AT_A_NODE, *ALONE, *ELSEWHERE)}
    assert looked_at == {words for words, _ in commands()}


def printed_json(words, arguments, **variables):
    result = CliRunner().invoke(app, [*words.split(), *arguments, "--output", "json"], input=LINE, env=variables)
    assert result.exit_code == 0, (words, result.stderr)
    lines = result.stdout.splitlines()
    assert lines, words
    return [json.loads(line) for line in lines]


@pytest.mark.system
def test_commands_that_need_a_node_print_valid_json(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "lines").write_text(LINE)
    with served_node(*MONEY, HOLD, signs=True) as url:
        for words, arguments in AT_A_NODE.items():
            printed_json(words, arguments, RAFTBOOK_URL=url)


@pytest.mark.wide
def test_commands_that_need_no_node_print_valid_json(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    node = WrittenNode(tmp_path / "n1")
    node.enter(ACME)
    node.close()
    for words, arguments in ALONE.items():
        printed_json(words, arguments)


# ---------------------------------------------------------------- help


def test_help_lists_every_command_under_a_heading_with_an_untruncated_summary():
    text = CliRunner().invoke(app, ["--help"]).stdout
    for heading in (
        "Start here:",
        "Trade:",
        "Follow the market:",
        "Operate a cluster:",
        "Manage money:",
        "Without a cluster:",
    ):
        assert f"\n{heading}\n" in text
    group = typer.main.get_command(app)
    assert isinstance(group, RootGroup)
    assert "\nCommands:\n" not in text, "every command has its heading"
    assert "..." not in text.partition("Trade:")[2]


@pytest.mark.parametrize(
    ("typed", "meant"),
    [("sumbit", "submit"), ("clutser", "cluster"), ("cluster statsu", "status"), ("instrument ad", "add")],
)
def test_a_misspelled_command_gets_a_did_you_mean_suggestion(typed, meant):
    result = CliRunner().invoke(app, typed.split())
    assert result.exit_code == 2
    assert f"Did you mean '{meant}'?" in result.stderr


# ---------------------------------------------------------------- what failures say


@pytest.mark.parametrize(
    ("error", "sentence"),
    [
        (
            UnreachableError("no node answers at …", {"http://h:1": "refused"}),
            "no node answers at …",
        ),
        (
            UnreachableError("…", {"https://h:1": "it speaks plain HTTP; write http:// instead of https://"}),
            "cannot talk to https://h:1 (it speaks plain HTTP; write http:// instead of https://)",
        ),
        (
            UnreachableError("…", {"http://h:1": "http://h:1 did not answer (it is gone; write https://)"}),
            "cannot talk to http://h:1 (it is gone; write https://)",
        ),
        (
            ProblemError(503, "no_quorum", "there is no leader"),
            "there is no leader; `raftbook cluster status` shows which nodes are missing and how to start them",
        ),
        (
            ProblemError(404, "unknown_symbol", "no instrument X; GET /v1/instruments lists all instruments"),
            "no instrument X; `raftbook instruments` lists all instruments",
        ),
        (
            ProblemError(404, "unknown_asset", "there is no asset X; GET /v1/assets lists all assets"),
            "there is no asset X; `raftbook asset list` lists all assets",
        ),
    ],
)
def test_an_error_message_includes_a_hint_for_the_command_line(error, sentence):
    assert sentence_of(error) == sentence


@pytest.mark.parametrize(
    ("typed", "words"),
    [
        ("deposit abc USD --account alice", "AMOUNT: 'abc' is not a decimal number"),
        ("deposit 0 USD --account alice", '"0" is not above zero'),
        (f"deposit {'9' * 5_000} USD --account alice", "a value of 5002 characters"),
        ("account credit alice USD -- -5", "below zero"),
        ("deposit -5 USD --account alice", "a number cannot be negative here"),
        ("account credit alice USD -1000", "a number cannot be negative here"),
        ("instrument fees SPOT --maker 0.05", "give both --maker and --taker"),
        ("instrument fees SPOT --account alice --taker 0.05", "give both --maker and --taker"),
        ("instrument fees SPOT", "give both --maker and --taker"),
    ],
)
def test_a_wrong_amount_is_refused_before_anything_is_sent(typed, words):
    result = CliRunner().invoke(app, typed.split())
    assert result.exit_code == 2
    assert words in result.stderr
