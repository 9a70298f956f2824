"""The same rules hold at every interface. A new one adds its class to traders.py, and its feed to SUBSCRIBERS."""

import asyncio
import json
import socket
from contextlib import asynccontextmanager
from functools import partial

import pytest

from raftbook.formats.json import command_from_json, dumps
from raftbook.records.history.lookups import Acts, Find, FindActs
from raftbook.vocabulary.commands import RevokeKey
from tests.extras.binance.ws_client import WsClient
from tests.serving.interfaces.traders import (
    ACCEPTED,
    INTERFACES,
    NOT_ALLOWED,
    NOT_TAKEN,
    ORDER,
    REFUSED,
    TOO_OFTEN,
    UNKNOWN,
    V1_INTERFACES,
)
from tests.support.fix_venue import FixVenue
from tests.support.keyed_venue import ALICE, ALICES_READER, KEYS, config_with_keys
from tests.support.memory_node import MemoryNode, make_config
from tests.support.money import MONEY
from tests.support.sample_orders import bracket
from tests.support.server import free_listener, serve, with_binance
from tests.support.stream_client import open_deaf_stream
from tests.support.waiting import until

ALWAYS = 10**9


def command(**fields):
    return command_from_json(dumps(fields))


async def node_with(config, *commands):
    service = MemoryNode(config)
    for one in (*(command(**fields) for fields in MONEY), *commands):
        await service.submissions.submit([one], wait_s=1)
    return service


async def buy_behind_the_interfaces(service, numbers) -> None:
    await service.submissions.submit(
        [command(op="new", **ORDER, client_order_id=f"a{number}") for number in numbers], wait_s=1
    )


def orders_of(service) -> int:
    return len(service.state.exchange.orders("alice"))


# --- Orders -----------------------------------------------------------------------------------------------------------


@pytest.fixture(params=INTERFACES, ids=lambda interface: interface.__name__)
def enter(request):
    """Opens a node that requires keys, and a connection to it at one of its interfaces."""

    @asynccontextmanager
    async def enter(key=ALICE, wait_s=30.0, **limits):
        service = await node_with(config_with_keys(**limits), *KEYS)
        async with request.param.serve(service) as where, request.param.open(where, service, key, wait_s) as interface:
            yield service, interface

    return enter


async def test_a_single_node_low_on_disk_space_accepts_only_cancels_until_space_is_freed(enter):
    async with enter() as (service, interface):
        assert await interface.buy() == ACCEPTED
        service.fill_disk(free_bytes=300 << 20)
        assert (await interface.buy(), orders_of(service)) == (REFUSED, 1)
        assert await interface.cancel_all() == 1
        service.fill_disk(free_bytes=450 << 20)
        assert await interface.buy() == ACCEPTED


async def test_an_order_is_entered_once_and_a_rejection_is_reported(enter):
    async with enter() as (service, interface):
        assert (await interface.buy(), orders_of(service)) == (ACCEPTED, 1)
        await service.submissions.submit(
            [command(op="set_account_status", account="alice", status="blocked")], wait_s=1
        )
        assert (await interface.buy(), orders_of(service)) == (REFUSED, 0)


async def test_an_order_and_its_cancel_have_the_key_of_their_caller(enter):
    async with enter() as (service, interface):
        assert (await interface.buy(), await interface.cancel_all()) == (ACCEPTED, 1)
        found = await service.history.ask(FindActs(Find("orders", 9), ALICE.key_id), Acts, timeout_s=1)
    assert [(act.action, act.order_id) for act in found.acts] == [("order", 1), ("cancel", 1)]


async def test_a_revoked_key_cannot_place_orders(enter):
    async with enter() as (service, interface):
        await service.submissions.submit([RevokeKey(ALICE.key_id)], wait_s=1)
        assert (await interface.buy(), orders_of(service)) == (NOT_ALLOWED, 0)


@asynccontextmanager
async def waiting_order(service, interface):
    """Yields the task of an order that waits for the node inside the context.

    It waits for the node to join. A FIX client cannot log on before that, so its order waits for room in the intake.
    """
    if interface.WAITS_FOR_ROOM:
        service.busy_answers = ALWAYS
    else:
        service.joined.clear()
    buying = asyncio.create_task(interface.buy())
    await until(lambda: service.is_awaited or 0 < service.busy_answers < ALWAYS)
    assert orders_of(service) == 0
    yield buying
    service.busy_answers = 0
    service.joined.set()


async def test_a_waiting_order_is_not_entered_if_its_key_is_revoked_meanwhile(enter):
    async with enter() as (service, interface):
        async with waiting_order(service, interface) as buying:
            service.execute(RevokeKey(ALICE.key_id))
        # A Logout would wait behind the order, so FIX only closes the connection.
        assert (await buying, orders_of(service)) == (NOT_TAKEN if interface.WAITS_FOR_ROOM else NOT_ALLOWED, 0)


async def test_a_waiting_order_is_entered_once_the_node_is_ready(enter):
    async with enter() as (service, interface):
        async with waiting_order(service, interface) as buying:
            assert not buying.done()
        assert (await buying, orders_of(service)) == (ACCEPTED, 1)


async def test_a_read_only_key_cannot_place_orders(enter):
    async with enter(ALICES_READER) as (service, interface):
        assert (await interface.buy(), orders_of(service)) == (NOT_ALLOWED, 0)


async def test_a_draining_node_refuses_orders(enter):
    async with enter() as (service, interface):
        service.draining = True
        assert (await interface.buy(), orders_of(service)) == (NOT_TAKEN, 0)


async def test_a_lagging_node_refuses_orders(enter, monkeypatch):
    async with enter() as (service, interface):
        service.is_behind = True
        monkeypatch.setattr(MemoryNode, "ready", False)
        await interface.come_again()
        assert (await interface.buy(), orders_of(service)) == (NOT_TAKEN, 0)


async def test_an_order_sent_while_the_intake_queue_is_full_succeeds_on_retry(enter):
    async with enter() as (service, interface):
        service.busy_answers = 1
        if not interface.WAITS_FOR_ROOM:
            assert await interface.buy() == TOO_OFTEN
        assert (await interface.buy(), orders_of(service), service.busy_answers) == (ACCEPTED, 1, 0)


async def test_an_order_over_the_keys_rate_limit_is_refused_or_delayed(enter):
    async with enter(key_requests_per_s=3) as (service, interface):
        service.wait(1)  # A Logon is a request too.
        assert [await interface.buy() for _ in range(3)] == [ACCEPTED] * 3
        fourth = asyncio.create_task(interface.buy())
        await asyncio.wait([fourth], timeout=0.2 if interface.WAITS_FOR_ROOM else None)
        assert orders_of(service) == 3
        service.wait(1)
        assert await fourth == (ACCEPTED if interface.WAITS_FOR_ROOM else TOO_OFTEN)


async def test_a_timed_out_order_has_an_unknown_outcome_and_may_still_be_executed(enter):
    async with enter(wait_s=0.01) as (service, interface):
        service.stall()
        assert (await interface.buy(), orders_of(service)) == (UNKNOWN, 0)
        service.resume()
        assert orders_of(service) == 1


@pytest.mark.sweep
async def test_a_large_mass_cancel_is_one_command_and_its_answer_has_every_order(enter):
    async with enter() as (service, interface):
        service.execute(command(op="deposit", account="alice", asset="USD", amount="1000000", reference="more"))
        await buy_behind_the_interfaces(service, range(1_100))
        sequence = service.taken
        assert (await interface.cancel_all(), orders_of(service)) == (1_100, 0)
        assert service.taken < sequence + 10


# --- Lists ------------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("kind", V1_INTERFACES, ids=lambda interface: interface.__name__)
async def test_order_lists_are_subject_to_role_account_and_rate_checks_and_hide_the_counterparty(kind):
    pair = [
        {"side": "sell", "quantity": "5", "price": "100"},
        {"side": "sell", "quantity": "5", "order_type": "stop", "stop_price": "90"},
    ]
    bobs = command(op="new_list", **bracket("secret", list_type="oco", symbol="SPOT", account="bob", orders=pair))
    service = await node_with(config_with_keys(key_requests_per_s=10), *KEYS, bobs)
    alices = bracket(symbol="SPOT")
    async with serve(with_binance(service)) as url:
        async with kind.open(url, service, ALICES_READER, 30) as interface:
            assert (await interface.link(alices))["code"] == "forbidden"
        async with kind.open(url, service, ALICE, 30) as interface:
            assert (await interface.link({**alices, "account": "bob"}))["code"] == "forbidden"
            first, copy = await interface.link(alices), await interface.link(alices)
            refused = await interface.link({**alices, "client_list_id": "l2", "symbol": "NONE"})
            assert await interface.buy() == TOO_OFTEN  # Four requests, which count for ten.

    assert [order["status"] for order in first["orders"]] == ["filled", "open", "untriggered"]
    kinds = [event["event"] for event in first["events"]]
    assert kinds == [*["order_accepted"] * 3, "trade", *["order_activated"] * 2]
    assert (copy["duplicate"], copy["orders"]) == (True, first["orders"])
    assert (refused["reason"], refused["orders"]) == ("unknown_symbol", [])
    assert not any("order" in report for report in (first, copy, refused))
    assert not any(name in json.dumps([first, copy]) for name in ("bob", "secret"))
    assert (orders_of(service), service.state.exchange.orders("bob")) == (2, [])


# --- Feeds ------------------------------------------------------------------------------------------------------------

FEEDS = {
    "/v1/stream": lambda _: {"op": "subscribe", "channel": "orders", "account": "alice"},
    "/ws": lambda _: {"method": "SUBSCRIBE", "params": ["spot@bookTicker"]},
    "/ws-api/v3": lambda service: {
        "method": "userDataStream.subscribe.signature",
        "params": WsClient(None, service, "alice").signed(),
    },
}
"""By path: the message that subscribes to something that each order of alice changes."""


@asynccontextmanager
async def over_websocket(path, service):
    """Yields the figures of the feeds, and a function that reads to the end, and returns its code and reason."""
    app, listener = with_binance(service), free_listener()
    listener.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 4096)
    async with serve(app, listener) as url, open_deaf_stream(url, path) as deaf:

        async def ending():
            deaf.connection.transport.resume_reading()
            return (await deaf.closing())[1:]

        await deaf.connection.send(json.dumps(FEEDS[path](service)))
        yield app.exchange_service.delivery.figures, ending


@asynccontextmanager
async def over_fix(service):
    """As `over_websocket`. FIX has no codes, and only the node's log has the reason."""
    async with FixVenue(node=service) as venue:
        client = await venue.log_on()
        await client.ask(f"35=V|262={'x' * 250}|263=1|264=0|267=1|269=0|146=1|55=SPOT")
        (connection,) = venue.server.server_state.connections

        async def ending():
            client.writer.transport.resume_reading()
            while await client.next():
                pass
            return None, connection.session.end_reason

        client.writer.transport.pause_reading()
        yield venue.app.exchange_service.delivery.figures, ending


SUBSCRIBERS = {**{path: partial(over_websocket, path) for path in FEEDS}, "FIX": over_fix}


@pytest.mark.parametrize("interface", SUBSCRIBERS)
async def test_a_slow_subscriber_is_disconnected_and_unsubscribed(interface):
    rich = command(op="deposit", account="alice", asset="USD", amount="1000000", reference="w2")
    service = await node_with(make_config(subscriber_backlog_bytes=4096), rich)
    async with SUBSCRIBERS[interface](service) as (figures, ending):
        await until(lambda: figures.subscriptions)
        while not figures.dropped:
            await buy_behind_the_interfaces(service, [orders_of(service)])
            await asyncio.sleep(0)
        code, reason = await ending()
    assert (code, figures.dropped, figures.subscriptions) == (None if interface == "FIX" else 4008, 1, 0)
    assert "reading too slowly" in reason


@pytest.mark.parametrize("interface", SUBSCRIBERS)
async def test_a_node_cut_off_from_the_majority_disconnects_its_subscribers(interface, monkeypatch):
    for name in ("REVIEW_S", "SPREAD_S"):
        monkeypatch.setattr(f"raftbook.serving.service.feeds.staleness.{name}", 0.001)
    service = await node_with(make_config())
    async with SUBSCRIBERS[interface](service) as (figures, ending):
        await until(lambda: figures.subscriptions)
        service.stale_since = 1
        code, reason = await ending()
    assert (code, "majority" in reason) == (None if interface == "FIX" else 4009, True)
