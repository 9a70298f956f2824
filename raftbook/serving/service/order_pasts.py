"""Combines the states of orders, which the exchange has, with their times, which only the history has."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from functools import partial
from typing import Final, NamedTuple

import msgspec

from raftbook.errors import NotReadyError
from raftbook.queries import State
from raftbook.queries.accounts import balances_of
from raftbook.queries.orders import entered_terms, is_forgotten
from raftbook.queries.venue import fee_accounts_of
from raftbook.records.history.items import (
    PREVENTED,
    PreventedMatch,
    decode_match,
    decode_order_event,
    ended_order_of,
    place_of,
)
from raftbook.records.history.ledger import Holdings
from raftbook.records.history.lookups import (
    Acceptances,
    Find,
    FindAcceptances,
    FindChanges,
    FindEnds,
    FindLastTrades,
    FindLedger,
    FoundItem,
    Lines,
    Page,
    Query,
)
from raftbook.serving.service.reads import Reads
from raftbook.vocabulary.event_bytes import decode_order, kind_of
from raftbook.vocabulary.events import OrderEvent, OrderState
from raftbook.vocabulary.types import (
    LIVE_STATUSES,
    EventKind,
    ListType,
    OrderStatus,
    Reason,
    row_of,
)

TIMEOUT_S: Final = 5.0
"""The timeout of a history query."""
PATIENCE_S: Final = 2.0
"""The timeout of a history query whose answer is optional."""

Change = OrderEvent | PreventedMatch


class KnownOrder(NamedTuple):
    """An order's state, plus the facts that only the history has. An unknown time is 0.

    `reason` says why the order was canceled. `prevented` is the quantity that self-trade prevention removed, and
    `match_id` identifies the last prevented match. Only an exit order of a list has `activated_at`.
    """

    order: OrderState
    accepted_at: int = 0
    changed_at: int = 0
    reason: str | None = None
    triggered_at: int = 0
    prevented: int = 0
    match_id: int | None = None
    activated_at: int = 0

    @property
    def decrement(self) -> int:
        """The quantity that self-trade prevention deducted from the order while the order stayed live.

        If self-trade prevention finally canceled the order, the quantity that it canceled is not included.
        """
        if self.prevented and self.reason == Reason.SELF_TRADE:
            return max(0, self.prevented - (self.order.quantity - self.order.filled_quantity))
        return self.prevented

    def after(self, change: Change) -> KnownOrder:
        """Returns a copy whose times and prevented quantity include `change`. `order` stays the same."""
        changed_at = max(self.changed_at, change.timestamp)
        if isinstance(change, OrderEvent):
            triggered_at = change.timestamp if change.kind is EventKind.ORDER_TRIGGERED else self.triggered_at
            activated_at = change.timestamp if change.kind is EventKind.ORDER_ACTIVATED else self.activated_at
            return self._replace(changed_at=changed_at, triggered_at=triggered_at, activated_at=activated_at)
        if lost := change.quantity_of(self.order.order_id):
            return self._replace(changed_at=changed_at, prevented=self.prevented + lost, match_id=change.ended_order_id)
        return self


def is_exit(order: OrderState) -> bool:
    return order.list_id is not None and order.list_id != order.order_id and order.list_type is not ListType.OCO


async def if_answered[T](reads: Reads, ask: Callable[[], Awaitable[T]], patience_s: float = PATIENCE_S) -> T | None:
    """Returns the result of the history query `ask`, or None if the history is unavailable or too slow."""
    if reads.history.fault is None:
        with contextlib.suppress(NotReadyError, TimeoutError):
            async with asyncio.timeout(patience_s):
                return await ask()
    return None


async def best_known(reads: Reads, orders: Sequence[OrderState]) -> list[KnownOrder]:
    """Like `known_orders`, but returns the bare states if the history does not answer."""
    return await if_answered(reads, lambda: known_orders(reads, orders)) or [*map(KnownOrder, orders)]


async def best_known_parts(
    reads: Reads, parts: AsyncIterator[Sequence[bytes]], index: int | None = None
) -> AsyncIterator[list[KnownOrder]]:
    """Yields `best_known` for each chunk of encoded orders. After one failure, the history is not asked again."""
    is_answering = True
    async for part in parts:
        orders = [*map(decode_order, part)]
        known = await if_answered(reads, partial(known_orders, reads, orders, index)) if is_answering else None
        is_answering = known is not None
        yield known or [*map(KnownOrder, orders)]


async def known_orders(reads: Reads, orders: Sequence[OrderState], index: int | None = None) -> list[KnownOrder]:
    """Adds the history's facts, such as times, to order states of one account. Raises NotReadyError.

    `index` is the log index at which the states were read. It defaults to the current one.
    """
    index = reads.state.index if index is None else index
    known = {one.order_id: KnownOrder(one) for one in orders}
    if live := [one for one in orders if one.status in LIVE_STATUSES]:
        question = FindAcceptances(tuple(one.order_id for one in live))
        accepted = await reads.history.ask(question, Acceptances, timeout_s=TIMEOUT_S)
        known |= {one.order_id: KnownOrder(one, time, time) for one, time in zip(live, accepted.times, strict=True)}
    if traded_ids := tuple(one.order_id for one in live if one.filled_quantity):
        for answer in await _answers(reads, FindLastTrades(traded_ids)):
            known[answer.note] = known[answer.note]._replace(changed_at=place_of(answer.item).timestamp)
    if ended_ids := tuple(one.order_id for one in orders if one.status not in LIVE_STATUSES):
        ends = map(_ended, await _answers(reads, FindEnds(orders[0].account, ended_ids)))
        known |= {one.order.order_id: one for one in ends}
    return await _with_changes(reads, [*known.values()], index)


async def ended_orders(reads: Reads, question: Find | FindEnds) -> list[KnownOrder]:
    """Returns the ended orders that the history finds, even those the exchange forgot. Raises NotReadyError."""
    found = [*map(_ended, await _answers(reads, question))]
    return await _with_changes(reads, found, reads.state.index)


async def changes_of(reads: Reads, order_ids: Sequence[int]) -> dict[int, list[Change]]:
    """Returns the recorded changes of each order by order id, oldest first. Raises NotReadyError."""
    changes: dict[int, list[Change]] = {order_id: [] for order_id in order_ids}
    for answer in await _answers(reads, FindChanges(tuple(changes))) if changes else ():
        decode = decode_match if kind_of(answer.item) == PREVENTED else decode_order_event
        changes[answer.note].append(decode(answer.item))
    return changes


def holdings_of(reads: Reads, account: str, asset: str | None = None) -> Holdings:
    """Returns an account's current holdings, from which the history computes earlier balances."""
    state = reads.state
    return Holdings(state.index, balances_of(state, account, asset), account in fee_accounts_of(state))


async def last_change(reads: Reads, account: str) -> int:
    """Returns the time of the account's last order, trade, transfer, payout or adjustment. Raises NotReadyError."""
    exchange = reads.state.exchange
    now, live = exchange.time, exchange.registry.open_orders(account)
    # Among the live orders, look up only the newest one and those that were modified. Every other live order was
    # accepted before the newest one, and the query for fills below finds its trades.
    orders = [order.state() for order in live if order.entered is not None or order is live[-1]]
    times = [min(now, known.changed_at) for known in await known_orders(reads, orders)]
    for what in ("fills", "orders", "transfers", "settlements"):
        question = Find(what, 1, (account,), to_time=now + 1, newest_first=True)
        times += [place_of(answer.item).timestamp for answer in await _answers(reads, question)]
    if exchange.adjustments.records and exchange.adjustments.records[-1].made_at > max(times, default=0):
        last = Find("transfers", 1, from_time=max(times, default=0), to_time=now + 1, newest_first=True)
        of_ledger = FindLedger(account, None, holdings_of(reads, account), last)
        page = await reads.history.ask(of_ledger, Lines, timeout_s=TIMEOUT_S)
        times += [msgspec.json.decode(line)["timestamp"] for line in page.lines]
    return max(times, default=0)


async def _answers(reads: Reads, question: Query) -> list[FoundItem]:
    return (await reads.history.ask(question, Page, timeout_s=TIMEOUT_S)).answers


def _ended(answer: FoundItem) -> KnownOrder:
    end = ended_order_of(answer.item)
    return KnownOrder(decode_order(end.order), answer.note, end.timestamp, end.reason)


async def _with_changes(reads: Reads, orders: Sequence[KnownOrder], index: int) -> list[KnownOrder]:
    """Applies each order's recorded changes up to `index`, the log index at which its state was read."""
    state = reads.state
    changes = await changes_of(reads, [one.order.order_id for one in orders if _may_have_changed(state, one)])
    found = []
    for one in orders:
        known = one
        for change in changes.get(one.order.order_id, ()):
            if change.log_index <= index:
                known = known.after(change)
        found.append(known)
    return found


def _may_have_changed(state: State, known: KnownOrder) -> bool:
    order = known.order
    return (
        known.reason == Reason.SELF_TRADE
        or (row_of(order.order_type).is_stop and order.status is not OrderStatus.UNTRIGGERED)
        or (is_exit(order) and order.status is not OrderStatus.INACTIVE)
        or is_forgotten(state, order.order_id)
        or entered_terms(state, order.order_id) is not None
    )
