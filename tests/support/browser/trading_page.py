"""Enters orders on the trading page, and reads what it shows."""

import httpx2
from playwright.async_api import Locator, Page, expect

from raftbook.extras.local_cluster.local_cluster import LocalCluster


async def enter(page: Page, side: str, price: str, quantity: str) -> None:
    await page.locator(f".side.{side}").click()
    await page.fill("#ticket-price", price)
    await page.fill("#ticket-quantity", quantity)
    await page.click("#submit")


async def open_orders(http: httpx2.AsyncClient, cluster: LocalCluster, account: str) -> list[dict]:
    """As a node that is up has them, everything before the call included."""
    node_id = next(node_id for node_id in cluster.node_ids if cluster.is_running(node_id))
    response = await http.get(f"{cluster.url(node_id)}/v1/orders?account={account}&consistency=linearizable")
    response.raise_for_status()
    return response.json()


async def on_screen(*parts: Locator) -> None:
    """Each is whole on the screen, without scrolling. A box that cuts it off counts too."""
    for part in parts:
        await expect(part).to_be_in_viewport(ratio=0.99, timeout=10_000)
