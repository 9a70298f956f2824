"""Trouble does not raise the load that an instance puts on the nodes, and the instance is still back soon after it."""

import asyncio
import random
from collections import Counter

import pytest
from structlog.testing import capture_logs

from raftbook.instance import freshness
from raftbook.serving.api.http import node_headers
from raftbook.serving.api.stream.checkpoint_watch import CheckpointWatch
from tests.support.instance.lies import FORGERIES, assert_sound, forge_checkpoints, log_time_passes, record_requests  # noqa: F401 (a fixture)
from tests.support.instance.nodes import FAULTS
from tests.support.virtual_loop import Listener

pytestmark = pytest.mark.wide


@pytest.fixture(autouse=True)
def jitter(monkeypatch):
    """All random pauses follow this generator."""
    monkeypatch.setattr("random.SystemRandom.random", lambda _: generator.random())
    return (generator := random.Random(1))


@pytest.fixture
def connections(monkeypatch):
    """Counts the connections that each listener accepts."""
    accept, counts = Listener.accept, Counter()

    def counting(listener):
        accepted = accept(listener)
        counts[listener] += 1
        return accepted

    monkeypatch.setattr(Listener, "accept", counting)
    return counts


def split(venue):
    """Cuts each node off from the others."""
    for node in venue.nodes.values():
        node.disconnect(node.node_id)
    for node in venue.nodes.values():
        node.lose_majority()


def kill(venue, *urls):
    for url in urls:
        venue.listeners[url].cut(refuse=True)


async def seconds_until_current(instance):
    clock = asyncio.get_running_loop().time
    began = clock()
    while instance.auditor.stale_since is not None and clock() < began + 60:  # noqa: ASYNC110 (virtual time)
        await asyncio.sleep(0.05)
    return clock() - began


async def test_an_idle_instance_opens_no_connections(venue, connections):
    await venue.instance()
    await asyncio.sleep(2)
    connections.clear()
    await asyncio.sleep(35)
    assert not connections


async def test_an_idle_instance_sends_no_request_but_a_rare_nonce_through_its_feed_address(venue, monkeypatch):
    monkeypatch.setattr(freshness, "FIRST_S", 40)
    *_, for_feeds = venue.nodes
    instance = await venue.instance(feed_urls=for_feeds)
    asked = record_requests(venue)
    await asyncio.sleep(29)
    assert not asked
    await asyncio.sleep(13)
    assert (list(asked), ["nonce=" in target for target in asked[for_feeds]]) == ([for_feeds], [True] * 4)
    await assert_sound(instance, venue)


@pytest.mark.parametrize("fault", ["killed", "hangs"])
async def test_an_instance_gets_its_nonce_signed_while_a_voter_has_failed(venue, monkeypatch, fault):
    monkeypatch.setattr(freshness, "FIRST_S", 12)
    instance = await venue.instance(url=(urls := list(venue.nodes)))
    FAULTS[fault](venue, urls[1])
    venue.leader.disconnect("n2")
    stale, first = set(), instance.auditor._freshness._asked
    for _ in range(150):
        await asyncio.sleep(0.1)
        stale.add(instance.auditor.stale_since)
    venue.listeners[urls[1]].heal()
    assert (stale, instance.auditor._freshness._asked > first) == ({None}, True)


async def test_an_instance_leaves_a_node_that_flaps_between_stale_and_fresh(venue):
    instance = await venue.instance()
    liar = instance.source
    for subscriber in list(venue.apps[liar].exchange_service.stale_notices._subscribers.values()):
        for since in 1, None, 1, None:
            subscriber.tell(since)
    await asyncio.sleep(3)
    assert (await assert_sound(instance, venue))["node_url"] not in (None, liar)


@pytest.mark.sweep
@pytest.mark.parametrize("seed", range(3))
async def test_an_instance_sends_the_only_surviving_node_at_most_20_requests_in_20_seconds(venue, jitter, seed):
    jitter.seed(seed)
    instance = await venue.instance()
    await asyncio.sleep(2)
    last, *others = venue.nodes
    asked = record_requests(venue)
    kill(venue, *others)
    split(venue)
    await asyncio.sleep(20)
    assert instance.auditor.stale_since is not None
    assert len(asked[last]) <= 20, asked[last]
    assert asked[last].count("/v1/stream?") <= 2


async def test_nodes_without_a_majority_get_less_than_one_request_a_second(venue):
    await venue.instance()
    asked = record_requests(venue)
    split(venue)
    await asyncio.sleep(60)
    assert max(map(len, asked.values())) < 60, asked


async def test_without_checkpoints_an_instance_asks_one_voter_at_a_time_and_keeps_its_source(venue, monkeypatch):
    *voters, for_feeds = venue.nodes
    instance = await venue.instance(url=voters, feed_urls=for_feeds)
    await asyncio.sleep(2)
    asked = record_requests(venue)
    with monkeypatch.context() as patch, capture_logs() as logs:
        patch.setattr(CheckpointWatch, "_collect", lambda *_: asyncio.sleep(0))
        await asyncio.sleep(9)
        assert (asked, instance.auditor.stale_since) == ({}, None)
        await asyncio.sleep(60)
        status = await instance.status()
    assert (status["node_url"], status["problem"]) == (for_feeds, "no current checkpoint comes with the tape")
    assert [line["event"] for line in logs if line["log_level"] == "warning"] == ["the books are stale"]
    targets = Counter(target for targets in asked.values() for target in targets)
    assert 4 <= targets.pop("/v1/stream?") <= 7
    assert targets.keys() <= {"/v1/cluster?"}  # The client of `status` asks for it.

    assert await seconds_until_current(instance) <= 1.5
    assert ((await assert_sound(instance, venue))["problem"], instance.source) == (None, for_feeds)


async def test_an_instance_waits_for_a_slow_voter_instead_of_asking_another_node_to_relay_the_request(venue):
    _, slow, dead = urls = list(venue.nodes)
    instance = await venue.instance(url=urls)
    app = venue.apps[slow]

    async def serve_slowly(scope, receive, send):
        await asyncio.sleep(1.5)
        await app(scope, receive, send)

    venue.apps[slow] = serve_slowly
    kill(venue, dead)
    asked = record_requests(venue)
    await instance.auditor.read_voters()
    assert [target for targets in asked.values() for target in targets if "voter=" in target] == []


async def test_checkpoints_that_are_behind_the_tape_cause_no_request(venue, monkeypatch):
    instance, tell, sending = await venue.instance(), CheckpointWatch._tell, []
    await asyncio.sleep(2)

    async def tell_later(watch, note):
        await asyncio.sleep(3)
        await tell(watch, note)

    async def delay(watch, note):
        sending.append(asyncio.create_task(tell_later(watch, note)))

    monkeypatch.setattr(CheckpointWatch, "_tell", delay)
    asked, confirmed = record_requests(venue), instance.auditor._confirmed
    await venue.trade(4)
    assert (asked, instance.auditor._confirmed) == ({}, confirmed)
    assert instance.auditor.status()["checked_trades"] == 4


async def test_an_instance_whose_checkpoints_all_look_late_is_stale_only_briefly(venue, monkeypatch):
    instance = await venue.instance()
    monkeypatch.setattr(freshness, "OLDEST_S", -1)
    source, gaps = instance.source, []
    for _ in range(70):
        await asyncio.sleep(1)
        gaps.append(await seconds_until_current(instance))
    assert (0 < max(gaps) < 3.5, instance.source) == (True, source)


@pytest.mark.parametrize("outage_s", [7, 23, 61])
@pytest.mark.parametrize("is_down", [True, False], ids=["all nodes down", "no majority"])
async def test_an_instance_is_current_within_3_seconds_after_an_outage(venue, is_down, outage_s):
    instance = await venue.instance()
    kill(venue, *venue.nodes) if is_down else split(venue)
    await asyncio.sleep(outage_s)
    assert (await instance.status())["problem"].endswith("(refused)" if is_down else "cut off from the majority")

    for url, node in venue.nodes.items():
        venue.listeners[url].heal()
        node.connect()
    if not is_down:
        venue.leader.wait(5)  # The nodes elect a leader.
    assert await seconds_until_current(instance) <= 3
    await asyncio.sleep(1.1)
    assert (await assert_sound(instance, venue))["problem"] is None


async def test_an_instance_leaves_a_stale_node_once_another_one_is_ready(venue):
    leader, follower, last = venue.nodes
    instance = await venue.instance(url=[last, leader, follower])
    kill(venue, leader, follower)
    venue.nodes[last].lose_majority()
    await asyncio.sleep(6)

    venue.listeners[follower].heal()
    assert await seconds_until_current(instance) <= 5.5
    assert instance.source == follower


async def test_an_instance_leaves_a_node_that_hangs_within_5_seconds(venue, monkeypatch):
    instance = await venue.instance(url=(follower := list(venue.nodes)[1]))
    await asyncio.sleep(2)
    venue.listeners[follower].hang()
    forge_checkpoints(monkeypatch, venue.nodes[follower], FORGERIES["none"])
    await asyncio.sleep(4.5)
    source, stale_since = instance.source, instance.auditor.stale_since
    venue.listeners[follower].heal()
    assert (source not in (None, follower), stale_since) == (True, None)


@pytest.mark.parametrize(("is_crowd", "nodes_used"), [(False, 1), (True, 3)])
async def test_instances_with_the_same_urls_pick_different_nodes_only_if_the_first_node_is_crowded(
    venue, monkeypatch, is_crowd, nodes_used
):
    if is_crowd:
        monkeypatch.setattr(node_headers, "CROWDED_SHARE", 0)
    urls = list(venue.nodes)
    instances = [await venue.instance(f"own{number}", url=urls) for number in range(10)]
    assert instances[0].source == urls[0]
    assert len({one.source for one in instances}) == nodes_used
    assert all(one.source == one.auditor.tape_reader._client.url for one in instances)


async def test_instances_do_not_spread_out_to_a_node_that_is_down(venue, monkeypatch):
    monkeypatch.setattr(node_headers, "CROWDED_SHARE", -1)
    *living, down = urls = list(venue.nodes)
    kill(venue, down)
    instances = [await venue.instance(f"own{number}", url=urls) for number in range(8)]
    assert {one.auditor.tape_reader._client._connection.nodes.given[0] for one in instances} == {*living}
