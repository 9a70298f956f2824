"""Detects missing parts of a history by checking that trade ids are consecutive. Pure.

Checksums cannot detect them: a file-by-file copy of a running node can combine intact older blocks with an intact newer
end.
"""

from collections.abc import Sequence

from raftbook.records.history.extent import Extent, Span
from raftbook.records.history.items import log_index_of, trade_id_of
from raftbook.vocabulary.codes import TRADE
from raftbook.vocabulary.event_bytes import of_kind


class BlockBoundaries:
    """Reads items in log order, and records where trade ids are not consecutive."""

    def __init__(self, last_trade_id: int = 0) -> None:
        self._trade_id, self._log_index = last_trade_id, 0
        self._jumps: list[Span] = []

    def add(self, items: Sequence[bytes]) -> None:
        for trade in of_kind(list(items), TRADE):
            self._advance_to(trade_id_of(trade), log_index_of(trade))

    def end(self, last_trade_id: int | None, index: int) -> None:
        """Checks whether trades are missing after the last item that was read.

        `last_trade_id` is the id of the last trade up to log index `index`, or None if it is unknown.
        """
        if last_trade_id is not None and last_trade_id > self._trade_id:
            self._advance_to(last_trade_id + 1, index)

    def _advance_to(self, trade_id: int, log_index: int) -> None:
        if trade_id != self._trade_id + 1:
            self._jumps.append(Span(max(0, min(self._log_index, log_index) - 1), log_index))
        self._trade_id, self._log_index = trade_id, log_index

    def hidden_gaps(self, extent: Extent) -> list[Span]:
        """Returns the log ranges in which trade ids are skipped.

        Omits the ranges that overlap a gap of `extent`, or the entries that retention has removed.
        """
        known = (Span(0, extent.removed_up_to), *extent.gaps)
        return [
            jump for jump in self._jumps if not any(jump.after < one.up_to and one.after < jump.up_to for one in known)
        ]
