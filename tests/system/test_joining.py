"""`raftbook node join`: one command makes another machine a node of a running cluster."""

import asyncio
import json

import msgspec
import pytest

from cli.display.errors import ExitCode
from raftbook.client import RaftbookClient
from raftbook.cluster.config.cluster import SecurityConfig
from raftbook.security.signing import format_key
from raftbook.serving.process.node import EXIT_HALTED
from tests.support.certificates import make_certificates
from tests.support.processes.keys import FOUNDING_KEYS, MONITOR, OPERATOR
from tests.support.sample_orders import order
from tests.system.clients import Clients, new_order
from tests.system.raftbook_command import raftbook
from tests.system.stopped_nodes import check_against_logs
from tests.system.system_cluster import DEADLINE_S

pytestmark = pytest.mark.system


async def test_a_node_joins_under_load_and_trading_survives_node_failures(make_cluster):
    cluster = make_cluster()
    await cluster.start_and_elect()
    async with Clients(cluster) as clients:
        async with clients.trading():
            await clients.progress()
            joined = await cluster.join()
            await cluster.wait_for_role(joined, "observer")
            await clients.progress()

            leader = await cluster.wait_for_leader(deadline_s=DEADLINE_S)
            cluster.kill(leader)
            await clients.progress()
            cluster.start(leader)
            await cluster.wait_for_role(leader, "follower")

            cluster.kill(joined)
            await clients.progress()
            cluster.start(joined)
            await cluster.wait_for_role(joined, "observer")
            await clients.progress()
        await check_against_logs(cluster, clients)


async def test_a_single_node_grows_to_three_and_survives_the_loss_of_a_disk(make_cluster):
    """Nothing is installed anew, and no order is lost."""
    cluster = make_cluster(node_count=1)
    await cluster.start_and_elect()
    async with Clients(cluster) as clients:
        async with clients.trading():
            await clients.progress()
            for _ in range(2):
                joined = await cluster.join()
                promoted = await operate(cluster, "promote", joined)
                assert promoted["events"][0]["is_voter"]
                await cluster.wait_for_role(joined, "follower")
                await clients.progress()

            cluster.kill("n1")
            await cluster.wait_for_leader_among("n2", "n3")
            await clients.progress()
            cluster.start("n1")  # Its configuration names nobody else.
            await cluster.wait_for_applied(1, "n1")

            cluster.kill("n1")
            cluster.wipe("n1")
            await cluster.join("n1", via="n2")
            await cluster.wait_for_role("n1", "follower")

            cluster.kill("n2")
            await cluster.wait_for_leader_among("n1", "n3")
            await clients.progress()
            cluster.start("n2")
        await check_against_logs(cluster, clients)


async def test_a_grown_cluster_can_be_recovered_after_losing_its_majority(make_cluster):
    """The node that is left has joined later, so its configuration and its log name the lost ones."""
    cluster = make_cluster(node_count=1)
    await cluster.start_and_elect()
    async with Clients(cluster) as clients:
        for _ in range(2):
            joined = await cluster.join()
            await operate(cluster, "promote", joined)
            await cluster.wait_for_role(joined, "follower")
        await clients.enter("n3", new_order("alice", "resting", "sell", "100.00"))
        last_index, _ = await cluster.wait_for_rest()
        cluster.kill("n1", "n2", "n3")
        cluster.wipe("n1")
        cluster.wipe("n3")

        recover = ("node", "recover", "--config", str(cluster.joined_config("n2")), "--id", "n2")
        warned = await asyncio.to_thread(raftbook, *recover, folder=cluster.folder)
        assert warned.returncode == ExitCode.WRONG_USAGE
        assert f"up to entry {last_index}" in warned.stderr
        done = await asyncio.to_thread(raftbook, *recover, "--accept-loss", folder=cluster.folder)
        assert json.loads(done.stdout)["last_index"] == last_index, done.stderr
        cluster.start("n2")
        await cluster.wait_for_role("n2", "leader")
        clients.connect_anew()
        for lost in ("n1", "n3"):
            await cluster.removed(lost)
            await operate(cluster, "remove-node", lost)
        async with clients.trading():
            await clients.progress()
            joined = await cluster.join()
            await operate(cluster, "promote", joined)
            await cluster.wait_for_role(joined, "follower")
            await clients.progress()
        await check_against_logs(cluster, clients)


async def test_after_a_crash_nodes_find_peers_that_are_not_in_their_config_files(make_cluster):
    """The two that joined had no vote yet when the other one did, and the one that both know does not come back."""
    cluster = make_cluster(node_count=1)
    await cluster.start_and_elect()
    joined = [await cluster.join() for _ in range(2)]
    for node_id in joined:
        await operate(cluster, "promote", node_id)
        await cluster.wait_for_role(node_id, "follower")
    cluster.kill(*cluster.node_ids)
    cluster.start(*joined)
    await cluster.wait_for_leader_among(*joined)


async def test_a_removed_node_stops_and_the_others_keep_trading(make_cluster):
    cluster = make_cluster()
    leader = await cluster.start_and_elect()
    async with Clients(cluster) as clients:
        async with clients.trading():
            await clients.progress()
            await operate(cluster, "remove-node", leader)
            assert await cluster.removed(leader) == EXIT_HALTED
            assert '"code": "node_removed"' in cluster.log_path(leader).read_text()
            await clients.progress()
            joined = await cluster.join(via=cluster.node_ids[0])
            await operate(cluster, "promote", joined)
            await cluster.wait_for_role(joined, "follower")
            await clients.progress()
        await check_against_logs(cluster, clients)


async def operate(cluster, command, node_id):
    """What `raftbook cluster COMMAND ID` prints."""
    urls = ",".join(cluster.urls.values())
    ended = await asyncio.to_thread(raftbook, "cluster", command, node_id, "--url", urls, folder=cluster.folder)
    assert ended.returncode == 0, ended.stderr
    return json.loads(ended.stdout)


async def test_joining_a_cluster_with_tls_and_keys_needs_only_a_token(make_cluster, tmp_path):
    folder = make_certificates(tmp_path / "certs", ["n1", "n2", "n3"])
    security = SecurityConfig(
        ca_file=str(folder.certificate_file("ca")),
        certificate_file=str(tmp_path / "certs/{id}.pem"),
        key_file=str(tmp_path / "certs/{id}.key"),
        ca_key_file=str(folder.key_file("ca")),
        require_keys=True,
    )
    cluster = make_cluster(security=security)
    cluster.config = msgspec.structs.replace(cluster.config, keys=FOUNDING_KEYS)
    cluster.read_key = format_key(MONITOR)
    await cluster.start_and_elect()
    access = {"RAFTBOOK_CA_FILE": str(folder.certificate_file("ca")), "RAFTBOOK_API_KEY": format_key(OPERATOR)}
    made = raftbook("cluster", "token", "--url", cluster.url("n1"), folder=tmp_path, variables=access)
    cluster.node_environments["n4"] = {"RAFTBOOK_API_KEY": json.loads(made.stdout)["token"]}
    joined = await cluster.join()
    cluster.kill(joined)
    cluster.start(joined)
    await cluster.wait_for_role(joined, "observer")
    async with RaftbookClient(
        cluster.url(joined), api_key=format_key(OPERATOR), ca_file=folder.certificate_file("ca")
    ) as client:
        assert (await client.at(cluster.url(joined)).submit({"op": "new", **order("a1")}))["status"] == "accepted"
    await cluster.wait_for_rest()
