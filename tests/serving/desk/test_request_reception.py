"""Requests with a single command share one way into the node."""

from __future__ import annotations

import asyncio
import gc
import weakref

import pytest

from raftbook.errors import BusyError
from raftbook.serving.desk.node_desk import NodeDesk
from raftbook.vocabulary.commands import CancelAll
from raftbook.vocabulary.types import Side
from tests.engine.exchanges import ACME, limit
from tests.support.memory_node import MemoryNode


@pytest.fixture
async def service():
    service = MemoryNode()
    service.execute(ACME)
    return service


@pytest.fixture
async def submit(service):
    desk = NodeDesk(service)

    async def submit(*commands, wait_s=60.0):
        return (await desk.submit(desk.admit("127.0.0.1"), commands, wait_s))[0]

    return submit


def order(name):
    return limit("alice", name, Side.BUY, 100, 1)


async def test_requests_in_one_loop_iteration_are_submitted_together_and_each_gets_a_report(
    service, submit, monkeypatch
):
    sizes, enter = [], service.submissions.enter
    monkeypatch.setattr(
        service.submissions, "enter", lambda commands, *rest: sizes.append(len(commands)) or enter(commands, *rest)
    )
    reports = await asyncio.gather(*[submit(order(name)) for name in "abc"])
    assert ([report.execution.order.client_order_id for report in reports], sizes) == ([*"abc"], [3])


@pytest.mark.parametrize("count", [1, 2], ids=["alone", "in a batch"])
async def test_cancel_all_runs_after_earlier_requests_and_before_later_ones(service, submit, count):
    await asyncio.gather(submit(order("a")), submit(*[CancelAll("alice")] * count), submit(order("b")))
    assert [one.client_order_id for one in service.state.exchange.orders()] == ["b"]


async def test_a_request_that_times_out_or_is_canceled_does_not_affect_the_others(service, submit):
    service.stall()
    given_up, patient = (asyncio.create_task(submit(order(name))) for name in "ab")
    assert (await submit(order("c"), wait_s=0.001)).execution is None
    given_up.cancel()
    service.resume()
    assert (await patient).execution.accepted
    assert len(service.state.exchange.orders()) == 3


async def test_a_busy_error_is_raised_without_leaving_a_reference_cycle(service, submit):
    service.busy_answers = 1
    gc.disable()
    try:
        with pytest.raises(BusyError) as raised:
            await submit(order("a"))
        problem = weakref.ref(raised.value)
        del raised
        assert problem() is None
    finally:
        gc.enable()
