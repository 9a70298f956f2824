"""The screen of `raftbook top`: nodes above, rates in the middle, markets below."""

import asyncio
import time
from collections.abc import Callable, Sequence
from decimal import Decimal
from math import inf
from typing import ClassVar, Final

from rich.text import Text
from textual.app import App, ComposeResult
from textual.containers import Horizontal, Vertical
from textual.screen import ModalScreen, Screen
from textual.widget import Widget
from textual.widgets import DataTable, Footer, Sparkline, Static
lazy from textual import events
lazy from textual.binding import BindingType

from cli.common.diagnosis import advice
from cli.display.live_book import FRAME_INTERVAL_S, LiveLadder, live_ladder, node_names
from cli.display.render import hidden_lines
from cli.display.tables import (
    ASK_STYLE,
    BID_STYLE,
    DIM_STYLE,
    STALE_STYLE,
    STYLES,
    Cell,
    Column,
    Json,
    cell,
    clock_time,
    places_that_fit,
)
from raftbook.errors import ProblemError, UnreachableError
lazy from cli.extras.top.source import Source
lazy from raftbook.client import RaftbookClient

RATES: Final = (("submissions", "commands/s"), ("orders", "orders/s"), ("trades", "trades/s"))
NODE_TABLE_FRAME: Final = 3
"""The screen rows that the node table needs for its header and border."""
BOOK_DEPTH: Final = 50
"""The most price levels shown per side, if the terminal is tall enough."""
HELP: Final = """\
[b]raftbook top[/b] shows the cluster and its markets, as one node sees them.
If that node fails, it continues at another one.

[b]↑ ↓[/b]       choose a market            [b]enter[/b]    its book, live
[b]s[/b]         sort by another column     [b]escape[/b]   back
[b]p[/b]         pause or continue          [b]q[/b]        quit

[b]lag[/b]       committed log entries that a node has not applied yet
[b]digest[/b]    checksum of all events; it is red if nodes differ
[b]commands[/b]  executed commands, including refused ones
[b]orders[/b]    accepted orders
[b]events[/b]    all changes of a market: orders, trades, status
[b]resting[/b]   orders in the book"""


class HelpScreen(ModalScreen[None]):
    BINDINGS: ClassVar[list[BindingType]] = [("escape,question_mark,q,enter", "dismiss", "Close")]

    def compose(self) -> ComposeResult:
        yield Static(HELP, id="help")


class BookScreen(Screen[None]):
    BINDINGS: ClassVar[list[BindingType]] = [("escape,enter", "dismiss", "Back"), ("q", "app.quit", "Quit")]

    def __init__(self, client: RaftbookClient, symbol: str) -> None:
        super().__init__()
        self._client = client
        self._symbol = symbol

    def compose(self) -> ComposeResult:
        yield Static(id="ladder")
        yield Footer()

    def on_mount(self) -> None:
        self.run_worker(self._follow(), exclusive=True)

    async def _follow(self) -> None:
        """Draws the book until the user leaves the screen. If the feed ends for good, shows the reason instead."""
        try:
            async with (
                self._client.local_book(self._symbol) as book,
                self._client.feed("trades", self._symbol, reconnect_timeout_s=inf) as trades,
                asyncio.TaskGroup() as tasks,
            ):
                ladder = LiveLadder(book, await node_names(self._client))
                tasks.create_task(ladder.follow_trades(trades))
                tasks.create_task(self._draw(ladder))
        except* (UnreachableError, ProblemError) as errors:
            self.query_one("#ladder", Static).update(Text(str(errors.exceptions[0]), style="bold red"))

    async def _draw(self, ladder: LiveLadder) -> None:
        view = self.query_one("#ladder", Static)
        while True:
            width, height = view.content_size
            if width and height:
                view.update(
                    live_ladder(ladder.frame(time.monotonic()), BOOK_DEPTH, width, height, hint="Escape goes back")
                )
            await asyncio.sleep(FRAME_INTERVAL_S)


class MarketTable(DataTable[Text]):
    BINDINGS: ClassVar[list[BindingType]] = [("enter", "select_cursor", "Book")]


class RatePanel(Vertical):
    """A rate as a number, with a chart of its latest values."""

    def __init__(self, name: str, title: str) -> None:
        super().__init__(id=f"rate-{name}", classes="panel")
        self.border_title = title

    def compose(self) -> ComposeResult:
        yield Sparkline([], summary_function=max)

    def show(self, per_s: float, history: Sequence[float]) -> None:
        self.border_subtitle = rate_text(per_s)
        self.query_one(Sparkline).data = list(history)[-max(1, self.size.width) :]


class TopApp(App[None]):
    """The `raftbook top` application. It reads new data every `interval_s` and shows it."""

    CSS_PATH = "top.tcss"
    TITLE = "raftbook top"
    ENABLE_COMMAND_PALETTE = False
    BINDINGS: ClassVar[list[BindingType]] = [
        ("q", "quit", "Quit"),
        ("s", "sort", "Sort"),
        ("p", "pause", "Pause"),
        ("question_mark", "help", "Help"),
    ]

    def __init__(self, source: Source, interval_s: float) -> None:
        super().__init__()
        self._source = source
        self._interval_s = interval_s
        self._latest: Json | None = None
        self._problem: str | None = None
        self._is_composed = False
        self._is_paused = False
        self._sort = 0
        self._node: str | None = None
        self._notice: str | None = None

    def compose(self) -> ComposeResult:
        yield Static(id="head")
        nodes: DataTable[Text] = DataTable(id="nodes", classes="panel", cursor_type="none")
        nodes.can_focus = False
        nodes.border_title = "nodes"
        yield nodes
        with Horizontal(id="rates"):
            for name, title in RATES:
                yield RatePanel(name, title)
        markets = MarketTable(id="markets", classes="panel", cursor_type="row", zebra_stripes=True)
        markets.border_title = "markets"
        yield markets
        yield Static(id="notice")
        yield Footer()

    def on_mount(self) -> None:
        self._is_composed = True
        self._widget("#markets", DataTable).focus()
        self.run_worker(self._follow(), exclusive=True)

    async def _follow(self) -> None:
        while True:
            if not self._is_paused:
                try:
                    self._latest = await self._source.read()
                    self._problem = None
                except (UnreachableError, ProblemError) as error:
                    self._problem = str(error)
                self.show()
            await asyncio.sleep(self._interval_s)

    def on_resize(self, _: events.Resize) -> None:
        self.show()

    def _widget[WidgetT: Widget](self, selector: str, kind: type[WidgetT]) -> WidgetT:
        """A widget of the main screen, even while another screen covers it."""
        return self.screen_stack[0].query_one(selector, kind)

    # ---------------------------------------------------------------- what is shown

    def show(self) -> None:
        if not (self._is_composed and self.is_running):
            return  # A response may arrive while the screen is closing.
        with self.batch_update():
            self._widget("#head", Static).update(self._head())
            overview = self._latest
            if overview is not None:
                node = overview["node"]
                if self._node not in (None, node):
                    lost = f"{self._node} does not answer or cannot reach the majority"
                    self._notice = f"{lost}; continued at {node}"
                self._node = node
                nodes, differing = overview["cluster"]["nodes"], overview["disagreeing"]
                self._widget("#nodes", DataTable).styles.height = len(nodes) + NODE_TABLE_FRAME
                self._fill("#nodes", NODE_COLUMNS, [{**node, "differs": node["id"] in differing} for node in nodes])
                for name, _ in RATES:
                    history = self._source.rates[name].history
                    self._widget(f"#rate-{name}", RatePanel).show(overview["per_s"][name], history)
                header, field = SORTS[self._sort]
                self._fill("#markets", MARKET_COLUMNS, sorted_markets(overview["markets"], field), header)
            notices = self._notices()
            self._widget("#notice", Static).update(notices)
            self._widget("#notice", Static).display = bool(notices)

    def _head(self) -> Text:
        if self._latest is None:
            return Text("raftbook top", style="bold")
        overview, cluster = self._latest, self._latest["cluster"]
        head = Text.assemble(("raftbook top", "bold"), "  ", (cluster["name"], "bold cyan"), "  ")
        if "stale_since" in overview:
            head.append(f"STALE since {clock_time(overview['stale_since'])} UTC", style=STALE_STYLE).append("  ")
        if not cluster["quorum"]:
            head.append("NO QUORUM", style="bold white on red")
        elif "shards" in cluster:
            head.append(f"{len(cluster['shards'])} shards", style="bold green")
        elif cluster["leader"] is None:
            head.append("no leader", style="bold yellow")
        else:
            head.append(f"leader {cluster['leader']}", style="bold green")
        if "shards" not in cluster:
            head.append(f"  {sum(node['reachable'] for node in cluster['nodes'])}/{len(cluster['nodes'])} nodes")
            head.append(f"  log index {overview['log_index']:,}")
        head.append("  PAUSED" if self._is_paused else f"  seen by {overview['node']}", style=DIM_STYLE)
        return head

    def _notices(self) -> Text:
        if self._problem is not None:
            return Text(self._problem, style="bold red")
        if self._latest is None:
            return Text("connecting …", style=DIM_STYLE)
        if self._latest["disagreeing"]:
            different = f"the digests of {', '.join(self._latest['disagreeing'])} differ; see `raftbook verify`"
            return Text(different, style="bold white on red")
        sentences = [*advice(self._latest["cluster"], {}), *([self._notice] if self._notice else [])]
        if not sentences:
            return Text("".join(hidden_lines(self._latest["cluster"])), style=DIM_STYLE)
        return Text("; ".join(sentences), style="yellow")

    def _fill(self, selector: str, all_columns: Sequence[Column], rows: Sequence[Json], sorted_by: str = "") -> None:
        """Replaces the table's rows, and keeps its cursor and scroll position."""
        table: DataTable[Text] = self._widget(selector, DataTable)
        columns = fitting(all_columns, rows, self.size.width)
        wanted = []
        for column in columns:
            style = "bold underline" if column.header == sorted_by else ""
            label = Text(column.header, justify="right" if column.right else "left", style=style)
            wanted.append((label, column.width))
        if [(column.label, column.width) for column in table.ordered_columns] != wanted:
            table.clear(columns=True)
            for label, width in wanted:
                table.add_column(label, width=width)
        row, scroll_y = table.cursor_row, table.scroll_y
        table.clear()
        for content in rows:
            table.add_row(*(cell(column, content) for column in columns))
        table.move_cursor(row=row, animate=False)
        table.scroll_to(y=scroll_y, animate=False)

    # ---------------------------------------------------------------- keys

    def action_pause(self) -> None:
        self._is_paused = not self._is_paused
        self.show()

    def action_sort(self) -> None:
        self._sort = (self._sort + 1) % len(SORTS)
        self.show()

    def action_help(self) -> None:
        self.push_screen(HelpScreen())

    def check_action(self, action: str, parameters: tuple[object, ...]) -> bool | None:
        """Disables the keys for the tables while another screen covers them."""
        del parameters
        return len(self.screen_stack) == 1 or action not in ("sort", "pause", "help")

    def on_data_table_row_selected(self) -> None:
        """Opens the book of the market under the cursor."""
        markets = [] if self._latest is None else sorted_markets(self._latest["markets"], SORTS[self._sort][1])
        row = self._widget("#markets", DataTable).cursor_row
        if 0 <= row < len(markets):
            self.push_screen(BookScreen(self._source.client, markets[row]["symbol"]))


LARGE_LAG: Final = 1_000
"""A node's lag is highlighted above this many log entries. A healthy node exceeds it only briefly."""
RATE_SHOWN: Final = 0.05
_PADDING: Final = 2
_FRAME: Final = 3
"""The width of a table's borders and scrollbar."""


def fitting(columns: Sequence[Column], rows: Sequence[Json], width: int) -> list[Column]:
    """The columns that fit into a terminal of this width, each as wide as its content."""
    wide = [column._replace(width=max([column.width, *(len(cell(column, row)) for row in rows)])) for column in columns]
    shown = places_that_fit(columns, [column.width + _PADDING for column in wide], width - _FRAME)
    return [wide[place] for place in shown]


def _number(value: int | None) -> str:
    return "-" if value is None else f"{value:,}"


def rate_text(per_s: float) -> str:
    """Formats a rate as `1,234` or `12.3`, or as `·` if it is almost zero."""
    if per_s < RATE_SHOWN:
        return "·"
    return f"{per_s:,.0f}" if per_s >= 100 else f"{per_s:.1f}"


# ---------------------------------------------------------------- nodes


def _role(node: Json) -> Cell:
    if not node["reachable"]:
        return "unreachable", "bold red"
    role = node["role"] or "unknown"
    return f"★ {role}" if role == "leader" else f"  {role}", STYLES.get(role, "")


def _lag(node: Json) -> Cell:
    return _number(node["lag"]), "yellow" if (node["lag"] or 0) > LARGE_LAG else ""


def _digest(node: Json) -> Cell:
    return (node["digest"] or "-")[:8], "bold white on red" if node["differs"] else DIM_STYLE


def _storage(node: Json) -> Cell:
    full = node.get("storage_full")
    return ("full", "bold red") if full else ("-" if full is None else "ok", DIM_STYLE)


def _heard(node: Json) -> Cell:
    heard_s_ago = node.get("heard_s_ago")
    return "-" if heard_s_ago is None else f"{heard_s_ago:.1f} s ago", DIM_STYLE


NODE_COLUMNS: Final = (
    Column("node", lambda node: (node["id"], "bold"), width=5),
    Column("role", _role, width=11),
    Column("term", lambda node: _number(node["term"]), right=True, rank=4, width=4),
    Column("commit", lambda node: _number(node["commit_index"]), right=True, rank=7, width=11),
    Column("applied", lambda node: _number(node["applied_index"]), right=True, rank=2, width=11),
    Column("lag", _lag, right=True, rank=1, width=5),
    Column("digest", _digest, rank=3, width=8),
    Column("address", "api_address", rank=5, width=16),
    Column("storage", _storage, rank=8, width=7),
    Column("heard", _heard, rank=9, width=10),
)

# ---------------------------------------------------------------- markets


def _best(side: str, part: int, style: str) -> Callable[[Json], Cell]:
    return lambda market: (market[side][part], style) if side in market else ("-", DIM_STYLE)


def _spread(market: Json) -> Cell:
    if "best_bid" not in market or "best_ask" not in market:
        return ""
    return f"{Decimal(market['best_ask'][0]) - Decimal(market['best_bid'][0]):f}", DIM_STYLE


def _change(market: Json) -> Cell:
    """Returns the day's price change in percent, or as a difference if the opening price is zero or negative."""
    if "day" not in market:
        return ""
    opened = Decimal(market["day"]["open"])
    change = Decimal(market.get("last_price", opened)) - opened
    text = f"{change / opened * 100:+.2f} %" if opened > 0 else f"{change:+f}"
    return text, BID_STYLE if change > 0 else ASK_STYLE if change < 0 else DIM_STYLE


MARKET_COLUMNS: Final = (
    Column("symbol", lambda market: (market["symbol"], "bold"), width=7),
    Column("status", "status", rank=2, width=7),
    Column("size", _best("best_bid", 1, ""), right=True, rank=6, width=8),
    Column("bid", _best("best_bid", 0, BID_STYLE), right=True, width=8),
    Column("ask", _best("best_ask", 0, ASK_STYLE), right=True, width=8),
    Column("size", _best("best_ask", 1, ""), right=True, rank=6, width=8),
    Column("spread", _spread, right=True, rank=8, width=7),
    Column("last", lambda market: (market.get("last_price", "-"), "bold"), right=True, rank=1, width=8),
    Column("day", _change, right=True, rank=7, width=8),
    Column(
        "volume",
        lambda market: f"{Decimal(market['day']['volume']):,}" if "day" in market else "",
        right=True,
        rank=9,
        width=10,
    ),
    Column("trades/s", lambda market: rate_text(market["trades_per_s"]), right=True, rank=3, width=8),
    Column("events/s", lambda market: rate_text(market["events_per_s"]), right=True, rank=5, width=8),
    Column("resting", lambda market: f"{market['resting_orders']:,}", right=True, rank=4, width=7),
)
SORTS: Final = (("", ""), ("trades/s", "trades_per_s"), ("events/s", "events_per_s"), ("resting", "resting_orders"))
"""The sort orders of the markets, as (header, field). The first keeps the order in which they were added."""


def sorted_markets(markets: Sequence[Json], field: str) -> list[Json]:
    return sorted(markets, key=lambda market: market[field], reverse=True) if field else list(markets)
