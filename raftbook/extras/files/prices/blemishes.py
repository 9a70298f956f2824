"""Counts the irregular rows that are skipped or repaired, and refuses a file in which most rows are damaged."""

from collections import Counter
from enum import Enum
from typing import Final

from raftbook.extras.files.prices.batches import Batch, FaultError

_MOST_NAMED: Final = 3
_FEWEST_ROWS: Final = 2
_IDLE_CANDLE_S: Final = 60
"""For candles up to this length, a row of NaN just means no trades. A valid file may consist mostly of such rows."""


class Blemish(Enum):
    NO_TIME = "skipped: no time, as in a total or a remark"
    DIVIDEND = "skipped: a dividend or a split"
    NO_TRADES = "skipped: NaN instead of prices"
    NO_PRICE = "skipped: a price is missing or not above zero"
    COPY = "skipped: the same candle again"
    SAME_TIME = "skipped: a second candle for the same time"
    IMPOSSIBLE = "skipped: the prices are far outside the range from low to high"
    WIDENED = "mended: the range from low to high was widened to the open and the close"


_DAMAGE: Final = frozenset(Blemish) - {Blemish.COPY, Blemish.DIVIDEND}


class Blemishes:
    def __init__(self) -> None:
        self._counts: Counter[Blemish] = Counter()
        self._first: dict[Blemish, list[FaultError]] = {}

    def add(self, kind: Blemish, batch: Batch, index: int, sentence: str) -> None:
        """Counts an irregular row. `sentence` says what is wrong with it, in case the file is refused."""
        self._counts[kind] += 1
        if self._counts[kind] <= _MOST_NAMED:
            self._first.setdefault(kind, []).append(batch.fault(index, sentence))

    def check(self, kept: int, candle_s: float) -> None:
        """Raises FaultError if most rows are damaged, or too few are left. `kept` includes the repaired rows."""
        counts = self._counts.copy()
        if 0 < candle_s <= _IDLE_CANDLE_S and kept >= _FEWEST_ROWS:
            del counts[Blemish.NO_TRADES]
        damage = Counter({kind: count for kind, count in counts.items() if kind in _DAMAGE})
        rows = kept + damage.total() - damage[Blemish.WIDENED]
        # A totals row below a single candle is no reason to refuse the file.
        if 2 * damage.total() > rows or (kept < _FEWEST_ROWS and damage.keys() - {Blemish.NO_TIME}):
            first = self._first[damage.most_common(1)[0][0]][0]
            raise FaultError(f"{first}; too many rows are damaged ({damage.total():,} of {rows:,})", first.place)

    def notes(self) -> list[str]:
        """Returns a summary per kind, such as `2 rows skipped: the same candle again (line 5, line 9)`."""
        notes = []
        for kind, count in self._counts.items():
            places = ", ".join(fault.place for fault in self._first[kind]) + ", …" * (count > _MOST_NAMED)
            notes.append(f"{count:,} row{'s' * (count > 1)} {kind.value} ({places})")
        return notes
