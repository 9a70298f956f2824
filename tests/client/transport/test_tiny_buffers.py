"""With the smallest pages and buffers, a slow program still sees what the venue's own reads show."""

import asyncio
import random
from contextlib import aclosing

import pytest

from raftbook.client import RaftbookClient
from tests.client.two_nodes import two_nodes
from tests.support.client.watching import BID
from tests.support.sample_orders import ACME
from tests.tiers import seeds


def command(dice):
    account = dice.choice(["amy", "ben"])
    if dice.random() < 0.03:
        return {"op": "cancel_all", "account": account}
    terms = {"side": dice.choice(["buy", "sell"]), "price": dice.randint(95, 105), "quantity": dice.randint(1, 9)}
    return {"op": "new", "symbol": "ACME", "account": account, **terms}


@pytest.mark.wide
@pytest.mark.parametrize("seed", seeds(8, quick=1))
async def test_with_tiny_buffers_local_books_account_views_and_feeds_still_match_query_results(monkeypatch, seed):
    monkeypatch.setattr("raftbook.client.live.shared_connection.MAX_UNREAD_BYTES", 2_000)
    monkeypatch.setattr("raftbook.client.watch._ROWS_PER_PAGE", 5)
    monkeypatch.setattr("raftbook.serving.service.feeds.delivery.SLICE_WRITES", 1)
    monkeypatch.setattr("raftbook.serving.service.feeds.delivery.SNAPSHOT_SLICE_BYTES", 64)
    dice, fills = random.Random(seed), []
    limits = {"subscriber_backlog_bytes": 4096, "max_subscriptions_per_connection": 2}
    async with two_nodes(**limits) as nodes, RaftbookClient(nodes.first) as me, RaftbookClient(nodes.second) as judge:
        await judge.add_instrument(ACME)
        async with (
            me.local_book("ACME", level=3) as book,
            me.feed("trades", "ACME", from_sequence=0) as slow,
            aclosing(me.watch(book, account="amy", from_sequence=0, wait_s=0.1)) as views,
        ):
            await judge.submit_many([BID | {"account": "amy"}, BID | {"side": "sell", "account": "ben"}])
            await anext(slow)  # The feed is open now, and nobody reads it until the end.
            for _ in range(12):
                await judge.submit_many([command(dice) for _ in range(dice.choice([1, 3, 25]))])
                if dice.random() < 0.3:
                    nodes.kill_first()
                    nodes.link.heal()
                await asyncio.sleep(2)
                async with asyncio.timeout(20):
                    while (view := await anext(views)).is_stale:
                        fills += view.fills
                fills += view.fills
                orders = await judge.orders()
                held = [order["order_id"] for side in ("buy", "sell") for order in book.orders(side)]
                assert sorted(held) == [order["order_id"] for order in orders]
                own = [(order["order_id"], order["leaves_quantity"]) for order in orders if order["account"] == "amy"]
                assert [(order["order_id"], order["leaves_quantity"]) for order in view.orders] == own
            expected = [trade["trade_id"] for trade in await judge.trades("ACME", limit="all")][1:]
            async with asyncio.timeout(20):
                assert [(await anext(slow))["trade_id"] for _ in expected] == expected
        rows = await judge.fills(account="amy", limit="all")
    assert fills == sorted(rows, key=lambda fill: (fill["trade_id"], fill["liquidity"])) != []
