"""Binance's and FIX's answers to a mass cancel of more orders than one entry ends at feature level 5."""

import re

import pytest

from tests.engine.script_commands import parse_command
from tests.extras.binance.conftest import open_market
from tests.extras.binance.signing import Trader, done, refused
from tests.support.fix_text import has
from tests.support.fix_venue import FixVenue
from tests.support.memory_node import MemoryNode

ORDERS = 1_100


def fill(service):
    service.execute(parse_command("alice deposits 1000000 USD ref=more"))
    service.execute(*(parse_command(f"alice buy 1 SPOT @ 10 id=a{number}") for number in range(ORDERS)))


async def test_a_binance_client_gets_every_canceled_order_and_order_list():
    service = MemoryNode()
    async with open_market(service) as http:
        fill(service)
        service.execute(parse_command("alice oto SPOT id=list [buy 1 @ 10, sell @ 99]"))
        *singles, of_list = done(await Trader(http, service, "alice").ask("DELETE", "openOrders", symbol="SPOT"))

    assert [(one["origClientOrderId"], one["status"]) for one in singles] == [
        (f"a{number}", "CANCELED") for number in range(ORDERS)
    ]
    assert [one["status"] for one in of_list["orderReports"]] == ["CANCELED", "CANCELED"]
    assert service.state.exchange.orders("alice") == []


async def test_at_level_5_a_binance_client_gets_an_error_instead_of_an_incomplete_answer():
    service = MemoryNode(is_upgraded=False)
    async with open_market(service, 5) as http:
        fill(service)
        status, _, _ = refused(await Trader(http, service, "alice").ask("DELETE", "openOrders", symbol="SPOT"))
    assert status >= 500


@pytest.mark.wide
async def test_a_fix_client_gets_the_count_and_a_report_for_each_order():
    async with FixVenue() as venue:
        client = await venue.log_on(target="RAFTBOOK")
        await client.ask(*(f"35=D|11=a{number}|55=ACME|54=1|40=2|44=1|38=1|59=1" for number in range(ORDERS)))
        answers = await client.ask("35=q|11=q|530=7")
        while len(answers) <= ORDERS:
            answers.append(await client.next())
        assert await client.ask() == []
    (counted,) = (text for text in answers if text.startswith("35=r"))
    assert has(counted, f"533={ORDERS}")
    canceled = [re.search(r"\|11=(\w+)", text)[1] for text in answers if "|150=4" in text]
    assert canceled == [f"a{number}" for number in range(ORDERS)]
