"""The price of an auction clears the market: in worked examples, and in random books."""

from random import Random

import pytest

from raftbook.engine import (
    AddAsset,
    AddInstrument,
    Deposit,
    EventKind,
    Exchange,
    Number,
    SetStatus,
    Side,
    TradingStatus,
    Uncross,
)
from raftbook.vocabulary.types import CLEARING_LEVEL
from tests.support.effort import tries

MARKET = None
WIDTH = 8


def auction(bids, asks, last_price=None, *, is_contract=False):
    """An exchange whose instrument A has gathered these orders. Each is a quantity and a limit."""
    exchange, one = Exchange(feature_level=CLEARING_LEVEL), Number(1, 0)
    terms = {"quote_asset": "EUR", "floor_price": Number(-3, 0), "cap_price": Number(WIDTH - 3, 0)}
    exchange.submit(AddAsset("EUR", 0))
    exchange.submit(Deposit("ann", "EUR", Number(10_000, 0), "first"))
    exchange.submit(AddInstrument("A", 0, 0, one, one, **(terms if is_contract else {})))
    for side in Side if last_price is not None else ():
        exchange.limit("A", "ann", side.label, side, last_price, 1)
    exchange.submit(SetStatus("A", TradingStatus.AUCTION))
    for side, orders in ((Side.BUY, bids), (Side.SELL, asks)):
        for number, (quantity, price) in enumerate(orders):
            names = ("A", "ann", f"{side.label}{number}", side)
            outcome = exchange.market(*names, quantity) if price is MARKET else exchange.limit(*names, price, quantity)
            assert outcome.reason is None
    return exchange


# The cases of Xetra's market model. Its reference price is the last trade here. Each case has bids, asks, the quantity
# that trades, and the price for each last trade.
XETRA = {
    "one price trades the most": (
        [(200, 202), (200, 201), (300, 200)],
        [(400, 197), (200, 198), (100, 200)],
        700,
        {None: 200, 190: 200, 210: 200},
    ),
    "buyers are left over, so the highest price wins": (
        [(400, 202), (200, 201)],
        [(200, 198), (300, 199)],
        500,
        {None: 201, 190: 201, 200: 201, 210: 201},
    ),
    "sellers are left over, so the lowest price wins": (
        [(300, 202), (200, 201)],
        [(200, 198), (400, 199)],
        500,
        {None: 199, 190: 199, 200: 199, 210: 199},
    ),
    "a market buy is left over, so the last trade decides": ([(500, MARKET)], [(300, 199)], 300, {190: 199, 205: 205}),
    "a market sell is left over, so the last trade decides": ([(300, 202)], [(500, MARKET)], 300, {190: 190, 205: 202}),
    "either side is left over, and the two limits are neighbours": (
        [(100, MARKET), (100, 199)],
        [(100, MARKET), (100, 200)],
        100,
        {190: 199, 199: 199, 200: 200, 210: 200},
    ),
    # Every tick is a candidate. Where only the limits of orders are, this book trades at 199 or 202.
    "either side is left over, except between the two limits": (
        [(100, MARKET), (100, 199)],
        [(100, MARKET), (100, 202)],
        100,
        {199: 200, 200: 200, 202: 201},
    ),
    "nobody is left over, so the last trade decides": (
        [(300, 202), (200, 201)],
        [(200, 198), (300, 199)],
        500,
        {198: 199, 200: 200, 202: 201},
    ),
    "there are only market orders": ([(900, MARKET)], [(800, MARKET)], 800, {99: 99, 250: 250}),
    "no prices cross": ([(80, 200), (80, 199)], [(80, 201)], 0, {None: None, 200: None}),
}


@pytest.mark.parametrize(("bids", "asks", "quantity", "prices"), XETRA.values(), ids=XETRA)
def test_auction_prices_match_the_examples_in_the_xetra_market_model(bids, asks, quantity, prices):
    for last_price, price in prices.items():
        assert auction(bids, asks, last_price).indication("A")[:2] == (price, quantity)


@pytest.mark.parametrize(("bid", "ask", "last_price", "price"), [(5, 1, 5, 11), (1, 5, 15, 10)])
def test_of_two_neighbouring_prices_the_one_with_the_smaller_imbalance_wins(bid, ask, last_price, price):
    assert auction([(1, 12), (bid, 10)], [(1, 9), (ask, 11)], last_price).indication("A")[:3] == (price, 1, 1)


def test_the_earlier_of_two_orders_at_the_auction_price_is_filled_first():
    exchange = auction([(300, 200), (300, 200)], [(400, 200)])
    exchange.submit(Uncross("A", TradingStatus.TRADING))
    assert [(order.client_order_id, order.leaves_quantity) for order in exchange.orders()] == [("buy1", 200)]


def test_an_order_can_be_repriced_to_the_floor_price_of_its_contract():
    exchange = auction([(1, 1)], [(2, 0)], is_contract=True)
    assert exchange.replace("ann", "buy0", price=0).reason is None
    assert exchange.indication("A") == (0, 1, 1, Side.SELL)


@pytest.mark.parametrize("is_contract", [False, True])
@pytest.mark.campaign
def test_every_order_priced_better_than_the_auction_price_is_filled(is_contract):
    """Also, no other price trades more, no order trades beyond its limit, and the indication was true."""
    numbers = Random(1)
    prices = range(0 if is_contract else 1, WIDTH + 1)
    for _ in range(tries(400)):
        bids, asks = (
            [(numbers.randint(1, 4), numbers.choice((MARKET, *prices))) for _ in range(numbers.randint(1, 4))]
            for _ in Side
        )
        exchange = auction(bids, asks, numbers.choice((None, numbers.randrange(1, WIDTH))), is_contract=is_contract)
        price, quantity, *_ = exchange.indication("A")
        gathered = [order.order_id for order in exchange.orders()]
        events = exchange.submit(Uncross("A", TradingStatus.TRADING)).events
        trades = [event for event in events if event.kind is EventKind.TRADE]
        exchange.check()
        assert all(trade.price == price for trade in trades)
        assert sum(trade.quantity for trade in trades) == quantity
        if price is None:
            continue
        demand = [sum(size for size, limit in bids if limit is MARKET or limit >= one) for one in prices]
        supply = [sum(size for size, limit in asks if limit is MARKET or limit <= one) for one in prices]
        assert quantity == max(map(min, demand, supply, strict=False))
        for order in map(exchange.order, gathered):
            if order.price not in (MARKET, price):
                is_better = (order.price > price) == (order.side is Side.BUY)
                assert order.filled_quantity == (order.quantity if is_better else 0), (bids, asks, price)
