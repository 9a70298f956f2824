"""A dry run refuses what the real run refuses, and counts what the real run counts."""

import json
import os
from contextlib import nullcontext
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
from typer.testing import CliRunner

from cli.common.obstacles import check_cluster
from cli.main import app
from raftbook.engine.state.state import State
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
    assert "references" not in tried.stderr


def test_a_dry_run_gives_each_warning_once(both):
    with served_node() as url:
        tried, _ = both(url, lines(*({"op": "revoke_key", "key_id": name} for name in ("nokey001", "nokey002"))))
    assert tried.stderr.count("does not know the keys") == 1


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


def reports(result):
    names = ("status", "reason", "detail")
    found = map(json.loads, result.stdout.splitlines())
    return [(*map(one.get, names), [event.get("duplicate") for event in one["events"]]) for one in found]


@pytest.mark.parametrize("key", [ADMIN, key_of(Role.MONEY, "money001")], ids=["admin", "one account"])
def test_a_dry_run_knows_which_payments_ran_before(both, monkeypatch, key):
    monkeypatch.setattr("cli.extras.files.dry_run._PER_LOOKUP", 2)
    first = f"{PAYROLL}boss,alice,EUR,800,paid\nboss,alice,EUR,1,changed\nboss,alice,EUR,500,refused\n"
    again = first.replace("alice,EUR,1,", "zoe,EUR,1,") + "boss,alice,EUR,99,new\nboss,alice,EUR,1,too-much\n"
    with served_node(*EMPLOYED, creation_of(key_of(Role.MONEY, "money001"), "boss"), admin=ADMIN) as url:
        both(url, first, "--op transfer", key)
        tried, real = both(url, again, "--op transfer", key)
        in_words, _ = both(url, first, "--op transfer -o table", key)
    assert outcomes(tried) == [
        "accepted",
        "duplicate_reference",
        "insufficient_funds",
        "accepted",
        "insufficient_funds",
    ]
    assert reports(tried) == reports(real)
    assert "1 had been done before and would not count again, 1 would be accepted, 3 would be rejected" in tried.stderr
    assert in_words.stdout.startswith("line 2 was done before, and would change nothing: transfer boss 800.00 EUR")


def test_a_dry_run_knows_which_lists_and_holds_ran_before(both):
    holds = [payment("hold", "ann", name, asset="USD", amount="2") for name in ("ended", "open")]
    first = lines(FROM_EVE, *holds, payment("capture", "ann", "ended"))
    more = lines(payment("release", "ann", "ended"), payment("withdraw", "ann", "open", **FIVE))
    with served_node(*FUNDED) as url:
        both(url, first)
        tried, real = both(url, first + more + lines(payment("capture", "ann", "open")))
    assert outcomes(tried) == [*4 * ["accepted"], "hold_ended", "duplicate_reference", "accepted"]
    assert reports(tried) == reports(real)


@pytest.mark.parametrize(
    "more", [(), [payment("correct_payment", None, "fix", from_account="boss", to_account="alice")]]
)
def test_a_dry_run_knows_payments_that_only_the_history_remembers(both, monkeypatch, more):
    monkeypatch.setattr(State, "most_references", 10)
    paid = [payment("withdraw", "boss", f"w{number}", asset="EUR", amount="30") for number in range(30)]
    rest = {"asset": "EUR", "amount": "1", "explanation": "It makes a node try the file.", "allow_debt": True}
    fixes = [{name: value for name, value in (one | rest).items() if value} for one in more]
    with served_node(*EMPLOYED, *paid) as url:
        tried, real = both(url, lines(paid[0], paid[1] | {"amount": "1"}, *fixes))
    assert outcomes(tried)[:2] == ["accepted", "duplicate_reference"]
    assert reports(tried) == reports(real)


def test_a_payee_that_is_one_typo_from_a_known_account_is_doubtful(both):
    text = payroll("alice", "alcie", "zoe", "Boss", "alicia")
    with served_node(*EMPLOYED) as url:
        tried, real = both(url, text, "--op transfer")
        allowed = both(url, text, "--op transfer --allow-doubtful")
    assert (tried.exit_code, real.exit_code, real.stdout) == (2, 2, "")
    assert [json.loads(line)["line"] for line in tried.stdout.splitlines()] == [3, 5]
    assert "orders, line 3: the exchange has not seen the account alcie; did you mean alice? The same" in real.stderr
    assert "Nothing was submitted; correct the table, or add --allow-doubtful" in real.stderr
    for result in allowed:
        assert (outcomes(result), result.stderr.count("has not seen")) == (["accepted"] * 5, 4)


def test_the_next_numbered_payee_gets_only_a_warning(both):
    with served_node(*EMPLOYED) as url:
        both(url, payroll("user1041"), "--op transfer")
        for result in both(url, payroll("user1042").replace(",r0", ",s0"), "--op transfer"):
            assert (outcomes(result), "has not seen the account user1042" in result.stderr) == (["accepted"], True)


TO_ALCIE = lines(payment("transfer", "boss", "r", asset="EUR", amount="1", to_account="alcie"))


def test_a_mistyped_payee_in_json_lines_gets_only_a_warning(both):
    with served_node(*EMPLOYED) as url:
        tried, real = both(url, TO_ALCIE)
    for result in (tried, real):
        assert result.exit_code == 0
        assert "orders, line 1: the exchange has not seen the account alcie; did you mean alice?" in result.stderr
    assert tried.stderr.endswith("without commands that arrive first\n")


@pytest.mark.parametrize(
    ("text", "options", "exit_code"),
    [
        (payroll("alice", "alcie"), "--op transfer", 2),
        (payroll("alice", "alcie"), "--op transfer --dry-run", 2),
        (payroll("alice", "alcie"), "--op transfer --allow-doubtful", 0),
        (TO_ALCIE, "--dry-run", 0),
    ],
)
def test_the_payees_of_a_pipe_are_checked_if_it_is_read_to_its_end_first(monkeypatch, text, options, exit_code):
    reading, writing = os.pipe()
    with os.fdopen(writing, "w") as pipe:
        pipe.write(text)
    monkeypatch.setattr("cli.extras.files.bulk_submission.opened", lambda _: nullcontext(reading))
    with os.fdopen(reading), served_node(*EMPLOYED) as url:
        result = CliRunner().invoke(app, f"submit --file - --url {url} {options}")
    assert (result.exit_code, "accepted" in result.stdout) == (exit_code, exit_code == 0)
    assert "the exchange has not seen the account alcie; did you mean alice?" in result.stderr


def test_many_new_payees_give_few_warnings(both, monkeypatch):
    monkeypatch.setattr("cli.extras.files.payees._MOST_LOOKUPS", 20)
    with served_node(*EMPLOYED) as url:
        results = both(url, payroll(*(f"n{n}" for n in range(41))), "--op transfer")
    for result in results:
        assert result.stderr.count("the exchange has not seen") == 10
        assert "lines 12, 13, 14, 15, 16 and 26 more: these payees may be new too" in result.stderr


def test_typos_are_found_among_more_new_payees_than_can_be_looked_up(both, monkeypatch):
    monkeypatch.setattr("cli.extras.files.payees._MOST_LOOKUPS", 2)
    with served_node(*EMPLOYED) as url:
        tried, real = both(url, payroll(*(f"n{n}" for n in range(40)), "alcie", "alic", "alicex"), "--op transfer")
    assert [json.loads(line)["line"] for line in tried.stdout.splitlines()] == [42, 43, 44]
    assert (real.exit_code, real.stdout) == (2, "")
    assert "line 42: the exchange has not seen the account alcie" in real.stderr


def test_a_key_for_some_accounts_does_not_learn_which_payees_exist(both):
    key = key_of(Role.MONEY, "money001")
    with served_node(*EMPLOYED, creation_of(key, "boss"), admin=ADMIN) as url:
        for result in both(url, payroll("alice", "alcie"), "--op transfer", key):
            assert outcomes(result) == ["accepted"] * 2
            assert ("has not seen" in result.output, "may be new" in result.output) == (False, False)


@pytest.mark.parametrize(
    ("row", "fault"),
    [
        ("boss,alice,EUX,1,x", "line 3: asset: there is no asset EUX; did you mean EUR?"),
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
