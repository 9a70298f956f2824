"""A client behind a company's proxy."""

import asyncio
import shutil
import socket
from datetime import UTC, datetime

import pytest

from raftbook.basics.listening import free_ports
from raftbook.client import RaftbookClient
from raftbook.errors import ConfigError, UnreachableError
from raftbook.security.redaction import redacted
from raftbook.security.signing import format_key
from raftbook.security.tls import NodeTls
from tests.client.commands import new
from tests.support.certificates import files_of, make_certificates
from tests.support.client.access import ALICE, first_of, locked_node
from tests.support.waiting import until

pytestmark = pytest.mark.real_loop

KEY = format_key(ALICE)
NOBODY = "http://127.0.0.1:1"


@pytest.fixture
async def tinyproxy(tmp_path):
    """The address of a proxy with the login ann:secret."""
    if shutil.which("tinyproxy") is None:
        pytest.skip("needs tinyproxy (Debian: apt-get install tinyproxy-bin)")
    (port,) = free_ports(1)
    settings = tmp_path / "tinyproxy.conf"
    settings.write_text(f"Listen 127.0.0.1\nPort {port}\nTimeout 600\nBasicAuth ann secret\n")
    process = await asyncio.create_subprocess_exec("tinyproxy", "-d", "-c", settings)
    try:
        (await until(lambda: socket.create_connection(("127.0.0.1", port)), ignoring=OSError)).close()
        yield f"127.0.0.1:{port}"
    finally:
        process.kill()
        await process.wait()


async def failure_at(url, **options):
    async with RaftbookClient(url, **options) as client:
        with pytest.raises(UnreachableError) as caught:
            await client.book("ACME")
    return caught.value.reasons[url]


@pytest.mark.system
async def test_requests_and_websockets_go_through_the_proxy_with_tls_and_a_key(tinyproxy, tmp_path):
    certificates = make_certificates(tmp_path / "certs", ["n1"])
    tls = NodeTls.load(files_of(certificates, "n1"), "n1", hosts=["127.0.0.1"], now=datetime.now(UTC))
    options = {"api_key": KEY, "ca_file": certificates.certificate_file("ca")}
    async with (
        locked_node(tls=tls.for_clients) as (url, _),
        RaftbookClient(url, proxy=f"http://ann:secret@{tinyproxy}", **options) as client,
        client.session() as session,
    ):
        assert (await client.submit(new("a1")))["status"] == "accepted"
        assert (await session.submit(new("a2")))["status"] == "accepted"
        assert len((await first_of(client.own_orders("alice")))["orders"]) == 2
        peers = {stream._websocket.remote_address for stream in client._connection.http.streams}
        assert {f"{host}:{port}" for host, port in peers} == {tinyproxy}
        assert "status 407, so give a valid login" in await failure_at(url, proxy=f"http://{tinyproxy}", **options)
        async with RaftbookClient(url, proxy=f"http://ann:wrong@{tinyproxy}", **options) as mistaken:
            with pytest.raises(UnreachableError, match=r"give a valid login.*; check the proxy") as caught:
                await mistaken.book("ACME")
        assert "USER:PASSWORD@" in redacted(str(caught.value))


async def test_the_proxy_comes_from_the_environment_and_errors_hide_its_password(monkeypatch):
    monkeypatch.setenv("RAFTBOOK_PROXY", "http://ann:secret@127.0.0.1:1")
    assert await failure_at("https://venue.invalid") == f"proxy {NOBODY}: refused"


@pytest.mark.parametrize("proxy", [None, "", "http://proxy.invalid"])
async def test_a_local_instance_is_reached_without_the_proxy(monkeypatch, proxy):
    monkeypatch.setenv("RAFTBOOK_PROXY", NOBODY)
    async with locked_node() as (url, _), RaftbookClient(url, api_key=KEY, proxy=proxy) as client:
        assert (await client.submit(new("a1")))["status"] == "accepted"


async def test_standard_proxy_variables_are_ignored_but_an_error_suggests_the_proxy_option(monkeypatch):
    for name, value in {"http_proxy": NOBODY, "https_proxy": NOBODY, "no_proxy": ""}.items():
        monkeypatch.setenv(name, value)
    async with locked_node() as (url, _), RaftbookClient(url, api_key=KEY) as client:
        assert (await client.submit(new("a1")))["status"] == "accepted"
    assert "name your proxy in RAFTBOOK_PROXY, --proxy or proxy=" in await failure_at(NOBODY)
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    assert await failure_at(NOBODY) == "refused"


@pytest.mark.parametrize(
    ("answer", "words"),
    [
        (b"HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 403 Forbidden\r\n\r\n", "status 403, so ask its administrator"),
        (b"SSH-2.0\r\n", "it does not answer as an HTTP proxy"),
    ],
)
async def test_a_refused_tunnel_is_explained(answer, words):
    async def refuse(reader, writer):
        await reader.readuntil(b"\r\n\r\n")
        writer.write(answer)
        writer.close()

    async with await asyncio.start_server(refuse, "127.0.0.1", 0) as server:
        assert words in await failure_at(NOBODY, proxy=f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}")


@pytest.mark.parametrize(
    "proxy", ["p:3128", "socks5://p", "https://p", "http://p/a.pac", "http://p,http://q", "http://p:99999", 3128]
)
def test_an_invalid_proxy_is_refused(proxy):
    with pytest.raises(ConfigError, match="proxy: expected the URL of one HTTP proxy"):
        RaftbookClient(proxy=proxy)
