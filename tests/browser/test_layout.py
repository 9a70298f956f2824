"""Where things are on a phone, a tablet and a desk, and what the operator's page says of nodes that are down."""

from typing import TYPE_CHECKING

import pytest
from playwright.async_api import expect

from raftbook.client import RaftbookClient
from tests.browser.conftest import DESK, PHONE
from tests.support.browser.trading_page import on_screen

if TYPE_CHECKING:
    from playwright.async_api import Locator

    from tests.browser.conftest import Pages

pytestmark = [pytest.mark.system, pytest.mark.asyncio(loop_scope="session")]

SIZES = (PHONE, (1024, 768), (1180, 820), DESK)


async def test_the_book_and_the_receipt_button_are_visible_at_every_width(pages: Pages, cluster):
    async with RaftbookClient(cluster.url("n1")) as client:
        for side in (client.sell, client.buy):
            await side("WIDGET", "1250.125", price="1234.5678", account="measured")
    page = await pages.open("n1", account="measured", symbol="WIDGET")
    for width, height in SIZES:
        await page.set_viewport_size({"width": width, "height": height})
        await page.evaluate("scrollTo(0, 0)")
        if (width, height) == PHONE:
            await page.click("#bottom-tabs [data-tab=book]")
            await on_screen(page.locator("#ladder"))
            await page.click("#bottom-tabs [data-tab=orders]")
        else:
            await on_screen(page.locator("#ladder"), page.locator("#submit"), page.locator("#chart"))
        await page.click("#tab-fills")
        await page.evaluate("scrollTo(0, document.body.scrollHeight)")
        await on_screen(page.locator("#fill-rows button").first)
        assert await page.evaluate("document.documentElement.scrollWidth") == width


async def test_the_admin_page_shows_dead_nodes_and_the_halt_and_resume_buttons_at_every_width(pages: Pages, cluster):
    pages.may_lose_nodes = True
    page = await pages.open("n1", account="watchful")
    await page.goto(f"{cluster.url('n1')}/admin")
    needs, dot = page.get_by_label("Alerts", exact=True), page.locator("#connection")
    await expect(page.get_by_label("Nodes", exact=True).locator("tbody tr")).to_have_count(3)
    acme = page.locator('tr[data-key="ACME"]')
    halt, resume = (acme.get_by_role("button", name=name, exact=True) for name in ("Halt", "Resume"))

    async def at_every_width(*parts: Locator) -> None:
        for width, height in SIZES:
            await page.set_viewport_size({"width": width, "height": height})
            await on_screen(dot, acme.locator(".status-pill"), *parts)
            assert await page.evaluate("document.documentElement.scrollWidth") == width
            assert await acme.evaluate("row => row.offsetWidth") > width - 40

    async with RaftbookClient(cluster.url("n1")) as client:
        for need in await client.attention():  # Other tests share the cluster.
            await client.submit({"op": "set_status", "symbol": need["symbol"], "status": "trading"})
        await expect(needs).to_contain_text("No alerts.")
        await expect(dot).to_have_attribute("data-phase", "live")
        await at_every_width(halt)

        cluster.kill("n3")
        await expect(needs).to_contain_text("unreachable: n3; start it with raftbook node start")
        await expect(dot).not_to_have_attribute("data-phase", "live")
        await expect(page.locator('tr[data-key="n3"] .role')).to_have_text("unreachable")
        await client.submit({"op": "set_status", "symbol": "ACME", "status": "halted"})
        try:
            await expect(dot).to_have_text("n1 · 2 alerts")
            await at_every_width(resume, needs.get_by_role("button", name="Resume"))
        finally:
            await client.submit({"op": "set_status", "symbol": "ACME", "status": "trading"})

        cluster.kill("n2")
        await expect(needs).to_contain_text("no quorum: 1 of 3 nodes reachable")
        await expect(dot).to_have_attribute("data-phase", "unreachable")
        assert (await client.needs())[0]["reason"] == "no_quorum"
    cluster.kill("n1")
    await expect(needs).to_contain_text("Unknown, since no node has answered.")
