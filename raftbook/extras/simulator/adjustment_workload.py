"""Generates operator commands for prediction markets: questions, corrections of trades and results, and dividends.

All clients use the same questions, so their accounts trade with each other, and their commands collide.
"""

from collections.abc import Callable
from itertools import count
from random import Random
from typing import Any, Final, cast

from raftbook.engine import Exchange, with_other_trades, with_trade
from raftbook.extras.simulator.workload import MONEY, MONEY_DECIMALS
from raftbook.vocabulary import commands
from raftbook.vocabulary.commands import Command
from raftbook.vocabulary.event_bytes import decode_trade
from raftbook.vocabulary.types import (
    BROKEN_TRADES_LEVEL,
    DEBTS_LEVEL,
    REFUNDS_LEVEL,
    SECOND_NS,
    Number,
    OrderType,
    Side,
    TimeInForce,
    TradingStatus,
)

ANSWERS: Final = ("ANN", "BEN", "CAT")
MAX_POSITION: Final = 30
_WHY: Final = "It was a mistake."


class AdjustmentFlow:
    """Generates questions, orders, corrections and dividends for `account`. It needs feature level 6."""

    def __init__(self, draw: Random, account: str) -> None:
        self._draw, self._account = draw, account
        self._names = (f"{account}-race-{number}" for number in count(1))
        self._opening: list[Command] = [
            commands.AddAsset(MONEY, MONEY_DECIMALS),
            commands.Deposit(account, MONEY, Number(100, 0), next(self._names)),
        ]

    def command(self, exchange: Exchange) -> Command:
        """Returns the next command. `exchange` is the state of the client's node."""
        if self._opening:
            return self._opening.pop(0)
        draw, statuses = self._draw, exchange.statuses
        number = next(n for n in count(1) if statuses.get(f"RACE{n}-{ANSWERS[0]}") is not TradingStatus.ENDED)
        question, winner = f"RACE{number}", draw.choice((*ANSWERS, None))
        if f"{question}-{ANSWERS[0]}" not in statuses:
            most = Number(MAX_POSITION, 0)
            return commands.AddQuestion(question, "Who wins?", ANSWERS, MONEY, None, Number(2, 0), max_position=most)
        earlier, void = f"RACE{draw.choice((number - 1, number - 1, number))}", True if winner is None else None
        contracts = [symbol for symbol, one in exchange.instruments.items() if one.is_contract]
        kinds: dict[Callable[[], Command], int] = {
            lambda: self._order(f"{question}-{draw.choice(ANSWERS)}"): 10,
            lambda: self._stop(f"{question}-{draw.choice(ANSWERS)}"): 3,
            lambda: self._take_back(exchange): 5,
            lambda: commands.SettleQuestion(question, winner, void): 1,
            lambda: commands.CorrectQuestion(earlier, _WHY, winner, void): 2,
            lambda: commands.CorrectSettlement(draw.choice(contracts), Number(draw.choice((0, 7)), 2), _WHY): 2,
            lambda: self._dividend(draw.choice([*exchange.assets])): 2,
        }
        if exchange.feature_level < DEBTS_LEVEL:
            return draw.choices(list(kinds), list(kinds.values()))[0]()
        kinds[lambda: self._payment(exchange)] = 2
        kinds[lambda: self._worded(exchange, number)] = 3
        if exchange.feature_level >= REFUNDS_LEVEL:
            kinds[lambda: commands.RefundQuestion(draw.choice((question, earlier, f"POLL{number}")))] = 1
        command: Any = draw.choices(list(kinds), list(kinds.values()))[0]()
        if "winners" in command._fields and draw.random() < 0.3:
            command = command._replace(winner=None, void=None, winners=tuple(draw.sample(ANSWERS, 2)))
        if "allow_debt" in command._fields and draw.random() < 0.5:
            command = command._replace(allow_debt=True)
        return cast("Command", command)

    def _worded(self, exchange: Exchange, number: int) -> Command:
        """Returns a command that adds, trades or manages question `number`, which has rules and an end time."""
        draw, name, texts = self._draw, f"POLL{number}", None if number % 2 else ("New York", "東京")
        if name not in exchange.catalog.questions:
            end_time = exchange.writer.time + draw.randint(1, 60) * SECOND_NS
            return commands.AddQuestion(name, "Where?", texts, MONEY, rules="We vote.\n" * 200, end_time=end_time)
        winner = draw.choice(texts or ("yes", "no"))
        kinds: list[Command] = [
            self._order(exchange.catalog.questions[name][0]),
            commands.EditQuestion(name, next(self._names)),
            commands.SettleQuestion(name, winner),
            commands.CorrectQuestion(name, _WHY, winner),
        ]
        return draw.choices(kinds, (3, 3, 1, 1))[0]

    def _payment(self, exchange: Exchange) -> commands.CorrectPayment:
        """Returns a payment that slightly overdraws the account or, if it is already in debt, repays the debt."""
        free = sum(one.free.mantissa for one in exchange.balances(self._account, MONEY))
        payer, payee = (self._account, "bank") if free >= 0 else ("bank", self._account)
        amount = Number(abs(free) + (1 if free >= 0 else 100 * 10**MONEY_DECIMALS), MONEY_DECIMALS)
        return commands.CorrectPayment(MONEY, amount, payer, payee, next(self._names), _WHY)

    def _order(self, symbol: str) -> commands.NewOrder:
        draw = self._draw
        terms = Number(draw.randint(30, 32), 2), Number(draw.choice((*range(1, 10), 2 * MAX_POSITION)), 0)
        names = symbol, self._account, next(self._names)
        return commands.NewOrder(*names, draw.choice(tuple(Side)), OrderType.LIMIT, TimeInForce.GTC, *terms)

    def _stop(self, symbol: str) -> commands.NewOrder:
        """Returns a stop order that may still be waiting when a trade is busted."""
        order = self._order(symbol)._replace(order_type=OrderType.STOP_LIMIT)
        if self._draw.random() < 0.5:
            return order._replace(trailing_percent=Number(self._draw.choice((5, 20)), 0))
        return order._replace(stop_price=Number(self._draw.randint(29, 33), 2))

    def _take_back(self, exchange: Exchange) -> commands.CorrectTrade:
        """Returns a bust of one of an instrument's last trades, or sometimes of a trade that the node does not know."""
        traded = [book for book in exchange.books.values() if book.trades]
        if not traded or self._draw.random() < 0.1:
            return commands.CorrectTrade(exchange.writer.last_trade_id + 1, _WHY)
        book = self._draw.choices(traded, [3 if one.has_stops else 1 for one in traded])[0]
        place = max(0, len(book.trades) - self._draw.choice((1, 1, 1, 2, 3, 5)))
        trade = decode_trade(book.trades[place])
        command = with_trade(commands.CorrectTrade(trade.trade_id, _WHY), trade, book.instrument)
        if exchange.feature_level < BROKEN_TRADES_LEVEL:
            return command
        previous = decode_trade(book.trades[place - 1]) if place else None
        return with_other_trades(command, book.instrument, previous, decode_trade(book.trades[-1]))

    def _dividend(self, asset: str) -> commands.PayDividend:
        amount = Number(1, self._draw.choice((0, 4, 7)))
        return commands.PayDividend(asset, amount, MONEY, self._account, f"q{self._draw.randrange(20)}")
