"""Parses the times in price files: Unix times in any unit, dates, and the serial dates of spreadsheets.

A time without a zone is in UTC.
"""

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from datetime import UTC, datetime, timedelta, timezone, tzinfo
from math import isfinite
from typing import Any, Final
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from anyascii import anyascii

from raftbook.extras.files.prices.batches import shown, text_of
from raftbook.extras.files.prices.day_or_month import full_year, has_day_first, has_year_first
from raftbook.formats.json.typed.typed_numbers import read_number, split_units

_EARLIEST_S: Final = 3e8
"""The earliest accepted Unix time, in 1979. It keeps the date 202105191200 from being read as milliseconds (1976)."""
_LATEST_S: Final = 1e10
_UNITS: Final = (1, 1e3, 1e6, 1e9)
_DIGITS_OF_SECONDS: Final = 10
_SERIALS: Final = (10_000, 80_000)
"""The accepted range of spreadsheet dates, which count days since 1899: from 1927 to 2119."""
_SERIAL_OF_1970: Final = 25_569
_DAY_S: Final = 86_400
_MONTH_NAMES: Final = (
    "jan|ene|gen feb|fev mar|mrz apr|avr|abr may|mai|mag|mei jun|juin|giu jul|juil|lug aug|aou|ago sep|set "
    "oct|okt|ott|out nov dec|dez|dic"
)
"""The prefixes of month names in English and in the languages of western Europe."""
_MONTHS: Final = [re.compile(names) for names in _MONTH_NAMES.split()]
_EXPONENT: Final = re.compile(r"([0-9](?:[.,][0-9]+)?)[eE]\+?[0-9]+")
_NUMBER: Final = re.compile(r"[0-9]+(\.[0-9]+)?")
_COMPACT: Final = re.compile(r"((?:19|20)[0-9]{6})([0-9]{4}|[0-9]{6})?(?:\.0)?")
_YEAR: Final = r"(?P<year>[0-9]{4}|[0-9]{2})"
_MONTH: Final = r"(?P<month>[^\W\d_]{3,})\.?"
_ORDINAL: Final = r"(?:st|nd|rd|th)?"
_WEEKDAY: Final = r"(?:[a-z]+\.?,? )?"
_CLOCK: Final = (
    r"(?:(?:,? +(?:at |- )?|[T_-])(?P<hour>[0-9]{1,2})"
    r"(?:(?P<colon>[:.h-])(?P<minute>[0-9]{2})(?:(?P=colon)(?P<second>[0-9]{2}(?:[.,:][0-9]+)?))?|-?(?= ?[AP]M))"
    r"\s*(?:(?P<half>[AP])\.? ?M\.?)?)?"
)
_ZONE: Final = (
    r"(?:(?<=[0-9M.])\s*(?:(?:Z|UTC|GMT)?\s*(?P<offset>[+-][0-9]{1,2}(?::?[0-9]{2})?)(?: [A-Z]{3,5}| \(.*\)|\[.*\])?"
    r"|(?P<zone>[A-Z]+/[\w/+-]+|(?-i:Z|UTC|[A-Z]{1,4}T|MSK))))?"
)
_DATES: Final = [
    re.compile(date + _CLOCK + f"(?(hour){_ZONE}|(?: UTC|Z)?)", re.IGNORECASE)
    for date in (
        r"(?P<one>[0-9]{1,2})(?P<mark>[/-]|\. ?)(?P<other>[0-9]{1,2})(?:[/-]|\. ?)" + _YEAR,
        r"(?P<year>[0-9]{4})[-/.年년] ?(?P<month>[0-9]{1,2})[-/.月월] ?(?P<day>[0-9]{1,2})[.日일]?",
        r"(?P<year>[0-9]{4})(?P<month>[0-9]{2})(?P<day>[0-9]{2})",
        rf"{_WEEKDAY}(?P<day>[0-9]{{1,2}}){_ORDINAL}\.?(?:[ /-]| de )?{_MONTH}(?:[ /-]|, | de )?{_YEAR}",
        rf"{_WEEKDAY}{_MONTH}[ /-](?P<day>[0-9]{{1,2}}){_ORDINAL}(?:,? |[,/-]){_YEAR}",
        rf"(?P<year>[0-9]{{4}})[ /-]{_MONTH}[ /-](?P<day>[0-9]{{1,2}})",
        rf"{_MONTH}[ -](?P<year>[0-9]{{4}})",
        r"(?P<year>(?:19|20)[0-9]{2})[/M-](?P<month>[0-9]{2})",
        r"(?P<month>[0-9]{1,2})/(?P<year>(?:19|20)[0-9]{2})",
    )
]
_EITHER_ORDER: Final = _DATES[0]
_REWRITES: Final = [
    (re.compile(form), usual)
    for form, usual in (
        (r"^/Date\(([0-9]+)([+-][0-9]{4})?\)/$", r"\1"),  # .NET
        (r"^([0-9]{8})T$", r"\1"),
        (r"^(\w{3} \w{3}) +([0-9]{1,2}) ([0-9:]{8}(?: [A-Z]+| [+-][0-9]{4})?) ([0-9]{4})$", r"\1 \2 \4 \3"),  # ctime
        (r"^([0-9]{8})[ T]([0-9]{2})([0-9]{2})([0-9]{2})[ .]?([0-9]{3,9})(Z?)$", r"\1 \2:\3:\4.\5\6"),  # HistData
        (r"^([0-9]{8})[ T_-]([0-9]{2})([0-9]{2})([0-9]{2})(Z|[+-][0-9]{4})?$", r"\1 \2:\3:\4\5"),
    )
]
_SIX_DIGITS: Final = re.compile(r"^([0-9]{2})([0-9]{2})([0-9]{2})(?= [0-9]|$)")
_SHORT_CLOCK: Final = re.compile(r"(.{5,}) ([0-9]{3,4})")
"""Matches a date followed by a time of day such as 0930, after joining two separate columns."""
_ZONES: Final = {
    name: timezone(timedelta(hours=hours))
    for hours, names in {
        -8: "PST",
        -7: "PDT MST",
        -6: "MDT CST",
        -5: "CDT EST",
        -4: "EDT",
        0: "Z UT UTC GMT WET",
        1: "BST CET WEST",
        2: "CEST EET",
        3: "EEST MSK",
        8: "HKT SGT",
        9: "JST KST",
        10: "AEST",
        11: "AEDT",
    }.items()
    for name in names.split()
}
"""Maps a zone abbreviation to a fixed offset. Only time differences matter, so ambiguous ones (CST) are harmless."""
_PLACES: Final = {"ET": "America/New_York", "CT": "America/Chicago", "PT": "America/Los_Angeles"}
_DOUBTS: Final = {
    r"[0-9]{1,2}:[0-9]{2}[.,][0-9]": "has only minutes and seconds, since a spreadsheet has cut it; use the file as it "
    "was downloaded",
    r"[0-9]{1,2}:[0-9]{2}(:[0-9.]+)?( ?[AP]M)?": "has no date; add a column date, or name it with --column date=NAME",
    r"[^\W\d_]{3,}[ -][0-9]{1,2}|[0-9]{1,2}[ -][^\W\d_]{3,}": "lacks the day or the year; write dates as 2021-05-19",
}
_MIDNIGHT: Final = re.compile(r"[ T](0?0:00(:00)?|12:00(:00)? AM)$")
_DAY_ZERO: Final = re.compile(r"^1899-12-3[01] ")
"""Matches the dummy date that some workbooks put before a time of day."""
_TIME_OF_DAY: Final = re.compile(r"[0-9]{1,2}:[0-9]{2}.*")
_PART_OF_DAY: Final = re.compile(r"0(?:[.,][0-9]+)?|[0-9][.,][0-9]+[eE]-[0-9]+")
EXPECTED_TIME: Final = "expected one such as 2021-05-19 13:00:00, or seconds, milliseconds or microseconds since 1970"
ROUNDED: Final = "a spreadsheet has rounded it; use the file as it was downloaded"


def looks_like_time(text: str) -> bool:
    """Whether the text looks like a time. True also for times that `TimeReader` refuses with a reason."""
    number = _bare_number(text)
    if _EXPONENT.fullmatch(text) or _NUMBER.fullmatch(number):
        return bool(_unit(float(number)) or _COMPACT.fullmatch(number))
    text = _rewritten(text)
    return any(date.fullmatch(text) for date in _DATES)


def _rewritten(text: str) -> str:
    """Rewrites an unusual time format as a plain number, or in a format that `_DATES` matches."""
    for form, usual in _REWRITES:
        if form.match(text):
            return form.sub(usual, text)
    return text


def is_time_of_day(text: str) -> bool:
    """Whether the text is a time of day, including what spreadsheets make of one: 93000, 930, or 0.5 for 12:00."""
    return bool(_TIME_OF_DAY.fullmatch(_clock(text)) or re.fullmatch("[0-9]{3,4}", text))


def joined(date: str, time_of_day: str) -> str:
    return f"{_MIDNIGHT.sub('', date)} {_clock(time_of_day)}"


def _clock(text: str) -> str:
    if _PART_OF_DAY.fullmatch(text):
        seconds = round(_seconds_of_days(read_number(text)))
        return f"{seconds // 3600:02}:{seconds // 60 % 60:02}:{seconds % 60:02}"
    if re.fullmatch("[0-9]{5,6}", text):
        return f"{text[:-4]:0>2}:{text[-4:-2]}:{text[-2:]}"
    return _DAY_ZERO.sub("", text)


def _bare_number(text: str, mark: str = "") -> str:
    return "" if split_units(text)[0] else read_number(text, mark=mark)


def serial_number(text: str) -> str:
    """Returns the number if it can be a spreadsheet's serial date, else "". Tries both decimal marks."""
    numbers = (_bare_number(text, mark) for mark in ".,")
    return next((one for one in numbers if _NUMBER.fullmatch(one) and _SERIALS[0] <= float(one) < _SERIALS[1]), "")


def _seconds_of_days(number: str) -> float:
    """Converts days to seconds. Rounds to a whole minute or second if the file's precision allows it."""
    seconds = float(number) * _DAY_S
    error_s = max(_DAY_S / 10 ** len(number.partition(".")[2]), 1e-3)
    return next((near for step in (60, 1) if abs((near := round(seconds / step) * step) - seconds) <= error_s), seconds)


def _unit(number: float) -> float:
    """Returns the timestamp's units per second, or 0 if it is not a time."""
    return next((unit for unit in _UNITS if _EARLIEST_S <= number / unit < _LATEST_S), 0)


def plain_times(cells: Sequence[Any]) -> list[float] | None:
    """The fast path: returns seconds since 1970 if all cells are Unix times in the same unit, else None."""
    try:
        numbers = list(map(float, cells))
        if str in set(map(type, cells)) and "e" in "".join(cells).lower():
            return None
    except ValueError, TypeError, OverflowError:
        return None
    unit = _unit(min(numbers))
    if not (unit and unit == _unit(max(numbers)) and isfinite(sum(numbers))):
        return None
    return [number / unit for number in numbers]


class TimeReader:
    def __init__(self, all_cells: Callable[[], Iterable[Any]], *, takes_serials: bool) -> None:
        """`all_cells` rereads the whole time column. It is called only to resolve ambiguities such as 01/02/2024.

        Without `takes_serials`, 45292 is refused: it could be a spreadsheet's date or the seconds since midnight.
        """
        self.has_serials = False
        self._all_cells = all_cells
        self._takes_serials = takes_serials
        self._is_day_first: bool | None = None
        self._is_year_first: bool | None = None
        self._has_seconds: bool | None = None
        self._zone: tzinfo = UTC
        """The last named time zone seen in the file, such as US/Eastern."""

    def repeated_hour(self, seconds: float) -> str:
        """Returns an explanation if this local time occurs twice when daylight saving ends, else ""."""
        first = datetime.fromtimestamp(seconds, self._zone)
        second = first.replace(fold=1)
        if first.utcoffset() == second.utcoffset():
            return ""
        return (
            f"is in the hour that {self._zone} repeats when its clocks go back; in that hour, replace the zone with "
            f"{first:%z} for the first pass and {second:%z} for the second, or export the times in UTC"
        )

    def seconds(self, cell: object) -> float:
        """Returns seconds since 1970. Raises ValueError with a text for the user."""
        text = text_of(cell)
        if text[4:5] == "-" and text[13:14] not in ("-", "."):  # Python would take 09-15-00 for an hour and a zone.
            with suppress(ValueError):
                return _seconds(datetime.fromisoformat(text))
        text = _rewritten(text)
        if exponent := _EXPONENT.fullmatch(text):
            if isinstance(cell, str) and len(exponent[1]) <= _DIGITS_OF_SECONDS:
                raise ValueError(f"the time is {shown(cell)}, so {ROUNDED}")
            number = f"{float(text.replace(',', '.')):f}"
        else:
            number = _bare_number(text)
        if _NUMBER.fullmatch(number) and (unit := _unit(float(number))):
            return float(number) / unit
        if compact := _COMPACT.fullmatch(text.replace(" ", "")):
            with suppress(ValueError):
                return _seconds(datetime.fromisoformat(f"{compact[1]}T{compact[2] or '00'}"))
        if (seconds := self._of_date(self._with_marks(text))) is not None:
            return seconds
        if (short := _SHORT_CLOCK.fullmatch(text)) and (
            looks_like_time(self._with_marks(short[1])) or serial_number(short[1])
        ):
            return self.seconds(f"{short[1]} {self._short_clock(short[2])}")
        day, _, clock = text.partition(" ") if ":" in text else (text, "", "")
        if self._takes_serials and (serial := serial_number(day)):
            self.has_serials = True
            of_day = self.seconds(f"1970-01-01 {clock}") if clock else 0
            return _seconds_of_days(serial) - _SERIAL_OF_1970 * _DAY_S + of_day
        if doubt := next((doubt for form, doubt in _DOUBTS.items() if re.fullmatch(form, text)), None):
            raise ValueError(f"the time {shown(cell)} {doubt}")
        raise ValueError(f"the time is {shown(cell)}; {EXPECTED_TIME}")

    def _with_marks(self, text: str) -> str:
        """Turns 240312 into 24/03/12, if this column's numbers can be dates."""
        return _SIX_DIGITS.sub(r"\1/\2/\3", text) if self._takes_serials else text

    def _of_date(self, text: str) -> float | None:
        """Parses a date into seconds since 1970. Returns None if the text is not a date."""
        match = next(filter(None, (date.fullmatch(text) for date in _DATES)), None)
        if match is None:
            return None
        parts = match.groupdict()
        if "one" in parts:
            one, other, last = parts["one"], parts["other"], parts["year"]
            if len(one) == len(last) and self._has_year_first(text):
                parts |= {"year": one, "month": other, "day": last}
            else:
                is_day_first = int(one) == int(other) or self._has_day_first(text)
                parts["day"], parts["month"] = (one, other) if is_day_first else (other, one)
        if isinstance(zone := _zone(parts["zone"]), ZoneInfo):
            self._zone = zone
        with suppress(ValueError, OverflowError):
            return _seconds_of_parts(parts, zone)
        return None

    def _short_clock(self, digits: str) -> str:
        """Reads 930 as 09:30, or as 00:09:30 if the column also has 93000."""
        if self._has_seconds is None:
            self._has_seconds = any(re.search(r" (?!00:00:00)[0-9]{2}:", text_of(cell)) for cell in self._all_cells())
        return f"{'00:' * self._has_seconds}{digits[:-2]:0>2}:{digits[-2:]}"

    def _matches(self) -> Iterator[re.Match[str]]:
        """Yields a match for each date in the column whose order is ambiguous, such as 01/02/2024."""
        texts = (self._with_marks(text_of(cell)) for cell in self._all_cells())
        dates = (_EITHER_ORDER.fullmatch(text) or _EITHER_ORDER.fullmatch(text.partition(" ")[0]) for text in texts)
        return filter(None, dates)

    def _has_year_first(self, text: str) -> bool:
        if self._is_year_first is None:
            # The year can be first only if the first and last numbers are equally long. Else month 0 rules it out.
            self._is_year_first = has_year_first(
                (int(one["one"]), int(one["other"]) * (len(one["one"]) == len(one["year"])), int(one["year"]))
                for one in self._matches()
            )
        if self._is_year_first is None:
            raise ValueError(
                f"{text!r} can begin or end with the year, and no other date tells which; write dates as 2021-05-19"
            )
        return self._is_year_first

    def _has_day_first(self, text: str) -> bool:
        if self._is_day_first is None:
            self._is_day_first = has_day_first(self._dates())
        if self._is_day_first is None:
            raise ValueError(
                f"{text!r} can begin with the day or with the month, and no other date tells which; write dates as "
                "2021-05-19"
            )
        return self._is_day_first

    def _dates(self) -> Iterator[tuple[int, int, int]]:
        """Yields (year, first number, second number) per date. If all dates use dots, adds 31.1.1970 to mean day first.

        Some dots are not enough: a German spreadsheet turns the US date 04/05/2024 into 04.05.2024, but not 04/13/2024.
        """
        is_dotted = True
        for match in self._matches():
            is_dotted &= "." in match["mark"]
            yield _year(match["year"]), int(match["one"]), int(match["other"])
        if is_dotted:
            yield 1970, 31, 1


def _year(digits: str) -> int:
    return int(digits) if len(digits) > 2 else full_year(int(digits))


def _month(text: str) -> int:
    if text.isdigit():
        return int(text)
    name = anyascii(text).lower()
    return next((number for number, names in enumerate(_MONTHS, 1) if names.match(name)), 0)


def _zone(name: str | None) -> tzinfo:
    if name is None or name in _ZONES:
        return _ZONES[name or "UTC"]
    try:
        return ZoneInfo(_PLACES.get(name, name))
    except ZoneInfoNotFoundError, ValueError, OSError:
        raise ValueError(
            f"the time zone {name!r} is unknown, or has several meanings; write an offset such as +05:30"
        ) from None


def _seconds(time: datetime, zone: tzinfo = UTC) -> float:
    return (time if time.tzinfo else time.replace(tzinfo=zone)).timestamp()


def _seconds_of_parts(parts: dict[str, Any], zone: tzinfo) -> float:
    year, month, hour = _year(parts["year"]), _month(parts["month"]), int(parts["hour"] or 0)
    if parts["half"]:
        hour = hour % 12 + (12 if parts["half"].upper() == "P" else 0)
    rest = f"{parts['minute'] or '00'}:{(parts['second'] or '00').replace(':', '.')}"
    days = int(f"{hour}:{rest}" == "24:00:00")  # The end of a day.
    offset = re.sub(r"^([+-])(?=[0-9](:?[0-9]{2})?$)", r"\g<1>0", parts["offset"] or "")
    day = f"{year:04}-{month:02}-{int(parts.get('day', 1)):02}"
    return _seconds(datetime.fromisoformat(f"{day}T{0 if days else hour:02}:{rest}{offset}") + timedelta(days), zone)
