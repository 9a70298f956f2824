"""Schedules large reads so that none of them blocks the event loop, which all clients share.

A read first declares its size: the maximum number of orders or price levels that it will visit.

| size                | where it runs                        | when                                    |
|---------------------|--------------------------------------|-----------------------------------------|
| up to SMALL_READING | on the loop                          | at once, unless many have just run      |
| up to LARGEST_COPY  | on the loop                          | one at a time; clients take turns       |
| larger              | in a forked child, on its own memory | likewise, but in a separate queue       |

Most of the time goes into encoding orders, events and reports as JSON or CBOR. So a handler returns them as Items,
which are encoded a slice at a time. An answer stays a list of pieces until it is sent, since even joining them can take
too long. Lists of all instruments are too long to hold as pieces, and are streamed (long_lists.py).
"""

import asyncio
from array import array
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Sequence
from contextlib import asynccontextmanager, nullcontext
from itertools import islice
from typing import Any, Final, NamedTuple, TypeGuard, cast, overload
from weakref import WeakValueDictionary

import cbor2
import msgspec

from raftbook.basics.systems import CAN_FORK
from raftbook.cluster.node.forked_child import written_by_child
from raftbook.formats.json import dumps
from raftbook.serving.server.formats.media_types import CBOR
from raftbook.vocabulary.cbor import ARRAY, head

SLICE_BYTES: Final = 1 << 17
"""The bytes of an answer that are encoded in one loop iteration. It takes 2 to 4 ms."""
FIRST_SLICE_BYTES: Final = 1 << 13
"""The first slice is smaller, because many answers may begin in one loop iteration."""
SMALL_READING: Final = 500
"""A read of up to this many orders is not queued with the larger ones."""
LARGEST_COPY: Final = 5_000
"""The maximum number of orders that one read copies on the loop. That takes up to 15 ms, about as long as a fork."""
SMALL_PER_ITERATION: Final = 2_000
"""The total size of the small reads that may start at once in one loop iteration. Further ones wait."""
TINY_READING: Final = 20
"""A read of up to this many orders never waits, since it costs no more than handling the request itself."""
PART: Final = 500
"""The number of values of a long list that are processed in one loop iteration."""

_TOGETHER: Final = 16
"""The number of elements that are encoded in one call, which is faster than one by one."""
MAP: Final = 0xA0


class Items(NamedTuple):
    """An array that is encoded lazily. `write` converts each of `values` once, in order. `values` must not change."""

    values: Sequence[Any]
    write: Callable[[Any], object]


class Packed(Sequence[bytes]):
    """A long list of byte strings in one buffer. Even freeing a million separate objects would take too long."""

    def __init__(self) -> None:
        self._data = bytearray()
        self._starts = array("Q", [0])

    def extend(self, values: Iterable[bytes]) -> None:
        for value in values:
            self._data += value
            self._starts.append(len(self._data))

    def __len__(self) -> int:
        return len(self._starts) - 1

    @overload
    def __getitem__(self, at: int) -> bytes: ...
    @overload
    def __getitem__(self, at: slice) -> Sequence[bytes]: ...
    def __getitem__(self, at: int | slice) -> bytes | Sequence[bytes]:
        if isinstance(at, slice):
            return [self[one] for one in range(len(self))[at]]
        at = range(len(self))[at]
        return bytes(self._data[self._starts[at] : self._starts[at + 1]])


class _Queue:
    """A lock that is fair between clients: each has only one place in the queue, however many requests it sends."""

    def __init__(self) -> None:
        self._first = asyncio.Lock()
        self._first_of: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()

    @asynccontextmanager
    async def place(self, client: str) -> AsyncIterator[None]:
        own = self._first_of.setdefault(client, asyncio.Lock())
        async with own, self._first:
            yield


class Slices:
    """Shares the event loop fairly among the reads of an application. Without `may_fork`, no read uses a child."""

    def __init__(self) -> None:
        self.may_fork = CAN_FORK
        self._slice, self._long_lists = asyncio.Lock(), asyncio.Lock()
        self._small, self._large, self._forked = _Queue(), _Queue(), _Queue()
        self._read_in_iteration = 0

    async def yield_now(self) -> None:
        """Yields to the event loop until it is the caller's turn to run a slice. Callers resume in order of arrival."""
        async with self._slice:
            await asyncio.sleep(0)

    async def yield_for_list(self, size: int) -> None:
        """Lets other work run before the next slice of a long list is built, like `yield_now`.

        Only one list of more than LARGEST_COPY items waits in the queue of `yield_now` at a time. So however many such
        lists there are, they delay another read by only one slice.
        """
        async with self._long_lists if size > LARGEST_COPY else nullcontext():
            await self.yield_now()

    def may_read_now(self, size: int) -> bool:
        """Whether a read of `size` orders may start at once. If so, it is charged to this iteration's budget."""
        if size <= TINY_READING:
            return True
        if size > SMALL_READING or self._read_in_iteration + size > SMALL_PER_ITERATION:
            return False
        if not self._read_in_iteration:
            asyncio.get_running_loop().call_soon(self._begin_iteration)
        self._read_in_iteration += size
        return True

    def _begin_iteration(self) -> None:
        self._read_in_iteration = 0

    @asynccontextmanager
    async def reading(self, client: str, size: int) -> AsyncIterator[None]:
        """Waits until a read of `size` orders may run. Large reads enter this context one at a time.

        The work inside must be short, or call `yield_now` between its steps.
        """
        if self.may_read_now(size):
            yield
        elif size <= SMALL_READING:
            async with self._small.place(client):
                await self.yield_now()
            yield
        else:
            async with self._large.place(client):
                await self.yield_now()
                yield

    async def pieces(self, client: str, size: int, begin: Callable[[], Iterable[bytes]]) -> list[bytes]:
        """Runs a read of `size` orders, on the loop or in a forked child, and returns the answer in chunks.

        `begin` runs on the loop when the read leaves the queue. It must be quick, and return a lazy iterable such as a
        generator. Until it yields its first piece, the iterable sees the same state as `begin`. Raises the errors of
        `written_by_child`.
        """
        if size <= LARGEST_COPY or not self.may_fork:
            async with self.reading(client, size):
                return await self._collected(begin())
        async with self._forked.place(client):
            await self.yield_now()
            return await written_by_child(_in_slices(begin()))

    async def values(self, client: str, size: int, begin: Callable[[], Iterable[bytes]]) -> Sequence[bytes]:
        """Runs a read like `pieces`, and returns its encoded values. All are from the state that `begin` sees."""
        if size <= LARGEST_COPY or not self.may_fork:
            async with self.reading(client, size):
                return list(begin())
        async with self._forked.place(client):
            await self.yield_now()
            parts, packed = await written_by_child(_packed_parts(begin())), Packed()
            parts.reverse()
            while parts:
                packed.extend(msgspec.msgpack.decode(parts.pop()))
                await self.yield_now()
        return packed

    async def parts[T](self, values: Sequence[T]) -> AsyncIterator[Sequence[T]]:
        """Yields the values in batches of PART, and lets other work run between them."""
        for first in range(0, len(values), PART):
            if first:
                await self.yield_now()
            yield values[first : first + PART]

    async def encoded(self, document: object, media_type: str) -> list[bytes]:
        """Encodes a document, and returns it in pieces. The document may contain plain values, Raw JSON and Items."""
        return await self._collected(pieces_of(document, media_type))

    async def _collected(self, pieces: Iterable[bytes]) -> list[bytes]:
        collected: list[bytes] = []
        written: list[bytes] = []
        size_bytes = SLICE_BYTES - FIRST_SLICE_BYTES
        for piece in pieces:
            written.append(piece)
            size_bytes += len(piece)
            if size_bytes >= SLICE_BYTES:
                collected.append(b"".join(written))
                written, size_bytes = [], 0
                await self.yield_now()
        return [*collected, b"".join(written)] if written or not collected else collected


def _in_slices(pieces: Iterable[bytes]) -> Iterator[bytes]:
    waiting = bytearray()
    for piece in pieces:
        waiting += piece
        while len(waiting) > SLICE_BYTES:
            yield bytes(waiting[:SLICE_BYTES])
            del waiting[:SLICE_BYTES]
    yield bytes(waiting)


def _packed_parts(values: Iterable[bytes]) -> Iterator[bytes]:
    left = iter(values)
    while part := list(islice(left, 10 * PART)):
        yield msgspec.msgpack.encode(part)


def pieces_of(document: object, media_type: str) -> Iterator[bytes]:
    """Yields the encoded document in small chunks. The caller decides when to let other work run."""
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
        yield head(MAP, len(value))
        for name, member in value.items():
            yield _cbor_bytes(name)
            yield from _cbor(member)
    else:
        yield _cbor_bytes(value)


def _cbor_bytes(value: object) -> bytes:
    """Encodes a value as CBOR. Any Raw JSON in it is decoded first."""
    return cbor2.dumps(value, default=lambda encoder, raw: encoder.encode(msgspec.json.decode(raw)))


def _written(items: Items) -> Iterator[list[object]]:
    values, write = items
    for first in range(0, len(values), _TOGETHER):
        yield list(map(write, values[first : first + _TOGETHER]))


def _has_items(value: object) -> TypeGuard[dict[str, object]]:
    return type(value) is dict and Items in map(type, value.values())
