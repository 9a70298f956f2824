"""Accidents of a node's machine: a missing volume, deleted files, no free descriptors, an upgrade on disk."""

import re
import shutil
import subprocess
import sys
from contextlib import ExitStack

import pytest

import raftbook as library
from raftbook.vocabulary.commands import AddAsset
from tests.support.waiting import until
from tests.system.raftbook_command import command_of, environment, raftbook
from tests.system.system_cluster import DEADLINE_S

pytestmark = pytest.mark.system

NOTED = {"RAFTBOOK_CLUSTER_REQUIRE_DATA_DIR": "true"}


async def paid_venue(make_cluster, variables=()):
    cluster = make_cluster(node_count=1, assets=[AddAsset("USD", 0)])
    (cluster.folder / "data").mkdir(parents=True)
    cluster.node_environments["n1"] = dict(variables)
    await cluster.start_and_elect()
    with library.connect(cluster.url("n1")) as venue:
        library.accepted(venue.deposit("ann", "USD", 100, reference="monday"))
        return cluster, venue.cluster()["id"]


def id_and_balance(cluster):
    with library.connect(cluster.url("n1")) as venue:
        return venue.cluster()["id"], venue.balances(consistency="linearizable")[0]["balance"]


async def test_a_venue_without_its_volume_founds_nothing_until_a_backup_is_restored(make_cluster):
    cluster, cluster_id = await paid_venue(make_cluster, NOTED)
    config, note = ("--config", str(cluster.config_path("n1")), "--id", "n1"), cluster.folder / "cluster.json"
    await until(note.exists, deadline_s=DEADLINE_S)
    await cluster.terminate()
    assert raftbook("backup", "saved", *config, folder=cluster.folder).returncode == 0
    cluster.wipe("n1")
    (cluster.data_folder("n1") / "lost+found").mkdir(parents=True)

    refused = raftbook("node", "start", *config, folder=cluster.folder, variables=NOTED)
    assert (refused.returncode, "on a volume" in refused.stderr, str(note) in refused.stderr) == (1, True, True)
    assert f"`raftbook restore BACKUP --same-cluster {' '.join(config)}`" in refused.stderr

    assert raftbook("restore", "saved", "--same-cluster", *config, folder=cluster.folder).returncode == 0
    await cluster.start_and_elect()
    restored_id, balance = id_and_balance(cluster)
    assert (restored_id != cluster_id, balance) == (True, "100")
    await until(lambda: restored_id in note.read_text(), deadline_s=DEADLINE_S)


async def test_a_founder_with_peers_and_an_empty_folder_waits_for_them(make_cluster):
    cluster, cluster_id = await paid_venue(make_cluster, NOTED)
    for _ in range(2):
        promote = ("cluster", "promote", await cluster.join(), "--url", cluster.url("n1"))
        assert raftbook(*promote, folder=cluster.folder).returncode == 0
    await until(lambda: '"has_peers":true' in (cluster.folder / "cluster.json").read_text(), deadline_s=DEADLINE_S)
    await cluster.terminate()
    cluster.wipe("n1")
    cluster.start("n1")
    await cluster.wait_for_role("n1", "learner")
    cluster.start("n2", "n3")
    await cluster.wait_for_role("n1", "follower", "leader")
    assert id_and_balance(cluster) == (cluster_id, "100")
    assert "the node's folder is empty" in cluster.log_path("n1").read_text()


@pytest.mark.parametrize(("lost", "variables"), [("n1", {}), ("n1/log-*", NOTED)])
async def test_the_only_node_saves_its_state_and_halts_when_its_files_are_deleted(make_cluster, lost, variables):
    cluster, cluster_id = await paid_venue(make_cluster, variables)
    own, config = cluster.data_folder("n1"), ("--config", str(cluster.config_path("n1")), "--id", "n1")
    assert raftbook("backup", "old", *config, folder=cluster.folder).returncode == 0
    key = (own / "signing.key").read_bytes()
    for path in own.parent.glob(lost):
        path.rename(cluster.folder / path.name)  # Unlike a recursive removal, this is one step.
    await until(lambda: not cluster.is_running("n1"), deadline_s=DEADLINE_S)
    (saved,) = own.parent.glob("n1.*")
    assert re.search(f"{re.escape(str(saved))} has the state.*history may lack", cluster.log_path("n1").read_text())

    (older := own.with_name("n1.rescued-20200101T000000Z")).mkdir()
    for words in ("node", "start"), ("restore", "old", "--same-cluster"):
        refused = raftbook(*words, *config, folder=cluster.folder, variables=variables)
        assert refused.returncode == 1
        assert f"{saved} has the state" in refused.stderr
        assert f"elsewhere too: {older}" in refused.stderr
    assert own.exists() == (lost != "n1")

    older.rmdir()
    shutil.rmtree(own, ignore_errors=True)
    saved.rename(own)
    await cluster.start_and_elect()
    assert (id_and_balance(cluster), (own / "signing.key").read_bytes()) == ((cluster_id, "100"), key)


@pytest.mark.parametrize("fault", ["resource.setrlimit(resource.RLIMIT_NOFILE, (3, 3))", "sys.stderr = None"])
def test_no_error_prevents_a_halt(fault):
    code = f"import resource, sys; from raftbook.serving.process.node import halt; {fault}; halt(KeyError())"
    assert subprocess.run([sys.executable, "-c", code], capture_output=True, check=False).returncode == 70


async def test_an_address_of_another_cluster_is_named_by_the_check_and_by_a_client(make_cluster, caplog):
    clusters = make_cluster(node_count=1), make_cluster(node_count=1)
    for cluster in clusters:
        await cluster.start_and_elect()
    ours, theirs = (cluster.url("n1") for cluster in clusters)
    checked = raftbook("cluster", "status", "--check", "--url", f"{ours},{theirs}", folder=clusters[0].folder)
    assert (checked.returncode, f"{theirs} belongs to another cluster than {ours}" in checked.stderr) == (1, True)
    async with library.RaftbookClient(ours, theirs) as client:
        await client.cancel_all("ann")
        await until(lambda: "check the client's addresses" in caplog.text, deadline_s=DEADLINE_S)


CLIENT = """
import os, sys, raftbook
client = raftbook.SyncClient(os.environ["RAFTBOOK_URL"])
before = {*sys.modules}
for _ in sys.stdin:
    next(client.watch(account="ann"))
    print(client.cancel_all("bob")["status"], flush=True)
    assert {*sys.modules} == before, {*sys.modules} - before
"""
ORDER = b'{"op": "new", "symbol": "ACME", "account": "ann", "side": "buy", "price": 1, "quantity": 1}\n'


async def test_programs_that_run_for_long_import_nothing_at_a_failover_or_an_outage(make_cluster, tmp_path):
    cluster = make_cluster()
    leader = await cluster.start_and_elect()
    urls = ",".join(map(cluster.url, [leader, *cluster.others(leader)]))
    variables = environment() | {"RAFTBOOK_URL": urls, "PYTHONPROFILEIMPORTTIME": "1", "XDG_STATE_HOME": str(tmp_path)}
    commands = {
        "submit": command_of("submit", "--file", "-"),
        "watch": command_of("watch", "ACME"),
        "client": [sys.executable, "-c", CLIENT],
    }

    def text(name):
        return (tmp_path / name).read_text()

    def imports():
        return {name: re.findall(r"import time:.*\| +(\S+)", text(name)) for name in commands}

    def has_order(statuses):
        return any(one and one["intake_items"] for one in statuses.values()) or None

    async def trade(count):
        for name in ("submit", "client"):
            programs[name].stdin.write(ORDER)
        await until(lambda: len(re.findall('"status":"accepted"', text("submit"))) == count, deadline_s=DEADLINE_S)
        await until(lambda: text("client").count("accepted") == count, deadline_s=DEADLINE_S)
        await until(lambda: f'["1.00","{count}"' in text("watch"), deadline_s=DEADLINE_S)

    with ExitStack() as stack:
        programs = {}
        for name, command in commands.items():
            log = stack.enter_context((tmp_path / name).open("w"))
            process = subprocess.Popen(command, 0, stdin=subprocess.PIPE, stdout=log, stderr=log, env=variables)  # noqa: ASYNC220
            programs[name] = stack.enter_context(process)
            stack.callback(process.kill)
        await trade(1)
        before = imports()
        cluster.kill(leader)
        await trade(2)
        cluster.kill(cluster.others(leader)[0])
        programs["submit"].stdin.write(ORDER)
        await cluster.wait_until(has_order, deadline_s=DEADLINE_S, awaited="the order")
        programs["submit"].terminate()
        await until(lambda: programs["submit"].poll() is not None, deadline_s=DEADLINE_S)
        assert "1 command was sent and not answered" in text("submit")
        assert [late for name, found in imports().items() for late in found[len(before[name]) :]] == []
        assert programs["client"].poll() is programs["watch"].poll() is None
