"""A real node that is idle wakes up for an expiry. tests/extras/simulator/test_expiry.py has the clusters."""

import itertools
import time

import pytest

from tests.system.clients import Clients, new_order
from tests.system.stopped_nodes import check_against_logs

pytestmark = pytest.mark.system


async def test_an_order_expires_in_an_idle_node(make_cluster):
    cluster = make_cluster(node_count=1)
    await cluster.start_and_elect()
    async with Clients(cluster) as clients:
        for tenths in itertools.count(3, 10):  # On a slow machine, an order may have expired when it arrives.
            expire_time = time.time_ns() + tenths * 10**8
            order = new_order("alice", f"a{tenths}", "buy", "100.00", time_in_force="gtd", expire_time=expire_time)
            report = (await clients.enter("n1", order)).report
            if report["status"] == "accepted":
                break
            assert time.time_ns() > expire_time, report
        await cluster.wait_for_applied(report["log_index"] + 1)
        assert time.time_ns() >= expire_time
        (log,) = await check_against_logs(cluster, clients)
    assert log.state.index == report["log_index"] + 1, "one entry, of which nobody is the submitter"
    assert [known.status.label for known in log.state.exchange.orders(open_only=False)] == ["expired"]
