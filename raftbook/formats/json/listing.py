# Compiled with mypyc.
"""The current state of an instrument as JSON. Clients do not import this file, since it loads the engine."""

from collections.abc import Callable
from functools import partial

from raftbook.engine.exchange import Exchange
from raftbook.engine.markets.contracts import is_refunded
from raftbook.engine.markets.questions import undecided_as
from raftbook.formats.json.numbers import decimal_text, price_text
from raftbook.formats.json.views import Json, instrument_to_json, record_to_json
from raftbook.vocabulary.codes import NONE
from raftbook.vocabulary.records import Instrument, Schedule
from raftbook.vocabulary.types import WINNING_PRICE, TradingStatus


def listing_writer(exchange: Exchange, symbol: str, now: int) -> Callable[[], Json]:
    """Captures an instrument's current state: its schedule, its next step after `now`, and a contract's figures.

    Reading the state is quick, and happens now. The returned function builds the JSON, and may be called at any later
    time.
    """
    book = exchange.live_books.get(symbol) or exchange.books[symbol]
    instrument, settlement, contract = book.instrument, book.listing.settlement, book.listing.contract
    json: Json = {}
    if book.calendar is not None and (step := next(exchange.coming_steps(symbol, now), None)) is not None:
        json["next_step"] = {"time": step[0], "status": step[1].label}
    if book.volatile_since != NONE:
        json["volatility_auction_since"] = book.volatile_since
    if settlement is not None and contract is not None:
        json["open_interest"] = decimal_text(contract.open_interest, instrument.quantity_decimals)
        json["collateral"] = decimal_text(contract.collateral, settlement.quote_decimals)
        json["position_count"] = len(contract.holders)
        if contract.settlement_price is not None:
            json["settlement_price"] = price_text(contract.settlement_price, instrument)
            question = exchange.catalog.question_of(instrument)
            may_be_undecided = 0 < contract.settlement_price < WINNING_PRICE or is_refunded(exchange, book)
            if question is not None and may_be_undecided and (word := undecided_as(exchange, question)):
                json["settled_as"] = word
        wording = exchange.catalog.wordings.get(exchange.catalog.question_of(instrument) or "")
        if wording is not None and wording.answer_texts is not None:
            json["answer_text"] = wording.answer_texts[exchange.catalog.questions[wording.question].index(symbol)]
        if wording is not None and wording.edited_at is not None:
            json |= {"title": wording.title, "edited_at": wording.edited_at}
    return partial(_listing, instrument, book.phase, None if book.calendar is None else book.calendar.schedule, json)


def _listing(instrument: Instrument, phase: int, schedule: Schedule | None, figures: Json) -> Json:
    json = instrument_to_json(instrument, TradingStatus(phase))
    if schedule is not None:
        json["schedule"] = record_to_json(schedule)
    return json | figures
