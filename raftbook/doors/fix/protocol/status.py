"""Answers questions about the orders of an account. The answers are own messages, so they are never resent."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from raftbook.doors.fix.protocol import orders, tags
from raftbook.doors.fix.protocol.codec import Field, Message, Outgoing
from raftbook.doors.fix.protocol.orders import Named, Refusal
from raftbook.doors.fix.protocol.reports import id_and_status, no_order_report, status_report
from raftbook.engine.exchange import Exchange
from raftbook.engine.sessions.session import Session as KeptSession
from raftbook.vocabulary.events import OrderState
from raftbook.vocabulary.types import Reason

_NO_SYMBOL: Final = "[N/A]"
_UNDISCLOSED: Final = "7"
"""A value of Side (54)."""
_MASS_STATUS_TYPES: Final = "12345678"
_MAX_ID_DIGITS: Final = 18


def order_status(message: Message, exchange: Exchange, kept: KeptSession) -> Outgoing:
    """The answer to an OrderStatusRequest. OrderID (37) counts before ClOrdID (11). Raises FieldError."""
    more = [(tags.ORD_STATUS_REQ_ID, _optional(message, tags.ORD_STATUS_REQ_ID))]
    order_id = _optional(message, tags.ORDER_ID)
    name = message.name(tags.CL_ORD_ID) if order_id is None else _optional(message, tags.CL_ORD_ID)
    named = Named(name or "", _optional(message, tags.SYMBOL) or _NO_SYMBOL, orders.side_of(message) or _UNDISCLOSED)
    if order_id is not None and order_id.isdecimal() and len(order_id) <= _MAX_ID_DIGITS:
        order = exchange.order(int(order_id))
    elif (known_id := exchange.sessions.order_id_of(kept, named.client_order_id)) is not None:
        order = exchange.order(known_id)
    else:
        order = exchange.order_by_client_id(kept.account, named.client_order_id)
    if _is_for_other(message, kept):
        return no_order_report(named, kept.account, exchange.time, orders.FORBIDDEN, more)
    if order is None or order.account != kept.account:
        return no_order_report(named, kept.account, exchange.time, Reason.UNKNOWN_ORDER, more)
    return status_report(order, exchange.time, exchange.instruments[order.symbol], _name(order, exchange), more)


def mass_status(message: Message, exchange: Exchange, kept: KeptSession) -> Iterator[Outgoing]:
    """The answers to an OrderMassStatusRequest, as the orders are now. Raises FieldError at once."""
    request = (tags.MASS_STATUS_REQ_ID, message.name(tags.MASS_STATUS_REQ_ID))
    scope, side = message.choice(tags.MASS_STATUS_REQ_TYPE, _MASS_STATUS_TYPES), orders.side_of(message)
    symbol = message.name(tags.SYMBOL) if scope == orders.ONE_SYMBOL else None
    reason: str | None = None
    if _is_for_other(message, kept):
        reason = orders.FORBIDDEN
    elif scope not in (orders.ONE_SYMBOL, orders.ALL_ORDERS) or not (side is None or side in orders.SIDES):
        reason = Reason.INVALID_ORDER
    elif symbol is not None and symbol not in exchange.instruments:
        reason = Reason.UNKNOWN_SYMBOL
    live = [] if reason else exchange.orders(kept.account, symbol, orders.SIDES.get(side or ""))
    found = [(order, exchange.instruments[order.symbol], _name(order, exchange)) for order in live]
    time_ns = exchange.time

    def more(place: int) -> list[Field]:
        is_last = place == len(found)
        return [request, (tags.TOT_NUM_REPORTS, len(found)), (tags.LAST_RPT_REQUESTED, "Y" if is_last else None)]

    if not found:
        return iter([no_order_report(Named("", _NO_SYMBOL, _UNDISCLOSED), kept.account, time_ns, reason, more(0))])
    return (
        status_report(order, time_ns, instrument, name, more(place))
        for place, (order, instrument, name) in enumerate(found, 1)
    )


def with_order(refusal: Refusal, exchange: Exchange, session_id: int) -> Refusal:
    """A refused cancel or replace with the order that it names, as that is now. Otherwise it would look rejected."""
    kept, name = exchange.sessions.get(session_id), refusal.reference or ""
    order = None if kept is None or name not in kept.names else exchange.order(kept.names[name])
    if order is None or name not in (order.client_order_id, _name(order, exchange)):
        return refusal
    return refusal._replace(order=id_and_status(order))


def _optional(message: Message, tag: int) -> str | None:
    return message.name(tag) if message.has(tag) else None


def _is_for_other(message: Message, kept: KeptSession) -> bool:
    return message.get(tags.ACCOUNT) not in (None, kept.account)


def _name(order: OrderState, exchange: Exchange) -> str:
    return exchange.sessions.name_of(order.account, order.order_id) or order.client_order_id
