"""The stored format: exact bytes in both directions, and a Malformed for every other bytes."""

from enum import Enum
from hashlib import blake2b

import cbor2
import msgspec
import pytest
from hypothesis import example, given
from hypothesis import strategies as st
from librt.strings import BytesWriter
from msgspec.structs import astuple, replace

from raftbook.engine import Capture, Hold, Release, TransferList
from raftbook.errors import SnapshotError
from raftbook.vocabulary import (
    MAX_COMMAND_BYTES,
    ORIGIN_PATTERN,
    RawRun,
    cbor,
    decode_command,
    decode_entry,
    decode_snapshot,
    encode_command,
    encode_entry,
    encode_events,
    encode_snapshot,
    split_entry,
)
from raftbook.vocabulary.codes import NONE
from raftbook.vocabulary.command_bytes import field_counts, first_level
from raftbook.vocabulary.commands import (
    COMMAND_CLASSES,
    AddAsset,
    AddInstrument,
    AddNode,
    AddQuestion,
    CancelAfter,
    CancelAll,
    CancelOrder,
    ClearBook,
    CorrectQuestion,
    CorrectSettlement,
    CorrectTrade,
    CreateKey,
    Deposit,
    Entry,
    Malformed,
    NewList,
    NewOrder,
    PayDividend,
    PromoteNode,
    RaiseLevel,
    RemoveNode,
    ReplaceOrder,
    RevokeKey,
    Run,
    SetAccountLimits,
    SetAccountStatus,
    SetCredit,
    SetFees,
    SetLimits,
    SetSchedule,
    SetStatus,
    Settle,
    SettleQuestion,
    Tick,
    Transfer,
    Uncross,
    Withdraw,
)
from raftbook.vocabulary.event_bytes import (
    encode_plain,
    field_at,
    integer_at,
    order_names,
    text_at,
    without_unset,
    write_array_head,
    write_integer,
    write_text,
)
from raftbook.vocabulary.events import (
    AccountEvent,
    AssetEvent,
    AuctionEvent,
    FeesEvent,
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
from raftbook.vocabulary.fields import (
    HOLIDAYS,
    LAST_DAY,
    LAST_OFFSET_FROM_S,
    MOST_OFFSET_S,
    OFFSETS,
    PHASES,
    Offset,
    Phase,
)
from raftbook.vocabulary.records import AccountRecord, AssetRecord, HoldRecord, Instrument, KeyRecord, Leg, NodeRecord
from raftbook.vocabulary.types import (
    MAX_INTEGER,
    MOST_ACCOUNTS_OF_KEY,
    AccountStatus,
    EventKind,
    FeeAsset,
    Number,
    OrderStatus,
    OrderType,
    Reason,
    Role,
    SelfTradePrevention,
    SelfTrades,
    Side,
    TimeInForce,
    TradingStatus,
    TransferType,
    Weekday,
)
from tests.support.encoded_commands import (
    LATER_FIELDS,
    MALFORMED,
    NEW_KEY,
    NEW_ORDER,
    NEW_ORDER_FIELDS,
    PUBLIC_KEY,
    VALID_FROM_LEVEL_4,
    long_instrument,
    long_new_order,
    mutated,
    with_field,
)
from tests.support.strategies import (
    any_numbers,
    commands,
    decimals,
    identifiers,
    new_keys,
    new_nodes,
    numbers,
    positive_integers,
    raw_runs,
    references,
    sides,
    symbols,
    timestamps,
)

GOLDEN_COMMANDS = [
    (NEW_ORDER, "8c01016441434d4565616c6963656261310101018219272902820500f41903e8"),
    (
        NEW_ORDER._replace(
            side=Side.SELL, order_type=OrderType.MARKET, time_in_force=TimeInForce.FOK, price=None, post_only=True
        ),
        "8c01016441434d4565616c696365626131020203f6820500f51903e8",
    ),
    (CancelOrder("alice", None, "a1"), "86010265616c696365f6626131f6"),
    (CancelOrder("alice", 2**40, None, 7), "86010265616c6963651b0000010000000000f607"),
    (CancelAll("alice"), "86010365616c696365f6f6f6"),
    (CancelAll("alice", "ACME", Side.SELL, 0), "86010365616c6963656441434d450200"),
    (ReplaceOrder("alice", 24, None, Number(10030, 2), None), "88010465616c6963651818f68219272e02f6f6"),
    (AddInstrument("ACME", 2, 0, Number(1, 2), Number(1, 0)), "8801056441434d450200820102820100f6"),
    (SetStatus("ACME", TradingStatus.HALTED), "8501066441434d4502f6"),
    (Tick(MAX_INTEGER), "8301071b7fffffffffffffff"),
    (SetStatus("ACME", TradingStatus.AUCTION), "8501066441434d4504f6"),
    (Uncross("ACME"), "8501086441434d4501f6"),
    (Uncross("ACME", TradingStatus.CLOSED, 5), "8501086441434d450305"),
    (RevokeKey("key00001"), "84010a686b65793030303031f6"),
    (RevokeKey("key00001", 5), "84010a686b6579303030303105"),
    (NEW_KEY, f"880109686b65793030303031646465736b028265616c69636563626f62782b{PUBLIC_KEY.encode().hex()}f6"),
    (
        NEW_KEY._replace(role=Role.ADMIN, accounts=("*",), not_after=5),
        f"880109686b65793030303031646465736b0381612a782b{PUBLIC_KEY.encode().hex()}05",
    ),
    (RaiseLevel(2), "84010b02f6"),
    (
        AddNode("n4", "[::1]:7101", "n4:8101", is_voter=True, not_after=5),
        "88010c626e346a5b3a3a315d3a37313031676e343a38313031f5f605",
    ),
    (
        AddNode("n4", "n4:7101", "n4:8101", invitation="00000000000000aa"),
        f"88010c626e34676e343a37313031676e343a38313031f470{b'00000000000000aa'.hex()}f6",
    ),
    (PromoteNode("n4"), "84010d626e34f6"),
    (RemoveNode("n4", 5), "84010e626e3405"),
    (
        NEW_ORDER._replace(
            order_type=OrderType.STOP_LIMIT,
            time_in_force=TimeInForce.GTD,
            stop_price=Number(10000, 2),
            display_quantity=Number(2, 0),
            expire_time=2**40,
            self_trade_prevention=SelfTradePrevention.DECREMENT_AND_CANCEL,
        ),
        "9001016441434d4565616c6963656261310104058219272902820500f41903e882192710028202001b000001000000000005",
    ),
    (
        NEW_ORDER._replace(
            order_type=OrderType.STOP, time_in_force=TimeInForce.DAY, price=None, stop_price=Number(1, 0)
        ),
        "9001016441434d4565616c696365626131010304f6820500f41903e8820100f6f6f6",
    ),
    (
        ReplaceOrder("alice", 24, None, None, None, 7, Number(9, 0), Number(0, 0), 8),
        "8b010465616c6963651818f6f6f6078209008200 0008".replace(" ", ""),
    ),
    (
        AddInstrument(
            "ACME",
            2,
            0,
            Number(1, 2),
            Number(1, 0),
            None,
            Number(2, 0),
            Number(3, 0),
            Number(10, 0),
            Number(25, 1),
            Number(5, 0),
            200,
            SelfTradePrevention.CANCEL_OLDEST,
        ),
        "8f01056441434d450200820102820100f6820200820300820a008218190182050018c803",
    ),
    (
        NEW_ORDER._replace(
            order_type=OrderType.MARKET,
            time_in_force=TimeInForce.IOC,
            price=None,
            quantity=Number(0, 0),
            spend=Number(350, 0),
        ),
        "9101016441434d4565616c696365626131010202f6820000f41903e8f6f6f6f68219015e00",
    ),
    (
        AddInstrument(
            "ACME",
            2,
            0,
            Number(1, 2),
            Number(1, 0),
            base_asset="ACME",
            quote_asset="USD",
            maker_fee=Number(-5, 2),
            taker_fee=Number(0, 0),
            fee_account="venue",
        ),
        "9501056441434d450200820102820100f6f6f6f6f6f6f6f66441434d45635553448224028200006576656e7565f6",
    ),
    (AddAsset("USD", 4), "85010f6355534404f6"),
    (Deposit("alice", "USD", Number(100, 0), "w1"), "87011065616c6963656355534482186400627731f6"),
    (Withdraw("alice", "USD", Number(100, 0), "w1", 5), "87011165616c696365635553448218640062773105"),
    (
        Transfer("alice", "USD", Number(100, 0), "w1", "bob"),
        "88011265616c696365635553448218640062773163626f62f6",
    ),
    (SetFees("ACME", Number(-5, 2), Number(1, 1)), "8701136441434d45822402820101f6f6"),
    (SetFees("ACME", account="alice"), "8701136441434d45f6f665616c696365f6"),
    (SetCredit("alice", "USD", Number(0, 0)), "86011465616c69636563555344820000f6"),
    (SetAccountStatus("alice", AccountStatus.BLOCKED), "85011565616c69636502f6"),
    (CancelAfter("alice", 60), "85011665616c696365183cf6"),
    (
        SetSchedule("A", "Z", (Weekday.MON,), (2,), (Phase(3, TradingStatus.AUCTION, 5),), 6, 7, (Offset(8, -9),)),
        "8b0118186141615a810181028183030405060781820828f6",
    ),
    (Settle("A", Number(-5, 2)), "850118196141822402f6"),
    (SetLimits("A", Number(0, 0), max_open_orders=3), "8b01181a6141820000f6f6f6f6f603f6"),
    (ClearBook("A", 5), "8401181b614105"),
]


@pytest.mark.parametrize(("command", "golden"), GOLDEN_COMMANDS)
def test_the_stored_bytes_of_a_command_never_change(command, golden):
    raw = bytes.fromhex(golden)
    assert encode_command(command) == raw
    assert decode_command(raw) == command


def test_the_stored_bytes_of_an_entry_never_change():
    raw = encode_entry(1_000_000, [RawRun("n1.1", 7, (encode_command(Tick()), b"\xff"))])
    assert raw.hex() == "83011a000f424081" + "83646e312e3107" + "8244830107f6" + "41ff"


def test_the_longest_commands_fit_the_command_size_limit():
    accounts = tuple(f"{number}".ljust(36, "a") for number in range(MOST_ACCOUNTS_OF_KEY))
    longest_address = f"{'a' * 200}:65535"
    number, name = Number(MAX_INTEGER, 18), "a" * 24
    longest_instrument = AddInstrument(
        *(name, 18, 18, number, number, MAX_INTEGER, number, number, number, number, number, MAX_INTEGER),
        *(SelfTradePrevention.NONE, name, name, number, number, "a" * 36, number),
    )
    for longest, size_bytes in (
        (CreateKey("k" * 32, "n" * 64, Role.TRADE, accounts, PUBLIC_KEY, MAX_INTEGER), 463),
        (AddNode("n" * 32, longest_address, longest_address, False, "a" * 16, MAX_INTEGER), 480),
        (longest_instrument, 250),
    ):
        raw = encode_command(longest)
        assert len(raw) == size_bytes <= MAX_COMMAND_BYTES
        assert decode_command(raw) == longest


def test_the_longest_schedule_fits_a_command():
    longest = SetSchedule(
        "a" * 24,
        "z" * 64,
        tuple(Weekday),
        (LAST_DAY,) * HOLIDAYS.most,
        (Phase(86_399, TradingStatus.AUCTION, 86_400),) * PHASES.most,
        86_400,
        MAX_INTEGER,
        (Offset(LAST_OFFSET_FROM_S, -MOST_OFFSET_S),) * OFFSETS.most,
        MAX_INTEGER,
    )
    assert len(encode_command(longest)) <= MAX_COMMAND_BYTES
    assert decode_command(encode_command(longest)) == longest


@given(commands)
def test_a_command_round_trips_and_its_encoding_is_canonical_cbor(command):
    raw = encode_command(command)
    decoded = decode_command(raw)
    assert decoded == command
    assert type(decoded) is type(command)
    assert list(map(type, decoded)) == list(map(type, command))
    assert raw == cbor2.dumps(cbor2.loads(raw), canonical=True)
    assert len(raw) <= MAX_COMMAND_BYTES


@pytest.mark.parametrize("raw", VALID_FROM_LEVEL_4.values(), ids=VALID_FROM_LEVEL_4.keys())
def test_the_values_of_contracts_and_schedules_are_malformed_below_level_4(raw):
    assert isinstance(decode_command(raw, 3), Malformed)
    assert encode_command(decode_command(raw)) == raw
    assert first_level(decode_command(raw)) == 4


@pytest.mark.parametrize("raw", MALFORMED.values(), ids=MALFORMED.keys())
def test_bytes_that_are_not_exactly_one_valid_command_are_malformed(raw):
    command = decode_command(raw)
    assert isinstance(command, Malformed)
    assert command.detail


def test_error_details_do_not_depend_on_the_cbor_library():
    assert decode_command(with_field(8, [0, 2]), 3).detail == (
        "price must be [mantissa from 1 to 2**63 - 1, decimals from 0 to 18]"
    )
    assert decode_command(long_new_order(None, None, -1, None)).detail == (
        "expire_time must be null or an integer from 0 to 2**63 - 1"
    )
    assert decode_command(long_instrument(max_open_orders=0)).detail == (
        "max_open_orders must be null or an integer from 1 to 2**63 - 1"
    )
    assert decode_command(cbor2.dumps([1, 8, "ACME", 2, None]), 3).detail == (
        "status behind an uncross must be trading or closed"
    )
    details = {decode_command(raw).detail for raw in MALFORMED.values()}
    assert not any("cbor" in detail or "Error" in detail or "stream" in detail for detail in details)


@pytest.mark.parametrize("command", [AddNode("n4", "a:1", "a:2"), PromoteNode("n4"), RemoveNode("n4")])
def test_a_command_type_is_unknown_below_its_feature_level(command):
    raw = encode_command(command)
    assert decode_command(raw, 2) == command
    assert decode_command(raw, 1) == Malformed("unknown command type") == decode_command(with_field(1, 99))
    # Whatever else is wrong with it.
    assert decode_command(raw + b"\x00", 1) == Malformed("unknown command type")
    assert decode_command(cbor2.dumps([1, 12]), 1) == Malformed("unknown command type")


@pytest.mark.parametrize(
    "command",
    [
        *(AddAsset("USD", 2), Deposit("a", "USD", Number(1, 0), "r"), Withdraw("a", "USD", Number(1, 0), "r")),
        *(Transfer("a", "USD", Number(1, 0), "r", "b"), SetFees("ACME"), SetCredit("a", "USD", Number(1, 0))),
        *(SetAccountStatus("a", AccountStatus.ACTIVE), CancelAfter("a", 0)),
    ],
)
def test_commands_about_money_are_unknown_below_level_3(command):
    raw = encode_command(command)
    assert decode_command(raw, 3) == command
    assert decode_command(raw, 2) == Malformed("unknown command type")
    assert first_level(command) == 3


@pytest.mark.parametrize(
    "command",
    [
        NEW_ORDER._replace(quantity=Number(0, 0), spend=Number(350, 0)),
        AddInstrument("ACME", 2, 0, Number(1, 2), Number(1, 0), max_notional=Number(7, 0)),
        AddInstrument("ACME", 2, 0, Number(1, 2), Number(1, 0), base_asset="ACME"),
    ],
)
def test_money_fields_make_a_command_malformed_below_level_3(command):
    raw = encode_command(command)
    assert decode_command(raw, 3) == command
    assert decode_command(raw, 2) == Malformed("wrong number of fields for this command type")
    assert first_level(command) == 3


@pytest.mark.parametrize("name", ["a/b", "~", "x" * 37, "!" + "~" * 63])
@pytest.mark.parametrize(
    "command", [NEW_ORDER, CancelOrder("alice", None, "a1"), ReplaceOrder("alice", None, "a1", Number(1, 0), None)]
)
def test_client_order_ids_allow_more_characters_from_level_2_on(command, name):
    raw = encode_command(command._replace(client_order_id=name))
    assert decode_command(raw, 2).client_order_id == name
    assert decode_command(raw, 1) == Malformed("client_order_id must be 1 to 36 of A-Z a-z 0-9 . _ : -")


def test_the_log_codec_accepts_a_node_address_with_an_out_of_range_port():
    """Earlier releases let it in, and all nodes have to agree."""
    command = AddNode("n4", "n4:71010", "n4:0")
    assert decode_command(encode_command(command)) == command


@pytest.mark.parametrize("name", ["", "a b", "a\n", "\x7f", "é", "x" * 65])
def test_client_order_ids_with_spaces_control_characters_or_over_64_bytes_are_malformed(name):
    raw = encode_command(NEW_ORDER._replace(client_order_id=name))
    assert decode_command(raw, 2) == Malformed(
        "client_order_id must be 1 to 64 printable ASCII characters without spaces"
    )


SHORT_FORMS = {
    NewOrder: NEW_ORDER,
    ReplaceOrder: ReplaceOrder("alice", 24, None, Number(10030, 2), None),
    AddInstrument: AddInstrument("ACME", 2, 0, Number(1, 2), Number(1, 0)),
}
VALUES = {"expire_time": 0, "max_open_orders": 1, "self_trade_prevention": SelfTradePrevention.NONE}


@pytest.mark.parametrize(
    ("kind", "field"), [(kind, field) for kind, fields in LATER_FIELDS.items() for field in fields], ids=str
)
def test_setting_any_newer_optional_field_switches_a_command_to_its_long_encoding(kind, field):
    short = SHORT_FORMS[kind]
    command = short._replace(**{field: VALUES.get(field, Number(7, 1))})
    decoded = decode_command(encode_command(command, 1000))
    assert decoded == (command if command.not_after is not None else command._replace(not_after=1000))
    fields = cbor2.loads(encode_command(command))
    assert len(fields) == len(cbor2.loads(encode_command(short))) + len(LATER_FIELDS[kind])
    assert [value is not None for value in fields[-len(LATER_FIELDS[kind]) :]] == [
        name == field for name in LATER_FIELDS[kind]
    ]


@pytest.mark.parametrize("order", ["first true, then 1", "first 1, then true"])
def test_decoding_never_depends_on_what_was_decoded_before(order):
    """The caches in the codec take True for 1; the detail of a Malformed is part of the digest chain."""
    right, wrong = with_field(8, [1, 17]), with_field(8, [True, 17])
    raws = [wrong, right, wrong] if order.startswith("first true") else [right, wrong, right]
    for raw in raws:
        assert isinstance(decode_command(raw), Malformed) == (raw is wrong)
    assert decode_command(wrong).detail.startswith("price must be")


def test_every_cbor_tag_is_refused():
    """Every tag of up to two bytes around a plain value is refused, whatever cbor2 would make of it."""
    for tag in range(0x1_0000):
        head = bytes((0xD8, tag)) if tag < 0x100 else b"\xd9" + tag.to_bytes(2, "big")
        detail = decode_command(b"\x83\x01\x07" + head + b"\x01").detail
        assert detail == "not CBOR, or CBOR with tags, indefinite lengths or deep nesting", tag


@given(st.binary(max_size=200))
@example(b"\x9f" * 200)
def test_random_bytes_never_raise(raw):
    command = decode_command(raw)
    assert isinstance(command, Malformed) or encode_command(command) == raw
    entry = decode_entry(raw)
    assert entry is None or isinstance(entry, Entry)


@given(commands, st.data())
def test_a_mutated_command_decodes_as_a_valid_command_or_as_malformed(command, data):
    raw = mutated(data, encode_command(command))
    decoded = decode_command(raw)
    assert isinstance(decoded, Malformed) or encode_command(decoded) == raw


@given(st.recursive(st.none() | st.booleans() | st.integers() | st.floats() | st.text(max_size=8), st.lists), st.data())
def test_a_field_with_a_random_value_is_malformed_or_round_trips_exactly(value, data):
    fields = list(NEW_ORDER_FIELDS)
    fields[data.draw(st.integers(0, len(fields) - 1))] = value
    raw = cbor2.dumps(fields)
    decoded = decode_command(raw)
    assert isinstance(decoded, Malformed) or encode_command(decoded) == raw


# --- Entries ---------------------------------------------------------------------------------------------------------


@given(timestamps, st.lists(raw_runs, max_size=4))
def test_encoding_an_entry_leaves_the_bytes_of_its_commands_unchanged(timestamp, runs):
    raw = encode_entry(timestamp, runs)
    assert raw == cbor2.dumps([1, timestamp, runs], canonical=True)
    assert split_entry(raw) == (timestamp, tuple(runs))
    assert decode_entry(raw) == Entry(
        timestamp,
        tuple(
            Run(run.origin, run.first_sequence, tuple(decode_command(command) for command in run.raw_commands))
            for run in runs
        ),
    )


@given(timestamps, st.lists(raw_runs, min_size=1, max_size=3), st.data())
def test_a_mutated_entry_decodes_as_a_valid_entry_or_is_refused(timestamp, runs, data):
    raw = mutated(data, encode_entry(timestamp, runs))
    split = split_entry(raw)
    assert split is None or encode_entry(*split) == raw
    assert (decode_entry(raw) is None) == (split is None)


def test_the_fast_entry_parser_agrees_with_the_general_decoder():
    """Every byte of an entry with all lengths of heads, changed, left out or doubled: the same result, or none."""
    sizes = (0, 1, 23, 24, 255, 256)
    raw = encode_entry(
        2**40, [RawRun("n1.1", 1, tuple(bytes(size) for size in sizes)), RawRun("n2:7", 2**33, (b"x",) * 24)]
    )
    changed = [raw[:at] + piece + raw[at + 1 :] for at in range(len(raw)) for piece in (b"", raw[at : at + 1] * 2)]
    changed += [
        raw[:at] + bytes((raw[at] ^ 1 << bit,)) + raw[at + 1 :]
        for at in [*range(44), *range(len(raw) - 70, len(raw))]
        for bit in range(8)
    ]
    # A head that is longer than it need be is found in no entry by chance.
    for short, long in (
        (b"\x58\x18", b"\x59\x00\x18"),
        (b"\x84", b"\x98\x04"),
        (b"\x01\x86", b"\x18\x01\x86"),
        (b"\x57", b"\x58\x17"),
    ):
        changed.append(raw.replace(short, long))
    read = [split_entry(one) for one in (raw, *changed)]
    assert read == [split_in_general(one) for one in (raw, *changed)]
    assert sum(split is not None for split in read) > 50


def split_in_general(raw):
    """What cbor2 reads, where writing it again gives the same bytes."""
    try:
        version, timestamp, runs = cbor2.loads(raw)
        assert (type(version), version, type(timestamp)) == (int, 1, int)
        assert 0 <= timestamp < 2**63
        split = timestamp, tuple(RawRun(origin, first, tuple(commands)) for origin, first, commands in runs)
        for origin, first, raws in split[1]:
            assert ORIGIN_PATTERN.fullmatch(origin)
            assert 1 <= first < 2**63 - len(raws)
            assert all(type(command) is bytes for command in raws)
        return split if encode_entry(*split) == raw else None
    except Exception:  # noqa: BLE001 (whatever cbor2 and the assertions raise)
        return None


@pytest.mark.parametrize(
    "raw",
    [
        cbor2.dumps([3, 0, []]),
        cbor2.dumps([True, 0, []]),
        cbor2.dumps([1, -1, []]),
        cbor2.dumps([1, 2**63, []]),
        cbor2.dumps([1, 0.0, []]),
        cbor2.dumps([1, 0, [], []]),
        cbor2.dumps([1, 0, {}]),
        cbor2.dumps([1, 0, [["n1.1", 1]]]),
        cbor2.dumps([1, 0, [["n1.1", 0, [b""]]]]),
        cbor2.dumps([1, 0, [["n1.1", 2**63 - 1, [b""]]]]),
        cbor2.dumps([1, 0, [["n1.1", 1, ["text"]]]]),
        cbor2.dumps([1, 0, [["", 1, [b""]]]]),
        cbor2.dumps([1, 0, [["n 1", 1, [b""]]]]),
        cbor2.dumps([1, 0, [["n" * 65, 1, [b""]]]]),
        cbor2.dumps([1, 0, []]) + b"\x00",
        b"",
    ],
    ids=lambda raw: raw.hex() or "nothing",
)
def test_an_invalid_entry_decodes_to_none(raw):
    assert decode_entry(raw) is None


def test_a_malformed_command_does_not_affect_the_others_in_its_entry():
    raw = encode_entry(5, [RawRun("n1.1", 1, (encode_command(Tick()), b"", encode_command(NEW_ORDER)))])
    (run,) = decode_entry(raw).runs
    assert run.commands[0] == Tick()
    assert isinstance(run.commands[1], Malformed)
    assert run.commands[2] == NEW_ORDER


# --- Events ----------------------------------------------------------------------------------------------------------

orders = st.builds(
    OrderState,
    positive_integers,
    identifiers,
    identifiers,
    symbols,
    sides,
    st.sampled_from(OrderType),
    st.sampled_from(TimeInForce),
    st.booleans(),
    st.none() | positive_integers,
    *[st.just(0) | positive_integers] * 4,
    st.sampled_from(OrderStatus),
    st.none() | positive_integers,
    st.none() | positive_integers,
    st.just(0) | positive_integers,
    st.none() | positive_integers,
    st.sampled_from(SelfTradePrevention),
)
kinds = st.sampled_from(EventKind)
sequences = st.none() | positive_integers
places = (positive_integers, timestamps)
events = st.one_of(
    st.builds(
        OrderEvent,
        kinds,
        symbols,
        sequences,
        *places,
        orders,
        st.none() | st.sampled_from(Reason),
        st.booleans(),
        st.none() | positive_integers,
    ),
    st.builds(
        lambda fields, fees: Trade(*fields, *fees),
        st.tuples(
            *(kinds, symbols, *[positive_integers] * 7, identifiers, identifiers),
            *(positive_integers, identifiers, identifiers, sides, st.booleans()),
        ),
        st.just(()) | st.tuples(any_numbers, numbers) | st.tuples(numbers, numbers, symbols, symbols),
    ),
    st.builds(
        Rejection,
        kinds,
        st.none() | symbols,
        sequences,
        *places,
        commands | st.builds(Malformed, st.text(max_size=20), st.none()),  # A field left out would be invented.
        st.sampled_from(Reason),
        st.none() | st.text(max_size=20),
        st.none() | orders,
        st.booleans(),
    ),
    st.builds(MassCanceled, kinds, *places, identifiers, st.none() | symbols, st.none() | sides, st.integers(0, 9)),
    st.builds(
        InstrumentEvent,
        kinds,
        symbols,
        positive_integers,
        *places,
        st.builds(
            Instrument,
            symbols,
            st.integers(0, 18),
            st.integers(0, 18),
            positive_integers,
            positive_integers,
            *[st.none() | positive_integers] * 6,
            st.sampled_from(SelfTradePrevention),
            *[st.none() | symbols] * 2,
            *[st.none() | st.integers(-10, 10)] * 2,
            st.none() | identifiers,
            st.none() | positive_integers,
            st.none() | st.just(FeeAsset.RECEIVED),
            *[st.none() | st.integers(-10, 10)] * 2,
            st.none() | st.just("José"),
            st.none() | st.just(SelfTrades.FORBIDDEN),
            st.none() | positive_integers,
            st.none() | symbols,
        ),
        st.sampled_from(TradingStatus),
        st.none() | st.sampled_from(Reason),
    ),
    st.builds(
        AuctionEvent,
        kinds,
        symbols,
        positive_integers,
        *places,
        st.none() | positive_integers,
        st.just(0) | positive_integers,
        st.just(0) | positive_integers,
        st.none() | sides,
    ),
    st.builds(Ticked, kinds, *places),
    st.builds(
        KeyEvent,
        kinds,
        *places,
        st.builds(lambda command, *times: KeyRecord(*command[:-1], *times), new_keys, timestamps, timestamps),
    ),
    st.builds(LevelEvent, kinds, *places, positive_integers),
    st.builds(
        NodeEvent,
        kinds,
        *places,
        st.builds(lambda command, *indexes: NodeRecord(*command[:-1], *indexes), new_nodes, timestamps, timestamps),
    ),
    st.builds(AssetEvent, kinds, *places, st.builds(AssetRecord, symbols, decimals)),
    st.builds(
        TransferEvent,
        kinds,
        *places,
        st.sampled_from(TransferType),
        identifiers,
        symbols,
        numbers,
        references,
        st.none() | identifiers,
        st.booleans(),
    ),
    st.builds(
        FeesEvent,
        kinds,
        symbols,
        positive_integers,
        *places,
        st.integers(-10, 10),
        st.integers(0, 10),
        st.none() | identifiers,
    ),
    st.builds(
        AccountEvent,
        kinds,
        *places,
        st.builds(AccountRecord, identifiers, st.sampled_from(AccountStatus), st.none() | timestamps),
        st.none() | symbols,
        st.none() | numbers,
    ),
)


def as_it_stands(event):
    """The naive form of an event: its fields, with the number of the command's type where it repeats one.

    Fields that came later are there only if one of them is set.
    """
    fields = list(astuple(event))
    if isinstance(event, Rejection):
        fields[5] = [COMMAND_CLASSES.index(type(event.command)), *without_later_fields(event.command)]
    if isinstance(event, TransferEvent):
        fields = shortened(fields, (10, 14))
    if isinstance(event, Trade):
        fields = shortened(fields, (16, 18, 20, 22))
    if isinstance(event, InstrumentEvent):
        fields[5] = event.instrument[
            : max(place for place, value in enumerate(event.instrument, 1) if value is not None)
        ]
    return plain(fields)


LENGTHS = {
    NewOrder: range(14, 24),
    ReplaceOrder: (9, 10),
    NewList: (6, 7),
    AddInstrument: (13, 19, 20, 23, 24, 25, 27),
    AddNode: (6, 7),
    SetLimits: (9, 10),
    AddQuestion: (10, 12),
    SettleQuestion: (4, 5),
    CorrectTrade: (17, 23),
    CorrectSettlement: (4, 5),
    CorrectQuestion: (5, 7),
    PayDividend: (6, 7),
    **dict.fromkeys((Deposit, Withdraw), (5, 7)),
    Transfer: (6, 8),
    TransferList: (4, 6),
    Hold: (7, 10),
    Capture: (4, 7),
    Release: (3, 6),
}


def without_later_fields(command):
    if isinstance(command, NewList):
        command = command._replace(orders=[shortened(order, (10, *range(14, 24))) for order in command.orders])
    return shortened(command, LENGTHS.get(type(command), [len(command)]))


def shortened(fields, lengths):
    return next(fields[:length] for length in lengths if all(field is None for field in fields[length:]))


def plain(value):
    if isinstance(value, Leg | HoldRecord):
        fields = plain([*value])
        while len(fields) > len(value) - 3 and fields[-1] is None:  # Level 10 has added three fields to each.
            fields.pop()
        return fields
    if isinstance(value, OrderState):
        fields = plain(astuple(value))
        while fields[-1] is None:  # Fields at the end are left out while they are not set.
            fields.pop()
        return fields
    if isinstance(value, msgspec.Struct):
        return plain(astuple(value))
    if isinstance(value, tuple | list):
        return [plain(item) for item in value]
    return value.value if isinstance(value, Enum) else value


@given(
    st.sampled_from([0, 1, *(2**bits + more for bits in (7, 8, 16, 32) for more in (-1, 0)), MAX_INTEGER]),
    st.tuples(*[st.sampled_from([1, 31, 32, 255, 256, 300]).map("~".ljust) | st.text(max_size=40)] * 2),
)
def test_the_fast_field_readers_return_the_values_of_an_encoded_order(order_id, names):
    raw = encode_plain([order_id, *names, *["ACME", 1, 1, 1, False, None, *[order_id] * 4, 3, None, None, 0, None, 1]])
    assert order_names(raw) == (order_id, names[0].encode(), names[1])
    assert text_at(raw, field_at(raw, 3)) == b"ACME"
    assert [integer_at(raw, field_at(raw, place)) for place in (8, 12, 13)] == [NONE, order_id, 3]
    assert field_at(raw, 19) == len(raw)


@given(st.lists(events, max_size=5))
def test_events_are_encoded_as_plain_messagepack_of_their_fields(some_events):
    assert msgspec.msgpack.decode(encode_events(some_events)) == [3, *map(as_it_stands, some_events)]


@pytest.mark.parametrize(
    "command",
    [
        AddNode("n1", "a:1", "a:2"),
        AddNode("n1", "a:1", "a:2", signing_key="A" * 43),
        AddInstrument("A", 0, 0, Number(1, 0), Number(1, 0), self_trades=next(iter(SelfTrades))),
        SetAccountLimits(allowance=1),
    ],
    ids=["node", "node with a key", "self_trades", "account limits"],
)
def test_a_rejection_includes_the_added_fields_of_its_command_only_if_set(command):
    refusal = Rejection(EventKind.COMMAND_REJECTED, None, None, 1, 0, command, Reason.MALFORMED)
    assert msgspec.msgpack.decode(encode_events([refusal])) == [3, as_it_stands(refusal)]


def test_the_reference_encoder_covers_every_command_type():
    grown = {kind: len(kind._fields) for kind in COMMAND_CLASSES if len(field_counts(kind)) > 1}
    assert {kind: lengths[-1] for kind, lengths in LENGTHS.items()} == grown


def written(write, value):
    out = BytesWriter()
    write(out, value)
    return out.getvalue()


@pytest.mark.parametrize("bits", [7, 8, 15, 16, 31, 32, 62])
def test_integers_in_events_have_their_shortest_form(bits):
    for value in (2**bits - 1, 2**bits, 2 ** (bits + 1) - 1):
        assert written(write_integer, value) == msgspec.msgpack.encode(value)


@pytest.mark.parametrize("length", [0, 15, 16, 31, 32, 255, 256, 2**15 - 1, 2**15, 2**16 - 1])
def test_lengths_in_events_have_their_shortest_form(length):
    assert written(write_text, "x" * length) == msgspec.msgpack.encode("x" * length)
    for count in (length, 2**16 + length):
        assert written(write_array_head, count) + b"\xc0" * count == msgspec.msgpack.encode([None] * count)


@pytest.mark.parametrize(
    ("fields", "shortened"), [((1, None, 3, None), [1, None, 3]), ((1, None, None, None), [1, None]), ((1, 2), [1, 2])]
)
def test_trailing_unset_added_fields_are_omitted(fields, shortened):
    assert without_unset(fields, 2) == shortened


def test_the_bytes_of_a_rejection_and_of_its_duplicate_never_change():
    order = NewOrder("A", "a", "x", Side.BUY, OrderType.MARKET, TimeInForce.IOC, None, Number(5, 0), not_after=9)
    refused = Rejection(EventKind.ORDER_REJECTED, "A", 3, 12, 7, order, Reason.INSTRUMENT_HALTED)
    repeated = replace(refused, sequence=None, log_index=13, duplicate=True)
    command = "9f01a141a161a178010202c0920500c209c0c0c0c0"
    reason = "b1" + b"instrument_halted".hex()
    assert encode_events([refused]).hex() == f"92039a02a141030c07{command}{reason}c0c0c2"
    assert encode_events([repeated]).hex() == f"92039a02a141c00d07{command}{reason}c0c0c3"


@pytest.mark.parametrize(
    "commands_with_equal_fields",
    [
        (CancelOrder("a", None, "b"), CancelAll("a", None, "b")),
        (SetStatus("A", TradingStatus.CLOSED), Uncross("A", TradingStatus.CLOSED)),
    ],
)
def test_rejections_of_different_command_types_encode_differently_despite_equal_fields(commands_with_equal_fields):
    place = (None, None, 1, 1)
    one, other = (
        Rejection(EventKind.COMMAND_REJECTED, *place, command, Reason.SUBMISSION_EXPIRED)
        for command in commands_with_equal_fields
    )
    assert encode_events([one]) != encode_events([other])


@given(commands, timestamps)
def test_the_default_deadline_applies_only_to_a_command_that_has_no_deadline(command, expiry):
    expected = command if command.not_after is not None else command._replace(not_after=expiry)
    assert decode_command(encode_command(command, expiry)) == expected


# --- Snapshots -------------------------------------------------------------------------------------------------------

DATA = [1, "text", None, True, -5, b"bytes", [[], [2**63 - 1]]]


def test_a_snapshot_round_trip_turns_tuples_into_lists():
    assert decode_snapshot(encode_snapshot(DATA)) == DATA
    assert encode_snapshot((1, (2, 3))) == encode_snapshot([1, [2, 3]])
    assert decode_snapshot(encode_snapshot((1, (2, 3)))) == [1, [2, 3]]


@pytest.mark.interpreted
def test_decoding_a_large_snapshot_yields_to_other_threads(monkeypatch):
    """The decoder is C code; were it one call of it, a node would stand still for as long as that takes."""
    data = [[number, f"order-{number}", None, True] for number in range(50_000)]
    raw = encode_snapshot(data)
    yields = 0

    class InPieces(cbor._InPieces):
        def read(self, size: int) -> bytes:
            nonlocal yields
            yields += 1
            return super().read(size)

    monkeypatch.setattr(cbor, "_InPieces", InPieces)
    assert decode_snapshot(raw) == data
    assert len(raw) / 65_536 <= yields < len(raw) / 10_000


def test_a_snapshot_that_lost_or_changed_a_byte_anywhere_is_refused():
    raw = encode_snapshot(DATA)
    for position in range(len(raw)):
        with pytest.raises(SnapshotError):
            decode_snapshot(raw[:position])
        for bit in range(8):
            with pytest.raises(SnapshotError):
                decode_snapshot(raw[:position] + bytes((raw[position] ^ (1 << bit),)) + raw[position + 1 :])
    with pytest.raises(SnapshotError):
        decode_snapshot(raw + b"\x00")


def test_a_snapshot_error_names_the_cause():
    payload = cbor2.dumps(DATA)
    of_later = cbor2.dumps(["raftbook snapshot", 2, blake2b(payload, digest_size=32).digest(), payload])
    with pytest.raises(SnapshotError, match="has version 2, but this release reads version 1"):
        decode_snapshot(of_later)
    with pytest.raises(SnapshotError, match="not a raftbook snapshot"):
        decode_snapshot(cbor2.dumps([1, 2, 3]))
    with pytest.raises(SnapshotError, match="only part of one"):
        decode_snapshot(encode_snapshot(DATA)[:-1])


@given(st.binary(max_size=100))
def test_random_bytes_are_refused_as_a_snapshot(raw):
    with pytest.raises(SnapshotError):
        decode_snapshot(raw)
