"""What the naive engine makes of a new or replaced order and of an instrument, and why it refuses them."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Any, Final

from raftbook.simulation.oracle.naive_matching import is_inside, sellers_for
from raftbook.simulation.oracle.naive_money import WHOLE_FEE, FundedRecords, judge_fees
from raftbook.simulation.oracle.naive_records import (
    LARGEST,
    LASTING,
    STOPS,
    WITH_PRICE,
    NaiveBook,
    NaiveOrder,
    in_units,
    refuse_unless,
)
from raftbook.vocabulary.commands import AddInstrument, NewOrder, ReplaceOrder
from raftbook.vocabulary.records import Instrument
from raftbook.vocabulary.types import (
    Number,
    OrderStatus,
    OrderType,
    Peg,
    Reason,
    SelfTradePrevention,
    Side,
    TimeInForce,
    TradingStatus,
)

MOST_TIPS: Final = 100
NS_PER_DAY: Final = 24 * 60 * 60 * 10**9


def judge_new_order(records: FundedRecords, book: NaiveBook, command: NewOrder) -> NaiveOrder:
    """The order that the command places, or RefusedError with the first reason against it."""
    _refuse_unless_open(book)
    is_stop, money = command.order_type in STOPS, records.money
    costs_what_it_finds = (
        book.instrument.base_asset is not None and command.side is Side.BUY and command.order_type not in WITH_PRICE
    )
    if book.status is TradingStatus.AUCTION and not is_stop:
        may_wait = command.time_in_force is not TimeInForce.FOK and not command.post_only and not costs_what_it_finds
        refuse_unless(may_wait and command.peg is None, Reason.INSTRUMENT_IN_AUCTION)
    _refuse_bad_shape(command)
    refuse_unless(not (costs_what_it_finds and is_stop), Reason.INVALID_ORDER)
    refuse_unless(command.spend is None or costs_what_it_finds, Reason.INVALID_ORDER)
    expire_time = command.expire_time
    if command.time_in_force is TimeInForce.DAY:
        expire_time = min((records.time // NS_PER_DAY + 1) * NS_PER_DAY, LARGEST)
    refuse_unless(expire_time is None or expire_time > records.time, Reason.EXPIRED)
    order = NaiveOrder(
        records.order_count + 1,
        command,
        self_trade_prevention=command.self_trade_prevention or book.instrument.self_trade_prevention,
        status=OrderStatus.UNTRIGGERED if is_stop else OrderStatus.OPEN,
        expire_time=expire_time,
        fees=money.fees_of(book, command.account),
    )
    pegged = [] if command.peg is None else [_pegged_price(book, command)]
    _set_terms(order, command, book.instrument)
    if pegged:
        order.price = (min if order.buys else max)(pegged if order.price is None else [*pegged, order.price])
    needed = None
    if command.spend is not None:
        needed = money.units(book.instrument.quote_asset or "", command.spend)
        order.quantity = _quantity_for(records, order, needed)
    elif costs_what_it_finds:
        needed = _cost(records, order, order.quantity)
    refuse_unless(order.display_quantity is None or order.display_quantity < order.quantity, Reason.INVALID_ORDER)
    _refuse_bad_terms(records, order, None, needed)
    return order


def judge_replaced_order(records: FundedRecords, order: NaiveOrder, command: ReplaceOrder) -> NaiveOrder:
    """A copy of the order as it would be, in no book, or RefusedError. The copy may have nothing left to trade."""
    book = records.book_of(order)
    _refuse_unless_open(book)
    _refuse_bad_changes(order, command)
    refuse_unless(command.expire_time is None or command.expire_time > records.time, Reason.EXPIRED)
    wanted = replace(order, tip=None, fees=records.money.fees_of(book, command.account))
    _set_terms(wanted, command, book.instrument)
    if wanted.quantity > order.filled_quantity:
        if command.display_quantity is not None and wanted.display_quantity is not None:
            refuse_unless(wanted.display_quantity < wanted.quantity, Reason.INVALID_ORDER)
        _refuse_bad_terms(records, wanted, order, None)
    return wanted


def _refuse_unless_open(book: NaiveBook) -> None:
    refuse_unless(book.status is not TradingStatus.HALTED, Reason.INSTRUMENT_HALTED)
    refuse_unless(book.status is not TradingStatus.CLOSED, Reason.INSTRUMENT_CLOSED)


# What goes together.


def _refuse_bad_shape(command: NewOrder) -> None:
    amount = command.quantity if command.spend is None else command.spend
    has_price, is_stop = command.order_type in WITH_PRICE, command.order_type in STOPS
    lasts = command.time_in_force in LASTING
    for holds in (
        *(number is None or number.mantissa > 0 for number in (command.price, amount, command.stop_price)),
        (command.price is not None) == has_price or command.peg is not None,
        command.peg is None or command.order_type is OrderType.LIMIT,
        command.peg_offset is None or command.peg is not None,
        (command.stop_price is not None) == is_stop,
        (command.expire_time is not None) == (command.time_in_force is TimeInForce.GTD),
        not is_stop or command.time_in_force is not TimeInForce.FOK,
        not command.post_only or (command.order_type is OrderType.LIMIT and lasts),
        command.display_quantity is None or (command.display_quantity.mantissa > 0 and has_price and lasts),
    ):
        refuse_unless(holds, Reason.INVALID_ORDER)


def _refuse_bad_changes(order: NaiveOrder, command: ReplaceOrder) -> None:
    price, quantity, stop_price = command.price, command.quantity, command.stop_price
    display_quantity, expire_time = command.display_quantity, command.expire_time
    for holds in (
        (price, quantity, stop_price, display_quantity, expire_time) != (None, None, None, None, None),
        price is None or (price.mantissa > 0 and order.command.order_type in WITH_PRICE),
        quantity is None or quantity.mantissa >= 0,
        stop_price is None or (stop_price.mantissa > 0 and order.status is OrderStatus.UNTRIGGERED),
        display_quantity is None or (display_quantity.mantissa >= 0 and order.may_rest),
        expire_time is None or order.command.time_in_force is TimeInForce.GTD,
    ):
        refuse_unless(holds, Reason.INVALID_ORDER)


# What the instrument, the book and the account allow.


def _set_terms(order: NaiveOrder, command: NewOrder | ReplaceOrder, instrument: Instrument) -> None:
    """What the command names, in the units of the instrument."""
    if command.price is not None:
        order.price = _price(instrument, command.price)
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


def _price(instrument: Instrument, number: Number) -> int:
    price = in_units(number, instrument.price_decimals, Reason.PRICE_TOO_PRECISE)
    refuse_unless(price % instrument.tick_size == 0, Reason.PRICE_NOT_ON_TICK)
    refuse_unless(price <= LARGEST, Reason.OUT_OF_RANGE)
    return price


def _quantity(instrument: Instrument, number: Number) -> int:
    quantity = in_units(number, instrument.quantity_decimals, Reason.QUANTITY_TOO_PRECISE)
    refuse_unless(quantity % instrument.lot_size == 0, Reason.QUANTITY_NOT_ON_LOT)
    refuse_unless(quantity <= LARGEST, Reason.OUT_OF_RANGE)
    return quantity


def _refuse_bad_terms(records: FundedRecords, order: NaiveOrder, before: NaiveOrder | None, needed: int | None) -> None:
    """`before` is the order that this one replaces. `needed` is what an order without a price costs."""
    book, price, quantity = records.book_of(order), order.price, order.quantity
    instrument, is_trading = book.instrument, book.status is TradingStatus.TRADING
    is_stop = order.status is OrderStatus.UNTRIGGERED
    may_wait = is_stop or order.may_rest or not is_trading
    if order.display_quantity is not None:
        refuse_unless(quantity <= MOST_TIPS * order.display_quantity, Reason.DISPLAY_QUANTITY_TOO_SMALL)
    refuse_unless(order.largest_notional() <= LARGEST, Reason.OUT_OF_RANGE)
    if price is not None and may_wait and not is_stop:
        refuse_unless(book.level_quantity(order) <= LARGEST, Reason.OUT_OF_RANGE)
    refuse_unless(quantity >= (instrument.min_quantity or 0), Reason.QUANTITY_TOO_SMALL)
    refuse_unless(quantity <= (instrument.max_quantity or LARGEST), Reason.QUANTITY_TOO_LARGE)
    if price is not None:
        notional, most = price * quantity, instrument.max_notional
        refuse_unless(notional >= (instrument.min_notional or 0), Reason.NOTIONAL_TOO_SMALL)
        refuse_unless(most is None or notional <= most, Reason.NOTIONAL_TOO_LARGE)
        if is_trading and not is_stop and (before is None or price != before.price):
            refuse_unless(is_inside(price, book.last_price, instrument.price_band), Reason.PRICE_OUTSIDE_BAND)
    if before is None and may_wait and instrument.max_open_orders is not None:
        waiting = [other for other in records.live(order.command.account) if records.book_of(other) is book]
        refuse_unless(len(waiting) < instrument.max_open_orders, Reason.TOO_MANY_OPEN_ORDERS)
    if order.command.post_only and is_trading:
        refuse_unless(not book.makers_for(order), Reason.POST_ONLY_WOULD_TRADE)
    records.money.refuse_without_funds(order, needed, before)


def _quantity_for(records: FundedRecords, order: NaiveOrder, spend: int) -> int:
    """The largest quantity that costs at most `spend`, found by halves."""
    book = records.book_of(order)
    sellers, lot = sellers_for(book, order), book.instrument.lot_size
    refuse_unless(len(sellers) > 0, Reason.NO_LIQUIDITY)
    least, most = 0, sum(seller.leaves_quantity for seller in sellers) // lot
    while least < most:
        middle = (least + most + 1) // 2
        if _cost(records, order, middle * lot) <= spend:
            least = middle
        else:
            most = middle - 1
    refuse_unless(least > 0, Reason.QUANTITY_TOO_SMALL)
    refuse_unless(least * lot <= LARGEST, Reason.OUT_OF_RANGE)
    return least * lot


def _cost(records: FundedRecords, order: NaiveOrder, quantity: int) -> int:
    """What a market order for this quantity would cost now, with its fee."""
    book, cost, left = records.book_of(order), 0, quantity
    for seller in sellers_for(book, order):
        taken = min(left, seller.leaves_quantity)
        cost += records.money.cost(book, seller.limit, taken)
        left -= taken
    assert order.fees is not None
    return cost + cost * order.fees[1] // WHOLE_FEE


# Instruments.


def judge_instrument(command: AddInstrument, assets: Mapping[str, int]) -> Instrument:
    """The instrument that the command adds, or RefusedError."""
    of_price, of_quantity = command.price_decimals, command.quantity_decimals
    refuse_unless(0 <= of_price <= 18 and 0 <= of_quantity <= 18, Reason.INVALID_INSTRUMENT)
    numbers: dict[str, Any] = {}
    for decimals, largest, *names in (
        (of_price, LARGEST, "tick_size"),
        (of_quantity, LARGEST, "lot_size", "min_quantity", "max_quantity"),
        (of_price + of_quantity, LARGEST, "min_notional", "max_notional"),
        (2, 1_000_000, "price_band", "market_protection"),
        (0, LARGEST, "max_open_orders"),
    ):
        for name in names:
            number = getattr(command, name)
            if number is not None:
                number = in_units(number, decimals, Reason.INVALID_INSTRUMENT) if isinstance(number, Number) else number
                refuse_unless(0 < number <= largest, Reason.INVALID_INSTRUMENT)
            numbers[name] = number
    mode = command.self_trade_prevention or SelfTradePrevention.NONE
    instrument = Instrument(command.symbol, of_price, of_quantity, **numbers, self_trade_prevention=mode)
    for least, most in (
        (instrument.min_quantity, instrument.max_quantity),
        (instrument.min_notional, instrument.max_notional),
    ):
        refuse_unless(least is None or most is None or least <= most, Reason.INVALID_INSTRUMENT)
    return _with_assets(instrument, command, assets)


def _with_assets(instrument: Instrument, command: AddInstrument, assets: Mapping[str, int]) -> Instrument:
    base, quote = command.base_asset, command.quote_asset
    of_money = (command.maker_fee, command.taker_fee, command.fee_account)
    if base is None or quote is None:
        refuse_unless((base, quote, *of_money) == (None,) * 5, Reason.INVALID_INSTRUMENT)
        return instrument
    refuse_unless(base != quote, Reason.INVALID_INSTRUMENT)
    maker_fee, taker_fee = judge_fees(command.maker_fee, command.taker_fee)
    refuse_unless(base in assets and quote in assets, Reason.UNKNOWN_ASSET)
    lot, of_lot = instrument.lot_size, instrument.quantity_decimals
    in_units(Number(lot, of_lot), assets[base], Reason.INVALID_INSTRUMENT)
    cost = Number(instrument.tick_size * lot, instrument.price_decimals + of_lot)
    in_units(cost, assets[quote], Reason.INVALID_INSTRUMENT)
    return instrument._replace(
        base_asset=base,
        quote_asset=quote,
        maker_fee=maker_fee,
        taker_fee=taker_fee,
        fee_account=command.fee_account or "fees",
    )
