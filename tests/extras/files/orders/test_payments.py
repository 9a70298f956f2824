"""Tables of deposits, withdrawals and transfers."""

import json
import os

import pytest
from typer.testing import CliRunner

import raftbook
from cli.main import app
from raftbook.errors import InvalidCommandError
from raftbook.formats.order_files import OrderFileReader
from tests.cli.served_node import served_node
from tests.extras.files.orders.made_workbooks import workbook

NAMES = "op,account,asset,amount,reference\n"
OPENING = {"op": "deposit", "account": "ann", "asset": "EUR", "amount": "1250.50", "reference": "opening"}


def read(data, **options):
    """Returns each line's command or fault, or the error for the whole file."""
    reader = OrderFileReader(**options)
    try:
        lines = [*reader.feed(data if isinstance(data, bytes) else data.encode()), *reader.finish()]
    except InvalidCommandError as error:
        return str(error)
    return [json.loads(line.text) if line.text else line.fault for line in lines]


@pytest.mark.parametrize(
    ("data", "options"),
    [
        (NAMES + "Deposit,ann,EUR,1250.50,opening\n", {}),
        (
            "Opening balances\nAccount;Asset;Amount;Reference;Note\nann;EUR;1.250,50;opening;hi\nTotal;;1.250,50;\n",
            {"op": "deposit"},
        ),
        ("account\tasset\tamount\treference\r\nann\tEUR\t1,250.50\topening\r\n".encode("utf-16"), {"op": "deposit"}),
        (
            "Kunde;Währung;Betrag;Beleg\nann;EUR;1250,50;opening\n",
            {"op": "deposit", "columns": ["account=Kunde", "asset=Währung", "amount=Betrag", "reference=4"]},
        ),
        ('[{"account": "ann", "asset": "EUR", "amount": 1250.50, "reference": "opening"}]', {"op": "deposit"}),
        ("amount,reference\n1250.50,opening\n", {"op": "deposit", "account": "ann", "asset": "EUR"}),
        (NAMES + "deposit,ann,,1250.50,opening\n", {"account": "ann", "asset": "EUR"}),
    ],
)
def test_every_kind_of_table_gives_the_same_payment(data, options):
    assert read(data, **options) == [OPENING]


def test_a_table_may_mix_the_kinds_of_payments():
    rows = "withdraw,ann,,EUR,1,a\ntransfer,ann,bob,EUR,2,b\ndeposit,bob,,EUR,3,a\n"
    found = read("op,account,to_account,asset,amount,reference\n" + rows)
    assert [(one["op"], one.get("to_account")) for one in found] == [
        ("withdraw", None),
        ("transfer", "bob"),
        ("deposit", None),
    ]


@pytest.mark.parametrize(
    ("data", "options", "words"),
    [
        ("account,asset,amount,reference\nann,EUR,5,r\n", {}, "or use `raftbook submit --op`"),
        ("to_account,asset,amount,reference\nann,EUR,5,r\n", {"op": "transfer"}, "no column holds the account"),
        ("account,asset,amount\nann,EUR,5\n", {"op": "deposit"}, "no column holds the reference"),
        ("account,asset,amount,reference,fee\nann,EUR,5,r,1\n", {"op": "deposit"}, "no place for 'fee'"),
        ("Kunde,Betrag,Beleg\nann,5,r\n", {}, "for payments, use `raftbook submit --op`"),
        ("account,to_account,asset,amount,reference\nann,bob,EUR,5,r\n", {"op": "deposit"}, "give --op transfer"),
        (NAMES + "deposit,,EUR,5,r\n", {}, "account: missing"),
        (NAMES + "deposit,ann,EUR,5,nan\n", {}, "means a missing value"),
        (NAMES + ",ann,EUR,5,r\n", {}, "op: missing"),
        (NAMES + "withdraw,ann,EUR,5,r\n", {"op": "deposit"}, "expected deposit, as --op says"),
        (NAMES + "deposit,ann,EUR,5,r\nwithdraw,ann,EUR,6,r\n", {}, "line 2 has the reference r for ann too"),
        (NAMES + "deposit,ann,EUR,5,1.23457E+15\n", {}, "may have rounded"),
        (NAMES + "deposit,ann,EUR,1.2E+07,r\n", {}, "may have rounded"),
        (NAMES + "deposit,ann,EUR,1.500,r\n", {}, "can mean 1500 or 1.5"),
        ("op,account,asset,reference,amount,note\ndeposit,ann,EUR,r,1,500\n", {}, "one number or two cells"),
        (NAMES + "deposit,ann,EUR,5,r\n", {"account": "firm"}, "'ann'; expected firm, as --account says"),
        (NAMES + "deposit,ann,EUR,5,r\n", {"account": "Ann"}, "expected Ann"),
        (NAMES + "deposit,ann,EUR,5,r\n", {"asset": "USD"}, "expected USD, as --asset says"),
        ("to_account,amount,reference\nann,5,r\n", {"op": "transfer"}, "give --account ACCOUNT --asset ASSET"),
        ("symbol,side,qty,price\nACME,buy,5,100\n", {"account": "ann"}, "this is a table of orders"),
        (NAMES[:-1] + ",status\ndeposit,a,EUR,5,r,ok\ndeposit,b,EUR,5,r,failed\n", {}, "(with 'ok' or 'failed')"),
        (NAMES + ",,,EUR,\ndeposit,ann,EUR,5,r\n", {}, "if it is a row of units, delete it"),
    ],
)
def test_nothing_is_guessed(data, options, words):
    assert words in str(read(data, **options))


@pytest.mark.parametrize(
    ("last", "is_refused"), [("Total,13", True), ("Summe,12.00", True), ("rent,13", False), ("inv-3,12", False)]
)
def test_a_total_is_not_paid_if_options_give_the_account_and_the_asset(last, is_refused):
    *_, found = read(f"reference,amount\ninv-1,5\ninv-2,7\n{last}\n", op="withdraw", account="bob", asset="EUR")
    assert ("may be a total" in str(found)) == is_refused


@pytest.mark.parametrize(
    ("reference", "is_refused"), [(123456789012345, False), (1234567890123450, True), ("1234567890123456", False)]
)
def test_a_numeric_cell_may_have_15_digits(reference, is_refused):
    (found,) = read(
        workbook(
            {"Notes": [["hello"]], "Paid": [NAMES.strip().split(","), ["deposit", "ann", "EUR", 0.00001, reference]]}
        )
    )
    assert "may have rounded" in found if is_refused else found["reference"] == str(reference)


@pytest.mark.parametrize(
    ("data", "advice"),
    [
        ("reference,account,asset,amount\n#jan-1,ann,EUR,5\n", "move that column"),
        ("reference account asset amount\n# jan-1 ann EUR 5\n", "move that column"),
        ("name,account,asset,amount,reference\n# has left,ann,EUR,5,r\n", "delete the row, or its #"),
        (workbook({"Pay": [["", "reference", "account", "asset", "amount"], ["", "#7", "ann", "EUR", 5]]}), "move"),
    ],
    ids=["reference", "blanks", "name", "second column"],
)
def test_a_row_that_was_commented_out_is_refused(data, advice):
    (fault,) = read(data, op="deposit", allows_doubtful=True)
    assert ("begins with #" in fault, advice in fault) == (True, True)


def test_a_reference_in_another_column_may_begin_with_a_hash():
    assert read(NAMES + "deposit,ann,EUR,5,#7\n")[0]["reference"] == "#7"


@pytest.mark.parametrize(
    "rows",
    [
        [["account", "asset", "amount", "reference", "op"], *(["ann", "EUR", 300, name, "deposit"] for name in "ab")],
        [["account", "symbol", "quantity", "price", "side"], *(["ann", "ACME", 300, at, "buy"] for at in (1, 2))],
    ],
)
def test_a_merged_size_is_refused_but_a_merged_name_counts_for_each_row(rows):
    assert "cell C3" in (fault := read(workbook({"One": rows}, "C2:C3"))[1])
    assert "is merged" in fault
    for names in ("A2:A3", "B2:B3"):
        assert read(workbook({"One": rows}, names)) == read(workbook({"One": rows}))


@pytest.mark.parametrize("row", ["set_fees,ACME,,,", "replace,ACME,,7,5"])
def test_an_empty_account_in_a_table_of_commands_gets_no_default(row):
    assert read(f"op,symbol,account,order_id,qty\n{row}\n", allows_doubtful=True) == ["account: missing; fill it in"]


@pytest.mark.parametrize(
    "text",
    [
        NAMES + "deposit,ann,EUR,500,r\ndeposit,ann,EUR,-500,reversed\n",
        NAMES + "deposit,ann,EUR,5,r\ndeposit,ann,EUR,6,r\n",
        "symbol,side,qty,price\nACME,buy,5,100\nACME,hold,5,100\n",
        f"[\n{json.dumps(OPENING)},\n{json.dumps(OPENING | {'amount': '-1'})}]",
    ],
)
def test_a_faulty_table_from_a_pipe_sends_nothing(text):
    with served_node({"op": "add_asset", "asset": "EUR", "decimals": 2}) as url, raftbook.connect(url) as venue:
        reading, writing = os.pipe()
        with open(reading), open(writing, "w") as pipe:  # noqa: PTH123 (descriptors)
            pipe.write(text)
            pipe.close()
            finished = CliRunner().invoke(app, ["submit", "--file", f"/dev/fd/{reading}", "--url", url])
        assert (finished.exit_code, finished.stdout, venue.balances()) == (2, "", [])
        assert "line 3" in finished.stderr


def test_a_payout_file_names_only_payees_and_may_spell_the_asset_in_lower_case(tmp_path):
    (file := tmp_path / "payouts.csv").write_text("Payee,asset,Amount,Reference\nann,usd,5,a\nAnn2,USD,7,A\nbob,,1,b\n")
    funds = {"op": "deposit", "account": "firm", "asset": "USD", "amount": "13", "reference": "in"}
    options = ["--op", "transfer", "--account", "firm", "--asset", "Usd", "--column", "to_account=Payee"]
    with served_node({"op": "add_asset", "asset": "USD", "decimals": 0}, funds) as url, raftbook.connect(url) as venue:
        assert CliRunner().invoke(app, ["submit", "--file", str(file), *options, "--url", url]).exit_code == 0
        paid = {one["account"]: one["balance"] for one in venue.balances() if one["account"] != "firm"}
        assert paid == {"ann": "5", "Ann2": "7", "bob": "1"}


def test_a_file_is_paid_once_and_its_export_is_refused(tmp_path):
    def run(*words):
        return CliRunner().invoke(app, [*map(str, words), "--url", url])

    file = tmp_path / "opening.csv"
    file.write_text("account,asset,amount,reference\n" + "".join(f'm{n},EUR,"1,500",opening\n' for n in range(9)))
    with served_node({"op": "add_asset", "asset": "EUR", "decimals": 2}) as url:
        tried = run("submit", "--file", file, "--op", "deposit", "--dry-run").stderr
        assert ("references" in tried, "log index 0" in tried) == (False, False)
        assert "9 accepted" in run("submit", "--file", file, "--op", "deposit").stderr
        assert "9 duplicate" in run("submit", "--file", file, "--op", "deposit").stderr
        assert run("balances", "-o", "csv").stdout.count(",1500.00,0.00") == 9
        for export in (("history", "export", "--what", "transfers"), ("balances", "-o", "csv")):
            file.write_text(run(*export).stdout)
            assert "an export of raftbook" in run("submit", "--file", file, "--column", "skip=1").stderr


@pytest.mark.parametrize(
    ("data", "columns"),
    [
        ("symbol,side,qty,price,tp,sl\nACME,buy,5,100,110,95\n", []),
        ("symbol,side,qty,entry,stop,target\nACME,buy,5,100,95,110\n", []),
        ("symbol,side,qty,entry,stop,target\nACME,buy,5,100,95,110\n", ["price=entry"]),
    ],
)
def test_advice_for_a_sheet_with_exits_shows_a_bracket_and_skips_nothing(data, columns):
    advice = read(data, columns=columns)
    assert ("skip" in advice, "--stop-loss 95" in advice, "(such as '110')" in advice) == (False, True, True)
