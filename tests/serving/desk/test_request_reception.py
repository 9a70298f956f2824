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

    async def submit(command, wait_s=60.0):
        (report,) = await desk.submit(desk.admit("127.0.0.1"), [command], wait_s)
        return report

    return submit


def order(name):
    return limit("alice", name, Side.BUY, 100, 1)


async def test_the_requests_of_one_iteration_are_entered_together_and_each_gets_its_report(
    service, submit, monkeypatch
):
    sizes, enter = [], service.submissions.enter
    monkeypatch.setattr(
        service.submissions, "enter", lambda commands, *rest: sizes.append(len(commands)) or enter(commands, *rest)
    )
    reports = await asyncio.gather(*[submit(order(name)) for name in "abc"])
    assert ([report.execution.order.client_order_id for report in reports], sizes) == ([*"abc"], [3])


async def test_a_cancel_all_comes_after_the_requests_before_it(service, submit):
    await asyncio.gather(submit(order("a")), submit(CancelAll("alice")), submit(order("b")))
    assert [one.client_order_id for one in service.state.exchange.orders()] == ["b"]


async def test_each_request_has_its_own_deadline_and_may_be_given_up(service, submit):
    service.stall()
    given_up, patient = (asyncio.create_task(submit(order(name))) for name in "ab")
    assert (await submit(order("c"), wait_s=0.001)).execution is None
    given_up.cancel()
    service.resume()
    assert (await patient).execution.accepted
    assert len(service.state.exchange.orders()) == 3


async def test_a_refusal_is_raised_and_leaves_no_cycle(service, submit):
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
