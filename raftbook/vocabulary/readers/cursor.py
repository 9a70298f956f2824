# Compiled with mypyc.
"""A cursor over encoded events. It lets code outside the vocabulary read single fields by name.

    _PRICE: Final[i64] = place_of(Trade, "price")

    cursor.open(trade, 0)
    price = cursor.integer(_PRICE)

Compiled, this is several times as fast as `decode_event`. As plain Python it is slower.
"""

from typing import TYPE_CHECKING, Final

from librt.strings import BytesWriter, read_i32_be, read_i64_be, read_i64_le, write_i64_le

from raftbook.vocabulary.codes import NONE
from raftbook.vocabulary.event_bytes import FALSE, NIL, SHORT_ARRAY, TRUE, after_fields, integer_at, text_at

if TYPE_CHECKING:
    from mypy_extensions import i64

_IS_COMPILED: Final = not __file__.endswith((".py", ".pyc"))
_IS_UNSET: Final = bytes([first in (NIL, FALSE) for first in range(256)])


class Cursor:
    """Reads `raw` from `at` on, in one of two ways.

    The `next_…` methods read consecutive values. After `open`, the methods with a `place` read the fields of one event
    or order, in ascending order of place. A field that is left out counts as not set.
    """

    __slots__ = ("_field_place", "at", "field_count", "raw")

    def __init__(self) -> None:
        self.raw = b""
        self.at: i64 = 0
        self.field_count: i64 = 0
        """How many fields the open event or order has."""
        self._field_place: i64 = 0
        """The place of the field that begins at `at`."""

    # Reading the fields of an open event or order by their index (`place`).

    def open(self, raw: bytes, at: i64) -> None:
        """Opens the event or the order that begins at `at`."""
        self.raw = raw
        self.at = at
        self.field_count = self.next_length()
        self._field_place = 0

    def open_field(self, place: i64) -> None:
        """Opens the order in this field of the open event. The event can no longer be read."""
        is_set = self.has(place)
        assert is_set, "the event has an order"
        self.open(self.raw, self.at)

    def has(self, place: i64) -> bool:
        """Moves the cursor to the field, and returns whether it is set. O(fields skipped)."""
        if place >= self.field_count:
            return False
        assert place >= self._field_place, "a cursor only goes forward"
        self.at = after_fields(self.raw, self.at, place - self._field_place)
        self._field_place = place
        return self.raw[self.at] != NIL

    def integer(self, place: i64) -> i64:
        """Reads a non-negative integer or an enum's number. Returns NONE if the field is not set."""
        if self.has(place):
            return integer_at(self.raw, self.at)
        return NONE

    def text(self, place: i64) -> bytes:
        """A text in UTF-8. Empty if the field is not set."""
        return text_at(self.raw, self.at) if self.has(place) else b""

    def flag(self, place: i64) -> bool:
        return self.has(place) and self.raw[self.at] == TRUE

    # Reading values one after the other.

    def next_length(self) -> i64:
        """Enters an array, and returns its length."""
        raw, at = self.raw, self.at
        length: i64 = raw[at] - SHORT_ARRAY
        self.at = at + 1
        if length >= 16:
            length = raw[at + 1]
            length = length << 8 | raw[at + 2]
            self.at = at + 3
        return length

    def next_integer(self) -> i64:
        """Reads an integer from 0 to 2**63 - 1, or an enum's number. Returns NONE if it is not set."""
        at = self.at
        value: i64 = self.raw[at]
        self.at = at + 1
        if value < 0x80:
            return value
        if value == NIL:
            return NONE
        raw = self.raw
        if value == 0xCC:
            value = raw[at + 1]
            self.at = at + 2
        elif value == 0xCD:
            value = raw[at + 1]
            value = value << 8 | raw[at + 2]
            self.at = at + 3
        elif value == 0xCE:
            signed: int = read_i32_be(raw, at + 1)
            value = signed & 0xFFFF_FFFF
            self.at = at + 5
        else:
            assert value == 0xCF, "an integer from 0 to 2**63 - 1"
            value = read_i64_be(raw, at + 1)
            self.at = at + 9
        return value

    def next_any_integer(self) -> int:
        """Reads an integer that may also be negative, or 2**63 and above."""
        raw, at = self.raw, self.at
        first: int = raw[at]
        if first < 0xCF:
            return self.next_integer()
        if first >= 0xE0:
            self.at = at + 1
            return first - 0x100
        end = at + 1 + (1 << (first & 3))
        self.at = end
        return int.from_bytes(raw[at + 1 : end], "big", signed=first != 0xCF)

    def next_flag(self) -> bool:
        self.at += 1
        return self.raw[self.at - 1] == TRUE

    def next_text(self) -> bytes:
        size = self._text_size()
        begin = self.at
        self.at = begin + size
        return self.raw[begin : begin + size]

    def copy_next_text(self, out: BytesWriter) -> None:
        """Copies the next text to `out`. In compiled code, this creates no object for a short text."""
        size = self._text_size()
        raw, begin = self.raw, self.at
        self.at = begin + size
        if _IS_COMPILED and size <= 16 and begin + 16 <= len(raw):
            write_i64_le(out, read_i64_le(raw, begin))
            write_i64_le(out, read_i64_le(raw, begin + 8))
            out.truncate(len(out) - 16 + size)
        else:
            out.write(raw[begin : begin + size])

    def _text_size(self) -> i64:
        """Reads the head of a text, and returns its size."""
        raw, at = self.raw, self.at
        size: i64 = raw[at] - 0xA0
        self.at = at + 1
        if size >= 32:
            size = raw[at + 1]
            self.at = at + 2
            if raw[at] == 0xDA:
                size = size << 8 | raw[at + 2]
                self.at = at + 3
        return size

    def next_values(self, count: i64) -> bytes:
        """Reads the next `count` values, and returns their bytes."""
        begin = self.at
        self.at = after_fields(self.raw, begin, count)
        return self.raw[begin : self.at]

    def next_is_set(self) -> bool:
        """Whether the next value is set. If not, the cursor skips it."""
        if self.raw[self.at] != NIL:
            return True
        self.at += 1
        return False

    def skip_unset(self, most: i64) -> i64:
        """Skips up to `most` values that are unset or false. Returns how many it skipped."""
        count: i64 = 0
        while count < most and _IS_UNSET[self.raw[self.at]]:
            self.at += 1
            count += 1
        return count

    def end_of_values(self, words: i64, others: i64) -> i64:
        """Returns the offset after `words` one-byte values and then `others` of any kind. The cursor does not move."""
        return after_fields(self.raw, self.at + words, others)

    def peek_word(self) -> i64:
        """Returns the number of the next enum value. The cursor does not move."""
        return self.raw[self.at]
