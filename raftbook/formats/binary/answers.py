# Compiled with mypyc.
"""Encodes a node's binary answers as `[[kind, …], …]` in MessagePack, since events are MessagePack already."""

from typing import Final, final

from librt.strings import BytesWriter
from mypy_extensions import i64

from raftbook.formats.binary import ACCEPTED, REJECTED
from raftbook.vocabulary.event_bytes import NO_VALUE, array_head, encode_plain, write_array_head, write_integer
from raftbook.vocabulary.execution import Execution

_FULL_BYTES: Final = 64 << 10
"""A message is closed as soon as an answer brings it to this size."""
_REPORT_FIELDS: Final = 9


@final
class AnswerWriter:
    """Collects answers until `take`."""

    __slots__ = ("_count", "_messages", "_origin", "_origin_bytes", "_out")

    def __init__(self) -> None:
        self._out = BytesWriter()
        self._count: i64 = 0
        self._messages: list[bytes] = []
        self._origin = ""
        self._origin_bytes = b""

    def report(self, request_id: i64, execution: Execution, warning: str | None, omitted: object = None) -> None:
        """Adds the report of an executed command. Events that are already encoded are copied as they are.

        If the report was shortened, `omitted` says where to find the events that it leaves out.
        """
        execution = execution.as_bytes()
        order, events = execution.order_bytes(), execution.event_bytes()
        if execution.origin != self._origin:
            self._origin, self._origin_bytes = execution.origin, encode_plain(execution.origin)
        out = self._out
        write_array_head(out, _REPORT_FIELDS if omitted is None else _REPORT_FIELDS + 1)
        write_integer(out, ACCEPTED if execution.accepted else REJECTED)
        write_integer(out, request_id)
        out.write(self._origin_bytes)
        write_integer(out, execution.sequence)
        write_integer(out, execution.log_index)
        write_integer(out, execution.timestamp)
        out.write(order or NO_VALUE)
        write_array_head(out, execution.event_count)
        out.write(events)
        out.write(NO_VALUE if warning is None else encode_plain(warning))
        if omitted is not None:
            out.write(encode_plain(omitted))
        self._added()

    def other(self, *fields: object) -> None:
        """Adds an answer of any other kind, given as plain values."""
        self._out.write(encode_plain(fields))
        self._added()

    def take(self) -> list[bytes]:
        """Returns the messages with all answers that were added since the last call."""
        self._end_message()
        messages, self._messages = self._messages, []
        return messages

    def _added(self) -> None:
        self._count += 1
        if len(self._out) >= _FULL_BYTES:
            self._end_message()

    def _end_message(self) -> None:
        if self._count > 0:
            self._messages.append(array_head(self._count) + self._out.getvalue())
            # Start a new writer to free memory: a buffer never shrinks, and every connection has one.
            self._out = BytesWriter()
            self._count = 0
