"""Numbers as people type them: `$1,500.25`, `99,50`, `1'000`.

Some countries put a point before the decimals, others a comma, and each groups thousands with the other mark. So
`1,085` has two readings. `read_number` is the one function that chooses between them.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from functools import lru_cache
from typing import Final

CURRENCY_SIGNS: Final = "$€£¥"
_GROUP_DIGITS: Final = 3
_GAPS: Final = " '\u00a0\u202f\u2009\u2019"
_NOTATIONS: Final = {
    # India groups by two digits before the last three: 1,00,000. Below 1, decimals may be grouped too: 0.000 001.
    mark: re.compile(
        rf"(?P<whole>-?(?:[0-9]+|[1-9][0-9]{{0,2}}(?P<gap>[{other}{_GAPS}])(?:[0-9]{{2,3}}(?P=gap))*[0-9]{{3}}))"
        rf"(?:[{mark}](?P<fraction>(?:(?<=^0.)(?:[0-9]{{3}}[{_GAPS}])+)?[0-9]+))?"
    )
    for mark, other in (".,", ",.")
}
_NO_GAPS: Final = str.maketrans("", "", f".,{_GAPS}")


def _bare(text: str) -> str:
    return text.strip().strip(CURRENCY_SIGNS).strip()


@lru_cache(4096)
def _readings(text: str) -> Mapping[str, str]:
    """What the text means with each decimal mark. Cached, since prices and sizes repeat."""
    return {
        mark: match["whole"].translate(_NO_GAPS)
        + (f".{match['fraction'].translate(_NO_GAPS)}" if match["fraction"] else "")
        for mark, notation in _NOTATIONS.items()
        if (match := notation.fullmatch(_bare(text)))
    }


def shown_mark(text: str) -> str:
    """The decimal mark of this number, "." or ",". Empty if the number does not show it."""
    readings = _readings(text)
    return next(iter(readings)) if len(readings) == 1 else ""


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
    """The number with a point before its decimals and no other marks.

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
    return readings.get(mark, _bare(text))
