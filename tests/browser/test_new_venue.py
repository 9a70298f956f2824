"""A game that `raftbook init` wrote, played on a phone through its Caddyfile."""

import re
import shutil

import pytest
from playwright.async_api import expect

from raftbook.basics.listening import free_ports
from tests.browser.conftest import PATIENCE_MS
from tests.support.browser.keys import use_key
from tests.support.documented_commands import Step, reader

pytestmark = [pytest.mark.long, pytest.mark.asyncio(loop_scope="session")]

OFFLINE_CADDY = """{
    local_certs
    skip_install_trust
    admin off
    auto_https disable_redirects
    default_bind 127.0.0.1
    servers {
        protocols h1 h2
    }
}
"""
"""Caddy asks no public CA, and leaves this machine's trust store alone. `free_ports` holds the UDP port of HTTP/3."""


async def test_a_login_link_works_through_caddy_and_leads_to_a_first_bet(tmp_path, browser):
    if shutil.which("caddy") is None:
        pytest.skip("caddy is missing; install it (on Debian: apt-get install caddy)")
    with reader(tmp_path) as reading:

        def run(command, how=""):
            return reading.follow(Step(0, how, command, ()))

        origin, admin = f"https://game.localhost:{free_ports(1)[0]}", "--api-key @admin.key"
        run(f"raftbook init . --from prediction --public-url {origin}")
        config, caddyfile = tmp_path / "raftbook.toml", tmp_path / "Caddyfile"
        config.write_text(re.sub(r"\[\[instruments]]\n(.+\n)+", "", config.read_text()))
        caddyfile.write_text(OFFLINE_CADDY + caddyfile.read_text().replace(":8101", f":{reading.ports[1]}"))
        run("raftbook node start --config raftbook.toml", "in the background")
        run("env XDG_DATA_HOME=. XDG_CONFIG_HOME=. caddy run", "in the background")
        reading.wait_until(f"curl -sf --noproxy '*' --cacert caddy/pki/authorities/local/root.crt {origin}/readyz")
        (tmp_path / "people.csv").write_text("name\nAnn\n")
        run(f"raftbook account import people.csv --deposit 1000USD {admin} --page-url {origin}")
        card = re.search(f'{origin}/#[^"<]+', (tmp_path / "people-cards.html").read_text())[0].replace("&amp;", "&")

        async with await browser.new_context(ignore_https_errors=True) as context:
            context.set_default_timeout(PATIENCE_MS)
            page = await context.new_page()
            await page.goto(card)
            await page.wait_for_url("**/questions")
            run(f"raftbook question add SNOW --title Snow --quote-asset USD {admin}")
            maker = "--account maker --api-key @maker.key"
            run(f"raftbook submit --symbol SNOW --side sell --quantity 50 --price 0.5 {maker}")
            async with page.expect_websocket() as opened:
                await page.reload()
            assert (await opened.value).url.startswith(origin.replace("https", "wss"))
            await page.click("[data-bet=SNOW][data-side=buy]")
            await page.keyboard.type("10")
            await expect(page.locator("#bet-summary")).to_contain_text("Stake")
            await page.click("#bet-send")
            await expect(page.locator("#told")).to_contain_text("You staked")

            create = f"raftbook account create ops --role admin {admin}"
            for text in (run("cat admin.key"), run(f"{create} -o json"), run(f"{create} -o table")):
                page = await context.new_page()
                await page.goto(f"{origin}/admin#instruments")
                await use_key(page, text)
                await expect(page.locator("#view")).to_contain_text("SNOW")
