"""Finds messages in bytes, reads their fields, and writes messages.

There is no dictionary: a field is checked when it is read. Text is Latin-1, so each byte is one character.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from datetime import date, timedelta
from functools import lru_cache
from typing import Final, NamedTuple, final
from zlib import adler32

from raftbook.doors.fix.protocol import tags
from raftbook.vocabulary.types import DAY_NS, Number

VERSION: Final = "FIX.4.4"
SOH: Final = "\x01"
SECOND_NS: Final = 1_000_000_000

MAX_MESSAGE_BYTES: Final = 64 << 10
"""Also the limit for the bytes between two valid messages."""
MAX_NAME_CHARACTERS: Final = 256
"""For values that answers repeat."""
_MAX_DIGITS: Final = 64
_WHOLE_DIGITS: Final = 18

# The values of SessionRejectReason (373).
MISSING: Final = 1
EMPTY: Final = 4
WRONG_VALUE: Final = 5
WRONG_FORMAT: Final = 6
WRONG_COMP_ID: Final = 9
WRONG_TIME: Final = 10
WRONG_KIND: Final = 11
REPEATED: Final = 13
WRONG_GROUP_ORDER: Final = 15
WRONG_GROUP_COUNT: Final = 16

_DATA_TAGS: Final = {
    "93": "89",
    **{str(tag): str(tag + 1) for tag in (90, 95, 212, 348, 350, 352, 354, 356, 358, 360, 362, 364, 445, 618, 621)},
}
"""The fields that may contain SOH, by the tag of their length."""
_PLAIN_TAGS: Final = {str(tag) for tag in range(1, 1_000)} - {*_DATA_TAGS}
"""The tags of FIX 4.4 that need no closer look."""

_START: Final = b"8=FIX"
_FIRST_FIELD: Final = f"{tags.MSG_TYPE}="
_HEAD: Final = re.compile(rb"8=(FIX[^\x01]{0,8})\x019=([0-9]{1,16})\x01")
_MAX_HEAD_BYTES: Final = 33
_TRAILERS: Final = [b"10=%03d\x01" % checksum for checksum in range(1_000)]
_CHECKSUMS: Final = {b"\x01" + trailer: checksum for checksum, trailer in enumerate(_TRAILERS)}
_SUMMED_BYTES: Final = 256
"""The lower half of an Adler-32 is the exact sum of so many bytes."""
_TRAILER_BYTES: Final = 7
_WHOLE: Final = re.compile(r"-?[0-9]{1,18}")
_NUMBER: Final = re.compile(r"(-?)(?=\.?[0-9])([0-9]*)(?:\.([0-9]*))?")
_DATE: Final = re.compile(r"[0-9]{8}")
_SECOND: Final = re.compile(r"([0-9]{8})-([01][0-9]|2[0-3]):([0-5][0-9]):([0-5][0-9]|60)")
_SECOND_CHARACTERS: Final = 17
_FRACTION_DIGITS: Final = 12
_EPOCH: Final = date(1970, 1, 1)


class GarbledError(Exception):
    """Some bytes were not a message, and were skipped. Reading can go on."""


class TooLongError(Exception):
    """Reading cannot go on."""


class FieldError(Exception):
    """The message gets a Reject. `reason` is its SessionRejectReason (373)."""

    def __init__(self, tag: str, reason: int, problem: str) -> None:
        super().__init__(f"tag {tag} {problem}")
        self.tag = tag
        self.reason = reason


@final
class Message:
    """A message that has arrived, or one entry of its group. Its methods raise FieldError.

    `body` is the text from MsgType to before CheckSum. `fields` has the unchecked values.
    """

    __slots__ = ("_parts", "body", "fields", "kind", "version")

    def __init__(self, parts: list[str], fields: dict[str, str], body: str, version: str) -> None:
        self._parts = parts
        """Each TAG=VALUE, in their order."""
        self.fields = fields
        self.body = body
        self.version = version
        self.kind = parts[0].partition("=")[2]

    def get(self, tag: str) -> str | None:
        """None if the field is missing."""
        value = self.fields.get(tag)
        if value is None:
            return None
        if len(self.fields) < len(self._parts) and len(self._places_of(tag)) > 1:
            raise FieldError(tag, REPEATED, "appears more than once")
        if not value:
            raise FieldError(tag, EMPTY, "has no value")
        return value

    def _places_of(self, tag: str) -> list[int]:
        start = f"{tag}="
        return [at for at, part in enumerate(self._parts) if part.startswith(start)]

    def has(self, tag: str) -> bool:
        return tag in self.fields

    def text(self, tag: str) -> str:
        value = self.get(tag)
        if value is None:
            raise FieldError(tag, MISSING, "is required")
        return value

    def name(self, tag: str) -> str:
        """A text that is short enough to be repeated."""
        value = self.text(tag)
        if len(value) > MAX_NAME_CHARACTERS:
            raise FieldError(tag, WRONG_VALUE, f"has more than {MAX_NAME_CHARACTERS} characters")
        return value

    def choice(self, tag: str, allowed: str) -> str:
        """One of the characters in `allowed`."""
        value = self.text(tag)
        if len(value) != 1 or value not in allowed:
            raise FieldError(tag, WRONG_VALUE, f"must be one of {' '.join(allowed)}")
        return value

    def flag(self, tag: str) -> bool:
        """False if the field is missing."""
        value = self.get(tag)
        if value is not None and value not in {"Y", "N"}:
            raise FieldError(tag, WRONG_FORMAT, "must be Y or N")
        return value == "Y"

    def whole(self, tag: str) -> int:
        value = self.text(tag)
        digits = value.removeprefix("-")
        if len(digits) > _WHOLE_DIGITS or not digits.isdecimal():
            raise FieldError(tag, WRONG_FORMAT, f"must be an integer of at most {_WHOLE_DIGITS} digits")
        return int(value)

    def number(self, tag: str) -> Number:
        """In lowest terms. It may be too large or too precise for a command."""
        value = self.text(tag)
        return _short_number_of(tag, value) if len(value) <= _MAX_DIGITS else _number_of(tag, value)

    def time(self, tag: str) -> int:
        """In nanoseconds since the epoch."""
        second, dot, fraction = self.text(tag).partition(".")
        second_ns = _start_of_second(second) if len(second) == _SECOND_CHARACTERS else None
        if second_ns is None or (dot and (len(fraction) > _FRACTION_DIGITS or not fraction.isdecimal())):
            raise FieldError(tag, WRONG_FORMAT, "must be a time in UTC, such as 20270131-23:59:59.000")
        return second_ns + int((fraction + "000000000")[:9])

    def day(self, tag: str) -> int:
        """The start of the day in UTC, in nanoseconds since the epoch."""
        value = self.text(tag)
        day_ns = None if _DATE.fullmatch(value) is None else _start_of_day(value)
        if day_ns is None:
            raise FieldError(tag, WRONG_FORMAT, "must be a date, such as 20270131")
        return day_ns

    def group(self, count_tag: str, first_tag: str) -> list[Message]:
        """The entries of a repeating group. The last one also has the fields that follow the group."""
        count, parts, starts = self.whole(count_tag), self._parts, self._places_of(first_tag)
        if len(starts) != count:
            problem = f"is {count}, but tag {first_tag} appears {len(starts)} times"
            raise FieldError(count_tag, WRONG_GROUP_COUNT, problem)
        if not starts:
            return []
        if not parts[starts[0] - 1].startswith(f"{count_tag}="):
            raise FieldError(count_tag, WRONG_GROUP_ORDER, f"must be followed by tag {first_tag}")
        ends = [*starts[1:], len(parts)]
        entries = [parts[start : ends[place]] for place, start in enumerate(starts)]
        return [Message(entry, _fields_of(entry), "", self.version) for entry in entries]


def parse(body: str, version: str = VERSION) -> Message:
    """`body` ends with SOH. Raises GarbledError."""
    parts = body.split(SOH)
    parts.pop()
    fields = _fields_of(parts)
    if not body.startswith(_FIRST_FIELD):
        raise GarbledError("MsgType (35) is not the third field")
    return Message(parts, fields, body, version)


def _fields_of(parts: list[str]) -> dict[str, str]:
    """The values by tag. It joins the parts of each data field, in place."""
    fields: dict[str, str] = {}
    for at, part in enumerate(parts):
        tag, equals, value = part.partition("=")
        if not equals or tag not in _PLAIN_TAGS:
            if not equals or not tag.isdecimal():
                raise GarbledError("a field is not TAG=VALUE")
            if tag in _DATA_TAGS:
                _join_data(parts, at + 1, tag, value)
        fields[tag] = value
    return fields


def _join_data(parts: list[str], at: int, length_tag: str, length: str) -> None:
    """If the data field of this length begins at `at`, it becomes one part."""
    tag = _DATA_TAGS[length_tag]
    if at == len(parts) or not parts[at].startswith(f"{tag}="):
        return
    lacking, end = (int(length) if _WHOLE.fullmatch(length) else -1) + len(f"{tag}=") - len(parts[at]), at + 1
    while lacking > 0 and end < len(parts):
        lacking -= 1 + len(parts[end])
        end += 1
    if lacking != 0:
        raise GarbledError(f"tag {tag} does not have the length that tag {length_tag} gives")
    parts[at:end] = [SOH.join(parts[at:end])]


@final
class Reader:
    """Finds the messages in the bytes of one connection. Its work is linear in their number."""

    __slots__ = ("_at", "_data", "_skipped_bytes")

    def __init__(self) -> None:
        self._data = b""
        self._at = 0
        self._skipped_bytes = 0
        """Since the last valid message."""

    @property
    def unread_bytes(self) -> int:
        return len(self._data) - self._at

    def feed(self, data: bytes) -> None:
        self._data = self._data[self._at :] + data
        self._at = 0

    def read(self) -> Message | None:
        """None until the next message is complete. Raises GarbledError and TooLongError."""
        data, at = self._data, self._at
        if at == len(data):
            self._data, self._at = b"", 0
            return None
        head = _HEAD.match(data, at)
        if head is None:
            rest = data[at : at + _MAX_HEAD_BYTES]
            if len(rest) < _MAX_HEAD_BYTES and rest.count(1) < 2 and _START.startswith(rest[: len(_START)]):
                self._data, self._at = rest, 0
                return None
            raise self._skip(self._next_start(), "the message does not begin with BeginString (8) and BodyLength (9)")
        start: int = head.end()
        end = start + int(head[2])
        after = end + _TRAILER_BYTES
        if after - at > MAX_MESSAGE_BYTES:
            raise TooLongError(f"a message has more than {MAX_MESSAGE_BYTES} bytes")
        if after > len(data):
            return None
        checksum = _CHECKSUMS.get(data[end - 1 : after])
        if checksum is None:
            raise self._skip(self._next_start(), "BodyLength (9) is wrong")
        if checksum != _checksum(data[at:end]):
            raise self._skip(after, "CheckSum (10) is wrong")
        try:
            message = parse(data[start:end].decode("latin-1"), head[1].decode("latin-1"))
        except GarbledError as error:
            raise self._skip(after, str(error)) from None
        self._at, self._skipped_bytes = after, 0
        return message

    def _next_start(self) -> int:
        """Where the next message may begin. The last bytes may be the first of `8=FIX`."""
        data = self._data
        found = data.find(_START, self._at + 1)
        if found >= 0:
            return found
        at = max(self._at + 1, len(data) - len(_START) + 1)
        while not _START.startswith(data[at:]):
            at += 1
        return at

    def _skip(self, to: int, problem: str) -> Exception:
        self._skipped_bytes += to - self._at
        self._at = to
        if self._skipped_bytes > MAX_MESSAGE_BYTES:
            return TooLongError(f"more than {MAX_MESSAGE_BYTES} bytes came without a valid message")
        return GarbledError(problem)


def _checksum(data: bytes) -> int:
    """`sum` takes five times as long."""
    total = 0
    for at in range(0, len(data), _SUMMED_BYTES):
        total += adler32(data[at : at + _SUMMED_BYTES], 0)
    return total & 0xFF


def _number_of(tag: str, text: str) -> Number:
    match = _NUMBER.fullmatch(text)
    if match is None:
        raise FieldError(tag, WRONG_FORMAT, "must be a decimal number without an exponent, such as 100.25")
    fraction: str = (match[3] or "").rstrip("0")
    digits: str = (match[2] + fraction).lstrip("0")
    if len(digits) > _MAX_DIGITS:
        raise FieldError(tag, WRONG_VALUE, f"has more than {_MAX_DIGITS} digits")
    return Number(int(match[1] + (digits or "0")), len(fraction))


_short_number_of: Final = lru_cache(maxsize=16_384)(_number_of)
"""Prices and quantities repeat. Long texts would fill the memory."""


@lru_cache(maxsize=16)
def _start_of_second(text: str) -> int | None:
    match = _SECOND.fullmatch(text)
    day_ns = None if match is None else _start_of_day(match[1])
    if match is None or day_ns is None:
        return None
    return day_ns + (int(match[2]) * 3600 + int(match[3]) * 60 + int(match[4])) * SECOND_NS


def _start_of_day(digits: str) -> int | None:
    try:
        return (date(int(digits[:4]), int(digits[4:6]), int(digits[6:])) - _EPOCH).days * DAY_NS
    except ValueError:
        return None


# --- Writing ---------------------------------------------------------------------------------------------------------

Field = tuple[str, str | int | None]
"""A tag and its value. A field without a value is left out."""


class Outgoing(NamedTuple):
    """A message without header and trailer."""

    kind: str
    body: str


def written(fields: Iterable[Field]) -> str:
    return "".join([f"{tag}={value}{SOH}" for tag, value in fields if value is not None and value != ""])


def outgoing(kind: str, *fields: Field) -> Outgoing:
    return Outgoing(kind, written(fields))


def framed(body: str) -> bytes:
    """The whole message. `body` begins with MsgType. A character that Latin-1 lacks becomes `?`."""
    data = f"8={VERSION}{SOH}9={len(body)}{SOH}{body}".encode("latin-1", "replace")
    return data + _TRAILERS[_checksum(data)]


@lru_cache(maxsize=16)
def time_text(time_ns: int) -> str:
    """In UTC, with milliseconds."""
    return f"{_second_text(time_ns // SECOND_NS)}.{time_ns // 1_000_000 % 1000:03}"


@lru_cache(maxsize=16)
def _second_text(time_s: int) -> str:
    day = _EPOCH + timedelta(seconds=time_s)
    return f"{day:%Y%m%d}-{time_s // 3600 % 24:02}:{time_s // 60 % 60:02}:{time_s % 60:02}"
