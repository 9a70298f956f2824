"""`follow_history` yields each row of the history once, through outages, and never passes a gap in silence."""

import asyncio
from contextlib import aclosing
from unittest.mock import patch

import pytest

import raftbook
from raftbook.client import RaftbookClient
from raftbook.client.transport.http import HttpExchange
from raftbook.errors import ProblemError, UnreachableError
from tests.support.client.watching import BID, now

TRADE = [BID | {"account": "amy"}, BID | {"account": "ben", "side": "sell"}]


@pytest.fixture
async def nodes(nodes):
    nodes.views[1].origin = "n2.1"
    return nodes


@pytest.fixture
async def other(nodes):
    async with RaftbookClient(nodes.second) as other:
        yield other


async def trade_ids(stretches, count: int) -> tuple[list[int], str]:
    found = []
    async with asyncio.timeout(60):
        while len(found) < count:
            stretch = await anext(stretches)
            found += [trade["trade_id"] for trade in stretch["trades"]]
    return found, stretch["cursor"]


async def test_a_program_continues_from_a_stored_cursor_without_losing_or_repeating_a_row(client, monkeypatch):
    monkeypatch.setattr("raftbook.serving.api.http.history.STRETCH_ITEMS", 4)
    await client.submit_many(TRADE * 6)
    found, cursor, began = [], None, now()
    while len(found) < 6:
        async with aclosing(client.follow_history(cursor)) as stretches:
            more, cursor = await trade_ids(stretches, 1)
        found += more
    assert (found, now() - began < 0.2) == ([1, 2, 3, 4, 5, 6], True)


async def test_the_loop_waits_while_nothing_is_new_and_goes_on_at_another_node(client, other, nodes):
    async with aclosing(client.follow_history()) as stretches:
        await anext(stretches)
        waiting = asyncio.ensure_future(anext(stretches))
        await asyncio.sleep(3)
        nodes.kill_first()
        await asyncio.sleep(3)
        assert not waiting.done()
        await other.submit_many(TRADE)
        assert ([trade["trade_id"] for trade in (await waiting)["trades"]], client.url) == ([1], nodes.second)


async def test_the_loop_outlasts_an_outage_but_needs_a_node_at_its_start(client, other, nodes, caplog):
    async with aclosing(client.at(nodes.first).follow_history()) as stretches:
        await anext(stretches)
        nodes.kill_first()
        with pytest.raises(UnreachableError):
            await anext(client.at(nodes.first).follow_history())
        await other.submit_many(TRADE)
        asyncio.get_running_loop().call_later(30, nodes.link.heal)
        assert (await trade_ids(stretches, 1))[0] == [1]
    assert caplog.text.count("follow_history waits for a node") == 1


async def lose_a_trade(nodes, client) -> None:
    with nodes.service.by_snapshot():
        await client.submit_once(TRADE)
        await asyncio.sleep(0.1)
    await client.submit_many(TRADE)


async def test_a_gap_at_every_node_raises_an_error_with_the_cursor_after_it(client, nodes):
    await lose_a_trade(nodes, client)
    with pytest.raises(ProblemError, match=r"no node has the history from log index \d+ to") as gap:
        await trade_ids(client.follow_history(), 1)
    assert gap.value.code == "not_held"
    async with aclosing(client.follow_history(gap.value.members["cursor"])) as stretches:
        assert (await trade_ids(stretches, 1))[0] == [2]


@pytest.mark.interpreted
async def test_a_gap_raises_no_error_while_a_node_that_may_have_the_rows_is_down(client, other, nodes):
    await lose_a_trade(nodes, other)
    nodes.kill_first()
    down = [one._replace(reachable=one.id != "n1") for one in nodes.service.cluster.statuses()]
    with patch.object(nodes.service.cluster, "statuses", return_value=down):
        following = asyncio.create_task(trade_ids(other.follow_history(), 1))
        await asyncio.sleep(30)
        assert not following.done()
        nodes.link.heal()
    with pytest.raises(ProblemError, match="no node has the history"):
        await following


async def test_a_gap_behind_a_proxy_raises_an_error_that_claims_nothing_of_hidden_nodes(other, nodes):
    await lose_a_trade(nodes, other)
    nodes.kill_first()  # Its peers still reach it.
    with pytest.raises(ProblemError, match=r"^the nodes that were asked lack .* not all can be asked from here") as gap:
        await trade_ids(other.follow_history(), 1)
    assert (gap.value.code, "cursor" in gap.value.members) == ("not_held", True)


async def test_the_loop_can_end_when_it_has_caught_up(client, monkeypatch):
    monkeypatch.setattr("raftbook.serving.api.http.history.STRETCH_ITEMS", 4)
    cursor = None
    for count, expected in (3, [1, 2, 3]), (0, []), (1, [4]):
        await client.submit_many(TRADE * count)
        stretches = [one async for one in client.follow_history(cursor, until_caught_up=True)]
        assert [trade["trade_id"] for one in stretches for trade in one["trades"]] == expected
        cursor = stretches[-1]["cursor"] if stretches else cursor


async def test_a_node_that_only_lags_waits_for_the_cursor(client, nodes):
    await client.submit_many(TRADE)
    *_, last = [one async for one in client.follow_history(until_caught_up=True)]
    nodes.service.stall()
    await client.submit_once([{"op": "tick"}])
    index, rest = last["cursor"].split("-", 1)
    asyncio.get_running_loop().call_later(1, nodes.service.resume)
    assert (await client.get("/v1/history/rows", {"cursor": f"{int(index) + 1}-{rest}"}, wait_s=5)).document["cursor"]


async def test_rows_that_one_node_lacks_come_from_another(client, nodes, monkeypatch):
    await client.submit_many(TRADE)
    request = HttpExchange.request

    async def with_gap_at_first(http, url, method, path, *values, **named):
        answer = await request(http, url, method, path, *values, **named)
        is_lacking = (url, path) == (nodes.first, "/v1/history/rows")
        return answer._replace(document={"cursor": "99-0-0-0", "resumes_at": 99}) if is_lacking else answer

    monkeypatch.setattr(HttpExchange, "request", with_gap_at_first)
    async with aclosing(client.follow_history()) as stretches:
        assert (await trade_ids(stretches, 1))[0] == [1]


@pytest.mark.parametrize(
    ("cursor", "error", "words"),
    [
        (5, TypeError, "cursor"),
        ("", TypeError, "cursor"),
        ("x", ProblemError, "cursor"),
        ("0000-9-0-0", ProblemError, "cursor: .* is not valid; expected the cursor of the last answer, or none"),
        ("2-0-1-7", ProblemError, "not"),
        ("002-0-1-7", ProblemError, "not those of this cluster"),
        ("9999-0-9998-7", ProblemError, "keep the old copy, which alone has the lost rows, and begin a new copy"),
    ],
)
async def test_a_wrong_cursor_ends_the_loop_with_an_error(client, cursor, error, words):
    await client.submit_many(TRADE)
    with pytest.raises(error, match=words):
        await anext(client.follow_history(cursor))


def test_a_blocking_client_follows_the_history():
    with raftbook.in_memory("single") as exchange:
        exchange.submit_many(TRADE)
        assert {fill["account"] for fill in next(exchange.follow_history())["fills"]} == {"amy", "ben"}
