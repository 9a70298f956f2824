"""Orders, fills and commissions as Binance shows them. Prices and quantities are texts, as /v1 writes them."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from raftbook.desk.order_pasts import KnownOrder
from raftbook.doors.binance.common.labels import echo_in
from raftbook.engine.state.listing import Fees
from raftbook.history.items import PreventedMatch
from raftbook.json_format import Json, decimal_text
from raftbook.json_format.numbers import number_text
from raftbook.vocabulary.codes import CANCELED, FILLED, OPEN, UNTRIGGERED
from raftbook.vocabulary.events import OrderEvent, OrderState, Trade
from raftbook.vocabulary.records import Instrument
from raftbook.vocabulary.types import (
    FEE_DECIMALS,
    OrderStatus,
    OrderType,
    Reason,
    SelfTradePrevention,
    Side,
    TimeInForce,
    row_of,
)

PREVENTIONS: Final[Mapping[SelfTradePrevention, str]] = {
    SelfTradePrevention.NONE: "NONE",
    SelfTradePrevention.CANCEL_NEWEST: "EXPIRE_TAKER",
    SelfTradePrevention.CANCEL_OLDEST: "EXPIRE_MAKER",
    SelfTradePrevention.CANCEL_BOTH: "EXPIRE_BOTH",
    SelfTradePrevention.DECREMENT_AND_CANCEL: "DECREMENT",
}

SIDES: Final[Mapping[Side, str]] = {Side.BUY: "BUY", Side.SELL: "SELL"}
ORDER_TYPES: Final[Mapping[OrderType, str]] = {
    OrderType.LIMIT: "LIMIT",
    OrderType.MARKET: "MARKET",
    OrderType.STOP: "STOP_LOSS",
    OrderType.STOP_LIMIT: "STOP_LOSS_LIMIT",
}
POST_ONLY: Final = "LIMIT_MAKER"
TIMES_IN_FORCE: Final[Mapping[TimeInForce, str]] = {
    TimeInForce.GTC: "GTC",
    TimeInForce.IOC: "IOC",
    TimeInForce.FOK: "FOK",
    TimeInForce.DAY: "GTC",
    TimeInForce.GTD: "GTC",
}
_CANCELED_BY_OWNER: Final = (None, Reason.REQUESTED, Reason.MASS_CANCEL, Reason.REPLACED_TO_ZERO)
"""None: the reason is not known any more."""
_EXPIRY_REASONS: Final[Mapping[str, str]] = {
    Reason.IOC: "UNFILLED_IOC_QUANTITY_EXPIRED",
    Reason.FOK: "UNFILLED_FOK_ORDER_EXPIRED",
    Reason.NO_LIQUIDITY: "INSUFFICIENT_LIQUIDITY",
    Reason.MARKET_PROTECTION: "EXECUTION_RULE_PRICE_RANGE_EXCEEDED",
    Reason.VOLATILITY: "EXECUTION_RULE_PRICE_RANGE_EXCEEDED",
}
NO_TRADE_GROUP: Final = -1

MILLISECOND_NS: Final = 1_000_000
_NO_FEE: Final = "0.000000"


def notional(instrument: Instrument, amount: int) -> str:
    """Price times quantity, or a sum of that."""
    return decimal_text(amount, instrument.price_decimals + instrument.quantity_decimals)


# --- Orders -----------------------------------------------------------------------------------------------------------


def order_type(order: OrderState) -> str:
    return POST_ONLY if order.post_only else ORDER_TYPES[order.order_type]


def order_status(order: OrderState, reason: str | None) -> str:
    """`reason` is why the order was canceled, if it was."""
    return status_word(order.status, order.filled_quantity, reason)


def status_word(status: int, filled_quantity: int, reason: str | None) -> str:
    if status in (OPEN, UNTRIGGERED):
        return "PARTIALLY_FILLED" if filled_quantity else "NEW"
    if status == FILLED:
        return "FILLED"
    if reason == Reason.SELF_TRADE:
        return "EXPIRED_IN_MATCH"
    return "CANCELED" if reason in _CANCELED_BY_OWNER and status == CANCELED else "EXPIRED"


def is_working(known: KnownOrder) -> bool:
    """Whether the order has arrived at the book. It stays so when the order has ended."""
    order = known.order
    has_arrived = order.status is OrderStatus.OPEN or order.filled_quantity > 0 or known.triggered_at > 0
    return has_arrived or not row_of(order.order_type).is_stop


def working_time(known: KnownOrder) -> int:
    if not is_working(known):
        return -1
    return (known.triggered_at if row_of(known.order.order_type).is_stop else known.accepted_at) // MILLISECOND_NS


def quote_quantity(order: OrderState, instrument: Instrument) -> str:
    """The `quoteOrderQty` that the order was entered with, or 0."""
    amount = echo_in(order).quote_quantity
    if amount is None:
        return notional(instrument, 0)
    units = amount.to_units(instrument.price_decimals + instrument.quantity_decimals)
    return number_text(amount) if units is None else notional(instrument, units)


def conditional_fields(known: KnownOrder, instrument: Instrument) -> Json:
    """What only some orders have, in answers and in events."""
    order, echo = known.order, echo_in(known.order)
    fields: Json = {}
    if echo.strategy_id is not None:
        fields["strategyId"] = echo.strategy_id
    if echo.strategy_type is not None:
        fields["strategyType"] = echo.strategy_type
    if known.match_id is not None:
        fields["preventedMatchId"] = known.match_id
        fields["preventedQuantity"] = decimal_text(known.prevented, instrument.quantity_decimals)
    if order_status(order, known.reason) == "EXPIRED":
        fields["expiryReason"] = _EXPIRY_REASONS.get(known.reason or "", "EXCHANGE_CANCELED")
    return fields


def order_to_json(known: KnownOrder, instrument: Instrument) -> Json:
    """What all answers about an order have in common. order_text.py writes the same for plain orders."""
    order, prices, quantities = known.order, instrument.price_decimals, instrument.quantity_decimals
    document: Json = {
        "symbol": order.symbol,
        "orderId": order.order_id,
        "orderListId": -1,
        "clientOrderId": order.client_order_id,
        "price": decimal_text(order.price or 0, prices),
        "origQty": decimal_text(order.quantity + known.decrement, quantities),
        "executedQty": decimal_text(order.filled_quantity, quantities),
        "origQuoteOrderQty": quote_quantity(order, instrument),
        "cummulativeQuoteQty": notional(instrument, order.notional),
        "status": order_status(order, known.reason),
        "timeInForce": TIMES_IN_FORCE[order.time_in_force],
        "type": order_type(order),
        "side": SIDES[order.side],
        "selfTradePreventionMode": PREVENTIONS[order.self_trade_prevention],
    }
    if order.stop_price is not None:
        document["stopPrice"] = decimal_text(order.stop_price, prices)
    if order.display_quantity is not None:
        document["icebergQty"] = decimal_text(order.display_quantity, quantities)
    document.update(conditional_fields(known, instrument))
    return document


def known_order_to_json(known: KnownOrder, instrument: Instrument) -> Json:
    order = known.order
    return {
        **order_to_json(known, instrument),
        "stopPrice": decimal_text(order.stop_price or 0, instrument.price_decimals),
        "icebergQty": decimal_text(order.display_quantity or 0, instrument.quantity_decimals),
        "time": known.accepted_at // MILLISECOND_NS,
        "updateTime": known.changed_at // MILLISECOND_NS,
        "isWorking": is_working(known),
        "workingTime": working_time(known),
    }


def placed_to_json(known: KnownOrder, fills: list[Json] | None, instrument: Instrument) -> Json:
    document = order_to_json(known, instrument)
    document["transactTime"] = known.accepted_at // MILLISECOND_NS
    document["workingTime"] = working_time(known)
    if fills is not None:
        document["fills"] = fills
    return document


def canceled_to_json(known: KnownOrder, name: str | None, time: int, instrument: Instrument) -> Json:
    """`name` is the client's id for the cancel."""
    return {
        **order_to_json(known, instrument),
        "clientOrderId": name or known.order.client_order_id,
        "origClientOrderId": known.order.client_order_id,
        "transactTime": time // MILLISECOND_NS,
    }


def amended_to_json(known: KnownOrder, event: OrderEvent, instrument: Instrument) -> Json:
    document = order_to_json(known, instrument)
    document.pop("preventedQuantity", None)
    document["origClientOrderId"] = known.order.client_order_id
    document["qty"] = document.pop("origQty")
    document["preventedQty"] = decimal_text(known.prevented, instrument.quantity_decimals)
    document["quoteOrderQty"] = document.pop("origQuoteOrderQty")
    document["cumulativeQuoteQty"] = document.pop("cummulativeQuoteQty")
    document["workingTime"] = working_time(known)
    return {"transactTime": event.timestamp // MILLISECOND_NS, "executionId": event.sequence, "amendedOrder": document}


def amendment_to_json(event: OrderEvent, old_quantity: int, new_quantity: int, instrument: Instrument) -> Json:
    return {
        "symbol": event.symbol,
        "orderId": event.order.order_id,
        "executionId": event.sequence,
        "origClientOrderId": event.order.client_order_id,
        "newClientOrderId": event.order.client_order_id,
        "origQty": decimal_text(old_quantity, instrument.quantity_decimals),
        "newQty": decimal_text(new_quantity, instrument.quantity_decimals),
        "time": event.timestamp // MILLISECOND_NS,
    }


def match_to_json(match: PreventedMatch, price: int | None, instrument: Instrument) -> Json:
    """As the answer to its taker has it. `price` is the maker's, if it is known."""
    document: Json = {"preventedMatchId": match.ended_order_id, "makerOrderId": match.maker_order_id}
    if price is not None:
        document["price"] = decimal_text(price, instrument.price_decimals)
    if match.taker_quantity:
        document["takerPreventedQuantity"] = decimal_text(match.taker_quantity, instrument.quantity_decimals)
    if match.maker_quantity:
        document["makerPreventedQuantity"] = decimal_text(match.maker_quantity, instrument.quantity_decimals)
    return document


def listed_match_to_json(match: PreventedMatch, price: int | None, instrument: Instrument) -> Json:
    return {
        "symbol": match.symbol,
        **match_to_json(match, price, instrument),
        "takerOrderId": match.taker_order_id,
        "makerSymbol": match.symbol,
        "tradeGroupId": NO_TRADE_GROUP,
        "selfTradePreventionMode": PREVENTIONS[match.mode],
        "transactTime": match.timestamp // MILLISECOND_NS,
    }


def fill_to_json(trade: Trade, instrument: Instrument, *, is_maker: bool) -> Json:
    """One side of a trade. Both sides pay their commission in the quote asset."""
    fee = trade.maker_fee if is_maker else trade.taker_fee
    return {
        "price": decimal_text(trade.price, instrument.price_decimals),
        "qty": decimal_text(trade.quantity, instrument.quantity_decimals),
        "commission": "0" if fee is None else number_text(fee),
        "commissionAsset": instrument.quote_asset,
        "tradeId": trade.trade_id,
    }


# --- Commissions ------------------------------------------------------------------------------------------------------


def rate_text(fee: int) -> str:
    """A fee as a fraction."""
    return decimal_text(fee, FEE_DECIMALS + 2)


def rates_to_json(fees: Fees) -> Json:
    return {"maker": rate_text(fees.maker), "taker": rate_text(fees.taker), "buyer": _NO_FEE, "seller": _NO_FEE}


def commissions_to_json(fees: Fees, suffix: str = "") -> Json:
    """Binance has several commissions and a discount, and raftbook has one. The names may have a suffix."""
    rates = rates_to_json(fees)
    no_rates = dict.fromkeys(rates, _NO_FEE)
    return {
        f"standardCommission{suffix}": rates,
        f"specialCommission{suffix}": no_rates,
        f"taxCommission{suffix}": no_rates,
        "discount": {"enabledForAccount": False, "enabledForSymbol": False, "discountAsset": "", "discount": _NO_FEE},
    }
