"""Measures how full the history is, and how fast it grows."""

from typing import Final

from raftbook.market_data.candles import HOUR_NS, MINUTE_NS
from raftbook.records.history.blocks import items_in, rows_from
from raftbook.records.history.items import place_of
from raftbook.records.history.lookups import Find, FindRoom, Room
from raftbook.records.history.search.scan import Steps, block_range
from raftbook.records.history.sqlite_file import database_share, size_of
from raftbook.records.history.store import Reader
from raftbook.vocabulary.types import DAY_NS, SECOND_NS

_WARNING_PERCENT: Final = 80
_MEASURED_NS: Final = 7 * DAY_NS
"""The period over which growth is measured: a whole week, so that a weekend does not hide it."""


def find_room(reader: Reader, question: FindRoom) -> Steps[Room]:
    """Measures the history's size. Estimates its growth from the fraction of blocks that are recent. O(log blocks)."""
    yield
    connection, size = reader.connection, size_of(reader.connection)
    room = database_share(question.max_bytes, has_large_blocks=reader.has_large_blocks)
    if question.free_bytes is not None:
        room = min(room, size + question.free_bytes)
    has_removed = reader.extent.removed_up_to > 0
    sql = "SELECT (SELECT min(number) FROM blocks), (SELECT max(number) FROM blocks)"
    first, last = connection.execute(sql).fetchone()
    if first is None:
        return Room(size, room, has_removed, 0, 0, 0)
    oldest = next(rows_from(connection, 0))
    # A block that was lost to damage has no items, so fall back on its `last_time` column.
    since = next((place_of(item).timestamp for item in items_in(oldest)), oldest[2])
    kept_ns = max(SECOND_NS, question.time - since)
    if kept_ns <= _MEASURED_NS or reader.has_large_blocks:  # Mixed block sizes would distort the estimate.
        return Room(size, room, has_removed, kept_ns, size, kept_ns)
    recent = block_range(connection, Find("trades", 0, from_time=question.time - _MEASURED_NS)).first
    return Room(size, room, has_removed, kept_ns, size * max(0, last + 1 - recent) // (last + 1 - first), _MEASURED_NS)


def filling_of(room: Room, keep_days: int) -> str | None:
    """Returns a warning that says how full the history is and when it will be full, or None if no action is needed."""
    percent = min(100, 100 * room.size_bytes // room.max_bytes)
    free_bytes = max(0, room.max_bytes - room.size_bytes)
    left_ns = free_bytes * room.measured_ns // room.grown_bytes if room.grown_bytes else None
    # Do not warn if the age limit will delete data before the size limit is reached: that is, if `keep_days` of data
    # fit, both now and at the recent growth rate.
    keep_ns = keep_days * DAY_NS
    fits = left_ns is None or (
        room.kept_ns + left_ns >= keep_ns and room.grown_bytes * keep_ns <= room.max_bytes * room.measured_ns
    )
    if percent < _WARNING_PERCENT or (keep_days and fits):
        return None
    removed = f", and has removed what is older than {_duration(room.kept_ns)}" if room.has_removed else ""
    if left_ns is None:
        return f"is {percent} % full{removed}; it has not grown lately"
    rate = f"at the rate of the last {_duration(room.measured_ns).removeprefix('1 ')}"
    left = _duration(left_ns) if left_ns >= DAY_NS else "less than a day"
    return f"is {percent} % full{removed}; {rate}, it has room for {left}"


def _duration(duration_ns: int) -> str:
    units = (("day", DAY_NS), ("hour", HOUR_NS), ("minute", MINUTE_NS), ("second", SECOND_NS))
    unit, length = next((one for one in units if duration_ns >= one[1]), units[-1])
    count = duration_ns // length
    return f"{count:,} {unit}{'' if count == 1 else 's'}"
