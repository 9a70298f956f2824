"""A backup holds the references of the last 30 days, or says that it does not."""

import shutil
import sqlite3
from contextlib import closing

import pytest
from typer.testing import CliRunner

from cli.main import app
from raftbook.basics.file_names import HISTORY_PATH, REFERENCES_PATH
from raftbook.cluster.offline.backup import create_backup, verify_backup
from raftbook.cluster.offline.backup_references import CheckedReferences
from raftbook.engine import AddAsset, Deposit, Number
from raftbook.records.history.references.index import ReferenceIndex
from raftbook.records.history.store import Store
from raftbook.vocabulary.commands import RaiseLevel
from raftbook.vocabulary.types import DAY_NS, NEWEST_LEVEL
from tests.cluster.offline.written_node import N1, START_TIME, WrittenNode, write_config
from tests.support.direct_history import take_in


def write_node(folder, payment_count):
    """Writes a node whose retention has removed all payments but the last. They are the entries from 2 on."""
    (folder / HISTORY_PATH).parent.mkdir(parents=True)
    with closing(WrittenNode(folder)) as node, closing(Store(folder / HISTORY_PATH, is_durable=False)) as store:
        deposits = [[Deposit("ann", "USD", Number(1, 0), f"r{number}")] for number in range(payment_count)]
        for commands in ([RaiseLevel(NEWEST_LEVEL), AddAsset("USD", 0)], *deposits):
            take_in(store, node.enter(*commands), node.last_result)
        node.snapshot()
        with closing(ReferenceIndex(store, folder / REFERENCES_PATH)) as index:
            store.retention.before_removal = lambda log_index: index.secure(log_index, lambda _: True)
            while store.retention.remove_before(node.state.exchange.time):
                pass
    return folder


@pytest.fixture
def folder(tmp_path, monkeypatch):
    monkeypatch.setattr("raftbook.cluster.offline.backup.time.time_ns", lambda: START_TIME + DAY_NS)
    return write_node(tmp_path / "n1", 10)


def test_a_backup_holds_the_references_that_retention_has_removed(folder, tmp_path):
    manifest = create_backup(folder, tmp_path / "backup", *N1)
    assert manifest.checked.references == CheckedReferences(has_index=True)
    assert REFERENCES_PATH in manifest.files
    assert verify_backup(tmp_path / "backup") == manifest


@pytest.mark.parametrize("fault", ["missing", "damaged", "ahead of the log"])
def test_an_unfit_index_is_left_out_and_the_backup_names_what_it_lacks(folder, tmp_path, fault):
    path = folder / REFERENCES_PATH
    if fault == "missing":
        path.unlink()
    elif fault == "damaged":
        with closing(sqlite3.connect(path)) as index, index:
            index.execute("UPDATE buckets SET content = substr(content, 1, 50) WHERE number = 0")
    else:
        shutil.copy(write_node(tmp_path / "later", 15) / REFERENCES_PATH, path)
    manifest = create_backup(folder, tmp_path / "backup", *N1)
    assert manifest.checked.references == CheckedReferences(has_index=False, missing=((1, 10),))
    assert REFERENCES_PATH not in manifest.files
    assert verify_backup(tmp_path / "backup") == manifest


def test_references_that_are_older_than_30_days_are_not_missed(folder, tmp_path, monkeypatch):
    (folder / REFERENCES_PATH).unlink()
    monkeypatch.setattr("raftbook.cluster.offline.backup.time.time_ns", lambda: START_TIME + 31 * DAY_NS)
    assert create_backup(folder, tmp_path / "backup", *N1).checked.references.missing == ()


def test_the_command_fails_for_missing_references_unless_that_is_accepted(folder, tmp_path):
    (folder / REFERENCES_PATH).unlink()
    node = "--config", write_config(tmp_path / "c.toml"), "--id", "n1", "--data-dir", str(tmp_path)
    for name, more, code in (("one", (), 1), ("two", ("--accept", "references"), 0)):
        done = CliRunner().invoke(app, ["backup", str(tmp_path / name), *node, "--accept", "unconfirmed", *more])
        assert (done.exit_code, "--accept references" in " ".join(done.stderr.split())) == (code, bool(code))
