"""What is read past the WebSocket library is what the library would have read, whatever comes, in whatever pieces."""

import asyncio
from itertools import pairwise
from typing import NamedTuple

import pytest
from hypothesis import assume, example, given, settings
from hypothesis import strategies as st
from websockets.frames import Frame, Opcode
from websockets.protocol import SEND_EOF, State
from websockets.server import ServerProtocol

from raftbook.cluster.config.cluster import LimitsConfig
from raftbook.serving.server.client_frames import frame_bytes, read_plain_frames
from raftbook.serving.server.connection import ServerState
from raftbook.serving.server.conversation import GOING_AWAY
from raftbook.serving.server.quota import Share, quota_of_bodies
from raftbook.serving.server.request_head import RequestHead
from raftbook.serving.server.websocket_protocol import MAX_FRAME_BYTES, SLICE_FRAMES, NodeWebSocketProtocol
from tests.support.effort import tries

FIELDS = [
    (b"host", b"node"),
    (b"upgrade", b"websocket"),
    (b"connection", b"upgrade"),
    (b"sec-websocket-key", b"AAAAAAAAAAAAAAAAAAAAAA=="),
    (b"sec-websocket-version", b"13"),
]


def frame(opcode: Opcode, payload: bytes, *, fin: bool = True, mask: bool = True) -> bytes:
    return Frame(opcode, payload, fin=fin).serialize(mask=mask)


def long_frame(payload: bytes) -> bytes:
    """Its length in 8 bytes, though 2 would do: the library takes it."""
    return bytes((0x81, 0xFF)) + len(payload).to_bytes(8, "big") + bytes(4) + payload


FRAGMENT = frame(Opcode.TEXT, b"frag", fin=False)

texts = st.sampled_from([b"", b"{}", b"order", b"a" * 125, b"b" * 126, b"c" * 300])
plain = texts.map(lambda payload: frame(Opcode.TEXT, payload))
odd = st.sampled_from(
    [
        frame(Opcode.TEXT, "ä".encode()),
        frame(Opcode.BINARY, b"{}"),
        frame(Opcode.BINARY, b"\xff" * 200),
        frame(Opcode.PING, b"1234"),
        frame(Opcode.PONG, b"1234"),
        FRAGMENT,
        frame(Opcode.CONT, b"ment", fin=False),
        frame(Opcode.CONT, b"end"),
        long_frame(b"long"),
    ]
)
wrong = st.sampled_from(
    [
        frame(Opcode.CLOSE, b"\x03\xe8bye"),
        frame(Opcode.TEXT, b"\xff"),
        frame(Opcode.TEXT, b"unmasked", mask=False),
        b"\xc1\x81" + bytes(4) + b"c",
        b"\x83\x80" + bytes(4),
        b"\x81\xff" + b"\x7f" * 8 + bytes(4),
        b"\x89\xfe\x00\x7e" + bytes(4 + 126),
    ]
)
streams = st.lists(st.one_of(plain, plain, plain, odd, plain, plain, wrong), max_size=12).map(b"".join)


class RecordedTransport:
    """What a protocol does to its connection."""

    def __init__(self) -> None:
        self.written = b""
        self.closed = False

    def write(self, data: bytes) -> None:
        self.written += data

    def close(self) -> None:
        self.closed = True

    abort = close

    def is_closing(self) -> bool:
        return self.closed

    def get_write_buffer_size(self) -> int:
        return 0

    def get_extra_info(self, _name: str, default: object = None) -> object:
        return default

    def pause_reading(self) -> None:
        """A test reads on all the same."""

    resume_reading = pause_reading


class Listener:
    """An interface that hears everything. It holds the connection for one iteration after `takes` messages."""

    is_busy = False

    def __init__(self, socket, takes) -> None:
        self.socket, self.takes, self.heard, self.calls = socket, iter(takes), [], 0

    def take(self, messages, is_text) -> int:
        assert self.socket.is_listening
        self.calls += 1
        count = next(self.takes, None)
        self.heard += [message.decode() if is_text else message for message in messages[:count]]
        if count is not None:
            self.socket.hold(asyncio.sleep(0))
        return len(messages[:count])

    async def closed(self) -> None:
        pass


class Told(NamedTuple):
    heard: list
    written: bytes
    closed: bool


def opened(takes=()):
    """A connection after its handshake, its transport, and its interface."""
    budget = quota_of_bodies(1 << 30, 1 << 30)
    protocol = NodeWebSocketProtocol(ServerState(None, LimitsConfig()), Share(budget, "client"), lambda: None)
    transport, listener = RecordedTransport(), Listener(protocol, takes)
    protocol.connection_made(transport)
    protocol.open(RequestHead("GET", b"/v1/stream", "1.1", FIELDS), [], lambda _: listener)
    transport.written = b""
    return protocol, transport, listener


async def told(pieces, takes=()):
    """What a connection tells its interface, and does to its client."""
    protocol, transport, listener = opened(takes)
    for piece in pieces:
        if transport.closed:
            break
        protocol.data_received(piece)
        await asyncio.sleep(0)
    while protocol.state.tasks or (protocol._is_paused and not transport.closed):  # noqa: ASYNC110 (no event tells it)
        await asyncio.sleep(0)
    return Told(listener.heard, transport.written, transport.closed)


def told_by_the_library(stream):
    """The same of the library alone, which gets every byte by itself: of a piece with a wrong frame in it, it would
    drop what is right before that as well.
    """
    library = ServerProtocol(state=State.OPEN, max_size=MAX_FRAME_BYTES)
    heard, fragments, written, is_text = [], [], [], False
    for byte in stream:
        library.receive_data(bytes([byte]))
        for event in library.events_received():
            if event.opcode in (Opcode.TEXT, Opcode.BINARY, Opcode.CONT):
                is_text = event.opcode is Opcode.TEXT or (event.opcode is Opcode.CONT and is_text)
                fragments.append(bytes(event.data))
                if event.fin:
                    message, fragments = b"".join(fragments), []
                    try:
                        heard.append(message.decode() if is_text else message)
                    except UnicodeDecodeError:
                        library.fail(1007, "a text message must be valid UTF-8")
        written += library.data_to_send()
        if SEND_EOF in written:
            break
    return Told(heard, b"".join(written), SEND_EOF in written)


def in_pieces(stream, cuts):
    edges = [0, *sorted({cut % (len(stream) + 1) for cut in cuts}), len(stream)]
    return [stream[begin:end] for begin, end in pairwise(edges) if begin < end]


@pytest.mark.wide
@settings(max_examples=tries(60))
@example(FRAGMENT + frame(Opcode.TEXT, b"amidst"), [], [8])
@given(streams, st.lists(st.integers(0, 4_000), max_size=8), st.lists(st.integers(1, 8), min_size=1, max_size=12))
def test_the_frame_reader_behaves_like_the_websocket_library_on_any_input(stream, cuts, takes):
    pieces = in_pieces(stream, cuts)

    async def compare():
        expected = told_by_the_library(stream)
        assert await told(pieces) == expected
        assert await told(pieces, takes) == expected

    asyncio.run(compare())


def test_frames_are_read_correctly_however_the_reads_split_them():
    orders = [f'{{"request_id":{number}}}' for number in range(100)]
    stream = b"".join(frame(Opcode.TEXT, order.encode()) for order in orders)
    for size in (1, 7, 100, 4_000):
        pieces = [stream[at : at + size] for at in range(0, len(stream), size)]
        assert asyncio.run(told(pieces)) == Told(orders, b"", False)


async def test_all_plain_frames_from_one_socket_read_reach_the_listener_in_one_call():
    protocol, _, listener = opened()
    protocol.data_received(frame(Opcode.TEXT, b"order") * 100)
    assert (len(listener.heard), listener.calls) == (100, 1)


@pytest.mark.parametrize(
    ("payload", "per_turn"),
    [(b"order", SLICE_FRAMES), ("ü".encode(), SLICE_FRAMES), (b" " * 1_000, 65)],
    ids=["plain", "for the library", "long"],
)
async def test_a_burst_is_read_in_slices_that_limit_both_frames_and_bytes(payload, per_turn):
    protocol, _, listener = opened()
    protocol.data_received(frame(Opcode.TEXT, payload) * (2 * per_turn + 1))
    counts = []
    for _ in range(3):
        counts.append(len(listener.heard))
        await asyncio.sleep(0)
    assert counts == [per_turn, 2 * per_turn, 2 * per_turn + 1]


async def test_reading_pauses_while_the_client_does_not_read_its_answers():
    protocol, transport, listener = opened()
    protocol.pause_writing()
    protocol.data_received(frame(Opcode.PING, b"") + frame(Opcode.TEXT, b"order"))
    assert (listener.heard, transport.written) == ([], b"\x8a\x00")
    protocol.resume_writing()
    await asyncio.sleep(0)
    assert listener.heard == ["order"]


def test_a_close_frame_in_buffered_input_is_still_read_at_shutdown():
    async def end() -> bool:
        protocol, transport, _ = opened([1])
        waits = frame(Opcode.TEXT, b"queued") + frame(Opcode.TEXT, b" " * MAX_FRAME_BYTES)
        protocol.data_received(waits + frame(Opcode.CLOSE, b"\x03\xe8"))
        assert not transport.closed, "a slice was read, and the interface holds the connection"
        protocol.end(GOING_AWAY, "the node is shutting down")
        for _ in range(10):
            await asyncio.sleep(0)
        return transport.closed

    assert asyncio.run(end())


@given(st.lists(plain, max_size=8), odd | wrong, st.integers(0, 200))
def test_the_fast_reader_stops_at_the_first_frame_that_is_not_plain(frames, other, cut):
    assume(frames or other[0] != 0x82)  # Binary frames are plain too, but not together with text.
    data = b"".join(frames)
    read = read_plain_frames(b"any" + data + other[:cut], 3, SLICE_FRAMES)
    assert [3 + len(b"".join(frames[: count + 1])) for count in range(len(frames))] == read.ends
    assert len(read.payloads) == len(frames)


@given(plain | odd, st.binary(max_size=20))
def test_the_length_of_a_frame_is_known_once_its_header_is_complete(one, behind):
    lengths = [frame_bytes(b"x" + (one + behind)[:size], 1) for size in range(len(one + behind) + 1)]
    known = lengths.index(len(one))
    assert set(lengths[:known]) <= {None}
    assert set(lengths[known:]) == {len(one)}
    assert known <= 10
