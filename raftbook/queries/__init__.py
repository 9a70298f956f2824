"""Read-only queries on the state of the exchange, with one file for each subject. Pure.

A query is a function. It takes a State, such as `reads.state` or a feed, and returns plain values in the engine's
units. An interface only formats them: it never holds the exchange or a book. A function that takes a symbol raises
KeyError for an unknown one, unless it says otherwise. The web pages get their data from an interface. Only their order
ticket has its own rules, so that it can check and size an order while it is typed.

venue            instruments, assets, feature level, totals, keys and voters
listings         selects the instruments and questions of a listing
markets          status, ticker, depth, trades and schedule of an instrument
orders           single orders and lists; order_search finds orders among very many
accounts         balances, fees, and the totals of money
holds            open holds, by owner or by payee
contracts        positions and payouts
adjustments      corrections, dividends, questions with several answers, and dry runs
sessions         FIX sessions, as an operator sees them
kept_session     one FIX session, as its connection reads it
fixed_settings   the settings of instruments and assets that cannot change
worth            the value of an account in one asset
ranking          ranks accounts by profit
references       the references of payments
broken_trades    the other trades that a bust must include
rehearsal        a dry run of several commands, on a copy of the state
attention        problems of markets, the cluster and nodes that need an operator; `caps` warns near a cap
"""

from typing import Protocol

lazy from raftbook.engine.exchange import Exchange


class State(Protocol):
    """Any object that holds an exchange, such as a node's state machine or a feed."""

    @property
    def exchange(self) -> Exchange: ...
