"""Faults on Binance's WebSockets, its limits, and the wallet. examples/faults shows each with a bot."""

import json
import re
import time

import pytest
from websockets.exceptions import ConnectionClosedError
from websockets.sync.client import connect

import raftbook
from raftbook.errors import OutcomeUnknownError, ProblemError, RaftbookError
from raftbook.sandbox import Sandbox

pytestmark = pytest.mark.system

ORDER = {
    "symbol": "BTCUSDT",
    "side": "BUY",
    "type": "LIMIT",
    "timeInForce": "GTC",
    "quantity": "0.01",
    "price": "50000",
}


def connected(sandbox, path):
    return connect(sandbox.url.replace("http", "ws") + path, proxy=None)


@pytest.fixture
def api(sandbox):
    with connected(sandbox, "/ws-api/v3") as connection:
        yield connection


def ask(api, method, **parameters):
    signed = {"apiKey": "bot", "timestamp": int(time.time() * 1000), "signature": "any"}
    api.send(json.dumps({"id": 1, "method": method, "params": {**parameters, **signed}}))
    while "id" not in (answer := json.loads(api.recv())):
        pass
    return answer


@pytest.mark.parametrize(
    ("kind", "options", "status", "code", "executed"),
    [
        ("unavailable", {}, 503, -1001, 0),
        ("lost_answer", {}, 504, -1007, 1),
        ("rate_limit", {}, 429, -1003, 0),
        ("ban", {}, 418, -1003, 0),
        ("error", {"code": -2015}, 401, -2015, 0),
        ("clock", {"seconds": 600}, 400, -1021, 0),
        ("delay", {"seconds": 0.01}, 200, None, 1),
    ],
)
def test_a_fault_affects_one_order_on_the_websocket_api(sandbox, api, kind, options, status, code, executed):
    sandbox.fail(kind, path="/order", **options)
    assert ask(api, "openOrders.status")["result"] == []
    answer = ask(api, "order.place", **ORDER)
    assert (answer["status"], answer.get("error", {}).get("code")) == (status, code)
    assert "rateLimits" in answer
    assert ("result" in answer, "retryAfter" in str(answer)) == (code is None, code == -1003)
    assert len(ask(api, "openOrders.status")["result"]) == executed
    assert ask(api, "order.place", **ORDER)["status"] == 200


@pytest.mark.parametrize("call", ["buy", "deposit", "session"])
@pytest.mark.parametrize(
    ("kind", "error", "executed"),
    [("unavailable", ProblemError, 0), ("lost_answer", OutcomeUnknownError, 1), ("ban", ProblemError, 0)],
)
def test_a_fault_hits_each_command_of_our_own_client(sandbox, call, kind, error, executed):
    with raftbook.SyncClient(sandbox.url, account="bot", timeout_s=1) as venue, venue.session() as session:
        order = {"op": "new", "symbol": "BTCUSDT", "side": "buy", "quantity": "0.001", "price": 50_000}
        deposit = {"op": "deposit", "account": "bot", "asset": "BTC", "amount": 1, "reference": "r"}
        for _ in range(3):
            venue.submit(order)
        assert len(venue._original._connection.http.streams) == 2
        before = venue.balances(consistency="linearizable")
        sandbox.fail(kind, path="/commands", **({} if kind == "ban" else {"seconds": 30}))
        with pytest.raises(RaftbookError if call == "session" else error):
            (session if call == "session" else venue).submit(deposit if call == "deposit" else order, wait_s=0.3)
        assert sandbox.unused_faults() == []
        assert (venue.balances(consistency="linearizable") != before) == executed
        sandbox.end_faults()


@pytest.mark.parametrize("kind", ["lost_answer", "unavailable", "rate_limit", "delay"])
def test_our_own_client_gets_one_report_after_a_single_fault(sandbox, kind):
    with raftbook.SyncClient(sandbox.url, account="bot") as venue:
        for number in range(3):
            if number == 2:
                sandbox.fail(kind, path="/commands", **({"seconds": 0.2} if kind in ("rate_limit", "delay") else {}))
            began_at, report = time.monotonic(), venue.buy("BTCUSDT", "0.001", price=50_000)
        assert kind != "delay" or time.monotonic() - began_at >= 0.19
        assert (report["status"], sandbox.unused_faults(), len(venue.orders())) == ("accepted", [], 3)


def test_a_fault_limited_to_one_http_method_does_not_affect_other_methods(sandbox, bot, api):
    named = {"symbol": "BTCUSDT", "orderId": bot.rest().json()["orderId"]}
    sandbox.fail("lost_answer", path="/order", method="POST", count=3)
    assert bot.ask("GET", "order", **named).status_code == ask(api, "order.status", **named)["status"] == 200
    assert sandbox.unused_faults() == ['{"kind": "lost_answer", "path": "/order", "count": 3, "method": "POST"}']
    assert bot.rest().status_code == ask(api, "order.place", **ORDER)["status"] == 504
    assert sandbox.unused_faults() == []


@pytest.mark.parametrize("name", ["session.status", "userDataStream.subscribe.signature"])
def test_a_fault_targets_a_websocket_only_request_by_its_method_name(sandbox, api, name):
    sandbox.fail("lost_answer")  # It waits for an order.
    sandbox.fail("unavailable", path=name)
    assert ask(api, name)["status"] == 503
    assert ask(api, name)["status"] not in (503, 504)


def test_an_injected_error_has_the_weight_header_and_is_not_listed_as_an_unknown_request(sandbox, bot):
    sandbox.fail("error", code=-1020)
    assert "X-MBX-USED-WEIGHT-1M" in bot.rest().headers
    bot.ask("GET", "nothing")
    assert sandbox.unknown_requests() == {"GET /api/v3/nothing": 1}
    sandbox.reset()
    assert sandbox.unknown_requests() == {}


def test_a_delayed_answer_does_not_block_later_answers(sandbox, api):
    sandbox.fail("delay", path="/time", seconds=600)
    api.send(json.dumps({"id": "late", "method": "time"}))
    assert ask(api, "openOrders.status")["id"] == 1


def test_an_injected_error_has_the_binance_message_and_spares_the_v1_api(sandbox, bot):
    sandbox.fail("error", code=-1022)
    assert bot.http.get("/v1/instruments").status_code == 200
    answer = bot.rest()
    assert (answer.status_code, answer.json()) == (
        400,
        {"code": -1022, "msg": "Signature for this request is not valid."},
    )
    assert bot.open_orders() == []


def test_a_ban_error_includes_the_time_when_the_ban_ends(sandbox, bot):
    sandbox.fail("ban", seconds=600)
    until = int(re.search(r"banned until (\d+)\.", bot.rest().json()["msg"])[1])
    assert until / 1000 - time.time() == pytest.approx(600, abs=60)


def test_lagging_reads_hide_a_new_order_until_the_faults_end(sandbox, bot, api):
    sandbox.fail("lagging_reads", seconds=600)
    named = {"symbol": "BTCUSDT", "orderId": bot.rest().json()["orderId"]}
    assert (
        bot.ask("GET", "order", **named).json()["code"] == ask(api, "order.status", **named)["error"]["code"] == -2013
    )
    assert bot.open_orders() == ask(api, "allOrders", symbol="BTCUSDT")["result"] == []
    sandbox.end_faults()
    assert bot.ask("GET", "order", **named).json()["status"] == "NEW"


@pytest.mark.parametrize(("kind", "options"), [("lost_events", {"count": 1}), ("silence", {"seconds": 600})])
def test_a_stream_fault_drops_events_only_on_the_matching_stream(sandbox, bot, kind, options):
    with (
        connected(sandbox, "/ws/btcusdt@trade") as disturbed,
        connected(sandbox, "/stream?streams=btcusdt@trade") as other,
    ):
        sandbox.fail(kind, path="@trade", **options)
        bot.order("BUY", "MARKET", quantity="0.001")
        lost = json.loads(other.recv())["data"]["t"]
        disturbed.send(json.dumps({"id": 1, "method": "LIST_SUBSCRIPTIONS"}))
        assert json.loads(disturbed.recv())["result"] == ["btcusdt@trade"]
        if kind == "silence":
            sandbox.end_faults()
        bot.order("BUY", "MARKET", quantity="0.001")
        assert json.loads(disturbed.recv())["t"] == lost + 1


@pytest.mark.parametrize(
    ("kind", "options", "complaint"),
    [
        ("silence", {"seconds": 1}, "connect first"),
        ("silence", {}, "seconds: missing"),
        ("lost_events", {"seconds": 1}, "seconds: the fault lost_events has none"),
        ("lagging_reads", {"seconds": 1, "count": 1}, "count: the fault lagging_reads has none"),
        ("error", {}, "code: missing"),
        ("ban", {"method": "post"}, "method: expected one of GET, POST"),
        ("disconnect", {"method": "GET"}, "method: the fault disconnect has none"),
        ("ban", {"path": "http://127.0.0.1:8101/api/v3/order"}, "path: expected the end of a path"),
        ("ban", {"path": "/order?symbol=BTCUSDT"}, "path: expected the end of a path"),
        ("ban", {"path": "POST /order"}, "path: expected the end of a path"),
        ("error", {"code": 7}, "code: expected one of -1000, "),
        ("delay", {"seconds": 1, "code": -1022}, "code: the fault delay has none"),
    ],
)
def test_a_fault_that_would_do_nothing_is_refused(still_sandbox, kind, options, complaint):
    with pytest.raises(ProblemError, match=complaint):
        still_sandbox.fail(kind, **options)


def test_an_order_in_a_halted_market_gets_the_market_is_closed_error(sandbox, bot):
    sandbox.client().set_status("BTCUSDT", "halted")
    assert bot.rest().json() == {"code": -2010, "msg": "Market is closed."}


def test_the_wallet_shows_the_play_money(bot, api, sandbox):
    def read(path, method="GET", **parameters):
        return bot.ask(method, f"../../sapi/{path}", **parameters).json()

    bot.rest()
    sandbox.client().withdraw("bot", "USDT", 7, reference="out")
    coin = next(one for one in read("v1/capital/config/getall") if one["coin"] == "USDT")
    assert (coin["free"], coin["locked"]) == ("99493.00000000", "500.00000000")
    [owned] = read("v3/asset/getUserAsset", "POST", asset="USDT", needBtcValuation="true")
    assert float(owned["btcValuation"]) == pytest.approx(99_993 / 60_000)
    assert [one["amount"] for one in read("v1/capital/deposit/hisrec", coin="USDT")] == ["100000.00000000"]
    assert [(one["id"], one["amount"]) for one in read("v1/capital/withdraw/history")] == [("out", "7.00000000")]
    assert read("v1/capital/withdraw/history", endTime=1) == read("v1/margin/allPairs") == []
    assert (read("v1/account/status"), read("v1/bnbBurn")["spotBNBBurn"]) == ({"data": "Normal"}, False)
    assert read("v1/account/apiRestrictions")["enableFutures"] is False
    assert "spot only" in read("v1/margin/order", "POST")["msg"]
    ask(api, "sor.order.place")
    assert {"POST /sapi/v1/margin/order", "sor.order.place on /ws-api/v3"} <= sandbox.unknown_requests().keys()


def test_the_limits_of_binance_are_enforced_at_both_apis_and_on_streams(program_at):
    with Sandbox(symbols="BTCUSDT", limits="binance") as sandbox, connected(sandbox, "/ws-api/v3") as api:
        bot = program_at(sandbox.url)
        unfilled = ORDER | {"timeInForce": "IOC"}  # Resting ones could reach the limit of 200 open orders first.
        answers = [ask(api, "order.place", **unfilled, newClientOrderId=f"o{number}") for number in range(201)]
        assert [one["rateLimitType"] for one in answers[0]["rateLimits"]] == ["ORDERS", "ORDERS", "REQUEST_WEIGHT"]
        assert {one["error"]["code"] for one in answers if one["status"] != 200} == {-1015}

        with connected(sandbox, "/ws") as stream, pytest.raises(ConnectionClosedError, match="1008"):  # noqa: PT012
            for number in range(100):
                stream.send(json.dumps({"id": number, "method": "LIST_SUBSCRIPTIONS"}))
                stream.recv()

        statuses = [bot.http.get("/api/v3/depth?symbol=BTCUSDT&limit=5000").status_code for _ in range(80)]
        assert ([*dict.fromkeys(statuses)], statuses[-1]) == ([200, 429, 418], 418)
        with pytest.raises(ConnectionClosedError, match="IP banned"):
            api.recv(timeout=60)
        sandbox.reset()
        assert bot.rest().status_code == 200
