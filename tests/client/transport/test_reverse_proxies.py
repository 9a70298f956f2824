"""A reverse proxy's error page proves nothing about a command, and its cookies return only to that proxy."""

import asyncio
import pickle
from contextlib import closing, nullcontext

import httpx2
import pytest

from raftbook.client import RaftbookClient
from raftbook.client.transport.authentication import Authenticator
from raftbook.client.transport.http import HttpExchange
from raftbook.client.transport.search import read_anywhere, send_once
from raftbook.client.transport.stream_connection import open_connection
from raftbook.errors import OutcomeUnknownError, ProblemError, RaftbookError, UnreachableError
from raftbook.security.signing import NODE_HEADER, format_key
from tests.client.scripted_nodes import N1, N2, ScriptedNodes, accepted, problem
from tests.support.client.access import ALICE

CANCEL_ALL = {"op": "cancel_all", "account": "alice"}
PAGES = [
    *(httpx2.Response(status, text="upstream reset") for status in (500, 502, 503, 504, 507)),
    httpx2.Response(503, json={"status": 503, "code": "unavailable", "message": "upstream reset"}),
    httpx2.Response(503, json={"status": 503, "code": "service_unavailable", "detail": "upstream reset"}),
    httpx2.Response(502, json=problem(503)),
]


@pytest.mark.parametrize("page", PAGES)
class TestAfterAnErrorPage:
    async def test_an_unstamped_command_is_in_doubt_and_not_resent_after_a_proxy_error_page(self, page):
        venue = ScriptedNodes(page)
        with pytest.raises(OutcomeUnknownError):
            await venue.submit(CANCEL_ALL)
        with pytest.raises(OutcomeUnknownError):
            await send_once(venue.http, venue.nodes, "POST", "/v1/x", {}, timeout_s=4)
        assert len(venue.asked) == 2

    async def test_a_stamped_command_is_resent_after_a_proxy_error_page(self, page):
        venue = ScriptedNodes(page, [accepted()], has_stamps=True)
        assert await venue.submit(CANCEL_ALL) == [accepted()]

    async def test_a_refusal_after_a_proxy_error_page_leaves_the_outcome_unknown(self, page):
        with pytest.raises(OutcomeUnknownError):
            await ScriptedNodes(page, problem(503, "no_node"), has_stamps=True).submit(CANCEL_ALL)

    async def test_a_proxy_error_before_a_command_is_sent_leaves_no_unknown_outcome(self, page):
        venue = ScriptedNodes(page)
        venue.http.authenticator = Authenticator(format_key(ALICE))
        with pytest.raises(ProblemError) as caught:
            await venue.submit(CANCEL_ALL)
        assert isinstance(caught.value, UnreachableError)
        assert venue.lines == [f"GET {N1}/healthz", f"GET {N2}/healthz"]

    async def test_a_read_fails_over_after_a_proxy_error_page(self, page):
        venue = ScriptedNodes(page, [])
        assert (await read_anywhere(venue.http, venue.nodes, "/v1/x", {}, timeout_s=4, wait_s=0)).url == N2


@pytest.mark.parametrize(
    ("answer", "code", "is_retried"),
    [
        (httpx2.Response(502, text="Bad Gateway"), "unexpected_answer", True),
        (httpx2.Response(503, json=problem(503, "no_node")), "no_node", True),
        (httpx2.Response(404, text="Not Found"), "unexpected_answer", False),
        (httpx2.Response(403, json=problem(403, "forbidden")), "forbidden", False),
        (httpx2.Response(507, json=problem(507, "storage_full")), "storage_full", False),
    ],
)
async def test_an_http_error_counts_as_unreachable_only_if_it_means_that_the_proxy_reached_no_node(
    answer, code, is_retried
):
    """The manual's retry loop catches UnreachableError. Programs for earlier releases catch ProblemError."""
    venue = ScriptedNodes(answer)
    async with RaftbookClient([N1, N2], transport=venue.http._transport) as client:
        with pytest.raises(ProblemError) as caught:
            await client.buy("ACME", 1, price=1, account="alice")
    error = pickle.loads(pickle.dumps(caught.value))
    assert (error.status, error.code, isinstance(error, UnreachableError)) == (answer.status_code, code, is_retried)
    assert (str(error), getattr(error, "reasons", None)) == (error.detail, {} if is_retried else None)


async def test_a_cookie_is_sent_only_to_the_address_that_set_it_and_not_after_deletion():
    cookies = ("node=a; Path=/", "other=b; Path=/", "node=; Path=/; Max-Age=0", "")
    http, sent = (
        ScriptedNodes(*(httpx2.Response(200, json={}, headers={"Set-Cookie": one}) for one in cookies)).http,
        [],
    )

    async def note(request):
        sent.append(request.headers.get("Cookie"))
        return await send(request)

    send, http._transport.handle_async_request = http._transport.handle_async_request, note
    for url in (N1, N2, N1, N1):
        await http.request(url, "GET", "/v1/x", {}, timeout_s=1)
    await http.ask_ready(N2)
    assert sent == [None, None, "node=a", None, "other=b"]
    assert (await http.stream_headers(N2, "/v1/stream", 1))["Cookie"] == "other=b"


COOKIE = {"Set-Cookie": "node=a; Path=/"}


async def cookie_for(http, url):
    return (await http.stream_headers(url, "/v1/stream", 1)).get("Cookie")


@pytest.mark.parametrize(
    ("answer", "cookie"),
    [
        (httpx2.Response(502, text="Bad Gateway", headers=COOKIE), None),
        (httpx2.Response(503, json=problem(503, "no_node")), None),
        (httpx2.ReadTimeout("silent"), None),
        (httpx2.ConnectError("refused"), None),
        (httpx2.Response(503, json=problem(503, "no_quorum"), headers={NODE_HEADER: "n1.1"}), "node=a"),
        (httpx2.Response(404, text="Not Found"), "node=a"),
    ],
)
async def test_the_client_drops_the_cookies_of_an_address_when_a_request_there_reaches_no_node(answer, cookie):
    http = ScriptedNodes(answer).http
    for url in (N1, N2):
        http.keep_cookies(url, [*COOKIE.values()])
    with pytest.raises(RaftbookError):
        await http.request(N1, "GET", "/v1/x", {}, timeout_s=1)
    assert [await cookie_for(http, url) for url in (N1, N2)] == [cookie, "node=a"]


async def test_a_failed_request_does_not_drop_a_newer_cookie_that_arrived_meanwhile():
    http = ScriptedNodes().http

    async def fail(_request):
        http.keep_cookies(N1, ["node=b; Path=/"])
        return httpx2.Response(502)

    http._transport.handle_async_request = fail
    http.keep_cookies(N1, [*COOKIE.values()])
    with pytest.raises(ProblemError):
        await http.request(N1, "GET", "/v1/x", {}, timeout_s=1)
    assert await cookie_for(http, N1) == "node=b"


@pytest.mark.real_loop
@pytest.mark.parametrize(
    ("answer", "cookie"),
    [
        (b"HTTP/1.1 502 Bad Gateway\r\nSet-Cookie: node=a; Path=/\r\nContent-Length: 0\r\n\r\n", None),
        (b"", None),
        (None, None),
        (b"HTTP/1.1 503 Unavailable\r\nRaftbook-Node: n1.1\r\nContent-Length: 0\r\n\r\n", "node=a"),
    ],
    ids=["proxy", "closed", "silent", "node"],
)
async def test_the_client_drops_its_cookies_when_a_websocket_handshake_reaches_no_node(answer, cookie):
    async def serve(reader, writer):
        with closing(writer):
            await reader.readuntil(b"\r\n\r\n")
            writer.write(await reader.read() if answer is None else answer)

    http = HttpExchange(Authenticator(None), None, None)
    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        url = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
        http.keep_cookies(url, [*COOKIE.values()])
        with pytest.raises(RaftbookError):
            await open_connection(http, url, "json", wants_binary=False, timeout_s=0.05 if answer is None else 30)
    assert await cookie_for(http, url) == cookie


@pytest.mark.parametrize("body", [b"slow down", b'{"status":429,"code":"TOO_MANY_REQUESTS"}'])
@pytest.mark.parametrize("part", ["read", "session"])
async def test_a_first_call_leaves_a_proxy_that_answers_429(nodes, part, body):
    async def refuse(reader, writer):
        with closing(writer):
            await reader.readuntil(b"\r\n\r\n")
            head = b"HTTP/1.1 429 No\r\nConnection: close\r\nRetry-After: 3\r\nContent-Length: %d\r\n\r\n" % len(body)
            writer.write(head + body)

    async with await asyncio.start_server(refuse, "127.0.0.1", 0) as server:
        proxy = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
        async with RaftbookClient(nodes.first, proxy, prefer_leader=False) as client:
            await client.cluster()
            client._connection.nodes.stay_with(proxy)
            async with asyncio.timeout(1), client.session() if part == "session" else nullcontext():
                await client.assets()
            assert client.url in nodes.urls
