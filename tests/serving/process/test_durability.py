"""The configured durability reaches the disk of a real node."""

from contextlib import nullcontext

import pytest

from raftbook.basics.listening import free_ports
from raftbook.cluster.config.cluster import ClusterConfig, Config, Durability, NodeConfig
from raftbook.cluster.replication.storage import disk
from raftbook.serving.process import node as runner


@pytest.mark.interpreted
@pytest.mark.parametrize(("setting", "syncs"), [({}, True), ({"durability": Durability.OS}, False)])
def test_a_node_syncs_its_log_unless_it_is_told_not_to(setting, syncs, tmp_path, monkeypatch):
    synced = []

    async def write_a_vote(_config, node_id, folder, *_arguments, **_named):
        monkeypatch.setattr(disk, "sync_bytes", synced.append)
        folder.journal.record_vote(1, node_id)
        folder.wal.write_batch(folder.wal.take_batch())
        return 0

    monkeypatch.setattr(runner, "_serve", write_a_vote)
    for changes_the_process in ("configure_logs", "raise_descriptor_limit", "tune_garbage_collector", "without_looks"):
        monkeypatch.setattr(runner, changes_the_process, lambda *_: nullcontext())
    peer, api = (f"127.0.0.1:{port}" for port in free_ports(2))
    node = NodeConfig(id="n1", peer_address=peer, api_address=api)
    assert runner.run(Config(cluster=ClusterConfig(name="test", **setting), nodes=(node,)), "n1", tmp_path) == 0
    assert bool(synced) == syncs
