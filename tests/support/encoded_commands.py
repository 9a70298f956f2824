"""Commands as CBOR: valid, malformed and mutated."""

import cbor2
from hypothesis import strategies as st

from raftbook.vocabulary import encode_command
from raftbook.vocabulary.commands import AddInstrument, CreateKey, NewOrder, ReplaceOrder, SetSchedule
from raftbook.vocabulary.fields import LAST_DAY, Phase
from raftbook.vocabulary.types import Number, OrderType, Role, Side, TimeInForce, TradingStatus

NEW_ORDER = NewOrder(
    "ACME", "alice", "a1", Side.BUY, OrderType.LIMIT, TimeInForce.GTC, Number(10025, 2), Number(5, 0), False, 1000
)
NEW_ORDER_FIELDS = [1, 1, "ACME", "alice", "a1", 1, 1, 1, [10025, 2], [5, 0], False, 1000]
PUBLIC_KEY = "11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"
NEW_KEY = CreateKey("key00001", "desk", Role.TRADE, ("alice", "bob"), PUBLIC_KEY)


def with_field(index, value):
    return cbor2.dumps([*NEW_ORDER_FIELDS[:index], value, *NEW_ORDER_FIELDS[index + 1 :]])


LATER_FIELDS = {
    NewOrder: ("stop_price", "display_quantity", "expire_time", "self_trade_prevention"),
    ReplaceOrder: ("stop_price", "display_quantity", "expire_time"),
    AddInstrument: (
        "min_quantity",
        "max_quantity",
        "min_notional",
        "price_band",
        "market_protection",
        "max_open_orders",
        "self_trade_prevention",
    ),
}


def long_new_order(*later):
    """Bytes of a new order with its later fields: stop price, display quantity, expire time, self-trade prevention."""
    return cbor2.dumps([*NEW_ORDER_FIELDS, *later])


def long_replace(*later):
    """Bytes of a replace with its later fields: stop price, display quantity, expire time."""
    return cbor2.dumps([1, 4, "alice", 1, None, None, None, None, *later])


def long_instrument(**later):
    """Bytes of an instrument with these limits."""
    names = LATER_FIELDS[AddInstrument]
    return cbor2.dumps([1, 5, "ACME", 2, 0, [1, 2], [1, 0], None, *(later.get(name) for name in names)])


def new_key(**changes):
    """Bytes of a key whose fields have these values instead."""
    return cbor2.dumps([1, 9, *(NEW_KEY._asdict() | {"role": 2, "accounts": ["alice", "bob"]} | changes).values()])


def written_longer(item, longer):
    """Bytes of a new order, one item of which does not have its shortest form."""
    raw = encode_command(NEW_ORDER)
    assert raw.count(item) == 1
    return raw.replace(item, longer)


MALFORMED = {
    "nothing": b"",
    "a bare integer": b"\x01",
    "an empty array": b"\x80",
    "no type": b"\x81\x01",
    "a map": cbor2.dumps({1: 1}),
    "an unknown version": with_field(0, 2),
    "a version that is true": with_field(0, True),
    "an unknown type": with_field(1, 99),
    "a type that is an array": with_field(1, [1]),
    "the type that only events have": cbor2.dumps([1, 0, "detail", None]),
    "a field too few": cbor2.dumps(NEW_ORDER_FIELDS[:-1]),
    "a field too many": cbor2.dumps([*NEW_ORDER_FIELDS, None]),
    "a byte after the end": encode_command(NEW_ORDER) + b"\x00",
    "a second command after the end": encode_command(NEW_ORDER) * 2,
    "a symbol of 25 characters": with_field(2, "A" * 25),
    "a symbol that is empty": with_field(2, ""),
    "a symbol with a line feed": with_field(2, "ACME\n"),
    "a symbol in other digits": with_field(2, "\u0661"),
    "a symbol in bytes": with_field(2, b"ACME"),
    "an account with a space": with_field(3, "al ice"),
    "an account of 37 characters": with_field(3, "a" * 37),
    "no client order id": with_field(4, None),
    "a client order id that is a number": with_field(4, 17),
    "a side of another number": with_field(5, 3),
    "a side that is true": with_field(5, True),
    "a side that is a float": with_field(5, 1.0),
    "a side that is an array": with_field(5, [1]),
    "an order type of later": with_field(6, 5),
    "a time in force of later": with_field(7, 6),
    "a price below 63 bits": with_field(8, [-(2**63), 2]),
    "a price beyond 63 bits": with_field(8, [2**63, 2]),
    "a price beyond 64 bits": with_field(8, [2**64, 2]),
    "a price with 19 decimals": with_field(8, [1, 19]),
    "a price with decimals that are true": with_field(8, [1, True]),
    "a price that is a float": with_field(8, 100.25),
    "a price of three parts": with_field(8, [1, 2, 3]),
    "a price that is text": with_field(8, "100.25"),
    "no quantity": with_field(9, None),
    "a quantity that is NaN": with_field(9, [float("nan"), 0]),
    "post_only that is 0": with_field(10, 0),
    "not_after below zero": with_field(11, -1),
    "not_after beyond 63 bits": with_field(11, 2**63),
    "not_after that is a float": with_field(11, 1000.0),
    "neither name of the order": cbor2.dumps([1, 2, "alice", None, None, None]),
    "both names of the order": cbor2.dumps([1, 2, "alice", 1, "a1", None]),
    "order id 0": cbor2.dumps([1, 2, "alice", 0, None, None]),
    "an order id that is true": cbor2.dumps([1, 2, "alice", True, None, None]),
    "decimals of 19": cbor2.dumps([1, 5, "ACME", 19, 0, [1, 2], [1, 0], None]),
    "decimals below zero": cbor2.dumps([1, 5, "ACME", 2, -1, [1, 2], [1, 0], None]),
    "a status of another number": cbor2.dumps([1, 6, "ACME", 6, None]),
    "later fields of which none is set": long_new_order(None, None, None, None),
    "a later field too few": long_new_order([1, 0], None, None),
    "a later field too many": long_new_order([1, 0], None, None, None, None),
    "a stop price that is an integer": long_new_order(100, None, None, None),
    "a display quantity of zero": long_new_order(None, [0, 0], None, None),
    "a display quantity beyond 63 bits": long_new_order(None, [2**63, 0], None, None),
    "an expire time below zero": long_new_order(None, None, -1, None),
    "an expire time beyond 63 bits": long_new_order(None, None, 2**63, None),
    "an expire time that is true": long_new_order(None, None, True, None),
    "a mode of prevention of later": long_new_order(None, None, None, 6),
    "a mode of prevention 0": long_new_order(None, None, None, 0),
    "a mode of prevention in words": long_new_order(None, None, None, "none"),
    "a replace with later fields of which none is set": long_replace(None, None, None),
    "a replace with a display quantity below zero": long_replace(None, [-1, 0], None),
    "a replace with an expire time that is text": long_replace(None, None, "1"),
    "limits of which none is set": long_instrument(),
    **{
        f"a {name} of zero": long_instrument(**{name: [0, 0]})
        for name in ("min_quantity", "max_quantity", "min_notional", "price_band", "market_protection")
    },
    "max_open_orders 0": long_instrument(max_open_orders=0),
    "max_open_orders beyond 63 bits": long_instrument(max_open_orders=2**63),
    "max_open_orders that is a number of decimals": long_instrument(max_open_orders=[1, 0]),
    "an instrument's mode of prevention of later": long_instrument(self_trade_prevention=6),
    "a quantity beside spend": long_new_order(None, None, None, None, [1, 0]),
    "an order with neither quantity nor spend": with_field(9, [0, 0]),
    "a taker fee below zero": cbor2.dumps([1, 19, "ACME", None, [-1, 0], None, None]),
    "a deposit of zero": cbor2.dumps([1, 16, "alice", "USD", [0, 0], "w1", None]),
    "a credit limit below zero": cbor2.dumps([1, 20, "alice", "USD", [-1, 0], None]),
    "an account status of later": cbor2.dumps([1, 21, "alice", 3, None]),
    "a timeout of more than a day": cbor2.dumps([1, 22, "alice", 86_401, None]),
    "an uncross into a halt": cbor2.dumps([1, 8, "ACME", 2, None]),
    "a holiday after 2148": encode_command(SetSchedule("ACME", holidays=(LAST_DAY + 1,))),
    "a schedule with an empty array": encode_command(SetSchedule("ACME", days=())),
    "a phase at 24:00": encode_command(SetSchedule("ACME", phases=(Phase(86_400, TradingStatus.CLOSED),))),
    "a title of 202 bytes": encode_command(AddInstrument("A", 0, 0, Number(1, 0), Number(1, 0), title="é" * 101)),
    "an uncross into no status": cbor2.dumps([1, 8, "ACME", None, None]),
    "an uncross of no symbol": cbor2.dumps([1, 8, None, 1, None]),
    "a key id in capitals": new_key(key_id="KEY00001"),
    "a key id of 7 characters": new_key(key_id="key0001"),
    "a key id of 33 characters": new_key(key_id="k" * 33),
    "a key id that is a number": cbor2.dumps([1, 10, 7, None]),
    "a key's name with a space": new_key(name="the desk"),
    "a key's name of 65 characters": new_key(name="n" * 65),
    "a role of later": new_key(role=5),
    "a role in words": new_key(role="admin"),
    "accounts that are text": new_key(accounts="alice"),
    "an account of a key with a space": new_key(accounts=["al ice"]),
    "accounts that fall": new_key(accounts=["bob", "alice"]),
    "an account twice": new_key(accounts=["alice", "alice"]),
    "all accounts and one more": new_key(accounts=["*", "alice"]),
    "nine accounts": new_key(accounts=[f"account-{number}" for number in range(9)]),
    "a public key of 31 bytes": new_key(public_key="A" * 42),
    "a public key with padding": new_key(public_key=PUBLIC_KEY + "="),
    "a public key in its other form": new_key(public_key=PUBLIC_KEY[:-1] + "p"),
    "a public key in bytes": new_key(public_key=bytes(32)),
    "an array of indefinite length": b"\x9f\x01\x07\xf6\xff",
    "a text of indefinite length": b"\x85\x01\x06\x7f\x64ACME\xff\x02\xf6",
    "an integer longer than needed": b"\x83\x01\x18\x07\xf6",
    "an array head longer than needed": b"\x98\x03\x01\x07\xf6",
    "a text's length in a byte of its own": written_longer(b"\x65alice", b"\x78\x05alice"),
    "a text's length in two bytes": written_longer(b"\x65alice", b"\x79\x00\x05alice"),
    "a side in a byte of its own": written_longer(b"a1\x01", b"a1\x18\x01"),
    "a mantissa of four bytes that needs two": written_longer(b"\x19\x27\x29", b"\x1a\x00\x00\x27\x29"),
    "decimals in a byte of their own": written_longer(b"\x27\x29\x02", b"\x27\x29\x18\x02"),
    "a number whose head is longer than needed": written_longer(b"\x82\x05\x00", b"\x98\x02\x05\x00"),
    "a number of indefinite length": written_longer(b"\x82\x05\x00", b"\x9f\x05\x00\xff"),
    "a time of eight bytes that needs two": written_longer(b"\x19\x03\xe8", b"\x1b" + (1000).to_bytes(8, "big")),
    "a bignum of a small integer": b"\x83\x01\x07\xc2\x41\x05",
    "a bignum shorter than the plain integer": b"\x83\x01\x07\xc2\x45\x01\x00\x00\x00\x00",
    "a self-described command": b"\xd9\xd9\xf7\x83\x01\x07\xf6",
    "a shared reference": b"\xd8\x1c\x83\x01\x07\xd8\x1d\x00",
    "a decimal fraction with a gigantic exponent": b"\x83\x01\x07\xc4\x82\x1a\x7f\xff\xff\xff\x01",
    "a regular expression": b"\x83\x01\x07\xd8\x23\x61(",
    "a text that is not UTF-8": b"\x85\x01\x06\x61\xff\x02\xf6",
    "an unfinished text": b"\x85\x01\x06\x78\xff",
    "a huge declared array": b"\x9b\x7f\xff\xff\xff\xff\xff\xff\xff\x01",
    "a huge declared text": b"\x83\x01\x07\x7b\xff\xff\xff\xff\xff\xff\xff\xff",
    "deep nesting": b"\x81" * 500 + b"\x01",
    "more than any command": b"\x83\x01\x07\x59\x04\x00" + bytes(1024),
    "undefined": b"\x83\x01\x07\xf7",
    "a simple value": b"\x83\x01\x07\xf8\x20",
    "a break out of place": b"\xff",
}
VALID_FROM_LEVEL_4 = {
    "a price of zero": with_field(8, [0, 2]),
    "a negative price": with_field(8, [-1, 2]),
    "a stop price of zero": long_new_order([0, 0], None, None, None),
    "a replace with a price of zero": cbor2.dumps([1, 4, "alice", 1, None, [0, 0], None, None]),
    "a replace with a stop price of zero": long_replace([0, 0], None, None),
    "the status ended": cbor2.dumps([1, 6, "ACME", 5, None]),
    "an uncross into another auction": cbor2.dumps([1, 8, "ACME", 4, None]),
}


def mutated(data, raw):
    """Bits flipped, a piece cut out, copied or put in: what a faulty disk or a hostile client makes of bytes."""
    mutation = data.draw(st.sampled_from(["flip", "truncate", "splice", "repeat"]))
    first = data.draw(st.integers(0, len(raw) - 1))
    last = data.draw(st.integers(first, len(raw)))
    if mutation == "flip":
        return raw[:first] + bytes((raw[first] ^ (1 << data.draw(st.integers(0, 7))),)) + raw[first + 1 :]
    if mutation == "truncate":
        return raw[:first]
    if mutation == "splice":
        return raw[:first] + data.draw(st.binary(max_size=12)) + raw[last:]
    return raw[:last] + raw[first:]
