"""`raftbook log …`: what a user sees of a node's folder, whatever state it is in."""

import json
import os
import pty
import re
import shutil
import subprocess
import sys

import pytest

from cli.commands.log import ENTRY_HEADER, entry_line
from cli.display.render import event_line
from raftbook.cluster.offline import Audit, StoredNode, entry_to_json, events_to_json
from raftbook.extras.local_cluster.log_check import with_commands
from raftbook.formats.json import book_to_json
from raftbook.vocabulary import encode_command
from raftbook.vocabulary.commands import AddAsset, Deposit, RaiseLevel, Tick
from raftbook.vocabulary.stamps import Stamp, Stamped
from raftbook.vocabulary.types import Number, Side
from tests.cli.command_line import PROJECT_ROOT, environment
from tests.cluster.offline.written_node import ACME, NO_OP, ORIGIN, START_TIME, STEP_NS, WrittenNode, fingerprint, order
from tests.engine.stamp_flow import REFUSAL
from tests.support.sample_sessions import ONE_OF_EACH

pytestmark = [pytest.mark.system, pytest.mark.xdist_group("log commands")]


@pytest.fixture(scope="module")
def trading(tmp_path_factory):
    """Entries 1 to 30 of n1, alone in its data_dir, with snapshots at 12 and 22 and a whole log."""
    node = WrittenNode(tmp_path_factory.mktemp("trading") / "data" / "n1", segment_size_bytes=2_000)
    node.append(NO_OP)
    node.enter(ACME)
    node.enter_orders(10)
    node.snapshot()
    node.enter_orders(10)
    node.snapshot()
    node.enter_orders(4)
    node.enter(order("a1"), order("a2", Side.SELL), b"no command")
    node.enter(Tick())
    node.enter()
    node.append(NO_OP)
    yield node
    node.close()


@pytest.fixture(scope="module")
def paid(tmp_path_factory):
    """Entries 1 to 4 of n1, alone in its data_dir: bob sells alice two shares."""
    node = WrittenNode(tmp_path_factory.mktemp("paid") / "data" / "n1")
    backed = ACME._replace(base_asset="SHARE", quote_asset="USD", taker_fee=Number(3, 1))
    node.enter(RaiseLevel(3), AddAsset("USD", 2), AddAsset("SHARE", 0), backed)
    node.enter(Deposit("alice", "USD", Number(1_000, 0), "d1"), Deposit("bob", "SHARE", Number(9, 0), "d1"))
    node.enter(order("s1", Side.SELL, 100, 2)._replace(account="bob"))
    node.enter(order("b1", Side.BUY, 100, 2))
    yield node
    node.close()


@pytest.fixture
def copied(trading, tmp_path):
    """A folder that a test may damage."""
    return shutil.copytree(trading.folder, tmp_path / "n1")


@pytest.fixture(autouse=True)
def unchanged(trading):
    before = fingerprint(trading.folder)
    yield
    assert fingerprint(trading.folder) == before


def book_at_end(node):
    exchange = node.state.exchange
    bids, asks = exchange.depth("ACME")
    return json.loads(json.dumps(book_to_json("ACME", node.state.index, bids, asks, exchange.instruments["ACME"])))


def test_a_log_with_stamped_commands_is_dumped_and_replay_omits_the_duplicates(tmp_path):
    node = WrittenNode(tmp_path / "n1")
    first = Stamped(Stamp(7, 1, 0, 6 * 10**18), encode_command(ACME))
    node.enter(RaiseLevel(8), first, first, Stamped(first.stamp._replace(number=2), REFUSAL))
    node.close()
    with StoredNode.open(node.folder) as stored:
        [(entry, executions)] = stored.replay()
    _, listed, _, refused = entry_to_json(entry)["commands"]
    assert (listed["stamp"], listed["command"]["op"]) == (first.stamp.text(), "add_instrument")
    assert refused["command"] == {"op": "refused", "code": "forbidden", "detail": "not for bob"}
    assert "2 add_instrument, 1 refused" in entry_line(entry)
    assert [command for command, _ in with_commands(entry, executions)] == [RaiseLevel(8), ACME]


def test_a_log_with_sessions_is_dumped_replayed_and_audited(tmp_path):
    node = WrittenNode(tmp_path / "n1")
    node.enter(RaiseLevel(4), ACME, *ONE_OF_EACH[:2])
    node.snapshot()
    node.enter(*ONE_OF_EACH[2:], ONE_OF_EACH[1])
    node.close()
    with StoredNode.open(node.folder) as stored:
        first, _ = stored.entries()
        assert entry_to_json(first)["commands"][3]["command"] == {
            "op": "session_request",
            "session_id": 1,
            "connection": 1,
            "next_incoming": 3,
            "command": {"op": "cancel_all", "account": "alice"},
            "name": "q1",
        }
        assert "1 session_logon, 1 session_request" in entry_line(first)
        replay = stored.replay()
        audit = Audit(replay.state.exchange)
        [(_, executions)] = replay
    _, mark, *_, stale = map(event_line, events_to_json(executions, replay.state.exchange.instruments))
    assert mark == "#2 session changed 1 (trading, alice@desk2), connection 1 at n1.1, next incoming 4, reports from 2"
    assert stale.startswith("#2 session rejected")
    assert "stale_connection" in stale
    assert (audit.follow(executions), audit.problems) == ([], [])
    assert (replay.begin_index, replay.state.state_digest()) == (1, node.state_digests[2])


class TestDump:
    def test_dump_prints_one_json_line_per_entry(self, raftbook, trading):
        finished = raftbook("log", "dump", "--data-dir", str(trading.folder))
        assert finished.exit_code == 0
        lines = finished.json_lines
        assert [line["log_index"] for line in lines] == list(range(1, 31))
        assert [line["kind"] for line in lines[-4:]] == ["commands", "tick", "empty", "no_op"]
        assert lines[0] == {"log_index": 1, "term": 1, "kind": "no_op", "size_bytes": 1, "commands": []}
        first, _, malformed = lines[26]["commands"]
        assert (first["origin"], first["origin_sequence"]) == (ORIGIN, 26)
        assert first["command"] == {
            "op": "new",
            "symbol": "ACME",
            "account": "alice",
            "client_order_id": "a1",
            "side": "buy",
            "order_type": "limit",
            "time_in_force": "gtc",
            "price": "100",
            "quantity": "5",
        }
        assert list(malformed["command"]) == ["detail"]
        assert lines[26]["timestamp"] == START_TIME + 27 * STEP_NS

    def test_dumped_commands_piped_into_match_give_the_same_book(self, raftbook, trading):
        """What was ordered, executed once more by an engine of its own, gives the same book."""
        dumped = raftbook("log", "dump", "--data-dir", str(trading.folder), "--to", "26").json_lines
        commands = [{**one["command"], "timestamp": line["timestamp"]} for line in dumped for one in line["commands"]]
        matched = raftbook("match", "--book", input="".join(json.dumps(command) + "\n" for command in commands))
        replayed = raftbook("log", "replay", "--data-dir", str(trading.folder), "--to", "26", "--book", "ACME").json
        book = matched.json_lines[-1]
        assert (book["bids"], book["asks"]) == (replayed["book"]["bids"], replayed["book"]["asks"])
        assert book["bids"] or book["asks"]

    def test_from_and_to_select_a_range_of_entries(self, raftbook, trading):
        finished = raftbook("log", "dump", "--data-dir", str(trading.folder), "--from", "4", "--to", "6")
        assert [line["log_index"] for line in finished.json_lines] == [4, 5, 6]

    def test_table_output_has_one_row_per_entry(self, raftbook, trading):
        finished = raftbook("log", "dump", "--data-dir", str(trading.folder), "-o", "table")
        header, *lines = finished.stdout.splitlines()
        assert header == ENTRY_HEADER
        with StoredNode.open(trading.folder) as node:
            assert lines == [entry_line(entry) for entry in node.entries()]
        assert lines[26].split()[:2] == ["27", "1"]
        assert lines[26].endswith(f"2 new, 1 malformed; {ORIGIN}/26-28")
        assert "2023-11-14 22:13:47.000000" in lines[26]

    def test_dump_warns_that_the_last_entries_may_not_be_committed(self, raftbook, trading):
        finished = raftbook("log", "dump", "--data-dir", str(trading.folder), "--from", "30")
        assert "the log ends with entry 30; the folder does not show whether the entries after 22" in finished.stderr
        assert "`raftbook cluster status`" in finished.stderr

    @pytest.mark.parametrize(
        ("options", "exit_code", "sentence"),
        [
            (("--from", "31"), 1, "holds entries 1 to 30, not 31 to 30; ask for entries in that range"),
            (("--to", "31"), 1, "holds entries 1 to 30, not 1 to 31"),
            (("--from", "9", "--to", "8"), 2, "--from 9 is greater than --to 8"),
            (("--from", "0"), 2, "expected a whole number of 1 or more"),
            (("--to", "x"), 2, "expected a whole number of 1 or more"),
        ],
    )
    def test_an_invalid_or_unavailable_range_is_refused(self, raftbook, trading, options, exit_code, sentence):
        finished = raftbook("log", "dump", "--data-dir", str(trading.folder), *options)
        assert (finished.exit_code, finished.stdout) == (exit_code, "")
        assert sentence in finished.stderr

    @pytest.mark.parametrize("limit", [(), ("--to", "30")])
    def test_a_damaged_log_is_dumped_up_to_the_damage_and_exits_with_1(self, raftbook, copied, limit):
        path = sorted(copied.glob("log-*"))[1]
        data = bytearray(path.read_bytes())
        data[len(data) // 2] ^= 1
        path.write_bytes(bytes(data))
        finished = raftbook("log", "dump", "--data-dir", str(copied), *limit)
        indexes = [line["log_index"] for line in finished.json_lines]
        assert indexes == list(range(1, len(indexes) + 1))
        assert 0 < len(indexes) < 30
        assert finished.exit_code == 1
        assert f"{path} is damaged at byte " in finished.stderr
        assert "raftbook node rebuild --config FILE --id n1" in finished.stderr
        beyond = raftbook("log", "dump", "--data-dir", str(copied), "--from", "30")
        assert (beyond.exit_code, beyond.stdout) == (1, "")
        assert "is damaged at byte" in beyond.stderr

    def test_dump_stops_without_a_traceback_when_its_pipe_is_closed(self, trading):
        command = [sys.executable, "-m", "cli", "log", "dump", "--data-dir", str(trading.folder)]
        shell = f"{' '.join(command)} | head -n 1"
        finished = subprocess.run(
            ["/bin/bash", "-c", shell], cwd=PROJECT_ROOT, env=environment(), capture_output=True, text=True, check=False
        )
        assert json.loads(finished.stdout)["log_index"] == 1
        assert "Traceback" not in finished.stderr


class TestReplay:
    def test_replay_prints_the_state_after_the_last_entry(self, raftbook, trading):
        finished = raftbook("log", "replay", "--data-dir", str(trading.folder), "--book", "ACME")
        assert finished.exit_code == 0
        state = finished.json
        assert (state["log_index"], state["digest"]) == (30, trading.digests[30])
        assert state["state_digest"] == trading.state_digests[30]
        assert state["timestamp"] == START_TIME + 29 * STEP_NS
        assert (state["cluster"], state["node"], state["replayed_from"]) == ("local-3", "n1", 22)
        assert (state["rebuildable"], state["last_index"], state["known_committed_index"]) == ([[0, 30]], 30, 22)
        exchange = trading.state.exchange
        assert (state["orders"], state["trades"]) == (len(exchange.orders()), exchange.writer.last_trade_id)
        assert state["book"] == book_at_end(trading)
        assert "the log ends with entry 30" in finished.stderr

    @pytest.mark.parametrize("index", [0, 1, 12, 13, 22])
    def test_replay_can_stop_at_a_given_index(self, raftbook, trading, index):
        finished = raftbook("log", "replay", "--data-dir", str(trading.folder), "--to", str(index))
        state = finished.json
        assert (state["log_index"], state["digest"]) == (index, trading.digests[index])
        assert state["state_digest"] == trading.state_digests[index]
        assert "book" not in state
        # A snapshot is of what is committed, and nothing behind it was asked for.
        assert (finished.exit_code, finished.stderr) == (0, "")

    def test_table_output_shows_the_digests_and_the_order_book(self, raftbook, trading):
        options = ("--book", "ACME", "--depth", "1", "-o", "table")
        finished = raftbook("log", "replay", "--data-dir", str(trading.folder.parent), *options)
        assert finished.exit_code == 0
        assert trading.digests[30] in finished.stdout
        assert trading.state_digests[30] in finished.stdout
        assert "ACME at log index 30" in finished.stdout

    def test_the_events_option_prints_the_replayed_events(self, raftbook, trading):
        *events, state = raftbook("log", "replay", "--data-dir", str(trading.folder), "--events").json_lines
        assert state["digest"] == trading.digests[30]
        assert events[0]["event"] == "instrument_added"
        trades = [event["trade_id"] for event in events if event["event"] == "trade"]
        assert trades == list(range(1, state["trades"] + 1))
        # There is a snapshot at 12, in which the events of 12 have happened already.
        options = ("--events", "--from", "12", "--to", "20")
        *part, state = raftbook("log", "replay", "--data-dir", str(trading.folder), *options).json_lines
        assert part == [event for event in events if 12 <= event["log_index"] <= 20]
        assert state["digest"] == trading.digests[20]
        table = raftbook("log", "replay", "--data-dir", str(trading.folder), *options, "-o", "table").stdout
        assert "#12 order accepted ACME" in table

    @pytest.mark.parametrize(
        ("options", "exit_code", "sentence"),
        [
            (("--to", "31"), 1, "the state at 31 cannot be rebuilt from"),
            (("--book", "NIX"), 1, "there is no instrument NIX at index 30; known: ACME"),
            (("--to", "1", "--book", "ACME"), 1, "there is no instrument ACME at index 1; known: none"),
            (("--events", "--from", "31"), 1, "there is no entry 31; the log ends with entry 30"),
            (("--from", "3"), 2, "add --events"),
            (("--events", "--from", "9", "--to", "8"), 2, "--from 9 is greater than --to 8"),
            (("--to", "-1"), 2, "expected a whole number of 0 or more"),
        ],
    )
    def test_invalid_replay_options_fail_with_an_explanation(self, raftbook, trading, options, exit_code, sentence):
        finished = raftbook("log", "replay", "--data-dir", str(trading.folder), *options)
        assert finished.exit_code == exit_code
        assert sentence in finished.stderr
        assert "Traceback" not in finished.stderr

    def test_replay_of_a_compacted_log_names_the_indexes_it_can_rebuild(self, raftbook, tmp_path):
        node = WrittenNode(tmp_path / "n1", segment_size_bytes=1_000)
        node.enter(ACME)
        node.enter_orders(9)
        node.snapshot()
        node.enter_orders(10)
        node.snapshot()
        node.log.compact(20)
        node.enter_orders(5)
        node.close()
        assert raftbook("log", "replay", "--data-dir", str(tmp_path)).json["digest"] == node.digests[25]
        finished = raftbook("log", "replay", "--data-dir", str(tmp_path), "--to", "19")
        assert (finished.exit_code, finished.stdout) == (1, "")
        assert f"the state at 19 cannot be rebuilt from {tmp_path}/n1, only those at 10 and 20 to 25" in finished.stderr
        *events, state = raftbook("log", "replay", "--data-dir", str(tmp_path), "--events").json_lines
        assert {event["log_index"] for event in events} == {21, 22, 23, 24, 25}
        assert state["digest"] == node.digests[25]

    def test_replay_reports_a_damaged_snapshot_and_uses_an_older_snapshot(self, raftbook, copied, trading):
        path = max(copied.glob("snapshot-*"))
        data = bytearray(path.read_bytes())
        data[-1] ^= 1
        path.write_bytes(bytes(data))
        finished = raftbook("log", "replay", "--data-dir", str(copied))
        assert (finished.json["digest"], finished.json["replayed_from"]) == (trading.digests[30], 12)
        assert finished.exit_code == 1
        assert f"{path} is damaged" in finished.stderr

    def test_replay_shows_a_progress_bar_on_a_terminal(self, trading):
        main, terminal = pty.openpty()
        command = [sys.executable, "-m", "cli", "log", "replay", "--data-dir", str(trading.folder), "--to", "21"]
        process = subprocess.Popen(
            command,
            cwd=PROJECT_ROOT,
            env=environment(),
            stdout=subprocess.PIPE,
            stderr=terminal,
            stdin=subprocess.DEVNULL,
        )
        os.close(terminal)
        stdout, _ = process.communicate(timeout=60)
        shown = os.read(main, 1 << 16).decode()
        os.close(main)
        assert json.loads(stdout)["digest"] == trading.digests[21]
        assert "replaying" in shown
        assert "9/9" in shown


class TestAudit:
    def test_audit_reports_the_total_deposits_and_every_balance(self, raftbook, paid):
        finished = raftbook("log", "audit", "--data-dir", str(paid.folder))
        found = finished.json
        assert (found["from"], found["to"], found["digest"]) == (0, 4, paid.digests[4])
        assert [(asset["asset"], asset["deposits"], asset["balances"]) for asset in found["assets"]] == [
            ("USD", "1000.00", "1000.00"),
            ("SHARE", "9", "9"),
        ]
        assert {(one["account"], one["asset"]): one["balance"] for one in found["balances"]} == {
            ("alice", "USD"): "799.40",
            ("alice", "SHARE"): "2",
            ("bob", "USD"): "200.00",
            ("bob", "SHARE"): "7",
            ("fees", "USD"): "0.60",
        }
        assert (found["problems"], finished.exit_code) == ([], 0)

    def test_the_movements_option_lists_each_balance_change_with_its_cause(self, raftbook, paid):
        options = ("--data-dir", str(paid.folder), "--movements", "--account", "alice")
        *movements, found = raftbook("log", "audit", *options).json_lines
        assert [(one["amount"], one["asset"], one["cause"], one.get("trade_id")) for one in movements] == [
            ("1000.00", "USD", "deposit", None),
            ("2", "SHARE", "trade", 1),
            ("-200.00", "USD", "trade", 1),
            ("-0.60", "USD", "fee", 1),
        ]
        assert found["trades"] == 1
        table = raftbook("log", "audit", *options, "-o", "table").stdout
        assert re.search(r"alice +-0\.60 +799\.40 USD +fee 1 of ACME", table)
        assert re.search(r"USD +│ +0\.00 +│ +1000\.00 +│ +0\.00 +│ +1000\.00", table)

    def test_the_account_option_requires_the_movements_option(self, raftbook, paid):
        finished = raftbook("log", "audit", "--data-dir", str(paid.folder), "--account", "alice")
        assert finished.exit_code == 2
        assert "add --movements, or leave out --account" in finished.stderr


class TestStatus:
    def test_status_shows_the_node_its_log_segments_and_its_snapshots(self, raftbook, trading):
        finished = raftbook("log", "status", "--data-dir", str(trading.folder))
        status = finished.json
        assert (status["cluster"], status["node"], status["term"], status["voted_for"]) == ("local-3", "n1", 1, "n1")
        assert (status["first_index"], status["last_index"], status["rebuildable"]) == (1, 30, [[0, 30]])
        files = {path.name: path.stat().st_size for path in trading.folder.iterdir()}
        parts = [*status["segments"], *status["snapshots"]]
        assert {part["name"]: part["size_bytes"] for part in parts}.items() <= files.items()
        assert {part["name"] for part in parts} == {name for name in files if name.startswith(("log-", "snapshot-"))}
        assert (status["damage"], status["problems"], finished.exit_code) == (None, [], 0)

    def test_table_output_shows_the_node_and_its_log_files(self, raftbook, trading):
        finished = raftbook("log", "status", "--data-dir", str(trading.folder), "-o", "table")
        assert "n1 of cluster local-3" in finished.stdout
        assert "log-0000000000000001" in finished.stdout
        assert "sound" in finished.stdout

    def test_status_reports_every_damaged_file_and_exits_with_1(self, raftbook, copied):
        for prefix in ("log", "snapshot"):
            path = min(copied.glob(f"{prefix}-*"))
            data = bytearray(path.read_bytes())
            data[-10] ^= 1
            path.write_bytes(bytes(data))
        finished = raftbook("log", "status", "--data-dir", str(copied))
        assert finished.exit_code == 1
        assert len(finished.json["problems"]) == 2
        for problem in finished.json["problems"]:
            assert problem in finished.stderr
        assert finished.json["damage"]["file"] == str(min(copied.glob("log-*")))
        assert "damaged" in raftbook("log", "status", "--data-dir", str(copied), "-o", "table").stdout


@pytest.mark.parametrize("command", ["dump", "replay", "audit", "status"])
def test_a_missing_data_folder_exits_with_1_and_is_not_created(raftbook, tmp_path, command):
    finished = raftbook("log", command, "--data-dir", str(tmp_path / "nowhere"))
    assert (finished.exit_code, finished.stdout) == (1, "")
    assert f"there is no folder {tmp_path}/nowhere; give the folder of a node" in finished.stderr
    assert not (tmp_path / "nowhere").exists()


def test_a_folder_with_several_nodes_gives_an_error_that_asks_to_choose_a_node(raftbook, copied):
    shutil.copytree(copied, copied.parent / "n2")
    finished = raftbook("log", "dump", "--data-dir", str(copied.parent))
    assert (finished.exit_code, finished.stdout) == (1, "")
    assert f"several nodes (n1, n2); choose one: --data-dir {copied}" in finished.stderr
