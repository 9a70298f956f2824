"""Names no-break spaces and full-width characters in refusals, since they look like the plain ones."""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from typing import Any
from unicodedata import normalize


def lookalike_in(text: str) -> str:
    """Returns a hint to append to a refusal if `text` has such a character, else "". `text` may quote a value."""
    text = re.sub(r"\\[xu](a0|00a0|202f|3000)", lambda escape: chr(int(escape[1], 16)), text)
    for character in re.findall("[\xa0\u202f\u3000\uff01-\uff5e]", text):
        kind = "no-break space" if character < "\u3000" else f"full-width {normalize('NFKC', character)!r}"
        return f"; the text has a {kind} (U+{ord(character):04X}), so type it again in plain characters"
    return ""


def lookalike_in_names(rows: Sequence[Sequence[str]], fit: Callable[[Sequence[str]], Any]) -> str:
    """Like `lookalike_in`, for the first row that would `fit` best as the column names with plain characters."""
    best = max(map(fit, rows), default=None)
    for cells in rows:
        text = ",".join(cells)
        plain = re.split("[,;|]" if cells[1:] else "[,;| ]", normalize("NFKC", text))
        if (sentence := lookalike_in(text)) and fit(plain) > best:
            return sentence
    return ""
