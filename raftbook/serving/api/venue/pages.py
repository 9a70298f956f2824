"""Pagination of lists that are sorted by name. The state is not sorted that way, so each page scans all names."""

from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from itertools import islice
from typing import Any, Final

from raftbook.queries.contracts import name_of_position
from raftbook.serving.api.http.history import CURSOR_HEADER
from raftbook.serving.api.reading.query import Parameter
from raftbook.vocabulary.fields import pattern_of
from raftbook.vocabulary.types import IDENTIFIER_PATTERN, SYMBOL_PATTERN

SLICE_NAMES: Final = 2_500
"""The number of names that are scanned in one loop iteration."""

NEXT_PAGE: Final = {CURSOR_HEADER: "If there is more: the `cursor` of the next page. A page may be short all the same."}
CURSOR: Final = Parameter(
    "cursor",
    {"type": "string", "pattern": pattern_of(f"{IDENTIFIER_PATTERN.pattern}(?:,{SYMBOL_PATTERN.pattern})?")},
    f"The {CURSOR_HEADER} of the last answer.",
)


async def first_names(
    names: Iterable[str], cursor: str | None, count: int, yield_now: Callable[[], Awaitable[None]]
) -> list[str]:
    """Returns the first `count` distinct names from `cursor` on, sorted. `names` must not change during the awaits."""
    unread, start = iter(names), cursor or ""
    first: list[str] = []
    while True:
        part = list(islice(unread, SLICE_NAMES))
        if new := [name for name in part if name >= start and (len(first) < count or name < first[-1])]:
            first = list(dict.fromkeys(sorted(first + new)))[:count]
        if len(part) < SLICE_NAMES:
            return first
        await yield_now()


def next_page(names: Sequence[str], limit: int) -> dict[str, str]:
    """Returns the header with the next page's cursor, or no header if there are at most `limit` names."""
    return {CURSOR_HEADER: names[limit]} if len(names) > limit else {}


def joined_pages(
    rows: Iterable[Mapping[str, Any]], cursors: Iterable[str], limit: int
) -> tuple[list[Mapping[str, Any]], dict[str, str]]:
    """Merges the rows and next cursors of several shards into one page, and returns it with its headers.

    Several shards may have rows for the same account. These rows stay on one page, even if that exceeds `limit`.
    """

    def name_of(row: Mapping[str, Any]) -> str:
        return name_of_position(row["account"], row["symbol"]) if "symbol" in row else str(row["account"])

    by_name = sorted(rows, key=name_of)
    names = [name_of(row) for row in by_name]
    end = min([*cursors, *(name for name in names[limit:] if name > names[limit - 1])], default=None)
    if end is None:
        return by_name, {}
    return [row for row, name in zip(by_name, names, strict=True) if name < end], {CURSOR_HEADER: end}
