"""Streams lists that keep growing over a venue's lifetime. Rows are built only as fast as the client reads them."""

from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Sequence
from typing import Final, NamedTuple

from raftbook.serving.server.formats.media_types import CBOR
from raftbook.serving.server.formats.slices import MAP, Slices, pieces_of
from raftbook.vocabulary.cbor import ARRAY, head

PART_ROWS: Final = 100
"""The number of rows that are built in one loop iteration. It takes up to 10 ms."""
HELD_BYTES: Final = 1 << 20
"""An answer up to this size is buffered, and sent with a Content-Length."""

_OPEN_ARRAY: Final = b"\x9f"
_BREAK: Final = b"\xff"

Rows = Callable[[], list[object]]


class Parts(NamedTuple):
    """An array whose rows are built lazily from `names`. It can be a whole document, or a member of one.

    `prepare` gets `at_once` names at a time, and may query the history. It returns a function that builds their rows.
    """

    names: Sequence[str]
    prepare: Callable[[Sequence[str]], Awaitable[Rows]]
    at_once: int = PART_ROWS

    @staticmethod
    def of(names: Sequence[str], write: Callable[[str], object]) -> Parts:
        """Returns a lazy array with the row `write(name)` for each of `names`. Rows that are None are left out."""

        async def prepare(part: Sequence[str]) -> Rows:
            return lambda: [row for row in map(write, part) if row is not None]

        return Parts(names, prepare)

    def converted(self, convert: Callable[[object], object]) -> Parts:
        async def prepare(part: Sequence[str]) -> Rows:
            rows = await self.prepare(part)
            return lambda: [*map(convert, rows())]

        return self._replace(prepare=prepare)


def has_parts(document: object) -> bool:
    return type(document) is Parts or (type(document) is dict and Parts in map(type, document.values()))


async def sliced_pieces(document: object, media_type: str, slices: Slices) -> AsyncGenerator[bytes]:
    """Yields the encoded document in chunks, and lets other work run between the batches of its Parts."""
    is_cbor = media_type == CBOR
    if type(document) is Parts:
        async for piece in (_cbor_array if is_cbor else _json_array)(_rows(document, media_type, slices)):
            yield piece
    elif type(document) is dict and has_parts(document):
        yield head(MAP, len(document)) if is_cbor else b"{"
        for place, (name, member) in enumerate(document.items()):
            key = b"".join(pieces_of(name, media_type))
            yield key if is_cbor else b"%b%b:" % (b"," if place else b"", key)
            async for piece in sliced_pieces(member, media_type, slices):
                yield piece
        if not is_cbor:
            yield b"}"
    else:
        yield b"".join(pieces_of(document, media_type))


async def _rows(parts: Parts, media_type: str, slices: Slices) -> AsyncIterator[tuple[int, bytes]]:
    """Yields the number of rows and their encoded array, for each batch that is not empty."""
    for first in range(0, len(parts.names), parts.at_once):
        make = await parts.prepare(parts.names[first : first + parts.at_once])
        if first or not slices.may_read_now(len(parts.names)):
            await slices.yield_for_list(len(parts.names))
        if rows := make():
            yield len(rows), b"".join(pieces_of(rows, media_type))


async def _json_array(arrays: AsyncIterator[tuple[int, bytes]]) -> AsyncIterator[bytes]:
    yield b"["
    separator = b""
    async for _, array in arrays:
        yield separator + array[1:-1]
        separator = b","
    yield b"]"


async def _cbor_array(arrays: AsyncIterator[tuple[int, bytes]]) -> AsyncIterator[bytes]:
    """Joins the batches into one CBOR array. Past HELD_BYTES it has indefinite length, since the count is unknown."""
    held, held_count = bytearray(), 0
    async for count, array in arrays:
        held += array[len(head(ARRAY, count)) :]
        held_count += count
        if len(held) > HELD_BYTES:
            break
    else:
        yield head(ARRAY, held_count) + held
        return
    yield _OPEN_ARRAY + held
    async for count, array in arrays:
        yield array[len(head(ARRAY, count)) :]
    yield _BREAK
