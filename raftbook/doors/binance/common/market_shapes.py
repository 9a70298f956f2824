"""Instruments, books, trades, candles and tickers as Binance shows them."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from raftbook.config.cluster import Config
from raftbook.doors.binance.common.shapes import MILLISECOND_NS, PREVENTIONS, notional
from raftbook.history.items import trade_id_of
from raftbook.json_format import Json, decimal_text
from raftbook.json_format.numbers import average_price
from raftbook.market_data.candles import Candle, Interval
from raftbook.vocabulary.event_bytes import decode_trade
from raftbook.vocabulary.events import Trade
from raftbook.vocabulary.records import Instrument
from raftbook.vocabulary.types import (
    MOST_TIPS,
    PERCENT_DECIMALS,
    Side,
    TradingStatus,
)

STATUSES: Final[Mapping[TradingStatus, str]] = {
    TradingStatus.TRADING: "TRADING",
    TradingStatus.HALTED: "CANCEL_ONLY",
    TradingStatus.AUCTION: "HALT",
    TradingStatus.CLOSED: "BREAK",
}
_DAY_MS: Final = 24 * 60 * 60 * 1000
_NO_LIMIT: Final = 9_000_000_000
"""For `maxPrice` and `maxQty`. Clients read them as numbers, and some have no larger ones."""
_PRECISION: Final = 8


def level_to_json(level: tuple[int, int], instrument: Instrument) -> list[str]:
    price, quantity = level
    return [decimal_text(price, instrument.price_decimals), decimal_text(quantity, instrument.quantity_decimals)]


def rate_limits_to_json(requests_per_s: int, count: int | None = None) -> list[Json]:
    """The limit for each address; 0 means none. `count` says how much of it is used."""
    if not requests_per_s:
        return []
    limit: Json = {"rateLimitType": "REQUEST_WEIGHT", "interval": "MINUTE", "intervalNum": 1}
    limit["limit"] = 60 * requests_per_s
    return [limit if count is None else limit | {"count": count}]


def order_limits_to_json(config: Config, count: int) -> list[Json]:
    """The limit for each key, and how many orders an account has sent."""
    if not config.key_requests_per_s:
        return []
    limit: Json = {"rateLimitType": "ORDERS", "interval": "SECOND", "intervalNum": 10}
    return [{**limit, "limit": 10 * config.key_requests_per_s, "count": count}]


# --- Instruments ------------------------------------------------------------------------------------------------------


def instrument_to_json(instrument: Instrument, status: TradingStatus, *, has_permission_sets: bool) -> Json:
    """An entry of `exchangeInfo`."""
    return {
        "symbol": instrument.symbol,
        "status": STATUSES[status],
        "baseAsset": instrument.base_asset,
        "baseAssetPrecision": _PRECISION,
        "quoteAsset": instrument.quote_asset,
        "quotePrecision": _PRECISION,
        "quoteAssetPrecision": _PRECISION,
        "baseCommissionPrecision": _PRECISION,
        "quoteCommissionPrecision": _PRECISION,
        "orderTypes": ["LIMIT", "LIMIT_MAKER", "MARKET", "STOP_LOSS", "STOP_LOSS_LIMIT"],
        "icebergAllowed": True,
        "ocoAllowed": False,
        "otoAllowed": False,
        "opoAllowed": False,
        "quoteOrderQtyMarketAllowed": True,
        "allowTrailingStop": False,
        "cancelReplaceAllowed": True,
        "amendAllowed": True,
        "pegInstructionsAllowed": False,
        "isSpotTradingAllowed": True,
        "isMarginTradingAllowed": False,
        "filters": _filters(instrument),
        "permissions": [],
        "permissionSets": [["SPOT"]] if has_permission_sets else [],
        "defaultSelfTradePreventionMode": PREVENTIONS[instrument.self_trade_prevention],
        "allowedSelfTradePreventionModes": [*PREVENTIONS.values()],
    }


def _filters(instrument: Instrument) -> list[Json]:
    """The price's comes first, and that of the notional is never missing: some clients rely on it."""
    prices, quantities = instrument.price_decimals, instrument.quantity_decimals
    tick, lot = decimal_text(instrument.tick_size, prices), decimal_text(instrument.lot_size, quantities)
    most = instrument.max_quantity or _NO_LIMIT * 10**quantities
    filters: list[Json] = [
        {
            "filterType": "PRICE_FILTER",
            "minPrice": tick,
            "maxPrice": decimal_text(_NO_LIMIT * 10**prices, prices),
            "tickSize": tick,
        },
        {
            "filterType": "LOT_SIZE",
            "minQty": decimal_text(instrument.min_quantity or instrument.lot_size, quantities),
            "maxQty": decimal_text(most, quantities),
            "stepSize": lot,
        },
        {
            "filterType": "MIN_NOTIONAL",
            "minNotional": notional(instrument, instrument.min_notional or 0),
            "applyToMarket": False,
            "avgPriceMins": 0,
        },
        {"filterType": "ICEBERG_PARTS", "limit": MOST_TIPS},
    ]
    if instrument.max_notional is not None:
        filters.append(
            {
                "filterType": "NOTIONAL",
                "minNotional": notional(instrument, instrument.min_notional or 0),
                "applyMinToMarket": False,
                "maxNotional": notional(instrument, instrument.max_notional),
                "applyMaxToMarket": False,
                "avgPriceMins": 0,
            }
        )
    if instrument.price_band is not None:
        whole, decimals = 10 ** (PERCENT_DECIMALS + 2), PERCENT_DECIMALS + 2
        filters.append(
            {
                "filterType": "PERCENT_PRICE",
                "multiplierUp": decimal_text(whole + instrument.price_band, decimals),
                "multiplierDown": decimal_text(max(0, whole - instrument.price_band), decimals),
                "avgPriceMins": 0,
            }
        )
    if instrument.max_open_orders is not None:
        filters.append({"filterType": "MAX_NUM_ORDERS", "maxNumOrders": instrument.max_open_orders})
    return filters


# --- Trades -----------------------------------------------------------------------------------------------------------


def trade_to_json(trade: Trade, instrument: Instrument) -> Json:
    return {
        "id": trade.trade_id,
        "price": decimal_text(trade.price, instrument.price_decimals),
        "qty": decimal_text(trade.quantity, instrument.quantity_decimals),
        "quoteQty": notional(instrument, trade.price * trade.quantity),
        "time": trade.timestamp // MILLISECOND_NS,
        "isBuyerMaker": trade.taker_side is Side.SELL,
        "isBestMatch": True,
    }


def aggregate_trade_to_json(trade: Trade, instrument: Instrument) -> Json:
    """Every trade is an aggregate of its own."""
    return {
        "a": trade.trade_id,
        "p": decimal_text(trade.price, instrument.price_decimals),
        "q": decimal_text(trade.quantity, instrument.quantity_decimals),
        "f": trade.trade_id,
        "l": trade.trade_id,
        "T": trade.timestamp // MILLISECOND_NS,
        "m": trade.taker_side is Side.SELL,
        "M": True,
    }


# --- Candles ----------------------------------------------------------------------------------------------------------


def flat_candle(start: int, price: int) -> Candle:
    """One without trades."""
    return Candle(start, price, price, price, price, 0, 0, 0, 0)


def taker_buy_notional(candle: Candle) -> int:
    """What takers bought, at the average price of all trades: candles do not have their own."""
    return candle.notional * candle.taker_buy_volume // candle.volume if candle.volume else 0


def candle_to_json(candle: Candle, interval: Interval, instrument: Instrument) -> list[object]:
    prices, quantities = instrument.price_decimals, instrument.quantity_decimals
    return [
        candle.start // MILLISECOND_NS,
        decimal_text(candle.open, prices),
        decimal_text(candle.high, prices),
        decimal_text(candle.low, prices),
        decimal_text(candle.close, prices),
        decimal_text(candle.volume, quantities),
        interval.end_of(candle.start) // MILLISECOND_NS - 1,
        notional(instrument, candle.notional),
        candle.trade_count,
        decimal_text(candle.taker_buy_volume, quantities),
        notional(instrument, taker_buy_notional(candle)),
        "0",
    ]


def day_to_json(day: Candle, trades: Sequence[bytes], instrument: Instrument, time: int) -> Json:
    """The part of a ticker that both its types have: the 24 hours up to `time`, with their latest `trades`."""
    prices = instrument.price_decimals
    return {
        "symbol": instrument.symbol,
        "openPrice": decimal_text(day.open, prices),
        "highPrice": decimal_text(day.high, prices),
        "lowPrice": decimal_text(day.low, prices),
        "lastPrice": decimal_text(day.close, prices),
        "volume": decimal_text(day.volume, instrument.quantity_decimals),
        "quoteVolume": notional(instrument, day.notional),
        "openTime": time // MILLISECOND_NS - _DAY_MS,
        "closeTime": time // MILLISECOND_NS,
        "firstId": trade_id_of(trades[0]) if trades else -1,
        "lastId": trade_id_of(trades[-1]) if trades else -1,
        "count": day.trade_count,
    }


def change_to_json(day: Candle, price_before: int, trades: Sequence[bytes], instrument: Instrument) -> Json:
    """What only a full ticker has, without the best prices. `price_before` is the last one before these 24 hours."""
    prices = instrument.price_decimals
    change = day.close - day.open
    return {
        "priceChange": decimal_text(change, prices),
        "priceChangePercent": f"{100 * change / day.open if day.open else 0:.3f}",
        "weightedAvgPrice": average_price(day.notional, day.volume, prices) if day.volume else decimal_text(0, prices),
        "prevClosePrice": decimal_text(price_before, prices),
        "lastQty": decimal_text(decode_trade(trades[-1]).quantity if trades else 0, instrument.quantity_decimals),
    }
