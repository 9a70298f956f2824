"""Checks that the pieces of a history belong together, by the ids of their trades. Pure.

Valid checksums do not show that. If the files of a running node are copied one after the other, the copy can have
sound blocks of an earlier moment, and the sound end of a later one.
"""

from __future__ import annotations

from collections.abc import Sequence

from raftbook.records.history.extent import Extent, Span
from raftbook.records.history.items import log_index_of, trade_id_of
from raftbook.vocabulary.codes import TRADE
from raftbook.vocabulary.event_bytes import of_kind


class Joints:
    """Takes items in log order, and notes each place where a trade's id does not follow the one before."""

    def __init__(self, last_trade_id: int = 0) -> None:
        self._trade_id, self._log_index = last_trade_id, 0
        self._jumps: list[Span] = []

    def add(self, items: Sequence[bytes]) -> None:
        for trade in of_kind(list(items), TRADE):
            self._reach(trade_id_of(trade), log_index_of(trade))

    def end(self, last_trade_id: int | None, index: int) -> None:
        """Takes the id of the last trade up to `index`, if the history knows it."""
        if last_trade_id is not None and last_trade_id > self._trade_id:
            self._reach(last_trade_id + 1, index)

    def _reach(self, trade_id: int, log_index: int) -> None:
        if trade_id != self._trade_id + 1:
            self._jumps.append(Span(max(0, min(self._log_index, log_index) - 1), log_index))
        self._trade_id, self._log_index = trade_id, log_index

    def hidden_gaps(self, extent: Extent) -> list[Span]:
        """The entries around missing trades that neither a gap nor a removal explains."""
        known = (Span(0, extent.removed_up_to), *extent.gaps)
        return [
            jump for jump in self._jumps if not any(jump.after < one.up_to and one.after < jump.up_to for one in known)
        ]
