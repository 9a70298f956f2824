"""Finds numbers that an unquoted comma has split into two cells, as in `ACME,Buy,1,500,9.50`.

The later cells of such a row shift one column to the right. The evidence is a number in a text column, or a row that is
too long. Evidence is ignored if rows that cannot be split show it too, for example when accounts are numbers.
"""

import re
from collections.abc import Collection, Iterator
from typing import Final, NamedTuple

from raftbook.extras.files.orders.rows import Row
from raftbook.formats.json.typed.typed_numbers import CURRENCY_SIGNS

_SIGN: Final = f"[{CURRENCY_SIGNS} ]*"
_NUMBER: Final = re.compile(rf"{_SIGN}[0-9]+(\.[0-9]+)?{_SIGN}")
_THOUSANDS: Final = re.compile(rf"{_SIGN}[1-9][0-9]{{0,2}},[0-9]{{3}}(\.[0-9]+)?{_SIGN}")
_DECIMALS: Final = re.compile(rf"{_SIGN}[0-9]+,[0-9]{{1,4}}{_SIGN}")
_CENTS: Final = re.compile(r".*,[0-9]{2}")


class _Sign(NamedTuple):
    """Evidence of a split: text column `place` holds a number, or the row is too long and has `place` cells."""

    place: int
    is_whole: bool = True


class Split(NamedTuple):
    """Two adjacent cells that may really be the one number `text`. `is_likely` is set if the evidence is strong."""

    text: str
    is_likely: bool


class SplitNumbers:
    """Detects split numbers in one table. Give all rows to `learn`, then call `of` for each."""

    def __init__(self, width: int, numbers: Collection[int], prose: Collection[int]) -> None:
        """The table has `width` columns. `numbers` and `prose` are the indexes of its numeric and free-text ones."""
        self._width = width
        self._prose = prose
        self._text_after = {
            place: next(later for later in range(place, width + 1) if later not in numbers) for place in numbers
        }
        self._texts = set(self._text_after.values())
        self._usual: set[_Sign] = set()

    def learn(self, row: Row) -> None:
        if signs := self._signs(row) - self._usual:
            self._usual |= signs - {sign for sign, _ in self._splits(row, signs)}

    def of(self, row: Row) -> Split | None:
        signs = self._signs(row) - self._usual
        if not signs:
            return None
        splits = [split for _, split in self._splits(row, signs)]
        return max(splits, key=lambda split: split.is_likely, default=None)

    def _signs(self, row: Row) -> set[_Sign]:
        signs = {_Sign(len(row.cells))} if len(row.cells) > self._width else set()
        for place in self._texts:
            if _NUMBER.fullmatch(text := row.cell(place)):
                signs.add(_Sign(place, text.isdecimal()))
        return signs

    def _splits(self, row: Row, signs: set[_Sign]) -> Iterator[tuple[_Sign, Split]]:
        for place, after in self._text_after.items():
            text = f"{row.cell(place)},{row.cell(place + 1)}"
            if text not in row.text:  # Quotes or a space keep the cells apart.
                continue
            for sign in signs:
                if sign.place != after and sign.place <= self._width:
                    continue
                if _THOUSANDS.fullmatch(text):
                    yield sign, Split(text, not sign.is_whole or sign.place in self._prose)
                elif (not sign.is_whole and _DECIMALS.fullmatch(text)) or (
                    sign.place == place + 1 and _DECIMALS.fullmatch(text) and _CENTS.fullmatch(text)
                ):
                    yield sign, Split(text, is_likely=False)
