"""The lists of an account with their orders, also those that the exchange has forgotten.

The orders of a list have consecutive ids, and the first of them is the id of the list. So no search is needed for them.
"""

from __future__ import annotations

from collections.abc import Iterable

from raftbook.desk.order_pasts import TIMEOUT_S, KnownOrder, known_orders
from raftbook.desk.reads import Reads
from raftbook.history.items import ended_order_of
from raftbook.history.questions import Find, FindEnds, Page
from raftbook.history.selection import order_id_in
from raftbook.vocabulary.event_bytes import decode_order
from raftbook.vocabulary.types import MOST_LIST_ORDERS, ListType


async def known_lists(reads: Reads, account: str, list_ids: Iterable[int]) -> list[list[KnownOrder]]:
    """The orders of each of these lists, as they are now. Raises NotReadyError.

    An id is left out if it is not that of a list of the account, or if this node no longer knows all its orders.
    """
    exchange = reads.state.exchange
    last_id = exchange.registry.last_order_id
    ranges = [range(list_id, min(list_id + MOST_LIST_ORDERS, last_id + 1)) for list_id in list_ids]
    states = {order_id: exchange.order(order_id) for order_ids in ranges for order_id in order_ids}
    if forgotten := tuple(order_id for order_id, state in states.items() if state is None):
        page = await reads.history.ask(FindEnds(account, forgotten), Page, timeout_s=TIMEOUT_S)
        ended = (decode_order(ended_order_of(answer.item).order) for answer in page.answers)
        states |= {order.order_id: order for order in ended}
    lists = []
    for order_ids in ranges:
        found = (states[order_id] for order_id in order_ids)
        orders = [one for one in found if one is not None and (one.account, one.list_id) == (account, order_ids.start)]
        if orders and len(orders) == (MOST_LIST_ORDERS if orders[0].list_type is ListType.OTOCO else 2):
            lists.append(orders)
    known = {one.order.order_id: one for one in await known_orders(reads, [one for orders in lists for one in orders])}
    return [[known[one.order_id] for one in orders] for orders in lists]


async def find_lists(reads: Reads, question: Find) -> list[list[KnownOrder]]:
    """As `known_lists`, for the `lists` of one account that the history finds, live or ended."""
    assert question.what == "lists", "only lists have orders"
    (account,) = question.accounts or ()
    page = await reads.history.ask(question, Page, timeout_s=TIMEOUT_S)
    return await known_lists(reads, account, [order_id_in(answer.item) for answer in page.answers])
