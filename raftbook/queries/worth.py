"""Computes the value of an account in one asset. The trading page and the ranking both show these figures.

Amounts have 18 decimals (`fine_units`). Sums are exact, and are rounded only once, for display.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Mapping
from fractions import Fraction
from itertools import islice
from math import lcm
from typing import NamedTuple

from raftbook.engine.archive import priced_trades
from raftbook.engine.contracts import position_record
from raftbook.queries import State
from raftbook.vocabulary.codes import ENDED
from raftbook.vocabulary.types import POWERS_OF_TEN, fine_units


class Worth(NamedTuple):
    """A `value` in units of the asset, rounded to the nearest. It excludes the assets in `unpriced`."""

    value: int
    unpriced: list[str]


class Held(NamedTuple):
    """An account's holdings: balances by asset, and positions by contract symbol."""

    balances: dict[str, int]
    positions: dict[str, int]


def held_by(state: State, account: str, contracts: Iterable[str], *, at_cost: bool = False) -> Held:
    """Returns the balances of an account, and its open positions in these contracts.

    With `at_cost`, an unsettled contract counts at what the account paid, as if it had never been traded.
    """
    positions, books = {}, state.exchange.live_books
    balances = {one.asset: fine_units(*one.balance) for one in state.exchange.balances(account)}
    for symbol in contracts:
        contract = books[symbol].listing.contract if symbol in books else None
        if contract is None or (position := contract.positions.get(account)) is None:
            continue
        if at_cost and contract.settlement_price is None:
            asset, decimals = state.exchange.assets[str(books[symbol].instrument.quote_asset)]
            balances[asset] = balances.get(asset, 0) + fine_units(position.paid, decimals)
        elif position.quantity:
            positions[symbol] = position.quantity
    return Held(balances, positions)


def median_price(state: State, symbol: str) -> int | None:
    """Returns the median price of the latest trades, weighted by their quantities, or None if there is no trade.

    Busted trades and self-trades do not count. If two prices both qualify as the median, the one that traded first is
    used. So a single trade can move the result outside the price range of the other trades only if its quantity exceeds
    their total.
    """
    quantities: Counter[int] = Counter()
    for _, price, quantity in priced_trades(state.exchange, state.exchange.books[symbol]):
        quantities[price] += quantity
    total, below, medians = quantities.total(), 0, []
    for price, quantity in sorted(quantities.items()):
        if 2 * below <= total <= 2 * (below + quantity):
            medians.append(price)
        below += quantity
    return next((price for price in quantities if price in medians), None)


def _moment_of(state: State, symbol: str) -> object:
    book = state.exchange.live_books.get(symbol)
    return None if book is None else book.trades[-1:], len(state.exchange.adjustments.records)


def priced_symbols(state: State) -> list[str]:
    """The symbols whose median prices `Prices` usually needs.

    These are the live instruments, and for each pair of assets the first of its markets that have ended.
    """
    ended = state.exchange.catalog.ended_markets.values()
    return [*state.exchange.live_books, *(markets[0][1] for markets in ended)]


def _markets(state: State, median_of: Callable[[State, str], int | None]) -> list[str]:
    """The markets between two assets that can set a price: the open ones, then the ended ones, each oldest first."""
    found = [
        (book.phase == ENDED, book.place, symbol)
        for symbol, book in state.exchange.live_books.items()
        if book.instrument.base_asset is not None
    ]
    for markets in state.exchange.catalog.ended_markets.values():
        found += islice(((True, place, symbol) for place, symbol in markets if median_of(state, symbol) is not None), 1)
    return [symbol for _, _, symbol in sorted(found)]


class Medians:
    """Caches the `median_price` of each symbol until it trades again, or until the next adjustment."""

    def __init__(self) -> None:
        self._known: dict[str, tuple[object, int | None]] = {}

    def keep_only(self, symbols: Iterable[str]) -> None:
        self._known = {symbol: self._known[symbol] for symbol in symbols if symbol in self._known}

    def is_known(self, state: State, symbol: str) -> bool:
        return symbol in self._known and self._known[symbol][0] == _moment_of(state, symbol)

    def of(self, state: State, symbol: str) -> int | None:
        if not self.is_known(state, symbol):
            self._known[symbol] = _moment_of(state, symbol), median_price(state, symbol)
        return self._known[symbol][1]


class Prices:
    """A snapshot of the prices of all assets and contracts in one asset.

    An asset is priced through as few markets as possible. In a tie, the oldest market that has not ended is used.
    `markets` maps each asset to the market that was used.
    """

    def __init__(self, state: State, asset: str, median_of: Callable[[State, str], int | None]) -> None:
        exchange = state.exchange
        self.asset, self.decimals = asset, exchange.assets[asset].decimals
        self.markets: dict[str, str] = {}
        self._books = exchange.books
        self._contracts = {
            symbol: median_of(state, symbol) if book.settlement_price is None else book.settlement_price
            for symbol, book in exchange.live_books.items()
            if book.instrument.is_contract
        }
        rates: dict[str, list[tuple[str, Fraction, str]]] = defaultdict(list)
        for symbol in _markets(state, median_of):
            instrument = exchange.instruments[symbol]
            base, quote = instrument.base_asset, instrument.quote_asset
            if base is not None and quote is not None and (median := median_of(state, symbol)) is not None:
                rate = Fraction(median, POWERS_OF_TEN[instrument.price_decimals])
                rates[quote].append((base, rate, symbol))
                if rate:  # A price that the caller has supplied may be zero.
                    rates[base].append((quote, 1 / rate, symbol))
        prices, reached = {asset: Fraction(1)}, [asset]
        for known in reached:  # The loop also visits the assets that it appends.
            for other, rate, symbol in rates[known]:
                if other not in prices:
                    prices[other], self.markets[other] = prices[known] * rate, symbol
                    reached.append(other)
        scale = lcm(*(price.denominator for price in prices.values()))
        self._prices = {name: int(price * scale) for name, price in prices.items()}
        self._unit = scale * fine_units(1, self.decimals)

    def amounts(self, held: Held) -> Counter[str]:
        """Returns the balances plus what a settlement of the positions would pay, by asset.

        A position in a contract that has no price is listed under `contract SYMBOL`, like an asset that has no price.
        """
        amounts = Counter(held.balances)
        for symbol, quantity in held.positions.items():
            book = self._books[symbol]
            # The contract may have been paid out since `held` was read.
            price = self._contracts.get(symbol, book.settlement_price)
            if price is None:
                amounts[f"contract {symbol}"] = quantity
            else:
                payout = position_record(book, "", quantity, 0, price).value
                amounts[str(book.instrument.quote_asset)] += fine_units(*payout)
        return amounts

    def worth(self, amounts: Mapping[str, int]) -> Worth:
        total = sum(amount * self._prices.get(asset, 0) for asset, amount in amounts.items())
        unpriced = sorted(asset for asset, amount in amounts.items() if amount and asset not in self._prices)
        return Worth((2 * total + self._unit) // (2 * self._unit), unpriced)

    def profit(self, held: Held, came_in: Mapping[str, int]) -> Worth:
        """Returns the profit compared with just keeping `came_in`, the net deposits.

        The figure is not reliable if the result lists anything as `unpriced`.
        """
        amounts = self.amounts(held)
        amounts.subtract(came_in)
        return self.worth(amounts)

    def is_open_contract(self, symbol: str) -> bool:
        return symbol in self._contracts and self._books[symbol].settlement_price is None


class AccountWorth(NamedTuple):
    """The worth of an account, of each of its balances by asset, and of each of its open positions by symbol."""

    total: Worth
    balances: dict[str, Worth]
    positions: dict[str, Worth]


def account_worth(state: State, account: str, prices: Prices) -> AccountWorth:
    held = held_by(state, account, state.exchange.live_books)
    return AccountWorth(
        prices.worth(prices.amounts(held)),
        {asset: prices.worth({asset: amount}) for asset, amount in held.balances.items()},
        {symbol: prices.worth(prices.amounts(Held({}, {symbol: one}))) for symbol, one in held.positions.items()},
    )
