"""A venue of questions, for the pages that show them."""

from contextlib import asynccontextmanager

from tests.support.browser.keys import guarded_cluster
from tests.support.browser.venue import CONTRACT, TITLE, deposit, enter, order

MONEY = [deposit(account, "1000", "start") for account in ("alice", "bob", "house")]


@asynccontextmanager
async def venue_of_questions(folder, node_count):
    async with guarded_cluster(folder, node_count, instruments=(), ranking=True) as cluster:
        enter(cluster.url("n1"), *MONEY)
        yield cluster


def question(name, title=TITLE, **terms):
    return {"op": "add_question", "question": name, "title": title, "quote_asset": "USD", **terms}


def contract(symbol, **terms):
    return {**CONTRACT, "symbol": symbol, "title": TITLE, "floor_price": "0", "cap_price": "1", **terms}


def quotes(symbol):
    levels = (("sell", "10", "0.40"), ("sell", "100", "0.60"), ("buy", "100", "0.36"))
    return [order("house", side, quantity, symbol, price) for side, quantity, price in levels]
