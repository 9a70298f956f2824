"""The end of a contract: `settle` fixes its price, and the entries from then on pay its holders."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raftbook.engine.instrument.amounts import Refusal, capped, decimal_text
from raftbook.engine.trading.validation import refusal_of_price
from raftbook.engine.trading_status import change_status
from raftbook.vocabulary.codes import AUCTION, ENDED, INSTRUMENT_SETTLED, TRADING
from raftbook.vocabulary.records import PositionRecord
from raftbook.vocabulary.types import PAYOUTS_PER_ENTRY, Number, Reason

if TYPE_CHECKING:
    from raftbook.engine.state.order_book import OrderBook
    from raftbook.engine.state.state import State
    from raftbook.vocabulary.commands import Settle


def settle(state: State, command: Settle) -> None:
    book = state.books.get(command.symbol)
    if book is None:
        state.refuse(Reason.UNKNOWN_SYMBOL)
        return
    contract = book.listing.contract
    price = settlement_price(book, command.price)
    if contract is not None and book.phase in (TRADING, AUCTION):
        price = Refusal(Reason.INSTRUMENT_OPEN, "halt or end the contract before you enter its result")
    if isinstance(price, Refusal):
        state.refuse(price.reason, price.detail, book)
        return
    assert contract is not None
    if contract.settlement_price is not None:
        state.journal.repeated_book_event(INSTRUMENT_SETTLED, book, price)
        return
    if book.phase != ENDED:
        change_status(state, book, ENDED, None, uncrosses=False)
    contract.settlement_price = price
    state.journal.book_event(INSTRUMENT_SETTLED, book, price, False)
    if contract.holders:
        state.timetable.add_unpaid(book)


def settlement_price(book: OrderBook, entered: Number) -> int | Refusal:
    """The price from the floor, if the instrument can be settled at it once it has stopped trading, or was."""
    listing = book.listing
    contract = listing.contract
    if contract is None:
        detail = "only a contract is settled; to delist this instrument, set its status to ended"
        return Refusal(Reason.INVALID_INSTRUMENT, detail)
    units = entered.to_units(listing.price_decimals)
    price = None if units is None else units - contract.floor
    if contract.settlement_price is not None and price != contract.settlement_price:
        settled = decimal_text(contract.settlement_price + contract.floor, listing.price_decimals)
        return Refusal(Reason.ALREADY_SETTLED, f"it was settled at {settled}; transfers can correct a mistake")
    if price is None or price % book.instrument.tick_size != 0 or not 0 <= price <= contract.width:
        return refusal_of_price("price", entered, listing, "be from {} to {}")
    return price


def pay_holders(state: State) -> None:
    """As many as one entry may pay. At feature level 5, a contract waits until its last order has ended."""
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
            state.journal.position_settled(listing, price + contract.floor, position, amount, profit)
        if not contract.holders:
            unpaid.popleft()


def positions_in(book: OrderBook, account: str | None) -> list[PositionRecord]:
    """Those of the accounts that have traded, or of one. O(positions returned)."""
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
    """The price that gives them their value: that of the settlement, or else the last trade."""
    contract = book.listing.contract
    price: int = book.last_trade
    return price if contract is None or contract.settlement_price is None else contract.settlement_price


def position_record(book: OrderBook, account: str, quantity: int, paid: int, price: int) -> PositionRecord:
    settlement, contract = book.listing.settlement, book.listing.contract
    assert settlement is not None
    assert contract is not None
    value = contract.value(quantity, price)
    cost, worth, profit = [Number(amount, settlement.quote_decimals) for amount in [paid, value, capped(value - paid)]]
    return PositionRecord(account, book.symbol, Number(quantity, book.listing.quantity_decimals), cost, worth, profit)
