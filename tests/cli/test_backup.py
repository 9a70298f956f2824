"""`raftbook backup`: what it prints, and that `raftbook log` reads the copy."""

from __future__ import annotations

import pytest

from tests.offline.written_node import ACME, WrittenNode, write_history


@pytest.fixture
def node(tmp_path):
    """Entries 1 to 11, with a snapshot at 6."""
    node = WrittenNode(tmp_path / "n1")
    node.enter(ACME)
    node.enter_orders(5)
    node.snapshot()
    node.enter_orders(5)
    yield node
    node.close()


@pytest.fixture
def backup(raftbook, tmp_path):
    where = ("--config", "local-3", "--id", "n1", "--data-dir", str(tmp_path))
    return lambda output: raftbook("backup", str(tmp_path / "copy"), *where, "-o", output)


def test_the_copy_replays_to_the_digest_that_was_printed(node, backup, raftbook):
    write_history(node, 11)
    made = backup("json")
    assert (made.exit_code, made.stderr) == (0, "")
    assert (made.json["node"], made.json["log_index"], made.json["digest"]) == ("n1", 11, node.digests[11])
    replayed = raftbook("log", "replay", "--data-dir", made.json["folder"], "-o", "json")
    assert (replayed.exit_code, replayed.json["digest"]) == (0, node.digests[11])
    again = backup("json")
    assert again.exit_code == 1
    assert "give a new or empty folder" in again.stderr


@pytest.mark.parametrize(("index", "words"), [(None, "the node has no history"), (3, "entries 4 to 6 are missing")])
def test_it_says_what_the_history_lacks(node, backup, index, words):
    if index is not None:
        write_history(node, index)
    made = backup("table")
    assert made.exit_code == 0
    assert words in made.stdout
    assert "history is incomplete" in made.stderr
