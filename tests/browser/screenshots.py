"""Pictures of the page of a sandbox of three nodes: python -m tests.browser.screenshots FOLDER.

The files page-*.png are those of docs/images. The others show the further views of a phone.
"""

import asyncio
import re
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Final

from playwright.async_api import async_playwright, expect

import raftbook
from raftbook.sandbox import Sandbox
from tests.browser.chromium import launch
from tests.browser.conftest import DESK, PHONE

if TYPE_CHECKING:
    from playwright.async_api import Browser, Page

SYMBOL: Final = "BTCUSDT"
OWNER: Final = "alice"
QUICK: Final = re.compile(r"^\d\.\d ms$")
"""The latency that the page shows when nothing else keeps this machine busy."""


def enter_orders(url: str) -> None:
    """So that the table of open orders is not empty."""
    with raftbook.connect(url) as client:
        client.cancel_all(account=OWNER)
        bid = float(client.book(SYMBOL)["bids"][0][0])

        def at(percent: float) -> int:
            return round(bid * (1 + percent / 100))

        for report in (
            client.buy(SYMBOL, "0.4", price=at(-1.5), account=OWNER),
            client.sell(SYMBOL, "0.3", price=at(-2.6), stop_price=at(-2.5), order_type="stop_limit", account=OWNER),
            client.sell(SYMBOL, "0.25", price=at(0.4), account=OWNER),
            client.buy(SYMBOL, "0.15", price=at(-0.3), account=OWNER),
        ):
            assert report["status"] == "accepted", report


async def take_pictures(url: str, folder: Path) -> None:
    async with async_playwright() as playwright:
        browser = await launch(playwright)
        for theme, phone_name in (("dark", "page-phone"), ("light", "page-phone-light")):
            page = await _open(browser, url, theme, DESK, 1)
            await page.fill("#ticket-quantity", "0.25")
            await expect(page.locator("#connection-latency")).to_have_text(QUICK, timeout=60_000)
            await expect(page.locator("#agreement")).to_contain_text("3 of 3 nodes agree")
            await page.screenshot(path=folder / f"page-{theme}.png")
            await page.context.close()
            page = await _open(browser, url, theme, PHONE, 2)
            await page.screenshot(path=folder / f"{phone_name}.png")
            if theme == "dark":
                await _further_views(page, folder)
            await page.context.close()
        await browser.close()


async def _open(browser: Browser, url: str, theme: str, size: tuple[int, int], scale: float) -> Page:
    context = await browser.new_context(
        viewport={"width": size[0], "height": size[1]}, device_scale_factor=scale, color_scheme=theme
    )
    page = await context.new_page()
    page.on("console", lambda message: print(f"  console {message.type}: {message.text}"))
    page.on("pageerror", lambda error: print(f"  page error: {error}"))
    await page.add_init_script(f"localStorage.setItem('raftbook.accounts', '{OWNER}')")
    await page.goto(f"{url}/#{SYMBOL}")
    for shown in ("#order-rows", "#worth dd", "#chart-legend", "#sandbox-seed"):
        await expect(page.locator(shown)).not_to_be_empty()
    await page.wait_for_timeout(500)  # The bars of the book have grown.
    return page


async def _further_views(page: Page, folder: Path) -> None:
    for tab in (await page.locator("#bottom-tabs button:visible").all())[1:]:
        await tab.click()
        await page.wait_for_timeout(400)
        await page.screenshot(path=folder / f"phone-{await tab.get_attribute('data-tab')}.png")


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit("usage: python -m tests.browser.screenshots FOLDER")
    pictures = Path(sys.argv[1])
    pictures.mkdir(parents=True, exist_ok=True)
    with Sandbox(nodes=3, seed=7) as sandbox:
        enter_orders(sandbox.url)
        asyncio.run(take_pictures(sandbox.url, pictures))
