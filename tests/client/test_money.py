"""Balances and transfers through the client."""

import asyncio

import pytest

from raftbook.client import RaftbookClient
from tests.client.commands import new
from tests.support.money import MONEY, balances_of

ALICE = ("alice", "USD")


async def fund(client):
    for command in MONEY:
        assert (await client.submit(command))["status"] == "accepted"


async def test_asset_transfer_and_account_methods_update_balances_and_status(client):
    await fund(client)
    assert (await client.add_asset("EUR", 4))["status"] == "accepted"
    assert [asset["asset"] for asset in await client.assets()] == ["COIN", "USD", "EUR"]
    for transfer in (
        client.deposit("alice", "USD", "10", reference="w2"),
        client.withdraw("alice", "USD", "100", reference="w3"),
        client.transfer("alice", "carol", "USD", "1", reference="t1"),
        client.set_credit("alice", "USD", "5"),
        client.set_fees("SPOT", maker_fee="0", taker_fee="0.2"),
        client.set_fees("SPOT", maker_fee="0", taker_fee="0", account="alice"),
        client.cancel_after("alice", 60),
        client.set_account_status("alice", "blocked"),
    ):
        assert (await transfer)["status"] == "accepted"
    assert balances_of(await client.balances(account="alice", asset="USD")) == {ALICE: ("909.00", "0.00")}
    account = await client.account("alice")
    assert (account["status"], account["fees"][0]["taker_fee"]) == ("blocked", "0.0000")


@pytest.mark.usefixtures("without_stamps")
async def test_a_deposit_resent_after_a_lost_response_is_credited_only_once(client, nodes):
    await fund(client)
    nodes.service.stall()
    deposit = asyncio.create_task(client.deposit("alice", "USD", "10", reference="w2"))
    await nodes.service.has_taken(nodes.service.taken + 1)
    nodes.kill_first()
    nodes.service.resume()
    assert (await deposit)["events"][0]["duplicate"]
    assert balances_of(await client.balances(account="alice")) == {ALICE: ("1010.00", "0.00")}


async def test_a_balance_feed_continues_after_its_node_fails(client, nodes):
    await fund(client)
    async with client.own_balances("alice") as balances:
        assert balances_of((await anext(balances))["balances"]) == {ALICE: ("1000.00", "0.00")}
        nodes.kill_first()
        async with RaftbookClient(nodes.second) as other:
            await other.submit(new("a1", symbol="SPOT", price="100.00", quantity="1"))
        assert balances_of((await anext(balances))["balances"]) == {ALICE: ("1000.00", "100.10")}


async def test_cancel_on_disconnect_cancels_only_its_accounts_orders(client, nodes):
    async with client.session(cancel_on_disconnect="alice") as entry:
        await entry.submit(new("a1"))
        await entry.submit(new("b1", account="bob"))
        assert len(await client.orders()) == 2
    async with asyncio.timeout(10):
        while len(left := await client.orders()) > 1:  # noqa: ASYNC110 (no event tells it)
            await asyncio.sleep(0.005)
    assert [order["account"] for order in left] == ["bob"]
