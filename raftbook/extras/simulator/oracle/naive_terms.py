"""The reference engine's validation of new and replaced orders, lists and instruments."""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any, Final

from raftbook.extras.simulator.oracle.naive_calendar import end_of_day
from raftbook.extras.simulator.oracle.naive_contracts import WHOLE_FEE, width_of
from raftbook.extras.simulator.oracle.naive_matching import is_inside, within_reach
from raftbook.extras.simulator.oracle.naive_money import FundedRecords, judge_fees
from raftbook.extras.simulator.oracle.naive_records import (
    LARGEST,
    LASTING,
    STOPS,
    WITH_PRICE,
    NaiveBook,
    NaiveOrder,
    in_units,
    refuse_unless,
    value_of,
)
from raftbook.vocabulary.commands import NO_QUANTITY, AddInstrument, NewList, NewOrder, ReplaceOrder, SetLimits
from raftbook.vocabulary.records import Instrument
from raftbook.vocabulary.types import (
    FeeAsset,
    IfReached,
    ListType,
    Number,
    OrderStatus,
    OrderType,
    Peg,
    Reason,
    SelfTradePrevention,
    SelfTrades,
    Side,
    TimeInForce,
    TradingStatus,
)

MOST_PEAKS: Final = 100
SIZES: Final = {ListType.OCO: 2, ListType.OTO: 2, ListType.OTOCO: 3}


def judge_new_order(
    records: FundedRecords,
    book: NaiveBook,
    command: NewOrder,
    earlier: Sequence[NaiveOrder] | None = None,
    *,
    is_exit: bool = False,
    is_legacy: bool = False,
) -> NaiveOrder:
    """Validates a new order, except for its funds, and returns it. Raises RefusedError for the first failed check.

    If the order is part of a list, `earlier` has the orders before it.
    """
    _refuse_unless_open(book)
    is_stop, money = command.order_type in STOPS, records.money
    has_new_rules = records.feature_level >= 9 and not is_legacy
    entry = earlier[0] if earlier and is_exit and has_new_rules else None
    has_assets = book.instrument.base_asset is not None
    costs_what_it_finds = has_assets and command.side is Side.BUY and command.order_type not in WITH_PRICE
    is_backed_market = has_assets and command.order_type is OrderType.MARKET
    if book.status is TradingStatus.AUCTION and not is_stop and not is_exit:
        may_wait = command.time_in_force is not TimeInForce.FOK and not command.post_only and not costs_what_it_finds
        sells_for_amount = is_backed_market and command.proceeds is not None
        refuse_unless(may_wait and command.peg is None and not sells_for_amount, Reason.INSTRUMENT_IN_AUCTION)
    searches_for_amount = is_backed_market and (command.side is Side.BUY or command.proceeds is not None)
    if searches_for_amount or command.time_in_force is TimeInForce.FOK:
        limits, account = records.account_limits, command.account
        refuse_unless(limits.used(account, records.time) <= limits.allowance(account), Reason.TOO_MANY_MATCHES)
    _refuse_bad_shape(book.instrument, command, is_exit=is_exit)
    if book.instrument.self_trades is SelfTrades.FORBIDDEN:
        refuse_unless(command.self_trade_prevention is not SelfTradePrevention.NONE, Reason.INVALID_ORDER)
    if costs_what_it_finds and is_stop:
        has_start = command.stop_price is not None or _start_of_stop(book, entry) > 0
        refuse_unless(records.feature_level >= 4 and has_start, Reason.INVALID_ORDER)
    refuse_unless(command.spend is None or (is_backed_market and command.side is Side.BUY), Reason.INVALID_ORDER)
    refuse_unless(command.proceeds is None or (is_backed_market and command.side is Side.SELL), Reason.INVALID_ORDER)
    expire_time = command.expire_time
    if command.time_in_force is TimeInForce.DAY:
        expire_time = end_of_day(book.schedule, records.time)
    refuse_unless(expire_time is None or expire_time > records.time, Reason.EXPIRED)
    order = NaiveOrder(
        records.order_count + 1 + len(earlier or ()),
        command,
        self_trade_prevention=command.self_trade_prevention or book.instrument.self_trade_prevention,
        status=OrderStatus.INACTIVE if is_exit else OrderStatus.UNTRIGGERED if is_stop else OrderStatus.OPEN,
        expire_time=expire_time,
        fees=money.fees_of(book, command.account),
    )
    pegged = [] if command.peg is None else [_pegged_price(book, command)]
    _set_terms(records, book, order, command)
    if pegged:
        order.price = (min if order.buys else max)(pegged if order.price is None else [*pegged, order.price])
    if (amount := command.spend or command.proceeds) is not None:
        order.costs = money.units(book.instrument.quote_asset or "", amount)
        _set_quantity_for(records, order, order.costs)
    elif earlier and command.quantity == NO_QUANTITY:
        order.quantity = money.quantity_for_exits(earlier[0], earlier[0].quantity)
        refuse_unless(order.quantity > 0, Reason.QUANTITY_TOO_SMALL)
    if costs_what_it_finds and is_stop:
        order.price = _price_of_stop(book, order, entry)
    refuse_unless(order.display_quantity is None or order.display_quantity < order.quantity, Reason.INVALID_ORDER)
    _refuse_bad_terms(records, order, None, earlier)
    _refuse_reached(book, order, by_default=has_new_rules and not is_exit)
    order.has_new_rules = has_new_rules
    return order


def _refuse_reached(book: NaiveBook, order: NaiveOrder, *, by_default: bool) -> None:
    default = IfReached.REFUSE if by_default and not order.trailing else IfReached.TRIGGER
    if (order.command.if_reached or default) is IfReached.REFUSE:
        refuse_unless(not order.is_reached(book.last_price), Reason.WOULD_TRIGGER)


def judge_replaced_order(records: FundedRecords, order: NaiveOrder, command: ReplaceOrder) -> NaiveOrder:
    """Validates a replace, except for its funds, and returns a changed copy of the order. Raises RefusedError.

    The copy is in no book, and may have nothing left to trade.
    """
    book = records.book_of(order)
    _refuse_unless_open(book)
    _refuse_bad_changes(book.instrument, order, command)
    refuse_unless(command.expire_time is None or command.expire_time > records.time, Reason.EXPIRED)
    wanted = replace(order, peak=None, fees=records.money.fees_of(book, command.account))
    _set_terms(records, book, wanted, command)
    if order.has_new_rules and order.list_id is not None and not order.is_entry:
        moves = (wanted.price, wanted.stop_price) != (order.price, order.stop_price)
        if order.pair_has_traded or (moves and order.is_lowered and wanted.quantity == order.given_quantity):
            wanted.quantity = min(wanted.quantity, order.quantity)
    if wanted.quantity > order.filled_quantity:
        if order.is_priced_stop and command.stop_price is not None:
            wanted.price = _price_of_stop(book, wanted, None)
        if command.display_quantity is not None and wanted.display_quantity is not None:
            refuse_unless(wanted.display_quantity < wanted.quantity, Reason.INVALID_ORDER)
        _refuse_bad_terms(records, wanted, order, None)
        has_new_rules = records.feature_level >= 9 and (order.has_new_rules or order.list_id is None)
        if has_new_rules and order.status is OrderStatus.UNTRIGGERED and wanted.stop_price != order.stop_price:
            _refuse_reached(book, wanted, by_default=True)
    return wanted


def judge_followers(records: FundedRecords, order: NaiveOrder, wanted: NaiveOrder) -> dict[NaiveOrder, NaiveOrder]:
    """Returns changed copies of the other orders of its list that a replace changes too. Raises RefusedError."""
    book, money, others = records.book_of(order), records.money, records.others(order)
    fees, changes = money.fees_of(book, order.command.account), {}
    for other in others if order.is_entry and order.has_new_rules else records.other_of_pair(order):
        to_be = replace(other, peak=None, fees=fees)
        if not order.is_entry:
            to_be.quantity += wanted.quantity - order.quantity
            to_be.is_lowered |= order.is_lowered and to_be.quantity < other.quantity
        elif money.are_whole(order, others) and any(one.command.quantity == NO_QUANTITY for one in others):
            to_be.quantity = money.quantity_for_exits(wanted, wanted.quantity)
            to_be.is_lowered |= to_be.quantity < other.quantity
            refuse_unless(to_be.quantity > 0, Reason.QUANTITY_TOO_SMALL)
        elif records.feature_level >= 10 and wanted.quantity < order.quantity and other.quantity <= order.quantity:
            to_be.quantity = min(other.quantity, money.quantity_for_exits(wanted, wanted.quantity))
            to_be.is_lowered |= to_be.quantity < other.quantity
            refuse_unless(to_be.quantity > 0, Reason.QUANTITY_TOO_SMALL)
        if order.is_entry and other.is_priced_stop and other.stop_price is None:
            to_be.price = _price_of_stop(book, other, wanted)
        if (to_be.quantity, to_be.price) != (other.quantity, other.price):
            _refuse_bad_terms(records, to_be, other, None)
            changes[other] = to_be
    if order.has_new_rules and (wanted.price, wanted.stop_price) != (order.price, order.stop_price):
        for other in others:
            if order.is_entry:
                _refuse_wrong_side(book, wanted, changes.get(other, other))
            elif other.is_entry:
                _refuse_wrong_side(book, other, wanted)
    return changes


def _entry_price(book: NaiveBook, entry: NaiveOrder) -> int | None:
    is_untriggered = entry.status is OrderStatus.UNTRIGGERED
    waits = is_untriggered and not entry.is_reached(book.last_price)
    if is_untriggered and entry.trailing:
        return None
    if book.status is TradingStatus.TRADING and not waits and (makers := book.makers_for(entry)):
        return makers[0].price
    return entry.stop_price if waits or entry.command.order_type is OrderType.STOP else entry.price


def _refuse_wrong_side(book: NaiveBook, entry: NaiveOrder, order: NaiveOrder) -> None:
    price = _entry_price(book, entry)
    if price is None:
        return
    if order.command.order_type is OrderType.LIMIT:
        refuse_unless(order.buys == entry.buys or not order.accepts(price), Reason.INVALID_ORDER)
    elif not order.trailing:
        refuse_unless(not order.is_reached(price), Reason.INVALID_ORDER)
    elif order.is_priced_stop and (order.stop_price is None or order.is_reached(price)):
        refuse_unless(order.limit >= book.trigger_price(replace(order, best=price)), Reason.INVALID_ORDER)


def judge_list(records: FundedRecords, book: NaiveBook, command: NewList) -> list[NaiveOrder]:
    """Validates an order list, except for its funds, and returns its orders. Raises RefusedError."""
    kind, entered = command.list_type, command.orders
    refuse_unless(
        len({order.client_order_id for order in entered}) == len(entered) == SIZES[kind], Reason.INVALID_ORDER
    )
    first_exit = len(entered) if kind is ListType.OCO else 1
    for order in entered[:first_exit]:
        refuse_unless(
            order.quantity != NO_QUANTITY or (order.spend or order.proceeds) is not None, Reason.INVALID_ORDER
        )
    for order in entered[first_exit:]:
        buys_at_market = order.order_type is OrderType.MARKET and order.side is Side.BUY
        for holds in (
            order.time_in_force is not TimeInForce.FOK,
            (order.peg, order.spend, order.proceeds, order.if_reached) == (None, None, None, None),
            not buys_at_market or book.instrument.base_asset is None,
        ):
            refuse_unless(holds, Reason.INVALID_ORDER)
    if kind is not ListType.OTO:
        one, other = entered[-2:]
        types = (one.order_type, other.order_type)
        for holds in (
            one.side is other.side,
            OrderType.MARKET not in types and types != (OrderType.LIMIT, OrderType.LIMIT),
            NO_QUANTITY in (one.quantity, other.quantity) or value_of(one.quantity) == value_of(other.quantity),
        ):
            refuse_unless(holds, Reason.INVALID_ORDER)
    orders: list[NaiveOrder] = []
    for place, order in enumerate(entered):
        is_exit, is_legacy = place >= first_exit, bool(command.legacy_rules)
        orders.append(judge_new_order(records, book, order, orders, is_exit=is_exit, is_legacy=is_legacy))
    refuse_unless(kind is ListType.OTO or orders[-2].quantity == orders[-1].quantity, Reason.INVALID_ORDER)
    for judged in orders[first_exit:]:
        if judged.has_new_rules:
            _refuse_wrong_side(book, orders[0], judged)
    return [
        replace(one, list_id=orders[0].order_id, client_list_id=command.client_list_id, list_type=kind)
        for one in orders
    ]


def _refuse_unless_open(book: NaiveBook) -> None:
    refuse_unless(book.status is not TradingStatus.HALTED, Reason.INSTRUMENT_HALTED)
    refuse_unless(book.status is not TradingStatus.CLOSED, Reason.INSTRUMENT_CLOSED)
    refuse_unless(book.status is not TradingStatus.ENDED, Reason.INSTRUMENT_ENDED)


# Valid combinations of fields.


def _may_be_price(instrument: Instrument, number: Number | None) -> bool:
    return number is None or number.mantissa > 0 or instrument.is_contract


def _refuse_bad_shape(instrument: Instrument, command: NewOrder, *, is_exit: bool) -> None:
    amount = (
        None if is_exit and command.quantity == NO_QUANTITY else command.spend or command.proceeds or command.quantity
    )
    percent = command.trailing_percent
    has_price, is_stop = command.order_type in WITH_PRICE, command.order_type in STOPS
    lasts = command.time_in_force in LASTING
    for holds in (
        amount is None or amount.mantissa > 0,
        _may_be_price(instrument, command.price) and _may_be_price(instrument, command.stop_price),
        (command.price is not None) == has_price or command.peg is not None,
        command.peg is None or command.order_type is OrderType.LIMIT,
        command.peg_offset is None or command.peg is not None,
        (command.stop_price is not None or percent is not None) == is_stop,
        percent is None or 0 < in_units(percent, 2, Reason.INVALID_ORDER) < 10_000,
        command.stop_price is not None or command.if_reached is None,
        command.trigger is None or is_stop,
        (command.expire_time is not None) == (command.time_in_force is TimeInForce.GTD),
        not is_stop or command.time_in_force is not TimeInForce.FOK,
        not command.post_only or (command.order_type is OrderType.LIMIT and lasts),
        command.display_quantity is None or (command.display_quantity.mantissa > 0 and has_price and lasts),
    ):
        refuse_unless(holds, Reason.INVALID_ORDER)


def _refuse_bad_changes(instrument: Instrument, order: NaiveOrder, command: ReplaceOrder) -> None:
    price, quantity, stop_price = command.price, command.quantity, command.stop_price
    display_quantity, expire_time = command.display_quantity, command.expire_time
    for holds in (
        (price, quantity, stop_price, display_quantity, expire_time) != (None, None, None, None, None),
        _may_be_price(instrument, price) and _may_be_price(instrument, stop_price),
        price is None or order.command.order_type in WITH_PRICE,
        quantity is None or quantity.mantissa >= 0,
        stop_price is None or (order.stop_price is not None and order.status is not OrderStatus.OPEN),
        display_quantity is None or (display_quantity.mantissa >= 0 and order.may_rest),
        expire_time is None or order.command.time_in_force is TimeInForce.GTD,
    ):
        refuse_unless(holds, Reason.INVALID_ORDER)


# What the instrument, the book and the account allow.


def _set_terms(records: FundedRecords, book: NaiveBook, order: NaiveOrder, command: NewOrder | ReplaceOrder) -> None:
    """Copies the terms that the command names into the order, in the units of the instrument."""
    instrument = book.instrument
    joins_auction = book.status is TradingStatus.AUCTION and order.status is OrderStatus.OPEN
    if command.price is not None:
        order.price = _price(instrument, command.price, takes_bounds=joins_auction and records.feature_level >= 5)
    if command.stop_price is not None:
        order.stop_price = _price(instrument, command.stop_price)
    if command.quantity is not None:
        order.quantity = _quantity(instrument, command.quantity)
    if command.display_quantity is not None:
        order.display_quantity = _quantity(instrument, command.display_quantity) or None
    if command.expire_time is not None:
        order.expire_time = command.expire_time


def _pegged_price(book: NaiveBook, command: NewOrder) -> int:
    of_buyers = (command.side is Side.BUY) == (command.peg is Peg.SAME_SIDE)
    prices = sorted({order.limit for order in book.resting if order.buys == of_buyers}, reverse=of_buyers)
    refuse_unless((command.peg_offset or 0) < len(prices), Reason.NO_LIQUIDITY)
    return prices[command.peg_offset or 0]


def from_floor(instrument: Instrument, number: Number) -> int:
    price = in_units(number, instrument.price_decimals, Reason.PRICE_TOO_PRECISE)
    refuse_unless(price % instrument.tick_size == 0, Reason.PRICE_NOT_ON_TICK)
    return price - instrument.floor


def _price(instrument: Instrument, number: Number, *, takes_bounds: bool = False) -> int:
    price = from_floor(instrument, number)
    if instrument.is_contract:
        width = width_of(instrument)
        refuse_unless(0 <= price <= width if takes_bounds else 0 < price < width, Reason.PRICE_OUTSIDE_RANGE)
    refuse_unless(price <= LARGEST, Reason.OUT_OF_RANGE)
    return price


def _quantity(instrument: Instrument, number: Number) -> int:
    quantity = in_units(number, instrument.quantity_decimals, Reason.QUANTITY_TOO_PRECISE)
    refuse_unless(quantity % instrument.lot_size == 0, Reason.QUANTITY_NOT_ON_LOT)
    refuse_unless(quantity <= LARGEST, Reason.OUT_OF_RANGE)
    return quantity


def _refuse_bad_terms(
    records: FundedRecords, order: NaiveOrder, before: NaiveOrder | None, earlier: Sequence[NaiveOrder] | None
) -> None:
    """Checks an order against limits. `before` is the order that it replaces. `earlier` are its list's first orders."""
    book, price, quantity = records.book_of(order), order.price, order.quantity
    instrument, is_trading = book.instrument, book.status is TradingStatus.TRADING
    arrives_later = order.status is not OrderStatus.OPEN
    may_wait = _could_wait(book, order)
    if order.display_quantity is not None:
        refuse_unless(quantity <= MOST_PEAKS * order.display_quantity, Reason.DISPLAY_QUANTITY_TOO_SMALL)
    refuse_unless(order.largest_notional() <= LARGEST, Reason.OUT_OF_RANGE)
    if price is not None and may_wait and not arrives_later:
        refuse_unless(book.level_quantity(order) <= LARGEST, Reason.OUT_OF_RANGE)
    refuse_unless(order.is_lowered or quantity >= (instrument.min_quantity or 0), Reason.QUANTITY_TOO_SMALL)
    refuse_unless(quantity <= (instrument.max_quantity or LARGEST), Reason.QUANTITY_TOO_LARGE)
    if price is not None:
        notional, most = price * quantity, instrument.max_notional
        least = 0 if price == 0 or order.is_lowered else instrument.min_notional or 0
        refuse_unless(notional >= least, Reason.NOTIONAL_TOO_SMALL)
        refuse_unless(most is None or notional <= most, Reason.NOTIONAL_TOO_LARGE)
        if is_trading and not arrives_later and (before is None or price != before.price):
            refuse_unless(is_inside(price, book.last_price, instrument.price_band), Reason.PRICE_OUTSIDE_BAND)
    if before is None and (may_wait or earlier is not None) and instrument.max_open_orders is not None:
        waiting = [other for other in records.live(order.command.account) if records.book_of(other) is book]
        refuse_unless(len(waiting) + len(earlier or ()) < instrument.max_open_orders, Reason.TOO_MANY_OPEN_ORDERS)
    if before is None and order.trailing:
        trailing = [other for other in records.live(order.command.account) if other.trailing]
        trailing_count = sum(records.book_of(other) is book for other in trailing)
        refuse_unless(trailing_count < records.limits.trailing_stops, Reason.TOO_MANY_OPEN_ORDERS)
    if order.command.post_only and is_trading and not arrives_later:
        refuse_unless(not book.makers_for(order), Reason.POST_ONLY_WOULD_TRADE)


def _could_wait(book: NaiveBook, order: NaiveOrder) -> bool:
    return order.status is not OrderStatus.OPEN or order.may_rest or book.status is not TradingStatus.TRADING


def refuse_beyond_limits(records: FundedRecords, orders: list[NaiveOrder]) -> None:
    """Checks a new order or list against the limits of its account (engine/SEMANTICS.md, rules 59 and 60)."""
    account = orders[0].command.account
    most = records.account_limits.max_open_orders(account)
    if most and (len(orders) > 1 or _could_wait(records.book_of(orders[0]), orders[0])):
        refuse_unless(len(records.live(account)) + len(orders) <= most, Reason.TOO_MANY_OPEN_ORDERS)
    if any(order.display_quantity is not None for order in orders):
        _refuse_beyond_allowance(records, orders)


def refuse_more_peaks(records: FundedRecords, changes: Mapping[NaiveOrder, NaiveOrder]) -> None:
    """Checks a replace against the account's allowance of iceberg refreshes. `changes` maps old order to new."""
    for order, wanted in changes.items():
        has_smaller_peak = (wanted.display_quantity or LARGEST) < (order.display_quantity or LARGEST)
        if wanted.allowance_held > 0 and (wanted.quantity > order.quantity or has_smaller_peak):
            _refuse_beyond_allowance(records, list(changes.values()))


def _refuse_beyond_allowance(records: FundedRecords, orders: list[NaiveOrder]) -> None:
    """Refuses icebergs beyond the account's allowance. Each order is new, or replaces the live order with its id."""
    limits, account = records.account_limits, orders[0].command.account
    by_id = {order.order_id: order for order in records.live(account) + orders}
    needed = sum(order.allowance_held for order in by_id.values()) + limits.used(account, records.time)
    refuse_unless(not limits.allowance(account) or needed <= limits.allowance(account), Reason.TOO_MANY_OPEN_ORDERS)


def _start_of_stop(book: NaiveBook, entry: NaiveOrder | None) -> int:
    """Returns the price from which a buy `stop` without a stop price counts, or 0. `entry` is that of rule 76."""
    bids = [order.price for order in book.resting if order.buys]
    prices = [book.last_price] if entry is None else [book.last_price, *bids, entry.price, entry.stop_price]
    return max(price or 0 for price in prices)


def _price_of_stop(book: NaiveBook, order: NaiveOrder, entry: NaiveOrder | None) -> int:
    """Returns the limit price for a buy `stop` that needs funds: its stop price plus a protection margin."""
    start, tick = order.stop_price or _start_of_stop(book, entry), book.instrument.tick_size
    price = start * (10_000 + (book.instrument.market_protection or 500) + order.trailing) // (10_000 * tick) * tick
    refuse_unless(price <= LARGEST, Reason.OUT_OF_RANGE)
    return price


def _set_quantity_for(records: FundedRecords, order: NaiveOrder, amount: int) -> None:
    """Sets the order's quantity to the most that costs (buy) or earns (sell) at most `amount`. Uses bisection."""
    book = records.book_of(order)
    lot = book.instrument.lot_size

    def is_enough(found: list[NaiveOrder]) -> bool:
        has_too_much = checks_funds and not order.buys and not records.money.can_sell(order, _leaves_of(found))
        return has_too_much or _amount_of(records, order, found) > amount

    checks_funds = records.feature_level >= 6
    if checks_funds and order.buys:
        records.money.refuse_without_funds([order])
    makers, why_no_more = within_reach(records, order, is_enough)
    refuse_unless(len(makers) > 0, why_no_more if why_no_more is Reason.TOO_MANY_MATCHES else Reason.NO_LIQUIDITY)
    everything = _leaves_of(makers)
    least, most = 0, everything // lot
    while least < most:
        middle = (least + most + 1) // 2
        if _amount_of(records, order, makers, middle * lot) <= amount:
            least = middle
        else:
            most = middle - 1
    refuse_unless(least > 0, Reason.QUANTITY_TOO_SMALL)
    if checks_funds and not order.buys:
        refuse_unless(records.money.can_sell(order, least * lot), Reason.INSUFFICIENT_FUNDS)
    refuse_unless(least * lot <= LARGEST, Reason.OUT_OF_RANGE)
    order.quantity = least * lot
    one_more_lot = records.money.cost(book, makers[-1].limit, lot)
    if records.feature_level >= 4 and _amount_of(records, order, makers, everything, one_more_lot) <= amount:
        order.runs_out = why_no_more


def refuse_without_funds(records: FundedRecords, orders: list[NaiveOrder]) -> None:
    """Checks the funds for a new order or list. For a market buy, it scans the book only until the funds run out."""
    first = orders[0]
    is_spot = records.book_of(first).instrument.base_asset is not None
    if is_spot and first.buys and first.command.order_type is OrderType.MARKET and first.command.spend is None:

        def is_enough(found: list[NaiveOrder]) -> bool:
            first.costs = _amount_of(records, first, found, first.quantity)
            records.money.refuse_without_funds(orders)
            return _leaves_of(found) >= first.quantity

        is_enough([])
        within_reach(records, first, is_enough)
    else:
        records.money.refuse_without_funds(orders)


def _leaves_of(orders: list[NaiveOrder]) -> int:
    return sum(order.leaves_quantity for order in orders)


def _amount_of(
    records: FundedRecords, order: NaiveOrder, makers: list[NaiveOrder], quantity: int = 2**64, more: int = 0
) -> int:
    """Returns `more` plus the value of trading `quantity` with `makers`. A buy includes a fee in the quote asset."""
    book, amount, left = records.book_of(order), more, quantity
    for maker in makers:
        taken = min(left, maker.leaves_quantity)
        amount += records.money.cost(book, maker.limit, taken)
        left -= taken
    assert order.fees is not None
    return amount + amount * order.fees[1] // WHOLE_FEE if order.buys and not book.instrument.fee_asset else amount


# Instruments.


def judge_instrument(command: AddInstrument, assets: Mapping[str, int]) -> Instrument:
    """Validates an AddInstrument command, and returns the instrument. Raises RefusedError."""
    of_price, of_quantity = command.price_decimals, command.quantity_decimals
    refuse_unless(0 <= of_price <= 18 and 0 <= of_quantity <= 18, Reason.INVALID_INSTRUMENT)
    mode = command.self_trade_prevention or SelfTradePrevention.NONE
    instrument = Instrument(command.symbol, of_price, of_quantity, 0, 0, title=command.title)
    if command.self_trades is SelfTrades.FORBIDDEN:
        refuse_unless(command.self_trade_prevention is not SelfTradePrevention.NONE, Reason.INVALID_INSTRUMENT)
        mode = command.self_trade_prevention or SelfTradePrevention.CANCEL_NEWEST
        instrument = instrument._replace(self_trades=SelfTrades.FORBIDDEN)
    instrument = _with_sizes(instrument._replace(self_trade_prevention=mode), command)
    if (command.floor_price, command.cap_price) != (None, None):
        instrument = _as_contract(instrument, command)
    return _with_assets(instrument, command, assets)


def judge_limits(instrument: Instrument, command: SetLimits) -> Instrument:
    """Validates a SetLimits command, and returns the instrument with its new limits. Raises RefusedError."""
    named = {
        name: value_of(getattr(command, name)) for name in SetLimits._fields if name not in ("symbol", "not_after")
    }
    refuse_unless(any(value is not None for value in named.values()), Reason.INVALID_INSTRUMENT)
    refuse_unless(command.max_position is None or instrument.quote_asset is not None, Reason.INVALID_INSTRUMENT)
    removed: dict[str, Any] = {name: None for name, value in named.items() if value == 0}
    return _with_sizes(instrument._replace(**removed), command._replace(**removed))


def _with_sizes(instrument: Instrument, command: AddInstrument | SetLimits) -> Instrument:
    """Returns the instrument with the tick size, lot size and limits that the command sets, after checking them."""
    of_price, of_quantity = instrument.price_decimals, instrument.quantity_decimals
    numbers: dict[str, Any] = {}
    for decimals, largest, *names in (
        (of_price, LARGEST, "tick_size"),
        (of_quantity, LARGEST, "lot_size", "min_quantity", "max_quantity", "max_position"),
        (of_price + of_quantity, LARGEST, "min_notional", "max_notional"),
        (2, 1_000_000, "price_band", "market_protection"),
        (0, LARGEST, "max_open_orders"),
    ):
        for name in names:
            number = getattr(command, name, None)
            if number is not None:
                number = in_units(number, decimals, Reason.INVALID_INSTRUMENT) if isinstance(number, Number) else number
                refuse_unless(0 < number <= largest, Reason.INVALID_INSTRUMENT)
                numbers[name] = number
    instrument = instrument._replace(**numbers)
    for least, most in (
        (instrument.min_quantity, instrument.max_quantity),
        (instrument.min_notional, instrument.max_notional),
    ):
        refuse_unless(least is None or most is None or least <= most, Reason.INVALID_INSTRUMENT)
    return instrument


def _as_contract(instrument: Instrument, command: AddInstrument) -> Instrument:
    bounds, tick = [one for one in (command.floor_price, command.cap_price) if one is not None], instrument.tick_size
    refuse_unless(len(bounds) == 2 and command.quote_asset is not None, Reason.INVALID_INSTRUMENT)
    floor, cap = (in_units(bound, instrument.price_decimals, Reason.INVALID_INSTRUMENT) for bound in bounds)
    for holds in (
        (command.base_asset, command.fee_asset) == (None, None),
        floor % tick == cap % tick == 0 and cap - floor >= 2 * tick,
        max(abs(floor), abs(cap), cap - floor) <= LARGEST,
    ):
        refuse_unless(holds, Reason.INVALID_INSTRUMENT)
    return instrument._replace(floor_price=floor, cap_price=cap)


def _with_assets(instrument: Instrument, command: AddInstrument, assets: Mapping[str, int]) -> Instrument:
    base, quote = command.base_asset, command.quote_asset
    of_money = (command.maker_fee, command.taker_fee, command.fee_account, command.fee_asset)
    if quote is None or (base is None and not instrument.is_contract):
        refuse_unless((base, quote, *of_money, command.max_position) == (None,) * 7, Reason.INVALID_INSTRUMENT)
        return instrument
    refuse_unless(base != quote, Reason.INVALID_INSTRUMENT)
    maker_fee, taker_fee = judge_fees(command.fee_asset, command.maker_fee, command.taker_fee)
    refuse_unless((base is None or base in assets) and quote in assets, Reason.UNKNOWN_ASSET)
    lot, of_lot = instrument.lot_size, instrument.quantity_decimals
    if base is not None:
        in_units(Number(lot, of_lot), assets[base], Reason.INVALID_INSTRUMENT)
    cost = Number(instrument.tick_size * lot, instrument.price_decimals + of_lot)
    in_units(cost, assets[quote], Reason.INVALID_INSTRUMENT)
    return instrument._replace(
        base_asset=base,
        quote_asset=quote,
        maker_fee=maker_fee,
        taker_fee=taker_fee,
        fee_account=command.fee_account or "fees",
        fee_asset=command.fee_asset if command.fee_asset is FeeAsset.RECEIVED else None,
    )
