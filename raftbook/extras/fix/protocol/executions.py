# Compiled with mypyc.
"""Builds ExecutionReports straight from the engine's encoded bytes, for speed: most messages are of this type.

The engine encodes the input as SessionReport, OrderState and Fill (vocabulary/events.py). The format strings spell out
the tag numbers, because compiled code can then join the pieces in one step.
"""

from collections.abc import Mapping
from typing import Any, Final, final

from msgspec.structs import replace
from mypy_extensions import i64

from raftbook.extras.fix.codec import orders, tags
from raftbook.extras.fix.codec.codec import Field, digits_of, encoded, time_text, written
from raftbook.extras.fix.codec.echoes import Routes, amount_in
from raftbook.formats.json.numbers import average_price, decimal_text, price_text
from raftbook.queries.kept_session import KeptSession
from raftbook.vocabulary import codes
from raftbook.vocabulary.event_bytes import array_head, decode_order, decode_plain, decode_report, encode_plain
from raftbook.vocabulary.events import Fill, OrderState, SessionReport, place_of
from raftbook.vocabulary.readers.cursor import Cursor
from raftbook.vocabulary.records import Instrument
from raftbook.vocabulary.types import PERCENT_DECIMALS, OrderStatus, OrderType, Reason, Side, Trigger

STATUS_EXEC_ID: Final = "0"
OTHER: Final = 99
"""The value "Other" of the reason tags, such as OrdRejReason (103)."""

# The values of ExecType (150) and OrdStatus (39).
REJECTED: Final = "8"
STATUS: Final = "I"
_NEW: Final = b"0"
_PARTLY_FILLED: Final = b"1"
_REPLACED: Final = b"5"
_RESTATED: Final = b"D"
_TRADE: Final = b"F"
_ENDS: Final = {codes.FILLED: b"2", codes.CANCELED: b"4", codes.EXPIRED: b"C", codes.REJECTED: REJECTED.encode()}

_PARTIAL_DECLINE: Final = 5
"""A value of ExecRestatementReason (378)."""
_MARKET_IF_TOUCHED: Final = "J"
"""The OrdType (40) of a stop that takes a profit."""
_ABSOLUTE: Final = 3
"""A value of CommType (13)."""
# The values of LastLiquidityInd (851).
_MAKER: Final = b"1"
_TAKER: Final = b"2"

SIDE_VALUES: Final[dict[int, str]] = {side: value for value, side in orders.SIDES.items()}
_ORDER_TYPES: Final[dict[int, str]] = {order_type: value for value, order_type in orders.ORDER_TYPES.items()}
_TIMES_IN_FORCE: Final[dict[int, str]] = {meaning: value for value, meaning in orders.TIMES_IN_FORCE.items()}
_NOT_WORKING: Final = encoded(written([(tags.WORKING_INDICATOR, "N")]))
_TRAILING: Final = Reason.TRAILING.value.encode()
REPLACED_TO_ZERO: Final = Reason.REPLACED_TO_ZERO.value.encode()

_KIND: Final[i64] = place_of(SessionReport, "kind")
_LOG_INDEX: Final[i64] = place_of(SessionReport, "log_index")
_TIMESTAMP: Final[i64] = place_of(SessionReport, "timestamp")
_EVENT_NUMBER: Final[i64] = place_of(SessionReport, "event_number")
_ORDER: Final[i64] = place_of(SessionReport, "order")
_NAME: Final[i64] = place_of(SessionReport, "name")
_FORMER_NAME: Final[i64] = place_of(SessionReport, "former_name")
_REASON: Final[i64] = place_of(SessionReport, "reason")
_FILL: Final[i64] = place_of(SessionReport, "fill")
_ORDER_ID: Final[i64] = place_of(OrderState, "order_id")
_ACCOUNT: Final[i64] = place_of(OrderState, "account")
_PRICE: Final[i64] = place_of(OrderState, "price")
_QUANTITY: Final[i64] = place_of(OrderState, "quantity")
_FILLED_QUANTITY: Final[i64] = place_of(OrderState, "filled_quantity")
_LEAVES_QUANTITY: Final[i64] = place_of(OrderState, "leaves_quantity")
_NOTIONAL: Final[i64] = place_of(OrderState, "notional")
_ORDER_STATUS: Final[i64] = place_of(OrderState, "status")
_STOP_PRICE: Final[i64] = place_of(OrderState, "stop_price")
_DISPLAY_QUANTITY: Final[i64] = place_of(OrderState, "display_quantity")
_EXPIRE_TIME: Final[i64] = place_of(OrderState, "expire_time")
_LIST_ID: Final[i64] = place_of(OrderState, "list_id")
_FILL_TRADE_ID: Final[i64] = Fill._fields.index("trade_id")
_FILL_PRICE: Final[i64] = Fill._fields.index("price")
_FILL_QUANTITY: Final[i64] = Fill._fields.index("quantity")
_FILL_IS_MAKER: Final[i64] = Fill._fields.index("is_maker")
_FILL_FEE: Final[i64] = Fill._fields.index("fee")

_MOST_KINDS: Final = 256
_MOST_NUMBERS: Final = 1_024
_MOST_TERMS: Final = 10_000


@final
class _Numbers:
    """Caches prices and quantities as text. Instruments that format numbers alike share one cache."""

    __slots__ = ("_instrument", "_prices", "_quantities")

    def __init__(self, instrument: Instrument) -> None:
        self._instrument = instrument
        self._prices: dict[int, bytes] = {}
        self._quantities: dict[int, bytes] = {}

    def price(self, price: int) -> bytes:
        text = self._prices.get(price)
        return _kept(self._prices, price, price_text(price, self._instrument)) if text is None else text

    def quantity(self, units: int) -> bytes:
        text = self._quantities.get(units)
        if text is None:
            return _kept(self._quantities, units, decimal_text(units, self._instrument.quantity_decimals))
        return text

    def average(self, notional: int, filled: int) -> bytes:
        if notional % filled == 0:
            return self.price(notional // filled)
        instrument = self._instrument
        return average_price(notional + instrument.floor * filled, filled, instrument.price_decimals).encode()


def _kept(texts: dict[int, bytes], number: int, text: str) -> bytes:
    if len(texts) >= _MOST_NUMBERS:
        texts.clear()
    texts[number] = kept = text.encode()
    return kept


_NUMBERS: Final[dict[tuple[int, int, int], _Numbers]] = {}


def _numbers_of(instrument: Instrument) -> _Numbers:
    key = instrument.price_decimals, instrument.quantity_decimals, instrument.floor
    numbers = _NUMBERS.get(key)
    if numbers is None:
        if len(_NUMBERS) >= _MOST_KINDS:
            _NUMBERS.clear()
        numbers = _NUMBERS[key] = _Numbers(instrument)
    return numbers


@final
class _Terms:
    """Caches as FIX text an order's account, symbol, side, time in force (`text`) and order type (`type_text`)."""

    __slots__ = ("instrument", "numbers", "side_letter", "symbol", "text", "type_text")

    def __init__(self, raw: bytes, instruments: Mapping[str, Instrument]) -> None:
        account, symbol, side, order_type, time_in_force, post_only = decode_plain(array_head(_PRICE - _ACCOUNT) + raw)
        instrument = instruments[symbol]
        names: list[Field] = [(tags.ACCOUNT, account), (tags.SYMBOL, symbol), (tags.SIDE, SIDE_VALUES[side])]
        self.symbol: str = symbol
        self.instrument = instrument
        self.numbers = _numbers_of(instrument)
        self.side_letter = b"B" if side == codes.BUY else b"S"
        self.text = encoded(written([*names, (tags.TIME_IN_FORCE, _TIMES_IN_FORCE[time_in_force])]))
        self.type_text = encoded(written(_plain_type(order_type, post_only)))


_TERMS: Final[dict[bytes, _Terms]] = {}


def _plain_type(order_type: int, post_only: bool) -> list[Field]:
    return [(tags.ORD_TYPE, _ORDER_TYPES[order_type]), (tags.EXEC_INST, orders.POST_ONLY if post_only else None)]


def _type_of(order: OrderState) -> list[Field]:
    tail: Any = order  # Type checkers cannot see generated fields such as `trigger`.
    is_buy = order.side is Side.BUY
    points = None if tail.trailing_percent is None else tail.trailing_percent.to_units(PERCENT_DECIMALS)
    if points is not None:
        return [
            (tags.ORD_TYPE, orders.PEGGED),
            (tags.EXEC_INST, orders.TRAILING),
            (tags.PEG_OFFSET_VALUE, points if is_buy else -points),
            (tags.PEG_OFFSET_TYPE, orders.BASIS_POINTS),
        ]
    if order.order_type is OrderType.STOP and tail.trigger is (Trigger.BELOW if is_buy else Trigger.ABOVE):
        return [(tags.ORD_TYPE, _MARKET_IF_TOUCHED)]
    return _plain_type(order.order_type, order.post_only)


def _amount_of(order: OrderState) -> str | None:
    """Returns the order's CashOrderQty (152), or None. A buy keeps it in its label, which only FIX fills this way."""
    tail: Any = order
    if tail.proceeds is not None:
        return decimal_text(tail.proceeds.mantissa, tail.proceeds.decimals)
    return amount_in(tail.label)


def route_of(order: OrderState, routes: Routes) -> str:
    """Returns the third-party routing header fields, such as DeliverToCompID, for this order's reports."""
    tail: Any = order
    return "" if tail.label is None else routes.of_label(tail.label)


def is_filled_by_replace(report: SessionReport) -> bool:
    """Whether a replace left nothing open of a partly filled order. Our engine cancels it, but FIX calls it Filled."""
    has_traded = report.order is not None and report.order.filled_quantity > 0
    return has_traded and report.reason == Reason.REPLACED_TO_ZERO and report.former_name is not None


def as_filled(order: OrderState) -> OrderState:
    return replace(order, quantity=order.filled_quantity, status=OrderStatus.FILLED)


def standing(order: OrderState, taken_back: tuple[int, int], instrument: Instrument) -> OrderState:
    """Returns the order without its busted fills, whose total (quantity, notional) is `taken_back`.

    An order that was filled is then no longer complete, so it shows as canceled.
    """
    quantity, notional = taken_back
    if not quantity:
        return order
    return replace(
        order,
        filled_quantity=max(0, order.filled_quantity - quantity),
        notional=max(0, order.notional - max(0, notional - instrument.floor * quantity)),
        status=OrderStatus.CANCELED if order.status is OrderStatus.FILLED else order.status,
    )


def _is_live(status: i64) -> bool:
    return status in (codes.OPEN, codes.UNTRIGGERED, codes.INACTIVE)


def _status_text(status: i64, filled: i64) -> bytes:
    if _is_live(status):
        return _PARTLY_FILLED if filled else _NEW
    return _ENDS[status]


def status_of(order: OrderState) -> str:
    return _status_text(int(order.status), order.filled_quantity).decode()


def is_execution(report: bytes) -> bool:
    """Whether an encoded report is about a change or fill of an order. These have the fewest fields of all reports."""
    cursor = Cursor()
    cursor.open(report, 0)
    return cursor.field_count <= _FILL + 1


@final
class ExecutionText:
    """Writes the bodies of ExecutionReports. `time_ns` is the timestamp of the last report written."""

    __slots__ = (
        "_fields",
        "_is_drop_copy",
        "_order_id",
        "_report",
        "_route",
        "_routes",
        "_status",
        "_time_text",
        "time_ns",
    )

    def __init__(self, routes: Routes | None = None, *, is_drop_copy: bool = False) -> None:
        self._is_drop_copy = is_drop_copy
        self._routes = None if is_drop_copy else routes
        self.time_ns: int = 0
        self._time_text = b""
        self._report = Cursor()
        self._fields = Cursor()
        self._route = b""
        self._status: i64 = 0
        self._order_id: i64 = 0
        """`_route`, `_status` and `_order_id` describe the last order written."""

    def report(self, raw: bytes, kept: KeptSession, instruments: Mapping[str, Instrument]) -> bytes:
        """Returns the ExecutionReport body for an encoded report. `is_execution(raw)` must be true."""
        report = self._report
        report.open(raw, 0)
        kind, log_index = report.integer(_KIND), report.integer(_LOG_INDEX)
        time_ns: int = report.integer(_TIMESTAMP)
        if time_ns != self.time_ns or not self._time_text:
            self.time_ns, self._time_text = time_ns, time_text(time_ns).encode()
        event_number = report.integer(_EVENT_NUMBER)
        event = digits_of(event_number)
        self._route = b""
        report.has(_ORDER)
        order, terms = self._order(raw, report.at, instruments)
        taken_back = kept.taken_back(self._order_id, log_index, event_number)
        if taken_back[0] and (traded := decode_report(raw).order) is not None:
            order = self.order(standing(traded, taken_back, terms.instrument), terms.instrument)
        name, former_name, reason = report.text(_NAME), report.text(_FORMER_NAME), report.text(_REASON)
        more = b"58=%b\x01" % reason if reason else b""  # Text
        if kind == codes.TRADE:
            exec_type, more = _TRADE, self._fill(terms.numbers, terms.instrument)
            event += terms.side_letter
        elif kind == codes.ORDER_ACCEPTED:
            exec_type = _NEW
        elif kind == codes.ORDER_CANCELED:
            exec_type = _ENDS[self._status]
            if reason == REPLACED_TO_ZERO:
                whole = decode_report(raw)
                if whole.order is not None and is_filled_by_replace(whole):
                    filled = standing(as_filled(whole.order), taken_back, terms.instrument)
                    exec_type, order, more = _REPLACED, self.order(filled, terms.instrument), b""
        elif kind == codes.ORDER_REPLACED and (former_name or self._is_drop_copy):
            exec_type = _REPLACED
        else:
            exec_type = _RESTATED
            why = _PARTIAL_DECLINE if kind == codes.ORDER_RESTATED and reason != _TRAILING else OTHER
            has_started = kind not in (codes.ORDER_RESTATED, codes.ORDER_REPLACED)
            works = "Y" if has_started and self._status == codes.OPEN else None
            more += encoded(written([(tags.EXEC_RESTATEMENT_REASON, why), (tags.WORKING_INDICATOR, works)]))
        former = b"41=%b\x01" % former_name if former_name else b""  # OrigClOrdID
        return (
            b"%b11=%b\x01%b"  # ClOrdID
            b"17=%b-%b\x01"  # ExecID
            b"150=%b\x01%b"  # ExecType
            b"60=%b\x01%b"  # TransactTime
        ) % (self._route, name, former, digits_of(log_index), event, exec_type, order, self._time_text, more)

    def order(self, order: OrderState, instrument: Instrument) -> bytes:
        """Returns only the fields that describe the order."""
        return self._order(encode_plain(order), 0, {order.symbol: instrument})[0]

    def _order(self, raw: bytes, begin: i64, instruments: Mapping[str, Instrument]) -> tuple[bytes, _Terms]:
        fields = self._fields
        fields.open(raw, begin)
        self._order_id = fields.integer(_ORDER_ID)
        order_id = digits_of(self._order_id)
        terms = self._terms(instruments)
        numbers = terms.numbers
        price = fields.integer(_PRICE)
        quantity = fields.integer(_QUANTITY)
        filled = fields.integer(_FILLED_QUANTITY)
        leaves = fields.integer(_LEAVES_QUANTITY)
        notional = fields.integer(_NOTIONAL)
        self._status = status = fields.integer(_ORDER_STATUS)
        later = b"" if price == codes.NONE else b"44=%b\x01" % numbers.price(price)  # Price
        if (stop_price := fields.integer(_STOP_PRICE)) != codes.NONE:
            later += b"99=%b\x01" % numbers.price(stop_price)  # StopPx
        if (display_quantity := fields.integer(_DISPLAY_QUANTITY)) != codes.NONE:
            later += b"111=%b\x01" % numbers.quantity(display_quantity)  # MaxFloor
        if (expire_time := fields.integer(_EXPIRE_TIME)) != codes.NONE:
            later += b"126=%b\x01" % time_text(expire_time).encode()  # ExpireTime
        if status in (codes.UNTRIGGERED, codes.INACTIVE):
            later += _NOT_WORKING
        text = (
            b"37=%b\x01"  # OrderID
            b"39=%b\x01%b%b"  # OrdStatus
            b"38=%b\x01%b"  # OrderQty
            b"151=%b\x01"  # LeavesQty
            b"14=%b\x01"  # CumQty
            b"6=%b\x01"  # AvgPx
        ) % (
            order_id,
            _status_text(status, filled),
            terms.text,
            self._tail(begin) if fields.field_count > _LIST_ID else terms.type_text,
            numbers.quantity(quantity),
            later,
            numbers.quantity(leaves if _is_live(status) else 0),
            numbers.quantity(filled),
            numbers.average(notional, filled) if filled else b"0",
        )
        if filled == quantity and status != codes.FILLED:
            # A CashOrderQty order emptied the book. Omit OrderQty, since the client asked for more than was filled.
            text = text.replace(b"\x0138=%b\x01" % numbers.quantity(quantity), b"\x01")
        return text, terms

    def _terms(self, instruments: Mapping[str, Instrument]) -> _Terms:
        fields = self._fields
        fields.has(_ACCOUNT)
        begin = fields.at
        fields.has(_PRICE)
        key = fields.raw[begin : fields.at]
        terms = _TERMS.get(key)
        if terms is None or terms.instrument is not instruments[terms.symbol]:
            if len(_TERMS) >= _MOST_TERMS:
                _TERMS.clear()
            terms = _TERMS[key] = _Terms(key, instruments)
        return terms

    def _tail(self, begin: i64) -> bytes:
        """Returns OrdType, ListID and CashOrderQty for the rare order with extra fields. Also sets `_route`."""
        self._fields.at = begin
        order = decode_order(self._fields.next_values(1))
        self._route = b"" if self._routes is None else encoded(route_of(order, self._routes))
        more: list[Field] = [(tags.LIST_ID, order.client_list_id), (tags.CASH_ORDER_QTY, _amount_of(order))]
        return encoded(written([*_type_of(order), *more]))

    def fill(self, raw: bytes, instrument: Instrument) -> bytes:
        """Returns only the fields that describe the fill of this report."""
        self._report.open(raw, 0)
        return self._fill(_numbers_of(instrument), instrument)

    def _fill(self, numbers: _Numbers, instrument: Instrument) -> bytes:
        fill = self._report
        fill.open_field(_FILL)
        trade_id = digits_of(fill.integer(_FILL_TRADE_ID))
        price = numbers.price(fill.integer(_FILL_PRICE))
        quantity = numbers.quantity(fill.integer(_FILL_QUANTITY))
        text = (
            b"31=%b\x01"  # LastPx
            b"32=%b\x01"  # LastQty
            b"527=%b\x01"  # SecondaryExecID
            b"851=%b\x01"  # LastLiquidityInd
        ) % (price, quantity, trade_id, _MAKER if fill.flag(_FILL_IS_MAKER) else _TAKER)
        if not fill.has(_FILL_FEE):
            return text
        (mantissa, decimals), asset = decode_plain(array_head(2) + fill.next_values(2))
        fee, asset = decimal_text(mantissa, decimals), asset or instrument.quote_asset
        fields: list[Field] = [(tags.COMMISSION, fee), (tags.COMM_TYPE, _ABSOLUTE), (tags.COMM_CURRENCY, asset)]
        return text + encoded(written(fields))
