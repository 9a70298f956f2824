# Compiled with mypyc.
"""What a trade that is taken back does to its market: the public event, the last price and the stops (rule 66).

A book knows only its latest standing trades. So each correction names the trade before its own, and the exchange keeps
that link. The links lead to the last trade that stands, in whatever order the corrections arrive.
"""

from __future__ import annotations

from bisect import bisect_right
from typing import TYPE_CHECKING

from raftbook.vocabulary.codes import BUY, NONE, SELL, TRADE_BROKEN
from raftbook.vocabulary.types import BROKEN_TRADES_LEVEL, MAX_INTEGER, Number

if TYPE_CHECKING:
    from raftbook.engine.state.order_book import OrderBook
    from raftbook.engine.state.standing_trades import PricedTrade
    from raftbook.engine.state.state import State
    from raftbook.vocabulary.commands import CorrectTrade
    from raftbook.vocabulary.events import Fill, Trade
    from raftbook.vocabulary.records import Instrument


def with_other_trades(
    command: CorrectTrade, instrument: Instrument, previous: Trade | None, latest: Trade | None = None
) -> CorrectTrade:
    """The command with the instrument's trade before its own, and its latest one. Both may skip trades taken back."""
    if previous is not None:
        price = Number(previous.price + instrument.floor, instrument.price_decimals)
        command = command._replace(previous_trade_id=previous.trade_id, previous_price=price)
    if latest is not None:
        price = Number(latest.price + instrument.floor, instrument.price_decimals)
        command = command._replace(latest_trade_id=latest.trade_id, latest_price=price)
    return command


def other_trades_fit(state: State, book: OrderBook, command: CorrectTrade) -> bool:
    """Whether the instrument can have had the other trades that the command names."""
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
    """`price` counts from the floor."""
    contract = book.listing.contract
    is_in_range = 0 < price <= MAX_INTEGER if contract is None else contract.allows(price, True)
    return is_in_range and price % book.instrument.tick_size == 0


def break_trade(state: State, command: CorrectTrade, fill: Fill) -> None:
    """Call this when the adjustment has its record. O(standing trades + trailing stops that change), amortized."""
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
    """The trade if it stands, or else the last such one before it. None if the links end first."""
    while trade is not None and state.adjustments.of_trade(trade[0]) is not None:
        state.writer.note_long_work()
        trade = state.adjustments.previous_trades.get(trade[0])
    return trade


def _move_trailing_stops(state: State, book: OrderBook, side: int, broken: Fill, standing: dict[int, int]) -> bool:
    """Gives another best price to the stops that had theirs from the broken trade. Returns whether there were any."""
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
    """Without any price, it is the worst that there can be. The next trade then replaces it."""
    if former in prices:
        return former
    if not is_first:  # A better price was in the middle of a sweep, where no stop looks.
        prices = [price for price in prices if (price > former) == (side == BUY)]
    if not prices and last_price is not None:
        return last_price
    return min(prices, default=MAX_INTEGER) if side == BUY else max(prices, default=0)
