"""Numbers as people type them: `$1,500.25`, `99,50`, `1'000`, `(20.00)`, `1,5E-05`, `50 MWh`.

Some countries put a point before the decimals, others a comma, and each groups thousands with the other mark. So
`1,085` has two readings. `read_number` is the one function that chooses between them.

The page has the same rules in serving/pages/basics/typed_numbers.js. One table of cases tests both.
"""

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
"""Normalizes typographic minus signs and the wide yen sign, and removes invisible marks of the writing direction."""
_PARTS: Final = re.compile(rf"([^0-9.,]*)([.,]?[0-9][0-9.,{_GAPS}]*(?:[eE][+-]?[0-9]+)?)([^0-9]*)")
_EXPONENT: Final = re.compile(r"[0-9]+(?:[.,][0-9]+)?[eE][+-]?[0-9]+")
_UNIT: Final = re.compile(rf"(?:[^\W\d_]|[{CURRENCY_SIGNS}])+(?:/[^\W\d_]+)?")
_TOUCHING_WORD: Final = re.compile(r"[a-z][0-9]|[0-9](?![A-Z]{3}|[kMG]W|E[+-]?[0-9])[A-Za-z]")
"""Matches letters that touch the digits, as in 10k, which is not a number. Codes as in 20EUR are allowed."""
_MINUS: Final = {"0": "", "+0": "", "-0": "-", "(0)": "-"}
"""Maps each way to write a sign to "" or "-". In the keys, 0 stands for the number.

Accountants put negative numbers in brackets.
"""
_MINUS_LAST: Final = re.compile(r"(.*[.,][0-9]+)-")
_LONGEST: Final = 200


@lru_cache(4096)
def split_units(text: str) -> tuple[tuple[str, ...], str]:
    """Splits text into its currency signs and units, and the number. The number keeps its separators.

    Its sign becomes a plain minus. Text that is not a number has no units. The caller must check the units: see
    units.py.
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
    """Maps each possible decimal mark to the number that the text then means. Cached, since prices and sizes repeat."""
    _, number = split_units(text)
    digits = number.removeprefix("-")
    minus = "-" * (digits != number)
    # A number with an exponent has no thousands separators. Programs write it with a point in every country.
    if _EXPONENT.fullmatch(digits):
        return dict.fromkeys("," if "," in digits else ".,", number.replace(",", "."))
    readings = {}
    for mark, notation in _NOTATIONS.items():
        if (match := notation.fullmatch(digits)) and (match["whole"] or match["fraction"]):
            whole, fraction = (part.translate(_NO_GAPS) for part in (match["whole"], match["fraction"] or ""))
            readings[mark] = f"{minus}{whole.lstrip('0') or 0}.{fraction}".removesuffix(".")
    return readings


def shown_mark(text: str) -> str:
    """Returns the number's decimal mark, "." or ",", or "" if the text does not determine it."""
    readings = _readings(text)
    return next(iter(readings)) if len(readings) == 1 else ""


def is_number(text: str) -> bool:
    """Whether the text is a number, if either a point or a comma is taken as the decimal mark."""
    return bool(_readings(text))


def doubt_about(text: str) -> str:
    """Returns a message that gives both readings of an ambiguous number and how to write each, or else ""."""
    readings = sorted(set(_readings(text).values()), key=len)
    if len(readings) < len(_NOTATIONS):
        return ""
    whole, fraction = readings
    short = fraction.rstrip("0").rstrip(".")
    # A fraction with exactly three decimals looks like a group of thousands. So suggest it with a fourth decimal, or
    # without its trailing zeros.
    clear = f"{fraction}0" if short == fraction else short
    return f"{text!r} can mean {whole} or {short}; write {whole} or {clear}"


def read_number(text: str, *, mark: str = "", decimals: int | None = None) -> str:
    """Normalizes a number to a decimal point, without separators and units. An exponent is kept.

    An ambiguous number is read with `mark`, the decimal mark that the rest of a file uses. Without `mark`, a point is a
    decimal point, as everywhere in raftbook. A comma is then a thousands separator if `decimals`, the most that the
    value can have, is below three.

    Text that is not a number, or that stays ambiguous, keeps its separators. The command parser then refuses it.
    """
    readings = _readings(text)
    if not mark and ("," not in text or (decimals is not None and decimals < _GROUP_DIGITS)):
        mark = "."
    if len(readings) == 1:
        (mark,) = readings
    return readings.get(mark, split_units(text)[1])
