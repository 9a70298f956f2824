"""Instruments that have ended: in lists, by name, and after they are archived."""

import asyncio
from contextlib import asynccontextmanager

import cbor2
import httpx2
import pytest

from raftbook.client import RaftbookClient
from raftbook.client.transport.binary import AnswerReader
from raftbook.errors import NotReadyError, ProblemError
from raftbook.formats.json import command_from_json, dumps
from raftbook.records.feed.channels import MARKET_CHANNELS
from raftbook.serving.server.formats import long_lists
from raftbook.vocabulary import encode_command
from tests.support.contracts import CONTRACTS
from tests.support.memory_node import MemoryNode
from tests.support.old_venue import add_ended, archive, enter, named_trade, old_venue, pass_days
from tests.support.server import serve, with_binance
from tests.support.stream_client import open_stream

FIRST, LAST = ["RAIN", "POWER"], ["RACE-ANN", "RACE-BEN", "RACE-CAT"]
ENDED = ["P0", "C0", "Q0-A", "Q0-B", "P1", "C1", "Q1-A", "Q1-B"]
FULL_LISTS = ("/v1/instruments?all=true", "/v1/tickers", "/v1/questions", "/v1/accounts/alice")


@asynccontextmanager
async def served(service):
    async with serve(with_binance(service)) as url, httpx2.AsyncClient(base_url=url) as http:
        yield url, http


async def snapshot_of(url, channel, symbol):
    async with open_stream(url) as stream:
        return await stream.ask("subscribe", channel=channel, symbol=symbol)


async def fail(*_, **__):
    raise NotReadyError("it is still catching up")


@pytest.mark.wide
async def test_list_filters_work_in_the_client():
    async with served(await old_venue()) as (url, _), RaftbookClient(url) as client:
        for filters, expected in (
            ({"ended": 0}, FIRST + LAST),
            ({"ended": 3}, FIRST + ENDED[-3:] + LAST),
            ({"ended": 1000}, FIRST + ENDED + LAST),
            ({"symbol": "C0"}, ["C0"]),
        ):
            tickers, account = await client.tickers(**filters), await client.account("alice", **filters)
            for rows in (await client.instruments(**filters), tickers["tickers"], account["fees"]):
                assert [row["symbol"] for row in rows] == expected
        assert [one["question"] for one in await client.questions(ended=1)] == ["Q1", "RACE"]
        assert [one["question"] for one in await client.questions()] == ["Q0", "Q1", "RACE"]
        traded = [one["symbol"] for one in (await client.tickers())["tickers"] if "day" in one]
        assert traded == ["RAIN", "P0", "C0", "P1", "C1"]
        assert "old-fees" in await client.fee_accounts()
        with pytest.raises(ProblemError, match="did you mean C0"):
            await client.instruments(symbol="c0")


async def test_filters_that_contradict_each_other_are_refused():
    async with served(await old_venue()) as (_, http):
        for target in ("instruments?all=true", "tickers?symbol=C0", "questions?question=Q0"):
            assert (await http.get(f"/v1/{target}&ended=1")).json()["detail"].startswith("ended: cannot be combined")


@pytest.mark.wide
async def test_a_long_list_has_the_same_content_when_sent_in_chunks(monkeypatch):
    async with served(await old_venue(26)) as (_, http):
        whole = {target: await http.get(target) for target in (*FULL_LISTS, "/api/v3/ticker/24hr")}
        monkeypatch.setattr(long_lists, "HELD_BYTES", 100)
        for target, expected in whole.items():
            assert (await http.head(target)).status_code == 200
            answer = await http.get(target)
            assert "content-length" in expected.headers
            assert (answer.headers["transfer-encoding"], answer.content) == ("chunked", expected.content)
        for target in FULL_LISTS:
            answer = await http.get(target, headers={"Accept": "application/cbor"})
            assert cbor2.loads(answer.content) == whole[target].json()


async def test_a_list_that_fails_midway_does_not_look_complete(monkeypatch):
    service = await old_venue()
    monkeypatch.setattr(long_lists, "HELD_BYTES", 0)
    monkeypatch.setattr(service.history, "ask", fail)
    async with served(service) as (_, http):
        with pytest.raises(httpx2.RemoteProtocolError):
            await http.get("/api/v3/ticker/24hr")


def timeless(document):
    """Without the fields that say when it was read."""
    moving = (
        "log_index",
        "timestamp",
        "submissions_executed",
        "serverTime",
        "openTime",
        *(["closeTime"] if "openTime" in document else []),
    )
    return document | dict.fromkeys(moving) if isinstance(document, dict) else document


@pytest.mark.wide
async def test_every_read_about_an_instrument_is_the_same_after_it_is_archived():
    of_each = (
        *("trades/{}", "trades/{}?limit=1", "trades/{}?from_trade_id=2", "trades?symbol={}", "fills?symbol={}"),
        *("book/{}", "book/{}?level=3", "candles/{}", "candles/{}?interval=1d", "instruments/{}/schedule"),
        *("settlements?symbol={}", "positions?symbol={}", "orders?status=closed&symbol={}"),
    )
    of_binance = (
        *("trades?", "trades?limit=1", "historicalTrades?", "historicalTrades?fromId=2", "historicalTrades?fromId=99"),
        *("aggTrades?", "avgPrice?", "depth?", "ticker/24hr?", "ticker/price?", "ticker/bookTicker?", "exchangeInfo?"),
        "klines?interval=1m&startTime=1&limit=2",
    )
    targets = [f"/v1/{one.format(symbol)}" for one in of_each for symbol in ENDED[:3]]
    targets += [f"/api/v3/{one}&symbol=P0" for one in of_binance]
    targets += [*FULL_LISTS, "/v1/dry-run?op=correct_trade&trade_id=1", "/v1/instruments/C0/payout?price=1"]
    service = await old_venue()
    pass_days(service, 2)
    async with served(service) as (url, http):

        async def answers():
            found = {one: (await http.get(one)).raise_for_status().json() for one in targets}
            found |= {(one, of): await snapshot_of(url, one, of) for one in MARKET_CHANNELS for of in ENDED[:3]}
            async with open_stream(url, "/ws/p0@kline_1m") as stream:
                found["kline"] = [(await stream.hear())["k"]["c"]]
            return {name: timeless(document) for name, document in found.items()}

        before = await answers()
        assert len(before["/v1/trades/P0"]) == len(before["trades", "P0"]["trades"]) == 2
        archive(service)
        assert service.state.exchange.books["P0"].has_dropped_trades
        assert await answers() == before


async def test_reads_say_when_the_history_lacks_the_trades_of_an_archived_book(monkeypatch):
    service = MemoryNode()
    await enter(service, *CONTRACTS)
    with service.by_snapshot():
        adding = asyncio.create_task(add_ended(service, 1))  # It gets no reports.
        await asyncio.sleep(0.1)
        adding.cancel()
        archive(service)
    first = service.state.index + 1
    async with served(service) as (url, http):
        for target in ("/v1/trades/P0", "/v1/trades/P0?from_trade_id=1"):
            answer = await http.get(target)
            assert (answer.json(), answer.headers["Raftbook-Complete-From"]) == ([], str(first))
        assert (await snapshot_of(url, "trades", "P0"))["complete_from"] == first
        assert "complete_from" not in await snapshot_of(url, "trades", "Q0-A")  # It has never traded.
        for target in ("trades?", "aggTrades?", "historicalTrades?fromId=1"):
            assert "no longer has its trades" in (await http.get(f"/api/v3/{target}&symbol=P0")).json()["msg"]
        monkeypatch.setattr(service.history, "ask", fail)
        assert (await http.get("/v1/trades/P0")).status_code == 503
        assert (await snapshot_of(url, "trades", "P0"))["complete_from"] == first


async def test_a_binary_session_gets_an_ended_instrument_only_when_a_report_needs_it():
    reader = AnswerReader()
    async with served(await old_venue()) as (url, _), open_stream(url, subprotocols=["raftbook.binary.1"]) as stream:
        for command, status, told in (
            (named_trade("RAIN", "0.10")[0], "accepted", FIRST + LAST),
            (named_trade("P0", "5")[0], "accepted", ["P0"]),  # A repeat.
            (named_trade("P1", "7")[0], "rejected", ["P1"]),
            ({**named_trade("C0", "0.40")[0], "symbol": "RAIN"}, "rejected", ["C0"]),
            ({"op": "cancel", "account": "bob", "client_order_id": "C1-0.40"}, "rejected", ["C1"]),
        ):
            count = len(reader._instruments)
            await stream.connection.send(cbor2.dumps([[1, None, encode_command(command_from_json(dumps(command)))]]))
            (answer,) = reader.read(await stream.connection.recv())
            assert (answer["report"]["status"], [*reader._instruments][count:]) == (status, told)
