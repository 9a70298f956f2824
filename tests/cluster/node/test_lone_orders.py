"""The node does what member/lone_writes.py decides, in the order that lets all disks work at the same time."""

import asyncio

import pytest

from raftbook.cluster.replication.network.messages import AppendEntries
from raftbook.vocabulary.commands import Tick
from tests.support.memory_node import MemoryNode, make_config


def busy_leader() -> MemoryNode:
    leader = MemoryNode(make_config("a:1", "b:2", "c:3"))
    for _ in range(20):
        leader.execute(Tick())
    return leader


async def test_the_leader_sends_a_single_order_to_followers_before_writing_it_to_disk():
    leader = busy_leader()
    done: list[str] = []
    send = leader.transport.send

    def send_noted(peer, message):
        if isinstance(message, AppendEntries):
            done.append("send")
        return send(peer, message)

    leader.transport.send, leader.transport.flush = send_noted, lambda: done.append("flush")
    leader.disk.on_operation = lambda operation, _name: done.append(operation)
    for node in leader.cluster_nodes.values():
        node._worker.held = []
    index = leader.state.index
    leader.execute(Tick())
    assert done[:5] == ["send", "send", "flush", "overwrite", "sync"]
    assert set(done[5:]) == {"flush"}
    assert [(node.state.index, node._worker.held) for node in leader.cluster_nodes.values()] == [(index + 1, [])] * 3


async def test_an_idle_node_appends_an_fsync_marker_to_its_log():
    logs = [node._folder.wal for node in busy_leader().cluster_nodes.values()]
    assert all(log.lacks_mark for log in logs)
    await asyncio.sleep(0.1)
    assert not any(log.lacks_mark for log in logs)


async def test_fsync_markers_do_not_pile_up_while_the_writer_thread_hangs():
    leader = busy_leader()
    leader._worker.held = []
    leader.loop.writer.measure()
    for _ in range(10):
        leader.loop._on_beat()
    assert leader.loop.writer._calls == [leader._folder.wal.mark]


@pytest.mark.interpreted
@pytest.mark.parametrize("work", ["zeros", "compaction"])
@pytest.mark.parametrize("took_s", [0.0, 30.0])
async def test_a_stall_in_background_disk_work_moves_log_writes_off_the_event_loop(work, took_s, monkeypatch):
    leader = busy_leader()
    wal, now = leader._folder.wal, [0.0]
    leader._worker._clock = lambda: now[-1]
    monkeypatch.setattr(type(wal), "write_zeros" if work == "zeros" else "compact", lambda *_: now.append(took_s))
    if work == "zeros":
        leader.loop.writer.call(lambda: wal.write_zeros(1))
    else:
        leader.loop.writer.compact(1)
    leader.execute(Tick())
    leader.execute(Tick())
    assert wal.lacks_mark == (took_s == 0)  # Only the loop writes a batch without a MARK.
