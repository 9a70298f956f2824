"""`raftbook` as a process that begins with its imports done: a fork of one that has done nothing else.

The tests start hundreds of nodes and commands, and half a second of a processor each would go into imports. What runs
then is what `python -m cli` runs, in a process, a session and an environment of its own. That it starts from nothing as
well is seen where a test takes the word of a user: the demonstration and the documentation.
"""

import contextlib
import fcntl
import multiprocessing
import multiprocessing.connection
import os
import runpy
import signal
import socket
import subprocess
import sys
import tempfile
import threading
from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace

import msgspec

from raftbook.basics import child_processes
from raftbook.cluster.config import member_settings
from raftbook.cluster.node import history_client
from raftbook.extras.local_cluster import peer_routes
from raftbook.extras.local_cluster.local_cluster import LocalCluster
from raftbook.records.history.worker import process as history_process
from raftbook.serving.process import node as node_process

EVERY_LOG_IS_LARGE = "TEST_EVERY_LOG_IS_LARGE"
"""A node with this variable leaves a snapshot when it stops, however short its log and slow the machine are."""

# Not cli.main itself, which looks at the terminal when it is imported.
_IMPORTED = [
    *(
        "cli.root_group",
        "cli.commands.operating.account",
        "cli.commands.operating.certs",
        "cli.commands.operating.cluster",
        "cli.commands.log",
        "cli.commands.trading.market",
        "cli.extras.files.match",
        "cli.commands.operating.node",
        "cli.commands.trading.orders",
    ),
    *(
        "cli.extras.simulate",
        "cli.commands.trading.watch",
        "cli.extras.bench",
        "cli.extras.demo.command",
        "cli.extras.top.command",
        "cli.display.errors",
    ),
    *("raftbook.serving.process.node", "raftbook.client.client", "raftbook.client.verification", "uvloop"),
    *("anyio._backends._asyncio", "httpcore2", "websockets.asyncio.client", __name__),
]
_FIRST_DESCRIPTOR = 3
"""After the standard ones."""
_CONTEXT = multiprocessing.get_context("forkserver")
_CONTEXT.set_forkserver_preload(_IMPORTED)


def _run(arguments: list[str], folder: str, environment: dict[str, str], stdin: str, stdout: str, stderr: str) -> None:
    """In the new process: become `python -m cli ARGUMENTS…`."""
    os.setsid()
    os.chdir(folder)
    os.environ.clear()
    os.environ.update(environment)
    for descriptor, path, flags in (
        (0, stdin, os.O_RDONLY),
        (1, stdout, os.O_WRONLY | os.O_CREAT | os.O_APPEND),
        (2, stderr, os.O_WRONLY | os.O_CREAT | os.O_APPEND),
    ):
        opened = os.open(path, flags, 0o644)
        os.dup2(opened, descriptor)
        os.close(opened)
    sys.stdin = open(0, closefd=False)  # noqa: SIM115 (that of multiprocessing is closed)
    sys.argv = ["raftbook", *arguments]
    peer_routes.install()
    if EVERY_LOG_IS_LARGE in environment:
        member_settings.STOP_SNAPSHOT_LOG_BYTES = 0
        node_process.SNAPSHOT_S = 600.0
    history_client.subprocess = SimpleNamespace(Popen=ForkedHistory, DEVNULL=None)
    runpy.run_module("cli", run_name="__main__", alter_sys=False)


class ForkedHistory:
    """What a node uses of subprocess.Popen: the process of its history, as a fork that has its imports done as well."""

    def __init__(self, command: tuple[str, ...], *, pass_fds: tuple[int], **_: object) -> None:
        self.pid = os.fork()
        if self.pid == 0:
            try:
                signal.set_wakeup_fd(-1)
                os.dup2(pass_fds[0], _FIRST_DESCRIPTOR)
                os.closerange(_FIRST_DESCRIPTOR + 1, os.sysconf("SC_OPEN_MAX"))
                sys.argv = ["history", str(_FIRST_DESCRIPTOR), *command[-2:]]
                history_process.main()
            finally:
                os._exit(0)

    def kill(self) -> None:
        os.kill(self.pid, signal.SIGKILL)

    def wait(self) -> int:
        return os.waitstatus_to_exitcode(os.waitpid(self.pid, 0)[1])


class _Fork:
    """What the tests use of subprocess.Popen; any thread may ask."""

    def __init__(self, target: Callable[..., None], *arguments: object) -> None:
        self._process = _CONTEXT.Process(target=target, args=arguments)
        self._process.start()
        self._lock = threading.Lock()
        self.pid = self._process.pid

    @property
    def returncode(self) -> int | None:
        return self.poll()

    def poll(self) -> int | None:
        with self._lock:
            return self._process.exitcode

    def wait(self, timeout: float | None = None) -> int:
        multiprocessing.connection.wait([self._process.sentinel], timeout)
        code = self.poll()
        if code is None:
            raise subprocess.TimeoutExpired(f"process {self.pid}", timeout)
        return code

    def send_signal(self, number: int) -> None:
        if self.poll() is None:
            with contextlib.suppress(ProcessLookupError):
                os.kill(self.pid, number)

    def terminate(self) -> None:
        self.send_signal(signal.SIGTERM)

    def kill(self) -> None:
        self.send_signal(signal.SIGKILL)


class PreparedProcess(_Fork):
    def __init__(
        self,
        arguments: list[str],
        *,
        folder: Path,
        environment: dict[str, str],
        stdin: Path,
        stdout: Path,
        stderr: Path,
    ) -> None:
        super().__init__(_run, arguments, str(folder), environment, str(stdin), str(stdout), str(stderr))


class PreparedHistory(_Fork):
    """The history's process of a node that runs inside a test."""

    def __init__(self, command: tuple[str, ...], *, pass_fds: tuple[int], **_: object) -> None:
        with socket.socket(fileno=os.dup(pass_fds[0])) as connection:
            super().__init__(_run_history, connection, command[-2], Path.cwd())


def _run_history(connection: socket.socket, settings: str, folder: Path) -> None:
    os.chdir(folder)
    child_processes._NICENESS = 0  # Beside busy tests, it would hardly get a processor.
    sys.argv = ["history", str(connection.detach()), settings, str(os.getppid())]
    history_process.main()


def prepare_histories() -> None:
    """From now on, nodes inside this process fork their histories. test_history_client.py has real starts."""
    history_client.subprocess = SimpleNamespace(Popen=PreparedHistory, DEVNULL=None)


def run_prepared(
    arguments: list[str],
    *,
    folder: Path,
    environment: dict[str, str],
    text: str,
    timeout_s: float,
) -> subprocess.CompletedProcess[str]:
    """As `subprocess.run` with captured text."""
    with tempfile.TemporaryDirectory() as scratch:
        stdin, stdout, stderr = (Path(scratch) / name for name in ("stdin", "stdout", "stderr"))
        stdin.write_text(text)
        process = PreparedProcess(
            arguments, folder=folder, environment=environment, stdin=stdin, stdout=stdout, stderr=stderr
        )
        try:
            code = process.wait(timeout_s)
        finally:
            process.kill()
        return subprocess.CompletedProcess(arguments, code, stdout.read_text(), stderr.read_text())


DEADLINE_S = 60.0
"""For whatever must happen in the end. Generous, since the machine may be busy; passing it means that it never does."""


class PreparedCluster(LocalCluster):
    """A LocalCluster whose nodes begin with their imports done."""

    module = peer_routes.__name__
    poll_interval_s = 0.05

    def keep_leaders(self) -> None:
        """Before the start: a leader that a busy machine holds up for two seconds is not replaced. A killed one is."""
        patient = {"election_timeout_min_s": 2.0, "election_timeout_max_s": 2.4, "fallback_timeout_s": 4.0}
        self.config = msgspec.structs.replace(self.config, raft=msgspec.structs.replace(self.config.raft, **patient))

    async def start_and_elect(self) -> str:
        """Starts all nodes. Returns the leader when all vote, are connected to each other, and have the instruments."""
        self.start()
        peers = len(self.node_ids) - 1

        def founded_at(statuses):
            if not all(one and one["ready"] and len(one["connected_peers"]) == peers for one in statuses.values()):
                return None
            if sorted(one["role"] for one in statuses.values()) != ["follower"] * peers + ["leader"]:
                return None
            return max(one["applied_index"] for one in statuses.values())  # A leader is ready after the founding.

        awaited = "a leader, and ready followers that are connected to each other"
        await self.wait_for_applied(await self.wait_until(founded_at, deadline_s=DEADLINE_S, awaited=awaited))
        return await self.wait_for_leader(deadline_s=DEADLINE_S)

    async def wait_for_applied(self, index: int, *node_ids: str) -> None:
        def reached(statuses):
            asked = [statuses[node_id] for node_id in node_ids or self.node_ids]
            return all(status is not None and status["applied_index"] >= index for status in asked) or None

        await self.wait_until(reached, deadline_s=DEADLINE_S, awaited=f"index {index} applied")

    def wait_for_history_to_end(self, node_id: str) -> None:
        """Waits for the history's process of a node that is down. It is killed too, but may finish a system call."""
        with contextlib.suppress(FileNotFoundError), (self.data_folder(node_id) / "history" / "lock").open() as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)

    def _spawn(self, arguments: list[str], environment: dict[str, str], log_path: Path):
        if "LD_PRELOAD" in environment:
            # The linker reads it when a program starts, which a fork does not.
            return super()._spawn(arguments, environment, log_path)
        return PreparedProcess(
            arguments,
            folder=self.folder,
            environment=environment,
            stdin=Path(os.devnull),
            stdout=log_path,
            stderr=log_path,
        )
