"""A cluster of real node processes whose links can be cut, and whose nodes may keep more or less of their log."""

import asyncio
import shutil
from typing import TYPE_CHECKING, Final

import msgspec

from raftbook.cluster.config.cluster import LimitsConfig
from raftbook.cluster.config.cluster_file import load_config
from raftbook.extras.local_cluster.local_cluster import ACME
from raftbook.extras.local_cluster.peer_network import PeerNetwork
from raftbook.extras.local_cluster.tcp_proxy import TcpProxy
from tests.support.prepared_processes import DEADLINE_S, PreparedCluster

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence
    from pathlib import Path

    from raftbook.cluster.config.cluster import Config, SecurityConfig
    from raftbook.vocabulary.commands import AddAsset, AddInstrument, Deposit

SMALL_RESERVE_BYTES: Final = 1 << 20
"""Each node takes it on its disk at once, and what is left of the tests stays there for a while."""


class SystemCluster(PreparedCluster):
    """With `proxied`, every connection between two nodes runs through a proxy that `cut` cuts and `heal` heals.

    `node_limits` are the limits of single nodes, where they differ from `limits`. Reserves are small, but where a test
    says otherwise.
    """

    def __init__(
        self,
        folder: Path,
        *,
        node_count: int = 3,
        proxied: bool = False,
        new_proxy: Callable[..., TcpProxy] = TcpProxy,
        limits: LimitsConfig | None = None,
        node_limits: Mapping[str, LimitsConfig] | None = None,
        assets: Sequence[AddAsset] = (),
        instruments: Sequence[AddInstrument] = (ACME,),
        deposits: Sequence[Deposit] = (),
        security: SecurityConfig | None = None,
        ports: Sequence[int] | None = None,
    ) -> None:
        super().__init__(
            folder,
            node_count=node_count,
            name="system",
            limits=limits,
            assets=assets,
            instruments=instruments,
            deposits=deposits,
            security=security,
            ports=ports,
        )
        self.node_limits = dict(node_limits or {})
        self.network = PeerNetwork(self.config.nodes if proxied else (), new_proxy)
        if proxied:
            self.node_environments = {node_id: self.network.environment(node_id) for node_id in self.node_ids}

    def close(self) -> None:
        super().close()
        self.network.close()

    def _config_seen_by(self, node_id: str) -> Config:
        if self.joined_config(node_id).exists():
            return load_config(self.joined_config(node_id), {})
        limits = self.node_limits.get(node_id, self.config.limits)
        if limits.storage_reserve_bytes == LimitsConfig().storage_reserve_bytes:
            limits = msgspec.structs.replace(limits, storage_reserve_bytes=SMALL_RESERVE_BYTES)
        # Nobody changes a founder's configuration when others join.
        return msgspec.structs.replace(self.config, nodes=self.config.founders, limits=limits)

    def wipe(self, node_id: str) -> None:
        """Empties the disk of a node that is down."""
        assert not self.is_running(node_id), f"stop {node_id} before its disk is wiped"
        self.wait_for_history_to_end(node_id)
        shutil.rmtree(self.data_folder(node_id), ignore_errors=True)

    def wipe_history(self, node_id: str) -> None:
        """Removes the history of a node that is down."""
        self.wait_for_history_to_end(node_id)
        shutil.rmtree(self.data_folder(node_id) / "history")

    def others(self, *node_ids: str) -> list[str]:
        return [node_id for node_id in self.node_ids if node_id not in node_ids]

    def joined_config(self, node_id: str) -> Path:
        """What `raftbook node join` wrote."""
        return self.folder / "data" / f"{node_id}.toml"

    async def removed(self, node_id: str) -> int:
        """Returns the exit code of a node that was removed, when it has stopped. It is no part of this cluster then."""
        code = await asyncio.to_thread(self._wait, node_id, DEADLINE_S)
        del self._processes[node_id]
        self.node_ids.remove(node_id)
        return code

    # ---------------------------------------------------------------- links

    def cut(self, node_id: str) -> None:
        self.network.cut(node_id)

    def cut_one_way(self, source: str, target: str) -> None:
        """Nothing gets from `source` to `target` any more; the way back stays open."""
        dialled_by_source, dialled_by_target = self._link(source, target)
        dialled_by_source.cut("to_target")
        dialled_by_target.cut("from_target")

    def heal(self) -> None:
        self.network.heal()

    def _link(self, first: str, second: str) -> tuple[TcpProxy, TcpProxy]:
        """What carries the connections that the first one dials, and those that the second one dials."""
        return self.network.proxies[first, second], self.network.proxies[second, first]

    # ---------------------------------------------------------------- what is waited for

    async def wait_for_leader_among(self, *node_ids: str) -> str:
        """A leader that a majority of all nodes name, and that is one of these."""

        def agreed(statuses):
            named = [status["leader"] for status in statuses.values() if status is not None]
            for node_id in node_ids:
                if 2 * named.count(node_id) > len(self.node_ids):
                    return node_id
            return None

        return await self.wait_until(agreed, deadline_s=DEADLINE_S, awaited=f"a leader among {', '.join(node_ids)}")

    async def wait_for_connections(self) -> None:
        """Returns when each node is connected to all others."""

        def connected(statuses):
            peers = len(statuses) - 1
            return all(status and len(status["connected_peers"]) == peers for status in statuses.values()) or None

        await self.wait_until(connected, deadline_s=DEADLINE_S, awaited="connections between all nodes")

    async def wait_for_role(self, node_id: str, *roles: str) -> str:
        def found(statuses):
            status = statuses[node_id]
            return status["role"] if status is not None and status["role"] in roles else None

        return await self.wait_until(found, deadline_s=DEADLINE_S, awaited=f"{node_id} as {' or '.join(roles)}")

    async def wait_for_rest(self) -> tuple[int, str]:
        """(index, digest) when all nodes stand at the same and no submission waits for its place any more."""

        def at_rest(statuses):
            states = [
                (status["applied_index"], status["last_index"], status["digest"], status["intake_items"])
                for status in statuses.values()
                if status is not None
            ]
            if len(states) < len(self.node_ids) or len(set(states)) > 1:
                return None
            applied_index, last_index, digest, intake_items = states[0]
            assert digest is not None, "`read_key` must be for all accounts"
            return (applied_index, digest) if applied_index == last_index and intake_items == 0 else None

        return await self.wait_until(at_rest, deadline_s=DEADLINE_S, awaited="equal states and empty intakes")
