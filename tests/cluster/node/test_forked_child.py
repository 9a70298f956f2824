"""Work on the state in a forked child."""

import asyncio
import gc
import os
import signal
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path

import pytest

from raftbook.cluster.node.forked_child import computed_by_child
from raftbook.errors import NotReadyError, StorageError
from raftbook.extras.local_cluster.local_cluster import PROJECT_FOLDER
from tests.tiers import needs_linux


def descriptors() -> list[Path]:
    return sorted(Path("/dev/fd").iterdir())


async def test_a_child_sees_the_state_at_the_fork_while_the_event_loop_keeps_running(tmp_path):
    state, changed = bytearray(b"at the fork"), tmp_path / "changed"

    def compute() -> bytes:
        while not changed.exists():
            time.sleep(0.001)
        return bytes(state)

    computing = asyncio.create_task(computed_by_child(compute))
    await asyncio.sleep(0)
    state[:] = b"changed"
    changed.touch()
    assert await computing == b"at the fork"


@pytest.mark.parametrize("is_cancelled", [False, True])
async def test_a_child_that_times_out_is_killed_and_leaves_no_zombie(monkeypatch, is_cancelled):
    forked, fork = [], os.fork

    def remember() -> int:
        forked.append(fork())
        return forked[-1]

    monkeypatch.setattr(os, "fork", remember)
    monkeypatch.setattr("raftbook.cluster.node.forked_child._LONGEST_SILENCE_S", 0.1)
    computing = asyncio.create_task(computed_by_child(lambda: time.sleep(60) or b""))
    if is_cancelled:
        await asyncio.sleep(0)
        while computing.cancel():  # noqa: ASYNC110 (it is cancelled again wherever it waits)
            await asyncio.sleep(0)
    else:
        with pytest.raises(NotReadyError, match="does not go on"):
            await computing
    (pid,) = forked
    async with asyncio.timeout(20):
        with suppress(ProcessLookupError):
            while True:
                os.kill(pid, 0)
                await asyncio.sleep(0.002)


async def test_a_child_has_garbage_collection_disabled_from_the_fork(monkeypatch):
    collects_at_fork, fork = [], os.fork
    monkeypatch.setattr(os, "fork", lambda: collects_at_fork.append(gc.isenabled()) or fork())
    assert await computed_by_child(lambda: str(gc.isenabled()).encode()) == b"False"
    assert (collects_at_fork, gc.isenabled()) == ([False], True)


async def test_a_failed_child_reports_its_error_without_secrets(capfd):
    def fail() -> bytes:
        raise ValueError("no such state: /v1/stream?token=hunter2")

    with pytest.raises(NotReadyError, match=r"exit code 1: ValueError: no such state: /v1/stream\?token=…$"):
        await computed_by_child(fail)
    assert "ValueError: no such state: /v1/stream?token=…\n" in capfd.readouterr().err


@pytest.mark.parametrize("ending", [signal.SIGTERM, signal.SIGINT])
async def test_a_child_ignores_termination_signals_meant_for_the_node(capfd, ending):
    def compute() -> bytes:
        os.kill(os.getpid(), ending)
        return b"went on"

    loop = asyncio.get_running_loop()
    loop.add_signal_handler(ending, lambda: None)  # As the node does; the child has the handler from it.
    try:
        assert await computed_by_child(compute) == b"went on"
    finally:
        loop.remove_signal_handler(ending)
    assert capfd.readouterr().err == ""


async def test_forking_a_child_leaks_no_file_descriptor(monkeypatch):
    gc.collect()  # What an earlier test left may be closed by it.
    open_before = descriptors()
    assert await computed_by_child(lambda: b"x") == b"x"

    def refuse() -> int:
        raise BlockingIOError("no more processes")

    monkeypatch.setattr(os, "fork", refuse)
    with pytest.raises(StorageError, match="no more processes"):
        await computed_by_child(lambda: b"x")
    assert descriptors() == open_before


async def test_the_oom_killer_prefers_a_child_to_its_parent():
    needs_linux("oom_score_adj")
    assert await computed_by_child(Path("/proc/self/oom_score_adj").read_bytes) == b"1000\n"


@pytest.mark.parametrize(("kills", "words"), [(0, "by signal 9"), (2, "lack of memory"), (None, "lack of memory")])
async def test_the_error_for_a_killed_child_says_that_it_was_killed(monkeypatch, kills, words):
    monkeypatch.setattr("raftbook.basics.child_processes._kills_for_memory", lambda: kills)
    with pytest.raises(NotReadyError, match=words):
        await computed_by_child(lambda: os.kill(os.getpid(), signal.SIGKILL))


NODE = """
import os, sys
from raftbook.cluster.node.forked_child import fork_child

def wait():
    os.write(1, b"waits\\n")
    os.read(0, 1)

def work():
    wait()
    os.write(1, b"writes into the folder\\n")

if sys.argv[1] == "before it begins":
    os.register_at_fork(after_in_child=wait)
os.waitpid(fork_child(work), 0)
"""


@pytest.mark.parametrize("when", ["before it begins", "while it works"])
def test_a_forked_child_dies_when_its_parent_is_killed(when):
    needs_linux("PR_SET_PDEATHSIG")
    command = [sys.executable, "-c", NODE, when]
    with subprocess.Popen(command, cwd=PROJECT_FOLDER, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as node:
        assert node.stdout.readline() == b"waits\n"
        node.kill()
        node.wait()
        node.stdin.close()
        assert node.stdout.read() == b""
