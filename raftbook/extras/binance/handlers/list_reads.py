"""Handlers of the requests that ask for the order lists of an account."""

import asyncio
from collections import deque
from collections.abc import AsyncIterator, Iterable, Iterator
from typing import Final

from msgspec import msgpack

from raftbook.extras.binance.common.calls import TIMEOUT_S, Call, is_listed
from raftbook.extras.binance.common.errors import (
    BAD_COMBINATION,
    MALFORMED,
    UNAVAILABLE,
    UNKNOWN_ORDER,
    BinanceError,
)
from raftbook.extras.binance.common.list_shapes import is_done, list_to_json, status_time
from raftbook.extras.binance.handlers.order_reads import account_orders
from raftbook.formats.json import Json
from raftbook.queries.order_search import GLANCES_A_COPY, latest_list_id
from raftbook.queries.orders import remembered_list
from raftbook.queries.venue import instruments_of
from raftbook.records.history.lookups import Find
from raftbook.serving.server.formats.slices import Items, Packed
from raftbook.serving.service.list_pasts import best_known_lists, find_lists, known_lists, lists_ended
from raftbook.serving.service.order_pasts import KnownOrder
from raftbook.vocabulary.event_bytes import decode_order
from raftbook.vocabulary.events import OrderState
from raftbook.vocabulary.types import LIVE_STATUSES, OrderStatus

_GLANCED_AT_ONCE: Final = 20_000
"""An account with at most this many open orders is searched without an `await`, so no later request runs first."""


async def live_list(call: Call, list_id: int | None, name: str | None, symbol: str | None = None) -> list[OrderState]:
    """Returns the open orders of the account's newest order list that matches the given id, client id and symbol."""
    account = call.known_signer.account

    def latest_id() -> Iterator[bytes]:
        yield b"%d" % latest_list_id(call.reads.state, account, name, symbol)

    if list_id is None:
        count = call.reads.feed.open_order_count(account)
        if count <= _GLANCED_AT_ONCE:
            found: Iterable[bytes] = latest_id()
        else:
            found = await call.exchange_service.slices.values(call.caller.name, count // GLANCES_A_COPY, latest_id)
        list_id = max(map(int, found))
    return [
        order
        for order in remembered_list(call.reads.state, list_id, account)
        if order.status in LIVE_STATUSES and name in (None, order.client_list_id) and symbol in (None, order.symbol)
    ]


async def order_list(call: Call) -> Json:
    list_id, name = call.values["orderListId"], call.values["origClientOrderId"]
    if list_id is None and name is None:
        raise BinanceError(MALFORMED, "orderListId")
    if list_id is None:

        def last_named(orders: Iterator[OrderState]) -> Iterable[OrderState]:
            return deque((order for order in orders if order.client_list_id == name), 1)

        orders = await live_list(call, None, name)
        orders = orders or [*map(decode_order, await account_orders(call, None, tuple(OrderStatus), last_named))]
        list_id = max((order.list_id or 0 for order in orders), default=0)
    reads, account = call.reads, call.known_signer.account
    found = [*(await best_known_lists(reads, account, [list_id])).values()] if list_id else []
    if list_id and not found:
        found = await known_lists(reads, account, [list_id])  # Raises if the history database is down.
    if not _listed(call, found) or name not in (None, found[0][0].order.client_list_id):
        raise BinanceError(UNKNOWN_ORDER)
    return list_to_json(found[0])


async def open_lists(call: Call) -> Items:
    documents = Packed()
    async for list_ids in _live_ids(call):
        lists = _listed(call, (await best_known_lists(call.reads, call.known_signer.account, list_ids)).values())
        documents.extend(msgpack.encode(list_to_json(orders)) for orders in lists if not is_done(orders))
    return Items(documents, msgpack.decode)


async def all_lists(call: Call) -> Items:
    """Returns `limit` order lists by rising id: the first from `fromId` or `startTime` on, otherwise the latest."""
    values, accounts = call.values, (call.known_signer.account,)
    from_id, limit = values["fromId"], values["limit"]
    if values["startTime"] is None and values["endTime"] is None:
        question = Find("lists", limit, accounts, newest_first=from_id is None, from_list_id=from_id or 0)
        found = await find_lists(call.reads, question)
    elif from_id is not None:
        raise BinanceError(BAD_COMBINATION)
    else:
        try:
            async with asyncio.timeout(TIMEOUT_S):
                found = await _by_time(call, range(*call.times()), limit, newest_first=values["startTime"] is None)
        except TimeoutError:
            raise BinanceError(UNAVAILABLE) from None
    return Items(sorted(_listed(call, found), key=lambda orders: orders[0].order.order_id), list_to_json)


async def _by_time(call: Call, times: range, limit: int, *, newest_first: bool) -> list[list[KnownOrder]]:
    """Returns the first or last `limit` lists in `times`. Picks by `status_time`, so paging by time skips none."""
    reads, account = call.reads, call.known_signer.account

    def page_of(lists: Iterable[list[KnownOrder]]) -> list[list[KnownOrder]]:
        by_id = {orders[0].order.order_id: orders for orders in lists}
        wanted = [orders for orders in by_id.values() if status_time(orders) in times]
        return sorted(wanted, key=status_time, reverse=newest_first)[:limit]

    live: list[list[KnownOrder]] = []
    async for list_ids in _live_ids(call):
        live = page_of([*live, *await known_lists(reads, account, list_ids)])
    return page_of([*live, *await lists_ended(reads, account, times, limit, newest_first=newest_first)])


async def _live_ids(call: Call) -> AsyncIterator[list[int]]:
    """Yields the ids of the account's open order lists, in ascending order and in batches."""

    def one_of_each(orders: Iterator[OrderState]) -> Iterable[OrderState]:
        return {order.list_id: order for order in orders if order.list_id is not None}.values()

    async for part in call.exchange_service.slices.parts(await account_orders(call, None, LIVE_STATUSES, one_of_each)):
        yield [decode_order(order).list_id or 0 for order in part]


def _listed(call: Call, lists: Iterable[list[KnownOrder]]) -> list[list[KnownOrder]]:
    instruments = instruments_of(call.reads.state)
    return [orders for orders in lists if is_listed(instruments[orders[0].order.symbol])]
