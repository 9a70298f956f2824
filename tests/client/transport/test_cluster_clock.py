"""A client whose machine has the wrong time: its commands are in time, and its signatures hold."""

import time
from functools import partial

import pytest

from raftbook.client import RaftbookClient
from raftbook.client.transport.authentication import Authenticator, ClusterClock, Signing
from raftbook.errors import ProblemError
from raftbook.security.signing import LOG_TIME_HEADER, NODE_HEADER, format_key
from raftbook.vocabulary.commands import Tick
from tests.client.commands import new
from tests.support.client.access import ALICE, STRANGER, locked_node

S = 1_000_000_000


@pytest.fixture(params=[-3600, -10, 10], ids=lambda off_s: f"{off_s} s")
def wrong_clock(request, monkeypatch):
    """Of the client alone: nodes take the real time, which this tells."""
    real = time.time_ns
    monkeypatch.setattr(time, "time_ns", lambda: real() + request.param * S)
    return real


async def test_orders_and_cancels_do_not_expire_when_the_client_clock_is_wrong(client, nodes, monkeypatch):
    monkeypatch.setattr(time, "time_ns", lambda: 0)
    assert (await client.submit(new("a1")))["status"] == "accepted"
    assert (await client.cancel("alice", client_order_id="a1"))["status"] == "accepted"
    async with client.session() as session:
        assert (await session.submit(new("a2")))["status"] == "accepted"
    assert abs(client.log_time_now - nodes.service.log_time_now) < 20 * S


async def test_a_session_corrects_its_clock_after_one_expired_command(client, nodes):
    async with client.session() as session:
        nodes.service.pass_time(3600 * S)
        late = await session.submit(new("a1"))
        assert (late["status"], late["reason"]) == ("rejected", "submission_expired")
        assert (await session.submit(new("a2")))["status"] == "accepted"


async def test_signatures_stay_valid_when_the_client_clock_is_wrong(wrong_clock):
    async with locked_node() as (url, service), RaftbookClient(url, api_key=format_key(ALICE)) as client:
        service.pass_time(wrong_clock() - service.log_time_now)
        service.execute(Tick())
        assert (await client.submit(new("a1")))["status"] == "accepted"
        async with client.session() as session:
            assert (await session.submit(new("a2")))["status"] == "accepted"


async def test_an_unknown_key_is_reported_as_such_despite_a_wrong_clock(wrong_clock):
    async with locked_node() as (url, _), RaftbookClient(url, api_key=format_key(STRANGER)) as client:
        for _ in range(3):
            with pytest.raises(ProblemError, match="there is no key"):
                await client.book("ACME")
        with pytest.raises(ProblemError, match="there is no key"):
            async with client.at(url).session():
                pass


def test_the_client_uses_its_local_clock_until_it_receives_a_valid_cluster_time():
    clock = ClusterClock()
    for headers in ({}, *({LOG_TIME_HEADER: text} for text in ("soon", "9" * 20, "-5", "٤٢"))):
        clock.heard(headers)
        assert abs(clock.now_ns() - time.time_ns()) < S


def test_a_slow_response_does_not_move_the_estimated_cluster_time_backwards():
    clock = ClusterClock()
    clock.heard({LOG_TIME_HEADER: str(100 * S)})
    clock.heard({LOG_TIME_HEADER: str(70 * S)}, took_s=40)
    assert 100 * S <= clock.now_ns() < 105 * S
    clock.heard({LOG_TIME_HEADER: str(70 * S)}, took_s=1)
    assert 71 * S <= clock.now_ns() < 76 * S


def test_a_request_is_signed_again_if_its_signature_expired_in_transit():
    authenticator = Authenticator(format_key(STRANGER))
    headers = {NODE_HEADER: "n1.1", LOG_TIME_HEADER: str(time.time_ns() - 6 * S)}
    for attempt in range(2):
        assert authenticator.refused("a", headers, Signing("n1.1", by_cluster_clock=False), 20, attempt)
        assert authenticator.signing("a") == Signing("n1.1", by_cluster_clock=False)


def test_the_estimated_cluster_time_never_falls_behind_a_received_log_timestamp():
    clock = ClusterClock()
    clock.heard({LOG_TIME_HEADER: str(100 * S)})
    assert 100 * S <= clock.now_ns() < 105 * S
    clock.has_passed(50 * S)
    assert clock.now_ns() < 105 * S
    clock.has_passed(200 * S)
    assert 200 * S <= clock.now_ns() < 205 * S


@pytest.fixture
def still_clocks(monkeypatch):
    """This machine's wall clock stands at 100 s."""
    monkeypatch.setattr(time, "time_ns", lambda: 100 * S)
    monkeypatch.setattr("raftbook.client.transport.authentication.steady_ns", lambda: 7 * S)


@pytest.mark.usefixtures("still_clocks")
@pytest.mark.parametrize(("told_s", "took_s", "now_s"), [(98, 1, 98), (98, 1.5, 99.5), (98, 5, 100), (200, 5, 200)])
def test_the_first_estimate_of_cluster_time_allows_for_a_slow_round_trip(told_s, took_s, now_s):
    authenticator = Authenticator(None)
    assert not authenticator.refused("a", {LOG_TIME_HEADER: str(told_s * S)}, None, took_s)
    assert authenticator.clock.now_ns() == now_s * S


@pytest.mark.usefixtures("still_clocks")
@pytest.mark.parametrize(
    ("sent_s", "executed_s", "now_s"), [(50, 40, 40), (40, 40, 50), (30, 40, 50), (50, 60, 60), (70, 60, 60)]
)
def test_a_report_corrects_an_estimate_of_cluster_time_that_runs_ahead(sent_s, executed_s, now_s):
    clock = ClusterClock()
    clock.heard({LOG_TIME_HEADER: str(50 * S)})
    clock.executed(sent_s * S, executed_s * S)
    assert clock.now_ns() == now_s * S


@pytest.mark.usefixtures("still_clocks")
@pytest.mark.parametrize(
    ("told_s", "took_s", "retries"),
    [
        (100, 3, [None, None, None]),
        (100, 4, ["own", "own", "own"]),
        (101, 0, ["cluster", "own", "cluster"]),
        (50, 4, ["own", "cluster", "cluster"]),
    ],
)
def test_the_client_tries_both_local_and_cluster_time_when_its_signature_is_refused(told_s, took_s, retries):
    authenticator = Authenticator(format_key(STRANGER))
    headers = {NODE_HEADER: "n1.1", LOG_TIME_HEADER: str(told_s * S)}
    assert authenticator.refused("a", headers, Signing("n2.1", by_cluster_clock=False)), "another node has answered"
    for attempt, expected in enumerate(retries):
        may_retry = authenticator.refused("a", headers, authenticator.signing("a"), took_s, attempt)
        clock = "cluster" if authenticator.signing("a").by_cluster_clock else "own"
        assert (clock if may_retry else None) == expected


@pytest.mark.usefixtures("still_clocks")
def test_without_a_round_trip_time_the_response_timestamp_is_taken_as_cluster_time():
    authenticator = Authenticator(format_key(STRANGER))
    ways = (
        authenticator.clock.heard,
        partial(authenticator.heard, "a"),
        partial(authenticator.refused, "a", signing=None),
    )
    for hear, told_s in zip((ways[0], *ways), (90, 80, 70, 60), strict=True):
        hear({LOG_TIME_HEADER: str(told_s * S)})
        assert authenticator.clock.now_ns() == told_s * S


@pytest.mark.usefixtures("still_clocks")
def test_the_client_still_signs_with_local_time_after_one_expired_signature():
    authenticator = Authenticator(format_key(STRANGER))
    headers = {NODE_HEADER: "n1.1", LOG_TIME_HEADER: str(50 * S)}
    assert authenticator.refused("a", headers, Signing("n1.1", by_cluster_clock=False), took_s=4)
    assert not authenticator.signing("a").by_cluster_clock
