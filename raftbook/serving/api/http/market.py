"""Endpoints about instruments, books, trades and candles."""

from collections.abc import Awaitable, Callable, Sequence
from typing import Final

from starlette.requests import Request

from raftbook.errors import NotReadyError
from raftbook.formats.json import Json, book_to_json, decimal_text, documents
from raftbook.formats.json.documents import Need, Tickers
from raftbook.formats.json.market import candle_to_json, candles_to_json, level3_order_to_json
from raftbook.formats.json.numbers import price_text
from raftbook.market_data.candles import CANDLE_INTERVALS, Candle
from raftbook.queries.attention import needs_of, once_for_a_question
from raftbook.queries.listings import chosen_symbols, current_symbols, live_symbols
from raftbook.queries.markets import (
    Ticker,
    book_size,
    depth_of,
    has_dropped_trades,
    indication_of,
    kept_trades,
    listing_of,
    recent_trades,
    schedule_of,
    shown_orders_of,
    status_of,
    ticker_of,
)
from raftbook.queries.venue import instruments_of, progress_of
from raftbook.records.feed import Feed
from raftbook.records.history.items import trade_id_of
from raftbook.records.history.lookups import Candles, Days, Find, FindCandles, FindDays, Page
from raftbook.serving.api.http.endpoint import Copy, Handlers, HttpAnswer, Reading, read_endpoint
from raftbook.serving.api.http.history import COMPLETE_HEADER, HEADERS, listed_trade, trade_document
from raftbook.serving.api.http.listings import FILTERS, filters_of, reader_of, size_of
from raftbook.serving.api.reading.query import (
    SYMBOL,
    TRUE,
    Query,
    choice_parameter,
    flag_parameter,
    integer_parameter,
    settle_read,
    time_parameter,
)
from raftbook.serving.server.formats.long_lists import Parts, Rows
from raftbook.serving.server.formats.slices import Items
from raftbook.serving.service.archived_trades import latest_trades
from raftbook.serving.service.http_callers import caller_of
from raftbook.serving.service.on_node import NodeExchangeService
from raftbook.state_machine import StateMachine
from raftbook.time_zones import has_other_offsets
from raftbook.vocabulary.records import Instrument
from raftbook.vocabulary.types import MAX_INTEGER

MAX_BOOK_DEPTH: Final = 5_000
"""The maximum `depth`: price levels per side, or orders at level 3. It is also the default at level 2."""
MAX_BOOK_ORDERS: Final = 25_000
"""The number of orders per side at level 3, if the request has no `depth`."""
DAYS_TIMEOUT_S: Final = 1.0
"""If the history takes longer than this, tickers are sent without their daily figures."""

_LATER_DAYS_TIMEOUT_S: Final = 2.5
"""Replaces DAYS_TIMEOUT_S after the first part of a streamed list of tickers. The later parts hold ended markets.

It must be below 3 s, since clients give up on a node that is silent for that long.
"""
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
    @read_endpoint("/v1/book/{symbol}", documents.Book, documents.OrderBook, query=(_DEPTH, _LEVEL), tag=_TAG)
    async def book(self, _: Request, query: Query) -> Copy:
        """The order book. Level 2 has a pair (price, displayed quantity) for each price, level 3 has every order.

        Without `depth`, it has the best 5,000 levels of each side, or at level 3 the first 25,000 orders of each side.
        The stream's channel `l3` has all of them.

        If the instrument is not trading, the book has its `status`. During an auction it also has the `indication`, and
        the sides may cross.
        """
        await settle_read(self._service, query)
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
        log_index = await settle_read(self._service, query)
        state = self._reads.state
        kept, is_all = kept_trades(state, symbol)
        if first is not None and not is_all and (not kept or trade_id_of(kept[0]) > first):
            question = Find("trades", query["limit"], symbol=symbol, from_trade_id=first)
            page = await self._reads.history.ask(question, Page, timeout_s=query["wait_s"])
            older = Items(page.answers, lambda answer: trade_document(answer.item, self._reads, caller))
            return HttpAnswer(older, log_index, headers={COMPLETE_HEADER: str(page.complete_from)})
        trades, headers = recent_trades(state, symbol, first, query["limit"]), {}
        if has_dropped_trades(state, symbol):
            trades, complete_from = await latest_trades(self._reads.history, symbol, query["limit"], query["wait_s"])
            headers[COMPLETE_HEADER] = str(complete_from)
        rows = Items(trades, lambda trade: listed_trade(trade, self._reads, caller))
        return HttpAnswer(rows, log_index, headers=headers)

    @read_endpoint("/v1/instruments", list[documents.Instrument], query=(_ALL, *FILTERS), tag=_TAG)
    async def list_instruments(self, request: Request, query: Query) -> HttpAnswer:
        """The instruments, in the order in which they were added. One that has ended stays while it has positions."""
        reads, filters = self._reads, filters_of(query, default=None if query["all"] in TRUE else 0)
        await settle_read(self._service, query)
        async with self._service.reading(caller_of(request.scope), size_of(reads.state, *filters)):
            chosen, now = chosen_symbols(reads.state, *filters), reads.log_time_now
            read = reader_of(chosen, lambda symbol: listing_of(reads.state, symbol, now))
            return HttpAnswer(Parts.of(chosen.names, lambda symbol: read(symbol)()), reads.state.index)

    @read_endpoint("/v1/attention", list[Need], tag=_TAG)
    async def list_needs(self, _: Request, query: Query) -> Reading:
        """The instruments that need an operator's attention.

        `/v1/needs` lists them too, along with problems of nodes.
        """
        await settle_read(self._service, query)
        return with_needs_of_markets(self._service, [])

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
        log_index = await settle_read(self._service, query)
        instrument = instruments_of(self._reads.state)[symbol]
        question = FindCandles(symbol, interval, query["limit"], query["to_time"])
        found = await self._reads.history.ask(question, Candles, timeout_s=query["wait_s"])
        return HttpAnswer(
            candles_to_json(symbol, interval, log_index, found.candles, instrument, found.known_from), log_index
        )

    @read_endpoint("/v1/tickers", Tickers, query=FILTERS, tag=_TAG)
    async def tickers(self, request: Request, query: Query) -> HttpAnswer:
        """A summary of all markets, in the order in which instruments were added.

        The figures of the day, and of the last 24 hours, are missing while the history of the node is behind.
        """
        reads, (named, ended) = self._reads, filters_of(query)
        await settle_read(self._service, query)
        current, early = chosen_symbols(reads.state, named, 0).current, dict[str, Ticker]()
        days = await self._days(current, DAYS_TIMEOUT_S)
        # All rows are of one log index. To keep that step short, read them in parts first.
        async for part in self._service.slices.parts(current):
            early |= {symbol: ticker_of(reads.state, symbol) for symbol in part}
        async with self._service.reading(caller_of(request.scope), size_of(reads.state, named, ended)):
            state = reads.state
            chosen, progress = chosen_symbols(state, named, ended), progress_of(state)
            read = reader_of(chosen, lambda symbol: ticker_of(reads.state, symbol, early.get(symbol)))
        known, is_behind = days or {}, days is None

        async def prepare(part: Sequence[str]) -> Rows:
            nonlocal is_behind
            found = {symbol: known[symbol] for symbol in part if symbol in known}
            if len(found) < len(part) and not is_behind:
                more = await self._days([symbol for symbol in part if symbol not in known], _LATER_DAYS_TIMEOUT_S)
                found, is_behind = found | (more or {}), more is None
            return lambda: [_ticker(instruments_of(reads.state)[one], read(one), found.get(one, ())) for one in part]

        document: Json = {
            "log_index": state.index,
            "timestamp": progress.time,
            "submissions_executed": progress.submissions,
            "orders_accepted": progress.last_order_id,
            "trades_executed": progress.last_trade_id,
            "tickers": Parts(chosen.names, prepare),
        }
        return HttpAnswer(document, state.index)

    async def _days(self, symbols: Sequence[str], timeout_s: float) -> dict[str, Sequence[Candle | None]] | None:
        """Returns the daily figures of these symbols, or None if the history lags behind."""
        time, days = progress_of(self._reads.state).time, dict[str, Sequence[Candle | None]]()
        try:
            # Ask in parts, since the loop decodes each answer at once.
            async for part in self._service.slices.parts(symbols):
                days |= (await self._reads.history.ask(FindDays(tuple(part), time), Days, timeout_s=timeout_s)).days
        except NotReadyError:
            return None
        return days


def read_book(state: Callable[[], StateMachine | Feed], query: Query) -> Copy:
    """Builds the answer to GET /v1/book. The symbol must exist in the state."""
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


def _ticker(instrument: Instrument, ticker: Ticker, days: Sequence[Candle | None]) -> Json:
    symbol, prices, quantities = instrument.symbol, instrument.price_decimals, instrument.quantity_decimals
    status, sequence, bid, ask, last_price, bid_levels, ask_levels, resting_orders = ticker
    json: Json = {"symbol": symbol, "status": status.label, "sequence": sequence}
    for name, level in (("best_bid", bid), ("best_ask", ask)):
        if level is not None:
            json[name] = [price_text(level[0], instrument), decimal_text(level[1], quantities)]
    if last_price is not None:
        json["last_price"] = price_text(last_price, instrument)
    json |= {"bid_levels": bid_levels, "ask_levels": ask_levels, "resting_orders": resting_orders}
    for name, candle in zip(("day", "last_24_hours"), days, strict=False):
        if candle is not None:
            json[name] = {
                **candle_to_json(candle, instrument),
                "notional": decimal_text(candle.notional + instrument.floor * candle.volume, prices + quantities),
            }
    return json


async def needs_of_markets(
    service: NodeExchangeService, pause: Callable[[], Awaitable[object]]
) -> list[dict[str, str]]:
    """Returns the operator's alerts for all current instruments, as of the call.

    It awaits `pause` after every _SLICE_LISTINGS instruments, so that other work can run.
    """
    state, now, needs = service.reads.state, service.reads.log_time_now, list[dict[str, str]]()
    listed = [(listing_of(state, symbol, now), schedule_of(state, symbol)) for symbol in current_symbols(state)]
    for count, (write, schedule) in enumerate(listed, 1):
        needs += needs_of(write(), now, has_other_offsets=schedule is not None and has_other_offsets(schedule, now))
        if count % _SLICE_LISTINGS == 0:
            await pause()
    return once_for_a_question(needs)


def with_needs_of_markets(service: NodeExchangeService, first: list[dict[str, str]]) -> Reading:
    """Returns a Reading that lists the operator's alerts in `first`, followed by those of all instruments."""

    async def read() -> HttpAnswer:
        log_index = service.reads.state.index
        return HttpAnswer(
            Items(first + await needs_of_markets(service, service.slices.yield_now), lambda x: x), log_index
        )

    return Reading(len(live_symbols(service.reads.state)), read)
