"""Stores in an order's `label` the request parameters that Binance echoes, but that the engine has no field for."""

import re
from typing import Final, NamedTuple

from raftbook.formats.json.numbers import number_text
from raftbook.vocabulary.events import OrderState
from raftbook.vocabulary.types import Number

_LABEL: Final = re.compile(r"bn:([0-9]*):([0-9]*):(?:([0-9]+)(?:\.([0-9]{1,18}))?)?")


class Echo(NamedTuple):
    """The echoed parameters. `amount` is the `quoteOrderQty` of a buy, or the `price` of a pegged order."""

    strategy_id: int | None = None
    strategy_type: int | None = None
    amount: Number | None = None


NO_ECHO: Final = Echo()


def label_of(echo: Echo) -> str:
    """Encodes an Echo in at most 63 characters. Equal amounts give equal labels, so a resent order is recognized."""
    strategy = ["" if number is None else str(number) for number in (echo.strategy_id, echo.strategy_type)]
    amount = "" if echo.amount is None else number_text(echo.amount.in_lowest_terms())
    return ":".join(["bn", *strategy, amount])


def echo_in(order: OrderState) -> Echo:
    """Decodes the order's label. Returns NO_ECHO for any other label, such as one set through another API."""
    label: str | None = getattr(order, "label", None)  # Type checkers do not see this generated field.
    found = None if label is None else _LABEL.fullmatch(label)
    if found is None:
        return NO_ECHO
    strategy_id, strategy_type, whole, fraction = found.groups("")
    return Echo(
        int(strategy_id) if strategy_id else None,
        int(strategy_type) if strategy_type else None,
        Number(int(whole + fraction), len(fraction)) if whole else None,
    )
