"""A client of /ws-api/v3."""

import asyncio
import json
from contextlib import asynccontextmanager
from typing import TYPE_CHECKING

from websockets.asyncio.client import connect

from tests.extras.binance.signing import ed25519

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    from websockets.asyncio.client import ClientConnection

    from raftbook.security.signing import ApiKey
    from tests.support.memory_node import MemoryNode

PATIENCE_S = 10.0


class WsClient:
    """With a key, or with the name of an account where no keys are required."""

    def __init__(self, connection: ClientConnection, service: MemoryNode, key: ApiKey | str) -> None:
        self.connection = connection
        self.service = service
        self.key = key
        self.heard: list[dict] = []
        """Messages that were not asked for yet."""
        self._requests = 0

    def signed(self, **params: object) -> dict[str, object]:
        """The parameters with a key, the time and a signature."""
        is_name = isinstance(self.key, str)
        params = {
            "apiKey": self.key if is_name else self.key.key_id,
            "timestamp": self.service.log_time_now // 10**6,
            **params,
        }
        # As JSON has them, so `true` is in small letters.
        written = {name: value if isinstance(value, str) else json.dumps(value) for name, value in params.items()}
        text = "&".join(f"{name}={written[name]}" for name in sorted(written))
        return {**params, "signature": "anything" if is_name else ed25519(self.key, text)}

    async def say(self, method: str, **params: object) -> int:
        """Returns the id of the request."""
        self._requests += 1
        await self.connection.send(json.dumps({"id": self._requests, "method": method, "params": params}))
        return self._requests

    async def hear(self) -> dict:
        """The next message."""
        if self.heard:
            return self.heard.pop(0)
        async with asyncio.timeout(PATIENCE_S):
            return json.loads(await self.connection.recv())

    async def ask(self, method: str, **params: object) -> dict:
        """The answer. Events before it are heard later."""
        number, events = await self.say(method, **params), []
        while (message := await self.hear()).get("id") != number:
            events.append(message)
        self.heard = events
        return message

    async def done(self, method: str, **params: object):
        """The result of a request that succeeds."""
        answer = await self.ask(method, **params)
        assert answer["status"] == 200, answer
        return answer["result"]

    async def events(self, count: int) -> list[dict]:
        """The next events, all of subscription 0."""
        messages = [await self.hear() for _ in range(count)]
        assert {message["subscriptionId"] for message in messages} == {0}
        return [message["event"] for message in messages]


@asynccontextmanager
async def open_ws(url: str, service: MemoryNode, key: ApiKey | str, query: str = "") -> AsyncIterator[WsClient]:
    async with connect(f"{url.replace('http', 'ws', 1)}/ws-api/v3{query}") as connection:
        yield WsClient(connection, service, key)
