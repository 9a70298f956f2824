# Compiled with mypyc.
"""Records what the market sees: the changes of a book's queues for the feeds, and the tape (rule 55)."""

from typing import TYPE_CHECKING, Final, final

from librt.strings import BytesWriter, write_i16_be, write_i64_le

from raftbook.vocabulary.codes import BUY, NONE, SELL, TAPE_ADDED, TAPE_EVENT, TAPE_LOWERED, TAPE_SEQUENCE, TAPE_TRADED
from raftbook.vocabulary.event_bytes import FALSE, SHORT_ARRAY, TRUE, array_head, write_integer

if TYPE_CHECKING:
    from mypy_extensions import i64

_ROOM_KEPT_BYTES: Final = 1 << 14


@final
class TapeWriter:
    """Encodes the tape records of the current entry. raftbook/tape/records.py decodes them.

    The argument `book` is an `OrderBook.place`. Write only while the tape `is_on`.
    """

    __slots__ = ("_count", "_out", "is_on")

    def __init__(self) -> None:
        self.is_on = False
        self._out = BytesWriter()
        self._count: i64 = 0

    def _begin(self, field_count: i64, kind: i64) -> BytesWriter:
        out = self._out
        self._count += 1
        # Pack the array's head and the kind into one signed 16-bit number, to write both bytes at once.
        head: int = ((SHORT_ARRAY | field_count) << 8 | kind) - 0x1_0000
        write_i16_be(out, head)
        return out

    def added(self, book: i64, order_id: i64, key: i64, shown: i64, total: i64) -> None:
        out = self._begin(7, TAPE_ADDED)
        write_integer(out, book)
        write_integer(out, order_id)
        if key < 0:
            out.append(BUY)
            write_integer(out, -1 - key)
        else:
            out.append(SELL)
            write_integer(out, key)
        write_integer(out, shown)
        write_integer(out, total)

    def lowered(self, order_id: i64, shown: i64, total: i64) -> None:
        out = self._begin(4, TAPE_LOWERED)
        write_integer(out, order_id)
        write_integer(out, shown)
        write_integer(out, total)

    def traded(
        self,
        book: i64,
        sequence: i64,
        time: i64,
        trade_id: i64,
        price: i64,
        quantity: i64,
        maker_order_id: i64,
        taker_order_id: i64,
        taker_side: int,
        in_auction: bool,
    ) -> None:
        out = self._begin(11, TAPE_TRADED)
        write_integer(out, book)
        write_integer(out, sequence)
        write_integer(out, time)
        write_integer(out, trade_id)
        write_integer(out, price)
        write_integer(out, quantity)
        write_integer(out, maker_order_id)
        write_integer(out, taker_order_id)
        out.append(taker_side)
        out.append(TRUE if in_auction else FALSE)

    def event(self, event: bytes) -> None:
        self._begin(2, TAPE_EVENT).write(event)

    def sequence(self, book: i64, sequence: i64) -> None:
        out = self._begin(3, TAPE_SEQUENCE)
        write_integer(out, book)
        write_integer(out, sequence)

    def take(self) -> bytes:
        """The records since the last call, as one array. Empty if there are none."""
        if self._count == 0:
            return b""
        tape = array_head(self._count) + self._out.getvalue()
        self._out.truncate(0)
        self._count = 0
        return tape


@final
class ChangeRecorder:
    """Collects the changes of one book's queues during an entry, while it `is_on`.

    `book` is the `OrderBook.place`. Without a `tape`, the recorder is off, for queues that are not public.
    """

    __slots__ = ("_book", "_out", "_tape", "is_on")

    def __init__(self, tape: TapeWriter | None = None, book: i64 = 0) -> None:
        self.is_on = tape is not None
        self._tape = TapeWriter() if tape is None else tape
        self._book = book
        self._out = BytesWriter()

    def record(self, order_id: i64, key: i64, shown: i64, change: i64, total: i64, order_count: i64) -> None:
        """Record a queue change other than a trade, for the feeds and the tape.

        If a trade has used up an order's displayed quantity, the tape omits the order's removal: the trade implies it.
        """
        self.record_trade(order_id, key, shown, change, total, order_count)
        tape = self._tape
        if tape.is_on:
            if change > 0:
                tape.added(self._book, order_id, key, shown, total)
            elif shown != NONE:
                tape.lowered(order_id, shown, total)
            elif change != 0:
                tape.lowered(order_id, 0, total)

    def record_trade(self, order_id: i64, key: i64, shown: i64, change: i64, total: i64, order_count: i64) -> None:
        """Record a QUEUE_CHANGE (vocabulary/execution.py) for the feeds only. EventWriter puts trades on the tape."""
        out = self._out
        write_i64_le(out, order_id)
        write_i64_le(out, key)
        write_i64_le(out, shown)
        write_i64_le(out, change)
        write_i64_le(out, total)
        write_i64_le(out, order_count)

    def take(self) -> bytes:
        """All changes since the last call."""
        changes = self._out.getvalue()
        self.clear()
        return changes

    def clear(self) -> None:
        if len(self._out) > _ROOM_KEPT_BYTES:
            self._out = BytesWriter()  # Free a large buffer: it never shrinks, and each book has one.
        else:
            self._out.truncate(0)
