"""A thread that loads a large state yields to other threads, also where the engine is machine code."""

import sys
from itertools import islice
from types import FunctionType

import cbor2
import pytest

from raftbook.engine import Entry, Exchange, Run
from raftbook.engine.book.order import Order
from raftbook.extras.simulator.workload import OrderFlow
from raftbook.vocabulary.cbor import load_in_pieces
from raftbook.vocabulary.yielding import let_others_run
from tests.engine.exchanges import backed_exchange


def exchange_with_orders() -> Exchange:
    flow, exchange = OrderFlow(1), Exchange()
    commands = (*flow.instruments(), *islice(flow, 4000))
    exchange.apply(1, Entry(timestamp=1, runs=(Run("n1.1", 1, commands),)))
    return exchange


def yields_of(work) -> int:
    """How often Python is called for the sake of others; machine code is seen as well."""
    yields = 0

    def count(frame, event, _argument):
        nonlocal yields
        yields += event == "call" and frame.f_code is let_others_run.__code__

    sys.setprofile(count)
    try:
        work()
    finally:
        sys.setprofile(None)
    return yields


def test_the_function_that_yields_the_gil_is_not_compiled_to_native_code():
    assert type(let_others_run) is FunctionType


def live_orders(exchange: Exchange) -> int:
    return sum(isinstance(order, Order) for order in exchange.registry.orders.values())


@pytest.mark.wide
def test_the_state_check_yields_to_other_threads_for_every_account_order_and_price_level():
    exchange = exchange_with_orders()
    sides = [side for book in exchange.books.values() for side in (book.bids, book.asks)]
    levels = sum(len(list(side.best_levels())) + 1 for side in sides)  # And those without a price.
    assert live_orders(exchange) > 50
    # All orders; the open ones of each account (twice), group and queue; each queue; each book and its four trees.
    of_orders = len(exchange.registry.orders) + 4 * live_orders(exchange) + levels + 5 * len(exchange.books)
    assert yields_of(exchange.check) == of_orders + len(exchange.registry.accounts)


def yields_for_orders(exchange: Exchange) -> int:
    """Each is read and sorted. A live one is also taken in, grouped and queued. All are in one range of ids."""
    return 2 * len(exchange.registry.orders) + 3 * live_orders(exchange) + 1


@pytest.mark.wide
def test_restore_yields_to_other_threads_for_every_order():
    exchange = exchange_with_orders()
    snapshot = exchange.to_snapshot()
    of_check, of_restore = yields_of(exchange.check), yields_of(lambda: Exchange.from_snapshot(snapshot))
    assert of_restore == of_check + yields_for_orders(exchange) + len(exchange.registry.accounts)


def test_restore_yields_to_other_threads_for_every_balance_and_transfer():
    exchange = backed_exchange()
    snapshot = exchange.to_snapshot()
    _, balances, _, _, transfers = snapshot[-1]
    assert balances
    assert transfers
    of_check, of_restore = yields_of(exchange.check), yields_of(lambda: Exchange.from_snapshot(snapshot))
    assert of_restore == of_check + yields_for_orders(exchange) + len(exchange.registry.accounts) + len(balances) + len(
        transfers
    )


@pytest.mark.wide
def test_decoding_a_large_snapshot_repeatedly_yields_to_other_threads():
    raw = cbor2.dumps([0] * 1_000_000)
    assert yields_of(lambda: load_in_pieces(raw, max_depth=2)) > 10
