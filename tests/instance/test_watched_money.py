"""Through an instance with a key, the money of `watch` equals the venue's reads."""

import asyncio
from contextlib import aclosing

import pytest

from raftbook.client.live.account_state import Money
from tests.support.client.watching import INSTRUMENTS, Dice, assert_money_equals_reads, current
from tests.support.instance.lies import log_time_passes  # noqa: F401 (a fixture)
from tests.support.keyed_venue import ADMIN

pytestmark = pytest.mark.wide


@pytest.fixture
async def admin(venue):
    admin = await venue.client(next(iter(venue.nodes)), ADMIN)
    await admin.add_asset("USD", 4)
    await admin.add_asset("COIN", 6)
    for instrument in INSTRUMENTS:
        assert (await admin.add_instrument(instrument))["status"] == "accepted"
    for account in ("alice", "ben", "carl"):
        for asset in ("USD", "COIN"):
            await admin.deposit(account, asset, 10**9, reference=asset)
    return admin


@pytest.mark.parametrize("seed", [1, *(pytest.param(seed, marks=pytest.mark.long) for seed in range(2, 6))])
async def test_watched_balances_and_positions_match_queries_under_random_trading_and_disconnects(venue, admin, seed):
    dice, earlier, orders, last_trade_id = Dice(seed), [], [], 0
    instance = await venue.instance()
    async with aclosing(instance.client.watch(money=True, wait_s=0.1)) as views:
        for _ in range(150):
            if dice.random() < 0.05:
                for stream in list(instance.auditor.tape_reader._client._connection.http.streams):
                    stream.abort()
            command = dice.command(admin.log_time_now, orders, last_trade_id, earlier)
            is_own = command.get("account") == "amy"
            report = await (instance.client if is_own else admin).submit(
                command | ({"account": "alice"} if is_own else {})
            )
            last_trade_id = max([last_trade_id, *(one["trade_id"] for one in report["events"] if "trade_id" in one)])
            if not is_own:  # Only a report to its own client makes a view wait.
                await asyncio.sleep(1)
            orders = (view := await current(views)).orders
            assert_money_equals_reads(
                view, await admin.balances(account="alice"), await admin.positions(account="alice")
            )
    assert view.positions != []


async def test_deposits_and_settlements_wake_a_watch_but_position_revaluations_do_not(venue, admin):
    async def trade(buyer, price):
        await admin.sell("POWER", 1, price=price, account="ben")
        await admin.buy("POWER", 1, price=price, account=buyer)

    async def wakes(change):
        nonlocal view
        began = asyncio.get_running_loop().time()
        view, _ = await asyncio.gather(anext(views), change)
        return asyncio.get_running_loop().time() - began < 1

    await trade("alice", 1)
    async with aclosing((await venue.instance()).client.watch(money=True, wait_s=3)) as views:
        view = await current(views)
        value = view.positions[0]["value"]
        assert not await wakes(trade("carl", 2))
        assert view.positions[0]["value"] != value
        assert await wakes(admin.deposit("alice", "COIN", 1, reference="more"))
        assert view.balances[0]["balance"] == "1000000001.000000"
        await admin.submit({"op": "set_status", "symbol": "POWER", "status": "closed"})
        assert await wakes(admin.settle("POWER", 3))
        assert (await current(views)).positions == []


@pytest.mark.parametrize("symbol", ["SPOT", "POWER"])
async def test_a_view_is_stale_until_its_balances_and_positions_reflect_a_new_fill(venue, admin, monkeypatch, symbol):
    client = (await venue.instance()).client
    await admin.sell(symbol, 1, price=5, account="ben")
    async with aclosing(client.watch(money=True, wait_s=0.05)) as views:
        await current(views)
        with monkeypatch.context() as patch:
            patch.setattr(Money, "take", lambda *_: None)  # The messages of both channels are lost.
            await client.buy(symbol, 1, price=5)
            assert all([(await anext(views)).is_stale for _ in range(20)])
        view = await current(views)
        assert_money_equals_reads(view, await client.balances(), await client.positions())


async def test_holds_and_lists_work_through_an_instance_and_its_watch_shows_them(venue, admin):
    client, watcher = (await venue.instance("operator", ADMIN)).client, (await venue.instance()).client
    legs = [{"op": "transfer", "account": "ben", "asset": "USD", "amount": 5, "to_account": "alice"}]
    async with aclosing(watcher.watch(money=True, wait_s=0.1)) as views:
        assert (await client.hold("alice", "USD", 9, reference="h"))["hold"]["status"] == "open"
        assert (await client.transfer_list("carl", legs, reference="l"))["status"] == "accepted"
        assert [hold["reference"] for hold in await client.holds(account="alice")] == ["h"]
        for held in ("9.0000", "0.0000"):
            await asyncio.sleep(1)
            balance = (await current(views)).balances[1]
            assert (balance["balance"], balance["held"]) == ("1000000005.0000", held)
            await client.release("alice", reference="h")
    assert [hold["status"] for hold in await client.holds(account="alice", reference="h")] == ["released"]
    assert len(await client.transfers(account="carl", reference="l")) == 1
