"""Pictures of the page of questions: python -m tests.browser.question_screenshots FOLDER.

It starts a node of its own. The files questions.png and ranking.png are those of docs/images. The others show each
view on a phone and on a desk, light and dark.
"""

import asyncio
import io
import sys
import tempfile
import time
from itertools import product
from pathlib import Path
from random import Random

from PIL import Image
from playwright.async_api import Page, async_playwright

from raftbook.extras.classroom.pseudonyms import pseudonym_of
from tests.browser.chromium import launch, save_small
from tests.browser.conftest import DESK, PHONE
from tests.support.browser.questions import question, venue_of_questions
from tests.support.browser.venue import deposit, enter, open_with_key, order, press

RULES = "Yes if customers can download Atlas 2.0 by the deadline. A beta does not count.\nMaria decides."
QUESTIONS = {
    "Will Atlas 2.0 ship this week?": 62,
    "Where will the next office open?": {"Toronto": 48, "Lisbon": 31, "Berlin": 21},
    "Will it snow on the day of the team trip?": 18,
    "Will we reach 10,000 customers this quarter?": 41,
    "Who wins the table tennis cup?": {"Ana": 34, "Ben": 12, "Chen": 27, "Dara": 15, "Emil": 12},
    "Will the coffee machine be repaired?": 77,
    "Will the new website load in under a second on a five-year-old phone?": 35,
    "Will the home team reach the final?": 54,
    "Will the audit end without findings?": 83,
    "Will we hire a designer?": 69,
    "Will the canteen serve pizza twice in a week?": 26,
    "Will anybody run the marathon in under three hours?": 14,
    "Will the train strike be called off?": 47,
    "Will the demo work at the first try?": 58,
    "Will the hackathon have 20 teams?": 40,
}


def fill_venue(url: str) -> None:
    enter(url, deposit("house", "50000", "more"))
    for number, (title, chances) in enumerate(QUESTIONS.items()):
        name, end_time = f"Q{number}", (int(time.time()) // 3600 + 80 * (number + 1)) * 3600 * 10**9
        answers, prices = {}, {name: chances}
        if isinstance(chances, dict):
            answers = {"answers": list(chances)}
            prices = {f"{name}-{text}": cents for text, cents in chances.items()}
        enter(url, question(name, title, rules=RULES, end_time=end_time, **answers))
        for cents in (45, 48, 41, 39, 47, 55, 52, 58, 66, 61) if number == 0 else ():
            enter(url, order("house", "sell", "4", name, f"0.{cents}"), order("alice", "buy", "4", name, f"0.{cents}"))
            time.sleep(1)  # The chart needs trades at different times.
        for (symbol, cents), step in product(prices.items(), (-2, -1, 1, 2)):
            enter(url, order("house", "sell" if step > 0 else "buy", "60", symbol, f"0.{cents + step}"))
    enter(url, order("alice", "buy", "50", "Q14", "0.41"), order("alice", "sell", "20", "Q1-Berlin", "0.20"))
    enter(url, {"op": "settle_question", "question": "Q14", "winner": "yes"})
    enter(url, {"op": "set_status", "symbol": "Q13", "status": "ended"})


async def picture_views(page: Page, url: str, prefix: Path) -> None:
    async def picture(view: str, selector: str) -> None:
        await page.locator(selector).first.wait_for()
        await page.wait_for_timeout(500)
        await page.screenshot(path=f"{prefix}-{view}.png")

    await open_with_key(page, f"{url}/questions", "trader")
    await picture("list", "#news")
    await page.click("h3 a")
    await picture("question", "#trend canvas")
    await page.click("[data-side=buy]")
    await press(page, "25")
    await picture("bet", "#bet-send:enabled")
    await press(page, "Close")
    await page.get_by_role("link", name="My bets").click()
    await picture("mine", "text=Place")


async def picture_ranking(page: Page, url: str, file: Path) -> None:
    accounts, chance = [pseudonym_of(bytes(32), str(number)) for number in range(30)], Random(1)
    enter(url, question("RAIN", "Will it rain?"), *(deposit(account, "1000", "start") for account in accounts))
    for _ in range(120):
        terms = str(chance.randrange(10, 90)), "RAIN", f"0.{chance.randrange(30, 70)}"
        buyer, seller = chance.sample(accounts, 2)
        enter(url, order(buyer, "buy", *terms), order(seller, "sell", *terms))
    enter(url, {"op": "settle_question", "question": "RAIN", "winner": "yes"})
    await open_with_key(page, f"{url}/ranking?settled=true&without=house,alice,bob", "trader")
    await page.locator("tr", has_text=accounts[0]).wait_for()
    await page.wait_for_timeout(500)
    save_small(await page.screenshot(), file)


async def take_pictures(data: Path, folder: Path) -> None:
    async with venue_of_questions(data, 1) as cluster, async_playwright() as playwright:
        url, browser = cluster.url("n1"), await launch(playwright)
        fill_venue(url)
        for (width, height), theme in product((PHONE, DESK), ("light", "dark")):
            page = await browser.new_page(viewport={"width": width, "height": height}, color_scheme=theme)
            await picture_views(page, url, folder / f"questions-{width}-{theme}")
            await page.close()
        projector = await browser.new_page(viewport={"width": 1440, "height": 810})
        await picture_ranking(projector, url, folder / "ranking.png")
        await browser.close()
    views, gap, joined = ("list", "question", "bet", "mine"), 16, io.BytesIO()
    row = Image.new("RGB", (len(views) * (PHONE[0] + gap) + gap, PHONE[1] + 2 * gap), "#c7cdd9")
    for place, view in enumerate(views):
        row.paste(Image.open(folder / f"questions-{PHONE[0]}-light-{view}.png"), (gap + place * (PHONE[0] + gap), gap))
    row.save(joined, "png")
    save_small(joined.getvalue(), folder / "questions.png")


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit("usage: python -m tests.browser.question_screenshots FOLDER")
    with tempfile.TemporaryDirectory() as temporary:
        asyncio.run(take_pictures(Path(temporary), Path(sys.argv[1])))
