"""What the parameters of a new order mean: they become a command of the exchange."""

from __future__ import annotations

import secrets
from collections.abc import Collection, Mapping
from typing import Final, NamedTuple

from raftbook.doors.binance.common.calls import Call
from raftbook.doors.binance.common.errors import (
    MALFORMED,
    NOT_REQUIRED,
    UNAVAILABLE,
    BinanceError,
    fault_of_refusal,
    needs_level,
)
from raftbook.doors.binance.common.labels import Echo, label_of
from raftbook.engine.exchange import Exchange
from raftbook.vocabulary.commands import NO_QUANTITY, NewOrder
from raftbook.vocabulary.types import IfReached, OrderType, Reason, TimeInForce


class Kind(NamedTuple):
    """A value of `type`. Of the parameters TERMS, an order of this kind has all of `needs`."""

    order_type: OrderType
    needs: frozenset[str]
    answer: str = "ACK"
    """The `newOrderRespType` if none is given."""
    may_be_iceberg: bool = True
    is_post_only: bool = False


TERMS: Final = ("timeInForce", "quantity", "quoteOrderQty", "price", "stopPrice", "icebergQty")
KINDS: Final[Mapping[str, Kind]] = {
    "LIMIT": Kind(OrderType.LIMIT, frozenset({"timeInForce", "quantity", "price"}), "FULL"),
    "LIMIT_MAKER": Kind(OrderType.LIMIT, frozenset({"quantity", "price"}), is_post_only=True),
    "MARKET": Kind(OrderType.MARKET, frozenset({"quantity"}), "FULL", may_be_iceberg=False),
    "STOP_LOSS": Kind(OrderType.STOP, frozenset({"quantity", "stopPrice"}), may_be_iceberg=False),
    "STOP_LOSS_LIMIT": Kind(OrderType.STOP_LIMIT, frozenset({"timeInForce", "quantity", "price", "stopPrice"})),
}
_SPENDING: Final = frozenset({"quoteOrderQty"})

LEVEL: Final = 4
"""From this feature level on, an order can have a label, a generation and `if_reached`."""
OF_MATCHING: Final = (Reason.POST_ONLY_WOULD_TRADE, Reason.WOULD_TRIGGER, Reason.INSUFFICIENT_FUNDS)
"""Binance finds these refusals only in its matching engine."""
_MICROSECOND_NS: Final = 1_000


def new_order(call: Call, exchange: Exchange) -> NewOrder:
    values, signer = call.values, call.known_signer
    kind: Kind = values["type"]
    spend = values["quoteOrderQty"]
    needs = kind.needs if spend is None or kind.order_type is not OrderType.MARKET else _SPENDING
    for name in TERMS:
        if values[name] is None:
            if name in needs:
                raise BinanceError(MALFORMED, name)
        elif name not in needs and not (name == "icebergQty" and kind.may_be_iceberg):
            raise BinanceError(NOT_REQUIRED, name)
    command = NewOrder(  # Keywords would take twice as long.
        values["symbol"],
        signer.account,
        values["newClientOrderId"] or signer.order_id,
        values["side"],
        kind.order_type,
        values["timeInForce"] or TimeInForce.GTC,
        values["price"],
        values["quantity"] or NO_QUANTITY,
        kind.is_post_only,
        signer.not_after,
        values["stopPrice"],
        values["icebergQty"],
        None,
        values["selfTradePreventionMode"],
        spend,
    )
    strategy_id, strategy_type = values["strategyId"], values["strategyType"]
    if (spend is not None or strategy_id is not None or strategy_type is not None) and exchange.feature_level >= LEVEL:
        command = command._replace(label=label_of(Echo(strategy_id, strategy_type, spend)))
    return _made_strict(call, exchange, command) if call.is_strict else command


def _made_strict(call: Call, exchange: Exchange, command: NewOrder) -> NewOrder:
    """The order is never taken for an earlier one, and a stop is not triggered at once."""
    if exchange.feature_level < LEVEL:
        is_behind = call.reads.stale_since is not None
        raise BinanceError(UNAVAILABLE if is_behind else needs_level("The setting [binance] strict", LEVEL))
    if command.stop_price is not None:
        command = command._replace(if_reached=IfReached.REFUSE)
    if call.values["newClientOrderId"] is None:
        return command._replace(client_order_id=secrets.token_urlsafe(16))
    return command._replace(generation=call.known_signer.sent_at // _MICROSECOND_NS)


def check_order(exchange: Exchange, command: NewOrder, passed_over: Collection[Reason]) -> None:
    """Raises if the exchange would refuse the order now, unless it is for one of the reasons `passed_over`."""
    refusal = exchange.refusal_of(command)
    if refusal is not None and refusal.reason not in passed_over:
        raise BinanceError(fault_of_refusal(refusal.reason, refusal.detail, command))
