"""Every page of a node, an instance and a sandbox shows its main action on laptops and a phone, and logs no error.

With SCREENSHOTS=FOLDER in the environment, the tests save what they see.
"""

import os
from pathlib import Path
from typing import TYPE_CHECKING, Final

import pytest
import pytest_asyncio
from playwright.async_api import expect

from raftbook.client import RaftbookClient
from raftbook.cluster.config.cluster import LimitsConfig
from raftbook.sandbox import Sandbox
from raftbook.serving.api.page import page_routes
from tests.browser.conftest import ASSETS, DEPOSITS, INSTRUMENTS, Pages
from tests.browser.operator_screenshots import QUESTION
from tests.support.browser.venue import order
from tests.support.prepared_processes import PreparedCluster

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    from playwright.async_api import Browser, Page

pytestmark = [pytest.mark.system, pytest.mark.asyncio(loop_scope="session")]

LAPTOPS: Final = ((1366, 650), (1440, 790), (1536, 730))
PHONE: Final = (390, 664)
"""These sizes are the room that a browser leaves between its bars."""

PATHS: Final = [route.path for route in page_routes(list) if not route.param_convertors]
MAIN_ACTIONS: Final = {
    "/": "#submit:has-text('Buy'):enabled",
    "/admin": "button:text-is('Halt')",
    "/questions": "[data-bet]",
    "/ranking": "#tables tbody tr",
    "/docs": ".operation > summary",
}
IS_UNCOVERED: Final = """part => {
  const { x, y, width, height } = part.getBoundingClientRect();
  return part.contains(document.elementFromPoint(x + width / 2, y + height / 2));
}"""


@pytest_asyncio.fixture(scope="module", loop_scope="session")
async def urls(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[dict[str, str]]:
    """Each venue has a question, and begins with a market with money, whose ticket is longer."""
    market = {"assets": ASSETS, "deposits": DEPOSITS, "instruments": INSTRUMENTS[3:]}
    limits = LimitsConfig(storage_reserve_bytes=1 << 20)
    folder = tmp_path_factory.mktemp("pages")
    with PreparedCluster(folder, node_count=3, limits=limits, **market) as cluster, Sandbox(still=True) as sandbox:
        await cluster.start_and_elect()
        instance = cluster.start_instance("own")
        rain = {**QUESTION, "symbol": "RAIN", "title": "Will it rain on 1 May?"}
        async with RaftbookClient(cluster.url("n1")) as venue, RaftbookClient(sandbox.url) as playground:
            await playground.submit({**rain, "quote_asset": "USDT"})
            await venue.submit(rain)
            for quantity, price in (("2", "20.10"), ("1", "20.25"), ("3", "20.15"), ("1", "20.40")):
                await venue.submit(order("seller", "sell", quantity, "COINUSD", price))
                await venue.submit(order("owner", "buy", quantity, "COINUSD", price))
            await venue.submit(order("seller", "sell", "5", "COINUSD", "20.50"))
            await venue.submit(order("owner", "buy", "4", "COINUSD", "20.00"))
        await cluster.wait_for_instance(instance, deadline_s=60)
        yield {"node": cluster.url("n1"), "instance": instance, "sandbox": sandbox.url}


@pytest_asyncio.fixture(loop_scope="session")
async def page(browser: Browser) -> AsyncIterator[Page]:
    pages = Pages(str, browser)
    yield await pages.blank(account="owner", size=LAPTOPS[0], theme="light")
    await pages.close()
    assert pages.complaints == []


async def resize(page: Page, size: tuple[int, int]) -> None:
    await page.set_viewport_size({"width": size[0], "height": size[1]})
    if await (tab := page.locator("#bottom-tabs [data-tab=trade]")).is_visible():
        await tab.click()


async def save(page: Page, name: str) -> None:
    if folder := os.environ.get("SCREENSHOTS"):
        await page.screenshot(path=Path(folder, f"{name}-{page.viewport_size['width']}.png"))


async def in_sight(page: Page, selector: str) -> None:
    part, where = page.locator(selector).first, f"{selector} at {page.viewport_size}"
    await expect(part, f"{where} is out of sight").to_be_in_viewport(ratio=0.99, timeout=10_000)
    assert await part.evaluate(IS_UNCOVERED), f"{where} is covered"


@pytest.mark.parametrize("path", PATHS)
@pytest.mark.parametrize("server", ["node", "instance", "sandbox"])
async def test_the_main_action_is_visible_without_scrolling(urls, page: Page, server: str, path: str):
    assert path in MAIN_ACTIONS, f"add the main action of {path} to MAIN_ACTIONS"
    await page.goto(urls[server] + path)
    await page.locator(MAIN_ACTIONS[path]).first.wait_for()
    if path == "/":  # The layout depends on these answers.
        await page.locator("#share").wait_for()
        sign = {"node": "#node-rows", "instance": "#confirmed", "sandbox": "#single-node"}[server]
        await page.locator(sign).wait_for()
    for size in (*LAPTOPS, PHONE):
        await resize(page, size)
        await save(page, f"{server}-{path[1:] or 'trading'}")
        await in_sight(page, MAIN_ACTIONS[path])
        assert await page.evaluate("document.documentElement.scrollWidth") == size[0]
        if path == "/":
            await in_sight(page, ".account-pick span")
            await in_sight(page, "#ticket-quantity" if size == PHONE else "#ticket-total")
            assert (await page.locator(".top").bounding_box())["height"] < 100, "the header has over two rows"


@pytest.mark.parametrize(
    ("path", "missing"),
    [("/", "**/assets/**"), ("/docs", "**/basics/dom.js"), ("/questions", "**/questions.css")],
)
async def test_a_page_with_a_missing_asset_shows_an_error_and_a_reload_button(
    urls, browser: Browser, path: str, missing: str
):
    async with await browser.new_page(is_mobile=True) as page:
        await page.route(missing, lambda route: route.abort())
        await page.goto(urls["node"] + path)
        await expect(page.get_by_role("dialog")).to_contain_text("This page did not load")
        for size in (PHONE, LAPTOPS[0]):
            await page.set_viewport_size({"width": size[0], "height": size[1]})
            await save(page, f"missing-file-{path[1:] or 'trading'}")
            await in_sight(page, "#load-failure button")
        await page.unroute(missing)
        async with page.expect_navigation():
            await page.get_by_role("button", name="Load again").click()
        await page.locator(MAIN_ACTIONS[path]).first.wait_for()
        await expect(page.locator("#load-failure")).to_have_count(0)


async def test_the_submit_button_stays_visible_while_a_long_order_form_scrolls(urls, page: Page):
    await page.goto(urls["node"])
    await page.locator("#share").wait_for()
    await page.get_by_text("Stop limit").click()
    await page.select_option("#ticket-time-in-force", "gtd")
    for size in (LAPTOPS[0], PHONE):
        await resize(page, size)
        await save(page, "long-ticket")
        for field in ("#ticket-stop-price", "#ticket-quantity", "#ticket-expire-time", "#ticket-stop-loss"):
            await page.focus(field)
            await in_sight(page, field)
            await in_sight(page, "#submit")


async def test_the_chart_shows_single_trades_for_a_new_market_and_candles_for_an_old_market(urls, page: Page):
    await page.goto(urls["instance"])
    legend = page.locator("#chart-legend")
    await expect(legend).to_contain_text("1.000 at 20.40")
    await expect(page.locator("#other-intervals")).to_have_value("Trades")
    box, seen = await page.locator("#chart").bounding_box(), set()
    for step in range(2, 16):
        await page.mouse.move(box["x"] + box["width"] * step / 20, box["y"] + box["height"] / 2)
        seen.add((await legend.inner_text()).partition(" · ")[0])
    assert seen == {"2.000 at 20.10", "1.000 at 20.25", "3.000 at 20.15", "1.000 at 20.40"}
    await page.locator("#intervals").get_by_text("1m").click()
    await expect(legend).to_contain_text("C 20.40")

    await page.goto(urls["sandbox"])
    await expect(page.locator("#intervals :checked")).to_have_value("1m")
    await page.select_option("#other-intervals", "Trades")
    await expect(legend).to_contain_text(" at ")
    await save(page, "many-trades")
