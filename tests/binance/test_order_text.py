"""The answers that are written straight from an order's bytes say what its document says."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from raftbook.doors.binance.common.order_text import acknowledged_text, canceled_text, placed_text
from raftbook.doors.binance.common.shapes import order_to_json
from raftbook.engine import OrderState, OrderStatus, OrderType, Reason, SelfTradePrevention, Side, TimeInForce
from raftbook.json_format import dumps
from raftbook.vocabulary.event_bytes import encode_plain
from raftbook.vocabulary.types import MAX_INTEGER
from tests.engine.exchanges import exchange_with

ACME = exchange_with().instruments["ACME"]
TIME_NS, TIME_MS = 1_700_000_000_123_456_789, 1_700_000_000_123

amounts = st.integers(0, 300) | st.integers(0, MAX_INTEGER)
orders = st.builds(
    OrderState,
    amounts,
    st.sampled_from(["a1", 'with"and\\', "x" * 64]),
    st.sampled_from(["bob", "a" * 36]),
    st.just("ACME"),
    *map(st.sampled_from, (Side, OrderType, TimeInForce)),
    st.booleans(),
    st.none() | amounts,
    *[amounts] * 4,
    st.sampled_from(OrderStatus),
    *[st.none() | amounts] * 2,
    amounts,
    st.none() | amounts,
    st.sampled_from(SelfTradePrevention),
)
reasons = st.sampled_from([None, Reason.REQUESTED, Reason.IOC, Reason.SELF_TRADE])


@given(orders, reasons, st.integers(0, 18), st.integers(0, 18))
def test_the_text_is_that_of_the_document(order, reason, price_decimals, quantity_decimals):
    instrument = ACME._replace(price_decimals=price_decimals, quantity_decimals=quantity_decimals)
    raw, document = encode_plain(order), order_to_json(order, reason, instrument)
    names = {name: document[name] for name in ("symbol", "orderId", "orderListId", "clientOrderId")}
    assert acknowledged_text(raw, TIME_NS, instrument) == dumps(names | {"transactTime": TIME_MS})
    placed = document | {"transactTime": TIME_MS, "workingTime": TIME_MS}
    assert placed_text(raw, reason, TIME_NS, None, instrument) == dumps(placed)
    for fills in ([], [{"tradeId": 1}]):
        assert placed_text(raw, reason, TIME_NS, fills, instrument) == dumps(placed | {"fills": fills})
    canceled = order_to_json(order, None, instrument)
    canceled |= {"origClientOrderId": order.client_order_id, "transactTime": TIME_MS}
    assert canceled_text(raw, None, TIME_NS, instrument) == dumps(canceled)
    assert canceled_text(raw, "c/1", TIME_NS, instrument) == dumps(canceled | {"clientOrderId": "c/1"})
