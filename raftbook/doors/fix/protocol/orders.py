"""Turns requests about orders into commands or refusals.

A field that is missing or badly formed raises FieldError, and the message gets a Reject. A request that is valid FIX,
but cannot become a command, is refused. The engine checks everything else.
"""

from __future__ import annotations

from typing import Final, NamedTuple, TypeVar, final

from raftbook.doors.fix.protocol import kinds, tags
from raftbook.doors.fix.protocol.codec import MISSING, SECOND_NS, WRONG_VALUE, FieldError, Message
from raftbook.vocabulary.commands import NO_QUANTITY, CancelAll, CancelOrder, Command, NewList, NewOrder, ReplaceOrder
from raftbook.vocabulary.types import (
    CLIENT_LIST_ID_PATTERN,
    CLIENT_ORDER_ID_PATTERN,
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
    TimeInForce,
)

_Value = TypeVar("_Value")

ORDER_KINDS: Final = (
    kinds.NEW_ORDER_SINGLE,
    kinds.NEW_ORDER_LIST,
    kinds.ORDER_CANCEL_REQUEST,
    kinds.ORDER_CANCEL_REPLACE_REQUEST,
    kinds.ORDER_MASS_CANCEL_REQUEST,
)
CHANGE_KINDS: Final = (kinds.ORDER_CANCEL_REQUEST, kinds.ORDER_CANCEL_REPLACE_REQUEST)
FORBIDDEN: Final = "forbidden"
"""The reason for another account in tag 1. All others are those of the engine."""

SIDES: Final = {"1": Side.BUY, "2": Side.SELL}
ORDER_TYPES: Final = {"1": OrderType.MARKET, "2": OrderType.LIMIT, "3": OrderType.STOP, "4": OrderType.STOP_LIMIT}
TIMES_IN_FORCE: Final = {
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
"""FIX 4.4 has no tag for them, so they stand in ListExecInst (69), which is free text."""

PEGGED: Final = "P"
"""The OrdType (40) of a trailing stop."""
POST_ONLY: Final = "6"
TRAILING: Final = "a"
"""Two values of ExecInst (18)."""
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
"""All that FIX 4.4 has. Another value gets a Reject."""
_UNSUPPORTED: Final = (
    tags.MIN_QTY,
    tags.EFFECTIVE_TIME,
    tags.MAX_SHOW,
    tags.DISCRETION_INST,
    tags.PEG_LIMIT_TYPE,
    tags.PEG_ROUND_DIRECTION,
)
"""To ignore one of these would change the order."""
_PRICE_FAULTS: Final = (Reason.MALFORMED, Reason.PRICE_TOO_PRECISE)
_QUANTITY_FAULTS: Final = (Reason.QUANTITY_TOO_SMALL, Reason.QUANTITY_TOO_PRECISE)
"""The reasons for a number that is too small, and for one that is too precise."""


class Terms(NamedTuple):
    """What a replace cannot change. None stands for what the request does not say. A SessionRequest has them too."""

    symbol: str | None = None
    side: Side | None = None
    order_type: OrderType | None = None
    time_in_force: TimeInForce | None = None
    post_only: bool | None = None
    self_trade_prevention: SelfTradePrevention | None = None
    trailing_percent: Number | None = None


@final
class OrderRequest:
    """`client_order_id` is the request's ClOrdID or ListID. A cancel or replace names its order by OrigClOrdID."""

    __slots__ = ("client_order_id", "command", "terms")

    def __init__(self, command: Command, client_order_id: str, terms: Terms | None = None) -> None:
        self.command = command
        self.client_order_id = client_order_id
        self.terms = terms


class Named(NamedTuple):
    """What the answer to a refused request repeats, as the client wrote it."""

    client_order_id: str
    symbol: str | None = None
    side: str | None = None


class Refusal(NamedTuple):
    """A refused request of this `kind`. `named` has one item, except for a list.

    `reference` is the OrigClOrdID of a cancel or replace, the ListID of a list, and tag 530 of a mass cancel.
    `order` is the OrderID and the OrdStatus of the order that a cancel or replace names, if the session has it.
    """

    kind: str
    named: tuple[Named, ...]
    reference: str | None
    reason: str
    detail: str | None
    order: tuple[str, str] | None = None


class _RefusedError(Exception):
    def __init__(self, reason: str, detail: str) -> None:
        super().__init__(detail)
        self.reason = reason


def request_of(
    message: Message, account: str, max_resent_age_s: float, *, ages_cancels: bool = False
) -> OrderRequest | Refusal:
    """For a message of ORDER_KINDS in a session of `account`. Commands have no `not_after`. Raises FieldError.

    A resent cancel or mass cancel can be too old only with `ages_cancels`.
    """
    kind, parts = message.kind, [message]
    reference: str | None = None
    if kind == kinds.NEW_ORDER_LIST:
        reference, parts = message.name(tags.LIST_ID), message.group(tags.NO_ORDERS, tags.CL_ORD_ID)
        if not 1 <= len(parts) <= MOST_LIST_ORDERS:
            raise FieldError(tags.NO_ORDERS, WRONG_VALUE, f"must be 2 or {MOST_LIST_ORDERS}")
    elif kind == kinds.ORDER_MASS_CANCEL_REQUEST:
        reference = _known(message, tags.MASS_CANCEL_REQUEST_TYPE)
    elif kind != kinds.NEW_ORDER_SINGLE:
        reference = message.name(tags.ORIG_CL_ORD_ID)
    named = tuple([_named(part, kind, reference) for part in parts])
    try:
        for at, part in enumerate(parts):
            _check_names(part, named[at], account)
        if kind == kinds.NEW_ORDER_SINGLE:
            request = OrderRequest(_new_order(message, named[0], account), named[0].client_order_id)
        elif kind == kinds.NEW_ORDER_LIST:
            new_list = _new_list(message, parts, named, account)
            request = OrderRequest(new_list, new_list.client_list_id)
        elif kind == kinds.ORDER_MASS_CANCEL_REQUEST:
            request = OrderRequest(_cancel_all(message, named[0], account), named[0].client_order_id)
        else:
            request = _change(message, named[0], account)
        if ages_cancels or kind not in (kinds.ORDER_CANCEL_REQUEST, kinds.ORDER_MASS_CANCEL_REQUEST):
            _check_age(message, max_resent_age_s)
    except _RefusedError as error:
        return Refusal(kind, named, reference, error.reason, str(error))
    return request


def _named(message: Message, kind: str, reference: str | None) -> Named:
    name = message.name(tags.CL_ORD_ID)
    if kind in (kinds.NEW_ORDER_SINGLE, kinds.NEW_ORDER_LIST):
        return Named(name, message.name(tags.SYMBOL), _known(message, tags.SIDE))
    if kind != kinds.ORDER_MASS_CANCEL_REQUEST:
        return Named(name)
    symbol = message.name(tags.SYMBOL) if reference == ONE_SYMBOL else None
    return Named(name, symbol, side_of(message))


def side_of(message: Message) -> str | None:
    """Where Side (54) is optional. Raises FieldError."""
    return _known(message, tags.SIDE) if message.has(tags.SIDE) else None


def _check_names(message: Message, named: Named, account: str) -> None:
    if message.get(tags.ACCOUNT) not in (None, account):
        raise _RefusedError(FORBIDDEN, f"this session is for the account {account}; leave out Account (1)")
    if CLIENT_ORDER_ID_PATTERN.fullmatch(named.client_order_id) is None:
        raise _RefusedError(Reason.MALFORMED, "ClOrdID (11) must be 1 to 64 printable ASCII characters without spaces")
    if named.symbol is not None and SYMBOL_PATTERN.fullmatch(named.symbol) is None:
        raise _RefusedError(Reason.UNKNOWN_SYMBOL, "a symbol is 1 to 24 of A-Z a-z 0-9 . _ -")


def _check_age(message: Message, max_resent_age_s: float) -> None:
    if message.flag(tags.POSS_DUP_FLAG):
        age_ns = message.time(tags.SENDING_TIME) - message.time(tags.ORIG_SENDING_TIME)
        if age_ns > max_resent_age_s * SECOND_NS:
            detail = f"it was first sent more than {max_resent_age_s:g} s ago; send a new one if you still want it"
            raise _RefusedError(Reason.SUBMISSION_EXPIRED, detail)


# --- The five requests -----------------------------------------------------------------------------------------------


def _new_order(message: Message, named: Named, account: str, *, is_exit: bool = False) -> NewOrder:
    _known(message, tags.ORD_TYPE)
    if not (is_exit or message.has(tags.ORDER_QTY) or message.has(tags.CASH_ORDER_QTY)):
        raise FieldError(tags.ORDER_QTY, MISSING, "is required, or CashOrderQty (152)")
    terms = _terms(message)
    assert named.symbol is not None
    assert terms.side is not None
    assert terms.order_type is not None
    quantity, amount = _quantity(message, tags.ORDER_QTY), _quantity(message, tags.CASH_ORDER_QTY)
    if quantity is not None and amount is not None:
        raise _invalid("OrderQty (38) and CashOrderQty (152) are both given; give one of them")
    return NewOrder(
        named.symbol,
        account,
        named.client_order_id,
        terms.side,
        terms.order_type,
        terms.time_in_force or TimeInForce.DAY,
        _price(message, tags.PRICE),
        quantity or NO_QUANTITY,
        post_only=bool(terms.post_only),
        stop_price=_price(message, tags.STOP_PX),
        display_quantity=_quantity(message, tags.MAX_FLOOR),
        expire_time=_expire_time(message),
        self_trade_prevention=terms.self_trade_prevention,
        spend=amount if amount and terms.side is Side.BUY else None,
        proceeds=amount if amount and terms.side is Side.SELL else None,
        trailing_percent=terms.trailing_percent,
    )


def _new_list(message: Message, parts: list[Message], named: tuple[Named, ...], account: str) -> NewList:
    name, list_type = message.name(tags.LIST_ID), _LIST_TYPES.get((message.get(tags.LIST_EXEC_INST) or "").upper())
    if CLIENT_LIST_ID_PATTERN.fullmatch(name) is None:
        raise _RefusedError(Reason.MALFORMED, "ListID (66) must be 1 to 62 printable ASCII characters without spaces")
    if list_type is None:
        raise _invalid("ListExecInst (69) must be OCO for a pair, OTO for an entry and its exit, or OTOCO for both")
    if message.has(tags.TOT_NO_ORDERS) and message.whole(tags.TOT_NO_ORDERS) != len(parts):
        raise _invalid("TotNoOrders (68) differs from NoOrders (73); send the whole list in one message")
    if message.get(tags.LIST_EXEC_INST_TYPE) not in (None, _IMMEDIATE):
        raise _invalid("a list starts at once; leave out ListExecInstType (433)")
    if message.has(tags.ACCOUNT) and not any(part.has(tags.ACCOUNT) for part in parts):
        _check_names(message, named[0], account)
    orders = []
    for place, (part, names) in enumerate(zip(parts, named, strict=True), 1):
        if part.has(tags.LIST_SEQ_NO) and part.whole(tags.LIST_SEQ_NO) != place:
            raise _invalid("ListSeqNo (67) must count the orders from 1, in their order")
        if names.symbol != named[0].symbol:
            raise _invalid("all orders of a list must have the same Symbol (55)")
        orders.append(_new_order(part, names, account, is_exit=place > 1 and list_type is not ListType.OCO))
    return NewList(orders[0].symbol, account, name, list_type, tuple(orders))


def _change(message: Message, named: Named, account: str) -> OrderRequest:
    original = message.name(tags.ORIG_CL_ORD_ID)
    if CLIENT_ORDER_ID_PATTERN.fullmatch(original) is None:
        raise _RefusedError(Reason.UNKNOWN_ORDER, "OrigClOrdID (41) is not a valid ClOrdID")
    if message.kind == kinds.ORDER_CANCEL_REQUEST:
        return OrderRequest(CancelOrder(account, None, original), named.client_order_id)
    terms = _terms(message)
    if message.has(tags.CASH_ORDER_QTY):
        raise _invalid("a replace cannot have CashOrderQty (152); use OrderQty (38)")
    if terms.symbol is not None and SYMBOL_PATTERN.fullmatch(terms.symbol) is None:
        raise _invalid("a replace cannot change symbol; cancel the order, and enter a new one")
    command = ReplaceOrder(
        account,
        None,
        original,
        _price(message, tags.PRICE),
        _quantity(message, tags.ORDER_QTY, lowest=0),
        stop_price=_price(message, tags.STOP_PX),
        display_quantity=_quantity(message, tags.MAX_FLOOR, lowest=0),
        expire_time=_expire_time(message),
    )
    if terms.trailing_percent is not None and command.price is None:
        terms = terms._replace(order_type=None)  # A missing price stays, so this may be a stop_limit too.
    return OrderRequest(command, named.client_order_id, terms)


def _cancel_all(message: Message, named: Named, account: str) -> CancelAll:
    if message.text(tags.MASS_CANCEL_REQUEST_TYPE) not in (ONE_SYMBOL, ALL_ORDERS):
        raise _invalid("MassCancelRequestType (530) must be 7 for all orders, or 1 for those of one symbol")
    return CancelAll(account, named.symbol, _meaning(message, tags.SIDE, SIDES))


# --- Fields ----------------------------------------------------------------------------------------------------------


def _invalid(detail: str) -> _RefusedError:
    return _RefusedError(Reason.INVALID_ORDER, detail)


def _known(message: Message, tag: str) -> str:
    return message.choice(tag, _KNOWN_VALUES[tag])


def _meaning(message: Message, tag: str, meanings: dict[str, _Value]) -> _Value | None:
    value = message.get(tag)
    if value is None:
        return None
    if value not in meanings:
        raise _invalid(f"{tag}={_known(message, tag)} is not supported; use one of {' '.join(meanings)}")
    return meanings[value]


def _terms(message: Message) -> Terms:
    instructions = _instructions(message)
    for tag in _UNSUPPORTED:
        if tag in message.fields:
            raise _invalid(f"tag {tag} is not supported; leave it out")
    side = _meaning(message, tags.SIDE, SIDES)
    percent: Number | None = None
    if message.get(tags.ORD_TYPE) == PEGGED or TRAILING in instructions or message.has(tags.PEG_OFFSET_VALUE):
        percent = _trailing_percent(message, side, instructions)
        order_type: OrderType | None = OrderType.STOP_LIMIT if message.has(tags.PRICE) else OrderType.STOP
    else:
        order_type = _meaning(message, tags.ORD_TYPE, ORDER_TYPES)
    return Terms(
        message.get(tags.SYMBOL),
        side,
        order_type,
        _meaning(message, tags.TIME_IN_FORCE, TIMES_IN_FORCE),
        POST_ONLY in instructions or None,
        _meaning(message, tags.SELF_TRADE_PREVENTION, _PREVENTIONS),
        percent,
    )


def _instructions(message: Message) -> list[str]:
    text = message.get(tags.EXEC_INST)
    if text is None:
        return []
    values = text.split(" ")
    if any(len(value) != 1 or value not in _KNOWN_VALUES[tags.EXEC_INST] for value in values):
        raise FieldError(tags.EXEC_INST, WRONG_VALUE, "must have values of FIX 4.4, with one space between them")
    for value in values:
        if value not in (POST_ONLY, TRAILING):
            raise _invalid(f"18={value} is not supported; use 6 for post-only, or a for a trailing stop")
    return values


def _trailing_percent(message: Message, side: Side | None, instructions: list[str]) -> Number:
    """FIX adds the offset to the best price, so that of a sell is negative. Many programs leave out the sign."""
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


def _price(message: Message, tag: str) -> Number | None:
    return _amount(message, tag, 1, _PRICE_FAULTS) if tag in message.fields else None


def _quantity(message: Message, tag: str, lowest: int = 1) -> Number | None:
    return _amount(message, tag, lowest, _QUANTITY_FAULTS) if tag in message.fields else None


def _amount(message: Message, tag: str, lowest: int, faults: tuple[Reason, Reason]) -> Number:
    number, (too_small, too_precise) = message.number(tag), faults
    if number.mantissa < lowest:
        raise _RefusedError(too_small, f"tag {tag} must be {'above zero' if lowest else 'zero or more'}")
    if number.decimals > MAX_DECIMALS:
        raise _RefusedError(too_precise, f"tag {tag} has more than {MAX_DECIMALS} decimal places")
    if number.mantissa > MAX_INTEGER:
        raise _RefusedError(Reason.OUT_OF_RANGE, f"tag {tag} is too large for a signed 64-bit integer")
    return number


def _expire_time(message: Message) -> int | None:
    has_time, has_date = message.has(tags.EXPIRE_TIME), message.has(tags.EXPIRE_DATE)
    if not (has_time or has_date):
        return None
    if has_time and has_date:
        raise _invalid("ExpireTime (126) and ExpireDate (432) are both given; give one of them")
    time_ns = message.time(tags.EXPIRE_TIME) if has_time else message.day(tags.EXPIRE_DATE) + DAY_NS
    if time_ns > MAX_INTEGER:
        raise _RefusedError(Reason.OUT_OF_RANGE, "the order must expire before the year 2262; use 59=1")
    return max(time_ns, 0)
