"""The parts of a node that leave its loop: the thread that writes the log, the child that writes a snapshot."""

import asyncio
import os
import threading
import time
import weakref
from functools import partial
from types import SimpleNamespace
from typing import TYPE_CHECKING

import pytest

from raftbook.cluster.node.forked_child import ForkedWriter
from raftbook.cluster.node.log_writer import LogWriter, WorkerThread
from raftbook.cluster.node.snapshots import SnapshotWriter, prepare
from raftbook.cluster.replication.storage.disk import FileDisk
from raftbook.cluster.replication.storage.snapshot_store import SnapshotStore
from raftbook.cluster.replication.storage.storage_space import DiskWatch, StorageFigures
from raftbook.cluster.replication.storage.write_ahead_log import Identity, WriteAheadLog, inspect
from raftbook.errors import StateDivergedError, StorageError
from raftbook.extras.simulator.world.disk import PowerLossError, SimulatedDisk
from tests.support.waiting import block_until, until

if TYPE_CHECKING:
    from pathlib import Path

    from raftbook.cluster.replication.storage.snapshot_store import SnapshotInfo

IDENTITY = Identity("c", "n1")
snapshot_writer = partial(SnapshotWriter, clock=time.monotonic, fork=ForkedWriter)


class SlowDisk(SimulatedDisk):
    """Every sync waits for `gate`."""

    def __init__(self) -> None:
        super().__init__()
        self.gate = threading.Event()
        self.gate.set()

    def sync(self, name: str) -> None:
        assert self.gate.wait(10)
        super().sync(name)


class Watch(DiskWatch):
    """Takes a measurement's number for what is free, and notes which thread asked for it."""

    def __init__(self) -> None:
        super().__init__(SimulatedDisk(), 1 << 20)
        self.is_due = False
        self.threads: list[str] = []

    def measure(self, log_bytes: int) -> StorageFigures:
        super().measure(log_bytes)
        self.threads.append(threading.current_thread().name)
        return StorageFigures(len(self.threads), 0)


def make_writer(wal: WriteAheadLog, **callbacks: object) -> LogWriter:
    defaults = {
        "watch": Watch(),
        "on_synced": lambda: None,
        "on_measured": lambda _figures: None,
        "on_failure": pytest.fail,
        "on_written": lambda _batch, _took_s: None,
        "on_worked": lambda _took_s: None,
        "worker": WorkerThread(),
    }
    return LogWriter(wal, **{**defaults, **callbacks})


class TestLogWriter:
    async def test_entries_appended_during_an_fsync_form_the_next_batch(self):
        disk = SlowDisk()
        wal, _ = WriteAheadLog.open(disk, IDENTITY)
        durable: list[int] = []
        writer = make_writer(wal, on_synced=lambda: durable.append(wal.durable_index))
        disk.gate.clear()
        wal.append(1, 1, b"first")
        writer.kick()
        for index in (2, 3, 4):
            wal.append(index, 1, b"later")
            writer.kick()
        assert wal.durable_index == 0
        disk.gate.set()
        await until(lambda: wal.durable_index == 4)
        assert durable == [1, 4]
        await writer.close()

    async def test_closing_the_writer_flushes_pending_entries(self):
        disk = SimulatedDisk()
        wal, _ = WriteAheadLog.open(disk, IDENTITY)
        writer = make_writer(wal)
        wal.append(1, 1, b"entry")
        await writer.close()
        assert wal.durable_index == 1

    async def test_continuous_appends_do_not_starve_compaction(self):
        disk = SimulatedDisk()
        wal, _ = WriteAheadLog.open(disk, IDENTITY)
        index = 0

        def keep_busy() -> None:
            nonlocal index
            if index < 1000:
                index += 1
                wal.append(index, 1, b"entry")
            if index == 5:
                writer.compact(3)

        writer = make_writer(wal, on_synced=keep_busy)
        keep_busy()
        writer.kick()

        def base_index() -> int:
            found = inspect(disk)
            assert found is not None
            assert found.log is not None
            return found.log.base_index

        await until(lambda: base_index() == 3 or index == 1000)
        assert index < 1000
        await writer.close()

    async def test_the_writer_thread_finishes_all_disk_work_before_reporting_a_batch_as_durable(self):
        """The loop may write the next one at once."""
        disk = SimulatedDisk()
        wal, _ = WriteAheadLog.open(disk, IDENTITY)
        watch, seen = Watch(), []
        writer = make_writer(wal, watch=watch, on_synced=lambda: seen.append((wal.lacks_mark, len(watch.threads))))
        wal.append(1, 1, bytes(1 << 20))
        await writer.close()
        assert seen == [(False, 1)]

    async def test_a_log_write_on_the_event_loop_leaves_housekeeping_to_the_writer_thread(self):
        disk = SimulatedDisk()
        wal, _ = WriteAheadLog.open(disk, IDENTITY)
        watch, done = Watch(), []
        writer = make_writer(wal, watch=watch)
        disk.on_operation = lambda operation, _name: done.append((operation, threading.current_thread().name))
        wal.append(1, 1, b"entry")
        watch.is_due = True
        batch = wal.take_batch()
        writer.write_here(batch, lambda *_: wal.mark_durable(batch))
        await writer.close()
        assert done == [("append", "MainThread"), ("sync", "MainThread"), ("append", "log-writer")]
        assert set(watch.threads) == {"log-writer"}
        assert not wal.lacks_mark

    async def test_the_log_writer_stops_after_a_failed_write_on_the_event_loop(self):
        disk = SimulatedDisk()
        wal, _ = WriteAheadLog.open(disk, IDENTITY)
        writer = make_writer(
            wal, worker=SimpleNamespace(block=WorkerThread().block, start=pytest.fail, put=pytest.fail)
        )
        wal.append(1, 1, b"entry")
        disk.error_after["sync"] = 0
        with pytest.raises(StorageError):
            writer.write_here(wal.take_batch(), pytest.fail)
        writer.mark()
        assert wal.durable_index == 0

    async def test_the_writer_thread_measures_free_space_on_demand_and_after_large_batches(self):
        disk = SlowDisk()
        wal, _ = WriteAheadLog.open(disk, IDENTITY)
        watch = Watch()
        measured: list[int] = []
        writer = make_writer(wal, watch=watch, on_measured=lambda figures: measured.append(figures.free_bytes))
        writer.measure()
        await until(lambda: measured == [1])
        wal.append(1, 1, b"little")
        writer.kick()
        await until(lambda: wal.durable_index == 1)
        wal.append(2, 1, bytes(1 << 20))
        writer.kick()
        await until(lambda: measured == [1, 2])
        disk.gate.clear()
        wal.append(3, 1, b"little")
        writer.kick()
        writer.measure()
        assert measured == [1, 2], "a batch is under way"
        disk.gate.set()
        await until(lambda: measured == [1, 2, 3])
        assert set(watch.threads) == {"log-writer"}
        await writer.close()

    async def test_a_disk_that_cannot_be_measured_halts_the_node(self):
        class Failing(Watch):
            def measure(self, _log_bytes: int) -> StorageFigures:
                raise StorageError("cannot measure")

        wal, _ = WriteAheadLog.open(SimulatedDisk(), IDENTITY)
        failures: list[BaseException] = []
        writer = make_writer(wal, watch=Failing(), on_failure=failures.append)
        writer.measure()
        await until(lambda: bool(failures))
        assert "cannot measure" in str(failures[0])

    async def test_a_disk_that_fails_halts_the_node(self):
        disk = SimulatedDisk()
        wal, _ = WriteAheadLog.open(disk, IDENTITY)
        failures: list[BaseException] = []
        writer = make_writer(wal, on_failure=failures.append)
        wal.append(1, 1, b"entry")
        disk.fail_after = 0
        writer.kick()
        await until(lambda: bool(failures))
        assert isinstance(failures[0], PowerLossError)
        assert wal.durable_index == 0


def any_index(_index: int) -> bool:
    return True


def wait_for_snapshot(writer: SnapshotWriter) -> SnapshotInfo:
    return block_until(lambda: writer.poll(any_index), "the snapshot")


class TestSnapshotWriter:
    def test_the_snapshot_process_writes_the_state_as_of_the_fork(self, tmp_path: Path):
        store = SnapshotStore(FileDisk(tmp_path), IDENTITY)
        writer = snapshot_writer(store)
        state = bytearray(b"at the fork")
        writer.start(7, 2, lambda: bytes(state))
        assert writer.is_busy
        state[:] = b"changed since"
        info = wait_for_snapshot(writer)
        assert (info.index, info.term) == (7, 2)
        assert store.load(info) == b"at the fork"
        assert not writer.is_busy

    def test_the_snapshot_process_frees_the_encoded_state_before_encoding_command_results(self, tmp_path: Path):
        store = SnapshotStore(FileDisk(tmp_path), IDENTITY)
        writer, bodies = snapshot_writer(store), [memoryview(b"state")]
        body = weakref.ref(bodies[0])
        writer.start(7, 2, bodies.pop, lambda: b"freed" if body() is None else b"held")
        wait_for_snapshot(writer)
        assert store.load_recent() == b"freed"

    def test_a_written_snapshot_is_not_used_until_it_is_confirmed(self, tmp_path: Path):
        disk = FileDisk(tmp_path)
        store = SnapshotStore(disk, IDENTITY)
        writer = snapshot_writer(store)
        writer.start(7, 2, lambda: b"state")
        deadline = time.monotonic() + 10
        while not any(name.endswith(".written.tmp") for name in disk.names()):
            assert time.monotonic() < deadline
            assert writer.poll(lambda index: index < 7) is None
        for _ in range(100):
            assert writer.poll(lambda index: index < 7) is None
            time.sleep(0.001)
        assert writer.is_busy
        assert store.latest() is None
        assert store.indexes() == []
        info = wait_for_snapshot(writer)
        assert (info.index, store.latest()) == (7, info)

    def test_saved_command_results_are_loaded_only_for_the_newest_snapshot(self, tmp_path: Path):
        store = SnapshotStore(FileDisk(tmp_path), IDENTITY)
        writer = snapshot_writer(store)
        writer.start(7, 2, lambda: b"state", lambda: b"results")
        wait_for_snapshot(writer)
        assert store.load_recent() == b"results"
        for index, files in ((8, 1), (9, 0)):
            store.write(index, 2, b"state")
            store.adopt(index, 2)
            assert (store.load_recent(), len([*tmp_path.glob("recent-*")])) == (None, files)

    def test_a_failed_snapshot_child_prints_its_cause_and_raises_an_error(
        self, tmp_path: Path, capfd: pytest.CaptureFixture[str]
    ):
        store = SnapshotStore(FileDisk(tmp_path), IDENTITY)
        writer = snapshot_writer(store)

        def fail() -> bytes:
            raise ValueError("no such state")

        writer.start(7, 2, fail)
        with pytest.raises(StorageError, match="entry 7 failed with exit code 1"):
            wait_for_snapshot(writer)
        assert "ValueError: no such state" in capfd.readouterr().err
        assert not writer.is_busy
        assert store.indexes() == []

    def test_an_invariant_violation_aborts_the_snapshot_with_a_divergence_error(
        self, tmp_path: Path, capfd: pytest.CaptureFixture[str]
    ):
        def look() -> bytes:
            raise StateDivergedError("order 1 has more left than it ever had")

        store = SnapshotStore(FileDisk(tmp_path), IDENTITY)
        writer = snapshot_writer(store)
        writer.start(7, 2, look)
        with pytest.raises(StateDivergedError, match="raftbook node rebuild"):
            wait_for_snapshot(writer)
        assert capfd.readouterr().err == "order 1 has more left than it ever had\n"
        assert store.indexes() == []

    def test_a_child_that_fails_leaves_no_half_written_file(self, tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
        def fail(_name: str) -> None:
            raise StorageError("no space left on device")

        disk = FileDisk(tmp_path)
        writer = snapshot_writer(SnapshotStore(disk, IDENTITY))
        monkeypatch.setattr(disk, "sync", fail)
        writer.start(7, 2, lambda: b"a large state")
        with pytest.raises(StorageError, match="entry 7 failed with exit code 1"):
            wait_for_snapshot(writer)
        assert disk.names() == []

    def test_a_failed_fork_raises_a_storage_error_and_leaves_the_writer_idle(
        self, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
    ):
        def refuse() -> int:
            raise BlockingIOError("no more processes")

        writer = snapshot_writer(SnapshotStore(FileDisk(tmp_path), IDENTITY))
        monkeypatch.setattr(os, "fork", refuse)
        with pytest.raises(StorageError, match=r"entry 7 could not be started.*no more processes"):
            writer.start(7, 2, lambda: b"")
        assert not writer.is_busy

    def test_the_snapshot_process_closes_inherited_file_descriptors(self, tmp_path: Path):
        reading, writing = os.pipe()
        writer = snapshot_writer(SnapshotStore(FileDisk(tmp_path), IDENTITY))

        def encode() -> bytes:
            time.sleep(30)
            return b""

        writer.start(1, 1, encode)
        os.close(writing)
        assert os.read(reading, 1) == b""
        os.close(reading)
        writer.stop()
        assert not writer.is_busy

    def test_the_snapshot_process_can_overwrite_a_snapshot_received_from_a_peer(self, tmp_path: Path):
        """The store still has its file open; the child, which has closed all it inherited, must not rely on that."""
        sent = SnapshotStore(FileDisk(tmp_path / "peer"), IDENTITY).write(7, 2, b"state")
        store = SnapshotStore(FileDisk(tmp_path / "own"), IDENTITY)
        store.start_incoming(sent)
        store.append_incoming(b"state")
        store.place_incoming(sent)
        assert store.accept(sent.index, sent.term) == sent
        writer = snapshot_writer(store)
        writer.start(7, 2, lambda: b"state")
        assert wait_for_snapshot(writer) == sent
        assert store.load(sent) == b"state"

    def test_stopping_ends_the_child_and_leaves_no_snapshot(self, tmp_path: Path):
        disk = FileDisk(tmp_path)
        store = SnapshotStore(disk, IDENTITY)
        writer = snapshot_writer(store)
        writer.start(1, 1, lambda: time.sleep(30) or b"")
        writer.stop()
        assert writer.poll(any_index) is None
        assert SnapshotStore(disk, IDENTITY).latest() is None
        assert [name for name in disk.names() if name.startswith("snapshot")] == []

    def test_abandoning_a_snapshot_deletes_its_partial_file(self, tmp_path: Path, monkeypatch):
        disk = FileDisk(tmp_path)
        writer = snapshot_writer(SnapshotStore(disk, IDENTITY))
        assert not writer.abandon()
        disk.create(snapshot := "snapshot-0000000000000001-0000000000000001")
        monkeypatch.setattr(FileDisk, "sync", lambda *_: time.sleep(60))
        writer.start(2, 1, lambda: b"state")
        deadline = time.monotonic() + 60
        while len(disk.names()) < 2:
            assert time.monotonic() < deadline
            time.sleep(0.0005)
        assert writer.abandon()
        assert not writer.abandon(), "it is told once"
        while writer.is_busy:
            assert time.monotonic() < deadline
            assert writer.poll(any_index) is None
        assert disk.names() == [snapshot]

    def test_a_hung_snapshot_child_is_killed_and_the_next_snapshot_succeeds(self, tmp_path: Path):
        now_s = 0.0
        disk = FileDisk(tmp_path)
        writer = snapshot_writer(SnapshotStore(disk, IDENTITY), time_limit_s=100, clock=lambda: now_s)
        writer.start(7, 2, lambda: time.sleep(60) or b"")
        now_s = 100
        for _ in range(50):
            assert writer.poll(any_index) is None
            time.sleep(0.001)
        now_s = 100.1
        with pytest.raises(StorageError, match=r"entry 7 was not written within 100 s.*check whether the disk hangs"):
            wait_for_snapshot(writer)
        assert not writer.is_busy
        assert disk.names() == []
        writer.start(8, 2, lambda: b"state")
        assert wait_for_snapshot(writer).index == 8

    def test_the_snapshot_writer_records_the_duration_of_its_child(self, tmp_path: Path):
        writer = snapshot_writer(SnapshotStore(FileDisk(tmp_path), IDENTITY))
        began_at = time.monotonic()
        writer.start(7, 2, lambda: time.sleep(0.2) or b"")
        wait_for_snapshot(writer)
        assert 0.2 <= writer.took_s <= time.monotonic() - began_at + 0.1


class TestPreparingSnapshotInstallation:
    class Slow:
        """An installation that takes until `gate` is open."""

        def __init__(self, failure: Exception | None = None) -> None:
            self.gate = threading.Event()
            self.failure = failure

        def prepare(self) -> None:
            assert self.gate.wait(10)
            if self.failure is not None:
                raise self.failure

    @pytest.mark.parametrize("failure", [None, StorageError("disk"), AssertionError("bug")])
    async def test_snapshot_installation_is_prepared_off_the_event_loop(self, failure: Exception | None):
        slow = self.Slow(failure)
        told: list[tuple[object, Exception | None, str]] = []

        def done(installation: object, error: Exception | None) -> None:
            told.append((installation, error, threading.current_thread().name))

        prepare(slow, done)
        await asyncio.sleep(0.01)
        assert told == []
        slow.gate.set()
        await until(lambda: bool(told))
        assert told == [(slow, failure, threading.current_thread().name)]
