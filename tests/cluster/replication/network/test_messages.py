"""Messages: one encoding each, and nothing else is a message."""

import random
from typing import get_args

import cbor2
import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from raftbook.cluster.replication.network.messages import (
    AppendEntries,
    AppendReply,
    Binding,
    ClusterNotice,
    CommitNotice,
    DiskNotice,
    HandoverNotice,
    Handshake,
    Hello,
    IntakeDelta,
    KeyNotice,
    LogNotice,
    LogReminder,
    Message,
    NodeReport,
    RawRunMessage,
    ReferencesReply,
    ReferencesRequest,
    Refusal,
    Release,
    RemainsPiece,
    RemainsRequest,
    RemovalNotice,
    Settings,
    SigningAnswer,
    SigningQuestion,
    SigningReply,
    SigningRequest,
    SnapshotChunk,
    SnapshotReply,
    TermNotice,
    TimeoutNow,
    TransferReply,
    TransferRequest,
    VoteReply,
    VoteRequest,
    WallClock,
    decode,
    decode_handshake,
    encode,
)
from raftbook.errors import ProtocolError

NATURALS = st.integers(0, 2**63 - 1)
POSITIVES = st.integers(1, 2**63 - 1)
BYTES = st.binary(max_size=50)
NODE_IDS = st.from_regex(r"[A-Za-z0-9._:\-]{1,36}", fullmatch=True)
RUNS = st.builds(RawRunMessage, NODE_IDS, POSITIVES, st.lists(BYTES, min_size=1, max_size=4).map(tuple))
CLUSTER_IDS = st.binary(min_size=16, max_size=16).map(bytes.hex)
MESSAGES = st.one_of(
    st.builds(SigningRequest, POSITIVES, st.builds(SigningQuestion, *[st.text(max_size=20)] * 4)),
    st.builds(
        SigningReply,
        POSITIVES,
        st.none() | st.builds(SigningAnswer, st.integers(200, 599), st.just((("Retry-After", "1"),)), BYTES),
    ),
    st.builds(TransferRequest, POSITIVES, NATURALS, st.none() | NODE_IDS),
    st.builds(RemovalNotice, NATURALS, POSITIVES),
    st.builds(ReferencesRequest, POSITIVES, NATURALS, st.binary()),
    st.builds(ReferencesReply, POSITIVES, st.none() | st.binary()),
    st.builds(TransferReply, POSITIVES, st.none() | NODE_IDS, st.text(max_size=20)),
    st.builds(HandoverNotice, BYTES),
    st.builds(RemainsRequest, *[st.integers(0, 2**63 - 1)] * 3),
    st.builds(RemainsPiece, st.integers(0, 2**63 - 1), st.binary()),
    st.builds(KeyNotice, st.binary(min_size=32, max_size=32)),
    st.builds(
        AppendEntries,
        NATURALS,
        NATURALS,
        NATURALS,
        NATURALS,
        st.lists(st.tuples(NATURALS, BYTES), max_size=4).map(tuple),
    ),
    st.builds(AppendReply, NATURALS, NATURALS, NATURALS, st.booleans(), st.booleans()),
    st.builds(VoteRequest, NATURALS, NATURALS, NATURALS, st.booleans(), st.booleans()),
    st.builds(VoteReply, NATURALS, st.booleans(), st.booleans()),
    st.builds(
        SnapshotChunk, NATURALS, NATURALS, NATURALS, NATURALS, st.binary(min_size=32, max_size=32), NATURALS, BYTES
    ),
    st.builds(SnapshotReply, NATURALS, NATURALS, NATURALS),
    st.builds(IntakeDelta, st.lists(RUNS, max_size=3).map(tuple)),
    st.builds(
        NodeReport,
        NATURALS,
        st.sampled_from(["leader", "follower", "candidate", "learner"]),
        st.none() | NODE_IDS,
        NATURALS,
        NATURALS,
        NATURALS,
        NATURALS,
        st.just("") | st.binary(min_size=32, max_size=32).map(bytes.hex),
        st.booleans(),
        st.booleans(),
    ),
    st.builds(TermNotice, NATURALS),
    st.builds(TimeoutNow, NATURALS),
    st.builds(CommitNotice, NATURALS, NATURALS),
    st.builds(WallClock, NATURALS),
    st.builds(Release, st.text(max_size=64), st.integers(1, 2**63 - 1)),
    st.builds(LogReminder, NATURALS),
    st.builds(DiskNotice, NATURALS, NATURALS),
    st.builds(LogNotice, last_index=NATURALS, proposed_id=st.none() | CLUSTER_IDS, is_old=st.booleans()),
    st.builds(
        ClusterNotice,
        st.none() | st.builds(Binding, CLUSTER_IDS, POSITIVES, st.booleans(), st.tuples(CLUSTER_IDS)),
        NATURALS,
    ),
)
HANDSHAKES = st.one_of(
    st.builds(Hello, NATURALS, st.text(min_size=1, max_size=64), NODE_IDS, NATURALS, st.booleans(), POSITIVES),
    st.builds(Refusal, st.text(max_size=500)),
    st.builds(Settings, st.lists(st.tuples(NODE_IDS, NODE_IDS), max_size=3).map(tuple)),
)


@given(MESSAGES)
def test_a_message_round_trips_through_its_encoding(message: Message) -> None:
    assert decode(encode(message)) == message


@given(HANDSHAKES)
def test_a_handshake_round_trips_but_does_not_decode_as_a_regular_message(message: Handshake) -> None:
    assert decode_handshake(encode(message)) == message
    with pytest.raises(ProtocolError):
        decode(encode(message))


@pytest.mark.parametrize("origin", ["", "n1 1", "n1\n", "ä", "n" * 65])
def test_a_message_with_an_invalid_origin_is_refused(origin: str) -> None:
    with pytest.raises(ProtocolError):
        decode(encode(IntakeDelta((RawRunMessage(origin, 1, (b"x",)),))))


def test_message_tags_never_change() -> None:
    tags = [kind.__struct_config__.tag for kind in (Hello, Refusal, *get_args(Message), Settings)]
    assert tags == [*range(1, 20), 21, 22, 23, 24, 25, 26, 27, 28, 29, 30, 31, 33, 32, 20]


@given(st.binary(max_size=200))
@example(b"")
def test_random_bytes_either_decode_as_a_valid_message_or_raise_a_protocol_error(payload: bytes) -> None:
    try:
        message = decode(payload)
    except ProtocolError:
        return
    assert encode(message) == payload


@given(MESSAGES, st.integers(0, 2**32))
def test_a_mutated_message_either_decodes_as_a_valid_message_or_raises_a_protocol_error(
    message: Message, seed: int
) -> None:
    draw = random.Random(seed)
    payload = bytearray(encode(message))
    for _ in range(draw.randint(1, 3)):
        position = draw.randrange(len(payload))
        payload[position : position + draw.randint(0, 2)] = draw.randbytes(draw.randint(0, 2))
        payload = payload or bytearray(b"\x80")
    try:
        altered = decode(bytes(payload))
    except ProtocolError:
        return
    assert encode(altered) == payload


TERM = 2**40
VOTE = [5, TERM, 7, 8, True, False]
REPORT = [10, 1, "leader", "n1", 1, 1, 1, 1, "f" * 64, True, False]


@pytest.mark.parametrize(
    "wrong",
    [
        VOTE[:-1],
        [*VOTE, 0],
        [],
        5,
        None,
        {"term": 1},
        [99, TERM],
        [1.0, TERM],
        ["5", *VOTE[1:]],
        [5.0, *VOTE[1:]],
        [[5], *VOTE[1:]],
        [{}, *VOTE[1:]],
        [2, "a handshake's tag"],
        [5, -1, 7, 8, True, False],
        [5, 2**63, 7, 8, True, False],
        [5, 2**70, 7, 8, True, False],
        [5, 1.0, 7, 8, True, False],
        [5, "1", 7, 8, True, False],
        [5, True, 7, 8, True, False],
        [5, TERM, 7, 8, 1, False],
        [5, TERM, 7, 8, None, False],
        [5, TERM, 7, 8, True, 0],
        [12],
        [12, -1],
        [12, 2**63],
        [12, 1.0],
        [12, None],
        [12, TERM, 1],
        [13, TERM],
        [13, TERM, -1],
        [14],
        [14, -1],
        [14, 1.0],
        [3, 1, 2, 3, 4, [[5, "text"]]],
        [3, 1, 2, 3, 4, [[5, b"a", b"b"]]],
        [3, 1, 2, 3, 4, [5, b"a"]],
        [3, 1, 2, 3, 4, {}],
        [9, [["n1.1", 0, [b"sequences begin at 1"]]]],
        [9, [["n1.1", 1, []]]],
        [9, [["", 1, [b"a"]]]],
        [9, [["x" * 65, 1, [b"a"]]]],
        [9, [[b"n1.1", 1, [b"a"]]]],
        [7, 1, 2, 3, 4, bytes(31), 0, b""],
        [10, 1, "king", None, 1, 1, 1, 1, "", True, False],
        [10, 1, "leader", "n1\n", 1, 1, 1, 1, "", True, False],
        [10, 1, "leader", "n1", 1, 1, 1, 1, "F" * 64, True, False],
    ],
)
def test_a_message_with_a_wrong_structure_field_type_or_value_range_is_refused(wrong: object) -> None:
    with pytest.raises(ProtocolError):
        decode(cbor2.dumps(wrong))


@pytest.mark.parametrize("right", [VOTE, REPORT, [12, TERM], [3, 1, 2, 3, 4, [[5, b"a"]]], [9, [["n1.1", 1, [b"a"]]]]])
def test_well_formed_cbor_messages_round_trip(right: list[object]) -> None:
    assert encode(decode(cbor2.dumps(right))) == cbor2.dumps(right)


@pytest.mark.parametrize(
    ("what", "payload"),
    [
        ("trailing bytes", encode(TermNotice(1)) + b"\x00"),
        ("two messages", encode(TermNotice(1)) * 2),
        ("a truncated message", encode(TermNotice(TERM))[:-1]),
        ("an indefinite array", b"\x9f\x0b\x01\xff"),
        ("an indefinite byte string", b"\x86\x03\x01\x01\x01\x01\x81\x82\x01\x5f\x41a\xff"),
        ("a number longer than need be", b"\x82\x0b\x18\x01"),
        ("a number as a big number", b"\x82\x0b\xc2\x41\x05"),
        ("the self-description tag", b"\xd9\xd9\xf7" + encode(TermNotice(1))),
        ("an unknown tag", b"\xda\x00\x01\x00\x00" + encode(TermNotice(1))),
        ("a shared reference", b"\xd8\x1c\x82\x0b\xd8\x1d\x00"),
        ("a regular expression", b"\x82\x0b\xd8\x23\x61("),
        ("a date", b"\xc0\x74" + b"2026-01-01T00:00:00Z"),
        ("deep nesting", b"\x81" * 100_000),
        ("deep nesting of maps", b"\xa1" * 100_000),
        ("a byte string of 2**62 bytes", b"\x5b\x40" + bytes(7)),
        ("an array of 2**62 elements", b"\x9b\x40" + bytes(7)),
        ("text that is not UTF-8", b"\x82\x02\x61\xff"),
        ("undefined", b"\xf7"),
        ("a break", b"\xff"),
    ],
)
def test_noncanonical_cbor_is_refused(what: str, payload: bytes) -> None:
    with pytest.raises(ProtocolError):
        decode(payload)


@pytest.mark.parametrize("tag", [*range(64), 100, 256, 258, 260, 261, 1004, 43000, 55799, 2**32])
def test_a_cbor_tag_is_refused(tag: int) -> None:
    head = b"\xdb" + tag.to_bytes(8, "big") if tag >= 2**32 else b"\xda" + tag.to_bytes(4, "big")
    with pytest.raises(ProtocolError, match="tag"):
        decode(head + b"\x61x")


def test_a_decode_error_names_the_expected_type_and_the_position() -> None:
    with pytest.raises(ProtocolError, match=r"Expected `int`, got `str` - at `\$\[1\]`"):
        decode(cbor2.dumps([5, "1", 7, 8, True, False]))


def test_a_large_message_round_trips_with_little_size_overhead() -> None:
    entries = tuple((5, bytes([number]) * 10_240) for number in range(100))
    message = AppendEntries(5, 100_000, 5, 100_000, entries)
    payload = encode(message)
    assert len(payload) < 100 * 10_240 + 1000
    assert decode(payload) == message
