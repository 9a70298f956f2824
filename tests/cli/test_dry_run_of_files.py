"""A dry run refuses what the real run refuses, and counts what the real run counts."""

import json
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
from typer.testing import CliRunner

from cli.common.obstacles import check_cluster
from cli.main import app
from raftbook.errors import RaftbookError
from raftbook.security.signing import format_key
from raftbook.vocabulary.types import Role
from tests.cli.served_node import served_node
from tests.client.commands import new
from tests.support.api_keys import creation_of, key_of
from tests.support.contracts import CONTRACTS
from tests.support.keyed_venue import ADMIN, ALICE, ALICES_READER, KEYS

GOOD = "Symbol,Side,Qty,Limit Price\nACME,Buy,2,5\nACME,Buy,3,6\n"
HALT = {"op": "set_status", "symbol": "ACME", "status": "halted"}


def lines(*commands):
    return "".join(f"{json.dumps(command)}\n" for command in commands)


@pytest.fixture
def both(tmp_path):
    """Submits a file, first as a dry run. Returns both results."""

    def run(url, text, options="", key=None):
        (tmp_path / "orders").write_text(text)
        line = f"submit --file {tmp_path / 'orders'} --url {url} {options}"
        environment = {"RAFTBOOK_API_KEY": key and format_key(key)}
        return [CliRunner().invoke(app, f"{line} {more}", env=environment) for more in ("--dry-run", "")]

    return run


def outcomes(result):
    return [report.get("reason") or report["status"] for report in map(json.loads, result.stdout.splitlines())]


@pytest.mark.parametrize(
    ("text", "options"),
    [
        (f"{GOOD}ACME,Buy,1,n/a\n", ""),
        (GOOD.replace("2,5", "2,n/a"), "--from-line 3"),
        (lines(new("a"), new("b", time_in_force="gtd", expire_time=1_900_000_000)), ""),
    ],
    ids=["a bad cell", "before the first line to send", "a time in seconds"],
)
def test_a_file_with_an_error_is_refused_as_a_whole_in_both_dry_and_real_runs(both, text, options):
    with served_node() as url:
        tried, real = both(url, text, options)
    assert (tried.exit_code, real.exit_code, real.stdout) == (2, 2, "")
    assert "accepted" not in tried.output
    assert len(outcomes(tried)) == 1
    assert tried.stderr == real.stderr.replace("raftbook: ", "raftbook: the whole file would be refused: ")


def test_a_dry_run_counts_already_submitted_orders_separately_from_accepted_orders(both):
    with served_node() as url:
        both(url, GOOD)
        tried, real = both(url, f"{GOOD}ACME,Buy,4,7\n")
        assert (tried.exit_code, tried.stderr) == (2, real.stderr)
        again, _ = both(url, f"{GOOD}ACME,Buy,4,7\n", "--resume")
        anew, _ = both(url, GOOD, "--batch tuesday")
    assert "2 had been entered before and would not be entered again, 1 would be accepted" in again.stderr
    assert "raftbook: 2 would be accepted" in anew.stderr


def test_a_dry_run_checks_blocked_accounts_and_assets_even_if_the_market_uses_no_funds(both):
    before = ({"op": "set_account_status", "account": "eve", "status": "blocked"}, CONTRACTS[0])
    deposit = {"op": "deposit", "account": "ann", "asset": "USD", "amount": "1", "reference": "r"}
    with served_node(*before) as url:
        tried, real = both(url, lines(new("a", account="eve"), deposit))
    assert outcomes(tried) == outcomes(real) == ["account_blocked", "accepted"]
    assert "does not know which references were used before" in tried.stderr


def payment(op, account, reference, **fields):
    return {"op": op, "account": account, "reference": reference, **fields}


FIVE = {"asset": "USD", "amount": "5"}
FUNDED = (CONTRACTS[0], payment("deposit", "ann", "a", **FIVE), payment("deposit", "eve", "e", **FIVE))
FROM_EVE = payment("transfer_list", "ann", "list", legs=[{"op": "withdraw", "account": "eve", **FIVE}])


def test_a_dry_run_knows_open_holds_and_the_balances_of_legs(both):
    with served_node(*FUNDED, payment("hold", "ann", "deal", **FIVE)) as url:
        assert [*map(outcomes, both(url, lines(FROM_EVE)))] == [["accepted"]] * 2
        ends = lines(payment("capture", "ann", "deal", amount="6"), payment("release", "ann", "deal"))
        assert [*map(outcomes, both(url, ends))] == [["quantity_too_large", "accepted"]] * 2


@pytest.mark.parametrize(("accounts", "expected"), [("*", ["accepted"] * 4), ("ann", ["accepted", *3 * ["forbidden"]])])
def test_a_dry_run_lets_a_money_key_do_what_a_node_lets_it(both, accounts, expected):
    key = key_of(Role.MONEY, "money001")
    text = lines(*(payment(op, "ann", op, asset="USD", amount="1") for op in ("withdraw", "hold", "deposit")), FROM_EVE)
    with served_node(creation_of(key, accounts), *FUNDED, admin=ADMIN) as url:
        assert [*map(outcomes, both(url, text, key=key))] == [expected] * 2


def test_a_dry_run_checks_the_permissions_of_the_key(both):
    text = lines(new("a", account="alice"), new("b", account="bob"), HALT)
    with served_node(*KEYS[1:], *CONTRACTS, admin=ADMIN) as url:
        tried, real = both(url, text, key=ALICES_READER)
        assert (outcomes(tried), outcomes(real), tried.exit_code, real.exit_code) == (["forbidden"] * 3, [], 1, 1)
        for key, expected in ((ALICE, ["accepted", "forbidden", "forbidden"]), (ADMIN, ["accepted"] * 3)):
            assert [*map(outcomes, both(url, text, "--resume" * (key is ADMIN), key=key))] == [expected] * 2
        line = f"instrument settle RAIN --price 1 --dry-run --url {url}"
        settled = CliRunner().invoke(app, line, env={"RAFTBOOK_API_KEY": format_key(ALICE)})
    assert (settled.exit_code, "needs the role admin" in settled.stderr) == (0, True)


def test_the_role_of_a_key_is_ignored_if_the_cluster_requires_no_keys(both):
    with served_node() as url:
        assert [*map(outcomes, both(url, GOOD, key=key_of(Role.READ, "reader01")))] == [["accepted"] * 2] * 2


@pytest.mark.parametrize(("has_quorum", "words"), [(False, "no quorum"), (True, "the disk is full at n1")])
async def test_a_dry_run_fails_if_the_cluster_has_no_quorum_or_a_full_disk(has_quorum, words):
    cluster = {"quorum": has_quorum, "nodes": [{"id": "n1", "is_voter": True, "reachable": True, "storage_full": True}]}
    with pytest.raises(RaftbookError, match=f"nothing would be executed now; {words}"):
        await check_cluster(SimpleNamespace(cluster=AsyncMock(return_value=cluster)))


PAYROLL = "account,to_account,asset,amount,reference\n"
EMPLOYED = (
    {"op": "add_asset", "asset": "EUR", "decimals": 2},
    *(
        {"op": "deposit", "account": name, "asset": "EUR", "amount": 900, "reference": "d"}
        for name in ("boss", "alice")
    ),
)


def payroll(*payees):
    return PAYROLL + "".join(f"boss,{name},EUR,1,r{number}\n" for number, name in enumerate(payees))


def test_a_mistyped_payee_gets_a_warning_in_both_dry_and_real_runs(both):
    with served_node(*EMPLOYED) as url:
        tried, real = both(url, payroll("alice", "alcie"), "--op transfer")
    for result in (tried, real):
        assert (result.exit_code, result.stderr.count("has not seen")) == (0, 1)
        assert "orders, line 3: the exchange has not seen the account alcie; did you mean alice?" in result.stderr
    assert tried.stderr.endswith("without commands that arrive first\n")


def test_many_new_payees_give_few_warnings(both, monkeypatch):
    monkeypatch.setattr("cli.extras.files.payees._MOST_LOOKUPS", 20)
    with served_node(*EMPLOYED) as url:
        results = both(url, payroll(*(f"n{n}" for n in range(41))), "--op transfer")
    for result in results:
        assert result.stderr.count("the exchange has not seen") == 10
        assert "lines 12, 13, 14, 15, 16 and 26 more: these payees may be new too" in result.stderr


def test_a_typo_is_found_among_more_payees_than_can_be_looked_up(both, monkeypatch):
    monkeypatch.setattr("cli.extras.files.payees._MOST_LOOKUPS", 20)
    staff = [f"n{n}" for n in range(40)]
    with served_node(*EMPLOYED, *(EMPLOYED[1] | {"account": name} for name in staff)) as url:
        results = both(url, payroll(*staff, "alcie"), "--op transfer")
    for result in results:
        assert "line 42: the exchange has not seen the account alcie" in result.stderr
        assert (result.stderr.count("has not seen"), "may be new" in result.stderr) == (1, False)


def test_a_key_for_some_accounts_does_not_learn_which_payees_exist(both):
    key = key_of(Role.MONEY, "money001")
    with served_node(*EMPLOYED, creation_of(key, "boss"), admin=ADMIN) as url:
        for result in both(url, payroll("alice", "alcie"), "--op transfer", key):
            assert outcomes(result) == ["accepted"] * 2
            assert ("has not seen" in result.output, "may be new" in result.output) == (False, False)


@pytest.mark.parametrize(
    ("row", "fault"),
    [
        ("boss,alice,eur,1,x", "line 3: asset: there is no asset eur; did you mean EUR?"),
        ("boss,alice,EUR,0.125,x", "line 3: amount: 0.125 has more decimals than EUR"),
    ],
)
def test_no_row_of_a_table_is_paid_if_one_does_not_fit_its_asset(both, row, fault):
    with served_node(*EMPLOYED) as url:
        for result in both(url, f"{payroll('alice')}{row}\n", "--op transfer"):
            assert (result.exit_code, "accepted" in result.output) == (2, False)
            assert fault in result.stderr


@pytest.mark.parametrize("key", [ADMIN, key_of(Role.MONEY, "money001")], ids=["one list", "each account"])
def test_a_dry_run_of_many_payers_knows_their_money_and_their_status(both, monkeypatch, key):
    monkeypatch.setattr("cli.common.market_view._MOST_LOOKUPS", 2)
    block = {"op": "set_account_status", "account": "alice", "status": "blocked"}
    text = "account,asset,amount,reference\nboss,EUR,900,a\nboss,EUR,1,b\nalice,EUR,1,a\nnew,EUR,1,a\n"
    with served_node(*EMPLOYED, block, creation_of(key_of(Role.MONEY, "money001"), "*"), admin=ADMIN) as url:
        found = [*map(outcomes, both(url, text, "--op withdraw", key))]
    assert found == [["accepted", "insufficient_funds", "account_blocked", "insufficient_funds"]] * 2
