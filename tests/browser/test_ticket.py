"""The ticket asks before a costly slip, and what the pages say of an order stays true."""

# ruff: noqa: F811 (the fixtures are imported)

import json

import pytest
from playwright.async_api import Locator, Page, expect

import raftbook
from tests.browser.conftest import PHONE, Pages
from tests.support.browser.trading_page import enter as enter_in_ticket
from tests.support.browser.trading_page import on_screen
from tests.support.browser.venue import (  # noqa: F401
    add_funded_market,
    add_market,
    answer,
    deposit,
    enter,
    fill,
    open_with_key,
    order,
    orders_of,
    page,
    press,
    row,
    send,
    trade_as,
    venue,
)
from tests.support.waiting import until

pytestmark = [pytest.mark.system, pytest.mark.asyncio(loop_scope="session")]


async def assert_not_cut_off(panel: Locator) -> None:
    assert await panel.evaluate("(panel) => panel.scrollWidth - panel.clientWidth") == 0


async def test_a_new_order_at_ten_times_the_price_asks_first_and_an_ordinary_one_does_not(
    venue: str, page: Page, tmp_path
):
    add_market(venue, "TYPO")
    enter(venue, order("offerer", "sell", "2", "TYPO", "60000"), order("offerer", "sell", "9", "TYPO", "500000"))
    await trade_as(page, venue, "typist", "TYPO")
    await expect(page.locator("#ticket-ask")).to_have_text("Ask 60,000.00")
    dialog, report = page.locator("#confirm-dialog"), page.locator("#last-report")
    await page.fill("#ticket-price", "600000")
    await page.fill("#ticket-quantity", "5")
    await page.keyboard.press("Enter")
    await expect(dialog).to_contain_text("Buy 5 TYPO at 600,000.00. This price is 900.0% above the best ask, 60,000.00")
    await page.screenshot(path=tmp_path / "typo.png")
    await page.keyboard.press("Escape")

    await page.locator(".types").get_by_text("Market").click()
    await page.click("#submit")
    await expect(dialog).to_contain_text("The last part would trade at 500,000.00")
    await answer(page, "Back")
    await expect(report).to_be_empty()

    await page.get_by_text("Limit", exact=True).click()
    await enter_in_ticket(page, "buy", "66000", "1")
    await expect(report).to_contain_text("Filled Bought 1 TYPO at 60,000.00")
    await enter_in_ticket(page, "buy", "66000.01", "2")
    await answer(page, "Send anyway")
    await expect(report).to_contain_text("Partly filled Bought 1 of 2")


async def test_in_a_market_with_only_bids_the_ticket_and_a_change_notice_ten_times_the_price(venue: str, page: Page):
    add_market(venue, "BIDS")
    enter(venue, order("lonely", "buy", "1", "BIDS", "100"))
    await trade_as(page, venue, "lonely", "BIDS")
    await expect(page.locator("#ticket-bid")).to_have_text("Bid 100.00")
    doubt = "This price is 900.0% above the best bid, 100.00."
    await enter_in_ticket(page, "buy", "1000", "1")
    await expect(page.locator("#confirm-dialog")).to_contain_text(
        f"Send at this price? Buy 1 BIDS at 1,000.00. {doubt}"
    )
    await answer(page, "Back")
    await page.get_by_label("Change order").click()
    await page.get_by_label("Price of order").fill("1000")
    await page.keyboard.press("Enter")
    await expect(page.locator("#confirm-dialog")).to_contain_text(f"to this price? Buy 1 BIDS at 1,000.00. {doubt}")
    await answer(page, "Back")
    assert orders_of(venue, "lonely") == [("1", "100.00")]


async def test_while_an_order_has_no_answer_only_the_same_order_needs_a_confirmation(venue: str, page: Page):
    enter(venue, order("eager", "buy", "9", "ACME", "1.00"))
    held, nodes = [], []

    def hold_orders(socket):
        nodes.append(node := socket.connect_to_server())
        socket.on_message(lambda text: held.append(text) if json.loads(text)["op"] == "new" else node.send(text))

    await page.route_web_socket("**/v1/stream", hold_orders)
    await page.clock.install()
    await trade_as(page, venue, "eager")
    await enter_in_ticket(page, "buy", "1.00", "1")
    await expect(page.locator("#last-report")).to_contain_text("Sending …")
    for button in ("Back", "Send another"):
        await page.press("#submit", "Space")
        await expect(page.locator("#confirm-dialog")).to_contain_text("The same order has no answer yet")
        await answer(page, button)
    await enter_in_ticket(page, "buy", "1.00", "2")
    await page.get_by_label("Cancel order").click()
    await expect(page.locator("#order-rows tr")).to_have_count(0)
    assert [json.loads(text)["quantity"] for text in held] == ["1", "1", "2"]

    for text in held:  # Without the time limit, which a busy machine may have passed.
        nodes[-1].send(json.dumps({name: value for name, value in json.loads(text).items() if name != "not_after"}))
    await expect(page.locator("#last-report")).to_contain_text("In the book Buy 2")
    await page.clock.run_for(5_000)  # Until then, an equal order is asked about.
    await page.press("#submit", "Space")
    await until(lambda: len(held) == 4, "the order is sent without a question")


async def test_on_a_phone_the_button_names_the_exits_and_the_next_order_has_none(venue: str, page: Page, tmp_path):
    add_market(venue, "PHONE", max_quantity="5", max_open_orders=4)
    await page.set_viewport_size({"width": PHONE[0], "height": PHONE[1]})
    await trade_as(page, venue, "mobile", "PHONE")
    await page.click("#bottom-tabs [data-tab=trade]")
    for name, text in (("take-profit", "110"), ("stop-loss", "90"), ("price", "100"), ("quantity", "1")):
        await page.fill(f"#ticket-{name}", text)
    await expect(page.locator("#submit")).to_have_text("Buy 1 PHONE at 100.00, take profit 110.00, stop loss 90.00")
    await page.screenshot(path=tmp_path / "phone.png")
    await page.click("#submit")
    await expect(page.locator("#submit")).to_have_text("Buy 1 PHONE at 100.00")
    await enter_in_ticket(page, "buy", "99", "2")
    await expect(page.locator("#open-count")).to_have_text("4")

    await page.fill("#ticket-stop-loss", "80")
    await enter_in_ticket(page, "buy", "98", "3")
    await expect(page.locator("#last-report")).to_contain_text("Rejected")
    await expect(page.locator("#ticket-stop-loss")).to_have_value("80")  # The next try must not lose its protection.


async def test_the_ticket_follows_a_change_of_fees_and_fills_show_the_fee_that_was_paid(venue: str, page: Page):
    add_funded_market(venue, "FEES", "payer", "vendor", taker_fee="0.1")
    enter(venue, order("vendor", "sell", "1", "FEES", "2700"))
    await trade_as(page, venue, "payer", "FEES")
    await page.fill("#ticket-price", "2700")
    await page.fill("#ticket-quantity", "1")
    fee, fees = page.locator("#ticket-fee"), {"op": "set_fees", "symbol": "FEES", "maker_fee": "0"}
    await expect(fee).to_have_text("2.70 USD")

    async def never(route):
        """The periodic read of the instruments would also find the fees, but late."""

    enter(venue, fees | {"taker_fee": "2"})
    await expect(page.locator("#ticket-fee")).to_have_text("54.00 USD")
    await page.route("**/v1/instruments", never)
    enter(venue, fees | {"taker_fee": "1", "account": "payer"})
    await expect(fee).to_have_text("27.00 USD")
    await page.unroute("**/v1/instruments")

    await page.click("#submit")
    for _ in ("from the feed", "from the history"):
        await page.click("#tab-fills")
        await expect(page.locator("#fill-rows .of-fee")).to_have_text("27.00 USD")
        await page.reload()


async def test_a_markets_new_fees_reach_an_empty_ticket_without_the_periodic_read(venue: str, page: Page):
    add_funded_market(venue, "PUSHED", "payer", "vendor", taker_fee="0.1")
    await page.add_init_script("""const later = setTimeout;
      window.setTimeout = (call, ms) => (ms === 15_000 ? 0 : later(call, ms));""")
    await trade_as(page, venue, "payer", "PUSHED")
    await expect(page.locator("#ticket-fee-label")).to_have_text("Fee, at most (0.1%)")
    await expect(page.locator("#spread-text")).not_to_have_text("Loading …")
    enter(venue, {"op": "set_fees", "symbol": "PUSHED", "maker_fee": "0", "taker_fee": "2"})
    await expect(page.locator("#ticket-fee-label")).to_have_text("Fee, at most (2%)")


async def test_the_tickets_report_follows_its_order_to_the_end(venue: str, page: Page):
    add_market(venue, "TOLD")
    await trade_as(page, venue, "reader", "TOLD")
    report = page.locator("#last-report")
    await enter_in_ticket(page, "buy", "100", "5")
    await expect(report).to_contain_text("In the book")
    enter(venue, order("other", "sell", "2", "TOLD", "100"))
    await expect(report).to_have_text("Partly filled Bought 2 of 5 TOLD at 100.00. The rest is in the book at 100.00.")
    enter(venue, order("other", "sell", "3", "TOLD", "100"))
    await expect(report).to_have_text("Filled Bought 5 TOLD at 100.00.")

    await enter_in_ticket(page, "buy", "99", "1")
    await page.get_by_label("Cancel order").click()
    await expect(report).to_have_text("Canceled Buy 1 TOLD at 99.00. You canceled it.")

    await enter_in_ticket(page, "buy", "98", "1")
    await expect(report).to_contain_text("In the book")
    await page.fill("#account", "somebody")
    await page.press("#account", "Enter")
    await expect(report).to_have_text("")


async def test_a_stop_that_ends_unfilled_leaves_a_notice_and_is_a_stop_in_past_orders(venue: str, page: Page):
    add_market(venue, "STOPS")
    await trade_as(page, venue, "guarded", "STOPS")
    await page.get_by_text("Stop", exact=True).click()
    await page.locator(".side.sell").click()
    await page.fill("#ticket-stop-price", "90")
    await page.fill("#ticket-quantity", "3")
    await page.click("#submit")
    await expect(page.locator("#last-report b")).to_have_text("Waiting for the stop price")
    enter(venue, order("one", "buy", "2", "STOPS", "89"), order("other", "sell", "1", "STOPS", "89"))
    why = "There was nothing more to trade with."
    note = f"Partly filled Sold 1 of 3 STOPS at 89.00. The rest was canceled. {why}"
    await expect(page.locator("#last-report")).to_have_text(note)
    await expect(page.locator(".toast[data-stays=true]")).to_have_text(
        f"Canceled: Sell 3 STOPS, stop 90.00{why} 1 of 3 traded."
    )
    await page.click("#tab-ended")
    await expect(page.locator("#ended-rows td").nth(3)).to_have_text("stop 90.00")


async def test_no_width_cuts_off_the_status_of_an_order_or_the_fee_of_a_fill(pages: Pages, cluster, tmp_path):
    """With several nodes, the orders share their row of the page with the cluster."""
    with raftbook.connect(cluster.url("n1")) as client:
        terms = {"price_decimals": 2, "quantity_decimals": 3, "base_asset": "COIN", "quote_asset": "USD"}
        client.submit({"op": "add_instrument", "symbol": "WIDEUSD", "taker_fee": "0.1", **terms})
        client.deposit("narrow", "USD", "1000000", reference="narrow")
        client.deposit("narrow", "COIN", "10", reference="narrow-coins")
        for side in (client.sell, client.buy):
            side("WIDEUSD", "1.125", price="60000", account="narrow")
    page = await pages.open("n1", account="nobody", symbol="WIDEUSD")
    await page.fill("#account", "narrow")
    await page.press("#account", "Enter")
    for name, text in (("take-profit", "70000"), ("stop-loss", "0.01"), ("price", "0.02"), ("quantity", "1000.125")):
        await page.fill(f"#ticket-{name}", text)
    await page.click("#submit")
    statuses = page.locator("#order-rows .of-status")
    await expect(statuses).to_have_text(["Open", "Waiting for entry", "Waiting for entry"])
    for width, height in ((1280, 720), (1366, 768), (1440, 900), (1920, 1080), (1024, 768), (768, 1024), PHONE):
        await page.set_viewport_size({"width": width, "height": height})
        if (width, height) == PHONE:
            await page.click("#bottom-tabs [data-tab=orders]")
        for tab, panel in (("ended", "#ended-orders"), ("fills", "#fills"), ("open", "#open-orders")):
            await page.click(f"#tab-{tab}")
            await page.locator(f"{panel} tbody tr").first.wait_for()
            await page.screenshot(path=tmp_path / f"{tab}-{width}.png")
            await assert_not_cut_off(page.locator(panel))
        if width > 1240:
            await on_screen(statuses.nth(1))
    with raftbook.connect(cluster.url("n1")) as client:
        client.submit({"op": "set_status", "symbol": "WIDEUSD", "status": "ended"})


async def test_the_operator_busts_a_trade_from_a_list_and_past_orders_say_so(venue: str, page: Page, tmp_path):
    add_funded_market(venue, "BUST", "sorry", "lucky")
    offers = (order("lucky", "sell", quantity, "BUST", "10") for quantity in "12")
    enter(venue, *offers, order("sorry", "buy", "3", "BUST", "10"))
    trader = await page.context.new_page()
    await trade_as(trader, venue, "sorry", "BUST")
    await trader.click("#tab-ended")
    why = trader.locator("#ended-rows td").last
    await expect(why).to_have_text("Filled")

    await open_with_key(page, f"{venue}/admin#money", "operator")
    latest = page.get_by_label("Latest trades").locator("tbody tr").first
    await expect(latest).to_contain_text("sorry bought from lucky")
    await expect(trader.locator("#fill-rows .of-trade").first).to_have_text(await latest.locator("b").inner_text())
    await page.screenshot(path=tmp_path / "money.png")
    await press(latest, "Bust")
    await press(await fill(page, explanation="A typo"), "Preview")
    await send(page, "Bust")
    await expect(latest).to_contain_text("Busted")
    await expect(why).to_have_text("2 busted")

    await page.goto(f"{venue}/admin#accounts/sorry")
    await press(page.get_by_label("Latest fills"), "Bust")
    await press(await fill(page, explanation="A typo"), "Preview")
    await send(page, "Bust")
    await expect(why).to_have_text("Busted")
    await trader.reload()
    await trader.click("#tab-ended")
    await expect(why).to_have_text("Busted")


@pytest.mark.parametrize(
    ("view", "key", "first", "second"),
    [("instruments", "GADGET", "Halt", "Resume"), ("accounts", "barred", "Unblock", "Block")],
)
async def test_the_second_click_on_halt_or_unblock_does_not_press_the_button_that_took_its_place(
    venue: str, page: Page, view: str, key: str, first: str, second: str
):
    enter(venue, deposit("barred", "1", "b"), {"op": "set_account_status", "account": "barred", "status": "blocked"})
    await open_with_key(page, f"{venue}/admin#{view}", "operator")
    await press(row(page, key), first)
    successor = row(page, key).get_by_role("button", name=second, exact=True)
    await successor.hover()
    await page.mouse.down(click_count=2)
    await page.mouse.up(click_count=2)
    assert await successor.get_attribute("aria-busy") is None
    await expect(page.locator("dialog.asking")).to_have_count(0)
    await successor.press("Space")
    await expect(page.locator("dialog.asking")).to_contain_text(f"{second} {key}")


async def test_after_an_earlier_outage_the_page_leaves_a_killed_node_at_once(pages: Pages, cluster):
    pages.may_lose_nodes = True
    page = await pages.open("n1", account="survivor")
    await expect(page.locator("#node-rows tr")).to_have_count(3)
    tried = []
    page.on("websocket", lambda socket: tried.append(socket.url))
    cluster.kill("n1", "n2", "n3")
    await until(lambda: len(tried) >= 9, "the page has tried each node three times")
    cluster.start("n1", "n2", "n3")
    await cluster.wait_for_rest()
    await expect(page.locator("#banner")).to_be_hidden()
    await page.locator("#connection[data-phase=live]").wait_for()
    used = tried[-1]
    tried.clear()
    cluster.kill(next(one for one in cluster.node_ids if cluster.url(one).removeprefix("http") in used))
    await until(lambda: tried, "the page tries a node")
    assert tried[0] != used
    await page.locator("#connection[data-phase=live]").wait_for()
    pages.complaints[:] = [one for one in pages.complaints if "status of 503" not in one]
