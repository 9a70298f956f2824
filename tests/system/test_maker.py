"""`raftbook maker` as a process, on three nodes."""

import asyncio
import json
import sys
from contextlib import asynccontextmanager
from decimal import Decimal

import pytest

from raftbook.client import RaftbookClient
from tests.cli.command_line import PROJECT_ROOT, environment
from tests.system.system_cluster import DEADLINE_S

pytestmark = pytest.mark.system


@asynccontextmanager
async def maker_at(urls):
    arguments = "-m", "cli", "maker", "Q", "--subsidy=100", "--account=maker", "--url", urls
    process = await asyncio.create_subprocess_exec(
        sys.executable, *arguments, cwd=PROJECT_ROOT, env=environment(), stdout=asyncio.subprocess.PIPE
    )
    try:
        yield process
    finally:
        if process.returncode is None:
            process.kill()
        await process.wait()


async def next_price(maker):
    return json.loads(await asyncio.wait_for(maker.stdout.readline(), DEADLINE_S))["prices"]["Q-A"]


async def test_the_maker_keeps_quoting_after_a_failover_and_after_its_own_restart(make_cluster):
    cluster = make_cluster()
    leader = await cluster.start_and_elect()
    urls = ",".join(cluster.urls.values())
    async with RaftbookClient(urls) as client:
        await client.add_asset("PLAY", 2)
        await client.add_question("Q", ["A", "B", "C"], title="Which?", quote_asset="PLAY")
        for account in ("maker", "eve"):
            await client.deposit(account, "PLAY", 1000, reference="1")
        async with maker_at(urls) as maker:
            assert await next_price(maker) == "0.33"
            await client.buy("Q-A", 100, account="eve")
            cluster.kill(leader)
            assert await next_price(maker) == "0.62"
        cluster.start(leader)
        assert (await client.sell("Q-A", 100, account="eve"))["order"]["status"] == "filled"
        async with maker_at(urls) as maker:
            assert await next_price(maker) == "0.33"
            await client.settle_question("Q", winner="A")
            assert await asyncio.wait_for(maker.wait(), DEADLINE_S) == 0
        assert Decimal((await client.balances(account="maker", asset="PLAY"))[0]["balance"]) > 1000
    await cluster.wait_for_equal_state(deadline_s=DEADLINE_S)
