"""Answers questions about the state of the exchange, with one file for each subject. Pure.

A question is a function. It takes a State, such as `reads.state` or a feed, and returns plain values in the engine's
units. A door only formats them: it never holds the exchange or a book. A function that takes a symbol raises KeyError
for an unknown one, unless it says otherwise. The pages ask a door. Only their order ticket has rules
of its own, so that it can check and size an order while it is typed.

venue            instruments, assets, feature level, totals, keys and voters
listings         which instruments and questions a list has
markets          status, ticker, depth, trades and schedule of an instrument
orders           single orders and lists; order_search finds orders among very many
accounts         balances, fees, and the totals of money
contracts        positions and payouts
adjustments      corrections, dividends, questions with several answers, and dry runs
sessions         FIX sessions, as an operator sees them
kept_session     one FIX session, as its connection reads it
fixed_settings   the settings of instruments and assets that cannot change
worth            what an account is worth in one asset
attention        what needs an operator: markets, the cluster and its nodes; caps warns before a cap is reached
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from raftbook.engine.exchange import Exchange


class State(Protocol):
    """Whatever holds an exchange: the state machine of a node, or a feed."""

    @property
    def exchange(self) -> Exchange: ...
