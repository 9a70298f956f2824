# Compiled with mypyc.
"""Validates new orders and replaces, and converts their numbers to the instrument's integer units.

Each function returns the validated terms, or a `Refusal`, and changes nothing. The order of the checks is part of
the behavior, since the first that fails names the reason:

1. shape: the fields go together (`invalid_order`);
2. time: it has not expired already (`expired`); and the level that a peg names exists (`no_liquidity`);
3. precision, tick, lot and 64 bits of each number, never rounded; then the terms that the exchange computes: the
   quantity, or the price of a `stop` that buys;
4. an iceberg's displayed quantity against its total quantity;
5. range: price times quantity, and the total quantity of its price level, fit 64 bits (`out_of_range`);
6. the instrument's own limits (limits.py);
7. `post_only`: it would trade now; a stop: it would be triggered now;
8. money: the account has enough free funds (`insufficient_funds`); then the limit on positions (`position_limit`).
   list_commands.py checks both for the orders of a list.

order_commands.py has the checks before these, and the limits of the account after them.
"""

from typing import TYPE_CHECKING, Final

from raftbook.engine.book.order import trigger_of
from raftbook.engine.book.terms import OrderTerms, number_in
from raftbook.engine.instrument.amounts import Refusal, decimal_text, product_fits
from raftbook.engine.instrument.listing import OrderLeg
from raftbook.engine.state.request import BELOW_ZERO, BEYOND_64_BITS
from raftbook.engine.trading.limits import beyond_limits, price_of_buying_stop
from raftbook.engine.trading.settlement import (
    ANY_QUANTITY,
    at_market,
    beyond_position,
    free_funds,
    refusal_in_contract,
    refusal_of_new_price,
    refusal_without_funds,
)
from raftbook.vocabulary.codes import (
    ABOVE,
    AUCTION,
    BUY,
    DAY,
    FOK,
    GTD,
    IOC,
    LIMIT,
    NO_PREVENTION,
    NONE,
    OPEN,
    REFUSE,
    SAME_SIDE,
    SELL,
    STOP,
    TRADING,
    UNTRIGGERED,
)
from raftbook.vocabulary.events import SET_BY_ENGINE
from raftbook.vocabulary.fields import alternatives
from raftbook.vocabulary.types import (
    ACCOUNT_LIMITS_LEVEL,
    BUYING_STOPS_LEVEL,
    CLEARING_LEVEL,
    DAY_NS,
    HUNDRED_PERCENT,
    MAX_INTEGER,
    MOST_PEAKS,
    ORDER_TYPES,
    STOPS_LEVEL,
    UNSPENT_AMOUNT_LEVEL,
    Number,
    OrderType,
    Reason,
    row_of,
)

if TYPE_CHECKING:
    from mypy_extensions import i64

    from raftbook.engine.book.order import Order
    from raftbook.engine.book.order_book import OrderBook
    from raftbook.engine.book.registry import OrderRegistry
    from raftbook.engine.book.terms import Tail
    from raftbook.engine.instrument.listing import Listing, Settlement
    from raftbook.engine.state.request import EngineRequest
    from raftbook.vocabulary.types import OrderTypeRow

_INVALID: Final = -3
"""Returned in place of a number of units if the value is not valid for the instrument."""


def judge_new_order(
    request: EngineRequest, book: OrderBook, registry: OrderRegistry, time: i64
) -> OrderTerms | Refusal:
    """Validate a new order, and return its terms or a refusal. `time` is log time in ns.

    O(1), unless a peg or the funds of a market order need a walk through the book.
    """
    row = row_of(request.order_type)
    misshapen = _shape_of_new_order(request, row, book)
    if misshapen is not None:
        return misshapen
    if request.tail is None:
        terms = _terms_of_request(request, book, time, None)
    else:
        terms = _terms_with_tail(request, request.tail, book, time)
    if not isinstance(terms, OrderTerms):
        return terms
    if request.quantity == NONE:
        refusal = _set_quantity(request, book, terms)
        if refusal is not None:
            return refusal
    if request.order_type == STOP and request.side == BUY and book.listing.is_spot:
        terms.keep_as_entered()
        refusal = set_price_of_stop(terms, request.tail, book, request.in_list.reference_price)
        if refusal is not None:
            return refusal
    price, quantity = terms.price, terms.quantity
    if terms.display_quantity != NONE:
        refusal = _refusal_of_peak(terms.display_quantity, quantity, named=True)
        if refusal is not None:
            return refusal
    meets_book_at_price = row.has_price and not (row.is_stop or request.in_list.is_exit)
    may_wait = could_wait(request, row, book)
    if price != NONE:
        # Two overflow checks happen later. An order without a price has its notional checked as it trades. A stop has
        # the total quantity of its price level checked when it enters the book.
        if not product_fits(price, quantity, 0):
            return _NOTIONAL_TOO_LARGE
        if meets_book_at_price and may_wait:
            level = book.side_of(request.side).level_at(price)
            if level is not None and not level.has_room_for(quantity):
                return _LEVEL_FULL
    if book.listing.is_limited:
        refusal = beyond_limits(book, price, quantity, book.phase == TRADING and meets_book_at_price, True)
        most = book.instrument.max_open_orders
        if refusal is None and most is not None and (may_wait or request.in_list.place != NONE):
            is_full = registry.in_book(request.account, book.symbol).count + max(0, request.in_list.place) >= most
            refusal = _TOO_MANY_OPEN if is_full else None
        if refusal is not None:
            return refusal
    if row.is_stop and has(request, "trailing_percent"):
        trailing_count = registry.in_book(request.account, book.symbol).trailing_count
        if trailing_count >= registry.most_trailing:
            return _TOO_MANY_TRAILING
    if request.post_only and meets_book_at_price and book.opposite_of(request.side).reaches(price):
        return _WOULD_TRADE
    if row.is_stop and is_reached(trigger_of(request.order_type, request.side, request.tail), terms.stop_price, book):
        has_new_rules = request.level.number >= STOPS_LEVEL
        if _refuses_if_reached(
            request.tail, has_new_rules and not (request.in_list.is_exit or request.in_list.is_legacy)
        ):
            return _WOULD_TRIGGER if has_new_rules else _WOULD_TRIGGER_AT_LEVEL_8
    settlement = book.listing.settlement
    if settlement is not None and request.in_list.place == NONE:
        refusal = _lack_of_funds(request, book, terms, settlement)
        if refusal is None and book.listing.is_limited and book.instrument.max_position is not None:
            exposure = settlement.exposure_of(OrderLeg(request.side, price, quantity, settlement.fees))
            refusal = beyond_position(book.listing, request.known_account, None, exposure)
        if refusal is not None:
            return refusal
    return terms


def could_wait(request: EngineRequest, row: OrderTypeRow, book: OrderBook) -> bool:
    """Whether the new order could stay live after the command that enters it, instead of ending at once."""
    return book.phase != TRADING or row.is_stop or (row.has_price and request.time_in_force not in (IOC, FOK))


def _terms_of_request(
    request: EngineRequest, book: OrderBook, time: i64, replaced: Order | None
) -> OrderTerms | Refusal:
    """Convert the request's numbers to units, and check its expiry, tick and lot.

    The result is the shared object `request.terms`, which the next command overwrites.
    """
    terms, listing = request.terms, book.listing
    terms.expire_time = request.expire_time
    if request.time_in_force == DAY:
        terms.expire_time = _end_of_day(book, time)
    if terms.expire_time != NONE and terms.expire_time <= time:
        return _EXPIRED
    if listing.is_contract:
        takes_bounds = _takes_bounds(request, book, replaced)
        terms.price = _price(request, "price", request.price, request.price_decimals, listing, takes_bounds)
        if terms.price == _INVALID and takes_bounds:
            return refusal_of_price("price", _entered(request, "price"), listing, "be from {} to {}")
    else:  # What `_price` would do, inlined for speed.
        terms.price = _units(request.price, request.price_decimals, listing.price_decimals, listing.tick_size)
    if terms.price == _INVALID:
        return _price_refusal("price", request, listing)
    if request.stop_price != NONE:
        terms.stop_price = _stop_price(request, listing)
        if terms.stop_price == _INVALID:
            return _price_refusal("stop_price", request, listing)
    terms.quantity = _units(request.quantity, request.quantity_decimals, listing.quantity_decimals, listing.lot_size)
    if terms.quantity == _INVALID:
        return _quantity_refusal("quantity", request, listing)
    if request.display_quantity != NONE:
        terms.display_quantity = _units(
            request.display_quantity, request.display_quantity_decimals, listing.quantity_decimals, listing.lot_size
        )
        if terms.display_quantity == _INVALID:
            return _quantity_refusal("display_quantity", request, listing)
    return terms


def _takes_bounds(request: EngineRequest, book: OrderBook, replaced: Order | None) -> bool:
    """Whether the price may equal the contract's floor or cap.

    This is allowed only for an order that goes straight into a running auction, so not for a waiting stop or exit.
    """
    if book.phase != AUCTION or request.level.number < CLEARING_LEVEL:
        return False
    if replaced is None:
        return request.order_type == LIMIT and not request.in_list.is_exit
    return replaced.status == OPEN


def _terms_with_tail(request: EngineRequest, tail: Tail, book: OrderBook, time: i64) -> OrderTerms | Refusal:
    """Convert a request with a tail to terms, and price a pegged order from the book. O(`peg_offset`)."""
    peg, offset = tail.fields.get("peg"), tail.fields.get("peg_offset")
    terms = _terms_of_request(request, book, time, None)
    if peg is None or (not isinstance(terms, OrderTerms) and terms.reason is Reason.EXPIRED):
        return terms
    side = book.side_of(request.side) if peg == SAME_SIDE else book.opposite_of(request.side)
    skipped: int = offset if isinstance(offset, int) else 0
    if len(side.levels) <= skipped:
        return _NO_LEVEL_TO_PEG
    if isinstance(terms, OrderTerms):
        terms.keep_as_entered()
        price = list(side.best_levels(skipped + 1))[skipped].price
        if terms.price == NONE or (price < terms.price if request.side == BUY else price > terms.price):
            terms.price = price
    return terms


def _set_quantity(request: EngineRequest, book: OrderBook, terms: OrderTerms) -> Refusal | None:
    """Set the quantity of an order that names none, or return a refusal. O(orders that it would meet).

    An exit gets the quantity that its entry implies. An order with `spend` or `proceeds` gets the most that it can
    trade for that amount.
    """
    if request.in_list.is_exit:
        terms.keep_as_entered()
        terms.quantity = request.in_list.implied_quantity
        return NO_LOT_FOR_EXIT if terms.quantity == 0 else None
    settlement = book.listing.settlement
    assert settlement is not None, "an instrument without assets has no orders for an amount"
    buys = request.side == BUY
    name = "spend" if buys else "proceeds"
    amount: int | None = getattr(request.command(), name).to_units(settlement.quote_decimals)
    if amount is None:
        return Refusal(Reason.QUANTITY_TOO_PRECISE, f"{name} may have at most {settlement.quote_decimals} decimals")
    if amount > MAX_INTEGER or (buys and request.spend_decimals == BEYOND_64_BITS):
        return Refusal(Reason.OUT_OF_RANGE, f"{name} does not fit 64 bits")
    # The search below sees the hidden quantity of icebergs. Limit the search to what the account can afford, so that a
    # refusal reveals nothing about the hidden quantity beyond that amount.
    unaffordable = ANY_QUANTITY
    is_bounded = request.level.number >= ACCOUNT_LIMITS_LEVEL
    if is_bounded and buys:
        refusal = refusal_without_funds(settlement, request.known_account, BUY, amount, 0)
        if refusal is not None:
            return refusal
    elif is_bounded:
        lot: int = book.listing.lot_size
        unaffordable = (settlement.quantity_of(free_funds(settlement, request.known_account, SELL)) // lot + 1) * lot
    quantity, reason = at_market(settlement, book, request, unaffordable, settlement.fees_of(request.account), amount)
    if is_bounded and not buys and quantity == unaffordable:
        return _SELLS_MORE_THAN_FREE
    is_used_up = reason is Reason.INSUFFICIENT_FUNDS
    if quantity > MAX_INTEGER:
        return Refusal(Reason.OUT_OF_RANGE, f"the quantity would not fit 64 bits; {'spend' if buys else 'sell'} less")
    if quantity == 0:
        if is_used_up:
            return _ONE_LOT_COSTS_MORE if buys else _ONE_LOT_BRINGS_MORE
        if reason is Reason.TOO_MANY_MATCHES:
            return _ONLY_OWN_ORDERS
        return _NOBODY_SELLS if buys else _NOBODY_BUYS
    if buys:
        terms.quantity = quantity
        terms.spend = amount
    entered = terms.keep_as_entered()
    terms.quantity = quantity
    if not is_used_up and request.level.number >= UNSPENT_AMOUNT_LEVEL:
        entered.cut_short = reason
    return None


def set_price_of_stop(terms: OrderTerms, tail: Tail | None, book: OrderBook, reference_price: int) -> Refusal | None:
    """Give a buy `stop` in a spot instrument a limit price, so that its funds can be held. Refuses an overflow.

    Without a stop price, it counts from the last trade, or from `reference_price` if that is higher.
    """
    start: int = terms.stop_price
    if start == NONE:
        start = max(book.last_trade, reference_price)
    price = price_of_buying_stop(book, start, NONE if tail is None else tail.trailing_percent)
    if price > MAX_INTEGER:
        return Refusal(Reason.OUT_OF_RANGE, "the most that this stop may pay does not fit 64 bits")
    terms.price = price
    return None


def is_reached(trigger: i64, stop_price: i64, book: OrderBook) -> bool:
    """Whether there is a stop price, and the last trade has reached it."""
    if NONE in (stop_price, book.last_trade):
        return False
    return book.last_trade >= stop_price if trigger == ABOVE else book.last_trade <= stop_price


def _refuses_if_reached(tail: Tail | None, by_default: bool) -> bool:
    """Whether a stop is refused if its stop price is reached. The default exempts a stop that only starts to trail."""
    named = number_in(tail, "if_reached")
    if named != NONE:
        return named == REFUSE
    return by_default and (tail is None or tail.trailing_percent == NONE)


def _lack_of_funds(
    request: EngineRequest, book: OrderBook, terms: OrderTerms, settlement: Settlement
) -> Refusal | None:
    account, side = request.known_account, request.side
    fees = settlement.fees_of(request.account)
    if settlement.contract is not None:
        exposure = settlement.contract.exposure(side, terms.price, terms.quantity, fees.highest)
        return refusal_in_contract(settlement, account, None, exposure)
    if side == SELL or terms.price != NONE:
        needed = settlement.needed(side, terms.price, terms.quantity, fees)
        return refusal_without_funds(settlement, account, side, needed, 0)
    if terms.spend != NONE:
        return refusal_without_funds(settlement, account, side, terms.spend, 0)
    free = free_funds(settlement, account, side)
    _, reason = at_market(settlement, book, request, terms.quantity, fees, free)
    return refusal_without_funds(settlement, account, side, NONE, 0) if reason is Reason.INSUFFICIENT_FUNDS else None


def _end_of_day(book: OrderBook, time: i64) -> i64:
    """The time at which a `day` order expires: the end of the scheduled trading day, or else midnight UTC."""
    if book.calendar is not None and book.calendar.has_phases:
        return book.calendar.end_of_day(time)
    days: int = time // DAY_NS + 1
    return min(days * DAY_NS, MAX_INTEGER)


def judge_replace(request: EngineRequest, order: Order, book: OrderBook, time: i64) -> OrderTerms | Refusal:
    """Validate a replace, and return the order's new terms or a refusal. O(1).

    A new quantity at or below the filled quantity ends the order, so it needs no further checks.
    """
    misshapen = _shape_of_replace(request, order)
    if misshapen is not None:
        return misshapen
    if request.expire_time != NONE and request.expire_time <= time:
        return _EXPIRED
    changed = _terms_of_request(request, book, -1, order)
    if not isinstance(changed, OrderTerms):
        return changed
    terms = order.terms()
    if changed.price != NONE:
        terms.price = changed.price
    if changed.stop_price != NONE:
        terms.stop_price = changed.stop_price
    if changed.quantity != NONE:
        terms.quantity = changed.quantity
    if changed.display_quantity != NONE:
        terms.display_quantity = NONE if changed.display_quantity == 0 else changed.display_quantity
    if changed.expire_time != NONE:
        terms.expire_time = changed.expire_time
    if terms.quantity > order.quantity and _repeats_old_quantity(order, terms):
        terms.quantity = order.quantity
    if terms.quantity <= order.filled_quantity:
        return terms
    refusal = None
    if changed.stop_price != NONE and order.order_type == STOP and order.price != NONE:
        refusal = set_price_of_stop(terms, order.tail, book, NONE)
    would_trigger = (
        terms.stop_price != order.stop_price
        and order.status == UNTRIGGERED
        and request.level.number >= STOPS_LEVEL
        and (order.order_list is None or not order.order_list.is_legacy)
        and is_reached(order.trigger, terms.stop_price, book)
        and _refuses_if_reached(order.tail, True)
    )
    refusal = refusal or refusal_of_change(
        order,
        terms,
        book,
        has_least=not order.is_lowered,
        names_peak=request.display_quantity != NONE,
        would_trigger=would_trigger,
    )
    return terms if refusal is None else refusal


def _repeats_old_quantity(order: Order, terms: OrderTerms) -> bool:
    """Whether a replace would undo what the venue has done to an order of a list (rule 74).

    FIX repeats the old quantity when it moves an order. With that quantity, an exit would sell more than was bought.
    """
    order_list = order.order_list
    if order_list is None or order_list.is_legacy or order.order_id == order_list.entry_id:
        return False
    if order_list.has_traded and row_of(order.order_type).is_stop:
        return True
    moves = terms.price != order.price or terms.stop_price != order.stop_price
    return moves and terms.quantity == order.entered_terms().lowered_from


def refusal_of_change(
    order: Order,
    terms: OrderTerms,
    book: OrderBook,
    *,
    has_least: bool,
    names_peak: bool = False,
    would_trigger: bool = False,
) -> Refusal | None:
    """Check a live order's new `terms` against ranges, limits and funds. Returns a refusal or None.

    The caller must have checked the terms against the tick and lot size. Funds are not checked for an order in a list.
    `has_least` says whether the least size applies, and `names_peak` whether the command sets `display_quantity`.
    """
    refusal = None
    if terms.display_quantity != NONE:
        refusal = _refusal_of_peak(terms.display_quantity, terms.quantity, named=names_peak)
    if refusal is None and terms.price != NONE:
        refusal = _range_refusal_of_replace(terms, order, book)
    meets_book = book.phase == TRADING and order.status == OPEN
    if refusal is None and book.listing.is_limited:
        refusal = beyond_limits(book, terms.price, terms.quantity, meets_book and terms.price != order.price, has_least)
    if refusal is None and order.post_only and meets_book and terms.price != NONE:
        refusal = _WOULD_TRADE if book.opposite_of(order.side).reaches(terms.price) else None
    if refusal is None and would_trigger:
        refusal = _WOULD_TRIGGER
    settlement = book.listing.settlement
    if refusal is None and settlement is not None and order.order_list is None:
        fees = settlement.fees_of(order.account.name)
        leaves = terms.quantity - order.filled_quantity
        if settlement.contract is not None:
            exposure = settlement.contract.exposure(order.side, terms.price, leaves, fees.highest)
            refusal = refusal_in_contract(settlement, order.account, order.exposure, exposure)
        else:
            needed = settlement.needed(order.side, terms.price, leaves, fees)
            refusal = refusal_without_funds(settlement, order.account, order.side, needed, order.held)
        refusal = refusal or refusal_of_new_price(settlement, order, terms.price)
        if refusal is None and terms.quantity > order.quantity and book.instrument.max_position is not None:
            exposure = settlement.exposure_of(OrderLeg(order.side, terms.price, leaves, fees))
            refusal = beyond_position(book.listing, order.account, order.exposure, exposure)
    return refusal


def _range_refusal_of_replace(terms: OrderTerms, order: Order, book: OrderBook) -> Refusal | None:
    leaves = terms.quantity - order.filled_quantity
    if not product_fits(terms.price, leaves, order.notional):
        return _NOTIONAL_TOO_LARGE
    if order.status != OPEN:
        return None
    level = book.side_of(order.side).level_at(terms.price)
    if level is not None:
        own = order.leaves_quantity if level is order.level else 0
        if not level.has_room_for(leaves - own):
            return _LEVEL_FULL
    return None


def repeats(request: EngineRequest, order: Order) -> bool:
    """Whether the request is a duplicate of the one that placed `order`. O(1).

    It compares with the terms as first entered, ignoring later replaces. 100.5 and 100.50 are the same price.
    """
    listing, entered = order.listing, order.entered_terms()
    quantities = listing.quantity_decimals
    return (
        order.matches(request)
        and _price(request, "price", request.price, request.price_decimals, listing, True) == entered.price
        and _names_quantity(request, entered, listing)
        and _stop_price(request, listing) == entered.stop_price
        and _units(request.display_quantity, request.display_quantity_decimals, quantities, 1)
        == entered.display_quantity
        and request.expire_time == (entered.expire_time if order.time_in_force == GTD else NONE)
    )


def _names_quantity(request: EngineRequest, entered: OrderTerms, listing: Listing) -> bool:
    """Whether the request has the same quantity, or the same `spend`, as the `entered` terms."""
    if request.spend == NONE:
        quantity = _units(request.quantity, request.quantity_decimals, listing.quantity_decimals, 1)
        return entered.spend == NONE and quantity == entered.quantity
    settlement = listing.settlement
    return settlement is not None and entered.spend == _units(
        request.spend, request.spend_decimals, settlement.quote_decimals, 1
    )


# Converting prices and quantities to the instrument's units.


def _units(mantissa: i64, decimals: i64, wanted_decimals: i64, step: i64) -> i64:
    """A number in units of 10**-`wanted_decimals`. NONE stays NONE.

    _INVALID if it has more decimals than that, is no multiple of `step`, or does not fit 64 bits.
    """
    if mantissa == NONE:
        return NONE
    if decimals != wanted_decimals:
        if decimals == BEYOND_64_BITS:
            return _INVALID
        units = Number(mantissa, decimals).to_units(wanted_decimals)
        if units is None or units > MAX_INTEGER:
            return _INVALID
        mantissa = units
    if step != 1 and mantissa % step != 0:
        return _INVALID
    return mantissa


def _price(
    request: EngineRequest, name: str, mantissa: i64, decimals: i64, listing: Listing, takes_bounds: bool
) -> i64:
    """Convert the price field `name` like `_units`. A contract's price becomes its distance from the floor.

    It must lie strictly between the floor and the cap. With `takes_bounds`, it may also equal either.
    """
    contract = listing.contract
    if contract is None or mantissa == NONE:
        return _units(mantissa, decimals, listing.price_decimals, listing.tick_size)
    # The request stores only a marker for a negative or huge number. In that case, read the number from the command
    # itself.
    is_whole = mantissa != BELOW_ZERO and decimals != BEYOND_64_BITS
    number: Number = Number(mantissa, decimals) if is_whole else _entered(request, name)
    units = number.to_units(listing.price_decimals)
    if units is None or units % listing.instrument.tick_size != 0:
        return _INVALID
    price = units if request.counts_from_floor else units - contract.floor
    return price if contract.allows(price, takes_bounds) else _INVALID


def _stop_price(request: EngineRequest, listing: Listing) -> i64:
    return _price(request, "stop_price", request.stop_price, request.stop_price_decimals, listing, False)


def _entered(request: EngineRequest, name: str) -> Number:
    number: Number = getattr(request.command(), name)
    return number


def _price_refusal(name: str, request: EngineRequest, listing: Listing) -> Refusal:
    bounds = "be above {} and below {}"
    if name == "price" and request.level.number >= CLEARING_LEVEL:
        bounds += "; only an auction takes these two prices, and not for a stop or an exit"
    return refusal_of_price(name, _entered(request, name), listing, bounds)


def refusal_of_price(name: str, price: Number, listing: Listing, bounds: str) -> Refusal:
    """Build the refusal for an invalid price. `bounds` is a format string that takes the floor and the cap."""
    decimals, contract = listing.price_decimals, listing.contract
    units = price.to_units(decimals)
    if units is None:
        return Refusal(Reason.PRICE_TOO_PRECISE, f"{name} may have at most {decimals} decimals")
    if units % listing.instrument.tick_size:
        tick = decimal_text(listing.tick_size, decimals)
        return Refusal(Reason.PRICE_NOT_ON_TICK, f"{name} must be a multiple of the tick size {tick}")
    if contract is None:
        return Refusal(Reason.OUT_OF_RANGE, f"{name} does not fit 64 bits")
    floor, cap = decimal_text(contract.floor, decimals), decimal_text(contract.floor + contract.width, decimals)
    return Refusal(Reason.PRICE_OUTSIDE_RANGE, f"{name} must {bounds.format(floor, cap)}")


def _quantity_refusal(name: str, request: EngineRequest, listing: Listing) -> Refusal:
    units = getattr(request.command(), name).to_units(listing.quantity_decimals)
    if units is None:
        return Refusal(Reason.QUANTITY_TOO_PRECISE, f"{name} may have at most {listing.quantity_decimals} decimals")
    if units % listing.instrument.lot_size:
        lot = decimal_text(listing.lot_size, listing.quantity_decimals)
        return Refusal(Reason.QUANTITY_NOT_ON_LOT, f"{name} must be a multiple of the lot size {lot}")
    return Refusal(Reason.OUT_OF_RANGE, f"{name} does not fit 64 bits")


# Checking a command's shape: whether its fields go together.


def _invalid(detail: str) -> Refusal:
    return Refusal(Reason.INVALID_ORDER, detail)


_LEVEL_FULL: Final = Refusal(Reason.OUT_OF_RANGE, "all orders at this price together would not fit 64 bits")
_NOTIONAL_TOO_LARGE: Final = Refusal(
    Reason.OUT_OF_RANGE, "price times quantity would not fit 64 bits; enter a smaller quantity"
)
_TOO_MANY_PEAKS: Final = Refusal(
    Reason.DISPLAY_QUANTITY_TOO_SMALL, f"display_quantity must be at least a {MOST_PEAKS}th of the quantity"
)
_EXPIRED: Final = Refusal(Reason.EXPIRED, "expire_time is not later than log time; enter a later one")
_TOO_MANY_OPEN: Final = Refusal(
    Reason.TOO_MANY_OPEN_ORDERS,
    "the account has as many open orders as it may have here; cancel one, and enter this one under a new id",
)
_TOO_MANY_TRAILING: Final = Refusal(
    Reason.TOO_MANY_OPEN_ORDERS,
    "the account has as many trailing stops as it may have here; cancel one, and enter this one under a new id",
)
_ONLY_OWN_ORDERS: Final = Refusal(
    Reason.TOO_MANY_MATCHES,
    "all resting orders that one order may meet are of this account, or are being canceled; cancel yours, or try again",
)
_WOULD_TRADE: Final = Refusal(
    Reason.POST_ONLY_WOULD_TRADE, "the price crosses the book; enter a price that rests, or drop post_only"
)


_WOULD_TRIGGER: Final = Refusal(
    Reason.WOULD_TRIGGER,
    "the last trade has reached stop_price, so the stop would run at once; check stop_price and trigger, or enter the "
    "stop with if_reached trigger",
)
_WOULD_TRIGGER_AT_LEVEL_8: Final = Refusal(
    Reason.WOULD_TRIGGER, "the last trade has reached stop_price already; enter another one, or drop if_reached"
)
_AMOUNT_IN_CONTRACT: Final = _invalid("an order in a contract cannot have spend or proceeds; give it a quantity")
_NOBODY_SELLS: Final = Refusal(Reason.NO_LIQUIDITY, "there is no order to buy from")
_NOBODY_BUYS: Final = Refusal(Reason.NO_LIQUIDITY, "there is no order to sell to")
_NO_LEVEL_TO_PEG: Final = Refusal(
    Reason.NO_LIQUIDITY, "the book has no such price level to peg to; lower peg_offset, or enter a price without peg"
)
_ONE_LOT_COSTS_MORE: Final = Refusal(Reason.QUANTITY_TOO_SMALL, "one lot costs more than spend")
_ONE_LOT_BRINGS_MORE: Final = Refusal(Reason.QUANTITY_TOO_SMALL, "one lot brings more than proceeds")
_SELLS_MORE_THAN_FREE: Final = Refusal(
    Reason.INSUFFICIENT_FUNDS, "the order would sell more than is free; lower proceeds, or give it a quantity"
)
NO_LOT_FOR_EXIT: Final = Refusal(Reason.QUANTITY_TOO_SMALL, "after its fee, the entry brings less than one lot")


def _label(order_type: int) -> str:
    return OrderType(order_type).label


def _not_allowed(tail: Tail, row: OrderTypeRow) -> Refusal | None:
    for name in tail.fields:
        if name not in row.fields and name not in SET_BY_ENGINE:
            types = [order_type.label for order_type, other in ORDER_TYPES.items() if name in other.fields]
            return _invalid(f"only a {alternatives(types)} order has a {name}")
    return None


def _shape_of_new_order(request: EngineRequest, row: OrderTypeRow, book: OrderBook) -> Refusal | None:
    """Check that a new order's fields go together. The refusals' texts and their order are part of the digest."""
    order_type, time_in_force = request.order_type, request.time_in_force
    if request.spend != NONE:
        if book.listing.is_contract:
            return _AMOUNT_IN_CONTRACT
        if book.listing.settlement is None or "spend" not in row.fields or request.side == SELL:
            return _invalid("spend needs a market order that buys, in an instrument with assets")
        if request.spend <= 0:
            return _invalid("spend must be above zero")
    elif request.quantity <= 0 and not (
        request.quantity == NONE and (request.in_list.is_exit or has(request, "proceeds"))
    ):
        return _invalid("quantity must be above zero")
    if row.has_price:
        if request.price == NONE:
            if not has(request, "peg"):
                return _invalid(f"a {_label(order_type)} order needs a price")
        elif request.price <= 0 and not book.listing.is_contract:
            return _invalid("price must be above zero")
    elif request.price != NONE:
        return _invalid(f"a {_label(order_type)} order has no price; enter a limit or stop_limit order to set one")
    may_rest = row.has_price and time_in_force not in (IOC, FOK)
    if not row.is_stop:
        if request.stop_price != NONE:
            return _invalid("only a stop or stop_limit order has a stop_price")
    else:
        refusal = _shape_of_stop(request, row, book)
        if refusal is not None:
            return refusal
    if request.post_only and not (may_rest and "post_only" in row.fields):
        return _invalid("post_only needs a limit order that may rest: time_in_force gtc, day or gtd")
    if request.display_quantity != NONE:
        if not (may_rest and "display_quantity" in row.fields):
            return _invalid("display_quantity needs an order with a price that may rest: time_in_force gtc, day or gtd")
        if request.display_quantity <= 0:
            return _invalid("display_quantity must be above zero")
    if (request.expire_time != NONE) is not (time_in_force == GTD):
        return _invalid("expire_time goes with time_in_force gtd, and gtd needs one")
    if book.listing.forbids_self_trades and request.self_trade_prevention == NO_PREVENTION:
        return _invalid("this instrument forbids self-trades; leave self_trade_prevention out, or choose another mode")
    return None if request.tail is None else _shape_of_tail(request, request.tail, row, book.listing)


def _shape_of_stop(request: EngineRequest, row: OrderTypeRow, book: OrderBook) -> Refusal | None:
    if request.stop_price == NONE:
        if not has(request, "trailing_percent"):
            return _invalid(f"a {_label(request.order_type)} order needs a stop_price")
        if has(request, "if_reached"):
            return _invalid("if_reached needs a stop_price")
    elif request.stop_price <= 0 and not book.listing.is_contract:
        return _invalid("stop_price must be above zero")
    if not row.has_price and request.side == BUY and book.listing.is_spot:
        if request.level.number < BUYING_STOPS_LEVEL:
            return _invalid("a stop that buys needs a price, so that its money can be held; enter a stop_limit order")
        if request.stop_price == NONE and book.last_trade == NONE and request.in_list.reference_price == NONE:
            return _invalid("before the first trade, nobody knows what this stop would cost; give it a stop_price")
    if request.time_in_force == FOK:
        return _invalid("a stop cannot be fok; enter it as ioc, which trades what it can when it is elected")
    return None


def _shape_of_tail(request: EngineRequest, tail: Tail, row: OrderTypeRow, listing: Listing) -> Refusal | None:
    refusal = _not_allowed(tail, row)
    if refusal is not None:
        return refusal
    if "proceeds" in tail.fields and listing.is_contract:
        return _AMOUNT_IN_CONTRACT
    if "proceeds" in tail.fields and (listing.settlement is None or request.side == BUY):
        return _invalid("proceeds needs a market order that sells, in an instrument with assets")
    if tail.trailing_percent != NONE and not 0 < tail.trailing_percent < HUNDRED_PERCENT:
        return _invalid("trailing_percent must be from 0.01 to 99.99, with at most 2 decimals")
    if "peg_offset" in tail.fields and "peg" not in tail.fields:
        return _invalid("peg_offset needs a peg")
    return None


def has(request: EngineRequest, field: str) -> bool:
    """Whether this field of the tail is set."""
    return request.tail is not None and field in request.tail.fields


def _shape_of_replace(request: EngineRequest, order: Order) -> Refusal | None:
    price, quantity, stop_price = request.price, request.quantity, request.stop_price
    peak, expire_time = request.display_quantity, request.expire_time
    if price == NONE and quantity == NONE and stop_price == NONE and peak == NONE and expire_time == NONE:
        return _invalid("name what shall change: price, quantity, stop_price, display_quantity or expire_time")
    if price != NONE:
        if not row_of(order.order_type).has_price:
            return _invalid(f"a {_label(order.order_type)} order has no price")
        if price <= 0 and not order.listing.is_contract:
            return _invalid("price must be above zero")
    if quantity == BELOW_ZERO:
        return _invalid("quantity must not be negative; zero cancels the order")
    if stop_price != NONE:
        if order.status == OPEN or not row_of(order.order_type).is_stop:
            return _invalid("only a stop that has not been triggered has a stop_price to change")
        if order.stop_price == NONE:
            return _invalid("a replace cannot add a stop_price; cancel the order, and enter a new one")
        if stop_price <= 0 and not order.listing.is_contract:
            return _invalid("stop_price must be above zero")
    if peak != NONE:
        if not row_of(order.order_type).has_price or order.time_in_force in (IOC, FOK):
            return _invalid("display_quantity needs an order with a price that may rest: time_in_force gtc, day or gtd")
        if peak == BELOW_ZERO:
            return _invalid("display_quantity must not be negative; zero shows the whole order")
    if expire_time != NONE and order.time_in_force != GTD:
        return _invalid("only an order with time_in_force gtd has an expire_time")
    return None


def _refusal_of_peak(display_quantity: int, quantity: int, *, named: bool) -> Refusal | None:
    """Check an iceberg's displayed quantity against its total quantity. Returns a refusal or None.

    If the command sets the displayed quantity (`named`), it must be less than the total. A replace that does not set it
    may lower the total below the displayed quantity; the whole order is then displayed.
    """
    if named and display_quantity >= quantity:
        return _invalid("display_quantity must be less than the quantity; 0 in a replace shows the whole order")
    return _TOO_MANY_PEAKS if quantity > MOST_PEAKS * display_quantity else None
