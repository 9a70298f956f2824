"""A whole node in the test's loop, with real files, threads and a history process. Else use a MemoryNode."""

import asyncio
import random
from contextlib import asynccontextmanager
from typing import TYPE_CHECKING

from raftbook.basics.listening import free_ports
from raftbook.cluster.config.cluster import (
    ClusterConfig,
    Config,
    Durability,
    HistoryConfig,
    LimitsConfig,
    NodeConfig,
    RaftConfig,
)
from raftbook.cluster.member.storage_folder import StorageFolder
from raftbook.cluster.node.host import Host
from raftbook.cluster.node.service import NodeService
from raftbook.serving.process.node import transport_of

if TYPE_CHECKING:
    from collections.abc import AsyncIterator
    from pathlib import Path

_FAST_ELECTIONS = RaftConfig(
    heartbeat_s=0.005, election_timeout_min_s=0.02, election_timeout_max_s=0.03, founding_wait_s=0
)


def _is_open(service: NodeService) -> bool:
    """With a full disk, it cannot be founded."""
    has_key = any(node.signing_key for node in service.state.exchange.nodes.values())
    return service.ready and (has_key or service.status().storage_full)


@asynccontextmanager
async def single_node(data_dir: Path, *, keep_days: int = 0, **limits: int) -> AsyncIterator[NodeService]:
    """The service of a cluster of one, founded and ready; whatever would halt the process fails the test."""
    peer_port, api_port = free_ports(2)
    node = NodeConfig(id="n1", peer_address=f"127.0.0.1:{peer_port}", api_address=f"127.0.0.1:{api_port}")
    cluster = ClusterConfig(name="test", data_dir=str(data_dir), durability=Durability.OS)
    all_limits = LimitsConfig(**{"storage_reserve_bytes": 1 << 20, **limits})
    history = HistoryConfig(keep_days=keep_days)
    config = Config(cluster=cluster, nodes=(node,), limits=all_limits, history=history, raft=_FAST_ELECTIONS)
    failures: list[BaseException] = []
    folder = StorageFolder.open(config.node_folder("n1"), "test", "n1", "os")
    host = Host(halt=failures.append, random=random.Random(1))
    service = NodeService(config, "n1", folder, transport_of(config, "n1", folder, None), host)
    await service.start_transport()
    service.start()
    try:
        async with asyncio.timeout(60):
            while not _is_open(service):  # noqa: ASYNC110 (no event tells it)
                await asyncio.sleep(0.002)
        yield service
    finally:
        await service.stop()
        await service.transport.stop()
        folder.close()
    assert not failures, failures
