"""Formats order lists (OCO, OTO) as Binance shows them. A list is passed as its orders, sorted by id."""

from collections.abc import Sequence

from raftbook.extras.binance.common.shapes import MILLISECOND_NS
from raftbook.formats.json import Json
from raftbook.serving.service.order_pasts import KnownOrder
from raftbook.vocabulary.events import OrderState
from raftbook.vocabulary.types import LIVE_STATUSES, ListType


def is_done(orders: Sequence[KnownOrder]) -> bool:
    return all(known.order.status not in LIVE_STATUSES for known in orders)


def status_time(orders: Sequence[KnownOrder]) -> int:
    """Returns when the list's last order ended or, if the list is still open, when it was accepted. In ns."""
    return max(known.changed_at for known in orders) if is_done(orders) else max(known.accepted_at for known in orders)


def list_to_json(orders: Sequence[KnownOrder]) -> Json:
    return _document([known.order for known in orders], status_time(orders), has_ended=is_done(orders))


def amended_list_to_json(orders: Sequence[KnownOrder]) -> Json:
    document = list_to_json(orders)
    del document["listStatusType"], document["transactionTime"]
    return document


def list_event(orders: Sequence[OrderState], time: int, *, has_ended: bool) -> Json:
    document = _document(orders, time, has_ended=has_ended)
    return {
        "e": "listStatus",
        "E": document["transactionTime"],
        "s": document["symbol"],
        "g": document["orderListId"],
        "c": document["contingencyType"],
        "l": document["listStatusType"],
        "L": document["listOrderStatus"],
        "r": "NONE",
        "C": document["listClientOrderId"],
        "T": document["transactionTime"],
        "O": [{"s": order.symbol, "i": order.order_id, "c": order.client_order_id} for order in orders],
    }


def _document(orders: Sequence[OrderState], time: int, *, has_ended: bool) -> Json:
    first = orders[0]
    return {
        "orderListId": first.list_id,
        "contingencyType": "OCO" if first.list_type is ListType.OCO else "OTO",
        "listStatusType": "ALL_DONE" if has_ended else "EXEC_STARTED",
        "listOrderStatus": "ALL_DONE" if has_ended else "EXECUTING",
        "listClientOrderId": first.client_list_id,
        "transactionTime": time // MILLISECOND_NS,
        "symbol": first.symbol,
        "orders": [
            {"symbol": order.symbol, "orderId": order.order_id, "clientOrderId": order.client_order_id}
            for order in orders
        ],
    }
