"""The end of a contract: `settle` fixes its price, and the entries from then on pay its holders."""

from __future__ import annotations

from typing import TYPE_CHECKING

from raftbook.engine.instrument.amounts import Refusal, capped, decimal_text
from raftbook.engine.trading.validation import refusal_of_price
from raftbook.engine.trading_status import change_status
from raftbook.vocabulary.codes import AUCTION, ENDED, INSTRUMENT_SETTLED, POSITION_SETTLED, TRADING
from raftbook.vocabulary.records import PositionRecord
from raftbook.vocabulary.types import PAYOUTS_PER_ENTRY, Number, Reason

if TYPE_CHECKING:
    from raftbook.engine.instrument.contract import Contract
    from raftbook.engine.state.order_book import OrderBook
    from raftbook.engine.state.state import State
    from raftbook.vocabulary.commands import Settle


def settle(state: State, command: Settle) -> None:
    """O(live orders of the contract)."""
    book = state.books.get(command.symbol)
    if book is None:
        state.refuse(Reason.UNKNOWN_SYMBOL)
        return
    contract = book.listing.contract
    if contract is None:
        detail = "only a contract is settled; to delist this instrument, set its status to ended"
        state.refuse(Reason.INVALID_INSTRUMENT, detail, book)
        return
    units = command.price.to_units(book.listing.price_decimals)
    price = None if units is None else units - contract.floor
    if price is not None and price == contract.settlement_price:
        state.journal.repeated_book_event(INSTRUMENT_SETTLED, book, price)
        return
    refusal = _refusal(book, contract, command.price, price)
    if refusal is not None:
        state.refuse(refusal.reason, refusal.detail, book)
        return
    if book.phase != ENDED:
        change_status(state, book, ENDED, None, uncrosses=False)
    contract.settlement_price = price
    state.journal.book_event(INSTRUMENT_SETTLED, book, price, False)
    if contract.holders:
        state.timetable.add_unpaid(book)


def _refusal(book: OrderBook, contract: Contract, entered: Number, price: int | None) -> Refusal | None:
    listing = book.listing
    if contract.settlement_price is not None:
        settled = decimal_text(contract.settlement_price + contract.floor, listing.price_decimals)
        return Refusal(Reason.ALREADY_SETTLED, f"it was settled at {settled}; transfers can correct a mistake")
    if book.phase in (TRADING, AUCTION):
        return Refusal(Reason.INSTRUMENT_OPEN, "halt or end the contract before you enter its result")
    if price is None or price % book.instrument.tick_size != 0 or not 0 <= price <= contract.width:
        return refusal_of_price("price", entered, listing, "be from {} to {}")
    return None


def pay_holders(state: State) -> None:
    """As many as one entry may pay."""
    unpaid = state.timetable.unpaid
    left = PAYOUTS_PER_ENTRY
    while unpaid and left > 0:
        listing = unpaid[0].listing
        settlement, contract = listing.settlement, listing.contract
        assert settlement is not None
        assert contract is not None
        price, decimals = contract.settlement_price, settlement.quote_decimals
        assert price is not None, "only a settled contract is paid"
        told_price = (price + contract.floor, listing.price_decimals)
        while contract.holders and left > 0:
            left -= 1
            position, amount = contract.pay_next(price)
            state.journal.changed(
                POSITION_SETTLED,
                listing.symbol,
                position.account,
                told_price,
                (position.quantity, listing.quantity_decimals),
                settlement.quote_asset,
                (amount, decimals),
                (capped(amount - position.paid), decimals),
            )
        if not contract.holders:
            unpaid.popleft()


def positions_in(book: OrderBook, account: str | None) -> list[PositionRecord]:
    """Those of the accounts that have traded, or of one. O(positions returned)."""
    settlement, contract = book.listing.settlement, book.listing.contract
    if settlement is None or contract is None:
        return []
    price: int = book.last_trade
    if contract.settlement_price is not None:
        price = contract.settlement_price
    found: list[PositionRecord] = []
    for name in contract.positions if account is None else [account]:
        position = contract.positions.get(name)
        if position is not None and position.has_traded:
            value = contract.value(position.quantity, price)
            amounts = [position.paid, value, capped(value - position.paid)]
            paid, worth, profit = [Number(amount, settlement.quote_decimals) for amount in amounts]
            quantity = Number(position.quantity, book.listing.quantity_decimals)
            found.append(PositionRecord(name, book.symbol, quantity, paid, worth, profit))
    return found
