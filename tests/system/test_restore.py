"""`raftbook restore` and `raftbook node recover`, with real nodes: what they bring back, and whom they keep out."""

import asyncio
import csv
import json
from contextlib import closing
from functools import partial
from secrets import token_hex
from typing import TYPE_CHECKING

import pytest

from raftbook import RaftbookClient
from raftbook.cluster.config.cluster import LimitsConfig, SecurityConfig
from raftbook.cluster.config.cluster_file import dumps
from raftbook.cluster.offline import StoredNode
from raftbook.cluster.offline.backup import verify_backup
from raftbook.errors import ProblemError
from raftbook.formats.json import command_from_json
from raftbook.time_zones import with_offsets
from raftbook.vocabulary.commands import RaiseLevel
from tests.cluster.offline.written_node import START_TIME, WrittenNode, write_config
from tests.engine.script_commands import parse_command
from tests.support.certificates import make_certificates
from tests.support.contracts import CONTRACTS, XETRA, trade
from tests.support.processes.commands import done, open_orders, order, run, wait_for_log
from tests.system.system_cluster import DEADLINE_S, SMALL_RESERVE_BYTES

if TYPE_CHECKING:
    from tests.system.system_cluster import SystemCluster

pytestmark = pytest.mark.system

SHORT_LOG = LimitsConfig(snapshot_entries=6, log_retain_entries=2, storage_reserve_bytes=SMALL_RESERVE_BYTES)
KEPT_OUT = "was recovered or restored as cluster"


async def backed_up(cluster: SystemCluster) -> tuple[str, dict]:
    """Starts the cluster, makes 6 trades, leaves the order `kept` in the book, and backs up n3."""
    await cluster.start_and_elect()
    async with RaftbookClient(cluster.url("n3")) as client:
        for number in range(6):
            await client.submit(order(f"s{number}", "sell"))
            await client.submit(order(f"b{number}"))
        await client.submit(order("kept"))
        assert len(await client.fills(account="buy", at_least=client.log_index)) == 6
    await cluster.wait_for_rest()  # If n3 has stalled, the client has moved on to another node.
    if cluster.config.limits == SHORT_LOG:
        await wait_for_log(cluster, "n3", "snapshot written")
    folder = str(cluster.folder / "backup")
    made = await done(cluster, "backup", folder, node_id="n3")
    assert (made["compared_with"], made["is_up_to_date"]) == (["n1", "n2"], True)
    return folder, made


async def start_for_practice(cluster: SystemCluster, restored: dict) -> str:
    """Runs the command that `restore --practice` has printed. Returns the node's URL."""
    cluster.node_environments["practice"] = {"RAFTBOOK_LIMITS_STORAGE_RESERVE_BYTES": str(SMALL_RESERVE_BYTES)}
    cluster.log_path("practice").touch()
    cluster.run("practice", *restored["next"].split()[1:])
    await wait_for_log(cluster, "practice", "node started")
    return restored["url"]


async def test_a_lost_cluster_is_restored_from_one_backup_and_rejects_an_old_node(make_cluster):
    cluster = make_cluster(limits=SHORT_LOG)
    backup, made = await backed_up(cluster)
    assert made["snapshot_index"] > 0
    restore = ("restore", backup, "--same-cluster")
    async with RaftbookClient(cluster.url("n1")) as old_client:
        await old_client.submit(order("lost"))
        await cluster.wait_for_rest()
        cluster.kill("n1", "n2")
        cluster.wipe("n1")
        cluster.wipe("n2")
        cluster.pause("n3")  # A node that hangs is not gone.
        refused = await run(cluster, *restore, node_id="n1")
        assert (refused.returncode, cluster.data_folder("n1").exists()) == (1, False)
        assert f"n3 at {cluster.config.node('n3').peer_address}" in refused.stderr
        cluster.kill("n3")

        first = await done(cluster, *restore, node_id="n1")
        cluster.start("n1")
        await cluster.wait_for_role("n1", "follower", "candidate")
        second = await done(cluster, *restore, node_id="n2")
        assert first["cluster_id"] == second["cluster_id"] != made["cluster_id"]
        assert (second["voters"], second["is_learner"]) == (["n1", "n2", "n3"], False)
        cluster.start("n2")
        await cluster.wait_for_leader(deadline_s=DEADLINE_S)
        with pytest.raises(ProblemError, match=f"recovered or restored from .*{made['cluster_id']}"):
            await old_client.submit(order("unnoticed"))

    cluster.start("n3")
    await wait_for_log(cluster, "n3", KEPT_OUT)
    assert await open_orders(cluster.url("n1")) == ["kept"]
    cluster.kill("n3")
    cluster.wipe("n3")
    assert (await done(cluster, *restore, node_id="n3"))["is_learner"] is True
    with StoredNode.open(cluster.data_folder("n3")) as stored:
        assert not stored.is_voter
    cluster.start("n3")
    await cluster.wait_for_role("n3", "follower")
    await cluster.wait_for_connections()  # Until it dials again, a node remembers that it has refused n3.
    await done(cluster, "verify", "--url", cluster.url("n1"))
    async with RaftbookClient(cluster.url("n2")) as client:
        assert len(await client.fills(account="buy")) == 6
    verify_backup(cluster.folder / "backup")


async def test_backup_is_refused_for_a_node_that_is_behind_its_cluster(make_cluster):
    cluster = make_cluster()
    await backed_up(cluster)
    cluster.kill("n3")
    async with RaftbookClient(cluster.url("n1")) as client:
        await client.submit(order("missed"))
    refused = await run(cluster, "backup", "evening", node_id="n3")
    assert (refused.returncode, (cluster.folder / "evening").exists()) == (1, False)
    assert "n3 is behind its cluster" in refused.stderr


async def test_a_cluster_is_restored_at_new_addresses(make_cluster):
    old = make_cluster()
    backup, _ = await backed_up(old)
    new = make_cluster()
    old.close()
    new.folder.mkdir()
    for node_id in new.node_ids:
        new.config_path(node_id).write_text(dumps(new.config))
        await done(new, "restore", backup, "--same-cluster", node_id=node_id)
    await new.start_and_elect()
    async with RaftbookClient(new.url("n1")) as client, asyncio.timeout(DEADLINE_S):
        while {f"http://{node['api_address']}" for node in (await client.cluster())["nodes"]} != {*new.urls.values()}:  # noqa: ASYNC110
            await asyncio.sleep(0.05)
    assert await open_orders(new.url("n2")) == ["kept"]
    await done(new, "verify", "--url", new.url("n1"))


async def test_a_practice_restore_runs_independently_of_the_live_cluster(make_cluster):
    cluster = make_cluster(limits=SHORT_LOG)
    backup, made = await backed_up(cluster)
    restored = await done(cluster, "restore", backup, "--practice")
    assert restored["cluster_id"] != made["cluster_id"]
    url = await start_for_practice(cluster, restored)
    async with RaftbookClient(url) as client:
        assert (await client.submit(order("played")))["status"] == "accepted"
        assert client.urls == (url,)
        assert len(await client.fills(account="buy")) == 6
    assert [node["id"] for node in (await done(cluster, "cluster", "status", "--url", url))["nodes"]] == ["n3"]
    await done(cluster, "verify", "--url", url)
    assert await open_orders(url) == ["kept", "played"]
    assert await open_orders(cluster.url("n3")) == ["kept"]
    await done(cluster, "verify", "--url", cluster.url("n1"))
    assert not any(KEPT_OUT in cluster.log_path(node_id).read_text() for node_id in (*cluster.node_ids, "practice"))


async def test_a_backup_taken_during_a_payout_restores_and_pays_each_account_once(make_cluster, tmp_path):
    holders = [f"h{number}" for number in range(1_100)]  # An entry pays 1,000 accounts.
    new_id = partial(token_hex, 8)
    money = {"op": "deposit", "asset": "USD", "amount": "1", "reference": "r"}
    with closing(WrittenNode(tmp_path / "n1")) as node:
        node.enter(RaiseLevel(4), *(command_from_json(json.dumps(one)) for one in CONTRACTS))
        node.enter(parse_command("bob sell 2 POWER @ -20 id=s"), parse_command("alice buy 2 POWER @ -20 id=b"))
        for entry in (
            [{"op": "set_schedule", "symbol": "POWER", **XETRA}],
            [{**money, "account": name} for name in holders],
            [one for name in holders for one in trade("RAIN", "0.70", "1", buyer=name)],
            [{"op": "set_status", "symbol": "RAIN", "status": "halted"}],
            [{"op": "settle", "symbol": "RAIN", "price": "1"}],
        ):
            commands = (command_from_json(json.dumps(one), generate_client_order_id=new_id) for one in entry)
            node.enter(*(with_offsets(command, START_TIME) for command in commands))
    cluster, backup = make_cluster(), str(tmp_path / "backup")
    cluster.folder.mkdir()
    config = write_config(tmp_path / "three.toml")
    flaws = "--accept=unconfirmed", "--accept=gaps"
    await done(cluster, "backup", backup, "--config", config, "--id", "n1", "--data-dir", str(tmp_path), *flaws)
    dumped = (await run(cluster, "log", "dump", "--data-dir", backup)).stdout
    assert all(words in dumped for words in ('"price":"-20"', '"time_zone":"Europe/Berlin"', '"op":"settle"'))
    # POWER has 9,000. Of the holders of RAIN, bob and 999 others are paid.
    assert (await done(cluster, "log", "audit", "--data-dir", backup))["assets"][0]["collateral"] == "9101.00"

    url = await start_for_practice(cluster, await done(cluster, "restore", backup, "--practice"))
    async with RaftbookClient(url) as client, asyncio.timeout(DEADLINE_S):
        while await client.positions(symbol="RAIN", consistency="linearizable"):  # noqa: ASYNC110
            await asyncio.sleep(0.05)
        assert [(one["quantity"], one["paid"]) for one in await client.positions(account="alice")] == [("2", "960.00")]
        assert (await client.schedule("POWER"))["schedule"]["time_zone"] == "Europe/Berlin"
        assert [one["balance"] for one in await client.ledger(account=holders[-1])] == ["1.30", "0.30", "1.00"]

    async def exported(what: str, symbol: str) -> list[dict[str, str]]:
        await done(cluster, "history", "export", "out.csv", "--what", what, "--symbol", symbol, "--url", url)
        return [*csv.DictReader((cluster.folder / "out.csv").read_text().splitlines())]

    paid = [(one["account"], one["amount"]) for one in await exported("settlements", "RAIN")]
    assert sorted(paid) == sorted([("bob", "0.00"), *((name, "1.00") for name in holders)])
    assert len(await exported("trades", "RAIN")) == len(holders)
    assert [one["price"] for one in await exported("fills", "POWER")] == ["-20.00", "-20.00"]


@pytest.mark.parametrize("has_tls", [False, True])
async def test_recover_is_refused_while_a_quorum_runs_and_later_excludes_the_old_nodes(make_cluster, tmp_path, has_tls):
    security, access = None, {}
    if has_tls:
        make_certificates(certs := tmp_path / "certs", ["n1", "n2", "n3"])
        access = {"ca_file": str(certs / "ca.pem")}
        security = SecurityConfig(**access, certificate_file=f"{certs}/{{id}}.pem", key_file=f"{certs}/{{id}}.key")
    cluster = make_cluster(security=security)
    await cluster.start_and_elect()
    recover = ("node", "recover", "--accept-loss")
    async with RaftbookClient(cluster.url("n1"), **access) as client, client.feed("book", "ACME") as feed:
        await client.submit(order("kept"))
        await anext(feed)
        await cluster.wait_for_rest()
        cluster.kill("n1")
        refused = await run(cluster, *recover, node_id="n1")
        assert refused.returncode == 1
        assert "has not lost its majority" in refused.stderr

        cluster.kill("n2", "n3")
        await done(cluster, *recover, node_id="n1")
        cluster.start("n1")
        await cluster.wait_for_role("n1", "leader")
        for attempt in (client.submit(order("unnoticed")), anext(feed)):
            with pytest.raises(ProblemError, match="recovered or restored") as caught:
                await attempt
            assert (caught.value.status, caught.value.code) == (421, "wrong_cluster")

        cluster.start("n2", "n3")
        await wait_for_log(cluster, "n1", KEPT_OUT)
        await cluster.wait_for_leader_among("n2", "n3")
        assert (await client.submit(order("at-the-old-cluster")))["status"] == "accepted"
    assert await open_orders(cluster.url("n1"), **access) == ["kept"]
