"""Queries about contracts: who holds positions, and what a settlement would pay."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any, NamedTuple

from raftbook.engine.instrument.amounts import Refusal
from raftbook.engine.instrument.contract import Position
from raftbook.engine.markets.contracts import (
    position_record,
    positions_in,
    price_of_positions,
    profits_of_ruled_out,
    settlement_price,
)
from raftbook.queries import State
from raftbook.vocabulary.records import PositionRecord
from raftbook.vocabulary.types import Number, Reason


def name_of_position(account: str, symbol: str) -> str:
    """Returns the sort key of a position. A comma sorts before every character of an account name."""
    return f"{account},{symbol}"


class Positions:
    """The positions in one contract or in all. A read may yield to the loop while it uses this object.

    `symbols` are the contracts that had holders when the object was created, sorted.
    """

    def __init__(self, state: State, symbol: str | None) -> None:
        books = self._books = state.exchange.books
        named = state.exchange.catalog.contracts.values() if symbol is None else [books[symbol]]
        self._contracts = {
            book.symbol: one for book in named if (one := book.listing.contract) is not None and one.holders
        }
        self.symbols = sorted(self._contracts)
        self._holders: dict[str, list[Position]] = {}

    def size(self, accounts: Sequence[str] | None) -> int:
        """Returns how many positions a read of these accounts may visit. None means all accounts."""
        return sum(len(one.holders if accounts is None else accounts) for one in self._contracts.values())

    def of(self, account: str) -> list[PositionRecord]:
        return [position for symbol in self.symbols for position in positions_in(self._books[symbol], account)]

    def names_of(self, accounts: Sequence[str]) -> list[str]:
        return [
            name_of_position(account, symbol)
            for symbol, contract in self._contracts.items()
            for account in accounts
            if (position := contract.positions.get(account)) and position.has_traded
        ]

    def all_names(self) -> Iterator[str]:
        """Returns the names of the current positions. It is safe to apply entries while iterating over them."""
        self._holders = {symbol: list(contract.holders) for symbol, contract in self._contracts.items()}
        return (name_of_position(one.account, symbol) for symbol, listed in self._holders.items() for one in listed)

    def new_names(self) -> Iterator[str]:
        """The names of the positions that were opened since `all_names`."""
        for symbol, listed in self._holders.items():
            for holder in reversed(self._contracts[symbol].holders):
                if holder is listed[-1]:
                    break
                yield name_of_position(holder.account, symbol)

    def copy(self, names: Iterable[str]) -> tuple[list[Any], Callable[[Any], PositionRecord]]:
        """Copies the numbers of the positions in `names`, which is quicker than building their records.

        Returns the copies, and a function that later turns each copy into a PositionRecord.
        """
        prices = {symbol: price_of_positions(self._books[symbol]) for symbol in self._contracts}
        figures = []
        for name in names:
            account, _, symbol = name.partition(",")
            # The position may have been paid out meanwhile.
            if (position := self._contracts[symbol].positions.get(account)) is not None:
                figures.append((self._books[symbol], account, position.quantity, position.paid, prices[symbol]))
        return figures, lambda one: position_record(*one)


def ruled_out_position(state: State, account: str, symbol: str) -> PositionRecord | None:
    """Returns the account's closed position, with its final profit, in an answer that was ruled out for its question.

    Returns None if the state does not have the profits of this answer.
    """
    book = state.exchange.books[symbol]
    profits = profits_of_ruled_out(book)
    return None if profits is None else position_record(book, account, 0, -profits.get(account, 0), 0)


class Payout(NamedTuple):
    """The amounts that a contract's holders get if it is settled at `price`.

    Like all prices in the engine, `price` is relative to the contract's floor price.
    """

    price: int
    asset: str
    position_count: int
    open_interest: Number
    long_per_unit: Number
    short_per_unit: Number
    long_amount: Number
    short_amount: Number


def payout_of(state: State, symbol: str, entered: Number) -> Payout | tuple[Reason, str | None]:
    """Returns the remaining payout at this price, or the reason and detail why the contract cannot settle at it."""
    book = state.exchange.books[symbol]
    price = settlement_price(state.exchange, book, entered)
    if isinstance(price, Refusal):
        return price
    instrument, settlement, contract = book.instrument, book.listing.settlement, book.listing.contract
    assert settlement is not None
    assert contract is not None
    to_longs = contract.amount(price, contract.open_interest)
    return Payout(
        price,
        settlement.quote_asset,
        len(contract.holders),
        Number(contract.open_interest, instrument.quantity_decimals),
        Number(price, instrument.price_decimals),
        Number(contract.width - price, instrument.price_decimals),
        Number(to_longs, settlement.quote_decimals),
        Number(contract.collateral - to_longs, settlement.quote_decimals),
    )
