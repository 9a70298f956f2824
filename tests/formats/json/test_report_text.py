"""The JSON of a report says what the objects of its execution say."""

import json
from collections import Counter
from decimal import ROUND_HALF_UP, Decimal
from enum import Enum
from itertools import product
from random import Random

import pytest
from msgspec.structs import replace

from raftbook.engine import Entry, EventKind, Exchange, KeyRecord, OrderState, Rejection, Run, Side
from raftbook.formats.json import report_text
from raftbook.formats.json.report_text import event_text, order_text
from raftbook.vocabulary.commands import CancelOrder, Malformed, NewOrder
from raftbook.vocabulary.event_bytes import decode_plain, encode_event, encode_plain
from raftbook.vocabulary.execution import Execution
from raftbook.vocabulary.records import AccountRecord, AssetRecord, Instrument
from raftbook.vocabulary.types import (
    Number,
    OrderStatus,
    OrderType,
    Reason,
    SelfTradePrevention,
    TimeInForce,
)
from tests.engine.dense_flow import DenseFlow
from tests.engine.exchanges import exchange_with, limit
from tests.engine.list_flow import ListFlow, ListMoneyFlow

LIVES = 6
COMMANDS = 400


def executions_of(seed):
    """Every third life has lists and money."""
    numbers, has_lists = Random(seed), seed % 3 == 2
    flow, exchange = (ListFlow if has_lists else DenseFlow)(numbers), Exchange()
    now, sequence = flow.first_moment, 1
    commands = ListMoneyFlow(numbers, 0, 1).begin(flow.instruments()) if has_lists else flow.instruments()
    while sequence <= COMMANDS:
        entry = Entry(now, (Run("n1.1", sequence, tuple(commands)),))
        for execution in exchange.apply(exchange.log_index + 1, entry):
            yield execution, exchange.instruments
        sequence += len(commands)
        now += flow.elapsed(now)
        commands = flow.commands(now, exchange.orders(), exchange.statuses)


def decimal(units, decimals):
    digits = f"{abs(units):0{decimals + 1}d}"
    text = f"{digits[:-decimals]}.{digits[-decimals:]}" if decimals else digits
    return f"-{text}" if units < 0 else text


def decimals_of(name, instrument):
    prices, quantities = instrument.price_decimals, instrument.quantity_decimals
    if name in ("maker_fee", "taker_fee"):
        return 4
    if "notional" in name:
        return prices + quantities
    if name in ("price_band", "market_protection"):
        return 2
    if name in ("price", "stop_price", "tick_size"):
        return prices
    return quantities if name.endswith("quantity") or name == "lot_size" else None


def fields_of(value):
    names = getattr(value, "_fields", None) or value.__struct_fields__
    return {name: getattr(value, name) for name in names}


def is_left_out(command, is_in_list):
    """Whether a quantity of zero stands for none."""
    return is_in_list or (isinstance(command, NewOrder) and any(field is not None for field in command[14:]))


def told(value, instruments, symbol=None, is_in_list=False):
    """What JSON should say of an event, an order, a record or a command."""
    symbol = getattr(value, "symbol", None) or symbol
    json = {}
    for name, field in fields_of(value).items():
        if field is None or field is False or (name == "not_after" and not isinstance(value, KeyRecord)):
            continue
        if isinstance(value, OrderState) and name == "visible_quantity" and value.display_quantity is None:
            continue
        if name == "quantity" and field == (0, 0) and is_left_out(value, is_in_list):
            continue
        if name == "orders":
            json[name] = [told(order, instruments, is_in_list=True) for order in field]
        elif is_in_list and name in ("symbol", "account"):
            continue
        elif name == "command":
            echo = told(field, instruments)
            if "status" in echo:
                echo["requested_status"] = echo.pop("status")
            json = {**echo, **json, "status": "rejected"}
        elif isinstance(field, OrderState) and isinstance(value, Rejection):
            json[name] = told(field, instruments)
        elif isinstance(field, OrderState | Instrument | KeyRecord | AssetRecord | AccountRecord):
            json |= told(field, instruments, symbol)
        elif isinstance(field, Number):
            json[name] = decimal(*field)
        elif isinstance(field, tuple):
            json[name] = list(field)
        elif field is SelfTradePrevention.NONE and isinstance(value, OrderState | Instrument):
            continue
        elif isinstance(field, Enum):
            json["event" if name == "kind" else name] = getattr(field, "label", field.value)
        elif type(field) is int and symbol in instruments and decimals_of(name, instruments[symbol]) is not None:
            json[name] = decimal(field, decimals_of(name, instruments[symbol]))
        else:
            json[name] = field
    if isinstance(value, OrderState) and value.filled_quantity:
        decimals = instruments[value.symbol].price_decimals
        exact = Decimal(value.notional) / value.filled_quantity / 10**decimals
        average = str(exact.quantize(Decimal(10) ** -(decimals + 4), ROUND_HALF_UP))
        json["average_price"] = average[:-4] + average[-4:].rstrip("0") if decimals else average.rstrip("0").rstrip(".")
    return json


@pytest.mark.wide
@pytest.mark.parametrize("seed", range(LIVES))
def test_the_json_of_a_report_matches_the_objects_of_its_execution(seed):
    seen = Counter()
    for execution, instruments in executions_of(seed):
        report = json.loads(report_text("n1.1", 7, execution, instruments))
        if execution.orders is None:
            assert report["order"] == (None if execution.order is None else told(execution.order, instruments))
        else:
            assert report["orders"] == [told(order, instruments) for order in execution.orders]
        for event, event_json in zip(execution.events, report["events"], strict=True):
            expected = told(event, instruments)
            late = isinstance(event, Rejection) and event.reason in (Reason.EXPIRED, Reason.SUBMISSION_EXPIRED)
            if late and not isinstance(event.command, Malformed):
                assert f"log time was {event.timestamp}" in event_json["detail"]
                expected["detail"] = event_json["detail"]
            assert event_json == expected
            seen[event.kind] += 1
        if not execution.accepted:
            assert (report["status"], report["reason"]) == ("rejected", execution.events[0].reason)
            assert report.get("detail") == report["events"][0].get("detail")
    assert len(seen) >= 15


def order(symbol, quantity, client_order_id="c1"):
    names = (1, client_order_id, "alice", symbol)
    words = (Side.BUY, OrderType.LIMIT, TimeInForce.GTC, False)
    return OrderState(*names, *words, 10_050, quantity, 0, quantity, 0, OrderStatus.OPEN)


@pytest.mark.campaign
def test_the_same_raw_number_is_formatted_with_the_decimals_of_each_instrument():
    """Also after so many orders that the text of the first is forgotten."""
    instruments = {"A": Instrument("A", 2, 0, 1, 1), "B": Instrument("B", 0, 3, 1, 1)}
    for quantity in [*range(1, 10_100), 1, 20_000]:
        for symbol, instrument in instruments.items():
            state = order(symbol, quantity)
            assert json.loads(order_text(encode_plain(state), instruments)) == told(state, {symbol: instrument})


@pytest.mark.parametrize("name", ['"', "\\", 'a"b\\c', "x" * 64, "12345678", "123456789"])
def test_long_client_order_ids_and_special_characters_are_serialized_correctly(name):
    state = order("A", 5, name)
    assert json.loads(order_text(encode_plain(state), {}))["client_order_id"] == name


def test_the_json_cache_does_not_mix_up_orders_that_differ_in_one_number():
    """The JSON of an order's numbers is remembered, and orders whose first bytes are equal share a slot."""
    instruments = {"A": Instrument("A", 0, 0, 1, 1)}
    numbers = [0, 1, 127, 128, 256, 257, 65_536, 65_537, 2**32, 2**32 + 1, 2**63 - 1]
    fields = ("price", "quantity", "leaves_quantity", "notional", "stop_price", "display_quantity", "expire_time")
    for quantity, name, number in [*product(numbers, fields, numbers)] * 2:
        state = replace(order("A", 5), **{"quantity": quantity, name: number})
        assert int(json.loads(order_text(encode_plain(state), instruments))[name]) == number


def test_omitting_unset_trailing_fields_does_not_change_the_json_of_an_event():
    """Fields that orders got later are there only if they are set."""
    exchange, order = exchange_with(), limit("alice", "a1", Side.BUY, 100, 5)
    cancel = CancelOrder("alice", None, "a1")
    commands = (order, cancel, cancel, order._replace(client_order_id="a2", symbol="NONE"))
    executions = exchange.apply(2, Entry(0, (Run("n1.1", 2, commands),)))
    for event in (event for execution in executions for event in execution.events):
        raw = encode_event(event)
        fields = decode_plain(raw)
        for values in [value for value in fields if isinstance(value, list)]:
            assert values.pop() in (None, SelfTradePrevention.NONE)
        assert event_text(encode_plain(fields), exchange.instruments) == event_text(raw, exchange.instruments)


def test_special_characters_in_the_detail_of_a_rejection_are_escaped():
    command = CancelOrder("alice", None, "a-1")
    detail = 'no "order"\n of that\u2028name'
    refusal = Rejection(EventKind.CANCEL_REJECTED, None, None, 3, 9, command, Reason.UNKNOWN_ORDER, detail)
    execution = Execution("n1.1", 7, 3, 9, accepted=False, order=None, events=(refusal,))
    report = json.loads(report_text("n1.1", 7, execution, {}))
    assert report["detail"] == report["events"][0]["detail"] == detail
