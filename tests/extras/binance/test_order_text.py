"""The answers that are written straight from an order's bytes say what its document says."""

from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import astuple, replace

from raftbook.engine import OrderState, OrderStatus, OrderType, SelfTradePrevention, Side, TimeInForce
from raftbook.extras.binance.common.order_text import acknowledged_text, canceled_text, placed_text
from raftbook.extras.binance.common.shapes import ACKNOWLEDGED, canceled_to_json, placed_to_json
from raftbook.formats.json import dumps
from raftbook.serving.service.order_pasts import KnownOrder
from raftbook.vocabulary.event_bytes import encode_plain, without_unset
from raftbook.vocabulary.types import MAX_INTEGER
from tests.engine.exchanges import exchange_with

ACME = exchange_with().instruments["ACME"]
TIME_NS = 1_700_000_000_123_456_789
ALWAYS_WRITTEN = OrderState.__struct_fields__.index("self_trade_prevention") + 1

amounts = st.integers(0, 300) | st.integers(0, MAX_INTEGER)
orders = st.builds(
    OrderState,
    amounts,
    st.sampled_from(["a1", 'with"and\\', "x" * 64]),
    st.sampled_from(["bob", "a" * 36]),
    st.just("ACME"),
    *map(st.sampled_from, (Side, (OrderType.LIMIT, OrderType.MARKET), TimeInForce)),
    st.booleans(),
    st.none() | amounts,
    *[amounts] * 4,
    st.sampled_from([OrderStatus.OPEN, OrderStatus.FILLED, OrderStatus.CANCELED]),
    *[st.none()] * 2,
    amounts,
    st.none() | amounts,
    st.sampled_from(SelfTradePrevention),
)


@given(orders, st.integers(0, 18), st.integers(0, 18))
def test_directly_written_answers_equal_the_encoded_documents(order, price_decimals, quantity_decimals):
    instrument = ACME._replace(price_decimals=price_decimals, quantity_decimals=quantity_decimals)
    raw, known = encode_plain(without_unset(astuple(order), ALWAYS_WRITTEN)), KnownOrder(order, TIME_NS)
    document = placed_to_json(known, None, instrument)
    assert acknowledged_text(raw, TIME_NS, instrument) == dumps({name: document[name] for name in ACKNOWLEDGED})
    for fills in (None, [], [{"tradeId": 1}]):
        assert placed_text(raw, TIME_NS, fills, instrument) == dumps(placed_to_json(known, fills, instrument))
    for name in (None, "c/1"):
        assert canceled_text(raw, name, TIME_NS, instrument) == dumps(
            canceled_to_json(known, name, TIME_NS, instrument)
        )
    for name in ("stop_price", "display_quantity", *OrderState.__struct_fields__[ALWAYS_WRITTEN:]):
        raw = encode_plain(without_unset(astuple(replace(order, **{name: 0})), ALWAYS_WRITTEN))
        assert placed_text(raw, TIME_NS, None, instrument) is canceled_text(raw, None, TIME_NS, instrument) is None
