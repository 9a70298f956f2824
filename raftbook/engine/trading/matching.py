# Compiled with mypyc.
"""Matches an arriving order against the book by price and time, and then rests or cancels its remainder.

This is the one place where an order trades with the book (auction.py lets a whole book trade with itself). `arrive`
runs an order that is in no book: a new one, one that lost its place by a replace, an elected stop, or an exit. The
rules are those of every price-time market (Nasdaq Equity 4, Rule 4757; CME's FIFO):

1. The best price trades first. At one price, the order that has waited longest trades first.
2. A trade prints at the price of the order that was resting.
3. The remainder of a limit order rests if its time in force allows. Any other remainder is canceled, with `ioc`, or
   with `no_liquidity` for a market order. A `fok` is all or nothing, so it checks the book before it trades.

Three things can stop an order early: an order of its own account (self_trade.py), the
protection of market orders, and the price band, whose breach starts an auction.

A market order never rests while trading, whatever its time in force: `gtc` means the same as `ioc` (Binance spot
reports its market orders as GTC, and they behave so). In an auction nothing trades, and every order waits.
"""

from typing import TYPE_CHECKING, Final

from raftbook.engine.book.account_limits import LOOKS_OF_A_PEAK
from raftbook.engine.instrument.amounts import product_fits
from raftbook.engine.trading.endings import end_order, tell_lists
from raftbook.engine.trading.limits import set_reach
from raftbook.engine.trading.self_trade import before_resting, prevent_self_trade
from raftbook.engine.trading.settlement import settle
from raftbook.vocabulary.codes import (
    AUCTION,
    BUY,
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

    from raftbook.engine.book.order import Order
    from raftbook.engine.book.order_book import BookSide, OrderBook
    from raftbook.engine.book.price_level import PriceLevel
    from raftbook.engine.book.registry import OrderRegistry
    from raftbook.engine.state.event_writer import EventWriter

# Cache these enum members. Compiled, a module's own Final is found at once, but a member is looked up each time.
_BY_FOK: Final = Reason.FOK
_BY_IOC: Final = Reason.IOC
_NO_LIQUIDITY: Final = Reason.NO_LIQUIDITY


def arrive(order: Order, book: OrderBook, registry: OrderRegistry, writer: EventWriter) -> None:
    """Trade the order, then let its remainder rest or cancel it. In an auction, the order waits.

    O(log levels) for each trade, and for the remainder. `fok` looks ahead first (`_can_fill`).
    """
    if book.phase == AUCTION:
        _gather(order, book, registry, writer)
        return
    time_in_force = order.time_in_force
    remainder_reason: Reason | None = None
    makers = book.opposite_of(order.side)
    if makers.best is not None and (order.price == NONE or makers.reaches(order.price)):
        limit_rank = set_reach(order.price, order.side, book)
        obstacle: Reason | None = None
        if registry.level5 is not None:
            obstacle = registry.level5.why_it_cannot_trade(order, makers, limit_rank, book)
        elif time_in_force == FOK and not _can_fill(order, makers, limit_rank, book, registry, writer):
            obstacle = _BY_FOK
        if obstacle is not None:
            _cancel_remainder(order, obstacle, book, registry, writer)
            return
        stopped_by = _trade(order, makers, limit_rank, book, registry, writer)
        if order.leaves_quantity == 0:
            if order.status == OPEN:
                _end_taker(order, book, registry, writer)
            return
        if stopped_by is not None:
            if stopped_by is Reason.OUT_OF_RANGE or stopped_by is Reason.TOO_MANY_MATCHES:
                _cancel_remainder(order, stopped_by, book, registry, writer)
                return
            if stopped_by is Reason.VOLATILITY:
                writer.status_changed(book, AUCTION, stopped_by)
            remainder_reason = stopped_by
    elif time_in_force == FOK:
        remainder_reason = _BY_FOK
    if order.price == NONE or time_in_force in (IOC, FOK) or order.order_type == STOP:
        _cancel_remainder(order, remainder_reason or why_it_cannot_rest(order), book, registry, writer)
    else:
        _rest(order, book, registry, writer)


def why_it_cannot_rest(order: Order) -> Reason:
    """The reason for cancelling the remainder of an order that may not rest.

    That is a market order, a `stop` with a protection price, an `ioc`, or an order at a contract's floor or cap.
    """
    if order.price == NONE:
        return _NO_LIQUIDITY
    if order.order_type == STOP:
        return Reason.MARKET_PROTECTION
    return _BY_IOC if order.time_in_force == IOC else _NO_LIQUIDITY


def waits_for_uncross(order: Order) -> bool:
    """Whether a priced order lasts only until the uncross: an `ioc`, a `stop`, or one at a contract's floor or cap."""
    price: int = order.price
    contract = order.listing.contract
    if contract is not None and price in (0, contract.width):
        return True
    return price != NONE and (order.time_in_force == IOC or order.order_type == STOP)


def _end_taker(order: Order, book: OrderBook, registry: OrderRegistry, writer: EventWriter) -> None:
    """Close a taker that has traded its whole quantity.

    An order with `spend` or `proceeds` ends as canceled, not filled, if the book had too little liquidity to trade that
    whole amount of money.
    """
    if order.entered is not None and order.entered.cut_short is not None:
        _cancel_remainder(order, order.entered.cut_short, book, registry, writer)
    else:
        registry.close(order, FILLED)
        writer.filled(order)


def _gather(order: Order, book: OrderBook, registry: OrderRegistry, writer: EventWriter) -> None:
    """Add an order to a book in auction, where it waits for the uncross."""
    assert order.time_in_force != FOK, "a fok is refused in an auction"
    _rest(order, book, registry, writer)
    if order.status == OPEN and waits_for_uncross(order):
        book.until_uncross[order.order_id] = order


def _rest(order: Order, book: OrderBook, registry: OrderRegistry, writer: EventWriter) -> None:
    """Put the order into the book, or cancel it if its notional or its price level's total could exceed 64 bits.

    Validation has checked new orders and replaces for both overflows. So only three kinds of orders can be canceled for
    them here: a sell that traded above its limit price, a triggered stop, and an exit of a list. O(log levels).
    """
    if book.listing.forbids_self_trades:
        before_resting(order, book, registry, writer)
        if order.status != OPEN:
            return
    side = book.side_of(order.side)
    if order.price != NONE and (order.notional != 0 or order.stop_price != NONE or order.tail is not None):
        level = side.level_at(order.price)
        if not order.notional_fits() or (level is not None and not level.has_room_for(order.leaves_quantity)):
            _cancel_remainder(order, Reason.OUT_OF_RANGE, book, registry, writer)
            return
    side.add(order)


def _trade(
    taker: Order, makers: BookSide, limit_rank: i64, book: OrderBook, registry: OrderRegistry, writer: EventWriter
) -> Reason | None:
    """Match the taker against the best resting orders, until it is filled or none is within its limit.

    Returns the reason if the taker was stopped early: `volatility` if the next trade would have left
    the band, `out_of_range` if its notional would have exceeded 64 bits (a maker's never does, see `_rest`), or
    `market_protection`. Self-trade prevention closes the taker itself.
    """
    prevents = taker.self_trade_prevention != NO_PREVENTION
    settlement = book.listing.settlement
    level5 = registry.level5
    while taker.leaves_quantity > 0:
        level = makers.best
        if level is None:
            return None
        if level.rank > limit_rank:
            return Reason.MARKET_PROTECTION if taker.price == NONE else None
        price = level.price
        maker = level.head
        assert maker is not None, "an empty level stayed in the book"
        if level5 is not None:
            if not level5.count_match():
                return Reason.TOO_MANY_MATCHES
            if level5.end_if_ending(maker):
                continue
        writer.note_long_work()
        if prevents and maker.account is taker.account:
            prevent_self_trade(taker, maker, book, registry, writer)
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
        writer.traded(book, maker, taker, price, quantity, in_auction=False)
        if maker.order_list is not None or taker.order_list is not None:
            tell_lists(maker, taker, book, registry, writer)
        after_fill(maker, level, makers, book, registry, writer)
    return None


def after_fill(
    order: Order, level: PriceLevel, side: BookSide, book: OrderBook, registry: OrderRegistry, writer: EventWriter
) -> None:
    """Update a resting order after a trade: close it if it is filled, or refresh an iceberg whose peak is used up."""
    if order.leaves_quantity == 0:
        side.remove(order)
        registry.close(order, FILLED)
        writer.filled(order)
    elif order.leaves_quantity == order.hidden_quantity:
        level.refresh(order)
        registry.limits.use(order.account.name, LOOKS_OF_A_PEAK, writer.time)
        writer.order_event(ORDER_RESTATED, book, order, Reason.ICEBERG_REFRESH, NONE)


def _can_fill(
    taker: Order, makers: BookSide, limit_rank: i64, book: OrderBook, registry: OrderRegistry, writer: EventWriter
) -> bool:
    """Whether a `fok` order would be filled completely now. A failed search is charged to the account's allowance.

    An account can read how much allowance it has used. So the charge must not reveal whether the hidden quantity of
    icebergs would have been enough to fill the order.
    """
    name, looks_before = taker.account.name, registry.looks
    if not makers.has_within(taker.leaves_quantity, limit_rank) and (
        registry.limits.allowance(name) == 0 or not _may_meet_obstacle(taker, makers, limit_rank, book, registry)
    ):
        return False
    if _search(taker, makers, limit_rank, book, registry):
        return True
    registry.limits.use(name, registry.looks - looks_before, writer.time)
    return False


def _may_meet_obstacle(
    taker: Order, makers: BookSide, limit_rank: i64, book: OrderBook, registry: OrderRegistry
) -> bool:
    """Whether a price band, an overflow or an own order could stop the order even if the book has enough quantity.

    The answer does not depend on hidden quantities.
    """
    assert makers.best is not None
    highest_price = limit_rank if taker.side == BUY else makers.best.price
    has_band = book.instrument.price_band is not None and book.last_trade > 0
    if has_band or not product_fits(highest_price, taker.leaves_quantity, 0):
        return True
    own = [] if taker.self_trade_prevention == NO_PREVENTION else registry.groups_of(taker.account.name, book.symbol)
    return any(group.side != taker.side for group in own)


def _search(taker: Order, makers: BookSide, limit_rank: i64, book: OrderBook, registry: OrderRegistry) -> bool:
    """Whether the resting orders that `_trade` would match are enough to fill the taker. O(orders)."""
    prevention = taker.self_trade_prevention
    needed: int = taker.leaves_quantity
    notional: int = 0
    level = makers.best
    while level is not None and level.rank <= limit_rank:
        price: int = level.price
        shown: int = 0
        hidden: int = 0  # Hidden quantity trades after all displayed quantity of the level.
        maker = level.head
        while maker is not None:
            registry.looks += 1
            if prevention == NO_PREVENTION or maker.account is not taker.account:
                if not book.lowest_trade <= level.price <= book.highest_trade:
                    return False
                maker_shows: int = maker.leaves_quantity - maker.hidden_quantity
                maker_hides: int = maker.hidden_quantity
                shown, hidden = shown + maker_shows, hidden + maker_hides
                if shown >= needed and notional + price * needed <= MAX_INTEGER:
                    return True
            elif prevention != CANCEL_OLDEST:
                return False
            maker = maker.next
        quantity = min(needed, shown + hidden)
        needed -= quantity
        notional += price * quantity
        if needed == 0 and notional <= MAX_INTEGER:
            return True
        level = level.worse
    return False


def _cancel_remainder(
    order: Order, reason: Reason, book: OrderBook, registry: OrderRegistry, writer: EventWriter
) -> None:
    """End an order that is in no book."""
    end_order(order, CANCELED, reason, book, registry, writer)
