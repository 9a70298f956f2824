"""Links that are cut while clients trade."""

import time

import pytest

from tests.system.clients import Clients, new_order
from tests.system.stopped_nodes import check_against_logs

pytestmark = pytest.mark.system

MINUTE_NS = 60_000_000_000


def in_minutes() -> int:
    return time.time_ns() + 5 * MINUTE_NS


@pytest.mark.quick
async def test_orders_pending_at_a_partitioned_leader_are_accepted_after_healing(make_cluster):
    cluster = make_cluster(proxied=True)
    leader = await cluster.start_and_elect()
    async with Clients(cluster) as clients:
        async with clients.trading():
            await clients.progress()
            cluster.cut(leader)
            alone = [new_order("alone", f"a{number}", "buy", "90.00", not_after=in_minutes()) for number in range(20)]
            attempts = [await clients.enter(leader, order, wait_s=0) for order in alone]
            assert {attempt.report["status"] for attempt in attempts} == {"pending"}
            await cluster.wait_for_leader_among(*cluster.others(leader))
            await clients.progress()
            cluster.heal()
            await cluster.wait_for_role(leader, "follower")
            for attempt in attempts:
                report = await clients.collect(attempt)
                assert report["status"] == "accepted"
            await clients.progress()
        await check_against_logs(cluster, clients)


async def test_orders_pending_at_a_partitioned_follower_are_decided_when_it_reconnects(make_cluster):
    """Two are executed once. One has expired. One was refused elsewhere, though the book would take it by then."""
    cluster = make_cluster(proxied=True)
    leader = await cluster.start_and_elect()
    follower, other = cluster.others(leader)
    first, second = (new_order("alone", name, "buy", "90.00", not_after=in_minutes()) for name in ("a1", "a2"))
    maker = new_order("alice", "maker-only", "sell", "99.00", post_only=True, not_after=in_minutes())
    async with Clients(cluster) as clients:
        await clients.enter(leader, new_order("bob", "bid", "buy", "99.00"))
        await cluster.wait_for_rest()
        cluster.cut(follower)

        pending = await clients.post_order(follower, first, wait="pending")
        assert (pending.status_code, pending.json()["status"]) == (202, "pending")
        assert pending.headers["Location"] == pending.json()["next"]
        late = new_order("alone", "late", "buy", "90.00", not_after=time.time_ns() + 400_000_000)
        assert (await clients.post_order(follower, late, wait="pending")).status_code == 202
        unknown = await clients.post_order(follower, second, wait="committed", wait_s="0.5")
        assert time.time_ns() > late["not_after"], "it has waited"
        assert (unknown.status_code, unknown.json()["code"]) == (503, "outcome_unknown")
        assert "submit it again with the same client_order_id" in unknown.json()["detail"]
        assert (await clients.enter(follower, maker, wait_s=0)).report["status"] == "pending"
        assert (await clients.enter(other, maker)).report["reason"] == "post_only_would_trade"
        canceled = await clients.enter(leader, {"op": "cancel", "account": "bob", "client_order_id": "bid"})
        assert canceled.report["status"] == "accepted"

        cluster.heal()
        reports = [await clients.collect(clients.record_of(one).attempts[0]) for one in (first, second, late, maker)]
        assert [(report["status"], report.get("reason"), report.get("duplicate")) for report in reports[:3]] == [
            ("accepted", None, None),
            ("accepted", None, None),
            ("rejected", "submission_expired", None),
        ]
        assert (reports[3]["status"], reports[3]["reason"]) == ("rejected", "post_only_would_trade")
        logs = await check_against_logs(cluster, clients)
    assert [log.state.exchange.depth("ACME") for log in logs] == [([(9000, 2)], [])] * 3


async def test_a_minority_serves_only_local_reads_and_the_majority_serves_current_reads(make_cluster):
    cluster = make_cluster(proxied=True)
    leader = await cluster.start_and_elect()
    second, third = cluster.others(leader)
    book = "/v1/book/ACME"
    async with Clients(cluster) as clients:
        before = (await clients.enter(leader, new_order("alice", "before", "buy", "99.00"))).report
        for node_id in (second, third):
            own_write = await clients.read(node_id, book, at_least=str(before["log_index"]), wait_s="30")
            assert own_write.json()["bids"] == [["99.00", "1"]]
        cluster.cut(leader)
        await cluster.wait_for_leader_among(second, third)
        after = (await clients.enter(second, new_order("alice", "after", "buy", "99.50"))).report
        assert after["status"] == "accepted"

        refused = await clients.read(leader, book, consistency="linearizable", wait_s="0.5")
        assert (refused.status_code, refused.json()["code"]) == (503, "no_quorum")
        behind = await clients.read(leader, book, at_least=str(after["log_index"]), wait_s="0.5")
        assert (behind.status_code, behind.json()["code"]) == (503, "not_caught_up")
        local = await clients.read(leader, book)
        assert local.status_code == 200
        assert local.json()["bids"] == [["99.00", "1"]]

        for node_id in (second, third):
            latest = await clients.read(node_id, book, consistency="linearizable")
            assert latest.status_code == 200
            assert latest.json()["bids"] == [["99.50", "1"], ["99.00", "1"]]
            assert int(latest.headers["Raftbook-Log-Index"]) > after["log_index"]
        cluster.heal()
        own_write = await clients.read(leader, book, at_least=str(after["log_index"]), wait_s="30")
        assert own_write.json()["bids"] == [["99.50", "1"], ["99.00", "1"]]
        await check_against_logs(cluster, clients)
