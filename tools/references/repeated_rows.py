"""Lets a table refer to an earlier one, instead of repeating its rows."""

from typing import Final

_LEAST_ROWS: Final = 3
"""Fewer rows are not worth a click."""


class EarlierRows:
    """The rows of a page's tables so far, by the link to their section."""

    def __init__(self) -> None:
        self._rows: dict[str, set[str]] = {}

    def take_out(self, link: str, rows: dict[str, str]) -> tuple[set[str], list[str]]:
        """Notes the `rows` of the section `link`, which are by name.

        Returns the names of the rows that one earlier section has too, and the lines that say so.
        """
        shared = {other: [name for name in rows if rows[name] in theirs] for other, theirs in self._rows.items()}
        best = max(shared, key=lambda other: len(shared[other]), default="")
        names = shared[best] if len(shared.get(best, ())) >= _LEAST_ROWS else []
        self._rows[link] = {row for name, row in rows.items() if name not in names}
        return set(names), [f"As in {best}: {', '.join(names)}.", ""] if names else []
