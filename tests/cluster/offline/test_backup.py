"""A backup is whole and consistent, or it is not there."""

import errno
import json
import os
import sqlite3
import stat
from contextlib import closing

import pytest

from raftbook.basics.file_names import CONFLICT_NAME, EVIDENCE_NAME, HISTORY_PATH, NODES_NAME
from raftbook.cluster.offline import StoredNode, backup
from raftbook.cluster.offline.backup import CheckedHistory, create_backup, verify_backup
from raftbook.errors import (
    DamagedLogError,
    DataFolderError,
    LogConflictError,
    RaftbookError,
    StateDivergedError,
    StorageFullError,
)
from raftbook.records.history.store import Store
from raftbook.vocabulary.types import Side
from tests.cluster.offline.written_node import ACME, N1, WrittenNode, order, write_history
from tests.records.history.earlier_file import write_earlier_file
from tests.support.single_node import single_node
from tests.support.small_file_system import small_file_system


@pytest.fixture
def node(tmp_path):
    """Entries 1 to 21, with a snapshot at 11 and a history up to 15."""
    node = WrittenNode(tmp_path / "n1", segment_size_bytes=1_000)
    node.enter(ACME)
    node.enter_orders(10)
    node.snapshot()
    node.enter_orders(10)
    write_history(node, 15)
    (node.folder / NODES_NAME).write_text("[0, []]")
    (node.folder / "signing.key").write_text("no backup may have this")
    yield node
    node.close()


@pytest.fixture
def target(tmp_path):
    return tmp_path / "backups" / "monday"


def flip(path, offset):
    data = bytearray(path.read_bytes())
    data[offset] ^= 0xFF
    path.write_bytes(data)


def after_opening(monkeypatch, step):
    """Runs `step` once, when the history is held still and the log is not open yet."""
    real, steps = StoredNode.open, [step]

    def opened(folder):
        while steps:
            steps.pop()()
        return real(folder)

    monkeypatch.setattr(StoredNode, "open", opened)


def test_a_backup_has_a_manifest_and_owner_only_permissions(node, target):
    manifest = create_backup(node.folder, target, *N1)
    checked = manifest.checked
    assert (checked.cluster, checked.node, checked.log_index, checked.digest) == (*N1, 21, node.digests[21])
    assert (checked.snapshot_index, checked.history) == (11, CheckedHistory(0, 15, gaps=()))
    of_log = {path.name for path in node.folder.glob("*-*")}
    assert set(manifest.files) == {*of_log, NODES_NAME, HISTORY_PATH}
    assert verify_backup(target) == manifest
    modes = {(path.is_dir(), stat.S_IMODE(path.stat().st_mode)) for path in (target, *target.rglob("*"))}
    assert modes == {(True, 0o700), (False, 0o600)}
    assert create_backup(node.folder, target.with_name("tuesday"), *N1).backup_id != manifest.backup_id


def test_all_files_are_synced_before_the_manifest_appears(node, target, monkeypatch):
    synced = set()

    def note(file):
        if not (target / "backup.json").exists():
            synced.add(os.stat(file).st_ino)  # noqa: PTH116 (a path or a descriptor)

    monkeypatch.setattr(backup, "sync_bytes", note)
    monkeypatch.setattr(backup, "sync_names", note)
    create_backup(node.folder, target, *N1)
    assert {path.stat().st_ino for path in (target.parent, target, *target.rglob("*"))} <= synced


@pytest.mark.wide
async def test_a_backup_of_a_running_node_includes_its_history(tmp_path):
    async with single_node(tmp_path, snapshot_entries=5, log_retain_entries=2) as service:
        await service.submissions.submit([ACME], wait_s=10)
        for number in range(12):
            (report,) = await service.submissions.submit(
                [order(str(number), (Side.BUY, Side.SELL)[number % 2])], wait_s=10
            )
        while not any((tmp_path / "n1").glob("snapshot-*[0-9]")):  # A snapshot waits for the history.
            await service.submissions.submit([ACME], wait_s=10)
        checked = create_backup(tmp_path / "n1", tmp_path / "copy", "test", "n1").checked
        assert checked.log_index >= report.execution.log_index
        assert checked.digest == service.state.digest_at(checked.log_index)
        assert 0 < checked.snapshot_index <= checked.history.last_index <= checked.log_index


def test_history_written_during_a_backup_is_not_copied(node, target, monkeypatch):
    after_opening(monkeypatch, lambda: write_history(node, 21))
    assert create_backup(node.folder, target, *N1).checked.history.last_index == 15


def test_a_snapshot_taken_during_a_backup_leaves_no_history_gap(node, target, monkeypatch):
    after_opening(monkeypatch, lambda: (write_history(node, 21), node.snapshot()))
    checked = create_backup(node.folder, target, *N1).checked
    assert (checked.snapshot_index, checked.history) == (21, CheckedHistory(0, 21, gaps=()))


def test_the_manifest_lists_a_gap_in_the_history(node, target):
    with closing(Store(node.folder / HISTORY_PATH, is_durable=False)) as store:
        store.skip(18)
    write_history(node, 21)
    manifest = create_backup(node.folder, target, *N1)
    assert manifest.checked.history == CheckedHistory(19, 21, gaps=((16, 18),))
    assert verify_backup(target) == manifest


def test_the_history_of_an_earlier_release_is_copied(node, target):
    (node.folder / HISTORY_PATH).unlink()
    write_earlier_file(node.folder / HISTORY_PATH, [], 15)
    assert create_backup(node.folder, target, *N1).checked.history == CheckedHistory(0, 15, gaps=())


def spoil_index(node):
    """Only SQLite's own check finds this."""
    with closing(sqlite3.connect(node.folder / HISTORY_PATH)) as history:
        (page,) = history.execute("SELECT rootpage FROM sqlite_master WHERE name = 'blocks'").fetchone()
        (page_bytes,) = history.execute("PRAGMA page_size").fetchone()
    flip(node.folder / HISTORY_PATH, (page - 1) * page_bytes)


@pytest.mark.parametrize(
    ("spoil", "error", "words"),
    [
        (lambda node: (node.folder / EVIDENCE_NAME).touch(), StateDivergedError, "differed from"),
        (lambda node: (node.folder / CONFLICT_NAME).touch(), LogConflictError, "has a different log"),
        (lambda node: flip(node.path("log", 0), 300), DamagedLogError, "is damaged.*n1/log-"),
        (lambda node: flip(node.path("snapshot"), -9), DamagedLogError, "is damaged.*n1/snapshot-"),
        (lambda node: (node.log.record_voter(False), node.flush()), DataFolderError, "caught up.*back up another node"),
        (lambda node: write_history(node, 22, "00"), DataFolderError, "has entry 22, but the log ends with entry 21"),
        (lambda node: write_history(node, 16, "00"), DamagedLogError, "belongs to another log"),
    ],
)
def test_a_backup_of_a_damaged_folder_fails_and_leaves_no_files(node, target, monkeypatch, spoil, error, words):
    monkeypatch.setattr(backup, "_PAUSE_S", 0)
    spoil(node)
    with pytest.raises(error, match=words):
        create_backup(node.folder, target, *N1)
    assert not target.exists()


def spoil_items(node):
    with closing(sqlite3.connect(node.folder / HISTORY_PATH, isolation_level=None)) as history:
        history.execute("INSERT INTO blocks VALUES (1 << 32, 1, 1, 1, 1, 1, x'0102')")


@pytest.mark.parametrize("spoil", [spoil_index, spoil_items, lambda node: flip(node.folder / HISTORY_PATH, 0)])
def test_a_backup_of_a_damaged_history_succeeds_and_records_the_damage(node, target, spoil):
    spoil(node)
    manifest = create_backup(node.folder, target, *N1)
    assert manifest.checked.history.is_damaged
    assert bool(manifest.checked.history.gaps) == (spoil is not spoil_index)
    assert verify_backup(target) == manifest


@pytest.mark.parametrize("failures", [1, 99], ids=["one failed read", "a bad sector"])
def test_a_backup_retries_a_failed_read_and_omits_only_unreadable_data(node, target, monkeypatch, failures):
    path, pread, attempts = node.folder / HISTORY_PATH, os.pread, []

    def copy(*arguments, **options):
        attempts.append(1)
        if len(attempts) <= failures:
            raise sqlite3.DatabaseError("database disk image is malformed")
        sqlite3.Connection.backup(*arguments, **options)

    def read(descriptor, size, offset):
        if os.fstat(descriptor).st_ino == path.stat().st_ino and offset <= bad < offset + size:
            raise OSError(errno.EIO, "Input/output error")
        return pread(descriptor, size, offset)

    monkeypatch.setattr(backup, "_PAUSE_S", 0)
    monkeypatch.setattr(backup.Database, "backup", copy)
    monkeypatch.setattr(os, "pread", read)
    with closing(Store(path, is_durable=False)) as live:
        live.add(18, [], bytes.fromhex(node.digests[18]))  # Only the write-ahead file has this.
        (page,) = live._connection.execute("SELECT rootpage FROM sqlite_master WHERE name = 'candles'").fetchone()
        bad = (page - 1) * live.file.page_bytes
        manifest = create_backup(node.folder, target, *N1)
    assert manifest.checked.history == CheckedHistory(0, 18, (), is_damaged=failures > 1)
    assert verify_backup(target) == manifest


def commit(node, index):
    node.log.commit_index = index
    node.log.record_commit()
    node.flush()


@pytest.mark.parametrize("of_cluster", [16, 22], ids=["its last entries may be those of a deposed leader", "too short"])
def test_a_backup_fails_if_the_node_does_not_reach_the_cluster_commit_index(node, target, monkeypatch, of_cluster):
    monkeypatch.setattr(backup, "_CATCH_UP_S", 0)
    commit(node, 15)
    with pytest.raises(DataFolderError, match=f"n1 is behind.*up to entry 15.*has committed entry {of_cluster}"):
        create_backup(node.folder, target, *N1, lambda _: of_cluster)
    assert not target.exists()


def test_a_backup_waits_for_a_slightly_lagging_node_to_catch_up(node, target):
    def go_on(_):
        commit(node, node.enter_orders(3))
        return 24

    assert create_backup(node.folder, target, *N1, go_on).checked.log_index == 24


def test_invalid_source_or_target_folders_are_refused_and_left_unchanged(node, tmp_path):
    (tmp_path / "used").mkdir()
    (tmp_path / "used" / "mine").write_text("kept")
    for folder, target, node_id, words in (
        ("n1", "used", "n1", "is not an empty folder"),
        ("n1", "used/mine", "n1", "is not an empty folder"),
        ("n1", "used/mine/below", "n1", "cannot use"),
        ("n1", "n1/copy", "n1", "is within the folder of n1"),
        ("n1", "new", "n2", "belongs to n1 of cluster local-3"),
        ("n2", "new", "n2", "there is no folder"),
    ):
        with pytest.raises(RaftbookError, match=words):
            create_backup(tmp_path / folder, tmp_path / target, N1.cluster, node_id)
    assert (tmp_path / "used" / "mine").read_text() == "kept"


def test_an_interrupted_backup_does_not_verify_and_is_cleaned_up(node, target, monkeypatch):
    def interrupt(_):
        with pytest.raises(DataFolderError, match="was not finished"):
            verify_backup(target)
        raise KeyboardInterrupt

    target.mkdir(parents=True)
    monkeypatch.setattr(backup.secrets, "token_hex", interrupt)
    with pytest.raises(KeyboardInterrupt):
        create_backup(node.folder, target, *N1)
    assert list(target.iterdir()) == []


@pytest.mark.parametrize("has_history", [True, False])
@pytest.mark.system
def test_a_backup_to_a_full_disk_reports_the_cause_and_leaves_no_files(node, tmp_path, has_history):
    if not has_history:
        (node.folder / HISTORY_PATH).unlink()
    with small_file_system(tmp_path / "small", 8_192):
        with pytest.raises(StorageFullError, match="has no room for the backup"):
            create_backup(node.folder, tmp_path / "small", *N1)
        assert list((tmp_path / "small").iterdir()) == []


def test_file_manager_metadata_files_do_not_invalidate_a_backup(node, target):
    manifest = create_backup(node.folder, target, *N1)
    for name in (".DS_Store", "._backup.json", "Thumbs.db"):
        (target / name).write_bytes(b"?")
    assert verify_backup(target) == manifest


def change_manifest(target, change):
    manifest = json.loads((target / "backup.json").read_text())
    change(manifest)
    (target / "backup.json").write_text(json.dumps(manifest))


@pytest.mark.sweep
@pytest.mark.parametrize(
    ("spoil", "words"),
    [
        (lambda target: flip(target / HISTORY_PATH, -1), "history.sqlite has changed"),
        (lambda target: max(target.glob("log-*")).unlink(), "is missing"),
        (lambda target: (target / f"{HISTORY_PATH}-wal").touch(), "was added"),
        (lambda target: (target / "backup.json").unlink(), "is not a backup"),
        (lambda target: (target / "backup.json").write_text("{"), "backup.json is damaged"),
        (lambda target: change_manifest(target, lambda found: found.pop("files")), "backup.json is damaged"),
        (lambda target: change_manifest(target, lambda found: found.update(version=2)), "has the version 2"),
        (lambda target: change_manifest(target, lambda found: found["checked"].update(log_index=9)), "do not hold"),
    ],
)
def test_a_backup_modified_after_its_creation_fails_verification(node, target, spoil, words):
    create_backup(node.folder, target, *N1)
    spoil(target)
    with pytest.raises(RaftbookError, match=words):
        verify_backup(target)
