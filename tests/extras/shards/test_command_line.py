"""The command line at a gateway, which has no nodes of its own."""

import asyncio

import pytest
from textual.widgets import DataTable, Static

from cli.commands.operating.verify import advice_after
from cli.common.diagnosis import advice, why_no_quorum
from cli.common.dry_run import DryRun, in_words
from cli.common.market_view import view_for
from cli.display.errors import WrongUsageError
from cli.extras.top.app import TopApp
from cli.extras.top.source import Source
from raftbook.formats.json import command_from_fields
from tests.support.sample_orders import order, sell


@pytest.mark.real_loop
async def test_top_shows_the_markets_of_all_shards(client):
    top = TopApp(Source(client), interval_s=0.02)
    async with top.run_test(size=(150, 50)) as pilot:
        async with asyncio.timeout(20):
            while top.query_one("#markets", DataTable).row_count < 3:
                await pilot.pause(0.01)
        assert "2 shards" in str(top.query_one("#head", Static).render())


@pytest.mark.real_loop
async def test_an_unreachable_shard_is_named_as_the_cause_of_a_missing_quorum(market, client):
    assert await why_no_quorum(client) is None
    market.links["south"].is_cut = True
    assert (await why_no_quorum(client) or "").startswith("south: no node of south answers")
    *_, sentence = advice(await client.cluster(), {})
    assert sentence.startswith("south: no node of south answers")
    assert [(need["shard"], need["reason"]) for need in await client.needs()] == [("south", "unchecked")]


async def test_a_dry_run_works_only_for_the_orders_of_one_shard(client):
    await client.submit_many([{"op": "new", **sell(symbol=symbol)} for symbol in ("ACME", "BETA")])
    acme, beta = (command_from_fields("new", order(symbol=symbol)) for symbol in ("ACME", "BETA"))
    assert in_words(DryRun(await view_for(client, [beta]), 0).try_out(beta)).startswith("would trade")
    with pytest.raises(WrongUsageError, match="give --url of a node"):
        await view_for(client, [acme, beta])


@pytest.mark.real_loop
async def test_verify_at_a_gateway_says_to_run_it_at_a_node(client):
    assert advice_after(await client.verify()) == [
        "a gateway has no nodes to compare; run this at a node of each shard"
    ]
