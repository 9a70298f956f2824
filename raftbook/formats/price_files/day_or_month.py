"""Decides from a whole column whether a date such as 01/02/2024 begins with the day or with the month."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from datetime import date
from itertools import groupby, pairwise
from typing import Final

_MONTHS: Final = 12
_FRIDAY: Final = 4
_WEEKEND_STEP_DAYS: Final = 3


def has_day_first(dates: Iterable[tuple[int, int, int]]) -> bool | None:
    """Takes the year and the two other numbers of each row. Returns None if both readings make sense, or neither."""
    days, is_intraday = [], False
    for (year, one, other), rows in groupby(dates):
        if max(one, other) > _MONTHS:
            return one > _MONTHS
        if min(year, one, other) > 0:
            days.append((year, one, other))
            is_intraday |= sum(1 for _ in rows) > 2  # A row may be there twice.
    if len(days) == 1:
        return True  # Only the time between rows matters.
    readings = {
        True: [date(year, other, one) for year, one, other in days],
        False: [date(year, one, other) for year, one, other in days],
    }
    ordered = {key: sorted(one) for key, one in readings.items() if sorted(one) in (one, one[::-1])}
    fitting = [key for key, one in ordered.items() if len(ordered) == 1 or _is_gapless(one, is_intraday=is_intraday)]
    return fitting[0] if len(fitting) == 1 else None


def _is_gapless(days: Sequence[date], *, is_intraday: bool) -> bool:
    """Whether these are all trading days, weeks or months of their period."""
    steps = {
        1 if one.weekday() == _FRIDAY and (other - one).days <= _WEEKEND_STEP_DAYS else (other - one).days
        for one, other in pairwise(days)
    }
    if steps == {1} or is_intraday:
        return steps == {1}
    months = {(other.year - one.year) * _MONTHS + other.month - one.month for one, other in pairwise(days)}
    return steps == {7} or (months in ({1}, {3}, {_MONTHS}) and all(day.day == 1 for day in days))
