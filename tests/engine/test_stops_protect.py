"""What level 9 promises a trader, checked from the events alone: a stop covers what its entry order has bought."""

from dataclasses import dataclass
from decimal import Decimal
from math import ceil
from random import Random

import pytest

from raftbook.engine import CancelOrder, Entry, Exchange, ListType, NewList, OrderType, ReplaceOrder, Run, Side
from raftbook.vocabulary.commands import NO_QUANTITY
from raftbook.vocabulary.events import OrderEvent
from raftbook.vocabulary.types import LIVE_STATUSES, EventKind, OrderStatus, Reason
from tests.engine.exit_flow import INSTRUMENTS, OWNERS, ExitFlow
from tests.tiers import seeds

HIGHEST_FEE = Decimal("0.077")
"""That of NET, where a buyer pays it in what is bought."""


@dataclass
class Bracket:
    """A list whose exits took the entry order's quantity. Self-trade prevention may have `lowered` them."""

    entry: int
    stop: int
    limit: int | None
    lowered: bool = False


def bracket_of(command, execution):
    if not isinstance(command, NewList) or not execution.accepted or execution.is_duplicate_order:
        return None
    if command.legacy_rules or command.list_type is ListType.OCO or command.orders[1].quantity != NO_QUANTITY:
        return None
    entry, *exits = execution.orders
    ids = {order.order_type is OrderType.LIMIT: order.order_id for order in exits}
    return Bracket(entry.order_id, ids[False], ids.get(True)) if False in ids else None


def follow(brackets, command, execution):
    """Notes new brackets, and forgets those that their owner has canceled or resized, or whose stop has run."""
    if bracket := bracket_of(command, execution):
        brackets[bracket.entry] = bracket
    for event in execution.events:
        if not isinstance(event, OrderEvent) or event.duplicate or not (bracket := brackets.get(event.order.list_id)):
            continue
        assert event.reason is not Reason.INSUFFICIENT_FUNDS
        order_id = event.order.order_id
        is_resized = isinstance(command, ReplaceOrder) and command.quantity and command.order_id == order_id
        has_run = event.kind is EventKind.ORDER_TRIGGERED and order_id == bracket.stop
        if has_run or (is_resized and order_id != bracket.entry) or isinstance(command, CancelOrder):
            del brackets[bracket.entry]
        elif (order_id, event.kind, event.reason) == (bracket.limit, EventKind.ORDER_RESTATED, Reason.SELF_TRADE):
            bracket.lowered = True


def check(exchange, bracket):
    """Returns the symbol if the stop protects an entry order that has ended with a part of its quantity."""
    entry, stop = exchange.order(bracket.entry), exchange.order(bracket.stop)
    if entry.status in LIVE_STATUSES:
        return None
    sold = 0 if bracket.limit is None else exchange.order(bracket.limit).filled_quantity
    unsold = entry.filled_quantity - sold
    covered = stop.leaves_quantity if stop.status in LIVE_STATUSES else 0
    fee = ceil(entry.filled_quantity * HIGHEST_FEE) if (entry.symbol, entry.side) == ("NET", Side.BUY) else 0
    assert covered <= unsold
    assert bracket.lowered or covered >= unsold - fee, (entry, stop, sold)
    return entry.symbol if covered and entry.status is not OrderStatus.FILLED else None


@pytest.mark.parametrize("seed", seeds(40, quick=2))
def test_a_stop_covers_what_was_bought_and_is_not_yet_sold_and_no_exit_lacks_money(seed):
    flow, exchange = ExitFlow(Random(seed), is_tame=True), Exchange()
    brackets, seen, sequence = {}, set(), 1
    for index in range(1, 1_500):
        commands = flow.commands(exchange) if index > 1 else flow.begin()
        runs = (Run("n1", sequence, tuple(commands)),) if commands else ()
        for execution in exchange.apply(index, Entry(flow.now, runs)):
            is_own = execution.origin == "n1"
            follow(brackets, commands[execution.sequence - sequence] if is_own else None, execution)
        sequence += len(commands)
        seen.update(check(exchange, bracket) for bracket in brackets.values())
        brackets = {key: one for key, one in brackets.items() if exchange.order(one.stop).status in LIVE_STATUSES}
        assert all(balance.free.mantissa >= 0 for name in OWNERS for balance in exchange.balances(name))
    exchange.check()
    assert len(seen & {*INSTRUMENTS}) >= 2
