"""Corrections and refunds for accounts that hold several answers of a question, and have little free money.

Each adjustment is tried at the edge of its funds: first with nothing free, then with one account short by one unit, and
then with just enough. The engine's refusal names the amounts. If one is too high or too low, the oracle disagrees.
"""

import re
from collections import Counter
from decimal import Decimal
from itertools import count, product
from typing import TYPE_CHECKING, Final

from raftbook.engine import (
    AddAsset,
    AddInstrument,
    AddQuestion,
    CorrectPayment,
    CorrectQuestion,
    CorrectSettlement,
    CorrectTrade,
    Deposit,
    NewOrder,
    Number,
    OrderType,
    RaiseLevel,
    Reason,
    RefundQuestion,
    Rejection,
    SelfTradePrevention,
    SetCredit,
    SetStatus,
    Settle,
    SettleQuestion,
    Side,
    TimeInForce,
    TradingStatus,
    Withdraw,
    with_other_trades,
    with_trade,
)
from raftbook.vocabulary.event_bytes import decode_trade
from raftbook.vocabulary.types import BROKEN_TRADES_LEVEL, DEBTS_LEVEL, REFUNDS_LEVEL
from tests.engine.dense_flow import ACCOUNTS

if TYPE_CHECKING:
    from random import Random

    from raftbook.engine import Command
    from tests.engine.side_by_side import SideBySide

ASSET: Final = "USD"
DECIMALS: Final = 4
ANSWERS: Final = ("ANN", "BEN", "CAT", "DAN", "EVE")
FEE_ACCOUNTS: Final = ("venue", "alice")

_WITH_OPEN_ANSWERS: Final = ("bust", "correction of an open question", "refund", "refund after a ruling-out")
_TRAITS: Final = ("holds several answers", "is long and short", "has credit", "is in debt", "collects the fees")
OF_SHORTFALLS: Final = tuple(
    f"{kind}: the account {trait}, and {outcome}"
    for (kind, trait), outcome in product(
        (
            *product((*_WITH_OPEN_ANSWERS, "correction of a settled question"), _TRAITS),
            *product(_WITH_OPEN_ANSWERS, ["has orders in several answers"]),
            *product(["correction of a contract"], _TRAITS[2:]),
        ),
        ("lacks one unit", "has just enough", "goes into debt"),
    )
)
"""The pairs that can occur, as `ShortfallFlow.reached` names them."""


class ShortfallFlow:
    """Plays one question after the other. `reached` counts the kinds of adjustments by the traits of their payers."""

    def __init__(self, numbers: Random, both: SideBySide, level: int) -> None:
        self.reached: Counter[str] = Counter()
        self._numbers, self._both, self._level = numbers, both, level
        self._names = count(1)
        self._credit: dict[str, int] = {}
        self._apply(RaiseLevel(level), AddAsset(ASSET, DECIMALS))

    def play_question(self) -> None:
        choice, chance = self._numbers.choice, self._numbers.random
        question, answers = f"Q{next(self._names)}", ANSWERS[: choice((3, 4, 5))]
        self._apply(AddQuestion(question, "Who wins?", answers, ASSET, **self._fees()))
        self._trade([f"{question}-{answer}" for answer in answers])
        for _ in range(choice((0, 1, 2))):
            self._bust()
        ending = choice(
            ("correction", "correction", "result", *["refund"] * (3 if self._level >= REFUNDS_LEVEL else 0))
        )
        ruled_out = self._numbers.sample(answers, self._numbers.randint(int(ending == "correction"), len(answers) - 2))
        ruled_out = [] if ending == "refund" and chance() < 0.4 else ruled_out
        for answer in ruled_out:
            self._settle(f"{question}-{answer}", 0)
        if ending == "refund":
            self._adjust("refund after a ruling-out" if ruled_out else "refund", RefundQuestion(question))
            return
        if ending == "correction":
            self._adjust("correction of an open question", self._correction(question, choice(ruled_out), answers))
        else:
            self._apply(SettleQuestion(question, choice([one for one in answers if one not in ruled_out])))
        self._pay_holders()
        self._adjust("correction of a settled question", self._correction(question, choice(answers), answers))

    def play_contract(self) -> None:
        symbol, bounds = f"C{next(self._names)}", {"floor_price": Number(0, 0), "cap_price": Number(1, 0)}
        self._apply(
            AddInstrument(symbol, 2, 0, Number(1, 2), Number(1, 0), quote_asset=ASSET, **bounds, **self._fees())
        )
        self._trade([symbol])
        first, second = self._numbers.sample((0, 30, 100), 2)
        self._settle(symbol, first)
        self._adjust("correction of a contract", CorrectSettlement(symbol, Number(second, 2), "another result"))

    def _apply(self, *commands: Command) -> list[Rejection]:
        executions = self._both.apply(self._both.exchange.time + 1, commands)
        return [event for execution in executions for event in execution.events if isinstance(event, Rejection)]

    def _fees(self) -> dict[str, object]:
        choice = self._numbers.choice
        self._fee_account = choice(FEE_ACCOUNTS)
        maker_fee, taker_fee = choice(((0, 0), (1, 2), (-1, 2), (5, 5)))
        return {"maker_fee": Number(maker_fee, 0), "taker_fee": Number(taker_fee, 0), "fee_account": self._fee_account}

    def _deposit(self, account: str, units: int) -> list[Command]:
        return [Deposit(account, ASSET, Number(units, DECIMALS), f"r{next(self._names)}")] if units > 0 else []

    def _free(self) -> dict[str, int]:
        return {one.account: one.free.mantissa for one in self._both.exchange.balances()}

    def _trade(self, symbols: list[str]) -> None:
        """The accounts trade in each contract, and leave orders there."""
        choice, self._symbols = self._numbers.choice, symbols
        self._credit = {account: choice((0, 20_000)) for account in ACCOUNTS if self._level >= DEBTS_LEVEL}
        commands = [one for account in ACCOUNTS for one in self._deposit(account, 500 * 10**DECIMALS)]
        commands += [SetCredit(account, ASSET, Number(units, DECIMALS)) for account, units in self._credit.items()]
        if self._numbers.random() < 0.7:  # A refund takes this profit back.
            symbol, quantity = choice(symbols), choice((30, 90))
            winner, loser = self._numbers.sample(ACCOUNTS, 2)
            commands += self._cross(symbol, winner, loser, 20, quantity) + self._cross(
                symbol, loser, winner, 70, quantity
            )
        for symbol in symbols:
            for _ in range(choice((1, 2))):
                buyer, seller = self._numbers.sample(ACCOUNTS, 2)
                commands += self._cross(symbol, buyer, seller, choice((20, 35, 50, 70)), choice((1, 2, 5, 9)))
            for account in self._numbers.sample(ACCOUNTS, 2):
                side, price = choice(((Side.BUY, 10), (Side.SELL, 85)))
                commands.append(self._order(symbol, account, side, price, choice((1, 3, 12))))
        assert self._apply(*commands) == []
        self._positions = self._both.exchange.positions()

    def _cross(self, symbol: str, buyer: str, seller: str, price: int, quantity: int) -> list[NewOrder]:
        sides = self._numbers.sample([(buyer, Side.BUY), (seller, Side.SELL)], 2)
        return [self._order(symbol, account, side, price, quantity) for account, side in sides]

    def _order(self, symbol: str, account: str, side: Side, price: int, quantity: int) -> NewOrder:
        terms = side, OrderType.LIMIT, TimeInForce.GTC, Number(price, 2), Number(quantity, 0)
        order = NewOrder(symbol, account, f"c{next(self._names)}", *terms)
        return order._replace(self_trade_prevention=SelfTradePrevention.NONE)

    def _settle(self, symbol: str, price: int) -> None:
        assert self._apply(SetStatus(symbol, TradingStatus.HALTED), Settle(symbol, Number(price, 2))) == []
        self._pay_holders()

    def _pay_holders(self) -> None:
        books = self._both.exchange.books
        while any(books[one.symbol].settlement_price is not None for one in self._both.exchange.positions()):
            self._apply()

    def _correction(self, question: str, winner: str, answers: tuple[str, ...]) -> CorrectQuestion:
        results = [{"winner": winner}] * 3 + [{"void": True}]
        if self._level >= DEBTS_LEVEL:
            results += [{"winners": (winner, self._numbers.choice([one for one in answers if one != winner]))}] * 2
        return CorrectQuestion(question, "another winner", **self._numbers.choice(results))

    def _bust(self) -> None:
        book = self._both.exchange.books[self._numbers.choice(self._symbols)]
        trades = [decode_trade(raw) for raw in book.trades]
        if not trades:
            return
        place = self._numbers.randrange(len(trades))
        command = with_trade(CorrectTrade(trades[place].trade_id, "mistyped"), trades[place], book.instrument)
        if self._level >= BROKEN_TRADES_LEVEL:
            command = with_other_trades(command, book.instrument, trades[place - 1] if place else None, trades[-1])
        self._adjust("bust", command)
        self._positions = self._both.exchange.positions()

    def _adjust(self, kind: str, command: Command) -> None:
        """Tries the command with nothing free. Then it allows the debts, or funds the accounts up to the last unit."""
        self._take_free_money()
        traits = {account: self._traits(account) for account in (*ACCOUNTS, *FEE_ACCOUNTS)}
        lacking = self._lacking(command)
        if not lacking:
            return
        if self._level >= DEBTS_LEVEL and self._numbers.random() < 0.3:
            assert self._apply(command._replace(allow_debt=True)) == []
            outcomes = ["goes into debt"]
        else:
            self._apply(*(one for account, units in lacking.items() for one in self._deposit(account, units - 1)))
            for account in self._numbers.sample(sorted(lacking), len(lacking)):
                assert self._lacking(command).get(account) == 1
                self._apply(*self._deposit(account, 1))
            assert self._apply(command) == []
            outcomes = ["lacks one unit", "has just enough"]
        for account, outcome in product(lacking, outcomes):
            self.reached.update(f"{kind}: the account {trait}, and {outcome}" for trait in traits[account])
        self._both.exchange.check()

    def _take_free_money(self) -> None:
        """Leaves each account with nothing free, or with a debt."""
        commands: list[Command] = []
        for account, free in self._free().items():
            name = f"r{next(self._names)}"
            if self._level >= DEBTS_LEVEL and account != "bank" and self._numbers.random() < 0.3:
                amount = Number(max(0, free) + self._numbers.choice((1, 30_000)), DECIMALS)
                commands.append(CorrectPayment(ASSET, amount, account, "bank", name, "mistyped", allow_debt=True))
            elif free > 0 and self._credit.get(account):  # Credit cannot be withdrawn.
                commands.append(CorrectPayment(ASSET, Number(free, DECIMALS), account, "bank", name, "mistyped"))
            elif free > 0 and account != "bank":
                commands.append(Withdraw(account, ASSET, Number(free, DECIMALS), name))
        self._apply(*commands)

    def _lacking(self, command: Command) -> dict[str, int]:
        """Applies the command, and returns what each account lacks for it, in units."""
        self._apply(command)
        details = [one.detail for one in self._both.refusals if one.reason is Reason.INSUFFICIENT_FUNDS]
        found = re.findall(r"(\w+) lacks ([\d.]+)", "".join(details))
        return {account: int(Decimal(amount).scaleb(DECIMALS)) for account, amount in found}

    def _traits(self, account: str) -> list[str]:
        own = [one for one in self._positions if one.account == account and one.symbol in self._symbols]
        are_long = [one.quantity.mantissa > 0 for one in own if one.quantity.mantissa]
        traits = {
            "holds several answers": len(are_long) > 1,
            "is long and short": len(set(are_long)) > 1,
            "has orders in several answers": len({one.symbol for one in self._both.exchange.orders(account)}) > 1,
            "has credit": self._credit.get(account),
            "is in debt": self._free().get(account, 0) < 0,
            "collects the fees": account == self._fee_account,
        }
        return [trait for trait, holds in traits.items() if holds]
