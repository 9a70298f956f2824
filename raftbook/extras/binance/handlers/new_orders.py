# Compiled with mypyc.
"""Translates the parameters of a new order into a command of the exchange."""

from collections.abc import Collection, Mapping
from typing import Any, Final, NamedTuple

from raftbook.extras.binance.common.calls import Call
from raftbook.extras.binance.common.errors import (
    BAD_COMBINATION,
    INVALID_ORDER,
    MALFORMED,
    NOT_PEGGABLE,
    NOT_REQUIRED,
    TRAILING_DELTA,
    WRONG_PEG,
    BinanceError,
    fault_of_refusal,
)
from raftbook.extras.binance.common.keys import random_id
from raftbook.extras.binance.common.labels import Echo, label_of
from raftbook.extras.binance.common.shapes import PROFIT_TRIGGERS, TRAILING_DELTAS
from raftbook.extras.binance.rules.orders import check_new
from raftbook.queries import State
from raftbook.queries.markets import last_price_of
from raftbook.queries.orders import refusal_of
from raftbook.vocabulary.commands import NO_QUANTITY, NewOrder
from raftbook.vocabulary.types import PERCENT_DECIMALS, IfReached, Number, OrderType, Peg, Reason, Side, TimeInForce


class Kind(NamedTuple):
    """One of Binance's order types. `needs` names its required parameters, and `allows` its optional ones."""

    order_type: OrderType
    needs: frozenset[str]
    allows: frozenset[str]
    answer: str = "ACK"
    """The `newOrderRespType` if none is given."""
    is_post_only: bool = False
    takes_profit: bool = False


def _kind(order_type: OrderType, needs: str, allows: str, answer: str = "ACK") -> Kind:
    return Kind(order_type, frozenset(needs.split()), frozenset(allows.split()), answer)


_PEG: Final = "pegPriceType pegOffsetType pegOffsetValue"
_STOP: Final = _kind(OrderType.STOP, "quantity stopPrice", "trailingDelta")
_STOP_LIMIT: Final = _kind(OrderType.STOP_LIMIT, "timeInForce quantity price stopPrice", "icebergQty trailingDelta")
KINDS: Final[Mapping[str, Kind]] = {
    "LIMIT": _kind(OrderType.LIMIT, "timeInForce quantity price", f"icebergQty {_PEG}", "FULL"),
    "LIMIT_MAKER": _kind(OrderType.LIMIT, "quantity price", f"icebergQty {_PEG}")._replace(is_post_only=True),
    "MARKET": _kind(OrderType.MARKET, "quantity", "quoteOrderQty", "FULL"),
    "STOP_LOSS": _STOP,
    "STOP_LOSS_LIMIT": _STOP_LIMIT,
    "TAKE_PROFIT": _STOP._replace(takes_profit=True),
    "TAKE_PROFIT_LIMIT": _STOP_LIMIT._replace(takes_profit=True),
}
TERMS: Final = f"timeInForce quantity quoteOrderQty price stopPrice icebergQty trailingDelta {_PEG}".split()
_INSTEAD: Final = {"quantity": "quoteOrderQty", "price": "pegPriceType", "stopPrice": "trailingDelta"}
"""Maps a required parameter to the parameter that may be sent instead."""

OF_MATCHING: Final = (Reason.POST_ONLY_WOULD_TRADE, Reason.WOULD_TRIGGER, Reason.INSUFFICIENT_FUNDS)
"""Rejection reasons that Binance detects only during matching, and not when it validates a request."""
_MICROSECOND_NS: Final = 1_000


def new_order(call: Call, state: State) -> NewOrder:
    values, signer = call.values, call.known_signer
    check_terms(values, values["type"])
    command = order_from(values, signer.account, values["newClientOrderId"] or signer.order_id, signer.not_after)
    rules = call.rules
    if rules is not None:
        check_new(rules, state, call.instrument_in(state), command)
    if not call.is_strict:
        return command
    if command.price is None and command.peg is None and call.symbol_rules is None:
        _check_notional(call, state, command)
    return _made_strict(call, command)


def _check_notional(call: Call, state: State, command: NewOrder) -> None:
    """Checks the minimum notional of an order without a price, at its stop price or else at the last trade."""
    instrument = call.instrument_in(state)
    last = last_price_of(state, instrument.symbol)
    price = command.stop_price or (None if last is None else Number(last, instrument.price_decimals))
    worth = command.spend or command.proceeds
    if worth is None and price is not None:
        worth = Number(price.mantissa * command.quantity.mantissa, price.decimals + command.quantity.decimals)
    decimals = instrument.price_decimals + instrument.quantity_decimals
    if worth is not None and worth.mantissa * 10**decimals < (instrument.min_notional or 0) * 10**worth.decimals:
        raise BinanceError(fault_of_refusal(Reason.NOTIONAL_TOO_SMALL, None, command))


def check_terms(values: dict[str, Any], kind: Kind) -> None:
    """Raises BinanceError if a parameter is missing, not allowed for the order type, or in conflict with another."""
    peg = values["pegPriceType"]
    if peg is not None and kind.order_type is OrderType.MARKET:
        raise BinanceError(NOT_PEGGABLE)
    for name in TERMS:
        if values[name] is None:
            if name in kind.needs and not (_INSTEAD.get(name) in kind.allows and values[_INSTEAD[name]] is not None):
                raise BinanceError(MALFORMED, name)
        elif name not in kind.needs and name not in kind.allows:
            raise BinanceError(NOT_REQUIRED, name)
    if values["quoteOrderQty"] is not None and values["quantity"] is not None:
        raise BinanceError(NOT_REQUIRED, "quantity")
    if values["trailingDelta"] is not None and values["trailingDelta"] not in TRAILING_DELTAS:
        raise BinanceError(TRAILING_DELTA)
    if (values["pegOffsetType"] is None) != (values["pegOffsetValue"] is None):
        raise BinanceError(BAD_COMBINATION)
    if peg is None:
        if values["pegOffsetType"] is not None:
            raise BinanceError(MALFORMED, "pegPriceType")
    elif peg is Peg.OTHER_SIDE and kind.is_post_only:
        raise BinanceError(WRONG_PEG)
    elif peg is Peg.SAME_SIDE and values["timeInForce"] not in (None, TimeInForce.GTC):
        raise BinanceError(INVALID_ORDER)


def order_from(values: dict[str, Any], account: str, client_order_id: str, not_after: int | None) -> NewOrder:
    """Builds the order from parameters that `check_terms` has passed."""
    kind: Kind = values["type"]
    side, amount, peg, delta = values["side"], values["quoteOrderQty"], values["pegPriceType"], values["trailingDelta"]
    spend = amount if side is Side.BUY else None
    echoed = spend if peg is None else values["price"]
    strategy_id, strategy_type = values["strategyId"], values["strategyType"]
    has_echo = echoed is not None or strategy_id is not None or strategy_type is not None
    return NewOrder(  # Positional arguments are twice as fast as keywords.
        values["symbol"],
        account,
        client_order_id,
        side,
        kind.order_type,
        values["timeInForce"] or TimeInForce.GTC,
        values["price"],
        values["quantity"] or NO_QUANTITY,
        kind.is_post_only,
        not_after,
        values["stopPrice"],
        values["icebergQty"],
        None,
        values["selfTradePreventionMode"],
        spend,
        peg,
        values["pegOffsetValue"],
        PROFIT_TRIGGERS[side] if kind.takes_profit else None,
        None if delta is None else Number(delta, PERCENT_DECIMALS),
        amount if spend is None else None,
        None,
        None,
        label_of(Echo(strategy_id, strategy_type, echoed)) if has_echo else None,
    )


def _made_strict(call: Call, command: NewOrder) -> NewOrder:
    """Applies `[binance] strict`: turns off resend detection, and rejects a stop that would trigger at once."""
    if command.stop_price is not None:
        command = command._replace(if_reached=IfReached.REFUSE)
    if call.values["newClientOrderId"] is None:
        return command._replace(client_order_id=random_id())
    return command._replace(generation=generation_of(call))


def generation_of(call: Call) -> int:
    """Returns the `generation` for a new order: the request's timestamp in µs.

    A higher generation lets an order reuse an ended order's client order id. A resent request has the same generation.
    """
    return call.known_signer.sent_at // _MICROSECOND_NS


def check_order(state: State, command: NewOrder, passed_over: Collection[Reason]) -> None:
    """Raises BinanceError if the engine would reject the order now. Ignores the reasons in `passed_over`."""
    refusal = refusal_of(state, command)
    if refusal is not None and refusal[0] not in passed_over:
        raise BinanceError(fault_of_refusal(refusal[0], refusal[1], command))
