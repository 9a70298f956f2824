"""Filters and row readers for the listings that have one row per instrument or question."""

from collections.abc import Callable
from typing import Final

from raftbook.queries import State
from raftbook.queries.listings import Chosen, live_symbols
from raftbook.queries.venue import instruments_of
from raftbook.serving.api.reading.query import SYMBOL, Query, integer_parameter
from raftbook.serving.server.formats.problems import malformed
from raftbook.vocabulary.types import MAX_ENDED

ENDED: Final = integer_parameter(
    "ended", "Of those that have ended and have no positions, return only this many: the last added.", maximum=MAX_ENDED
)
FILTERS: Final = (SYMBOL._replace(description="Only this instrument, even if it has ended."), ENDED)


def filters_of(query: Query, name: str = "symbol", default: int | None = None) -> tuple[str | None, int | None]:
    """Returns the requested name, and the number of ended items to include. For both, None means all."""
    if "ended" not in query:
        return query[name], default
    for other in (name, "all"):
        if other in query:
            malformed("ended", f"cannot be combined with {other}; leave one of them out")
    return None, query["ended"]


def size_of(state: State, name: str | None, ended: int | None) -> int:
    """Returns the number of instruments that a listing with these filters must read, for scheduling."""
    if name is not None:
        return 1
    return len(instruments_of(state)) if ended is None else len(live_symbols(state)) + ended


def reader_of[RowT](chosen: Chosen, read: Callable[[str], RowT]) -> Callable[[str], RowT]:
    """Returns a function that gives the listing's row for an instrument or question.

    The rows for `chosen.current` can still change. So they are read now, all at the same log index. The other rows are
    read when the function is called.
    """
    current = {name: read(name) for name in chosen.current}
    return lambda name: current[name] if name in current else read(name)
