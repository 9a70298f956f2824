"""The constructors that make commands by the names of their fields."""

from __future__ import annotations

import pytest

from raftbook.vocabulary.commands import CancelOrder, NewOrder, ReplaceOrder, SessionRequest
from raftbook.vocabulary.conversion import cancel_order, new_order, replace_order, session_request
from raftbook.vocabulary.types import (
    IfReached,
    Number,
    OrderType,
    Peg,
    SelfTradePrevention,
    Side,
    TimeInForce,
    Trigger,
)

TERMS = {
    "symbol": "ACME",
    "side": Side.SELL,
    "order_type": OrderType.STOP,
    "time_in_force": TimeInForce.GTD,
    "post_only": True,
    "self_trade_prevention": SelfTradePrevention.CANCEL_BOTH,
    "trailing_percent": Number(1, 0),
}
NAMES = {"account": "alice", "client_order_id": "a1", "not_after": 2}
CHANGES = {
    "price": Number(3, 0),
    "quantity": Number(4, 0),
    "stop_price": Number(5, 0),
    "display_quantity": Number(6, 0),
    "expire_time": 7,
}
OTHERS = {
    "spend": Number(8, 0),
    "peg": Peg.SAME_SIDE,
    "peg_offset": 9,
    "trigger": next(iter(Trigger)),
    "proceeds": Number(10, 0),
    "if_reached": next(iter(IfReached)),
    "generation": 11,
    "label": "mine",
}
STEP = {"session_id": 12, "connection": 13, "next_incoming": 14, "command": b"15", "name": "a2"}


@pytest.mark.parametrize(
    ("make", "kind", "values"),
    [
        (new_order, NewOrder, NAMES | TERMS | CHANGES | OTHERS),
        (cancel_order, CancelOrder, NAMES | {"order_id": 16}),
        (replace_order, ReplaceOrder, NAMES | CHANGES | {"order_id": 16}),
        (session_request, SessionRequest, STEP | TERMS),
    ],
)
def test_a_constructor_makes_what_its_class_makes(make, kind, values):
    required = {name: value for name, value in values.items() if name not in kind._field_defaults}
    for given in (values, required):
        assert make(**given) == kind(**given)
        assert type(make(**given)) is kind
