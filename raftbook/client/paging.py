"""Reads lists up to a limit, or page by page to their end. Each table says whether a limit has cut it."""

import warnings
from collections.abc import AsyncGenerator, Callable, Coroutine
from contextlib import aclosing
from functools import partial
from typing import Any, Final, Literal, TypeAlias, cast
from zlib import crc32

from raftbook.client.values.answers import Answer, document_of
from raftbook.client.values.arguments import texts
from raftbook.client.values.plain_values import plain
from raftbook.client.values.tables import IncompleteWarning, Table, documents_of
from raftbook.errors import ProblemError
lazy from raftbook.client.values.documents import Candle, Candles, ReadOptions, Trade

Limit: TypeAlias = int | Literal["all"] | None
"""The most rows to return, or "all". None means the default of the read."""
type Ask = partial[Coroutine[Any, Any, Answer]]
"""Sends the request for one page. It holds the path and the filters, and takes the options and more parameters."""

DEFAULT_TRADES: Final = 100
DEFAULT_CANDLES: Final = 500
ROWS_PER_PAGE: Final = 5_000
TRADES_PER_PAGE: Final = 1_000
CANDLES_PER_PAGE: Final = 1_500
"""The most trades, and the most candles, that a node returns in one answer."""
_OF_ORDER: Final = "order-"
"""Begins the cursor of a list that continues at an order id. The history's cursors are the node's own."""


async def pages(
    ask: Ask, read: ReadOptions, size: object = None, cursor: str | None = None
) -> AsyncGenerator[Table[Any]]:
    """Yields each page of a list whose answers name the next page.

    A cursor ends with a checksum of the list and its filters. It never supplies a filter, since it travels in links.
    """
    filters = sorted((name, str(value)) for name, value in ask.keywords.items() if value is not None)
    checksum = f"{crc32(repr((ask.args, filters)).encode()):08x}"
    while True:
        place, _, given = texts(cursor=cursor)["cursor"].partition("~") if cursor is not None else (None, "", "")
        if given not in ("", checksum):
            detail = "cursor: it is of another list, or of other filters; give the same filters as for the first page"
            raise ProblemError(400, "malformed", detail, members={"field": "cursor"})
        is_order = place is not None and place.startswith(_OF_ORDER)
        start = {"from_order_id": str(place).removeprefix(_OF_ORDER)} if is_order else {"cursor": place}
        page = documents_of(answer := await ask(read, limit=str(ROWS_PER_PAGE if size is None else size), **start))
        order_id = answer.headers.get("Raftbook-Next-Order-Id")
        place = answer.headers.get("Raftbook-Next-Cursor") if order_id is None else _OF_ORDER + order_id
        read, cursor = _after(answer, read), place and f"{place}~{checksum}"
        page.next_cursor, page.is_cut = cursor, cursor is not None
        yield page
        if cursor is None:
            return


async def rows(
    ask: Ask, read: ReadOptions, limit: Limit = None, cursor: str | None = None, size: int | None = None
) -> Table[Any]:
    """Returns a page of `limit` rows from `cursor` on, or else all those rows, which it reads in pages of `size`."""
    if limit in (None, "all"):
        return _joined([page async for page in pages(ask, read, size, cursor)])
    async with aclosing(pages(ask, read, plain(limit), cursor)) as found:
        return await anext(found)


async def history_rows(
    ask: Ask, read: ReadOptions, limit: Limit, cursor: str | None, size: int | None = None
) -> Table[Any]:
    """Like `rows`, but warns if they reach a part of the history that is missing."""
    found = await rows(ask, read, limit, cursor, size)
    return _warn_of_gap(found) if _reaches_start(ask, found, cursor) else found


def _reaches_start(ask: Ask, page: Table[Any], cursor: str | None) -> bool:
    """Whether a page may lack rows that the history has lost."""
    if not page.is_cut or not page:
        return True
    if ask.keywords.get("sort") == "oldest" or ask.keywords.get("order_id") is not None:
        return cursor is None
    return "log_index" in page[-1] and page[-1]["log_index"] < (page.complete_from or 0)


async def history_pages(ask: Ask) -> AsyncGenerator[Table[Any]]:
    """Yields all pages of a list of the history. It warns once if a part is missing."""
    has_warned = False
    async for page in pages(ask, {}):
        yield page if has_warned else _warn_of_gap(page)
        has_warned |= bool(page.complete_from)


async def trades(ask: Ask, read: ReadOptions, limit: Limit, first_id: str | None) -> Table[Trade]:
    if limit != "all":
        ask_page = partial(ask, read, from_trade_id=first_id)
        page = await _page(ask_page, documents_of, limit, DEFAULT_TRADES, TRADES_PER_PAGE, keeps_last=first_id is None)
        starts_at_gap = bool(page) and first_id is not None and page[0]["trade_id"] > int(first_id)
        return _warn_of_gap(page) if starts_at_gap or not page.is_cut else page
    found, end_index = [], 0
    while True:
        answer = await ask(read, limit=str(TRADES_PER_PAGE), from_trade_id=first_id or "1")
        found.append(page := documents_of(answer))
        # Stop at the first page's log index: new trades may come faster than the client reads.
        end_index = end_index or answer.log_index
        if len(page) < TRADES_PER_PAGE or 0 < end_index < page[-1]["log_index"]:
            return _warn_of_gap(_joined(found))
        read, first_id = _after(answer, read), str(page[-1]["trade_id"] + 1)


async def candles(ask: Ask, read: ReadOptions, limit: Limit, ask_trades: Ask) -> Table[Candle]:
    """Returns the latest candles up to `limit`, or all of them, oldest first.

    For "all", it also calls `ask_trades`, since an answer with candles does not say whether the history is complete.
    """
    if limit != "all":
        return await _page(partial(ask, read), _candles_of, limit, DEFAULT_CANDLES, CANDLES_PER_PAGE, keeps_last=True)
    found: list[Table[Candle]] = []
    earlier: dict[str, str] = {}
    while True:
        answer = await ask(read, limit=str(CANDLES_PER_PAGE), **earlier)
        found.append(page := _candles_of(answer))
        read = _after(answer, read)
        page.complete_from = documents_of(await ask_trades(read, limit="1")).complete_from
        if len(page) < CANDLES_PER_PAGE:
            return _warn_of_gap(_joined(found[::-1]))
        earlier = {"to_time": str(page[0]["start"])}


def _candles_of(answer: Answer) -> Table[Candle]:
    document = cast("Candles", document_of(answer))
    rows = Table(document["candles"])
    rows.known_from = document.get("known_from")
    return rows


async def _page(
    ask: Ask, rows_of: Callable[[Answer], Table[Any]], limit: Limit, default: int, most: int, *, keeps_last: bool
) -> Table[Any]:
    """Returns up to `limit` rows with one request.

    It asks for one extra row, to see whether there are more. An invalid limit is passed on, for the node to reject.
    """
    text = str(default if limit is None else plain(limit))
    wanted = int(text) if text.isdecimal() else most
    rows = rows_of(await ask(limit=str(wanted + 1) if 0 < wanted < most else text))
    rows.is_cut = len(rows) > wanted or len(rows) == most
    rows[:] = rows[-wanted:] if keeps_last else rows[:wanted]
    if rows.is_cut and limit is None:
        rows.warning = f'the default limit has cut this table to {len(rows):,} rows; pass limit="all", or a number'
    return rows


def _after(answer: Answer, read: ReadOptions) -> ReadOptions:
    """Returns the read options for the next page, which must be at least as recent as `answer`.

    A lagging node would end the list too early. An answer of several shards has no log index, so `read` then stays.
    """
    return {"at_least": answer.log_index} if answer.log_index else read


def _joined(found: list[Table[Any]]) -> Table[Any]:
    rows = Table(row for page in found for row in page)
    rows.complete_from = max((page.complete_from for page in found if page.complete_from is not None), default=None)
    rows.known_from = max((page.known_from for page in found if page.known_from is not None), default=None)
    return rows


def _warn_of_gap(rows: Table[Any]) -> Table[Any]:
    if rows.complete_from:
        lack = f"this node does not know everything from before log index {rows.complete_from}"
        warnings.warn(f"this list may miss old rows: {lack}; another node may know more", IncompleteWarning, 4)
    return rows
