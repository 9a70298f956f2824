"""Corrections, dividends and questions at the command line."""

import csv
import json

import pytest

from cli.common import confirmation
from tests.support.cli.served import QUESTION, terminal  # noqa: F401 (a fixture)
from tests.support.contracts import CONTRACTS, RACE, trade

TRADED = (*CONTRACTS, RACE, *trade("RACE-ANN", "0.30", "100"), *trade("RAIN", "0.70", "10"))
STEPS = (
    ("correct trade 2 --reason typo", "alice bought 10 RAIN at 0.70 from bob", "alice gets 7.00 USD (trade correction"),
    ("question settle RACE --winner BEN", "bob gets 100.00 USD", "instrument settled RACE-BEN @ 1.00"),
    ("correct settlement RACE --winner ANN --reason recount", "bob pays 100.00 USD", "RACE is won by ANN"),
    ("correct settlement RACE --winner CAT --winner ANN --reason tie", "alice pays 50.00", "won by ANN and CAT"),
    ("correct settlement RACE --void --reason rain", "RACE-ANN would be settled at 0.34", "RACE is void"),
    ("correct settlement POWER --price -20 --reason meter", "No money moves", "POWER settled at -20.00 instead of 5"),
    ("dividend USD 0.01 USD --from bob --reference q1", "alice gets 100.04 USD", "(dividend, q1 on USD)"),
    ("correct payment 5 USD --from eve --to bob --reference q1 --reason x --allow-debt", "owe 5.00", "(payment, q1)"),
)


@pytest.fixture
def run(terminal):  # noqa: F811
    settled = (
        {"op": "set_status", "symbol": "POWER", "status": "ended"},
        {"op": "settle", "symbol": "POWER", "price": 5},
    )
    with terminal(*TRADED, *settled) as (run, _):
        yield run


@pytest.mark.wide
def test_each_adjustment_has_a_dry_run_asks_for_confirmation_and_applies_once(run):
    for line, asked, done in STEPS:
        assert json.loads(run(f"{line} --dry-run").stdout)["outcome"] == "possible"
        assert "nothing has changed" in run(f"{line} --dry-run -o table").stdout
        declined = run(line, "no\n")
        assert (declined.exit_code, asked in declined.stderr.partition(QUESTION)[0]) == (1, True), declined.stderr
        assert done in " ".join(run(f"{line} -o table", "yes\n").stdout.split())
        again = run(f"{line} -o table")
        assert (again.exit_code, "duplicate" in again.stdout) == (0, True)
    assert "5.00 eve" in run("money -o table").stdout
    assert "recount" in run("correct list -o table").stdout
    assert "RACE, void: Who wins?" in run("question list -o table").stdout


@pytest.mark.wide
def test_a_dry_run_of_a_file_agrees_with_the_real_run(run, tmp_path):
    why = {"explanation": "A typo"}
    dividend = {"op": "pay_dividend", "asset": "USD", "amount": "0.01", "paid_asset": "USD", "from_account": "bob"}
    payment = {
        "op": "correct_payment",
        "asset": "USD",
        "amount": "5",
        "from_account": "cat",
        "to_account": "bob",
        **why,
    }
    lines = [
        {**dividend, "reference": "q1"},
        {**dividend, "reference": "q1", "amount": "0.02"},
        {"op": "correct_trade", "trade_id": 2, "symbol": "POWER", **why},
        *({"op": "correct_trade", "trade_id": trade_id, **why} for trade_id in (2, 2, 9)),
        *({"op": "correct_settlement", "symbol": "POWER", "price": price, **why} for price in ("7", "7", "5")),
        {"op": "correct_question", "question": "RACE", "winner": "ANN", **why},
        {**payment, "reference": "p1"},
        {**payment, "reference": "p2", "from_account": "alice", "to_account": "cat"},
        {**payment, "reference": "p3"},
        {**payment, "reference": "p4", "allow_debt": True},
    ]
    (tmp_path / "undo.jsonl").write_text("\n".join(map(json.dumps, lines)))
    run("question settle RACE --winner BEN --yes")
    for words in ("line 14 would be done", "line 14 was done before"):
        before = run("correct list").stdout
        dry = run("submit --file undo.jsonl --dry-run")
        assert words in run("submit --file undo.jsonl --dry-run -o table").stdout
        assert run("correct list").stdout == before
        real = run("submit --file undo.jsonl")
        tried, done = ([*map(json.loads, one.stdout.splitlines())] for one in (dry, real))
        assert [one["line"] for one in tried if one["status"] == "rejected"] == [2, 3, 6, 11]
        for outcome, report in zip(tried, done, strict=True):
            assert report.get("warning", "") in outcome.get("warning", "")
            for name in ("status", "reason", "detail"):
                assert outcome.get(name) == report.get(name)
            for event, real_event in zip(outcome["events"], report["events"], strict=True):
                assert event.items() <= real_event.items()


def test_a_mistyped_paying_account_gets_a_did_you_mean_warning(run, tmp_path):
    payment = {"op": "correct_payment", "asset": "USD", "amount": "5", "from_account": "bobb", "to_account": "alice"}
    (tmp_path / "a.jsonl").write_text(json.dumps({**payment, "reference": "p", "explanation": "x", "allow_debt": True}))
    warning = json.loads(run("submit --file a.jsonl --dry-run").stdout)["warning"]
    assert warning.endswith("did you mean bob?\nafter the last command, bobb would owe 5.00 USD")
    assert "did you mean bob?" in run("dividend USD 0.01 USD --from bobb --reference q --allow-debt --yes").stderr


@pytest.mark.wide
def test_error_messages_refer_to_command_line_options_and_commands(run):
    for line, code, words in (
        ("correct trade 9 --reason x", 1, "the latest trade has the id 2"),
        ("correct trade 9 --reason x --yes", 1, "the latest trade has the id 2"),
        ("correct trade 1 --reason ''", 2, "--reason"),
        ("correct settlement RACE --reason x", 2, "give one new result"),
        ("correct settlement RACE --price 1 --reason x --yes", 1, "for a question, give --winner or --void"),
        ("correct settlement RAIN --winner ANN --reason x --yes", 1, "`raftbook question list`"),
        ("question settle RACE --winner DAN", 1, "its answers are ANN, BEN, CAT"),
        ("question add CUP --title x --answer A --quote-asset USD", 1, "two or more answers"),
        ("dividend USD 10 USD --from bob --reference r --dry-run", 1, "bob lacks"),
        ("dividend USD 1 USD --from bbo --reference r --dry-run", 1, "did you mean bob"),
        ("dividend USD 1 USD --from bbo --reference r --yes", 1, "did you mean bob"),
        ("dividend USD 1,125 USD --from bob --reference r --yes", 2, "1.125"),
        ("correct payment 5 USD --from eve --to bob --reference p --reason x", 1, "--allow-debt"),
        ("correct payment 5 USD --from eve --to bob --reference p --reason x --yes", 1, "--allow-debt"),
        ("correct payment 5 USD --from bob --to alcie --reference p --reason x --dry-run", 0, "did you mean alice"),
        ("correct payment 5 USD --from bob --to bob --reference p --reason x", 2, "--from, --to"),
        ("question settle RACE --winner ANN --winner ANN", 2, "name each winner once"),
        ("correct trade 1 --reason '  '", 2, "--reason is blank"),
        ("question add RACE --title x --answer A --answer B --quote-asset USD", 1, "`raftbook question list`"),
        ("instrument settle RACE-ANN --price 1", 1, "raftbook question settle"),
        ("instrument settle RACE-ANN --price 1 --yes", 1, "raftbook question settle"),
    ):
        result = run(line)
        assert (result.exit_code, words in result.output) == (code, True), result.output
        assert "instrument halt" not in result.output


def test_a_limit_on_positions_is_set_and_shown(run):
    assert "max_position 5" in run("instrument limits RAIN --max-position 5 -o table").stdout
    spec = "X,price_decimals=0,quantity_decimals=0,quote_asset=USD,floor_price=0,cap_price=9"
    assert run(f"instrument add {spec} --max-position 7").exit_code == 0
    assert json.loads(run("instruments").stdout)[-1]["max_position"] == "7"


@pytest.mark.wide
def test_free_text_questions_can_be_added_edited_and_settled_by_answer_text(run):
    rules = "[b]" + "é" * 1_490
    for line in (
        f"add CITY --title Wher? --quote-asset USD --answer Paris,TX --answer 東京 --answer Rome --rules {rules}",
        "add SNOW --title Snow? --quote-asset USD --end-time 2200-01-01T00:00:00Z",
        "edit CITY --title Where?",
    ):
        assert run(f"question {line}").exit_code == 0
    assert "3000 bytes" in run(f"question edit CITY --rules {rules * 2}").stderr
    _, city, snow = json.loads(run("question list --ended 0").stdout)
    assert ("rules" in city, snow["end_time"], len(snow["answers"])) == (False, 7258118400 * 10**9, 1)
    listed = {one["symbol"]: one for one in json.loads(run("instrument list").stdout)}["CITY-A2"]
    assert (listed["title"], listed["answer_text"], listed["edited_at"]) == ("Where?", "東京", city["edited_at"])
    assert run("question settle CITY --winner Paris,TX --winner 東京", "yes\n").exit_code == 0
    shown = run("question list CITY -o table").stdout
    assert all(words in shown for words in ("won by Paris,TX and 東京: Where?", "Edited: ", "[b]éé"))
    assert "does not use the price of CITY-A2" in run("ranking --in USD --price CITY-A2=1").stderr
    assert "--price takes MARKET=PRICE" in run("ranking --price CITY-A2").stderr
    ranked = run("ranking --in USD --settled --without bob --without nobody --since 2020-01-01 -o table")
    assert ("alice" in ranked.stdout, "bob" in ranked.stdout, "no account nobody" in ranked.stderr) == (
        True,
        False,
        True,
    )


def balances(run):
    return {one["account"]: one["balance"] for one in rows(run("balances")) if float(one["balance"])}


def rows(result):
    assert result.exit_code == 0, result.stderr
    return json.loads(result.stdout)


@pytest.mark.wide
def test_a_refund_asks_for_confirmation_and_restores_the_traders_balances(terminal, monkeypatch):  # noqa: F811
    ruled_out = (
        {"op": "set_status", "symbol": "RACE-CAT", "status": "halted"},
        {"op": "settle", "symbol": "RACE-CAT", "price": 0},
    )
    bets = *trade("RACE-ANN", "0.30", "100"), *trade("RACE-CAT", "0.10", "100")
    with terminal(*CONTRACTS, {**RACE, "taker_fee": "2"}, *bets, *ruled_out) as (run, _):
        line = "question settle RACE --refund"
        assert [run(one).exit_code for one in (f"{line} --void", "question settle RACE --void --allow-debt")] == [2, 2]
        run("withdraw 0.80 USD --account fees")
        assert "fees lacks 0.80 USD" in run(line).stderr
        line += " --allow-debt -o table"
        asked = run(line, "no\n").stderr
        assert ("alice gets 40.80 USD" in asked, "bob gets 60.00 USD" in asked, "0.50" in asked) == (True, True, False)
        monkeypatch.setattr(confirmation, "_is_at_terminal", lambda: False)
        assert (run(line).exit_code, rows(run("question list"))[0]["status"]) == (1, "open")
        lists = "question list", "correct list", "settlements --account bob", "watch RACE-ANN --no-follow"
        for shown in (f"{line} --yes", *(f"{one} -o table" for one in lists)):
            text = run(shown).stdout
            assert ("refunded" in text, " 0.50" in text) == (True, False)
        again = run(line)
        assert (again.exit_code, "would be refunded" in again.stdout, "--yes" in again.stderr) == (0, False, False)
        assert "has a debt" in run(f"{line} --yes").stderr
        assert "would be refunded" not in run("question settle RAIN --refund -o table").stdout
        assert "instrument settle" in run("question settle RAIN --winner yes -o table").stderr
        bust = run("correct trade 1 --symbol RACE-ANN --reason x -o table").stdout
        assert ("was refunded" in bust, "%" in bust) == (True, False)
        assert balances(run) == {"alice": "10000.00", "bob": "90000.00", "fees": "-0.80"}
        assert [one.get("settled_as") for one in rows(run("instruments --all"))][-3:] == ["refunded"] * 3
        ledger = csv.DictReader(run("history export --what ledger --account bob").stdout.splitlines())
        assert [one["amount"] for one in ledger if one["cause"] == "refund"] == ["70.00", "-10.00"]


@pytest.mark.wide
def test_busting_the_trades_of_an_order_is_all_or_nothing(terminal):  # noqa: F811
    offers = [trade("RAIN", price, "10")[0] for price in ("0.50", "0.60", "0.70")]
    with terminal(*CONTRACTS, *offers, trade("RAIN", "0.70", "30")[1], offers[0]) as (run, _):
        line = "correct trade --order-id 4 --reason typo -o table"
        assert run(f"{line} 1").exit_code == 2
        assert "has no trades" in run(line.replace("4", "5")).stderr
        assert "alice gets 18.24 USD" in run(f"{line} --dry-run").stdout
        assert "alice gets 18.24 USD" in run(line, "no\n").stderr
        run("withdraw 0.01 USD --account fees")
        assert "1 of 3 busts would be refused" in run(f"{line} --yes").stderr
        assert rows(run("correct list")) == []
        for _ in range(2):
            assert run(f"{line} --allow-debt", "yes\n").exit_code == 0
            assert balances(run) == {"alice": "10000.00", "bob": "90000.00", "fees": "-0.01"}


def test_windows_line_endings_in_question_rules_are_normalized(run):
    for line, word in (("add FOG --title Fog? --quote-asset USD", "Fog"), ("edit FOG", "Mist")):
        run(f"question {line} --rules '{word} counts.\r\nWe vote.\r'")
        assert rows(run("question list FOG"))[0]["rules"] == f"{word} counts.\nWe vote."


@pytest.mark.wide
def test_changing_an_immutable_setting_fails_and_explains_the_alternative(run):
    for line, told in (
        (
            "instrument limits RAIN --tick-size 0.05",
            "tick_size cannot change; use `raftbook instrument add` with a new",
        ),
        ("instrument fees RAIN --fee-account bob", "fee_account cannot change"),
        ("instrument add RAIN,price_decimals=3,quantity_decimals=0", "a new symbol, to which orders and positions do"),
        ("asset add USD --decimals 9", "orders and balances do not move"),
    ):
        done = run(line)
        assert done.exit_code != 0
        assert told in done.stderr
