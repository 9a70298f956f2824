"""Who may send a signed request, and until when."""

import hmac
from urllib.parse import quote, urlencode

import httpx2
import msgspec
import pytest

from raftbook.security.hmac_secrets import secret_of
from raftbook.vocabulary.commands import RevokeKey, Tick
from raftbook.vocabulary.types import Role
from tests.extras.binance.conftest import open_market
from tests.extras.binance.signing import Trader, done, ed25519, refused
from tests.support.api_keys import KeyAuth, creation_of, key_of
from tests.support.keyed_venue import ADMIN, ALICE, ALICES_READER, BOB, BOTH, READER
from tests.support.memory_node import MemoryNode
from tests.support.server import with_binance

LIMIT = {"symbol": "SPOT", "side": "BUY", "type": "LIMIT", "timeInForce": "GTC", "quantity": "1", "price": "9.50"}
MALFORMED = "Mandatory parameter '{}' was not sent, was empty/null, or malformed."
WRONG_SIGNATURE = (400, -1022, "Signature for this request is not valid.")
LATE = (400, -1021, "Timestamp for this request is outside of the recvWindow.")
EARLY = (400, -1021, "Timestamp for this request was 1000ms ahead of the server's time.")
BAD_KEY = (401, -2014, "API-key format invalid.")
REFUSED_KEY = (401, -2015, "Invalid API-key, IP, or permissions for action.")


@pytest.fixture
async def service(keyed_service):
    return keyed_service


@pytest.fixture
async def client(service):
    transport = httpx2.ASGITransport(with_binance(service))
    async with httpx2.AsyncClient(transport=transport, base_url="http://localhost") as client:
        yield client


@pytest.fixture
async def alice(client, service):
    return Trader(client, service, ALICE)


@pytest.fixture
async def carol():
    """At a node that requires no keys."""
    service = MemoryNode()
    async with open_market(service) as client:
        yield Trader(client, service, "carol")


@pytest.mark.parametrize("place", ["query", "body"])
@pytest.mark.parametrize("split", [0, 3, 8])
async def test_the_signature_covers_the_query_followed_directly_by_the_body(alice, place, split):
    pairs = [f"{name}={value}" for name, value in LIMIT.items()]
    pairs += [f"timestamp={alice.service.log_time_now // 10**6}", "newClientOrderId=a%2f1"]
    sent = {"query": "&".join(pairs[:split]), "body": "&".join(pairs[split:])}
    signature = quote(ed25519(ALICE, sent["query"] + sent["body"]), safe="")
    sent[place] = "&".join(filter(None, [sent[place], f"signature={signature}"]))
    order = done(await alice.send("POST", "order", **sent))
    assert (order["clientOrderId"], order["status"]) == ("a/1", "NEW")
    (known,) = alice.service.state.exchange.orders("alice")
    assert known.order_id == order["orderId"]


async def test_a_signature_in_the_query_need_not_be_url_encoded(alice):
    for number in range(20):  # Some of them contain a `+`.
        text = urlencode({**LIMIT, "timestamp": alice.service.log_time_now // 10**6, "newClientOrderId": number})
        done(await alice.send("POST", "order", f"{text}&signature={ed25519(ALICE, text)}"))


async def test_a_wrong_signature_is_refused(alice):
    text = alice.signed(**LIMIT)
    assert refused(await alice.send("POST", "order", text.replace("9.50", "9.60"))) == WRONG_SIGNATURE
    alice.sign = lambda signed: ed25519(BOB, signed)
    assert refused(await alice.ask("POST", "order", **LIMIT)) == WRONG_SIGNATURE
    for wrong in ("0" * 64, "x", "é"):
        alice.sign = lambda _, wrong=wrong: wrong
        assert refused(await alice.ask("POST", "order", **LIMIT)) == WRONG_SIGNATURE
    alice.sign = lambda _: ""
    assert refused(await alice.ask("POST", "order", **LIMIT)) == (400, -1102, MALFORMED.format("signature"))
    assert alice.service.state.exchange.orders() == []


async def test_a_stale_node_answers_an_unknown_key_with_a_retryable_error(client, service):
    newcomer = Trader(client, service, key_of(Role.TRADE, "newkey01"))
    assert refused(await newcomer.ask("GET", "account")) == REFUSED_KEY
    service.stale_since = 1
    assert refused(await newcomer.ask("GET", "account"))[:2] == (503, -1001)


async def test_a_request_can_be_signed_with_an_hmac_secret(alice, service, client):
    new = key_of(Role.TRADE, "newkey01")
    service.execute(creation_of(new, "alice"))
    path = f"/v1/keys/{new.key_id}/hmac-secret"
    client.auth = KeyAuth(ADMIN, service.origin)
    secret = (await client.get(path)).json()["hmac_secret"]
    assert len(secret) == 64
    alice.key, sent_at, orders = new, service.log_time_now // 10**6, set()
    for write in (str.lower, str.upper):
        alice.sign = lambda signed, write=write: write(hmac.digest(secret.encode(), signed.encode(), "sha256").hex())
        orders.add(done(await alice.ask("POST", "order", **LIMIT, timestamp=sent_at))["orderId"])
    assert len(orders) == 1, "the case does not matter, and a copy is no other order"
    alice.key = ALICE
    assert refused(await alice.ask("POST", "order", **LIMIT)) == WRONG_SIGNATURE
    # It is told for a minute.
    service.pass_time(60 * 10**9)
    service.execute(Tick())
    assert (await client.get(path)).json()["code"] == "no_hmac_secret"
    assert (await client.get("/v1/keys/nosuch01/hmac-secret")).json()["code"] == "no_hmac_secret"
    client.auth = KeyAuth(ALICE, service.origin)
    assert (await client.get(path)).json()["code"] == "forbidden"


async def test_without_a_master_secret_hmac_is_refused(service):
    secret = secret_of(b"m" * 32, service.state.exchange.api_keys.records[ALICE.key_id])
    security = msgspec.structs.replace(service.config.security, hmac_master_file=None)
    for config, expected in (
        (service.config, None),
        (msgspec.structs.replace(service.config, security=security), WRONG_SIGNATURE),
    ):
        service.config = config
        transport = httpx2.ASGITransport(with_binance(service))
        async with httpx2.AsyncClient(transport=transport, base_url="http://localhost") as client:
            alice = Trader(client, service, ALICE)
            alice.sign = lambda signed: hmac.digest(secret.encode(), signed.encode(), "sha256").hex()
            response = await alice.ask("POST", "order/test", **LIMIT)
            assert (None if response.status_code == 200 else refused(response)) == expected


async def test_an_order_needs_a_valid_trade_key_for_exactly_one_account(client, service):
    for key in (READER, ALICES_READER, BOTH, ADMIN):
        assert refused(await Trader(client, service, key).ask("POST", "order", **LIMIT)) == REFUSED_KEY
    unknown = ALICE._replace(key_id="unknown1")
    assert refused(await Trader(client, service, unknown).ask("POST", "order", **LIMIT)) == REFUSED_KEY
    for bad in ("", "alice", "rb_trade_alice001_secret"):
        assert refused(await Trader(client, service, bad).ask("POST", "order", **LIMIT)) == BAD_KEY
    service.execute(RevokeKey(ALICE.key_id))
    assert refused(await Trader(client, service, ALICE).ask("POST", "order", **LIMIT)) == REFUSED_KEY


@pytest.mark.parametrize(
    ("late_ms", "window", "expected"),
    [
        (5000, None, None),
        (5001, None, LATE),
        (-1000, None, None),
        (-1001, None, EARLY),
        (20, "20.5", None),
        (21, "20.5", LATE),
        (60_000, "60000", None),
        (0, "60001", (400, -1102, MALFORMED.format("recvWindow"))),
        (0, "x", (400, -1102, MALFORMED.format("recvWindow"))),
    ],
)
async def test_a_request_is_accepted_only_within_its_recv_window(alice, late_ms, window, expected):
    sent_at = alice.service.log_time_now // 10**6 - late_ms
    response = await alice.ask("POST", "order/test", **LIMIT, timestamp=sent_at, recvWindow=window)
    if expected is None:
        assert done(response) == {}
    else:
        assert refused(response) == expected


async def test_an_order_that_reaches_the_log_after_its_recv_window_is_rejected(alice):
    text = alice.signed(**LIMIT, recvWindow=3000)
    alice.service.entry_takes_ns = 4 * 10**9  # The order waits so long for its place there.
    assert refused(await alice.send("POST", "order", text)) == LATE


async def test_a_resent_request_returns_the_first_order_instead_of_placing_another(alice):
    text = alice.signed(**LIMIT)
    first = done(await alice.send("POST", "order", text))
    assert len(first["clientOrderId"]) == 22
    copy = done(await alice.send("POST", "order", text))
    assert (copy["orderId"], copy["clientOrderId"]) == (first["orderId"], first["clientOrderId"])
    another = done(await alice.ask("POST", "order", **LIMIT, timestamp=alice.service.log_time_now // 10**6 + 1))
    assert another["orderId"] != first["orderId"]


async def test_the_api_key_is_the_account_name_when_keys_are_not_required(carol):
    limit = {**LIMIT, "side": "SELL"}
    answer = refused(await carol.ask("POST", "order", **limit))
    assert answer == (400, -2010, "Account has insufficient balance for requested action.")
    carol.key = "not an account"
    assert refused(await carol.ask("POST", "order", **limit)) == BAD_KEY
    carol.key, carol.sign = "carol", lambda _: ""
    assert refused(await carol.ask("POST", "order", **limit)) == (400, -1102, MALFORMED.format("signature"))
