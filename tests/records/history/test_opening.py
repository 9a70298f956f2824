"""A history's file that cannot be opened is not damaged: the process reports why, keeps the file, and tries again."""

import os
import re
import resource
import sqlite3
from contextlib import ExitStack, closing, contextmanager, suppress
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from raftbook.basics.file_names import HISTORY_NAME
from raftbook.records.history.worker.messages import (
    Answered,
    Ask,
    Confirmed,
    Fault,
    FileEnd,
    Frames,
    Settings,
    decode_from_history,
    frame,
)
from raftbook.records.history.worker.process import HistoryProcess
from tests.records.history.counted import TRADES, filled, terms, told

pytestmark = pytest.mark.usefixtures("tiny_blocks")

NOBODY = 65_534


@contextmanager
def locked(path):
    with closing(sqlite3.connect(path, isolation_level=None)) as other:
        other.executescript("PRAGMA locking_mode=EXCLUSIVE; BEGIN EXCLUSIVE")
        yield


@contextmanager
def without_permission(path, mode):
    with ExitStack() as stack:
        # SQLite gives its files -wal and -shm the mode of the database.
        stack.callback(lambda: [one.chmod(0o600) for one in path.parent.glob(f"{path.name}*")])
        path.chmod(mode)
        if os.geteuid() == 0:  # Root may open any file.
            path.parent.chmod(0o777)
            stack.callback(os.seteuid, 0)
            os.seteuid(NOBODY)
        yield


@contextmanager
def few_descriptors(_path, spare):
    with ExitStack() as stack:
        limits, taken = resource.getrlimit(resource.RLIMIT_NOFILE), []
        stack.callback(resource.setrlimit, resource.RLIMIT_NOFILE, limits)
        resource.setrlimit(resource.RLIMIT_NOFILE, (min(1_024, limits[0]), limits[1]))
        stack.callback(lambda: [os.close(one) for one in taken])
        with suppress(OSError):
            while True:
                taken.append(os.open(os.devnull, os.O_RDONLY))
        for _ in range(spare):
            os.close(taken.pop())
        yield


OBSTACLES = {
    "locked": locked,
    "unreadable": partial(without_permission, mode=0),
    "read-only": partial(without_permission, mode=0o444),
    **{f"{spare} descriptors": partial(few_descriptors, spare=spare) for spare in range(5)},
}


@pytest.fixture
def folder():
    """A folder that any user can reach, unlike `tmp_path`."""
    with TemporaryDirectory() as name:
        yield Path(name)


@pytest.mark.parametrize("obstacle", OBSTACLES)
def test_an_error_in_opening_is_no_damage(folder, monkeypatch, obstacle):
    monkeypatch.setattr("raftbook.records.history.sqlite_file._BUSY_MS", 1)
    path, heard, now = folder / HISTORY_NAME, [], 1_000.0
    filled(path, 30).close()
    file_id = path.stat().st_ino

    def hear(data):
        heard.extend(map(decode_from_history, Frames().feed(data)))
        if isinstance(heard[-1], FileEnd):
            process.receive(frame(Confirmed(heard[-1])))

    def work():
        nonlocal now
        for _ in range(200):
            now += 0.1
            process.run_slice()
        return {type(one) for one in heard}

    settings = Settings(str(folder), False, 1 << 24, 0, 0)
    with closing(HistoryProcess(hear, settings, terms(), lambda: now)) as process:
        process.receive(frame(told(30, 30)) + frame(Ask(1, TRADES)))
        with OBSTACLES[obstacle](path):
            kinds = work()
        assert Fault in kinds
        process.receive(frame(Ask(2, TRADES)))
        assert Answered in work()
    assert not [one for one in heard if re.search("damaged|a read has failed", repr(one))]
    assert (path.stat().st_ino, [*folder.glob("damaged-*")]) == (file_id, [])
