"""Matching: what an arriving order does to the book, from its arrival to its end or its rest.

This is the one place where an order trades with the book (auction.py lets a whole book trade with itself). `arrive`
runs an order that is in no book: a new one, one that lost its place by a replace, an elected stop, or an exit. The
rules are those of every price-time market (Nasdaq Equity 4, Rule 4757; CME's FIFO):

1. The best price first, and at one price whoever has waited longest.
2. A trade prints at the price of the order that was resting.
3. What cannot trade rests (a limit order that is good for longer than now) or is canceled: `ioc`, `no_liquidity` for a
   market order, and `fok`, which is all or nothing and therefore looks before it trades.

Four things can stop an order before its quantity or its limit does: an order of its own account (self_trade.py), the
protection of market orders, the limit on its matches, and the price band, whose breach starts an auction.

A market order never rests while trading, whatever its time in force: `gtc` means the same as `ioc` (Binance spot
reports its market orders as GTC, and they behave so). In an auction nothing trades, and every order waits.
"""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, Final

from raftbook.engine.instrument.amounts import product_fits
from raftbook.engine.trading.endings import end_if_ending, end_order, tell_lists
from raftbook.engine.trading.limits import set_reach
from raftbook.engine.trading.self_trade import prevent_self_trade, prevent_self_trades_in_auction
from raftbook.engine.trading.settlement import settle
from raftbook.vocabulary.codes import (
    AUCTION,
    CANCEL_OLDEST,
    CANCELED,
    FILLED,
    FOK,
    IOC,
    NO_PREVENTION,
    NONE,
    OPEN,
    ORDER_RESTATED,
    STOP,
)
from raftbook.vocabulary.types import MAX_INTEGER, Reason

if TYPE_CHECKING:
    from mypy_extensions import i64

    from raftbook.engine.state.event_writer import Journal
    from raftbook.engine.state.order import Order, PriceLevel
    from raftbook.engine.state.order_book import BookSide, OrderBook
    from raftbook.engine.state.registry import OrderRegistry

# Compiled, a module's own Final is found at once; an enum's member is looked up each time.
_BY_FOK: Final = Reason.FOK
_BY_IOC: Final = Reason.IOC
_NO_LIQUIDITY: Final = Reason.NO_LIQUIDITY


def arrive(order: Order, book: OrderBook, registry: OrderRegistry, journal: Journal) -> None:
    """Trade the order, then let its remainder rest or cancel it. In an auction, the order waits.

    O(log levels) for each trade, and for the remainder. `fok` looks ahead first (`_why_it_cannot_fill`).
    """
    if book.phase == AUCTION:
        _gather(order, book, registry, journal)
        return
    time_in_force = order.time_in_force
    remainder_reason: Reason | None = None
    makers = book.opposite_of(order.side)
    if makers.best is not None and (order.price == NONE or makers.reaches(order.price)):
        if len(journal.behind) > 0 and book.place in journal.behind:
            # A trade could take the price away from the stops that are due.
            _cancel_remainder(order, Reason.TOO_MANY_MATCHES, book, registry, journal)
            return
        limit_rank = set_reach(order.price, order.side, book)
        if time_in_force == FOK:
            obstacle = _why_it_cannot_fill(order, makers, limit_rank, book, registry)
            if obstacle is not None:
                _cancel_remainder(order, obstacle, book, registry, journal)
                return
        stopped_by = _trade(order, makers, limit_rank, book, registry, journal)
        if order.leaves_quantity == 0:
            if order.status == OPEN:
                _end_taker(order, book, registry, journal)
            return
        if stopped_by is not None:
            if stopped_by is Reason.OUT_OF_RANGE or stopped_by is Reason.TOO_MANY_MATCHES:
                _cancel_remainder(order, stopped_by, book, registry, journal)
                return
            if stopped_by is Reason.VOLATILITY:
                journal.status_changed(book, AUCTION, stopped_by)
            remainder_reason = stopped_by
    elif time_in_force == FOK:
        remainder_reason = _BY_FOK
    if order.price == NONE or time_in_force in (IOC, FOK) or order.order_type == STOP:
        _cancel_remainder(order, remainder_reason or why_it_cannot_rest(order), book, registry, journal)
    else:
        _rest(order, book, registry, journal)


def why_it_cannot_rest(order: Order) -> Reason:
    """Of an order without a price, a `stop` that was given one, an `ioc`, or an order at the floor or the cap."""
    if order.price == NONE:
        return _NO_LIQUIDITY
    if order.order_type == STOP:
        return Reason.MARKET_PROTECTION
    return _BY_IOC if order.time_in_force == IOC else _NO_LIQUIDITY


def waits_for_uncross(order: Order) -> bool:
    """Whether an order with a price leaves the book after an uncross."""
    price: int = order.price
    contract = order.listing.contract
    if contract is not None and price in (0, contract.width):
        return True
    return price != NONE and (order.time_in_force == IOC or order.order_type == STOP)


def _end_taker(order: Order, book: OrderBook, registry: OrderRegistry, journal: Journal) -> None:
    """It has traded its whole quantity. An order for an amount is not filled if that was all that the book had."""
    if order.entered is not None and order.entered.cut_short is not None:
        _cancel_remainder(order, order.entered.cut_short, book, registry, journal)
    else:
        registry.close(order, FILLED)
        journal.filled(order)


def _gather(order: Order, book: OrderBook, registry: OrderRegistry, journal: Journal) -> None:
    """Wait for the uncross."""
    assert order.time_in_force != FOK, "a fok is refused in an auction"
    _rest(order, book, registry, journal)
    if order.status == OPEN and waits_for_uncross(order):
        book.until_uncross[order.order_id] = order


def _rest(order: Order, book: OrderBook, registry: OrderRegistry, journal: Journal) -> None:
    """Put the order into the book, or cancel it if its notional or all quantities at its price could exceed 64 bits.

    New orders and replaces were checked for this before. So it can happen only to a sell that traded above its limit,
    to an elected stop, and to an exit. O(1), O(log levels) at a new price.
    """
    if book.phase == AUCTION and book.listing.forbids_self_trades:
        prevent_self_trades_in_auction(order, book, registry, journal)
        if order.status != OPEN:
            return
    side = book.side_of(order.side)
    if order.price != NONE and (order.notional != 0 or order.stop_price != NONE or order.tail is not None):
        level = side.level_at(order.price)
        if not order.notional_fits() or (level is not None and not level.has_room_for(order.leaves_quantity)):
            _cancel_remainder(order, Reason.OUT_OF_RANGE, book, registry, journal)
            return
    side.add(order)


def _trade(
    taker: Order, makers: BookSide, limit_rank: i64, book: OrderBook, registry: OrderRegistry, journal: Journal
) -> Reason | None:
    """Trade with the first order at the best price until nothing is left, or nothing within reach.

    Returns what stopped the taker before its quantity and its limit did: `volatility` if the next trade would have left
    the band, `out_of_range` if its notional would have left 64 bits (a maker's never does, see `_rest`),
    `too_many_matches`, or `market_protection`. Self-trade prevention closes the taker itself.
    """
    prevents = taker.self_trade_prevention != NO_PREVENTION
    settlement = book.listing.settlement
    matches_left = registry.most_matches
    while taker.leaves_quantity > 0:
        level = makers.best
        if level is None:
            return None
        if level.rank > limit_rank:
            return Reason.MARKET_PROTECTION if taker.price == NONE else None
        if matches_left == 0:
            return Reason.TOO_MANY_MATCHES
        matches_left -= 1
        price = level.price
        maker = level.head
        assert maker is not None, "an empty level stayed in the book"
        if registry.has_ending and end_if_ending(maker, book, registry, journal):
            continue
        if prevents and maker.account is taker.account:
            prevent_self_trade(taker, maker, book, registry, journal)
            if taker.status != OPEN:
                return None
            continue
        if not book.lowest_trade <= price <= book.highest_trade:
            return Reason.VOLATILITY
        quantity = maker.leaves_quantity - maker.hidden_quantity
        quantity = min(quantity, taker.leaves_quantity)
        if not product_fits(price, quantity, taker.notional):
            return Reason.OUT_OF_RANGE
        taker.fill(price, quantity)
        maker.fill(price, quantity)
        level.trade(maker, quantity)
        book.last_trade = price
        if settlement is not None:
            settle(settlement, maker, taker, price, quantity)
        journal.traded(book, maker, taker, price, quantity, in_auction=False)
        if maker.order_list is not None or taker.order_list is not None:
            tell_lists(maker, taker, book, registry, journal)
        after_fill(maker, level, makers, book, registry, journal)
    return None


def after_fill(
    order: Order, level: PriceLevel, side: BookSide, book: OrderBook, registry: OrderRegistry, journal: Journal
) -> None:
    """A waiting order has traded: it ends if nothing is left, and an iceberg shows its next tip."""
    if order.leaves_quantity == 0:
        side.remove(order)
        registry.close(order, FILLED)
        journal.filled(order)
    elif order.leaves_quantity == order.hidden_quantity:
        level.refresh(order)
        journal.order_event(ORDER_RESTATED, book, order, Reason.ICEBERG_REFRESH, NONE)


def _why_it_cannot_fill(
    taker: Order, makers: BookSide, limit_rank: i64, book: OrderBook, registry: OrderRegistry
) -> Reason | None:
    """None if the whole quantity would trade now. It goes through the matches that `_trade` would have.

    O(log levels) if the book has too little within reach, and otherwise O(matches).
    """
    needed = taker.leaves_quantity
    if not makers.has_within(needed, limit_rank):
        return _BY_FOK
    prevention, notional = taker.self_trade_prevention, taker.notional
    matches_left = registry.most_matches
    next_tips: deque[tuple[int, int]] = deque()  # What each iceberg of the level still hides, and its tip.
    level = makers.best
    while level is not None and level.rank <= limit_rank:
        price, maker = level.price, level.head
        while maker is not None or next_tips:
            if matches_left == 0:
                return Reason.TOO_MANY_MATCHES
            matches_left -= 1
            registry.looks += 1
            if maker is None:
                left, tip = next_tips.popleft()
                # Without a limit, the tips need not be counted.
                shown: i64 = left if registry.most_matches == MAX_INTEGER else min(left, tip)
            else:
                order, maker = maker, maker.next
                if registry.is_ending(order):
                    continue
                if prevention != NO_PREVENTION and order.account is taker.account:
                    if prevention == CANCEL_OLDEST:
                        continue
                    return _BY_FOK
                left, tip = order.leaves_quantity, order.display_quantity
                shown = order.leaves_quantity - order.hidden_quantity
            quantity = min(shown, needed)
            if not (book.lowest_trade <= price <= book.highest_trade and product_fits(price, quantity, notional)):
                return _BY_FOK
            needed -= quantity
            if needed == 0:
                return None
            notional += price * quantity
            if left > shown:
                next_tips.append((left - shown, tip))
        level = level.worse
    return _BY_FOK


def _cancel_remainder(order: Order, reason: Reason, book: OrderBook, registry: OrderRegistry, journal: Journal) -> None:
    """End an order that is in no book."""
    end_order(order, CANCELED, reason, book, registry, journal)
