"""Parses the trading rules in a response of Binance's `exchangeInfo`: filters, and each symbol's features."""

from decimal import Decimal
from functools import lru_cache
from typing import Annotated, Any, Final

import msgspec
from msgspec import Meta, Struct

PRECISION: Final = 8
"""The decimals with which Binance writes and reads prices and amounts."""

_Count = Annotated[int, Meta(ge=0)]


class Filter(Struct, frozen=True, omit_defaults=True, rename="camel"):
    """A Binance filter of any type. Fields that its type does not use are None."""

    filter_type: str
    min_price: Decimal | None = None
    max_price: Decimal | None = None
    tick_size: Decimal | None = None
    min_qty: Decimal | None = None
    max_qty: Decimal | None = None
    step_size: Decimal | None = None
    min_notional: Decimal | None = None
    apply_to_market: bool | None = None
    apply_min_to_market: bool | None = None
    max_notional: Decimal | None = None
    apply_max_to_market: bool | None = None
    multiplier_up: Decimal | None = None
    multiplier_down: Decimal | None = None
    bid_multiplier_up: Decimal | None = None
    bid_multiplier_down: Decimal | None = None
    ask_multiplier_up: Decimal | None = None
    ask_multiplier_down: Decimal | None = None
    avg_price_mins: _Count | None = None
    limit: _Count | None = None
    max_position: Decimal | None = None
    min_trailing_above_delta: _Count | None = None
    max_trailing_above_delta: _Count | None = None
    min_trailing_below_delta: _Count | None = None
    max_trailing_below_delta: _Count | None = None
    max_num_orders: _Count | None = None
    max_num_algo_orders: _Count | None = None
    max_num_iceberg_orders: _Count | None = None
    max_num_order_lists: _Count | None = None
    max_num_order_amends: _Count | None = None

    def __post_init__(self) -> None:
        for value in msgspec.structs.astuple(self):
            if isinstance(value, Decimal) and not (value.is_finite() and value >= 0 and abs(value.adjusted()) <= 30):
                raise ValueError(f"{self.filter_type[:40]} has the number {value}, which is out of range")

    def to_json(self) -> dict[str, Any]:
        """Returns the filter as Binance lists it, with decimals as strings without exponents."""
        fields: dict[str, Any] = msgspec.to_builtins(self, builtin_types=[Decimal])
        return {name: f"{value:f}" if isinstance(value, Decimal) else value for name, value in fields.items()}


class SymbolRules(Struct, frozen=True, omit_defaults=True, rename="camel"):
    """The trading rules of one symbol in `exchangeInfo`. A feature that the JSON does not mention is allowed."""

    symbol: str
    base_asset: str
    quote_asset: str
    filters: tuple[Filter, ...]
    status: str = "TRADING"
    base_asset_precision: _Count = PRECISION
    quote_asset_precision: _Count = PRECISION
    order_types: tuple[str, ...] | None = None
    allowed_self_trade_prevention_modes: tuple[str, ...] | None = None
    iceberg_allowed: bool = True
    oco_allowed: bool = True
    oto_allowed: bool = True
    opo_allowed: bool = True
    quote_order_qty_market_allowed: bool = True
    allow_trailing_stop: bool = True
    cancel_replace_allowed: bool = True
    amend_allowed: bool = True
    peg_instructions_allowed: bool = True

    def filter(self, *filter_types: str) -> Filter:
        """Returns the first filter that has one of these types, or an empty filter if there is none."""
        return next((one for one in self.filters if one.filter_type in filter_types), Filter(""))


class Rules(Struct, frozen=True, omit_defaults=True, rename="camel"):
    symbols: tuple[SymbolRules, ...]
    exchange_filters: tuple[Filter, ...] = ()

    def of(self, symbol: str | None) -> SymbolRules | None:
        return next((one for one in self.symbols if one.symbol == symbol), None)

    def to_text(self) -> str:
        return msgspec.json.encode(self).decode()


def parse_rules(text: str) -> Rules:
    """Parses the JSON of `exchangeInfo`. Raises a MsgspecError that says what is wrong."""
    return msgspec.json.decode(text, type=Rules)


cached_rules: Final = lru_cache(maxsize=4)(parse_rules)
"""`parse_rules` with a cache, since every request needs the configured rules."""
