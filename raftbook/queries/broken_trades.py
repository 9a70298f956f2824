"""Which other trades a `correct_trade` must name, so that the engine finds the last price."""

from __future__ import annotations

from raftbook.engine.broken_trades import with_other_trades
from raftbook.queries import State
from raftbook.vocabulary.commands import CorrectTrade
from raftbook.vocabulary.events import Trade
from raftbook.vocabulary.types import BROKEN_TRADES_LEVEL


def needs_other_trades(state: State) -> bool:
    return state.exchange.feature_level >= BROKEN_TRADES_LEVEL


def needs_latest_trade(state: State, symbol: str) -> bool:
    """Whether the book knows no standing trade, for example since it has not traded at feature level 7."""
    return state.exchange.books[symbol].standing.last_id == 0


def leads_to_price(state: State, trade_id: int) -> bool:
    """Whether the trade stands, or the exchange knows the one before it."""
    adjustments = state.exchange.adjustments
    return adjustments.of_trade(trade_id) is None or trade_id in adjustments.previous_trades


def with_trades(state: State, command: CorrectTrade, previous: Trade | None, latest: Trade | None) -> CorrectTrade:
    return with_other_trades(command, state.exchange.instruments[command.symbol or ""], previous, latest)
