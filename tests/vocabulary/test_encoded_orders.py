"""An order stays encoded only if the general decoder takes it too, for the same account."""

from itertools import islice
from random import Random

import pytest
from hypothesis import given

from raftbook.extras.simulator.workload import OrderFlow
from raftbook.vocabulary import decode_command, encode_command
from raftbook.vocabulary.cbor import encode_item
from raftbook.vocabulary.commands import CancelOrder, Malformed, NewOrder, ReplaceOrder
from raftbook.vocabulary.readers.encoded_orders import EncodedOrder, read_submission
from tests.support import strategies
from tests.support.damage import damaged
from tests.tiers import seeds

DEFAULT = 1_700_000_000_000_000_000


def read_like_the_decoder(raw: bytes) -> type:
    read, decoded = read_submission(raw), decode_command(raw)
    if isinstance(read, EncodedOrder):
        assert not isinstance(decoded, Malformed), (raw.hex(), decoded)
        assert read.account == decoded.account
        assert read.encoded(encode_item(DEFAULT)) == encode_command(decoded, DEFAULT)
    else:
        assert read == decoded
    return type(read)


@given(strategies.commands)
def test_no_valid_command_is_read_as_malformed(command):
    assert read_like_the_decoder(encode_command(command)) is not Malformed


@given(strategies.orders_by_quantity | strategies.cancel_orders | strategies.replace_orders)
def test_common_orders_cancels_and_replaces_are_not_fully_decoded(command):
    has_id = getattr(command, "replace_id", None) is not None  # A node may have to remove it.
    assert read_like_the_decoder(encode_command(command)) is (type(command) if has_id else EncodedOrder)


@pytest.mark.parametrize(
    "items",
    [
        (1, 2, "alice", 7, "a1", None),
        (1, 2, "alice", None, None, None),
        (1, 4, "alice", 7, None, (1, 0), None, None, None, None, None),
        (1, 1, "ACME", "alice", "a1", 1, 1, 1, (1, 0), (1, 0), False, None, None, None, None, None),
        (1, 1, "ACME", "alice", "a1", 1, 1, 1, (1, 0), (1, 0), False, None, None, None, None, None, (1, 0)),
    ],
    ids=["two names", "no name", "a long replace", "a long order", "spend and a quantity"],
)
def test_an_invalid_combination_of_fields_is_malformed(items):
    assert read_like_the_decoder(encode_item(items)) is Malformed


@pytest.mark.wide
@pytest.mark.parametrize("seed", seeds(10, quick=1))
def test_corrupt_orders_give_the_same_result_as_in_the_general_decoder(seed):
    random = Random(seed)
    commands = [
        command._replace(not_after=random.choice((None, DEFAULT)))
        for command in islice(OrderFlow(seed, exotic_share=0.5, clock=lambda: DEFAULT), 300)
        if isinstance(command, NewOrder | CancelOrder | ReplaceOrder)
    ]
    kinds = [read_like_the_decoder(damaged(encode_command(random.choice(commands)), random)) for _ in range(5_000)]
    assert min(kinds.count(EncodedOrder), kinds.count(Malformed)) > 200
