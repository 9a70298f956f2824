"""What a sandbox trades, what each asset is worth, and how much play money an account gets."""

import math
from collections.abc import Iterable, Mapping, Sequence
from decimal import Decimal
from fractions import Fraction
from typing import Final, NamedTuple

from raftbook.cluster.config.binance_rules import PRECISION, Filter, SymbolRules
from raftbook.errors import ConfigError
from raftbook.formats.json import command_from_fields
from raftbook.formats.json.numbers import number_text
from raftbook.vocabulary.commands import AddAsset, AddInstrument, Deposit
from raftbook.vocabulary.records import AssetRecord
from raftbook.vocabulary.types import HUNDRED_PERCENT, MAX_INTEGER, MOST_PERCENT, PERCENT_DECIMALS, Number

Values = Mapping[str, float]
"""What one unit of each asset is worth, in dollars."""

PLAY_DOLLARS: Final = 100_000
"""How many dollars' worth of each asset a new account gets."""
_SUPPLY_DOLLARS: Final = 10**10
"""An asset's decimals are chosen so that this many dollars of it fit 64 bits."""
_LEAST_SUPPLY_DOLLARS: Final = 5 * 10**8
_NO_LIMIT: Final = Decimal(9_000_000_000)
"""The value for "no upper limit" in a symbol made for recorded prices. Some clients cannot read larger numbers."""
_MOST_DIGITS: Final = 5
"""A symbol created for a price file gets a `maxQty` that is worth at least 10**_MOST_DIGITS of its quote asset.

Binance's API refuses a `quantity` above about 92 billion even if `maxQty` is larger. /v1 has no such limit.
"""
_USUAL_TICKS: Final = 10_000
"""The initial price, in ticks, of an asset that has no built-in dollar value."""

_DOLLARS: Final[Values] = dict.fromkeys(("USD", "USDT", "USDC", "FDUSD", "TUSD", "BUSD", "DAI"), 1.0)
CURRENCIES: Final[Values] = {**_DOLLARS, "EUR": 1.1, "GBP": 1.3, "BRL": 0.2, "TRY": 0.025, "JPY": 0.00625}
"""The assets with a fixed dollar value, which never drifts."""
_KNOWN: Final[Values] = {**CURRENCIES, "BTC": 60_000.0, "ETH": 3_000.0, "BNB": 600.0, "SOL": 150.0, "SHIB": 0.00002}


class Markets(NamedTuple):
    """A sandbox's initial assets, instruments and deposits. Only instruments with assets get simulated traders."""

    assets: tuple[AddAsset, ...]
    instruments: tuple[AddInstrument, ...]
    deposits: tuple[Deposit, ...] = ()


class Pair(NamedTuple):
    base: str
    quote: str
    tick: float


def pairs_of(instruments: Iterable[AddInstrument]) -> dict[str, Pair]:
    """Returns the Pair of each instrument that has assets, by symbol."""
    return {
        one.symbol: Pair(one.base_asset, one.quote_asset, one.tick_size.mantissa / 10**one.tick_size.decimals)
        for one in instruments
        if one.base_asset is not None and one.quote_asset is not None
    }


def like_binance(symbol: str, base: str, quote: str, tick: Decimal, lot: Decimal, **limits: object) -> AddInstrument:
    """Returns an instrument with Binance's fees and self-trade prevention. Raises InvalidCommandError."""
    tick, lot = tick.normalize(), lot.normalize()
    fields = {
        "symbol": symbol,
        "base_asset": base,
        "quote_asset": quote,
        "price_decimals": _decimals_of(tick),
        "quantity_decimals": _decimals_of(lot),
        "tick_size": f"{tick:f}",
        "lot_size": f"{lot:f}",
        "maker_fee": "0.1",
        "taker_fee": "0.1",
        "fee_asset": "received",
        "self_trade_prevention": "cancel_oldest",
    }
    instrument = command_from_fields("add_instrument", fields | limits)
    assert isinstance(instrument, AddInstrument)
    return instrument


def _decimals_of(step: Decimal) -> int:
    return max(0, -int(step.as_tuple().exponent))


def instrument_of(rules: SymbolRules) -> AddInstrument:
    """Returns an instrument at least as lenient as `rules`. Raises InvalidCommandError, ArithmeticError, ValueError."""
    lots, notional = rules.filter("LOT_SIZE"), rules.filter("NOTIONAL", "MIN_NOTIONAL")
    tick, lot = rules.filter("PRICE_FILTER").tick_size, lots.step_size
    if not tick or not lot:
        raise ValueError("it has no tickSize or no stepSize")
    limits: dict[str, object] = {"max_open_orders": rules.filter("MAX_NUM_ORDERS").max_num_orders}
    for name, limit, step, rounding in (
        ("min_quantity", lots.min_qty, lot, "ROUND_CEILING"),
        ("max_quantity", lots.max_qty, lot, "ROUND_FLOOR"),
        ("min_notional", notional.min_notional, tick * lot, "ROUND_CEILING"),
        ("max_notional", notional.max_notional, tick * lot, "ROUND_FLOOR"),
    ):
        # No order can reach a limit beyond 64 bits.
        if limit and limit.scaleb(_decimals_of(step.normalize())) <= MAX_INTEGER:
            limits[name] = f"{((limit / step).to_integral_value(rounding) * step).normalize():f}"
    band = rules.filter("PERCENT_PRICE_BY_SIDE", "PERCENT_PRICE")
    # Our price band is symmetric, so use Binance's widest side. The Binance API layer checks each side exactly.
    ups = (band.multiplier_up, band.bid_multiplier_up, band.ask_multiplier_up)
    downs = (band.multiplier_down, band.bid_multiplier_down, band.ask_multiplier_down)
    if widths := [abs(multiplier - 1) for multiplier in (*ups, *downs) if multiplier]:
        units = min(math.ceil(max(widths) * HUNDRED_PERCENT), MOST_PERCENT)
        limits["price_band"] = number_text(Number(units, PERCENT_DECIMALS))
    return like_binance(rules.symbol, rules.base_asset, rules.quote_asset, tick, lot, **limits)


class _Limits(NamedTuple):
    """The filter values that differ between Binance's symbols."""

    tick: Decimal
    lot: Decimal
    max_price: Decimal
    max_quantity: Decimal
    max_market_quantity: Decimal
    min_notional: Decimal
    max_notional: Decimal


def _rules_of(symbol: str, base: str, quote: str, limits: _Limits) -> SymbolRules:
    """Returns a symbol's rules with the filters that most Binance symbols have, in Binance's order."""
    tick, lot, zero, up, down = limits.tick, limits.lot, Decimal(0), Decimal(5), Decimal("0.2")
    filters = (
        Filter("PRICE_FILTER", min_price=tick, max_price=limits.max_price, tick_size=tick),
        Filter("LOT_SIZE", min_qty=lot, max_qty=limits.max_quantity, step_size=lot),
        Filter("ICEBERG_PARTS", limit=100),
        Filter("MARKET_LOT_SIZE", min_qty=zero, max_qty=limits.max_market_quantity, step_size=zero),
        Filter(
            "TRAILING_DELTA",
            min_trailing_above_delta=10,
            max_trailing_above_delta=2_000,
            min_trailing_below_delta=10,
            max_trailing_below_delta=2_000,
        ),
        Filter(
            "PERCENT_PRICE_BY_SIDE",
            bid_multiplier_up=up,
            bid_multiplier_down=down,
            ask_multiplier_up=up,
            ask_multiplier_down=down,
            avg_price_mins=5,
        ),
        Filter(
            "NOTIONAL",
            min_notional=limits.min_notional,
            apply_min_to_market=True,
            max_notional=limits.max_notional,
            apply_max_to_market=False,
            avg_price_mins=5,
        ),
        Filter("MAX_NUM_ORDERS", max_num_orders=200),
        Filter("MAX_NUM_ORDER_LISTS", max_num_order_lists=20),
        Filter("MAX_NUM_ALGO_ORDERS", max_num_algo_orders=5),
        Filter("MAX_NUM_ORDER_AMENDS", max_num_order_amends=10),
    )
    return SymbolRules(symbol, base, quote, filters, quote_asset_precision=max(PRECISION, _decimals_of(tick)))


def usual_rules() -> list[SymbolRules]:
    return [
        _rules_of(base + quote, base, quote, _Limits(*map(Decimal, limits)))
        for base, quote, *limits in (
            ("BTC", "USDT", "0.01", "0.00001", "1000000", "9000", "100", "5", "9000000"),
            ("ETH", "USDT", "0.01", "0.0001", "1000000", "9000", "2000", "5", "9000000"),
            ("ETH", "BTC", "0.00001", "0.0001", "922327", "100000", "2000", "0.0001", "9000000"),
        )
    ]


def usual_instruments() -> list[AddInstrument]:
    return [*map(instrument_of, usual_rules())]


def for_prices(symbol: str, base: str, quote: str, first_price: Decimal, decimals: int) -> SymbolRules:
    """Returns a new symbol's rules, fitted to recorded prices with `decimals`. A lot is worth at most a dollar."""
    tick = Decimal(10) ** max(min(-decimals, first_price.adjusted() - 3), first_price.adjusted() - 7)
    quote_value = _KNOWN.get(quote, 1.0)
    lot = Decimal(10) ** min(0, math.floor(-math.log10(float(first_price) * quote_value)))
    least = Decimal(10) ** math.floor(-math.log10(quote_value) + 0.5)
    most = max(_NO_LIMIT, Decimal(10) ** (_MOST_DIGITS - first_price.adjusted()))
    limits = _Limits(tick, lot, max(_NO_LIMIT, 100 * first_price), most, most, max(least, tick * lot), _NO_LIMIT)
    return _rules_of(symbol, base, quote, limits)


def values_of(pairs: Mapping[str, Pair], prices: Mapping[str, float]) -> dict[str, float]:
    """Returns each asset's initial dollar value, chosen so that these symbols have these `prices`."""
    assets = dict.fromkeys(asset for pair in pairs.values() for asset in (pair.base, pair.quote))
    values = {asset: _KNOWN[asset] for asset in assets if asset in _KNOWN}
    while open_pairs := [pair for pair in pairs.values() if pair.base not in values or pair.quote not in values]:
        base, quote, tick = next((pair for pair in open_pairs if values.keys() & pair[:2]), open_pairs[0])
        if base in values:
            values[quote] = values[base] / (_USUAL_TICKS * tick)
        else:
            values[base] = values.setdefault(quote, 1.0) * _USUAL_TICKS * tick
    fit_values(values, pairs, prices)
    return values


def fit_values(values: dict[str, float], pairs: Mapping[str, Pair], prices: Mapping[str, float]) -> None:
    """Changes the assets' dollar `values` so that these symbols have these prices.

    Usually the base asset changes. The quote changes if an earlier symbol fixed the base, or in a pair like USDT/TRY.
    """
    fitted: set[str] = set()
    for symbol in sorted(prices, key=lambda symbol: pairs[symbol].quote not in CURRENCIES):
        base, quote, _ = pairs[symbol]
        if base not in fitted and (base not in _DOLLARS or quote in _DOLLARS):
            values[base] = values[quote] * prices[symbol]
        elif quote not in fitted:
            values[quote] = values[base] / prices[symbol]
        fitted |= {base, quote}


def assets_for(instruments: Sequence[AddInstrument], values: Values) -> tuple[AddAsset, ...]:
    """Returns the assets. Each has 8 decimals: more if tick times lot needs them, fewer if it is very cheap."""
    decimals = {
        asset: max(0, min(PRECISION, math.floor(math.log10(MAX_INTEGER * value / _SUPPLY_DOLLARS))))
        for asset, value in values.items()
    }
    for one in instruments:
        assert one.base_asset is not None
        assert one.quote_asset is not None
        decimals[one.base_asset] = max(decimals[one.base_asset], one.quantity_decimals)
        decimals[one.quote_asset] = max(decimals[one.quote_asset], one.price_decimals + one.quantity_decimals)
    return tuple(AddAsset(asset, count) for asset, count in decimals.items())


def check_supply(assets: Iterable[AddAsset], values: Values) -> None:
    """Raises ConfigError if an asset has so many decimals that the money of the traders does not fit 64 bits."""
    for asset in assets:
        if asset.asset in values and MAX_INTEGER / 10**asset.decimals * values[asset.asset] < _LEAST_SUPPLY_DOLLARS:
            raise ConfigError(
                f"{asset.asset} has {asset.decimals} decimals, so all accounts together can have only "
                f"{MAX_INTEGER // 10**asset.decimals:,}, which is too little for the traders; give it fewer decimals, "
                "or leave out the symbols that need so many"
            )


def deposits_for(
    account: str, assets: Mapping[str, AddAsset | AssetRecord], values: Values, dollars: int = PLAY_DOLLARS
) -> list[Deposit]:
    """Returns deposits worth about `dollars` of each asset, in round numbers. Sending them again has no effect."""
    deposits = []
    for asset, value in values.items():
        decimals = assets[asset].decimals
        amount = Fraction(dollars if asset in _DOLLARS else f"{dollars / value:.2g}")
        units = max(1, min(int(amount * 10**decimals), MAX_INTEGER // 8))
        deposits.append(Deposit(account, asset, Number(units, decimals).in_lowest_terms(), f"play-money-{asset}"))
    return deposits
