"""Schedules and contracts on the command line."""

import json
import re
import shlex

import pytest
from typer.testing import CliRunner

from cli.common import confirmation
from cli.main import app
from raftbook.client import RaftbookClient
from tests.cli.served_node import served_node
from tests.support.contracts import CONTRACTS, TITLE, XETRA, trade

HOURS = """
time_zone = "Europe/Berlin"
holidays = [2027-03-26]
phases = [{at = 09:00:00, status = "trading"}, {at = "17:30", status = "closed"}]
"""


@pytest.fixture
def run(tmp_path, monkeypatch):
    """At a node where it is night in Berlin."""
    monkeypatch.chdir(tmp_path)

    def invoke(line, code=0, typed=None):
        result = CliRunner().invoke(app, shlex.split(line), env={"RAFTBOOK_URL": url}, input=typed)
        assert result.exit_code == code, (result.output, result.exception)
        return result

    with served_node(*CONTRACTS, *trade("RAIN", "0.70", "10")) as url:
        yield invoke


def documents(result):
    return [json.loads(line) for line in result.stdout.splitlines()]


@pytest.mark.system
def test_a_schedule_can_be_set_given_an_end_time_resumed_after_a_halt_and_removed(run, tmp_path):
    (tmp_path / "hours.toml").write_text(HOURS)
    assert "did you mean ACME" in run("instrument schedule ACME ACNE --file hours.toml", 1).stderr
    told = run("instrument schedule ACME --file hours.toml -o table").stdout
    assert "09:00 trading, 17:30 closed (Europe/Berlin)" in told
    (report,) = documents(run("instrument schedule ACME --end-time 2030-01-01T00:00:00Z"))
    assert (report["events"][0]["holidays"], report["events"][0]["end_time"]) == (["2027-03-26"], 1893456000 * 10**9)
    assert "Wed 2023-11-15 09:00:00" in run("instrument schedule ACME -o table").stdout
    assert "trading at 2023-11-15 08:00:00" in run("instrument list -o table").stdout

    run("instrument status RAIN closed")
    run("instrument halt --all")
    assert {need["reason"] for need in documents(run("instrument attention"))[0]} == {"halted"}
    resumed = [report["events"][-1] for report in documents(run("instrument resume --all"))]
    assert {event["symbol"]: event["status"] for event in resumed} == {"ACME": "closed", "POWER": "trading"}

    def schedule_after(options):
        run(f"instrument schedule ACME {options}")
        return documents(run("instrument schedule ACME"))[0].get("schedule", {})

    with_end = schedule_after("--file hours.toml")
    assert with_end.pop("end_time") == 1893456000 * 10**9
    assert schedule_after("--remove-end-time") == with_end
    assert (
        "leave one of them out"
        in run("instrument schedule ACME --remove-end-time --end-time 2030-01-01T00:00Z", 2).stderr
    )
    assert "end_time" in schedule_after("--end-time 2030-01-01T00:00:00Z")
    assert schedule_after("--remove") == {}

    (tmp_path / "hours.toml").write_text(HOURS.replace("17:30", "05:30"))
    assert "passes midnight, from 09:00 to 05:30" in run("instrument schedule ACME --file hours.toml").stderr

    for text, words in (("", "use --remove"), ('symbols = ["ACME"]', "no such key")):
        (tmp_path / "hours.toml").write_text(text)
        assert words in run("instrument schedule ACME --file hours.toml", 2).stderr


@pytest.mark.system
def test_setting_an_end_time_keeps_the_time_zone_offsets_of_the_schedule():
    given = {"time_zone": "Europe/Berlin", "offsets": [{"from_s": 0, "offset_s": 7200}]}
    with served_node({"op": "set_schedule", "symbol": "ACME", **given}) as url:
        line = f"instrument schedule ACME --end-time 2030-01-01T00:00:00Z --url {url}"
        (report,) = documents(CliRunner().invoke(app, line))
    assert report["events"][0].items() >= {**given, "end_time": 1893456000 * 10**9}.items()


@pytest.mark.system
def test_ending_a_crossed_auction_needs_an_uncross_or_the_skip_auction_option(run):
    def cross(symbol):
        run(f"instrument status {symbol} auction")
        for side, account in (("buy", "alice"), ("sell", "bob")):
            run(f"submit --symbol {symbol} --side {side} --quantity 2 --price 0.50 --account {account}")

    cross("RAIN")
    run("instrument halt RAIN")
    (report,) = documents(run("instrument resume RAIN"))
    assert [(event["event"], event["status"]) for event in report["events"]] == [("status_changed", "auction")]
    assert "would trade 2 at 0.50" in run("instrument status RAIN ended --yes", 1).stderr
    for stop in ("status RAIN closed", "halt RAIN"):
        assert run(f"instrument {stop}").stderr.startswith("raftbook: warning: orders of RAIN would trade")
    refusal = run("instrument status RAIN ended", 1).stderr
    assert "best bid 0.50, best ask 0.50" in refusal
    reports = [documents(run(line))[0] for line in re.findall("`raftbook (.*?)`", refusal)]
    assert "trade" in [event["event"] for event in reports[-1]["events"]]
    assert run("instrument status RAIN ended").stderr == ""

    cross("POWER")
    (report,) = documents(run("instrument status POWER ended --skip-auction"))
    assert [event["event"] for event in report["events"]] == ["order_canceled"] * 2 + ["status_changed"]
    assert "did you mean ACME" in run("instrument status ACNE ended", 1).stderr


@pytest.mark.system
def test_only_contracts_accept_zero_and_negative_prices(run, tmp_path):
    assert "not above zero" in run("submit --symbol ACME --side buy --quantity 1 --price -20", 2).stderr
    run("submit --symbol POWER --side sell --quantity 3 --price 0 --account bob --client-order-id b")
    run("replace --account bob --client-order-id b --price -20")
    (tmp_path / "orders.csv").write_text("symbol,side,quantity,price,account\nPOWER,buy,2,-10.50,alice\n")
    for options in ("--dry-run", ""):
        assert documents(run(f"submit --file orders.csv {options}"))[0]["order"]["average_price"] == "-20.00"
    # Without its position of 2, alice could not pay for selling 3.
    bracket = "--symbol POWER --side sell --account alice --quantity 3 --price -15 --take-profit -100"
    assert "would wait at -15.00" in run(f"submit {bracket} --dry-run -o table").stdout
    assert "book cleared POWER 1 canceled" in run("instrument clear POWER -o table").stdout


@pytest.mark.system
def test_ending_and_settling_a_question_are_confirmed_by_typing_its_symbol(run, monkeypatch):
    assert "alice,RAIN,10,7.06,7.00,-0.06" in run("positions --symbol RAIN -o csv").stdout
    run("withdraw 0.04 USD --account fees")
    assert "fee_balances,fees_earned" in (totals := run("money -o csv").stdout)
    assert ",0.02,0.06" in totals
    assert "raftbook instrument halt RAIN" in run("instrument settle RAIN --price 1", 1).stderr
    monkeypatch.setattr(confirmation, "_is_at_terminal", lambda: True)
    too_early = run("instrument settle RAIN --price 1", 1, typed="RAIN\n").stderr
    assert too_early.startswith("raftbook: RAIN is still open")
    assert "nothing was changed" in run("instrument status RAIN ended", 1, typed="y\n").stderr
    run("instrument status RAIN ended", typed="RAIN\n")
    assert "instrument settle RAIN" in run("instrument attention -o table").stdout
    assert "-10 RAIN" in run("account list -o table").stdout
    assert "longs get 0.00 USD" in run("instrument settle RAIN --price 0", 1, typed="\n").stderr
    assert documents(run("instrument settle RAIN --price 1", typed="RAIN\n"))[0]["events"][0]["price"] == "1.00"
    assert "RAIN" not in run("instruments").stdout
    assert TITLE in run("instrument list --all -o table").stdout
    assert "instrument_ended" in run("submit --symbol RAIN --side buy --quantity 1 --price 0.5 --dry-run", 1).stdout

    contract = "--quote-asset USD --floor-price -5 --cap-price 5 --title '=1+1, or so'"
    run(f"instrument add SUM,price_decimals=0,quantity_decimals=0 {contract}")
    assert 'SUM,"\'=1+1, or so"' in run("instruments -o csv").stdout


def test_match_runs_a_schedule_and_pays_a_contract():
    lines = [
        *CONTRACTS,
        {"op": "set_schedule", "symbol": "POWER", **XETRA, "timestamp": "2027-03-25T07:55:00Z"},
        *trade("POWER", "-20", "2"),
        {"op": "positions", "account": "bob", "timestamp": "2027-03-25T08:00:00Z"},
        {"op": "set_limits", "symbol": "POWER", "max_quantity": 5},
        {"op": "set_status", "symbol": "POWER", "status": "ended"},
        {"op": "settle", "symbol": "POWER", "price": 0},
        {"op": "balances"},
        {"op": "set_schedule", "symbol": "RAIN", "time_zone": "Berlin"},
    ]
    text = "".join(f"{json.dumps(line)}\n" for line in lines)
    *events, balances, refusal = documents(CliRunner().invoke(app, ["match"], input=text))
    assert [one["positions"][0]["quantity"] for one in events if "positions" in one] == ["-2"]
    assert [one["balance"] for one in balances["balances"]] == ["10040.00", "89960.00"]
    assert (refusal["reason"], refusal["field"]) == ("malformed", "time_zone")
    told = CliRunner().invoke(app, ["match", "-o", "table"], input=text).stdout
    assert f'from 0.00 to 1.00 "{TITLE}"' in told
    assert "limits changed POWER: max_quantity 5" in told
    assert "alice got 1000.00 USD, profit 40.00" in told


def _without_all(options):
    assert not options.get("include_ended")
    return options


@pytest.mark.wide
def test_commands_find_an_ended_instrument_without_listing_all_instruments(run, monkeypatch):
    run("instrument add OLD,price_decimals=2,quantity_decimals=0,quote_asset=USD,floor_price=-5,cap_price=5")
    run("submit --side buy --quantity 1 --symbol OLD --price -1 --account alice --client-order-id old")
    instruments = RaftbookClient.instruments
    monkeypatch.setattr(
        RaftbookClient, "instruments", lambda *given, **named: instruments(*given, **_without_all(named))
    )
    run("instrument status OLD ended --yes")
    assert '"ended"' in run("instruments --symbol OLD").stdout
    assert "OLD" not in run("account show alice --ended 0").stdout
    assert "at most 1000" in run("question list --ended 1001", 2).stderr
    for command in (
        "submit --side buy --quantity 1 --symbol OLD --price -1",
        "submit --side buy --quantity 1 --symbol RAIN --price 0.01 --client-order-id old",
    ):
        tried, real = (documents(run(f"{command} --account alice {flag}", 1))[0] for flag in ("--dry-run", ""))
        assert tried["reason"] == real["reason"] != "unknown_symbol"
