"""When a node has space, when it has none, and how it comes by its reserve again."""

import pytest

from raftbook.cluster.member.free_space import FreeSpace
from raftbook.cluster.replication.storage.disk import RESERVE_STEP_BYTES
from raftbook.cluster.replication.storage.storage_space import (
    DEFAULT_MARGIN_BYTES,
    MAX_RESERVE_FILE_BYTES,
    DiskWatch,
    StorageFigures,
    keep_reserve,
    reserve_file_bytes,
)
from raftbook.extras.simulator.world.disk import SimulatedDisk

MIB = 1 << 20
MARGIN = 16 * MIB


def test_the_disk_full_status_has_hysteresis():
    space = FreeSpace("n1", MARGIN)
    assert space.has_space
    for free_bytes, changes, has_space in [
        (100 * MIB, False, True),
        (MARGIN, False, True),
        (MARGIN - 1, True, False),
        (MARGIN, False, False),
        (MARGIN + MARGIN // 8 - 1, False, False),
        (MARGIN + MARGIN // 8, True, True),
        (MARGIN, False, True),
        (0, True, False),
    ]:
        assert space.measured(StorageFigures(free_bytes, MARGIN)) is changes
        assert space.has_space is has_space


def test_a_disk_counts_as_full_until_its_reserve_file_is_fully_allocated():
    space = FreeSpace("n1", MARGIN)
    assert space.has_whole_reserve
    assert space.measured(StorageFigures(1000 * MIB, MARGIN - 1))
    assert not space.has_space
    assert not space.has_whole_reserve
    assert space.measured(StorageFigures(1000 * MIB, MARGIN))
    assert space.has_space


def test_the_reserve_file_size_is_capped():
    assert reserve_file_bytes(MIB) == MIB
    assert reserve_file_bytes(DEFAULT_MARGIN_BYTES) == MAX_RESERVE_FILE_BYTES


def written(watch: DiskWatch, log_bytes: int) -> StorageFigures | None:
    return watch.measure(log_bytes) if watch.is_outdated(log_bytes) else None


class TestFreeSpaceMonitoring:
    def make(self) -> tuple[SimulatedDisk, DiskWatch]:
        disk = SimulatedDisk()
        disk.capacity_bytes = 100 * MIB
        watch = DiskWatch(disk, MARGIN)
        assert watch.measure(0) == StorageFigures(84 * MIB, 16 * MIB)
        return disk, watch

    def test_free_space_is_measured_once_small_writes_add_up_to_a_threshold(self):
        _disk, watch = self.make()
        step_bytes = MARGIN // 64
        measured = [log_bytes for log_bytes in range(0, 3 * step_bytes + 1, 1024) if written(watch, log_bytes)]
        assert measured == [step_bytes, 2 * step_bytes, 3 * step_bytes]

    def test_free_space_is_measured_after_a_large_write(self):
        _disk, watch = self.make()
        assert written(watch, MIB) == StorageFigures(84 * MIB, 16 * MIB)

    def test_free_space_is_measured_after_compaction(self):
        _disk, watch = self.make()
        written(watch, MIB)
        assert written(watch, 1024)

    def test_free_space_is_measured_after_any_write_that_used_the_reserve(self):
        disk, watch = self.make()
        disk.reserve(15 * MIB)
        disk.capacity_bytes = 15 * MIB
        assert written(watch, 1024) == StorageFigures(0, 15 * MIB)
        assert written(watch, 1024) is None

    def test_a_requested_free_space_check_runs_after_the_next_write(self):
        _disk, watch = self.make()
        watch.is_due = True
        assert written(watch, 1024)
        assert written(watch, 1024) is None


def test_the_whole_disk_reserve_is_allocated_at_once_if_there_is_enough_space():
    disk = SimulatedDisk()
    disk.capacity_bytes = 100 * MIB
    assert keep_reserve(disk, MARGIN) == StorageFigures(84 * MIB, 16 * MIB)
    assert keep_reserve(disk, MARGIN) == StorageFigures(84 * MIB, 16 * MIB)


@pytest.mark.parametrize(
    ("free_bytes", "taken_bytes"),
    [
        (0, 0),
        (2 * RESERVE_STEP_BYTES - 1, 0),
        (2 * RESERVE_STEP_BYTES, RESERVE_STEP_BYTES),
        (20 * MIB, 10 * MIB),
        (32 * MIB - 2, 16 * MIB - 1),
        (32 * MIB, 16 * MIB),
    ],
)
def test_on_a_low_disk_the_reserve_takes_at_most_half_of_the_free_space(free_bytes, taken_bytes):
    disk = SimulatedDisk()
    disk.capacity_bytes = free_bytes
    assert keep_reserve(disk, MARGIN) == StorageFigures(free_bytes - taken_bytes, taken_bytes)


def test_the_disk_reserve_is_refilled_even_if_only_100_bytes_are_missing():
    disk = SimulatedDisk()
    disk.reserve(MARGIN - 100)
    assert keep_reserve(disk, MARGIN).reserve_bytes == MARGIN


def test_refilling_the_reserve_does_not_make_the_full_status_flap():
    """Space comes byte by byte: full, full, full, then space, and nothing after that."""
    disk = SimulatedDisk()
    space = FreeSpace("n1", MARGIN)
    space.measured(keep_reserve(disk, MARGIN))
    disk.capacity_bytes = 0
    disk.reserve(0)
    space.measured(keep_reserve(disk, MARGIN))
    changes = []
    for capacity_bytes in range(0, 64 * MIB, MIB // 4):
        disk.capacity_bytes = capacity_bytes
        if space.measured(keep_reserve(disk, MARGIN)):
            changes.append((capacity_bytes, space.has_space))
    assert changes == [(2 * MARGIN + MARGIN // 8, True)]
