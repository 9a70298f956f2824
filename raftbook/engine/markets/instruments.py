# Compiled with mypyc.
"""The command that adds an instrument, or gives assets to one that has none."""

from typing import TYPE_CHECKING, Final

from raftbook.engine.instrument.amounts import Refusal
from raftbook.engine.markets.schedules import is_too_late, set_schedule
from raftbook.engine.markets.trading_status import instrument_with_assets
from raftbook.vocabulary.codes import CLOSED, INSTRUMENT_ADDED
from raftbook.vocabulary.commands import AddInstrument, SetSchedule
from raftbook.vocabulary.types import Reason

if TYPE_CHECKING:
    from raftbook.engine.book.order_book import OrderBook
    from raftbook.engine.state.state import State
    from raftbook.vocabulary.records import Instrument

_OTHERWISE_THE_SAME: Final = Refusal(
    Reason.INSTRUMENT_EXISTS, "to give the instrument its assets, repeat everything else as it is"
)
_ONLY_WHEN_NEW: Final = Refusal(
    Reason.INSTRUMENT_EXISTS, "only a new instrument takes end_time and status; use set_schedule and set_status"
)
_END_HAS_PASSED: Final = Refusal(Reason.INVALID_SCHEDULE, "end_time has passed; enter a later one")


def add_instrument(state: State, command: AddInstrument) -> None:
    """Adds an instrument with its first status and its end, or gives assets to an existing one that has none. O(1)."""
    writer = state.writer
    book = state.catalog.find(command.symbol)
    if book is not None and not _may_get_assets(book, command):
        state.refuse(Reason.INSTRUMENT_EXISTS, None, book)
        return
    instrument = instrument_with_assets(state, command)
    if not isinstance(instrument, Refusal):
        if book is not None and (command.end_time is not None or command.status is not None):
            instrument = _ONLY_WHEN_NEW
        elif book is not None and _without_assets(instrument) != book.instrument:
            instrument = _OTHERWISE_THE_SAME
        elif is_too_late(state, command.end_time):
            instrument = _END_HAS_PASSED
    if isinstance(instrument, Refusal):
        state.refuse(instrument.reason, instrument.detail, book)
        return
    if book is None:
        book = state.open_book(instrument)
    else:
        state.catalog.set_instrument(book, instrument)
    writer.instrument_event(INSTRUMENT_ADDED, book, None)
    if command.status is not None and int(command.status) != book.phase:
        writer.status_changed(book, int(command.status))
    if command.end_time is not None:
        set_schedule(state, SetSchedule(command.symbol, end_time=command.end_time))


def _may_get_assets(book: OrderBook, command: AddInstrument) -> bool:
    names_assets = command.base_asset is not None or command.quote_asset is not None
    return names_assets and book.listing.settlement is None and book.phase == CLOSED and book.is_empty


def _without_assets(instrument: Instrument) -> Instrument:
    bare = instrument._replace(base_asset=None, quote_asset=None, max_position=None)
    return bare._replace(maker_fee=None, taker_fee=None, fee_account=None, fee_asset=None)
