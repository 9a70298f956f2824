"""Turns requests about orders into commands or refusals.

A field that is missing or badly formed raises FieldError, and the message gets a Reject. A request that is valid FIX,
but cannot become a command, is refused. The engine checks everything else.
"""

from __future__ import annotations

import re
from typing import Any, Final, NamedTuple, TypeVar, final

from mypy_extensions import mypyc_attr

from raftbook.formats.fix.echoes import label_of
from raftbook.formats.fix.fields import problem_in
from raftbook.serving.doors.fix.protocol import kinds, tags
from raftbook.serving.doors.fix.protocol.codec import MISSING, SECOND_NS, WRONG_VALUE, FieldError, Message
from raftbook.vocabulary.commands import (
    NO_QUANTITY,
    CancelAll,
    Command,
    NewList,
    NewOrder,
    SessionRequest,
)
from raftbook.vocabulary.conversion import cancel_order, new_order, replace_order, session_request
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
_ALL_OR_NONE: Final = "G"
"""Three values of ExecInst (18)."""
_INSTRUCTIONS: Final = POST_ONLY + TRAILING + _ALL_OR_NONE + "125BEFHJb"
"""The values of ExecInst that are taken. The others here allow something, or ask for what holds anyway."""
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
_EXPIRIES: Final = [tags.EXPIRE_TIME, tags.EXPIRE_DATE]
_SHORT_NUMBER: Final = re.compile(r"-?[0-9]{1,20}(\.[0-9]{0,20})?")
_SYMBOLS: Final = TextCheck(SYMBOL_PATTERN)
_new_tuple: Final[Any] = tuple.__new__
"""Makes a NamedTuple from all its fields, in a third of the time."""


class Terms(NamedTuple):
    """What a replace cannot change. None stands for what the request does not say. A SessionRequest has them too."""

    symbol: str | None = None
    side: Side | None = None
    order_type: OrderType | None = None
    time_in_force: TimeInForce | None = None
    post_only: bool | None = None
    self_trade_prevention: SelfTradePrevention | None = None
    trailing_percent: Number | None = None


_NO_TERMS: Final = Terms()


@final
@mypyc_attr(acyclic=True)
class OrderRequest:
    """`name` is the request's ClOrdID or ListID, unless its command is a new order, which has it.

    A cancel or replace names its order by OrigClOrdID.
    """

    __slots__ = ("command", "name", "terms")

    def __init__(self, command: Command, name: str | None, terms: Terms) -> None:
        self.command = command
        self.name = name
        self.terms = terms

    def step(self, session_id: int, connection: int, next_incoming: int) -> SessionRequest:
        """The log's record of this request, without its command. The node adds that once it has a time limit."""
        terms = self.terms
        return session_request(
            session_id=session_id,
            connection=connection,
            next_incoming=next_incoming,
            command=b"",
            name=self.name,
            symbol=terms.symbol,
            side=terms.side,
            order_type=terms.order_type,
            time_in_force=terms.time_in_force,
            post_only=terms.post_only,
            self_trade_prevention=terms.self_trade_prevention,
            trailing_percent=terms.trailing_percent,
        )


class Named(NamedTuple):
    """What the answer to a refused request repeats, as the client wrote it."""

    client_order_id: str
    symbol: str | None = None
    side: str | None = None


class Refusal(NamedTuple):
    """A refused request of this `kind`. `named` has one item, except for a list.

    `reference` is the OrigClOrdID of a cancel or replace, the ListID of a list, and tag 530 of a mass cancel. For a
    new order, it is a label (echoes.py) with its quantity.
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
    kind = message.kind
    try:
        if kind == kinds.NEW_ORDER_SINGLE:
            request = OrderRequest(_new_order(message, account), None, _NO_TERMS)
        elif kind == kinds.NEW_ORDER_LIST:
            new_list = _new_list(message, account)
            request = OrderRequest(new_list, new_list.client_list_id, _NO_TERMS)
        elif kind == kinds.ORDER_MASS_CANCEL_REQUEST:
            request = _cancel_all(message, account)
        else:
            request = _change(message, account)
        # A cancel names its order by 41, and must get through however it describes that order.
        if message.has_rare_fields() and kind != kinds.ORDER_CANCEL_REQUEST:
            problem = problem_in(message.fields(), account)
            if problem is not None:
                raise _invalid(problem)
        if ages_cancels or kind not in (kinds.ORDER_CANCEL_REQUEST, kinds.ORDER_MASS_CANCEL_REQUEST):
            _check_age(message, max_resent_age_s)
    except _RefusedError as error:
        return refusal_of(message, error.reason, str(error))
    return request


def refusal_of(message: Message, reason: str, detail: str) -> Refusal:
    """Raises FieldError if a field is at fault that the answer repeats."""
    kind = message.kind
    if kind == kinds.NEW_ORDER_SINGLE:
        return Refusal(kind, (_named_order(message),), label_of(_quantities_of(message)), reason, detail)
    if kind == kinds.NEW_ORDER_LIST:
        named = tuple([_named_order(part) for part in _orders_of(message)])
        return Refusal(kind, named, message.name(tags.LIST_ID), reason, detail)
    name = message.name(tags.CL_ORD_ID)
    if kind != kinds.ORDER_MASS_CANCEL_REQUEST:
        return Refusal(kind, (Named(name),), message.name(tags.ORIG_CL_ORD_ID), reason, detail)
    scope = _known(message, tags.MASS_CANCEL_REQUEST_TYPE)
    symbol = message.name(tags.SYMBOL) if scope == ONE_SYMBOL else None
    return Refusal(kind, (Named(name, symbol, side_of(message)),), scope, reason, detail)


def _quantities_of(message: Message) -> list[tuple[str, str]]:
    """OrderQty and CashOrderQty as the client wrote them, if they are short numbers."""
    texts = [(str(tag), message.unchecked(tag) or "") for tag in (tags.ORDER_QTY, tags.CASH_ORDER_QTY)]
    return [(tag, text) for tag, text in texts if _SHORT_NUMBER.fullmatch(text)]


def _named_order(message: Message) -> Named:
    return Named(message.name(tags.CL_ORD_ID), message.name(tags.SYMBOL), _known(message, tags.SIDE))


def _orders_of(message: Message) -> list[Message]:
    parts = message.group(tags.NO_ORDERS, tags.CL_ORD_ID)
    if not 1 <= len(parts) <= MOST_LIST_ORDERS:
        raise FieldError(tags.NO_ORDERS, WRONG_VALUE, f"must be 2 or {MOST_LIST_ORDERS}")
    return parts


def side_of(message: Message) -> str | None:
    """Where Side (54) is optional. Raises FieldError."""
    return _known(message, tags.SIDE) if message.has(tags.SIDE) else None


def _check_account(message: Message, account: str) -> None:
    named = message.get(tags.ACCOUNT)
    if named is not None and named != account:
        raise _RefusedError(FORBIDDEN, f"this session is for the account {account}; leave out Account (1)")


def _name_of(message: Message, account: str) -> str:
    """The ClOrdID of a request that is for this account."""
    name = message.text(tags.CL_ORD_ID)
    _check_account(message, account)
    if not CLIENT_ORDER_IDS.allows(name.encode()):
        raise _RefusedError(Reason.MALFORMED, "ClOrdID (11) must be 1 to 64 printable ASCII characters without spaces")
    return name


def _symbol_of(message: Message) -> str:
    symbol = message.text(tags.SYMBOL)
    if not _SYMBOLS.allows(symbol.encode()):
        raise _RefusedError(Reason.UNKNOWN_SYMBOL, "a symbol is 1 to 24 of A-Z a-z 0-9 . _ -")
    return symbol


def _check_age(message: Message, max_resent_age_s: float) -> None:
    if message.flag(tags.POSS_DUP_FLAG):
        age_ns = message.time(tags.SENDING_TIME) - message.time(tags.ORIG_SENDING_TIME)
        if age_ns > max_resent_age_s * SECOND_NS:
            detail = f"it was first sent more than {max_resent_age_s:g} s ago; send a new one if you still want it"
            raise _RefusedError(Reason.SUBMISSION_EXPIRED, detail)


# --- The five requests -----------------------------------------------------------------------------------------------


def _new_order(message: Message, account: str, *, is_exit: bool = False) -> NewOrder:
    name, symbol = _name_of(message, account), _symbol_of(message)
    message.text(tags.SIDE)
    _known(message, tags.ORD_TYPE)
    if not (is_exit or message.has(tags.ORDER_QTY) or message.has(tags.CASH_ORDER_QTY)):
        raise FieldError(tags.ORDER_QTY, MISSING, "is required, or CashOrderQty (152)")
    _, side, order_type, time_in_force, post_only, prevention, percent = _terms(message)
    quantity, amount = _quantity(message, tags.ORDER_QTY, 1), _quantity(message, tags.CASH_ORDER_QTY, 1)
    if quantity is not None and amount is not None:
        raise _invalid("OrderQty (38) and CashOrderQty (152) are both given; give one of them")
    assert side is not None
    assert order_type is not None
    return new_order(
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
        display_quantity=_quantity(message, tags.MAX_FLOOR, 1),
        expire_time=_expire_time(message),
        self_trade_prevention=prevention,
        spend=amount if side is Side.BUY else None,
        proceeds=amount if side is Side.SELL else None,
        trailing_percent=percent,
    )


def _new_list(message: Message, account: str) -> NewList:
    name, parts = message.name(tags.LIST_ID), _orders_of(message)
    list_type = _LIST_TYPES.get((message.get(tags.LIST_EXEC_INST) or "").upper())
    if CLIENT_LIST_ID_PATTERN.fullmatch(name) is None:
        raise _RefusedError(Reason.MALFORMED, "ListID (66) must be 1 to 62 printable ASCII characters without spaces")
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
    return NewList(orders[0].symbol, account, name, list_type, tuple(orders))


def _change(message: Message, account: str) -> OrderRequest:
    original, name = message.text(tags.ORIG_CL_ORD_ID), _name_of(message, account)
    if not CLIENT_ORDER_IDS.allows(original.encode()):
        raise _RefusedError(Reason.UNKNOWN_ORDER, "OrigClOrdID (41) is not a valid ClOrdID")
    if message.kind == kinds.ORDER_CANCEL_REQUEST:
        return OrderRequest(cancel_order(account=account, client_order_id=original), name, _NO_TERMS)
    terms = _terms(message)
    if message.has(tags.CASH_ORDER_QTY):
        raise _invalid("a replace cannot have CashOrderQty (152); use OrderQty (38)")
    if terms.symbol is not None and not _SYMBOLS.allows(terms.symbol.encode()):
        raise _invalid("a replace cannot change symbol; cancel the order, and enter a new one")
    command = replace_order(
        account=account,
        client_order_id=original,
        price=_price(message, tags.PRICE),
        quantity=_quantity(message, tags.ORDER_QTY, 0),
        stop_price=_price(message, tags.STOP_PX),
        display_quantity=_quantity(message, tags.MAX_FLOOR, 0),
        expire_time=_expire_time(message),
    )
    if terms.trailing_percent is not None and command.price is None:
        terms = terms._replace(order_type=None)  # A missing price stays, so this may be a stop_limit too.
    return OrderRequest(command, name, terms)


def _cancel_all(message: Message, account: str) -> OrderRequest:
    scope, name = _known(message, tags.MASS_CANCEL_REQUEST_TYPE), _name_of(message, account)
    if scope not in (ONE_SYMBOL, ALL_ORDERS):
        raise _invalid("MassCancelRequestType (530) must be 7 for all orders, or 1 for those of one symbol")
    symbol = _symbol_of(message) if scope == ONE_SYMBOL else None
    return OrderRequest(CancelAll(account, symbol, _meaning(message, tags.SIDE, SIDES)), name, _NO_TERMS)


# --- Fields ----------------------------------------------------------------------------------------------------------


def _invalid(detail: str) -> _RefusedError:
    return _RefusedError(Reason.INVALID_ORDER, detail)


def _known(message: Message, tag: int) -> str:
    return message.choice(tag, _KNOWN_VALUES[tag])


def _meaning(message: Message, tag: int, meanings: dict[str, _Value]) -> _Value | None:
    value = message.get(tag)
    if value is None:
        return None
    meaning = meanings.get(value)
    if meaning is None:
        raise _invalid(f"{tag}={_known(message, tag)} is not supported; use one of {' '.join(meanings)}")
    return meaning


def _terms(message: Message) -> Terms:
    instructions = _instructions(message)
    time_in_force = _meaning(message, tags.TIME_IN_FORCE, TIMES_IN_FORCE)
    has_minimum = _ALL_OR_NONE in instructions or _is_set(message, tags.MIN_QTY)
    if has_minimum and time_in_force is not TimeInForce.FOK:  # Such an order meets every minimum.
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
    terms: Terms = _new_tuple(Terms, fields)
    return terms


def _is_set(message: Message, tag: int) -> bool:
    """Whether the field is there, and is not zero."""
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


def _price(message: Message, tag: int) -> Number | None:
    """Only a contract has prices of zero and below. The engine knows the instrument, and judges that."""
    return _fitting(message.number(tag), tag, Reason.PRICE_TOO_PRECISE) if message.has(tag) else None


def _quantity(message: Message, tag: int, lowest: int) -> Number | None:
    if not message.has(tag):
        return None
    number = message.number(tag)
    if number.mantissa < lowest:
        raise _RefusedError(
            Reason.QUANTITY_TOO_SMALL, f"tag {tag} must be {'above zero' if lowest else 'zero or more'}"
        )
    return _fitting(number, tag, Reason.QUANTITY_TOO_PRECISE)


def _fitting(number: Number, tag: int, too_precise: Reason) -> Number:
    if number.decimals > MAX_DECIMALS:
        raise _RefusedError(too_precise, f"tag {tag} has more than {MAX_DECIMALS} decimal places")
    if abs(number.mantissa) > MAX_INTEGER:
        raise _RefusedError(Reason.OUT_OF_RANGE, f"tag {tag} is too large for a signed 64-bit integer")
    return number


def _expire_time(message: Message) -> int | None:
    tag = message.first_of(_EXPIRIES)
    if tag == 0:
        return None
    if tag == tags.EXPIRE_TIME and message.has(tags.EXPIRE_DATE):
        raise _invalid("ExpireTime (126) and ExpireDate (432) are both given; give one of them")
    time_ns = message.time(tag) if tag == tags.EXPIRE_TIME else message.day(tag) + DAY_NS
    if time_ns > MAX_INTEGER:
        raise _RefusedError(Reason.OUT_OF_RANGE, "the order must expire before the year 2262; use 59=1")
    return max(time_ns, 0)
