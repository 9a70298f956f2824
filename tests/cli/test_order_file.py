"""`raftbook submit --file`: which id an order without one gets, and that no order is entered twice by sending again."""

from __future__ import annotations

import asyncio
import io
import json
import re
import subprocess
import sys
import time

import pytest
from typer.testing import CliRunner

from cli.display.errors import WrongUsageError
from cli.files import bulk_submission
from cli.files.bulk_submission import BulkSubmission, LostAnswers
from cli.files.order_file import OrderFile
from cli.main import app
from raftbook.client import connect
from raftbook.formats.json import value_of_field
from raftbook.formats.order_files import OrderFileReader
from raftbook.vocabulary.types import IDENTIFIER_PATTERN
from tests.cli.command_line import PROJECT_ROOT, SMALL_RESERVE, environment
from tests.cli.served_node import served_node
from tests.formats.order_files.made_workbooks import workbook
from tests.support.prepared_processes import PreparedCluster

ORDER = {"op": "new", "symbol": "ACME", "account": "a", "side": "buy", "price": "10", "quantity": "1"}
OTHER = {**ORDER, "price": "11"}


def text_of(*documents):
    return "".join(json.dumps(document) + "\n" for document in documents)


def order_file(text, **options):
    reader = OrderFileReader()
    lines = reader.feed(text.encode()) + reader.finish()
    return OrderFile("orders.jsonl", lines, io.BytesIO(), **options)


def ids(text, **options):
    return [command.client_id for command in order_file(text, **options).commands()]


@pytest.mark.parametrize("error", ["#N/A", "#DIV/0!"])
def test_the_error_of_a_cell_is_not_hidden_like_a_secret(error, tmp_path):
    file = tmp_path / "orders.csv"
    file.write_text(f"symbol,side,qty,price,account\nACME,buy,1,2,{error}\n")
    result = CliRunner().invoke(app, ["submit", "--file", str(file)])
    assert result.exit_code == 2
    assert f"cell E2 (column 'account') holds the error {error}; correct it; nothing was submitted" in result.stderr


def test_a_file_of_prices_names_the_sandbox(tmp_path):
    file = tmp_path / "BTCUSDT.csv"
    file.write_text("time,symbol,price\n2021-05-19 00:00,BTCUSDT,42849.78\n")
    result = CliRunner().invoke(app, ["submit", "--file", str(file)])
    assert result.exit_code == 2
    assert "`raftbook sandbox --prices FILE`; nothing was submitted" in result.stderr


class TestIds:
    def test_are_the_same_whenever_the_file_is_read(self):
        text = text_of(ORDER, OTHER, ORDER)
        assert ids(text) == ids(text)
        assert len(set(ids(text))) == 3
        for name in ids(text):
            assert re.fullmatch(IDENTIFIER_PATTERN, name)

    def test_are_the_same_in_the_rest_of_a_file(self):
        documents = [ORDER, ORDER, OTHER, ORDER, OTHER, ORDER]
        whole = ids(text_of(*documents))
        for cut in range(len(documents)):
            assert ids(text_of(*documents[cut:])) == whole[cut:]

    def test_are_the_same_from_a_later_line_on(self):
        text = text_of(ORDER, ORDER, OTHER, ORDER)
        later = list(order_file(text).commands(first_line=3))
        assert [command.client_id for command in later] == ids(text)[2:]
        assert [command.line for command in later] == [3, 4]

    def test_do_not_depend_on_how_a_line_is_written(self):
        assert ids(json.dumps(dict(reversed(ORDER.items())), indent=None, separators=(" ,", " : "))) == ids(
            text_of(ORDER)
        )

    def test_are_others_in_another_batch(self):
        text = text_of(ORDER, ORDER)
        assert not set(ids(text)) & set(ids(text, batch="tuesday"))

    def test_that_the_file_gives_stay(self):
        assert ids(text_of({**ORDER, "client_order_id": "mine"}, {"op": "cancel_all", "account": "a"})) == ["mine", ""]


def test_a_number_goes_out_as_it_is_written():
    (command,) = order_file('{"op":"new","symbol":"ACME","side":"buy","price":0.10,"quantity":1}').commands()
    assert bytes(command.document["price"]) == b"0.10"


def test_lines_that_are_no_commands_are_named_together():
    text = text_of(ORDER) + "\n  \n" + "nonsense\n" * 8
    with pytest.raises(WrongUsageError) as raised:
        order_file(text)
    sentence = str(raised.value)
    assert sentence.startswith("orders.jsonl, line 4: not valid JSON")
    assert "lines 5, 6, 7, 8, 9 and 2 more cannot be read either; nothing was submitted" in sentence


class TestLostAnswers:
    @pytest.fixture
    def path(self, tmp_path):
        return tmp_path / "raftbook" / "lost.json"

    def test_an_id_is_given_once_to_an_equal_order(self, path):
        lost = LostAnswers(path)
        lost.lose(7, "first")
        lost.lose(7, "second")
        lost.save()
        again = LostAnswers(path)
        assert [again.take(key) for key in (7, 8, 7, 7)] == ["first", None, "second", None]

    def test_what_is_answered_is_forgotten_and_what_another_process_wrote_stays(self, path):
        lost = LostAnswers(path)
        lost.lose(7, "first")
        lost.save()
        again, other = LostAnswers(path), LostAnswers(path)
        other.lose(8, "second")
        other.save()
        again.answer("first")
        again.save()
        assert [LostAnswers(path).take(key) for key in (7, 8)] == [None, "second"]
        last = LostAnswers(path)
        last.answer("second")
        last.save()
        assert not path.exists()

    def test_none_is_kept_until_the_next_day(self, path, monkeypatch):
        lost = LostAnswers(path)
        lost.lose(7, "first")
        lost.save()
        now = time.time()
        monkeypatch.setattr(bulk_submission.time, "time", lambda: now + bulk_submission.KEPT_S + 1)
        assert LostAnswers(path).take(7) is None

    def test_nothing_is_written_without_need(self, path):
        LostAnswers(path).save()
        assert not path.parent.exists()


class TestSending:
    def test_a_file_with_a_line_that_is_no_command_is_refused_whole(self, tmp_path):
        file = tmp_path / "orders.jsonl"
        file.write_text(text_of(ORDER, {**ORDER, "quantity": "many"}))
        with served_node() as url, connect(url) as node:
            result = CliRunner().invoke(app, ["submit", "--file", str(file), "--url", url])
            assert node.orders() == []
        assert (result.exit_code, result.stdout) == (2, "")
        assert f"{file}, line 2: quantity:" in result.stderr

    def test_a_file_sent_again_enters_nothing_twice_and_says_so(self, tmp_path):
        file = tmp_path / "orders.jsonl"
        file.write_text(text_of(ORDER, ORDER, OTHER))
        with served_node() as url, connect(url) as node:

            def send(*options):
                result = CliRunner().invoke(app, ["submit", "--file", str(file), "--url", url, *options])
                assert result.exit_code == 0
                return result.stderr, len(node.orders())

            told, count = send()
            assert ("before" in told, count) == (False, 3)
            told, count = send()
            assert count == 3
            assert "3 orders had been entered before and were not entered again" in told
            assert "--batch NAME" in told
            assert send("--batch", "tuesday")[1] == 6
            assert send("--batch", "tuesday")[1] == 6

    def test_lines_that_were_entered_before_are_named_and_the_advice_enters_them(self, tmp_path):
        file = tmp_path / "orders.csv"
        with served_node() as url, connect(url) as node:

            def send(quantities, *options):
                file.write_text("symbol,side,qty,price\n" + "".join(f"ACME,buy,{one},5\n" for one in quantities))
                return CliRunner().invoke(app, ["submit", "--file", str(file), "--url", url, *options]).stderr

            send([1, 2, 3])
            told = send([1, 2, 4, 3])
            assert "warning: lines 2 to 3, 5 were NOT entered" in told
            assert "submit a file with only these lines with --batch NAME" in told
            assert "add --batch" not in told
            assert "warning" not in send([1, 2, 3], "--batch", "tuesday")
            assert sorted(order["quantity"] for order in node.orders()) == list("1122334")

    @pytest.mark.parametrize("options", [[], ["--dry-run"]])
    def test_a_sheet_can_be_chosen_and_old_dates_get_a_warning(self, tmp_path, options):
        file = tmp_path / "orders.xlsx"
        names = ["date", "symbol", "side", "qty", "price"]
        file.write_bytes(workbook({name: [names, ["2021-05-19", "ACME", "buy", name, 5]] for name in "12"}))
        with served_node() as url:
            result = CliRunner().invoke(app, ["submit", "--file", str(file), "--url", url, "--sheet", "2", *options])
        assert json.loads(result.stdout)["order"]["quantity"] == "2"
        assert "line 2: warning: '2021-05-19' is in the past" in result.stderr

    def test_orders_with_ids_of_their_own_need_new_ones_to_be_entered_again(self, tmp_path):
        file = tmp_path / "orders.jsonl"
        file.write_text(text_of({**ORDER, "client_order_id": "a1"}))
        with served_node() as url:
            for _ in range(2):
                told = CliRunner().invoke(app, ["submit", "--file", str(file), "--url", url]).stderr
        assert "not entered again; to enter them again on purpose, give them new client order ids" in told

    def test_orders_from_a_pipe_are_new_each_time(self):
        with served_node() as url, connect(url) as node:
            for count in (2, 4):
                assert piped(text_of(ORDER, ORDER), url).returncode == 0
                assert len(node.orders()) == count

    @pytest.mark.parametrize("option", ["--batch=x", "--from-line=2", "--sheet=x"])
    def test_options_of_a_file_without_a_file(self, option):
        result = CliRunner().invoke(app, ["submit", "--symbol", "ACME", "--side", "buy", "--quantity", "1", option])
        assert result.exit_code == 2
        assert "need --file" in result.stderr


def test_a_line_after_the_last_order_is_told(tmp_path):
    file = tmp_path / "orders.jsonl"
    file.write_text(text_of(ORDER))
    with served_node() as url:
        result = CliRunner().invoke(app, ["submit", "--file", str(file), "--from-line", "2", "--url", url])
    assert (result.exit_code, result.stdout) == (0, "")
    assert result.stderr == "raftbook: nothing was submitted: there are no orders from line 2 on\n"


def piped(text, url, *options):
    """`raftbook submit --file -` at the end of a pipe."""
    return subprocess.run(
        [sys.executable, "-m", "cli", "submit", "--file", "-", "--url", url, *options],
        cwd=PROJECT_ROOT,
        env=environment(),
        input=text,
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
    )


@pytest.mark.system
def test_after_a_lost_answer_each_line_is_entered_once_however_it_is_sent_again(raftbook, tmp_path):
    """Thousands of equal lines, so that nothing but the ids can tell them apart."""
    lines = 4_000
    file = tmp_path / "orders.jsonl"
    file.write_text(text_of(ORDER) * lines)
    with PreparedCluster(tmp_path / "cluster", node_count=1, limits=SMALL_RESERVE) as cluster:
        url = cluster.url("n1")

        def start():
            cluster.start()
            asyncio.run(cluster.wait_for_leader(deadline_s=60))

        def entered():
            with connect(url) as node:
                return len(node.orders(account="a"))

        start()
        process = subprocess.Popen(
            [sys.executable, "-m", "cli", "submit", "--file", str(file), "--url", url],
            cwd=PROJECT_ROOT,
            env=environment(),
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
        )
        with process:
            reports = [process.stdout.readline() for _ in range(500)]
            cluster.kill("n1")
            rest, stderr = process.stdout.read(), process.stderr.read()  # `communicate` would skip what is buffered.
        assert process.returncode == 3
        answered = len(reports) + len(rest.splitlines())
        *_, sentence = stderr.splitlines()
        lost = int(re.match(r"raftbook: ([0-9,]+) commands were sent and not answered", sentence)[1].replace(",", ""))
        advice = re.search(r"run the same command with (--from-line) ([0-9]+)", sentence)
        assert int(advice[2]) == answered + 1

        start()
        assert piped(text_of(ORDER) * lost, url).returncode == 0
        assert entered() == answered + lost
        for options in (advice.groups(), ()):
            again = raftbook("submit", "--file", str(file), *options, RAFTBOOK_URL=url, timeout=120)
            assert again.exit_code == 0
            assert entered() == lines


@pytest.mark.parametrize(
    ("document", "is_doubtful"),
    [
        ({**ORDER, "client_order_id": "a1"}, False),
        (ORDER, False),
        ({"op": "cancel", "account": "a", "client_order_id": "a1"}, False),
        ({"op": "cancel_all", "account": "a"}, True),
    ],
)
async def test_what_would_be_executed_twice_is_named(document, is_doubtful, tmp_path):
    class LostNode:
        async def pipeline(self, commands):
            async for _ in commands:
                pass
            return
            yield

    async def commands():
        for command in order_file(text_of(document)).commands():
            yield command

    bulk = BulkSubmission(commands(), lambda _report: None, LostAnswers(tmp_path / "lost.json"), is_pipe=False)
    await bulk.run(LostNode(), lambda _count: None)
    sentence = str(bulk.broken_off(1))
    assert sentence.startswith("1 command was sent and not answered; up to line 1, commands can still run")
    assert "--from-line 1" in sentence
    assert ("`raftbook orders` first" in sentence) == is_doubtful


@pytest.mark.parametrize(("is_pipe", "limits"), [(False, [60, 2, None]), (True, [None, 2, None])])
async def test_only_a_regular_file_gives_its_rows_a_minute(tmp_path, is_pipe, limits):
    async def commands():
        owns = {"valid_for_s": None}, {"valid_for_s": 2}, {"not_after": 2**61}
        rows = [{"op": "cancel_all", "account": "a", **own} for own in owns]
        for command in order_file(text_of(*rows)).commands():
            yield command

    bulk = BulkSubmission(commands(), print, LostAnswers(tmp_path / "lost.json"), is_pipe=is_pipe)
    assert [value_of_field(document.get("valid_for_s")) async for document in bulk._documents()] == limits


@pytest.mark.parametrize(
    ("expire_time", "unit"),
    [(1811894400, "seconds"), (1811894400000, "milliseconds"), (1811894400000000, "microseconds")],
)
def test_an_expiry_in_another_unit_is_named(expire_time, unit):
    text = text_of({**ORDER, "time_in_force": "gtd", "expire_time": expire_time})
    with pytest.raises(
        WrongUsageError, match=f"line 1: expire_time: {expire_time} looks like {unit}; write nanoseconds"
    ):
        order_file(text)


def test_a_file_of_another_exchange_gives_raftbooks_own_words():
    text = '{"symbol": "ACME", "side": "BUY", "type": "LIMIT", "timeInForce": "GTC", "quantity": "1", "price": "2"}'
    (command,) = order_file(text).commands()
    assert {name: str(value) for name, value in command.document.items()}.keys() >= {
        "op",
        "order_type",
        "time_in_force",
    }
    assert command.document["op"] == "new"


def test_lost_answers_are_saved_by_one_process_at_a_time(tmp_path, monkeypatch):
    monkeypatch.setattr(bulk_submission, "LOCK_WAIT_S", 0.0)
    lost = LostAnswers(tmp_path / "lost.json")
    lost.lose(7, "a")
    with bulk_submission._locked(tmp_path / "lost.lock"), pytest.raises(OSError, match=r"locked.*lost\.lock"):
        lost.save()
    lost.save()
    assert LostAnswers(tmp_path / "lost.json").take(7) == "a"
