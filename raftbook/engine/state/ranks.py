"""The ranks of the price levels of one side, sorted."""

from __future__ import annotations

from bisect import bisect_left, insort
from itertools import chain
from typing import TYPE_CHECKING, Final, final

from sortedcontainers import SortedList

if TYPE_CHECKING:
    from collections.abc import Iterator

NEAR: Final = 512
"""At most so many ranks stand in the plain list."""


@final
class Ranks:
    """Distinct integers. Adding and removing one is O(log n), amortized.

    Most levels come and go near the best price. So the lowest ranks stand in a short plain list, where that takes a
    fifth of the instructions of a SortedList. The SortedList has all others, and is empty if the plain list is.
    """

    __slots__ = ("_far", "_near")

    def __init__(self) -> None:
        self._near: list[int] = []
        self._far = SortedList()

    @property
    def lowest(self) -> int:
        return self._near[0]

    def add(self, rank: int) -> None:
        near = self._near
        if near and rank > near[-1] and self._far:
            self._far.add(rank)
        else:
            insort(near, rank)
            if len(near) > NEAR:
                self._far.add(near.pop())

    def remove(self, rank: int) -> None:
        near = self._near
        if rank > near[-1]:
            self._far.remove(rank)
            return
        near.pop(0 if rank == near[0] else bisect_left(near, rank))
        if not near:
            near += self._far[: NEAR // 2]
            del self._far[: NEAR // 2]

    def __iter__(self) -> Iterator[int]:
        """The lowest first."""
        return chain(self._near, self._far)
