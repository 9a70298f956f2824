# Compiled with mypyc.
"""Instruments, books, trades, candles and tickers as Binance shows them."""

from collections.abc import Mapping
from typing import Final, NamedTuple

from raftbook.extras.binance.common.shapes import (
    MILLISECOND_NS,
    PREVENTIONS,
    TAKE_PROFIT_TYPES,
    TRAILING_DELTAS,
    notional,
)
from raftbook.formats.json import Json, decimal_text
from raftbook.formats.json.numbers import average_price
from raftbook.market_data.aggregates import Aggregate
from raftbook.market_data.candles import Candle, Interval
from raftbook.vocabulary.events import Trade
from raftbook.vocabulary.records import Instrument
from raftbook.vocabulary.types import (
    MAX_INTEGER,
    MOST_PEAKS,
    PERCENT_DECIMALS,
    Side,
    TradingStatus,
)

STATUSES: Final[Mapping[TradingStatus, str]] = {
    TradingStatus.TRADING: "TRADING",
    TradingStatus.HALTED: "CANCEL_ONLY",
    TradingStatus.AUCTION: "HALT",
    TradingStatus.CLOSED: "BREAK",
    TradingStatus.ENDED: "BREAK",
}
_NO_LIMIT: Final = 9_000_000_000
"""Stands for "no limit" in `maxPrice`, `maxQty` and `maxNotional`. Some clients cannot read larger numbers."""
_PRECISION: Final = 8


def level_to_json(level: tuple[int, int], instrument: Instrument) -> list[str]:
    price, quantity = level
    return [decimal_text(price, instrument.price_decimals), decimal_text(quantity, instrument.quantity_decimals)]


# --- Instruments ------------------------------------------------------------------------------------------------------


def instrument_to_json(
    instrument: Instrument, status: TradingStatus, *, has_permission_sets: bool, is_strict: bool
) -> Json:
    """Returns a symbol's `exchangeInfo` entry."""
    order_types = ["LIMIT", "LIMIT_MAKER", "MARKET", "STOP_LOSS", "STOP_LOSS_LIMIT", *TAKE_PROFIT_TYPES.values()]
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
        "orderTypes": order_types,
        "icebergAllowed": True,
        "ocoAllowed": True,
        "otoAllowed": True,
        "opoAllowed": True,
        "quoteOrderQtyMarketAllowed": True,
        "allowTrailingStop": True,
        "cancelReplaceAllowed": True,
        "amendAllowed": True,
        "pegInstructionsAllowed": True,
        "isSpotTradingAllowed": True,
        "isMarginTradingAllowed": False,
        "filters": filters_to_json(instrument, is_strict=is_strict),
        "permissions": [],
        "permissionSets": [["SPOT"]] if has_permission_sets else [],
        "defaultSelfTradePreventionMode": PREVENTIONS[instrument.self_trade_prevention],
        "allowedSelfTradePreventionModes": [
            word for word in PREVENTIONS.values() if instrument.self_trades is None or word != "NONE"
        ],
    }


def filters_to_json(instrument: Instrument, *, is_strict: bool) -> list[Json]:
    """Returns a symbol's filters. Some clients need PRICE_FILTER first, and both notional filters present."""
    prices, quantities = instrument.price_decimals, instrument.quantity_decimals
    tick, lot = decimal_text(instrument.tick_size, prices), decimal_text(instrument.lot_size, quantities)
    most = instrument.max_quantity or _NO_LIMIT * 10**quantities
    most_notional = instrument.max_notional or min(_NO_LIMIT * 10 ** (prices + quantities), MAX_INTEGER)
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
            "applyToMarket": is_strict,
            "avgPriceMins": 0,
        },
        {"filterType": "ICEBERG_PARTS", "limit": MOST_PEAKS},
        {
            "filterType": "NOTIONAL",
            "minNotional": notional(instrument, instrument.min_notional or 0),
            "applyMinToMarket": is_strict,
            "maxNotional": notional(instrument, most_notional),
            "applyMaxToMarket": False,
            "avgPriceMins": 0,
        },
    ]
    if instrument.price_band is not None:
        up, down = _multipliers(instrument.price_band)
        by_side = {"bidMultiplierUp": up, "bidMultiplierDown": down, "askMultiplierUp": up, "askMultiplierDown": down}
        filters.append({"filterType": "PERCENT_PRICE", "multiplierUp": up, "multiplierDown": down, "avgPriceMins": 0})
        filters.append({"filterType": "PERCENT_PRICE_BY_SIDE", **by_side, "avgPriceMins": 0})
    if instrument.max_open_orders is not None:
        filters.append({"filterType": "MAX_NUM_ORDERS", "maxNumOrders": instrument.max_open_orders})
    if instrument.max_position is not None:
        largest = decimal_text(instrument.max_position, instrument.quantity_decimals)
        filters.append({"filterType": "MAX_POSITION", "maxPosition": largest})
    least, most = TRAILING_DELTAS[0], TRAILING_DELTAS[-1]
    above = {"minTrailingAboveDelta": least, "maxTrailingAboveDelta": most}
    below = {"minTrailingBelowDelta": least, "maxTrailingBelowDelta": most}
    filters.append({"filterType": "TRAILING_DELTA", **above, **below})
    return filters


def _multipliers(band: int) -> tuple[str, str]:
    """Returns the upper and lower limit of a price band, as multiples of the last price."""
    decimals = PERCENT_DECIMALS + 2
    whole: int = 10**decimals
    return decimal_text(whole + band, decimals), decimal_text(max(0, whole - band), decimals)


def rules_to_json(instrument: Instrument) -> Json:
    rules: list[Json] = []
    if instrument.price_band is not None:
        up, down = _multipliers(instrument.price_band)
        by_side = {"bidLimitMultUp": up, "bidLimitMultDown": down, "askLimitMultUp": up, "askLimitMultDown": down}
        rules.append({"ruleType": "PRICE_RANGE", **by_side})
    return {"symbol": instrument.symbol, "rules": rules}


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


def aggregate_to_json(aggregate: Aggregate, instrument: Instrument) -> Json:
    """Returns an aggregate trade. Its id is that of its first trade."""
    return {
        "a": aggregate.first_trade_id,
        "p": decimal_text(aggregate.price, instrument.price_decimals),
        "q": decimal_text(aggregate.quantity, instrument.quantity_decimals),
        "f": aggregate.first_trade_id,
        "l": aggregate.last_trade_id,
        "T": aggregate.timestamp // MILLISECOND_NS,
        "m": aggregate.taker_side is Side.SELL,
        "M": True,
    }


# --- Candles ----------------------------------------------------------------------------------------------------------


def flat_candle(start: int, price: int) -> Candle:
    """Returns a candle without trades."""
    return Candle(start, price, price, price, price, 0, 0, 0, 0)


class Kline(NamedTuple):
    """A candle, sent as a JSON array. `taker_buy_quote_volume` is None if the history database lacks it."""

    open_time: int
    open: str
    high: str
    low: str
    close: str
    volume: str
    close_time: int
    quote_volume: str
    trade_count: int
    taker_buy_volume: str
    taker_buy_quote_volume: str | None
    unused: str


def kline_of(candle: Candle, interval: Interval, instrument: Instrument) -> Kline:
    prices, quantities = instrument.price_decimals, instrument.quantity_decimals
    bought = candle.bought_notional()
    return Kline(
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
        None if bought is None else notional(instrument, bought),
        "0",
    )


def window_to_json(window: Candle, close_time: int, instrument: Instrument) -> Json:
    """Returns the fields that all tickers have."""
    prices = instrument.price_decimals
    return {
        "symbol": instrument.symbol,
        "openPrice": decimal_text(window.open, prices),
        "highPrice": decimal_text(window.high, prices),
        "lowPrice": decimal_text(window.low, prices),
        "lastPrice": decimal_text(window.close, prices),
        "volume": decimal_text(window.volume, instrument.quantity_decimals),
        "quoteVolume": notional(instrument, window.notional),
        "openTime": window.start // MILLISECOND_NS,
        "closeTime": close_time // MILLISECOND_NS,
        "firstId": window.first_trade_id or -1,
        "lastId": window.last_trade_id or -1,
        "count": window.trade_count,
    }


def change_to_json(window: Candle, instrument: Instrument) -> Json:
    """Returns the fields that tickers of the type FULL add."""
    prices, change = instrument.price_decimals, window.close - window.open if window.close else 0
    average = average_price(window.notional, window.volume, prices) if window.volume else decimal_text(0, prices)
    return {
        "priceChange": decimal_text(change, prices),
        "priceChangePercent": f"{100 * change / window.open if window.open else 0:.3f}",
        "weightedAvgPrice": average,
    }
