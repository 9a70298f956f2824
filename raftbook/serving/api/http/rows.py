# Compiled with mypyc.
"""The JSON of fills and balances, whose lists can be very long."""

from typing import Any, Final

from msgspec import Raw

from raftbook.formats.json.numbers import decimal_text, number_text, price_text
from raftbook.formats.json.report_text import record_text
from raftbook.formats.json.views import Json, dumps
from raftbook.queries import State
from raftbook.queries.accounts import balances_of
from raftbook.queries.markets import is_corrected, was_refunded
from raftbook.queries.venue import instruments_of
from raftbook.records.history.lookups import CLOSES, TAKER, FoundItem
from raftbook.records.history.money.movements import fee_of
from raftbook.serving.service.reads import Reads
from raftbook.vocabulary.event_bytes import decode_trade
from raftbook.vocabulary.types import Side

_raw: Final[Any] = Raw
"""`Raw` is declared as `bytes`, but fails that check in compiled code."""


def fill_text(reads: Reads, answer: FoundItem) -> Any:
    """Returns one side of a trade, as the owner of the order sees it."""
    state, trade, is_taker = reads.state, decode_trade(answer.item), bool(answer.note & TAKER)
    instrument = instruments_of(state)[trade.symbol]
    json: Json = {
        "trade_id": trade.trade_id,
        "log_index": trade.log_index,
        "timestamp": trade.timestamp,
        "symbol": trade.symbol,
        "account": trade.taker_account if is_taker else trade.maker_account,
        "order_id": trade.taker_order_id if is_taker else trade.maker_order_id,
        "client_order_id": trade.taker_client_order_id if is_taker else trade.maker_client_order_id,
        "side": "buy" if (trade.taker_side is Side.BUY) == is_taker else "sell",
        "price": price_text(trade.price, instrument),
        "quantity": decimal_text(trade.quantity, instrument.quantity_decimals),
        "liquidity": "taker" if is_taker else "maker",
    }
    if (fee := fee_of(trade, instrument, is_taker=is_taker)) is not None:
        json["fee"], json["fee_asset"] = number_text(fee[0]), fee[1]
    if trade.auction:
        json["auction"] = True
    if answer.note & CLOSES:
        json["closes_order"] = True
    if (closed := trade.taker_closed_quantity if is_taker else trade.maker_closed_quantity) is not None:
        json["closed_quantity"] = decimal_text(closed, instrument.quantity_decimals)
    if is_corrected(state, trade.trade_id):
        json["corrected"] = True
    if was_refunded(state, trade.symbol):
        json["refunded"] = True
    return _raw(dumps(json))


def balance_texts(asset: str | None, state: State, account: str) -> list[Any]:
    return [_raw(record_text(balance, {})) for balance in balances_of(state, account, asset)]
