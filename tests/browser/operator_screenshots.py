"""Pictures of the operator's page: python -m tests.browser.operator_screenshots FOLDER.

It starts a node of its own. The files admin.png and question.png are those of docs/images.
The others show the further views.
"""

import asyncio
import sys
import tempfile
from pathlib import Path

from playwright.async_api import async_playwright

from tests.browser.chromium import launch, save_small
from tests.support.browser.keys import guarded_cluster
from tests.support.browser.venue import CONTRACT, deposit, enter, open_with_key, order, press

QUESTION = {**CONTRACT, "floor_price": "0", "cap_price": "1"}
HOURS = [
    {"at": "00:00", "status": "trading"},
    {"at": "22:00", "status": "auction"},
    {"at": "22:05", "status": "closed"},
]
BATCHES = [{"at": "00:00", "status": "auction", "every_s": 900}]
TRADES = (("RAIN", "120", "0.70"), ("FINAL", "850", "0.42"), ("POWER-12", "5", "-20"), ("ACME", "5", "101.25"))
VENUE = (
    {**QUESTION, "symbol": "RAIN", "title": "Will it rain on 1 May?"},
    {**QUESTION, "symbol": "FINAL", "title": "Will the home team win the final?"},
    {**CONTRACT, "symbol": "POWER-12", "title": "Power, 12:00 to 13:00", "floor_price": "-500", "cap_price": "4000"},
    *(deposit(account, "50000", "start") for account in ("alice", "bob")),
    *(order(account, side, quantity, symbol, price)
      for symbol, quantity, price in TRADES for account, side in (("alice", "buy"), ("bob", "sell"))),
    {"op": "set_schedule", "symbol": "ACME", "time_zone": "Europe/Berlin", "phases": HOURS},
    {"op": "set_schedule", "symbol": "POWER-12", "phases": BATCHES},
    *(order("alice", "buy", "8", "POWER-12", "-15"), order("bob", "sell", "6", "POWER-12", "-18")),
    *(order(account, side, str(5 + cents * 37 % 90), "FINAL", f"0.{cents}")
      for cents in (43, 41, 44, 46, 45, 47, 49, 48, 46, 47) for account, side in (("bob", "sell"), ("alice", "buy"))),
    *(order("bob", "buy" if cents < 47 else "sell", str(20 + cents * 53 % 170), "FINAL", f"0.{cents}")
      for cents in range(38, 56)),
    {"op": "set_status", "symbol": "RAIN", "status": "ended"},
    {"op": "set_status", "symbol": "GADGET", "status": "halted"},
)  # fmt: skip


async def take_pictures(data: Path, folder: Path) -> None:
    async with guarded_cluster(data, 1) as cluster, async_playwright() as playwright:
        url, browser = cluster.url("n1"), await launch(playwright)
        enter(url, *VENUE)
        page = await browser.new_page(viewport={"width": 1440, "height": 680}, color_scheme="light")
        await open_with_key(page, f"{url}/admin", "operator")
        for view in ("instruments", "settle", "accounts", "accounts/bob", "money", "schedule"):
            await page.goto(f"{url}/admin#{view}")
            await page.locator(f"#views [aria-current][href='#{view.partition('/')[0]}']").wait_for()
            await page.locator("#view").wait_for()
            name = "admin" if view == "instruments" else f"admin-{view.replace('/', '-')}"
            save_small(await page.screenshot(), folder / f"{name}.png")
        await press(page, "Edit")
        await page.locator("dialog.asking").wait_for()
        await page.screenshot(path=folder / "admin-form.png")
        await page.goto(f"{url}/#FINAL")
        await page.fill("#account", "alice")
        await page.locator(".side.sell").click()
        await page.fill("#ticket-quantity", "10")
        await page.set_viewport_size({"width": 1440, "height": 760})
        await page.locator("#about-position", has_text="Yes").wait_for()
        save_small(await page.screenshot(), folder / "question.png")
        await browser.close()


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit("usage: python -m tests.browser.operator_screenshots FOLDER")
    with tempfile.TemporaryDirectory() as temporary:
        asyncio.run(take_pictures(Path(temporary), Path(sys.argv[1])))
