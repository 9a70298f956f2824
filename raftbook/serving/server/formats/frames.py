# Compiled with mypyc.
"""Encodes messages as WebSocket frames (RFC 6455, section 5.2): JSON in text frames, CBOR in binary frames.

A server's frames are not masked, so the same frame can be sent to every client that gets the message.
"""

from collections.abc import Sequence
from enum import Enum
from struct import Struct
from typing import Final

import cbor2
from librt.strings import BytesWriter

from raftbook.formats.json import dumps

_FINAL_TEXT: Final = 0x81
_FINAL_BINARY: Final = 0x82
_LONGEST_SHORT: Final = 125
_LENGTH_OF_16_BITS: Final = 126
_LENGTH_OF_64_BITS: Final = 127
_short_head: Final = Struct(">BB").pack
_medium_head: Final = Struct(">BBH").pack
_long_head: Final = Struct(">BBQ").pack
_HEAD_WITHOUT_LENGTH: Final = _medium_head(_FINAL_TEXT, _LENGTH_OF_16_BITS, 0)


class Encoding(Enum):
    """The format of a WebSocket message. An answer has the encoding of its request."""

    JSON = "json"
    CBOR = "cbor"

    def frame(self, message: object) -> bytes:
        """The message as one whole frame."""
        if self is Encoding.JSON:
            return text_frame(dumps(message))
        return binary_frame(cbor2.dumps(message))


def text_frame(payload: bytes) -> bytes:
    return _frame(_FINAL_TEXT, payload)


def binary_frame(payload: bytes) -> bytes:
    return _frame(_FINAL_BINARY, payload)


def begin_text_frame(out: BytesWriter) -> None:
    """Starts a text frame in `out`. Write the payload next, then call `end_text_frame`. This avoids copying it."""
    out.truncate(0)
    out.write(_HEAD_WITHOUT_LENGTH)


def end_text_frame(out: BytesWriter) -> bytes:
    size_bytes = len(out) - len(_HEAD_WITHOUT_LENGTH)
    if not _LONGEST_SHORT < size_bytes < 1 << 16:
        return text_frame(out.getvalue()[len(_HEAD_WITHOUT_LENGTH) :])
    out[2] = size_bytes >> 8
    out[3] = size_bytes & 0xFF
    return out.getvalue()


def frame_in_pieces(encoding: Encoding, payload: Sequence[bytes]) -> list[bytes]:
    """Returns one frame as a list of chunks. A payload under 64 KiB is joined, and a longer one is not copied."""
    first_byte = _FINAL_BINARY if encoding is Encoding.CBOR else _FINAL_TEXT
    size_bytes = sum([len(piece) for piece in payload])
    if size_bytes < 1 << 16:
        return [_frame(first_byte, b"".join(payload))]
    return [_long_head(first_byte, _LENGTH_OF_64_BITS, size_bytes), *payload]


def _frame(first_byte: int, payload: bytes) -> bytes:
    size_bytes = len(payload)
    if size_bytes <= _LONGEST_SHORT:
        return _short_head(first_byte, size_bytes) + payload
    if size_bytes < 1 << 16:
        return _medium_head(first_byte, _LENGTH_OF_16_BITS, size_bytes) + payload
    return _long_head(first_byte, _LENGTH_OF_64_BITS, size_bytes) + payload
