"""A refusal says what helps, and options take the spellings that files and JSON take."""

import asyncio
import json
import shlex
import ssl
from datetime import UTC, datetime

import pytest
from typer.testing import CliRunner

from cli.main import app
from raftbook.client.policy.failures import LostAnswerError
from raftbook.client.sending.submitting import Submitting
from tests.cli.served_node import served_node
from tests.client.commands import new
from tests.support.certificates import make_certificates
from tests.support.money import MONEY
from tests.support.raw_http import serving

BUY = ("submit", "--side", "buy", "--quantity", "1", "--price", "1")


@pytest.fixture(scope="module")
def run():
    with served_node(new("a1", account="alice")) as url:
        yield lambda *arguments: CliRunner().invoke(app, [*arguments, "--url", url])


@pytest.mark.parametrize(
    "arguments",
    [
        (*BUY, "--symbol", "acme"),
        (*BUY, "--symbol", "acme", "--dry-run"),
        ("cancel", "--order-id", "9", "--symbol", "acme"),
        ("replace", "--order-id", "9", "--price", "1", "--symbol", "acme"),
        ("cancel-all", "--account", "alice", "--symbol", "acme"),
        ("orders", "--symbol", "acme"),
        ("book", "acme"),
        ("book", "acme", "--watch"),
        ("trades", "acme"),
        ("watch", "acme"),
        ("instrument", "status", "acme", "halted"),
        ("instrument", "uncross", "acme"),
    ],
    ids=" ".join,
)
def test_an_unknown_symbol_gets_a_did_you_mean_suggestion(run, arguments):
    result = run(*arguments)
    assert result.exit_code == 1
    assert result.stderr.splitlines()[-1] == "raftbook: there is no instrument acme; did you mean ACME?"


def test_an_unknown_symbol_in_a_file_gets_the_suggestion_only_once(run, tmp_path):
    file = tmp_path / "orders.jsonl"
    order = {"op": "new", "side": "buy", "quantity": "1", "price": "1"}
    file.write_text("".join(json.dumps({**order, "symbol": symbol}) + "\n" for symbol in ("acme", "ACME", "acme")))
    result = run("submit", "--file", str(file))
    assert result.exit_code == 1
    assert result.stderr.count("there is no instrument acme; did you mean ACME?") == 1


def test_canceling_an_unknown_order_names_the_account_that_was_searched(run):
    result = run("cancel", "--client-order-id", "a1")
    assert result.exit_code == 1
    assert "account default has no order a1; if another account has it, add --account" in result.stderr
    assert run("cancel", "--client-order-id", "a1", "--account", "alice").exit_code == 0
    # It is known, and the reason says that it is canceled already.
    assert run("cancel", "--client-order-id", "a1", "--account", "alice").stderr == ""


def test_an_automatic_retry_after_a_lost_answer_is_not_shown_as_a_duplicate(run, monkeypatch):
    monkeypatch.setattr("raftbook.client.transport.http.HttpExchange.takes_stamps", lambda *_: False)
    post, lost = Submitting._over_http, set()

    async def loses_the_first_answer(self, request, *more):
        reports = await post(self, request, *more)
        if (sent := str(request.commands[0].document)) not in lost:
            lost.add(sent)
            raise LostAnswerError("the connection broke")
        return reports

    order = (*BUY, "--symbol", "ACME", "--account", "patient", "-o", "table")
    assert "duplicate" not in run(*order, "--client-order-id", "mine").stdout
    monkeypatch.setattr(Submitting, "_over_http", loses_the_first_answer)
    for more in ((), ("--take-profit", "2")):
        result = run(*order, *more)
        assert (result.exit_code, "duplicate" in result.stdout) == (0, False), result.output
        assert "the first answer was lost" in result.stderr
    assert "duplicate" in run(*order, "--client-order-id", "mine").stdout


def test_an_order_without_a_price_gets_a_hint_about_market_orders(run):
    order = ("submit", "--symbol", "ACME", "--side", "buy", "--quantity", "1")
    for more in ((), ("--dry-run",)):
        result = run(*order, *more)
        assert (result.exit_code, "add --price, or --type market" in result.stderr) == (1, True), result.stderr
    assert "--type market" not in run(*order, "--price", "1", "--display-quantity", "2").stderr


def test_an_unknown_asset_or_a_blocked_account_gets_a_hint():
    with served_node(*MONEY) as url:

        def last_line(typed):
            result = CliRunner().invoke(app, [*shlex.split(typed), "--url", url])
            return result.exit_code, result.stderr.strip().rpartition("\n")[2]

        near = (1, "raftbook: warning: there is no asset usd; did you mean USD?")
        assert last_line("deposit 5 usd --account alice") == near
        assert last_line("account credit alice usd 5") == near
        assert last_line("balances --asset usd") == (1, near[1].replace("warning: ", ""))
        assert last_line("account block alice") == (0, "")
        code, remedy = last_line("submit --symbol SPOT --side buy --quantity 1 --price 1 --account alice")
        assert (code, "`raftbook account unblock alice`" in remedy) == (1, True)
        code, remedy = last_line("transfer-list --account bob 'alice transfer 1 USD to bob'")
        assert (code, "`raftbook account unblock alice`" in remedy) == (1, True)


def test_options_accept_the_same_spellings_as_order_files(run):
    words = ("--side", "B", "--type", "LMT", "--tif", "GTC", "--price", "$100.25", "--quantity", "1,500")
    result = run("submit", "--symbol", "ACME", *words)
    assert result.exit_code == 0, result.stderr
    order = json.loads(result.stdout)["order"]
    fields = ("side", "order_type", "time_in_force", "price", "quantity")
    assert [order[field] for field in fields] == ["buy", "limit", "gtc", "100.25", "1500"]
    assert run("orders", "--side", "BUY").exit_code == 0


def test_an_invalid_option_value_is_refused_and_the_valid_values_are_listed(run):
    result = run("submit", "--symbol", "ACME", "--side", "by", "--quantity", "1")
    assert result.exit_code == 2
    assert "'by' is not valid; expected buy or sell" in result.stderr


async def test_a_host_name_mismatch_error_lists_the_names_in_the_certificate(tmp_path):
    folder = make_certificates(tmp_path, ["n1"])
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    folder.renew("n1", hosts=["10.0.0.7", "exchange.example"], now=datetime.now(UTC), days=10)
    tls.load_cert_chain(tmp_path / "n1.pem", tmp_path / "n1.key")
    async with serving(tls=tls) as (_, (_, port)):
        arguments = ["instruments", "--url", f"https://localhost:{port}", "--ca-file", str(tmp_path / "ca.pem")]
        result = await asyncio.to_thread(CliRunner().invoke, app, arguments)
    assert result.exit_code == 1
    assert "is not valid for localhost, only for " in result.stderr
    assert all(host in result.stderr for host in ("10.0.0.7", "exchange.example"))
    assert "--ca-file" not in result.stderr


def test_the_table_of_holds_shows_the_expiry_in_80_columns():
    hold = "hold 50 USD --account alice --to bob --reference deal-17 --expire-time 2099-01-01T00:00:00Z"
    with served_node(*MONEY) as url:
        assert CliRunner().invoke(app, f"deposit 50 USD --account alice --url {url}").exit_code == 0
        assert CliRunner().invoke(app, f"{hold} --url {url}").exit_code == 0
        assert (
            "2099-01-01 00:00:00"
            in CliRunner().invoke(app, f"holds -o table --url {url}", env={"COLUMNS": "80"}).stdout
        )
