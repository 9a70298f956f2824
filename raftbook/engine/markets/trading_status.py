# Compiled with mypyc.
"""The commands that change an instrument's fees, limits or status, end its auction, or clear its book."""

from typing import TYPE_CHECKING

from raftbook.engine.instrument.amounts import Refusal, decimal_text
from raftbook.engine.instrument.listing import Fees
from raftbook.engine.ledger.funds import unknown_asset
from raftbook.engine.trading.auction import uncross
from raftbook.engine.trading.limits import fees_of, instrument_of, with_limits
from raftbook.engine.trading.mass_endings import cancel_groups
from raftbook.engine.trading.triggers import run_due_orders
from raftbook.vocabulary.codes import (
    AUCTION,
    BOOK_CLEARED,
    ENDED,
    HALTED,
    LIMITS_CHANGED,
    NONE,
    TRADING,
)
from raftbook.vocabulary.records import AssetRecord, Halt
from raftbook.vocabulary.types import PLAIN_TEXTS_LEVEL, POWERS_OF_TEN, RESUME_LEVEL, Reason

if TYPE_CHECKING:
    from raftbook.engine.book.order_book import OrderBook
    from raftbook.engine.state.state import State
    from raftbook.vocabulary.commands import AddInstrument, ClearBook, SetFees, SetLimits, SetStatus, Uncross
    from raftbook.vocabulary.records import Instrument


def instrument_with_assets(state: State, command: AddInstrument) -> Instrument | Refusal:
    instrument = instrument_of(command)
    if isinstance(instrument, Refusal) or instrument.quote_asset is None:
        return instrument
    base_asset = instrument.base_asset or instrument.quote_asset
    base, quote = state.funds.assets.get(base_asset), state.funds.assets.get(instrument.quote_asset)
    if base is None or quote is None:
        return unknown_asset(state, base_asset if base is None else instrument.quote_asset)
    lot, decimals = instrument.lot_size, instrument.quantity_decimals
    lot_text, is_old = decimal_text(lot, decimals), state.feature_level < PLAIN_TEXTS_LEVEL
    if not instrument.is_contract and lot * POWERS_OF_TEN[base.decimals] % POWERS_OF_TEN[decimals]:
        detail = f"a lot of {lot_text} {_too_precise(base)}; use a larger lot_size"
        if is_old:
            detail = f"a lot must be a whole number of units of {base.asset}"
        return Refusal(Reason.INVALID_INSTRUMENT, detail)
    notional, decimals = lot * instrument.tick_size, decimals + instrument.price_decimals
    if notional * POWERS_OF_TEN[quote.decimals] % POWERS_OF_TEN[decimals]:
        tick, least = decimal_text(instrument.tick_size, instrument.price_decimals), decimal_text(notional, decimals)
        detail = (
            f"a tick of {tick} times a lot of {lot_text} is {least}, which {_too_precise(quote)}; "
            "use a larger tick_size or lot_size"
        )
        if is_old:
            detail = f"a tick times a lot must be a whole number of units of {quote.asset}"
        return Refusal(Reason.INVALID_INSTRUMENT, detail)
    return instrument


def _too_precise(asset: AssetRecord) -> str:
    return f"needs more than the {asset.decimals} decimals of {asset.asset}"


def named_book(state: State, symbol: str) -> OrderBook | None:
    """Returns the book of `symbol`. If it is unknown or has ended, refuses the command and returns None."""
    book = state.catalog.find(symbol)
    if book is None:
        state.refuse(Reason.UNKNOWN_SYMBOL)
    elif book.phase == ENDED:
        state.refuse(Reason.INSTRUMENT_ENDED, None, book)
        return None
    return book


def set_limits(state: State, command: SetLimits) -> None:
    book = named_book(state, command.symbol)
    if book is None:
        return
    instrument = with_limits(book.instrument, command)
    if isinstance(instrument, Refusal):
        state.refuse(instrument.reason, instrument.detail, book)
        return
    starts_to_limit = book.instrument.max_position is None and instrument.max_position is not None
    state.catalog.set_instrument(book, instrument)
    if starts_to_limit:
        for order in book.live_orders():
            state.writer.note_long_work()
            order.hold()  # Adds the order to its account's exposure.
    state.writer.instrument_event(LIMITS_CHANGED, book, None)


def clear_book(state: State, command: ClearBook) -> None:
    """Cancels all orders of an instrument. Finding them is O(accounts that have orders there)."""
    book = named_book(state, command.symbol)
    if book is not None:
        count = cancel_groups(state, state.registry.groups_of(None, book.symbol), Reason.BOOK_CLEARED)
        # Keep this event off the public tape: the count includes stops, which the market cannot see.
        state.writer.book_event(BOOK_CLEARED, book, count, is_public=False)


def set_fees(state: State, command: SetFees) -> None:
    """Sets the fees of an instrument, or of one account in it. Existing orders keep their fees. O(1)."""
    name = command.account
    book = named_book(state, command.symbol)
    if book is None:
        return
    fees = fees_of(command.maker_fee, command.taker_fee, book.instrument.fee_asset)
    if book.listing.settlement is None:
        fees = Refusal(Reason.INVALID_INSTRUMENT, "an instrument without assets has no fees")
    if isinstance(fees, Refusal):
        state.refuse(fees.reason, fees.detail, book)
        return
    maker_fee, taker_fee = fees
    if name is None:
        state.catalog.set_instrument(book, book.instrument._replace(maker_fee=maker_fee, taker_fee=taker_fee))
    settlement = book.listing.settlement
    assert settlement is not None
    if name is not None:
        if command.maker_fee is None and command.taker_fee is None:
            settlement.own_fees.pop(name, None)
        else:
            settlement.own_fees[name] = Fees(maker_fee, taker_fee)
    state.writer.fees_changed(book, settlement.fees if name is None else settlement.fees_of(name), name)


def set_status(state: State, command: SetStatus) -> None:
    """Sets the trading status. Any status is allowed, even the current one, unless the instrument has ended.

    A change to `trading` first uncrosses the book, whatever the previous status was.
    """
    book = named_book(state, command.symbol)
    if book is not None:
        change_status(state, book, int(command.status), None, uncrosses=command.status == TRADING)


def uncross_auction(state: State, command: Uncross) -> None:
    """Ends an auction: uncrosses the book, and sets the command's status."""
    book = named_book(state, command.symbol)
    if book is None:
        return
    if book.phase != AUCTION:
        detail = "only an auction can be uncrossed; set the status to auction first"
        state.refuse(Reason.NOT_IN_AUCTION, detail, book)
    else:
        change_status(state, book, int(command.status), None, uncrosses=True)


def change_status(state: State, book: OrderBook, status: int, reason: Reason | None, *, uncrosses: bool) -> None:
    registry, writer = state.registry, state.writer
    if uncrosses:
        uncross(book, registry, writer, state.feature_level)
    if status == ENDED:
        cancel_groups(state, registry.groups_of(None, book.symbol), Reason.INSTRUMENT_ENDED)
    goes_on_volatile = status == AUCTION and book.halt is not None and book.halt.was_volatile
    if status != HALTED:
        book.halt = None
    elif book.phase != HALTED and state.feature_level >= RESUME_LEVEL:
        book.halt = Halt(book.status, writer.time, book.volatile_since != NONE)
    writer.status_changed(book, status, reason)
    if goes_on_volatile:
        book.volatile_since = writer.time
    run_due_orders(book, registry, writer)
