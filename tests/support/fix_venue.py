"""The FIX acceptor before a MemoryNode, and a client that is written by hand."""

import asyncio
import re
import socket
import time

from raftbook.extras.fix.acceptor import FixAcceptor
from raftbook.serving.process.node_app import server_of
from raftbook.vocabulary.commands import AddAsset, AddInstrument, Deposit, NewOrder
from raftbook.vocabulary.types import Number, OrderType, Side, TimeInForce
from tests.support.fix_text import stamp, texts_of, wire
from tests.support.keyed_venue import ACME
from tests.support.memory_node import MemoryNode
from tests.support.server import free_listener

ASSETS = {"COIN": 0, "USD": 2}


class Client:
    def __init__(self, reader, writer, sender: str, target: str) -> None:
        self.reader, self.writer, self.names, self.number = reader, writer, f"49={sender}|56={target}", 0
        self.numbers: list[int] = []
        """Of the messages that it has read."""

    def send(self, text: str) -> None:
        self.number += 1
        self.writer.write(wire(f"{text}|{self.names}|34={self.number}|52={stamp(time.time())}"))

    async def next(self) -> str:
        """Empty at the end."""
        try:
            data = await self.reader.readuntil(b"\x0110=") + await self.reader.readexactly(4)
        except asyncio.IncompleteReadError, ConnectionError:
            return ""
        text = texts_of(data)[0]
        self.numbers.append(int(re.search(r"\|34=(\d+)", text)[1]))
        return re.sub(r"\|34=\d+", "", text)

    async def ask(self, *texts: str) -> list[str]:
        """All that comes before the answer to a TestRequest, or before the end."""
        await asyncio.sleep(0.01)
        for text in (*texts, "35=1|112=end"):
            self.send(text)
        found = []
        while (text := await self.next()) not in ("35=0|112=end", ""):
            found.append(text)
        return found


class FixVenue:
    def __init__(self, config=None, tls=None, *, node=None) -> None:
        self.node = node or MemoryNode(config)
        if node is None:
            self.node.execute(ACME)
        self.server = server_of(self.node, tls)
        self.app = self.server.server_state.app
        self.interface = FixAcceptor(self.app.exchange_service, self.server, self._bind, self.app.fix_figures)
        self._writers = []

    def _bind(self):
        listener = free_listener()
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 4096)
        self.address = listener.getsockname()
        return listener

    async def __aenter__(self):
        self.interface.start()
        self._serving = asyncio.create_task(self.server.serve([]))
        return self

    async def __aexit__(self, *_):
        self.interface.stop()
        for writer in self._writers:
            writer.transport.abort()
        self.server.should_exit = True
        await self._serving

    async def connect(self, sender="alice", target="RAFTBOOK-MD", **options) -> Client:
        reader, writer = await asyncio.open_connection(*self.address, **options)
        self._writers.append(writer)
        return Client(reader, writer, sender, target)

    async def log_on(self, sender="alice", more="", **options) -> Client:
        client = await self.connect(sender, **options)
        assert await client.ask(f"35=A|98=0|108=3600{more}") == ["35=A|98=0|108=3600"]
        return client

    def shrink(self, kept: int) -> None:
        """The limits on reports become multiples of this number, and not of 10,000."""
        exchange = self.node.state.exchange
        exchange.registry.closed.kept = kept
        exchange.sessions.measure_pools(exchange)

    def order(self, side: Side, price: int, quantity: int, **more) -> None:
        terms = (side, OrderType.LIMIT, TimeInForce.GTC, Number(price, 0), Number(quantity, 0))
        self.node.execute(NewOrder("ACME", side.label, f"o{self.node.taken}", *terms, **more))


class Market(FixVenue):
    """With the instrument COIN, which is quoted in USD, and with sessions of alice and of another account."""

    async def __aenter__(self):
        await super().__aenter__()
        coin = AddInstrument("COIN", 2, 0, Number(1, 2), Number(1, 0), base_asset="COIN", quote_asset="USD")
        money = [Deposit(name, asset, Number(10**6, 0), asset + name) for name in ("alice", "bob") for asset in ASSETS]
        self.node.execute(*(AddAsset(*asset) for asset in ASSETS.items()), coin, *money)
        self._other = await self.log_on("bob", target="RAFTBOOK")
        await self.log_on_again()
        return self

    async def log_on_again(self) -> None:
        self.ask = (await self.log_on(target="RAFTBOOK")).ask

    async def of_other(self, fields: str) -> None:
        await self._other.ask(f"35=D|11=o{self._other.number}|59=1|{fields}")
