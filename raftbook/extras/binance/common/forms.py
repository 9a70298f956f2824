"""Checks a request's parameters as strictly as Binance. Only a node with `[binance] exchange_info` does so."""

import re
from collections.abc import Iterator, Mapping
from typing import Final

from raftbook.cluster.config.binance_rules import PRECISION, Rules
from raftbook.extras.binance.common.calls import DECIMAL_FORM, WHOLE_FORM, Parameter, Request, read_time
from raftbook.extras.binance.common.errors import BAD_COMBINATION, MALFORMED, TOO_PRECISE, BinanceError, Fault
from raftbook.market_data.candles import HOUR_NS
from raftbook.vocabulary.types import MAX_INTEGER

_LEAST_STRATEGY_TYPE: Final = 1_000_000
_MOST_HOURS: Final = 24

_EMPTY: Final = {
    "newClientOrderId": Fault(400, -1118, "New client order ID was empty."),
    "origClientOrderId": Fault(400, -1119, "Original client order ID was empty."),
}
_RESERVED_STRATEGY: Final = Fault(400, -1134, f"strategyType was less than {_LEAST_STRATEGY_TYPE}.")
_INVALID_TICKER_TYPE: Final = Fault(400, -1139, "Invalid ticker type.")
_REPEATED_SYMBOL: Final = Fault(400, -1151, "Symbol is present multiple times in the list.")
_TOO_LONG: Final = Fault(400, -1127, f"More than {_MOST_HOURS} hours between startTime and endTime.")
_NEEDS_TIME_IN_FORCE: Final = BAD_COMBINATION._replace(
    msg=f"{BAD_COMBINATION.msg} Recommendation: 'stopLimitTimeInForce' should also be sent."
)

_TIMES: Final = {"startTime", "endTime"}
_SYMBOLS: Final = {"symbol", "symbols"}
_EXCLUSIVE: Final[Mapping[str, tuple[set[str], set[str]]]] = {
    "exchangeInfo": (_SYMBOLS, {"permissions", "symbolStatus"}),
    "trades.aggregate": (_TIMES, {"fromId"}),
    "myTrades": (_TIMES, {"orderId", "fromId"}),
    "myAllocations": (_TIMES, {"orderId", "fromAllocationId"}),
}
"""Maps a request name to two sets of parameters that must not be combined with each other."""
_OF_ONE_DAY: Final = ("allOrders", "allOrderLists", "myTrades", "myAllocations")
_ORDER_IDS: Final = ("origClientOrderId", "orderId")
_EITHER: Final = {
    **dict.fromkeys(("order.status", "order.cancel", "order.amend.keepPriority"), _ORDER_IDS),
    "order.cancelReplace": ("cancelOrigClientOrderId", "cancelOrderId"),
    "orderList.status": ("origClientOrderId", "orderListId"),
    "orderList.cancel": ("listClientOrderId", "orderListId"),
}
"""Maps a request name to two parameters, at least one of which is required."""
_EITHER_BY_TYPE: Final = {
    "MARKET": ("quantity", "quoteOrderQty"),
    **dict.fromkeys(
        ("STOP_LOSS", "STOP_LOSS_LIMIT", "TAKE_PROFIT", "TAKE_PROFIT_LIMIT"), ("stopPrice", "trailingDelta")
    ),
}


def check_forms(request: Request, given: dict[str, str], rules: Rules, decimals: int) -> None:
    """Raises BinanceError if Binance would reject the parameters. `decimals` is the default precision of a symbol."""
    own = rules.of(given.get("symbol"))
    base, quote = (decimals, decimals) if own is None else (own.base_asset_precision, own.quote_asset_precision)
    for name, text in given.items():
        if (parameter := request.parameters.get(name)) is not None:
            precision = quote if _is_price(name) or name == "quoteOrderQty" else base
            if (fault := _fault_of_text(name, text, parameter, precision)) is not None:
                raise BinanceError(fault)
    if request.name.startswith("ticker") and given.get("type", "FULL") not in ("FULL", "MINI"):
        raise BinanceError(_INVALID_TICKER_TYPE)
    symbols = request.read(given).get("symbols") or ()
    if len({*symbols}) < len(symbols):
        raise BinanceError(_REPEATED_SYMBOL)
    for fault in _faults_of_combination(request.name, given):
        raise BinanceError(fault)


def _is_price(name: str) -> bool:
    return name.lower().endswith("price")


def _fault_of_text(name: str, text: str, parameter: Parameter, precision: int) -> Fault | None:
    if not text:
        return None if parameter.is_required else _EMPTY.get(name, Fault(400, -1105, f"Parameter '{name}' was empty."))
    form = parameter.form
    if form and re.fullmatch(form, text) is None:
        return Fault(400, -1100, f"Illegal characters found in parameter '{name}'; legal range is '{form}'.")
    if form not in (WHOLE_FORM, DECIMAL_FORM):
        return None
    whole, _, fraction = text.partition(".")
    fraction = fraction.rstrip("0")
    if len(fraction) > precision:
        return BinanceError(TOO_PRECISE, name).fault
    if int(whole) * (10**PRECISION if form == DECIMAL_FORM else 1) > MAX_INTEGER:
        return Fault(400, -1108, f"Parameter '{name}' overflowed.")
    if form == DECIMAL_FORM and not int(whole + fraction):
        return Fault(400, -1013, "Invalid price." if _is_price(name) else "Invalid quantity.")
    return _RESERVED_STRATEGY if name.lower().endswith("strategytype") and int(whole) < _LEAST_STRATEGY_TYPE else None


def _faults_of_combination(name: str, given: dict[str, str]) -> Iterator[Fault]:
    """Yields the faults of parameters that are valid alone, but not in this combination."""
    if name in _EXCLUSIVE and all(given.keys() & names for names in _EXCLUSIVE[name]):
        yield BAD_COMBINATION
    if name == "myPreventedMatches" and "limit" in given and "fromPreventedMatchId" not in given:
        yield BAD_COMBINATION
    if "stopLimitPrice" in given and "stopLimitTimeInForce" not in given:
        yield _NEEDS_TIME_IN_FORCE
    if name in _OF_ONE_DAY and given.keys() >= _TIMES:
        length = read_time(given["endTime"]) - read_time(given["startTime"])
        if length > _MOST_HOURS * HOUR_NS:
            yield _TOO_LONG
    for pair in (_EITHER.get(name), _EITHER_BY_TYPE.get(given.get("type", ""))):
        if pair is not None and not given.keys() & pair:
            yield MALFORMED._replace(msg=f"Param '{pair[0]}' or '{pair[1]}' must be sent, but both were empty/null!")
