"""Looks up the time zone of a schedule, before the command enters the log. The engine knows only the offsets."""

import re
import zoneinfo
from bisect import bisect_left
from collections.abc import Sequence
from contextlib import suppress
from datetime import datetime
from difflib import get_close_matches
from functools import cache, lru_cache
from importlib.resources import files
from pathlib import Path
from typing import Final

import tzdata.zoneinfo  # type: ignore[import-untyped]

from raftbook.errors import InvalidCommandError
from raftbook.vocabulary.commands import Command, SetSchedule
from raftbook.vocabulary.fields import LAST_OFFSET_FROM_S, OFFSETS, Offset
from raftbook.vocabulary.records import Schedule
from raftbook.vocabulary.types import DAY_NS, DAY_S, MAX_INTEGER, SECOND_NS

_DAYS_AHEAD: Final = 3_654
"""The number of days for which offsets are looked up: ten years."""


def with_offsets(command: Command, now_ns: int) -> Command:
    """Adds its zone's UTC offsets for the next ten years to a SetSchedule that has none. Other commands are unchanged.

    Raises InvalidCommandError if the zone is unknown.
    """
    if not isinstance(command, SetSchedule) or command.time_zone in (None, "UTC"):
        return command
    name = str(command.time_zone)
    if name not in _zones():
        same_city = [zone for zone in sorted(_zones()) if zone.lower().endswith(f"/{name.lower()}")]
        # Suggest only place names. A similar abbreviation would be another zone, such as EST for CEST.
        similar = same_city[:1] or get_close_matches(name, [zone for zone in _zones() if "/" in zone], n=1)
        hint = "".join(f"; did you mean {near}?" for near in similar)
        raise InvalidCommandError(
            f'time_zone: unknown zone {name!r}; expected an IANA name, such as "Europe/Berlin"{hint}', "time_zone"
        )
    return command._replace(offsets=command.offsets or _offsets(name, now_ns // DAY_NS))


def offset_at(offsets: Sequence[Offset], second: int) -> int:
    """Returns the seconds by which local time is ahead of UTC, at this second since the epoch."""
    begun = [offset for offset in offsets if offset.from_s <= second] or offsets[:1]
    return begun[-1].offset_s if begun else 0


def has_other_offsets(schedule: SetSchedule | Schedule, now_ns: int) -> bool:
    """Whether a schedule's stored offsets differ from its zone's current rules, within a year and before its end."""
    name, given, now_s = schedule.time_zone, schedule.offsets or (), now_ns // SECOND_NS
    if name is None or not given or name not in _zones():
        return False
    own = () if name == "UTC" else _offsets(name, now_ns // DAY_NS)
    until_s = min(now_s + 366 * DAY_S, (schedule.end_time or MAX_INTEGER) // SECOND_NS)
    changes = [offset.from_s for offset in (*given, *own) if now_s < offset.from_s < until_s]
    return any(offset_at(given, second) != offset_at(own, second) for second in (now_s, *changes))


def warning_of_days(command: SetSchedule) -> str | None:
    """Returns a warning if a schedule has days or holidays but no phases. They then have no effect."""
    given = [name for name in ("days", "holidays") if getattr(command, name) is not None]
    if not given or command.phases is not None:
        return None
    return (
        f"{' and '.join(given)} have no effect without phases; to trade for whole days, add a phase at 00:00 with the "
        "status trading"
    )


def load_zones() -> None:
    """Loads the names of the zones. A server does that first: without descriptors, it would miss some for ever."""
    _zones()


@cache
def _zones() -> frozenset[str]:
    return frozenset(zoneinfo.available_timezones() - {"localtime"})


def _newest_rules(name: str) -> zoneinfo.ZoneInfo:
    """Loads a zone from the system or from the package tzdata, whichever is newer.

    Python would always prefer the system.
    """
    folders = [*map(Path, zoneinfo.TZPATH), Path(str(files(tzdata.zoneinfo)))]
    newest = max((folder for folder in folders if (folder / name).is_file()), key=_version_of)
    with (newest / name).open("rb") as file:
        return zoneinfo.ZoneInfo.from_file(file, name)


def _version_of(folder: Path) -> str:
    """Returns the version of a time zone database, such as 2026a, or "" if unknown. macOS has it in +VERSION."""
    for name in ("tzdata.zi", "+VERSION"):
        with suppress(OSError), (folder / name).open(encoding="latin-1") as file:
            if found := re.search(r"\d{4}[a-z]+", file.readline()):
                return found[0]
    return ""


@lru_cache(maxsize=64)
def _offsets(name: str, today: int) -> tuple[Offset, ...]:
    """Returns the zone's UTC offsets from yesterday on.

    It samples once a week, since no offset lasts a shorter time.
    """
    zone = _newest_rules(name)

    def of_zone(second: int) -> int:
        offset = datetime.fromtimestamp(second, zone).utcoffset()
        assert offset is not None
        return int(offset.total_seconds())

    first = min(max(0, today - 1) * DAY_S, LAST_OFFSET_FROM_S)
    found = [Offset(first, of_zone(first))]
    week_s = 7 * DAY_S
    for week in range(first, min(first + _DAYS_AHEAD * DAY_S, LAST_OFFSET_FROM_S - week_s), week_s):
        if of_zone(week + week_s) != found[-1].offset_s:
            seconds = range(week, week + week_s + 1)
            change = seconds[bisect_left(seconds, True, key=lambda second: of_zone(second) != found[-1].offset_s)]
            found.append(Offset(change, of_zone(change)))
    return tuple(found[: OFFSETS.most])
