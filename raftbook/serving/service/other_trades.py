"""Finds the trades that the engine needs to recompute the last price after a bust."""

from bisect import bisect_left
from collections.abc import Iterable
from typing import Final

from msgspec.structs import replace

from raftbook.queries import State
from raftbook.queries.broken_trades import leads_to_price, needs_latest_trade, needs_other_trades, with_trades
from raftbook.queries.markets import kept_trades
from raftbook.records.history.extent import Extent
from raftbook.records.history.items import trade_id_of
from raftbook.records.history.lookups import Find, FindExtent, Page
from raftbook.serving.service.node import Service
from raftbook.serving.service.order_pasts import PATIENCE_S
from raftbook.vocabulary.commands import CorrectTrade
from raftbook.vocabulary.event_bytes import decode_trade
from raftbook.vocabulary.events import Trade
from raftbook.vocabulary.types import MAX_INTEGER

_PAGE: Final = 1_000


async def add_other_trades(service: Service, command: CorrectTrade) -> CorrectTrade:
    """Adds two trades to a correction: the one before the corrected trade, and the symbol's latest if it is needed.

    `command` must already have the details of the corrected trade, unless `lacks_terms` says that it needs none. A
    trade is left out if this node cannot be sure that it has found the right one.
    """
    symbol, log_index = command.symbol, command.trade_log_index
    if symbol is None or log_index is None or not needs_other_trades(service.state):
        return command
    previous, latest = await _trade_before(service, symbol, command.trade_id, log_index), None
    if needs_latest_trade(service.state, symbol):
        latest = await _trade_before(service, symbol, MAX_INTEGER, service.state.index)
    return with_trades(service.state, command, previous, latest)


async def _trade_before(service: Service, symbol: str, trade_id: int, log_index: int) -> Trade | None:
    """Returns the symbol's last trade before `trade_id` from which the engine can derive a last price.

    `leads_to_price` decides which trades qualify. Returns None if this node cannot determine the trade.
    """
    kept, has_all = kept_trades(service.state, symbol)
    found = _first(service.state, reversed(kept[: bisect_left(kept, trade_id, key=trade_id_of)]), trade_id)
    if found is not None or has_all:
        return found
    # Ask for the history's gaps before the trades. In the other order, a gap could hide a trade and then be filled
    # before we ask, so we would not notice it.
    extent = await service.history.ask(FindExtent(), Extent, timeout_s=PATIENCE_S)
    # Try the preceding trade id first. If one order made many trades, this avoids paging through all of them.
    question = Find("trades", 1, symbol=symbol, from_trade_id=trade_id - 1)
    page = await service.history.ask(question, Page, timeout_s=PATIENCE_S)
    question = Find("trades", _PAGE, symbol=symbol, newest_first=True, cursor=(log_index, 0))
    while (found := _first(service.state, (one.item for one in page.answers), trade_id)) is None:
        if question.cursor is None:
            return None
        page = await service.history.ask(question, Page, timeout_s=PATIENCE_S)
        question = replace(question, cursor=page.cursor)
    return None if any(found.log_index <= gap.after < log_index for gap in extent.gaps) else found


def _first(state: State, trades: Iterable[bytes], before_id: int) -> Trade | None:
    for trade in trades:
        if (trade_id := trade_id_of(trade)) < before_id and leads_to_price(state, trade_id):
            return decode_trade(trade)
    return None
