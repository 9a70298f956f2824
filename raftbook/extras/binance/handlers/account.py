"""Handlers of the requests for an account's trades, balances, fees and limits."""

import sys
import zlib
from typing import Final

from raftbook.extras.binance.common import market_shapes, shapes
from raftbook.extras.binance.common.calls import TIMEOUT_S, Call
from raftbook.extras.binance.common.shapes import MILLISECOND_NS
from raftbook.extras.binance.handlers.market import find_trades, live_pairs, named_symbols, rows_of
from raftbook.extras.binance.rules.listing import exchange_filters
from raftbook.formats.json import Json, decimal_text
from raftbook.formats.json.numbers import number_text
from raftbook.queries.accounts import FeeRates, account_of, balances_of, fees_of
from raftbook.queries.venue import assets_of, fee_accounts_of, instruments_of, progress_of
from raftbook.records.history.lookups import TAKER, Find, Page
from raftbook.serving.server.formats.long_lists import Parts
from raftbook.serving.server.formats.slices import Items
from raftbook.serving.service.list_pasts import order_states
from raftbook.serving.service.order_pasts import if_answered, last_change
from raftbook.vocabulary.event_bytes import decode_trade
from raftbook.vocabulary.events import OrderState, Trade
from raftbook.vocabulary.records import Instrument
from raftbook.vocabulary.types import AccountStatus, Side

_COMMISSIONS_IN_ONE: Final = 100
"""Divisor from our fee unit (0.0001%) to the unit of `makerCommission` (0.01%)."""
_PATIENCE_S: Final = 0.5
"""How long an account request waits for the history database to supply `updateTime`."""
_MOST_OPEN_ORDERS: Final = 1_000
"""With more open orders than this, finding an account's last change takes too long, and is skipped."""


# --- Trades -----------------------------------------------------------------------------------------------------------


async def trades(call: Call) -> Items:
    instrument, name = call.instrument(), call.known_signer.account
    found = await find_trades(call, "fills", accounts=(name,))
    sides = [(decode_trade(answer.item), bool(answer.note & TAKER)) for answer in found]
    orders = await order_states(call.reads, name, {_order_id(*side) for side in sides})
    return Items(sides, lambda side: _trade(side[0], side[1], orders.get(_order_id(*side)), instrument))


def _order_id(trade: Trade, is_taker: bool) -> int:
    return trade.taker_order_id if is_taker else trade.maker_order_id


def _trade(trade: Trade, is_taker: bool, order: OrderState | None, instrument: Instrument) -> Json:
    fill = shapes.fill_to_json(trade, instrument, is_maker=not is_taker)
    return {
        "symbol": instrument.symbol,
        "id": fill.pop("tradeId"),
        "orderId": _order_id(trade, is_taker),
        "orderListId": shapes.NO_LIST if order is None else shapes.list_id_of(order),
        **fill,
        "quoteQty": shapes.notional(instrument, trade.price * trade.quantity),
        "time": trade.timestamp // MILLISECOND_NS,
        "isBuyer": (trade.taker_side is Side.BUY) == is_taker,
        "isMaker": not is_taker,
        "isBestMatch": True,
    }


async def allocations(call: Call) -> list[Json]:
    """Returns an empty list. Only orders routed to other books have allocations, and raftbook routes none."""
    call.instrument()
    return []


async def fills(call: Call, order: OrderState, instrument: Instrument) -> list[Json]:
    question = Find("fills", sys.maxsize, accounts=(order.account,), order_id=order.order_id)
    found = (await call.reads.history.ask(question, Page, timeout_s=TIMEOUT_S)).answers
    return [
        shapes.fill_to_json(decode_trade(answer.item), instrument, is_maker=not answer.note & TAKER) for answer in found
    ]


# --- Money ------------------------------------------------------------------------------------------------------------


async def account(call: Call) -> Json:
    """Returns the account's status and balances. The commission shown is its highest among the live instruments."""
    state, name = call.reads.state, call.known_signer.account
    fees = [signer_fees(call, instruments_of(state)[symbol]) for symbol in live_pairs(state)]
    maker, taker = max((maker for maker, _ in fees), default=0), max((taker for _, taker in fees), default=0)
    is_active = account_of(state, name).status is AccountStatus.ACTIVE
    balances = {record.asset: record for record in balances_of(state, name)}
    changed_at = await _changed_at(call)
    return {
        "makerCommission": -(-maker // _COMMISSIONS_IN_ONE),
        "takerCommission": -(-taker // _COMMISSIONS_IN_ONE),
        "buyerCommission": 0,
        "sellerCommission": 0,
        "commissionRates": shapes.rates_to_json((maker, taker)),
        "canTrade": is_active,
        "canWithdraw": is_active,
        "canDeposit": is_active,
        "brokered": False,
        "requireSelfTradePrevention": False,
        "preventSor": False,
        "updateTime": changed_at // MILLISECOND_NS,
        "accountType": "SPOT",
        "balances": [
            {
                "asset": asset,
                "free": number_text(balances[asset].free) if asset in balances else decimal_text(0, decimals),
                "locked": number_text(balances[asset].held) if asset in balances else decimal_text(0, decimals),
            }
            for asset, decimals in assets_of(state).values()
            if asset in balances or not call.values["omitZeroBalances"]
        ],
        "permissions": ["SPOT"],
        "uid": zlib.crc32(name.encode()),
    }


async def _changed_at(call: Call) -> int:
    """Returns when the account last changed, or the last log entry's time if the history database cannot tell."""
    reads, name = call.reads, call.known_signer.account
    now = progress_of(reads.state).time
    if name in fee_accounts_of(reads.state):
        return now  # This account collects fees, and the history database cannot tell when it last got one.
    if reads.feed.open_order_count(name) > _MOST_OPEN_ORDERS:
        return now
    found = await if_answered(reads, lambda: last_change(reads, name), _PATIENCE_S)
    return now if found is None else found


async def commission(call: Call) -> Json:
    instrument = call.instrument()
    return {"symbol": instrument.symbol, **shapes.commissions_to_json(signer_fees(call, instrument))}


async def trade_fees(call: Call) -> Parts:
    def write(instrument: Instrument) -> Json:
        maker, taker = map(shapes.rate_text, signer_fees(call, instrument))
        return {"symbol": instrument.symbol, "makerCommission": maker, "takerCommission": taker}

    return rows_of(call, await named_symbols(call), write)


def signer_fees(call: Call, instrument: Instrument) -> FeeRates:
    rates = fees_of(call.reads.state, call.known_signer.account, instrument.symbol)
    assert rates is not None, "a listed instrument has assets"
    return rates


# --- Limits ----------------------------------------------------------------------------------------------------------


async def filters(call: Call) -> Json:
    """Returns a symbol's filters, which are the same for all accounts."""
    if (own := call.symbol_rules) is not None:
        listed = [one.to_json() for one in own.filters]
    else:
        listed = market_shapes.filters_to_json(call.instrument(), is_strict=call.is_strict)
    return {"exchangeFilters": exchange_filters(call.rules), "symbolFilters": listed, "assetFilters": []}


async def order_counts(call: Call) -> list[Json]:
    """Returns the order rate limits, with the number of orders that the account has sent to this node."""
    return call.limits.of_account(call.caller, call.known_signer.account)
