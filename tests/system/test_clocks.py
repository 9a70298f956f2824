"""A cluster of real processes in which one machine's wall clock is an hour ahead."""

import json
import time
from typing import Final

import pytest

from tests.support.waiting import until
from tests.system.chaos.injected_faults import InjectedFaults, build_library, compiler
from tests.system.clients import Clients, new_order
from tests.system.stopped_nodes import check_against_logs
from tests.system.system_cluster import DEADLINE_S

pytestmark = pytest.mark.system

HOUR_S: Final = 3600
LIFETIME_NS: Final = 300_000_000_000


@pytest.mark.skipif(compiler() is None, reason="no C compiler to build the library that sets a node's clock")
async def test_a_clock_that_is_an_hour_ahead_on_one_node_does_not_shift_log_time(make_cluster, tmp_path):
    cluster = make_cluster()
    cluster.data_folder("n1").mkdir(parents=True)
    clock = InjectedFaults(build_library(tmp_path), tmp_path / "clock", cluster.data_folder("n1"))
    cluster.node_environments["n1"] = clock.environment
    clock.set_clock_ahead(HOUR_S)
    await cluster.start_and_elect()

    async with Clients(cluster) as clients:
        for node_id in cluster.node_ids:
            order = new_order("alice", node_id, "buy", "99.00") | {"not_after": time.time_ns() + LIFETIME_NS}
            attempt = await clients.enter(node_id, order)
            assert attempt.report is not None
            assert attempt.report["status"] == "accepted", attempt.report
            cancel = {"op": "cancel", "account": "alice", "client_order_id": node_id}
            attempt = await clients.enter(node_id, cancel)
            assert attempt.report is not None
            assert attempt.report["status"] == "accepted", attempt.report
        logs = [cluster.log_path(node_id) for node_id in cluster.node_ids]
        await until(lambda: all("clock is wrong" in log.read_text() for log in logs), deadline_s=DEADLINE_S)
        for log in await check_against_logs(cluster, clients):
            assert abs(log.state.exchange.time - time.time_ns()) < HOUR_S * 10**9 / 2
    for node_id in cluster.node_ids:
        lines = [json.loads(line) for line in cluster.log_path(node_id).read_text().splitlines()]
        warnings = [line for line in lines if line["event"] == "clock is wrong"]
        assert {line["clock_of"] for line in warnings} == {"n1"}
        assert {round(line["ahead_s"] / HOUR_S, 1) for line in warnings} == {1}
