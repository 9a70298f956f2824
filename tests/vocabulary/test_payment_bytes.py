"""The shortcut for payments reads exactly what the general decoder reads."""

from hypothesis import given
from hypothesis import strategies as st

from raftbook.vocabulary.command_bytes import COMMAND_VERSION, decode_any, encode_command
from raftbook.vocabulary.commands import OF_MONEY
from raftbook.vocabulary.payment_bytes import read_payment
from raftbook.vocabulary.types import NEWEST_LEVEL
from tests.support.strategies import of_money

payments = of_money.filter(lambda command: isinstance(command, OF_MONEY))


@given(payments)
def test_it_reads_each_payment_of_level_9_that_has_found_nothing(command):
    usual = command._replace(**dict.fromkeys({"found_terms", "hold"} & {*command._fields}))
    is_of_level_9 = all(leg.is_plain for leg in getattr(usual, "legs", ()))
    assert repr(read_payment(encode_command(usual), COMMAND_VERSION)) == repr(usual if is_of_level_9 else None)


@given(payments, st.data())
def test_it_takes_no_damaged_bytes_that_the_general_decoder_refuses(command, data):
    raw = encode_command(command)
    for at in range(len(raw)):
        byte = data.draw(st.sampled_from((0, 1, 0x13, 0x18, 0x20, 0x60, 0x80, 0xF6, raw[at] ^ 1))) if at < 60 else 0
        for damaged in (raw[:at], raw + raw[at:], raw[:at] + bytes([byte]) + raw[at + 1 :]):
            assert read_payment(damaged, COMMAND_VERSION) in (None, decode_any(damaged, NEWEST_LEVEL))
