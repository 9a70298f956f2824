"""A slip of the hand or a second tab costs no money, and the pages show nothing that is untrue."""

# ruff: noqa: F811 (the fixtures are imported)

import pytest
from playwright.async_api import Page, expect

import raftbook
from raftbook.security.signing import format_key
from tests.browser.conftest import SMALL_PHONE
from tests.support.browser.keys import KEYS, use_key
from tests.support.browser.trading_page import enter as enter_in_ticket
from tests.support.browser.venue import (  # noqa: F401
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

pytestmark = [pytest.mark.system, pytest.mark.asyncio(loop_scope="session")]


async def test_a_double_click_a_double_tap_or_a_held_enter_places_one_order(venue: str, page: Page):
    await trade_as(page, venue, "hasty")
    await page.fill("#ticket-price", "1.00")
    await page.fill("#ticket-quantity", "1")
    await page.dblclick("#submit")
    await page.fill("#ticket-quantity", "2")
    box = await page.locator("#submit").bounding_box()
    # A touch screen may report a double tap as two single clicks.
    taps = "(at) => [0, 5].map((x) => submit.dispatchEvent(new MouseEvent('click', {...at, clientX: at.clientX + x})))"
    at = {"clientX": box["x"], "clientY": box["y"], "detail": 1, "bubbles": True, "cancelable": True}
    await page.evaluate(taps, at)
    await page.fill("#ticket-quantity", "3")
    for _ in range(5):
        await page.keyboard.down("Enter")
    await page.keyboard.up("Enter")
    await page.fill("#ticket-quantity", "1.000")
    await expect(page.locator("#error-quantity")).to_have_text("This can mean two numbers. Write 1000 or 1")
    await enter_in_ticket(page, "buy", "1.00", "4")
    await expect(page.locator("#last-report")).to_contain_text("In the book Buy 4")
    assert sorted(orders_of(venue, "hasty")) == [(quantity, "1.00") for quantity in "1234"]


async def test_a_double_click_cancels_one_order_and_discarding_a_change_cancels_none(venue: str, page: Page):
    enter(venue, *(order("tidy", "buy", quantity, "ACME", "1.00") for quantity in "1234"))
    await trade_as(page, venue, "tidy")
    rows = page.locator("#order-rows tr")
    await expect(rows).to_have_count(4)
    await rows.first.get_by_label("Cancel order").click()
    await expect(rows).to_have_count(3)
    await page.mouse.down(click_count=2)  # The next order has moved under the pointer.
    await page.mouse.up(click_count=2)
    await rows.nth(1).get_by_label("Change order").click()
    await rows.nth(1).get_by_label("Total quantity").fill("9")
    await rows.nth(1).get_by_label("Discard the change").dblclick()
    await enter_in_ticket(page, "buy", "1.00", "5")  # Its answer follows those of all earlier commands.
    await expect(page.locator("#last-report")).to_contain_text("In the book")
    assert sorted(quantity for quantity, _ in orders_of(venue, "tidy")) == ["1", "2", "3", "5"]


async def test_a_change_to_a_far_price_asks_first_and_tells_what_has_traded(venue: str, page: Page, tmp_path):
    enter(venue, order("bidder", "buy", "2", "GADGET", "99.00"), order("changer", "sell", "5", "GADGET", "106.00"))
    await trade_as(page, venue, "changer")  # The order is in another market than the one that is shown.
    row, dialog = page.locator("#order-rows tr"), page.locator("#confirm-dialog")
    await row.get_by_label("Change order").click()
    await expect(row.locator(".of-quantity")).to_have_text("in total")
    await row.get_by_label("Price of order").fill("10.5")
    await page.keyboard.press("Enter")
    await expect(dialog).to_contain_text("This price is 89.3% below the best bid, 99.00.")
    await page.screenshot(path=tmp_path / "change.png")
    await press(dialog, "Back")
    await row.get_by_label("Price of order").fill("105")
    await page.keyboard.press("Enter")
    await expect(row.locator(".of-price")).to_have_text("105.00")
    assert orders_of(venue, "bidder") == [("2", "99.00")]

    await row.get_by_label("Change order").click()
    await row.get_by_label("Price of order").fill("50")
    await page.keyboard.press("Enter")
    await press(dialog, "Change anyway")
    await expect(page.locator("#toasts")).to_contain_text("Sold 2 of 5 GADGET at 99.00. The rest is in the book")


async def test_each_tab_keeps_its_account_and_its_key_through_a_reload(venue: str, page: Page):
    await page.goto(f"{venue}/healthz")
    remember = "(key) => localStorage.setItem('raftbook.key', key)"
    await page.evaluate(remember, format_key(KEYS["operator"]))
    await page.goto(venue)
    await page.locator("#connection[data-phase=live]").wait_for()
    await page.fill("#account", "bob")
    await page.press("#account", "Enter")
    other = await page.context.new_page()
    await other.goto(f"{venue}/#account=alice&key={format_key(KEYS['trader'])}")
    await press(other, "Remember")
    await expect(other.locator("#account")).to_have_value("alice")
    for tab, account in ((page, "bob"), (other, "alice")):
        await tab.reload()
        await tab.locator("#connection[data-phase=live]").wait_for()
        await expect(tab.locator("#account")).to_have_value(account)


async def test_after_an_invalid_account_name_no_order_is_sent_for_the_previous_account(venue: str, page: Page):
    await trade_as(page, venue, "previous")
    await page.fill("#ticket-price", "1.00")
    await page.fill("#ticket-quantity", "1")
    await page.fill("#account", "Ann Lee")
    await page.click("#submit")
    await expect(page.locator("#submit")).to_have_text("Correct the account's name")
    await expect(page.locator("#account")).to_have_value("Ann Lee")
    await page.fill("#account", "ann.lee")
    await page.press("#account", "Enter")
    await page.click("#submit")
    await expect(page.locator("#last-report")).to_contain_text("In the book")
    assert (orders_of(venue, "previous"), orders_of(venue, "ann.lee")) == ([], [("1", "1.00")])


async def test_the_balances_name_the_median_price_behind_the_value(venue: str, page: Page, tmp_path):
    enter(venue, deposit("holder", "1000", "m"), deposit("miner", "9", "m") | {"asset": "COIN"})
    for quantity, price in (("3", "10.00"), ("1", "30.00")):
        enter(venue, *(order(*who, quantity, "COINUSD", price) for who in (("miner", "sell"), ("holder", "buy"))))
    await trade_as(page, venue, "holder", "COINUSD")
    await page.click("#tab-balances")
    await expect(page.locator("#quote-last")).to_have_text("30.00")
    await expect(page.locator("#balance-rows tr", has_text="COIN").locator("td").last).to_have_text("40.00")
    note = "Value and profit use the median price of each market's last 100 trades: COINUSD 10.00."
    await expect(page.locator("#value-prices")).to_have_text(note)
    await expect(page.locator("#worth")).to_have_attribute("title", note)
    await page.screenshot(path=tmp_path / "median.png")

    await expect(page.locator("#stat-high")).to_have_text("30.00")
    with raftbook.connect(venue, api_key=format_key(KEYS["operator"])) as client:
        client.correct_trade(client.trades("COINUSD")[-1]["trade_id"], explanation="A typo")
    await expect(page.locator("#stat-high")).to_have_text("10.00")


async def test_a_deposit_refuses_an_unclear_amount_asks_about_a_near_name_and_confirms_what_was_booked(
    venue: str, page: Page
):
    enter(venue, {"op": "add_asset", "asset": "EUR", "decimals": 2}, deposit("margaret", "1", "first"))
    await open_with_key(page, f"{venue}/admin#accounts", "operator")
    await press(page, "New deposit")
    await page.select_option("[name=asset]", "EUR")
    form = await fill(page, account="margaret", amount="1.000")
    await press(form, "Deposit")
    await expect(form).to_contain_text("1.000 can mean two numbers. Write 1000 or 1.")
    await fill(page, account="margret", amount="1000")
    await press(form, "Deposit")
    await expect(form).to_contain_text("has not seen the account margret; did you mean margaret")
    await send(page, "Deposit", account="margaret")
    await expect(page.locator("#toasts")).to_contain_text("1,000.00 EUR deposited for margaret")

    await press(page, "New deposit")
    await page.select_option("[name=asset]", "USD")  # It has six decimals.
    form = await fill(page, account="margret", amount="1.000")
    await press(form, "Deposit")
    await send(page, "Deposit anyway")
    await expect(page.locator("#toasts")).to_contain_text("1.00 USD deposited for margret")


async def test_yes_and_no_cannot_both_win_and_several_winners_are_said_to_share(venue: str, page: Page):
    question = {"op": "add_question", "title": "Well?", "quote_asset": "USD"}
    enter(venue, question | {"question": "SNOW"}, question | {"question": "RACE", "answers": ["ANN", "BEN", "CAT"]})
    await open_with_key(page, f"{venue}/admin", "operator")
    for symbol, answers, words in (
        ("SNOW", ("Yes", "No"), "Yes and No cannot both win. Choose one, or Void to pay each side half."),
        ("RACE-ANN", ("ANN", "BEN"), "The 2 winners share the payout equally."),
    ):
        await page.goto(f"{venue}/admin#settle/{symbol}")
        await expect(page.locator("#view")).to_contain_text(f"{symbol}: ")
        await press(page, "Choose the winner")
        form = page.locator("dialog.asking")
        for answer in answers:
            await form.get_by_label(answer, exact=True).check()
        await press(form, "Preview")
        await expect(form).to_contain_text(words)
        await press(form, "Close")


async def test_removing_the_key_clears_the_screen_and_ends_the_requests(venue: str, page: Page):
    enter(venue, deposit("alice", "777", "secret"))
    await page.clock.install()
    await page.goto(venue)
    await use_key(page, format_key(KEYS["trader"]))
    await expect(page.locator("#balance-rows")).to_contain_text("777")
    await page.click("#open-key")
    async with page.expect_event("load"):
        await page.click("#key-forget")
    await expect(page.locator("#connection")).to_have_attribute("data-phase", "locked")
    assert "777" not in await page.locator("body").text_content()
    asked = []
    page.on("request", lambda request: asked.append(request.url))
    for _ in range(20):
        await page.clock.run_for(1_000)
        await page.evaluate("fetch('/healthz').then(() => null)")  # Earlier requests have time for their answers.
    paths = [url for url in asked if "/v1/" in url]
    assert len(paths) == len(set(paths))
    await use_key(page, format_key(KEYS["trader"]))
    await expect(page.locator("#balance-rows")).to_contain_text("777")


async def test_past_orders_follow_while_their_tab_is_open(venue: str, page: Page):
    await trade_as(page, venue, "watcher")
    await page.click("#tab-ended")
    for count in (1, 2):
        enter(venue, order("watcher", "buy", "1", "ACME", "1.00"), {"op": "cancel_all", "account": "watcher"})
        await expect(page.locator("#ended-rows tr")).to_have_count(count)


async def test_an_equal_order_within_a_few_seconds_asks_first(venue: str, page: Page):
    await page.clock.install()
    await trade_as(page, venue, "twice")
    rows, text = page.locator("#order-rows tr"), page.locator("#confirm-text")
    # The page times the second click, so that a busy machine cannot make it late.
    await page.locator("#last-report").evaluate("""(report) => new MutationObserver((_, observer) => {
      if (!report.textContent.includes("In the book")) return;
      observer.disconnect();
      setTimeout(() => submit.click(), 700);
    }).observe(report, {childList: true})""")
    await enter_in_ticket(page, "buy", "1.00", "1")
    await expect(text).to_have_text(
        "Buy 1 ACME at 1.00. The same order was entered a moment ago. This would be a second one."
    )
    await page.keyboard.press("Escape")
    assert len(orders_of(venue, "twice")) == 1
    await page.clock.run_for(5_000)
    await page.press("#ticket-quantity", "Enter")
    await expect(rows).to_have_count(2)


@pytest.mark.parametrize("gesture", ["held", "twice"])
async def test_enter_that_is_held_or_pressed_twice_stops_at_the_preview(venue: str, page: Page, gesture: str):
    name = gesture.upper()
    enter(venue, {"op": "add_question", "title": "Well?", "quote_asset": "USD", "question": name})
    await open_with_key(page, f"{venue}/admin#settle/{name}", "operator")
    await press(page, "Choose the winner")
    form = page.locator("dialog.asking")
    await form.get_by_label("Refund: ").check()
    await form.evaluate("(form) => form.addEventListener('submit', () => { window.submits = ~~window.submits + 1; })")
    # The test's own pace must not decide, so the second key comes from the page, at the moment of the preview.
    await form.evaluate("""(form) => new MutationObserver((_, observer) => {
      if (!form.textContent.includes("Not sent yet")) return;
      observer.disconnect();
      setTimeout(() => form.querySelector("[type=submit]").click());
    }).observe(form, {subtree: true, childList: true})""" if gesture == "twice" else "() => {}")  # fmt: skip
    await page.keyboard.down("Enter")
    await expect(form.get_by_role("button", name="Refund")).to_be_enabled()
    if gesture == "held":
        await page.keyboard.down("Enter")
    await page.keyboard.up("Enter")
    assert await page.evaluate("submits") == 1
    await page.keyboard.press("Shift")
    await page.keyboard.press("Enter")
    await expect(page.locator("#toasts")).to_contain_text(f"{name} is refunded")


async def test_a_payment_to_an_unknown_account_asks_first(venue: str, page: Page):
    enter(venue, deposit("treasury", "100", "t"), deposit("jennifer", "1", "t"))
    await open_with_key(page, f"{venue}/admin#money", "operator")
    await press(page, "Make a payment")
    await page.select_option("[name=asset]", "USD")
    form = await fill(
        page, amount="5", from_account="treasury", to_account="jenifer", reference="r", explanation="Sorry"
    )
    await press(form, "Preview")
    await press(form, "Pay")
    await expect(form).to_contain_text(
        "Not sent yetThe exchange has not seen the account jenifer; did you mean jennifer"
    )
    await send(page, "Pay anyway")
    await expect(page.locator("#toasts")).to_contain_text("jenifer was paid")


def enter_many(url: str, commands: list[dict]) -> None:
    with raftbook.connect(url, api_key=format_key(KEYS["operator"])) as client:
        assert {report["status"] for report in client.submit_many(commands)} == {"accepted"}


async def test_open_orders_have_pages_and_a_row_that_is_being_changed_stays(venue: str, page: Page, tmp_path):
    stop = {"op": "new", "account": "busy", "symbol": "WIDGET", "side": "sell", "quantity": "1", "order_type": "stop"}
    enter_many(venue, [stop | {"stop_price": "0.5"}, *[order("busy", "buy", "1", "ACME", "0.50")] * 199])
    await trade_as(page, venue, "busy", "WIDGET")
    rows, foot = page.locator("#order-rows tr"), page.locator("#orders-foot")
    await expect(rows).to_have_count(200)
    await rows.last.get_by_label("Change order").click()
    await page.keyboard.type("0.4")
    enter_many(venue, [order("busy", "buy", "2", "ACME", "0.50")] * 32)
    await expect(page.locator("#open-count")).to_have_text("232")
    await expect(foot).to_contain_text("1\N{EN DASH}200 of 232")
    await page.screenshot(path=tmp_path / "orders.png")
    await page.keyboard.press("Enter")
    await expect(rows).to_have_count(200)
    await page.set_viewport_size(SMALL_PHONE)
    await page.click("button[data-tab=orders]")
    await press(foot, "More")
    await expect(rows).to_have_count(32)
    await expect(rows.last).to_contain_text("stop 0.4000")
    await expect(rows.first).to_be_in_viewport()
    await page.screenshot(path=tmp_path / "orders-320.png")
    await foot.get_by_label("Only WIDGET").check()
    await expect(rows).to_have_count(1)
    await page.click("#cancel-all")
    await expect(page.locator("#confirm-text")).to_have_text("This cancels one order of account busy, in WIDGET.")
    await page.press("#confirm-yes", "Space")
    await expect(page.locator("#open-count")).to_have_text("231")

    await page.goto(f"{venue}/admin#accounts/busy")
    panel = page.get_by_role("region", name="Open orders")
    for place in ("Page 2", "Page 3"):
        await press(panel, "More")
        await expect(panel).to_contain_text(place)
    await expect(panel.locator("tbody tr")).to_have_count(31)


async def test_fills_and_past_orders_have_pages_that_miss_nothing(venue: str, page: Page, tmp_path):
    enter(venue, {"op": "add_instrument", "symbol": "MANY", "price_decimals": 0, "quantity_decimals": 0})
    buys = [order("active", "buy", str(quantity), "MANY", "7") for quantity in range(1, 245)]
    enter_many(venue, [order("source", "sell", "99999", "MANY", "7"), *buys[:-1]])
    with raftbook.connect(venue, api_key=format_key(KEYS["operator"])) as client:
        client.correct_trade(client.trades("MANY", limit=243)[0]["trade_id"], explanation="A typo")
    await trade_as(page, venue, "active", "MANY")
    await expect(page.locator("#fill-count")).to_have_text("200+")
    enter(venue, buys[-1])
    for tab, name in (("fills", "fills"), ("ended", "ended-orders")):
        await page.click(f"#tab-{tab}")
        panel = page.locator(f"#{name}")
        cells = panel.locator("td:nth-child(5)")
        await expect(cells.first).to_contain_text("244")
        await expect(cells).to_have_count(200)
        shown = await cells.all_text_contents()
        await press(panel, "Older")
        await expect(cells).to_have_count(44)
        await expect(panel.locator("tr").last).to_contain_text("Busted")
        assert [int(text.split()[0]) for text in shown + await cells.all_text_contents()] == [*range(244, 0, -1)]
        await page.screenshot(path=tmp_path / f"{tab}.png")

    await page.goto(f"{venue}/admin#money")
    trades = page.get_by_role("region", name="Latest trades")
    await press(trades, "Older")
    await expect(trades.locator("tbody tr").first.locator("[data-label=Quantity]")).to_have_text("224")


async def test_the_operator_pages_through_instruments_and_accounts_and_goes_to_any_name(venue: str, page: Page):
    markets = [
        {"op": "add_instrument", "symbol": f"Z{each:03}", "price_decimals": 0, "quantity_decimals": 0}
        for each in range(201)
    ]
    enter_many(venue, [*markets, *(deposit(f"zz{number:03}", "1", "z") for number in range(101))])
    await open_with_key(page, f"{venue}/admin", "operator")
    await press(page.get_by_role("region", name="Instruments"), "More")
    await expect(row(page, "Z200")).to_be_visible()
    await page.get_by_role("link", name="Accounts").click()
    panel = page.get_by_role("region", name="Accounts")
    await panel.get_by_role("searchbox").fill("José")
    await expect(panel).to_contain_text("There is no account José.")
    await expect(page.locator("#banner")).to_be_hidden()
    await panel.get_by_role("searchbox").fill("zz")
    await expect(row(page, "zz099")).to_be_visible()
    await press(panel, "More")
    await expect(panel.locator("tbody a")).to_have_text(["zz100"])
