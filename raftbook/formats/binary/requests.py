# Compiled with mypyc.
"""Encodes and decodes a client's messages: `[[id, wait_ms, h'command'], …]` in CBOR. A stamp is a fourth item."""

from collections.abc import Sequence
from struct import Struct
from typing import Final, final

from mypy_extensions import i64, mypyc_attr

from raftbook.errors import InvalidCommandError
from raftbook.formats.binary import MAX_COMMANDS, MAX_WAIT_MS
from raftbook.vocabulary.cbor import ARRAY, BYTES, NULL, UNSIGNED, CborReader, encode_item, head
from raftbook.vocabulary.codes import NONE
from raftbook.vocabulary.stamps import Stamp, checked_stamp

_MAX_BYTES: Final = (64 << 10) - 3
"""The maximum size of the requests in one message. Nodes accept 64 KiB, and the array's header needs up to 3 bytes."""
_STAMP: Final = Struct(">QIIQ")


@final
@mypyc_attr(acyclic=True)
class RawRequest:
    """A request whose command is not validated yet. `wait_ms` is NONE if the client did not send it."""

    __slots__ = ("command", "request_id", "stamp", "wait_ms")

    def __init__(self, request_id: i64, wait_ms: i64, command: bytes) -> None:
        self.request_id = request_id
        self.wait_ms = wait_ms
        self.command = command
        self.stamp: Stamp | None = None


def encode_request(request_id: int, wait_ms: int | None, command: bytes, stamp: Stamp | None = None) -> bytes:
    if stamp is not None:
        return encode_item((request_id, wait_ms, command, _STAMP.pack(*stamp)))
    return encode_item((request_id, wait_ms, command))


def messages_of(requests: Sequence[bytes]) -> list[bytes]:
    """Packs the encoded requests into as few messages as the limits allow."""
    messages: list[bytes] = []
    first = size_bytes = 0
    for place, request in enumerate(requests):
        if place - first == MAX_COMMANDS or size_bytes + len(request) > _MAX_BYTES:
            messages.append(_message(requests[first:place]))
            first, size_bytes = place, 0
        size_bytes += len(request)
    if requests:
        messages.append(_message(requests[first:]))
    return messages


def _message(requests: Sequence[bytes]) -> bytes:
    return head(ARRAY, len(requests)) + b"".join(requests)


def read_requests(message: bytes) -> list[RawRequest]:
    """Parses a message into its requests. Raises InvalidCommandError if it is malformed. O(size)."""
    reader = CborReader(message, 0)
    requests: list[RawRequest] = []
    try:
        count = reader.head(ARRAY)
    except IndexError, ValueError:
        raise _not_a_message("it is not a CBOR array") from None
    if not 1 <= count <= MAX_COMMANDS:
        raise _not_a_message(f"it has {count} elements")
    try:
        while len(requests) < count:
            requests.append(_read_request(reader))
    except (IndexError, ValueError) as error:
        fault = "it is cut short" if isinstance(error, IndexError) else str(error)
        raise _not_a_message(f"element {len(requests) + 1} is not valid ({fault})") from None
    if reader.at != len(message):
        raise _not_a_message("bytes follow after its end")
    return requests


def _read_request(reader: CborReader) -> RawRequest:
    count = reader.head(ARRAY)
    if count not in (3, 4):
        raise ValueError("it does not have three or four items")
    request_id = reader.head(UNSIGNED)
    wait_ms: i64 = NONE
    if reader.raw[reader.at] == NULL:
        reader.at += 1
    else:
        wait_ms = reader.head(UNSIGNED)
    if wait_ms > MAX_WAIT_MS:
        raise ValueError(f"wait_ms is above {MAX_WAIT_MS}")
    request = RawRequest(request_id, wait_ms, reader.take(reader.head(BYTES)))
    if count == 4:
        stamp = reader.take(reader.head(BYTES))
        if len(stamp) != _STAMP.size:
            raise ValueError(f"its stamp does not have {_STAMP.size} bytes")
        request.stamp = checked_stamp(*_STAMP.unpack(stamp))
    return request


def _not_a_message(fault: str) -> InvalidCommandError:
    return InvalidCommandError(
        f"no command of this binary message was taken, because {fault}; send a CBOR array of 1 to {MAX_COMMANDS} "
        "elements [id, wait_ms or null, bytes of the command], with numbers and lengths in their shortest form"
    )
