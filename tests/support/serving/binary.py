"""A client of the binary stream."""

from contextlib import asynccontextmanager

import cbor2
import httpx2
import msgspec

from tests.support.api_keys import headers_for
from tests.support.keyed_venue import ADMIN, config_with_keys, venue_of
from tests.support.server import serve
from tests.support.stream_client import open_stream

ACCEPTED, REJECTED, PENDING, ERROR, INSTRUMENT = range(1, 6)


class Binary:
    def __init__(self, stream, venue) -> None:
        self.stream, self.venue = stream, venue
        self.instruments = []

    async def send(self, *commands: bytes, wait_ms=None) -> None:
        await self.stream.connection.send(cbor2.dumps([[at, wait_ms, one] for at, one in enumerate(commands)]))

    async def hear(self, count=1) -> list:
        answers = []
        while len(answers) < count:
            for answer in msgspec.msgpack.decode(await self.stream.connection.recv()):
                (self.instruments if answer[0] == INSTRUMENT else answers).append(answer)
        return answers

    async def ask(self, command: bytes, wait_ms=None) -> list:
        await self.send(command, wait_ms=wait_ms)
        (answer,) = await self.hear()
        return answer


@asynccontextmanager
async def binary(key=ADMIN, *, is_upgraded=True, subprotocols=("other", "raftbook.binary.1"), **limits):
    venue = await venue_of(config_with_keys(**limits), is_upgraded=is_upgraded)
    request = httpx2.Request("GET", "http://localhost/v1/stream")
    headers = {} if key is None else headers_for(key, venue.node, request)
    async with (
        serve(venue.app) as url,
        open_stream(url, additional_headers=headers, subprotocols=subprotocols, max_size=None) as stream,
    ):
        yield Binary(stream, venue)
