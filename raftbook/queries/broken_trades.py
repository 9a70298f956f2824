"""Decides which other trades a `correct_trade` must include, so that the engine can recompute the last price."""

from raftbook.engine.corrections.broken_trades import with_other_trades
from raftbook.queries import State
from raftbook.vocabulary.commands import CorrectTrade
from raftbook.vocabulary.events import Trade
from raftbook.vocabulary.types import BROKEN_TRADES_LEVEL


def needs_other_trades(state: State) -> bool:
    return state.exchange.feature_level >= BROKEN_TRADES_LEVEL


def needs_latest_trade(state: State, symbol: str) -> bool:
    """Whether a correction must include the symbol's latest trade, because the book knows no trade that is not busted.

    That happens, for example, if the book has not traded since the cluster reached feature level 7.
    """
    return state.exchange.books[symbol].standing.last_id == 0


def leads_to_price(state: State, trade_id: int) -> bool:
    """Whether the engine can derive a book's last price from this trade.

    It can if the trade is not busted, or if the engine has stored the trade that came before the busted one.
    """
    adjustments = state.exchange.adjustments
    return adjustments.of_trade(trade_id) is None or trade_id in adjustments.previous_trades


def with_trades(state: State, command: CorrectTrade, previous: Trade | None, latest: Trade | None) -> CorrectTrade:
    return with_other_trades(command, state.exchange.instruments[command.symbol or ""], previous, latest)
