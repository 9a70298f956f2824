"""A node's service with scripted peers, and the snapshot that it leaves at its stop."""

import asyncio
import random
from collections.abc import Callable, Mapping
from pathlib import Path

from structlog.testing import capture_logs

from raftbook.cluster.config.cluster import ClusterConfig, Config, Durability, LimitsConfig, NodeConfig, RaftConfig
from raftbook.cluster.member.storage_folder import StorageFolder
from raftbook.cluster.node.host import Host
from raftbook.cluster.node.service import NodeService
from raftbook.cluster.replication.network.messages import Message
from raftbook.cluster.replication.storage.disk import FileDisk
from raftbook.cluster.replication.syncobj import use_clock
from raftbook.vocabulary.commands import AddInstrument, NewOrder
from raftbook.vocabulary.types import Number, OrderType, Side, TimeInForce
from tests.support.direct_history import DirectHistory
from tests.support.memory_node import START_TIME, InlineWorker
from tests.support.waiting import until

ORDER = NewOrder("ACME", "alice", "order-1", Side.BUY, OrderType.LIMIT, TimeInForce.GTC, Number(100, 0), Number(1, 0))


class Peers:
    """A transport whose other ends are the test."""

    def __init__(self) -> None:
        self.connected: tuple[str, ...] = ()
        self.sent: list[tuple[str, Message]] = []
        self.foreign: dict[str, str] = {}
        self.kept_out = self.foreign
        self.settings: dict[str, dict[str, str]] = {}

    def send(self, peer: str, message: Message) -> bool:
        self.sent.append((peer, message))
        return peer in self.connected

    def send_many(self, peers: tuple[str, ...], message: Message) -> tuple[str, ...]:
        return tuple(peer for peer in peers if self.send(peer, message))

    def expect_flush(self) -> None: ...

    def flush(self) -> None: ...

    def set_peers(self, peers: Mapping[str, tuple[tuple[str, int], ...]]) -> None:
        self.peers = peers


class WallClock:
    ahead_ns = 0

    def __call__(self) -> int:
        return START_TIME + int(asyncio.get_running_loop().time() * 1e9) + self.ahead_ns


def make_service(
    folder: Path,
    member_count: int,
    *,
    joins: bool = False,
    start_ns: int = 1,
    wall_clock_ns: Callable[[], int] | None = None,
    **limits: int,
) -> tuple[NodeService, Peers, list[BaseException]]:
    nodes = tuple(
        NodeConfig(
            id=f"n{number}",
            peer_address=f"127.0.0.1:{7100 + number}",
            api_address=f"127.0.0.1:{8100 + number}",
            joins=joins and number == 1,
        )
        for number in range(1, member_count + 1)
    )
    config = Config(
        cluster=ClusterConfig(name="test", data_dir=str(folder), durability=Durability.OS),
        nodes=nodes,
        raft=RaftConfig(founding_wait_s=0),
        instruments=(AddInstrument("ACME", 2, 0, Number(1, 2), Number(1, 0)),),
        limits=LimitsConfig(**{"storage_reserve_bytes": 1 << 20, **limits}),
    )
    failures: list[BaseException] = []
    storage = StorageFolder(FileDisk(folder, "os"), "test", "n1", start_ns)
    loop = asyncio.get_running_loop()
    use_clock(loop.time)
    host = Host(
        halt=failures.append,
        random=random.Random(1),
        clock=loop.time,
        wall_clock_ns=wall_clock_ns or WallClock(),
        log_worker=InlineWorker(loop.call_soon, loop.time),
        new_history=DirectHistory,
    )
    peers = Peers()
    service = NodeService(config, "n1", storage, peers, host)
    return service, peers, failures


NO_SNAPSHOT = "the node leaves no snapshot, so its next start takes longer"
TRADE = [ORDER, ORDER._replace(account="bob", side=Side.SELL)]


def take_for_large(service: NodeService) -> None:
    policy = service._member.snapshots
    policy._settings = policy._settings._replace(stop_snapshot_log_bytes=0)


async def after_a_trade(folder: Path, **limits: int) -> tuple[NodeService, list[BaseException]]:
    service, _peers, failures = make_service(folder, 1, **limits)
    service.start()
    await service.submissions.submit(TRADE, wait_s=60)
    await until(lambda: any(node.signing_key for node in service.state.exchange.nodes.values()))
    take_for_large(service)
    return service, failures


async def leave(service: NodeService, *, timeout_s: float = 60, is_urgent=lambda: False) -> str | None:
    """Stops the node. Returns why it has left no snapshot."""
    with capture_logs() as logs:
        assert await service.leave_snapshot(timeout_s=timeout_s, is_urgent=is_urgent)
    await service.stop()
    reason = next((line["reason"] for line in logs if line["event"] == NO_SNAPSHOT), None)
    assert (reason is None) is (service._folder.snapshots.latest() is not None)
    return reason


def left_in(folder: Path) -> list[str]:
    return sorted(path.name.partition("-")[0] for path in folder.iterdir() if path.name.startswith(("snap", "recent")))
