"""The reference engine's questions, corrections, dividends and refunds (engine/SEMANTICS.md, rules 64 to 68 and 71).

Corrections, dividends and refunds are "adjustments". Each is first tried on the balances, to see whose debt would grow.
"""

from dataclasses import replace
from fractions import Fraction
from itertools import count, product
from math import floor
from string import ascii_letters, digits
from typing import Any, NamedTuple

from raftbook.extras.simulator.oracle.naive_broken_trades import OF_OTHER_TRADES, break_trade, other_trades
from raftbook.extras.simulator.oracle.naive_contracts import NaiveContract, capped, width_of
from raftbook.extras.simulator.oracle.naive_matching import set_status
from raftbook.extras.simulator.oracle.naive_money import NS_PER_30_DAYS, FundedRecords
from raftbook.extras.simulator.oracle.naive_records import LARGEST, NaiveBook, in_units, refuse_unless, value_of
from raftbook.extras.simulator.oracle.naive_terms import from_floor, judge_instrument
from raftbook.vocabulary.commands import (
    AddInstrument,
    AddQuestion,
    CorrectPayment,
    CorrectQuestion,
    CorrectSettlement,
    CorrectTrade,
    EditQuestion,
    PayDividend,
    RefundQuestion,
    SettleQuestion,
)
from raftbook.vocabulary.events import AdjustmentEvent, FillCorrection, MovementEvent, QuestionEvent, SettlementEvent
from raftbook.vocabulary.records import AdjustmentRecord, Instrument
from raftbook.vocabulary.types import AdjustmentType, Cause, EventKind, Number, Reason, Side, TradingStatus


class _Movement(NamedTuple):
    cause: Cause
    account: str
    asset: str
    amount: int
    symbol: str | None = None
    order_id: int | None = None


class NaiveAdjustments:
    """Executes question commands and adjustments (corrections, dividends, refunds). `records` lists adjustments."""

    def __init__(self, exchange: FundedRecords) -> None:
        self._exchange, self._money = exchange, exchange.money
        self.records: list[AdjustmentRecord] = []
        self.questions: dict[str, AddQuestion] = {}
        self.ruled_out: dict[str, int] = {}
        """Maps the symbol of each answer that was settled early at 0 to the cluster's feature level at that time."""
        self._refunded: list[str] = []
        self._previous_trades: dict[int, tuple[int, int] | None] = {}

    # Settling, and questions.

    def settle_at(self, symbol: str, price: int) -> None:
        """Ends and settles a contract. If it was settled before, only its price changes."""
        exchange, contract = self._exchange, self._money.contracts[symbol]
        if exchange.books[symbol].status is not TradingStatus.ENDED:
            set_status(exchange, exchange.books[symbol], TradingStatus.ENDED)
        if contract.settled_at is None:
            self._money.settled.append(contract)
            contract.last_positions = dict(contract.positions)
            contract.settled_since = exchange.time if exchange.feature_level >= 6 else None
        contract.settled_at = price
        exchange.tell_of(symbol, SettlementEvent, EventKind.INSTRUMENT_SETTLED, price)

    def answers(self, question: str) -> dict[str, NaiveContract]:
        if self._is_yes_no(question):
            return {question: self._money.contracts[question]}
        return {symbol: one for symbol, one in self._money.contracts.items() if one.instrument.question == question}

    def _is_yes_no(self, question: str) -> bool:
        return question in self.questions and self.questions[question].answers is None

    def _names(self, command: AddQuestion) -> dict[str, str]:
        """Maps each answer's text to the short name used in its symbol, such as "New York" to "NEW_YORK"."""
        texts, room = command.answers or (), max(0, 23 - len(command.question))
        names: dict[str, str] = {}
        for place, text in enumerate(texts, 1):
            odd, taken = set(text) - set(ascii_letters + digits + "._-"), {"", *texts, *names.values()}
            if self._exchange.feature_level < 7 or (not odd and len(text) <= room):
                names[text] = text
            elif odd <= {" "} and (short := "_".join(text[:room].upper().split(" "))) not in taken:
                names[text] = short
            else:
                names[text] = next(f"A{number}" for number in count(place) if f"A{number}" not in taken)
        return names

    def edit_question(self, command: EditQuestion) -> None:
        refuse_unless(command.question in self.questions, Reason.UNKNOWN_QUESTION)
        refuse_unless(
            None in [one.settled_at for one in self.answers(command.question).values()], Reason.ALREADY_SETTLED
        )
        old = self.questions[command.question]
        refuse_unless(
            command.title not in (None, old.title) or command.rules not in (None, old.rules), Reason.INVALID_QUESTION
        )
        new = self.questions[old.question] = old._replace(
            title=command.title or old.title, rules=command.rules or old.rules
        )
        self._exchange.tell(QuestionEvent, EventKind.QUESTION_EDITED, new.question, new.title, new.rules)

    def _by_names(self, command: Any) -> Any:
        """Returns the command with each winning answer's text replaced by its short name."""
        refuse_unless(command.question in self.questions, Reason.UNKNOWN_QUESTION)
        self.refuse_refunded(next(iter(self.answers(command.question))))
        names = self._names(self.questions[command.question]) or {
            text: text.upper() for text in (command.winner, *(command.winners or ())) if text and text.isascii()
        }
        winners = command.winners and tuple(names.get(text, text) for text in command.winners)
        return command._replace(winner=names.get(command.winner, command.winner), winners=winners)

    def instruments_of(self, command: AddQuestion) -> list[Instrument]:
        refuse_unless(not self.answers(command.question), Reason.INSTRUMENT_EXISTS)
        texts, end = command.answers, command.end_time
        refuse_unless(texts is None or 2 <= len(texts) == len(set(texts)), Reason.INVALID_QUESTION)
        refuse_unless(end is None or end > self._exchange.time or self._exchange.is_first_run, Reason.INVALID_SCHEDULE)
        shared = ("title", "quote_asset", "maker_fee", "taker_fee", "fee_account", "self_trades", "max_position")
        terms: dict[str, Any] = {name: getattr(command, name) for name in shared}
        terms |= {"floor_price": Number(0, 0), "cap_price": Number(1, 0)}
        instruments = []
        for symbol in [f"{command.question}-{name}" for name in self._names(command).values()] or [command.question]:
            refuse_unless(len(symbol) <= 24, Reason.INVALID_QUESTION)
            refuse_unless(symbol not in self._exchange.books, Reason.INSTRUMENT_EXISTS)
            added = AddInstrument(symbol, 2, 0, Number(1, 2), Number(1, 0), **terms)
            instruments.append(
                judge_instrument(added, self._money.assets)._replace(question=command.question if texts else None)
            )
        return instruments

    def _named_answers(self, command: SettleQuestion | CorrectQuestion) -> dict[str, int | None]:
        """Validates the command's winners. Returns {answer's symbol: settlement price, or None if not settled}."""
        answers = self.answers(command.question)
        if self._is_yes_no(command.question):
            answers = {f"{command.question}-{name}": answers[command.question] for name in ("YES", "NO")}
        refuse_unless([command.winner, command.winners, command.void].count(None) == 2, Reason.INVALID_QUESTION)
        refuse_unless(len(answers.keys() & _winners(command)) == len(_winners(command)), Reason.INVALID_QUESTION)
        return {symbol: contract.settled_at for symbol, contract in answers.items()}

    def settle_question(self, command: SettleQuestion) -> None:
        command = self._by_names(command)
        results = self._named_answers(command)
        if self._is_yes_no(name := command.question):
            before, yes = results[f"{name}-YES"], _shares([*results], command)[f"{name}-YES"]
            refuse_unless(before in (None, yes), Reason.ALREADY_SETTLED)
            if before is None:
                self.settle_at(name, yes)
            else:
                self._exchange.tell_of(name, SettlementEvent, EventKind.INSTRUMENT_SETTLED, yes, duplicate=True)
            return
        left = [symbol for symbol, price in results.items() if price is None]
        won = {symbol for symbol, price in results.items() if price}
        takers = set(_winners(command)) or results.keys() - self.ruled_out
        if won == takers and (len(won) > 1 or not command.void):
            for symbol, price in results.items():
                self._exchange.tell_of(symbol, SettlementEvent, EventKind.INSTRUMENT_SETTLED, price, duplicate=True)
            return
        refuse_unless(bool(left) if command.void else takers <= set(left), Reason.ALREADY_SETTLED)
        refuse_unless(not command.void or len(left) > 1, Reason.INVALID_QUESTION)
        for symbol, price in _shares(left, command).items():
            self.settle_at(symbol, price)

    # What all adjustments share.

    def _new(self, adjustment_type: AdjustmentType, **fields: Any) -> AdjustmentRecord:
        if self._exchange.feature_level >= 7:
            fields |= {"made_index": self._exchange.log_index, "made_event": self._exchange.event_count + 1}
        return AdjustmentRecord(len(self.records) + 1, adjustment_type, self._exchange.time, **fields)

    def _last(self, **fields: object) -> AdjustmentRecord | None:
        found = [one for one in self.records if all(getattr(one, name) == value for name, value in fields.items())]
        return found[-1] if found else None

    def _repeat(self, record: AdjustmentRecord) -> None:
        self._exchange.tell(AdjustmentEvent, EventKind.ADJUSTMENT_MADE, record, duplicate=True)

    def _accept(
        self,
        record: AdjustmentRecord,
        movements: list[_Movement],
        allow_debt: bool | None,
        contract: NaiveContract | None = None,
        ending: dict[str, int] | None = None,
    ) -> None:
        """Checks and applies an adjustment. `contract` is the changed contract, if any.

        `ending` maps each symbol that this adjustment settles for the first time to its price.
        """
        money = self._money
        refuse_unless(len(self.records) < 50 * self._exchange.closed_orders_kept, Reason.TOO_MANY_ADJUSTMENTS)
        refuse_unless(all(abs(one.amount) <= LARGEST for one in movements), Reason.OUT_OF_RANGE)
        money.has_adjusted = True
        owed = money.debts()
        before = money.balances.copy(), money.contracts.copy()
        for one in movements:
            money.balances[one.account, one.asset] += one.amount
        if contract is not None:
            money.contracts[contract.instrument.symbol] = contract
        after, at_once, in_the_end = (money.balances, money.contracts), money.debts(), money.debts()
        for (symbol, price), (account, asset) in product((ending or {}).items(), [*at_once]):
            ended = money.contracts[symbol]
            if ended.instrument.quote_asset == asset and self._exchange.feature_level >= 7:
                freed = ended.hold(
                    account, [one for one in self._exchange.live(account) if one.command.symbol == symbol]
                )
                position = 0 if record.adjustment_type is AdjustmentType.REFUND else ended.positions.get(account, 0)
                at_once[account, asset] -= freed
                in_the_end[account, asset] -= freed + ended.stake(price, abs(position), buys=position > 0)
        money.balances, money.contracts = before
        refuse_unless(allow_debt or not in_the_end - owed, Reason.INSUFFICIENT_FUNDS)
        for asset in money.assets:
            if more := sum(debt for (_, other), debt in (at_once - owed).items() if other == asset):
                money.refuse_too_much_debt(asset, more)
        money.balances, money.contracts = after
        self.records.append(record)
        self._exchange.tell(AdjustmentEvent, EventKind.ADJUSTMENT_MADE, record)

    def _tell_movements(self, record: AdjustmentRecord, movements: list[_Movement]) -> None:
        for cause, account, asset, units, symbol, order_id in movements:
            if units or cause is Cause.REFUND:
                moved = (record.adjustment_id, cause, account, asset, Number(units, self._money.assets[asset]))
                about = (record.explanation, symbol, record.trade_id, order_id, record.asset, record.reference)
                self._exchange.tell(MovementEvent, EventKind.MONEY_MOVED, *moved, *about)

    # Trades.

    def correct_trade(self, command: CorrectTrade) -> None:
        if known := self._last(trade_id=command.trade_id):
            self._repeat(known)
            return
        exchange, terms = self._exchange, command._asdict()
        book = exchange.books.get(command.symbol or "")
        has_traded = book is not None and book.has_traded and command.trade_id <= exchange.trade_count
        refuse_unless(has_traded and command.trade_log_index is not None, Reason.UNKNOWN_TRADE)
        assert book is not None
        instrument, contract = book.instrument, self._money.contracts.get(book.instrument.symbol)
        refuse_unless(contract is None or contract.settled_at is None, Reason.ALREADY_SETTLED)
        price, quantity = self._units_of(book, command)
        previous, latest = other_trades(exchange, book, command)
        told = (
            Number(price + instrument.floor, instrument.price_decimals),
            Number(quantity, instrument.quantity_decimals),
        )
        about = {"symbol": command.symbol, "trade_id": command.trade_id, "price": told[0], "quantity": told[1]}
        if exchange.feature_level >= 7:
            about |= {
                name: terms[name] for name in ("maker_order_id", "taker_order_id", "trade_log_index", "trade_time")
            }
        record = self._new(AdjustmentType.TRADE, explanation=command.explanation, **about)
        if contract is not None:
            contract = replace(contract, positions=dict(contract.positions), paid=dict(contract.paid))
        sides = {"taker": command.taker_side, "maker": Side.SELL if command.taker_side is Side.BUY else Side.BUY}
        movements: list[_Movement] = []
        for role in ("maker", "taker"):
            if terms[f"{role}_fee"] is not None:
                movements += self._undo(book, contract, command, role, (price, quantity), buys=sides[role] is Side.SELL)
        if contract is not None:
            contract.fees -= terms["maker_fee"].mantissa + terms["taker_fee"].mantissa
            for account in dict.fromkeys((terms["maker_account"], terms["taker_account"])):
                got = sum(one.amount for one in movements if one.account == account and one.order_id)
                contract.paid[account] = capped(contract.paid[account] - got)
                live = [order for order in exchange.live(account) if exchange.book_of(order) is book]
                refuse_unless(contract.position_fits(account, live), Reason.OUT_OF_RANGE)
        self._accept(record, movements, command.allow_debt, contract)
        exchange.correction = command
        for role in ("maker", "taker"):
            party = [terms[f"{role}_{name}"] for name in ("account", "order_id", "client_order_id")]
            fields = (record.adjustment_id, command.symbol, command.trade_id, *party, sides[role], *told)
            exchange.tell(FillCorrection, EventKind.FILL_CORRECTED, *fields, command.explanation, role == "maker")
        self._previous_trades[command.trade_id] = previous
        if exchange.feature_level >= 7:
            break_trade(exchange, book, (command.trade_id, price, quantity), latest, self._previous_trades)
        self._tell_movements(record, movements)

    def _units_of(self, book: NaiveBook, command: CorrectTrade) -> tuple[int, int]:
        """Validates the busted trade's terms. Returns its (price above the floor, quantity) as integers."""
        instrument, contract = book.instrument, self._money.contracts.get(book.instrument.symbol)
        lacking = {name for name, value in command._asdict().items() if value is None} - {
            "not_after",
            "allow_debt",
            "auction",
            "trade_time",
        }
        may_lack: list[set[str]] = [] if instrument.quote_asset is None else [set()]
        may_lack += [{"maker_fee", "taker_fee"}] if contract is None else []
        refuse_unless(lacking - OF_OTHER_TRADES in may_lack, Reason.UNKNOWN_TRADE)
        assert command.trade_price is not None
        assert command.trade_quantity is not None
        price = in_units(command.trade_price, instrument.price_decimals, Reason.UNKNOWN_TRADE) - instrument.floor
        quantity = in_units(command.trade_quantity, instrument.quantity_decimals, Reason.UNKNOWN_TRADE)
        for holds in (
            price % instrument.tick_size == quantity % instrument.lot_size == 0,
            price > 0 if contract is None else 0 <= price <= width_of(instrument),
            max(quantity, price * quantity) <= LARGEST,
            contract is None or {command.maker_account, command.taker_account} <= contract.positions.keys(),
        ):
            refuse_unless(holds, Reason.UNKNOWN_TRADE)
        return price, quantity

    def _undo(
        self,
        book: NaiveBook,
        contract: NaiveContract | None,
        command: CorrectTrade,
        role: str,
        terms: tuple[int, int],
        *,
        buys: bool,
    ) -> list[_Movement]:
        """Returns the movements that reverse one side of a trade, with its fee."""
        instrument, money, (price, quantity) = book.instrument, self._money, terms
        account, order_id, fee = (getattr(command, f"{role}_{name}") for name in ("account", "order_id", "fee"))
        base, quote, sign = instrument.base_asset or "", instrument.quote_asset or "", 1 if buys else -1
        fee_asset = base if instrument.fee_asset and not buys else quote
        refuse_unless(fee.decimals == money.assets[fee_asset], Reason.UNKNOWN_TRADE)
        if command.maker_account == command.taker_account:
            amounts = {}
        elif contract is None:
            amounts = {base: sign * money.in_base(book, quantity), quote: -sign * money.cost(book, price, quantity)}
        else:
            closed = min(quantity, max(0, -sign * contract.positions[account]))
            amounts = {quote: contract.width_times(closed) - contract.stake(price, quantity, buys=buys)}
            contract.positions[account] += sign * quantity
        symbol = instrument.symbol
        return [
            *(_Movement(Cause.TRADE_CORRECTION, account, *amount, symbol, order_id) for amount in amounts.items()),
            _Movement(Cause.FEE_CORRECTION, account, fee_asset, fee.mantissa, symbol, order_id),
            _Movement(Cause.FEE_CORRECTION, instrument.fee_account or "", fee_asset, -fee.mantissa, symbol),
        ]

    # Results.

    def correct_settlement(self, book: NaiveBook, command: CorrectSettlement) -> None:
        instrument = book.instrument
        refuse_unless(instrument.is_contract, Reason.INVALID_INSTRUMENT)
        self.refuse_refunded(command.symbol)
        price = from_floor(instrument, command.price)
        refuse_unless(0 <= price <= width_of(instrument), Reason.PRICE_OUTSIDE_RANGE)
        refuse_unless(instrument.question is None, Reason.INVALID_QUESTION)
        former = self._money.contracts[command.symbol].settled_at or 0
        new, old = (Number(instrument.floor + one, instrument.price_decimals) for one in (price, former))
        fields = {"explanation": command.explanation, "symbol": command.symbol, "price": new, "former_price": old}
        known = self._last(adjustment_type=AdjustmentType.SETTLEMENT, symbol=command.symbol)
        self._correct(
            self._new(AdjustmentType.SETTLEMENT, **fields), known, {command.symbol: price}, command.allow_debt
        )

    def correct_question(self, command: CorrectQuestion) -> None:
        command = self._by_names(command)
        answers = self._named_answers(command)
        takers = [symbol for symbol in answers if not command.void or symbol not in self.ruled_out]
        refuse_unless(len(takers) > 1, Reason.INVALID_QUESTION)
        prices = dict.fromkeys(answers, 0) | _shares(takers, command)
        if self._is_yes_no(command.question):
            prices = {command.question: prices[f"{command.question}-YES"]}
        names = tuple(one.removeprefix(f"{command.question}-") for one in answers if one in _winners(command))
        won = {"winner": names[0] if names else None, "winners": names if names[1:] else None}
        fields = {"explanation": command.explanation, "question": command.question, **won}
        self._correct(
            self._new(AdjustmentType.QUESTION, **fields),
            self._last(question=command.question),
            prices,
            command.allow_debt,
        )

    def _correct(
        self, record: AdjustmentRecord, known: AdjustmentRecord | None, prices: dict[str, int], allow_debt: bool | None
    ) -> None:
        contracts = {symbol: self._money.contracts[symbol] for symbol in prices}
        differing = [symbol for symbol, price in prices.items() if contracts[symbol].settled_at != price]
        if not differing:
            refuse_unless(known is not None, Reason.ALREADY_SETTLED)
            assert known is not None
            self._repeat(known)
            return
        changed = [symbol for symbol in differing if contracts[symbol].settled_at is not None]
        refuse_unless(bool(changed), Reason.NOT_SETTLED)
        if all(one.settled_at is not None for one in contracts.values()):
            ends = [one.settled_since + NS_PER_30_DAYS for one in contracts.values() if one.settled_since is not None]
            refuse_unless(any(self._exchange.time <= end for end in ends), Reason.TOO_LATE_TO_CORRECT)
        refuse_unless(not any(contracts[symbol].positions for symbol in changed), Reason.NOT_SETTLED)
        movements = []
        for symbol in changed:
            contract = contracts[symbol]
            for account, position in contract.last_positions.items():
                new, old = (
                    contract.stake(price or 0, abs(position), buys=position > 0)
                    for price in (prices[symbol], contract.settled_at)
                )
                asset = contract.instrument.quote_asset or ""
                movements.append(_Movement(Cause.SETTLEMENT_CORRECTION, account, asset, new - old, symbol))
        self._accept(
            record, movements, allow_debt, ending={one: prices[one] for one in differing if one not in changed}
        )
        for symbol in differing:
            self.settle_at(symbol, prices[symbol])
        self._tell_movements(record, movements)

    # Refunds.

    def refuse_refunded(self, symbol: str) -> None:
        refuse_unless(symbol not in self._refunded, Reason.ALREADY_SETTLED)

    def refund_question(self, command: RefundQuestion) -> None:
        name, answers = command.question, self.answers(command.question)
        if known := self._last(adjustment_type=AdjustmentType.REFUND, question=name):
            self._repeat(known)
            return
        refuse_unless(bool(answers), Reason.UNKNOWN_QUESTION)
        left = [symbol for symbol, contract in answers.items() if contract.settled_at is None]
        refuse_unless(bool(left), Reason.ALREADY_SETTLED)
        movements = []
        for symbol, contract in answers.items():
            if symbol not in left:
                refuse_unless(self.ruled_out[symbol] >= 8 or not contract.paid, Reason.TOO_LATE_TO_CORRECT)
                refuse_unless(not contract.positions, Reason.NOT_SETTLED)
            asset, collector = contract.instrument.quote_asset or "", contract.instrument.fee_account or ""
            for account, paid in contract.paid.items():
                back = paid - contract.payouts.get(account, 0)
                movements.append(_Movement(Cause.REFUND, account, asset, back, symbol))
            movements.append(_Movement(Cause.FEE_CORRECTION, collector, asset, -contract.fees, symbol))
        prices = {name: 50} if self._is_yes_no(name) else _shares(left, SettleQuestion(name, void=True))
        texts = {"explanation": "The question was refunded.", "question": name, "reference": f"refund-{name}"}
        record = self._new(AdjustmentType.REFUND, **texts)
        self._accept(record, movements, command.allow_debt, ending=prices)
        self._refunded += answers
        for symbol, price in prices.items():
            self.settle_at(symbol, price)
            answers[symbol].positions.clear()
        self._tell_movements(record, movements)

    # Payments and dividends.

    def correct_payment(self, command: CorrectPayment) -> None:
        asset, amount, payer, payee, reference, explanation, allow_debt, _ = command
        units = self._money.units(asset, amount)
        terms = {"asset": asset, "amount": Number(units, self._money.assets[asset]), "reference": reference}
        terms |= {"from_account": payer, "to_account": payee}
        if known := self._last(adjustment_type=AdjustmentType.PAYMENT, reference=reference):
            refuse_unless(known is self._last(**terms), Reason.DUPLICATE_REFERENCE)
            self._repeat(known)
            return
        movements = [_Movement(Cause.PAYMENT, payer, asset, -units), _Movement(Cause.PAYMENT, payee, asset, units)]
        record = self._new(AdjustmentType.PAYMENT, explanation=explanation, **terms)
        self._accept(record, movements, allow_debt)
        self._tell_movements(record, movements)

    def pay_dividend(self, command: PayDividend) -> None:
        asset, amount, paid_asset, payer, reference, _, allow_debt = command
        if known := self._last(adjustment_type=AdjustmentType.DIVIDEND, asset=asset, reference=reference):
            first = value_of(known.amount), known.paid_asset, known.from_account
            refuse_unless(first == (value_of(amount), paid_asset, payer), Reason.DUPLICATE_REFERENCE)
            self._repeat(known)
            return
        decimals = self._money.assets
        refuse_unless(asset in decimals and paid_asset in decimals, Reason.UNKNOWN_ASSET)
        rate = Fraction(amount.mantissa, 10**amount.decimals) * 10 ** decimals[paid_asset] / 10 ** decimals[asset]
        movements = [
            _Movement(Cause.DIVIDEND, account, paid_asset, floor(balance * rate))
            for (account, of_asset), balance in sorted(self._money.balances.items())
            if of_asset == asset and account != payer
        ]
        movements.append(_Movement(Cause.DIVIDEND, payer, paid_asset, -sum(one.amount for one in movements)))
        terms = {"asset": asset, "paid_asset": paid_asset, "from_account": payer, "reference": reference}
        record = self._new(AdjustmentType.DIVIDEND, amount=amount.in_lowest_terms(), **terms)
        self._accept(record, movements, allow_debt)
        self._tell_movements(record, movements)


def _winners(command: SettleQuestion | CorrectQuestion) -> list[str]:
    return [f"{command.question}-{name}" for name in command.winners or [command.winner] if name]


def _shares(symbols: list[str], command: SettleQuestion | CorrectQuestion) -> dict[str, int]:
    """Returns each answer's price in ticks. The winners split 100 ticks; in a void question, all answers do."""
    takers = [symbol for symbol in symbols if command.void or symbol in _winners(command)]
    dealt = [takers[tick % len(takers)] for tick in range(100)]
    return {symbol: dealt.count(symbol) for symbol in symbols}
