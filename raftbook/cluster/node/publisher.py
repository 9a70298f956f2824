# Compiled with mypyc.
"""Wakes the clients that wait for a report or a log index, and keeps recent executions for later queries.

Everything runs on the node's event loop, and memory is bounded. The newest `reports_kept` executions are kept, rounded
up to a whole run (one origin's consecutive commands in an entry). There are no more waiters than open requests.
"""

import asyncio
import heapq
from collections import OrderedDict, deque
from collections.abc import Callable, Mapping, Sequence
from typing import Final, final

from mypy_extensions import i64

from raftbook.cluster.node.first_copies import FirstCopies
from raftbook.errors import NotHeldError, NotReadyError
from raftbook.vocabulary.execution import EntryResult, ExecutedRun, Execution, Report
from raftbook.vocabulary.readers.long_reports import MOST_EVENTS, LongReport
from raftbook.vocabulary.stamp_bytes import PASSED, REFUSED_AT_ADMISSION, decode_refusal
from raftbook.vocabulary.types import NO_ORIGIN


@final
class _Listener:
    """A callback that still awaits the reports of the sequences in `range(first, end)`."""

    __slots__ = ("call", "end", "first")

    def __init__(self, first: int, end: int, call: Callable[[Sequence[Report]], None]) -> None:
        self.first = first
        self.end = end
        self.call = call


_Waiter = tuple[int, int, int, "asyncio.Future[list[Report] | None]"]
"""(awaited sequence or log index, ticket, first sequence, future). The ticket keeps the heap from comparing futures."""

_INDEX: Final = ""
"""The key in `_waiters` for the waiters on a log index. All other keys are origins."""


def _give_up(future: asyncio.Future[list[Report] | None]) -> None:
    if not future.done():
        future.set_result(None)


class Publisher:
    """Stores executions as the log is applied, and wakes the clients that wait for them. O(log waiters) per entry."""

    def __init__(self, reports_kept: int) -> None:
        self._reports_kept = reports_kept
        self._runs: dict[str, deque[tuple[EntryResult, ExecutedRun]]] = {}
        """The kept runs of each origin, oldest first. Their sequences are consecutive."""
        self._origins: deque[str] = deque()
        """The origin of each kept run, oldest first. Runs are evicted in this order."""
        self._held_count = 0
        self._waiters: dict[str, list[_Waiter]] = {}
        """For each origin, a heap of waiters, ordered by the sequence that they wait for."""
        self._listeners: dict[str, OrderedDict[int, _Listener]] = {}
        """The listeners by origin and first sequence, lowest first."""
        self._first_copies = FirstCopies()
        self._tickets = 0
        self.most_events: int = MOST_EVENTS
        self._long: dict[ExecutedRun, dict[int, LongReport]] = {}
        """The reports with more than `most_events` events that clients have requested, by run and sequence."""

    # Callbacks from the replica (see ReplicaObserver).

    def executed(self, result: EntryResult, watermarks: Mapping[str, int]) -> None:
        """Keep an entry's executions, and deliver their reports. Those without a submitter (NO_ORIGIN) are skipped."""
        for run in result.runs:
            origin = run.origin
            if origin != NO_ORIGIN:
                if origin not in self._runs:
                    self._runs[origin] = deque()
                self._runs[origin].append((result, run))
                self._origins.append(origin)
                self._first_copies.add(result, run)
                self._held_count += run.count
                if origin in self._listeners:
                    self._tell_run(result, run)
        self._wake_submitters(watermarks)
        while self._origins and self._held_count - self._runs[self._origins[0]][0][1].count >= self._reports_kept:
            self._forget_oldest_run()

    def applied(self, index: int) -> None:
        self._wake(_INDEX, index)

    def restored(self, watermarks: Mapping[str, int]) -> None:
        self._wake_submitters(watermarks)
        for origin in list(self._listeners):
            for due in self._due(origin, watermarks.get(origin, 0) + 1):
                due.call([Report(origin, sequence, None) for sequence in range(due.first, due.end)])

    def _tell_run(self, result: EntryResult, run: ExecutedRun) -> None:
        for due in self._due(run.origin, run.first_sequence + run.count):
            assert due.first >= run.first_sequence, "a listener has missed a run"
            due.call(self._reports_of(result, run, due.first - run.first_sequence, due.end - run.first_sequence))

    def _due(self, origin: str, end: int) -> list[_Listener]:
        """Remove and return the listeners of `origin` that wait for sequences before `end`.

        A listener whose range goes past `end` is split, and keeps waiting for the later sequences.
        """
        listeners = self._listeners[origin]
        due: list[_Listener] = []
        while listeners and (listener := next(iter(listeners.values()))).first < end:
            due.append(_Listener(listener.first, min(end, listener.end), listener.call))
            listener.first = end
            if listener.end <= end:
                listeners.popitem(last=False)
        if not listeners:
            del self._listeners[origin]
        return due

    def _forget_oldest_run(self) -> None:
        origin = self._origins.popleft()
        runs = self._runs[origin]
        _, run = runs.popleft()
        self._held_count -= run.count
        self._first_copies.forget(run)
        if self._long:
            self._long.pop(run, None)
        if not runs:
            del self._runs[origin]

    def _wake_submitters(self, watermarks: Mapping[str, int]) -> None:
        for origin in list(self._waiters):
            if origin != _INDEX:
                self._wake(origin, watermarks.get(origin, 0))

    def _wake(self, key: str, reached: int) -> None:
        waiters = self._waiters.get(key)
        while waiters and waiters[0][0] <= reached:
            number, _ticket, first, future = heapq.heappop(waiters)
            if not future.done():
                # Build the reports now: later entries may evict them before the waiter runs.
                future.set_result(self.reports(key, first, number - first + 1))
        if waiters is not None and not waiters:
            del self._waiters[key]

    async def _wait(self, key: str, number: int, first: int, timeout_s: float) -> list[Report] | None:
        """Wait until `key` (an origin or `_INDEX`) reaches `number`, and return the reports from `first` to `number`.

        Returns None after `timeout_s`. A waiter that times out or is cancelled is removed, in O(waiters).
        """
        loop = asyncio.get_running_loop()
        future: asyncio.Future[list[Report] | None] = loop.create_future()
        self._tickets += 1
        waiter = (number, self._tickets, first, future)
        heapq.heappush(self._waiters.setdefault(key, []), waiter)
        timer = loop.call_later(timeout_s, _give_up, future)
        reports = None
        try:
            reports = await future
        finally:
            timer.cancel()
            if reports is None and waiter in (waiters := self._waiters.get(key, [])):
                waiters.remove(waiter)
                heapq.heapify(waiters)
                if not waiters:
                    del self._waiters[key]
        return reports

    # Looking up reports, and waiting for a report or a log index.

    def held_results(self) -> list[EntryResult]:
        """The entry results that still have a kept run, in any order. Each appears once per kept run."""
        return [result for runs in self._runs.values() for result, _ in runs]

    def _reports_of(self, result: EntryResult, run: ExecutedRun, first: i64, end: i64) -> list[Report]:
        """The reports of the run's executions at the positions in `range(first, end)`."""
        if run.skips is not None:
            return [self._judged(result, run, at) for at in range(first, end)]
        if result.event_count > self.most_events:
            return [self._bounded(run, result.execution(run, at)) for at in range(first, end)]
        return [Report(run.origin, run.first_sequence + at, result.execution(run, at)) for at in range(first, end)]

    def _judged(self, result: EntryResult, run: ExecutedRun, position: i64) -> Report:
        """Return the report of a command that may have been skipped.

        A duplicate gets the report of its first copy, if that report is still kept.
        """
        report = self._bounded(run, result.execution(run, position))
        if run.skips is None or position not in run.skips:
            return report
        reason, about = run.skips[position]
        if reason == PASSED and (first := self._first_copies.find(about)) is not None:
            report = self._judged(first[0], first[1], first[2])
            report.origin, report.sequence = run.origin, run.first_sequence + position
        else:
            report.skipped = reason
            report.refusal = decode_refusal(about) if reason == REFUSED_AT_ADMISSION else None
        return report

    def _bounded(self, run: ExecutedRun, execution: Execution) -> Report:
        """Return an execution's report, cut to about `most_events` events. No interface ever gets a longer report."""
        if execution.event_count <= self.most_events:
            return Report(run.origin, execution.sequence, execution)
        of_run = self._long.setdefault(run, {})
        if execution.sequence not in of_run:
            of_run[execution.sequence] = LongReport(execution, self.most_events)
        return of_run[execution.sequence].report(execution)

    def reports(self, origin: str, first_sequence: int, count: int) -> list[Report]:
        """Return the reports of `count` consecutive submissions. A pending or evicted one has no execution.

        O(count + later runs of the origin). It searches from the newest run, since most callers want the latest.
        """
        reports: list[Report | None] = [None] * count
        for result, run in reversed(self._runs.get(origin, ())):
            # Declare these as `int`, not as mypyc's 64-bit `i64`. In compiled code, a sum with an `i64` may overflow.
            sequence: int = run.first_sequence
            size: int = run.count
            place = sequence - first_sequence  # The position of the run's first execution in `reports`.
            if place + size <= 0:
                break
            if place < count:
                held = self._reports_of(result, run, max(0, -place), min(size, count - place))
                reports[max(0, place) : place + size] = held
        return [report or Report(origin, first_sequence + at, None) for at, report in enumerate(reports)]

    def listen(
        self, origin: str, first_sequence: int, count: int, listener: Callable[[Sequence[Report]], None]
    ) -> None:
        """Call `listener` with the reports of `count` pending submissions, in groups as entries execute them.

        An origin's listeners must be added in the order of their sequences. A report has no execution if a snapshot
        covered it. The listener must not raise. Most orders take this path, which needs no task, future or timer.
        """
        if origin not in self._listeners:
            self._listeners[origin] = OrderedDict()
        self._listeners[origin][first_sequence] = _Listener(first_sequence, first_sequence + count, listener)

    def stop_listening(self, origin: str, first_sequence: int) -> None:
        """Undo the `listen` that began with this sequence."""
        listeners = self._listeners.get(origin)
        if listeners is not None and listeners.pop(first_sequence, None) is not None and not listeners:
            del self._listeners[origin]

    async def wait_for_reports(
        self, origin: str, first_sequence: int, count: int, *, watermark: Callable[[], int], wait_s: float
    ) -> list[Report]:
        """Wait up to `wait_s` for consecutive submissions to be executed, and return their reports, pending or not.

        `watermark` returns the last executed sequence of `origin`. Raises NotHeldError if a submission was executed too
        long ago, or was covered by a snapshot.
        """
        last_sequence = first_sequence + count - 1
        if last_sequence > watermark() and wait_s > 0:
            in_time = await self._wait(origin, last_sequence, first_sequence, wait_s)
            if in_time is not None:
                return self._all_held(in_time)
        reports = self.reports(origin, first_sequence, count)
        executed = self._all_held(reports[: max(0, watermark() - first_sequence + 1)])
        return executed + reports[len(executed) :]

    def _all_held(self, reports: list[Report]) -> list[Report]:
        for report in reports:
            if report.execution is None:
                raise NotHeldError.of_report(report.origin, report.sequence)
        return reports

    async def wait_for_sequence(self, origin: str, sequence: int, timeout_s: float) -> bool:
        """Waits for a submission that is not executed yet. Returns whether it was executed in time."""
        return await self._wait(origin, sequence, sequence + 1, timeout_s) is not None

    async def wait_for_index(self, index: int, *, applied_index: int, timeout_s: float) -> None:
        """Returns when the log is applied up to `index`. Raises NotReadyError after `timeout_s`."""
        if index <= applied_index:
            return
        if await self._wait(_INDEX, index, index + 1, timeout_s) is None:
            raise NotReadyError(
                f"log index {index} was not applied on this node within {timeout_s:g} s; the node is at "
                f"{applied_index}. Ask again, or ask another node"
            )
