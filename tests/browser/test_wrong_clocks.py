"""The page at a node whose clock is wrong, or was."""

import pytest
from playwright.async_api import expect

from raftbook.security.signing import format_key
from tests.browser.test_keys import use_key
from tests.browser.test_page import enter
from tests.support.keyed_venue import ALICE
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
