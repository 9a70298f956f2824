"""The trading page finds out what became of a command whose answer was lost. It only reads for that."""

import asyncio
import json

import pytest
from playwright.async_api import expect

from raftbook import RaftbookClient
from tests.support.browser.trading_page import enter, open_orders

pytestmark = [pytest.mark.system, pytest.mark.asyncio(loop_scope="session")]

COMMANDS = ("new", "new_list", "cancel", "cancel_all", "replace")


def forgive_refusals(pages):
    """The browser logs each answer that is no success."""
    pages.complaints[:] = [one for one in pages.complaints if "status of 404" not in one and "status of 503" not in one]


async def lose_answers(page, *, are_executed):
    """From now on, the page hears of each command that its outcome is unknown."""

    def connect(socket):
        node = socket.connect_to_server()

        def pass_on(text):
            if (message := json.loads(text))["op"] not in COMMANDS:
                node.send(text)
                return
            if are_executed:
                node.send(json.dumps({**message, "request_id": -1}))
            socket.send(json.dumps({"request_id": message["request_id"], "error": {"code": "outcome_unknown"}}))

        socket.on_message(pass_on)

    await page.route_web_socket("**/v1/stream", connect)
    await page.reload()
    await page.locator("#connection[data-phase=live]").wait_for()


@pytest.mark.parametrize(
    ("are_executed", "titles", "prices"),
    [
        (True, ["Canceled", "Changed", "In the book", "No order is open"], []),
        (False, ["Not canceled", "Not changed", "Not entered", "Orders are still open"], ["1.00", "1.00"]),
    ],
)
async def test_the_page_finds_the_outcome_of_each_kind_of_command_after_a_lost_answer(
    pages, cluster, http, are_executed, titles, prices
):
    page = await pages.open("n1", account=(account := f"unsure-{are_executed}"))
    async with RaftbookClient(cluster.url("n1")) as client:
        for _ in range(2):
            await client.buy("ACME", 1, price=1, account=account)
    await lose_answers(page, are_executed=are_executed)
    rows, toasts = page.locator("#order-rows tr"), page.locator("#toasts strong")
    await expect(rows).to_have_count(2)

    await rows.last.get_by_label("Change order").click()
    await page.get_by_label("Price of order").fill("0.5")
    await page.get_by_label("Price of order").press("Enter")
    await rows.first.get_by_label("Cancel order").dispatch_event("click")
    for name, text in (("take-profit", "900"), ("price", "0.3"), ("quantity", "1")):
        await page.fill(f"#ticket-{name}", text)
    await page.press("#ticket-quantity", "Enter")
    await expect(page.locator("#last-report b")).to_have_text(titles[2])
    for title in titles[:3]:
        await expect(toasts.get_by_text(title, exact=True)).to_be_visible()

    await page.evaluate("document.activeElement.blur()")
    for key in ("x", "Tab", "Enter"):
        await page.keyboard.press(key)
    await expect(toasts.get_by_text(titles[3])).to_be_visible()
    assert [order["price"] for order in await open_orders(http, cluster, account)] == prices
    forgive_refusals(pages)


async def test_an_order_sent_without_a_quorum_shows_outcome_unknown_until_the_quorum_returns(pages, cluster, http):
    pages.may_lose_nodes = True
    page = await pages.open("n1", account="patient")
    cluster.kill("n2", "n3")
    await expect(page.locator("#banner")).to_contain_text("Prices may be out of date")
    await page.locator("#connection[data-phase=live]").wait_for()
    await enter(page, "buy", "1", "1")
    title = page.locator("#last-report b")
    await expect(title).to_have_text("Outcome unknown")
    await asyncio.sleep(3)
    assert await title.inner_text() == "Outcome unknown"
    cluster.start("n2", "n3")
    await expect(title).to_have_text("Not entered")
    assert await open_orders(http, cluster, "patient") == []
    await cluster.wait_for_rest()
    forgive_refusals(pages)


async def test_an_order_that_may_have_been_evicted_from_memory_is_looked_up_in_the_history(pages, cluster):
    page = await pages.open("n1", account="sleeper")
    async with RaftbookClient(cluster.url("n1")) as client:
        await client.buy("ACME", 1, price="0.05", account="sleeper", client_order_id="old", time_in_force="ioc")
    script = """async () => {
      const { Lookup } = await import("/assets/connection/lookup.js");
      const { Refused } = await import("/assets/connection/api.js");
      const { clusterClock } = await import("/assets/basics/cluster_clock.js");
      const find = (id, completeFrom) => {
        const get = async (target) => {
          if (target.includes("by-client-id")) throw new Refused(404, { code: "unknown_order" }, null);
          return { document: await (await fetch(target)).json(), completeFrom };
        };
        clusterClock.aheadMs -= 60_000;
        const lookup = new Lookup({ get, newestIndex: 5 }, "ACME");
        clusterClock.aheadMs += 60_000;
        return lookup.newOrder("sleeper", id).then((order) => order?.status ?? "not entered", () => "unknown");
      };
      return Promise.all([find("old", 0), find("other", 6), find("other", 7)]);
    }"""
    assert await page.evaluate(script) == ["canceled", "not entered", "unknown"]


async def test_a_proxy_error_page_is_not_treated_as_a_rejection(pages):
    page = await pages.open("n1", account="proxied")
    await page.route("**/sandbox/reset", lambda route: route.fulfill(status=503, body="upstream reset"))
    steer = """async () => {
      const { Api, Refused } = await import("/assets/connection/api.js");
      const api = new Api({ current: { url: "" }, heard() {} }, null);
      return api.steer("POST", "/sandbox/reset").catch((error) => [error instanceof Refused, error.message]);
    }"""
    assert await page.evaluate(steer) == [False, "a proxy answered 503"]
    forgive_refusals(pages)


async def test_a_read_that_the_browser_has_sent_twice_is_signed_again(pages):
    page = await pages.open("n1", account="reset")
    answers = [{"status": 401, "json": {"code": "replayed"}}, {"json": ["read"]}]
    await page.route("**/v1/twice", lambda route: route.fulfill(**answers.pop(0)))
    read = """async () => {
      const { Api } = await import("/assets/connection/api.js");
      let signatures = 0;
      const credentials = { signs: true, mindClock: () => false, headers: () => ({ "Raftbook-Nonce": ++signatures }) };
      const api = new Api({ belongs: () => true, heard() {} }, credentials);
      const answer = await api.getFrom({ url: "", incarnation: "n1.1" }, "/v1/twice");
      return [answer.document, signatures];
    }"""
    assert await page.evaluate(read) == [["read"], 2]
    pages.complaints[:] = [one for one in pages.complaints if "status of 401" not in one]
