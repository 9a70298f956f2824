"""`raftbook book --watch`: keeps drawing the book, or prints a JSON line for each change."""

import asyncio
import time
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from decimal import Decimal
from math import inf
from typing import Any, Final, NamedTuple
from urllib.parse import urlsplit

from rich.console import Group, RenderableType
from rich.rule import Rule
from rich.table import Table
from rich.text import Text
lazy from rich.live import Live

from cli.display.output import console, print_json
from cli.display.rate import Rate
from cli.display.render import auction_words, ladder
from cli.display.tables import ASK_STYLE, BID_STYLE, DIM_STYLE, STALE_STYLE, STYLES, clock_time
from raftbook.formats.json import Json
lazy from raftbook.client import LiveBook, RaftbookClient
lazy from raftbook.client.live.feed import Feed

FRAME_INTERVAL_S: Final = 0.1
"""The time between two frames. The eye cannot follow faster updates."""
TRADES_KEPT: Final = 100


async def print_book(client: RaftbookClient, symbol: str, depth: int) -> None:
    """Prints the book now, and after each change of its best `depth` levels, until it is cancelled."""
    shown: Json | None = None
    async with client.local_book(symbol) as book:
        async for _ in book.changes():
            document = book_document(book, depth)
            content = {name: value for name, value in document.items() if name not in ("sequence", "log_index")}
            if content != shown:
                shown = content
                print_json(document)


def book_document(book: LiveBook, depth: int) -> Json:
    """The book as in GET /v1/book, with the `sequence` to continue a feed from, and `stale_since` while it is stale."""
    bids, asks = book.depth(depth)
    document: Json = {"book": book.symbol, "sequence": book.sequence, "log_index": book.log_index}
    document |= {"bids": [list(level) for level in bids], "asks": [list(level) for level in asks]}
    if book.status != "trading":
        document["status"] = book.status
    if book.indication is not None:
        document["indication"] = book.indication
    if book.stale_since is not None:
        document["stale_since"] = book.stale_since
    return document


async def watch_book(client: RaftbookClient, symbol: str, depth: int) -> None:
    """Draws the ladder on the whole terminal until it is cancelled or a feed ends. Then prints the last book."""
    screen = console()
    async with client.local_book(symbol) as book, client.feed("trades", symbol, reconnect_timeout_s=inf) as trades:
        view = LiveLadder(book, await node_names(client))
        following = asyncio.create_task(view.follow_trades(trades))
        drawn: object = None
        try:
            with Live(console=screen, screen=True, auto_refresh=False) as live:
                while not following.done():
                    frame, size = view.frame(time.monotonic()), screen.size
                    if (frame, size) != drawn:
                        drawn = (frame, size)
                        live.update(live_ladder(frame, depth, size.width, size.height), refresh=True)
                    await asyncio.sleep(FRAME_INTERVAL_S)
                await following  # Raises the error that ended the feed.
        finally:
            following.cancel()
            await asyncio.wait((following,))
            screen.print(ladder(book_document(book, depth)))


async def node_names(client: RaftbookClient) -> dict[str, str]:
    """Returns each node's id, by the address of its HTTP interface."""
    return {node["api_address"]: node["id"] for node in (await client.cluster())["nodes"]}


class LiveLadder:
    """Collects what the ladder shows: a live book, the latest trades, and what happened to the connection."""

    def __init__(self, book: LiveBook, names: dict[str, str]) -> None:
        self._book = book
        self._names = names
        self._trades: deque[Json] = deque(maxlen=TRADES_KEPT)
        self._rate = Rate()
        self._node: str | None = None
        self._last_node: str | None = None
        """The connected node or, while there is no connection, the node that was connected last."""
        self._notice: str | None = None

    async def follow_trades(self, feed: Feed) -> None:
        async for message in feed:
            self.take_trades(dict(message))

    def take_trades(self, message: Json) -> None:
        if message["type"] == "snapshot":
            self._trades.clear()
            trades = message["trades"]
            assert isinstance(trades, list)
            self._trades.extend(trades)
        else:
            self._trades.append(message)

    def frame(self, now_s: float) -> LadderFrame:
        """The frame to draw now. `now_s` is the time of a monotonic clock."""
        book = self._book
        self._rate.read(book.sequence, now_s)
        self._note_connection()
        bids, asks = book.depth()
        return LadderFrame(
            symbol=book.symbol,
            bids=bids,
            asks=asks,
            sequence=book.sequence,
            log_index=book.log_index,
            status=book.status,
            last_price=book.last_price,
            indication=book.indication,
            trades=tuple(self._trades),
            node=self._node,
            notice=self._notice,
            updates_per_s=round(self._rate.per_s),
            stale_since=book.stale_since,
        )

    def _note_connection(self) -> None:
        """Updates the notice about the connection if the feed has lost its node, or has reconnected."""
        address = urlsplit(self._book.url or "").netloc
        node = " ".join(filter(None, (self._names.get(address), address))) or None
        clock = time.strftime("%H:%M:%S")
        if node is None and self._node is not None:
            self._notice = f"{clock} lost {self._last_node}: {self._book.problem or 'the connection broke'}"
        elif node is not None and self._last_node is not None and (node != self._last_node or self._node is None):
            self._notice = f"{clock} lost {self._last_node}, continued at {node} without a gap"
        self._node = node
        self._last_node = node or self._last_node


Level = tuple[str, str]
"""Price and quantity."""

LEFT_PARTS: Final = " ▏▎▍▌▋▊▉"
BID_BAR_STYLE: Final = "#2b8a62"
ASK_BAR_STYLE: Final = "#b0473c"
FRAME_ROWS: Final = 7
"""The rows of a frame besides the levels: title, rule, headers, spread, rule, two lines about the connection."""
MIN_WIDTH_WITH_TRADES: Final = 76
TIME_WIDTH: Final = 8
LEAST_BAR: Final = 4
LARGEST_BAR: Final = 40


class LadderFrame(NamedTuple):
    """The data for one redraw of the live book. `trades` are the latest trades, oldest first.

    `node` is the node that sends the data, or None while there is no connection. `notice` says what last happened to
    the connection. `updates_per_s` is the rate of the symbol's events. From `stale_since` (ns) on, prices may be out of
    date.
    """

    symbol: str
    bids: Sequence[Level]
    asks: Sequence[Level]
    sequence: int
    log_index: int
    status: str = "trading"
    last_price: str | None = None
    indication: Mapping[str, Any] | None = None
    trades: Sequence[Mapping[str, Any]] = ()
    node: str | None = None
    notice: str | None = None
    updates_per_s: float = 0.0
    stale_since: int | None = None


def levels_that_fit(depth: int, height: int) -> int:
    """Returns how many price levels per side fit a terminal of `height` rows, up to `depth`."""
    return max(1, min(depth, (height - FRAME_ROWS) // 2))


def live_ladder(frame: LadderFrame, depth: int, width: int, height: int, hint: str = "Ctrl-C ends") -> RenderableType:
    """The frame for a terminal of `width` by `height`; `hint` says how to leave it.

    The number of rows is fixed, and the best bid and ask always keep their rows. So the layout never jumps.
    """
    count = levels_that_fit(depth, height)
    price_width, quantity_width = _figure_widths(frame)
    trades_width = TIME_WIDTH + 1 + price_width + 1 + quantity_width
    least_ladder_width = _width_without_bars(price_width, quantity_width) + 2 * LEAST_BAR
    with_trades = width >= max(MIN_WIDTH_WITH_TRADES, least_ladder_width + trades_width + 2)
    ladder_width = width - trades_width - 2 if with_trades else width
    ladder = _ladder(frame, count, ladder_width)
    middle: RenderableType = ladder
    if with_trades:
        sides = Table.grid(padding=(0, 1))
        sides.add_column(width=ladder_width)
        sides.add_column(width=trades_width)
        sides.add_row(ladder, _trades(frame.trades, 2 * count + 2))
        middle = sides
    rule = Rule(style=DIM_STYLE)
    return Group(_title(frame, width), rule, middle, rule, *_connection(frame, width, hint))


def _figure_widths(frame: LadderFrame) -> tuple[int, int]:
    """Returns the column widths for prices and for quantities."""
    levels = (*frame.bids, *frame.asks, *((trade["price"], trade["quantity"]) for trade in frame.trades))
    return max([9, *(len(price) for price, _ in levels)]), max([6, *(len(quantity) for _, quantity in levels)])


def _width_without_bars(price_width: int, quantity_width: int) -> int:
    return price_width + 2 * quantity_width + 6


def _title(frame: LadderFrame, width: int) -> Table:
    title = Text.assemble((frame.symbol, "bold"), "  ", (frame.status, STYLES.get(frame.status, "")))
    if frame.stale_since is not None:
        title.append("  ").append(f"STALE since {clock_time(frame.stale_since)} UTC", style=STALE_STYLE)
    title.append(_first_that_fits(_prices(frame), width - title.cell_len))
    places = (f"  sequence {frame.sequence:,}   log index {frame.log_index:,}", f"  #{frame.log_index:,}")
    return _ends(title, _first_that_fits([Text(one, DIM_STYLE) for one in places], width - title.cell_len), width)


def _prices(frame: LadderFrame) -> list[Text]:
    """The last price and what an auction would trade, then shorter versions for narrower terminals."""
    last = Text()
    if frame.last_price is not None:
        direction, style = _direction(frame.trades)
        last.append("   last ", style=DIM_STYLE).append(f"{frame.last_price}{direction}", style=f"bold {style}")
    if frame.indication is None:
        return [last]
    indication = Text(f"   would trade {auction_words(frame.indication)}", style="magenta")
    without_imbalance = Text(indication.plain.partition(", imbalance")[0], style="magenta")
    return [last + indication, indication, without_imbalance]


def _first_that_fits(texts: Sequence[Text], width: int) -> Text:
    return next((text for text in texts if text.cell_len <= width), Text())


def _direction(trades: Sequence[Mapping[str, Any]]) -> tuple[str, str]:
    """An arrow and a style for the direction of the last price change."""
    prices = [Decimal(trade["price"]) for trade in trades if not trade.get("corrected")]
    for earlier, later in zip(reversed(prices[:-1]), reversed(prices[1:]), strict=True):
        if later != earlier:
            return (" ▲", BID_STYLE) if later > earlier else (" ▼", ASK_STYLE)
    return "", ""


def _ladder(frame: LadderFrame, count: int, width: int) -> Table:
    bids, asks = list(frame.bids[:count]), list(frame.asks[:count])
    price_width, quantity_width = _figure_widths(frame)
    bar_width = max(LEAST_BAR, min(LARGEST_BAR, (width - _width_without_bars(price_width, quantity_width)) // 2))
    largest = max([Decimal(quantity) for _, quantity in (*bids, *asks)], default=Decimal(1))
    table = Table.grid(padding=(0, 1))
    for justify, column_width in (
        ("right", bar_width),
        ("right", quantity_width),
        ("center", price_width + 2),
        ("left", quantity_width),
        ("left", bar_width),
    ):
        table.add_column(justify=justify, width=column_width, no_wrap=True)  # type: ignore[arg-type]
    table.add_row("", *(Text(header, style=DIM_STYLE) for header in ("bid", "price", "ask")), "")

    def level(side: Sequence[Level], number: int, style: str, bar: Callable[[str, Decimal, int], Text]) -> list[Text]:
        """Bar, quantity and price, from the edge to the middle. Empty if the side has no such level."""
        if number >= len(side):
            return []
        price, quantity = side[number]
        weight = "bold " if number == 0 else ""
        return [bar(quantity, largest, bar_width), Text(quantity, style=weight), Text(price, style=weight + style)]

    for number in reversed(range(count)):
        table.add_row("", "", *reversed(level(asks, number, ASK_STYLE, _bar)))
    table.add_row("", "", Text(_middle(bids, asks), style=DIM_STYLE))
    for number in range(count):
        table.add_row(*level(bids, number, BID_STYLE, _bar_from_the_right))
    return table


def _middle(bids: Sequence[Level], asks: Sequence[Level]) -> str:
    if not bids or not asks:
        return "no bids" if asks else "no asks" if bids else "empty"
    spread = Decimal(asks[0][0]) - Decimal(bids[0][0])
    return f"↕ {spread:f}" if spread >= 0 else f"✕ {-spread:f}"


def _bar(quantity: str, largest: Decimal, width: int) -> Text:
    """A bar with a precision of an eighth of a character. It is never empty."""
    whole, eighths = divmod(max(1, int(Decimal(quantity) * width * 8 / largest)) if largest else 1, 8)
    return Text("█" * whole + (LEFT_PARTS[eighths] if eighths else ""), style=ASK_BAR_STYLE)


def _bar_from_the_right(quantity: str, largest: Decimal, width: int) -> Text:
    """As `_bar`, but from right to left, with a precision of half a character."""
    whole, half = divmod(max(1, int(Decimal(quantity) * width * 2 / largest)) if largest else 1, 2)
    return Text("▐" * half + "█" * whole, style=BID_BAR_STYLE)


def _trades(trades: Sequence[Mapping[str, Any]], rows: int) -> Table:
    table = Table.grid(padding=(0, 1))
    table.add_column(justify="left", no_wrap=True)
    table.add_column(justify="right", no_wrap=True, min_width=9)
    table.add_column(justify="right", no_wrap=True, min_width=6)
    table.add_row(*(Text(header, style=DIM_STYLE) for header in ("UTC", "traded at", "qty")))
    for trade in list(reversed(trades))[: rows - 1]:
        style = "magenta" if trade.get("auction") else STYLES.get(str(trade["taker_side"]), "")
        time = Text(clock_time(int(trade["timestamp"])), style=DIM_STYLE)
        table.add_row(
            time,
            Text(str(trade["price"]), style=style),
            str(trade["quantity"]),
            style="dim strike" if trade.get("corrected") else None,
        )
    return table


def _connection(frame: LadderFrame, width: int, hint: str) -> tuple[Table, Text]:
    node = Text.assemble(("● ", BID_STYLE), frame.node) if frame.node is not None else Text("○ no node", style="yellow")
    rate = f"{frame.updates_per_s:,.0f} events/s   {hint}"
    notice = Text(frame.notice or "", style="yellow", no_wrap=True, overflow="ellipsis")
    return _ends(node, Text(rate, style=DIM_STYLE), width), notice


def _ends(left: Text, right: Text, width: int) -> Table:
    """One line with a text at each end."""
    line = Table.grid()
    line.add_column(width=max(1, width - right.cell_len), no_wrap=True, overflow="ellipsis")
    line.add_column(width=right.cell_len, no_wrap=True)
    line.add_row(left, right)
    return line
