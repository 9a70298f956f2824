# Compiled with mypyc.
"""The table of senders. It lets each stamped command run once, in the order of its sender (SEMANTICS.md, "Stamps")."""

from typing import TYPE_CHECKING, Final, final

from librt.strings import BytesWriter, read_i32_le, read_i64_le, write_i32_le, write_i64_le
from mypy_extensions import i32, i64, mypyc_attr

from raftbook.vocabulary.stamp_bytes import (
    MINUTE,
    NAME_BYTES,
    PASSED,
    REFUSED,
    REFUSED_AT_ADMISSION,
    STAMP_BYTES,
    TOO_EARLY,
    TOO_LATE,
    minute_of,
)

if TYPE_CHECKING:
    from raftbook.vocabulary.execution import ExecutedRun

# The byte offsets of the fields in an encoded stamp.
_SENDER: Final = 1
_NUMBER: Final = 9
_AFTER: Final = 13
_UNTIL: Final = 17


@final
@mypyc_attr(acyclic=True)
class SenderRow:
    """The state of one sender: the last stamp number that it used, and its expiry (`until`) in minutes of log time."""

    __slots__ = ("last", "sender", "until")

    def __init__(self, sender: i64, last: i64, until: i64) -> None:
        self.sender = sender
        self.last = last
        self.until = until


@final
class Senders:
    """Keeps the last stamp number of each sender, to skip commands that are duplicates or out of order.

    Only `rows` is replicated state. A row is never evicted before it expires, so the interfaces limit new senders
    (serving/service/stamping.py).
    """

    __slots__ = ("_latest", "_minute", "_minute_ends_at", "_skips", "_used", "rows")

    def __init__(self) -> None:
        self.rows: dict[int, SenderRow] = {}
        self._latest: SenderRow | None = None
        self._minute: i64 = 0
        self._minute_ends_at = 0
        self._used = BytesWriter()
        self._skips: dict[int, tuple[str, bytes]] | None = None

    def advance_to(self, time: int) -> None:
        """Forgets the senders whose `until` has passed. O(rows) once a minute."""
        if time > self._minute_ends_at:
            minute = minute_of(time)
            self._minute, self._minute_ends_at, self._latest = minute, minute * MINUTE, None
            self.rows = {sender: row for sender, row in self.rows.items() if row.until >= self._minute}

    def admits(self, raw: bytes, begin: i64, end: i64, position: i64) -> bool:
        """Returns whether to execute the stamped command in `raw[begin:end]`, at `position` of its run. O(1).

        The command is skipped if its stamp has expired, its number is already used, or the sender has not yet used the
        number that it must follow (`after`). Otherwise its number becomes the sender's last. A stamp that carries a
        interface's refusal instead of a command uses up its number too, but nothing is executed.
        """
        sender = read_i64_le(raw, begin + _SENDER)
        number, until = i64(read_i32_le(raw, begin + _NUMBER)), i64(read_i32_le(raw, begin + _UNTIL))
        row = self._latest
        if row is None or row.sender != sender:
            row = self._latest = self.rows.get(sender)
        last: i64 = 0
        if row is not None:
            last = row.last
        if until < self._minute:
            return self._skip(position, TOO_LATE, b"")
        if number <= last:
            return self._skip(position, PASSED, raw[begin + _SENDER : begin + _SENDER + NAME_BYTES])
        if i64(read_i32_le(raw, begin + _AFTER)) > last:
            return self._skip(position, TOO_EARLY, b"")
        if row is None:
            self.rows[sender] = SenderRow(sender, number, until)
        else:
            row.last, row.until = number, max(row.until, until)
        used = self._used
        write_i64_le(used, sender)
        write_i32_le(used, i32(number))
        write_i32_le(used, i32(position))
        if raw[begin + STAMP_BYTES] == REFUSED:
            return self._skip(position, REFUSED_AT_ADMISSION, raw[begin + STAMP_BYTES : end])
        return True

    def _skip(self, position: i64, reason: str, about: bytes) -> bool:
        if self._skips is None:
            self._skips = {}
        self._skips[position] = reason, about
        return False

    def end_run(self, run: ExecutedRun) -> None:
        """Moves the skipped commands and used stamps that `admits` has recorded since the last call into `run`."""
        run.skips, self._skips = self._skips, None
        if len(self._used) > 0:
            run.stamps = self._used.getvalue()
            self._used.truncate(0)
