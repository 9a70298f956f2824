"""A start reads only the end of the record, and finds the same as by reading all of it."""

import os
from contextlib import closing
from hashlib import sha256

import pytest

from raftbook.errors import StorageError
from raftbook.instance import folder as folders
from raftbook.instance.folder import InstanceFolder, Record
from raftbook.notary.checkpoints import Checkpoint, checkpoint_text
from raftbook.notary.notes import Signer
from raftbook.notary.voters import Voters
from raftbook.tape.blocks import Tree
from tests.tiers import needs_linux

SIGNER, CLUSTER = Signer("n1", bytes(32)), "a" * 32


@pytest.fixture(autouse=True)
def _close_bookmarks(monkeypatch):
    """Each fourth line has one."""
    monkeypatch.setattr(folders, "BOOKMARK_BYTES", 400)
    monkeypatch.setattr(folders, "BOOKMARKS_KEPT", 3)
    for call in ("fsync", "fdatasync"):
        monkeypatch.setattr(os, call, lambda _: None, raising=False)


@pytest.fixture
def lines_read(monkeypatch):
    lines, extended = [], Record.extended
    monkeypatch.setattr(Record, "extended", lambda *line: lines.append(line) or extended(*line))
    return lines


def hashes(first, end):
    return b"".join(sha256(b"%d" % block).digest() for block in range(first, end))


def signed(tree):
    return Checkpoint.parse(SIGNER.sign(checkpoint_text(CLUSTER, tree.size, tree.root)).format())


def grown(path, lines=0, first_block=0):
    """Opens the folder, and returns its record after more lines of two blocks each."""
    with closing(InstanceFolder(path)) as folder:
        if folder.record is None:
            tree = Tree().extended(hashes(0, first_block))
            folder.trust(SIGNER.sign(Voters(CLUSTER, 1, (SIGNER.verifier,)).format()).format())
            folder.begin(signed(tree), tree, 0)
        for _ in range(lines):
            size = folder.record.tree.size
            more = hashes(size, size + 2)
            folder.extend(signed(folder.record.tree.extended(more)), more, size, None if size % 7 else (size + 1, size))
        return folder.record


def test_startup_reads_only_a_few_lines_of_a_long_audit_file(tmp_path, lines_read):
    for lines in (30, 1, 1, 1, 1):
        record = grown(tmp_path, lines)
        lines_read.clear()
        assert (grown(tmp_path), len(record.unchecked)) == (record, 5)
        assert len(lines_read) <= 4


def test_missing_or_outdated_bookmarks_are_rebuilt(tmp_path):
    """They are missing in the folder of an earlier release, old after a crash, and ahead after a restore."""
    path, others = tmp_path / "own" / "bookmarks", []
    for lines, first_block in ((6, 0), (17, 0), (30, 0), (15, 2)):
        grown(tmp_path / str(lines), lines, first_block)
        others.append((tmp_path / str(lines) / "bookmarks").read_bytes())
    record = grown(path.parent, 16)
    right, blocks = path.read_bytes(), path.with_name("blocks").read_bytes()
    for content in (None, b"", right[:-9], right.replace(b"14", b"13"), *others):
        assert content != right
        path.unlink() if content is None else path.write_bytes(content)
        assert grown(path.parent) == record
        assert (path.read_bytes(), path.with_name("blocks").read_bytes()) == (right, blocks)


@pytest.mark.parametrize("syncs", range(5))
def test_a_crash_while_appending_to_the_audit_file_loses_at_most_the_new_line(tmp_path, monkeypatch, syncs):
    needs_linux("fdatasync")
    grown(tmp_path, 8)
    left = [None] * syncs
    with monkeypatch.context() as crashing:
        for call in ("fsync", "fdatasync"):
            crashing.setattr(os, call, lambda _: left.pop())
        with pytest.raises(IndexError):
            grown(tmp_path, 1)
    assert grown(tmp_path).tree.size == (16 if syncs < 2 else 18)
    record = grown(tmp_path, 5)
    (tmp_path / "bookmarks").unlink()
    assert grown(tmp_path) == record


def test_looking_up_a_past_merkle_root_reads_only_a_few_lines_of_the_audit_file(tmp_path, lines_read):
    grown(tmp_path, 20)
    with closing(InstanceFolder(tmp_path)) as folder:
        for size in range(41):
            lines_read.clear()
            assert folder.root_at(size, folder.checkpoint) == Tree().extended(hashes(0, size)).root
        assert len(lines_read) <= 4


def test_a_truncated_audit_record_is_detected_despite_bookmarks(tmp_path):
    grown(tmp_path, 20)
    os.truncate(tmp_path / "blocks", 1_000)
    with pytest.raises(StorageError, match="blocks is damaged"):
        InstanceFolder(tmp_path)


def test_startup_removes_temporary_files_left_by_a_crash(tmp_path):
    grown(tmp_path, 1)
    (tmp_path / "checkpoint.0123abcd.new").touch()
    grown(tmp_path)
    assert not [*tmp_path.glob("*.new")]
