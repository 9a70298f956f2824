"""Aggregates: the trades that one taker made in a row, at one price and in one entry of the log. Pure."""

from collections.abc import Iterable
from typing import NamedTuple

from raftbook.vocabulary.events import Trade
from raftbook.vocabulary.types import Side


class Aggregate(NamedTuple):
    """The trades from `first_trade_id` to `last_trade_id`, joined into one. `taker_order_id` is None in an auction."""

    first_trade_id: int
    last_trade_id: int
    quantity: int
    price: int
    timestamp: int
    taker_side: Side
    taker_order_id: int | None
    log_index: int


def joined_aggregates(first: Aggregate, second: Aggregate) -> Aggregate | None:
    """Joins two aggregates. Returns None if the second does not continue the first."""
    if (
        first.taker_order_id is None
        or first.last_trade_id + 1 != second.first_trade_id
        or (first.taker_order_id, first.price, first.log_index)
        != (second.taker_order_id, second.price, second.log_index)
    ):
        return None
    return first._replace(last_trade_id=second.last_trade_id, quantity=first.quantity + second.quantity)


def aggregates_of(trades: Iterable[Trade]) -> list[Aggregate]:
    """Joins trades into aggregates. The input and the result are sorted by trade id."""
    found: list[Aggregate] = []
    for trade in trades:
        trade_id, taker = trade.trade_id, None if trade.auction else trade.taker_order_id
        single = Aggregate(
            trade_id, trade_id, trade.quantity, trade.price, trade.timestamp, trade.taker_side, taker, trade.log_index
        )
        if found and (whole := joined_aggregates(found[-1], single)) is not None:
            found[-1] = whole
        else:
            found.append(single)
    return found
