"""Translates the parameters of a new order list into a command of the exchange.

Each order of a list has the parameters of a single order under other names, such as `abovePrice` for `price`.
"""

from collections import defaultdict
from collections.abc import Mapping
from typing import Any, Final, NamedTuple

from raftbook.extras.binance.common.calls import Call
from raftbook.extras.binance.common.errors import (
    BOTH_LIMITS,
    BUYING_EXIT,
    ICEBERG_NOT_GTC,
    INVALID_TYPE,
    NOT_FOR_PAIRS,
    NOT_REQUIRED,
    OPO_PENDING_BUYS,
    OPO_WORKING_SELLS,
    BinanceError,
    Fault,
)
from raftbook.extras.binance.common.keys import id_made_of, random_id
from raftbook.extras.binance.handlers.new_orders import (
    KINDS,
    Kind,
    check_terms,
    generation_of,
    order_from,
)
from raftbook.vocabulary.commands import NewList, NewOrder
from raftbook.vocabulary.types import IfReached, ListType, OrderType, Side, TimeInForce

Names = Mapping[str, str]
"""Maps the parameter names of a single order to their names in a list request."""


class Form(NamedTuple):
    """Describes a kind of list request: the list type, and each order's parameter names (`above` before `below`)."""

    list_type: ListType
    orders: tuple[Names, ...]


def _names(prefix: str, terms: str = "", **others: str) -> Names:
    own = ("type", "price", "icebergQty", "timeInForce", "strategyId", "strategyType", *terms.split())
    own += ("pegPriceType", "pegOffsetType", "pegOffsetValue")
    names = {name: f"{prefix}{name[0].upper()}{name[1:]}" for name in own}
    return {**names, "newClientOrderId": f"{prefix}ClientOrderId", **others}


def _pair(above: str, below: str, **shared: str) -> tuple[Names, Names]:
    return _names(above, _STOPS, **shared), _names(below, _STOPS, **shared)


_STOPS: Final = "stopPrice trailingDelta"
_WORKING: Final = _names("working", "side quantity")
_PENDING: Final = ("pendingAbove", "pendingBelow")
_OLD_STOP: Final = {
    **{name: name for name in ("side", "quantity", "stopPrice", "trailingDelta")},
    **{name: _names("stop")[name] for name in ("newClientOrderId", "icebergQty", "strategyId", "strategyType")},
    "price": "stopLimitPrice",
    "timeInForce": "stopLimitTimeInForce",
}
_OLD_LIMIT: Final = {
    **{name: name for name in ("side", "quantity", "price")},
    **{name: _names("limit")[name] for name in ("newClientOrderId", "icebergQty", "strategyId", "strategyType")},
}

OLD_OCO: Final = Form(ListType.OCO, (_OLD_STOP, _OLD_LIMIT))
"""Binance's original OCO request. It names no types, and does not say which order is above."""
OCO: Final = Form(ListType.OCO, _pair("above", "below", side="side", quantity="quantity"))
OTO: Final = Form(ListType.OTO, (_WORKING, _names("pending", f"side quantity {_STOPS}")))
OTOCO: Final = Form(ListType.OTOCO, (_WORKING, *_pair(*_PENDING, side="pendingSide", quantity="pendingQuantity")))
OPO: Final = Form(ListType.OTO, (_WORKING, _names("pending", f"side {_STOPS}")))
OPOCO: Final = Form(ListType.OTOCO, (_WORKING, *_pair(*_PENDING, side="pendingSide")))

_RESTING: Final = (None, TimeInForce.GTC)
_MISPLACED: Final = {
    (Side.BUY, "limit"): Fault(400, -1165, "A limit order in a buy OCO must be below."),
    (Side.SELL, "limit"): Fault(400, -1166, "A limit order in a sell OCO must be above."),
    (Side.BUY, "loss"): Fault(400, -1196, "A stop loss order in a buy OCO must be above."),
    (Side.SELL, "loss"): Fault(400, -1197, "A stop loss order in a sell OCO must be below."),
    (Side.BUY, "profit"): Fault(400, -1198, "A take profit order in a buy OCO must be below."),
    (Side.SELL, "profit"): Fault(400, -1199, "A take profit order in a sell OCO must be above."),
}


class _Leg(NamedTuple):
    """One order of a list. `values` holds its parameters under their single-order names, such as `price`."""

    names: Names
    values: dict[str, Any]


def new_list(call: Call, form: Form) -> tuple[NewList, list[Names]]:
    """Returns the command and each order's parameter names. In an OCO pair, the stop-loss order comes first."""
    legs = [_leg(call, names) for names in form.orders]
    if form is OLD_OCO:
        stop, limit = (leg.values for leg in legs)
        stop["type"] = KINDS["STOP_LOSS" if stop["price"] is None else "STOP_LOSS_LIMIT"]
        limit["type"] = KINDS["LIMIT_MAKER"]
    elif form.list_type is not ListType.OTO:
        legs[-2:] = _loss_first(*legs[-2:])
    if form.list_type is not ListType.OCO:
        _check_entry_and_exits(legs[0], legs[1:])
    signer, name = call.known_signer, _name_of_list(call, legs)
    orders: list[NewOrder] = []
    for place, leg in enumerate(legs, 1):
        _check_terms(leg)
        is_iceberg = leg.values["icebergQty"] is not None
        if call.rules is not None and form is OCO and is_iceberg and leg.values["timeInForce"] not in _RESTING:
            raise BinanceError(ICEBERG_NOT_GTC, leg.names["icebergQty"])
        client_order_id = leg.values["newClientOrderId"] or f"{name}-{place}"
        order = order_from(leg.values, signer.account, client_order_id, None)
        if call.is_strict:
            starts_now = form.list_type is ListType.OCO and order.stop_price is not None
            order = order._replace(generation=generation_of(call), if_reached=IfReached.REFUSE if starts_now else None)
        orders.append(order)
    command = NewList(call.values["symbol"], signer.account, name, form.list_type, tuple(orders), signer.not_after)
    return command._replace(legacy_rules=True), [leg.names for leg in legs]  # These rules are Binance's.


def _leg(call: Call, names: Names) -> _Leg:
    parameters = {**names, "symbol": "symbol", "selfTradePreventionMode": "selfTradePreventionMode"}
    return _Leg(names, defaultdict(lambda: None, {name: call.values[own] for name, own in parameters.items()}))


def _loss_first(above: _Leg, below: _Leg) -> tuple[_Leg, _Leg]:
    side = above.values["side"]
    loss, profit = (above, below) if side is Side.BUY else (below, above)
    roles = _role(loss.values["type"]), _role(profit.values["type"])
    if roles == ("limit", "limit"):
        raise BinanceError(BOTH_LIMITS)
    if roles[0] != "loss":
        raise BinanceError(_MISPLACED[side, roles[0]])
    if roles[1] == "loss":
        raise BinanceError(_MISPLACED[side, "loss"])
    return loss, profit


def _role(kind: Kind) -> str:
    """Returns an order's role in an OCO pair: "limit", "profit" (take-profit) or "loss" (stop-loss)."""
    if kind.is_post_only:
        return "limit"
    if "stopPrice" not in kind.needs:
        raise BinanceError(NOT_FOR_PAIRS)
    return "profit" if kind.takes_profit else "loss"


def _check_entry_and_exits(entry: _Leg, exits: list[_Leg]) -> None:
    if entry.values["type"].order_type is not OrderType.LIMIT:
        raise BinanceError(INVALID_TYPE)
    for names, values in exits:
        is_paid_by_entry, buys = "quantity" not in names, values["side"] is Side.BUY
        if is_paid_by_entry and entry.values["side"] is Side.SELL:
            raise BinanceError(OPO_WORKING_SELLS)
        if is_paid_by_entry and buys:
            raise BinanceError(OPO_PENDING_BUYS)
        if values["pegPriceType"] is not None:
            raise BinanceError(NOT_REQUIRED, names["pegPriceType"])
        if buys and values["type"].order_type is OrderType.MARKET:
            raise BinanceError(BUYING_EXIT)


def _check_terms(leg: _Leg) -> None:
    kind: Kind = leg.values["type"]
    try:
        check_terms(leg.values, kind._replace(needs=kind.needs.intersection(leg.names)))
    except BinanceError as error:
        raise error.renamed(leg.names) from None


def _name_of_list(call: Call, legs: list[_Leg]) -> str:
    """Returns the list's client id, or generates one. Unless `[binance] strict` is set, a resend gets the same id."""
    name: str | None = call.values["listClientOrderId"]
    if name is not None:
        return name
    if call.is_strict:
        return random_id()
    named = " ".join(filter(None, (leg.values["newClientOrderId"] for leg in legs)))
    return id_made_of(named.encode()) if named else call.known_signer.order_id
