"""Handlers of the requests that ask what an account has: orders, trades, money, and what it pays."""

from __future__ import annotations

import sys
import zlib
from collections.abc import Collection, Sequence
from typing import Final

from raftbook.desk.order_pasts import KnownOrder, acceptance_times, ended_orders, known_orders
from raftbook.desk.order_search import LIVE, Conditions, find_orders, known_count
from raftbook.doors.binance.common import shapes
from raftbook.doors.binance.common.calls import TIMEOUT_S, Call, is_listed
from raftbook.doors.binance.common.errors import MALFORMED, UNKNOWN_ORDER, BinanceError
from raftbook.doors.binance.common.rate_limits import key_limits
from raftbook.doors.binance.common.shapes import MILLISECOND_NS
from raftbook.doors.binance.handlers.market import find_trades, named_instruments
from raftbook.engine.state.listing import Fees
from raftbook.history.questions import TAKER, Answer, Find, Page
from raftbook.json_format import Json, decimal_text
from raftbook.json_format.numbers import number_text
from raftbook.server.formats.slices import Items
from raftbook.vocabulary.event_bytes import decode_trade
from raftbook.vocabulary.events import OrderState
from raftbook.vocabulary.records import Instrument
from raftbook.vocabulary.types import MAX_INTEGER, AccountStatus, OrderStatus, Side

_COMMISSIONS_IN_ONE: Final = 100
"""`makerCommission` is in hundredths of a percent, and fees are in ten-thousandths."""


# --- Orders -----------------------------------------------------------------------------------------------------------


async def order(call: Call) -> Json:
    return shapes.known_order_to_json(await find_order(call), call.instrument())


async def find_order(call: Call) -> KnownOrder:
    """The order that the request names. If the exchange has forgotten it, the history knows it by its `orderId`."""
    instrument, account = call.instrument(), call.known_signer.account
    order_id, client_order_id = call.values["orderId"], call.values["origClientOrderId"]
    exchange = call.reads.state.exchange
    if order_id is not None:
        found = exchange.order(order_id)
    elif client_order_id is not None:
        found = exchange.order_by_client_id(account, client_order_id)
    else:
        raise BinanceError(MALFORMED, "orderId")
    if found is not None:
        known = await known_orders(call.reads, [found])
    else:
        known = [] if order_id is None else await ended_orders(call.reads, account, [order_id])
    if not known or not is_named(known[0].order, instrument.symbol, account, client_order_id):
        raise BinanceError(UNKNOWN_ORDER)
    return known[0]


def is_named(order: OrderState, symbol: str, account: str, client_order_id: str | None) -> bool:
    """Whether a request that names an order means this one."""
    return order.symbol == symbol and order.account == account and client_order_id in (None, order.client_order_id)


async def open_orders(call: Call) -> Items:
    instruments = call.reads.state.exchange.instruments
    symbol = None if call.values["symbol"] is None else call.instrument().symbol
    found = [one for one in await _find(call, symbol, LIVE) if is_listed(instruments[one.symbol])]
    return _written(call, await known_orders(call.reads, found))


async def all_orders(call: Call) -> Items:
    """By rising id: from `orderId` or `startTime` on, or else the latest."""
    symbol, values = call.instrument().symbol, call.values
    from_id, from_time, to_time = values["orderId"], values["startTime"], values["endTime"]
    found = await _find(call, symbol, tuple(OrderStatus), from_id or 0)
    if from_time is not None or to_time is not None:
        first, end = from_time or 0, MAX_INTEGER if to_time is None else to_time + MILLISECOND_NS
        times = await acceptance_times(call.reads, found)
        found = [one for one, time in zip(found, times, strict=True) if first <= time < end]
    limit = values["limit"]
    page = found[-limit:] if from_id is None and from_time is None else found[:limit]
    return _written(call, await known_orders(call.reads, page))


async def _find(
    call: Call, symbol: str | None, statuses: Collection[OrderStatus], from_order_id: int = 0
) -> list[OrderState]:
    """The orders of the account, by rising id."""
    exchange = call.reads.state.exchange
    conditions = Conditions((call.known_signer.account,), symbol, None, statuses, from_order_id)
    async with call.desk.reading(call.caller, known_count(exchange, conditions)):
        return await find_orders(call.reads.state.exchange, conditions, sys.maxsize, call.desk.slices.turn)


def _written(call: Call, orders: Sequence[KnownOrder]) -> Items:
    instruments = call.reads.state.exchange.instruments
    return Items(orders, lambda known: shapes.known_order_to_json(known, instruments[known.order.symbol]))


# --- Trades -----------------------------------------------------------------------------------------------------------


async def trades(call: Call) -> Items:
    instrument = call.instrument()
    found = await find_trades(call, "fills", accounts=(call.known_signer.account,))
    return Items(found, lambda answer: _trade(answer, instrument))


def _trade(answer: Answer, instrument: Instrument) -> Json:
    trade, is_taker = decode_trade(answer.item), bool(answer.note & TAKER)
    fill = shapes.fill_to_json(trade, instrument, is_maker=not is_taker)
    return {
        "symbol": instrument.symbol,
        "id": fill.pop("tradeId"),
        "orderId": trade.taker_order_id if is_taker else trade.maker_order_id,
        "orderListId": -1,
        **fill,
        "quoteQty": shapes.notional(instrument, trade.price * trade.quantity),
        "time": trade.timestamp // MILLISECOND_NS,
        "isBuyer": (trade.taker_side is Side.BUY) == is_taker,
        "isMaker": not is_taker,
        "isBestMatch": True,
    }


async def fills(call: Call, order: OrderState, instrument: Instrument) -> list[Json]:
    question = Find("fills", sys.maxsize, accounts=(order.account,), order_id=order.order_id)
    found = (await call.reads.history.ask(question, Page, timeout_s=TIMEOUT_S)).answers
    return [
        shapes.fill_to_json(decode_trade(answer.item), instrument, is_maker=not answer.note & TAKER) for answer in found
    ]


# --- Money ------------------------------------------------------------------------------------------------------------


async def account(call: Call) -> Json:
    """The commission is the highest that the account pays in any instrument."""
    exchange, name = call.reads.state.exchange, call.known_signer.account
    fees = [fees_of(call, instrument) for instrument in named_instruments(call)]
    highest = Fees(max((one.maker for one in fees), default=0), max((one.taker for one in fees), default=0))
    is_active = exchange.account_record(name).status is AccountStatus.ACTIVE
    balances = {record.asset: record for record in exchange.balances(name)}
    return {
        "makerCommission": -(-highest.maker // _COMMISSIONS_IN_ONE),
        "takerCommission": -(-highest.taker // _COMMISSIONS_IN_ONE),
        "buyerCommission": 0,
        "sellerCommission": 0,
        "commissionRates": shapes.rates_to_json(highest),
        "canTrade": is_active,
        "canWithdraw": is_active,
        "canDeposit": is_active,
        "brokered": False,
        "requireSelfTradePrevention": False,
        "preventSor": False,
        "updateTime": exchange.time // MILLISECOND_NS,
        "accountType": "SPOT",
        "balances": [
            {
                "asset": asset,
                "free": number_text(balances[asset].free) if asset in balances else decimal_text(0, decimals),
                "locked": number_text(balances[asset].held) if asset in balances else decimal_text(0, decimals),
            }
            for asset, decimals in exchange.assets.values()
            if asset in balances or not call.values["omitZeroBalances"]
        ],
        "permissions": ["SPOT"],
        "uid": zlib.crc32(name.encode()),
    }


async def commission(call: Call) -> Json:
    instrument = call.instrument()
    return {"symbol": instrument.symbol, **shapes.commissions_to_json(fees_of(call, instrument))}


async def trade_fees(call: Call) -> list[Json]:
    return [
        {
            "symbol": instrument.symbol,
            "makerCommission": shapes.rate_text(fees_of(call, instrument).maker),
            "takerCommission": shapes.rate_text(fees_of(call, instrument).taker),
        }
        for instrument in named_instruments(call)
    ]


def fees_of(call: Call, instrument: Instrument) -> Fees:
    settlement = call.reads.state.exchange.books[instrument.symbol].listing.settlement
    assert settlement is not None, "only instruments with assets are listed"
    return settlement.fees_of(call.known_signer.account)


# --- Limits and lists -------------------------------------------------------------------------------------------------


async def order_counts(call: Call) -> list[Json]:
    """How many orders the account has sent to this node."""
    return key_limits(call.caller, call.order_counts.of(call.known_signer.account))


async def order_lists(_: Call) -> list[Json]:
    """There are no lists of orders."""
    return []
