"""A client whose machine has the wrong time: its commands are in time, and its signatures hold."""

from __future__ import annotations

import time

import pytest

from raftbook.client import RaftbookClient
from raftbook.client.transport.authentication import Authenticator, ClusterClock, Signing
from raftbook.errors import ProblemError
from raftbook.security.signing import LOG_TIME_HEADER, NODE_HEADER, format_key
from raftbook.vocabulary.commands import Tick
from tests.client.commands import new
from tests.client.test_access import ALICE, STRANGER, locked_node

S = 1_000_000_000


@pytest.fixture(params=[-3600, -10, 10], ids=lambda off_s: f"{off_s} s")
def wrong_clock(request, monkeypatch):
    """Of the client alone: nodes take the real time, which this tells."""
    real = time.time_ns
    monkeypatch.setattr(time, "time_ns", lambda: real() + request.param * S)
    return real


async def test_orders_and_cancels_are_in_time(client, nodes, monkeypatch):
    monkeypatch.setattr(time, "time_ns", lambda: 0)
    assert (await client.submit(new("a1")))["status"] == "accepted"
    assert (await client.cancel("alice", client_order_id="a1"))["status"] == "accepted"
    async with client.session() as session:
        assert (await session.submit(new("a2")))["status"] == "accepted"
    assert abs(client.log_time_now - nodes.service.log_time_now) < 20 * S


async def test_a_session_that_fell_behind_log_time_is_in_time_again_after_one_refusal(client, nodes):
    async with client.session() as session:
        nodes.service.pass_time(3600 * S)
        late = await session.submit(new("a1"))
        assert (late["status"], late["reason"]) == ("rejected", "submission_expired")
        assert (await session.submit(new("a2")))["status"] == "accepted"


async def test_what_is_signed_holds(wrong_clock):
    async with locked_node() as (url, service), RaftbookClient(url, api_key=format_key(ALICE)) as client:
        service.pass_time(wrong_clock() - service.log_time_now)
        service.execute(Tick())
        assert (await client.submit(new("a1")))["status"] == "accepted"
        async with client.session() as session:
            assert (await session.submit(new("a2")))["status"] == "accepted"


async def test_who_is_not_let_in_hears_it_whatever_its_clock_says(wrong_clock):
    async with locked_node() as (url, _), RaftbookClient(url, api_key=format_key(STRANGER)) as client:
        for _ in range(3):
            with pytest.raises(ProblemError, match="there is no key"):
                await client.book("ACME")
        with pytest.raises(ProblemError, match="there is no key"):
            async with client.at(url).session():
                pass


def test_without_an_answer_that_says_the_time_it_is_this_machine_s():
    clock = ClusterClock()
    for headers in ({}, {LOG_TIME_HEADER: "soon"}, {LOG_TIME_HEADER: "9" * 30}, {LOG_TIME_HEADER: "-5"}):
        clock.heard(headers)
        assert abs(clock.now_ns() - time.time_ns()) < S


def test_an_answer_that_took_long_does_not_set_the_clock_back():
    clock = ClusterClock()
    clock.heard({LOG_TIME_HEADER: str(100 * S)})
    clock.heard({LOG_TIME_HEADER: str(70 * S)}, took_s=40)
    assert 100 * S <= clock.now_ns() < 105 * S
    clock.heard({LOG_TIME_HEADER: str(70 * S)}, took_s=1)
    assert 71 * S <= clock.now_ns() < 76 * S


def test_a_signature_that_grew_old_is_made_again_with_the_same_clock():
    authenticator = Authenticator(format_key(STRANGER))
    headers = {NODE_HEADER: "n1.1", LOG_TIME_HEADER: str(time.time_ns() - 6 * S)}
    for attempt in range(2):
        assert authenticator.refused("a", headers, Signing("n1.1", by_cluster_clock=False), 20, attempt)
        assert authenticator.signing("a") == Signing("n1.1", by_cluster_clock=False)


def test_time_goes_on_from_what_was_heard_last_and_never_behind_the_log():
    clock = ClusterClock()
    clock.heard({LOG_TIME_HEADER: str(100 * S)})
    assert 100 * S <= clock.now_ns() < 105 * S
    clock.has_passed(50 * S)
    assert clock.now_ns() < 105 * S
    clock.has_passed(200 * S)
    assert 200 * S <= clock.now_ns() < 205 * S
