"""What a node with a full disk tells its operator, and what it lends to its history."""

import pytest

from raftbook.cluster.member.free_space import FreeSpace
from raftbook.cluster.node.disk_advice import advise
from raftbook.cluster.replication.storage.storage_space import DiskWatch, StorageFigures
from raftbook.extras.simulator.world.disk import SimulatedDisk
from raftbook.records.history.worker.messages import Footprint

MIB = 1 << 20
MARGIN = 256 * MIB
LARGE = Footprint(disk_bytes=8192 * MIB, size_bytes=8160 * MIB, fixed_bytes=MIB, work_bytes=2 * MIB)
CANNOT = "; the history's limits cannot free that much"


def started_with(free_bytes):
    disk = SimulatedDisk()
    disk.reserve(64 * MIB)
    disk.capacity_bytes = 64 * MIB + free_bytes
    watch = DiskWatch(disk, MARGIN)
    watch.lend_if_full()
    return disk, watch


@pytest.mark.parametrize(
    ("is_alone", "free_mib", "lacked_mib"),
    [(True, 0, 0), (True, 300, 0), (False, 0, 0), (False, 200, 0), (False, 300, 90)],
)
def test_freeing_the_advised_amount_of_disk_space_lets_the_node_accept_orders(is_alone, free_mib, lacked_mib):
    disk, watch = started_with(free_mib * MIB)
    space = FreeSpace("n1", MARGIN)
    space.keeps_only_copy = is_alone
    space.measured(watch.measure(0), lacked_mib * MIB)
    for freed_bytes, takes_orders in ((space.missing_bytes - 1, False), (1, True)):
        disk.capacity_bytes += freed_bytes
        space.measured(watch.measure(0), lacked_mib * MIB)
        assert (space.has_space and not space.order_refusal) is takes_orders
    assert advise(space, MARGIN, LARGE) == ""


@pytest.mark.parametrize(("is_alone", "free_mib"), [(True, 384), (False, 256)])
def test_a_node_with_just_enough_space_for_orders_gives_no_advice(is_alone, free_mib):
    space = FreeSpace("n1", MARGIN)
    space.keeps_only_copy = is_alone
    space.measured(StorageFigures(free_mib * MIB, 64 * MIB))
    assert (space.has_space, space.order_refusal, advise(space, MARGIN, LARGE)) == (True, "", "")


@pytest.mark.parametrize(
    ("history", "words"),
    [
        (LARGE, ", or set `max_bytes = 8120172544` under [history] and restart the node, which deletes about 8% "),
        (LARGE._replace(work_bytes=49 * MIB), ", or free only 1,048,576 bytes, set `max_bytes = 8120172544`"),
        (LARGE._replace(work_bytes=500 * MIB), CANNOT),
        (LARGE._replace(fixed_bytes=7500 * MIB), CANNOT),
        (Footprint(400 * MIB, 400 * MIB, MIB, 2 * MIB), CANNOT),
        (LARGE._replace(has_reader=True), "; first end the program that keeps reading"),
        (None, "; the history has not reported"),
    ],
)
def test_the_advice_suggests_a_history_limit_only_if_it_would_free_enough_space(history, words):
    space = FreeSpace("n1", MARGIN)
    space.keeps_only_copy = True
    space.measured(StorageFigures(0, 64 * MIB))
    assert advise(space, MARGIN, history).startswith(f"free 469,762,048 bytes on its disk{words}")


def test_a_node_starting_on_a_full_disk_temporarily_releases_reserved_space():
    _, watch = started_with(0)
    watch.lend_if_full()  # A second start lends no more.
    assert watch.measure(0) == watch.measure(0) == StorageFigures(48 * MIB, 16 * MIB)
    watch.is_lending = False
    assert watch.measure(0) == StorageFigures(24 * MIB, 40 * MIB)


def test_a_node_starting_with_enough_disk_space_keeps_its_reserved_space():
    disk, _ = started_with(64 * MIB)
    assert disk.reserve_bytes() == 64 * MIB


def test_an_oversized_reserve_file_is_also_released_on_a_full_disk():
    disk = SimulatedDisk()
    disk.reserve(64 * MIB)
    disk.capacity_bytes = 64 * MIB
    DiskWatch(disk, 16 * MIB).lend_if_full()
    assert disk.free_bytes() == 60 * MIB
