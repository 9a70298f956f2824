"""Finds the names that a user may have meant. Pure."""

import difflib
from collections.abc import Iterable, Iterator
from itertools import islice
from typing import Final

from raftbook.errors import ProblemError

MOST_COMPARED: Final = 64
"""The maximum number of names compared. Each may block the loop for 50 µs, and any client can trigger a search."""
_NO_DIGITS: Final = str.maketrans("", "", "0123456789")


def nearest(name: str, known: Iterable[str]) -> list[str]:
    """Up to three of `known` that look like `name`, best first. O(known), and at most MOST_COMPARED comparisons."""
    wanted = name[:64].casefold()
    folded: dict[str, list[str]] = {}
    for candidate in known:
        folded.setdefault(candidate.casefold(), []).append(candidate)
    compared: Iterable[str] = folded
    if len(folded) > MOST_COMPARED:
        compared = islice((candidate for candidate in folded if candidate[:1] == wanted[:1]), MOST_COMPARED)
    matches = difflib.get_close_matches(wanted, list(compared), n=3, cutoff=0.5)
    return [candidate for match in matches for candidate in folded[match]][:3]


def slips(name: str, characters: str) -> Iterator[str]:
    """Yields typos of the name: in another case, or with one character swapped, left out, added or changed."""
    yield from (name.lower(), name.upper(), name.capitalize())
    splits = [(name[:place], name[place:]) for place in range(len(name) + 1)]
    for head, tail in splits:
        yield from (head + tail[1:2] + tail[:1] + tail[2:], head + tail[1:])
    for head, tail in splits:
        for character in characters:
            yield from (head + character + tail, head + character + tail[1:])


def one_typo_away(names: Iterable[str], known: Iterable[str]) -> dict[str, str]:
    """Maps each name that is one typo away from a known name to that name. Case does not count. O(names + known).

    Names that differ only in digits are not typos, since each new numbered account is that near to an old one.
    """
    patterns: dict[str, str] = {}
    ends: set[str] = set()
    for other in known:
        lower = other.lower()
        patterns |= dict.fromkeys((lower, *(f"{lower[:at]}?{lower[at + 1 :]}" for at in range(len(lower)))), other)
        ends.update(_ends(lower, len(lower) - 1), _ends(lower, len(lower) + 1))
    suspects = [name for name in names if not ends.isdisjoint(_ends(lower := name.lower(), len(lower)))]
    near = ((name, patterns[slip]) for name in suspects for slip in slips(name.lower(), "?") if slip in patterns)
    return {name: other for name, other in near if name.translate(_NO_DIGITS) != other.translate(_NO_DIGITS)}


def _ends(text: str, length: int) -> tuple[str, str]:
    """Returns the start and the end of the text. One typo in a name of this `length` cannot change both."""
    size = max(0, (length - 1) // 2)
    return text[:size], text[len(text) - size :]


def check_symbol(symbol: str, known: Iterable[str]) -> None:
    """Raises a 404 problem that suggests similar symbols, unless `symbol` is in `known`.

    `known` must support `in` in O(1), as a set or a dict does.
    """
    check_known("instrument", symbol, known, "unknown_symbol")


def check_known(noun: str, name: str, known: Iterable[str], code: str) -> None:
    if name not in known:
        near = nearest(name, known)
        hint = f"did you mean {' or '.join(near)}?" if near else f"GET /v1/{noun}s lists all {noun}s"
        raise ProblemError(404, code, f"there is no {noun} {name}; {hint}", members={"near": near})
