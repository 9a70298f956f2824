"""Instances of earlier releases and of this one, while their venue is upgraded."""

from __future__ import annotations

import asyncio
import sys
from subprocess import PIPE

import pytest

from raftbook.client import RaftbookClient
from raftbook.cluster.config.cluster import LimitsConfig
from raftbook.vocabulary.types import NEWEST_LEVEL
from tests.support.earlier_release import WITH_LEVEL_6, WITH_PROTOCOL_11, install_earlier_release
from tests.system.system_cluster import DEADLINE_S
from tests.system.test_rolling_upgrade import UpgradedCluster

pytestmark = pytest.mark.system

TERMS = {"quote_asset": "USD", "floor_price": "0", "cap_price": "1", "price_decimals": 2, "quantity_decimals": 0}
FUNDS = (
    {"op": "add_asset", "asset": "USD", "decimals": 2},
    *({"op": "deposit", "account": name, "asset": "USD", "amount": "9", "reference": "r"} for name in ("buy", "sell")),
)


def order(symbol, side):
    return {"op": "new", "symbol": symbol, "account": side, "side": side, "price": "0.40", "quantity": "1"}


def ended(symbol):
    """Lists a contract, and ends it after one trade."""
    trade = [order(symbol, side) for side in ("buy", "sell")]
    return (
        {"op": "add_instrument", "symbol": symbol, **TERMS},
        *trade,
        {"op": "set_status", "symbol": symbol, "status": "ended"},
    )


async def test_old_and_new_instances_keep_working_at_each_step_of_an_upgrade(tmp_path):
    release = await asyncio.to_thread(install_earlier_release, tmp_path / "release", WITH_LEVEL_6)
    urls = {}

    async def enter(*commands):
        """Returns the reasons of refusals, once each instance has the commands confirmed."""
        async with RaftbookClient(list(cluster.urls.values())) as node:
            timed = [{**one, "valid_for_s": DEADLINE_S} for one in commands]
            reports = await node.submit_many(timed, wait_s=DEADLINE_S)
        for url in urls.values():
            async with RaftbookClient(url, timeout_s=DEADLINE_S) as client:
                assert (await client.book("OLD", at_least=reports[-1]["log_index"]))["status"] == "ended"
            await cluster.wait_for_instance(url, deadline_s=DEADLINE_S)
        return [report["reason"] for report in reports if report["status"] != "accepted"]

    async def start(*names):
        urls.update({name: cluster.start_instance(name) for name in names})
        for url in urls.values():
            await cluster.wait_for_instance(url, deadline_s=DEADLINE_S)

    with UpgradedCluster(tmp_path / "nodes", release, None, LimitsConfig()) as cluster:
        cluster.upgraded |= {"new", "mixed"}
        await cluster.start_and_elect()
        # This one has no holders, so it is archived when the level rises.
        spot = {"op": "add_instrument", "symbol": "SPOT", "price_decimals": 2, "quantity_decimals": 0}
        assert await enter(*FUNDS, *ended("OLD"), spot, *ended("SPOT")[1:]) == []
        await start("old", "new")
        for node_id in cluster.node_ids:
            cluster.upgraded.add(node_id)
            await cluster.restart(node_id)
            if "mixed" not in urls:
                await start("mixed")
        assert await enter({"op": "raise_level", "level": NEWEST_LEVEL}, *ended("LATER")) == []
        await cluster.terminate("old")
        cluster.upgraded.add("old")
        await start("old", "late")
        result = {"op": "settle", "symbol": "OLD", "price": "1"}
        assert await enter(result, order("SPOT", "buy"), *ended("LAST")) == ["instrument_ended"]
        assert await cluster.terminate(*urls) == dict.fromkeys(urls, 0)
        assert [name for name in urls if "something false" in cluster.log_path(name).read_text()] == []


TRADER = """
import asyncio, sys
from raftbook.client import RaftbookClient

async def trade(url):
    async with RaftbookClient(url) as client, client.session() as session:
        order = {"op": "new", "symbol": "SPOT", "account": "buy", "side": "buy", "price": "0.40", "quantity": "1"}
        order |= {"valid_for_s": 60}
        for _ in range(4):
            await client.submit(order, wait_s=60)
        for _ in range(2):
            commands = [order] * 5 + [{"op": "cancel_all", "account": "buy", "valid_for_s": 60}]
            reports = await asyncio.gather(*[session.send(one, wait_s=60) for one in commands])
            print(reports[0]["order"]["price"], reports[-1]["events"][-1]["canceled_count"])

for url in sys.argv[1:]:
    asyncio.run(trade(url))
"""


@pytest.mark.long
async def test_every_mix_of_old_and_new_clients_instances_and_nodes_can_trade(tmp_path):
    release = await asyncio.to_thread(install_earlier_release, tmp_path / "release", WITH_PROTOCOL_11)

    async def check_clients():
        for python, variables in (release, (sys.executable, None)):
            words = python, "-c", TRADER, *urls
            trader = await asyncio.create_subprocess_exec(*words, cwd=tmp_path, env=variables, stdout=PIPE)
            assert (await trader.communicate())[0].decode().splitlines() == ["0.40 9", "0.40 5"] * len(urls)

    with UpgradedCluster(tmp_path / "nodes", release, None, LimitsConfig()) as cluster:
        cluster.upgraded.add("new")
        await cluster.start_and_elect()
        async with RaftbookClient(list(cluster.urls.values())) as node:
            spot = {"op": "add_instrument", "symbol": "SPOT", "price_decimals": 2, "quantity_decimals": 0}
            await node.submit({**spot, "valid_for_s": DEADLINE_S}, wait_s=DEADLINE_S)
            assert node.has_stamps
        urls = [cluster.start_instance(name) for name in ("old", "new")]
        for url in urls:
            await cluster.wait_for_instance(url, deadline_s=DEADLINE_S)
        await check_clients()
        for node_id in cluster.node_ids:
            cluster.upgraded.add(node_id)
            await cluster.restart(node_id)
        await check_clients()
        assert await cluster.terminate("old", "new") == {"old": 0, "new": 0}
        assert "not checked" not in cluster.log_path("new").read_text()
