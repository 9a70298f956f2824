"""Computes the value of an account in one asset. The trading page and the ranking both show these figures.

Amounts have 18 decimals (`fine_units`). Sums are exact, and are rounded only once, for display.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping
from itertools import islice
from math import gcd, lcm
from typing import Final, NamedTuple

from raftbook.engine.markets.archive import priced_trades
from raftbook.engine.markets.contracts import position_record
from raftbook.queries import State
from raftbook.queries.accounts import amounts_of
from raftbook.vocabulary.codes import ENDED
from raftbook.vocabulary.types import POWERS_OF_TEN, fine_units

Routes = dict[str, tuple[str, str]]
"""Maps each asset to the market that prices it, and to that market's other asset, which has its price by then."""
_ROUTES_KEPT: Final = 16
"""The routes to this many assets are cached. One more empties the cache."""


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


def _routes_to(state: State, asset: str, median_of: Callable[[State, str], int | None]) -> Routes:
    """Finds the routes through as few markets as possible. In a tie, the oldest market that has not ended is used."""
    links: dict[str, list[tuple[str, str]]] = defaultdict(list)
    for symbol in _markets(state, median_of):
        instrument = state.exchange.instruments[symbol]
        base, quote = instrument.base_asset, instrument.quote_asset
        if base is not None and quote is not None and (median := median_of(state, symbol)) is not None:
            links[quote].append((base, symbol))
            if median:  # A price that the caller has supplied may be zero.
                links[base].append((quote, symbol))
    routes: Routes = {}
    reached = [asset]
    for known in reached:  # The loop also visits the assets that it appends.
        for other, symbol in links[known]:
            if other not in routes and other != asset:
                routes[other] = symbol, known
                reached.append(other)
    return routes


def _routes_from(routes: Routes, assets: Iterable[str]) -> Routes:
    """Returns the part of `routes` that prices these assets."""
    found: Routes = {}
    for asset in assets:
        steps, nearer = [], asset
        while nearer in routes and nearer not in found:
            steps.append((nearer, routes[nearer]))
            nearer = routes[nearer][1]
        found.update(reversed(steps))
    return found


class Medians:
    """Caches the `median_price` of each symbol until it trades again or until the next adjustment, and the routes.

    Routes are kept until a market ends, or gains or loses its price. `notice` finds the ends and the gains. A loss
    changes only the routes through that market, so it is found when one of them is used.
    """

    def __init__(self) -> None:
        self._known: dict[str, tuple[object, int | None]] = {}
        self._routes: dict[str, Routes] = {}

    def refresh(self, state: State, symbol: str) -> bool:
        """Computes the median, unless it is up to date or the instrument has no assets. Returns whether it did."""
        moment, known = _moment_of(state, symbol), self._known.get(symbol)
        if (known and known[0] == moment) or state.exchange.instruments[symbol].quote_asset is None:
            return False
        former, median = self._last(symbol), median_price(state, symbol)
        self._known[symbol] = moment, median
        if (former is None) != (median is None) and symbol in state.exchange.catalog.pairs:
            self._routes.clear()
        return True

    def of(self, state: State, symbol: str) -> int | None:
        self.refresh(state, symbol)
        return self._last(symbol)

    def _last(self, symbol: str) -> int | None:
        return self._known[symbol][1] if symbol in self._known else None

    def notice(self, state: State, touched: Mapping[str, int] | None) -> None:
        """Call this first, with the phases of the symbols that had events since the last call, or None if unknown."""
        pairs = state.exchange.catalog.pairs
        if touched is None:
            self._routes.clear()
        for symbol, phase in (touched or {}).items():
            if phase == ENDED:
                self._known.pop(symbol, None)
                if symbol in pairs:
                    self._routes.clear()
            elif self._routes and symbol in pairs and self._last(symbol) is None:
                self.refresh(state, symbol)

    def unrouted(self, state: State, asset: str) -> list[str]:
        """Returns the markets whose medians `likely_routes` will compute. It drops medians that are no longer used."""
        if asset in self._routes:
            return []
        symbols, pairs = priced_symbols(state), state.exchange.catalog.pairs
        self._known = {symbol: self._known[symbol] for symbol in symbols if symbol in self._known}
        return [symbol for symbol in symbols if symbol in pairs and self._last(symbol) is None]

    def likely_routes(self, state: State, asset: str, assets: Iterable[str] | None) -> Routes:
        """Returns the routes of `assets`, or of all. They are right unless one of their markets has lost its price."""
        if asset not in self._routes:
            found = _routes_to(state, asset, lambda _, symbol: self._last(symbol) or self.of(state, symbol))
            self._routes = {**(self._routes if len(self._routes) < _ROUTES_KEPT else {}), asset: found}
        return self._routes[asset] if assets is None else _routes_from(self._routes[asset], assets)

    def prices(self, state: State, asset: str, assets: Collection[str] | None) -> Prices:
        """Returns the current prices of all contracts, and of `assets` or all assets."""
        routes = self.likely_routes(state, asset, assets)
        medians = {symbol: self.of(state, symbol) for symbol, _ in routes.values()}
        if None in medians.values():
            self._routes.clear()
            return self.prices(state, asset, assets)
        return Prices(state, asset, lambda _, symbol: medians.get(symbol) or self.of(state, symbol), routes)


class Prices:
    """A snapshot of the prices of all contracts in one asset, and of the assets in `routes`, or of all assets.

    `markets` maps each asset to the market that was used.
    """

    def __init__(
        self, state: State, asset: str, median_of: Callable[[State, str], int | None], routes: Routes | None = None
    ) -> None:
        exchange = state.exchange
        self.asset, self.decimals = asset, exchange.assets[asset].decimals
        self.markets: dict[str, str] = {}
        self._books = exchange.books
        self._contracts = {
            symbol: median_of(state, symbol) if book.settlement_price is None else book.settlement_price
            for symbol, book in exchange.catalog.contracts.items()
        }
        self._medians: dict[str, int | None] = {}
        prices = {asset: (1, 1)}  # Numerator and denominator. A Fraction takes several times as long.
        for other, (symbol, known) in (_routes_to(state, asset, median_of) if routes is None else routes).items():
            instrument = exchange.instruments[symbol]
            self._medians[symbol] = median = median_of(state, symbol)
            rate = median or 0, POWERS_OF_TEN[instrument.price_decimals]
            times, by = rate if other == instrument.base_asset else rate[::-1]
            above, below = prices[known][0] * times, prices[known][1] * by
            common = gcd(above, below)
            prices[other], self.markets[other] = (above // common, below // common), symbol
        scale = lcm(*{below for _, below in prices.values()})
        self._prices = {name: above * (scale // below) for name, (above, below) in prices.items()}
        self._unit = scale * fine_units(1, self.decimals)

    def amounts(self, held: Held) -> dict[str, int]:
        """Returns the balances plus what a settlement of the positions would pay, by asset.

        A position in a contract that has no price is listed under `contract SYMBOL`, like an asset that has no price.
        """
        amounts = held.balances.copy()
        for symbol, quantity in held.positions.items():
            book = self._books[symbol]
            # The contract may have been paid out since `held` was read.
            price = self._contracts.get(symbol, book.settlement_price)
            if price is None:
                amounts[f"contract {symbol}"] = quantity
            else:
                asset, payout = str(book.instrument.quote_asset), position_record(book, "", quantity, 0, price).value
                amounts[asset] = amounts.get(asset, 0) + fine_units(*payout)
        return amounts

    def worth(self, amounts: Mapping[str, int]) -> Worth:
        total, unpriced = 0, []
        for asset, amount in amounts.items():
            if asset in self._prices:
                total += amount * self._prices[asset]
            elif amount:
                unpriced.append(asset)
        return Worth((2 * total + self._unit) // (2 * self._unit), sorted(unpriced))

    def profit(self, amounts: dict[str, int], net_deposits: Mapping[str, int]) -> Worth:
        """Returns the profit of these `amounts`, compared with just keeping the `net_deposits`.

        The figure is not reliable if the result lists anything as `unpriced`.
        """
        return self.worth(amounts | {asset: amounts.get(asset, 0) - amount for asset, amount in net_deposits.items()})

    def medians(self, contracts: Iterable[str]) -> dict[str, int]:
        """Returns the median price of each market that gives an asset its price, and of these open contracts."""
        found = self._medians | {one: self._contracts[one] for one in contracts if self.is_open_contract(one)}
        return {symbol: price for symbol, price in found.items() if price is not None}

    def is_open_contract(self, symbol: str) -> bool:
        return symbol in self._contracts and self._books[symbol].settlement_price is None


class AccountWorth(NamedTuple):
    """The worth of an account, of each of its balances by asset, and of each of its open positions by symbol."""

    total: Worth
    balances: dict[str, Worth]
    positions: dict[str, Worth]


def assets_of_account(state: State, account: str) -> list[str]:
    """The assets of an account's balances, and those in which its positions pay. Names may repeat."""
    books = state.exchange.catalog.contracts.values()
    traded = [book for book in books if book.listing.contract and account in book.listing.contract.positions]
    return [*(asset for asset, _ in amounts_of(state, account)), *(str(book.instrument.quote_asset) for book in traded)]


def account_worth(state: State, account: str, prices: Prices) -> AccountWorth:
    held = held_by(state, account, state.exchange.catalog.contracts)
    return AccountWorth(
        prices.worth(prices.amounts(held)),
        {asset: prices.worth({asset: amount}) for asset, amount in held.balances.items()},
        {symbol: prices.worth(prices.amounts(Held({}, {symbol: one}))) for symbol, one in held.positions.items()},
    )
