"""Handlers of the public requests about instruments, books, trades and candles.

Binance has a candle for every interval since the first trade, also if nobody traded in it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import reduce
from itertools import islice
from typing import Any, Final, Literal

from raftbook.doors.binance.common import market_shapes
from raftbook.doors.binance.common.calls import TIMEOUT_S, Call, is_listed, no_such_symbol
from raftbook.doors.binance.common.errors import BAD_COMBINATION, INVALID_INTERVAL, BinanceError
from raftbook.doors.binance.common.market_shapes import candle_to_json, flat_candle
from raftbook.doors.binance.common.shapes import MILLISECOND_NS
from raftbook.engine.state.event_writer import TRADES_KEPT
from raftbook.engine.state.order_book import BookSide, OrderBook
from raftbook.history.questions import Answer, Candles, Days, Find, FindCandles, FindDays, Page
from raftbook.json_format import Json, decimal_text
from raftbook.json_format.numbers import average_price
from raftbook.market_data.candles import CANDLE_INTERVALS, MINUTE_NS, Candle, Interval, joined
from raftbook.server.formats.slices import Items
from raftbook.vocabulary.event_bytes import decode_trade
from raftbook.vocabulary.events import Trade
from raftbook.vocabulary.records import Instrument
from raftbook.vocabulary.types import MAX_INTEGER

AVERAGE_MINUTES: Final = 5


async def ping(_: Call) -> Json:
    return {}


async def time(call: Call) -> Json:
    """The clock by which the node judges timestamps."""
    return {"serverTime": call.reads.log_time_now // MILLISECOND_NS}


async def system_status(_: Call) -> Json:
    """0 means that the exchange is not under maintenance."""
    return {"status": 0, "msg": "normal"}


async def exchange_info(call: Call) -> Json:
    values = call.values
    books, listed = call.reads.state.exchange.books, named_instruments(call)
    statuses = {one.symbol: books[one.symbol].status for one in listed}
    if values["permissions"] is not None and "SPOT" not in values["permissions"]:
        listed = []
    if values["symbolStatus"] is not None:
        listed = [one for one in listed if market_shapes.STATUSES[statuses[one.symbol]] == values["symbolStatus"]]
    has_sets = values["showPermissionSets"] is not False

    def write(instrument: Instrument) -> Json:
        return market_shapes.instrument_to_json(instrument, statuses[instrument.symbol], has_permission_sets=has_sets)

    return {
        "timezone": "UTC",
        "serverTime": call.reads.log_time_now // MILLISECOND_NS,
        "rateLimits": market_shapes.rate_limits_to_json(call.reads.config.address_requests_per_s),
        "exchangeFilters": [],
        "symbols": Items(listed, write),
    }


def named_instruments(call: Call) -> list[Instrument]:
    """Those of the parameters `symbol` and `symbols`, or all."""
    symbols = call.values.get("symbols")
    if call.values.get("symbol") is not None:
        if symbols is not None:
            raise BinanceError(BAD_COMBINATION)
        return [call.instrument()]
    known = call.reads.state.exchange.instruments
    if symbols is None:
        return [instrument for instrument in known.values() if is_listed(instrument)]
    found = [known[symbol] for symbol in symbols if symbol in known and is_listed(known[symbol])]
    if len(found) != len(symbols):
        raise no_such_symbol(call.reads.stale_since)
    return found


# --- Books ------------------------------------------------------------------------------------------------------------


async def depth(call: Call) -> Json:
    """`lastUpdateId` is the sequence of the instrument, so it is the same on all nodes."""
    limit = call.values["limit"]
    instrument = call.instrument()
    async with call.desk.reading(call.caller, 2 * limit):
        exchange = call.reads.state.exchange
        bids, asks = exchange.depth(instrument.symbol, limit)
        sequence = exchange.books[instrument.symbol].sequence

    def write(level: tuple[int, int]) -> list[str]:
        return market_shapes.level_to_json(level, instrument)

    return {"lastUpdateId": sequence, "bids": Items(bids, write), "asks": Items(asks, write)}


async def book_tickers(call: Call) -> Json | Items:
    return _of_each(call, named_instruments(call), _best_prices)


async def prices(call: Call) -> Json | Items:
    return _of_each(
        call,
        named_instruments(call),
        lambda instrument, book: {
            "symbol": instrument.symbol,
            "price": decimal_text(book.last_price or 0, instrument.price_decimals),
        },
    )


def _of_each(
    call: Call, instruments: Sequence[Instrument], write: Callable[[Instrument, OrderBook], Json]
) -> Json | Items:
    """An object if one `symbol` is asked for, and else an array."""

    def of_one(instrument: Instrument) -> Json:
        return write(instrument, call.reads.state.exchange.books[instrument.symbol])

    return Items(instruments, of_one) if call.values["symbol"] is None else of_one(instruments[0])


def _best_prices(instrument: Instrument, book: OrderBook) -> Json:
    def best(side: BookSide) -> list[str]:
        level = side.best
        return market_shapes.level_to_json((0, 0) if level is None else (level.price, level.quantity), instrument)

    (bid_price, bid_quantity), (ask_price, ask_quantity) = best(book.bids), best(book.asks)
    prices = {"bidPrice": bid_price, "bidQty": bid_quantity, "askPrice": ask_price, "askQty": ask_quantity}
    return {"symbol": instrument.symbol, **prices}


async def day_tickers(call: Call) -> Json | Items:
    """The last 24 hours. `firstId` is among the latest 1,000 trades, even if there were more."""
    now, instruments = call.reads.log_time_now, named_instruments(call)
    question = FindDays(tuple(instrument.symbol for instrument in instruments), now)
    days = (await call.reads.history.ask(question, Days, timeout_s=TIMEOUT_S)).days
    is_full = call.values["type"] != "MINI"

    def write(instrument: Instrument, book: OrderBook) -> Json:
        _, day, before = days[instrument.symbol]
        trades = [] if day is None else book.trades[-min(day.trade_count, TRADES_KEPT) :]
        day = day or market_shapes.flat_candle(now, book.last_price or 0)
        document = market_shapes.day_to_json(day, trades, instrument, now)
        if is_full:
            document |= market_shapes.change_to_json(day, 0 if before is None else before.close, trades, instrument)
            document |= _best_prices(instrument, book)
        return document

    return _of_each(call, instruments, write)


# --- Trades -----------------------------------------------------------------------------------------------------------


async def trades(call: Call) -> Items:
    return await _trades(call, market_shapes.trade_to_json)


async def aggregate_trades(call: Call) -> Items:
    return await _trades(call, market_shapes.aggregate_trade_to_json)


async def _trades(call: Call, write: Callable[[Trade, Instrument], Json]) -> Items:
    instrument, values = call.instrument(), call.values
    if all(values.get(name) is None for name in ("fromId", "startTime", "endTime")):
        found = call.reads.state.recent_trades(instrument.symbol, limit=values["limit"])
    else:
        found = [decode_trade(answer.item) for answer in await find_trades(call, "trades")]

    def of_one(trade: Trade) -> Any:
        return write(trade, instrument)

    return Items(found, of_one)


async def find_trades(
    call: Call, what: Literal["trades", "fills"], accounts: tuple[str, ...] | None = None
) -> list[Answer]:
    """Oldest first: from an id or a time on or of an order, or else the latest."""
    names = ("orderId", "fromId", "startTime", "endTime")
    order_id, from_id, from_time, to_time = (call.values.get(name) for name in names)
    newest_first = order_id is None and from_id is None and from_time is None
    question = Find(
        what,
        call.values["limit"],
        accounts=accounts,
        symbol=call.values["symbol"],
        order_id=order_id,
        from_trade_id=from_id or 0,
        from_time=from_time or 0,
        to_time=MAX_INTEGER if to_time is None else to_time + MILLISECOND_NS,
        newest_first=newest_first,
    )
    found = (await call.reads.history.ask(question, Page, timeout_s=TIMEOUT_S)).answers
    return found[::-1] if newest_first else found


# --- Candles ----------------------------------------------------------------------------------------------------------


async def klines(call: Call) -> Items:
    """The first ones from `startTime` on, or else the latest up to `endTime`."""
    instrument, values = call.instrument(), call.values
    interval, limit, from_time = CANDLE_INTERVALS.get(values["interval"]), values["limit"], values["startTime"]
    if interval is None:
        raise BinanceError(INVALID_INTERVAL)
    now = call.reads.log_time_now
    last = now if values["endTime"] is None else min(now, values["endTime"])

    async def find(limit: int, to_time: int, from_time: int | None = None) -> list[Candle]:
        question = FindCandles(instrument.symbol, values["interval"], limit, to_time, from_time)
        return (await call.reads.history.ask(question, Candles, timeout_s=TIMEOUT_S)).candles

    if from_time is None:
        first = interval.start_of(last - limit * interval.length)
        found = [*every_candle(await find(limit + 1, last + 1), interval, first, last)][-limit:]
    else:
        first = interval.end_of(from_time - 1)
        candles = await find(limit, last + 1, first)
        if not candles or candles[0].start > first:
            candles = await find(1, first) + candles
        found = [*islice(every_candle(candles, interval, first, last), limit)]
    return Items(found, lambda candle: candle_to_json(candle, interval, instrument))


def every_candle(candles: Iterable[Candle], interval: Interval, first: int, last: int) -> Iterator[Candle]:
    """Those that begin from `first` to `last`. Where `candles` has none, it is flat at the price before."""
    coming = iter(candles)
    candle = next(coming, None)
    price = None
    while candle is not None and candle.start < first:
        price, candle = candle.close, next(coming, None)
    start = first
    if price is None:
        if candle is None:
            return
        start = candle.start
    while start <= last:
        if candle is None or candle.start > start:
            assert price is not None
            yield flat_candle(start, price)
        else:
            yield candle
            price, candle = candle.close, next(coming, None)
        start = interval.end_of(start)


async def average(call: Call) -> Json:
    """The average price of the last minutes, or the last price if nobody traded."""
    instrument = call.instrument()
    question = FindCandles(instrument.symbol, "1m", AVERAGE_MINUTES)
    candles = (await call.reads.history.ask(question, Candles, timeout_s=TIMEOUT_S)).candles
    since = call.reads.log_time_now - AVERAGE_MINUTES * MINUTE_NS
    recent = [candle for candle in candles if candle.start > since]
    (last,) = call.reads.state.recent_trades(instrument.symbol, limit=1) or (None,)
    if recent:
        whole = reduce(joined, recent)
        price = average_price(whole.notional, whole.volume, instrument.price_decimals)
    else:
        price = decimal_text(0 if last is None else last.price, instrument.price_decimals)
    closed_at = 0 if last is None else last.timestamp // MILLISECOND_NS
    return {"mins": AVERAGE_MINUTES, "price": price, "closeTime": closed_at}
