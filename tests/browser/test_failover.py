"""All three pages lose their node, the leader of a cluster with keys and TLS, and go on at another."""

import pytest
from playwright.async_api import expect

import raftbook
from raftbook.security.signing import format_key
from tests.browser.conftest import PATIENCE_MS
from tests.support.browser.keys import KEYS, guarded_cluster
from tests.support.browser.questions import MONEY, contract, quotes
from tests.support.browser.trading_page import enter as enter_in_ticket
from tests.support.browser.venue import open_with_key, press, send

pytestmark = [pytest.mark.system, pytest.mark.asyncio(loop_scope="session")]


async def test_with_keys_over_tls_every_page_goes_on_after_its_node_is_killed(browser, tmp_path):
    async with (
        guarded_cluster(tmp_path, 3, tls=True) as cluster,
        await browser.new_context(ignore_https_errors=True, reduced_motion="reduce") as context,
    ):
        leader = await cluster.wait_for_leader(deadline_s=60)
        url, errors = cluster.url(leader), []
        access = {"api_key": format_key(KEYS["operator"]), "ca_file": cluster.config.security.ca_file}
        with raftbook.connect(url, **access) as client:
            client.submit_many([*MONEY, contract("RAIN"), *quotes("RAIN")])
        context.set_default_timeout(PATIENCE_MS)
        context.on("weberror", lambda error: errors.append(error.error))
        trader, bettor, operator = [await context.new_page() for _ in range(3)]
        async with trader.expect_websocket() as opened:
            await open_with_key(trader, f"{url}/#ACME", "trader")
        assert (await opened.value).url.startswith("wss://")
        await open_with_key(bettor, f"{url}/questions#RAIN", "trader")
        await open_with_key(operator, f"{url}/admin#accounts/alice", "operator")
        await expect(trader.locator("#node-rows tr")).to_have_count(3)
        await enter_in_ticket(trader, "buy", "10", "1")
        await expect(trader.locator("#last-report")).to_contain_text("In the book Buy 1")
        await bettor.click("[data-bet=RAIN][data-side=buy]")
        await bettor.keyboard.type("2")
        await expect(bettor.locator("#bet-summary")).to_contain_text("Stake 2.00")
        await press(operator, "Deposit")
        await operator.select_option("[name=asset]", "USD")

        cluster.kill(leader)
        await cluster.wait_for_leader(deadline_s=60, other_than=leader)
        await expect(trader.locator("#toasts")).to_contain_text("Moved to")
        await enter_in_ticket(trader, "buy", "10", "2")
        await expect(trader.locator("#order-rows .of-quantity")).to_have_text(["2", "1"])
        await expect(bettor.locator("#trouble")).to_be_empty()
        await bettor.click("#bet-send")
        await expect(bettor.locator("#told")).to_contain_text("You staked 2.00 USD")
        await press(bettor, "Done")
        await expect(operator.locator("#connection-text")).not_to_contain_text(leader)
        await send(operator, "Deposit", amount="7", reference="later")

        await bettor.get_by_role("link", name="Statement").click()
        await trader.click("#tab-balances")
        await press(trader, "Statement")
        for page in (trader, bettor, operator):
            lines = ["later+7.00 USD1,005.00 USD", "2.00 USD998.00 USD", "start+1,000.00 USD"]
            await expect(page.locator(".statement .lines tbody tr")).to_contain_text(lines)
    assert errors == []
