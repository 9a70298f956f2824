"""Endpoints about instruments, books, trades and candles."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from starlette.requests import Request

from raftbook.errors import NotReadyError
from raftbook.formats.json import Json, book_to_json, decimal_text
from raftbook.formats.json import answers as documents
from raftbook.formats.json.market import candle_to_json, candles_to_json, level3_order_to_json
from raftbook.formats.json.numbers import price_text
from raftbook.market_data.candles import CANDLE_INTERVALS
from raftbook.queries import State
from raftbook.queries.attention import needs_of, once_for_a_question
from raftbook.queries.markets import (
    book_size,
    depth_of,
    indication_of,
    kept_trades,
    listings_of,
    recent_trades,
    shown_orders_of,
    status_of,
    ticker_of,
)
from raftbook.queries.venue import instruments_of, progress_of
from raftbook.records.feed import Feed
from raftbook.records.history.items import trade_id_of
from raftbook.records.history.questions import Candles, Days, Find, FindCandles, FindDays, Page
from raftbook.serving.desk.node_desk import NodeDesk
from raftbook.serving.doors.callers import caller_of
from raftbook.serving.doors.v1.http.answers import Need, Tickers
from raftbook.serving.doors.v1.http.endpoint import Copy, Handlers, HttpAnswer, Reading, read_endpoint
from raftbook.serving.doors.v1.http.history import COMPLETE_HEADER, HEADERS, listed_trade, trade_document
from raftbook.serving.doors.v1.reading.query import (
    SYMBOL,
    TRUE,
    Query,
    choice_parameter,
    flag_parameter,
    integer_parameter,
    settle_read,
    time_parameter,
)
from raftbook.serving.server.formats.slices import Items
from raftbook.state_machine import StateMachine
from raftbook.vocabulary.records import Instrument
from raftbook.vocabulary.types import MAX_INTEGER

MAX_BOOK_DEPTH: Final = 5_000
"""Price levels of each side, or orders. Without `depth`, this is the number of levels."""
MAX_BOOK_ORDERS: Final = 25_000
"""Orders of each side without `depth`."""
DAYS_TIMEOUT_S: Final = 1.0
"""Tickers are answered without the figures of the day if the history takes longer."""

_SLICE_LISTINGS: Final = 100
_TAG: Final = "Market"
_DEPTH: Final = integer_parameter(
    "depth",
    "How many price levels to return for each side, or orders at level 3.",
    minimum=1,
    maximum=MAX_BOOK_DEPTH,
    default=MAX_BOOK_DEPTH,
)
_LEVEL: Final = integer_parameter(
    "level", "`2` returns price levels, `3` returns each order.", minimum=2, maximum=3, default=2
)
_FROM_TRADE_ID: Final = integer_parameter(
    "from_trade_id", "The id of the first trade to return. Default: return the latest trades."
)
_TRADES: Final = integer_parameter("limit", "How many trades to return at most.", minimum=1, maximum=1_000, default=100)
_ALL: Final = flag_parameter("all", "Also return the instruments that have ended and have no positions.")
_INTERVAL: Final = choice_parameter("interval", "The length of a candle.", CANDLE_INTERVALS, "1m")
_CANDLES: Final = integer_parameter(
    "limit",
    "How many candles to return, counted back from the latest.",
    minimum=1,
    maximum=1_500,
    default=500,
)
_BEFORE: Final = time_parameter(
    "to_time", "Return the latest candles that begin before this time.", default=MAX_INTEGER
)


class MarketHandlers(Handlers):
    @read_endpoint("/v1/book/{symbol}", documents.Book, documents.OrderByOrderBook, query=(_DEPTH, _LEVEL), tag=_TAG)
    async def book(self, _: Request, query: Query) -> Copy:
        """The order book. Level 2 has a pair (price, displayed quantity) for each price, level 3 has every order.

        Without `depth`, it has the best 5,000 levels of each side, or at level 3 the first 25,000 orders of each side.
        The stream's channel `l3` has all of them.

        If the instrument is not trading, the book has its `status`. During an auction it also has the `indication`, and
        the sides may cross.
        """
        await settle_read(self._desk, query)
        return read_book(lambda: self._reads.state, query)

    @read_endpoint(
        "/v1/trades/{symbol}",
        list[documents.Trade],
        query=(_FROM_TRADE_ID, _TRADES),
        tag=_TAG,
        headers={COMPLETE_HEADER: HEADERS[COMPLETE_HEADER]},
    )
    async def trades(self, request: Request, query: Query) -> HttpAnswer:
        """Trades by rising trade id: the latest ones, or those from `from_trade_id` on.

        `/v1/trades` can also return the trades of a period, and those of all instruments.
        """
        symbol, first = query["symbol"], query["from_trade_id"]
        caller = caller_of(request.scope)
        log_index = await settle_read(self._desk, query)
        state = self._reads.state
        kept, is_all = kept_trades(state, symbol)
        if first is not None and not is_all and trade_id_of(kept[0]) > first:
            question = Find("trades", query["limit"], symbol=symbol, from_trade_id=first)
            page = await self._reads.history.ask(question, Page, timeout_s=query["wait_s"])
            older = Items(page.answers, lambda answer: trade_document(answer.item, self._reads, caller))
            return HttpAnswer(older, log_index, headers={COMPLETE_HEADER: str(page.complete_from)})
        trades = recent_trades(state, symbol, first, query["limit"])
        return HttpAnswer(Items(trades, lambda trade: listed_trade(trade, self._reads, caller)), log_index)

    @read_endpoint("/v1/instruments", list[documents.Instrument], query=(_ALL,), tag=_TAG)
    async def list_instruments(self, _: Request, query: Query) -> HttpAnswer:
        """The instruments, in the order in which they were added. One that has ended stays while it has positions."""
        log_index = await settle_read(self._desk, query)
        listed = listings_of(self._reads.state, self._reads.log_time_now, wants_all=query["all"] in TRUE)
        return HttpAnswer(Items(listed, lambda write: write()), log_index)

    @read_endpoint("/v1/attention", list[Need], tag=_TAG)
    async def list_needs(self, _: Request, query: Query) -> Reading:
        """The instruments that wait for an operator. `/v1/needs` lists them too, with all that the nodes need."""
        await settle_read(self._desk, query)
        return with_needs_of_markets(self._desk, [])

    @read_endpoint(
        "/v1/candles", documents.Candles, query=(SYMBOL._replace(required=True), _INTERVAL, _BEFORE, _CANDLES), tag=_TAG
    )
    async def list_candles(self, request: Request, query: Query) -> HttpAnswer:
        """As `/v1/candles/{symbol}`."""
        return await self.candles(request, query)

    @read_endpoint("/v1/candles/{symbol}", documents.Candles, query=(_INTERVAL, _BEFORE, _CANDLES), tag=_TAG)
    async def candles(self, _: Request, query: Query) -> HttpAnswer:
        """The latest candles, oldest first. The last one may still change.

        An interval without a trade has no candle. For earlier candles, pass the `start` of the first one as `to_time`.
        """
        symbol, interval = query["symbol"], query["interval"]
        log_index = await settle_read(self._desk, query)
        instrument = instruments_of(self._reads.state)[symbol]
        question = FindCandles(symbol, interval, query["limit"], query["to_time"])
        found = await self._reads.history.ask(question, Candles, timeout_s=query["wait_s"])
        return HttpAnswer(
            candles_to_json(symbol, interval, log_index, found.candles, instrument, found.known_from), log_index
        )

    @read_endpoint("/v1/tickers", Tickers, tag=_TAG)
    async def tickers(self, _: Request, query: Query) -> HttpAnswer:
        """A summary of all markets, in the order in which instruments were added.

        The figures of the day, and of the last 24 hours, are missing while the history of the node is behind.
        """
        await settle_read(self._desk, query)
        days = await self._days()
        state = self._reads.state
        progress = progress_of(state)
        document: Json = {
            "log_index": state.index,
            "timestamp": progress.time,
            "submissions_executed": progress.submissions,
            "orders_accepted": progress.last_order_id,
            "trades_executed": progress.last_trade_id,
            "tickers": [_ticker(state, instrument, days) for instrument in instruments_of(state).values()],
        }
        return HttpAnswer(document, state.index)

    async def _days(self) -> Days:
        question = FindDays(tuple(instruments_of(self._reads.state)), progress_of(self._reads.state).time)
        try:
            return await self._reads.history.ask(question, Days, timeout_s=DAYS_TIMEOUT_S)
        except NotReadyError:
            return Days({})


def read_book(state: Callable[[], StateMachine | Feed], query: Query) -> Copy:
    """The answer to GET /v1/book, from a state that has the symbol."""
    symbol, level = query["symbol"], query["level"]
    depth = query["depth"] if level == 2 or "depth" in query else MAX_BOOK_ORDERS
    size = book_size(state(), symbol, depth, by_order=level == 3)
    return Copy(size, lambda: state().index, lambda: _book(state(), symbol, level, depth))


def _book(state: StateMachine | Feed, symbol: str, level: int, depth: int) -> Json:
    instrument, status = instruments_of(state)[symbol], status_of(state, symbol)
    bids, asks = depth_of(state, symbol, depth if level == 2 else 0)
    document = book_to_json(symbol, state.index, bids, asks, instrument, status, indication_of(state, symbol))
    if level == 3:
        for name, orders in zip(("bids", "asks"), shown_orders_of(state, symbol, depth), strict=True):
            document[name] = Items(orders, lambda order: level3_order_to_json(order, instrument))
    return document


def _ticker(state: State, instrument: Instrument, days: Days) -> Json:
    symbol, prices, quantities = instrument.symbol, instrument.price_decimals, instrument.quantity_decimals
    status, sequence, bid, ask, last_price, bid_levels, ask_levels, resting_orders = ticker_of(state, symbol)
    json: Json = {"symbol": symbol, "status": status.label, "sequence": sequence}
    for name, level in (("best_bid", bid), ("best_ask", ask)):
        if level is not None:
            json[name] = [price_text(level[0], instrument), decimal_text(level[1], quantities)]
    if last_price is not None:
        json["last_price"] = price_text(last_price, instrument)
    json |= {"bid_levels": bid_levels, "ask_levels": ask_levels, "resting_orders": resting_orders}
    for name, candle in zip(("day", "last_24_hours"), days.days.get(symbol, ()), strict=False):
        if candle is not None:
            json[name] = {
                **candle_to_json(candle, instrument),
                "notional": decimal_text(candle.notional + instrument.floor * candle.volume, prices + quantities),
            }
    return json


def with_needs_of_markets(desk: NodeDesk, first: list[dict[str, str]]) -> Reading:
    """The list of the needs in `first`, followed by those of all instruments."""

    async def read() -> HttpAnswer:
        state, now, needs = desk.reads.state, desk.reads.log_time_now, [*first]
        listed, log_index = listings_of(state, now, wants_all=False), state.index
        for count, write in enumerate(listed, 1):
            needs += needs_of(write(), now)
            if count % _SLICE_LISTINGS == 0:
                await desk.slices.turn()
        return HttpAnswer(Items(once_for_a_question(needs), lambda need: need), log_index)

    return Reading(len(instruments_of(desk.reads.state)), read)
