"""Handlers of the requests about instruments, assets, books and trades."""

from collections.abc import Callable, Sequence
from typing import Final, Literal

from raftbook.extras.binance.common import market_shapes
from raftbook.extras.binance.common.calls import (
    TIMEOUT_S,
    Call,
    is_in_capitals,
    is_listed,
    matching,
    no_such_symbol,
)
from raftbook.extras.binance.common.errors import (
    BAD_COMBINATION,
    INVALID_STATUS,
    NO_REFERENCE_PRICE,
    NO_TRADES_KEPT,
    OTHER_STATUS,
    BinanceError,
)
from raftbook.extras.binance.common.shapes import MILLISECOND_NS
from raftbook.extras.binance.rules.listing import exchange_filters, with_rules
from raftbook.formats.json import Json, decimal_text
from raftbook.market_data.aggregates import Aggregate, aggregates_of
from raftbook.queries import State
from raftbook.queries.listings import live_symbols, pair_symbols
from raftbook.queries.markets import (
    depth_of,
    has_dropped_trades,
    kept_trades,
    last_price_of,
    recent_trades,
    status_of,
    top_of_book,
)
from raftbook.queries.venue import assets_of, instruments_of
from raftbook.records.history.lookups import Aggregates, Find, FindAggregates, FoundItem, Page
from raftbook.serving.server.formats.long_lists import Parts
from raftbook.serving.server.formats.slices import Items
from raftbook.serving.service.archived_trades import latest_trades
from raftbook.serving.service.reads import Reads
from raftbook.vocabulary.event_bytes import decode_trade
from raftbook.vocabulary.events import Trade
from raftbook.vocabulary.records import Instrument
from raftbook.vocabulary.types import TradingStatus

Write = Callable[[Instrument], Json]
"""A function that formats one instrument's entry in a response."""


SYMBOL_STATUS: Final = matching("|".join([*dict.fromkeys(market_shapes.STATUSES.values()), "END_OF_DAY"]))._replace(
    fault=INVALID_STATUS
)
"""The statuses that a request may name. END_OF_DAY is valid, but no instrument has it."""


async def ping(_: Call) -> Json:
    return {}


async def time(call: Call) -> Json:
    """Returns the clock against which this node checks request timestamps."""
    return {"serverTime": call.reads.log_time_now // MILLISECOND_NS}


async def system_status(_: Call) -> Json:
    """Always reports status 0, which means "not under maintenance"."""
    return {"status": 0, "msg": "normal"}


async def asset_details(call: Call) -> Json:
    """Reports deposits and withdrawals as disabled. Some clients do not start without this answer."""
    details = {"minWithdrawAmount": "0", "depositStatus": False, "withdrawFee": "0", "withdrawStatus": False}
    wanted, assets = call.values["asset"], assets_of(call.reads.state)
    return dict.fromkeys(assets if wanted is None else assets.keys() & {wanted}, details)


async def exchange_info(call: Call) -> Json:
    values = call.values
    listed = await _with_status(call)
    if values["permissions"] is not None and "SPOT" not in values["permissions"]:
        listed = []
    has_sets = values["showPermissionSets"] is not False
    rules = call.rules

    def write(instrument: Instrument) -> Json:
        status = status_of(call.reads.state, instrument.symbol)
        entry = market_shapes.instrument_to_json(
            instrument, status, has_permission_sets=has_sets, is_strict=call.is_strict
        )
        own = None if rules is None else rules.of(instrument.symbol)
        return entry if own is None else with_rules(entry, own)

    return {
        "timezone": "UTC",
        "serverTime": call.reads.log_time_now // MILLISECOND_NS,
        "rateLimits": call.limits.listed(call.caller),
        "exchangeFilters": exchange_filters(rules),
        "symbols": rows_of(call, listed, write),
    }


async def execution_rules(call: Call) -> Json:
    if sum(value is not None for value in call.values.values()) > 1:
        raise BinanceError(BAD_COMBINATION)
    return {"symbolRules": rows_of(call, await named_symbols(call), market_shapes.rules_to_json)}


async def reference_price(call: Call) -> Json:
    document = reference_of(call.reads, call.instrument(), call.reads.log_time_now)
    if document["referencePrice"] is None:
        raise BinanceError(NO_REFERENCE_PRICE)
    return document


def reference_of(reads: Reads, instrument: Instrument, now: int) -> Json:
    """Returns the `referencePrice` answer. The price is the last trade's, or None without a price band or a trade."""
    price = None if instrument.price_band is None else last_price_of(reads.state, instrument.symbol)
    return {
        "symbol": instrument.symbol,
        "referencePrice": None if price is None else decimal_text(price, instrument.price_decimals),
        "timestamp": now // MILLISECOND_NS,
    }


async def reference_calculation(call: Call) -> Json:
    """Always fails. Our reference price is the last trade's price, and Binance has no calculation type for that."""
    await named_symbols(call)
    raise BinanceError(NO_REFERENCE_PRICE)


async def named_symbols(call: Call) -> list[str]:
    """Returns the requested symbols (by default all) that have the status `symbolStatus`, if that is given.

    Raises BinanceError if the request names one `symbol`, and that symbol has another status.
    """
    found = await _with_status(call)
    if not found and call.values.get("symbol") is not None:
        raise BinanceError(OTHER_STATUS)
    return found


def live_pairs(state: State) -> list[str]:
    """Returns the symbols that this API offers, except those of instruments that are closed for good."""
    known = instruments_of(state)
    return [symbol for symbol in live_symbols(state) if is_listed(known[symbol])]


async def _with_status(call: Call) -> list[str]:
    wanted, ended = call.values.get("symbolStatus"), market_shapes.STATUSES[TradingStatus.ENDED]

    def is_wanted(symbol: str) -> bool:
        state = call.reads.state
        return wanted == (market_shapes.STATUSES[status_of(state, symbol)] if symbol in live_symbols(state) else ended)

    symbols = _named(call)
    if symbols is None:
        await call.exchange_service.slices.yield_now()
        symbols = (pair_symbols if wanted in (None, ended) else live_pairs)(call.reads.state)
    found: list[str] = []
    async for part in call.exchange_service.slices.parts(symbols):
        found += (symbol for symbol in part if is_in_capitals(symbol) and (wanted is None or is_wanted(symbol)))
    return found


def _named(call: Call) -> list[str] | None:
    symbols: list[str] | None = call.values.get("symbols")
    if call.values.get("symbol") is not None:
        if symbols is not None:
            raise BinanceError(BAD_COMBINATION)
        return [call.instrument().symbol]
    known = instruments_of(call.reads.state)
    if not all(symbol in known and is_listed(known[symbol]) for symbol in symbols or ()):
        raise no_such_symbol(call.reads.stale_since)
    return symbols


def rows_of(call: Call, symbols: Sequence[str], write: Write) -> Parts:
    return Parts.of(symbols, lambda symbol: write(instruments_of(call.reads.state)[symbol]))


async def _of_each(call: Call, write: Write) -> Json | Parts:
    """Returns one object if the request names a `symbol`, else an array."""
    symbols = await named_symbols(call)
    return rows_of(call, symbols, write) if call.values["symbol"] is None else write(call.instrument())


# --- Books ------------------------------------------------------------------------------------------------------------


async def depth(call: Call) -> Json:
    """Returns the book. `lastUpdateId` is the instrument's sequence, so it is the same on all nodes."""
    limit = call.values["limit"]
    (symbol,) = await named_symbols(call)
    instrument = instruments_of(call.reads.state)[symbol]
    async with call.exchange_service.reading(call.caller, 2 * limit):
        bids, asks = depth_of(call.reads.state, instrument.symbol, limit)
        sequence = call.reads.feed.sequence(instrument.symbol)

    def write(level: tuple[int, int]) -> list[str]:
        return market_shapes.level_to_json(level, instrument)

    return {"lastUpdateId": sequence, "bids": Items(bids, write), "asks": Items(asks, write)}


async def book_tickers(call: Call) -> Json | Parts:
    return await _of_each(call, lambda instrument: best_prices(call.reads, instrument))


async def prices(call: Call) -> Json | Parts:
    def write(instrument: Instrument) -> Json:
        price = last_price_of(call.reads.state, instrument.symbol)
        return {"symbol": instrument.symbol, "price": decimal_text(price or 0, instrument.price_decimals)}

    return await _of_each(call, write)


def best_prices(reads: Reads, instrument: Instrument) -> Json:
    bid, ask = top_of_book(reads.state, instrument.symbol)
    bid_price, bid_quantity = market_shapes.level_to_json(bid or (0, 0), instrument)
    ask_price, ask_quantity = market_shapes.level_to_json(ask or (0, 0), instrument)
    prices = {"bidPrice": bid_price, "bidQty": bid_quantity, "askPrice": ask_price, "askQty": ask_quantity}
    return {"symbol": instrument.symbol, **prices}


# --- Trades -----------------------------------------------------------------------------------------------------------


async def trades(call: Call) -> Items:
    instrument = call.instrument()
    if call.values.get("fromId") is not None:
        found = [decode_trade(answer.item) for answer in await find_trades(call, "trades")]
        if not found:
            await _check_kept(call, instrument.symbol)
    elif has_dropped_trades(call.reads.state, instrument.symbol):
        found = await _archived_trades(call, instrument.symbol, call.values["limit"])
    else:
        found = recent_trades(call.reads.state, instrument.symbol, limit=call.values["limit"])
    return Items(found, lambda trade: market_shapes.trade_to_json(trade, instrument))


async def _archived_trades(call: Call, symbol: str, limit: int) -> list[Trade]:
    found, complete_from = await latest_trades(call.reads.history, symbol, limit, TIMEOUT_S)
    if not found or found[-1].log_index < complete_from:  # Newer trades may be missing from the history database.
        raise BinanceError(NO_TRADES_KEPT)
    return found


async def _check_kept(call: Call, symbol: str) -> None:
    """Raises if the engine has dropped the symbol's trades, and the history database cannot supply them either.

    Binance's format has no way to mark a result as incomplete.
    """
    if has_dropped_trades(call.reads.state, symbol):
        await _archived_trades(call, symbol, 1)


async def block_trades(call: Call) -> list[Json]:
    """Returns an empty list, since all trades are made in the book."""
    call.instrument()
    return []


async def aggregate_trades(call: Call) -> Items:
    """Returns aggregate trades, oldest first: from an id or a time on, or else the latest."""
    instrument = call.instrument()
    limit, from_id, from_time, to_time = (call.values[name] for name in ("limit", "fromId", "startTime", "endTime"))
    is_latest = from_id is None and from_time is None
    found = _recent_aggregates(call.reads, instrument.symbol, limit) if is_latest and to_time is None else None
    if found is None:
        question = FindAggregates(instrument.symbol, limit, from_id or 0, *call.times(), is_latest)
        found = (await call.reads.history.ask(question, Aggregates, timeout_s=TIMEOUT_S)).aggregates
    if not found:
        await _check_kept(call, instrument.symbol)
    return Items(found, lambda aggregate: market_shapes.aggregate_to_json(aggregate, instrument))


def _recent_aggregates(reads: Reads, symbol: str, limit: int) -> list[Aggregate] | None:
    """Returns the last `limit` aggregate trades from memory, or None if memory holds too few trades.

    One extra aggregate is needed, because the oldest may have lost its first trades.
    """
    kept, is_all = kept_trades(reads.state, symbol)
    found = aggregates_of([*map(decode_trade, kept)])
    return found[-limit:] if len(found) > limit or is_all else None


async def find_trades(
    call: Call, what: Literal["trades", "fills"], accounts: tuple[str, ...] | None = None
) -> list[FoundItem]:
    """Finds trades or fills, oldest first: those from an id or a time on, those of an order, or else the latest."""
    order_id, from_id = call.values.get("orderId"), call.values.get("fromId")
    newest_first = order_id is None and from_id is None and call.values.get("startTime") is None
    from_time, to_time = call.times()
    question = Find(
        what,
        call.values["limit"],
        accounts=accounts,
        symbol=call.values["symbol"],
        order_id=order_id,
        from_trade_id=from_id or 0,
        from_time=from_time,
        to_time=to_time,
        newest_first=newest_first,
    )
    found = (await call.reads.history.ask(question, Page, timeout_s=TIMEOUT_S)).answers
    return found[::-1] if newest_first else found
