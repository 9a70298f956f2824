"""Questions, contracts, corrections, dividends and limits on positions. They go between other commands."""

from itertools import count
from typing import TYPE_CHECKING, Final

from raftbook.engine import (
    AddInstrument,
    AddQuestion,
    CorrectPayment,
    CorrectQuestion,
    CorrectSettlement,
    CorrectTrade,
    EditQuestion,
    ListType,
    NewList,
    NewOrder,
    Number,
    OrderType,
    PayDividend,
    RefundQuestion,
    ReplaceOrder,
    SelfTrades,
    SetLimits,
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
from raftbook.extras.simulator.oracle.naive_broken_trades import OF_OTHER_TRADES
from raftbook.vocabulary.event_bytes import decode_trade
from raftbook.vocabulary.types import BROKEN_TRADES_LEVEL, DAY_NS, DEBTS_LEVEL, MAX_INTEGER, REFUNDS_LEVEL
from tests.engine.dense_flow import ACCOUNTS
from tests.engine.money_flow import ASSETS, FEES, QUOTE, UNKNOWN_ASSET

if TYPE_CHECKING:
    from random import Random

    from raftbook.engine import Command, Exchange, Instrument

TEXTS: Final = ("New York", "東京", "A2", "new york", "B" * 30)
ANSWERS: Final = ("ANN", "BEN", "CAT")
OF_ADJUSTMENTS: Final = (
    *("adjustment_made", "fill_corrected", "trade_broken", "money_moved", "refund"),
    *(f"{kind}_rejected: position_limit" for kind in ("order", "list", "replace")),
    *(f"adjustment_rejected: {reason}" for reason in ("insufficient_funds", "unknown_trade", "already_settled")),
    *(f"adjustment_rejected: {reason}" for reason in ("not_settled", "too_late_to_correct", "duplicate_reference")),
    *(f"{kind}_rejected: invalid_question" for kind in ("instrument", "settle", "adjustment")),
)
"""What such a flow must lead to, as `side_by_side.names_of` calls it."""
_ODD_TERMS: Final = (
    *({name: None} for name in CorrectTrade._fields[3:]),
    *({"trade_price": Number(mantissa, 7)} for mantissa in (1, -(10**7), MAX_INTEGER)),
    *({"trade_quantity": Number(mantissa, decimals)} for mantissa, decimals in ((1, 9), (2**62, 0), (2**40, 0))),
    *({"taker_fee": Number(1, 9)}, {"maker_account": "nobody"}, {"trade_id": MAX_INTEGER}),
    # Made-up other trades would give ACME a last price to which a later mirror rightly objects.
    {"symbol": "ACME", **dict.fromkeys(OF_OTHER_TRADES)},
)


class AdjustmentFlow:
    """It trades its own contracts, and corrects the trades of all instruments."""

    def __init__(self, numbers: Random) -> None:
        self._numbers = numbers
        self._names = count(1)
        self._questions = ["NONE"]
        self._contracts: list[str] = []

    def elapsed(self) -> int:
        return self._numbers.choice((15, 30, 31)) * DAY_NS if self._numbers.random() < 0.015 else 0

    def commands(self, exchange: Exchange) -> list[Command]:
        """Those for the next entry."""
        self._exchange = exchange
        own = [one for one in exchange.instruments.values() if one.is_contract]
        self._open = [one for one in own if exchange.statuses[one.symbol] is TradingStatus.TRADING]
        if not self._open:
            return [self._question(), self._contract()]
        kinds = {self._order: 30, self._list: 4, self._replace: 4, self._correct_trade: 12, self._limit: 3}
        kinds |= {self._settle_question: 1, self._settle: 2, self._correct_result: 7, self._dividend: 4}
        kinds |= {self._withdraw: 1, self._question: 1, self._contract: 0.5}
        kinds |= {self._payment: 5, self._edit: 1} if exchange.feature_level >= DEBTS_LEVEL else {}
        kinds |= {self._refund: 1} if exchange.feature_level >= REFUNDS_LEVEL else {}
        drawn = [kind() for kind in self._numbers.choices([*kinds], [*kinds.values()], k=self._numbers.randrange(4))]
        return [self._varied(command) for one in drawn for command in (one if isinstance(one, list) else [one])]

    def _varied(self, command: Command) -> Command:
        """With the options of feature level 7."""
        numbers, fields = self._numbers, command._fields if self._exchange.feature_level >= DEBTS_LEVEL else ()
        if "answers" in fields and numbers.random() < 0.5:
            end_time = numbers.choice((None, None, 1, self._exchange.writer.time + DAY_NS))
            answers = numbers.choice((None, None, TEXTS, tuple(numbers.choices(TEXTS, k=3))))
            command = command._replace(answers=answers, rules=numbers.choice((None, "A vote.")), end_time=end_time)
        if "winners" in fields and (wording := self._exchange.catalog.wordings.get(command.question)):
            texts = ("yes", "NO", "No") if wording.is_yes_no else (*(wording.answer_texts or ANSWERS), "A3")
            result = numbers.choice([{"winner": one} for one in texts] + [{"winners": tuple(numbers.sample(texts, 2))}])
            command = command if command.void else command._replace(**{"winner": None, **result})
        elif "winners" in fields and numbers.random() < 0.4:
            command = command._replace(winner=None, winners=tuple(numbers.choices(ANSWERS, k=numbers.randint(1, 3))))
        return command._replace(allow_debt=True) if "allow_debt" in fields and numbers.random() < 0.5 else command

    def _edit(self) -> EditQuestion:
        choice = self._numbers.choice
        return EditQuestion(
            choice(self._questions[-3:]), choice((None, "Who wins?", "Who?")), choice((None, "A vote."))
        )

    def _payment(self) -> list[Command]:
        """About what an account has or has free. A debtor gets it, so debts come and go."""
        choice, found = self._numbers.choice, self._exchange.balances()
        if not found:
            return []
        one = choice(choice([found, [one for one in found if one.free.mantissa < 0] or found]))
        units = abs(choice((one.free, one.balance)).mantissa) + choice((0, 0, 1, 500, 500, MAX_INTEGER))
        amount = Number(min(max(1, units), MAX_INTEGER), one.free.decimals)
        accounts = (one.account, choice((*ACCOUNTS, "bank")))[:: -1 if one.free.mantissa < 0 else 1]
        payment = CorrectPayment(one.asset, amount, *accounts, f"d{self._numbers.randrange(60)}", "mistyped")
        return [payment] * choice((1, 1, 2))

    def _fees(self) -> dict[str, object]:
        choice = self._numbers.choice
        maker = choice(FEES)
        maker = Number(maker.mantissa * choice((1, -1)), maker.decimals)
        fees = {"maker_fee": maker, "taker_fee": choice(FEES), "fee_account": choice((None, "alice"))}
        return fees | {"max_position": choice((None, Number(9, 0), Number(30, 0)))}

    def _question(self) -> AddQuestion:
        choice, name = self._numbers.choice, f"Q{next(self._names)}"
        added = AddQuestion(name, "Who wins?", ANSWERS[: choice((2, 3, 3))], QUOTE, **self._fees())
        if self._numbers.random() < 0.6:
            self._questions.append(name)
            return added._replace(self_trades=choice((None, SelfTrades.FORBIDDEN)))
        odd = ({"answers": ("ANN",)}, {"answers": ("ANN", "ANN")}, {"answers": ("ANN", "B" * 23)})
        return added._replace(**choice((*odd, {"question": self._questions[-1]}, {"quote_asset": UNKNOWN_ASSET})))

    def _contract(self) -> AddInstrument:
        self._contracts.append(f"C{next(self._names)}")
        floor, one = self._numbers.choice((0, -4)), Number(1, 0)
        bounds = {"floor_price": Number(floor, 0), "cap_price": Number(floor + 10, 0)}
        return AddInstrument(self._contracts[-1], 0, 0, one, one, quote_asset=QUOTE, **bounds, **self._fees())

    def _price(self, contract: Instrument, tenths: int) -> Number:
        return Number(contract.floor + contract.width * tenths // 10, contract.price_decimals)

    def _order(self) -> NewOrder:
        choice, contract = self._numbers.choice, self._numbers.choice(self._open[-4:])
        names = contract.symbol, choice(ACCOUNTS), f"j{next(self._names)}", choice(tuple(Side))
        terms = self._price(contract, choice((4, 5, 6))), Number(choice((1, 2, 5, 8)), 0)
        return NewOrder(*names, OrderType.LIMIT, TimeInForce.GTC, *terms)

    def _list(self) -> NewList:
        entry = self._order()
        contract, side = self._exchange.instruments[entry.symbol], self._numbers.choice(tuple(Side))
        first, second = (entry._replace(client_order_id=f"j{next(self._names)}", side=side) for _ in range(2))
        pair = first, second._replace(order_type=OrderType.STOP_LIMIT, stop_price=self._price(contract, 5))
        kind, orders = self._numbers.choice(((ListType.OCO, pair), (ListType.OTOCO, (entry, *pair))))
        return NewList(entry.symbol, entry.account, f"j{next(self._names)}", kind, orders)

    def _replace(self) -> list[Command]:
        live = [one for one in self._exchange.orders() if self._exchange.instruments[one.symbol].max_position]
        if not live:
            return []
        order = self._numbers.choice(live)
        instrument = self._exchange.instruments[order.symbol]
        units = max(0, min(order.quantity + self._numbers.choice((-1, 1, 9)) * instrument.lot_size, MAX_INTEGER))
        return [ReplaceOrder(order.account, order.order_id, None, None, Number(units, instrument.quantity_decimals))]

    def _limit(self) -> SetLimits:
        """Outside contracts, it is close to what an account has."""
        choice = self._numbers.choice
        instrument = choice([*[*self._exchange.instruments.values()][:2], choice(self._open)])
        owned = [one.balance for one in self._exchange.balances(None, instrument.base_asset or "NONE")]
        mantissa, decimals = choice([*owned, Number(0, 0)])
        units = abs(mantissa) * 10**instrument.quantity_decimals // 10**decimals
        most = min(units + choice((0, 3, 12, 40)) * instrument.lot_size, MAX_INTEGER)
        return SetLimits(instrument.symbol, max_position=Number(most, instrument.quantity_decimals))

    def _withdraw(self) -> list[Command]:
        """All that an account has free of an asset, or a half of it."""
        found = [one for one in self._exchange.balances() if one.free.mantissa > 1]
        if not found:
            return []
        one = self._numbers.choice(found)
        amount = Number(one.free.mantissa // self._numbers.choice((1, 2)), one.free.decimals)
        return [Withdraw(one.account, one.asset, amount, f"j{next(self._names)}")]

    def _correct_trade(self) -> CorrectTrade:
        choice, exchange = self._numbers.choice, self._exchange
        trades = sorted((decode_trade(raw) for book in exchange.books.values() for raw in book.trades), key=_trade_id)
        if not trades:
            return CorrectTrade(1, "mistyped")
        trade = choice(trades[choice((0, -6, -6)) :])
        command = with_trade(CorrectTrade(trade.trade_id, 'the "price"'), trade, exchange.instruments[trade.symbol])
        if exchange.feature_level >= BROKEN_TRADES_LEVEL:
            own = [None, *(one for one in trades if one.symbol == trade.symbol)]
            command = with_other_trades(command, exchange.instruments[trade.symbol], own[own.index(trade) - 1], own[-1])
        return command._replace(**choice(_ODD_TERMS)) if self._numbers.random() < 0.2 else command

    def _result(self) -> dict[str, object]:
        results = [{"winner": name} for name in ANSWERS * 2] + [{"void": True}] * 2
        return self._numbers.choice([*results, {}, {"winner": "ANN", "void": True}])

    def _settle_question(self) -> SettleQuestion:
        return SettleQuestion(self._numbers.choice(self._questions[-3:]), **self._result())

    def _refund(self) -> list[Command]:
        """Often an answer is ruled out first. The refund then comes before its holders are paid, or later."""
        choice = self._numbers.choice
        traded = [one for one in self._open if one.question and self._exchange.books[one.symbol].has_traded]
        if not traded or self._numbers.random() < 0.3:
            return [RefundQuestion(choice(self._questions[-3:]))]
        answer = choice(traded)
        ruling_out = [SetStatus(answer.symbol, TradingStatus.HALTED), Settle(answer.symbol, Number(0, 0))]
        return [*choice(([], ruling_out)), RefundQuestion(answer.question)]

    def _any_contract(self) -> tuple[str, Number]:
        choice = self._numbers.choice
        instruments = [*self._exchange.instruments.values()]
        contract = choice([*instruments[-5:], self._exchange.instruments.get(choice(self._contracts), instruments[0])])
        return contract.symbol, choice(
            [*(self._price(contract, tenths) for tenths in (0, 0, 0, 3, 10, 11)), Number(1, 5)]
        )

    def _settle(self) -> list[Command]:
        """Sometimes a correction follows before the holders are paid."""
        symbol, price = self._any_contract()
        commands = [SetStatus(symbol, TradingStatus.HALTED), Settle(symbol, price)]
        return [*commands, self._numbers.choice((Settle(symbol, price), CorrectSettlement(symbol, Number(1, 0), "x")))]

    def _correct_result(self) -> Command:
        choice = self._numbers.choice
        if self._numbers.random() < 0.5:
            return CorrectQuestion(choice(self._questions[choice((0, -3)) :]), "another winner", **self._result())
        if self._numbers.random() < 0.7:
            return CorrectSettlement(choice(self._contracts), Number(choice((0, 1, 6)), 0), "another result")
        return CorrectSettlement(*self._any_contract(), "another result")

    def _dividend(self) -> PayDividend:
        choice = self._numbers.choice
        amount = choice((Number(1, 2), Number(10, 3), Number(1, 7), Number(333, 4), Number(50, 0), Number(2**62, 0)))
        assets = choice((*ASSETS, *ASSETS, UNKNOWN_ASSET)), choice((QUOTE, QUOTE, QUOTE, "COIN"))
        return PayDividend(
            assets[0], amount, assets[1], choice((*ACCOUNTS, "nobody")), f"d{self._numbers.randrange(4)}"
        )


def _trade_id(trade) -> int:
    return trade.trade_id
