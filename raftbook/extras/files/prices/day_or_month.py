"""Decides from a whole column whether a date such as 01/02/2024 begins with the day, the month or the year."""

from collections.abc import Iterable, Sequence
from datetime import date, timedelta
from itertools import groupby, pairwise
from typing import Final

_MONTHS: Final = 12
_FRIDAY: Final = 4
_WEEKEND_STEP_DAYS: Final = 3
_SHORTER: Final = 10
"""The year counts as first only if that makes the file's time span more than this many times shorter."""


def full_year(year: int) -> int:
    return year + (2000 if year < 69 else 1900)


def has_year_first(dates: Iterable[tuple[int, ...]]) -> bool | None:
    """Whether dates such as 24-03-12, given as three numbers, begin with the year. None if it is ambiguous."""
    counts = [(one, sum(1 for _ in rows)) for one, rows in groupby(dates)]
    numbers = [one for one, _ in counts]
    first = _sorted_days(numbers)
    readings = (_sorted_days([(c, b, a) for a, b, c in numbers]), _sorted_days([(c, a, b) for a, b, c in numbers]))
    last = [days for days in readings if days]
    if not first or not last:
        return bool(first)
    if any(_SHORTER * (first[-1] - first[0]) >= days[-1] - days[0] for days in last):
        return False
    # If the year is last, these may be yearly prices. Assume so if each date is then a month's end or 1 January.
    if any(all((day + timedelta(1)).day == 1 or day.day == day.month == 1 for day in days) for days in last):
        return False
    is_intraday = any(count > 2 for _, count in counts)  # Two rows on one date may be just a duplicate.
    is_yearly = not is_intraday and any(
        all(other.year - one.year == 1 for one, other in pairwise(days)) for days in last
    )
    return True if _is_gapless(first, is_intraday=False) and not is_yearly else None


def _sorted_days(dates: Sequence[tuple[int, ...]]) -> list[date]:
    """Returns (year, month, day) triples as sorted dates. Empty if one is invalid, or if they are out of order."""
    try:
        days = [date(full_year(year), month, day) for year, month, day in dates]
    except ValueError:
        return []
    return sorted(days) if sorted(days) in (days, days[::-1]) else []


def has_day_first(dates: Iterable[tuple[int, int, int]]) -> bool | None:
    """Whether the day precedes the month, given (year, first number, second number) per row. None if ambiguous."""
    days, is_intraday = [], False
    for (year, one, other), rows in groupby(dates):
        if max(one, other) > _MONTHS:
            return one > _MONTHS
        if min(year, one, other) > 0:
            days.append((year, one, other))
            is_intraday |= sum(1 for _ in rows) > 2  # Two rows on one date may be just a duplicate.
    if len(days) == 1:
        return True  # With one date, either reading works: only the time between rows matters.
    readings = {
        True: [date(year, other, one) for year, one, other in days],
        False: [date(year, one, other) for year, one, other in days],
    }
    ordered = {key: sorted(one) for key, one in readings.items() if sorted(one) in (one, one[::-1])}
    fitting = [key for key, one in ordered.items() if len(ordered) == 1 or _is_gapless(one, is_intraday=is_intraday)]
    return fitting[0] if len(fitting) == 1 else None


def _is_gapless(days: Sequence[date], *, is_intraday: bool) -> bool:
    """Whether the dates are consecutive trading days, weeks, months, quarters or years."""
    steps = {
        1 if one.weekday() == _FRIDAY and (other - one).days <= _WEEKEND_STEP_DAYS else (other - one).days
        for one, other in pairwise(days)
    }
    if steps == {1} or is_intraday:
        return steps == {1}
    months = {(other.year - one.year) * _MONTHS + other.month - one.month for one, other in pairwise(days)}
    return steps == {7} or (months in ({1}, {3}, {_MONTHS}) and all(day.day == 1 for day in days))
