"""Recognises rows of a table that record the past: trades, and orders that have ended."""

import re
from collections.abc import Sequence
from contextlib import suppress
from datetime import UTC, date, datetime, timedelta
from functools import lru_cache
from typing import Final

from raftbook.formats.json.typed.iso_times import parse_time

COLUMNS_OF_RECORDS: Final = re.compile(
    r"timestamp|ts|(accepted|ended|created|updated|closed|executed|filled)(at|time)"
    r"|(trade|fill|exec|execution|transact)(date|time)|(avg|average)(fill)?(price|px)|filled|(filled|executed|cum)qty"
)
"""Matches the normalized names of columns that record past events, such as `filled_at` or `avg_price`."""
ENDED: Final = re.compile(
    r"(fully)?(filled|executed)|.*cancell?ed|rejected|expired|closed|done|doneforday|completed?|deleted|replaced"
)
"""Matches the normalized statuses of orders that have ended."""
WAITING: Final = re.compile(r"|open|new|untriggered|working|active|live|pending|accepted|(pre)?submitted|ready")
"""Matches the normalized statuses of open orders, which raise no doubt."""

_YEAR_FIRST: Final = re.compile(r"([0-9]{4})[-/.]?([0-9]{2})[-/.]?([0-9]{2})(?![0-9])")
_YEAR_LAST: Final = re.compile(r"([0-9]{1,2})[-/.]([0-9]{1,2})[-/.]([0-9]{4})(?![0-9])")
_EPOCH_TIME: Final = re.compile(r"(1[0-9]{9})([0-9]{3}){0,3}(\.[0-9]+)?")
_YEAR, _MONTH, _DAY = "(19|20)[0-9]{2}", "(0[1-9]|1[0-2])", "(0[1-9]|[12][0-9]|3[01])"
_COMPACT_TIME: Final = re.compile(rf"({_YEAR}{_MONTH}{_DAY}|{_DAY}{_DAY}{_YEAR})([0-9]{{4,9}})?(\.[0-9]+)?")
_TIME_NAME: Final = re.compile(r"\b(date|time|datum\b|dt\b)|(date|time|stamp|epoch|\b(ts|day)|ed ?at) ?(utc|[mun]?s)?$")
_BETWEEN_WORDS: Final = re.compile(r"[\W_]+|(?<=[a-z])(?=[A-Z])")


def holds_times(name: str, cells: Sequence[str]) -> bool:
    """Whether a column is named like `valueDate`, or most of its cells are times such as 20240304 or 1709542800."""
    count = sum(bool(_EPOCH_TIME.fullmatch(cell) or _COMPACT_TIME.fullmatch(cell)) for cell in cells)
    return bool(_TIME_NAME.search(_BETWEEN_WORDS.sub(" ", name).lower().strip())) or 2 * count > len(cells)


def nanoseconds(text: str) -> int:
    """Parses a Unix time in any unit, or ISO 8601 (UTC by default), into nanoseconds. Returns 0 for other text."""
    if _EPOCH_TIME.fullmatch(text):
        return int(text.replace(".", "").ljust(19, "0")[:19])
    for zone in ("", "Z") if ":" in text else ():
        with suppress(ValueError):
            return parse_time(text + zone)
    return 0


@lru_cache(4096)
def is_old(text: str, today: date, age_days: int = 1) -> bool:
    """Whether the text begins with a date more than `age_days` ago. A date such as 03/04 must be old both ways."""
    days = []
    if match := _EPOCH_TIME.fullmatch(text):
        days.append(datetime.fromtimestamp(int(match[1]), UTC).date())
    elif match := _YEAR_FIRST.match(text) or _YEAR_LAST.match(text):
        one, two, three = map(int, match.groups())
        for year, month, day in (
            [(one, two, three)] if match.re is _YEAR_FIRST else [(three, one, two), (three, two, one)]
        ):
            try:
                days.append(date(year, month, day))
            except ValueError:
                continue
    return bool(days) and max(days) < today - timedelta(days=age_days)  # One day allows for time zones.
