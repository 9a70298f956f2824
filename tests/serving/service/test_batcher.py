"""Requests with a single command share one way into the node."""

import asyncio
import gc
import weakref
from types import SimpleNamespace

import pytest

from raftbook.cluster.config.cluster import LimitsConfig
from raftbook.errors import BusyError
from raftbook.extras.shards.service import ShardService
from raftbook.serving.service.batcher import PART
from raftbook.serving.service.caller import Rules
from raftbook.serving.service.exchange_service import Client
from raftbook.serving.service.feeds.outlet import Outlet
from raftbook.serving.service.on_node import NodeExchangeService
from raftbook.serving.service.request import CommandRequest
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
    exchange_service = NodeExchangeService(service)

    async def submit(*commands, wait_s=60.0):
        return (await exchange_service.submit(exchange_service.admit("127.0.0.1"), commands, wait_s))[0]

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


def channel_of(exchange_service):
    return exchange_service.open_channel(
        exchange_service.admit("127.0.0.2"), Client(Outlet(SimpleNamespace(), 1 << 20))
    )


@pytest.mark.wide
async def test_a_command_with_its_own_caller_runs_after_the_large_batch_of_that_caller(service):
    exchange_service = NodeExchangeService(service)
    channel, request = channel_of(exchange_service), CommandRequest(CancelAll("alice"), 60.0, None)
    request.caller = exchange_service.admit("127.0.0.1")
    service.stall()
    await exchange_service.submit(request.caller, [order(f"a{number}") for number in range(3 * PART)], 0.0)
    channel.enter([request])
    await asyncio.sleep(1)
    service.resume()
    await channel.close()
    await service.submissions.settle(timeout_s=1)
    assert not service.state.exchange.orders()


async def test_a_node_reports_a_failing_job_if_it_cannot_cancel_after_a_disconnect(service):
    channel = channel_of(NodeExchangeService(service))
    channel.cancel_on_close("alice")
    service.busy_answers = 1_000
    await channel.close()
    assert ["`busy`" in phrase for phrase in service.jobs.failing()] == [True]


async def test_a_forwarding_desk_tries_every_cancel_after_a_disconnect_even_if_one_fails():
    async def submit(commands, _wait_s):
        accounts.extend(command["account"] for command in commands)
        raise BusyError("not now")

    accounts = []
    channel = channel_of(ShardService(SimpleNamespace(submit=submit), LimitsConfig(), Rules()))
    for account in ("alice", "bob"):
        channel.cancel_on_close(account)
    await channel.close()
    assert accounts == ["alice", "bob"]
