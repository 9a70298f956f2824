"""Market streams: subscriptions, and what each stream tells."""

import asyncio
import gc
import socket

import pytest
from websockets.exceptions import ConnectionClosed

from raftbook.cluster.config.cluster import BinanceConfig
from raftbook.extras.binance.market_streams import Stream
from raftbook.serving.process.node_app import server_of
from raftbook.serving.server.websocket_protocol import NodeWebSocketProtocol
from raftbook.serving.service.feeds import delivery
from tests.engine.script_commands import parse_command
from tests.extras.binance.conftest import open_market
from tests.support.binance import BANDED, MINUTE_MS, MINUTE_NS, PATIENCE_S, enter, get, read, sweep, trade
from tests.support.memory_node import MemoryNode, make_config
from tests.support.sample_orders import order, sell
from tests.support.server import free_listener, serve, url_of, with_binance
from tests.support.stream_client import open_deaf_stream

AT = {"symbol": "SPOT"}


@pytest.fixture
def gateway(service):
    return with_binance(service)


@pytest.fixture
async def url(gateway, node, service):
    async with serve(gateway) as url:
        yield url.replace("http", "ws")


async def test_a_client_subscribes_lists_and_unsubscribes(node, url):
    async with read(url, "/ws") as reader:
        trades = "spot@trade"
        assert await reader.ask("SUBSCRIBE", trades, "spot@depth@100ms", id="as it came") == {
            "result": None,
            "id": "as it came",
        }
        assert await reader.ask("LIST_SUBSCRIPTIONS", id=7) == {"result": [trades, "spot@depth@100ms"], "id": 7}
        assert await reader.ask("UNSUBSCRIBE", "spot@depth@100ms", "no@subscription") == {"result": None, "id": 1}
        await trade(node, 1, "10.00")
        assert (await reader.hear())["e"] == "trade"
        await reader.ask("UNSUBSCRIBE", trades)
        await trade(node, 2, "10.00")
        await reader.hear_nothing_more()


@pytest.mark.parametrize("query", ["", "?timeUnit=MICROSECOND"])
async def test_a_burst_of_changes_is_sent_as_several_updates_without_a_gap(node, service, url, monkeypatch, query):
    monkeypatch.setattr(delivery, "STEP_EVENTS", 1)
    monkeypatch.setattr(delivery, "MERGED_STEP_EVENTS", 1)
    async with read(url, f"/ws/spot@depth@100ms{query}") as depth, read(url, f"/ws/spot@trade{query}") as trades:
        for reader in (depth, trades):
            await reader.ask("LIST_SUBSCRIPTIONS")
        last = service.feed.sequence("SPOT")
        for number in (10, 11, 12):
            service.execute(parse_command(f"alice buy 2 SPOT @ {number} id=a{number}"))
            service.execute(parse_command(f"bob sell 1 SPOT @ {number} id=b{number}"))
        for price in (10, 11, 12):
            assert float((await trades.hear())["p"]) == price
            for quantity in (2, 1):
                event = await depth.hear()
                assert (event["U"], [[*map(float, level)] for level in event["b"]]) == (last + 1, [[price, quantity]])
                last = event["u"]
        assert last == service.feed.sequence("SPOT")


async def test_events_include_their_stream_name_in_combined_mode(node, url):
    async with read(url, "/stream?streams=spot@trade/spot@aggTrade") as both, read(url, "/ws/spot@trade") as bare:
        assert await both.ask("GET_PROPERTY", "combined") == {"result": True, "id": 1}
        assert await bare.ask("GET_PROPERTY", "combined") == {"result": False, "id": 1}
        await trade(node, 1, "10.00")
        first, second = await both.hear(), await both.hear()
        assert [first["stream"], second["stream"]] == ["spot@trade", "spot@aggTrade"]
        assert first["data"] == await bare.hear()
        assert await bare.ask("SET_PROPERTY", "combined", True) == {"result": None, "id": 1}
        await trade(node, 2, "10.00")
        assert await bare.hear() == await both.hear()


async def test_an_unknown_stream_is_refused_and_the_other_streams_continue(node, url):
    names = ["none@trade", "spot@nothing", "spot@kline_2s", "SPOT@trade", "spot@depth7", "!bookTicker", "!avgPrice@arr"]
    async with read(url, "/ws/0") as reader, read(url, "/stream?streams=none@trade/spot@trade") as other:
        for name in (*names, "!ticker_2h@arr", "spot@kline_1d@+09:00", ""):
            refusal = await reader.ask("SUBSCRIBE", name)
            assert (refusal["id"], refusal["code"], f"unknown stream `{name}`" in refusal["msg"]) == (1, 2, True)
        await reader.hear_nothing_more()
        for refusal in (await reader.ask("SUBSCRIBE", *names, "spot@trade"), await other.hear()):
            assert refusal["msg"].endswith("the other streams are subscribed")
        await asyncio.gather(reader.ask("LIST_SUBSCRIPTIONS"), other.ask("LIST_SUBSCRIPTIONS"))
        await trade(node, 1, "10.00")
        assert (await other.hear())["data"] == await reader.hear()
    too_many = "/".join(["spot@trade", *(f"b{number}" for number in range(1024))])
    for path in ("/ws/spot@nothing", f"/stream?streams={too_many}"):
        async with read(url, path) as reader:
            assert (await reader.hear())["code"] == 2
            with pytest.raises(ConnectionClosed) as closed:
                await reader.hear()
            assert closed.value.rcvd.code == 1008


async def test_a_node_that_is_catching_up_closes_streams_with_try_again_later(service, url):
    service.is_behind = True
    async with read(url, "/ws/spot@trade") as reader:
        with pytest.raises(ConnectionClosed) as closed:
            await reader.hear()
        assert closed.value.rcvd.code == 1013


async def test_market_streams_need_no_key(keyed_service):
    async with (
        serve(with_binance(keyed_service)) as url,
        read(url.replace("http", "ws"), "/ws/spot@bookTicker") as reader,
    ):
        assert (await reader.hear())["s"] == "SPOT"


async def test_bad_requests_are_refused_and_the_connection_stays_open(url):
    async with read(url, "/ws") as reader:
        for method, params, code in (
            ("subscribe", [], 2),
            ("SUBSCRIBE", "spot@trade", 2),
            ("SUBSCRIBE", [1], 2),
            ("SUBSCRIBE", [f"b{number}@trade" for number in range(1025)], 2),
            ("GET_PROPERTY", ["split"], 0),
            ("SET_PROPERTY", ["split", True], 0),
            ("SET_PROPERTY", ["combined", 1], 1),
            ("SET_PROPERTY", ["combined"], 1),
        ):
            answer = await reader.ask(method, params=params, id="x")
            error = answer["error"]
            assert (error["code"], answer) == (code, {**error, "error": error, "id": "x"}), method
        for message, code in (("{", 3), ("{}", 2), ("[]", 2)):
            await reader.connection.send(message)
            answer = await reader.hear()
            assert (answer["id"], answer["code"]) == (None, code), message
        answer = await reader.ask("SUBSCRIBE", *(f"b{number}@trade" for number in range(1024)))
        assert "`b2@trade` and 1021 more" in answer["msg"]


async def test_all_supported_stream_names_can_be_subscribed(url):
    speeds = ["", "@100ms", "@1000ms"]
    names = [f"spot@depth{levels}{speed}" for levels in ("", 5, 10, 20) for speed in speeds]
    names += [f"spot@{kind}" for kind in ("trade", "aggTrade", "bookTicker", "kline_1M", "ticker", "miniTicker")]
    names += ["spot@blockTrade", "spot@kline_1d@+08:00"]
    async with read(url, "/stream?streams=" + "/".join([*names, "!miniTicker@arr"])) as reader:
        answer = await reader.ask("LIST_SUBSCRIPTIONS")
        while "result" not in answer:
            answer = await reader.hear()
        assert answer["result"] == [*names, "!miniTicker@arr"]


# --- Trades and books -------------------------------------------------------------------------------------------------


async def test_every_trade_is_sent_once(node, url):
    async with read(url, "/ws/spot@trade") as trades, read(url, "/ws/spot@aggTrade") as aggregates:
        for reader in (trades, aggregates):
            await reader.ask("LIST_SUBSCRIPTIONS")
        for number in range(3):
            report = await trade(node, number, f"{10 + number}.00")
        expected = await get(node, "aggTrades", **AT)
        told = [await aggregates.hear() for _ in range(3)]
        assert [{name: one[name] for name in "apqflTmM"} for one in told] == expected
        assert told[0].keys() - expected[0].keys() == {"e", "E", "s"}
        last = [await trades.hear() for _ in range(3)][-1]
        time = report["events"][-1]["timestamp"] // 10**6
        assert last.pop("E") >= time
        assert last == {
            "e": "trade", "s": "SPOT", "t": 3, "p": "12.00", "q": "1", "T": time, "m": False, "M": True
        }  # fmt: skip
        await sweep(node)
        told = [await aggregates.hear() for _ in range(2)]
        assert [(one["a"], one["f"], one["l"], one["q"]) for one in told] == [(4, 4, 5, "2"), (6, 6, 6, "1")]


async def test_depth_updates_continue_from_the_last_update_id_of_a_snapshot_without_a_gap(node, url):
    """`U` is the `u` before plus one, and begins behind the sequence of the subscription."""
    await enter(node, order("a0", price="9.00", quantity="1", **AT))
    async with read(url, "/ws/spot@depth@100ms") as reader:
        await reader.ask("LIST_SUBSCRIPTIONS")
        before = await get(node, "depth", **AT)
        await enter(node, order("a1", price="9.00", quantity="2", **AT), sell("b1", price="11.00", quantity="4", **AT))
        first = await reader.hear()
        assert first.pop("E") > 0
        after = await get(node, "depth", **AT)
        assert first == {
            "e": "depthUpdate",
            "s": "SPOT",
            "U": before["lastUpdateId"] + 1,
            "u": after["lastUpdateId"],
            "b": [["9.00", "3"]],
            "a": [["11.00", "4"]],
        }
        # This changes no level, so nothing is sent.
        await enter(node, order("a2", price="9.00", quantity="5", time_in_force="ioc", **AT))
        async with read(url, "/ws/spot@depth@100ms") as second:
            await second.ask("LIST_SUBSCRIPTIONS")
            between = await get(node, "depth", **AT)
            assert between["lastUpdateId"] > first["u"]
            await node.request("DELETE", "/v1/orders", params={"account": "bob"})
            told = await reader.hear()
            assert (told["U"], told["b"], told["a"]) == (first["u"] + 1, [], [["11.00", "0"]])
            assert await second.hear() == told | {"U": between["lastUpdateId"] + 1}
    last = await get(node, "depth", **AT)
    assert told["u"] == last["lastUpdateId"]


async def test_dropped_updates_appear_as_a_gap_in_the_update_ids():
    service = MemoryNode(make_config(feed_events_kept=4))
    app = with_binance(service)
    async with open_market(service) as client, serve(app) as url, read(url.replace("http", "ws"), "/ws") as reader:
        await reader.ask("SUBSCRIBE", "spot@depth")
        await enter(client, order("a0", price="9.00", quantity="1", **AT))
        first = await reader.hear()
        for number in range(1, 9):
            await enter(client, order(f"a{number}", price="9.00", quantity="1", **AT))
        second = await reader.hear()
        assert first["u"] + 1 < second["U"] <= second["u"] == (await get(client, "depth", **AT))["lastUpdateId"]


async def test_the_best_levels_are_sent_on_subscription_and_on_change(node, url):
    await enter(node, *(order(f"a{number}", price=f"{number + 1}.00", quantity="1", **AT) for number in range(8)))
    async with read(url, "/ws/spot@depth5@100ms") as levels, read(url, "/ws/spot@bookTicker") as best:
        book = await get(node, "depth", limit=5, **AT)
        assert await levels.hear() == book
        ticker = {"u": book["lastUpdateId"], "s": "SPOT", "b": "8.00", "B": "1", "a": "0.00", "A": "0"}
        assert await best.hear() == ticker
        await enter(node, order("below", price="0.50", quantity="1", **AT))
        await enter(node, sell("b1", price="20.00", quantity="3", **AT))
        assert await levels.hear() == await get(node, "depth", limit=5, **AT)
        assert await best.hear() == ticker | {"u": ticker["u"] + 2, "a": "20.00", "A": "3"}


# --- Each second ------------------------------------------------------------------------------------------------------


async def test_a_candle_is_sent_on_each_trade_and_again_when_it_closes(node, service, url):
    """Also one without trades: some clients wait for `x`."""
    service.pass_time(-service.log_time_now % MINUTE_NS)
    await trade(node, 1, "10.00", "2")
    async with read(url, "/ws/spot@kline_1m") as reader:
        start = service.log_time_now // MINUTE_NS * MINUTE_MS
        event = await reader.hear()
        assert (event["e"], event["s"]) == ("kline", "SPOT")
        assert event["k"] == {
            "t": start, "T": start + MINUTE_MS - 1, "s": "SPOT", "i": "1m", "f": 1, "L": 1,
            "o": "10.00", "c": "10.00", "h": "10.00", "l": "10.00", "v": "2", "n": 1, "x": False,
            "q": "20.00", "V": "2", "Q": "20.00", "B": "0",
        }  # fmt: skip
        await trade(node, 2, "11.00")
        while (event := await reader.hear())["k"]["n"] == 1:
            pass
        assert (event["k"]["f"], event["k"]["L"], event["k"]["h"]) == (1, 2, "11.00")
        service.pass_time(2 * MINUTE_NS)
        await enter(node, order("a9", price="1.00", quantity="1", **AT))
        first, second, third = [(await reader.hear())["k"] for _ in range(3)]
        assert (first["x"], first["n"], first["t"]) == (True, 2, start)
        assert (second["x"], second["n"], second["t"], second["o"]) == (True, 0, start + MINUTE_MS, "11.00")
        assert (third["x"], third["f"], third["L"]) == (False, -1, -1)


async def test_the_current_candle_is_sent_again_without_a_busted_trade(node, service, url, monkeypatch):
    monkeypatch.setattr("raftbook.extras.binance.streams.TICK_S", 0.01)
    service.pass_time(-service.log_time_now % MINUTE_NS)
    await trade(node, 1, "10.00")
    await trade(node, 2, "90.00")
    async with read(url, "/ws/spot@kline_1m") as reader:
        assert (await reader.hear())["k"]["h"] == "90.00"
        await node.post("/v1/trades/2/correction", json={"explanation": "A typo"})
        candle = (await reader.hear())["k"]
        assert (candle["h"], candle["c"], candle["n"]) == ("10.00", "10.00", 1)


async def test_ticker_and_candle_streams_match_the_http_answers(node, service, url, monkeypatch):
    monkeypatch.setattr("raftbook.extras.binance.streams.TICK_S", 0.01)
    await sweep(node)
    kinds = ("ticker", "ticker_4h", "avgPrice", "referencePrice", "kline_1d@+08:00")
    names = [*(f"spot@{kind}" for kind in kinds), "!ticker@arr", "!ticker_4h@arr"]
    told = {}
    async with read(url, f"/stream?streams={'/'.join(names)}") as reader:
        while len(told) < len(names):
            message = await reader.hear()
            told[message["stream"].removeprefix("spot@")] = message["data"]
    assert (told["!ticker@arr"], told["!ticker_4h@arr"]) == ([told["ticker"]], [told["ticker_4h"]])
    rolling, event = await get(node, "ticker", windowSize="4h", **AT), told["ticker_4h"]
    now = rolling["closeTime"]
    assert [event.pop(name) for name in "eE"] == ["4hTicker", now]
    assert [event.pop(name) for name in "sohlcvqOCFLnpPw"] == [*rolling.values()]
    assert not event
    average = await get(node, "avgPrice", **AT)
    fields = {"i": "5m", "w": average["price"], "T": average["closeTime"]}
    assert told["avgPrice"] == {"e": "avgPrice", "E": now, "s": "SPOT", **fields}
    assert told["referencePrice"] == {"e": "referencePrice", "s": "SPOT", "r": None, "t": now}
    (day,) = await get(node, "klines", interval="1d", timeZone="8", **AT)
    assert [told["kline_1d@+08:00"]["k"][name] for name in "tohlcvTqnVQBifL"] == [*day, "1d", 1, 3]

    async with read(url, "/ws/spot@kline_1s") as reader:
        await reader.hear()
        service.pass_time(40 * 10**9)  # More seconds than one refresh tells.
        await trade(node, 1, "10.00")
        closed = []
        while (candle := (await reader.hear())["k"])["L"] != 4:
            closed += [[candle[name] for name in "tohlcvTqnVQB"]] * candle["x"]
    assert closed == (await get(node, "klines", interval="1s", **AT))[:-1]
    assert len(closed) == 40

    await node.post("/v1/instruments", json=BANDED)
    await trade(node, 2, "12", symbol="B")
    async with read(url, "/ws/b@referencePrice") as reader:
        assert (await reader.hear())["r"] == "12"


async def test_tickers_come_each_second(node, url):
    await trade(node, 1, "8.00")
    await trade(node, 2, "9.00", "2")
    expected = await get(node, "ticker/24hr", **AT)
    async with read(url, "/ws/spot@ticker") as full, read(url, "/ws/spot@miniTicker") as mini:
        for _ in range(2):
            told = await full.hear()
            assert (told["e"], told["s"], told["E"]) == ("24hrTicker", "SPOT", told["C"])
            assert {told[name] for name in "pPwxcQbBaAohlvqOCFLn"} == set(expected.values()) - {"SPOT"}
        assert told["P"] == expected["priceChangePercent"]
        mini_event = await mini.hear()
        assert mini_event == {name: told[name] for name in "Escohlvq"} | {"e": "24hrMiniTicker"}
    arr = "!miniTicker@arr"
    async with read(url, f"/ws/{arr}") as everything, read(url, f"/stream?streams={arr}@1000ms") as other:
        assert await everything.hear() == [mini_event]
        assert await other.hear() == {"stream": f"{arr}@1000ms", "data": [mini_event]}
        await trade(node, 3, "10.00")
        (changed,) = await everything.hear()
        assert changed["c"] == "10.00"


# --- Connections ------------------------------------------------------------------------------------------------------


async def test_a_disconnected_client_leaks_no_objects_or_subscriptions(gateway, url):
    figures = gateway.exchange_service.delivery.figures
    names = ["trade", "depth", "depth5", "bookTicker", "kline_1m", "ticker"]
    gc.collect()
    gc.disable()  # A node's garbage collector finds no cycles.
    try:
        async with read(url, "/ws") as reader:
            assert "error" in await reader.ask("SUBSCRIBE", 1)
            await reader.ask("SUBSCRIBE", *(f"spot@{name}" for name in names))
            for _ in range(5):
                await reader.hear()
            assert figures.subscriptions == len(names)
        async with asyncio.timeout(PATIENCE_S):
            while figures.subscriptions:  # noqa: ASYNC110 (nobody tells)
                await asyncio.sleep(0.002)
        await asyncio.sleep(0.01)
        assert not [found for found in gc.get_objects() if isinstance(found, Stream | NodeWebSocketProtocol)]
    finally:
        gc.enable()


async def test_a_node_sends_a_server_shutdown_event_before_it_closes():
    config = make_config()
    config = type(config)(cluster=config.cluster, nodes=config.nodes, binance=BinanceConfig(enabled=True))
    listener = free_listener()
    server = server_of(MemoryNode(config))
    server.start([listener])
    url = url_of(listener).replace("http", "ws")
    async with read(url, "/ws") as bare, read(url, "/stream") as combined:
        await asyncio.gather(bare.ask("LIST_SUBSCRIPTIONS"), combined.ask("LIST_SUBSCRIPTIONS"))
        await server.shutdown()
        event = await bare.hear()
        assert event == {"e": "serverShutdown", "E": event["E"]}
        assert await combined.hear() == {"stream": "!serverShutdown", "data": event}
        with pytest.raises(ConnectionClosed):
            await bare.hear()
    listener.close()


async def test_a_client_that_reads_too_slowly_is_disconnected():
    service = MemoryNode(make_config(subscriber_backlog_bytes=4096))
    gateway = with_binance(service)
    listener = free_listener()
    listener.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 4096)
    async with (
        open_market(service) as market,
        serve(gateway, listener) as url,
        open_deaf_stream(url, "/ws/spot@bookTicker") as deaf,
    ):
        figures, number = gateway.exchange_service.delivery.figures, 0
        while not figures.dropped:
            number += 1
            await enter(market, order(f"a{number}", price="0.01", quantity="1", **AT))
            await asyncio.sleep(0.001)
        deaf.connection.transport.resume_reading()
        _, code, reason = await deaf.closing()
        assert (code, "subscriber_backlog_bytes" in reason) == (4008, True)


async def test_a_node_cut_off_from_the_majority_disconnects_its_subscribers(service, url):
    async with read(url, "/ws/spot@bookTicker") as reader:
        await reader.hear()
        service.stale_since = 1
        with pytest.raises(ConnectionClosed) as closed:
            await reader.hear()
        assert closed.value.rcvd.code == 4009
