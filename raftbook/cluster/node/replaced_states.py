"""Frees old states in small steps after a peer's snapshot has replaced them, so that the node does not pause."""

import sys
from typing import Final

from raftbook.engine.disposal import Disposal
from raftbook.engine.exchange import Exchange

PARTS_A_STEP: Final = 5_000
"""The number of parts of a state that one call frees. That takes a few milliseconds."""


class ReplacedStates:
    """Frees replaced exchanges in small steps.

    A read that runs in slices may still use one, so each is freed only when nothing else refers to it.
    """

    def __init__(self) -> None:
        self._waiting: list[Exchange] = []
        self._disposal: Disposal | None = None

    def add(self, exchange: Exchange) -> None:
        self._waiting.append(exchange)

    def free_some(self) -> bool:
        """Do one step of freeing an unused exchange. Returns whether that exchange needs more steps."""
        if self._disposal is None:
            self._disposal = self._next_disposal()
        elif not self._disposal.free(PARTS_A_STEP):
            self._disposal = None
        return self._disposal is not None

    def _next_disposal(self) -> Disposal | None:
        unused = [object()]
        for place in range(len(self._waiting)):
            if sys.getrefcount(self._waiting[place]) == sys.getrefcount(unused[0]):
                return Disposal(self._waiting.pop(place))
        return None
