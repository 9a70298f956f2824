"""Prepares raw input: unpacks gzip, and turns UTF-16 into UTF-8 without a byte-order mark.

Every line then ends with a line feed, whether the file has CR, CRLF or LF. The bytes of a workbook stay as they are.
"""

import codecs
import zlib
from collections.abc import Callable, Iterable, Iterator
from io import IncrementalNewlineDecoder
from typing import Final

from raftbook.errors import InvalidCommandError
from raftbook.extras.files.texts import encoding_of

type Step = Callable[[bytes, bool], Iterator[bytes]]
"""A decoding stage: takes (the next bytes, whether they are the last), and yields the converted bytes."""

_GZIP: Final = b"\x1f\x8b"
_ZSTANDARD: Final = b"\x28\xb5\x2f\xfd"
_GZIP_WINDOW: Final = 16 + zlib.MAX_WBITS
_HEAD_BYTES: Final = 64
_PIECE_BYTES: Final = 1 << 18
MAX_WHOLE_BYTES: Final = 1 << 28
"""The limit of what must be read whole, after unpacking. A table of a million orders has about a quarter of that."""

ZIP: Final = b"PK\x03\x04"
_XLS: Final = b"\xd0\xcf\x11\xe0"


def may_be_workbook(data: bytes) -> bool:
    return data.startswith((ZIP, _XLS))


def check_size(size_bytes: int) -> None:
    if size_bytes > MAX_WHOLE_BYTES:
        raise InvalidCommandError(
            f"the file holds more than {MAX_WHOLE_BYTES >> 20} MiB, the limit for a table or a JSON array; split it"
        )


def whole(pieces: Iterable[bytes]) -> bytes:
    """Joins the pieces. Raises InvalidCommandError as soon as they are too large."""
    data = bytearray()
    for piece in pieces:
        data += piece
        check_size(len(data))
    return bytes(data)


class Unpacker:
    """Unpacks and decodes a stream. It detects the encoding from the first bytes, never from the file's name."""

    def __init__(self) -> None:
        self._head = b""
        self._step: Step | None = None

    def feed(self, data: bytes, is_last: bool = False) -> Iterator[bytes]:
        """Yields this chunk's decoded bytes in pieces. Raises InvalidCommandError if the file is damaged or cut."""
        if self._step is None:
            data = self._head = self._head + data
            # Wait for enough bytes to detect the encoding, unless they already hold a whole line.
            if len(data) < _HEAD_BYTES and b"\n" not in data and not is_last:
                return
            self._step = _step_for(data)
        yield from self._step(data, is_last)


def _step_for(head: bytes) -> Step:
    if head.startswith(_GZIP):
        return _gunzip()
    if head.startswith(_ZSTANDARD):
        raise InvalidCommandError("this is a Zstandard file; unpack it with `zstd -d FILE`")
    if may_be_workbook(head):
        return lambda data, _is_last: iter([data])
    # Other text passes as it is. A table is decoded when its lines are complete.
    return _as_utf8(encoding_of(head) if b"\0" in head else "utf-8-sig")


def _gunzip() -> Step:
    gunzip, content = zlib.decompressobj(_GZIP_WINDOW), Unpacker()

    def step(data: bytes, is_last: bool) -> Iterator[bytes]:
        nonlocal gunzip
        while data:
            if gunzip.eof:  # A gzip file may have several members, and zero padding at the end.
                data = data.lstrip(b"\0")
                if not data:
                    break
                gunzip = zlib.decompressobj(_GZIP_WINDOW)
            try:
                piece = gunzip.decompress(data, _PIECE_BYTES)
            except zlib.error as error:
                detail = f"the gzip data is damaged ({error}); fetch or copy the file again"
                raise InvalidCommandError(detail) from error
            data = gunzip.unused_data if gunzip.eof else gunzip.unconsumed_tail
            yield from content.feed(piece)
        if is_last:
            if not gunzip.eof:
                raise InvalidCommandError("the file ends in the middle of its gzip data; fetch or copy it again")
            yield from content.feed(b"", is_last=True)

    return step


def _as_utf8(encoding: str) -> Step:
    lines = IncrementalNewlineDecoder(codecs.getincrementaldecoder(encoding)("surrogateescape"), translate=True)

    def step(data: bytes, is_last: bool) -> Iterator[bytes]:
        try:
            yield lines.decode(data, is_last).encode(errors="surrogateescape")
        except UnicodeError as error:
            raise InvalidCommandError(f"the file is not valid UTF-16 ({error}); save it as UTF-8") from error

    return step
