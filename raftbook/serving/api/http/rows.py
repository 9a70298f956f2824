# Compiled with mypyc.
"""The JSON of fills and balances, whose lists can be very long."""

from typing import Any, Final, final

from msgspec import Raw

from raftbook.formats.json.numbers import decimal_text, number_text, price_text
from raftbook.formats.json.pieces import escaped
from raftbook.formats.json.report_text import record_text
from raftbook.queries import State
from raftbook.queries.accounts import balances_of
from raftbook.queries.markets import is_corrected, was_refunded
from raftbook.queries.venue import instruments_of
from raftbook.records.history.lookups import CLOSES, TAKER, FoundItem
from raftbook.records.history.money.movements import fee_of
from raftbook.serving.service.reads import Reads
from raftbook.vocabulary.event_bytes import decode_trade
from raftbook.vocabulary.records import Instrument
from raftbook.vocabulary.types import Side

_raw: Final[Any] = Raw
"""`Raw` is declared as `bytes`, but fails that check in compiled code."""


@final
class FillWriter:
    """Writes the fills of one answer. It looks each instrument up only once."""

    __slots__ = ("_known", "_reads")

    def __init__(self, reads: Reads) -> None:
        self._reads = reads
        self._known: dict[str, tuple[State, Instrument, bool]] = {}

    def text(self, answer: FoundItem) -> Any:
        """Returns a `documents.Fill`: one side of a trade, as the owner of the order sees it."""
        trade, note = decode_trade(answer.item), answer.note
        symbol, trade_id, is_taker = trade.symbol, trade.trade_id, bool(note & TAKER)
        if symbol not in self._known:
            latest = self._reads.state
            self._known[symbol] = latest, instruments_of(latest)[symbol], was_refunded(latest, symbol)
        state, instrument, is_refunded = self._known[symbol]
        decimals = instrument.quantity_decimals
        name = escaped((trade.taker_client_order_id if is_taker else trade.maker_client_order_id).encode()).decode()
        text = (
            f'{{"trade_id":{trade_id},"log_index":{trade.log_index},"timestamp":{trade.timestamp},"symbol":"{symbol}",'
            f'"account":"{trade.taker_account if is_taker else trade.maker_account}",'
            f'"order_id":{trade.taker_order_id if is_taker else trade.maker_order_id},"client_order_id":"{name}",'
            f'"side":"{"buy" if (trade.taker_side is Side.BUY) == is_taker else "sell"}",'
            f'"price":"{price_text(trade.price, instrument)}","quantity":"{decimal_text(trade.quantity, decimals)}",'
            f'"liquidity":"{"taker" if is_taker else "maker"}"'
        )
        if (fee := fee_of(trade, instrument, is_taker=is_taker)) is not None:
            text += f',"fee":"{number_text(fee[0])}","fee_asset":"{fee[1]}"'
        if trade.auction:
            text += ',"auction":true'
        if note & CLOSES:
            text += ',"closes_order":true'
        if (closed := trade.taker_closed_quantity if is_taker else trade.maker_closed_quantity) is not None:
            text += f',"closed_quantity":"{decimal_text(closed, decimals)}"'
        if is_corrected(state, trade_id):
            text += ',"corrected":true'
        return _raw((text + (',"refunded":true}' if is_refunded else "}")).encode())


def balance_texts(asset: str | None, state: State, account: str) -> list[Any]:
    return [_raw(record_text(balance, {})) for balance in balances_of(state, account, asset)]
