# Compiled with mypyc.
"""Questions with several answers. Each answer is a contract from 0 to 1, and their results add up to 1.

An instrument names its question, so a question has no state of its own.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from raftbook.engine.contracts import answers_of, keep_correctable, settle_at
from raftbook.engine.instrument.amounts import Refusal
from raftbook.engine.trading_status import instrument_with_assets
from raftbook.vocabulary.codes import INSTRUMENT_ADDED, INSTRUMENT_SETTLED
from raftbook.vocabulary.commands import AddInstrument
from raftbook.vocabulary.types import SYMBOL_PATTERN, WINNING_PRICE, Number, Reason

if TYPE_CHECKING:
    from raftbook.engine.state.order_book import OrderBook
    from raftbook.engine.state.state import State
    from raftbook.vocabulary.commands import AddQuestion, CorrectQuestion, SettleQuestion
    from raftbook.vocabulary.records import Instrument

_DECIMALS: Final = 2


def symbol_of(question: str, answer: str) -> str:
    return f"{question}-{answer}"


def answer_of(question: str, symbol: str) -> str:
    return symbol[len(question) + 1 :]


def add_question(state: State, command: AddQuestion) -> None:
    """O(answers)."""
    instruments = _instruments_of(state, command)
    if isinstance(instruments, Refusal):
        state.refuse(instruments.reason, instruments.detail)
        return
    for instrument in instruments:
        state.writer.instrument_event(INSTRUMENT_ADDED, state.open_book(instrument), None)


def _instruments_of(state: State, command: AddQuestion) -> list[Instrument] | Refusal:
    if answers_of(state, command.question):
        return Refusal(Reason.INSTRUMENT_EXISTS, f"the question {command.question} was added before")
    symbols = [symbol_of(command.question, answer) for answer in command.answers]
    if len(symbols) < 2 or len(dict.fromkeys(symbols)) < len(symbols):
        return Refusal(Reason.INVALID_QUESTION, "a question needs two or more answers, each with a name of its own")
    instruments: list[Instrument] = []
    for symbol in symbols:
        if SYMBOL_PATTERN.fullmatch(symbol) is None:
            return Refusal(Reason.INVALID_QUESTION, f"the symbol {symbol} has more than 24 characters; shorten it")
        if symbol in state.books:
            return Refusal(Reason.INSTRUMENT_EXISTS, f"the symbol {symbol} is in use; choose another name")
        contract = AddInstrument(
            symbol,
            _DECIMALS,
            0,
            Number(1, _DECIMALS),
            Number(1, 0),
            quote_asset=command.quote_asset,
            maker_fee=command.maker_fee,
            taker_fee=command.taker_fee,
            fee_account=command.fee_account,
            floor_price=Number(0, 0),
            cap_price=Number(1, 0),
            title=command.title,
            self_trades=command.self_trades,
            max_position=command.max_position,
        )
        instrument = instrument_with_assets(state, contract)
        if isinstance(instrument, Refusal):
            return instrument
        instruments.append(instrument._replace(question=command.question))
    return instruments


def settle_question(state: State, command: SettleQuestion) -> None:
    """O(answers), and what it costs to end the answers."""
    prices = settlement_prices(state, command)
    if isinstance(prices, Refusal):
        state.refuse(prices.reason, prices.detail)
    elif prices:
        enter_prices(state, prices)
    else:
        for book in answers_of(state, command.question):
            state.writer.repeated_book_event(INSTRUMENT_SETTLED, book, book.settlement_price)


def settlement_prices(state: State, command: SettleQuestion) -> dict[str, int] | Refusal:
    """The price of each answer that is left, by symbol. It is empty if the question has this result already."""
    winners = winners_of(state, command)
    if isinstance(winners, Refusal):
        return winners
    answers = answers_of(state, command.question)
    left = [book for book in answers if book.settlement_price is None]
    paid = [book.symbol for book in answers if book.settlement_price]
    if paid == winners if winners else is_void(answers):
        return {}
    if not left or any(state.books[symbol].settlement_price is not None for symbol in winners):
        return Refusal(Reason.ALREADY_SETTLED, "another result was entered; correct the settlement to change it")
    return prices_of(left, winners)


def winners_of(state: State, command: SettleQuestion | CorrectQuestion) -> list[str] | Refusal:
    """The symbols of the winners that the command names, as they were added. It is empty for `void`."""
    question = command.question
    symbols = state.catalog.questions.get(question)
    if not symbols:
        return Refusal(Reason.UNKNOWN_QUESTION, None)
    named = [] if command.winner is None else [command.winner]
    if command.winners is not None:
        if named or command.void or len(dict.fromkeys(command.winners)) < len(command.winners):
            return Refusal(Reason.INVALID_QUESTION, "name each of the winners once, and give neither winner nor void")
        named = list(command.winners)
    if (not named) == (command.void is None):
        return Refusal(Reason.INVALID_QUESTION, "give exactly one of winner and void")
    answers = [answer_of(question, symbol) for symbol in symbols]
    for winner in named:
        if winner not in answers:
            names = ", ".join(answers)
            return Refusal(Reason.INVALID_QUESTION, f"{question} has no answer {winner}; its answers are {names}")
    return [symbol_of(question, answer) for answer in answers if answer in named]


def _not_ruled_out(answers: list[OrderBook]) -> list[str]:
    return [book.symbol for book in answers if book.listing.contract and not book.listing.contract.is_ruled_out]


def is_void(answers: list[OrderBook]) -> bool:
    """Whether the answers of a question have the results that `void` gives."""
    paid = [book.symbol for book in answers if book.settlement_price]
    return len(paid) > 1 and paid == _not_ruled_out(answers)


def prices_of(answers: list[OrderBook], winners: list[str]) -> dict[str, int] | Refusal:
    """By symbol. The winners share, or else those that were not ruled out. The first ones get the ticks left over."""
    sharing = winners or _not_ruled_out(answers)
    if len(sharing) == 1 and not winners:
        return Refusal(Reason.INVALID_QUESTION, f"only {sharing[0]} is left; name it as the winner")
    share, rest = divmod(WINNING_PRICE, len(sharing))
    shares = {symbol: share + int(place < rest) for place, symbol in enumerate(sharing)}
    return {book.symbol: shares.get(book.symbol, 0) for book in answers}


def enter_prices(state: State, prices: dict[str, int]) -> None:
    """Settles these contracts, or gives them another result. It moves no money for a result that changes."""
    question: str | None = None
    for symbol, price in prices.items():
        book = state.books[symbol]
        if book.settlement_price is None:
            question = book.instrument.question
        settle_at(state, book, price)
    if question is not None:
        for book in answers_of(state, question):
            keep_correctable(state, book)
