"""The gateway behind a real server and a real socket: what only shows on the wire."""

import asyncio
import json
from datetime import UTC, datetime, timedelta
from email.utils import parsedate_to_datetime
from urllib.parse import urlsplit

import httpx2
import pytest

from raftbook.serving.process.node_app import NodeApp
from tests.support.sample_orders import ACME, order
from tests.support.server import serve

MAX_BODY_BYTES = 65_536


@pytest.fixture
def limits():
    return {"max_body_bytes": MAX_BODY_BYTES}


@pytest.fixture
async def url(service):
    async with serve(NodeApp(service)) as url:
        async with httpx2.AsyncClient(base_url=url, verify=False) as http:
            assert (await http.post("/v1/instruments", json=ACME)).status_code == 200
        yield url


async def talk(url, *pieces):
    """Sends these bytes and reads one answer: (head in lower case, body)."""
    parts = urlsplit(url)
    reader, writer = await asyncio.open_connection(parts.hostname, parts.port)
    try:
        for piece in pieces:
            writer.write(piece)
            await writer.drain()
        async with asyncio.timeout(10):
            answer_head = (await reader.readuntil(b"\r\n\r\n")).decode().lower()
            length = next(line for line in answer_head.split("\r\n") if line.startswith("content-length: "))
            return answer_head, await reader.readexactly(int(length.removeprefix("content-length: ")))
    finally:
        writer.close()


def head(path, *headers):
    return "\r\n".join([f"POST {path} HTTP/1.1", "Host: localhost", *headers, "", ""]).encode()


def chunk(data):
    return f"{len(data):x}\r\n".encode() + data + b"\r\n"


async def test_a_body_of_10_mb_is_refused_before_any_of_it_is_sent(url):
    answer, body = await talk(url, head("/v1/commands", "Content-Type: application/json", "Content-Length: 10485760"))

    assert answer.startswith("http/1.1 413 ")
    assert json.loads(body)["code"] == "body_too_large"


async def test_a_chunked_body_is_refused_as_soon_as_it_exceeds_the_limit(url):
    first = head("/v1/commands", "Content-Type: application/json", "Transfer-Encoding: chunked")

    answer, body = await talk(url, first, chunk(b" " * (MAX_BODY_BYTES + 1)))

    assert answer.startswith("http/1.1 413 ")
    assert json.loads(body)["code"] == "body_too_large"


async def test_a_client_that_sends_10_mb_anyway_can_read_the_refusal(url, service):
    index = service.state.index
    async with httpx2.AsyncClient(base_url=url, verify=False) as http:
        response = await http.post(
            "/v1/commands", content=b" " * (10 << 20), headers={"Content-Type": "application/json"}
        )

        assert (response.status_code, response.json()["code"]) == (413, "body_too_large")
        assert (await http.post("/v1/orders", json=order())).status_code == 200
    assert service.state.index == index + 1


async def test_a_chunked_body_is_accepted(url, service):
    body = json.dumps(order()).encode()
    first = head("/v1/orders", "Content-Type: application/json", "Transfer-Encoding: chunked")

    answer, report = await talk(url, first, chunk(body[:20]), chunk(body[20:]), b"0\r\n\r\n")

    assert answer.startswith("http/1.1 200 ")
    assert f"raftbook-log-index: {service.state.index}\r\n" in answer
    assert json.loads(report)["status"] == "accepted"


@pytest.mark.parametrize("path", ["/healthz", "/made/up", "/v1/stream"])
async def test_every_answer_has_a_date_header(url, path):
    async with httpx2.AsyncClient(base_url=url, verify=False) as http:
        response = await http.get(path)

    assert abs(parsedate_to_datetime(response.headers["date"]) - datetime.now(UTC)) < timedelta(minutes=1)


async def test_a_head_request_gets_the_same_header_and_no_body(url):
    async with httpx2.AsyncClient(base_url=url, verify=False) as http:
        for _ in range(2):
            head, whole = await http.head("/healthz"), await http.get("/healthz")
            assert (head.status_code, head.content) == (200, b"")
            assert head.headers["content-length"] == whole.headers["content-length"]


async def test_an_upgrade_to_another_protocol_is_ignored(url):
    """What follows the request on the same connection is read as HTTP."""
    wanted = b"GET /healthz HTTP/1.1\r\nhost: localhost\r\nconnection: upgrade\r\nupgrade: h2c\r\n\r\n"
    parts = urlsplit(url)
    reader, writer = await asyncio.open_connection(parts.hostname, parts.port)
    writer.write(wanted * 3)
    async with asyncio.timeout(10):
        for _ in range(3):
            assert (await reader.readuntil(b'"alive"}')).startswith(b"HTTP/1.1 200 OK\r\n")
    writer.close()


async def test_expect_100_continue_is_answered_before_the_body_is_sent(url):
    body = json.dumps(order()).encode()
    parts = urlsplit(url)
    reader, writer = await asyncio.open_connection(parts.hostname, parts.port)
    fields = ("Content-Type: application/json", f"Content-Length: {len(body)}", "Expect: 100-Continue")
    writer.write(head("/v1/orders", *fields))
    async with asyncio.timeout(10):
        assert await reader.readuntil(b"\r\n\r\n") == b"HTTP/1.1 100 Continue\r\n\r\n"
        writer.write(body)
        assert (await reader.readline()) == b"HTTP/1.1 200 OK\r\n"
    writer.close()


async def test_a_client_that_hangs_up_in_the_middle_of_its_body_changes_nothing(url, service):
    index = service.state.index
    body = json.dumps(order()).encode()
    parts = urlsplit(url)
    reader, writer = await asyncio.open_connection(parts.hostname, parts.port)
    writer.write(head("/v1/orders", "Content-Type: application/json", f"Content-Length: {len(body) + 1}") + body)
    writer.write_eof()
    async with asyncio.timeout(10):
        await reader.read()
    writer.close()

    async with httpx2.AsyncClient(base_url=url, verify=False) as http:
        assert (await http.get("/healthz")).status_code == 200
    assert service.state.index == index
