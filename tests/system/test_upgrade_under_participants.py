"""The nodes of the last release are upgraded under old and new clients and instances, which nobody restarts."""

import asyncio
import sys
import time
from contextlib import AsyncExitStack
from random import Random

import pytest

from raftbook.client import RaftbookClient
from raftbook.cluster.config.cluster import LimitsConfig
from raftbook.engine import Entry, Exchange, NewList, Run
from tests.engine.exit_flow import ExitFlow
from tests.support.earlier_release import LAST_RELEASE, install_earlier_release
from tests.support.processes.upgrade import UpgradedCluster
from tests.system.system_cluster import DEADLINE_S

pytestmark = pytest.mark.long

NEW_FIELDS = ("legacy_rules", "replace_id")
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


async def test_an_instance_of_the_last_release_confirms_a_venue_that_rises_to_the_newest_level(tmp_path):
    release = await asyncio.to_thread(install_earlier_release, tmp_path / "release", LAST_RELEASE)
    flow, twin = ExitFlow(Random(1)), Exchange()
    with UpgradedCluster(tmp_path / "nodes", release, None, LimitsConfig()) as cluster:
        leader = await cluster.start_and_elect()
        url = cluster.start_instance("old")
        await cluster.wait_for_instance(url, deadline_s=DEADLINE_S)
        for node_id in (*cluster.others(leader), leader):
            cluster.upgraded.add(node_id)
            await cluster.restart(node_id)
        async with RaftbookClient(cluster.url(leader)) as node, RaftbookClient(url, timeout_s=DEADLINE_S) as instance:
            reports, sequence = [], 1
            for index in range(1, 600):
                # The flow needs an exchange to look at. This twin has other times, so it differs a little.
                commands = flow.commands(twin) if index > 1 else flow.begin()
                twin.apply(index, Entry(flow.now, (Run("n", sequence, tuple(commands)),)))
                sequence += len(commands)
                # The old instance does not know the new fields, or the new level.
                is_new = index == 1 or any(getattr(one, name, None) for one in commands for name in NEW_FIELDS)
                sent = [on_the_clock(command, flow.now) for command in commands]
                reports += await (node if is_new else instance).submit_many(sent, wait_s=60)
            events = [event for report in reports for event in report["events"]]
            assert {"oco", "ioc"} <= {event["reason"] for event in events if event["event"] == "order_restated"}
            async with asyncio.timeout(DEADLINE_S):
                status = {"unconfirmed_blocks": 1}
                while status["unconfirmed_blocks"]:
                    await asyncio.sleep(0.1)
                    status = (await instance.get("/v1/instance")).document
            assert (status["status"], status["unchecked"]) == ("confirmed", [])
            assert status["found_fills"] > 0
        assert await cluster.terminate("old") == {"old": 0}


def on_the_clock(command, now):
    """Moves the flow's times to the present. Each of its nanoseconds becomes 10 ms."""
    if isinstance(command, NewList):
        return command._replace(orders=tuple(on_the_clock(order, now) for order in command.orders), not_after=None)
    if getattr(command, "expire_time", None) is not None:
        command = command._replace(expire_time=time.time_ns() + (command.expire_time - now) * 10**7)
    return command._replace(not_after=None)
