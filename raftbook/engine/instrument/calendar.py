# Compiled with mypyc.
"""Converts a schedule into local time and the phases of each day.

Times are log time in nanoseconds. *Local* times are seconds since 1 January 1970, 00:00 on the clock of the zone. They
follow from the offsets in the schedule alone.

If the phases pass midnight, the calendar shifts local time back, so that the first phase begins at 00:00. Then each
trading day is one day of local time.
"""

from bisect import bisect_left, bisect_right
from typing import TYPE_CHECKING, Final, final

from raftbook.vocabulary.fields import Offset, Phase
from raftbook.vocabulary.types import DAY_S, MAX_INTEGER, SECOND_NS, TradingStatus, Weekday

if TYPE_CHECKING:
    from raftbook.vocabulary.records import Schedule

_NIGHT: Final = Phase(0, TradingStatus.CLOSED)
_CLOSED_DAY: Final = [_NIGHT]
_FIRST_WEEKDAY: Final = 3
"""The weekday of 1 January 1970, a Thursday. Monday is 0."""


@final
class Calendar:
    """Tracks the current phase of a schedule.

    `phase` is the current phase. The next one begins at local time `next_local`, which is log time `next_time`. All
    three are meaningless unless `has_phases` is set.
    """

    __slots__ = (
        "_day_begins_s",
        "_highest",
        "_holidays",
        "_offsets",
        "_phases",
        "_starts",
        "_weekdays",
        "has_phases",
        "next_local",
        "next_time",
        "phase",
        "schedule",
    )

    def __init__(self, schedule: Schedule, time: int) -> None:
        self.schedule = schedule
        written = schedule.phases or ()
        begins_s: int = written[0].at if written and written[-1].at < written[0].at else 0
        self._day_begins_s = begins_s
        offsets = schedule.offsets or (Offset(0, 0),)
        self._offsets: list[int] = [offset.offset_s - begins_s for offset in offsets]
        self._starts: list[int] = [offset.from_s for offset in offsets[1:]]
        """The start of each offset except the first, in seconds."""
        self._highest: list[int] = []
        """For each time in `_starts`, the highest local time that the clock has shown before it."""
        for place, start in enumerate(self._starts):
            last = start - 1 + self._offsets[place]
            self._highest.append(max(last, self._highest[-1]) if self._highest else last)
        self._weekdays: list[int] = [int(day) - 1 for day in schedule.days or tuple(Weekday)]
        self._holidays: dict[int, None] = dict.fromkeys(schedule.holidays or ())
        phases: list[Phase] = [phase._replace(at=(phase.at - begins_s) % DAY_S) for phase in written]
        self.has_phases = len(phases) > 0
        self._phases = phases if phases and phases[0].at == 0 else [_NIGHT, *phases]
        self.phase = _NIGHT
        self.next_local = 0
        self.next_time = 0
        self.go_to(self.reached(time))

    def go_to(self, local: int) -> None:
        self.phase = self.phase_at(local)
        self.next_local = self.start_after(local)
        self.next_time = self.moment(self.next_local)

    def reached(self, time: int) -> int:
        """Returns the highest local time that the clock has shown up to log time `time`.

        So the result stands still while an hour is repeated at the end of daylight saving time.
        """
        second = time // SECOND_NS
        place = bisect_right(self._starts, second)
        local = second + self._offsets[place]
        return max(local, self._highest[place - 1]) if place else local

    def moment(self, local: int) -> int:
        """Returns the first log time at which local time reaches `local`."""
        place = bisect_left(self._highest, local)
        second = local - self._offsets[place]
        return (max(second, self._starts[place - 1]) if place else second) * SECOND_NS

    def phase_at(self, local: int) -> Phase:
        return [phase for phase in self._phases_of(local // DAY_S) if phase.at <= local % DAY_S][-1]

    def start_after(self, local: int) -> int:
        """Returns the local time at which the next phase begins. Every trading day begins with a new phase."""
        day = local // DAY_S
        later: list[int] = [phase.at for phase in self._phases_of(day) if phase.at > local % DAY_S]
        return day * DAY_S + (later[0] if later else DAY_S)

    def end_of_day(self, time: int) -> int:
        """Returns the expiry time of a `day` order that is accepted at `time`."""
        local = self.reached(time)
        day = local // DAY_S
        last = self._phases_of(day)[-1]
        closes_later = last.status == TradingStatus.CLOSED and last.at > local % DAY_S
        end: int = last.at if closes_later else DAY_S
        return min(self.moment(day * DAY_S + end), MAX_INTEGER)

    def batch_after(self, time: int, every_s: int) -> int:
        """The next time at which the local time of day is a multiple of `every_s`."""
        second = time // SECOND_NS + 1
        while True:
            place = bisect_right(self._starts, second)
            of_day = (second + self._offsets[place] + self._day_begins_s) % DAY_S
            batch = second + min(-of_day % every_s, DAY_S - of_day)
            if place == len(self._starts) or batch < self._starts[place]:
                return batch * SECOND_NS
            second = self._starts[place]

    def _phases_of(self, day: int) -> list[Phase]:
        is_open = (day + _FIRST_WEEKDAY) % len(Weekday) in self._weekdays and day not in self._holidays
        return self._phases if is_open else _CLOSED_DAY
