"""Answers that show as tables in notebooks. Where pandas is installed, they become data frames."""

import re
import warnings
from collections.abc import Iterable, Iterator, Mapping, Sequence
from html import escape
from typing import TYPE_CHECKING, Any, Final, NoReturn, get_type_hints

lazy import pandas as pd

from raftbook.client.values.answers import COMPLETE_HEADER, Answer, unexpected_answer
lazy from raftbook.client.values import documents

MOST_SHOWN: Final = 50
"""The maximum number of rows that a table shows in a notebook."""
TIMES: Final = (
    *("timestamp", "expire_time", "accepted_at", "ended_at", "created_at", "revoked_at", "cancel_at", "start"),
    *("expires_at", "trailing_since", "forget_at", "volatility_auction_since"),
)
_TEXTS: Final = re.compile(
    r"(.*_)?(account|symbol|asset|reference|id|name|key|label|sender|target|node|title|explanation)"
)
"""Matches the names of text fields. They are never converted to numbers, even if they look like numbers."""
_DECIMAL: Final = re.compile(r"-?[0-9]+(\.[0-9]+)?")
_ONLY_IN_LISTS: Final = {"Order": ("accepted_at", "ended_at"), "Trade": ("event",)}


class IncompleteWarning(UserWarning):
    """A warning that rows are missing, or may be, for another reason than the caller's limit."""


class Table[T](list[T]):
    """A list of documents.

    `complete_from`: if the list is from the history, its node knows everything from this log index on. What came before
    may be missing.
    """

    complete_from: int | None = None
    known_from: int | None = None
    """In a table of candles, the time before which candles may lack trades."""
    is_cut: bool = False
    """Whether a limit has left out rows. With the highest limit of trades or candles, a full table counts as cut."""
    next_cursor: str | None = None
    """Pass it as `cursor` to read the next page of orders, fills, settlements or a ledger. None on the last page."""
    warning: str | None = None
    """The IncompleteWarning of `to_pandas`, if a default limit has cut the table."""
    _row_type: str | None = None

    def to_pandas(self) -> Any:
        """A DataFrame: decimal strings as floats, and times as timestamps in UTC. Needs pandas.

        Without rows, it has a column for each field that a row may have.
        """
        _warn(self.warning)
        rows: list[Any] = list(self)
        frame = pd.DataFrame(rows or {name: pd.Series(dtype=kind) for name, kind in _columns_of(self._row_type)})
        for name in frame.columns:
            if name in TIMES:
                # Take the times from the rows. In `frame`, a column with missing times has floats, which lose
                # nanoseconds.
                times = pd.array([row.get(name) for row in rows], dtype="Int64")
                frame[name] = pd.to_datetime(times, unit="ns", utc=True)
            elif is_decimal(name, frame[name].dropna()):
                frame[name] = frame[name].astype(float)
        return frame

    def _repr_html_(self) -> str:
        rows: list[Mapping[str, Any]] = [row for row in self[:MOST_SHOWN] if isinstance(row, dict)]
        names = list(dict.fromkeys(name for row in rows for name in row))
        more = f"<p>{len(self) - MOST_SHOWN:,} more</p>" if len(self) > MOST_SHOWN else ""
        more += f"<p>{escape(self.warning)}</p>" if self.warning else ""
        return _html(names, ([row.get(name) for name in names] for row in rows)) + more


def table_of[T](row_type: str | None, table: Table[T]) -> Table[T]:
    """Sets the type of the table's rows, by its name in documents.py.

    It stores only the name, so that `to_pandas` need not import that module unless the table is empty.
    """
    table._row_type = row_type  # noqa: SLF001 (of this module)
    return table


def _columns_of(row_type: str | None) -> Iterator[tuple[str, type]]:
    hints = get_type_hints(getattr(documents, row_type)) if row_type else {}
    for name, hint in (hints | dict.fromkeys(_ONLY_IN_LISTS.get(row_type or "", ()))).items():
        yield name, hint if hint in (int, bool) else float if hint is str and not _TEXTS.fullmatch(name) else object


def _warn(warning: str | None) -> None:
    if warning is not None:
        warnings.warn(warning, IncompleteWarning, stacklevel=3)


def is_decimal(name: str, values: Iterable[object]) -> bool:
    """Whether this field of documents has numbers as decimal strings."""
    found = list(values)
    return (
        bool(found)
        and _TEXTS.fullmatch(name) is None
        and all(isinstance(value, str) and _DECIMAL.fullmatch(value) for value in found)
    )


class BookTable(dict[str, Any]):
    """An order book."""

    warning: str | None = None
    _level = 2

    if not TYPE_CHECKING:  # Hide this method from type checkers, which would otherwise accept any attribute.

        def __getattr__(self, name: str) -> NoReturn:
            key = name if name in self else "bids"
            raise AttributeError(f'a book is a dict without the attribute {name!r}; use book["{key}"] or to_pandas()')

    def to_pandas(self) -> Any:
        """A DataFrame with a row for each price level, or for each order at level 3. Needs pandas."""
        _warn(self.warning)
        names = ("price", "quantity")
        if not self["bids"] and not self["asks"]:
            empty = table_of("OrderChange", Table[Any]()).to_pandas()
            return empty[["side", *(["order_id"] if self._level == 3 else []), *names]]
        return Table(
            {"side": side, **(row if isinstance(row, dict) else dict(zip(names, row, strict=True)))}
            for side, levels in (("buy", self["bids"]), ("sell", self["asks"]))
            for row in levels
        ).to_pandas()

    def _repr_html_(self) -> str:
        bids, asks = (
            [(row["price"], row["quantity"]) if isinstance(row, dict) else row for row in self[side]]
            for side in ("bids", "asks")
        )
        return book_html(self["book"], bids, asks) + (f"<p>{escape(self.warning)}</p>" if self.warning else "")


def book_html(symbol: str, bids: Sequence[Sequence[object]], asks: Sequence[Sequence[object]]) -> str:
    """Returns an HTML table of the best asks and bids, highest price first. Each level is (price, quantity)."""
    half = MOST_SHOWN // 2
    rows = [
        *(("sell", *level[:2]) for level in reversed(asks[:half])),
        *(("buy", *level[:2]) for level in bids[:half]),
    ]
    return f"<p>{escape(symbol)}</p>{_html(('side', 'price', 'quantity'), rows)}"


def _html(names: Iterable[str], rows: Iterable[Iterable[object]]) -> str:
    head = "".join(f"<th>{escape(name)}</th>" for name in names)
    body = "".join(f"<tr>{''.join(f'<td>{_shown(value)}</td>' for value in row)}</tr>" for row in rows)
    return f"<table><thead><tr>{head}</tr></thead><tbody>{body}</tbody></table>"


def _shown(value: object) -> str:
    return "" if value is None else escape(str(value))


def documents_of(answer: Answer, row_type: str | None = None) -> Table[Any]:
    """Returns the body of an answer as a Table. Raises ProblemError if it is not a list of objects."""
    if not isinstance(answer.document, list) or not all(isinstance(one, dict) for one in answer.document):
        raise unexpected_answer(answer.url, 200)
    documents = table_of(row_type, Table(answer.document))
    if COMPLETE_HEADER in answer.headers:
        documents.complete_from = int(answer.headers[COMPLETE_HEADER])
    return documents
