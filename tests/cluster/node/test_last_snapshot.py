"""The snapshot that a node leaves when it stops."""

import asyncio
import time
from typing import TYPE_CHECKING

import pytest
from structlog.testing import capture_logs

from raftbook.cluster.offline.stored_node import StoredNode
from raftbook.cluster.replication.network.messages import PROTOCOL_VERSION, AppendEntries, Hello, NodeReport
from raftbook.cluster.replication.storage.storage_space import StorageFigures
from raftbook.errors import NotHeldError, StateDivergedError
from tests.support.cluster.service import TRADE, after_a_trade, leave, left_in, make_service, take_for_large
from tests.support.waiting import until

if TYPE_CHECKING:
    from raftbook.cluster.node.service import NodeService

pytestmark = [pytest.mark.quick, pytest.mark.real_loop]


async def served(service: NodeService, origin: str) -> list[object]:
    last = service.state.exchange.watermarks[origin]
    return [
        [report.execution for report in await service.submissions.submission(origin, 1, last, wait_s=0)],
        [held.update for held in service.feed.updates_after("ACME", 0)],
        [entry.events for entry in service.feed.entries_after(0)],
        service.feed.tapes.after(0, 1e9),
    ]


async def test_a_shutdown_snapshot_lets_a_node_restart_without_log_replay(tmp_path):
    service, failures = await after_a_trade(tmp_path, log_retain_entries=0)
    before = await served(service, service.origin)
    assert await leave(service) is None
    again, _peers, _failures = make_service(tmp_path, 1, start_ns=2)
    assert (again.state.index, again.state.state_digest()) == (service.state.index, service.state.state_digest())
    assert await served(again, service.origin) == before
    assert again.status().base_index == 0, "a follower that lags gets entries"
    assert not failures


@pytest.mark.wide
async def test_the_log_can_still_be_replayed_after_several_shutdown_snapshots(tmp_path):
    service, _failures = await after_a_trade(tmp_path, log_retain_entries=0)
    service.loop.snapshots.writer.start(*service._member.snapshots.point(), service._member.snapshots.encode_state)
    await until(lambda: service.status().base_index > 0)
    await service.stop()
    for life in range(2, 5):
        service, _peers, _failures = make_service(tmp_path, 1, start_ns=life, log_retain_entries=0)
        service.start()
        orders = [one._replace(client_order_id=f"o{life}-{number}") for number in range(50) for one in TRADE]
        await service.submissions.submit(orders, wait_s=60)
        take_for_large(service)
        assert await leave(service) is None
    with StoredNode.open(tmp_path) as stored:
        assert (len(stored.snapshots), stored.rebuildable_indexes()) == (3, [(stored.base_index, stored.last_index)])


async def test_no_shutdown_snapshot_is_written_for_a_small_log(tmp_path):
    service, _peers, _failures = make_service(tmp_path, 1)
    service.start()
    await service.submissions.submit(TRADE, wait_s=60)
    assert not await service.leave_snapshot(timeout_s=60, is_urgent=lambda: False)
    await service.stop()
    assert left_in(tmp_path) == []


async def test_a_node_ignores_a_damaged_recent_results_file_at_startup(tmp_path):
    service, _failures = await after_a_trade(tmp_path)
    await leave(service)
    (path,) = tmp_path.glob("recent-*")
    path.write_bytes(path.read_bytes().replace(b"alice", b"alicf"))
    with capture_logs() as logs:
        again, _peers, _failures = make_service(tmp_path, 1, start_ns=2)
    assert [line["reason"] for line in logs if "reason" in line] == [f"{path} is damaged"]
    assert (again.state.index, again.feed.entries_after(0)) == (service.state.index, None)
    with pytest.raises(NotHeldError):
        await served(again, service.origin)


async def test_the_shutdown_snapshot_replaces_a_snapshot_in_progress(tmp_path):
    service, _failures = await after_a_trade(tmp_path)
    service.loop.snapshots.writer.start(1, 1, lambda: time.sleep(600) or b"")
    assert await leave(service) is None
    assert service._folder.snapshots.latest().index == service.state.index


@pytest.mark.parametrize(
    ("trouble", "reason"),
    [("signal", "told again"), ("time", "not enough time"), ("disk", "disk space"), ("history", "history does not")],
)
async def test_an_abandoned_shutdown_snapshot_is_discarded_at_the_next_start(tmp_path, trouble, reason):
    service, failures = await after_a_trade(tmp_path)
    asked: list[int] = []
    service.loop.snapshots.is_in_history = lambda index: asked.append(index) or False

    def is_urgent() -> bool:
        if asked and trouble == "disk":
            service.loop._measured(StorageFigures(free_bytes=0, reserve_bytes=0))
        if asked and trouble == "history":
            service.history.fault = "the file is locked"
        if asked and trouble == "time":
            service.clock = lambda: float("inf")
        return bool(asked) and trouble == "signal"

    assert reason in await leave(service, is_urgent=is_urgent)
    assert left_in(tmp_path) == ["recent", "snapshot"], "as after a kill"
    again, _peers, _failures = make_service(tmp_path, 1, start_ns=2)
    assert (again.state.index, left_in(tmp_path)) == (0, [])
    assert not failures


async def test_a_failed_snapshot_process_leaves_no_file_and_does_not_halt_the_node(tmp_path):
    service, failures = await after_a_trade(tmp_path)
    index, term = service._member.snapshots.point()
    service._folder.snapshots.write_recent(index, term, b"in the way")
    assert "failed with exit code 1" in await leave(service)
    assert (left_in(tmp_path), failures) == ([], [])


async def test_an_invariant_violation_during_the_shutdown_snapshot_halts_the_node(tmp_path):
    service, failures = await after_a_trade(tmp_path)
    service.state.exchange.books["ACME"].listing.closed_net_quantity += 1
    await service.leave_snapshot(timeout_s=60, is_urgent=lambda: False)
    await service.stop()
    assert ([*map(type, failures)], left_in(tmp_path)) == ([StateDivergedError], [])


@pytest.mark.parametrize("peer", ["agrees", "has agreed and is gone", "differs", "is gone"])
async def test_the_shutdown_snapshot_is_kept_only_if_a_majority_confirms_its_state(tmp_path, peer):
    service, peers, failures = make_service(tmp_path, 3)
    take_for_large(service)
    service.start()
    peers.connected = ("n2",)
    service.on_connected("n2", Hello(PROTOCOL_VERSION, "test", "n2", 1, False, 1))
    service.on_message("n2", AppendEntries(1, 0, 0, 1, ((1, b"\x00no command"),)))
    await until(lambda: service.state.index == 1)
    digest = "ab" * 32 if peer == "differs" else service.state.chain_digest.hex()
    report = NodeReport(1, "leader", "n2", 1, 1, 1, 1, digest, True, False)

    def lose_peer() -> None:
        peers.connected = ()
        service.on_disconnected("n2")

    if peer == "has agreed and is gone":
        service.on_message("n2", report)
        service._member.report()
        service.on_message("n2", AppendEntries(2, 1, 1, 2, ((2, b"\x01"),)))  # As after a handover.
        await until(lambda: service.state.index == 2)
        lose_peer()
        service._member.report()
    leaving = asyncio.ensure_future(leave(service))
    if peer != "has agreed and is gone":
        await until(lambda: service.loop.snapshots.writer._written)
        if peer != "is gone":
            service.on_message("n2", report)
        if peer != "agrees":
            lose_peer()
    assert await leaving == (None if "agree" in peer else "too few voters are connected to confirm its state")
    assert not failures
