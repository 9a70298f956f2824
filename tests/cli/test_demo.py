"""`raftbook demo` with real nodes. tests/extras/local_cluster shows that its check finds what is wrong."""

import errno
import gzip
import itertools
import json
import os
import pty
import shlex
import signal
import subprocess
import sys
import tempfile
import time
import urllib.request
from contextlib import contextmanager
from http.client import HTTPException
from pathlib import Path

import pytest

from cli.extras.demo.command import temporary_folder
from cli.extras.demo.partition import Partition
from raftbook.client import connect
from raftbook.errors import ConfigError
from raftbook.extras.local_cluster.local_cluster import NodeFailedError
from tests.cli.command_line import PROJECT_ROOT, environment


@pytest.fixture
def demo(tmp_path):
    """Starts `raftbook demo ARGUMENTS…` with a folder for temporary files of its own."""

    @contextmanager
    def start(*arguments):
        with subprocess.Popen(
            # Whoever starts the tests in the background has SIGINT ignored, and the command would ignore it as well.
            ["env", "--default-signal=INT", sys.executable, "-m", "cli", "demo", *arguments],
            cwd=PROJECT_ROOT,
            env=environment(TMPDIR=str(tmp_path)),
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
        ) as process:
            try:
                yield process
            finally:
                process.terminate()  # After a failure, a kept market would run for ever and disturb all other tests.

    return start


def has_title(page):
    """False while its node is down."""
    try:
        with urllib.request.urlopen(page, timeout=10) as answer:
            return b"<title>" in answer.read()
    except OSError, HTTPException:
        return False


def children_of(process_id):
    """The process ids of the nodes that a demo runs."""
    return [int(child) for child in Path(f"/proc/{process_id}/task/{process_id}/children").read_text().split()]


def runs(process_id):
    try:
        os.kill(process_id, 0)
    except ProcessLookupError:
        return False
    return True


class TestTemporaryFolder:
    """What a run leaves behind in the folder for temporary files."""

    @pytest.fixture(autouse=True)
    def _temporary(self, tmp_path, monkeypatch):
        monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))

    def leave(self, error, size_bytes):
        with temporary_folder() as folder:
            if size_bytes:
                (folder / "n1.log").write_bytes(bytes(size_bytes))
            raise error

    def test_the_folder_is_kept_after_a_failure_and_its_path_is_printed(self, tmp_path, capsys):
        with pytest.raises(NodeFailedError):
            self.leave(NodeFailedError("it ended"), 3_000_000)
        (folder,) = tmp_path.iterdir()
        assert f"are kept in {folder} (3 MB) to find the cause" in capsys.readouterr().err

    @pytest.mark.parametrize(
        ("error", "size_bytes"),
        [
            (ConfigError("no such file"), 0),
            (KeyboardInterrupt(), 9),
            (BrokenPipeError(errno.EPIPE, "Broken pipe"), 9),
            (OSError(errno.EIO, "Input/output error"), 9),
        ],
        ids=["refused", "Ctrl-C", "closed pipe", "closed terminal"],
    )
    def test_the_folder_is_removed_after_an_interrupt_or_a_configuration_error(
        self, tmp_path, capsys, error, size_bytes
    ):
        with pytest.raises(type(error)):
            self.leave(error, size_bytes)
        assert list(tmp_path.iterdir()) == []
        assert capsys.readouterr().err == ""


@pytest.mark.parametrize(
    ("seen", "problem"),
    [
        ({"answer": "definite"}, "not pending"),
        ({"trades": 0}, "did not trade"),
        ({"accepted_at_index": None}, "not accepted after"),
        ({"accepted_at_index": 40}, "not accepted after"),
    ],
)
def test_an_unexpected_outcome_of_the_partition_is_reported_as_a_problem(seen, problem):
    good = Partition("n1", "n2", 3.0, "pending", trades=1, healed_at_index=40, accepted_at_index=41)
    (found,) = good._replace(**seen).problems
    assert problem in found


@pytest.mark.system
class TestWithRealNodes:
    def test_no_order_is_lost_or_duplicated_while_leaders_are_cut_off_and_killed(self, demo, tmp_path):
        with demo("--seconds", "6", "--kill-leader-every", "2", "--rate", "300") as process:
            stdout, stderr = process.communicate(timeout=150)
        assert process.returncode == 0, stderr
        outcome = json.loads(stdout)
        assert outcome["ok"] is True
        assert stderr.endswith(" demo --keep\n")
        assert outcome["failovers"] >= 2
        assert (outcome["lost"], outcome["duplicated"]) == (0, 0)
        assert len(outcome["digests"]) == 3
        assert len(set(outcome["digests"].values())) == 1
        assert outcome["orders"] > 0
        assert outcome["trades"] > 0
        assert 0 < outcome["longest_gap_s"] < outcome["elapsed_s"]
        partition, books = outcome["partition"], outcome["books"]
        assert partition["cut_off"] != partition["successor"]
        assert partition["answer"] == "pending"
        assert 0 < partition["trades"] < outcome["trades"]
        assert partition["healed_at_index"] < partition["accepted_at_index"]
        assert books == dict.fromkeys(("n1", "n2", "n3", "instance"), books["n1"])
        assert books["n1"]["bids"]
        assert list(tmp_path.iterdir()) == [], "the temporary folder is gone"

    @pytest.mark.long
    def test_a_recorded_market_replays_with_the_expected_trades_despite_failovers(
        self, demo, tmp_path, order_flow_data
    ):
        head = tmp_path / "AMZN_head.csv"
        with gzip.open(order_flow_data / "AMZN_flow_5.csv.gz", "rt") as file:
            lines = list(itertools.islice(file, 8_001))
        head.write_text("".join(lines))
        with demo("--data", str(head), "--kill-leader-every", "1") as process:
            stdout, stderr = process.communicate(timeout=150)
        assert process.returncode == 0, stderr
        outcome = json.loads(stdout)
        assert outcome["commands"] == 8_000
        assert outcome["refused"] == 0
        assert outcome["trades"] == sum(line.split(",")[1] == "ioc" for line in lines)
        assert outcome["failovers"] >= 2

    def test_with_the_keep_option_the_demo_prints_its_urls_and_runs_until_ctrl_c(self, demo, tmp_path):
        with demo("--keep", "--kill-leader-every", "1") as process:
            pages = json.loads(process.stdout.readline())["pages"]
            assert list(pages) == ["n1", "n2", "n3"]
            deadline = time.monotonic() + 60
            for page in pages.values():
                while not has_title(page):
                    assert time.monotonic() < deadline, f"no page at {page}"
                    time.sleep(0.1)
            with connect(",".join(pages.values())) as client:
                deadline = time.monotonic() + 60
                while client.cluster()["nodes"][0]["term"] < 3 or not client.trades("ACME"):
                    assert time.monotonic() < deadline, "leaders are killed, and the market goes on"
                    time.sleep(0.2)
            process.send_signal(signal.SIGINT)
            stdout, stderr = process.communicate(timeout=60)
        assert process.returncode == 130
        assert (stdout, stderr) == ("", "")
        assert list(tmp_path.iterdir()) == []

    def test_the_printed_curl_command_starts_a_partition_and_ctrl_c_still_works(self, demo, tmp_path):
        with demo("--keep", "-o", "table") as process:
            _, url, _, body = shlex.split(next(line for line in process.stdout if "curl" in line))
            with urllib.request.urlopen(url, body.encode(), timeout=60) as answer:
                assert json.load(answer)["cut_off"] in ("n1", "n2", "n3")
            nodes = children_of(process.pid)
            process.send_signal(signal.SIGINT)
            _, stderr = process.communicate(timeout=60)
        assert (process.returncode, stderr) == (130, "")
        assert [runs(node) for node in nodes] == [False] * 3
        assert list(tmp_path.iterdir()) == []

    def test_closing_the_terminal_stops_all_nodes_and_removes_their_files(self, tmp_path):
        process_id, terminal = pty.fork()
        if process_id == 0:
            os.chdir(PROJECT_ROOT)
            os.execve(sys.executable, [sys.executable, "-m", "cli", "demo"], environment(TMPDIR=str(tmp_path)))
        shown = b""
        while b"trading" not in shown:
            shown += os.read(terminal, 65_536)
        nodes = children_of(process_id)
        assert len(nodes) == 4  # Three nodes and the instance.
        os.close(terminal)
        os.waitpid(process_id, 0)
        assert [node for node in nodes if runs(node)] == []
        assert list(tmp_path.iterdir()) == []

    @pytest.mark.parametrize(("ending", "exit_code"), [(signal.SIGINT, 130), (signal.SIGTERM, 143)])
    def test_a_signal_stops_the_demo_and_all_its_nodes(self, demo, tmp_path, ending, exit_code):
        with demo() as process:
            deadline = time.monotonic() + 60
            while "trading" not in (line := process.stderr.readline()):
                assert line, "it ended by itself"
                assert time.monotonic() < deadline
            nodes = children_of(process.pid)
            assert len(nodes) == 4  # Three nodes and the instance.
            process.send_signal(ending)
            stdout, stderr = process.communicate(timeout=60)
        assert process.returncode == exit_code
        assert stdout == ""
        assert "Traceback" not in stderr
        assert [node for node in nodes if runs(node)] == []
        assert list(tmp_path.iterdir()) == []
