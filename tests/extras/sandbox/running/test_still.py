"""A still sandbox of one node: what a program finds there, and how it is steered."""

import json
import socket
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from websockets.exceptions import ConnectionClosed
from websockets.sync.client import connect

from raftbook.cluster.config.cluster import parse_address
from raftbook.errors import ProblemError
from tests.support.fix_text import stamp, texts_of, wire

pytestmark = [pytest.mark.system, pytest.mark.xdist_group("still sandbox")]

FIRST_PRICES = {"BTCUSDT": "60000.00000000", "ETHUSDT": "3000.00000000", "ETHBTC": "0.05000000"}
PLAY_MONEY = {"USDT": 100_000, "BTC": 1.7, "ETH": 33}


def websocket(sandbox, path):
    return connect(sandbox.url.replace("http", "ws") + path, proxy=None)


@pytest.mark.parametrize("symbol", FIRST_PRICES)
def test_each_symbol_starts_with_quotes_and_candles_that_end_at_its_price(bot, symbol):
    depth = bot.http.get("/api/v3/depth", params={"symbol": symbol}).json()
    assert min(len(depth["bids"]), len(depth["asks"])) >= 20
    last = bot.http.get("/api/v3/trades", params={"symbol": symbol, "limit": 1}).json()[0]
    for interval, count in {"1m": 1000, "5m": 1000, "15m": 1000, "1h": 1000, "1d": 365}.items():
        query = {"symbol": symbol, "interval": interval, "limit": count, "endTime": last["time"]}
        candles = bot.http.get("/api/v3/klines", params=query).json()
        assert sum(candle[8] >= 4 for candle in candles) == count
        assert candles[-1][4] == FIRST_PRICES[symbol]


@pytest.mark.parametrize("key", ["bot", "K" * 64, "with space/and+signs"])
def test_any_key_has_play_money_at_its_first_read(sandbox, program_at, key):
    assert program_at(sandbox.url, key).free() == PLAY_MONEY
    with websocket(sandbox, "/ws-api/v3") as api:
        signed = {"apiKey": key + "2", "timestamp": int(time.time() * 1000), "signature": "any"}
        api.send(json.dumps({"id": 1, "method": "account.status", "params": signed}))
        api.send(json.dumps({"id": 2, "method": "ping"}))
        answers = {answer["id"]: answer for answer in (json.loads(api.recv(60)) for _ in range(2))}
    assert {one["asset"]: float(one["free"]) for one in answers[1]["result"]["balances"]} == PLAY_MONEY


def test_long_keys_with_the_same_prefix_get_separate_accounts(sandbox, program_at):
    program_at(sandbox.url, "K" * 63 + "1").rest()
    assert len(program_at(sandbox.url, "K" * 63 + "1").open_orders()) == 1
    assert program_at(sandbox.url, "K" * 63 + "2").open_orders() == []


def test_a_new_account_is_funded_at_its_first_v1_order_or_read(sandbox):
    client = sandbox.client()
    for account in ("over-http", "second", "in-binary"):
        assert client.buy("BTCUSDT", "0.01", account=account)["order"]["status"] == "filled"
    assert len(client.balances(account="only-read")) == 3
    assert client.balances(account="second", asset="ETH")[0]["balance"] == "33.00000000"


def test_a_market_order_fills_and_pays_its_fee_in_the_received_asset(bot):
    assert bot.order("BUY", "MARKET", quantity="1").json()["status"] == "FILLED"
    assert bot.free()["BTC"] == 2.699
    assert float(bot.prices()["BTCUSDT"]) > 60_010


@pytest.mark.parametrize(
    ("terms", "message"),
    [
        ({"quantity": "0.00005"}, "NOTIONAL"),
        ({"quantity": "0.00005", "price": "59000"}, "NOTIONAL"),
        ({"quantity": "0.010001", "price": "59000"}, "LOT_SIZE"),
        ({"quantity": "0.01", "price": "59000.001"}, "PRICE_FILTER"),
        ({"quantity": "0.01", "price": "11000"}, "PERCENT_PRICE"),
        ({"quantity": "2", "price": "59000"}, "insufficient balance"),
    ],
)
def test_an_order_that_breaks_a_binance_filter_or_lacks_funds_is_refused(bot, terms, message):
    kind, more = ("LIMIT", {"timeInForce": "GTC"}) if "price" in terms else ("MARKET", {})
    assert message in bot.order("BUY", kind, **terms, **more).json()["msg"]


def test_a_crash_fills_a_stop_near_its_price_and_cross_rates_follow(sandbox, bot):
    bot.order("SELL", "STOP_LOSS_LIMIT", quantity="0.5", stopPrice="57000", price="56900", timeInForce="GTC")
    sandbox.set_price("BTC/USDT", 54_000)
    assert bot.open_orders() == []
    assert bot.prices() == {"BTCUSDT": "54000.00000000", "ETHUSDT": "3000.00000000", "ETHBTC": "0.05556000"}


def test_a_gradual_price_move_makes_trades_and_ends_at_the_target(sandbox, bot):
    before = bot.http.get("/api/v3/trades", params={"symbol": "ETHUSDT", "limit": 1}).json()[0]
    sandbox.set_price("ETHUSDT", "3100.01", over_s=0.6)
    after = bot.http.get("/api/v3/trades", params={"symbol": "ETHUSDT", "limit": 1}).json()[0]
    assert after["price"] == "3100.01000000"
    assert after["id"] > before["id"]


def test_a_reset_restores_trades_candles_book_orders_and_balances(sandbox, bot):
    def seen():
        trades = bot.http.get("/api/v3/trades", params={"symbol": "BTCUSDT"}).json()
        candles = {"symbol": "BTCUSDT", "interval": "1m", "endTime": trades[-1]["time"]}
        return (
            trades,
            bot.http.get("/api/v3/klines", params=candles).json(),
            bot.http.get("/api/v3/depth", params={"symbol": "BTCUSDT"}).json(),
            *(bot.ask("GET", path, symbol="BTCUSDT").json() for path in ("allOrders", "myTrades")),
            bot.free(),
        )

    first = seen()
    bot.rest()
    bot.order("SELL", "MARKET", quantity="1")
    sandbox.set_price("BTCUSDT", "55000")
    sandbox.fail("ban", count=5)
    sandbox.reset()
    assert seen() == first


def test_a_client_and_its_local_book_keep_working_after_a_reset(sandbox):
    client = sandbox.client()
    with client.local_book("BTCUSDT") as book:
        sandbox.set_price("BTCUSDT", "55000")
        book.wait_until(lambda book: book.bids[0].price == "54995.00", 60)
        sandbox.reset()
        book.wait_until(lambda book: book.bids[0].price == "59995.00", 60)
    assert client.buy("BTCUSDT", "0.01")["order"]["status"] == "filled"


def test_a_reset_ends_a_move_that_is_under_way(sandbox, bot):
    with ThreadPoolExecutor(1) as threads:
        move = threads.submit(sandbox.set_price, "BTCUSDT", "30000", over_s=600)
        while bot.prices() == FIRST_PRICES:
            time.sleep(0.05)
        sandbox.reset()
        assert move.exception().code == "price_not_reached"
    assert bot.prices() == FIRST_PRICES


@pytest.mark.parametrize(
    ("kind", "status", "code", "retry_after", "executed"),
    [
        ("unavailable", 503, -1001, None, 0),
        ("lost_answer", 504, -1007, None, 2),
        ("rate_limit", 429, -1003, "1", 0),
        ("ban", 418, -1003, "1", 0),
    ],
)
def test_a_fault_affects_the_given_number_of_requests_to_its_path(
    sandbox, bot, kind, status, code, retry_after, executed
):
    sandbox.fail(kind, path="/order", count=2)
    assert bot.open_orders() == []
    for _ in range(2):
        answer = bot.rest()
        assert (answer.status_code, answer.json()["code"]) == (status, code)
        assert answer.headers.get("Retry-After") == retry_after
    assert len(bot.open_orders()) == executed
    assert bot.rest().status_code == 200


def test_a_fault_on_v1_gives_a_v1_error_and_spares_the_trading_page(sandbox, bot):
    sandbox.fail("rate_limit", seconds=7, count=9)
    answer = bot.http.get("/v1/instruments")
    assert (answer.json()["code"], answer.headers["Retry-After"]) == ("rate_limited", "7")
    assert bot.http.get("/v1/instruments", headers={"Sec-Fetch-Site": "same-origin"}).status_code == 200
    sandbox.end_faults()
    assert bot.http.get("/v1/instruments").status_code == 200


def test_a_delay_holds_back_the_answer_but_not_the_order(sandbox, bot, program_at):
    sandbox.fail("delay", path="/order", seconds=3600)
    with ThreadPoolExecutor(1) as threads:
        answer = threads.submit(program_at(sandbox.url).rest)
        while not bot.open_orders():
            time.sleep(0.01)
        assert not answer.done()
        sandbox.reset()
        assert answer.result().status_code == 503


def test_a_clock_fault_refuses_signed_requests_unless_they_use_the_server_time(sandbox, bot):
    sandbox.fail("clock", seconds=600, count=2)
    assert bot.http.get("/api/v3/time").json()["serverTime"] / 1000 > time.time() + 500
    assert bot.rest().json()["code"] == -1021
    assert bot.ask("GET", "account", ahead_s=600, recvWindow=60_000).status_code == 200
    assert bot.rest().status_code == 200


def test_disconnect_closes_the_websockets(sandbox):
    with websocket(sandbox, "/ws-api/v3") as api, websocket(sandbox, "/v1/stream") as stream:
        sandbox.fail("disconnect")
        for connection in (api, stream):
            with pytest.raises(ConnectionClosed):
                list(iter(lambda connection=connection: connection.recv(60), None))


def test_disconnect_and_reset_close_fix_connections(sandbox):
    for end in (sandbox.reset, lambda: sandbox.fail("disconnect")):
        with socket.create_connection(parse_address(sandbox.fix_address), timeout=60) as connection:
            connection.sendall(wire(f"35=A|49=bot|56=RAFTBOOK-MD|34=1|52={stamp(time.time())}|108=300"))
            assert texts_of(connection.recv(1_000)) == ["35=A|34=1|98=0|108=300"]
            end()
            assert connection.recv(1_000) == b""


def test_a_fix_account_has_play_money(sandbox):
    header = f"49=fixer|56=RAFTBOOK|52={stamp(time.time())}"
    texts = ("35=A|34=1|108=300", "35=D|34=2|11=a|55=BTCUSDT|54=1|38=0.01|40=2|44=59000", "35=5|34=3")
    with socket.create_connection(parse_address(sandbox.fix_address), timeout=60) as connection:
        connection.sendall(b"".join(wire(f"{text}|{header}") for text in texts))
        _, report, _ = texts_of(b"".join(iter(lambda: connection.recv(1_000), b"")))
    assert "|150=0|" in report


def test_an_invalid_control_request_is_refused_with_the_reason(sandbox, bot):
    bot.http.patch("/v1/instruments/ETHBTC", json={"status": "halted"})
    for path, body, told in (
        ("price", {"symbol": "BTCUSD", "price": "1"}, "BTCUSDT"),
        ("price", {"symbol": "BTCUSDT", "price": "54000.005"}, "tick of 0.01"),
        ("price", {"symbol": "BTCUSDT", "price": "NaN"}, "from 60.00 to 60000000.00"),
        ("price", {"symbol": "BTCUSDT", "price": "1e400"}, "from 60.00"),
        ("price", {"symbol": "BTCUSDT", "price": "54000", "over": 1}, "unknown field `over`"),
        ("price", {"symbol": "ETHBTC", "price": "0.04"}, "has the status halted"),
        ("faults", {"kind": "lost"}, "lost_answer"),
        ("faults", {"kind": "delay"}, "seconds: missing"),
        ("faults", {"kind": "disconnect", "seconds": 5}, "leave it out"),
        ("faults", {"kind": "kill_leader"}, "--nodes 3"),
        ("faults", {"kind": "partition"}, "--nodes 3"),
        ("reset", [], "Expected `object`"),
    ):
        answer = bot.http.post(f"/sandbox/{path}", json=body)
        assert answer.is_client_error
        assert told in answer.json()["detail"]
    assert bot.prices() == FIRST_PRICES
    with pytest.raises(ProblemError, match="count"):
        sandbox.fail("ban", count=0)


def test_a_cross_origin_control_request_is_forbidden(bot):
    assert bot.http.post("/sandbox/reset", headers={"Origin": "https://example.com"}).status_code == 403
