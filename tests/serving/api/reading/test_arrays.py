"""A large array of commands in CBOR is decoded an element at a time, and refused as a whole where it is malformed."""

import cbor2
import pytest

from raftbook.errors import InvalidCommandError
from raftbook.serving.api.reading.body import elements_from_cbor

MOST = 600


def elements(count):
    return [{"op": "cancel", "account": "alice", "order_id": number} for number in range(count)]


def indefinite(values):
    return b"\x9f" + b"".join(map(cbor2.dumps, values)) + b"\xff"


@pytest.mark.parametrize("count", [0, 1, 23, 24, 255, 256, MOST])
@pytest.mark.parametrize("encode", [cbor2.dumps, indefinite])
def test_all_elements_come_in_their_order(count, encode):
    assert list(elements_from_cbor(encode(elements(count)), MOST)) == elements(count)


@pytest.mark.parametrize("encode", [cbor2.dumps, indefinite])
@pytest.mark.parametrize(
    "spoil",
    [
        lambda array: array + b"\x00",
        lambda array: array[:-1],
        lambda array: array.replace(b"\x19\x01\xf4", b"\x1c\x01\xf4"),
        lambda array: b"\x9c" + array[1:],
        lambda array: b"\xa1" + array[1:],
        lambda array: array[:1],
        lambda array: b"",
    ],
)
def test_a_malformed_array_is_refused(encode, spoil):
    with pytest.raises(InvalidCommandError):
        list(elements_from_cbor(spoil(encode(elements(501))), MOST))


@pytest.mark.parametrize("encode", [cbor2.dumps, indefinite])
def test_an_array_that_is_too_long_is_refused(encode):
    with pytest.raises(InvalidCommandError, match="at most 600"):
        list(elements_from_cbor(encode(elements(MOST + 1)), MOST))
