"""The page for people who are no traders, on a phone, over a venue that has only questions."""

import json
import time
from decimal import Decimal
from random import Random

import pytest
import pytest_asyncio
from playwright.async_api import expect

import raftbook
from raftbook.security.signing import derive_public_key, format_key
from raftbook.vocabulary.types import Role
from tests.browser.accessibility import violations
from tests.browser.conftest import ASSETS, PATIENCE_MS, PHONE, SMALL_PHONE
from tests.support.api_keys import key_of
from tests.support.browser.keys import KEYS, use_key
from tests.support.browser.modules import run
from tests.support.browser.questions import MONEY, contract, question, quotes, venue_of_questions
from tests.support.browser.venue import TITLE, deposit, enter, open_with_key, order, press
from tests.support.prepared_processes import PreparedCluster
from tests.support.waiting import until

pytestmark = [pytest.mark.system, pytest.mark.asyncio(loop_scope="session")]

CARD = f"/#account=alice&key={format_key(KEYS['trader'])}"


@pytest_asyncio.fixture(scope="module", loop_scope="session")
async def url(tmp_path_factory):
    async with venue_of_questions(tmp_path_factory.mktemp("questions"), 1) as cluster:
        yield cluster.url("n1")


@pytest_asyncio.fixture(loop_scope="session")
async def page(browser):
    screen = {"width": PHONE[0], "height": PHONE[1]}
    async with await browser.new_context(viewport=screen, has_touch=True, reduced_motion="reduce") as context:
        context.set_default_timeout(PATIENCE_MS)
        page, errors = await context.new_page(), []
        page.on("pageerror", lambda error: errors.append(error.stack))
        page.on("console", lambda said: "Policy" in said.text and errors.append(said.text))
        yield page
    assert errors == []


def bet_of_alice(url, symbol):
    """Her position and what she has paid, as the exchange has them."""
    with raftbook.connect(url, api_key=format_key(KEYS["operator"])) as client:
        found = [each for each in client.positions(account="alice") if each["symbol"] == symbol]
    return [(int(each["quantity"]), Decimal(each["paid"])) for each in found]


async def offer(page, word, amount, summary):
    await page.get_by_role("button", name=f"{word}: ").first.tap()
    await page.keyboard.type(amount)
    await expect(page.locator(".promise")).to_contain_text(summary)


async def told(page, text):
    await expect(page.locator("#told")).to_contain_text(text)
    await press(page, "Done")
    await expect(page.locator("#sheet")).to_be_hidden()


class Wire:
    """The page's WebSocket. It holds orders back until they are released, and can lose their reports."""

    def __init__(self):
        self.held, self.holds, self.loses_reports = [], True, False

    def connect(self, route):
        server = route.connect_to_server()

        def send(message):
            if self.holds and json.loads(message)["op"] == "new":
                self.held.append(lambda: server.send(message))
            else:
                server.send(message)

        route.on_message(send)
        server.on_message(lambda text: None if self.loses_reports and '"report"' in text else route.send(text))

    def release(self):
        self.holds = False
        for send in self.held:
            send()


async def test_a_first_bet_takes_at_most_four_taps_from_the_login_link_and_can_be_sold_again(url, page):
    enter(url, contract("TAPS", taker_fee="10"), *quotes("TAPS"))
    await page.add_init_script("addEventListener('pointerdown', () => sessionStorage.taps = ~~sessionStorage.taps + 1)")
    await page.goto(url + CARD)
    await page.wait_for_url("**/questions")
    await page.get_by_role("button", name="Remember").tap()
    await page.locator("[data-bet=TAPS][data-side=buy]").tap()
    await page.keyboard.type("10,00")
    await expect(page.locator("#bet-summary")).to_have_text("Stake 9.52, get 18.00 if Yes")
    await expect(page.locator("#bet-warning")).to_contain_text("is 38%, but you pay as if it were 53%")
    assert await violations(page) == []
    await page.tap("#bet-send")
    await page.evaluate("document.forms.bet.requestSubmit()")  # As a second tap would, if the button were still there.
    await expect(page.locator("#told")).to_contain_text("You staked 9.52 USD, and get 18.00 USD if Yes")
    assert int(await page.evaluate("sessionStorage.taps")) <= 4
    assert await violations(page) == []
    assert bet_of_alice(url, "TAPS") == [(18, Decimal("9.52"))]

    await page.go_back()
    await page.locator("[data-bet=TAPS][data-side=sell]").tap()
    await expect(page.locator("#bet-note")).to_contain_text("You have a bet on Yes")
    await press(page, "Close")
    await page.get_by_role("link", name="My bets").tap()
    await expect(page.locator("#shown")).to_contain_text("of 3")
    await page.get_by_role("button", name="Sell now for 5.832 USD").dblclick()
    await told(page, "You got 5.832 USD")
    assert bet_of_alice(url, "TAPS") == [(0, Decimal("3.688"))]
    await page.go_back()
    await expect(page.locator("#search")).to_be_visible()


@pytest.mark.long
async def test_a_multi_answer_question_shows_its_rules_an_open_order_and_a_corrected_payout(url, page):
    symbols = ["CITY-NEW_YORK", "CITY-Rome", "CITY-Oslo"]
    asked = question("CITY", answers=["New York", "Rome", "Oslo"], rules=TITLE, max_position="30")
    enter(url, asked, *(order("house", "sell", "30", symbol, "0.40") for symbol in symbols))
    enter(url, {"op": "edit_question", "question": "CITY", "rules": f"{TITLE}!"})
    await page.goto(f"{url}/questions")
    await use_key(page, url + CARD)
    await page.fill("#search", "york")
    await expect(page.locator(".choice > b")).to_have_text(["34%", "33%", "33%"])
    assert await violations(page) == []
    await page.get_by_role("link", name=TITLE).tap()
    await expect(page.locator("#rules")).to_contain_text(f"{TITLE}!The wording was edited")

    await offer(page, "No", "5", "Stake 5.00, get 10.00 if No")
    await press(page, "Leave an order")
    await told(page, "Your order is waiting")
    await press(page, "Cancel the order")
    await told(page, "Order canceled")
    await offer(page, "Yes", "5000", "That is too much")
    await page.fill("#bet-amount", "100")
    await expect(page.locator("#bet-note")).to_contain_text("One person may not bet more")
    await page.tap("#bet-send")
    await told(page, "You staked 12.00 USD, and get 30.00 USD")
    await expect(page.get_by_text("How it has moved")).to_be_hidden()
    assert await violations(page) == []

    enter(url, {"op": "settle_question", "question": "CITY", "winner": "NEW_YORK"})
    await page.get_by_role("link", name="New result").tap()
    await expect(page.locator("#shown")).to_contain_text("YesNew YorkResultYesPayout30.00Profit+18.00")
    enter(url, {"op": "correct_question", "question": "CITY", "winners": ["NEW_YORK", "Rome"], "explanation": "A tie"})
    await expect(page.locator("#shown")).to_contain_text("ResultYes pays 50%Payout15.00Profit+3.00")
    await expect(page.locator("#shown")).to_contain_text("A tie")
    assert await violations(page) == []
    await page.goto(f"{url}/#CITY-NEW_YORK")
    await expect(page.locator("#payout-rows")).to_contain_text("at 0.50 (corrected)15.00 USD3.00 USD")


async def overtaken_bet(url, page, symbol, taken):
    """Alice bets 10 for 20, and at least 18. Bob takes some of the 10 units at 0.40 before her order arrives."""
    wire = Wire()
    enter(url, contract(symbol), *quotes(symbol))
    await page.route_web_socket("**/v1/stream", wire.connect)
    await open_with_key(page, f"{url}/questions#{symbol}", "trader")
    await offer(page, "Yes", "10", "Stake 10.00, get 20.00 if YesIf others are faster, you get at least 18.00")
    await page.tap("#bet-send")
    await until(lambda: wire.held)
    enter(url, order("bob", "buy", str(taken), symbol, "0.40"))
    return wire


@pytest.mark.parametrize(
    ("taken", "text", "bet"),
    [
        (5, "Bet placedYou staked 9.80 USD, and get 18.00", [(18, Decimal("9.8"))]),
        pytest.param(8, "Only a part was betYou staked 0.80", [(2, Decimal("0.8"))], marks=pytest.mark.long),
        pytest.param(10, "Nothing was betThe odds have changed", [], marks=pytest.mark.long),
    ],
)
async def test_a_bet_keeps_its_stake_and_minimum_odds_if_another_trader_takes_the_quotes_first(
    url, page, taken, text, bet
):
    (await overtaken_bet(url, page, f"RACE{taken}", taken)).release()
    await told(page, text)
    assert bet_of_alice(url, f"RACE{taken}") == bet


@pytest.mark.long
async def test_a_bet_waits_for_new_quotes_and_includes_a_changed_fee(url, page):
    (await overtaken_bet(url, page, "BACK", 8)).release()
    await until(lambda: bet_of_alice(url, "BACK"))
    fee = {"op": "set_fees", "symbol": "BACK", "account": "alice", "taker_fee": "10"}
    enter(url, fee, order("house", "sell", "50", "BACK", "0.50"))
    await told(page, "Bet placed")
    assert bet_of_alice(url, "BACK") == [(18, Decimal("9.6"))]


@pytest.mark.long
async def test_closing_the_bet_form_stops_retries_and_shows_the_amount_already_bet(url, page):
    wire = await overtaken_bet(url, page, "LEFT", 5)
    await press(page, "Close")
    await expect(page.locator("#sheet")).to_be_hidden()
    wire.release()
    await told(page, "You staked 2.00 USD, and get 5.00 USD if Yes. You closed the ticket")
    assert bet_of_alice(url, "LEFT") == [(5, 2)]


async def test_a_displayed_probability_lies_between_the_bid_and_the_ask(url, page):
    await page.goto(f"{url}/assets/vendor/inter.LICENSE.txt")
    code = """const big = (each) => (each === null ? null : BigInt(each));
        const quote = ([bid, ask, last]) => ({bid: big(bid), ask: big(ask), last: big(last)});
        return argument.map((quotes) => odds.percentages(quotes.map(quote), 100n).join());"""
    none, high = [None] * 3, [79, 81, None]
    cases = [[none], [[49, 51, 90]], [[10, 90, 30]], [[40, None, 30]], [high, none], [high, high, none], [high] * 3]
    assert await run(page, "odds", code, cases) == ["", "50", "30", "40", "80,", "79,79,", "79,79,79"]

    chance = Random(1)
    cases = [[[95, 97, 96], *[[None, 1, None]] * 15]]
    for count in [2, 3, 4, 16] * 50:
        cases.append([[*sorted(chance.sample(range(1, 200 // count), 2)), chance.randint(1, 99)] for _ in range(count)])
    for case, text in zip(cases, await run(page, "odds", code, cases), strict=True):
        shown, bids, asks = json.loads(f"[{text}]"), [each[0] or 0 for each in case], [each[1] for each in case]
        assert all(bid <= one <= ask for bid, one, ask in zip(bids, shown, asks, strict=True)), case
        assert sum(shown) == max(sum(bids), min(100, sum(asks))), case


@pytest.mark.long
@pytest.mark.parametrize("arrives", [True, False])
async def test_after_a_lost_report_the_page_finds_the_real_outcome_and_does_not_bet_twice(tmp_path, page, arrives):
    async with venue_of_questions(tmp_path, 1) as cluster:
        url, wire = cluster.url("n1"), Wire()
        wire.holds, wire.loses_reports = not arrives, True
        enter(url, contract("LOST"), *quotes("LOST"))
        await page.route_web_socket("**/v1/stream", wire.connect)
        await open_with_key(page, f"{url}/questions#LOST", "trader")
        await offer(page, "Yes", "10", "Stake 10.00, get 20.00")
        await page.tap("#bet-send")
        await until(lambda: wire.held or bet_of_alice(url, "LOST") == [(10, 4)])
        cluster.kill("n1")
        await expect(page.locator("#told")).to_contain_text("We do not know yet")
        cluster.start("n1")
        await told(page, "Only a part was betYou staked 4.00 USD" if arrives else "Nothing was bet")
        assert bet_of_alice(url, "LOST") == ([(10, 4)] if arrives else [])


@pytest.mark.long
async def test_a_bet_executes_once_if_the_leader_dies_before_answering(tmp_path, page):
    async with venue_of_questions(tmp_path, 3) as cluster:
        leader, wire = await cluster.wait_for_leader(deadline_s=60), Wire()
        wire.holds, wire.loses_reports = False, True
        other = next(url for node, url in cluster.urls.items() if node != leader)
        enter(other, contract("OVER"), *quotes("OVER"))
        await page.route_web_socket(f"{cluster.url(leader).replace('http', 'ws')}/v1/stream", wire.connect)
        await page.goto(cluster.url(leader) + CARD)
        await offer(page, "No", "6.40", "Stake 6.40, get 10.00 if No")
        await page.tap("#bet-send")
        await until(lambda: bet_of_alice(other, "OVER"))
        cluster.kill(leader)
        await told(page, "You staked 6.40 USD")
        assert bet_of_alice(other, "OVER") == [(-10, Decimal("6.4"))]
        await offer(page, "No", "3.20", "Stake 3.20, get 5.00 if No")
        await page.tap("#bet-send")
        await told(page, "You staked 3.20 USD")
        await page.get_by_role("link", name=TITLE).tap()
        await page.locator("#trend canvas").first.wait_for()


@pytest.mark.long
async def test_on_an_instance_the_page_bets_shows_a_halt_and_a_bust_and_rarely_polls_when_idle(tmp_path, page):
    with PreparedCluster(tmp_path, node_count=1, assets=ASSETS, instruments=()) as cluster:
        await cluster.start_and_elect()
        with raftbook.connect(cluster.url("n1")) as client:
            number = contract("TEMP", floor_price="-10", cap_price="40")
            client.submit_many(
                [*MONEY, contract("OWN"), number, *quotes("OWN"), order("bob", "buy", "1", "TEMP", "-2")]
            )
            own = cluster.start_instance("own")
            await cluster.wait_for_instance(own, deadline_s=60)
            await page.clock.install()
            await page.goto(f"{own}/#account=alice")
            await expect(page.locator(".headline")).to_have_text(["-2.00 expected", "38% chance"])
            await offer(page, "Yes", "2", "Stake 2.00, get 5.00")
            await page.tap("#bet-send")
            await told(page, "Bet placed")
            await page.get_by_role("link", name="My bets").tap()
            client.submit_many([{"op": "set_status", "symbol": "OWN", "status": "halted"}])
            await expect(page.locator("#shown")).to_contain_text("Betting is paused")
            client.submit_many([{"op": "correct_trade", "trade_id": 1, "explanation": "Too late"}])
            await expect(page.locator("#shown")).to_contain_text("Bet taken back+2.00Too late")
        await page.goto(f"{own}/questions#OWN")
        await expect(page.locator("#trend-note")).to_have_text("Nobody has bet yet.")

        requests = []
        page.on("request", lambda request: requests.append(request.url))
        for second in range(200):
            if second == 80:
                requests.clear()
            await page.clock.run_for(1000)
            await page.request.get(f"{own}/healthz")  # Meanwhile, the page gets its answers.
        assert 1 <= len(requests) <= 3, requests


@pytest.mark.long
async def test_a_double_tap_does_not_confirm_a_sale_and_a_fee_change_stops_a_pending_bet(url, page):
    enter(url, contract("TWICE"), *quotes("TWICE"), order("alice", "buy", "5", "TWICE", "0.40"))
    await open_with_key(page, f"{url}/questions#TWICE", "trader")
    await offer(page, "No", "1", "You have a bet on Yes")
    await page.evaluate("""for (const id of ["bet-note", "bet-send"])
        document.getElementById(id).dispatchEvent(new MouseEvent("click", {detail: 1, cancelable: true}))""")
    await expect(page.locator("#told")).to_be_hidden()
    await press(page, "Close")

    await offer(page, "Yes", "2", "Stake 2.00, get 5.00")
    await expect(page.locator("#bet-warning")).to_be_hidden()
    enter(url, {"op": "set_fees", "symbol": "TWICE", "account": "alice", "taker_fee": "10"})
    await page.tap("#bet-send")
    await expect(page.locator("#told")).to_contain_text("Nothing was bet")
    await press(page, "Back to the bet")
    await expect(page.locator("#bet-summary")).to_have_text("Stake 1.76, get 4.00 if Yes")
    assert bet_of_alice(url, "TWICE") == [(5, 2)]


@pytest.mark.long
async def test_the_page_shows_the_debt_from_a_voided_question_and_reports_a_broken_link(url, page):
    enter(url, question("VOID"), question("NEXT"), *quotes("VOID"), deposit("dora", "4", "start"))
    enter(
        url,
        order("dora", "buy", "10", "VOID", "0.40"),
        {"op": "settle_question", "question": "VOID", "winner": "yes"},
        {**deposit("dora", "10", "out"), "op": "withdraw"},
        {"op": "correct_question", "question": "VOID", "void": True, "allow_debt": True, "explanation": "Unclear"},
    )
    await open_with_key(page, f"{url}/questions#/mine", "operator")
    await page.fill("#who-name", "dora")
    await press(page, "Switch")
    await expect(page.locator("#shown")).to_contain_text("You owe money")
    await expect(page.locator("#shown")).to_contain_text("ResultVoid")
    await page.get_by_role("link", name="Questions").tap()
    await expect(page.locator("article:has([href='#VOID']) .headline")).to_have_text("Void result")
    for name, text in (("VOID", "Void: "), ("VOID", "Payout5.00"), ("%E0<b>", "no such question"), ("NEXT", "no bets")):
        await page.goto(f"{url}/questions#{name}")
        await expect(page.locator("#shown")).to_contain_text(text)
    await offer(page, "Yes", "1", "You owe 5.00 USD")


@pytest.mark.long
async def test_a_refunded_question_shows_no_result_and_no_loss(url, page):
    enter(url, question("OFF"), question("CUP", answers=list("ABC")), *quotes("OFF"), *quotes("CUP-A"))
    enter(url, order("alice", "buy", "10", "OFF", "0.40"), order("alice", "buy", "5", "CUP-A", "0.40"))
    enter(url, {"op": "set_status", "symbol": "CUP-A", "status": "halted"})
    enter(url, {"op": "settle", "symbol": "CUP-A", "price": "0"})
    await open_with_key(page, f"{url}/questions#/mine", "trader")
    off, cup = page.locator("article:has([href='#OFF'])"), page.locator("article:has([href^='#CUP'])")
    await expect(cup).to_contain_text("ResultNoPayout0.00")
    enter(url, *({"op": "refund_question", "question": name} for name in ("OFF", "CUP")))
    await expect(off.locator("dl")).to_have_text(["Refunded+4.00"])
    await expect(cup.locator("dl")).to_have_text(["ResultRefunded", "Refunded+2.00"])
    await page.get_by_role("link", name="Questions").tap()
    await expect(off.locator(".headline")).to_have_text("Refunded result")
    await expect(cup.locator(".choice > b")).to_have_text(["Refunded"] * 3)
    await page.goto(f"{url}/#CUP-A")
    await expect(page.locator("#payout-rows tr").filter(has_text="CUP-A")).to_have_text("CUP-A was refunded")


async def test_a_typed_amount_sells_only_that_part_of_a_bet(url, page, tmp_path):
    book = [order("house", "sell", "400", "PART", "0.50"), order("house", "buy", "400", "PART", "0.48")]
    enter(url, deposit("house", "500", "part"), contract("PART"), *book, order("alice", "buy", "400", "PART", "0.50"))
    await open_with_key(page, f"{url}/questions#PART", "trader")
    await offer(page, "No", "50", "Sell 26% of your bet on Yes")
    await press(page, "Sell a part for 49.92 USD")
    await told(page, "You got 49.92 USD.")
    assert bet_of_alice(url, "PART") == [(296, Decimal("150.08"))]

    await page.get_by_role("link", name="My bets").tap()
    await page.locator("[data-bet=PART]", has_text="Sell a part").tap()
    await expect(page.locator("#bet-send")).to_be_disabled()
    await page.keyboard.type("5x")
    await expect(page.locator("#bet-note")).to_have_text("Enter an amount in USD, such as 10.")
    await page.fill("#bet-amount", "10")
    await page.screenshot(path=tmp_path / "part.png")
    await press(page, "Sell a part for 9.60 USD")
    await told(page, "You got 9.60 USD.")
    await page.screenshot(path=tmp_path / "mine.png")
    assert bet_of_alice(url, "PART") == [(276, Decimal("140.48"))]


async def test_a_question_with_opening_hours_says_when_it_closes_and_opens(url, page):
    def hours(symbol, first, second):
        offset = (14 - time.gmtime().tm_hour) % 24 - 12  # It is 2 o'clock there, so no phase passes midnight.
        times = [time.strftime("%H:%M", time.gmtime(time.time() + (offset + later) * 3_600)) for later in (-1, 3.5)]
        phases = [{"at": at, "status": one} for at, one in zip(times, (second, first), strict=True)]
        return {"op": "set_schedule", "symbol": symbol, "phases": phases, "time_zone": f"Etc/GMT{-offset:+}"}

    enter(
        url, contract("DAY"), hours("DAY", "closed", "trading"), contract("NIGHT"), hours("NIGHT", "trading", "closed")
    )
    await open_with_key(page, f"{url}/questions#DAY", "trader")
    await expect(page.locator("#shown .meta")).to_have_text("Takes a break in 3 hours")
    await page.goto(f"{url}/questions#NIGHT")
    await expect(page.locator("#shown .meta")).to_have_text("Closed for now, opens in 3 hours")


async def test_a_bet_with_a_revoked_key_says_so(url, page):
    key = key_of(Role.TRADE, "shortkey")
    enter(url, contract("LATE"), *quotes("LATE"))
    with raftbook.connect(url, api_key=format_key(KEYS["operator"])) as client:
        names = {"key_id": key.key_id, "name": "late", "role": "trade", "accounts": ["alice"]}
        client.submit({"op": "create_key", **names, "public_key": derive_public_key(key.secret)})
    await page.add_init_script(f"sessionStorage.setItem('raftbook.key', '{format_key(key)}')")
    await page.goto(f"{url}/questions#LATE")
    await offer(page, "Yes", "2", "Stake 2.00")
    enter(url, {"op": "revoke_key", "key_id": key.key_id})
    await press(page.locator("#key-dialog"), "Cancel")
    await page.tap("#bet-send")
    await expect(page.locator("#told")).to_contain_text("Nothing was betThis key was revoked.")


async def test_a_block_a_halted_answer_and_a_lost_order_have_a_notice(url, page, tmp_path):
    waiting = order("erin", "buy", "1", "HALT-A", "0.10")
    enter(url, question("HALT", "Who?", answers=["A", "B"]), deposit("erin", "10", "start"), waiting)
    await page.set_viewport_size(SMALL_PHONE)
    await page.add_init_script("localStorage.setItem('raftbook.accounts', 'erin')")
    await open_with_key(page, f"{url}/questions#HALT", "operator")
    trouble = page.locator("#trouble")
    await expect(page.locator("[data-cancel]")).to_be_visible()
    enter(url, {"op": "set_status", "symbol": "HALT-B", "status": "halted"}, {"op": "clear_book", "symbol": "HALT-A"})
    await expect(page.locator(".choice .meta")).to_have_text(["Betting is paused"])
    await expect(trouble).to_contain_text("order on “Who? A” has ended. The operator canceled all orders")
    enter(url, waiting, {"op": "set_account_status", "account": "erin", "status": "blocked"})
    await expect(trouble).to_contain_text("Your account is blocked.")
    await page.screenshot(path=tmp_path / "blocked.png")
    await page.reload()
    await offer(page, "Yes", "1", "Your account is blocked.")
    enter(url, {"op": "set_account_status", "account": "erin", "status": "active"})
    await expect(trouble).to_be_empty()


async def test_the_ticket_reads_the_fees_before_a_bet_and_says_when_others_buy_no_more(url, page):
    enter(url, contract("THIN"), order("house", "sell", "200", "THIN", "0.50"))
    await open_with_key(page, f"{url}/questions#THIN", "trader")
    await offer(page, "Yes", "55", "Stake 55.00, get 110.00")
    await press(page, "Close")
    enter(url, {"op": "set_fees", "symbol": "THIN", "account": "alice", "taker_fee": "10"})
    await page.evaluate("""new MutationObserver(() => (window.promised ??= []).push(document.forms.bet.innerText))
        .observe(document.forms.bet, {subtree: true, childList: true})""")
    await offer(page, "Yes", "55", "Stake 55.00, get 100.00")
    assert not any("get 110.00" in text for text in await page.evaluate("promised"))
    enter(url, {"op": "set_fees", "symbol": "THIN", "account": "alice", "taker_fee": "0"})
    await expect(page.locator("#bet-summary")).to_contain_text("get 110.00")
    await press(page, "Close")

    enter(url, order("alice", "buy", "100", "THIN", "0.50"), order("bob", "buy", "12", "THIN", "0.45"))
    await press(page, "Sell a part")
    for amount, note in (("25", "Others buy no more right now."), ("2", "The amount is rounded down.")):
        await page.fill("#bet-amount", amount)
        await expect(page.locator("#bet-note")).to_have_text(note)
