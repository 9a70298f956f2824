"""The auditor and the tape reader keep working while a fault lasts, and while several things wait."""

import asyncio

import pytest
from starlette.responses import JSONResponse
from structlog.testing import capture_logs

from raftbook.instance import tape_reader
from raftbook.instance.tape_reader import Fill
from tests.support.instance.lies import QUEUE, assert_sound, evidence, log_time_passes, record_requests  # noqa: F401 (an automatic fixture)
from tests.support.instance.nodes import trade
from tests.support.keyed_venue import ADMIN

pytestmark = pytest.mark.wide


def refuse(venue, words):
    """All nodes answer 503 to the requests whose target has these words."""
    busy = JSONResponse({"status": 503, "code": "no_leader", "detail": "a test"}, 503)
    for url, app in venue.apps.items():
        venue.apps[url] = lambda scope, *rest, app=app: (
            busy if words in f"{scope['path']}?{scope['query_string'].decode()}" else app
        )(scope, *rest)


def add_suspect(instance, url, trade_id):
    reader = instance.auditor.tape_reader
    reader.suspects.append(fill := Fill(url, "alice", {"trade_id": trade_id, "log_index": reader.books.index + 1}))
    return fill


def hold_tape(monkeypatch, instance):
    """The present node's tape no longer reaches the books. Its fills and checkpoints still come. Returns its URL."""
    reader, url = instance.auditor.tape_reader, instance.source
    take = reader._take_tape
    monkeypatch.setattr(reader, "_take_tape", lambda *told: reader.url == url or take(*told))
    return url


async def test_an_unpublished_trade_is_detected_while_another_fill_awaits_verification(venue):
    venue.enter(*QUEUE)
    instance = await venue.instance()
    refuse(venue, "trade_id=777")
    add_suspect(instance, instance.source, 777)
    for node in venue.nodes.values():
        node.state.exchange.writer.tape.is_on = False
    venue.enter("alice buy 1 ACME @ 101 id=a")
    assert (await instance.fault()).code == "fill_not_public"
    assert "trade_id 1\n" in evidence(instance, "receipt")


async def test_discarding_forged_fills_keeps_a_fill_that_still_awaits_verification(venue):
    instance = await venue.instance()
    refuse(venue, "trade_id=777")
    undecided, liar = add_suspect(instance, instance.source, 777), list(venue.nodes)[-1]
    for trade_id in (8, 9):
        add_suspect(instance, liar, trade_id)
    await venue.trade(8)
    assert [*instance.auditor.tape_reader.suspects] == [undecided]
    assert (await assert_sound(instance, venue))["node_url"] == undecided.url


async def test_an_instance_fails_over_and_verifies_its_fills_when_the_tape_from_its_node_stalls(venue, monkeypatch):
    instance = await venue.instance(key=ADMIN)
    for account in ("alice", "bob"):
        instance.auditor.tape_reader.watch(account)
    behind = hold_tape(monkeypatch, instance)
    await venue.trade(5)
    status = await assert_sound(instance, venue)
    assert (status["node_url"] != behind, status["found_fills"], status["unchecked"]) == (True, 10, [])


async def test_an_instance_fails_over_when_too_many_fills_await_verification(venue, monkeypatch):
    monkeypatch.setattr(tape_reader, "MOST_FILLS", 3)
    instance = await venue.instance()
    refuse(venue, "trade_id=777")
    add_suspect(instance, behind := hold_tape(monkeypatch, instance), 777)
    await trade(venue, "alice", 2)
    assert instance.source == behind
    with capture_logs() as logs:
        await trade(venue, "alice", 1)
        await asyncio.sleep(5)
    assert "it sends fills, but not their tape" in [log.get("problem") for log in logs]
    assert sum(log.get("fills", 0) for log in logs) == 4
    assert (await assert_sound(instance, venue))["node_url"] != behind


async def test_concurrent_waits_for_market_data_finish_independently(venue):
    reader = (await venue.instance()).auditor.tape_reader
    writer = reader.feed.exchange.writer
    waits = [asyncio.create_task(reader.reach(lambda n=n: writer.last_trade_id >= n, 1)) for n in (9, 2, 1)]
    for expected in ([None, None, True], [None, True, True], [False, True, True]):
        await trade(venue, "carol", 1)
        await asyncio.sleep(0.4)
        assert [wait.result() if wait.done() else None for wait in waits] == expected


async def test_a_busy_auditor_skips_to_the_newest_checkpoint(venue):
    reader = tape_reader.TapeReader(await venue.client(next(iter(venue.nodes))), lambda: None)
    for note in ("first", "second", "third"):
        reader._take_note(note)
    assert (reader.notes.get_nowait(), reader.notes.empty()) == ("third", True)


@pytest.mark.parametrize(("refused", "counted"), [("/v1/stream", "/v1/stream"), ("/v1/checkpoint", "nonce=")])
async def test_an_instance_retries_a_failing_node_request_at_most_once_a_second_despite_frequent_book_reads(
    venue, refused, counted
):
    instance, apps = await venue.instance(), dict(venue.apps)
    refuse(venue, refused)
    instance.auditor.tape_reader.leave("a test")
    instance.auditor._freshness._asked = None
    await asyncio.sleep(12 if counted == refused else 1)
    asked = record_requests(venue)
    for _ in range(24):
        await instance.client.book("ACME")
        await asyncio.sleep(0.25)
    tries = [sum(counted in target for target in targets) for targets in asked.values()]
    assert sum(tries) >= 2, asked  # The tape tries one node after the other, with pauses of up to 2 s.
    assert max(tries) <= (7 if counted == refused else 3 * 5), asked  # A nonce costs the source up to five.
    venue.apps.update(apps)
    await venue.trade(5)
    await assert_sound(instance, venue)
