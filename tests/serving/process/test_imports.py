"""A client, an instance and a node load no extra that they do not use, nor what only the others need."""

import re
import subprocess
import sys
from functools import partial

import pytest

from raftbook.client import RaftbookClient
from raftbook.extras.local_cluster.local_cluster import LocalCluster
from tests.support.sources import EXTRAS, within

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


@pytest.mark.system
async def test_a_node_imports_nothing_of_its_own_while_it_serves(tmp_path, monkeypatch):
    monkeypatch.setenv("PYTHONPROFILEIMPORTTIME", "1")
    with LocalCluster(tmp_path, node_count=1) as cluster:
        cluster.start()
        await cluster.wait_for_leader(deadline_s=60)
        async with RaftbookClient(cluster.url("n1")) as client:
            await client.transfers(limit=1)  # The history's process has started too.
            before = cluster.log_path("n1").read_text()
            async with client.local_book("ACME"):
                for enter in (client.sell, client.buy):
                    await enter("ACME", 1, price=100, account="alice")
            for read in (client.tickers, client.fills, client.balances, client.voters, partial(client.candles, "ACME")):
                await read()
        later = cluster.log_path("n1").read_text().removeprefix(before)
    assert "raftbook.serving.process.node" in before
    assert re.findall(r"^import time:.*\| +((?:raftbook|cli)\b.*)", later, re.MULTILINE) == []


@pytest.mark.system
@pytest.mark.parametrize(
    ("words", "mode"), [("book --help", "all"), ("book --watch --help", "normal"), ("instance start --help", "normal")]
)
def test_only_a_short_command_makes_all_imports_lazy(words, mode):
    code = "import sys; from cli.main import app; app(standalone_mode=False); print(sys.get_lazy_imports())"
    done = subprocess.run([sys.executable, "-c", code, *words.split()], capture_output=True, text=True, check=True)
    assert done.stdout.split()[-1] == mode
