# Compiled with mypyc.
"""Schedules: the status changes and batch auctions that happen at set times.

The next step of an instrument follows from its schedule, its status, its book and the time. It is planned anew after
each step, and at the end of each entry that has touched the instrument. So snapshots do not store it.
"""

from itertools import pairwise
from typing import TYPE_CHECKING, Final

from raftbook.engine.instrument.calendar import Calendar
from raftbook.engine.markets.trading_status import change_status, named_book
from raftbook.engine.state.timetable import BATCH, CALM, END, PHASE, ScheduleStep
from raftbook.engine.trading.auction import has_work, uncross
from raftbook.engine.trading.triggers import run_due_orders
from raftbook.vocabulary.codes import AUCTION, ENDED, HALTED, NONE, SCHEDULE_CHANGED, TRADING
from raftbook.vocabulary.commands import SetSchedule
from raftbook.vocabulary.fields import PHASE_STATUS
from raftbook.vocabulary.records import NO_SCHEDULE, Schedule
from raftbook.vocabulary.types import DAY_NS, DAY_S, MAX_INTEGER, OVERNIGHT_LEVEL, SECOND_NS, Reason, TradingStatus

if TYPE_CHECKING:
    from collections.abc import Iterator

    from raftbook.engine.book.order_book import OrderBook
    from raftbook.engine.state.state import State

assert SetSchedule._fields[1:-1] == Schedule._fields, "the command has the fields of a schedule"

_NEVER: Final = MAX_INTEGER + 1
_MOST_AHEAD_NS: Final = 500 * DAY_NS
"""How far ahead `coming_steps` looks at holidays. No run of consecutive holidays lasts this long."""
_WEEK_NS: Final = 9 * DAY_NS
"""A week plus a margin. In any time zone, every trading day of the week begins within this period."""


def set_schedule(state: State, command: SetSchedule) -> None:
    book = named_book(state, command.symbol)
    if book is None:
        return
    time: int = state.writer.time
    schedule = Schedule._make([getattr(command, name) for name in Schedule._fields])
    fault = fault_of_schedule(schedule, state.feature_level)
    is_over = schedule.end_time is not None and schedule.end_time <= time
    if fault is None and is_too_late(state, schedule.end_time):
        fault = "end_time has passed; enter a later one, or set the status ended"
    if fault is not None:
        state.refuse(Reason.INVALID_SCHEDULE, fault, book)
        return
    calendar = keep_schedule(state, book, schedule)
    if calendar is not None and calendar.has_phases:
        book.halt = None  # After a halt, resume the status of the new schedule's phase, not the saved one.
    state.writer.book_event(SCHEDULE_CHANGED, book, schedule)
    if is_over:
        _end(state, book)
    elif calendar is not None:
        if calendar.has_phases and book.phase != int(calendar.phase.status):
            _begin_phase(state, book, int(calendar.phase.status))
        if _calm_at(book, calendar) <= time:
            change_status(state, book, TRADING, Reason.SCHEDULE, uncrosses=True)
    plan(state, book)


def is_too_late(state: State, end_time: int | None) -> bool:
    time: int = state.writer.time
    return end_time is not None and end_time <= time and not _is_founding(state)


def _is_founding(state: State) -> bool:
    """Whether the command is among the first submissions of the log.

    These hold the cluster's initial configuration, which may have been delayed while the cluster waited for nodes.
    """
    return not state.watermarks and not state.writer.is_call


def keep_schedule(state: State, book: OrderBook, schedule: Schedule) -> Calendar | None:
    book.calendar = None if schedule == NO_SCHEDULE else Calendar(schedule, state.writer.time)
    state.timetable.is_used = True
    return book.calendar


def fault_of_schedule(schedule: Schedule, feature_level: int) -> str | None:
    phases, offsets = schedule.phases or (), schedule.offsets or ()
    if feature_level < OVERNIGHT_LEVEL and any(former.at >= latter.at for former, latter in pairwise(phases)):
        return "each phase must begin later than the one before; write a night session from 00:00 on"
    if any(former >= latter for former, latter in pairwise([(phase.at - phases[0].at) % DAY_S for phase in phases])):
        return "write the phases in their order, at different times; the last must begin within 24 hours of the first"
    if any(phase.status not in PHASE_STATUS.members for phase in phases):
        return "the status of a phase must be auction, trading or closed"
    if any(phase.every_s is not None and phase.status != TradingStatus.AUCTION for phase in phases):
        return "only a phase with the status auction can have every_s"
    if any(former.from_s >= latter.from_s for former, latter in pairwise(offsets)):
        return "each offset must begin later than the one before"
    if offsets and schedule.time_zone is None:
        return "offsets need the name of their time_zone"
    if not offsets and schedule.time_zone is not None and schedule.time_zone != "UTC":
        return "the time_zone needs its offsets; raftbook.time_zones.with_offsets adds them"
    return None


def run_step(state: State, step: ScheduleStep) -> None:
    """Runs one step of a schedule. The caller has set log time to the step's time."""
    book = state.books[step.symbol]
    calendar = book.calendar
    assert calendar is not None, "only an instrument with a schedule has steps"
    if step.kind == PHASE:
        calendar.go_to(calendar.next_local)
        _begin_phase(state, book, int(calendar.phase.status))
    elif step.kind == CALM:
        change_status(state, book, TRADING, Reason.SCHEDULE, uncrosses=True)
    elif step.kind == END:
        _end(state, book)
    elif has_work(book):  # A batch auction. Check again: orders may have expired since it was planned.
        uncross(book, state.registry, state.writer, state.feature_level)
        run_due_orders(book, state.registry, state.writer)
    plan(state, book)


def _end(state: State, book: OrderBook) -> None:
    change_status(state, book, ENDED, Reason.SCHEDULE, uncrosses=book.phase == AUCTION)


def _begin_phase(state: State, book: OrderBook, status: int) -> None:
    if book.phase == AUCTION:
        joins = status == AUCTION and book.volatile_since != NONE
        change_status(state, book, status, Reason.SCHEDULE, uncrosses=not joins)
    elif book.phase not in (HALTED, status):
        change_status(state, book, status, Reason.SCHEDULE, uncrosses=status == TRADING)


def plan_touched(state: State) -> None:
    """Plans the next step of each instrument that the entry touched. Call this at the end of the entry."""
    time: int = state.writer.time
    for book in state.writer.touched:
        calendar = book.calendar
        if calendar is not None:
            if calendar.has_phases and calendar.next_time <= time:  # Catch up on phases that passed in a halt.
                calendar.go_to(calendar.reached(time))
            plan(state, book)


def plan(state: State, book: OrderBook) -> None:
    state.timetable.set_step(book.symbol, next_step(book, state.writer.time))


def next_step(book: OrderBook, time: int) -> ScheduleStep | None:
    """Returns the next step of the instrument's schedule, or None.

    It skips phases during a halt, and batch auctions that would do nothing, so these need no log entry.
    """
    calendar = book.calendar
    if calendar is None or book.phase == ENDED:
        return None
    batch_at = _batch_at(book, calendar, time) if book.phase == AUCTION and has_work(book) else _NEVER
    times = [_phase_at(book, calendar), batch_at, _calm_at(book, calendar), _end_at(calendar)]
    first = min(times)
    return None if first >= _NEVER else ScheduleStep(first, book.place, _KINDS[times.index(first)], book.symbol)


_KINDS: Final = [PHASE, BATCH, CALM, END]


def _phase_at(book: OrderBook, calendar: Calendar) -> int:
    return calendar.next_time if calendar.has_phases and book.phase != HALTED else _NEVER


def _batch_at(book: OrderBook, calendar: Calendar, time: int) -> int:
    every_s = calendar.phase.every_s
    return _NEVER if every_s is None or book.phase != AUCTION else calendar.batch_after(time, every_s)


def _calm_at(book: OrderBook, calendar: Calendar) -> int:
    """Returns the time at which the book's volatility auction ends."""
    since: int = book.volatile_since
    duration_s = calendar.schedule.volatility_auction_s
    return _NEVER if since == NONE or duration_s is None else since + duration_s * SECOND_NS


def _end_at(calendar: Calendar) -> int:
    end_time = calendar.schedule.end_time
    return _NEVER if end_time is None else end_time


def status_after_halt(book: OrderBook, time: int) -> TradingStatus:
    """Returns the status to resume after a halt.

    This is the status before the halt. But if a scheduled phase has begun since, it is the current phase's status.
    """
    calendar, halt = book.calendar, book.halt
    if (
        calendar is not None
        and calendar.has_phases
        and (halt is None or calendar.start_after(calendar.reached(halt.since)) <= calendar.reached(time))
    ):
        return calendar.phase_at(calendar.reached(time)).status
    if halt is not None:
        return halt.status_before
    # It was halted at an earlier feature level, which did not record the status. Crossed orders imply an auction.
    return TradingStatus.AUCTION if has_work(book) else TradingStatus.TRADING


def coming_steps(book: OrderBook, time: int) -> Iterator[tuple[int, TradingStatus]]:
    """Yields (time, new status) for each coming status change or uncross.

    Of batch auctions, it yields only the next.
    """
    calendar = book.calendar
    if calendar is None or book.phase == ENDED:
        return
    end = _end_at(calendar)
    for at, status in _coming_changes(book, calendar, time):
        if at > min(end, MAX_INTEGER):
            break
        yield at, status
    if end != _NEVER:
        yield end, TradingStatus.ENDED


def _coming_changes(book: OrderBook, calendar: Calendar, time: int) -> Iterator[tuple[int, TradingStatus]]:
    status = book.status
    phase_at, batch_at, calm_at = _phase_at(book, calendar), _batch_at(book, calendar, time), _calm_at(book, calendar)
    if batch_at < phase_at and batch_at <= calm_at:
        yield batch_at, status
    if calm_at < phase_at:
        status = TradingStatus.TRADING
        yield calm_at, status
    # Stop after a week without a change, once the last holiday is past: all later weeks are the same.
    last_holiday: int = max(calendar.schedule.holidays or (0,)) * DAY_NS
    last_holiday = min(last_holiday, time + _MOST_AHEAD_NS)
    local, changed_at = calendar.next_local, time
    while phase_at < _NEVER and phase_at <= max(changed_at, last_holiday) + _WEEK_NS:
        following = calendar.phase_at(local).status
        if following != status or status == TradingStatus.AUCTION:
            status, changed_at = following, phase_at
            yield phase_at, status
        local = calendar.start_after(local)
        phase_at = calendar.moment(local)
