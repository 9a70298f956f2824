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
    from raftbook.vocabulary.commands import AddQuestion, SettleQuestion
    from raftbook.vocabulary.records import Instrument

_DECIMALS: Final = 2


def symbol_of(question: str, answer: str) -> str:
    return f"{question}-{answer}"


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
    answers = named_answers(state, command.question, command.winner, command.void)
    if isinstance(answers, Refusal):
        return answers
    left = [book for book in answers if book.settlement_price is None]
    if command.winner is None:
        is_repeated = not left and WINNING_PRICE not in [book.settlement_price for book in answers]
        is_possible = len(left) > 0
    else:
        price = state.books[symbol_of(command.question, command.winner)].settlement_price
        is_repeated, is_possible = price == WINNING_PRICE, price is None
    if is_repeated:
        return {}
    if not is_possible:
        return Refusal(Reason.ALREADY_SETTLED, "another result was entered; correct the settlement to change it")
    return prices_of(left, command.question, command.winner)


def named_answers(state: State, question: str, winner: str | None, void: bool | None) -> list[OrderBook] | Refusal:
    """The answers of the question, if the command names a result that it can have."""
    answers = answers_of(state, question)
    if not answers:
        return Refusal(Reason.UNKNOWN_QUESTION, None)
    if (winner is None) == (void is None):
        return Refusal(Reason.INVALID_QUESTION, "give exactly one of winner and void")
    if winner is not None and symbol_of(question, winner) not in [book.symbol for book in answers]:
        names = ", ".join([book.symbol[len(question) + 1 :] for book in answers])
        return Refusal(Reason.INVALID_QUESTION, f"{question} has no answer {winner}; its answers are {names}")
    return answers


def prices_of(answers: list[OrderBook], question: str, winner: str | None) -> dict[str, int] | Refusal:
    """By symbol. Without a winner, those that were not ruled out share; the first ones get the ticks left over."""
    if winner is not None:
        return {book.symbol: WINNING_PRICE if book.symbol == symbol_of(question, winner) else 0 for book in answers}
    sharing = [book.symbol for book in answers if book.listing.contract and not book.listing.contract.is_ruled_out]
    if len(sharing) == 1:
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
