"""A client, an instance and a node load no extra that they do not use, nor what only the others need."""

import subprocess
import sys

import pytest

from tests.test_architecture import EXTRAS, within

ROSTER_ENDPOINT = {
    "raftbook.extras",
    "raftbook.extras.classroom",
    *(
        f"raftbook.extras.classroom.{name}"
        for name in ("endpoint", "naming", "owners", "people", "pseudonyms", "reader")
    ),
}
RAFT = ["pysyncobj", "raftbook.cluster.member", "raftbook.cluster.replication.raft_node"]
CLIENT = "import sys; from raftbook.client import *; print(*sys.modules)"
HANDLE = "import sys; from raftbook import Instance; print(*sys.modules)"
INSTANCE = "import sys, cli.main, cli.commands.trading.instance, raftbook.instance.process; print(*sys.modules)"
NODE = """
import gc, sys, cli.main, cli.commands.operating.node
from raftbook.serving.process.imports import quick_imports
with quick_imports():
    import raftbook.serving.process.node
print(*sys.modules)
assert gc.isenabled()
import rich.console
"""


@pytest.mark.system
def test_a_sandbox_does_not_import_rich_or_pygments():
    code = "import sys, raftbook.extras.sandbox.__main__; print(*sys.modules)"
    loaded = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True, timeout=60)
    assert {"httpx2", "pygments", "rich"} & set(loaded.stdout.split()) == {"httpx2"}


@pytest.mark.wide
@pytest.mark.parametrize(
    ("code", "unwanted"),
    [
        (CLIENT, ["raftbook.engine", "raftbook.cluster", "raftbook.serving"]),
        (HANDLE, ["raftbook.engine", "raftbook.cluster", "raftbook.serving"]),
        (INSTANCE, RAFT),
        (NODE, ["cryptography.x509", "httpx2", "rich", "raftbook.client", "raftbook.instance"]),
    ],
    ids=["client", "handle", "instance", "node"],
)
def test_a_program_imports_only_the_modules_that_it_needs(code, unwanted):
    loaded = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True, timeout=60)
    modules = set(loaded.stdout.split())
    assert not modules & {*unwanted, "raftbook.market_data.market_data"}
    assert {name for name in modules if within(name, EXTRAS)} <= (
        ROSTER_ENDPOINT if code in (NODE, INSTANCE) else set()
    )
