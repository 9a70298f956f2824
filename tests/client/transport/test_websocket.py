"""The client finds the messages that the library has framed, however the bytes are cut."""

import asyncio
import random
from unittest.mock import Mock

import pytest
from websockets.client import ClientProtocol
from websockets.exceptions import ConnectionClosed
from websockets.server import ServerProtocol
from websockets.uri import parse_uri

from raftbook.client.policy.timeouts import TIMEOUT_STEPS
from raftbook.client.transport.websocket import MAX_MESSAGE_BYTES, MAX_UNREAD, WebSocket


def connected():
    """The server has yet to send its answer to the handshake."""
    client, server = WebSocket(ClientProtocol(parse_uri("ws://n1/"))), ServerProtocol()
    client.connection_made(Mock(asyncio.Transport))
    server.receive_data(client.protocol.connect().serialize())
    server.send_response(server.accept(server.events_received()[0]))
    return client, server


@pytest.mark.parametrize("seed", range(12))
async def test_each_message_is_available_as_soon_as_its_last_byte_arrives(seed):
    (client, server), draw, sent, ends = connected(), random.Random(seed), [], []
    data, pings, cuts = b"", 0, set()
    for _ in range(12):
        sizes = draw.choices((0, 1, 125, 126, 65_535, 65_536), k=draw.choice((1, 1, 3)))
        pieces, is_text = [draw.randbytes(size).hex()[:size].encode() for size in sizes], draw.random() < 0.5
        sent.append(b"".join(pieces).decode() if is_text else b"".join(pieces))
        (server.send_text if is_text else server.send_binary)(pieces.pop(0), fin=not pieces)
        while pieces:
            server.send_ping(b"there?")
            pings += 1
            server.send_continuation(pieces.pop(0), fin=not pieces)
        for frame in server.data_to_send():
            data += frame
            cuts.update(draw.sample(range(len(data) - 3, len(data) + 11), seed))
        ends.append(len(data))
    server.send_close(4008, "behind")
    data, at = data + b"".join(server.data_to_send()) + b"\x81\x01x", 0
    for cut in sorted({*cuts, len(data)}):
        client.data_received(data[at:cut])
        at = cut
        assert len(client.messages) == sum(end <= cut for end in ends)
    client.connection_lost(None)
    assert list(client.messages) == sent
    assert sum(call.args[0][0] == 0x8A for call in client.transport.write.call_args_list) == pings
    client.messages.clear()
    with pytest.raises(ConnectionClosed, match=r"4008.*behind"):
        await client.wait()


@pytest.mark.parametrize(
    ("frames", "code"),
    [
        pytest.param(b"\x81\1\xff", 1007, id="not UTF-8"),
        pytest.param(b"\x81\x80", 1002, id="masked"),
        pytest.param(b"\xc1\0", 1002, id="compressed"),
        pytest.param(b"\x83\0", 1002, id="unknown"),
        pytest.param(b"\x80\0", 1002, id="no first fragment"),
        pytest.param(b"\x01\0\x81\0", 1002, id="no last fragment"),
        pytest.param(b"\x89\x7e", 1002, id="a long ping"),
        pytest.param(b"\x01\1x\x80\x7f" + MAX_MESSAGE_BYTES.to_bytes(8), 1009, id="too long"),
    ],
)
async def test_an_invalid_frame_ends_the_connection(frames, code):
    client, server = connected()
    client.data_received(b"".join(server.data_to_send()) + b"\x81\1a" + frames)
    client.data_received(b"\x81\1b")
    assert (list(client.messages), client.transport.abort.call_count) == (["a"], 1)
    server.receive_data(client.transport.write.call_args.args[0])
    assert server.close_rcvd.code == code


def writable():
    client, server = connected()
    client.data_received(b"".join(server.data_to_send()))
    client.transport.is_closing.return_value = False
    return client, server


@pytest.mark.parametrize("kind", ["TEXT", "BINARY"])
async def test_the_websockets_library_parses_the_frames_that_the_client_writes(kind):
    (client, server), messages = writable(), [b"a" * size for size in (0, 1, 125, 126, 65_535)]
    assert [client.write([(one, kind == "TEXT") for one in messages]) for _ in range(2)] == [True, True]
    first, second = (call.args[0] for call in client.transport.write.call_args_list)
    assert first != second, "each frame has a new mask"
    server.receive_data(first)
    frames = [(frame.opcode.name, frame.fin, frame.data) for frame in server.events_received()]
    assert frames == [(kind, True, message) for message in messages]


@pytest.mark.parametrize("obstacle", ["a long message", "a full socket", "a close frame", "a closing socket"])
async def test_the_fast_write_path_declines_long_messages_and_full_or_closing_sockets(obstacle):
    client, _ = writable()
    client.transport.is_closing.return_value = obstacle == "a closing socket"
    if obstacle == "a full socket":
        client.pause_writing()
    if obstacle == "a close frame":
        client.protocol.send_close()
    assert not client.write([(b"a", False), (bytes(65_536 if obstacle == "a long message" else 1), False)])
    client.transport.write.assert_not_called()


async def test_socket_reads_pause_while_too_many_messages_are_unread():
    client, server = connected()
    client.data_received(b"".join(server.data_to_send()) + b"\x81\1a" * (MAX_UNREAD + 1))
    client.transport.pause_reading.assert_not_called()
    client.data_received(b"\x81\1a")
    client.transport.pause_reading.assert_called_once()
    assert [client.take() for _ in range(5)] == ["a"] * 5
    client.transport.resume_reading.assert_called_once()


async def test_a_long_message_keeps_the_connection_alive_while_it_arrives():
    client, server = connected()
    client.data_received(b"".join(server.data_to_send()) + b"\x81\x7d")
    client.start_keepalive()
    for _ in range(100):
        await asyncio.sleep(1)
        client.data_received(b"a")
    assert client.state.name == "OPEN"
    await asyncio.sleep(client.ping_interval * (2 + 1 / TIMEOUT_STEPS) + 0.1)
    assert client.protocol.close_sent.reason == "keepalive ping timeout"
    client.connection_lost(None)
