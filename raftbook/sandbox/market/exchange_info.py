"""Instruments from a saved answer of Binance's `exchangeInfo`."""

from __future__ import annotations

from collections.abc import Collection
from decimal import Decimal
from pathlib import Path
from typing import Final

import msgspec

from raftbook.basics.near_names import nearest
from raftbook.errors import ConfigError, InvalidCommandError
from raftbook.sandbox.market.markets import like_binance
from raftbook.vocabulary.commands import AddInstrument
from raftbook.vocabulary.types import MAX_INTEGER

_MOST_BYTES: Final = 100 << 20


class _Filter(msgspec.Struct, rename="camel"):
    filter_type: str
    tick_size: Decimal | None = None
    step_size: Decimal | None = None
    min_qty: Decimal | None = None
    max_qty: Decimal | None = None
    min_notional: Decimal | None = None
    max_notional: Decimal | None = None
    max_num_orders: int | None = None
    multiplier_up: Decimal | None = None
    multiplier_down: Decimal | None = None
    bid_multiplier_up: Decimal | None = None
    bid_multiplier_down: Decimal | None = None
    ask_multiplier_up: Decimal | None = None
    ask_multiplier_down: Decimal | None = None


class _Symbol(msgspec.Struct, rename="camel"):
    symbol: str
    base_asset: str
    quote_asset: str
    filters: list[_Filter]
    status: str = "TRADING"


class _Info(msgspec.Struct):
    symbols: list[_Symbol]


def read_exchange_info(path: Path, wanted: Collection[str]) -> list[AddInstrument]:
    """The `wanted` symbols, or else all that are trading. Raises ConfigError."""
    how = "save Binance's answer to /api/v3/exchangeInfo as it is"
    try:
        with path.open("rb") as file:
            raw = file.read(_MOST_BYTES)
        # Windows saves a download with a byte order mark, and often as UTF-16.
        text = raw.decode("utf-16" if raw[:2] in (b"\xff\xfe", b"\xfe\xff") else "utf-8-sig")
        symbols = {one.symbol: one for one in msgspec.json.decode(text, type=_Info).symbols}
    except OSError as error:
        raise ConfigError(f"{path} cannot be read ({error.strerror}); {how}") from error
    except (ValueError, msgspec.MsgspecError) as error:
        raise ConfigError(f"{path} is no answer of exchangeInfo ({error}); {how}") from error
    check_symbols(wanted, symbols, str(path))
    chosen = [symbols[name] for name in wanted] or [one for one in symbols.values() if one.status == "TRADING"]
    if not chosen:
        raise ConfigError(f"{path} has no symbol that is trading; name some with --symbols")
    instruments = []
    for one in chosen:
        try:
            instruments.append(_instrument_of(one))
        except (InvalidCommandError, ArithmeticError, ValueError) as error:
            raise ConfigError(
                f"{path}: the rules of {one.symbol[:40]} cannot be used ({error}); choose others with --symbols"
            ) from error
    return instruments


def check_symbols(wanted: Collection[str], known: Collection[str], source: str) -> None:
    for symbol in wanted:
        if symbol not in known:
            near = nearest(symbol, known) or list(known)[:5]
            raise ConfigError(f"{source} has no symbol {symbol[:40]}; it has {', '.join(near) or 'none'}, for example")


def _instrument_of(symbol: _Symbol) -> AddInstrument:
    filters = {one.filter_type: one for one in symbol.filters}
    nothing = _Filter("")
    lots = filters.get("LOT_SIZE", nothing)
    notional = filters.get("NOTIONAL") or filters.get("MIN_NOTIONAL", nothing)
    tick, lot = filters.get("PRICE_FILTER", nothing).tick_size, lots.step_size
    if not tick or not lot:
        raise ValueError("it has no tickSize or no stepSize")
    limits: dict[str, object] = {"max_open_orders": filters.get("MAX_NUM_ORDERS", nothing).max_num_orders}
    for name, limit, step, rounding in (
        ("min_quantity", lots.min_qty, lot, "ROUND_CEILING"),
        ("max_quantity", lots.max_qty, lot, "ROUND_FLOOR"),
        ("min_notional", notional.min_notional, tick * lot, "ROUND_CEILING"),
        ("max_notional", notional.max_notional, tick * lot, "ROUND_FLOOR"),
    ):
        # No order can reach a limit beyond 64 bits.
        if limit and limit.scaleb(-min(0, int(step.normalize().as_tuple().exponent))) <= MAX_INTEGER:
            limits[name] = f"{((limit / step).to_integral_value(rounding) * step).normalize():f}"
    band = filters.get("PERCENT_PRICE_BY_SIDE") or filters.get("PERCENT_PRICE", nothing)
    # A band is as wide above as below, so it gets the narrowest of Binance's sides.
    ups = (band.multiplier_up, band.bid_multiplier_up, band.ask_multiplier_up)
    downs = (band.multiplier_down, band.bid_multiplier_down, band.ask_multiplier_down)
    if widths := [abs(multiplier - 1) for multiplier in (*ups, *downs) if multiplier]:
        limits["price_band"] = f"{100 * min(widths):.2f}"
    return like_binance(symbol.symbol, symbol.base_asset, symbol.quote_asset, tick, lot, **limits)
