"""PySyncObj's version, private names and clock."""

import ast
import time
from pathlib import Path

import pytest
from pysyncobj import SyncObj

from raftbook.cluster.replication import syncobj
from raftbook.errors import ConfigError
from raftbook.extras.simulator.world.cluster import SimulatedCluster


def test_every_private_pysyncobj_name_in_use_exists():
    folder = Path(syncobj.__file__).parent
    tree = ast.parse((folder / "raft_core.py").read_text() + (folder / "syncobj.py").read_text())
    used = {node.attr for node in ast.walk(tree) if isinstance(node, ast.Attribute)}
    used |= {node.name for node in ast.walk(tree) if isinstance(node, ast.FunctionDef)}
    private = {name for name in used if name.startswith("_SyncObj__")}
    assert len(private) > 20
    with SimulatedCluster(seed=1) as cluster:
        core = cluster.nodes["n1"].member.raft._core._core
        known = {*vars(core), *vars(SyncObj), *SyncObj.__init__.__code__.co_names}
        assert [name for name in private if name not in known] == []


def test_an_unsupported_pysyncobj_version_is_refused(monkeypatch):
    monkeypatch.setattr(syncobj, "version", lambda _name: "0.3.18")
    with pytest.raises(ConfigError, match=r"pip install pysyncobj==0\.3\.17"):
        syncobj.check_version()


def test_pysyncobj_uses_the_same_monotonic_clock_as_the_node():
    """Its own one is not corrected by NTP: after a day the two differ by more than an election takes."""
    clock = syncobj.use_clock(time.monotonic)
    syncobj.use_clock(clock)
    assert clock is time.monotonic
