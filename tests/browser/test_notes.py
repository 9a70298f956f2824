"""The pages' notes follow the exchange's reports, and their warnings foresee its rules."""

# ruff: noqa: F811 (the fixtures are imported)

import asyncio
import re
import time

import pytest
from playwright.async_api import Page, expect

from tests.browser.conftest import PHONE, SMALL_PHONE
from tests.support.browser.trading_page import enter as enter_in_ticket
from tests.support.browser.venue import (  # noqa: F401
    add_funded_market,
    add_market,
    answer,
    deposit,
    enter,
    fill,
    open_with_key,
    order,
    page,
    press,
    row,
    send,
    trade_as,
    venue,
)

pytestmark = [pytest.mark.system, pytest.mark.asyncio(loop_scope="session")]

DATE = re.compile(r"\w{3} \d+, \d{4}, \d\d:\d\d:\d\d")


def trade(venue: str, symbol: str, price: str, quantity: str = "1") -> None:
    enter(venue, order("one", "sell", quantity, symbol, price), order("other", "buy", quantity, symbol, price))


async def market_at_3000(venue: str, page: Page, symbol: str, *commands: dict) -> None:
    """Opens a new market as the account with its name in lower case."""
    add_market(venue, symbol)
    trade(venue, symbol, "3000")
    enter(venue, *commands)
    await trade_as(page, venue, symbol.lower(), symbol)
    await expect(page.locator("#quote-last")).to_have_text("3,000.00")


async def fill_ticket(page: Page, side: str, kind: str, **fields: str) -> None:
    await page.locator(f".side.{side}").click()
    await page.locator(".types").get_by_text(kind, exact=True).click()
    for name, text in fields.items():
        await page.fill(f"#ticket [name={name}]", text)


def bracket(symbol: str, **more) -> dict:
    exits = [{"side": "sell", "price": "3300"}, {"side": "sell", "order_type": "stop", "stop_price": "2700"}]
    orders = [{"side": "buy", "quantity": "10", "price": "2990"}, *exits]
    names = {"account": symbol.lower(), "symbol": symbol, "client_list_id": "b"}
    return {"op": "new_list", "list_type": "otoco", "orders": orders, **names, **more}


async def test_a_reached_stop_is_said_to_be_refused_and_the_note_goes_with_its_market_and_account(venue, page):
    await market_at_3000(venue, page, "REACHED")
    report = page.locator("#last-report")
    await fill_ticket(page, "sell", "Stop", stopPrice="3100", quantity="1")
    await expect(page.locator("#ticket-warning")).to_contain_text("the order will be refused.")
    await page.press("#submit", "Space")
    await expect(report).to_contain_text("Rejected")
    await page.fill("#account", "somebody")
    await page.press("#account", "Enter")
    await expect(report).to_have_text("")
    await page.press("#submit", "Space")
    await expect(report).to_contain_text("Rejected")
    await page.goto(f"{venue}/#ACME")
    await expect(report).to_have_text("")


async def test_a_changed_order_is_told_at_the_price_at_which_it_traded(venue, page):
    await market_at_3000(venue, page, "MOVED", order("one", "sell", "1", "MOVED", "3010"))
    await enter_in_ticket(page, "buy", "2990", "1")
    await page.get_by_label("Change order").click()
    await page.get_by_label("Price of order").fill("3050")
    await page.keyboard.press("Enter")
    for note in ("#last-report", "#toasts"):
        await expect(page.locator(note)).to_contain_text(re.compile(r"Filled ?Bought 1 MOVED at 3,010.00\."))
    for tab, rows in (("#tab-fills", "#fill-rows"), ("#tab-ended", "#ended-rows")):
        await page.click(tab)
        await expect(page.locator(f"{rows} td").first).to_have_text(DATE)


async def test_after_a_fill_during_a_change_the_note_says_what_the_order_is_now(venue, page):
    await market_at_3000(venue, page, "RACED", order("raced", "buy", "10", "RACED", "2990"))
    await page.get_by_label("Change order").click()
    await page.get_by_label("Total quantity").fill("5")
    enter(venue, order("one", "sell", "6", "RACED", "2990"))
    await page.keyboard.press("Enter")
    note = page.locator(".toast[data-kind=wait]", has_text="Partly filled")
    await expect(note).to_contain_text("Bought 6 of 10 RACED at")
    await expect(note).to_contain_text("The rest was canceled.")
    await expect(page.locator("#toasts")).not_to_contain_text("Changed")


async def test_a_stop_loss_moves_without_its_take_profit_and_keeps_a_quantity_that_has_fallen(venue, page, tmp_path):
    await market_at_3000(venue, page, "PAIR", bracket("PAIR"))
    enter(venue, order("one", "sell", "10", "PAIR", "2990"))
    rows = page.locator("#order-rows tr")
    await expect(rows).to_have_count(2)
    await rows.last.get_by_label("Change order").click()
    await page.get_by_label("Stop of order").fill("2800")
    await page.screenshot(path=tmp_path / "stop.png")
    enter(venue, order("other", "buy", "4", "PAIR", "3300"))
    await page.keyboard.press("Enter")
    await expect(page.locator("#toasts")).to_contain_text("ChangedSell 6 PAIR, stop 2,800.00.")
    await expect(rows.locator(".of-price")).to_have_text(["3,300.00", "stop 2,800.00"])


async def test_canceling_a_partly_filled_entry_order_offers_to_keep_the_exits(venue, page, tmp_path):
    await market_at_3000(venue, page, "KEPT", bracket("KEPT"))
    enter(venue, order("one", "sell", "4", "KEPT", "2990"))
    rows = page.locator("#order-rows tr")
    await expect(rows.first.locator(".of-filled")).to_have_text("4")
    await rows.first.get_by_label("Cancel order").click()
    await expect(page.locator("#confirm-dialog")).to_contain_text("4 of 10 traded.")
    await page.screenshot(path=tmp_path / "keep.png")
    await answer(page, "Keep the exits")
    await expect(rows.locator(".of-status")).to_have_text(["Open", "Waiting for stop"])
    await expect(rows.locator(".of-quantity")).to_have_text(["4", "4"])
    note = "Partly filledBought 4 of 10 KEPT at an average price of 2,990.00. The rest was canceled."
    exits = "The take profit is in the book, for 4. The stop loss is waiting, for 4."
    await expect(page.locator(".toast", has_text="canceled")).to_have_text([f"{note} {exits}"])

    enter(venue, {"op": "cancel_all", "account": "kept"}, bracket("KEPT", legacy_rules=True, client_list_id="old"))
    enter(venue, order("one", "sell", "3", "KEPT", "2990"))
    await expect(rows.first.locator(".of-filled")).to_have_text("3")
    await rows.first.get_by_label("Cancel order").press("Space")  # These rules cannot keep the exits.
    await answer(page, "Cancel all three")
    await expect(page.locator("#toasts")).to_contain_text("Canceled with its list")


async def test_rows_show_the_displayed_quantity_and_where_a_trailing_stop_would_run(venue, page, tmp_path):
    iceberg = order("rows", "buy", "50", "ROWS", "10") | {"display_quantity": "5"}
    trailing = {"op": "new", "account": "rows", "symbol": "ROWS", "side": "sell", "quantity": "1"}
    await market_at_3000(venue, page, "ROWS", iceberg, trailing | {"order_type": "stop", "trailing_percent": "10"})
    await expect(page.locator("#order-rows tr")).to_contain_text(["runs at 2,700.00", "50 · displayed 5"])
    trade(venue, "ROWS", "3100")
    await expect(page.locator("#order-rows")).to_contain_text("trailing 10% · runs at 2,790.00")
    await page.screenshot(path=tmp_path / "rows.png")
    await page.set_viewport_size({"width": PHONE[0], "height": PHONE[1]})
    await page.click("button[data-tab=orders]")
    await page.screenshot(path=tmp_path / "rows-phone.png")


async def test_a_far_ask_does_not_switch_off_the_question_before_a_typo(venue, page):
    await market_at_3000(
        venue, page, "FAR", order("one", "buy", "1", "FAR", "2990"), order("one", "sell", "1", "FAR", "35000")
    )
    for side, kind, fields, doubt in (
        ("buy", "Limit", {"price": "29900"}, "This price is 896.6% above the last price, 3,000.00."),
        ("buy", "Market", {}, "It would trade at 35,000.00, 1066.6% above the last price, 3,000.00."),
        ("sell", "Stop limit", {"stopPrice": "2900", "price": "28900"}, "The order cannot sell there."),
        ("sell", "Stop limit", {"stopPrice": "", "trailingPercent": "2", "price": "290"}, "it would run, 2,940.00."),
    ):
        await fill_ticket(page, side, kind, quantity="1", **fields)
        await page.press("#submit", "Space")
        await expect(page.locator("#confirm-dialog")).to_contain_text(doubt)
        await answer(page, "Back")


async def test_the_ticket_counts_what_a_buy_stop_sets_aside_as_the_exchange_does(venue, page):
    add_funded_market(venue, "RESERVE", "rich", "miner", taker_fee="0.1")
    enter(venue, deposit("careful", "1000", "r"), deposit("careful", "9", "c") | {"asset": "COIN"})
    await trade_as(page, venue, "careful", "RESERVE")
    warning = page.locator("#ticket-warning")
    await fill_ticket(page, "buy", "Stop", stopPrice="98.01", quantity="10")
    await expect(warning).to_have_text(re.compile(r"sets aside 1,030.1291 USD, .* You have only 1,000.00 USD\."))
    await fill_ticket(page, "sell", "Limit", price="100", quantity="9", stopLoss="300")
    await expect(warning).to_contain_text("Buying back at the exits sets aside 1,938.735 USD")
    await page.press("#submit", "Space")
    await expect(page.locator("#last-report")).to_contain_text("You do not have enough")

    await fill_ticket(page, "buy", "Stop", stopLoss="", quantity="9", trailingPercent="1")
    await expect(page.locator("#ticket-reserve")).to_have_text("935.94501 USD")
    await expect(warning).to_have_text("")
    await page.press("#submit", "Space")
    await page.click("#tab-balances")
    await expect(page.locator("#balance-rows [data-label='In orders']").last).to_have_text("935.94501")


async def test_every_table_says_loading_until_a_slow_history_has_answered(venue, page):
    add_funded_market(venue, "SLOW", "patient", "digger")
    enter(venue, order("digger", "sell", "1", "SLOW", "5"), order("patient", "buy", "1", "SLOW", "5"))
    is_slow = True

    async def answer_late(route):
        if not is_slow:
            await asyncio.sleep(3.2)  # Longer than the first try waits.
            await route.continue_()

    await page.route(re.compile(r"/v1/(fills|ledger|orders\?status=closed).*account=patient"), answer_late)
    async with page.expect_event("requestfailed", lambda request: "/v1/fills" in request.url):
        await trade_as(page, venue, "patient", "SLOW")
        await page.click("#tab-ended")
        await press(page, "Statement")
    for table in ("#fills-empty", "#ended-empty", ".statement .lines .note >> nth=0"):
        await expect(page.locator(table)).to_have_text("Loading …")
    is_slow = False
    for rows, count in (("#fill-rows", 1), ("#ended-rows", 1), (".statement .lines tbody", 3)):
        await expect(page.locator(f"{rows} tr")).to_have_count(count)
    await page.unroute_all(behavior="ignoreErrors")


async def test_the_refusal_of_a_list_names_its_exit_in_the_pages_words(venue, page):
    await market_at_3000(venue, page, "WORDS", order("one", "sell", "1", "WORDS", "3010"))
    await fill_ticket(page, "buy", "Market", quantity="1", takeProfit="3300", stopLoss="3100")
    await page.press("#submit", "Space")
    report = page.locator("#last-report")
    await expect(report).to_contain_text("Rejected Buy 1 WORDS at market. The stop loss: stop price 3100.00 must")
    assert not re.search(r"page-|_|order \d", await report.text_content())


async def test_the_operators_forms_use_their_own_words_and_ask_before_paying_an_unknown_account(venue, page):
    await open_with_key(page, f"{venue}/admin", "operator")
    await press(row(page, "LINKED"), "Fees")
    for text in ("abc", "200"):
        await press(form := await fill(page, taker_fee=text), "Save")
        await expect(form.locator(".last-report")).to_have_text(
            re.compile(rf"Not doneTaker fee{':' if text == 'abc' else ' must'}")
        )
    await press(form, "Close")

    await page.get_by_role("link", name="Accounts").click()
    await press(page, "New deposit")
    await press(form := await fill(page, account="Anna", amount="5"), "Deposit")
    await expect(form).to_contain_text("Not sent yetThe exchange has not seen the account Anna")
    await press(form, "Close")
    await expect(row(page, "Anna")).to_have_count(0)

    await page.route("**/v1/**", lambda route: route.abort())
    await page.get_by_role("button", name="New deposit").press("Space")
    await expect(page.locator("#toasts")).to_contain_text("New deposit failedThe exchange cannot be reached.")
    await expect(page.locator("#banner")).to_contain_text("the exchange cannot be reached")


async def test_canceling_an_exit_first_names_the_orders_that_end_with_it(venue, page):
    await market_at_3000(venue, page, "EXIT", bracket("EXIT"))
    rows = page.locator("#order-rows tr")
    others = "the entry order (Buy 10 EXIT at 2,990.00) and the stop loss (Sell 10 EXIT, stop 2,700.00)"
    for button, count in (("Back", 3), ("Cancel all three", 0)):
        await rows.nth(1).get_by_label("Cancel order").press("Space")
        await expect(page.locator("#confirm-text")).to_have_text(
            f"Sell 10 EXIT at 3,300.00. This also cancels {others}."
        )
        await answer(page, button)
        await expect(rows).to_have_count(count)


async def test_a_stop_that_the_book_has_passed_asks_first_and_the_button_names_it(venue, page):
    add_market(venue, "FRESH")
    enter(venue, order("one", "buy", "9", "FRESH", "0.05"), order("one", "sell", "9", "FRESH", "0.50"))
    await trade_as(page, venue, "early", "FRESH")
    await expect(page.locator("#ticket-bid")).to_have_text("Bid 0.05")
    await fill_ticket(page, "sell", "Stop limit", stopPrice="0.45", price="0.44", quantity="5")
    await expect(page.locator("#submit")).to_have_text("Sell 5 FRESH at 0.44 on stop 0.45")
    await fill_ticket(page, "sell", "Stop")
    await page.press("#submit", "Space")
    await expect(page.locator("#confirm-text")).to_contain_text("The stop price is 800.0% above the best bid, 0.05.")
    await answer(page, "Back")
    await fill_ticket(page, "sell", "Stop", stopPrice="0.04", trailingPercent="5%")
    await page.press("#submit", "Space")
    await expect(page.locator("#last-report")).to_contain_text("Sell 5 FRESH, stop 0.04, trailing 5%")


async def test_rows_show_their_expiry_and_notices_stay_few(venue, page, tmp_path):
    await page.set_viewport_size(SMALL_PHONE)
    stop = {"op": "new", "account": "lapse", "symbol": "LAPSE", "side": "sell", "quantity": "1", "order_type": "stop"}
    stop |= {"stop_price": "2000", "time_in_force": "gtd"}
    add_market(venue, "LAPSE")
    enter(venue, stop | {"expire_time": "2099-06-15T12:00:00Z"})
    await trade_as(page, venue, "lapse", "LAPSE")
    await page.click("button[data-tab=orders]")
    await expect(page.locator("#order-rows .of-force")).to_have_text(re.compile(r"Until Jun 1\d, 2099, \d\d:\d\d:00"))
    for _ in range(12):
        enter(venue, stop | {"expire_time": time.time_ns() + 2 * 10**9})
    await expect(page.locator(".toast")).to_have_text(["12 stops have expiredSee Past orders."])

    await page.evaluate("""async () => {
      const { toast } = await import("/assets/basics/toasts.js");
      for (const title of "abcd") toast("bad", title, "", { stays: true });
    }""")
    await expect(page.locator(".toast:visible")).to_have_text(["c", "d"])
    await page.screenshot(path=tmp_path / "notices.png")
    await page.get_by_label("Dismiss").last.click()
    await expect(page.locator(".toast:visible")).to_have_text(["b", "c"])


async def test_the_operators_forms_take_percent_and_offer_no_bust_after_a_result(venue, page):
    asked = {"op": "add_question", "title": "Well?", "quote_asset": "USD", "question": "OVER"}
    enter(venue, asked, deposit("one", "5", "over"), deposit("other", "5", "over"))
    trade(venue, "OVER", "0.50")
    await open_with_key(page, f"{venue}/admin", "operator")
    await press(row(page, "GADGET"), "Limits")
    await send(page, "Save", price_band="5 %")
    await press(page, "Add question")
    await press(form := await fill(page, title="Late?", question="LATE", deadline="2020-01-01T00:00"), "Add")
    await expect(form).to_contain_text("The deadline has passed; enter a later end time.")
    await press(form, "Close")
    await press(row(page, "GADGET"), "Schedule")
    await press(page, "Edit")
    await press(await fill(page, end="2020-01-01T00:00"), "Save")
    await expect(form).to_contain_text("End time has passed")
    await press(form, "Close")

    await page.get_by_role("link", name="Money").click()
    latest = page.get_by_role("region", name="Latest trades").locator("tbody tr").first
    await expect(latest.get_by_role("button")).to_have_text(["Bust"])
    enter(venue, {"op": "settle_question", "question": "OVER", "winner": "yes"})
    await expect(latest).to_contain_text("Settled")
    await expect(latest.get_by_role("button")).to_have_count(0)
    await press(page, "Bust a trade")
    await press(await fill(page, trade_id=await latest.locator("b").inner_text(), explanation="x"), "Preview")
    await expect(form).to_contain_text("so its trades stand; use “Make a payment” under Money.")
