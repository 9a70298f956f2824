"""All nodes tell the same past, whatever has happened to them and to their files."""

import asyncio
import fcntl
import json
import os
import signal
from functools import partial
from pathlib import Path

import pytest

from cli.display.errors import ExitCode
from raftbook import RaftbookClient
from raftbook.cluster.config.cluster import LimitsConfig
from tests.support.waiting import until
from tests.system.clients import Clients
from tests.system.pasts import assert_equal, pasts
from tests.system.raftbook_command import raftbook
from tests.system.system_cluster import DEADLINE_S
from tests.tiers import needs_linux

pytestmark = pytest.mark.system

COMPACTING = LimitsConfig(snapshot_entries=30, log_retain_entries=0)


async def test_killed_wiped_and_lagging_nodes_recover_the_full_history(make_cluster):
    cluster = make_cluster(limits=COMPACTING)
    leader = await cluster.start_and_elect()
    lagging, robbed = cluster.others(leader)
    async with Clients(cluster) as clients:
        async with clients.trading():
            await clients.progress()
            cluster.kill(lagging)
            await clients.progress()
            await clients.progress()
            cluster.start(lagging)
            await cluster.wait_for_role(lagging, "follower", "leader")
            cluster.kill(robbed)
            cluster.wipe_history(robbed)
            cluster.start(robbed)
            await cluster.wait_for_role(robbed, "follower", "leader")
            await clients.progress()
            cluster.kill(*cluster.node_ids)
            cluster.start()
            await cluster.wait_for_leader(deadline_s=DEADLINE_S)
            await clients.progress()
        assert_equal(await pasts(cluster))
        cluster.kill(lagging)
        cluster.wipe(lagging)
        cluster.start(lagging)
        await cluster.wait_for_role(lagging, "follower", "leader")
        assert_equal(await pasts(cluster))


async def command(cluster, node_id, *arguments):
    return await asyncio.to_thread(raftbook, *arguments, "--url", cluster.url(node_id), folder=cluster.folder)


async def trade_beyond_a_snapshot(cluster):
    def have_snapshots(statuses):
        return all(status is not None and status["base_index"] > 0 for status in statuses.values()) or None

    async with Clients(cluster) as clients, clients.trading():
        for _ in range(3):
            await clients.progress()
        # A busy machine puts these orders into few entries, so they go on until there are enough.
        await cluster.wait_until(have_snapshots, deadline_s=DEADLINE_S, awaited="snapshots")


async def test_a_node_that_lost_its_history_fetches_it_when_its_peers_return(make_cluster):
    cluster = make_cluster(limits=COMPACTING)
    await cluster.start_and_elect()
    await trade_beyond_a_snapshot(cluster)
    cluster.kill(*cluster.node_ids)
    cluster.wipe_history("n3")
    cluster.start("n3")
    await until(
        lambda: "no other node has all" in cluster.log_path("n3").read_text(), "that n3 goes on", deadline_s=DEADLINE_S
    )
    cluster.start("n1", "n2")
    await until(
        lambda: "a gap of the history is filled" in cluster.log_path("n3").read_text(),
        "a filled gap",
        deadline_s=DEADLINE_S,
    )
    assert_equal(await pasts(cluster))
    status = json.loads((await command(cluster, "n1", "cluster", "status")).stdout)
    assert [(node["history"], node["history_complete_from"]) for node in status["nodes"]] == [("complete", 0)] * 3


async def test_the_history_process_dies_when_its_node_is_killed(make_cluster):
    """Otherwise it would write into a folder that the operator has emptied for `node join`."""
    needs_linux("PR_SET_PDEATHSIG")
    cluster = make_cluster(node_count=1)
    await cluster.start_and_elect()
    await pasts(cluster)
    node = cluster.process_id("n1")
    history = int(Path(f"/proc/{node}/task/{node}/children").read_text())  # noqa: ASYNC240
    os.kill(history, signal.SIGSTOP)
    cluster.kill("n1")
    try:
        await asyncio.wait_for(asyncio.to_thread(cluster.wait_for_history_to_end, "n1"), DEADLINE_S)
    except TimeoutError:
        os.kill(history, signal.SIGKILL)
        raise


async def test_the_api_removes_a_node_only_if_the_node_that_is_asked_has_the_whole_history(make_cluster):
    cluster = make_cluster(limits=COMPACTING)
    await cluster.start_and_elect()
    await trade_beyond_a_snapshot(cluster)
    await cluster.terminate()
    for node_id in "n2", "n3":
        cluster.wipe_history(node_id)
    cluster.start("n2", "n3")
    await cluster.wait_for_leader_among("n2", "n3")
    async with RaftbookClient(cluster.url("n2")) as client:

        async def removes(node_id):
            return (await client.submit({"op": "remove_node", "node_id": node_id}))["status"] == "accepted"

        assert not await removes("n1")
        assert (await client.get("/v1/history", {"wait_s": "30"}, wait_s=30)).document["gaps"]
        assert not await removes("n1")
        cluster.start("n1")
        await until(partial(removes, "n3"), deadline_s=DEADLINE_S)
        assert not (await client.get("/v1/history")).document["gaps"]


async def test_removing_the_only_node_with_a_complete_history_is_refused(make_cluster):
    cluster = make_cluster(node_count=1, limits=COMPACTING)
    await cluster.start_and_elect()
    await trade_beyond_a_snapshot(cluster)
    joined = await cluster.join()
    assert (await command(cluster, "n1", "cluster", "promote", joined)).returncode == 0
    await cluster.wait_for_role(joined, "follower")
    cluster.kill(joined)
    cluster.wipe_history(joined)
    (cluster.data_folder(joined) / "history").mkdir()
    # The process of its history waits for this lock, so it is catching up for as long as the test wants.
    with (cluster.data_folder(joined) / "history" / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        cluster.start(joined)
        await cluster.wait_for_leader_among("n1", joined)
        refused = await command(cluster, "n1", "cluster", "remove-node", "n1")
        assert (refused.returncode, refused.stdout) == (ExitCode.FAILED, "")
        assert "the only node that has the history" in refused.stderr
        status = json.loads((await command(cluster, "n1", "cluster", "status")).stdout)
        assert [node["history"] for node in status["nodes"]] == ["complete", "catching up"]
    verified = await command(cluster, "n1", "verify")
    assert verified.returncode == 0, verified.stderr
    removed = await command(cluster, "n1", "cluster", "remove-node", "n1")
    assert removed.returncode == 0, removed.stderr
    cluster.kill("n1")  # It may be switched off at once.
    await cluster.removed("n1")
    async with Clients(cluster) as clients, clients.trading():
        await clients.progress()
    assert_equal(await pasts(cluster))
