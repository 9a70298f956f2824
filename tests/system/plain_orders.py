"""Order flow for the traders of system tests."""

import itertools
import random
import time
from collections.abc import Iterator
from typing import Final

from raftbook.vocabulary.commands import CancelOrder, Command, NewOrder
from raftbook.vocabulary.types import Number, OrderType, Side, TimeInForce

LIFETIME_NS: Final = 5 * 10**9
"""Of an order whose trader sets it: the default of the nodes."""


def plain_orders(symbol: str, account: str, seed: object, *, sets_not_after: bool = False) -> Iterator[Command]:
    """Endless flow for every interface: limit orders around 100.00 that often trade, and cancels of some of them.

    With `sets_not_after`, all attempts of an order end at the same time, so a refusal is final.
    """
    draw = random.Random(f"{seed}/{account}")
    resting: list[str] = []
    for number in itertools.count(1):
        kind, name = draw.random(), f"{account}-{number}"
        if kind < 0.35 and resting:
            yield CancelOrder(account, None, resting.pop(draw.randrange(len(resting))))
            continue
        time_in_force = draw.choice((TimeInForce.IOC, TimeInForce.FOK)) if kind > 0.9 else TimeInForce.GTC
        if time_in_force is TimeInForce.GTC:
            resting.append(name)
        side = draw.choice((Side.BUY, Side.SELL))
        price = Number(10_000 + 25 * draw.randint(-8, 8), 2).in_lowest_terms()  # As the FIX acceptor logs it.
        quantity = Number(draw.randint(1, 20), 0)
        order = NewOrder(
            symbol, account, name, side, OrderType.LIMIT, time_in_force, price, quantity, 0.8 < kind <= 0.9
        )
        yield order._replace(not_after=time.time_ns() + LIFETIME_NS) if sets_not_after else order
