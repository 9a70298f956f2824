"""Selects the instruments and questions of a listing, without scanning those that have ended.

An instrument is *current* until it has ended and has no positions. A question is current while one of its answers is.
"""

from collections.abc import Collection, Iterator, Reversible
from typing import NamedTuple

from raftbook.basics.near_names import check_symbol
from raftbook.queries import State
from raftbook.vocabulary.codes import ENDED


class Chosen(NamedTuple):
    """The instruments or questions that a listing shows. `names` has all of them, oldest first.

    `current` has those whose data may change with the next log entry, so read their data right away.
    """

    names: list[str]
    current: list[str]


def live_symbols(state: State) -> Collection[str]:
    """The current instruments, and ended ones whose orders are still being canceled. This is not a copy."""
    return state.exchange.live_books.keys()


def live_contracts(state: State) -> Collection[str]:
    """The contracts among the `live_symbols`. This is not a copy."""
    return state.exchange.catalog.contracts.keys()


def current_symbols(state: State, *, only_contracts: bool = False) -> list[str]:
    return [
        symbol
        for symbol, book in (state.exchange.catalog.contracts if only_contracts else state.exchange.live_books).items()
        if book.phase != ENDED or (book.listing.contract is not None and book.listing.contract.holders)
    ]


def chosen_symbols(state: State, symbol: str | None, ended: int | None) -> Chosen:
    """Selects just `symbol`, which must exist. Without it, selects the current instruments and the last `ended` others.

    An `ended` of None selects all instruments.
    """
    if symbol is not None:
        return Chosen([symbol], [symbol])
    return _with_ended(state, state.exchange.catalog.stored, current_symbols(state), ended)


def chosen_questions(state: State, question: str | None, ended: int | None) -> Chosen:
    """Like `chosen_symbols`, for questions. An unknown question gives an empty list."""
    questions, books = state.exchange.catalog.questions, state.exchange.live_books
    if question is not None:
        found = [question] if question in questions else []
        return Chosen(found, found)
    symbols = current_symbols(state, only_contracts=True)
    current = dict.fromkeys(state.exchange.catalog.question_of(books[symbol].instrument) for symbol in symbols)
    return _with_ended(state, questions, [*filter(None, current)], ended)


def _with_ended(state: State, names: Reversible[str], current: list[str], ended: int | None) -> Chosen:
    if ended is None:
        state.exchange.catalog.count_walk()
        return Chosen(list(names), current)
    earlier, last = dict.fromkeys(current), []
    for name in reversed(names):
        if not ended:
            break
        last.append(name)
        if name in earlier:
            del earlier[name]
        else:
            ended -= 1
    return Chosen([*earlier, *reversed(last)], current)


def answer_symbols(state: State, question: str) -> list[str]:
    return state.exchange.catalog.questions[question]


def pair_symbols(state: State) -> list[str]:
    """All instruments with a base asset, oldest first, including those that have ended."""
    catalog = state.exchange.catalog
    catalog.ended_visits += len(catalog.pairs)
    return list(catalog.pairs)


def pairs_by_decimals(state: State) -> dict[int, list[str]]:
    """The `pair_symbols`, grouped by the larger of their price and quantity decimals. This is not a copy."""
    return state.exchange.catalog.pairs_by_decimals


def other_spellings(state: State, symbol: str) -> Iterator[str]:
    """Yields the upper-case, lower-case and capitalized variants of `symbol` that exist as instruments, even ended."""
    usual = dict.fromkeys((symbol.upper(), symbol.lower(), symbol.capitalize()))
    return (other for other in usual if other != symbol and other in state.exchange.instruments)


def check_listed(state: State, symbol: str) -> None:
    """Raises a 404 problem for an unknown symbol. It suggests `other_spellings`, and similar live symbols."""
    if symbol not in state.exchange.instruments:
        check_symbol(symbol, dict.fromkeys((*other_spellings(state, symbol), *live_symbols(state))))
