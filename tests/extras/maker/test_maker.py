"""The maker with a trader's key, at a real node in virtual time. Its account is alice."""

import asyncio
from contextlib import asynccontextmanager, suppress
from decimal import Decimal
from itertools import pairwise
from random import Random

import pytest

from raftbook.client import RaftbookClient
from raftbook.client.policy.nodes import unreachable
from raftbook.client.transport import authentication
from raftbook.errors import OutcomeUnknownError, ProblemError, RaftbookError
from raftbook.extras.maker.lease import GUARD_S, LEASE_S
from raftbook.extras.maker.maker import Maker
from raftbook.security.signing import format_key
from raftbook.vocabulary.commands import RaiseLevel
from tests.support.keyed_venue import ADMIN, ALICE, config_with_keys, venue_of
from tests.support.server import serve

FUNDS = 10_000
RAIN = {"symbol": "RAIN", "floor_price": 0, "cap_price": 1, "price_decimals": 2, "quantity_decimals": 0}
TEMP = {"symbol": "TEMP", "floor_price": -30, "cap_price": 50, "price_decimals": 1, "quantity_decimals": 2}
TEMP |= {"tick_size": "0.5", "lot_size": "0.02"}
ANSWERS = ["Q-A", "Q-B", "Q-C"]


@pytest.fixture(autouse=True)
def virtual_clock_of_clients(monkeypatch):
    monkeypatch.setattr(authentication, "steady_ns", lambda: round(asyncio.get_running_loop().time() * 10**9))


@asynccontextmanager
async def running_clock(node):
    """Log time follows the loop, so that leases expire."""

    async def tick():
        while True:
            await asyncio.sleep(0.25)
            node.pass_time(250_000_000)

    ticking = asyncio.create_task(tick())
    try:
        yield
    finally:
        ticking.cancel()


class DelayingClient(RaftbookClient):
    """`between` runs before each order or cancel. With `delays_orders`, a batch stays in `delayed`."""

    between = None
    delays_orders = False
    delayed = ()
    is_over_rate = False
    executed_at = 0
    history_from = 0

    async def settlements(self, **options):
        """Answers as a node does whose history begins at `history_from`."""
        found = await super().settlements(**options)
        found[:] = [one for one in found if one["log_index"] >= self.history_from]
        found.complete_from = self.history_from
        return found

    async def positions(self, **options):
        """Every second read meets the rate limit. That of the node runs in real time."""
        assert options["at_least"] >= self.executed_at  # Otherwise a node that lags could answer.
        self.is_over_rate = not self.is_over_rate
        if self.is_over_rate:
            raise ProblemError(429, "rate_limited", "too many requests", retry_after_s=0.001)
        return await super().positions(**options)

    async def submit_many(self, commands, **options):
        if self.delays_orders and commands and commands[0]["op"] == "new":
            self.delays_orders, self.delayed = False, commands
            raise OutcomeUnknownError("no answer")
        if (between := self.between) is None:
            return await super().submit_many(commands, **options)
        reports = []
        for command in commands:
            await between(command)
            reports += await super().submit_many([command], **options)
            self.executed_at = reports[-1]["log_index"]
        return reports


class MakersMarket:
    def __init__(self, node, admin, network):
        self.node = node
        self.admin, self.network, self.told, self.prices = admin, network, [], {}

    def maker(self, *names, subsidy=100):
        return Maker(self.network, "alice", names, Decimal(subsidy), self.prices.__setitem__, self.told.append)

    async def started(self, *names, **options):
        maker = self.maker(*names, **options)
        await maker.check()
        await maker.step()
        return maker

    async def top(self, symbol):
        book = await self.admin.book(symbol, depth=1)
        return [price for side in ("bids", "asks") for price, _ in book[side]]

    async def take(self, symbol, quantity):
        return await (self.admin.buy if quantity > 0 else self.admin.sell)(symbol, abs(quantity), account="eve")

    async def profit(self):
        return Decimal((await self.admin.balances(account="alice"))[0]["balance"]) - FUNDS

    async def orders(self):
        return await self.admin.orders(account="alice")

    def said(self, words):
        return sum(words in sentence for sentence in self.told)


@asynccontextmanager
async def open_venue(fees=None, funds=FUNDS, level=None):
    node, terms = await venue_of(config_with_keys(), is_upgraded=level is None), {"quote_asset": "USD", **(fees or {})}
    if level is not None:
        await node.submit(RaiseLevel(level))
    async with (
        running_clock(node.service),
        serve(node.app) as url,
        RaftbookClient(url, api_key=format_key(ADMIN)) as admin,
        DelayingClient(url, api_key=format_key(ALICE)) as network,
    ):
        await admin.add_asset("USD", 2)
        await admin.deposit("alice", "USD", funds, reference="1")
        await admin.deposit("eve", "USD", 10**8, reference="1")
        await admin.add_instrument(RAIN | terms)
        await admin.add_instrument(TEMP | terms)
        await admin.add_question("Q", ["A", "B", "C"], title="Which?", **terms)
        yield MakersMarket(node.service, admin, network)


async def test_the_maker_waits_while_the_node_refuses_new_orders_and_then_quotes():
    async with open_venue() as venue:
        maker = venue.maker("RAIN")
        await maker.check()
        venue.node.fill_disk(free_bytes=300 << 20)
        running = asyncio.create_task(maker.run())
        await asyncio.sleep(LEASE_S)
        assert venue.said("its disk is nearly full")
        venue.node.fill_disk(free_bytes=1 << 30)
        await asyncio.sleep(3 * LEASE_S)
        assert await venue.orders()
        running.cancel()
        await asyncio.wait([running])


@pytest.mark.parametrize("is_refused", [False, True])
async def test_the_maker_backs_off_in_an_outage_unless_a_quick_retry_could_keep_its_quotes_alive(
    monkeypatch, is_refused
):
    error = unreachable({"http://n1": "refused"}) if is_refused else ProblemError(503, "no_quorum", "no majority")
    clock, steps, feeds = asyncio.get_running_loop().time, [], []

    def failing(times):
        def fail(*_, **__):
            times.append(clock() - began)
            raise error

        return fail

    async with open_venue() as venue:
        maker, began = await venue.started("RAIN"), clock()
        with monkeypatch.context() as patch:
            patch.setattr(DelayingClient, "log_time_now", property(lambda _: venue.admin.log_time_now))
            patch.setattr(maker, "step", failing(steps))
            patch.setattr(venue.network, "own_positions", failing(feeds))
            running = asyncio.create_task(maker.run())
            for _ in range(90):
                await asyncio.sleep(1)
                await venue.admin.log_time()
        pauses = [(at, round(later - at, 3)) for at, later in pairwise(steps)]
        assert max(pause for at, pause in pauses if is_refused or at < GUARD_S - 2) == 1.2
        assert max(pause for _, pause in pauses) <= 2.2
        assert len(feeds) >= 90 if is_refused else len(feeds) <= 26
        assert is_refused or sum(at > 40 for at in steps) <= 36  # Without a back-off, they are 42.
        await asyncio.sleep(3 * LEASE_S)
        assert await venue.orders()
        running.cancel()
        await asyncio.wait([running])


class KilledError(Exception):
    pass


@pytest.mark.parametrize("seed", [pytest.param(one, marks=pytest.mark.long if one else ()) for one in range(12)])
async def test_the_loss_stays_within_the_subsidy_despite_random_trades_and_kills(seed):
    random, name = Random(seed), ("Q", "RAIN", "TEMP")[seed % 3]
    symbols = ANSWERS if name == "Q" else [name]
    floor, tick, ticks, lot = (
        (-30, Decimal("0.5"), 160, Decimal("0.02")) if name == "TEMP" else (0, Decimal("0.01"), 100, 1)
    )
    async with open_venue({"maker_fee": 5, "taker_fee": 9} if seed % 2 else None) as venue:
        admin, maker = venue.admin, await venue.started(name)

        async def trade():
            price, quantity = floor + tick * random.randrange(1, ticks), lot * random.randrange(1, 150)
            await random.choice([admin.buy, admin.sell])(random.choice(symbols), quantity, price=price, account="eve")

        async def between(command):
            if random.random() < (0.1 if command["op"] == "new" else 0.8):
                await trade()
            if random.random() < 0.01:
                raise KilledError

        venue.network.between = between
        for _ in range(12 if seed else 3):
            await trade()
            try:
                await maker.step()
            except KilledError:
                maker = venue.maker(name)
        venue.network.between = None
        await admin.cancel_all("eve")
        for _ in range(20):
            await maker.step()
            if not (held := [one for one in await admin.positions(account="eve") if Decimal(one["quantity"])]):
                break
            for one in held:
                await venue.take(one["symbol"], -Decimal(one["quantity"]))
        assert not held
        assert (gain := await venue.profit()) >= 0
        for _ in range(2):  # Eve knows the result.
            for symbol in symbols:
                await venue.take(symbol, 9999 if symbol == symbols[0] else -9999)
            await maker.step()
        await admin.set_status(symbols[0], "halted")
        await (admin.settle_question("Q", winner="A") if name == "Q" else admin.settle(name, floor + tick * ticks))
        assert -100 <= await venue.profit() - gain < -60
        assert not venue.said("after a correction")


async def test_the_maker_requotes_after_trades_and_counts_a_fill_that_races_with_its_cancel():
    async with open_venue() as venue:
        maker = await venue.started("Q", "RAIN")
        assert [await venue.top("RAIN"), await venue.top("Q-B")] == [["0.49", "0.51"], ["0.32", "0.34"]]

        async def before_the_cancel(command):
            if (command["op"], command.get("symbol")) == ("cancel_all", "Q-A"):
                await venue.take("Q-A", 50)

        await venue.take("Q-A", 50)
        venue.network.between = before_the_cancel
        await maker.step()
        assert venue.prices["Q"] == {"Q-A": "0.62", "Q-B": "0.19", "Q-C": "0.19"}
        orders, log_index = await venue.orders(), venue.admin.log_index
        for _ in range(3):
            await asyncio.sleep(5)
            await maker.step()
        assert await venue.orders() == orders
        assert venue.admin.log_index == log_index + 3  # Its signs of life.
        await venue.admin.clear_book("RAIN")
        await maker.step()
        assert await venue.top("RAIN") == ["0.49", "0.51"]


@pytest.mark.parametrize("is_killed", [False, True])
async def test_delayed_orders_expire_instead_of_duplicating_newer_quotes(is_killed):
    async with open_venue() as venue:
        maker, venue.network.delays_orders = venue.maker("RAIN"), True
        with pytest.raises(OutcomeUnknownError):
            await maker.step()
        maker = venue.maker("RAIN") if is_killed else maker
        for _ in range(LEASE_S):
            await maker.step()
            if venue.prices:
                break
            await asyncio.sleep(2)
        assert {one.get("reason") for one in await venue.admin.submit_many(venue.network.delayed)} == {
            "submission_expired"
        }
        assert len(await venue.orders()) == 24


@pytest.mark.parametrize("later_s", [0, 3])
async def test_one_of_two_makers_on_the_same_account_exits_without_placing_an_order(later_s):
    async with open_venue() as venue:
        makers = [venue.maker("RAIN"), venue.maker("RAIN")]
        for maker in makers:
            await maker.check()
        first = asyncio.create_task(makers[0].run())
        await asyncio.sleep(later_s)
        both = [first, asyncio.create_task(makers[1].run())]
        (ended,), (running,) = await asyncio.wait(both, timeout=40, return_when=asyncio.FIRST_COMPLETED)
        assert ended.exception().code == "account_in_use"
        assert [one["status"] for one in await venue.admin.orders(status="all")] == ["open"] * 24
        for price in ("0.53", "0.57", "0.60"):  # A fill wakes it.
            await venue.take("RAIN", 20)
            await asyncio.sleep(0.3)
            assert venue.prices["RAIN"] == {"RAIN": price}
        running.cancel()
        with suppress(asyncio.CancelledError):
            await running
        assert await venue.orders() == []
        assert "cancel_at" not in await venue.admin.account("alice")


@pytest.mark.parametrize("result", [{"winner": "B"}, {"void": True}])
async def test_the_maker_handles_halts_auctions_and_a_ruled_out_answer(result):
    async with open_venue() as venue:
        admin, maker = venue.admin, await venue.started("Q")
        await venue.take("Q-A", -100)
        await admin.set_status("Q-A", "closed")
        await maker.step()
        assert (await venue.top("Q-B"), venue.said("takes no cancels")) == ([], 1)
        await admin.set_status("Q-A", "halted")
        await admin.set_status("Q-C", "auction")
        await maker.step()
        assert venue.prices["Q"] == {"Q-B": "0.45", "Q-C": "0.45"}
        await admin.settle("Q-A", 0)
        await venue.started("Q", subsidy=15)  # It has lost more than that in A.
        assert (await venue.orders(), venue.said("the maker stops")) == ([], 1)
        assert venue.said("start a second maker") == 1
        await venue.started("Q")
        assert venue.prices["Q"] == {"Q-B": "0.50", "Q-C": "0.50"}
        await venue.take("Q-B", 9999)
        await admin.settle_question("Q", **result)
        assert await venue.profit() >= -100


@pytest.mark.parametrize("subsidy", [100, 75])
async def test_the_maker_quotes_less_after_a_trade_bust_or_a_lower_subsidy(subsidy):
    async with open_venue() as venue:
        admin, maker = venue.admin, await venue.started("RAIN")
        await venue.take("RAIN", 200)
        if subsidy == 100:
            dearest = (await admin.trades("RAIN"))[-3:]
            await maker.step()
            await venue.take("RAIN", -200)
            for trade in dearest:
                await admin.correct_trade(trade["trade_id"], explanation="A mistake.")
        maker = await venue.started("RAIN", subsidy=subsidy)
        assert venue.said("quotes less") == 1
        await venue.take("RAIN", 9999)
        await admin.set_status("RAIN", "halted")
        await admin.settle("RAIN", 1)
        assert await venue.profit() >= -subsidy


async def test_the_maker_prices_a_ruled_out_answer_without_the_history_and_a_refund_clears_its_loss():
    async with open_venue() as venue:
        admin, maker = venue.admin, await venue.started("Q")
        venue.network.settlements = None
        await venue.take("Q-A", -100)
        await admin.set_status("Q-A", "halted")
        await admin.settle("Q-A", 0)
        await maker.step()
        assert venue.prices["Q"] == {"Q-B": "0.50", "Q-C": "0.50"}
        (final,) = await admin.positions(account="alice", symbol="Q-A", ruled_out=True)
        assert Decimal(final["profit"]) == await venue.profit() < 0
        with pytest.raises(ProblemError) as refused:
            await admin.positions(account="alice", symbol="Q-Z", ruled_out=True)
        assert refused.value.code == "unknown_symbol"
        await venue.take("Q-B", 50)
        await admin.refund_question("Q")
        await maker.step()
        assert (await venue.profit(), venue.said("Q has ended")) == (0, 1)


@pytest.mark.parametrize(
    ("loser", "history_from", "stop"),
    [("alice", 0, "can lose the subsidy"), ("alice", 10**6, "history lacks"), ("bob", 1, None)],
)
async def test_below_level_8_the_maker_reads_the_payout_of_a_ruled_out_answer_from_the_history(
    loser, history_from, stop
):
    async with open_venue(level=7) as venue:
        admin, venue.network.history_from = venue.admin, history_from
        await admin.deposit("bob", "USD", FUNDS, reference="1")
        await admin.buy("Q-A", 300, price="0.50", account=loser)
        await venue.take("Q-A", -300)
        await admin.set_status("Q-A", "halted")
        await admin.settle("Q-A", 0)
        assert await admin.positions(account="alice", symbol="Q-A", ruled_out=True) == []
        await venue.started("Q")
        assert bool(await venue.orders()) == (stop is None)
        assert stop is None or venue.said(stop) == 1


async def test_the_maker_starts_even_if_some_of_its_markets_have_ended():
    async with open_venue() as venue:
        await venue.admin.settle_question("Q", winner="A")
        await venue.admin.set_status("TEMP", "ended")
        for typo in ("SNOW", "ACME"):
            with pytest.raises(RaftbookError, match=f"{typo} is no open question"):
                await venue.started("RAIN", typo)
        await venue.started("Q", "RAIN", "TEMP")
        assert ([*venue.prices], venue.said("has ended")) == (["RAIN"], 2)


async def test_a_maker_of_all_markets_says_that_it_waits_if_none_is_open():
    async with open_venue() as venue:
        await venue.maker().check()
        assert not venue.said("no question or contract is open")
        await venue.admin.settle_question("Q", winner="A")
        for symbol in ("RAIN", "TEMP"):
            await venue.admin.set_status(symbol, "ended")
        await venue.started()
        assert venue.said("no question or contract is open") == 1


async def test_the_maker_stays_within_account_and_instrument_limits():
    async with open_venue() as venue:
        await venue.admin.set_account_limits("alice", max_open_orders=50)
        await venue.admin.set_limits("RAIN", max_position=60, min_quantity=8, max_quantity=40, min_notional=4)
        await venue.admin.set_limits("TEMP", max_open_orders=4, max_notional=30)
        maker = await venue.started()
        assert len({(one["symbol"], one["side"]) for one in await venue.orders()}) == 10
        for _ in range(3):
            await venue.take("RAIN", 20)
            await maker.step()
        assert (venue.said("refused"), venue.said("cannot sell RAIN")) == (0, 1)
        maker = await venue.started("TEMP")
        await maker.step()
        assert {one["symbol"] for one in await venue.orders()} == {"TEMP"}


async def test_an_underfunded_question_waits_while_other_markets_are_quoted():
    async with open_venue(funds=250) as venue:
        for name, words in (("Q", "deposit 405.00 USD"), ("Q-A", "name its question, Q"), ("ACME", "no open question")):
            with pytest.raises(RaftbookError, match=words):
                await venue.started(name)
        maker = await venue.started()
        await venue.admin.add_question("NEW", title="Yes or no?", quote_asset="USD")
        for _ in range(2):
            await maker.step()
        assert ([*venue.prices], venue.said("too little money")) == (["RAIN", "TEMP"], 2)
        await venue.admin.deposit("alice", "USD", 1000, reference="2")
        await maker.step()
        assert [*venue.prices] == ["RAIN", "TEMP", "NEW", "Q"]
