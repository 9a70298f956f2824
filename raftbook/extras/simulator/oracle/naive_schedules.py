"""The reference engine's trading schedules. Each instrument's next scheduled step is recomputed every time."""

from enum import IntEnum, auto
from itertools import pairwise

from raftbook.extras.simulator.oracle import naive_calendar as calendar
from raftbook.extras.simulator.oracle.naive_matching import change_status, has_work, run_queue, set_status, uncross
from raftbook.extras.simulator.oracle.naive_records import LARGEST, NaiveBook, NaiveRecords, refuse_unless
from raftbook.vocabulary.commands import SetSchedule
from raftbook.vocabulary.events import ScheduleEvent
from raftbook.vocabulary.records import Schedule
from raftbook.vocabulary.types import EventKind, Reason, TradingStatus


class StepKind(IntEnum):
    """The kinds of scheduled steps. Steps that are due at the same time run in this order."""

    PHASE = auto()
    BATCH = auto()
    END_OF_VOLATILITY_AUCTION = auto()
    END_TIME = auto()


def set_schedule(records: NaiveRecords, book: NaiveBook, command: SetSchedule) -> None:
    schedule = Schedule(*(getattr(command, name) for name in Schedule._fields))
    phases, offsets = schedule.phases or (), schedule.offsets or ()
    is_over = schedule.end_time is not None and schedule.end_time <= records.time
    seconds = calendar.seconds_of(phases)
    for holds in (
        all(one < other for one, other in pairwise(seconds)),
        all(second < calendar.DAY + (seconds[0] if records.feature_level >= 5 else 0) for second in seconds),
        all(one.from_s < other.from_s for one, other in pairwise(offsets)),
        all(phase.status not in (TradingStatus.HALTED, TradingStatus.ENDED) for phase in phases),
        all(phase.every_s is None or phase.status is TradingStatus.AUCTION for phase in phases),
        records.is_first_run or not is_over,
        schedule.time_zone is not None if offsets else schedule.time_zone in (None, "UTC"),
    ):
        refuse_unless(holds, Reason.INVALID_SCHEDULE)
    book.schedule = schedule
    records.tell_of(command.symbol, ScheduleEvent, EventKind.SCHEDULE_CHANGED, schedule)
    if is_over:
        take_step(records, book, StepKind.END_TIME)
        return
    if phases:
        book.is_halted_in_volatility = False
        book.phase = calendar.current_phase(schedule, records.time)
        if calendar.phase_at(schedule, book.phase).status is not book.status:
            _begin_phase(records, book)
            run_queue(records, book)
    if (end := _end_of_volatility_auction(book)) is not None and end <= records.time:
        take_step(records, book, StepKind.END_OF_VOLATILITY_AUCTION)


def next_step(records: NaiveRecords) -> tuple[int, StepKind, NaiveBook] | None:
    """Returns the earliest step of all instruments, as (time, kind, book)."""
    steps = [(time, step, book) for book in records.books.values() for time, step in sorted(_steps_of(book))]
    return min((step for step in steps if step[0] <= LARGEST), key=lambda step: step[0], default=None)


def times_of_steps(records: NaiveRecords) -> list[int]:
    """Returns the times of the steps that need a log entry. A phase that begins during a halt needs none."""
    return [
        time
        for book in records.books.values()
        for time, step in _steps_of(book)
        if time <= LARGEST and (step is not StepKind.PHASE or book.status is not TradingStatus.HALTED)
    ]


def _steps_of(book: NaiveBook) -> list[tuple[int, StepKind]]:
    """Returns the instrument's next step of each kind, with its time."""
    schedule = book.schedule
    if book.status is TradingStatus.ENDED:
        return []
    times = {StepKind.END_OF_VOLATILITY_AUCTION: _end_of_volatility_auction(book), StepKind.END_TIME: schedule.end_time}
    if schedule.phases is not None:
        times[StepKind.PHASE] = calendar.reached_at(schedule, calendar.phase_after(schedule, book.phase))
        every_s = calendar.phase_at(schedule, book.phase).every_s
        if every_s is not None and book.status is TradingStatus.AUCTION and (book.had_work or has_work(book)):
            times[StepKind.BATCH] = calendar.batch_after(schedule, every_s, book.stepped_until)
    return [(time, step) for step, time in times.items() if time is not None]


def _end_of_volatility_auction(book: NaiveBook) -> int | None:
    duration_s = book.schedule.volatility_auction_s
    if book.volatile_since is None or duration_s is None:
        return None
    return book.volatile_since + duration_s * calendar.SECOND


def take_step(records: NaiveRecords, book: NaiveBook, step: StepKind) -> None:
    """Runs one scheduled step. `records.time` must already be set to the step's time."""
    book.stepped_until = records.time
    match step:
        case StepKind.PHASE:
            book.phase = calendar.phase_after(book.schedule, book.phase)
            _begin_phase(records, book)
        case StepKind.BATCH if has_work(book):
            uncross(records, book)
        case StepKind.END_OF_VOLATILITY_AUCTION:
            set_status(records, book, TradingStatus.TRADING, Reason.SCHEDULE)
        case StepKind.END_TIME:
            if book.status is TradingStatus.AUCTION:
                uncross(records, book)
            set_status(records, book, TradingStatus.ENDED, Reason.SCHEDULE)
    run_queue(records, book)
    note_work(book)


def note_work(book: NaiveBook) -> None:
    """Records whether an uncross would do anything now. If so, the next batch auction runs even if orders expire."""
    book.had_work = book.status is TradingStatus.AUCTION and has_work(book)


def _begin_phase(records: NaiveRecords, book: NaiveBook) -> None:
    status = calendar.phase_at(book.schedule, book.phase).status
    if book.status is TradingStatus.AUCTION:
        if book.volatile_since is None or status is not TradingStatus.AUCTION:
            uncross(records, book)
        change_status(records, book, status, Reason.SCHEDULE)
    elif book.status not in (TradingStatus.HALTED, status):
        set_status(records, book, status, Reason.SCHEDULE)
