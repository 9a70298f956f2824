"""Reads the short form of an order: `buy 10 ACME @ 100`."""

import re
from collections.abc import Mapping, Sequence
from typing import Final

from cli.common.options import amount
from cli.display.errors import WrongUsageError

BOTH_FORMS: Final = (
    "write `raftbook submit buy 10 ACME @ 100` or `raftbook submit --side buy --quantity 10 --symbol ACME --price 100`"
)
_ORDER: Final = re.compile(r"(buy|sell) ([\d.][^ @]*) ([^ @]+)(?: ?@ ?([^ @]+))?", re.IGNORECASE)
_NUMBER: Final = re.compile(r"[\d.,]+")


def with_words(order: Mapping[str, object], words: Sequence[str]) -> dict[str, object]:
    """Merges the short form in `words` into the options in `order`. Raises WrongUsageError rather than guess."""
    text = " ".join(" ".join(words).split())
    if (found := _ORDER.fullmatch(text)) is None:
        raise WrongUsageError(f"'{text}' is not SIDE QUANTITY SYMBOL @ PRICE, so nothing was sent; {BOTH_FORMS}")
    side, quantity, symbol, price = found.groups()
    if _NUMBER.fullmatch(symbol):
        raise WrongUsageError(
            f"'{symbol}' could be a symbol or a number, so nothing was sent; {BOTH_FORMS}. Such a symbol needs --symbol"
        )
    given = {"side": side.lower(), "quantity": amount("quantity")(quantity), "symbol": symbol}
    if price is not None:
        given["price"] = amount("price")(price)
    for name, value in given.items():
        if order[name] not in (None, value):
            raise WrongUsageError(f"'{text}' and --{name} {order[name]} differ, so nothing was sent; {BOTH_FORMS}")
    fields = {**order, **given}
    if fields["price"] is None and fields["peg"] is None and fields["order_type"] not in ("market", "stop"):
        raise WrongUsageError(f"the price is missing, so nothing was sent; add `@ PRICE`, or {_without_price(fields)}")
    return fields


def _without_price(fields: Mapping[str, object]) -> str:
    is_stop = fields["stop_price"] or fields["trailing_percent"]
    return f"use `--type {'stop' if is_stop else 'market'}` to trade at any price"
