"""Looks up an account's order lists, including those that only the history still has.

The orders of a list have consecutive ids, and the list's id is that of its first order. So the orders are found without
a search.
"""

from collections.abc import Iterable
from typing import Final

from msgspec.structs import replace

from raftbook.queries.orders import ids_of_list, remembered_list
from raftbook.records.history.items import ended_order_of, place_of
from raftbook.records.history.lookups import Find, FindEnds, Page
from raftbook.records.history.selection import order_id_in
from raftbook.serving.service.order_pasts import TIMEOUT_S, KnownOrder, if_answered, known_orders
from raftbook.serving.service.reads import Reads
from raftbook.vocabulary.event_bytes import decode_order
from raftbook.vocabulary.events import OrderState
from raftbook.vocabulary.types import LIVE_STATUSES, MOST_LIST_ORDERS, ListType

_AT_ONCE: Final = 1_000
"""The page size of a search through ended orders."""


async def order_states(reads: Reads, account: str, order_ids: Iterable[int]) -> dict[int, OrderState]:
    """Returns the states of these orders by id, without those that are not found. Raises NotReadyError.

    Orders that the exchange has forgotten are looked up in the history of `account`.
    """
    exchange = reads.state.exchange
    states = {order_id: exchange.order(order_id) for order_id in order_ids}
    if forgotten := tuple(order_id for order_id, state in states.items() if state is None):
        page = await reads.history.ask(FindEnds(account, forgotten), Page, timeout_s=TIMEOUT_S)
        ended = (decode_order(ended_order_of(answer.item).order) for answer in page.answers)
        states |= {order.order_id: order for order in ended}
    return {order_id: state for order_id, state in states.items() if state is not None}


async def known_lists(reads: Reads, account: str, list_ids: Iterable[int]) -> list[list[KnownOrder]]:
    """Returns the current orders of each of these lists. Raises NotReadyError.

    An id is skipped if the account has no such list, or if this node no longer knows all orders of the list.
    """
    ranges = [ids_of_list(reads.state, list_id) for list_id in list_ids]
    states = await order_states(reads, account, (order_id for order_ids in ranges for order_id in order_ids))
    lists = []
    for order_ids in ranges:
        found = filter(None, map(states.get, order_ids))
        orders = [one for one in found if (one.account, one.list_id) == (account, order_ids.start)]
        if orders and len(orders) == (MOST_LIST_ORDERS if orders[0].list_type is ListType.OTOCO else 2):
            lists.append(orders)
    known = {one.order.order_id: one for one in await known_orders(reads, [one for orders in lists for one in orders])}
    return [[known[one.order_id] for one in orders] for orders in lists]


async def best_known_lists(reads: Reads, account: str, list_ids: Iterable[int]) -> dict[int, list[KnownOrder]]:
    """Like `known_lists`, but keyed by list id, and with a fallback if the history fails or lacks a list.

    The fallback has only the orders that the exchange remembers, without their times.
    """
    wanted = [*list_ids]
    whole = await if_answered(reads, lambda: known_lists(reads, account, wanted)) or ()
    found = {orders[0].order.order_id: orders for orders in whole}
    state = reads.state
    lists = {one: found.get(one) or [*map(KnownOrder, remembered_list(state, one, account))] for one in wanted}
    return {list_id: orders for list_id, orders in lists.items() if orders}


async def lists_ended(
    reads: Reads, account: str, times: range, count: int, *, newest_first: bool
) -> list[list[KnownOrder]]:
    """Returns the oldest or newest order lists whose last order ended within `times`.

    The result has at least `count` lists, if so many exist. Raises NotReadyError. The search may read every order of
    the account that ended within `times`, from the creation of the account's first list on.
    """
    ask, found = reads.history.ask, dict[int, list[KnownOrder]]()
    first = (await ask(Find("lists", 1, (account,), to_time=times.stop), Page, timeout_s=TIMEOUT_S)).answers
    if not first:
        return []
    start = max(times.start, place_of(first[0].item).timestamp)
    question = Find("orders", _AT_ONCE, (account,), from_time=start, to_time=times.stop, newest_first=newest_first)
    while len(found) < count:
        page = await ask(question, Page, timeout_s=TIMEOUT_S)
        ends = {
            (decode_order(end.order).list_id, end.timestamp)
            for end in (ended_order_of(one.item) for one in page.answers)
        }
        for orders in await known_lists(reads, account, {list_id for list_id, _ in ends if list_id is not None}):
            list_id, ended_at = orders[0].order.order_id, max(one.changed_at for one in orders)
            if (list_id, ended_at) in ends and not any(one.order.status in LIVE_STATUSES for one in orders):
                found[list_id] = orders
        if page.cursor is None:
            break
        question = replace(question, cursor=page.cursor)
    return [*found.values()]


async def find_lists(reads: Reads, question: Find) -> list[list[KnownOrder]]:
    """Runs a history query for one account's lists, live or ended. Returns their orders as `known_lists` does."""
    assert question.what == "lists", "only lists have orders"
    (account,) = question.accounts or ()
    page = await reads.history.ask(question, Page, timeout_s=TIMEOUT_S)
    return await known_lists(reads, account, [order_id_in(answer.item) for answer in page.answers])
