# Compiled with mypyc.
"""A dictionary that never pauses for long, however large it is.

A dict copies all its items when it grows, and also after many insertions and deletions. With a million orders, that
stalls a node for a tenth of a second. So a SteadyDict consists of parts, and starts a new one whenever the newest has
PART items. A lookup may try every part. There are at most two parts per PART items of its peak size.
"""

from itertools import chain
from typing import TYPE_CHECKING, Final, final

if TYPE_CHECKING:
    from collections.abc import Iterator


PART: Final = 160_000
"""The maximum number of items in one part. Copying them takes about 10 ms."""


@final
class SteadyDict[K, V]:
    """An insertion-ordered mapping, like a dict. Values must not be None, and `==` compares only identity."""

    __slots__ = ("_newest", "_older")

    def __init__(self) -> None:
        self._newest: dict[K, V] = {}
        self._older: tuple[dict[K, V], ...] = ()
        """The earlier parts, oldest first. They are never empty, and get no new keys."""

    def get(self, key: K) -> V | None:
        value = self._newest.get(key)
        if value is None and self._older:
            return self._part_of(key).get(key)
        return value

    def add(self, key: K, value: V) -> None:
        """Adds a key that is not there yet."""
        self._newest[key] = value
        if len(self._newest) >= PART:
            self._begin_part()

    def pop(self, key: K) -> V:
        """Removes a key, and returns its value. Raises KeyError if the key is not there."""
        part = self._part_of(key)
        value = part.pop(key)
        if not part and part is not self._newest:
            self._older = tuple([other for other in self._older if other])
        return value

    def __setitem__(self, key: K, value: V) -> None:
        part = self._newest if not self._older or key in self._newest else self._part_of(key)
        if part is self._newest:
            self.add(key, value)
        else:
            part[key] = value

    def _part_of(self, key: K) -> dict[K, V]:
        """The older part that has the key, or else the newest."""
        for part in self._older:
            if key in part:
                return part
        return self._newest

    def _begin_part(self) -> None:
        """Starts a new part. It also merges two neighbours that fit into one, so that small parts do not pile up."""
        parts = [*self._older, self._newest]
        for place in range(len(parts) - 1):
            if len(parts[place]) + len(parts[place + 1]) <= PART:
                parts[place : place + 2] = [parts[place] | parts[place + 1]]
                break
        self._older, self._newest = tuple(parts), {}

    def __getitem__(self, key: K) -> V:
        return self._part_of(key)[key]

    def __contains__(self, key: K) -> bool:
        return self.get(key) is not None

    def __bool__(self) -> bool:
        return bool(self._newest) or bool(self._older)

    def __len__(self) -> int:
        length = len(self._newest)
        for part in self._older:
            length += len(part)
        return length

    def __iter__(self) -> Iterator[K]:
        return chain(*self._older, self._newest)

    def values(self) -> Iterator[V]:
        return chain.from_iterable([part.values() for part in (*self._older, self._newest)])

    def items(self) -> Iterator[tuple[K, V]]:
        return chain.from_iterable([part.items() for part in (*self._older, self._newest)])

    def latest_values(self) -> Iterator[V]:
        """The values, the newest first."""
        return chain.from_iterable([reversed(part.values()) for part in (self._newest, *self._older[::-1])])
