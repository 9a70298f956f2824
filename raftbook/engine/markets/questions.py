# Compiled with mypyc.
"""Questions. Each answer is a contract from 0 to 1, and their results add up to 1.

A yes/no question has one plain contract, which stands for YES. The catalog keeps the texts that an instrument has no
field for.
"""

import re
from typing import TYPE_CHECKING, Final

from raftbook.engine.instrument.amounts import Refusal
from raftbook.engine.markets.contracts import REFUNDED, answers_of, keep_correctable, settle_at
from raftbook.engine.markets.schedules import is_too_late, set_schedule
from raftbook.engine.markets.trading_status import instrument_with_assets
from raftbook.vocabulary.codes import INSTRUMENT_ADDED, INSTRUMENT_SETTLED, QUESTION_EDITED
from raftbook.vocabulary.commands import AddInstrument, SetSchedule
from raftbook.vocabulary.records import Wording
from raftbook.vocabulary.types import SYMBOL_PATTERN, WINNING_PRICE, WORDING_LEVEL, Number, Reason

if TYPE_CHECKING:
    from raftbook.engine.book.order_book import OrderBook
    from raftbook.engine.state.state import State
    from raftbook.vocabulary.commands import AddQuestion, CorrectQuestion, EditQuestion, SettleQuestion
    from raftbook.vocabulary.records import Instrument

_DECIMALS: Final = 2
_SYMBOL_LENGTH: Final = 24
_PLAIN_WORDS: Final = re.compile(r"[A-Za-z0-9._ -]+")
YES: Final = "YES"
NO: Final = "NO"


def symbol_of(question: str, answer: str) -> str:
    return f"{question}-{answer}"


def answer_of(question: str, symbol: str) -> str:
    return symbol[len(question) + 1 :] or YES


def _names_of(question: str, texts: tuple[str, ...]) -> list[str]:
    """Returns a name for each answer text, for use in its symbol. A text that fits a symbol is used unchanged.

    Only ASCII texts are converted, because Unicode tables differ between Python versions.
    """
    names: list[str] = []
    for place, text in enumerate(texts, 1):
        name, number = text, place
        if SYMBOL_PATTERN.fullmatch(symbol_of(question, text)) is None:
            room = max(0, _SYMBOL_LENGTH - len(question) - 1)
            name = text.upper().replace(" ", "_")[:room] if _PLAIN_WORDS.fullmatch(text) else ""
            while not name or name in texts or name in names:
                name, number = f"A{number}", number + 1
        names.append(name)
    return names


def symbols_added(command: AddQuestion, feature_level: int = WORDING_LEVEL) -> list[str]:
    question, texts = command.question, command.answers
    if texts is None:
        return [question]
    names = _names_of(question, texts) if feature_level >= WORDING_LEVEL else list(texts)
    return [symbol_of(question, name) for name in names]


def wording_of(state: State, question: str) -> Wording:
    """The texts of a known question, with its current title."""
    wording = state.catalog.wordings.get(question) or Wording(question)
    return wording._replace(title=wording.title or state.instruments[state.catalog.questions[question][0]].title)


def add_question(state: State, command: AddQuestion) -> None:
    """Adds a question and its contracts. O(answers)."""
    instruments = _instruments_of(state, command)
    if isinstance(instruments, Refusal):
        state.refuse(instruments.reason, instruments.detail)
        return
    question, texts = command.question, command.answers
    names = tuple([answer_of(question, instrument.symbol) for instrument in instruments])
    wording = Wording(question, texts is None, None if texts == names else texts, command.rules)
    if wording != Wording(question):
        state.catalog.wordings[question] = wording
    for instrument in instruments:
        state.writer.instrument_event(INSTRUMENT_ADDED, state.open_book(instrument), None)
        if command.end_time is not None:
            set_schedule(state, SetSchedule(instrument.symbol, end_time=command.end_time))


def edit_question(state: State, command: EditQuestion) -> None:
    """Changes the title or the rules of an open question. O(answers)."""
    answers = answers_of(state, command.question)
    if not answers:
        state.refuse(Reason.UNKNOWN_QUESTION)
        return
    old = wording_of(state, command.question)
    new = old._replace(title=command.title or old.title, rules=command.rules or old.rules)
    if all(book.settlement_price is not None for book in answers):
        state.refuse(Reason.ALREADY_SETTLED, "a question that has a result keeps its title and its rules")
    elif new == old:
        state.refuse(Reason.INVALID_QUESTION, "nothing would change; give another title or other rules")
    else:
        state.catalog.wordings[new.question] = new._replace(edited_at=state.writer.time)
        state.writer.changed(QUESTION_EDITED, new.question, new.title, new.rules)


def _instruments_of(state: State, command: AddQuestion) -> list[Instrument] | Refusal:
    if answers_of(state, command.question):
        return Refusal(Reason.INSTRUMENT_EXISTS, f"the question {command.question} was added before")
    texts = command.answers
    if texts is not None and (len(texts) < 2 or len(dict.fromkeys(texts)) < len(texts)):
        return Refusal(Reason.INVALID_QUESTION, "a question needs two or more answers, each with a name of its own")
    if is_too_late(state, command.end_time):
        return Refusal(Reason.INVALID_SCHEDULE, "the deadline has passed; enter a later end_time")
    instruments: list[Instrument] = []
    for symbol in symbols_added(command, state.feature_level):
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
        instruments.append(instrument if texts is None else instrument._replace(question=command.question))
    return instruments


def settle_question(state: State, command: SettleQuestion) -> None:
    """Settles the open answers of a question. O(answers), plus the cost of ending each one."""
    prices = settlement_prices(state, command)
    if isinstance(prices, Refusal):
        state.refuse(prices.reason, prices.detail)
    elif prices:
        enter_prices(state, prices)
    else:
        for book in answers_of(state, command.question):
            state.writer.repeated_book_event(INSTRUMENT_SETTLED, book, book.settlement_price)


def settlement_prices(state: State, command: SettleQuestion) -> dict[str, int] | Refusal:
    """Returns the price of each unsettled answer, by symbol. Empty if the question already has this result."""
    winners = winners_of(state, command)
    if isinstance(winners, Refusal):
        return winners
    answers = answers_of(state, command.question)
    left = [book for book in answers if book.settlement_price is None]
    paid = [book.symbol for book in answers if book.settlement_price]
    if len(answers) == 1:
        if answers[0].settlement_price == _price_of_yes(command.question, winners):
            return {}
        if left:
            return prices_of(left, winners)
    elif paid == winners if winners else is_void(answers):
        return {}
    if not left or any(state.books[symbol].settlement_price is not None for symbol in winners):
        return Refusal(Reason.ALREADY_SETTLED, "another result was entered; correct the settlement to change it")
    return prices_of(left, winners)


def winners_of(state: State, command: SettleQuestion | CorrectQuestion) -> list[str] | Refusal:
    """Returns the symbols of the command's winners, in the question's order of answers. Empty for `void`.

    For a yes/no question, the symbols are QUESTION-YES and QUESTION-NO, although no such books exist.
    """
    question = command.question
    symbols = state.catalog.questions.get(question)
    if not symbols:
        return Refusal(Reason.UNKNOWN_QUESTION, None)
    if question in state.adjustments.refunds:
        return REFUNDED
    is_yes_no = state.catalog.is_yes_no(question)
    answers = [YES, NO] if is_yes_no else [answer_of(question, symbol) for symbol in symbols]
    texts = list(wording_of(state, question).answer_texts or answers)
    by_text = dict(zip(texts, answers, strict=True))

    def name_of(text: str) -> str:
        return text.upper() if is_yes_no and text.isascii() else by_text.get(text, text)

    named = [] if command.winner is None else [name_of(command.winner)]
    if command.winners is not None:
        several = [name_of(text) for text in command.winners]
        if named or command.void or len(dict.fromkeys(several)) < len(several):
            return Refusal(Reason.INVALID_QUESTION, "name each of the winners once, and give neither winner nor void")
        named = several
    if (not named) == (command.void is None):
        return Refusal(Reason.INVALID_QUESTION, "give exactly one of winner and void")
    for winner in named:
        if winner not in answers:
            names = ", ".join(texts)
            return Refusal(Reason.INVALID_QUESTION, f"{question} has no answer {winner}; its answers are {names}")
    return [symbol_of(question, answer) for answer in answers if answer in named]


def _price_of_yes(question: str, winners: list[str]) -> int:
    if len(winners) != 1:
        return WINNING_PRICE // 2
    return WINNING_PRICE if answer_of(question, winners[0]) == YES else 0


def _not_ruled_out(answers: list[OrderBook]) -> list[str]:
    return [book.symbol for book in answers if book.listing.contract and not book.listing.contract.is_ruled_out]


def is_void(answers: list[OrderBook]) -> bool:
    """Whether the question was settled as `void`. For a yes/no question, that means that neither side won."""
    if len(answers) == 1:
        return 0 < (answers[0].settlement_price or 0) < WINNING_PRICE
    paid = [book.symbol for book in answers if book.settlement_price]
    return len(paid) > 1 and paid == _not_ruled_out(answers)


def undecided_as(state: State, question: str) -> str | None:
    """Returns `refunded` or `void` for a question that has ended without a winner. O(answers)."""
    if question in state.adjustments.refunds:
        return "refunded"
    return "void" if is_void(answers_of(state, question)) else None


def prices_of(answers: list[OrderBook], winners: list[str]) -> dict[str, int] | Refusal:
    """Returns each answer's settlement price by symbol.

    The winners share the price of 1 equally. If the question is void, all answers that were not ruled out share it. If
    the division leaves a remainder, the first of these answers get one more tick each.
    """
    if answers[0].instrument.question is None:
        return {answers[0].symbol: _price_of_yes(answers[0].symbol, winners)}
    sharing = winners or _not_ruled_out(answers)
    if len(sharing) == 1 and not winners:
        return Refusal(Reason.INVALID_QUESTION, f"only {sharing[0]} is left; name it as the winner")
    share, rest = divmod(WINNING_PRICE, len(sharing))
    shares = {symbol: share + int(place < rest) for place, symbol in enumerate(sharing)}
    return {book.symbol: shares.get(book.symbol, 0) for book in answers}


def enter_prices(state: State, prices: dict[str, int]) -> None:
    """Settles these contracts, or changes their settlement prices. It moves no money for a changed price."""
    question: str | None = None
    for symbol, price in prices.items():
        book = state.books[symbol]
        if book.settlement_price is None:
            question = state.catalog.question_of(book.instrument)
        settle_at(state, book, price)
    if question is not None:
        for book in answers_of(state, question):
            keep_correctable(state, book)
