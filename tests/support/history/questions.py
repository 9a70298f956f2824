"""The history's pages, and the rows that they must hold."""

import msgspec

from raftbook.records.history.lookups import CLOSES, TAKER, Find
from raftbook.vocabulary.codes import ORDER_FILLED
from raftbook.vocabulary.event_bytes import kind_of
from raftbook.vocabulary.events import OrderEvent, OrderFilled, Trade
from raftbook.vocabulary.types import OrderStatus
from tests.support.direct_history import answered


def pages(store, question: Find):
    """All answers, page by page; and that no page is longer than it may be."""
    found = []
    while True:
        page = answered(store, question)
        assert len(page.answers) <= question.limit
        found += page.answers
        if page.cursor is None:
            return found
        assert len(page.answers) == question.limit
        question = msgspec.structs.replace(question, cursor=page.cursor)


def trade_of(answer) -> Trade:
    return msgspec.msgpack.decode(answer.item, type=Trade)


def order_of(answer):
    kind = OrderFilled if kind_of(answer.item) == ORDER_FILLED else OrderEvent
    event = msgspec.msgpack.decode(answer.item, type=kind)
    return event.log_index, answer.note, event.order


def fills_of(played, *, accounts=None, symbol=None, order_id=None):
    """(trade, note) by the exchange's own word on which orders were filled in which entry."""
    closing = {}
    for trade in played.trades:
        for own_id in (trade.maker_order_id, trade.taker_order_id):
            closing[own_id] = trade.trade_id
    filled = {ended.order.order_id for ended in played.ended if ended.order.status is OrderStatus.FILLED}
    return [
        (trade, note | (CLOSES if own_id in filled and closing[own_id] == trade.trade_id else 0))
        for trade in played.trades
        for note, account, own_id in (
            (0, trade.maker_account, trade.maker_order_id),
            (TAKER, trade.taker_account, trade.taker_order_id),
        )
        if (accounts is None or account in accounts) and symbol in (None, trade.symbol) and order_id in (None, own_id)
    ]
