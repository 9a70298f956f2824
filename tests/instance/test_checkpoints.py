"""Checkpoints come with the tape. The instance trusts them no more than those that it asks for."""

import asyncio
from unittest.mock import Mock

import pytest

from raftbook.client import RaftbookClient
from raftbook.client.connection import ClusterConnection
from raftbook.cluster.replication.network.messages import SigningQuestion
from raftbook.errors import NoQuorumError
from raftbook.serving.api.signed.tape import DATED_PATH, TapeHandlers
from raftbook.serving.api.stream import session
from raftbook.serving.api.stream.checkpoint_watch import CheckpointWatch
from tests.support.instance.lies import (  # noqa: F401 (fixtures)
    FORGERIES,
    assert_sound,
    forge_checkpoints,
    forge_tapes,
    log_time_passes,
    record_requests,
)
from tests.support.instance.nodes import hide_others
from tests.support.server import connected_to


@pytest.mark.wide
@pytest.mark.parametrize("has_one_address", [False, True])
async def test_an_auditing_instance_sends_no_requests(venue, has_one_address):
    if has_one_address:
        hide_others(venue)
    instance = await venue.instance()
    await asyncio.sleep(2)
    asked = record_requests(venue)
    for busy_s in (1, 1, 6):
        await venue.trade(busy_s)
        assert instance.auditor.folder.checkpoint.size == venue.leader.state.blocks.tree.size
    assert not asked
    assert (await assert_sound(instance, venue))["checked_trades"] == 8


@pytest.mark.wide
@pytest.mark.parametrize("forgery", FORGERIES)
async def test_an_instance_fails_over_from_a_node_that_sends_no_valid_new_checkpoints(venue, monkeypatch, forgery):
    instance = await venue.instance()
    liar, confirmations = instance.source, set()
    forge_checkpoints(monkeypatch, venue.nodes[liar], FORGERIES[forgery])
    for step in range(240):
        await asyncio.sleep(0.1)
        assert step < 145 or instance.source != liar
        confirmations.add(instance.auditor._confirmed)
    assert len(confirmations) >= 10
    assert (await assert_sound(instance, venue))["node_url"] != liar


@pytest.mark.wide
async def test_a_node_cannot_hide_a_growing_delay_by_lying_about_the_time(venue, monkeypatch):
    instance = await venue.instance()
    monkeypatch.setattr(RaftbookClient, "log_time_now", 0)
    tell, sending = CheckpointWatch._tell, []

    async def tell_after(delay_s, watch, note):
        await asyncio.sleep(delay_s)
        await tell(watch, note)

    async def later_each_time(watch, note):
        sending.append(asyncio.create_task(tell_after(0.4 * len(sending), watch, note)))

    monkeypatch.setattr(CheckpointWatch, "_tell", later_each_time)
    await asyncio.sleep(5)
    confirmed = instance.auditor._confirmed
    for _ in range(20):
        await asyncio.sleep(0.3)
        assert instance.auditor._confirmed in (confirmed, instance.auditor._freshness._asked)


@pytest.mark.wide
async def test_a_node_cannot_hide_a_constant_delay_in_a_quiet_market(venue, monkeypatch):
    liar = next(iter(venue.nodes))
    await venue.instance("earlier")
    forge_checkpoints(monkeypatch, venue.nodes[liar], lambda notes: notes[-20:][0])
    await asyncio.sleep(21)
    monkeypatch.setattr(RaftbookClient, "log_time_now", 0)
    instance = await venue.instance()
    assert instance.source == liar
    await asyncio.sleep(2)
    assert instance.auditor._confirmed == instance.auditor._freshness._asked


@pytest.mark.wide
@pytest.mark.parametrize("later_s", [0, 3600], ids=["open", "sealed"])
async def test_a_block_that_no_checkpoint_includes_is_found_out(venue, later_s):
    instance = await venue.instance()
    liar, blocks = instance.source, instance.auditor.tape_reader.books.blocks
    blocks.add(1, venue.leader.log_time_now + 3600 * 10**9, b"made up")
    blocks.add(2, venue.leader.log_time_now + (3600 + later_s) * 10**9, b"")
    await asyncio.sleep(6)
    assert (await assert_sound(instance, venue))["node_url"] != liar


@pytest.mark.wide
async def test_an_instance_follows_a_jump_of_the_log_time_without_going_stale(venue):
    instance = await venue.instance()
    venue.leader.pass_time(20 * 10**9)
    for _ in range(30):
        await asyncio.sleep(0.5)
        assert instance.auditor.stale_since is None


@pytest.mark.wide
async def test_an_instance_takes_no_nonce_whose_second_a_relay_has_left_out(venue, monkeypatch):
    def without_date(connection, path, parameters, voters, signed=ClusterConnection.signed):
        return signed(connection, path, {name: one for name, one in parameters.items() if name != "dated"}, voters)

    monkeypatch.setattr(ClusterConnection, "signed", without_date)
    instance = await venue.instance()
    assert not instance.auditor.has_confirmed
    with pytest.raises(NoQuorumError, match="another request"):
        await instance.task


@pytest.mark.wide
async def test_an_instance_closes_connections_that_send_nothing(venue):
    instance = await venue.instance()
    reader, writer = await asyncio.open_connection(sock=connected_to(int(instance.url.rpartition(":")[2])))
    async with asyncio.timeout(120):
        await reader.read()
    writer.close()


@pytest.mark.wide
async def test_a_node_cannot_hide_withheld_market_data_by_replaying_a_checkpoint(venue, monkeypatch):
    instance = await venue.instance()
    liar = instance.source
    forge_checkpoints(monkeypatch, venue.nodes[liar], FORGERIES["the same"])
    await asyncio.sleep(1.5)
    forge_tapes(venue.nodes[liar], lambda _: b"")
    await venue.trade(2)
    await asyncio.sleep(7)
    assert instance.source != liar


@pytest.mark.wide
async def test_books_that_missed_tape_blocks_are_reloaded_even_in_a_quiet_market(venue):
    instance = await venue.instance()
    forge_tapes(venue.nodes[instance.source], lambda _: b"")
    venue.enter("bob sell 1 ACME @ 100 id=s")
    await asyncio.sleep(8)
    await assert_sound(instance, venue)


@pytest.mark.wide
async def test_an_instance_asks_again_if_a_node_refuses_to_send_checkpoints(venue, monkeypatch):
    read = session.read_frame
    with monkeypatch.context() as patch:
        patch.setattr(session, "read_frame", lambda data, form: read(data.replace(b"watch_check", b"unknown_"), form))
        instance = await venue.instance()
        await asyncio.sleep(2)
    asked = record_requests(venue)
    await venue.trade(10)
    assert not asked
    await assert_sound(instance, venue)


async def test_a_hung_voter_does_not_delay_a_checkpoint(venue, monkeypatch):
    ask, clock = CheckpointWatch._ask, asyncio.get_running_loop().time

    async def ask_or_hang(watch, name, *more):
        return await (asyncio.sleep(0.8) if name == "n2" else ask(watch, name, *more))

    monkeypatch.setattr(CheckpointWatch, "_ask", ask_or_hang)
    watch, began = (
        CheckpointWatch(venue.leader, TapeHandlers(venue.apps[next(iter(venue.apps))].exchange_service, venue.leader)),
        clock(),
    )
    note = await watch._collect(venue.leader.log_time_now // 10**9)
    assert ({one.name for one in note.signatures}, clock() - began < 0.1) == ({"n1", "n3"}, True)


async def test_a_voter_does_not_sign_for_a_future_second(venue):
    async def status(second):
        question = SigningQuestion(DATED_PATH, f"second={second}", "n1", "")
        return (await venue.leader.peer_signatures.ask("n2", question, timeout_s=1)).status

    now = venue.leader.log_time_now // 10**9
    assert (await status(now), await status(now + 1)) == (200, 503)


@pytest.mark.wide
async def test_a_node_stops_collecting_checkpoints_when_its_last_instance_disconnects(venue):
    def collecting():
        return sum(task.get_name() == "checkpoints" for task in asyncio.all_tasks())

    for instance in [await venue.instance("one"), await venue.instance("two")]:
        assert collecting() == 1
        await instance.stop()
        await asyncio.sleep(1)
    assert collecting() == 0


@pytest.mark.parametrize("path", ["/v1/checkpoint", "/v1/voters"])
async def test_a_node_signs_a_repeatedly_requested_text_only_once(venue, monkeypatch, path):
    url, node = next(iter(venue.nodes.items()))
    client = (await venue.client(url)).at(url)
    monkeypatch.setattr(node.signer, "_key", key := Mock(wraps=node.signer._key))
    notes = {(await client.get(path)).document for _ in range(3)}
    assert (len(notes), key.sign.call_count) == (1, 1)
