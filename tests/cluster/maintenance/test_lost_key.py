"""A node enters a new admin key by itself, but never a key of its configuration."""

from contextlib import closing

import pytest
from msgspec.structs import replace
from structlog.testing import capture_logs

from raftbook.cluster.config.cluster import SecurityConfig
from raftbook.cluster.maintenance.lost_key import KeyEntry, check_stopped_node
from raftbook.cluster.member.storage_folder import StorageFolder
from raftbook.errors import ConfigError, DataFolderError, MajorityNeededError, RaftbookError
from raftbook.serving.process.node import _log_differences
from raftbook.vocabulary.types import Role
from tests.support.api_keys import creation_of, key_of
from tests.support.memory_node import MemoryNode, make_config

LOST, NEW = (creation_of(key_of(Role.ADMIN, key_id), "*") for key_id in ("admin001", "admin002"))


def config_of(count):
    config = make_config(*(f"127.0.0.1:{8101 + number}" for number in range(count)))
    return replace(config, keys=(LOST,), security=SecurityConfig(require_keys=True))


@pytest.mark.parametrize("count", [1, 3])
async def test_a_new_admin_key_takes_effect_on_commit_and_is_logged(count):
    nodes, entry = MemoryNode(config_of(count)).cluster_nodes, KeyEntry(NEW, timeout_s=60)
    node = nodes[f"n{count}"]
    assert not entry.watch(node)
    nodes.run()
    with capture_logs() as logs:
        assert entry.watch(node)
    assert [log["key_id"] for log in logs] == [NEW.key_id]
    assert all(NEW.key_id in one.state.exchange.api_keys.records for one in nodes.values())


async def test_admin_key_recovery_times_out_without_a_majority_and_submits_no_key():
    node, entry = MemoryNode(config_of(3)), KeyEntry(NEW, timeout_s=60)
    node.lose_majority()
    assert not entry.watch(node)
    node.wait(61)
    with pytest.raises(MajorityNeededError, match="start the other nodes"):
        entry.watch(node)
    assert (entry.is_done, node.taken) == (False, 0)


async def test_a_rejected_admin_key_raises_an_error_with_the_reason():
    node, entry = MemoryNode(config_of(1)), KeyEntry(NEW._replace(public_key=LOST.public_key), timeout_s=60)
    entry.watch(node)
    node.cluster_nodes.run()
    with pytest.raises(RaftbookError, match="refused the key: another key has"):
        entry.watch(node)


def test_admin_key_recovery_checks_its_preconditions(tmp_path):
    with pytest.raises(DataFolderError, match="has no log"):
        check_stopped_node(config_of(1), "n1", tmp_path)
    assert not any(tmp_path.iterdir())
    running = StorageFolder.open(tmp_path / "n1", "test", "n1", "fsync")
    with closing(running), pytest.raises(DataFolderError, match="stop that process"):
        check_stopped_node(config_of(1), "n1", tmp_path)
    with pytest.raises(ConfigError, match="require_keys = true"):
        check_stopped_node(make_config(), "n1", tmp_path)
    check_stopped_node(config_of(1), "n1", tmp_path)


@pytest.mark.parametrize("added", [NEW, NEW._replace(key_id=LOST.key_id)], ids=["new id", "new secret"])
async def test_an_api_key_configured_after_bootstrap_is_reported_but_not_created(added):
    node = MemoryNode(config_of(1))
    node.config = replace(node.config, keys=(LOST, added))
    with capture_logs() as logs:
        await _log_differences(node)
    assert [(log["name"], log["key_id"]) for log in logs] == [(added.name, added.key_id)]
    assert node.taken == 0
