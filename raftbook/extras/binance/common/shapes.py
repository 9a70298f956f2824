# Compiled with mypyc.
"""Formats orders, fills and commissions as Binance shows them. Prices and quantities are decimal strings."""

from collections.abc import Iterable, Mapping
from typing import Any, Final

from raftbook.extras.binance.common.labels import echo_in
from raftbook.formats.json import Json, decimal_text
from raftbook.formats.json.numbers import number_text
from raftbook.queries.accounts import FeeRates
from raftbook.records.history.items import PreventedMatch
from raftbook.serving.service.order_pasts import KnownOrder, is_exit
from raftbook.vocabulary.codes import CANCELED, FILLED, INACTIVE, OPEN, UNTRIGGERED
from raftbook.vocabulary.events import Event, OrderEvent, OrderState, Trade
from raftbook.vocabulary.records import Instrument
from raftbook.vocabulary.types import (
    FEE_DECIMALS,
    HUNDRED_PERCENT,
    PERCENT_DECIMALS,
    Number,
    OrderStatus,
    OrderType,
    Peg,
    Reason,
    SelfTradePrevention,
    Side,
    TimeInForce,
    Trigger,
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
TAKE_PROFIT_TYPES: Final[Mapping[OrderType, str]] = {
    OrderType.STOP: "TAKE_PROFIT",
    OrderType.STOP_LIMIT: "TAKE_PROFIT_LIMIT",
}
PROFIT_TRIGGERS: Final[Mapping[Side, Trigger]] = {Side.BUY: Trigger.BELOW, Side.SELL: Trigger.ABOVE}
TRAILING_DELTAS: Final = range(1, HUNDRED_PERCENT)
"""The valid values of `trailingDelta`, in hundredths of a percent."""
PEGS: Final[Mapping[Peg, str]] = {Peg.SAME_SIDE: "PRIMARY_PEG", Peg.OTHER_SIDE: "MARKET_PEG"}
PEG_OFFSET_TYPE: Final = "PRICE_LEVEL"
POST_ONLY: Final = "LIMIT_MAKER"
TIMES_IN_FORCE: Final[Mapping[TimeInForce, str]] = {
    TimeInForce.GTC: "GTC",
    TimeInForce.IOC: "IOC",
    TimeInForce.FOK: "FOK",
    TimeInForce.DAY: "GTC",
    TimeInForce.GTD: "GTC",
}
_CANCELED_BY_OWNER: Final = (None, Reason.REQUESTED, Reason.MASS_CANCEL, Reason.REPLACED_TO_ZERO)
"""The cancel reasons that show as CANCELED, not EXPIRED. None means that the reason is no longer known."""
_EXPIRY_REASONS: Final[Mapping[str, str]] = {
    Reason.IOC: "UNFILLED_IOC_QUANTITY_EXPIRED",
    Reason.FOK: "UNFILLED_FOK_ORDER_EXPIRED",
    Reason.NO_LIQUIDITY: "INSUFFICIENT_LIQUIDITY",
    Reason.TOO_MANY_MATCHES: "INSUFFICIENT_LIQUIDITY",
    Reason.MARKET_PROTECTION: "EXECUTION_RULE_PRICE_RANGE_EXCEEDED",
    Reason.VOLATILITY: "EXECUTION_RULE_PRICE_RANGE_EXCEEDED",
    Reason.POST_ONLY_WOULD_TRADE: "REJECTED",
    Reason.OCO: "OCO_TRIGGER",
    Reason.SELF_TRADE: "OCO_TRIGGER",  # Self-trade prevention ended a sibling order in the same order list.
}
NO_TRADE_GROUP: Final = -1
NO_LIST: Final = -1
ACKNOWLEDGED: Final = ("symbol", "orderId", "orderListId", "clientOrderId", "transactTime")

MILLISECOND_NS: Final = 1_000_000
_NO_FEE: Final = "0.000000"


def notional(instrument: Instrument, amount: int) -> str:
    """Formats a notional amount (price times quantity, in integer units) as a decimal string."""
    return decimal_text(amount, instrument.price_decimals + instrument.quantity_decimals)


# --- Orders -----------------------------------------------------------------------------------------------------------


def _tail(order: OrderState) -> Any:
    """Casts the order to Any, since type checkers cannot see its generated fields, such as `peg` and `trigger`."""
    return order


def list_id_of(order: OrderState) -> int:
    return order.list_id or NO_LIST


def order_type(order: OrderState) -> str:
    if _tail(order).trigger is PROFIT_TRIGGERS[order.side]:
        return TAKE_PROFIT_TYPES[order.order_type]
    return POST_ONLY if order.post_only else ORDER_TYPES[order.order_type]


def order_status(known: KnownOrder) -> str:
    order = known.order
    if known.reason == Reason.SELF_TRADE and known.match_id is None and order.list_id is not None:
        return "EXPIRED"  # Self-trade prevention hit a sibling in the order list, not this order.
    return status_word(order.status, order.filled_quantity, known.reason)


def status_word(status: int, filled_quantity: int, reason: str | None) -> str:
    """Returns Binance's word for an order status. `reason` is why the order was canceled, if it was."""
    if status in (OPEN, UNTRIGGERED):
        return "PARTIALLY_FILLED" if filled_quantity else "NEW"
    if status == FILLED:
        return "FILLED"
    if status == INACTIVE:
        return "PENDING_NEW"
    if reason == Reason.SELF_TRADE:
        return "EXPIRED_IN_MATCH"
    return "CANCELED" if reason in _CANCELED_BY_OWNER and status == CANCELED else "EXPIRED"


def _expiry_reason(known: KnownOrder) -> str:
    word = _EXPIRY_REASONS.get(known.reason or "")
    if word is None:
        return "EXCHANGE_CANCELED"
    if known.order.list_id is None or is_working(known):
        return word
    # This order ended with its order list before it reached the book, so `word` describes a sibling order.
    return "OTO_PHASE_ONE_EXPIRED" if is_exit(known.order) and not known.activated_at else "OCO_TRIGGER"


def is_working(known: KnownOrder) -> bool:
    """Whether the order has ever reached the book (Binance's `isWorking`). It stays true after the order ends."""
    order = known.order
    if order.status is OrderStatus.OPEN or order.filled_quantity > 0 or _arrival(known) > 0:
        return True
    return not (row_of(order.order_type).is_stop or is_exit(order))


def working_time(known: KnownOrder) -> int:
    return _arrival(known) // MILLISECOND_NS if is_working(known) else -1


def _arrival(known: KnownOrder) -> int:
    """Returns when the order reached the book, or 0 if it has not or the time is unknown."""
    if row_of(known.order.order_type).is_stop:
        return known.triggered_at
    return known.activated_at if is_exit(known.order) else known.accepted_at


def limit_price(order: OrderState, instrument: Instrument) -> str:
    """Returns the `price` that the client sent, or 0. For pegs and buy stops, `order.price` is the engine's own."""
    if _tail(order).peg is not None:
        return _amount_text(echo_in(order).amount, instrument.price_decimals)
    return decimal_text(0 if order.order_type is OrderType.STOP else order.price or 0, instrument.price_decimals)


def quote_quantity(order: OrderState, instrument: Instrument) -> str:
    """The `quoteOrderQty` that the order was entered with, or 0."""
    amount = _tail(order).proceeds or echo_in(order).amount if order.order_type is OrderType.MARKET else None
    return _amount_text(amount, instrument.price_decimals + instrument.quantity_decimals)


def _amount_text(amount: Number | None, decimals: int) -> str:
    if amount is None:
        return decimal_text(0, decimals)
    units = amount.to_units(decimals)
    return number_text(amount) if units is None else decimal_text(units, decimals)


def conditional_fields(known: KnownOrder, instrument: Instrument) -> Json:
    """Returns the fields that only some orders have, in answers and in events."""
    order, echo, tail = known.order, echo_in(known.order), _tail(known.order)
    fields: Json = {}
    if echo.strategy_id is not None:
        fields["strategyId"] = echo.strategy_id
    if echo.strategy_type is not None:
        fields["strategyType"] = echo.strategy_type
    if tail.trailing_percent is not None:
        fields["trailingDelta"] = tail.trailing_percent.to_units(PERCENT_DECIMALS)
        fields["trailingTime"] = -1 if order.trailing_since is None else order.trailing_since // MILLISECOND_NS
    if tail.peg is not None:
        fields["pegPriceType"] = PEGS[tail.peg]
        fields["peggedPrice"] = decimal_text(order.price or 0, instrument.price_decimals)
    if tail.peg_offset is not None:
        fields["pegOffsetType"] = PEG_OFFSET_TYPE
        fields["pegOffsetValue"] = tail.peg_offset
    if known.match_id is not None:
        fields["preventedMatchId"] = known.match_id
        fields["preventedQuantity"] = decimal_text(known.prevented, instrument.quantity_decimals)
    if order_status(known) == "EXPIRED":
        fields["expiryReason"] = _expiry_reason(known)
    return fields


def order_to_json(known: KnownOrder, instrument: Instrument) -> Json:
    """Returns the fields that all answers about an order share. Keep in step with the fast path in order_text.py."""
    order, quantities = known.order, instrument.quantity_decimals
    document: Json = {
        "symbol": order.symbol,
        "orderId": order.order_id,
        "orderListId": list_id_of(order),
        "clientOrderId": order.client_order_id,
        "price": limit_price(order, instrument),
        "origQty": decimal_text(order.quantity + known.decrement, quantities),
        "executedQty": decimal_text(order.filled_quantity, quantities),
        "origQuoteOrderQty": quote_quantity(order, instrument),
        "cummulativeQuoteQty": notional(instrument, order.notional),
        "status": order_status(known),
        "timeInForce": TIMES_IN_FORCE[order.time_in_force],
        "type": order_type(order),
        "side": SIDES[order.side],
        "selfTradePreventionMode": PREVENTIONS[order.self_trade_prevention],
    }
    if row_of(order.order_type).is_stop:
        document["stopPrice"] = decimal_text(order.stop_price or 0, instrument.price_decimals)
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
    """Returns the answer to a cancel. `name` is the client's id for the cancel."""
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


def amendment_to_json(event: OrderEvent, old_quantity: int | None, new_quantity: int, instrument: Instrument) -> Json:
    """Returns one entry of an order's amendments. `old_quantity` is None if it is not known."""
    document: Json = {
        "symbol": event.symbol,
        "orderId": event.order.order_id,
        "executionId": event.sequence,
        "origClientOrderId": event.order.client_order_id,
        "newClientOrderId": event.order.client_order_id,
        "newQty": decimal_text(new_quantity, instrument.quantity_decimals),
        "time": event.timestamp // MILLISECOND_NS,
    }
    if old_quantity is not None:
        document["origQty"] = decimal_text(old_quantity, instrument.quantity_decimals)
    return document


def match_to_json(match: PreventedMatch, price: int | None, instrument: Instrument) -> Json:
    """Formats a prevented self-trade for the response to the taker's order. `price` is the maker's price, if known."""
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


def fills_to_json(events: Iterable[Event], order_id: int, instrument: Instrument) -> list[Json]:
    return [
        fill_to_json(event, instrument, is_maker=event.maker_order_id == order_id)
        for event in events
        if isinstance(event, Trade) and order_id in (event.maker_order_id, event.taker_order_id)
    ]


def fill_to_json(trade: Trade, instrument: Instrument, *, is_maker: bool) -> Json:
    """Formats one side of a trade as a fill. If the trade names no fee asset, the fee is in the quote asset."""
    fee = trade.maker_fee if is_maker else trade.taker_fee
    asset = trade.maker_fee_asset if is_maker else trade.taker_fee_asset
    return {
        "price": decimal_text(trade.price, instrument.price_decimals),
        "qty": decimal_text(trade.quantity, instrument.quantity_decimals),
        "commission": "0" if fee is None else number_text(fee),
        "commissionAsset": asset or instrument.quote_asset,
        "tradeId": trade.trade_id,
    }


# --- Commissions ------------------------------------------------------------------------------------------------------


def rate_text(fee: int) -> str:
    """Formats a fee rate as a fraction, such as "0.001000" for 0.1%."""
    return decimal_text(fee, FEE_DECIMALS + 2)


def rates_to_json(fees: FeeRates) -> Json:
    return {"maker": rate_text(fees[0]), "taker": rate_text(fees[1]), "buyer": _NO_FEE, "seller": _NO_FEE}


def commissions_to_json(fees: FeeRates, suffix: str = "") -> Json:
    """Returns `standardCommission`, and zero tax and special commissions. `suffix` is appended to these keys."""
    rates = rates_to_json(fees)
    no_rates = dict.fromkeys(rates, _NO_FEE)
    return {
        f"standardCommission{suffix}": rates,
        f"specialCommission{suffix}": no_rates,
        f"taxCommission{suffix}": no_rates,
        "discount": {"enabledForAccount": False, "enabledForSymbol": False, "discountAsset": "", "discount": _NO_FEE},
    }
