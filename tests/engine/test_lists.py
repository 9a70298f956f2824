"""Lists and conditional orders beyond their events: their bytes, their JSON, and what reads them.

The scripts have their rules.
"""

import gc
import json
from random import Random

import cbor2
import pytest

from raftbook.engine import Exchange, Malformed, NewList, NewOrder, OrderStatus, Reason
from raftbook.errors import InvalidCommandError
from raftbook.formats.json import command_from_fields, command_from_json, command_to_json
from raftbook.vocabulary import MAX_COMMAND_BYTES, decode_command, encode_command
from raftbook.vocabulary.command_bytes import first_level
from raftbook.vocabulary.types import MAX_INTEGER
from tests.engine.against_naive_book import live
from tests.engine.exchanges import listed_exchange
from tests.engine.list_flow import ListFlow, ListMoneyFlow
from tests.engine.script_commands import parse_command
from tests.engine.side_by_side import SideBySide
from tests.support.engine.work import LIST, longest_list

ENTRY, EXIT = (
    {"side": "buy", "price": "1", "quantity": "2"},
    {"side": "sell", "order_type": "stop", "trailing_percent": "5"},
)
LIST_JSON = {
    "op": "new_list",
    "symbol": "A",
    "account": "a",
    "client_list_id": "l",
    "list_type": "oto",
    "orders": [ENTRY, EXIT],
}


def test_the_log_encoding_of_an_order_list_stays_the_same_across_releases():
    entry = "8a" + "6141" + "6161" + "636c2d31" + "010101" + "820100" + "820200" + "f4f6"
    stop = "93" + "6141" + "6161" + "636c2d32" + "020301" + "f6" + "820000" + "f4" + "f6" * 9 + "820500"
    raw = bytes.fromhex("880117" + "6141" + "6161" + "616c" + "02" + "82" + entry + stop + "f6")
    assert (encode_command(LIST), decode_command(raw), first_level(LIST)) == (raw, LIST, 4)


@pytest.mark.parametrize(
    ("alteration", "detail"),
    [
        ("orders.clear()", "orders must be an array of at most 3 orders"),
        ("orders *= 2", "orders must be an array of at most 3 orders"),
        ("orders[0] = 1", "wrong number of fields for an order of a list"),
        ("orders[0].pop()", "wrong number of fields for an order of a list"),
        ("orders[1].append([1, 0]); orders[1][7] = [1, 0]", "quantity must be [0, 0] in an order with proceeds"),
        ("orders[0] += [None] * 4", "not canonical"),
        ("orders[1][7] = [False, 0]", "not canonical"),
        ("orders[1][0] = 'B'", "the symbol and the account of its list"),
        ("orders[1][1] = 'b'", "the symbol and the account of its list"),
        ("orders[1][9] = 1", "and no not_after"),
        ("orders[1][18] = [0, 0]", "trailing_percent must be"),
        ("fields[4] = 'l' * 63", "client_list_id must be 1 to 62"),
        ("fields[5] = 4", "list_type is none of the numbers"),
    ],
)
def test_an_altered_encoding_of_an_order_list_is_malformed(alteration, detail):
    fields = cbor2.loads(encode_command(LIST))
    exec(alteration, {"fields": fields, "orders": fields[6]})
    assert detail in decode_command(cbor2.dumps(fields)).detail


def test_the_largest_order_list_fits_the_command_size_limit():
    longest = longest_list()
    assert command_from_json(json.dumps(command_to_json(longest))) == longest
    assert len(encode_command(longest)) == 997 <= MAX_COMMAND_BYTES
    assert decode_command(encode_command(longest)) == longest


@pytest.mark.parametrize("level", [1, 2, 3])
def test_order_lists_keep_their_old_rejection_texts_below_feature_level_4(level):
    order = parse_command("a sell A proceeds=5 id=c")
    instrument = parse_command(
        "instrument A price_decimals=0 quantity_decimals=0 tick_size=1 lot_size=1 fee_asset=quote"
    )
    assert [decode_command(encode_command(one), level).detail for one in (LIST, longest_list(), order, instrument)] == [
        "unknown command type",
        "longer than 512 bytes",
        *["wrong number of fields for this command type"] * 2,
    ]
    assert Exchange(feature_level=level).submit(LIST).detail == "unknown command type"


def test_an_order_list_in_json_may_omit_client_order_ids_and_the_quantity_of_its_exit_orders():
    assert command_from_json(json.dumps(LIST_JSON)) == LIST
    fields = {name: value for name, value in LIST_JSON.items() if name not in ("op", "client_list_id")}
    assert command_from_fields("new_list", fields, generate_client_order_id=lambda: "l") == LIST


@pytest.mark.parametrize(
    ("changes", "field", "message"),
    [
        ({"orders": []}, "orders", "orders: 0 orders are given; expected an array of 2 or 3 orders"),
        ({"orders": [ENTRY] * 4}, "orders", "orders: 4 orders are given"),
        ({"orders": "two"}, "orders", "expected an array of 2 or 3 orders"),
        ({"orders": [ENTRY, 5]}, "orders[1]", "orders[1]: "),
        ({"orders": [EXIT, ENTRY]}, "orders[0].quantity", "orders[0].quantity: missing"),
        ({"list_type": "oco"}, "orders[1].quantity", "orders[1].quantity: missing"),
        ({"orders": [ENTRY, {}]}, "orders[1].side", "orders[1].side: missing; expected buy or sell"),
        ({"orders": [ENTRY, EXIT | {"price": "x"}]}, "orders[1].price", "orders[1].price: "),
        ({"orders": [ENTRY, EXIT | {"side": "up"}]}, "orders[1].side", "buy or sell"),
        ({"orders": [ENTRY, EXIT | {"account": "b"}]}, "orders[1]", "'account': unknown field"),
        ({"orders": [ENTRY | {"proceeds": "1"}, EXIT]}, "orders[0]", "quantity, proceeds: both are given"),
        ({"list_type": "pair"}, "list_type", "expected oco, oto or otoco"),
        ({"client_list_id": "l" * 63}, "client_list_id", "1 to 62"),
    ],
)
def test_a_json_error_in_an_order_list_names_the_order_and_the_field(changes, field, message):
    with pytest.raises(InvalidCommandError) as caught:
        command_from_json(json.dumps(LIST_JSON | changes))
    assert (caught.value.field, message in str(caught.value)) == (field, True), caught.value


@pytest.mark.parametrize(
    ("changes", "detail"),
    [
        ({"orders": ()}, "orders must be a tuple of 2 or 3 NewOrder"),
        ({"orders": (LIST.orders[0], None)}, "orders must be a tuple of 2 or 3 NewOrder"),
        ({"orders": [LIST.orders[0]._replace(price=1.5)]}, "order 1: price must be a Number"),
        ({"account": "b"}, "each order must have the symbol and the account of its list"),
        ({"client_list_id": "a b"}, "client_list_id must be 1 to 62"),
    ],
)
def test_the_library_rejects_a_structurally_invalid_order_list_as_malformed(changes, detail):
    outcome = Exchange(feature_level=4).submit(LIST._replace(**changes))
    assert (outcome.reason, outcome.detail[: len(detail)]) == (Reason.MALFORMED, detail)


def test_the_trigger_price_query_answers_only_for_trailing_stops():
    exchange = listed_exchange()
    prices = {
        order.client_order_id: exchange.trigger_price(order.order_id) for order in exchange.orders(open_only=False)
    }
    assert {name: price for name, price in prices.items() if price is not None} == {"pair-2": 95, "trails": 110}
    assert exchange.trigger_price(999) is None


def test_a_trailing_stop_trigger_price_is_capped_at_the_64_bit_maximum():
    exchange = listed_exchange()
    for line in (
        "status SHUT trading",
        "carol cancel_all",
        f"x sell 1 SHUT @ {MAX_INTEGER} id=s",
        "x buy 1 SHUT market id=b",
    ):
        assert exchange.submit(parse_command(line)).accepted
    outcome = exchange.submit(parse_command("x buy 1 SHUT trailing_percent=1 id=t"))
    assert (outcome.status, exchange.trigger_price(outcome.order_id)) == (OrderStatus.UNTRIGGERED, MAX_INTEGER)


def test_a_resent_order_list_is_a_duplicate_even_if_some_of_its_orders_were_evicted():
    both = SideBySide(closed_orders_kept=1)
    instrument = parse_command("instrument A price_decimals=0 quantity_decimals=0 tick_size=1 lot_size=1")
    others = [parse_command(f"b buy 1 A market id={number}") for number in range(50)]
    both.apply(0, (parse_command("level 4"), instrument, LIST, parse_command("b sell 2 A @ 1 id=s"), *others))
    both.restore()
    [copy] = both.apply(0, [LIST])
    assert [(event.order.client_order_id, event.duplicate) for event in copy.events] == [("l-2", True)]


def life(exchange: Exchange, seed: int, count: int):
    """Yields each command before the exchange executes it."""
    flow = ListFlow(Random(seed))
    for command in ListMoneyFlow(Random(seed), 0, 1).begin(flow.instruments()):
        exchange.submit(command)
    for _ in range(count):
        yield from flow.commands(0, exchange.orders(), exchange.statuses)


def test_a_dry_run_changes_nothing_and_predicts_the_real_result():
    tried, other, reasons = Exchange(), Exchange(), set()
    for command, _ in zip(life(tried, 1, 150), life(other, 1, 150), strict=True):
        refusal = tried.refusal_of(command) if isinstance(command, NewOrder | NewList) else None
        outcome = tried.submit(command)
        assert outcome.events == other.submit(command).events
        is_known = outcome.duplicate or outcome.reason is Reason.DUPLICATE_CLIENT_ORDER_ID
        if isinstance(command, NewOrder | NewList) and not is_known:
            assert refusal == (None if outcome.accepted else (outcome.reason, outcome.detail))
            reasons.add(refusal and refusal.reason)
    assert tried.to_snapshot() == other.to_snapshot()
    assert reasons >= {None, Reason.INSUFFICIENT_FUNDS, Reason.INVALID_ORDER}
    assert Exchange().refusal_of(LIST) == (Reason.MALFORMED, Malformed("unknown command type").detail)


def test_the_exchange_leaves_no_cyclic_garbage():
    """A node's garbage collector would never find it."""
    exchange = Exchange(closed_orders_kept=1)
    gc.freeze()  # So that the collection looks only at what is new.
    gc.disable()
    try:
        for command in life(exchange, 1, 150):
            exchange.submit(command)
        assert gc.collect() == 0
    finally:
        gc.enable()


@pytest.mark.campaign
def test_the_quantity_of_an_exit_order_is_validated_before_its_stop_price():
    """This life has an exit that fails both checks."""
    assert live(1170, lists=True, entries_per_check=100).reached["list_rejected: quantity_too_small"] > 0
