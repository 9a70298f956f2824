# Compiled with mypyc.
"""Settles contracts: `settle` fixes the price, and this entry and the following ones pay the holders."""

from typing import TYPE_CHECKING, Final

from raftbook.engine.instrument.amounts import Refusal, capped, decimal_text
from raftbook.engine.markets.archive import retire_if_over, save_if_archived
from raftbook.engine.markets.trading_status import change_status
from raftbook.engine.trading.validation import refusal_of_price
from raftbook.vocabulary.codes import AUCTION, ENDED, INSTRUMENT_SETTLED, NONE, TRADING
from raftbook.vocabulary.records import PositionRecord
from raftbook.vocabulary.types import (
    ADJUSTMENTS_LEVEL,
    CORRECTABLE_NS,
    MAX_INTEGER,
    PAYOUTS_PER_ENTRY,
    REFUNDS_LEVEL,
    Number,
    Reason,
)

if TYPE_CHECKING:
    from raftbook.engine.book.order_book import OrderBook
    from raftbook.engine.state.state import State
    from raftbook.vocabulary.commands import Settle

REFUNDED: Final = Refusal(Reason.ALREADY_SETTLED, "the question was refunded, and a refund is final")


def settle(state: State, command: Settle) -> None:
    book = state.catalog.find(command.symbol)
    if book is None:
        state.refuse(Reason.UNKNOWN_SYMBOL)
        return
    price = settlement_price(state, book, command.price)
    if book.listing.contract is not None and book.phase in (TRADING, AUCTION):
        price = Refusal(Reason.INSTRUMENT_OPEN, "halt or end the contract before you enter its result")
    if isinstance(price, Refusal):
        state.refuse(price.reason, price.detail, book)
    elif book.settlement_price is not None:
        state.writer.repeated_book_event(INSTRUMENT_SETTLED, book, price)
    else:
        settle_at(state, book, price)
        if book.instrument.question is not None:
            _rule_out(state, book)
        elif state.feature_level >= ADJUSTMENTS_LEVEL:
            keep_correctable(state, book)


def _rule_out(state: State, book: OrderBook) -> None:
    contract = book.listing.contract
    assert contract is not None
    contract.is_ruled_out = True
    if state.feature_level >= REFUNDS_LEVEL:
        for holder in contract.holders:
            state.writer.note_long_work()
            contract.profits[holder.account] = capped(contract.value(holder.quantity, 0) - holder.paid)


def profits_of_ruled_out(book: OrderBook) -> dict[str, int] | None:
    """Returns each account's final profit in an answer that was settled before the rest of its question.

    Returns None if the book is no such answer, or if its profits were not stored.
    """
    contract = book.listing.contract
    if contract is None or not contract.is_ruled_out or (book.has_traded and not contract.profits):
        return None
    return contract.profits


def is_refunded(state: State, book: OrderBook) -> bool:
    return state.catalog.question_of(book.instrument) in state.adjustments.refunds


def settle_at(state: State, book: OrderBook, price: int) -> None:
    """Ends the contract and schedules its payouts. If it is already settled, only the price changes."""
    contract = book.listing.contract
    assert contract is not None
    if book.phase != ENDED:
        change_status(state, book, ENDED, None, uncrosses=False)
    if is_refunded(state, book):
        contract.drop_positions()
    if contract.settlement_price is None and contract.holders:
        state.timetable.add_unpaid(book)
    if contract.settlement_price is None and state.feature_level >= ADJUSTMENTS_LEVEL:
        contract.settled_positions = [(one.account, one.quantity) for one in contract.holders if one.quantity != 0]
        # No deadline yet. For an answer, the 30 days for corrections begin only when its whole question is settled.
        contract.correctable_until = MAX_INTEGER
    contract.settlement_price = price
    state.writer.book_event(INSTRUMENT_SETTLED, book, price, False)


def keep_correctable(state: State, book: OrderBook) -> None:
    """Starts the period in which the settlement can be corrected.

    It also drops the profits that were saved for a refund, since a refund is no longer possible.
    """
    assert book.listing.contract is not None
    book.listing.contract.profits = {}
    time: int = state.writer.time
    state.adjustments.keep_correctable(book.listing.contract, min(time + CORRECTABLE_NS, MAX_INTEGER), time)
    save_if_archived(state, book)


def answers_of(state: State, question: str) -> list[OrderBook]:
    """The answers of a question, as they were added. Empty if there is no such question. O(answers)."""
    return [state.catalog.book(symbol) for symbol in state.catalog.questions.get(question, [])]


def settlement_price(state: State, book: OrderBook, entered: Number) -> int | Refusal:
    """Returns the settlement price, counted from the floor, or a refusal. It does not check the trading status.

    A settled contract accepts only the price that it already has.
    """
    if is_refunded(state, book):
        return REFUNDED
    price, settled, instrument = price_of_result(book, entered), book.settlement_price, book.instrument
    if settled is not None and price != settled:
        remedy = "transfers can correct a mistake"
        if state.feature_level >= ADJUSTMENTS_LEVEL:
            remedy = "correct the settlement to enter another result"
        text = decimal_text(settled + instrument.floor, instrument.price_decimals)
        return Refusal(Reason.ALREADY_SETTLED, f"it was settled at {text}; {remedy}")
    if settled is None and instrument.question is not None and not isinstance(price, Refusal):
        left = [answer for answer in answers_of(state, instrument.question) if answer.settlement_price is None]
        if price != 0 or len(left) == 1:
            detail = (
                f"one answer can be settled only at 0, while another is left; settle the question {instrument.question}"
            )
            return Refusal(Reason.INVALID_QUESTION, detail)
    return price


def price_of_result(book: OrderBook, entered: Number) -> int | Refusal:
    """Returns `entered` counted from the floor, or a refusal if it is not a valid settlement price."""
    listing = book.listing
    contract = listing.contract
    if contract is None:
        detail = "only a contract is settled; to delist this instrument, set its status to ended"
        return Refusal(Reason.INVALID_INSTRUMENT, detail)
    units = entered.to_units(listing.price_decimals)
    if units is None or units % book.instrument.tick_size != 0 or not contract.allows(units - contract.floor, True):
        return refusal_of_price("price", entered, listing, "be from {} to {}")
    return units - contract.floor


def pay_holders(state: State) -> None:
    """Pays up to PAYOUTS_PER_ENTRY holders. At feature level 5, a contract waits until its last order has ended."""
    unpaid = state.timetable.unpaid
    left = PAYOUTS_PER_ENTRY
    while unpaid and left > 0 and unpaid[0].is_empty:
        listing = unpaid[0].listing
        contract = listing.contract
        assert contract is not None
        price = contract.settlement_price
        assert price is not None, "only a settled contract is paid"
        while contract.holders and left > 0:
            left -= 1
            position, amount = contract.pay_next(price)
            profit = capped(amount - position.paid)
            state.writer.position_settled(listing, price + contract.floor, position, amount, profit)
        if not contract.holders:
            retire_if_over(state, unpaid.popleft())


def positions_in(book: OrderBook, account: str | None) -> list[PositionRecord]:
    """Returns the positions of all accounts that have traded the contract, or only of `account`. O(positions)."""
    contract = book.listing.contract
    if contract is None:
        return []
    found: list[PositionRecord] = []
    for name in contract.positions if account is None else [account]:
        position = contract.positions.get(name)
        if position is not None and position.has_traded:
            found.append(position_record(book, name, position.quantity, position.paid, price_of_positions(book)))
    return found


def price_of_positions(book: OrderBook) -> int:
    """Returns the price at which positions are valued: the settlement price, else the last price. It may be NONE."""
    contract = book.listing.contract
    price: int = book.last_trade
    return price if contract is None or contract.settlement_price is None else contract.settlement_price


def position_record(book: OrderBook, account: str, quantity: int, paid: int, price: int) -> PositionRecord:
    settlement, contract = book.listing.settlement, book.listing.contract
    assert settlement is not None
    assert contract is not None
    value = contract.value(quantity, price)
    if price == NONE and quantity != 0:  # The position's trades still stand, but their prices are no longer known.
        value = max(0, paid)
    cost, worth, profit = [Number(amount, settlement.quote_decimals) for amount in [paid, value, capped(value - paid)]]
    return PositionRecord(account, book.symbol, Number(quantity, book.listing.quantity_decimals), cost, worth, profit)
