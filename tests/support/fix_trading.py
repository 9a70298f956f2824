"""Logs on to FIX, and checks the reports."""

import asyncio

from tests.support.fix_text import has
from tests.support.fix_venue import Client, FixVenue

BUY = "35=D|11={}|55=ACME|54=1|38=5|40=2|44=100|59=1"
LOGON = "35=A|98=0|108=3600"


async def log_on(venue: FixVenue, number=1, more="", sender="alice", target="RAFTBOOK") -> Client:
    """Sends a Logon with this number, and reads nothing."""
    client = await venue.connect(sender, target)
    client.number = number - 1
    client.send(LOGON + more)
    return client


async def expect(client: Client, *wanted: str) -> None:
    for fields in wanted:
        text = await asyncio.wait_for(client.next(), 10)
        assert has(text, fields), (text, fields)


async def check(client: Client, requests: list[str], *wanted: str) -> None:
    answers = await asyncio.wait_for(client.ask(*requests), 10)
    assert len(answers) == len(wanted), answers
    assert all(map(has, answers, wanted, strict=False)), answers
