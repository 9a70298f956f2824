"""Snapshots: whole and verified, or refused by name; made here, in a child, or from a peer's pieces."""

import contextlib
import os
from random import Random

import cbor2
import pytest

from raftbook.cluster.replication.storage.disk import FileDisk
from raftbook.cluster.replication.storage.snapshot_store import SnapshotInfo, SnapshotStore, body_digest
from raftbook.cluster.replication.storage.write_ahead_log import Identity
from raftbook.errors import DataFolderError, NotHeldError, SnapshotError
from raftbook.extras.simulator.world.disk import PowerLossError, SimulatedDisk
from tests.support.cluster.storage import with_header

N1 = Identity("local-3", "n1")
BODY = b"the whole book"
FIVE = "snapshot-0000000000000005-0000000000000002"
NINE = "snapshot-0000000000000009-0000000000000002"


def write(store: SnapshotStore, index: int, body: bytes = BODY, term: int = 2) -> SnapshotInfo:
    info = store.write(index, term, body)
    assert store.adopt(index, term) == info
    return info


def test_an_empty_store_has_no_latest_snapshot():
    assert SnapshotStore(SimulatedDisk(), N1).latest() is None


@pytest.mark.parametrize("disk", [SimulatedDisk, FileDisk])
@pytest.mark.parametrize("size", [0, 1, 3_000_000])
def test_a_written_snapshot_is_read_back_after_reopening(disk, size, tmp_path):
    disk = disk(tmp_path) if disk is FileDisk else disk()
    body = Random(size).randbytes(size)
    info = write(SnapshotStore(disk, N1), 5, body)
    assert info == SnapshotInfo(5, 2, size, body_digest(body))
    store = SnapshotStore(disk, N1)
    assert store.latest() == info
    assert store.load(info) == body
    assert store.read_chunk(info, size // 2, 1000) == body[size // 2 :][:1000]
    assert store.read_chunk(info, size, 1000) == b""


def test_the_newest_two_snapshots_are_kept():
    disk = SimulatedDisk()
    store = SnapshotStore(disk, N1)
    first = write(store, 5)
    for index in (9, 100, 20_000):
        write(store, index)
    assert store.indexes() == [(100, 2), (20_000, 2)]
    assert store.latest().index == 20_000
    with pytest.raises(NotHeldError, match="entry 5 was removed"):
        store.read_chunk(first, 0, 10)


def test_power_loss_while_pruning_old_snapshots_leaves_a_snapshot():
    """The newer ones have no durable name before the folder is synced."""
    for seed in range(60):
        disk = SimulatedDisk()
        store = SnapshotStore(disk, N1)
        write(store, 5)
        disk.sync_directory()
        for index in (9, 100):
            store.write(index, 2, BODY)
            store.accept(index, 2)
        disk.fail_after = seed % 3
        with contextlib.suppress(PowerLossError):
            store.remove(store.superseded())
        disk.lose_power(Random(seed))
        assert SnapshotStore(disk, N1).latest() is not None, seed


def test_half_written_files_are_removed():
    disk = SimulatedDisk()
    disk.create(f"{FIVE}.123.tmp")
    disk.create("incoming-snapshot.tmp")
    disk.create("log.tmp")
    SnapshotStore(disk, N1)
    assert disk.names() == ["log.tmp"]


def test_the_parent_process_can_load_a_snapshot_written_by_a_forked_child(tmp_path):
    disk = FileDisk(tmp_path)
    store = SnapshotStore(disk, N1)
    write(store, 1)
    child = os.fork()
    if child == 0:
        store.write(5, 2, BODY)
        os._exit(0)
    assert os.waitpid(child, 0)[1] == 0
    assert store.latest().index == 1
    info = store.adopt(5, 2)
    assert store.latest() == info
    assert store.load(info) == BODY
    disk.close()


@pytest.mark.parametrize("seed", range(10))
def test_power_loss_at_any_step_of_a_write_leaves_the_old_or_the_new_snapshot(seed):
    for operations in range(10):
        disk = SimulatedDisk()
        old = write(SnapshotStore(disk, N1), 5)
        disk.sync_directory()
        disk.fail_after = operations
        finished = True
        try:
            store = SnapshotStore(disk, N1)
            store.write(9, 2, b"new")
            store.accept(9, 2)
            disk.sync_directory()
        except PowerLossError:
            finished = False
        disk.lose_power(Random(seed))
        store = SnapshotStore(disk, N1)
        latest = store.latest()
        assert latest in ([] if finished else [old]) + [SnapshotInfo(9, 2, 3, body_digest(b"new"))]
        assert store.load(latest) == (b"new" if latest.index == 9 else BODY)
        assert not any(name.endswith(".tmp") for name in disk.names())
    assert finished


# Damage.


def test_a_snapshot_with_any_flipped_bit_or_truncation_is_reported_as_damaged():
    disk = SimulatedDisk()
    write(SnapshotStore(disk, N1), 5)
    data = disk.contents()[FIVE]
    damaged = [data[:size] for size in range(len(data))] + [data + b"x"]
    for bit in range(8 * len(data)):
        flipped = bytearray(data)
        flipped[bit // 8] ^= 1 << bit % 8
        damaged.append(bytes(flipped))
    for each in damaged:
        disk.put(FIVE, each)
        with pytest.raises(SnapshotError, match=rf"/simulated/{FIVE} is damaged: .*`raftbook node rebuild .* --id n1`"):
            SnapshotStore(disk, N1).latest()


@pytest.mark.parametrize("header", [b"", *map(cbor2.dumps, (7, ["local-3", 5], ["local-3", 5, 2, "14", bytes(32)]))])
def test_a_snapshot_header_with_a_valid_checksum_but_invalid_fields_is_refused(header):
    disk = SimulatedDisk()
    disk.put(FIVE, with_header(header) + BODY)
    with pytest.raises(SnapshotError, match="its header is not valid"):
        SnapshotStore(disk, N1).latest()


def test_a_damaged_newest_snapshot_raises_an_error_that_names_the_older_snapshot():
    disk = SimulatedDisk()
    store = SnapshotStore(disk, N1)
    write(store, 5)
    write(store, 9)
    disk.put(NINE, disk.contents()[NINE][:-1])
    with pytest.raises(SnapshotError, match=rf"{NINE} is damaged.*if the log goes back to entry 5, move the file"):
        SnapshotStore(disk, N1).latest()
    disk.vanish(NINE)
    assert SnapshotStore(disk, N1).latest(log_base_index=5).index == 5


@pytest.mark.parametrize(("held", "said"), [([], "there is no snapshot"), ([5], "the newest snapshot ends at entry 5")])
def test_a_log_that_starts_after_the_newest_snapshot_is_refused(held, said):
    store = SnapshotStore(SimulatedDisk(), N1)
    for index in held:
        write(store, index)
    with pytest.raises(SnapshotError, match=f"starts after entry 6, but {said}; rebuild this node"):
        store.latest(log_base_index=6)


def test_damage_after_opening_is_found_on_load():
    disk = SimulatedDisk()
    store = SnapshotStore(disk, N1)
    info = write(store, 5)
    disk.put(FIVE, disk.contents()[FIVE][:-1] + b"X")
    with pytest.raises(SnapshotError, match="digest"):
        store.load(info)


def test_a_snapshot_from_another_cluster_is_refused():
    disk = SimulatedDisk()
    write(SnapshotStore(disk, N1), 5)
    with pytest.raises(DataFolderError, match="belongs to cluster local-3, not to prod"):
        SnapshotStore(disk, Identity("prod", "n1")).latest()


def test_a_snapshot_with_the_wrong_file_name_is_refused():
    disk = SimulatedDisk()
    write(SnapshotStore(disk, N1), 5)
    disk.rename(FIVE, NINE)
    with pytest.raises(SnapshotError, match="entry 5, term 2, but has the name of another one"):
        SnapshotStore(disk, N1).latest()


def test_registering_an_outdated_snapshot_changes_nothing():
    """Found by the simulator: two newer ones came from the leader while it waited to be adopted."""
    disk = SimulatedDisk()
    store = SnapshotStore(disk, N1)
    store.write(5, 1, b"own")
    for index in (6, 7):
        store.write(index, 1, b"the leader's")
        store.adopt(index, 1)
    assert store.indexes() == [(6, 1), (7, 1)]
    assert store.adopt(5, 1).index == 7
    assert store.indexes() == [(6, 1), (7, 1)]


@pytest.mark.parametrize("disk", [SimulatedDisk, FileDisk])
def test_removing_a_snapshot_twice_is_harmless(disk, tmp_path):
    """The log writer's thread hangs in the disk while a node adopts its own snapshot and one from the leader."""
    store = SnapshotStore(disk(tmp_path) if disk is FileDisk else disk(), N1)
    removals = []
    for index in (5, 6, 7, 8):
        store.write(index, 1, BODY)
        store.accept(index, 1)
        removals.append(store.superseded())
    assert removals == [[], [], [(5, 1)], [(5, 1), (6, 1)]]
    for removal in removals:
        store.remove(removal)
    assert store.indexes() == [(7, 1), (8, 1)]


@pytest.mark.parametrize("disk", [SimulatedDisk, FileDisk])
def test_an_unconfirmed_snapshot_is_deleted_on_restart(disk, tmp_path):
    disk = disk(tmp_path) if disk is FileDisk else disk()
    store = SnapshotStore(disk, N1)
    write(store, 5)
    store.write(9, 2, b"of a state that no other member is known to have")
    assert store.indexes() == [(5, 2)]
    assert SnapshotStore(disk, N1).latest().index == 5
    assert disk.names() == [FIVE]


def test_an_unconfirmed_snapshot_is_deleted_if_a_newer_one_exists():
    disk = SimulatedDisk()
    store = SnapshotStore(disk, N1)
    store.write(5, 1, BODY)
    write(store, 9)
    assert store.accept(5, 1).index == 9
    assert disk.names() == [NINE]
