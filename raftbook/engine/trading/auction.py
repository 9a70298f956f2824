# Compiled with mypyc.
"""Call auctions: finds the single clearing price of the collected orders, and trades them at it (the uncross).

The price is chosen by four criteria in turn, like those of Nasdaq (Equity 4, Rule 4752(d)(2)) and Xetra: the largest
traded quantity; the smallest imbalance; no unfilled order with a better limit; the nearest to the last trade. Every
multiple of the tick is a candidate.

The demand D(p) is the market buys plus the bids at p or above. The supply S(p) is the market sells plus the asks at p
or below. As p rises, D falls and S rises, in steps. So the best prices form one range, where the two curves cross. A
binary search over the sums in the book's tree finds it.
"""

from typing import TYPE_CHECKING, NamedTuple, final

from raftbook.engine.book.price_level import PriceLevel
from raftbook.engine.instrument.amounts import product_fits
from raftbook.engine.trading.endings import end_order, tell_lists
from raftbook.engine.trading.matching import after_fill, why_it_cannot_rest
from raftbook.engine.trading.settlement import settle
from raftbook.vocabulary.codes import AUCTION, AUCTION_UNCROSSED, CANCELED, NONE
from raftbook.vocabulary.events import NO_INDICATION, Indication
from raftbook.vocabulary.types import CLEARING_LEVEL, MAX_INTEGER, Reason, Side

if TYPE_CHECKING:
    from raftbook.engine.book.order import Order
    from raftbook.engine.book.order_book import BookSide, OrderBook
    from raftbook.engine.book.registry import OrderRegistry
    from raftbook.engine.state.event_writer import EventWriter


class _Clearing(NamedTuple):
    """A clearing price, with the demand and the supply at it."""

    price: int
    demand: int
    supply: int


def indication(book: OrderBook, feature_level: int) -> Indication:
    """The price, quantity and imbalance that an uncross would have now. O(log² levels)."""
    clearing = _clearing(book, feature_level >= CLEARING_LEVEL)
    if clearing is None:
        return NO_INDICATION
    price, demand, supply = clearing
    side = None if demand == supply else Side.BUY if demand > supply else Side.SELL
    traded, imbalance = min(demand, supply), abs(demand - supply)
    return Indication(price, min(traded, MAX_INTEGER), min(imbalance, MAX_INTEGER), side)


def has_work(book: OrderBook) -> bool:
    """Whether an uncross would trade or cancel something. O(1)."""
    best_bid = book.bids.best
    if best_bid is not None and book.asks.reaches(best_bid.price):
        return True
    return book.bids.unpriced.head is not None or book.asks.unpriced.head is not None or len(book.until_uncross) > 0


def uncross(book: OrderBook, registry: OrderRegistry, writer: EventWriter, feature_level: int) -> None:
    """Trade at the clearing price until the book is not crossed. Then cancel the orders that cannot stay in it.

    This takes one round, unless an order had to be canceled with `out_of_range`. O(log levels) for each trade.
    """
    if registry.level5 is not None:
        registry.level5.before_uncross(book)
    outcome = indication(book, feature_level)
    if outcome.price is None and book.phase == AUCTION:
        writer.auction_event(AUCTION_UNCROSSED, book, NO_INDICATION)
    while outcome.price is not None:
        traded = _trade_at(outcome.price, book, registry, writer)
        writer.auction_event(AUCTION_UNCROSSED, book, outcome._replace(quantity=min(traded, MAX_INTEGER)))
        outcome = indication(book, feature_level)
    left_over = [*book.bids.unpriced, *book.asks.unpriced, *book.until_uncross.values()]
    for order in sorted(left_over, key=lambda order: order.order_id):
        end_order(order, CANCELED, why_it_cannot_rest(order), book, registry, writer)
        writer.note_long_work()


def _trade_at(price: int, book: OrderBook, registry: OrderRegistry, writer: EventWriter) -> int:
    """Match buys and sells in priority order, until one side has none at this price. Returns the quantity traded."""
    total: int = 0
    while True:
        buy, sell = first_at(book.bids, price), first_at(book.asks, price)
        if buy is None or sell is None:
            return total
        # Typed as `int`, so that the total may exceed 64 bits in compiled code.
        quantity: int = min(buy.leaves_quantity - buy.hidden_quantity, sell.leaves_quantity - sell.hidden_quantity)
        unfit: Order | None = next(
            (order for order in (buy, sell) if not product_fits(price, quantity, order.notional)), None
        )
        if unfit is not None:
            end_order(unfit, CANCELED, Reason.OUT_OF_RANGE, book, registry, writer)
            continue
        maker, taker = (buy, sell) if buy.order_id < sell.order_id else (sell, buy)
        for order in (maker, taker):
            assert order.level is not None
            order.fill(price, quantity)
            order.level.trade(order, quantity)
        book.last_trade = price
        if book.listing.settlement is not None:
            settle(book.listing.settlement, maker, taker, price, quantity)
        writer.traded(book, maker, taker, price, quantity, in_auction=True)
        tell_lists(maker, taker, book, registry, writer)
        for order in (maker, taker):
            assert order.level is not None
            if order.leaves_quantity and order.price != NONE and not order.notional_fits():
                # A sell that traded above its limit price has a larger notional than validation checked. Cancel its
                # remainder now, so that no later trade overflows the notional.
                end_order(order, CANCELED, Reason.OUT_OF_RANGE, book, registry, writer)
                continue
            after_fill(order, order.level, book.side_of(order.side), book, registry, writer)
            if order.leaves_quantity == 0:
                book.until_uncross.pop(order.order_id, None)
        total += quantity
        writer.note_long_work()


def first_at(side: BookSide, price: int) -> Order | None:
    """The first order of the side that accepts this price."""
    if side.unpriced.head is not None:
        return side.unpriced.head
    return side.best.head if side.best is not None and side.best.rank <= price * side.sign else None


class _Step(NamedTuple):
    """One step of a curve: the `quantity` at `price`, and the total quantity `before` it, at better prices."""

    price: int
    before: int
    quantity: int


@final
class _Curve:
    """The demand or supply curve of one side of the book, as steps, best price first.

    Orders without a price count as orders at `farthest`, the highest possible bid or the lowest possible ask. After the
    last step, the price is `end`.
    """

    __slots__ = ("_end", "_farthest", "_side")

    def __init__(self, side: BookSide, *, farthest: int, end: int) -> None:
        self._side = side
        self._farthest = farthest
        self._end = end

    @property
    def total(self) -> int:
        return self._side.unpriced.total + self._side.tree.root.total

    def step_at(self, quantity: int) -> _Step:
        """The step at which the side's cumulative quantity reaches `quantity`. O(log levels)."""
        unpriced, best = self._side.unpriced.total, self._side.best
        at_farthest = unpriced + (best.total if best is not None and best.price == self._farthest else 0)
        if quantity <= at_farthest:
            return _Step(self._farthest, 0, at_farthest)
        level, before = self._side.tree.reached_by(quantity - unpriced)
        if isinstance(level, PriceLevel):
            return _Step(level.price, unpriced + before, level.total)
        return _Step(self._end, unpriced + before, 0)

    def step_after(self, step: _Step) -> _Step:
        return self.step_at(step.before + step.quantity + 1)


def _most_traded(demand: _Curve, supply: _Curve) -> int:
    """The largest quantity that can trade at one price. Each round of the binary search removes at least one step."""
    least, most = 0, min(demand.total, supply.total)
    while least < most:
        middle = (least + most + 1) // 2
        bid, ask = demand.step_at(middle), supply.step_at(middle)
        if bid.price >= ask.price:
            least = min(bid.before + bid.quantity, ask.before + ask.quantity)
        else:
            most = max(bid.before, ask.before)
    return least


def _candidates(book: OrderBook, clears: bool) -> tuple[int, int]:
    """The lowest and the highest price that the auction can have."""
    tick: int = book.instrument.tick_size
    contract = book.listing.contract
    if contract is None:
        return tick, MAX_INTEGER // tick * tick
    return (0, contract.width) if clears else (tick, contract.width - tick)


def _clearing(book: OrderBook, clears: bool) -> _Clearing | None:
    """Find the clearing price.

    Returns None if nothing can trade, or if there is neither a limit price nor a last trade to derive a price from.
    `clears` says whether the rules of CLEARING_LEVEL apply.
    """
    tick = book.instrument.tick_size
    lowest_price, highest_price = _candidates(book, clears)
    demand = _Curve(book.bids, farthest=highest_price, end=lowest_price - tick)
    supply = _Curve(book.asks, farthest=lowest_price, end=highest_price + tick)
    traded = _most_traded(demand, supply)
    if traded == 0:
        return None
    bid, ask = demand.step_at(traded), supply.step_at(traded)
    next_bid, next_ask = demand.step_after(bid), supply.step_after(ask)
    bought, sold = next_bid.before, next_ask.before
    # From `lowest` to `highest`, demand is `bought` and supply is `sold`. Outside that range, one of them changes.
    lowest = max(ask.price, next_bid.price + tick)
    highest = min(bid.price, next_ask.price - tick)
    if lowest <= highest:
        # The side with more quantity is only partly filled at its worst price that trades. If the orders there are
        # limit orders, their limit price is the clearing price.
        if clears and bought > sold and book.bids.reaches(bid.price):
            lowest = bid.price
        elif clears and sold > bought and book.asks.reaches(ask.price):
            highest = ask.price
        price = _choose(lowest, highest, book, clears)
        return None if price is None else _Clearing(price, bought, sold)

    # `bought` equals `sold`, but the next bid and the next ask are one tick apart. So at every price, one of these two
    # levels accepts the price and stays unfilled: it is the imbalance. Prefer the prices with the smaller imbalance.
    highest_with_bid, lowest_with_ask = highest, lowest
    with_bid, with_ask = next_bid.quantity, next_ask.quantity
    lowest = max(ask.price, demand.step_after(next_bid).price + tick) if with_bid <= with_ask else lowest_with_ask
    highest = min(bid.price, supply.step_after(next_ask).price - tick) if with_ask <= with_bid else highest_with_bid
    if clears:  # The next bid and the next ask both stay unfilled, so the price must lie between their limits.
        lowest, highest = max(lowest, highest_with_bid), min(highest, lowest_with_ask)
    price = _choose(lowest, highest, book, clears)
    if price is None:
        return None
    if price <= highest_with_bid:
        return _Clearing(price, bought + with_bid, sold)
    return _Clearing(price, bought, sold + with_ask)


def _choose(lowest: int, highest: int, book: OrderBook, clears: bool) -> int | None:
    """Pick the auction price from a range of equally good ones: the nearest to the last trade.

    Without a last trade, it is the middle of the range, or its only bounded end. None if no order names a price.
    """
    if book.last_price is not None:
        return min(max(book.last_price, lowest), highest)
    tick = book.instrument.tick_size
    lowest_price, highest_price = _candidates(book, clears)
    has_low_end, has_high_end = lowest > lowest_price, highest < highest_price
    middle = lowest + (highest - lowest) // tick // 2 * tick
    if has_low_end and has_high_end:
        return middle
    if has_low_end or has_high_end:
        return lowest if has_low_end else highest
    # The range spans all possible prices, so they are equally good. The auction then has a price only if a sell is
    # limited at the lowest possible price, or a buy at the highest.
    if not (book.asks.reaches(lowest) or book.bids.reaches(highest)):
        return None
    if clears and book.listing.is_contract:
        return middle  # Both sides accept any price, so favour neither.
    return lowest if book.asks.reaches(lowest) else highest
