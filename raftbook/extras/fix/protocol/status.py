"""Answers order status requests. The answers are not stored, so they are never resent."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

from raftbook.extras.fix.codec import orders, tags
from raftbook.extras.fix.codec.codec import Field, Message, Outgoing, time_text
from raftbook.extras.fix.codec.echoes import route_back, short_label
from raftbook.extras.fix.codec.fields import problem_with_assets
from raftbook.extras.fix.codec.orders import OrderRequest
from raftbook.extras.fix.protocol.executions import standing
from raftbook.extras.fix.protocol.reports import Reports, id_and_status, no_order_report, status_report
from raftbook.extras.fix.protocol.requests import Named, Refusal, refusal_of
from raftbook.extras.fix.protocol.service import Log
from raftbook.formats.json.numbers import decimal_text
from raftbook.queries import State
from raftbook.queries.kept_session import KeptSession, current_name_of, order_named, session_by_id, taken_back_of
from raftbook.queries.order_search import Conditions, found_orders, search_size
from raftbook.queries.orders import remembered_order
from raftbook.queries.venue import instruments_of, progress_of
from raftbook.vocabulary.commands import CancelAll, CancelOrder, NewList, NewOrder, ReplaceOrder
from raftbook.vocabulary.event_bytes import decode_order, encode_plain
from raftbook.vocabulary.events import OrderState
from raftbook.vocabulary.records import Instrument
from raftbook.vocabulary.types import MAX_INTEGER, Number, OrderStatus, OrderType, Reason, TimeInForce

_NO_SYMBOL: Final = "[N/A]"
_UNDISCLOSED: Final = "7"
"""A value of Side (54)."""
_MASS_STATUS_TYPES: Final = "12345678"
_MAX_ID_DIGITS: Final = 18


def order_status(message: Message, state: State, kept: KeptSession, reports: Reports) -> Outgoing:
    """Answers an OrderStatusRequest. OrderID (37) takes precedence over ClOrdID (11). Raises FieldError."""
    more = [(tags.ORD_STATUS_REQ_ID, _optional(message, tags.ORD_STATUS_REQ_ID))]
    order_id = _optional(message, tags.ORDER_ID)
    name = message.name(tags.CL_ORD_ID) if order_id is None else _optional(message, tags.CL_ORD_ID)
    named = Named(name or "", _optional(message, tags.SYMBOL) or _NO_SYMBOL, orders.side_of(message) or _UNDISCLOSED)
    if order_id is not None and order_id.isdecimal() and len(order_id) <= _MAX_ID_DIGITS:
        order = remembered_order(state, int(order_id))
    else:
        order = order_named(state, kept, named.client_order_id)
    time_ns = progress_of(state).time
    if _is_for_other(message, kept):
        return no_order_report(named, kept.account, time_ns, orders.FORBIDDEN, more)
    if order is None or order.account != kept.account:
        return no_order_report(named, kept.account, time_ns, Reason.UNKNOWN_ORDER, more)
    order, instrument = reports.as_reported(order, kept, instruments_of(state)), instruments_of(state)[order.symbol]
    asked = named.client_order_id if order_id is None else ""
    return status_report(order, time_ns, instrument, current_name_of(state, order), more, asked)


class MassStatus:
    """Answers an OrderMassStatusRequest. `size` estimates the cost of finding its orders."""

    def __init__(self, message: Message, log: Log, kept: KeptSession, route: str) -> None:
        self._request_id = message.name(tags.MASS_STATUS_REQ_ID)
        scope, side = message.choice(tags.MASS_STATUS_REQ_TYPE, _MASS_STATUS_TYPES), orders.side_of(message)
        symbol = message.name(tags.SYMBOL) if scope == orders.ONE_SYMBOL else None
        self._conditions = Conditions([kept.account], symbol, orders.SIDES.get(side or ""))
        self._log, self._account, self._route = log, kept.account, route
        self._time_ns = 0
        self._instruments: Mapping[str, Instrument] = {}
        self._reason: str | None = None
        if _is_for_other(message, kept):
            self._reason = orders.FORBIDDEN
        elif scope not in (orders.ONE_SYMBOL, orders.ALL_ORDERS) or not (side is None or side in orders.SIDES):
            self._reason = Reason.INVALID_ORDER
        elif symbol is not None and symbol not in instruments_of(log.state):
            self._reason = Reason.UNKNOWN_SYMBOL
        self.size = 0 if self._reason else search_size(log.state, self._conditions, MAX_INTEGER)

    def read(self) -> Iterator[bytes]:
        """Returns a lazy iterator with one item per order: current ClOrdID, SOH, and the encoded order."""
        state = self._log.state
        self._time_ns, self._instruments = progress_of(state).time, instruments_of(state)
        found = () if self._reason else found_orders(state, self._conditions)
        live = (standing(order, taken_back_of(state, order), self._instruments[order.symbol]) for order in found)
        return (b"%b\x01%b" % (current_name_of(state, order).encode(), encode_plain(order)) for order in live)

    def answers(self, found: Sequence[bytes]) -> Iterator[Outgoing]:
        """Yields an ExecutionReport for each item that `read` returned, or a single one if there are no orders."""
        more: list[Field] = [(tags.MASS_STATUS_REQ_ID, self._request_id), (tags.TOT_NUM_REPORTS, len(found))]
        last = [*more, (tags.LAST_RPT_REQUESTED, "Y")]
        if not found:
            nothing = Named("", _NO_SYMBOL, _UNDISCLOSED)
            yield self._routed(no_order_report(nothing, self._account, self._time_ns, self._reason, last))
        for place, value in enumerate(found, 1):
            name, _, raw = value.partition(b"\x01")
            order, fields = decode_order(raw), last if place == len(found) else more
            instrument = self._instruments[order.symbol]
            yield self._routed(status_report(order, self._time_ns, instrument, name.decode(), fields))

    def _routed(self, message: Outgoing) -> Outgoing:
        return Outgoing(message.kind, self._route + message.body)


def with_order(refusal: Refusal, state: State, session_id: int, reports: Reports) -> Refusal:
    """Adds OrderID and OrdStatus to a refused cancel or replace. Without them, the order would look rejected."""
    kept, name = session_by_id(state, session_id), refusal.reference or ""
    order = None if kept is None else _own_order(state, kept, name)
    if kept is None or order is None or name not in (order.client_order_id, current_name_of(state, order)):
        return refusal
    return refusal._replace(order=id_and_status(reports.as_reported(order, kept, instruments_of(state))))


COMPLETED_TAGS: Final = [tags.ORDER_ID, tags.CASH_ORDER_QTY, tags.EXPIRE_TIME, tags.STOP_PX, tags.PEG_OFFSET_VALUE]
"""A request goes through `Completion` only if it has one of these tags, or if `Message.has_rare_fields` is true."""
_MOST_NAMES: Final = 20_000


class Completion:
    """Checks a connection's requests against their instruments and orders, and adds the fields that reports echo."""

    def __init__(self) -> None:
        self._order_ids: dict[str, int] = {}
        """Maps a replace's ClOrdID to its order id, since the next replace may arrive before it is executed."""

    def of(self, request: OrderRequest, message: Message, state: State, kept: KeptSession) -> OrderRequest | Refusal:
        """Returns the completed request, or its refusal. Raises FieldError."""
        command, fields = request.command, message.fields() if message.has_rare_fields() else []
        if isinstance(command, CancelOrder | ReplaceOrder):
            name = command.client_order_id or ""
            order_id, named_id = kept.order_id_of(name) or self._order_ids.get(name), message.unchecked(tags.ORDER_ID)
            if order_id and named_id and named_id.isdecimal() and named_id.lstrip("0") not in ("", str(order_id)):
                detail = "OrderID (37) is not that of the order in OrigClOrdID (41); correct it, or leave it out"
                return refusal_of(message, Reason.INVALID_ORDER, detail)
            if isinstance(command, CancelOrder):
                return request
            order = None if order_id is None else remembered_order(state, order_id)
            symbol = request.terms.symbol if order is None else order.symbol
            if order is not None:
                if len(self._order_ids) >= _MOST_NAMES:
                    self._order_ids.clear()
                self._order_ids[request.name or ""] = order.order_id
                request = _without_repeats(request, command, order, instruments_of(state)[order.symbol])
        else:
            assert isinstance(command, NewOrder | NewList | CancelAll)
            symbol = command.symbol
        instrument = instruments_of(state).get(symbol or "")
        if instrument and (problem := problem_with_assets(fields, instrument.base_asset, instrument.quote_asset)):
            return refusal_of(message, Reason.INVALID_ORDER, problem)
        if isinstance(command, NewOrder | NewList):
            new = command.orders if isinstance(command, NewList) else [command]
            labeled = [_labeled(one, route_back(fields), state, kept) for one in new]
            request.command = command._replace(orders=tuple(labeled)) if isinstance(command, NewList) else labeled[0]
        return request


def _labeled(order: NewOrder, route: str, state: State, kept: KeptSession) -> NewOrder:
    """Stores the routing fields and CashOrderQty in the order's label. A duplicate gets the original's label."""
    known: Any = _own_order(state, kept, order.client_order_id)
    if known is not None:
        return order._replace(label=known.label)
    amount = [] if order.spend is None else [(str(tags.CASH_ORDER_QTY), decimal_text(*order.spend))]
    label = short_label(route, amount)
    return order if label is None else order._replace(label=label)


def _without_repeats(
    request: OrderRequest, command: ReplaceOrder, order: OrderState, instrument: Instrument
) -> OrderRequest:
    """Drops unchanged fields that the client copied from a report into a replace, which the engine would refuse."""

    def is_same(named: Number | None, price: int | None) -> bool:
        units = None if named is None else named.to_units(instrument.price_decimals)
        return price is not None and units == price + instrument.floor

    terms = request.terms
    named, expiry = command.expire_time, order.expire_time
    if order.time_in_force is TimeInForce.DAY and named and expiry and time_text(named) == time_text(expiry):
        command = command._replace(expire_time=None)
    if order.status is OrderStatus.OPEN and is_same(command.stop_price, order.stop_price):
        command = command._replace(stop_price=None)
    if order.order_type is OrderType.STOP and is_same(command.price, order.price):
        command = command._replace(price=None)
        terms = terms if terms.trailing_percent is None else terms._replace(order_type=None)
    return OrderRequest(command, request.name, terms)


def _optional(message: Message, tag: int) -> str | None:
    return message.name(tag) if message.has(tag) else None


def _is_for_other(message: Message, kept: KeptSession) -> bool:
    return message.get(tags.ACCOUNT) not in (None, kept.account)


def _own_order(state: State, kept: KeptSession, name: str) -> OrderState | None:
    """Returns the session's order that has, or once had, this ClOrdID."""
    order_id = kept.order_id_of(name)
    return None if order_id is None else remembered_order(state, order_id)
