"""The feed on a node follows what is applied, and those who wait for reports are answered before it is told."""

import asyncio

from raftbook.cluster.node.feed_updater import FeedUpdater
from raftbook.formats.json import command_from_fields
from raftbook.records.feed import MarketChannel
from raftbook.state_machine import StateMachine
from raftbook.vocabulary.execution import EntryResult
from tests.support.memory_node import MemoryNode
from tests.support.sample_orders import ACME, order


async def test_order_reports_are_delivered_before_market_data_listeners_are_notified():
    service = MemoryNode()
    told: list[str] = []

    async def enter(name: str, op: str, fields: dict) -> None:
        [report] = await service.submissions.submit([command_from_fields(op, fields)], wait_s=10.0)
        assert report.execution.accepted
        told.append(name)

    await enter("instrument", "add_instrument", ACME)
    await asyncio.sleep(1)
    service.listen_to_feed(lambda: told.append(f"feed at {service.feed.sequence('ACME')}"), lambda: True)
    told.clear()
    await asyncio.gather(*(enter(f"report {number}", "new", order(f"b{number}")) for number in range(3)))
    await asyncio.sleep(1)
    assert told == ["report 0", "report 1", "report 2", "feed at 4"]


async def test_the_feed_schedules_no_work_while_no_listener_is_interested():
    scheduled, interests = [], [False, False]
    keeper = FeedUpdater(StateMachine, events_kept=10, run=scheduled.append)
    for number in range(2):
        keeper.listen(lambda: None, lambda number=number: interests[number])
    for index, expected in ((1, 0), (2, 1)):
        keeper.applied(index)
        for _ in range(3):
            await asyncio.sleep(0)
        assert len(scheduled) == expected
        interests[1] = True


async def test_the_feed_includes_every_applied_entry_when_read():
    service = MemoryNode()
    await service.submissions.submit([command_from_fields("add_instrument", ACME)], wait_s=1.0)
    await service.submissions.submit([command_from_fields("new", order())], wait_s=1.0)
    assert (service.feed.index, service.feed.sequence("ACME")) == (service.state.index, 2) == (6, 2)
    updates = service.feed.updates_after("ACME", 0)
    assert [(held.update.first_sequence, held.update.sequence) for held in updates] == [(1, 1), (2, 2)]


async def test_the_feed_advances_past_a_log_entry_that_has_no_results():
    keeper = FeedUpdater(StateMachine, events_kept=10, run=lambda action: action())
    keeper.applied(1)
    keeper.executed(EntryResult(2, 0))
    keeper.applied(2)
    assert keeper.feed.index == 2


async def test_the_feed_continues_from_an_installed_snapshot():
    states = [StateMachine()]
    keeper = FeedUpdater(lambda: states[-1], events_kept=10, run=lambda action: action())
    states.append(await state_with_a_bid())
    keeper.restored()
    assert (keeper.feed.index, keeper.feed.sequence("ACME")) == (6, 2)
    assert MarketChannel("l3", "ACME").snapshot(keeper.feed).lists["bids"].values == [(1, 10025, 5)]


async def state_with_a_bid() -> StateMachine:
    service = MemoryNode()
    await service.submissions.submit([command_from_fields("add_instrument", ACME)], wait_s=1.0)
    await service.submissions.submit([command_from_fields("new", order())], wait_s=1.0)
    return service.state
