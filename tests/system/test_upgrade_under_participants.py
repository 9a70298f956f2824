"""The nodes of the last release are upgraded under old and new clients and instances, which nobody restarts."""

from __future__ import annotations

import asyncio
import sys
from contextlib import AsyncExitStack

import pytest

from raftbook.client import RaftbookClient
from raftbook.cluster.config.cluster import LimitsConfig
from tests.support.earlier_release import LAST_RELEASE, install_earlier_release
from tests.system.system_cluster import DEADLINE_S
from tests.system.test_rolling_upgrade import UpgradedCluster

pytestmark = pytest.mark.long

TRADER = """
import select, sys, raftbook

price, url = sys.argv[1:]
order = dict(op="new", symbol="ACME", side="buy", quantity="1", price=price, account=f"a{price}", valid_for_s=60)
count = 0
with raftbook.connect(url) as client, client.session() as session, client.local_book("ACME") as book:
    while True:
        reports = [client.submit(order, wait_s=60), session.send(order, wait_s=60).result()]
        reports += [report for _, report in client.pipeline(iter([order]))]
        assert [report["status"] for report in reports] == ["accepted"] * 3, reports
        count += 3
        book.wait_until(lambda book: (f"{price}.00", str(count)) in book.bids and not book.stale_since, 60)
        if select.select([sys.stdin], [], [], 0.2)[0]:
            print(count, flush=True)
            if not input():
                break
"""
"""Trades in three ways, and checks its live book. It answers each line with its count. An empty line ends it."""


async def counts_of(traders, line):
    for trader in traders:
        trader.stdin.write(line)
    return [int(await trader.stdout.readline()) for trader in traders]


async def end(process):
    if process.returncode is None:
        process.kill()
    await process.wait()


async def test_during_an_upgrade_no_trader_sees_an_error_and_no_order_is_duplicated(tmp_path):
    release = await asyncio.to_thread(install_earlier_release, tmp_path / "release", LAST_RELEASE)
    async with AsyncExitStack() as stack:
        cluster = stack.enter_context(UpgradedCluster(tmp_path / "nodes", release, None, LimitsConfig()))
        cluster.upgraded.add("new")
        leader = await cluster.start_and_elect()
        instances = [cluster.start_instance(name) for name in ("old", "new")]
        for url in instances:
            await cluster.wait_for_instance(url, deadline_s=DEADLINE_S)
        traders, pipe = [], asyncio.subprocess.PIPE
        for url in (cluster.url(leader), *instances):
            for python, variables in ((release.python, release.variables), (sys.executable, None)):
                words = python, "-c", TRADER, str(100 - len(traders)), url
                trader = await asyncio.create_subprocess_exec(
                    *words, cwd=tmp_path, env=variables, stdin=pipe, stdout=pipe
                )
                stack.push_async_callback(end, trader)
                traders.append(trader)

        for node_id in (*cluster.others(leader), leader):
            await counts_of(traders, b"go on\n")
            cluster.upgraded.add(node_id)
            await cluster.restart(node_id)
        await counts_of(traders, b"go on\n")
        counts = await counts_of(traders, b"\n")

        assert [await trader.wait() for trader in traders] == [0] * 6
        for url in (*cluster.urls.values(), *instances):
            async with RaftbookClient(url, timeout_s=DEADLINE_S) as client:
                book = await client.book("ACME", consistency="linearizable")
            assert [int(quantity) for _, quantity in book["bids"]] == counts
        assert await cluster.terminate("old", "new") == {"old": 0, "new": 0}
