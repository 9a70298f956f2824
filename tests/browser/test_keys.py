"""The page over a node that wants API keys."""

import asyncio
import re
from datetime import UTC, datetime, timedelta
from http import HTTPStatus
from typing import TYPE_CHECKING

import pytest_asyncio
from playwright.async_api import expect

from raftbook.security.signing import format_key
from tests.browser.conftest import PATIENCE_MS
from tests.support.browser.trading_page import enter

if TYPE_CHECKING:
    from collections.abc import AsyncIterator
    from pathlib import Path

    from playwright.async_api import Browser, Route
import pytest

from tests.support.browser.keys import KEYS, guarded_cluster, use_key

pytestmark = [pytest.mark.system, pytest.mark.asyncio(loop_scope="session")]


@pytest_asyncio.fixture(loop_scope="session")
async def guarded(tmp_path: Path) -> AsyncIterator[str]:
    """The URL of a cluster of one that requires keys."""
    async with guarded_cluster(tmp_path, 1) as cluster:
        yield cluster.url("n1")


async def test_a_late_401_from_before_the_login_does_not_reopen_the_key_dialog(guarded: str, browser: Browser):
    context = await browser.new_context()
    try:
        page = await context.new_page()
        may_arrive, has_arrived = asyncio.Event(), asyncio.Event()

        async def hold_refusals(route: Route) -> None:
            response = await route.fetch()
            if response.status == HTTPStatus.UNAUTHORIZED:
                await may_arrive.wait()
            await route.fulfill(response=response)
            if response.status == HTTPStatus.UNAUTHORIZED:
                has_arrived.set()

        await page.route("**/v1/instruments", hold_refusals)
        await page.goto(guarded)
        await expect(page.locator("#key-dialog")).to_be_visible()
        await use_key(page, format_key(KEYS["trader"]))
        may_arrive.set()
        await asyncio.wait_for(has_arrived.wait(), timeout=20)
        await expect(page.locator("#connection")).to_have_attribute("data-phase", "live")
        await page.fill("#ticket-price", "10.00")
        await expect(page.locator("#key-dialog")).to_be_hidden()
    finally:
        await context.close()


async def test_the_page_asks_for_a_key_and_disables_trading_for_a_read_only_key(guarded: str, browser: Browser):
    context = await browser.new_context()
    try:
        page = await context.new_page()
        await page.add_init_script("localStorage.setItem('raftbook.accounts', 'alice')")
        await page.goto(guarded)
        await expect(page.locator("#key-dialog")).to_be_visible()
        await expect(page.locator("#connection-text")).to_have_text("Key needed")
        await use_key(page, "rb_trade_short")
        await expect(page.locator("#key-error")).to_contain_text("This is not an API key")
        await use_key(page, format_key(KEYS["trader"]))
        await expect(page.locator("#connection")).to_have_attribute("data-phase", "live")
        await page.fill("#ticket-price", "10.00")
        await page.fill("#ticket-quantity", "3")
        await page.click("#submit")
        await expect(page.locator("#last-report")).to_contain_text("In the book")
        await expect(page.locator("#order-rows tr")).to_have_count(1)

        # A key that can only read shows the same account, and no way to trade.
        await page.keyboard.press("Escape")
        await page.click("#open-key")
        await use_key(page, format_key(KEYS["watcher"]))
        await expect(page.locator("#connection")).to_have_attribute("data-phase", "live")
        await expect(page.locator("#submit")).to_be_disabled()
        await expect(page.locator("#submit")).to_have_text("Your key cannot trade")
        await expect(page.locator("#order-rows tr")).to_have_count(1)

        stored = await page.evaluate("[JSON.stringify(localStorage), document.cookie]")
        assert format_key(KEYS["watcher"]) not in "".join(stored)
    finally:
        await context.close()


async def test_with_a_key_that_has_no_accounts_the_page_does_not_ask_for_a_key_again(guarded: str, browser: Browser):
    context = await browser.new_context()
    try:
        page = await context.new_page()
        await page.goto(guarded)
        await expect(page.locator("#key-dialog")).to_be_visible()
        await use_key(page, format_key(KEYS["viewer"]))
        await expect(page.locator("#tab-balances")).to_be_visible()
        await expect(page.locator("#key-dialog")).to_be_hidden()
        await expect(page.locator("#node-rows .digest").first).to_have_text("hidden")
        await expect(page.locator("#agreement-text")).to_contain_text("nodes answer")
    finally:
        await context.close()


async def test_the_page_trades_even_if_the_browser_clock_is_an_hour_ahead(guarded: str, browser: Browser):
    """An hour ahead: no signature would be valid, and an order for the next half hour would have expired."""
    context = await browser.new_context(timezone_id="UTC")
    try:
        page = await context.new_page()
        await page.add_init_script("const now = Date.now; Date.now = () => now() + 3_600_000;")
        await page.goto(guarded)
        await use_key(page, format_key(KEYS["trader"]))
        await expect(page.locator("#connection")).to_have_attribute("data-phase", "live")
        await page.locator("[name=timeInForce]").select_option("gtd")
        await page.fill("[name=expireTime]", f"{datetime.now(UTC) + timedelta(minutes=30):%Y-%m-%dT%H:%M}")
        await enter(page, "buy", "10.00", "3")
        await expect(page.locator("#last-report")).to_contain_text("In the book")
    finally:
        await context.close()


async def test_the_page_keeps_its_key_working_when_its_node_dies_or_restarts(tmp_path: Path, browser: Browser):
    """A signature is for one start of one node, so the page has to ask each time who answers."""
    async with guarded_cluster(tmp_path, 3) as cluster:
        context = await browser.new_context()
        context.set_default_timeout(PATIENCE_MS)
        try:
            page = await context.new_page()
            connection = page.locator("#connection")
            await page.goto(cluster.url("n1"))
            await use_key(page, format_key(KEYS["trader"]))
            await expect(connection).to_have_attribute("data-phase", "live")
            # The key is for one account, which the page selects.
            await expect(page.locator("#account")).to_have_value("alice")
            await expect(page.locator("#node-rows tr")).to_have_count(3)

            cluster.kill("n1")
            await expect(page.locator("#connection-text")).to_have_text("n2")
            await expect(connection).to_have_attribute("data-phase", "live")
            await enter(page, "buy", "10.00", "3")
            await expect(page.locator("#last-report")).to_contain_text("In the book")

            await expect(page.locator("tr[data-node=n1]")).to_have_attribute("data-down", "")
            cluster.start("n1")
            await expect(page.locator("tr[data-node=n1]")).not_to_have_attribute("data-down", "")
            await page.locator("tr[data-node=n1] .use-node").click()
            await expect(page.locator("#connection-text")).to_have_text("n1")
            await enter(page, "buy", "10.05", "3")
            await expect(page.locator("#order-rows tr")).to_have_count(2)
            await expect(page.locator("#key-dialog")).to_be_hidden()
        finally:
            await context.close()


async def test_the_operator_sees_the_busiest_key_first(guarded: str, browser: Browser):
    async with await browser.new_context() as context:
        for _ in range(100):
            await context.request.get(
                f"{guarded}/v1/key", headers={"Authorization": f"Bearer {format_key(KEYS['watcher'])}"}
            )
        page = await context.new_page()
        await page.goto(f"{guarded}/admin#accounts")
        await use_key(page, format_key(KEYS["operator"]))
        busiest = page.get_by_label("Busiest keys at this node").locator("tbody tr").first
        await expect(busiest).to_contain_text("watcher")
        await expect(busiest.locator("td.number")).to_have_text(re.compile(r"1\d\d"))
        await busiest.get_by_role("link", name="alice").click()
        await expect(page.get_by_label("Keys", exact=True)).to_contain_text("Requests/min")
