"""Formats numbers with eight decimals, as Binance does. Used only if `[binance] exchange_info` is set.

Answers and events are built with the decimals of their instrument or asset. `with_decimals` converts them just before
sending, and finds the numbers by field name. It truncates extra decimals, so that no balance looks too high.
"""

from collections.abc import Mapping
from typing import Any, Final

import msgspec

from raftbook.cluster.config.binance_rules import PRECISION
from raftbook.extras.binance.common.calls import is_in_capitals
from raftbook.extras.binance.common.market_shapes import Kline
from raftbook.queries import State
from raftbook.queries.listings import pairs_by_decimals
from raftbook.serving.server.formats.long_lists import Parts
from raftbook.serving.server.formats.slices import Items

_ENDINGS: Final = ("Price", "Qty", "Quantity", "Notional", "Size", "Volume", "Position")
_NAMES: Final = frozenset(
    {"price", "priceChange", "qty", "volume", "bids", "asks", "free", "locked"}
    | {"commission", "maker", "taker", "buyer", "seller", "discount"}
)
_OF_EVENTS: Final[Mapping[str, frozenset[str]]] = {
    "executionReport": frozenset([*"qpPFlzLnZYQAB", "gp", "pl", "pL", "pY"]),
    "listStatus": frozenset(),
    "outboundAccountPosition": frozenset("fl"),
    "balanceUpdate": frozenset("d"),
    "kline": frozenset("ochlvqVQ"),
}
"""Maps an event type to the names of its fields that hold decimal numbers."""
_OF_MARKETS: Final = frozenset("pqbBaAochlvwxQr")
"""The names of the decimal fields in all other events, and in aggregate trades. Each name is one letter."""
_OF_KLINES: Final = [name for name in Kline._fields if not name.endswith(("_time", "_count", "unused"))]


def decimals_in(state: State) -> int:
    """Returns how many decimals answers have: eight, unless an instrument's tick or lot needs more."""
    pairs = pairs_by_decimals(state)
    return max((one for one in pairs if one > PRECISION and any(map(is_in_capitals, pairs[one]))), default=PRECISION)


def with_decimals(value: Any, decimals: int, short_names: frozenset[str] = _OF_MARKETS) -> Any:
    """Returns a copy of a JSON document with its prices and quantities padded or truncated to `decimals` places."""
    kind = type(value)
    if kind is dict:
        return _of_object(value, decimals, _OF_EVENTS.get(value.get("e"), short_names))
    if kind is list or kind is tuple:
        return [with_decimals(one, decimals, short_names) for one in value]
    if kind is Items:
        return Items(value.values, lambda one: with_decimals(value.write(one), decimals))
    if kind is Parts:
        return value.converted(lambda row: with_decimals(row, decimals))
    if kind is Kline:
        return value._replace(**{name: _of_numbers(getattr(value, name), decimals) for name in _OF_KLINES})
    if kind is msgspec.Raw:
        return with_decimals(msgspec.json.decode(value), decimals)
    return value


def _of_object(fields: dict[str, Any], decimals: int, short_names: frozenset[str]) -> dict[str, Any]:
    converted = {
        name: _of_numbers(value, decimals)
        if name in short_names or name in _NAMES or name.endswith(_ENDINGS)
        else with_decimals(value, decimals, short_names)
        for name, value in fields.items()
    }
    if fields.get("e") == "executionReport" and fields["N"] is None:
        converted["n"] = fields["n"]  # Binance writes "0" if there is no trade.
    return converted


def _of_numbers(value: Any, decimals: int) -> Any:
    """Pads or truncates a number string, or each number in nested arrays such as a book's price levels."""
    kind = type(value)
    if kind is str:
        whole, _, fraction = value.partition(".")
        return f"{whole}.{fraction[:decimals]:0<{decimals}}"
    if kind is list or kind is tuple:
        return [_of_numbers(one, decimals) for one in value]
    if kind is Items:
        return Items(value.values, lambda one: _of_numbers(value.write(one), decimals))
    return with_decimals(value, decimals)
