"""Who may connect, and what his bytes can do: stock PySyncObj's faults, and raftbook there. Real sockets."""

import ast
import os
import pickle
import subprocess
import sys

import pytest

from raftbook.cluster.replication.membership import VOTERS_COMMAND
from raftbook.cluster.replication.network.binding import ID_COMMAND
from raftbook.cluster.replication.network.messages import AppendEntries
from tests.cluster.replication.pysyncobj_faults.scenarios import PROJECT_ROOT, run
from tests.support.cluster.simulated import entries_of, make_cluster

pytestmark = pytest.mark.campaign


class _Bomb:
    def __reduce__(self):
        return (os._exit, (99,))


class TestPickle:
    """Row 13: bytes of strangers, of the log and of every other file are unpickled, and so may do anything."""

    def test_stock_pysyncobj_executes_pickles_from_the_network_and_from_disk(self):
        outcome = run("stock_sockets.unpickled")
        assert outcome["executed_from"] == ["connection", "dump", "log", "term and vote"]

    def test_raftbook_treats_a_pickle_in_the_log_as_opaque_bytes(self):
        with make_cluster() as cluster:
            leader = cluster.settle()
            bomb = pickle.dumps(_Bomb())
            cluster.wait_applied(leader.propose(bomb))
            assert all(entries_of(node) == [bomb] for node in cluster.nodes.values())

    def test_no_pysyncobj_entry_type_makes_raftbook_unpickle_its_payload(self):
        with make_cluster() as cluster:
            leader = cluster.settle()
            follower = cluster.others(leader)[0]
            index = leader.status.last_index
            for kind in (kind for kind in range(256) if bytes([kind]) not in (VOTERS_COMMAND, ID_COMMAND)):
                term = leader.raft.term
                entries = ((term, bytes([kind]) + pickle.dumps(_Bomb())),)
                follower.raft.received(leader.node_id, AppendEntries(term, index, term, index, entries))
                index += 1
            assert follower.status.last_index == index
            leader.kill()
            cluster.others(leader, follower)[0].kill()
            follower.journal.committed(index)
            cluster.checks.needs_durability = False
            cluster.run_for(0.5)
            assert follower.raft.applied_index == index
            assert len(follower.applied) == 1

    def test_raftbook_source_never_uses_pickle_or_eval(self):
        banned = {"pickle", "cPickle", "marshal", "shelve", "dill", "cloudpickle", "eval", "exec", "__import__"}
        for path in sorted((PROJECT_ROOT / "raftbook").rglob("*.py")):
            for node in ast.walk(ast.parse(path.read_text())):
                names: set[str] = set()
                if isinstance(node, ast.Import):
                    names = {alias.name.partition(".")[0] for alias in node.names}
                elif isinstance(node, ast.ImportFrom):
                    names = {(node.module or "").partition(".")[0]} | {alias.name for alias in node.names}
                elif isinstance(node, ast.Call) and isinstance(node.func, ast.Name):
                    names = {node.func.id}
                assert not names & banned, f"{path}:{node.lineno} uses {names & banned}"


class TestUnauthenticatedPeers:
    """Row 14: a node is who it says it is, and so is an administrator."""

    def test_stock_pysyncobj_executes_an_order_from_an_unauthenticated_fake_leader(self):
        outcome = run("stock_sockets.self_declared_peer")
        assert outcome == {"believed": True, "leader": "localhost:9", "executed": ["forged order"]}

    def test_stock_pysyncobj_lets_an_unauthenticated_peer_read_the_log_and_add_a_member(self):
        outcome = run("stock_sockets.served_strangers")
        assert outcome["readers_saw"] >= 1
        assert outcome["members"] == ["localhost:9"]
        assert outcome["executed"] == ["secret order"]


class TestConnections:
    """Row 15: connections that nobody uses."""

    def test_stock_pysyncobj_never_closes_idle_connections(self):
        outcome = run("stock_sockets.idle_connections")
        assert outcome["kept"] == outcome["connections"]

    def test_stock_pysyncobj_stops_listening_after_running_out_of_descriptors(self):
        outcome = run("stock_sockets.no_descriptor_left")
        assert outcome["accepted"] > 5
        assert outcome["left"] == 0
        assert outcome["refused"]
        assert outcome["ready"]

    @pytest.mark.parametrize("loop", ["asyncio", "uvloop"])
    def test_raftbook_keeps_listening_after_running_out_of_descriptors(self, loop):
        command = [sys.executable, "-m", "tests.cluster.replication.pysyncobj_faults.flooded_transport", loop]
        result = subprocess.run(command, cwd=PROJECT_ROOT, capture_output=True, text=True, check=False, timeout=60)
        assert result.returncode == 0, result.stderr
        assert result.stdout.splitlines()[-1] == "out of descriptors, and connected afterwards"
