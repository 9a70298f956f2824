"""A node's HTTP is that of RFC 9110 and RFC 9112, so ordinary clients work as they are."""

import json
import re

import pytest

from tests.support.raw_http import (
    CONTINUATION,
    POST,
    REQUEST,
    TEXT,
    UPGRADE,
    answer_to,
    connection,
    everything_from,
    faults_of_the_loop,
    frame,
    serving,
    told,
)
from tests.support.sample_orders import ACME
from tests.support.waiting import until

OFFER = b"connection: Upgrade, HTTP2-Settings\r\nupgrade: h2c\r\nhttp2-settings: AAMAAABk\r\n"
COMMANDS = json.dumps([{"op": "add_instrument", **ACME}]).encode()
WITH_LENGTH = b"content-length: %d\r\n\r\n%s" % (len(COMMANDS), COMMANDS)
IN_CHUNKS = b"transfer-encoding: chunked\r\n\r\n%x\r\n%s\r\n0\r\n\r\n" % (len(COMMANDS), COMMANDS)
CLOSE = b"connection: close\r\n\r\n"
LAST = REQUEST[:-2] + CLOSE


async def heard_for(request: bytes, *, half_closes: bool = False) -> bytes:
    async with faults_of_the_loop() as faults, serving() as (server, address):
        async with connection(address) as (reader, writer):
            writer.write(request)
            if half_closes:
                writer.write_eof()
            heard = await everything_from(reader)
        await until(lambda: not server.server_state.connections)
        assert (faults, server.figures().held_body_bytes) == ([], 0)
    return heard


def statuses(heard: bytes) -> list[int]:
    return [int(status) for status in re.findall(rb"HTTP/1\.1 (\d{3}) ", heard)]


@pytest.mark.parametrize("body", [WITH_LENGTH, IN_CHUNKS], ids=["length", "chunks"])
@pytest.mark.parametrize("offer", [OFFER, b"connection: upgrade\r\nupgrade: websocket\r\n"], ids=["h2c", "websocket"])
async def test_a_request_that_offers_another_protocol_keeps_its_body(offer, body):
    heard = await heard_for(REQUEST + POST + offer + body + LAST)
    assert statuses(heard) == [200, 200, 200]
    assert b'"status":"accepted"' in heard


async def test_a_late_body_of_an_upgrade_request_is_never_parsed_as_a_new_request():
    head = POST + OFFER + b"content-length: %d\r\n" % len(REQUEST) + CLOSE
    async with serving() as (_, address):
        assert await answer_to(address, head[:70], head[70:], REQUEST[:9], REQUEST[9:]) == (400, "malformed")


async def test_http_1_0_needs_no_host_and_gets_neither_an_upgrade_nor_a_continue():
    assert statuses(await heard_for(b"GET /healthz HTTP/1.0\r\n\r\n")) == [200]
    assert statuses(await heard_for(UPGRADE.replace(b"1.1", b"1.0") + b"\r\n")) == [426]
    assert statuses(await heard_for(POST.replace(b"1.1", b"1.0") + b"expect: 100-continue\r\n" + WITH_LENGTH)) == [200]


async def test_a_request_refused_before_100_continue_closes_the_connection():
    """Its client may send the next request in place of the body."""
    heard = await heard_for(POST + b"expect: 100-continue\r\ncontent-length: 99999999\r\n\r\n")
    assert statuses(heard) == [413]
    assert b"connection: close" in heard


async def test_a_client_that_sends_all_of_a_refused_body_still_gets_the_refusal():
    size = 8 << 20
    async with serving() as (_, address), connection(address) as (reader, writer):
        writer.write(POST + b"content-length: %d\r\n" % size + CLOSE + bytes(size))
        await writer.drain()
        assert told(await reader.read()) == (413, "body_too_large")


@pytest.mark.parametrize(
    ("sent", "answers"),
    [
        (b"", []),
        (POST + WITH_LENGTH, [200]),
        (b"GET /v1/instruments?at_least=9&wait_s=0.05 HTTP/1.1\r\nhost: localhost\r\n\r\n", [503]),
        (POST + WITH_LENGTH + REQUEST + REQUEST, [200, 200, 200]),
        (REQUEST + POST + WITH_LENGTH[:-1], [200]),
        (POST + WITH_LENGTH[:-1], [400]),
        (POST, [400]),
    ],
    ids=["nothing", "a command", "a read that waits", "three", "one and a part", "part of a body", "part of a head"],
)
async def test_a_client_that_half_closes_gets_its_answers(sent, answers):
    heard = statuses(await heard_for(sent, half_closes=True))
    # The first answer may be written before the end is read. Then the incomplete request gets an answer of its own.
    assert heard == answers or (sent.startswith(REQUEST) and heard == [200, 400])


MALFORMED, NOT_IMPLEMENTED = (400, "malformed_request"), (501, "not_implemented")
HEADS = {
    "GET /healthz HTTP/1.1": MALFORMED,
    "GET /healthz HTTP/1.1|host: localhost|host: localhost": MALFORMED,
    "GET /healthz HTTP/1.0|host: localhost|host: other.example": MALFORMED,
    "GET /healthz HTTP/1.1|host: other.example@localhost": MALFORMED,
    "GET /healthz HTTP/1.1|host: localhost/path": MALFORMED,
    "GET /healthz HTTP/1.1|host: localhost:port": MALFORMED,
    "GET /healthz HTTP/1.1|host: [::1]:8101": (200, ""),
    "GET /healthz HTTP/1.1|host: \t localhost \t": (200, ""),
    "GET /healthz HTTP/1.1|host: localhost|raftbook-cluster: test \t": (200, ""),
    "GET http://localhost/healthz HTTP/1.1|host: other.example": (200, ""),
    "GET http://other.example/healthz HTTP/1.1|host: localhost": (403, "foreign_host"),
    "GET HTTP://localhost:8101?a=b HTTP/1.1|host: localhost": (200, ""),
    "GET http://me@localhost/healthz HTTP/1.1|host: localhost": MALFORMED,
    "GET ftp://localhost/healthz HTTP/1.1|host: localhost": MALFORMED,
    "DELETE /v1/orders?account=a#&symbol=ACME HTTP/1.1|host: localhost": MALFORMED,
    "GET * HTTP/1.1|host: localhost": MALFORMED,
    "OPTIONS * HTTP/1.1|host: localhost": (404, "no_such_endpoint"),
    "GET /healthz HTTP/2.0|host: localhost": MALFORMED,
    "CONNECT localhost:1 HTTP/1.1|host: localhost": NOT_IMPLEMENTED,
    "POST /v1/commands HTTP/1.1|host: localhost|transfer-encoding: gzip, chunked": NOT_IMPLEMENTED,
    "POST /v1/commands HTTP/1.0|transfer-encoding: chunked": MALFORMED,
}


async def test_the_host_target_and_transfer_coding_of_a_request_are_validated():
    async with serving() as (_, address):
        found = {head: await answer_to(address, f"{head}|".replace("|", "\r\n").encode() + CLOSE) for head in HEADS}
    assert found == HEADS


async def test_head_returns_the_same_headers_as_get_and_no_body():
    async def answer(address, method: bytes, rest: bytes) -> tuple[list[bytes], bytes]:
        async with connection(address) as (reader, writer):
            writer.write(method + b" " + rest + CLOSE)
            head, _, body = (await everything_from(reader)).partition(b"\r\n\r\n")
        return [line for line in head.split(b"\r\n") if not line.startswith((b"date", b"x-request-id"))], body

    paths = (b"/", b"/healthz", b"/v1/instruments", b"/v1/book/NONE", b"/v1/stream", b"/nothing")
    requests = [path + b" HTTP/1.1\r\nhost: localhost\r\n" for path in paths]
    requests += [b"/ HTTP/1.1\r\n", b"/ HTTP/1.1\r\nx: " + b"y" * 5000 + b"\r\n"]
    async with serving(max_header_bytes=4096) as (_, address):
        for request in requests:
            head, body = await answer(address, b"GET", request)
            assert body
            assert await answer(address, b"HEAD", request) == (head, b"")


async def test_fragmented_messages_do_not_count_as_control_frames_or_tiny_fragments(monkeypatch):
    monkeypatch.setattr("raftbook.serving.server.websocket_protocol.MAX_CONTROL_FRAMES_PER_S", 0)
    monkeypatch.setattr("raftbook.serving.server.websocket_protocol.MAX_TINY_FRAGMENTS_PER_S", 0)
    ping = frame(TEXT, b"{", last=False) + frame(CONTINUATION, b'"op":"ping","request_id":7}', last=False)
    async with serving() as (_, address), connection(address) as (reader, writer):
        writer.write(UPGRADE + b"\r\n")
        await reader.readuntil(b"\r\n\r\n")
        writer.write((ping + frame(CONTINUATION)) * 300)
        for _ in range(300):
            await reader.readuntil(b'"pong"')
