"""A venue runs from a copy of the source that lacks both folders `extras`."""

import json
import os
import shutil
import subprocess
import sys

import pytest

from raftbook.extras.local_cluster.local_cluster import LocalCluster
from tests.support.sources import EXTRAS, MODULES, ROOT, within
from tests.system.raftbook_command import environment
from tests.system.system_cluster import DEADLINE_S

pytestmark = pytest.mark.system

ALICE = """
import os, signal, sys, raftbook

with raftbook.Instance(sys.argv[1], account="alice") as alice:
    alice.buy("ACME", 4, price=100)
    os.kill(int(sys.argv[2]), signal.SIGKILL)
    alice.buy("ACME", 5, price=100)
    print(alice.book("ACME")["asks"])
"""


def copy_without_extras(folder):
    for package in ("raftbook", "cli", "cluster_configs"):
        shutil.copytree(ROOT / package, folder / package, ignore=shutil.ignore_patterns("*.so", "__pycache__"))
    for name in EXTRAS:
        shutil.rmtree(folder / name.replace(".", "/"))
    assert len([*folder.glob("*/**/*.py")]) == sum(not within(module.name, EXTRAS) for module in MODULES)


async def test_three_nodes_and_two_instances_trade_through_a_failover(tmp_path):
    copy_without_extras(tmp_path / "source")
    variables = {"PYTHONPATH": os.fspath(tmp_path / "source")}

    def python(*arguments, exit_code=0):
        options = {"cwd": tmp_path, "env": environment() | variables, "text": True, "timeout": DEADLINE_S}
        ended = subprocess.run([sys.executable, *arguments], capture_output=True, check=False, **options)
        assert ended.returncode == exit_code, ended.stderr
        return ended.stdout + ended.stderr if exit_code else ended.stdout

    assert "No module named 'raftbook.extras'" in python("-c", "import raftbook.sandbox", exit_code=1)
    assert "Start here" in python("-m", "raftbook", "--help")

    with LocalCluster(tmp_path / "venue") as cluster:
        cluster.node_environments = dict.fromkeys([*cluster.node_ids, "bob"], variables)
        cluster.start()
        leader = await cluster.wait_for_leader(deadline_s=DEADLINE_S)
        bob = cluster.start_instance("bob")
        await cluster.wait_for_instance(bob, deadline_s=DEADLINE_S)
        python("-m", "raftbook", "submit", "sell", "10", "ACME", "@", "100", "--account", "bob", "--url", bob)

        assert python("-c", ALICE, cluster.url(leader), str(cluster.process_id(leader))) == "[['100.00', '1']]\n"

        assert not cluster.is_running(leader)
        cluster.start(leader)
        python("-m", "raftbook", "submit", "sell", "2", "ACME", "@", "100", "--account", "bob", "--url", bob)
        await cluster.wait_for_equal_state(deadline_s=DEADLINE_S)
        await cluster.wait_for_instance(bob, deadline_s=DEADLINE_S)
        assert json.loads(python("-m", "raftbook", "book", "ACME", "--url", bob))["asks"] == [["100.00", "3"]]
