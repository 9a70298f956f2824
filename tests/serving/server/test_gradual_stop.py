"""A node that stops hands over the lead, serves its open connections, and sends them away a few at a time."""

import asyncio
from contextlib import AsyncExitStack, asynccontextmanager

import pytest
from msgspec.structs import replace

from raftbook.client import RaftbookClient
from raftbook.cluster.config.cluster import SecurityConfig
from raftbook.cluster.node.submissions import MAX_SETTLE_S
from raftbook.serving.process.node import (
    BEHIND_PROXY_S,
    PROXY_PAUSE_S,
    PROXY_SILENCE_S,
    SEND_AWAY_S,
    SNAPSHOT_S,
    _send_clients_away,
)
from raftbook.serving.process.node_app import NodeApp
from raftbook.serving.server import server as http_server
from raftbook.serving.server.http_protocol import QUIET_S
from tests.support.memory_node import MemoryNode, make_config
from tests.support.server import serve, url_of
from tests.support.serving.leaving import serving
from tests.support.stream_client import open_stream
from tests.support.waiting import until

THREE = make_config("127.0.0.1:8101", "127.0.0.1:8102", "127.0.0.1:8103")
CHECK = "raftbook-draining: 404\r\n"


@pytest.fixture(autouse=True)
def _a_dozen_is_a_crowd(monkeypatch):
    monkeypatch.setattr(http_server, "MOVES_AT_ONCE", 2)
    monkeypatch.setattr(http_server, "MOVES_PER_S", 1)


@asynccontextmanager
async def crowd(service, count):
    async with serving(service) as (server, listener), AsyncExitStack() as opened:
        url, headers = url_of(listener), [{"Raftbook-Affinity": str(number % 3)} for number in range(count)]
        streams = [await opened.enter_async_context(open_stream(url, additional_headers=one)) for one in headers]
        yield server, listener.getsockname(), streams


def now() -> float:
    return asyncio.get_running_loop().time()


async def test_clients_get_one_staggered_shutdown_notice_each_and_are_still_served():
    service = MemoryNode(THREE)

    async def client(stream):
        assert await stream.hear() == {"type": "server_shutdown", "spread": True}
        told_s, answer = round(now() - began), await stream.ask("cancel_all", account="amy", request_id=1)
        assert answer["report"]["status"] == "accepted"
        assert (await stream.closing())[:2] == ([], 1001)
        return told_s

    async with crowd(service, 6) as (server, address, streams):
        reader, writer = await asyncio.open_connection(*address)
        began, clients = now(), [asyncio.create_task(client(stream)) for stream in streams]
        await _send_clients_away(service, server, lambda: False)
        assert service.status().leader not in (None, "n1")
        with pytest.raises(ConnectionRefusedError):
            await asyncio.open_connection(*address)
        writer.write(b"GET /readyz HTTP/1.1\r\nhost: localhost\r\n\r\n")
        assert b"503" in await reader.readline()
        writer.close()
        await server.shutdown()
        assert sorted(await asyncio.gather(*clients)) == [0, 1, 2, 3, 4, 4]


async def test_connections_with_the_same_key_get_their_shutdown_notices_together(monkeypatch):
    monkeypatch.setattr(http_server, "MOVES_AT_ONCE", 0)
    told = []

    async def client(number, stream):
        await stream.hear()
        told.append(number % 3)

    async with crowd(MemoryNode(THREE), 9) as (server, _, streams):
        await asyncio.gather(
            server.send_away(SEND_AWAY_S, lambda: False), *map(client, range(9), streams, strict=False)
        )
    assert told == [0, 0, 0, 1, 1, 1, 2, 2, 2]


async def get(address, path, headers) -> bytes:
    """Returns the head of the answer on a new connection."""
    reader, writer = await asyncio.open_connection(*address)
    writer.write(f"GET {path} HTTP/1.1\r\nhost: localhost\r\n{headers}\r\n".encode())
    head = await reader.readuntil(b"\r\n\r\n")
    writer.close()
    return head


async def test_a_draining_node_behind_a_proxy_answers_health_checks_for_the_whole_grace_period():
    service = MemoryNode(replace(THREE, security=SecurityConfig(trusted_proxies=("127.0.0.1",))))
    async with crowd(service, 18) as (server, address, streams):
        assert b"raftbook-draining" not in await get(address, "/readyz", CHECK)
        began, stopping = now(), asyncio.create_task(_send_clients_away(service, server, lambda: False))
        _, hearing = await asyncio.wait(
            map(asyncio.create_task, (one.hear() for one in streams)), return_when="FIRST_COMPLETED"
        )
        assert now() - began == pytest.approx(PROXY_PAUSE_S, abs=0.1)
        for path, headers, status in (
            ("/readyz", CHECK, b"404"),
            ("/healthz", CHECK, b"404"),
            ("/readyz", "", b"503"),
            ("/healthz", "", b"200"),
        ):
            head = await get(address, path, headers)
            assert (head.split()[1], b"raftbook-draining: 1" in head) == (status, True)
        await stopping
        assert now() - began == pytest.approx(SEND_AWAY_S, abs=0.1)
        await server.shutdown()
        await asyncio.gather(*hearing)


@pytest.mark.parametrize(
    ("more", "age_s", "proxies"),
    [
        ("x-forwarded-for: 192.0.2.1\r\n", 0, ()),
        ("x-forwarded-for: 127.0.0.1\r\n", 0, ("127.0.0.1",)),
        ("", PROXY_SILENCE_S + 1, ()),
        ("", 0, ("127.0.0.9",)),
    ],
)
async def test_a_node_stops_listening_unless_a_proxy_has_checked_it_recently(more, age_s, proxies):
    service = MemoryNode(replace(THREE, security=SecurityConfig(trusted_proxies=proxies, proxy_has_login=True)))
    async with crowd(service, 3) as (server, address, _):
        await get(address, "/readyz", CHECK + more)
        await asyncio.sleep(age_s)
        await _send_clients_away(service, server, lambda: False)
        with pytest.raises(ConnectionRefusedError):
            await asyncio.open_connection(*address)


@pytest.mark.parametrize(
    ("is_crowd", "crowded", "nodes_used"),
    [(True, [], {1, 2}), (False, [], {1}), (True, [1], {2}), (True, [1, 2], {1, 2})],
)
async def test_clients_spread_over_the_other_nodes_only_when_many_move_at_once(
    monkeypatch, is_crowd, crowded, nodes_used
):
    monkeypatch.setattr(http_server, "MOVES_AT_ONCE", 2 if is_crowd else 100)
    service = MemoryNode(THREE)
    async with serving(service) as (server, listener), AsyncExitStack() as opened:
        others = [
            await opened.enter_async_context(serve(NodeApp(service.cluster_nodes[name]))) for name in ("n2", "n3")
        ]
        urls, sessions = [url_of(listener), *others], []
        for _ in range(30):
            client = await opened.enter_async_context(RaftbookClient(*urls, prefer_leader=False))
            sessions.append(await opened.enter_async_context(client.session()))
            with monkeypatch.context() as patch:
                patch.setattr("raftbook.serving.api.http.node_headers.CROWDED_SHARE", -1)
                for place in crowded:
                    await client.at(urls[place]).get("/healthz")
        await _send_clients_away(service, server, lambda: False)
        await server.shutdown()
        await until(lambda: all(session.url in others for session in sessions))
        assert {urls.index(session.url) for session in sessions} == nodes_used


@pytest.mark.parametrize(
    ("case", "seconds"),
    [
        ("large crowd", SEND_AWAY_S),
        ("proxy", BEHIND_PROXY_S),
        ("few clients", 0),
        ("single node", 0),
        ("no majority", 0),
        ("majority is lost meanwhile", 3),
        ("second signal", 3),
    ],
)
async def test_draining_clients_takes_the_expected_time_for_each_cluster_state(case, seconds):
    config = replace(THREE, security=SecurityConfig(trusted_proxies=("127.0.0.1",))) if case == "proxy" else THREE
    service = MemoryNode(None if case == "single node" else config)
    async with crowd(service, 2 if case == "few clients" else 18) as (server, _, _):
        if case == "no majority":
            service.disconnect("n2", "n3")
        elif case == "majority is lost meanwhile":
            asyncio.get_running_loop().call_later(2.8, service.disconnect, "n2", "n3")
        began = now()
        await _send_clients_away(service, server, lambda: case == "second signal" and now() > began + 2.8)
        assert now() - began == pytest.approx(seconds, abs=0.1)


def test_the_time_limits_of_a_stop_add_up_to_25_seconds_at_most():
    draining_s = QUIET_S + 2 * http_server.DRAIN_S + MAX_SETTLE_S  # The snapshot's time runs meanwhile.
    assert max(SEND_AWAY_S, BEHIND_PROXY_S) + max(draining_s, SNAPSHOT_S) <= 25
