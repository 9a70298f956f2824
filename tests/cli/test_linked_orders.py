"""Brackets, pairs and conditional orders on the command line, and in its files."""

import csv
import json
from functools import cache

import pytest
import typer
from typer import testing

from cli.common.submission import _submit_again
from cli.main import app
from tests.cli.served_node import served_node
from tests.client.commands import new
from tests.support.money import MONEY, SPOT
from tests.support.sample_orders import bracket

BUY = "submit --symbol ACME --side buy --quantity 5 --price 100"
SELL = "submit --symbol ACME --side sell --quantity 5"


@pytest.fixture(scope="module")
def run():
    """ACME has traded at 120. Each test has an account of its own."""
    trade = [new(side, side=side, price="120", account="others") for side in ("buy", "sell")]
    with (
        served_node(*MONEY, *trade, new("bid", symbol="SPOT", price="10")) as url,
        pytest.MonkeyPatch.context() as patch,
    ):
        patch.setattr(testing, "_get_command", cache(typer.main.get_command))  # It takes longer than a command.
        yield lambda line: testing.CliRunner().invoke(app, [*line.split(), "--url", url], env={"COLUMNS": "220"})


def terms(result):
    report = json.loads(result.stdout)
    fields = ("client_order_id", "list_type", "side", "price", "stop_price", "status")
    return [" ".join(order[name] for name in fields if name in order) for order in report["orders"]]


@pytest.mark.wide
def test_submit_options_create_a_bracket_or_an_oco_pair(run):
    line = f"{BUY} --account a --client-order-id b --take-profit 1,100 --stop-loss 95"
    assert run(f"{line} --dry-run -o table").stdout.strip().split("; ")[::2] == [
        "order 1 (buy limit): 5 would wait at 100.00, first in the queue",
        "order 3 (sell stop): 5 would wait until the entry is filled",
    ]
    assert terms(run(line)) == [
        "b-1 otoco buy 100.00 open",
        "b-2 otoco sell 1100.00 inactive",
        "b-3 otoco sell 95.00 inactive",
    ]
    rows = csv.DictReader(run(f"{line} -o csv").stdout.splitlines())
    assert [(row["price"], row["client_list_id"]) for row in rows] == [("100.00", "b"), ("1100.00", "b"), ("", "b")]
    assert "list rejected ACME b oto (duplicate_client_order_id" in run(f"{line[:-15]} -o table").stdout
    assert terms(run(f"{SELL} --account a --client-order-id p --price 130 --or-stop 95")) == [
        "p-1 oco sell 130.00 open",
        "p-2 oco sell 95.00 untriggered",
    ]
    shown = run(f"{SELL} --account a --price 130 --stop-loss 140 -o table").stdout
    assert all(word in shown for word in ("list type", " oto ", "inactive", "buy 5 @ market stop 140.00"))
    assert "--client-order-id b;" in _submit_again({"op": "new_list", **bracket("b")})


@pytest.mark.parametrize(
    ("line", "words"),
    [
        (f"{BUY} --or-stop 105 --stop-loss 95", "--or-stop does not go with --stop-loss"),
        (f"{SELL} --type market --or-stop 95", "--or-stop needs an order that waits"),
        (f"{SELL} --price 130 --tif ioc --or-stop 95", "leave out --tif ioc"),
        (f"{BUY} --take-profit 95 --stop-loss 110", "--take-profit must be above --stop-loss, since both sell"),
        (f"{BUY} --or-stop 95", "--price must be below --or-stop"),
        (f"{BUY} --take-profit 100", "--take-profit must be above --price for a buy"),
        (f"{SELL} --type stop --stop-price 90 --stop-loss 85", "--stop-loss must be above --stop-price for a sell"),
        (f"{BUY} --take-profit 110 --stop-loss 105", "--stop-loss must be below --price"),
        (f"{BUY} --stop-loss 95 --if-reached refuse", "--stop-loss starts when the order is filled; leave it out"),
        ("submit --symbol SPOT --side sell --spend 5", "raftbook: to sell for an amount, use --proceeds"),
        (f"{BUY} --stop-loss 95 --trailing-percent 5", "--trailing-percent is for the order itself"),
        (f"{BUY} --take-profit 110 --stop-loss x", "raftbook: --stop-loss: "),
        (f"{BUY} --take-profit 110 --proceeds 5", "raftbook: --quantity, --proceeds: both are given"),
        (f"{BUY} --take-profit 110 --client-order-id {'a' * 63}", "raftbook: --client-order-id: "),
        ("submit --symbol SPOT --side buy --quantity 1 --price 1 --take-profit €2", "raftbook: --take-profit: "),
        ("submit --file - --take-profit 110", "--take-profit has no effect with --file"),
        (f"{SELL} --trailing-percent 5", "for a stop, add --type stop"),
        (f"{SELL} --take-profit 90", "add --price, or --type market"),
    ],
    ids=lambda value: value[-25:],
)
def test_conflicting_options_are_refused_with_an_explanation(run, line, words):
    result = run(line)
    assert result.exit_code != 0
    assert words in result.stderr


def test_an_oco_pair_with_a_reached_stop_price_is_refused_or_warns_if_it_asks_to_run(run):
    line = f"{SELL} --account r --price 130 --or-stop 125"
    assert json.loads(run(line).stdout)["reason"] == "would_trigger"
    assert (
        "warning: the last trade had reached the stop price 125.00"
        in run(f"{line} --if-reached trigger --dry-run").stderr
    )


def test_using_a_list_id_as_an_order_id_gives_a_hint_with_the_orders_of_the_list(run):
    assert run(f"{SELL} --account l --client-order-id p1 --price 130 --or-stop 95 --if-reached refuse").exit_code == 0
    assert "cancel one of its orders: --client-order-id p1-1" in run("cancel --account l --client-order-id p1").stderr
    assert "p1-1, p1-2" in run("replace --account l --client-order-id p1 --quantity 1").stderr


def test_the_warning_about_a_list_in_a_file_names_its_line(run, tmp_path):
    file = tmp_path / "orders.json"
    orders = [
        {"side": "sell", "price": "38", "quantity": "1"},
        {"side": "buy", "order_type": "stop", "stop_price": "11", "trailing_percent": "2"},
    ]
    linked = bracket("t", symbol="SPOT", account="bob", list_type="oto", orders=orders)
    file.write_text(json.dumps({"op": "new_list", **linked, "legacy_rules": True}))
    for more in ("--dry-run", "-o csv"):
        assert "warning: line 1: the stop t-2 pays at most 11.77" in run(f"submit --file {file} {more}").stderr
    assert "warning: the stop t-2" in run("replace --account bob --client-order-id t-1 --price 39").stderr


@pytest.mark.wide
def test_conditional_orders_are_entered_shown_and_exported(run, tmp_path):
    trailing = f"{SELL} --account c --type stop --stop-price 110 --trigger above --trailing-percent 5"
    assert "would trail by 5 %, and now wait for a trade at 114.00" in run(f"{trailing} --dry-run -o table").stdout
    assert "stop 110.00 or above trailing 5 %" in run(f"{trailing} -o table").stdout
    assert "114.00" in run("orders --account c -o table").stdout
    sold = json.loads(run("submit --symbol SPOT --side sell --proceeds 25 --account bob").stdout)
    assert sold["order"]["filled_quantity"] == "2"
    assert (
        run("submit --symbol SPOT --side buy --quantity 1 --type stop --stop-price 20 --account alice").exit_code == 0
    )

    file = tmp_path / "orders.csv"
    for account in ("c", "alice"):
        file.write_text(run(f"orders --account {account} -o csv").stdout)
        assert all(json.loads(line)["duplicate"] for line in run(f"submit --file {file}").stdout.splitlines())
    run(f"{BUY} --account c --stop-loss 95")
    file.write_text(run("orders --account c -o csv").stdout)
    assert "line 3 is an order of a list" in run(f"submit --file {file}").stderr


def test_an_order_list_in_a_file_is_entered_once_regardless_of_json_formatting(run, tmp_path):
    file, linked = tmp_path / "orders.json", {"op": "new_list", **bracket(None, account="f")}
    linked["orders"][1]["price"] = "$1,100"
    file.write_text(json.dumps(linked, indent=2))
    first = terms(run(f"submit --file {file}"))
    file.write_text(json.dumps(linked, sort_keys=True))
    assert "--batch NAME" in run(f"submit --file {file}").stderr
    again = run(f"submit --file {file} --resume")
    assert (terms(again), first[1].partition(" ")[2]) == (first, "otoco sell 1100.00 inactive")
    assert "was entered before" in again.stderr


def test_an_instrument_can_charge_fees_in_the_received_asset(run):
    spec = ",".join(f"{name}={value}" for name, value in list(SPOT.items())[1:])
    assert run(f"instrument add NET,{spec} --fee-asset received").exit_code == 0
    assert "received" in run("instruments -o table").stdout
    run("submit --symbol NET --side sell --quantity 1 --price 1 --account bob")
    words = run("submit --symbol NET --side buy --quantity 1 --price 1 --account alice --dry-run -o table").stdout
    assert words.strip().endswith("for a fee of 0 COIN")
