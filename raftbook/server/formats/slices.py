"""Large answers are written in slices, because all clients share one loop, and no request may hold it for long.

Most of the time goes into turning orders, events and reports into JSON or CBOR. So a handler returns them as Items,
which are written a slice at a time. A handler that also looks at many orders returns a Reading (endpoint.py). It reads
them at one log index. Large readings run one after the other.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from contextlib import asynccontextmanager
from typing import Any, Final, NamedTuple, TypeGuard, cast
from weakref import WeakValueDictionary

import cbor2
import msgspec

from raftbook.json_format import dumps
from raftbook.server.formats.media_types import CBOR
from raftbook.vocabulary.cbor import ARRAY, head

SLICE_BYTES: Final = 1 << 17
"""How much of an answer is written in one turn of the loop. It takes 2 to 4 ms."""
FIRST_SLICE_BYTES: Final = 1 << 13
"""The first slice is smaller, because many answers may begin in one turn of the loop."""
SMALL_READING: Final = 500
"""Readings of up to this many orders do not wait for large ones."""

_TOGETHER: Final = 16
"""How many elements are encoded with one call, which is faster than one by one."""
_MAP: Final = 0xA0


class Items(NamedTuple):
    """An array in an answer. `write` makes an element from each of `values`, which must not change any more."""

    values: Sequence[Any]
    write: Callable[[Any], object]


class Slices:
    """Shares the loop between all answers of an application."""

    def __init__(self) -> None:
        self._slice = asyncio.Lock()
        self._reading = asyncio.Lock()
        self._reading_of: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()

    async def turn(self) -> None:
        """Waits until the caller may hold the loop for a slice. Callers take turns in the order of their arrival."""
        async with self._slice:
            await asyncio.sleep(0)

    @asynccontextmanager
    async def reading(self, client: str, size: int) -> AsyncIterator[None]:
        """Use this around the work on an answer from `size` orders.

        One large reading runs at a time. Each client has only one in the queue, however many it requests.
        """
        if size <= SMALL_READING:
            yield
            return
        own = self._reading_of.setdefault(client, asyncio.Lock())
        async with own, self._reading:
            await self.turn()
            yield

    async def encoded(self, document: object, media_type: str) -> bytes:
        """The encoded document. It may have plain values, Raw JSON and Items."""
        pieces = pieces_of(document, media_type)
        written: list[bytes] = []
        size_bytes = SLICE_BYTES - FIRST_SLICE_BYTES
        for piece in pieces:
            written.append(piece)
            size_bytes += len(piece)
            if size_bytes >= SLICE_BYTES:
                size_bytes = 0
                await self.turn()
        return b"".join(written)


def pieces_of(document: object, media_type: str) -> Iterator[bytes]:
    """The encoded document in pieces of a few Items each. The caller decides when to go on."""
    return _cbor(document) if media_type == CBOR else _json(document)


def _json(value: object) -> Iterator[bytes]:
    if type(value) is Items:
        separator = b"["
        for elements in _written(value):
            kinds = set(map(type, elements))
            if dict in kinds and any(map(_has_items, elements)):
                for element in elements:
                    yield separator
                    yield from _json(element)
                    separator = b","
            else:
                yield separator
                yield b",".join(cast("list[bytes]", elements)) if kinds == {msgspec.Raw} else dumps(elements)[1:-1]
                separator = b","
        yield b"]" if value.values else b"[]"
    elif _has_items(value):
        separator = b"{"
        for name, member in value.items():
            yield separator + dumps(name) + b":"
            yield from _json(member)
            separator = b","
        yield b"}"
    else:
        yield dumps(value)


def _cbor(value: object) -> Iterator[bytes]:
    if type(value) is Items:
        yield head(ARRAY, len(value.values))
        for elements in _written(value):
            if any(map(_has_items, elements)):
                for element in elements:
                    yield from _cbor(element)
            else:
                yield _cbor_bytes(elements)[len(head(ARRAY, len(elements))) :]
    elif _has_items(value):
        yield head(_MAP, len(value))
        for name, member in value.items():
            yield _cbor_bytes(name)
            yield from _cbor(member)
    else:
        yield _cbor_bytes(value)


def _cbor_bytes(value: object) -> bytes:
    """Raw JSON becomes its values."""
    return cbor2.dumps(value, default=lambda encoder, raw: encoder.encode(msgspec.json.decode(raw)))


def _written(items: Items) -> Iterator[list[object]]:
    values, write = items
    for first in range(0, len(values), _TOGETHER):
        yield list(map(write, values[first : first + _TOGETHER]))


def _has_items(value: object) -> TypeGuard[dict[str, object]]:
    return type(value) is dict and Items in map(type, value.values())
