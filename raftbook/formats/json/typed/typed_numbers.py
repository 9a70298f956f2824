"""Numbers as people type them: `$1,500.25`, `99,50`, `1'000`, `(20.00)`, `1,5E-05`, `50 MWh`.

Some countries put a point before the decimals, others a comma, and each groups thousands with the other mark. So
`1,085` has two readings. `read_number` is the one function that chooses between them.

The page has the same rules in web/basics/typed_numbers.js. One table of cases tests both.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from functools import lru_cache
from typing import Final

CURRENCY_SIGNS: Final = "$€£¥₹₩₽₺₿¢"
_GROUP_DIGITS: Final = 3
_GAPS: Final = " '\u00a0\u202f\u2009\u2019"
_NOTATIONS: Final = {
    # India groups by two digits before the last three: 1,00,000. Below 1, decimals may be grouped too: 0.000 001.
    mark: re.compile(
        rf"(?P<whole>[0-9]*|[1-9][0-9]{{0,2}}(?P<gap>[{other}{_GAPS}])(?:[0-9]{{2,3}}(?P=gap))*[0-9]{{3}})"
        rf"(?:[{mark}](?P<fraction>(?:(?<=^0.)(?:[0-9]{{3}}[{_GAPS}])+)?[0-9]*))?"
    )
    for mark, other in (".,", ",.")
}
_NO_GAPS: Final = str.maketrans("", "", f".,{_GAPS}")
_TYPOGRAPHY: Final = str.maketrans("\u2212\u2010\u2011\u2012\u2013\uff0d\uffe5", "------¥", "\u200e\u200f")
"""Typeset minus signs, the wide yen sign, and invisible marks of the writing direction."""
_PARTS: Final = re.compile(rf"([^0-9.,]*)([.,]?[0-9][0-9.,{_GAPS}]*(?:[eE][+-]?[0-9]+)?)([^0-9]*)")
_EXPONENT: Final = re.compile(r"[0-9]+(?:[.,][0-9]+)?[eE][+-]?[0-9]+")
_UNIT: Final = re.compile(rf"(?:[^\W\d_]|[{CURRENCY_SIGNS}])+(?:/[^\W\d_]+)?")
_TOUCHING_WORD: Final = re.compile(r"[a-z][0-9]|[0-9](?![A-Z]{3}|[kMG]W|E[+-]?[0-9])[A-Za-z]")
"""Only a code may touch the digits, as in 20EUR. So 10k is not a number."""
_MINUS: Final = {"0": "", "+0": "", "-0": "-", "(0)": "-"}
"""The signs and brackets around a number. Accountants put a negative number in brackets."""
_MINUS_LAST: Final = re.compile(r"(.*[.,][0-9]+)-")
_LONGEST: Final = 200


@lru_cache(4096)
def split_units(text: str) -> tuple[tuple[str, ...], str]:
    """The currency signs and units around a number, and the number with a plain minus. It keeps its other marks.

    Text that is not a number has no units. Whoever takes the number must check its units: see units.py.
    """
    text = text.strip()
    if len(text) > _LONGEST or text.replace(".", "").isdecimal():
        return (), text
    plain = text.translate(_TYPOGRAPHY)
    if last := _MINUS_LAST.fullmatch(plain):
        plain = f"-{last[1]}"
    if (parts := _PARTS.fullmatch(plain)) is None or _TOUCHING_WORD.search(re.sub("(?<=[0-9])e", "E", plain)):
        return (), text
    before, digits, after = parts.groups()
    minus = _MINUS.get(re.sub(r"[^-+()0]", "", f"{before}0{after}"))
    units = tuple(re.findall(r"[^-+()\s]+", f"{before} {after}"))
    if minus is None or not all(map(_UNIT.fullmatch, units)):
        return (), text
    return units, minus + digits.strip()


@lru_cache(4096)
def _readings(text: str) -> Mapping[str, str]:
    """What the text means with each decimal mark. Cached, since prices and sizes repeat."""
    _, number = split_units(text)
    digits = number.removeprefix("-")
    minus = "-" * (digits != number)
    if _EXPONENT.fullmatch(digits):  # It has no thousands. Programs write it with a point in every country.
        return dict.fromkeys("," if "," in digits else ".,", number.replace(",", "."))
    readings = {}
    for mark, notation in _NOTATIONS.items():
        if (match := notation.fullmatch(digits)) and (match["whole"] or match["fraction"]):
            whole, fraction = (part.translate(_NO_GAPS) for part in (match["whole"], match["fraction"] or ""))
            readings[mark] = f"{minus}{whole.lstrip('0') or 0}.{fraction}".removesuffix(".")
    return readings


def shown_mark(text: str) -> str:
    """The decimal mark of this number, "." or ",". Empty if the number does not show it."""
    readings = _readings(text)
    return next(iter(readings)) if len(readings) == 1 else ""


def is_number(text: str) -> bool:
    """Whether the text has at least one reading."""
    return bool(_readings(text))


def doubt_about(text: str) -> str:
    """A sentence with both readings of the number, and how to write each. Empty unless it has two."""
    readings = sorted(set(_readings(text).values()), key=len)
    if len(readings) < len(_NOTATIONS):
        return ""
    whole, fraction = readings
    short = fraction.rstrip("0").rstrip(".")
    # With a fourth decimal, the point cannot be taken for a mark of thousands.
    clear = f"{fraction}0" if short == fraction else short
    return f"{text!r} can mean {whole} or {short}; write {whole} or {clear}"


def read_number(text: str, *, mark: str = "", decimals: int | None = None) -> str:
    """The number with a point before its decimals, and without other marks and units. It keeps its exponent.

    Of two readings, it takes the one with `mark`, the decimal mark that the rest of a file shows. Without one, a point
    is a decimal point, as everywhere in raftbook. A comma then marks thousands if the value can have only `decimals`
    decimals, and these are fewer than three.

    Text that is no number, or that stays in doubt, keeps its marks. The reader of commands refuses it.
    """
    readings = _readings(text)
    if not mark and ("," not in text or (decimals is not None and decimals < _GROUP_DIGITS)):
        mark = "."
    if len(readings) == 1:
        (mark,) = readings
    return readings.get(mark, split_units(text)[1])
