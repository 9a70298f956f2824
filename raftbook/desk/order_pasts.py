"""What happened to the orders of an account. The exchange has their states, and only the history has their times."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple

from raftbook.desk.order_search import LIVE
from raftbook.desk.reads import Reads
from raftbook.history.items import ended_order_of
from raftbook.history.questions import Acceptances, FindAcceptances, FindEnds, Page
from raftbook.vocabulary.event_bytes import decode_order, decode_trade
from raftbook.vocabulary.events import OrderState

TIMEOUT_S: Final = 5.0
"""For the answer of the history."""


class KnownOrder(NamedTuple):
    """An order, with what only the history knows: when it was accepted and changed, and why it was canceled."""

    order: OrderState
    accepted_at: int
    changed_at: int
    reason: str | None = None


async def known_orders(reads: Reads, orders: Sequence[OrderState]) -> list[KnownOrder]:
    """The orders of one account, with what only the history knows of them."""
    live = [one for one in orders if one.status in LIVE]
    traded_at = _latest_trades(reads, {one.symbol for one in live if one.filled_quantity})
    known = {
        one.order_id: KnownOrder(one, accepted_at, traded_at.get(one.order_id, accepted_at))
        for one, accepted_at in zip(live, await acceptance_times(reads, live), strict=True)
    }
    if ended_ids := [one.order_id for one in orders if one.status not in LIVE]:
        known |= {one.order.order_id: one for one in await ended_orders(reads, orders[0].account, ended_ids)}
    return [known.get(one.order_id) or KnownOrder(one, 0, 0) for one in orders]


async def acceptance_times(reads: Reads, orders: Sequence[OrderState]) -> list[int]:
    if not orders:
        return []
    question = FindAcceptances(tuple(one.order_id for one in orders))
    return (await reads.history.ask(question, Acceptances, timeout_s=TIMEOUT_S)).times


def _latest_trades(reads: Reads, symbols: Iterable[str]) -> dict[int, int]:
    """When orders traded last. The node has the latest 1,000 trades of an instrument at hand."""
    times = {}
    for symbol in symbols:
        for raw in reads.state.exchange.books[symbol].trades:
            trade = decode_trade(raw)
            times[trade.maker_order_id] = times[trade.taker_order_id] = trade.timestamp
    return times


async def ended_orders(reads: Reads, account: str, order_ids: Sequence[int]) -> list[KnownOrder]:
    """Those of these orders of the account that have ended."""
    question = FindEnds(account, tuple(order_ids))
    page = await reads.history.ask(question, Page, timeout_s=TIMEOUT_S)
    ends = [(ended_order_of(answer.item), answer.note) for answer in page.answers]
    return [KnownOrder(decode_order(end.order), accepted_at, end.timestamp, end.reason) for end, accepted_at in ends]
