"""`raftbook backup` and `raftbook restore`: what they print, and that `raftbook log` reads their folders."""

import pytest
from msgspec.structs import replace

from raftbook.cluster.config.cluster_file import dumps, load_config
from raftbook.cluster.replication.network.binding import encode_cluster_id
from raftbook.vocabulary.commands import RaiseLevel
from raftbook.vocabulary.types import Role
from tests.cluster.offline.written_node import ACME, WrittenNode, write_config, write_history
from tests.support.api_keys import creation_of, key_of

pytestmark = pytest.mark.system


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
    where = ("--config", write_config(tmp_path / "three.toml"), "--id", "n1", "--data-dir", str(tmp_path))
    return lambda output, *more: raftbook("backup", str(tmp_path / "copy"), *where, "-o", output, *more)


def test_a_backup_replays_to_the_digest_that_was_printed(node, backup, raftbook):
    write_history(node, 11)
    made = backup("json")
    assert (made.exit_code, made.json["is_up_to_date"]) == (1, False)
    assert "No majority has confirmed the log (no answer came from n2 or n3)" in made.stderr
    assert (made.json["node"], made.json["log_index"], made.json["digest"]) == ("n1", 11, node.digests[11])
    replayed = raftbook("log", "replay", "--data-dir", made.json["folder"], "-o", "json")
    assert (replayed.exit_code, replayed.json["digest"]) == (0, node.digests[11])
    again = backup("json")
    assert again.exit_code == 1
    assert "give a new or empty folder" in again.stderr


@pytest.mark.parametrize(("index", "words"), [(None, "the node has no history"), (3, "entries 4 to 6 are missing")])
@pytest.mark.parametrize("accepted", [("unconfirmed",), ("gaps",), ("unconfirmed", "damage"), ("unconfirmed", "gaps")])
def test_a_backup_with_gaps_exits_with_0_only_if_each_flaw_is_accepted(node, backup, index, words, accepted):
    if index is not None:
        write_history(node, index)
    made = backup("table", *(f"--accept={flaw}" for flaw in accepted))
    assert made.exit_code == (accepted != ("unconfirmed", "gaps"))
    assert words in made.stdout
    assert ("--accept gaps" in made.stderr) == ("gaps" not in accepted)


def test_accepting_gaps_does_not_accept_a_damaged_history(node, backup):
    write_history(node, 11)
    with (node.folder / "history/history.sqlite").open("r+b") as file:
        file.seek(-4096, 2)
        file.write(b"\xff" * 4096)
    made = backup("json", "--accept=unconfirmed", "--accept=gaps")
    assert (made.exit_code, made.json["history"]["is_damaged"], "--accept damage" in made.stderr) == (1, True, True)


@pytest.mark.parametrize("role", [Role.ADMIN, Role.TRADE])
def test_a_practice_restore_requires_keys_if_the_backup_has_an_admin_key(node, backup, raftbook, tmp_path, role):
    node.enter(RaiseLevel(2))
    node.enter(creation_of(key_of(role, "someone1"), "*"))
    raftbook("restore", backup("json").json["folder"], "--practice", "--data-dir", str(tmp_path / "practice"))
    assert load_config(tmp_path / "practice/n1.toml", {}).security.require_keys == (role is Role.ADMIN)


def test_restore_needs_exactly_one_of_practice_and_same_cluster(raftbook):
    for flags in ((), ("--practice", "--same-cluster")):
        refused = raftbook("restore", "copy", *flags)
        assert (refused.exit_code, "give either --same-cluster" in refused.stderr) == (2, True)
    assert "needs --config and --id" in raftbook("restore", "copy", "--same-cluster").stderr


def test_a_practice_restore_writes_a_config_with_new_ports_and_never_overwrites_it(node, backup, raftbook, tmp_path):
    folder = tmp_path / "practice"
    restore = ("restore", backup("json").json["folder"], "--practice", "--config", "local-3", "--data-dir", str(folder))
    made = raftbook(*restore, "-o", "json")
    assert (made.exit_code, made.json["digest"]) == (0, node.digests[11])
    config = load_config(folder / "n1.toml", {})
    assert (config.cluster.id, config.node_folder("n1")) == (made.json["cluster_id"], folder / "n1")
    assert [config.url(own.id) for own in config.nodes] == [made.json["url"]] != [load_config("local-3", {}).url("n1")]
    assert made.json["cluster_id"] in raftbook("log", "status", "--data-dir", str(folder), "-o", "table").stdout
    assert "exists already" in raftbook(*restore).stderr


def test_restore_and_recover_accept_a_configuration_with_the_old_cluster_id(node, backup, raftbook, tmp_path):
    node.append(encode_cluster_id(old_id := "0" * 32))
    made, single = backup("json").json, load_config("single", {})
    assert made["cluster_id"] == old_id
    cluster = replace(single.cluster, name="local-3", id=old_id, data_dir=str(tmp_path / "new"))
    (config := tmp_path / "cluster.toml").write_text(
        dumps(replace(single, cluster=cluster, nodes=(replace(single.nodes[0], peer_address="127.0.0.1:1"),)))
    )
    where = ("--config", str(config), "--id", "n1", "-o", "table")
    for command in (("restore", made["folder"], "--same-cluster"), ("node", "recover", "--accept-loss")):
        done = raftbook(*command, *where)
        assert (done.exit_code, "Participants need the old list" in done.stderr) == (0, True)
    refused = raftbook("node", "recover", *where)
    assert (refused.exit_code, "first remove those that are lost" in refused.stderr) == (2, True)
    failed = raftbook("node", "recover", "--accept-loss", "--data-dir", str(tmp_path / "none"), *where)
    assert (failed.exit_code, "participants" in failed.stderr) == (1, False)


def test_backup_needs_no_node_id_if_the_cluster_has_only_one_node(node, raftbook, tmp_path):
    file = tmp_path / "cluster.toml"
    command = ("backup", str(tmp_path / "copy"), "--config", write_config(file), "--data-dir", str(tmp_path))
    assert "--id" in raftbook(*command).stderr
    three = load_config(file, {})
    file.write_text(dumps(replace(three, nodes=three.nodes[:1])))
    assert raftbook(*command, "-o", "json").json["digest"] == node.digests[11]
