"""Batches of a few thousand raw rows. Working on whole columns is several times faster than on single rows."""

from collections.abc import Sequence
from typing import Any, Final, NamedTuple

_MOST_SHOWN: Final = 40


class Batch(NamedTuple):
    """Raw rows, with their line or row `numbers`. `delimiter` is empty unless they come from delimited text.

    A cell is text, or a value from JSON, Arrow or a workbook. `may_be_cut` is true if the file lacks a final newline.
    """

    numbers: Sequence[int]
    rows: Sequence[Sequence[Any]]
    delimiter: str = ""
    may_be_cut: bool = False

    def fault(self, index: int, sentence: str) -> FaultError:
        return FaultError(sentence, f"{'line' if self.delimiter else 'row'} {self.numbers[index]}")

    def part(self, start: int) -> Batch:
        return self._replace(numbers=self.numbers[start:], rows=self.rows[start:])

    def only(self, indexes: Sequence[int]) -> Batch:
        return self._replace(numbers=[self.numbers[at] for at in indexes], rows=[self.rows[at] for at in indexes])


class FaultError(Exception):
    """An error in a price file. `place` is such as "line 5", or empty if the error concerns the whole file."""

    def __init__(self, sentence: str, place: str = "") -> None:
        super().__init__(sentence)
        self.place = place
        self.advice = ""

    def advising(self, advice: str) -> FaultError:
        """Attaches advice that suggests `--column` options. It is shown only if a trial with them succeeds."""
        self.advice = advice
        return self


def unknown_form() -> FaultError:
    return FaultError(
        "this is not a file of prices; raftbook reads the candles and trades of Binance, freqtrade, Kraken and Tardis, "
        "and tables with the columns time,open,high,low,close or time,price"
    )


def text_of(cell: object) -> str:
    # Spreadsheets use a leading apostrophe to mark a number as text.
    return "" if cell is None else str(cell).strip().removeprefix("'")


def shown(cell: object) -> str:
    text = text_of(cell)
    return repr(text[:_MOST_SHOWN] + "…" * (len(text) > _MOST_SHOWN)) if text else "empty"
