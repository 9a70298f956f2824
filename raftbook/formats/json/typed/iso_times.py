"""Times as ISO 8601 text for people and spreadsheets, exact to the nanosecond in both directions."""

import re
from functools import lru_cache
from typing import Final
lazy from datetime import UTC, datetime, timedelta

from raftbook.vocabulary.types import MAX_INTEGER

LEAST_TIME: Final = 10**17
"""The smallest plausible time in ns, in March 1973.

A smaller number must be in another unit: microseconds reach this value only after the year 5000.
"""

_NS_PER_S: Final = 1_000_000_000
_OTHER_UNITS: Final = {"seconds": _NS_PER_S, "milliseconds": 1_000_000, "microseconds": 1_000}
_WHOLE: Final = re.compile(r"[0-9]{1,19}", re.ASCII)
_DATE: Final = re.compile(r"[0-9]{4}-[0-9]{2}-[0-9]{2}", re.ASCII)
_FRACTION: Final = re.compile(r"([T ][0-9]{2}:?[0-9]{2}:?[0-9]{2})[.,]([0-9]+)", re.ASCII | re.IGNORECASE)
_EXAMPLE: Final = "write a time such as 2026-11-30T16:00:00Z, or nanoseconds since the epoch"
_OF_BOUND: Final = (
    "write a date such as 2026-12-01, a time such as 2026-11-30T16:00:00Z, or nanoseconds since the epoch"
)


@lru_cache(maxsize=16)  # The rows of a log entry have the same time.
def iso_time(timestamp: int) -> str:
    """Nanoseconds since the epoch as `2026-11-30T16:00:00.5Z`, with as many decimals as it needs."""
    seconds, nanoseconds = divmod(timestamp, _NS_PER_S)
    fraction = f".{nanoseconds:09}".rstrip("0") if nanoseconds else ""
    return f"{datetime.fromtimestamp(seconds, UTC):%Y-%m-%dT%H:%M:%S}{fraction}Z"


def parse_time(text: str, example: str = _EXAMPLE) -> int:
    """Nanoseconds since the epoch, from an ISO 8601 time with its offset, or from the number itself.

    A date alone is refused: for an order that expires, it may mean the start or the end of the day. Raises ValueError,
    whose text is for the user.
    """
    if _WHOLE.fullmatch(text):
        return int(text)
    if _DATE.fullmatch(text):
        raise ValueError(f"'{text}' has no time of day and no time zone; {example}")
    fraction = _FRACTION.search(text)
    digits = fraction[2] if fraction else ""
    if len(digits) > 9:
        raise ValueError(f"'{text}' is more precise than a nanosecond")
    try:
        time = datetime.fromisoformat(_FRACTION.sub(r"\1", text, count=1))
    except ValueError as error:
        raise ValueError(f"'{text}' is not a time; {example}") from error
    if time.tzinfo is None:
        raise ValueError(f"'{text}' has no time zone; {example}")
    # The fraction of a second was removed above. So any fraction left belongs to the hours or minutes, and Python has
    # misread it as a fraction of a second.
    if time.microsecond:
        raise ValueError(f"'{text}' is not a time; {example}")
    return (time - datetime(1970, 1, 1, tzinfo=UTC)) // timedelta(seconds=1) * _NS_PER_S + int(digits.ljust(9, "0"))


def parse_bound(text: str) -> int:
    """Parses the start or the end of a period of the history, and returns nanoseconds since the epoch.

    Unlike in `parse_time`, a date alone means its start in UTC, and a number must be plausible as nanoseconds. A year
    before 1970 or after 2262 is clamped to the earliest or the latest time, since no data can lie beyond.
    """
    if _WHOLE.fullmatch(text):
        if mistake := mistaken_unit(int(text)):
            raise ValueError(mistake)
        if int(text) > MAX_INTEGER:
            raise ValueError(f"'{text}' is not a time; {_OF_BOUND}")
    return max(0, min(parse_time(f"{text}T00:00:00Z" if _DATE.fullmatch(text) else text, _OF_BOUND), MAX_INTEGER))


def mistaken_unit(number: int) -> str:
    """Returns an error message if a number is too small to be a time in nanoseconds, and otherwise "".

    0 and 1 are allowed, and mean the beginning of the history. A polling program may ask for its last row's time plus
    one, which is 1 while it has no rows.
    """
    if number in (0, 1) or number >= LEAST_TIME:
        return ""
    for unit, nanoseconds in _OTHER_UNITS.items():
        if LEAST_TIME <= number * nanoseconds <= MAX_INTEGER:
            return f"{number} looks like {unit}; write nanoseconds: {number * nanoseconds}"
    return f"{number} is too small for nanoseconds since the epoch; write a time such as 2026-11-30T16:00:00Z"
