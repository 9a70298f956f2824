"""Orders, fills and commissions as Binance shows them. Prices and quantities are texts, as /v1 writes them."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from raftbook.desk.order_pasts import KnownOrder
from raftbook.engine.state.listing import Fees
from raftbook.json_format import Json, decimal_text
from raftbook.json_format.numbers import number_text
from raftbook.vocabulary.codes import CANCELED, FILLED, OPEN, UNTRIGGERED
from raftbook.vocabulary.events import OrderState, Trade
from raftbook.vocabulary.records import Instrument
from raftbook.vocabulary.types import (
    FEE_DECIMALS,
    OrderStatus,
    OrderType,
    Reason,
    SelfTradePrevention,
    Side,
    TimeInForce,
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


def order_to_json(order: OrderState, reason: str | None, instrument: Instrument) -> Json:
    """What all answers about an order have in common. order_text.py writes the same for new and canceled orders."""
    quantities = instrument.quantity_decimals
    return {
        "symbol": order.symbol,
        "orderId": order.order_id,
        "orderListId": -1,
        "clientOrderId": order.client_order_id,
        "price": decimal_text(order.price or 0, instrument.price_decimals),
        "origQty": decimal_text(order.quantity, quantities),
        "executedQty": decimal_text(order.filled_quantity, quantities),
        "origQuoteOrderQty": notional(instrument, 0),
        "cummulativeQuoteQty": notional(instrument, order.notional),
        "status": order_status(order, reason),
        "timeInForce": TIMES_IN_FORCE[order.time_in_force],
        "type": order_type(order),
        "side": SIDES[order.side],
        "selfTradePreventionMode": PREVENTIONS[order.self_trade_prevention],
    }


def known_order_to_json(known: KnownOrder, instrument: Instrument) -> Json:
    order = known.order
    accepted_ms = known.accepted_at // MILLISECOND_NS
    return {
        **order_to_json(order, known.reason, instrument),
        "stopPrice": decimal_text(order.stop_price or 0, instrument.price_decimals),
        "icebergQty": decimal_text(order.display_quantity or 0, instrument.quantity_decimals),
        "time": accepted_ms,
        "updateTime": known.changed_at // MILLISECOND_NS,
        "isWorking": order.status is not OrderStatus.UNTRIGGERED,
        "workingTime": accepted_ms,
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
