"""Real transports on loopback, and a stranger who connects to them."""

import asyncio
import contextlib
import socket
import struct
from collections.abc import AsyncIterator, Callable

import pytest

from raftbook.cluster.replication.network.frames import HANDSHAKE_EPOCH, KEEP_ALIVE, FrameDecoder, encode_frame
from raftbook.cluster.replication.network.messages import (
    OLDEST_PROTOCOL_VERSION,
    PROTOCOL_VERSION,
    ClusterNotice,
    Hello,
    Message,
    Settings,
    decode,
    decode_handshake,
    encode,
)
from raftbook.cluster.replication.network.peer_connection import TransportLimits
from raftbook.cluster.replication.network.transport import TcpPeerTransport
from tests.support.peer_callbacks import EMPTY_NODE

CLUSTER = "test-3"
HOST = "127.0.0.1"
PEER_EPOCH = 77
DEADLINE_S = 10.0
NOWHERE = (HOST, 1)


class Endpoint:
    """A transport and what it told."""

    def __init__(
        self,
        node_id: str,
        peers: dict[str, tuple[str, int]],
        *,
        port: int = 0,
        cluster: str = CLUSTER,
        start: int = 1,
        notice: ClusterNotice | None = None,
        settings: dict[str, str] | None = None,
        limits: TransportLimits | None = None,
        on_message: Callable[[str, Message], None] | None = None,
    ) -> None:
        self.node_id = node_id
        self.told: list[tuple[object, ...]] = []
        self.hellos: dict[str, Hello] = {}
        self.on_message = on_message or (lambda peer, message: self.told.append(("message", peer, message)))
        self.transport = TcpPeerTransport(
            node_id=node_id,
            cluster=cluster,
            start=start,
            listen_address=(HOST, port),
            peers=peers,
            limits=limits,
            settings=settings,
        )
        self.callbacks = EMPTY_NODE._replace(
            is_fresh=lambda: start == 1,
            on_connected=self._connected,
            on_disconnected=lambda peer: self.told.append(("disconnected", peer)),
            on_message=lambda peer, message: self.on_message(peer, message),  # noqa: PLW0108 (tests replace it)
            notice=lambda: notice or ClusterNotice(),
        )

    def _connected(self, peer: str, hello: Hello) -> None:
        self.hellos[peer] = hello
        self.told.append(("connected", peer))

    @property
    def messages(self) -> list[object]:
        return [entry[2] for entry in self.told if entry[0] == "message"]

    def count(self, kind: str) -> int:
        return sum(entry[0] == kind for entry in self.told)


@pytest.fixture
async def start_node() -> AsyncIterator[Callable[..., Endpoint]]:
    async with contextlib.AsyncExitStack() as stack:

        async def start(*args: object, **kwargs: object) -> Endpoint:
            node = Endpoint(*args, **kwargs)  # type: ignore[arg-type]
            await node.transport.start(node.callbacks)
            stack.push_async_callback(node.transport.stop)
            return node

        yield start


class Stranger:
    """The other end of a connection, frame by frame."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.reader, self.writer = reader, writer
        self.frames = FrameDecoder(epoch=HANDSHAKE_EPOCH, max_payload_size_bytes=2**24)
        self.peer_epoch = HANDSHAKE_EPOCH

    @classmethod
    async def connect(cls, node: Endpoint) -> Stranger:
        return cls(*await asyncio.open_connection(HOST, node.transport.listen_port))

    def write(self, payload: bytes, *, epoch: int | None = None) -> None:
        self.writer.write(encode_frame(self.peer_epoch if epoch is None else epoch, payload))

    def say_hello(self, **changes: object) -> None:
        fields = {
            "protocol_version": PROTOCOL_VERSION,
            "cluster": CLUSTER,
            "node_id": "n1",
            "start": 5,
            "fresh": False,
            "epoch": PEER_EPOCH,
        }
        hello = Hello(**(fields | changes))  # type: ignore[arg-type]
        self.write(encode(hello), epoch=HANDSHAKE_EPOCH)
        if OLDEST_PROTOCOL_VERSION <= hello.protocol_version <= PROTOCOL_VERSION:
            self.write(encode(ClusterNotice()), epoch=HANDSHAKE_EPOCH)
            self.write(encode(Settings()), epoch=HANDSHAKE_EPOCH)

    async def next_payload(self) -> bytes | None:
        """The next payload, None at the end of the stream."""
        async with asyncio.timeout(DEADLINE_S):
            while (payload := self.frames.next_payload()) is None:
                try:
                    data = await self.reader.read(65_536)
                except ConnectionResetError:
                    return None
                if not data:
                    return None
                self.frames.receive(data)
        return payload

    async def next_message(self) -> Message | None:
        while (payload := await self.next_payload()) == KEEP_ALIVE:
            pass
        return None if payload is None else decode(payload)

    async def shake_hands(self, **changes: object) -> None:
        self.say_hello(**changes)
        payload = await self.next_payload()
        assert payload is not None
        hello = decode_handshake(payload)
        assert isinstance(hello, Hello)
        assert isinstance(decode_handshake(await self.next_payload()), ClusterNotice)
        assert isinstance(decode_handshake(await self.next_payload()), Settings)
        self.hello = hello
        self.peer_epoch = hello.epoch
        self.frames.expect(epoch=PEER_EPOCH, max_payload_size_bytes=2**24)
        self.write(KEEP_ALIVE)

    async def expect_end(self) -> None:
        while await self.next_payload() is not None:
            pass
        self.writer.close()

    def reset(self) -> None:
        self.writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        self.writer.transport.abort()
