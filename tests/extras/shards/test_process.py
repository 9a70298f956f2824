"""The gateway as a server of its own: who may reach it, what it tells of itself, and shards that come while it runs."""

import ssl
import sys
from datetime import UTC, datetime
from typing import TYPE_CHECKING

import httpx2
import pytest
from structlog.testing import capture_logs

from raftbook.client import RaftbookClient
from raftbook.cluster.config.cluster import SecurityConfig
from raftbook.errors import ConfigError
from raftbook.extras.shards.gateway import NAME, checked_address, reload, tls_of_gateway
from raftbook.extras.shards.map_file import load_gateway_file, parse_gateway_file
from raftbook.extras.shards.shards import ShardUpstream
from raftbook.security.tls import client_context
from tests.extras.shards.conftest import add_instruments
from tests.support.certificates import make_certificates
from tests.support.gateway import GATEWAY, ShardNodes, serving
from tests.support.stream_client import open_stream

if TYPE_CHECKING:
    from pathlib import Path


pytestmark = pytest.mark.system

NORTH = '[[shards]]\nname = "north"\ncluster = "test"\nnodes = ["http://north:1"]\nsymbols = ["ACME"]\n'
SOUTH = '[[shards]]\nname = "south"\ncluster = "test"\nnodes = ["http://south:1"]\nsymbols = ["BETA"]\n'
TLS = SecurityConfig(ca_file="ca.pem", certificate_file="{id}.pem", key_file="{id}.key")
STEPS = {"price_decimals": 2, "quantity_decimals": 0, "tick_size": "0.01", "lot_size": "1"}
FILES = 'ca_file = "ca.pem"\ncertificate_file = "gateway.pem"\nkey_file = "gateway.key"\n'


# ---------------------------------------------------------------- who may reach it


def test_listening_beyond_loopback_requires_tls_and_client_certificates():
    assert checked_address("127.0.0.1:8100", SecurityConfig()) == ("127.0.0.1", 8100)
    whole = SecurityConfig(ca_file="a", certificate_file="b", key_file="c", require_client_certificates=True)
    assert checked_address("0.0.0.0:8100", whole) == ("0.0.0.0", 8100)
    for too_little in (SecurityConfig(), TLS, SecurityConfig(require_client_certificates=True)):
        for address in ("0.0.0.0:8100", "[::]:8100", "192.0.2.1:8100", "gateway.example.com:8100"):
            with pytest.raises(
                ConfigError, match="accepts connections from other machines only with client certificates"
            ):
                checked_address(address, too_little)
    with pytest.raises(ConfigError, match="everybody who reaches the proxy acts with the gateway's API key"):
        checked_address("127.0.0.1:8100", SecurityConfig(trusted_proxies=("127.0.0.1",)))
    checked_address("127.0.0.1:8100", SecurityConfig(trusted_proxies=("127.0.0.1",), proxy_has_login=True))
    with pytest.raises(ConfigError, match="not HOST:PORT"):
        checked_address("8100", whole)


@pytest.mark.parametrize(
    ("security", "words"),
    [
        ('ca_file = "ca.pem"\n', "certificate_file: missing; TLS needs all three files"),
        ("require_client_certificates = true\n", "client certificates need TLS"),
        (f"{FILES}require_keys = true\n", "a gateway has no API keys of its own"),
        ('ca_fiel = "ca.pem"\n', "did you mean ca_file"),
    ],
)
def test_an_invalid_security_table_gets_an_error_with_the_fix(security, words):
    with pytest.raises(ConfigError, match=words):
        parse_gateway_file(f"{GATEWAY}[security]\n{security}{NORTH}", file="m.toml")


async def test_a_tls_gateway_admits_only_clients_with_a_client_certificate(tmp_path: Path):
    folder = make_certificates(tmp_path, [NAME, "n3"], clients=["desk"])
    text = f"{GATEWAY}[security]\n{FILES}require_client_certificates = true\n{NORTH}"
    (tmp_path / "shards.toml").write_text(text)
    file = load_gateway_file(tmp_path / "shards.toml")
    tls = tls_of_gateway(file.security, "127.0.0.1")
    assert tls is not None
    ca, certificate, key = folder.certificate_file("ca"), folder.certificate_file("desk"), folder.key_file("desk")
    async with serving(file, ShardNodes(), tls) as (_, url):
        async with RaftbookClient(url, ca_file=ca, certificate_file=certificate, key_file=key) as client:
            report = await client.submit({"op": "add_instrument", "symbol": "ACME", **STEPS})
            assert report["status"] == "accepted"
        for files in ((), (folder.certificate_file("n3"), folder.key_file("n3"))):  # That node may have been removed.
            async with httpx2.AsyncClient(verify=client_context(ca, *files)) as stranger:
                with pytest.raises((httpx2.TransportError, ssl.SSLError)):
                    await stranger.get(f"{url}/healthz")
        async with httpx2.AsyncClient() as plain:
            with pytest.raises(httpx2.HTTPError):
                await plain.get(url.replace("https", "http") + "/healthz")


def test_the_gateway_refuses_to_use_a_certificate_issued_for_a_node(tmp_path: Path):
    make_certificates(tmp_path, ["n1"])
    security = SecurityConfig(
        ca_file=str(tmp_path / "ca.pem"), certificate_file=str(tmp_path / "n1.pem"), key_file=str(tmp_path / "n1.key")
    )
    with pytest.raises(ConfigError, match="not for node gateway, so no peer would accept it"):
        tls_of_gateway(security, "127.0.0.1")


async def test_no_cache_may_keep_an_answer_of_a_gateway():
    file = parse_gateway_file(GATEWAY + NORTH, file="m.toml")
    async with serving(file, ShardNodes()) as (_, url), httpx2.AsyncClient(base_url=url) as http:
        for path in ("/healthz", "/v1/instruments"):
            assert (await http.get(path)).headers["Cache-Control"] == "no-store"


async def test_an_address_over_its_rate_limit_gets_429():
    file = parse_gateway_file(f"{GATEWAY}[limits]\naddress_requests_per_s = 2\n{NORTH}", file="m.toml")
    async with serving(file, ShardNodes()) as (_, url), httpx2.AsyncClient(base_url=url) as http:
        statuses = [(await http.get(path)).status_code for path in ("/healthz", "/made/up") * 10]
    assert statuses[0] == 200
    assert 429 in statuses


# ---------------------------------------------------------------- what it tells of itself


async def test_the_gateway_exports_prometheus_metrics():
    async with (
        serving(parse_gateway_file(GATEWAY + NORTH, file="m.toml"), ShardNodes()) as (_, url),
        httpx2.AsyncClient(base_url=url) as http,
        open_stream(url),
    ):
        await http.get("/healthz")
        text = (await http.get("/metrics")).text
    assert 'raftbook_http_requests_total{method="GET",route="/healthz",status="200"} 1.0' in text
    assert "raftbook_feed_connections 1.0" in text
    assert "raftbook_held_body_bytes 0.0" in text
    if sys.platform == "linux":  # It comes from /proc.
        assert "process_resident_memory_bytes" in text


# ---------------------------------------------------------------- its file, read again


async def test_a_reload_adds_a_shard_without_dropping_connections(tmp_path: Path):
    path = tmp_path / "shards.toml"
    path.write_text(GATEWAY + NORTH)
    nodes = ShardNodes()
    async with serving(load_gateway_file(path), nodes) as (gateway, url), httpx2.AsyncClient(base_url=url) as http:
        await add_instruments(http, ["ACME"])
        async with open_stream(url) as stream:
            assert (await stream.ask("ping"))["type"] == "pong"
            assert (await http.get("/v1/book/BETA")).json()["code"] == "unknown_symbol"

            path.write_text(GATEWAY + NORTH + SOUTH)
            reload(gateway, str(path), None)

            await add_instruments(http, ["BETA"])
            assert (await http.get("/v1/book/BETA")).status_code == 200
            assert (await stream.ask("ping"))["type"] == "pong"
        requests = (await http.get("/metrics")).text
        assert 'raftbook_http_requests_total{method="GET",route="/v1/book/{symbol}",status="404"} 1.0' in requests
    assert nodes.connected == ["north", "south"], "the way to a shard that stays is kept"


@pytest.mark.parametrize(
    ("text", "words"),
    [
        (
            GATEWAY + NORTH.replace("ACME", "BETA") + SOUTH.replace("BETA", "ACME"),
            "ACME cannot move from north to south",
        ),
        (GATEWAY + NORTH + SOUTH.replace("BETA", "ACME"), "is also in shard north"),
        (GATEWAY + NORTH + SOUTH.replace("http:", "https:") + 'ca_file = "absent.pem"\n', "absent.pem"),
        ("[gateway", "not valid TOML"),
    ],
)
async def test_reloading_an_invalid_file_changes_nothing(tmp_path: Path, text, words):
    path = tmp_path / "shards.toml"
    path.write_text(GATEWAY + NORTH + SOUTH)
    nodes = ShardNodes()
    if "absent" in text:
        nodes.connect = ShardUpstream.of_shard
    async with serving(load_gateway_file(path), nodes) as (gateway, url), httpx2.AsyncClient(base_url=url) as http:
        path.write_text(text)
        with capture_logs() as logged:
            reload(gateway, str(path), None)
        shards = (await http.get("/v1/cluster")).json()["shards"]
        assert words in (await http.get("/v1/needs")).json()[0]["detail"]
        assert 'raftbook_needs{reason="job_fails"} 1.0' in (await http.get("/metrics")).text
    assert [(told["shard"], told["symbols"]) for told in shards] == [("north", ["ACME"]), ("south", ["BETA"])]
    [line] = logged
    assert line["event"] == "shards not reloaded"
    assert words in line["error"]


async def test_a_reload_picks_up_a_renewed_certificate(tmp_path: Path):
    folder = make_certificates(tmp_path, [NAME])
    path = tmp_path / "shards.toml"
    path.write_text(f"{GATEWAY}[security]\n{FILES}{NORTH}")
    file = load_gateway_file(path)
    tls = tls_of_gateway(file.security, "127.0.0.1")
    assert tls is not None
    before = tls.expires_at
    folder.renew(NAME, hosts=None, now=datetime.now(UTC), days=500)
    async with serving(file, ShardNodes(), tls) as (gateway, _):
        reload(gateway, str(path), tls)
    assert tls.expires_at > before
