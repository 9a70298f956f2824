# Compiled with mypyc.
"""Frames the peers' messages in the byte stream of a connection. Pure; transport.py does the I/O.

    size of the payload   4 bytes, big-endian
    CRC32C                4 bytes, of the epoch and the payload
    epoch                 8 bytes, the number that the receiver chose for this connection; 0 until it is known
    payload               one encoded message, or empty for a keep-alive

TCP's own checksum has only 16 bits, and the network card often computes it, so it misses faults in the host. A follower
stores what it receives permanently in its log. Therefore each frame has a strong checksum, which takes 50 µs per MiB.
The epoch ensures that bytes of an earlier connection are never mistaken for bytes of this one.
"""

import struct
from functools import lru_cache
from typing import Final

import google_crc32c

from raftbook.errors import ProtocolError

HANDSHAKE_EPOCH: Final = 0
KEEP_ALIVE: Final = b""

_HEADER: Final = struct.Struct(">IIQ")
_EPOCH: Final = struct.Struct(">Q")
HEADER_SIZE_BYTES: Final = _HEADER.size


@lru_cache(maxsize=1024)
def _checksum_of_epoch(epoch: int) -> int:
    checksum: int = google_crc32c.value(_EPOCH.pack(epoch))
    return checksum


def frame_header(epoch: int, payload: bytes) -> bytes:
    """Returns the header to send before `payload`. O(size) for the checksum, but the payload is not copied."""
    return _HEADER.pack(len(payload), google_crc32c.extend(_checksum_of_epoch(epoch), payload), epoch)


def encode_frame(epoch: int, payload: bytes) -> bytes:
    return frame_header(epoch, payload) + payload


class FrameDecoder:
    """Splits a byte stream into the payloads of its frames, however the bytes arrive.

    Call `receive` with each chunk, and then `next_payload` until it returns None. The buffer holds at most one frame of
    the allowed size plus one chunk, since an oversized frame is refused as soon as its header arrives.
    """

    def __init__(self, *, epoch: int, max_payload_size_bytes: int) -> None:
        self._buffer = bytearray()
        self._position = 0
        self.expect(epoch=epoch, max_payload_size_bytes=max_payload_size_bytes)

    def expect(self, *, epoch: int, max_payload_size_bytes: int) -> None:
        """Sets the epoch and the size limit for all frames that `next_payload` has not returned yet."""
        self._epoch = epoch
        self._max_payload_size_bytes = max_payload_size_bytes

    def receive(self, data: bytes) -> None:
        if self._position:
            del self._buffer[: self._position]
            self._position = 0
        self._buffer += data

    def next_payload(self) -> bytes | None:
        """Returns the next complete payload, or None if more bytes are needed. O(size).

        Raises ProtocolError for a frame that is too large, damaged, or from another connection. The decoder is unusable
        after that, since the start of the next frame is unknown.
        """
        start = self._position + HEADER_SIZE_BYTES
        if len(self._buffer) < start:
            return None
        size_bytes, checksum, epoch = _HEADER.unpack_from(self._buffer, self._position)
        if size_bytes > self._max_payload_size_bytes:
            raise ProtocolError(f"received a frame of {size_bytes} bytes; the limit is {self._max_payload_size_bytes}")
        if epoch != self._epoch:
            raise ProtocolError("received a frame that belongs to another connection: its epoch is different")
        end = start + size_bytes
        if len(self._buffer) < end:
            return None
        with memoryview(self._buffer) as view:
            payload = bytes(view[start:end])
        if google_crc32c.extend(_checksum_of_epoch(epoch), payload) != checksum:
            raise ProtocolError(f"received a damaged frame of {size_bytes} bytes: its checksum is wrong")
        self._position = end
        return payload
