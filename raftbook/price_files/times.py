"""Times as files of prices write them: numbers since 1970 in any unit, and dates. Without a zone, a time is in UTC."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from datetime import UTC, datetime
from math import isfinite
from typing import Any, Final

from raftbook.json_format.typed.typed_numbers import read_number
from raftbook.price_files.batches import shown, text_of

_EARLIEST_S: Final = 3e8
"""In 1979. Below it, 202105191200 could be milliseconds."""
_LATEST_S: Final = 1e10
_UNITS: Final = (1, 1e3, 1e6, 1e9)
_DIGITS_OF_SECONDS: Final = 10
_MONTHS: Final = ["jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"]
_EXPONENT: Final = re.compile(r"([0-9](?:[.,][0-9]+)?)[eE]\+?[0-9]+")
_NUMBER: Final = re.compile(r"[0-9]+(\.[0-9]+)?")
_COMPACT: Final = re.compile(r"((?:19|20)[0-9]{6})([0-9]{4}|[0-9]{6})?(?:\.0)?")
_YEAR: Final = r"(?P<year>[0-9]{4}|[0-9]{2})"
_CLOCK: Final = (
    r"(?:(?:,? +|T)(?P<hour>[0-9]{1,2}):(?P<minute>[0-9]{2})(?::(?P<second>[0-9]{2}(?:[.,][0-9]+)?))?"
    r"\s*(?P<half>[AP]M)?\s*(?:Z|UTC|GMT)?\s*(?P<zone>[+-][0-9]{2}(?::?[0-9]{2})?)?(?: UTC)?)?"
)
_DATES: Final = [
    re.compile(date + _CLOCK, re.IGNORECASE)
    for date in (
        r"(?P<one>[0-9]{1,2})[/-](?P<other>[0-9]{1,2})(?:/|-(?=[0-9]{4}))" + _YEAR,
        r"(?P<year>[0-9]{4})[-/.](?P<month>[0-9]{1,2})[-/.](?P<day>[0-9]{1,2})",
        r"(?P<year>[0-9]{4})(?P<month>[0-9]{2})(?P<day>[0-9]{2})",
        r"(?P<day>[0-9]{1,2})\.(?P<month>[0-9]{1,2})\." + _YEAR,
        r"(?:[a-z]+, )?(?P<day>[0-9]{1,2})[ -](?P<month>[a-z]{3})[a-z]*[ -]" + _YEAR,
        r"(?:[a-z]+, )?(?P<month>[a-z]{3})[a-z]*\.? (?P<day>[0-9]{1,2}),? " + _YEAR,
    )
]
_EITHER_ORDER: Final = _DATES[0]
ROUNDED: Final = "a spreadsheet has rounded it; use the file as it was downloaded"


def looks_like_time(text: str) -> bool:
    """Also true for times that `TimeReader` refuses with a reason."""
    number = read_number(text)
    if _EXPONENT.fullmatch(text) or _NUMBER.fullmatch(number):
        return bool(_unit(float(number.replace(",", "."))) or _COMPACT.fullmatch(number))
    return any(date.fullmatch(text) for date in _DATES)


def _unit(number: float) -> float:
    """How many of its unit make a second; 0 if the number is not a time."""
    return next((unit for unit in _UNITS if _EARLIEST_S <= number / unit < _LATEST_S), 0)


def plain_times(cells: Sequence[Any]) -> list[float] | None:
    """The seconds since 1970, if all cells are plain numbers in one unit. This is the fast way."""
    try:
        numbers = list(map(float, cells))
        if str in set(map(type, cells)) and "e" in "".join(cells).lower():
            return None
    except (ValueError, TypeError, OverflowError):
        return None
    unit = _unit(min(numbers))
    if not (unit and unit == _unit(max(numbers)) and isfinite(sum(numbers))):
        return None
    return [number / unit for number in numbers]


class TimeReader:
    """Reads the times of one file."""

    def __init__(self, all_cells: Callable[[], Iterable[Any]]) -> None:
        """`all_cells` reads the column from its beginning. It is called only for a date such as 01/02/2024."""
        self._all_cells = all_cells
        self._is_day_first: bool | None = None

    def seconds(self, cell: object) -> float:
        """Since 1970. Raises ValueError, whose text is for the user."""
        text = text_of(cell)
        if text[4:5] == "-":
            with suppress(ValueError):
                return _seconds(datetime.fromisoformat(text))
        if exponent := _EXPONENT.fullmatch(text):
            if isinstance(cell, str) and len(exponent[1]) <= _DIGITS_OF_SECONDS:
                raise ValueError(f"the time is {shown(cell)}, so {ROUNDED}")
            number = f"{float(text.replace(',', '.')):f}"
        else:
            number = read_number(text)
        if _NUMBER.fullmatch(number) and (unit := _unit(float(number))):
            return float(number) / unit
        if compact := _COMPACT.fullmatch(text.replace(" ", "")):
            with suppress(ValueError):
                return _seconds(datetime.fromisoformat(f"{compact[1]}T{compact[2] or '00'}"))
        if match := next(filter(None, (date.fullmatch(text) for date in _DATES)), None):
            parts = match.groupdict()
            if "one" in parts:
                one, other = parts["one"], parts["other"]
                is_day_first = int(one) == int(other) or self._has_day_first(text)
                parts["day"], parts["month"] = (one, other) if is_day_first else (other, one)
            with suppress(ValueError):
                return _seconds_of_parts(parts)
        raise ValueError(
            f"the time is {shown(cell)}; expected one such as 2021-05-19 13:00:00, or seconds, milliseconds or "
            "microseconds since 1970"
        )

    def _has_day_first(self, text: str) -> bool:
        if self._is_day_first is None:
            for cell in self._all_cells():
                match = _EITHER_ORDER.fullmatch(text_of(cell))
                if match and max(int(match["one"]), int(match["other"])) > len(_MONTHS):
                    self._is_day_first = int(match["one"]) > len(_MONTHS)
                    break
            else:
                raise ValueError(
                    f"{text!r} can begin with the day or with the month, and no other date tells which; write dates "
                    "as 2021-05-19"
                )
        return self._is_day_first


def _seconds(time: datetime) -> float:
    return (time if time.tzinfo else time.replace(tzinfo=UTC)).timestamp()


def _seconds_of_parts(parts: dict[str, Any]) -> float:
    year, hour = int(parts["year"]), int(parts["hour"] or 0)
    if len(parts["year"]) == 2:
        year += 2000 if year < 69 else 1900  # As in POSIX.
    month = int(parts["month"]) if parts["month"].isdigit() else _MONTHS.index(parts["month"].lower()) + 1
    if parts["half"]:
        hour = hour % 12 + (12 if parts["half"].upper() == "PM" else 0)
    clock = f"{hour:02}:{parts['minute'] or '00'}:{parts['second'] or '00'}{parts['zone'] or ''}"
    return _seconds(datetime.fromisoformat(f"{year:04}-{month:02}-{int(parts['day']):02}T{clock}"))
