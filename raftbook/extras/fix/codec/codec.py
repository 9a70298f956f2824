# Compiled with mypyc.
"""Finds messages in bytes, reads their fields, and writes messages.

There is no dictionary: a field is checked when it is read. Text is Latin-1, so each byte is one character.
"""

import re
from collections import deque
from collections.abc import Iterable
from datetime import date, timedelta
from functools import lru_cache
from typing import Any, Final, NamedTuple, final
from zlib import adler32

from librt.strings import read_i64_le
from mypy_extensions import i64, mypyc_attr

from raftbook.extras.fix.codec import tags
from raftbook.extras.fix.codec.echoes import ROUTES
from raftbook.extras.fix.codec.fields import CHECKED
from raftbook.formats.json.pieces import IS_COMPILED
from raftbook.vocabulary.types import DAY_NS, Number

VERSION: Final = "FIX.4.4"
SOH: Final = "\x01"
SECOND_NS: Final = 1_000_000_000

MAX_MESSAGE_BYTES: Final = 64 << 10
"""The largest message, and also the most bytes that may be skipped between two valid messages."""
MAX_NAME_CHARACTERS: Final = 256
"""The maximum length of a value, such as a ClOrdID, that we echo back to the client."""
_MAX_DIGITS: Final = 64
_WHOLE_DIGITS: Final = 18
_MOST_KEPT: Final = 16_384
"""The size limit of each cache of parsed values."""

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

DATA_TAGS: Final = {
    "93": "89",
    **{str(tag): str(tag + 1) for tag in (90, 95, 212, 348, 350, 352, 354, 356, 358, 360, 362, 364, 445, 618, 621)},
}
"""Maps the length tag of each raw data field to the tag of that field. Raw data may contain SOH."""
_TAGS: Final[list[int]] = [tag for name, tag in vars(tags).items() if name.isupper()]
_SLOTS_BY_TEXT: Final = {str(tag): slot for slot, tag in enumerate(_TAGS, 1)}
_SLOTS: Final = bytes([_SLOTS_BY_TEXT.get(str(tag), 0) for tag in range(10_000)])
"""Maps a tag number to its index in `Message._values`. Tags not in tags.py map to index 0, which stays empty."""
_TAG_TEXTS: Final = {tag: str(tag) for tag in _TAGS}
_RARE_TAGS: Final[frozenset[str]] = frozenset((*CHECKED, *ROUTES))
_NAMED_RARE_TAGS: Final[list[int]] = [tag for tag in _TAGS if str(tag) in _RARE_TAGS]
_RARE_SLOT: Final = 1 + len(_TAGS)
"""The index in `Message._values` that is set if the message has one of the _RARE_TAGS that are not in tags.py."""
_SLOT_COUNT: Final = 1 + _RARE_SLOT
_OF_DATA: Final = 255
_HIGH_TAG: Final[i64] = 10_000
_OTHER_SLOTS: Final = {**dict.fromkeys(_RARE_TAGS, _RARE_SLOT), **dict.fromkeys(DATA_TAGS, _OF_DATA)}
_READ_SLOTS: Final = bytes([slot or _OTHER_SLOTS.get(str(tag), 0) for tag, slot in enumerate(_SLOTS)]) + b"\0"
"""Maps a tag to its index in `Message._values`, or to _OF_DATA for a raw data length. High tags use the last entry."""

_START: Final = b"8=FIX"
_FIRST_FIELD: Final = f"{tags.MSG_TYPE}="
_HEAD: Final = re.compile(rb"8=(FIX[^\x01]{0,8})\x019=([0-9]{1,16})\x01")
_MAX_HEAD_BYTES: Final = 33
_USUAL_HEAD_BYTES: Final = 16
_WRITTEN_HEAD: Final = f"8={VERSION}{SOH}9=%d{SOH}".encode()
_WRITTEN_HEADS: Final = [_WRITTEN_HEAD % length for length in range(1_000)]
_TRAILERS: Final = [b"10=%03d\x01" % checksum for checksum in range(1_000)]
_CHECKSUMS: Final = {b"\x01" + trailer: checksum for checksum, trailer in enumerate(_TRAILERS)}
_SUMMED_BYTES: Final = 512
"""For up to this many ASCII bytes, the lower half of an Adler-32 is their exact sum."""
_EVEN_BYTES: Final = 0x00FF_00FF_00FF_00FF
_TRAILER_BYTES: Final = 7
_WHOLE: Final = re.compile(r"-?[0-9]{1,18}")
_NUMBER: Final = re.compile(r"(-?)(?=\.?[0-9])([0-9]*)(?:\.([0-9]*))?")
_DATE: Final = re.compile(r"[0-9]{8}")
_SECOND: Final = re.compile(r"([0-9]{8})-([01][0-9]|2[0-3]):([0-5][0-9]):([0-5][0-9]|60)")
_SECOND_CHARACTERS: Final = 17
_FRACTION_DIGITS: Final = 12
_POWERS: Final[list[int]] = [10**power for power in range(10)]
_DIGITS: Final = [b"%d" % number for number in range(10_000)]
_FOUR_DIGITS: Final = [b"%04d" % number for number in range(10_000)]
_EPOCH: Final = date(1970, 1, 1)


class GarbledError(Exception):
    """Some bytes were not a message, and were skipped. Reading can go on."""


class TooLongError(Exception):
    """A message, or a run of garbage, exceeds MAX_MESSAGE_BYTES. Reading cannot go on."""


class FieldError(Exception):
    """A field is missing or invalid, so the message gets a Reject. `reason` is its SessionRejectReason (373)."""

    def __init__(self, tag: int, reason: int, problem: str) -> None:
        super().__init__(f"tag {tag} {problem}")
        self.tag = tag
        self.reason = reason


@final
@mypyc_attr(acyclic=True)
class Message:
    """An incoming message, or one entry of a repeating group. Getters take tags from tags.py, and raise FieldError.

    `body` is the text from MsgType up to, but not including, CheckSum.
    """

    __slots__ = ("_known_parts", "_values", "body", "kind", "version")

    def __init__(self, parts: list[str] | None, body: str, version: str) -> None:
        """Parses `parts`, or `body` if `parts` is None. Raises GarbledError."""
        self._known_parts = parts
        self.body = body
        self.version = version
        values = _table_of_plain(body) if IS_COMPILED and parts is None else None
        self._values = _table_of(self._parts()) if values is None else values
        self.kind = body[3 : body.find(SOH)] if parts is None else parts[0][3:]

    def _parts(self) -> list[str]:
        """Returns the fields as TAG=VALUE strings, in their order."""
        parts = self._known_parts
        if parts is None:
            parts = self._known_parts = self.body.split(SOH)
            parts.pop()
        return parts

    def get(self, tag: int) -> str | None:
        value = self._values[_SLOTS[tag]]
        if value is not None and not value:
            raise self._fault_of(tag)
        return value

    def text(self, tag: int) -> str:
        value = self._values[_SLOTS[tag]]
        if not value:
            raise self._fault_of(tag)
        return value

    def unchecked(self, tag: int) -> str | None:
        """Returns the field's value, None if it is missing, or "" if it is empty or repeated. Never raises."""
        return self._values[_SLOTS[tag]]

    def _fault_of(self, tag: int) -> FieldError:
        count = len(self._places_of(tag))
        if count == 0:
            return FieldError(tag, MISSING, "is required")
        if count == 1:
            return FieldError(tag, EMPTY, "has no value")
        return FieldError(tag, REPEATED, "appears more than once")

    def _places_of(self, tag: int) -> list[int]:
        start = f"{tag}="
        return [at for at, part in enumerate(self._parts()) if part.startswith(start)]

    def has(self, tag: int) -> bool:
        return self._values[_SLOTS[tag]] is not None

    def first_of(self, wanted: list[int]) -> int:
        """Returns the first of these tags that the message has, or 0."""
        values = self._values
        for tag in wanted:
            if values[_SLOTS[tag]] is not None:
                return tag
        return 0

    def has_rare_fields(self) -> bool:
        """Whether the message has a routing tag or a tag that may be refused. If not, callers can skip slow checks."""
        return self._values[_RARE_SLOT] is not None or self.first_of(_NAMED_RARE_TAGS) != 0

    def fields(self) -> list[tuple[str, str]]:
        pairs = [part.partition("=") for part in self._parts()]
        return [(pair[0], pair[2]) for pair in pairs]

    def name(self, tag: int) -> str:
        """Returns a required text field, after checking that it is short enough to echo back."""
        value = self.text(tag)
        if len(value) > MAX_NAME_CHARACTERS:
            raise FieldError(tag, WRONG_VALUE, f"has more than {MAX_NAME_CHARACTERS} characters")
        return value

    def choice(self, tag: int, allowed: str) -> str:
        """Returns a required one-character field, which must be one of the characters in `allowed`."""
        value = self.text(tag)
        if len(value) != 1 or value not in allowed:
            raise FieldError(tag, WRONG_VALUE, f"must be one of {' '.join(allowed)}")
        return value

    def flag(self, tag: int) -> bool:
        """Returns a Y/N field as a bool. A missing field is False."""
        value = self.get(tag)
        if value is not None and value not in {"Y", "N"}:
            raise FieldError(tag, WRONG_FORMAT, "must be Y or N")
        return value is not None and value == "Y"

    def whole(self, tag: int) -> int:
        value = self.text(tag)
        is_negative = value.startswith("-")
        whole = _whole_from(value, 1 if is_negative else 0)
        if whole < 0:
            raise FieldError(tag, WRONG_FORMAT, f"must be an integer of at most {_WHOLE_DIGITS} digits")
        return -whole if is_negative else whole

    def number(self, tag: int) -> Number:
        """Returns a decimal in lowest terms. It may be too large or too precise for a command."""
        value = self.text(tag)
        number = _NUMBERS.get(value)
        if number is None:
            number = _number_of(tag, value)
            if len(value) <= _MAX_DIGITS:
                _keep(_NUMBERS, value, number)
        return number

    def time(self, tag: int) -> int:
        """Returns a UTC timestamp in nanoseconds since the epoch."""
        value = self.text(tag)
        second = value[:_SECOND_CHARACTERS]
        second_ns = _SECONDS.get(second) or _start_of_second(second)
        digits = len(value) - _SECOND_CHARACTERS - 1
        if second_ns is not None and digits < 0:
            return second_ns
        fraction: int = _whole_from(value, _SECOND_CHARACTERS + 1)
        if second_ns is None or fraction < 0 or digits > _FRACTION_DIGITS or value[_SECOND_CHARACTERS] != ".":
            raise FieldError(tag, WRONG_FORMAT, "must be a time in UTC, such as 20270131-23:59:59.000")
        return second_ns + (fraction * _POWERS[9 - digits] if digits <= 9 else fraction // _POWERS[digits - 9])

    def day(self, tag: int) -> int:
        """Returns a YYYYMMDD field as midnight UTC, in nanoseconds since the epoch."""
        value = self.text(tag)
        day_ns = None if _DATE.fullmatch(value) is None else _start_of_day(value)
        if day_ns is None:
            raise FieldError(tag, WRONG_FORMAT, "must be a date, such as 20270131")
        return day_ns

    def group(self, count_tag: int, first_tag: int) -> list[Message]:
        """Returns the entries of a repeating group. The last entry also has the fields that follow the group."""
        count, parts, starts = self.whole(count_tag), self._parts(), self._places_of(first_tag)
        if len(starts) != count:
            problem = f"is {count}, but tag {first_tag} appears {len(starts)} times"
            raise FieldError(count_tag, WRONG_GROUP_COUNT, problem)
        if not starts:
            return []
        if not parts[starts[0] - 1].startswith(f"{count_tag}="):
            raise FieldError(count_tag, WRONG_GROUP_ORDER, f"must be followed by tag {first_tag}")
        ends = [*starts[1:], len(parts)]
        entries = [parts[start : ends[place]] for place, start in enumerate(starts)]
        return [Message(entry, "", self.version) for entry in entries]


def parse(body: str, version: str = VERSION) -> Message:
    """Parses a message body, which must end with SOH. Raises GarbledError."""
    if not body.startswith(_FIRST_FIELD):
        raise GarbledError("MsgType (35) is not the third field")
    return Message(None, body, version)


def _table_of(parts: list[str]) -> list[str | None]:
    """Builds the table of values by tag index. A repeated tag gets "". Rejoins split raw data fields in `parts`."""
    values: list[str | None] = [None] * _SLOT_COUNT
    for at, part in enumerate(parts):
        tag, equals, value = part.partition("=")
        slot = _SLOTS_BY_TEXT.get(tag, 0) if equals else 0
        if slot != 0:
            values[slot] = value if values[slot] is None else ""
        elif _other_tag(parts, at) in _RARE_TAGS:
            values[_RARE_SLOT] = ""
    return values


def _table_of_plain(body: str) -> list[str | None] | None:
    """Builds the table of values by tag index in one pass over the body. When compiled, this beats splitting it.

    Returns None if the message has a raw data field, or a tag that is malformed or has a leading zero.
    """
    values: list[str | None] = [None] * _SLOT_COUNT
    at: i64 = 0
    size: i64 = len(body)
    while at < size:
        end: i64 = body.find(SOH, at)
        if end < 0:
            return None
        tag: i64 = 0
        character: i64 = ord(body[at])
        while character != 61:  # "="
            tag = min(10 * tag + character - 48, _HIGH_TAG)
            if character < 48 or character > 57 or tag == 0:
                return None
            at += 1
            character = ord(body[at])
        slot: i64 = _READ_SLOTS[tag]
        if tag == 0 or slot == _OF_DATA:
            return None
        if slot != 0:
            values[slot] = body[at + 1 : end] if values[slot] is None else ""
        at = end + 1
    return values


def _other_tag(parts: list[str], at: int) -> str:
    """Validates a field whose tag is not in tags.py, and returns the tag."""
    tag, equals, value = parts[at].partition("=")
    if not equals or not tag.isdecimal():
        raise GarbledError("a field is not TAG=VALUE")
    if tag in DATA_TAGS:
        _join_data(parts, at + 1, tag, value)
    return tag


def _whole_from(text: str, at: i64) -> i64:
    """Parses the digits from `at` to the end. Returns -1 unless they are 1 to 18 digits."""
    size: i64 = len(text)
    if size <= at or size - at > _WHOLE_DIGITS:
        return -1
    if not IS_COMPILED:
        return int(digits) if (digits := text[at:]).isdecimal() else -1
    whole: i64 = 0
    while at < size:
        digit: i64 = ord(text[at]) - 48
        if digit < 0 or digit > 9:
            return -1
        whole = 10 * whole + digit
        at += 1
    return whole


def _join_data(parts: list[str], at: int, length_tag: str, length: str) -> None:
    """Rejoins a data field at `at` that was split at the SOH bytes inside it."""
    tag = DATA_TAGS[length_tag]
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
class _Head:
    """A message's parsed BeginString (`version`) and BodyLength (`length`). The two fields take `size` bytes."""

    __slots__ = ("length", "size", "version")

    def __init__(self, version: str, length: i64, size: i64) -> None:
        self.version = version
        self.length = length
        self.size = size


_HEADS: Final[dict[bytes, _Head]] = {}
"""Caches the parsed BeginString and BodyLength, keyed by a message's first bytes."""
_NUMBERS: Final[dict[str, Number]] = {}
_SECONDS: Final[dict[str, int]] = {}


def _keep(known: dict[Any, Any], text: object, value: object) -> None:
    if len(known) >= _MOST_KEPT:
        known.clear()
    known[text] = value


def _head_at(data: bytes, at: int) -> _Head | None:
    first_bytes = data[at : at + _USUAL_HEAD_BYTES]
    head = _HEADS.get(first_bytes)
    if head is None and (match := _HEAD.match(data, at)) is not None:
        head = _Head(match[1].decode("latin-1"), int(match[2]), len(match[0]))
        if head.size <= _USUAL_HEAD_BYTES:
            _keep(_HEADS, first_bytes, head)
    return head


@final
class Reader:
    """Finds the messages in the bytes of one connection, in time linear in the number of bytes."""

    __slots__ = ("_at", "_data", "_skipped_bytes")

    def __init__(self) -> None:
        self._data = b""
        self._at = 0
        self._skipped_bytes = 0
        """How many bytes were skipped since the last valid message."""

    @property
    def unread_bytes(self) -> int:
        return len(self._data) - self._at

    def feed(self, data: bytes) -> None:
        self._data = self._data[self._at :] + data
        self._at = 0

    def read(self) -> Message | None:
        """Returns the next message, or None if it is not complete yet. Raises GarbledError and TooLongError."""
        data, at = self._data, self._at
        if at == len(data):
            self._data, self._at = b"", 0
            return None
        head = _head_at(data, at)
        if head is None:
            rest = data[at : at + _MAX_HEAD_BYTES]
            if len(rest) < _MAX_HEAD_BYTES and rest.count(1) < 2 and _START.startswith(rest[: len(_START)]):
                self._data, self._at = rest, 0
                return None
            raise self._skip(self._next_start(), "the message does not begin with BeginString (8) and BodyLength (9)")
        start: int = at + head.size
        end: int = start + head.length
        after = end + _TRAILER_BYTES
        if after - at > MAX_MESSAGE_BYTES:
            raise TooLongError(f"a message has more than {MAX_MESSAGE_BYTES} bytes")
        if after > len(data):
            return None
        checksum = _CHECKSUMS.get(data[end - 1 : after])
        if checksum is None:
            raise self._skip(self._next_start(), "BodyLength (9) is wrong")
        if checksum != _checksum(data, at, end):
            raise self._skip(after, "CheckSum (10) is wrong")
        try:
            message = parse(data[start:end].decode("latin-1"), head.version)
        except GarbledError as error:
            raise self._skip(after, str(error)) from None
        self._at, self._skipped_bytes = after, 0
        return message

    def _next_start(self) -> int:
        """Returns the offset of the next `8=FIX`, or of a partial one at the end of the buffer."""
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


def _checksum(data: bytes, at: i64, end: i64) -> i64:
    """Returns the byte sum modulo 256. Compiled, it adds 8 bytes at a time; interpreted, Adler-32 beats `sum`."""
    if not IS_COMPILED:
        part = data[at:end]
        return (adler32(part, 0) if len(part) <= _SUMMED_BYTES and part.isascii() else sum(part)) & 0xFF
    total: i64 = 0
    while at + 8 <= end:
        word = read_i64_le(data, at)
        total = (total + (word & _EVEN_BYTES) + (word >> 8 & _EVEN_BYTES)) & _EVEN_BYTES
        at += 8
    total += (total >> 16) + (total >> 32) + (total >> 48)
    while at < end:
        total += data[at]
        at += 1
    return total & 0xFF


def _number_of(tag: int, text: str) -> Number:
    match = _NUMBER.fullmatch(text)
    if match is None:
        raise FieldError(tag, WRONG_FORMAT, "must be a decimal number without an exponent, such as 100.25")
    fraction: str = (match[3] or "").rstrip("0")
    digits: str = (match[2] + fraction).lstrip("0")
    if len(digits) > _MAX_DIGITS:
        raise FieldError(tag, WRONG_VALUE, f"has more than {_MAX_DIGITS} digits")
    return Number(int(match[1] + (digits or "0")), len(fraction))


def _start_of_second(text: str) -> int | None:
    match = _SECOND.fullmatch(text)
    day_ns = None if match is None else _start_of_day(match[1])
    if match is None or day_ns is None:
        return None
    second_ns = day_ns + (int(match[2]) * 3600 + int(match[3]) * 60 + int(match[4])) * SECOND_NS
    _keep(_SECONDS, text, second_ns)
    return second_ns


def _start_of_day(digits: str) -> int | None:
    try:
        return (date(int(digits[:4]), int(digits[4:6]), int(digits[6:])) - _EPOCH).days * DAY_NS
    except ValueError:
        return None


# --- Writing ---------------------------------------------------------------------------------------------------------

Field = tuple[int, str | int | None]
"""A tag and its value. A field without a value is left out."""


class Outgoing(NamedTuple):
    """A message without header and trailer."""

    kind: str
    body: str


@final
class LongMessage:
    """A large message body, kept in pieces because copying or checksumming it at once would block the event loop.

    Call `begin` for the header, and then `next_bytes` until `is_written` is true.
    """

    __slots__ = ("_pieces", "_sum", "has_begun", "kind", "unwritten_bytes")

    def __init__(self, kind: str, pieces: Iterable[bytes]) -> None:
        self.kind = kind
        self.has_begun = False
        self._pieces = deque([piece for piece in pieces if piece])
        self.unwritten_bytes = sum([len(piece) for piece in self._pieces])
        self._sum: int = 0
        assert self._pieces, "a long message has a body"

    @property
    def is_written(self) -> bool:
        return self.unwritten_bytes == 0

    def begin(self, header: bytes) -> bytes:
        """Returns the message's first bytes, up to the end of `header`, which begins with MsgType."""
        data = _WRITTEN_HEAD % (len(header) + self.unwritten_bytes) + header
        self.has_begun, self._sum = True, _checksum(data, 0, len(data))
        return data

    def next_bytes(self) -> bytes:
        piece = self._pieces.popleft()
        self.unwritten_bytes -= len(piece)
        more: int = _checksum(piece, 0, len(piece))
        self._sum = (self._sum + more) & 0xFF
        return piece if self._pieces else piece + _TRAILERS[self._sum]


@final
@mypyc_attr(acyclic=True)
class Numbered:
    """A report's body with its MsgSeqNum. `made_at_ns` becomes the OrigSendingTime if it is resent."""

    __slots__ = ("body", "kind", "made_at_ns", "number")

    def __init__(self, number: int, kind: str, body: bytes, made_at_ns: int) -> None:
        self.number = number
        self.kind = kind
        self.body = body
        self.made_at_ns = made_at_ns


def written(fields: Iterable[Field]) -> str:
    parts: list[str] = []
    for tag, value in fields:
        if value is not None and value != "":
            parts.append(f"{_TAG_TEXTS[tag]}={value}{SOH}")
    return "".join(parts)


def outgoing(kind: str, *fields: Field) -> Outgoing:
    return Outgoing(kind, written(fields))


def encoded(text: str) -> bytes:
    """Encodes text as Latin-1. A character that Latin-1 lacks becomes `?`."""
    return text.encode("latin-1", "replace")


def digits_of(number: i64) -> bytes:
    if number < 10_000:
        return _DIGITS[number]
    return digits_of(number // 10_000) + _FOUR_DIGITS[number % 10_000] if IS_COMPILED else b"%d" % number


def framed(body: str) -> bytes:
    """Adds BeginString, BodyLength and CheckSum to `body`, which begins with MsgType."""
    return framed_bytes(encoded(body))


def framed_bytes(body: bytes) -> bytes:
    length = len(body)
    data = (_WRITTEN_HEADS[length] if length < len(_WRITTEN_HEADS) else _WRITTEN_HEAD % length) + body
    return data + _TRAILERS[_checksum(data, 0, len(data))]


@lru_cache(maxsize=16)
def time_text(time_ns: int) -> str:
    """Formats a FIX timestamp: UTC, with milliseconds."""
    return f"{_second_text(time_ns // SECOND_NS)}.{time_ns // 1_000_000 % 1000:03}"


@lru_cache(maxsize=16)
def _second_text(time_s: int) -> str:
    day = _EPOCH + timedelta(seconds=time_s)
    return f"{day:%Y%m%d}-{time_s // 3600 % 24:02}:{time_s // 60 % 60:02}:{time_s % 60:02}"
