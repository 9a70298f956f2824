"""Handlers of the requests that ask for the order lists of an account."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable

from raftbook.desk.list_pasts import best_known_lists, find_lists, known_lists, lists_ended
from raftbook.desk.order_pasts import KnownOrder
from raftbook.doors.binance.common.calls import TIMEOUT_S, Call, is_listed
from raftbook.doors.binance.common.errors import BAD_COMBINATION, MALFORMED, UNAVAILABLE, UNKNOWN_ORDER, BinanceError
from raftbook.doors.binance.common.list_shapes import is_done, list_to_json, status_time
from raftbook.doors.binance.handlers.order_reads import account_orders
from raftbook.history.questions import Find
from raftbook.json_format import Json
from raftbook.server.formats.slices import Items
from raftbook.vocabulary.events import OrderState
from raftbook.vocabulary.types import LIVE_STATUSES, OrderStatus


def live_list(call: Call, list_id: int | None, name: str | None, symbol: str | None = None) -> list[OrderState]:
    """The live orders of the signer's latest list that has these ids and this symbol. O(open orders)."""
    found = [
        order
        for order in call.reads.state.exchange.registry.open_orders(call.known_signer.account)
        if order.order_list is not None
        and order.tail is not None
        and list_id in (None, order.order_list.list_id)
        and name in (None, order.tail.fields["client_list_id"])
        and symbol in (None, order.symbol)
    ]
    return [order.state() for order in found if order.order_list is found[-1].order_list]


async def order_list(call: Call) -> Json:
    list_id, name = call.values["orderListId"], call.values["origClientOrderId"]
    if list_id is None and name is None:
        raise BinanceError(MALFORMED, "orderListId")
    if list_id is None:
        orders = live_list(call, None, name) or await account_orders(call, None, tuple(OrderStatus))
        list_id = max((order.list_id or 0 for order in orders if order.client_list_id == name), default=0)
    reads, account = call.reads, call.known_signer.account
    found = [*(await best_known_lists(reads, account, [list_id])).values()] if list_id else []
    if list_id and not found:
        found = await known_lists(reads, account, [list_id])  # Raises if it is the history that has failed.
    if not _listed(call, found) or name not in (None, found[0][0].order.client_list_id):
        raise BinanceError(UNKNOWN_ORDER)
    return list_to_json(found[0])


async def open_lists(call: Call) -> Items:
    lists = await best_known_lists(call.reads, call.known_signer.account, await _live_ids(call))
    return Items([orders for orders in _listed(call, lists.values()) if not is_done(orders)], list_to_json)


async def all_lists(call: Call) -> Items:
    """By rising id: from `fromId` or `startTime` on, or else the latest. Times are those of `status_time`."""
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
    """The lists whose status changed first, or last. So a client that goes on from there misses none."""
    reads, account = call.reads, call.known_signer.account
    found = await known_lists(reads, account, await _live_ids(call))
    found += await lists_ended(reads, account, times, limit, newest_first=newest_first)
    by_id = {orders[0].order.order_id: orders for orders in found}
    wanted = [orders for orders in by_id.values() if status_time(orders) in times]
    return sorted(wanted, key=status_time, reverse=newest_first)[:limit]


async def _live_ids(call: Call) -> list[int]:
    return sorted(
        {order.list_id for order in await account_orders(call, None, LIVE_STATUSES) if order.list_id is not None}
    )


def _listed(call: Call, lists: Iterable[list[KnownOrder]]) -> list[list[KnownOrder]]:
    instruments = call.reads.state.exchange.instruments
    return [orders for orders in lists if is_listed(instruments[orders[0].order.symbol])]
