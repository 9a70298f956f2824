# Compiled with mypyc.
"""Updates a market after a trade is taken back (busted): the public event, the last price and the stops (rule 66).

A standing trade is one that was not taken back. A book remembers only its most recent standing trades, so it may not
know the new last price. Therefore each correction names the trade before the corrected one, and the exchange stores
that link. Following the links finds the last standing trade, in whatever order the corrections arrive.
"""

from bisect import bisect_right

from raftbook.engine.book.order_book import OrderBook
from raftbook.engine.book.standing_trades import PricedTrade
from raftbook.engine.state.state import State
from raftbook.vocabulary.codes import BUY, NONE, SELL, TRADE_BROKEN
from raftbook.vocabulary.commands import CorrectTrade
from raftbook.vocabulary.events import Fill, Trade
from raftbook.vocabulary.records import Instrument
from raftbook.vocabulary.types import BROKEN_TRADES_LEVEL, MAX_INTEGER, Number


def with_other_trades(
    command: CorrectTrade, instrument: Instrument, previous: Trade | None, latest: Trade | None = None
) -> CorrectTrade:
    """Adds two trades of the instrument to the command: the one before the corrected trade, and the latest one.

    The caller may skip trades that were taken back when it chooses them.
    """
    if previous is not None:
        price = Number(previous.price + instrument.floor, instrument.price_decimals)
        command = command._replace(previous_trade_id=previous.trade_id, previous_price=price)
    if latest is not None:
        price = Number(latest.price + instrument.floor, instrument.price_decimals)
        command = command._replace(latest_trade_id=latest.trade_id, latest_price=price)
    return command


def other_trades_fit(state: State, book: OrderBook, command: CorrectTrade) -> bool:
    """Whether the previous and the latest trade in the command have plausible ids and prices."""
    last_trade_id: int = state.writer.last_trade_id
    named = [(command.previous_trade_id, command.previous_price), (command.latest_trade_id, command.latest_price)]
    for trade_id, price in named:
        if (trade_id is not None or price is not None) and _priced(book, trade_id, price) is None:
            return False
    latest_id = command.latest_trade_id or last_trade_id
    return (command.previous_trade_id or 0) < command.trade_id <= latest_id <= last_trade_id


def _priced(book: OrderBook, trade_id: int | None, price: Number | None) -> PricedTrade | None:
    units = None if price is None else price.to_units(book.instrument.price_decimals)
    if trade_id is None or units is None or not can_trade_at(book, units - book.instrument.floor):
        return None
    return trade_id, units - book.instrument.floor


def can_trade_at(book: OrderBook, price: int) -> bool:
    """Whether `price`, counted from the floor, is a valid trade price for the instrument."""
    contract = book.listing.contract
    is_in_range = 0 < price <= MAX_INTEGER if contract is None else contract.allows(price, True)
    return is_in_range and price % book.instrument.tick_size == 0


def break_trade(state: State, command: CorrectTrade, fill: Fill) -> None:
    """Updates the last price and the trailing stops, and publishes the broken trade.

    Call this after the adjustment is recorded. O(standing trades + trailing stops that change), amortized.
    """
    if state.feature_level < BROKEN_TRADES_LEVEL:
        return
    book = state.catalog.book(command.symbol or "")
    previous = _priced(book, command.previous_trade_id, command.previous_price)
    if previous is not None:
        state.adjustments.previous_trades[command.trade_id] = previous
    standing, former_price = book.standing, book.last_price
    latest = _priced(book, command.latest_trade_id, command.latest_price)
    if standing.last_id == command.trade_id:
        latest = command.trade_id, fill.price
    standing.remove(command.trade_id, book.phase)
    if standing.last_id == 0 and (found := _last_standing(state, latest)) is not None:
        standing.add(found[0], found[1])
    prices = standing.prices(book.phase)
    last_id: int = standing.last_id
    if prices:
        book.last_trade = prices[last_id]
    elif latest is not None or former_price == fill.price:
        book.last_trade = NONE
    book.has_broken_trades = True
    moved = [_move_trailing_stops(state, book, side, fill, prices) for side in (BUY, SELL)]
    if book.has_stops and (any(moved) or book.last_price != former_price):
        book.new_stops = {}
    terms = fill.trade_id, fill.price, fill.quantity
    state.writer.book_event(TRADE_BROKEN, book, *terms, book.last_price, last_id or None)


def _last_standing(state: State, trade: PricedTrade | None) -> PricedTrade | None:
    """Returns `trade` if it still stands, or else the last standing trade before it. None if the links end first."""
    while trade is not None and state.adjustments.of_trade(trade[0]) is not None:
        state.writer.note_long_work()
        trade = state.adjustments.previous_trades.get(trade[0])
    return trade


def _move_trailing_stops(state: State, book: OrderBook, side: int, broken: Fill, standing: dict[int, int]) -> bool:
    """Recomputes the best price of each trailing stop whose best price came from the broken trade.

    Returns whether any best price changed.
    """
    trail = book.buy_trail if side == BUY else book.sell_trail
    trade_ids, prices = list(standing), list(standing.values())
    best_from: dict[tuple[int, bool], int] = {}
    has_moved = False
    for stop in trail.stops_at(broken.price):
        state.writer.note_long_work()
        first_id = trail.first_trade_id(stop)
        if first_id > broken.trade_id:
            continue
        start = max(0, bisect_right(trade_ids, first_id) - 1)
        is_first = first_id == broken.trade_id
        if (start, is_first) not in best_from:
            best_from[start, is_first] = _best_of(prices[start:], side, broken.price, is_first, book.last_price)
        best = best_from[start, is_first]
        trail.remove(stop)
        trail.add(stop, best, min(first_id, trade_ids[start]) if trade_ids else first_id)
        has_moved = has_moved or best != broken.price
    return has_moved


def _best_of(prices: list[int], side: int, former: int, is_first: bool, last_price: int | None) -> int:
    """Returns the best price that a trailing stop would have without the broken trade.

    If no trade price is known, returns the worst possible price, so that the next trade replaces it.
    """
    if former in prices:
        return former
    # Ignore prices better than `former`. The stop saw only the last trade of each arriving order, so it missed them.
    if not is_first:
        prices = [price for price in prices if (price > former) == (side == BUY)]
    if not prices and last_price is not None:
        return last_price
    return min(prices, default=MAX_INTEGER) if side == BUY else max(prices, default=0)
