"""Warns of order lists whose prices look mistaken, and adds hints to refusals of orders.

These texts are not in the engine, since its rules and the details of its refusals are part of the digest.
"""

from collections.abc import Iterator, Sequence
from typing import NamedTuple, cast

from raftbook.engine.exchange import Exchange
from raftbook.formats.json.numbers import number_text, price_text
from raftbook.vocabulary.commands import NewList, NewOrder, ReplaceOrder
from raftbook.vocabulary.events import OrderEvent, OrderState, Rejection, Trade
from raftbook.vocabulary.execution import Execution
from raftbook.vocabulary.records import Instrument
from raftbook.vocabulary.types import (
    HUNDRED_PERCENT,
    LIVE_STATUSES,
    PERCENT_DECIMALS,
    RETRIES_LEVEL,
    EventKind,
    ListType,
    Number,
    OrderStatus,
    OrderType,
    Reason,
    Side,
    Trigger,
)


def warning_of_orders(exchange: Exchange, execution: Execution) -> str | None:
    """Returns the warnings for an executed order or list, one per line, or None.

    `exchange` is the state after the command, or a later state.
    """
    if execution.accepted:
        lines = _of_list(exchange, execution) if execution.is_about_list else ()
    else:
        refusal = execution.events[-1]
        lines = _of_refusal(exchange, refusal) if isinstance(refusal, Rejection) else ()
    return "\n".join(lines) or None


def warning_of_replace(exchange: Exchange, command: ReplaceOrder, execution: Execution) -> str | None:
    """Warns if an accepted replace has not done all that it asked for."""
    if command.replace_id is not None and exchange.feature_level < RETRIES_LEVEL:
        return (
            f"the Idempotency-Key protects a replace only from feature level {RETRIES_LEVEL} on, so a retry would run "
            "this one again; read the order before you retry, and ask the operator for `raftbook cluster upgrade`"
        )
    event = next(execution.each_event()) if command.quantity is not None and execution.is_about_list else None
    if command.quantity is None or not isinstance(event, OrderEvent) or event.duplicate:
        return None
    order, decimals = event.order, exchange.instruments[event.symbol].quantity_decimals
    if order.quantity >= (command.quantity.to_units(decimals) or 0):
        return None
    return (
        f"{order.client_order_id} keeps the quantity {number_text(Number(order.quantity, decimals))}, to which the "
        "exchange has lowered it; a higher one could trade more than is left to protect"
    )


def warning_of_cancel(exchange: Exchange, execution: Execution) -> str | None:
    """Warns if a cancel has ended the exits of an entry order that had filled a part."""
    ended = [event.order for event in execution.events if isinstance(event, OrderEvent)]
    entry = next((order for order in ended if _is_entry(order) and order.filled_quantity), None)
    if entry is None or not ended[1:]:
        return None
    filled = number_text(Number(entry.filled_quantity, exchange.instruments[entry.symbol].quantity_decimals))
    return (
        f"{entry.client_order_id} had {'bought' if entry.side == Side.BUY else 'sold'} {filled}, and its exits were "
        f"canceled with it, so enter new ones; to end such an order and start its exits, replace its quantity with "
        f"what it has filled, here {filled} (not with legacy_rules, or below feature level {RETRIES_LEVEL})"
    )


def _list_of(exchange: Exchange, order: OrderState | None) -> list[OrderState]:
    """Returns the orders of `order`'s list that the exchange still has. They have consecutive ids."""
    if order is None or order.list_id is None:
        return []
    ids = range(order.list_id, order.list_id + 3)
    found = (order if order_id == order.order_id else exchange.order(order_id) for order_id in ids)
    return [other for other in found if other is not None and other.list_id == order.list_id]


def _is_entry(order: OrderState) -> bool:
    return order.order_id == order.list_id and order.list_type != ListType.OCO


# Warnings about the prices of order lists that were accepted or replaced.


class _Level(NamedTuple):
    """The price at which an order trades or triggers, and whether the market must rise or fall to reach it."""

    price: int
    is_above: bool

    def is_reached_at(self, market: int) -> bool:
        return market >= self.price if self.is_above else market <= self.price


def _level_of(order: OrderState) -> _Level | None:
    """Returns the order's stop price or limit price, with the direction in which the market must move to reach it.

    For a trailing stop, this is the price at which it starts to trail.
    """
    if order.stop_price is not None:
        trigger = cast("NewOrder", order).trigger  # OrderState has the same optional trailing fields as NewOrder.
        return _Level(order.stop_price, order.side == Side.BUY if trigger is None else trigger == Trigger.ABOVE)
    if order.order_type == OrderType.LIMIT and order.price is not None:
        return _Level(order.price, order.side == Side.SELL)
    return None


def _trailing_percent(order: OrderState) -> int | None:
    """Returns the trailing distance in hundredths of a percent, or None if the order has none."""
    percent = cast("NewOrder", order).trailing_percent
    return None if percent is None else percent.to_units(PERCENT_DECIMALS)


def _ids_with(kind: EventKind, execution: Execution) -> set[int]:
    """Returns the ids of the orders that had an event of this kind. Answers to duplicates do not count."""
    events = (event for event in execution.events if isinstance(event, OrderEvent))
    return {event.order.order_id for event in events if event.kind == kind and not event.duplicate}


def _of_list(exchange: Exchange, execution: Execution) -> Sequence[str]:
    """Returns the warnings for an order list that was accepted or changed.

    Exits are checked only until they are activated. After that, a stop above the entry's price may be intended to lock
    in a profit.
    """
    orders: Sequence[OrderState] = execution.orders or _list_of(exchange, execution.order)
    if not orders:
        return []
    first, instrument = orders[0], exchange.instruments[orders[0].symbol]
    if first.list_type == ListType.OCO and _ids_with(EventKind.ORDER_ACCEPTED, execution):
        return [*_of_pair(orders, instrument)] or [*_of_reached_stops(orders, execution, instrument)]
    if not _is_entry(first):
        return []
    started = _ids_with(EventKind.ORDER_ACTIVATED, execution)
    exits = [order for order in orders[1:] if order.status == OrderStatus.INACTIVE or order.order_id in started]
    price = _price_of_entry(first, execution)
    lines = [] if price is None else [_of_exit(order, first.side, price, instrument) for order in exits]
    return [*filter(None, lines)] or [*_of_pair(exits, instrument)]


def _price_of_entry(entry: OrderState, execution: Execution) -> int | None:
    """Returns the price at which the opening order of a list was filled or is expected to fill, or None if unknown."""
    if entry.status not in LIVE_STATUSES:
        for event in reversed(execution.events):
            if isinstance(event, Trade) and entry.order_id in (event.maker_order_id, event.taker_order_id):
                return event.price
    if entry.status == OrderStatus.UNTRIGGERED:
        return entry.stop_price if _trailing_percent(entry) is None else None
    return entry.price


def _of_exit(order: OrderState, entry_side: Side, entry_price: int, instrument: Instrument) -> str | None:
    level, percent = _level_of(order), _trailing_percent(order)
    if level is not None and not level.is_reached_at(entry_price):
        return None
    if percent is not None:
        return _of_trailing_exit(order, percent, entry_price, instrument)
    if level is None or (order.stop_price is None and order.side == entry_side):
        return None
    what = "can trade without a profit" if order.stop_price is None else "is triggered"
    return (
        f"{_named(order, level, instrument)} is not {'above' if level.is_above else 'below'} the entry's price "
        f"{price_text(entry_price, instrument)}, so the exit {what} as soon as the entry is filled; check the prices"
    )


def _of_trailing_exit(order: OrderState, percent: int, entry_price: int, instrument: Instrument) -> str | None:
    """Warns if a trailing buy stop would trigger above the highest price that it may pay.

    The stop starts to trail at the price of the list's entry order. But the highest price that it may pay was fixed
    earlier (rule 27 in engine/SEMANTICS.md).
    """
    tick = instrument.tick_size
    trigger_price = -(-entry_price * (HUNDRED_PERCENT + percent) // (HUNDRED_PERCENT * tick)) * tick
    if order.order_type != OrderType.STOP or order.price is None or order.price >= trigger_price:
        return None
    highest, entry, trigger = (price_text(price, instrument) for price in (order.price, entry_price, trigger_price))
    source = "the last trade before the list" if order.stop_price is None else "its stop price"
    return (
        f"the stop {order.client_order_id} pays at most {highest}, which follows from {source}, but after the entry at "
        f"{entry} its trigger price is {trigger}; there it would be canceled, and the position would have no stop; "
        f"cancel it, and use a stop_limit with trailing_percent and a price well above {trigger}"
    )


def _of_pair(orders: Sequence[OrderState], instrument: Instrument) -> Iterator[str]:
    """Warns if one order waits for a rise and the other for a fall, but no price lies between their levels."""
    levels = {
        level.is_above: (order, level)
        for order in orders
        if _trailing_percent(order) is None and (level := _level_of(order)) is not None
    }
    if True in levels and False in levels and levels[True][1].price <= levels[False][1].price:
        yield (
            f"{_named(*levels[True], instrument)} is not above {_named(*levels[False], instrument)}, so one of the "
            "two can run as soon as they start; check whether the prices are swapped"
        )


def _of_reached_stops(orders: Sequence[OrderState], execution: Execution, instrument: Instrument) -> Iterator[str]:
    triggered = _ids_with(EventKind.ORDER_TRIGGERED, execution)
    for order in orders:
        if order.order_id in triggered and (level := _level_of(order)) is not None:
            yield (
                f"the last trade had reached {_named(order, level, instrument)}, so the stop ran at once and canceled "
                "the other order; to have such a pair refused, set if_reached to refuse"
            )


def _named(order: OrderState, level: _Level, instrument: Instrument) -> str:
    name = "price" if order.stop_price is None else "stop price"
    return f"the {name} {price_text(level.price, instrument)} of {order.client_order_id}"


# Hints that explain why an order was refused.


def _of_refusal(exchange: Exchange, refusal: Rejection) -> Sequence[str]:
    command = refusal.command
    named = refusal.order or command
    instrument = exchange.instruments.get(getattr(named, "symbol", None) or "")
    is_contract = instrument is not None and instrument.is_contract
    if refusal.reason == Reason.INVALID_ORDER and isinstance(command, NewOrder):
        return [f"the order {fault}" for fault in _faults_of(command, is_contract=is_contract)]
    if refusal.reason == Reason.INVALID_ORDER and isinstance(command, NewList):
        orders = enumerate(command.orders, 1)
        return [f"order {at} {fault}" for at, order in orders for fault in _faults_of(order, is_contract=is_contract)]
    if refusal.reason == Reason.INSUFFICIENT_FUNDS and isinstance(command, ReplaceOrder) and not is_contract:
        return [*_of_lowered_entry(exchange, command, refusal.order)]
    return []


def _faults_of(order: NewOrder, *, is_contract: bool) -> Iterator[str]:
    if is_contract and (order.spend, order.proceeds) != (None, None):
        yield "is for an amount, which a contract does not take; give a quantity"
    elif order.side == Side.SELL and order.spend is not None:
        yield "sells, and spend is for a buy; to sell for an amount, use proceeds"
    elif order.side == Side.BUY and order.proceeds is not None:
        yield "buys, and proceeds is for a sell; to buy for an amount, use spend"
    elif order.order_type == OrderType.LIMIT and (order.stop_price, order.trailing_percent) != (None, None):
        field = "trailing_percent" if order.stop_price is None else "stop_price"
        wanted = "stop" if order.price is None else "stop_limit"
        yield (
            f"has a {field}, but its order_type is limit, the default; if that should trigger this order, set "
            f"order_type to {wanted}; a stop-loss is another order, in a list with this one"
        )


def _of_lowered_entry(exchange: Exchange, command: ReplaceOrder, entry: OrderState | None) -> Iterator[str]:
    if entry is None or command.quantity is None or not _is_entry(entry):
        return
    quantity = command.quantity.to_units(exchange.instruments[entry.symbol].quantity_decimals)
    exits = [order for order in _list_of(exchange, entry) if order.side != entry.side]
    if exits and quantity is not None and quantity < min(entry.quantity, exits[0].quantity):
        yield (
            "exits keep their quantity, and a smaller entry does not pay for them; lower the quantity of "
            f"{exits[0].client_order_id} first, and then that of the entry"
        )
