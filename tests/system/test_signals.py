"""SIGTERM ends a command, also as process 1 of a container."""

import os
import signal
import subprocess
import sys
from pathlib import Path
from subprocess import PIPE

import pytest

from tests.system.raftbook_command import command_of, environment
from tests.system.system_cluster import DEADLINE_S
from tests.tiers import needs_linux

pytestmark = pytest.mark.system

AS_FIRST = ["unshare", "--map-root-user", "--pid", "--fork", "--kill-child"]
PIPES = {"stdin": PIPE, "stdout": PIPE, "stderr": PIPE, "bufsize": 0}
TICK = b'{"op":"tick"}\n'


def test_sigterm_ends_a_command_without_its_own_handler_even_as_pid_1():
    needs_linux("namespaces")
    if subprocess.run([*AS_FIRST, "true"], check=False).returncode:
        pytest.skip("this machine allows no namespaces")
    with subprocess.Popen([*AS_FIRST, sys.executable, "-m", "raftbook", "match"], **PIPES) as process:
        process.stdin.write(TICK)
        assert process.stdout.readline()
        os.kill(int(Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text()), signal.SIGTERM)
        assert process.wait(DEADLINE_S) == 143


async def test_sigterm_during_a_file_submission_prints_the_line_to_resume_from(make_cluster, tmp_path):
    cluster, file = make_cluster(), tmp_path / "orders.csv"
    url = cluster.url(await cluster.start_and_elect())
    file.write_text("symbol,side,quantity,price\n" + "ACME,buy,1,1\n" * 20_000)
    command = command_of("submit", "--file", str(file), "--url", url)
    with subprocess.Popen(command, env=environment(), **PIPES) as process:  # noqa: ASYNC220
        assert process.stdout.readline()
        process.terminate()  # It cannot have finished: its reports do not fit into the pipe.
        _, told = process.communicate(timeout=DEADLINE_S)
    assert process.returncode == 143
    assert b"--from-line" in told
