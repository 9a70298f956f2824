"""The page's files, and which pages may call a node."""

import re
from typing import TYPE_CHECKING
from urllib.parse import urljoin

import pytest

from raftbook.cluster.config.cluster import SecurityConfig
from raftbook.serving.api.page import content_security_policy
from raftbook.serving.server.conversation import IS_HANDSHAKE
from raftbook.serving.server.origins import AllowedOrigins, OnlyOwnPages
from tests.support.raw_http import answer_to, serving
from tests.support.serving.venue import ASSETS, own_scripts

if TYPE_CHECKING:
    import httpx2

    from raftbook.cluster.node.service import NodeService


def own_origin(service: NodeService) -> str:
    return f"http://{service.config.nodes[0].api_address}"


# --- Files -----------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("path", "script"), [("/", "main.js"), ("/admin", "admin/main.js"), ("/questions", "questions/main.js")]
)
async def test_the_page_references_only_files_that_exist(http: httpx2.AsyncClient, path: str, script: str):
    page = await http.get(path)
    assert page.status_code == 200
    assert f"script-src {own_scripts(page)};" in page.headers["content-security-policy"]
    assert page.headers["content-type"] == "text/html; charset=utf-8"
    named = re.findall(r'(?:src|href)="/assets/([^"]+)"', page.text)
    assert {script, "styles/theme.css", "favicon.svg"} <= set(named)
    for name in named:
        assert (await http.get(f"/assets/{name}")).status_code == 200, name


@pytest.mark.parametrize("name", [name for name in ASSETS if name.endswith(".js") and not name.startswith("vendor/")])
def test_every_module_imports_only_existing_files_and_starts_with_a_comment(name: str):
    source = ASSETS[name].body.decode()
    assert source.startswith("// ")
    for imported in re.findall(r'^import .* from "([^"]+)";', source, re.MULTILINE):
        assert urljoin(name, imported) in ASSETS, f"{name} imports {imported}"
    assert "innerHTML" not in source
    assert "parseFloat" not in source or name == "market/ladder.js", "a price is never a float"  # A row's height.


async def test_vendored_files_come_with_their_licences():
    assert "Apache License" in ASSETS["vendor/lightweight-charts.LICENSE.txt"].body.decode()
    assert "tradingview.com" in ASSETS["vendor/lightweight-charts.NOTICE.txt"].body.decode()
    assert "SIL Open Font License" in ASSETS["vendor/inter.LICENSE.txt"].body.decode()
    assert b'href="https://www.tradingview.com/"' in ASSETS["index.html"].body


async def test_a_cached_file_is_not_sent_again(http: httpx2.AsyncClient):
    first = await http.get("/assets/main.js")
    assert first.headers["cache-control"] == "no-cache"
    again = await http.get("/assets/main.js", headers={"If-None-Match": f'W/{first.headers["etag"]}, "other"'})
    assert (again.status_code, again.content) == (304, b"")
    assert (await http.get("/assets/main.js", headers={"If-None-Match": '"other"'})).status_code == 200
    vendored = await http.get("/assets/vendor/lightweight-charts-5.4.0.js")
    assert "immutable" in vendored.headers["cache-control"]


@pytest.mark.parametrize(
    ("accepts", "packed"), [("gzip, br", True), ("br, GZIP;q=0.5", True), ("gzip;q=0", False), ("br", False)]
)
async def test_static_files_are_compressed_if_the_client_accepts_gzip(
    http: httpx2.AsyncClient, accepts: str, packed: bool
):
    response = await http.get("/assets/main.js", headers={"Accept-Encoding": accepts})
    body = ASSETS["main.js"].body
    assert response.content == body  # Unpacked, where it was.
    assert (response.headers.get("content-encoding") == "gzip") is packed
    assert (int(response.headers["content-length"]) < len(body) / 2) is packed
    assert response.headers["vary"] == "Accept-Encoding"


async def test_compressed_and_plain_files_have_different_etags(http: httpx2.AsyncClient):
    plain, packed = {"Accept-Encoding": "identity"}, {"Accept-Encoding": "gzip"}
    etags = [(await http.get("/assets/main.js", headers=accepts)).headers["etag"] for accepts in (plain, packed)]
    assert len(set(etags)) == 2
    for accepts, etag, other in ((plain, *etags), (packed, *reversed(etags))):
        assert (await http.get("/assets/main.js", headers={**accepts, "If-None-Match": etag})).status_code == 304
        assert (await http.get("/assets/main.js", headers={**accepts, "If-None-Match": other})).status_code == 200


@pytest.mark.parametrize(
    "path",
    [
        "/assets/../page.py",
        "/assets/%2e%2e/page.py",
        "/assets/..%2fpage.py",
        "/assets//etc/passwd",
        "/assets/",
        "/assets/vendor",
        "/assets/main.js%00",
        "/assets/MAIN.JS",
    ],
)
async def test_an_asset_path_cannot_escape_the_assets_folder(http: httpx2.AsyncClient, path: str):
    response = await http.get(path)
    assert response.status_code == 404
    assert response.headers["content-type"] == "application/problem+json"


async def test_a_mistyped_asset_name_gets_a_suggestion(http: httpx2.AsyncClient):
    problem = (await http.get("/assets/mian.js")).json()
    assert problem["code"] == "no_such_asset"
    assert "main.js" in problem["detail"]


async def test_the_content_security_policy_allows_only_the_nodes_own_scripts(
    http: httpx2.AsyncClient, service: NodeService
):
    page = await http.get("/")
    policy = dict(part.split(" ", 1) for part in page.headers["content-security-policy"].split("; "))
    assert policy["default-src"] == "'none'"
    assert (policy["script-src"], policy["style-src"]) == (own_scripts(page), "'self'")
    assert policy["frame-ancestors"] == "'none'"
    address = service.config.nodes[0].api_address
    assert policy["connect-src"].split() == ["'self'", f"http://{address}", f"ws://{address}"]
    assert " style=" not in page.text
    for response in (page, await http.get("/assets/main.js")):
        assert response.headers["x-content-type-options"] == "nosniff"


def test_with_tls_the_page_may_connect_only_over_tls():
    policy = content_security_policy(["a.example:8101", "[::1]:8102"], secure=True)
    assert "connect-src 'self' https://a.example:8101 wss://a.example:8101;" in policy


# --- Origins ---------------------------------------------------------------------------------------------------------

LOOPBACK = AllowedOrigins(lambda: ["127.0.0.1:8101", "127.0.0.1:8102"], "127.0.0.1:8101")
PROXIED = AllowedOrigins(lambda: ["127.0.0.1:8101"], "127.0.0.1:8101", ["https://trading.example"])
NETWORK = AllowedOrigins(lambda: ["n1.example:8101", "10.0.0.2:8101"], "n1.example:8101")


@pytest.mark.parametrize(
    ("origins", "origin", "scheme", "host", "allowed"),
    [
        (LOOPBACK, "http://127.0.0.1:8102", "http", "127.0.0.1:8101", True),
        (LOOPBACK, "http://localhost:8102", "http", "127.0.0.1:8101", True),
        (LOOPBACK, "http://[::1]:8101", "http", "127.0.0.1:8101", True),
        (LOOPBACK, "http://localhost:9999", "http", "localhost:9999", True),  # A tunnel.
        (LOOPBACK, "http://localhost:9999", "http", "127.0.0.1:8101", False),  # Another server on this machine.
        (LOOPBACK, "https://127.0.0.1:8102", "http", "127.0.0.1:8101", False),
        (LOOPBACK, "http://evil.example", "http", "127.0.0.1:8101", False),
        (LOOPBACK, "http://evil.example:8101", "http", "evil.example:8101", False),  # DNS rebinding.
        (LOOPBACK, "http://127.0.0.1.evil.example:8101", "http", "127.0.0.1.evil.example:8101", False),
        (LOOPBACK, "http://127.0.0.1:81010", "http", "127.0.0.1:8101", False),
        (LOOPBACK, "null", "http", "127.0.0.1:8101", False),
        (LOOPBACK, "http://", "http", "", False),
        (LOOPBACK, "http://[", "http", "[", False),
        (PROXIED, "https://trading.example", "http", "127.0.0.1:8101", True),
        (PROXIED, "https://trading.example", "http", "trading.example", True),
        (PROXIED, "http://trading.example", "http", "trading.example", False),
        (PROXIED, "https://evil.example", "http", "trading.example", False),
        (NETWORK, "https://10.0.0.2:8101", "https", "n1.example:8101", True),
        (NETWORK, "https://trading.example", "https", "trading.example", True),  # Behind a proxy, under its name.
        (NETWORK, "https://trading.example", "https", "n1.example:8101", False),
        (NETWORK, "http://localhost:8101", "http", "n1.example:8101", False),
    ],
)
def test_only_the_clusters_own_pages_are_allowed_origins(
    origins: AllowedOrigins, origin: str, scheme: str, host: str, allowed: bool
):
    assert origins.allows(origin, scheme, host) is allowed


async def test_a_page_of_the_cluster_may_read_answers_and_their_headers(http: httpx2.AsyncClient, service: NodeService):
    response = await http.get("/v1/cluster", headers={"Origin": own_origin(service)})
    assert response.headers["access-control-allow-origin"] == own_origin(service)
    assert response.headers["access-control-expose-headers"] == "*"
    assert "Origin" in response.headers["vary"]
    refusal = await http.get("/v1/nowhere", headers={"Origin": own_origin(service)})
    assert refusal.headers["access-control-allow-origin"] == own_origin(service)


async def test_a_preflight_from_a_page_of_the_cluster_is_allowed(http: httpx2.AsyncClient, service: NodeService):
    headers = {"Origin": own_origin(service), "Access-Control-Request-Method": "DELETE"}
    response = await http.options("/v1/orders", headers=headers)
    assert response.status_code == 204
    assert "DELETE" in response.headers["access-control-allow-methods"]
    assert {"Raftbook-Signature", "X-Request-Id"} <= {*response.headers["access-control-allow-headers"].split(", ")}
    assert "access-control-allow-credentials" not in response.headers


async def test_a_page_from_a_foreign_origin_cannot_place_orders_or_read_answers(http: httpx2.AsyncClient):
    foreign = {"Origin": "http://evil.example"}
    order = {"symbol": "ACME", "side": "buy", "quantity": "1", "price": "1", "account": "victim"}
    refused = await http.post("/v1/orders", json=order, headers=foreign)
    assert (refused.status_code, refused.json()["code"]) == (403, "foreign_origin")
    preflight = await http.options("/v1/orders", headers={**foreign, "Access-Control-Request-Method": "DELETE"})
    assert preflight.status_code == 403
    assert "access-control-allow-origin" not in preflight.headers
    read = await http.get("/v1/orders?account=victim", headers=foreign)
    assert read.json() == []
    assert "access-control-allow-origin" not in read.headers


async def test_a_request_without_an_origin_is_served_without_cors_headers(http: httpx2.AsyncClient):
    response = await http.get("/v1/cluster")
    assert response.status_code == 200
    assert "access-control-allow-origin" not in response.headers


@pytest.mark.parametrize(
    ("origins", "host", "known"),
    [
        (LOOPBACK, "127.0.0.1:8101", True),
        (LOOPBACK, "127.3.2.1", True),
        (LOOPBACK, "localhost:9999", True),  # A tunnel.
        (LOOPBACK, "[::1]:8101", True),
        (LOOPBACK, "evil.example:8101", False),
        (LOOPBACK, "127.0.0.1.evil.example:8101", False),
        (LOOPBACK, "", False),
        (LOOPBACK, "[", False),
        (PROXIED, "trading.example", True),
        (PROXIED, "127.0.0.1:8101", True),
        (PROXIED, "evil.example", False),
        (AllowedOrigins(lambda: ["127.0.0.1:8101", "n2.example:8101"], "127.0.0.1:8101"), "n2.example:8101", True),
        (NETWORK, "trading.example", True),
    ],
)
def test_a_node_on_loopback_accepts_only_its_own_host_names(origins: AllowedOrigins, host: str, known: bool):
    assert origins.is_known_host(host) is known


async def test_a_dns_rebinding_request_is_refused(http: httpx2.AsyncClient):
    response = await http.get("/v1/orders?account=victim", headers={"Host": "evil.example:8101"})
    assert (response.status_code, response.json()["code"]) == (403, "foreign_host")


@pytest.mark.parametrize(
    "header", ["X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto", "Forwarded", "X-Real-IP"]
)
@pytest.mark.parametrize("has_login", [False, True])
async def test_a_node_without_keys_refuses_a_forwarded_request_unless_the_proxy_has_a_login(header, has_login):
    request = f"GET /v1/none HTTP/1.1\r\nHost: localhost\r\n{header}: 203.0.113.7\r\nConnection: close\r\n\r\n"
    async with serving(security=SecurityConfig(proxy_has_login=has_login)) as (_, address):
        assert (await answer_to(address, request.encode()))[0] == (404 if has_login else 403)


@pytest.mark.parametrize("trusted_proxies", [(), ("127.0.0.1",)])
async def test_x_forwarded_proto_does_not_bypass_the_host_check(trusted_proxies: tuple[str, ...]):
    """A page under such a name may send any header, and over TLS the certificate stands for the name."""
    request = b"GET /v1/orders?account=victim HTTP/1.1\r\nHost: evil.example\r\nX-Forwarded-Proto: https\r\n"
    async with serving(security=SecurityConfig(trusted_proxies=trusted_proxies, proxy_has_login=True)) as (_, address):
        assert await answer_to(address, request + b"Connection: close\r\n\r\n") == (403, "foreign_host")


@pytest.mark.parametrize(
    "headers",
    [
        [(b"host", b"evil.example:8101")],  # A name that was rebound.
        [(b"host", b"127.0.0.1:8101"), (b"origin", b"http://evil.example")],
    ],
)
async def test_a_websocket_from_a_foreign_host_or_origin_is_refused(headers: list[tuple[bytes, bytes]]):
    async def app(*_: object) -> None:
        raise AssertionError("it was let through")

    sent = []

    async def send(message: dict[str, object]) -> None:
        sent.append(message)

    scope = {"type": "http", "scheme": "http", "method": "GET", "headers": headers, IS_HANDSHAKE: True}
    await OnlyOwnPages(app, LOOPBACK)(scope, None, send)
    assert sent[0]["status"] == 403
