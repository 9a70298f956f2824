"""Orders that come while the leader's disk is busy share an entry."""

from tests.support.cluster.lone_member import make_node as make_node  # noqa: PLC0414 (pytest finds the fixture by its name)
from tests.support.cluster.lone_member import order


def test_orders_that_arrive_during_an_fsync_share_the_next_entry(make_node):
    node = make_node()
    index, wal = node.last_index, node._folder.wal
    node.member.submit([order("alone")])
    node.member.step()
    batch = wal.take_batch()
    for name in ("second", "third"):
        node.member.submit([order(name)])
        node.member.step()
    assert node.last_index == index + 1
    wal.write_batch(batch)
    wal.mark_durable(batch)
    node.member.raft.synced()
    node.step()
    assert node.last_index == index + 2
    _, runs = node.entry(index + 2)
    assert [len(run.raw_commands) for run in runs] == [2]
    assert len(node.executions) == 4, "the instrument and three orders"
