"""A cluster in which everything can be made to fail: processes, links, packets, disks and clocks, node by node.

It knows what was done to each process, so that it can tell an end that is explained from one that is not.
"""

import asyncio
import contextlib
import os
import shutil
import time
from collections import Counter
from contextlib import ExitStack, contextmanager
from typing import TYPE_CHECKING, Final

import msgspec

from raftbook.cluster.config.cluster import BinanceConfig, FixConfig, LimitsConfig
from raftbook.cluster.replication.storage.disk import FileDisk
from raftbook.cluster.replication.storage.write_ahead_log import inspect
from raftbook.errors import RaftbookError
from raftbook.extras.local_cluster import peer_routes
from raftbook.extras.local_cluster.local_cluster import funded_market
from tests.system.chaos.injected_faults import InjectedFaults, build_library
from tests.system.chaos.node_exits import Life, judge
from tests.system.chaos.packet_filter import losing
from tests.system.chaos.tmpfs import mount_tmpfs
from tests.system.clients import accounts_of
from tests.system.raftbook_command import raftbook
from tests.system.system_cluster import DEADLINE_S, SystemCluster

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

    from raftbook.cluster.config.cluster import Config
    from tests.system.chaos.capabilities import Capabilities
    from tests.system.chaos.removals import Removal

RESERVE_BYTES: Final = 4 << 20
"""Small, as the disks are."""
COMPACTING: Final = {"RAFTBOOK_LIMITS_SNAPSHOT_ENTRIES": "150", "RAFTBOOK_LIMITS_LOG_RETAIN_ENTRIES": "60"}
"""Environment of a node."""
LATE_RESENDS: Final = FixConfig(max_resent_age_s=3_600)
"""A request that is too old never becomes a command, so the check would not find its refusal."""
BALLAST: Final = "ballast"
REJOIN_S: Final = 3.0
"""Without a leader for so long, a node that is rebuilt gives up, and goes on when it is started."""


class ChaosCluster(SystemCluster):
    """Each node's data folder lies on a disk of its own: a tmpfs where the machine can mount one, else a folder.

    All nodes but `witness`, where one is named, write snapshots and compact their logs all the time. The first
    `founder_count` nodes found the cluster, by default all; the others can join it later.
    """

    admin_key: str | None = None
    probe_account = "probe"
    """An account with money that no trader uses."""

    def __init__(
        self,
        folder: Path,
        *,
        node_count: int,
        founder_count: int | None = None,
        capabilities: Capabilities,
        witness: str | None,
    ) -> None:
        limits = LimitsConfig(storage_reserve_bytes=RESERVE_BYTES)
        super().__init__(
            folder,
            node_count=node_count,
            proxied=True,
            limits=limits,
            **funded_market([*accounts_of(node_count + 1), "probe"]),
        )
        self.config = msgspec.structs.replace(self.config, binance=BinanceConfig(enabled=True), fix=LATE_RESENDS)
        self.enable_fix()
        folder.mkdir(parents=True, exist_ok=True)
        if witness is not None:
            for node_id in self.others(witness):
                self.node_environments[node_id] |= COMPACTING
        self.violations: list[str] = []
        self.ends: Counter[str] = Counter()
        """Reasons for which nodes ended by themselves, rightly."""
        self.lives: dict[str, Life] = {}
        self.removals: list[Removal] = []
        self.faults: dict[str, InjectedFaults] = {}
        self._afflicted_disks: Counter[str] = Counter()
        self._cut_ways: Counter[tuple[str, str]] = Counter()
        self._mounts = ExitStack()
        library = build_library(folder) if capabilities.lacking_compiler is None else None
        for node_id in self.node_ids:
            self.disk(node_id).mkdir(parents=True)
            if capabilities.lacking_mount is None:
                self._mounts.enter_context(mount_tmpfs(self.disk(node_id)))
            if library is not None:
                control = folder / f"{node_id}.faults"
                self.faults[node_id] = InjectedFaults(library, control, self.data_folder(node_id))
                self.node_environments[node_id] |= self.faults[node_id].environment
        nodes = self.config.nodes
        joining = [msgspec.structs.replace(node, joins=True) for node in nodes[founder_count or len(nodes) :]]
        self.config = msgspec.structs.replace(self.config, nodes=(*nodes[: len(nodes) - len(joining)], *joining))
        self._future_members = [node.id for node in joining]
        self.node_ids = self.others(*self._future_members)

    def close(self) -> None:
        super().close()
        self._mounts.close()

    def disk(self, node_id: str) -> Path:
        return self.folder / "disks" / node_id

    def data_folder(self, node_id: str) -> Path:
        return self.disk(node_id) / node_id

    def joined_config(self, node_id: str) -> Path:
        return self.disk(node_id) / f"{node_id}.toml"

    def _config_seen_by(self, node_id: str) -> Config:
        seen = super()._config_seen_by(node_id)
        if self.joined_config(node_id).exists():
            return seen
        cluster = msgspec.structs.replace(seen.cluster, data_dir=str(self.disk(node_id)))
        return msgspec.structs.replace(seen, cluster=cluster)

    # ---------------------------------------------------------------- processes

    def start(self, *node_ids: str) -> None:
        """Nodes that have no configuration yet join the cluster. Those that were removed stay away."""
        for node_id in node_ids or self.node_ids:
            self.judge_if_ended(node_id)
            if node_id not in self.node_ids:
                continue
            self._begin_life(node_id)
            if self.config.node(node_id).joins and not self.joined_config(node_id).exists():
                self._join(node_id)
            else:
                super().start(node_id)

    def add_member(self) -> str:
        """The next node joins the cluster, sooner or later."""
        node_id = self._future_members.pop(0)
        self.node_ids.append(node_id)
        self.start(node_id)
        return node_id

    async def operate(self, *arguments: str, without: str | None = None) -> None:
        """Runs `raftbook cluster ARGUMENTS` at all nodes but `without`, again and again until it succeeds."""
        deadline = time.monotonic() + DEADLINE_S
        access = {"RAFTBOOK_API_KEY": self.admin_key, "RAFTBOOK_CA_FILE": self.config.security.ca_file}
        variables = {name: value for name, value in access.items() if value}
        while True:
            command = ("cluster", *arguments, "--url", ",".join(map(self.url, self.others(without))))
            ended = await asyncio.to_thread(raftbook, *command, folder=self.folder, variables=variables)
            if ended.returncode == 0:
                return
            assert time.monotonic() < deadline, f"{' '.join(arguments)} fails: {ended.stderr}"

    def _join(self, node_id: str) -> None:
        self.lives[node_id].is_joining = True
        own, urls = self.config.node(node_id), ",".join(map(self.url, self.others(node_id)))
        addresses = ("--peer-address", own.peer_address, "--api-address", own.api_address)
        folder = ("--data-dir", str(self.disk(node_id)))
        self.run(node_id, "node", "join", urls, "--id", node_id, *addresses, "--fix-address", own.fix_address, *folder)

    def wipe(self, node_id: str) -> None:
        super().wipe(node_id)
        if self._founded_alone(node_id):
            # With its configuration it would found another cluster.
            nodes = tuple(msgspec.structs.replace(node, joins=True) for node in self.config.nodes)
            self.config = msgspec.structs.replace(self.config, nodes=nodes)

    def _founded_alone(self, node_id: str) -> bool:
        return [node.id for node in self.config.founders] == [node_id]

    def _check_processes(self) -> None:
        """Nothing ends a wait: nodes that have ended are judged, and started again."""

    def _begin_life(self, node_id: str) -> Life:
        log = self.log_path(node_id)
        number = self.lives[node_id].number + 1 if node_id in self.lives else 1
        offset = log.stat().st_size if log.exists() else 0
        was_removed = node_id in self.lives and self.lives[node_id].was_removed
        self.lives[node_id] = Life(
            number, offset, had_disk_fault=self.is_disk_afflicted(node_id), was_removed=was_removed
        )
        return self.lives[node_id]

    async def rebuild(self, node_id: str) -> None:
        """`raftbook node rebuild` for a node that is down. The command runs the node itself until it is back.

        An assertion fails if the command does. It knows nothing of faults of the disk, so there must be none meanwhile.
        The configuration of a single founder names no peer that could help, so such a node has to join anew.
        """
        self.judge_if_ended(node_id)
        if self._founded_alone(node_id):
            self.wipe(node_id)
            return
        joined = self.joined_config(node_id)
        config = joined if joined.exists() else self.config_path(node_id)
        options = ["--config", str(config), "--id", node_id, "--timeout-s", f"{REJOIN_S:g}"]
        routes = {peer_routes.VARIABLE: self.node_environments[node_id][peer_routes.VARIABLE]}
        with self.afflicting_disk(node_id):
            self._begin_life(node_id).is_judged = True
            ended = await asyncio.to_thread(raftbook, "node", "rebuild", *options, folder=self.folder, variables=routes)
        assert ended.returncode == 0, f"{node_id} cannot be rebuilt: {ended.stderr}"

    def kill(self, *node_ids: str) -> None:
        for node_id in node_ids:
            self.lives[node_id].was_killed = True
        super().kill(*node_ids)

    async def terminate(self, *node_ids: str, timeout_s: float = 15.0) -> dict[str, int]:
        for node_id in node_ids or self.node_ids:
            self.lives[node_id].was_told_to_stop = True
        return await super().terminate(*node_ids, timeout_s=timeout_s)

    def judge_if_ended(self, node_id: str) -> bool:
        """Whether the node has ended and is to be started again; why is told once: in `ends`, or in `violations`.

        One that has ended because it was removed is a member no longer.
        """
        if node_id not in self._processes or self.is_running(node_id):
            return False
        life = self.lives[node_id]
        if not life.is_judged:
            life.is_judged = True
            log = self.log_path(node_id).read_bytes()[life.log_offset :].decode(errors="replace")
            verdict = judge(life, self._processes[node_id].returncode, log)
            if verdict.violation is not None:
                self.violations.append(f"{node_id} ended with {verdict.violation}")
            if verdict.reason is not None:
                self.ends[verdict.reason] += 1
            if verdict.has_left:
                self.node_ids.remove(node_id)
        return node_id in self.node_ids

    # ---------------------------------------------------------------- disks

    @contextmanager
    def afflicting_disk(self, node_id: str) -> Iterator[None]:
        """While this lasts, and for lives that knew it, the node may end because of its disk."""
        self._afflicted_disks[node_id] += 1
        self.lives[node_id].had_disk_fault = True
        try:
            yield
        finally:
            self._afflicted_disks[node_id] -= 1

    def is_disk_afflicted(self, node_id: str) -> bool:
        return self._afflicted_disks[node_id] > 0

    @contextmanager
    def full_disk(self, node_id: str) -> Iterator[None]:
        ballast = self.disk(node_id) / BALLAST
        with self.afflicting_disk(node_id):
            with ballast.open("wb") as file:
                taken_bytes = 0
                while (free_bytes := self._free_bytes(node_id)) > 0:
                    with contextlib.suppress(OSError):  # The node has written something meanwhile.
                        os.posix_fallocate(file.fileno(), taken_bytes, free_bytes)
                        taken_bytes += free_bytes
            try:
                yield
            finally:
                ballast.unlink()

    def _free_bytes(self, node_id: str) -> int:
        space = os.statvfs(self.disk(node_id))
        return space.f_bavail * space.f_frsize

    def keep_disks(self) -> None:
        """As evidence, since a tmpfs is gone with its mount. Kills what still runs."""
        self.kill(*(node_id for node_id in self.node_ids if self.is_running(node_id)))
        shutil.copytree(self.folder / "disks", self.folder / "disks-kept")

    def is_durably_voter(self, node_id: str) -> bool:
        """Its disk holds a log, and that it may vote: read from the files, whatever the node says."""
        disk = FileDisk(self.data_folder(node_id), "os")
        try:
            found = inspect(disk)
        except RaftbookError:
            return False  # Read while it was written to, or a log that a fault spoilt: not one to rely on.
        finally:
            disk.close()
        log = None if found is None else found.log
        return log is not None and log.voter and bool(log.base_index or log.entries)

    # ---------------------------------------------------------------- links

    @contextmanager
    def cutting(self, *ways: tuple[str, str]) -> Iterator[None]:
        """Nothing gets from the first to the second of each; several cuts of one way end with the last of them."""
        self._cut_ways.update(ways)
        for source, target in ways:
            self.cut_one_way(source, target)
        try:
            yield
        finally:
            self._cut_ways.subtract(ways)
            for pair in {(min(way), max(way)) for way in ways}:
                self._restore(*pair)

    @contextmanager
    def refusing_connections(self, node_id: str) -> Iterator[None]:
        """All connections of the node with its peers are reset, and new ones refused."""
        peers = self.others(node_id)
        for peer in peers:
            for proxy in self._link(node_id, peer):
                proxy.cut(refuse=True)
        try:
            yield
        finally:
            for peer in peers:
                self._restore(node_id, peer)

    @contextmanager
    def slow_link(self, first: str, second: str, delay_s: float) -> Iterator[None]:
        for proxy in self._link(first, second):
            proxy.delay_s = delay_s
        try:
            yield
        finally:
            for proxy in self._link(first, second):
                proxy.delay_s = 0.0

    @contextmanager
    def losing_packets(
        self, source: str, target: str, *, probability: float = 1.0, reset: bool = False
    ) -> Iterator[None]:
        """Packets from one node to another get lost, between the node that dials and the proxy of this link."""
        dialled_by_source, dialled_by_target = self._link(source, target)
        with (
            losing(dialled_by_source.listen_port, "to", probability=probability, reset=reset),
            losing(dialled_by_target.listen_port, "from", probability=probability, reset=reset),
        ):
            yield

    def _restore(self, first: str, second: str) -> None:
        """What is not cut any more flows. A way that still is lets through what waited when the other one opens."""
        for proxy in self._link(first, second):
            proxy.heal()
        for source, target in ((first, second), (second, first)):
            if self._cut_ways[source, target] > 0:
                self.cut_one_way(source, target)
