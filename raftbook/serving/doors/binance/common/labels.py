"""What Binance repeats of a request and an order does not have. The order keeps it in its `label`."""

from __future__ import annotations

import re
from typing import Final, NamedTuple

from raftbook.formats.json.numbers import number_text
from raftbook.vocabulary.events import OrderState
from raftbook.vocabulary.types import Number

_LABEL: Final = re.compile(r"bn:([0-9]*):([0-9]*):(?:([0-9]+)(?:\.([0-9]{1,18}))?)?")


class Echo(NamedTuple):
    """`strategyId` and `strategyType`. `amount` is the `quoteOrderQty` of a buy, or the `price` of a pegged order."""

    strategy_id: int | None = None
    strategy_type: int | None = None
    amount: Number | None = None


NO_ECHO: Final = Echo()


def label_of(echo: Echo) -> str:
    """It has at most 63 characters. Equal amounts give the same label, so that a copy of an order is recognized."""
    strategy = ["" if number is None else str(number) for number in (echo.strategy_id, echo.strategy_type)]
    amount = "" if echo.amount is None else number_text(echo.amount.in_lowest_terms())
    return ":".join(["bn", *strategy, amount])


def echo_in(order: OrderState) -> Echo:
    """An order that came through another door can have any label."""
    label: str | None = getattr(order, "label", None)  # Type checkers do not see the tail of an order.
    found = None if label is None else _LABEL.fullmatch(label)
    if found is None:
        return NO_ECHO
    strategy_id, strategy_type, whole, fraction = found.groups("")
    return Echo(
        int(strategy_id) if strategy_id else None,
        int(strategy_type) if strategy_type else None,
        Number(int(whole + fraction), len(fraction)) if whole else None,
    )
