"""Ten phones bet on one answer within two seconds, against the real maker. `pytest -s` prints how many were served."""

import asyncio
import re
import sys
import time
from contextlib import AsyncExitStack
from decimal import Decimal
from random import Random

import pytest
from playwright.async_api import expect

import raftbook
from raftbook.security.signing import format_key
from tests.browser.conftest import PATIENCE_MS, PHONE
from tests.support.browser.keys import KEYS
from tests.support.browser.questions import question, venue_of_questions
from tests.support.browser.venue import deposit, enter, open_with_key

pytestmark = [pytest.mark.long, pytest.mark.asyncio(loop_scope="session")]

PLAYERS = [f"player{number}" for number in range(10)]
# Returns all tickets that the phone has shown. A tap means the one that the person had time to read.
BET_AT = """async (atMs) => {
  const ticket = document.querySelector(".promise");
  const shown = [ticket.textContent];
  const changes = new MutationObserver(() => shown.push(ticket.textContent));
  changes.observe(ticket, {subtree: true, childList: true, characterData: true});
  await new Promise((resolve) => setTimeout(resolve, atMs - Date.now()));
  changes.disconnect();
  document.getElementById("bet-send").click();
  return [shown, Date.now()];
}"""


def keeps(ticket, paid, payout, title):
    stake, most, least = map(Decimal, re.findall(r"\d+\.\d+", ticket)[:3])
    return paid <= stake and paid * least <= payout * stake and (title == "Bet placed") == (least <= payout <= most)


async def test_ten_phones_bet_at_once_and_each_bet_keeps_the_terms_that_were_shown(tmp_path, browser):
    key, chance = format_key(KEYS["operator"]), Random(1)
    async with venue_of_questions(tmp_path, 1) as cluster, AsyncExitStack() as stack:
        url = cluster.url("n1")
        enter(url, deposit("maker", "1000000", "start"), *(deposit(name, "1000", "start") for name in PLAYERS))
        enter(url, question("RAIN"), question("RACE", answers=list("ABCD")))
        arguments = f"-m cli maker --all --subsidy 3000 --account maker --url {url} --api-key {key}"
        maker = await asyncio.create_subprocess_exec(sys.executable, *arguments.split())
        stack.push_async_callback(maker.wait)
        stack.callback(maker.kill)
        client = stack.enter_context(raftbook.connect(url, api_key=key))

        async def phone_of(account):
            screen = {"width": PHONE[0], "height": PHONE[1]}
            phone = await stack.enter_async_context(await browser.new_page(viewport=screen, reduced_motion="reduce"))
            phone.set_default_timeout(PATIENCE_MS)
            await phone.add_init_script(f"localStorage.setItem('raftbook.accounts', '{account}')")
            await open_with_key(phone, f"{url}/questions", "operator")
            return phone

        async def open_ticket(phone, symbol):
            await phone.click(f"[data-bet={symbol}][data-side=buy]")
            await phone.fill("#bet-amount", "10")
            await expect(phone.locator("#bet-send:enabled")).to_have_text("Bet on Yes")

        phones = await asyncio.gather(*map(phone_of, PLAYERS))
        for symbol in ("RAIN", "RACE-A"):
            await asyncio.gather(*(open_ticket(phone, symbol) for phone in phones))
            start_ms = time.time() * 1000 + 1000
            taps = await asyncio.gather(*(one.evaluate(BET_AT, start_ms + chance.randrange(1800)) for one in phones))
            await asyncio.gather(*(expect(phone.locator("#told-done")).to_be_enabled() for phone in phones))
            titles = [await phone.inner_text("#told-title") for phone in phones]
            tickets, times_ms = zip(*taps, strict=True)
            print(f"{symbol}: {titles.count('Bet placed')} served, taps in {max(times_ms) - min(times_ms)} ms")
            print(*[await phone.text_content("#told-text") for phone in phones], sep="\n")

            for account, phone, shown, title in zip(PLAYERS, phones, tickets, titles, strict=True):
                held = [each for each in client.positions(account=account) if each["symbol"] == symbol]
                paid, payout = (sum(Decimal(each[name]) for each in held) for name in ("paid", "quantity"))
                assert any(keeps(ticket, paid, payout, title) for ticket in shown), shown
                told = f"You staked {paid:.2f} USD, and get {payout:.2f} USD" if payout else "Nothing was bet"
                assert told in await phone.inner_text("#told")
                await phone.click("#told-done")
            assert titles.count("Bet placed") >= 2  # The exact number depends on the machine's speed.

        # A large bet takes several tries, and the maker quotes again between them.
        await open_ticket(phones[0], "RACE-B")
        await phones[0].fill("#bet-amount", "900")
        await expect(phones[0].locator("#bet-warning")).to_contain_text("A smaller bet gets better odds")
        await phones[0].click("#bet-send")
        await expect(phones[0].locator("#told-title")).to_have_text("Bet placed")
