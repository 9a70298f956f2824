"""A frame is read in one of two ways, the short one for nearly all orders: they may never differ."""

import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from raftbook.errors import InvalidCommandError, ProblemError
from raftbook.formats.json import command_from_fields, command_to_json, dumps
from raftbook.serving.api.stream.requests import command_fields, label_of, read_frame, read_plain_command
from raftbook.serving.server.formats.frames import Encoding
from raftbook.serving.service.request import CommandRequest, random_client_order_id
from tests.support.strategies import commands, new_orders

NEW = {"op": "new", "symbol": "ACME", "side": "buy", "quantity": "5", "price": "1.20", "client_order_id": "c1"}


def carefully(data: bytes):
    """What the long way makes of it; the error in words where it is none."""
    try:
        frame = read_frame(data, Encoding.JSON)
        fields, wait_s, _ = command_fields(frame)
        command = command_from_fields(frame.op, fields, generate_client_order_id=random_client_order_id)
        return CommandRequest(command, wait_s, label_of(frame))
    except (InvalidCommandError, ProblemError) as error:
        return str(error)


def quickly(data: bytes):
    return read_plain_command(data)


around = st.fixed_dictionaries(
    {},
    optional={
        "request_id": st.none() | st.integers() | st.text(max_size=8) | st.lists(st.integers(), max_size=3),
        "wait": st.sampled_from(["committed", "pending", None, "never", 1]),
        "wait_s": st.sampled_from([0, 1, 2.5, 60, -1, 1e9, True, None, "1"]),
    },
)


@pytest.mark.wide
@given(commands | new_orders, around)
def test_the_fast_decoder_agrees_with_the_general_decoder(command, fields):
    data = dumps(command_to_json(command) | fields)
    quick, careful = quickly(data), carefully(data)
    if quick is not None:
        assert not isinstance(careful, str), careful
        assert told(quick) == told(careful)


def told(request):
    """Equal only where types are, too."""
    return repr((request.command, request.wait_s, request.label))


@given(
    st.dictionaries(
        st.sampled_from([*NEW, "wait", "wait_s", "post_only", "else"]), st.none() | st.text() | st.booleans()
    )
)
def test_the_fast_decoder_never_accepts_an_invalid_frame(fields):
    data = json.dumps(NEW | fields).encode()
    if isinstance(carefully(data), str):
        assert quickly(data) is None


@pytest.mark.parametrize("op", ["new", "cancel", "replace"])
def test_plain_orders_use_the_fast_decoder(op):
    fields = (
        NEW if op == "new" else {"op": op, "client_order_id": "c1", **({"quantity": "2"} if op == "replace" else {})}
    )
    data = json.dumps({**fields, "request_id": 7, "wait_s": 2}).encode()
    quick, careful = quickly(data), carefully(data)
    assert told(quick) == told(careful)
    assert quick.label == b"7"


@pytest.mark.parametrize(
    "data",
    [
        b"",
        b"[]",
        b"null",
        b'{"op":"tick"}',
        b'{"op":"ping"}',
        json.dumps({**NEW, "request_id": "x" * 300}).encode(),
        json.dumps({**NEW, "account": "a" * 20_000}).encode(),
        json.dumps(NEW).encode()[:-1],
        json.dumps(NEW).encode() + b"x",
        json.dumps(NEW).replace("ACME", "\\ud800").encode(),
        b'{"op":"new","request_id":' + b"[" * 3_000 + b"]" * 3_000 + b"}",
        b'{"op":"new","symbol":"ACME","else":' + b"[" * 3_000,
    ],
)
def test_other_frames_fall_back_to_the_general_decoder(data):
    assert quickly(data) is None


def test_an_overflowing_number_gets_an_error_that_names_its_field():
    assert "wait_s" in carefully(json.dumps(NEW).encode()[:-1] + b',"wait_s":1e999}')
