"""The page at a node whose clock is wrong, or was, or has run through a change of daylight saving time."""

import re
import time
from datetime import UTC, datetime, timedelta

import pytest
from playwright.async_api import expect

import raftbook
from raftbook.security.signing import format_key
from tests.support.browser.keys import use_key
from tests.support.browser.trading_page import enter
from tests.support.keyed_venue import ADMIN, ALICE
from tests.support.wrong_clock import cluster_with_clock

pytestmark = [pytest.mark.system, pytest.mark.asyncio(loop_scope="session")]

KEEP_SOCKETS = """
window.sockets = [];
window.WebSocket = class extends WebSocket { constructor(...given) { super(...given); sockets.push(this); } };
"""
BREAK_SOCKET = """() => new Promise((closed) => {
  sockets.at(-1).addEventListener("close", closed);
  sockets.at(-1).close();
}).then(() => {})"""
# The page's own modules, with credentials that remember their choice of a clock from one read to the next.
OPEN = """async () => {
  const names = ["api", "nodes", "signing"];
  const root = new URL("connection/", document.querySelector("script[type=module]").src);
  const modules = Object.assign({}, ...(await Promise.all(names.map((name) => import(`${root}${name}.js`)))));
  const [nodes, credentials] = [new modules.NodeList(location.origin), new modules.Credentials(sessionStorage)];
  const api = new modules.Api(nodes, credentials);
  window.read = async () => (await api.get("/v1/orders")).document.length;
}"""


@pytest.mark.parametrize(("node_count", "steps_s"), [(3, [-10]), (1, [3_600, 0])], ids=["one of three", "the only one"])
async def test_the_page_reads_and_trades_when_the_node_clock_is_wrong(tmp_path, browser, node_count, steps_s):
    async with cluster_with_clock(tmp_path, node_count) as cluster, await browser.new_context() as context:
        page = await context.new_page()
        await page.add_init_script(KEEP_SOCKETS)
        await page.goto(cluster.url("n1"))
        await use_key(page, format_key(ALICE))
        await expect(page.locator("#connection")).to_have_attribute("data-phase", "live")
        await page.evaluate(OPEN)
        for count, ahead_s in enumerate(steps_s):
            cluster.set_clock(ahead_s)
            assert await page.evaluate("read()") == count
            await page.evaluate(BREAK_SOCKET)
            await expect(page.locator("#connection")).to_have_attribute("data-phase", "live")
            await enter(page, "buy", f"1{count}.00", "3")
            await expect(page.locator("#order-rows tr")).to_have_count(count + 1)


async def test_a_statement_has_the_whole_day_on_which_the_clocks_go_back(tmp_path, browser):
    last = datetime(datetime.now(UTC).year + 1, 10, 31, tzinfo=UTC)
    sunday = last - timedelta(days=last.isoweekday() % 7)  # In Berlin, it lasts from -2 h to 23 h.
    async with cluster_with_clock(tmp_path, 1) as cluster, await browser.new_page(timezone_id="Europe/Berlin") as page:
        for number, hours in enumerate((-2.5, -1.5, 0.5, 1.5, 22.5, 23.5)):
            cluster.set_clock(round(sunday.timestamp() + hours * 3_600 - time.time()) + 5)
            with raftbook.connect(cluster.url("n1"), api_key=format_key(ADMIN)) as client:
                if number == 0:
                    client.add_asset("EUR", 2)
                client.deposit("alice", "EUR", str(2**number), reference=f"d{number}")
        await page.goto(f"{cluster.url('n1')}/questions#/statement")
        await use_key(page, format_key(ALICE))
        sums, dates = page.locator(".statement .sums"), page.locator(".statement .lines [data-label=Date]")
        await expect(dates).to_have_count(6)
        await page.get_by_label("Up to").fill(f"{sunday:%Y-%m-%d}")
        times = [
            rf"{sunday.day}, .* {text}$" for text in ("23:3.:..", "02:3.* GMT.0100", "02:3.* GMT.0200", "00:3.:..")
        ]
        await expect(dates).to_have_text([*map(re.compile, times), re.compile(rf"{sunday.day - 1}, .* 23:3")])
        await expect(sums.locator("h3")).to_have_text(f"Balances at the end of Oct {sunday.day}, {sunday.year}")
        await expect(sums.locator("td:visible")).to_have_text(["EUR", "31.00"])
        await page.screenshot(path=tmp_path / "past.png")
        await page.get_by_label("Up to").fill(f"{sunday - timedelta(days=1):%Y-%m-%d}")
        await expect(sums.locator("td:visible")).to_have_text(["EUR", "1.00"])

        problem = {"type": "urn:raftbook:not_held", "code": "not_held"}
        await page.route("**/v1/past-balances*", lambda route: refuse(route, problem))
        await page.get_by_label("Up to").fill("2020-01-01")
        await expect(sums).to_contain_text("Unknown. This node's history lacks a part of that time.")


async def refuse(route, problem: dict) -> None:
    await route.fulfill(response=await route.fetch(), status=404, json=problem)
