"""The engine reads commands where they stand in the log. It takes exactly those that the general decoder takes."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from raftbook.engine import CancelOrder, Exchange, Malformed, NewOrder, Number, Reason, ReplaceOrder, Side
from raftbook.engine.book.registry import OrderRegistry
from raftbook.engine.state.feature_level import FeatureLevel
from raftbook.engine.state.request import BELOW_ZERO, OTHER, EngineRequest
from raftbook.vocabulary import RawRun, decode_command, encode_command, encode_entry
from raftbook.vocabulary.codes import CANCEL_ORDER, NEW_ORDER, NONE, REPLACE_ORDER
from raftbook.vocabulary.commands import NO_QUANTITY
from raftbook.vocabulary.types import NEWEST_LEVEL, VENUE_LEVEL
from tests.engine.exchanges import ACME, limit
from tests.support.effort import tries
from tests.support.encoded_commands import MALFORMED, VALID_FROM_LEVEL_4, mutated
from tests.support.encoded_commands import NEW_ORDER as ORDER
from tests.support.strategies import commands

NUMBERS = {NewOrder: NEW_ORDER, CancelOrder: CANCEL_ORDER, ReplaceOrder: REPLACE_ORDER}


def read(raw, level, before=b"\x01\x02", after=b"\x18\x19\x1a"):
    """Neither the bytes around the command nor the command before it may matter."""
    request = EngineRequest(Exchange().catalog, OrderRegistry(1), FeatureLevel(level))
    request.least_price = BELOW_ZERO if level >= VENUE_LEVEL else 1
    earlier = encode_command(ORDER)
    request.read(earlier, 0, len(earlier), None)
    try:
        number = request.read(before + raw + after, len(before), len(before) + len(raw), None)
    except ValueError, IndexError:
        return None, request
    return number, request


def or_none(value):
    return None if value == NONE else value


def assert_read_as_decoded(raw):
    for level in (1, 2):
        assert_read_as(raw, decode_command(raw, level), level)


def assert_read_as(raw, command, level=NEWEST_LEVEL):
    number, request = read(raw, level)
    if isinstance(command, Malformed):
        # What it is not sure of is left to the general decoder.
        assert number in (None, OTHER)
        assert request.command() == command
        return
    assert number == NUMBERS.get(type(command), OTHER)
    assert repr(request.command()) == repr(command)  # The types too.
    if number == OTHER:
        return
    assert (request.account, or_none(request.not_after)) == (command.account, command.not_after)
    if number == NEW_ORDER:
        assert request.symbol == command.symbol
        assert (request.side, request.order_type, request.time_in_force) == command[3:6]
        assert request.post_only is command.post_only
        assert or_none(request.self_trade_prevention) == command.self_trade_prevention
    else:
        assert or_none(request.order_id) == command.order_id
    assert request.client_order_id == (command.client_order_id or "").encode()
    if number != CANCEL_ORDER:
        assert or_none(request.expire_time) == command.expire_time
        for name in ("price", "quantity", "stop_price", "display_quantity", "spend"):
            expected = getattr(command, name, None)
            if name == "quantity" and isinstance(command, NewOrder) and expected == NO_QUANTITY:
                expected = None
            mantissa = getattr(request, name)
            number = None if mantissa == NONE else (mantissa, getattr(request, f"{name}_decimals"))
            assert number == (expected and (expected[0] if expected[0] >= 0 else BELOW_ZERO, expected[1]))


@pytest.mark.wide
@given(commands)
def test_the_fast_decoder_reads_every_field(command):
    assert_read_as(encode_command(command), command)


@pytest.mark.parametrize("amount", ["spend", "proceeds"])
def test_the_fast_decoder_reads_an_order_with_a_cash_amount_and_no_quantity(amount):
    order = ORDER._replace(quantity=NO_QUANTITY, **{amount: Number(1, 0)})
    assert_read_as(encode_command(order), order)


@pytest.mark.wide
@settings(max_examples=tries(200))
@given(commands, st.data())
def test_the_fast_decoder_matches_the_general_decoder_on_mutated_commands(command, data):
    assert_read_as_decoded(mutated(data, encode_command(command)))


@pytest.mark.campaign
@pytest.mark.parametrize(
    "command",
    [ORDER, CancelOrder("alice", 300, None), ReplaceOrder("alice", None, "a1", Number(1, 0), None)],
    ids=lambda command: type(command).__name__,
)
def test_the_fast_decoder_matches_the_general_decoder_on_every_single_byte_change(command):
    raw = encode_command(command)
    for at in range(len(raw)):
        for byte in range(256):
            changed = raw[:at] + bytes((byte,)) + raw[at + 1 :]
            assert_read_as_decoded(changed)


def test_the_fast_decoder_matches_the_general_decoder_if_any_byte_of_an_order_is_zero():
    raw = encode_command(ORDER)
    for at in range(len(raw)):
        assert_read_as_decoded(raw[:at] + b"\0" + raw[at + 1 :])


@pytest.mark.parametrize("raw", MALFORMED.values(), ids=MALFORMED.keys())
def test_the_fast_decoder_accepts_nothing_that_the_general_decoder_refuses(raw):
    assert_read_as_decoded(raw)
    assert_read_as(raw, decode_command(raw))


@pytest.mark.parametrize(
    "earlier",
    [
        ORDER._replace(stop_price=Number(1, 0), display_quantity=Number(2, 0), expire_time=3, not_after=4),
        ORDER._replace(quantity=NO_QUANTITY, spend=Number(1, 0), post_only=True, label="tail"),
        ReplaceOrder("bob", 7, None, Number(1, 0), Number(2, 0))._replace(stop_price=Number(3, 0), replace_id="r"),
    ],
)
def test_no_field_of_a_command_leaks_into_the_next_order(earlier):
    """It covers every slot, so a new field needs a reset."""
    only_with_their_field = {"stop_price_decimals", "display_quantity_decimals", "spend_decimals"}
    ignored = {"_catalog", "_names", "registry", "level", "terms", "order_id", *only_with_their_field}
    slots = [name for kind in EngineRequest.__mro__ for name in vars(kind) if hasattr(vars(kind)[name], "__set__")]

    def fields_after(*sequence):
        request = Exchange(feature_level=NEWEST_LEVEL).request
        for raw in map(encode_command, sequence):
            request.read(raw, 0, len(raw), None)
        return {name: getattr(request, name) for name in slots if name not in ignored and not name.startswith("__")}

    plain = limit("ann", "a", Side.BUY, 100, 1)
    assert {"stop_price", "tail"} <= fields_after(plain).keys()
    assert fields_after(earlier, plain) == fields_after(plain)


def test_a_run_that_overlaps_an_earlier_one_executes_only_its_new_commands():
    exchange, raws = Exchange(), [encode_command(CancelOrder("ann", None, name)) for name in ("a", "bb", "ccc", "dddd")]
    exchange.execute(1, encode_entry(0, [RawRun("n1.1", 1, raws[:2])]))
    executions = exchange.execute(2, encode_entry(0, [RawRun("n1.1", 1, raws)]))
    assert [one.events[0].command.client_order_id for one in executions] == ["ccc", "dddd"]


def test_a_submitted_price_beyond_64_bits_is_rejected():
    exchange = Exchange(feature_level=NEWEST_LEVEL)
    exchange.submit(ACME)
    order = limit("ann", "a", Side.BUY, 100, 1)._replace(price=Number(2**63, 2), label="rare")
    assert exchange.submit(order).reason is Reason.OUT_OF_RANGE


def test_an_order_that_is_cut_short_at_the_end_of_its_log_entry_is_malformed():
    raw = encode_command(ORDER)
    for size in range(1, len(raw)):
        [execution] = Exchange().execute(1, encode_entry(1, [RawRun("n1.1", 1, [raw[:size]])]))
        assert execution.events[0].reason is Reason.MALFORMED


@pytest.mark.parametrize("raw", VALID_FROM_LEVEL_4.values(), ids=VALID_FROM_LEVEL_4.keys())
def test_the_fast_decoder_accepts_contract_prices_from_feature_level_4(raw):
    for level in (3, 4):
        assert_read_as(raw, decode_command(raw, level), level)
