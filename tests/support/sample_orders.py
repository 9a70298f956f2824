"""Orders in the JSON form, for tests that care about one of their fields."""

from raftbook.vocabulary.commands import TAIL
from raftbook.vocabulary.fields import Amount, Flag, Whole, Word
from raftbook.vocabulary.types import Number

ACME = {"symbol": "ACME", "price_decimals": 2, "quantity_decimals": 0, "tick_size": "0.01", "lot_size": "1"}


def a_whole_tail():
    """A valid value for each field in the tail of orders."""
    return {field.name: _example(field.kind) for field in TAIL}


def _example(kind):
    if isinstance(kind, Flag):
        return True
    if isinstance(kind, Word):
        return kind.members[-1]
    if isinstance(kind, Whole):
        return kind.highest
    return Number(15, 1) if isinstance(kind, Amount) else kind.example


def order(client_order_id="a1", **fields):
    return {
        "symbol": "ACME",
        "account": "alice",
        "client_order_id": client_order_id,
        "side": "buy",
        "price": "100.25",
        "quantity": "5",
        **fields,
    }


def sell(client_order_id="b1", **fields):
    return order(client_order_id, account="bob", side="sell", **fields)


def bracket(client_list_id="l1", **fields):
    """Buys 5 at 100, and then sells them at 110 or on a stop at 95."""
    orders = [
        {"side": "buy", "price": "100", "quantity": "5"},
        {"side": "sell", "price": "110"},
        {"side": "sell", "order_type": "stop", "stop_price": "95"},
    ]
    names = {"symbol": "ACME", "account": "alice", "client_list_id": client_list_id}
    return {"list_type": "otoco", **names, "orders": orders, **fields}
