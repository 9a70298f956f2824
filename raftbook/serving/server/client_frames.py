# Compiled with mypyc.
"""A fast parser for the common kinds of WebSocket frames from clients (RFC 6455, section 5.2). Pure.

One read from a busy client holds dozens of small frames. The general parser of `websockets` takes longer for a frame
than the node takes to decode the order in it. So this file reads the *plain* frames (see `read_plain_frames`). All
other frames go to the library, which decides whether they are valid.
"""

from typing import Final, NamedTuple

from websockets.frames import apply_mask  # type: ignore[attr-defined]  # The one in C, where there is one.

# The first byte of a frame that is a whole message.
_TEXT: Final = 0x81
_BINARY: Final = 0x82
_MASKED: Final = 0x80
_LENGTH_OF_16_BITS: Final = 126
_LENGTH_OF_64_BITS: Final = 127
_MASK_BYTES: Final = 4
_unmasked: Final = apply_mask
_is_ascii: Final = bytes.isascii


class PlainFrames(NamedTuple):
    """The payloads of consecutive frames of one kind, and where each frame ends."""

    payloads: list[bytes]
    ends: list[int]
    is_text: bool


def read_plain_frames(data: bytes, at: int, max_count: int) -> PlainFrames:
    """Reads consecutive plain frames from `at`: complete, masked, final, under 64 KiB, and binary or ASCII text.

    It stops after `max_count`, before the first other frame, and where text changes to binary or back. O(bytes read).
    """
    payloads: list[bytes] = []
    ends: list[int] = []
    size = len(data)
    kind = _BINARY if at < size and data[at] == _BINARY else _TEXT
    while at + 2 + _MASK_BYTES <= size and data[at] == kind and len(ends) < max_count:
        length = data[at + 1] - _MASKED
        mask = at + 2
        if length == _LENGTH_OF_16_BITS:
            length = data[mask] << 8 | data[mask + 1]
            mask += 2
        elif length < 0 or length == _LENGTH_OF_64_BITS:
            break
        begin = mask + _MASK_BYTES
        at = begin + length
        if at > size:
            break
        payload = _unmasked(data[begin:at], data[mask:begin])
        if kind == _TEXT and not _is_ascii(payload):  # Let the library check that it is valid UTF-8.
            break
        payloads.append(payload)
        ends.append(at)
    return PlainFrames(payloads, ends, kind == _TEXT)


def frame_bytes(data: bytes, at: int) -> int | None:
    """Returns the size of the frame at `at`, including its header, or None if its length field is incomplete."""
    size = len(data)
    if at + 2 > size:
        return None
    length = data[at + 1] & ~_MASKED
    header_bytes = 2 + (_MASK_BYTES if data[at + 1] & _MASKED else 0)
    for marker, length_bytes in ((_LENGTH_OF_16_BITS, 2), (_LENGTH_OF_64_BITS, 8)):
        if length == marker:
            if at + 2 + length_bytes > size:
                return None
            return header_bytes + length_bytes + int.from_bytes(data[at + 2 : at + 2 + length_bytes], "big")
    return header_bytes + length
