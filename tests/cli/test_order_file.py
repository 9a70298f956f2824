"""`raftbook submit --file`: which id an order without one gets, and that no order is entered twice by sending again."""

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
from cli.extras.files import bulk_submission, repeats
from cli.extras.files.bulk_submission import BulkSubmission, LostAnswers
from cli.extras.files.order_file import OrderFile
from cli.main import app
from raftbook.client import RaftbookClient, connect
from raftbook.extras.files.orders.reader import OrderFileReader
from raftbook.formats.json import value_of_field
from raftbook.vocabulary.types import IDENTIFIER_PATTERN
from tests.cli.command_line import PROJECT_ROOT, SMALL_RESERVE, environment
from tests.cli.served_node import served_node
from tests.extras.files.orders.made_workbooks import workbook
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
def test_a_spreadsheet_error_value_is_shown_unmasked_with_its_cell(error, tmp_path):
    file = tmp_path / "orders.csv"
    file.write_text(f"symbol,side,qty,price,account\nACME,buy,1,2,{error}\n")
    result = CliRunner().invoke(app, ["submit", "--file", str(file)])
    assert result.exit_code == 2
    assert f"cell E2 (column 'account') holds the error {error}; correct it; nothing was submitted" in result.stderr


def test_submitting_a_price_file_points_to_the_sandbox_command(tmp_path):
    file = tmp_path / "BTCUSDT.csv"
    file.write_text("time,symbol,price\n2021-05-19 00:00,BTCUSDT,42849.78\n")
    result = CliRunner().invoke(app, ["submit", "--file", str(file)])
    assert result.exit_code == 2
    assert "`raftbook sandbox --prices FILE`; nothing was submitted" in result.stderr


class TestGeneratedIds:
    def test_ids_are_unique_and_the_same_on_every_read_of_the_file(self):
        text = text_of(ORDER, OTHER, ORDER)
        assert ids(text) == ids(text)
        assert len(set(ids(text))) == 3
        for name in ids(text):
            assert re.fullmatch(IDENTIFIER_PATTERN, name)

    def test_ids_stay_the_same_if_earlier_lines_are_removed(self):
        documents = [ORDER, ORDER, OTHER, ORDER, OTHER, ORDER]
        whole = ids(text_of(*documents))
        for cut in range(len(documents)):
            assert ids(text_of(*documents[cut:])) == whole[cut:]

    def test_ids_stay_the_same_when_starting_from_a_later_line(self):
        text = text_of(ORDER, ORDER, OTHER, ORDER)
        later = list(order_file(text).commands(first_line=3))
        assert [command.client_id for command in later] == ids(text)[2:]
        assert [command.line for command in later] == [3, 4]

    def test_ids_do_not_depend_on_json_key_order_or_spacing(self):
        assert ids(json.dumps(dict(reversed(ORDER.items())), indent=None, separators=(" ,", " : "))) == ids(
            text_of(ORDER)
        )

    def test_ids_differ_for_another_batch_name(self):
        text = text_of(ORDER, ORDER)
        assert not set(ids(text)) & set(ids(text, batch="tuesday"))

    def test_ids_given_in_the_file_are_kept(self):
        assert ids(text_of({**ORDER, "client_order_id": "mine"}, {"op": "cancel_all", "account": "a"})) == ["mine", ""]


def test_a_number_is_sent_exactly_as_written():
    (command,) = order_file('{"op":"new","symbol":"ACME","side":"buy","price":0.10,"quantity":1}').commands()
    assert bytes(command.document["price"]) == b"0.10"


def test_all_invalid_lines_are_reported_in_one_error():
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

    def test_the_id_saved_after_a_lost_answer_is_reused_once_for_an_identical_order(self, path):
        lost = LostAnswers(path)
        lost.lose(7, "first")
        lost.lose(7, "second")
        lost.save()
        again = LostAnswers(path)
        assert [again.take(key) for key in (7, 8, 7, 7)] == ["first", None, "second", None]

    def test_saving_drops_answered_ids_and_keeps_the_ids_of_other_processes(self, path):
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

    def test_saved_ids_expire_after_the_retention_time(self, path, monkeypatch):
        lost = LostAnswers(path)
        lost.lose(7, "first")
        lost.save()
        now = time.time()
        monkeypatch.setattr(bulk_submission.time, "time", lambda: now + bulk_submission.KEPT_S + 1)
        assert LostAnswers(path).take(7) is None

    def test_no_file_is_written_if_no_answer_was_lost(self, path):
        LostAnswers(path).save()
        assert not path.parent.exists()


class TestSending:
    def test_a_file_with_an_invalid_line_is_refused_as_a_whole(self, tmp_path):
        file = tmp_path / "orders.jsonl"
        file.write_text(text_of(ORDER, {**ORDER, "quantity": "many"}))
        with served_node() as url, connect(url) as node:
            result = CliRunner().invoke(app, ["submit", "--file", str(file), "--url", url])
            assert node.orders() == []
        assert (result.exit_code, result.stdout) == (2, "")
        assert f"{file}, line 2: quantity:" in result.stderr

    @pytest.mark.parametrize("count", [3, 300], ids=["looked up", "listed"])
    def test_a_file_with_an_order_that_was_entered_before_needs_an_option(self, tmp_path, count, monkeypatch):
        monkeypatch.setattr(repeats, "_PAGE_ORDERS", 100)
        file = tmp_path / "orders.jsonl"
        with served_node() as url, connect(url) as node:

            def send(documents, *options):
                file.write_text(text_of(*documents))
                result = CliRunner().invoke(app, ["submit", "--file", str(file), "--url", url, *options])
                return result.exit_code, len(node.orders()), result.stderr

            assert send([ORDER])[:2] == (0, 1)
            later = [*[OTHER] * (count - 1), ORDER]
            code, entered, told = send([{"op": "cancel_all", "account": "a"}, *later])
            assert (code, entered) == (2, 1)
            assert re.search(f"line {count + 1}: .* nothing was submitted; .*--batch NAME.*--resume.*--from-line", told)
            assert send(later, "--from-line", "2")[:2] == (2, 1)
            assert send(later, "--resume")[:2] == (0, count)
            assert send(later, "--batch", "tuesday")[:2] == (0, 2 * count)
            node.cancel_all("a")
            assert send(later, "--batch", "tuesday")[:2] == (2, 0), "orders that have ended count too"

    def test_a_file_with_many_accounts_is_checked_with_one_list(self, tmp_path, monkeypatch):
        file, asked, orders = tmp_path / "orders.jsonl", [], RaftbookClient.orders
        file.write_text(text_of(*({**ORDER, "account": f"a{number}"} for number in range(300))))
        monkeypatch.setattr(RaftbookClient, "orders", lambda client, **how: asked.append(how) or orders(client, **how))
        with served_node() as url:
            codes = [CliRunner().invoke(app, ["submit", "--file", str(file), "--url", url]).exit_code for _ in range(2)]
        assert (codes, len(asked)) == ([0, 2], 4), "each run catches up, and reads one list"

    def test_a_repeat_that_is_found_only_while_sending_fails_the_run(self, tmp_path):
        file = tmp_path / "orders.jsonl"
        file.write_text(text_of({**ORDER, "client_order_id": "a1"}) * 2)
        with served_node() as url:
            for options in (["--dry-run"], []):
                result = CliRunner().invoke(app, ["submit", "--file", str(file), "--url", url, *options])
                assert result.exit_code == 1
        assert "line 2: such an order was entered before, and was NOT entered again" in result.stderr

    @pytest.mark.parametrize("options", [[], ["--dry-run"]])
    def test_a_sheet_can_be_chosen_and_old_dates_need_an_option(self, tmp_path, options):
        file = tmp_path / "orders.xlsx"
        names = ["date", "symbol", "side", "qty", "price"]
        file.write_bytes(workbook({name: [names, ["2021-05-19", "ACME", "buy", name, 5]] for name in "12"}))
        with served_node() as url:
            line = ["submit", "--file", str(file), "--url", url, "--sheet", "2", *options]
            refused, result = (CliRunner().invoke(app, line + more) for more in ([], ["--allow-doubtful"]))
        assert (refused.exit_code, "add --allow-doubtful" in refused.stderr) == (2, True)
        assert json.loads(result.stdout)["order"]["quantity"] == "2"
        assert "line 2: warning: '2021-05-19' is in the past" in result.stderr

    def test_resending_orders_with_explicit_ids_gives_a_hint_to_use_new_ids(self, tmp_path):
        file = tmp_path / "orders.jsonl"
        file.write_text(text_of({**ORDER, "client_order_id": "file-exported"}))
        with served_node() as url:
            for _ in range(2):
                told = CliRunner().invoke(app, ["submit", "--file", str(file), "--url", url]).stderr
        assert ("for new orders, give them new client order ids" in told, "--batch" in told) == (True, False)

    def test_orders_from_a_pipe_are_new_each_time(self):
        with served_node() as url, connect(url) as node:
            for count in (2, 4):
                assert piped(text_of(ORDER, ORDER), url).returncode == 0
                assert len(node.orders()) == count

    @pytest.mark.parametrize("option", ["--batch=x", "--from-line=2", "--sheet=x", "--resume", "--allow-doubtful"])
    def test_file_options_without_a_file_are_a_usage_error(self, option):
        result = CliRunner().invoke(app, ["submit", "--symbol", "ACME", "--side", "buy", "--quantity", "1", option])
        assert result.exit_code == 2
        assert "need --file" in result.stderr


def test_from_line_past_the_last_order_reports_that_nothing_was_submitted(tmp_path):
    file = tmp_path / "orders.jsonl"
    file.write_text(text_of(ORDER))
    with served_node() as url:
        result = CliRunner().invoke(app, ["submit", "--file", str(file), "--from-line", "2", "--url", url])
    assert (result.exit_code, result.stdout) == (0, "")
    assert result.stderr == "raftbook: nothing was submitted, since there are no orders from line 2 on\n"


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
        advice = re.search(r"run the same command with (--resume) (--from-line) ([0-9]+)", sentence)
        assert int(advice[3]) == answered + 1

        start()
        assert piped(text_of(ORDER) * lost, url).returncode == 0
        assert entered() == answered + lost
        for options in (advice.groups(), ["--resume"]):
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
async def test_the_hint_after_a_lost_answer_warns_if_a_command_could_run_twice(document, is_doubtful, tmp_path):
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
    assert "--resume --from-line 1" in sentence
    assert ("`raftbook orders` first" in sentence) == is_doubtful


@pytest.mark.parametrize(("is_pipe", "limits"), [(False, [60, 2, None]), (True, [None, 2, None])])
async def test_rows_default_to_a_one_minute_time_limit_in_a_file_but_not_in_a_pipe(tmp_path, is_pipe, limits):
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
def test_an_expire_time_that_is_not_in_nanoseconds_is_refused_with_its_likely_unit(expire_time, unit):
    text = text_of({**ORDER, "time_in_force": "gtd", "expire_time": expire_time})
    with pytest.raises(
        WrongUsageError, match=f"line 1: expire_time: {expire_time} looks like {unit}; write nanoseconds"
    ):
        order_file(text)


def test_field_names_of_another_exchange_are_translated_to_raftbooks_names():
    text = '{"symbol": "ACME", "side": "BUY", "type": "LIMIT", "timeInForce": "GTC", "quantity": "1", "price": "2"}'
    (command,) = order_file(text).commands()
    assert {name: str(value) for name, value in command.document.items()}.keys() >= {
        "op",
        "order_type",
        "time_in_force",
    }
    assert command.document["op"] == "new"


def test_the_file_of_lost_answers_is_locked_against_concurrent_saves(tmp_path, monkeypatch):
    monkeypatch.setattr(bulk_submission, "LOCK_WAIT_S", 0.0)
    lost = LostAnswers(tmp_path / "lost.json")
    lost.lose(7, "a")
    with bulk_submission._locked(tmp_path / "lost.lock"), pytest.raises(OSError, match=r"locked.*lost\.lock"):
        lost.save()
    lost.save()
    assert LostAnswers(tmp_path / "lost.json").take(7) == "a"
