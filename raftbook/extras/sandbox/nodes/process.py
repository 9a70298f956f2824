"""The process of a sandbox's node. It serves the controlling process (director.py), and exits with it."""

import asyncio
import contextlib
import os
import shutil
import socket
import sys
import time
from collections.abc import Mapping
from functools import partial
from typing import Final

import msgspec

from raftbook.basics.listening import ListenAddress
from raftbook.basics.standard_error import drain_standard_error
from raftbook.basics.systems import parent_connection
from raftbook.basics.tasks import lasting
from raftbook.cluster.config.cluster import Config
from raftbook.cluster.config.cluster_file import parse_config
from raftbook.cluster.member.storage_folder import StorageFolder
from raftbook.errors import NoQuorumError
from raftbook.extras.binance.api import binance_api
from raftbook.extras.fix.acceptor import FixAcceptor
from raftbook.extras.local_cluster import peer_routes
from raftbook.extras.sandbox.faults import Fault
from raftbook.extras.sandbox.link import Link
from raftbook.extras.sandbox.market.markets import Values
from raftbook.extras.sandbox.market.quoting import units_of
from raftbook.extras.sandbox.market.rate_limits import Limit
from raftbook.extras.sandbox.market.traders import TRADERS
from raftbook.extras.sandbox.nodes import wallet
from raftbook.extras.sandbox.nodes.commands import FaultyService
from raftbook.extras.sandbox.nodes.layer import Layer
from raftbook.extras.sandbox.nodes.limits import BinanceLimits
from raftbook.extras.sandbox.nodes.service import WAIT_S, SandboxService
from raftbook.extras.sandbox.nodes.steering import steering_interface
from raftbook.formats.json import decimal_text
from raftbook.formats.json.numbers import price_text
from raftbook.security.logs import configure_logs
from raftbook.serving.process.node import halt_on_unhandled
from raftbook.serving.process.node_app import NodeApp, open_fix_acceptor
from raftbook.serving.process.running import new_event_loop, raise_descriptor_limit
from raftbook.serving.server.server import BoundedServer
from raftbook.vocabulary.commands import Command
from raftbook.vocabulary.events import OrderState, Trade
from raftbook.vocabulary.records import Instrument

_POLL_S: Final = 0.002
_READY_S: Final = 60.0
_ORDERS_TOLD: Final = 20
_CALLS: Final = (
    "open",
    "close",
    "live",
    "move",
    "catch_up",
    "rejoin",
    "status",
    "expect_faults",
    "disconnect",
    "disturb_streams",
    "calm_streams",
    "report",
    "unknown_requests",
)


class Node:
    def __init__(self, node_id: str, director: Link) -> None:
        self._node_id = node_id
        self._director = director
        self._layer = Layer(director)
        self._server: BoundedServer | None = None
        self._opened = contextlib.AsyncExitStack()
        self._fix_acceptor: FixAcceptor | None = None
        self._trades_told_until = 0
        self._config: Config
        self._service: SandboxService

    async def open(
        self,
        configuration: str,
        values: Values,
        seed: int,
        rate_limits: object,
        has_limits: bool,
        has_play_money: bool,
        resets: int,
        beginning: str | None,
    ) -> None:
        """Starts the node from a copy of its folder in `beginning`, or from its own folder. Returns once it serves."""
        node_id = self._node_id
        self._config = config = parse_config(configuration, file="sandbox", environ={})
        node, path = config.node(node_id), config.node_folder(node_id)
        if beginning is not None:
            shutil.rmtree(path, ignore_errors=True)
            shutil.copytree(config.node_folder(node_id, beginning), path)
        folder = StorageFolder.open(path, config.cluster.name, node_id, config.cluster.durability.value)
        self._opened.callback(folder.close)
        listener = self._opened.enter_context(ListenAddress.for_peers(node_id, node.peer).bind())
        self._service = service = SandboxService(config, node_id, folder, listener, values, seed)
        service.submissions.has_play_money = has_play_money
        self._opened.push_async_callback(service.transport.stop)
        self._server = server = self._server or BoundedServer(lambda _: self._layer, config.limits)
        self._trades_told_until = service.state.index
        limits = BinanceLimits(
            msgspec.convert(rate_limits, list[Limit]),
            is_enforced=has_limits,
            clock=time.time,
            new_trades=self._new_trades,
            note_unknown=self._layer.note_unknown,
            note_ban=self._layer.note_ban,
        )
        binance = partial(binance_api, limits=limits, more_requests=wallet.REQUESTS)
        app = NodeApp(service, server.figures, [steering_interface(self._director, node_id)], binance, FaultyService)
        await service.start_transport()
        service.start()
        self._opened.push_async_callback(service.stop)
        await self._wait_until_ready()
        self._layer.open(app, service, limits, resets)
        self._fix_acceptor = open_fix_acceptor(app, server, node_id)
        if not server.started:
            serving = server.serve([ListenAddress.for_clients(node_id, node.api).bind()])
            server.server_state.tasks.add(task := lasting(serving, "http"))
            task.add_done_callback(server.server_state.tasks.discard)
            await asyncio.sleep(0)

    async def _wait_until_ready(self) -> None:
        deadline = self._service.clock() + _READY_S
        while not self._service.ready:
            if self._service.clock() > deadline:
                raise NoQuorumError(f"{self._node_id} has found no leader in {_READY_S:g} s")
            await asyncio.sleep(_POLL_S)

    def _new_trades(self) -> list[Trade]:
        """Returns the trades since the last call, or none if the feed has dropped them after a long pause."""
        entries = self._service.feed.entries_after(self._trades_told_until) or []
        self._trades_told_until = self._service.state.index
        return [event for entry in entries for event in entry.events if isinstance(event, Trade)]

    async def close(self) -> None:
        self._layer.close()
        if self._fix_acceptor is not None:
            self._fix_acceptor.stop()
        await self._opened.aclose()

    # The traders.

    async def live(self, prices: Mapping[str, float]) -> tuple[dict[str, float], int]:
        """Runs one step of the simulated traders. Returns (prices moved by users' trades, number of commands)."""
        service = self._service
        pushed: dict[str, float] = {}
        commands: list[Command] = []
        async with service.holding_refills():
            exchange = service.state.exchange
            for symbol, price in prices.items():
                if (fair := service.traders.fair_price(exchange, symbol, price)) != price:
                    pushed[symbol] = fair
                commands += service.traders.live(exchange, symbol, units_of(fair, exchange.instruments[symbol]))
            await service.submit_own(commands)
        return pushed, len(commands)

    async def move(self, symbol: str, price: float, is_gap: bool = False) -> int:
        """Trades until the symbol's last price is `price`. Returns the log index after those trades."""
        service = self._service
        if len(self._config.nodes) > 1:
            await service.submissions.barrier(timeout_s=WAIT_S)  # An order may have come in at another node just now.
        target = units_of(price, service.state.exchange.instruments[symbol])
        async with service.holding_refills():
            for commands in service.traders.move(lambda: service.state.exchange, symbol, target, is_gap=is_gap):
                if not await service.submit_own(commands):
                    detail = "the sandbox has no leader, so the price may have moved only in part; try again"
                    raise NoQuorumError(detail)
        return service.state.index

    # Other calls from the controlling process.

    async def catch_up(self, index: int) -> None:
        await self._service.submissions.wait_applied(index, timeout_s=WAIT_S)

    async def rejoin(self) -> None:
        """Waits until this node has applied all that the others committed during a partition."""
        await self._wait_until_ready()
        await self._service.submissions.barrier(timeout_s=_READY_S)

    async def status(self) -> dict[str, object]:
        service = self._service
        lasts = {
            symbol: (book.last_price + book.instrument.floor) / 10**book.instrument.price_decimals
            for symbol, book in service.state.exchange.books.items()
            if book.last_price is not None
        }
        return {"leader": service.status().leader if service.ready else None, "prices": lasts}

    async def expect_faults(self, has_faults: bool) -> None:
        self._layer.has_faults = has_faults

    async def disconnect(self, path: str) -> None:
        self._layer.disconnect(path)
        if self._fix_acceptor is not None and not path:
            self._fix_acceptor.disconnect("the sandbox closes this connection on request")

    async def disturb_streams(self, fault: Mapping[str, object]) -> int:
        return self._layer.disturb_streams(msgspec.convert(fault, Fault))

    async def calm_streams(self) -> None:
        self._layer.calm_streams()

    async def unknown_requests(self) -> dict[str, int]:
        return dict(self._layer.unknown_requests)

    async def report(self) -> tuple[list[str], list[str]]:
        """Returns (the users' latest orders, this node's latest refusals), as lines of text."""
        exchange = self._service.state.exchange
        accounts = [account for account in exchange.references.by_account if account not in TRADERS]
        orders = [order for account in accounts for order in exchange.orders(account, open_only=False)[-_ORDERS_TOLD:]]
        latest = sorted(orders, key=lambda order: order.order_id)[-_ORDERS_TOLD:]
        refusals = [*self._service.submissions.refusals]
        return [_told(order, exchange.instruments[order.symbol]) for order in latest], refusals


def _told(order: OrderState, instrument: Instrument) -> str:
    """Describes an order, such as `bot sl-1: sell 0.5 BTCUSDT stop, stop price 57000.00, filled (0.5 traded)`."""
    quantity = partial(decimal_text, decimals=instrument.quantity_decimals)
    prices = {"price": order.price, "stop price": order.stop_price}
    terms = [f"{name} {price_text(price, instrument)}" for name, price in prices.items() if price]
    what = f"{order.side.label} {quantity(order.quantity)} {order.symbol} {order.order_type.label}"
    status = f"{order.status.label} ({quantity(order.filled_quantity)} traded)"
    return f"{order.account} {order.client_order_id}: {', '.join([what, *terms, status])}"


async def _serve(node_id: str, connection: socket.socket) -> None:
    asyncio.get_running_loop().set_exception_handler(halt_on_unhandled)
    link = await Link.over(connection)
    node = Node(node_id, link)
    await link.serve({name: getattr(node, name) for name in _CALLS})
    drain_standard_error()
    os._exit(0)  # No cleanup is needed: a sandbox's data is temporary.


def main() -> None:
    """Runs the node. The parent process passes the node's id as an argument, and a socket for its calls."""
    configure_logs(sys.argv[1], os.environ)
    raise_descriptor_limit()
    peer_routes.install()
    with asyncio.Runner(loop_factory=new_event_loop) as runner:
        runner.run(_serve(sys.argv[1], parent_connection()))
