"""The trading page does not continue in a cluster that was recovered."""

import asyncio

import pytest
from playwright.async_api import expect

from raftbook import RaftbookClient
from raftbook.cluster.maintenance.repair import vote_alone
from tests.browser.conftest import Pages
from tests.support.browser.trading_page import enter
from tests.system.system_cluster import SystemCluster

pytestmark = [pytest.mark.system, pytest.mark.asyncio(loop_scope="session")]


async def test_after_a_cluster_recovery_the_page_asks_for_a_reload_and_sends_no_order(browser, tmp_path):
    with SystemCluster(tmp_path, node_count=1) as cluster:
        await cluster.start_and_elect()
        pages = Pages(cluster.url, browser)
        pages.may_lose_nodes = True
        page = await pages.open("n1", account="erin")
        cluster.kill("n1")
        await asyncio.to_thread(vote_alone, cluster.config, "n1", None, accept_loss=True)
        cluster.start()
        await expect(page.locator("#banner")).to_contain_text("restored or replaced")
        await enter(page, "buy", "50.00", "9")
        await expect(page.locator("#last-report")).to_contain_text("so it was not sent")
        async with RaftbookClient(cluster.url("n1")) as client:
            assert await client.orders(account="erin") == []
        await page.reload()
        await page.locator("#connection[data-phase=live]").wait_for()
        await pages.close()
        assert pages.complaints == []
