"""A venue with keys and money, and the steps of a user on its pages."""

import re
from collections.abc import AsyncIterator

import pytest_asyncio
from playwright.async_api import Browser, Locator, Page, expect

import raftbook
from raftbook.security.signing import format_key
from tests.browser.conftest import DESK, PATIENCE_MS
from tests.support.browser.keys import KEYS, guarded_cluster

TITLE = '<img src=x onerror="document.title=1"> & <b>rain</b>?'
CONTRACT = {"op": "add_instrument", "price_decimals": 2, "quantity_decimals": 0, "quote_asset": "USD"}


@pytest_asyncio.fixture(scope="module", loop_scope="session")
async def venue(tmp_path_factory) -> AsyncIterator[str]:
    async with guarded_cluster(tmp_path_factory.mktemp("venue"), 1) as cluster:
        yield cluster.url("n1")


def enter(url: str, *commands: dict) -> None:
    with raftbook.connect(url, api_key=format_key(KEYS["operator"])) as client:
        reports = [report for command in commands for report in client.submit_many([command])]
    assert [report.get("reason") for report in reports] == [None] * len(commands)


def deposit(account: str, amount: str, reference: str) -> dict:
    return {"op": "deposit", "account": account, "asset": "USD", "amount": amount, "reference": reference}


def order(account: str, side: str, quantity: str, symbol: str, price: str) -> dict:
    return {"op": "new", "account": account, "side": side, "quantity": quantity, "symbol": symbol, "price": price}


@pytest_asyncio.fixture(loop_scope="session")
async def page(browser: Browser) -> AsyncIterator[Page]:
    """Fails the test after an uncaught error, or after anything that the page's policy forbids."""
    context = await browser.new_context(viewport={"width": DESK[0], "height": DESK[1]}, reduced_motion="reduce")
    context.set_default_timeout(PATIENCE_MS)
    page, complaints = await context.new_page(), []
    page.on("pageerror", lambda error: complaints.append(str(error)))
    page.on("console", lambda said: re.search("Policy|Trusted", said.text) and complaints.append(said.text))
    yield page
    await context.close()
    assert complaints == []


async def open_with_key(page: Page, url: str, owner: str) -> None:
    await page.add_init_script(f"sessionStorage.setItem('raftbook.key', '{format_key(KEYS[owner])}')")
    await page.goto(url)


async def press(within: Page | Locator, text: str) -> None:
    await within.get_by_role("button", name=text, exact=True).click()


async def fill(page: Page, **fields: str) -> Locator:
    """Fills in the open form, and returns it."""
    form = page.locator("dialog.asking")
    for name, value in fields.items():
        await form.locator(f"[name={name}]").fill(value)
    return form


async def send(page: Page, button: str, **fields: str) -> None:
    form = await fill(page, **fields)
    await press(form, button)
    await expect(form).to_have_count(0)


def row(page: Page, key: str) -> Locator:
    return page.locator(f'tr[data-key="{key}"]')


def add_market(url: str, symbol: str, **terms: str) -> None:
    enter(url, {"op": "add_instrument", "symbol": symbol, "price_decimals": 2, "quantity_decimals": 0, **terms})


def add_funded_market(url: str, symbol: str, buyer: str, seller: str, **terms: str) -> None:
    add_market(url, symbol, base_asset="COIN", quote_asset="USD", **terms)
    enter(url, deposit(buyer, "1000000", symbol), deposit(seller, "100", symbol) | {"asset": "COIN"})


async def answer(page: Page, button: str) -> None:
    """By keyboard: a click right after the last one, and close to it, would count as a double click."""
    await page.locator("#confirm-dialog").get_by_role("button", name=button).press("Space")
    await expect(page.locator("#confirm-dialog")).to_be_hidden()


def orders_of(url: str, account: str) -> list[tuple[str, str]]:
    with raftbook.connect(url, api_key=format_key(KEYS["operator"])) as client:
        return [(one["quantity"], one["price"]) for one in client.orders(account=account, consistency="linearizable")]


async def trade_as(page: Page, url: str, account: str, symbol: str = "ACME") -> None:
    await open_with_key(page, f"{url}/#{symbol}", "operator")
    await page.locator("#connection[data-phase=live]").wait_for()
    await page.fill("#account", account)
    await page.press("#account", "Enter")
    await expect(page.locator("#hint-tick")).to_contain_text("tick")
