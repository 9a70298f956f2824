"""The gateway's WebSocket: subscriptions and order entry reach their shards, and outlive what leads there."""

import asyncio
from contextlib import AsyncExitStack
from typing import NamedTuple

import httpx2
import pytest
from structlog.testing import capture_logs

from raftbook.client import RaftbookClient
from raftbook.cluster.config.cluster import LimitsConfig, SecurityConfig
from raftbook.errors import ConfigError, ProblemError, UnreachableError
from raftbook.extras.shards.gateway import ShardGateway
from raftbook.extras.shards.map_file import GatewayFile
from raftbook.extras.shards.shard_map import Shard, ShardMap
from raftbook.serving.process.node_app import NodeApp
from tests.client.two_nodes import NodeView
from tests.extras.shards.conftest import SYMBOLS, add_instruments
from tests.support.memory_node import MemoryNode, make_config
from tests.support.sample_orders import ACME, bracket, order, sell
from tests.support.server import free_listener, serve, url_of
from tests.support.stream_client import open_stream


def beta(client_order_id="b1", **fields):
    return order(client_order_id, symbol="BETA", **fields)


class Streams(NamedTuple):
    """A service is behind two addresses; of `first_nodes`, closing one ends that address as a node that leaves does."""

    services: dict[str, MemoryNode]
    first_nodes: dict[str, AsyncExitStack]
    url: str
    listeners: list


@pytest.fixture
async def streams():
    async with AsyncExitStack() as opened:
        services, first_nodes, shards, all_listeners = {}, {}, [], []
        for name, symbols in SYMBOLS.items():
            listeners = free_listener(), free_listener()
            all_listeners += listeners
            urls = tuple(url_of(listener) for listener in listeners)
            services[name] = MemoryNode(make_config(*(url.removeprefix("http://") for url in urls)))
            app = NodeApp(services[name])
            first_nodes[name] = await opened.enter_async_context(AsyncExitStack())
            await first_nodes[name].enter_async_context(serve(app, listeners[0]))
            await opened.enter_async_context(serve(app, listeners[1]))
            shards.append(Shard(name, urls, symbols, cluster="test"))
        limits = LimitsConfig(max_outstanding_per_connection=20, max_subscriptions_per_connection=3)
        app = ShardGateway(GatewayFile(ShardMap("test", shards), limits, SecurityConfig()), "127.0.0.1:8100")
        opened.push_async_callback(app.aclose)
        async with httpx2.AsyncClient(transport=httpx2.ASGITransport(app), base_url="http://localhost") as http:
            await add_instruments(http)
        yield Streams(services, first_nodes, await opened.enter_async_context(serve(app)), all_listeners)


async def test_a_gateway_neither_announces_nor_accepts_stamps(streams):
    stamp = f"7.1.0.{streams.services['north'].log_time_now + 10**10}"
    async with open_stream(streams.url) as client:
        assert "Raftbook-Stamps" not in client.connection.response.headers
        assert (await client.ask("new", **order(), stamp=stamp))["error"]["code"] == "stamp_refused"


async def test_orders_in_all_shards_are_canceled_when_the_connection_ends(streams):
    async with open_stream(streams.url) as client:
        assert (await client.ask("subscribe", channel="balances", account="alice"))["code"] == "not_across_shards"
        assert "only a node" in (await client.ask("watch_cluster"))["detail"]
        await client.ask("cancel_on_disconnect", account="alice")
        await client.ask("new", **order("a1"))
        await client.ask("new", **beta("b1"))
    async with asyncio.timeout(10):
        while any(service.state.exchange.orders() for service in streams.services.values()):  # noqa: ASYNC110
            await asyncio.sleep(0.005)


async def test_a_live_book_stays_stale_during_a_long_shard_outage_and_then_recovers(streams):
    async with RaftbookClient(streams.url) as client, client.local_book("BETA") as book:
        for listener in streams.listeners:
            listener.cut(refuse=True)
        await asyncio.sleep(5)
        assert book.stale_since is not None
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(book.changed(), 70)
        for listener in streams.listeners:
            listener.heal()
        await asyncio.wait_for(book.wait_until(lambda book: book.stale_since is None), 5)


async def test_a_session_reconnects_if_its_gateway_cannot_reach_any_node(streams):
    async with RaftbookClient(streams.url) as client, client.session() as session:
        for listener in streams.listeners:
            listener.cut(refuse=True)
        with pytest.raises(UnreachableError):
            await session.submit({"op": "new", **order()}, wait_s=0.5)
        assert session.reconnections


async def test_a_warning_is_logged_if_a_shard_fails_to_cancel_orders_on_disconnect(streams):
    with capture_logs() as logs:
        async with open_stream(streams.url) as client:
            await client.ask("cancel_on_disconnect", account="alice")
            streams.services["south"].stall()
        async with asyncio.timeout(10):
            while not (warnings := [log for log in logs if log["log_level"] == "warning"]):  # noqa: ASYNC110
                await asyncio.sleep(0.005)
    assert (warnings[0]["event"], warnings[0]["account"]) == ("orders not canceled after a disconnection", "alice")


async def test_one_connection_enters_orders_for_all_shards(streams):
    """One test for what needs no more than a connection: to serve four nodes costs more than it does."""
    async with open_stream(streams.url) as client:
        answer = await client.ask("new", **beta(), request_id=1)
        assert (answer["request_id"], answer["report"]["shard"]) == (1, "south")
        answer = await client.ask("new", **sell("s1", quantity="2"), request_id="two", encoding="cbor")
        assert (answer["request_id"], answer["report"]["shard"]) == ("two", "north")
        assert client.encodings[-1] == "cbor"
        answer = await client.ask("new", **beta("b0", account=b"alice"), request_id=7, encoding="cbor")
        assert (answer["error"]["code"], answer["error"]["field"]) == ("malformed", "account")

        # Pipelined: what follows an order finds it, though no shard knows of it yet.
        south = streams.services["south"]
        south.stall()
        await client.say("new", **beta("b2"), request_id=3)
        await client.say("cancel", account="alice", client_order_id="b2", request_id=4)
        await south.has_taken(4)
        south.resume()
        answers = {answer["request_id"]: answer["report"] for answer in [await client.hear(), await client.hear()]}
        assert (answers[4]["status"], answers[4]["order"]["status"]) == ("accepted", "canceled")

        answer = await client.ask("replace", account="alice", client_order_id="b1", quantity="4", request_id=5)
        assert (answer["report"]["shard"], answer["report"]["order"]["quantity"]) == ("south", "4")
        answer = await client.ask("cancel_all", account="alice", request_id=6)
        assert [part["shard"] for part in answer["report"]["shards"]] == ["north", "south"]
        assert answer["report"]["status"] == "accepted"

        for fields, code in (
            ({"symbol": "NONE", "side": "buy", "quantity": 1}, "unknown_symbol"),
            ({"symbol": "BETA", "side": "sideways", "quantity": 1}, "malformed"),
            ({"side": "buy"}, "malformed"),
            ({"symbol": "BETA", "wait_s": -1}, "malformed"),
            ({"symbol": "BETA", "wait": "never"}, "malformed"),
        ):
            answer = await client.ask("new", **fields, request_id=7)
            assert (answer["request_id"], answer["error"]["code"]) == (7, code), fields
        answer = await client.ask("new", **beta("b1"), wait="pending", request_id=8)
        assert answer["report"]["duplicate"] is True

        assert await client.ask("ping", request_id=9) == {"type": "pong", "request_id": 9}
        assert (await client.ask("authenticate", token="x"))["code"] == "no_keys"
        assert (await client.ask("nonsense"))["code"] == "malformed"


async def test_subscriptions_are_served_by_the_shard_of_their_symbol(streams):
    async with open_stream(streams.url) as client, RaftbookClient(streams.url) as trader:
        snapshot = await client.ask("subscribe", channel="book", symbol="BETA")
        assert (snapshot["type"], snapshot["symbol"]) == ("snapshot", "BETA")
        await trader.submit({"op": "new", **order()})
        await trader.submit({"op": "new", **beta()})
        update = await client.hear()
        assert (update["channel"], update["symbol"], update["bids"]) == ("book", "BETA", [["100.25", "5"]])

        # To go on from a sequence means what it means at a node.
        answer = await client.ask("unsubscribe", channel="book", symbol="BETA")
        assert (answer["type"], answer["sequence"]) == ("unsubscribed", update["sequence"])
        again = await client.ask("subscribe", channel="book", symbol="BETA", from_sequence=snapshot["sequence"])
        assert again == update

        own = await client.ask("subscribe", channel="orders", account="alice", symbol="BETA")
        assert [found["client_order_id"] for found in own["orders"]] == ["b1"]
        for fields, code in (
            ({"channel": "orders", "account": "alice"}, "malformed"),
            ({"channel": "book", "symbol": "NONE"}, "unknown_symbol"),
            ({"channel": "boak", "symbol": "BETA"}, "malformed"),
        ):
            assert (await client.ask("subscribe", **fields))["code"] == code, fields
        assert (await client.ask("unsubscribe", channel="l3", symbol="ACME"))["code"] == "not_subscribed"
        await client.ask("subscribe", channel="trades", symbol="ACME")
        assert (await client.ask("subscribe", channel="l3", symbol="ACME"))["code"] == "too_many_subscriptions"


async def test_the_shutdown_of_a_shard_node_interrupts_neither_feeds_nor_order_entry(streams):
    async with open_stream(streams.url) as client:
        snapshot = await client.ask("subscribe", channel="book", symbol="BETA")
        assert (await client.ask("new", **order("before", symbol="ACME"), request_id=0))["report"]["shard"] == "north"
        await client.say("new", **beta("b0"), request_id=1)
        heard = await client.hear_until(lambda message: "report" in message)
        streams.services["south"].stall()
        for number in range(1, 6):
            await client.say("new", **beta(f"b{number}"), request_id=10 + number)
        await streams.services["south"].has_taken(7)
        leaving = asyncio.create_task(streams.first_nodes["south"].aclose())
        await client.say("new", **order("meanwhile"), request_id=2)
        heard += await client.hear_until(lambda message: message.get("request_id") == 2)
        assert heard[-1]["report"]["status"] == "accepted"
        streams.services["south"].resume()
        await leaving

        sequence = snapshot["sequence"] + 6
        reports = {}
        while len(reports) < 5 or _position(heard) < sequence:
            heard.append(message := await client.hear())
            if "report" in message:
                reports[message["request_id"]] = message["report"]
        assert all(report["status"] == "accepted" for report in reports.values())
        updates = [message for message in heard if message.get("type") == "update"]
        assert [update.get("first_sequence", update["sequence"]) for update in updates] == [
            *(before["sequence"] + 1 for before in [snapshot, *updates[:-1]])
        ]
        assert streams.services["south"].state.exchange.registry.last_order_id == 6


def _position(messages):
    return max((message["sequence"] for message in messages if message.get("type") == "update"), default=0)


async def test_a_stalled_shard_leaves_orders_pending_and_limits_outstanding_commands(streams):
    async with open_stream(streams.url) as client:
        streams.services["south"].stall()
        answer = await client.ask("new", **beta(), wait_s=0.3, request_id=1)
        report = answer.get("report") or answer["error"]["reports"][0]
        assert report is None or report["status"] == "pending"
        for number in range(21):
            await client.say("new", **beta(f"p{number}"), request_id=number)
        busy = await client.hear_until(lambda message: "error" in message)
        assert busy[-1]["error"]["code"] == "busy"
        assert (await client.ask("ping", request_id="still"))["type"] == "pong"
        streams.services["south"].resume()
        answers = [await client.hear() for _ in range(20)]
        assert {answer["report"]["status"] for answer in answers} == {"accepted"}


async def test_sixteen_malformed_frames_in_a_row_close_the_connection(streams):
    async with open_stream(streams.url) as client:
        for _ in range(16):
            await client.say("nonsense")
        messages, code, _ = await client.closing()
        assert (len(messages), code) == (16, 1008)


async def test_client_sessions_and_local_books_work_through_the_gateway(streams):
    async with RaftbookClient(streams.url) as client, client.session() as session:
        futures = [session.send({"op": "new", **(order if number % 2 else beta)(f"o{number}")}) for number in range(10)]
        reports = await asyncio.gather(*futures)
        assert [report["shard"] for report in reports] == ["south", "north"] * 5
        async with client.local_book("BETA") as book:
            await book.wait_until(lambda kept: kept.top.bid is not None)


async def test_only_the_symbols_of_a_shard_without_a_majority_are_marked_stale(streams):
    south, north = streams.services["south"], streams.services["north"]
    async with open_stream(streams.url) as client, RaftbookClient(streams.url) as trader:
        for symbol in ("BETA", "ACME"):
            await client.ask("subscribe", channel="book", symbol=symbol)
        south.stale_since = 1_800_000_000_000_000_000
        assert await client.hear() == {"type": "stale", "since": south.stale_since, "symbol": "BETA"}
        assert (await trader.book("BETA"))["bids"] == []
        assert trader.stale_since == south.stale_since
        assert north.stale_since is None
        await trader.submit({"op": "new", **order()})
        assert (await client.hear())["bids"] == [["100.25", "5"]]

        # A second feed of the symbol is told nothing new; who comes later hears of it before anything else.
        trades = await client.ask("subscribe", channel="trades", symbol="BETA")
        assert (trades["channel"], trades["type"]) == ("trades", "snapshot")
        async with open_stream(streams.url) as late:
            assert (await late.ask("subscribe", channel="book", symbol="BETA"))["type"] == "stale"
            assert (await late.hear())["type"] == "snapshot"

        south.stale_since = None
        assert await client.hear() == {"type": "fresh", "symbol": "BETA"}


async def test_a_book_leaves_a_gateway_whose_shard_is_stale_and_stays_if_all_are():
    service, views, urls = MemoryNode(make_config()), [], []
    async with AsyncExitStack() as opened:
        for _ in range(2):
            views.append(NodeView(service))
            shard = Shard(
                "north",
                (await opened.enter_async_context(serve(NodeApp(views[-1]))),),
                SYMBOLS["north"],
                cluster="test",
            )
            app = ShardGateway(
                GatewayFile(ShardMap("test", [shard]), LimitsConfig(), SecurityConfig()), "127.0.0.1:8100"
            )
            opened.push_async_callback(app.aclose)
            urls.append(await opened.enter_async_context(serve(app)))
        client = await opened.enter_async_context(RaftbookClient(*urls))
        await client.add_instrument(ACME)
        book = await opened.enter_async_context(client.local_book("ACME"))
        views[0].stale_since = 1_800_000_000_000_000_000
        await asyncio.sleep(5)
        assert (book.url, book.stale_since) == (urls[1], None)

        views[1].stale_since = views[0].stale_since
        await asyncio.sleep(30)  # It tries both gateways a few times, and backs off between the tries.
        resumptions = book.resumptions
        await asyncio.sleep(30)
        assert (book.resumptions, book.stale_since) == (resumptions, views[0].stale_since)


async def test_feeds_and_orders_of_a_restored_shard_end_with_an_error(streams):
    async with RaftbookClient(streams.url) as client, client.feed("book", "BETA") as feed, client.session() as session:
        await anext(feed)
        streams.services["south"].recover()
        await streams.first_nodes["south"].aclose()
        for attempt in (anext(feed), session.submit({"op": "new", **beta()})):
            with pytest.raises(ProblemError, match="restart the gateway"):
                await attempt
        assert (await session.submit({"op": "new", **order("a1")}))["status"] == "accepted"


async def test_the_shard_resolves_an_ambiguous_number(streams):
    async with RaftbookClient(streams.url) as client, client.session() as session:
        for name, interface in (("by-stream", session), ("by-http", client)):
            assert (await interface.submit({"op": "new", **beta(name, quantity="1,500")}))["order"][
                "quantity"
            ] == "1500"
            replace = {"op": "replace", "account": "alice", "client_order_id": name, "quantity": "2,500"}
            assert (await interface.submit(replace))["order"]["quantity"] == "2500"


async def test_an_order_list_can_be_canceled_without_waiting_for_its_report(streams):
    async with open_stream(streams.url) as client:
        await client.say("new_list", encoding="cbor", **bracket(symbol="BETA"))
        await client.say("cancel", account="alice", client_order_id="l1-2")
        entered, canceled = [(await client.hear())["report"] for _ in range(2)]
    assert (len(entered["orders"]), canceled["shard"], len(canceled["events"])) == (3, "south", 3)


async def test_the_clients_watch_method_fails_at_a_gateway_with_advice_to_use_the_nodes(streams):
    async with RaftbookClient(streams.url, account="alice") as client:
        with pytest.raises(ConfigError, match="does not work at a shard gateway; connect to the nodes"):
            await anext(client.watch())
