"""The JSON that contract and code agree on: exact numbers, fixed names, and errors that say what to do."""

import json
import re
from contextlib import suppress
from decimal import Decimal

import msgspec
import pytest
from hypothesis import assume, given
from hypothesis import strategies as st
from msgspec.structs import replace

from raftbook.errors import InvalidCommandError
from raftbook.formats.json import (
    MAX_COMMAND_JSON_BYTES,
    OPERATIONS,
    book_to_json,
    command_from_fields,
    command_from_json,
    command_to_json,
    decimal_text,
    dumps,
    event_to_json,
    fields_from_json,
    instrument_to_json,
    order_to_json,
    parse_instrument_spec,
    record_to_json,
    report_to_json,
)
from raftbook.vocabulary.commands import (
    FIELDS_SET_BY_NODES,
    AddAsset,
    AddInstrument,
    AddNode,
    CancelAfter,
    CancelAll,
    CancelOrder,
    CreateKey,
    Deposit,
    Malformed,
    NewOrder,
    PromoteNode,
    RaiseLevel,
    RemoveNode,
    ReplaceOrder,
    RevokeKey,
    SetAccountStatus,
    SetCredit,
    SetFees,
    SetStatus,
    Tick,
    Transfer,
    Uncross,
    Withdraw,
)
from raftbook.vocabulary.events import (
    AccountEvent,
    AssetEvent,
    AuctionEvent,
    FeesEvent,
    Indication,
    InstrumentEvent,
    KeyEvent,
    LevelEvent,
    MassCanceled,
    NodeEvent,
    OrderEvent,
    OrderState,
    Rejection,
    Ticked,
    Trade,
    TransferEvent,
)
from raftbook.vocabulary.execution import Execution
from raftbook.vocabulary.records import (
    AccountRecord,
    AssetRecord,
    BalanceRecord,
    Instrument,
    KeyRecord,
    NodeRecord,
)
from raftbook.vocabulary.types import (
    MAX_INTEGER,
    REACHABLE_ADDRESS_PATTERN,
    AccountStatus,
    EventKind,
    FeeAsset,
    ListType,
    Number,
    OrderStatus,
    OrderType,
    Reason,
    Role,
    SelfTradePrevention,
    Side,
    TimeInForce,
    TradingStatus,
    TransferType,
)
from tests.support.sample_orders import a_whole_tail
from tests.support.strategies import commands

PUBLIC_KEY = "11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"
NEW_KEY = {"op": "create_key", "key_id": "key00001", "name": "desk", "role": "read", "public_key": PUBLIC_KEY}
NEW = {
    "op": "new",
    "symbol": "ACME",
    "account": "alice",
    "client_order_id": "a1",
    "side": "buy",
    "order_type": "limit",
    "time_in_force": "gtc",
    "price": "100.25",
    "quantity": "5",
}
NEW_ORDER = NewOrder("ACME", "alice", "a1", Side.BUY, OrderType.LIMIT, TimeInForce.GTC, Number(10025, 2), Number(5, 0))


def new_with(**changes):
    """The JSON of a new order in which fields have other values, or are absent (`...`)."""
    return json.dumps({name: value for name, value in (NEW | changes).items() if value is not ...})


def new_with_quantity(text):
    return json.dumps(NEW | {"quantity": "QUANTITY"}).replace('"QUANTITY"', text)


# --- Commands in -----------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("text", "command"),
    [
        (json.dumps(NEW), NEW_ORDER),
        (new_with(post_only=True, not_after=17), NEW_ORDER._replace(post_only=True, not_after=17)),
        (new_with(account=...), NEW_ORDER._replace(account="default")),
        (new_with(post_only=None, not_after=None), NEW_ORDER),
        (new_with(order_type=..., time_in_force=...), NEW_ORDER),
        (
            new_with(order_type="market", time_in_force=..., price=...),
            NEW_ORDER._replace(order_type=OrderType.MARKET, time_in_force=TimeInForce.IOC, price=None),
        ),
        (new_with(price=None), NEW_ORDER._replace(price=None)),
        (
            new_with(
                order_type="stop_limit",
                time_in_force="gtd",
                stop_price="99.50",
                display_quantity=2,
                expire_time=17,
                self_trade_prevention="decrement_and_cancel",
            ),
            NEW_ORDER._replace(
                order_type=OrderType.STOP_LIMIT,
                time_in_force=TimeInForce.GTD,
                stop_price=Number(9950, 2),
                display_quantity=Number(2, 0),
                expire_time=17,
                self_trade_prevention=SelfTradePrevention.DECREMENT_AND_CANCEL,
            ),
        ),
        (
            new_with(order_type="stop", time_in_force=..., price=..., stop_price=99.5),
            NEW_ORDER._replace(order_type=OrderType.STOP, price=None, stop_price=Number(995, 1)),
        ),
        (new_with(time_in_force="day"), NEW_ORDER._replace(time_in_force=TimeInForce.DAY)),
        (
            new_with(stop_price=None, display_quantity=None, expire_time=None, self_trade_prevention=None),
            NEW_ORDER,
        ),
        ('{"op":"cancel","account":"alice","client_order_id":"a1"}', CancelOrder("alice", None, "a1")),
        ('{"op":"cancel","account":"alice","order_id":7}', CancelOrder("alice", 7, None)),
        ('{"op":"cancel_all","account":"alice"}', CancelAll("alice")),
        (
            '{"op":"cancel_all","account":"alice","symbol":"ACME","side":"sell"}',
            CancelAll("alice", "ACME", Side.SELL),
        ),
        (
            '{"op":"replace","account":"alice","client_order_id":"a1","price":"100.30","quantity":"4"}',
            ReplaceOrder("alice", None, "a1", Number(10030, 2), Number(4, 0)),
        ),
        (
            '{"op":"replace","account":"alice","order_id":7,"stop_price":"99.50","display_quantity":"0","expire_time":17}',
            ReplaceOrder("alice", 7, None, None, None, None, Number(9950, 2), Number(0, 0), 17),
        ),
        (
            '{"op":"add_instrument","symbol":"ACME","price_decimals":2,"quantity_decimals":0,"tick_size":0.01,"lot_size":1}',
            AddInstrument("ACME", 2, 0, Number(1, 2), Number(1, 0)),
        ),
        (
            '{"op":"add_instrument","symbol":"ACME","price_decimals":4,"quantity_decimals":3}',
            AddInstrument("ACME", 4, 3, Number(1, 4), Number(1, 3)),
        ),
        (
            (
                '{"op":"add_instrument","symbol":"ACME","price_decimals":2,"quantity_decimals":0,"min_quantity":"2",'
                '"max_quantity":1000,"min_notional":"50","price_band":"5","market_protection":2.5,"max_open_orders":200,'
                '"self_trade_prevention":"cancel_oldest"}'
            ),
            AddInstrument(
                "ACME",
                2,
                0,
                Number(1, 2),
                Number(1, 0),
                None,
                Number(2, 0),
                Number(1000, 0),
                Number(50, 0),
                Number(5, 0),
                Number(25, 1),
                200,
                SelfTradePrevention.CANCEL_OLDEST,
            ),
        ),
        ('{"op":"set_status","symbol":"ACME","status":"halted"}', SetStatus("ACME", TradingStatus.HALTED)),
        ('{"op":"set_status","symbol":"ACME","status":"auction"}', SetStatus("ACME", TradingStatus.AUCTION)),
        ('{"op":"uncross","symbol":"ACME"}', Uncross("ACME", TradingStatus.TRADING)),
        ('{"op":"uncross","symbol":"ACME","status":"trading"}', Uncross("ACME", TradingStatus.TRADING)),
        ('{"op":"uncross","symbol":"ACME","status":"closed"}', Uncross("ACME", TradingStatus.CLOSED)),
        ('{"op":"tick"}', Tick()),
        (
            json.dumps(NEW_KEY | {"role": "trade", "accounts": ["bob", "alice"]}),
            CreateKey("key00001", "desk", Role.TRADE, ("alice", "bob"), PUBLIC_KEY),
        ),
        (
            json.dumps(NEW_KEY | {"role": "admin"}),
            CreateKey("key00001", "desk", Role.ADMIN, ("*",), PUBLIC_KEY),
        ),
        (
            json.dumps(NEW_KEY),
            CreateKey("key00001", "desk", Role.READ, (), PUBLIC_KEY),
        ),
        (
            json.dumps(NEW_KEY | {"accounts": ["*"], "not_after": 17}),
            CreateKey("key00001", "desk", Role.READ, ("*",), PUBLIC_KEY, 17),
        ),
        ('{"op":"revoke_key","key_id":"key00001"}', RevokeKey("key00001")),
        ('{"op":"raise_level","level":2}', RaiseLevel(2)),
        (
            '{"op":"add_node","node_id":"n4","peer_address":"n4:7101","api_address":"[::1]:8101"}',
            AddNode("n4", "n4:7101", "[::1]:8101"),
        ),
        (
            '{"op":"add_node","node_id":"n4","peer_address":"n4:7101","api_address":"n4:8101","is_voter":true}',
            AddNode("n4", "n4:7101", "n4:8101", is_voter=True),
        ),
        ('{"op":"promote_node","node_id":"n4"}', PromoteNode("n4")),
        ('{"op":"remove_node","node_id":"n4","not_after":17}', RemoveNode("n4", 17)),
        (
            new_with(order_type=..., time_in_force=..., price=..., quantity=..., spend="350"),
            NEW_ORDER._replace(
                order_type=OrderType.MARKET,
                time_in_force=TimeInForce.IOC,
                price=None,
                quantity=Number(0, 0),
                spend=Number(350, 0),
            ),
        ),
        (
            (
                '{"op":"add_instrument","symbol":"ACME","price_decimals":2,"quantity_decimals":0,"base_asset":"ACME",'
                '"quote_asset":"USD","maker_fee":"-0.05","taker_fee":"0.1","fee_account":"venue","max_notional":"9"}'
            ),
            AddInstrument(
                "ACME",
                2,
                0,
                Number(1, 2),
                Number(1, 0),
                base_asset="ACME",
                quote_asset="USD",
                maker_fee=Number(-5, 2),
                taker_fee=Number(1, 1),
                fee_account="venue",
                max_notional=Number(9, 0),
            ),
        ),
        ('{"op":"add_asset","asset":"USD","decimals":4}', AddAsset("USD", 4)),
        (
            '{"op":"deposit","account":"alice","asset":"USD","amount":"100.00","reference":"w1"}',
            Deposit("alice", "USD", Number(10000, 2), "w1"),
        ),
        (
            '{"op":"withdraw","account":"alice","asset":"USD","amount":1,"reference":"w1"}',
            Withdraw("alice", "USD", Number(1, 0), "w1"),
        ),
        (
            '{"op":"transfer","account":"alice","to_account":"bob","asset":"USD","amount":"5","reference":"t1"}',
            Transfer("alice", "USD", Number(5, 0), "t1", "bob"),
        ),
        (
            '{"op":"set_fees","symbol":"ACME","maker_fee":-0.05,"taker_fee":0}',
            SetFees("ACME", Number(-5, 2), Number(0, 0)),
        ),
        ('{"op":"set_fees","symbol":"ACME","account":"alice"}', SetFees("ACME", account="alice")),
        (
            '{"op":"set_credit","account":"alice","asset":"USD","credit_limit":"500"}',
            SetCredit("alice", "USD", Number(500, 0)),
        ),
        (
            '{"op":"set_account_status","account":"alice","status":"blocked"}',
            SetAccountStatus("alice", AccountStatus.BLOCKED),
        ),
        ('{"op":"cancel_after","account":"alice","timeout_s":60}', CancelAfter("alice", 60)),
        ('{"op":"cancel_after","timeout_s":0}', CancelAfter("default", 0)),
        (' \n{"op" : "tick"}\r\n', Tick()),
    ],
)
def test_each_documented_command_is_parsed_from_json(text, command):
    assert command_from_json(text) == command
    assert command_from_json(text.encode()) == command
    fields = fields_from_json(text)
    op = msgspec.json.decode(fields.pop("op"))
    assert command_from_fields(op, fields) == command


@pytest.mark.parametrize(
    ("text", "number"),
    [
        ("100.25", Number(10025, 2)),
        ('"100.25"', Number(10025, 2)),
        ("5", Number(5, 0)),
        ('"100.250"', Number(100250, 3)),
        ("0.1", Number(1, 1)),
        ("0.30000000000000004", Number(30000000000000004, 17)),
        ("9007199254740993", Number(9007199254740993, 0)),
        ("9007199254740993.5", Number(90071992547409935, 1)),
        (str(MAX_INTEGER), Number(MAX_INTEGER, 0)),
        ("0.000000000000000001", Number(1, 18)),
        ("1e2", Number(100, 0)),
        ("1E+2", Number(100, 0)),
        ("1e-05", Number(1, 5)),
        ("12.5e1", Number(125, 0)),
        ("12.5e-1", Number(125, 2)),
        ('"1e3"', Number(1000, 0)),
    ],
)
def test_numbers_are_parsed_without_losing_precision(text, number):
    assert command_from_json(new_with_quantity(text)).quantity == number


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("0", "0 is not above zero"),
        ('"0.00"', "not above zero"),
        ("-5", "-5 is not above zero"),
        ('"-0.01"', "not above zero"),
        ("-0", "not above zero"),
        ('"NaN"', "not a decimal number"),
        ('"Infinity"', "not a decimal number"),
        ('""', "not a decimal number"),
        ('" 5"', "not a decimal number"),
        ('"+5"', "not a decimal number"),
        ('".5"', "not a decimal number"),
        ('"5."', "not a decimal number"),
        ('"05"', "not a decimal number"),
        ('"1_000"', "not a decimal number"),
        ('"1,00"', "quantity: '1,00' is not a decimal number"),
        ('"0x10"', "not a decimal number"),
        ('"\u0665"', "not a decimal number"),
        ('"5', "not valid JSON"),
        ("true", "not a decimal number"),
        ("null", "quantity: missing"),
        ("[]", "not a decimal number"),
        ('{"a":1}', "not a decimal number"),
        ("NaN", "not valid JSON"),
        ("Infinity", "not valid JSON"),
        ("0.0000000000000000001", "more than 18 decimal places"),
        ("1e-19", "more than 18 decimal places"),
        (str(MAX_INTEGER + 1), "too large for a signed 64-bit integer"),
        ("1e19", "too large"),
        ("1e999", "too large"),
        ("1e9999", "not a decimal number"),
        ("1" * 10_000, "10000 characters"),
        ("0." + "1" * 10_000, "10002 characters"),
    ],
)
def test_a_quantity_that_is_not_a_positive_number_is_refused(text, problem):
    with pytest.raises(InvalidCommandError, match=re.escape(problem)) as caught:
        command_from_json(new_with_quantity(text))
    assert caught.value.field in {"quantity", None}
    if caught.value.field:
        assert 'expected a decimal number above zero, such as "5"' in str(caught.value)


@pytest.mark.parametrize(
    ("text", "field", "message"),
    [
        ("", None, "truncated"),
        ("{", None, "truncated"),
        (json.dumps(NEW)[:-1], None, "truncated"),
        ("[]", None, "expected a JSON object, got array"),
        ("null", None, "expected a JSON object, got null"),
        ("17", None, "expected a JSON object, got int"),
        ('{"op":"tick"} {"op":"tick"}', None, "trailing characters"),
        ('{"op":"tick"}\x00', None, "trailing characters"),
        ("{'op':'tick'}", None, "not valid JSON"),
        ('{"op":"tick",}', None, "not valid JSON"),
        ('{"symbol":"ACME"}', "op", "op: missing; expected one of new, cancel"),
        ('{"op":"nwe"}', "op", "op: .*'nwe'.*; expected one of new, cancel"),
        ('{"op":7}', "op", "op: not a string"),
        (new_with(symbol=...), "symbol", "symbol: missing; expected a string of 1 to 24"),
        (new_with(symbol=5), "symbol", "symbol: got int; expected a string"),
        (new_with(symbol=""), "symbol", "symbol: '' is not a valid symbol"),
        (new_with(symbol="A" * 25), "symbol", "is not a valid symbol"),
        (new_with(symbol="AC\u0000ME"), "symbol", "is not a valid symbol"),
        (new_with(symbol="A" * 5000), "symbol", r"\(5000 characters\) is not a valid symbol"),
        (new_with(account="al ice"), "account", "account: 'al ice' is not a valid identifier"),
        (new_with(client_order_id=...), "client_order_id", "client_order_id: missing"),
        (new_with(client_order_id="a" * 65), "client_order_id", "is not a valid identifier"),
        (new_with(client_order_id="\u0661"), "client_order_id", "is not a valid identifier"),
        (new_with(side="by"), "side", "side: unknown value 'by'; expected buy or sell; did you mean buy?"),
        (new_with(side=7), "side", "side: got int; expected buy or sell"),
        (new_with(side="up"), "side", "side: unknown value 'up'"),
        (
            new_with(order_type="limt"),
            "order_type",
            "order_type: unknown value 'limt'; expected limit, market, stop or stop_limit; did you mean limit?",
        ),
        (new_with(order_type=7), "order_type", "order_type: got int; expected limit, market, stop or stop_limit"),
        (new_with(time_in_force="gdt"), "time_in_force", "expected gtc, ioc, fok, day or gtd; did you mean gtd?"),
        (
            new_with(self_trade_prevention="cancel_old"),
            "self_trade_prevention",
            (
                "expected none, cancel_newest, cancel_oldest, cancel_both or decrement_and_cancel; "
                "did you mean cancel_oldest?"
            ),
        ),
        (new_with(self_trade_prevention=True), "self_trade_prevention", "got bool; expected none, cancel_newest"),
        (
            new_with(stop_price="0"),
            "stop_price",
            'stop_price: "0" is not above zero; expected a decimal number above zero, such as "99.50"',
        ),
        (new_with(stop_price="x"), "stop_price", "stop_price: .* is not a decimal number"),
        (new_with(display_quantity=0), "display_quantity", "display_quantity: 0 is not above zero"),
        (new_with(expire_time="soon"), "expire_time", "expire_time: 'soon' is not a time; .*nanosec"),
        (new_with(expire_time=-1), "expire_time", "expire_time: -1 is out of range"),
        (new_with(expire_time=2**63), "expire_time", "out of range"),
        (new_with(quantity=...), "quantity", "quantity: missing; expected a decimal number above zero"),
        (new_with(spend="1"), "spend", "both are given; give one of them"),
        ('{"op":"set_fees","symbol":"A","taker_fee":-1}', "taker_fee", "-1 is below zero; expected percent as a"),
        (
            '{"op":"set_fees","symbol":"A","maker_fee":"x"}',
            "maker_fee",
            "expected percent as a decimal number, such as",
        ),
        (
            '{"op":"deposit","account":"a","asset":"USD","amount":"0","reference":"r"}',
            "amount",
            'amount: "0" is not above zero; expected a decimal number above zero, such as "100.00"',
        ),
        ('{"op":"deposit","asset":"USD","amount":"1","reference":"r"}', "account", "account: missing"),
        ('{"op":"cancel_after","timeout_s":86401}', "timeout_s", "expected an integer from 0 to 86400, in seconds"),
        (new_with(stop_prize="1"), "stop_prize", "did you mean stop_price?"),
        (new_with(min_quantity="1"), "min_quantity", "'min_quantity': unknown field; did you mean quantity?"),
        (
            '{"op":"add_node","signing_key":"k"}',
            "signing_key",
            "unknown field; known fields: op, node_id, peer_address",
        ),
        (new_with(pirce="1"), "pirce", "'pirce': unknown field; did you mean price?"),
        (new_with(op="x\x1b[31m\n"), "op", r"op: invalid value 'x\\x1b\[31m\\n'; expected one of new, cancel"),
        (new_with(op="ne\aw"), "op", r"op: invalid value 'ne\\x07w'; expected one of new, cancel"),
        (new_with(side="b\0uy"), "side", r"side: unknown value 'b\\x00uy'; expected buy or sell"),
        (new_with(op=5), "op", "op: not a string; expected one of new, cancel"),
        (new_with(zzzzzz="1"), "zzzzzz", "unknown field; known fields: op, symbol"),
        (new_with(post_only=1), "post_only", "post_only: got int; expected true or false"),
        (new_with(post_only="true"), "post_only", "post_only: got str"),
        (json.dumps(NEW_KEY | {"key_id": "A"}), "key_id", "key_id: 'A' is not valid; expected a string of 8 to 32 of"),
        (
            json.dumps(NEW_KEY | {"name": "the desk"}),
            "name",
            "name: 'the desk' is not valid; expected a string of 1 to 64",
        ),
        (json.dumps(NEW_KEY | {"role": "root"}), "role", "unknown value 'root'; expected read, trade, money or admin"),
        (
            '{"op":"add_node","node_id":"n4","peer_address":"n4","api_address":"n4:8101"}',
            "peer_address",
            "peer_address: 'n4' is not valid; expected HOST:PORT with a port from 1 to 65535, such as",
        ),
        *(
            (
                f'{{"op":"add_node","node_id":"n4","peer_address":"n4:7101","api_address":"{host}:{port}"}}',
                "api_address",
                f":{port}' is not valid; expected HOST:PORT with a port from 1 to 65535",
            )
            for host, port in (("n4", 0), ("n4", 65_536), ("[::1]", 99_999))
        ),
        ('{"op":"remove_node","node_id":"N4"}', "node_id", "node_id: 'N4' is not valid; expected a string of 1 to 32"),
        ('{"op":"raise_level","level":0}', "level", "level: 0 is out of range; expected an integer from 1 to"),
        (json.dumps(NEW_KEY | {"public_key": "A" * 44}), "public_key", "is not valid; expected 43 characters"),
        (json.dumps(NEW_KEY | {"accounts": "alice"}), "accounts", "accounts: got str; expected an array of at most 8"),
        (
            json.dumps(NEW_KEY | {"accounts": ["al ice"]}),
            "accounts",
            "'al ice' is not a valid identifier; expected an array",
        ),
        (json.dumps(NEW_KEY | {"accounts": ["*", "a"]}), "accounts", "'\\*' is not a valid identifier"),
        (json.dumps(NEW_KEY | {"accounts": ["a", "b", "a"]}), "accounts", "'a' is given more than once"),
        (
            json.dumps(NEW_KEY | {"accounts": list("abcdefghi")}),
            "accounts",
            "9 accounts are given; expected an array of at",
        ),
        (new_with(not_after=1.5), "not_after", "not_after: got float; expected an integer from 0"),
        (new_with(not_after=-1), "not_after", "not_after: -1 is out of range"),
        (new_with(not_after=2**63), "not_after", "is out of range"),
        (new_with(not_after=10**400), "not_after", "out of range"),
        ('{"op":"replace","order_id":1,"side":"buy"}', "side", "'side': unknown field; known fields: op, account"),
        ('{"op":"tick","x":"y"}', "x", "'x': unknown field; known fields: op, not_after, valid_for_s$"),
        ('{"op":"cancel","account":"a"}', "client_order_id", "neither is given; give exactly one"),
        ('{"op":"cancel","order_id":1,"client_order_id":"a"}', "client_order_id", "both are given"),
        ('{"op":"cancel","order_id":0}', "order_id", "order_id: 0 is out of range"),
        ('{"op":"cancel","order_id":"1"}', "order_id", "order_id: got str"),
        ('{"op":"cancel","order_id":true}', "order_id", "order_id: got bool"),
        (
            '{"op":"replace","order_id":1,"quantity":-1}',
            "quantity",
            'quantity: -1 is below zero; expected a decimal number of zero or more, such as "5"',
        ),
        ('{"op":"replace","order_id":1,"display_quantity":-1}', "display_quantity", "-1 is below zero"),
        ('{"op":"replace","order_id":1,"stop_price":0}', "stop_price", "0 is not above zero"),
        ('{"op":"replace","order_id":1,"expire_time":1.5}', "expire_time", "got float"),
        ('{"op":"replace","order_id":1,"self_trade_prevention":"none"}', "self_trade_prevention", "unknown field"),
        (
            '{"op":"add_instrument","symbol":"A","price_decimals":19,"quantity_decimals":0}',
            "price_decimals",
            "price_decimals: 19 is out of range; expected an integer from 0 to 18",
        ),
        ('{"op":"add_instrument","symbol":"A","price_decimals":2}', "quantity_decimals", "missing"),
        (
            '{"op":"add_instrument","symbol":"A","price_decimals":2,"quantity_decimals":0,"price_band":"0"}',
            "price_band",
            'not above zero; expected percent as a decimal number above zero, such as "5"',
        ),
        (
            '{"op":"add_instrument","symbol":"A","price_decimals":2,"quantity_decimals":0,"max_open_orders":0}',
            "max_open_orders",
            "max_open_orders: 0 is out of range; expected an integer from 1",
        ),
        (
            '{"op":"add_instrument","symbol":"A","price_decimals":2,"quantity_decimals":0,"max_open_orders":"9"}',
            "max_open_orders",
            "max_open_orders: got str",
        ),
        (
            '{"op":"set_status","symbol":"A","status":"open"}',
            "status",
            "status: unknown value 'open'; expected trading, halted, closed, auction or ended",
        ),
        (
            '{"op":"set_status","symbol":"A","status":1}',
            "status",
            "got int; expected trading, halted, closed, auction or ended",
        ),
        (
            '{"op":"set_status","symbol":"A"}',
            "status",
            "status: missing; expected trading, halted, closed, auction or ended",
        ),
        (
            '{"op":"uncross","symbol":"A","status":"halted"}',
            "status",
            "status: unknown value 'halted'; expected trading, closed or auction$",
        ),
        ('{"op":"uncross","symbol":"A","status":1}', "status", "status: got int; expected trading, closed or auction$"),
        ('{"op":"uncross"}', "symbol", "symbol: missing"),
        (
            '{"op":"uncros","symbol":"A"}',
            "op",
            "op: .*expected one of new, cancel, .*, waive_references$",
        ),
        ('{"op":"new","symbol":"A","quantity":' + "[" * 16_000, None, "nested too deeply|not valid JSON"),
        ("[" * 10_000_000, None, "at most 32768 bytes"),
    ],
)
def test_an_error_names_the_field_the_problem_and_what_is_expected(text, field, message):
    with pytest.raises(InvalidCommandError, match=message) as caught:
        command_from_json(text)
    assert caught.value.field == field or "unknown field" in str(caught.value)
    assert len(str(caught.value)) < 600


@pytest.mark.parametrize(
    ("fields", "time_in_force"),
    [
        ({"order_type": "limit"}, TimeInForce.GTC),
        ({"order_type": "market"}, TimeInForce.IOC),
        ({"order_type": "stop"}, TimeInForce.GTC),
        ({"order_type": "stop_limit"}, TimeInForce.GTC),
        ({"order_type": "limit", "expire_time": 1}, TimeInForce.GTD),
        ({"order_type": "stop", "expire_time": 0}, TimeInForce.GTD),
        ({"order_type": "market", "expire_time": 1}, TimeInForce.GTD),
        ({"order_type": "limit", "expire_time": None}, TimeInForce.GTC),
        ({"order_type": "limit", "expire_time": 1, "time_in_force": "ioc"}, TimeInForce.IOC),
    ],
)
def test_the_default_time_in_force_depends_on_order_type_and_expire_time(fields, time_in_force):
    assert command_from_json(new_with(**{"time_in_force": ..., **fields})).time_in_force is time_in_force


def test_uncross_accepts_only_a_status_that_may_follow_an_auction():
    assert command_from_json('{"symbol":"A","status":"closed"}', "uncross") == Uncross("A", TradingStatus.CLOSED)
    for status in ("ended", 7):
        with pytest.raises(InvalidCommandError, match=r"expected trading, closed or auction$"):
            command_from_json(json.dumps({"symbol": "A", "status": status}), "uncross")


def test_bytes_that_are_not_utf_8_are_refused():
    with pytest.raises(InvalidCommandError, match="UTF-8"):
        command_from_json(b'{"op":"set_status","symbol":"\xff","status":"halted"}')
    with pytest.raises(InvalidCommandError, match="Unicode"):
        command_from_json('{"op":"\ud800"}')
    with pytest.raises(InvalidCommandError, match="Unicode"):
        fields_from_json('{"op":"\ud800"}')


def test_a_number_whose_bytes_are_not_utf_8_is_refused():
    broken = new_with_quantity('"QUANTITY"').encode().replace(b"QUANTITY", b"5\xff")
    with pytest.raises(InvalidCommandError, match=r"quantity: .* is not a decimal number"):
        command_from_json(broken)


def test_a_missing_client_order_id_is_generated_by_the_callback():
    text = new_with(client_order_id=...)
    assert command_from_json(text, generate_client_order_id=lambda: "made-1").client_order_id == "made-1"
    assert command_from_json(json.dumps(NEW), generate_client_order_id=lambda: "made-1").client_order_id == "a1"


def test_op_can_be_passed_as_an_argument_instead_of_in_the_json():
    without_op = {name: value for name, value in NEW.items() if name != "op"}
    assert command_from_json(json.dumps(without_op), "new") == NEW_ORDER
    assert command_from_json(json.dumps(NEW), "new") == NEW_ORDER
    with pytest.raises(InvalidCommandError, match="op: must be cancel here; correct it or leave it out"):
        command_from_json(json.dumps(NEW), "cancel")
    with pytest.raises(InvalidCommandError, match=r"op: unknown operation 'cancle'.*did you mean cancel\?"):
        command_from_json("{}", "cancle")


@pytest.mark.parametrize(
    ("value", "number"),
    [
        ("0.1", Number(1, 1)),
        (5, Number(5, 0)),
        (0.1, Number(1, 1)),
        (Decimal("100.250"), Number(100250, 3)),
        (msgspec.Raw(b"9007199254740993.5"), Number(90071992547409935, 1)),
    ],
)
def test_a_quantity_can_be_a_python_str_int_float_or_decimal(value, number):
    assert command_from_fields("new", NEW | {"op": "new", "quantity": value}).quantity == number


@pytest.mark.parametrize("value", [float("nan"), float("inf"), b"5", [5], {"a": 5}, object(), 2**70, -1, "\ud800"])
def test_python_values_that_are_not_valid_amounts_are_refused(value):
    with pytest.raises(InvalidCommandError):
        command_from_fields("new", NEW | {"quantity": value})
    with pytest.raises(InvalidCommandError):
        command_from_fields("replace", {"order_id": 1, "price": value})


def test_the_size_of_a_command_is_limited():
    with pytest.raises(InvalidCommandError, match="at most 32768 bytes"):
        command_from_json(b'{"op":"tick"' + b" " * MAX_COMMAND_JSON_BYTES + b"}")


def test_an_instrument_spec_is_parsed_into_an_add_instrument_command():
    assert parse_instrument_spec("ACME,price_decimals=2,quantity_decimals=0,tick_size=0.05,lot_size=100") == (
        AddInstrument("ACME", 2, 0, Number(5, 2), Number(100, 0))
    )
    assert parse_instrument_spec("X, price_decimals=4, quantity_decimals=1").tick_size == Number(1, 4)
    assert parse_instrument_spec("X,price_decimals=00000000000000000000004,quantity_decimals=0").price_decimals == 4


def test_an_instrument_spec_can_set_every_limit():
    spec = parse_instrument_spec(
        "ACME,price_decimals=2,quantity_decimals=0,min_quantity=2,max_quantity=1000,min_notional=50,price_band=5,"
        "market_protection=2.5,max_open_orders=200,self_trade_prevention=cancel_both"
    )
    assert spec == AddInstrument(
        "ACME", 2, 0, Number(1, 2), Number(1, 0), None, Number(2, 0), Number(1000, 0), Number(50, 0), Number(5, 0),
        Number(25, 1), 200, SelfTradePrevention.CANCEL_BOTH,
    )  # fmt: skip


@pytest.mark.parametrize(
    ("spec", "message"),
    [
        ("", "missing"),
        ("ACME", "price_decimals: missing"),
        ("ACME,price_decimals", "must be name=value"),
        ("ACME,price_decimals=", "must be name=value"),
        ("ACME,price_decimals=1,price_decimals=1", "given more than once"),
        ("ACME,symbol=B", "given more than once"),
        ("ACME,price_decimal=1", "did you mean price_decimals?"),
        ("ACME,price_decimals=two,quantity_decimals=0", "price_decimals: got str; expected an integer from 0 to 18"),
        ("ACME,price_decimals=2,quantity_decimals=0,tick_size=-1", "tick_size: -1 is not above zero|not above zero"),
        ("AC ME,price_decimals=2,quantity_decimals=0", "symbol: 'AC ME' is not a valid symbol"),
        ("ACME,price_decimals=" + "9" * 9000 + ",quantity_decimals=0", "out of range"),
        ("ACME,price_decimals=2,quantity_decimals=0,max_open_orders=0", "max_open_orders: 0 is out of range"),
        ("ACME,price_decimals=2,quantity_decimals=0,max_open_orders=many", "max_open_orders: got str"),
        ("ACME,price_decimals=2,quantity_decimals=0,price_band=5%", "price_band: .*5%.* is not a decimal number"),
        ("ACME,price_decimals=2,quantity_decimals=0,price_bnad=5", "did you mean price_band?"),
        ("ACME,price_decimals=2,quantity_decimals=0,self_trade_prevention=all", "expected none, cancel_newest"),
    ],
)
def test_an_invalid_instrument_spec_is_refused_with_the_reason(spec, message):
    with pytest.raises(InvalidCommandError, match=message):
        parse_instrument_spec(spec)


@given(st.text(max_size=60) | st.binary(max_size=60))
def test_random_text_either_parses_or_raises_invalid_command_error(data):
    # Any other exception fails the test.
    with suppress(InvalidCommandError):
        assert not isinstance(command_from_json(data), Malformed)


FIELD_NAMES = sorted({name for form in (NewOrder, ReplaceOrder, AddInstrument, CreateKey) for name in form._fields})


@given(
    st.dictionaries(
        st.sampled_from([*FIELD_NAMES, "op", "zzz"]), st.none() | st.booleans() | st.integers() | st.text(max_size=8)
    )
)
def test_random_fields_either_parse_or_raise_invalid_command_error(fields):
    for op in OPERATIONS:
        with suppress(InvalidCommandError):
            command = command_from_json(json.dumps(fields), op)
            assert command_from_json(dumps(command_to_json(command))) == command


# --- Commands out ----------------------------------------------------------------------------------------------------


@pytest.mark.wide
@given(commands)
def test_a_command_survives_a_json_round_trip(command):
    command = command._replace(**dict.fromkeys(FIELDS_SET_BY_NODES.get(type(command), ())))
    if isinstance(command, AddNode):  # The log takes ports that JSON refuses.
        assume(all(map(REACHABLE_ADDRESS_PATTERN.fullmatch, (command.peer_address, command.api_address))))
    text = dumps(command_to_json(command))
    assert command_from_json(text) == command
    assert command_from_json(json.dumps(json.loads(text))) == command


def test_a_command_is_serialized_with_the_documented_field_names():
    assert command_to_json(NEW_ORDER) == NEW
    stop = NEW_ORDER._replace(
        order_type=OrderType.STOP_LIMIT,
        time_in_force=TimeInForce.GTD,
        stop_price=Number(9950, 2),
        display_quantity=Number(2, 0),
        expire_time=17,
        self_trade_prevention=SelfTradePrevention.NONE,
    )
    assert command_to_json(stop) == NEW | {
        "order_type": "stop_limit",
        "time_in_force": "gtd",
        "stop_price": "99.50",
        "display_quantity": "2",
        "expire_time": 17,
        "self_trade_prevention": "none",
    }
    assert command_to_json(Uncross("ACME", TradingStatus.CLOSED)) == {
        "op": "uncross",
        "symbol": "ACME",
        "status": "closed",
    }


@given(st.integers(0, MAX_INTEGER), st.integers(0, 36))
def test_a_decimal_text_has_exactly_the_decimals_asked_for(units, decimals):
    text = decimal_text(units, decimals)
    assert Decimal(text) == Decimal(units).scaleb(-decimals)
    assert len(text.partition(".")[2]) == decimals


# --- Events and reports ----------------------------------------------------------------------------------------------

INSTRUMENTS = {"ACME": Instrument("ACME", 2, 1, 5, 10)}
ORDER = OrderState(
    1, "a1", "alice", "ACME", Side.BUY, OrderType.LIMIT, TimeInForce.GTC, False, 10025, 50, 20, 30, 200500,
    OrderStatus.OPEN,
)  # fmt: skip
ORDER_JSON = {
    "order_id": 1,
    "client_order_id": "a1",
    "account": "alice",
    "symbol": "ACME",
    "side": "buy",
    "order_type": "limit",
    "time_in_force": "gtc",
    "price": "100.25",
    "quantity": "5.0",
    "filled_quantity": "2.0",
    "leaves_quantity": "3.0",
    "notional": "200.500",
    "average_price": "100.25",
    "status": "open",
}
TRADE = Trade(
    EventKind.TRADE, "ACME", 7, 12, 99, 3, 10025, 20, 1, "b1", "bob", 2, "a1", "alice", Side.BUY
)  # fmt: skip
TRADE_JSON = {
    "event": "trade",
    "symbol": "ACME",
    "sequence": 7,
    "log_index": 12,
    "timestamp": 99,
    "trade_id": 3,
    "price": "100.25",
    "quantity": "2.0",
    "maker_order_id": 1,
    "maker_client_order_id": "b1",
    "maker_account": "bob",
    "taker_order_id": 2,
    "taker_client_order_id": "a1",
    "taker_account": "alice",
    "taker_side": "buy",
}
STOP_LIMIT = replace(
    ORDER,
    order_type=OrderType.STOP_LIMIT,
    time_in_force=TimeInForce.GTD,
    status=OrderStatus.UNTRIGGERED,
    stop_price=9950,
    display_quantity=20,
    visible_quantity=0,
    expire_time=17,
    self_trade_prevention=SelfTradePrevention.CANCEL_OLDEST,
)
STOP_LIMIT_JSON = ORDER_JSON | {
    "order_type": "stop_limit",
    "time_in_force": "gtd",
    "status": "untriggered",
    "stop_price": "99.50",
    "display_quantity": "2.0",
    "visible_quantity": "0.0",
    "expire_time": 17,
    "self_trade_prevention": "cancel_oldest",
}
ACCEPTED = OrderEvent(EventKind.ORDER_ACCEPTED, "ACME", 6, 12, 99, ORDER)
INDICATION = AuctionEvent(EventKind.INDICATIVE_CHANGED, "ACME", 6, 12, 99, 10025, 50, 15, Side.SELL)
PLACE_JSON = {"symbol": "ACME", "sequence": 6, "log_index": 12, "timestamp": 99}


def test_an_order_is_serialized_to_the_expected_json():
    assert order_to_json(ORDER, INSTRUMENTS) == ORDER_JSON
    market = replace(ORDER, price=None, order_type=OrderType.MARKET, time_in_force=TimeInForce.IOC, post_only=True)
    market_json = order_to_json(market, INSTRUMENTS)
    assert "price" not in market_json
    assert market_json["order_type"] == "market"
    assert market_json["post_only"] is True
    assert order_to_json(STOP_LIMIT, INSTRUMENTS) == STOP_LIMIT_JSON


def test_visible_quantity_is_included_only_for_iceberg_orders():
    assert "visible_quantity" not in order_to_json(replace(ORDER, visible_quantity=30), INSTRUMENTS)
    iceberg = order_to_json(replace(ORDER, display_quantity=20, visible_quantity=10), INSTRUMENTS)
    assert (iceberg["display_quantity"], iceberg["visible_quantity"]) == ("2.0", "1.0")


def test_the_json_of_an_order_includes_every_field():
    set_by_engine = {"list_id": 1, "client_list_id": "l", "list_type": ListType.OCO, "trailing_since": 0}
    told = order_to_json(replace(STOP_LIMIT, post_only=True, **set_by_engine, **a_whole_tail()), INSTRUMENTS)
    assert set(told) - {"average_price"} == set(OrderState.__struct_fields__)


@pytest.mark.parametrize(
    ("notional", "filled", "average"),
    [(20050, 2, "100.25"), (20051, 2, "100.255"), (30100, 3, "100.333333"), (30200, 3, "100.666667"), (0, 0, None)],
)
def test_an_average_price_has_up_to_four_more_decimals_than_a_price(notional, filled, average):
    told = order_to_json(replace(ORDER, notional=notional, filled_quantity=filled), INSTRUMENTS)
    assert told.get("average_price") == average


@pytest.mark.parametrize(
    ("event", "expected"),
    [
        (TRADE, TRADE_JSON),
        (ACCEPTED, {"event": "order_accepted", **PLACE_JSON, **ORDER_JSON}),
        (
            replace(ACCEPTED, kind=EventKind.ORDER_CANCELED, reason=Reason.NO_LIQUIDITY),
            {"event": "order_canceled", **PLACE_JSON, **ORDER_JSON, "reason": "no_liquidity"},
        ),
        (replace(TRADE, auction=True), TRADE_JSON | {"auction": True}),
        (
            replace(ACCEPTED, kind=EventKind.ORDER_TRIGGERED, order=replace(STOP_LIMIT, status=OrderStatus.OPEN)),
            {"event": "order_triggered", **PLACE_JSON, **STOP_LIMIT_JSON, "status": "open"},
        ),
        (
            replace(ACCEPTED, kind=EventKind.ORDER_RESTATED, reason=Reason.ICEBERG_REFRESH),
            {"event": "order_restated", **PLACE_JSON, **ORDER_JSON, "reason": "iceberg_refresh"},
        ),
        (
            replace(
                ACCEPTED,
                kind=EventKind.ORDER_CANCELED, reason=Reason.SELF_TRADE, prevented_by_order_id=9,
                order=replace(ORDER, status=OrderStatus.CANCELED),
            ),
            {
                "event": "order_canceled",
                **PLACE_JSON,
                **ORDER_JSON,
                "status": "canceled",
                "reason": "self_trade",
                "prevented_by_order_id": 9,
            },
        ),
        (
            replace(
                ACCEPTED,
                kind=EventKind.ORDER_CANCELED, reason=Reason.EXPIRED, order=replace(ORDER, status=OrderStatus.EXPIRED)
            ),
            {"event": "order_canceled", **PLACE_JSON, **ORDER_JSON, "status": "expired", "reason": "expired"},
        ),
        (
            INDICATION,
            {
                "event": "indicative_changed",
                **PLACE_JSON,
                "price": "100.25",
                "quantity": "5.0",
                "imbalance_quantity": "1.5",
                "imbalance_side": "sell",
            },
        ),
        (
            replace(
                INDICATION,
                kind=EventKind.AUCTION_UNCROSSED, price=None, quantity=0, imbalance_quantity=0, imbalance_side=None
            ),
            {"event": "auction_uncrossed", **PLACE_JSON, "quantity": "0.0", "imbalance_quantity": "0.0"},
        ),
        (
            InstrumentEvent(
                EventKind.STATUS_CHANGED, "ACME", 6, 12, 99, INSTRUMENTS["ACME"], TradingStatus.AUCTION,
                Reason.VOLATILITY,
            ),
            {
                "event": "status_changed",
                **PLACE_JSON,
                "price_decimals": 2,
                "quantity_decimals": 1,
                "tick_size": "0.05",
                "lot_size": "1.0",
                "status": "auction",
                "reason": "volatility",
            },
        ),
        (
            Rejection(
                EventKind.STATUS_REJECTED, "ACME", 6, 12, 99, Uncross("ACME", TradingStatus.CLOSED, 5),
                Reason.NOT_IN_AUCTION,
            ),
            {
                "event": "status_rejected",
                **PLACE_JSON,
                "requested_status": "closed",
                "status": "rejected",
                "reason": "not_in_auction",
            },
        ),
        (
            replace(ACCEPTED, sequence=None, duplicate=True),
            {
                "event": "order_accepted",
                "symbol": "ACME",
                "log_index": 12,
                "timestamp": 99,
                **ORDER_JSON,
                "duplicate": True,
            },
        ),
        (
            Rejection(
                EventKind.ORDER_REJECTED, "NONE", None, 12, 99, NEW_ORDER._replace(symbol="NONE", not_after=5),
                Reason.UNKNOWN_SYMBOL, "add the instrument first",
            ),
            {
                "event": "order_rejected",
                "symbol": "NONE",
                "log_index": 12,
                "timestamp": 99,
                "account": "alice",
                "client_order_id": "a1",
                "side": "buy",
                "order_type": "limit",
                "time_in_force": "gtc",
                "price": "100.25",
                "quantity": "5",
                "status": "rejected",
                "reason": "unknown_symbol",
                "detail": "add the instrument first",
            },
        ),
        (
            Rejection(
                EventKind.REPLACE_REJECTED, "ACME", 6, 12, 99,
                ReplaceOrder("alice", 1, None, Number(100251, 3), None), Reason.PRICE_TOO_PRECISE, None, ORDER,
            ),
            {
                "event": "replace_rejected",
                **PLACE_JSON,
                "account": "alice",
                "order_id": 1,
                "price": "100.251",
                "status": "rejected",
                "reason": "price_too_precise",
                "order": ORDER_JSON,
            },
        ),
        (
            Rejection(
                EventKind.STATUS_REJECTED, "NONE", None, 12, 99, SetStatus("NONE", TradingStatus.HALTED),
                Reason.UNKNOWN_SYMBOL,
            ),
            {
                "event": "status_rejected",
                "symbol": "NONE",
                "log_index": 12,
                "timestamp": 99,
                "requested_status": "halted",
                "status": "rejected",
                "reason": "unknown_symbol",
            },
        ),
        (
            Rejection(
                EventKind.COMMAND_REJECTED, None, None, 12, 99, Malformed("unknown version"), Reason.MALFORMED,
                "unknown version",
            ),
            {
                "event": "command_rejected",
                "log_index": 12,
                "timestamp": 99,
                "status": "rejected",
                "reason": "malformed",
                "detail": "unknown version",
            },
        ),
        (
            Rejection(
                EventKind.ORDER_REJECTED, "ACME", None, 12, 99, NEW_ORDER._replace(price=None),
                Reason.INVALID_ORDER, "a limit order needs a price", duplicate=True,
            ),
            {
                "event": "order_rejected",
                "symbol": "ACME",
                "log_index": 12,
                "timestamp": 99,
                "account": "alice",
                "client_order_id": "a1",
                "side": "buy",
                "order_type": "limit",
                "time_in_force": "gtc",
                "quantity": "5",
                "status": "rejected",
                "reason": "invalid_order",
                "detail": "a limit order needs a price",
                "duplicate": True,
            },
        ),
        (
            MassCanceled(EventKind.MASS_CANCELED, 12, 99, "alice", "ACME", Side.SELL, 3),
            {
                "event": "mass_canceled",
                "log_index": 12,
                "timestamp": 99,
                "account": "alice",
                "symbol": "ACME",
                "side": "sell",
                "canceled_count": 3,
            },
        ),
        (
            InstrumentEvent(EventKind.INSTRUMENT_ADDED, "ACME", 6, 12, 99, INSTRUMENTS["ACME"], TradingStatus.TRADING),
            {
                "event": "instrument_added",
                **PLACE_JSON,
                "price_decimals": 2,
                "quantity_decimals": 1,
                "tick_size": "0.05",
                "lot_size": "1.0",
                "status": "trading",
            },
        ),
        (Ticked(EventKind.TICKED, 12, 99), {"event": "ticked", "log_index": 12, "timestamp": 99}),
        (
            KeyEvent(
                EventKind.KEY_REVOKED, 12, 99, KeyRecord("key00001", "desk", Role.READ, ("a", "b"), PUBLIC_KEY, 90, 99)
            ),
            {
                "event": "key_revoked",
                "log_index": 12,
                "timestamp": 99,
                "key_id": "key00001",
                "name": "desk",
                "role": "read",
                "accounts": ["a", "b"],
                "public_key": PUBLIC_KEY,
                "created_at": 90,
                "revoked_at": 99,
            },
        ),
        (
            LevelEvent(EventKind.LEVEL_RAISED, 12, 99, 2),
            {"event": "level_raised", "log_index": 12, "timestamp": 99, "level": 2},
        ),
        (
            NodeEvent(EventKind.NODE_ADDED, 12, 99, NodeRecord("n4", "n4:7101", "n4:8101", False, 12)),
            {
                "event": "node_added",
                "log_index": 12,
                "timestamp": 99,
                "node_id": "n4",
                "peer_address": "n4:7101",
                "api_address": "n4:8101",
                "added_at": 12,
            },
        ),
        (
            AssetEvent(EventKind.ASSET_ADDED, 12, 99, AssetRecord("USD", 4)),
            {"event": "asset_added", "log_index": 12, "timestamp": 99, "asset": "USD", "decimals": 4},
        ),
        (
            TransferEvent(
                EventKind.TRANSFERRED, 12, 99, TransferType.TRANSFER, "alice", "USD", Number(500, 2), 't"1', "bob", True
            ),
            {
                "event": "transferred",
                "log_index": 12,
                "timestamp": 99,
                "op": "transfer",
                "account": "alice",
                "asset": "USD",
                "amount": "5.00",
                "reference": 't"1',
                "to_account": "bob",
                "duplicate": True,
            },
        ),
        (
            FeesEvent(EventKind.FEES_CHANGED, "ACME", 6, 12, 99, -500, 1000, "alice"),
            {
                "event": "fees_changed",
                **PLACE_JSON,
                "maker_fee": "-0.0500",
                "taker_fee": "0.1000",
                "account": "alice",
            },
        ),
        (
            AccountEvent(EventKind.ACCOUNT_CHANGED, 12, 99, AccountRecord("alice"), "USD", Number(50000, 2)),
            {
                "event": "account_changed",
                "log_index": 12,
                "timestamp": 99,
                "account": "alice",
                "status": "active",
                "asset": "USD",
                "credit_limit": "500.00",
            },
        ),
        (
            replace(TRADE, maker_fee=Number(-5, 2), taker_fee=Number(0, 2)),
            {**TRADE_JSON, "maker_fee": "-0.05", "taker_fee": "0.00"},
        ),
        (
            Rejection(
                EventKind.ORDER_REJECTED, "ACME", 6, 12, 99,
                NEW_ORDER._replace(price=None, quantity=Number(0, 0), spend=Number(350, 0)),
                Reason.INSUFFICIENT_FUNDS,
            ),
            {
                "event": "order_rejected",
                **PLACE_JSON,
                "account": "alice",
                "client_order_id": "a1",
                "side": "buy",
                "order_type": "limit",
                "time_in_force": "gtc",
                "spend": "350",
                "status": "rejected",
                "reason": "insufficient_funds",
            },
        ),
        (
            Rejection(
                EventKind.ACCOUNT_REJECTED, None, None, 12, 99, SetCredit("alice", "USD", Number(0, 0)),
                Reason.CREDIT_IN_USE, "at least 5.00 is in use",
            ),
            {
                "event": "account_rejected",
                "log_index": 12,
                "timestamp": 99,
                "account": "alice",
                "asset": "USD",
                "credit_limit": "0",
                "status": "rejected",
                "reason": "credit_in_use",
                "detail": "at least 5.00 is in use",
            },
        ),
        (
            Rejection(
                EventKind.KEY_REJECTED, None, None, 12, 99,
                CreateKey("key00001", "desk", Role.TRADE, (), PUBLIC_KEY, 100), Reason.INVALID_KEY, "no account",
            ),
            {
                "event": "key_rejected",
                "log_index": 12,
                "timestamp": 99,
                "key_id": "key00001",
                "name": "desk",
                "role": "trade",
                "accounts": [],
                "public_key": PUBLIC_KEY,
                "status": "rejected",
                "reason": "invalid_key",
                "detail": "no account",
            },
        ),
    ],
    ids=lambda value: type(value).__name__,
)  # fmt: skip
def test_each_kind_of_event_is_serialized_to_the_expected_json(event, expected):
    assert event_to_json(event, INSTRUMENTS) == expected
    assert json.loads(dumps(event_to_json(event, INSTRUMENTS))) == expected


def test_the_json_of_an_instrument_includes_its_status():
    assert instrument_to_json(INSTRUMENTS["ACME"], TradingStatus.CLOSED)["status"] == "closed"


def test_the_json_of_an_instrument_includes_its_limits():
    limited = Instrument("ACME", 2, 1, 5, 10, 20, 10_000, 50_000, 525, 25, 200, SelfTradePrevention.CANCEL_NEWEST)
    told = instrument_to_json(limited, TradingStatus.TRADING)
    assert told == {
        "symbol": "ACME",
        "price_decimals": 2,
        "quantity_decimals": 1,
        "tick_size": "0.05",
        "lot_size": "1.0",
        "min_quantity": "2.0",
        "max_quantity": "1000.0",
        "min_notional": "50.000",
        "price_band": "5.25",
        "market_protection": "0.25",
        "max_open_orders": 200,
        "self_trade_prevention": "cancel_newest",
        "status": "trading",
    }
    assert set(told) == {*Instrument._fields[:12], "status"}
    del told["status"]
    again = command_from_fields("add_instrument", told)
    assert [number.to_units(decimals) for number, decimals in ((again.min_notional, 3), (again.price_band, 2))] == [
        50_000,
        525,
    ]


def test_the_json_of_an_instrument_includes_its_assets_and_fees():
    limits = (None,) * 6
    backed = Instrument("ACME", 2, 1, 5, 10, *limits, SelfTradePrevention.NONE, "ACME", "USD", -500, 0, "venue", 50_000)
    told = instrument_to_json(backed, TradingStatus.TRADING)
    of_money = [told.get(name) for name in Instrument._fields[12:19]]
    assert of_money == ["ACME", "USD", "-0.0500", "0.0000", "venue", "50.000", None]
    received = backed._replace(fee_asset=FeeAsset.RECEIVED)
    assert instrument_to_json(received, TradingStatus.TRADING)["fee_asset"] == "received"


def test_a_balance_is_serialized_with_its_amounts_as_decimal_strings():
    amounts = (Number(-500, 2), Number(0, 2), Number(100_000, 2), Number(99_500, 2))
    assert record_to_json(BalanceRecord("alice", "USD", *amounts)) == {
        "account": "alice",
        "asset": "USD",
        "balance": "-5.00",
        "held": "0.00",
        "credit_limit": "1000.00",
        "free": "995.00",
    }


def test_the_json_of_a_book_includes_the_status_only_if_it_is_not_trading():
    halted = book_to_json("ACME", 12, [], [], INSTRUMENTS["ACME"], TradingStatus.HALTED)
    assert (halted["status"], "indication" in halted) == ("halted", False)
    outcome = Indication(10025, 5, 25, Side.BUY)
    book = book_to_json("ACME", 12, [(10025, 30)], [(10020, 5)], INSTRUMENTS["ACME"], TradingStatus.AUCTION, outcome)
    assert book == {
        "book": "ACME",
        "log_index": 12,
        "bids": [["100.25", "3.0"]],
        "asks": [["100.20", "0.5"]],
        "status": "auction",
        "indication": {
            "price": "100.25",
            "quantity": "0.5",
            "imbalance_quantity": "2.5",
            "imbalance_side": "buy",
        },
    }
    assert "status" not in book_to_json("ACME", 12, [], [], INSTRUMENTS["ACME"], TradingStatus.TRADING)


def test_a_book_is_serialized_as_one_compact_json_line():
    assert dumps(book_to_json("ACME", 12, [(10025, 30), (10020, 5)], [], INSTRUMENTS["ACME"])) == (
        b'{"book":"ACME","log_index":12,"bids":[["100.25","3.0"],["100.20","0.5"]],"asks":[]}'
    )


def test_the_report_of_an_accepted_order_includes_the_order_and_its_events():
    execution = Execution("n1.1", 5, 12, 99, True, ORDER, (ACCEPTED, TRADE))
    assert report_to_json("n1.1", 5, execution, INSTRUMENTS) == {
        "status": "accepted",
        "origin": "n1.1",
        "origin_sequence": 5,
        "log_index": 12,
        "timestamp": 99,
        "order": ORDER_JSON,
        "events": [{"event": "order_accepted", **PLACE_JSON, **ORDER_JSON}, TRADE_JSON],
    }


def test_each_event_in_a_report_shows_the_order_as_it_was_at_that_event():
    filled = replace(ORDER, filled_quantity=50, leaves_quantity=0, status=OrderStatus.FILLED)
    report = report_to_json("n1.1", 5, Execution("n1.1", 5, 12, 99, True, filled, (ACCEPTED, TRADE)), INSTRUMENTS)
    assert report["order"]["status"] == "filled"
    assert report["events"][0]["status"] == "open"


def test_the_report_of_a_repeated_submission_is_marked_as_a_duplicate():
    execution = Execution("n1.1", 5, 12, 99, True, ORDER, (replace(ACCEPTED, duplicate=True),))
    report = report_to_json("n1.1", 5, execution, INSTRUMENTS)
    assert report["duplicate"] is True
    assert report["status"] == "accepted"


def test_the_report_of_a_rejected_command_gives_the_reason():
    rejection = Rejection(EventKind.ORDER_REJECTED, "ACME", 6, 12, 99, NEW_ORDER, Reason.PRICE_NOT_ON_TICK, "use 0.05")
    report = report_to_json("n1.1", 5, Execution("n1.1", 5, 12, 99, False, None, (rejection,)), INSTRUMENTS)
    assert report["status"] == "rejected"
    assert report["order"] is None
    assert report["reason"] == "price_not_on_tick"
    assert report["detail"] == "use 0.05"
    assert "duplicate" not in report


def test_the_report_of_a_repeated_rejection_is_marked_as_a_duplicate():
    rejection = Rejection(
        EventKind.ORDER_REJECTED, "ACME", None, 12, 99, NEW_ORDER, Reason.INSTRUMENT_HALTED, duplicate=True
    )
    report = report_to_json("n1.1", 5, Execution("n1.1", 5, 12, 99, False, None, (rejection,)), INSTRUMENTS)
    assert (report["status"], report["reason"], report["duplicate"]) == ("rejected", "instrument_halted", True)


def test_a_pending_report_includes_the_url_to_poll():
    assert report_to_json("n1.1", 5, None, INSTRUMENTS) == {
        "status": "pending",
        "origin": "n1.1",
        "origin_sequence": 5,
        "log_index": None,
        "order": None,
        "events": [],
        "next": "/v1/submissions/n1.1/5",
    }


def test_a_zero_quantity_is_valid_in_a_replace_but_not_in_a_new_order():
    replace = command_from_json('{"op":"replace","account":"a","client_order_id":"x","quantity":"0"}')
    assert replace == ReplaceOrder("a", None, "x", None, Number(0, 0))
    with pytest.raises(InvalidCommandError, match="not above zero"):
        command_from_json('{"op":"new","symbol":"A","client_order_id":"x","side":"buy","price":"1","quantity":"0"}')
