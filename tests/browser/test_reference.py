"""/docs lists every operation, and draws its details only when the reader opens it."""

import pytest
from playwright.async_api import expect

pytestmark = [pytest.mark.system, pytest.mark.asyncio(loop_scope="session")]


async def test_the_api_reference_lists_every_operation_and_can_search_and_expand_them(pages, cluster, http):
    paths = (await http.get(f"{cluster.url('n1')}/openapi.json")).json()["paths"]
    page = await pages.open("n1", account="reader")
    await page.goto(f"{cluster.url('n1')}/docs#new_order")
    operations, new_order = page.locator(".operation"), page.locator("#new_order")
    await expect(operations).to_have_count(count := sum(map(len, paths.values())))
    await expect(new_order.locator(".row", has_text="time_in_force")).to_contain_text("one of gtc, ioc")
    assert await page.locator("*").count() < 2_000
    assert await page.evaluate("document.fonts.load('14px Inter').then((fonts) => fonts.length)") == 1

    await new_order.get_by_text("Report", exact=True).first.click()
    await expect(new_order.get_by_text("log_index", exact=True)).to_be_visible()

    await page.get_by_role("searchbox").fill("get by-client-id")
    await expect(page.locator(".operation:visible")).to_have_count(1)

    await operations.evaluate_all("all => all.forEach((each) => each.open = true)")
    await expect(page.locator("h3", has_text="Answers")).to_have_count(count)
