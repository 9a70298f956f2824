"""The reference engine's calendar. A "local second" counts from 1970-01-01 00:00 in the schedule's time zone."""

from collections.abc import Sequence
from typing import Final

from raftbook.extras.simulator.oracle.naive_records import LARGEST
from raftbook.vocabulary.fields import Offset, Phase
from raftbook.vocabulary.records import Schedule
from raftbook.vocabulary.types import TradingStatus

SECOND: Final = 10**9
DAY: Final = 24 * 60 * 60
_THURSDAY: Final = 4
"""The weekday of 1 January 1970."""


def _periods(schedule: Schedule) -> list[tuple[int, int, int]]:
    """Returns the periods with a constant UTC offset, each as (first UTC second, end UTC second, offset)."""
    offsets = schedule.offsets or (Offset(0, 0),)
    changes = [offset.from_s for offset in offsets[1:]]
    return list(zip([-LARGEST, *changes], [*changes, LARGEST], [one.offset_s for one in offsets], strict=True))


def reached_at(schedule: Schedule, local_second: int) -> int:
    """Returns the first log time (ns) at which the schedule's local clock shows `local_second` or later."""
    periods = [(begin, end, offset) for begin, end, offset in _periods(schedule) if local_second - offset < end]
    return min(max(begin, local_second - offset) for begin, _, offset in periods) * SECOND


def _begin_of(schedule: Schedule, day: int) -> int:
    """The local second at which this trading day begins."""
    times = [phase.at for phase in schedule.phases or ()]
    return day * DAY + (0 if times == sorted(times) else times[0])


def _today(schedule: Schedule, time: int) -> int:
    """Returns the number of the latest trading day that has begun by `time`, counted from 1 January 1970."""
    in_utc = time // SECOND // DAY
    return max(day for day in range(in_utc - 2, in_utc + 2) if reached_at(schedule, _begin_of(schedule, day)) <= time)


def _day_of(schedule: Schedule, local_second: int) -> int:
    return (local_second - _begin_of(schedule, 0)) // DAY


def seconds_of(phases: Sequence[Phase]) -> list[int]:
    """Returns each phase's start, in seconds since the midnight before the first phase."""
    seconds: list[int] = []
    for phase in phases:
        second = phase.at
        while seconds and second < seconds[-1]:
            second += DAY
        seconds.append(second)
    return seconds


def _phases_of(schedule: Schedule, day: int) -> dict[int, Phase]:
    """Returns the phases of a day, by the local second at which they begin."""
    weekday = (day + _THURSDAY - 1) % 7 + 1
    is_open = weekday in (schedule.days or (weekday,)) and day not in (schedule.holidays or ())
    phases = schedule.phases or () if is_open else ()
    written = {day * DAY + second: phase for second, phase in zip(seconds_of(phases), phases, strict=True)}
    return {_begin_of(schedule, day): Phase(0, TradingStatus.CLOSED), **written}


def current_phase(schedule: Schedule, time: int) -> int:
    """Returns the start, in local seconds, of the phase that is current at `time`."""
    return max(begin for begin in _phases_of(schedule, _today(schedule, time)) if reached_at(schedule, begin) <= time)


def phase_at(schedule: Schedule, begin: int) -> Phase:
    return _phases_of(schedule, _day_of(schedule, begin))[begin]


def phase_after(schedule: Schedule, begin: int) -> int:
    """Returns the start of the phase after the one that starts at `begin`. Both are local seconds."""
    day = _day_of(schedule, begin)
    return min((other for other in _phases_of(schedule, day) if other > begin), default=_begin_of(schedule, day + 1))


def batch_after(schedule: Schedule, every_s: int, time: int) -> int:
    """The next log time at which the local time of day is a multiple of `every_s`."""
    found = []
    for begin, end, offset in _periods(schedule):
        second = max(begin, time // SECOND + 1)
        of_day = (second + offset) % DAY
        second += min(-of_day % every_s, DAY - of_day)
        if second < end:
            found.append(second)
    return min(found) * SECOND


def end_of_day(schedule: Schedule, time: int) -> int:
    """Returns the expiry time of a `day` order entered at `time`."""
    if schedule.phases is None:
        schedule = Schedule()
    today = _today(schedule, time)
    begin, last = max(_phases_of(schedule, today).items())
    closes_later = last.status is TradingStatus.CLOSED and reached_at(schedule, begin) > time
    return min(reached_at(schedule, begin if closes_later else _begin_of(schedule, today + 1)), LARGEST)
