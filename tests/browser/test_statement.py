"""The statement, which all three pages share, and the operator's view of holds and fees."""

# ruff: noqa: F811 (the fixtures are imported)

import re
import time
from decimal import Decimal
from itertools import pairwise

import pytest
from playwright.async_api import Page, expect

import raftbook
from raftbook.security.signing import format_key
from tests.browser.accessibility import violations
from tests.browser.conftest import DESK, PHONE, SMALL_PHONE
from tests.support.browser.keys import KEYS
from tests.support.browser.venue import deposit, enter, fill, open_with_key, order, page, press, row, send, venue  # noqa: F401
from tests.support.waiting import until

pytestmark = [pytest.mark.system, pytest.mark.asyncio(loop_scope="session")]


def payment(op: str, account: str, amount: str, reference: str, **more) -> dict:
    return deposit(account, amount, reference) | {"op": op, **more}


async def rows_of(page: Page, part: str) -> list[list[str]]:
    rows = page.locator(f".statement .{part} tbody tr")
    cells = "(rows) => rows.map((row) => [...row.querySelectorAll('td:not(.deeds)')].map((cell) => cell.textContent))"
    return [[text.replace("\N{MINUS SIGN}", "-") for text in one] for one in await rows.evaluate_all(cells)]


def number(text: str) -> Decimal:
    return Decimal(text.partition(" ")[0].replace(",", ""))


@pytest.fixture(scope="module")
def spent(venue: str) -> None:
    """Alice's money has moved in every usual way."""
    enter(
        venue,
        *(deposit("alice", "1000", "start"), deposit("bob", "100", "start")),
        deposit("bob", "9", "c") | {"asset": "COIN"},
        *(order("bob", "sell", "1", "COINUSD", "100"), order("alice", "buy", "1", "COINUSD", "100")),
        payment("withdraw", "alice", "50", "cash"),
        payment("transfer", "alice", "25", "<b>rent</b>", to_account="bob"),
        payment("hold", "alice", "40", "deal-1", to_account="bob"),
        {"op": "capture", "account": "alice", "reference": "deal-1", "amount": "30"},
        {"op": "correct_payment", "from_account": "bob", "to_account": "alice", "asset": "USD", "amount": "5"}
        | {"reference": "sorry", "explanation": "For the outage"},
        payment("hold", "alice", "500", "deal-2"),
        payment("hold", "bob", "7", "deal-3", to_account="alice"),
        payment("hold", "bob", "8", "secret"),
        order("alice", "buy", "2", "COINUSD", "10"),
    )  # fmt: skip


@pytest.mark.usefixtures("spent")
@pytest.mark.parametrize(
    ("path", "owner"), [("/", "trader"), ("/questions#/statement", "watcher"), ("/admin#accounts/alice", "operator")]
)
async def test_each_page_explains_a_balance_line_by_line(venue: str, page: Page, path: str, owner: str, tmp_path):
    await open_with_key(page, venue + path, owner)
    if "questions" in path:
        await page.get_by_role("link", name="My bets").click()
        await page.get_by_role("link", name="520.02 USD").click()  # What is set aside.
    if path == "/":
        await page.click("#tab-balances")
        await expect(page.locator("#balance-rows tr").last).to_contain_text("USD799.9020.02500.00279.88")
        await page.set_viewport_size({"width": PHONE[0], "height": PHONE[1]})
        await page.click("button[data-tab=orders]")
        await expect(page.locator("#balance-rows").get_by_text("500.00")).to_be_visible()
        await page.screenshot(path=tmp_path / "balances.png")
        await press(page, "Statement")
    await expect(page.locator(".statement .lines tbody tr")).to_have_count(8)
    await expect(page.locator(".statement .own-holds")).to_contain_text("deal-2500.00 USDa withdrawal")
    await expect(page.locator(".statement .incoming-holds tbody tr")).to_contain_text(["deal-37.00 USDbob"])
    await expect(page.locator(".statement")).not_to_contain_text("secret")
    assert (await rows_of(page, "sums"))[1] == ["USD", "799.90", "20.02", "500.00", "\N{EN DASH}", "279.88"]
    for size in DESK, PHONE:
        await page.set_viewport_size({"width": size[0], "height": size[1]})
        await page.screenshot(path=tmp_path / f"statement-{size[0]}.png", full_page=True)
        assert await page.locator(".statement").evaluate("(all) => all.scrollWidth <= all.clientWidth")
    assert await violations(page) == []

    await page.locator(".statement").get_by_label("Asset").select_option("USD")
    await expect(page.locator(".statement .lines tbody tr")).to_have_count(7)
    lines = await rows_of(page, "lines")
    assert all(time.strptime(line[0], "%b %d, %Y, %H:%M:%S") for line in lines)
    assert [line[1:] for line in lines] == [
        ["Payment by the operator: For the outage", "sorry", "+5.00 USD", "799.90 USD"],
        ["Hold deal-1 captured, to bob", "deal-1", "-30.00 USD", "794.90 USD"],
        ["Transfer to bob", "<b>rent</b>", "-25.00 USD", "824.90 USD"],
        ["Withdrawal", "cash", "-50.00 USD", "849.90 USD"],
        ["Fee in COINUSD", "Trade 1", "-0.10 USD", "899.90 USD"],
        ["Trade in COINUSD", "Trade 1", "-100.00 USD", "900.00 USD"],
        ["Deposit", "start", "+1,000.00 USD", "1,000.00 USD"],
    ]


async def test_a_long_statement_has_pages_that_add_up_and_shows_a_new_deposit(venue: str, page: Page):
    with raftbook.connect(venue, api_key=format_key(KEYS["operator"])) as client:
        client.submit_many([deposit("saver", str(number), f"d{number}") for number in range(1, 121)])
    await open_with_key(page, f"{venue}/admin#accounts/saver", "operator")
    part, lines = page.locator(".statement .lines"), []
    for first in ("d120", "d70", "d20"):
        if lines:
            await part.get_by_role("button", name="Older").press("Space")
        await expect(part.locator("tbody tr").first).to_contain_text(f"{first}+")
        lines += await rows_of(page, "lines")
    await expect(part.get_by_role("button", name="Older")).to_be_disabled()
    assert len(lines) == 120
    assert all(number(later[4]) - number(later[3]) == number(earlier[4]) for later, earlier in pairwise(lines))

    await page.get_by_label("Up to").fill("2020-01-01")
    await expect(part).to_contain_text("No money has moved.")
    await page.get_by_label("Up to").fill("")
    await press(page, "Deposit")
    await page.select_option("[name=asset]", "USD")
    await send(page, "Deposit", amount="3", reference="just-now")
    await expect(part.locator("tbody tr").first).to_contain_text("Depositjust-now+3.00 USD7,263.00 USD")

    await page.goto(venue)
    await page.fill("#account", "saver")
    await page.press("#account", "Enter")
    for _ in range(2):  # It opens on the newest lines again.
        await press(page, "Statement")
        await expect(part.locator("tbody tr").first).to_contain_text("just-now")
        await press(part, "Older")
        await expect(part.locator("tbody tr").first).to_contain_text("d71+")
        await page.keyboard.press("Escape")


async def test_on_a_small_phone_a_large_balance_does_not_cover_the_time(venue: str, page: Page, tmp_path):
    enter(venue, deposit("wealthy", "1234567.123456", "s"))
    await page.set_viewport_size(SMALL_PHONE)
    await open_with_key(page, f"{venue}/admin#accounts/wealthy", "operator")
    date = page.locator(".statement [data-label=Date]")
    await date.scroll_into_view_if_needed()
    await page.screenshot(path=tmp_path / "statement-320.png")
    assert await date.evaluate("(cell) => cell.scrollWidth <= cell.clientWidth")


async def test_the_operator_finds_a_hold_and_is_told_how_it_has_ended(venue: str, page: Page, tmp_path):
    holds = [payment("hold", "owner", "1", reference) for reference in ("<b>a</b>", "b", "c")]
    enter(venue, deposit("owner", "10", "s"), deposit("other", "10", "s"), *holds, payment("hold", "other", "1", "b"))
    await open_with_key(page, f"{venue}/admin#money", "operator")
    panel, toasts = page.get_by_role("region", name="Open holds"), page.locator("#toasts")
    await panel.get_by_role("searchbox").fill("b")
    await expect(panel.locator("tbody td:first-child")).to_have_text(["other", "owner"])
    await panel.get_by_role("searchbox").fill("Own")
    await expect(panel).to_contain_text("Enter the whole name, with the same upper and lower case.")
    await panel.get_by_role("searchbox").fill("owner")
    await expect(panel.locator("tbody td:nth-child(2)")).to_have_text(["<b>a</b>", "b", "c"])
    await press(row(page, "hold owner <b>a</b>"), "Release")
    await send(page, "Release")
    await expect(toasts).to_contain_text("<b>a</b> was released")
    await expect(panel.locator("tbody tr")).to_have_count(2)

    await press(row(page, "hold owner b"), "Release")
    enter(venue, {"op": "capture", "account": "owner", "reference": "b"})
    await press(form := await fill(page), "Release")
    await expect(form).to_contain_text("Not doneThe hold was captured meanwhile.")
    await press(form, "Close")
    ended = page.get_by_role("region", name="Ended holds")
    await ended.get_by_label("Reference of").fill("b")
    await expect(ended).to_contain_text("Enter the account too")
    await ended.get_by_label("Account of").fill("owner")
    await expect(ended.locator("tbody tr")).to_contain_text(["ownerb1.00 USDa withdrawal1.00 USD captured"])
    await ended.get_by_label("Reference of").fill("")
    await expect(ended.locator("[data-label=End]")).to_have_text(["1.00 USD captured", "released"])
    await page.screenshot(path=tmp_path / "holds.png", full_page=True)
    await page.set_viewport_size(SMALL_PHONE)
    await ended.screenshot(path=tmp_path / "ended-320.png")
    assert await ended.evaluate("(panel) => panel.scrollWidth <= panel.clientWidth")

    # The page keeps the list with the hold, so that its dialog can open after the expiry too.
    hold = payment("hold", "owner", "1", "late", expire_time=time.time_ns() + 10**9)
    with raftbook.connect(venue, api_key=format_key(KEYS["operator"])) as client:
        listed = client.submit(hold)["hold"]
        await page.route("**/v1/holds?search=late*", lambda route: answer_with(route, [listed]))
        await panel.get_by_role("searchbox").fill("late")
        await press(row(page, "hold owner late"), "Release")
        await until(lambda: client.holds(account="owner", reference="late")[0]["status"] == "expired", "the expiry")
    await send(page, "Release")
    await expect(toasts.locator(".toast").last).to_have_text("late has expired")


async def test_a_hold_shows_what_is_still_held_and_its_present_expiry(venue: str, page: Page):
    part = {"op": "capture", "hold": "parcels", "amount": "3", "keep_rest": True}
    later = {"op": "extend", "hold": "parcels", "expire_time": "2099-06-15T12:00:00Z"}
    hold = payment("hold", "buyer", "10", "parcels", to_account="shop", expire_time="2098-06-15T12:00:00Z")
    legs = {"op": "transfer_list", "account": "buyer", "reference": "first", "legs": [part, later]}
    enter(venue, deposit("buyer", "20", "s"), hold, legs)
    await open_with_key(page, f"{venue}/admin#accounts/buyer", "operator")
    await expect(row(page, "hold buyer parcels")).to_have_text(re.compile(r"parcels7.00 USDshop.*2099"))
    await expect(page.locator(".statement .sums tbody tr")).to_contain_text("USD17.000.007.00")
    await expect(page.locator(".statement .lines tbody tr").first).to_contain_text(
        "Hold parcels captured, to shopfirst"
    )
    await page.get_by_role("link", name="Accounts").click()
    await page.get_by_role("link", name="shop").click()
    await expect(page.locator(".statement .lines tbody tr")).to_contain_text(["from buyerfirst (of buyer)+3.00 USD"])


async def answer_with(route, document) -> None:
    await route.fulfill(response=await route.fetch(), json=document)


async def test_the_operator_sees_and_removes_the_own_fees_of_an_account(venue: str, page: Page):
    fees = {"op": "set_fees", "symbol": "LINKED", "taker_fee": "0.02"}
    enter(venue, fees | {"account": "friend"}, fees | {"taker_fee": "10"})
    await open_with_key(page, f"{venue}/admin#accounts/friend", "operator")
    panel = page.get_by_role("region", name="Fees of its own")
    await expect(panel.locator("tbody tr")).to_contain_text(["LINKED0% instead of 0%0.02% instead of 10%"])
    await press(panel, "Use the instrument's")
    await expect(panel).to_be_hidden()
