# Compiled with mypyc.
"""Translates FIX order requests into commands, for both the FIX acceptor and the reader of FIX log files.

A field that is missing or badly formed raises FieldError. A request that is valid FIX, but cannot become a command,
raises RefusedError. The engine checks everything else.
"""

from typing import Any, Final, NamedTuple, final

from mypy_extensions import mypyc_attr

from raftbook.extras.fix.codec import kinds, tags
from raftbook.extras.fix.codec.codec import MISSING, WRONG_VALUE, FieldError, Message
from raftbook.extras.fix.codec.fields import problem_in
from raftbook.formats.json.admission import swapped_exits
from raftbook.vocabulary.commands import (
    NO_QUANTITY,
    CancelAll,
    CancelOrder,
    Command,
    NewList,
    NewOrder,
    ReplaceOrder,
)
from raftbook.vocabulary.types import (
    CLIENT_LIST_ID_PATTERN,
    CLIENT_ORDER_IDS,
    DAY_NS,
    MAX_DECIMALS,
    MAX_INTEGER,
    MOST_LIST_ORDERS,
    PERCENT_DECIMALS,
    SYMBOL_PATTERN,
    ListType,
    Number,
    OrderType,
    Reason,
    SelfTradePrevention,
    Side,
    TextCheck,
    TimeInForce,
)

ORDER_KINDS: Final = (
    kinds.NEW_ORDER_SINGLE,
    kinds.NEW_ORDER_LIST,
    kinds.ORDER_CANCEL_REQUEST,
    kinds.ORDER_CANCEL_REPLACE_REQUEST,
    kinds.ORDER_MASS_CANCEL_REQUEST,
)
CHANGE_KINDS: Final = (kinds.ORDER_CANCEL_REQUEST, kinds.ORDER_CANCEL_REPLACE_REQUEST)
FORBIDDEN: Final = "forbidden"
"""The reject reason if Account (1) names another account. All other reasons are members of `Reason`."""

SIDES: Final[dict[str, Side]] = {"1": Side.BUY, "2": Side.SELL}
ORDER_TYPES: Final[dict[str, OrderType]] = {
    "1": OrderType.MARKET,
    "2": OrderType.LIMIT,
    "3": OrderType.STOP,
    "4": OrderType.STOP_LIMIT,
}
TIMES_IN_FORCE: Final[dict[str, TimeInForce]] = {
    "0": TimeInForce.DAY,
    "1": TimeInForce.GTC,
    "3": TimeInForce.IOC,
    "4": TimeInForce.FOK,
    "6": TimeInForce.GTD,
}
_PREVENTIONS: Final = {
    "N": SelfTradePrevention.CANCEL_NEWEST,
    "O": SelfTradePrevention.CANCEL_OLDEST,
    "B": SelfTradePrevention.CANCEL_BOTH,
    "D": SelfTradePrevention.DECREMENT_AND_CANCEL,
    "X": SelfTradePrevention.NONE,
}
_LIST_TYPES: Final = {list_type.name: list_type for list_type in ListType}
"""The list types by name. FIX 4.4 has no tag for them, so they go in ListExecInst (69), which is free text."""

PEGGED: Final = "P"
"""The OrdType (40) of a trailing stop."""
POST_ONLY: Final = "6"
TRAILING: Final = "a"
_ALL_OR_NONE: Final = "G"
"""POST_ONLY, TRAILING and _ALL_OR_NONE are values of ExecInst (18)."""
_INSTRUCTIONS: Final = POST_ONLY + TRAILING + _ALL_OR_NONE + "125BEFHJb"
"""The accepted values of ExecInst. All but the first three only permit something, or ask for the default."""
BASIS_POINTS: Final = "1"
"""A value of PegOffsetType (836)."""
ONE_SYMBOL: Final = "1"
ALL_ORDERS: Final = "7"
"""Two values of MassCancelRequestType (530)."""
_FLOATING: Final = "0"
"""A value of PegMoveType (835)."""
_IMMEDIATE: Final = "1"
"""A value of ListExecInstType (433)."""

_KNOWN_VALUES: Final = {
    tags.SIDE: "123456789ABCDEFG",
    tags.ORD_TYPE: "12346789DEGIJKLMP",
    tags.TIME_IN_FORCE: "01234567",
    tags.EXEC_INST: "0123456789ABCDEFGHIJKLMNOPQRSUVWXYZabcde",
    tags.MASS_CANCEL_REQUEST_TYPE: "1234567",
    tags.SELF_TRADE_PREVENTION: "".join(_PREVENTIONS),
}
"""The values that FIX 4.4 has for these tags. Any other value raises FieldError."""
_EXPIRIES: Final = [tags.EXPIRE_TIME, tags.EXPIRE_DATE]
_SYMBOLS: Final = TextCheck(SYMBOL_PATTERN)
_new_tuple: Final[Any] = tuple.__new__
"""Builds a NamedTuple from a tuple of all its fields, three times as fast as the constructor."""


class UnchangeableFields(NamedTuple):
    """The order fields that a replace may repeat but not change. None means that the request omits the field."""

    symbol: str | None = None
    side: Side | None = None
    order_type: OrderType | None = None
    time_in_force: TimeInForce | None = None
    post_only: bool | None = None
    self_trade_prevention: SelfTradePrevention | None = None
    trailing_percent: Number | None = None


_NO_TERMS: Final = UnchangeableFields()


@final
@mypyc_attr(acyclic=True)
class OrderRequest:
    """A FIX request as a command. `name` is its ClOrdID or ListID. It is None for a new order: see the command's id.

    The command of a cancel or replace identifies its order by OrigClOrdID.
    """

    __slots__ = ("command", "name", "terms")

    def __init__(self, command: Command, name: str | None, terms: UnchangeableFields) -> None:
        self.command = command
        self.name = name
        self.terms = terms


class RefusedError(Exception):
    """The request cannot become a command. Its text says why, and what to do."""

    def __init__(self, reason: str, detail: str) -> None:
        super().__init__(detail)
        self.reason = reason


def translated(message: Message, account: str) -> OrderRequest:
    """Translates an order request into a command without a deadline. Raises FieldError and RefusedError."""
    kind = message.kind
    if kind == kinds.NEW_ORDER_SINGLE:
        request = OrderRequest(_new_order(message, account), None, _NO_TERMS)
    elif kind == kinds.NEW_ORDER_LIST:
        new_list = _new_list(message, account)
        request = OrderRequest(new_list, new_list.client_list_id, _NO_TERMS)
    elif kind == kinds.ORDER_MASS_CANCEL_REQUEST:
        request = _cancel_all(message, account)
    else:
        request = _change(message, account)
    # A cancel is identified by OrigClOrdID (41) alone, so do not let its other fields block it.
    if message.has_rare_fields() and kind != kinds.ORDER_CANCEL_REQUEST:
        problem = problem_in(message.fields(), account)
        if problem is not None:
            raise _invalid(problem)
    return request


def orders_of(message: Message) -> list[Message]:
    parts = message.group(tags.NO_ORDERS, tags.CL_ORD_ID)
    if not 1 <= len(parts) <= MOST_LIST_ORDERS:
        raise FieldError(tags.NO_ORDERS, WRONG_VALUE, f"must be 2 or {MOST_LIST_ORDERS}")
    return parts


def side_of(message: Message) -> str | None:
    """Returns the optional Side (54), or None. Raises FieldError if it is invalid."""
    return known_value(message, tags.SIDE) if message.has(tags.SIDE) else None


def _check_account(message: Message, account: str) -> None:
    named = message.get(tags.ACCOUNT)
    if named is not None and named != account:
        raise RefusedError(FORBIDDEN, f"this session is for the account {account}; leave out Account (1)")


def _name_of(message: Message, account: str) -> str:
    """Validates the request's Account and ClOrdID, and returns the ClOrdID."""
    name = message.text(tags.CL_ORD_ID)
    _check_account(message, account)
    if not CLIENT_ORDER_IDS.allows(name.encode()):
        raise RefusedError(Reason.MALFORMED, "ClOrdID (11) must be 1 to 64 printable ASCII characters without spaces")
    return name


def _symbol_of(message: Message) -> str:
    symbol = message.text(tags.SYMBOL)
    if not _SYMBOLS.allows(symbol.encode()):
        raise RefusedError(Reason.UNKNOWN_SYMBOL, "a symbol is 1 to 24 of A-Z a-z 0-9 . _ -")
    return symbol


# --- The five requests -----------------------------------------------------------------------------------------------


def _new_order(message: Message, account: str, *, is_exit: bool = False) -> NewOrder:
    name, symbol = _name_of(message, account), _symbol_of(message)
    message.text(tags.SIDE)
    known_value(message, tags.ORD_TYPE)
    if not (is_exit or message.has(tags.ORDER_QTY) or message.has(tags.CASH_ORDER_QTY)):
        raise FieldError(tags.ORDER_QTY, MISSING, "is required, or CashOrderQty (152)")
    _, side, order_type, time_in_force, post_only, prevention, percent = _terms(message)
    quantity, amount = _quantity(message, tags.ORDER_QTY, 1), _quantity(message, tags.CASH_ORDER_QTY, 1)
    if quantity is not None and amount is not None:
        raise _invalid("OrderQty (38) and CashOrderQty (152) are both given; give one of them")
    assert side is not None
    assert order_type is not None
    return NewOrder(
        symbol=symbol,
        account=account,
        client_order_id=name,
        side=side,
        order_type=order_type,
        time_in_force=TimeInForce.DAY if time_in_force is None else time_in_force,
        price=_price(message, tags.PRICE),
        quantity=NO_QUANTITY if quantity is None else quantity,
        post_only=post_only is not None,
        stop_price=_price(message, tags.STOP_PX),
        display_quantity=_display_quantity(message, 1),
        expire_time=_expire_time(message),
        self_trade_prevention=prevention,
        spend=amount if side is Side.BUY else None,
        proceeds=amount if side is Side.SELL else None,
        trailing_percent=percent,
    )


def _new_list(message: Message, account: str) -> NewList:
    name, parts = message.name(tags.LIST_ID), orders_of(message)
    list_type = _LIST_TYPES.get((message.get(tags.LIST_EXEC_INST) or "").upper())
    if CLIENT_LIST_ID_PATTERN.fullmatch(name) is None:
        raise RefusedError(Reason.MALFORMED, "ListID (66) must be 1 to 62 printable ASCII characters without spaces")
    if list_type is None:
        raise _invalid("ListExecInst (69) must be OCO for a pair, OTO for an entry and its exit, or OTOCO for both")
    if message.has(tags.TOT_NO_ORDERS) and message.whole(tags.TOT_NO_ORDERS) != len(parts):
        raise _invalid("TotNoOrders (68) differs from NoOrders (73); send the whole list in one message")
    if message.get(tags.LIST_EXEC_INST_TYPE) not in (None, _IMMEDIATE):
        raise _invalid("a list starts at once; leave out ListExecInstType (433)")
    if message.has(tags.ACCOUNT) and not any(part.has(tags.ACCOUNT) for part in parts):
        _check_account(message, account)
    orders = []
    for place, part in enumerate(parts, 1):
        if part.has(tags.LIST_SEQ_NO) and part.whole(tags.LIST_SEQ_NO) != place:
            raise _invalid("ListSeqNo (67) must count the orders from 1, in their order")
        orders.append(_new_order(part, account, is_exit=place > 1 and list_type is not ListType.OCO))
        if orders[-1].symbol != orders[0].symbol:
            raise _invalid("all orders of a list must have the same Symbol (55)")
    command = NewList(orders[0].symbol, account, name, list_type, tuple(orders))
    if swapped_exits(command) is not None:
        raise _invalid("the take-profit and the stop-loss seem to be swapped; check Price (44) and StopPx (99)")
    return command


def _change(message: Message, account: str) -> OrderRequest:
    original, name = message.text(tags.ORIG_CL_ORD_ID), _name_of(message, account)
    if not CLIENT_ORDER_IDS.allows(original.encode()):
        raise RefusedError(Reason.UNKNOWN_ORDER, "OrigClOrdID (41) is not a valid ClOrdID")
    if message.kind == kinds.ORDER_CANCEL_REQUEST:
        return OrderRequest(CancelOrder(account, None, original), name, _NO_TERMS)
    terms = _terms(message)
    if message.has(tags.CASH_ORDER_QTY):
        raise _invalid("a replace cannot have CashOrderQty (152); use OrderQty (38)")
    if terms.symbol is not None and not _SYMBOLS.allows(terms.symbol.encode()):
        raise _invalid("a replace cannot change symbol; cancel the order, and enter a new one")
    command = ReplaceOrder(
        account=account,
        order_id=None,
        client_order_id=original,
        price=_price(message, tags.PRICE),
        quantity=_quantity(message, tags.ORDER_QTY, 0),
        stop_price=_price(message, tags.STOP_PX),
        display_quantity=_display_quantity(message, 0),
        expire_time=_expire_time(message),
    )
    if terms.trailing_percent is not None and command.price is None:
        # A replace without Price keeps the old price, so it does not tell whether the order is a stop or a stop-limit.
        terms = terms._replace(order_type=None)
    return OrderRequest(command, name, terms)


def _cancel_all(message: Message, account: str) -> OrderRequest:
    scope, name = known_value(message, tags.MASS_CANCEL_REQUEST_TYPE), _name_of(message, account)
    if scope not in (ONE_SYMBOL, ALL_ORDERS):
        raise _invalid("MassCancelRequestType (530) must be 7 for all orders, or 1 for those of one symbol")
    symbol = _symbol_of(message) if scope == ONE_SYMBOL else None
    return OrderRequest(CancelAll(account, symbol, _meaning(message, tags.SIDE, SIDES)), name, _NO_TERMS)


# --- Fields ----------------------------------------------------------------------------------------------------------


def _invalid(detail: str) -> RefusedError:
    return RefusedError(Reason.INVALID_ORDER, detail)


def known_value(message: Message, tag: int) -> str:
    """Returns an enumerated field's value. Raises FieldError if FIX 4.4 does not define that value."""
    return message.choice(tag, _KNOWN_VALUES[tag])


def _meaning[Value](message: Message, tag: int, meanings: dict[str, Value]) -> Value | None:
    value = message.get(tag)
    if value is None:
        return None
    meaning = meanings.get(value)
    if meaning is None:
        raise _invalid(f"{tag}={known_value(message, tag)} is not supported; use one of {' '.join(meanings)}")
    return meaning


def _terms(message: Message) -> UnchangeableFields:
    instructions = _instructions(message)
    time_in_force = _meaning(message, tags.TIME_IN_FORCE, TIMES_IN_FORCE)
    has_minimum = _ALL_OR_NONE in instructions or _is_set(message, tags.MIN_QTY)
    if has_minimum and time_in_force is not TimeInForce.FOK:  # A FOK order meets every minimum.
        raise _invalid("raftbook has no orders with MinQty (110) or all-or-none (18=G); leave it out, or use 59=4")
    side = _meaning(message, tags.SIDE, SIDES)
    percent: Number | None = None
    if message.get(tags.ORD_TYPE) == PEGGED or TRAILING in instructions or _is_set(message, tags.PEG_OFFSET_VALUE):
        percent = _trailing_percent(message, side, instructions)
        order_type: OrderType | None = OrderType.STOP_LIMIT if message.has(tags.PRICE) else OrderType.STOP
    else:
        order_type = _meaning(message, tags.ORD_TYPE, ORDER_TYPES)
    fields: object = (
        message.get(tags.SYMBOL),
        side,
        order_type,
        time_in_force,
        POST_ONLY in instructions or None,
        _meaning(message, tags.SELF_TRADE_PREVENTION, _PREVENTIONS),
        percent,
    )
    terms: UnchangeableFields = _new_tuple(UnchangeableFields, fields)
    return terms


def _is_set(message: Message, tag: int) -> bool:
    return message.has(tag) and message.number(tag).mantissa != 0


def _instructions(message: Message) -> list[str]:
    text = message.get(tags.EXEC_INST)
    if text is None:
        return []
    values = text.split(" ")
    if any(len(value) != 1 or value not in _KNOWN_VALUES[tags.EXEC_INST] for value in values):
        raise FieldError(tags.EXEC_INST, WRONG_VALUE, "must have values of FIX 4.4, with one space between them")
    for value in values:
        if value not in _INSTRUCTIONS:
            raise _invalid(f"18={value} is not supported; use 6 for post-only, or a for a trailing stop")
    return values


def _trailing_percent(message: Message, side: Side | None, instructions: list[str]) -> Number:
    """Returns a trailing stop's offset in percent. FIX makes a sell's offset negative, but clients often do not."""
    if not (
        message.get(tags.ORD_TYPE) == PEGGED
        and TRAILING in instructions
        and message.has(tags.PEG_OFFSET_VALUE)
        and message.get(tags.PEG_OFFSET_TYPE) == BASIS_POINTS
        and message.get(tags.PEG_MOVE_TYPE) in (None, _FLOATING)
    ):
        raise _invalid("the only peg is a trailing stop; send 40=P, 18=a, 836=1, and its basis points in 211")
    points, decimals = message.number(tags.PEG_OFFSET_VALUE)
    if decimals or not 0 < abs(points) <= MAX_INTEGER or (points < 0 and side is Side.BUY):
        raise _invalid("PegOffsetValue (211) must be from 1 to 9999 whole basis points; that of a sell may be negative")
    return Number(abs(points), PERCENT_DECIMALS).in_lowest_terms()


def _price(message: Message, tag: int) -> Number | None:
    """Returns an optional price of any sign. Only contracts allow zero or less, and the engine checks that."""
    return _fitting(message.number(tag), tag, Reason.PRICE_TOO_PRECISE) if message.has(tag) else None


def _quantity(message: Message, tag: int, lowest: int) -> Number | None:
    if not message.has(tag):
        return None
    number = message.number(tag)
    if number.mantissa < lowest:
        raise RefusedError(Reason.QUANTITY_TOO_SMALL, f"tag {tag} must be {'above zero' if lowest else 'zero or more'}")
    return _fitting(number, tag, Reason.QUANTITY_TOO_PRECISE)


def _display_quantity(message: Message, lowest: int) -> Number | None:
    """Returns MaxFloor (111), or its FIX 5.0 equivalent DisplayQty (1138)."""
    quantity = _quantity(message, tags.MAX_FLOOR, lowest)
    if not message.has(tags.DISPLAY_QTY):
        return quantity
    newer = _quantity(message, tags.DISPLAY_QTY, lowest)
    if quantity is not None and quantity != newer:
        raise _invalid("MaxFloor (111) and DisplayQty (1138) differ; give one of them")
    return newer


def _fitting(number: Number, tag: int, too_precise: Reason) -> Number:
    if number.decimals > MAX_DECIMALS:
        raise RefusedError(too_precise, f"tag {tag} has more than {MAX_DECIMALS} decimal places")
    if abs(number.mantissa) > MAX_INTEGER:
        raise RefusedError(Reason.OUT_OF_RANGE, f"tag {tag} is too large for a signed 64-bit integer")
    return number


def _expire_time(message: Message) -> int | None:
    tag = message.first_of(_EXPIRIES)
    if tag == 0:
        return None
    if tag == tags.EXPIRE_TIME and message.has(tags.EXPIRE_DATE):
        raise _invalid("ExpireTime (126) and ExpireDate (432) are both given; give one of them")
    time_ns = message.time(tag) if tag == tags.EXPIRE_TIME else message.day(tag) + DAY_NS
    if time_ns > MAX_INTEGER:
        raise RefusedError(Reason.OUT_OF_RANGE, "the order must expire before the year 2262; use 59=1")
    return max(time_ns, 0)
