"""Points out no-break spaces and full-width characters in error messages, because they look like plain characters."""

import re
from collections.abc import Callable, Sequence
from typing import Any
from unicodedata import normalize


def lookalike_in(text: str) -> str:
    """Returns a hint for an error message if `text` has a lookalike character, even in escaped form. Else ""."""
    text = re.sub(r"\\[xu](a0|00a0|202f|3000)", lambda escape: chr(int(escape[1], 16)), text)
    for character in re.findall("[\xa0\u202f\u3000\uff01-\uff5e]", text):
        kind = "no-break space" if character < "\u3000" else f"full-width {normalize('NFKC', character)!r}"
        return f"; the text has a {kind} (U+{ord(character):04X}), so type it again in plain characters"
    return ""


def lookalike_in_names(rows: Sequence[Sequence[str]], fit: Callable[[Sequence[str]], Any]) -> str:
    """Returns a hint if lookalike characters hide the header row, else "". `fit` scores a row as a header."""
    best = max(map(fit, rows), default=None)
    for cells in rows:
        text = ",".join(cells)
        plain = re.split("[,;|]" if cells[1:] else "[,;| ]", normalize("NFKC", text))
        if (sentence := lookalike_in(text)) and fit(plain) > best:
            return sentence
    return ""
