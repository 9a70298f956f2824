"""Who waits for reports and indexes is woken at the right moment, or told the truth when the time is over."""

import asyncio

import pytest

from raftbook.cluster.node.publisher import Publisher
from raftbook.engine.state.event_writer import EventWriter
from raftbook.engine.state.feature_level import FeatureLevel
from raftbook.errors import NotHeldError, NotReadyError
from raftbook.vocabulary.execution import Execution, Report
from raftbook.vocabulary.types import NO_ORIGIN


def fields(reports):
    return [(report.origin, report.sequence, report.execution) for report in reports]


class Publishing:
    """A publisher and the watermarks of the state beside it."""

    def __init__(self, reports_kept: int = 100) -> None:
        self.publisher = Publisher(reports_kept)
        self.watermarks: dict[str, int] = {}

    def execute(self, origin: str, *sequences: int) -> list[Execution]:
        return self.execute_runs((origin, sequences[0], len(sequences)))

    def execute_runs(self, *runs: tuple[str, int, int]) -> list[Execution]:
        """Of one entry: origin, first sequence and count of each."""
        writer = EventWriter(FeatureLevel(1))
        writer.begin(1, 1)
        for origin, first_sequence, count in runs:
            for _ in range(count):
                writer.ticked()
                writer.end_command(None)
            writer.end_run(origin, first_sequence, count)
            if origin != NO_ORIGIN:
                self.watermarks[origin] = first_sequence + count - 1
        result = writer.end()
        self.publisher.executed(result, self.watermarks)
        return list(result)

    def wait(self, origin: str, first: int, count: int, wait_s: float = 5.0) -> asyncio.Task[list[Report]]:
        return asyncio.ensure_future(
            self.publisher.wait_for_reports(
                origin, first, count, watermark=lambda: self.watermarks.get(origin, 0), wait_s=wait_s
            )
        )


async def test_waiting_for_a_batch_returns_once_all_its_commands_have_executed():
    node = Publishing()
    waiting = node.wait("a", 1, 3)
    await asyncio.sleep(0)
    node.execute("a", 1, 2)
    await asyncio.sleep(0)
    assert not waiting.done()
    node.execute("b", 1, 2, 3)
    node.execute("a", 3)
    assert [(report.sequence, report.execution is not None) for report in await waiting] == [
        (1, True),
        (2, True),
        (3, True),
    ]


async def test_an_already_executed_submission_is_reported_immediately():
    node = Publishing()
    executions = node.execute("a", 1, 2)
    assert fields(await node.wait("a", 1, 2)) == [("a", 1, executions[0]), ("a", 2, executions[1])]


async def test_a_submission_not_executed_by_the_timeout_is_reported_as_pending():
    node = Publishing()
    (executed,) = node.execute("a", 1)
    assert fields(await node.wait("a", 1, 2, wait_s=0.01)) == [("a", 1, executed), ("a", 2, None)]
    assert fields(await node.wait("a", 1, 2, wait_s=0.0)) == [("a", 1, executed), ("a", 2, None)]


async def test_waiting_for_an_evicted_report_raises_an_error_instead_of_returning_pending():
    node = Publishing(reports_kept=2)
    node.execute("a", 1)
    node.execute("a", 2, 3)
    for wait_s in (0.0, 0.01):
        with pytest.raises(NotHeldError, match="a/1"):
            await node.wait("a", 1, 4, wait_s=wait_s)
    waiting = node.wait("b", 1, 2, wait_s=0.05)
    await asyncio.sleep(0)
    node.execute("b", 1)
    node.execute("a", 4, 5)
    with pytest.raises(NotHeldError, match="b/1"):
        await waiting


async def test_installing_a_snapshot_ends_the_wait_for_the_submissions_it_includes():
    node = Publishing()
    covered, later = node.wait("a", 1, 1), node.wait("a", 2, 1)
    await asyncio.sleep(0)
    node.watermarks["a"] = 1
    node.publisher.restored(node.watermarks)
    with pytest.raises(NotHeldError):
        await covered
    assert not later.done()
    (executed,) = node.execute("a", 2)
    assert fields(await later) == [("a", 2, executed)]


async def test_a_batch_interleaved_with_other_commands_gets_only_its_own_reports():
    node = Publishing()
    waiting = node.wait("a", 1, 2)
    await asyncio.sleep(0)
    executions = node.execute_runs(("a", 1, 1), ("b", 1, 1), ("a", 2, 1))
    assert [report.execution for report in await waiting] == [executions[0], executions[2]]


async def test_engine_initiated_events_produce_no_submission_reports():
    node = Publishing(reports_kept=2)
    waiting = node.wait("a", 1, 1)
    await asyncio.sleep(0)
    for _ in range(10):
        executions = node.execute_runs((NO_ORIGIN, 0, 1), ("a", 1, 1), (NO_ORIGIN, 0, 1))
    assert fields(await waiting) == [("a", 1, executions[1])]
    assert fields(node.publisher.reports(NO_ORIGIN, 0, 1)) == [(NO_ORIGIN, 0, None)]


def test_a_listener_is_notified_once_of_each_executed_submission():
    node, told = Publishing(), []
    node.publisher.listen("a", 1, 3, told.append)
    node.publisher.listen("a", 5, 2, told.append)
    node.execute("b", 1, 2)
    (first,) = node.execute("a", 1)
    second, third, _, fifth = node.execute("a", 2, 3, 4, 5)
    sixth, _ = node.execute("a", 6, 7)
    assert [fields(reports) for reports in told] == [
        [("a", 1, first)],
        [("a", 2, second), ("a", 3, third)],
        [("a", 5, fifth)],
        [("a", 6, sixth)],
    ]
    assert node.publisher._listeners == {}


def test_a_removed_listener_gets_no_more_reports():
    node, told = Publishing(), []
    node.publisher.listen("a", 1, 3, told.extend)
    node.publisher.listen("a", 4, 1, told.extend)
    node.execute("a", 1)
    node.publisher.stop_listening("a", 1)
    node.execute("a", 2, 3, 4)
    assert [report.sequence for report in told] == [1, 4]
    assert node.publisher._listeners == {}
    node.publisher.stop_listening("a", 4)


def test_a_listener_gets_empty_reports_for_submissions_covered_by_an_installed_snapshot():
    node, told = Publishing(), []
    node.publisher.listen("a", 1, 3, told.extend)
    node.publisher.restored({"a": 2})
    assert fields(told) == [("a", 1, None), ("a", 2, None)]
    (third,) = node.execute("a", 3)
    assert fields(told[2:]) == [("a", 3, third)]
    assert node.publisher._listeners == {}


async def test_only_the_newest_reports_are_kept():
    node = Publishing(reports_kept=10)
    for sequence in range(1, 101):
        node.execute("a", sequence)
    held = [report.sequence for report in node.publisher.reports("a", 1, 100) if report.execution is not None]
    assert held == list(range(91, 101))


async def test_reports_are_evicted_in_whole_batches():
    node = Publishing(reports_kept=10)
    node.execute("a", *range(1, 9))
    node.execute("b", *range(1, 10))
    assert all(report.execution for report in node.publisher.reports("a", 1, 8))
    node.execute("b", 10)
    assert not any(report.execution for report in node.publisher.reports("a", 1, 8))
    assert all(report.execution for report in node.publisher.reports("b", 1, 10))


async def test_wait_for_index_returns_when_the_index_is_applied_or_times_out():
    publisher = Publisher(1)
    await publisher.wait_for_index(5, applied_index=5, timeout_s=0.0)
    waiting = asyncio.ensure_future(publisher.wait_for_index(7, applied_index=5, timeout_s=5.0))
    await asyncio.sleep(0)
    publisher.applied(6)
    await asyncio.sleep(0)
    assert not waiting.done()
    publisher.applied(8)
    await waiting
    with pytest.raises(NotReadyError):
        await publisher.wait_for_index(9, applied_index=8, timeout_s=0.01)


async def test_canceled_and_timed_out_waiters_are_removed():
    node = Publishing()
    await node.wait("never", 1, 1, wait_s=0.001)
    abandoned = [node.wait("never", 1, 1) for _ in range(3)]
    await asyncio.sleep(0)
    for task in abandoned:
        task.cancel()
    await asyncio.gather(*abandoned, return_exceptions=True)
    with pytest.raises(NotReadyError):
        await node.publisher.wait_for_index(1, applied_index=0, timeout_s=0.001)
    assert node.publisher._waiters == {}
