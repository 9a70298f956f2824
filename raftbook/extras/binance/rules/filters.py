"""Checks orders against Binance's filters. Pure: the caller supplies the orders, the last price and the counts."""

import math
from collections.abc import Callable, Iterable, Mapping, Sequence
from decimal import Decimal
from fractions import Fraction
from typing import Final, NamedTuple

from raftbook.cluster.config.binance_rules import Filter
from raftbook.vocabulary.types import Side


class FilteredFields(NamedTuple):
    """The fields of a new order that filters check.

    `prices` holds the limit price and the pegged price, if any. `amount` is the `quoteOrderQty`. The pending order of
    an OPO list has neither an `amount` nor a `quantity`.
    """

    side: Side
    quantity: Fraction | None
    prices: tuple[Fraction, ...] = ()
    amount: Fraction | None = None
    stop_price: Fraction | None = None
    iceberg_quantity: Fraction | None = None
    trailing_delta: int | None = None
    triggers_above: bool = False


class Counts(NamedTuple):
    """Open orders and lists. Binance calls stop-loss and take-profit orders "algo" orders."""

    orders: int = 0
    algo_orders: int = 0
    iceberg_orders: int = 0
    lists: int = 0


def broken_by_terms(
    filters: Iterable[Filter], orders: Sequence[FilteredFields], last_price: Fraction | None
) -> str | None:
    """Returns the type of the first filter that any of the orders fails, or None."""
    for one in filters:
        passes = _CHECKS.get(one.filter_type)
        if passes is not None and not all(passes(one, order, last_price) for order in orders):
            return one.filter_type
    return None


def broken_by_counts(filters: Iterable[Filter], before: Counts, added: Counts) -> str | None:
    """The type of the first filter whose limit the `added` orders would exceed."""
    for one in filters:
        limits = one.max_num_orders, one.max_num_algo_orders, one.max_num_iceberg_orders, one.max_num_order_lists
        for limit, count, more in zip(limits, before, added, strict=True):
            if limit is not None and more and count + more > limit:
                return one.filter_type
    return None


def _fits(value: Fraction, least: Decimal | None, most: Decimal | None, step: Decimal | None = None) -> bool:
    """Whether the value is within the limits and a multiple of `step`. A limit of 0 does not apply."""
    is_in_range = value >= Fraction(least or 0) and (not most or value <= Fraction(most))
    return is_in_range and (not step or value % Fraction(step) == 0)


def _price(one: Filter, order: FilteredFields, _: Fraction | None) -> bool:
    prices = filter(None, (*order.prices, order.stop_price))
    return all(_fits(price, one.min_price, one.max_price, one.tick_size) for price in prices)


def _percent_price(one: Filter, order: FilteredFields, last_price: Fraction | None) -> bool:
    if order.side is Side.BUY:
        down, up = one.bid_multiplier_down, one.bid_multiplier_up
    else:
        down, up = one.ask_multiplier_down, one.ask_multiplier_up
    down, up = down or one.multiplier_down, up or one.multiplier_up
    return not last_price or all(_fits(price / last_price, down, up) for price in order.prices)


def _lot_size(one: Filter, order: FilteredFields, _: Fraction | None) -> bool:
    quantities = filter(None, (order.quantity, order.iceberg_quantity))
    return all(_fits(quantity, one.min_qty, one.max_qty, one.step_size) for quantity in quantities)


def _market_lot_size(one: Filter, order: FilteredFields, last_price: Fraction | None) -> bool:
    if order.amount and last_price:
        return _fits(order.amount / last_price, None, one.max_qty)
    return bool(order.prices) or _lot_size(one, order, last_price)


def _notional(one: Filter, order: FilteredFields, last_price: Fraction | None) -> bool:
    """Checks the notional. An order without a price is valued at its stop price, or else at the last trade."""
    least, most, prices = one.min_notional, one.max_notional, order.prices
    if not prices:
        least = None if False in (one.apply_to_market, one.apply_min_to_market) else least
        most = most if one.apply_max_to_market else None
        prices = (*filter(None, [order.stop_price or last_price]),)
    notionals = [price * order.quantity for price in prices] if order.quantity else filter(None, [order.amount])
    return all(_fits(notional, least, most) for notional in notionals)


def _iceberg_parts(one: Filter, order: FilteredFields, _: Fraction | None) -> bool:
    if not (one.limit and order.quantity and order.iceberg_quantity):
        return True
    return math.ceil(order.quantity / order.iceberg_quantity) <= one.limit


def _trailing_delta(one: Filter, order: FilteredFields, _: Fraction | None) -> bool:
    if order.triggers_above:
        least, most = one.min_trailing_above_delta, one.max_trailing_above_delta
    else:
        least, most = one.min_trailing_below_delta, one.max_trailing_below_delta
    return order.trailing_delta is None or (least or 0) <= order.trailing_delta <= (most or math.inf)


_CHECKS: Final[Mapping[str, Callable[[Filter, FilteredFields, Fraction | None], bool]]] = {
    "PRICE_FILTER": _price,
    "PERCENT_PRICE": _percent_price,
    "PERCENT_PRICE_BY_SIDE": _percent_price,
    "LOT_SIZE": _lot_size,
    "MARKET_LOT_SIZE": _market_lot_size,
    "MIN_NOTIONAL": _notional,
    "NOTIONAL": _notional,
    "ICEBERG_PARTS": _iceberg_parts,
    "TRAILING_DELTA": _trailing_delta,
}
