"""Advises the operator of a full disk how much space to free, and whether a lower history limit would do it."""

from typing import Final

from raftbook.cluster.member.free_space import FreeSpace
from raftbook.cluster.replication.storage.storage_space import lendable_bytes
from raftbook.records.history.sqlite_file import database_share
from raftbook.records.history.worker.messages import Footprint

_MIB: Final = 1 << 20


def advise(space: FreeSpace, margin_bytes: int, history: Footprint | None) -> str:
    """Returns the advice, or "" if disk space causes no refusals."""
    if not space.missing_bytes or space.figures is None:
        return ""
    # Ask for an extra eighth of `margin_bytes`, for the data that the node and its history write while they catch up.
    wanted_bytes = space.missing_bytes + margin_bytes // 8
    advice = f"free {wanted_bytes:,} bytes on its disk"
    if history is None:
        return f"{advice}; the history has not reported how much it can free"
    if history.has_reader:
        return f"{advice}; first end the program that keeps reading its history, which may free enough"
    # The index of references grows by the payments that are removed. The lowest limit may do without the extra eighth.
    left_bytes = history.disk_bytes - wanted_bytes
    max_bytes = max(left_bytes - history.references_bytes, min(left_bytes, _MIB)) // _MIB * _MIB
    kept_bytes = database_share(max_bytes, has_large_blocks=False)
    removed_share = max(0, 1 - kept_bytes / history.size_bytes)
    freed_bytes = history.disk_bytes - kept_bytes - removed_share * history.references_bytes
    first_bytes = history.work_bytes - space.figures.free_bytes - lendable_bytes(space.figures, margin_bytes)
    if kept_bytes <= history.fixed_bytes or first_bytes >= space.missing_bytes or freed_bytes < space.missing_bytes:
        return f"{advice}; the history's limits cannot free that much, so do not lower them"
    first = f"free only {first_bytes:,} bytes, " if first_bytes > 0 else ""
    return (
        f"{advice}, or {first}set `max_bytes = {max_bytes}` under [history] and restart the node, which deletes about "
        f"{removed_share:.0%} of its history, the oldest trades first"
    )
