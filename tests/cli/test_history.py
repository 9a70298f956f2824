"""`raftbook fills` and `raftbook history export`: what people do with their past."""

import csv
import io
import json
import subprocess
import sys
from decimal import Decimal

import pytest
from typer.testing import CliRunner

from cli.main import app
from raftbook.client import RaftbookClient, Table, connect
from raftbook.errors import ProblemError, UnreachableError
from tests.support.money import MONEY

pytestmark = [pytest.mark.system, pytest.mark.xdist_group("history commands")]


@pytest.fixture(scope="module")
def url(cluster):
    return cluster.config.url("n1")


@pytest.fixture
def traded(raftbook, url):
    """Three trades of the account hans."""
    lines = [
        {"op": "new", "symbol": "ACME", "account": account, "side": side, "price": f"{price}.50", "quantity": "2"}
        for price in (10, 11, 12)
        for account, side in (("maker", "sell"), ("hans", "buy"))
    ]
    text = "\n".join(map(json.dumps, lines))
    assert raftbook("submit", "--file", "-", "--url", url, input=text).exit_code == 0


def test_an_accounts_fills_can_be_listed_and_exported_as_csv_jsonl_and_parquet(raftbook, url, traded, tmp_path):
    import pandas as pd  # noqa: PLC0415 (it takes a second, which every worker that collects this file would need)

    del traded
    fills = json.loads(raftbook("fills", "--account", "hans", "--url", url, "-o", "json").stdout)
    assert [(fill["price"], fill["liquidity"]) for fill in fills] == [
        (f"{price}.50", "taker") for price in (12, 11, 10)
    ]
    assert "12.50" in raftbook("fills", "--account", "hans", "--limit", "1", "--url", url, "-o", "table").stdout
    rows = csv.DictReader(io.StringIO(raftbook("fills", "--account", "hans", "--url", url, "-o", "csv").stdout))
    assert [row["price"] for row in rows] == ["12.50", "11.50", "10.50"]

    export = ("history", "export", "--account", "hans", "--url", url)
    printed = raftbook(*export).stdout
    assert [row["price"] for row in csv.DictReader(io.StringIO(printed))] == ["10.50", "11.50", "12.50"]
    for file_format, read in (
        ("csv", pd.read_csv),
        ("jsonl", lambda path: pd.read_json(path, lines=True)),
        ("parquet", pd.read_parquet),
    ):
        path = tmp_path / f"fills.{file_format}"
        finished = raftbook(*export, str(path))
        assert finished.exit_code == 0, finished.stderr
        frame = read(path)
        assert frame["price"].astype(float).tolist() == [10.5, 11.5, 12.5]
        assert frame["closes_order"].tolist() == [True] * 3
    orders = tmp_path / "orders.parquet"
    assert raftbook(*export, str(orders), "--what", "orders", "--format", "parquet").exit_code == 0
    frame = pd.read_parquet(orders)
    assert (frame["ended_at"] >= frame["accepted_at"]).all()
    assert frame["average_price"].tolist() == [10.5, 11.5, 12.5]


def test_exports_add_up_to_the_balance_also_for_the_fee_account(url, tmp_path):
    from pyarrow import parquet  # noqa: PLC0415 (as pandas above)

    def export(what, account, *more):
        finished = CliRunner().invoke(
            app, ["history", "export", *more, "--what", what, "--account", account, "--url", url]
        )
        assert finished.exit_code == 0, finished.stderr
        return [*csv.DictReader(io.StringIO(finished.stdout))]

    new = {"op": "new", "symbol": "SPOT", "price": "100", "quantity": "5"}
    move = {"op": "transfer", "asset": "USD", "amount": "0.1"}
    commands = [
        *MONEY,
        {"op": "set_fees", "symbol": "SPOT", "maker_fee": "-0.05", "taker_fee": "0.2"},
        {**new, "account": "bob", "side": "sell"},
        {**new, "account": "alice", "side": "buy"},
        {**move, "account": "venue", "to_account": "venue", "reference": "same"},
        {**move, "account": "venue", "to_account": "alice", "reference": "out"},
        {**move, "account": "bob", "to_account": "venue", "reference": "in"},
    ]
    with connect(url) as client:
        assert {report["status"] for report in client.submit_many(commands)} == {"accepted"}
        balances = {one["account"]: one["balance"] for one in client.balances(asset="USD")}
        assert Decimal(client.account_value("venue", "USD")["value"]) == Decimal("0.75")
        assert client.attention() == []
        client.submit({"op": "set_status", "symbol": "SPOT", "status": "halted"})
        assert [need["symbol"] for need in client.attention()] == ["SPOT"]
        assert client.ledger(account="venue", limit=1)[0]["balance"] == balances["venue"] == "0.75"
    for account in ("alice", "venue"):
        assert export("ledger", account, "--asset", "USD")[-1]["balance"] == balances[account]
        fills, transfers = export("fills", account), export("transfers", account)
        total = -sum(Decimal(fill["price"]) * Decimal(fill["quantity"]) + Decimal(fill["fee"]) for fill in fills)
        total += sum(
            Decimal(row["amount"]) for row in transfers if row["to_account"] == account or row["op"] == "deposit"
        )
        total -= sum(
            Decimal(row["amount"]) for row in transfers if row["account"] == account and row["op"] != "deposit"
        )
        assert total == Decimal(balances[account])
        assert all(fill["fee_asset"] == "USD" for fill in fills)
    export("transfers", "venue", str(tmp_path / "transfers.jsonl"))
    rows = map(json.loads, (tmp_path / "transfers.jsonl").read_text().splitlines())
    assert [row["account"] for row in rows] == [None, "venue", "venue", "venue", "bob"]
    export("ledger", "venue", str(tmp_path / "ledger.parquet"))
    assert parquet.read_table(tmp_path / "ledger.parquet")["balance"].to_pylist()[:2] == [1.0, 0.75]


@pytest.mark.parametrize("file_format", ["csv", "parquet"])
def test_a_ledger_export_warns_about_rows_without_a_balance(file_format, monkeypatch, tmp_path):
    async def pages(*_, **__):
        yield Table([{"amount": "1", "balance": None}, {"amount": "1", "balance": "5"}])

    monkeypatch.setattr(RaftbookClient, "history", pages)
    finished = CliRunner().invoke(app, ["history", "export", f"{tmp_path}/x.{file_format}", "--what", "ledger"])
    assert json.loads(finished.stdout)["rows_without_balance"] == 1
    assert "the balance is missing in 1 of 2 lines" in finished.stderr


@pytest.mark.parametrize(
    ("arguments", "said"),
    [
        (("--format", "parquet"), "parquet needs a file"),
        (("--what", "transfers", "--symbol", "ACME"), "leave out --symbol"),
        (("--what", "ledger", "--symbol", "ACME"), "or use --asset"),
        (("--asset", "USD"), "only with --what ledger"),
        (("--what", "trades", "--account", "a"), "use --what fills"),
        (("/no/such/folder/fills.csv",), "cannot write /no/such/folder/fills.csv: No such file"),
        (("/no/such/folder/f.parquet",), "cannot write /no/such/folder/f.parquet: No such file"),
        (("--from", "yesterday"), "is not a time"),
    ],
)
def test_invalid_export_options_exit_with_2_and_a_hint(raftbook, arguments, said):
    finished = raftbook("history", "export", *arguments, "--url", "http://127.0.0.1:1")
    assert (finished.exit_code, said in finished.stderr) == (2, True), finished.stderr


@pytest.fixture
def one_fill(monkeypatch):
    async def pages(*_, **__):
        yield Table([{"trade_id": 1}])

    monkeypatch.setattr(RaftbookClient, "history", pages)


@pytest.mark.usefixtures("one_fill")
@pytest.mark.parametrize(
    ("words", "beginning"),
    [
        ("FILLS.JSONL", b"{"),
        ("fills.ndjson", b"{"),
        ("fills.json --format jsonl", b"{"),
        ("fills.txt", b"trade_id,"),
        ("fills.2026-12-01", b"trade_id,"),
        ("fills.xlsx", None),
        ("fills.xlsx --format csv", None),
        ("fills.csv.gz", None),
        ("fills.json", None),
        ("fills.parquet --format csv", None),
    ],
)
def test_an_export_uses_the_format_of_its_file_extension_or_is_refused(words, beginning, tmp_path):
    name, *more = words.split()
    finished = CliRunner().invoke(app, ["history", "export", str(tmp_path / name), *more])
    if beginning is None:
        assert (finished.exit_code, list(tmp_path.iterdir())) == (2, [])
        assert name.rpartition(".")[2] in finished.stderr
    else:
        assert (tmp_path / name).read_bytes().startswith(beginning)


def test_an_export_warns_if_any_page_came_from_an_incomplete_history(monkeypatch, tmp_path):
    async def pages(*_, **__):
        for complete_from in (7, 0):
            page = Table()
            page.complete_from = complete_from
            yield page

    monkeypatch.setattr(RaftbookClient, "history", pages)
    finished = CliRunner().invoke(app, ["history", "export", str(tmp_path / "fills.csv")])
    assert finished.exit_code == 0
    assert "does not know everything from before log index 7" in finished.stderr


@pytest.mark.parametrize("file_format", ["csv", "parquet"])
def test_an_export_that_fails_leaves_the_old_file_as_it_was(file_format, monkeypatch, tmp_path):
    file = tmp_path / "fills"
    file.write_text("the old one")
    file.chmod(0o640)
    fails = True

    async def pages(*_, **__):
        yield Table([{"trade_id": 1, "price": "1.5"}])
        if fails:
            raise UnreachableError("no node answers")

    monkeypatch.setattr(RaftbookClient, "history", pages)
    export = ["history", "export", str(file), "--format", file_format]
    assert CliRunner().invoke(app, export).exit_code == 1
    assert file.read_text() == "the old one"
    assert CliRunner().invoke(app, ["history", "export", f"{file}-2", "--format", file_format]).exit_code == 1
    fails = False
    assert CliRunner().invoke(app, export).exit_code == 0
    assert b"the old one" not in file.read_bytes()
    assert [(one, one.stat().st_mode & 0o777) for one in tmp_path.iterdir()] == [(file, 0o640)]
    file.unlink()
    assert CliRunner().invoke(app, export).exit_code == 0
    assert file.stat().st_mode & 0o777 == 0o600


def test_an_export_to_dev_stdout_appends_without_truncating_the_redirected_file(url, tmp_path):
    file = tmp_path / "all.csv"
    file.write_text("earlier\n")
    export = ["history", "export", "/dev/stdout", "--what", "trades", "--url", url]
    with file.open("a") as output:
        subprocess.run([sys.executable, "-m", "raftbook", *export], stdout=output, check=True, timeout=60)
    assert file.read_text().startswith("earlier\ntrade_id,")
    assert "complete_from" not in file.read_text()


def test_account_value_refuses_an_unknown_account_that_is_named_like_an_asset_or_a_symbol(url):
    with connect(url) as client:
        client.submit_many(MONEY)
        assert Decimal(client.account_value("nobody", "USD")["value"]) == 0
        for name, advice in (("USD", 'pass asset="USD"'), ("usd", 'pass asset="USD"'), ("SPOT", "is a symbol")):
            with pytest.raises(ProblemError, match=advice):
                client.account_value(name, "USD")
        client.submit({"op": "deposit", "account": "USD", "asset": "USD", "amount": "1", "reference": "own"})
        assert Decimal(client.account_value("USD", "USD")["value"]) == 1
