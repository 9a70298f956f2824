# Compiled with mypyc.
"""Building blocks for reading and writing canonical CBOR, and a decoder that rejects all tags."""

from typing import IO, TYPE_CHECKING, Any, Final, NoReturn, cast

import cbor2
from librt.strings import BytesWriter, read_i32_be, read_i64_be, write_i16_be, write_i32_be, write_i64_be
from mypy_extensions import i64

from raftbook.vocabulary.yielding import let_others_run

if TYPE_CHECKING:
    from collections.abc import Callable

_PIECE_BYTES: Final = 65_536
_MAX_DEPTH: Final = 4
"""The maximum nesting of a message between nodes: message, runs, run, raw commands."""

NULL: Final = 0xF6
FALSE: Final = 0xF4
TRUE: Final = 0xF5
UNSIGNED: Final = 0x00
NEGATIVE: Final = 0x20
BYTES: Final = 0x40
TEXT: Final = 0x60
ARRAY: Final = 0x80

HEAD_SIZES: Final = bytes([1] * 24 + [2, 3, 5, 9] + [1] * 4) * 8
"""The size of an item's head, indexed by its first byte. Compiled code reads a bytes table without a call."""
SHORT_TEXT_SIZES: Final = bytes([1 + first - TEXT if TEXT <= first < TEXT + 24 else 0 for first in range(256)])
"""The total size of a text item shorter than 24 bytes, indexed by its first byte. 0 for all other items."""


def write_head(out: BytesWriter, major_type: int, value: i64) -> None:
    """Writes the head of a CBOR item in its shortest form. For an integer, the head is the whole item."""
    # librt's functions need variables of type int, and write signed integers: see `event_bytes.write_integer`.
    if value < 24:
        short: int = major_type | value
        out.append(short)
    elif value < 0x100:
        byte: int = value
        out.append(major_type | 24)
        out.append(byte)
    elif value < 0x1_0000:
        signed: int = value - 2 * (value & 0x8000)
        out.append(major_type | 25)
        write_i16_be(out, signed)
    elif value < 0x1_0000_0000:
        wide: int = value - 2 * (value & 0x8000_0000)
        out.append(major_type | 26)
        write_i32_be(out, wide)
    else:
        out.append(major_type | 27)
        write_i64_be(out, value)


def write_item(out: BytesWriter, value: object) -> None:
    """Writes an integer, a string, bytes, a bool, None, or a list or tuple of these. O(size)."""
    if value is None:
        out.append(NULL)
    elif isinstance(value, str):
        raw = value.encode()
        write_head(out, TEXT, len(raw))
        out.write(raw)
    elif isinstance(value, bool):
        out.append(TRUE if value else FALSE)
    elif isinstance(value, int):
        if value >> 62 == 0:
            write_head(out, UNSIGNED, value)
        elif value >> 62 == -1:
            write_head(out, NEGATIVE, -1 - value)
        else:
            out.write(cbor2.dumps(value, canonical=True))
    elif isinstance(value, tuple):
        write_head(out, ARRAY, len(value))
        for item in value:
            if item is None:  # Inlined, because most fields are None and a call is slow.
                out.append(NULL)
            else:
                write_item(out, item)
    elif isinstance(value, list):
        write_item(out, tuple(value))
    else:
        assert isinstance(value, bytes), f"{type(value).__name__} has no form here"
        write_head(out, BYTES, len(value))
        out.write(value)


def encode_item(value: object) -> bytes:
    """Returns the canonical CBOR of any value that `write_item` accepts. O(size)."""
    out = BytesWriter()
    write_item(out, value)
    return out.getvalue()


def head(major_type: int, value: int) -> bytes:
    """Returns the bytes that `write_head` writes."""
    out = BytesWriter()
    write_head(out, major_type, value)
    return out.getvalue()


def refuse_tag(*_: object) -> NoReturn:
    raise ValueError("CBOR tags are not supported; send plain values, and numbers with decimals as text")


class _EveryTagRefused(dict[int, "Callable[[object, object], NoReturn]"]):
    """A table that refuses every tag. Without it, cbor2 interprets some of them as regular expressions, shared
    references or numbers with gigantic exponents.
    """

    def __contains__(self, _tag: object) -> bool:
        return True

    def __getitem__(self, _tag: int) -> Callable[[object, object], NoReturn]:
        return refuse_tag

    def get(self, _tag: int, _default: object = None) -> Callable[[object, object], NoReturn]:
        return refuse_tag


WITHOUT_TAGS: Final[dict[str, Any]] = {
    "semantic_decoders": _EveryTagRefused(),
    "tag_hook": refuse_tag,
    "strict_hashable_types": True,
}
"""The options that make cbor2's decoders reject tags."""


def load(raw: bytes, max_depth: int) -> object:
    """Decodes the first CBOR item of `raw`. On invalid input, cbor2 raises CBORError or another exception."""
    decoded: object = cbor2.loads(raw, max_depth=max_depth, allow_indefinite=False, **WITHOUT_TAGS)
    return decoded


def load_in_pieces(raw: bytes, max_depth: int) -> object:
    """Like `load`, but reads large data in pieces, so that other threads can run in between."""
    file = cast("IO[bytes]", _InPieces(raw))
    decoded: object = cbor2.load(
        file, read_size=_PIECE_BYTES, max_depth=max_depth, allow_indefinite=False, **WITHOUT_TAGS
    )
    return decoded


class _InPieces:
    """A file object over bytes that lets other threads run at each read. cbor2 holds the GIL between reads."""

    def __init__(self, raw: bytes) -> None:
        self._raw = raw
        self._position = 0

    def read(self, size: int) -> bytes:
        let_others_run()
        piece = self._raw[self._position : self._position + size]
        self._position += len(piece)
        return piece

    def readable(self) -> bool:
        return True

    def seekable(self) -> bool:
        """cbor2 reads ahead only in a seekable file."""
        return True

    def seek(self, offset: int, whence: int = 0) -> int:
        """cbor2 seeks back over the bytes that it read ahead but did not need."""
        self._position = offset + (0, self._position, len(self._raw))[whence]
        return self._position


def head_at(raw: bytes, at: i64, major_type: i64) -> i64:
    """Returns the value or length in the CBOR item header at offset `at`.

    Raises ValueError if the item is not of `major_type`, or its header is not in the shortest form.
    """
    value: i64 = raw[at] - major_type
    if value < 24:
        if value >= 0:
            return value
    elif value == 24:
        value = raw[at + 1]
        if value >= 24:
            return value
    elif value == 25:
        value = raw[at + 1] << 8 | raw[at + 2]
        if value >= 0x100:
            return value
    elif value == 26:
        four_bytes: int = read_i32_be(raw, at + 1)
        value = four_bytes & 0xFFFF_FFFF
        if value >= 0x1_0000:
            return value
    elif value == 27:
        value = read_i64_be(raw, at + 1)
        if value >= 0x1_0000_0000:
            return value
    raise ValueError("an item of another type, or not in its shortest form")


def size_of_string(raw: bytes, at: i64, major_type: i64) -> i64:
    """The size of the text or bytes at `at`, with the head. Raises as `head_at`, or IndexError."""
    size = head_at(raw, at, major_type)
    if size > len(raw):  # Check first: in compiled code, the sum below could overflow.
        raise IndexError("it is cut short")
    return HEAD_SIZES[raw[at]] + size


class CborReader:
    """Reads canonical CBOR item by item, and builds objects only for the items that the caller asks for.

    Raises ValueError or IndexError if an item has an unexpected type, or is not in its shortest form.
    """

    __slots__ = ("at", "raw")

    def __init__(self, raw: bytes, at: i64) -> None:
        self.raw = raw
        self.at = at

    def kind(self) -> i64:
        """The major type of the next item: 0 and 1 for integers, 2 bytes, 3 text, 4 an array, 7 a simple value."""
        first: i64 = self.raw[self.at]
        return first >> 5

    def head(self, major_type: i64) -> i64:
        """Reads the head of an item of this type. Returns an integer's value, or the length of a string or array."""
        at = self.at
        value = head_at(self.raw, at, major_type)
        self.at = at + HEAD_SIZES[self.raw[at]]
        return value

    def integer(self) -> i64:
        """Reads an integer. Raises ValueError if it does not fit a signed 64-bit field."""
        first: i64 = self.raw[self.at]
        return -1 - self.head(NEGATIVE) if NEGATIVE <= first < BYTES else self.head(UNSIGNED)

    def text_bytes(self) -> bytes:
        return self.take(self.head(TEXT))

    def take(self, size: i64) -> bytes:
        """Reads the next `size` bytes, such as the content of a string."""
        start = self.at
        if size > len(self.raw) - start:
            raise IndexError("it is cut short")
        self.at = start + size
        return self.raw[start : self.at]

    def simple(self) -> i64:
        """Reads a simple value, and returns its byte: NULL, FALSE or TRUE."""
        value: i64 = self.raw[self.at]
        if not 0xF4 <= value <= 0xF6:
            raise ValueError("not true, false or null")
        self.at += 1
        return value


def decode_item(raw: bytes) -> object:
    """Decodes one canonical CBOR item. Arrays become lists. Raises ValueError for invalid input. O(size).

    It is meant for messages between nodes, so it also rejects maps, floats, tags and negative numbers.
    """
    reader = CborReader(raw, 0)
    try:
        value = _read_item(reader, _MAX_DEPTH)
    except IndexError as error:
        raise ValueError("it is cut short") from error
    if reader.at != len(raw):
        raise ValueError("something follows after its end")
    return value


def _read_item(reader: CborReader, depth: int) -> object:
    first: i64 = reader.raw[reader.at]
    if first == NULL:
        reader.at += 1
        return None
    kind = first >> 5
    if kind == 0:
        return reader.head(UNSIGNED)
    if kind == 2:
        return reader.take(reader.head(BYTES))
    if kind == 4:
        if depth == 0:
            raise ValueError("it is nested too deeply")
        items = []
        left = reader.head(ARRAY)
        while left > 0:
            left -= 1
            items.append(_read_item(reader, depth - 1))
        return items
    if kind == 3:
        return reader.text_bytes().decode()
    if kind != 7:
        raise ValueError("no message has a negative number, a map or a tag")
    return reader.simple() == TRUE
