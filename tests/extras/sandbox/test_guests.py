"""The traders as clients of a node that requires keys."""

import asyncio
import json
import subprocess
import sys
import time
from contextlib import asynccontextmanager
from decimal import Decimal

import pytest

import raftbook
from raftbook.client import RaftbookClient
from raftbook.errors import RaftbookError
from raftbook.extras.sandbox.guests import GUARD_S, Guests
from raftbook.security.signing import format_key
from tests.cli.command_line import PROJECT_ROOT, environment
from tests.cli.served_node import served_node
from tests.support.keyed_venue import ADMIN, BOTH, config_with_keys, venue_of

IN_USD = {"quote_asset": "USD", "price_decimals": 2, "quantity_decimals": 0, "taker_fee": "1"}
MARKETS = (
    {"op": "add_asset", "asset": "USD", "decimals": 2},
    {"op": "add_asset", "asset": "X", "decimals": 0},
    {"op": "add_instrument", "symbol": "SPOT", "base_asset": "X", **IN_USD},
    {"op": "add_instrument", "symbol": "RAIN", "floor_price": "0", "cap_price": "1", **IN_USD},
    {"op": "add_instrument", "symbol": "COLD", "floor_price": "-1", "cap_price": "1", **IN_USD},
    {"op": "deposit", "account": "alice", "asset": "USD", "amount": "12", "reference": "1"},
    {"op": "deposit", "account": "alice", "asset": "X", "amount": "4", "reference": "2"},
    {"op": "deposit", "account": "bob", "asset": "USD", "amount": "100", "reference": "1"},
)


class GuestMarket:
    """Alice is a maker with little money, and Bob is the taker."""

    def __init__(self, service, admin, client):
        self.service, self.admin, self.client = service, admin, client
        self.statuses, self.troubles = [], []

    async def guests(self, symbol, price, accounts=("alice", "bob"), quantity=None):
        guests = Guests(self.client, accounts, 1, lambda _, status: self.statuses.append(status), self.troubles.append)
        await guests.join([symbol], price and Decimal(price), quantity and Decimal(quantity))
        return guests

    async def prices(self, symbol):
        book = await self.admin.book(symbol)
        return [[price for price, _ in book[side]] for side in ("bids", "asks")]


@asynccontextmanager
async def open_venue():
    node = await venue_of(config_with_keys())
    async with (
        RaftbookClient("http://localhost", api_key=format_key(ADMIN), transport=node.transport) as admin,
        RaftbookClient("http://localhost", api_key=format_key(BOTH), transport=node.transport) as client,
    ):
        assert {report["status"] for report in await admin.submit_many(MARKETS)} == {"accepted"}
        yield GuestMarket(node.service, admin, client)


async def test_traders_quote_in_each_kind_of_market_as_far_as_their_funds_allow():
    async with open_venue() as venue:
        for symbol, price, bids, asks in (
            ("ACME", "100", ("99.99", 10), ("100.01", 10)),
            ("SPOT", "2", ("1.99", 6), ("2.01", 4)),
            ("RAIN", "0.97", ("0.96", 10), ("0.98", 2)),
            ("COLD", "-0.95", ("-0.96", 4), ("-0.94", 6)),
        ):
            alone = await venue.guests(symbol, price, ["alice"])
            await alone.step()
            assert [(side[0], len(side)) for side in await venue.prices(symbol)] == [bids, asks]
            both = await venue.guests(symbol, price)
            for _ in range(2):
                await both.step()
            assert {trade["taker_account"] for trade in await venue.admin.trades(symbol)} == {"bob"}
            await both.leave()
            assert await venue.admin.orders() == []
            assert "cancel_at" not in await venue.admin.account("alice")
        assert "alice has too little X for some orders in SPOT" in venue.troubles
        assert [one for one in venue.troubles if "too little" not in one] == []


async def test_traders_react_to_status_changes_and_user_orders_and_their_stale_quotes_are_canceled():
    async with open_venue() as venue:
        guests = await venue.guests("ACME", "100", ["alice"])
        for status in ("closed", "halted", "auction"):
            assert await venue.admin.orders() == []
            await venue.admin.set_status("ACME", status)
            await guests.step()
        assert len(await venue.admin.orders()) == 20
        await venue.admin.set_status("ACME", "trading")
        await venue.admin.buy("ACME", 100_000, price="100.10", account="carol", time_in_force="ioc")
        await guests.step()
        assert Decimal((await venue.prices("ACME"))[0][0]) >= Decimal("100.02")

        venue.service.pass_time((GUARD_S + 1) * 10**9)
        for client in (venue.admin, venue.client):
            await client.cancel_all("bob")  # An entry has the new time, and the client learns it.
        assert await venue.admin.orders() == []
        await venue.admin.set_status("ACME", "ended")
        await asyncio.wait_for(guests.run(), 60)
        assert venue.statuses == ["closed", "halted", "auction", "trading", "ended"]

        for arguments, words in (
            (("ACME", "1"), "ACME has ended"),
            (("RAIM", "1"), "did you mean RAIN"),
            (("RAIN", None), "RAIN has no trade yet"),
            (("RAIN", "1"), "a multiple of 0.01 from 0.01 to 0.99"),
            (("SPOT", "1.005"), "a multiple of 0.01 from 0.01 on"),
            (("SPOT", "1", ["alice"], "0.5"), "quantity: give one from 1"),
            (("SPOT", "1", ["carol"]), "is for alice, bob, not for carol"),
        ):
            with pytest.raises(RaftbookError, match=words):
                await venue.guests(*arguments)
        await venue.admin.withdraw("bob", "USD", 100, reference="2")
        with pytest.raises(RaftbookError, match="bob has no USD to trade RAIN"):
            await venue.guests("RAIN", "0.5")


async def test_a_users_order_moves_the_price_in_proportion_to_its_quantity():
    async def best_ask_after(quantity):
        async with open_venue() as venue:
            guests = await venue.guests("ACME", "100", ["alice"], quantity="1000")
            await guests.step()
            for _ in range(4):
                if quantity:
                    await venue.admin.buy("ACME", quantity, price="101", account="carol", time_in_force="ioc")
                await guests.step()
            return Decimal((await venue.prices("ACME"))[1][0])

    alone, tiny, some, twice = [await best_ask_after(quantity) for quantity in (0, 1, 1_000, 2_000)]
    assert (tiny - alone, some - alone, twice - alone) == (0, Decimal("0.02"), Decimal("0.04"))


async def test_traders_quote_a_prediction_market_within_its_position_limit():
    async with open_venue() as venue:
        await venue.admin.add_question("Q", ["A", "B"], title="Which?", quote_asset="USD", max_position=5)
        guests = await venue.guests("Q-A", "0.5", quantity="20")
        for _ in range(4):
            await guests.step()
        assert await venue.admin.trades("Q-A")
        assert all(await venue.prices("Q-A"))
        assert venue.troubles == []


@pytest.mark.campaign
@pytest.mark.parametrize(("way_out", "takers_money"), [("rests", 10**4), ("rests", 10**6), ("takes", 10**4)])
async def test_a_user_cannot_profit_from_a_round_trip_against_the_traders(way_out, takers_money):
    async with open_venue() as venue:
        admin = venue.admin
        await admin.set_fees("RAIN", maker_fee=0, taker_fee=0)
        for account, amount in (("alice", 10**4), ("bob", takers_money), ("eve", 10**5)):
            await admin.deposit(account, "USD", amount, reference="more")
        guests = await venue.guests("RAIN", "0.3")

        async def step():
            await guests.step()
            return sum(int(one["quantity"]) for one in await admin.positions(account="eve"))

        for _ in range(25):
            await step()
            await admin.buy("RAIN", 400, account="eve")
        if way_out == "rests":
            await admin.sell("RAIN", await step(), price=(await venue.prices("RAIN"))[0][0], account="eve")
            for _ in range(25):
                await step()
            await admin.cancel_all("eve")
        for _ in range(40):
            if held := await step():
                await admin.sell("RAIN", min(held, 400), account="eve")
        assert not held
        assert Decimal((await admin.balances(account="eve"))[0]["balance"]) < 10**5


@pytest.mark.system
def test_the_traders_command_cancels_its_quotes_on_sigterm():
    with served_node() as url, raftbook.connect(url) as client:
        command = [sys.executable, "-m", "cli", "traders", "ACME", "--price", "100", "--url", url]
        with subprocess.Popen(command, cwd=PROJECT_ROOT, env=environment(), stdout=subprocess.PIPE) as process:
            try:
                assert json.loads(process.stdout.readline()) == {"symbol": "ACME", "status": "trading"}
                while not client.trades("ACME"):
                    assert process.poll() is None
                    time.sleep(0.05)
            finally:
                process.terminate()
        assert process.returncode == 143
        assert client.orders() == []
