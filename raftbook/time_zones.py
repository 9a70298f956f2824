"""Looks up the time zone of a schedule, before the command enters the log. The engine knows only the offsets."""

from __future__ import annotations

from bisect import bisect_left
from datetime import datetime
from difflib import get_close_matches
from functools import cache, lru_cache
from typing import Final
from zoneinfo import ZoneInfo, available_timezones

from raftbook.errors import InvalidCommandError
from raftbook.vocabulary.commands import Command, SetSchedule
from raftbook.vocabulary.fields import LAST_OFFSET_FROM_S, OFFSETS, Offset
from raftbook.vocabulary.types import DAY_NS, DAY_S

_DAYS_AHEAD: Final = 3_654
"""Ten years."""


def with_offsets(command: Command, now_ns: int) -> Command:
    """A SetSchedule gets the offsets of its zone for the next ten years, unless it has some. Other commands stay.

    Raises InvalidCommandError if the zone is unknown.
    """
    if not isinstance(command, SetSchedule) or command.time_zone in (None, "UTC") or command.offsets is not None:
        return command
    name = str(command.time_zone)
    if name not in _zones():
        same_city = [zone for zone in sorted(_zones()) if zone.lower().endswith(f"/{name.lower()}")]
        hint = "".join(f"; did you mean {near}?" for near in same_city[:1] or get_close_matches(name, _zones(), n=1))
        raise InvalidCommandError(
            f'time_zone: unknown zone {name!r}; expected an IANA name, such as "Europe/Berlin"{hint}', "time_zone"
        )
    return command._replace(offsets=_offsets(name, now_ns // DAY_NS))


@cache
def _zones() -> frozenset[str]:
    return frozenset(available_timezones() - {"localtime"})


@lru_cache(maxsize=64)
def _offsets(name: str, today: int) -> tuple[Offset, ...]:
    """From yesterday on. It looks once a week, since no offset lasts for a shorter time."""
    zone = ZoneInfo(name)

    def offset_at(second: int) -> int:
        offset = datetime.fromtimestamp(second, zone).utcoffset()
        assert offset is not None
        return int(offset.total_seconds())

    first = min(max(0, today - 1) * DAY_S, LAST_OFFSET_FROM_S)
    found = [Offset(first, offset_at(first))]
    week_s = 7 * DAY_S
    for week in range(first, min(first + _DAYS_AHEAD * DAY_S, LAST_OFFSET_FROM_S - week_s), week_s):
        if offset_at(week + week_s) != found[-1].offset_s:
            seconds = range(week, week + week_s + 1)
            change = seconds[bisect_left(seconds, True, key=lambda second: offset_at(second) != found[-1].offset_s)]
            found.append(Offset(change, offset_at(change)))
    return tuple(found[: OFFSETS.most])
