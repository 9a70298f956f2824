"""A key for exactly one account stands in for `--account`."""

import json
import os
import shlex

import pytest
from typer.testing import CliRunner

from cli.main import app
from raftbook.client import RaftbookClient
from raftbook.errors import UnreachableError
from raftbook.security.signing import format_key
from raftbook.vocabulary.types import Role
from tests.cli.served_node import served_node
from tests.support.api_keys import creation_of, key_of

ADMIN, ALICE, DESK = key_of(Role.ADMIN, "operator1"), key_of(Role.TRADE, "alice001"), key_of(Role.TRADE, "desk0001")
BUY = "submit buy 1 ACME @ 100"


@pytest.fixture(scope="module")
def url():
    coin = {"op": "add_instrument", "symbol": "COIN", "price_decimals": 4, "quantity_decimals": 4}
    with served_node(coin, creation_of(ALICE, "alice"), creation_of(DESK, "bob", "default"), admin=ADMIN) as url:
        yield url


@pytest.fixture
def run(url, monkeypatch):
    """Runs a command, and checks its exit code and how often it asks for the key's accounts."""
    paths, get = [], RaftbookClient.get

    def counted(client, path, *arguments, **options):
        paths.append(path)
        return get(client, path, *arguments, **options)

    def run(line, *, key=ALICE, code=0, asks=1):
        paths.clear()
        variables = {"RAFTBOOK_URL": url, "RAFTBOOK_API_KEY": format_key(key)}
        result = CliRunner().invoke(app, [*shlex.split(line), "-o", "json"], env=variables)
        assert (result.exit_code, paths.count("/v1/key")) == (code, asks), result.output
        return [json.loads(one) for one in result.stdout.splitlines()] or result.stderr

    monkeypatch.setattr(RaftbookClient, "get", counted)
    return run


@pytest.mark.parametrize("options", ["", "--dry-run", "--stop-loss 90", "--stop-loss 90 --dry-run"])
def test_an_order_defaults_to_the_only_account_of_the_key(run, options):
    for key, account in ((ALICE, "alice"), (DESK, "default")):
        (report,) = run(f"{BUY} {options}", key=key)
        assert {order["account"] for order in report.get("orders") or [report["order"]]} == {account}
    assert run(f"{BUY} {options} --account default", code=1, asks=0)[0]["reason"] == "forbidden"
    assert "account" in run(f"{BUY} {options} --account ''", code=2, asks=0)
    assert "client-order-id" in run(f"{BUY} {options} --client-order-id ''", code=2, asks=0)


def test_replace_and_cancel_default_to_the_only_account_of_the_key(run):
    run(f"{BUY} --client-order-id a")
    assert run("replace --client-order-id a --quantity 1,500")[0]["order"]["quantity"] == "1500"
    assert run("cancel --client-order-id a")[0]["order"]["status"] == "canceled"


@pytest.mark.parametrize("line", ["cancel-all", "cancel-after 0", "watch --channel orders --no-follow"])
def test_admin_and_multi_account_keys_still_need_the_account_option(run, line):
    run(line)
    assert "--account" in run(line, key=ADMIN, code=2, asks=0)
    assert "--account" in run(line, key=DESK, code=2)


def test_the_order_ids_generated_for_a_file_do_not_depend_on_the_key(run, tmp_path):
    (file := tmp_path / "orders.csv").write_text("symbol,side,quantity,price\nACME,buy,2,50\nACME,buy,3,50\n")
    tried, own, again = (run(f"submit --file {file} {options}")[1] for options in ("--dry-run", "", "--resume"))
    other = run(f"submit --file {file}", key=DESK)[1]
    assert [one["order"]["account"] for one in (tried, own, other)] == ["alice", "alice", "default"]
    assert own["order"]["client_order_id"] == other["order"]["client_order_id"]
    assert own["order"]["order_id"] == again["order"]["order_id"]


@pytest.mark.parametrize("options", ["", "--dry-run"])
@pytest.mark.parametrize("more", ["", "ACME,alice,buy,5,50\n"])
def test_an_empty_account_cell_does_not_default_to_the_account_of_the_key(run, tmp_path, options, more):
    (file := tmp_path / "orders.csv").write_text(f"symbol,account,side,quantity,price\nACME,,buy,4,50\n{more}")
    assert run(f"submit --file {file} --allow-doubtful --resume {options}", code=1, asks=0)[0]["reason"] == "forbidden"


@pytest.mark.parametrize("failures", [0, 2])
def test_a_piped_order_gets_the_account_of_the_key_even_after_an_outage(run, monkeypatch, failures):
    errors, get = [UnreachableError("no answer")] * failures, RaftbookClient.get

    async def failing(client, path):
        if errors:
            raise errors.pop()
        return await get(client, path)

    monkeypatch.setattr(RaftbookClient, "get", failing)
    source, sink = os.pipe()
    os.write(sink, b'{"op":"new","symbol":"ACME","side":"buy","quantity":"1","price":"50"}\n')
    os.close(sink)
    with os.fdopen(source):
        assert run(f"submit --file /dev/fd/{source}")[0]["order"]["account"] == "alice"
