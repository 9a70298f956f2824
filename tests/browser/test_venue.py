"""The operator's page, and contracts on the trading page, over one node that requires keys."""

# ruff: noqa: F811 (the fixtures are imported)

import csv
import re
import time
from typing import TYPE_CHECKING

import pytest
from playwright.async_api import expect

import raftbook
from cli.display.spreadsheet import text_cell
from raftbook.security.signing import format_key
from tests.browser.conftest import DESK, PHONE
from tests.support.browser.keys import KEYS, use_key
from tests.support.browser.venue import (  # noqa: F401 (fixtures)
    CONTRACT,
    TITLE,
    deposit,
    enter,
    fill,
    open_with_key,
    order,
    page,
    press,
    row,
    send,
    venue,
)
from tests.support.spreadsheet_texts import LEFT_ALONE, RUN_OR_CHANGED

if TYPE_CHECKING:
    from playwright.async_api import Page, Route

pytestmark = [pytest.mark.system, pytest.mark.asyncio(loop_scope="session")]
"""Without it, each test would start the browser and the node again."""


async def test_the_operator_can_list_halt_end_and_settle_a_question(venue: str, page: Page):
    await page.goto(f"{venue}/admin")
    await use_key(page, format_key(KEYS["trader"]))
    await expect(page.locator("#key-dialog")).to_be_visible()
    await expect(page.locator("#key-error")).to_have_text("This page needs an admin key.")
    await expect(page.locator("#view")).to_be_hidden()
    await use_key(page, format_key(KEYS["operator"]))

    await press(page, "Add instrument")
    await page.select_option("[name=quote_asset]", "USD")
    await send(page, "Add", symbol="RAIN", title=TITLE, floor_price="0", cap_price="1")
    await expect(row(page, "RAIN").locator("bdi")).to_have_text(TITLE)
    enter(venue, deposit("yes", "10", "q"), deposit("no", "10", "q"), order("no", "buy", "1", "RAIN", "0.10"))
    await press(row(page, "RAIN"), "Cancel orders")
    await send(page, "Cancel all orders")
    enter(venue, order("yes", "buy", "10", "RAIN", "0.70"), order("no", "sell", "10", "RAIN", "0.70"))
    await press(row(page, "RAIN"), "Limits")
    await send(page, "Save", max_quantity="50", max_open_orders="3")
    await expect(row(page, "RAIN").locator("td.number")).to_have_text(["0.70", "\u2013", "10", "0"])
    await press(row(page, "RAIN"), "Halt")
    await press(row(page, "RAIN halted"), "Resume")
    await send(page, "Resume")
    await expect(row(page, "RAIN halted")).to_have_count(0)

    await press(row(page, "RAIN"), "End")
    form = await fill(page, typed="rain")
    await expect(form.get_by_role("button", name="End")).to_be_disabled()
    await send(page, "End", typed="RAIN")
    await press(row(page, "RAIN not_settled"), "Settle")
    await press(page, "Void")
    await expect(page.get_by_label("Result")).to_contain_text("Longs5.00 USD")
    await press(page, "Yes")
    await press(page.get_by_label("Result"), "Settle")
    await expect(form).to_contain_text("Settle RAIN at 1.00 (Yes)?Longs get 10.00 USD")
    await send(page, "Settle", typed="RAIN")
    await expect(page.get_by_label("Contract", exact=True)).to_contain_text("At 1.00. All accounts are paid.")
    await expect(page.get_by_label("Contract", exact=True)).to_contain_text(TITLE)
    await page.get_by_role("link", name="Accounts").click()
    await expect(row(page, "yes")).to_contain_text("13.00 USD")
    await page.goto(f"{venue}/admin#settle/RAIN")
    await press(page, "Correct the result")
    await press(await fill(page, price="0", explanation="It did not rain"), "Preview")
    await expect(form.locator("tbody tr")).to_have_text(["no10.00USD", "yes-10.00USD"])
    await press(form, "Close")

    await page.goto(f"{venue}/#RAIN")
    await expect(page.locator("#about-title")).to_have_text(TITLE)
    await expect(page.locator("#about-terms")).to_have_text("Settled at 1.00 USD: Yes")
    await expect(page.locator("#submit")).to_have_text("Market has ended")


@pytest.mark.parametrize(
    ("symbol", "status", "words", "choice", "traded"),
    [
        ("GATE1", "auction", "Its auction would trade 3 at -5.00.", None, ["3"]),
        ("GATE2", "auction", "Nothing trades unless you uncross first.", "Cancel them without trades", []),
        ("GATE3", "halted", "It is halted, and the prices of some orders cross.", "Uncross first", ["3"]),
    ],
)
async def test_ending_a_crossed_book_offers_to_uncross_it_first(
    venue: str, page: Page, symbol, status, words, choice, traded
):
    enter(
        venue,
        {**CONTRACT, "symbol": symbol, "floor_price": "-10", "cap_price": "10"},
        {"op": "set_status", "symbol": symbol, "status": "auction"},
        *(deposit("town", "100", symbol), deposit("wind", "100", symbol)),
        *(order("town", "buy", "3", symbol, "-5"), order("wind", "sell", "4", symbol, "-5")),
        {"op": "set_status", "symbol": symbol, "status": status},
    )
    await open_with_key(page, f"{venue}/admin", "operator")
    await press(row(page, symbol), "End")
    await expect(page.locator("dialog.asking")).to_contain_text(words)
    if choice is not None:
        await page.select_option("[name=crossed]", label=choice)
    await send(page, "End", typed=symbol)
    with raftbook.connect(venue, api_key=format_key(KEYS["operator"])) as client:
        assert [trade["quantity"] for trade in client.trades(symbol)] == traded
        assert client.book(symbol)["status"] == "ended"


async def test_admin_forms_warn_before_they_uncross_or_cancel_crossed_orders(venue: str, page: Page):
    enter(
        venue,
        {**CONTRACT, "symbol": "NOON", "floor_price": "-10", "cap_price": "10"},
        {"op": "set_status", "symbol": "NOON", "status": "auction"},
        *(deposit("town", "100", "noon"), deposit("wind", "100", "noon")),
        *(order("town", "buy", "3", "NOON", "-5"), order("wind", "sell", "4", "NOON", "-5")),
    )
    await open_with_key(page, f"{venue}/admin", "operator")
    await press(row(page, "NOON"), "Uncross")
    form = page.locator("dialog.asking")
    await expect(form).to_contain_text("Its auction would trade 3 at -5.00.")
    await press(form, "Close")

    await page.goto(f"{venue}/admin#schedule/NOON")
    await press(page, "Edit")
    await (await fill(page, phases="00:00 trading")).get_by_role("button", name="Save").dblclick()
    await expect(form).to_contain_text("Not sent yetNOON: Its auction would trade 3 at -5.00.")
    enter(venue, {"op": "set_status", "symbol": "NOON", "status": "halted"})
    await send(page, "Save anyway")

    await page.goto(f"{venue}/admin#settle/NOON")
    await press(page, "Void")
    await press(page.get_by_label("Result"), "Settle")
    await expect(form).to_contain_text("cancels all its orders. It is halted, and the prices of some orders cross.")


async def test_a_schedule_can_be_saved_for_several_instruments_and_each_keeps_its_end_time(venue: str, page: Page):
    end = (int(time.time()) + 3 * 86_400) * 10**9
    enter(venue, {"op": "set_schedule", "symbol": "GADGET", "end_time": end})
    await open_with_key(page, f"{venue}/admin#schedule/WIDGET", "operator")
    await press(page, "Edit")
    form = await fill(page, phases="9:00 trading\n17:30 shut", time_zone="Asia/Kolkata", others="GADGET")
    await press(form, "Save")
    await expect(form).to_contain_text("Phase 2: write a time")
    await send(page, "Save", phases="9:00 trading\n17:30 closed", end="2100-01-01T12:00")
    await expect(page.locator(".facts")).to_contain_text("2100-01-01 12:00:00 UTC")
    steps = page.get_by_label("The next seven days")
    await expect(steps).to_contain_text(re.compile(r"09:00:00 \+05:30\w+ [\d-]+ 03:30:00Trading"))
    await row(page, "GADGET").get_by_role("link").click()
    await expect(steps.locator("tbody tr").last).to_contain_text("Ended")
    await expect(page.locator(".facts")).to_contain_text("09:00 trading · 17:30 closed")


async def test_a_deposit_with_a_lost_answer_shows_as_unknown_and_a_retry_counts_once(venue: str, page: Page):
    async def lose_answer(route: Route) -> None:
        await route.fetch()
        await route.abort()

    await open_with_key(page, f"{venue}/admin#accounts", "operator")
    await page.route("**/v1/commands?*", lose_answer, times=1)
    await press(page, "New deposit")
    await page.select_option("[name=asset]", "USD")
    form = await fill(page, account="-A1", amount="25,000")
    await press(form, "Deposit")
    await expect(form).to_contain_text("25,000 can mean two numbers. Write 25000 or 25.")
    await fill(page, amount="25,00")
    await press(form, "Deposit")
    await press(form, "Deposit anyway")  # The account is new.
    await expect(form).to_contain_text("Outcome unknown")
    await send(page, "Deposit")
    await expect(page.locator("#toasts")).to_contain_text("It was executed before, and counts once.")

    # The exchange remembers a refusal too, so the corrected withdrawal needs another reference.
    await press(row(page, "-A1"), "Withdraw")
    await page.select_option("[name=asset]", "USD")
    await press(await fill(page, amount="50"), "Withdraw")
    await expect(form).to_contain_text("Not doneThe account does not have that much free.")
    await send(page, "Withdraw", amount="5")

    await page.get_by_role("link", name="Money").click()
    await expect(row(page, "USD")).to_contain_text("Adds up")
    enter(
        venue,
        {**CONTRACT, "symbol": "HAIL", "floor_price": "0", "cap_price": "1", "taker_fee": "2"},
        *(deposit("long", "100", "h"), deposit("short", "100", "h")),
        *(order("short", "sell", "100", "HAIL", "0.50"), order("long", "buy", "100", "HAIL", "0.50")),
        {**deposit("fees", "0.75", "h"), "op": "withdraw"},
    )
    await expect(row(page, "USD")).to_contain_text(re.compile(r"0\.251\.00$"))  # In fee accounts, and earned.
    async with page.expect_download() as download:
        await press(page, "Export balances")
    assert "\n'-A1,USD,20.000000," in (await (await download.value).path()).read_text()

    await page.goto(f"{venue}/admin#accounts/-A1")
    await press(page, "New key")
    await press(form, "Create")
    with raftbook.connect(venue, api_key=await page.locator("textarea[readonly]").input_value()) as client:
        assert [(one["account"], one["balance"]) for one in client.balances()] == [("-A1", "20.000000")]


async def test_csv_export_escapes_the_same_cells_as_the_command_line(venue: str, page: Page):
    await open_with_key(page, f"{venue}/admin#money", "operator")
    code = """async (texts) => {
      const { cell } = await import("/assets/basics/csv.js");
      return texts.map((text) => cell(text, false));
    }"""
    texts = [*RUN_OR_CHANGED, *LEFT_ALONE]
    assert next(csv.reader([",".join(await page.evaluate(code, texts))])) == [*map(text_cell, texts)]


async def test_a_bet_on_no_is_sent_as_a_sell_and_prices_can_be_zero_or_negative(venue: str, page: Page):
    enter(
        venue,
        {**CONTRACT, "symbol": "SNOW", "floor_price": "0", "cap_price": "1", "taker_fee": "2"},
        {**CONTRACT, "symbol": "POWER", "floor_price": "-500", "cap_price": "4000"},
        *(deposit("alice", "2000", "t"), deposit("maker", "90000", "t")),
        order("maker", "buy", "10", "SNOW", "0.70"),
        *(order("maker", "sell", "2", "POWER", price) for price in ("-20", "0")),
    )
    await open_with_key(page, f"{venue}/#SNOW", "trader")
    await page.locator(".side", has_text="No").click()
    await expect(page.locator("#ticket-price")).to_have_value("0.30")
    await page.fill("#ticket-quantity", "10")
    await page.fill("#ticket-take-profit", "0.45")
    await expect(page.locator("#submit")).to_have_text("Buy 10 No at 0.30 USD, take profit 0.45")
    await expect(page.locator("#ticket-total")).to_have_text("3.06 USD")
    await page.click("#submit")
    await expect(page.locator("#last-report")).to_contain_text("Sold 10 SNOW at 0.70 USD (No at 0.30)")
    await expect(page.locator("#order-rows")).to_contain_text("SNOWBuyLimit0.55")
    await expect(page.locator("#about-position")).to_have_text("Position: 10 No, profit -0.06 USD")
    await expect(page.locator("#worth dd")).to_have_text("1,999.94 USD")

    await page.click("#instrument")
    await page.click("[data-symbol=POWER]")
    await page.locator(".side.buy").click()
    await expect(page.locator("#asks .ladder-row:enabled .price")).to_have_text(["-20.00", "0.00"])
    await page.fill("#ticket-price", "-500")
    await expect(page.locator("#error-price")).to_have_text("Must be above -500.00 and below 4,000.00")
    await page.fill("#ticket-price", "0")
    await page.fill("#ticket-quantity", "3")
    await expect(page.locator("#ticket-total")).to_have_text("1,500.00 USD")
    await page.click("#submit")
    await expect(page.locator("#last-report")).to_contain_text("Bought 3 POWER at an average price of -13.33 USD")
    await expect(page.locator("#chart-legend")).to_contain_text("1 at 0.00")
    await page.locator("#intervals").get_by_text("1m").click()
    await expect(page.locator("#chart-legend")).to_contain_text("O -20.00H 0.00L -20.00C 0.00")

    # An auction takes the floor as a price, and can trade there.
    enter(venue, {"op": "set_status", "symbol": "POWER", "status": "auction"})
    enter(venue, order("maker", "sell", "2", "POWER", "-500"))
    await expect(page.locator("#asks .ladder-row:enabled .price")).to_have_text(["-500.00", "0.00"])
    await page.fill("#ticket-price", "-500")
    await page.fill("#ticket-quantity", "1")
    await page.click("#submit")
    await expect(page.locator("#bids .ladder-row:enabled .price")).to_contain_text(["-500.00"])
    enter(venue, {"op": "uncross", "symbol": "POWER"})
    await expect(page.locator("#chart-legend")).to_contain_text("C -500.00")

    phases = [{"at": "00:00", "status": "closed"}]
    enter(venue, {"op": "set_schedule", "symbol": "POWER", "phases": phases, "end_time": time.time_ns() + 10**15})
    await expect(page.locator("#ticket-warning")).to_have_text("You can still cancel your orders.")
    await expect(page.locator("#about-step")).to_have_text("Ends in 11 d 13 h")


async def test_the_operator_can_change_venue_and_account_limits(venue: str, page: Page):
    enter(venue, deposit("quoter", "10", "limits"))
    await open_with_key(page, f"{venue}/admin#accounts", "operator")
    of_venue, of_account = page.get_by_label("Limits of each account").first, page.get_by_label("Limits", exact=True)
    await expect(of_venue).to_contain_text("Open orders10,000Allowance10,000")
    await press(of_venue, "Change limits")
    await send(page, "Save", allowance="20000")
    await expect(of_venue).to_contain_text("Open orders10,000Allowance20,000")

    await page.get_by_role("link", name="quoter").click()
    await press(of_account, "Change limits")
    form = await fill(page)
    await press(form, "Save")
    await expect(form).to_contain_text("Enter at least one limit.")
    await send(page, "Save", max_open_orders="0")
    await expect(of_account).to_contain_text("Open orders0, no limit (its own)Allowance0 of 20,000")
    await press(of_account, "Use the venue's")
    await expect(of_account).to_contain_text("Open orders0 of 10,000Allowance0 of 20,000")


async def test_a_rejection_for_a_limit_shows_which_limit_was_hit(venue: str, page: Page):
    await page.goto(f"{venue}/assets/vendor/inter.LICENSE.txt")
    words = await page.evaluate("""async () => {
        const { inWords } = await import("/assets/basics/reasons.js");
        return [inWords("too_many_open_orders", "too many tips"), inWords("too_many_matches", "wait a second")];
    }""")
    assert words == ["Too many tips.", "Wait a second."]


async def fits_a_phone(page: Page, name: str) -> None:
    await page.set_viewport_size({"width": PHONE[0], "height": PHONE[1]})
    assert await page.evaluate("document.documentElement.scrollWidth") == PHONE[0], name
    for part in await page.locator("dialog.asking, .preview, .wordy, #balances:visible, #fills:visible").all():
        assert await part.evaluate("part => part.scrollWidth <= part.clientWidth"), name
    await page.set_viewport_size({"width": DESK[0], "height": DESK[1]})


async def test_the_operator_can_bust_a_trade_and_settle_and_correct_a_question(venue: str, page: Page):  # noqa: PLR0915 (one story)
    await open_with_key(page, f"{venue}/admin", "operator")
    await press(page, "Add question")
    await page.select_option("[name=quote_asset]", "USD")
    await send(page, "Add", question="RACE", title="Who wins?", answers="ANN, BEN, CAT", max_position="50")
    enter(venue, deposit("fan", "10", "r"), deposit("foe", "10", "r"))
    for symbol in ("RACE-ANN", "RACE-BEN"):
        enter(venue, order("fan", "buy", "10", symbol, "0.40"), order("foe", "sell", "8", symbol, "0.40"))
    with raftbook.connect(venue, api_key=format_key(KEYS["operator"])) as client:
        trade_id = client.trades("RACE-BEN")[0]["trade_id"]

    trader = await page.context.new_page()
    await trader.add_init_script("localStorage.setItem('raftbook.accounts', 'fan')")
    await open_with_key(trader, f"{venue}/#RACE-ANN", "operator")
    answers = trader.locator("#answers button")
    await expect(answers).to_have_text(["ANN0.408 Yes", "BEN0.408 Yes", "CAT\u2013"])
    await answers.nth(1).click()
    await expect(trader.locator("#instrument-name")).to_have_text("RACE-BEN")
    await expect(trader.locator("#about-limit")).to_have_text("Largest position: 50")

    await page.get_by_role("link", name="Money").click()
    await press(page, "Bust a trade")
    form = await fill(page, trade_id="999999", explanation=TITLE)
    await press(form, "Preview")
    await expect(form).to_contain_text("There is no trade 999999")
    await press(await fill(page, trade_id=str(trade_id)), "Preview")
    await expect(form).to_contain_text("fan bought 8 RACE-BEN from foe at 0.40.")
    await expect(form.locator("tbody tr")).to_have_text(["fan3.20USD", "foe4.80USD"])
    await send(page, "Bust")
    await trader.click("#tab-fills")
    await expect(trader.locator("#fill-rows .explanation")).to_have_text(f"Busted: {TITLE}")
    await expect(answers.nth(1)).not_to_contain_text("8 Yes")
    await expect(trader.locator("#tape [data-corrected]")).to_have_count(1)
    await expect(trader.locator("#quote-last, #spread-last")).to_have_text(["\u2013"] * 2)
    await trader.reload()
    await trader.click("#tab-fills")
    await expect(trader.locator("#fill-rows .explanation")).to_have_text(f"Busted: {TITLE}")
    await trader.evaluate("document.querySelector('#bottom-tabs [data-tab=orders]').click()")
    await fits_a_phone(trader, "fills")

    enter(venue, *({"op": "set_status", "symbol": f"RACE-{name}", "status": "ended"} for name in ("ANN", "BEN")))
    await page.get_by_role("link", name="Instruments").click()
    await expect(page.locator('tr[data-key^="RACE-"][data-key$="not_settled"] b')).to_have_text(["RACE"])
    await press(row(page, "RACE-ANN not_settled"), "Settle")
    await expect(page.get_by_label("Result").get_by_role("button")).to_have_text(["No", "Settle"])
    await press(page, "Choose the winner")
    await page.check("[name=winner][value=ANN]")
    await press(form, "Preview")
    await expect(form.locator("tbody tr").first).to_have_text("fan8.00USD")
    await fits_a_phone(page, "result")
    await send(page, "Settle")
    await expect(page.get_by_label("Contract", exact=True)).to_contain_text("At 1.00. All accounts are paid.")

    enter(venue, {**deposit("fan", "10", "out"), "op": "withdraw"})
    await press(page, "Correct the result")
    await page.check("[name=winner][value=BEN]")
    await press(await fill(page, explanation="Ann took a short cut"), "Preview")
    await expect(form.locator("table").first).to_have_text("AccountLacksAssetfan3.20USD")
    await expect(form.get_by_role("button", name="Correct")).to_have_count(0)
    await fits_a_phone(page, "lacks")
    await page.check("[name=winner][value=ANN]")
    await press(form, "Preview")
    await expect(form).to_contain_text("RACE-ANN at 0.50. RACE-BEN at 0.50.")
    await page.uncheck("[name=winner][value=ANN]")
    await page.select_option("[name=allow_debt]", "yes")
    await press(form, "Preview")
    await expect(form).to_contain_text("The venue risks debts of 3.20 USD.")
    await send(page, "Correct")
    enter(venue, deposit("fan", "10", "back"))
    await expect(answers.nth(1)).to_contain_text("settled at 1.00")
    await expect(trader.locator("#about-terms")).to_have_text("Settled at 1.00 USD: Yes")

    enter(venue, {"op": "add_asset", "asset": "GOLD", "decimals": 0}, {**deposit("fan", "3", "g"), "asset": "GOLD"})
    await page.get_by_role("link", name="Money").click()
    await press(page, "Pay a dividend")
    await page.select_option("[name=asset]", "GOLD")
    await page.select_option("[name=paid_asset]", "USD")
    await press(await fill(page, from_account="foe", amount="1", reference="q1"), "Preview")
    await expect(form.locator("tbody tr").first).to_have_text("fan3.00USD")
    await press(await fill(page, amount="0,50"), "Preview")  # Other values need a preview of their own.
    await send(page, "Pay")
    made = ["Dividend of 0.5 USD for each GOLD, from foe", "Result of RACE: BEN", f"8 RACE-BEN at 0.40{TITLE}"]
    await expect(page.get_by_label("Corrections and dividends").locator("tbody tr")).to_contain_text(made)
    await fits_a_phone(page, "money")
    await trader.click("#tab-balances")
    await fits_a_phone(trader, "balances")
    await press(trader, "Statement")
    lines = [
        "Dividend on GOLDq1+1.50 USD",
        "RACE-ANN corrected: Ann took a short cut\N{MINUS SIGN}8.00 USD",
        f"busted: {TITLE}Trade",
    ]
    await expect(trader.locator(".statement .lines tr")).to_contain_text(lines)
    await trader.keyboard.press("Escape")

    await page.get_by_role("link", name="Money").click()
    await press(page, "Make a payment")
    await page.select_option("[name=asset]", "USD")
    await fill(page, amount="1", from_account="fan", to_account="foe", reference="p1", explanation="Too much")
    await press(form, "Preview")
    await send(page, "Pay")
    await expect(page.get_by_text("USD from fan to foe")).to_be_visible()


async def test_the_pages_find_an_old_contract_by_name_without_loading_the_full_list(venue: str, page: Page):
    with raftbook.connect(venue, api_key=format_key(KEYS["operator"])) as client:
        client.submit_many([{"op": "add_asset", "asset": "USD", "decimals": 2}])  # An earlier test may have added it.
        steps = {**CONTRACT, "floor_price": "0", "cap_price": "1"}, {"op": "set_status", "status": "ended"}
        client.submit_many([{**step, "symbol": f"OLD{number}"} for number in range(101) for step in steps])
    asked: list[str] = []
    page.on("request", lambda request: asked.append(request.url))
    await open_with_key(page, f"{venue}/admin#settle", "operator")
    await expect(page.get_by_role("link", name="OLD100")).to_be_visible()
    await expect(page.get_by_role("link", name="OLD0")).to_have_count(0)
    await page.get_by_role("searchbox").fill("OLD0")
    await expect(page.get_by_role("link", name="OLD0")).to_be_visible()
    await page.get_by_role("link", name="Instruments").click()
    await page.get_by_label("Show ended").check()
    await page.get_by_role("searchbox").fill("OLD0")
    await expect(page.get_by_role("row").filter(has_text="OLD0")).to_be_visible()
    await page.goto(f"{venue}/#OLD0")
    await expect(page.locator("#instrument-name")).to_have_text("OLD0")
    await page.click("#instrument")
    await expect(page.locator(".market-row[data-symbol=OLD0]")).to_contain_text("ended", ignore_case=True)
    assert [url for url in asked if re.search(r"all=true|/v1/(tickers|questions|accounts/\w+)$", url)] == []


async def test_the_admin_page_adds_edits_and_settles_free_text_questions(venue: str, page: Page):
    await open_with_key(page, f"{venue}/admin", "operator")
    typed = {"CITY": "New York, over 1,000 km, 東京", "TOWN": f"Paris, Texas\n{TITLE}\n", "GALE": "Yes, No"}
    for name, answers in typed.items():
        await press(page, "Add question")
        await page.select_option("[name=quote_asset]", "USD")
        await send(
            page,
            "Add",
            question=name,
            title="Wher?",
            answers=answers,
            rules=f"{TITLE}\r\nA vote.",
            deadline="2100-01-01T12:00",
        )
    await expect(page.locator("tr[data-key=TOWN-A2]")).to_contain_text(TITLE)
    await press(page.locator("tr[data-key=GALE]"), "Edit")
    await send(page, "Save", title="Gale?")
    await page.goto(f"{venue}/admin#settle/GALE")
    await press(page, "Choose the winner")
    await page.get_by_label("No", exact=True).check()
    await press(page, "Preview")
    await send(page, "Settle")
    with raftbook.connect(venue, api_key=format_key(KEYS["operator"])) as client:
        city, town, gale = map(client.question, typed)
    assert [one["text"] for one in city["answers"]] == ["New York", "over 1,000 km", "東京"]
    assert [one["text"] for one in town["answers"]] == ["Paris, Texas", TITLE]
    assert (gale["yes_no"], gale["title"], gale["winner"], gale["rules"]) == (True, "Gale?", "NO", f"{TITLE}\nA vote.")
    await page.goto(f"{venue}/#GALE")
    await expect(page.locator("#about-title")).to_contain_text("Gale? (edited ")
    assert gale["end_time"] == await page.evaluate("new Date(2100, 0, 1, 12).getTime()") * 10**6

    await page.goto(f"{venue}/#TOWN-A2")
    await page.reload()
    await expect(page.locator("#about-terms")).to_contain_text("The right answer pays")
    enter(venue, {"op": "refund_question", "question": "TOWN"})
    await expect(page.locator("#about-terms")).to_have_text("Refunded: all stakes went back")
    await page.goto(f"{venue}/admin#settle/CITY-NEW_YORK")
    await press(page, "Choose the winner")
    await page.get_by_label("Refund: all").check()
    await press(page, "Preview")
    await expect(page.get_by_text("A refund cannot be corrected.")).to_be_visible()
    await send(page, "Refund")
    await expect(page.get_by_label("Contract", exact=True)).to_contain_text("Refunded. All stakes went back.")
