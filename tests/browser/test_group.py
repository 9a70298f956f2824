"""The operator imports a roster, a person follows their link, and a projector shows the ranking."""

import pytest
from playwright.async_api import expect

from raftbook.client import RaftbookClient
from raftbook.extras.classroom.keys import creation_of, keys_of
from raftbook.extras.classroom.pseudonyms import pseudonym_of
from raftbook.extras.classroom.roster import read_roster
from raftbook.security.signing import format_key
from tests.browser.conftest import PATIENCE_MS
from tests.support.browser.keys import KEYS, guarded_cluster, use_key
from tests.support.browser.venue import deposit, enter, open_with_key, press

pytestmark = [pytest.mark.system, pytest.mark.asyncio(loop_scope="session")]

ROSTER = "Name;USD\nJosé Müller;2000,50\n<img src=x>;\n".encode("cp1252")


async def check_names(page, data):
    async def show_names(roster):
        await press(page, "Names")
        await page.set_input_files("#names-file", {"name": "people.csv", "mimeType": "text/csv", "buffer": roster})
        await page.fill("#names-encoding", "cp1252")
        await press(page, "Show names")

    await show_names(b"Name\nA Stranger\n")
    await expect(page.locator("#names-error")).to_contain_text("Nobody of this roster")
    await press(page, "Cancel")
    await show_names(ROSTER)
    await expect(page.locator("tr", has_text="José Müller")).to_contain_text("2,000.50")
    await expect(page.locator("tr", has_text="<img src=x>")).to_contain_text("1,000.00")
    assert "José" not in await page.evaluate("JSON.stringify([localStorage, sessionStorage])")
    assert not any("Müller".encode() in file.read_bytes() for file in data.rglob("*") if file.is_file())
    await page.click("#open-key")
    await use_key(page, format_key(KEYS["viewer"]))
    await show_names(ROSTER)
    await expect(page.locator("#names-error")).to_contain_text("Enter the admin key")


async def test_an_imported_roster_gives_working_login_links_and_appears_in_the_ranking(tmp_path, browser):
    operator = format_key(KEYS["operator"])
    async with guarded_cluster(tmp_path, 1) as cluster, await browser.new_context() as context:
        url, sent, errors = cluster.url("n1"), [], []
        context.set_default_timeout(PATIENCE_MS)
        context.on("request", lambda request: sent.append(f"{request.url.partition('#')[0]} {request.post_data}"))
        context.on("weberror", lambda error: errors.append(error.error))
        office = await context.new_page()
        await office.goto(f"{url}/admin#group")
        await use_key(office, operator)
        report = office.locator(".roster-report")

        async def import_with(deposits, words):
            await office.fill("[name=deposits]", deposits)
            await office.get_by_role("button", name="Import").click()
            await expect(report).to_contain_text(words)
            return await office.locator(".cards code").all_text_contents()

        await office.set_input_files("[name=roster]", {"name": "people.csv", "mimeType": "text/csv", "buffer": ROSTER})
        assert await import_with("", "'José Müller' may be misread") == []
        await office.fill("[name=encoding]", "cp1252")
        assert await import_with("5EUR", "the assets are COIN, USD") == []
        links = await import_with("1000 USD", "Imported: 2 keys and 2 deposits")
        assert await import_with("1000USD", "Imported: 0 keys and 0 deposits") == links
        await expect(office.locator(".cards h3")).to_have_text(["José Müller", "<img src=x>"])

        account, key = (field.partition("=")[2] for field in links[0].partition("#")[2].split("&"))
        async with RaftbookClient(url, api_key=operator) as client:
            listed = await client.keys()
        found = keys_of([account], KEYS["operator"], listed)[account]
        people = read_roster(ROSTER, {"USD": 2}, [], secret=KEYS["operator"].secret, encoding="cp1252").people
        assert [one["name"] for one in listed[-2:]] == sorted(one.key_name for one in people)
        await expect(report).to_contain_text("stores no name")
        stored = b"".join(file.read_bytes() for file in tmp_path.rglob("*") if file.is_file())
        assert [word.encode() in stored for word in (account, "Müller", "muller")] == [True, False, False]
        assert format_key(found.key) == key, "the command line prints the same card"

        phone = await context.new_page()
        await phone.goto(links[0])
        await phone.locator("#connection[data-phase=live]").wait_for()
        await expect(phone.locator("#account")).to_have_value(account)
        assert "key" not in phone.url
        assert await phone.evaluate("localStorage.getItem('raftbook.key')") is None
        await phone.get_by_role("button", name="Remember").click()
        await phone.close()

        later = await context.new_page()
        await later.goto(f"{url}/ranking")
        await expect(later.locator("#problem")).to_contain_text("the ranking is off")
        await later.click("#open-key")
        await expect(later.locator("#key-now")).to_contain_text("remembered on this device")
        await use_key(later, operator)
        await expect(later.locator("tr", has_text=account)).to_contain_text("2,000.50")
        assert await later.evaluate("localStorage.getItem('raftbook.key')") is None

        await check_names(later, tmp_path)

        assert not any(secret[-43:] in request for request in sent for secret in (key, operator))
        assert errors == []


@pytest.mark.long
async def test_a_roster_import_skips_duplicates_and_the_advice_in_its_errors_works(tmp_path, browser):
    async with guarded_cluster(tmp_path, 1) as cluster, await browser.new_context() as context:
        url = cluster.url("n1")
        context.set_default_timeout(PATIENCE_MS)
        page = await context.new_page()
        await open_with_key(page, f"{url}/admin#group", "operator")

        async def import_rows(rows, words, names="name,account,USD"):
            roster = {"name": "people.csv", "mimeType": "text/csv", "buffer": f"{names}\n{rows}".encode()}
            await page.set_input_files("[name=roster]", roster)
            await press(page, "Import")
            await expect(page.locator(".roster-report")).to_contain_text(words)

        await page.select_option("[name=naming]", "pseudonyms")
        ann, ben = (pseudonym_of(KEYS["operator"].secret, name) for name in ("ann", "ben"))

        async def let_another_import_come_first(route):
            enter(url, deposit(ann, "5", "roster-USD"))
            await route.continue_()

        await page.route("**/v1/commands?*", let_another_import_come_first, times=1)
        await import_rows("Ann,ann,5\nBen,ben,7", "Imported: 2 keys and 1 deposit.")
        await expect(page.locator(f"tr[data-key={ann}]")).to_contain_text("(before)")
        await expect(page.locator(f"tr[data-key={ben}]")).not_to_contain_text("(before)")

        await import_rows("Annabel,ann,5", f"an earlier roster gave the account {ann} to somebody")

        # Two such amounts together do not fit 64 bits. The exchange remembers the refusal.
        rich = "Cem,trader-0000000001,5000000000000\nDan,trader-0000000002,"
        for amount in ("5000000000000", "9"):
            await import_rows(rich + amount, "Give this person 0 in a column USD")
        await import_rows(rich + "0", "Imported: 0 keys and 0 deposits.")
        await expect(page.locator(".cards h3")).to_have_text(["Cem", "Dan"])

        await page.fill("[name=columns]", "name=Pupil; email=")
        await import_rows("nick,Eve", "Imported: 1 key", "name,Pupil")
        await expect(page.locator(".cards h3")).to_have_text(["Eve"])
        await page.fill("[name=columns]", "")
        await import_rows("nick,Eve", "an earlier import made the account trader-", "name,Pupil")

        enter(url, deposit("fay", "5", "roster-USD"))  # An earlier import by name.
        await import_rows("Fay,fay,5\nGus,gus,5", "Imported: 2 keys and 1 deposit.")
        await expect(page.locator(".roster-report")).to_contain_text("stores them for ever")

        await import_rows("Ida,,5\nIda,,5", "'Ida' is repeated")
        await page.check("[name=namesakes]")
        await press(page, "Import")
        await expect(page.locator(".roster-report")).to_contain_text("Imported: 2 keys and 2 deposits.")
        enter(url, deposit("trader-0000000009", "5", "by-hand"))
        await import_rows("Jo,trader-0000000009,0", "does not know by whom")
        await page.check("[name=used_accounts]")
        await press(page, "Import")
        await expect(page.locator(".roster-report")).to_contain_text("Imported: 1 key")

        other, account = KEYS["operator"]._replace(secret=bytes(32)), "trader-0000000003"
        enter(url, creation_of(keys_of([account], other, [])[account].key, account, f"roster:{account}"))
        await import_rows("Hal,hal,5", "another admin key has given pseudonyms")
