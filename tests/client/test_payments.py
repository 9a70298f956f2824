"""Holds, lists of transfers and lookups through the clients and the command line."""

import json
import re
from contextlib import contextmanager
from datetime import UTC, datetime
from decimal import Decimal
from pathlib import Path
from uuid import UUID

import pytest
from typer.testing import CliRunner

import raftbook
from cli.main import app
from raftbook.engine.state.state import State
from raftbook.errors import InvalidCommandError, ProblemError
from tests.cli.served_node import served_node

FRIDAY = datetime(2099, 1, 2, tzinfo=UTC)
CRAFT = [{"op": "withdraw", "asset": "ORE", "amount": 3}, {"op": "deposit", "asset": "SWORD", "amount": Decimal(1)}]
GAME = (
    *({"op": "add_asset", "asset": asset, "decimals": 0} for asset in ("GOLD", "ORE", "SWORD")),
    {"op": "deposit", "account": "7", "asset": "GOLD", "amount": "100", "reference": "gold"},
    {"op": "deposit", "account": "7", "asset": "ORE", "amount": "3", "reference": "ore"},
)


@contextmanager
def at_a_node():
    with served_node() as url, raftbook.connect(url) as client:
        yield client


@pytest.fixture(params=[raftbook.in_memory, at_a_node])
def venue(request):
    with request.param() as client:
        client.submit_many(GAME)
        yield client


def free(venue, account):
    return {one["asset"]: int(one["free"]) for one in venue.balances(account=account) if int(one["free"])}


def test_an_escrow_counts_once_and_is_found_open_or_ended(venue):
    deal = UUID(int=7)
    opened = venue.hold(7, "GOLD", 50, reference=deal, to_account=8, expire_time=FRIDAY)["hold"]
    assert venue.holds() == venue.holds(account=7, reference=deal) == venue.holds(to_account=8) == [opened]
    assert venue.holds(to_account=7) == []
    assert (opened["expire_time"], free(venue, 7)) == (FRIDAY.timestamp() * 10**9, {"GOLD": 50, "ORE": 3})
    assert ["duplicate" in venue.capture(7, reference=deal, amount=30) for _ in range(2)] == [False, True]
    refused = venue.release(7, reference=deal)
    assert (refused["reason"], refused["hold"]["status"]) == ("hold_ended", "captured")
    assert venue.holds(account=7, reference=deal) == [refused["hold"]] == [*next(iter(venue.history("holds")))]
    assert [one["amount"] for one in venue.transfers(account=7, reference=deal)] == ["30"]
    assert (venue.holds(), free(venue, 7), free(venue, 8)) == ([], {"GOLD": 70, "ORE": 3}, {"GOLD": 30})


def test_a_penniless_player_gets_no_sword(venue):
    reports = [venue.transfer_list(7, iter(CRAFT), reference=number) for number in (1, 1, 2)]
    assert [report["status"] for report in reports] == ["accepted", "accepted", "rejected"]
    assert reports[2]["detail"] == "leg 1 of 2, for 7: only 0 ORE is free"
    assert free(venue, 7) == {"GOLD": 100, "SWORD": 1}
    assert [one["leg"] for one in venue.transfers(account=7, reference=1)] == [2, 1]


def test_a_missing_value_never_becomes_another_payment(venue):
    with pytest.raises(TypeError, match="to_account"):
        venue.hold(7, "GOLD", 1, reference="h", to_account=None)
    with pytest.raises(TypeError, match="amount"):
        venue.capture(7, reference="h", amount=None)
    with pytest.raises(TypeError, match="reference"):
        venue.transfers(account=7, reference=None)
    with pytest.raises(InvalidCommandError, match="account"):
        venue.transfer_list(7, [{**CRAFT[0], "account": None}], reference="l")


HOLD = {"op": "hold", "account": "7", "asset": "GOLD", "amount": 5, "reference": "h", "to_account": "bob"}
CAPTURE = {"op": "capture", "hold": "h", "amount": 1, "keep_rest": True}


def frame_of(*rows):
    import pandas as pd  # noqa: PLC0415 (slow to import)

    return pd.DataFrame(rows)


@pytest.mark.parametrize(
    ("row", "field"),
    [
        (HOLD | {"reference": "other"}, "to_account"),
        ({"op": "capture", "account": "7", "reference": "h"}, "amount"),
        ({"op": "set_fees", "symbol": "ACME"}, "account"),
    ],
)
def test_an_empty_cell_of_a_data_frame_is_refused_like_none_and_holds_up_no_cancel(venue, row, field):
    with pytest.raises(InvalidCommandError, match=f"{field}: the cell in row 1 of the data frame is empty"):
        venue.submit_many(frame_of(HOLD, row | {field: None}))
    reports = venue.submit_many(frame_of(HOLD, row | {field: None}, {"op": "cancel_all", "account": "7"}))
    assert [one.get("field") or one["status"] for one in reports] == ["accepted", field, "accepted"]
    assert free(venue, 7)["GOLD"] == 95


@pytest.mark.parametrize("field", ["account", "amount", "keep_rest"])
def test_an_empty_cell_of_a_leg_is_refused_like_none(venue, field):
    with pytest.raises(InvalidCommandError, match=f"{field}: the cell in row 0 of the data frame is empty"):
        venue.transfer_list(7, frame_of(CAPTURE | {field: None}), reference="l")


def test_a_data_frame_may_leave_the_columns_of_other_ops_empty(venue):
    rows = {"op": "add_asset", "asset": "GEM", "decimals": 0}, HOLD
    reports = venue.submit_many(frame_of(*rows, HOLD | {"op": "withdraw", "reference": "w", "to_account": None}))
    reports.append(venue.transfer_list(7, frame_of(CAPTURE, CRAFT[0]), reference="part"))
    reports.append(venue.transfer_list(7, frame_of({"op": "release", "hold": "h"}, CRAFT[1]), reference="rest"))
    assert [one["status"] for one in reports] == ["accepted"] * 5


def test_the_command_line_says_what_has_moved(tmp_path):
    def run(*arguments):
        finished = CliRunner().invoke(app, [*arguments, "--url", url, "-o", "table"])
        return " ".join(finished.output.split())

    with served_node(*GAME) as url:
        deal = ("--account", "7", "--reference", "deal")
        assert "hold 7 50 GOLD deal to 8 open" in run("hold", "50", "GOLD", "--to", "8", *deal)
        assert ["deal" in run("holds", "--to", payee) for payee in "87"] == [True, False]
        assert "hold 7 50 GOLD deal to 8 captured 30" in run("capture", "30", *deal)
        assert "hold_ended" in run("release", *deal)
        assert "captured" in run("holds", *deal)
        assert "--reference" in run("capture", "--account", "7")
        assert "transfer 8 5 GOLD" in run("transfer-list", "withdraw 3 ORE", "8 transfer 5 GOLD to 7", "--account", "7")
        assert "'3 ORE' is not a leg" in run("transfer-list", "3 ORE", "--account", "7")
        hold = GAME[3] | {"op": "hold", "amount": "2", "reference": "new", "expire_time": "2099-01-02T00:00:00Z"}
        capture = {"op": "capture", "account": "7", "reference": "new", "amount": "1"}
        craft = {"op": "transfer_list", "account": "7", "reference": "craft", "legs": [{**CRAFT[1], "amount": 1}]}
        (file := tmp_path / "payments.jsonl").write_text("\n".join(map(json.dumps, [*GAME[3:], hold, capture, craft])))
        assert "3 accepted, 2 duplicate" in run("submit", "--file", str(file))


def of_the_guide(name):
    blocks = re.findall(r"```python\n(.*?)```", (Path(__file__).parents[2] / "docs/money.md").read_text(), re.DOTALL)
    names = {"raftbook": raftbook}
    exec(next(block for block in blocks if f"def {name}" in block), names)
    return names[name]


@pytest.mark.parametrize(
    ("fee", "status", "paid"), [("2.50", "active", "47.50"), (0, "active", "50.00"), (3, "blocked", "50.00")]
)
def test_the_escrow_of_the_guide_pays_once(venue, fee, status, paid):
    venue.add_asset("EUR", 2)
    venue.deposit(7, "EUR", 100, reference="in")
    deal = UUID(int=7)
    venue.hold(7, "EUR", 50, reference=deal, to_account=8, expire_time=FRIDAY)
    later = {"op": "extend", "hold": deal, "expire_time": FRIDAY.replace(year=2100)}
    raftbook.accepted(venue.transfer_list(7, [later], reference="dispute"))
    venue.set_account_status(8, status)
    for _ in range(2):
        of_the_guide("pay_out")(venue, deal, 7, 8, fee)
    assert [one["balance"] for one in venue.balances(account=8)] == [paid]
    payment = venue.payment(account=8, owner=7, reference=deal)
    assert (payment["status"], payment["hold"]["expires_at"]) == ("captured", later["expire_time"].timestamp() * 10**9)
    assert payment["transfers"] == venue.transfers(account=8, owner=7, reference=deal) != []


def test_single_payments_go_on_in_memory_once_the_table_of_references_is_full(monkeypatch):
    monkeypatch.setattr(State, "most_references", 50)
    with raftbook.in_memory() as venue:
        reports = [venue.deposit("ann", "USDT", 1, reference=number % 70) for number in range(80)]
    assert [(one["status"], "duplicate" in one) for one in reports] == [("accepted", n >= 70) for n in range(80)]


def test_the_statement_of_the_guide_adds_up_for_an_account_that_is_empty_today(venue):
    venue.add_asset("EUR", 2)
    moves = (venue.deposit, 100), (venue.withdraw, "30.50"), (venue.deposit, 1), (venue.withdraw, "70.50")
    times = []
    for move, amount in moves:
        times.append(move("ann", "EUR", amount, reference=len(times))["events"][0]["timestamp"])
        if isinstance(venue, raftbook.MemoryExchange):
            venue.advance(1)
    opening, lines, closing = of_the_guide("statement")(venue, "ann", times[1], times[3])
    assert opening == [{"account": "ann", "asset": "EUR", "balance": "100.00"}]
    assert [line["amount"] for line in lines] == ["-30.50", "1.00"]
    assert [one["balance"] for one in closing] == [lines[-1]["balance"]] == ["70.50"]
    assert venue.balances(before=times[3], asset="EUR") == closing
    assert venue.balances(before=times[0], asset="EUR") == venue.balances(asset="EUR") == []
    for wrong, words in ((FRIDAY, "is in the future"), (None, "before: missing")):
        with pytest.raises(ProblemError, match=words):
            venue.balances(before=wrong)


def test_the_command_line_shows_the_balances_before_a_time():
    def run(*arguments):
        return CliRunner().invoke(app, [*arguments, "--url", url]).stdout

    with served_node(*GAME) as url:
        paid_at = json.loads(run("withdraw", "3", "ORE", "--account", "7"))["events"][0]["timestamp"]
        rows = run("balances", "--before", str(paid_at), "-o", "csv").splitlines()
        assert rows == ["account,asset,balance", "7,GOLD,100", "7,ORE,3"]
        table = run("balances", "--before", str(paid_at + 1), "-o", "table")
        assert re.findall(r"\w+", table.partition("UTC")[2]) == ["account", "asset", "balance", "7", "GOLD", "100"]


def test_the_command_line_pays_a_hold_in_parts_and_finds_them(tmp_path):
    def run(*arguments, account=("--account", "7")):
        finished = CliRunner().invoke(app, [*arguments, "--url", url, "-o", "table", *account])
        return " ".join(finished.output.split())

    with served_node(*GAME) as url:
        run("hold", "50", "GOLD", "--to", "8", "--reference", "deal", "--expire-time", "2098-01-01T00:00:00Z")
        paid = run("transfer-list", "capture 20 of deal keep-rest", "extend deal until 2099-01-01T00:00:00Z")
        assert "open, 20 captured, 30 still held, until 2099-01-01 00:00:00 UTC" in paid
        assert "2099-01-01" in run("holds")
        assert "GOLD" in run("transfers", "--owner", "7", "--reference", "deal", account=("--account", "8"))
        legs = [{"op": "capture", "account": "7", "hold": "deal", "amount": "31"}]
        file = tmp_path / "list.jsonl"
        file.write_text(json.dumps({"op": "transfer_list", "account": "shop", "reference": "dry", "legs": legs}))
        assert "only 30 GOLD is held" in run("submit", "--file", str(file), "--dry-run", account=())
        assert "released, 20 captured" in run("transfer-list", "release deal")
        assert "hold_not_open" in run("transfer-list", "capture deal", "--reference", "late")
        assert re.match("deal of 7: released .* transfer 7 20 GOLD .* to 8 from the hold deal$", run("payment", "deal"))
        assert re.match(r"late of 7: refused at .* UTC \(hold_not_open", run("payment", "late"))
        assert re.match("never of 7: not found .* another account made, add --owner", run("payment", "never"))
        assert "add --owner" not in run("payment", "never", "--owner", "8")
        assert "balances before 1999-12-01 00:00:00 UTC" in run("balances", "--before", "1999-12-01")
        assert "has not seen the account 77" in run("payment", "deal", "--owner", "77")
