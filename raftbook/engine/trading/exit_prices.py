# Compiled with mypyc.
"""Compares the prices of a list's exits with that of its entry order (rule 76).

An exit on the wrong side would sell at a loss as soon as the entry order is filled. So the list is refused first.
"""

from typing import TYPE_CHECKING, final

from raftbook.engine.book.order import trigger_of
from raftbook.engine.instrument.amounts import Refusal, decimal_text
from raftbook.engine.trading.validation import is_reached
from raftbook.vocabulary.codes import ABOVE, BELOW, LIMIT, NONE, SELL, STOP, TRADING
from raftbook.vocabulary.types import HUNDRED_PERCENT, Reason

if TYPE_CHECKING:
    from raftbook.engine.book.order_book import OrderBook
    from raftbook.engine.book.terms import OrderTerms, Tail


@final
class Prices:
    """The prices of an order that is new, or as a replace would leave it. `waits` is true for an untriggered stop."""

    __slots__ = ("order_type", "price", "side", "stop_price", "trailing_percent", "trigger", "waits")

    def __init__(self, side: int, order_type: int, tail: Tail | None, terms: OrderTerms, *, waits: bool) -> None:
        self.side = side
        self.order_type = order_type
        self.price: int = terms.price
        self.stop_price: int = terms.stop_price
        self.trailing_percent: int = NONE if tail is None else tail.trailing_percent
        self.trigger: int = trigger_of(order_type, side, tail)
        self.waits = waits


def reference_price(entry: OrderTerms, book: OrderBook) -> int:
    """The highest price, other than the last trade, at which the entry order may be expected to trade. Or NONE."""
    return max(NONE if book.bids.best is None else book.bids.best.price, entry.price, entry.stop_price)


def _entry_price(entry: Prices, book: OrderBook) -> int:
    """The price at which the entry order is expected to trade, or NONE."""
    if entry.waits and entry.trailing_percent != NONE:
        return NONE
    if entry.waits and not is_reached(entry.trigger, entry.stop_price, book):
        return entry.stop_price
    makers = book.opposite_of(entry.side)
    if book.phase == TRADING and makers.best is not None and (entry.price == NONE or makers.reaches(entry.price)):
        return makers.best.price
    return entry.stop_price if entry.order_type == STOP else entry.price


def refusal_of_exit(order: Prices, entry: Prices, book: OrderBook) -> Refusal | None:
    """Returns a refusal if the exit is on the wrong side of the entry order. O(1)."""
    entry_price = _entry_price(entry, book)
    name, price, trigger = "stop_price", order.stop_price, order.trigger
    if order.order_type == LIMIT and order.side != entry.side:
        name, price, trigger = "price", order.price, ABOVE if order.side == SELL else BELOW
    if entry_price == NONE or (price != NONE and (entry_price < price if trigger == ABOVE else entry_price > price)):
        return None
    if order.trailing_percent == NONE:
        if price == NONE:
            return None
        where = "above" if trigger == ABOVE else "below"
        return Refusal(
            Reason.INVALID_ORDER,
            f"{name} {_text(price, book)} must be {where} the entry order's price {_text(entry_price, book)}, or the "
            "exit would run without a profit as soon as it starts; check the prices",
        )
    tick: int = book.listing.tick_size
    trigger_price = -(-entry_price * (HUNDRED_PERCENT + order.trailing_percent) // (HUNDRED_PERCENT * tick)) * tick
    if order.order_type != STOP or order.price == NONE or order.price >= trigger_price:
        return None
    return Refusal(
        Reason.INVALID_ORDER,
        f"the stop pays at most {_text(order.price, book)}, but would be triggered at {_text(trigger_price, book)} "
        f"after the entry at {_text(entry_price, book)}; enter a stop_limit with trailing_percent and a higher price",
    )


def _text(price: int, book: OrderBook) -> str:
    return decimal_text(price + book.instrument.floor, book.listing.price_decimals)
