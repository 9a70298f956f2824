"""ccxt at several nodes, of which any may die: a market maker or a taker. In the end it prints what it was told."""

import asyncio
import itertools
import json
import os
import random
import time

import ccxt
from with_ccxt_at_several_nodes import KEY, ask, exchange, use_next_node

PAIR = "BTC/USDT"
SECONDS = float(os.environ["SECONDS"])
PATIENCE_S = 30.0
"""For an answer, whatever happens to the nodes."""

random.seed(KEY)
numbers = itertools.count(1)
filled: dict[str, str] = {}
"""Client order id -> how much of the order traded, as it was told last."""
refused: list[str] = []
followed: dict[str, dict] = {}
"""The trades that the account was told of."""
waits: list[float] = []


async def answered(method: str, *arguments):
    began = time.monotonic()
    try:
        return await asyncio.wait_for(ask(method, *arguments), PATIENCE_S)
    finally:
        waits.append(time.monotonic() - began)


async def place(kind: str, side: str, amount: float, price: float | None, **terms) -> str:
    name = f"{KEY}-{next(numbers)}"
    try:
        order = await answered("create_order", PAIR, kind, side, amount, price, {"clientOrderId": name, **terms})
    except ccxt.ExchangeError as error:
        print(f"{kind} order refused: {error}", flush=True)
        refused.append(name)
    else:
        filled[name] = order["info"]["executedQty"]
    return name


async def cancel(name: str) -> None:
    try:
        order = await answered("cancel_order", None, PAIR, {"clientOrderId": name})
    except ccxt.OrderNotFound:  # It has traded, or the answer to an earlier cancel was lost.
        order = await answered("fetch_order", None, PAIR, {"clientOrderId": name})
    filled[name] = order["info"]["executedQty"]


async def make_market(end: float) -> None:
    """Offers to buy and to sell around a price that wanders, and replaces both again and again."""
    price = 60_000
    while time.monotonic() < end:
        price += random.randint(-20, 20)
        offers = [await place("limit", "buy", 0.01, price - 5, postOnly=True)]
        offers.append(await place("limit", "sell", 0.01, price + 5, postOnly=True))
        await asyncio.sleep(0.2)
        for name in offers:
            if name in filled:
                await cancel(name)


async def take(end: float) -> None:
    """Buys and sells what is offered."""
    while time.monotonic() < end:
        side = random.choice(("buy", "sell"))
        book = await answered("fetch_order_book", PAIR, 5)
        offers = book["asks" if side == "buy" else "bids"]
        if offers and random.random() < 0.8:
            await place("limit", side, 0.004, offers[0][0], timeInForce="IOC")
        elif offers:
            await place("market", side, 0.004, None)
        await asyncio.sleep(random.uniform(0, 0.1))


async def trades_after(trade_id: int) -> dict[str, dict]:
    found: dict[str, dict] = {}
    while page := await ask("fetch_my_trades", PAIR, None, 1000, {"fromId": trade_id + 1}):
        found |= {trade["id"]: trade for trade in page}
        trade_id = int(page[-1]["id"])
    return found


async def follow_trades() -> None:
    """Hears of the account's trades. After a failure, it asks for those that it has missed."""
    exchange.balance["spot"] = {}  # ccxt needs it at the first event, which can come before we call watch_my_trades.
    while True:
        try:
            await exchange.authenticate({"type": "spot"})
            followed.update(await trades_after(max(map(int, followed), default=0)))
            while True:
                followed.update({trade["id"]: trade for trade in await exchange.watch_my_trades(PAIR)})
        except ccxt.OperationFailed:
            use_next_node()
            await asyncio.sleep(0.1)


async def main() -> None:
    following = asyncio.create_task(follow_trades())
    try:
        await {"maker": make_market, "taker": take}[os.environ["ROLE"]](time.monotonic() + SECONDS)
        trades = await trades_after(0)
        deadline = time.monotonic() + PATIENCE_S
        while followed.keys() != trades.keys():
            assert not following.done(), following
            assert time.monotonic() < deadline, f"never heard of {trades.keys() ^ followed.keys()}"
            await asyncio.sleep(0.1)
            trades = await trades_after(0)
        balance = await ask("fetch_balance")
    finally:
        following.cancel()
        await exchange.close()
    told = {
        "filled": filled,
        "refused": refused,
        "trades": [trade["info"] for trade in trades.values()],
        "balances": balance["info"]["balances"],
        "answers": len(waits),
        "longest_wait_s": max(waits),
    }
    print(json.dumps(told))


asyncio.run(main())
