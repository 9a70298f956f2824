# Compiled with mypyc.
"""Adjustments: corrections of trades and settlements, payments, dividends, refunds (SEMANTICS.md, rules 65-68, 71).

History is never rewritten. Each command produces a plan: a record, and movements of money. A plan is applied completely
or not at all. Making a plan changes nothing, so a dry run shows exactly what the command would do.
"""

from typing import Final, NamedTuple, final

from raftbook.engine.book.closed_orders import KEPT_IN_ALL
from raftbook.engine.book.order_book import OrderBook
from raftbook.engine.corrections.broken_trades import break_trade, other_trades_fit
from raftbook.engine.instrument.amounts import Refusal, capped, decimal_text
from raftbook.engine.instrument.contract import Contract
from raftbook.engine.instrument.listing import Settlement
from raftbook.engine.ledger.funds import units_of
from raftbook.engine.markets.contracts import REFUNDED, answers_of, is_refunded, price_of_result, profits_of_ruled_out
from raftbook.engine.markets.questions import answer_of, enter_prices, prices_of, winners_of
from raftbook.engine.state.state import State
from raftbook.vocabulary.codes import ADJUSTMENT_MADE, BUY, MONEY_MOVED, SELL
from raftbook.vocabulary.commands import (
    CorrectPayment,
    CorrectQuestion,
    CorrectSettlement,
    CorrectTrade,
    PayDividend,
    RefundQuestion,
)
from raftbook.vocabulary.events import Fill, FillCorrection, Trade
from raftbook.vocabulary.records import AdjustmentRecord, Instrument
from raftbook.vocabulary.types import (
    BROKEN_TRADES_LEVEL,
    DEBTS_LEVEL,
    MAX_INTEGER,
    PLAIN_TEXTS_LEVEL,
    POWERS_OF_TEN,
    AdjustmentType,
    Cause,
    EventKind,
    Number,
    Reason,
    Side,
)

Adjustment = CorrectTrade | CorrectSettlement | CorrectQuestion | PayDividend | CorrectPayment | RefundQuestion

_MOST_NAMED: Final = 100
"""The maximum number of accounts that an `insufficient_funds` refusal lists."""
_NO_SUCH_TRADE: Final = Refusal(Reason.UNKNOWN_TRADE, "there was no such trade, or the history no longer has it")
_BEYOND_64_BITS: Final = Refusal(Reason.OUT_OF_RANGE, "an amount or a position would not fit 64 bits")
_TOO_MANY: Final = Refusal(
    Reason.TOO_MANY_ADJUSTMENTS, "the exchange has as many corrections and dividends as it can keep; use transfers"
)


class Movement(NamedTuple):
    """A change of one balance. The account receives `units` of the asset, or pays if `units` is negative."""

    account: str
    asset: str
    units: int
    cause: Cause
    symbol: str | None
    order_id: int | None


class Shortfall(NamedTuple):
    """The amount that an account lacks to pay its part of a plan."""

    account: str
    asset: str
    amount: Number


@final
class Plan:
    """The effects that an adjustment would have. If `is_duplicate` is set, it has only the original record.

    `totals` has each account's net change, by account and asset. `prices` has new settlement prices, by symbol. `fills`
    has the two sides of a trade that is taken back. `positions` has the resulting positions of those accounts in
    `contract`.
    """

    __slots__ = ("contract", "fills", "is_duplicate", "movements", "positions", "prices", "record", "totals")

    def __init__(self, record: AdjustmentRecord, *, is_duplicate: bool = False) -> None:
        self.record = record
        self.is_duplicate = is_duplicate
        self.movements: list[Movement] = []
        self.totals: dict[tuple[str, str], int] = {}
        self.prices: dict[str, int] = {}
        self.fills: list[tuple[FillCorrection, Fill]] = []
        self.contract: Contract | None = None
        self.positions: dict[str, int] = {}

    @property
    def paid_prices(self) -> dict[str, int]:
        """The settlement prices at which holders are paid. Empty for a refund, which has no such payouts."""
        return {} if self.record.adjustment_type is AdjustmentType.REFUND else self.prices

    def move(
        self, account: str, asset: str, units: int, cause: Cause, symbol: str | None, order_id: int | None = None
    ) -> None:
        if units != 0 or cause is Cause.REFUND:  # A refund of 0 still tells the account that its position is gone.
            self.movements.append(Movement(account, asset, units, cause, symbol, order_id))
            self.totals[account, asset] = self.totals.get((account, asset), 0) + units


def adjust(state: State, command: Adjustment) -> None:
    """Executes an adjustment, or refuses it.

    O(1) for a trade, O(holders) for a settlement or a refund, and O(accounts log accounts) for a dividend.
    """
    plan = plan_of(state, command)
    refusal = refusal_of_plan(state, plan, bool(command.allow_debt)) if isinstance(plan, Plan) else plan
    if refusal is not None:
        state.refuse(refusal.reason, refusal.detail, state.catalog.find(getattr(command, "symbol", None) or ""))
        return
    assert isinstance(plan, Plan)
    writer, record = state.writer, plan.record
    writer.changed(ADJUSTMENT_MADE, record, plan.is_duplicate)
    if plan.is_duplicate:
        return
    state.adjustments.add(record)
    changes = _changes_of_free(state, plan)
    for event, fill in plan.fills:
        assert isinstance(command, CorrectTrade)
        writer.fill_corrected(event, fill, command, state.registry.find_by_id(event.account, event.order_id))
    if isinstance(command, CorrectTrade):
        break_trade(state, command, plan.fills[0][1])
    enter_prices(state, plan.prices)
    for (name, asset), units in plan.totals.items():
        writer.note_long_work()
        balance = state.funds.balance(state.registry.account(name), asset)
        amount: int = balance.amount  # In compiled code, the field's type holds only 64 bits, so add as an int.
        balance.amount = amount + units
    if plan.contract is not None:
        _change_positions(plan, plan.contract)
    for (name, asset), change in changes.items():
        writer.note_long_work()
        if change < 0:
            state.funds.note_debt(name, asset, state.registry.account(name).balances[asset])
    for movement in plan.movements:
        writer.note_long_work()
        writer.changed(
            MONEY_MOVED,
            record.adjustment_id,
            movement.cause,
            movement.account,
            movement.asset,
            Number(movement.units, state.funds.assets[movement.asset].decimals),
            record.explanation,
            movement.symbol,
            record.trade_id,
            movement.order_id,
            record.asset,
            record.reference,
        )


def _change_positions(plan: Plan, contract: Contract) -> None:
    for name, quantity in plan.positions.items():
        got = sum([one.units for one in plan.movements if one.account == name and one.order_id is not None])
        position = contract.positions[name]
        contract.set_position(position, quantity, capped(position.paid - got))
    contract.collateral = contract.owed()


def refusal_of_plan(state: State, plan: Plan, allows_debt: bool) -> Refusal | None:
    """Returns the reason why the plan cannot be applied now, or None if it can."""
    if plan.is_duplicate:
        return None
    if len(state.adjustments.records) >= KEPT_IN_ALL * state.registry.closed.kept:
        return _TOO_MANY
    if any(abs(movement.units) > MAX_INTEGER for movement in plan.movements):
        return _BEYOND_64_BITS
    lacking = [] if allows_debt else shortfalls_of(state, plan)
    if not lacking:
        return None if _debts_fit(state, plan) else _BEYOND_64_BITS
    named = [f"{one.account} lacks {decimal_text(*one.amount)} {one.asset}" for one in lacking[:_MOST_NAMED]]
    more = f", and {len(lacking) - _MOST_NAMED} more that a dry run lists" if len(lacking) > _MOST_NAMED else ""
    advice = "nothing was moved. Cancel orders of such an account, or give it money or credit, and try again"
    if state.feature_level >= DEBTS_LEVEL:
        advice = "nothing was moved. Cancel orders of such an account, give it money, or set allow_debt"
    if state.feature_level >= PLAIN_TEXTS_LEVEL and any(one.account in state.open_holds.by_account for one in lacking):
        advice = "nothing was moved. Release the open holds of such an account, cancel its orders, or give it money"
    return Refusal(Reason.INSUFFICIENT_FUNDS, f"{', '.join(named)}{more}; {advice}")


def shortfalls_of(state: State, plan: Plan) -> list[Shortfall]:
    """Returns the debts that the plan would create or increase, after all payouts. Sorted by account and asset."""
    payouts = first_payouts(state, plan.paid_prices) if state.feature_level >= DEBTS_LEVEL else {}
    found: list[Shortfall] = []
    for (name, asset), at_once in _changes_of_free(state, plan).items():
        state.writer.note_long_work()
        free, change = _free(state, name, asset), at_once + payouts.get((name, asset), 0)
        if change < 0 and free + change < 0:
            found.append(Shortfall(name, asset, Number(-free - change, state.funds.assets[asset].decimals)))
    return sorted(found)


def _debts_fit(state: State, plan: Plan) -> bool:
    """Whether all balances would still fit 64 bits, given the new debts that the plan creates.

    An account that pays more than it has free goes into debt. The check assumes that the receivers withdraw that money.
    See the top of funds.py.
    """
    raised: dict[str, int] = {}
    for (name, asset), change in _changes_of_free(state, plan).items():
        state.writer.note_long_work()
        more = -change - max(0, _free(state, name, asset))
        if more > 0:
            raised[asset] = raised.get(asset, 0) + more
    funds = state.funds
    return all(funds.has_room_for(asset, more - min(0, funds.net_deposits[asset])) for asset, more in raised.items())


def _free(state: State, name: str, asset: str) -> int:
    account = state.registry.accounts.get(name)
    balance = None if account is None else account.balances.get(asset)
    if balance is None:
        return 0
    return balance.free


def _unsettled(state: State, prices: dict[str, int]) -> list[tuple[Contract, str, int]]:
    """Returns (contract, quote asset, price) for each contract in `prices` that is not settled yet."""
    found: list[tuple[Contract, str, int]] = []
    for symbol, price in prices.items():
        book = state.books[symbol]
        if book.listing.contract is not None and book.settlement_price is None:
            found.append((book.listing.contract, book.instrument.quote_asset or "", price))
    return found


def first_payouts(state: State, prices: dict[str, int]) -> dict[tuple[str, str], int]:
    """Returns the payouts of the contracts that are not settled yet, by account and asset.

    They are paid after the command.
    """
    payouts: dict[tuple[str, str], int] = {}
    for contract, asset, price in _unsettled(state, prices):
        for holder in contract.holders:
            state.writer.note_long_work()
            key = holder.account, asset
            payouts[key] = payouts.get(key, 0) + contract.value(holder.quantity, price)
    return payouts


def _changes_of_free(state: State, plan: Plan) -> dict[tuple[str, str], int]:
    """Returns how the plan changes the free balances, by account and asset.

    This includes holds: orders hold a different amount when the position changes, and nothing once their contract ends.
    """
    changes = dict(plan.totals)
    if plan.contract is not None:
        asset = state.instruments[plan.record.symbol or ""].quote_asset or ""
        for name, quantity in plan.positions.items():
            position = plan.contract.positions[name]
            more_held = plan.contract.needed(quantity, position.exposure) - position.held
            changes[name, asset] = changes.get((name, asset), 0) - more_held
    if state.feature_level >= DEBTS_LEVEL:
        for contract, asset, _ in _unsettled(state, plan.prices):
            for name, position in contract.positions.items():
                state.writer.note_long_work()
                changes[name, asset] = changes.get((name, asset), 0) + position.held
    return changes


def plan_of(state: State, command: Adjustment) -> Plan | Refusal:
    """Returns the plan for the command, or a refusal. `refusal_of_plan` checks whether the plan can be applied."""
    if isinstance(command, CorrectTrade):
        return _plan_of_trade(state, command)
    if isinstance(command, CorrectSettlement):
        return _plan_of_settlement(state, command)
    if isinstance(command, CorrectQuestion):
        return _plan_of_question(state, command)
    if isinstance(command, CorrectPayment):
        return _plan_of_payment(state, command)
    if isinstance(command, RefundQuestion):
        return _plan_of_refund(state, command.question)
    return _plan_of_dividend(state, command)


def _too_late(state: State, reason: Reason, detail: str) -> Refusal:
    """Returns a refusal for a correction that comes too late.

    If the feature level has `correct_payment`, the detail recommends that command instead of transfers, because a
    transfer would not count as profit and loss.
    """
    if state.feature_level >= DEBTS_LEVEL:
        detail = detail.replace("use transfers", "use correct_payment")
    return Refusal(reason, detail)


def _record(state: State, adjustment_type: AdjustmentType, explanation: str | None) -> AdjustmentRecord:
    record = AdjustmentRecord(len(state.adjustments.records) + 1, adjustment_type, state.writer.time, explanation)
    if state.feature_level < BROKEN_TRADES_LEVEL:
        return record
    return record._replace(made_index=state.writer.log_index, made_event=state.writer.event_count + 1)


# --- Trades ----------------------------------------------------------------------------------------------------------


def with_trade(command: CorrectTrade, trade: Trade, instrument: Instrument) -> CorrectTrade:
    """Returns the command, completed with the details of the trade that it takes back."""
    assert command.trade_id == trade.trade_id, "the command names another trade"
    return command._replace(
        symbol=trade.symbol,
        trade_log_index=trade.log_index,
        trade_price=Number(trade.price + instrument.floor, instrument.price_decimals),
        trade_quantity=Number(trade.quantity, instrument.quantity_decimals),
        taker_side=trade.taker_side,
        auction=trade.auction or None,
        maker_account=trade.maker_account,
        maker_order_id=trade.maker_order_id,
        maker_client_order_id=trade.maker_client_order_id,
        maker_fee=trade.maker_fee,
        taker_account=trade.taker_account,
        taker_order_id=trade.taker_order_id,
        taker_client_order_id=trade.taker_client_order_id,
        taker_fee=trade.taker_fee,
    )


def _plan_of_trade(state: State, command: CorrectTrade) -> Plan | Refusal:
    known = state.adjustments.of_trade(command.trade_id)
    if known is not None:
        return Plan(known, is_duplicate=True)
    book = state.catalog.find(command.symbol or "")
    last_trade_id: int = state.writer.last_trade_id
    if book is None or not book.has_traded or command.trade_id > last_trade_id or command.trade_log_index is None:
        return _NO_SUCH_TRADE
    if is_refunded(state, book):
        return REFUNDED
    if book.settlement_price is not None:
        return _too_late(state, Reason.ALREADY_SETTLED, f"{book.symbol} is settled, so its trades stand; use transfers")
    terms = _units_of_trade(book, command)
    if terms is None or not other_trades_fit(state, book, command):
        return _NO_SUCH_TRADE
    price, quantity = terms
    instrument, contract = book.instrument, book.listing.contract
    record = _record(state, AdjustmentType.TRADE, command.explanation)._replace(
        symbol=book.symbol,
        trade_id=command.trade_id,
        price=Number(price + instrument.floor, instrument.price_decimals),
        quantity=Number(quantity, instrument.quantity_decimals),
    )
    if state.feature_level >= BROKEN_TRADES_LEVEL:
        record = record._replace(
            maker_order_id=command.maker_order_id,
            taker_order_id=command.taker_order_id,
            trade_log_index=command.trade_log_index,
            trade_time=command.trade_time,
        )
    plan = Plan(record)
    plan.contract = contract
    for is_maker in (True, False):
        if not _add_side(
            state, plan, book, command, Fill(command.trade_id, price, quantity, is_maker, False, None, None)
        ):
            return _NO_SUCH_TRADE
    for name, position in plan.positions.items():
        assert contract is not None
        exposure = contract.positions[name].exposure
        if max(exposure.buy_leaves + position, exposure.sell_leaves - position) > MAX_INTEGER:
            return _BEYOND_64_BITS
    return plan


def _units_of_trade(book: OrderBook, command: CorrectTrade) -> tuple[int, int] | None:
    """Returns the trade's price (counted from the floor) and quantity, or None if invalid for the instrument."""
    instrument, contract = book.instrument, book.listing.contract
    if command.trade_price is None or command.trade_quantity is None:
        return None
    price = command.trade_price.to_units(instrument.price_decimals)
    quantity = command.trade_quantity.to_units(instrument.quantity_decimals)
    if price is None or quantity is None or price % instrument.tick_size or quantity % instrument.lot_size:
        return None
    price -= instrument.floor
    is_in_range = price > 0 if contract is None else contract.allows(price, True)
    return (price, quantity) if is_in_range and max(price, 1) * quantity <= MAX_INTEGER else None


def _add_side(state: State, plan: Plan, book: OrderBook, command: CorrectTrade, fill: Fill) -> bool:
    """Adds one side of the trade to the plan. Returns False if that side is not valid for the instrument."""
    record, settlement, contract = plan.record, book.listing.settlement, book.listing.contract
    role = "maker" if fill.is_maker else "taker"
    account, order_id, name, fee = [
        getattr(command, f"{role}_{field}") for field in ("account", "order_id", "client_order_id", "fee")
    ]
    if account is None or order_id is None or name is None or command.taker_side is None:
        return False
    side = Side(BUY + SELL - command.taker_side) if fill.is_maker else command.taker_side
    if fee is not None:
        if settlement is None:
            return False
        asset = settlement.base_asset if settlement.pays_in_base(int(side)) else settlement.quote_asset
        decimals = state.funds.assets[asset].decimals
        position = None if contract is None else contract.positions.get(account)
        if fee.decimals != decimals or (contract is not None and (position is None or not position.has_traded)):
            return False
        sold = fill.quantity if side is Side.SELL else -fill.quantity
        if command.maker_account == command.taker_account:
            sold = 0
        _give_back(plan, settlement, account, order_id, sold, fill.price)
        plan.move(account, asset, fee.mantissa, Cause.FEE_CORRECTION, book.symbol, order_id)
        plan.move(book.instrument.fee_account or "", asset, -fee.mantissa, Cause.FEE_CORRECTION, book.symbol)
        fill = fill._replace(fee=fee, fee_asset=None if settlement.base_fee_balance is None else asset)
    if (command.maker_fee is None) != (command.taker_fee is None) or (contract is not None and fee is None):
        return False
    assert record.price is not None
    assert record.quantity is not None
    event = FillCorrection(
        EventKind.FILL_CORRECTED,
        state.writer.log_index,
        state.writer.time,
        record.adjustment_id,
        book.symbol,
        command.trade_id,
        account,
        order_id,
        name,
        side,
        record.price,
        record.quantity,
        command.explanation,
        fill.is_maker,
    )
    plan.fills.append((event, fill._replace(auction=command.auction is not None)))
    return True


def _give_back(plan: Plan, settlement: Settlement, account: str, order_id: int, sold: int, price: int) -> None:
    """Adds the movements that reverse one account's side of a trade to the plan.

    The account buys back the quantity `sold` at the trade's price. `sold` is negative if the account was the buyer.
    """
    contract, symbol, cause = settlement.contract, plan.record.symbol, Cause.TRADE_CORRECTION
    if contract is None:
        factor: int = settlement.quote_factor
        divisor: int = settlement.quote_divisor
        plan.move(account, settlement.base_asset, settlement.base_units(sold), cause, symbol, order_id)
        plan.move(account, settlement.quote_asset, -sold * price * factor // divisor, cause, symbol, order_id)
    else:
        before = contract.positions[account].quantity
        plan.positions[account] = before + sold
        plan.move(account, settlement.quote_asset, -contract.paid_in(before, sold, price), cause, symbol, order_id)


# --- Settlements -----------------------------------------------------------------------------------------------------


def _plan_of_settlement(state: State, command: CorrectSettlement) -> Plan | Refusal:
    book = state.catalog.find(command.symbol)
    if book is None:
        return Refusal(Reason.UNKNOWN_SYMBOL, None)
    if is_refunded(state, book):
        return REFUNDED
    price, instrument = price_of_result(book, command.price), book.instrument
    if isinstance(price, Refusal):
        return price
    if instrument.question is not None:
        detail = f"{book.symbol} is an answer of {instrument.question}; correct the winner of that question"
        return Refusal(Reason.INVALID_QUESTION, detail)
    record = _record(state, AdjustmentType.SETTLEMENT, command.explanation)._replace(
        symbol=book.symbol,
        price=Number(price + instrument.floor, instrument.price_decimals),
        former_price=Number((book.settlement_price or 0) + instrument.floor, instrument.price_decimals),
    )
    return _plan_of_prices(state, record, {book.symbol: price})


def _plan_of_question(state: State, command: CorrectQuestion) -> Plan | Refusal:
    winners = winners_of(state, command)
    if isinstance(winners, Refusal):
        return winners
    prices = prices_of(answers_of(state, command.question), winners)
    if isinstance(prices, Refusal):
        return prices
    record = _record(state, AdjustmentType.QUESTION, command.explanation)
    names = tuple([answer_of(command.question, symbol) for symbol in winners])
    record = record._replace(
        question=command.question, winner=names[0] if names else None, winners=names if len(names) > 1 else None
    )
    return _plan_of_prices(state, record, prices)


def _plan_of_prices(state: State, record: AdjustmentRecord, prices: dict[str, int]) -> Plan | Refusal:
    plan = Plan(record)
    plan.prices = {symbol: price for symbol, price in prices.items() if state.books[symbol].settlement_price != price}
    if not plan.prices:
        known = state.adjustments.latest_like(record)
        if known is None:
            return Refusal(Reason.ALREADY_SETTLED, "this is the result that was entered; there is nothing to correct")
        return Plan(known, is_duplicate=True)
    changed = [symbol for symbol in plan.prices if state.books[symbol].settlement_price is not None]
    if not changed:
        return Refusal(Reason.NOT_SETTLED, "there is no result to correct; settle it first")
    for symbol in changed:
        settlement = state.books[symbol].listing.settlement
        assert settlement is not None
        contract, price = settlement.contract, prices[symbol]
        assert contract is not None
        if not contract.is_correctable(state.writer.time):
            detail = (
                "a result can be corrected for 30 days, if it was entered at feature level 6 or later; use transfers"
            )
            return _too_late(state, Reason.TOO_LATE_TO_CORRECT, detail)
        if contract.holders:
            return _still_paying(symbol)
        for account, quantity in contract.settled_positions:
            state.writer.note_long_work()
            units = contract.value(quantity, price) - contract.value(quantity, contract.settlement_price or 0)
            plan.move(account, settlement.quote_asset, units, Cause.SETTLEMENT_CORRECTION, symbol)
    return plan


def _still_paying(symbol: str) -> Refusal:
    return Refusal(Reason.NOT_SETTLED, f"the holders of {symbol} are still being paid; try again in a moment")


def _plan_of_refund(state: State, question: str) -> Plan | Refusal:
    if question in state.adjustments.refunds:
        return Plan(state.adjustments.refunds[question], is_duplicate=True)
    answers = answers_of(state, question)
    if not answers:
        return Refusal(Reason.UNKNOWN_QUESTION, None)
    left = [book for book in answers if book.settlement_price is None]
    if not left:
        return Refusal(Reason.ALREADY_SETTLED, "a question that has a result cannot be refunded; correct the result")
    record = _record(state, AdjustmentType.REFUND, "The question was refunded.")
    plan = Plan(record._replace(question=question, reference=f"refund-{question}"))
    prices = prices_of(left, [book.symbol for book in left if book.instrument.question is not None])
    assert isinstance(prices, dict)
    plan.prices = prices
    for book in answers:
        contract, symbol, asset = book.listing.contract, book.symbol, book.instrument.quote_asset or ""
        assert contract is not None
        refunds = {holder.account: holder.paid for holder in contract.holders}
        if contract.is_ruled_out:
            profits = profits_of_ruled_out(book)
            if profits is None:
                detail = f"{symbol} was ruled out before feature level 8, so its stakes are unknown; enter a result"
                return Refusal(Reason.TOO_LATE_TO_CORRECT, detail)
            if contract.holders:
                return _still_paying(symbol)
            refunds = {account: -profit for account, profit in profits.items()}
        for account, units in refunds.items():
            state.writer.note_long_work()
            plan.move(account, asset, units, Cause.REFUND, symbol)
        fees = sum(refunds.values()) - contract.collateral  # All that was paid is either collateral or a fee.
        plan.move(book.instrument.fee_account or "", asset, -fees, Cause.FEE_CORRECTION, symbol)
    return plan


# --- Payments and dividends ------------------------------------------------------------------------------------------


def _plan_of_payment(state: State, command: CorrectPayment) -> Plan | Refusal:
    asset, payer, payee = command.asset, command.from_account, command.to_account
    units = units_of(state, asset, command.amount)
    if isinstance(units, Refusal):
        return units
    record = _record(state, AdjustmentType.PAYMENT, command.explanation)._replace(
        asset=asset,
        amount=Number(units, state.funds.assets[asset].decimals),
        from_account=payer,
        to_account=payee,
        reference=command.reference,
    )
    known = state.adjustments.latest_like(record)
    if known is not None:
        if (known.asset, known.amount, known.from_account, known.to_account) == (asset, record.amount, payer, payee):
            return Plan(known, is_duplicate=True)
        detail = "another payment has this reference; use a reference of its own for each"
        return Refusal(Reason.DUPLICATE_REFERENCE, detail)
    plan = Plan(record)
    plan.move(payer, asset, -units, Cause.PAYMENT, None)
    plan.move(payee, asset, units, Cause.PAYMENT, None)
    return plan


def _plan_of_dividend(state: State, command: PayDividend) -> Plan | Refusal:
    amount = command.amount.in_lowest_terms()
    record = _record(state, AdjustmentType.DIVIDEND, None)._replace(
        asset=command.asset,
        amount=amount,
        paid_asset=command.paid_asset,
        from_account=command.from_account,
        reference=command.reference,
    )
    known = state.adjustments.latest_like(record)
    if known is not None:
        if (known.amount, known.paid_asset, known.from_account) == (amount, command.paid_asset, command.from_account):
            return Plan(known, is_duplicate=True)
        detail = f"another dividend on {command.asset} has this reference; use a reference of its own for each"
        return Refusal(Reason.DUPLICATE_REFERENCE, detail)
    assets = state.funds.assets
    for asset in (command.asset, command.paid_asset):
        if asset not in assets:
            return Refusal(Reason.UNKNOWN_ASSET, f"there is no asset {asset}")
    factor = amount.mantissa * POWERS_OF_TEN[assets[command.paid_asset].decimals]
    divisor = POWERS_OF_TEN[assets[command.asset].decimals + amount.decimals]
    plan, total = Plan(record), 0
    for name in sorted(state.registry.accounts):
        state.writer.note_long_work()
        balance = state.registry.accounts[name].balances.get(command.asset)
        if balance is not None and name != command.from_account:
            owned: int = balance.amount
            units = owned * factor // divisor  # If `owned` is negative, the account pays, rounded up.
            total += units
            plan.move(name, command.paid_asset, units, Cause.DIVIDEND, None)
    plan.move(command.from_account, command.paid_asset, -total, Cause.DIVIDEND, None)
    return plan
