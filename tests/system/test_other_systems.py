"""The needs of macOS, as far as Linux can show them."""

import json
import os
import subprocess
from contextlib import closing
from pathlib import Path

import pytest

from raftbook.basics.file_names import HISTORY_NAME
from raftbook.extras.local_cluster.local_cluster import PROJECT_FOLDER
from raftbook.extras.sandbox.handle import Sandbox
from raftbook.records.history.store import Store
from tests.system.raftbook_command import command_of, environment

pytestmark = pytest.mark.system

ONLY_LINUX = """
import fcntl, os, select, socket
for module, names in {
    os: ("fdatasync", "posix_fallocate", "posix_fadvise", "sched_getaffinity", "sched_setaffinity", "splice",
         "copy_file_range", "memfd_create", "pidfd_open", "eventfd", "getrandom", "sched_setscheduler", "O_TMPFILE"),
    select: ("epoll",),
    socket: ("SOCK_CLOEXEC", "SOCK_NONBLOCK", "TCP_USER_TIMEOUT", "SO_PEERCRED"),
}.items():
    for name in names:
        if hasattr(module, name):
            delattr(module, name)
fcntl.F_FULLFSYNC = 51
open(os.path.join(os.path.dirname(__file__), f"ran-{os.getpid()}"), "w").close()
"""
"""Python runs it in each of its processes, before anything else."""


@pytest.mark.long
def test_the_demo_runs_without_linux_only_features(tmp_path: Path):
    """Three nodes trade, the leader is killed twice, and all logs are compared."""
    (tmp_path / "sitecustomize.py").write_text(ONLY_LINUX)
    paths = os.pathsep.join([str(tmp_path), str(PROJECT_FOLDER)])
    command = command_of("demo", "--seconds", "3", "--rate", "200", "--output", "json")

    ended = subprocess.run(
        command, env={**environment(), "PYTHONPATH": paths}, capture_output=True, text=True, timeout=150, check=False
    )

    assert ended.returncode == 0, ended.stderr
    assert json.loads(ended.stdout)["failovers"] == 2
    assert len(list(tmp_path.glob("ran-*"))) >= 4, "the nodes and the demo itself"


def test_the_history_database_enables_fullfsync(tmp_path):
    with closing(Store(tmp_path / HISTORY_NAME, is_durable=True)) as store:
        assert store.file.pragma("fullfsync") == 1


def test_the_sandbox_node_opens_sqlite_in_its_own_process_and_closes_it_on_reset(tmp_path, monkeypatch):
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    with Sandbox() as sandbox:
        for _ in range(3):
            sandbox.reset()
            assert not sandbox.client().fills(account="bot")
        node = int(next(tmp_path.glob("*/data/n1/lock")).read_text())
        files = {Path(os.path.realpath(link)).name for link in Path(f"/proc/{node}/fd").iterdir()}
    assert HISTORY_NAME in files
    assert f"{HISTORY_NAME} (deleted)" not in files
