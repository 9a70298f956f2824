"""A cluster of real node processes on this machine, for demonstrations and fault tests.

    with LocalCluster(folder) as cluster:
        cluster.start()
        leader = await cluster.wait_for_leader(deadline_s=10)
        cluster.kill(leader)                    # SIGKILL
        cluster.start(leader)

Every node has its own folder, log file and copy of the configuration. Closing the cluster ends all its processes.
"""

import asyncio
import contextlib
import os
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Coroutine, Iterable, Iterator, Sequence
from pathlib import Path
from typing import Any, Final, Self

import httpx2
import msgspec

from raftbook.basics.child_processes import module_command, with_import_path
from raftbook.basics.listening import free_ports
from raftbook.basics.systems import END_SIGNALS, on_signal, prepare_to_bind
from raftbook.cluster.config.cluster import (
    ClusterConfig,
    Config,
    Durability,
    HistoryConfig,
    LimitsConfig,
    NodeConfig,
    SecurityConfig,
)
from raftbook.cluster.config.cluster_file import dumps
from raftbook.errors import NoQuorumError, RaftbookError
from raftbook.security.tls import client_context
from raftbook.vocabulary.commands import AddAsset, AddInstrument, Deposit
from raftbook.vocabulary.types import Number

type Statuses = dict[str, dict[str, Any] | None]
"""Each node's status by node id; None if the node does not answer."""

PROJECT_FOLDER: Final = Path(__file__).resolve().parents[3]
STOP_TIMEOUT_S: Final = 20.0
JOIN_DEADLINE_S: Final = 60.0
LONGEST_ROUND_S: Final = 3.0
"""A polling round counts at most this long toward a deadline, so that suspending this process causes no timeout."""
LOG_TAIL_LINES: Final = 12
FOUNDS_AT_ONCE: Final = {"RAFTBOOK_RAFT_FOUNDING_WAIT_S": "0"}
"""Environment that makes nodes form a new cluster at once, without first waiting to hear from an existing one."""

ACME: Final = AddInstrument("ACME", 2, 0, Number(1, 2), Number(1, 0))


def funded_market(accounts: Iterable[str]) -> dict[str, Any]:
    """Returns LocalCluster arguments for an ACME/USD market with fees. Each account gets plenty of both assets."""
    shares = ACME._replace(base_asset=ACME.symbol, quote_asset="USD", maker_fee=Number(5, 2), taker_fee=Number(1, 1))
    return {
        "assets": [AddAsset(ACME.symbol, 0), AddAsset("USD", 4)],
        "instruments": [shares],
        "deposits": [
            Deposit(account, asset, Number(amount, 0), f"{account}-{asset}")
            for account in accounts
            for asset, amount in ((ACME.symbol, 1_000_000), ("USD", 100_000_000))
        ],
    }


class NodeFailedError(RaftbookError):
    """A node's process ended by itself; the message holds the end of its log."""

    code = "node_failed"


def are_free(ports: Iterable[int]) -> bool:
    for port in ports:
        with socket.socket() as probe:
            prepare_to_bind(probe)  # Use the same socket options as a node, so that the result holds for a node too.
            try:
                probe.bind(("127.0.0.1", port))
            except OSError:
                return False
    return True


class LocalCluster:
    """Starts, stops and polls local nodes. `folder` holds their configurations, data folders and log files."""

    module = "cli"
    """The module that each node runs with `python -m`. Clusters with proxied links use peer_routes instead."""
    poll_interval_s = 0.02

    def __init__(
        self,
        folder: Path,
        *,
        node_count: int = 3,
        name: str = "local",
        durability: Durability = Durability.FSYNC,
        assets: Sequence[AddAsset] = (),
        instruments: Sequence[AddInstrument] = (ACME,),
        deposits: Sequence[Deposit] = (),
        limits: LimitsConfig | None = None,
        security: SecurityConfig | None = None,
        ports: Sequence[int] | None = None,
        history: HistoryConfig | None = None,
    ) -> None:
        """`ports` has two ports for each node: for peers and for clients. By default, free ports are chosen."""
        self.folder = folder
        ports = ports or free_ports(2 * node_count)
        self.config = Config(
            cluster=ClusterConfig(name=name, data_dir=str(folder / "data"), durability=durability),
            nodes=tuple(
                NodeConfig(
                    id=f"n{number + 1}",
                    peer_address=f"127.0.0.1:{ports[2 * number]}",
                    api_address=f"127.0.0.1:{ports[2 * number + 1]}",
                )
                for number in range(node_count)
            ),
            assets=tuple(assets),
            instruments=tuple(instruments),
            deposits=tuple(deposits),
            limits=limits or LimitsConfig(),
            history=history or HistoryConfig(),
            security=security or SecurityConfig(),
        )
        self.node_ids = [node.id for node in self.config.nodes]
        self.read_key: str | None = None
        """The API key that `http_client` sends, if the nodes require one."""
        self.node_environments: dict[str, dict[str, str]] = {}
        """Maps a node id to extra environment variables for that node's process."""
        self._instance_addresses: dict[str, str] = {}
        self._processes: dict[str, subprocess.Popen[bytes]] = {}

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def enable_fix(self) -> None:
        """Gives each node a FIX address on a free port. Call it before the nodes start."""
        config, replace = self.config, msgspec.structs.replace
        taken = {address.port for node in config.nodes for address in (node.peer, node.api)}
        ports = iter(free_ports(len(config.nodes), besides=taken))
        nodes = tuple(replace(node, fix_address=f"127.0.0.1:{next(ports)}") for node in config.nodes)
        self.config = replace(config, nodes=nodes, fix=replace(config.fix, enabled=True))

    # ---------------------------------------------------------------- addresses and paths

    def url(self, node_id: str) -> str:
        return self.config.url(node_id)

    @property
    def urls(self) -> dict[str, str]:
        return {node_id: self.url(node_id) for node_id in self.node_ids}

    def http_client(self, **options: Any) -> httpx2.AsyncClient:
        """An HTTP client that trusts the nodes' certificates. `options` are those of httpx2."""
        ca_file = self.config.security.ca_file
        verify = client_context(ca_file) if ca_file is not None else False
        headers = {} if self.read_key is None else {"Authorization": f"Bearer {self.read_key}"}
        return httpx2.AsyncClient(verify=verify, trust_env=False, headers=headers, **options)

    def data_folder(self, node_id: str) -> Path:
        return self.config.node_folder(node_id)

    def log_path(self, node_id: str) -> Path:
        """Returns the file with the node's standard output and standard error, from all its starts."""
        return self.folder / f"{node_id}.log"

    def config_path(self, node_id: str) -> Path:
        return self.folder / f"{node_id}.toml"

    # ---------------------------------------------------------------- processes

    def start(self, *node_ids: str) -> None:
        """Starts these nodes, or all, and returns at once."""
        self.folder.mkdir(parents=True, exist_ok=True)
        for node_id in node_ids or self.node_ids:
            assert not self.is_running(node_id), f"{node_id} runs already"
            self.config_path(node_id).write_text(dumps(self._config_seen_by(node_id)), encoding="utf-8")
            self.run(node_id, "node", "start", "--config", str(self.config_path(node_id)), "--id", node_id)

    def run(self, node_id: str, *arguments: str) -> None:
        """Runs `raftbook ARGUMENTS…` as the process of this node, and returns at once."""
        environment = {
            **_environment(),
            **FOUNDS_AT_ONCE,
            **self.node_environments.get(node_id, {}),
        }
        self._processes[node_id] = self._spawn(list(arguments), environment, self.log_path(node_id))

    def start_instance(self, name: str, *arguments: str) -> str:
        """Runs `raftbook instance start` as the process `name`, and returns its URL at once."""
        listen = self._instance_addresses.setdefault(name, f"127.0.0.1:{free_ports(1)[0]}")
        urls = ",".join(self.urls.values())
        self.run(name, "instance", "start", "--url", urls, "--listen", listen, "--data-dir", name, *arguments)
        return f"http://{listen}"

    async def join(self, replaced: str | None = None, *, via: str | None = None) -> str:
        """Runs `raftbook node join` for a new node, or for the lost node `replaced`. Returns its id once caught up.

        `via` is the existing node that the command contacts, by default the first.
        """
        url = self.url(via or self.node_ids[0])
        if replaced is None:
            known = self.config.nodes
            peer, api = free_ports(2, besides={address.port for node in known for address in (node.peer, node.api)})
            node = NodeConfig(
                id=f"n{len(known) + 1}", peer_address=f"127.0.0.1:{peer}", api_address=f"127.0.0.1:{api}", joins=True
            )
            self.config = msgspec.structs.replace(self.config, nodes=(*known, node))
            self.node_ids.append(node.id)
        else:
            node = self.config.node(replaced)
        addresses = ("--peer-address", node.peer_address, "--api-address", node.api_address)
        self.run(node.id, "node", "join", url, "--id", node.id, *addresses)

        def has_caught_up(statuses: Statuses) -> bool | None:
            status = statuses[node.id]
            return (status is not None and status["ready"] and status["role"] != "learner") or None

        await self.wait_until(has_caught_up, deadline_s=JOIN_DEADLINE_S, awaited=f"{node.id} to catch up")
        return node.id

    def _spawn(self, arguments: list[str], environment: dict[str, str], log_path: Path) -> subprocess.Popen[bytes]:
        """Runs `raftbook ARGUMENTS…` in our folder, and appends its output to the log."""
        with log_path.open("ab") as log:
            # Use a new session, so that Ctrl-C reaches only this process, which then stops the nodes cleanly.
            return subprocess.Popen(  # noqa: S603  (our own program, no shell)
                [*module_command(self.module), *arguments],
                cwd=self.folder,
                env=environment,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )

    def is_running(self, node_id: str) -> bool:
        process = self._processes.get(node_id)
        return process is not None and process.poll() is None

    def process_id(self, node_id: str) -> int:
        return self._processes[node_id].pid

    def kill(self, *node_ids: str) -> None:
        for node_id in node_ids:
            self._processes[node_id].kill()
        for node_id in node_ids:
            self._processes[node_id].wait()

    def pause(self, node_id: str) -> None:
        self._processes[node_id].send_signal(signal.SIGSTOP)

    def resume(self, node_id: str) -> None:
        self._processes[node_id].send_signal(signal.SIGCONT)

    async def terminate(self, *node_ids: str, timeout_s: float = STOP_TIMEOUT_S) -> dict[str, int]:
        """Sends SIGTERM to these nodes, or to all that run. Returns their exit codes, 0 for a clean end.

        A node that still runs after `timeout_s` is killed, and its code is -9.
        """
        stopping = list(node_ids) or [node_id for node_id in self.node_ids if self.is_running(node_id)]
        for node_id in stopping:
            self._processes[node_id].terminate()
        codes = await asyncio.gather(*(asyncio.to_thread(self._wait, node_id, timeout_s) for node_id in stopping))
        return dict(zip(stopping, codes, strict=True))

    def _wait(self, node_id: str, timeout_s: float) -> int:
        process = self._processes[node_id]
        try:
            return process.wait(timeout_s)
        except subprocess.TimeoutExpired:
            process.kill()
            return process.wait()

    def close(self) -> None:
        self.kill(*(node_id for node_id in self._processes if self.is_running(node_id)))

    def _config_seen_by(self, node_id: str) -> Config:
        """Returns the node's configuration. Tests override this to give nodes different ones."""
        del node_id
        return self.config

    # ---------------------------------------------------------------- status

    async def statuses(self, client: httpx2.AsyncClient) -> Statuses:
        """Each node's answer to `GET /v1/node`, None if it does not answer within a second."""

        async def ask(node_id: str) -> dict[str, Any] | None:
            try:
                response = await client.get(f"{self.url(node_id)}/v1/node", timeout=1.0)
                response.raise_for_status()
            except httpx2.HTTPError:
                return None
            status: dict[str, Any] = response.json()
            return status

        node_ids = tuple(self.node_ids)  # Copy the list: nodes may join during the await.
        answers = await asyncio.gather(*(ask(node_id) for node_id in node_ids))
        return dict(zip(node_ids, answers, strict=True))

    async def wait_for_leader(self, *, deadline_s: float, other_than: str | None = None) -> str:
        """Returns the id of the leader that a majority of all nodes name. Raises NoQuorumError after the deadline."""

        def agreed(statuses: Statuses) -> str | None:
            named = [status["leader"] for status in statuses.values() if status is not None]
            for node_id in self.node_ids:
                if node_id != other_than and 2 * named.count(node_id) > len(self.node_ids):
                    return node_id
            return None

        return await self.wait_until(agreed, deadline_s=deadline_s, awaited="a leader that a majority follows")

    async def wait_for_ready(self, node_id: str, *, deadline_s: float) -> None:
        def is_ready(statuses: Statuses) -> bool | None:
            status = statuses[node_id]
            return True if status is not None and status["ready"] else None

        await self.wait_until(is_ready, deadline_s=deadline_s, awaited=f"{node_id} to catch up")

    async def wait_for_instance(self, url: str, *, deadline_s: float) -> dict[str, Any]:
        """Waits until the voters have signed all data of the replica at `url`, and returns its status. Uses no key."""
        give_up_at, status = time.monotonic() + deadline_s, {}
        async with httpx2.AsyncClient(trust_env=False) as client:
            while time.monotonic() < give_up_at:
                self._check_processes()
                with contextlib.suppress(httpx2.HTTPError):
                    status = (await client.get(f"{url}/v1/instance")).json()
                if status.get("status") == "confirmed" and status["unconfirmed_blocks"] == 0:
                    return status
                await asyncio.sleep(5 * self.poll_interval_s)
        raise NoQuorumError(f"timed out after {deadline_s:g} s waiting for the instance at {url}; it reports {status}")

    async def wait_for_equal_state(self, *, deadline_s: float) -> tuple[int, str]:
        """Returns (index, digest) as soon as all nodes agree on them. Stop all orders first."""

        def equal(statuses: Statuses) -> tuple[int, str] | None:
            states = {
                (status["applied_index"], status["digest"]) if status is not None else None
                for status in statuses.values()
            }
            assert all(state is None or state[1] for state in states), "`read_key` must be for all accounts"
            return states.pop() if len(states) == 1 else None

        return await self.wait_until(equal, deadline_s=deadline_s, awaited="equal indexes and digests on all nodes")

    async def wait_until[FoundT](
        self, condition: Callable[[Statuses], FoundT | None], *, deadline_s: float, awaited: str
    ) -> FoundT:
        """Polls the status of all nodes until `condition` returns a result. Time spent suspended does not count."""
        waited_s, asked_at = 0.0, time.monotonic()
        async with self.http_client() as client:
            while True:
                statuses = await self.statuses(client)
                found = condition(statuses)
                if found is not None:
                    return found
                self._check_processes()
                before, asked_at = asked_at, time.monotonic()
                waited_s += min(asked_at - before, LONGEST_ROUND_S)
                if waited_s > deadline_s:
                    raise NoQuorumError(
                        f"timed out after {deadline_s:g} s waiting for {awaited}; the nodes report {statuses}"
                    )
                await asyncio.sleep(self.poll_interval_s)

    def _check_processes(self) -> None:
        """Raises NodeFailedError if a node has ended by itself."""
        for node_id, process in self._processes.items():
            code = process.poll()
            if code is not None and code > 0:
                tail = self.log_path(node_id).read_text(errors="replace").splitlines()[-LOG_TAIL_LINES:]
                raise NodeFailedError(
                    f"node {node_id} stopped with exit code {code}; the end of its log:\n" + "\n".join(tail)
                )


def _environment() -> dict[str, str]:
    """Our environment without the variables that would override the generated configuration."""
    return with_import_path({name: value for name, value in os.environ.items() if not name.startswith("RAFTBOOK_")})


def run_until_ended[Result](work: Coroutine[object, object, Result]) -> Result:
    """Runs `work` and returns its result. On a signal, cancels `work` and exits with 128 + the signal's number.

    So SIGTERM and SIGHUP act like Ctrl-C, and leave no child process behind. Raising from the signal handler would be
    unsafe: the exception could arrive between starting a child and recording it. Cancellation arrives only at an await.
    """
    with asyncio.Runner(loop_factory=asyncio.SelectorEventLoop) as runner:  # The same loop on every system.
        return runner.run(_cancelled_by_signals(work))


@contextlib.contextmanager
def ended_at_once() -> Iterator[None]:
    """Makes signals exit the process immediately. For code in `run_until_ended` that neither awaits nor spawns."""
    usual = {
        number: signal.signal(number, lambda number, _: sys.exit(128 + number))
        for number in (signal.SIGINT, *END_SIGNALS)
        if callable(signal.getsignal(number))
    }
    try:
        yield
    finally:
        for number, handler in usual.items():
            signal.signal(number, handler)


async def _cancelled_by_signals[Result](work: Coroutine[object, object, Result]) -> Result:
    task = asyncio.current_task()
    assert task is not None
    ended_by: list[int] = []

    def end(number: int) -> None:
        ended_by.append(number)
        task.cancel()

    for end_signal in END_SIGNALS:
        on_signal(end_signal, end, end_signal)
    try:
        return await work
    except asyncio.CancelledError:
        if ended_by:
            sys.exit(128 + ended_by[0])
        raise
