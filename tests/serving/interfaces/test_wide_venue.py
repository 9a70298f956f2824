"""In a venue with many markets and accounts, one user's reads cost no more, and an operator's run in short steps."""

import asyncio
import random
from collections import Counter, defaultdict
from fractions import Fraction
from itertools import count, pairwise
from math import floor

import pytest
from prometheus_client.parser import text_string_to_metric_families

from raftbook.cluster.node.timers import Timers
from raftbook.engine.markets.archive import priced_trades
from raftbook.formats.json import command_from_fields, decimal_text
from raftbook.queries.worth import median_price
from raftbook.records.feed.channels import AccountPositions
from raftbook.serving.api.http import deposits, metrics
from raftbook.serving.api.http.accounts import SLICE_ACCOUNTS
from raftbook.serving.api.venue import holdings
from raftbook.serving.server.formats import slices
from raftbook.vocabulary.codes import ENDED
from tests.support.keyed_venue import venue_of
from tests.support.memory_node import make_config
from tests.support.money import take_back
from tests.support.serving.reads import counted

ASSETS = ("USD", "EUR", "A", "B", "C", "D")
NAMES = ("ann", "ben", "cy")


class Shop:
    """A node in memory. It notes the net deposits that it has made."""

    def __init__(self, venue):
        self.service, self.http, self._numbers = venue.service, venue.unchecked_client(None), count()
        self.net_deposits = defaultdict(Counter)

    @property
    def exchange(self):
        return self.service.state.exchange

    def run(self, op, **fields):
        self.service.execute(command_from_fields(op, fields))

    def add_market(self, symbol, base, quote):
        self.run("add_instrument", symbol=symbol, base_asset=base, quote_asset=quote, **self.units)

    units = {"price_decimals": 1, "quantity_decimals": 0}  # noqa: RUF012

    def move(self, op, account, asset, amount, reference=None, **to):
        before, reference = self.exchange.references.last_move, reference or f"r{next(self._numbers)}"
        self.run(op, account=account, asset=asset, amount=str(amount), reference=reference, **to)
        if self.exchange.references.last_move is not before:
            self.net_deposits[account][asset] += amount if op == "deposit" else -amount
            for other in to.values():
                self.net_deposits[other][asset] += amount

    def trade(self, symbol, buyer, seller, price, quantity=1):
        for account, side in ((seller, "sell"), (buyer, "buy")):
            terms = {"symbol": symbol, "quantity": str(quantity), "price": str(price), "self_trade_prevention": "none"}
            self.run("new", account=account, side=side, client_order_id=f"o{next(self._numbers)}", **terms)

    async def get(self, path):
        answer = await self.http.get(path)
        assert answer.status_code == 200, answer.text
        return answer.json()


async def shop_of(*assets, **limits):
    shop = Shop(await venue_of(make_config(**limits)))
    for asset in assets:
        shop.run("add_asset", asset=asset, decimals=2)
    return shop


def naive_prices(shop, asset):
    """Returns the price of each asset and the market that gave it, without a cache."""
    state, rates = shop.service.state, []
    for book in sorted(shop.exchange.books.values(), key=lambda book: (book.phase == ENDED, book.place)):
        base, quote, median = book.instrument.base_asset, book.instrument.quote_asset, median_price(state, book.symbol)
        if base and median:
            rates += [
                (quote, base, Fraction(median, 10), book.symbol),
                (base, quote, Fraction(10, median), book.symbol),
            ]
    prices, markets, reached = {asset: Fraction(1)}, {}, [asset]
    for known in reached:
        for one, other, rate, symbol in rates:
            if one == known and other not in prices:
                prices[other], markets[other] = prices[known] * rate, symbol
                reached.append(other)
    return prices, markets


def naive_figures(shop, account, prices):
    """Returns the value, the profit and the unpriced assets."""
    held = Counter({one.asset: Fraction(one.balance.mantissa, 100) for one in shop.exchange.balances(account)})
    gained = Counter(held)
    gained.subtract(shop.net_deposits[account])
    value, profit = (
        decimal_text(
            floor(100 * sum(amount * prices.get(asset, 0) for asset, amount in one.items()) + Fraction(1, 2)), 2
        )
        for one in (held, gained)
    )
    is_known = all(asset in prices for asset, amount in gained.items() if amount)
    return value, profit if is_known else None, sorted(one for one in held if held[one] and one not in prices)


def change_something(shop, rng):
    """Few assets, prices and quantities make ties between routes, medians and accounts."""
    books, name, roll = list(shop.exchange.books.values()), rng.choice(NAMES), rng.random()
    book = rng.choice(books) if books else None
    if book is None or roll < 0.1:
        shop.add_market(f"M{len(books)}", *rng.sample(ASSETS, 2))
    elif roll < 0.45:
        shop.trade(book.symbol, name, rng.choice(NAMES), rng.choice(["0.3", 2, 7]), rng.randint(1, 2))
    elif roll < 0.7:
        for trade_id, _, _ in priced_trades(shop.exchange, book)[-2:]:
            take_back(shop.service, trade_id)
    elif roll < 0.75:
        shop.run("set_status", symbol=book.symbol, status="ended")
    elif roll < 0.98:
        op, amount = rng.choice(["deposit", "withdraw", "transfer"]), rng.choice([1, 5, 10**6])
        to = {"to_account": "dee"} if op == "transfer" else {}
        shop.move(op, name, rng.choice(ASSETS), amount if op == "withdraw" else 1, rng.choice([None, "again"]), **to)
    else:
        shop.service.restore_from_itself()


async def random_shop(rng):
    shop = await shop_of(*ASSETS, feed_events_kept=rng.choice([8, 65_536]))
    for name in NAMES:
        for asset in ASSETS:
            shop.move("deposit", name, asset, 1000)
    shop.move("deposit", "dee", "D", 3)
    return shop


@pytest.mark.parametrize("seed", range(10))
async def test_values_and_rankings_equal_a_naive_computation_through_busts_ends_and_snapshots(seed, monkeypatch):
    monkeypatch.setattr(deposits, "LARGEST_COPY", 2 + seed)
    rng = random.Random(seed)
    shop = await random_shop(rng)
    for _ in range(80):
        for _ in range(rng.choice([1, 1, 1, 6])):
            change_something(shop, rng)
        asset, account = rng.choice(["USD", "USD", "A"]), rng.choice([*NAMES, "dee", "dee"])
        prices, markets = naive_prices(shop, asset)
        own = await shop.get(f"/v1/accounts/{account}/value?asset={asset}")
        assert (own["value"], own["profit"], own["unpriced"]) == naive_figures(shop, account, prices)
        if rng.random() < 0.4:
            ranking = await shop.get(f"/v1/ranking?asset={asset}")
            rows = {name: naive_figures(shop, name, prices) for name in (*NAMES, "dee")}
            by_profit = all(profit is not None for _, profit, _ in rows.values())
            scores = {name: Fraction(row[by_profit]) for name, row in rows.items()}
            assert [tuple(one.values()) for one in ranking["accounts"]] == [
                (1 + sum(other > scores[name] for other in scores.values()), name, *rows[name])
                for name in sorted(rows, key=lambda name: (-scores[name], name))
            ]
            assert list(ranking["prices_from"].items()) == list(markets.items())


async def wide_shop(items, accounts=0):
    shop = await shop_of("USD", *(f"I{n}" for n in range(items)))
    shop.move("deposit", "ben", "USD", 10**6)
    for n in range(items):
        shop.add_market(f"I{n}", f"I{n}", "USD")
        shop.move("deposit", f"seller{n}", f"I{n}", 9)
        shop.trade(f"I{n}", "ben", f"seller{n}", 5)
    for n in range(accounts):
        shop.move("deposit", f"u{n}", "USD", 1 + n * 7 % 100)
    return shop


@pytest.mark.interpreted
async def test_one_users_reads_take_the_same_work_among_ten_times_as_many_markets(monkeypatch):
    monkeypatch.setattr(Timers, "_on_timer", lambda *_: None)
    works = {}
    for items in (10, 100):
        shop, value = await wide_shop(items), "/v1/accounts/seller1/value?asset=USD"
        await shop.get(value)
        shop.trade("I1", "ben", "seller1", 7, 2)
        shop.trade("I2", "ben", "seller2", 7)
        shop.move("deposit", "ben", "USD", 1)
        with counted(works, items):
            assert (await shop.get(value))["profit"] == "-2.00"
            await shop.get("/v1/questions")
            await shop.get("/v1/positions?account=seller1")
            AccountPositions("seller1").snapshot(shop.service.feed)
        assert AccountPositions("seller1").size(shop.service.feed) == 0
    assert works[100].node_lines <= works[10].node_lines + 20
    assert works[100].history_lines == 0


@pytest.mark.interpreted
@pytest.mark.parametrize(
    ("path", "size", "most_lines"), [("/v1/ranking?asset=USD", (1, 1_500), 12_000), ("/v1/money", (500, 0), 9_000)]
)
async def test_an_operators_read_runs_in_short_steps(path, size, most_lines, monkeypatch):
    monkeypatch.setattr(Timers, "_on_timer", lambda *_: None)
    monkeypatch.setattr(deposits, "_PART_BYTES", 2_000)
    monkeypatch.setattr(slices, "SLICE_BYTES", 10_000)
    monkeypatch.setattr(holdings, "SLICE_NAMES", 100)
    shop, marks = await wide_shop(*size), []
    with counted({}, "") as work:
        reading = asyncio.create_task(shop.http.get(path))
        while not reading.done():
            marks.append(work.node_lines)
            await asyncio.sleep(0)
    assert reading.result().status_code == 200
    assert max(later - earlier for earlier, later in pairwise([*marks, work.node_lines])) < most_lines


async def test_a_ranking_has_the_prices_of_its_log_index_while_trades_go_on():
    shop, by_index = await wide_shop(5, 3 * SLICE_ACCOUNTS), {}
    shop.move("deposit", "seller0", "I0", 10**6)
    reading = asyncio.create_task(shop.http.get("/v1/ranking?asset=USD"))
    for price in count(1):
        by_index[shop.service.state.index] = naive_figures(shop, "seller0", naive_prices(shop, "USD")[0])
        await asyncio.sleep(0)
        if reading.done():
            break
        shop.trade("I0", "ben", "seller0", price, price)
    answer = reading.result()
    (row,) = [one for one in answer.json()["accounts"] if one["account"] == "seller0"]
    assert (row["value"], row["profit"], []) == by_index[int(answer.headers["raftbook-log-index"])]


async def test_a_long_metric_is_written_in_parts_under_one_heading(monkeypatch):
    monkeypatch.setattr(metrics, "PART", 2)
    shop = await wide_shop(5)
    text = (await shop.http.get("/metrics")).text
    (deposited,) = [one for one in text_string_to_metric_families(text) if one.name == "raftbook_deposited"]
    assert [one.value for one in deposited.samples] == [10**6, *[9] * 5]
    assert text.count("# TYPE raftbook_deposited ") == 1


async def test_a_market_that_gets_its_assets_after_it_has_traded_prices_them_at_once():
    shop, value = await shop_of("USD", "A"), "/v1/accounts/ann/value?asset=USD"
    shop.run("add_instrument", symbol="M", **shop.units)
    shop.trade("M", "ann", "ben", 7)
    shop.move("deposit", "ann", "A", 1)
    shop.run("set_status", symbol="M", status="closed")
    assert (await shop.get(value))["unpriced"] == ["A"]
    shop.add_market("M", "A", "USD")
    assert (await shop.get(value))["value"] == "7.00"
